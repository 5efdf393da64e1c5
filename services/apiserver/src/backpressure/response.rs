//! Charges a response until its bytes have been written to the socket, and notices a client that stops reading.
//!
//! Hyper does not poll the body of a stalled response. So the reservation travels with the bytes, and the connection has the deadline.

use std::{
    collections::BTreeMap,
    pin::Pin,
    sync::Arc,
    task::{Context, Poll, ready},
    time::Duration,
};

use apiserver_request::memory::{Account, Pool, RequestMemory, Reservation};
use axum::body::{Body, HttpBody};
use bytes::Bytes;
use futures::{FutureExt, future::BoxFuture};
use hyper::body::{Frame, SizeHint};
use parking_lot::Mutex;
use tokio::{sync::Notify, time::Instant};

/// How long a piece may stay unsent.
pub(crate) const SEND_TIMEOUT: Duration = Duration::from_secs(30);
/// Frames are sent in pieces, so that a slow client shows progress.
const PIECE_BYTES: usize = 32 << 10;
/// The bookkeeping of a frame.
const FRAME_BYTES: usize = 512;

/// The pieces that wait on one connection.
#[derive(Default)]
pub(crate) struct Unsent {
    /// The number of pieces by deadline.
    pieces: Mutex<BTreeMap<Instant, usize>>,
    added: Notify,
}

impl Unsent {
    /// Waits until a piece has missed its deadline. An idle connection has no timer.
    pub async fn stalled(&self) {
        loop {
            let added = self.added.notified();
            let first = self.pieces.lock().keys().next().copied();
            match first {
                None => added.await,
                Some(deadline) if deadline <= Instant::now() => return,
                Some(deadline) => tokio::time::sleep_until(deadline).await,
            }
        }
    }
}

/// How a response is produced.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Delivery {
    /// Its handler has reserved memory to produce it.
    Finite,
    /// Events are encoded only while the tenant's share has room.
    Watch,
    /// A watch whose frames must stay whole.
    WebSocket,
    /// Logs, exec and proxies have fixed buffers, and their clients may pause.
    Session,
}

/// The same body, which keeps the request's reservations until it has been sent.
pub(crate) fn metered(body: Body, memory: &RequestMemory, unsent: Option<Arc<Unsent>>, delivery: Delivery) -> Body {
    let Some(account) = memory.account().filter(|_| !body.is_end_stream()).cloned() else { return body };
    let (memory, unsent) = (memory.clone(), unsent.unwrap_or_default());
    Body::new(Metered { body, memory, account, unsent, delivery, rest: None, room: None })
}

struct Metered {
    body: Body,
    memory: RequestMemory,
    account: Arc<Account>,
    unsent: Arc<Unsent>,
    delivery: Delivery,
    /// What is left of the current frame.
    rest: Option<(Bytes, Arc<Reservation>)>,
    room: Option<BoxFuture<'static, Reservation>>,
}

impl Metered {
    fn poll_room(&mut self, context: &mut Context<'_>) -> Poll<()> {
        if self.room.is_none() && !self.account.reservation(Pool::Responses).try_grow(0) {
            let account = self.account.clone();
            self.room = Some(Box::pin(async move { account.reserve(Pool::Responses, 0).await }));
        }
        if let Some(room) = &mut self.room {
            ready!(room.poll_unpin(context));
            self.room = None;
        }
        Poll::Ready(())
    }

    fn piece(&mut self, mut frame: Bytes, reservation: Arc<Reservation>) -> Frame<Bytes> {
        if frame.len() > PIECE_BYTES && self.delivery != Delivery::WebSocket {
            self.rest = Some((frame.split_off(PIECE_BYTES), reservation.clone()));
        }
        let (unsent, deadline) = (self.unsent.clone(), Instant::now() + SEND_TIMEOUT);
        *unsent.pieces.lock().entry(deadline).or_default() += 1;
        unsent.added.notify_waiters();
        let _reserved = (reservation, self.memory.clone());
        Frame::data(Bytes::from_owner(Piece { bytes: frame, unsent, deadline, _reserved }))
    }
}

impl HttpBody for Metered {
    type Data = Bytes;
    type Error = axum::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, axum::Error>>> {
        if let Some((rest, reservation)) = self.rest.take() {
            return Poll::Ready(Some(Ok(self.piece(rest, reservation))));
        }
        match self.delivery {
            Delivery::Session => return Pin::new(&mut self.body).poll_frame(context),
            Delivery::Watch | Delivery::WebSocket => ready!(self.poll_room(context)),
            Delivery::Finite => {}
        }
        Pin::new(&mut self.body).poll_frame(context).map_ok(|frame| match frame.into_data() {
            Ok(data) => {
                let mut reservation = self.account.reservation(Pool::Responses);
                reservation.charge(data.len() + FRAME_BYTES);
                self.piece(data, Arc::new(reservation))
            }
            Err(trailers) => trailers,
        })
    }

    fn is_end_stream(&self) -> bool {
        self.rest.is_none() && self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        let rest = self.rest.as_ref().map_or(0, |(rest, _)| rest.len() as u64);
        self.body.size_hint().exact().map_or_else(SizeHint::new, |bytes| SizeHint::with_exact(bytes + rest))
    }
}

struct Piece {
    bytes: Bytes,
    unsent: Arc<Unsent>,
    deadline: Instant,
    _reserved: (Arc<Reservation>, RequestMemory),
}

impl AsRef<[u8]> for Piece {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

impl Drop for Piece {
    fn drop(&mut self) {
        let mut pieces = self.unsent.pieces.lock();
        if let Some(count @ 2..) = pieces.remove(&self.deadline) {
            pieces.insert(self.deadline, count - 1);
        }
    }
}

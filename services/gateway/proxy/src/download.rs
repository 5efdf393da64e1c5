//! Streams a response body to the client, and returns the backend connection to the pool.

use std::{
    pin::Pin,
    sync::{Arc, OnceLock},
    task::{Context, Poll, ready},
    time::Duration,
};

use bytes::Bytes;
use http::{HeaderValue, Response};
use hyper::body::{Body, Frame, Incoming, SizeHint};
use tokio::time::{Instant, Sleep, sleep_until};

use crate::{connections::Activity, exchange::Exchange, failure::Failure, flow::Flow, headers, pool::Lease};

pub struct Download {
    source: Source,
    /// `None` if a tunnel continues the exchange.
    pub exchange: Option<Box<Exchange>>,
    unsent: Option<Unsent>,
}

/// Keeps a request's reservation while the HTTP/2 connection still queues a part of its finished response.
type Unsent = Arc<OnceLock<Activity>>;

struct Queued {
    bytes: Bytes,
    _unsent: Unsent,
}

impl AsRef<[u8]> for Queued {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

fn queued(bytes: Bytes, unsent: &Unsent) -> Bytes {
    Bytes::from_owner(Queued { bytes, _unsent: unsent.clone() })
}

pub enum Source {
    Local(Bytes),
    Backend(Box<BackendBody>),
}

pub struct BackendBody {
    body: Incoming,
    flow: Flow,
    lease: Option<Lease>,
    deadline: Option<Instant>,
    read_timeout: Option<Duration>,
    /// Runs while the body waits for the backend.
    timer: Option<Pin<Box<Sleep>>>,
    is_finished: bool,
}

impl BackendBody {
    pub fn new(
        body: Incoming,
        flow: Flow,
        lease: Lease,
        deadline: Option<Instant>,
        read_timeout: Option<Duration>,
    ) -> Self {
        Self { body, flow, lease: Some(lease), deadline, read_timeout, timer: None, is_finished: false }
    }

    /// The connection, if the response was read completely.
    pub fn take_lease(&mut self) -> Option<Lease> {
        self.lease.take().filter(|_| self.is_finished || self.body.is_end_stream())
    }

    pub fn poll_frame(&mut self, context: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, Failure>>> {
        if self.deadline.is_some_and(|deadline| deadline <= Instant::now()) {
            return Poll::Ready(Some(Err(Failure::Timeout)));
        }
        let polled = Pin::new(&mut self.body).poll_frame(context).map_err(|error| Failure::backend(&error));
        if let Poll::Ready(frame) = self.flow.charge(polled) {
            self.timer = None;
            self.is_finished = frame.as_ref().is_none_or(|frame| frame.as_ref().is_ok_and(Frame::is_trailers));
            return Poll::Ready(frame);
        }
        let read_deadline = self.read_timeout.map(|timeout| Instant::now() + timeout);
        let Some(deadline) = self.deadline.into_iter().chain(read_deadline).min() else { return Poll::Pending };
        ready!(self.timer.get_or_insert_with(|| Box::pin(sleep_until(deadline))).as_mut().poll(context));
        Poll::Ready(Some(Err(Failure::Timeout)))
    }
}

impl Download {
    pub fn new(source: Source, exchange: Option<Box<Exchange>>) -> Self {
        Self { source, exchange, unsent: None }
    }

    pub fn over_http2(mut response: Response<Source>, exchange: Box<Exchange>) -> Response<Self> {
        let unsent = Unsent::default();
        headers::detach(response.headers_mut());
        if let Some(value) = response.headers_mut().values_mut().next()
            && let Ok(tracked) =
                HeaderValue::from_maybe_shared(queued(Bytes::copy_from_slice(value.as_bytes()), &unsent))
        {
            *value = tracked;
            // Otherwise the compression table would keep the value, and with it the reservation.
            value.set_sensitive(true);
        }
        response.map(|source| Self { source, exchange: Some(exchange), unsent: Some(unsent) })
    }

    fn set_blocked(&mut self, is_blocked: bool) {
        if let Some(activity) = self.exchange.as_mut().and_then(|exchange| exchange.activity.as_mut()) {
            activity.set_blocked(is_blocked);
        }
    }
}

impl Body for Download {
    type Data = Bytes;
    type Error = Failure;

    fn poll_frame(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, Failure>>> {
        self.set_blocked(false);
        let frame = match &mut self.source {
            Source::Local(bytes) => (!bytes.is_empty()).then(|| Ok(Frame::data(std::mem::take(bytes)))),
            Source::Backend(body) => ready!(body.poll_frame(context)),
        };
        // hyper asks for the next frame once the client has made room for it.
        self.set_blocked(true);
        match (&frame, &mut self.exchange) {
            (Some(Ok(frame)), Some(exchange)) => exchange.bytes += frame.data_ref().map_or(0, Bytes::len) as u64,
            (Some(Err(failure)), Some(exchange)) => exchange.failure = Some(failure.clone()),
            _ => {}
        }
        let Some(unsent) = &self.unsent else { return Poll::Ready(frame) };
        Poll::Ready(frame).map_ok(|frame| frame.map_data(|bytes| queued(bytes, unsent)))
    }

    fn is_end_stream(&self) -> bool {
        match &self.source {
            Source::Local(bytes) => bytes.is_empty(),
            Source::Backend(backend) => backend.body.is_end_stream(),
        }
    }

    fn size_hint(&self) -> SizeHint {
        match &self.source {
            Source::Local(bytes) => SizeHint::with_exact(bytes.len() as u64),
            Source::Backend(backend) => backend.body.size_hint(),
        }
    }
}

impl Drop for Download {
    fn drop(&mut self) {
        if let Some(unsent) = &self.unsent
            && let Some(mut activity) = self.exchange.as_mut().and_then(|exchange| exchange.activity.take())
        {
            activity.set_blocked(true);
            unsent.get_or_init(|| activity);
        }
        if let (Source::Backend(body), Some(exchange)) = (&mut self.source, &self.exchange)
            && let Some(lease) = body.take_lease()
        {
            exchange.session.worker.pool.release(lease);
        }
    }
}

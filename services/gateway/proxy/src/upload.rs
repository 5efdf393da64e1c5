//! Streams a request body to the backend and to mirrors.

use std::{
    pin::Pin,
    sync::{Arc, OnceLock},
    task::{Context, Poll},
};

use bytes::Bytes;
use http_body_util::{BodyExt, Empty};
use hyper::body::{Body, Frame, Incoming, SizeHint};
use parking_lot::Mutex;
use tokio::{sync::mpsc, time::Instant};

use crate::{connections::Activity, failure::Failure, flow::Flow, headers, pool::RequestBody};

/// A mirror that is further behind is canceled, because it must not slow down the request.
pub const MIRROR_FRAMES_MAX: u32 = 16;

pub struct Upload {
    body: Incoming,
    activity: Activity,
    flow: Flow,
    bytes_left: u64,
    /// Whether the client may pause, as in a gRPC stream.
    may_pause: bool,
    /// `None` marks the end of a complete body.
    mirrors: Vec<mpsc::Sender<Option<Bytes>>>,
    pub progress: Arc<Progress>,
}

pub struct Progress {
    pub last_frame: Mutex<Instant>,
    /// Set if the request failed through the client's fault.
    pub failure: OnceLock<Failure>,
}

pub fn empty() -> RequestBody {
    Empty::new().map_err(|never| match never {}).boxed_unsync()
}

impl Upload {
    pub fn new(
        body: Incoming,
        activity: Activity,
        window_bytes: u32,
        bytes_max: Option<u64>,
        may_pause: bool,
    ) -> Result<Self, Failure> {
        let bytes_left = bytes_max.unwrap_or(u64::MAX);
        if body.size_hint().lower() > bytes_left {
            return Err(Failure::BodyTooLarge);
        }
        let progress = Arc::new(Progress { last_frame: Mutex::new(Instant::now()), failure: OnceLock::new() });
        let flow = Flow::new(&activity.reservation.payer, window_bytes);
        Ok(Self { body, activity, flow, bytes_left, may_pause, mirrors: Vec::new(), progress })
    }

    pub fn mirror(&mut self) -> RequestBody {
        let (sender, receiver) = mpsc::channel(MIRROR_FRAMES_MAX as usize);
        self.mirrors.push(sender);
        Mirrored { receiver, size: self.body.size_hint() }.boxed_unsync()
    }

    fn copy(&mut self, data: Option<&Bytes>) {
        self.mirrors.retain(|mirror| mirror.try_send(data.cloned()).is_ok() && data.is_some());
    }

    fn inspect(&mut self, frame: hyper::Result<Frame<Bytes>>) -> Result<Frame<Bytes>, Failure> {
        let mut frame = frame.map_err(|_| Failure::BadRequest("the request body is malformed or incomplete"))?;
        if let Some(data) = frame.data_ref() {
            self.bytes_left = self.bytes_left.checked_sub(data.len() as u64).ok_or(Failure::BodyTooLarge)?;
            self.copy(Some(data));
        }
        if let Some(trailers) = frame.trailers_mut() {
            headers::remove_forwarded(trailers);
        }
        if frame.is_trailers() || self.body.is_end_stream() {
            self.copy(None);
        }
        self.activity.record_progress();
        *self.progress.last_frame.lock() = Instant::now();
        Ok(frame)
    }
}

impl Body for Upload {
    type Data = Bytes;
    type Error = Failure;

    fn poll_frame(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, Failure>>> {
        let this = self.get_mut();
        let polled = Pin::new(&mut this.body).poll_frame(context);
        this.activity.set_blocked(polled.is_pending() && !this.may_pause);
        if matches!(polled, Poll::Ready(None)) {
            this.copy(None);
        }
        let inspected = polled.map(|frame| frame.map(|frame| this.inspect(frame)));
        this.flow.charge(inspected).map_err(|failure| this.progress.failure.get_or_init(|| failure).clone())
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}

struct Mirrored {
    receiver: mpsc::Receiver<Option<Bytes>>,
    size: SizeHint,
}

impl Body for Mirrored {
    type Data = Bytes;
    type Error = Failure;

    fn poll_frame(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, Failure>>> {
        self.receiver.poll_recv(context).map(|message| match message {
            Some(data) => data.map(Frame::data).map(Ok),
            None => Some(Err(Failure::Overloaded)),
        })
    }

    fn size_hint(&self) -> SizeHint {
        self.size.exact().map(SizeHint::with_exact).unwrap_or_default()
    }
}

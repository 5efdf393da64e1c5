//! Reserves memory for a request's stream and body, whichever route reads it.

use std::{
    pin::{Pin, pin},
    task::{Context, Poll, ready},
    time::Duration,
};

use apiserver_request::{
    BODY_BYTES_MAX,
    memory::{LIST_BYTES, RequestMemory},
    status_error::{Result, StatusError},
};
use apiserver_verbs::Api;
use axum::body::{Body, HttpBody};
use bytes::Bytes;
use futures::{StreamExt, stream};
use http::Request;
use http_body_util::BodyExt;
use hyper::body::{Frame, SizeHint};

use crate::{grpc::PREFIX_BYTES, request_info::RequestInfo};

/// The task and state of a request or an idle watch.
const STREAM_BYTES: usize = 16 << 10;
const HEADER_BYTES: usize = 128;
/// A set of a watch, a binding, or a write of a transaction.
const PART_BYTES: usize = 1 << 10;
/// The buffers of a log, exec, port-forward or proxy session, including those of its connection to the node.
pub(crate) const SESSION_BYTES: usize = 1 << 20;
/// The largest object, as stored and encoded.
const GET_BYTES: usize = 4 << 20;
/// The largest response of the history, decoded and encoded.
const HISTORY_BYTES: usize = 64 << 20;
const MESSAGE_TIMEOUT: Duration = Duration::from_secs(30);

pub(crate) fn stream_bytes(request: &Request<Body>) -> usize {
    let headers = request.headers().iter().map(|(name, value)| HEADER_BYTES + name.as_str().len() + value.len());
    let target = request.uri().path_and_query().map_or("", |target| target.as_str());
    STREAM_BYTES + headers.sum::<usize>() + 4 * target.len() + HEADER_BYTES * target.matches('&').count()
}

/// The memory of what a request asks for, until its response ends.
pub(crate) fn held_bytes(infos: &[RequestInfo]) -> usize {
    let fixed = |info: &RequestInfo| if is_session(info) { SESSION_BYTES } else { PART_BYTES };
    infos.iter().map(|info| fixed(info) + 2 * info.path.len() + info.query.len()).sum()
}

pub(crate) fn is_session(info: &RequestInfo) -> bool {
    info.is_long_running() && !info.is_watch()
}

/// The memory to reserve before a read, whose size is not known yet. Writes and watches reserve in their verbs.
pub(crate) fn read_bytes(api: &Api, info: &RequestInfo) -> usize {
    // These documents have megabytes, and are decompressed for each client that does not accept gzip.
    if !info.is_resource && info.path.trim_start_matches('/').starts_with("openapi/") {
        return LIST_BYTES;
    }
    if !info.is_resource || info.is_long_running() || api.aggregation.find_by_path(&info.path).is_some() {
        return 0;
    }
    match info.verb.as_str() {
        "list" if info.is_history() => HISTORY_BYTES,
        "list" | "deletecollection" => LIST_BYTES,
        "get" => GET_BYTES,
        _ => 0,
    }
}

/// Reserves the announced size of a body, and more as it is read. Readers keep at most [`BODY_BYTES_MAX`] of a body or message.
///
/// # Errors
/// 429.
pub(crate) fn meter(body: &mut Body, memory: &RequestMemory, is_grpc: bool) -> Result<()> {
    if !memory.is_limited() || body.is_end_stream() {
        return Ok(());
    }
    memory.buffer(body.size_hint().lower().min(BODY_BYTES_MAX as u64) as usize)?;
    let size = if is_grpc { Size::Messages(Messages::default()) } else { Size::Total(0) };
    *body = Body::new(Metered { body: std::mem::take(body), memory: memory.clone(), size });
    Ok(())
}

struct Metered {
    body: Body,
    memory: RequestMemory,
    size: Size,
}

enum Size {
    Total(usize),
    Messages(Messages),
}

/// Follows the length prefixes of a gRPC body.
#[derive(Default)]
struct Messages {
    prefix_bytes: usize,
    /// The length so far while the prefix is incomplete; then the bytes left of the message.
    length: u32,
}

impl Messages {
    /// The size of the largest message whose prefix ends in `data`.
    fn largest(&mut self, mut data: &[u8]) -> usize {
        let mut largest = 0;
        while let Some((byte, rest)) = data.split_first() {
            if self.prefix_bytes < PREFIX_BYTES {
                // The four bytes of the length shift the compression flag out.
                (self.length, data) = ((self.length << 8) | u32::from(*byte), rest);
                self.prefix_bytes += 1;
                if self.prefix_bytes < PREFIX_BYTES {
                    continue;
                }
                largest = largest.max(self.length as usize);
            }
            let skipped = data.len().min(self.length as usize);
            (self.length, data) = (self.length - skipped as u32, &data[skipped..]);
            if self.length == 0 {
                self.prefix_bytes = 0;
            }
        }
        largest
    }
}

impl HttpBody for Metered {
    type Data = Bytes;
    type Error = axum::BoxError;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Self::Error>>> {
        let frame =
            ready!(Pin::new(&mut self.body).poll_frame(context)).transpose().map_err(axum::Error::into_inner)?;
        if let Some(data) = frame.as_ref().and_then(Frame::data_ref) {
            let bytes = match &mut self.size {
                Size::Messages(messages) => messages.largest(data),
                Size::Total(total) => {
                    *total = total.saturating_add(data.len());
                    *total
                }
            };
            let reserved = self.memory.buffer(bytes.min(BODY_BYTES_MAX));
            reserved.map_err(|error| tonic::Status::resource_exhausted(error.message()))?;
        }
        Poll::Ready(frame.map(Ok))
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}

/// Receives the body while its request waits. Otherwise it would fill the connection's window, and block the running requests.
pub(crate) async fn receive_during<T>(body: &mut Body, memory: &RequestMemory, wait: impl Future<Output = T>) -> T {
    let (mut wait, mut received) = (pin!(wait), Vec::new());
    let (output, error) = tokio::select! {
        biased;
        output = &mut wait => (output, None),
        result = receive(body, memory, &mut received) => (wait.await, result.err()),
    };
    if !received.is_empty() || error.is_some() {
        let start = [Ok(Bytes::from(received))].into_iter().chain(error.map(Err));
        *body = Body::from_stream(stream::iter(start).chain(std::mem::take(body).into_data_stream()));
    }
    output
}

/// Receives a whole gRPC request, so that its service does not wait for the client while it holds a seat.
///
/// # Errors
/// 400, 413 or 504.
pub(crate) async fn receive_call(body: &mut Body, memory: &RequestMemory) -> Result<()> {
    let mut received = Vec::new();
    tokio::time::timeout(MESSAGE_TIMEOUT, receive(body, memory, &mut received))
        .await
        .map_err(|_| StatusError::timeout(format!("the request was not fully received within {MESSAGE_TIMEOUT:?}")))?
        .map_err(|error| StatusError::bad_request(format!("cannot read the request: {error}")))?;
    if received.len() > BODY_BYTES_MAX {
        return Err(StatusError::too_large(received.len(), BODY_BYTES_MAX));
    }
    *body = received.into();
    Ok(())
}

/// Stops at the end of the body, or once it is too large.
async fn receive(body: &mut Body, memory: &RequestMemory, received: &mut Vec<u8>) -> Result<(), axum::Error> {
    while received.len() <= BODY_BYTES_MAX {
        let Some(frame) = body.frame().await else {
            *body = Body::empty();
            break;
        };
        if let Some(data) = frame?.data_ref() {
            memory.buffer(received.len() + data.len()).map_err(axum::Error::new)?;
            received.extend_from_slice(data);
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn message_lengths_are_found_across_frames() {
        let body = [0, 0, 0, 0, 2, 255, 255, 0, 0, 0, 0, 0, 1, 0, 1, 0, 0, 255];
        for size in 1..=body.len() {
            let mut messages = Messages::default();
            assert_eq!(body.chunks(size).map(|frame| messages.largest(frame)).max(), Some(65_536));
        }
    }
}

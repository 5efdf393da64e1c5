//! Copies the bodies of requests and responses for the audit log.

use std::sync::Arc;

use axum::body::Body;
use bytes::Bytes;
use futures::{StreamExt, stream};
use http_body_util::{BodyExt, BodyStream, Full, StreamBody};
use hyper::body::Frame;
use parking_lot::Mutex;

use super::event::BODY_BYTES_MAX;

/// The data frames of a body, which pass through; `None` once they are too large.
#[derive(Clone)]
pub(super) struct Copied(Arc<Mutex<Option<Vec<Bytes>>>>);

impl Default for Copied {
    fn default() -> Self {
        Self(Arc::new(Mutex::new(Some(Vec::new()))))
    }
}

impl Copied {
    /// The same body, whose frames are copied as they are read.
    pub fn of(&self, body: Body) -> Body {
        let (copy, mut size) = (self.clone(), 0);
        Body::new(body.map_frame(move |frame| {
            if let Some(data) = frame.data_ref() {
                size += data.len();
                let mut frames = copy.0.lock();
                if size > BODY_BYTES_MAX {
                    *frames = None;
                } else if let Some(frames) = frames.as_mut() {
                    frames.push(data.clone());
                }
            }
            frame
        }))
    }

    pub fn take(&self) -> Option<Bytes> {
        let frames = self.0.lock().take()?;
        (!frames.is_empty()).then(|| frames.concat().into())
    }
}

/// Reads a whole body, and returns the same again. One that is too large to record is passed on without a copy: it may
/// come from a pod or an aggregated API server, and never end.
pub(super) async fn collected(mut body: Body) -> (Body, Option<Bytes>) {
    let (mut read, mut trailers) = (Vec::new(), None);
    while let Some(frame) = body.frame().await {
        // The connection broke, and nobody reads on.
        let Ok(frame) = frame else { return (Body::empty(), None) };
        match frame.into_data() {
            Ok(data) if read.len() + data.len() > BODY_BYTES_MAX => {
                let start = [Bytes::from(read), data].map(|data| Ok(Frame::data(data)));
                return (Body::new(StreamBody::new(stream::iter(start).chain(BodyStream::new(body)))), None);
            }
            Ok(data) => read.extend_from_slice(&data),
            Err(frame) => trailers = frame.into_trailers().ok(),
        }
    }
    let bytes = Bytes::from(read);
    let body = Full::new(bytes.clone());
    let body = match trailers {
        Some(trailers) => Body::new(body.with_trailers(std::future::ready(Some(Ok(trailers))))),
        None => Body::new(body),
    };
    (body, Some(bytes))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn oversized_response_is_passed_on_without_a_copy() {
        let chunks: Vec<Vec<u8>> = (0..8).map(|byte| vec![byte; BODY_BYTES_MAX / 4]).collect();
        let (body, copy) = collected(Body::from_stream(stream::iter(chunks.clone()).map(std::io::Result::Ok))).await;
        assert!(copy.is_none());
        assert!(BodyExt::collect(body).await.unwrap().to_bytes() == chunks.concat());
    }
}

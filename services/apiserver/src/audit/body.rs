//! Copies the bodies of requests and responses for the audit log.

use std::sync::Arc;

use axum::body::Body;
use bytes::Bytes;
use http_body_util::BodyExt;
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

/// Reads a whole body, and returns the same again. Of a stream, only the answer's size limits what this takes.
pub(super) async fn collected(body: Body) -> (Body, Option<Bytes>) {
    match body.collect().await {
        Ok(collected) => {
            let trailers = collected.trailers().cloned();
            let bytes = collected.to_bytes();
            let body = http_body_util::Full::new(bytes.clone());
            let body = match trailers {
                Some(trailers) => Body::new(body.with_trailers(std::future::ready(Some(Ok(trailers))))),
                None => Body::new(body),
            };
            (body, Some(bytes))
        }
        // The connection broke, and nobody reads on.
        Err(_) => (Body::empty(), None),
    }
}

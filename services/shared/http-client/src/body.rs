//! Reads response bodies. Callers limit the time with [`crate::within`].

use bytes::Bytes;
use http_body_util::BodyExt;
use hyper::body::Incoming;

use crate::error::{Error, ErrorKind};

/// Returns `None` at the end of the body.
///
/// # Errors
/// Returns an error if the connection breaks.
pub async fn next_chunk(body: &mut Incoming) -> Result<Option<Bytes>, Error> {
    while let Some(frame) = body.frame().await {
        if let Ok(chunk) = frame.map_err(|error| Error::from_causes(ErrorKind::Interrupted, &error))?.into_data() {
            return Ok(Some(chunk));
        }
    }
    Ok(None)
}

/// # Errors
/// Returns an error if the connection breaks or the body exceeds `bytes_max`.
pub async fn read_body(mut body: Incoming, bytes_max: usize) -> Result<Bytes, Error> {
    let mut bytes = Vec::new();
    while let Some(chunk) = next_chunk(&mut body).await? {
        if bytes.len() + chunk.len() > bytes_max {
            let limit =
                if bytes_max < 1 << 20 { format!("{bytes_max} bytes") } else { format!("{} MiB", bytes_max >> 20) };
            return Err(Error::invalid(format!("the response exceeds {limit}")));
        }
        bytes.extend_from_slice(&chunk);
    }
    Ok(bytes.into())
}

//! Why a request got no complete response.

use std::{error::Error as StdError, time::Duration};

pub type BoxError = Box<dyn StdError + Send + Sync>;

#[derive(Clone, Debug, thiserror::Error)]
#[error("{message}")]
pub struct Error {
    pub kind: ErrorKind,
    message: String,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ErrorKind {
    /// No connection was established, so the request was not sent.
    Unreachable,
    /// The connection broke or timed out. The server may have processed the request.
    Interrupted,
    /// One side rejected the other's certificate or TLS parameters.
    Tls,
    /// The configuration, the request or the response is invalid, or exceeds a limit.
    Invalid,
}

impl Error {
    pub(crate) fn new(kind: ErrorKind, message: impl Into<String>) -> Self {
        Self { kind, message: message.into() }
    }

    pub(crate) fn invalid(message: impl ToString) -> Self {
        Self::new(ErrorKind::Invalid, message.to_string())
    }

    /// Joins the causes of a library's error. `kind` applies unless one of them is more specific.
    pub(crate) fn from_causes(mut kind: ErrorKind, error: &(dyn StdError + 'static)) -> Self {
        let mut messages = Vec::new();
        for cause in std::iter::successors(Some(error), |error| (*error).source()) {
            if let Some(own) = cause.downcast_ref::<Self>() {
                return own.clone();
            }
            let wrapped = cause.downcast_ref::<std::io::Error>().and_then(std::io::Error::get_ref);
            if wrapped.is_some_and(|wrapped| wrapped.is::<rustls::Error>()) {
                kind = ErrorKind::Tls;
            } else if cause.downcast_ref::<hyper::Error>().is_some_and(hyper::Error::is_parse) {
                kind = ErrorKind::Invalid;
            }
            // The pool's message is only the name of a variant.
            if !cause.is::<hyper_util::client::legacy::Error>() || cause.source().is_none() {
                messages.push(cause.to_string());
            }
        }
        Self::new(kind, messages.join(": "))
    }

    /// Whether the same request may succeed later.
    pub fn is_transient(&self) -> bool {
        matches!(self.kind, ErrorKind::Unreachable | ErrorKind::Interrupted)
    }
}

/// Limits the time of a request or of a read.
///
/// # Errors
/// Returns the error of `work`, or [`ErrorKind::Interrupted`] after `timeout`.
pub async fn within<T>(timeout: Duration, work: impl Future<Output = Result<T, Error>>) -> Result<T, Error> {
    let late = |_| Error::new(ErrorKind::Interrupted, format!("timeout after {timeout:?} waiting for the server"));
    tokio::time::timeout(timeout, work).await.map_err(late)?
}

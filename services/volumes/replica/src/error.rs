//! Why a step failed.

use std::io;
use std::time::Duration;

#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error("{command} failed: {output}")]
    Command { command: String, output: String },
    #[error("cannot {operation}: {cause}")]
    Io { operation: String, cause: io::Error },
    #[error("unexpected output from {origin}: {text:?}")]
    Output { origin: &'static str, text: String },
    #[error("the volume's {0} is missing")]
    Missing(&'static str),
    #[error("{0:?} cannot name a replicated volume: use at most 100 letters, digits, dots and hyphens")]
    Name(String),
    #[error("the replication record changed")]
    Conflict,
    #[error("the volume is still mounted")]
    Mounted,
    #[error("replication of the volume has stopped on this node")]
    Stopped,
}

impl Error {
    pub(crate) fn io(operation: &str) -> impl FnOnce(io::Error) -> Self {
        move |cause| Self::Io { operation: operation.to_owned(), cause }
    }
}

/// Runs `work` with a deadline. `operation` is a verb phrase.
pub async fn within<T>(
    limit: Duration,
    operation: &str,
    work: impl Future<Output = io::Result<T>>,
) -> Result<T, Error> {
    let result = tokio::time::timeout(limit, work).await;
    result.unwrap_or_else(|_| Err(io::ErrorKind::TimedOut.into())).map_err(Error::io(operation))
}

//! What all transfers of backup data share.

use std::time::Duration;

use anyhow::Result;
use tonic::{Code, Status};

/// How long to wait for the next chunk of the snapshot.
pub(crate) const CHUNK_TIMEOUT: Duration = Duration::from_secs(60);

/// Runs `work` on a thread that may block.
pub(crate) async fn blocking<T: Send + 'static>(work: impl FnOnce() -> Result<T> + Send + 'static) -> Result<T> {
    tokio::task::spawn_blocking(work).await?
}

/// Nodes choose their error messages, which end up in the manifest.
const MESSAGE_CHARS_MAX: usize = 600;

pub fn refused(status: Status) -> anyhow::Error {
    match status.code() {
        Code::Unimplemented => anyhow::anyhow!("the node or the master is running an earlier version: upgrade it"),
        _ => anyhow::anyhow!(
            "{}",
            status.message().chars().filter(|it| !it.is_control()).take(MESSAGE_CHARS_MAX).collect::<String>()
        ),
    }
}

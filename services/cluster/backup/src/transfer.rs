//! What all transfers of backup data share.

use std::time::Duration;

use anyhow::Result;

/// How long to wait for the next chunk of the snapshot.
pub(crate) const CHUNK_TIMEOUT: Duration = Duration::from_secs(60);

/// Runs `work` on a thread that may block.
pub(crate) async fn blocking<T: Send + 'static>(work: impl FnOnce() -> Result<T> + Send + 'static) -> Result<T> {
    tokio::task::spawn_blocking(work).await?
}

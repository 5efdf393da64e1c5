//! Downloads a blob, and resumes where a response was cut for as long as that makes progress.

use std::{
    sync::atomic::{AtomicU64, Ordering},
    time::Duration,
};

use bytes::Bytes;
use http::StatusCode;
use http_client::{Backoff, Response, RetryPolicy};
use tokio::{sync::mpsc, time::Instant};

use crate::{
    Error,
    documents::Descriptor,
    minimum_rate::MinimumRate,
    registry::{READ_TIMEOUT, Repository},
};

/// For consecutive responses that bring no new byte.
const RETRIES: RetryPolicy =
    RetryPolicy { first_delay: Duration::from_millis(100), attempts_max: 5, timeout: Duration::MAX };
/// How often a download may fall below the minimum rate. Otherwise one byte per response would keep it alive.
const STALLS_MAX: u32 = 5;

struct Download<'a> {
    size: u64,
    sent: u64,
    to: mpsc::Sender<Bytes>,
    received_bytes: &'a AtomicU64,
    rate: MinimumRate,
    stalls: u32,
}

/// Sends a blob, and no more than its manifest says that it has. Ends early if nobody reads. Returns the bytes sent.
pub async fn download(
    from: &Repository,
    blob: &Descriptor,
    to: mpsc::Sender<Bytes>,
    received_bytes: &AtomicU64,
) -> Result<u64, Error> {
    let mut download =
        Download { size: blob.size, sent: 0, to, received_bytes, rate: MinimumRate::default(), stalls: 0 };
    let (mut backoff, mut waiting_since) = (Backoff::new(RETRIES), Instant::now());
    loop {
        let offset = download.sent;
        let response = from.get(&format!("blobs/{}", blob.digest), offset).await?;
        let Err(error) = download.forward(response, waiting_since).await else { return Ok(download.sent) };
        waiting_since = Instant::now();
        if download.stalls >= STALLS_MAX {
            return Err(error);
        }
        if download.sent > offset {
            backoff = Backoff::new(RETRIES);
        } else if !backoff.wait(None).await {
            return Err(error);
        }
    }
}

impl Download<'_> {
    /// Forwards the new bytes of one response. Returns an error if more are needed.
    async fn forward(&mut self, mut response: Response, mut waiting_since: Instant) -> Result<(), Error> {
        let at_most = |chunk: &Bytes, bytes: u64| usize::try_from(bytes).unwrap_or(usize::MAX).min(chunk.len());
        let mut repeated = if response.status() == StatusCode::PARTIAL_CONTENT { 0 } else { self.sent };
        while self.sent < self.size {
            let mut chunk = self.next_chunk(&mut response, waiting_since).await?;
            repeated -= chunk.split_to(at_most(&chunk, repeated)).len() as u64;
            chunk.truncate(at_most(&chunk, self.size - self.sent));
            self.sent += chunk.len() as u64;
            self.received_bytes.fetch_add(chunk.len() as u64, Ordering::Relaxed);
            if self.to.send(chunk).await.is_err() {
                break;
            }
            waiting_since = Instant::now();
        }
        Ok(())
    }

    async fn next_chunk(&mut self, response: &mut Response, waiting_since: Instant) -> Result<Bytes, Error> {
        let read = http_client::within(READ_TIMEOUT, http_client::next_chunk(response.body_mut())).await;
        let bytes = if let Ok(Some(chunk)) = &read { chunk.len() } else { 0 };
        if let Err(error) = self.rate.check(bytes, waiting_since.elapsed()) {
            self.rate = MinimumRate::default();
            self.stalls += 1;
            return Err(error);
        }
        read?.ok_or_else(|| Error("the download is smaller than the size listed in the manifest".into()))
    }
}

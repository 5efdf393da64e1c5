//! Answers that take longer than openraft waits for them.
//!
//! openraft cancels a heartbeat after one heartbeat interval, and a vote request after the shortest election timeout. Neither can
//! be set by itself, and both are too short for a distant or busy member. It can cancel a call only where that yields.

use std::{future::Future, sync::mpsc, time::Duration};

use openraft::network::RPCOption;
use tokio::time::timeout;

use super::threads::{block_in_place, is_single_threaded};

/// For how many heartbeat intervals a late answer is waited for at most.
pub const LATE_INTERVALS: u32 = 4;

/// How long a late answer to the first append of a stream is waited for. openraft's limit is the heartbeat interval.
pub fn grace_period(option: &RPCOption) -> Duration {
    option.hard_ttl() * LATE_INTERVALS
}

/// Waits for the answer to a heartbeat: first as any task does, and once it is late without yielding. The error is how long it
/// was waited for.
pub async fn heartbeat<T: Send + 'static>(
    request: impl Future<Output = T> + Send + 'static,
    option: &RPCOption,
    grace: Duration,
) -> Result<T, Duration> {
    let on_time = option.soft_ttl();
    let mut request = Box::pin(request);
    match timeout(on_time, &mut request).await {
        Ok(answer) => Ok(answer),
        Err(_) => wait(request, grace).await.ok_or(on_time + grace),
    }
}

/// Waits for an answer without yielding; `None` after `within`, or if consensus stops. It blocks its task, and no other.
pub async fn wait<T: Send + 'static>(request: impl Future<Output = T> + Send + 'static, within: Duration) -> Option<T> {
    if is_single_threaded() {
        return timeout(within, request).await.ok();
    }
    let (sender, receiver) = mpsc::channel();
    tokio::spawn(async move {
        if let Ok(answer) = timeout(within, request).await {
            let _ = sender.send(answer);
        }
    });
    block_in_place(|| receiver.recv_timeout(within).ok())
}

//! Answers that take longer than openraft waits for them.
//!
//! openraft cancels a heartbeat after one heartbeat interval, and a vote request after the shortest election timeout. Neither can
//! be set by itself, and both are too short for a distant or busy member. It can cancel a call only where that yields.

use std::{future::Future, sync::mpsc, time::Duration};

use tokio::time::timeout;

use super::threads::{block_in_place, is_single_threaded};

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

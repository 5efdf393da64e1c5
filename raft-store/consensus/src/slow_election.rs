//! Elections on disks whose syncs take longer than the election timeout.
//!
//! An election needs three syncs in a row: of the candidate, of a voter, and of the winner. openraft's timeouts are fixed, so by
//! itself it would give up on each vote and campaign again, without end. Only timing changes here, never who may vote for whom.

use std::{future::Future, sync::mpsc, time::Duration};

use openraft::Raft;
use tokio::{
    sync::watch,
    time::{Instant, timeout},
};

use super::{
    TypeConfig,
    apply::StateMachine,
    threads::{block_in_place, is_single_threaded},
};

/// A voter that takes longer has a disk that hangs.
pub const VOTE_TIMEOUT: Duration = Duration::from_secs(5);

/// Syncs that take longer do not lengthen the pause.
const SYNC_MAX: Duration = Duration::from_secs(2);

/// Waits for a voter's answer; `None` after [`VOTE_TIMEOUT`], or if consensus stops.
///
/// It blocks its task, and no other. openraft cancels a vote request after `election_min`, but can do so only where that yields.
pub async fn wait_for_vote<T: Send + 'static>(request: impl Future<Output = T> + Send + 'static) -> Option<T> {
    if is_single_threaded() {
        return Some(request.await);
    }
    let (sender, answer) = mpsc::channel();
    tokio::spawn(async move {
        if let Ok(vote) = timeout(VOTE_TIMEOUT, request).await {
            let _ = sender.send(vote);
        }
    });
    block_in_place(|| answer.recv_timeout(VOTE_TIMEOUT).ok())
}

/// After member `id` has stored a vote, keeps it from campaigning until others with such a disk could finish the election.
pub async fn pause_campaigns(raft: Raft<TypeConfig, StateMachine>, id: u64, mut is_saving_vote: watch::Receiver<bool>) {
    // Members differ, so that a split vote does not repeat itself.
    let syncs = 4.0 + (id % 64) as f64 / 32.0;
    while becomes(&mut is_saving_vote, true).await {
        raft.runtime_config().elect(false);
        let began = Instant::now();
        if !becomes(&mut is_saving_vote, false).await {
            return;
        }
        let pause = began.elapsed().min(SYNC_MAX).mul_f64(syncs);
        // The next vote starts a pause of its own.
        let _ = timeout(pause, becomes(&mut is_saving_vote, true)).await;
        raft.runtime_config().elect(true);
    }
}

/// False once the log is closed.
async fn becomes(flag: &mut watch::Receiver<bool>, wanted: bool) -> bool {
    flag.wait_for(|value| *value == wanted).await.is_ok()
}

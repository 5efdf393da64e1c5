//! Elections on disks whose syncs take longer than the election timeout.
//!
//! An election needs three syncs in a row: of the candidate, of a voter, and of the winner. openraft's timeouts are fixed, so by
//! itself it would give up on each vote and campaign again, without end. Only timing changes here, never who may vote for whom.

use std::time::Duration;

use openraft::Raft;
use tokio::{
    sync::watch,
    time::{Instant, timeout},
};

use super::{TypeConfig, apply::StateMachine};

/// A voter that takes longer has a disk that hangs.
pub const VOTE_TIMEOUT: Duration = Duration::from_secs(5);

/// Syncs that take longer do not lengthen the pause.
const SYNC_MAX: Duration = Duration::from_secs(2);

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

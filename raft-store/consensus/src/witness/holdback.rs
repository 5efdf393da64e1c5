//! When a leader commits an entry with the witness: only if a member with data is away.
//!
//! Otherwise the witness, which has less to write, would often answer first. Were the leader lost then, the other member would
//! lack a committed entry, and could not be elected. Safety does not depend on anything here but the commit index.

use std::{
    collections::BTreeMap,
    sync::{Arc, OnceLock},
    time::Duration,
};

use openraft::{RaftMetrics, alias::WatchReceiverOf, async_runtime::watch::WatchReceiver};
use tokio::time::{Instant, timeout};

use super::is_witness;
use crate::{Timing, TypeConfig, log_compaction::LAG_MIN_ENTRIES, status::peer_progress};

/// How long an entry waits for a member that answers heartbeats, after another one has stored it.
const WAIT_MAX: Duration = Duration::from_secs(2);

/// Set once consensus runs.
pub type Metrics = Arc<OnceLock<WatchReceiverOf<TypeConfig, RaftMetrics<TypeConfig>>>>;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Release {
    /// The witness need not store anything: its answer cannot commit more.
    Committed,
    NeedsWitness,
}

/// A voter with data.
struct Replica {
    id: u64,
    matched: Option<u64>,
    is_silent: bool,
}

/// Replicas that were waited for in vain, with the entry that they had. They count again once they have more.
type Stalled = BTreeMap<u64, Option<u64>>;

/// `None`: the entry at `index` has to wait.
fn decide(index: u64, committed: Option<u64>, replicas: &[Replica], stalled: &Stalled) -> Option<Release> {
    if committed >= Some(index) {
        return Some(Release::Committed);
    }
    let has_entry = |replica: &Replica| replica.matched >= Some(index);
    let is_away = |replica: &Replica| {
        replica.is_silent
            || stalled.get(&replica.id) == Some(&replica.matched)
            || replica.matched.is_some_and(|matched| Some(matched + LAG_MIN_ENTRIES) < committed)
    };
    // An entry that no disk has may be lost, and the witness would then vote for nobody.
    (replicas.iter().any(has_entry) && replicas.iter().all(|replica| has_entry(replica) || is_away(replica)))
        .then_some(Release::NeedsWitness)
}

/// Of one leader.
pub struct Holdback {
    metrics: Metrics,
    timing: Timing,
    /// A new leader has heard of nobody yet.
    began: Instant,
    stalled: Stalled,
}

impl Holdback {
    pub fn new(metrics: Metrics, timing: Timing) -> Holdback {
        Holdback { metrics, timing, began: Instant::now(), stalled: Stalled::new() }
    }

    /// Waits until the witness may acknowledge the entry at `index`. `None` if this member does not lead in `term`.
    pub async fn release(&mut self, term: u64, index: u64) -> Option<Release> {
        let (mut metrics, mut stored_at) = (self.metrics.get()?.clone(), None);
        loop {
            let (current_term, committed, replicas) = {
                let now = metrics.borrow_watched();
                (now.current_term, now.local_committed.map(|id| id.index()), self.replicas(&now))
            };
            if current_term > term {
                return None;
            }
            // Metrics lag, and may still be those of the term before.
            if current_term == term {
                let is_stored = replicas.iter().any(|replica| replica.matched >= Some(index));
                if is_stored && stored_at.get_or_insert_with(Instant::now).elapsed() > WAIT_MAX {
                    let late = replicas.iter().filter(|replica| replica.matched < Some(index));
                    self.stalled = late.map(|replica| (replica.id, replica.matched)).collect();
                }
                if let Some(release) = decide(index, committed, &replicas, &self.stalled) {
                    return Some(release);
                }
            }
            if let Ok(Err(_)) = timeout(self.timing.heartbeat, metrics.changed()).await {
                return None;
            }
        }
    }

    fn replicas(&self, metrics: &RaftMetrics<TypeConfig>) -> Vec<Replica> {
        let membership = metrics.membership_config.membership();
        let is_replica = |id: u64| {
            membership.voter_ids().any(|voter| voter == id) && !membership.get_node(&id).is_some_and(is_witness)
        };
        let is_silent = |silence: Duration| {
            silence > 2 * self.timing.election_max && self.began.elapsed() > self.timing.election_max
        };
        let replicas = peer_progress(metrics).filter(|member| is_replica(member.id)).map(|member| Replica {
            id: member.id,
            matched: member.matched_index,
            is_silent: member.id != metrics.id && is_silent(member.silence),
        });
        replicas.collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_entry_waits_for_every_member_that_keeps_up() {
        let stalled = Stalled::from([(2, Some(4_990))]);
        let decided = |index, leader, follower, is_silent| {
            let replicas = [
                Replica { id: 1, matched: Some(leader), is_silent: false },
                Replica { id: 2, matched: Some(follower), is_silent },
            ];
            decide(index, Some(5_000), &replicas, &stalled)
        };
        assert_eq!(decided(5_000, 5_001, 5_000, false), Some(Release::Committed));
        assert_eq!(decided(5_001, 5_001, 5_000, false), None);
        assert_eq!(decided(5_001, 5_000, 5_001, false), None, "the leader's disk counts too");
        assert_eq!(decided(5_001, 5_000, 5_000, true), None, "no disk has it");
        assert_eq!(decided(5_001, 5_001, 5_000, true), Some(Release::NeedsWitness));
        assert_eq!(decided(5_001, 5_001, 100, false), Some(Release::NeedsWitness), "it is far behind");
        assert_eq!(decided(5_001, 5_001, 4_990, false), Some(Release::NeedsWitness), "it has stalled");
        assert_eq!(decided(5_001, 5_001, 4_991, false), None, "it moves again");
    }
}

//! Raft status of this member, from openraft's metrics.

use std::time::Duration;

use openraft::{Instant as _, RaftMetrics, async_runtime::watch::WatchReceiver};
use proto::forestay::raft::v1::Peer;

use super::{RaftNode, TypeConfig, witness::is_witness};

/// Raft status of this member.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RaftStatus {
    pub term: u64,
    pub leader: Option<u64>,
    pub last_index: u64,
    pub applied_index: u64,
    pub is_learner: bool,
}

/// Replication progress of a follower.
pub(super) struct PeerProgress {
    pub id: u64,
    /// Last log index it has.
    pub matched_index: Option<u64>,
    pub silence: Duration,
}

/// Progress of all followers; empty if this member does not lead.
pub(super) fn peer_progress(metrics: &RaftMetrics<TypeConfig>) -> impl Iterator<Item = PeerProgress> {
    let last_heard = |id| metrics.heartbeat.as_ref()?.get(id)?.as_ref();
    metrics.replication.iter().flatten().map(move |(id, matched)| PeerProgress {
        id: *id,
        matched_index: matched.as_ref().map(|matched| matched.index()),
        silence: last_heard(id).map_or(Duration::MAX, |at| at.elapsed()),
    })
}

impl RaftNode {
    pub fn status(&self) -> RaftStatus {
        let metrics = self.raft().metrics().borrow_watched().clone();
        self.observe_term(metrics.current_term);
        RaftStatus {
            term: metrics.current_term,
            leader: self.leader(),
            last_index: metrics.last_log_index.unwrap_or_default(),
            applied_index: metrics.last_applied.map_or(0, |id| id.index()),
            is_learner: metrics.membership_config.membership().non_write_voter_ids().any(|id| id == self.id()),
        }
    }

    /// Number of entries that are committed but not applied here yet.
    pub fn backlog(&self) -> u64 {
        let metrics = self.raft().metrics();
        let metrics = metrics.borrow_watched();
        let index = |id: &Option<openraft::alias::LogIdOf<TypeConfig>>| id.as_ref().map_or(0, |id| id.index());
        index(&metrics.local_committed).saturating_sub(index(&metrics.last_applied))
    }

    /// Index of the first entry in the log.
    pub fn log_first_index(&self) -> u64 {
        self.log().first_index()
    }

    pub fn log_bytes(&self) -> u64 {
        self.log().size()
    }

    pub fn is_member(&self, id: u64) -> bool {
        self.raft().metrics().borrow_watched().membership_config.membership().get_node(&id).is_some()
    }

    /// Waits until the promotion of this member to a voter is complete. Never returns after consensus has stopped.
    pub async fn until_voter(&self) {
        let id = self.id();
        let votes = |metrics: &RaftMetrics<TypeConfig>| {
            let configs = metrics.membership_config.membership().get_joint_config();
            !configs.is_empty() && configs.iter().all(|voters| voters.contains(&id))
        };
        if self.raft().wait(None).metrics(votes, "this member votes").await.is_err() {
            std::future::pending::<()>().await;
        }
    }

    /// The ids of the other members with data.
    pub fn other_members(&self) -> Vec<u64> {
        let stored = self.raft().metrics().borrow_watched().membership_config.clone();
        let others = stored.membership().nodes().filter(|(id, peer)| **id != self.id() && !is_witness(peer));
        others.map(|(id, _)| *id).collect()
    }

    /// The members with data: id, attributes, and whether it is a learner.
    pub fn members(&self) -> Vec<(u64, Peer, bool)> {
        let stored = self.raft().metrics().borrow_watched().membership_config.clone();
        let membership = stored.membership();
        let voters: Vec<u64> = membership.voter_ids().collect();
        membership
            .nodes()
            .filter(|(_, peer)| !is_witness(peer))
            .map(|(id, peer)| (*id, peer.clone(), !voters.contains(id)))
            .collect()
    }
}

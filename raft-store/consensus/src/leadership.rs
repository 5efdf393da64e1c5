//! Leader election and leadership transfer, and retrying requests until a leader answers.

use std::{collections::BTreeSet, future::Future, sync::atomic::Ordering, time::Duration};

use openraft::async_runtime::watch::WatchReceiver;
use tokio::time::Instant;

use super::{
    RaftNode,
    forwarding::Reply,
    log_compaction::LAG_MIN_ENTRIES,
    status::{PeerProgress, peer_progress},
};
use state_machine::EtcdError;

impl RaftNode {
    pub fn term(&self) -> u64 {
        self.inner.term.load(Ordering::Relaxed)
    }

    pub fn is_leader(&self) -> bool {
        self.raft().is_leader()
    }

    /// The term this member leads in, if it has a quorum. A leader that was cut off may regain its quorum in the same
    /// term.
    pub fn serving_term(&self) -> Option<u64> {
        self.leading_term().filter(|_| self.leader() == Some(self.id()))
    }

    /// The term this member leads in.
    pub fn leading_term(&self) -> Option<u64> {
        let metrics = self.raft().metrics();
        let metrics = metrics.borrow_watched();
        metrics.state.is_leader().then_some(metrics.current_term)
    }

    pub(super) fn observe_term(&self, term: u64) {
        self.inner.term.fetch_max(term, Ordering::Relaxed);
    }

    /// The current leader, as far as this member knows.
    pub fn leader(&self) -> Option<u64> {
        *self.inner.leader.borrow()
    }

    /// Waits until the leader is no longer `known`, or `within` has passed.
    pub async fn wait_leader_change(&self, known: Option<u64>, within: Duration) {
        let mut leader = self.inner.leader.clone();
        let changed = async {
            if leader.wait_for(|leader| *leader != known).await.is_err() {
                // Consensus has stopped: there will be no new leader.
                std::future::pending::<()>().await;
            }
        };
        let _ = tokio::time::timeout(within, changed).await;
    }

    /// Transfers leadership to member `to`, or to the most up-to-date follower. Returns once that member leads.
    ///
    /// # Errors
    /// Not the leader, no such voter, or the transfer timed out.
    pub async fn transfer_leadership(&self, to: Option<u64>, within: Duration) -> Result<(), EtcdError> {
        let deadline = Instant::now() + within;
        if !self.is_leader() {
            return Err(EtcdError::NotLeader);
        }
        let to = match to {
            Some(to) if to == self.id() => return Ok(()),
            Some(to) => self.electable().take(&to),
            None => self.successors().into_iter().max_by_key(|member| member.matched_index).map(|member| member.id),
        };
        let to = to.ok_or(EtcdError::BadTransferee)?;
        self.raft().trigger().transfer_leader(to).await.map_err(|_| EtcdError::Stopped)?;
        loop {
            let leader = self.leader();
            let left = deadline.saturating_duration_since(Instant::now());
            if leader == Some(to) {
                return Ok(());
            }
            if left.is_zero() {
                return Err(EtcdError::TransferTimeout);
            }
            self.wait_leader_change(leader, left).await;
        }
    }

    /// Like [`RaftNode::transfer_leadership`], to the next member by id, so that each one gets its turn.
    ///
    /// # Errors
    /// As [`RaftNode::transfer_leadership`].
    pub async fn transfer_leadership_to_next(&self, within: Duration) -> Result<(), EtcdError> {
        let (own, successors) = (self.id(), self.successors());
        let furthest = successors.iter().filter_map(|member| member.matched_index).max().unwrap_or_default();
        // A follower that lags cannot win the election, and no writes are possible during the attempt.
        let able = successors
            .into_iter()
            .filter(|member| member.matched_index.unwrap_or_default() + LAG_MIN_ENTRIES >= furthest);
        let next = able.map(|member| member.id).min_by_key(|id| (*id < own, *id));
        self.transfer_leadership(Some(next.ok_or(EtcdError::BadTransferee)?), within).await
    }

    /// The voters with data.
    fn electable(&self) -> BTreeSet<u64> {
        self.members().into_iter().filter(|(.., is_learner)| !is_learner).map(|(id, ..)| id).collect()
    }

    /// Voters that could take over. Only those that answered recently: a member that is stopping would not take over.
    fn successors(&self) -> Vec<PeerProgress> {
        let (metrics, voters) = (self.raft().metrics(), self.electable());
        let metrics = metrics.borrow_watched();
        let may_lead = |member: &PeerProgress| member.id != self.id() && voters.contains(&member.id);
        peer_progress(&metrics).filter(|member| may_lead(member) && member.silence < self.inner.silence_max).collect()
    }

    /// Waits until this member leads.
    ///
    /// # Errors
    /// `within` has passed, or consensus has stopped.
    pub async fn wait_until_leader(&self, within: Duration) -> anyhow::Result<()> {
        let (id, mut leader) = (Some(self.id()), self.inner.leader.clone());
        tokio::time::timeout(within, leader.wait_for(|leader| *leader == id)).await??;
        Ok(())
    }
}

/// Timeout of a proposal or a linearizable read; etcd's request timeout with default settings.
pub const REQUEST_TIMEOUT: Duration = Duration::from_secs(7);

/// Delay before the next attempt while the leader stays the same.
const RETRY_DELAY: Duration = Duration::from_millis(50);

/// Retries a request until a leader answers or the deadline passes.
pub struct LeaderRetry<'a> {
    raft_node: &'a RaftNode,
    led_by: Option<u64>,
    deadline: Instant,
}

impl LeaderRetry<'_> {
    pub fn of(raft_node: &RaftNode) -> LeaderRetry<'_> {
        LeaderRetry { raft_node, led_by: raft_node.leader(), deadline: Instant::now() + REQUEST_TIMEOUT }
    }

    pub async fn within<T>(
        &self,
        asked: impl Future<Output = Result<Reply<T>, EtcdError>>,
    ) -> Result<Reply<T>, EtcdError> {
        match tokio::time::timeout_at(self.deadline, asked).await {
            Ok(reply) => reply,
            Err(_) if self.raft_node.leader() != self.led_by => Err(EtcdError::TimeoutLeaderFailed),
            Err(_) => Err(EtcdError::Timeout),
        }
    }

    pub async fn pause(&self) {
        self.raft_node.wait_leader_change(self.raft_node.leader(), RETRY_DELAY).await;
    }
}

impl RaftNode {
    /// The error for a request that no leader accepted.
    pub(super) fn no_leader_error(&self) -> EtcdError {
        if self.leader().is_some() { EtcdError::NotLeader } else { EtcdError::NoLeader }
    }
}

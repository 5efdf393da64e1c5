//! Leases and their expiry. The leader keeps the deadlines; an expired lease is revoked through the log, so that all
//! members agree.
//!
//! A new leader restarts every lease with its full TTL, as in etcd, since it does not know earlier renewals. So does a
//! leader that had lost its quorum, since no lease could be renewed meanwhile.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use parking_lot::Mutex;
use process_runtime::shutdown::Shutdown;
use proto::{
    etcdserverpb::LeaseRevokeRequest,
    forestay::raft::v1::{Command, LeaseResponse, command::Action},
};
use tokio::{
    sync::{Notify, watch},
    time::Instant,
};

use crate::RaftNode;
use state_machine::{EtcdError, LeaseChange};

/// How often deadlines are checked; etcd's interval.
const CHECK_INTERVAL: Duration = Duration::from_millis(500);

/// Maximum revocations per check, so that a thousand leases expiring at once do not block writes.
const REVOKES_MAX: usize = 500;

/// The leases in force, with their deadlines (etcd's lessor).
#[derive(Debug, Default)]
pub struct Lessor {
    leases: Mutex<BTreeMap<i64, Lease>>,
    /// The term in which the deadlines count; none while this member does not lead or has no quorum.
    term: Mutex<Option<u64>>,
    /// Wakes the expiry task. Only a new lease can bring the first deadline forward.
    added: Notify,
}

#[derive(Debug)]
struct Lease {
    ttl_seconds: i64,
    deadline: Instant,
    /// Set while someone waits for the revocation; dropped with the lease.
    revocation: Option<watch::Sender<()>>,
}

impl Lease {
    fn new(ttl_seconds: i64) -> Lease {
        Lease { ttl_seconds, deadline: deadline_after(ttl_seconds), revocation: None }
    }
}

/// A lease that has expired but is not revoked yet: its keys still exist.
#[derive(Debug)]
pub struct Expired(watch::Receiver<()>);

impl Expired {
    /// Waits until the lease is revoked, or until it is time to ask the leader again.
    async fn revoked(mut self) {
        // Nothing is sent: the sender is dropped.
        let _ = tokio::time::timeout(CHECK_INTERVAL, self.0.changed()).await;
    }
}

fn deadline_after(seconds: i64) -> Instant {
    let now = Instant::now();
    // A deadline beyond the clock's range never comes.
    now.checked_add(Duration::from_secs(seconds.max(0) as u64))
        .unwrap_or(now + Duration::from_secs(u64::from(u32::MAX)))
}

impl Lessor {
    pub fn apply(&self, changes: &[LeaseChange]) {
        if changes.is_empty() {
            return;
        }
        let mut leases = self.leases.lock();
        for change in changes {
            match *change {
                LeaseChange::Granted { id, ttl_seconds } => {
                    leases.insert(id, Lease::new(ttl_seconds));
                    self.added.notify_one();
                }
                LeaseChange::Revoked { id } => {
                    leases.remove(&id);
                }
            }
        }
    }

    /// Replaces all leases by those of the state.
    pub fn restart(&self, leases: impl Iterator<Item = (i64, i64)>) {
        *self.leases.lock() = leases.map(|(id, ttl_seconds)| (id, Lease::new(ttl_seconds))).collect();
        self.added.notify_one();
    }

    /// The status of a lease, renewed first if `renew` is set.
    ///
    /// # Errors
    /// The lease has expired. It cannot be renewed, and exists until it is revoked.
    pub fn status(&self, id: i64, renew: bool) -> Result<LeaseResponse, Expired> {
        let (mut leases, now) = (self.leases.lock(), Instant::now());
        let Some(lease) = leases.get_mut(&id) else { return Ok(LeaseResponse::default()) };
        if renew {
            if lease.deadline <= now {
                return Err(Expired(lease.revocation.get_or_insert_with(|| watch::Sender::new(())).subscribe()));
            }
            lease.deadline = deadline_after(lease.ttl_seconds);
        }
        let remaining_seconds = lease.deadline.saturating_duration_since(now).as_secs() as i64;
        Ok(LeaseResponse { in_force: true, granted_seconds: lease.ttl_seconds, remaining_seconds })
    }

    /// The leader's status of a lease, renewed first if `renew` is set. As in etcd, renewing an expired lease is
    /// answered once it is revoked.
    ///
    /// # Errors
    /// No leader with a quorum was found in time.
    pub async fn status_from_leader(
        &self,
        raft_node: &RaftNode,
        id: i64,
        renew: bool,
    ) -> Result<LeaseResponse, EtcdError> {
        loop {
            if let Some(lease) = raft_node.lease(id, renew).await? {
                return Ok(lease);
            }
            self.start_term(raft_node.leading_term());
            match self.status(id, renew) {
                Ok(lease) => return Ok(lease),
                Err(expired) => expired.revoked().await,
            }
        }
    }

    /// Like [`Lessor::status_from_leader`], on the leader itself; `None` if this member does not lead or has no quorum.
    ///
    /// # Errors
    /// Consensus has stopped.
    pub async fn status_as_leader(
        &self,
        raft_node: &RaftNode,
        id: i64,
        renew: bool,
    ) -> Result<Option<LeaseResponse>, EtcdError> {
        loop {
            // Without a quorum this member may have been deposed, and the lease revoked by the new leader.
            let Some(index) = raft_node.read_index().await? else { return Ok(None) };
            raft_node.applied_state().wait_applied(index).await?;
            self.start_term(raft_node.leading_term());
            match self.status(id, renew) {
                Ok(lease) => return Ok(Some(lease)),
                Err(expired) => expired.revoked().await,
            }
        }
    }

    pub fn count(&self) -> usize {
        self.leases.lock().len()
    }

    /// The ids of all leases, ordered by deadline.
    pub fn ids(&self) -> Vec<i64> {
        let mut ids: Vec<(Instant, i64)> = self.leases.lock().iter().map(|(id, lease)| (lease.deadline, *id)).collect();
        ids.sort();
        ids.into_iter().map(|(_, id)| id).collect()
    }

    /// Restarts all leases with their full TTL when a new term begins. To be called before deadlines are checked.
    pub fn start_term(&self, term: Option<u64>) {
        let mut known = self.term.lock();
        // Compares terms: a member that lost and regained leadership between two checks missed renewals.
        if *known != term && term.is_some() {
            for lease in self.leases.lock().values_mut() {
                lease.deadline = deadline_after(lease.ttl_seconds);
            }
        }
        *known = term;
    }

    /// Waits until the first deadline, or until a lease is added.
    async fn until_check_is_due(&self) {
        let first = self.leases.lock().values().map(|lease| lease.deadline).min();
        match first {
            Some(first) => _ = tokio::time::timeout_at(first, self.added.notified()).await,
            None => self.added.notified().await,
        }
    }

    fn expired_leases(&self) -> Vec<i64> {
        let now = Instant::now();
        self.leases
            .lock()
            .iter()
            .filter(|(_, lease)| lease.deadline <= now)
            .map(|(id, _)| *id)
            .take(REVOKES_MAX)
            .collect()
    }
}

/// Revokes expired leases while this member leads.
pub async fn expire(lessor: Arc<Lessor>, raft_node: RaftNode, shutdown: Shutdown) {
    let mut interval = tokio::time::interval(CHECK_INTERVAL);
    interval.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    loop {
        tokio::select! {
            () = shutdown.triggered() => return,
            _ = interval.tick() => {}
        }
        let leader = raft_node.leader();
        let leading = raft_node.serving_term();
        lessor.start_term(leading);
        if leading.is_none() {
            if leader != Some(raft_node.id()) {
                tokio::select! {
                    biased;
                    () = shutdown.triggered() => return,
                    () = raft_node.wait_leader_change(leader, Duration::MAX) => {}
                }
            }
            continue;
        }
        let expired_leases = lessor.expired_leases();
        let revokes = expired_leases.iter().map(|id| {
            let command = Command { action: Some(Action::LeaseRevoke(LeaseRevokeRequest { id: *id })) };
            let raft_node = raft_node.clone();
            // Not forwarded: another leader may have renewed the lease.
            async move { raft_node.propose_as_leader(&command).await }
        });
        // An error means that the lease was already revoked or that this member no longer leads. The next check tries
        // again.
        for outcome in futures::future::join_all(revokes).await {
            if let Err(error) = outcome {
                tracing::debug!(%error, "cannot revoke an expired lease");
            }
        }
        // The loss of the quorum also counts as a change of the leader.
        tokio::select! {
            biased;
            () = shutdown.triggered() => return,
            () = raft_node.wait_leader_change(Some(raft_node.id()), Duration::MAX) => {}
            () = lessor.until_check_is_due() => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A client must not be told that a lease is gone while its keys still exist: a lock would look free that nobody
    /// can take.
    #[tokio::test(start_paused = true)]
    async fn a_lease_that_expired_is_gone_once_it_is_revoked_and_not_before() {
        let lessor = Lessor::default();
        lessor.apply(&[LeaseChange::Granted { id: 7, ttl_seconds: 5 }]);
        tokio::time::advance(Duration::from_secs(4)).await;
        let renewed = LeaseResponse { in_force: true, granted_seconds: 5, remaining_seconds: 5 };
        assert_eq!(lessor.status(7, true).unwrap(), renewed);
        tokio::time::advance(Duration::from_secs(6)).await;
        assert_eq!(lessor.status(7, false).unwrap(), LeaseResponse { remaining_seconds: 0, ..renewed });
        let mut expired = lessor.status(7, true).unwrap_err();
        assert!(!expired.0.has_changed().unwrap(), "the lease is not revoked yet");

        lessor.apply(&[LeaseChange::Revoked { id: 7 }]);
        assert!(expired.0.changed().await.is_err(), "nobody is woken by the revocation");
        assert_eq!(lessor.status(7, true).unwrap(), LeaseResponse::default());
    }
}

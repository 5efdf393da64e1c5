//! Periodic maintenance. The leader completes membership changes, promotes learners, upgrades the state machine
//! version, sets the quota, and transfers leadership when its disk is nearly full. Every member limits the size of its
//! log and drops expired list pages. A sole member with nothing left to do pauses until the next write or list.

use std::{collections::BTreeMap, time::Duration};

use process_runtime::tick;
use proto::forestay::raft::v1::{Command, Peer, Position, RaiseMachineVersion, SetQuota, command::Action};
use tokio::time::Instant;
use tonic::Status;

use super::{LEADER_TRANSFER_TIMEOUT, Member, failed, upgrade::Step};
use crate::{
    consensus::DiskSpace,
    state_machine::{self, EtcdError, MACHINE_VERSION_WITH_AUTH},
};

/// How often maintenance runs.
const CHECK_INTERVAL: Duration = Duration::from_millis(500);

/// The interval on a follower with nothing pending.
const FOLLOWER_INTERVAL: Duration = Duration::from_secs(1);

/// How often a leader with low disk space tries to transfer leadership.
const DISK_TRANSFER_INTERVAL: Duration = Duration::from_secs(30);

/// The attributes that each member has published; `None` if it has not published any.
type PublishedPeers = BTreeMap<u64, Option<Peer>>;

/// The newest state machine version that all members support.
fn version_supported_by_all(published_peers: &PublishedPeers, own_max: u32) -> u32 {
    let all = published_peers.values().map(|peer| peer.as_ref().map_or(0, |peer| peer.machine_version_max)).min();
    all.unwrap_or_default().min(own_max)
}

/// The command that sets the quota, if it has changed.
fn quota(position: &Position, member_id: u64, quota_bytes: Option<u64>) -> Option<Action> {
    let bytes = quota_bytes.unwrap_or_default();
    let differs = position.machine_version >= 2 && position.quota_bytes != bytes;
    differs.then_some(Action::SetQuota(SetQuota { bytes, member_id }))
}

pub(super) async fn run(member: Member) {
    let shutdown = member.until_shutdown();
    let (mut joint_membership, mut transferred_at) = (None, None);
    loop {
        let is_follower = member.raft_node().leader().is_some_and(|leader| leader != member.member_id());
        let interval =
            if is_follower && !member.has_pending_maintenance() { FOLLOWER_INTERVAL } else { CHECK_INTERVAL };
        tokio::select! {
            () = tick::sleep(interval) => {}
            () = shutdown.triggered() => return,
        }
        let applied_state = member.raft_node().applied_state();
        let (while_alone, applied) = (member.raft_node().while_alone(), applied_state.applied_index());
        if let Err(error) = member.raft_node().compact_log(member.options().timing.log_bytes_max).await {
            tracing::debug!(%error, "log compaction failed");
        }
        member.inner.page_cache.lock().remove_expired(Instant::now());
        if !member.raft_node().is_leader() {
            // Any member may lead when an upgrade is due, so each records since when it is pending.
            if let Err(status) = member.upgrade_step() {
                tracing::debug!(%status, "cannot read the published member attributes");
            }
            continue;
        }
        let is_due =
            transferred_at.is_none_or(|transferred_at: Instant| transferred_at.elapsed() > DISK_TRANSFER_INTERVAL);
        if member.raft_node().disk_space() != DiskSpace::Ample && is_due {
            // The next member may have more disk space. If not, it transfers leadership in turn.
            let passed = member.raft_node().transfer_leadership_to_next(LEADER_TRANSFER_TIMEOUT).await;
            match passed {
                Ok(()) => tracing::warn!("low disk space: leadership transferred to another member"),
                Err(error) => tracing::debug!(%error, "low disk space, but no other member can take over leadership"),
            }
            // If no follower was available, try again at the next run.
            if passed != Err(EtcdError::BadTransferee) {
                transferred_at = Some(Instant::now());
            }
        }
        if member.options().peering.is_some() {
            joint_membership = member.raft_node().finish_membership_change(joint_membership).await;
            member.raft_node().promote_caught_up_learners().await;
        }
        if let Err(status) = member.maintain_state_machine().await {
            tracing::debug!(%status, "leader maintenance failed; retrying");
        } else if !member.has_pending_maintenance() {
            tokio::select! {
                () = while_alone => {}
                _ = applied_state.wait_applied(applied + 1) => {}
                () = member.inner.page_cached.notified() => {}
                () = shutdown.triggered() => return,
            }
        }
    }
}

impl Member {
    fn has_pending_maintenance(&self) -> bool {
        self.raft_node().log_bytes() > self.options().timing.log_bytes_max
            || self.inner.upgrade.is_pending()
            || !self.inner.page_cache.lock().is_empty()
    }

    fn version_supported(&self) -> Result<u32, Status> {
        let (own, applied_state) = (self.member_id(), self.raft_node().applied_state());
        let published: BTreeMap<u64, Peer> =
            state_machine::published_members(&*applied_state.engine()).map_err(failed)?.into_iter().collect();
        let published_peers: PublishedPeers = self
            .raft_node()
            .members()
            .into_iter()
            .map(|(id, ..)| {
                (
                    id,
                    if id == own {
                        Some(super::membership::own_attributes(self.options()))
                    } else {
                        published.get(&id).cloned()
                    },
                )
            })
            .collect();
        Ok(version_supported_by_all(&published_peers, self.options().machine_version_max))
    }

    /// The next step of a state machine upgrade.
    fn upgrade_step(&self) -> Result<Step, Status> {
        let supported = match self.version_supported()? {
            // It has nothing for a store without users, which so keeps its way back.
            MACHINE_VERSION_WITH_AUTH => MACHINE_VERSION_WITH_AUTH - 1,
            supported => supported,
        };
        let current = self.raft_node().applied_state().position().machine_version;
        Ok(self.inner.upgrade.step(current, supported, self.options().finalize_upgrade_after))
    }

    /// Upgrades the state machine without the delay, for a request that needs this version.
    pub(super) async fn upgrade_now(&self, version: u32) -> Result<(), Status> {
        if self.version_supported()? < version {
            return Err(Status::failed_precondition(format!(
                "etcdserver: this request requires state machine version {version}: start every member once with a build that supports that version, and do not set --machine-version-max to a lower value"
            )));
        }
        self.propose_action(Action::RaiseMachineVersion(RaiseMachineVersion { version })).await?;
        tracing::info!(to = version, "state machine version upgraded");
        Ok(())
    }

    /// Upgrades the state machine version and sets the quota, if this member leads.
    pub(super) async fn maintain_state_machine(&self) -> Result<(), Status> {
        let (own, applied_state) = (self.member_id(), self.raft_node().applied_state().clone());
        if let Step::Raise(version) = self.upgrade_step()? {
            let from = applied_state.position().machine_version;
            let raise = Action::RaiseMachineVersion(RaiseMachineVersion { version });
            self.raft_node().propose_as_leader(&Command { action: Some(raise) }).await?;
            tracing::info!(from, to = applied_state.position().machine_version, "state machine version upgraded");
        }
        if let Some(action) = quota(&applied_state.position(), own, self.options().quota_bytes) {
            self.raft_node().propose_as_leader(&Command { action: Some(action) }).await?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn published_peers(versions: &[Option<u32>]) -> PublishedPeers {
        let peer = |version: u32| Peer { machine_version_max: version, ..Peer::default() };
        versions.iter().enumerate().map(|(id, version)| (id as u64, version.map(peer))).collect()
    }

    #[test]
    fn a_version_is_known_to_all_once_every_member_can_run_it() {
        let known = |versions: &[Option<u32>], own_max| version_supported_by_all(&published_peers(versions), own_max);
        assert_eq!(known(&[Some(2), Some(2), Some(3)], 3), 2);
        assert_eq!(known(&[Some(3), Some(3)], 2), 2);
        assert_eq!(known(&[Some(2), Some(1), Some(2)], 2), 1);
        // A member that was added but not started yet may run any build.
        assert_eq!(known(&[Some(2), None], 2), 0);
    }

    #[test]
    fn the_quota_is_told_once_and_only_to_a_machine_that_knows_it() {
        let at = |machine_version, quota_bytes| Position {
            machine_version,
            quota_bytes,
            ..state_machine::initial_position()
        };
        assert_eq!(quota(&at(1, 0), 7, Some(5)), None);
        assert_eq!(quota(&at(2, 5), 7, Some(5)), None);
        assert!(quota(&at(2, 5), 7, None).is_some());
        assert_eq!(quota(&at(2, 0), 7, Some(5)), Some(Action::SetQuota(SetQuota { bytes: 5, member_id: 7 })));
    }
}

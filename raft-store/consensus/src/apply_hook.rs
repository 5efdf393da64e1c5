//! A member's apply hook: passes applied changes on to watches, leases and compaction.

use std::sync::Arc;

use proto::{forestay::raft::v1::Position, mvccpb::Event};
use tokio::sync::watch;

use crate::{ApplyHook, lease::Lessor, watch::WatchHub};
use engine::Engine;
use state_machine::{self, LeaseChange};

/// The [`ApplyHook`] of a member.
pub struct MemberHook {
    hub: Arc<WatchHub>,
    lessor: Arc<Lessor>,
    compacted: watch::Sender<i64>,
    machine_version_max: u32,
}

impl MemberHook {
    pub fn new(
        hub: Arc<WatchHub>,
        lessor: Arc<Lessor>,
        machine_version_max: u32,
    ) -> (MemberHook, watch::Receiver<i64>) {
        let (compacted, compactions) = watch::channel(-1);
        (MemberHook { hub, lessor, compacted, machine_version_max }, compactions)
    }
}

impl ApplyHook for MemberHook {
    fn events(&self, revisions: Vec<(i64, Vec<Event>)>) {
        self.hub.publish(revisions);
    }

    fn leases(&self, changes: &[LeaseChange]) {
        self.lessor.apply(changes);
    }

    fn machine_version_max(&self) -> u32 {
        self.machine_version_max
    }

    fn compacted(&self, revision: i64) {
        self.hub.compact(revision);
        self.compacted.send_replace(revision);
    }

    fn replaced(&self, position: &Position, engine: &dyn Engine) {
        match state_machine::leases(engine) {
            Ok(leases) => self.lessor.restart(leases.into_iter().map(|(id, record)| (id, record.ttl_seconds))),
            Err(error) => {
                tracing::error!(%error, "cannot read the leases; they will not expire while this member is the leader")
            }
        }
        self.hub.restart(position.revision);
        self.compacted.send_replace(position.compacted_revision);
    }
}

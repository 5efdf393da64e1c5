//! Restoring a snapshot: turns a state into the initial state of a new cluster.

use std::{io, ops::ControlFlow};

use prost::Message;
use proto::{
    etcdserverpb::CompactionRequest,
    forestay::raft::v1::{LogId, Position, StoredMembership},
};

use super::{compaction, layout};
use engine::{Batch, View, after_prefix};

/// Raises the revision after a restore, for clients that have seen later revisions than the snapshot's.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct RevisionBump {
    /// Added to the revision, so that no revision is used twice with different contents.
    pub bump_revision: i64,
    /// Marks all earlier revisions as compacted, so that watches end and clients read again.
    pub mark_compacted: bool,
}

/// The changes that turn the state at `position` into the initial one of a cluster with these members.
///
/// They are identical on every member that restores the same snapshot with the same options.
///
/// # Errors
/// The rows cannot be read, or the revision would overflow.
pub fn restored_state(
    view: &dyn View,
    position: Position,
    (applied, membership): (LogId, StoredMembership),
    bump: RevisionBump,
) -> io::Result<(Batch, Position)> {
    let mut batch = Batch::default();
    // Published attributes and alarms of the old members, and the old cluster's tokens. Not a range deletion: RocksDB 9 can
    // record one in a way that RocksDB 7 does not read (docs/design/0056).
    for prefix in [b"m", &[layout::TOKENS]] {
        view.scan(prefix, &after_prefix(prefix), &mut |key, _| {
            batch.delete(key.to_vec());
            Ok(ControlFlow::Continue(()))
        })?;
    }
    let revision = position.revision.checked_add(bump.bump_revision).ok_or_else(|| {
        io::Error::other(format!(
            "revision {} plus --bump-revision={} exceeds the maximum revision",
            position.revision, bump.bump_revision
        ))
    })?;
    let mut position = Position {
        cluster_id: 0,
        applied: Some(applied),
        membership: Some(membership),
        revision,
        alarms: Vec::new(),
        is_full: false,
        quota_bytes: 0,
        quota_member: 0,
        digest: 0,
        ..position
    };
    if bump.mark_compacted {
        // Refused if everything is already compacted.
        let _ = compaction::apply(view, &mut position, &CompactionRequest { revision, physical: false })?;
    }
    batch.put(layout::POSITION, position.encode_to_vec());
    Ok((batch, position))
}

//! The storage quota. Usage is part of the replicated state, so that every member refuses writes from the same log
//! entry on.
//!
//! Usage counts all readable data: every version of every key from the compacted revision on. Each change records how
//! much data was superseded by then, so a compaction can subtract that without reading the history. When the rows are
//! actually deleted, which differs between members, does not matter.

use std::{io, ops::ControlFlow};

use prost::Message;
use proto::{
    etcdserverpb::{AlarmMember, AlarmType},
    forestay::raft::v1::{Position, SetQuota},
    mvccpb::KeyValue,
};

use super::layout;
use engine::{View, after_prefix};

/// Overhead of a version: its keys and its index row.
const ROW_BYTES: u64 = 64;

/// Running totals while a command is applied.
#[derive(Clone, Copy, Debug)]
pub(super) struct SpaceUsage {
    stored: u64,
    superseded: u64,
}

pub(super) fn cost(kv: &KeyValue) -> u64 {
    (kv.encoded_len() + kv.key.len()) as u64 + ROW_BYTES
}

impl SpaceUsage {
    /// `None` for versions that do not track usage.
    pub(super) fn of(position: &Position) -> Option<SpaceUsage> {
        (position.machine_version >= 2)
            .then_some(SpaceUsage { stored: position.stored_bytes, superseded: position.superseded_bytes })
    }

    pub(super) fn put(&mut self, kv: &KeyValue, previous: Option<&KeyValue>) {
        self.stored += cost(kv);
        self.superseded += previous.map_or(0, cost);
    }

    pub(super) fn delete(&mut self, end: &KeyValue, previous: Option<&KeyValue>) {
        self.stored += cost(end);
        self.superseded += cost(end) + previous.map_or(0, cost);
    }

    pub(super) fn superseded(self) -> u64 {
        self.superseded
    }

    pub(super) fn store(self, position: &mut Position) {
        (position.stored_bytes, position.superseded_bytes) = (self.stored, self.superseded);
    }
}

/// Subtracts the data that a compaction to `revision` makes unreadable.
pub(super) fn subtract_compacted(view: &dyn View, position: &mut Position, revision: i64) -> io::Result<()> {
    if position.machine_version < 2 {
        return Ok(());
    }
    let superseded =
        if revision == position.revision { position.superseded_bytes } else { superseded_at(view, revision)? };
    let freed = superseded.saturating_sub(position.freed_bytes);
    position.freed_bytes += freed;
    position.stored_bytes = position.stored_bytes.saturating_sub(freed);
    Ok(())
}

/// Zero for a change from before usage was tracked: a later compaction subtracts its data.
fn superseded_at(view: &dyn View, revision: i64) -> io::Result<u64> {
    let mut superseded = 0;
    view.scan(&layout::change_key(revision, 0), &layout::change_key(revision + 1, 0), &mut |_, row| {
        superseded = layout::decode::<proto::forestay::raft::v1::Change>("a change", row)?.superseded_bytes;
        Ok(ControlFlow::Continue(()))
    })?;
    Ok(superseded)
}

/// Computes the usage of a store that did not track it. Counts only readable data, since members differ in how much old
/// data they have deleted.
pub(super) fn recount(view: &dyn View, position: &mut Position) -> io::Result<()> {
    let (mut stored, mut superseded) = (0, 0);
    // The versions of a key are adjacent, newest first.
    let mut newer: Option<Vec<u8>> = None;
    let mut is_passed = false;
    view.scan(b"v", &after_prefix(b"v"), &mut |row, version| {
        let Some((key, revision)) = layout::split_version_key(row) else { return Ok(ControlFlow::Continue(())) };
        let is_newest = newer.as_ref() != Some(&key);
        if is_newest {
            is_passed = false;
            newer = Some(key);
        }
        let version = layout::decode_version(version)?;
        let is_readable = !is_passed && (revision > position.compacted_revision || !version.deleted);
        is_passed |= revision <= position.compacted_revision;
        if is_readable && let Some(change) = layout::read_change(view, revision, version.sub)? {
            let bytes = change.kv.as_ref().map_or(0, cost);
            stored += bytes;
            superseded += if is_newest && !version.deleted { 0 } else { bytes };
        }
        Ok(ControlFlow::Continue(()))
    })?;
    (position.stored_bytes, position.superseded_bytes, position.freed_bytes) = (stored, superseded, 0);
    Ok(())
}

pub(super) fn set_quota(position: &mut Position, quota: &SetQuota) {
    clear_alarm(position);
    (position.quota_bytes, position.quota_member) = (quota.bytes, quota.member_id);
}

/// Raises the NOSPACE alarm above the quota, and clears it once 10% of the quota is free. An alarm that an
/// administrator activated is left alone.
pub(super) fn update_alarm(position: &mut Position) {
    let quota = position.quota_bytes;
    if position.is_full {
        // An administrator may have disarmed it.
        position.is_full = position.alarms.contains(&alarm(position));
    }
    if quota > 0 && position.stored_bytes > quota {
        let alarm = alarm(position);
        if !position.alarms.contains(&alarm) {
            position.alarms.push(alarm);
            position.is_full = true;
        }
    } else if position.is_full && (quota == 0 || position.stored_bytes <= quota - quota / 10) {
        clear_alarm(position);
    }
}

fn clear_alarm(position: &mut Position) {
    if std::mem::take(&mut position.is_full) {
        let alarm = alarm(position);
        position.alarms.retain(|known| *known != alarm);
    }
}

fn alarm(position: &Position) -> AlarmMember {
    AlarmMember { member_id: position.quota_member, alarm: AlarmType::Nospace as i32 }
}

/// Whether puts are refused.
pub fn is_full(position: &Position) -> bool {
    position.alarms.iter().any(|alarm| alarm.alarm == AlarmType::Nospace as i32)
}

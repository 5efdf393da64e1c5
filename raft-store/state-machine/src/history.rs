//! The history as a sequence of changes, to move it from one kind of store to another.

use std::{io, ops::ControlFlow};

use proto::{
    forestay::raft::v1::{Change, Position},
    mvccpb::KeyValue,
};

use super::{compaction::version_before, layout, mvcc::Writer};
use engine::{Overlay, View, after_prefix};

/// A new version of a key, or its deletion.
#[derive(Clone, Debug, PartialEq)]
pub struct KeyChange {
    /// Its `mod_revision` is the revision of the change. A deletion has only that and the key.
    pub kv: KeyValue,
    /// Orders the changes of one revision.
    pub sub: u32,
    pub deleted: bool,
}

/// Stores a change as it is. Changes must come in their order; compacted ones may be missing.
pub fn load(rows: &mut Overlay<'_>, position: &mut Position, change: &KeyChange) -> io::Result<()> {
    let mut writer = Writer::begin(rows, position);
    writer.revision = change.kv.mod_revision;
    let previous = writer.newest(&change.kv.key)?;
    writer.store(change.sub, &change.kv, change.deleted, previous.as_ref());
    writer.end(position);
    position.revision = change.kv.mod_revision;
    Ok(())
}

/// Visits in their order the changes that a read or a watch can reach, however far compaction has deleted the others.
pub fn visit(
    view: &dyn View,
    position: &Position,
    visit: &mut dyn FnMut(KeyChange) -> io::Result<()>,
) -> io::Result<()> {
    let compacted = position.compacted_revision;
    view.scan(b"r", &after_prefix(b"r"), &mut |row, change| {
        let (revision, sub) = layout::split_change_key(row)
            .ok_or_else(|| io::Error::new(io::ErrorKind::InvalidData, "a history row has no revision"))?;
        let Change { kv, deleted, .. } = layout::decode("a change", change)?;
        let kv = kv.unwrap_or_default();
        let is_reachable = revision >= compacted
            || version_before(view, &kv.key, compacted + 1)?
                .is_some_and(|last| (last.revision, last.sub) == (revision, sub) && !last.deleted);
        if is_reachable {
            visit(KeyChange { kv, sub, deleted })?;
        }
        Ok(ControlFlow::Continue(()))
    })
}

//! Compaction of the history. The command makes old versions unreadable at once; a background task deletes their rows
//! later.

use std::{collections::BTreeMap, io, ops::ControlFlow};

use bytes::Bytes;
use proto::{
    etcdserverpb::{CompactionRequest, CompactionResponse, ResponseHeader},
    forestay::raft::v1::Position,
};

use super::{
    CommandResult, EtcdError, Response, layout,
    mvcc::{ChangeKey, KeyVersion},
    quota,
};
use engine::{Batch, View, after_prefix};

pub(super) fn apply(
    view: &dyn View,
    position: &mut Position,
    request: &CompactionRequest,
) -> io::Result<CommandResult> {
    if request.revision <= position.compacted_revision {
        return Ok(CommandResult::refused(EtcdError::Compacted));
    }
    if request.revision > position.revision {
        return Ok(CommandResult::refused(EtcdError::FutureRevision));
    }
    quota::subtract_compacted(view, position, request.revision)?;
    position.compacted_revision = request.revision;
    let header = Some(ResponseHeader { revision: position.revision, ..ResponseHeader::default() });
    Ok(CommandResult::response(Response::Compact(CompactionResponse { header })))
}

/// One step of deleting old versions.
pub struct CompactionStep {
    /// The deletions, and a row that records the progress.
    pub batch: Batch,
    /// The first revision of the next step.
    pub next: i64,
    pub is_done: bool,
}

/// A version of a key in the history.
#[derive(Clone, Copy)]
pub(super) struct StoredVersion {
    pub revision: i64,
    pub sub: u32,
    pub deleted: bool,
    /// The key did not exist before.
    creates: bool,
}

/// Finds rows that no read at revision `compacted` or later can reach. Processes about `changes_max` changes from
/// revision `from` on.
///
/// Each change up to `compacted` makes the previous version unreachable. A deletion itself is unreachable once
/// `compacted` is past it; a watch from `compacted` must still see one at that revision.
///
/// After earlier steps, each key has at most one version older than `from`. So each change is compared with one
/// previous version only, and the cost per change does not depend on how often a key has changed.
pub fn compaction_step(view: &dyn View, from: i64, compacted: i64, changes_max: usize) -> io::Result<CompactionStep> {
    let (changes, next) = slice(view, from, compacted, changes_max)?;
    let mut batch = Batch::default();
    let mut newest: BTreeMap<Bytes, StoredVersion> = BTreeMap::new();
    for (key, change) in changes {
        let before = match newest.get(&key) {
            Some(before) => Some(*before),
            None if change.creates => None,
            None => version_before(view, &key, change.revision)?,
        };
        match before {
            Some(before) if before.revision < change.revision => {
                batch.delete(layout::version_key(&key, before.revision));
                batch.delete(layout::change_key(before.revision, before.sub));
            }
            // A transaction may delete and put the same key: two changes at one revision, of which the index has the
            // last.
            Some(before) if before.revision < compacted => {
                batch.delete(layout::change_key(before.revision, before.sub));
            }
            _ => {}
        }
        newest.insert(key, change);
    }
    for (key, last) in newest {
        if last.deleted && last.revision < compacted {
            batch.delete(layout::version_key(&key, last.revision));
            batch.delete(layout::change_key(last.revision, last.sub));
        }
    }
    batch.put(layout::COMPACTION_PROGRESS, Bytes::copy_from_slice(&next.unwrap_or(compacted).to_be_bytes()));
    Ok(CompactionStep { batch, next: next.unwrap_or(compacted), is_done: next.is_none() })
}

/// Keys with a version of each.
type Versions = Vec<(Bytes, StoredVersion)>;

/// The changes of complete revisions, and the first revision of the next step, if there is one.
fn slice(view: &dyn View, from: i64, compacted: i64, changes_max: usize) -> io::Result<(Versions, Option<i64>)> {
    let mut changes = Versions::new();
    let mut next = None;
    view.scan(&layout::change_key(from, 0), &layout::change_key(compacted + 1, 0), &mut |row, change| {
        let Some((revision, sub)) = layout::split_change_key(row) else { return Ok(ControlFlow::Continue(())) };
        if changes.len() >= changes_max && changes.last().is_some_and(|(_, last)| last.revision != revision) {
            next = Some(revision);
            return Ok(ControlFlow::Break(()));
        }
        let ChangeKey { kv, deleted } = layout::decode("a change", change)?;
        let KeyVersion { key, version } = kv.unwrap_or_default();
        changes.push((key, StoredVersion { revision, sub, deleted, creates: !deleted && version == 1 }));
        Ok(ControlFlow::Continue(()))
    })?;
    Ok((changes, next))
}

/// The newest version of a key before `revision`.
pub(super) fn version_before(view: &dyn View, key: &[u8], revision: i64) -> io::Result<Option<StoredVersion>> {
    let mut found = None;
    let (from, to) = (layout::version_key(key, revision - 1), after_prefix(&layout::versions_prefix(key)));
    view.scan(&from, &to, &mut |row, version| {
        if let Some((_, revision)) = layout::split_version_key(row) {
            let version = layout::decode_version(version)?;
            found = Some(StoredVersion { revision, sub: version.sub, deleted: version.deleted, creates: false });
        }
        Ok(ControlFlow::Break(()))
    })?;
    Ok(found)
}

#[cfg(test)]
mod tests {
    use std::{
        cell::Cell,
        collections::{BTreeMap, BTreeSet},
    };

    use proto::{
        etcdserverpb::{DeleteRangeRequest, PutRequest, RequestOp, TxnRequest, request_op::Request},
        forestay::raft::v1::{Command, command::Action},
    };
    use rand::{RngExt, SeedableRng, rngs::StdRng};

    use super::*;
    use engine::{Durability, Engine, Memory, Overlay, Visit};

    /// Revision and position of a change.
    type ChangeId = (i64, u32);
    /// Key and revision of a version.
    type VersionId = (Vec<u8>, i64);

    /// Counts the rows visited by scans.
    struct Counted<'a> {
        rows: &'a Memory,
        visited: Cell<usize>,
    }

    impl View for Counted<'_> {
        fn get(&self, key: &[u8]) -> io::Result<Option<Bytes>> {
            self.rows.get(key)
        }

        fn scan(&self, from: &[u8], to: &[u8], visit: Visit<'_>) -> io::Result<()> {
            self.rows.scan(from, to, &mut |key, row| {
                self.visited.set(self.visited.get() + 1);
                visit(key, row)
            })
        }
    }

    struct Store {
        rows: Memory,
        position: Position,
    }

    impl Store {
        fn new() -> Store {
            Store { rows: Memory::new(), position: crate::initial_position() }
        }

        fn apply(&mut self, action: Action) {
            let mut rows = Overlay::new(&self.rows, self.position.digest);
            let command = Command { action: Some(action) };
            crate::apply(&mut rows, &mut self.position, command, None).unwrap().response.unwrap();
            let batch = rows.into_batch();
            self.rows.write(batch, Durability::Buffered).unwrap();
        }

        /// Continues after the last compaction. Returns the number of visited rows.
        fn compact(&self, compacted: i64, changes_max: usize) -> usize {
            let mark = self.rows.get(layout::COMPACTION_PROGRESS).unwrap();
            let mut from = mark.map_or(0, |mark| i64::from_be_bytes(mark.as_ref().try_into().unwrap()));
            let mut visited = 0;
            loop {
                let view = Counted { rows: &self.rows, visited: Cell::new(0) };
                let step = compaction_step(&view, from, compacted, changes_max).unwrap();
                visited += view.visited.get();
                self.rows.write(step.batch, Durability::Buffered).unwrap();
                if step.is_done {
                    return visited;
                }
                from = step.next;
            }
        }

        /// Rows of the history and of the version index.
        fn rows(&self) -> (BTreeSet<ChangeId>, BTreeSet<VersionId>) {
            let (mut history, mut versions) = (BTreeSet::new(), BTreeSet::new());
            self.rows
                .scan(b"r", b"w", &mut |row, _| {
                    match row[0] {
                        b'r' => history.extend(layout::split_change_key(row)),
                        b'v' => versions.extend(layout::split_version_key(row)),
                        _ => {}
                    }
                    Ok(ControlFlow::Continue(()))
                })
                .unwrap();
            (history, versions)
        }
    }

    fn put(key: &str) -> PutRequest {
        PutRequest { key: key.to_owned().into(), ..PutRequest::default() }
    }

    fn delete(key: &str) -> DeleteRangeRequest {
        DeleteRangeRequest { key: key.to_owned().into(), ..DeleteRangeRequest::default() }
    }

    #[test]
    fn a_sweep_looks_at_a_version_once_or_twice_however_often_its_key_has_changed() {
        for is_lock in [false, true] {
            let mut store = Store::new();
            for number in 0..3_000 {
                let ends = is_lock && number % 2 == 1;
                store.apply(if ends { Action::DeleteRange(delete("hot")) } else { Action::Put(put("hot")) });
            }
            let visited = store.compact(store.position.revision, 500);
            assert!(visited < 2 * 3_000, "{visited} rows for 3000 versions");
            assert_eq!(store.rows().1.len(), 1);
        }
    }

    #[test]
    fn a_read_of_the_history_does_not_walk_over_all_versions_of_a_key() {
        let mut store = Store::new();
        for number in 0..3_000 {
            store.apply(Action::Put(put(if number == 1_000 { "other" } else { "hot" })));
        }
        let view = Counted { rows: &store.rows, visited: Cell::new(0) };
        assert!(crate::is_consistent(&view, &store.position).unwrap());
        for revision in [1, 500, 1_500, 2_999] {
            crate::hash_kv(&view, &store.position, revision).unwrap().unwrap();
        }
        assert!(view.visited.get() < 1_000, "{} rows for two keys, read six times", view.visited.get());
    }

    #[test]
    fn what_a_sweep_leaves_does_not_depend_on_its_slices() {
        let mut rng = StdRng::seed_from_u64(test_seeds::seed(11));
        let mut actions = Vec::new();
        for _ in 0..400 {
            let key = format!("k{}", rng.random_range(0..6));
            actions.push(match rng.random_range(0..5) {
                0 => Action::DeleteRange(delete(&key)),
                1 => {
                    // An unbounded delete is the only one allowed together with a put of the same key.
                    let all = DeleteRangeRequest { key: key.clone().into(), range_end: vec![0].into(), prev_kv: false };
                    let ops = [Request::RequestDeleteRange(all), Request::RequestPut(put(&key))];
                    let success = ops.map(|request| RequestOp { request: Some(request) }).into();
                    Action::Txn(TxnRequest { success, ..TxnRequest::default() })
                }
                _ => Action::Put(put(&key)),
            });
        }
        for changes_max in [1, 7, 10_000] {
            let mut store = Store::new();
            for action in actions.clone() {
                store.apply(action);
            }
            // Twice: the second run continues where the first one ended.
            for compacted in [store.position.revision / 2, store.position.revision - 20] {
                let (history, versions) = store.rows();
                let mut newest: BTreeMap<&[u8], i64> = BTreeMap::new();
                for (key, revision) in versions.iter().filter(|(_, revision)| *revision <= compacted) {
                    let newest = newest.entry(key).or_default();
                    *newest = (*newest).max(*revision);
                }
                let is_kept = |key: &[u8], revision: i64| {
                    let sub =
                        layout::decode_version(&store.rows.get(&layout::version_key(key, revision)).unwrap().unwrap());
                    let is_live = !sub.unwrap().deleted;
                    revision >= compacted || newest[key] == revision && is_live
                };
                let kept: BTreeSet<(Vec<u8>, i64)> =
                    versions.iter().filter(|(key, revision)| is_kept(key, *revision)).cloned().collect();
                let kept_revisions: BTreeSet<i64> = kept.iter().map(|(_, revision)| *revision).collect();
                store.compact(compacted, changes_max);
                let (left, left_versions) = store.rows();
                assert_eq!(left_versions, kept, "slices of {changes_max}");
                assert!(left.is_subset(&history));
                assert_eq!(left.iter().map(|(revision, _)| *revision).collect::<BTreeSet<i64>>(), kept_revisions);
                let readable = crate::is_consistent(&store.rows, &store.position).unwrap();
                assert!(readable, "a change is gone that can be read");
            }
        }
    }
}

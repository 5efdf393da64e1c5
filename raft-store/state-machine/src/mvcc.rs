//! Multi-version storage: puts and deletes at a revision, and the history.

use std::{
    collections::BTreeSet,
    io,
    ops::{ControlFlow, Range},
};

use bytes::Bytes;
use prost::Message;
use proto::{
    forestay::raft::v1::{Change, Position, Version},
    mvccpb::{Event, KeyValue, event::EventType},
};

use super::{
    layout::{self, Latest},
    quota::SpaceUsage,
};
use engine::{Overlay, View, after_prefix};

/// Limit for the previous values in the events of one revision: a single command can delete all keys, and every member
/// holds its events in memory. Events beyond the limit have no previous value.
pub const PREVIOUS_BYTES_MAX: usize = 64 << 20;

/// What is left of that limit.
struct PrevKvBudget {
    left: usize,
}

impl PrevKvBudget {
    fn new() -> PrevKvBudget {
        PrevKvBudget { left: PREVIOUS_BYTES_MAX }
    }

    fn fits(&mut self, kv: &KeyValue) -> bool {
        let left = self.left.checked_sub(kv.key.len() + kv.value.len());
        self.left = left.unwrap_or(self.left);
        left.is_some()
    }
}

/// Collects the changes of one revision.
pub struct Writer<'o, 'b> {
    pub rows: &'o mut Overlay<'b>,
    pub revision: i64,
    pub events: Vec<Event>,
    previous: PrevKvBudget,
    usage: Option<SpaceUsage>,
}

impl<'o, 'b> Writer<'o, 'b> {
    pub fn begin(rows: &'o mut Overlay<'b>, position: &Position) -> Writer<'o, 'b> {
        Writer {
            rows,
            revision: position.revision + 1,
            // The watch buffer retains this vector. Most revisions have one event, and a first push would reserve four.
            events: Vec::with_capacity(1),
            previous: PrevKvBudget::new(),
            usage: SpaceUsage::of(position),
        }
    }

    /// Advances the revision if there was a change. Returns the events.
    pub fn end(self, position: &mut Position) -> Vec<Event> {
        position.revision += i64::from(!self.events.is_empty());
        if let Some(usage) = self.usage {
            usage.store(position);
        }
        self.events
    }

    /// Writes a new version. Returns the previous one.
    pub fn put(&mut self, key: Bytes, value: Bytes, lease: i64) -> io::Result<Option<KeyValue>> {
        let previous = self.newest(&key)?;
        let kv = KeyValue {
            create_revision: previous.as_ref().map_or(self.revision, |previous| previous.create_revision),
            mod_revision: self.revision,
            version: previous.as_ref().map_or(0, |previous| previous.version) + 1,
            key: key.clone(),
            value,
            lease,
        };
        // The event shares its bytes with the cached row and with the next event's `prev_kv`, so the command can be freed.
        let kv = match self.store(self.events.len() as u32, &kv, false, previous.as_ref()) {
            Some(row) => layout::decode::<Latest>("a key", row)?.kv.unwrap_or(kv),
            None => kv,
        };
        let prev_kv = self.before(&key, previous.as_ref())?;
        self.events.push(Event { r#type: EventType::Put as i32, kv: Some(kv), prev_kv });
        Ok(previous)
    }

    /// Deletes a key. Returns its last version.
    pub fn delete(&mut self, key: &Bytes) -> io::Result<Option<KeyValue>> {
        let Some(previous) = self.newest(key)? else { return Ok(None) };
        let kv = KeyValue { key: key.clone(), mod_revision: self.revision, ..KeyValue::default() };
        self.store(self.events.len() as u32, &kv, true, Some(&previous));
        let prev_kv = self.before(key, Some(&previous))?;
        self.events.push(Event { r#type: EventType::Delete as i32, kv: Some(kv), prev_kv });
        Ok(Some(previous))
    }

    /// Writes the rows of change number `sub` of this revision. Their order is part of the digest.
    ///
    /// Returns the key's [`Latest`] row if it contains the value.
    pub fn store(&mut self, sub: u32, kv: &KeyValue, deleted: bool, previous: Option<&KeyValue>) -> Option<Bytes> {
        self.move_lease(&kv.key, previous.map_or(0, |previous| previous.lease), kv.lease);
        match &mut self.usage {
            Some(usage) if deleted => usage.delete(kv, previous),
            Some(usage) => usage.put(kv, previous),
            None => {}
        }
        self.rows.put(layout::version_key(&kv.key, self.revision), Version { sub, deleted }.encode_to_vec().into());
        let superseded_bytes = self.usage.map_or(0, SpaceUsage::superseded);
        let change = Change { kv: Some(kv.clone()), deleted, superseded_bytes };
        self.rows.put(layout::change_key(self.revision, sub), change.encode_to_vec().into());
        if deleted {
            self.rows.delete(layout::latest_key(&kv.key));
            return None;
        }
        let value_in_change = kv.value.len() > layout::INLINE_BYTES_MAX;
        let shown = if value_in_change { KeyValue { value: Bytes::new(), ..kv.clone() } } else { kv.clone() };
        let latest = Latest { kv: Some(shown), sub, value_in_change };
        let row = Bytes::from(latest.encode_to_vec());
        let inline = (!value_in_change).then(|| row.clone());
        self.rows.put(layout::latest_key(&kv.key), row);
        inline
    }

    /// The `prev_kv` of an event: the version at the previous revision, even if this transaction has already changed
    /// the key; none if the event creates the key. As in etcd.
    fn before(&mut self, key: &[u8], previous: Option<&KeyValue>) -> io::Result<Option<KeyValue>> {
        let before = match previous {
            Some(own) if own.mod_revision == self.revision => version_at(&*self.rows, key, self.revision - 1)?,
            previous => previous.cloned(),
        };
        Ok(before.filter(|before| self.previous.fits(before)))
    }

    pub fn newest(&self, key: &[u8]) -> io::Result<Option<KeyValue>> {
        layout::read_latest(&*self.rows, key)?.map(|latest| layout::with_value(&*self.rows, latest)).transpose()
    }

    fn move_lease(&mut self, key: &[u8], from: i64, to: i64) {
        if from == to {
            return;
        }
        if from != 0 {
            self.rows.delete(layout::attachment_key(from, key));
        }
        if to != 0 {
            self.rows.put(layout::attachment_key(to, key), Bytes::new());
        }
    }
}

/// The newest version of `key` at `revision`; `None` if it did not exist.
pub fn version_at(view: &dyn View, key: &[u8], revision: i64) -> io::Result<Option<KeyValue>> {
    let from = layout::version_key(key, revision);
    let to = after_prefix(&layout::versions_prefix(key));
    let mut found = None;
    view.scan(&from, &to, &mut |row, version| {
        found = layout::split_version_key(row)
            .map(|(_, revision)| layout::decode_version(version).map(|version| (revision, version)));
        Ok(ControlFlow::Break(()))
    })?;
    match found.transpose()? {
        Some((revision, version)) if !version.deleted => {
            Ok(layout::read_change(view, revision, version.sub)?.and_then(|change| change.kv))
        }
        _ => Ok(None),
    }
}

/// The key of a [`Change`] and whether it deletes it. Decoding skips the value.
#[derive(Clone, PartialEq, Message)]
pub(super) struct ChangeKey {
    #[prost(message, optional, tag = "1")]
    pub kv: Option<KeyVersion>,
    #[prost(bool, tag = "2")]
    pub deleted: bool,
}

#[derive(Clone, PartialEq, Message)]
pub(super) struct KeyVersion {
    #[prost(bytes = "bytes", tag = "1")]
    pub key: Bytes,
    #[prost(int64, tag = "4")]
    pub version: i64,
}

/// Limits for scanning recent changes: number and size.
const CHANGES_MAX: i64 = 10_000;
const CHANGES_BYTES_MAX: usize = 16 << 20;

/// The keys within `rows` that changed after `revision`, including deleted ones; `None` if there are too many changes
/// to scan.
pub fn changed_since(
    view: &dyn View,
    position: &Position,
    revision: i64,
    rows: &Range<Bytes>,
) -> io::Result<Option<BTreeSet<Bytes>>> {
    // Each revision has at least one change.
    if position.revision - revision > CHANGES_MAX {
        return Ok(None);
    }
    let (mut changed, mut left, mut bytes_left) = (BTreeSet::new(), CHANGES_MAX, CHANGES_BYTES_MAX);
    view.scan(&layout::change_key(revision + 1, 0), &after_prefix(b"r"), &mut |_, change| {
        (left, bytes_left) = (left - 1, bytes_left.saturating_sub(change.len()));
        if left < 0 || bytes_left == 0 {
            return Ok(ControlFlow::Break(()));
        }
        let change: ChangeKey = layout::decode("a change", change)?;
        let row = layout::latest_key(&change.kv.unwrap_or_default().key);
        if rows.contains(&row) {
            changed.insert(row);
        }
        Ok(ControlFlow::Continue(()))
    })?;
    Ok((left >= 0 && bytes_left > 0).then_some(changed))
}

/// The events of revisions `from..=to`: complete revisions up to about `bytes_max`, but at least one.
///
/// Returns the events and the first revision of the next call.
pub fn changes_between(
    view: &dyn View,
    from: i64,
    to: i64,
    bytes_max: usize,
    with_previous: bool,
    wanted: &dyn Fn(&[u8]) -> bool,
) -> io::Result<(Vec<Event>, i64)> {
    let mut changes: Vec<Change> = Vec::new();
    let mut bytes = 0;
    let mut next = to + 1;
    let mut looked_at = 0usize;
    let mut current = from;
    view.scan(&layout::change_key(from, 0), &layout::change_key(to + 1, 0), &mut |row, change| {
        let (revision, _) = layout::split_change_key(row)
            .ok_or_else(|| io::Error::new(io::ErrorKind::InvalidData, "a history row has no revision"))?;
        // Stops only between revisions, and after a bounded amount of work.
        if revision != current && (bytes > bytes_max || looked_at > 10_000) {
            next = revision;
            return Ok(ControlFlow::Break(()));
        }
        current = revision;
        looked_at += 1;
        let decoded: Change = layout::decode("a change", Bytes::copy_from_slice(change))?;
        if decoded.kv.as_ref().is_some_and(|kv| wanted(&kv.key)) {
            bytes += change.len();
            changes.push(decoded);
        }
        Ok(ControlFlow::Continue(()))
    })?;
    let mut events = Vec::with_capacity(changes.len());
    let (mut previous, mut previous_bytes, mut current) = (PrevKvBudget::new(), 0, from);
    for Change { kv, deleted, .. } in changes {
        let kv = kv.unwrap_or_default();
        if kv.mod_revision != current {
            // Small changes can have large previous values.
            if previous_bytes > bytes_max {
                next = kv.mod_revision;
                break;
            }
            (previous, current) = (PrevKvBudget::new(), kv.mod_revision);
        }
        let creates = !deleted && kv.create_revision == kv.mod_revision;
        let before = if with_previous && !creates { version_at(view, &kv.key, kv.mod_revision - 1)? } else { None };
        let prev_kv = before.filter(|before| previous.fits(before));
        previous_bytes += prev_kv.as_ref().map_or(0, |before| before.value.len());
        let r#type = if deleted { EventType::Delete } else { EventType::Put };
        events.push(Event { r#type: r#type as i32, kv: Some(kv), prev_kv });
    }
    Ok((events, next))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn single_event_has_no_spare_capacity() {
        let (base, mut position) = (engine::Memory::default(), crate::initial_position());
        let mut rows = Overlay::new(&base, 0);
        let mut writer = Writer::begin(&mut rows, &position);
        writer.put("key".into(), "value".into(), 0).unwrap();
        assert_eq!(writer.end(&mut position).capacity(), 1);
    }

    #[test]
    fn event_shares_the_stored_row_and_releases_the_command() {
        let (base, mut position) = (engine::Memory::default(), crate::initial_position());
        let mut rows = Overlay::new(&base, 0);
        let command = Bytes::from(b"keyvalue".to_vec());
        let [first, second] = [(); 2].map(|()| {
            let mut writer = Writer::begin(&mut rows, &position);
            writer.put(command.slice(..3), command.slice(3..), 0).unwrap();
            writer.end(&mut position).remove(0)
        });
        assert!(command.is_unique());
        assert_eq!(first.kv.as_ref().unwrap().value.as_ptr(), second.prev_kv.as_ref().unwrap().value.as_ptr());
    }
}

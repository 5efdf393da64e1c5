//! Log replay without consensus: applies a member's whole log to a copy of its state.
//!
//! A follower learns that an entry is committed only after the leader has answered the client. Once the other members
//! are lost, every entry that it has may therefore be an acknowledged write. Never use this on the state of a member
//! that continues in its cluster: a leader may still replace such entries.

use std::{io, ops::ControlFlow};

use prost::Message;
use proto::forestay::raft::v1::{Command, Entry, Position, StoredMembership, entry::Payload};

use super::{check_version, last_purged, log_writer::entry_key};
use engine::{Durability, Engine, Overlay, View, after_prefix};
use state_machine::layout;

/// Applies all entries of `log` that `state` lacks, committed or not. Returns the position after the last one.
///
/// # Errors
/// An entry is missing or damaged, the state has an unsupported version, or an I/O error.
pub fn replay_log(log: &dyn Engine, state: &dyn Engine) -> io::Result<Position> {
    let mut position = check_version(layout::read_position(state as &dyn View)?, state_machine::MACHINE_VERSION)?;
    let mut next = position.applied.map_or(0, |applied| applied.index + 1);
    if let Some(applied) = position.applied {
        let own = log.get(&entry_key(applied.index))?.map(Entry::decode).transpose().map_err(io::Error::other)?;
        // The state is a leader's snapshot that contradicts the log, whose further entries were never committed.
        if own.is_some_and(|own| own.log_id != Some(applied)) {
            return Ok(position);
        }
    }
    let missing = |index| io::Error::other(format!("entry {index} is neither in the state nor in the raft log"));
    if last_purged(log)? >= next.max(1) {
        return Err(missing(next));
    }
    log.scan(&entry_key(next), &after_prefix(b"l"), &mut |_, row| {
        let entry = Entry::decode(row).map_err(io::Error::other)?;
        if entry.log_id.map(|id| id.index) != Some(next) {
            return Err(missing(next));
        }
        next += 1;
        apply_entry(state, &mut position, entry).map(ControlFlow::Continue)
    })?;
    Ok(position)
}

fn apply_entry(state: &dyn Engine, position: &mut Position, Entry { log_id, payload }: Entry) -> io::Result<()> {
    let mut rows = Overlay::new(state, position.digest);
    match payload {
        Some(Payload::Command(command)) => {
            let command = Command::decode(command).map_err(io::Error::other)?;
            state_machine::apply(&mut rows, position, command, None)?;
        }
        Some(Payload::Membership(membership)) => {
            position.membership = Some(StoredMembership { log_id, membership: Some(membership) });
        }
        Some(Payload::Blank(_)) | None => {}
    }
    position.applied = log_id;
    rows.put(layout::POSITION.into(), position.encode_to_vec().into());
    state.write(rows.into_batch(), Durability::Buffered)
}

#[cfg(test)]
mod tests {
    use proto::{
        etcdserverpb::PutRequest,
        forestay::raft::v1::{LogId, command::Action},
    };

    use super::*;
    use engine::{Batch, Memory};

    /// A log in which each entry writes a key.
    fn log_of(term: u64, indices: impl IntoIterator<Item = u64>) -> Memory {
        let (log, mut batch) = (Memory::new(), Batch::default());
        for index in indices {
            let put = PutRequest { key: format!("key-{index}").into_bytes().into(), ..PutRequest::default() };
            let command = Command { action: Some(Action::Put(put)) }.encode_to_vec();
            let entry = Entry { log_id: Some(LogId { term, index }), payload: Some(Payload::Command(command.into())) };
            batch.put(entry_key(index), entry.encode_to_vec());
        }
        log.write(batch, Durability::Synced).unwrap();
        log
    }

    #[test]
    fn entries_that_are_not_known_as_committed_are_applied_once() {
        let state = Memory::new();
        assert_eq!(replay_log(&log_of(1, 0..3), &state).unwrap().revision, 4);
        let position = replay_log(&log_of(1, 0..5), &state).unwrap();
        assert_eq!((position.revision, position.applied), (6, Some(LogId { term: 1, index: 4 })));
        assert_eq!(layout::read_position(&state).unwrap(), Some(position));
    }

    #[test]
    fn a_gap_in_the_log_is_an_error() {
        let error = replay_log(&log_of(1, [0, 1, 3]), &Memory::new()).unwrap_err();
        assert!(error.to_string().contains("entry 2 is neither"), "{error}");
    }

    #[test]
    fn a_log_that_contradicts_the_state_is_left_out() {
        let state = Memory::new();
        replay_log(&log_of(2, 0..3), &state).unwrap();
        assert_eq!(replay_log(&log_of(1, 0..9), &state).unwrap().revision, 4);
    }
}

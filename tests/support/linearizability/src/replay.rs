//! Replays linearized requests: the events of each revision, and the state after it.

use super::{Event, Guarantee, History, Kv, Operation, Range, Request, Response, Violation, model::State};

#[derive(Debug)]
pub struct Replay {
    initial_revision: i64,
    /// Events of each revision after the initial one.
    events: Vec<Vec<Event>>,
    /// The state at the initial revision, and after each further one.
    states: Vec<State>,
    /// The last compaction with a response.
    compacted: i64,
    /// The last compaction that may have happened, lost ones included.
    possibly_compacted: i64,
}

impl Replay {
    pub(super) fn new(history: &History, order: &[usize]) -> Result<Replay, Violation> {
        let mut state = State::new(history.initial);
        let mut replay = Replay {
            initial_revision: state.revision,
            events: Vec::new(),
            states: vec![state.clone()],
            compacted: 0,
            possibly_compacted: history.operations.iter().filter_map(compaction).max().unwrap_or_default(),
        };
        for index in order {
            let Operation { request, response, .. } = &history.operations[*index];
            let events = state.events_of(request);
            let Some(next) = state.step(request, response) else { continue };
            if next.revision > state.revision {
                replay.events.push(events);
                replay.states.push(next.clone());
            }
            state = next;
        }
        replay.compacted = state.compacted;
        for operation in &history.operations {
            replay.check_read(operation)?;
        }
        Ok(replay)
    }

    /// The last revision.
    pub fn revision(&self) -> i64 {
        self.initial_revision + self.events.len() as i64
    }

    pub fn compacted(&self) -> i64 {
        self.compacted
    }

    /// Values that were replaced before this revision may have been compacted.
    pub(super) fn possibly_compacted(&self) -> i64 {
        self.possibly_compacted
    }

    /// All keys at a revision; `None` if there is no such revision.
    pub fn kvs(&self, revision: i64) -> Option<impl Iterator<Item = &Kv>> {
        let state = self.states.get(usize::try_from(revision - self.initial_revision).ok()?)?;
        Some(state.kvs.values())
    }

    /// Events from revision `from` to `to`, both included.
    pub(super) fn events(&self, from: i64, to: i64) -> impl Iterator<Item = &Event> {
        let first = (from - self.initial_revision - 1).max(0) as usize;
        let last = (to - self.initial_revision).clamp(0, self.events.len() as i64) as usize;
        self.events[first.min(last)..last].iter().flatten()
    }

    pub(super) fn event(&self, revision: i64, key: &str) -> Option<&Event> {
        self.events(revision, revision).find(|event| event.kv.key == key)
    }

    /// Checks reads of old revisions and serializable reads.
    fn check_read(&self, operation: &Operation) -> Result<(), Violation> {
        let Request::Get { range, revision: at, serializable } = &operation.request else { return Ok(()) };
        let Response::Got { revision, kvs } = &operation.response else { return Ok(()) };
        let at = if *at > 0 { *at } else { *revision };
        let expected = self.kvs_in(range, at);
        if *serializable || at != *revision {
            let Some(expected) = expected else {
                let details = format!("{operation:?}: there is no revision {at}, the last one is {}", self.revision());
                return Err(Violation { guarantee: Guarantee::Snapshot, details });
            };
            if !expected.iter().copied().eq(kvs) {
                let details = format!("{operation:?}: expected {expected:?} at revision {at}");
                return Err(Violation { guarantee: Guarantee::Snapshot, details });
            }
        }
        Ok(())
    }

    fn kvs_in(&self, range: &Range, at: i64) -> Option<Vec<&Kv>> {
        Some(self.kvs(at)?.filter(|kv| range.contains(&kv.key)).collect())
    }
}

/// The revision of a compaction that may have happened.
fn compaction(operation: &Operation) -> Option<i64> {
    match (&operation.request, &operation.response) {
        (Request::Compact { revision }, Response::Compacted { .. } | Response::Unknown) => Some(*revision),
        _ => None,
    }
}

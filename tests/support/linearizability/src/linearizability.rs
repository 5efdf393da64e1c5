//! Searches for a linearization: an order of the operations that explains every response.
//!
//! Calls and returns are in a linked list, ordered by time. The search linearizes any operation that was called before the
//! first return in the list, if the model can respond like that, and backtracks if a return would be passed. It caches what
//! it has visited: the set of linearized operations, with the state after them. Operations without a response may take
//! effect at any time, or never.
//!
//! Revisions keep the search short. A revision that a client has seen, in a response or in an event, can belong to one
//! request only. So a lost request is tried only where it can have happened, and only when no completed one fits.

use std::collections::{BTreeMap, HashMap, HashSet};

use super::{
    Event, EventKind, Guarantee, History, Observations, Operation, Request, Response, Violation, WriteOp, model::State,
};

/// States to visit before the search gives up: an incorrect history may leave many orders of lost requests to try.
const STATES_MAX: usize = 2_000_000;

/// Kind, key and value of an event.
type Fact = (EventKind, String, String);

/// What clients saw of the request behind each revision.
#[derive(Default)]
struct Evidence {
    /// Revision to the operation whose response names it.
    claimed: BTreeMap<i64, usize>,
    /// Revision to the events that watches and reads show of it.
    seen: BTreeMap<i64, Vec<Fact>>,
}

impl Evidence {
    fn of(history: &History) -> Evidence {
        let mut evidence = Evidence::default();
        for (index, operation) in history.operations.iter().enumerate() {
            if let (Request::Write { ops, .. }, Response::Wrote { revision }) = (&operation.request, &operation.response)
                // A request with deletes only may change nothing, and then returns the revision of another one.
                && ops.iter().any(|op| matches!(op, WriteOp::Put { .. }))
            {
                evidence.claimed.entry(*revision).or_insert(index);
            }
        }
        for event in history.watches.iter().flat_map(|watch| watch.events()) {
            evidence.add(event.revision(), (event.kind, event.kv.key.clone(), event.kv.value.clone()));
        }
        for kv in history.operations.iter().flat_map(|operation| operation.response.kvs()) {
            evidence.add(kv.mod_revision, (EventKind::Put, kv.key.clone(), kv.value.clone()));
        }
        evidence
    }

    fn add(&mut self, revision: i64, fact: Fact) {
        let facts = self.seen.entry(revision).or_default();
        if !facts.contains(&fact) {
            facts.push(fact);
        }
    }

    fn last_seen(&self) -> i64 {
        self.seen.last_key_value().map_or(0, |(revision, _)| *revision)
    }

    /// Whether the operation at `index` may have made `revision`, with these events.
    fn allows(&self, index: usize, revision: i64, events: &[Event]) -> bool {
        let has_event = |fact: &Fact| {
            events.iter().any(|event| (event.kind, &event.kv.key, &event.kv.value) == (fact.0, &fact.1, &fact.2))
        };
        self.claimed.get(&revision).is_none_or(|claimant| *claimant == index)
            // Watches may select some keys only: there may be more events than were seen.
            && self.seen.get(&revision).is_none_or(|seen| seen.iter().all(has_event))
    }
}

/// Which operations the search tries: lost ones (without a response) after all others.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Phase {
    Completed,
    Lost,
}

impl Phase {
    fn of(operation: &Operation) -> Phase {
        if operation.response == Response::Unknown { Phase::Lost } else { Phase::Completed }
    }
}

/// An entry of the list, with the index of its operation.
#[derive(Clone, Copy)]
enum Entry {
    Call(usize),
    Return(usize),
}

/// Calls and returns in the order of time, as a doubly linked list from which operations are lifted and put back.
struct EntryList {
    entries: Vec<Entry>,
    next: Vec<usize>,
    previous: Vec<usize>,
    /// Positions by operation.
    calls: Vec<usize>,
    returns: Vec<Option<usize>>,
}

/// Position before the first entry. The position of an entry is its index plus one.
const HEAD: usize = 0;

impl EntryList {
    fn of(operations: &[Operation], is_relevant: &[bool]) -> EntryList {
        let mut timed: Vec<(u64, Entry)> = Vec::new();
        for (index, operation) in operations.iter().enumerate().filter(|(index, _)| is_relevant[*index]) {
            timed.push((operation.invoked, Entry::Call(index)));
            if let Some(returned) = operation.returned.filter(|_| operation.response != Response::Unknown) {
                timed.push((returned, Entry::Return(index)));
            }
        }
        timed.sort_by_key(|(time, entry)| (*time, matches!(entry, Entry::Return(_))));
        let mut list = EntryList {
            entries: timed.into_iter().map(|(_, entry)| entry).collect(),
            next: Vec::new(),
            previous: Vec::new(),
            calls: vec![0; operations.len()],
            returns: vec![None; operations.len()],
        };
        let length = list.entries.len();
        list.next = (1..=length + 1).collect();
        list.previous = (0..=length + 1).map(|position| position.saturating_sub(1)).collect();
        for (index, entry) in list.entries.iter().enumerate() {
            match entry {
                Entry::Call(operation) => list.calls[*operation] = index + 1,
                Entry::Return(operation) => list.returns[*operation] = Some(index + 1),
            }
        }
        list
    }

    fn at(&self, position: usize) -> Option<Entry> {
        self.entries.get(position - 1).copied()
    }

    fn lift(&mut self, operation: usize) {
        for position in [Some(self.calls[operation]), self.returns[operation]].into_iter().flatten() {
            let (previous, next) = (self.previous[position], self.next[position]);
            self.next[previous] = next;
            self.previous[next] = previous;
        }
    }

    fn unlift(&mut self, operation: usize) {
        for position in [self.returns[operation], Some(self.calls[operation])].into_iter().flatten() {
            let (previous, next) = (self.previous[position], self.next[position]);
            self.next[previous] = position;
            self.previous[next] = position;
        }
    }

    /// Operations that could come next.
    fn candidates(&self) -> Vec<usize> {
        let mut found = Vec::new();
        let mut position = self.next[HEAD];
        while let Some(Entry::Call(index)) = self.at(position) {
            found.push(index);
            position = self.next[position];
        }
        found
    }
}

/// A hash of an operation's index. The XOR of several identifies their set.
fn operation_hash(operation: usize) -> u128 {
    let mix = |seed: u64| {
        let mut z = seed.wrapping_mul(0x9e37_79b9_7f4a_7c15);
        z = (z ^ (z >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        z = (z ^ (z >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        u128::from(z ^ (z >> 31))
    };
    mix(2 * operation as u64 + 1) << 64 | mix(2 * operation as u64 + 2)
}

/// Whether an operation can affect the responses of others, or its own response depends on its place in the order.
fn is_relevant(operation: &Operation) -> bool {
    match (&operation.request, &operation.response) {
        (Request::Get { serializable, .. }, response) => !serializable && *response != Response::Unknown,
        _ => true,
    }
}

/// The longest partial linearization, for the error message.
struct Longest {
    operations: usize,
    state: State,
    candidates: Vec<usize>,
}

/// Indexes of the operations in an order that explains all responses and `observations`. Lost operations that it does not
/// need are left out.
///
/// # Errors
/// If there is no such order, or it was not found within [`STATES_MAX`] states.
pub fn linearize(history: &History, observations: &Observations<'_>) -> Result<Vec<usize>, Violation> {
    let operations = &history.operations;
    let evidence = Evidence::of(history);
    let relevant: Vec<bool> = operations.iter().map(is_relevant).collect();
    let mut list = EntryList::of(operations, &relevant);
    let mut unexplained = list.returns.iter().flatten().count();
    let mut state = State::new(history.initial);
    // With the state before each.
    let mut linearized: Vec<(usize, State)> = Vec::new();
    let mut is_linearized = vec![false; operations.len()];
    let mut set_hash = 0u128;
    let mut visited: HashSet<(u128, u64)> = HashSet::new();
    let mut longest = Longest { operations: 0, state: state.clone(), candidates: Vec::new() };
    let duplicates = duplicates_of_lost(operations);
    let mut expected = ExpectedRevisions::of(operations, &list);
    let (mut position, mut phase) = (list.next[HEAD], Phase::Completed);
    while unexplained > 0 || state.revision < evidence.last_seen().max(observations.last_read()) {
        match list.at(position) {
            Some(Entry::Call(index)) => {
                let operation = &operations[index];
                let is_tried =
                    Phase::of(operation) == phase && duplicates[index].is_none_or(|duplicate| is_linearized[duplicate]);
                let next = if is_tried { step(&state, index, operation, &evidence, observations) } else { None };
                let next = next.filter(|next| next.revision == state.revision || expected.may_leave(state.revision));
                let next = next.filter(|next| visited.insert((set_hash ^ operation_hash(index), next.fingerprint())));
                let Some(next) = next else {
                    position = list.next[position];
                    continue;
                };
                if visited.len() > STATES_MAX {
                    return Err(undecided(operations, &longest));
                }
                list.lift(index);
                is_linearized[index] = true;
                expected.remove(operation);
                set_hash ^= operation_hash(index);
                unexplained -= usize::from(list.returns[index].is_some());
                linearized.push((index, std::mem::replace(&mut state, next)));
                if linearized.len() > longest.operations {
                    longest =
                        Longest { operations: linearized.len(), state: state.clone(), candidates: list.candidates() };
                }
                (position, phase) = (list.next[HEAD], Phase::Completed);
            }
            // No completed operation fits before this return.
            Some(Entry::Return(_)) | None if phase == Phase::Completed => {
                (position, phase) = (list.next[HEAD], Phase::Lost);
            }
            // No lost one fits either: backtrack.
            Some(Entry::Return(_)) | None => {
                let Some((index, before)) = linearized.pop() else { return Err(unexplainable(operations, &longest)) };
                state = before;
                is_linearized[index] = false;
                expected.add(&operations[index]);
                set_hash ^= operation_hash(index);
                unexplained += usize::from(list.returns[index].is_some());
                list.unlift(index);
                (position, phase) = (list.next[list.calls[index]], Phase::of(&operations[index]));
            }
        }
    }
    Ok(linearized.into_iter().map(|(index, _)| index).collect())
}

fn step(
    state: &State,
    index: usize,
    operation: &Operation,
    evidence: &Evidence,
    observations: &Observations<'_>,
) -> Option<State> {
    let events = state.events_of(&operation.request);
    if !events.is_empty() && !evidence.allows(index, state.revision + 1, &events) {
        return None;
    }
    let next = state.step(&operation.request, &operation.response)?;
    if !events.is_empty() && !observations.agree(&events, &next) {
        return None;
    }
    // A lost request without effect needs no place in the order.
    let has_changed = next.revision > state.revision || next.compacted > state.compacted;
    (has_changed || operation.response != Response::Unknown).then_some(next)
}

/// Revisions in the responses that are not explained yet, with their number. The state must not pass them.
struct ExpectedRevisions(BTreeMap<i64, usize>);

impl ExpectedRevisions {
    fn of(operations: &[Operation], list: &EntryList) -> ExpectedRevisions {
        let mut expected = ExpectedRevisions(BTreeMap::new());
        for (operation, _) in operations.iter().zip(&list.returns).filter(|(_, returned)| returned.is_some()) {
            expected.add(operation);
        }
        expected
    }

    fn revision(operation: &Operation) -> Option<i64> {
        match operation.response {
            Response::Got { revision, .. }
            | Response::Wrote { revision }
            | Response::PreconditionFailed { revision, .. }
            | Response::Compacted { revision } => Some(revision),
            Response::Unknown | Response::CompactedRevision | Response::FutureRevision => None,
        }
    }

    fn may_leave(&self, revision: i64) -> bool {
        self.0.first_key_value().is_none_or(|(first, _)| *first > revision)
    }

    fn remove(&mut self, operation: &Operation) {
        let Some(revision) = ExpectedRevisions::revision(operation) else { return };
        if let Some(count) = self.0.get_mut(&revision) {
            *count -= 1;
            if *count == 0 {
                self.0.remove(&revision);
            }
        }
    }

    fn add(&mut self, operation: &Operation) {
        if let Some(revision) = ExpectedRevisions::revision(operation) {
            *self.0.entry(revision).or_default() += 1;
        }
    }
}

/// For each lost operation the previous one with the same request. They are interchangeable: trying them in one order is
/// enough.
fn duplicates_of_lost(operations: &[Operation]) -> Vec<Option<usize>> {
    let mut last: HashMap<String, usize> = HashMap::new();
    let duplicate = |(index, operation): (usize, &Operation)| {
        let is_lost = Phase::of(operation) == Phase::Lost;
        is_lost.then(|| last.insert(format!("{:?}", operation.request), index)).flatten()
    };
    operations.iter().enumerate().map(duplicate).collect()
}

fn undecided(operations: &[Operation], longest: &Longest) -> Violation {
    let Violation { guarantee, details } = unexplainable(operations, longest);
    let details = format!("no linearization found within {STATES_MAX} states; in the longest partial one, {details}");
    Violation { guarantee, details }
}

fn unexplainable(operations: &[Operation], longest: &Longest) -> Violation {
    let Longest { operations: count, state, candidates } = longest;
    let mut details = format!(
        "{count} of {} requests can be linearized; then, at revision {} (compacted {}), none of these fits:",
        operations.len(),
        state.revision,
        state.compacted
    );
    let completed = candidates.iter().filter(|index| operations[**index].response != Response::Unknown);
    for index in completed {
        let Operation { client, invoked, request, response, .. } = &operations[*index];
        details.push_str(&format!("\n  client {client} at {invoked}: {request:?} -> {response:?}"));
    }
    let lost = candidates.iter().filter(|index| operations[**index].response == Response::Unknown).count();
    details.push_str(&format!("\n  and {lost} requests without a response; the keys are {:?}", state.kvs.values()));
    Violation { guarantee: Guarantee::Linearizable, details }
}

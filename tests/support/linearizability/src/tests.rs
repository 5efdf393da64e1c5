#![allow(clippy::unwrap_used)]
//! The checker accepts histories of a correct store, and finds each violation planted in one.

use std::collections::VecDeque;

use super::{
    Event, EventKind, Guarantee, History, InitialState, Kv, Message, Operation, Precondition, Range, Recorder, Request,
    Response, Watch, WatchOptions, WriteOp, check, model::State,
};

/// Reproducible pseudo-random numbers.
struct Random(u64);

impl Random {
    fn below(&mut self, limit: u64) -> u64 {
        self.0 = self.0.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        (self.0 >> 33) % limit
    }
}

fn put(key: &str, value: impl Into<String>) -> Request {
    Request::Write { precondition: None, ops: vec![WriteOp::Put { key: key.to_owned(), value: value.into() }] }
}

fn get(key: &str) -> Request {
    Request::Get { range: Range::one(key), revision: 0, serializable: false }
}

fn delete(key: &str) -> Request {
    Request::Write { precondition: None, ops: vec![WriteOp::Delete(Range::one(key))] }
}

fn delete_range(key: &str, end: &str) -> Request {
    let range = Range { key: key.to_owned(), end: Some(end.to_owned()) };
    Request::Write { precondition: None, ops: vec![WriteOp::Delete(range)] }
}

/// Executes `request` on a correct store.
fn execute(state: &mut State, states: &mut Vec<State>, events: &mut Vec<Vec<Event>>, request: &Request) -> Response {
    let kvs = |state: &State, range: &Range| state.kvs.values().filter(|kv| range.contains(&kv.key)).cloned().collect();
    match request {
        Request::Get { range, revision: 0, .. } => Response::Got { revision: state.revision, kvs: kvs(state, range) },
        Request::Get { revision, .. } if *revision < state.compacted => Response::CompactedRevision,
        Request::Get { range, revision, .. } => {
            let old = states.iter().find(|state| state.revision == *revision);
            old.map_or(Response::FutureRevision, |old| Response::Got { revision: state.revision, kvs: kvs(old, range) })
        }
        Request::Write { precondition, .. } => {
            let written = state.events_of(request);
            *state = state.apply(&written);
            let guarded = precondition.as_ref().map(|precondition| state.get(&precondition.key).cloned());
            if !written.is_empty() {
                states.push(state.clone());
                events.push(written);
                Response::Wrote { revision: state.revision }
            } else if let Some(current) = guarded {
                Response::PreconditionFailed { revision: state.revision, current }
            } else {
                Response::Wrote { revision: state.revision }
            }
        }
        Request::Compact { revision } if *revision <= state.compacted => Response::CompactedRevision,
        Request::Compact { revision } => {
            state.compacted = *revision;
            Response::Compacted { revision: state.revision }
        }
    }
}

/// A history of eight clients of a correct store, some of whose responses are lost, and of one that watches all keys.
fn valid_history(seed: u64, count: usize) -> History {
    let mut random = Random(seed);
    let recorder = Recorder::at_revision(1);
    let mut state = State::new(InitialState::default());
    let (mut states, mut events) = (vec![state.clone()], Vec::new());
    let mut pending: VecDeque<(super::OperationId, Request, Option<Response>)> = VecDeque::new();
    for number in 0..count {
        let key = format!("k{}", random.below(6));
        let request = match random.below(12) {
            0..=3 => put(&key, format!("v{number}")),
            4 => delete(&key),
            5 | 6 => {
                let mod_revision = state.get(&key).map_or(0, |kv| kv.mod_revision);
                let mod_revision = if random.below(3) == 0 { mod_revision + 1 } else { mod_revision };
                let ops = (0..1 + random.below(2)).map(|step| WriteOp::Put {
                    key: format!("k{}", (random.0 + step) % 6),
                    value: format!("v{number}.{step}"),
                });
                Request::Write { precondition: Some(Precondition { key, mod_revision }), ops: ops.collect() }
            }
            7 => Request::Get { range: Range::all(), revision: 0, serializable: false },
            8 => Request::Get {
                range: Range::all(),
                revision: 1 + random.below(state.revision as u64) as i64,
                serializable: false,
            },
            9 if random.below(8) == 0 => Request::Compact { revision: state.revision },
            // Lost range deletes can often replace each other, so the search is exponential in their number.
            10 if count <= 300 => delete_range(&key, &format!("k{}", random.below(7))),
            _ => get(&key),
        };
        pending.push_back((recorder.invoke(number % 8, request.clone()), request, None));
        // Requests are executed in another order than they were sent in.
        for _ in 0..2 {
            let chosen = random.below(pending.len() as u64) as usize;
            let (_, request, done) = &mut pending[chosen];
            if done.is_none() && random.below(30) > 0 {
                *done = Some(execute(&mut state, &mut states, &mut events, request));
            }
        }
        if pending.len() == 8 {
            let (id, _, done) = pending.remove(random.below(8) as usize).unwrap();
            let lost = random.below(10) == 0;
            recorder.complete(id, done.filter(|_| !lost).unwrap_or(Response::Unknown));
        }
    }
    // Requests that are still pending stay without a response.
    let watch = recorder.watch(9, WatchOptions::all(2));
    recorder.message(watch, Message::Created { revision: 1 });
    for pair in events.chunks(2) {
        recorder.message(watch, Message::Events { events: pair.concat(), more: false });
    }
    recorder.message(watch, Message::Progress { revision: state.revision });
    recorder.history()
}

#[test]
fn histories_of_a_correct_store_pass() {
    for seed in 0..40 {
        check(&valid_history(test_seeds::seed(seed), 300))
            .unwrap_or_else(|violation| panic!("seed {seed}: {violation}"));
    }
}

#[test]
fn thousands_of_requests_are_checked() {
    let replay = check(&valid_history(7, 8_000)).unwrap();
    assert!(replay.revision() > 2_000, "the history is too short: {}", replay.revision());
}

#[test]
fn lost_requests_are_placed_without_watches() {
    for seed in 0..10 {
        let history = History { watches: Vec::new(), ..valid_history(test_seeds::seed(seed), 60) };
        check(&history).unwrap_or_else(|violation| panic!("seed {seed}: {violation}"));
    }
}

fn done(client: usize, invoked: u64, returned: u64, request: Request, response: Response) -> Operation {
    Operation { client, invoked, returned: Some(returned), request, response }
}

fn lost(client: usize, invoked: u64, request: Request) -> Operation {
    Operation { client, invoked, returned: None, request, response: Response::Unknown }
}

fn kv(key: &str, value: &str, create_revision: i64, mod_revision: i64, version: i64) -> Kv {
    Kv { key: key.to_owned(), value: value.to_owned(), create_revision, mod_revision, version }
}

fn wrote(revision: i64) -> Response {
    Response::Wrote { revision }
}

fn got(revision: i64, kvs: &[Kv]) -> Response {
    Response::Got { revision, kvs: kvs.to_vec() }
}

fn violation_of(operations: Vec<Operation>) -> Option<Guarantee> {
    let history = History { operations, ..History::default() };
    check(&history).err().map(|violation| violation.guarantee)
}

#[test]
fn a_stale_read_is_found() {
    let a = put("k", "a");
    let read = |invoked, returned, response| done(1, invoked, returned, get("k"), response);
    let wrote = done(0, 1, 4, a, wrote(2));
    assert_eq!(violation_of(vec![wrote.clone(), read(5, 6, got(1, &[]))]), Some(Guarantee::Linearizable));
    // During the write both are correct.
    assert_eq!(violation_of(vec![wrote.clone(), read(2, 3, got(1, &[]))]), None);
    assert_eq!(violation_of(vec![wrote, read(2, 3, got(2, &[kv("k", "a", 2, 2, 1)]))]), None);
}

#[test]
fn a_lost_write_is_found() {
    let history = vec![
        done(0, 1, 2, put("k", "a"), wrote(2)),
        done(0, 3, 4, put("k", "b"), wrote(3)),
        done(1, 5, 6, get("k"), got(2, &[kv("k", "a", 2, 2, 1)])),
    ];
    assert_eq!(violation_of(history), Some(Guarantee::Linearizable));
}

#[test]
fn a_revision_of_two_writes_is_found() {
    let history = vec![done(0, 1, 4, put("k", "a"), wrote(2)), done(1, 2, 3, put("j", "b"), wrote(2))];
    assert_eq!(violation_of(history), Some(Guarantee::Linearizable));
}

#[test]
fn a_revision_without_a_request_is_found() {
    assert_eq!(violation_of(vec![done(0, 1, 2, put("k", "a"), wrote(3))]), Some(Guarantee::Linearizable));
    // A lost request may have made it,
    assert_eq!(violation_of(vec![lost(1, 1, put("j", "b")), done(0, 2, 3, put("k", "a"), wrote(3))]), None);
    // but not before it was sent.
    let later = vec![done(0, 1, 2, put("k", "a"), wrote(3)), lost(1, 3, put("j", "b"))];
    assert_eq!(violation_of(later), Some(Guarantee::Linearizable));
}

#[test]
fn a_lost_write_that_was_read_does_not_disappear() {
    let seen = |at| done(1, at, at + 1, get("k"), got(2, &[kv("k", "a", 2, 2, 1)]));
    let unseen = |at| done(1, at, at + 1, get("k"), got(1, &[]));
    assert_eq!(violation_of(vec![lost(0, 1, put("k", "a")), unseen(2), seen(4)]), None);
    assert_eq!(violation_of(vec![lost(0, 1, put("k", "a")), seen(2), unseen(4)]), Some(Guarantee::Linearizable));
}

#[test]
fn a_wrong_compare_result_is_found() {
    let create = |key: &str, value: &str| Request::Write {
        precondition: Some(Precondition { key: key.to_owned(), mod_revision: 0 }),
        ops: vec![WriteOp::Put { key: key.to_owned(), value: value.to_owned() }],
    };
    let both = vec![done(0, 1, 4, create("k", "a"), wrote(2)), done(1, 2, 3, create("k", "b"), wrote(3))];
    assert_eq!(violation_of(both), Some(Guarantee::Linearizable));
    let failed = |current| Response::PreconditionFailed { revision: 2, current };
    let one =
        |current| vec![done(0, 1, 4, create("k", "a"), wrote(2)), done(1, 2, 3, create("k", "b"), failed(current))];
    assert_eq!(violation_of(one(Some(kv("k", "a", 2, 2, 1)))), None);
    assert_eq!(violation_of(one(None)), Some(Guarantee::Linearizable));
}

#[test]
fn compacted_revisions_cannot_be_read() {
    let read = |at| Request::Get { range: Range::all(), revision: at, serializable: false };
    let start = vec![
        done(0, 1, 2, put("k", "a"), wrote(2)),
        done(0, 3, 4, put("k", "b"), wrote(3)),
        done(0, 5, 6, Request::Compact { revision: 3 }, Response::Compacted { revision: 3 }),
    ];
    let with = |last: Operation| violation_of([start.clone(), vec![last]].concat());
    assert_eq!(with(done(1, 7, 8, read(2), Response::CompactedRevision)), None);
    assert_eq!(with(done(1, 7, 8, read(2), got(3, &[kv("k", "a", 2, 2, 1)]))), Some(Guarantee::Linearizable));
    assert_eq!(with(done(1, 7, 8, read(3), Response::CompactedRevision)), Some(Guarantee::Linearizable));
    let again = Request::Compact { revision: 2 };
    assert_eq!(with(done(1, 7, 8, again, Response::Compacted { revision: 3 })), Some(Guarantee::Linearizable));
}

#[test]
fn a_wrong_read_of_an_old_revision_is_found() {
    let read = Request::Get { range: Range::all(), revision: 2, serializable: false };
    let local = Request::Get { range: Range::all(), revision: 0, serializable: true };
    let with = |request: &Request, response| {
        violation_of(vec![
            done(0, 1, 2, put("k", "a"), wrote(2)),
            done(0, 3, 4, put("k", "b"), wrote(3)),
            done(1, 5, 6, request.clone(), response),
        ])
    };
    let (old, new) = (kv("k", "a", 2, 2, 1), kv("k", "b", 2, 3, 2));
    assert_eq!(with(&read, got(3, std::slice::from_ref(&old))), None);
    assert_eq!(with(&read, got(3, std::slice::from_ref(&new))), Some(Guarantee::Snapshot));
    // A serializable read may be stale, but must return the state of some revision.
    assert_eq!(with(&local, got(2, std::slice::from_ref(&old))), None);
    assert_eq!(with(&local, got(2, std::slice::from_ref(&new))), Some(Guarantee::Snapshot));
    assert_eq!(with(&local, got(4, std::slice::from_ref(&new))), Some(Guarantee::Snapshot));
}

/// Checks a watch on revisions 2 to 6: 2 creates a, 3 changes it, 4 writes b and c, 5 deletes a, 6 creates it again.
fn watched(options: WatchOptions, messages: Vec<Message>) -> Option<Guarantee> {
    let two = Request::Write {
        precondition: None,
        ops: ["b", "c"].map(|key| WriteOp::Put { key: key.to_owned(), value: "1".to_owned() }).to_vec(),
    };
    let requests = [put("a", "1"), put("a", "2"), two, delete("a"), put("a", "3")];
    let operations = requests
        .into_iter()
        .enumerate()
        .map(|(number, request)| done(0, 2 * number as u64, 2 * number as u64 + 1, request, wrote(number as i64 + 2)))
        .collect();
    let watches = vec![Watch { client: 1, options, messages }];
    check(&History { operations, watches, ..History::default() }).err().map(|violation| violation.guarantee)
}

fn event(kind: EventKind, kv: Kv, previous: Option<Kv>) -> Event {
    Event { kind, kv, previous }
}

fn all_events() -> Vec<Event> {
    vec![
        event(EventKind::Put, kv("a", "1", 2, 2, 1), None),
        event(EventKind::Put, kv("a", "2", 2, 3, 2), Some(kv("a", "1", 2, 2, 1))),
        event(EventKind::Put, kv("b", "1", 4, 4, 1), None),
        event(EventKind::Put, kv("c", "1", 4, 4, 1), None),
        event(EventKind::Delete, kv("a", "", 0, 5, 0), Some(kv("a", "2", 2, 3, 2))),
        event(EventKind::Put, kv("a", "3", 6, 6, 1), None),
    ]
}

/// A message for each part, with the events of these indexes.
fn messages(parts: &[&[usize]]) -> Vec<Message> {
    let pick = |part: &&[usize]| part.iter().map(|number| all_events()[*number].clone()).collect();
    parts.iter().map(|part| Message::Events { events: pick(part), more: false }).collect()
}

fn watched_all(parts: &[&[usize]]) -> Option<Guarantee> {
    watched(WatchOptions::all(2), messages(parts))
}

#[test]
fn correct_watches_pass() {
    assert_eq!(watched_all(&[&[0], &[1, 2, 3], &[4, 5]]), None);
    assert_eq!(watched_all(&[&[0], &[1]]), None);
    let from_five = watched(WatchOptions::all(5), messages(&[&[4], &[5]]));
    assert_eq!(from_five, None);
    let puts = WatchOptions { deletes: false, range: Range::one("a"), ..WatchOptions::all(2) };
    assert_eq!(watched(puts, messages(&[&[0, 1], &[5]])), None);
    let mut parts = messages(&[&[2], &[3]]);
    let Message::Events { more, .. } = &mut parts[0] else { unreachable!() };
    *more = true;
    assert_eq!(watched(WatchOptions::all(4), parts), None);
}

#[test]
fn events_out_of_order_are_found() {
    assert_eq!(watched_all(&[&[1], &[0]]), Some(Guarantee::Ordered));
}

#[test]
fn an_event_sent_twice_is_found() {
    assert_eq!(watched_all(&[&[0], &[1], &[1]]), Some(Guarantee::Unique));
}

#[test]
fn a_split_revision_is_found() {
    assert_eq!(watched_all(&[&[0, 1, 2], &[3, 4]]), Some(Guarantee::Atomic));
    assert_eq!(watched_all(&[&[0, 1, 2], &[4]]), Some(Guarantee::Atomic));
    assert_eq!(watched_all(&[&[0, 1, 2]]), Some(Guarantee::Atomic));
}

#[test]
fn a_missing_event_is_found() {
    assert_eq!(watched_all(&[&[0], &[2, 3]]), Some(Guarantee::Reliable));
    assert_eq!(watched_all(&[&[0, 2, 3]]), Some(Guarantee::Reliable));
}

#[test]
fn a_watch_that_starts_at_the_wrong_revision_is_found() {
    assert_eq!(watched_all(&[&[1]]), Some(Guarantee::Resumable));
    assert_eq!(watched(WatchOptions::all(3), messages(&[&[0, 1]])), Some(Guarantee::Resumable));
    let from_now = |create_revision| {
        let mut messages = messages(&[&[4]]);
        messages.insert(0, Message::Created { revision: create_revision });
        watched(WatchOptions::all(0), messages)
    };
    assert_eq!(from_now(4), None);
    assert_eq!(from_now(3), Some(Guarantee::Resumable));
}

#[test]
fn canceling_a_watch_without_need_is_found() {
    let gone = |next: i64, compacted| watched(WatchOptions::all(next), vec![Message::Canceled { compacted }]);
    assert_eq!(gone(2, 5), None);
    assert_eq!(gone(5, 5), Some(Guarantee::Resumable));
}

#[test]
fn progress_before_an_event_is_found() {
    let with = |place: usize, revision| {
        let mut messages = messages(&[&[0], &[1]]);
        messages.insert(place, Message::Progress { revision });
        watched(WatchOptions::all(2), messages)
    };
    assert_eq!(with(1, 2), None);
    assert_eq!(with(2, 3), None);
    assert_eq!(with(1, 3), Some(Guarantee::Bookmarkable));
    assert_eq!(with(2, 4), Some(Guarantee::Bookmarkable));
    let back = [Message::Progress { revision: 1 }, Message::Progress { revision: 0 }];
    assert_eq!(watched(WatchOptions::all(2), back.to_vec()), Some(Guarantee::Bookmarkable));
}

fn changed(number: usize, change: impl Fn(&mut Event)) -> Option<Guarantee> {
    let mut events = all_events();
    change(&mut events[number]);
    watched(WatchOptions::all(2), vec![Message::Events { events, more: false }])
}

#[test]
fn a_wrong_previous_value_is_found() {
    assert_eq!(changed(1, |event| event.previous = None), Some(Guarantee::PrevKv));
    assert_eq!(changed(0, |event| event.previous = Some(kv("a", "0", 1, 1, 1))), Some(Guarantee::PrevKv));
    assert_eq!(changed(4, |event| event.previous = Some(kv("a", "1", 2, 2, 1))), Some(Guarantee::PrevKv));
}

/// A lost compaction may have removed the previous value.
#[test]
fn a_previous_value_may_be_missing_after_a_lost_compaction() {
    let with_compaction = |compacted: i64| {
        let operations = vec![
            done(0, 0, 1, put("a", "1"), wrote(2)),
            done(0, 2, 3, put("a", "2"), wrote(3)),
            lost(0, 4, Request::Compact { revision: compacted }),
        ];
        let events = vec![Event { previous: None, ..all_events()[1].clone() }];
        let messages = vec![Message::Events { events, more: false }];
        let watches = vec![Watch { client: 1, options: WatchOptions::all(3), messages }];
        check(&History { operations, watches, ..History::default() }).err().map(|violation| violation.guarantee)
    };
    assert_eq!(with_compaction(3), None);
    assert_eq!(with_compaction(2), Some(Guarantee::PrevKv));
}

/// Revision 4 is made by one of two lost deletes: the first removes a and b, the second only a. Revision 5 writes b.
fn after_lost_deletes(reads: Vec<Operation>, watches: Vec<Watch>) -> Option<Guarantee> {
    let writes = vec![
        done(0, 0, 1, put("a", "1"), wrote(2)),
        done(0, 2, 3, put("b", "1"), wrote(3)),
        lost(1, 4, delete_range("a", "c")),
        lost(2, 5, delete_range("a", "b")),
        done(0, 6, 7, put("b", "2"), wrote(5)),
    ];
    let history = History { operations: [writes, reads].concat(), watches, ..History::default() };
    check(&history).err().map(|violation| violation.guarantee)
}

#[test]
fn watches_decide_which_lost_delete_happened() {
    let with = |start, events: &[&Event]| {
        let messages = vec![Message::Events { events: events.iter().copied().cloned().collect(), more: false }];
        after_lost_deletes(Vec::new(), vec![Watch { client: 3, options: WatchOptions::all(start), messages }])
    };
    let (a, b) = (kv("a", "1", 2, 2, 1), kv("b", "1", 3, 3, 1));
    let deleted = |previous: Kv| event(EventKind::Delete, kv(&previous.key, "", 0, 4, 0), Some(previous));
    let changed = event(EventKind::Put, kv("b", "2", 3, 5, 2), Some(b.clone()));
    let created = event(EventKind::Put, kv("b", "2", 5, 5, 1), None);
    let (a, b) = (deleted(a), deleted(b));
    assert_eq!(with(4, &[&a]), None);
    assert_eq!(with(4, &[&a, &changed]), None);
    assert_eq!(with(4, &[&a, &b, &created]), None);
    assert_eq!(with(5, &[&changed]), None);
    // Neither delete explains these.
    assert_eq!(with(4, &[&a, &b, &changed]), Some(Guarantee::IsCreate));
    assert_eq!(with(4, &[&a, &created]), Some(Guarantee::Atomic));
}

#[test]
fn reads_decide_which_lost_delete_happened() {
    let with = |at, revision, kvs: &[Kv]| {
        let read = Request::Get { range: Range::all(), revision: at, serializable: at == 0 };
        after_lost_deletes(vec![done(3, 8, 9, read, got(revision, kvs))], Vec::new())
    };
    assert_eq!(with(4, 5, &[]), None);
    assert_eq!(with(4, 5, &[kv("b", "1", 3, 3, 1)]), None);
    assert_eq!(with(0, 4, &[kv("b", "1", 3, 3, 1)]), None);
    // Both happened.
    assert_eq!(with(0, 6, &[]), None);
    assert_eq!(with(4, 5, &[kv("a", "1", 2, 2, 1)]), Some(Guarantee::Snapshot));
}

#[test]
fn a_wrong_create_revision_is_found() {
    assert_eq!(changed(1, |event| event.kv.create_revision = 3), Some(Guarantee::IsCreate));
    assert_eq!(changed(5, |event| (event.kv.create_revision, event.kv.version) = (2, 3)), Some(Guarantee::IsCreate));
}

#[test]
fn an_event_that_the_options_exclude_is_found() {
    let one = WatchOptions { range: Range::one("a"), ..WatchOptions::all(2) };
    assert_eq!(watched(one, messages(&[&[0, 1, 2]])), Some(Guarantee::Filter));
    let puts = WatchOptions { deletes: false, ..WatchOptions::all(5) };
    assert_eq!(watched(puts, messages(&[&[4]])), Some(Guarantee::Filter));
    assert_eq!(changed(1, |event| event.kv.value = "9".to_owned()), Some(Guarantee::NotInvented));
}

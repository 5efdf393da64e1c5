//! What watches and reads show of each revision, including the events and keys that are absent.
//!
//! Responses alone may not tell which lost request made a revision: two deletes of overlapping ranges can both explain them.

use std::{collections::BTreeMap, ops::RangeInclusive};

use super::{Event, History, Kv, Message, Range, Request, Response, Watch, WatchOptions, model::State};

/// The default observes nothing, and agrees with every revision.
#[derive(Default)]
pub struct Observations<'a> {
    watches: Vec<Watched<'a>>,
    /// Ranges with their keys, by the revision that was read.
    reads: BTreeMap<i64, Vec<(&'a Range, &'a [Kv])>>,
}

impl<'a> Observations<'a> {
    pub fn of(history: &'a History) -> Self {
        let mut reads = BTreeMap::<_, Vec<_>>::new();
        for operation in &history.operations {
            if let (Request::Get { range, revision: at, .. }, Response::Got { revision, kvs }) =
                (&operation.request, &operation.response)
            {
                reads.entry(if *at > 0 { *at } else { *revision }).or_default().push((range, kvs.as_slice()));
            }
        }
        Self { watches: history.watches.iter().filter_map(Watched::of).collect(), reads }
    }

    pub fn last_read(&self) -> i64 {
        self.reads.last_key_value().map_or(0, |(revision, _)| *revision)
    }

    /// Whether clients observed exactly these events of a revision, and this state after it.
    pub fn agree(&self, events: &[Event], state: &State) -> bool {
        let mut reads = self.reads.get(&state.revision).into_iter().flatten();
        reads.all(|(range, kvs)| state.kvs.values().filter(|kv| range.contains(&kv.key)).eq(*kvs))
            && self.watches.iter().all(|watch| watch.agrees(state.revision, events))
    }
}

struct Watched<'a> {
    options: &'a WatchOptions,
    /// The revisions of which the watch claims to have sent all events.
    complete: RangeInclusive<i64>,
    events: BTreeMap<i64, Vec<&'a Event>>,
}

impl<'a> Watched<'a> {
    fn of(watch: &'a Watch) -> Option<Self> {
        let ends = watch.messages.iter().filter_map(|message| match message {
            Message::Events { events, more: false } => events.last().map(Event::revision),
            Message::Progress { revision } => Some(*revision),
            _ => None,
        });
        let mut events = BTreeMap::<_, Vec<_>>::new();
        for event in watch.events() {
            events.entry(event.revision()).or_default().push(event);
        }
        Some(Self { options: &watch.options, complete: watch.first_revision()?..=ends.max()?, events })
    }

    fn agrees(&self, revision: i64, events: &[Event]) -> bool {
        let sent = self.events.get(&revision).map_or(&[][..], Vec::as_slice);
        // A compacted previous value may be missing.
        let is_same = |sent: &Event, event: &Event| {
            (sent.kind, &sent.kv) == (event.kind, &event.kv)
                && (sent.previous.is_none() || sent.previous == event.previous)
        };
        let selected = events.iter().filter(|event| self.options.selects(event));
        sent.iter().all(|sent| events.iter().any(|event| is_same(sent, event)))
            && (!self.complete.contains(&revision) || selected.count() == sent.len())
    }
}

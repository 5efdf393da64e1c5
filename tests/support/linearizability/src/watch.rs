//! Checks etcd's watch guarantees against a replay of the linearized requests.

use std::collections::HashSet;

use super::{Event, EventKind, Guarantee, History, Message, Replay, Request, Violation, Watch, WriteOp};

impl Watch {
    pub fn events(&self) -> impl Iterator<Item = &Event> {
        self.messages.iter().flat_map(|message| match message {
            Message::Events { events, .. } => events.as_slice(),
            _ => &[],
        })
    }

    /// The first revision that this watch must send; `None` before it was created.
    pub(super) fn first_revision(&self) -> Option<i64> {
        if self.options.start > 0 {
            return Some(self.options.start);
        }
        self.messages.iter().find_map(|message| match message {
            Message::Created { revision } => Some(revision + 1),
            _ => None,
        })
    }

    fn violates(&self, guarantee: Guarantee, details: String) -> Violation {
        let Watch { client, options, .. } = self;
        Violation { guarantee, details: format!("watch of client {client} with {options:?}: {details}") }
    }
}

/// `NotInvented`: each put event is that of a request. The linearization relies on it.
///
/// # Errors
/// The first put event without a request.
pub fn check_puts_were_requested(history: &History) -> Result<(), Violation> {
    let written: HashSet<(&String, &String)> = history
        .operations
        .iter()
        .flat_map(|operation| match &operation.request {
            Request::Write { ops, .. } => ops.as_slice(),
            _ => &[],
        })
        .filter_map(|op| match op {
            WriteOp::Put { key, value } => Some((key, value)),
            WriteOp::Delete(_) => None,
        })
        .collect();
    for watch in &history.watches {
        let puts = watch.events().filter(|event| event.kind == EventKind::Put);
        if let Some(event) = puts.into_iter().find(|event| !written.contains(&(&event.kv.key, &event.kv.value))) {
            return Err(watch.violates(Guarantee::NotInvented, format!("no request wrote {event:?}")));
        }
    }
    Ok(())
}

/// # Errors
/// The first violation found.
pub fn check(watch: &Watch, replay: &Replay) -> Result<(), Violation> {
    check_order(watch)?;
    check_atomic(watch)?;
    check_progress(watch)?;
    for event in watch.events() {
        check_event(watch, event, replay)?;
    }
    check_complete(watch, replay)
}

/// `Ordered`, `Unique` and `Filter`.
fn check_order(watch: &Watch) -> Result<(), Violation> {
    let mut seen = HashSet::new();
    let mut last = 0;
    for event in watch.events() {
        let revision = event.revision();
        if !watch.options.selects(event) {
            return Err(watch.violates(Guarantee::Filter, format!("its options exclude {event:?}")));
        }
        if !seen.insert((revision, &event.kv.key)) {
            return Err(watch.violates(Guarantee::Unique, format!("{event:?} was sent twice")));
        }
        if revision < last {
            return Err(watch.violates(Guarantee::Ordered, format!("{event:?} was sent after revision {last}")));
        }
        last = revision;
    }
    Ok(())
}

/// `Atomic`: no revision is split over messages, except over fragments of one.
fn check_atomic(watch: &Watch) -> Result<(), Violation> {
    let mut last = None;
    let mut is_fragment = false;
    for message in &watch.messages {
        let Message::Events { events, more } = message else { continue };
        let (Some(first), Some(end)) = (events.first(), events.last()) else { continue };
        if last == Some(first.revision()) && !is_fragment {
            return Err(
                watch.violates(Guarantee::Atomic, format!("{first:?} was sent apart from the rest of its revision"))
            );
        }
        (last, is_fragment) = (Some(end.revision()), *more);
    }
    Ok(())
}

/// `Bookmarkable`: no event follows progress at its revision or a later one, and progress never decreases.
fn check_progress(watch: &Watch) -> Result<(), Violation> {
    let mut progress = 0;
    for message in &watch.messages {
        match message {
            Message::Progress { revision } if *revision < progress => {
                let details = format!("progress at {revision} was sent after progress at {progress}");
                return Err(watch.violates(Guarantee::Bookmarkable, details));
            }
            Message::Progress { revision } => progress = *revision,
            Message::Events { events, .. } => {
                if let Some(late) = events.iter().find(|event| event.revision() <= progress) {
                    let details = format!("{late:?} was sent after progress at {progress}");
                    return Err(watch.violates(Guarantee::Bookmarkable, details));
                }
            }
            _ => {}
        }
    }
    Ok(())
}

/// `IsCreate`, `PrevKv` and `NotInvented`: the event equals that of the replay.
fn check_event(watch: &Watch, event: &Event, replay: &Replay) -> Result<(), Violation> {
    let Some(actual) = replay.event(event.revision(), &event.kv.key) else {
        return Err(watch.violates(Guarantee::NotInvented, format!("{event:?} never happened")));
    };
    let creates = |event: &Event| event.kind == EventKind::Put && event.kv.create_revision == event.kv.mod_revision;
    if creates(event) != creates(actual) || event.kv.version != actual.kv.version {
        return Err(watch.violates(Guarantee::IsCreate, format!("{event:?} should be {actual:?}")));
    }
    if (event.kind, &event.kv) != (actual.kind, &actual.kv) {
        return Err(watch.violates(Guarantee::NotInvented, format!("{event:?} should be {actual:?}")));
    }
    let expected = actual.previous.as_ref().filter(|_| watch.options.previous);
    // A compacted value may be missing.
    let is_compacted =
        event.previous.is_none() && expected.is_some_and(|kv| kv.mod_revision < replay.possibly_compacted());
    if event.previous.as_ref() != expected && !is_compacted {
        return Err(watch.violates(Guarantee::PrevKv, format!("{event:?} should be {actual:?}")));
    }
    Ok(())
}

/// `Resumable`, `Reliable`, `Bookmarkable`: no event is missing.
fn check_complete(watch: &Watch, replay: &Replay) -> Result<(), Violation> {
    let Some(first) = watch.first_revision() else { return Ok(()) };
    let mut next = first;
    let mut has_events = false;
    let mut pending: Vec<&Event> = Vec::new();
    for message in &watch.messages {
        match message {
            Message::Created { .. } => {}
            Message::Events { events, more } => {
                pending.extend(events);
                if *more {
                    continue;
                }
                let Some(last) = pending.last().map(|event| event.revision()) else { continue };
                let expected = replay.events(next, last).filter(|event| watch.options.selects(event));
                let received: HashSet<_> = pending.iter().map(|event| (event.revision(), &event.kv.key)).collect();
                let mut missing = expected.filter(|event| !received.contains(&(event.revision(), &event.kv.key)));
                if let Some(missing) = missing.next() {
                    let has_part = pending.iter().any(|event| event.revision() == missing.revision());
                    let guarantee = match (has_part, has_events || pending[0].revision() < missing.revision()) {
                        (true, _) => Guarantee::Atomic,
                        (false, true) => Guarantee::Reliable,
                        (false, false) => Guarantee::Resumable,
                    };
                    return Err(watch.violates(guarantee, format!("{missing:?} is missing before revision {last}")));
                }
                if let Some(early) = pending.iter().find(|event| event.revision() < first) {
                    return Err(watch.violates(Guarantee::Resumable, format!("{early:?} is before its start")));
                }
                (next, has_events) = (last + 1, true);
                pending.clear();
            }
            Message::Progress { revision } => {
                if let Some(missing) = replay.events(next, *revision).find(|event| watch.options.selects(event)) {
                    let details = format!("{missing:?} was not sent before progress at {revision}");
                    return Err(watch.violates(Guarantee::Bookmarkable, details));
                }
                next = next.max(revision + 1);
            }
            Message::Canceled { compacted } if next >= *compacted => {
                let details = format!("canceled for a compaction at {compacted}, but its next revision is {next}");
                return Err(watch.violates(Guarantee::Resumable, details));
            }
            Message::Canceled { .. } => {}
        }
    }
    Ok(())
}

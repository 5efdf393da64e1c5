//! The sequential model of etcd that histories are checked against: keys, the revision and the compacted revision.

use std::{
    collections::BTreeMap,
    hash::{DefaultHasher, Hash, Hasher},
    sync::Arc,
};

use super::{Event, EventKind, InitialState, Kv, Precondition, Request, Response, WriteOp};

/// The state of a store. Clones are cheap.
#[derive(Clone, Debug)]
pub struct State {
    pub revision: i64,
    pub compacted: i64,
    pub kvs: Arc<BTreeMap<String, Kv>>,
    /// XOR of the hashes of all keys and values.
    hash: u64,
}

fn hash_of(kv: &Kv) -> u64 {
    let mut hasher = DefaultHasher::new();
    kv.hash(&mut hasher);
    hasher.finish()
}

impl State {
    pub fn new(initial: InitialState) -> State {
        State { revision: initial.revision, compacted: 0, kvs: Arc::default(), hash: 0 }
    }

    /// Equal for equal states; almost always different for others.
    pub fn fingerprint(&self) -> u64 {
        let mut hasher = DefaultHasher::new();
        (self.revision, self.compacted, self.hash).hash(&mut hasher);
        hasher.finish()
    }

    pub fn get(&self, key: &str) -> Option<&Kv> {
        self.kvs.get(key)
    }

    fn meets(&self, precondition: &Precondition) -> bool {
        self.get(&precondition.key).map_or(0, |kv| kv.mod_revision) == precondition.mod_revision
    }

    /// The events that `request` would cause here, in the order of its operations.
    pub fn events_of(&self, request: &Request) -> Vec<Event> {
        let Request::Write { precondition, ops } = request else { return Vec::new() };
        if precondition.as_ref().is_some_and(|precondition| !self.meets(precondition)) {
            return Vec::new();
        }
        let revision = self.revision + 1;
        let mut events = Vec::new();
        for op in ops {
            match op {
                WriteOp::Put { key, value } => {
                    let previous = self.get(key).cloned();
                    let (create_revision, version) =
                        previous.as_ref().map_or((revision, 1), |kv| (kv.create_revision, kv.version + 1));
                    let kv =
                        Kv { key: key.clone(), value: value.clone(), create_revision, mod_revision: revision, version };
                    events.push(Event { kind: EventKind::Put, kv, previous });
                }
                WriteOp::Delete(range) => {
                    for (key, previous) in self.kvs.iter().filter(|(key, _)| range.contains(key)) {
                        let kv = Kv {
                            key: key.clone(),
                            value: String::new(),
                            create_revision: 0,
                            mod_revision: revision,
                            version: 0,
                        };
                        events.push(Event { kind: EventKind::Delete, kv, previous: Some(previous.clone()) });
                    }
                }
            }
        }
        events
    }

    /// The state after the events of one revision.
    pub fn apply(&self, events: &[Event]) -> State {
        let mut next = self.clone();
        if events.is_empty() {
            return next;
        }
        next.revision += 1;
        let kvs = Arc::make_mut(&mut next.kvs);
        for event in events {
            if let Some(removed) = kvs.remove(&event.kv.key) {
                next.hash ^= hash_of(&removed);
            }
            if event.kind == EventKind::Put {
                next.hash ^= hash_of(&event.kv);
                kvs.insert(event.kv.key.clone(), event.kv.clone());
            }
        }
        next
    }

    /// The state after `request`, if `response` is a valid response to it here.
    ///
    /// The content of reads of old revisions is not checked here, but with the replay.
    pub fn step(&self, request: &Request, response: &Response) -> Option<State> {
        match (request, response) {
            (Request::Get { range, revision: 0, serializable: false }, Response::Got { revision, kvs }) => {
                let found = self.kvs.values().filter(|kv| range.contains(&kv.key));
                (*revision == self.revision && found.eq(kvs)).then(|| self.clone())
            }
            (Request::Get { serializable: true, .. }, _) => Some(self.clone()),
            (Request::Get { revision: at, .. }, Response::Got { revision, .. }) => {
                (*revision == self.revision && self.compacted <= *at && *at <= self.revision).then(|| self.clone())
            }
            (Request::Get { revision: at, .. }, Response::CompactedRevision) => {
                (*at > 0 && *at < self.compacted).then(|| self.clone())
            }
            (Request::Get { revision: at, .. }, Response::FutureRevision) => {
                (*at > self.revision).then(|| self.clone())
            }
            (Request::Write { precondition, .. }, Response::PreconditionFailed { revision, current }) => {
                let precondition = precondition.as_ref()?;
                let fits = *revision == self.revision
                    && !self.meets(precondition)
                    && self.get(&precondition.key) == current.as_ref();
                fits.then(|| self.clone())
            }
            (Request::Write { precondition, .. }, Response::Wrote { revision }) => {
                if precondition.as_ref().is_some_and(|precondition| !self.meets(precondition)) {
                    return None;
                }
                let next = self.apply(&self.events_of(request));
                (next.revision == *revision).then_some(next)
            }
            (Request::Write { .. }, Response::Unknown) => Some(self.apply(&self.events_of(request))),
            (Request::Compact { revision: at }, Response::Compacted { revision }) => {
                (*revision == self.revision && self.can_compact(*at)).then(|| self.compact(*at))
            }
            (Request::Compact { revision: at }, Response::CompactedRevision) => {
                (*at <= self.compacted).then(|| self.clone())
            }
            (Request::Compact { revision: at }, Response::FutureRevision) => {
                (*at > self.revision).then(|| self.clone())
            }
            (Request::Compact { revision: at }, Response::Unknown) => {
                Some(if self.can_compact(*at) { self.compact(*at) } else { self.clone() })
            }
            (Request::Get { .. }, Response::Unknown) => Some(self.clone()),
            _ => None,
        }
    }

    fn can_compact(&self, at: i64) -> bool {
        self.compacted < at && at <= self.revision
    }

    fn compact(&self, at: i64) -> State {
        State { compacted: at, ..self.clone() }
    }
}

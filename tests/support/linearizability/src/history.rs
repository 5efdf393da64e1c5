//! Requests, responses and watch messages, as clients saw them.

use std::fmt;

/// A key with its value and revisions.
#[derive(Clone, PartialEq, Eq, Hash)]
pub struct Kv {
    pub key: String,
    pub value: String,
    pub create_revision: i64,
    pub mod_revision: i64,
    pub version: i64,
}

impl fmt::Debug for Kv {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Kv { key, value, create_revision, mod_revision, version } = self;
        write!(f, "{key}={value} (created {create_revision}, modified {mod_revision}, version {version})")
    }
}

/// One key, or the keys from `key` to `end`, excluding `end`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Range {
    pub key: String,
    pub end: Option<String>,
}

impl Range {
    pub fn one(key: impl Into<String>) -> Range {
        Range { key: key.into(), end: None }
    }

    /// All keys that tests use: those that begin with a letter.
    pub fn all() -> Range {
        Range { key: "!".to_owned(), end: Some("~".to_owned()) }
    }

    pub fn contains(&self, key: &str) -> bool {
        match &self.end {
            None => self.key == key,
            Some(end) => self.key.as_str() <= key && key < end.as_str(),
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum WriteOp {
    Put { key: String, value: String },
    Delete(Range),
}

/// The comparison of a transaction: `key` was last modified at `mod_revision`, or does not exist if that is 0.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Precondition {
    pub key: String,
    pub mod_revision: i64,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Request {
    /// Revision 0 reads the latest state.
    Get {
        range: Range,
        revision: i64,
        serializable: bool,
    },
    /// All operations at one revision. If the precondition fails, its key is read instead.
    Write {
        precondition: Option<Precondition>,
        ops: Vec<WriteOp>,
    },
    Compact {
        revision: i64,
    },
}

/// `revision` is that of the response's header.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Response {
    /// No response, or an error that does not tell: the request may have been executed, or may be executed later.
    Unknown,
    Got {
        revision: i64,
        kvs: Vec<Kv>,
    },
    Wrote {
        revision: i64,
    },
    PreconditionFailed {
        revision: i64,
        /// The key of the precondition.
        current: Option<Kv>,
    },
    Compacted {
        revision: i64,
    },
    /// Error: the requested revision has been compacted.
    CompactedRevision,
    /// Error: the requested revision is a future one.
    FutureRevision,
}

impl Response {
    /// All keys in the response.
    pub fn kvs(&self) -> impl Iterator<Item = &Kv> {
        let (kvs, current) = match self {
            Response::Got { kvs, .. } => (kvs.as_slice(), None),
            Response::PreconditionFailed { current, .. } => (&[][..], current.as_ref()),
            _ => (&[][..], None),
        };
        kvs.iter().chain(current)
    }
}

/// A request with its response. Times are logical: they only order events of all clients.
#[derive(Clone, Debug)]
pub struct Operation {
    pub client: usize,
    pub invoked: u64,
    /// `None` without a response.
    pub returned: Option<u64>,
    pub request: Request,
    pub response: Response,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum EventKind {
    Put,
    Delete,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Event {
    pub kind: EventKind,
    /// A delete has a key and `mod_revision` only.
    pub kv: Kv,
    pub previous: Option<Kv>,
}

impl Event {
    pub fn revision(&self) -> i64 {
        self.kv.mod_revision
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct WatchOptions {
    pub range: Range,
    /// First revision; 0 starts with the next one.
    pub start: i64,
    /// Events include the previous key and value.
    pub previous: bool,
    pub puts: bool,
    pub deletes: bool,
    /// Progress notifications.
    pub progress: bool,
}

impl WatchOptions {
    pub fn all(start: i64) -> WatchOptions {
        WatchOptions { range: Range::all(), start, previous: true, puts: true, deletes: true, progress: true }
    }

    pub(crate) fn selects(&self, event: &Event) -> bool {
        let kind = match event.kind {
            EventKind::Put => self.puts,
            EventKind::Delete => self.deletes,
        };
        kind && self.range.contains(&event.kv.key)
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Message {
    Created {
        revision: i64,
    },
    /// With `more`, the next message continues the last revision of this one.
    Events {
        events: Vec<Event>,
        more: bool,
    },
    /// All events up to `revision` have been sent.
    Progress {
        revision: i64,
    },
    /// The next revision of the watch has been compacted. `compacted` is the first one that is left.
    Canceled {
        compacted: i64,
    },
}

/// One watch on one stream. A client that resumes it creates another one.
#[derive(Clone, Debug)]
pub struct Watch {
    pub client: usize,
    pub options: WatchOptions,
    pub messages: Vec<Message>,
}

/// All that clients sent and received.
#[derive(Clone, Debug, Default)]
pub struct History {
    pub initial: InitialState,
    pub operations: Vec<Operation>,
    pub watches: Vec<Watch>,
}

/// The store before the first request: without keys.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct InitialState {
    pub revision: i64,
}

impl Default for InitialState {
    fn default() -> InitialState {
        InitialState { revision: 1 }
    }
}

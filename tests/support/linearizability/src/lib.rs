//! Linearizability checker for etcd histories; it checks etcd's watch guarantees, too.
//!
//! ```text
//! clients -> Recorder -> History -> check -> Replay (events and state of each revision), or a Violation
//! ```
//! [`check`] searches for a linearization: an order of all requests in which a single etcd could have given these responses,
//! and which keeps the real-time order (Wing and Gong's algorithm, with Lowe's cache of visited states). Watches, reads of old
//! revisions and serializable reads are then compared with a replay of that order.
//!
//! The crate works with any server of etcd's API, and does not depend on raft-store.

mod etcd;
mod linearizability;
mod model;
mod observations;
mod recorder;
mod replay;
mod watch;

#[cfg(test)]
mod tests;

use std::fmt;

pub use etcd::EtcdRequest;
use observations::Observations;
pub use recorder::{OperationId, Recorder, WatchId};
pub use replay::Replay;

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

    fn selects(&self, event: &Event) -> bool {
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

/// What a store must guarantee. Those for watches have the names of etcd's documentation.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Guarantee {
    /// Some order of the requests explains all responses.
    Linearizable,
    /// A read of an old revision, or a serializable read, returns the state of its revision.
    Snapshot,
    /// Events are in the order of their revisions.
    Ordered,
    /// No event is sent twice.
    Unique,
    /// All events of a revision are sent together.
    Atomic,
    /// No event is missing between two others.
    Reliable,
    /// A watch from a revision sends all events from there on, or is canceled if they have been compacted.
    Resumable,
    /// After progress at a revision, no event up to it follows.
    Bookmarkable,
    /// The previous key and value of an event are correct.
    PrevKv,
    /// Exactly the events that create a key are marked so.
    IsCreate,
    /// Only events that match the options are sent.
    Filter,
    /// Every event is that of a write.
    NotInvented,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Violation {
    pub guarantee: Guarantee,
    pub details: String,
}

impl fmt::Display for Violation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "not {:?}: {}", self.guarantee, self.details)
    }
}

impl std::error::Error for Violation {}

/// Checks a history against all guarantees.
///
/// # Errors
/// The first violation found.
pub fn check(history: &History) -> Result<Replay, Violation> {
    watch::check_puts_were_requested(history)?;
    // If no order agrees with all watches and reads, one that explains only the responses shows which guarantee is broken.
    let order = linearizability::linearize(history, &Observations::of(history))
        .or_else(|_| linearizability::linearize(history, &Observations::default()))?;
    let replay = Replay::new(history, &order)?;
    for watch in &history.watches {
        watch::check(watch, &replay)?;
    }
    Ok(replay)
}

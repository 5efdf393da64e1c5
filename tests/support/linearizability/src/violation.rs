//! The guarantees of a store, and the error for a history that breaks one.

use std::fmt;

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

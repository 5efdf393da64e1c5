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
mod history;
mod linearizability;
mod model;
mod observations;
mod recorder;
mod replay;
mod violation;
mod watch;

#[cfg(test)]
mod tests;

pub use etcd::EtcdRequest;
pub use history::{
    Event, EventKind, History, InitialState, Kv, Message, Operation, Precondition, Range, Request, Response, Watch,
    WatchOptions, WriteOp,
};
use observations::Observations;
pub use recorder::{OperationId, Recorder, WatchId};
pub use replay::Replay;
pub use violation::{Guarantee, Violation};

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

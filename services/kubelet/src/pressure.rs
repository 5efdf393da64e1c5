//! Node pressure: eviction measures it, the Node reports it, and admission refuses pods for it.

use std::collections::BTreeSet;

use objects::condition;

/// What a node is short of.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Pressure {
    Memory,
    Disk,
    Pid,
}

/// What the node is short of.
pub type Pressures = BTreeSet<Pressure>;

impl Pressure {
    /// The node's condition.
    pub fn condition(self) -> &'static str {
        match self {
            Self::Memory => condition::MEMORY_PRESSURE,
            Self::Disk => condition::DISK_PRESSURE,
            Self::Pid => condition::PID_PRESSURE,
        }
    }
}

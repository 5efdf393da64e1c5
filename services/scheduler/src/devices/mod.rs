//! Dynamic resource allocation: which devices the claims of a pod get on a node. Pure.
//!
//! [`pool`] reads what drivers offer, and [`request`] what claims ask for. [`search`] finds devices for them, and [`result`]
//! makes the allocations of these. [`extended`] makes a claim of the extended resources that device classes stand for.

pub mod capacity;
pub mod constraint;
pub mod extended;
mod matching;
pub mod pool;
pub mod readiness;
pub mod request;
pub mod result;
pub mod search;
#[cfg(test)]
mod tests;
pub mod usage;

use std::sync::atomic::{AtomicU64, Ordering};

/// Devices that a claim can have.
pub const DEVICES_MAX: usize = 32;

/// A device: a driver has pools, and these have devices.
#[derive(Clone, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct DeviceId {
    pub driver: String,
    pub pool: String,
    pub device: String,
}

/// Bounds the work that one attempt to schedule a pod can cause: its user chooses selectors and constraints. In units of
/// the cost of selectors, of which a million take about a tenth of a second.
#[derive(Debug)]
pub struct CostBudget(AtomicU64);

impl Default for CostBudget {
    fn default() -> Self {
        Self(AtomicU64::new(10_000_000))
    }
}

impl CostBudget {
    /// # Errors
    /// If it is used up.
    pub(crate) fn charge(&self, cost: u64) -> Result<(), String> {
        let left = self.0.load(Ordering::Relaxed);
        self.0.store(left.saturating_sub(cost), Ordering::Relaxed);
        if left > 0 {
            return Ok(());
        }
        Err("gave up trying to allocate devices: the claims allow too many possible combinations".to_owned())
    }
}

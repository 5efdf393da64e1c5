//! Corrects the budget by the measured memory of the process, which includes the table and any error in the reservations.

use std::sync::atomic::Ordering::Relaxed;

use crate::{
    budget::{Budget, CRITICAL, SCARCE},
    eviction::Shortfall,
    limits::KERNEL_SOCKET_BYTES,
};

pub struct Capacity {
    limit: u64,
    resident: u64,
    /// Memory in use that nobody has reserved.
    unreserved: u64,
}

impl Capacity {
    pub fn new(limit: u64) -> Self {
        Self { limit, resident: 0, unreserved: 0 }
    }

    /// An eighth of the limit is left for table updates, and for growth between two measurements.
    pub fn bytes(&self) -> u64 {
        (self.limit / 8 * 7).saturating_sub(self.unreserved).max(self.limit / 4)
    }

    /// Applies a measurement to `budget`, and returns what the caller must evict.
    pub fn update(&mut self, budget: &Budget, resident: Option<u64>, queued: u64) -> Shortfall {
        let resident = resident.unwrap_or(self.resident);
        let measured = resident + budget.sockets.load(Relaxed) * KERNEL_SOCKET_BYTES as u64;
        // Freed memory stays resident and is reused, so only growth is evidence of unreserved memory.
        let growth = resident.saturating_sub(std::mem::replace(&mut self.resident, resident));
        self.unreserved = measured.saturating_sub(budget.used()).min(self.unreserved + growth);
        // The kernel cannot reuse that memory for its queues.
        let overflow = (measured.min(self.limit / 8 * 7) + queued).saturating_sub(self.limit / 16 * 15);
        let capacity = self.bytes();
        let shortfall = |divisor: u64| (budget.taken(capacity, queued) + capacity / divisor).saturating_sub(capacity);
        let critical = shortfall(CRITICAL).max(overflow);
        // A measurement takes effect only as evictions make room, so that it does not cause refusals meanwhile.
        let previous = budget.capacity.load(Relaxed);
        budget.capacity.store(previous.clamp(capacity, capacity + critical.saturating_sub(queued)), Relaxed);
        budget.queued.store(queued.saturating_sub(critical), Relaxed);
        Shortfall { scarce: shortfall(SCARCE).max(critical), critical, share: capacity / SCARCE }
    }
}

/// The resident memory of this process, without the files that it maps.
pub fn resident_bytes() -> Option<u64> {
    let status = std::fs::read_to_string("/proc/self/status").ok()?;
    Some(status.split_once("RssAnon:")?.1.split_whitespace().next()?.parse::<u64>().ok()? << 10)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::budget::Holder;

    #[test]
    fn unreserved_memory_lowers_the_capacity_but_freed_memory_does_not() {
        let (mut capacity, budget) = (Capacity::new(1600), Budget::new(0, u64::MAX));
        let mut held = budget.payer(Holder::unrouted([192, 0, 2, 1].into()), Default::default()).reserve(0);
        for (reserved, resident, queued, expected) in [
            (1000, 1000, 0, (1400, 0)),
            (1000, 1400, 0, (1000, 25)),
            (100, 1400, 0, (1000, 0)),
            (100, 1400, 300, (1000, 200)),
            (100, 100, 1300, (1400, 35)),
        ] {
            held.resize(reserved);
            let shortfall = capacity.update(&budget, Some(resident), queued);
            assert_eq!((capacity.bytes(), shortfall.critical), expected);
        }
    }
}

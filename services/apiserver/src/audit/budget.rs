//! Token buckets that bound what each tenant adds to the audit log (docs/design/0050). Pure.

use std::{collections::HashMap, time::Duration};

use apiserver_request::user::Tenant;
use tokio::time::Instant;

/// The burst is the budget of this many seconds.
const BURST_SECONDS: f64 = 900.0;
/// The burst is at most this fraction of a log with a fixed capacity.
const BURST_OF_CAPACITY: f64 = 0.25;
/// Size of [`Class::BestEffort`] relative to [`Class::Required`].
const BEST_EFFORT_FRACTION: f64 = 1.0 / 16.0;
/// The burst while a sink is falling behind, so that one tenant cannot overflow its queue.
const CONGESTED_BURST_BYTES: f64 = 262_144.0;
const PRUNE_INTERVAL: Duration = Duration::from_secs(60);

/// Each tenant has one bucket per class.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) enum Class {
    /// The events are always written. When the bucket is empty, new requests are rejected.
    Required,
    /// When the bucket is empty, the events are dropped.
    BestEffort,
}

impl Class {
    fn fraction(self) -> f64 {
        if self == Self::Required { 1.0 } else { BEST_EFFORT_FRACTION }
    }
}

#[derive(Debug)]
pub(super) struct Budgets {
    bytes_per_second: f64,
    burst_bytes: f64,
    /// When each bucket will be full again. Full buckets need no entry.
    full_at: HashMap<(Tenant, Class), Instant>,
    pruned: Option<Instant>,
}

impl Budgets {
    /// `None` if `mib_per_hour` is 0. `capacity_bytes` is the total size of a log with a fixed number of files.
    pub fn new(mib_per_hour: u32, capacity_bytes: Option<u64>) -> Option<Self> {
        let bytes_per_second = f64::from(mib_per_hour) * 1_048_576.0 / 3600.0;
        let burst_max = capacity_bytes.map_or(f64::MAX, |bytes| bytes as f64 * BURST_OF_CAPACITY);
        let burst_bytes = burst_max.min(bytes_per_second * BURST_SECONDS);
        (mib_per_hour > 0).then(|| Self { bytes_per_second, burst_bytes, full_at: HashMap::new(), pruned: None })
    }

    /// How long the bucket stays empty; zero if it has room.
    pub fn wait(&self, tenant: &Tenant, class: Class, is_congested: bool, now: Instant) -> Duration {
        let Some(full_at) = self.full_at.get(&(tenant.clone(), class)) else { return Duration::ZERO };
        let burst_bytes = if is_congested { self.burst_bytes.min(CONGESTED_BURST_BYTES) } else { self.burst_bytes };
        full_at
            .saturating_duration_since(now)
            .saturating_sub(Duration::from_secs_f64(burst_bytes / self.bytes_per_second))
    }

    /// Accounts for a written event. A bucket can go into debt, because a running request's events are never dropped.
    pub fn charge(&mut self, tenant: &Tenant, class: Class, bytes: usize, now: Instant) {
        if self.pruned.is_none_or(|pruned| now >= pruned + PRUNE_INTERVAL) {
            self.full_at.retain(|_, full_at| *full_at > now);
            self.pruned = Some(now);
        }
        let cost = Duration::from_secs_f64(bytes as f64 / (self.bytes_per_second * class.fraction()));
        let full_at = self.full_at.entry((tenant.clone(), class)).or_insert(now);
        *full_at = now.max(*full_at) + cost;
    }
}

#[cfg(test)]
mod tests {
    use apiserver_request::RequestContext;

    use super::*;

    fn tenant(name: &str) -> Option<Tenant> {
        Tenant::of(&RequestContext { user: name.into(), ..Default::default() })
    }

    #[test]
    fn service_accounts_of_a_namespace_share_a_budget() {
        assert_eq!(tenant("system:serviceaccount:a:one"), tenant("system:serviceaccount:a:two"));
        assert_ne!(tenant("system:serviceaccount:a:one"), tenant("system:serviceaccount:b:one"));
        assert_eq!(tenant("system:kube-scheduler"), None);
    }

    #[test]
    fn debt_is_repaid_at_the_configured_rate() {
        // 1 MiB per second, with a burst of 10 MiB.
        let (mut budgets, now) = (Budgets::new(3600, Some(40 << 20)).unwrap(), Instant::now());
        let ann = tenant("ann").unwrap();
        budgets.charge(&ann, Class::Required, 12 << 20, now);
        let wait = |is_congested, seconds| {
            budgets.wait(&ann, Class::Required, is_congested, now + Duration::from_secs(seconds)).as_millis()
        };
        assert_eq!([wait(false, 0), wait(false, 2), wait(true, 2)], [2000, 0, 9750]);
        budgets.charge(&tenant("bob").unwrap(), Class::Required, 1, now + PRUNE_INTERVAL);
        assert_eq!(budgets.full_at.len(), 1);
    }
}

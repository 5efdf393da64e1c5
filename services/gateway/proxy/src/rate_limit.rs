//! Limits the rate and the concurrent requests of each client. Rates use the generic cell rate algorithm.

use std::{
    collections::HashMap,
    hash::BuildHasher,
    sync::Arc,
    time::{Duration, Instant},
};

use parking_lot::Mutex;

use crate::{budget::Holder, failure::Failure};

/// For all routes together. When it is reached, the namespace with the most clients loses its least active ones.
const CLIENTS_MAX: usize = 16_384;
const PERIODS: [Duration; 2] = [Duration::from_secs(1), Duration::from_mins(1)];

/// Rules with equal values share their counters, also across changes of the table. For numbers, 0 means no limit.
#[derive(Hash, PartialEq, Eq)]
pub struct Allowance {
    /// The route or Ingress.
    pub owner: String,
    /// Requests in each of [`PERIODS`].
    pub rates: [u32; 2],
    pub burst_multiplier: u32,
    pub connections: u32,
}

/// Counts as a request in progress until it is dropped.
pub type Permit = Arc<()>;

#[derive(Default)]
pub struct RateLimiter(Mutex<Clients>);

#[derive(Default)]
struct Clients {
    by_namespace: HashMap<Arc<str>, HashMap<u64, Usage>>,
    count: usize,
}

struct Usage {
    /// For each rate, when the whole burst is available again.
    refilled: [Instant; 2],
    permit: Permit,
}

impl RateLimiter {
    pub fn admit(&self, allowance: &Allowance, holder: Holder, now: Instant) -> Result<Permit, Failure> {
        let mut clients = self.0.lock();
        if clients.count >= CLIENTS_MAX {
            clients.make_room(now);
        }
        let Clients { by_namespace, count } = &mut *clients;
        let key = by_namespace.hasher().hash_one((allowance, holder.client));
        let usage = by_namespace.entry(holder.namespace).or_default().entry(key).or_insert_with(|| {
            *count += 1;
            Usage { refilled: [now; 2], permit: Permit::default() }
        });
        let is_exceeded = |(refilled, period): (&Instant, Duration)| {
            refilled.saturating_duration_since(now) > period * allowance.burst_multiplier
        };
        if usage.refilled.iter().zip(PERIODS).any(is_exceeded)
            || allowance.connections > 0 && usage.activity().0 >= allowance.connections as usize
        {
            return Err(Failure::TooManyRequests);
        }
        for ((refilled, period), rate) in usage.refilled.iter_mut().zip(PERIODS).zip(allowance.rates) {
            *refilled = now.max(*refilled) + period.checked_div(rate).unwrap_or_default();
        }
        Ok(usage.permit.clone())
    }
}

impl Usage {
    /// The requests in progress, and when the past ones stop counting.
    fn activity(&self) -> (usize, Instant) {
        (Arc::strong_count(&self.permit) - 1, self.refilled[0].max(self.refilled[1]))
    }
}

impl Clients {
    fn make_room(&mut self, now: Instant) {
        for clients in self.by_namespace.values_mut() {
            clients.retain(|_, usage| usage.activity() > (0, now));
        }
        self.count = self.by_namespace.values().map(HashMap::len).sum();
        while self.count > CLIENTS_MAX / 4 * 3 {
            let Some(largest) = self.by_namespace.values_mut().max_by_key(|clients| clients.len()) else { break };
            let mut ranked: Vec<_> = largest.drain().collect();
            ranked.sort_by_cached_key(|(_, usage)| usage.activity());
            let evicted = ranked.len().div_ceil(2);
            largest.extend(ranked.into_iter().skip(evicted));
            self.count -= evicted;
        }
        self.by_namespace.retain(|_, clients| !clients.is_empty());
        self.by_namespace.values_mut().for_each(HashMap::shrink_to_fit);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn is_admitted(limiter: &RateLimiter, namespace: &str, client: u32, now: Instant) -> bool {
        let allowance = Allowance { owner: String::new(), rates: [2, 0], burst_multiplier: 5, connections: 0 };
        let holder = Holder::new(namespace.into(), Arc::default(), client.to_be_bytes().into());
        limiter.admit(&allowance, holder, now).is_ok()
    }

    #[test]
    fn rate_applies_after_a_burst_and_survives_a_flood_of_clients() {
        let (limiter, now) = (RateLimiter::default(), Instant::now());
        let admitted = |now| (0..20).filter(|_| is_admitted(&limiter, "shop", 1, now)).count();
        assert_eq!(admitted(now), 11);
        assert!((0..40_000).all(|client| is_admitted(&limiter, "greedy", client, now)));
        assert!(limiter.0.lock().by_namespace["greedy"].len() < CLIENTS_MAX);
        assert_eq!((admitted(now), admitted(now + PERIODS[0])), (0, 2));
    }
}

//! Chooses the connections to close when memory is scarce.

use std::{cmp::Reverse, collections::HashMap, hash::Hash, net::IpAddr, time::Instant};

use crate::budget::Holder;

#[derive(Clone, Copy)]
pub struct Shortfall {
    /// The bytes to release by closing inactive connections.
    pub scarce: u64,
    /// The part of them to release even by closing active ones.
    pub critical: u64,
    /// A namespace that holds less loses connections only to a critical shortfall.
    pub share: u64,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum State {
    Idle,
    /// The client neither sends its body nor reads the response.
    Stalled,
    Active,
}

pub struct Candidate {
    pub holder: Holder,
    pub bytes: u64,
    pub progress: Instant,
    pub state: State,
}

/// Selects the inactive connections of large namespaces, then other idle ones, then those of the largest client in the
/// largest namespace.
pub fn victims(all: &[Candidate], shortfall: Shortfall) -> Vec<usize> {
    let mut held: HashMap<&str, u64> = HashMap::new();
    let mut unrouted: HashMap<IpAddr, u64> = HashMap::new();
    for Candidate { holder, bytes, .. } in all {
        *held.entry(&holder.namespace).or_default() += bytes;
        if holder.namespace.is_empty() {
            *unrouted.entry(holder.client).or_default() += bytes;
        }
    }
    // Unrouted connections belong to all sites, and under load they can seem idle while their request waits to be read.
    let mean = unrouted.values().sum::<u64>() / unrouted.len().max(1) as u64;
    let is_small_visitor = |holder: &Holder| {
        holder.namespace.is_empty() && (held[""] <= shortfall.share || unrouted[&holder.client] < mean / 2)
    };
    let (mut inactive, mut idle, mut active) = (Vec::new(), Vec::new(), Vec::new());
    for (index, Candidate { holder, state, .. }) in all.iter().enumerate() {
        match state {
            _ if is_small_visitor(holder) => active.push(index),
            State::Idle | State::Stalled if held[&*holder.namespace] > shortfall.share => inactive.push(index),
            State::Idle => idle.push(index),
            State::Stalled | State::Active => active.push(index),
        }
    }
    inactive.sort_by_key(|&index| (all[index].state, all[index].progress));
    if shortfall.critical > 0 {
        idle.sort_by_key(|&index| all[index].progress);
        active.sort_by_key(|&index| (all[index].bytes.checked_ilog2(), Reverse(all[index].progress)));
        interleave(all, &mut active, |holder| (&holder.namespace, holder.client));
        interleave(all, &mut active, |holder| &holder.namespace);
        active.reverse();
    }
    let (mut victims, mut released) = (Vec::new(), 0);
    for (order, wanted) in [(inactive, shortfall.scarce), (idle, shortfall.critical), (active, shortfall.critical)] {
        for index in order {
            if released >= wanted {
                break;
            }
            released += all[index].bytes;
            victims.push(index);
        }
    }
    victims
}

/// Sorts by the running total of each group, so that removing from the end always takes from the largest group.
fn interleave<'a, K: Eq + Hash>(all: &'a [Candidate], order: &mut [usize], group: impl Fn(&'a Holder) -> K) {
    let (mut totals, mut running) = (HashMap::new(), vec![0; all.len()]);
    for &index in &*order {
        let total = totals.entry(group(&all[index].holder)).or_insert(0);
        *total += all[index].bytes;
        running[index] = *total;
    }
    order.sort_by_key(|&index| running[index]);
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn unfinished_requests_of_one_client_do_not_evict_a_waiting_visitor() {
        let now = Instant::now();
        let waiting = |client: u8| Candidate {
            holder: Holder::unrouted([192, 0, 2, client].into()),
            bytes: 10,
            progress: now,
            state: State::Idle,
        };
        let shortfall = Shortfall { scarce: 30, critical: 10, share: 20 };
        assert_eq!(victims(&[1, 2, 2, 2, 2, 2].map(waiting), shortfall), [1, 2, 3]);
        assert_eq!(victims(&[1, 2, 3, 4, 5, 6].map(waiting), shortfall), [0, 1, 2]);
    }

    #[test]
    fn routed_requests_of_one_client_do_not_evict_a_waiting_visitor() {
        let now = Instant::now();
        let candidate = |holder, state| Candidate { holder, bytes: 10, progress: now, state };
        let flood = || candidate(Holder::new("large".into(), "web".into(), [192, 0, 2, 2].into()), State::Active);
        let all = [candidate(Holder::unrouted([192, 0, 2, 1].into()), State::Idle), flood(), flood(), flood()];
        assert_eq!(victims(&all, Shortfall { scarce: 30, critical: 10, share: 20 }), [3]);
    }

    #[test]
    fn eviction_spares_small_namespaces_and_clients() {
        let start = Instant::now();
        let all = [
            ("small", "2001:db8::1", 0, State::Stalled),
            ("large", "192.0.2.1", 0, State::Active),
            ("large", "2001:db8::1", 3, State::Active),
            ("large", "2001:db8::2", 1, State::Active),
            ("large", "2001:db8::3", 2, State::Active),
            ("large", "192.0.2.2", 4, State::Stalled),
            ("small", "192.0.2.3", 5, State::Idle),
        ]
        .map(|(namespace, client, second, state)| Candidate {
            holder: Holder::new(namespace.into(), "web".into(), client.parse().unwrap()),
            bytes: 10,
            progress: start + Duration::from_secs(second),
            state,
        });
        assert_eq!(victims(&all, Shortfall { scarce: 70, critical: 0, share: 20 }), [5]);
        assert_eq!(victims(&all, Shortfall { scarce: 70, critical: 20, share: 20 }), [5, 6]);
        assert_eq!(victims(&all, Shortfall { scarce: 70, critical: 40, share: 20 }), [5, 6, 3, 4]);
    }
}

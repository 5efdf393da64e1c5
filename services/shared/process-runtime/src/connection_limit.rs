//! Backpressure: a connection limit with a cap per client, so that one client cannot use up all connections.

use std::{collections::HashMap, net::IpAddr, sync::Arc};

use parking_lot::Mutex;

/// Limits the connections of all clients together, and of each client.
pub struct ClientLimiter {
    connections_max: usize,
    per_client_max: usize,
    /// Permits in use by client. Clients without permits have no entry.
    taken: Mutex<HashMap<IpAddr, usize>>,
}

/// The right to one connection; released on drop.
pub struct Permit {
    limiter: Arc<ClientLimiter>,
    client: IpAddr,
}

impl ClientLimiter {
    pub fn new(connections_max: usize, per_client_max: usize) -> Arc<Self> {
        Arc::new(Self { connections_max, per_client_max, taken: Mutex::default() })
    }

    /// A permit for one more connection of `client`, or `None` if the client or the listener is at its limit.
    pub fn acquire(self: &Arc<Self>, client: IpAddr) -> Option<Permit> {
        let mut taken = self.taken.lock();
        let own = taken.get(&client).copied().unwrap_or_default();
        if own >= self.per_client_max || taken.values().sum::<usize>() >= self.connections_max {
            return None;
        }
        taken.insert(client, own + 1);
        Some(Permit { limiter: self.clone(), client })
    }
}

impl Drop for Permit {
    fn drop(&mut self) {
        let mut taken = self.limiter.taken.lock();
        if let Some(own) = taken.get_mut(&self.client) {
            *own -= 1;
            if *own == 0 {
                taken.remove(&self.client);
            }
        }
    }
}

/// Who connects, which decides whether the reserve of file descriptors may be used.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Share {
    /// Refused when only the reserve is left.
    Clients,
    /// Other members of a cluster, which the process depends on. They may use the reserve.
    Peers,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_client_cannot_take_the_connections_of_others() {
        let limiter = ClientLimiter::new(3, 2);
        let [noisy, quiet, late] = [1, 2, 3].map(|last| IpAddr::from([10, 244, 0, last]));
        let held = [limiter.acquire(noisy), limiter.acquire(noisy)];
        assert!(held.iter().all(Option::is_some) && limiter.acquire(noisy).is_none());
        let last = limiter.acquire(quiet);
        assert!(last.is_some() && limiter.acquire(late).is_none(), "three connections are open");
        drop(held);
        assert!(limiter.acquire(late).is_some() && limiter.acquire(noisy).is_some());
        drop(last);
        assert!(limiter.taken.lock().is_empty(), "clients without a connection are forgotten");
    }
}

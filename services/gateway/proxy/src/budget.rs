//! The memory of connections and requests, and who holds it. See docs/design/0090.
//!
//! Nobody has a fixed share. An account may hold a multiple of what is still free, so one application can use nearly all
//! memory, but is refused while there is still room for every smaller one.

use std::{
    collections::HashMap,
    net::{IpAddr, Ipv6Addr},
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU64, Ordering::Relaxed},
    },
};

use parking_lot::Mutex;
use tokio::sync::Notify;

use crate::failure::Failure;

/// The multiples for one client of a backend, one client of a namespace, a backend, and a namespace. A part is refused
/// before the whole, so that it does not lock out the other parts.
const MULTIPLES: [u64; 4] = [16, 24, 24, 32];
/// Large namespaces lose inactive connections while less than this fraction is free.
pub const SCARCE: u64 = 8;
/// The largest holders lose active connections while less than this fraction is free.
pub const CRITICAL: u64 = 40;
/// New connections wait while less than this fraction is free.
pub const EXHAUSTED: u64 = 64;
/// This fraction always counts as free, so that small accounts are served until evictions have made room.
const GUARANTEED: u64 = 2048;
/// With fewer file descriptors left, a proportional part of the memory counts as taken.
const SOCKETS_AMPLE: u64 = 2048;

pub struct Budget {
    pub capacity: AtomicU64,
    used: AtomicU64,
    /// The bytes in the kernel's socket queues, as of the last sweep.
    pub queued: AtomicU64,
    pub sockets: AtomicU64,
    sockets_max: u64,
    accounts: Mutex<HashMap<Account, Arc<AtomicU64>>>,
    /// Notified by reservations while memory is scarce.
    pub scarce: Notify,
}

#[derive(PartialEq, Eq, Hash)]
struct Account {
    namespace: Arc<str>,
    backend: Option<Arc<str>>,
    client: Option<IpAddr>,
}

/// On whose behalf memory is held. The names are empty until a request has been routed.
#[derive(Clone, PartialEq, Eq)]
pub struct Holder {
    pub namespace: Arc<str>,
    backend: Arc<str>,
    pub client: IpAddr,
}

/// The totals of one client connection, including its backend connections.
#[derive(Default)]
pub struct Totals {
    pub reserved: AtomicU64,
    /// The bytes in socket queues. Each sweep adds them up and takes them.
    pub queued: AtomicU64,
    /// Counts the heads and frames that have left a read buffer.
    pub deliveries: AtomicU64,
    pub is_tunnel: AtomicBool,
}

/// The accounts that one connection charges for one holder.
pub struct Payer {
    pub budget: Arc<Budget>,
    pub holder: Holder,
    pub totals: Arc<Totals>,
    /// In the order of [`MULTIPLES`].
    accounts: [Arc<AtomicU64>; 4],
}

/// Returns its bytes when dropped.
pub struct Reservation {
    pub payer: Arc<Payer>,
    bytes: u64,
}

impl Holder {
    pub fn new(namespace: Arc<str>, backend: Arc<str>, client: IpAddr) -> Self {
        let client = match client {
            IpAddr::V4(_) => client,
            // One IPv6 client usually controls a whole /64.
            IpAddr::V6(address) => Ipv6Addr::from_bits(address.to_bits() >> 64 << 64).into(),
        };
        Self { namespace, backend, client }
    }

    pub fn unrouted(client: IpAddr) -> Self {
        Self::new(Arc::default(), Arc::default(), client)
    }
}

impl Budget {
    pub fn new(capacity: u64, sockets_max: u64) -> Arc<Self> {
        Arc::new(Self {
            capacity: capacity.into(),
            used: 0.into(),
            queued: 0.into(),
            sockets: 0.into(),
            sockets_max,
            accounts: Mutex::default(),
            scarce: Notify::new(),
        })
    }

    pub fn payer(self: &Arc<Self>, holder: Holder, totals: Arc<Totals>) -> Arc<Payer> {
        let (backend, client, mut all) = (Some(&holder.backend), Some(holder.client), self.accounts.lock());
        let accounts = [(backend, client), (None, client), (backend, None), (None, None)].map(|(backend, client)| {
            let account = Account { namespace: holder.namespace.clone(), backend: backend.cloned(), client };
            all.entry(account).or_default().clone()
        });
        Arc::new(Payer { budget: self.clone(), holder, totals, accounts })
    }

    pub fn used(&self) -> u64 {
        self.used.load(Relaxed)
    }

    /// The capacity, divided by `divisor`.
    fn fraction(&self, divisor: u64) -> u64 {
        self.capacity.load(Relaxed) / divisor
    }

    /// Whether less than that fraction of the capacity is free.
    pub fn is_below(&self, divisor: u64) -> bool {
        self.free() < self.fraction(divisor)
    }

    fn free(&self) -> u64 {
        let capacity = self.capacity.load(Relaxed);
        capacity.saturating_sub(self.taken(capacity, self.queued.load(Relaxed)))
    }

    /// The part of `capacity` that is not free, with `queued` bytes in socket queues.
    pub fn taken(&self, capacity: u64, queued: u64) -> u64 {
        let sockets_left = self.sockets_max.saturating_sub(self.sockets.load(Relaxed));
        (self.used() + queued).max(SOCKETS_AMPLE.saturating_sub(sockets_left) * (capacity / SOCKETS_AMPLE))
    }

    pub fn remove_unused_accounts(&self) {
        self.accounts.lock().retain(|_, bytes| Arc::strong_count(bytes) > 1);
    }

    pub fn used_by_namespace(&self) -> Vec<(Arc<str>, u64)> {
        let all = self.accounts.lock();
        let namespaces = all.iter().filter(|(account, _)| account.backend.is_none() && account.client.is_none());
        namespaces.map(|(account, bytes)| (account.namespace.clone(), bytes.load(Relaxed))).collect()
    }
}

impl Payer {
    /// Checks that the holder may start a request or tunnel.
    pub fn admit(&self) -> Result<(), Failure> {
        self.check(1)
    }

    /// Checks that the holder may buffer more data. Transfers continue well after new requests are refused.
    pub fn admit_data(&self) -> Result<(), Failure> {
        self.check(4)
    }

    fn check(&self, leniency: u64) -> Result<(), Failure> {
        let free = self.budget.free().saturating_mul(leniency).max(self.budget.fraction(GUARANTEED));
        let fits = self.accounts.iter().zip(MULTIPLES).all(|(bytes, multiple)| bytes.load(Relaxed) / multiple <= free);
        if fits { Ok(()) } else { Err(Failure::Overloaded) }
    }

    pub fn reserve(self: &Arc<Self>, bytes: usize) -> Reservation {
        let mut reservation = Reservation { payer: self.clone(), bytes: 0 };
        reservation.resize(bytes);
        reservation
    }

    pub fn record_delivery(&self) {
        self.totals.deliveries.fetch_add(1, Relaxed);
    }
}

impl Reservation {
    /// Returns whether it grew.
    pub fn resize(&mut self, bytes: usize) -> bool {
        let old = std::mem::replace(&mut self.bytes, bytes as u64);
        let Payer { budget, totals, accounts, .. } = &*self.payer;
        if self.bytes != old {
            for counter in accounts.iter().map(|bytes| &**bytes).chain([&budget.used, &totals.reserved]) {
                counter.fetch_add(self.bytes.wrapping_sub(old), Relaxed);
            }
        }
        if self.bytes > old && budget.is_below(SCARCE) {
            budget.scarce.notify_one();
        }
        self.bytes > old
    }
}

impl Drop for Reservation {
    fn drop(&mut self) {
        self.resize(0);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn payer(budget: &Arc<Budget>, namespace: &str, backend: &str, client: u8) -> Arc<Payer> {
        budget.payer(Holder::new(namespace.into(), backend.into(), [192, 0, 2, client].into()), Arc::default())
    }

    #[test]
    fn greedy_holder_leaves_room_for_its_neighbors() {
        for (backends, clients, neighbor) in [
            (1, 1, ("a", "0", 99)),
            (1, 1, ("a", "x", 0)),
            (8, 1, ("a", "0", 99)),
            (1, 25, ("a", "x", 0)),
            (8, 25, ("b", "0", 0)),
        ] {
            let (budget, mut held) = (Budget::new(100 << 20, u64::MAX), Vec::new());
            for (backend, client) in (0..backends).cycle().zip((0..clients).cycle()).take(2000) {
                let greedy = payer(&budget, "a", &backend.to_string(), client);
                held.extend(greedy.admit().map(|()| greedy.reserve(64 << 10)));
            }
            assert!(budget.used() > 90 << 20 && !budget.is_below(CRITICAL));
            assert_eq!(held[0].payer.admit_data(), Ok(()));
            assert_eq!(payer(&budget, neighbor.0, neighbor.1, neighbor.2).admit(), Ok(()), "{neighbor:?}");
            held.clear();
            budget.remove_unused_accounts();
            assert_eq!((budget.used(), budget.accounts.lock().len()), (0, 0));
        }
    }

    #[test]
    fn last_file_descriptors_are_kept_for_small_holders() {
        let budget = Budget::new(100 << 20, 4096);
        let held = payer(&budget, "a", "web", 1).reserve(50 << 20);
        budget.sockets.store(4036, Relaxed);
        assert_eq!((held.payer.admit(), payer(&budget, "b", "web", 1).admit()), (Err(Failure::Overloaded), Ok(())));
    }
}

//! One budget, divided into pools by purpose. An account may use half of what the other accounts leave of a pool.

use std::{
    collections::HashMap,
    fmt,
    net::IpAddr,
    sync::{
        Arc, Weak,
        atomic::{AtomicUsize, Ordering::Relaxed},
    },
};

use parking_lot::Mutex;
use tokio::sync::Notify;

use crate::{
    RequestContext,
    status_error::StatusError,
    user::{Tenant, is_anonymous},
};

const POOLS: usize = Pool::ALL.len();
/// A smaller machine gets the budget of this one, since less could not serve a list.
const MEMORY_BYTES_MIN: usize = 256 << 20;

/// A request waits for `Work` only while it has none, and `Responses` depends only on clients, so waits cannot form a cycle.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Pool {
    /// Connections whose user is not known yet.
    NewConnections,
    /// Large receive windows, which are optional.
    Windows,
    /// Takes the place of `Requests` and `Responses` for addresses, of which one client can have many.
    Anonymous,
    /// Connections, streams, headers and bodies. Nothing waits for it: an unread body blocks the other streams of its connection.
    Requests,
    /// Objects while they are parsed, patched or read from the store.
    Work,
    /// Encoded responses until the client has accepted them.
    Responses,
}

impl Pool {
    pub const ALL: [Self; 6] =
        [Self::NewConnections, Self::Windows, Self::Anonymous, Self::Requests, Self::Work, Self::Responses];

    /// Its label in metrics.
    pub fn name(self) -> &'static str {
        match self {
            Self::NewConnections => "new_connections",
            Self::Windows => "windows",
            Self::Anonymous => "anonymous",
            Self::Requests => "requests",
            Self::Work => "work",
            Self::Responses => "responses",
        }
    }

    /// Together the pools have half of the memory.
    fn sixty_fourths(self) -> usize {
        match self {
            Self::Windows => 1,
            Self::Anonymous => 2,
            Self::NewConnections | Self::Responses => 3,
            Self::Requests => 10,
            Self::Work => 13,
        }
    }
}

/// Who is charged.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Owner {
    Tenant(Tenant),
    /// An unauthenticated client.
    Address(IpAddr),
}

impl Owner {
    /// `None` for administrators and the cluster's own components. `login` is `None` if authentication has failed.
    pub fn of(login: Option<&RequestContext>, address: IpAddr) -> Option<Self> {
        match login.filter(|user| !is_anonymous(user)) {
            Some(user) => Tenant::of(user).map(Self::Tenant),
            None => Some(Self::Address(address)),
        }
    }
}

impl fmt::Display for Owner {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Tenant(Tenant::User(name)) => write!(f, "user {name:?}"),
            Self::Tenant(Tenant::Namespace(name)) => write!(f, "namespace {name:?}"),
            Self::Address(address) => write!(f, "unauthenticated client {address}"),
        }
    }
}

pub struct Budget {
    memory_bytes: usize,
    used: Mutex<[usize; POOLS]>,
    released: [Notify; POOLS],
    accounts: Mutex<HashMap<Owner, Weak<Account>>>,
}

impl Budget {
    /// The budget of a process that may use `memory_bytes` in total.
    pub fn new(memory_bytes: usize) -> Arc<Self> {
        let (used, released, accounts) = Default::default();
        Arc::new(Self { memory_bytes: memory_bytes.max(MEMORY_BYTES_MIN), used, released, accounts })
    }

    pub fn capacity(&self, pool: Pool) -> usize {
        self.memory_bytes / 64 * pool.sixty_fourths()
    }

    pub fn used(&self, pool: Pool) -> usize {
        self.used.lock()[pool as usize]
    }

    pub fn account(self: &Arc<Self>, owner: Owner) -> Arc<Account> {
        let mut accounts = self.accounts.lock();
        if let Some(account) = accounts.get(&owner).and_then(Weak::upgrade) {
            return account;
        }
        let (used, queues) = Default::default();
        let account = Arc::new(Account { budget: self.clone(), owner: owner.clone(), used, queues });
        accounts.insert(owner, Arc::downgrade(&account));
        account
    }
}

/// The usage of one [`Owner`]. It exists as long as something refers to it.
pub struct Account {
    budget: Arc<Budget>,
    owner: Owner,
    /// Changed only under the lock of [`Budget::used`].
    used: [AtomicUsize; POOLS],
    /// Its requests wait in order, so that small ones do not starve a large one.
    queues: [tokio::sync::Mutex<()>; POOLS],
}

impl Account {
    pub fn owner(&self) -> &Owner {
        &self.owner
    }

    /// Its share while nobody else uses the pool.
    pub fn share_max(&self, pool: Pool) -> usize {
        self.budget.capacity(pool) / 2
    }

    /// An empty reservation.
    pub fn reservation(self: &Arc<Self>, pool: Pool) -> Reservation {
        let pool = match (&self.owner, pool) {
            (Owner::Address(_), Pool::Requests | Pool::Responses) => Pool::Anonymous,
            _ => pool,
        };
        Reservation { account: self.clone(), pool, bytes: 0 }
    }

    /// Waits until the share has room. The caller sets the deadline.
    pub async fn reserve(self: &Arc<Self>, pool: Pool, bytes: usize) -> Reservation {
        let mut reservation = self.reservation(pool);
        let pool = reservation.pool as usize;
        let _turn = self.queues[pool].lock().await;
        loop {
            let released = self.budget.released[pool].notified();
            if reservation.try_grow(bytes) {
                return reservation;
            }
            released.await;
        }
    }

    /// 429
    pub fn exhausted(&self, pool: Pool) -> StatusError {
        let remedy = match pool {
            Pool::Responses => "Read or cancel pending responses",
            Pool::Work => "Send fewer large requests at once",
            _ => "Close connections and watches, or send fewer requests at once",
        };
        let message = format!(
            "Too many requests: {} has used its share of the API server's memory. {remedy}, and try again.",
            self.owner
        );
        StatusError::too_many_requests(message, 1)
    }
}

impl Drop for Account {
    fn drop(&mut self) {
        let mut accounts = self.budget.accounts.lock();
        // A new account may have replaced this one already.
        if accounts.get(&self.owner).is_some_and(|account| account.strong_count() == 0) {
            accounts.remove(&self.owner);
        }
    }
}

/// Bytes of one pool, released on drop.
pub struct Reservation {
    account: Arc<Account>,
    pool: Pool,
    bytes: usize,
}

impl Reservation {
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    pub fn account(&self) -> &Arc<Account> {
        &self.account
    }

    /// Grows within the share. An account's only reservation may overdraw, so that the largest request needs no idle server.
    #[must_use]
    pub fn try_grow(&mut self, bytes: usize) -> bool {
        let before = self.bytes;
        self.grow(bytes, |own, left| if own == before { overdraft(left) } else { left / 2 })
    }

    /// Grows a little beyond the share: to send a rejection, or to finish work that cannot wait.
    #[must_use]
    pub fn try_overdraw(&mut self, bytes: usize) -> bool {
        self.grow(bytes, |_, left| overdraft(left))
    }

    /// Counts memory that is allocated already. Later reservations wait or fail until it is released.
    pub fn charge(&mut self, bytes: usize) {
        self.grow(bytes, |_, _| usize::MAX);
    }

    /// `limit` gets the account's usage, and the bytes that the other accounts leave.
    fn grow(&mut self, bytes: usize, limit: impl FnOnce(usize, usize) -> usize) -> bool {
        let (Account { budget, used: own, .. }, pool) = (&*self.account, self.pool as usize);
        let mut used = budget.used.lock();
        let before = own[pool].load(Relaxed);
        let left = budget.capacity(self.pool).saturating_sub(used[pool] - before);
        if before.saturating_add(bytes) > limit(before, left) {
            return false;
        }
        own[pool].fetch_add(bytes, Relaxed);
        used[pool] += bytes;
        self.bytes += bytes;
        true
    }
}

fn overdraft(left: usize) -> usize {
    left / 4 * 3
}

impl Drop for Reservation {
    fn drop(&mut self) {
        if self.bytes == 0 {
            return;
        }
        let (Account { budget, used: own, .. }, pool) = (&*self.account, self.pool as usize);
        let mut used = budget.used.lock();
        own[pool].fetch_sub(self.bytes, Relaxed);
        used[pool] -= self.bytes;
        drop(used);
        budget.released[pool].notify_waiters();
    }
}

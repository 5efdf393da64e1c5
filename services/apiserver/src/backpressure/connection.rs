//! A connection is charged to its address until it carries an authenticated request, and then to that user's tenant.
//!
//! A token is unknown when its connection is accepted, and many clients can share an address. So a new connection is never
//! rejected: it replaces the oldest unauthenticated connection of the address that has the most.

use std::{
    cmp::Reverse,
    collections::{BTreeMap, HashMap},
    net::IpAddr,
    sync::{
        Arc, OnceLock,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
};

use apiserver_request::{
    RequestContext,
    memory::{Account, Budget, Owner, Pool, RequestMemory, Reservation},
    status_error::Result,
};
use parking_lot::Mutex;
use tokio_util::sync::CancellationToken;

use super::response::Unsent;

const UNAUTHENTICATED_MAX: usize = 16_384;
/// As many as the pods of a node may have through its proxy.
const UNAUTHENTICATED_PER_ADDRESS_MAX: usize = 2048;
/// The buffers of TLS and HTTP, and the window of [`Limits::SMALL`].
const CONNECTION_BYTES: usize = 192 << 10;
/// So many requests may present their token even if their address has used up its share.
const FIRST_REQUESTS: u64 = 4;

/// What a client may make the server buffer.
#[derive(Clone, Copy)]
pub(crate) struct Limits {
    pub window_bytes: u32,
    pub streams: u32,
    pub http1_buffer_bytes: usize,
    pub send_buffer_bytes: usize,
}

impl Limits {
    /// For administrators and components with a certificate.
    pub const FULL: Self =
        Self { window_bytes: 4 << 20, streams: 1000, http1_buffer_bytes: 408 << 10, send_buffer_bytes: 400 << 10 };
    const LARGE: Self = Self { window_bytes: 1 << 20, send_buffer_bytes: 128 << 10, ..Self::FULL };
    /// When [`Pool::Windows`] has no room.
    const SMALL: Self = Self { window_bytes: 128 << 10, streams: 250, http1_buffer_bytes: 96 << 10, ..Self::LARGE };
}

/// The limited connections of one port.
pub(crate) struct Connections {
    budget: Arc<Budget>,
    next_id: AtomicU64,
    unauthenticated: Mutex<Unauthenticated>,
}

#[derive(Default)]
struct Unauthenticated {
    by_address: HashMap<IpAddr, BTreeMap<u64, CancellationToken>>,
    count: usize,
}

impl Unauthenticated {
    fn remove(&mut self, address: IpAddr, id: u64) -> Option<CancellationToken> {
        let open = self.by_address.get_mut(&address)?;
        let evicted = open.remove(&id)?;
        if open.is_empty() {
            self.by_address.remove(&address);
        }
        self.count -= 1;
        Some(evicted)
    }

    fn insert(&mut self, address: IpAddr, id: u64, evicted: CancellationToken, count_max: usize) {
        let open = self.by_address.entry(address).or_default();
        open.insert(id, evicted);
        self.count += 1;
        if open.len() <= UNAUTHENTICATED_PER_ADDRESS_MAX && self.count <= count_max {
            return;
        }
        let addresses = self.by_address.iter();
        let oldest =
            addresses.filter_map(|(address, open)| Some((open.len(), Reverse(*open.keys().next()?), *address)));
        if let Some(evicted) = oldest.max().and_then(|(_, Reverse(id), address)| self.remove(address, id)) {
            evicted.cancel();
        }
    }
}

impl Connections {
    pub fn new(budget: Arc<Budget>) -> Arc<Self> {
        Arc::new(Self { budget, next_id: AtomicU64::new(0), unauthenticated: Mutex::default() })
    }

    /// `None` if `connected`, the user of the connection's certificate, has no limits.
    pub fn admit(self: &Arc<Self>, connected: &RequestContext, address: IpAddr) -> Option<Arc<Connection>> {
        let account = self.budget.account(Owner::of(Some(connected), address)?);
        let (id, evicted) = (self.next_id.fetch_add(1, Relaxed), CancellationToken::new());
        let count_max = UNAUTHENTICATED_MAX.min(self.budget.capacity(Pool::NewConnections) / CONNECTION_BYTES);
        self.unauthenticated.lock().insert(address, id, evicted.clone(), count_max);
        let (mut buffers, mut window) = (account.reservation(Pool::NewConnections), account.reservation(Pool::Windows));
        buffers.charge(CONNECTION_BYTES);
        let connection = Connection {
            limits: if window.try_grow(Limits::LARGE.window_bytes as usize) { Limits::LARGE } else { Limits::SMALL },
            unsent: Arc::default(),
            session: OnceLock::new(),
            evicted,
            all: self.clone(),
            address,
            id,
            requests: AtomicU64::new(0),
            payer: Mutex::new(Payer::Unknown(buffers)),
            _window: window,
        };
        if matches!(account.owner(), Owner::Tenant(_)) {
            // If this fails, the first request tries again and reports the error.
            let _ = connection.authenticated(Some(&account));
        }
        Some(Arc::new(connection))
    }
}

pub(crate) struct Connection {
    pub limits: Limits,
    pub unsent: Arc<Unsent>,
    /// The request that has upgraded the connection.
    pub session: OnceLock<RequestMemory>,
    evicted: CancellationToken,
    all: Arc<Connections>,
    address: IpAddr,
    id: u64,
    requests: AtomicU64,
    payer: Mutex<Payer>,
    _window: Reservation,
}

enum Payer {
    Unknown(Reservation),
    Tenant(Reservation),
    Exempt,
}

impl Connection {
    /// Reserves a stream while its request is being authenticated.
    ///
    /// # Errors
    /// 429.
    pub fn open_stream(&self, bytes: usize) -> Result<Option<Reservation>> {
        let payer = self.payer.lock();
        let (Payer::Unknown(buffers) | Payer::Tenant(buffers)) = &*payer else { return Ok(None) };
        let mut stream = buffers.account().reservation(Pool::Requests);
        let is_early = self.requests.fetch_add(1, Relaxed) < FIRST_REQUESTS;
        if stream.try_overdraw(bytes) || is_early {
            return Ok(Some(stream));
        }
        Err(buffers.account().exhausted(Pool::Requests))
    }

    /// Charges the connection to its first authenticated user; `None` is a user without limits.
    ///
    /// # Errors
    /// 429. The connection then still counts as unauthenticated.
    pub fn authenticated(&self, account: Option<&Arc<Account>>) -> Result<()> {
        let mut payer = self.payer.lock();
        if !matches!(*payer, Payer::Unknown(_)) {
            return Ok(());
        }
        *payer = match account {
            None => Payer::Exempt,
            Some(account) if matches!(account.owner(), Owner::Address(_)) => return Ok(()),
            Some(account) => {
                let mut buffers = account.reservation(Pool::Requests);
                if !buffers.try_grow(CONNECTION_BYTES) {
                    return Err(account.exhausted(Pool::Requests));
                }
                Payer::Tenant(buffers)
            }
        };
        self.all.unauthenticated.lock().remove(self.address, self.id);
        Ok(())
    }

    /// Waits until the connection must be closed, and returns the reason.
    pub async fn closed(self: Arc<Self>) -> &'static str {
        tokio::select! {
            biased;
            () = self.evicted.cancelled() => "too many unauthenticated connections",
            () = self.unsent.stalled() => "the client stopped reading a response",
        }
    }
}

impl Drop for Connection {
    fn drop(&mut self) {
        self.all.unauthenticated.lock().remove(self.address, self.id);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn new_connection_evicts_the_oldest_unauthenticated_one_of_the_busiest_address() {
        let all = Connections::new(Budget::new(512 << 20));
        let connect = |host| all.admit(&RequestContext::anonymous(), [192, 0, 2, host].into()).unwrap();
        let (other, known) = (connect(1), connect(2));
        known.authenticated(None).unwrap();
        let greedy = Vec::from_iter((0..1000).map(|_| connect(2)));
        assert_eq!(greedy.iter().position(|connection| !connection.evicted.is_cancelled()), Some(1000 - 127));
        assert!(!other.evicted.is_cancelled() && !known.evicted.is_cancelled());
        drop((other, known, greedy));
        assert!(all.unauthenticated.lock().by_address.is_empty());
    }
}

//! Tracks client connections, and decides which to close. One periodic sweep replaces timers on the request path.

use std::{
    future::poll_fn,
    net::IpAddr,
    sync::{
        Arc, Weak,
        atomic::{AtomicU8, Ordering},
    },
    task::Poll,
    time::{Duration, Instant},
};

use futures::task::AtomicWaker;
use parking_lot::Mutex;

use crate::{
    budget::{Budget, EXHAUSTED, Holder, Payer, Reservation},
    eviction::{Candidate, Shortfall, State, victims},
    limits::{HTTP2_BYTES, Timeouts},
    meter::{Meter, Meters},
};

/// A connection may cancel 100 requests per second, in bursts of 500.
const CANCELLATION_COST: Duration = Duration::from_millis(10);
const CANCELLATION_DEBT_MAX: Duration = Duration::from_secs(5);
/// Time for a new client to send its request before it can be evicted, and for an idle one to react to a shutdown.
const GRACE: Duration = Duration::from_secs(2);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Close {
    /// After the requests in flight.
    Gracefully = 1,
    Now = 2,
}

pub struct Connection {
    pub peer: IpAddr,
    usage: Mutex<Usage>,
    close: AtomicU8,
    waker: AtomicWaker,
    /// The payer of the latest request, which also pays for the socket.
    payer: Mutex<Arc<Payer>>,
    pub meter: Arc<Meter>,
}

#[derive(Clone, Copy)]
struct Usage {
    /// When a request last started, ended, or transferred data. Partial headers and pings do not count.
    progress: Instant,
    activities: u32,
    /// Bodies that are waiting for the client.
    blocked: u32,
    is_new: bool,
    is_http2: bool,
    cancellations_paid: Instant,
}

/// A request, upload or tunnel in flight.
pub struct Activity {
    connection: Arc<Connection>,
    pub reservation: Reservation,
    is_blocked: bool,
}

impl Connection {
    pub fn new(peer: IpAddr, budget: &Arc<Budget>, meters: &Meters) -> Arc<Self> {
        let (now, payer) = (Instant::now(), budget.payer(Holder::unrouted(peer), Arc::default()));
        let usage =
            Usage { progress: now, activities: 0, blocked: 0, is_new: true, is_http2: false, cancellations_paid: now };
        Arc::new(Self {
            peer,
            usage: Mutex::new(usage),
            close: AtomicU8::new(0),
            waker: AtomicWaker::new(),
            meter: meters.open(&payer),
            payer: Mutex::new(payer),
        })
    }

    pub fn payer(&self) -> Arc<Payer> {
        self.payer.lock().clone()
    }

    /// Charges the connection and its next activities to `holder`.
    pub fn assign(&self, holder: Holder) -> Arc<Payer> {
        let mut payer = self.payer.lock();
        if payer.holder != holder {
            *payer = payer.budget.payer(holder, payer.totals.clone());
            self.meter.assign(Some(&payer));
        }
        payer.clone()
    }

    pub fn begin(self: &Arc<Self>, bytes: usize) -> Activity {
        let payer = self.payer();
        payer.record_delivery();
        let mut usage = self.usage.lock();
        // Even refusals take memory until the client reads them.
        if usage.is_http2 && payer.budget.is_below(EXHAUSTED) && payer.admit_data().is_err() {
            self.close(Close::Now);
        }
        usage.activities += 1;
        usage.is_new = false;
        usage.progress = Instant::now();
        Activity { connection: self.clone(), reservation: payer.reserve(bytes), is_blocked: false }
    }

    pub fn set_http2(&self) {
        self.usage.lock().is_http2 = true;
        self.meter.add_protocol(HTTP2_BYTES);
    }

    pub fn record_progress(&self) {
        self.usage.lock().progress = Instant::now();
    }

    /// Closes a connection that cancels too many requests, each of which costs a backend connection.
    pub fn record_cancellation(&self) {
        let (mut usage, now) = (self.usage.lock(), Instant::now());
        usage.cancellations_paid = usage.cancellations_paid.max(now) + CANCELLATION_COST;
        if usage.cancellations_paid > now + CANCELLATION_DEBT_MAX {
            self.close(Close::Now);
        }
    }

    pub fn close(&self, how: Close) {
        self.close.fetch_max(how as u8, Ordering::AcqRel);
        self.waker.wake();
    }

    pub fn must_close(&self, how: Close) -> bool {
        self.close.load(Ordering::Acquire) >= how as u8
    }

    /// Completes on [`Close::Now`], and wakes the task on [`Close::Gracefully`]. Only for the connection's own task.
    pub async fn aborted(&self) {
        poll_fn(|context| {
            self.waker.register(context.waker());
            if self.must_close(Close::Now) { Poll::Ready(()) } else { Poll::Pending }
        })
        .await;
    }
}

impl Activity {
    /// Records whether the next step is up to the client. A change counts as progress.
    pub fn set_blocked(&mut self, is_blocked: bool) {
        if std::mem::replace(&mut self.is_blocked, is_blocked) != is_blocked {
            let mut usage = self.connection.usage.lock();
            usage.blocked = if is_blocked { usage.blocked + 1 } else { usage.blocked - 1 };
            usage.progress = Instant::now();
        }
    }

    pub fn record_progress(&self) {
        self.connection.record_progress();
    }
}

impl Drop for Activity {
    fn drop(&mut self) {
        let mut usage = self.connection.usage.lock();
        usage.activities -= 1;
        usage.blocked -= u32::from(self.is_blocked);
        usage.progress = Instant::now();
    }
}

#[derive(Default)]
pub struct Connections(Mutex<Vec<Weak<Connection>>>);

impl Connections {
    pub fn insert(&self, connection: &Arc<Connection>) {
        self.0.lock().push(Arc::downgrade(connection));
    }

    pub fn open(&self) -> Vec<Arc<Connection>> {
        let mut all = self.0.lock();
        all.retain(|connection| connection.strong_count() > 0);
        all.iter().filter_map(Weak::upgrade).collect()
    }

    /// Closes expired connections, and evicts others if memory is scarce. Returns the number of evictions.
    pub fn sweep(&self, timeouts: &Timeouts, mut shortfall: Shortfall, is_draining: bool) -> usize {
        let (open, now) = (self.open(), Instant::now());
        let (mut remaining, mut candidates) = (Vec::new(), Vec::new());
        for connection in &open {
            let usage = *connection.usage.lock();
            if let Some(how) = expiry(&usage, timeouts, is_draining, now) {
                connection.close(how);
            }
            let payer = connection.payer();
            let bytes = payer.totals.reserved.load(Ordering::Relaxed) + payer.totals.queued.swap(0, Ordering::Relaxed);
            if connection.must_close(Close::Now) {
                shortfall.scarce = shortfall.scarce.saturating_sub(bytes);
                shortfall.critical = shortfall.critical.saturating_sub(bytes);
            } else if shortfall.scarce > 0 {
                remaining.push(connection);
                candidates.push(Candidate {
                    holder: payer.holder.clone(),
                    bytes,
                    progress: usage.progress,
                    state: usage.state(now),
                });
            }
        }
        let victims = victims(&candidates, shortfall);
        for &index in &victims {
            remaining[index].close(Close::Now);
        }
        victims.len()
    }
}

impl Usage {
    fn state(&self, now: Instant) -> State {
        match self {
            _ if now <= self.progress + GRACE => State::Active,
            Self { activities: 0, .. } => State::Idle,
            Self { blocked: 0, .. } => State::Active,
            _ => State::Stalled,
        }
    }
}

fn expiry(usage: &Usage, timeouts: &Timeouts, is_draining: bool, now: Instant) -> Option<Close> {
    let quiet = now.saturating_duration_since(usage.progress);
    let limit = match usage {
        Usage { is_new: true, .. } => timeouts.first_request,
        Usage { activities: 0, .. } => timeouts.idle + GRACE,
        Usage { blocked: 0, .. } => timeouts.silent,
        _ => timeouts.stalled,
    };
    if quiet > limit {
        return Some(Close::Now);
    }
    // Closing an HTTP/1 connection races with its next request, so a busy one is closed by a response header instead.
    let idle = if is_draining { timeouts.idle_draining } else { timeouts.idle };
    let is_idle = !usage.is_new && usage.activities == 0 && quiet > idle;
    (is_idle || is_draining && usage.is_http2).then_some(Close::Gracefully)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn burst_of_cancellations_closes_the_connection() {
        let connection = Connection::new([192, 0, 2, 1].into(), &Budget::new(1 << 20, u64::MAX), &Meters::default());
        (0..500).for_each(|_| connection.record_cancellation());
        assert!(!connection.must_close(Close::Now));
        (0..10_000).for_each(|_| connection.record_cancellation());
        assert!(connection.must_close(Close::Now));
    }
}

//! Tells a failed machine from a slow backend, and resets the connections to the former. See docs/design/0102.
//!
//! A live machine's kernel acknowledges packets however busy the application is.

use std::{
    collections::{HashMap, HashSet},
    net::SocketAddr,
    os::fd::{AsRawFd, BorrowedFd},
    sync::Arc,
    time::{Duration, Instant},
};

use parking_lot::Mutex;
use socket2::{SockRef, TcpKeepalive};
use tokio::sync::watch;

use crate::{
    config::Config,
    meter::{Meter, Meters},
};

/// Sweeps are more frequent while memory is scarce.
const INTERVAL_MIN: Duration = Duration::from_millis(400);
/// How many connections to a quiet endpoint send keepalive probes.
const PROBING_MAX: usize = 4;
const UNANSWERED_MIN: u8 = 3;
/// After this time, requests that can use another endpoint do so.
const ENDPOINT_SILENCE: Duration = Duration::from_secs(2);
/// All other requests, and tunnels, wait for a brief outage to end.
const RESET_SILENCE: Duration = Duration::from_secs(15);
/// For one connection to an endpoint whose other connections work.
const CONNECTION_SILENCE: Duration = Duration::from_mins(1);

#[derive(Default)]
pub struct Liveness {
    checked: Mutex<Option<Instant>>,
    silent: watch::Sender<HashSet<SocketAddr>>,
}

/// The kernel's view of an established connection.
#[derive(Clone, Copy)]
struct Sample {
    /// The time since the peer's last packet.
    silence: Duration,
    /// Consecutive probes and retransmissions.
    unanswered: u8,
}

impl Sample {
    /// Silence alone proves nothing, because the probes of a closed window back off to minutes.
    fn exceeds(self, limit: Duration) -> bool {
        self.silence >= limit && self.unanswered >= UNANSWERED_MIN
    }

    fn merge(self, other: Self) -> Self {
        Self { silence: self.silence.min(other.silence), unanswered: self.unanswered.max(other.unanswered) }
    }
}

impl Liveness {
    /// Completes when the endpoint is silent, and `can_leave` is true.
    pub async fn until_silent(&self, address: SocketAddr, can_leave: impl Fn() -> bool) {
        let mut silent = self.silent.subscribe();
        loop {
            let is_silent = silent.borrow_and_update().contains(&address);
            if (is_silent && can_leave()) || silent.changed().await.is_err() {
                return;
            }
        }
    }

    pub fn check(&self, meters: &Meters, config: &Config) {
        if self.checked.lock().is_some_and(|time| time.elapsed() < INTERVAL_MIN) {
            return;
        }
        *self.checked.lock() = Some(Instant::now());
        let mut endpoints: HashMap<SocketAddr, Vec<(Arc<Meter>, Sample)>> = HashMap::new();
        for meter in meters.all() {
            if let Some(address) = meter.endpoint.get().copied()
                && let Some(found) = meter.with_socket(sample).flatten()
            {
                endpoints.entry(address).or_default().push((meter, found));
            }
        }
        let (mut silent, mut broken) = (HashSet::new(), Vec::new());
        for (address, connections) in endpoints {
            let Some(all) = connections.iter().map(|(_, own)| *own).reduce(Sample::merge) else { continue };
            if all.exceeds(ENDPOINT_SILENCE) {
                silent.insert(address);
            }
            for (index, (meter, own)) in connections.into_iter().enumerate() {
                if all.exceeds(RESET_SILENCE) || own.exceeds(CONNECTION_SILENCE) {
                    broken.push(meter);
                } else if index < PROBING_MAX && all.silence >= INTERVAL_MIN {
                    meter.with_socket(probe);
                }
            }
        }
        // This comes first, so that retries avoid the machine's other endpoints too.
        if !silent.is_empty() {
            let all = config.backends.values().flat_map(|backend| &backend.endpoints);
            for endpoint in all.filter(|endpoint| silent.contains(&endpoint.address)) {
                endpoint.record_failure();
            }
        }
        self.silent.send_if_modified(|known| std::mem::replace(known, silent) != *known);
        for meter in broken {
            meter.with_socket(reset);
        }
    }
}

/// Reads the start of Linux's `struct tcp_info`.
#[allow(unsafe_code, reason = "the kernel writes at most `length` bytes, which is the size of the array")]
fn sample(socket: BorrowedFd<'_>) -> Option<Sample> {
    const ESTABLISHED: u8 = 1;
    let mut words = [0_u32; 15];
    let mut length = size_of_val(&words) as libc::socklen_t;
    let buffer = words.as_mut_ptr().cast();
    unsafe { libc::getsockopt(socket.as_raw_fd(), libc::IPPROTO_TCP, libc::TCP_INFO, buffer, &raw mut length) };
    let [first, .., last_sent_ms, _, last_data_ms, last_ack_ms] = words;
    let [state, _, retransmits, probes] = first.to_ne_bytes();
    // A peer that is short of memory discards retransmissions, but answers them.
    let retransmits = if last_sent_ms < last_ack_ms { retransmits } else { 0 };
    let silence = Duration::from_millis(last_data_ms.min(last_ack_ms).into());
    (state == ESTABLISHED).then_some(Sample { silence, unanswered: retransmits.saturating_add(probes) })
}

/// Sends a keepalive probe after each second of silence, and immediately if that second has already passed.
fn probe(socket: BorrowedFd<'_>) {
    let second = Duration::from_secs(1);
    let keepalive = TcpKeepalive::new().with_time(second).with_interval(second).with_retries(120);
    let _ = SockRef::from(&socket).set_tcp_keepalive(&keepalive);
}

/// Unlike `shutdown`, this discards unsent data, and cannot be mistaken for the end of a response.
pub fn reset(socket: BorrowedFd<'_>) {
    let _ = rustix::net::connect_unspec(socket);
}

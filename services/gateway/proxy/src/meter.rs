//! Charges a socket to its current user: its buffers by what it has read, and its queues as the kernel reports them.

use std::{
    io::{self, IoSlice},
    net::SocketAddr,
    os::fd::{AsRawFd, BorrowedFd, RawFd},
    pin::Pin,
    sync::{Arc, OnceLock, Weak, atomic::Ordering::Relaxed},
    task::{Context, Poll},
};

use parking_lot::Mutex;
use tokio::{
    io::{AsyncRead, AsyncWrite, ReadBuf},
    net::TcpStream,
};

use crate::{
    budget::{Budget, Payer, Reservation},
    failure::Failure,
    limits::{BUFFER_BYTES, HTTP_BYTES, SOCKET_BYTES},
};

/// Messages up to this size are covered by [`HTTP_BYTES`].
const SMALL_MESSAGE_BYTES: usize = 4096;

#[derive(Default)]
pub struct Meters(Mutex<Vec<Weak<Meter>>>);

pub struct Meter {
    budget: Arc<Budget>,
    /// Set for a connection to a backend.
    pub endpoint: OnceLock<SocketAddr>,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    /// Set only while the socket is open.
    descriptor: Option<RawFd>,
    /// `None` while the socket is idle in a pool.
    reservation: Option<Reservation>,
    protocol_bytes: usize,
    is_shared: bool,
    /// What was read since the payer's count of deliveries last changed.
    undelivered: usize,
    deliveries: u64,
    /// hyper's buffers keep the size of the largest message.
    undelivered_peak: usize,
}

pub struct Metered {
    stream: TcpStream,
    meter: Arc<Meter>,
}

impl Meters {
    pub fn open(&self, payer: &Arc<Payer>) -> Arc<Meter> {
        payer.budget.sockets.fetch_add(1, Relaxed);
        let meter =
            Arc::new(Meter { budget: payer.budget.clone(), endpoint: OnceLock::new(), state: Mutex::default() });
        meter.assign(Some(payer));
        self.0.lock().push(Arc::downgrade(&meter));
        meter
    }

    /// Oldest first.
    pub fn all(&self) -> Vec<Arc<Meter>> {
        let mut open = Vec::new();
        self.0.lock().retain(|meter| meter.upgrade().map(|meter| open.push(meter)).is_some());
        open
    }

    /// Adds the kernel's queues to the totals of their connections, and returns their sum.
    pub fn measure_queues(&self) -> u64 {
        let measure = |meter: Arc<Meter>| {
            let state = meter.state.lock();
            let bytes = state.descriptor.map_or(0, queued_bytes);
            if let Some(reservation) = &state.reservation {
                reservation.payer.totals.queued.fetch_add(bytes, Relaxed);
            }
            bytes
        };
        self.all().into_iter().map(measure).sum()
    }
}

/// The memory of a socket's receive and send queues, or 0 if the kernel does not report it.
#[allow(unsafe_code, reason = "the kernel writes at most `length` bytes, which is the size of the array")]
fn queued_bytes(descriptor: RawFd) -> u64 {
    const SO_MEMINFO: libc::c_int = 55;
    let mut values = [0_u32; libc::SK_MEMINFO_WMEM_QUEUED as usize + 1];
    let mut length = size_of_val(&values) as libc::socklen_t;
    unsafe { libc::getsockopt(descriptor, libc::SOL_SOCKET, SO_MEMINFO, values.as_mut_ptr().cast(), &raw mut length) };
    let [received, .., unsent] = values.map(u64::from);
    received + unsent
}

impl Meter {
    pub fn attach(self: &Arc<Self>, stream: TcpStream) -> Metered {
        self.state.lock().descriptor = Some(stream.as_raw_fd());
        Metered { stream, meter: self.clone() }
    }

    /// Returns `None` if the socket is not open.
    #[allow(unsafe_code, reason = "`Metered` clears the descriptor under this lock before it closes the socket")]
    pub fn with_socket<T>(&self, action: fn(BorrowedFd<'_>) -> T) -> Option<T> {
        let state = self.state.lock();
        state.descriptor.map(|descriptor| action(unsafe { BorrowedFd::borrow_raw(descriptor) }))
    }

    pub fn assign(&self, payer: Option<&Arc<Payer>>) {
        let mut state = self.state.lock();
        (state.reservation, state.undelivered) = (payer.map(|payer| payer.reserve(0)), 0);
        state.charge();
    }

    /// Adds the state of TLS or HTTP/2.
    pub fn add_protocol(&self, bytes: usize) {
        let mut state = self.state.lock();
        state.protocol_bytes += bytes;
        state.charge();
    }

    /// Marks a socket that also carries the requests of others, so that it never fails because of its payer.
    pub fn share(&self) {
        self.state.lock().is_shared = true;
    }

    fn record_read(&self, bytes: usize) -> Result<(), Failure> {
        let state = &mut *self.state.lock();
        let Some(reservation) = state.reservation.as_ref().filter(|_| !state.is_shared) else { return Ok(()) };
        let deliveries = reservation.payer.totals.deliveries.load(Relaxed);
        if std::mem::replace(&mut state.deliveries, deliveries) != deliveries {
            state.undelivered = 0;
        }
        state.undelivered = (state.undelivered + bytes).min(BUFFER_BYTES + SMALL_MESSAGE_BYTES);
        state.undelivered_peak = state.undelivered_peak.max(state.undelivered);
        state.charge().map_or(Ok(()), Payer::admit_data)
    }
}

impl State {
    /// Returns the payer if its reservation grew.
    fn charge(&mut self) -> Option<&Payer> {
        let reservation = self.reservation.as_mut()?;
        let buffers = if reservation.payer.totals.is_tunnel.load(Relaxed) && !self.is_shared {
            self.undelivered
        } else {
            // Buffers grow by doubling.
            HTTP_BYTES + 2 * self.undelivered_peak.saturating_sub(SMALL_MESSAGE_BYTES)
        };
        reservation.resize(SOCKET_BYTES + self.protocol_bytes + buffers).then_some(&*reservation.payer)
    }
}

impl Drop for Meter {
    fn drop(&mut self) {
        self.budget.sockets.fetch_sub(1, Relaxed);
    }
}

impl Metered {
    pub async fn peek(&self, buffer: &mut [u8]) -> io::Result<usize> {
        self.stream.peek(buffer).await
    }
}

impl Drop for Metered {
    fn drop(&mut self) {
        self.meter.state.lock().descriptor = None;
    }
}

impl AsyncRead for Metered {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let start = buffer.filled().len();
        let polled = Pin::new(&mut self.stream).poll_read(context, buffer);
        if let Err(failure) = self.meter.record_read(buffer.filled().len() - start) {
            buffer.set_filled(start);
            return Poll::Ready(Err(io::Error::other(failure)));
        }
        polled
    }
}

impl AsyncWrite for Metered {
    fn poll_write(mut self: Pin<&mut Self>, context: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write(context, bytes)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write_vectored(context, slices)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(context)
    }
}

//! One worker's connections to backends.

use std::{
    collections::HashMap,
    io,
    net::SocketAddr,
    sync::Arc,
    time::{Duration, Instant},
};

use bytes::Bytes;
use http::{Request, Response};
use http_body_util::combinators::UnsyncBoxBody;
use hyper::{
    body::Incoming,
    client::conn::{TrySendError, http1, http2},
};
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use parking_lot::Mutex;
use socket2::{SockRef, TcpKeepalive};
use tokio::{
    io::{AsyncRead, AsyncWrite},
    net::TcpStream,
};
use tokio_rustls::TlsConnector;

use crate::{
    budget::Payer,
    config::backend::Backend,
    failure::Failure,
    limits::{BACKEND_WINDOW_BYTES, BUFFER_BYTES, HEAD_BYTES_MAX, HTTP2_BYTES, STREAMS_MAX, TLS_BYTES},
    liveness,
    meter::Meter,
};

pub const IDLE_TIMEOUT: Duration = Duration::from_secs(30);
/// The kernel would grow it to megabytes, which stay in use when a fast client stops reading.
const RECEIVE_BUFFER_BYTES: usize = 128 * 1024;
/// How long an HTTP/2 backend may leave a ping unacknowledged.
const ACKNOWLEDGMENT_TIMEOUT: Duration = Duration::from_mins(1);
/// gRPC servers close a connection that pings more often than every five minutes.
const PING_INTERVAL: Duration = Duration::from_mins(6);

pub type RequestBody = UnsyncBoxBody<Bytes, Failure>;

pub trait Stream: AsyncRead + AsyncWrite + Send + Unpin {}
impl<S: AsyncRead + AsyncWrite + Send + Unpin> Stream for S {}

#[derive(Clone, Copy)]
pub struct ConnectTimeout {
    pub tcp: Duration,
    /// Includes the TLS handshake.
    pub total: Duration,
}

pub struct Pool {
    entries: Mutex<Entries>,
    count_max: usize,
}

#[derive(Default)]
struct Entries {
    /// Idle HTTP/1 connections, most recently used last, or shared HTTP/2 connections.
    by_key: HashMap<Key, Vec<(Sender, Instant)>, fnv::FnvBuildHasher>,
    count: usize,
}

#[derive(Clone, Copy, PartialEq, Eq, Hash)]
struct Key {
    address: SocketAddr,
    tls: Option<u64>,
    is_http2: bool,
}

enum Sender {
    Http1(http1::SendRequest<RequestBody>, Arc<Meter>),
    /// The reference count is one more than the number of streams.
    Http2(Arc<http2::SendRequest<RequestBody>>),
}

/// The right to send one request.
pub struct Lease {
    key: Key,
    sender: Sender,
}

impl Key {
    fn new(backend: &Backend, address: SocketAddr) -> Self {
        Self { address, tls: backend.tls.as_ref().map(|tls| tls.id), is_http2: backend.is_http2 }
    }
}

impl Pool {
    pub fn new(count_max: usize) -> Self {
        Self { entries: Mutex::default(), count_max }
    }

    /// An open connection. With HTTP/1, it has been idle for at most `idle_max`.
    pub fn take(
        &self,
        backend: &Backend,
        address: SocketAddr,
        idle_max: Duration,
        payer: &Arc<Payer>,
    ) -> Option<Lease> {
        let key = Key::new(backend, address);
        let Entries { by_key, count } = &mut *self.entries.lock();
        let senders = by_key.get_mut(&key)?;
        if key.is_http2 {
            return senders.iter_mut().find_map(|(sender, used)| match sender {
                Sender::Http2(shared) if !shared.is_closed() && Arc::strong_count(shared) <= STREAMS_MAX as usize => {
                    *used = Instant::now();
                    Some(Lease { key, sender: Sender::Http2(shared.clone()) })
                }
                _ => None,
            });
        }
        while let Some((sender, used)) = senders.pop() {
            *count -= 1;
            if let Sender::Http1(idle, meter) = &sender
                && idle.is_ready()
                && used.elapsed() < idle_max
            {
                meter.assign(Some(payer));
                return Some(Lease { key, sender });
            }
        }
        None
    }

    pub async fn connect(
        &self,
        backend: &Backend,
        address: SocketAddr,
        meter: Arc<Meter>,
        timeout: ConnectTimeout,
    ) -> Result<Lease, Failure> {
        let key = Key::new(backend, address);
        let stream = TokioIo::new(dial(backend, address, &meter, timeout).await?);
        if !key.is_http2 {
            let handshake = http1::Builder::new().max_buf_size(BUFFER_BYTES).handshake(stream);
            let (sender, connection) = handshake.await.map_err(|error| Failure::backend(&error))?;
            tokio::spawn(connection.with_upgrades());
            return Ok(Lease { key, sender: Sender::Http1(sender, meter) });
        }
        meter.share();
        meter.add_protocol(HTTP2_BYTES);
        // The connection's window covers all streams, so that a slow client does not block the others.
        let handshake = http2::Builder::new(TokioExecutor::new())
            .initial_stream_window_size(BACKEND_WINDOW_BYTES)
            .initial_connection_window_size(2 * STREAMS_MAX * BACKEND_WINDOW_BYTES)
            .timer(TokioTimer::new())
            .keep_alive_interval(PING_INTERVAL)
            .keep_alive_timeout(ACKNOWLEDGMENT_TIMEOUT)
            .max_header_list_size(HEAD_BYTES_MAX)
            .max_send_buf_size(BUFFER_BYTES)
            .handshake(stream);
        let (sender, connection) = handshake.await.map_err(|error| Failure::backend(&error))?;
        tokio::spawn(connection);
        let sender = Arc::new(sender);
        self.insert(key, Sender::Http2(sender.clone()));
        Ok(Lease { key, sender: Sender::Http2(sender) })
    }

    /// Takes a connection back after a complete response.
    pub fn release(&self, lease: Lease) {
        if let Sender::Http1(sender, meter) = &lease.sender
            && !sender.is_closed()
        {
            meter.assign(None);
            self.insert(lease.key, lease.sender);
        }
    }

    fn insert(&self, key: Key, sender: Sender) {
        let mut entries = self.entries.lock();
        if entries.count < self.count_max {
            entries.count += 1;
            entries.by_key.entry(key).or_default().push((sender, Instant::now()));
        }
    }

    /// Closes unused connections, sooner if the pool is nearly full. Returns how many remain.
    pub fn sweep(&self) -> usize {
        let Entries { by_key, count } = &mut *self.entries.lock();
        let idle_max = if *count > self.count_max / 4 * 3 { Duration::from_secs(1) } else { IDLE_TIMEOUT };
        by_key.retain(|_, senders| {
            senders.retain(|(sender, used)| match sender {
                Sender::Http1(sender, _) => !sender.is_closed() && used.elapsed() < idle_max,
                Sender::Http2(shared) => {
                    !shared.is_closed() && (used.elapsed() < idle_max || Arc::strong_count(shared) > 1)
                }
            });
            !senders.is_empty()
        });
        *count = by_key.values().map(Vec::len).sum();
        *count
    }
}

impl Lease {
    /// With HTTP/1, this keeps the kernel from delivering the request after it was repeated elsewhere.
    pub fn abandon(self) {
        if let Sender::Http1(_, meter) = &self.sender {
            meter.with_socket(liveness::reset);
        }
    }

    #[expect(clippy::result_large_err, reason = "the error returns the unsent request for a retry")]
    pub fn send(
        &mut self,
        request: Request<RequestBody>,
    ) -> impl Future<Output = Result<Response<Incoming>, TrySendError<Request<RequestBody>>>> {
        use futures::future::Either;
        match &mut self.sender {
            Sender::Http1(sender, _) => Either::Left(sender.try_send_request(request)),
            Sender::Http2(shared) => {
                let mut sender = (**shared).clone();
                Either::Right(Box::pin(async move { sender.try_send_request(request).await }))
            }
        }
    }
}

pub async fn dial(
    backend: &Backend,
    address: SocketAddr,
    meter: &Arc<Meter>,
    timeout: ConnectTimeout,
) -> Result<Box<dyn Stream>, Failure> {
    let connect = async {
        let stream = tokio::time::timeout(timeout.tcp, TcpStream::connect(address)).await??;
        meter.endpoint.get_or_init(|| address);
        configure(&SockRef::from(&stream))?;
        SockRef::from(&stream).set_recv_buffer_size(RECEIVE_BUFFER_BYTES)?;
        let stream = meter.attach(stream);
        let Some(tls) = &backend.tls else { return io::Result::<Box<dyn Stream>>::Ok(Box::new(stream)) };
        meter.add_protocol(TLS_BYTES);
        let name = tls.server_name.clone().unwrap_or_else(|| address.ip().into());
        let mut stream = TlsConnector::from(tls.config.clone()).connect(name, stream).await?;
        stream.get_mut().1.set_buffer_limit(Some(BUFFER_BYTES / 2));
        Ok(Box::new(stream))
    };
    let connected =
        tokio::time::timeout(timeout.total, connect).await.unwrap_or_else(|_| Err(io::ErrorKind::TimedOut.into()));
    connected.map_err(|error| Failure::backend(&error))
}

/// Detects peers that vanished, and keeps the kernel from queueing megabytes for a slow one.
pub fn configure(socket: &SockRef<'_>) -> io::Result<()> {
    let keepalive = TcpKeepalive::new().with_time(Duration::from_secs(30)).with_interval(Duration::from_secs(10));
    socket.set_tcp_nodelay(true)?;
    socket.set_tcp_notsent_lowat(32 * 1024)?;
    socket.set_tcp_keepalive(&keepalive)
}

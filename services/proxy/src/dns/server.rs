//! The DNS server: UDP and TCP around [`answer`].
//!
//! hickory's own server accepts any number of connections, and spawns a task for every datagram. Here queries for the
//! cluster's names are answered where they are received. Only forwarded queries wait, and their number is limited, in
//! total and per client.

use std::{
    io,
    net::{IpAddr, SocketAddr},
    panic::{AssertUnwindSafe, catch_unwind},
    sync::Arc,
    time::Duration,
};

use hickory_proto::op::{Message, Query};
use nix::sys::socket::{self, sockopt};
use process_runtime::shutdown::Shutdown;
use socket2::{Domain, Socket, Type};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::{TcpListener, TcpStream, UdpSocket},
    task::JoinSet,
};
use tracing::{debug, error};

use super::{
    caches::Caches,
    message::{self, Packet},
    slots::Slots,
    upstream::Upstream,
    zone::{Answer, Zone, answer},
};
use crate::handover;

/// How long a connection may be idle (RFC 7766 recommends a few seconds).
const IDLE_TIMEOUT: Duration = Duration::from_secs(10);
/// Queries are far smaller. A longer datagram is truncated, and rejected as malformed.
const QUERY_BYTES_MAX: usize = 4096;
/// Delay after an error that might repeat at once.
const ERROR_DELAY: Duration = Duration::from_millis(50);
/// How long forwarded queries may still take at shutdown.
const DRAIN_TIMEOUT: Duration = Duration::from_millis(500);
const BACKLOG: i32 = 128;
/// Receive buffer: room for some thousand queries.
const RECEIVE_BUFFER_BYTES: usize = 2 << 20;

pub struct Server {
    pub zone: Zone,
    pub caches: Caches,
    pub upstream: Arc<Upstream>,
    pub forwards: Slots,
}

/// The result of a query that can be given without waiting.
enum Outcome {
    Reply(Message),
    /// Part of the answer must come from the node's resolvers.
    Forward(Box<PendingQuery>),
}

struct PendingQuery {
    request: Box<Message>,
    answer: Answer,
    to_forward: Query,
}

impl PendingQuery {
    fn into_reply(self, other: Answer) -> Message {
        message::reply(&self.request, self.answer.with_forwarded(other))
    }
}

impl Server {
    /// Handles a packet; `None` if it is no query. The second part is the maximum size of a UDP response to this
    /// client.
    fn handle(&self, packet: &[u8]) -> Option<(Outcome, u16)> {
        let request = match message::read(packet) {
            Packet::Ignored => return None,
            Packet::Rejected(refusal) => return Some((Outcome::Reply(*refusal), message::UDP_BYTES_DEFAULT)),
            Packet::Query(request) => request,
        };
        let datagram_max = message::datagram_max(&request);
        let question = &request.queries[0];
        let mut known =
            self.caches.at_one_revision(|view| answer(&self.zone, view, &question.name, question.query_type));
        let outcome = match known.to_forward.take().map(|name| Query::query(name, question.query_type)) {
            None => Outcome::Reply(message::reply(&request, known)),
            Some(to_forward) => match self.upstream.cached(&to_forward) {
                Some(other) => Outcome::Reply(message::reply(&request, known.with_forwarded(other))),
                None => Outcome::Forward(Box::new(PendingQuery { request, answer: known, to_forward })),
            },
        };
        Some((outcome, datagram_max))
    }

    async fn forward(&self, pending: Box<PendingQuery>) -> Message {
        let other = self.upstream.ask(pending.to_forward.clone()).await;
        pending.into_reply(other)
    }

    pub async fn serve_udp(self: Arc<Self>, socket: UdpSocket, shutdown: Shutdown) {
        let socket = Arc::new(socket);
        let mut packet = [0_u8; QUERY_BYTES_MAX];
        let mut waiting = JoinSet::new();
        loop {
            while waiting.try_join_next().is_some() {}
            let received = tokio::select! {
                () = shutdown.triggered() => break,
                received = socket.recv_from(&mut packet) => received,
            };
            let (length, client) = match received {
                Ok(received) => received,
                Err(error) => {
                    debug!(%error, "cannot receive a DNS query");
                    tokio::time::sleep(ERROR_DELAY).await;
                    continue;
                }
            };
            let Some((outcome, bytes_max)) = catch_panic(|| self.handle(&packet[..length])).flatten() else { continue };
            let pending = match outcome {
                Outcome::Reply(reply) => {
                    send(&socket, client, reply, bytes_max).await;
                    continue;
                }
                Outcome::Forward(pending) => pending,
            };
            match self.forwards.acquire(client.ip()) {
                None => send(&socket, client, pending.into_reply(Answer::server_failure()), bytes_max).await,
                Some(permit) => {
                    let (server, socket) = (self.clone(), socket.clone());
                    waiting.spawn(async move {
                        let reply = server.forward(pending).await;
                        drop(permit);
                        send(&socket, client, reply, bytes_max).await;
                    });
                }
            }
        }
        let _ = tokio::time::timeout(DRAIN_TIMEOUT, async { while waiting.join_next().await.is_some() {} }).await;
    }

    pub async fn serve_tcp(self: Arc<Self>, listener: TcpListener) {
        let limiter = Slots::default();
        let mut pending = JoinSet::new();
        loop {
            while pending.try_join_next().is_some() {}
            let (stream, client) = match listener.accept().await {
                Ok(accepted) => accepted,
                Err(error) => {
                    debug!(%error, "cannot accept a connection");
                    tokio::time::sleep(ERROR_DELAY).await;
                    continue;
                }
            };
            // At the limit the connection is closed, and the client retries.
            let Some(permit) = limiter.acquire(client.ip()) else { continue };
            let server = self.clone();
            pending.spawn(async move {
                let _permit = permit;
                if let Err(error) = server.serve_connection(stream, client.ip()).await {
                    debug!(%client, %error, "connection failed");
                }
            });
        }
    }

    /// Answers queries one by one, until the client closes the connection or is idle.
    async fn serve_connection(&self, mut stream: TcpStream, client: IpAddr) -> io::Result<()> {
        let mut packet = [0_u8; QUERY_BYTES_MAX];
        while let Ok(length) = tokio::time::timeout(IDLE_TIMEOUT, stream.read_u16()).await {
            let Some(packet) = packet.get_mut(..usize::from(length?)) else { break };
            tokio::time::timeout(IDLE_TIMEOUT, stream.read_exact(packet)).await??;
            let reply = match self.handle(packet) {
                None => break,
                Some((Outcome::Reply(reply), _)) => reply,
                Some((Outcome::Forward(pending), _)) => match self.forwards.acquire(client) {
                    Some(_permit) => self.forward(pending).await,
                    None => pending.into_reply(Answer::server_failure()),
                },
            };
            let bytes = message::write(reply, u16::MAX).map_err(io::Error::other)?;
            let length = u16::try_from(bytes.len()).map_err(io::Error::other)?;
            let whole = [&length.to_be_bytes()[..], &bytes].concat();
            tokio::time::timeout(IDLE_TIMEOUT, stream.write_all(&whole)).await??;
        }
        Ok(())
    }
}

/// Catches panics in the handling of untrusted packets, much of which is library code. All UDP queries share a task:
/// one panic must not stop the server.
fn catch_panic<T>(work: impl FnOnce() -> T) -> Option<T> {
    let done = catch_unwind(AssertUnwindSafe(work));
    done.inspect_err(|_| error!("panic while handling a DNS query; no response sent")).ok()
}

async fn send(socket: &UdpSocket, client: SocketAddr, reply: Message, bytes_max: u16) {
    let sent = match catch_panic(|| message::write(reply, bytes_max)) {
        Some(Ok(bytes)) => socket.send_to(&bytes, client).await.map(drop),
        Some(Err(error)) => Err(io::Error::other(error)),
        None => return,
    };
    if let Err(error) = sent {
        debug!(%client, %error, "cannot send a DNS response");
    }
}

/// Binds a UDP socket. The address may become local later, with its route.
pub fn bind_udp(address: SocketAddr) -> io::Result<UdpSocket> {
    let socket = handover::socket(address, Type::DGRAM, bind)?;
    // Avoids lost queries on a busy machine: a client repeats one only after five seconds. Without privileges the
    // kernel's default remains.
    let _ = socket::setsockopt(&socket, sockopt::RcvBufForce, &RECEIVE_BUFFER_BYTES);
    UdpSocket::from_std(socket.into())
}

/// Listens on an address that may become local later, with its route.
///
/// # Errors
/// Where the port is in use.
pub fn bind_tcp(address: SocketAddr) -> io::Result<TcpListener> {
    let socket = handover::socket(address, Type::STREAM, bind)?;
    socket.listen(BACKLOG)?;
    TcpListener::from_std(socket.into())
}

fn bind(address: SocketAddr, kind: Type) -> io::Result<Socket> {
    let socket = Socket::new(Domain::for_address(address), kind, None)?;
    socket.set_nonblocking(true)?;
    match address {
        SocketAddr::V4(_) => socket.set_freebind_v4(true)?,
        SocketAddr::V6(_) => socket.set_freebind_v6(true)?,
    }
    if kind == Type::STREAM {
        // Connections of an earlier process must not block the port.
        socket.set_reuse_address(true)?;
    }
    socket.bind(&address.into())?;
    Ok(socket)
}

//! The gRPC server with mutual TLS that all roles use.

use std::{io::IoSlice, net::SocketAddr, pin::Pin, sync::Arc, task, time::Duration};

use futures::{Stream, StreamExt, future::BoxFuture, stream::FuturesUnordered};
use http::Response;
use rustls::ServerConfig;
use tokio::{
    io::{AsyncRead, AsyncWrite, ReadBuf},
    net::{TcpListener, TcpStream},
};
use tokio_rustls::{TlsAcceptor, server::TlsStream};
use tonic::{
    Request, Status,
    body::Body,
    service::RoutesBuilder,
    transport::{Server, server::Connected},
};
use tower::util::MapResponseLayer;
use tracing::debug;

use crate::{
    connection_limit::{ClientLimiter, Permit, Share},
    handshake_budget::{self, Metered},
    long_running::grpc_until_shutdown,
    shutdown::Shutdown,
    tls::{Peer, PeerCertificate, handshake::Problems, peer_subject},
};

/// A client has to finish its TLS handshake within this time.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(10);
/// Concurrent handshakes on one port; other clients wait in the listener's queue.
const HANDSHAKES_MAX: usize = handshake_budget::PERMITS_MAX;

/// Connections are closed gracefully at this age, since certificates are verified only when a connection begins: an expired
/// one counts for so long at most. Clients connect again.
pub const CONNECTION_AGE_MAX: Duration = Duration::from_secs(3600);

/// Answers a `GET` without TLS. It has the time of a handshake, and counts as one.
pub type PlainHttp = Arc<dyn Fn(TcpStream) -> BoxFuture<'static, ()> + Send + Sync>;

/// Serves gRPC routes until `shutdown`, which also ends long-running responses. Every request has a [`ConnectInfo`] as
/// an extension.
///
/// # Errors
/// The server failed.
pub async fn serve(
    listener: TcpListener,
    tls: Arc<ServerConfig>,
    routes: RoutesBuilder,
    shutdown: Shutdown,
) -> Result<(), tonic::transport::Error> {
    serve_connections(listener, tls, routes, None, CONNECTION_AGE_MAX, shutdown).await
}

/// Like [`serve`]. Connections from loopback addresses that begin with a `GET` instead of a handshake go to `plain`.
///
/// # Errors
/// The server failed.
pub async fn serve_with_plain_http(
    listener: TcpListener,
    tls: Arc<ServerConfig>,
    routes: RoutesBuilder,
    plain: PlainHttp,
    shutdown: Shutdown,
) -> Result<(), tonic::transport::Error> {
    serve_connections(listener, tls, routes, Some(plain), CONNECTION_AGE_MAX, shutdown).await
}

/// Boxed, or each caller's crate would compile a whole HTTP/2 server.
fn serve_connections(
    listener: TcpListener,
    tls: Arc<ServerConfig>,
    routes: RoutesBuilder,
    plain: Option<PlainHttp>,
    age_max: Duration,
    shutdown: Shutdown,
) -> BoxFuture<'static, Result<(), tonic::transport::Error>> {
    Box::pin(async move {
        let limiter = handshake_budget::limiter(Share::Clients);
        let incoming = accept_within(limiter, Share::Clients, listener, tls, plain, shutdown.clone());
        let (mut incoming, stop) = (Box::pin(incoming), shutdown.clone());
        let ending = move |answer: Response<Body>| answer.map(|body| grpc_until_shutdown(body, stop.clone()));
        Server::builder()
            .layer(MapResponseLayer::new(ending))
            .max_connection_age(age_max)
            .http2_keepalive_interval(Some(Duration::from_secs(10)))
            .initial_stream_window_size(1 << 20)
            .initial_connection_window_size(4 << 20)
            .add_routes(routes.routes())
            .serve_with_incoming_shutdown(&mut incoming, async move { shutdown.triggered().await })
            .await?;
        // It ends once the listener is closed: the caller may bind the port again.
        while futures::StreamExt::next(&mut incoming).await.is_some() {}
        Ok(())
    })
}

/// Accepts client connections. Handshakes run concurrently, so that a slow client does not block others.
pub fn accept(
    listener: TcpListener,
    tls: Arc<ServerConfig>,
    shutdown: Shutdown,
) -> impl Stream<Item = std::io::Result<Connection>> + Send {
    accept_for(Share::Clients, listener, tls, shutdown)
}

/// Like [`accept`], for clients or for peers.
pub fn accept_for(
    share: Share,
    listener: TcpListener,
    tls: Arc<ServerConfig>,
    shutdown: Shutdown,
) -> impl Stream<Item = std::io::Result<Connection>> + Send {
    accept_within(handshake_budget::limiter(share), share, listener, tls, None, shutdown)
}

fn accept_within(
    limiter: Arc<ClientLimiter>,
    #[cfg_attr(windows, expect(unused_variables, reason = "Windows has no descriptor limit"))] share: Share,
    listener: TcpListener,
    tls: Arc<ServerConfig>,
    plain: Option<PlainHttp>,
    shutdown: Shutdown,
) -> impl Stream<Item = std::io::Result<Connection>> + Send {
    let (acceptor, problems) = (TlsAcceptor::from(tls), Problems::default());
    let (sender, receiver) = tokio::sync::mpsc::channel(HANDSHAKES_MAX);
    tokio::spawn(async move {
        // Dropped in reverse order: the listener is closed before the stream ends.
        let (sender, listener) = (sender, listener);
        let mut handshakes = FuturesUnordered::new();
        loop {
            tokio::select! {
                () = shutdown.triggered() => return,
                accepted = listener.accept(), if handshakes.len() < HANDSHAKES_MAX => match accepted {
                    #[cfg(unix)]
                    Ok((stream, _)) if !crate::file_descriptors::admits(share, &stream) => {}
                    Ok((stream, address)) => {
                        let Some(stream) = Metered::new(stream, address.ip(), &limiter) else {
                            debug!(%address, "closed a connection: too many pending TLS handshakes");
                            continue;
                        };
                        let plain = plain.clone().filter(|_| address.ip().to_canonical().is_loopback());
                        handshakes.push(handshake(acceptor.clone(), stream, address, plain, problems.clone()));
                    }
                    // No free file descriptor, or the client has gone: the server continues.
                    Err(error) => {
                        debug!(%error, "cannot accept a connection");
                        tokio::time::sleep(Duration::from_millis(10)).await;
                    }
                },
                Some(done) = handshakes.next() => {
                    if let Some(connection) = done
                        && sender.send(Ok(connection)).await.is_err() {
                            return;
                        }
                }
            }
        }
    });
    tokio_stream::wrappers::ReceiverStream::new(receiver)
}

/// Closes the connections without a client certificate that `limiter` has no room for.
pub fn limit_anonymous(
    connections: impl Stream<Item = std::io::Result<Connection>> + Send,
    limiter: Arc<ClientLimiter>,
) -> impl Stream<Item = std::io::Result<Connection>> + Send {
    connections.filter_map(move |mut accepted| {
        if let Ok(connection) = &mut accepted
            && connection.info.certificate.is_none()
        {
            connection.permit = limiter.acquire(connection.info.address.ip());
            if connection.permit.is_none() {
                debug!(address = %connection.info.address, "closed a connection: too many connections without a client certificate");
                return std::future::ready(None);
            }
        }
        std::future::ready(Some(accepted))
    })
}

async fn handshake(
    acceptor: TlsAcceptor,
    metered: Metered,
    address: SocketAddr,
    plain: Option<PlainHttp>,
    problems: Problems,
) -> Option<Connection> {
    let _ = metered.stream.set_nodelay(true);
    let accepted = async {
        let mut first = [0];
        if let Some(plain) = plain
            && metered.stream.peek(&mut first).await.is_ok()
            && first == *b"G"
        {
            plain(metered.stream).await;
            return None;
        }
        Some(acceptor.accept(metered).await)
    };
    match tokio::time::timeout(HANDSHAKE_TIMEOUT, accepted).await {
        Ok(None) => None,
        Ok(Some(Ok(mut stream))) => {
            stream.get_mut().0.finish_handshake();
            let certificate = stream.get_ref().1.peer_certificates().and_then(<[_]>::first);
            let (peer, certificate) =
                (certificate.and_then(|own| peer_subject(own)), certificate.map(PeerCertificate::new));
            // A listener for both IP families has clients of IPv4 in the form of IPv6.
            let address = SocketAddr::new(address.ip().to_canonical(), address.port());
            Some(Connection { stream, permit: None, info: ConnectInfo { address, peer, certificate } })
        }
        Ok(Some(Err(error))) => {
            problems.report(address.ip(), &error);
            None
        }
        Err(_) => {
            debug!(%address, "TLS handshake timed out");
            None
        }
    }
}

/// The group of administrators, which has all permissions.
pub const SYSTEM_MASTERS: &str = "system:masters";

/// An interceptor that admits only members of `system:masters`, for services that have no authorization of their own.
///
/// # Errors
/// `UNAUTHENTICATED` without a client certificate, `PERMISSION_DENIED` for other users.
pub fn require_system_masters(request: Request<()>) -> Result<Request<()>, Status> {
    let info = request.extensions().get::<ConnectInfo>();
    let Some(peer) = info.and_then(|info| info.peer.as_ref()) else {
        return Err(Status::unauthenticated("this service requires a client certificate"));
    };
    if peer.common_name == crate::tls::KUBELET_CLIENT {
        return Err(Status::permission_denied("this certificate is for kubelets only"));
    }
    if !peer.organizations.iter().any(|group| group == SYSTEM_MASTERS) {
        let user = &peer.common_name;
        return Err(Status::permission_denied(format!("{user} is not in the group {SYSTEM_MASTERS}")));
    }
    Ok(request)
}

/// An accepted TLS connection, with the identity of its client.
pub struct Connection {
    stream: TlsStream<Metered>,
    info: ConnectInfo,
    /// See [`limit_anonymous`].
    permit: Option<Permit>,
}

/// The client of a connection; an extension of each of its requests.
#[derive(Clone, Debug)]
pub struct ConnectInfo {
    pub address: SocketAddr,
    /// The subject of the client certificate, if there is one.
    pub peer: Option<Peer>,
    /// The verified client certificate.
    pub certificate: Option<PeerCertificate>,
}

impl Connection {
    pub fn info(&self) -> &ConnectInfo {
        &self.info
    }

    /// The protocol that was negotiated with ALPN.
    pub fn alpn(&self) -> Option<&[u8]> {
        self.stream.get_ref().1.alpn_protocol()
    }
}

impl Connected for Connection {
    type ConnectInfo = ConnectInfo;

    fn connect_info(&self) -> ConnectInfo {
        self.info.clone()
    }
}

impl AsyncRead for Connection {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut task::Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> task::Poll<std::io::Result<()>> {
        Pin::new(&mut self.stream).poll_read(context, buf)
    }
}

impl AsyncWrite for Connection {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut task::Context<'_>,
        buf: &[u8],
    ) -> task::Poll<std::io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write(context, buf)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut task::Context<'_>,
        parts: &[IoSlice<'_>],
    ) -> task::Poll<std::io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write_vectored(context, parts)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut task::Context<'_>) -> task::Poll<std::io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut task::Context<'_>) -> task::Poll<std::io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(context)
    }
}

#[cfg(test)]
mod tests {
    use hyper::client::conn::http2;
    use hyper_util::rt::{TokioExecutor, TokioIo};
    use tokio::io::{AsyncReadExt, AsyncWriteExt};

    use super::*;
    use crate::tls::{self, Ca, ClientAuth, ClientTls, Connector, Subject, Usage};

    fn request_of(peer: Option<Peer>) -> Result<(), tonic::Code> {
        let mut request = Request::new(());
        request.extensions_mut().insert(ConnectInfo { address: ([127, 0, 0, 1], 1).into(), peer, certificate: None });
        require_system_masters(request).map(drop).map_err(|status| status.code())
    }

    #[test]
    fn only_administrators_are_admitted() {
        let of = |group: &str| Some(Peer { common_name: "someone".to_owned(), organizations: vec![group.to_owned()] });
        assert_eq!(request_of(of("system:masters")), Ok(()));
        assert_eq!(request_of(of("system:nodes")), Err(tonic::Code::PermissionDenied));
        assert_eq!(request_of(None), Err(tonic::Code::Unauthenticated));
    }

    /// A listener with its TLS, and a client that connects to it on this port.
    async fn listener() -> (TcpListener, Arc<ServerConfig>, Connector, u16) {
        let (ca, lifetime) = (Ca::create("test").unwrap(), Duration::from_secs(3600));
        let server = Subject { usage: Usage::Server, ..Subject::server("server", ["127.0.0.1"]) };
        let config =
            tls::server_config(&ca.issue(&server, lifetime).unwrap(), ca.cert_pem(), ClientAuth::Required, &["h2"]);
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let port = listener.local_addr().unwrap().port();
        let client = ca.issue(&Subject::client("admin", &[]), lifetime).unwrap();
        let tls = ClientTls { ca_pem: ca.cert_pem().to_owned(), identity: Some(client) };
        let connector = Connector::new(&[format!("https://127.0.0.1:{port}")], &tls).unwrap();
        (listener, config.unwrap(), connector, port)
    }

    /// Otherwise header and body of each answer are two TLS records, system calls and packets.
    #[tokio::test]
    async fn several_buffers_are_written_at_once() {
        let (listener, config, connector, port) = listener().await;
        let mut accepted = Box::pin(accept(listener, config, Shutdown::new()));
        let (client, server) = tokio::join!(connector.connect_to("127.0.0.1", port), accepted.next());
        let (mut client, mut server) = (client.unwrap(), server.unwrap().unwrap());
        assert!(server.is_write_vectored());
        let parts = [IoSlice::new(b"header, "), IoSlice::new(b"body")];
        assert_eq!(server.write_vectored(&parts).await.unwrap(), 12);
        server.flush().await.unwrap();
        let mut received = [0; 12];
        client.read_exact(&mut received).await.unwrap();
        assert_eq!(&received, b"header, body");
    }

    #[tokio::test]
    async fn silent_connections_of_one_address_do_not_hold_up_others() {
        let (listener, config, connector, port) = listener().await;
        let limiter = ClientLimiter::new(2, 1);
        let mut accepted = Box::pin(accept_within(limiter, Share::Clients, listener, config, None, Shutdown::new()));
        let silent = async || {
            let socket = tokio::net::TcpSocket::new_v4().unwrap();
            socket.bind(([127, 0, 0, 2], 0).into()).unwrap();
            socket.connect(([127, 0, 0, 1], port).into()).await.unwrap()
        };
        let (first, mut second) = (silent().await, silent().await);
        assert_eq!(second.read(&mut [0]).await.unwrap(), 0, "it is closed");
        let (client, server) = tokio::join!(connector.connect_to("127.0.0.1", port), accepted.next());
        assert!(client.is_ok() && server.is_some());
        assert!(first.try_read(&mut [0]).is_err(), "the first one has not timed out yet");
    }

    #[tokio::test]
    async fn only_connections_without_a_certificate_are_limited() {
        let (ca, lifetime) = (Ca::create("test").unwrap(), Duration::from_secs(3600));
        let server = ca.issue(&Subject::server("server", ["127.0.0.1"]), lifetime).unwrap();
        let config = tls::server_config(&server, ca.cert_pem(), ClientAuth::Optional, &["h2"]).unwrap();
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let port = listener.local_addr().unwrap().port();
        let connections = limit_anonymous(accept(listener, config, Shutdown::new()), ClientLimiter::new(1, 1));
        let mut connections = Box::pin(connections);
        let connect = async |identity| {
            let tls = ClientTls { ca_pem: ca.cert_pem().to_owned(), identity };
            let connector = Connector::new(&[format!("https://127.0.0.1:{port}")], &tls).unwrap();
            connector.connect_to("127.0.0.1", port).await.unwrap()
        };
        let (_client, first) = tokio::join!(connect(None), connections.next());
        let others = async {
            assert!(!matches!(connect(None).await.read(&mut [0]).await, Ok(1..)), "it is closed");
            connect(Some(ca.issue(&Subject::client("admin", &[]), lifetime).unwrap())).await
        };
        let (_client, next) = tokio::join!(others, connections.next());
        assert!(first.is_some() && next.unwrap().unwrap().info().peer.is_some());
    }

    /// A master whose controllers started anew in a rotation ended with "Address already in use".
    #[tokio::test]
    async fn the_port_is_free_once_a_server_has_stopped() {
        let ((listener, config, ..), shutdown) = (listener().await, Shutdown::new());
        let address = listener.local_addr().unwrap();
        shutdown.trigger();
        serve(listener, config, RoutesBuilder::default(), shutdown).await.unwrap();
        std::net::TcpListener::bind(address).unwrap();
    }

    #[tokio::test]
    async fn old_connections_are_closed() {
        let (listener, config, connector, port) = listener().await;
        let (_reporter, health) = tonic_health::server::health_reporter();
        let mut routes = RoutesBuilder::default();
        routes.add_service(health);
        let age_max = Duration::from_millis(50);
        tokio::spawn(serve_connections(listener, config, routes, None, age_max, Shutdown::new()));

        let stream = TokioIo::new(connector.connect_to("127.0.0.1", port).await.unwrap());
        let connected = http2::handshake(TokioExecutor::new(), stream).await;
        let (_requests, connection): (http2::SendRequest<Body>, _) = connected.unwrap();
        assert!(tokio::time::timeout(Duration::from_secs(20), connection).await.is_ok(), "it stays open");
    }
}

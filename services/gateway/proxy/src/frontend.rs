//! Serves one client connection: selects the listener, terminates TLS, and runs hyper or a tunnel.

use std::{
    future::poll_fn,
    io,
    pin::Pin,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
};

use futures::future::BoxFuture;
use gateway_table::Protocol;
use http::{Request, header};
use hyper::{
    body::{Body, Incoming},
    server::conn::{http1, http2},
    service::service_fn,
};
use hyper_util::rt::{TokioExecutor, TokioIo};
use rustls::{
    server::{Accepted, Acceptor},
    sign::SingleCertAndKey,
};
use tokio::{io::AsyncReadExt, net::TcpStream};
use tokio_rustls::server::StartHandshake;

use crate::{
    connections::{Close, Connection},
    framing::LengthDetector,
    headers,
    limits::{BUFFER_BYTES, CLIENT_WINDOW_BYTES, HEAD_BYTES_MAX, STREAMS_MAX, TLS_BYTES, WAITING_BYTES},
    meter::Metered,
    pool::Stream,
    query::QueryEscaper,
    request::{self, Http1},
    state::{Session, Worker},
    tunnel::{self, PendingUpgrade},
};

const CLIENT_HELLO_BYTES_MAX: usize = 16 * 1024;
/// Streams that the client resets before they are accepted, and streams that it makes the proxy reset.
const EARLY_RESETS_MAX: usize = 100;
const STREAM_ERRORS_MAX: usize = 200;

pub async fn serve(worker: Arc<Worker>, connection: Arc<Connection>, stream: std::net::TcpStream, port: u16) {
    let Ok(stream) = TcpStream::from_std(stream) else { return };
    let stream = connection.meter.attach(stream);
    let peer_header = headers::address_value(connection.peer);
    let session =
        Session { worker, connection: connection.clone(), port, tls: None, peer_header, port_header: port.into() };
    tokio::select! {
        biased;
        () = connection.aborted() => {}
        () = dispatch(session, stream) => {}
    }
}

/// The futures are boxed so that a connection only has the memory of its own protocol.
async fn dispatch(session: Session, stream: Metered) {
    let protocol = session.worker.config.read().index.first(session.port).and_then(|site| site.listener.protocol());
    match protocol {
        None => {}
        Some(Protocol::Tcp) => Box::pin(tunnel::serve(session, Box::new(stream), "", Vec::new())).await,
        Some(Protocol::Http) => {
            let mut start = [0; 4];
            match stream.peek(&mut start).await {
                Ok(0) | Err(_) => {}
                Ok(_) if &start == b"PRI " => Box::pin(serve_http2(session, Box::new(stream))).await,
                Ok(_) => Box::pin(serve_http1(session, Box::new(stream))).await,
            }
        }
        Some(Protocol::Https | Protocol::TlsPassthrough | Protocol::TlsTerminate) => {
            let shared = session.worker.shared.clone();
            let accepted = Box::pin(accept_tls(session, stream)).await;
            match accepted {
                Ok(serving) => serving.await,
                Err(_) => shared.metrics.handshake_failures.add(1),
            }
        }
    }
}

/// Returns the future that serves the connection, so that the memory of the handshake is freed first.
async fn accept_tls(mut session: Session, mut stream: Metered) -> io::Result<BoxFuture<'static, ()>> {
    let mut handshake = session.connection.payer().reserve(WAITING_BYTES);
    let (accepted, received) = read_client_hello(&mut stream).await?;
    let name = accepted.client_hello().server_name().unwrap_or_default().trim_end_matches('.').to_ascii_lowercase();
    let (listener, certificate) = {
        let config = session.worker.config.read();
        let site = config.index.site(session.port, &name).ok_or(io::ErrorKind::NotFound)?;
        if site.listener.protocol() == Some(Protocol::TlsTerminate) && site.find_for_stream(&name).is_none() {
            return Err(io::ErrorKind::NotFound.into());
        }
        (site.listener.clone(), site.certificate(&name, accepted.client_hello().signature_schemes()))
    };
    let protocol = listener.protocol();
    if protocol == Some(Protocol::TlsPassthrough) {
        return Ok(Box::pin(async move { tunnel::serve(session, Box::new(stream), &name, received).await }));
    }
    drop(received);
    session.connection.meter.add_protocol(TLS_BYTES);
    let mut config = listener.tls.clone().ok_or(io::ErrorKind::InvalidData)?;
    if let Some(certificate) = certificate {
        handshake.resize(WAITING_BYTES + certificate.cert.iter().map(|der| der.len()).sum::<usize>());
        config.cert_resolver = Arc::new(SingleCertAndKey::from(certificate));
    }
    let mut stream = Box::new(StartHandshake::from_parts(accepted, stream).into_stream(Arc::new(config)).await?);
    stream.get_mut().1.set_buffer_limit(Some(BUFFER_BYTES / 2));
    session.tls = Some(listener);
    if protocol == Some(Protocol::TlsTerminate) {
        Ok(Box::pin(async move { tunnel::serve(session, stream, &name, Vec::new()).await }))
    } else if stream.get_ref().1.alpn_protocol() == Some(b"h2") {
        Ok(Box::pin(serve_http2(session, stream)))
    } else {
        Ok(Box::pin(serve_http1(session, stream)))
    }
}

/// Also returns the bytes that were read, which a passthrough route sends on.
async fn read_client_hello(stream: &mut Metered) -> io::Result<(Accepted, Vec<u8>)> {
    let (mut acceptor, mut received) = (Acceptor::default(), Vec::with_capacity(2048));
    loop {
        let start = received.len();
        if start >= CLIENT_HELLO_BYTES_MAX || stream.read_buf(&mut received).await? == 0 {
            return Err(io::ErrorKind::InvalidData.into());
        }
        let mut unread = &received[start..];
        while !unread.is_empty() && acceptor.read_tls(&mut unread)? > 0 {}
        if let Some(accepted) = acceptor.accept().map_err(|(error, _)| io::Error::other(error))? {
            return Ok((accepted, received));
        }
    }
}

async fn serve_http1(session: Session, stream: Box<dyn Stream>) {
    let (session, upgrade, has_length) = (Arc::new(session), PendingUpgrade::default(), Arc::<AtomicBool>::default());
    let stream = QueryEscaper::new(stream);
    let body_length = stream.body_length.clone();
    let stream = TokioIo::new(LengthDetector::new(stream, has_length.clone()));
    let service = service_fn(|request: Request<Incoming>| {
        let may_upgrade = request.headers().contains_key(header::UPGRADE);
        body_length.report(request.body().size_hint().exact().filter(|_| !may_upgrade));
        let http1 = Http1 { has_length: has_length.swap(false, Relaxed), upgrade: upgrade.clone() };
        request::handle(&session, request, Some(http1))
    });
    let serving = http1::Builder::new()
        .max_header_size(HEAD_BYTES_MAX as usize)
        .max_buf_size(BUFFER_BYTES)
        .header_read_timeout(None)
        .serve_connection(stream, service)
        .with_upgrades();
    drive(Box::pin(serving), &session.connection, http1::UpgradeableConnection::graceful_shutdown).await;
    let accepted = upgrade.lock().take();
    if let Some(accepted) = accepted {
        Box::pin(accepted.run()).await;
    }
}

async fn serve_http2(session: Session, stream: Box<dyn Stream>) {
    let session = Arc::new(session);
    session.connection.set_http2();
    let serving = http2::Builder::new(TokioExecutor::new())
        .max_concurrent_streams(STREAMS_MAX)
        .max_header_list_size(HEAD_BYTES_MAX)
        .max_pending_accept_reset_streams(EARLY_RESETS_MAX)
        .max_local_error_reset_streams(STREAM_ERRORS_MAX)
        .initial_stream_window_size(CLIENT_WINDOW_BYTES)
        .initial_connection_window_size(8 * CLIENT_WINDOW_BYTES)
        .max_send_buf_size(BUFFER_BYTES)
        .serve_connection(TokioIo::new(stream), service_fn(|request| request::handle(&session, request, None)));
    drive(Box::pin(serving), &session.connection, http2::Connection::graceful_shutdown).await;
}

/// Runs hyper's connection to its end. Protocol errors only concern the client, and are not logged.
async fn drive<F: Future>(mut serving: Pin<Box<F>>, connection: &Connection, shut_down: fn(Pin<&mut F>)) {
    let mut is_closing = false;
    poll_fn(|context| {
        if !is_closing && connection.must_close(Close::Gracefully) {
            is_closing = true;
            shut_down(serving.as_mut());
        }
        serving.as_mut().poll(context).map(drop)
    })
    .await;
}

//! HTTPS servers of tests.

use std::sync::Arc;

use axum::{Extension, Router};
use hyper_util::{
    rt::{TokioExecutor, TokioIo},
    server::conn::auto,
    service::TowerToHyperService,
};
use process_runtime::tls::PeerCertificate;
use rustls::ServerConfig;
use tokio::net::TcpListener;
use tokio_rustls::TlsAcceptor;

/// Answers connections until the test ends. Requests have the client's `Option<PeerCertificate>`.
pub fn serve_https(listener: TcpListener, tls: Arc<ServerConfig>, router: Router) {
    let acceptor = TlsAcceptor::from(tls);
    tokio::spawn(async move {
        while let Ok((stream, _)) = listener.accept().await {
            // Some tests have clients that trust others, or no certificate.
            let Ok(stream) = acceptor.accept(stream).await else { continue };
            let client = stream.get_ref().1.peer_certificates().map(|chain| PeerCertificate::new(&chain[0]));
            let service = TowerToHyperService::new(router.clone().layer(Extension(client)));
            tokio::spawn(async move {
                let builder = auto::Builder::new(TokioExecutor::new());
                builder.serve_connection_with_upgrades(TokioIo::new(stream), service).await
            });
        }
    });
}

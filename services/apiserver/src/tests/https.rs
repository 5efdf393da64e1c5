//! HTTPS servers of tests.

use std::sync::Arc;

use axum::Router;
use hyper_util::{
    rt::{TokioExecutor, TokioIo},
    server::conn::auto,
    service::TowerToHyperService,
};
use rustls::ServerConfig;
use tokio::net::TcpListener;
use tokio_rustls::TlsAcceptor;

/// Answers connections until the test ends.
pub fn serve_https(listener: TcpListener, tls: Arc<ServerConfig>, router: Router) {
    let (acceptor, service) = (TlsAcceptor::from(tls), TowerToHyperService::new(router));
    tokio::spawn(async move {
        while let Ok((stream, _)) = listener.accept().await {
            // Some tests have clients that trust others, or no certificate.
            let Ok(stream) = acceptor.accept(stream).await else { continue };
            let service = service.clone();
            tokio::spawn(async move {
                let builder = auto::Builder::new(TokioExecutor::new());
                builder.serve_connection_with_upgrades(TokioIo::new(stream), service).await
            });
        }
    });
}

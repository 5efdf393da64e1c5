//! The peer listener: addresses and certificates for connections between members.

use std::{
    net::{TcpListener, ToSocketAddrs},
    sync::Arc,
};

use anyhow::{Context, bail};
use process_runtime::tls::{ClientAuth, ClientTls, Identity};
use rustls::ServerConfig;

/// Peer addresses and certificates.
#[derive(Clone, Debug)]
pub struct Peering {
    /// `http://host:port` for loopback only, otherwise `https://host:port`.
    pub listen_urls: Vec<String>,
    pub tls: Option<PeerTls>,
}

/// A listening socket with its TLS configuration.
pub type Listener = (TcpListener, Option<Arc<ServerConfig>>);

/// One certificate for both directions. Peers need one from the same authority.
#[derive(Clone, Debug)]
pub struct PeerTls {
    pub identity: Identity,
    pub authority_pem: String,
}

impl Peering {
    pub(super) fn client_tls(&self) -> Option<ClientTls> {
        let PeerTls { identity, authority_pem } = self.tls.clone()?;
        Some(ClientTls { ca_pem: authority_pem, identity: Some(identity) })
    }

    /// Listens on all URLs.
    ///
    /// # Errors
    /// An address is in use, or certificates are missing.
    pub(crate) fn listen(&self) -> anyhow::Result<Vec<Listener>> {
        self.listen_urls.iter().map(|url| self.listen_on(url)).collect()
    }

    fn listen_on(&self, url: &str) -> anyhow::Result<Listener> {
        let (host, tls) = match url.split_once("://") {
            Some(("http", host)) => (host, None),
            Some(("https", host)) => (host, Some(self.server_config(url)?)),
            _ => bail!("--listen-peer-urls {url:?} has no scheme: use http://{url} or https://{url}"),
        };
        let host = host.trim_end_matches('/');
        let addresses =
            host.to_socket_addrs().with_context(|| format!("resolve --listen-peer-urls {url:?}"))?.collect::<Vec<_>>();
        if tls.is_none() && !addresses.iter().all(|address| address.ip().is_loopback()) {
            bail!(
                "--listen-peer-urls {url:?} would let anyone act as a member: use https with --peer-cert-file, --peer-key-file and --peer-trusted-ca-file, or a loopback address"
            );
        }
        let listener = TcpListener::bind(&addresses[..])
            .with_context(|| format!("cannot listen for peer connections on {url} (--listen-peer-urls)"))?;
        listener.set_nonblocking(true)?;
        Ok((listener, tls))
    }

    fn server_config(&self, url: &str) -> anyhow::Result<Arc<ServerConfig>> {
        let tls = self.tls.as_ref().with_context(|| {
            format!("--listen-peer-urls {url:?} requires --peer-cert-file, --peer-key-file and --peer-trusted-ca-file")
        })?;
        process_runtime::tls::server_config(&tls.identity, &tls.authority_pem, ClientAuth::Required, &["h2"])
            .context("cannot read the peer certificates")
    }
}

//! Calls to masters and their stores: addresses, credentials, readiness and error texts.

use std::{error::Error as _, time::Duration};

use anyhow::Result;
use forestay_pki::certificates::Holder;
use process_runtime::tls::Identity;
use proto::{etcdserverpb::RangeRequest, k8s::core::v1::Namespace};
use raft_store::{Member, PeerTls, Peering};
use tokio::time::timeout;
use tonic::Status;

use crate::local_machine::LocalMachine;

/// A read that takes longer has found no quorum.
const QUORUM_TIMEOUT: Duration = Duration::from_secs(10);

pub async fn has_quorum(store: &Member) -> bool {
    let read = RangeRequest { key: b"\0".to_vec().into(), ..RangeRequest::default() };
    timeout(QUORUM_TIMEOUT, store.range(read)).await.is_ok_and(|read| read.is_ok())
}

/// Waits until the API server is ready and has created the initial namespaces, of which this is the last.
pub async fn apiserver_ready(local: &LocalMachine) -> Result<()> {
    let client = local.client_as(&Holder::Admin)?;
    while client.get::<Namespace>("", "kube-node-lease").await.is_err() {
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    Ok(())
}

/// How the store connects to its peers: mutual TLS with certificates of the store CA.
pub fn peering(local: &LocalMachine) -> Result<Peering> {
    let certificates = local.certificates();
    let identity: Identity = certificates.identity(&Holder::Store)?;
    Ok(Peering {
        listen_urls: vec![format!("https://{}", local.listen(local.store_peer_port))],
        tls: Some(PeerTls { identity, authority_pem: certificates.store_ca()? }),
    })
}

/// A status's message with its causes.
pub fn status_text(status: &Status) -> String {
    let mut text = status.message().to_owned();
    let mut cause = status.source();
    while let Some(error) = cause {
        let reason = error.to_string();
        if !text.contains(&reason) {
            text.push_str(&format!(": {reason}"));
        }
        cause = error.source();
    }
    text
}

/// A full URL from a short one: `10.0.0.1`, `10.0.0.1:6443` and `https://10.0.0.1:6443` are the same.
pub fn master_url(text: &str, port: u16) -> String {
    let host = text.strip_prefix("https://").unwrap_or(text).trim_end_matches('/');
    let (bare, has_port) = match host.rsplit_once(':') {
        // An IPv6 address without a port.
        Some((before, _)) if before.contains(':') && !before.ends_with(']') => (format!("[{host}]"), false),
        Some(_) => (host.to_owned(), !host.ends_with(']')),
        None => (host.to_owned(), false),
    };
    if has_port { format!("https://{bare}") } else { format!("https://{bare}:{port}") }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_address_to_join_may_be_short() {
        for (text, expected) in [
            ("10.0.0.1", "https://10.0.0.1:6443"),
            ("10.0.0.1:99", "https://10.0.0.1:99"),
            ("m1.example:99", "https://m1.example:99"),
            ("https://m1/", "https://m1:6443"),
            ("fd00::1", "https://[fd00::1]:6443"),
            ("[fd00::1]:99", "https://[fd00::1]:99"),
        ] {
            assert_eq!(master_url(text, 6443), expected, "{text}");
        }
    }
}

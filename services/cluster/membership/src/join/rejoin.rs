//! Decides whether a node must join again because the masters do not trust the CA of its certificate. That happens when it
//! missed a CA rotation, or when a backup from before a rotation was restored (docs/design/0052).
//!
//! Only a token that is new to the node can change its CA. Otherwise, anyone with the key of a dropped CA could take over
//! nodes that still have their original token in their flags.

use std::{fs, path::PathBuf};

use anyhow::Result;
use forestay_machine::local_machine::LocalMachine;
use forestay_pki::{certificates::Holder, server_chain::ServerChain};
use process_runtime::tls::{fingerprint, is_signed_by, write_private};

use super::token::Token;

/// Whether the node should use `token` at the master `url` although it has a certificate.
pub(super) async fn is_needed(local: &LocalMachine, url: &str, token: &Token) -> bool {
    let certificates = local.certificates();
    let (Ok(ca), Ok(own)) = (certificates.cluster_ca(), certificates.identity(&Holder::Node(local.node_name()))) else {
        return false;
    };
    let is_current = fingerprint(&ca).is_ok_and(|signer| signer == token.authority) && is_signed_by(&own.cert_pem, &ca);
    // A master that shares the data directory manages the CA files itself.
    if is_current || is_used(local, token) || certificates.cluster_key().is_ok() {
        return false;
    }
    let Some(master) = ServerChain::fetch(url).await else { return false };
    let is_same_cluster = master.descends_from(&ca) || certificates.has_trusted(&token.authority).unwrap_or(false);
    is_same_cluster && master.contains(&token.authority) && !master.trusts(&own.cert_pem)
}

/// Records that the node was a member of the cluster while it had this token.
pub(super) fn mark_used(local: &LocalMachine, token: &Token) -> Result<()> {
    if !is_used(local, token) {
        let path = used_tokens_file(local);
        write_private(&path, &format!("{}{}\n", fs::read_to_string(&path).unwrap_or_default(), token.id))?;
    }
    Ok(())
}

fn is_used(local: &LocalMachine, token: &Token) -> bool {
    fs::read_to_string(used_tokens_file(local)).is_ok_and(|ids| ids.lines().any(|id| id == token.id))
}

fn used_tokens_file(local: &LocalMachine) -> PathBuf {
    local.directories().pki().join("used-token-ids")
}

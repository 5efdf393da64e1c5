//! A node whose certificates are revoked also leaves the encrypted pod network: its WireGuard key is removed from its Node,
//! which the other nodes follow. It can publish the key again only with a valid certificate.

use std::time::Duration;

use anyhow::Result;
use api_client::{Client, Error, PatchKind};
use forestay_machine::local_machine::LocalMachine;
use forestay_pki::certificates::Holder;
use objects::annotation::{REPLICATION_KEY, WIREGUARD_KEY};
use proto::{Kind as _, k8s::core::v1::Node};
use tracing::info;

/// Longer than API servers leave the connections of a revoked certificate open.
const CONNECTIONS_CLOSED: Duration = Duration::from_secs(3);

/// To be called once the revocation is stored.
pub(crate) async fn remove_wireguard_key(local: &LocalMachine, node: &str, has_wireguard: bool) -> Result<()> {
    if !objects::validate::dns_subdomain(node).is_empty() {
        return Ok(());
    }
    let client = local.client_as(&Holder::Admin)?;
    if remove_once(&client, node).await? || has_wireguard {
        // A request that began before the revocation may still write a key.
        tokio::time::sleep(CONNECTIONS_CLOSED).await;
        remove_once(&client, node).await?;
    }
    Ok(())
}

/// Returns whether there was a key.
async fn remove_once(client: &Client, node: &str) -> Result<bool, Error> {
    match client.get::<Node>("", node).await {
        Ok(found) if [WIREGUARD_KEY, REPLICATION_KEY].iter().any(|key| found.meta().annotations.contains_key(*key)) => {
        }
        Ok(_) | Err(Error::NotFound(_)) => return Ok(false),
        Err(error) => return Err(error),
    }
    let patch =
        serde_json::json!({"metadata": {"annotations": {(WIREGUARD_KEY): null, (REPLICATION_KEY): null}}}).to_string();
    client.patch::<Node>("", node, "", PatchKind::Merge, patch.as_bytes()).await?;
    info!(node, "removed the WireGuard key of a revoked node");
    Ok(true)
}

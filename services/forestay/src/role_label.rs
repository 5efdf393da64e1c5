//! Gives the node of a control plane machine its role. A node may not do that itself, so the master goes by its own files.

use std::time::Duration;

use anyhow::Result;
use api_client::{Backoff, PatchKind};
use forestay_machine::{local_machine::LocalMachine, node_name};
use forestay_pki::certificates::Holder;
use jiff::Timestamp;
use objects::label::CONTROL_PLANE_ROLE;
use proto::{Kind, k8s::core::v1::Node};
use serde_json::json;
use tracing::debug;

/// Waits for the node, which is in this process or beside it. Only one that is new `since` then gets the label: on another one it
/// could move pods, or undo what an administrator has decided.
pub async fn add(local: LocalMachine, is_in_process: bool, since: Timestamp) {
    let mut backoff = Backoff::new(Duration::from_millis(50), Duration::from_secs(5));
    loop {
        let beside = || node_name::saved_name(&local.directories().node_beside_master());
        if let Some(name) = is_in_process.then(|| local.node_name()).or_else(beside) {
            match add_if_new(&local, &name, since).await {
                Ok(()) => return,
                Err(error) => debug!(node = name, error = format!("{error:#}"), "cannot set the node's role label yet"),
            }
        }
        tokio::time::sleep(backoff.wait()).await;
    }
}

async fn add_if_new(local: &LocalMachine, name: &str, since: Timestamp) -> Result<()> {
    let client = local.client_as(&Holder::Admin)?;
    let node = client.get::<Node>("", name).await?;
    if node.meta().creation_timestamp.is_some_and(|created| created.seconds >= since.as_second()) {
        let patch = json!({"metadata": {"labels": {CONTROL_PLANE_ROLE: ""}}}).to_string();
        client.patch::<Node>("", name, "", PatchKind::Merge, patch.as_bytes()).await?;
    }
    Ok(())
}

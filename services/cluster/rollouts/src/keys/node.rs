//! A node follows a rotation of the authorities: it renews its certificates, and reports on its Node what it trusts.
//!
//! The announcement is only a reason to ask. What a node trusts comes from a master's answer to its renewal.

use std::time::Duration;

use anyhow::{Result, ensure};
use api_client::{PatchKind, Reflector, Selection};
use forestay_membership::join::{self, options::NodeOptions};
use forestay_pki::certificates::Holder;
use process_runtime::{
    shutdown::{Shutdown, Tasks},
    tls::is_signed_by,
};
use proto::{
    Kind,
    k8s::core::v1::{Namespace, Node},
};
use tracing::warn;

use crate::plans::progress::{AUTHORITIES, NAMESPACE, annotation_patch, digest};

const RETRY_DELAY_MIN: Duration = Duration::from_millis(250);
const RETRY_DELAY_MAX: Duration = Duration::from_secs(30);

/// For a process with the roles of a node.
pub async fn follow(node: &NodeOptions, shutdown: &Shutdown) {
    let Ok(client) = node.local.client_as(&Holder::Proxy) else { return };
    let selection = Selection { fields: format!("metadata.name={NAMESPACE}"), ..Selection::default() };
    let tasks = Tasks::of(shutdown);
    let reflector = Reflector::builder(client).watch::<Namespace>(selection).start(&tasks, shutdown.clone());
    let (mut changes, namespaces) = (reflector.changes(), reflector.cache::<Namespace>());
    let (mut followed, mut delay) = (None, RETRY_DELAY_MIN);
    reflector.synced().await;
    loop {
        let announced =
            namespaces.get("", NAMESPACE).and_then(|found| found.meta().annotations.get(AUTHORITIES).cloned());
        if announced != followed
            && let Some(wanted) = &announced
            && let Err(error) = Box::pin(catch_up(node, wanted)).await
        {
            if delay == RETRY_DELAY_MAX {
                warn!(error = format!("{error:#}"), "cannot sync the CA rotation state; retrying");
            }
            tokio::time::sleep(delay).await;
            delay = (delay * 2).min(RETRY_DELAY_MAX);
            continue;
        }
        (followed, delay) = (announced, RETRY_DELAY_MIN);
        if changes.recv().await.is_none() {
            return;
        }
    }
}

async fn catch_up(node: &NodeOptions, wanted: &str) -> Result<()> {
    let name = node.local.node_name();
    // Otherwise a master on this machine writes its files.
    let has_joined = node.local.store.is_none() && !node.local.is_supervised;
    if present(node)?.as_deref() != Some(wanted) {
        ensure!(has_joined, "the master on this machine has not issued its certificates yet");
        join::renew(node).await?;
    }
    // It is ahead of the announcement if the rotation was interrupted before the next one.
    let Some(has) = present(node)? else { anyhow::bail!("the node's certificates were not issued by the current CA") };
    if node.has_kubelet {
        let client = node.local.client_as(&Holder::Node(name.clone()))?;
        client.patch::<Node>("", &name, "", PatchKind::Merge, annotation_patch(&has).as_bytes()).await?;
    }
    Ok(())
}

/// The digest of what this node trusts, if its certificates are of the authority that signs. They outlast a power cut.
fn present(node: &NodeOptions) -> Result<Option<String>> {
    let certificates = node.local.certificates();
    let trusted = certificates.cluster_ca()?;
    for holder in [Holder::Node(node.local.node_name()), Holder::Proxy] {
        if !is_signed_by(&certificates.identity(&holder)?.cert_pem, &trusted) {
            return Ok(None);
        }
    }
    files::sync_directory(&node.local.directories().pki())?;
    Ok(Some(digest(&trusted)))
}

//! Waits for kubelets. After a restart or a restore, the API shows a node as ready before its kubelet is back.
//!
//! Callers limit the wait and ignore its result, because the transfer that follows reports why a node is unreachable.

use std::{collections::BTreeSet, time::Duration};

use anyhow::Result;
use forestay_machine::local_machine::LocalMachine;
use forestay_pki::certificates::Holder;
use futures::future::try_join_all;
use proto::forestay::node::v1::{ListVolumeDirectoriesRequest, volume_directories_client::VolumeDirectoriesClient};
use tonic::Code;

use crate::inventory::Inventory;

const POLL_INTERVAL: Duration = Duration::from_millis(500);

pub async fn wait_for(local: &LocalMachine, node: &str) -> Result<()> {
    let mut client = VolumeDirectoriesClient::new(local.channel_as(&Holder::Admin)?);
    let request = ListVolumeDirectoriesRequest { node: node.to_owned() };
    while client.list(request.clone()).await.is_err_and(|status| status.code() != Code::Unimplemented) {
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    Ok(())
}

/// Waits for each ready node that has a built-in volume.
pub async fn wait_for_all(local: &LocalMachine) -> Result<()> {
    let inventory = Inventory::read(&local.client_as(&Holder::Admin)?).await?;
    let volumes = inventory.claims.values().filter(|volume| inventory.ready_nodes.contains(&volume.id.node_uid));
    let nodes: BTreeSet<_> = volumes.map(|volume| volume.node.as_str()).collect();
    let waits: Vec<_> = nodes.into_iter().map(|node| wait_for(local, node)).collect();
    try_join_all(waits).await.map(drop)
}

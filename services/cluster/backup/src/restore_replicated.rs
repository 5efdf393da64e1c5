//! Restores the files of a replicated volume, on its owner or on another node.
//!
//! The files arrive under a new name. One write then points the volume at them and discards its record, so neither old copy
//! can become the volume again. Until then, the volume is unchanged.

use anyhow::{Context, Result, ensure};
use api_client::{Client, Selection};
use forestay_machine::local_machine::LocalMachine;
use forestay_pki::certificates::Holder;
use objects::{
    pod::{is_terminal, spec},
    volume::{claims_of, local},
};
use proto::{
    Kind,
    forestay::node::v1::ImportVolumeRequest,
    k8s::core::v1::{Node, PersistentVolume, Pod},
};
use tokio::time::timeout;

use crate::{
    inventory::{Volume, set_restored},
    peer_space::has_files,
    relocate::{Request, TIMEOUT, bound_volume, check_source_is_lost, delete_stranded_pods, has_directory},
};

/// Like [`crate::relocate::relocate`].
pub async fn restore<F: Future<Output = Result<()>>>(
    local: &LocalMachine,
    request: Request<'_>,
    volume: &Volume,
    upload: impl FnOnce(ImportVolumeRequest) -> F,
) -> Result<String> {
    let (client, node) = (local.client_as(&Holder::Admin)?, request.node);
    timeout(TIMEOUT, check(local, &client, &request, volume)).await.context("the API is not responding")??;
    let suffix = format!("{}.restored-{:08x}", volume.name, rand::random::<u32>());
    let directory = local::directory_name(request.namespace, request.claim, &suffix);
    upload(ImportVolumeRequest { node: node.to_owned(), folder: directory.clone(), ..ImportVolumeRequest::default() })
        .await?;
    let switching = async {
        let target = client.get::<Node>("", node).await?;
        let root = target.meta().annotations.get(local::FOLDERS).context("the node has no built-in volumes")?;
        loop {
            let mut stored = check(local, &client, &request, volume).await?;
            set_restored(&mut stored);
            volume_record::discard(&mut stored);
            local::set_existing_location(&mut stored, &target, format!("{root}/{directory}"));
            match client.update(&stored).await {
                Err(error) if error.is_conflict() => continue,
                updated => updated.context("cannot update the volume")?,
            };
            return delete_stranded_pods(&client, &request).await;
        }
    };
    let switched: Result<String> = timeout(TIMEOUT, switching).await.context("the API is not responding")?;
    let pods = switched
        .with_context(|| format!("the files are in {directory} on node {node}, but the restore did not finish"))?;
    Ok(format!("restored on node {node}{pods}; `stay volume list` shows the replaced copies"))
}

/// Returns the stored volume if its files may be replaced.
async fn check(
    local: &LocalMachine,
    client: &Client,
    request: &Request<'_>,
    volume: &Volume,
) -> Result<PersistentVolume> {
    let stored = bound_volume(client, request).await?;
    let is_same = stored.meta().uid == volume.id.uid
        && local::node(&stored) == Some(volume.node.as_str())
        && local::directory(&stored) == Some(volume.directory.as_str());
    ensure!(is_same, "the volume has moved meanwhile: run the command again");
    let has_copy = has_directory(local, request.node, &volume.directory)
        .await
        .with_context(|| format!("cannot reach node {} (if it is lost, name another with --to-node)", request.node))?;
    if request.node != volume.node || (!has_copy && !request.overwrite) {
        check_source_is_lost(local, client, &stored, request.node).await?;
    }
    if !has_copy {
        return Ok(stored);
    }
    let may_replace =
        request.overwrite || (request.node == volume.node && !has_files(local, volume).await.unwrap_or(true));
    ensure!(may_replace, "the volume already contains files: use --overwrite to replace them");
    let (pods, _) = client.list::<Pod>(request.namespace, Selection::default()).await.context("cannot list pods")?;
    for pod in pods.iter().filter(|pod| !is_terminal(pod) && spec(pod).node_name == request.node) {
        let is_user = claims_of(pod).iter().any(|used| used.claim == request.claim);
        ensure!(!is_user, "pod {}/{} is using the volume: stop that pod first", request.namespace, pod.meta().name);
    }
    Ok(stored)
}

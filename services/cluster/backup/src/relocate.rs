//! Restores the claim of a lost node on another node: `forestay restore --claims --to-node`.
//!
//! The files arrive first, and then one write points the PersistentVolume at them, so no pod sees an empty directory. The
//! volume is never deleted, so the old node keeps its files if it returns. An interrupted run can be repeated.

use anyhow::{Context, Result, bail, ensure};
use api_client::{Client, Selection};
use forestay_machine::local_machine::LocalMachine;
use forestay_pki::certificates::Holder;
use objects::{
    annotation::RESTORING_TO_NODE,
    condition,
    meta::{controller_of, is_deleting},
    pod::{is_scheduled, is_terminal, spec},
    volume::{claims_of, local},
};
use proto::{
    Kind,
    forestay::node::v1::{
        ImportVolumeRequest, ListVolumeDirectoriesRequest, volume_directories_client::VolumeDirectoriesClient,
    },
    k8s::{
        core::v1::{Node, PersistentVolume, PersistentVolumeClaim, Pod},
        meta::v1::{DeleteOptions, Preconditions},
    },
};
use tokio::time::timeout;
use tonic::Code;

use crate::inventory::set_restored;

/// For the API requests before the upload, and for those after it.
pub const TIMEOUT: std::time::Duration = std::time::Duration::from_secs(60);

pub struct Request<'a> {
    pub namespace: &'a str,
    pub claim: &'a str,
    pub node: &'a str,
    /// Whether to replace a directory of this volume that the node already has.
    pub overwrite: bool,
}

/// A move that has passed its checks.
struct Move {
    volume: PersistentVolume,
    target: Node,
    root: String,
    directory: String,
    needs_upload: bool,
}

/// Moves a claim's volume to `request.node`, and returns the line to print. `upload` sends the archive; its argument lacks
/// only the checksum.
///
/// # Errors
/// Returns an error if the claim has no built-in volume, a ready node still has its files, or a step fails.
pub async fn relocate<F: Future<Output = Result<()>>>(
    local: &LocalMachine,
    request: Request<'_>,
    upload: impl FnOnce(ImportVolumeRequest) -> F,
) -> Result<String> {
    let (client, node) = (local.client_as(&Holder::Admin)?, request.node);
    let planned = timeout(TIMEOUT, begin(local, &client, &request)).await.context("the API is not responding")??;
    if planned.needs_upload {
        upload(ImportVolumeRequest {
            node: node.to_owned(),
            folder: planned.directory.clone(),
            claim_namespace: request.namespace.to_owned(),
            claim_name: request.claim.to_owned(),
            overwrite: request.overwrite,
            ..ImportVolumeRequest::default()
        })
        .await?;
    }
    let finished = timeout(TIMEOUT, finish(local, &client, &request, &planned)).await;
    let pods = finished
        .context("the API is not responding")
        .and_then(|finished| finished)
        .with_context(|| format!("the files are on node {node}, but the move did not finish; run the command again"))?;
    Ok(match (planned.needs_upload, local::node(&planned.volume) == Some(node)) {
        (true, _) => format!("restored on node {node}{pods}"),
        (false, false) => format!(
            "restored on node {node}, with the files copied by an interrupted run (--overwrite replaces them){pods}"
        ),
        (false, true) => format!("already on node {node}; its files are unchanged (--overwrite replaces them){pods}"),
    })
}

async fn begin(local: &LocalMachine, client: &Client, request: &Request<'_>) -> Result<Move> {
    let Request { namespace, claim, node, overwrite } = *request;
    let mut volume = bound_volume(client, request).await?;
    let directory = local::directory(&volume).context("the claim's volume does not have a directory")?.to_owned();
    let target = client.get::<Node>("", node).await.with_context(|| format!("cannot get node {node}"))?;
    ensure!(is_ready(&target), "node {node} is not ready: choose another --to-node");
    let root = target.meta().annotations.get(local::FOLDERS).cloned();
    let root =
        root.with_context(|| format!("node {node} does not provide built-in volumes: choose another --to-node"))?;
    check_source_is_lost(local, client, &volume, node).await?;

    let is_moved = local::node(&volume) == Some(node);
    let is_resumed = volume.meta().annotations.get(RESTORING_TO_NODE).is_some_and(|target| target == node);
    let exists = has_directory(local, node, &directory).await?;
    ensure!(
        !exists || is_moved || is_resumed || overwrite,
        "node {node} already has a copy of this volume, which may be older or newer than the backup: adopt the \
         copy with `stay volume adopt {directory} --node {node} --claim {claim} -n {namespace}`, or replace it with --overwrite"
    );
    if !exists && !is_moved {
        // Imports are atomic, so a later run that finds the directory knows that it is complete and from a backup.
        volume.meta_mut().annotations.insert(RESTORING_TO_NODE.to_owned(), node.to_owned());
        volume = client.update(&volume).await.context("cannot update the volume")?;
    }
    Ok(Move { volume, target, root, directory, needs_upload: !exists || overwrite })
}

async fn finish(local: &LocalMachine, client: &Client, request: &Request<'_>, planned: &Move) -> Result<String> {
    let mut volume = bound_volume(client, request).await?;
    ensure!(
        volume.meta().uid == planned.volume.meta().uid && local::directory(&volume) == Some(&planned.directory),
        "the claim was bound to another volume during the upload"
    );
    // The old node may have returned during the upload.
    check_source_is_lost(local, client, &volume, request.node).await?;
    if planned.needs_upload || local::node(&volume) != Some(request.node) {
        set_restored(&mut volume);
    }
    local::set_existing_location(&mut volume, &planned.target, format!("{}/{}", planned.root, planned.directory));
    volume.meta_mut().annotations.remove(RESTORING_TO_NODE);
    client.update(&volume).await.context("cannot update the volume")?;
    delete_stranded_pods(client, request).await
}

pub async fn bound_volume(client: &Client, request: &Request<'_>) -> Result<PersistentVolume> {
    let claim =
        client.get::<PersistentVolumeClaim>(request.namespace, request.claim).await.context("cannot get the claim")?;
    ensure!(!is_deleting(claim.meta()), "the claim is being deleted: recreate it after the deletion finishes");
    let name = claim.spec.as_ref().map_or("", |spec| &spec.volume_name);
    ensure!(
        !name.is_empty(),
        "the claim has no volume to move: run a pod that uses the claim, then restore without --to-node"
    );
    let volume = client.get::<PersistentVolume>("", name).await.with_context(|| format!("cannot get volume {name}"))?;
    // Any claim can name any volume.
    let owner = volume.spec.as_ref().and_then(|spec| spec.claim_ref.as_ref());
    ensure!(owner.is_some_and(|owner| owner.uid == claim.meta().uid), "volume {name} is not bound to this claim");
    ensure!(local::node(&volume).is_some(), "volume {name} is not a built-in volume");
    Ok(volume)
}

/// A backup must not take the place of newer files that are still available.
pub async fn check_source_is_lost(
    local: &LocalMachine,
    client: &Client,
    volume: &PersistentVolume,
    target: &str,
) -> Result<()> {
    let sources: Vec<&str> = local::holders(volume).filter(|source| *source != target).collect();
    for source in sources {
        let is_up = match client.get::<Node>("", source).await {
            Err(error) if error.is_not_found() => false,
            node => is_ready(&node.with_context(|| format!("cannot get node {source}"))?),
        };
        ensure!(
            !is_up || !has_directory(local, source, local::directory(volume).unwrap_or_default()).await?,
            "node {source} is ready and still has the claim's files: restore without --to-node, or stop that node first"
        );
    }
    Ok(())
}

fn is_ready(node: &Node) -> bool {
    node.status.as_ref().is_some_and(|status| condition::is_true(&status.conditions, condition::READY))
}

pub async fn has_directory(local: &LocalMachine, node: &str, name: &str) -> Result<bool> {
    let mut nodes = VolumeDirectoriesClient::new(local.channel_as(&Holder::Admin)?);
    let listed = match nodes.list(ListVolumeDirectoriesRequest { node: node.to_owned() }).await {
        Ok(listed) => listed.into_inner().directories,
        Err(status) if status.code() == Code::Unimplemented => {
            bail!("--to-node requires Forestay 0.4 or later on the masters and on node {node}: run `stay upgrade`")
        }
        Err(status) => bail!(
            "node {node} is reported as ready, but did not list its volumes ({}): try again in a minute",
            status.message()
        ),
    };
    Ok(listed.iter().any(|directory| directory.name == name && directory.deleted_seconds.is_none()))
}

/// Deletes the claim's pods on other nodes without a grace period, which a lost kubelet would never confirm.
pub async fn delete_stranded_pods(client: &Client, request: &Request<'_>) -> Result<String> {
    let (mut pods, _) =
        client.list::<Pod>(request.namespace, Selection::default()).await.context("cannot list pods")?;
    pods.retain(|pod| is_scheduled(pod) && !is_terminal(pod) && spec(pod).node_name != request.node);
    pods.retain(|pod| claims_of(pod).iter().any(|used| used.claim == request.claim && !used.is_ephemeral));
    let mut report = String::new();
    for meta in pods.iter().map(Kind::meta) {
        let preconditions = Some(Preconditions { uid: Some(meta.uid.clone()), ..Preconditions::default() });
        let options = DeleteOptions { grace_period_seconds: Some(0), preconditions, ..DeleteOptions::default() };
        match client.delete::<Pod>(request.namespace, &meta.name, options).await {
            Err(error) if error.is_not_found() || error.is_conflict() => continue,
            deleted => deleted.with_context(|| format!("cannot delete pod {}", meta.name))?,
        };
        let next = if controller_of(meta).is_some() { "its controller will replace" } else { "you must recreate" };
        report += &format!("; deleted pod {}, which {next}", meta.name);
    }
    Ok(report)
}

//! Brings one node up to date with the catalog, with archives from other nodes.

use std::{
    collections::{BTreeSet, HashMap},
    sync::Arc,
    time::Duration,
};

use anyhow::{Context, Result, anyhow};
use apiserver_verbs::Api;
use futures::{StreamExt, future::BoxFuture, stream};
use objects::{condition, node::serves_grpc};
use parking_lot::Mutex;
use proto::{
    forestay::node::v1::{
        AdoptImageRequest, ImageArchive, ImageArchiveChunk, image_archives_client::ImageArchivesClient,
    },
    k8s::core::v1::Node,
};
use tokio::time::timeout;
use tonic::{Code, Status, Streaming, transport::Channel};

use super::{architecture, catalog, is_on_a_master};

/// A source that sends nothing for this long is abandoned.
const IDLE_TIMEOUT: Duration = Duration::from_secs(20);
/// The slowest accepted transfer.
const BYTES_PER_SECOND_MIN: u64 = 128 << 10;
/// Sources that are tried for one archive in one attempt.
const SOURCES_MAX: usize = 3;

/// The nodes that report each archive, by digest.
pub type Holders = Mutex<HashMap<String, BTreeSet<Arc<str>>>>;

/// Succeeds if nothing is left to do until the node or the catalog changes.
pub async fn update_node(api: &Api, holders: &Holders, name: &Arc<str>, has_peers: bool) -> Result<()> {
    let Some((node, mut kubelet)) = connect(api, name).await? else {
        holders.lock().values_mut().for_each(|nodes| _ = nodes.remove(name));
        return Ok(());
    };
    let (mut has_copied, mut failure) = (false, anyhow!("the node cannot load an archive: see its log"));
    loop {
        let (mut wanted, _) = catalog::read(api).await?;
        holders.lock().retain(|digest, _| wanted.archives.iter().any(|archive| archive.digest == *digest));
        wanted.archives.retain(|archive| archive.architecture == architecture(&node));
        let report = match kubelet.reconcile(wanted.clone()).await {
            // An earlier release.
            Err(status) if status.code() == Code::Unimplemented => return Ok(()),
            report => report?.into_inner(),
        };
        let mut needed = Vec::new();
        for archive in wanted.archives {
            if report.stored.contains(&archive.digest) {
                holders.lock().entry(archive.digest).or_default().insert(name.clone());
            } else if report.missing.contains(&archive.digest) {
                needed.push(archive);
            }
        }
        if report.can_adopt && has_peers && is_on_a_master(api, name, &node).await? {
            let mut archive = kubelet.adopt(AdoptImageRequest {}).await?.into_inner();
            archive.architecture = architecture(&node).to_owned();
            catalog::update(api, &|stored| catalog::add(stored, &archive)).await?;
        }
        if report.missing.is_empty() {
            return Ok(());
        }
        if has_copied || needed.is_empty() {
            return Err(failure);
        }
        for archive in needed {
            if let Err(error) = copy_from_any(api, holders, &archive, &kubelet).await {
                failure = error.context(format!("cannot copy {}", archive.names.join(", ")));
            }
        }
        has_copied = true;
    }
}

/// `None` unless the node is ready and has Forestay's kubelet.
async fn connect(api: &Api, name: &str) -> Result<Option<(Node, ImageArchivesClient<Channel>)>> {
    let node: Option<Node> = api.objects.read("", name).await?;
    let is_ready = |node: &Node| node.status.iter().any(|it| condition::is_true(&it.conditions, condition::READY));
    let Some(node) = node.filter(serves_grpc).filter(is_ready) else { return Ok(None) };
    let channel = api.connections.backends.kubelets.channel(name, &node)?;
    Ok(Some((node, ImageArchivesClient::new(channel))))
}

async fn copy_from_any(
    api: &Api,
    holders: &Holders,
    archive: &ImageArchive,
    target: &ImageArchivesClient<Channel>,
) -> Result<()> {
    let mut sources: Vec<Arc<str>> = holders.lock().get(&archive.digest).into_iter().flatten().cloned().collect();
    // A random order spreads the load, and keeps a bad source from hiding the others.
    sources.sort_by_cached_key(|_| uuid::Uuid::new_v4());
    sources.truncate(SOURCES_MAX);
    let limit = IDLE_TIMEOUT * 2 + Duration::from_secs(archive.size_bytes / BYTES_PER_SECOND_MIN);
    let mut failure = anyhow!("no ready node has the archive: run `stay image import` or `stay image remove`");
    for source in sources {
        match timeout(limit, copy(api, &source, archive, target)).await {
            Ok(Ok(())) => return Ok(()),
            Ok(Err(error)) => failure = error.context(format!("from node {source}")),
            Err(_) => failure = anyhow!("the transfer from node {source} is too slow"),
        }
    }
    Err(failure)
}

async fn copy(api: &Api, source: &str, archive: &ImageArchive, target: &ImageArchivesClient<Channel>) -> Result<()> {
    let (_, mut source) = connect(api, source).await?.context("the node is not ready")?;
    let content = timeout(IDLE_TIMEOUT, source.download(archive.clone())).await??.into_inner();
    upload(target.clone(), archive.clone(), content).await?;
    Ok(())
}

/// Forwards at most the archive's size. The expected digest comes from the catalog, never from the source.
fn upload(
    mut target: ImageArchivesClient<Channel>,
    archive: ImageArchive,
    content: Streaming<ImageArchiveChunk>,
) -> BoxFuture<'static, Result<(), Status>> {
    let rest = stream::unfold((content, archive.size_bytes), |(mut content, bytes_left)| async move {
        let chunk = timeout(IDLE_TIMEOUT, content.message()).await.ok()?.ok()??.chunk;
        let bytes_left = bytes_left.checked_sub(chunk.len() as u64)?;
        Some((ImageArchiveChunk { archive: None, chunk }, (content, bytes_left)))
    });
    let first = ImageArchiveChunk { archive: Some(archive), ..ImageArchiveChunk::default() };
    Box::pin(async move { target.upload(stream::iter([first]).chain(rest)).await.map(drop) })
}

//! The data of built-in claims: from their nodes into a backup, through the API server.

use std::{
    collections::BTreeMap,
    io::{BufReader, Seek},
    path::Path,
    time::Duration,
};

use anyhow::{Context, Result, anyhow, ensure};
use files::{Writeback, file_tree::archive};
use forestay_data_dir::shared_directory;
use forestay_machine::local_machine::LocalMachine;
use forestay_pki::certificates::Holder;
use futures::{FutureExt, Stream, StreamExt, future::BoxFuture};
use proto::forestay::node::v1::{ExportVolumeRequest, ExportVolumeResponse, volumes_client::VolumesClient};
use sha2::{Digest, Sha256};
use tokio::{
    fs::{self, File},
    io::AsyncWriteExt,
    time::{Instant, timeout, timeout_at},
};
use tonic::Status;

use crate::{
    inventory::{Inventory, Volume},
    manifest::{Manifest, VolumeCopy},
    snapshots::CurrentSnapshot,
    space::Reserve,
    transfer::{CHUNK_TIMEOUT, blocking, refused},
};

pub const CHUNK_BYTES: usize = 256 << 10;
/// A copy fails once it is [`CHUNK_TIMEOUT`] behind this rate.
const BYTES_PER_SECOND_MIN: u64 = 16 << 10;

#[derive(Debug, thiserror::Error)]
#[error(
    "the volume exceeds the {0} MiB left in its namespace's share of the backup space: delete files, expand the claim, or free space in --backup-dir"
)]
pub struct TooLarge(u64);

/// How much of the disk one namespace may take.
pub enum Share {
    All,
    /// In one backup, its requests and a tenth of the free space. In all backups together, three times what it leaves free.
    Fair {
        /// What earlier backups have of each namespace.
        held_bytes: BTreeMap<String, u64>,
    },
}

impl Share {
    /// `namespace` is `None` if no other one has claims.
    fn bytes_max(&self, namespace: Option<&str>, requested_bytes: u64, room: u64) -> u64 {
        let Self::Fair { held_bytes } = self else { return u64::MAX };
        let per_backup = requested_bytes.saturating_add(room / 10);
        let Some(namespace) = namespace else { return per_backup };
        let held = held_bytes.get(namespace).copied().unwrap_or(0);
        per_backup.min((held.saturating_add(room) / 4 * 3).saturating_sub(held))
    }
}

pub fn namespace(claim: &str) -> &str {
    claim.split_once('/').map_or(claim, |(namespace, _)| namespace)
}

/// Copies all claims into a backup within `time_max`. One that fails is noted in the manifest.
pub async fn export(
    local: &LocalMachine,
    folder: &Path,
    reserve: &Reserve,
    share: &Share,
    time_max: Duration,
    manifest: &mut Manifest,
) -> Result<()> {
    let inventory = Inventory::read(&local.client_as(&Holder::Admin)?).await?;
    let nodes = VolumesClient::new(local.channel_as(&Holder::Admin)?);
    let request = |request: ExportVolumeRequest| {
        let mut nodes = nodes.clone();
        async move { nodes.export(request).await.map(tonic::Response::into_inner) }.boxed()
    };
    export_from(local, request, inventory, folder, Limits { reserve, share, time_max }, manifest).await
}

/// Copies one volume into a new archive, and returns its checksum.
pub async fn export_one(
    local: &LocalMachine,
    volume: &Volume,
    snapshot: &mut CurrentSnapshot,
    archive: &Path,
    reserve: &Reserve,
    bytes_max: u64,
) -> Result<String> {
    let mut out = File::create_new(archive).await.with_context(|| format!("cannot create {}", archive.display()))?;
    let mut nodes = VolumesClient::new(local.channel_as(&Holder::Admin)?);
    let request = snapshot.request(local, volume).await?;
    let answer = timeout(CHUNK_TIMEOUT, nodes.export(request)).await.context("the volume's node is not responding")?;
    receive(answer.map_err(refused)?.into_inner(), &mut out, reserve, bytes_max).await
}

struct Limits<'a> {
    reserve: &'a Reserve,
    share: &'a Share,
    time_max: Duration,
}

/// Each namespace gets an equal part of the remaining time, so the larger ones inherit what the smaller ones left. Claims
/// that ran out of time are retried once, with the time that is left at the end.
async fn export_from<S: Stream<Item = Result<ExportVolumeResponse, Status>> + Unpin>(
    local: &LocalMachine,
    request: impl Fn(ExportVolumeRequest) -> BoxFuture<'static, Result<S, Status>>,
    inventory: Inventory,
    folder: &Path,
    Limits { reserve, share, time_max }: Limits<'_>,
    manifest: &mut Manifest,
) -> Result<()> {
    let (start, mut namespaces) = (Instant::now(), largest_first(inventory));
    let (is_alone, mut retry_bytes) = (namespaces.len() == 1, BTreeMap::new());
    while let Some((namespace, claims)) = namespaces.pop() {
        let is_retry = retry_bytes.contains_key(&namespace);
        let waiting = if is_retry { namespaces.len() } else { namespaces.len() - retry_bytes.len() };
        let time = time_max.saturating_sub(start.elapsed()) / u32::try_from(waiting + 1)?;
        let first_bytes =
            share.bytes_max((!is_alone).then_some(namespace.as_str()), requested(&claims), reserve.room()?);
        let mut bytes_left = retry_bytes.get(&namespace).copied().unwrap_or(first_bytes);
        let (namespace_start, mut unfinished) = (Instant::now(), Claims::new());
        let mut snapshot = CurrentSnapshot::default();
        for (claim, volume) in claims {
            let Volume { id, node, .. } = volume.clone();
            let file = format!("claim-{}.tar", manifest.claims.len() + 1);
            let mut out =
                File::create_new(folder.join(&file)).await.with_context(|| format!("cannot create {file}"))?;
            let (time_left, late) = (
                time.saturating_sub(namespace_start.elapsed()),
                "the claim's namespace has used up its share of --backup-claims-timeout",
            );
            let copy = async {
                ensure!(!time_left.is_zero(), late);
                let export = snapshot.request(local, &volume).await?;
                let answer = timeout(CHUNK_TIMEOUT, request(export)).await;
                receive(answer.context("no response")?.map_err(refused)?, &mut out, reserve, bytes_left).await
            };
            manifest.volumes.insert(claim.clone(), id);
            let copied = timeout(time_left, copy).await.unwrap_or_else(|_| Err(anyhow!(late)));
            match copied {
                Ok(checksum) => {
                    bytes_left = bytes_left.saturating_sub(out.metadata().await?.len());
                    manifest.files.insert(file.clone(), checksum);
                    manifest.missing_claims.remove(&claim);
                    let is_apart = is_retry && volume.snapshot_group.len() > 1;
                    let apart = is_apart.then(|| "it was copied later than its pod's other volumes".to_owned());
                    manifest
                        .inconsistent_claims
                        .extend(snapshot.inconsistency.clone().or(apart).map(|why| (claim.clone(), why)));
                    manifest.claims.insert(claim, file);
                }
                Err(error) => {
                    fs::remove_file(folder.join(file)).await?;
                    unfinished.extend((namespace_start.elapsed() >= time).then(|| (claim.clone(), volume)));
                    manifest
                        .missing_claims
                        .insert(claim, format!("cannot copy the volume from node {node}: {error:#}"));
                }
            }
        }
        if !is_retry && !unfinished.is_empty() {
            retry_bytes.insert(namespace.clone(), bytes_left);
            namespaces.insert(0, (namespace, unfinished));
        }
    }
    Ok(())
}

type Claims = Vec<(String, Volume)>;

/// The namespaces by their requests. Within each, the smallest directory is first, the claims of one snapshot are
/// adjacent, and those of failed nodes are last.
fn largest_first(Inventory { claims, ready_nodes, .. }: Inventory) -> Vec<(String, Claims)> {
    let mut used: Claims = claims.into_iter().filter(|(_, volume)| volume.has_directory).collect();
    used.sort_by_key(|(_, volume)| {
        (!ready_nodes.contains(&volume.id.node_uid), volume.snapshot_group.first().cloned(), volume.requested_bytes)
    });
    let mut namespaces = BTreeMap::<String, Claims>::new();
    for (claim, volume) in used {
        namespaces.entry(namespace(&claim).to_owned()).or_default().push((claim, volume));
    }
    let mut namespaces: Vec<_> = namespaces.into_iter().collect();
    namespaces.sort_by_key(|(_, claims)| std::cmp::Reverse(requested(claims)));
    namespaces
}

fn requested(claims: &[(String, Volume)]) -> u64 {
    claims.iter().fold(0, |sum, (_, volume)| sum.saturating_add(volume.requested_bytes))
}

/// Returns the archive's checksum, once it has read the archive back as a restore would.
async fn receive(
    mut responses: impl Stream<Item = Result<ExportVolumeResponse, Status>> + Unpin,
    out: &mut File,
    reserve: &Reserve,
    bytes_max: u64,
) -> Result<String> {
    let (mut hasher, mut bytes, start) = (Sha256::new(), 0, Instant::now());
    let mut writeback = Writeback::default();
    loop {
        let due = Instant::now().min(start + Duration::from_secs(bytes / BYTES_PER_SECOND_MIN)) + CHUNK_TIMEOUT;
        let response = timeout_at(due, responses.next()).await.ok().filter(|_| Instant::now() <= due);
        let response = response.context("the node stopped sending data, or is sending it too slowly")?;
        let response = response.context("the archive ended unexpectedly")?.map_err(refused)?;
        bytes += response.chunk.len() as u64;
        if bytes > bytes_max {
            return Err(TooLarge(bytes_max >> 20).into());
        }
        reserve.check(response.chunk.len() as u64)?;
        writeback.write_all(out, &response.chunk).await?;
        hasher.update(&response.chunk);
        if !response.sha256.is_empty() {
            ensure!(hasher.finalize()[..] == response.sha256[..], "the archive was damaged in transit");
            out.flush().await?;
            out.sync_all().await?;
            let written = out.try_clone().await?.into_std().await;
            blocking(move || verify_archive(written)).await.context("the archive failed verification")?;
            return Ok(hex::encode(response.sha256));
        }
    }
}

/// Reads the archives of a backup as their nodes would in a restore. Blocks.
pub fn verify(folder: &Path, manifest: &Manifest) -> Result<()> {
    for VolumeCopy { claim, file, .. } in &manifest.copies() {
        let opened = shared_directory::open(&folder.join(file)).with_context(|| format!("cannot read {file}"))?;
        verify_archive(opened).map_err(|error| {
            anyhow!("the claim {claim} cannot be restored from {file} ({error:#}): restore it from another backup")
        })?;
    }
    Ok(())
}

fn verify_archive(mut file: std::fs::File) -> Result<()> {
    file.rewind()?;
    Ok(archive::verify(&mut BufReader::with_capacity(CHUNK_BYTES, file))?)
}

#[cfg(test)]
mod tests {
    use futures::stream;

    use super::*;
    use crate::options::tests::options;

    #[tokio::test]
    async fn an_archive_that_a_restore_would_refuse_is_no_copy() {
        let folder = tempfile::tempdir().unwrap();
        let reserve = Reserve::minimal(folder.path(), &options(&[])).unwrap();
        std::fs::write(folder.path().join("rows"), [1; 2000]).unwrap();
        let mut whole = Vec::new();
        archive::pack(folder.path(), &mut whole).unwrap();
        for (bytes, is_copy) in [(&whole[..], true), (&whole[..2000], false)] {
            let (chunk, sha256) = (bytes.to_vec().into(), Sha256::digest(bytes).to_vec().into());
            let responses = stream::iter([Ok(ExportVolumeResponse { chunk, sha256 })]);
            let mut out = File::from_std(tempfile::tempfile().unwrap());
            let received = receive(responses, &mut out, &reserve, u64::MAX).await;
            assert_eq!(received.is_ok(), is_copy, "{received:?}");
        }
    }

    #[tokio::test]
    async fn an_endless_claim_ends_at_its_share_or_at_the_reserve() {
        let folder = tempfile::tempdir().unwrap();
        let mut out = File::create(folder.path().join("claim")).await.unwrap();
        let chunk = ExportVolumeResponse { chunk: vec![0; CHUNK_BYTES].into(), ..ExportVolumeResponse::default() };
        let chunks = || stream::repeat(chunk.clone()).map(Ok).take(100);
        let reserve = Reserve::minimal(folder.path(), &options(&[])).unwrap();
        let refused = receive(chunks(), &mut out, &reserve, 2 << 20).await;
        assert!(refused.unwrap_err().to_string().starts_with("the volume exceeds the 2 MiB"));
        let refused = receive(chunks(), &mut out, &reserve.raised_by(u64::MAX), u64::MAX).await;
        assert!(refused.unwrap_err().to_string().starts_with("not enough space"));
        out.flush().await.unwrap();
        assert_eq!(out.metadata().await.unwrap().len(), 2 << 20);
    }

    #[test]
    fn namespace_cannot_fill_the_disk_over_several_backups() {
        let (mut held, mut room) = (0, 1000);
        for _ in 0..20 {
            let share = Share::Fair { held_bytes: [("large".into(), held)].into() };
            assert!(share.bytes_max(Some("small"), 100, room) >= 125);
            let taken = share.bytes_max(Some("large"), u64::MAX, room);
            (held, room) = (held + taken, room - taken);
        }
        assert_eq!(held, 750);
    }

    #[tokio::test(start_paused = true)]
    async fn slow_claims_use_only_the_time_of_their_namespace() {
        let directory = tempfile::tempdir().unwrap();
        let reserve = Reserve::minimal(directory.path(), &options(&[])).unwrap();
        let mut whole = Vec::new();
        archive::pack(directory.path(), &mut whole).unwrap();
        let whole = ExportVolumeResponse { sha256: Sha256::digest(&whole).to_vec().into(), chunk: whole.into() };
        let request = |request: ExportVolumeRequest| {
            let response = if request.folder == "shop/db" { whole.clone() } else { ExportVolumeResponse::default() };
            let delayed = |response| tokio::time::sleep(Duration::from_secs(45)).map(|()| Ok(response));
            std::future::ready(Ok(stream::repeat(response).then(delayed).boxed())).boxed()
        };
        let claims = [("slow/a", 1), ("slow/b", 1), ("slow/c", 1), ("slow/d", 1), ("shop/db", 9)].map(
            |(claim, requested_bytes)| {
                (
                    claim.into(),
                    Volume { directory: claim.into(), has_directory: true, requested_bytes, ..Volume::default() },
                )
            },
        );
        let inventory = Inventory { claims: claims.into(), ..Inventory::default() };
        let (mut manifest, start, time_max) = (Manifest::default(), Instant::now(), Duration::from_secs(200));
        let limits = Limits { reserve: &reserve, share: &Share::All, time_max };
        export_from(&options(&[]).local, request, inventory, directory.path(), limits, &mut manifest).await.unwrap();
        assert!(start.elapsed().as_secs() == 200 && manifest.claims.contains_key("shop/db"), "{manifest:?}");
        assert!(manifest.inconsistent_claims.contains_key("shop/db"));
        assert!(manifest.missing_claims["slow/a"].contains("too slowly"));
        assert!(manifest.missing_claims["slow/d"].contains("--backup-claims-timeout"));
    }
}

//! The data of built-in claims: from their nodes into a backup, and back, through the API server.

use std::{
    collections::BTreeMap,
    io::{BufReader, Seek},
    path::Path,
    sync::Arc,
    time::Duration,
};

use anyhow::{Context, Result, anyhow, ensure};
use api_client::Selection;
use futures::{Stream, StreamExt, stream};
use kubelet::file_tree::archive;
use objects::{
    meta::has_finalizer,
    volume::{local, requested},
};
use proto::{
    Kind,
    forestay::node::v1::{
        ExportVolumeRequest, ExportVolumeResponse, ImportVolumeRequest, volumes_client::VolumesClient,
    },
    k8s::core::v1::{PersistentVolume, PersistentVolumeClaim},
};
use sha2::{Digest, Sha256};
use tokio::{
    fs::{self, File},
    io::{AsyncReadExt, AsyncWriteExt},
    sync::Notify,
    time::timeout,
};
use tonic::{Code, Status};

use super::{CHUNK_TIMEOUT, blocking, manifest::Manifest, space::Reserve};
use crate::{certificates::Holder, role::ProcessContext};

const CHUNK_BYTES: usize = 256 << 10;
/// How long a node may take for a chunk of an import; after the last it syncs its disk and deletes the old files.
const IMPORT_TIMEOUT: Duration = Duration::from_secs(600);

/// The built-in volume of a claim.
pub struct Volume {
    node: String,
    folder: String,
    /// False until a pod has used it.
    has_folder: bool,
    /// The claim's size, which nothing enforces.
    requested_bytes: u64,
}

/// How much of the disk one claim may take.
#[derive(Clone, Copy)]
pub enum Share {
    All,
    /// Its size, and a tenth of the room: the copies that are kept of a runaway claim leave room for the others.
    Fair,
}

impl Share {
    fn bytes_max(self, requested_bytes: u64, room: u64) -> u64 {
        match self {
            Self::All => u64::MAX,
            Self::Fair => requested_bytes.saturating_add(room / 10),
        }
    }
}

/// By `NAMESPACE/NAME` of their claims.
pub async fn volumes(context: &ProcessContext) -> Result<BTreeMap<String, Volume>> {
    let client = context.client_as(&Holder::Admin)?;
    let lists = futures::future::try_join(
        client.list::<PersistentVolumeClaim>("", Selection::default()),
        client.list::<PersistentVolume>("", Selection::default()),
    );
    let lists = timeout(CHUNK_TIMEOUT, lists).await.context("the API does not answer")?;
    let ((claims, _), (volumes, _)) = lists.context("list the claims, for which the API must serve")?;
    // By the claim that a volume names: any claim can name any volume.
    let claim_uid = |volume: &PersistentVolume| Some(volume.spec.as_ref()?.claim_ref.as_ref()?.uid.clone());
    let volumes: BTreeMap<_, _> = volumes.iter().filter_map(|volume| Some((claim_uid(volume)?, volume))).collect();
    let with_volume = |claim: &PersistentVolumeClaim| {
        let volume = *volumes.get(&claim.meta().uid)?;
        let found = Volume {
            node: local::node(volume)?.to_owned(),
            folder: local::folder(volume, Path::new(""))?.to_str()?.to_owned(),
            has_folder: has_finalizer(volume.meta(), local::FOLDER),
            requested_bytes: u64::try_from(requested(claim).value()).unwrap_or(0),
        };
        Some((format!("{}/{}", claim.meta().namespace, claim.meta().name), found))
    };
    Ok(claims.iter().filter_map(with_volume).collect())
}

/// Copies all claims into a backup, the smallest first. One that fails is noted in the manifest, and stops no other.
pub async fn export(
    context: &ProcessContext,
    folder: &Path,
    reserve: &Reserve,
    share: Share,
    manifest: &mut Manifest,
) -> Result<()> {
    let mut used: Vec<_> = volumes(context).await?.into_iter().filter(|(_, volume)| volume.has_folder).collect();
    used.sort_by_key(|(_, volume)| volume.requested_bytes);
    for (claim, volume) in used {
        let bytes_max = share.bytes_max(volume.requested_bytes, reserve.room()?);
        let file = format!("claim-{}.tar", manifest.claims.len() + 1);
        let mut out = File::options()
            .read(true)
            .write(true)
            .create_new(true)
            .open(folder.join(&file))
            .await
            .with_context(|| format!("create {file}"))?;
        match export_one(context, &volume, &mut out, reserve, bytes_max).await {
            Ok(checksum) => {
                manifest.files.insert(file.clone(), checksum);
                manifest.claims.insert(claim, file);
            }
            Err(error) => {
                fs::remove_file(folder.join(file)).await?;
                manifest.missing_claims.insert(claim, format!("copy it from node {}: {error:#}", volume.node));
            }
        }
    }
    Ok(())
}

async fn export_one(
    context: &ProcessContext,
    volume: &Volume,
    out: &mut File,
    reserve: &Reserve,
    bytes_max: u64,
) -> Result<String> {
    let mut nodes = VolumesClient::new(context.channel_as(&Holder::Admin)?);
    let request = ExportVolumeRequest { node: volume.node.clone(), folder: volume.folder.clone() };
    let answer = timeout(CHUNK_TIMEOUT, nodes.export(request)).await.context("no answer")?;
    receive(answer.map_err(refused)?.into_inner(), out, reserve, bytes_max).await
}

/// Returns the archive's checksum, once it has read the archive back as a restore would.
async fn receive(
    mut responses: impl Stream<Item = Result<ExportVolumeResponse, Status>> + Unpin,
    out: &mut File,
    reserve: &Reserve,
    bytes_max: u64,
) -> Result<String> {
    let (mut hasher, mut bytes) = (Sha256::new(), 0);
    loop {
        let response = timeout(CHUNK_TIMEOUT, responses.next()).await.context("it stopped sending")?;
        let response = response.context("the archive ended early")?.map_err(refused)?;
        bytes += response.chunk.len() as u64;
        ensure!(
            bytes <= bytes_max,
            "it has over {} MiB, more than the claim's size and a tenth of the room for backups: delete files, or expand the claim",
            bytes_max >> 20
        );
        reserve.check(response.chunk.len() as u64)?;
        out.write_all(&response.chunk).await?;
        hasher.update(&response.chunk);
        if !response.sha256.is_empty() {
            ensure!(hasher.finalize()[..] == response.sha256[..], "the archive was damaged on its way");
            out.flush().await?;
            out.sync_all().await?;
            let written = out.try_clone().await?.into_std().await;
            blocking(move || verify_archive(written)).await.context("its archive could not be restored")?;
            return Ok(hex::encode(response.sha256));
        }
    }
}

/// Reads the archives of a backup as their nodes would in a restore. Blocks.
pub fn verify(folder: &Path, manifest: &Manifest) -> Result<()> {
    for (claim, file) in &manifest.claims {
        let opened = std::fs::File::open(folder.join(file)).with_context(|| format!("read {file}"))?;
        verify_archive(opened).map_err(|error| {
            anyhow!("the claim {claim} cannot be restored from {file} ({error:#}): use another backup for it")
        })?;
    }
    Ok(())
}

fn verify_archive(mut file: std::fs::File) -> Result<()> {
    file.rewind()?;
    Ok(archive::verify(&mut BufReader::with_capacity(CHUNK_BYTES, file))?)
}

/// The claims that `--claims` names, with their files.
pub fn chosen(manifest: &Manifest, names: &[String]) -> Result<BTreeMap<String, String>> {
    let has_claims = !manifest.claims.is_empty() || !manifest.missing_claims.is_empty();
    ensure!(has_claims, "it has no data of claims: only backups made with --backup-claims do");
    if names == ["all"] {
        return Ok(manifest.claims.clone());
    }
    let with_file = |name: &String| match (manifest.claims.get(name), manifest.missing_claims.get(name)) {
        (Some(file), _) => Ok((name.clone(), file.clone())),
        (None, Some(why)) => Err(anyhow!("it lacks the claim {name} ({why}): use an earlier backup")),
        (None, None) => Err(anyhow!("it has no claim {name}, only {:?}", manifest.claims.keys())),
    };
    names.iter().map(with_file).collect()
}

/// Gives claims the data of a verified backup, each whole or not at all. Returns a line for each.
pub async fn import(context: &ProcessContext, folder: &Path, names: &[String], overwrite: bool) -> Result<String> {
    let manifest = Manifest::read(folder)?.unwrap_or_default();
    let (chosen, volumes) = (chosen(&manifest, names)?, volumes(context).await?);
    let (mut restored, mut failed) = (String::new(), String::new());
    for claim in manifest.missing_claims.keys().filter(|_| names == ["all"]) {
        failed += &format!("{claim}: the backup lacks it: use an earlier one\n");
    }
    for (claim, file) in chosen {
        let (Some(volume), Some((namespace, name))) = (volumes.get(&claim), claim.split_once('/')) else {
            failed += &format!("{claim}: no such claim has a built-in volume: create it, and let a pod use it once\n");
            continue;
        };
        let first = ImportVolumeRequest {
            node: volume.node.clone(),
            folder: volume.folder.clone(),
            claim_namespace: namespace.to_owned(),
            claim_name: name.to_owned(),
            overwrite,
            sha256: hex::decode(&manifest.files[&file])?.into(),
            ..ImportVolumeRequest::default()
        };
        match import_one(context, first, &folder.join(file)).await {
            Ok(()) => restored += &format!("{claim}: restored on node {}\n", volume.node),
            Err(error) => failed += &format!("{claim}: node {}: {error:#}\n", volume.node),
        }
    }
    ensure!(failed.is_empty(), "not every claim was restored\n{restored}{}", failed.trim_end());
    Ok(restored)
}

async fn import_one(context: &ProcessContext, first: ImportVolumeRequest, archive: &Path) -> Result<()> {
    let progress = Arc::new(Notify::new());
    let chunks = stream::unfold((File::open(archive).await?, progress.clone()), |(mut file, progress)| async move {
        let mut chunk: Vec<u8> = Vec::with_capacity(CHUNK_BYTES);
        // After an error the node finds the archive incomplete.
        file.read_buf(&mut chunk).await.ok().filter(|count| *count > 0)?;
        progress.notify_one();
        Some((ImportVolumeRequest { chunk: chunk.into(), ..ImportVolumeRequest::default() }, (file, progress)))
    });
    let mut nodes = VolumesClient::new(context.channel_as(&Holder::Admin)?);
    let stalled = async { while timeout(IMPORT_TIMEOUT, progress.notified()).await.is_ok() {} };
    tokio::select! {
        answer = nodes.import(stream::iter([first]).chain(chunks)) => answer.map(drop).map_err(refused),
        () = stalled => Err(anyhow!("no answer")),
    }
}

fn refused(status: Status) -> anyhow::Error {
    match status.code() {
        Code::Unimplemented => anyhow!("the node or the master runs an earlier version: upgrade it"),
        _ => anyhow!("{}", status.message()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn an_archive_that_a_restore_would_refuse_is_no_copy() {
        let folder = tempfile::tempdir().unwrap();
        let reserve = Reserve::minimal(folder.path(), &crate::settings::tests::settings(&[])).unwrap();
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
        let reserve = Reserve::minimal(folder.path(), &crate::settings::tests::settings(&[])).unwrap();
        let refused = receive(chunks(), &mut out, &reserve, Share::Fair.bytes_max(1 << 20, 10 << 20)).await;
        assert!(refused.unwrap_err().to_string().starts_with("it has over 2 MiB"));
        let refused = receive(chunks(), &mut out, &reserve.raised_by(u64::MAX), Share::All.bytes_max(0, 0)).await;
        assert!(refused.unwrap_err().to_string().starts_with("no room"));
        out.flush().await.unwrap();
        assert_eq!(out.metadata().await.unwrap().len(), 2 << 20);
    }
}

//! The files of a backup: the store's snapshot, the CAs and the cluster-wide flags.

use std::{
    fs::File,
    io::{self, Read},
    path::{Path, PathBuf},
    time::Duration,
};

use anyhow::{Context, Result, ensure};
use apiserver_storage::SecretsKeys;
use digest_io::IoWrapper;
use files::Writeback;
use forestay_data_dir::shared_directory;
use forestay_machine::local_machine::LocalMachine;
use forestay_pki::certificates::{Holder, keyring_in};
use process_runtime::tls::write_private;
use proto::{
    Kind,
    forestay::cluster::v1::{SnapshotRequest, cluster_client::ClusterClient},
    k8s::core::v1::Namespace,
};
use sha2::{Digest, Sha256};
use tokio::io::AsyncWriteExt;

use crate::{
    manifest::Manifest,
    options::BackupOptions,
    space::{self, Reserve},
    transfer::CHUNK_TIMEOUT,
};

/// A snapshot of the store, in the format of `raft-store restore`.
pub(crate) const STORE: &str = "store.snapshot";
/// Both certificate authorities with their keys: certificates of nodes and administrators stay valid after a restore.
pub(crate) const AUTHORITIES: &str = "authorities";
pub(crate) const FLAGS: &str = "cluster-flags";
/// The SHA-256 at the end of a snapshot.
const CHECKSUM_BYTES: u64 = 32;
/// Without a quorum the API cannot read.
const READ_TIMEOUT: Duration = Duration::from_secs(10);
/// For the whole snapshot.
const SNAPSHOT_TIMEOUT: Duration = Duration::from_secs(2 * 3600);

/// Names and contents.
type Files = Vec<(&'static str, String)>;

/// The files of every backup, besides the snapshot and the manifest. A restore puts them back.
pub(crate) fn files(options: &BackupOptions) -> Result<Files> {
    let flags = (options.cluster_flags)(&options.local.data_dir)?;
    Ok(vec![(AUTHORITIES, options.local.certificates().export_bundle()?), (FLAGS, flags)])
}

/// What it takes to read the objects of a backup.
pub struct Contents {
    pub snapshot: PathBuf,
    pub keys: SecretsKeys,
    pub cluster_flags: String,
}

/// Verifies the folder of a backup. Blocks.
pub fn open(folder: &Path) -> Result<Contents> {
    let snapshot = folder.join(STORE);
    ensure!(
        snapshot.exists(),
        "{STORE} is missing: specify a directory created by `forestay backup` or listed by `forestay backups`"
    );
    if let Some(manifest) = Manifest::read(folder)? {
        manifest.verify(folder, &manifest.cluster_files())?;
    }
    let keys = keyring_in(&read_text(folder, AUTHORITIES)?)?.map(|keyring| keyring.storage_keys()).unwrap_or_default();
    Ok(Contents { snapshot, keys, cluster_flags: read_text(folder, FLAGS)? })
}

pub(crate) fn read_text(backup: &Path, name: &str) -> Result<String> {
    shared_directory::read_text(&backup.join(name)).with_context(|| format!("cannot read {name}"))
}

/// Writes the files that were read before the snapshot, if they still fit it.
pub(crate) fn write_files(options: &BackupOptions, folder: &Path, before: &Files) -> Result<()> {
    ensure!(files(options)? == *before, "the cluster's keys or flags changed during the backup: try again");
    Ok(before.iter().try_for_each(|(name, text)| write_private(&folder.join(name), text))?)
}

/// A full disk replaces all other advice.
pub(crate) fn snapshot_error(local: &LocalMachine, error: anyhow::Error) -> anyhow::Error {
    match space::full_store_advice(&local.directories().store()) {
        Some(advice) => anyhow::anyhow!("{}", error.root_cause()).context(format!("cannot copy the store: {advice}")),
        None => error.context("cannot copy the store"),
    }
}

/// See [`Manifest::cluster`].
pub(crate) async fn cluster_id(local: &LocalMachine) -> Result<String> {
    let client = local.client_as(&Holder::Admin)?;
    let answer = tokio::time::timeout(READ_TIMEOUT, client.get::<Namespace>("", "kube-system")).await;
    let namespace = answer.context("the API is not responding")??;
    Ok(namespace.meta().uid.chars().take(8).collect())
}

pub(crate) async fn download(local: &LocalMachine, file: &File, reserve: &Reserve) -> Result<i64> {
    let mut file = tokio::fs::File::from_std(file.try_clone()?);
    let mut master = ClusterClient::new(local.channel_as(&Holder::Admin)?);
    let asked = tokio::time::timeout(CHUNK_TIMEOUT, master.snapshot(SnapshotRequest {})).await;
    let mut chunks = asked.context("the master did not respond in time")??.into_inner();
    let (mut revision, mut remaining, start) = (0, 1, std::time::Instant::now());
    let mut writeback = Writeback::default();
    while let Some(chunk) = tokio::time::timeout(CHUNK_TIMEOUT, chunks.message())
        .await
        .context("the master stopped sending the snapshot")??
    {
        ensure!(start.elapsed() < SNAPSHOT_TIMEOUT, "the master is sending the snapshot too slowly");
        reserve.check(chunk.remaining_bytes.saturating_add(chunk.piece.len() as u64))?;
        writeback.write_all(&mut file, &chunk.piece).await?;
        (revision, remaining) = (chunk.revision, chunk.remaining_bytes);
    }
    ensure!(remaining == 0, "the snapshot is truncated: {remaining} bytes are missing");
    file.flush().await?;
    file.sync_all().await?;
    Ok(revision)
}

/// Verifies the checksum at the end of a snapshot file. Returns the file's size.
pub(crate) fn verify_checksum(path: &Path) -> Result<u64> {
    let mut file = shared_directory::open(path).with_context(|| format!("cannot read {}", path.display()))?;
    let bytes = file.metadata()?.len();
    let mut hasher = IoWrapper(Sha256::new());
    io::copy(&mut (&mut file).take(bytes.saturating_sub(CHECKSUM_BYTES)), &mut hasher)?;
    let mut checksum = Vec::new();
    file.take(CHECKSUM_BYTES + 1).read_to_end(&mut checksum)?;
    ensure!(checksum[..] == hasher.0.finalize()[..], "{} is damaged: its checksum does not match", path.display());
    Ok(bytes)
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    #[test]
    fn a_snapshot_that_lost_a_byte_is_found_out() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join(STORE);
        let mut bytes = b"rows".repeat(100);
        bytes.extend(Sha256::digest(&bytes));
        fs::write(&path, &bytes).unwrap();
        assert_eq!(verify_checksum(&path).unwrap(), 432);
        bytes.remove(7);
        fs::write(&path, &bytes).unwrap();
        assert!(verify_checksum(&path).unwrap_err().to_string().contains("damaged"));
        fs::write(&path, b"").unwrap();
        assert!(verify_checksum(&path).is_err());
    }
}

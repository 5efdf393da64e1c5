//! `forestay backup` and `forestay restore`: a cluster's store, certificate authorities and flags as a directory of
//! plain files.

use std::{
    fs::{self, DirBuilder, File, OpenOptions},
    io::{self, Read, Write},
    os::unix::fs::{DirBuilderExt, OpenOptionsExt},
    path::{Path, PathBuf},
    time::Duration,
};

use anyhow::{Context, Result, bail, ensure};
use api_client::{Client, Error};
use jiff::{Timestamp, Unit};
use process_runtime::tls::write_private;
use proto::{
    forestay::cluster::v1::{SnapshotRequest, cluster_client::ClusterClient},
    k8s::{core::v1::ConfigMap, meta::v1::ObjectMeta},
};
use raft_store::StoppedMember;
use sha2::{Digest, Sha256};
use tracing::warn;

use crate::{
    certificates::{Certificates, Holder},
    command_flags::{BackupFlags, RestoreFlags},
    master,
    recovery::{
        self,
        control::{self, ExportAnswer},
        maintenance,
    },
    role::ProcessContext,
    settings::Settings,
    up,
};

/// A snapshot of the store, in the format of `raft-store restore`.
const STORE: &str = "store.snapshot";
/// Both certificate authorities with their keys: certificates of nodes and administrators stay valid after a restore.
const AUTHORITIES: &str = "authorities";
const FLAGS: &str = "cluster-flags";

/// The SHA-256 at the end of a snapshot.
const CHECKSUM_BYTES: u64 = 32;
/// How long to wait for the next chunk of the snapshot.
const CHUNK_TIMEOUT: Duration = Duration::from_secs(60);
/// Without a quorum the record of a backup cannot be written.
const RECORD_TIMEOUT: Duration = Duration::from_secs(20);

/// The ConfigMap that records the last backup: namespace and name.
pub const LAST_BACKUP: (&str, &str) = ("kube-system", "last-backup");

/// Where the copy of the store comes from.
enum Source {
    Api,
    MasterWithoutQuorum,
    StoppedMaster,
}

/// Writes a backup of the cluster into a new directory. Returns the message to print.
///
/// # Errors
/// Where this machine is no master, the running master does not answer, or the disk fails; an incomplete backup is removed.
pub async fn backup(flags: BackupFlags) -> Result<String> {
    let BackupFlags { settings, to } = flags;
    let (context, partial) = (ProcessContext::new(settings), partial_path(&to)?);
    ensure!(!to.exists(), "{} already exists: choose a new directory, so that no backup is overwritten", to.display());
    let made = DirBuilder::new().mode(0o700).create(&partial);
    made.with_context(|| format!("create {}", partial.display()))?;
    let placed = match write_contents(&context, &partial).await {
        Ok(size) => fs::rename(&partial, &to).map(|()| size).with_context(|| format!("create {}", to.display())),
        Err(error) => Err(error),
    };
    if placed.is_err() {
        let _ = kubelet::file_tree::remove(&partial);
    }
    let (source, revision, bytes) = placed?;
    sync(to.parent())?;
    match source {
        Source::Api => {
            let recording = async {
                record_backup(&context.client_as(&Holder::Admin)?, &context.settings.node_name(), &to, revision).await
            };
            let recorded = tokio::time::timeout(RECORD_TIMEOUT, recording).await.context("no answer");
            if let Err(error) = recorded.and_then(|recorded| recorded) {
                warn!(
                    error = format!("{error:#}"),
                    "the backup can be restored, but is not recorded in the cluster; if the masters have no quorum, stop this one and back up again to get the writes that it has not applied yet"
                );
            }
        }
        Source::MasterWithoutQuorum => warn!(
            "the masters have no quorum: the backup has every write that this one has, and is not recorded in the cluster; `forestay recover` continues the cluster here"
        ),
        Source::StoppedMaster => warn!(
            "this master is stopped: the backup has every write that it has, none that other masters took since, and is not recorded in the cluster"
        ),
    }
    Ok(format!(
        "{}: revision {revision}, {bytes} bytes; keep it secret, it holds the keys of the cluster's certificate authorities\n",
        to.display()
    ))
}

/// The temporary directory, on the same disk as the final one.
fn partial_path(to: &Path) -> Result<PathBuf> {
    let name = to.file_name().with_context(|| format!("{} is no directory name", to.display()))?;
    Ok(to.with_file_name(format!(".{}.partial-{}", name.to_string_lossy(), std::process::id())))
}

async fn write_contents(context: &ProcessContext, folder: &Path) -> Result<(Source, i64, u64)> {
    write_private(&folder.join(AUTHORITIES), &context.certificates().export_bundle()?)?;
    let mut settings = Settings::clone(&context.settings);
    settings.load_cluster_flags()?;
    write_private(&folder.join(FLAGS), &settings.cluster_flags_text())?;
    let path = folder.join(STORE);
    let mut file = OpenOptions::new().write(true).create_new(true).mode(0o600).open(&path)?;
    let (source, revision) = copy_store(context, &mut file).await.context("copy the store")?;
    file.sync_all()?;
    let bytes = verify_checksum(&path)?;
    sync(Some(folder))?;
    Ok((source, revision, bytes))
}

/// Writes a snapshot file, through the API if that can be expected to serve. Returns its revision.
async fn copy_store(context: &ProcessContext, file: &mut File) -> Result<(Source, i64)> {
    let settings = &context.settings;
    let store = settings.directories().store();
    if settings.servers.is_empty() && master::has_store(settings) {
        match control::request_export(&settings.data_dir)? {
            ExportAnswer::Snapshot { revision, file: mut sent } => {
                io::copy(&mut sent, file)?;
                return Ok((Source::MasterWithoutQuorum, revision));
            }
            ExportAnswer::NoStore if !StoppedMember::is_in_use(&store) => {
                let _lock = maintenance::lock(&settings.data_dir).await?;
                let stopped = StoppedMember::open(&store)?;
                let export = stopped.export()?;
                let revision = export.revision;
                export.write_to(file)?;
                return Ok((Source::StoppedMaster, revision));
            }
            ExportAnswer::NoStore | ExportAnswer::Quorum => {}
        }
    }
    let revision =
        download(context, file).await.context("ask the API (if it does not serve, stop this master and try again)")?;
    Ok((Source::Api, revision))
}

async fn download(context: &ProcessContext, file: &mut File) -> Result<i64> {
    let mut master = ClusterClient::new(context.channel_as(&Holder::Admin)?);
    let asked = tokio::time::timeout(CHUNK_TIMEOUT, master.snapshot(SnapshotRequest {})).await;
    let mut chunks = asked.context("the master did not answer in time")??.into_inner();
    let (mut revision, mut remaining) = (0, 1);
    while let Some(chunk) = tokio::time::timeout(CHUNK_TIMEOUT, chunks.message())
        .await
        .context("the master stopped sending the snapshot")??
    {
        file.write_all(&chunk.piece)?;
        (revision, remaining) = (chunk.revision, chunk.remaining_bytes);
    }
    ensure!(remaining == 0, "the snapshot ended {remaining} bytes too early");
    Ok(revision)
}

/// Verifies the checksum at the end of a snapshot file. Returns the file's size.
fn verify_checksum(path: &Path) -> Result<u64> {
    let mut file = File::open(path).with_context(|| format!("read {}", path.display()))?;
    let bytes = file.metadata()?.len();
    let mut hasher = Sha256::new();
    io::copy(&mut (&mut file).take(bytes.saturating_sub(CHECKSUM_BYTES)), &mut hasher)?;
    let mut checksum = Vec::new();
    file.read_to_end(&mut checksum)?;
    ensure!(checksum[..] == hasher.finalize()[..], "{} is damaged: its checksum does not match", path.display());
    Ok(bytes)
}

fn sync(folder: Option<&Path>) -> Result<()> {
    let folder = folder.filter(|folder| *folder != Path::new("")).unwrap_or(Path::new("."));
    File::open(folder).and_then(|folder| folder.sync_all()).with_context(|| format!("sync {}", folder.display()))
}

/// Records the backup in the cluster, for `stay status` and `stay doctor`.
async fn record_backup(client: &Client, master: &str, folder: &Path, revision: i64) -> Result<()> {
    let now = Timestamp::now();
    let data = [
        ("finished", now.round(Unit::Second).unwrap_or(now).to_string()),
        ("master", master.to_owned()),
        ("folder", folder.display().to_string()),
        ("revision", revision.to_string()),
    ];
    let (namespace, name) = LAST_BACKUP;
    let metadata = ObjectMeta { name: name.to_owned(), namespace: namespace.to_owned(), ..ObjectMeta::default() };
    let note = ConfigMap {
        metadata: Some(metadata),
        data: data.map(|(key, value)| (key.to_owned(), value)).into(),
        ..ConfigMap::default()
    };
    match client.create(&note).await {
        Err(Error::AlreadyExists(_)) => client.update(&note).await?,
        made => made?,
    };
    Ok(())
}

/// Makes this machine the first master of a restored cluster. Returns the message to print.
///
/// # Errors
/// Where this machine is a master already, or the backup is damaged or incomplete.
pub fn restore(flags: RestoreFlags) -> Result<String> {
    let RestoreFlags { mut settings, from } = flags;
    let read = |name: &str| {
        let path = from.join(name);
        fs::read_to_string(&path)
            .with_context(|| format!("read {} (was it written by `forestay backup`?)", path.display()))
    };
    let (authorities, cluster_flags) = (read(AUTHORITIES)?, read(FLAGS)?);
    let _lock = up::lock_data_dir(&settings)?;
    if master::has_store(&settings) {
        bail!(
            "{} already holds a master, whose data may be newer than the backup: `forestay recover` continues the cluster with it; to go back to the backup, save it with `forestay backup`, then remove it with `forestay reset --force`",
            settings.data_dir.display()
        );
    }
    let directories = settings.directories();
    Certificates::of(&directories).import_bundle(&authorities)?;
    settings.apply_cluster_flags(cluster_flags.lines())?;
    write_private(&directories.cluster_flags(), &cluster_flags)?;
    let name = settings.node_name();
    let restored = recovery::create_store(&settings, &name, &from.join(STORE), &directories.store(), 0);
    let restored = restored.context("restore the store")?;
    recovery::forget_other_masters(&settings, &name)?;
    Ok(format!(
        "Restored as revision {}. Start this master as before (`forestay master`), then let the others join it: \
         `forestay token create --for master --print-join-command` says how.\n",
        restored.revision
    ))
}

#[cfg(test)]
mod tests {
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

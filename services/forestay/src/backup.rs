//! Backups: a cluster's store, certificate authorities and flags as a directory of plain files. This file has what is in
//! one, and `forestay backup`.

mod catalog;
mod changes;
mod claims;
mod copy_choice;
mod encryption;
pub mod flags;
mod inventory;
mod kubelets;
mod last_copies;
mod manifest;
mod origin;
mod pruning;
mod relocate;
mod remote;
#[cfg(test)]
mod remote_tests;
mod report;
mod restore;
mod restore_claims;
mod retention;
mod s3;
mod s3_access;
mod s3_error;
mod s3_role;
mod s3_session;
mod sandbox;
pub(crate) mod schedule;
pub(crate) mod scratch;
mod series;
mod series_claims;
mod shared_directory;
mod space;

use std::{
    fs::{self, DirBuilder, File, OpenOptions},
    io::{self, Read},
    os::unix::fs::{DirBuilderExt, OpenOptionsExt},
    path::{Path, PathBuf},
    time::Duration,
};

use anyhow::{Context, Result, ensure};
use apiserver::storage::SecretsKeys;
use jiff::Timestamp;
use process_runtime::tls::write_private;
use proto::{
    Kind,
    forestay::cluster::v1::{SnapshotRequest, cluster_client::ClusterClient},
    k8s::core::v1::Namespace,
};
use raft_store::StoppedMember;
use sha2::{Digest, Sha256};
use tokio::io::AsyncWriteExt;
use tracing::warn;

pub use self::{catalog::list, report::metrics_text};
use self::{
    flags::{BackupFlags, Location, RestoreFlags, S3Path},
    manifest::{MANUAL, Manifest},
    remote::Remote,
    scratch::Scratch,
    space::Reserve,
};
use crate::{
    certificates::{Certificates, Holder, keyring_in},
    master,
    recovery::{
        control::{self, ExportAnswer},
        maintenance,
    },
    role::ProcessContext,
    settings::Settings,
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
/// Without a quorum the API cannot read.
const READ_TIMEOUT: Duration = Duration::from_secs(10);
/// The default of `--backup-claims-timeout` for `forestay backup`.
const CLAIMS_TIMEOUT: Duration = Duration::from_secs(24 * 3600);
const KUBELETS_TIMEOUT: Duration = Duration::from_secs(20);
/// For the whole snapshot.
const SNAPSHOT_TIMEOUT: Duration = Duration::from_secs(2 * 3600);

/// Names and contents.
type Files = Vec<(&'static str, String)>;

/// The files of every backup, besides the snapshot and the manifest. [`place_files`] puts them back.
fn files(context: &ProcessContext) -> Result<Files> {
    let mut settings = Settings::clone(&context.current.borrow());
    settings.load_cluster_flags()?;
    Ok(vec![(AUTHORITIES, context.certificates().export_bundle()?), (FLAGS, settings.cluster_flags_text())])
}

/// Puts the [`files`] of a backup into a data directory.
fn place_files(settings: &mut Settings, backup: &Path) -> Result<()> {
    let read =
        |name: &str| shared_directory::read_text(&backup.join(name)).with_context(|| format!("cannot read {name}"));
    let (authorities, cluster_flags, directories) = (read(AUTHORITIES)?, read(FLAGS)?, settings.directories());
    Certificates::of(&directories).import_bundle(&authorities)?;
    settings.apply_cluster_flags(cluster_flags.lines())?;
    Ok(write_private(&directories.cluster_flags(), &cluster_flags)?)
}

/// What it takes to read the objects of a backup.
pub(crate) struct Contents {
    pub snapshot: PathBuf,
    pub keys: SecretsKeys,
    pub cluster_flags: String,
}

/// Backs up to a new directory without claims, for use by this process. Returns whether the cluster goes on taking writes.
pub(crate) async fn write_unrecorded(context: &ProcessContext, to: &Path) -> Result<bool> {
    Ok(matches!(write_folder(context, to, false).await?.source, Source::Api))
}

/// Verifies the folder of a backup. Blocks.
pub(crate) fn open(folder: &Path) -> Result<Contents> {
    let snapshot = folder.join(STORE);
    ensure!(
        snapshot.exists(),
        "{STORE} is missing: specify a directory that `forestay backup` wrote, or one that `forestay backups` lists"
    );
    if let Some(manifest) = Manifest::read(folder)? {
        manifest.verify(folder, &manifest.cluster_files())?;
    }
    let read =
        |name: &str| shared_directory::read_text(&folder.join(name)).with_context(|| format!("cannot read {name}"));
    let keys = keyring_in(&read(AUTHORITIES)?)?.map(|keyring| keyring.storage_keys()).unwrap_or_default();
    Ok(Contents { snapshot, keys, cluster_flags: read(FLAGS)? })
}

/// Writes the files that were read before the snapshot, if they still fit it.
fn write_files(context: &ProcessContext, folder: &Path, before: &Files) -> Result<()> {
    ensure!(files(context)? == *before, "the cluster's keys or flags changed during the backup: try again");
    Ok(before.iter().try_for_each(|(name, text)| write_private(&folder.join(name), text))?)
}

/// Where the copy of the store comes from.
enum Source {
    Api,
    MasterWithoutQuorum,
    StoppedMaster,
}

/// A backup that `forestay backup` has written.
struct Written {
    source: Source,
    manifest: Manifest,
    bytes: u64,
}

/// Writes a backup of the cluster into a new directory, or to S3. Returns the message to print.
///
/// # Errors
/// Where this machine is no master, the running master does not answer, or the disk or S3 fails; an unfinished backup is
/// removed. Where a claim could not be copied; the backup remains then.
pub async fn backup(BackupFlags { settings, to }: BackupFlags) -> Result<String> {
    let context = ProcessContext::new(settings);
    let (Written { source, manifest, bytes }, location, advice) = match &to {
        Location::Folder(folder) => {
            let advice = "keep it secret, because it contains the cluster's CA keys";
            (write_folder(&context, folder, context.settings.backups.backup_claims).await?, to.to_string(), advice)
        }
        Location::S3(prefix) => {
            let (written, object) =
                write_object(&context, prefix).await.with_context(|| format!("cannot back up to {to}"))?;
            (written, object.to_string(), "keep a copy of its key elsewhere")
        }
    };
    match source {
        Source::Api => {
            let client = context.client_as(&Holder::Admin)?;
            if let Err(error) = report::edit(&client, |record| report::note_backup(record, &manifest, &location)).await
            {
                warn!(
                    error = format!("{error:#}"),
                    "the backup can be restored, but is not recorded in the cluster; if the masters have no quorum, stop this one and back up again to get the writes that it has not applied yet"
                );
            }
        }
        Source::MasterWithoutQuorum => warn!(
            "the masters have no quorum: the backup contains only this master's writes, and is not recorded in the cluster; `forestay recover` continues the cluster here"
        ),
        Source::StoppedMaster => warn!(
            "this master is stopped: the backup lacks any writes that other masters have accepted since, and is not recorded in the cluster"
        ),
    }
    manifest.check_complete().context(location.clone())?;
    Ok(format!("{location}: revision {}, {bytes} bytes; {advice}\n", manifest.revision))
}

/// Restores the cluster on this machine, or the data of claims. Returns the message to print.
///
/// # Errors
/// Returns an error if the backup is damaged or unreachable, or if the target must not be replaced.
pub async fn restore(flags: RestoreFlags) -> Result<String> {
    if flags.claims.is_empty() { restore::restore(flags).await } else { restore_claims::restore(flags).await }
}

async fn write_folder(context: &ProcessContext, to: &Path, with_claims: bool) -> Result<Written> {
    let partial = partial_path(to)?;
    ensure!(!to.exists(), "{} already exists: choose a new directory, so that no backup is overwritten", to.display());
    // A missing parent may be a disk that is not mounted.
    fs::metadata(to.with_file_name(".")).with_context(|| format!("cannot create {}", to.display()))?;
    let scratch = Scratch::create(&partial)?;
    let unfinished = scratch.path().join("backup");
    DirBuilder::new()
        .mode(0o700)
        .create(&unfinished)
        .with_context(|| format!("cannot write to {}", partial.display()))?;
    let written = write_contents(context, &unfinished, with_claims).await?;
    fs::rename(&unfinished, to).with_context(|| format!("cannot create {}", to.display()))?;
    sync(to.parent()).map(|()| written)
}

async fn write_object(context: &ProcessContext, prefix: &S3Path) -> Result<(Written, S3Path)> {
    let remote = Remote::open(prefix, &context.settings.backups.s3)?;
    let scratch = Scratch::create(&context.settings.data_dir.join(".uploading"))?;
    let written = write_contents(context, scratch.path(), context.settings.backups.backup_claims).await?;
    // A series of its own, of which no master deletes anything.
    let name = written.manifest.name(&format!("{MANUAL}{:04x}", rand::random::<u16>()));
    blocking(move || remote.upload(scratch.path(), &written.manifest, &name).map(|object| (written, object))).await
}

/// The temporary directory, on the same disk as the final one.
fn partial_path(to: &Path) -> Result<PathBuf> {
    let name = to.file_name().with_context(|| format!("{} is not a valid directory name", to.display()))?;
    Ok(to.with_file_name(format!(".{}.partial", name.to_string_lossy())))
}

async fn write_contents(context: &ProcessContext, folder: &Path, with_claims: bool) -> Result<Written> {
    let (settings, before, path) = (&context.settings, files(context)?, folder.join(STORE));
    // Claims can be large enough to get pods evicted.
    let reserve = match with_claims {
        true => Reserve::configured(folder, settings)?,
        false => Reserve::minimal(folder, settings)?,
    };
    let mut file = OpenOptions::new().write(true).create_new(true).mode(0o600).open(&path)?;
    let (source, revision) =
        copy_store(context, &mut file, &reserve).await.map_err(|error| snapshot_error(settings, error))?;
    let mut manifest = Manifest {
        time: copy_time(),
        master: settings.node_name(),
        revision,
        series: MANUAL.into(),
        claims_pending: with_claims,
        ..Manifest::default()
    };
    file.sync_all()?;
    verify_checksum(&path)?;
    write_files(context, folder, &before)?;
    if matches!(source, Source::Api) {
        manifest.cluster = cluster_id(context).await.unwrap_or_default();
        if with_claims {
            _ = tokio::time::timeout(KUBELETS_TIMEOUT, Box::pin(kubelets::wait_for_all(context))).await;
            let timeout = settings.backups.backup_claims_timeout.unwrap_or(CLAIMS_TIMEOUT);
            match claims::export(context, folder, &reserve, &claims::Share::All, timeout, &mut manifest).await {
                Ok(()) => manifest.claims_pending = false,
                Err(error) => warn!(error = format!("{error:#}"), "cannot copy the claims"),
            }
        }
    }
    let manifest = manifest.write(folder)?;
    Ok(Written { source, manifest, bytes: catalog::size(folder) })
}

/// A full disk replaces all other advice.
fn snapshot_error(settings: &Settings, error: anyhow::Error) -> anyhow::Error {
    match space::full_store_advice(&settings.directories().store()) {
        Some(advice) => anyhow::anyhow!("{}", error.root_cause()).context(format!("cannot copy the store: {advice}")),
        None => error.context("cannot copy the store"),
    }
}

/// See [`Manifest::time`].
fn copy_time() -> Timestamp {
    let now = Timestamp::now();
    Timestamp::from_second(now.as_second() + 1).unwrap_or(now)
}

/// See [`Manifest::cluster`].
async fn cluster_id(context: &ProcessContext) -> Result<String> {
    let client = context.client_as(&Holder::Admin)?;
    let answer = tokio::time::timeout(READ_TIMEOUT, client.get::<Namespace>("", "kube-system")).await;
    let namespace = answer.context("the API is not responding")??;
    Ok(namespace.meta().uid.chars().take(8).collect())
}

/// Writes a snapshot file, through the API if that can be expected to serve. Returns its revision.
async fn copy_store(context: &ProcessContext, file: &mut File, reserve: &Reserve) -> Result<(Source, i64)> {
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
    reserve.check(0)?;
    let revision = download(context, file, reserve)
        .await
        .context("cannot query the API (if it is not serving, stop this master and try again)")?;
    Ok((Source::Api, revision))
}

async fn download(context: &ProcessContext, file: &File, reserve: &Reserve) -> Result<i64> {
    let mut file = tokio::fs::File::from_std(file.try_clone()?);
    let mut master = ClusterClient::new(context.channel_as(&Holder::Admin)?);
    let asked = tokio::time::timeout(CHUNK_TIMEOUT, master.snapshot(SnapshotRequest {})).await;
    let mut chunks = asked.context("the master did not respond in time")??.into_inner();
    let (mut revision, mut remaining, start) = (0, 1, std::time::Instant::now());
    while let Some(chunk) = tokio::time::timeout(CHUNK_TIMEOUT, chunks.message())
        .await
        .context("the master stopped sending the snapshot")??
    {
        ensure!(start.elapsed() < SNAPSHOT_TIMEOUT, "the master is sending the snapshot too slowly");
        reserve.check(chunk.remaining_bytes.saturating_add(chunk.piece.len() as u64))?;
        file.write_all(&chunk.piece).await?;
        (revision, remaining) = (chunk.revision, chunk.remaining_bytes);
    }
    ensure!(remaining == 0, "the snapshot ended {remaining} bytes too early");
    file.flush().await?;
    file.sync_all().await?;
    Ok(revision)
}

/// Verifies the checksum at the end of a snapshot file. Returns the file's size.
fn verify_checksum(path: &Path) -> Result<u64> {
    let mut file = shared_directory::open(path).with_context(|| format!("cannot read {}", path.display()))?;
    let bytes = file.metadata()?.len();
    let mut hasher = Sha256::new();
    io::copy(&mut (&mut file).take(bytes.saturating_sub(CHECKSUM_BYTES)), &mut hasher)?;
    let mut checksum = Vec::new();
    file.take(CHECKSUM_BYTES + 1).read_to_end(&mut checksum)?;
    ensure!(checksum[..] == hasher.finalize()[..], "{} is damaged: its checksum does not match", path.display());
    Ok(bytes)
}

fn sync(folder: Option<&Path>) -> Result<()> {
    let folder = folder.filter(|folder| *folder != Path::new("")).unwrap_or(Path::new("."));
    File::open(folder).and_then(|folder| folder.sync_all()).with_context(|| format!("cannot sync {}", folder.display()))
}

/// Runs `work` on a thread that may block.
async fn blocking<T: Send + 'static>(work: impl FnOnce() -> Result<T> + Send + 'static) -> Result<T> {
    tokio::task::spawn_blocking(work).await?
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

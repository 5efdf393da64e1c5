//! `forestay backup`: one backup, from the API or from a master without a quorum.

use std::{
    fs::{self, DirBuilder, File, OpenOptions},
    io,
    os::unix::fs::{DirBuilderExt, OpenOptionsExt},
    path::{Path, PathBuf},
    time::Duration,
};

use anyhow::{Context, Result, ensure};
use files::Writeback;
use forestay_data_dir::{
    control::{self, ExportAnswer},
    master_state::has_store,
    scratch::Scratch,
    swap::{self, Lock},
};
use forestay_machine::local_machine::LocalMachine;
use forestay_pki::certificates::Holder;
use raft_store::StoppedMember;
use tracing::warn;

use crate::{
    claims,
    contents::{STORE, cluster_id, download, files, snapshot_error, verify_checksum, write_files},
    entry,
    flags::{BackupFlags, Location, S3Path},
    kubelets,
    manifest::{MANUAL, Manifest, copy_time, publish},
    options::BackupOptions,
    recorded,
    remote::Remote,
    report,
    space::{self, Reserve},
    transfer::blocking,
};

/// The default of `--backup-claims-timeout` for `forestay backup`.
const CLAIMS_TIMEOUT: Duration = Duration::from_secs(24 * 3600);
const KUBELETS_TIMEOUT: Duration = Duration::from_secs(20);

/// Where the copy of the store comes from.
enum Source {
    Api,
    MasterWithoutQuorum,
    StoppedMaster,
}

/// A backup that `forestay backup` has written.
pub(crate) struct Written {
    source: Source,
    manifest: Manifest,
    bytes: u64,
}

/// Writes a backup of the cluster into a new directory, or to S3. Returns the message to print.
///
/// # Errors
/// Where this machine is no master, the running master does not answer, or the disk or S3 fails; an unfinished backup is
/// removed. Where a claim could not be copied; the backup remains then.
pub async fn backup(options: &BackupOptions, BackupFlags { to }: BackupFlags) -> Result<String> {
    swap::check_none_pending(&options.local.data_dir)?;
    let (Written { source, manifest, bytes }, location, advice) = match &to {
        Location::Folder(folder) => {
            let advice = "keep it secret, because it contains the cluster's CA keys";
            (write_folder(options, folder, None).await?, to.to_string(), advice)
        }
        Location::S3(prefix) => {
            let (written, object) =
                write_object(options, prefix).await.with_context(|| format!("cannot back up to {to}"))?;
            (written, object.to_string(), "keep a copy of its encryption key elsewhere")
        }
    };
    match source {
        Source::Api => {
            let client = options.local.client_as(&Holder::Admin)?;
            let storage = space::storage_of(&to, &options.local.data_dir);
            let noted = report::edit(&client, |record| {
                report::note_backup(record, &manifest, &location);
                recorded::add_manual(record, &manifest, &location, storage);
            });
            if let Err(error) = noted.await {
                warn!(
                    error = format!("{error:#}"),
                    "the backup can be restored, but is not recorded in the cluster; if the masters have no quorum, stop this master and back up again to include the writes that it has not applied yet"
                );
            }
        }
        Source::MasterWithoutQuorum => warn!(
            "the masters have no quorum: the backup contains only this master's writes, and is not recorded in the \
             cluster; run `forestay recover` to recover the cluster from this master"
        ),
        Source::StoppedMaster => warn!(
            "this master is stopped: the backup does not include any writes that other masters have accepted since it stopped, and is not recorded in the cluster"
        ),
    }
    for (claim, reason) in &manifest.inconsistent_claims {
        warn!(claim, reason, "the copy is not consistent if pods wrote to the volume during the backup");
    }
    manifest.check_complete().context(location.clone())?;
    Ok(format!("{location}: revision {}, {bytes} bytes; {advice}\n", manifest.revision))
}

/// Backs up to a new directory without claims, for use by this process. Returns whether the cluster goes on taking writes.
pub async fn write_unrecorded(options: &BackupOptions, to: &Path) -> Result<bool> {
    let mut options = options.clone();
    options.flags.backup_claims = false;
    Ok(matches!(write_folder(&options, to, None).await?.source, Source::Api))
}

pub(crate) async fn write_folder(options: &BackupOptions, to: &Path, held: Option<&Lock>) -> Result<Written> {
    let partial = partial_path(to)?;
    ensure!(!to.exists(), "{} already exists: choose a new directory to avoid overwriting a backup", to.display());
    // A missing parent may be a disk that is not mounted.
    fs::metadata(to.with_file_name(".")).with_context(|| format!("cannot create {}", to.display()))?;
    let scratch = Scratch::create(&partial)?;
    let unfinished = scratch.path().join("backup");
    DirBuilder::new()
        .mode(0o700)
        .create(&unfinished)
        .with_context(|| format!("cannot write to {}", partial.display()))?;
    let written = write_contents(options, &unfinished, held).await?;
    publish(&unfinished, to).map(|()| written)
}

async fn write_object(options: &BackupOptions, prefix: &S3Path) -> Result<(Written, S3Path)> {
    let remote = Remote::open(prefix, &options.flags.s3)?;
    let scratch = Scratch::create(&options.local.data_dir.join(".uploading"))?;
    let written = write_contents(options, scratch.path(), None).await?;
    // A series of its own, of which no master deletes anything.
    let name = written.manifest.name(&format!("{MANUAL}{:04x}", rand::random::<u16>()));
    blocking(move || remote.upload(scratch.path(), &written.manifest, &name).map(|object| (written, object))).await
}

/// The temporary directory, on the same disk as the final one.
fn partial_path(to: &Path) -> Result<PathBuf> {
    let name = to.file_name().with_context(|| format!("{} is not a valid directory name", to.display()))?;
    Ok(to.with_file_name(format!(".{}.partial", name.to_string_lossy())))
}

async fn write_contents(options: &BackupOptions, folder: &Path, held: Option<&Lock>) -> Result<Written> {
    let (before, path, with_claims) = (files(options)?, folder.join(STORE), options.flags.backup_claims);
    // Claims can be large enough to get pods evicted.
    let reserve = match with_claims {
        true => Reserve::configured(folder, options)?,
        false => Reserve::minimal(folder, options)?,
    };
    let mut file = OpenOptions::new().write(true).create_new(true).mode(0o600).open(&path)?;
    let (source, revision) = copy_store(&options.local, &mut file, &reserve, held)
        .await
        .map_err(|error| snapshot_error(&options.local, error))?;
    let mut manifest = Manifest {
        time: copy_time(),
        master: options.local.node_name(),
        revision,
        series: MANUAL.into(),
        claims_pending: with_claims,
        ..Manifest::default()
    };
    file.sync_all()?;
    verify_checksum(&path)?;
    write_files(options, folder, &before)?;
    if matches!(source, Source::Api) {
        manifest.cluster = cluster_id(&options.local).await.unwrap_or_default();
        if with_claims {
            _ = tokio::time::timeout(KUBELETS_TIMEOUT, Box::pin(kubelets::wait_for_all(&options.local))).await;
            let timeout = options.flags.backup_claims_timeout.unwrap_or(CLAIMS_TIMEOUT);
            match claims::export(&options.local, folder, &reserve, &claims::Share::All, timeout, &mut manifest).await {
                Ok(()) => manifest.claims_pending = false,
                Err(error) => warn!(error = format!("{error:#}"), "cannot copy the claims"),
            }
        }
    }
    let manifest = manifest.write(folder)?;
    Ok(Written { source, manifest, bytes: entry::size(folder) })
}

/// Writes a snapshot file, through the API if that can be expected to serve. Returns its revision.
async fn copy_store(
    local: &LocalMachine,
    file: &mut File,
    reserve: &Reserve,
    held: Option<&Lock>,
) -> Result<(Source, i64)> {
    let store = local.directories().store();
    if local.servers.is_empty() && has_store(&local.data_dir) {
        match control::request_export(&local.data_dir)? {
            ExportAnswer::Snapshot { revision, file: mut sent } => {
                io::copy(&mut sent, &mut Writeback::writer(file))?;
                return Ok((Source::MasterWithoutQuorum, revision));
            }
            ExportAnswer::NoStore if !StoppedMember::is_in_use(&store) => {
                let _lock = if held.is_some() { None } else { Some(swap::lock(&local.data_dir).await?) };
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
    let revision = download(local, file, reserve)
        .await
        .context("cannot query the API (if it is not serving, stop this master and try again)")?;
    Ok((Source::Api, revision))
}

//! The scheduled backups of one data directory, in a folder that others may share.

use std::{
    cmp::Reverse,
    collections::BTreeSet,
    env, fs, io,
    path::{Path, PathBuf},
    process::Stdio,
    time::Duration,
};

use anyhow::{Context, Result, ensure};
use forestay_data_dir::{scratch::Scratch, shared_directory};
use forestay_operations::restart;
use jiff::{SignedDuration, Timestamp};
use process_runtime::tls::write_private;
use tokio::{process::Command, time::timeout};
use tracing::{info, warn};

use crate::{
    contents::{STORE, cluster_id, download, files, snapshot_error, write_files},
    manifest::{Manifest, copy_time, publish},
    options::BackupOptions,
    pruning,
    retention::{Name, Retention},
    sandbox,
    space::Reserve,
    transfer::blocking,
};

/// File in the data directory with the series' id. It is in no backup: a master that was reset or restored begins a new
/// series, and deletes nothing from before.
const ID: &str = "backup-series";
const TRIAL_TIMEOUT: Duration = Duration::from_secs(3600);
/// What a store takes besides its data.
const TRIAL_BYTES: u64 = 128 << 20;
/// Claims leave room for so many, or they could end the backups of the cluster itself: those kept by default, and a trial.
const SNAPSHOTS_RESERVED: u64 = 15;
/// A backup that is further in the future is from a clock that was wrong.
const AHEAD_MAX: SignedDuration = SignedDuration::from_secs(2);

#[derive(Clone)]
pub struct Series {
    id: String,
    folder: PathBuf,
    retention: Retention,
}

impl Series {
    pub fn open(options: &BackupOptions) -> Result<Self> {
        let (data_dir, backups) = (&options.local.data_dir, &options.flags);
        backups.backup_dir.as_deref().map_or(Ok(()), sandbox::check)?;
        let file = data_dir.join(ID);
        if !file.exists() {
            write_private(&file, &format!("{:08x}\n", rand::random::<u32>()))?;
        }
        let id =
            fs::read_to_string(&file).with_context(|| format!("cannot read {}", file.display()))?.trim().to_owned();
        ensure!(u32::from_str_radix(&id, 16).is_ok(), "{} is damaged: delete it", file.display());
        let retention = Retention { newest: backups.backup_keep.into(), days: backups.backup_keep_daily.into() };
        Ok(Self { id, folder: backups.folder(data_dir), retention })
    }

    pub fn name(&self, manifest: &Manifest) -> Name {
        manifest.name(&self.id)
    }

    pub fn path(&self, name: &Name) -> PathBuf {
        self.folder.join(name.to_string())
    }

    fn names(&self) -> Result<Vec<Name>> {
        let entries = match fs::read_dir(&self.folder) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Vec::new()),
            entries => entries.with_context(|| format!("cannot read --backup-dir {}", self.folder.display()))?,
        };
        let names = entries.flatten().filter_map(|entry| Name::parse(entry.file_name().to_str()?));
        Ok(names.filter(|name| name.series == self.id && !shared_directory::is_foreign(&self.path(name))).collect())
    }

    fn manifest(&self, name: &Name) -> Option<Manifest> {
        Manifest::read(&self.path(name)).ok().flatten()
    }

    /// The backups whose claims are not pending, newest first. Those from a clock that was ahead come last. Blocks.
    pub fn finished(&self) -> Result<Vec<Manifest>> {
        let mut finished = Vec::new();
        for name in self.names()? {
            let Some(manifest) = self.manifest(&name).filter(|manifest| !manifest.claims_pending) else { continue };
            let complete = Name { is_complete: true, ..name.clone() };
            if !name.is_complete && manifest.has_name(&complete) {
                // A crash came between completing the manifest and renaming the directory.
                fs::rename(self.path(&name), self.path(&complete)).with_context(|| format!("cannot rename {name}"))?;
            } else if !manifest.has_name(&name) {
                continue;
            }
            finished.push(manifest);
        }
        let now = Timestamp::now();
        finished.sort_by_key(|manifest| (manifest.time.duration_since(now) >= AHEAD_MAX, Reverse(manifest.time)));
        Ok(finished)
    }

    /// The gaps of a new backup, and whether the previous one has copies of volumes. Blocks.
    pub fn inheritance(&self, time: Timestamp) -> Result<(BTreeSet<Timestamp>, bool)> {
        // If the directory was lost, S3 may still have earlier backups.
        let Some(previous) = self.finished()?.into_iter().next() else {
            return Ok(([time - SignedDuration::from_secs(1)].into(), false));
        };
        let has_copies = !previous.copies().is_empty() || !previous.has_inherited();
        let unreadable =
            self.names()?.into_iter().filter(|name| name.time > previous.time && self.manifest(name).is_none());
        Ok((unreadable.map(|name| name.time).chain(previous.gaps.iter().copied()).collect(), has_copies))
    }

    pub fn reserve_for_claims(&self, options: &BackupOptions, backup: &Path) -> Result<Reserve> {
        let snapshots = fs::metadata(backup.join(STORE))?.len().saturating_mul(SNAPSHOTS_RESERVED);
        Ok(Reserve::configured(&self.folder, options)?.raised_by(snapshots).raised_by(TRIAL_BYTES))
    }

    pub fn scratch(&self) -> Result<Scratch> {
        Ok(Scratch::create(&self.folder.join(format!(".unfinished-{}", self.id)))?)
    }

    /// The newest backup, if it is still whole; the surplus is deleted then. Blocks.
    pub fn verify_and_prune(&self) -> Result<Option<Manifest>> {
        let past = self.names()?.into_iter().filter(|name| name.time.duration_since(Timestamp::now()) < AHEAD_MAX);
        let Some(name) = past.max_by_key(|name| name.time) else { return Ok(None) };
        let checked = self.verify(&name).and_then(|manifest| self.prune(&manifest).map(|()| manifest));
        if let Err(error) = &checked {
            warn!(backup = %name, error = format!("{error:#}"), "the last backup failed verification; creating a new one");
        }
        Ok(checked.ok())
    }

    fn verify(&self, name: &Name) -> Result<Manifest> {
        let manifest = Manifest::read(&self.path(name))?.filter(|manifest| self.name(manifest) == *name);
        let manifest = manifest.context("its manifest is missing, or belongs to another backup")?;
        manifest.verify(&self.path(name), &manifest.all_files())?;
        Ok(manifest)
    }

    /// Which of these backups, here or in S3, to delete now that `good` is verified. `read` reads a manifest from there.
    pub fn surplus(&self, names: Vec<Name>, good: &Manifest, read: impl Fn(&Name) -> Option<Manifest>) -> Vec<Name> {
        pruning::surplus(self.retention, names, (&self.name(good), good), read)
    }

    /// Blocks.
    pub fn prune(&self, good: &Manifest) -> Result<()> {
        for old in self.surplus(self.names()?, good, |name| self.manifest(name)) {
            // Moved first, so that a crash leaves no half backup.
            let (scratch, path) = (self.scratch()?, self.path(&old));
            fs::rename(&path, scratch.path().join("old"))
                .with_context(|| format!("cannot delete {}", path.display()))?;
        }
        Ok(())
    }

    /// Backs up the store, and publishes the backup once a trial restore has succeeded. Its claims may be pending.
    pub async fn add(&self, options: &BackupOptions, fingerprint: String, has_claims: bool) -> Result<Manifest> {
        let own = self.clone();
        let scratch = blocking(move || own.scratch()).await?;
        let unfinished = scratch.path().join("backup");
        process_runtime::permissions::create_private_dir(&unfinished)?;
        let reserve = Reserve::configured(&self.folder, options)?;
        reserve.check(TRIAL_BYTES)?;

        let (master, cluster) = (options.local.node_name(), cluster_id(&options.local).await?);
        let (before, snapshot) = (files(options)?, unfinished.join(STORE));
        let revision = download(&options.local, &fs::File::create_new(&snapshot)?, &reserve).await;
        let revision = revision.map_err(|error| snapshot_error(&options.local, error))?;
        let mut manifest = Manifest {
            time: copy_time(),
            master,
            cluster,
            revision,
            fingerprint,
            series: self.id.clone(),
            ..Manifest::default()
        };
        let (own, to) = (options.clone(), unfinished.clone());
        blocking(move || write_files(&own, &to, &before)).await?;
        let snapshot_bytes = fs::metadata(snapshot)?.len();
        reserve.check(snapshot_bytes + TRIAL_BYTES)?;
        try_restore(&unfinished, &scratch.path().join("trial")).await.context("the trial restore failed")?;
        let own = self.clone();
        blocking(move || {
            let (gaps, has_copies) = own.inheritance(manifest.time)?;
            (manifest.gaps, manifest.claims_pending) = (gaps, has_claims || has_copies);
            let folder = own.path(&own.name(&manifest));
            let manifest = manifest.write(&unfinished)?;
            manifest.verify(&unfinished, &manifest.all_files())?;
            publish(&unfinished, &folder)?;
            drop(scratch);
            info!(folder = %folder.display(), revision, "backup created");
            Ok(manifest)
        })
        .await
    }
}

/// In a process of its own: RocksDB may abort on a bad disk, and its memory goes back to the machine.
async fn try_restore(backup: &Path, data_dir: &Path) -> Result<()> {
    let mut command = Command::new(restart::own_program());
    command.args(["restore", "--dry-run", "--config=/dev/null", "--node-name=trial", "--advertise-address=127.0.0.1"]);
    // The caller has checked the room.
    command.arg("--backup-free-percent=0");
    command.arg("--from").arg(backup).arg("--data-dir").arg(data_dir);
    // Neither credentials, nor the sockets of a service manager.
    command.env_clear().envs(env::vars_os().filter(|(name, _)| name == "LD_LIBRARY_PATH"));
    let output = timeout(TRIAL_TIMEOUT, command.stdin(Stdio::null()).kill_on_drop(true).output()).await??;
    let said = String::from_utf8_lossy(&output.stderr);
    let error = said.split_once("Error: ").map_or(&*said, |(_, error)| error);
    ensure!(output.status.success(), "{} ({})", error.split_whitespace().collect::<Vec<_>>().join(" "), output.status);
    Ok(())
}

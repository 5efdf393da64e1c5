//! `forestay restore`: chooses a backup, fetches and verifies it, and only then changes this machine or a claim.

use std::{
    fs,
    os::unix::fs::MetadataExt,
    path::{Path, PathBuf},
};

use anyhow::{Context, Result, ensure};
use jiff::Timestamp;
use proto::etcdserverpb::{HashKvRequest, RangeRequest};
use raft_store::{Member, StoredMember};
use tracing::warn;

use super::{
    STORE, blocking, catalog, claims,
    flags::{Location, RestoreFlags},
    manifest::{MANIFEST, Manifest},
    origin, place_files,
    remote::Remote,
    retention::Name,
    scratch::Scratch,
    series::Series,
    space::Reserve,
    verify_checksum,
};
use crate::{
    master, node_name,
    recovery::{
        self, maintenance, master_state, replaced,
        unfinished::{self, Operation, RESTORE_SCRATCH},
    },
    role::ProcessContext,
    settings::Settings,
    up,
};

/// Makes this machine the first master of a restored cluster. Returns the message to print.
///
/// # Errors
/// Returns an error if this machine is a master and `--replace` is not given, or if the backup is damaged, incomplete or out of reach.
pub async fn restore(flags: RestoreFlags) -> Result<String> {
    if !flags.dry_run {
        replaces_master(&flags.settings, flags.replace)?;
    }
    let own = flags.clone();
    let backup = blocking(move || choose(&own)).await?;
    let message = restore_from(&backup, flags).await.with_context(|| format!("cannot restore {backup}"))?;
    Ok(format!("{message}The backup: {backup}\n"))
}

/// Whether the data directory has files of a master that the restore replaces. Returns an error if that needs `--replace`.
fn replaces_master(settings: &Settings, replace: bool) -> Result<bool> {
    if unfinished::find(&settings.data_dir)?.is_some_and(|operation| operation != Operation::Join) {
        return Ok(true);
    }
    ensure!(
        replace || !master::has_store(settings),
        "{} already holds a master, whose data may be newer than the backup: `forestay recover` continues the cluster with it; to roll back to the backup, stop the master and add --replace, which saves its current state first",
        settings.data_dir.display()
    );
    Ok(replace && master_state::exists(settings))
}

fn choose(RestoreFlags { settings, from, to_time, .. }: &RestoreFlags) -> Result<Location> {
    let place = from.clone().unwrap_or_else(|| Location::Folder(settings.backups.folder(&settings.data_dir)));
    let Some(time) = to_time else { return Ok(place) };
    let entries = catalog::candidates(&place, &settings.backups.s3)?;
    let chosen =
        catalog::choose(&entries, *time).with_context(|| format!("cannot choose among the backups in {place}"))?;
    Ok(chosen.location.clone())
}

async fn restore_from(backup: &Location, flags: RestoreFlags) -> Result<String> {
    let replace = flags.replace;
    let scratch = Scratch::create(&flags.settings.data_dir.join(RESTORE_SCRATCH))?;
    let (location, own, download) = (backup.clone(), flags.clone(), scratch.path().join("download"));
    let (folder, manifest) = blocking(move || fetch(&location, &own, download)).await?;
    let reserve = reserve(&flags)?;
    let RestoreFlags { mut settings, dry_run, .. } = flags;
    let bytes = verify_checksum(&folder.join(STORE))?;
    reserve.check(bytes)?;
    // First into a folder of its own: what fails there has changed nothing.
    let mut trial = Settings { data_dir: scratch.path().join("trial"), ..settings.clone() };
    fs::create_dir(&trial.data_dir)?;
    create_master(&mut trial, &folder, 0)?;
    let missing_files = describe_missing_files(&trial);
    if dry_run {
        let keys = start_and_read(trial).await.context("cannot start the restored store")?;
        let claims = manifest.copies().len();
        blocking(move || claims::verify(&folder, &manifest)).await?;
        return Ok(format!(
            "The backup can be restored: {keys} keys, and the data of {claims} claims.\n{missing_files}"
        ));
    }
    let is_of_other_cluster = has_other_cas(&settings, &trial);
    kubelet::file_tree::remove(&trial.data_dir)?;
    let _lock = up::lock_data_dir(&settings)?;
    let (mut message, previous) = (String::new(), StoredMember::read(&settings.directories().store()).ok());
    let is_replacing = replaces_master(&settings, replace)?;
    if is_replacing && previous.is_some() {
        // Versions before 0.3 recorded the name only in files that are about to be removed.
        node_name::settle(&mut settings)?;
        node_name::remember(&settings)?;
    }
    if is_replacing {
        check_is_replaceable(&settings)?;
        message = master_state::save(&settings).await?;
    } else {
        ensure!(
            !is_of_other_cluster,
            "{} belongs to a different cluster than the backup, or has different CAs: choose another --data-dir, or add --replace if it was a master's",
            settings.data_dir.display()
        );
    }
    let _maintenance = maintenance::lock(&settings.data_dir).await?;
    unfinished::begin(&settings.data_dir, Operation::Restore)?;
    let cleared = if is_replacing { master_state::remove(&settings) } else { Ok(()) };
    let revision = cleared
        .and_then(|()| install(&mut settings, &folder, previous))
        .with_context(|| format!("{message}the master cannot start until a restore has succeeded"))?;
    if let Err(error) = origin::save(&settings.data_dir, &manifest, &backup.to_string()) {
        warn!(error = format!("{error:#}"), "`stay doctor` will not know about this backup");
    }
    unfinished::finish(&settings.data_dir, Operation::Restore)?;
    message += &format!(
        "Restored as revision {revision}. Start this master as before (`forestay master` or `up`), then let the others join \
         it: `forestay token create --for master --print-join-command` prints the command.\n{missing_files}"
    );
    if !manifest.copies().is_empty() {
        message += "Once the nodes are running, `forestay restore --claims all --from` with this backup restores the claims' data.\n";
    }
    Ok(message)
}

/// A trial runs beside pods.
fn reserve(RestoreFlags { settings, dry_run, .. }: &RestoreFlags) -> Result<Reserve> {
    match *dry_run {
        true => Reserve::configured(&settings.data_dir, settings),
        false => Reserve::minimal(&settings.data_dir, settings),
    }
}

/// Returns a folder in which the files that are needed are whole.
fn fetch(backup: &Location, flags: &RestoreFlags, download: PathBuf) -> Result<(PathBuf, Manifest)> {
    let settings = &flags.settings;
    let needed = |manifest: &Manifest| -> Result<Vec<String>> {
        Ok(if flags.dry_run { manifest.all_files() } else { manifest.cluster_files() })
    };
    let folder = match backup {
        Location::Folder(folder) => {
            ensure!(
                folder.join(STORE).exists(),
                "{STORE} is missing (was it written by `forestay backup`? In a directory of backups, --to-time chooses one)"
            );
            let is_scheduled = folder.file_name().and_then(|name| Name::parse(name.to_str()?)).is_some();
            ensure!(!is_scheduled || folder.join(MANIFEST).exists(), "the backup is damaged: {MANIFEST} is missing");
            folder.clone()
        }
        Location::S3(object) => {
            fs::create_dir(&download)?;
            Remote::open(object, &settings.backups.s3)?.download(&download, &reserve(flags)?, needed)?;
            download
        }
    };
    let manifest = match Manifest::read(&folder)? {
        Some(manifest) => manifest,
        None => {
            let written = fs::metadata(folder.join(STORE))?.mtime();
            Manifest { time: Timestamp::from_second(written).unwrap_or_default(), ..Manifest::default() }
        }
    };
    manifest.verify(&folder, &needed(&manifest)?)?;
    Ok((folder, manifest))
}

/// Backups do not contain the files that settings name. A missing one is not an error: a backup may be tested anywhere.
fn describe_missing_files(restored: &Settings) -> String {
    let describe = |flag: &String| {
        format!(
            "Warning: the master will not start until you provide the file for {flag}, which is not in the backup.\n"
        )
    };
    restored.flags_with_missing_files().iter().map(describe).collect()
}

fn has_other_cas(present: &Settings, restored: &Settings) -> bool {
    ["ca.crt", "store-ca.crt"].iter().any(|name| {
        let read = |settings: &Settings| fs::read(settings.directories().pki().join(name)).ok();
        read(present).is_some_and(|own| Some(own) != read(restored))
    })
}

fn check_is_replaceable(settings: &Settings) -> Result<()> {
    let (store, device) = (settings.directories().store(), fs::metadata(&settings.data_dir)?.dev());
    ensure!(
        !fs::symlink_metadata(&store).is_ok_and(|store| store.dev() != device),
        "cannot replace {}, which is a mount point: unmount it first",
        store.display()
    );
    master_state::check_stopped(settings)
}

/// Creates the restored master, which succeeds the `previous` one of this data directory. Returns its revision.
fn install(settings: &mut Settings, backup: &Path, previous: Option<StoredMember>) -> Result<i64> {
    // Or retention would delete the backups that are newer than this one.
    Series::end(&settings.data_dir)?;
    let (revision, members) = previous.map(|member| (member.revision, member.members)).unwrap_or_default();
    // The backup does not know the masters that joined after it.
    replaced::record_old_masters(settings, &members.into_iter().map(|(_, peer)| peer).collect::<Vec<_>>())?;
    create_master(settings, backup, revision)
}

/// Fills a data directory. The store comes last, so it never exists without its keys.
fn create_master(settings: &mut Settings, backup: &Path, revision_seen: i64) -> Result<i64> {
    place_files(settings, backup)?;
    let name = settings.node_name();
    let restored =
        recovery::create_store(settings, &name, &backup.join(STORE), &settings.directories().store(), revision_seen);
    let revision = restored.context("cannot restore the store")?.revision;
    recovery::forget_other_masters(settings, &name)?;
    Ok(revision)
}

/// Does what a master does at its start, but opens no port. Returns the number of keys.
async fn start_and_read(settings: Settings) -> Result<i64> {
    up::make_certificates(&settings)?;
    let store = ProcessContext::new(settings).open_store().await?;
    let keys = read_all(&store).await;
    store.shutdown().await?;
    keys
}

async fn read_all(store: &Member) -> Result<i64> {
    store.hash_kv(HashKvRequest::default()).await?;
    let all = RangeRequest { key: "\0".into(), range_end: "\0".into(), ..RangeRequest::default() };
    let keys = store.range(RangeRequest { count_only: true, serializable: true, ..all }).await?.count;
    ensure!(keys > 0, "it is empty");
    Ok(keys)
}

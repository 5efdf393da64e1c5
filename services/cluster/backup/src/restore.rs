//! `forestay restore`: chooses a backup, fetches and verifies it, and only then changes this machine or a claim.

use std::{
    fs,
    os::unix::fs::MetadataExt,
    path::{Path, PathBuf},
};

use anyhow::{Context, Result, anyhow, ensure};
use forestay_data_dir::{
    lock::lock_data_dir,
    master_state::{self, has_store},
    scratch::Scratch,
    staging::Staged,
    swap::{self, Swap},
    unfinished::{self, Operation, RESTORE_SCRATCH},
};
use forestay_machine::{local_machine::LocalMachine, node_name};
use forestay_pki::{certificates::Certificates, keyring::Keyring};
use health::copies::age;
use jiff::Timestamp;
use process_runtime::{ports_and_paths::Directories, tls::write_private};
use proto::etcdserverpb::{HashKvRequest, RangeRequest};
use raft_store::{Member, StoredMember};

use crate::{
    catalog, claims,
    contents::{AUTHORITIES, FLAGS, STORE, read_text, verify_checksum},
    flags::{Location, RestoreFlags},
    manifest::{MANIFEST, Manifest},
    options::BackupOptions,
    origin,
    remote::Remote,
    restore_claims,
    retention::Name,
    saved_master,
    space::Reserve,
    transfer::blocking,
};

/// Applies the cluster-wide flags of a backup, one per line, to a machine.
pub type Configure<'a> = &'a dyn Fn(&LocalMachine, &str) -> Result<RestoredMaster>;

/// A master with the cluster-wide flags of a backup, which can change the IP family of its address.
pub struct RestoredMaster {
    pub local: LocalMachine,
    pub flags_with_missing_files: Vec<String>,
    /// Issues the master's certificates, and returns the options of its store.
    pub prepare_start: Box<dyn FnOnce() -> Result<raft_store::Options>>,
}

/// Makes this machine the first master of a restored cluster, or restores claims. Returns the message to print.
///
/// # Errors
/// Returns an error if this machine is a master and `--replace` is not given, or if the backup is damaged, incomplete or out of reach.
pub async fn restore(options: BackupOptions, flags: RestoreFlags, configure: Configure<'_>) -> Result<String> {
    if !flags.claims.is_empty() {
        return restore_claims::restore(&options, flags).await;
    }
    if !flags.dry_run {
        replaces_master(&options.local, flags.replace)?;
    }
    let own = (options.clone(), flags.clone());
    let backup = blocking(move || choose(&own.0, own.1.from, own.1.to_time)).await?;
    let message =
        restore_from(&backup, options, flags, configure).await.with_context(|| format!("cannot restore {backup}"))?;
    Ok(format!("{message}Backup used: {backup}\n"))
}

/// Whether the data directory has files of a master that the restore replaces. Returns an error if that needs `--replace`.
fn replaces_master(local: &LocalMachine, replace: bool) -> Result<bool> {
    if unfinished::find(&local.data_dir)?.is_some_and(|operation| operation != Operation::Join) {
        return Ok(true);
    }
    ensure!(
        replace || !has_store(&local.data_dir),
        "{} already holds master data, which may be newer than the backup: run `forestay recover` to keep that data; \
         to roll back to the backup, stop the master and add --replace, which saves the current state first",
        local.data_dir.display()
    );
    Ok(replace && master_state::exists(&local.data_dir))
}

pub(crate) fn choose(options: &BackupOptions, from: Option<Location>, to_time: Option<Timestamp>) -> Result<Location> {
    let place = from.unwrap_or_else(|| Location::Folder(options.flags.folder(&options.local.data_dir)));
    let Some(time) = to_time else { return Ok(place) };
    let entries = catalog::candidates(&place, &options.flags.s3)?;
    let chosen = catalog::choose(&entries, time).with_context(|| format!("cannot select a backup from {place}"))?;
    Ok(chosen.location.clone())
}

async fn restore_from(
    backup: &Location,
    mut options: BackupOptions,
    flags: RestoreFlags,
    configure: Configure<'_>,
) -> Result<String> {
    let RestoreFlags { replace, dry_run, .. } = flags;
    let data_dir = options.local.data_dir.clone();
    let scratch = Scratch::create(&data_dir.join(RESTORE_SCRATCH))?;
    let (location, own, download) = (backup.clone(), (options.clone(), flags.clone()), scratch.path().join("download"));
    let needed = if dry_run { Manifest::all_files } else { Manifest::cluster_files };
    let (folder, manifest) =
        blocking(move || fetch(&location, &own.0, (download, &reserve(&own.0, &own.1)?), needed)).await?;
    let reserve = reserve(&options, &flags)?;
    let bytes = verify_checksum(&folder.join(STORE))?;
    reserve.check(bytes)?;
    eprintln!(
        "Restoring this backup loses all changes to the cluster's objects since {} ({}). It does not change the files in volumes; one that was moved since then must be adopted again (see `stay doctor`).",
        manifest.time,
        age(manifest.time, Timestamp::now())
    );
    if dry_run {
        let staged = Staged::create(Swap::Restore, &data_dir, scratch)?;
        let trial = LocalMachine { data_dir: staged.directories.root.clone(), ..options.local };
        let (_, restored) = stage_master(&staged, &trial, &folder, None, configure)?;
        let (_verified, missing_files) = (staged.verify()?, describe_missing_files(&restored));
        let keys = start_and_read(restored).await.context("cannot start the restored store")?;
        let claims = manifest.copies().len();
        blocking(move || claims::verify(&folder, &manifest)).await?;
        return Ok(format!(
            "The backup can be restored: it contains {keys} keys and the data of {claims} claims.\n{missing_files}"
        ));
    }
    let _no_server = lock_data_dir(&data_dir)?;
    let lock = swap::lock(&data_dir).await?;
    // The repeated command may name another backup than the interrupted one.
    let is_repeated = lock.completed.is_some_and(|swap| swap != Swap::Recover);
    let is_replacing = replaces_master(&options.local, replace || is_repeated)?;
    let present = options.local.directories();
    let previous = StoredMember::read(&present.store()).ok();
    if is_replacing && previous.is_some() {
        // Versions before 0.3 recorded the name only in files that are about to be removed.
        node_name::settle(&present, &mut options.local.node_name)?;
        node_name::remember(&present, &options.local.node_name())?;
    }
    let staged = Staged::create(if is_replacing { Swap::Replace } else { Swap::Restore }, &data_dir, scratch)?;
    let (revision, restored) = stage_master(&staged, &options.local, &folder, previous, configure)?;
    let stopped = crate::powered_off::stopped_by_restore(&restored.local, &staged.directories.root)?;
    crate::powered_off::confirm(&stopped, &flags.powered_off).await?;
    if !is_replacing {
        merge_present_keys(&present, &staged.directories)?;
    }
    origin::save(&staged.directories.root, &manifest, backup, options.local.node_name())?;
    let (verified, missing_files) = (staged.verify()?, describe_missing_files(&restored));
    let mut message = if is_replacing { saved_master::save(&options, Some(&lock)).await? } else { String::new() };
    verified.swap(&lock).map_err(|error| anyhow!("{message}{error}"))?;
    message += &format!(
        "Restored as revision {revision}. Start this master as before (`forestay-start up` or `forestay-start master` \
         for the systemd service). To rejoin any other masters, use the command printed by `forestay token create \
         --for master --print-join-command` (`--for machine` for `forestay up`).\n{missing_files}"
    );
    if !manifest.copies().is_empty() {
        message += "Once the nodes are running, run `forestay restore --claims all --from` with this backup to \
             restore the claims' data.\n";
        message.extend(describe_rename(&manifest.master, &options.local.node_name()));
    }
    Ok(message)
}

/// Volumes are tied to the name of their node.
fn describe_rename(old: &str, new: &str) -> Option<String> {
    (old != new).then(|| {
        format!(
            "The backup was taken on {old}, but this machine is named {new}. If node {old} is lost, restore each of its \
             claims with `--claims NAMESPACE/NAME --to-node NODE` instead, then run `stay delete node {old}`.\n"
        )
    })
}

/// A trial runs beside pods.
fn reserve(options: &BackupOptions, RestoreFlags { dry_run, .. }: &RestoreFlags) -> Result<Reserve> {
    match *dry_run {
        true => Reserve::configured(&options.local.data_dir, options),
        false => Reserve::minimal(&options.local.data_dir, options),
    }
}

/// Returns a folder in which the files that are needed are whole.
pub(crate) fn fetch(
    backup: &Location,
    options: &BackupOptions,
    (download, reserve): (PathBuf, &Reserve),
    needed: fn(&Manifest) -> Vec<String>,
) -> Result<(PathBuf, Manifest)> {
    let folder = match backup {
        Location::Folder(folder) => {
            ensure!(
                folder.join(STORE).exists(),
                "{STORE} is missing (specify a backup written by `forestay backup`, or use --to-time to select one \
                 from a directory of backups)"
            );
            let is_scheduled = folder.file_name().and_then(|name| Name::parse(name.to_str()?)).is_some();
            ensure!(!is_scheduled || folder.join(MANIFEST).exists(), "the backup is damaged: {MANIFEST} is missing");
            folder.clone()
        }
        Location::S3(object) => {
            fs::create_dir(&download)?;
            Remote::open(object, &options.flags.s3)?.download(&download, reserve, |manifest| Ok(needed(manifest)))?;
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
    manifest.verify(&folder, &needed(&manifest))?;
    Ok((folder, manifest))
}

/// Backups do not contain the files that settings name. A missing one is not an error: a backup may be tested anywhere.
fn describe_missing_files(restored: &RestoredMaster) -> String {
    let describe = |flag: &String| {
        format!(
            "Warning: the master will not start until you provide the file for {flag}, which is not in the backup.\n"
        )
    };
    restored.flags_with_missing_files.iter().map(describe).collect()
}

/// Checks that the keys in a directory without a store belong to the restored cluster, and stages them if they are newer.
fn merge_present_keys(present: &Directories, staged: &Directories) -> Result<()> {
    for name in ["ca.crt", "ca.key", "store-ca.crt", "store-ca.key"] {
        let read = |directories: &Directories| fs::read(directories.pki().join(name)).ok();
        ensure!(
            read(present).is_none_or(|own| Some(own) == read(staged)),
            "{} belongs to a different cluster than the backup, or has different CAs: choose another --data-dir, or add --replace if the directory belonged to a master",
            present.root.display()
        );
    }
    // A later keyring has all encryption keys of an earlier one.
    let restored = Keyring::load(&staged.pki())?;
    let later = Keyring::saved(&present.pki())?.filter(|own| own.generation > restored.generation);
    Ok(later.map_or(Ok(()), |own| own.save(&staged.pki()))?)
}

/// Stages the master of a backup, which succeeds the `previous` one of this data directory. Returns its revision.
fn stage_master(
    staged: &Staged,
    local: &LocalMachine,
    backup: &Path,
    previous: Option<StoredMember>,
    configure: Configure<'_>,
) -> Result<(i64, RestoredMaster)> {
    Certificates::of(&staged.directories).import_bundle(&read_text(backup, AUTHORITIES)?)?;
    let cluster_flags = read_text(backup, FLAGS)?;
    let master = configure(local, &cluster_flags)?;
    write_private(&staged.directories.cluster_flags(), &cluster_flags)?;
    let (revision_seen, members) = previous.map(|member| (member.revision, member.members)).unwrap_or_default();
    let restored = staged.create_store(&master.local, &local.node_name(), &backup.join(STORE), revision_seen);
    let restored = restored.context("cannot restore the store")?;
    // The backup does not know the masters that joined after it.
    staged.record_old_masters(members.into_iter().map(|(_, peer)| peer).chain(restored.former_members))?;
    Ok((restored.revision, master))
}

/// Does what a master does at its start, but opens no port. Returns the number of keys.
async fn start_and_read(master: RestoredMaster) -> Result<i64> {
    let store = Member::start((master.prepare_start)()?).await.context("cannot open the store")?;
    let keys = read_all(&store).await;
    store.shutdown().await?;
    keys
}

async fn read_all(store: &Member) -> Result<i64> {
    store.hash_kv(HashKvRequest::default()).await?;
    let all = RangeRequest { key: "\0".into(), range_end: "\0".into(), ..RangeRequest::default() };
    let keys = store.range(RangeRequest { count_only: true, serializable: true, ..all }).await?.count;
    ensure!(keys > 0, "the store is empty");
    Ok(keys)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn restore_under_a_new_name_explains_how_to_move_claims() {
        assert_eq!(describe_rename("m1", "m1"), None);
        let note = describe_rename("m1", "m2").unwrap();
        assert!(note.contains("--to-node") && note.contains("stay delete node m1"), "{note}");
    }
}

//! Local volumes: folders that this node keeps for claims, beyond the life of pods.
//!
//! A volume has the finalizer [`FOLDER`] from when its folder exists until this kubelet has deleted it. So data is
//! never deleted because an object is missing, only for a volume that the API shows as deleted; and a folder that has
//! vanished is not replaced by an empty one, in which a database would begin anew.

use std::{
    fs, io,
    os::unix::fs::PermissionsExt,
    path::{Path, PathBuf},
    time::Duration,
};

use api_client::{
    Client, Reflector,
    events::{Recorder, WARNING},
};
use objects::{
    annotation::RESTORE_VOLUME,
    meta::{add_finalizer, has_finalizer, is_deleting, remove_finalizer},
    reason,
    volume::{
        VOLUME_PROTECTION,
        local::{self, FOLDER},
    },
};
use process_runtime::shutdown::Shutdown;
use proto::{Kind, k8s::core::v1::PersistentVolume};
use tracing::{info, warn};

use super::{deleted_folders, mounts_below};
use crate::{file_tree, tasks};

/// Attempts to report a folder while others change the volume.
const ATTEMPTS: usize = 10;
/// A folder that could not be deleted is tried again after this time. So often, too, is the disk measured while deleted ones are kept.
const RETRY: Duration = Duration::from_secs(10);
/// Containers may run as any user.
const MODE: u32 = 0o777;

/// The folder of a local volume. Makes it for the first pod.
///
/// # Errors
/// It existed and is missing, or cannot be made or reported.
pub async fn ensure(client: &Client, mut volume: PersistentVolume, folders: &Path) -> Result<PathBuf, String> {
    let folder = local::folder(&volume, folders).ok_or("spec.local.path names no folder")?;
    if has_finalizer(volume.meta(), FOLDER) {
        return existing(&folder).map_err(|why| {
            let shown = folder.display();
            format!("{why}. Restore it from a backup, or make an empty one to begin anew: mkdir -m 777 {shown}")
        });
    }
    if let Some(deleted) = volume.meta().annotations.get(RESTORE_VOLUME).filter(|_| !folder.exists()) {
        restore(&volume.meta().name, deleted, &folder)?;
    }
    make(&folder).map_err(|error| format!("make {}: {error}", folder.display()))?;
    for _ in 0..ATTEMPTS {
        add_finalizer(volume.meta_mut(), FOLDER);
        match client.update(&volume).await {
            Ok(_) => return Ok(folder),
            Err(error) if error.is_conflict() => {}
            Err(error) => return Err(format!("report the folder of the volume: {error}")),
        }
        let name = volume.meta().name.clone();
        volume = client.get("", &name).await.map_err(|error| format!("get PV {name}: {error}"))?;
    }
    Err("report the folder of the volume: others keep changing it".to_owned())
}

/// Folders are named after namespace, claim and volume, so only that of a claim of the same name is found.
fn restore(own: &str, deleted: &str, folder: &Path) -> Result<(), String> {
    let claim = folder.file_name().and_then(|name| name.to_str()?.strip_suffix(own));
    let (Some(folders), Some(claim), false) = (folder.parent(), claim, deleted.contains(['/', '_'])) else {
        return Err(format!("{RESTORE_VOLUME} is {deleted:?}, which is no name of a volume"));
    };
    let name = format!("{claim}{deleted}");
    let is_in_place = folders.join(&name).exists();
    match deleted_folders::restore(folders, &name, folder) {
        Ok(true) => Ok(()),
        Ok(false) if is_in_place => {
            Err(format!("waiting until the volume {deleted} is deleted, to take over its files"))
        }
        Ok(false) => Err(format!(
            "this node no longer keeps the files of the deleted volume {deleted}: they go after --deleted-volume-retention, or when less than {} % of the disk is free. To begin with an empty one: kubectl annotate pv {own} {RESTORE_VOLUME}-",
            deleted_folders::FREE_PERCENT_MIN
        )),
        Err(error) => Err(format!("restore the files of the deleted volume {deleted}: {error}")),
    }
}

/// # Errors
/// The path is missing or no folder.
pub fn existing(path: &Path) -> Result<PathBuf, String> {
    match fs::metadata(path) {
        Ok(found) if found.is_dir() => Ok(path.to_owned()),
        Ok(_) => Err(format!("{} is no folder", path.display())),
        Err(error) => Err(format!("the folder {} of the volume cannot be found: {error}", path.display())),
    }
}

/// Makes a folder that outlasts a power failure once the volume says that it exists.
fn make(folder: &Path) -> io::Result<()> {
    let parent = folder.parent().unwrap_or(folder);
    fs::create_dir_all(parent)?;
    match fs::create_dir(folder) {
        Err(error) if error.kind() == io::ErrorKind::AlreadyExists && folder.is_dir() => {}
        made => made?,
    }
    fs::set_permissions(folder, fs::Permissions::from_mode(MODE))?;
    fs::File::open(folder)?.sync_all()?;
    fs::File::open(parent)?.sync_all()
}

/// What has to become of the folder of a volume.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum ReclaimAction {
    /// The volume is in use, or somebody else's.
    Keep,
    Delete,
    /// The volume is gone, and its reclaim policy leaves the data to the user.
    Retain,
}

fn reclaim_action(volume: &PersistentVolume) -> ReclaimAction {
    let meta = volume.meta();
    // The other finalizer stays for as long as the volume is bound to a claim.
    if !is_deleting(meta) || !has_finalizer(meta, FOLDER) || has_finalizer(meta, VOLUME_PROTECTION) {
        return ReclaimAction::Keep;
    }
    let policy = volume.spec.as_ref().map_or("", |spec| &spec.persistent_volume_reclaim_policy);
    if policy == "Delete" { ReclaimAction::Delete } else { ReclaimAction::Retain }
}

/// Deletes the folders of deleted volumes after `retention`, until shutdown. `reflector` watches the volumes of this node.
pub async fn clean(
    reflector: Reflector,
    client: Client,
    (folders, retention): (PathBuf, Duration),
    recorder: Recorder,
    shutdown: Shutdown,
) {
    let mut changes = reflector.changes();
    tokio::select! {
        () = shutdown.triggered() => return,
        () = reflector.synced() => {}
    }
    loop {
        let mut has_failed = false;
        for volume in reflector.cache::<PersistentVolume>().list() {
            if let Err(why) = release(&client, &volume, &folders, retention).await {
                warn!(volume = volume.meta().name, error = why, "cannot delete the folder of a volume, retrying");
                recorder.event(&*volume, WARNING, reason::VOLUME_FAILED_DELETE, why);
                has_failed = true;
            }
        }
        let own = folders.clone();
        let removed =
            tasks::blocking(move || deleted_folders::remove_expired(&own, retention, now(), deleted_folders::has_room))
                .await;
        let keeps_some = match removed {
            Ok(Err(error)) => {
                warn!(%error, "cannot remove the files of a deleted volume, retrying");
                true
            }
            removed => !matches!(removed, Ok(Ok(false))),
        };
        let retry = if has_failed || keeps_some { RETRY } else { Duration::MAX };
        tokio::select! {
            () = shutdown.triggered() => return,
            () = tokio::time::sleep(retry) => {}
            () = changed(&mut changes) => {}
        }
    }
}

/// Resolves once a volume has changed.
async fn changed(changes: &mut api_client::Changes) {
    loop {
        let batch = changes.recv_all().await;
        if batch.is_empty() {
            return std::future::pending().await;
        }
        if batch.iter().any(|change| change.is::<PersistentVolume>()) {
            return;
        }
    }
}

async fn release(
    client: &Client,
    volume: &PersistentVolume,
    folders: &Path,
    retention: Duration,
) -> Result<(), String> {
    let action = reclaim_action(volume);
    if action == ReclaimAction::Keep {
        return Ok(());
    }
    let folder = local::folder(volume, folders).ok_or("spec.local.path names no folder")?;
    if action == ReclaimAction::Delete {
        let target = folder.clone();
        let deleted = tasks::blocking(move || delete(&target, retention)).await.map_err(|error| error.to_string())?;
        deleted.map_err(|error| format!("delete {}: {error}", folder.display()))?;
    }
    let mut released = volume.clone();
    remove_finalizer(released.meta_mut(), FOLDER);
    match client.update(&released).await {
        Err(error) if !error.is_not_found() && !error.is_conflict() => Err(format!("release the volume: {error}")),
        // After a conflict, the change that caused it comes next.
        _ => {
            info!(volume = volume.meta().name, folder = %folder.display(), ?action, "volume released");
            Ok(())
        }
    }
}

/// Deletes a folder with its content, but nothing that is mounted there. A missing one is no error.
fn delete(folder: &Path, retention: Duration) -> io::Result<()> {
    match fs::symlink_metadata(folder) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
        Ok(found) if !found.is_dir() => return Err(io::Error::other("it is no folder")),
        Ok(_) => {}
        Err(error) => return Err(error),
    }
    if let Some(mounted) = mounts_below(folder)?.first() {
        return Err(io::Error::other(format!("{} is mounted there: unmount it", mounted.display())));
    }
    if retention.is_zero() { file_tree::remove(folder) } else { deleted_folders::keep(folder, now()) }
}

fn now() -> i64 {
    process_runtime::clock::system().now().as_second()
}

#[cfg(test)]
mod tests {
    use client_testing::fake::FakeApi;
    use objects::volume::PROVISIONED_BY;
    use process_runtime::shutdown::Tasks;
    use proto::k8s::{
        core::v1::{LocalVolumeSource, PersistentVolumeSpec},
        meta::v1::DeleteOptions,
    };

    use super::*;

    fn volume(name: &str, policy: &str) -> PersistentVolume {
        let source = LocalVolumeSource { path: format!("/elsewhere/{name}"), ..Default::default() };
        let mut spec = PersistentVolumeSpec { persistent_volume_reclaim_policy: policy.into(), ..Default::default() };
        spec.persistent_volume_source.get_or_insert_default().local = Some(source);
        let mut volume = PersistentVolume { spec: Some(spec), ..Default::default() };
        volume.meta_mut().name = name.into();
        volume.meta_mut().labels.insert(local::NODE.into(), "n1".into());
        volume.meta_mut().annotations.insert(PROVISIONED_BY.into(), local::PROVISIONER.into());
        volume
    }

    #[tokio::test]
    async fn a_folder_that_has_vanished_is_not_replaced_by_an_empty_one() {
        let dir = tempfile::tempdir().unwrap();
        let folders = dir.path().join("volumes");
        let (client, api) = FakeApi::start().await;
        let stored = api.put(&volume("data", "Delete"));
        let folder = ensure(&client, stored, &folders).await.unwrap();
        assert_eq!(folder, folders.join("data"));
        assert_eq!(fs::metadata(&folder).unwrap().permissions().mode() & 0o777, MODE);
        fs::write(folder.join("kept"), "1").unwrap();
        let stored = || api.get::<PersistentVolume>("", "data").unwrap();
        assert!(has_finalizer(stored().meta(), FOLDER));
        assert!(ensure(&client, stored(), &folders).await.unwrap().join("kept").exists());

        fs::rename(&folder, dir.path().join("away")).unwrap();
        let why = ensure(&client, stored(), &folders).await.unwrap_err();
        assert!(why.contains("cannot be found") && why.contains("mkdir -m 777"), "{why}");
        assert!(!folder.exists());
    }

    #[tokio::test]
    async fn a_volume_takes_over_the_files_of_a_deleted_one_of_its_claim_and_of_no_other() {
        let dir = tempfile::tempdir().unwrap();
        let (client, api) = FakeApi::start().await;
        let of_claim = |claim: &str, name: &str, deleted: &str| {
            let mut volume = volume(&format!("{claim}_{name}"), "Delete");
            volume.meta_mut().name = name.to_owned();
            volume
                .meta_mut()
                .annotations
                .extend((!deleted.is_empty()).then(|| (RESTORE_VOLUME.to_owned(), deleted.to_owned())));
            ensure(&client, api.put(&volume), dir.path())
        };
        let old = of_claim("shop_db", "pvc-1", "").await.unwrap();
        fs::write(old.join("data"), "1").unwrap();
        assert!(of_claim("shop_db", "pvc-2", "pvc-1").await.unwrap_err().starts_with("waiting until"));
        delete(&old, Duration::from_secs(1)).unwrap();
        assert!(of_claim("other_db", "pvc-3", "pvc-1").await.unwrap_err().contains("no longer keeps"));
        assert!(of_claim("shop", "pvc-4", "db_pvc-1").await.unwrap_err().contains("no name of a volume"));
        assert!(of_claim("shop_db", "pvc-5", "pvc-1").await.unwrap().join("data").exists());
    }

    /// A volume that is missing in the API, after a restore of an old backup for one, keeps its folder.
    #[tokio::test]
    async fn only_the_data_of_deleted_volumes_is_deleted() {
        let dir = tempfile::tempdir().unwrap();
        let folders = dir.path().to_owned();
        let (client, api) = FakeApi::start().await;
        for (name, policy) in [("deleted", "Delete"), ("left", "Retain"), ("missing", "Delete"), ("used", "Delete")] {
            let folder = ensure(&client, api.put(&volume(name, policy)), &folders).await.unwrap();
            fs::write(folder.join("data"), name).unwrap();
        }
        api.remove::<PersistentVolume>("", "missing");
        api.edit::<PersistentVolume>("", "used", |used| used.meta_mut().finalizers.push(VOLUME_PROTECTION.into()));
        for name in ["deleted", "left", "used"] {
            client.delete::<PersistentVolume>("", name, DeleteOptions::default()).await.unwrap();
        }
        let (tasks, shutdown) = (Tasks::new(), Shutdown::new());
        let reflector = Reflector::builder(client.clone())
            .watch::<PersistentVolume>(Default::default())
            .start(&tasks, shutdown.clone());
        let recorder = Recorder::start(client.clone(), "kubelet", "n1", &tasks, shutdown.clone());
        tasks.spawn("clean", clean(reflector, client, (folders.clone(), Duration::ZERO), recorder, shutdown.clone()));
        let names = |api: &FakeApi| api.list::<PersistentVolume>().len();
        api.until("two volumes are released", |api| names(api) == 1).await;
        assert!(!folders.join("deleted").exists());
        assert!(["left", "missing", "used"].iter().all(|name| folders.join(name).join("data").exists()));
        api.edit::<PersistentVolume>("", "used", |used| used.meta_mut().finalizers = vec![FOLDER.into()]);
        api.until("the last one is released", |api| names(api) == 0).await;
        assert!(!folders.join("used").exists());
        shutdown.trigger();
        tasks.join(Duration::from_secs(5)).await;
    }
}

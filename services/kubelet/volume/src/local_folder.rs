//! Built-in volumes: keeps this node's PersistentVolumes and their [directories](crate::volume_data) in step.
//!
//! A volume has the finalizer [`FOLDER`] from when its directory exists until this kubelet has seen its deletion. So a
//! directory that has vanished is never replaced by an empty one, in which a database would start from scratch.

use std::{
    fs,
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
    volume::local::{self, FOLDER},
};
use process_runtime::shutdown::Shutdown;
use proto::{Kind, k8s::core::v1::PersistentVolume};
use tracing::warn;

use crate::volume_data::{Directory, VolumeData, images, is_released, is_valid_name, is_volume};

/// Attempts to report a folder while others change the volume.
const ATTEMPTS: usize = 10;
/// Interval of retries, and of checks for the end of a retention.
const RETRY: Duration = Duration::from_secs(10);

#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error("spec.local.path does not refer to a volume directory")]
    InvalidPath,
    #[error("{0:#}")]
    Unavailable(anyhow::Error),
    #[error("cannot report the volume's directory: {0}")]
    Report(api_client::Error),
    #[error("cannot report the volume's directory: too many conflicting updates")]
    Conflicts,
    #[error("cannot get PV {0}: {1}")]
    Get(String, api_client::Error),
    #[error("the volume has moved to another directory")]
    Moved,
}

/// The directory or image of a built-in volume. Recovers it if it was moved, and creates it for the first pod.
///
/// # Errors
/// Returns an error if it existed and is missing, or cannot be created or reported.
pub async fn ensure(client: &Client, mut volume: PersistentVolume, root: &Path) -> Result<PathBuf, Error> {
    let name = local::directory(&volume).filter(|name| is_valid_name(name));
    let name = name.ok_or(Error::InvalidPath)?;
    let path = root.join(name);
    if !is_volume(&path) {
        let node = local::node(&volume).unwrap_or_default().to_owned();
        let data = VolumeData { client: client.clone(), node, root: root.to_owned() };
        recover_or_create(&data, &volume, name).await.map_err(Error::Unavailable)?;
    }
    for _ in 0..ATTEMPTS {
        if !add_finalizer(volume.meta_mut(), FOLDER) {
            return Ok(path);
        }
        match client.update(&volume).await {
            Ok(_) => return Ok(path),
            Err(error) if error.is_conflict() => {}
            Err(error) => return Err(Error::Report(error)),
        }
        let name = volume.meta().name.clone();
        let newer: PersistentVolume = client.get("", &name).await.map_err(|error| Error::Get(name.clone(), error))?;
        if (local::node(&newer), local::directory(&newer)) != (local::node(&volume), local::directory(&volume)) {
            return Err(Error::Moved);
        }
        volume = newer;
    }
    Err(Error::Conflicts)
}

async fn recover_or_create(data: &VolumeData, volume: &PersistentVolume, name: &str) -> anyhow::Result<()> {
    let (meta, path) = (volume.meta(), data.root.join(name));
    let outcome = data.reconcile(vec![volume.clone()], Duration::MAX, now()).await?;
    if is_volume(&path) {
        return Ok(());
    }
    if let Some(failure) = outcome.failures.get(name) {
        anyhow::bail!("{failure}");
    }
    anyhow::ensure!(
        !has_finalizer(meta, FOLDER),
        "its directory is missing. Restore it from a backup or another copy (run `stay doctor` to see the commands). Expected location: {}",
        path.display()
    );
    if let Some(deleted) = meta.annotations.get(RESTORE_VOLUME) {
        anyhow::bail!(
            "waiting for the files of volume {deleted}, which has not been deleted yet or is past its retention \
             period. To start with an empty volume, run: kubectl annotate pv {} {RESTORE_VOLUME}-",
            meta.name
        );
    }
    let created = data.create(Directory::in_place(name)).await;
    created.map_err(|error| error.context(format!("cannot create {}", path.display())))
}

/// # Errors
/// The path is missing or no folder.
pub(crate) fn existing(path: &Path) -> Result<PathBuf, String> {
    match fs::metadata(path) {
        Ok(found) if found.is_dir() => Ok(path.to_owned()),
        Ok(_) => Err(format!("{} is not a directory", path.display())),
        Err(error) => Err(format!("cannot find the volume's directory {}: {error}", path.display())),
    }
}

/// Reconciles the directories until shutdown. `reflector` watches the volumes of this node.
pub async fn run(reflector: Reflector, data: VolumeData, retention: Duration, recorder: Recorder, shutdown: Shutdown) {
    let mut changes = reflector.changes();
    let work = async {
        let root = data.root.clone();
        let _ = kubelet_host::tasks::blocking(move || images::recover(&root)).await;
        reflector.synced().await;
        loop {
            let cached = reflector.cache::<PersistentVolume>().list().iter().map(|volume| (**volume).clone()).collect();
            let is_pending = sync(&data, cached, retention, &recorder).await.unwrap_or_else(|error| {
                warn!(error = format!("{error:#}"), "cannot reconcile volume directories, retrying");
                true
            });
            tokio::select! {
                () = tokio::time::sleep(RETRY), if is_pending => {}
                () = changed(&mut changes) => {}
            }
        }
    };
    tokio::select! {
        () = shutdown.triggered() => {}
        () = work => {}
    }
}

/// Returns whether work is left for later.
async fn sync(
    data: &VolumeData,
    cached: Vec<PersistentVolume>,
    retention: Duration,
    recorder: &Recorder,
) -> anyhow::Result<bool> {
    let outcome = data.reconcile(cached, retention, now()).await?;
    let mut has_failed = !outcome.failures.is_empty();
    for mut volume in outcome.volumes {
        if local::peer(&volume) == Some(data.node.as_str()) {
            continue;
        }
        let Some(name) = local::directory(&volume) else { continue };
        let exists = local::is_local(&volume) && is_volume(&data.root.join(name));
        let is_changed = match (is_released(&volume), outcome.failures.get(name)) {
            (true, Some(failure)) => {
                recorder.event(&volume, WARNING, reason::VOLUME_FAILED_DELETE, failure.clone());
                false
            }
            (true, None) => remove_finalizer(volume.meta_mut(), FOLDER),
            (false, _) => exists && !is_deleting(volume.meta()) && add_finalizer(volume.meta_mut(), FOLDER),
        };
        // After a conflict, the watch delivers the change that caused it.
        if is_changed
            && let Err(error) = data.client.update(&volume).await
            && !error.is_not_found()
            && !error.is_conflict()
        {
            warn!(volume = volume.meta().name, %error, "cannot update a volume's finalizer, retrying");
            has_failed = true;
        }
    }
    Ok(data.remove_expired().await? || has_failed)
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

fn now() -> i64 {
    process_runtime::clock::system().now().as_second()
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt;

    use client_testing::fake::FakeApi;
    use objects::volume::VOLUME_PROTECTION;
    use process_runtime::shutdown::Tasks;
    use proto::k8s::meta::v1::DeleteOptions;

    use super::*;
    use crate::volume_data::tests::{at, undone, volume};

    fn mode(path: &Path) -> u32 {
        fs::metadata(path).unwrap().permissions().mode() & 0o777
    }

    #[tokio::test]
    async fn vanished_directory_is_not_replaced_by_an_empty_one() {
        let dir = tempfile::tempdir().unwrap();
        let root = dir.path().join("volumes");
        let (client, api) = FakeApi::start().await;
        let path = ensure(&client, api.put(&volume("a")), &root).await.unwrap();
        assert_eq!((&path, mode(&path)), (&root.join("shop_db_a"), 0o777));
        fs::rename(&path, dir.path().join("away")).unwrap();
        let why = ensure(&client, api.get("", "a").unwrap(), &root).await.unwrap_err();
        assert!(why.to_string().contains("is missing") && !path.exists(), "{why}");
        ensure(&client, api.put(&at(volume("b"), ".deleted")), &root).await.unwrap_err();
    }

    #[tokio::test]
    async fn undone_volume_waits_for_its_files_and_keeps_their_mode() {
        let root = tempfile::tempdir().unwrap();
        let (client, api) = FakeApi::start().await;
        let old = ensure(&client, api.put(&volume("a")), root.path()).await.unwrap();
        fs::set_permissions(&old, fs::Permissions::from_mode(0o700)).unwrap();
        let new = api.put(&undone("b", "a"));
        assert!(ensure(&client, new.clone(), root.path()).await.unwrap_err().to_string().starts_with("waiting for"));
        api.remove::<PersistentVolume>("", "a");
        fs::create_dir(root.path().join(".deleted")).unwrap();
        fs::rename(old, root.path().join(".deleted/5-shop_db_a")).unwrap();
        assert_eq!(mode(&ensure(&client, new, root.path()).await.unwrap()), 0o700);
    }

    #[tokio::test]
    async fn finalizer_follows_the_directory() {
        let root = tempfile::tempdir().unwrap();
        let (client, api) = FakeApi::start().await;
        let deleted = ensure(&client, api.put(&volume("deleted")), root.path()).await.unwrap();
        let used = ensure(&client, api.put(&volume("used")), root.path()).await.unwrap();
        api.edit::<PersistentVolume>("", "used", |used| used.meta_mut().finalizers.push(VOLUME_PROTECTION.into()));
        for name in ["deleted", "used"] {
            client.delete::<PersistentVolume>("", name, DeleteOptions::default()).await.unwrap();
        }
        let (tasks, shutdown) = (Tasks::new(), Shutdown::new());
        let reflector = Reflector::builder(client.clone())
            .watch::<PersistentVolume>(Default::default())
            .start(&tasks, shutdown.clone());
        let recorder = Recorder::start(client.clone(), "kubelet", "n1", &tasks, shutdown.clone());
        let data = VolumeData { client, node: "n1".into(), root: root.path().to_owned() };
        tasks.spawn("volumes", run(reflector, data, Duration::from_hours(1), recorder, shutdown.clone()));
        api.until("one volume is released", |api| api.list::<PersistentVolume>().len() == 1).await;
        assert!(!deleted.exists() && used.exists());
        api.put(&volume("deleted"));
        api.until("the restored volume has its directory", |api| {
            has_finalizer(api.get::<PersistentVolume>("", "deleted").unwrap().meta(), FOLDER)
        })
        .await;
        assert!(deleted.exists());
        shutdown.trigger();
        tasks.join(Duration::from_secs(5)).await;
    }
}

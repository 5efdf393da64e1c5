//! Creates and removes the volumes of a pod.

use std::{
    fs, io,
    path::{Path, PathBuf},
};

use files::file_tree::{self, UntrustedFile};
use kubelet_host::path_name::FileName;
use kubelet_pod::expansion::Allowance;
use objects::pod::spec;
use proto::{Kind, k8s::core::v1::Volume};

use super::{
    CONTAINERS, EMPTY_DIR, Error, HOSTNAME, HOSTS, IMAGE, LOCAL, MountPoints, PodVolume, RESOLV_CONF,
    TERMINATION_MESSAGE_BYTES_MAX, Volumes, atomic_writer, blocking, check_medium, claims, create_dir, empty_dir,
    host_path, huge_page_size, memory_size, mount_points, mount_tmpfs, nfs,
    payload::{self, FileSources},
    published, remove_mount_points, unmount_below, volume_dir,
};

fn read_only(path: PathBuf) -> PodVolume {
    PodVolume { path, read_only: true, may_relabel: true, ..Default::default() }
}

impl Volumes {
    /// A volume of API objects, if it already has files. Those of an earlier kubelet count only if the pod still has
    /// its sandbox, because a power failure can truncate them.
    pub fn written(&self, uid: &str, volume: &Volume, has_sandbox: bool) -> Option<PodVolume> {
        let path =
            volume_dir(&self.pod_dir(uid).ok()?, payload::directory(volume)?, FileName::volume(&volume.name).ok()?);
        let payloads = self.payloads.lock().get(uid).cloned();
        let is_intact = has_sandbox || payloads.is_some_and(|payloads| payloads.lock().written.contains(&volume.name));
        (is_intact && atomic_writer::is_written(&path)).then(|| read_only(path))
    }

    /// Creates or updates a volume that is not [claimed](claims::is_claimed).
    ///
    /// # Errors
    /// Names the volume, and the object or path that is missing or refused.
    pub fn prepare(&self, sources: &FileSources, volume: &Volume, points: &MountPoints) -> Result<PodVolume, Error> {
        let pod = sources.values.pod;
        let refuse = |why: String| Error::Volume { volume: volume.name.clone(), why };
        let source = volume.volume_source.clone().unwrap_or_default();
        let (dir, name) = (self.pod_dir(&pod.meta().uid)?, FileName::volume(&volume.name)?);
        let volume_dir = |kind| volume_dir(&dir, kind, name);
        let fs_group = spec(pod).security_context.as_ref().and_then(|context| context.fs_group);
        if let Some(host_path) = &source.host_path {
            return self::host_path(host_path).map(|path| PodVolume { path, ..Default::default() }).map_err(refuse);
        }
        if let Some(path) = payload::directory(volume).map(volume_dir) {
            let write = |allowance: &mut Allowance| {
                let payload = payload::of_volume(sources, &volume.name, &source, allowance).map_err(&refuse)?;
                create_dir(&path, 0o755)?;
                if payload.is_secret {
                    mount_tmpfs(&path, None, 0o755).map_err(|error| refuse(error.to_string()))?;
                }
                // Mount points come first and hide items of the same name. A mount on an item's link would be lost at the
                // next update.
                for point in points.inside(&volume.name) {
                    payload::count(allowance, &point.path, 0).map_err(&refuse)?;
                    let name = point.path.to_string_lossy();
                    if !point.may_be_file || !payload.files.contains_key(&*name) {
                        mount_points::create(&path, &point.path)
                            .map_err(|error| refuse(format!("cannot create the mount point {name}: {error}")))?;
                    }
                }
                atomic_writer::write(&path, &payload.files, fs_group)
                    .map(drop)
                    .map_err(|error| refuse(error.to_string()))
            };
            let payloads = self.payloads.lock().entry(pod.meta().uid.clone()).or_default().clone();
            payloads.lock().write(&volume.name, write)?;
            return Ok(read_only(path));
        }
        if source.image.is_some() {
            return Ok(PodVolume { path: volume_dir(IMAGE), read_only: true, is_image: true, ..Default::default() });
        }
        if let Some(empty_dir) = &source.empty_dir {
            let path = volume_dir(EMPTY_DIR);
            // A running pod keeps a volume that an earlier version accepted.
            if !path.exists() {
                check_medium(&empty_dir.medium, pod).map_err(&refuse)?;
            }
            let page_size = huge_page_size(&empty_dir.medium, pod).map_err(&refuse)?;
            let size = memory_size(empty_dir, pod, sources.values.allocatable.get("memory").map(|all| all.value()));
            self::empty_dir(&path, empty_dir, size, page_size.as_deref(), fs_group)
                .map_err(|error| refuse(error.to_string()))?;
            return Ok(PodVolume { path, read_only: false, may_relabel: true, ..Default::default() });
        }
        Err(refuse(claims::unsupported(&source, "k8s.api.core.v1.VolumeSource")))
    }

    /// Unmounts and removes all files of a pod. Missing files are no error. No container of the pod may run.
    ///
    /// # Errors
    /// A mount is in use, or a file cannot be removed.
    pub async fn remove(&self, uid: &str) -> io::Result<()> {
        self.payloads.lock().remove(uid);
        let (dir, published) = (self.pod_dir(uid)?, self.published_dir(uid)?);
        blocking(move || {
            published::withdraw(published.as_deref())?;
            if dir.exists() { unmount_pod(&dir).and_then(|()| file_tree::remove(&dir)) } else { Ok(()) }
        })
        .await
    }

    /// Tears down the volumes of a pod whose containers have ended for good, except CSI volumes. Also removes the files
    /// for /etc, and cuts termination logs to their messages.
    ///
    /// # Errors
    /// A mount is in use, or a file cannot be removed.
    pub async fn remove_written_files(&self, uid: &str) -> io::Result<()> {
        let (dir, published) = (self.pod_dir(uid)?, self.published_dir(uid)?);
        blocking(move || {
            published::withdraw(published.as_deref())?;
            let local = dir.join("volumes").join(LOCAL);
            if local.exists() {
                unmount_below(&local)?;
                remove_mount_points(&local)?;
            }
            let existing = |kind: &str| Some(dir.join("volumes").join(kind)).filter(|path| path.exists());
            for owned in payload::DIRECTORIES.into_iter().chain([EMPTY_DIR]).filter_map(existing) {
                unmount_below(&owned)?;
                file_tree::remove(&owned)?;
            }
            for mounted in [nfs::folder(&dir), dir.join("volumes").join(IMAGE)].iter().filter(|path| path.exists()) {
                unmount_below(mounted)?;
            }
            [HOSTS, HOSTNAME, RESOLV_CONF].iter().try_for_each(|name| file_tree::remove(&dir.join(name)))?;
            let logs = dir.join(CONTAINERS);
            if logs.exists() { file_tree::visit(&logs, cut_to_message) } else { Ok(()) }
        })
        .await
    }
}

pub(crate) fn unmount_pod(dir: &Path) -> io::Result<()> {
    unmount_below(dir)?;
    // A `mount` that was given up can still succeed now, but not on a folder that is gone.
    remove_mount_points(&nfs::folder(dir))?;
    remove_mount_points(&dir.join("volumes").join(LOCAL))
}

fn cut_to_message(log: &Path, found: &fs::Metadata) -> io::Result<()> {
    if !found.is_file() || found.len() <= TERMINATION_MESSAGE_BYTES_MAX {
        return Ok(());
    }
    // `visit` passes a link in /proc/self/fd.
    let log = UntrustedFile::following_links(log)?;
    log.overwrite(&log.read_end(TERMINATION_MESSAGE_BYTES_MAX)?)
}

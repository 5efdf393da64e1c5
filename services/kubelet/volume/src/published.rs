//! Shows the volumes with pods' data where Kubernetes' kubelet has them: `pods/UID/volumes/kubernetes.io~KIND/NAME` in the
//! folder for plugins. Backup tools look there.
//!
//! These are bind mounts, so the files stay on the disk of the data directory. Only mounts and empty folders are removed here.

use std::{
    fs, io,
    path::{Path, PathBuf},
};

use kubelet_host::path_name::{FileName, InvalidName};
use nix::mount::{MsFlags, mount};

use super::{Volumes, blocking, create_dir, mounts_below, remove_mount_points, subpath::unmount};

pub const EMPTY_DIR: &str = "kubernetes.io~empty-dir";
pub const LOCAL: &str = "kubernetes.io~local-volume";
pub const NFS: &str = "kubernetes.io~nfs";

/// One of the kinds above, and the name of the PersistentVolume, or else of the pod's volume.
pub type Place = (&'static str, String);

impl Volumes {
    #[must_use]
    pub fn with_plugin_root(self, plugin_root: Option<PathBuf>) -> Self {
        Self { plugin_root, ..self }
    }

    pub(super) fn published_dir(&self, uid: &str) -> Result<Option<PathBuf>, InvalidName> {
        let uid = FileName::pod_uid(uid)?;
        Ok(self.plugin_root.as_ref().map(|root| root.join("pods").join(uid).join("volumes")))
    }

    /// Mounts each folder at its place, unless that is done.
    ///
    /// # Errors
    /// The kernel refuses.
    pub async fn publish(&self, uid: &str, folders: Vec<(Place, PathBuf)>) -> io::Result<()> {
        let Some(dir) = self.published_dir(uid)?.filter(|_| !folders.is_empty()) else { return Ok(()) };
        let held = self.publishing.clone().lock_owned().await;
        blocking(move || {
            fs::create_dir_all(&dir)?;
            let (dir, mut mounted) = (dir.canonicalize()?, mounts_below(&dir)?);
            let mut missing = Vec::new();
            for ((kind, name), source) in folders {
                let target = dir.join(kind).join(FileName::volume(&name)?);
                if !mounted.contains(&target) {
                    // An emptyDir is open to all users.
                    create_dir(&dir.join(kind), 0o750).map_err(io::Error::other)?;
                    fs::create_dir_all(&target)?;
                    mounted.push(target.clone());
                    missing.push((source, target));
                }
            }
            // A share whose server is dead must not hold up other pods.
            drop(held);
            missing.iter().try_for_each(|(source, target)| {
                Ok(mount(Some(source), target, None::<&str>, MsFlags::MS_BIND, None::<&str>)?)
            })
        })
        .await
    }

    /// The seccomp profile with this path in the kubelet's folder, or else the same in the folder for plugins.
    pub fn seccomp_profile(&self, path: &Path) -> PathBuf {
        let other =
            self.plugin_root.as_ref().zip(path.strip_prefix(&self.root).ok()).map(|(root, rest)| root.join(rest));
        other.filter(|other| !path.exists() && other.exists()).unwrap_or_else(|| path.to_owned())
    }
}

/// Undoes [`Volumes::publish`] in the folder `volumes` of a pod.
pub(super) fn withdraw(dir: Option<&Path>) -> io::Result<()> {
    let Some(dir) = dir.filter(|dir| dir.exists()) else { return Ok(()) };
    for kind in [EMPTY_DIR, LOCAL, NFS].map(|kind| dir.join(kind)).iter().filter(|kind| kind.exists()) {
        // Not the mounts below these, one by one: that would unmount them in the volume, too.
        let real = kind.canonicalize()?;
        for mounted in mounts_below(kind)?.iter().filter(|path| path.parent() == Some(&real)) {
            unmount(mounted)?;
        }
        remove_mount_points(kind)?;
        fs::remove_dir(kind)?;
    }
    // Volumes of CSI drivers may still be there.
    let _ = dir.ancestors().take(2).try_for_each(fs::remove_dir);
    Ok(())
}

#[cfg(test)]
mod tests {
    #[test]
    fn a_seccomp_profile_may_lie_in_kubernetes_folder() {
        let dir = tempfile::tempdir().unwrap();
        let (root_dir, plugins) = (dir.path().join("own"), dir.path().join("kubelet"));
        let (own, other) = (root_dir.join("seccomp/a.json"), plugins.join("seccomp/a.json"));
        let volumes =
            super::Volumes::new(root_dir, Default::default(), Default::default()).with_plugin_root(Some(plugins));
        assert_eq!(volumes.seccomp_profile(&own), own);
        for path in [&other, &own] {
            kubelet_host::state_file::replace(path, b"{}", 0o600, files::Durability::Unsynced).unwrap();
            assert_eq!(volumes.seccomp_profile(&own), *path);
        }
    }
}

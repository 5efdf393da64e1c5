//! Files of deleted pods for whose removal nobody may wait: a pod can make so many that it takes minutes.
//!
//! They are moved out of `pods` first, since a static pod can come back with its uid meanwhile. What a crash leaves is removed
//! by the next kubelet.

use std::{fs, io, path::PathBuf};

use files::file_tree;
use tokio::task::JoinHandle;
use tracing::warn;

use super::{Volumes, blocking, lifecycle::unmount_pod};

impl Volumes {
    fn discarded(&self) -> PathBuf {
        self.root.join("discarded")
    }

    /// Unmounts the files of a pod, and leaves them to [`Self::remove_discarded`]. No container of the pod may run.
    ///
    /// # Errors
    /// A mount is in use, or the files can be neither moved nor removed.
    pub async fn discard(&self, uid: &str) -> io::Result<()> {
        let (dir, folder, published) = (self.pod_dir(uid)?, self.discarded(), self.published_dir(uid)?);
        blocking(move || {
            super::published::withdraw(published.as_deref())?;
            unmount_pod(&dir)?;
            let target = folder.join(format!("{:032x}", rand::random::<u128>()));
            // A full disk has no room for the new name.
            fs::create_dir_all(&folder).and_then(|()| fs::rename(&dir, target)).or_else(|_| file_tree::remove(&dir))
        })
        .await
    }

    /// Begins to remove discarded files. None if there are none, or an earlier call is still at it.
    pub fn remove_discarded(&self) -> Option<JoinHandle<()>> {
        let removing = self.removing.clone().try_lock_owned().ok()?;
        let paths: Vec<PathBuf> = fs::read_dir(self.discarded()).ok()?.flatten().map(|entry| entry.path()).collect();
        if paths.is_empty() {
            return None;
        }
        Some(tokio::task::spawn_blocking(move || {
            for path in paths {
                if let Err(error) = file_tree::remove(&path) {
                    warn!(path = %path.display(), %error, "cannot remove the files left by a deleted pod, retrying");
                }
            }
            drop(removing);
        }))
    }
}

#[cfg(test)]
mod tests {
    use kubelet_pod::dns::ClusterDns;

    use super::*;

    #[tokio::test]
    async fn discarded_files_are_removed_after_a_restart_and_new_ones_of_the_pod_stay() {
        let dir = tempfile::tempdir().unwrap();
        let open = || Volumes::new(dir.path().into(), ClusterDns::default(), dir.path().join("none"));
        fs::create_dir_all(open().empty_dir("1", "old").unwrap()).unwrap();
        open().discard("1").await.unwrap();
        assert!(open().uids().is_empty());
        let volumes = open();
        fs::create_dir_all(volumes.empty_dir("1", "new").unwrap()).unwrap();
        volumes.remove_discarded().unwrap().await.unwrap();
        assert!(volumes.remove_discarded().is_none() && volumes.empty_dir("1", "new").unwrap().exists());
    }
}

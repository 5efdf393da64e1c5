//! `fsGroup`: gives the files of a volume to a group, so that containers of any user can write them.

use std::{
    cell::Cell,
    fs, io,
    os::unix::fs::{MetadataExt, PermissionsExt, chown},
    path::{Path, PathBuf},
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};

use api_client::events::WARNING;
use files::file_tree::visit;
use tracing::warn;

use crate::{blocking, pod_events::PodEvents};

/// What the group may do with files, and with folders: new files in them belong to it, too.
const FILE: u32 = 0o660;
const FOLDER: u32 = 0o2770;
/// The policy that leaves a volume alone whose root has the group already.
const ON_ROOT_MISMATCH: &str = "OnRootMismatch";
/// When a slow change is first reported, and how often afterwards.
const FIRST_REPORT: Duration = Duration::from_secs(30);
const REPORT_INTERVAL: Duration = Duration::from_secs(60);

/// Gives a volume to a group, unless the file `done` exists, which remembers it: after a restart of the kubelet the
/// pod's containers use the volume, and may have changed permissions.
///
/// # Errors
/// As [`give`], or `done` cannot be written.
pub(crate) async fn apply(
    root: PathBuf,
    group: u32,
    policy: String,
    done: Option<PathBuf>,
    volume: &str,
    events: &PodEvents,
) -> io::Result<()> {
    if done.as_deref().is_some_and(Path::exists) {
        return Ok(());
    }
    let files = Arc::new(AtomicU64::new(0));
    let counter = files.clone();
    let work = blocking(move || {
        give(&root, group, &policy, &counter)?;
        done.as_deref().map_or(Ok(()), remember)
    });
    let report = || {
        let files = files.load(Ordering::Relaxed);
        let message = format!(
            "Still applying fsGroup to volume {volume:?}, {files} files so far. To skip this for later pods, set \
             fsGroupChangePolicy: {ON_ROOT_MISMATCH}"
        );
        events.record(WARNING, "VolumePermissionChangeInProgress", message);
    };
    with_progress(work, report).await
}

async fn with_progress<T>(work: impl Future<Output = T>, report: impl Fn()) -> T {
    let mut work = std::pin::pin!(work);
    let mut delay = FIRST_REPORT;
    loop {
        if let Ok(output) = tokio::time::timeout(delay, work.as_mut()).await {
            return output;
        }
        report();
        delay = REPORT_INTERVAL;
    }
}

/// Records that a volume has its group.
pub fn remember(done: &Path) -> io::Result<()> {
    done.parent().map_or(Ok(()), fs::create_dir_all)?;
    fs::write(done, "")
}

/// Gives a volume to a group, and counts its `files`. Those that cannot be changed, as on a root-squashed share, are
/// skipped: <https://github.com/kubernetes/kubernetes/blob/v1.36.0/pkg/volume/volume_linux.go>.
///
/// # Errors
/// A directory cannot be read.
fn give(root: &Path, group: u32, policy: &str, files: &AtomicU64) -> io::Result<()> {
    let found = fs::metadata(root)?;
    let is_given = found.gid() == group && found.permissions().mode() & FOLDER == FOLDER;
    if policy == ON_ROOT_MISMATCH && is_given {
        return Ok(());
    }
    let has_warned = Cell::new(false);
    // The root comes last: with its group, an interrupted change would look complete.
    visit(root, |file, found| {
        files.fetch_add(1, Ordering::Relaxed);
        let owned = chown(file, None, Some(group));
        let added = if found.is_dir() { FOLDER } else { FILE };
        let opened = fs::set_permissions(file, fs::Permissions::from_mode(found.permissions().mode() & 0o7777 | added));
        if let Err(error) = owned.and(opened)
            && !has_warned.replace(true)
        {
            warn!(path = %root.display(), %error, "cannot apply fsGroup to some files of a volume");
        }
        Ok(())
    })
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::symlink;

    use super::*;

    #[tokio::test]
    async fn permissions_that_a_container_changed_stay_after_a_restart() {
        let dir = tempfile::tempdir().unwrap();
        let (root, done) = (dir.path().join("volume"), dir.path().join("fs-group/data"));
        fs::create_dir(&root).unwrap();
        let file = root.join("file");
        fs::write(&file, "").unwrap();
        let mode = || fs::metadata(&file).unwrap().permissions().mode() & 0o777;
        let group = nix::unistd::getegid().as_raw();
        for expected in [0o660, 0o600] {
            fs::set_permissions(&file, fs::Permissions::from_mode(0o600)).unwrap();
            let events = PodEvents::new(None, &Default::default());
            apply(root.clone(), group, "Always".into(), Some(done.clone()), "data", &events).await.unwrap();
            assert_eq!(mode(), expected);
        }
    }

    #[test]
    fn files_and_folders_get_the_group_and_linked_ones_do_not() {
        if !nix::unistd::geteuid().is_root() {
            return skips::skip("root", "not root");
        }
        let dir = tempfile::tempdir().unwrap();
        let (root, outside) = (dir.path().join("volume"), dir.path().join("outside"));
        fs::create_dir_all(root.join("deep")).unwrap();
        for file in [root.join("deep/file"), outside.clone()] {
            fs::write(&file, "").unwrap();
            fs::set_permissions(&file, fs::Permissions::from_mode(0o600)).unwrap();
        }
        symlink(&outside, root.join("link")).unwrap();
        give(&root, 4242, "", &AtomicU64::new(0)).unwrap();
        let shown = |path: &Path| {
            let found = fs::metadata(path).unwrap();
            (found.gid(), found.permissions().mode() & 0o7777)
        };
        assert_eq!(shown(&root).0, 4242);
        assert_eq!(shown(&root.join("deep")).1 & FOLDER, FOLDER);
        assert_eq!(shown(&root.join("deep/file")), (4242, 0o660));
        assert_eq!(shown(&outside), (0, 0o600));

        fs::write(root.join("new"), "").unwrap();
        chown(root.join("new"), None, Some(0)).unwrap();
        give(&root, 4242, ON_ROOT_MISMATCH, &AtomicU64::new(0)).unwrap();
        assert_eq!(shown(&root.join("new")).0, 0, "the root has the group: nothing is done");
        give(&root, 4242, "Always", &AtomicU64::new(0)).unwrap();
        assert_eq!(shown(&root.join("new")).0, 4242);
    }

    #[test]
    fn files_that_cannot_be_changed_are_skipped() {
        use nix::mount::{MsFlags, mount};
        if !crate::test_privileges::may_mount() {
            return skips::skip("root", "mounting is not permitted");
        }
        let dir = tempfile::tempdir().unwrap();
        mount(Some("tmpfs"), dir.path(), Some("tmpfs"), MsFlags::MS_RDONLY, None::<&str>).unwrap();
        let outcome = give(dir.path(), 4242, "", &AtomicU64::new(0));
        crate::subpath::unmount(dir.path()).unwrap();
        outcome.unwrap();
    }

    #[tokio::test(start_paused = true)]
    async fn slow_change_is_reported_after_30_seconds_and_then_every_minute() {
        for (seconds, expected) in [(29, 0), (31, 1), (89, 1), (151, 3)] {
            let reports = Cell::new(0);
            with_progress(tokio::time::sleep(Duration::from_secs(seconds)), || reports.set(reports.get() + 1)).await;
            assert_eq!(reports.get(), expected, "{seconds} s");
        }
    }
}

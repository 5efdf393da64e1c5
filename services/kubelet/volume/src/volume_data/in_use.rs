//! Finds the containers that have mounted a directory, including those that no kubelet manages.

use std::{
    collections::{BTreeSet, HashMap},
    fs, io,
    os::unix::fs::MetadataExt,
    path::{Path, PathBuf},
};

use anyhow::{Context, Result, ensure};
use nix::{
    errno::Errno,
    sys::signal::{Signal, kill},
    unistd::Pid,
};
use tracing::info;

use super::directories::names;

const ESCAPES: [(char, &str); 4] = [('\\', "\\134"), (' ', "\\040"), ('\t', "\\011"), ('\n', "\\012")];
/// Each round finds only the processes that were forked during the previous one.
const KILL_ROUNDS: usize = 20;

/// A line of `mountinfo`. Paths keep the kernel's escapes.
struct Mount<'a> {
    device: &'a str,
    root: &'a str,
    point: &'a str,
}

/// Blocks.
pub(super) fn check_unused(directory: &Path) -> Result<()> {
    let path = directory.canonicalize()?.to_string_lossy().into_owned();
    let path = ESCAPES.into_iter().fold(path, |path, (character, escape)| path.replace(character, escape));
    let own = table("thread-self");
    let (device, inner) = locate(&own, Path::new(&path)).context("cannot read the mount table")?;
    let users = users(device, &inner)?;
    ensure!(
        users.is_empty(),
        "a container is still using {}: stop its processes on the node (PIDs {}), and try again",
        directory.display(),
        users[..users.len().min(20)].join(" ")
    );
    Ok(())
}

/// The processes of the containers that have mounted the files of the image on `device`, which is `MAJOR:MINOR`. Blocks.
pub fn container_processes(device: &str) -> io::Result<Vec<i32>> {
    let root = |pid: &str| fs::metadata(format!("/proc/{pid}/root")).ok().map(|found| (found.dev(), found.ino()));
    let (own, found) = (root("self"), users(device, &Path::new("/").join(volume_image::FILES))?);
    // An administrator's bind mount would otherwise make every process of the host a user.
    Ok(found
        .iter()
        .filter(|pid| root(pid).is_some_and(|it| Some(it) != own))
        .filter_map(|pid| pid.parse().ok())
        .collect())
}

/// Sends SIGKILL to the [`container_processes`]. It needs neither the runtime nor the file system, and does not wait.
pub fn kill_containers(device: &str) -> io::Result<()> {
    let mut killed = BTreeSet::new();
    for _ in 0..KILL_ROUNDS {
        let mut pids = container_processes(device)?;
        pids.retain(|pid| killed.insert(*pid));
        if pids.is_empty() {
            return Ok(());
        }
        info!(device, ?pids, "killing the users of a volume");
        for pid in pids {
            match kill(Pid::from_raw(pid), Signal::SIGKILL) {
                Ok(()) | Err(Errno::ESRCH) => {}
                Err(error) => return Err(error.into()),
            }
        }
    }
    Err(io::Error::other("new processes keep starting"))
}

/// Where this process has mounted `device`.
pub fn mount_points(device: &str) -> Vec<PathBuf> {
    let unescape = |point: &str| {
        ESCAPES
            .into_iter()
            .rfold(point.to_owned(), |path, (character, escape)| path.replace(escape, &character.to_string()))
    };
    let own = table("thread-self");
    mounts(&own).filter(|mount| mount.device == device).map(|mount| unescape(mount.point).into()).collect()
}

fn users(device: &str, inner: &Path) -> io::Result<Vec<String>> {
    let (mut users, mut namespaces) = (names(Path::new("/proc"))?, HashMap::new());
    users.retain(|pid| {
        pid.parse::<u32>().is_ok()
            && fs::read_link(format!("/proc/{pid}/ns/mnt")).is_ok_and(|namespace| {
                if let Some(known) = namespaces.get(&namespace) {
                    return *known;
                }
                let mounts = table(pid);
                let is_user = has_mounted(&mounts, device, inner);
                // A process that has just exited says nothing about its namespace.
                if !mounts.is_empty() {
                    namespaces.insert(namespace, is_user);
                }
                is_user
            })
    });
    Ok(users)
}

fn table(process: &str) -> String {
    // trusted: written by the kernel
    String::from_utf8_lossy(&fs::read(format!("/proc/{process}/mountinfo")).unwrap_or_default()).into_owned()
}

fn mounts(table: &str) -> impl Iterator<Item = Mount<'_>> {
    table.lines().filter_map(|line| {
        let mut fields = line.split(' ').skip(2);
        Some(Mount { device: fields.next()?, root: fields.next()?, point: fields.next()? })
    })
}

/// The file system of `path`, and the path within it.
fn locate<'a>(table: &'a str, path: &Path) -> Option<(&'a str, PathBuf)> {
    let mount = mounts(table).filter(|mount| path.starts_with(mount.point)).max_by_key(|mount| mount.point.len())?;
    Some((mount.device, Path::new(mount.root).join(path.strip_prefix(mount.point).ok()?)))
}

/// A kubelet's own bind mounts below `pods/UID` do not count: every process of the host has them.
fn has_mounted(table: &str, device: &str, inner: &Path) -> bool {
    let is_uid = |rest: &str| rest.split_once('/').is_some_and(|(uid, _)| uid.len() >= 32);
    mounts(table).any(|mount| {
        mount.device == device
            && Path::new(mount.root).starts_with(inner)
            && !mount.point.split("/pods/").skip(1).any(is_uid)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_container_mounts_of_the_same_directory_count() {
        let (device, inner) = locate("1 0 8:1 / / rw\n2 1 8:2 /sub /var rw", Path::new("/var/volumes/a")).unwrap();
        let counts = |line: &str| has_mounted(&format!("3 1 {line} rw"), device, &inner);
        assert!(counts("8:2 /sub/volumes/a /data"));
        assert!(counts("8:2 /sub/volumes/a/part /data"));
        assert!(!counts("8:1 /sub/volumes/a /data"));
        assert!(!counts("8:2 /sub/volumes/a.moved-1 /data"));
        assert!(!counts(&format!("8:2 /sub/volumes/a /var/lib/kubelet/pods/{}/volumes/a", "1".repeat(36))));
    }
}

//! NFS shares, mounted by the program `mount`: it finds the versions and options that both sides know.

use std::{
    fs, io,
    path::{Path, PathBuf},
    process::Stdio,
    time::Duration,
};

use proto::k8s::core::v1::NfsVolumeSource;
use tokio::process::Command;

use super::is_mounted;

/// A server that does not answer must not hold up a pod's worker for ever.
const TIMEOUT: Duration = Duration::from_secs(120);

/// The folder in which the shares of a pod are mounted.
pub fn folder(pod_dir: &Path) -> PathBuf {
    pod_dir.join("volumes").join("nfs")
}

/// Mounts a share at `target`, unless it is mounted there.
///
/// # Errors
/// The server is no host, or what `mount` says.
pub(crate) async fn mount(share: &NfsVolumeSource, options: &[String], target: &Path) -> Result<PathBuf, String> {
    if is_ready(target).map_err(|error| format!("cannot create {}: {error}", target.display()))? {
        return Ok(target.to_owned());
    }
    let mut command = Command::new("mount");
    command.args(arguments(share, options)?).arg(target).stdin(Stdio::null()).kill_on_drop(true);
    let output = match tokio::time::timeout(TIMEOUT, command.output()).await {
        Ok(output) => output.map_err(|error| format!("cannot run mount: {error}"))?,
        Err(_) => return Err(format!("{} did not respond within {} s", share.server, TIMEOUT.as_secs())),
    };
    if output.status.success() {
        return Ok(target.to_owned());
    }
    let said = String::from_utf8_lossy(&output.stderr).trim().to_owned();
    Err(format!("mount failed: {said}. The node needs the NFS client (`apt install nfs-common`)"))
}

/// Whether the share is mounted at `target`; otherwise makes the folder.
fn is_ready(target: &Path) -> io::Result<bool> {
    let is_ready = is_mounted(target)?;
    if !is_ready {
        fs::create_dir_all(target)?;
    }
    Ok(is_ready)
}

fn arguments(share: &NfsVolumeSource, options: &[String]) -> Result<Vec<String>, String> {
    // `mount` hands the server on to `mount.nfs`, without the `--`.
    let host = share.server.trim_start_matches('[').trim_end_matches(']');
    let is_allowed = |letter: char| letter.is_ascii_alphanumeric() || ".-_:%".contains(letter);
    if host.is_empty() || host.starts_with('-') || !host.chars().all(is_allowed) {
        return Err(format!("nfs.server {:?} must be a host name or an IP address", share.server));
    }
    let mut all: Vec<&str> = options.iter().map(String::as_str).collect();
    if share.read_only {
        all.push("ro");
    }
    let mut arguments = vec!["-t".to_owned(), "nfs".to_owned()];
    if !all.is_empty() {
        arguments.extend(["-o".to_owned(), all.join(",")]);
    }
    // An IPv6 address needs brackets before the colon.
    let server = if host.contains(':') { format!("[{host}]") } else { host.to_owned() };
    arguments.extend(["--".to_owned(), format!("{server}:{}", share.path)]);
    Ok(arguments)
}

#[cfg(test)]
mod tests {
    use nix::mount::{MntFlags, MsFlags, umount2};

    use super::*;

    #[test]
    fn a_mount_is_found_without_a_look_at_its_folder() {
        if !crate::test_privileges::may_mount() {
            return skips::skip("root", "mounting is not permitted");
        }
        let dir = tempfile::tempdir().unwrap();
        std::os::unix::fs::symlink("pod", dir.path().join("link")).unwrap();
        fs::create_dir(dir.path().join("pod")).unwrap();
        let target = folder(&dir.path().join("link")).join("my share");
        assert!(!is_ready(&target).unwrap() && target.is_dir());
        nix::mount::mount(Some("tmpfs"), &target, Some("tmpfs"), MsFlags::empty(), None::<&str>).unwrap();
        let found = is_ready(&target);
        umount2(&target, MntFlags::MNT_DETACH).unwrap();
        assert!(found.unwrap() && !is_ready(&target).unwrap());
    }

    #[test]
    fn a_share_is_mounted_with_its_options() {
        let mut share = NfsVolumeSource { server: "10.0.0.9".into(), path: "/srv".into(), read_only: false };
        assert_eq!(arguments(&share, &[]).unwrap().join(" "), "-t nfs -- 10.0.0.9:/srv");
        share.read_only = true;
        let options = ["vers=4.2".to_owned(), "hard".to_owned()];
        assert_eq!(arguments(&share, &options).unwrap().join(" "), "-t nfs -o vers=4.2,hard,ro -- 10.0.0.9:/srv");
        share.server = "fd00::9".into();
        assert!(arguments(&share, &[]).unwrap().ends_with(&["[fd00::9]:/srv".to_owned()]));
    }

    #[test]
    fn a_server_cannot_be_an_option_of_mount() {
        for server in ["-obind", "--source=/", "[-o]", "a,b", "a b", "/etc", ""] {
            let share = NfsVolumeSource { server: server.into(), path: "/srv".into(), read_only: false };
            assert!(arguments(&share, &[]).unwrap_err().contains("must be a host name"), "{server}");
        }
    }
}

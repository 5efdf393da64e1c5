//! The programs that start containers, and how they are called.

use std::{
    collections::BTreeMap,
    ffi::OsString,
    path::{Path, PathBuf},
    process::Stdio,
    time::Duration,
};

use preflight::programs::SYSTEM_PATH;
pub use preflight::programs::{find, is_program};
use serde::{Deserialize, Serialize};
use tokio::process::Command;

use super::host::Host;
use crate::{CgroupDriver, Error};

/// The OCI runtimes' own state, which must not outlive a boot. The ids of containers are random, so kubelets can share it.
const STATE_DIR: &str = "/run/forestay-oci";
pub const CALL_TIMEOUT: Duration = Duration::from_secs(120);
pub const SLICE: &str = "forestay-monitors.slice";
/// A unit opens the standard streams of its `systemd-run` by path, because SELinux may forbid passing them through D-Bus.
/// Comparing the working directories guards against a reused process ID.
const OPEN_CLIENT_STREAMS: &str =
    "[ $CLIENT/cwd -ef . ] || exit 125; exec <$CLIENT/fd/0 >$CLIENT/fd/1 2>$CLIENT/fd/2; unset CLIENT; ";
/// `RefuseManualStop` also rejects restarts, which would stop a container or run a command twice.
const UNIT_PROPERTIES: [&str; 4] =
    ["RefuseManualStop=yes", "LimitNOFILE=1048576", "LogLevelMax=warning", "TasksMax=infinity"];

/// The folder for those files of a container that a full disk must not prevent.
pub fn run_dir(id: &str) -> PathBuf {
    Path::new(STATE_DIR).join("containers").join(id)
}

/// Runs a program to its end. Returns what it has printed.
pub async fn output(command: &mut Command) -> Result<Vec<u8>, Error> {
    let name = command.as_std().get_program().display().to_string();
    let ended = tokio::time::timeout(CALL_TIMEOUT, command.kill_on_drop(true).output()).await;
    let ended = ended.map_err(|_| Error::Timeout { what: "the OCI runtime", limit: CALL_TIMEOUT })?;
    match ended.map_err(|error| Error::Unavailable(format!("cannot run {name}: {error}")))? {
        ended if ended.status.success() => Ok(ended.stdout),
        ended => Err(Error::Refused(format!("{name}: {}", String::from_utf8_lossy(&ended.stderr).trim()))),
    }
}

/// Without the kubelet's variables: runc would take `NOTIFY_SOCKET` for the container's.
pub fn plain(program: impl AsRef<std::ffi::OsStr>) -> Command {
    let mut command = Command::new(program);
    command.env_clear().env("PATH", SYSTEM_PATH).stdin(Stdio::null());
    command
}

/// Runs a line of shell in `dir`, with further arguments as `"$@"`.
///
/// The shell changes the directory itself. In a static binary, `Command::current_dir` replaces `posix_spawn` with `fork`, which
/// copies this process's page tables and causes a page fault at the next write to each page.
fn shell_in(dir: &Path, line: &str) -> Command {
    let mut command = plain("/bin/sh");
    // Without a valid `PWD`, the shell prints a warning if this process's working directory was deleted.
    command.env("PWD", "/proc/self/cwd");
    command.args(["-c", &format!(r#"cd -P -- "$1" || exit 125; shift; {line}"#), "sh"]).arg(dir);
    command
}

/// A command whose processes have none of the restrictions of the kubelet's unit, and do not end with it. It runs a line
/// of shell in `dir`, with these words as `"$@"`.
pub fn unrestricted(host: &Host, dir: &Path, line: &str, words: Vec<OsString>) -> Command {
    // With the kubelet's own mask, a container without capabilities could not read its cgroup.
    let line = format!("umask 022 && {line}");
    if !host.is_service {
        let mut command = shell_in(dir, &line);
        command.args(words);
        return command;
    }
    let words = ["-c", &format!("{OPEN_CLIENT_STREAMS}{line}"), "sh"].map(OsString::from).into_iter().chain(words);
    // Nothing removes a seccomp filter: only systemd itself can start a process without it.
    let mut command = shell_in(dir, r#"exec systemd-run --setenv=CLIENT=/proc/$$ "$@""#);
    command.args(["--quiet", "--no-ask-password", "--collect", "--wait", "--slice", SLICE]);
    command.args(["--description=Forestay: a container's monitor or command", "--working-directory"]).arg(dir);
    command.args(UNIT_PROPERTIES.map(|property| format!("--property={property}")));
    command.arg("/bin/sh").args(words.map(|word| word.to_string_lossy().replace('$', "$$")));
    command
}

/// crun, runc or another program with their command line.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct OciRuntime {
    pub program: PathBuf,
    pub has_systemd_cgroups: bool,
}

impl OciRuntime {
    /// The flags before each of its commands.
    pub fn flags(&self) -> Vec<String> {
        let systemd = self.has_systemd_cgroups.then(|| "--systemd-cgroup".to_owned());
        [format!("--root={STATE_DIR}/{}", self.name())].into_iter().chain(systemd).collect()
    }

    pub fn name(&self) -> String {
        self.program.file_name().unwrap_or_default().to_string_lossy().into_owned()
    }

    pub async fn call(&self, words: &[&str]) -> Result<Vec<u8>, Error> {
        output(plain(&self.program).args(self.flags()).args(words)).await
    }

    /// Also if it has no container of this id: then the runtime says so, or nothing.
    pub async fn delete(&self, id: &str) -> Result<(), Error> {
        if !Path::new(STATE_DIR).join(self.name()).join(id).exists() {
            return Ok(());
        }
        self.call(&["delete", "--force", id]).await.map(drop)
    }

    /// Null for older runtimes, which lack the command.
    async fn features(&self) -> serde_json::Value {
        self.call(&["features"]).await.ok().and_then(|text| serde_json::from_slice(&text).ok()).unwrap_or_default()
    }
}

/// What runs the pods of a RuntimeClass.
#[derive(Clone, Debug)]
pub struct Handler {
    pub runtime: OciRuntime,
    pub has_recursive_read_only: bool,
    pub is_crun: bool,
}

/// By their names; the default one has an empty name. crun and runc are there if they are installed.
pub async fn handlers(host: &Host, given: &BTreeMap<String, PathBuf>) -> BTreeMap<String, Handler> {
    let (crun, runc) = (find("crun").filter(|_| !host.cgroups.is_divided), find("runc"));
    let found = [("", crun.clone().or(runc.clone())), ("crun", crun), ("runc", runc)];
    let found = found.into_iter().filter_map(|(name, program)| Some((name.to_owned(), program?)));
    let programs: BTreeMap<String, PathBuf> = found.chain(given.clone()).collect();
    let handlers = programs.into_iter().map(async |(name, program)| {
        let runtime = OciRuntime { program, has_systemd_cgroups: host.cgroup_driver == CgroupDriver::Systemd };
        let features = runtime.features().await;
        let has_recursive_read_only = host.kernel >= (5, 12)
            && features["mountOptions"].as_array().is_some_and(|options| options.iter().any(|option| option == "rro"));
        let is_crun = runtime.name().starts_with("crun") || features["annotations"]["run.oci.crun.version"].is_string();
        (name, Handler { runtime, has_recursive_read_only, is_crun })
    });
    futures::future::join_all(handlers).await.into_iter().collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn the_shell_changes_its_directory_so_that_the_kubelet_does_not_fork() {
        let parent = tempfile::tempdir().unwrap();
        let dir = parent.path().join("a $b");
        let command = |is_service: bool| {
            let host = Host { is_service, ..Default::default() };
            unrestricted(&host, &dir, r#"pwd; echo "$@""#, vec!["word".into()])
        };
        for is_service in [false, true] {
            assert_eq!(command(is_service).as_std().get_current_dir(), None);
        }
        assert!(output(&mut command(false)).await.is_err(), "the directory is missing");
        std::fs::create_dir(&dir).unwrap();
        let printed = String::from_utf8(output(&mut command(false)).await.unwrap()).unwrap();
        assert!(printed.ends_with("/a $b\nword\n"), "{printed}");
    }
}

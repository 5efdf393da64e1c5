//! One proxy process. Later supervisors, also of later versions, find it by `ID.sock` and `ID.json` in its Gateway's directory.

use std::{
    fs::{self, File},
    io,
    os::{
        fd::{AsRawFd, OwnedFd},
        unix::{fs::MetadataExt, net::UnixListener},
    },
    path::{Path, PathBuf},
    time::Duration,
};

use anyhow::{Context, Result, ensure};
use gateway_proxy::Control;
use nix::{
    sys::{
        signal::{Signal, kill},
        wait::{WaitPidFlag, waitpid},
    },
    unistd::Pid,
};
use serde::{Deserialize, Serialize};
use tokio::{
    process::Command,
    time::{Instant, sleep},
};
use tracing::info;

use crate::{
    cgroup,
    directory::{ACCESS_LOG, Directory, ERROR_LOG},
};

pub const COMMAND: &str = "gateway-proxy";
pub const ID_VARIABLE: &str = "INSTANCE";
pub const MEMORY_VARIABLE: &str = "MEMORY_BYTES_MAX";
/// This is the running build even after an upgrade has replaced its file.
const OWN_BINARY: &str = "/proc/self/exe";
const KILL_TIMEOUT: Duration = Duration::from_secs(10);

#[derive(Serialize, Deserialize)]
struct Record {
    pid: i32,
    /// The boot and the start time, which guard against a reused process ID.
    started: (String, u64),
    configuration: String,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Instance {
    directory: PathBuf,
    id: String,
}

/// Records the calling process in its working directory. The process does this itself, because its parent may crash first.
pub fn register(id: &str, memory_bytes_max: u64) -> Result<()> {
    let pid = Pid::this().as_raw();
    let started = started(pid).context("cannot read the process start time from /proc")?;
    let record = serde_json::to_string(&Record { pid, started, configuration: configuration(memory_bytes_max)? })?;
    let path = std::env::current_dir()?.join(format!("{id}.json"));
    Ok(files::write(&path, record, 0o600, files::Durability::Intact)?)
}

impl Instance {
    pub fn spawn(directory: &Directory, memory_bytes_max: u64) -> io::Result<Self> {
        directory.create()?;
        let instance = Self { directory: directory.path.clone(), id: uuid::Uuid::new_v4().simple().to_string() };
        let (_open, path) = instance.socket_path()?;
        let gateway = directory.key();
        let mut child = Command::new(OWN_BINARY)
            .arg0("forestay")
            .args([COMMAND, gateway.as_str()])
            .env_clear()
            .env(ID_VARIABLE, &instance.id)
            .env(MEMORY_VARIABLE, memory_bytes_max.to_string())
            .current_dir(&directory.path)
            .stdin(OwnedFd::from(UnixListener::bind(path)?))
            .stdout(directory.open_log(ACCESS_LOG)?)
            .stderr(directory.open_log(ERROR_LOG)?)
            .spawn()?;
        info!(gateway, pid = child.id(), "started a gateway proxy");
        tokio::spawn(async move {
            if let Ok(status) = child.wait().await {
                info!(gateway, %status, "a gateway proxy exited");
            }
        });
        Ok(instance)
    }

    /// Lists the instances of a Gateway, newest first.
    pub fn list(directory: &Directory) -> Vec<Self> {
        let parse = |entry: fs::DirEntry| {
            let id = entry.file_name().to_str()?.strip_suffix(".sock")?.to_owned();
            Some(Self { directory: directory.path.clone(), id })
        };
        let mut all: Vec<Self> =
            fs::read_dir(&directory.path).into_iter().flatten().flatten().filter_map(parse).collect();
        all.sort_by_cached_key(|instance| std::cmp::Reverse(instance.record().map(|record| record.started)));
        all
    }

    pub async fn connect(&self) -> Result<Control> {
        let (_open, path) = self.socket_path()?;
        Ok(Control::connect(&path).await?)
    }

    /// Whether it runs this build with this limit.
    pub fn is_up_to_date(&self, memory_bytes_max: u64) -> bool {
        self.record().map(|record| record.configuration) == configuration(memory_bytes_max).ok()
    }

    /// This is known only until the instance is removed.
    pub fn was_oom_killed(&self) -> bool {
        cgroup::was_oom_killed(&self.id)
    }

    /// Makes the process stop accepting connections, and exit after its last one.
    pub fn drain(&self) {
        self.signal(Signal::SIGTERM);
    }

    /// Drains the process, kills it after `grace`, and removes its files.
    pub async fn stop(&self, grace: Duration) -> Result<()> {
        let began = Instant::now();
        self.drain();
        while !self.remove_if_exited() {
            ensure!(began.elapsed() < grace + KILL_TIMEOUT, "the proxy in {} did not exit", self.directory.display());
            if began.elapsed() >= grace {
                self.signal(Signal::SIGKILL);
            }
            sleep(Duration::from_millis(20)).await;
        }
        Ok(())
    }

    /// Removes the cgroup and the files of a process that has exited. Returns whether it has.
    pub fn remove_if_exited(&self) -> bool {
        if let Some(Record { pid, .. }) = self.record() {
            if stat(pid, 0).is_some_and(|state| state != "Z") {
                return false;
            }
            // After a restart in place, no task waits for this child. For another parent's child, the call fails harmlessly.
            let _ = waitpid(Pid::from_raw(pid), Some(WaitPidFlag::WNOHANG));
        }
        if !cgroup::remove(&self.id) {
            return false;
        }
        for extension in ["json", "sock"] {
            // Leftovers are removed with the directory.
            let _ = fs::remove_file(self.directory.join(format!("{}.{extension}", self.id)));
        }
        true
    }

    fn signal(&self, signal: Signal) {
        let mut processes = cgroup::processes(&self.id);
        if processes.is_empty() {
            processes.extend(self.record().map(|record| record.pid));
        }
        for pid in processes {
            // It may have just exited.
            let _ = kill(Pid::from_raw(pid), signal);
        }
    }

    /// The record, if its process still exists.
    fn record(&self) -> Option<Record> {
        let text = fs::read(self.directory.join(format!("{}.json", self.id))).ok()?;
        serde_json::from_slice(&text)
            .ok()
            .filter(|record: &Record| started(record.pid).as_ref() == Some(&record.started))
    }

    /// A path that fits into a socket address. It is valid while the returned directory is open.
    fn socket_path(&self) -> io::Result<(File, PathBuf)> {
        let directory = File::open(&self.directory)?;
        let path = format!("/proc/self/fd/{}/{}.sock", directory.as_raw_fd(), self.id);
        Ok((directory, path.into()))
    }
}

fn configuration(memory_bytes_max: u64) -> io::Result<String> {
    let binary = Path::new(OWN_BINARY).metadata()?;
    Ok(format!("{}:{}:{memory_bytes_max}", binary.dev(), binary.ino()))
}

fn started(pid: i32) -> Option<(String, u64)> {
    let boot = fs::read_to_string("/proc/sys/kernel/random/boot_id").ok()?;
    Some((boot.trim().to_owned(), stat(pid, 19)?.parse().ok()?))
}

/// A field of `/proc/PID/stat`, counted from the state.
fn stat(pid: i32, field: usize) -> Option<String> {
    let text = fs::read_to_string(format!("/proc/{pid}/stat")).ok()?;
    text.rsplit_once(')')?.1.split_whitespace().nth(field).map(str::to_owned)
}

//! conmon, the parent of a container. It writes the log and the exit code, and outlives the kubelet.

use std::{
    ffi::OsString,
    fs::{self, File},
    io::Write,
    os::unix::fs::OpenOptionsExt,
    path::Path,
    process::Stdio,
    time::SystemTime,
};

use rustix::process::{Pid, PidfdFlags};
use serde::Deserialize;
use tokio::{
    io::{AsyncBufReadExt, AsyncReadExt, BufReader},
    net::unix::pipe,
};

use super::{
    file_error,
    host::Host,
    programs::{self, CALL_TIMEOUT},
    records::ContainerRecord,
};
use crate::Error;

const PID_FILE: &str = "monitor.pid";

/// What conmon says once the OCI runtime has created the container, or has failed.
#[derive(Deserialize)]
struct Report {
    #[serde(alias = "pid")]
    data: i32,
    #[serde(default)]
    message: String,
}

/// Shell that replaces the streams for which conmon passes the node's /dev/null with pipes.
fn replace_null_streams(record: &ContainerRecord) -> Option<&'static str> {
    match (record.tty, record.stdin) {
        (true, _) => Some(r#": | exec "$0" "$@" >&2"#),
        (false, false) => Some(r#": | exec "$0" "$@""#),
        (false, true) => None,
    }
}

/// Pure.
fn arguments(conmon: &Path, dir: &Path, record: &ContainerRecord, log: &Path, chowns_streams: bool) -> Vec<OsString> {
    let (id, runtime) = (&record.id, &record.runtime);
    let (program, mut flags) = match replace_null_streams(record).filter(|_| chowns_streams) {
        Some(line) => {
            (Path::new("/bin/sh"), vec!["-c".to_owned(), line.to_owned(), runtime.program.display().to_string()])
        }
        None => (runtime.program.as_path(), Vec::new()),
    };
    flags.extend(runtime.flags());
    let paths = [
        ("--runtime=", program),
        ("--bundle=", dir),
        ("--persist-dir=", &programs::run_dir(id)),
        ("--exit-dir=", dir),
        ("--container-pidfile=", &dir.join("container.pid")),
        ("--log-path=k8s-file:", log),
    ];
    let paths = paths.map(|(flag, path)| OsString::from_iter([flag.as_ref(), path.as_os_str()]));
    let switches = [
        ("--terminal", record.tty),
        ("--stdin", record.stdin),
        ("--leave-stdin-open", record.stdin && !record.closes_stdin()),
    ];
    let words = ["--api-version=1", "--sync", "--full-attach", "--no-sync-log"].into_iter();
    let words = words.chain(switches.into_iter().filter_map(|(flag, is_on)| is_on.then_some(flag))).map(str::to_owned);
    let words = words.chain(["cid", "cuuid", "name"].map(|flag| format!("--{flag}={id}")));
    let words = words.chain(flags.into_iter().map(|flag| format!("--runtime-arg={flag}")));
    [conmon.into()].into_iter().chain(paths).chain(words.map(OsString::from)).collect()
}

/// Has the bundle in `dir` created, which then waits for its start. Returns the id of its first process.
pub async fn create(
    host: &Host,
    conmon: &Path,
    dir: &Path,
    record: &ContainerRecord,
    log: &Path,
    chowns_streams: bool,
) -> Result<i32, Error> {
    const REPORT_BYTES_MAX: u64 = 1 << 20;
    let line = format!(r#"echo $$ >{PID_FILE} && _OCI_SYNCPIPE=3 exec "$@" 3>&1"#);
    let mut command = programs::unrestricted(host, dir, &line, arguments(conmon, dir, record, log, chowns_streams));
    // Systemd's client is no longer needed once the unit runs.
    command.stdout(Stdio::piped()).stderr(Stdio::piped()).kill_on_drop(host.is_service);
    let mut child = command.spawn().map_err(file_error(conmon))?;
    let Some((stdout, stderr)) = child.stdout.take().zip(child.stderr.take()) else {
        return Err(Error::Refused("cannot read conmon's output".into()));
    };
    let reported = async {
        let mut text = Vec::new();
        let _ = BufReader::new(stdout.take(REPORT_BYTES_MAX)).read_until(b'\n', &mut text).await;
        match serde_json::from_str(&String::from_utf8_lossy(&text)) {
            Ok(Report { data: pid @ 1.., .. }) => return Ok(pid),
            Ok(Report { message, .. }) => text = message.into_bytes(),
            Err(_) => _ = stderr.take(REPORT_BYTES_MAX).read_to_end(&mut text).await,
        }
        Err(Error::Refused(match String::from_utf8_lossy(&text).trim() {
            "" => format!("conmon or {} exited without an error message", record.runtime.name()),
            message => message.to_owned(),
        }))
    };
    let late = |_| Error::Timeout { what: "the OCI runtime", limit: CALL_TIMEOUT };
    tokio::time::timeout(CALL_TIMEOUT, reported).await.map_err(late)?
}

pub fn read_pid(path: &Path) -> Option<Pid> {
    // trusted: written by the runtime, outside the container
    Pid::from_raw(fs::read_to_string(path).ok()?.trim().parse().ok().filter(|pid| *pid > 1)?)
}

/// A running conmon: its pidfd, which is polled like a pipe.
pub struct Monitor(pipe::Receiver);

impl Monitor {
    /// None if it has ended: its process id may be another's by now.
    ///
    /// # Errors
    /// It cannot be told, for lack of file descriptors or memory.
    pub fn find(dir: &Path, id: &str) -> std::io::Result<Option<Self>> {
        let is_gone =
            |error: &std::io::Error| matches!(error.raw_os_error(), Some(libc::ENOENT | libc::ESRCH | libc::EINVAL));
        let found = || {
            // trusted: written by the runtime, outside the container
            let pid = fs::read_to_string(dir.join(PID_FILE))?.trim().parse().ok().filter(|pid| *pid > 1);
            let Some(pid) = pid.and_then(Pid::from_raw) else { return Ok(None) };
            let process = rustix::process::pidfd_open(pid, PidfdFlags::empty())?;
            let words = fs::read(format!("/proc/{}/cmdline", pid.as_raw_nonzero()))?;
            let is_own = words.split(|byte| *byte == 0).any(|word| word.strip_prefix(b"--cid=") == Some(id.as_bytes()));
            is_own.then(|| pipe::Receiver::from_owned_fd_unchecked(process).map(Self)).transpose()
        };
        found().or_else(|error| if is_gone(&error) { Ok(None) } else { Err(error) })
    }

    /// False if this process is ending instead.
    pub async fn ended(&self) -> bool {
        self.0.readable().await.is_ok()
    }

    pub fn kill(&self) {
        // Fails if it has ended.
        let _ = rustix::process::pidfd_send_signal(&self.0, rustix::process::Signal::KILL);
    }
}

/// The container's exit code, and when it was written. None if conmon was killed, or the machine.
pub fn exit_code(dir: &Path, id: &str) -> Option<(i32, SystemTime)> {
    // One outlasts a full disk, the other a reboot.
    [programs::run_dir(id).join("exit"), dir.join(id)].iter().find_map(|path| {
        // trusted: written by the runtime, outside the container
        Some((fs::read_to_string(path).ok()?.trim().parse().ok()?, path.metadata().ok()?.modified().ok()?))
    })
}

pub fn saw_oom(dir: &Path) -> bool {
    dir.join("oom").exists()
}

pub fn resize(dir: &Path, width: u16, height: u16) -> Result<(), Error> {
    control(dir, &format!("1 {height} {width}\n"))
}

/// It begins a new file a moment later.
pub fn reopen_log(dir: &Path, log: &Path) -> Result<(), Error> {
    // conmon ends if it cannot make this file, and the container with it.
    let draft = log.with_extension("log.tmp");
    let made = log.parent().map_or(Ok(()), fs::create_dir_all).and_then(|()| {
        File::options()
            .append(true)
            .create(true)
            .mode(0o640)
            .custom_flags(libc::O_NOFOLLOW | libc::O_NONBLOCK)
            .open(&draft)
    });
    made.map_err(file_error(&draft))?;
    control(dir, "2 0 0\n")
}

fn control(dir: &Path, line: &str) -> Result<(), Error> {
    let path = dir.join("ctl");
    let opened = File::options().write(true).custom_flags(libc::O_NONBLOCK).open(&path);
    opened.and_then(|mut pipe| pipe.write_all(line.as_bytes())).map_err(file_error(&path))
}

//! Delays a shutdown of the machine through systemd-logind, and learns when one begins.
//!
//! The programs here end when their input does, so none outlives a kubelet that is killed.

use std::{fs, io, process::Stdio, time::Duration};

use anyhow::{Context, bail, ensure};
use files::Durability;
use kubelet_host::{process_group::ProcessGroup, state_file};
use netfilter::run;
use tokio::{
    io::{AsyncBufReadExt, AsyncWriteExt, BufReader, Lines},
    process::{ChildStdout, Command},
};

const MANAGER: [&str; 3] = ["org.freedesktop.login1", "/org/freedesktop/login1", "org.freedesktop.login1.Manager"];
/// The last file by name wins, and Debian has one that begins with "unattended".
const SETTINGS: &str = "/etc/systemd/logind.conf.d/zz-forestay.conf";
const RELOAD_POLL: Duration = Duration::from_millis(200);
const RELOAD_POLLS: usize = 50;

async fn property(name: &str) -> anyhow::Result<String> {
    let answer = run("busctl", &[&["get-property"][..], &MANAGER, &[name]].concat(), "").await?;
    Ok(String::from_utf8_lossy(&answer).split_whitespace().last().unwrap_or_default().to_owned())
}

pub async fn is_shutting_down() -> anyhow::Result<bool> {
    Ok(property("PreparingForShutdown").await? == "true")
}

/// Raises logind's limit for delays to this time.
pub async fn allow_delay(delay: Duration) -> anyhow::Result<()> {
    let is_allowed = async || anyhow::Ok(property("InhibitDelayMaxUSec").await?.parse::<u128>()? >= delay.as_micros());
    if is_allowed().await? {
        return Ok(());
    }
    let settings = format!("[Login]\nInhibitDelayMaxSec={}\n", delay.as_secs_f64().ceil());
    state_file::replace(SETTINGS.as_ref(), settings.as_bytes(), 0o644, Durability::Intact)
        .with_context(|| format!("cannot write {SETTINGS}"))?;
    run("systemctl", &["kill", "--signal=HUP", "systemd-logind.service"], "").await?;
    for _ in 0..RELOAD_POLLS {
        if is_allowed().await? {
            return Ok(());
        }
        tokio::time::sleep(RELOAD_POLL).await;
    }
    bail!("logind limits the shutdown delay: remove the InhibitDelayMaxSec setting that overrides {SETTINGS}")
}

/// # Errors
/// The file of [`allow_delay`] exists and cannot be removed.
pub fn remove_settings() -> io::Result<()> {
    if fs::exists(SETTINGS).unwrap_or(false) { fs::remove_file(SETTINGS) } else { Ok(()) }
}

/// A program, and the lines that it prints. It ends on drop.
pub struct Running {
    program: ProcessGroup,
    lines: Lines<BufReader<ChildStdout>>,
}

impl Running {
    fn start(program: &str, arguments: &[&str]) -> anyhow::Result<Self> {
        let mut command = Command::new(program);
        let started = ProcessGroup::spawn(command.args(arguments).stdin(Stdio::piped()).stdout(Stdio::piped()));
        let mut program = started.with_context(|| format!("cannot run {program}"))?;
        let lines = BufReader::new(program.0.stdout.take().context("cannot read the program's output")?).lines();
        Ok(Self { program, lines })
    }

    /// False at the program's end.
    pub async fn next_line(&mut self) -> bool {
        matches!(self.lines.next_line().await, Ok(Some(_)))
    }
}

/// Shutdowns wait as long as the result lives, up to logind's limit.
pub async fn delay_shutdown() -> anyhow::Result<Running> {
    let lock = ["--what=shutdown", "--mode=delay", "--who=Forestay", "--why=Pods need time to terminate", "cat"];
    let mut running = Running::start("systemd-inhibit", &lock)?;
    // `cat` runs once the lock is held.
    running.program.0.stdin.as_mut().context("cannot write to systemd-inhibit")?.write_all(b"\n").await?;
    ensure!(running.next_line().await, "failed to acquire the inhibitor lock");
    Ok(running)
}

/// Prints a line when a shutdown begins or is cancelled.
pub fn announcements() -> anyhow::Result<Running> {
    let rule = format!("type='signal',sender='{}',member='PrepareForShutdown'", MANAGER[0]);
    Running::start("sh", &["-c", "(busctl monitor --json=short --match \"$0\"; kill 0) & read -r _; kill 0", &rule])
}

//! The previous build as the parent of a new one, so that going back needs nothing of the new build or of the cluster.
//!
//! It is the child's service manager: it passes signals down and readiness up, and is its watchdog. It stays until the next
//! restart, since a process cannot hand its id to another.

use std::{
    env,
    fs::{self, File},
    io,
    os::{fd::AsRawFd, unix::process::CommandExt},
    process::{self, Command, ExitStatus},
    time::Duration,
};

use anyhow::{Context, Result, anyhow, bail, ensure};
use forestay_data_dir::builds::{Builds, Stage, Trial};
use nix::{
    sys::{
        prctl,
        signal::{Signal, kill},
    },
    unistd::Pid,
};
use process_runtime::{sd_notify, shutdown::Shutdown};
use tokio::{
    net::UnixDatagram,
    process::Child,
    time::{Instant, sleep_until},
};
use tracing::info;

/// In the environment of the child.
pub const GUARDED: &str = "FORESTAY_GUARDED";
/// The child's exit code with which it asks for the next program.
pub const START_AGAIN: i32 = 75;
/// A build on trial hangs if it is silent for so long. It is asked to report four times as often.
const SILENCE_MAX: Duration = Duration::from_secs(30);
const WATCHDOG: &str = "WATCHDOG_USEC";

pub enum Ending {
    /// The process ends as the child has.
    Exit(Result<()>),
    StartAgain,
    /// The trial has failed, for this reason.
    Failed(String),
}

/// Runs the new build, and returns when it has ended.
pub async fn run(builds: &Builds, trial: &Trial, command: Command, signals: &Shutdown) -> Ending {
    let ended = start_and_watch(builds, trial, command, signals).await;
    let is_committed = builds.read().is_ok_and(|selection| selection.current.as_ref() == Some(&trial.build));
    match ended {
        Ok(status) if status.code() == Some(START_AGAIN) && !signals.is_triggered() => Ending::StartAgain,
        Ok(status) if is_committed || signals.is_triggered() => {
            Ending::Exit(if status.success() { Ok(()) } else { Err(anyhow!("the upgraded build exited ({status})")) })
        }
        Err(error) if is_committed || signals.is_triggered() => Ending::Exit(Err(error)),
        Ok(status) => Ending::Failed(format!("the new build exited ({status}): see the machine's log")),
        Err(error) => Ending::Failed(format!("{error:#}")),
    }
}

async fn start_and_watch(
    builds: &Builds,
    trial: &Trial,
    mut command: Command,
    signals: &Shutdown,
) -> Result<ExitStatus> {
    if trial.stage == Stage::Requested {
        builds.set_stage(Stage::Started, "")?;
    }
    // The data directory's own path may be too long for a socket.
    let folder = File::open(&builds.root)?;
    let path = format!("/proc/{}/fd/{}/notify", process::id(), folder.as_raw_fd());
    let _ = fs::remove_file(&path);
    let notifications = UnixDatagram::bind(&path).context("cannot listen for notifications from the new build")?;
    command.env(GUARDED, "1").env("NOTIFY_SOCKET", path).env_remove("WATCHDOG_PID");
    command.env(WATCHDOG, (SILENCE_MAX / 2).as_micros().to_string());
    // Or `kill -9` of this process would leave a child that holds the ports. It refers to this thread, which is the main one.
    #[allow(unsafe_code, reason = "one system call, without allocation or locks")]
    unsafe {
        command.pre_exec(|| prctl::set_pdeathsig(Signal::SIGKILL).map_err(io::Error::from));
    }
    let mut child = tokio::process::Command::from(command).spawn().context("the new build failed to start")?;
    info!(build = trial.build, pid = child.id(), "trying the new build");
    let ended = watch(builds, trial, &mut child, &notifications, signals).await;
    if ended.is_err() {
        child.kill().await.context("cannot kill the new build")?;
    }
    ended
}

/// An error means that the child has to be killed.
async fn watch(
    builds: &Builds,
    trial: &Trial,
    child: &mut Child,
    notifications: &UnixDatagram,
    signals: &Shutdown,
) -> Result<ExitStatus> {
    let deadline = Instant::now() + Duration::from_secs(trial.timeout_seconds.into());
    let on_trial = || builds.read().map(|selection| selection.trial.filter(|it| it.upgrade == trial.upgrade));
    let own_watchdog = env::var(WATCHDOG).ok().and_then(|text| text.parse().ok()).map(Duration::from_micros);
    let (mut is_accepted, mut silence, mut message) = (false, Duration::ZERO, [0; 64]);
    // Silence is counted in steps, so that a pause of the whole machine is not held against the child.
    let step = SILENCE_MAX / 3;
    loop {
        tokio::select! {
            status = child.wait() => return Ok(status?),
            () = signals.triggered() => break,
            length = notifications.recv(&mut message) => match &message[..length?] {
                b"READY=1" => sd_notify::ready(),
                _ => silence = Duration::ZERO,
            },
            () = tokio::time::sleep(step) => {
                silence += step;
                let limit = if on_trial()?.is_some() { Some(SILENCE_MAX) } else { own_watchdog };
                ensure!(limit.is_none_or(|limit| silence < limit), "the new build hung: no heartbeat for {silence:?}");
            }
            () = sleep_until(deadline), if !is_accepted => {
                if let Some(Trial { stage: Stage::Started, problem, timeout_seconds, .. }) = on_trial()? {
                    let problem = if problem.is_empty() { "it did not reach the control plane" } else { &problem };
                    bail!("the new build did not become healthy within {timeout_seconds}s: {problem}");
                }
                is_accepted = true;
            }
        }
    }
    if let Some(id) = child.id().and_then(|id| i32::try_from(id).ok()) {
        kill(Pid::from_raw(id), Signal::SIGTERM)?;
    }
    Ok(tokio::time::timeout(2 * SILENCE_MAX, child.wait()).await.context("the new build did not stop")??)
}

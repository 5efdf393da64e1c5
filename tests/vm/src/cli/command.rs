//! Supervises the user's command: its exit code, and signals sent to this process.

use std::{fs, os::unix::process::ExitStatusExt, time::Duration};

use anyhow::Context as _;
use nix::sys::signal::{Signal, kill, killpg};
use tokio::{
    process::Command,
    signal::unix::{self, SignalKind},
    time::timeout,
};

use crate::process::{GroupGuard, pid};

/// How long an interrupted command may take to clean up. A second signal ends the wait.
const GRACE_PERIOD: Duration = Duration::from_secs(10);

pub struct Signals {
    interrupt: unix::Signal,
    terminate: unix::Signal,
    /// `None` under nohup.
    hangup: Option<unix::Signal>,
}

impl Signals {
    pub fn new() -> anyhow::Result<Self> {
        let is_nohup = fs::read_to_string("/proc/self/status").is_ok_and(|status| ignores_hangup(&status));
        Ok(Self {
            interrupt: unix::signal(SignalKind::interrupt())?,
            terminate: unix::signal(SignalKind::terminate())?,
            hangup: (!is_nohup).then(|| unix::signal(SignalKind::hangup())).transpose()?,
        })
    }

    pub async fn next(&mut self) -> Signal {
        tokio::select! {
            _ = self.interrupt.recv() => Signal::SIGINT,
            _ = self.terminate.recv() => Signal::SIGTERM,
            Some(()) = async { self.hangup.as_mut()?.recv().await } => Signal::SIGHUP,
        }
    }

    /// Cancels `work` if a signal arrives first.
    pub async fn interrupt<T>(&mut self, work: impl Future<Output = T>) -> Result<T, Signal> {
        tokio::select! {
            biased;
            signal = self.next() => Err(signal),
            result = work => Ok(result),
        }
    }
}

fn ignores_hangup(status: &str) -> bool {
    let mask = status.lines().find_map(|line| u64::from_str_radix(line.strip_prefix("SigIgn:")?.trim(), 16).ok());
    mask.is_some_and(|mask| mask & 1 == 1)
}

pub fn exit_code(signal: Signal) -> i32 {
    128 + signal as i32
}

/// Runs a command, and returns its exit code or the signal that interrupted this process.
pub async fn supervise(command: &mut Command, signals: &mut Signals) -> anyhow::Result<Result<i32, Signal>> {
    // To use the terminal, the command must stay in the foreground process group, where Ctrl-C reaches it directly.
    let has_terminal = fs::read_to_string("/proc/self/stat").is_ok_and(|stat| is_in_foreground(&stat));
    if !has_terminal {
        command.process_group(0);
    }
    let mut child = command.kill_on_drop(true).spawn().context("start the command")?;
    let pid = pid(&child).context("the command has no process ID")?;
    let _group = (!has_terminal).then(|| GroupGuard(pid));
    let signal = match signals.interrupt(child.wait()).await {
        Ok(status) => {
            let status = status.context("wait for the command")?;
            return Ok(Ok(status.code().unwrap_or(128 + status.signal().unwrap_or(0))));
        }
        Err(signal) => signal,
    };
    // The command may have exited already.
    let _ = match (has_terminal, signal) {
        (true, Signal::SIGINT) => Ok(()),
        (true, _) => kill(pid, signal),
        (false, _) => killpg(pid, signal),
    };
    let _ = signals.interrupt(timeout(GRACE_PERIOD, child.wait())).await;
    Ok(Err(signal))
}

/// Compares the fields `pgrp` and `tpgid` of proc_pid_stat(5).
fn is_in_foreground(stat: &str) -> bool {
    let fields: Vec<&str> = stat.rsplit(')').next().unwrap_or_default().split_whitespace().collect();
    matches!(fields[..], [_, _, group, _, _, foreground, ..] if group == foreground)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn foreground_is_the_terminals_process_group() {
        assert!(is_in_foreground("7 (a) b) S 1 7 5 34816 7 0"));
        assert!(!is_in_foreground("7 (a) S 1 7 7 0 -1 0"));
    }

    #[test]
    fn nohup_is_detected() {
        assert_eq!(["SigIgn:\t1001\n", "SigIgn:\t1000\n"].map(ignores_hangup), [true, false]);
    }

    #[tokio::test]
    async fn exit_codes_and_signals_are_reported() {
        let mut signals = Signals::new().unwrap();
        for (script, expected) in
            [("exit 7", Ok(7)), ("kill -KILL $$", Ok(137)), ("kill -TERM $PPID; exec sleep 600", Err(Signal::SIGTERM))]
        {
            assert_eq!(supervise(Command::new("sh").args(["-c", script]), &mut signals).await.unwrap(), expected);
        }
    }
}

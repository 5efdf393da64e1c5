//! Calls `systemctl` and `journalctl`.

use std::{
    os::unix::process::CommandExt as _,
    process::{Command, Stdio},
};

use anyhow::{Context, Result, ensure};
use forestay_config::service_flags::Service;
use jiff::Timestamp;

/// A unit that has restarted more often than this has failed to start.
const RESTARTS_MAX: u32 = 2;

pub trait ServiceManager {
    /// Runs `systemctl` and returns its output.
    fn call(&self, arguments: &[&str]) -> Result<String>;

    /// The last lines that a service has logged, or nothing if they are unavailable.
    fn log(&self, service: Service, since: Timestamp) -> String;

    fn state(&self, service: Service) -> Result<UnitState> {
        self.call(&["show", "--property=ActiveState,InvocationID,Job,NRestarts", &service.unit()]).map(UnitState)
    }

    fn restart(&self, service: Service) -> Result<()> {
        // Resets the restart count. It fails for a unit that is not loaded.
        let _ = self.call(&["reset-failed", &service.unit()]);
        self.call(&["restart", "--no-block", &service.unit()]).map(drop)
    }
}

pub struct Systemd;

impl ServiceManager for Systemd {
    fn call(&self, arguments: &[&str]) -> Result<String> {
        output("systemctl", arguments)
    }

    fn log(&self, service: Service, since: Timestamp) -> String {
        let since = format!("--since=@{}", since.as_second());
        output("journalctl", &["--quiet", "--output=cat", "--lines=20", &since, "--unit", &service.unit()])
            .unwrap_or_default()
    }
}

fn output(program: &str, arguments: &[&str]) -> Result<String> {
    // Its own process group keeps Ctrl-C from ending it halfway.
    let output = Command::new(program).args(arguments).stdin(Stdio::null()).process_group(0).output();
    let output = output.with_context(|| format!("cannot run {program}"))?;
    let problem = String::from_utf8_lossy(&output.stderr);
    ensure!(output.status.success(), "`{program} {}` failed: {}", arguments.join(" "), problem.trim());
    Ok(String::from_utf8_lossy(&output.stdout).into_owned())
}

/// The output of `systemctl show`.
pub struct UnitState(String);

impl UnitState {
    /// Differs for each start of the process.
    pub fn invocation(&self) -> &str {
        self.property("InvocationID")
    }

    pub fn is_ready(&self) -> bool {
        self.property("ActiveState") == "active"
    }

    pub fn is_stopped(&self) -> bool {
        matches!(self.property("ActiveState"), "inactive" | "failed") && matches!(self.property("Job"), "" | "0")
    }

    pub fn has_failed(&self) -> bool {
        self.is_stopped() || self.restarts() > RESTARTS_MAX
    }

    pub fn restarts(&self) -> u32 {
        self.property("NRestarts").parse().unwrap_or(0)
    }

    fn property(&self, name: &str) -> &str {
        self.0.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix('=')).unwrap_or_default()
    }
}

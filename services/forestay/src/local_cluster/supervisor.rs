//! Supervises the child processes of a cluster on one machine.

use std::{
    env,
    process::{ExitStatus, Stdio},
    time::Duration,
};

use anyhow::{Context, Result, bail};
use forestay_membership::join::token::MachineKind;
use futures::{FutureExt, StreamExt, future::join_all, stream::FuturesUnordered};
use nix::{
    sys::signal::{Signal, kill},
    unistd::Pid,
};
use tokio::{
    process::{Child, ChildStdin, Command},
    signal::unix::{Signal as SignalStream, SignalKind, signal},
};
use tracing::{error, info, warn};

use super::plan::ProcessSpec;

/// How long a process may take to stop before it is killed.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(15);

/// A child process, running or exited.
struct ChildProcess {
    spec: ProcessSpec,
    child: Child,
    /// The child's standard input. It closes when this process exits, which stops the child.
    _lifeline: Option<ChildStdin>,
    ended: Option<ExitStatus>,
}

pub struct Supervisor {
    children: Vec<ChildProcess>,
    sighup: SignalStream,
}

impl Supervisor {
    /// # Errors
    /// Where this process may not install a signal handler.
    pub fn new() -> Result<Self> {
        let sighup = signal(SignalKind::hangup()).context("cannot listen for SIGHUP")?;
        Ok(Self { children: Vec::new(), sighup })
    }

    /// # Errors
    /// Where the process cannot be started.
    pub fn start(&mut self, spec: &ProcessSpec) -> Result<()> {
        self.children.push(ChildProcess::start(spec)?);
        Ok(())
    }

    /// Reports every process that exits, until too few are left. Restarts exited ones at SIGHUP.
    ///
    /// # Errors
    /// Always: too few processes are left.
    pub async fn watch(&mut self) -> Result<()> {
        loop {
            let running = self.children.iter_mut().enumerate().filter(|(_, process)| process.ended.is_none());
            let mut ends: FuturesUnordered<_> =
                running.map(|(index, process)| process.child.wait().map(move |ended| (index, ended)).boxed()).collect();
            let ended = tokio::select! {
                ended = ends.next() => ended,
                _ = self.sighup.recv() => None,
            };
            drop(ends);
            let Some((index, ended)) = ended else {
                self.restart_exited()?;
                continue;
            };
            self.children[index].ended = Some(ended.context("cannot wait for a child process")?);
            self.report_exit(index)?;
        }
    }

    fn restart_exited(&mut self) -> Result<()> {
        for process in self.children.iter_mut().filter(|process| process.ended.is_some()) {
            *process = ChildProcess::start(&process.spec)?;
        }
        Ok(())
    }

    /// Reports how a process exited.
    ///
    /// # Errors
    /// Where too few processes of its kind are left.
    fn report_exit(&self, index: usize) -> Result<()> {
        let ChildProcess { spec, ended, .. } = &self.children[index];
        let how = ended.map(|ended| ended.to_string()).unwrap_or_default();
        let (kind, name, all) = (spec.kind, &spec.name, self.of_kind(spec.kind).count());
        error!(%kind, name, how, "process exited and will not be restarted automatically");
        let left = self.of_kind(kind).filter(|process| process.ended.is_none()).count();
        if !can_continue(kind, left, all) {
            bail!("{kind} {name} exited ({how}), and the remaining {left} of {all} are too few to continue");
        }
        let restart = format!("kill -HUP {}", std::process::id());
        info!(left, of = all, restart, "the cluster is still running");
        Ok(())
    }

    /// Stops the nodes, then the masters, to which the nodes still write during their shutdown.
    ///
    /// # Errors
    /// Names the processes that had to be killed.
    pub async fn stop(&mut self) -> Result<()> {
        let mut killed = self.stop_kind(MachineKind::Node).await;
        killed.extend(self.stop_kind(MachineKind::Master).await);
        if killed.is_empty() {
            return Ok(());
        }
        bail!("{} did not stop within {SHUTDOWN_TIMEOUT:?} and had to be killed", killed.join(", "))
    }

    async fn stop_kind(&mut self, kind: MachineKind) -> Vec<String> {
        let leaving = self.children.iter_mut().filter(|process| process.spec.kind == kind && process.ended.is_none());
        let left = join_all(leaving.map(ChildProcess::stop)).await;
        left.into_iter().flatten().collect()
    }

    fn of_kind(&self, kind: MachineKind) -> impl Iterator<Item = &ChildProcess> {
        self.children.iter().filter(move |process| process.spec.kind == kind)
    }
}

impl ChildProcess {
    fn start(spec: &ProcessSpec) -> Result<Self> {
        let program = env::current_exe().context("cannot find the forestay binary")?;
        let mut child = Command::new(&program)
            .args(&spec.arguments)
            .stdin(Stdio::piped())
            .kill_on_drop(true)
            // A separate process group: Ctrl-C reaches only this process, which stops the others in order.
            .process_group(0)
            .spawn()
            .with_context(|| format!("cannot start {} ({})", spec.name, program.display()))?;
        info!(kind = %spec.kind, name = spec.name, pid = child.id(), "started");
        // Taken out of the child, since waiting for a child closes its standard input.
        let lifeline = child.stdin.take();
        Ok(Self { spec: spec.clone(), child, _lifeline: lifeline, ended: None })
    }

    /// Sends SIGTERM, then SIGKILL after the timeout. Returns the name if it had to be killed.
    async fn stop(&mut self) -> Option<String> {
        let name = self.spec.name.clone();
        if let Some(pid) = self.child.id().and_then(|pid| i32::try_from(pid).ok())
            && let Err(problem) = kill(Pid::from_raw(pid), Signal::SIGTERM)
        {
            warn!(name, %problem, "cannot send SIGTERM");
        }
        match tokio::time::timeout(SHUTDOWN_TIMEOUT, self.child.wait()).await {
            Ok(ended) => {
                self.ended = ended.ok();
                if let Some(status) = self.ended.filter(|status| !status.success()) {
                    warn!(name, how = %status, "process did not stop cleanly");
                }
                None
            }
            Err(_) => {
                if let Err(problem) = self.child.kill().await {
                    warn!(name, %problem, "cannot kill the process");
                }
                Some(name)
            }
        }
    }
}

/// Whether the remaining processes keep the cluster running: a majority of masters, and one node.
fn can_continue(kind: MachineKind, left: usize, all: usize) -> bool {
    match kind {
        MachineKind::Master | MachineKind::Witness => left * 2 > all,
        MachineKind::Node => left > 0,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_majority_of_masters_and_any_node_are_enough() {
        assert!(can_continue(MachineKind::Master, 2, 3) && !can_continue(MachineKind::Master, 1, 3));
        assert!(!can_continue(MachineKind::Master, 0, 1));
        assert!(can_continue(MachineKind::Node, 1, 3) && !can_continue(MachineKind::Node, 0, 1));
    }
}

//! `run`: a cluster that exists for the duration of one command.

use std::{
    env,
    ffi::OsString,
    fs,
    path::{Path, PathBuf},
    time::Instant,
};

use anyhow::Context as _;
use clap::Args;
use nix::sys::signal::Signal;
use tokio::process::Command;

use super::{
    client::{CLUSTER_VARIABLE, Client},
    collect,
    command::{Signals, exit_code, supervise},
    junit::{self, Case},
    start::start,
    topology::Topology,
};
use crate::{cluster::Cluster, control, host};

/// Exit codes as in env(1) and timeout(1).
const HARNESS_FAILED: i32 = 125;
const COMMAND_NOT_FOUND: i32 = 127;
const REPORT: &str = "cluster-in-vms.xml";

#[derive(Debug, Args)]
pub struct Run {
    #[command(flatten)]
    topology: Topology,
    /// Directory for the JUnit report, and for logs if the run fails
    #[arg(long, value_name = "DIR", default_value = "vm-artifacts", value_parser = |path: &str| std::path::absolute(path))]
    artifacts: PathBuf,
    /// Command to run on this host. Its `cluster-in-vms` commands apply to this cluster
    #[arg(last = true, required = true)]
    command: Vec<String>,
}

struct Failure {
    code: i32,
    message: String,
}

impl From<anyhow::Error> for Failure {
    fn from(error: anyhow::Error) -> Self {
        Self { code: HARNESS_FAILED, message: format!("{error:#}") }
    }
}

impl From<Signal> for Failure {
    fn from(signal: Signal) -> Self {
        Self { code: exit_code(signal), message: format!("interrupted by {signal}") }
    }
}

impl Run {
    /// Returns the exit code.
    pub async fn execute(&self) -> i32 {
        let Err(Failure { code, message }) = self.run_and_report().await else { return 0 };
        eprintln!("error: {message}");
        code
    }

    async fn run_and_report(&self) -> Result<(), Failure> {
        let mut signals = Signals::new()?;
        let logs = fs::create_dir_all(&self.artifacts)
            .and_then(|()| tempfile::Builder::new().prefix("cluster-").tempdir_in(&self.artifacts))
            .with_context(|| {
                format!("cannot write to {} (choose another directory with --artifacts)", self.artifacts.display())
            })?;
        let report = self.artifacts.join(REPORT);
        // If this process is killed, an earlier run's report must not be mistaken for its own.
        let _ = fs::remove_file(&report);
        let mut cases = Vec::new();
        let result = match record(&mut cases, "start the cluster", self.start(logs.path(), &mut signals)).await {
            Ok(cluster) => {
                record(&mut cases, &self.command.join(" "), self.serve(cluster, logs.path(), &mut signals)).await
            }
            Err(failure) => Err(failure),
        };
        if let Err(error) = fs::write(&report, junit::render(&cases)) {
            eprintln!("warning: cannot write {}: {error}", report.display());
        }
        if result.is_err() && fs::read_dir(&logs).is_ok_and(|mut files| files.next().is_some()) {
            eprintln!("Logs are in {}", logs.keep().display());
        }
        result
    }

    async fn start(&self, logs: &Path, signals: &mut Signals) -> Result<Cluster, Failure> {
        let name = &self.command[0];
        let directories = if name.contains('/') { ".".into() } else { search_path()? };
        if !env::split_paths(&directories).any(|directory| directory.join(name).is_file()) {
            let message = format!("command {name:?} was not found: check its name and PATH");
            return Err(Failure { code: COMMAND_NOT_FOUND, message });
        }
        self.topology.check()?;
        Ok(signals.interrupt(start(&self.topology, Some(logs.to_owned()))).await??)
    }

    /// Serves the control socket while the command runs.
    async fn serve(&self, cluster: Cluster, logs: &Path, signals: &mut Signals) -> Result<(), Failure> {
        let client = Client { directory: cluster.testbed().folder().to_owned() };
        eprintln!(
            "The cluster is ready. To use it from another terminal: export {CLUSTER_VARIABLE}={}",
            client.directory.display()
        );
        let socket = client.socket();
        tokio::select! {
            // The socket must exist before the command starts. After `down`, the command continues without a cluster.
            biased;
            Err(error) = control::serve(cluster.into_testbed(), &socket) => Err(error.into()),
            result = self.run_command(&client, logs, signals) => result,
        }
    }

    async fn run_command(&self, client: &Client, logs: &Path, signals: &mut Signals) -> Result<(), Failure> {
        let mut command = Command::new("setpriv");
        command
            .args(["--pdeathsig", "TERM", "--"])
            .args(&self.command)
            .env("KUBECONFIG", client.kubeconfig())
            .env(CLUSTER_VARIABLE, &client.directory)
            .env("FORESTAY_VM_ARTIFACTS", &self.artifacts)
            .env("PATH", search_path()?);
        let code = supervise(&mut command, signals).await??;
        if code == 0 {
            return Ok(());
        }
        eprintln!("Collecting logs; press Ctrl-C to skip");
        if let Ok(Err(error)) = signals.interrupt(collect::cluster(client, logs)).await {
            eprintln!("warning: cannot collect all logs: {error:#}");
        }
        Err(Failure { code, message: format!("{} exited with code {code}", self.command[0]) })
    }
}

async fn record<T>(
    cases: &mut Vec<Case>,
    name: &str,
    step: impl Future<Output = Result<T, Failure>>,
) -> Result<T, Failure> {
    let began = Instant::now();
    let result = step.await;
    let failure = result.as_ref().err().map(|failure| failure.message.clone());
    cases.push(Case { name: name.to_owned(), time: began.elapsed(), failure });
    result
}

/// Lets the command find `cluster-in-vms` and `stay` in an archive that was unpacked but not installed.
fn search_path() -> anyhow::Result<OsString> {
    let path = env::var_os("PATH").unwrap_or_else(|| "/usr/bin:/bin".into());
    env::join_paths(env::split_paths(&path).chain([host::own_directory()?])).context("extend PATH")
}

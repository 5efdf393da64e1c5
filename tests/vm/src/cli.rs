//! The `cluster-in-vms` command line. `up` and `run` own a cluster; most other commands are clients of its control socket.

mod client;
mod collect;
mod command;
mod junit;
mod run;
mod start;
mod topology;

use std::{
    env, fs,
    io::Write,
    os::unix::fs::symlink,
    path::{Path, PathBuf},
};

use anyhow::{Context as _, ensure};
use clap::{Parser, Subcommand};

use self::{
    client::{Client, Format, link},
    command::Signals,
    topology::Topology,
};
use crate::{cluster::binary, control, fault::FaultCommand, host, image, testbed};

/// Run a Forestay cluster in virtual machines, and inject faults
#[derive(Debug, Parser)]
#[command(name = "cluster-in-vms", version, max_term_width = 110)]
pub struct Arguments {
    #[command(subcommand)]
    verb: Verb,
}

#[derive(Debug, Subcommand)]
enum Verb {
    /// Start a cluster, run a command with KUBECONFIG set, and delete the cluster
    ///
    /// Exits with the command's exit code, or with 125 if the cluster does not start.
    Run(run::Run),
    /// Start a cluster, and run it until Ctrl-C or `down`; use the other commands from another terminal
    Up {
        #[command(flatten)]
        topology: Topology,
        /// Flags for `forestay master --init`, interpreted by the guest's shell
        #[arg(last = true)]
        flags: Vec<String>,
    },
    /// Run a command on a machine
    Exec {
        machine: String,
        #[arg(required = true, trailing_var_arg = true, allow_hyphen_values = true)]
        command: Vec<String>,
    },
    /// Run kubectl as the cluster's administrator
    Kubectl {
        #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
        words: Vec<String>,
    },
    /// Run stay as the cluster's administrator
    Stay {
        #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
        words: Vec<String>,
    },
    /// Inject a fault
    #[command(subcommand)]
    Fault(FaultCommand),
    /// Print the log of a machine's kernel and services, even if it is off
    Logs { machine: String },
    /// Show the machines and their states
    Status {
        /// Output format
        #[arg(short, long, value_enum, default_value = "table")]
        output: Format,
    },
    /// Save the logs of all machines and pods, and the lists of nodes, pods and events
    Collect { directory: PathBuf },
    /// Build a guest image for --guest-image; needs root and mmdebstrap
    BuildImage {
        /// Directory to create
        directory: PathBuf,
        /// Package file of a Debian cloud kernel
        #[arg(long, value_name = "DEB", env = "FORESTAY_VM_KERNEL", value_parser = topology::existing_path)]
        kernel: Option<PathBuf>,
    },
    /// Stop the cluster, and delete its machines
    Down,
    /// Run a cluster of its own under writes, requests, rollouts and power cuts; exits with 1 if it loses a write or does not recover
    Soak {
        /// Number of machines; each is a master and a node
        #[arg(long, value_name = "N", default_value_t = 3, value_parser = clap::value_parser!(u8).range(1..=7))]
        machines: u8,
        /// How long the load lasts
        #[arg(long, value_name = "N", default_value_t = 60, value_parser = clap::value_parser!(u64).range(5..=1440))]
        minutes: u64,
        /// Selects the power cuts [default: random]
        #[arg(long, value_name = "N")]
        seed: Option<u64>,
    },
}

impl Arguments {
    /// Runs the command and returns its exit code.
    ///
    /// # Errors
    /// Returns an error if the command fails without an exit code of its own.
    pub fn execute(self) -> anyhow::Result<i32> {
        let runtime = tokio::runtime::Runtime::new()?;
        let reads_input = matches!(self.verb, Verb::Exec { .. });
        let result = runtime.block_on(dispatch(self.verb));
        // Dropping the runtime deletes the machines that its tasks hold, but also waits for a read of standard input.
        if reads_input {
            runtime.shutdown_background();
        }
        result
    }
}

async fn dispatch(verb: Verb) -> anyhow::Result<i32> {
    match verb {
        Verb::Run(run) => return Ok(run.execute().await),
        Verb::Soak { machines, minutes, seed } => {
            return soak(machines, minutes, seed.unwrap_or_else(rand::random)).await;
        }
        Verb::Exec { machine, command } => return Client::find()?.exec(&machine, &command).await,
        Verb::Kubectl { words } => return Err(Client::find()?.exec_as_admin(Path::new("kubectl"), &words)),
        Verb::Stay { words } => return Err(Client::find()?.exec_as_admin(&binary("stay")?, &words)),
        Verb::Up { mut topology, flags } => {
            topology.master_flags.extend(flags);
            up(&topology).await?;
        }
        Verb::Fault(_) => {
            // The cluster's owner parses the same arguments again.
            let words: Vec<String> = env::args().skip(2).collect();
            Client::find()?.request(&words.iter().map(String::as_str).collect::<Vec<_>>()).await?;
        }
        Verb::Down => Client::find()?.down().await?,
        Verb::Logs { machine } => std::io::stdout().write_all(&Client::find()?.console_log(&machine)?)?,
        Verb::Status { output } => write!(std::io::stdout(), "{}", output.render(&Client::find()?.status().await?))?,
        Verb::Collect { directory } => {
            let client = Client::find()?;
            collect::consoles(&client, &directory).await?;
            collect::cluster(&client, &directory).await?;
        }
        Verb::BuildImage { directory, kernel } => {
            host::check_can_run()?;
            host::check_can_build()?;
            eprintln!("Building the guest image; the first build takes a few minutes");
            match Signals::new()?.interrupt(image::export(kernel.as_deref(), &directory)).await {
                Ok(exported) => exported?,
                Err(signal) => return Ok(command::exit_code(signal)),
            }
            eprintln!("To use the image, pass --guest-image {}", directory.display());
        }
    }
    Ok(0)
}

/// `up` and `soak` share one log directory, and `up` has one link.
fn ensure_not_up() -> anyhow::Result<()> {
    ensure!(Client::of_up().is_err(), "a cluster is running already: stop it with `cluster-in-vms down`");
    Ok(())
}

async fn up(topology: &Topology) -> anyhow::Result<()> {
    topology.check()?;
    ensure_not_up()?;
    let mut signals = Signals::new()?;
    let Ok(cluster) = signals.interrupt(start::start(topology, None)).await else { return Ok(()) };
    let cluster = cluster?;
    let directory = cluster.testbed().folder().to_owned();
    // Another `up` may have finished first. A killed one leaves a dangling link.
    ensure_not_up()?;
    let _ = fs::remove_file(link());
    symlink(&directory, link()).with_context(|| format!("create {}", link().display()))?;
    println!("The cluster is running. Try `cluster-in-vms stay get nodes`; Ctrl-C here stops it.");
    println!("For other programs: export KUBECONFIG={}", cluster.admin.kubeconfig.display());
    let ended = signals.interrupt(control::serve(cluster.into_testbed(), &directory.join(control::SOCKET))).await;
    let _ = fs::remove_file(link());
    ended.unwrap_or(Ok(()))
}

async fn soak(machines: u8, minutes: u64, seed: u64) -> anyhow::Result<i32> {
    testbed::check_available()?;
    ensure_not_up()?;
    let mut signals = Signals::new()?;
    let interrupted = async {
        signals.next().await;
    };
    println!("Soak test of {minutes} minutes with --seed {seed}; starting the cluster takes minutes more");
    let report = crate::soak::run(machines, minutes * 60, seed, interrupted).await?;
    print!("{report}");
    Ok(i32::from(!report.has_passed()))
}

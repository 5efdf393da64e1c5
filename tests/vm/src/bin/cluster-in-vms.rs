//! `cluster-in-vms`: runs a cluster in virtual machines from the command line. It exists as long as `cluster-in-vms up` runs.

use std::{
    env,
    io::Write,
    os::unix::fs::{MetadataExt, symlink},
    path::PathBuf,
    process::{Stdio, exit},
};

use anyhow::{Context as _, ensure};
use clap::{Parser, Subcommand};
use http_body_util::{BodyExt, StreamBody};
use hyper::body::Frame;
use nix::unistd::geteuid;
use tokio::signal::unix::{SignalKind, signal};
use tokio_stream::StreamExt;
use tokio_util::io::ReaderStream;
use vm::{
    agent::{AgentClient, CommandEvent, full_body},
    cluster::{Cluster, ClusterSpec, KUBECONFIG, binary},
    control,
    fault::Fault,
    machine::CONSOLE_LOG,
    testbed,
};

/// Run a Forestay cluster in virtual machines with Debian, systemd and Docker, and inject faults
#[derive(Debug, Parser)]
#[command(name = "cluster-in-vms", max_term_width = 110)]
struct Arguments {
    #[command(subcommand)]
    verb: Verb,
}

#[derive(Debug, Subcommand)]
enum Verb {
    /// Start a cluster, and run it until Ctrl-C or `down`; use the other commands from another terminal
    Up {
        /// Number of masters: m1, m2 ...
        #[arg(long, value_name = "N", default_value_t = 1)]
        masters: usize,
        /// Number of workers: w1, w2 ...
        #[arg(long, value_name = "N", default_value_t = 1)]
        workers: usize,
        /// How many of the workers are behind a router
        #[arg(long, value_name = "N", default_value_t = 0)]
        far: usize,
        /// Flags for `forestay master --init`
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
    Fault(Fault),
    /// Print the log of a machine's kernel and services, even if it is off
    Logs { machine: String },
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

#[tokio::main]
async fn main() {
    let code = run(Arguments::parse().verb).await.unwrap_or_else(|error| {
        eprintln!("error: {error:#}");
        1
    });
    // Returning from main would wait for the thread that reads standard input.
    exit(code)
}

/// Returns the exit code.
async fn run(verb: Verb) -> anyhow::Result<i32> {
    match verb {
        Verb::Up { masters, workers, far, flags } => up(&ClusterSpec { masters, workers, far, flags }).await,
        Verb::Soak { machines, minutes, seed } => soak(machines, minutes, seed.unwrap_or_else(rand::random)).await,
        Verb::Exec { machine, command } => exec(&machine, &command).await,
        Verb::Kubectl { words } => run_as_admin("kubectl".into(), &words).await,
        Verb::Stay { words } => run_as_admin(binary("stay")?, &words).await,
        // `up` parses the same arguments again.
        Verb::Fault(_) => send_control_command(env::args().skip(2).collect()).await,
        Verb::Down => send_control_command(vec!["down".to_owned()]).await,
        Verb::Logs { machine } => {
            let log = cluster_folder()?.join(&machine).join(CONSOLE_LOG);
            let text = std::fs::read(log).with_context(|| format!("read the log of {machine}"))?;
            std::io::stdout().write_all(&text)?;
            Ok(0)
        }
    }
}

/// A link to the folder of the running cluster.
fn link() -> PathBuf {
    env::temp_dir().join(format!("cluster-in-vms-{}", geteuid()))
}

fn cluster_folder() -> anyhow::Result<PathBuf> {
    let (link, none) = (link(), "no cluster is running: start one with `cluster-in-vms up`");
    let owner = std::fs::symlink_metadata(&link).context(none)?.uid();
    ensure!(owner == geteuid().as_raw(), "{} belongs to another user: remove it", link.display());
    link.canonicalize().context(none)
}

async fn up(spec: &ClusterSpec) -> anyhow::Result<i32> {
    testbed::check_available()?;
    ensure!(cluster_folder().is_err(), "a cluster is running already: stop it with `cluster-in-vms down`");
    let mut terminated = signal(SignalKind::terminate())?;
    let serving = async {
        println!("Starting {} masters and {} workers; this takes minutes", spec.masters, spec.workers);
        let cluster = Cluster::up(spec).await?;
        let folder = cluster.testbed().folder().to_owned();
        // A killed process leaves its link behind.
        let _ = std::fs::remove_file(link());
        symlink(&folder, link()).context("link the cluster's folder")?;
        println!("The cluster is running. Try `cluster-in-vms kubectl get nodes`; Ctrl-C here stops it.");
        println!("For other programs: export KUBECONFIG={}", cluster.admin.kubeconfig.display());
        control::serve(cluster.into_testbed(), &folder.join(control::SOCKET)).await
    };
    let ended = tokio::select! {
        ended = serving => ended,
        _ = tokio::signal::ctrl_c() => Ok(()),
        _ = terminated.recv() => Ok(()),
    };
    let _ = std::fs::remove_file(link());
    ended.map(|()| 0)
}

async fn soak(machines: u8, minutes: u64, seed: u64) -> anyhow::Result<i32> {
    testbed::check_available()?;
    // Its logs would be replaced.
    ensure!(cluster_folder().is_err(), "a cluster is running already: stop it with `cluster-in-vms down`");
    let mut terminated = signal(SignalKind::terminate())?;
    let interrupted = async {
        tokio::select! {
            _ = tokio::signal::ctrl_c() => {}
            _ = terminated.recv() => {}
        }
    };
    println!("Soak test of {minutes} minutes with --seed {seed}; starting the cluster takes minutes more");
    let report = vm::soak::run(machines, minutes * 60, seed, interrupted).await?;
    print!("{report}");
    Ok(i32::from(!report.has_passed()))
}

async fn exec(machine: &str, command: &[String]) -> anyhow::Result<i32> {
    let agent = AgentClient::open(&cluster_folder()?.join(control::SOCKET), machine).await?;
    let input = ReaderStream::new(tokio::io::stdin()).map(|read| read.map(Frame::data).map_err(Into::into));
    let words: Vec<&str> = command.iter().map(String::as_str).collect();
    let mut running = agent.start(&words, StreamBody::new(input).boxed()).await?;
    loop {
        match running.next().await? {
            CommandEvent::Output(bytes) => {
                std::io::stdout().write_all(&bytes)?;
                std::io::stdout().flush()?;
            }
            CommandEvent::Error(bytes) => std::io::stderr().write_all(&bytes)?,
            CommandEvent::End(code) => return Ok(code),
        }
    }
}

async fn send_control_command(words: Vec<String>) -> anyhow::Result<i32> {
    let client = AgentClient::open(&cluster_folder()?.join(control::SOCKET), control::SOCKET).await?;
    let words: Vec<&str> = words.iter().map(String::as_str).collect();
    let mut running = client.start(&words, full_body("")).await?;
    match running.next().await? {
        CommandEvent::End(code) => Ok(code),
        event => anyhow::bail!("unexpected event from `cluster-in-vms up`: {event:?}"),
    }
}

async fn run_as_admin(program: PathBuf, words: &[String]) -> anyhow::Result<i32> {
    let mut command = tokio::process::Command::new(&program);
    command.args(words).env("KUBECONFIG", cluster_folder()?.join(KUBECONFIG)).stdin(Stdio::inherit());
    let status = command.status().await.with_context(|| format!("run {}", program.display()))?;
    Ok(status.code().unwrap_or(1))
}

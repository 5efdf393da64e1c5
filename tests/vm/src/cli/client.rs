//! Finds a running cluster and talks to its control socket.

use std::{
    env, fs,
    io::Write,
    os::unix::{fs::MetadataExt, process::CommandExt},
    path::{Path, PathBuf},
    process::Command,
    time::Duration,
};

use anyhow::{Context as _, anyhow, ensure};
use clap::ValueEnum;
use http_body_util::{BodyExt, StreamBody};
use hyper::body::Frame;
use nix::unistd::geteuid;
use serde_json::Value;
use tokio_stream::StreamExt;
use tokio_util::io::ReaderStream;

use super::topology;
use crate::{
    agent::{AgentClient, CommandEvent},
    cluster::KUBECONFIG,
    control,
    machine::CONSOLE_LOG,
};

/// `run` sets this variable to its cluster's directory.
pub const CLUSTER_VARIABLE: &str = "FORESTAY_VM_CLUSTER";
const DOWN_TIMEOUT: Duration = Duration::from_secs(120);

/// A link to the directory of the cluster that `up` started.
pub fn link() -> PathBuf {
    env::temp_dir().join(format!("cluster-in-vms-{}", geteuid()))
}

pub struct Client {
    pub directory: PathBuf,
}

impl Client {
    /// The cluster of the enclosing `run`, or else of `up`.
    pub fn find() -> anyhow::Result<Self> {
        let Some(directory) = env::var_os(CLUSTER_VARIABLE).map(PathBuf::from) else { return Self::of_up() };
        ensure!(directory.is_dir(), "no cluster is running in {}: unset {CLUSTER_VARIABLE}", directory.display());
        Ok(Self { directory })
    }

    pub fn of_up() -> anyhow::Result<Self> {
        let (link, none) = (link(), "no cluster is running: start one with `cluster-in-vms up`");
        let owner = fs::symlink_metadata(&link).ok().context(none)?.uid();
        ensure!(owner == geteuid().as_raw(), "{} belongs to another user: remove it", link.display());
        Ok(Self { directory: link.canonicalize().ok().context(none)? })
    }

    pub fn kubeconfig(&self) -> PathBuf {
        self.directory.join(KUBECONFIG)
    }

    pub fn socket(&self) -> PathBuf {
        self.directory.join(control::SOCKET)
    }

    /// Sends a command to the cluster's owner and returns its output.
    pub async fn request(&self, words: &[&str]) -> anyhow::Result<Vec<u8>> {
        let owner = AgentClient::open(&self.socket(), control::SOCKET).await?;
        Ok(owner.run(words, "").await.map_err(|error| anyhow!("{}: {}", words.join(" "), error.root_cause()))?.output)
    }

    pub async fn status(&self) -> anyhow::Result<Value> {
        let mut status: Value = serde_json::from_slice(&self.request(&["status"]).await?)?;
        status["kubeconfig"] = self.kubeconfig().to_string_lossy().into();
        for machine in status["machines"].as_array_mut().into_iter().flatten() {
            machine["role"] = topology::role(text(&machine["name"])).into();
        }
        Ok(status)
    }

    /// Returns once the machines have been deleted.
    pub async fn down(&self) -> anyhow::Result<()> {
        self.request(&["down"]).await?;
        let deleted = eventually::poll(DOWN_TIMEOUT, async || (!self.directory.exists()).then_some(())).await;
        deleted.with_context(|| format!("wait for the deletion of {}", self.directory.display()))
    }

    pub fn console_log(&self, machine: &str) -> anyhow::Result<Vec<u8>> {
        fs::read(self.directory.join(machine).join(CONSOLE_LOG)).with_context(|| format!("read the log of {machine}"))
    }

    /// Replaces this process, so it returns only on failure.
    pub fn exec_as_admin(&self, program: &Path, words: &[String]) -> anyhow::Error {
        let error = Command::new(program).args(words).env("KUBECONFIG", self.kubeconfig()).exec();
        anyhow!("run {}: {error}", program.display())
    }

    pub async fn exec(&self, machine: &str, command: &[String]) -> anyhow::Result<i32> {
        let agent = AgentClient::open(&self.socket(), machine).await?;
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
}

#[derive(Clone, Copy, Debug, ValueEnum)]
pub enum Format {
    Table,
    Json,
}

impl Format {
    pub fn render(self, status: &Value) -> String {
        if let Self::Json = self {
            return format!("{status:#}\n");
        }
        let row = |[name, role, address, state]: [&str; 4]| format!("{name:<7}{role:<9}{address:<13}{state}\n");
        let rows = items(&status["machines"])
            .map(|machine| row(["name", "role", "address", "state"].map(|key| text(&machine[key]))));
        row(["NAME", "ROLE", "ADDRESS", "STATE"]) + &rows.collect::<String>()
    }
}

pub fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}

pub fn items(value: &Value) -> impl Iterator<Item = &Value> {
    value.as_array().into_iter().flatten()
}

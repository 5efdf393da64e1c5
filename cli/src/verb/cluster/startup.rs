//! Starts a cluster's machines and waits until it can run pods.

use std::{
    fs,
    time::{Duration, Instant},
};

use anyhow::{Result, anyhow, bail, ensure};
use objects::gateway;
use process_runtime::ports_and_paths::DATA_DIR;
use proto::{
    forestay::node::v1::ListImagesRequest,
    k8s::core::v1::{Node, ServiceAccount},
};
use serde_json::Value;

use super::{
    context,
    engine::Engine,
    extras::Extras,
    plan::{HTTP_PORT, HTTPS_PORT, Machine, Role, Topology},
};
use crate::{docker, flags::Connection, session::Session};

const RETRY_INTERVAL: Duration = Duration::from_millis(100);
const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(15);

pub struct Startup<'a> {
    pub engine: &'a Engine,
    pub cluster: &'a Topology,
    /// Limits each step.
    pub timeout: Duration,
}

impl Startup<'_> {
    /// Creates the containers, and returns the cluster's kubeconfig. Masters join one at a time.
    pub async fn create(&self, image: &str, extras: &[Extras]) -> Result<Value> {
        for (machine, extras) in self.cluster.machines.iter().zip(extras) {
            let token = if machine == self.cluster.first() { None } else { Some(self.token_for(machine).await?) };
            self.engine.run(&machine.name, self.cluster.container(machine, image, token.as_deref(), extras)).await?;
            if machine.role == Role::Master {
                self.wait_for_master(machine).await?;
            }
        }
        let kubeconfig = self.wait_for_nodes().await?;
        self.prepare_gateway().await?;
        Ok(kubeconfig)
    }

    /// Waits until routes can be created, and tells the gateway which ports belong in redirects and URLs.
    async fn prepare_gateway(&self) -> Result<()> {
        let first = self.cluster.first();
        let settings = self.exec(first, &["forestay", "settings", "list"]).await?;
        if !settings.lines().any(|line| line.starts_with("gateway ") && line.contains(" true")) {
            return Ok(());
        }
        for master in self.cluster.masters() {
            self.exec(master, &["stay", "--server=https://127.0.0.1:6443", "get", "gateways,httproutes"]).await?;
        }
        let ports = [HTTP_PORT, HTTPS_PORT]
            .map(|port| format!("{}:{port}", self.cluster.published(port).next().unwrap_or(port)));
        let annotation = format!("{}={}", gateway::EXTERNAL_PORTS_ANNOTATION, ports.join(","));
        self.exec(first, &["stay", "annotate", "--overwrite", "gatewayclass", gateway::CLASS, &annotation])
            .await
            .map(drop)
    }

    /// Starts the stopped containers, and returns the cluster's kubeconfig.
    pub async fn resume(&self) -> Result<Value> {
        for machine in self.cluster.machines.iter().filter(|machine| !machine.is_running) {
            self.engine.start(&machine.name).await?;
        }
        for master in self.cluster.masters() {
            self.wait_for_master(master).await?;
        }
        self.wait_for_nodes().await
    }

    async fn token_for(&self, machine: &Machine) -> Result<String> {
        let role = if machine.role == Role::Node { "--for=node" } else { "--for=master" };
        let token = self.exec(self.cluster.first(), &["forestay", "token", "create", role, "--ttl=30m"]).await?;
        Ok(token.trim().to_owned())
    }

    async fn wait_for_master(&self, master: &Machine) -> Result<()> {
        self.exec(master, &["stay", "--server=https://127.0.0.1:6443", "get", "--raw=/readyz"]).await.map(drop)
    }

    async fn wait_for_nodes(&self) -> Result<Value> {
        let text = self.exec(self.cluster.first(), &["cat", &format!("{DATA_DIR}/admin.kubeconfig")]).await?;
        let kubeconfig = context::kubeconfig(self.cluster, &self.cluster.host(docker::remote_host()), &text)?;
        let file = tempfile::NamedTempFile::new()?;
        fs::write(&file, kubeconfig.to_string())?;
        let connection = Connection { kubeconfig: Some(file.path().display().to_string()), ..Connection::default() };
        for node in self.cluster.nodes() {
            self.retry(node, async || check_node(&Session::new(connection.clone()), &node.name).await).await?;
        }
        Ok(kubeconfig)
    }

    async fn exec(&self, machine: &Machine, command: &[&str]) -> Result<String> {
        self.retry(machine, async || self.engine.exec(&machine.name, command).await).await
    }

    /// Gives up early if the machine's container exits.
    async fn retry<T>(&self, Machine { name, .. }: &Machine, attempt: impl AsyncFn() -> Result<T>) -> Result<T> {
        let began = Instant::now();
        loop {
            let error = match tokio::time::timeout(ATTEMPT_TIMEOUT, attempt()).await {
                Ok(Ok(value)) => return Ok(value),
                Ok(Err(error)) => error,
                Err(_) => anyhow!("no response"),
            };
            self.engine.check_running(name).await?;
            if !self.timeout.is_zero() && began.elapsed() >= self.timeout {
                let log = self.engine.log_tail(name).await;
                bail!("{name} did not become ready within --timeout: {error:#}\nIts log ends with:\n{log}");
            }
            tokio::time::sleep(RETRY_INTERVAL).await;
        }
    }
}

async fn check_node(session: &Session, name: &str) -> Result<()> {
    let client = session.client()?;
    client.get::<ServiceAccount>("default", "default").await?;
    let taints = client.get::<Node>("", name).await?.spec.unwrap_or_default().taints;
    ensure!(taints.iter().all(|taint| taint.key != objects::taint::NOT_READY), "the node is not ready");
    // The stored status may be from before a restart, so the kubelet must also respond.
    let request = ListImagesRequest { node: name.to_owned() };
    session.images_client()?.list(request).await.map_err(api_client::Error::from)?;
    Ok(())
}

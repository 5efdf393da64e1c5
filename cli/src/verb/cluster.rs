//! `stay cluster`: local clusters in Docker containers.

mod context;
mod engine;
mod plan;
mod startup;

use std::{
    net::{Ipv4Addr, TcpListener},
    time::Duration,
};

use anyhow::{Context as _, Result, anyhow, ensure};
use futures::future::try_join_all;
use serde_json::Value;

use super::config::Files;
use crate::{
    duration,
    output::{Streams, columns},
    session::Session,
};
use engine::Engine;
use plan::{API_PORT, HTTP_PORT, HTTPS_PORT, Role, Topology, qualified};
use startup::Startup;

/// Leaves room for the prefix and suffix of a host name.
const NAME_LENGTH_MAX: usize = 40;

/// Manage local clusters in Docker containers. Example: `stay cluster create`
#[derive(Debug, clap::Args)]
pub struct Cluster {
    #[command(subcommand)]
    action: Action,
}

#[derive(Debug, clap::Subcommand)]
enum Action {
    /// Create a cluster and make it the current context of your kubeconfig
    Create(CreateCluster),
    /// List the clusters and their published ports
    #[command(visible_alias = "ls")]
    List,
    /// Stop a cluster and keep its data
    Stop(ClusterName),
    /// Start a cluster, refresh its credentials in your kubeconfig, and make it the current context
    Start(StartCluster),
    /// Delete a cluster with all its data, including its volumes and backups
    Delete(ClusterName),
}

#[derive(Debug, clap::Args)]
struct ClusterName {
    /// Name of the cluster
    #[arg(default_value = "local", value_parser = parse_name)]
    name: String,
}

#[derive(Debug, clap::Args)]
struct StartCluster {
    #[command(flatten)]
    target: ClusterName,
    /// How long to wait for each machine to become ready; 0 means no limit
    #[arg(long, default_value = "2m", value_name = "DURATION", value_parser = duration::limit)]
    timeout: Duration,
}

#[derive(Debug, clap::Args)]
struct CreateCluster {
    #[command(flatten)]
    start: StartCluster,
    /// Number of masters. With one master and no --nodes, one container runs everything
    #[arg(long, value_name = "N", default_value_t = 1, value_parser = clap::value_parser!(u8).range(1..=5))]
    masters: u8,
    /// Number of nodes, each in its own container [default: 1]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u8).range(1..=100))]
    nodes: Option<u8>,
    /// Image to run; it must already be in Docker
    #[arg(long, default_value = concat!("forestay-cluster:", env!("CARGO_PKG_VERSION")))]
    image: String,
    /// Loopback port for the first master's API; 0 picks a free port
    #[arg(long, value_name = "PORT", default_value_t = 0)]
    api_port: u16,
    /// Loopback port for the gateway's HTTP listener; 0 picks a free port
    #[arg(long, value_name = "PORT", default_value_t = HTTP_PORT)]
    http_port: u16,
    /// Loopback port for the gateway's HTTPS listener; 0 picks a free port
    #[arg(long, value_name = "PORT", default_value_t = HTTPS_PORT)]
    https_port: u16,
    /// Flags for `forestay` on every machine, such as --registry-mirror
    #[arg(last = true, value_name = "FLAG")]
    flags: Vec<String>,
}

fn parse_name(text: &str) -> Result<String> {
    ensure!(
        text.len() <= NAME_LENGTH_MAX && objects::validate::dns_label(text).is_empty(),
        "use at most {NAME_LENGTH_MAX} lowercase letters, digits or hyphens, and do not start or end with a hyphen"
    );
    Ok(text.to_owned())
}

impl Cluster {
    pub async fn run(self, session: &Session, streams: &mut Streams<'_>) -> Result<()> {
        let connection = session.connection();
        // Ignoring them would act on the default cluster instead of the intended one.
        ensure!(
            connection.context.is_none() && connection.cluster.is_none() && connection.namespace.is_none(),
            "--context, --cluster and --namespace do not apply here: pass the cluster's name as an argument"
        );
        let engine = Engine::connect().await?;
        match self.action {
            Action::Create(create) => create.run(&engine, session, streams).await,
            Action::List => Ok(columns::print(streams.out, &rows(&engine.clusters().await?))?),
            Action::Stop(ClusterName { name }) => {
                let machines = engine.cluster(&name).await?.machines;
                // Pods may need the API while they shut down.
                let (nodes, masters): (Vec<_>, Vec<_>) =
                    machines.iter().partition(|machine| machine.role == Role::Node);
                for group in [nodes, masters] {
                    try_join_all(group.iter().map(|machine| engine.stop(&machine.name))).await?;
                }
                Ok(writeln!(streams.out, "Cluster {name:?} is stopped.")?)
            }
            Action::Start(StartCluster { target, timeout }) => {
                let cluster = engine.cluster(&target.name).await?;
                let kubeconfig = Startup { engine: &engine, cluster: &cluster, timeout }.resume().await?;
                select(&cluster, &kubeconfig, session)?;
                print_ready(&cluster, streams)
            }
            Action::Delete(ClusterName { name }) => delete(&engine, &name, session, streams).await,
        }
    }
}

impl CreateCluster {
    async fn run(self, engine: &Engine, session: &Session, streams: &mut Streams<'_>) -> Result<()> {
        let cluster = self.topology()?;
        let (name, context) = (&cluster.name, qualified(&cluster.name));
        let files = Files::read_own(session.connection())?;
        let is_remote = |entry: &Value| entry["name"] == context.as_str() && !context::is_local(entry);
        ensure!(
            !files.entries("clusters").iter().any(is_remote),
            "your kubeconfig already has a remote cluster named {context:?}: choose another name"
        );
        engine.check_image(&self.image).await?;
        engine.reserve(&cluster).await?;
        let startup = Startup { engine, cluster: &cluster, timeout: self.start.timeout };
        let created = async {
            writeln!(streams.err, "Creating cluster {name:?}...")?;
            select(&cluster, &startup.create(&self.image, &self.flags).await?, session)
        };
        let outcome = tokio::select! {
            outcome = created => outcome,
            Ok(()) = tokio::signal::ctrl_c() => Err(anyhow!("interrupted")),
        };
        if outcome.is_err()
            && let Err(error) = engine.delete(name).await
        {
            session.warn(format!("cannot clean up: {error:#}; run `stay cluster delete {name}`"));
        }
        outcome?;
        print_ready(&cluster, streams)
    }

    /// Free ports are chosen here, because Docker would choose different ones at every start.
    fn topology(&self) -> Result<Topology> {
        let mut ports = vec![self.http_port, self.https_port, self.api_port];
        ports.resize(2 + usize::from(self.masters), 0);
        let mut reserved = Vec::new();
        for port in ports.iter_mut().filter(|port| **port == 0) {
            let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).context("cannot find a free port")?;
            *port = listener.local_addr()?.port();
            reserved.push(listener);
        }
        let gateway = [(HTTP_PORT, ports[0]), (HTTPS_PORT, ports[1])];
        Ok(Topology::new(&self.start.target.name, &ports[2..], self.nodes, &gateway))
    }
}

async fn delete(engine: &Engine, name: &str, session: &Session, streams: &mut Streams<'_>) -> Result<()> {
    let (files, context) = (Files::read_own(session.connection())?, qualified(name));
    if !engine.delete(name).await.with_context(|| format!("cannot delete cluster {name:?} completely"))? {
        return Ok(writeln!(streams.out, "Cluster {name:?} does not exist.")?);
    }
    if files.entries("clusters").iter().any(|entry| entry["name"] == context.as_str() && context::is_local(entry)) {
        Files::read_own(session.connection())?.change(Some(&context), |file| context::remove(file, &context))?;
    }
    Ok(writeln!(streams.out, "Cluster {name:?} is deleted.")?)
}

fn select(cluster: &Topology, kubeconfig: &Value, session: &Session) -> Result<()> {
    Files::read_own(session.connection())?
        .change(None, |file| context::merge(file, kubeconfig))
        .with_context(|| format!("cannot add cluster {:?} to your kubeconfig", cluster.name))
}

fn ports(cluster: &Topology, port: u16) -> String {
    cluster.published(port).map(|port| port.to_string()).collect::<Vec<_>>().join(",")
}

fn print_ready(cluster: &Topology, streams: &mut Streams<'_>) -> Result<()> {
    let (name, http, https) = (&cluster.name, ports(cluster, HTTP_PORT), ports(cluster, HTTPS_PORT));
    writeln!(streams.out, "Cluster {name:?} is ready. The current context is now {:?}.", qualified(name))?;
    Ok(writeln!(
        streams.out,
        "The cluster's gateway is published on 127.0.0.1, ports {http} (HTTP) and {https} (HTTPS)."
    )?)
}

fn rows(clusters: &[Topology]) -> Vec<Vec<String>> {
    let mut rows = vec![["NAME", "STATUS", "MASTERS", "NODES", "API", "HTTP", "HTTPS"].map(str::to_owned).to_vec()];
    for cluster in clusters {
        let mut row = vec![cluster.name.clone(), cluster.status()];
        row.extend([cluster.masters().count(), cluster.nodes().count()].map(|count| count.to_string()));
        row.extend([API_PORT, HTTP_PORT, HTTPS_PORT].map(|port| ports(cluster, port)));
        rows.push(row);
    }
    rows
}

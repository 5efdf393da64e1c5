//! `stay cluster`: local clusters in Docker containers.

mod config_file;
mod context;
mod engine;
mod extras;
mod logs;
mod plan;
mod startup;

use std::{
    net::{IpAddr, Ipv4Addr, TcpListener},
    path::{Path, PathBuf},
    time::Duration,
};

use anyhow::{Context as _, Result, anyhow, ensure};
use futures::future::try_join_all;
use serde_json::Value;

use super::config::Files;
use crate::{
    docker, duration, manifest,
    output::{Streams, columns},
    session::Session,
};
use config_file::ConfigFile;
use engine::Engine;
use extras::{Extras, PortMapping};
use plan::{API_PORT, HTTP_PORT, HTTPS_PORT, MASTERS_MAX, NODES_MAX, Role, Topology, qualified};
use startup::Startup;

/// Leaves room for the prefix and suffix of a host name.
const NAME_LENGTH_MAX: usize = 40;
const DEFAULT_NAME: &str = "local";

/// Manage local clusters in Docker containers. Example: `stay cluster create`
#[derive(Debug, clap::Args)]
pub struct Cluster {
    #[command(subcommand)]
    action: Action,
}

#[derive(Debug, clap::Subcommand)]
enum Action {
    /// Create a cluster and make it the current context of your kubeconfig
    Create(Box<CreateCluster>),
    /// List the clusters and their published ports
    #[command(visible_alias = "ls")]
    List,
    /// Stop a cluster and keep its data
    Stop(ClusterName),
    /// Start a cluster, refresh its credentials in your kubeconfig, and make it the current context
    Start(StartCluster),
    /// Delete a cluster with all its data, including its volumes and backups
    Delete(ClusterName),
    /// Export the logs of a cluster's machines and pods
    Logs {
        #[command(flatten)]
        target: ClusterName,
        /// Directory to write to [default: forestay-NAME-logs]
        #[arg(long, value_name = "DIR")]
        to: Option<PathBuf>,
    },
}

#[derive(Debug, clap::Args)]
struct ClusterName {
    /// Name of the cluster
    #[arg(default_value = DEFAULT_NAME, value_parser = parse_name)]
    name: String,
}

#[derive(Debug, clap::Args)]
struct StartCluster {
    #[command(flatten)]
    target: ClusterName,
    #[command(flatten)]
    wait: WaitLimit,
}

#[derive(Debug, clap::Args)]
struct WaitLimit {
    /// How long to wait for each machine to become ready; 0 means no limit
    #[arg(long, default_value = "2m", value_name = "DURATION", value_parser = duration::limit)]
    timeout: Duration,
}

#[derive(Debug, clap::Args)]
struct CreateCluster {
    /// Name of the cluster. It overrides the name in --config
    #[arg(value_parser = parse_name, default_value = DEFAULT_NAME)]
    #[arg(default_value_if("config", clap::builder::ArgPredicate::IsPresent, None))]
    name: Option<String>,
    #[command(flatten)]
    wait: WaitLimit,
    /// Number of masters. With one master and no --nodes, one container runs everything
    #[arg(long, value_name = "N", default_value_t = 1, value_parser = clap::value_parser!(u8).range(1..=i64::from(MASTERS_MAX)))]
    masters: u8,
    /// Number of nodes, each in its own container [default: 1]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u8).range(1..=i64::from(NODES_MAX)))]
    nodes: Option<u8>,
    /// Image to run; it must already be in Docker
    #[arg(long, default_value = concat!("forestay-cluster:", env!("CARGO_PKG_VERSION")))]
    image: String,
    /// Host port for the first master's API; 0 picks a free port
    #[arg(long, value_name = "PORT", default_value_t = 0)]
    api_port: u16,
    /// Host port for the gateway's HTTP listener; 0 picks a free port
    #[arg(long, value_name = "PORT", default_value_t = HTTP_PORT)]
    http_port: u16,
    /// Host port for the gateway's HTTPS listener; 0 picks a free port
    #[arg(long, value_name = "PORT", default_value_t = HTTPS_PORT)]
    https_port: u16,
    /// Address of the Docker host on which ports are published [default: 127.0.0.1]
    #[arg(long, value_name = "ADDRESS")]
    listen_address: Option<IpAddr>,
    /// Publish another port of the first node, such as 8080:30080 or 0.0.0.0:5353:30053/udp; can be repeated
    #[arg(short, long, value_name = "HOST_PORT:PORT", value_parser = extras::parse_port)]
    publish: Vec<PortMapping>,
    /// Mount a path of the Docker host on every machine; append :ro to make it read-only; can be repeated
    #[arg(long, value_name = "HOST_PATH:PATH", value_parser = extras::parse_volume)]
    volume: Vec<String>,
    /// Set an environment variable on every machine; can be repeated. Proxy variables are inherited
    #[arg(short, long, value_name = "NAME=VALUE", value_parser = extras::parse_env)]
    env: Vec<String>,
    /// MTU of the cluster's Docker network [default: that of Docker's default network]
    #[arg(long, value_name = "BYTES", value_parser = clap::value_parser!(u16).range(576..))]
    mtu: Option<u16>,
    /// Configuration file in kind's format; use - for standard input
    #[arg(long, value_name = "FILE", conflicts_with_all = ["masters", "nodes"])]
    config: Option<PathBuf>,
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
            Action::Create(create) => Box::pin(create.run(&engine, session, streams)).await,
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
            Action::Start(StartCluster { target, wait: WaitLimit { timeout } }) => {
                let is_incomplete = engine.is_incomplete(&target.name).await;
                ensure!(!is_incomplete, "cluster {:?} is partly created or deleted: create it again", target.name);
                let cluster = engine.cluster(&target.name).await?;
                let kubeconfig = Startup { engine: &engine, cluster: &cluster, timeout }.resume().await?;
                select(&cluster, &kubeconfig, session)?;
                print_ready(&cluster, streams)
            }
            Action::Logs { target, to } => {
                let directory = to.unwrap_or_else(|| format!("{}-logs", qualified(&target.name)).into());
                logs::export(&engine, &engine.cluster(&target.name).await?, &directory, session).await?;
                Ok(writeln!(streams.out, "Exported the logs to {}.", directory.display())?)
            }
            Action::Delete(ClusterName { name }) => delete(&engine, &name, session, streams).await,
        }
    }
}

impl CreateCluster {
    async fn run(&self, engine: &Engine, session: &Session, streams: &mut Streams<'_>) -> Result<()> {
        let mut env = self.env.clone();
        for name in extras::inherit_proxies(&mut env, |name| std::env::var(name).ok()) {
            session.warn(format!(
                "{name} is ignored, because containers cannot reach a proxy on loopback: pass --env {name}=URL"
            ));
        }
        let (cluster, extras) = self.plan(&env)?;
        ensure!(
            docker::remote_host().is_none() || cluster.first().address.is_some(),
            "Docker runs on another host, whose loopback ports are unreachable: pass --listen-address 0.0.0.0 to publish the cluster on that host's network"
        );
        let (name, context) = (&cluster.name, qualified(&cluster.name));
        let files = Files::read_own(session.connection())?;
        let is_remote = |entry: &Value| entry["name"] == context.as_str() && !context::is_local(entry);
        ensure!(
            !files.entries("clusters").iter().any(is_remote),
            "your kubeconfig already has a remote cluster named {context:?}: choose another name"
        );
        engine.check_image(&self.image).await?;
        let _lock = engine.reserve(&cluster).await?;
        let startup = Startup { engine, cluster: &cluster, timeout: self.wait.timeout };
        let created = async {
            writeln!(streams.err, "Creating cluster {name:?}...")?;
            engine.create_network(name, self.mtu).await?;
            let kubeconfig = startup.create(&self.image, &extras).await?;
            // A cluster that the user can reach may hold data, and must never count as incomplete.
            engine.remove_marker(name).await?;
            select(&cluster, &kubeconfig, session)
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
    fn plan(&self, env: &[String]) -> Result<(Topology, Vec<Extras>)> {
        let file = match &self.config {
            Some(path) => read_config(path).with_context(|| format!("cannot use --config {}", path.display()))?,
            None => ConfigFile::of_size(self.masters, self.nodes),
        };
        let name = self.name.as_deref().or(file.name.as_deref()).unwrap_or(DEFAULT_NAME);
        let name = parse_name(name).context("invalid name in --config")?;
        let ((masters, nodes), mut extras) = (file.size(), file.extras()?);
        for machine in &mut extras {
            machine.binds.extend_from_slice(&self.volume);
            machine.env.extend_from_slice(env);
            machine.flags.extend_from_slice(&self.flags);
        }
        let first_node = extras.len() - usize::from(nodes.unwrap_or(1));
        extras[first_node].ports.extend_from_slice(&self.publish);
        let api_port = if self.api_port == 0 { file.networking.api_server_port } else { self.api_port };
        let mut ports = vec![self.http_port, self.https_port, api_port];
        for (host_port, port) in ports.iter_mut().zip([HTTP_PORT, HTTPS_PORT]) {
            let mut mappings = extras.iter().flat_map(|machine| &machine.ports);
            if extras[first_node].ports.iter().any(|one| one.target == format!("{port}/tcp")) {
                ensure!(*host_port == port, "port {port} has a port mapping: omit --http-port or --https-port");
            } else if *host_port == port && mappings.any(|one| one.host_port == port && one.target.ends_with("/tcp")) {
                // The user's mapping takes precedence over the gateway's default port.
                *host_port = 0;
            }
        }
        ports.resize(2 + usize::from(masters), 0);
        let mut reserved = Vec::new();
        let others = extras.iter_mut().flat_map(|machine| &mut machine.ports).map(|mapping| &mut mapping.host_port);
        for port in ports.iter_mut().chain(others).filter(|port| **port == 0) {
            let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).context("cannot find a free port")?;
            *port = listener.local_addr()?.port();
            reserved.push(listener);
        }
        let mut gateway = [(HTTP_PORT, ports[0]), (HTTPS_PORT, ports[1])];
        for (port, host_port) in &mut gateway {
            if let Some(mapping) = extras[first_node].ports.iter().find(|one| one.target == format!("{port}/tcp")) {
                *host_port = mapping.host_port;
            }
        }
        let mut cluster = Topology::new(&name, &ports[2..], nodes, &gateway);
        for machine in &mut cluster.machines {
            machine.address = self.listen_address.or(file.networking.api_server_address);
        }
        Ok((cluster, extras))
    }
}

fn read_config(path: &Path) -> Result<ConfigFile> {
    ConfigFile::parse(&user_files::text::decode(&manifest::content(path)?)?, &path.to_string_lossy())
}

async fn delete(engine: &Engine, name: &str, session: &Session, streams: &mut Streams<'_>) -> Result<()> {
    if !engine.exists(name).await? {
        return Ok(writeln!(streams.out, "Cluster {name:?} does not exist.")?);
    }
    // The context is removed first, because a repeated command could not tell it from that of another daemon's cluster.
    let (files, context) = (Files::read_own(session.connection())?, qualified(name));
    let is_listed =
        files.entries("clusters").iter().any(|entry| entry["name"] == context.as_str() && context::is_local(entry));
    let removed = if is_listed { files.change(Some(&context), |file| context::remove(file, &context)) } else { Ok(()) };
    engine.delete(name).await.with_context(|| format!("cannot delete cluster {name:?} completely"))?;
    removed?;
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
    let host = cluster.host(docker::remote_host());
    Ok(writeln!(streams.out, "The cluster's gateway is published on {host}, ports {http} (HTTP) and {https} (HTTPS).")?)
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

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;

    #[derive(Parser)]
    struct Line {
        #[command(flatten)]
        create: CreateCluster,
    }

    #[test]
    fn default_name_does_not_override_the_configuration_file() {
        let name = |line: &str| Line::parse_from(line.split(' ')).create.name;
        assert_eq!(name("create --config kind.yaml"), None);
        assert_eq!(name("create local --config kind.yaml").as_deref(), Some("local"));
    }

    #[test]
    fn port_mappings_take_precedence_over_the_gateways_default_port() {
        let http_port = |mapping: &str| {
            let (cluster, _) = Line::parse_from(["create", "--publish", mapping]).create.plan(&[]).unwrap();
            cluster.first().ports[&HTTP_PORT]
        };
        assert!(http_port("80:30950") > HTTPS_PORT);
        assert_eq!(["80:80", "80:30950/udp", "8000:80"].map(http_port), [80, 80, 8000]);
    }
}

//! The connection of one command, opened on first use: some commands need no server.

mod aggregated;
mod discovery;
pub mod rest;
mod verbs;

use std::{
    cell::{OnceCell, RefCell},
    time::{Duration, Instant},
};

use anyhow::{Context as _, bail};
use api_client::{Client, Config, Error, Target};
use objects::condition;
use proto::{
    codec::{ResourceInfo, schema},
    forestay::{
        api::v1 as api,
        node::v1::{
            images_client::ImagesClient, network_client::NetworkClient, node_client::NodeClient,
            volume_directories_client::VolumeDirectoriesClient, volume_moves_client::VolumeMovesClient,
        },
    },
    k8s::apiextensions::v1::CustomResourceDefinition,
    schema::Resource,
};
use tonic::transport::Channel;

use crate::{
    flags::{Connection, DryRun},
    kubeconfig::{self, Access},
    resource::{Resources, is_same},
};

/// How long a new definition may take until its resource is served.
const SERVED_MAX: Duration = Duration::from_secs(30);
const SERVED_INTERVAL: Duration = Duration::from_millis(50);
/// The level of `-v` from which kubectl prints its requests.
const REQUESTS_VERBOSITY: u32 = 6;

#[derive(Default)]
pub struct Session {
    connection: Connection,
    access: OnceCell<Access>,
    channel: OnceCell<Channel>,
    /// For logs and exec, in tests; otherwise the API server forwards them to the nodes.
    node_channel: OnceCell<Channel>,
    /// For REST, in tests; otherwise the API server answers that too.
    rest_channel: OnceCell<Channel>,
    /// The resources of other API servers.
    aggregated: OnceCell<Vec<Resource>>,
    /// Asked for once.
    resources: tokio::sync::OnceCell<Resources>,
    /// Warnings of the server and about the kubeconfig, without duplicates.
    warnings: RefCell<Vec<String>>,
    /// Tests do not wait between retries.
    skips_delays: bool,
}

impl Session {
    pub fn new(connection: Connection) -> Self {
        Self { connection, ..Self::default() }
    }

    /// The warnings so far.
    pub fn warnings(&self) -> Vec<String> {
        self.warnings.borrow().clone()
    }

    /// Keeps a warning for the end of the command.
    pub fn warn(&self, warning: String) {
        let mut warnings = self.warnings.borrow_mut();
        if !warnings.contains(&warning) {
            warnings.push(warning);
        }
    }

    /// Records the warnings in the metadata of a response.
    pub fn warn_of(&self, metadata: &tonic::metadata::MetadataMap) {
        let warnings = metadata.get_all("warning").iter().filter_map(|text| text.to_str().ok());
        warnings.for_each(|text| self.warn(text.to_owned()));
    }

    /// Prints a request that has been answered, if `-v` asks for that.
    pub fn log(&self, verb: &str, path: &str, code: i32, began: Instant) {
        if self.connection.verbosity >= REQUESTS_VERBOSITY {
            eprintln!("{verb} {path} {code} in {} ms", began.elapsed().as_millis());
        }
    }

    /// All resources that the server has: its own, and those of other API servers.
    ///
    /// # Errors
    /// If the server does not answer.
    pub async fn served(&self) -> anyhow::Result<Vec<Resource>> {
        let mut resources = self.client()?.resources().await?;
        let others = Box::pin(aggregated::discover(self, &resources)).await;
        resources.extend(self.aggregated.get_or_init(|| others).iter().cloned());
        Ok(resources)
    }

    /// Whether another API server has the resource. Its name can only have come from [`Self::served`].
    pub fn is_aggregated(&self, target: &Target) -> bool {
        let mut others = self.aggregated.get().into_iter().flatten();
        others.any(|other| other.group == target.group && other.version == target.version)
    }

    /// The built-in resources, and the custom ones of the server. Without a kubeconfig there is no server to ask.
    ///
    /// # Errors
    /// If the server does not answer.
    pub async fn resources(&self) -> anyhow::Result<Resources> {
        let ask = || async {
            let mut resources = Resources::default();
            if self.client().is_ok() {
                resources.add(self.served().await?.into_iter().filter(is_custom));
            }
            anyhow::Ok(resources)
        };
        self.resources.get_or_try_init(ask).await.cloned()
    }

    /// Waits until the server has a custom resource whose definition was just written.
    ///
    /// # Errors
    /// If that does not happen in time; says what the definition's conditions say.
    pub async fn wait_until_served(&self, info: &ResourceInfo) -> anyhow::Result<()> {
        let (client, deadline) = (self.client()?, tokio::time::Instant::now() + SERVED_MAX);
        loop {
            let resources = client.resources().await?;
            if resources.iter().any(|found| is_same(info, found) && found.version == info.resource.version) {
                return Ok(());
            }
            if tokio::time::Instant::now() >= deadline {
                break;
            }
            self.delay(SERVED_INTERVAL).await;
        }
        let name = format!("{}.{}", info.resource.plural, info.resource.group);
        let definition: CustomResourceDefinition = client.get("", &name).await?;
        let conditions = definition.status.unwrap_or_default().conditions.into_iter();
        let problems = conditions.filter(|condition| condition.status != condition::TRUE);
        let problems: Vec<String> =
            problems.map(|condition| format!("{}: {}", condition.reason, condition.message)).collect();
        bail!(
            "the CustomResourceDefinition {name:?} is still not being served after {SERVED_MAX:?}. {}",
            problems.join("; ")
        )
    }

    /// The client of the API.
    ///
    /// # Errors
    /// If the kubeconfig is missing or unusable.
    pub fn client(&self) -> anyhow::Result<Client> {
        Ok(Client::from_channel(self.channel()?.clone()).with_field_manager("stay"))
    }

    /// The client for logs, exec and port forwarding.
    ///
    /// # Errors
    /// As [`Self::client`].
    pub fn node_client(&self) -> anyhow::Result<NodeClient<Channel>> {
        Ok(NodeClient::new(self.node_channel()?.clone()))
    }

    /// The client for the images of nodes.
    ///
    /// # Errors
    /// As [`Self::client`].
    pub fn images_client(&self) -> anyhow::Result<ImagesClient<Channel>> {
        Ok(ImagesClient::new(self.node_channel()?.clone()))
    }

    /// The client for the volume directories of nodes.
    ///
    /// # Errors
    /// As [`Self::client`].
    pub fn volume_directories_client(&self) -> anyhow::Result<VolumeDirectoriesClient<Channel>> {
        Ok(VolumeDirectoriesClient::new(self.node_channel()?.clone()))
    }

    /// The client that renames volume directories.
    ///
    /// # Errors
    /// As [`Self::client`].
    pub fn volume_moves_client(&self) -> anyhow::Result<VolumeMovesClient<Channel>> {
        Ok(VolumeMovesClient::new(self.node_channel()?.clone()))
    }

    /// The client that tries the network from nodes and pods.
    ///
    /// # Errors
    /// As [`Self::client`].
    pub fn network_client(&self) -> anyhow::Result<NetworkClient<Channel>> {
        Ok(NetworkClient::new(self.node_channel()?.clone()))
    }

    /// What explanations read from.
    ///
    /// # Errors
    /// As [`Self::client`].
    pub fn diagnosis_source(&self) -> anyhow::Result<diagnosis::Source> {
        let (client, nodes, network) = (self.client()?, self.node_client()?, self.network_client()?);
        Ok(diagnosis::Source { client, nodes, network, checks_routes: true })
    }

    /// What health checks read from.
    ///
    /// # Errors
    /// As [`Self::client`].
    pub fn health_source(&self) -> anyhow::Result<health::Source> {
        let kubeconfig = kubeconfig::paths(self.connection()).into_iter().find(|path| path.exists());
        Ok(health::Source { channel: self.channel()?.clone(), config: self.config()?, kubeconfig, probes_disks: true })
    }

    /// Warns if a response of `NodeHistory` is incomplete.
    pub fn warn_if_partial(&self, skipped: &[proto::forestay::node::v1::SkippedNode], is_truncated: bool) {
        for node in skipped {
            self.warn(format!("node {} was skipped: {}", node.name, node.reason));
        }
        if is_truncated {
            self.warn("only the most recent results are shown: specify a name or selector to see others".to_owned());
        }
    }

    fn node_channel(&self) -> anyhow::Result<&Channel> {
        self.node_channel.get().map_or_else(|| self.channel(), Ok)
    }

    /// The connection for requests of the REST API.
    ///
    /// # Errors
    /// As [`Self::client`].
    pub fn rest_channel(&self) -> anyhow::Result<&Channel> {
        self.rest_channel.get().map_or_else(|| self.channel(), Ok)
    }

    /// The connection, which also carries requests of the REST API.
    ///
    /// # Errors
    /// As [`Self::client`].
    pub fn channel(&self) -> anyhow::Result<&Channel> {
        if let Some(channel) = self.channel.get() {
            return Ok(channel);
        }
        let channel = self.access()?.config.channel().context("cannot use the kubeconfig")?;
        Ok(self.channel.get_or_init(|| channel))
    }

    /// Servers and credentials, for connections to single masters.
    ///
    /// # Errors
    /// As [`Self::client`].
    pub fn config(&self) -> anyhow::Result<Config> {
        Ok(self.access()?.config.clone())
    }

    fn access(&self) -> anyhow::Result<&Access> {
        if let Some(access) = self.access.get() {
            return Ok(access);
        }
        let access = kubeconfig::load(&self.connection)?;
        access.warnings.iter().for_each(|warning| self.warn(warning.clone()));
        Ok(self.access.get_or_init(|| access))
    }

    /// The connection flags of the command line.
    pub fn connection(&self) -> &Connection {
        &self.connection
    }

    /// The namespace given on the command line.
    pub fn explicit_namespace(&self) -> Option<&str> {
        self.connection.namespace.as_deref()
    }

    /// The namespace of the command line, else of the context, else "default".
    pub fn namespace(&self) -> String {
        if let Some(namespace) = self.explicit_namespace() {
            return namespace.to_owned();
        }
        self.access().ok().and_then(|access| access.namespace.clone()).unwrap_or_else(|| "default".to_owned())
    }

    /// Names one object, or all of a resource where `name` is empty.
    pub fn target(&self, info: &ResourceInfo, name: &str) -> Target {
        target(info, &self.namespace(), name)
    }

    /// Waits before a retry.
    pub async fn delay(&self, delay: Duration) {
        if !self.skips_delays {
            tokio::time::sleep(delay).await;
        }
    }
}

fn is_custom(resource: &Resource) -> bool {
    schema().resource(&resource.group, &resource.plural).is_none()
}

/// Names one object; a cluster-scoped one has no namespace.
pub fn target(info: &ResourceInfo, namespace: &str, name: &str) -> Target {
    api_client::target_of(&info.resource, namespace, name)
}

pub fn write_options(dry_run: DryRun, field_manager: &str) -> api::WriteOptions {
    api::WriteOptions { dry_run: dry_run == DryRun::Server, field_manager: field_manager.to_owned() }
}

/// Whether the server answered that the object does not exist.
pub fn is_not_found(error: &anyhow::Error) -> bool {
    error.downcast_ref::<Error>().is_some_and(Error::is_not_found)
}

#[cfg(test)]
impl Session {
    /// A session with the fake API server.
    pub fn of_fake(fake: &client_testing::fake::FakeApi, connection: Connection) -> Self {
        let session = Self { skips_delays: true, ..Self::new(connection) };
        let endpoint = tonic::transport::Endpoint::from_shared(fake.address().to_owned()).unwrap();
        session.channel.get_or_init(|| endpoint.connect_lazy());
        session.access.get_or_init(Access::default);
        session
    }

    pub fn with_rest(self, address: Option<&String>) -> Self {
        if let Some(address) = address {
            let endpoint = tonic::transport::Endpoint::from_shared(address.clone()).unwrap();
            self.rest_channel.get_or_init(|| endpoint.connect_lazy());
        }
        self
    }

    pub fn with_node(self, address: &str) -> Self {
        let endpoint = tonic::transport::Endpoint::from_shared(address.to_owned()).unwrap();
        self.node_channel.get_or_init(|| endpoint.connect_lazy());
        self
    }
}

//! The connection of one command, opened on first use: some commands need no server.

use std::{
    cell::{OnceCell, RefCell},
    time::Duration,
};

use anyhow::{Context as _, bail};
use api_client::{Client, Config, Error, Target};
use proto::{
    Object,
    codec::{ResourceInfo, schema},
    forestay::{
        api::v1 as api,
        node::v1::{images_client::ImagesClient, network_client::NetworkClient, node_client::NodeClient},
    },
    k8s::{apiextensions::v1::CustomResourceDefinition, meta::v1::DeleteOptions},
    schema::Resource,
};
use tonic::transport::Channel;

use crate::{
    args::{Connection, DryRun},
    kubeconfig::{self, Access},
    resource::{Resources, is_same},
};

/// How long a new definition may take until its resource is served.
const SERVED_MAX: Duration = Duration::from_secs(30);
const SERVED_INTERVAL: Duration = Duration::from_millis(50);

pub struct Session {
    connection: Connection,
    access: OnceCell<Access>,
    channel: OnceCell<Channel>,
    /// For logs and exec, in tests; otherwise the API server forwards them to the nodes.
    node_channel: OnceCell<Channel>,
    /// Asked for once.
    resources: tokio::sync::OnceCell<Resources>,
    /// Warnings of the server about writes, without duplicates.
    warnings: RefCell<Vec<String>>,
    /// Tests do not wait between retries.
    skips_delays: bool,
}

impl Session {
    pub fn new(connection: Connection) -> Self {
        Self {
            connection,
            access: OnceCell::new(),
            channel: OnceCell::new(),
            node_channel: OnceCell::new(),
            resources: tokio::sync::OnceCell::new(),
            warnings: RefCell::default(),
            skips_delays: false,
        }
    }

    /// The server's warnings about all writes so far.
    pub fn warnings(&self) -> Vec<String> {
        self.warnings.borrow().clone()
    }

    /// Unwraps the answer to a write and collects its warnings.
    fn written(&self, response: tonic::Response<Object>) -> Object {
        let mut warnings = self.warnings.borrow_mut();
        for warning in response.metadata().get_all("warning").iter().filter_map(|text| text.to_str().ok()) {
            if !warnings.iter().any(|known| known == warning) {
                warnings.push(warning.to_owned());
            }
        }
        response.into_inner()
    }

    /// The built-in resources, and the custom ones of the server. Without a kubeconfig there is no server to ask.
    ///
    /// # Errors
    /// If the server does not answer.
    pub async fn resources(&self) -> anyhow::Result<Resources> {
        let ask = || async {
            let mut resources = Resources::default();
            if let Ok(client) = self.client() {
                resources.add(client.resources().await?.into_iter().filter(is_custom));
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
        let problems = conditions.filter(|condition| condition.status != "True");
        let problems: Vec<String> =
            problems.map(|condition| format!("{}: {}", condition.reason, condition.message)).collect();
        bail!("the CustomResourceDefinition {name:?} is not served after {SERVED_MAX:?}. {}", problems.join("; "))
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
        Ok(diagnosis::Source { client, nodes, network })
    }

    fn node_channel(&self) -> anyhow::Result<&Channel> {
        self.node_channel.get().map_or_else(|| self.channel(), Ok)
    }

    /// The connection, which also carries requests of the REST API.
    ///
    /// # Errors
    /// As [`Self::client`].
    pub fn channel(&self) -> anyhow::Result<&Channel> {
        if let Some(channel) = self.channel.get() {
            return Ok(channel);
        }
        let channel = self.access()?.config.channel().context("use the kubeconfig")?;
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

    pub async fn create(&self, target: Target, object: Object, options: api::WriteOptions) -> anyhow::Result<Object> {
        let request = api::CreateRequest { target: Some(target), object: Some(object), options: Some(options) };
        Ok(self.written(self.client()?.raw().create(request).await.map_err(Error::from)?))
    }

    pub async fn patch(
        &self,
        target: Target,
        kind: api::patch_request::Type,
        patch: Vec<u8>,
        options: api::WriteOptions,
    ) -> anyhow::Result<Object> {
        let (patch, options) = (patch.into(), Some(options));
        let request = api::PatchRequest { target: Some(target), r#type: kind.into(), patch, options, force: false };
        Ok(self.written(self.client()?.raw().patch(request).await.map_err(Error::from)?))
    }

    /// Server-side apply of a configuration in JSON or YAML.
    pub async fn apply(
        &self,
        target: Target,
        config: Vec<u8>,
        options: api::WriteOptions,
        force: bool,
    ) -> anyhow::Result<Object> {
        let (patch, options, kind) = (config.into(), Some(options), api::patch_request::Type::Apply);
        let request = api::PatchRequest { target: Some(target), r#type: kind.into(), patch, options, force };
        Ok(self.written(self.client()?.raw().patch(request).await.map_err(Error::from)?))
    }

    pub async fn update(&self, target: Target, object: Object, options: api::WriteOptions) -> anyhow::Result<Object> {
        let request = api::UpdateRequest { target: Some(target), object: Some(object), options: Some(options) };
        Ok(self.written(self.client()?.raw().update(request).await.map_err(Error::from)?))
    }

    /// Waits before a retry.
    pub async fn delay(&self, delay: Duration) {
        if !self.skips_delays {
            tokio::time::sleep(delay).await;
        }
    }

    pub async fn get(&self, target: Target) -> Result<Object, anyhow::Error> {
        Ok(self.client()?.get_object(target, api::View::Full).await?)
    }

    pub async fn delete(&self, target: Target, options: DeleteOptions) -> anyhow::Result<api::DeleteResponse> {
        Ok(self.client()?.delete_object(target, options).await?)
    }
}

fn is_custom(resource: &Resource) -> bool {
    schema().resource(&resource.group, &resource.plural).is_none()
}

/// Names one object; a cluster-scoped one has no namespace.
pub fn target(info: &ResourceInfo, namespace: &str, name: &str) -> Target {
    Target {
        group: info.resource.group.clone(),
        resource: info.resource.plural.clone(),
        namespace: if info.resource.namespaced { namespace.to_owned() } else { String::new() },
        name: name.to_owned(),
        subresource: String::new(),
        version: info.resource.version.clone(),
    }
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

    pub fn with_node(self, address: &str) -> Self {
        let endpoint = tonic::transport::Endpoint::from_shared(address.to_owned()).unwrap();
        self.node_channel.get_or_init(|| endpoint.connect_lazy());
        self
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn warnings_of_writes_are_kept_once() {
        let session = Session::new(Connection::default());
        for text in ["Job is only stored", "other", "other"] {
            let mut response = tonic::Response::new(Object::default());
            response.metadata_mut().append("warning", text.parse().unwrap());
            session.written(response);
        }
        assert_eq!(session.warnings(), ["Job is only stored", "other"]);
    }
}

//! [`Cluster`]: all that rules, policies and webhooks may read and call.

use std::sync::{Arc, LazyLock};

use apiserver_auth::authorization::Authorizer;
use apiserver_kinds::{Catalog, conversion};
use apiserver_outbound::{service_client::ServiceClients, webhook::metrics::WebhookMetrics};
use apiserver_request::{
    CUSTOM_ARM, GroupVersionKind,
    status_error::{Result, StatusError},
};
use apiserver_storage::{Objects, Staged, keys};
use prost::Message;
use proto::{
    Resource,
    codec::{ResourceInfo, schema},
    k8s::core::v1::Namespace,
};

use crate::{
    cache::AdmissionCache,
    versions::{VersionConverter, has_webhook},
};

/// The cluster as admission sees it.
pub struct Cluster {
    pub cache: Arc<AdmissionCache>,
    pub objects: Objects,
    pub catalog: Arc<Catalog>,
    pub authorizer: Arc<Authorizer>,
    pub service_clients: Arc<ServiceClients>,
    pub metrics: Arc<WebhookMetrics>,
    /// For DefaultTolerationSeconds.
    pub lost_node_seconds: i64,
    /// Whether DenyServiceExternalIPs is on.
    pub denies_external_ips: bool,
    /// The names of rules that are turned off.
    pub disabled_rules: Vec<String>,
}

impl Cluster {
    /// A namespace.
    ///
    /// # Errors
    /// 404.
    pub async fn namespace(&self, staged: &Staged, name: &str) -> Result<Arc<Namespace>> {
        if let Some(found) = self.cache.namespace(name) {
            return Ok(found);
        }
        // The cache may be behind the store.
        let info = schema().resource(Namespace::GROUP, Namespace::PLURAL).ok_or_else(StatusError::unknown_resource)?;
        let entry = self.objects.get_with_staged(staged, &keys::object(info, "", name)).await?;
        let entry = entry.ok_or_else(|| StatusError::not_found(info, name))?;
        Namespace::decode(entry.raw).map(Arc::new).map_err(StatusError::internal)
    }

    /// The other versions in which a resource is served.
    pub(crate) fn equivalents(&self, resource: &'static ResourceInfo) -> Vec<&'static ResourceInfo> {
        if resource.arm == CUSTOM_ARM {
            let definition = self.catalog.definition(&resource.resource.group, &resource.resource.plural);
            let versions = definition.iter().flat_map(|definition| definition.served()).map(|found| found.info);
            return versions.filter(|other| !std::ptr::eq(*other, resource)).collect();
        }
        static CONVERTED: LazyLock<Vec<&ResourceInfo>> =
            LazyLock::new(|| schema().resources().iter().filter(|info| conversion::of(info).is_some()).collect());
        let stored = |info: &ResourceInfo| conversion::of(info).map_or(info.arm, |found| found.storage_arm());
        let storage = stored(resource);
        let own = CONVERTED.iter().copied().filter(|other| stored(other) == storage).collect::<Vec<_>>();
        if own.is_empty() {
            return own;
        }
        let whole = schema().resources().iter().filter(|info| info.arm == storage);
        own.into_iter().chain(whole).filter(|other| !std::ptr::eq(*other, resource)).collect()
    }

    pub fn version_converter(&self) -> VersionConverter {
        VersionConverter { clients: self.service_clients.clone(), metrics: self.metrics.clone() }
    }

    /// An encoded custom object in another version.
    pub(crate) async fn custom_in_version(
        &self,
        raw: Vec<u8>,
        own: &'static ResourceInfo,
        desired: &'static ResourceInfo,
    ) -> Result<Vec<u8>> {
        let registered = self.catalog.of(desired).filter(|_| !std::ptr::eq(own, desired));
        let Some(registered) = registered.filter(|registered| has_webhook(registered)) else { return Ok(raw) };
        let (own, desired) = (GroupVersionKind::of(own), GroupVersionKind::of(desired));
        let converter = self.version_converter();
        let converted =
            converter.convert(&registered, vec![(own.api_version, &raw.into())], desired.api_version).await?;
        Ok(converted.first().map(|raw| raw.to_vec()).unwrap_or_default())
    }
}

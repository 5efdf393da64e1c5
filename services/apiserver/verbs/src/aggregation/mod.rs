//! API aggregation: versions of API groups that other API servers in the cluster serve, as APIServices say.
//!
//! `http/proxy/aggregated.rs` passes requests on to them. This module knows these servers, and this server's certificate for
//! them ([`front_proxy`]). `controllers::api_services` checks them, and has their [`documents`] read.

pub(crate) mod authority;
pub mod discovery;
pub mod documents;
pub mod front_proxy;
pub(crate) mod priorities;
mod read;
mod validation;

use std::{
    collections::BTreeMap,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
};

use apiserver_outbound::service_client::{Location, ServerAddress, ServiceClient, ServiceClients};
use apiserver_request::{
    state::RequestState,
    status_error::{Result, StatusError},
};
use apiserver_storage::{Event, Objects, keys};
use objects::{condition, label::SERVICE_NAME};
use parking_lot::RwLock;
use process_runtime::tls::Identity;
use prost::Message;
use proto::{
    Kind, Resource,
    codec::schema,
    k8s::{
        apiextensions::v1::CustomResourceDefinition,
        apiregistration::v1::{ApiService, ApiServiceSpec},
        core::v1::Service,
        discovery::v1::EndpointSlice,
    },
};
use tokio::sync::Notify;
use tracing::warn;

pub use self::authority::{FrontProxyAuthority, FrontProxyStep};
use self::documents::Documents;

/// The group of APIServices themselves. No other server serves it.
pub(crate) const OWN_GROUP: &str = "apiregistration.k8s.io";
pub(crate) const HTTPS: u16 = 443;

/// All APIServices, and the servers behind them.
pub struct Aggregation {
    service_clients: Arc<ServiceClients>,
    pub services: RwLock<BTreeMap<String, Arc<ApiService>>>,
    apis: RwLock<Vec<Arc<AggregatedApi>>>,
    /// This server's certificate.
    pub(crate) front_proxy: RwLock<Option<Arc<Identity>>>,
    /// Held from reading the authorities until they are published, so that older ones never replace newer ones.
    pub(crate) publishing: tokio::sync::Mutex<()>,
    /// An APIService or the own resources have changed.
    pub changed: Notify,
}

/// A version of an API group that another server serves.
pub struct AggregatedApi {
    /// "v1beta1.metrics.k8s.io"
    pub name: String,
    pub spec: ApiServiceSpec,
    pub is_available: AtomicBool,
    /// With the certificate that it shows.
    client: RwLock<Option<(Arc<Identity>, ServiceClient)>>,
    documents: RwLock<Documents>,
    /// Its Service or the Service's endpoints have changed.
    pub changed: Notify,
}

impl Aggregation {
    pub fn new(service_clients: Arc<ServiceClients>) -> Self {
        let (services, apis, front_proxy, publishing, changed) = Default::default();
        Self { service_clients, services, apis, front_proxy, publishing, changed }
    }

    /// Reads all APIServices.
    ///
    /// # Errors
    /// If the store cannot be read.
    pub async fn load(&self, objects: &Objects, revision: u64) -> Result<()> {
        let info =
            schema().resource(ApiService::GROUP, ApiService::PLURAL).ok_or_else(StatusError::unknown_resource)?;
        let (prefix, mut found) = (keys::resource_prefix(info), BTreeMap::new());
        let add = |entry: &apiserver_storage::Entry| {
            if let Some(object) = decoded(&entry.key[prefix.len()..], &entry.raw) {
                found.insert(object.meta().name.clone(), object);
            }
        };
        objects.for_each(&prefix, i64::try_from(revision).unwrap_or(0), add).await?;
        let known: Vec<String> = self.services.read().keys().cloned().collect();
        known.iter().filter(|name| !found.contains_key(*name)).for_each(|name| self.remove(name));
        for (name, object) in found {
            self.set(&name, object);
        }
        Ok(())
    }

    /// Applies a change from the watch cache.
    pub fn observe(&self, event: &Event) {
        match event.resource.arm {
            ApiService::ARM => match event.object() {
                Some(object) => {
                    if let Some(object) = decoded(&event.name, &object.raw) {
                        self.set(&event.name, object);
                    }
                }
                None if event.is_deletion() => self.remove(&event.name),
                None => {}
            },
            CustomResourceDefinition::ARM => self.changed.notify_one(),
            Service::ARM => self.check_service(&event.namespace, &event.name),
            EndpointSlice::ARM if !self.apis.read().is_empty() => {
                let services = [event.previous_labels(), event.labels()].map(|labels| labels.get(SERVICE_NAME));
                services.into_iter().flatten().for_each(|service| self.check_service(&event.namespace, service));
            }
            _ => {}
        }
    }

    /// Checks the servers behind a Service at once.
    fn check_service(&self, namespace: &str, name: &str) {
        let is_behind = |api: &&Arc<AggregatedApi>| {
            api.spec.service.as_ref().is_some_and(|service| service.namespace == namespace && service.name == name)
        };
        self.apis.read().iter().filter(is_behind).for_each(|api| api.changed.notify_one());
    }

    fn set(&self, name: &str, object: ApiService) {
        let spec = object.spec.clone().unwrap_or_default();
        let conditions = object.status.as_ref().map_or(&[][..], |status| &status.conditions);
        let is_available = condition::is_true(conditions, condition::AVAILABLE);
        let is_aggregated = spec.service.is_some() && !spec.group.is_empty() && spec.group != OWN_GROUP;
        self.services.write().insert(name.to_owned(), Arc::new(object));
        let mut apis = self.apis.write();
        let known = apis.iter().position(|api| api.name == name);
        match known.filter(|at| is_aggregated && apis[*at].spec == spec) {
            Some(at) => apis[at].is_available.store(is_available, Ordering::Relaxed),
            None => {
                known.map(|at| apis.remove(at));
                if is_aggregated {
                    apis.push(Arc::new(AggregatedApi::new(name, spec, is_available)));
                }
            }
        }
        drop(apis);
        self.changed.notify_one();
    }

    fn remove(&self, name: &str) {
        self.services.write().remove(name);
        self.apis.write().retain(|api| api.name != name);
        self.changed.notify_one();
    }

    /// The other server that serves a version of a group, if there is one.
    pub fn find(&self, group: &str, version: &str) -> Option<Arc<AggregatedApi>> {
        let apis = self.apis.read();
        apis.iter().find(|api| api.spec.group == group && api.spec.version == version).cloned()
    }

    /// The other server that serves a path: one below `/apis/GROUP/VERSION`, or the OpenAPI document of that version.
    pub fn find_by_path(&self, path: &str) -> Option<Arc<AggregatedApi>> {
        if self.apis.read().is_empty() {
            return None;
        }
        let path = path.strip_prefix("/openapi/v3").unwrap_or(path);
        let mut segments = path.strip_prefix("/apis/")?.split('/');
        let (group, version) = (segments.next()?, segments.next()?);
        self.find(group, version)
    }

    /// All versions of groups that other servers serve.
    pub(crate) fn apis(&self) -> Vec<Arc<AggregatedApi>> {
        self.apis.read().clone()
    }

    pub fn service(&self, name: &str) -> Option<Arc<ApiService>> {
        self.services.read().get(name).cloned()
    }
}

fn decoded(name: &str, raw: &[u8]) -> Option<ApiService> {
    let decoded = ApiService::decode(raw);
    decoded.inspect_err(|error| warn!(name, %error, "cannot decode an APIService, ignoring it")).ok()
}

impl AggregatedApi {
    fn new(name: &str, spec: ApiServiceSpec, is_available: bool) -> Self {
        Self {
            name: name.to_owned(),
            spec,
            is_available: AtomicBool::new(is_available),
            client: RwLock::default(),
            documents: RwLock::default(),
            changed: Notify::new(),
        }
    }

    pub fn is_available(&self) -> bool {
        self.is_available.load(Ordering::Relaxed)
    }

    /// What the server says that it serves.
    pub(crate) fn documents(&self) -> Documents {
        self.documents.read().clone()
    }

    /// "/apis/metrics.k8s.io/v1beta1"
    pub fn path(&self) -> String {
        format!("/apis/{}/{}", self.spec.group, self.spec.version)
    }

    /// The client for this server. It shows the certificate of the front proxy.
    ///
    /// # Errors
    /// 500 if the caBundle is invalid, 503 while this server has no certificate yet.
    pub fn client(&self, aggregation: &Aggregation) -> Result<ServiceClient> {
        let front_proxy = aggregation.front_proxy.read().clone();
        let front_proxy = front_proxy.ok_or_else(|| StatusError::unavailable("this server is starting: try again"))?;
        // Servers verify the certificate at each request, so a new one needs new connections.
        if let Some((shown, client)) = &*self.client.read()
            && Arc::ptr_eq(shown, &front_proxy)
        {
            return Ok(client.clone());
        }
        let client = aggregation.service_clients.client_as(&self.address(), Some(front_proxy.as_ref()));
        let client = client.map_err(|error| StatusError::internal(format!("APIService {}: {error:#}", self.name)))?;
        *self.client.write() = Some((front_proxy, client.clone()));
        Ok(client)
    }

    /// Waits for a response of this server. If it is slow, `request` gives up its seat.
    ///
    /// # Errors
    /// Returns 429 if too many requests are waiting for this server.
    pub async fn wait_for<T>(
        &self,
        aggregation: &Aggregation,
        request: Option<&RequestState>,
        response: impl Future<Output = T>,
    ) -> Result<T> {
        aggregation.service_clients.slow_calls.limit(format!("APIService {}", self.name), request, response).await
    }

    pub(crate) fn address(&self) -> ServerAddress {
        let service = self.spec.service.clone().unwrap_or_default();
        let port = service.port.and_then(|port| u16::try_from(port).ok()).unwrap_or(HTTPS);
        ServerAddress {
            location: Location::Service { namespace: service.namespace, name: service.name, port },
            ca_bundle: self.spec.ca_bundle.clone().into(),
            skips_verification: self.spec.insecure_skip_tls_verify,
        }
    }
}

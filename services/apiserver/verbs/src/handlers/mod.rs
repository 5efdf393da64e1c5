//! The API's verbs, one file each. REST and gRPC call the same functions, for every kind.
//!
//! A verb authorizes the request first. A write then passes admission, the defaults and validation of its kind, and one
//! transaction in the store.

mod access_review;
mod allocation;
pub mod apply;
mod authentication;
mod bind;
mod component;
pub mod connect;
pub mod cost;
mod create;
mod delete;
mod evict;
mod fencing;
mod field_numbers;
mod first_entry;
pub mod guaranteed_update;
mod json_body;
mod node_pods;
mod owner_references;
pub(crate) mod ownership;
pub mod patch;
mod patched;
pub(crate) mod pod_part;
mod pod_view;
pub mod proxy;
pub mod read;
mod renewal;
mod replica_owners;
mod replicas;
mod resource_metrics;
mod review;
mod scale;
pub(crate) mod stored;
mod subresource;
mod token_request;
mod token_review;
pub mod transaction;
mod unknown_fields;
mod update;
pub mod watch;
pub mod watch_failure;

use std::{
    net::{IpAddr, SocketAddr},
    sync::Arc,
};

use apiserver_admission::{Admission, cluster::Cluster, rule::Attempt};
use apiserver_auth::{
    attributes::{Attributes, Decision},
    authentication::Authentication,
    authorization::Authorizer,
};
use apiserver_kinds::{AnyObject, Catalog, Draft, RegisteredResource, Settings};
use apiserver_outbound::{
    backends::Backends, kubelet_client::KubeletClients, kubelet_stats::KubeletStats, service_client::ServiceClients,
};
use apiserver_request::{
    CUSTOM_ARM, GroupVersionKind, RequestContext, Selection, Target,
    state::RequestState,
    status_error::{Result, StatusError},
    verbs::Verb,
};
use apiserver_storage::{Objects, ResourceLookup, Store, TtlLeases, WatchCache};
use futures::future::BoxFuture;
use objects::selector::{Fields, Labels};
use process_runtime::{clock::Clock, shutdown::Shutdown};
use proto::{
    codec::ResourceInfo,
    k8s::core::v1::{PersistentVolumeClaim, Secret},
};
use tokio_util::task::TaskTracker;

use self::replica_owners::ReplicaOwners;
use crate::{ApiOptions, aggregation::Aggregation, history_growth::Growth, metrics::ApiMetrics};

/// The API on top of one store.
pub struct Api {
    pub objects: Objects,
    pub watch_cache: Arc<WatchCache>,
    /// The unreadable objects that the caches of admission and authorization lack.
    pub(crate) skipped: Arc<apiserver_storage::Skipped>,
    pub catalog: Arc<Catalog>,
    pub(crate) authorizer: Arc<Authorizer>,
    pub admission: Admission,
    ttl_leases: TtlLeases,
    replica_owners: ReplicaOwners,
    pub(crate) history_growth: Growth,
    pub connections: Connections,
    pub aggregation: Aggregation,
    pub metrics: ApiMetrics,
    pub authentication: Authentication,
    pub options: ApiOptions,
    /// Where other machines reach this server now.
    pub(crate) advertised: tokio::sync::watch::Sender<Option<SocketAddr>>,
    pub clock: Arc<dyn Clock>,
    pub shutdown: Shutdown,
}

/// The ways to other servers.
pub struct Connections {
    /// Kubelets, pods and Services.
    pub backends: Backends,
    /// Clients of webhooks and aggregated API servers.
    pub service_clients: Arc<ServiceClients>,
    kubelet_stats: KubeletStats,
    /// Running exec and attach sessions. Their connections were upgraded, so the HTTP server does not wait for them.
    pub exec_sessions: TaskTracker,
}

impl Api {
    pub fn new(options: ApiOptions, store: Arc<dyn Store>, clock: Arc<dyn Clock>) -> Self {
        let objects = Objects::new(store.clone());
        let catalog = Arc::new(Catalog::new(Settings::from(&options)));
        let metrics = ApiMetrics::default();
        let advertised = tokio::sync::watch::Sender::new(options.advertise.map(SocketAddr::from));
        let kubelets = Arc::new(KubeletClients::new(options.kubelets.clone(), advertised.subscribe()));
        let backends = Backends { objects: objects.clone(), kubelets };
        let service_clients = Arc::new(ServiceClients::new(backends.clone()));
        let authorizer = Arc::new(Authorizer::new(options.authorization_modes.clone(), metrics.webhooks.clone()));
        let admission = Admission::new(Cluster {
            cache: Arc::default(),
            objects: objects.clone(),
            catalog: catalog.clone(),
            authorizer: authorizer.clone(),
            service_clients: service_clients.clone(),
            metrics: Arc::new(metrics.webhooks.clone()),
            lost_node_seconds: options.lost_node_seconds,
            denies_external_ips: options.denies_external_ips,
            disabled_rules: options.disabled_admission_plugins.clone(),
        });
        Self {
            authentication: Authentication::new(options.authentication.clone(), objects.clone(), clock.clone()),
            objects,
            skipped: Arc::new(apiserver_storage::Skipped::new(crate::dispensable::is_dispensable)),
            watch_cache: Arc::new(WatchCache::new(store, resource_lookup(catalog.clone()))),
            catalog,
            authorizer,
            admission,
            ttl_leases: TtlLeases::default(),
            replica_owners: ReplicaOwners::default(),
            history_growth: Growth::default(),
            aggregation: Aggregation::new(service_clients.clone()),
            connections: Connections {
                backends,
                service_clients,
                kubelet_stats: KubeletStats::default(),
                exec_sessions: TaskTracker::new(),
            },
            metrics,
            options,
            advertised,
            clock,
            shutdown: Shutdown::new(),
        }
    }

    /// Replaces the address of [`ApiOptions::advertise`], when the machine has got another one.
    pub fn advertise(&self, ip: IpAddr) {
        let moved = self.options.advertise.map(|(_, port)| SocketAddr::new(ip, port));
        self.advertised.send_if_modified(|advertised| std::mem::replace(advertised, moved) != moved);
    }

    /// All resources for discovery.
    pub fn resources(&self) -> impl Iterator<Item = &'static ResourceInfo> + use<> {
        self.catalog.served().into_iter()
    }

    /// Finds a resource by group ("" for core) and plural, in its newest version.
    pub fn find(&self, group: &str, plural: &str) -> Option<&'static ResourceInfo> {
        self.resource(group, "", plural)
    }

    /// Finds a resource by group, version ("" for the newest) and plural.
    pub fn resource(&self, group: &str, version: &str, plural: &str) -> Option<&'static ResourceInfo> {
        self.catalog.resource(group, version, plural)
    }

    /// Finds the resource of an object.
    pub fn resource_of(&self, object: &proto::Object) -> Option<&'static ResourceInfo> {
        if object.arm == CUSTOM_ARM {
            return self.catalog.custom().by_kind(&object.api_version, &object.kind);
        }
        proto::codec::schema().resources().iter().find(|info| info.arm == object.arm)
    }

    /// The kind that is read and written at a subresource. Most subresources use the kind of their object.
    pub fn kind_of(&self, resource: &'static ResourceInfo, subresource: &str) -> Option<GroupVersionKind> {
        if subresource.is_empty() {
            return Some(GroupVersionKind::of(resource));
        }
        let found = resource.resource.subresources.iter().find(|found| found.name == subresource)?;
        if subresource == "binding" {
            let binding = proto::ARMS.iter().find(|(.., kind)| *kind == "Binding");
            return binding.and_then(|(arm, ..)| GroupVersionKind::by_field_number(*arm));
        }
        if found.kind.is_empty() {
            return Some(GroupVersionKind::of(resource));
        }
        let api_version =
            if found.group.is_empty() { found.version.clone() } else { format!("{}/{}", found.group, found.version) };
        let arm = proto::ARMS.iter().find(|(_, _, version, kind)| *version == api_version && *kind == found.kind)?;
        GroupVersionKind::by_field_number(arm.0)
    }

    /// Readiness: whether the store answers.
    ///
    /// # Errors
    /// 503 or 504, with the store's error.
    pub async fn check_store(&self) -> Result<()> {
        self.objects.revision().await.map(drop)
    }

    /// All metrics in Prometheus' text format.
    pub fn metrics_text(&self) -> String {
        self.metrics.scrape(self.watch_cache.index(), &self.aggregation) + &(self.options.other_metrics)()
    }

    /// Seconds since 1970, by the server's clock.
    pub fn now_seconds(&self) -> i64 {
        self.clock.now().as_second()
    }

    pub fn now(&self) -> proto::k8s::meta::v1::Time {
        proto::k8s::meta::v1::Time { seconds: self.now_seconds(), nanos: 0 }
    }

    /// A write, for the built-in admission rules.
    fn attempt<'a>(
        &'a self,
        state: &'a RequestState,
        verb: Verb,
        target: Target<'a>,
        registered: &RegisteredResource,
        old: Option<&'a dyn AnyObject>,
    ) -> Attempt<'a> {
        let (cluster, info) = (&*self.admission.cluster, registered.info);
        Attempt { cluster, state, verb, target, info, old, now: self.now(), is_reinvoked: false }
    }

    /// Gives a Secret of a service account its token.
    async fn fill_token(&self, draft: &mut Draft) -> Result<()> {
        if draft.object().as_kind::<Secret>().is_none() {
            return Ok(());
        }
        Box::pin(self.authentication.fill_token_secret(draft.object_mut())).await
    }

    /// Checks that a claim may restore the volume that it names. The future is boxed so that other writes do not carry its size.
    async fn authorize_claim(&self, state: &RequestState, new: &Draft, old: Option<&dyn AnyObject>) -> Result<()> {
        if new.object().as_kind::<PersistentVolumeClaim>().is_none() {
            return Ok(());
        }
        Box::pin(self.authorize_volume_takeover(state, new.object(), old)).await
    }

    fn registered(&self, target: &Target<'_>) -> Result<Arc<RegisteredResource>> {
        let part = self.catalog.part(target.resource, target.subresource);
        let registered = part.or_else(|| self.catalog.of(target.resource)).ok_or_else(|| {
            if target.resource.arm == CUSTOM_ARM {
                // Its definition was removed since the path was read.
                return StatusError::unknown_resource();
            }
            // Reviews, bindings and component statuses are not stored, and have fewer verbs.
            StatusError::method_not_supported(target.resource, "this request")
        })?;
        if registered.info.resource.namespaced && target.namespace.is_empty() && !target.name.is_empty() {
            return Err(StatusError::bad_request(format!(
                "{} is a namespaced resource: specify a namespace in the request",
                registered.info.resource.plural
            )));
        }
        Ok(registered)
    }

    /// Authorizes a request for a non-resource path: health, version, discovery, OpenAPI.
    ///
    /// # Errors
    /// 403.
    pub async fn authorize_path(&self, context: &RequestContext, verb: &str, path: &str) -> Result<()> {
        self.authorizer.authorize_path(context, verb, path).await
    }

    /// Authorizes any attributes, such as the verb `impersonate`.
    ///
    /// # Errors
    /// 403.
    pub fn authorize_attributes<'a>(
        &'a self,
        context: &'a RequestContext,
        attributes: &'a Attributes<'a>,
    ) -> BoxFuture<'a, Result<()>> {
        Box::pin(async move { self.authorizer.authorize(context, attributes).await.map(drop) })
    }

    /// Authorizes a request, and stores the deferred heartbeats that it could notice.
    pub fn authorize<'a>(
        &'a self,
        context: &'a RequestContext,
        verb: Verb,
        target: &'a Target<'a>,
    ) -> BoxFuture<'a, Result<Decision>> {
        Box::pin(self.authorize_unboxed(context, verb, target))
    }

    /// [`Self::authorize`] for the most frequent requests.
    async fn authorize_unboxed(&self, context: &RequestContext, verb: Verb, target: &Target<'_>) -> Result<Decision> {
        let attributes = Attributes::of(verb, target);
        let decision = self.authorizer.authorize(context, &attributes).await?;
        self.options.heartbeats.before_request(&self.objects, &context.user, &attributes).await;
        Ok(decision)
    }

    /// Authorizes a request for several objects. One that selects an object by name needs a right to that object alone.
    pub async fn authorize_selection(
        &self,
        context: &RequestContext,
        verb: Verb,
        target: &Target<'_>,
        selection: &Selection,
    ) -> Result<()> {
        let fields = Fields::parse(&selection.fields).unwrap_or_default();
        let labels = Labels::parse(&selection.labels).unwrap_or_default();
        let mut attributes =
            Attributes { fields: Some(&fields), labels: Some(&labels), ..Attributes::of(verb, target) };
        if attributes.name.is_empty() && verb != Verb::DeleteCollection {
            attributes.name = fields.required("metadata.name").unwrap_or_default();
        }
        self.authorize_attributes(context, &attributes).await?;
        self.options.heartbeats.before_request(&self.objects, &context.user, &attributes).await;
        Ok(())
    }

    /// Authorizes a request by its target alone, before its body is read. The verb itself checks the object, too.
    ///
    /// # Errors
    /// 403.
    pub async fn authorize_early(&self, context: &RequestContext, verb: Verb, target: &Target<'_>) -> Result<()> {
        self.authorize_unboxed(context, verb, target).await.map(drop)
    }
}

/// Finds a stored resource by group and plural, for the watch cache.
fn resource_lookup(catalog: Arc<Catalog>) -> ResourceLookup {
    Arc::new(move |group, plural| catalog.find(group, plural).map(|registered| registered.info))
}

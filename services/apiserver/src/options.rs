//! Configuration of an apiserver.

use std::{net::IpAddr, ops::RangeInclusive, sync::Arc, time::Duration};

use apiserver_auth::{authentication::AuthenticationOptions, authorization::Mode};
use apiserver_verbs::{ApiOptions, Heartbeats};
use objects::ip_family::Cidrs;
use process_runtime::tls::ClientTls;

use crate::audit::AuditLog;

/// Configuration of an apiserver.
#[derive(Clone, Debug)]
pub struct Options {
    /// The range of cluster IPs, with a network of each IP family that Services can have. The `kubernetes` Service has the
    /// first address of the first.
    pub service_cidr: Cidrs,
    /// The cluster IP of the `kube-dns` Service; without it the Service is not created. Every node serves DNS there.
    pub cluster_dns: Option<IpAddr>,
    /// The range of node ports.
    pub node_ports: RangeInclusive<u16>,
    /// This apiserver's endpoint in the `kubernetes` Service. A loopback address is not added to it.
    pub advertise: Option<(IpAddr, u16)>,
    /// How often the store is compacted. The history of one interval is kept.
    pub compaction_interval: Duration,
    /// Heartbeats that are kept in memory; by default none are.
    pub heartbeats: Arc<Heartbeats>,
    pub history: crate::HistoryOptions,
    /// Whether a garbage collector runs. It removes the finalizers of foreground and orphan deletion; without one, all
    /// deletions are background deletions.
    pub garbage_collection: bool,
    /// Default toleration of the taints not-ready and unreachable, in seconds.
    pub lost_node_seconds: i64,
    /// The client certificate for kubelets; without it logs, exec and port-forward fail.
    pub kubelets: Option<ClientTls>,
    /// The authority of clients' certificates, in PEM. Aggregated API servers find it in a ConfigMap.
    pub client_ca_pem: Option<String>,
    pub authentication: AuthenticationOptions,
    /// Who decides what users may do, in this order.
    pub authorization_modes: Vec<Mode>,
    /// Whether a new cluster gets the StorageClass `standard`.
    pub default_storage_class: bool,
    /// The admission rule DenyServiceExternalIPs: Services get no new `externalIPs`.
    pub denies_external_ips: bool,
    /// Some of [`crate::OPTIONAL_ADMISSION_PLUGINS`].
    pub disabled_admission_plugins: Vec<String>,
    /// Requests that may run at once. Priority levels share them and [`Options::mutating_requests_max`].
    pub requests_max: u32,
    pub mutating_requests_max: u32,
    pub audit: Option<AuditLog>,
    /// Metrics of other parts of this process, in Prometheus' text format.
    pub other_metrics: fn() -> String,
}

impl Default for Options {
    fn default() -> Self {
        let api = ApiOptions::default();
        Self {
            service_cidr: api.service_cidr,
            cluster_dns: api.cluster_dns,
            node_ports: api.node_ports,
            advertise: api.advertise,
            compaction_interval: api.compaction_interval,
            heartbeats: api.heartbeats,
            history: api.history,
            garbage_collection: api.garbage_collection,
            lost_node_seconds: api.lost_node_seconds,
            kubelets: api.kubelets,
            client_ca_pem: api.client_ca_pem,
            authentication: api.authentication,
            authorization_modes: api.authorization_modes,
            default_storage_class: api.default_storage_class,
            denies_external_ips: api.denies_external_ips,
            disabled_admission_plugins: api.disabled_admission_plugins,
            other_metrics: api.other_metrics,
            requests_max: 400,
            mutating_requests_max: 200,
            audit: None,
        }
    }
}

impl From<Options> for ApiOptions {
    fn from(options: Options) -> Self {
        Self {
            service_cidr: options.service_cidr,
            cluster_dns: options.cluster_dns,
            node_ports: options.node_ports,
            advertise: options.advertise,
            compaction_interval: options.compaction_interval,
            heartbeats: options.heartbeats.clone(),
            history: options.history,
            garbage_collection: options.garbage_collection,
            lost_node_seconds: options.lost_node_seconds,
            kubelets: options.kubelets,
            client_ca_pem: options.client_ca_pem,
            authentication: options.authentication,
            authorization_modes: options.authorization_modes,
            default_storage_class: options.default_storage_class,
            denies_external_ips: options.denies_external_ips,
            disabled_admission_plugins: options.disabled_admission_plugins,
            other_metrics: options.other_metrics,
        }
    }
}

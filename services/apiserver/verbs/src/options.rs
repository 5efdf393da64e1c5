//! What the verbs and their controllers need of the configuration.

use std::{net::IpAddr, ops::RangeInclusive, sync::Arc, time::Duration};

use apiserver_auth::{
    authentication::AuthenticationOptions,
    authorization::{DEFAULT_MODES, Mode},
};
use apiserver_kinds::Settings;
use ipnet::Ipv4Net;
use objects::ip_family::{Cidrs, nth_address};
use process_runtime::tls::ClientTls;

use crate::heartbeats::Heartbeats;

/// Configuration of an `Api`.
#[derive(Clone, Debug)]
pub struct ApiOptions {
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
    pub history: HistoryOptions,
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
    /// Whether the cluster gets the built-in StorageClasses.
    pub default_storage_class: bool,
    /// The admission rule DenyServiceExternalIPs: Services get no new `externalIPs`.
    pub denies_external_ips: bool,
    /// Some of [`apiserver_admission::rules::OPTIONAL`].
    pub disabled_admission_plugins: Vec<String>,
    /// Metrics of other parts of this process, in Prometheus' text format.
    pub other_metrics: fn() -> String,
}

impl Default for ApiOptions {
    fn default() -> Self {
        Self {
            service_cidr: Ipv4Net::new_assert([10, 96, 0, 0].into(), 16).into(),
            cluster_dns: None,
            node_ports: 30000..=32767,
            advertise: None,
            compaction_interval: Duration::from_secs(300),
            heartbeats: Arc::default(),
            history: HistoryOptions::default(),
            garbage_collection: false,
            lost_node_seconds: 300,
            kubelets: None,
            client_ca_pem: None,
            authentication: AuthenticationOptions::default(),
            authorization_modes: DEFAULT_MODES.to_vec(),
            default_storage_class: true,
            denies_external_ips: false,
            disabled_admission_plugins: Vec::new(),
            other_metrics: String::new,
        }
    }
}

impl ApiOptions {
    /// The cluster IP of the `kubernetes` Service.
    pub(crate) fn first_service_address(&self) -> IpAddr {
        let range = self.service_cidr.first();
        nth_address(range, 1).unwrap_or(range.network())
    }
}

impl From<&ApiOptions> for Settings {
    fn from(options: &ApiOptions) -> Self {
        Self {
            node_ports: options.node_ports.clone(),
            lost_node_seconds: options.lost_node_seconds,
            families: options.service_cidr.families().collect(),
        }
    }
}

#[derive(Clone, Copy, Debug)]
pub struct HistoryOptions {
    /// Zero: nothing is recorded, and what there is goes.
    pub retention: Duration,
    pub bytes_max: u64,
    /// Only while Secrets are encrypted.
    pub keeps_secret_values: bool,
}

impl Default for HistoryOptions {
    fn default() -> Self {
        Self { retention: Duration::from_hours(30 * 24), bytes_max: 64 << 20, keeps_secret_values: false }
    }
}

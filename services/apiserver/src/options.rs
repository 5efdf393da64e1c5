//! Configuration of an apiserver.

use std::{net::IpAddr, ops::RangeInclusive, time::Duration};

use apiserver_auth::{
    authentication::AuthenticationOptions,
    authorization::{DEFAULT_MODES, Mode},
};
use apiserver_kinds::Settings;
use ipnet::Ipv4Net;
use objects::ip_family::{Cidrs, nth_address};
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
    /// The admission rule DenyServiceExternalIPs: Services get no new `externalIPs`.
    pub denies_external_ips: bool,
    /// Requests that may run at once. Priority levels share them and [`Options::mutating_requests_max`].
    pub requests_max: u32,
    pub mutating_requests_max: u32,
    pub audit: Option<AuditLog>,
    /// Metrics of other parts of this process, in Prometheus' text format.
    pub other_metrics: fn() -> String,
}

impl Default for Options {
    fn default() -> Self {
        Self {
            service_cidr: Ipv4Net::new_assert([10, 96, 0, 0].into(), 16).into(),
            cluster_dns: None,
            node_ports: 30000..=32767,
            advertise: None,
            compaction_interval: Duration::from_secs(300),
            garbage_collection: false,
            lost_node_seconds: 300,
            kubelets: None,
            client_ca_pem: None,
            authentication: AuthenticationOptions::default(),
            authorization_modes: DEFAULT_MODES.to_vec(),
            denies_external_ips: false,
            requests_max: 400,
            mutating_requests_max: 200,
            audit: None,
            other_metrics: String::new,
        }
    }
}

impl Options {
    /// The cluster IP of the `kubernetes` Service.
    pub fn first_service_address(&self) -> IpAddr {
        let range = self.service_cidr.first();
        nth_address(range, 1).unwrap_or(range.network())
    }
}

impl From<&Options> for Settings {
    fn from(options: &Options) -> Self {
        Self {
            node_ports: options.node_ports.clone(),
            lost_node_seconds: options.lost_node_seconds,
            families: options.service_cidr.families().collect(),
        }
    }
}

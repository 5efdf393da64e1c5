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

/// Configuration of an `Api`. `Options` of the server describes each field.
#[derive(Clone, Debug)]
pub struct ApiOptions {
    pub service_cidr: Cidrs,
    pub cluster_dns: Option<IpAddr>,
    pub node_ports: RangeInclusive<u16>,
    pub advertise: Option<(IpAddr, u16)>,
    pub compaction_interval: Duration,
    pub heartbeats: Arc<Heartbeats>,
    pub history: HistoryOptions,
    pub garbage_collection: bool,
    pub lost_node_seconds: i64,
    pub kubelets: Option<ClientTls>,
    pub client_ca_pem: Option<String>,
    pub authentication: AuthenticationOptions,
    pub authorization_modes: Vec<Mode>,
    pub default_storage_class: bool,
    pub denies_external_ips: bool,
    pub disabled_admission_plugins: Vec<String>,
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

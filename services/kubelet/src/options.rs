//! Kubelet options.

use std::{collections::BTreeMap, net::IpAddr, net::SocketAddr, path::PathBuf, sync::Arc, time::Duration};

use ipnet::Ipv4Net;
use objects::ip_family::{Cidrs, Family};
use tokio::sync::{Semaphore, watch};

use crate::{
    cpu_manager::ReservedCpus,
    eviction::EvictionOptions,
    image::{ImageOptions, credential_provider::CredentialProviders},
    lease_client::LeaseClient,
    network,
    node_registration::Registration,
    node_shutdown::ShutdownGrace,
    pod::{backoff::BackoffPolicy, dns::ClusterDns},
    runtime::{
        NodeSettings, builtin,
        cni::{Cni, CniFolders},
        docker::LogDriver,
        fake::Fake,
    },
    volume::Volumes,
};

/// The container runtime.
#[derive(Clone, Debug)]
pub enum RuntimeChoice {
    /// Docker Engine at this Unix socket.
    Docker { socket: PathBuf },
    /// A runtime that serves CRI at this Unix socket, such as containerd.
    Cri { socket: PathBuf },
    /// No daemon: the kubelet starts containers through an OCI runtime.
    Builtin(builtin::Settings),
    /// A hollow node: containers are only simulated.
    Fake(Fake),
}

/// Who connects the pods.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, serde::Deserialize, serde::Serialize)]
#[serde(rename_all = "camelCase")]
pub enum PodNetwork {
    #[default]
    Builtin,
    /// The CNI plugins that are installed on the node.
    Cni,
}

/// Collects the Prometheus metrics of this node's gateway proxies.
pub type GatewayMetrics = Arc<dyn Fn() -> futures::future::BoxFuture<'static, String> + Send + Sync>;
/// Takes the traffic reports of each gateway proxy or, given a route, those of its check.
pub type GatewayTraffic =
    Arc<dyn Fn(Option<String>) -> futures::future::BoxFuture<'static, Vec<Vec<u8>>> + Send + Sync>;

#[derive(Clone)]
pub struct Options {
    pub node_name: String,
    pub runtime: RuntimeChoice,
    pub pod_network: PodNetwork,
    /// A runtime of CRI that names its own folders has those.
    pub cni: CniFolders,
    /// Directory of the pods' files.
    pub root_dir: PathBuf,
    /// Where plugins such as CSI drivers expect the kubelet's sockets and mounts: most have /var/lib/kubelet built in.
    /// None: the node has no plugins.
    pub plugin_root: Option<PathBuf>,
    /// Folder or file with the manifests of static pods. None: the node has no static pods.
    pub manifests: Option<PathBuf>,
    /// Address of the gRPC service `forestay.node.v1`; None: not served.
    pub listen: Option<SocketAddr>,
    /// TLS for `listen`. None: plain text, for tests only.
    pub tls: Option<Arc<ServerTls>>,
    /// The node's addresses as other machines reach them, one of each IP family. Those that the cluster needs and that are
    /// missing here are detected.
    pub node_ips: Vec<IpAddr>,
    /// Replaces the one of `node_ips` that has its family, whenever the machine gets another address.
    pub node_ip_changes: Option<watch::Receiver<IpAddr>>,
    /// This node's pod CIDR; None: taken from the Node's `spec.podCIDR`.
    pub pod_cidr: Option<Cidrs>,
    /// The pod CIDR of the whole cluster. Traffic within it is not masqueraded.
    pub cluster_cidr: Cidrs,
    /// The Service CIDR. Host ports do not apply to its addresses.
    pub service_cidr: Option<Cidrs>,
    /// Always use the VXLAN tunnel to other nodes' pods, also within one subnet: some clouds drop packets from
    /// addresses they did not assign. Must be the same on all nodes.
    pub always_tunnel: bool,
    /// Reach other nodes' pods through WireGuard, and in no other way. Must be the same on all nodes.
    pub wireguard: bool,
    /// Other machines cannot connect to this node.
    pub behind_nat: bool,
    /// The pods' MTU. None: the node's own, less the VXLAN overhead if there is a tunnel.
    pub pod_mtu: Option<u32>,
    /// The cluster's DNS servers. Empty: pods use the node's.
    pub cluster_dns: Vec<IpAddr>,
    pub cluster_domain: String,
    /// The node's resolv.conf.
    pub resolv_conf: PathBuf,
    /// Labels that the Node gets at each start.
    pub labels: BTreeMap<String, String>,
    pub registration: Registration,
    pub pods_max: u32,
    /// Replaces detected capacity, such as "cpu": "64".
    pub capacity: BTreeMap<String, String>,
    /// Resources reserved for the system, such as "memory": "200Mi".
    pub reserved: BTreeMap<String, String>,
    /// Turns the CPU manager's policy `static` on, with the CPUs that stay shared.
    pub exclusive_cpus: Option<ReservedCpus>,
    pub shutdown_grace: ShutdownGrace,
    /// Root cgroup of all pods.
    pub cgroup_root: String,
    /// Image of the pod sandboxes.
    pub pause_image: String,
    /// Static program for the pause image; None: the built-in one.
    pub pause_binary: Option<PathBuf>,
    pub backoff: BackoffPolicy,
    /// Containers that may start at the same time.
    pub starts_max: usize,
    pub images: ImageOptions,
    pub credential_providers: Arc<CredentialProviders>,
    pub eviction: EvictionOptions,
    /// How long the files of a deleted built-in volume stay, while the disk has room.
    pub deleted_volume_retention: Duration,
    /// For the logs and statuses of deleted pods.
    pub deleted_pods: kubelet_history::deleted_pods::Limits,
    /// Let the kernel kill single processes of a container whose memory runs out, not all. Cgroup v1 cannot do
    /// otherwise.
    pub single_process_oom_kill: bool,
    /// Sysctls that pods may set besides the safe ones: names, or their beginnings with `*`.
    pub allowed_unsafe_sysctls: Vec<String>,
    /// How Docker stores the output of new containers.
    pub log_driver: LogDriver,
    /// Where log collectors find the logs of containers, with links in `containers` beside it; None: nowhere.
    pub pod_logs: Option<PathBuf>,
    /// A folder on the disk of images; None: the one that the runtime names.
    pub image_dir: Option<PathBuf>,
    /// The folder that `/logs` shows; None: it is turned off.
    pub system_logs: Option<PathBuf>,
    /// Whether the control plane runs in this process. `/debug/log` then leaves out its records.
    pub is_beside_control_plane: bool,
    /// The source of `/metrics/gateways`.
    pub gateway_metrics: Option<GatewayMetrics>,
    /// The source of `forestay.node.v1.Traffic`.
    pub gateway_traffic: Option<GatewayTraffic>,
    /// Processes and threads that a pod may have; None: any number.
    pub pod_pids_max: Option<u32>,
    /// How long a node that was registered before waits for an API server until it starts its static pods.
    pub api_wait: Duration,
    /// Shared by the nodes of one process: each holds a permit while it starts.
    pub node_starts: Option<Arc<Semaphore>>,
    /// Whether a hollow node sends the watches, token requests and Events of a real one.
    pub has_realistic_load: bool,
    /// None: renewals share the kubelet's threads and connection.
    pub lease_client: Option<LeaseClient>,
    /// None: replicated volumes use only the kubelet's connection.
    pub reconnect: Option<crate::volume::replicas::Reconnect>,
    pub lease_interval: Duration,
    pub lease_duration: Duration,
    /// Longest time between two updates of the node's status.
    pub status_interval: Duration,
    /// How often all containers are listed, in case runtime events were lost.
    pub relist_interval: Duration,
    /// The node becomes not ready if the runtime does not answer for twice this time.
    pub runtime_timeout: Duration,
}

/// The certificate of `listen`, and the CA of its clients.
pub struct ServerTls {
    pub identity: process_runtime::tls::Identity,
    pub client_ca_pem: String,
    /// Asked for each connection with a certificate.
    pub is_revoked: IsRevoked,
}

/// Whether a client's certificate is revoked.
pub type IsRevoked = std::sync::Arc<
    dyn Fn(process_runtime::tls::PeerCertificate) -> futures::future::BoxFuture<'static, bool> + Send + Sync,
>;

impl Default for Options {
    fn default() -> Self {
        let cores = std::thread::available_parallelism().map_or(1, usize::from);
        Self {
            node_name: hostname(),
            runtime: RuntimeChoice::Docker { socket: "/var/run/docker.sock".into() },
            pod_network: PodNetwork::default(),
            cni: CniFolders::default(),
            root_dir: "/var/lib/forestay/kubelet".into(),
            plugin_root: None,
            manifests: None,
            listen: None,
            tls: None,
            node_ips: Vec::new(),
            node_ip_changes: None,
            pod_cidr: None,
            cluster_cidr: Ipv4Net::new_assert([10, 244, 0, 0].into(), 16).into(),
            service_cidr: None,
            always_tunnel: false,
            wireguard: false,
            behind_nat: false,
            pod_mtu: None,
            cluster_dns: Vec::new(),
            cluster_domain: process_runtime::ports_and_paths::CLUSTER_DOMAIN.to_owned(),
            resolv_conf: "/etc/resolv.conf".into(),
            labels: BTreeMap::new(),
            registration: Registration::default(),
            pods_max: 110,
            capacity: BTreeMap::new(),
            reserved: BTreeMap::new(),
            exclusive_cpus: None,
            shutdown_grace: ShutdownGrace::default(),
            cgroup_root: "kubepods".to_owned(),
            pause_image: concat!("forestay/pause:", env!("CARGO_PKG_VERSION")).to_owned(),
            pause_binary: None,
            backoff: BackoffPolicy::default(),
            starts_max: cores,
            images: ImageOptions::default(),
            credential_providers: Arc::default(),
            eviction: EvictionOptions::default(),
            deleted_volume_retention: Duration::from_hours(24),
            deleted_pods: Default::default(),
            single_process_oom_kill: false,
            allowed_unsafe_sysctls: vec!["*".to_owned()],
            log_driver: LogDriver::default(),
            pod_logs: None,
            image_dir: None,
            system_logs: None,
            is_beside_control_plane: false,
            gateway_metrics: None,
            gateway_traffic: None,
            pod_pids_max: None,
            api_wait: Duration::from_secs(5),
            node_starts: None,
            has_realistic_load: false,
            lease_client: None,
            reconnect: None,
            lease_interval: Duration::from_secs(10),
            lease_duration: Duration::from_secs(40),
            status_interval: Duration::from_secs(300),
            relist_interval: Duration::from_secs(30),
            runtime_timeout: Duration::from_secs(10),
        }
    }
}

impl Options {
    /// Where the folders of local volumes are.
    pub(crate) fn volume_folders(&self) -> PathBuf {
        crate::volume_data::root(&self.root_dir)
    }

    pub(crate) fn volumes(&self) -> Volumes {
        Volumes::new(self.root_dir.clone(), self.dns(), self.resolv_conf.clone())
            .with_plugin_root(self.plugin_root.clone())
    }

    /// That of a pod's first address.
    fn primary_family(&self) -> Family {
        Family::of_network(self.cluster_cidr.first())
    }

    pub fn node_settings(&self) -> NodeSettings<'_> {
        let (name, root_dir, pod_logs) = (&self.node_name, &self.root_dir, self.pod_logs.as_deref());
        NodeSettings { name, root_dir, pod_logs, primary_family: self.primary_family() }
    }

    /// Opens the built-in runtime, with its settings if it is the chosen one.
    ///
    /// # Errors
    /// As [`builtin::Builtin::open`].
    pub async fn open_builtin(
        &self,
        network: PodNetwork,
        cni: &CniFolders,
    ) -> Result<builtin::Builtin, crate::runtime::Error> {
        let mut settings = match &self.runtime {
            RuntimeChoice::Builtin(settings) => builtin::Settings::clone(settings),
            _ => builtin::Settings::default(),
        };
        let withheld = crate::image::pull_records::pulled_into_docker(&self.root_dir);
        if withheld.is_none() {
            // Any of Docker's images may be private.
            settings.docker_socket = None;
        }
        builtin::Builtin::open(
            self.node_settings(),
            &settings,
            self.cni_caller(network, cni),
            withheld.unwrap_or_default(),
        )
        .await
    }

    /// The caller of plugins for a runtime that has none; None in the built-in network.
    pub(crate) fn cni_caller(&self, network: PodNetwork, folders: &CniFolders) -> Option<Cni> {
        (network == PodNetwork::Cni).then(|| Cni::new(folders.clone(), &self.root_dir, self.primary_family()))
    }

    pub(crate) fn dns(&self) -> ClusterDns {
        ClusterDns { servers: self.cluster_dns.clone(), domain: self.cluster_domain.clone() }
    }

    pub(crate) fn network(&self) -> network::Config {
        network::Config {
            cluster_cidr: self.cluster_cidr,
            service_cidr: self.service_cidr,
            always_tunnel: self.always_tunnel,
            mtu: self.pod_mtu,
            state_dir: self.root_dir.clone(),
        }
    }
}

fn hostname() -> String {
    let name = std::fs::read_to_string("/proc/sys/kernel/hostname").unwrap_or_default();
    match name.trim().to_lowercase() {
        name if name.is_empty() => "localhost".to_owned(),
        name => name,
    }
}

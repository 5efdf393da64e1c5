//! The flags that all roles share. Each role uses those that concern it, which [`crate::help`] lists.

use std::{
    net::{IpAddr, Ipv4Addr},
    path::{Path, PathBuf},
    time::Duration,
};

use anyhow::{Result, ensure};
use clap::{Args, ValueEnum};
use controllers::{AddressRange, Family};
use forestay_backup::flags::ScheduleFlags;
use forestay_machine::{
    host,
    local_machine::{LocalMachine, NodeAddresses},
    path_flag::absolute,
};
use forestay_membership::address_flags::AddressFlags;
use forestay_pki::certificates::ServerNames;
use forestay_rollouts::upgrade_flags::UpgradeFlags;
use kubelet::{
    RuntimeKind,
    runtime::{builtin, fake::Fake},
};
use objects::ip_family::{Cidrs, nth_address};
use process_runtime::ports_and_paths::{self, Directories, Port};
use tokio::sync::watch;
use tracing::warn;
use user_time::duration;

use crate::{
    authentication_flags::AuthenticationFlags,
    gateway_flags::GatewayFlags,
    key_flags::KeyFlags,
    kubelet_flags::KubeletFlags,
    port_range::PortRange,
    remote_node_flags::RemoteNodeFlags,
    request_flags::RequestFlags,
    runtime_flags::{self, CONTAINERD_SOCKET, DOCKER_SOCKET},
};

pub(crate) const NODE_CIDR_MASK_SIZE: u8 = 24;

#[derive(Clone, Debug, Args)]
pub struct Settings {
    /// Directory for certificates, the store's data and the node's state
    #[arg(long, value_name = "DIRECTORY", default_value = ports_and_paths::DATA_DIR, env = "FORESTAY_DATA_DIR", value_parser = absolute())]
    pub data_dir: PathBuf,

    /// Name of this node in the cluster [default: the host name at first start, saved in the data directory]
    #[arg(long, value_name = "NAME")]
    pub node_name: Option<String>,

    /// Address that this machine's servers listen on; 0.0.0.0 means all addresses, including IPv6 if --service-cidr has
    /// an IPv6 range
    #[arg(long, value_name = "ADDRESS", default_value_t = IpAddr::V4(Ipv4Addr::UNSPECIFIED))]
    pub bind_address: IpAddr,

    /// Address at which other machines reach this one, or one address per IP family, such as 10.0.0.7,fd00::7 [default:
    /// --bind-address, or the source address of the default route; the second family's address is looked up on its
    /// interface]
    #[arg(long, value_name = "ADDRESS[,ADDRESS]")]
    pub advertise_address: Option<NodeAddresses>,

    /// What a process without that flag has found. All copies of these settings see it change.
    #[arg(skip)]
    pub detected_address: Option<watch::Sender<IpAddr>>,

    #[command(flatten)]
    pub addresses: AddressFlags,

    /// URL of the API server, if it runs as a separate process; repeat the flag for multiple servers
    #[arg(long = "server", value_name = "URL")]
    pub servers: Vec<String>,

    /// URLs of the API server's store if it runs as a separate process, such as https://a:2379,https://b:2379
    #[arg(long, value_name = "URLS", value_delimiter = ',')]
    pub store: Vec<String>,

    #[command(flatten)]
    pub ports: Ports,

    /// Address range for Services. With one range per IP family, such as 10.96.0.0/16,fd00:10:96::/112, Services can
    /// have two addresses; the first family is the default
    #[arg(long, value_name = "CIDR[,CIDR]", default_value = "10.96.0.0/16")]
    pub service_cidr: Cidrs,

    /// Address range for pods; each node gets a part of it. With one range per IP family, such as
    /// 10.244.0.0/16,fd00:10:244::/56, pods have two addresses and each node gets a /64 of the IPv6 range
    #[arg(long, value_name = "CIDR[,CIDR]", default_value = "10.244.0.0/16")]
    pub pod_cidr: Cidrs,

    /// Prefix length of a new node's IPv4 pod range: 24 allows about 250 pods, and 23 allows about 500
    #[arg(long, value_name = "BITS", default_value_t = NODE_CIDR_MASK_SIZE)]
    pub node_cidr_mask_size: u8,

    /// Range of ports for NodePort and LoadBalancer Services
    #[arg(long, value_name = "FIRST-LAST", default_value_t = PortRange::NODE_PORTS)]
    pub service_node_port_range: PortRange,

    /// Unused addresses on the nodes' network segment for LoadBalancer Services, such as
    /// 192.168.1.240-192.168.1.250,fd00::/120. The nodes announce them [default: see --node-load-balancer]
    #[arg(long, value_name = "RANGES", value_delimiter = ',')]
    pub load_balancer_addresses: Vec<AddressRange>,

    /// Earlier pools, whose addresses Services keep in addition to their new ones. `forestay settings set` adds the ranges
    /// that it replaces
    #[arg(long, value_name = "RANGES", value_delimiter = ',')]
    pub previous_load_balancer_addresses: Vec<AddressRange>,

    /// Cluster domain, the suffix of all Service names
    #[arg(long, value_name = "DOMAIN", default_value = ports_and_paths::CLUSTER_DOMAIN)]
    pub cluster_domain: String,

    /// DNS servers for pods, separated by commas. An address within --service-cidr is served by each node; any other
    /// address must be your own server [default: the tenth address of --service-cidr, if this machine has a proxy]
    #[arg(long, value_name = "ADDRESS", value_delimiter = ',')]
    pub cluster_dns: Vec<IpAddr>,

    /// File listing the DNS resolvers to which queries for non-cluster names are forwarded [default: /etc/resolv.conf;
    /// for pods without cluster DNS, the upstream servers of systemd-resolved]
    #[arg(long, value_name = "PATH", value_parser = absolute())]
    pub resolv_conf: Option<PathBuf>,

    /// Container runtime to use on this node
    #[arg(long, value_enum, default_value_t = RuntimeChoice::Auto)]
    pub runtime: RuntimeChoice,

    /// Path to the Docker socket. The built-in runtime also uses it to find local images
    #[arg(long, value_name = "PATH", default_value = DOCKER_SOCKET, value_parser = absolute())]
    pub docker_socket: PathBuf,

    /// Static binary to use instead of the built-in one to hold a pod's namespaces open
    #[arg(long, value_name = "PATH", value_parser = absolute())]
    pub pause_binary: Option<PathBuf>,

    /// Kernel mechanism used to load-balance Service traffic
    #[arg(long, visible_alias = "mode", value_enum, default_value_t = ProxyChoice::Auto)]
    pub proxy_mode: ProxyChoice,

    /// Always send traffic between pods on different nodes through VXLAN, even on the same subnet. Use this on clouds
    /// that drop packets with addresses they did not assign. Must be the same on all nodes
    #[arg(long)]
    pub always_tunnel: bool,

    /// Keep Service rules and routes on shutdown, so that Services keep working during a restart
    #[arg(long, default_value_t = true, action = clap::ArgAction::Set, value_name = "BOOL")]
    pub keep_rules: bool,

    /// Enforce NetworkPolicies for this node's pods. If disabled, all their traffic is allowed
    #[arg(long, env = "FORESTAY_NETWORK_POLICIES", default_value_t = true, action = clap::ArgAction::Set, value_name = "BOOL")]
    pub network_policies: bool,

    /// Number of hollow nodes to start for load tests. Hollow nodes run pods on a fake runtime
    #[arg(long, value_name = "N", default_value_t = 0)]
    pub hollow_nodes: usize,

    /// How many of the hollow nodes also open the watches of a real node, and send its token requests and Events
    #[arg(long, value_name = "N", default_value_t = 0)]
    pub realistic_hollow_nodes: usize,

    /// Lease age at which a node becomes NotReady; nodes renew their lease four times per period. Must be the same on
    /// masters and nodes. With several masters, use at least 12 seconds, the time needed to fail over from a master
    /// that lost power
    #[arg(long, value_name = "SECONDS", value_parser = duration::seconds::<u64>, default_value_t = 40)]
    pub node_grace_seconds: u64,

    /// Evict pods from an unreachable node after this time, unless their tolerations specify a different time
    #[arg(long, value_name = "SECONDS", value_parser = duration::seconds::<u64>, default_value_t = 300)]
    pub eviction_seconds: u64,

    /// Replace the stateless pods of a machine that no longer answers within seconds. Requires the default values of
    /// --node-grace-seconds and --eviction-seconds [default: true for a new cluster of `up` or `master`, which saves the
    /// value; otherwise false]
    #[arg(long, value_name = "BOOL")]
    pub fast_failover: Option<bool>,

    /// KubeSchedulerConfiguration file, as used by kube-scheduler. Set this on every master
    #[arg(long, value_name = "PATH", value_parser = absolute())]
    pub scheduler_config: Option<PathBuf>,

    /// Directory of YAML and JSON manifests to apply continuously, with administrator permissions. Removing a file does
    /// not delete its objects
    #[arg(long, value_name = "FOLDER", value_parser = absolute())]
    pub manifests_dir: Option<PathBuf>,

    /// Certificate lifetime. Certificates are renewed when a third of their lifetime remains
    #[arg(long, value_name = "SECONDS", value_parser = duration::seconds::<u64>, default_value_t = 90 * 24 * 3600)]
    pub certificate_seconds: u64,

    /// Newest state machine version the store may upgrade to [default: the newest this build supports]
    #[arg(long, value_name = "VERSION", value_parser = clap::value_parser!(u32).range(1..=i64::from(raft_store::state_machine::MACHINE_VERSION)))]
    pub machine_version_max: Option<u32>,

    /// How long to wait, once all masters run a newer build, before the store upgrades its state machine, such as 24h;
    /// 0s means immediately. Until then, a downgrade to the previous build is possible
    #[arg(long, value_name = "DURATION", default_value = "24h", value_parser = duration::parse)]
    pub finalize_upgrade_after: Duration,

    /// Time without a heartbeat after which masters elect a new store leader, from 320ms to 5s. Increase it for slow or
    /// distant machines; the heartbeat interval scales with it
    #[arg(long, value_name = "DURATION", default_value = "320ms", value_parser = election_timeout)]
    pub store_election_timeout: Duration,

    /// How often to compact the store's history
    #[arg(long, value_name = "SECONDS", value_parser = duration::seconds::<u64>, default_value_t = 300)]
    pub compaction_seconds: u64,

    #[command(flatten)]
    pub authentication: AuthenticationFlags,

    #[command(flatten)]
    pub requests: RequestFlags,

    #[command(flatten)]
    pub keys: KeyFlags,

    #[command(flatten)]
    pub kubelet: KubeletFlags,

    #[command(flatten)]
    pub backups: ScheduleFlags,

    #[command(flatten)]
    pub remote: RemoteNodeFlags,

    #[command(flatten)]
    pub upgrades: UpgradeFlags,

    #[command(flatten)]
    pub gateways: GatewayFlags,
}

/// Ports. With 0 the kernel assigns a free one, where no other process needs to know it.
#[derive(Clone, Debug, Args)]
pub struct Ports {
    /// Port for the API server's gRPC and REST endpoints
    #[arg(long, value_name = "PORT", default_value_t = ports_and_paths::API.default)]
    pub api_port: u16,
    /// Loopback port for the node's API proxy, which fails over between the masters
    #[arg(long, value_name = "PORT", default_value_t = ports_and_paths::API_PROXY.default)]
    pub failover_port: u16,
    /// Port for the store, if it runs as a separate process
    #[arg(long, value_name = "PORT", default_value_t = ports_and_paths::STORE_CLIENT.default)]
    pub store_port: u16,
    /// Port for store traffic between masters
    #[arg(long, value_name = "PORT", default_value_t = ports_and_paths::STORE_PEER.default)]
    pub store_peer_port: u16,
    /// Port on which the kubelet serves logs, exec and metrics
    #[arg(long, value_name = "PORT", default_value_t = ports_and_paths::KUBELET.default)]
    pub kubelet_port: u16,
    /// Port on which the service proxy reports its rules and their status
    #[arg(long, value_name = "PORT", default_value_t = ports_and_paths::PROXY.default)]
    pub proxy_port: u16,
    /// Port on which the service proxy serves /healthz over plain HTTP, for load balancers
    #[arg(long, value_name = "PORT", default_value_t = ports_and_paths::PROXY_HEALTH.default)]
    pub proxy_health_port: u16,
    /// Diagnostics port for the controllers
    #[arg(long, value_name = "PORT", default_value_t = ports_and_paths::CONTROLLERS.default)]
    pub controllers_port: u16,
    /// Diagnostics port for the scheduler
    #[arg(long, value_name = "PORT", default_value_t = ports_and_paths::SCHEDULER.default)]
    pub scheduler_port: u16,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum RuntimeChoice {
    /// The runtime that this node last used. A new node uses Docker if it is installed, and builtin otherwise
    Auto,
    /// Docker Engine
    Docker,
    /// containerd, through the Container Runtime Interface
    Cri,
    /// Daemonless runtime: the kubelet stores images and starts containers with conmon and crun
    Builtin,
    /// Simulate pods without running containers
    Fake,
    /// Do not run a kubelet on this machine
    None,
}

impl RuntimeChoice {
    pub fn runs_containers(self) -> bool {
        !matches!(self, Self::Fake | Self::None)
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum ProxyChoice {
    /// The best mode this kernel supports
    Auto,
    Nftables,
    Ipvs,
    /// For kernels without IPVS and nftables; slow with thousands of Services
    Iptables,
    /// Compute the rules without applying them
    Recording,
    /// Do not run a service proxy on this machine
    None,
}

impl Settings {
    pub fn directories(&self) -> Directories {
        Directories::below(&self.data_dir)
    }

    pub fn node_name(&self) -> String {
        self.local().node_name()
    }

    pub fn local(&self) -> LocalMachine {
        LocalMachine {
            data_dir: self.data_dir.clone(),
            node_name: self.node_name.clone(),
            bind_address: self.bind_address,
            advertise_address: self.advertise_address.clone(),
            detected_address: self.detected_address.clone(),
            service_cidr: self.service_cidr,
            api_port: self.ports.api_port,
            store_peer_port: self.ports.store_peer_port,
            servers: self.servers.clone(),
            known_servers: None,
            store: None,
            is_supervised: false,
        }
    }

    /// The same, with node name and address as detected now, so that child processes use the same.
    #[must_use]
    pub fn with_resolved_identity(mut self) -> Self {
        self.node_name = Some(self.node_name());
        self.advertise_address = Some(NodeAddresses(self.local().advertise_addresses()));
        self
    }

    /// Whether this hollow node is among the first `--realistic-hollow-nodes`.
    pub fn is_realistic(&self, hollow_node: &str) -> bool {
        let index = hollow_node.strip_prefix("hollow-").and_then(|index| index.parse::<usize>().ok());
        index.is_some_and(|index| index < self.realistic_hollow_nodes)
    }

    /// The names of the hollow nodes.
    pub fn hollow_names(&self) -> Vec<String> {
        (0..self.hollow_nodes).map(|index| format!("hollow-{index}")).collect()
    }

    /// DNS servers for pods; empty: none of the cluster.
    pub fn cluster_dns(&self) -> Vec<IpAddr> {
        let is_served = !matches!(self.proxy_mode, ProxyChoice::Recording | ProxyChoice::None);
        if !self.cluster_dns.is_empty() || !is_served {
            return self.cluster_dns.clone();
        }
        let number = u32::try_from(ports_and_paths::CLUSTER_DNS_NTH).unwrap_or_default();
        nth_address(self.service_cidr.first(), number).into_iter().collect()
    }

    /// The cluster DNS address at which every node itself answers.
    pub fn own_dns(&self) -> Option<IpAddr> {
        self.cluster_dns().into_iter().find(|address| self.service_cidr.contains(*address))
    }

    /// The names and addresses for this machine's certificates.
    pub fn server_names(&self) -> ServerNames {
        let mut addresses = host::addresses();
        // The only master has these on its interface during a restart.
        addresses.retain(|address| !self.addresses.virtual_addresses().contains(address));
        for address in self.local().advertise_addresses().into_iter().chain([self.bind_address]) {
            if !address.is_unspecified() && !addresses.contains(&address) {
                addresses.push(address);
            }
        }
        let services = self.service_cidr.first();
        let service = nth_address(services, 1).unwrap_or(services.network());
        ServerNames {
            host: self.node_name(),
            addresses,
            service,
            domain: self.cluster_domain.clone(),
            additional: self.addresses.api_names(),
        }
    }

    /// Checks the configuration before anything starts: ports that collide or are in use, and invalid address ranges.
    ///
    /// # Errors
    /// Names the flag to change.
    pub fn check(&self, ports: &[(Port, u16)]) -> Result<()> {
        self.backups.check(&self.data_dir)?;
        ports_and_paths::check_distinct(ports)?;
        self.upgrades.public_keys()?;
        ensure!(
            self.realistic_hollow_nodes <= self.hollow_nodes,
            "--realistic-hollow-nodes must not exceed --hollow-nodes"
        );
        for &(port, number) in ports.iter().filter(|(_, number)| *number != 0) {
            // The API proxy listens on loopback. After a restart in place this process has its port for pods already.
            let is_api_proxy = port.flag == ports_and_paths::API_PROXY.flag;
            let address = if is_api_proxy { Ipv4Addr::LOCALHOST.into() } else { self.local().listen(number).ip() };
            ports_and_paths::check_free(port, address, number)?;
        }
        let (services, pods) = (self.service_cidr, self.pod_cidr);
        ensure!(
            !services.overlaps(&pods),
            "--service-cidr {services} and --pod-cidr {pods} overlap: choose separate ranges"
        );
        for network in services.iter() {
            let (longest, shortest) = if network.addr().is_ipv4() { (30, 0) } else { (126, 64) };
            ensure!(
                network.prefix_len() <= longest,
                "--service-cidr {network} is too small: use a /{longest} or larger"
            );
            ensure!(
                network.prefix_len() >= shortest,
                "--service-cidr {network} is too large: use a /{shortest} or smaller"
            );
        }
        for network in pods.iter().filter(|network| network.addr().is_ipv6()) {
            ensure!(
                network.prefix_len() <= 64,
                "--pod-cidr {network} is too small: each node is allocated a /64, so use a /56 or larger"
            );
        }
        let mask_size = self.node_cidr_mask_size;
        if let Some(network) = pods.of(Family::IPv4).filter(|_| mask_size != NODE_CIDR_MASK_SIZE) {
            let shortest = network.prefix_len().max(16);
            ensure!(
                (shortest..=28).contains(&mask_size),
                "--node-cidr-mask-size {mask_size} is out of range for --pod-cidr {network}: use a value from {shortest} to 28"
            );
        }
        ensure!(
            pods.of(Family::IPv4).is_some() || mask_size == NODE_CIDR_MASK_SIZE,
            "--node-cidr-mask-size applies only to IPv4, but --pod-cidr {pods} has no IPv4 range: remove the flag"
        );
        for family in services.families() {
            ensure!(
                pods.of(family).is_some(),
                "--service-cidr has {family} addresses, but --pod-cidr {pods} has none: add a matching range for pods"
            );
        }
        ensure!(
            self.own_dns().is_none_or(|address| Some(address) != nth_address(services.first(), 1)),
            "--cluster-dns is the address of the kubernetes Service: choose another address in {services}"
        );
        for range in &self.load_balancer_addresses {
            let networks = services.iter().map(|network| ("--service-cidr", network));
            for (flag, network) in networks.chain(pods.iter().map(|network| ("--pod-cidr", network))) {
                ensure!(
                    !range.overlaps(network),
                    "--load-balancer-addresses {range} and {flag} {network} overlap: choose free addresses on the nodes' network"
                );
            }
        }
        for family in Family::ALL.into_iter().filter(|family| services.of(*family).is_none()) {
            if self.load_balancer_addresses.iter().any(|range| range.family() == family) {
                warn!(
                    "Services cannot use the {family} addresses in --load-balancer-addresses: --service-cidr has no range in that IP family"
                );
            }
        }
        for address in self.addresses.virtual_addresses() {
            let is_current = self.addresses.virtual_address == Some(address);
            let flag = if is_current { "--virtual-address" } else { "--previous-virtual-addresses" };
            let owners = [
                ("--service-cidr", services.contains(address)),
                ("--pod-cidr", pods.contains(address)),
                ("--load-balancer-addresses", self.load_balancer_addresses.iter().any(|range| range.contains(address))),
                (
                    "--previous-load-balancer-addresses",
                    self.previous_load_balancer_addresses.iter().any(|range| range.contains(address)),
                ),
                ("this machine", self.local().advertise_addresses().contains(&address)),
            ];
            for (owner, has_it) in owners {
                ensure!(!has_it, "{flag} {address} belongs to {owner}: choose a free address on the masters' network");
            }
        }
        let problems = objects::validate::dns_subdomain(&self.cluster_domain);
        ensure!(
            problems.is_empty(),
            "--cluster-domain {:?} is not a valid domain: {}",
            self.cluster_domain,
            problems.join("; ")
        );
        self.requests.check()?;
        self.check_runtime()?;
        self.kubelet.check()
    }

    /// # Errors
    /// A flag is for another runtime, or for another pod network.
    pub fn check_runtime(&self) -> Result<()> {
        let runtime = choose_runtime(self);
        self.kubelet.runtime_flags.check(&runtime_flags::Beside {
            is_cri: matches!(runtime, kubelet::RuntimeChoice::Cri { .. }),
            is_builtin: matches!(runtime, kubelet::RuntimeChoice::Builtin(_)),
            only_for_docker: &self.flags_only_for_docker(),
            only_for_builtin_network: &given(&[
                ("--wireguard", self.remote.wireguard),
                ("--always-tunnel", self.always_tunnel),
            ]),
        })
    }

    pub(crate) fn flags_only_for_docker(&self) -> Vec<&'static str> {
        let has_log_driver = self.kubelet.log_driver() != Default::default();
        given(&[("--pause-binary", self.pause_binary.is_some()), ("--container-log-driver", has_log_driver)])
    }

    pub fn certificate_lifetime(&self) -> Duration {
        Duration::from_secs(self.certificate_seconds)
    }

    pub fn compaction_interval(&self) -> Duration {
        Duration::from_secs(self.compaction_seconds)
    }

    /// The custom pause program. Flags may still name the one that earlier builds installed.
    pub fn pause_binary(&self) -> Option<PathBuf> {
        let path = self.pause_binary.clone()?;
        if !path.is_file() {
            warn!(path = %path.display(), "--pause-binary does not exist; falling back to the built-in pause binary");
            return None;
        }
        Some(path)
    }
}

/// The runtime of this machine's kubelet.
pub fn choose_runtime(settings: &Settings) -> kubelet::RuntimeChoice {
    let remembered = kubelet::remembered_runtime(&settings.node_directories().kubelet());
    // Detection may wait for the engine, and only matters for a new node.
    let is_undecided = remembered.is_none() && matches!(settings.runtime, RuntimeChoice::Auto);
    decide_runtime(settings, remembered, is_undecided && kubelet::has_docker(&settings.docker_socket))
}

/// Pure.
pub(crate) fn decide_runtime(
    settings: &Settings,
    remembered: Option<(RuntimeKind, Option<PathBuf>)>,
    has_docker: bool,
) -> kubelet::RuntimeChoice {
    let (flags, docker_socket) = (&settings.kubelet.runtime_flags, settings.docker_socket.clone());
    // Such a Docker may start later, and a master may have the configuration file of its nodes.
    let is_docker_meant =
        has_docker || docker_socket != Path::new(DOCKER_SOCKET) || !settings.flags_only_for_docker().is_empty();
    let (kind, last_socket) = match settings.runtime {
        RuntimeChoice::Auto => {
            remembered.unwrap_or((if is_docker_meant { RuntimeKind::Docker } else { RuntimeKind::Builtin }, None))
        }
        RuntimeChoice::Docker => (RuntimeKind::Docker, None),
        RuntimeChoice::Cri => (RuntimeKind::Cri, None),
        RuntimeChoice::Builtin => (RuntimeKind::Builtin, None),
        RuntimeChoice::Fake | RuntimeChoice::None => return kubelet::RuntimeChoice::Fake(Fake::default()),
    };
    match kind {
        RuntimeKind::Docker => kubelet::RuntimeChoice::Docker { socket: docker_socket },
        RuntimeKind::Cri => {
            let socket = flags.container_runtime_endpoint.clone().or(last_socket);
            kubelet::RuntimeChoice::Cri { socket: socket.unwrap_or_else(|| CONTAINERD_SOCKET.into()) }
        }
        RuntimeKind::Builtin => {
            kubelet::RuntimeChoice::Builtin(builtin::Settings { docker_socket: Some(docker_socket), ..flags.builtin() })
        }
    }
}

/// Parses `--store-election-timeout`. Requests to the store wait for 7 s: an election should end within a few of them.
///
/// # Errors
/// Where it is no duration, or out of range.
pub(crate) fn election_timeout(text: &str) -> Result<Duration, String> {
    let allowed = raft_store::consensus::Timing::default().election_max..=Duration::from_secs(5);
    let timeout = duration::parse(text).map_err(|error| error.to_string())?;
    if allowed.contains(&timeout) { Ok(timeout) } else { Err("must be between 320ms and 5s".to_owned()) }
}

fn given(flags: &[(&'static str, bool)]) -> Vec<&'static str> {
    flags.iter().filter_map(|(name, is_given)| is_given.then_some(*name)).collect()
}

#[cfg(test)]
pub mod tests {
    use clap::Parser;

    use super::*;

    #[derive(Parser)]
    struct Flags {
        #[command(flatten)]
        settings: Settings,
    }

    pub fn settings(flags: &[&str]) -> Settings {
        Flags::parse_from([&["forestay"], flags].concat()).settings
    }

    #[test]
    fn others_are_told_the_address_that_this_machine_listens_on() {
        let advertised = |flags: &[&str]| settings(flags).local().advertise_address().to_string();
        assert_eq!(advertised(&["--bind-address=127.0.0.1"]), "127.0.0.1");
        assert_eq!(advertised(&["--bind-address=192.0.2.7"]), "192.0.2.7");
        assert_eq!(advertised(&["--bind-address=192.0.2.7", "--advertise-address=192.0.2.8"]), "192.0.2.8");
        assert_eq!(advertised(&["--bind-address=0.0.0.0"]), host::advertised_address(Family::IPv4).to_string());
        // Pods cannot answer to loopback.
        assert_eq!(
            settings(&["--bind-address=127.0.0.1"]).local().source_address(),
            host::advertised_address(Family::IPv4)
        );
    }

    #[test]
    fn a_machine_can_have_an_address_of_each_ip_family() {
        let both = "--advertise-address=192.0.2.8,2001:db8::8";
        let given = settings(&[both]).local().advertise_addresses();
        assert_eq!(given, ["192.0.2.8".parse::<IpAddr>().unwrap(), "2001:db8::8".parse().unwrap()]);
        assert!(given.iter().all(|address| settings(&[both]).server_names().addresses.contains(address)));
        // The first is of the cluster's default family.
        let ranges = ["--service-cidr=fd00:10:96::/112,10.96.0.0/16", "--pod-cidr=fd00:10:244::/56,10.244.0.0/16"];
        let ipv6_first = settings(&[&ranges[..], &[both]].concat());
        assert_eq!(ipv6_first.local().advertise_address(), given[1]);
        assert!(ipv6_first.check(&[]).is_ok());
        let same = "192.0.2.8,192.0.2.9".parse::<NodeAddresses>().unwrap_err();
        assert!(same.to_string().contains("at most one IPv4 and one IPv6 address"), "{same}");
    }

    #[test]
    fn clients_of_ipv6_are_heard_where_services_have_such_addresses() {
        let listens = |flags: &[&str]| settings(flags).local().listen(6443).to_string();
        assert_eq!(listens(&[]), "0.0.0.0:6443");
        let both = "--service-cidr=10.96.0.0/16,fd00:10:96::/112";
        assert_eq!(listens(&[both]), if host::hears_both_families() { "[::]:6443" } else { "0.0.0.0:6443" });
        assert_eq!(listens(&[both, "--bind-address=127.0.0.1"]), "127.0.0.1:6443");
    }

    #[test]
    fn both_ip_families_have_a_range_of_their_own() {
        let checked = |flags: &[&str]| settings(flags).check(&[]).map_err(|error| error.to_string());
        let both = ["--service-cidr=10.96.0.0/16,fd00:10:96::/112", "--pod-cidr=10.244.0.0/16,fd00:10:244::/56"];
        assert_eq!(checked(&both), Ok(()));
        assert_eq!(settings(&both).cluster_dns(), ["10.96.0.10".parse::<IpAddr>().unwrap()]);
        let only = ["--service-cidr=fd00:10:96::/112", "--pod-cidr=fd00:10:244::/56"];
        assert_eq!(checked(&only), Ok(()));
        assert_eq!(settings(&only).own_dns(), "fd00:10:96::a".parse().ok());
        for (flags, problem) in [
            (&["--node-cidr-mask-size=15"][..], "from 16 to 28"),
            (&["--node-cidr-mask-size=29"][..], "from 16 to 28"),
            (&[only[0], only[1], "--node-cidr-mask-size=23"][..], "only to IPv4"),
            (&both[..1], "--pod-cidr 10.244.0.0/16 has none"),
            (&["--service-cidr=fd00::/48", "--pod-cidr=fd01::/56"][..], "fd00::/48 is too large: use a /64"),
            (&["--service-cidr=fd00::/112", "--pod-cidr=fd01::/72"][..], "each node is allocated a /64"),
            (&["--service-cidr=fd00::/112", "--pod-cidr=fd00::/56"][..], "overlap"),
        ] {
            let error = checked(flags).unwrap_err();
            assert!(error.contains(problem), "{error}");
        }
    }

    #[test]
    fn paths_are_seen_from_where_the_process_was_started() {
        let here = std::env::current_dir().unwrap();
        let relative = ["--data-dir=a", "--resolv-conf=b", "--docker-socket=./c", "--pause-binary=d"];
        let settings = settings(&relative);
        let paths =
            [Some(settings.data_dir), settings.resolv_conf, Some(settings.docker_socket), settings.pause_binary];
        assert_eq!(paths, ["a", "b", "c", "d"].map(|name| Some(here.join(name))));
        assert_eq!(super::tests::settings(&["--data-dir=/a"]).data_dir, PathBuf::from("/a"));
    }
}

//! The roles of the server: their ports, certificates and options, and how each is run.

use std::{
    net::{IpAddr, SocketAddr},
    ops::ControlFlow,
    path::Path,
    sync::Arc,
    time::Duration,
};

use anyhow::{Context, Result, ensure};
use api_client::Client;
use apiserver::{
    auth::tokens::signing_keys::SigningKeys,
    storage::{EtcdStore, Store},
};
use futures::future::{BoxFuture, select};
use kubelet::runtime::fake::Fake;
use process_runtime::{
    ports_and_paths::{self, Port},
    shutdown::Shutdown,
    tls::{self, ClientAuth, ClientTls, Identity, Servers},
};
use proto::forestay::cluster::v1::{
    cluster_server::ClusterServer, diagnostics_server::DiagnosticsServer, revocations_server::RevocationsServer,
};
use rustls::ServerConfig;
use tokio::{
    net::TcpListener,
    sync::{Semaphore, watch},
};
use tonic::{service::Routes, transport::Channel};

use crate::{
    addresses::control_plane,
    certificates::{Certificates, Holder},
    console_routes,
    diagnostics::DiagnosticsService,
    host, join, keys,
    local_api::LocalApi,
    revocations::{self, RevocationsService},
    settings::{ProxyChoice, RuntimeChoice, Settings},
    shared_settings::{self, Saved},
    store::InProcessStore,
};

/// Largest request of `forestay.cluster.v1`, which machines call before they have a certificate.
const CLUSTER_REQUEST_BYTES_MAX: usize = 64 << 10;
/// The API server limits an object to etcd's request size. The transaction around it, with its key, needs more.
pub(crate) const STORE_REQUEST_BYTES_MAX: usize = 2 << 20;
/// Where device plugins and CSI drivers look for the kubelet.
const PLUGIN_ROOT: &str = "/var/lib/kubelet";
/// How often a node renews its lease within the lease's duration.
const LEASE_RENEWALS: u32 = 4;

/// A component that can run as a process of its own.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Role {
    RaftStore,
    Apiserver,
    Controllers,
    Scheduler,
    Kubelet,
    Proxy,
    /// A kubelet on the fake runtime, for load tests; has the name of its node.
    HollowKubelet(String),
}

impl Role {
    pub fn name(&self) -> &str {
        match self {
            Self::RaftStore => "raft-store",
            Self::Apiserver => "apiserver",
            Self::Controllers => "controllers",
            Self::Scheduler => "scheduler",
            Self::Kubelet => "kubelet",
            Self::Proxy => "proxy",
            Self::HollowKubelet(node) => node,
        }
    }

    /// The name under which its writes stand in managedFields: that of Kubernetes' component.
    pub(crate) fn field_manager(&self) -> &'static str {
        match self {
            Self::RaftStore | Self::Apiserver => "kube-apiserver",
            Self::Controllers => "kube-controller-manager",
            Self::Scheduler => "kube-scheduler",
            Self::Kubelet | Self::HollowKubelet(_) => "kubelet",
            Self::Proxy => "kube-proxy",
        }
    }

    /// Every port this role listens on.
    pub fn ports(&self, settings: &Settings) -> Vec<(Port, u16)> {
        let health = (ports_and_paths::PROXY_HEALTH, settings.ports.proxy_health_port);
        self.port(settings).into_iter().chain((*self == Self::Proxy).then_some(health)).collect()
    }

    /// The port of this role's gRPC service.
    pub fn port(&self, settings: &Settings) -> Option<(Port, u16)> {
        let ports = &settings.ports;
        match self {
            Self::RaftStore => Some((ports_and_paths::STORE_CLIENT, ports.store_port)),
            Self::Apiserver => Some((ports_and_paths::API, ports.api_port)),
            Self::Controllers => Some((ports_and_paths::CONTROLLERS, ports.controllers_port)),
            Self::Scheduler => Some((ports_and_paths::SCHEDULER, ports.scheduler_port)),
            Self::Kubelet => Some((ports_and_paths::KUBELET, ports.kubelet_port)),
            Self::Proxy => Some((ports_and_paths::PROXY, ports.proxy_port)),
            Self::HollowKubelet(_) => None,
        }
    }

    /// The holder of the certificate this role uses.
    pub fn holder(&self, settings: &Settings) -> Holder {
        match self {
            Self::RaftStore => Holder::Store,
            Self::Apiserver => Holder::ApiServer,
            Self::Controllers => Holder::Controllers,
            Self::Scheduler => Holder::Scheduler,
            Self::Kubelet => Holder::Node(settings.node_name()),
            Self::Proxy => Holder::Proxy,
            Self::HollowKubelet(node) => Holder::Node(node.clone()),
        }
    }
}

/// What the roles of one process share: settings, certificates, and connections to the masters.
#[derive(Clone)]
pub struct ProcessContext {
    /// As they were when the process started, but for the advertised address.
    pub settings: Arc<Settings>,
    /// With the changes since then. What follows a change without a restart subscribes here.
    pub current: watch::Sender<Arc<Settings>>,
    /// What it has started with of the settings that were changed through the API, if it follows them.
    pub saved_settings: Option<Arc<Saved>>,
    /// The store member, if it runs in this process.
    pub store: Option<raft_store::Member>,
    /// The masters, updated as they join and leave; absent: those of `--server`.
    pub servers: Option<Servers>,
    /// The address where pods reach the API through this node's API proxy.
    pub pod_api_proxy: Option<SocketAddr>,
    /// Whether a parent process writes the kubeconfig and renews the certificates.
    pub is_supervised: bool,
    /// What the API server keeps in memory, and the node controller reads there.
    heartbeats: Arc<apiserver::Heartbeats>,
    /// Notifies once this master has applied a new keyring.
    pub(crate) keyring_changes: watch::Sender<()>,
    /// Where the witness has last said that it is.
    pub(crate) announced_witness: watch::Sender<Option<SocketAddr>>,
    hollow_starts: Arc<Semaphore>,
    local_api: LocalApi,
}

impl ProcessContext {
    pub fn new(settings: Settings) -> Self {
        let settings = Arc::new(settings);
        Self {
            current: watch::Sender::new(settings.clone()),
            settings,
            saved_settings: None,
            store: None,
            servers: None,
            pod_api_proxy: None,
            is_supervised: false,
            heartbeats: Arc::default(),
            keyring_changes: watch::Sender::new(()),
            announced_witness: watch::Sender::new(None),
            hollow_starts: crate::hollow::start_slots(),
            local_api: LocalApi::default(),
        }
    }

    /// The settings as they are now.
    pub fn latest(&self) -> Arc<Settings> {
        self.current.borrow().clone()
    }

    pub fn certificates(&self) -> Certificates {
        Certificates::of(&self.settings.directories())
    }

    /// Runs a role until `shutdown`.
    ///
    /// # Errors
    /// Where the role cannot start, or fails.
    pub fn run<'a>(&'a self, role: &'a Role, shutdown: Shutdown) -> BoxFuture<'a, Result<()>> {
        Box::pin(async move {
            let ended = match role {
                // Boxed, or each of thousands of hollow nodes would take the memory of the largest role.
                Role::RaftStore => Box::pin(self.raft_store(shutdown)).await,
                Role::Apiserver => Box::pin(self.apiserver(shutdown)).await,
                Role::Controllers => Box::pin(self.controllers(shutdown)).await,
                Role::Scheduler => Box::pin(self.scheduler(shutdown)).await,
                Role::Kubelet => Box::pin(self.kubelet(shutdown)).await,
                Role::Proxy => Box::pin(self.proxy(shutdown)).await,
                Role::HollowKubelet(node) => self.hollow_kubelet(node, shutdown).await,
            };
            ended.with_context(|| format!("cannot run {}", role.name()))
        })
    }

    /// Opens the store member of this machine.
    ///
    /// # Errors
    /// Where its files are in use, damaged, or of a format this build does not know.
    pub async fn open_store(&self) -> Result<raft_store::Member> {
        raft_store::Member::start(self.store_options()).await.context("cannot open the store")
    }

    /// Options of a store with a single member.
    pub fn store_options(&self) -> raft_store::Options {
        let defaults = raft_store::Options::default();
        raft_store::Options {
            machine_version_max: self.settings.machine_version_max.unwrap_or(defaults.machine_version_max),
            finalize_upgrade_after: self.settings.finalize_upgrade_after,
            name: self.settings.node_name(),
            data_dir: self.settings.directories().store(),
            engine: raft_store::Engine::RocksDb,
            request_bytes_max: STORE_REQUEST_BYTES_MAX,
            txn_ops_max: apiserver::storage::staging::OPERATIONS_MAX,
            ..defaults
        }
    }

    async fn raft_store(&self, shutdown: Shutdown) -> Result<()> {
        crate::recovery::unfinished::check_complete_or_new(&self.settings.data_dir)?;
        let node = self.open_store().await?;
        let listener = self.listen(&Role::RaftStore).await?;
        let certificates = self.certificates();
        let identity = certificates.identity(&Holder::Store)?;
        let tls = tls::server_config(&identity, &certificates.store_ca()?, ClientAuth::Required, &["h2", "http/1.1"])?;
        let serving = node.serve(listener, Some(tls));
        tokio::pin!(serving);
        let ended = tokio::select! {
            ended = &mut serving => Some(ended),
            () = shutdown.triggered() => None,
            failure = node.stopped() => Some(Err(store_failed(failure))),
        };
        let closed = node.shutdown().await;
        match ended {
            Some(ended) => ended.and(closed),
            None => serving.await.and(closed),
        }
    }

    async fn apiserver(&self, shutdown: Shutdown) -> Result<()> {
        let (settings, certificates) = (&self.settings, self.certificates());
        let store: Arc<dyn Store> = match &self.store {
            Some(node) => Arc::new(InProcessStore(node.clone())),
            None => {
                ensure!(
                    !settings.store.is_empty(),
                    "the API server needs a store: pass its address with --store https://host:port"
                );
                let identity = certificates.identity(&Holder::StoreClient)?;
                let tls = ClientTls { ca_pem: certificates.store_ca()?, identity: Some(identity) };
                let members: Result<Vec<_>, _> =
                    settings.store.iter().map(|url| tls::channel(std::slice::from_ref(url), &tls)).collect();
                Arc::new(EtcdStore::new(members?))
            }
        };
        let encrypted = keys::master::encrypted(self, store)?;
        let store: Arc<dyn Store> = encrypted.clone();
        let cluster_ca = certificates.cluster_ca()?;
        let kubelets = certificates.identity(&Holder::ApiServerClient)?;
        if let Some(member) = self.store.clone() {
            // A store in this process has no client port: only its other members could read it.
            self.heartbeats.enable(Arc::new(InProcessStore(member)), Duration::from_secs(settings.node_grace_seconds));
        }
        let options = apiserver::Options {
            api: apiserver::ApiOptions {
                service_cidr: settings.service_cidr,
                node_ports: settings.service_node_port_range.ports(),
                cluster_dns: settings.own_dns(),
                advertise: Some((settings.advertise_address(), settings.ports.api_port)),
                compaction_interval: settings.compaction_interval(),
                heartbeats: self.heartbeats.clone(),
                history: settings.history()?,
                garbage_collection: true,
                lost_node_seconds: i64::try_from(settings.eviction_seconds).unwrap_or(i64::MAX),
                kubelets: Some(ClientTls { ca_pem: cluster_ca.clone(), identity: Some(kubelets) }),
                client_ca_pem: Some(cluster_ca.clone()),
                authentication: settings.authentication.options(&settings.cluster_domain, &cluster_ca)?,
                authorization_modes: settings.authentication.authorization_modes()?,
                denies_external_ips: settings.requests.denies_external_ips(),
                other_metrics: || controllers::metrics_text() + &crate::backup::metrics_text(),
                ..Default::default()
            },
            requests_max: settings.requests.max_requests_inflight,
            mutating_requests_max: settings.requests.max_mutating_requests_inflight,
            audit: settings.requests.audit_log()?,
        };
        let identity = certificates.identity(&Holder::ApiServer)?;
        let tls = without_resumption(tls::server_config_for_renewals(&identity, &cluster_ca, &["h2", "http/1.1"])?);
        let listener = self.listen(&Role::Apiserver).await?;
        let signing_keys = SigningKeys::new(store.clone());
        let server = apiserver::Server::new(options, store);
        let api = server.api().clone();
        let cluster = ClusterServer::new(join::ClusterService::new(self.clone(), signing_keys, api.clone()))
            .max_decoding_message_size(CLUSTER_REQUEST_BYTES_MAX);
        let diagnostics = DiagnosticsServer::new(DiagnosticsService(self.clone()))
            .max_decoding_message_size(CLUSTER_REQUEST_BYTES_MAX);
        let upgrades = crate::upgrade::UpgradesService::new(self.clone(), api.shutdown.clone());
        let revoking = RevocationsServer::new(RevocationsService { api: api.clone(), context: self.clone() })
            .max_decoding_message_size(CLUSTER_REQUEST_BYTES_MAX);
        let server = server.with_services(
            Routes::new(cluster)
                .add_service(revoking)
                .add_service(crate::tunnels::service::server(api.clone()))
                .add_service(upgrades.server())
                .add_service(shared_settings::server(self))
                .add_service(diagnostics),
        );
        let routes = console_routes::routes(self.clone(), server.downgrade());
        let server = server.with_routes(routes);
        self.local_api.set(server.downgrade());
        let served = tokio::select! {
            served = server.serve(listener, tls, shutdown) => served,
            never = upgrades.run() => match never {},
            never = Box::pin(self.heartbeats.run(&api.objects)) => match never {},
            never = crate::store::answer_other_servers(self.store.as_ref(), &self.heartbeats) => match never {},
            never = settings.on_each_address(|| api.advertise(settings.advertise_address())) => match never {},
            never = Box::pin(keys::master::follow(self, &api, &encrypted)) => match never {},
            never = revocations::replace_revoked(self, &api) => match never {},
        };
        Box::pin(self.heartbeats.stop(&api.objects)).await;
        served
    }

    /// They publish the authorities and sign with one, so they start anew when those change. Their Lease names the address.
    async fn controllers(&self, shutdown: Shutdown) -> Result<()> {
        while !shutdown.is_triggered() {
            let (mut changes, trusted) = (self.keyring_changes.subscribe(), self.certificates().cluster_ca()?);
            let rotated = async {
                while self.certificates().cluster_ca().ok().is_none_or(|now| now == trusted) {
                    // It cannot fail: this context has the sender.
                    let _ = changes.changed().await;
                }
            };
            let (moved, stop) = (self.settings.until_moved(), shutdown.child());
            let reserved = control_plane::in_pool(self);
            let moved = select(Box::pin(moved), Box::pin(control_plane::until_changed_in_pool(self, &reserved)));
            let outdated = select(Box::pin(rotated), moved);
            let running = self.run_controllers(reserved.iter().copied().collect(), stop.clone());
            if run_until(outdated, &stop, running).await?.is_break() {
                break;
            }
        }
        Ok(())
    }

    async fn run_controllers(&self, control_plane_addresses: Vec<IpAddr>, shutdown: Shutdown) -> Result<()> {
        let settings = &self.settings;
        let heartbeats = self.heartbeats.clone();
        let options = controllers::Options {
            deferred_renewals: Arc::new(move |node| heartbeats.node_renewal(node)),
            pod_cidr: settings.pod_cidr,
            node_prefix: settings.node_cidr_mask_size,
            load_balancer_addresses: settings.load_balancer_addresses.clone(),
            control_plane_addresses,
            node_monitor_grace: Duration::from_secs(settings.node_grace_seconds),
            eviction_after: Duration::from_secs(settings.eviction_seconds),
            root_ca_pem: self.certificates().cluster_ca()?,
            authority: self.certificates().cluster_authority()?.map(Arc::new),
            listen: Some(settings.listen(settings.ports.controllers_port)),
            tls: Some(self.server_tls(&Role::Controllers)?),
            identity: Some(self.candidate(&Role::Controllers)),
            ..controllers::Options::default()
        };
        controllers::run(options, self.client(&Role::Controllers)?, shutdown).await
    }

    /// Its Lease names the address, so it starts anew at another one.
    async fn scheduler(&self, shutdown: Shutdown) -> Result<()> {
        let configuration = self.settings.scheduler_config.as_deref().map(scheduler::Configuration::read);
        let configuration = configuration.transpose()?.unwrap_or_default();
        while !shutdown.is_triggered() {
            let (moved, stop) = (self.settings.until_moved(), shutdown.child());
            if run_until(moved, &stop, self.run_scheduler(configuration.clone(), stop.clone())).await?.is_break() {
                break;
            }
        }
        Ok(())
    }

    async fn run_scheduler(&self, configuration: scheduler::Configuration, shutdown: Shutdown) -> Result<()> {
        let options = scheduler::Options {
            configuration,
            listen: Some(self.settings.listen(self.settings.ports.scheduler_port)),
            tls: Some(self.server_tls(&Role::Scheduler)?),
            identity: Some(self.candidate(&Role::Scheduler)),
        };
        scheduler::run(options, self.client(&Role::Scheduler)?, shutdown).await
    }

    async fn kubelet(&self, shutdown: Shutdown) -> Result<()> {
        let settings = &self.settings;
        if settings.runtime == RuntimeChoice::None {
            return Ok(());
        }
        let mut options = kubelet::Options {
            pause_binary: settings.pause_binary(),
            listen: Some(settings.listen(settings.ports.kubelet_port)),
            tls: Some(Arc::new(self.kubelet_tls(&Role::Kubelet)?)),
            is_beside_control_plane: self.store.is_some(),
            registration: settings.kubelet.registration.parse()?,
            exclusive_cpus: settings.kubelet.exclusive_cpus()?,
            shutdown_grace: settings.kubelet.shutdown_grace(),
            credential_providers: Arc::new(settings.kubelet.credential_providers()?),
            ..kubelet_options(settings)
        };
        // On a small disk the store would refuse writes before the kubelet makes room.
        if self.store.is_some()
            && settings.kubelet.eviction_hard.is_none()
            && let Some(disk) = kubelet::inspection::disk(&options.root_dir)
        {
            let bytes = raft_store::consensus::PUTS_MIN_BYTES / 2 * 3;
            kubelet::eviction::threshold::keep_free(&mut options.eviction.thresholds, disk.capacity_bytes, bytes);
        }
        take_over_volumes(settings);
        kubelet::run(options, self.client(&Role::Kubelet)?, shutdown).await
    }

    async fn hollow_kubelet(&self, node: &str, shutdown: Shutdown) -> Result<()> {
        let role = Role::HollowKubelet(node.to_owned());
        let options = kubelet::Options {
            node_ips: self.settings.advertise_addresses(),
            node_ip_changes: self.settings.address_changes(),
            cluster_cidr: self.settings.pod_cidr,
            node_starts: Some(self.hollow_starts.clone()),
            ..hollow_options(node, Fake::default(), &self.settings.directories().root)
        };
        kubelet::run(options, self.client(&role)?, shutdown).await
    }

    async fn proxy(&self, shutdown: Shutdown) -> Result<()> {
        let settings = &self.settings;
        let mode = match settings.proxy_mode {
            ProxyChoice::Auto => proxy::Mode::Auto,
            ProxyChoice::Nftables => proxy::Mode::Nftables,
            ProxyChoice::Ipvs => proxy::Mode::Ipvs,
            ProxyChoice::Iptables => proxy::Mode::Iptables,
            ProxyChoice::Recording => proxy::Mode::Recording,
            ProxyChoice::None => return Ok(()),
        };
        let (control_plane, following) = control_plane::follow(self).await;
        let options = proxy::Options {
            control_plane,
            node_name: settings.node_name(),
            node_ip: Some(settings.source_address()),
            node_ip_changes: settings.address_changes(),
            mode,
            service_cidr: settings.service_cidr,
            cluster_cidr: Some(settings.pod_cidr),
            state_dir: settings.directories().proxy(),
            cleanup_on_exit: !settings.keep_rules,
            network_policies: settings.network_policies,
            listen: Some(settings.listen(settings.ports.proxy_port)),
            health: Some(settings.listen(settings.ports.proxy_health_port)),
            tls: Some(self.server_tls(&Role::Proxy)?),
            dns: settings.own_dns().map(|address| proxy::dns::Options {
                address,
                listen: ports_and_paths::dns(address.is_ipv6()),
                domain: settings.cluster_domain.clone(),
                resolv_conf: settings.resolv_conf.clone().unwrap_or_else(|| host::RESOLV_CONF.into()),
            }),
            api_proxy: self.pod_api_proxy,
            ..proxy::Options::default()
        };
        tokio::select! {
            ended = proxy::run(options, self.client(&Role::Proxy)?, shutdown) => ended,
            never = following => match never {},
        }
    }

    /// A client of the API server with the role's certificate.
    ///
    /// # Errors
    /// Where the role's certificate is missing.
    pub fn client(&self, role: &Role) -> Result<Client> {
        let client = self.client_as(&role.holder(&self.settings))?.with_field_manager(role.field_manager());
        // A node's roles keep their connections, which end when the node is revoked.
        if matches!(role, Role::Controllers | Role::Scheduler) && self.settings.servers.is_empty() {
            return Ok(self.local_api.attach(client, self.identity(role)?.certificate()?.subject()));
        }
        Ok(client)
    }

    /// A client of the API server with the certificate of `holder`.
    ///
    /// # Errors
    /// Where the certificate is missing.
    pub fn client_as(&self, holder: &Holder) -> Result<Client> {
        Ok(Client::from_channel(self.channel_as(holder)?))
    }

    /// A connection to the masters with the certificate of `holder`.
    ///
    /// # Errors
    /// Where the certificate is missing.
    pub fn channel_as(&self, holder: &Holder) -> Result<Channel> {
        let certificates = self.certificates();
        let tls = ClientTls { ca_pem: certificates.cluster_ca()?, identity: Some(certificates.identity(holder)?) };
        let servers = match &self.servers {
            Some(servers) => servers.clone(),
            None => Servers::new(&self.settings.servers())?,
        };
        Ok(tls::channel_to(&servers, &tls)?)
    }

    /// The identity of a role in leader election: node name and listen address.
    ///
    /// No two processes share a listen address. A restarted process has the same identity, so it renews its lease
    /// instead of waiting for it to expire. The lease also shows where the leader is reached.
    fn candidate(&self, role: &Role) -> String {
        let port = role.port(&self.settings).map_or(0, |(_, number)| number);
        let place = SocketAddr::new(self.settings.advertise_address(), port);
        let name = format!("{}_{place}", self.settings.node_name());
        // With port 0 a restart may get the port of another process.
        if port == 0 { format!("{name}_{}", std::process::id()) } else { name }
    }

    fn identity(&self, role: &Role) -> Result<Identity> {
        self.certificates().identity(&role.holder(&self.settings))
    }

    fn server_tls(&self, role: &Role) -> Result<Arc<ServerConfig>> {
        let ca = self.certificates().cluster_ca()?;
        Ok(tls::server_config(&self.identity(role)?, &ca, ClientAuth::Required, &["h2"])?)
    }

    fn kubelet_tls(&self, role: &Role) -> Result<kubelet::ServerTls> {
        Ok(kubelet::ServerTls {
            identity: self.identity(role)?,
            client_ca_pem: self.certificates().cluster_ca()?,
            is_revoked: crate::revocations_at_nodes::check(self.channel_as(&role.holder(&self.settings))?),
        })
    }

    async fn listen(&self, role: &Role) -> Result<TcpListener> {
        let (port, number) = role.port(&self.settings).context("this role has no port")?;
        let address = self.settings.listen(number);
        TcpListener::bind(address).await.with_context(|| {
            format!(
                "cannot listen on {address} for the {}: free the port, or choose another with {}",
                port.name, port.flag
            )
        })
    }
}

/// Runs a role, and stops it by `stop` once it is `outdated`. Breaks if it has ended before that.
async fn run_until(
    outdated: impl Future,
    stop: &Shutdown,
    role: impl Future<Output = Result<()>>,
) -> Result<ControlFlow<()>> {
    let mut running = Box::pin(role);
    tokio::select! {
        ended = &mut running => return ended.map(ControlFlow::Break),
        _ = outdated => stop.trigger(),
    }
    running.await.map(ControlFlow::Continue)
}

/// A resumed TLS session has the client certificate of the first one: a client could never replace a refused certificate.
fn without_resumption(config: Arc<ServerConfig>) -> Arc<ServerConfig> {
    let mut config = Arc::unwrap_or_clone(config);
    config.session_storage = Arc::new(rustls::server::NoServerSessionStorage {});
    config.send_tls13_tickets = 0;
    Arc::new(config)
}

/// The error for a store that stopped by itself. The state on disk is unknown then: only a restart can recover it.
pub fn store_failed(failure: Option<String>) -> anyhow::Error {
    anyhow::anyhow!("the store stopped: {}", failure.as_deref().unwrap_or("no reason given"))
}

/// A node that has room for many pods, and runs none. Its files are below `folder`.
pub(crate) fn hollow_options(node: &str, runtime: Fake, folder: &Path) -> kubelet::Options {
    let capacity = [("cpu", "64"), ("memory", "256Gi"), ("pods", "1000")];
    kubelet::Options {
        node_name: node.to_owned(),
        runtime: kubelet::RuntimeChoice::Fake(runtime),
        root_dir: folder.join("hollow").join(node),
        capacity: capacity.map(|(name, quantity)| (name.to_owned(), quantity.to_owned())).into(),
        pods_max: 1000,
        labels: [("forestay.dev/hollow".to_owned(), "true".to_owned())].into(),
        ..kubelet::Options::default()
    }
}

/// A node beside a master has its data directory inside the master's, so a machine that was reset and joins in another
/// role has its volumes in the other place.
fn take_over_volumes(settings: &Settings) {
    let own = settings.directories();
    let outer =
        own.root.parent().map(|parent| Settings { data_dir: parent.to_owned(), ..settings.clone() }.directories());
    let outer = outer.filter(|outer| outer.node_beside_master().root == own.root);
    for former in outer.into_iter().chain([own.node_beside_master()]).map(|former| former.kubelet()) {
        if let Err(error) = kubelet::volume_data::take_over(&former, &own.kubelet()) {
            let (from, to) = (former.join("volumes"), own.kubelet().join("volumes"));
            tracing::error!(%error, ?from, ?to, "cannot move the volumes that a reset kept: move them manually");
        }
    }
}

/// Kubelet options that `forestay reset` needs too, to find what the kubelet created.
pub fn kubelet_options(settings: &Settings) -> kubelet::Options {
    let lease = Duration::from_secs(settings.node_grace_seconds.max(1));
    kubelet::Options {
        node_name: settings.node_name(),
        runtime: crate::runtime_flags::choose(settings),
        pod_network: settings.kubelet.runtime_flags.pod_network(),
        cni: settings.kubelet.runtime_flags.cni_folders(),
        root_dir: settings.directories().kubelet(),
        node_ips: settings.advertise_addresses(),
        node_ip_changes: settings.address_changes(),
        cluster_cidr: settings.pod_cidr,
        cluster_dns: settings.cluster_dns(),
        cluster_domain: settings.cluster_domain.clone(),
        resolv_conf: settings.resolv_conf.clone().unwrap_or_else(host::resolv_conf_for_pods),
        service_cidr: Some(settings.service_cidr),
        always_tunnel: settings.always_tunnel,
        wireguard: settings.remote.wireguard,
        behind_nat: settings.remote.behind_nat,
        lease_duration: lease,
        lease_interval: lease / LEASE_RENEWALS,
        plugin_root: (settings.runtime.runs_containers()).then(|| PLUGIN_ROOT.into()),
        manifests: settings.kubelet.pod_manifest_path.clone(),
        pods_max: settings.kubelet.max_pods,
        images: settings.kubelet.images(),
        deleted_volume_retention: settings.kubelet.deleted_volume_retention,
        eviction: settings.kubelet.eviction().unwrap_or_default(),
        reserved: settings.kubelet.reserved().unwrap_or_default(),
        allowed_unsafe_sysctls: settings.kubelet.allowed_unsafe_sysctls.clone(),
        single_process_oom_kill: settings.kubelet.single_process_oom_kill,
        pod_pids_max: settings.kubelet.pod_max_pids,
        log_driver: settings.kubelet.log_driver(),
        image_dir: settings.kubelet.image_fs_dir.clone(),
        pod_logs: settings.kubelet.pod_logs(),
        system_logs: settings.kubelet.system_logs().filter(|_| settings.runtime.runs_containers()),
        ..kubelet::Options::default()
    }
}

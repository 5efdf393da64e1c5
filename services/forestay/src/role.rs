//! Runs each role of the server, with the state that the roles of a process share.

mod control_plane;
mod failover;
mod gateways;
mod images;
mod options;
mod realistic_load;

use std::{
    net::{IpAddr, SocketAddr},
    ops::ControlFlow,
    sync::Arc,
    time::Duration,
};

use anyhow::{Context, Result, ensure};
use api_client::Client;
use apiserver::{
    auth::tokens::signing_keys::SigningKeys,
    storage::{EtcdStore, Store},
};
use forestay_config::{
    kubelet_options::{hollow_options, kubelet_options},
    roles::Role,
    settings::{ProxyChoice, RuntimeChoice, Settings},
};
use forestay_data_dir::{
    store::{InProcessStore, answer_other_servers, store_failed},
    swap, unfinished,
};
use forestay_machine::{host, local_machine::LocalMachine};
use forestay_membership::{
    cluster_service::ClusterService,
    revocations::{self, RevocationsService},
    tunnels,
};
use forestay_pki::certificates::{Certificates, Holder};
use forestay_rollouts::{
    keys,
    shared_settings::{self, Saved},
    upgrade::UpgradesService,
};
use futures::future::{BoxFuture, select};
use kubelet::runtime::fake::Fake;
use process_runtime::{
    ports_and_paths,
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

use crate::{console_routes, diagnostics::DiagnosticsService, local_api::LocalApi};

/// Largest request of `forestay.cluster.v1`, which machines call before they have a certificate.
const CLUSTER_REQUEST_BYTES_MAX: usize = 64 << 10;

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
    /// The API servers of the kubelet and proxy of `forestay up`, if there are other masters to fail over to.
    pub(crate) node_servers: Option<Servers>,
    /// The address where pods reach the API through this node's API proxy.
    pub pod_api_proxy: Option<SocketAddr>,
    /// Whether a parent process writes the kubeconfig and renews the certificates.
    pub is_supervised: bool,
    /// What the API server keeps in memory, and the node controller reads there.
    heartbeats: Arc<apiserver::Heartbeats>,
    /// Notifies once this master has applied a new keyring.
    pub(crate) keyring_changes: watch::Sender<()>,
    /// Whether the API server of this process has seen the initial namespaces.
    pub(crate) is_bootstrapped: watch::Sender<bool>,
    /// Where the witness has last said that it is.
    pub(crate) announced_witness: watch::Sender<Option<SocketAddr>>,
    hollow_starts: Arc<Semaphore>,
    local_api: LocalApi,
    gateways: gateways::Channels,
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
            node_servers: None,
            pod_api_proxy: None,
            is_supervised: false,
            heartbeats: Arc::default(),
            keyring_changes: watch::Sender::new(()),
            is_bootstrapped: watch::Sender::new(false),
            announced_witness: watch::Sender::new(None),
            hollow_starts: crate::hollow::start_slots(),
            local_api: LocalApi::default(),
            gateways: gateways::Channels::default(),
        }
    }

    /// The settings as they are now.
    pub fn latest(&self) -> Arc<Settings> {
        self.current.borrow().clone()
    }

    pub fn local(&self) -> LocalMachine {
        LocalMachine {
            known_servers: self.servers.clone(),
            store: self.store.clone(),
            is_supervised: self.is_supervised,
            ..self.settings.local()
        }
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
                Role::Apiserver => {
                    Box::pin(gateways::beside(self, role, shutdown.clone(), Box::pin(self.apiserver(shutdown)))).await
                }
                Role::Controllers => {
                    Box::pin(gateways::beside(self, role, shutdown.clone(), Box::pin(self.controllers(shutdown)))).await
                }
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
        raft_store::Member::start(self.settings.store_options()).await.context("cannot open the store")
    }

    async fn raft_store(&self, shutdown: Shutdown) -> Result<()> {
        let maintenance = tokio::select! {
            lock = swap::lock_if_present(&self.settings.data_dir) => lock?,
            () = shutdown.triggered() => return Ok(()),
        };
        unfinished::check_complete_or_new(&self.settings.data_dir)?;
        let node = self.open_store().await?;
        drop(maintenance);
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
        let (local, key_options) = (self.local(), self.key_options());
        let encrypted = keys::master::encrypted(&local, &key_options, store)?;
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
                advertise: Some((settings.local().advertise_address(), settings.ports.api_port)),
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
                other_metrics: || controllers::metrics_text() + &forestay_backup::metrics_text(),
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
        let cluster =
            ClusterServer::new(ClusterService::new(local.clone(), self.service_options(), signing_keys, api.clone()))
                .max_decoding_message_size(CLUSTER_REQUEST_BYTES_MAX);
        let diagnostics = DiagnosticsServer::new(DiagnosticsService(local.clone()))
            .max_decoding_message_size(CLUSTER_REQUEST_BYTES_MAX);
        let upgrades = UpgradesService::new(local.clone(), settings.upgrades.allow_upgrades, api.shutdown.clone());
        let revoking =
            RevocationsService { api: api.clone(), local: local.clone(), has_wireguard: settings.remote.wireguard };
        let revoking = RevocationsServer::new(revoking).max_decoding_message_size(CLUSTER_REQUEST_BYTES_MAX);
        let server = server.with_services(
            Routes::new(cluster)
                .add_service(revoking)
                .add_service(tunnels::service::server(api.clone()))
                .add_service(gateways::server(self, &api)?)
                .add_service(upgrades.server())
                .add_service(keys::service::server(local.clone()))
                .add_service(shared_settings::server(local.clone(), self.current.subscribe()))
                .add_service(forestay_notifications::server(local.clone()))
                .add_service(diagnostics),
        );
        let routes = console_routes::routes(local.clone(), server.downgrade());
        let server = server.with_routes(routes);
        self.local_api.set(server.downgrade());
        let names = self.live(Settings::server_names);
        let served = tokio::select! {
            served = server.serve(listener, tls, shutdown) => served,
            never = self.signal_bootstrap(&server) => match never {},
            never = Box::pin(images::distribute_while_leading(self, &api)) => match never {},
            never = upgrades.run() => match never {},
            never = Box::pin(self.heartbeats.run(&api.objects)) => match never {},
            never = answer_other_servers(self.store.as_ref(), &self.heartbeats) => match never {},
            never = local.on_each_address(|| api.advertise(local.advertise_address())) => match never {},
            never = Box::pin(keys::master::follow(&local, &key_options, &api, &encrypted)) => match never {},
            never = revocations::replace_revoked(&local, &api, &names, settings.certificate_lifetime()) => match never {},
        };
        Box::pin(self.heartbeats.stop(&api.objects)).await;
        served
    }

    async fn signal_bootstrap(&self, server: &apiserver::Server) -> std::convert::Infallible {
        server.bootstrapped().await;
        self.is_bootstrapped.send_replace(true);
        std::future::pending().await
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
            let (moved, stop) = (self.settings.local().until_moved(), shutdown.child());
            let reconfigured = self.until_changed(|now| {
                let pools = [now.load_balancer_addresses.clone(), now.previous_load_balancer_addresses.clone()];
                (pools, now.addresses.virtual_addresses(), now.gateways.node_load_balancer, now.node_cidr_mask_size)
            });
            let reserved = control_plane::in_pool(self);
            let moved = select(Box::pin(moved), Box::pin(control_plane::until_changed_in_pool(self, &reserved)));
            let outdated = select(Box::pin(rotated), select(moved, reconfigured));
            let running = self.run_controllers(reserved.iter().copied().collect(), stop.clone());
            if run_until(outdated, &stop, running).await?.is_break() {
                break;
            }
        }
        Ok(())
    }

    async fn run_controllers(&self, control_plane_addresses: Vec<IpAddr>, shutdown: Shutdown) -> Result<()> {
        let settings = self.latest();
        let heartbeats = self.heartbeats.clone();
        let node_ports = settings.service_node_port_range.ports();
        let options = controllers::Options {
            deferred_renewals: Arc::new(move |node| heartbeats.node_renewal(node)),
            pod_cidr: settings.pod_cidr,
            node_prefix: settings.node_cidr_mask_size,
            load_balancer_addresses: settings.load_balancer_addresses.clone(),
            previous_load_balancer_addresses: settings.previous_load_balancer_addresses.clone(),
            virtual_addresses: settings.addresses.virtual_addresses(),
            control_plane_addresses,
            node_load_balancer: settings.gateways.node_load_balancer == Some(true),
            node_ports: i32::from(*node_ports.start())..=i32::from(*node_ports.end()),
            terms: self.gateways.terms.clone(),
            node_monitor_grace: Duration::from_secs(settings.node_grace_seconds),
            eviction_after: Duration::from_secs(settings.eviction_seconds),
            failover: failover::options(self),
            root_ca_pem: self.certificates().cluster_ca()?,
            authority: self.certificates().cluster_authority()?.map(Arc::new),
            listen: Some(settings.local().listen(settings.ports.controllers_port)),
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
            let (moved, stop) = (self.settings.local().until_moved(), shutdown.child());
            if run_until(moved, &stop, self.run_scheduler(configuration.clone(), stop.clone())).await?.is_break() {
                break;
            }
        }
        Ok(())
    }

    async fn run_scheduler(&self, configuration: scheduler::Configuration, shutdown: Shutdown) -> Result<()> {
        let options = scheduler::Options {
            configuration,
            listen: Some(self.settings.local().listen(self.settings.ports.scheduler_port)),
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
        let gateways = settings.node_directories().gateways();
        let proxies = gateways.clone();
        let mut options = kubelet::Options {
            gateway_traffic: Some(Arc::new(move |checked| Box::pin(gateway_node::traffic(proxies.clone(), checked)))),
            gateway_metrics: Some(Arc::new(move || Box::pin(gateway_node::metrics(gateways.clone())))),
            pause_binary: settings.pause_binary(),
            listen: Some(settings.local().listen(settings.ports.kubelet_port)),
            tls: Some(Arc::new(self.kubelet_tls(&Role::Kubelet)?)),
            is_beside_control_plane: self.store.is_some(),
            registration: settings.kubelet.registration.parse()?,
            exclusive_cpus: settings.kubelet.exclusive_cpus()?,
            shutdown_grace: settings.kubelet.shutdown_grace(),
            credential_providers: Arc::new(settings.kubelet.credential_providers()?),
            lease_client: Some(kubelet::LeaseClient::new(|| self.client(&Role::Kubelet))?),
            reconnect: Some(self.kubelet_connector()),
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
            node_ips: self.settings.local().advertise_addresses(),
            node_ip_changes: self.settings.local().address_changes(),
            cluster_cidr: self.settings.pod_cidr,
            node_starts: Some(self.hollow_starts.clone()),
            has_realistic_load: self.settings.is_realistic(node),
            lease_client: Some(kubelet::LeaseClient::new(|| self.client(&role))?),
            ..hollow_options(node, Fake::default(), &self.settings.directories().root)
        };
        if options.has_realistic_load {
            return Box::pin(realistic_load::run(self, &role, options, shutdown)).await;
        }
        kubelet::run(options, self.client(&role)?, shutdown).await
    }

    fn kubelet_connector(&self) -> kubelet::volume::replicas::Reconnect {
        let (local, holder) = (self.local(), Role::Kubelet.holder(&self.settings));
        Arc::new(move || {
            local.client_as(&holder).map(|client| client.with_field_manager(Role::Kubelet.field_manager()))
        })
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
            node_ip: Some(settings.local().source_address()),
            node_ip_changes: settings.local().address_changes(),
            mode,
            service_cidr: settings.service_cidr,
            cluster_cidr: Some(settings.pod_cidr),
            state_dir: settings.node_directories().proxy(),
            cleanup_on_exit: !settings.keep_rules,
            network_policies: settings.network_policies,
            listen: Some(settings.local().listen(settings.ports.proxy_port)),
            health: Some(settings.local().listen(settings.ports.proxy_health_port)),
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
            ended = gateways::run_proxy(self, options, shutdown) => ended,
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

    /// # Errors
    /// Returns an error if the holder's certificate cannot be read.
    pub fn client_as(&self, holder: &Holder) -> Result<Client> {
        self.local().client_as(holder)
    }

    /// # Errors
    /// Returns an error if the holder's certificate cannot be read.
    pub fn channel_as(&self, holder: &Holder) -> Result<Channel> {
        self.local().channel_as(holder)
    }

    /// The identity of a role in leader election: node name and listen address.
    ///
    /// No two processes share a listen address. A restarted process has the same identity, so it renews its lease
    /// instead of waiting for it to expire. The lease also shows where the leader is reached.
    fn candidate(&self, role: &Role) -> String {
        let port = role.port(&self.settings).map_or(0, |(_, number)| number);
        let place = SocketAddr::new(self.settings.local().advertise_address(), port);
        let name = format!("{}_{place}", self.settings.node_name());
        // With port 0 a restart may get the port of another process.
        if port == 0 { format!("{name}_{}", std::process::id()) } else { name }
    }

    fn identity(&self, role: &Role) -> Result<Identity> {
        Ok(self.certificates().identity(&role.holder(&self.settings))?)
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
        let address = self.settings.local().listen(number);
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

/// A node beside a master has its data directory inside the master's, so a machine that was reset and joins in another
/// role has its volumes in the other place.
fn take_over_volumes(settings: &Settings) {
    let own = settings.node_directories();
    let outer =
        own.root.parent().map(|parent| Settings { data_dir: parent.to_owned(), ..settings.clone() }.directories());
    let outer = outer.filter(|outer| outer.node_beside_master().root == own.root);
    for former in outer.into_iter().chain([own.node_beside_master()]).map(|former| former.kubelet()) {
        if let Err(error) = kubelet::volume_data::take_over(&former, &own.kubelet()) {
            let (from, to) = (former.join("volumes"), own.kubelet().join("volumes"));
            tracing::error!(%error, ?from, ?to, "cannot move the volumes kept by `forestay reset`: move them manually");
        }
    }
}

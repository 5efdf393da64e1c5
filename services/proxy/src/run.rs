//! Runs the proxy: first routes, then rules, then readiness, and the reverse at shutdown.

use std::{convert::Infallible, net::IpAddr, path::Path, sync::Arc, time::Duration};

use anyhow::{Context as _, anyhow, bail};
use api_client::{Cache, Changes as CacheChanges, Client, Reflector, Selection, events::Recorder};
use ipnet::IpNet;
use objects::ip_family::Family;
use parking_lot::RwLock;
use process_runtime::{
    ports_and_paths,
    shutdown::{Shutdown, Tasks},
    tick,
};
use proto::k8s::{
    core::v1::{Node, Service},
    discovery::v1::EndpointSlice,
};
use tokio::sync::{Notify, watch};
use tracing::{info, warn};

use crate::{
    announce::{self, Announcer, FitnessMonitor},
    budget::Budget,
    control_plane::{self, Reserved},
    dataplane::{CHECK_INTERVAL, Dataplane},
    dns,
    dual_stack::DualStack,
    gateways::Proxies,
    grpc::{self, ProxyService},
    handover,
    health::{self, HealthChecks, HealthState},
    iptables::{self, Iptables},
    ipvs::{self, Ipvs},
    isolation::Isolation,
    lost_endpoints,
    nftables::{self, Nftables, Ranges},
    node_addresses::{self, Monitor},
    nodes::OtherNodes,
    options::{Mode, Options},
    policy,
    reconciler::{BY_SERVICE, ENTRIES_MAX, Reconciler, RuleState, SyncStatus, service_of},
    route::Routes,
    sysctl,
};

const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(3);

/// Runs the service proxy until `shutdown`.
///
/// # Errors
/// Where the Service range is in use, the mode is not supported here, or a port is taken.
pub async fn run(options: Options, client: Client, shutdown: Shutdown) -> anyhow::Result<()> {
    if options.node_name.is_empty() {
        bail!("the proxy requires a node name");
    }
    let host_network = HostNetwork::prepare(&options).await?;
    let dataplane = open_dataplane(&options).await?;
    if let Some(host_network) = &host_network {
        host_network.unblock_control_plane(&options).await?;
    }
    let shutdown = shutdown.child();
    let tasks = Tasks::of(&shutdown);
    let own = Selection { fields: format!("metadata.name={}", options.node_name), ..Selection::default() };
    let builder = Reflector::builder(client.clone())
        .isolate_failures()
        .watch::<Service>(Selection::default())
        .index::<Service>(announce::ANNOUNCED, announce::announced)
        .index::<Service>(node_addresses::INDEX, node_addresses::index)
        .watch::<EndpointSlice>(Selection::default())
        .index::<EndpointSlice>(BY_SERVICE, service_of)
        .index::<EndpointSlice>(lost_endpoints::INDEX, lost_endpoints::index)
        .watch::<Node>(own);
    let builder = if options.dns.is_some() { dns::watch(builder) } else { builder };
    let reflector = builder.start(&tasks, shutdown.clone());
    // Start DNS before the caches are synced: running pods need external names meanwhile.
    let ranges = (options.service_cidr, options.cluster_cidr);
    let dns_server =
        options.dns.as_ref().map(|dns| dns::start(dns, ranges, &reflector, &tasks, &shutdown)).transpose()?;
    let (events, node_events) = (reflector.changes(), reflector.changes());
    let rule_state = Arc::new(RwLock::new(RuleState::default()));
    let (sync_status, checks) =
        (watch::Sender::new(SyncStatus::default()), watch::Sender::new(HealthChecks::default()));
    let service = ProxyService {
        backend: dataplane.name(),
        families: options.service_cidr.families().collect(),
        rule_state: rule_state.clone(),
        sync_status: sync_status.subscribe(),
    };
    grpc::serve(&options, service, &tasks, &shutdown).await?;
    let recorder = Recorder::start(client.clone(), "kube-proxy", &options.node_name, &tasks, shutdown.clone());
    let fitness = watch::Sender::new(None);
    if let Some(address) = options.health {
        let isolation = Isolation::start(reflector.clone(), options.control_plane.clone(), &tasks, &shutdown);
        let health = HealthState {
            checks: checks.subscribe(),
            is_cut_off: Arc::new(move || isolation.is_cut_off()),
            proxies: options.node_addresses.as_ref().map(|own| own.proxies.clone()),
            sync_status: sync_status.subscribe(),
            nodes: reflector.cache(),
            services: reflector.cache(),
            families: options.service_cidr.families().collect(),
            other_routes: announce::fitness_route(fitness.subscribe()),
            recorder: recorder.clone(),
            node_name: options.node_name.clone(),
        };
        health::serve(address, health, &tasks, &shutdown).await?;
    }

    let is_ipvs = dataplane.name() == "ipvs";
    if options.mode != Mode::Recording {
        enforce_policies(&options, client.clone(), is_ipvs, &tasks, &shutdown).await?;
    }
    let is_ready = tokio::select! {
        () = shutdown.triggered() => false,
        () = reflector.synced() => match &host_network {
            Some(host_network) => host_network.install(&options, &reflector.cache(), node_events, is_ipvs, &shutdown).await?,
            None => true,
        }
    };
    if is_ready {
        info!(node = options.node_name, mode = dataplane.name(), "service proxy running");
        let family = Family::of_network(options.service_cidr.first());
        let node_ip = node_address(&options, &reflector.cache(), family);
        if let Some(node_ip) = node_ip.filter(|_| host_network.is_some()) {
            let announcer = Announcer {
                client: client.clone(),
                node_name: options.node_name.clone(),
                node_ip: options.node_ip_changes.clone().unwrap_or_else(|| watch::channel(node_ip).1),
                control_plane: options.control_plane.clone(),
                filter: match dataplane.name() {
                    "ipvs" => Some(announce::Rules::DropArpReplies),
                    "nftables" => Some(announce::Rules::RefuseOtherPorts),
                    _ => None,
                },
                reflector: reflector.clone(),
                sync_status: sync_status.subscribe(),
                fitness: fitness.subscribe(),
                is_contender: watch::Sender::new(false),
            };
            // IPVS would capture the API port of the virtual address too.
            let own = options.node_addresses.as_ref().filter(|_| !is_ipvs);
            let monitor = FitnessMonitor {
                client: client.clone(),
                node_name: options.node_name.clone(),
                node_ip,
                reflector: reflector.clone(),
                sync_status: sync_status.subscribe(),
                proxies: own.map_or_else(|| watch::Sender::default().subscribe(), |own| own.proxies.clone()),
                is_contender: announcer.is_contender.subscribe(),
                fitness: fitness.clone(),
            };
            tasks.spawn("address fitness", monitor.run(tasks.clone(), shutdown.clone()));
            tasks.spawn("load balancer addresses", announcer.run(shutdown.clone()));
        }
        if host_network.is_some() && !is_ipvs {
            lost_endpoints::start(client.clone(), reflector.clone(), &tasks, &shutdown);
        }
        let rebuild_due = Arc::new(Notify::new());
        let (on_node, proxies) = serve_node_addresses(&options, &reflector, is_ipvs, &tasks, &shutdown).await;
        let reconciler = Reconciler {
            on_node,
            proxies,
            other_nodes: OtherNodes::start(client.clone(), options.node_name.clone(), &tasks, &shutdown),
            budget: Budget::new(|[entries, _]| entries <= ENTRIES_MAX),
            recorder,
            rebuild_due: rebuild_due.clone(),
            node_name: options.node_name.clone(),
            zone: String::new(),
            service_cidr: options.service_cidr,
            services: reflector.cache(),
            slices: reflector.cache(),
            reflector: reflector.clone(),
            dataplane,
            dns_server,
            api_proxy: options.api_proxy,
            control_plane: options.control_plane.clone(),
            reserved: Reserved::default(),
            rule_state,
            sync_status,
            checks,
        };
        let mut dataplane = tokio::select! {
            dataplane = reconciler.run(events, shutdown.clone()) => dataplane,
            never = follow_node_ip(host_network.as_ref(), &options, reflector.cache(), &rebuild_due) => match never {},
            never = monitor_host(host_network.as_ref(), &options, reflector.cache()) => match never {},
        };
        if options.cleanup_on_exit && !handover::has_begun() {
            dataplane.remove().await?;
            if let Some(host_network) = host_network {
                host_network.remove(&options.state_dir).await?;
            }
        }
    }
    tasks.join(SHUTDOWN_TIMEOUT).await;
    if options.cleanup_on_exit && !handover::has_begun() && options.mode != Mode::Recording {
        policy::remove(&options.state_dir).await?;
        announce::remove().await?;
        node_addresses::remove().await?;
    }
    Ok(tasks.check()?)
}

/// Removes everything that a proxy left on this machine: rules, routes, kernel settings.
///
/// # Errors
/// Where something exists but cannot be removed.
pub async fn cleanup(state_dir: &Path) -> anyhow::Result<()> {
    nftables::remove().await?;
    ipvs::remove(state_dir).await?;
    iptables::remove().await?;
    policy::remove(state_dir).await?;
    announce::remove().await?;
    node_addresses::remove().await?;
    announce::virtual_address::release().await?;
    announce::virtual_address::unpark().await?;
    Routes::open()?.remove(|_| false).await?;
    sysctl::restore(state_dir)
}

/// Starts the monitor of the node's own addresses, and returns the reconciler's inputs.
async fn serve_node_addresses(
    options: &Options,
    reflector: &Reflector,
    is_ipvs: bool,
    tasks: &Tasks,
    shutdown: &Shutdown,
) -> (watch::Receiver<node_addresses::Frontends>, watch::Receiver<Proxies>) {
    let Some(own) = &options.node_addresses else {
        return (watch::Sender::default().subscribe(), watch::Sender::default().subscribe());
    };
    let monitor = Monitor::new(own.clone(), options.node_name.clone(), reflector.clone(), is_ipvs).await;
    let frontends = monitor.frontends();
    tasks.spawn("node addresses", monitor.run(shutdown.clone()));
    (frontends, own.proxies.clone())
}

/// Starts to enforce NetworkPolicies, or removes what an earlier proxy has left of them.
async fn enforce_policies(
    options: &Options,
    client: Client,
    is_ipvs: bool,
    tasks: &Tasks,
    shutdown: &Shutdown,
) -> anyhow::Result<()> {
    if !options.network_policies {
        return policy::remove(&options.state_dir).await;
    }
    let enforcer = policy::Enforcer {
        client,
        node_name: options.node_name.clone(),
        hook: if is_ipvs { policy::Hook::Postrouting } else { policy::Hook::Forward },
        state_dir: options.state_dir.clone(),
        proxies: options
            .node_addresses
            .as_ref()
            .map_or_else(|| watch::Sender::default().subscribe(), |own| own.proxies.clone()),
    };
    tasks.spawn("network policies", enforcer.run(tasks.clone(), shutdown.clone()));
    Ok(())
}

async fn open_dataplane(options: &Options) -> anyhow::Result<Box<dyn Dataplane>> {
    if options.mode == Mode::Recording {
        return Ok(Box::new(options.recording.clone()));
    }
    let mut ranges = Ranges::of(options.service_cidr, options.cluster_cidr).into_iter();
    let first = ranges.next().context("no service range is configured")?;
    let dataplane = open_mode(options.mode, first, &options.state_dir).await?;
    let dataplane: Box<dyn Dataplane> = match ranges.next() {
        None => dataplane,
        Some(second) => {
            // The mode that was found for the first family.
            let mode = dataplane.name().parse().map_err(|error: String| anyhow!(error))?;
            let other = open_mode(mode, second, &options.state_dir).await;
            let other = other.with_context(|| format!("cannot use {} for {}", dataplane.name(), second.family()))?;
            Box::new(DualStack { first: (first.family(), dataplane), second: (second.family(), other) })
        }
    };
    // Rules of other modes would interfere.
    if dataplane.name() != "ipvs" {
        ipvs::remove(&options.state_dir).await?;
    }
    match dataplane.name() {
        "iptables" => nftables::remove().await?,
        _ => iptables::remove().await?,
    }
    Ok(dataplane)
}

/// Opens the dataplane of a mode for one IP family.
async fn open_mode(mode: Mode, ranges: Ranges, state_dir: &Path) -> anyhow::Result<Box<dyn Dataplane>> {
    Ok(match mode {
        Mode::Auto => detect_dataplane(ranges, state_dir).await?,
        Mode::Nftables => Box::new(Nftables::probe(ranges).await?),
        Mode::Ipvs => {
            let dataplane = Ipvs::open(ranges, state_dir).await;
            Box::new(dataplane.context("cannot use IPVS for services (--proxy-mode nftables works without it)")?)
        }
        Mode::Iptables => Box::new(Iptables::probe(ranges).await?),
        Mode::Recording => bail!("recording mode does not install kernel rules"),
    })
}

async fn detect_dataplane(ranges: Ranges, state_dir: &Path) -> anyhow::Result<Box<dyn Dataplane>> {
    // A change of the mode would cut the open connections.
    if ipvs::is_in_use(state_dir) {
        match Ipvs::open(ranges, state_dir).await {
            Ok(dataplane) => return Ok(Box::new(dataplane)),
            Err(error) => info!(reason = format!("{error:#}"), "IPVS is no longer available; trying nftables"),
        }
    }
    match Nftables::probe(ranges).await {
        Ok(dataplane) => Ok(Box::new(dataplane)),
        Err(error) => {
            info!(reason = format!("{error:#}"), "nftables is not available; trying iptables");
            // Report both errors: most machines lack only the package nftables.
            let dataplane = Iptables::probe(ranges).await.map_err(|other| error.context(format!("{other:#}")));
            Ok(Box::new(dataplane.context("cannot find a supported proxy mode")?))
        }
    }
}

/// Routes and kernel settings that every dataplane needs, except the recording one.
struct HostNetwork(Routes);

impl HostNetwork {
    /// Checks for conflicts before anything is changed.
    async fn prepare(options: &Options) -> anyhow::Result<Option<Self>> {
        if options.mode == Mode::Recording {
            return Ok(None);
        }
        let routes = Routes::open()?;
        for services in options.service_cidr.iter() {
            routes.check_free(services).await?;
        }
        Ok(Some(Self(routes)))
    }

    /// Removes routes and filters of an earlier process that block a master. The caches cannot sync before that.
    async fn unblock_control_plane(&self, options: &Options) -> anyhow::Result<()> {
        announce::stop_rejecting().await;
        let is_of_control_plane = |range: IpNet| {
            range == IpNet::from(range.addr()) && control_plane::has_address(&options.control_plane, range.addr())
        };
        self.0.remove(|range| !is_of_control_plane(range)).await
    }

    /// Installs routes and settings once the node's address is known. False if shutdown came first.
    async fn install(
        &self,
        options: &Options,
        nodes: &Cache<Node>,
        mut events: CacheChanges,
        is_ipvs: bool,
        shutdown: &Shutdown,
    ) -> anyhow::Result<bool> {
        let address = loop {
            if let Some(address) = node_address(options, nodes, Family::of_network(options.service_cidr.first())) {
                break address;
            }
            info!(node = options.node_name, "waiting for the node's address");
            tokio::select! {
                () = shutdown.triggered() => return Ok(false),
                events = events.recv_all() => if events.is_empty() { return Ok(false) },
            }
        };
        for family in options.service_cidr.families() {
            sysctl::enable_forwarding(&options.state_dir, family)?;
        }
        sysctl::configure_conntrack(&options.state_dir)?;
        // IPVS manages the routes of single addresses itself.
        let is_single = |range: IpNet| range.prefix_len() == range.max_prefix_len();
        // These stay in place: DNS answers already, and could send nothing while its route is away.
        let wanted = local_ranges(options);
        self.0.remove(|range| wanted.contains(&range) || is_single(range) && is_ipvs).await?;
        self.install_routes(options, nodes, address).await?;
        Ok(true)
    }

    async fn install_routes(&self, options: &Options, nodes: &Cache<Node>, address: IpAddr) -> anyhow::Result<()> {
        let source = |range| match Family::of_network(range) {
            family if family == Family::of(address) => Some(address),
            family => node_address(options, nodes, family),
        };
        for range in local_ranges(options) {
            self.0.install(range, source(range)).await?;
        }
        Ok(())
    }

    async fn restore(&self, options: &Options, nodes: &Cache<Node>) -> anyhow::Result<()> {
        for family in options.service_cidr.families() {
            sysctl::enable_forwarding(&options.state_dir, family)?;
        }
        for range in local_ranges(options) {
            if !self.0.is_installed(range).await? {
                self.0.install(range, node_address(options, nodes, Family::of_network(range))).await?;
            }
        }
        Ok(())
    }

    async fn remove(&self, state_dir: &Path) -> anyhow::Result<()> {
        self.0.remove(|_| false).await?;
        sysctl::restore(state_dir)
    }
}

/// The Services' ranges, and the address of the DNS server unless that is local anyway. Gateway proxies listen on
/// that address too, in every IP family.
fn local_ranges(options: &Options) -> Vec<IpNet> {
    let dns = options.dns.as_ref().map(|dns| dns.listen.ip()).filter(|address| !address.is_loopback());
    let families = options.service_cidr.families().filter(|_| options.node_addresses.is_some());
    let gateways =
        families.map(|family| ports_and_paths::dns(family == Family::IPv6).ip()).filter(|it| Some(*it) != dns);
    options.service_cidr.iter().chain(dns.into_iter().chain(gateways).map(IpNet::from)).collect()
}

/// Restores the routes and IP forwarding after another program, such as a network manager, has removed them.
async fn monitor_host(host_network: Option<&HostNetwork>, options: &Options, nodes: Cache<Node>) -> Infallible {
    let Some(host_network) = host_network else { std::future::pending::<!>().await };
    loop {
        tick::sleep(CHECK_INTERVAL).await;
        if let Err(error) = host_network.restore(options, &nodes).await {
            warn!(error = format!("{error:#}"), "cannot restore the Service routes; retrying");
        }
    }
}

/// Installs the routes again at each new address of the node: the kernel has removed them with their source.
async fn follow_node_ip(
    host_network: Option<&HostNetwork>,
    options: &Options,
    nodes: Cache<Node>,
    rebuild_due: &Notify,
) -> Infallible {
    const RETRY: Duration = Duration::from_secs(5);
    if let Some((host_network, mut changes)) = host_network.zip(options.node_ip_changes.clone()) {
        while changes.changed().await.is_ok() {
            let address = *changes.borrow_and_update();
            match host_network.install_routes(options, &nodes, address).await {
                // For the routes of single addresses.
                Ok(()) => rebuild_due.notify_one(),
                Err(error) => {
                    warn!(error = format!("{error:#}"), "cannot install the Service routes; retrying");
                    tokio::time::sleep(RETRY).await;
                    changes.mark_changed();
                }
            }
        }
    }
    std::future::pending().await
}

fn node_address(options: &Options, nodes: &Cache<Node>, family: Family) -> Option<IpAddr> {
    let present = options.node_ip_changes.as_ref().map(|changes| *changes.borrow()).filter(|ip| !ip.is_loopback());
    let given = present.or(options.node_ip).filter(|address| Family::of(*address) == family);
    given.or_else(|| internal_ip(&*nodes.get("", &options.node_name)?, family))
}

fn internal_ip(node: &Node, family: Family) -> Option<IpAddr> {
    let addresses = node.status.as_ref()?.addresses.iter().filter(|address| address.r#type == "InternalIP");
    let mut addresses = addresses.filter_map(|address| address.address.parse().ok());
    addresses.find(|address| Family::of(*address) == family)
}

//! LoadBalancer Services on this node's own addresses.
//!
//! The node reports who holds each requested port, and the load balancer controller lists it in the status of Services whose
//! ports are free. The node never relies on that status alone: it forwards a port only while the host does not use it.

mod guard;
mod quota;
mod sockets;

use std::{
    collections::{BTreeMap, BTreeSet},
    net::{IpAddr, Ipv4Addr},
    sync::Arc,
    time::Duration,
};

use api_client::{Change, Client, PatchKind, Reflector};
use objects::load_balancer::{self, GATEWAY_LABEL, GATEWAYS_ANNOTATION, ON_NODES, PORTS_ANNOTATION};
use process_runtime::{ports_and_paths, shutdown::Shutdown, tick};
use proto::{
    Kind,
    k8s::core::v1::{Node, Service},
};
use serde_json::json;
use tokio::{
    sync::watch,
    time::{Instant, sleep, timeout},
};
use tracing::{debug, warn};

pub(crate) use self::guard::remove;
use self::{guard::Guard, sockets::Listener};
use crate::{
    control_plane::own_addresses,
    gateways::Proxies,
    rules::{Frontend, Protocol, ServiceKey, is_of_each_node},
};

/// An index of Services, with the values [`ON_NODES`], [`GATEWAY_LABEL`] and [`load_balancer::VIRTUAL_ADDRESS`].
pub(crate) const INDEX: &str = "node addresses";
const SCAN_INTERVAL: Duration = Duration::from_secs(2);
/// Used after [`SETTLE_DELAY`] without changes, if no port is contested and the [`Guard`] protects new listeners.
const IDLE_SCAN_INTERVAL: Duration = Duration::from_secs(10);
const SETTLE_DELAY: Duration = Duration::from_secs(30);
/// A program that restarts within this time keeps its port.
const RELEASE_DELAY: Duration = Duration::from_secs(15);
/// Ports that are refused even while nothing listens on them.
const RESERVED: [(Protocol, u16, &str); 6] = [
    (Protocol::Tcp, 22, "SSH"),
    (Protocol::Udp, 68, "DHCP"),
    (Protocol::Udp, 546, "DHCPv6"),
    (Protocol::Udp, ports_and_paths::POD_TUNNEL, "the pod network"),
    (Protocol::Udp, ports_and_paths::WIREGUARD, "the pod network"),
    (Protocol::Udp, ports_and_paths::REPLICATION, "volume replication"),
];

type Port = (Protocol, u16);
/// The frontends of each Service on this node's addresses.
pub(crate) type Frontends = BTreeMap<ServiceKey, BTreeSet<Frontend>>;

#[derive(Clone)]
pub struct Options {
    /// A client with the node's own certificate, which may annotate its Node.
    pub client: Client,
    /// The TCP ports of Forestay's roles on this machine, with their names.
    pub cluster_ports: Vec<(u16, &'static str)>,
    pub proxies: watch::Receiver<Proxies>,
    /// Receives whether the cluster has Gateways, once that is known.
    pub has_gateways: watch::Sender<Option<bool>>,
}

pub(crate) fn index(service: &Service) -> Vec<String> {
    let on_nodes = load_balancer::find_condition(service, ON_NODES).map(|_| ON_NODES);
    let gateway = service.meta().labels.get(GATEWAY_LABEL).map(|_| GATEWAY_LABEL);
    let floating = load_balancer::virtual_addresses(service).next().map(|_| load_balancer::VIRTUAL_ADDRESS);
    on_nodes.into_iter().chain(gateway).chain(floating).map(str::to_owned).collect()
}

/// Follows the Services and the host's sockets.
pub(crate) struct Monitor {
    options: Options,
    node_name: String,
    reflector: Reflector,
    /// IPVS cannot forward the loopback address.
    forwards_loopback: bool,
    frontends: watch::Sender<Frontends>,
    /// The holder of each requested port; empty if the port is free. Also the exceeded limits.
    report: watch::Sender<BTreeMap<String, String>>,
    /// The host's programs on requested ports, and when they were last seen.
    holders: BTreeMap<Port, (String, Instant)>,
    guard: Guard,
}

impl Monitor {
    /// Computes the first frontends, so that the first rules after a restart include them.
    pub async fn new(options: Options, node_name: String, reflector: Reflector, is_ipvs: bool) -> Self {
        let mut monitor = Self {
            options,
            node_name,
            reflector,
            forwards_loopback: !is_ipvs,
            frontends: watch::Sender::default(),
            report: watch::Sender::default(),
            holders: BTreeMap::new(),
            guard: Guard::default(),
        };
        monitor.scan(&monitor.services()).await;
        monitor
    }

    pub fn frontends(&self) -> watch::Receiver<Frontends> {
        self.frontends.subscribe()
    }

    pub async fn run(mut self, shutdown: Shutdown) {
        // Separate, so that an unreachable API server does not delay the scans.
        let reporting = report(
            self.options.clone(),
            self.node_name.clone(),
            self.reflector.clone(),
            self.report.subscribe(),
            !self.forwards_loopback,
        );
        tokio::select! {
            () = shutdown.triggered() => {}
            () = reporting => {}
            () = self.follow() => {}
        }
    }

    async fn follow(&mut self) {
        let (mut changes, cache) = (self.reflector.changes(), self.reflector.cache::<Service>());
        let mut changed_at = Instant::now();
        loop {
            let services = self.services();
            self.scan(&services).await;
            let known: BTreeSet<_> = services.iter().map(|it| (&it.meta().namespace, &it.meta().name)).collect();
            let is_relevant = |change: &Change| {
                change.is::<Service>()
                    && (known.contains(&(&change.namespace, &change.name))
                        || cache.get(&change.namespace, &change.name).is_some_and(|it| !index(&it).is_empty()))
            };
            // The guard does not apply to IPVS.
            let is_guarded = self.forwards_loopback && self.guard.is_in_force();
            let is_idle = is_guarded && self.holders.is_empty() && changed_at.elapsed() > SETTLE_DELAY;
            let due = tick::deadline(if is_idle { IDLE_SCAN_INTERVAL } else { SCAN_INTERVAL });
            loop {
                publish(&self.options.has_gateways, Some(cache.count_by_index(INDEX, GATEWAY_LABEL) > 0));
                let batch = tokio::select! {
                    batch = changes.recv_all() => batch,
                    () = tokio::time::sleep_until(due), if !known.is_empty() => break,
                };
                if batch.is_empty() {
                    return;
                }
                if batch.iter().any(is_relevant) {
                    changed_at = Instant::now();
                    break;
                }
                if batch.iter().any(Change::is::<Node>) {
                    break;
                }
            }
        }
    }

    /// Oldest first.
    fn services(&self) -> Vec<Arc<Service>> {
        let mut services = self.reflector.cache::<Service>().by_index(INDEX, ON_NODES);
        services.sort_by_cached_key(|it| {
            let created = it.meta().creation_timestamp.map(|time| time.seconds);
            (created, it.meta().uid.clone())
        });
        services
    }

    async fn scan(&mut self, services: &[Arc<Service>]) {
        let (mut frontends, mut holders) = (Frontends::new(), BTreeMap::new());
        let quota::Selected { ports, limits } = quota::select(services);
        if !services.is_empty() {
            match sockets::listeners() {
                Ok(listeners) => {
                    let addresses: Vec<IpAddr> =
                        own_addresses().into_iter().filter(|it| !is_of_each_node(*it)).collect();
                    let published = self.published(&addresses);
                    holders = self.find_holders(ports, &listeners, &published).await;
                    for service in services {
                        let key = ServiceKey {
                            namespace: service.meta().namespace.clone(),
                            name: service.meta().name.clone(),
                        };
                        frontends.insert(key, self.frontends_of(service, &holders, &listeners, &addresses));
                    }
                }
                Err(error) => return warn!(%error, "cannot list the host's sockets for LoadBalancer Services"),
            }
        }
        // A frontend stays guarded until the next scan, because its Service rule is removed later.
        let mut guarded: BTreeSet<Frontend> = frontends.values().flatten().copied().collect();
        if !services.is_empty() {
            guarded.extend(self.frontends.borrow().values().flatten());
        }
        self.guard.set(guarded).await;
        publish(&self.frontends, frontends);
        let named =
            holders.into_iter().map(|((protocol, port), holder)| (format!("{port}/{}", protocol.name()), holder));
        publish(&self.report, named.chain(limits).collect());
    }

    /// The addresses in the Node's status, or all if it has none of them. A host program on any other address, such as
    /// that of a VPN, takes its port only on that address.
    fn published(&self, addresses: &[IpAddr]) -> Vec<IpAddr> {
        let node = self.reflector.cache::<Node>().get("", &self.node_name).unwrap_or_default();
        let listed = node.status.iter().flat_map(|status| &status.addresses);
        let published: Vec<IpAddr> =
            listed.filter_map(|it| it.address.parse::<IpAddr>().ok()).filter(|it| addresses.contains(it)).collect();
        if published.is_empty() { addresses.to_vec() } else { published }
    }

    async fn find_holders(
        &mut self,
        ports: BTreeSet<Port>,
        listeners: &[Listener],
        addresses: &[IpAddr],
    ) -> BTreeMap<Port, String> {
        self.holders.retain(|_, (_, seen)| seen.elapsed() < RELEASE_DELAY);
        let mut holders = BTreeMap::new();
        for port in ports {
            let holder = if let Some(holder) = reserved(port, &self.options.cluster_ports) {
                holder
            } else if let Some(inode) = listener_on(listeners, port, addresses) {
                let holder = match self.holders.remove(&port) {
                    Some((holder, _)) => holder,
                    None => tokio::task::spawn_blocking(move || sockets::owner(inode))
                        .await
                        .unwrap_or_else(|_| "the host".to_owned()),
                };
                self.holders.insert(port, (holder.clone(), Instant::now()));
                holder
            } else {
                self.holders.get(&port).map(|(holder, _)| holder.clone()).unwrap_or_default()
            };
            holders.insert(port, holder);
        }
        holders
    }

    fn frontends_of(
        &self,
        service: &Service,
        holders: &BTreeMap<Port, String>,
        listeners: &[Listener],
        addresses: &[IpAddr],
    ) -> BTreeSet<Frontend> {
        let node = self.reflector.cache::<Node>().get("", &self.node_name).unwrap_or_default();
        let is_own = |ip: &str| node.status.iter().flat_map(|status| &status.addresses).any(|own| own.address == ip);
        let entries = load_balancer::ingress(service).iter().filter(|entry| is_own(&entry.ip));
        let granted = entries.flat_map(|entry| &entry.ports).filter(|status| status.error.is_none());
        let mut granted: Vec<Port> = granted.filter_map(|status| parse_port(&status.protocol, status.port)).collect();
        if let Some((nodes, ports)) = load_balancer::retained(service)
            && nodes.into_iter().any(is_own)
        {
            let ports = ports.into_iter().filter_map(|port| port.split_once('/'));
            granted.extend(ports.filter_map(|(port, protocol)| parse_port(protocol, port.parse().ok()?)));
        }
        // Local programs trust the loopback address, so tenants' Services never get it.
        let loopback =
            (is_system_gateway(service) && self.forwards_loopback).then_some(IpAddr::V4(Ipv4Addr::LOCALHOST));
        let mut frontends = BTreeSet::new();
        for (protocol, port) in granted {
            if holders.get(&(protocol, port)).is_some_and(String::is_empty) {
                let all = addresses.iter().copied().chain(loopback);
                let free = all.filter(|address| listener_on(listeners, (protocol, port), &[*address]).is_none());
                frontends.extend(free.map(|address| Frontend { address: Some(address), protocol, port }));
            }
        }
        frontends
    }
}

/// Keeps the annotations of the Node up to date.
async fn report(
    mut options: Options,
    name: String,
    reflector: Reflector,
    mut ports: watch::Receiver<BTreeMap<String, String>>,
    is_ipvs: bool,
) {
    const TIMEOUT: Duration = Duration::from_secs(10);
    let mut changes = reflector.changes();
    loop {
        let gateways: BTreeMap<String, String> =
            options.proxies.borrow_and_update().iter().map(|(uid, proxy)| (uid.clone(), proxy.error.clone())).collect();
        let node = reflector.cache::<Node>().get("", &name);
        // The annotation stays, because a restarted process has no proxies at first, and the address must keep serving.
        let is_annotated =
            |node: &Node| node.meta().annotations.contains_key(load_balancer::VIRTUAL_ADDRESS_ANNOTATION);
        let is_gateway_node = !gateways.is_empty() || node.as_deref().is_some_and(is_annotated);
        let reports = [(PORTS_ANNOTATION, ports.borrow_and_update().clone()), (GATEWAYS_ANNOTATION, gateways)];
        let mut wanted =
            BTreeMap::from(reports.map(|(key, report)| (key, (!report.is_empty()).then(|| json!(report).to_string()))));
        wanted.insert(load_balancer::VIRTUAL_ADDRESS_ANNOTATION, is_gateway_node.then(|| (!is_ipvs).to_string()));
        if node
            .is_some_and(|node| wanted.iter().any(|(key, value)| node.meta().annotations.get(*key) != value.as_ref()))
        {
            let patch = json!({"metadata": {"annotations": wanted}}).to_string();
            let patching = options.client.patch::<Node>("", &name, "", PatchKind::Merge, patch.as_bytes());
            let result = timeout(TIMEOUT, patching).await;
            if !matches!(result, Ok(Ok(_))) {
                debug!(?result, "cannot report load balancer ports; retrying");
                sleep(SCAN_INTERVAL).await;
                continue;
            }
        }
        tokio::select! {
            batch = changes.recv_all() => if batch.is_empty() { return },
            Ok(()) = ports.changed() => {}
            Ok(()) = options.proxies.changed() => {}
        }
    }
}

pub(crate) fn publish<T: PartialEq>(sender: &watch::Sender<T>, value: T) {
    sender.send_if_modified(|sent| std::mem::replace(sent, value) != *sent);
}

fn parse_port(protocol: &str, port: i32) -> Option<Port> {
    Protocol::parse(protocol).filter(|protocol| *protocol != Protocol::Sctp).zip(u16::try_from(port).ok())
}

fn is_system_gateway(service: &Service) -> bool {
    service.meta().namespace == "kube-system" && service.meta().labels.contains_key(GATEWAY_LABEL)
}

/// Default ports are reserved too, because another role may start on this machine later.
fn reserved(port: Port, cluster_ports: &[(u16, &'static str)]) -> Option<String> {
    let mut roles = cluster_ports.iter().copied().chain(ports_and_paths::PORTS.map(|role| (role.default, role.name)));
    let role = roles.find(|(number, _)| (Protocol::Tcp, *number) == port).map(|(_, name)| format!("Forestay's {name}"));
    role.or_else(|| {
        RESERVED.iter().find(|(protocol, number, _)| (*protocol, *number) == port).map(|it| it.2.to_owned())
    })
}

/// The inode of a socket that receives this port's traffic on one of the addresses.
fn listener_on(listeners: &[Listener], port: Port, addresses: &[IpAddr]) -> Option<u64> {
    let mut on_port = listeners.iter().filter(|it| (it.protocol, it.address.port()) == port);
    on_port.find(|it| it.address.ip().is_unspecified() || addresses.contains(&it.address.ip())).map(|it| it.inode)
}

#[cfg(test)]
mod tests {
    use api_client::Selection;
    use process_runtime::shutdown::Tasks;
    use proto::k8s::meta::v1::Condition;

    use super::*;

    #[tokio::test]
    async fn unrelated_service_does_not_cause_a_scan() {
        let (client, api) = client_testing::FakeApi::start().await;
        let put = |name: &str, condition: &str| {
            let mut service = Service::default();
            (service.meta_mut().namespace, service.meta_mut().name) = ("default".into(), name.into());
            service
                .status
                .get_or_insert_default()
                .conditions
                .push(Condition { r#type: condition.into(), ..Default::default() });
            api.put(&service);
        };
        (0..100).for_each(|number| put(&format!("s{number}"), ON_NODES));
        let builder = Reflector::builder(client.clone()).watch::<Node>(Selection::default());
        let builder = builder.watch::<Service>(Selection::default()).index::<Service>(INDEX, index);
        let reflector = builder.start(&Tasks::new(), Shutdown::new());
        reflector.synced().await;
        let (proxies, has_gateways) = (watch::Sender::default().subscribe(), watch::Sender::default());
        let options = Options { client, cluster_ports: Vec::new(), proxies, has_gateways };
        let mut monitor = Monitor::new(options, "n1".into(), reflector.clone(), false).await;
        let (frontends, mut following) = (monitor.frontends(), Box::pin(monitor.follow()));
        let mut reads_for = async |name: &str, condition: &str| {
            put(name, condition);
            reflector.reached(api.revision()).await;
            let before = reflector.reads();
            assert!(futures::poll!(&mut following).is_pending());
            reflector.reads() - before
        };
        // A periodic scan can coincide with some of the changes.
        let mut fewest = u64::MAX;
        for number in 0..10 {
            fewest = fewest.min(reads_for(&format!("other{number}"), "Other").await);
        }
        assert_eq!(fewest, 1);
        for (condition, services) in [(ON_NODES, 101), ("Other", 100)] {
            reads_for("new", condition).await;
            assert_eq!(frontends.borrow().len(), services);
        }
    }
}

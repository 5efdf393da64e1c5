//! Connects each pod to the node: a veth pair with point-to-point routes.
//!
//! In the pod the default route leads to 169.254.1.1, and that of IPv6 to fe80::1. No interface has these addresses:
//! permanent neighbour entries map them to the MAC address of the node's end, so no ARP is needed. On the node a route
//! leads to each address of the pod. An `unreachable` route for the cluster's pod CIDR makes connections to deleted pods
//! fail at once.

use std::{
    collections::{BTreeMap, BTreeSet},
    fs::{self, File},
    io,
    net::{IpAddr, Ipv4Addr, Ipv6Addr},
    os::fd::AsRawFd,
    path::Path,
    sync::atomic::{AtomicU32, Ordering},
};

use ipnet::IpNet;
use kubelet_runtime::namespace::NetworkNamespace;
use netfilter::netlink::dump;
use objects::{
    ip_family::{Cidrs, Family},
    route_conflict::{self, ClusterRange, HostRoute},
};
use parking_lot::Mutex;
use rtnetlink::{
    Handle, LinkMessageBuilder, LinkUnspec, LinkVeth, RouteMessageBuilder, new_connection,
    packet_route::{
        link::{AfSpecInet6, AfSpecUnspec, In6AddrGenMode, InfoData, InfoVeth, LinkAttribute, LinkMessage},
        route::{RouteHeader, RouteMessage, RouteProtocol, RouteScope, RouteType},
    },
};
use sha2::{Digest, Sha256};
use tracing::{debug, info, warn};

use super::{
    Config, Error, kernel_routes,
    netlink::{
        LOCAL_TABLE, alias, assign_address, connect, destination, io_error, is_missing, is_present, limit_ipv6_route,
        link, list_routes, name, neighbour, netlink_error, route_to, spawn_connection,
    },
    routes::interface_mtu,
};

/// The pods' gateway: a link-local address, the same in every pod.
const GATEWAY: Ipv4Addr = Ipv4Addr::new(169, 254, 1, 1);
const GATEWAY_IPV6: Ipv6Addr = Ipv6Addr::new(0xfe80, 0, 0, 0, 0, 0, 0, 1);
/// MAC address of the node's end of every veth pair. Each pair is a link of its own, so one address is enough.
const NODE_MAC: [u8; 6] = [0x0e, 0xfe, 0xee, 0xee, 0xee, 0x01];
pub const POD_INTERFACE: &str = "eth0";
/// Prefix of the interface names on the node; a hash of the pod's uid follows.
pub(super) const PREFIX: &str = "fsp";
/// A high metric: routes that an operator sets take precedence.
const UNREACHABLE_METRIC: u32 = 4_278_198_272;
/// The route by the loopback interface has the metric 0 and stays in use for all others.
const LOOPBACK_METRIC: u32 = 4096;
/// Docker disables IPv6 in the network namespaces that it makes.
const DISABLE_IPV6: &str = "/proc/sys/net/ipv6/conf/all/disable_ipv6";

/// The kernel's setting for IP forwarding.
fn ip_forward(family: Family) -> &'static str {
    match family {
        Family::IPv4 => "/proc/sys/net/ipv4/ip_forward",
        Family::IPv6 => "/proc/sys/net/ipv6/conf/all/forwarding",
    }
}

/// Marker file: IP forwarding was off before the kubelet enabled it.
fn ip_forward_was_off(family: Family) -> &'static str {
    match family {
        Family::IPv4 => "ip-forward-was-off",
        Family::IPv6 => "ipv6-forward-was-off",
    }
}

/// The veth pairs of one node.
pub struct VethPairs {
    handle: Handle,
    net: IpNet,
    config: Config,
    /// The interface index and addresses of each connected pod, by uid.
    attached: Mutex<BTreeMap<String, (u32, Vec<IpAddr>)>>,
    /// The MTU that the routes of each IP family allow; 0 means the kernel's default.
    mtu: [AtomicU32; Family::ALL.len()],
}

/// What an interface has received and sent.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct InterfaceStats {
    pub received: Traffic,
    pub sent: Traffic,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Traffic {
    pub bytes: u64,
    pub packets: u64,
    pub errors: u64,
    pub dropped: u64,
}

/// The traffic of all interfaces of the node.
#[derive(Clone, Debug, Default)]
pub struct NodeTraffic(BTreeMap<String, InterfaceStats>);

impl NodeTraffic {
    /// Reads the kernel's counters, in the network namespace of the calling thread.
    pub fn read() -> Self {
        Self::parse(&fs::read_to_string("/proc/thread-self/net/dev").unwrap_or_default())
    }

    fn parse(text: &str) -> Self {
        let traffic = |numbers: &[u64]| match numbers {
            [bytes, packets, errors, dropped, ..] => {
                Some(Traffic { bytes: *bytes, packets: *packets, errors: *errors, dropped: *dropped })
            }
            _ => None,
        };
        let interface = |line: &str| {
            const RECEIVED: usize = 8;
            let (name, numbers) = line.split_once(':')?;
            let numbers: Vec<u64> = numbers.split_whitespace().filter_map(|number| number.parse().ok()).collect();
            let (received, sent) = numbers.split_at_checked(RECEIVED)?;
            Some((name.trim().to_owned(), InterfaceStats { received: traffic(received)?, sent: traffic(sent)? }))
        };
        Self(text.lines().filter_map(interface).collect())
    }

    /// The traffic of a pod's own interface; None if it has none.
    pub fn of_pod(&self, uid: &str) -> Option<InterfaceStats> {
        // What the node's end sends, the pod receives.
        let InterfaceStats { received, sent } = *self.0.get(&interface_name(uid))?;
        Some(InterfaceStats { received: sent, sent: received })
    }

    /// The traffic of the pod in whose namespace this was read.
    pub fn of_own_pod(&self) -> Option<InterfaceStats> {
        self.0.get(POD_INTERFACE).copied()
    }

    /// The node's own interfaces, without those that lead to containers.
    pub fn of_node(&self) -> impl Iterator<Item = (&str, &InterfaceStats)> {
        let is_own = |name: &str| name != "lo" && !name.starts_with("veth") && !is_interface_name(name);
        self.0.iter().map(|(name, stats)| (name.as_str(), stats)).filter(move |(name, _)| is_own(name))
    }
}

/// Opens a netlink socket in a pod's network namespace. Enables IPv6 there if the pod needs it.
async fn connect_in(namespace: &NetworkNamespace, needs_ipv6: bool) -> Result<Handle, Error> {
    let runtime = tokio::runtime::Handle::current();
    let open = move || {
        // trusted: provided by the kernel
        if needs_ipv6 && fs::read_to_string(DISABLE_IPV6)?.trim() != "0" {
            fs::write(DISABLE_IPV6, "0")?;
        }
        let _context = runtime.enter();
        let (connection, handle, _) = new_connection()?;
        spawn_connection(connection);
        Ok(handle)
    };
    namespace.run(open).await.map_err(io_error("cannot enter the pod's network namespace"))
}

fn interface_name(uid: &str) -> String {
    let digest = Sha256::digest(uid.as_bytes());
    let hex = hex::encode(&digest[..6]);
    format!("{PREFIX}{}", &hex[..11])
}

fn is_interface_name(name: &str) -> bool {
    name.strip_prefix(PREFIX).is_some_and(|hex| hex.len() == 11 && hex.bytes().all(|byte| byte.is_ascii_hexdigit()))
}

/// A pod's MAC address, derived from its first IP address.
fn pod_mac(ips: &[IpAddr]) -> [u8; 6] {
    let [a, b, c, d] = match ips.first() {
        Some(IpAddr::V4(ip)) => ip.octets(),
        Some(IpAddr::V6(ip)) => {
            let [.., a, b, c, d] = ip.octets();
            [a, b, c, d]
        }
        None => [0; 4],
    };
    [0x0a, 0x58, a, b, c, d]
}

impl VethPairs {
    /// Enables IP forwarding and adds the `unreachable` routes for the cluster's pod CIDR. `nets` is that of this node.
    ///
    /// # Errors
    /// The CIDR overlaps a route of the node, or the kernel refuses.
    pub async fn install(nets: Cidrs, config: &Config) -> Result<Self, Error> {
        let mtu = [config.mtu.unwrap_or_default().into(), 0.into()];
        let veths =
            Self { handle: connect()?, net: nets.first(), config: config.clone(), attached: Mutex::default(), mtu };
        for cluster in config.cluster_cidr.iter() {
            veths.check_overlap(cluster).await?;
        }
        veths.restore().await?;
        Ok(veths)
    }

    /// Restores IP forwarding, the `unreachable` routes and the routes to local pods. Network managers remove routes of
    /// other programs when they restart, and `sysctl --system` may turn forwarding off.
    ///
    /// # Errors
    /// Returns an error if the kernel rejects a change.
    pub async fn restore(&self) -> Result<(), Error> {
        let attached: Vec<_> = self.attached.lock().values().cloned().collect();
        let mut routed = BTreeSet::new();
        for cluster in self.config.cluster_cidr.iter() {
            let family = Family::of_network(cluster);
            enable_ip_forwarding(family, &self.config.state_dir)?;
            let routes = self.main_routes(family).await?;
            if !routes
                .iter()
                .any(|route| route.header.kind == RouteType::Unreachable && destination(route) == Some(cluster))
            {
                let added = self.handle.route().replace(unreachable_route(cluster)).execute().await;
                added.map_err(netlink_error(format!("cannot add the unreachable route for {cluster}")))?;
            }
            routed.extend(routes.iter().filter_map(destination));
        }
        for (index, ips) in attached {
            if ips.iter().all(|ip| routed.contains(&IpNet::from(*ip))) {
                continue;
            }
            match self.handle.link().set(LinkUnspec::new_with_ifindex(index).up().build()).execute().await {
                // The sandbox has stopped.
                Err(error) if is_missing(&error) => continue,
                result => result.map_err(netlink_error("cannot bring a pod's interface up"))?,
            }
            self.route(index, &ips).await?;
            info!(?ips, "restored the routes to a pod");
        }
        Ok(())
    }

    /// Lets the pod's interface pass packets of connections to loopback addresses of the node, for its host ports.
    pub async fn accept_loopback(&self, uid: &str, family: Family) {
        let interface = interface_name(uid);
        let accepted = match family {
            Family::IPv4 => {
                let path = format!("/proc/sys/net/ipv4/conf/{interface}/route_localnet");
                fs::write(&path, "1").map_err(io_error(format!("write {path}")))
            }
            Family::IPv6 => self.add_loopback_route(&interface).await,
        };
        if let Err(error) = accepted {
            debug!(interface, %error, %family, "host ports are not reachable on loopback addresses");
        }
    }

    /// The kernel takes packets for ::1 only where the interface that they come from has a route to it. Those that a pod
    /// sends to this address itself are dropped before.
    async fn add_loopback_route(&self, interface: &str) -> Result<(), Error> {
        let link = link(&self.handle, interface).await?;
        let index = link.ok_or_else(|| Error::Refused(format!("{interface} disappeared")))?.header.index;
        let route = route_to(IpAddr::V6(Ipv6Addr::LOCALHOST).into())
            .kind(RouteType::Local)
            .table_id(LOCAL_TABLE)
            .output_interface(index)
            // Each has its own, since the kernel takes routes with the same for one.
            .priority(LOOPBACK_METRIC.saturating_add(index));
        match self.handle.route().add(route.build()).execute().await {
            Err(error) if !is_present(&error) => {
                Err(netlink_error(format!("cannot add the route to ::1 via {interface}"))(error))
            }
            _ => Ok(()),
        }
    }

    /// Sets the MTU that the routes of an IP family allow. New pods get the smallest. Existing pods use path MTU discovery.
    pub fn set_mtu(&self, family: Family, mtu: u32) {
        self.mtu[family as usize].store(mtu, Ordering::Relaxed);
    }

    fn mtu(&self) -> Option<u32> {
        self.mtu.iter().map(|mtu| mtu.load(Ordering::Relaxed)).filter(|mtu| *mtu > 0).min()
    }

    /// Rejects a pod CIDR inside one of this machine's subnets, and warns about other routes that cover it.
    async fn check_overlap(&self, cluster: IpNet) -> Result<(), Error> {
        for route in self.main_routes(Family::of_network(cluster)).await? {
            let Some(destination) = destination(&route) else { continue };
            let is_connected = route.header.protocol == RouteProtocol::Kernel;
            match route_conflict::check(ClusterRange::Pods(cluster), HostRoute { destination, is_connected }) {
                Some(conflict) if conflict.is_fatal => return Err(Error::Refused(conflict.to_string())),
                Some(conflict) => warn!("{conflict}"),
                None => {}
            }
        }
        Ok(())
    }

    async fn main_routes(&self, family: Family) -> Result<Vec<RouteMessage>, Error> {
        let routes = list_routes(&self.handle, family).await?;
        Ok(routes.into_iter().filter(|route| route.header.table == RouteHeader::RT_TABLE_MAIN).collect())
    }

    /// Connects a pod. Does nothing if it is already connected.
    pub async fn attach(&self, uid: &str, namespace: &NetworkNamespace, ips: &[IpAddr]) -> Result<(), Error> {
        let node_end = interface_name(uid);
        let file = namespace.open().map_err(io_error("cannot connect the pod to the network"))?;
        let inside = connect_in(namespace, ips.iter().any(IpAddr::is_ipv6)).await?;
        if let Some(link) = link(&self.handle, &node_end).await? {
            let is_complete = alias(&link) == Some(self.alias(uid).as_str());
            if is_complete && self::link(&inside, POD_INTERFACE).await?.is_some() {
                self.attached.lock().insert(uid.to_owned(), (link.header.index, ips.to_vec()));
                return self.route(link.header.index, ips).await;
            }
            // The pod's end disappeared with an earlier sandbox, or an earlier kubelet ended during the setup.
            self.remove(&link).await?;
        }
        self.add_pair(&node_end, &file, ips).await?;
        let created = link(&self.handle, &node_end).await?;
        let created =
            created.ok_or_else(|| Error::Refused(format!("{node_end} disappeared: was the sandbox stopped?")))?;
        let index = created.header.index;
        if !ips.iter().any(IpAddr::is_ipv6) {
            self.omit_link_local_address(index).await;
        }
        let up = LinkUnspec::new_with_ifindex(index).up().build();
        self.handle.link().set(up).execute().await.map_err(netlink_error(format!("cannot bring {node_end} up")))?;
        configure_inside(&inside, ips, self.mtu()).await?;
        self.route(index, ips).await?;
        let marked = LinkUnspec::new_with_ifindex(index).alias(self.alias(uid)).build();
        self.handle
            .link()
            .set(marked)
            .execute()
            .await
            .map_err(netlink_error(format!("cannot set the alias of {node_end}")))?;
        self.attached.lock().insert(uid.to_owned(), (index, ips.to_vec()));
        debug!(?ips, interface = node_end, "pod connected");
        Ok(())
    }

    /// Interface alias that marks a complete setup. It has the pod CIDR, as test machines may run several kubelets.
    fn alias(&self, uid: &str) -> String {
        format!("{}{uid}", self.alias_prefix())
    }

    fn alias_prefix(&self) -> String {
        format!("forestay pod {} ", self.net)
    }

    async fn add_pair(&self, node_end: &str, namespace: &File, ips: &[IpAddr]) -> Result<(), Error> {
        let mtu = self.mtu().map(|mtu| interface_mtu(mtu, ips.iter().any(IpAddr::is_ipv6)));
        let peer = LinkMessageBuilder::<LinkUnspec>::new().name(POD_INTERFACE).address(pod_mac(ips).to_vec());
        // The pod's end is created directly in its namespace: moving an interface takes tens of milliseconds.
        let peer = mtu.into_iter().fold(peer, LinkMessageBuilder::mtu).setns_by_fd(namespace.as_raw_fd()).build();
        let pair = LinkMessageBuilder::<LinkVeth>::new(node_end, POD_INTERFACE)
            .address(NODE_MAC.to_vec())
            .set_info_data(InfoData::Veth(vec![InfoVeth::Peer(peer)]));
        let pair = mtu.into_iter().fold(pair, LinkMessageBuilder::mtu).build();
        let added = self.handle.link().add(pair).execute().await;
        added.map_err(netlink_error(format!("cannot create the veth pair {node_end}")))
    }

    /// Prevents an IPv6 link-local address on an interface that is still down. Each new address makes the processes that watch
    /// the node's addresses list all interfaces.
    async fn omit_link_local_address(&self, index: u32) {
        let mode = AfSpecUnspec::Inet6(vec![AfSpecInet6::AddrGenMode(In6AddrGenMode::None)]);
        let change = LinkUnspec::new_with_ifindex(index).append_attribute(LinkAttribute::AfSpecUnspec(vec![mode]));
        // Fails if the interface has no IPv6, and then it gets no address either.
        let _ = self.handle.link().set(change.build()).execute().await;
    }

    /// Adds the node's routes to the pod.
    async fn route(&self, index: u32, ips: &[IpAddr]) -> Result<(), Error> {
        for ip in ips.iter().copied() {
            let entry = self.handle.neighbour().replace(neighbour(index, ip, &pod_mac(ips)).build());
            entry.execute().await.map_err(netlink_error(format!("cannot set the neighbor entry for {ip}")))?;
            let route = route_to(ip.into()).output_interface(index).scope(RouteScope::Link).build();
            let added = self.handle.route().replace(route).execute().await;
            added.map_err(netlink_error(format!("cannot add the route to {ip}")))?;
        }
        Ok(())
    }

    async fn remove(&self, link: &LinkMessage) -> Result<(), Error> {
        match self.handle.link().del_ifindex(link.header.index).execute().await {
            Err(error) if !is_missing(&error) => {
                Err(netlink_error(format!("cannot remove {}", name(link).unwrap_or("a veth pair")))(error))
            }
            _ => Ok(()),
        }
    }

    /// Removes a pod's veth pair. One that disappeared with its namespace is no error.
    pub async fn detach(&self, uid: &str) -> Result<(), Error> {
        self.attached.lock().remove(uid);
        match link(&self.handle, &interface_name(uid)).await? {
            Some(link) => self.remove(&link).await,
            None => Ok(()),
        }
    }

    /// Removes the veth pairs of all other pods.
    pub async fn remove_all_except(&self, uids: &[String]) -> Result<(), Error> {
        let wanted: Vec<String> = uids.iter().map(|uid| interface_name(uid)).collect();
        for link in pod_interfaces(&self.handle).await? {
            let is_own = alias(&link).is_some_and(|alias| alias.starts_with(&self.alias_prefix()));
            let is_wanted = name(&link).is_some_and(|name| wanted.iter().any(|wanted| wanted == name));
            if is_own && !is_wanted {
                info!(interface = name(&link).unwrap_or_default(), "removing the interface left by a deleted pod");
                self.remove(&link).await?;
            }
        }
        Ok(())
    }
}

async fn configure_inside(inside: &Handle, ips: &[IpAddr], path_mtu: Option<u32>) -> Result<(), Error> {
    let link = link(inside, POD_INTERFACE).await?;
    let index = link.ok_or_else(|| Error::Refused(format!("the pod has no {POD_INTERFACE} interface")))?.header.index;
    if let Some(loopback) = self::link(inside, "lo").await? {
        let up = LinkUnspec::new_with_ifindex(loopback.header.index).up().build();
        inside.link().set(up).execute().await.map_err(netlink_error("cannot bring the loopback interface up"))?;
    }
    for ip in ips.iter().copied() {
        assign_address(inside, index, ip).await.map_err(netlink_error(format!("cannot assign {ip} to the pod")))?;
    }
    let up = LinkUnspec::new_with_ifindex(index).up().build();
    inside.link().set(up).execute().await.map_err(netlink_error(format!("cannot bring {POD_INTERFACE} up")))?;
    let has = |family| ips.iter().any(|ip| Family::of(*ip) == family);
    let (mut gateways, mut routes) = (Vec::new(), Vec::new());
    if has(Family::IPv4) {
        gateways.push(IpAddr::V4(GATEWAY));
        routes.push(route_to(IpAddr::V4(GATEWAY).into()).output_interface(index).scope(RouteScope::Link).build());
        routes.push(RouteMessageBuilder::<Ipv4Addr>::new_static().gateway(GATEWAY).output_interface(index).build());
    }
    if has(Family::IPv6) {
        gateways.push(IpAddr::V6(GATEWAY_IPV6));
        let mut route =
            RouteMessageBuilder::<Ipv6Addr>::new_static().gateway(GATEWAY_IPV6).output_interface(index).build();
        if let Some(path_mtu) = path_mtu {
            limit_ipv6_route(&mut route, path_mtu);
        }
        routes.push(route);
    }
    for gateway in gateways {
        let entry = inside.neighbour().replace(neighbour(index, gateway, &NODE_MAC).build());
        entry.execute().await.map_err(netlink_error("cannot set the pod's gateway"))?;
    }
    for route in routes {
        inside.route().replace(route).execute().await.map_err(netlink_error("cannot add the pod's routes"))?;
    }
    Ok(())
}

fn unreachable_route(net: IpNet) -> RouteMessage {
    route_to(net).kind(RouteType::Unreachable).priority(UNREACHABLE_METRIC).build()
}

async fn pod_interfaces(handle: &Handle) -> Result<Vec<LinkMessage>, Error> {
    let links =
        dump(|| handle.link().dump().execute()).await.map_err(netlink_error("cannot list network interfaces"))?;
    Ok(links.into_iter().filter(|link| name(link).is_some_and(is_interface_name)).collect())
}

fn enable_ip_forwarding(family: Family, state_dir: &Path) -> Result<(), Error> {
    let setting = ip_forward(family);
    // trusted: provided by the kernel
    let now = match fs::read_to_string(setting) {
        Err(error) if error.kind() == io::ErrorKind::NotFound && family == Family::IPv6 => {
            let message = "this machine's kernel does not support IPv6: enable it, or remove the IPv6 networks from --pod-cidr and --service-cidr";
            return Err(Error::Refused(message.to_owned()));
        }
        read => read.map_err(io_error(format!("cannot read {setting}")))?,
    };
    if now.trim() == "0" {
        if family == Family::IPv6 {
            netfilter::keep_advertised_routes()
                .map_err(io_error("cannot preserve the routes learned from router advertisements"))?;
        }
        let mark = state_dir.join(ip_forward_was_off(family));
        let marked = fs::create_dir_all(state_dir).and_then(|()| fs::write(&mark, ""));
        marked.map_err(io_error(format!("write {}", mark.display())))?;
        fs::write(setting, "1").map_err(io_error(format!("write {setting}")))?;
    }
    Ok(())
}

/// Removes all veth pairs and the `unreachable` routes, and disables IP forwarding if the kubelet had enabled it.
pub async fn clean_up(config: &Config) -> Result<(), Error> {
    let handle = connect()?;
    for link in pod_interfaces(&handle).await? {
        // The kernel removes the interfaces of deleted network namespaces in the background.
        if let Err(error) = handle.link().del_ifindex(link.header.index).execute().await
            && !is_missing(&error)
        {
            warn!(interface = name(&link).unwrap_or_default(), %error, "cannot remove a pod's interface");
        }
    }
    for cluster in config.cluster_cidr.iter() {
        let family = Family::of_network(cluster);
        kernel_routes::clean_up(&handle, family).await?;
        match handle.route().del(unreachable_route(cluster)).execute().await {
            Err(error) if !is_missing(&error) => {
                return Err(netlink_error(format!("cannot remove the route for {cluster}"))(error));
            }
            _ => {}
        }
        let (setting, mark) = (ip_forward(family), config.state_dir.join(ip_forward_was_off(family)));
        if mark.exists() {
            fs::write(setting, "0").map_err(io_error(format!("write {setting}")))?;
            fs::remove_file(&mark).map_err(io_error(format!("cannot remove {}", mark.display())))?;
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pod_receives_what_its_end_on_the_node_sends() {
        let text = format!(
            "Inter-|   Receive                |  Transmit\n face |bytes packets\n{}: 10 1 0 0 0 0 0 0 20 2 3 4 0 0 0 0\n  \
             eth0: 7 1 0 0 0 0 0 0 8 1 0 0 0 0 0 0\n lo: 5 1 0 0 0 0 0 0 5 1 0 0 0 0 0 0\n",
            interface_name("u1")
        );
        let traffic = NodeTraffic::parse(&text);
        let found = traffic.of_pod("u1").unwrap();
        assert_eq!(found.received, Traffic { bytes: 20, packets: 2, errors: 3, dropped: 4 });
        assert_eq!(found.sent, Traffic { bytes: 10, packets: 1, errors: 0, dropped: 0 });
        assert_eq!(traffic.of_pod("u2"), None);
        assert_eq!(traffic.of_node().map(|(name, _)| name).collect::<Vec<_>>(), ["eth0"]);
    }

    #[test]
    fn interface_names_fit_the_kernel_and_are_recognised() {
        let name = interface_name("0f2e4a52-8f0e-4c7d-9f3e-0a1b2c3d4e5f");
        assert!(name.len() <= 15 && is_interface_name(&name), "{name}");
        assert!(!is_interface_name("fsprivate") && !is_interface_name("eth0"));
    }
}

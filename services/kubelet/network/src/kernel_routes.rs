//! Routes to other nodes' pods in the kernel's routing table, and the VXLAN tunnel that some of them use.
//!
//! A route through the tunnel has the other node as its next hop. Static neighbour and forwarding entries map that node
//! to its MAC address, which is derived from its IP address. The tunnel needs no ARP and no flooding.

use std::{
    collections::BTreeMap,
    net::{IpAddr, Ipv6Addr},
};

use futures::{StreamExt, TryStreamExt};
use ipnet::IpNet;
use netfilter::netlink::dump;
use objects::ip_family::Family;
use process_runtime::ports_and_paths;
use rtnetlink::{
    Handle, LinkUnspec, LinkVxlan, MulticastGroup, RouteMessageBuilder, new_multicast_connection,
    packet_core::NetlinkPayload,
    packet_route::{
        AddressFamily, RouteNetlinkMessage,
        address::{AddressAttribute, AddressMessage},
        link::{LinkAttribute, LinkFlags, LinkMessage},
        neighbour::{NeighbourAddress, NeighbourAttribute, NeighbourFlags, NeighbourMessage, NeighbourState},
        route::{RouteAttribute, RouteHeader, RouteMessage, RouteProtocol, RouteScope, RouteType},
    },
    proto::NetlinkUnsolicitedStream,
};
use sha2::{Digest, Sha256};
use tracing::{info, warn};

use super::{
    Error,
    fallback::{direct_address, tunnel_address},
    netlink::{
        LOCAL_TABLE, alias, assign_address, destination, io_error, ip, is_missing, limit_ipv6_route, link, list_routes,
        name, neighbour, netlink_error, route_to, spawn_connection, with_address,
    },
    path_probe::PathProbe,
    routes::{Changes, LocalNode, NextHop, Routes, interface_mtu, vxlan_overhead},
};

/// Route protocol number that marks our routes ("fs"). No routing daemon uses it.
const PROTOCOL: RouteProtocol = RouteProtocol::Other(0xf5);
/// Marks the local route of the direct probe address. The proxy owns all local routes with [`PROTOCOL`].
const PROBE_PROTOCOL: RouteProtocol = RouteProtocol::Other(0xf6);
const LOOPBACK_INDEX: u32 = 1;
/// The tunnel between the nodes' addresses of an IP family, for pods with addresses of that family.
pub fn tunnel_name(family: Family) -> &'static str {
    match family {
        Family::IPv4 => "fstunnel",
        Family::IPv6 => "fstunnel6",
    }
}
const VXLAN_ID: u32 = 0xf5;
/// The MTU of Ethernet, for nodes whose address is on no interface.
const MTU_DEFAULT: u32 = 1500;

/// Settings of the node that the routes of one IP family depend on. All addresses are of it.
#[derive(Clone, Debug)]
pub struct RouteConfig {
    pub node_name: String,
    pub node_ip: IpAddr,
    /// The pod CIDR of the whole cluster.
    pub cluster_cidr: IpNet,
    /// The pod CIDR of this node; None until it has one.
    pub pod_cidr: Option<IpNet>,
    pub always_tunnel: bool,
}

/// The node's network as detected from its interfaces.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LocalNetwork {
    pub node: LocalNode,
    /// MTU of the uplink.
    pub mtu: u32,
    /// Index of the interface that has the node's address, unless that is loopback.
    uplink: Option<u32>,
}

impl LocalNetwork {
    /// The largest packet that fits the uplink inside VXLAN.
    fn tunnel_mtu(&self) -> u32 {
        self.mtu.saturating_sub(vxlan_overhead(self.node.family()))
    }
}

pub struct KernelRoutes {
    pub config: RouteConfig,
    handle: Handle,
    messages: NetlinkUnsolicitedStream<RouteNetlinkMessage>,
}

impl KernelRoutes {
    /// # Errors
    /// The netlink socket cannot be opened.
    pub fn open(config: RouteConfig) -> Result<Self, Error> {
        let [addresses, routes] = match Family::of_network(config.cluster_cidr) {
            Family::IPv4 => [MulticastGroup::Ipv4Ifaddr, MulticastGroup::Ipv4Route],
            Family::IPv6 => [MulticastGroup::Ipv6Ifaddr, MulticastGroup::Ipv6Route],
        };
        let groups = [MulticastGroup::Link, addresses, routes];
        let (connection, handle, messages) =
            new_multicast_connection(&groups).map_err(io_error("cannot subscribe to route changes"))?;
        // The task ends when the handle is dropped.
        spawn_connection(connection);
        Ok(Self { config, handle, messages })
    }

    /// Detects the uplink: the interface that has the node's address.
    ///
    /// # Errors
    /// The kernel refuses the query.
    pub async fn local_network(&self) -> Result<LocalNetwork, Error> {
        let RouteConfig { node_name, node_ip, cluster_cidr, always_tunnel, .. } = self.config.clone();
        let node = |subnet| LocalNode { name: node_name, address: node_ip, subnet, cluster_cidr, always_tunnel };
        let addresses =
            dump(|| self.handle.address().dump().execute()).await.map_err(netlink_error("cannot list addresses"))?;
        let own = addresses.iter().find(|own| has_address(own, node_ip));
        if let Some(own) = own {
            let mut links = self.handle.link().dump().match_ifindex(own.header.index).execute();
            let link = links.try_next().await.map_err(netlink_error("cannot look up the node's interface"))?;
            if let Some(link) = link.filter(|link| !link.header.flags.contains(LinkFlags::Loopback)) {
                let subnet = IpNet::new(node_ip, own.header.prefix_len).unwrap_or(node_ip.into()).trunc();
                let mtu = mtu(&link).unwrap_or(MTU_DEFAULT);
                return Ok(LocalNetwork { node: node(subnet), mtu, uplink: Some(link.header.index) });
            }
        }
        // The node is behind NAT, or its address is routed to it alone: no other node is in its subnet.
        Ok(LocalNetwork { node: node(node_ip.into()), mtu: MTU_DEFAULT, uplink: None })
    }

    /// Reads the installed routes, including those of an earlier kubelet. Removes those that do not fit the tunnel or
    /// uplink.
    ///
    /// # Errors
    /// The kernel refuses.
    pub async fn installed(&self, local: &LocalNetwork) -> Result<Routes, Error> {
        let tunnel = match link(&self.handle, self.tunnel_name()).await? {
            Some(link) if alias(&link) == Some(self.tunnel_alias(local).as_str()) => {
                // Another program may have taken it down or removed its address.
                self.bring_up(link.header.index).await?;
                Some(link.header.index)
            }
            Some(link) => {
                self.delete_link(&link).await?;
                None
            }
            None => None,
        };
        let ipv6_peers = self.ipv6_peers(tunnel).await?;
        let mut routes = Routes::new();
        for route in self.own_routes().await? {
            let through = interface(&route);
            let next_hop = match gateway(&route) {
                Some(address) if through.is_some() && through == tunnel => match address {
                    IpAddr::V4(_) => Some(NextHop::Tunnel(address)),
                    IpAddr::V6(_) => ipv6_peers.get(&address).copied().map(NextHop::Tunnel),
                },
                Some(address) if through.is_some() && through == local.uplink => Some(NextHop::Direct(address)),
                _ => None,
            };
            match (destination(&route), next_hop) {
                (Some(to), Some(next_hop)) => _ = routes.insert(to, next_hop),
                _ => self.delete(route).await?,
            }
        }
        Ok(routes)
    }

    /// The IPv6 nodes that have a neighbor entry in the tunnel, by their [`tunnel_gateway`].
    async fn ipv6_peers(&self, tunnel: Option<u32>) -> Result<BTreeMap<IpAddr, IpAddr>, Error> {
        let Some(tunnel) = tunnel.filter(|_| self.family() == Family::IPv6) else { return Ok(BTreeMap::new()) };
        let entries = dump(|| self.handle.neighbour().dump().execute()).await;
        let entries = entries.map_err(netlink_error("cannot list neighbor entries"))?;
        let own = entries.into_iter().filter(|entry| entry.header.ifindex == tunnel);
        let peers = own.flat_map(|entry| entry.attributes).filter_map(|attribute| match attribute {
            NeighbourAttribute::Destination(NeighbourAddress::Inet6(peer)) => Some(IpAddr::V6(peer)),
            _ => None,
        });
        Ok(peers.map(|peer| (tunnel_gateway(peer), peer)).collect())
    }

    /// # Errors
    /// The kernel refuses a change; earlier ones stay in effect.
    pub async fn apply(&self, local: &LocalNetwork, changes: &Changes) -> Result<(), Error> {
        let needs_tunnel = changes.set.values().any(|next_hop| matches!(next_hop, NextHop::Tunnel(_)));
        let tunnel = if needs_tunnel { Some(self.tunnel(local).await?) } else { None };
        for peer in &changes.peers_added {
            if let Some(tunnel) = tunnel {
                self.add_tunnel_peer(tunnel, *peer).await?;
            }
        }
        for (to, next_hop) in &changes.set {
            let route = self.route(*to, *next_hop, local, tunnel);
            let added = self.handle.route().replace(route).execute().await;
            added.map_err(netlink_error(format!("cannot add the route to pods at {to}")))?;
            info!(pods = %to, ?next_hop, "route added");
        }
        let present = if changes.removed.is_empty() { Vec::new() } else { self.own_routes().await? };
        for to in &changes.removed {
            for route in present.iter().filter(|route| destination(route) == Some(*to)) {
                self.delete(route.clone()).await?;
            }
            info!(pods = %to, "route removed");
        }
        if !changes.peers_removed.is_empty()
            && let Some(tunnel) = link(&self.handle, self.tunnel_name()).await?
        {
            for peer in &changes.peers_removed {
                self.remove_tunnel_peer(tunnel.header.index, *peer).await?;
            }
        }
        Ok(())
    }

    /// Removes the tunnel, which closes its UDP port.
    pub async fn remove_tunnel(&self) -> Result<(), Error> {
        match link(&self.handle, self.tunnel_name()).await? {
            Some(link) => self.delete_link(&link).await,
            None => Ok(()),
        }
    }

    /// Makes the direct probe address of this node's `pods` local, and opens the sockets for a round of probes.
    pub async fn open_probe(&self, local: &LocalNetwork, pods: IpNet) -> Result<PathProbe, Error> {
        let address = IpNet::from(direct_address(pods));
        if !retain_probe_route(&self.handle, self.family(), Some(address)).await? {
            let route = route_to(address).kind(RouteType::Local).table_id(LOCAL_TABLE).scope(RouteScope::Host);
            let route = route.output_interface(LOOPBACK_INDEX).protocol(PROBE_PROTOCOL).build();
            let added = self.handle.route().replace(route).execute().await;
            added.map_err(netlink_error(format!("cannot add a local route for {address}")))?;
        }
        let tunnel = link(&self.handle, self.tunnel_name()).await?.map(|link| link.header.index);
        PathProbe::open(self.config.node_ip, pods, local.uplink, tunnel).map_err(io_error("cannot open an ICMP socket"))
    }

    /// Waits until another program or the kernel changes our routes or the interfaces they use.
    pub async fn changed(&mut self, local: &LocalNetwork, installed: &Routes) {
        while let Some(Ok((message, _))) = self.messages.next().await {
            let is_relevant = match message.payload {
                NetlinkPayload::InnerMessage(message) => {
                    affects_routes(&message, local, installed, self.tunnel_address())
                }
                // Messages were lost: the socket buffer was full.
                NetlinkPayload::Overrun(_) => true,
                _ => false,
            };
            if is_relevant {
                return;
            }
        }
        std::future::pending().await
    }

    fn route(&self, to: IpNet, next_hop: NextHop, local: &LocalNetwork, tunnel: Option<u32>) -> RouteMessage {
        let route = route_to(to).protocol(PROTOCOL);
        let through = |gateway, source| {
            let route = with_address(route, RouteAttribute::Gateway, gateway);
            with_address(route, RouteAttribute::PrefSource, source)
        };
        let (route, interface) = match next_hop {
            NextHop::Direct(address) => (through(address, self.config.node_ip), local.uplink),
            NextHop::Tunnel(address) => (through(tunnel_gateway(address), self.tunnel_address()).onlink(), tunnel),
        };
        let mut route = interface.into_iter().fold(route, RouteMessageBuilder::output_interface).build();
        if matches!(next_hop, NextHop::Tunnel(IpAddr::V6(_))) {
            limit_ipv6_route(&mut route, local.tunnel_mtu());
        }
        route
    }

    fn family(&self) -> Family {
        Family::of_network(self.config.cluster_cidr)
    }

    fn tunnel_name(&self) -> &'static str {
        tunnel_name(self.family())
    }

    async fn own_routes(&self) -> Result<Vec<RouteMessage>, Error> {
        own_routes(&self.handle, self.family()).await
    }

    /// The node's own address in the tunnel: the first of its pod CIDR, which no pod gets. Replies to it return through
    /// the tunnel.
    fn tunnel_address(&self) -> IpAddr {
        self.config.pod_cidr.map_or(self.config.node_ip, tunnel_address)
    }

    /// Interface alias that records the tunnel's settings. The tunnel is recreated if they change.
    fn tunnel_alias(&self, local: &LocalNetwork) -> String {
        let pods = self.config.pod_cidr.map(|cidr| cidr.to_string()).unwrap_or_default();
        format!("forestay tunnel of {} for {pods}, {} bytes", self.config.node_ip, local.mtu)
    }

    /// Returns the index of the tunnel interface; creates it if it is missing.
    async fn tunnel(&self, local: &LocalNetwork) -> Result<u32, Error> {
        let name = self.tunnel_name();
        if let Some(link) = link(&self.handle, name).await? {
            if alias(&link) == Some(self.tunnel_alias(local).as_str()) {
                return Ok(link.header.index);
            }
            self.delete_link(&link).await?;
        }
        let path_mtu = local.tunnel_mtu();
        let mtu = interface_mtu(path_mtu, self.family() == Family::IPv6);
        if mtu > path_mtu {
            warn!(
                "this node's MTU of {} is too small for IPv6 in VXLAN, so packets over {path_mtu} bytes between nodes are lost \
                 (TCP traffic from new pods stays below that size): raise the MTU to {}, or use --wireguard",
                local.mtu,
                mtu + vxlan_overhead(Family::IPv6)
            );
        }
        let tunnel = LinkVxlan::new(name, VXLAN_ID)
            .port(ports_and_paths::POD_TUNNEL)
            .learning(false)
            .address(mac(self.config.node_ip).to_vec())
            .mtu(mtu);
        let tunnel = match self.config.node_ip {
            IpAddr::V4(address) if local.uplink.is_some() => tunnel.local(address),
            IpAddr::V4(_) => tunnel,
            // Without an address of it the kernel would take the tunnel for one of IPv4.
            IpAddr::V6(address) => tunnel.local6(address),
        };
        self.handle
            .link()
            .add(tunnel.build())
            .execute()
            .await
            .map_err(netlink_error("cannot create the VXLAN tunnel"))?;
        let created = link(&self.handle, name).await?;
        let index = created.ok_or_else(|| Error::Refused(format!("{name} disappeared")))?.header.index;
        self.bring_up(index).await?;
        let finished = LinkUnspec::new_with_ifindex(index).alias(self.tunnel_alias(local)).build();
        self.handle.link().set(finished).execute().await.map_err(netlink_error("cannot set the tunnel's alias"))?;
        Ok(index)
    }

    async fn bring_up(&self, tunnel: u32) -> Result<(), Error> {
        let assigned = assign_address(&self.handle, tunnel, self.tunnel_address()).await;
        assigned.map_err(netlink_error("cannot assign the tunnel's address"))?;
        let up = LinkUnspec::new_with_ifindex(tunnel).up().build();
        self.handle.link().set(up).execute().await.map_err(netlink_error("cannot bring the tunnel up"))
    }

    /// Adds the static neighbour and forwarding entries for a node.
    async fn add_tunnel_peer(&self, tunnel: u32, peer: IpAddr) -> Result<(), Error> {
        for address in neighbour_addresses(peer) {
            let entry = self.handle.neighbour().replace(neighbour(tunnel, address, &mac(peer)).build());
            entry.execute().await.map_err(netlink_error(format!("cannot set the neighbor entry for {peer}")))?;
        }
        let forwarding = neighbour(tunnel, peer, &mac(peer)).family(AddressFamily::Bridge);
        let forwarding = self.handle.neighbour().replace(forwarding.flags(NeighbourFlags::Own).build());
        forwarding.execute().await.map_err(netlink_error(format!("cannot set the forwarding entry for {peer}")))
    }

    async fn remove_tunnel_peer(&self, tunnel: u32, peer: IpAddr) -> Result<(), Error> {
        let entry = |address| {
            let (family, address) = match address {
                IpAddr::V4(address) => (AddressFamily::Inet, NeighbourAddress::Inet(address)),
                IpAddr::V6(address) => (AddressFamily::Inet6, NeighbourAddress::Inet6(address)),
            };
            let mut entry = NeighbourMessage::default();
            (entry.header.family, entry.header.ifindex) = (family, tunnel);
            entry.header.state = NeighbourState::Permanent;
            entry.attributes.push(NeighbourAttribute::Destination(address));
            entry
        };
        let mut forwarding = entry(peer);
        (forwarding.header.family, forwarding.header.flags) = (AddressFamily::Bridge, NeighbourFlags::Own);
        forwarding.attributes.push(NeighbourAttribute::LinkLayerAddress(mac(peer).to_vec()));
        let entries: Vec<NeighbourMessage> = neighbour_addresses(peer).map(entry).chain([forwarding]).collect();
        for entry in entries {
            match self.handle.neighbour().del(entry).execute().await {
                Err(error) if !is_missing(&error) => {
                    return Err(netlink_error(format!("cannot remove the tunnel peer {peer}"))(error));
                }
                _ => {}
            }
        }
        Ok(())
    }

    async fn delete(&self, route: RouteMessage) -> Result<(), Error> {
        delete(&self.handle, route).await
    }

    async fn delete_link(&self, link: &LinkMessage) -> Result<(), Error> {
        delete_link(&self.handle, link).await
    }
}

/// Removes the tunnel and all routes to other nodes, for one IP family.
///
/// # Errors
/// The kernel refuses.
pub async fn clean_up(handle: &Handle, family: Family) -> Result<(), Error> {
    retain_probe_route(handle, family, None).await?;
    for route in own_routes(handle, family).await? {
        delete(handle, route).await?;
    }
    match link(handle, tunnel_name(family)).await? {
        Some(link) => delete_link(handle, &link).await,
        None => Ok(()),
    }
}

/// Removes the local routes of all probe addresses except `kept`. Returns whether that one exists.
async fn retain_probe_route(handle: &Handle, family: Family, kept: Option<IpNet>) -> Result<bool, Error> {
    let routes = list_routes(handle, family).await?;
    let is_probe =
        |route: &RouteMessage| route.header.protocol == PROBE_PROTOCOL && route.header.kind == RouteType::Local;
    let (current, stale): (Vec<_>, Vec<_>) =
        routes.into_iter().filter(is_probe).partition(|route| destination(route) == kept);
    for route in stale {
        delete(handle, route).await?;
    }
    Ok(!current.is_empty())
}

async fn delete(handle: &Handle, route: RouteMessage) -> Result<(), Error> {
    let to = destination(&route);
    match handle.route().del(route).execute().await {
        Err(error) if !is_missing(&error) => Err(netlink_error(format!("cannot remove the route to {to:?}"))(error)),
        _ => Ok(()),
    }
}

pub async fn delete_link(handle: &Handle, link: &LinkMessage) -> Result<(), Error> {
    match handle.link().del_ifindex(link.header.index).execute().await {
        Err(error) if !is_missing(&error) => {
            Err(netlink_error(format!("cannot remove {}", name(link).unwrap_or("the tunnel")))(error))
        }
        _ => Ok(()),
    }
}

async fn own_routes(handle: &Handle, family: Family) -> Result<Vec<RouteMessage>, Error> {
    Ok(list_routes(handle, family).await?.into_iter().filter(is_own_route).collect())
}

/// The proxy's route has the same protocol number, but another type and table.
fn is_own_route(route: &RouteMessage) -> bool {
    let header = &route.header;
    header.protocol == PROTOCOL && header.kind == RouteType::Unicast && header.table == RouteHeader::RT_TABLE_MAIN
}

fn affects_routes(
    message: &RouteNetlinkMessage,
    local: &LocalNetwork,
    installed: &Routes,
    tunnel_address: IpAddr,
) -> bool {
    match message {
        RouteNetlinkMessage::DelAddress(address) if has_address(address, tunnel_address) => true,
        RouteNetlinkMessage::NewLink(link) | RouteNetlinkMessage::DelLink(link) => {
            Some(link.header.index) == local.uplink || name(link) == Some(tunnel_name(local.node.family()))
        }
        RouteNetlinkMessage::NewAddress(address) | RouteNetlinkMessage::DelAddress(address) => {
            has_address(address, local.node.address)
        }
        RouteNetlinkMessage::DelRoute(route) => {
            is_own_route(route) && destination(route).is_some_and(|to| installed.contains_key(&to))
        }
        _ => false,
    }
}

/// An interface has an IPv4 address as its local one, and an IPv6 address as its only one.
fn has_address(message: &AddressMessage, address: IpAddr) -> bool {
    let attribute =
        if address.is_ipv4() { AddressAttribute::Local(address) } else { AddressAttribute::Address(address) };
    message.attributes.contains(&attribute)
}

fn gateway(route: &RouteMessage) -> Option<IpAddr> {
    route.attributes.iter().find_map(|attribute| match attribute {
        RouteAttribute::Gateway(next) => ip(next),
        _ => None,
    })
}

fn interface(route: &RouteMessage) -> Option<u32> {
    route.attributes.iter().find_map(|attribute| match attribute {
        RouteAttribute::Oif(index) => Some(*index),
        _ => None,
    })
}

fn mtu(link: &LinkMessage) -> Option<u32> {
    link.attributes.iter().find_map(|attribute| match attribute {
        LinkAttribute::Mtu(mtu) => Some(*mtu),
        _ => None,
    })
}

/// The gateway of routes through the tunnel to a node. For IPv6 it is the node's link-local address in the tunnel,
/// because Linux can reject an on-link gateway that it would route through another interface.
fn tunnel_gateway(node: IpAddr) -> IpAddr {
    if node.is_ipv4() {
        return node;
    }
    let [a, b, c, d, e, f] = mac(node);
    Ipv6Addr::from([0xfe, 0x80, 0, 0, 0, 0, 0, 0, a ^ 2, b, c, 0xff, 0xfe, d, e, f]).into()
}

/// The addresses that map to a node's MAC address. The entry of an IPv6 node's own address identifies its gateway.
fn neighbour_addresses(node: IpAddr) -> impl Iterator<Item = IpAddr> {
    std::iter::once(node).chain(node.is_ipv6().then(|| tunnel_gateway(node)))
}

/// A node's MAC address in the tunnel, derived from its IP address. The second bit marks it as locally administered.
fn mac(node: IpAddr) -> [u8; 6] {
    let [a, b, c, d] = match node {
        IpAddr::V4(node) => node.octets(),
        IpAddr::V6(node) => {
            let digest = Sha256::digest(node.octets());
            [digest[0], digest[1], digest[2], digest[3]]
        }
    };
    [0x0a, 0xf5, a, b, c, d]
}

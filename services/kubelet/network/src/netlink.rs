//! Netlink helpers: socket, errors and message attributes.

use std::{io, net::IpAddr};

use futures::TryStreamExt;
use ipnet::IpNet;
use kubelet_host::tasks;
use objects::ip_family::Family;
use rtnetlink::{
    Handle, NeighbourMessageBuilder, RouteMessageBuilder, new_connection,
    packet_route::{
        RouteNetlinkMessage,
        address::AddressHeaderFlags,
        link::{LinkAttribute, LinkMessage},
        neighbour::NeighbourState,
        route::{RouteAddress, RouteAttribute, RouteMessage, RouteMetric},
    },
    proto::Connection,
};
use tracing::warn;

use super::{Error, routes::IPV6_MTU_MIN};

/// The kernel's table of local addresses.
pub const LOCAL_TABLE: u32 = 255;

pub fn netlink_error(what: impl Into<String>) -> impl FnOnce(rtnetlink::Error) -> Error {
    let what = what.into();
    move |source| Error::Netlink { what, source }
}

pub fn io_error(what: impl Into<String>) -> impl FnOnce(io::Error) -> Error {
    let what = what.into();
    move |source| Error::System { what, source }
}

/// Opens a netlink socket in the current network namespace.
pub fn connect() -> Result<Handle, Error> {
    let (connection, handle, _) = new_connection().map_err(io_error("cannot open a netlink socket"))?;
    spawn_connection(connection);
    Ok(handle)
}

/// Serves the requests of a connection until its handles are dropped.
pub fn spawn_connection(connection: Connection<RouteNetlinkMessage>) {
    tasks::spawn(async {
        if let Err(error) = connection.await {
            warn!(%error, "a netlink connection failed");
        }
    });
}

pub fn is_missing(error: &rtnetlink::Error) -> bool {
    has_code(error, &[libc::ENODEV, libc::ENOENT, libc::ESRCH])
}

pub fn is_present(error: &rtnetlink::Error) -> bool {
    has_code(error, &[libc::EEXIST])
}

fn has_code(error: &rtnetlink::Error, codes: &[i32]) -> bool {
    matches!(error, rtnetlink::Error::NetlinkError(message) if codes.contains(&message.code.saturating_abs()))
}

pub fn name(link: &LinkMessage) -> Option<&str> {
    link.attributes.iter().find_map(|attribute| match attribute {
        LinkAttribute::IfName(name) => Some(name.as_str()),
        _ => None,
    })
}

pub fn alias(link: &LinkMessage) -> Option<&str> {
    link.attributes.iter().find_map(|attribute| match attribute {
        LinkAttribute::IfAlias(alias) => Some(alias.as_str()),
        _ => None,
    })
}

pub async fn link(handle: &Handle, name: &str) -> Result<Option<LinkMessage>, Error> {
    match handle.link().dump().match_name(name.to_owned()).execute().try_next().await {
        Ok(link) => Ok(link),
        Err(error) if is_missing(&error) => Ok(None),
        Err(error) => Err(netlink_error(format!("cannot look up {name}"))(error)),
    }
}

pub fn destination(route: &RouteMessage) -> Option<IpNet> {
    let address = route.attributes.iter().find_map(|attribute| match attribute {
        RouteAttribute::Destination(destination) => ip(destination),
        _ => None,
    });
    IpNet::new(address?, route.header.destination_prefix_length).ok()
}

pub fn ip(address: &RouteAddress) -> Option<IpAddr> {
    match address {
        RouteAddress::Inet(ip) => Some(IpAddr::V4(*ip)),
        RouteAddress::Inet6(ip) => Some(IpAddr::V6(*ip)),
        _ => None,
    }
}

/// The start of a route to a network.
pub fn route_to(network: IpNet) -> RouteMessageBuilder<IpAddr> {
    RouteMessageBuilder::<IpAddr>::new_static().destination_prefix(network.network(), network.prefix_len())
}

/// Adds an attribute with an address of the route's own family.
pub fn with_address(
    mut route: RouteMessageBuilder<IpAddr>,
    attribute: fn(RouteAddress) -> RouteAttribute,
    address: IpAddr,
) -> RouteMessageBuilder<IpAddr> {
    route.get_mut().attributes.push(attribute(address.into()));
    route
}

/// Makes TCP over an IPv6 route fit a path below IPv6's minimum MTU. No interface can have such an MTU, path MTU discovery
/// ignores it, and VXLAN over IPv6 does not fragment.
pub fn limit_ipv6_route(route: &mut RouteMessage, path_mtu: u32) {
    const IPV6_AND_TCP_HEADERS: u32 = 60;
    if path_mtu < IPV6_MTU_MIN {
        let mss = path_mtu.saturating_sub(IPV6_AND_TCP_HEADERS);
        route.attributes.push(RouteAttribute::Metrics(vec![RouteMetric::Mtu(path_mtu), RouteMetric::AdvMss(mss)]));
    }
}

/// Lists the routes of an IP family in all tables.
pub async fn list_routes(handle: &Handle, family: Family) -> Result<Vec<RouteMessage>, Error> {
    netfilter::netlink::routes(handle, family).await.map_err(netlink_error("cannot list routes"))
}

/// A permanent neighbor entry.
pub fn neighbour(index: u32, ip: IpAddr, mac: &[u8]) -> NeighbourMessageBuilder {
    NeighbourMessageBuilder::new()
        .ifindex(index)
        .destination(ip)
        .link_layer_address(mac)
        .state(NeighbourState::Permanent)
}

/// Gives an interface an address that nobody else can have. It is usable at once: during duplicate address detection
/// the kernel would refuse routes that have it as their source.
pub async fn assign_address(handle: &Handle, index: u32, ip: IpAddr) -> Result<(), rtnetlink::Error> {
    let mut address = handle.address().replace_ip(index, ip, Family::of(ip).prefix_max());
    if ip.is_ipv6() {
        address.message_mut().header.flags |= AddressHeaderFlags::NoDad;
    }
    address.execute().await
}

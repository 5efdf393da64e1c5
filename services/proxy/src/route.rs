//! Makes all Service addresses local with a single route. No interface needs thousands of addresses, packets to
//! unused ones never leave the machine, and the node's own clients get the node's address as their source.

use std::{collections::BTreeSet, net::IpAddr, pin::Pin};

use anyhow::{Context as _, bail};
use futures::{FutureExt, Stream, StreamExt, TryStreamExt};
use ipnet::IpNet;
use netfilter::netlink::{dump, routes};
use netlink_packet_route::{
    address::{AddressAttribute, AddressMessage},
    route::{RouteAddress, RouteAttribute, RouteMessage, RouteProtocol, RouteScope, RouteType},
};
use objects::{
    ip_family::Family,
    route_conflict::{self, ClusterRange, HostRoute, RouteConflict},
};
use process_runtime::ports_and_paths;
use rtnetlink::{Handle, MulticastGroup, RouteMessageBuilder};
use tracing::{info, warn};

/// The routing protocol number that marks our routes ("fs"). No routing daemon uses it.
const PROTOCOL: RouteProtocol = RouteProtocol::Other(0xf5);
/// The kernel's table of local addresses.
const LOCAL_TABLE: u32 = 255;

/// Routes of the network namespace this process runs in.
pub struct Routes(Handle);

impl Routes {
    /// # Errors
    /// Where route netlink is not available.
    pub fn open() -> anyhow::Result<Self> {
        let (connection, handle, _) = rtnetlink::new_connection().context("cannot open a netlink socket")?;
        // Ends with the handle.
        tokio::spawn(connection);
        Ok(Self(handle))
    }

    /// Checks that the Service range is not in use.
    ///
    /// # Errors
    /// Names the conflicting route or address, and the flag to change.
    pub async fn check_free(&self, services: IpNet) -> anyhow::Result<()> {
        for conflict in self.conflicts(ClusterRange::Services(services)).await? {
            if conflict.is_fatal {
                return Err(conflict.into());
            }
            warn!("{conflict}");
        }
        for address in self.addresses().await? {
            for attribute in &address.attributes {
                if let AddressAttribute::Address(ip) | AddressAttribute::Local(ip) = attribute
                    && services.contains(ip)
                {
                    bail!(
                        "the service range {services} contains this machine's address {ip}: choose another range with --service-cidr"
                    );
                }
            }
        }
        Ok(())
    }

    async fn conflicts(&self, range: ClusterRange) -> anyhow::Result<Vec<RouteConflict>> {
        let (ClusterRange::Services(network) | ClusterRange::Pods(network)) = range;
        let foreign = self.routes(Family::of_network(network)).await?.into_iter().filter(|route| !is_ours(route));
        let conflicts = foreign.filter_map(|route| {
            let is_connected = route.header.protocol == RouteProtocol::Kernel;
            route_conflict::check(range, HostRoute { destination: destination(&route)?, is_connected })
        });
        Ok(conflicts.collect())
    }

    /// Makes a range local, with the node's address as source of its own connections. Without one the kernel chooses it.
    pub async fn install(&self, services: IpNet, node: Option<IpAddr>) -> anyhow::Result<()> {
        let mut links = self.0.link().dump().match_name("lo").execute();
        let loopback = links
            .try_next()
            .await
            .context("cannot find the loopback interface")?
            .context("cannot find the loopback interface")?
            .header
            .index;
        let route = RouteMessageBuilder::<IpAddr>::new_static()
            .destination_prefix(services.network(), services.prefix_len())
            .output_interface(loopback)
            .table_id(LOCAL_TABLE)
            .scope(RouteScope::Host)
            .kind(RouteType::Local)
            .protocol(PROTOCOL);
        let route = match node {
            Some(node) if Family::of(node) != Family::of_network(services) => {
                bail!("cannot add a local route for {services}: the source address {node} is in another IP family")
            }
            Some(node) => route.pref_source(node),
            None => route,
        };
        let add = self.0.route().replace(route.build());
        add.execute()
            .await
            .with_context(|| format!("cannot add a local route for {services} with source address {node:?}"))?;
        info!(%services, source = ?node, "installed the route for the service range");
        Ok(())
    }

    /// Makes one external address local, with the same source. Does nothing for the node's own addresses.
    pub async fn install_address(&self, address: IpAddr) -> anyhow::Result<()> {
        let single = Family::of(address).prefix_max();
        let ranges = self.routes(Family::of(address)).await?.into_iter().filter(is_ours);
        // Copies the route of the range, with another destination.
        let mut route = ranges.into_iter().find(|route| route.header.destination_prefix_length < single);
        let route = route.as_mut().context("cannot find the route for the service range")?;
        route.header.destination_prefix_length = single;
        for attribute in &mut route.attributes {
            if let RouteAttribute::Destination(destination) = attribute {
                *destination = address.into();
            }
        }
        match self.0.route().add(route.clone()).execute().await {
            Err(rtnetlink::Error::NetlinkError(error)) if error.code == -nix::libc::EEXIST => Ok(()),
            other => other.with_context(|| format!("cannot add a local route for {address}")),
        }
    }

    pub async fn remove_address(&self, address: IpAddr) -> anyhow::Result<()> {
        self.remove(|range| range != IpNet::from(address)).await
    }

    /// Whether the route of [`Routes::install`] exists.
    pub async fn is_installed(&self, range: IpNet) -> anyhow::Result<bool> {
        let routes = self.routes(Family::of_network(range)).await?;
        Ok(routes.iter().any(|route| is_ours(route) && destination(route) == Some(range)))
    }

    /// Service addresses of an IP family with a route of their own, without that of the DNS server.
    pub async fn single_addresses(&self, family: Family) -> anyhow::Result<BTreeSet<IpAddr>> {
        let ours = self.routes(family).await?.into_iter().filter(is_ours).filter_map(|route| destination(&route));
        let single = ours.filter(|range| range.prefix_len() == range.max_prefix_len()).map(|range| range.addr());
        let dns = ports_and_paths::dns(family == Family::IPv6).ip();
        Ok(single.filter(|address| *address != dns).collect())
    }

    /// This node's addresses of the IP family of the Service range, without loopback, link-local ones of IPv6, and Service
    /// addresses.
    pub async fn own_addresses(&self, services: IpNet) -> anyhow::Result<BTreeSet<IpAddr>> {
        let addresses = self.addresses().await?;
        let all = addresses.iter().flat_map(|address| &address.attributes).filter_map(|attribute| match attribute {
            AddressAttribute::Local(ip @ IpAddr::V4(_)) => Some(*ip),
            // An interface has an IPv6 address as its only one.
            AddressAttribute::Address(IpAddr::V6(ip)) if !ip.is_unicast_link_local() => Some(IpAddr::V6(*ip)),
            _ => None,
        });
        let is_of_family = |ip: &IpAddr| Family::of(*ip) == Family::of_network(services);
        Ok(all.filter(|ip| is_of_family(ip) && !ip.is_loopback() && !services.contains(ip)).collect())
    }

    /// Removes all our routes except those to keep.
    pub async fn remove(&self, is_kept: impl Fn(IpNet) -> bool) -> anyhow::Result<()> {
        let mut routes = self.routes(Family::IPv4).await?;
        routes.extend(self.routes(Family::IPv6).await?);
        for route in routes.into_iter().filter(is_ours) {
            let range = destination(&route);
            if range.is_some_and(&is_kept) {
                continue;
            }
            self.0
                .route()
                .del(route)
                .execute()
                .await
                .with_context(|| format!("cannot remove the local route {range:?}"))?;
        }
        Ok(())
    }

    async fn routes(&self, family: Family) -> anyhow::Result<Vec<RouteMessage>> {
        routes(&self.0, family).await.context("cannot list routes")
    }

    async fn addresses(&self) -> anyhow::Result<Vec<AddressMessage>> {
        dump(|| self.0.address().dump().execute()).await.context("cannot list this machine's IP addresses")
    }
}

/// Lists the routes of this machine that overlap `range`. Changes nothing.
///
/// # Errors
/// Returns an error if the routes cannot be listed.
pub async fn route_conflicts(range: ClusterRange) -> anyhow::Result<Vec<RouteConflict>> {
    Routes::open()?.conflicts(range).await
}

/// Notifies when addresses of this network namespace are added or removed.
pub struct AddressChanges(Pin<Box<dyn Stream<Item = ()> + Send>>);

impl AddressChanges {
    /// # Errors
    /// Returns an error if route netlink is not available.
    pub fn open() -> anyhow::Result<Self> {
        let groups = [MulticastGroup::Ipv4Ifaddr, MulticastGroup::Ipv6Ifaddr];
        let (connection, _, news) =
            rtnetlink::new_multicast_connection(&groups).context("cannot subscribe to address changes")?;
        // Ends with the receiver.
        tokio::spawn(connection);
        Ok(Self(Box::pin(news.map(drop))))
    }

    /// Waits for a change. All queued changes count as one. Cancel safe.
    pub async fn changed(&mut self) {
        if self.0.next().await.is_none() {
            std::future::pending().await
        }
        while self.0.next().now_or_never().flatten().is_some() {}
    }
}

fn is_ours(route: &RouteMessage) -> bool {
    route.header.kind == RouteType::Local && route.header.protocol == PROTOCOL
}

/// The network that a route leads to; absent for a default route.
fn destination(route: &RouteMessage) -> Option<IpNet> {
    let address = route.attributes.iter().find_map(|attribute| match attribute {
        RouteAttribute::Destination(RouteAddress::Inet(address)) => Some(IpAddr::V4(*address)),
        RouteAttribute::Destination(RouteAddress::Inet6(address)) => Some(IpAddr::V6(*address)),
        _ => None,
    });
    IpNet::new(address?, route.header.destination_prefix_length).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn queued_address_changes_count_as_one() {
        let (sender, receiver) = futures::channel::mpsc::unbounded();
        let mut changes = AddressChanges(Box::pin(receiver));
        for queued in [3, 1] {
            (0..queued).for_each(|_| sender.unbounded_send(()).unwrap());
            assert!(changes.changed().now_or_never().is_some());
            assert!(changes.changed().now_or_never().is_none());
        }
    }
}

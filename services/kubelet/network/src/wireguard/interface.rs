//! The WireGuard interface, its addresses and its routes.
//!
//! The whole pod CIDR of the cluster is routed into it, and WireGuard rejects what no peer is for. Without the interface the
//! pod network's `unreachable` route applies. The packet filter drops what a more specific route leads elsewhere.

use objects::ip_family::{Cidrs, Family, nth_address};
use process_runtime::ports_and_paths::WIREGUARD;
use rtnetlink::{Handle, LinkUnspec, LinkWireguard, packet_route::route::RouteAttribute};

use crate::{
    Error,
    kernel_routes::delete_link,
    netlink::{alias, assign_address, destination, link, list_routes, netlink_error, route_to, with_address},
};

pub const INTERFACE: &str = crate::config::WIREGUARD_INTERFACE;

/// Returns the index of the interface; creates it if it is missing, or was for other pods.
pub async fn create(handle: &Handle, pods: Cidrs) -> Result<u32, Error> {
    let wanted = format!("forestay wireguard for {pods}");
    match link(handle, INTERFACE).await? {
        Some(link) if alias(&link) == Some(wanted.as_str()) => return Ok(link.header.index),
        Some(link) => delete_link(handle, &link).await?,
        None => {}
    }
    let added = handle.link().add(LinkWireguard::new(INTERFACE).build()).execute().await;
    added.map_err(netlink_error(format!("cannot create {INTERFACE}")))?;
    let created = link(handle, INTERFACE).await?;
    let index = created.ok_or_else(|| Error::Refused(format!("{INTERFACE} disappeared")))?.header.index;
    let marked = LinkUnspec::new_with_ifindex(index).alias(wanted).build();
    handle.link().set(marked).execute().await.map_err(netlink_error(format!("cannot set the alias of {INTERFACE}")))?;
    Ok(index)
}

/// The node's own address there is the first of its pod CIDR, which no pod gets: peers accept none from outside of that.
pub async fn bring_up(handle: &Handle, index: u32, mtu: u32, pods: Cidrs, cluster: Cidrs) -> Result<(), Error> {
    let up = handle.link().set(LinkUnspec::new_with_ifindex(index).mtu(mtu).up().build()).execute().await;
    up.map_err(netlink_error(format!("cannot bring {INTERFACE} up (it needs UDP port {WIREGUARD})")))?;
    for all in cluster.iter() {
        let mut route = route_to(all).output_interface(index);
        if let Some(own) = pods.of(Family::of_network(all)).and_then(|pods| nth_address(pods, 1)) {
            assign_address(handle, index, own)
                .await
                .map_err(netlink_error(format!("cannot assign {own} to {INTERFACE}")))?;
            route = with_address(route, RouteAttribute::PrefSource, own);
        }
        let added = handle.route().replace(route.build()).execute().await;
        added.map_err(netlink_error(format!("route {all} into {INTERFACE}")))?;
    }
    Ok(())
}

/// The kernel removes the routes when the interface is deleted, goes down or loses its address.
pub async fn has_routes(handle: &Handle, index: u32, cluster: Cidrs) -> bool {
    for all in cluster.iter() {
        let routes = list_routes(handle, Family::of_network(all)).await.unwrap_or_default();
        let through = RouteAttribute::Oif(index);
        if !routes.iter().any(|route| destination(route) == Some(all) && route.attributes.contains(&through)) {
            return false;
        }
    }
    true
}

/// Removes the interface with its key and routes, if there is one.
pub async fn remove(handle: &Handle) -> Result<(), Error> {
    match link(handle, INTERFACE).await? {
        Some(link) => delete_link(handle, &link).await,
        None => Ok(()),
    }
}

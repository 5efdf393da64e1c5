//! Lets the kernel answer for the virtual addresses while the only master restarts. The gateway proxy outlives the master's
//! process, so its sites stay reachable. The addresses expire, so that another machine can eventually have them.

use std::net::IpAddr;

use anyhow::Result;
use netfilter::{header, netlink::dump, nft};
use netlink_packet_route::address::{AddressAttribute, AddressCacheInfo, AddressHeaderFlags};
use objects::ip_family::Family;
use rtnetlink::Handle;

use super::segment::Interface;

/// Lists the parked addresses, and keeps the host's own ports closed on them.
const TABLE: &str = "forestay_parked";
const LIFETIME_SECONDS: u32 = 300;

/// Adds `address` to the interface that has the address `own`.
///
/// # Errors
/// Returns an error if there is no such interface, or the process cannot configure it.
pub async fn park(address: IpAddr, own: IpAddr) -> Result<()> {
    let (family, index) = (Family::of(address), Interface::with_address(own)?.index());
    let (ip, timeout) = (header(family), LIFETIME_SECONDS + 5);
    let kind = if address.is_ipv4() { "ipv4_addr" } else { "ipv6_addr" };
    let script = format!(
        "add table {ip} {TABLE}
add set {ip} {TABLE} addresses {{ type {kind}; flags timeout; }}
add element {ip} {TABLE} addresses {{ {address} timeout {timeout}s }}
add chain {ip} {TABLE} input {{ type filter hook input priority 0; }}
add rule {ip} {TABLE} input {ip} daddr @addresses meta l4proto {{ tcp, udp }} reject
"
    );
    nft(&["--file", "-"], &script).await?;

    // The preferred lifetime is zero, so that the kernel does not choose it as a source address.
    let mut lifetimes = AddressCacheInfo::default();
    lifetimes.ifa_valid = LIFETIME_SECONDS;
    let mut request = netlink()?.address().add_ip(index, address, family.prefix_max());
    let message = request.message_mut();
    message.header.flags.set(AddressHeaderFlags::NoDad, address.is_ipv6());
    message.attributes.retain(|attribute| !matches!(attribute, AddressAttribute::Broadcast(_)));
    message.attributes.push(AddressAttribute::CacheInfo(lifetimes));
    Ok(request.execute().await?)
}

/// Removes all parked addresses.
///
/// # Errors
/// Returns an error if one cannot be removed.
pub async fn unpark() -> Result<()> {
    for ip in Family::ALL.map(header) {
        let Ok(set) = nft(&["list", "set", ip, TABLE, "addresses"], "").await else { continue };
        let parked: Vec<IpAddr> =
            String::from_utf8_lossy(&set).split_whitespace().filter_map(|word| word.parse().ok()).collect();
        let handle = netlink()?;
        let is_parked = |attribute: &AddressAttribute| matches!(attribute, AddressAttribute::Address(ip) | AddressAttribute::Local(ip) if parked.contains(ip));
        for message in dump(|| handle.address().dump().execute()).await? {
            if message.attributes.iter().any(is_parked) && !message.header.flags.contains(AddressHeaderFlags::Permanent)
            {
                handle.address().del(message).execute().await?;
            }
        }
        nft(&["delete", "table", ip, TABLE], "").await?;
    }
    Ok(())
}

fn netlink() -> Result<Handle> {
    let (connection, handle, _) = rtnetlink::new_connection()?;
    // Ends with the handle.
    tokio::spawn(connection);
    Ok(handle)
}

//! This machine's host name, addresses, DNS resolvers and kernel release.

use std::{
    fs,
    net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, UdpSocket},
    path::PathBuf,
};

pub use kubelet_host::machine_info::lasting_ipv6_addresses;
use nix::{ifaddrs::getifaddrs, net::if_::InterfaceFlags, sys::socket::SockaddrLike, unistd};
use objects::ip_family::Family;

/// The host name in lower case, as node names are.
pub fn host_name() -> String {
    let name = unistd::gethostname().ok().and_then(|name| name.into_string().ok()).unwrap_or_default();
    let name: String =
        name.to_lowercase().chars().filter(|c| c.is_ascii_alphanumeric() || matches!(c, '-' | '.')).collect();
    if name.is_empty() { "localhost".to_owned() } else { name }
}

/// This machine's resolver configuration.
pub const RESOLV_CONF: &str = "/etc/resolv.conf";

/// A resolver configuration that pods can use. With systemd-resolved, /etc/resolv.conf names a stub on the host's
/// loopback, which pods cannot reach; the upstream servers are in another file.
pub fn resolv_conf_for_pods() -> PathBuf {
    const STUB: &str = "nameserver 127.0.0.53";
    const BEHIND: &str = "/run/systemd/resolve/resolv.conf";
    let text = fs::read_to_string(RESOLV_CONF).unwrap_or_default();
    let has_stub = text.lines().any(|line| line.trim() == STUB);
    let behind = PathBuf::from(BEHIND);
    if has_stub && behind.exists() { behind } else { RESOLV_CONF.into() }
}

/// The addresses of all interfaces that are up: those of IPv4, loopback included, and lasting ones of IPv6.
pub fn addresses() -> Vec<IpAddr> {
    let mut found = vec![IpAddr::V4(Ipv4Addr::LOCALHOST)];
    for interface in getifaddrs().into_iter().flatten() {
        let address = interface.address.as_ref().filter(|address| address.family().is_some());
        if let Some(address) = address.and_then(|address| address.as_sockaddr_in())
            && interface.flags.contains(InterfaceFlags::IFF_UP)
            && !found.contains(&IpAddr::V4(address.ip()))
        {
            found.push(IpAddr::V4(address.ip()));
        }
    }
    found.extend(lasting_ipv6_addresses().into_iter().map(|(_, address)| IpAddr::V6(address)));
    found
}

/// Whether a listener on all addresses of IPv6 hears clients of IPv4, too.
pub fn hears_both_families() -> bool {
    // A kernel without IPv6 does not have the file.
    fs::read_to_string("/proc/sys/net/ipv6/bindv6only").is_ok_and(|setting| setting.trim() == "0")
}

/// The address by which other machines reach this one: the source address of the default route, else the first
/// address, else one of the other IP family, else loopback.
pub fn advertised_address(preferred: Family) -> IpAddr {
    let loopback = IpAddr::V4(Ipv4Addr::LOCALHOST);
    let of_family = |family: Family| {
        let is_usable = |address: &IpAddr| Family::of(*address) == family && !address.is_loopback();
        routed_address(family).or_else(|| addresses().into_iter().find(is_usable))
    };
    of_family(preferred).or_else(|| of_family(preferred.other())).unwrap_or(loopback)
}

/// The source address of the default route.
pub fn routed_address(family: Family) -> Option<IpAddr> {
    // Connecting a datagram socket chooses a source address and sends nothing; the targets are for documentation (RFC 5737
    // and 3849).
    let by_route = |any: IpAddr, target: IpAddr| {
        let socket = UdpSocket::bind(SocketAddr::new(any, 0)).ok()?;
        socket.connect(SocketAddr::new(target, 9)).ok()?;
        let address = socket.local_addr().ok()?.ip();
        (!address.is_unspecified() && !address.is_loopback()).then_some(address)
    };
    match family {
        Family::IPv4 => by_route(Ipv4Addr::UNSPECIFIED.into(), [192, 0, 2, 1].into()),
        Family::IPv6 => by_route(Ipv6Addr::UNSPECIFIED.into(), [0x2001, 0xdb8, 0, 0, 0, 0, 0, 1].into()),
    }
}

/// "6.1.0-13-amd64"
pub fn kernel_release() -> String {
    fs::read_to_string("/proc/sys/kernel/osrelease").unwrap_or_default().trim().to_owned()
}

//! Which of a machine's addresses is its own in the cluster, and when another one takes its place. Pure, but for
//! [`Network::read`].

use std::net::IpAddr;

use forestay_machine::host;
use nix::{ifaddrs::getifaddrs, net::if_::InterfaceFlags};
use objects::ip_family::{Cidrs, Family};

/// Interfaces whose names begin so lead to containers and guests of this machine.
const INNER_INTERFACES: [&str; 11] =
    ["docker", "br-", "virbr", "cni", "veth", "forestay", "flannel", "cali", "vxlan.calico", "tunl", "cilium_"];

/// Addresses that the cluster assigns. A machine can have them on an interface without owning them.
pub struct ClusterRanges {
    pub service_cidr: Cidrs,
    pub pod_cidr: Cidrs,
    pub virtual_address: Option<IpAddr>,
    pub is_for_load_balancers: Box<dyn Fn(IpAddr) -> bool + Send + Sync>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Address {
    pub ip: IpAddr,
    interface: String,
    /// It is the source address of the default route.
    is_routed: bool,
    /// Its interface is up, and it is neither loopback, link-local, temporary nor deprecated.
    is_lasting: bool,
}

/// The addresses of this machine at one moment.
pub struct Network(Vec<Address>);

impl Network {
    /// `None` if the kernel does not say, as when no file descriptor is free.
    pub fn read() -> Option<Self> {
        let (routed, lasting) = (Family::ALL.map(host::routed_address), host::lasting_ipv6_addresses());
        let addresses = getifaddrs().ok()?.filter_map(|found| {
            let address = found.address.as_ref()?;
            let ipv4 = address.as_sockaddr_in().map(|address| IpAddr::V4(address.ip()));
            let ip = ipv4.or_else(|| Some(IpAddr::V6(address.as_sockaddr_in6()?.ip())))?;
            let is_lasting = found.flags.contains(InterfaceFlags::IFF_UP)
                && match ip {
                    IpAddr::V4(ip) => !ip.is_loopback() && !ip.is_link_local(),
                    IpAddr::V6(ip) => lasting.iter().any(|(_, known)| *known == ip),
                };
            Some(Address { ip, interface: found.interface_name, is_routed: routed.contains(&Some(ip)), is_lasting })
        });
        Some(Self(addresses.collect()))
    }

    pub fn has(&self, ip: IpAddr) -> bool {
        ip.is_loopback() || self.0.iter().any(|address| address.ip == ip)
    }

    /// The address for a process that starts now; `None` on a machine without a network.
    pub fn best(&self, ranges: &ClusterRanges) -> Option<&Address> {
        let is_inner = |address: &Address| {
            ranges.pod_cidr.contains(address.ip)
                || INNER_INTERFACES.iter().any(|name| address.interface.starts_with(name))
        };
        let usable = self.0.iter().filter(|address| address.is_lasting && (address.is_routed || !is_inner(address)));
        usable.min_by_key(|address| {
            (!is_of_default_family(ranges, address.ip), !address.is_routed, is_shared(ranges, address.ip))
        })
    }

    /// The address to move to from `own`, which was the best one at the start.
    ///
    /// A machine keeps its address while it has it, whatever becomes of its routes. It does not leave a lost one for
    /// another network that it had all along, unless the default route leads there.
    pub fn successor(&self, ranges: &ClusterRanges, own: Option<&Address>) -> Option<IpAddr> {
        let best = self.best(ranges).filter(|best| !is_shared(ranges, best.ip))?;
        let moves = own.is_none_or(|own| match Family::of(own.ip) == Family::of(best.ip) {
            true => !self.has(own.ip) && (best.is_routed || best.interface == own.interface),
            false => is_of_default_family(ranges, best.ip),
        });
        moves.then_some(best.ip)
    }
}

/// Whether the address stands for a Service or the API, on whichever machine.
fn is_shared(ranges: &ClusterRanges, ip: IpAddr) -> bool {
    ranges.virtual_address == Some(ip) || ranges.service_cidr.contains(ip) || (ranges.is_for_load_balancers)(ip)
}

fn is_of_default_family(ranges: &ClusterRanges, ip: IpAddr) -> bool {
    Family::of(ip) == Family::of_network(ranges.service_cidr.first())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ranges(virtual_address: Option<IpAddr>) -> ClusterRanges {
        let pool = IpAddr::from([10, 0, 0, 240])..=IpAddr::from([10, 0, 0, 250]);
        ClusterRanges {
            service_cidr: "10.96.0.0/16".parse().unwrap(),
            pod_cidr: "10.244.0.0/16".parse().unwrap(),
            virtual_address,
            is_for_load_balancers: Box::new(move |ip| pool.contains(&ip)),
        }
    }

    /// A star marks the source of the default route.
    fn network(text: &str) -> Network {
        let address = |word: &str| {
            let (interface, ip) = word.trim_end_matches('*').split_once('=').unwrap();
            Address {
                ip: ip.parse().unwrap(),
                interface: interface.into(),
                is_routed: word.ends_with('*'),
                is_lasting: true,
            }
        };
        Network(text.split_whitespace().map(address).collect())
    }

    #[test]
    fn a_machine_moves_only_from_a_lost_address_to_one_of_its_own() {
        let ranges = ranges("10.0.0.100".parse().ok());
        for (before, after, expected) in [
            ("eth0=10.0.0.1*", "eth0=10.0.0.2*", "10.0.0.2"),
            ("eth0=10.0.0.1*", "wlan0=10.1.0.1*", "10.1.0.1"),
            ("eth0=10.0.0.1", "docker0=172.17.0.1 eth0=10.0.0.2", "10.0.0.2"),
            ("docker0=172.17.0.1", "docker0=172.17.0.1 eth0=10.0.0.1*", "10.0.0.1"),
            ("eth0=fd00::1*", "eth0=fd00::1* eth0=10.0.0.1*", "10.0.0.1"),
            ("eth0=10.0.0.1*", "eth0=10.0.0.1 vpn=10.8.0.1*", ""),
            ("eth0=10.0.0.1*", "docker0=172.17.0.1 pods=10.244.0.1", ""),
            ("eth0=10.0.0.1* eth1=10.1.0.1", "eth1=10.1.0.1", ""),
            ("eth0=10.0.0.1* eth0=fd00::1*", "eth0=fd00::1*", ""),
            ("eth0=10.0.0.1*", "eth0=10.0.0.100* eth0=10.0.0.241 eth0=10.96.0.7", ""),
        ] {
            let moved = network(after).successor(&ranges, network(before).best(&ranges));
            assert_eq!(moved, expected.parse::<IpAddr>().ok(), "{before} -> {after}");
            let again = network(after).successor(&ranges, network(after).best(&ranges));
            assert_eq!(again, None, "a process that starts with {after} would restart");
        }
    }

    #[test]
    fn a_machine_whose_address_is_also_for_load_balancers_starts_with_it() {
        let ranges = ranges(None);
        for (addresses, expected) in [
            ("eth0=10.0.0.241* eth1=10.1.0.1", "10.0.0.241"),
            ("eth0=10.0.0.241", "10.0.0.241"),
            ("eth0=10.0.0.241 eth0=10.0.0.1", "10.0.0.1"),
        ] {
            assert_eq!(network(addresses).best(&ranges).unwrap().ip.to_string(), expected);
        }
    }
}

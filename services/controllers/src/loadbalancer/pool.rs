//! The pool of load balancer addresses, as ranges.

use std::{
    fmt,
    net::{IpAddr, Ipv4Addr, Ipv6Addr},
    str::FromStr,
};

use ipnet::{IpNet, Ipv4Net, Ipv6Net};
pub use objects::ip_family::Family;

use crate::address_set::AddressSet;

/// "This network", loopback, link-local, and multicast with all above it.
const UNUSABLE: [IpNet; 7] = [
    IpNet::V4(Ipv4Net::new_assert(Ipv4Addr::new(0, 0, 0, 0), 8)),
    IpNet::V4(Ipv4Net::new_assert(Ipv4Addr::new(127, 0, 0, 0), 8)),
    IpNet::V4(Ipv4Net::new_assert(Ipv4Addr::new(169, 254, 0, 0), 16)),
    IpNet::V4(Ipv4Net::new_assert(Ipv4Addr::new(224, 0, 0, 0), 3)),
    IpNet::V6(Ipv6Net::new_assert(Ipv6Addr::UNSPECIFIED, 8)),
    IpNet::V6(Ipv6Net::new_assert(Ipv6Addr::new(0xfe80, 0, 0, 0, 0, 0, 0, 0), 10)),
    IpNet::V6(Ipv6Net::new_assert(Ipv6Addr::new(0xff00, 0, 0, 0, 0, 0, 0, 0), 8)),
];

/// A range of addresses of one family, such as 192.168.1.240-192.168.1.250.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct AddressRange {
    first: IpAddr,
    last: IpAddr,
}

/// Why an address range is rejected.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum RangeError {
    #[error("use a range such as 192.168.1.240-192.168.1.250, or a CIDR such as 10.0.0.0/28")]
    Syntax,
    #[error("{0} and {1} belong to different IP families")]
    MixedFamilies(IpAddr, IpAddr),
    #[error("the start address {0} comes after the end address {1}")]
    Reversed(IpAddr, IpAddr),
    #[error("addresses in {0} cannot be used for load balancers")]
    Unusable(IpNet),
}

impl AddressRange {
    pub fn family(&self) -> Family {
        Family::of(self.first)
    }

    pub fn contains(&self, address: IpAddr) -> bool {
        (self.first..=self.last).contains(&address)
    }

    /// Whether it has an address in common with a network.
    pub fn overlaps(&self, network: IpNet) -> bool {
        self.first <= network.broadcast() && network.network() <= self.last
    }

    pub(super) fn free(self, used: &AddressSet) -> impl Iterator<Item = IpAddr> {
        used.free(self.first, self.last, 1)
    }
}

/// Reads a single address, a range, or a CIDR. What other machines may take for the address of a network is left out
/// of a CIDR: the first and last one of IPv4, the first one of IPv6.
impl FromStr for AddressRange {
    type Err = RangeError;

    fn from_str(text: &str) -> Result<Self, RangeError> {
        let address = |text: &str| text.trim().parse::<IpAddr>().ok();
        let found = match text.split_once('-') {
            Some((first, last)) => address(first).zip(address(last)),
            None => match text.trim().parse() {
                Ok(network) => Some(hosts(network)),
                Err(_) => address(text).map(|address| (address, address)),
            },
        };
        let Some((first, last)) = found else {
            return Err(RangeError::Syntax);
        };
        if Family::of(first) != Family::of(last) {
            return Err(RangeError::MixedFamilies(first, last));
        }
        if first > last {
            return Err(RangeError::Reversed(first, last));
        }
        let range = Self { first, last };
        match UNUSABLE.into_iter().find(|network| range.overlaps(*network)) {
            Some(network) => Err(RangeError::Unusable(network)),
            None => Ok(range),
        }
    }
}

/// The first and last address for a host.
fn hosts(network: IpNet) -> (IpAddr, IpAddr) {
    let (first, last) = (network.network(), network.broadcast());
    match (first, last) {
        (IpAddr::V4(low), IpAddr::V4(high)) if network.prefix_len() < 31 => {
            (Ipv4Addr::from_bits(low.to_bits() + 1).into(), Ipv4Addr::from_bits(high.to_bits() - 1).into())
        }
        // RFC 4291, section 2.6.1: the routers of the network answer for it.
        (IpAddr::V6(low), _) if network.prefix_len() < 127 => (Ipv6Addr::from_bits(low.to_bits() + 1).into(), last),
        _ => (first, last),
    }
}

impl fmt::Display for AddressRange {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.first == self.last { self.first.fmt(f) } else { write!(f, "{}-{}", self.first, self.last) }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn ranges_are_read_and_shown() {
        for (text, expected) in [
            ("192.168.1.240-192.168.1.250", "192.168.1.240-192.168.1.250"),
            (" 192.168.1.240 - 192.168.1.250 ", "192.168.1.240-192.168.1.250"),
            ("10.0.0.0/28", "10.0.0.1-10.0.0.14"),
            ("10.0.0.6/31", "10.0.0.6-10.0.0.7"),
            ("10.0.0.7/32", "10.0.0.7"),
            ("10.0.0.7", "10.0.0.7"),
            ("fd00::/120", "fd00::1-fd00::ff"),
            ("fd00::1-fd00::9", "fd00::1-fd00::9"),
            ("fd00::7/128", "fd00::7"),
            ("10.0.0.9-10.0.0.7", "the start address 10.0.0.9 comes after the end address 10.0.0.7"),
            ("10.0.0.9-fd00::7", "10.0.0.9 and fd00::7 belong to different IP families"),
            ("10.0.0", "use a range such as 192.168.1.240-192.168.1.250, or a CIDR such as 10.0.0.0/28"),
            ("0.0.0.0/0", "addresses in 0.0.0.0/8 cannot be used for load balancers"),
            ("127.0.0.1-127.0.0.9", "addresses in 127.0.0.0/8 cannot be used for load balancers"),
            ("fe80::/64", "addresses in fe80::/10 cannot be used for load balancers"),
        ] {
            let shown = text.parse::<AddressRange>().map_or_else(|error| error.to_string(), |range| range.to_string());
            assert_eq!(shown, expected, "{text}");
        }
    }

    #[test]
    fn a_range_overlaps_networks_that_it_touches() {
        let range: AddressRange = "10.0.0.250-10.0.1.5".parse().unwrap();
        let overlaps = |network: &str| range.overlaps(network.parse().unwrap());
        assert!(
            overlaps("10.0.0.0/24") && overlaps("10.0.1.0/24") && overlaps("10.0.0.252/30") && overlaps("0.0.0.0/0")
        );
        assert!(!overlaps("10.0.2.0/24") && !overlaps("10.0.0.0/25") && !overlaps("::/0"));
    }

    proptest! {
        #[test]
        fn a_range_has_the_addresses_between_its_ends_and_reads_as_it_is_shown(
            first in 0x0a00_0000..0x0a00_ffffu32,
            length in 0..300u32,
            is_ipv6: bool,
        ) {
            let address = |bits: u32| match is_ipv6 {
                true => IpAddr::V6(Ipv6Addr::from_bits((0xfd00 << 112) + u128::from(bits))),
                false => IpAddr::V4(Ipv4Addr::from_bits(bits)),
            };
            let range: AddressRange = format!("{}-{}", address(first), address(first + length)).parse().unwrap();
            prop_assert_eq!(range.to_string().parse(), Ok(range));
            let addresses: Vec<IpAddr> = range.free(&AddressSet::default()).collect();
            prop_assert_eq!(addresses.len(), usize::try_from(length).unwrap() + 1);
            prop_assert!(addresses.iter().all(|address| range.contains(*address)));
            prop_assert!(!range.contains(address(first - 1)) && !range.contains(address(first + length + 1)));
        }
    }
}

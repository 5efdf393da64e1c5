//! IP families, and address ranges that have a network of one family or of both.

use std::{
    fmt,
    net::{IpAddr, Ipv4Addr, Ipv6Addr},
    str::FromStr,
};

use ipnet::{IpNet, Ipv4Net};

/// An IP family, with its name in `spec.ipFamilies` and in the `addressType` of EndpointSlices.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Family {
    IPv4,
    IPv6,
}

impl Family {
    pub const ALL: [Self; 2] = [Self::IPv4, Self::IPv6];

    pub fn of(address: IpAddr) -> Self {
        if address.is_ipv4() { Self::IPv4 } else { Self::IPv6 }
    }

    pub fn of_network(network: IpNet) -> Self {
        Self::of(network.addr())
    }

    pub fn name(self) -> &'static str {
        match self {
            Self::IPv4 => "IPv4",
            Self::IPv6 => "IPv6",
        }
    }

    #[must_use]
    pub fn other(self) -> Self {
        match self {
            Self::IPv4 => Self::IPv6,
            Self::IPv6 => Self::IPv4,
        }
    }

    /// The length of a network that has a single address.
    pub fn prefix_max(self) -> u8 {
        match self {
            Self::IPv4 => 32,
            Self::IPv6 => 128,
        }
    }
}

impl fmt::Display for Family {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str(self.name())
    }
}

/// An address range of a cluster or node: one network, or one of each IP family. The family of the first is the default.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Cidrs {
    first: IpNet,
    second: Option<IpNet>,
}

impl Cidrs {
    pub fn first(&self) -> IpNet {
        self.first
    }

    pub fn iter(&self) -> impl Iterator<Item = IpNet> + use<> {
        [Some(self.first), self.second].into_iter().flatten()
    }

    /// The families, the default one first.
    pub fn families(&self) -> impl Iterator<Item = Family> + use<> {
        self.iter().map(Family::of_network)
    }

    pub fn of(&self, family: Family) -> Option<IpNet> {
        self.iter().find(|network| Family::of_network(*network) == family)
    }

    pub fn contains(&self, address: IpAddr) -> bool {
        self.iter().any(|network| network.contains(&address))
    }

    /// Whether they have an address in common.
    pub fn overlaps(&self, other: &Self) -> bool {
        let is_common = |network: IpNet| self.contains(network.network()) || self.is_within(network);
        other.iter().any(is_common)
    }

    fn is_within(&self, range: IpNet) -> bool {
        self.iter().any(|network| range.contains(&network.network()))
    }

    /// Reads the ranges of an object, such as the `podCIDRs` of a Node; `None` if there is none, or one is invalid.
    pub fn of_texts<'text>(texts: impl IntoIterator<Item = &'text String>) -> Option<Self> {
        texts.into_iter().map(String::as_str).collect::<Vec<_>>().join(",").parse().ok()
    }
}

impl From<IpNet> for Cidrs {
    fn from(first: IpNet) -> Self {
        Self { first, second: None }
    }
}

impl From<Ipv4Net> for Cidrs {
    fn from(first: Ipv4Net) -> Self {
        IpNet::V4(first).into()
    }
}

/// Reads "10.96.0.0/16" or "10.96.0.0/16,fd00:10:96::/112", in any order.
impl FromStr for Cidrs {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let network = |text: &str| {
            let text = text.trim();
            text.parse::<IpNet>()
                .map_err(|_| format!("{text:?} is not a valid CIDR: use a range such as 10.0.0.0/16 or fd00::/112"))
        };
        let Some((first, second)) = text.split_once(',') else { return network(text).map(Self::from) };
        let (first, second) = (network(first)?, network(second)?);
        if Family::of_network(first) == Family::of_network(second) {
            return Err(format!("{first} and {second} are in the same IP family: use one IPv4 and one IPv6 range"));
        }
        Ok(Self { first, second: Some(second) })
    }
}

impl fmt::Display for Cidrs {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.first.fmt(out)?;
        self.second.map_or(Ok(()), |second| write!(out, ",{second}"))
    }
}

/// The address of a network with this number; `None` if the network is smaller. The network's own address has number 0.
pub fn nth_address(network: IpNet, number: u32) -> Option<IpAddr> {
    let address = match network.network() {
        IpAddr::V4(first) => Ipv4Addr::from_bits(first.to_bits().checked_add(number)?).into(),
        IpAddr::V6(first) => Ipv6Addr::from_bits(first.to_bits().checked_add(number.into())?).into(),
    };
    network.contains(&address).then_some(address)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_range_has_a_network_of_each_family_at_most() {
        for (text, expected) in [
            ("10.96.0.0/16", "10.96.0.0/16"),
            ("fd00::/112, 10.96.0.1/16", "fd00::/112,10.96.0.1/16"),
            (
                "10.96.0.0/16,10.97.0.0/16",
                "10.96.0.0/16 and 10.97.0.0/16 are in the same IP family: use one IPv4 and one IPv6 range",
            ),
            ("10.96.0.0", "\"10.96.0.0\" is not a valid CIDR: use a range such as 10.0.0.0/16 or fd00::/112"),
            (
                "10.96.0.0/16,fd00::/112,",
                "\"fd00::/112,\" is not a valid CIDR: use a range such as 10.0.0.0/16 or fd00::/112",
            ),
        ] {
            let shown = text.parse::<Cidrs>().map_or_else(|error| error, |range| range.to_string());
            assert_eq!(shown, expected, "{text}");
        }
        assert_eq!(Cidrs::of_texts(&[]), None);
    }

    #[test]
    fn ranges_overlap_within_a_family() {
        let overlap = |one: &str, other: &str| one.parse::<Cidrs>().unwrap().overlaps(&other.parse().unwrap());
        assert!(overlap("10.0.0.0/8", "10.1.0.0/16") && overlap("10.1.0.0/16,fd00::/64", "10.2.0.0/16,fd00::/48"));
        assert!(!overlap("10.1.0.0/16,fd00::/64", "fd01::/64,10.2.0.0/16"));
    }

    #[test]
    fn addresses_are_numbered_from_that_of_the_network() {
        let nth =
            |network: &str, number| nth_address(network.parse().unwrap(), number).map(|address| address.to_string());
        assert_eq!(nth("10.96.7.7/16", 10).as_deref(), Some("10.96.0.10"));
        assert_eq!(nth("fd00:10:96::/112", 10).as_deref(), Some("fd00:10:96::a"));
        assert_eq!(nth("10.96.0.0/30", 10), None);
    }
}

//! A multiset of IP addresses that finds free ones without visiting those in use. Pure.

use std::{
    collections::BTreeMap,
    net::{IpAddr, Ipv4Addr, Ipv6Addr},
};

use ipnet::IpNet;
use objects::ip_family::Family;

#[derive(Clone, Debug, Default)]
pub struct AddressSet {
    /// The number of networks that begin at an address, minus those that end just before it. Adjacent networks cancel out,
    /// so the size depends only on the gaps and overlaps.
    boundaries: BTreeMap<(Family, u128), i64>,
}

impl AddressSet {
    /// Adds a network `count` times. A negative count removes it.
    pub fn add(&mut self, network: IpNet, count: i64) {
        let family = Family::of_network(network);
        self.add_boundary((family, number(network.network())), count);
        if let Some(end) = number(network.broadcast()).checked_add(1) {
            self.add_boundary((family, end), -count);
        }
    }

    fn add_boundary(&mut self, at: (Family, u128), change: i64) {
        let count = self.boundaries.entry(at).or_default();
        *count += change;
        if *count == 0 {
            self.boundaries.remove(&at);
        }
    }

    /// The first address of each free block of `size` addresses, lowest first. `first` must be a multiple of `size`.
    pub fn free(&self, first: IpAddr, last: IpAddr, size: u128) -> impl Iterator<Item = IpAddr> {
        let family = Family::of(first);
        let mut boundaries = self.boundaries.range((family, 0)..=(family, u128::MAX)).peekable();
        let (mut next, mut depth) = (Some(number(first)), 0);
        std::iter::from_fn(move || {
            loop {
                let start = next.filter(|start| *start <= number(last))?;
                while let Some((_, change)) = boundaries.next_if(|((_, at), _)| *at <= start) {
                    depth += *change;
                }
                let following = boundaries.peek().map(|((_, at), _)| *at);
                if depth == 0 && following.is_none_or(|at| at - start >= size) {
                    next = start.checked_add(size);
                    return address(family, start);
                }
                next = following?.checked_next_multiple_of(size);
            }
        })
    }
}

fn number(address: IpAddr) -> u128 {
    match address {
        IpAddr::V4(address) => address.to_bits().into(),
        IpAddr::V6(address) => address.to_bits(),
    }
}

fn address(family: Family, number: u128) -> Option<IpAddr> {
    Some(match family {
        Family::IPv4 => Ipv4Addr::from_bits(number.try_into().ok()?).into(),
        Family::IPv6 => Ipv6Addr::from_bits(number).into(),
    })
}

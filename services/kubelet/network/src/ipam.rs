//! IP address management (IPAM): allocates pod addresses from the node's pod CIDR. Pure.

use std::{collections::HashMap, net::IpAddr};

use ipnet::IpNet;
use objects::ip_family::{Cidrs, Family, nth_address};

/// Bits of an address that tell the pods of a node apart, at most. An IPv6 network has more addresses than a node can ever
/// have pods.
const HOST_BITS_MAX: [(Family, u8); 2] = [(Family::IPv4, 20), (Family::IPv6, 16)];

/// The pools of a node: one for each IP family of its pod CIDR, in its order.
#[derive(Clone, Debug)]
pub struct AddressPools(Vec<AddressPool>);

impl AddressPools {
    pub fn new(cidrs: Cidrs) -> Self {
        Self(cidrs.iter().map(AddressPool::new).collect())
    }

    pub fn cidrs(&self) -> impl Iterator<Item = IpNet> {
        self.0.iter().map(AddressPool::cidr)
    }

    /// Gives new pods addresses of another network of the same family, or of a second family.
    pub fn replace(&mut self, cidr: IpNet) {
        let family = Family::of_network(cidr);
        match self.0.iter_mut().find(|pool| Family::of_network(pool.cidr) == family) {
            Some(pool) if pool.cidr == cidr => {}
            Some(pool) => *pool = AddressPool::new(cidr),
            None => self.0.push(AddressPool::new(cidr)),
        }
    }

    /// Returns the owner's addresses, or allocates one of each pool.
    ///
    /// # Errors
    /// A pool has no free address.
    pub fn allocate(&mut self, owner: &str) -> Result<Vec<IpAddr>, Exhausted> {
        self.0.iter_mut().map(|pool| pool.allocate(owner)).collect()
    }

    /// The owner's addresses.
    pub fn of(&self, owner: &str) -> Vec<IpAddr> {
        self.0.iter().filter_map(|pool| nth_address(pool.cidr, *pool.owners.get(owner)?)).collect()
    }

    /// Records an address that is already in use. False if it is outside the CIDRs or has another owner.
    pub fn mark_in_use(&mut self, owner: &str, ip: IpAddr) -> bool {
        self.0.iter_mut().any(|pool| pool.mark_in_use(owner, ip))
    }

    pub fn release(&mut self, owner: &str) {
        self.0.iter_mut().for_each(|pool| pool.release(owner));
    }
}

/// A bitmap of the allocated addresses, and their owners.
#[derive(Clone, Debug)]
struct AddressPool {
    cidr: IpNet,
    allocated: Vec<u64>,
    owners: HashMap<String, u32>,
    /// Where the next search starts. A released address is reused only after all others.
    next_index: u32,
}

#[derive(Clone, Debug, thiserror::Error, PartialEq, Eq)]
#[error("no free IP address in the node's pod CIDR {0}: delete pods, or give nodes a larger CIDR")]
pub struct Exhausted(pub IpNet);

impl AddressPool {
    /// The first address is the node's own in the tunnel. It is reserved, as are the network and broadcast addresses.
    fn new(cidr: IpNet) -> Self {
        let family = Family::of_network(cidr);
        let bits_max = HOST_BITS_MAX.into_iter().find(|(of, _)| *of == family).map_or(0, |(_, bits)| bits);
        let size = 1_u32 << (cidr.max_prefix_len() - cidr.prefix_len()).min(bits_max);
        let mut pool =
            Self { cidr, allocated: vec![0; size.div_ceil(64) as usize], owners: HashMap::new(), next_index: 2 };
        for reserved in [0, 1, size - 1] {
            pool.mark(reserved);
        }
        // Reserves the bits past the end of a small network.
        (size..size.div_ceil(64) * 64).for_each(|index| pool.mark(index));
        pool
    }

    fn cidr(&self) -> IpNet {
        self.cidr
    }

    /// Returns the owner's address, or allocates one.
    fn allocate(&mut self, owner: &str) -> Result<IpAddr, Exhausted> {
        let size = u32::try_from(self.allocated.len() * 64).unwrap_or(u32::MAX);
        let index = match self.owners.get(owner) {
            Some(index) => *index,
            None => {
                let mut indices = (self.next_index..size).chain(0..self.next_index.min(size));
                let index = indices.find(|index| !self.is_allocated(*index)).ok_or(Exhausted(self.cidr))?;
                self.mark(index);
                self.owners.insert(owner.to_owned(), index);
                self.next_index = index + 1;
                index
            }
        };
        nth_address(self.cidr, index).ok_or(Exhausted(self.cidr))
    }

    fn mark_in_use(&mut self, owner: &str, ip: IpAddr) -> bool {
        let offset = match (ip, self.cidr.network()) {
            _ if !self.cidr.contains(&ip) => return false,
            (IpAddr::V4(ip), IpAddr::V4(first)) => u128::from(ip.to_bits() - first.to_bits()),
            (IpAddr::V6(ip), IpAddr::V6(first)) => ip.to_bits() - first.to_bits(),
            _ => return false,
        };
        let Ok(index) = u32::try_from(offset) else { return false };
        if self.is_allocated(index) {
            return self.owners.get(owner) == Some(&index);
        }
        self.mark(index);
        self.owners.insert(owner.to_owned(), index);
        true
    }

    fn release(&mut self, owner: &str) {
        if let Some(index) = self.owners.remove(owner) {
            self.allocated[index as usize / 64] &= !(1 << (index % 64));
        }
    }

    fn is_allocated(&self, index: u32) -> bool {
        self.allocated.get(index as usize / 64).is_none_or(|word| word & (1 << (index % 64)) != 0)
    }

    fn mark(&mut self, index: u32) {
        if let Some(word) = self.allocated.get_mut(index as usize / 64) {
            *word |= 1 << (index % 64);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn pool(net: &str) -> AddressPool {
        AddressPool::new(net.parse().unwrap())
    }

    #[test]
    fn every_usable_address_is_allocated_once() {
        let mut pool = pool("10.244.3.0/29");
        let mut given: Vec<String> = (0..5).map(|n| pool.allocate(&n.to_string()).unwrap().to_string()).collect();
        assert!(pool.allocate("late").unwrap_err().to_string().contains("10.244.3.0/29"));
        given.sort();
        assert_eq!(given, ["10.244.3.2", "10.244.3.3", "10.244.3.4", "10.244.3.5", "10.244.3.6"]);
        pool.release("2");
        assert_eq!(pool.allocate("late").unwrap().to_string(), "10.244.3.4");
    }

    #[test]
    fn a_released_address_is_reused_last() {
        let mut pool = pool("10.244.3.0/24");
        let first = pool.allocate("a").unwrap();
        pool.release("a");
        assert_ne!(pool.allocate("b").unwrap(), first);
    }

    #[test]
    fn addresses_in_use_are_not_allocated() {
        let mut pool = pool("10.244.3.0/24");
        assert!(pool.mark_in_use("old", [10, 244, 3, 2].into()));
        assert!(!pool.mark_in_use("other", [10, 244, 3, 2].into()));
        assert!(!pool.mark_in_use("far", [10, 244, 9, 2].into()));
        assert_eq!(pool.allocate("old").unwrap().to_string(), "10.244.3.2");
        assert_eq!(pool.allocate("new").unwrap().to_string(), "10.244.3.3");
    }

    #[test]
    fn a_pod_has_an_address_of_each_family() {
        let mut pools = AddressPools::new("10.244.3.0/24,fd00:10:244:3::/64".parse().unwrap());
        assert!(pools.mark_in_use("a", "fd00:10:244:3::2".parse().unwrap()));
        let texts = |given: Vec<IpAddr>| given.iter().map(IpAddr::to_string).collect::<Vec<_>>();
        assert_eq!(texts(pools.allocate("b").unwrap()), ["10.244.3.2", "fd00:10:244:3::3"]);
        assert_eq!(texts(pools.allocate("a").unwrap()), ["10.244.3.3", "fd00:10:244:3::2"]);
    }

    #[test]
    fn a_node_that_gets_a_second_family_keeps_the_addresses_of_its_pods() {
        let mut pools = AddressPools::new("10.244.3.0/24".parse().unwrap());
        pools.allocate("a").unwrap();
        pools.replace("fd00::/64".parse().unwrap());
        pools.replace("10.244.3.0/24".parse().unwrap());
        assert_eq!(pools.allocate("b").unwrap(), ["10.244.3.3".parse::<IpAddr>().unwrap(), "fd00::2".parse().unwrap()]);
    }
}

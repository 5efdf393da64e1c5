//! The sets and maps of the kernel's table: what [`super::access`] works out, and what changes of it. Pure.

use std::{collections::BTreeMap, net::IpAddr};

use super::objects::{Direction, PortRange};

/// The class of a peer: all addresses that the same rules allow have one. Also the number of a list of ports.
pub type Number = u32;

/// The class of addresses that no rule names.
pub const NO_CLASS: Number = 0;
/// The class of connections from the built-in gateway.
pub const GATEWAY_CLASS: Number = 2;
/// The list of all protocols and ports.
pub const ALL_PORTS: Number = 1;
/// The first number of classes, and of lists.
pub const FIRST_NUMBER: Number = 0x10;

/// Which directions policies restrict at a pod of this node.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Isolation {
    /// "namespace/name", for those who read the table.
    pub pod: String,
    pub ingress: bool,
    pub egress: bool,
}

/// A range of addresses of one family, from the first to the last.
pub type AddressRange = (IpAddr, IpAddr);

/// The elements. Most changes touch a few of them.
#[derive(Clone, Debug, Default)]
pub struct Elements {
    /// By interface: all pods of this node.
    pub pods: Tracked<String, Isolation>,
    /// Classes of pods.
    pub peers: Tracked<IpAddr, Number>,
    /// Classes of other addresses, from `ipBlock`. The ranges do not overlap.
    pub blocks: Tracked<AddressRange, Number>,
    /// The list of ports that a pod of this node has open for peers of a class; for [`NO_CLASS`], for everybody.
    pub allowed: Tracked<(Direction, String, Number), Number>,
    /// The lists of ports.
    pub ports: Tracked<(Number, PortRange), ()>,
}

impl Elements {
    /// Forgets what has changed: the kernel has it.
    pub fn commit(&mut self) {
        self.pods.before.clear();
        self.peers.before.clear();
        self.blocks.before.clear();
        self.allowed.before.clear();
        self.ports.before.clear();
    }
}

/// A map that remembers what has changed since [`Elements::commit`].
#[derive(Clone, Debug)]
pub struct Tracked<K, V> {
    now: BTreeMap<K, V>,
    /// What changed keys had before.
    before: BTreeMap<K, Option<V>>,
}

impl<K, V> Default for Tracked<K, V> {
    fn default() -> Self {
        Self { now: BTreeMap::new(), before: BTreeMap::new() }
    }
}

impl<K: Ord + Clone, V: Clone + PartialEq> Tracked<K, V> {
    pub fn now(&self) -> &BTreeMap<K, V> {
        &self.now
    }

    /// Sets or removes a value, and returns the one before.
    pub fn set(&mut self, key: K, value: Option<V>) -> Option<V> {
        let before = match value {
            Some(value) => self.now.insert(key.clone(), value),
            None => self.now.remove(&key),
        };
        if before.is_some() || self.now.contains_key(&key) {
            self.before.entry(key).or_insert_with(|| before.clone());
        }
        before
    }

    /// All keys, as if they were new.
    pub fn all(&self) -> impl Iterator<Item = (&K, Option<&V>, Option<&V>)> {
        self.now.iter().map(|(key, value)| (key, None, Some(value)))
    }

    /// Changed keys, with their values before and now.
    pub fn changes(&self) -> impl Iterator<Item = (&K, Option<&V>, Option<&V>)> {
        let changes = self.before.iter().map(|(key, before)| (key, before.as_ref(), self.now.get(key)));
        changes.filter(|(_, before, now)| before != now)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_changes_back_is_no_change() {
        let mut map = Tracked::default();
        assert_eq!(map.set(1, Some('a')), None);
        map.before.clear();
        assert_eq!(map.set(1, Some('b')), Some('a'));
        map.set(2, Some('c'));
        assert_eq!(map.changes().collect::<Vec<_>>(), [(&1, Some(&'a'), Some(&'b')), (&2, None, Some(&'c'))]);
        map.set(1, Some('a'));
        map.set(2, None);
        assert_eq!(map.changes().count(), 0);
    }
}

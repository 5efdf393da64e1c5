//! Joins what the pods of this node allow with who their peers are. Pure.
//!
//! All addresses that the same rules name form a class. The kernel looks up the class of a peer, then the ports that a
//! pod allows for that class. So one more replica of a peer is one more element, however many pods allow it.

use std::{
    collections::{BTreeMap, BTreeSet, HashMap, HashSet},
    hash::Hash,
    net::IpAddr,
    sync::Arc,
};

use super::{
    blocks::Blocks,
    elements::{ALL_PORTS, Elements, FIRST_NUMBER, GATEWAY_CLASS, Isolation, NO_CLASS, Number},
    objects::{Direction, PortRange},
};

pub type RuleId = u32;

/// The rules that name an address, each with the numbers that its named ports have there.
pub type Signature = BTreeMap<RuleId, Vec<PortRange>>;

/// A set of ports.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Ports {
    /// Of all protocols, also of those without ports.
    All,
    Ranges(Vec<PortRange>),
}

/// What a pod of this node allows in one direction.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Allowed {
    pub everybody: Ports,
    /// Absent if no rule names the built-in gateway.
    pub gateway: Option<Ports>,
    pub peers: BTreeMap<RuleId, Ports>,
}

/// A pod of this node. A direction is absent if no policy restricts it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LocalPod {
    /// "namespace/name"
    pub name: String,
    pub ingress: Option<Allowed>,
    pub egress: Option<Allowed>,
}

/// The state of the kernel's table.
#[derive(Debug, Default)]
pub struct Access {
    pods: HashMap<String, LocalPod>,
    uses: HashMap<RuleId, Uses>,
    classes: Numbers<Signature>,
    lists: Numbers<Ports>,
    elements: Elements,
}

/// Where a rule is used.
#[derive(Debug, Default)]
struct Uses {
    /// Interfaces of the pods that it restricts.
    pods: BTreeSet<String>,
    classes: BTreeSet<Number>,
}

impl Access {
    pub fn elements(&self) -> &Elements {
        &self.elements
    }

    /// Forgets what has changed: the kernel has it.
    pub fn commit(&mut self) {
        self.elements.commit();
    }

    /// The addresses of pods that these rules name.
    pub fn peers_of(&self, rules: &HashSet<RuleId>) -> impl Iterator<Item = IpAddr> {
        let classes: HashSet<Number> =
            rules.iter().filter_map(|rule| self.uses.get(rule)).flat_map(|uses| uses.classes.iter().copied()).collect();
        let peers = self.elements.peers.now().iter();
        peers.filter(move |(_, class)| classes.contains(class)).map(|(address, _)| *address)
    }

    /// Sets or removes the pod with this interface.
    pub fn set_pod(&mut self, interface: &str, pod: Option<LocalPod>) {
        if self.pods.get(interface) == pod.as_ref() {
            return;
        }
        let isolation = pod.as_ref().map(|pod| Isolation {
            pod: pod.name.clone(),
            ingress: pod.ingress.is_some(),
            egress: pod.egress.is_some(),
        });
        self.elements.pods.set(interface.to_owned(), isolation);
        let before = match pod {
            Some(pod) => self.pods.insert(interface.to_owned(), pod),
            None => self.pods.remove(interface),
        };
        let mut classes = BTreeSet::from([NO_CLASS, GATEWAY_CLASS]);
        for rule in before.iter().flat_map(LocalPod::rules) {
            let uses = self.uses.entry(rule).or_default();
            uses.pods.remove(interface);
            classes.extend(&uses.classes);
        }
        for rule in self.pods.get(interface).iter().flat_map(|pod| pod.rules()) {
            let uses = self.uses.entry(rule).or_default();
            uses.pods.insert(interface.to_owned());
            classes.extend(&uses.classes);
        }
        for class in classes {
            self.join(interface, class);
        }
        before.iter().flat_map(LocalPod::rules).for_each(|rule| self.forget_unused(rule));
    }

    /// Sets the rules that name an address of a pod; absent if it is like others of its range.
    pub fn set_peer(&mut self, address: IpAddr, signature: Option<Signature>) {
        // First the new class: if it is the old one, it stays in use.
        let class = signature.map(|signature| self.use_class(signature));
        if let Some(before) = self.elements.peers.set(address, class) {
            self.release_class(before);
        }
    }

    pub fn set_blocks(&mut self, blocks: &Blocks) {
        let classes: BTreeMap<_, _> =
            blocks.iter().map(|(range, signature)| (*range, self.use_class(signature.clone()))).collect();
        let before = self.elements.blocks.now().clone();
        for range in before.keys().filter(|range| !classes.contains_key(range)) {
            self.elements.blocks.set(*range, None);
        }
        for (range, class) in classes {
            self.elements.blocks.set(range, Some(class));
        }
        before.into_values().for_each(|class| self.release_class(class));
    }

    /// Works out which ports a pod allows for a class, in both directions.
    fn join(&mut self, interface: &str, class: Number) {
        for direction in Direction::BOTH {
            let ports = self.ports(interface, direction, class);
            let list = ports.map(|ports| self.use_list(ports));
            let before = self.elements.allowed.set((direction, interface.to_owned(), class), list);
            if let Some(before) = before {
                self.release_list(before);
            }
        }
    }

    fn ports(&self, interface: &str, direction: Direction, class: Number) -> Option<Ports> {
        let allowed = self.pods.get(interface)?.allowed(direction)?;
        let mut ports = allowed.everybody.clone();
        if class == GATEWAY_CLASS {
            ports.add(allowed.gateway.as_ref()?);
        } else if class != NO_CLASS {
            let named = self.classes.get(class)?.iter();
            let mut named = named.filter_map(|(rule, numbers)| Some((allowed.peers.get(rule)?, numbers))).peekable();
            // Without a rule for the class, that for everybody applies.
            named.peek()?;
            for (open, numbers) in named {
                ports.add(open);
                ports.add(&Ports::Ranges(numbers.clone()));
            }
        }
        Some(ports).filter(|ports| *ports != Ports::default())
    }

    fn use_class(&mut self, signature: Signature) -> Number {
        let (class, is_new) = self.classes.acquire(signature);
        if is_new {
            let signature = self.classes.get(class).cloned().unwrap_or_default();
            let mut pods = BTreeSet::new();
            for rule in signature.keys() {
                let uses = self.uses.entry(*rule).or_default();
                uses.classes.insert(class);
                pods.extend(uses.pods.iter().cloned());
            }
            pods.iter().for_each(|interface| self.join(interface, class));
        }
        class
    }

    fn release_class(&mut self, class: Number) {
        let Some(signature) = self.classes.release(class) else { return };
        for rule in signature.keys() {
            let uses = self.uses.entry(*rule).or_default();
            uses.classes.remove(&class);
            let pods: Vec<String> = uses.pods.iter().cloned().collect();
            pods.iter().for_each(|interface| self.join(interface, class));
            self.forget_unused(*rule);
        }
    }

    fn forget_unused(&mut self, rule: RuleId) {
        if self.uses.get(&rule).is_some_and(|uses| uses.pods.is_empty() && uses.classes.is_empty()) {
            self.uses.remove(&rule);
        }
    }

    fn use_list(&mut self, ports: Ports) -> Number {
        let Ports::Ranges(ranges) = &ports else { return ALL_PORTS };
        let ranges = ranges.clone();
        let (list, is_new) = self.lists.acquire(ports);
        if is_new {
            ranges.into_iter().for_each(|range| _ = self.elements.ports.set((list, range), Some(())));
        }
        list
    }

    fn release_list(&mut self, list: Number) {
        if let Some(ports) = self.lists.release(list)
            && let Ports::Ranges(ranges) = &*ports
        {
            ranges.iter().for_each(|range| _ = self.elements.ports.set((list, *range), None));
        }
    }
}

impl LocalPod {
    fn allowed(&self, direction: Direction) -> Option<&Allowed> {
        match direction {
            Direction::Ingress => self.ingress.as_ref(),
            Direction::Egress => self.egress.as_ref(),
        }
    }

    /// The rules with peers that apply to the pod.
    pub fn rules(&self) -> impl Iterator<Item = RuleId> {
        self.ingress.iter().chain(&self.egress).flat_map(|allowed| allowed.peers.keys().copied())
    }
}

impl Default for Ports {
    fn default() -> Self {
        Self::Ranges(Vec::new())
    }
}

impl Ports {
    /// Adds ports. Ranges that overlap become one: the kernel rejects such elements.
    pub fn add(&mut self, more: &Self) {
        let (Self::Ranges(ranges), Self::Ranges(more)) = (&mut *self, more) else {
            *self = Self::All;
            return;
        };
        ranges.extend(more);
        ranges.sort_unstable();
        ranges.dedup_by(|next, range| {
            let is_overlap = next.protocol == range.protocol && next.first <= range.last;
            if is_overlap {
                range.last = range.last.max(next.last);
            }
            is_overlap
        });
    }
}

/// Numbers for values, for as long as they are in use.
#[derive(Debug)]
struct Numbers<K> {
    /// With the number of uses.
    by_value: HashMap<Arc<K>, (Number, usize)>,
    by_number: HashMap<Number, Arc<K>>,
    next: Number,
}

impl<K> Default for Numbers<K> {
    fn default() -> Self {
        Self { by_value: HashMap::new(), by_number: HashMap::new(), next: FIRST_NUMBER }
    }
}

impl<K: Hash + Eq> Numbers<K> {
    fn get(&self, number: Number) -> Option<&K> {
        self.by_number.get(&number).map(|value| &**value)
    }

    /// The number of a value, and whether it is new.
    fn acquire(&mut self, value: K) -> (Number, bool) {
        if let Some((number, uses)) = self.by_value.get_mut(&value) {
            *uses += 1;
            return (*number, false);
        }
        let (value, number) = (Arc::new(value), self.free_number());
        self.by_value.insert(value.clone(), (number, 1));
        self.by_number.insert(number, value);
        (number, true)
    }

    /// Numbers are used again only after all others.
    fn free_number(&mut self) -> Number {
        loop {
            let number = self.next;
            self.next = number.checked_add(1).unwrap_or(FIRST_NUMBER);
            if !self.by_number.contains_key(&number) {
                return number;
            }
        }
    }

    /// Ends one use. Returns the value if it was the last.
    fn release(&mut self, number: Number) -> Option<Arc<K>> {
        let value = self.by_number.get(&number)?.clone();
        let (_, uses) = self.by_value.get_mut(&value)?;
        *uses -= 1;
        if *uses > 0 {
            return None;
        }
        self.by_value.remove(&value);
        self.by_number.remove(&number)
    }
}

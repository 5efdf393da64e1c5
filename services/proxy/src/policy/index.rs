//! Finds the policies of this node's pods and the peers that their rules name, change by change. Pure.
//!
//! Only rules of policies that restrict a pod of this node matter here: those are active.

use std::{
    collections::{BTreeMap, BTreeSet, HashMap, HashSet},
    net::IpAddr,
    sync::Arc,
};

use objects::gateway::SHARED_NAMESPACE;

use super::{
    access::{Access, Allowed, LocalPod, Ports, RuleId, Signature},
    blocks::Blocks,
    elements::Elements,
    gateway::Gateway,
    objects::{Direction, ObjectKey, Peer, PodSummary, Policy, Rule, object_key},
    selector_index::{SelectorIndex, required_label},
};

/// With more changed selectors than this, everything they might select is looked at once, instead of once for each.
const SCANS_MAX: usize = 16;

/// An object as it is now; absent: it was deleted.
#[derive(Clone, Debug)]
pub enum Change {
    Pod(ObjectKey, Option<Arc<PodSummary>>),
    Policy(ObjectKey, Option<Policy>),
    /// With its labels.
    Namespace(String, Option<BTreeMap<String, String>>),
    Gateway(Gateway),
}

type LabelMap = BTreeMap<String, String>;
static NO_LABELS: LabelMap = LabelMap::new();

/// All pods, namespaces and policies of the cluster, as seen from one node.
#[derive(Debug, Default)]
pub struct Index {
    node: String,
    namespaces: HashMap<String, LabelMap>,
    pods: BTreeMap<ObjectKey, Arc<PodSummary>>,
    /// Pods by address. For a moment two may have the same one.
    owners: BTreeSet<(IpAddr, ObjectKey)>,
    policies: HashMap<ObjectKey, KnownPolicy>,
    /// Policies by namespace and by the pods that they restrict.
    policy_selectors: HashMap<String, SelectorIndex<ObjectKey>>,
    rules: HashMap<RuleId, KnownRule>,
    next_rule: RuleId,
    peers: PeerIndex,
    blocks: Blocks,
    /// This node's pods, with their interfaces and the rules that apply.
    local_pods: BTreeMap<ObjectKey, (String, BTreeSet<RuleId>)>,
    access: Access,
    gateway: Gateway,
}

#[derive(Debug)]
struct KnownPolicy {
    policy: Policy,
    ingress: Vec<RuleId>,
    egress: Vec<RuleId>,
}

#[derive(Debug)]
struct KnownRule {
    /// The policy's.
    namespace: String,
    direction: Direction,
    rule: Rule,
    /// The number of this node's pods that it applies to. It is active while there are any.
    pods: usize,
    is_active: bool,
}

/// Active rules by the pods that they name.
#[derive(Debug, Default)]
struct PeerIndex {
    in_own_namespace: HashMap<String, SelectorIndex<RuleId>>,
    by_namespace_labels: SelectorIndex<RuleId>,
    by_pod_labels: SelectorIndex<RuleId>,
}

/// What has to be worked out again.
#[derive(Default)]
struct Stale {
    local_pods: BTreeSet<ObjectKey>,
    addresses: BTreeSet<IpAddr>,
    /// Namespaces and selectors of changed policies.
    policy_selectors: Vec<(String, objects::selector::Labels)>,
    /// Rules of former policies.
    removed_rules: Vec<RuleId>,
    /// Rules that more or fewer pods have.
    rules: BTreeSet<RuleId>,
}

impl Index {
    pub fn new(node: &str) -> Self {
        Self { node: node.to_owned(), ..Self::default() }
    }

    /// The elements of the kernel's table.
    pub fn elements(&self) -> &Elements {
        self.access.elements()
    }

    /// A change of the gateway requires a new table.
    pub fn gateway(&self) -> &Gateway {
        &self.gateway
    }

    /// Forgets what has changed: the kernel has it.
    pub fn commit(&mut self) {
        self.access.commit();
    }

    pub fn update(&mut self, changes: impl IntoIterator<Item = Change>) {
        let mut stale = Stale::default();
        for change in changes {
            match change {
                Change::Pod(key, pod) => self.set_pod(key, pod, &mut stale),
                Change::Policy(key, policy) => self.set_policy(&key, policy, &mut stale),
                Change::Namespace(name, labels) => self.set_namespace(name, labels, &mut stale),
                Change::Gateway(gateway) => {
                    self.gateway = gateway;
                    stale.local_pods.extend(self.local_pods.keys().cloned());
                }
            }
        }
        self.find_restricted_pods(&mut stale);
        for key in std::mem::take(&mut stale.local_pods) {
            self.restrict(key, &mut stale);
        }
        self.activate_rules(&mut stale);
        for rule in stale.removed_rules {
            self.rules.remove(&rule);
        }
        for address in stale.addresses {
            let signature = self.signature(address);
            self.access.set_peer(address, signature);
        }
    }

    fn set_pod(&mut self, key: ObjectKey, pod: Option<Arc<PodSummary>>, stale: &mut Stale) {
        let before = match &pod {
            Some(pod) => self.pods.insert(key.clone(), pod.clone()),
            None => self.pods.remove(&key),
        };
        if before == pod {
            return;
        }
        for address in before.iter().flat_map(|pod| &pod.addresses) {
            self.owners.remove(&(*address, key.clone()));
            stale.addresses.insert(*address);
        }
        for address in pod.iter().flat_map(|pod| &pod.addresses) {
            self.owners.insert((*address, key.clone()));
            stale.addresses.insert(*address);
        }
        if [before, pod].iter().flatten().any(|pod| pod.node == self.node) {
            stale.local_pods.insert(key);
        }
    }

    fn set_policy(&mut self, key: &ObjectKey, policy: Option<Policy>, stale: &mut Stale) {
        if self.policies.get(key).map(|known| &known.policy) == policy.as_ref() {
            return;
        }
        let (namespace, mut former) = (&key.0, BTreeMap::new());
        if let Some(known) = self.policies.remove(key) {
            if let Some(selectors) = self.policy_selectors.get_mut(namespace) {
                selectors.remove(&known.policy.pods, key);
            }
            stale.policy_selectors.push((namespace.clone(), known.policy.pods));
            former.extend([(Direction::Ingress, known.ingress), (Direction::Egress, known.egress)]);
        }
        let mut known_rules = Direction::BOTH.map(|direction| {
            let rules = policy.iter().filter_map(|policy| policy.rules(direction)).flatten();
            let mut former = former.remove(&direction).unwrap_or_default().into_iter();
            let ids = rules.map(|rule| self.set_rule(former.next(), namespace, direction, rule, stale)).collect();
            stale.removed_rules.extend(former);
            ids
        });
        let Some(policy) = policy else { return };
        self.policy_selectors.entry(namespace.clone()).or_default().insert(&policy.pods, key.clone());
        stale.policy_selectors.push((namespace.clone(), policy.pods.clone()));
        let [ingress, egress] = known_rules.each_mut().map(std::mem::take);
        self.policies.insert(key.clone(), KnownPolicy { policy, ingress, egress });
    }

    /// Keeps the id of a rule whose peers are the same: then only the pods that it restricts change.
    fn set_rule(
        &mut self,
        former: Option<RuleId>,
        namespace: &str,
        direction: Direction,
        rule: &Rule,
        stale: &mut Stale,
    ) -> RuleId {
        if let Some(id) = former {
            if let Some(known) = self.rules.get_mut(&id)
                && known.rule.peers == rule.peers
                && !known.rule.has_named_ports()
                && !rule.has_named_ports()
            {
                known.rule = rule.clone();
                return id;
            }
            stale.removed_rules.push(id);
        }
        let id = self.next_rule;
        self.next_rule += 1;
        let known =
            KnownRule { namespace: namespace.to_owned(), direction, rule: rule.clone(), pods: 0, is_active: false };
        self.rules.insert(id, known);
        id
    }

    fn set_namespace(&mut self, name: String, labels: Option<LabelMap>, stale: &mut Stale) {
        let before = match labels.clone() {
            Some(labels) => self.namespaces.insert(name.clone(), labels),
            None => self.namespaces.remove(&name),
        };
        if before != labels {
            if name == SHARED_NAMESPACE {
                stale.local_pods.extend(self.local_pods.keys().cloned());
            }
            stale.addresses.extend(self.pods_in(&name).flat_map(|(_, pod)| &pod.addresses));
        }
    }

    fn pods_in(&self, namespace: &str) -> impl Iterator<Item = (&ObjectKey, &Arc<PodSummary>)> {
        let pods = self.pods.range(object_key(namespace, "")..);
        pods.take_while(move |(key, _)| key.0 == namespace)
    }

    /// Adds this node's pods that a changed policy selects, or did.
    fn find_restricted_pods(&self, stale: &mut Stale) {
        let selectors = std::mem::take(&mut stale.policy_selectors);
        if selectors.len() > SCANS_MAX {
            stale.local_pods.extend(self.local_pods.keys().cloned());
            return;
        }
        for (namespace, selector) in selectors {
            let pods = self.local_pods.range(object_key(&namespace, "")..).take_while(|(key, _)| key.0 == namespace);
            let is_selected = |key: &&ObjectKey| self.pods.get(*key).is_some_and(|pod| selector.matches(pod.labels()));
            stale.local_pods.extend(pods.map(|(key, _)| key).filter(is_selected).cloned());
        }
    }

    /// Works out the policies of one of this node's pods.
    fn restrict(&mut self, key: ObjectKey, stale: &mut Stale) {
        let pod = self.pods.get(&key).filter(|pod| pod.node == self.node && !pod.is_host_network).cloned();
        let now = pod.map(|pod| (pod.interface(), self.local_pod(&pod)));
        let rules = now.iter().flat_map(|(_, pod)| pod.rules()).collect::<BTreeSet<RuleId>>();
        let interface = now.as_ref().map(|(interface, _)| interface.clone());
        let before = match &interface {
            Some(interface) => self.local_pods.insert(key, (interface.clone(), rules.clone())),
            None => self.local_pods.remove(&key),
        };
        let (former_interface, former_rules) = before.unzip();
        let former_rules = former_rules.unwrap_or_default();
        for id in rules.symmetric_difference(&former_rules) {
            if let Some(rule) = self.rules.get_mut(id) {
                rule.pods = if rules.contains(id) { rule.pods + 1 } else { rule.pods - 1 };
                stale.rules.insert(*id);
            }
        }
        // A pod that was created anew has another interface.
        if let Some(former) = former_interface.filter(|former| Some(former) != interface.as_ref()) {
            self.access.set_pod(&former, None);
        }
        if let Some((interface, pod)) = now {
            self.access.set_pod(&interface, Some(pod));
        }
    }

    fn local_pod(&self, pod: &PodSummary) -> LocalPod {
        let key = pod.key();
        let mut restricted = LocalPod { name: format!("{}/{}", key.0, key.1), ..LocalPod::default() };
        let selectors = self.policy_selectors.get(&key.0);
        let policies = selectors.into_iter().flat_map(|selectors| selectors.candidates(pod.labels()));
        for known in policies.filter_map(|key| self.policies.get(key)) {
            if !known.policy.pods.matches(pod.labels()) {
                continue;
            }
            if known.policy.ingress.is_some() {
                self.allow(restricted.ingress.get_or_insert_default(), &known.ingress, pod);
            }
            if known.policy.egress.is_some() {
                self.allow(restricted.egress.get_or_insert_default(), &known.egress, pod);
            }
        }
        restricted
    }

    /// Adds what rules allow at a pod.
    fn allow(&self, allowed: &mut Allowed, rules: &[RuleId], pod: &PodSummary) {
        let system_labels = self.namespaces.get(SHARED_NAMESPACE).unwrap_or(&NO_LABELS);
        for id in rules {
            let Some(KnownRule { rule, direction, namespace, .. }) = self.rules.get(id) else { continue };
            let mut ports = Ports::default();
            match &rule.ports {
                None => ports = Ports::All,
                Some(_) => ports.add(&Ports::Ranges(rule.numbered_ports().collect())),
            }
            if *direction == Direction::Ingress {
                ports.add(&Ports::Ranges(rule.named_ports(pod)));
                if self.gateway.exists() && self.gateway.is_peer(rule, namespace, system_labels) {
                    allowed.gateway.get_or_insert_default().add(&ports);
                }
            }
            if rule.peers.is_none() {
                allowed.everybody.add(&ports);
            }
            if names_peers(rule, *direction) {
                allowed.peers.insert(*id, ports);
            }
        }
    }

    /// Activates rules that have got their first pod, and the reverse.
    fn activate_rules(&mut self, stale: &mut Stale) {
        let (mut activated, mut deactivated, mut has_blocks) = (Vec::new(), HashSet::new(), false);
        for id in std::mem::take(&mut stale.rules) {
            let Some(known) = self.rules.get_mut(&id) else { continue };
            let is_active = known.pods > 0;
            if std::mem::replace(&mut known.is_active, is_active) == is_active {
                continue;
            }
            self.peers.set(id, known, is_active);
            has_blocks |= known.rule.peers.iter().flatten().any(|peer| matches!(peer, Peer::Block { .. }));
            if is_active {
                activated.push(id);
            } else {
                deactivated.insert(id);
            }
        }
        if !deactivated.is_empty() {
            stale.addresses.extend(self.access.peers_of(&deactivated));
        }
        if activated.len() > SCANS_MAX {
            stale.addresses.extend(self.owners.iter().map(|(address, _)| *address));
        } else {
            for known in activated.iter().filter_map(|id| self.rules.get(id)) {
                let selected = self.pods.iter().filter(|(key, pod)| self.selects(known, key, pod));
                stale.addresses.extend(selected.flat_map(|(_, pod)| &pod.addresses));
            }
        }
        if has_blocks {
            self.update_blocks(stale);
        }
    }

    fn update_blocks(&mut self, stale: &mut Stale) {
        let active = self.rules.iter().filter(|(_, known)| known.is_active);
        let blocks = Blocks::new(active.map(|(id, known)| (*id, &known.rule)));
        let addresses = self.owners.iter().map(|(address, _)| *address);
        stale.addresses.extend(addresses.filter(|address| self.blocks.at(*address) != blocks.at(*address)));
        self.access.set_blocks(&blocks);
        self.blocks = blocks;
    }

    fn selects(&self, known: &KnownRule, key: &ObjectKey, pod: &PodSummary) -> bool {
        known.rule.selects(&known.namespace, pod, self.namespaces.get(&key.0).unwrap_or(&NO_LABELS))
    }

    /// The active rules that name a pod's address; absent if it is like others of its range.
    fn signature(&self, address: IpAddr) -> Option<Signature> {
        let owners = self.owners.range((address, object_key("", ""))..).take_while(|(owned, _)| *owned == address);
        let pods = owners.filter_map(|(_, key)| self.pods.get(key));
        // The address of a pod that is gone may belong to a new one already.
        let pod = pods.max_by_key(|pod| pod.created_at())?;
        let key = pod.key();
        let by_block = self.blocks.at(address);
        let by_labels = self.peers.candidates(&key.0, self.namespaces.get(&key.0), pod.labels());
        let by_labels = by_labels.filter(|id| self.rules.get(id).is_some_and(|known| self.selects(known, &key, pod)));
        let mut signature = Signature::new();
        for id in by_labels.chain(by_block.into_iter().flat_map(Signature::keys)) {
            let Some(KnownRule { rule, direction, .. }) = self.rules.get(id) else { continue };
            let ports = if *direction == Direction::Egress { rule.named_ports(pod) } else { Vec::new() };
            // Of a rule for everybody, only the named ports depend on the peer.
            if rule.peers.is_some() || !ports.is_empty() {
                signature.insert(*id, ports);
            }
        }
        let is_like_block = signature.is_empty() || Some(&signature) == by_block;
        (!is_like_block).then_some(signature)
    }
}

/// Whether the peers of a rule must be known. Those of a rule for everybody are, if it has named ports for egress: each
/// peer has its own numbers for them.
fn names_peers(rule: &Rule, direction: Direction) -> bool {
    rule.peers.is_some() || direction == Direction::Egress && rule.has_named_ports()
}

impl PeerIndex {
    fn set(&mut self, id: RuleId, known: &KnownRule, is_active: bool) {
        let everywhere = [Peer::Pods {
            namespaces: Some(objects::selector::Labels::everything()),
            pods: objects::selector::Labels::everything(),
        }];
        let peers = match &known.rule.peers {
            Some(peers) => peers,
            None if names_peers(&known.rule, known.direction) => &everywhere[..],
            None => &[],
        };
        for peer in peers {
            let Peer::Pods { namespaces, pods } = peer else { continue };
            let (selectors, selector) = match namespaces {
                None => (self.in_own_namespace.entry(known.namespace.clone()).or_default(), pods),
                Some(namespaces) if required_label(namespaces).is_some() => (&mut self.by_namespace_labels, namespaces),
                Some(_) => (&mut self.by_pod_labels, pods),
            };
            match is_active {
                true => selectors.insert(selector, id),
                false => selectors.remove(selector, &id),
            }
        }
    }

    /// The rules that may name a pod.
    fn candidates<'a>(
        &'a self,
        namespace: &str,
        namespace_labels: Option<&'a LabelMap>,
        pod_labels: &'a LabelMap,
    ) -> impl Iterator<Item = &'a RuleId> {
        let own = self.in_own_namespace.get(namespace).into_iter().flat_map(|rules| rules.candidates(pod_labels));
        let by_namespace = namespace_labels.into_iter().flat_map(|labels| self.by_namespace_labels.candidates(labels));
        own.chain(by_namespace).chain(self.by_pod_labels.candidates(pod_labels))
    }
}

#[cfg(test)]
#[path = "index_tests.rs"]
mod tests;

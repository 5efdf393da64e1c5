//! How the nodes of a DaemonSet are counted, and which of them a plan needs. A slot is a node with its pods.

use std::{
    collections::{BTreeMap, BTreeSet, HashMap},
    sync::Arc,
};

use api_client::{Aggregate, ObjectName, Reflector};
use jiff::Timestamp;
use objects::{
    daemon_placement::{Fit, fit, node_of},
    label,
    pod::is_ready,
    selector::Labels,
};
use proto::{
    Kind,
    k8s::{
        apps::v1::DaemonSet,
        core::v1::{Node, Pod, Taint},
    },
};

use super::{
    plan::{BURST, is_never_bound, pods_by_node, template},
    rollout::{GENERATION, NodePods, Rollout},
    update::{Allowance, Progress, Step},
};
use crate::{
    adoption::Adopter,
    ownership::{BY_CONTROLLER, ClaimedObjects, claim, claims_alike, controller_name},
    tally::{Classified, EveryChange, Rules, Tallies, Tally},
};

#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Class {
    /// The node should run a pod.
    pub is_desired: bool,
    pub has_pod: bool,
    /// These three describe the oldest pod.
    pub is_ready: bool,
    pub is_available: bool,
    pub is_updated: bool,
    /// `None` if the node neither runs a pod nor should.
    pub progress: Option<Progress>,
    /// The revision hashes of its pods.
    pub hashes: BTreeSet<String>,
    lacks_pod: bool,
    has_surplus: bool,
    has_stray: bool,
}

pub struct NodeRules {
    set: Arc<DaemonSet>,
    hash: String,
    selector: Labels,
    template: Pod,
}

impl NodeRules {
    pub fn new(set: &Arc<DaemonSet>, hash: &str) -> Self {
        Self { set: set.clone(), hash: hash.to_owned(), selector: set.selector(), template: template(set, hash) }
    }

    /// Classifies a node, which may have been deleted, with the pods that were created for it.
    pub fn classify(
        &self,
        node: Option<&Node>,
        pods: &[Arc<Pod>],
        retries: &HashMap<String, Timestamp>,
        now: Timestamp,
    ) -> Option<Classified<Class>> {
        let ClaimedObjects { members, strays, .. } = claim(&*self.set, pods, |labels| self.selector.matches(labels));
        let hashes = members.iter().filter_map(|pod| pod.meta().labels.get(label::CONTROLLER_REVISION_HASH));
        let mut class = Class { hashes: hashes.cloned().collect(), has_stray: !strays.is_empty(), ..Class::default() };
        let pods = pods_by_node(&members).into_values().next().unwrap_or_default();
        let mut expires_at = None;
        if let Some(node) = node {
            let site = NodePods { node: &node.meta().name, fit: fit(objects::pod::spec(&self.template), node), pods };
            let rollout = Rollout { set: &self.set, hash: &self.hash, nodes: vec![site], retries, now };
            let (site, changes) = (&rollout.nodes[0], rollout.missing_and_surplus());
            class.is_desired = site.fit == Fit::Runs;
            if let Some(oldest) = site.pods.first() {
                class.has_pod = true;
                class.is_ready = is_ready(oldest);
                class.is_available = rollout.is_available(oldest);
                class.is_updated = rollout.is_updated(oldest);
            }
            class.progress = (class.is_desired || class.has_pod).then(|| rollout.progress(site));
            class.lacks_pod = !changes.created.is_empty();
            class.has_surplus = !changes.deleted.is_empty();
            expires_at = rollout.next_deadline();
        } else {
            class.has_surplus = pods.into_iter().any(is_never_bound);
        }
        (class != Class::default()).then_some(Classified { class, detail: (), expires_at })
    }
}

/// The nodes on which the next plan may create, delete or release a pod.
pub fn actionable(tally: &Tally<NodeRules>, allowance: Option<Allowance>) -> BTreeSet<Arc<str>> {
    let mut nodes = BTreeSet::new();
    nodes.extend(tally.first(BURST, .., &|class| class.has_stray));
    nodes.extend(tally.first(BURST, .., &|class| class.lacks_pod));
    nodes.extend(tally.first(BURST, .., &|class| class.has_surplus));
    let Some(allowance) = allowance else { return nodes };
    for step in Step::ALL {
        let is_due = |class: &Class| {
            class.progress.and_then(|progress| allowance.step(progress, class.is_desired)) == Some(step)
        };
        nodes.extend(tally.first(allowance.limit(step).min(BURST), .., &is_due));
    }
    nodes
}

/// The name of the pod's node; empty if it has none.
pub fn slot_of(pod: &Pod) -> &str {
    node_of(pod).unwrap_or_default()
}

impl Rules for NodeRules {
    type Slot = Arc<str>;
    type Class = Class;
    type Detail = ();
    type Index = ();

    fn slots(&self, caches: &Reflector) -> BTreeSet<Arc<str>> {
        let nodes = caches.cache::<Node>().names().into_iter().map(|(_, name)| Arc::<str>::from(name));
        let pods = caches.cache::<Pod>().by_index(BY_CONTROLLER, &self.set.meta().uid);
        nodes.chain(pods.iter().map(|pod| Arc::<str>::from(slot_of(pod)))).collect()
    }

    fn differences(&self, earlier: &Self) -> Option<Vec<Arc<str>>> {
        let is_same = claims_alike(self.set.meta(), earlier.set.meta())
            && self.set.meta().generation == earlier.set.meta().generation
            && self.hash == earlier.hash
            && self.set.meta().annotations.get(GENERATION) == earlier.set.meta().annotations.get(GENERATION)
            && self.set.spec == earlier.set.spec;
        is_same.then(Vec::new)
    }
}

impl Aggregate<Pod> for Tallies<NodeRules> {
    type Summary = EveryChange<(String, Arc<str>)>;

    fn summarize(pod: &Pod) -> Option<Self::Summary> {
        controller_name::<DaemonSet>(pod).map(|set| EveryChange((set.to_owned(), slot_of(pod).into())))
    }

    fn update(&mut self, pod: &ObjectName, before: Option<Self::Summary>, after: Option<Self::Summary>) {
        for EveryChange((set, node)) in before.into_iter().chain(after) {
            self.mark(&pod.namespace, &set, node);
        }
    }
}

impl Aggregate<Node> for Tallies<NodeRules> {
    type Summary = (BTreeMap<String, String>, Vec<Taint>);

    fn summarize(node: &Node) -> Option<Self::Summary> {
        let (labels, taints) = placement(node);
        Some((labels.clone(), taints.to_vec()))
    }

    fn update(&mut self, node: &ObjectName, _: Option<Self::Summary>, _: Option<Self::Summary>) {
        self.mark_in_all(&node.name);
    }
}

/// The fields that decide whether a pod fits a node. Most updates of a node change neither.
pub fn placement(node: &Node) -> (&BTreeMap<String, String>, &[Taint]) {
    (&node.meta().labels, node.spec.as_ref().map(|spec| spec.taints.as_slice()).unwrap_or_default())
}

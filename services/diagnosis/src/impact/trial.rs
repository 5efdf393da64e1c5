//! A copy of the cluster in which pods end, and the scheduler places their replacements.

use std::{
    cmp::Reverse,
    collections::{BTreeMap, BTreeSet},
};

use objects::{
    annotation::CONFIG_MIRROR,
    meta::controller_of,
    pod::{is_live, is_scheduled, spec},
    volume::claims_of,
};
use proto::{
    Kind,
    k8s::{
        apps::v1::{DaemonSet, StatefulSet},
        batch::v1::Job,
        core::v1::{Node, PersistentVolumeClaim, Pod, Taint},
    },
};

use super::{
    Impact, Replacement,
    successor::{self, is_controlled_by_kind},
};
use crate::{
    plan::{PodPlan, SchedulingSimulator},
    remedies::template_owner,
    report::{ObjectRef, Step},
    snapshot::{Snapshot, cluster},
    steps::printable,
};

pub struct Trial<'a> {
    pub before: &'a Snapshot,
    pub after: Snapshot,
    /// The pods that may be down at the same time, before any replacement is ready.
    pub down: BTreeSet<ObjectRef>,
    /// The nodes that are drained, lost or deleted.
    pub nodes: Vec<String>,
    /// The claims whose volumes only those nodes can access.
    pub lost_claims: BTreeSet<ObjectRef>,
    /// The replicated claims whose other copies take over.
    pub switched_claims: BTreeSet<ObjectRef>,
    /// The pods that have ended, by their Jobs.
    failed: BTreeMap<ObjectRef, BTreeSet<&'a str>>,
    pub impact: Impact,
}

/// Whether the pod belongs to its node, and so has no replacement elsewhere.
pub fn is_of_node(pod: &Pod) -> bool {
    pod.meta().annotations.contains_key(CONFIG_MIRROR) || is_controlled_by_kind::<DaemonSet>(pod)
}

pub fn taint(key: &str, effect: &str) -> Taint {
    Taint { key: key.to_owned(), effect: effect.to_owned(), ..Taint::default() }
}

impl<'a> Trial<'a> {
    pub fn new(before: &'a Snapshot) -> Self {
        Self {
            before,
            after: before.copy(),
            down: BTreeSet::new(),
            nodes: Vec::new(),
            lost_claims: BTreeSet::new(),
            switched_claims: BTreeSet::new(),
            failed: BTreeMap::new(),
            impact: Impact::default(),
        }
    }

    /// Adds a finding, unless it is there already.
    pub fn add(&mut self, object: ObjectRef, is_problem: bool, finding: impl AsRef<str>) {
        let found = Step { object, finding: printable(finding.as_ref()), is_problem, ..Step::default() };
        if !self.impact.findings.contains(&found) {
            self.impact.findings.push(found);
        }
    }

    /// Whether the pod is deleted as soon as another node has taken over its volume.
    pub fn follows_volume(&self, pod: &Pod) -> bool {
        let claim = |name: &str| ObjectRef::named::<PersistentVolumeClaim>(&pod.meta().namespace, name);
        claims_of(pod).iter().any(|used| self.switched_claims.contains(&claim(&used.claim)))
    }

    /// The pods on these nodes that have not ended.
    pub fn pods_on(&self, nodes: &[String]) -> Vec<&'a Pod> {
        let nodes: BTreeSet<&String> = nodes.iter().collect();
        let pods = self.before.list::<Pod>("").unwrap_or_default().into_iter().map(|pod| &**pod);
        pods.filter(|pod| is_live(pod) && nodes.contains(&spec(pod).node_name)).collect()
    }

    pub fn change_nodes(&mut self, names: &[String], change: impl Fn(&mut Node)) {
        self.nodes = names.to_vec();
        let nodes = self.before.list::<Node>("").unwrap_or_default();
        for node in nodes.into_iter().filter(|node| names.contains(&node.meta().name)) {
            let mut node = Node::clone(node);
            change(&mut node);
            self.after.put(node);
        }
    }

    /// Takes a pod away. Returns whether something creates another.
    pub fn end(&mut self, pod: &Pod) -> bool {
        self.after.remove::<Pod>(&pod.meta().namespace, &pod.meta().name);
        let has_controller = controller_of(pod.meta()).is_some();
        if !has_controller {
            self.add(ObjectRef::of(pod), true, "has no controller, so it would not be replaced");
        }
        has_controller
    }

    /// Places a new pod for each of these, the most important first. Returns those whose replacements have a node, and the rest.
    pub fn place(&mut self, mut ended: Vec<&'a Pod>) -> (Vec<&'a Pod>, Vec<(&'a Pod, Replacement)>) {
        let (mut placed, mut unplaced) = (Vec::new(), Vec::new());
        self.fail_jobs(&mut ended);
        // Asks for their controllers at once.
        ended.iter().for_each(|pod| _ = successor::named_node(self.before, pod));
        let cluster = if ended.is_empty() { None } else { cluster::of(&self.after) };
        // While objects are missing, all begins again.
        let Some(mut cluster) = cluster.filter(|_| !self.after.is_incomplete()) else { return (placed, unplaced) };
        ended.retain(|pod| is_scheduled(pod));
        ended.sort_by_key(|pod| Reverse(spec(pod).priority));
        let mut simulator = SchedulingSimulator { after: &mut self.after, cluster: &mut cluster };
        let mut problems: BTreeMap<ObjectRef, BTreeMap<String, String>> = BTreeMap::new();
        for old in ended {
            // The pods of a StatefulSet differ in their claims.
            let alike =
                if is_controlled_by_kind::<StatefulSet>(old) { ObjectRef::of(old) } else { template_owner(old) };
            let mut pod = match successor::named_node(self.before, old) {
                Some(node) if self.nodes.contains(node) => {
                    PodPlan { problem: format!("Its template sets nodeName to {node}."), ..PodPlan::default() }
                }
                Some(node) => PodPlan { node: node.clone(), ..PodPlan::default() },
                None => simulator.place(&successor::of(old), problems.entry(alike).or_default()),
            };
            let victims = pod.evicts.iter().filter_map(|victim| victim.split_once('/'));
            self.down.extend(victims.map(|(namespace, name)| ObjectRef::named::<Pod>(namespace, name)));
            pod.name.clone_from(&old.meta().name);
            let replacement = Replacement { workload: template_owner(old), pod };
            if replacement.pod.problem.is_empty() {
                self.impact.replacements.push(replacement);
                placed.push(old);
            } else {
                unplaced.push((old, replacement));
            }
        }
        (placed, unplaced)
    }

    /// Takes the pods out whose end makes their Job fail.
    fn fail_jobs(&mut self, ended: &mut Vec<&'a Pod>) {
        let before = self.before;
        for pod in ended.iter() {
            if let Some(job) = successor::controller::<Job>(before, pod) {
                self.failed.entry(ObjectRef::of(job)).or_default().insert(&pod.meta().name);
            }
        }
        ended.retain(|pod| {
            let Some(job) = successor::controller::<Job>(before, pod) else { return true };
            let object = ObjectRef::of(job);
            let Some(limit) = successor::exceeded_backoff_limit(job, self.failed.get(&object).map_or(0, BTreeSet::len))
            else {
                return true;
            };
            self.add(object, true, format!("would fail: a terminated pod counts against its backoffLimit of {limit}"));
            false
        });
    }

    /// As [`Self::place`], where nothing changes afterwards.
    pub fn replace(&mut self, ended: Vec<&'a Pod>) {
        let (_, unplaced) = self.place(ended);
        self.impact.replacements.extend(unplaced.into_iter().map(|(_, replacement)| replacement));
    }
}

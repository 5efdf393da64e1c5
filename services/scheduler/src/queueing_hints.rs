//! Queueing hints: which unschedulable pods a change of the cluster may help.

use std::{collections::BTreeSet, sync::Arc, time::Instant};

use objects::volume::ClaimUse;

use crate::{
    cache::{ClusterCache, NodeInfo, Observed, claim_key},
    cycle_state::CycleState,
    filter::{self, Reason, pod_affinity::selects_all},
    preemption::has_ending_victims,
    queue::Queue,
    requirements::{PodInfo, PodRequirements, ResourceClaimUse},
};

/// Whether to schedule an unschedulable pod again.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Retry {
    No,
    /// Evictions may help it: after its backoff, unless pods that were evicted for it are still ending.
    ToPreempt,
    /// Or sooner, if no other pod is active.
    AfterBackoff,
    Now,
}

/// What has changed since unschedulable pods were last considered.
#[derive(Debug, Default)]
pub struct ClusterChanges {
    /// Nodes that have changed or are gone, or have more free resources.
    nodes: BTreeSet<Arc<str>>,
    /// Pods that came to a node, left it, or have other labels.
    pods: Vec<Arc<PodInfo>>,
    /// Those that left, and may have kept others away from more than their node: by anti-affinity, or by a claim.
    exclusive: Vec<Arc<PodInfo>>,
    /// Whether nodes, their labels, namespaces or Services have changed, which rules between pods depend on.
    has_new_topology: bool,
    /// Claims that have changed: "namespace/name".
    claims: BTreeSet<String>,
    has_new_volumes: bool,
    /// ResourceClaims that have changed: "namespace/name".
    resource_claims: BTreeSet<String>,
    has_new_devices: bool,
}

impl ClusterChanges {
    pub fn is_empty(&self) -> bool {
        self.nodes.is_empty()
            && self.pods.is_empty()
            && !self.has_new_topology
            && self.claims.is_empty()
            && !self.has_new_volumes
            && self.resource_claims.is_empty()
            && !self.has_new_devices
    }

    /// A node is new or gone, or has changed for filters.
    pub fn node(&mut self, name: &str) {
        self.nodes.insert(name.into());
        self.has_new_topology = true;
    }

    /// Nominations of pods to these nodes have ended.
    pub fn released(&mut self, nodes: Vec<Arc<str>>) {
        self.nodes.extend(nodes);
    }

    /// A namespace has other labels, or a Service selects other pods.
    pub fn topology(&mut self) {
        self.has_new_topology = true;
    }

    pub fn claim(&mut self, key: String) {
        self.claims.insert(key);
    }

    /// Whether bindings that wait for claims may go on.
    pub fn has_claims(&self) -> bool {
        self.has_new_volumes || !(self.claims.is_empty() && self.resource_claims.is_empty())
    }

    /// A volume or class is new, or has changed.
    pub fn volumes(&mut self) {
        self.has_new_volumes = true;
    }

    pub fn resource_claim(&mut self, key: String) {
        self.resource_claims.insert(key);
    }

    /// Devices have become free, or a slice or class has changed.
    pub fn devices(&mut self) {
        self.has_new_devices = true;
    }

    pub fn pod_added(&mut self, pod: &Arc<PodInfo>) {
        self.pods.push(pod.clone());
    }

    pub fn pod_left(&mut self, pod: Arc<PodInfo>, node: Arc<str>) {
        self.nodes.insert(node);
        if !pod.affinity.required_anti.is_empty() || !pod.claims.is_empty() {
            self.exclusive.push(pod.clone());
        }
        self.pods.push(pod);
    }

    /// A pod that the API shows on `node`.
    pub fn pod_observed(&mut self, pod: &Arc<PodInfo>, node: &str, observed: Observed) {
        match observed {
            Observed::Unchanged => {}
            Observed::Added => self.pod_added(pod),
            Observed::Replaced(before, left) => {
                let takes_less = *left != *node || before.requests != pod.requests;
                if before.labels != pod.labels || before.is_terminating != pod.is_terminating {
                    self.pods.push(pod.clone());
                    self.pods.push(before.clone());
                }
                if takes_less {
                    self.pod_left(before, left);
                }
            }
        }
    }

    /// Retries the unschedulable pods that may fit now, or after evictions. A wrong yes is possible and costs an attempt; a
    /// wrong no is not.
    pub fn requeue(&self, cache: &ClusterCache, queue: &mut Queue, now: Instant) {
        for nominated in self.nodes.iter().flat_map(|node| cache.nominations.on(node)) {
            if let Some(pod) = queue.get(&nominated.key).cloned() {
                queue.requeue(&pod.key, Self::retry_nominated(cache, &pod), now);
            }
        }
        queue.requeue_unschedulable(now, |pod| self.retry(cache, pod), |pod| waits_for_victims(cache, pod));
    }

    /// Whether a pod whose nominated node has changed may fit there, or has to look for another one.
    fn retry_nominated(cache: &ClusterCache, pod: &PodRequirements) -> Retry {
        let node = cache.nominations.node_of(&pod.key).and_then(|name| cache.node(name));
        let alone = CycleState::of_pod_alone(cache, pod);
        match node.map_or(Capacity::Never, |node| Capacity::on(cache, node, &alone)) {
            Capacity::Free => Retry::Now,
            Capacity::AfterEvictions if waits_for_victims(cache, pod) => Retry::No,
            Capacity::AfterEvictions | Capacity::Never => Retry::AfterBackoff,
        }
    }

    /// Whether the pod, and those like it, may fit now on some node.
    pub(crate) fn retry(&self, cache: &ClusterCache, pod: &PodRequirements) -> Retry {
        let has_changed = |used: &ClaimUse| self.claims.contains(&claim_key(&pod.key.namespace, &used.claim));
        let has_other_devices = |used: &ResourceClaimUse| {
            used.claim.as_ref().is_some_and(|name| self.resource_claims.contains(&claim_key(&pod.key.namespace, name)))
        };
        if pod.claims.iter().any(has_changed) || pod.resource_claims.iter().any(has_other_devices) {
            return Retry::Now;
        }
        let may_fit = self.may_change_rules(cache, pod)
            || (self.has_new_volumes && !pod.claims.is_empty())
            || (self.has_new_devices && (!pod.resource_claims.is_empty() || cache.devices.has_class_for(pod)))
            || self.exclusive.iter().any(|other| excludes(cache, pod, other));
        if may_fit {
            return Retry::AfterBackoff;
        }
        // Without a uid: the place that is kept for this pod is not free for those like it.
        let anyone =
            PodRequirements { info: Arc::new(PodInfo { uid: String::new(), ..PodInfo::clone(pod) }), ..pod.clone() };
        let alone = CycleState::of_pod_alone(cache, &anyone);
        let mut retry = Retry::No;
        for node in self.nodes.iter().filter_map(|name| cache.node(name)) {
            match Capacity::on(cache, node, &alone) {
                Capacity::Free => return Retry::AfterBackoff,
                Capacity::AfterEvictions => retry = Retry::ToPreempt,
                Capacity::Never => {}
            }
        }
        retry
    }

    /// Whether the pod's own rules about other pods may decide differently now.
    fn may_change_rules(&self, cache: &ClusterCache, pod: &PodRequirements) -> bool {
        let affinity = &pod.affinity;
        let has_default_spread = pod.spread.is_empty() && pod.profile.has_required_default_spread();
        let has_rules = has_default_spread
            || !(affinity.required.is_empty() && affinity.required_anti.is_empty() && pod.spread.required.is_empty());
        has_rules && (self.has_new_topology || self.pods.iter().any(|other| concerns(cache, pod, other)))
    }
}

/// Whether pods that were evicted for this one are still ending. Until they have, it evicts no others.
fn waits_for_victims(cache: &ClusterCache, pod: &PodRequirements) -> bool {
    let node = cache.nominations.node_of(&pod.key).and_then(|name| cache.node(name));
    node.is_some_and(|node| has_ending_victims(cache, pod, node))
}

/// Whether a node has capacity for a pod, regardless of rules about other pods.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Capacity {
    Free,
    /// After evicting pods of lower priority.
    AfterEvictions,
    Never,
}

impl Capacity {
    fn on(cache: &ClusterCache, node: &NodeInfo, alone: &CycleState) -> Self {
        let (pod, mut reasons) = (alone.pod, Vec::new());
        if filter::fits_beside_nominated(cache, alone, node, &mut reasons) {
            return Self::Free;
        }
        let lower = node.allocated.pods_below(pod.priority);
        let can_preempt = pod.may_preempt && pod.profile.can_preempt;
        if lower.is_empty() || !can_preempt || !reasons.iter().all(Reason::is_resolvable) {
            return Self::Never;
        }
        let mut left = node.clone();
        lower.iter().for_each(|other| left.allocated.subtract(other));
        let fits = filter::fits_beside_nominated(cache, alone, &left, &mut Vec::new());
        if fits { Self::AfterEvictions } else { Self::Never }
    }
}

/// Whether `other` keeps the pod away wherever it is on a node: by its anti-affinity, or by a claim that both use.
fn excludes(cache: &ClusterCache, pod: &PodRequirements, other: &PodInfo) -> bool {
    let is_shared = |used: &ClaimUse| pod.claims.iter().any(|own| own.claim == used.claim);
    other.affinity.required_anti.iter().any(|term| term.selects(pod, cache.namespaces()))
        || (other.key.namespace == pod.key.namespace && other.claims.iter().any(is_shared))
}

/// Whether a rule of `pod` may decide differently with or without the other one on a node.
fn concerns(cache: &ClusterCache, pod: &PodRequirements, other: &PodInfo) -> bool {
    let namespaces = cache.namespaces();
    let is_neighbour = other.namespace == pod.namespace;
    let has_default_spread = pod.spread.is_empty() && pod.profile.has_required_default_spread();
    selects_all(&pod.affinity.required, other, namespaces)
        || pod.affinity.required_anti.iter().any(|term| term.selects(other, namespaces))
        || (is_neighbour
            && (has_default_spread || pod.spread.required.iter().any(|constraint| constraint.selects(other))))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        queue::Backoff,
        testing::{PodBuilder, cache, node, pod, with_pods},
    };

    /// A pod of this priority that takes so many of a node's four CPUs.
    fn cpu(name: &str, priority: i32, cpu: &str) -> PodBuilder {
        pod(name).priority(priority).requests(&[("cpu", cpu)])
    }

    /// What becomes of a waiting pod after the changes.
    fn retry(changes: &ClusterChanges, cache: &ClusterCache, pod: &PodRequirements) -> Retry {
        let (mut queue, now) = (Queue::default(), Instant::now());
        queue.add_or_update(pod.clone());
        queue.pop();
        queue.add_unschedulable(&pod.key, now);
        changes.requeue(cache, &mut queue, now);
        match queue.next_flush() {
            None => Retry::Now,
            Some(flush) if flush == now + Backoff::default().initial => Retry::AfterBackoff,
            Some(_) => Retry::No,
        }
    }

    fn after_change_of(node: &str, cache: &ClusterCache, pod: &PodRequirements) -> Retry {
        let mut changes = ClusterChanges::default();
        changes.node(node);
        retry(&changes, cache, pod)
    }

    #[test]
    fn a_pod_is_tried_again_where_evictions_would_help_it_now() {
        let pods = [cpu("a", 10, "2"), cpu("b", 10, "1"), cpu("low", 0, "1")].map(|pod| ("n1", pod));
        let full = with_pods(cache([node("n1")]), pods);
        let after_end_of = |name: &str| {
            let (mut cache, mut changes) = (full.clone(), ClusterChanges::default());
            let (left, node) = cache.remove_pod(&pod(name).info().key).unwrap();
            changes.pod_left(left, node);
            retry(&changes, &cache, &cpu("new", 10, "3").requirements())
        };
        assert_eq!((after_end_of("a"), after_end_of("b")), (Retry::AfterBackoff, Retry::No));
    }

    #[test]
    fn a_pod_that_lost_its_nominated_node_looks_for_another_one() {
        let pods = [("n1", cpu("a", 0, "4")), ("n2", cpu("b", 0, "4"))];
        let mut cache = with_pods(cache(["n1", "n2"].map(node)), pods);
        let waiting = cpu("waiting", 10, "1").requirements();
        cache.nominations.nominate(&waiting, "n1");
        cache.mark_evicting("uid-a", true);
        for name in ["n1", "n2"] {
            assert_eq!(after_change_of(name, &cache, &waiting), Retry::No, "a victim is ending");
        }
        cache.observe_node(&node("n1").cordoned().build());
        assert_eq!(after_change_of("n1", &cache, &waiting), Retry::AfterBackoff);
        cache.remove_node("n1");
        assert_eq!(after_change_of("n1", &cache, &waiting), Retry::AfterBackoff);
    }

    #[test]
    fn a_nomination_that_ends_releases_its_resources() {
        let mut cache = cache([node("n1")]);
        cache.nominations.nominate(&cpu("large", 10, "4").info(), "n1");
        cache.nominations.remove(&pod("large").info().key);
        let mut changes = ClusterChanges::default();
        changes.released(cache.nominations.take_released());
        assert_eq!(retry(&changes, &cache, &cpu("small", 0, "1").requirements()), Retry::AfterBackoff);
    }
}

//! Random clusters, held against a plain scheduler that reads every rule from the objects, for every node anew.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use proptest::prelude::*;
use proto::{
    Kind,
    k8s::{
        core::v1::{ContainerPort, Node, Pod, PodAffinityTerm, Taint, Toleration, TopologySpreadConstraint},
        meta::v1::LabelSelector,
        resource::Quantity,
    },
};

use crate::{
    cache::ClusterCache,
    preemption::{Preemption, plan},
    requirements::{PodInfo, PodKey, PodRequirements},
    schedule::{Decision, NodeSample, schedule},
    testing::{HOST, NodeBuilder, PodBuilder, ZONE, node, pod, selector, spread, term},
};

/// Objects as the API has them, and nothing derived from them.
#[derive(Debug, Default)]
pub struct Reference {
    pub nodes: BTreeMap<String, Node>,
    pub pods: BTreeMap<String, (Pod, String)>,
}

type Labels = BTreeMap<String, String>;

fn matches(selector: Option<&LabelSelector>, labels: &Labels) -> bool {
    selector.is_some_and(|selector| selector.match_labels.iter().all(|(key, value)| labels.get(key) == Some(value)))
}

/// Namespaces `a` and `b` have the label `team` with their name.
fn selects(term: &PodAffinityTerm, owner: &Pod, other: &Pod) -> bool {
    let namespace = &other.meta().namespace;
    let team = Labels::from([("team".to_owned(), namespace.clone())]);
    let is_own = term.namespaces.is_empty() && term.namespace_selector.is_none();
    let is_selected = if is_own {
        *namespace == owner.meta().namespace
    } else {
        term.namespaces.contains(namespace) || matches(term.namespace_selector.as_ref(), &team)
    };
    is_selected && matches(term.label_selector.as_ref(), &other.meta().labels)
}

fn terms(pod: &Pod) -> (Vec<PodAffinityTerm>, Vec<PodAffinityTerm>) {
    let affinity = objects::pod::spec(pod).affinity.clone().unwrap_or_default();
    let near = affinity.pod_affinity.unwrap_or_default().required_during_scheduling_ignored_during_execution;
    (near, affinity.pod_anti_affinity.unwrap_or_default().required_during_scheduling_ignored_during_execution)
}

/// What a pod without init containers requests, in thousandths.
fn request(pod: &Pod, resource: &str) -> i64 {
    let requests = objects::pod::spec(pod).containers.iter().filter_map(|container| container.resources.as_ref());
    requests.filter_map(|resources| resources.requests.get(resource)).map(Quantity::milli).sum()
}

fn allocatable(node: &Node, resource: &str) -> i64 {
    node.status.as_ref().unwrap().allocatable[resource].milli()
}

/// The ports that pods have here are all TCP ports of the host.
fn host_ports(pod: &Pod) -> impl Iterator<Item = &ContainerPort> {
    objects::pod::spec(pod).containers.iter().flat_map(|container| &container.ports)
}

fn tolerates(toleration: &Toleration, taint: &Taint) -> bool {
    (toleration.key.is_empty() || toleration.key == taint.key)
        && (toleration.effect.is_empty() || toleration.effect == taint.effect)
        && (toleration.operator == "Exists" || toleration.value == taint.value)
}

fn tolerates_taints(pod: &Pod, node: &Node) -> bool {
    let taints = node.spec.iter().flat_map(|spec| &spec.taints);
    taints
        .filter(|taint| taint.effect != "PreferNoSchedule")
        .all(|taint| objects::pod::spec(pod).tolerations.iter().any(|toleration| tolerates(toleration, taint)))
}

impl Reference {
    pub fn on(&self, node: &str) -> impl Iterator<Item = &Pod> {
        self.pods.values().filter(move |(_, on)| on == node).map(|(pod, _)| pod)
    }

    /// Pods on nodes with the same value of the label; none if the node has no such label.
    fn near<'a>(&'a self, node: &Node, key: &'a str) -> impl Iterator<Item = &'a Pod> {
        let domain = node.meta().labels.get(key).cloned();
        let nodes = self
            .nodes
            .values()
            .filter(move |other| domain.is_some() && other.meta().labels.get(key) == domain.as_ref());
        nodes.flat_map(|other| self.on(&other.meta().name))
    }

    fn requested(&self, node: &Node, resource: &str) -> i64 {
        self.on(&node.meta().name).map(|pod| request(pod, resource)).sum()
    }

    /// The mean of the requested shares of a node's CPU and memory, in percent.
    pub fn load(&self, node: &str) -> i64 {
        let node = &self.nodes[node];
        let share = |resource: &str| self.requested(node, resource) * 100 / allocatable(node, resource);
        (share("cpu") + share("memory")) / 2
    }

    pub fn allows(&self, pod: &Pod, node: &Node) -> bool {
        // A pod that requests none of a resource fits on a node that has shrunk below what its pods request.
        let has_enough = |resource: &str| {
            let wanted = request(pod, resource);
            wanted == 0 || self.requested(node, resource) + wanted <= allocatable(node, resource)
        };
        has_enough("cpu")
            && has_enough("memory")
            && (self.on(&node.meta().name).count() as i64) < allocatable(node, "pods") / 1000
            && tolerates_taints(pod, node)
            && self.allows_host_ports(pod, node)
            && self.is_selected(pod, node)
            && self.allows_affinity(pod, node)
            && objects::pod::spec(pod).topology_spread_constraints.iter().all(|it| self.allows_spread(it, pod, node))
    }

    fn allows_host_ports(&self, pod: &Pod, node: &Node) -> bool {
        host_ports(pod).all(|port| {
            self.on(&node.meta().name).flat_map(host_ports).all(|used| {
                let overlaps = used.host_ip == port.host_ip || used.host_ip.is_empty() || port.host_ip.is_empty();
                used.host_port != port.host_port || !overlaps
            })
        })
    }

    fn is_selected(&self, pod: &Pod, node: &Node) -> bool {
        let labels = &node.meta().labels;
        objects::pod::spec(pod).node_selector.iter().all(|(key, value)| labels.get(key) == Some(value))
    }

    fn allows_affinity(&self, pod: &Pod, node: &Node) -> bool {
        let (near, apart) = terms(pod);
        let matches_near = |other: &Pod| near.iter().all(|term| selects(term, pod, other));
        let is_near = near.iter().all(|term| self.near(node, &term.topology_key).any(matches_near));
        let has_labels = near.iter().all(|term| node.meta().labels.contains_key(&term.topology_key));
        // The first of a group: nobody else matches, on any node that is in one of the topologies.
        let is_first = || {
            let in_topology = |node: &Node| near.iter().any(|term| node.meta().labels.contains_key(&term.topology_key));
            let nodes = self.nodes.values().filter(|node| in_topology(node));
            matches_near(pod) && !nodes.flat_map(|node| self.on(&node.meta().name)).any(matches_near)
        };
        let is_apart =
            apart.iter().all(|term| !self.near(node, &term.topology_key).any(|other| selects(term, pod, other)));
        let is_welcome = self.pods.values().all(|(other, _)| {
            let (_, apart) = terms(other);
            apart
                .iter()
                .filter(|term| selects(term, other, pod))
                .all(|term| !self.near(node, &term.topology_key).any(|near| near.meta().name == other.meta().name))
        });
        has_labels && (is_near || is_first()) && is_apart && is_welcome
    }

    fn allows_spread(&self, constraint: &TopologySpreadConstraint, pod: &Pod, node: &Node) -> bool {
        let constraints = &objects::pod::spec(pod).topology_spread_constraints;
        let has_labels = |node: &Node| constraints.iter().all(|it| node.meta().labels.contains_key(&it.topology_key));
        let mut domains: BTreeMap<&str, i64> = BTreeMap::new();
        for other in self.nodes.values().filter(|other| has_labels(other) && self.is_selected(pod, other)) {
            let is_counted = |other: &&Pod| {
                other.meta().namespace == pod.meta().namespace
                    && other.meta().deletion_timestamp.is_none()
                    && matches(constraint.label_selector.as_ref(), &other.meta().labels)
            };
            let pods = self.on(&other.meta().name).filter(is_counted).count() as i64;
            *domains.entry(&other.meta().labels[&constraint.topology_key]).or_default() += pods;
        }
        let Some(domain) = node.meta().labels.get(&constraint.topology_key) else { return false };
        let is_enough = domains.len() as i64 >= i64::from(constraint.min_domains.unwrap_or(1));
        let lowest = if is_enough { domains.values().copied().min().unwrap_or_default() } else { 0 };
        let own = i64::from(matches(constraint.label_selector.as_ref(), &pod.meta().labels));
        domains.get(domain.as_str()).copied().unwrap_or_default() + own - lowest <= i64::from(constraint.max_skew)
    }

    pub fn feasible(&self, pod: &Pod) -> BTreeSet<String> {
        self.nodes.iter().filter(|(_, node)| self.allows(pod, node)).map(|(name, _)| name.clone()).collect()
    }
}

#[derive(Clone, Debug)]
enum Step {
    Schedule(Box<PodBuilder>),
    RemovePod(u8),
    TerminatePod(u8),
    PutNode(Box<NodeBuilder>),
    RemoveNode(u8),
}

fn labels() -> impl Strategy<Value = &'static str> {
    prop::sample::select(vec!["", "app=web", "app=db", "app=web,tier=x"])
}

fn key() -> impl Strategy<Value = &'static str> {
    prop::sample::select(vec![HOST, ZONE, "rack"])
}

prop_compose! {
    fn any_term()(key in key(), labels in prop::sample::select(vec!["app=web", "app=db", "tier=x"]), scope in 0..4u8)
        -> PodAffinityTerm {
        let mut term = term(key, labels);
        match scope {
            0 => term.namespaces = vec!["b".to_owned()],
            1 => term.namespace_selector = Some(selector("team=a")),
            _ => {}
        }
        term
    }
}

prop_compose! {
    fn any_constraint()(key in key(), skew in 1..3i32, labels in prop::sample::select(vec!["app=web", "app=db"]),
                        domains in prop::option::weighted(0.2, 1..4i32)) -> TopologySpreadConstraint {
        TopologySpreadConstraint { min_domains: domains, ..spread(key, skew, labels) }
    }
}

fn effect() -> impl Strategy<Value = &'static str> {
    prop::sample::select(vec!["NoSchedule", "NoExecute", "PreferNoSchedule"])
}

/// Key, operator, value and effect.
fn any_toleration() -> impl Strategy<Value = [&'static str; 4]> {
    prop::sample::select(vec![
        ["", "Exists", "", ""],
        ["team", "Exists", "", "NoSchedule"],
        ["team", "Equal", "a", ""],
        ["team", "Equal", "b", ""],
        ["other", "Exists", "", ""],
    ])
}

fn address() -> impl Strategy<Value = &'static str> {
    prop::sample::select(vec!["", "10.0.0.1", "10.0.0.2"])
}

prop_compose! {
    fn any_pod()(base in pod_with_relations(), memory in 0..4i64, port in prop::option::weighted(0.3, 80..82i32),
                 address in address(), toleration in prop::option::weighted(0.4, any_toleration())) -> PodBuilder {
        let memory = format!("{memory}Gi");
        let mut pod = base.requests(&[("memory", &memory)]);
        if let Some(port) = port { pod = pod.host_port(port, address); }
        if let Some([key, operator, value, effect]) = toleration { pod = pod.tolerates(key, operator, value, effect); }
        pod
    }
}

prop_compose! {
    fn pod_with_relations()(name in 0..30u8, namespace in prop::sample::select(vec!["a", "b"]), labels in labels(), cpu in 0..20i64,
                 near in prop::option::weighted(0.2, any_term()), apart in prop::option::weighted(0.3, any_term()),
                 spread in prop::option::weighted(0.3, any_constraint()), second in prop::option::weighted(0.1, any_constraint()),
                 zone in prop::option::weighted(0.1, 0..3u8), priority in 0..3i32) -> PodBuilder {
        let cpu = format!("{cpu}00m");
        let mut pod = pod(&format!("p{name}")).namespace(namespace).labels(labels).priority(priority).requests(&[("cpu", &cpu)]);
        if let Some(term) = near { pod = pod.near(term); }
        if let Some(term) = apart { pod = pod.apart(term); }
        for constraint in spread.into_iter().chain(second) { pod = pod.spread(constraint); }
        if let Some(zone) = zone { pod = pod.node_selector(ZONE, &zone.to_string()); }
        pod
    }
}

prop_compose! {
    fn any_node()(name in 0..6u8, cpu in 1..6i64, pods in 1..8i64, zone in prop::option::weighted(0.9, 0..3u8),
                  rack in prop::option::weighted(0.5, 0..2u8), memory in 2..12i64,
                  taint in prop::option::weighted(0.25, effect())) -> NodeBuilder {
        let (cpu, memory, pods) = (cpu.to_string(), format!("{memory}Gi"), pods.to_string());
        let mut node = node(&format!("n{name}")).allocatable(&[("cpu", &cpu), ("memory", &memory), ("pods", &pods)]);
        if let Some(zone) = zone { node = node.zone(&zone.to_string()); }
        if let Some(rack) = rack { node = node.label("rack", &rack.to_string()); }
        if let Some(effect) = taint { node = node.taint("team", "a", effect); }
        node
    }
}

fn any_step() -> impl Strategy<Value = Step> {
    prop_oneof![
        12 => any_pod().prop_map(|pod| Step::Schedule(Box::new(pod))),
        2 => (0..30u8).prop_map(Step::RemovePod),
        1 => (0..30u8).prop_map(Step::TerminatePod),
        2 => any_node().prop_map(|node| Step::PutNode(Box::new(node))),
        1 => (0..6u8).prop_map(Step::RemoveNode),
    ]
}

fn key_of(pod: &Pod) -> PodKey {
    PodKey::new(&pod.meta().namespace, &pod.meta().name)
}

/// Schedules a pod in the cache and by the reference.
fn schedule_both(
    reference: &mut Reference,
    cache: &mut ClusterCache,
    pod: Pod,
    start: usize,
) -> Result<(), TestCaseError> {
    let (requirements, feasible) = (PodRequirements::of(&pod), reference.feasible(&pod));
    match schedule(cache, &requirements, NodeSample { start, ..NodeSample::default() }) {
        Decision::Bind { node, .. } => {
            prop_assert!(feasible.contains(&*node), "{} is not among {feasible:?}", node);
            cache.assume(&requirements, &node);
            reference.pods.insert(pod.meta().name.clone(), (pod, node.to_string()));
        }
        Decision::Unschedulable(error) => {
            prop_assert_eq!(&feasible, &BTreeSet::new(), "{}", error);
            if let Preemption::Evict { node, victims } = plan(cache, &requirements, &error, &Arc::default(), start) {
                let evicted: Vec<_> = victims.iter().filter_map(|it| reference.pods.remove(&*it.key.name)).collect();
                prop_assert!(
                    !victims.is_empty() && victims.iter().all(|victim| victim.priority < requirements.priority)
                );
                prop_assert!(
                    reference.allows(&pod, &reference.nodes[&*node]),
                    "{error}, without {victims:?} on {node}"
                );
                reference.pods.extend(evicted.into_iter().map(|(pod, on)| (pod.meta().name.clone(), (pod, on))));
            }
        }
    }
    Ok(())
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 64, ..ProptestConfig::default() })]

    #[test]
    fn no_rule_is_broken_and_a_pod_waits_only_if_no_node_fits(
        nodes in prop::collection::vec(any_node(), 0..6),
        steps in prop::collection::vec(any_step(), 1..60),
    ) {
        let (mut reference, mut cache) = (Reference::default(), ClusterCache::default());
        for namespace in ["a", "b"] {
            cache.observe_namespace(namespace, Some(&Labels::from([("team".to_owned(), namespace.to_owned())])));
        }
        for (at, step) in nodes.into_iter().map(|node| Step::PutNode(Box::new(node))).chain(steps).enumerate() {
            match step {
                Step::Schedule(pod) => {
                    let pod = pod.build();
                    // Names are unique here across namespaces: an earlier pod of the name is gone.
                    if let Some((before, _)) = reference.pods.remove(&pod.meta().name) {
                        cache.remove_pod(&key_of(&before));
                    }
                    schedule_both(&mut reference, &mut cache, pod, at)?;
                }
                Step::RemovePod(name) => {
                    if let Some((pod, _)) = reference.pods.remove(&format!("p{name}")) {
                        cache.remove_pod(&key_of(&pod));
                    }
                }
                Step::TerminatePod(name) => {
                    if let Some((pod, node)) = reference.pods.get_mut(&format!("p{name}")) {
                        pod.meta_mut().deletion_timestamp = Some(Default::default());
                        cache.observe_assigned_pod(&Arc::new(PodInfo::of(pod)), node);
                    }
                }
                Step::PutNode(node) => {
                    let node = node.build();
                    cache.observe_node(&node);
                    reference.nodes.insert(node.meta().name.clone(), node);
                }
                Step::RemoveNode(name) => {
                    cache.remove_node(&format!("n{name}"));
                    reference.nodes.remove(&format!("n{name}"));
                }
            }
        }
    }
}

//! Builders for tests.

use std::{collections::BTreeMap, fmt, sync::Arc};

use proto::{
    Kind, Object, Resource,
    codec::{proto_to_value, schema, value_to_proto},
    k8s::{
        core::v1::{
            Affinity, Container, ContainerImage, ContainerPort, Node, NodeSpec, NodeStatus, Pod, PodAffinity,
            PodAffinityTerm, PodAntiAffinity, PodResourceClaim, PodSpec, ResourceRequirements, Taint, Toleration,
            TopologySpreadConstraint, WeightedPodAffinityTerm,
        },
        meta::v1::{LabelSelector, OwnerReference, Time},
        resource::Quantity,
    },
};

use crate::{
    cache::ClusterCache,
    requirements::{PodInfo, PodRequirements},
    schedule::{Decision, NodeSample, schedule},
};

pub const HOST: &str = "kubernetes.io/hostname";
pub const ZONE: &str = "topology.kubernetes.io/zone";

/// Without the fields that are not set.
fn json<K: Resource>(object: &K) -> String {
    let resource = schema().resource(K::GROUP, K::PLURAL).unwrap();
    proto_to_value(resource.message, &Object::of(object).raw, None).unwrap().to_string()
}

pub fn quantities(amounts: &[(&str, &str)]) -> BTreeMap<String, Quantity> {
    amounts.iter().map(|(name, text)| (name.to_string(), Quantity { string: text.to_string() })).collect()
}

/// The objects of a manifest, which may be indented as a whole.
pub fn manifest<K: Resource>(text: &str) -> Vec<K> {
    let lines = || text.lines().filter(|line| !line.trim().is_empty());
    let indent = lines().map(|line| line.len() - line.trim_start().len()).min().unwrap_or(0);
    let text: String = lines().map(|line| format!("{}\n", &line[indent..])).collect();
    let message = schema().resource(K::GROUP, K::PLURAL).unwrap().message;
    let object = |document: objects::yaml::Document| {
        let decoded = value_to_proto(message, &document.value).unwrap();
        assert_eq!(decoded.issues, []);
        K::decode(decoded.bytes.as_slice()).unwrap()
    };
    objects::yaml::parse(&text, "manifest").unwrap().into_iter().map(object).collect()
}

#[derive(Clone)]
pub struct PodBuilder(Pod);

impl fmt::Debug for PodBuilder {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str(&json(&self.0))
    }
}

pub fn pod(name: &str) -> PodBuilder {
    let mut pod = Pod { spec: Some(PodSpec::default()), ..Pod::default() };
    pod.meta_mut().namespace = "default".to_owned();
    pod.meta_mut().name = name.to_owned();
    pod.meta_mut().uid = format!("uid-{name}");
    PodBuilder(pod)
}

impl PodBuilder {
    pub fn spec(mut self, change: impl FnOnce(&mut PodSpec)) -> Self {
        change(self.0.spec.get_or_insert_default());
        self
    }

    pub fn requests(self, amounts: &[(&str, &str)]) -> Self {
        let resources = ResourceRequirements { requests: quantities(amounts), ..Default::default() };
        self.spec(|spec| spec.containers.push(Container { resources: Some(resources), ..Container::default() }))
    }

    pub fn init_container(self, restart: Option<&str>, amounts: &[(&str, &str)]) -> Self {
        let resources = ResourceRequirements { requests: quantities(amounts), ..Default::default() };
        let restart_policy = restart.map(str::to_owned);
        self.spec(|spec| {
            spec.init_containers.push(Container { resources: Some(resources), restart_policy, ..Container::default() });
        })
    }

    pub fn host_port(self, port: i32, address: &str) -> Self {
        let port = ContainerPort { host_port: port, host_ip: address.to_owned(), ..ContainerPort::default() };
        self.spec(|spec| spec.containers.push(Container { ports: vec![port], ..Container::default() }))
    }

    pub fn tolerates(self, key: &str, operator: &str, value: &str, effect: &str) -> Self {
        let toleration = Toleration {
            key: key.to_owned(),
            operator: operator.to_owned(),
            value: value.to_owned(),
            effect: effect.to_owned(),
            ..Toleration::default()
        };
        self.spec(|spec| spec.tolerations.push(toleration))
    }

    pub fn node_selector(self, key: &str, value: &str) -> Self {
        self.spec(|spec| _ = spec.node_selector.insert(key.to_owned(), value.to_owned()))
    }

    pub fn priority(self, priority: i32) -> Self {
        self.spec(|spec| spec.priority = Some(priority))
    }

    pub fn namespace(mut self, namespace: &str) -> Self {
        self.0.meta_mut().namespace = namespace.to_owned();
        self
    }

    /// Labels in kubectl's syntax: `app=web,tier=front`.
    pub fn labels(mut self, text: &str) -> Self {
        self.0.meta_mut().labels.extend(labels(text));
        self
    }

    pub fn replicated_by(mut self, uid: &str) -> Self {
        let owner = OwnerReference {
            kind: "ReplicaSet".to_owned(),
            uid: uid.to_owned(),
            controller: Some(true),
            ..OwnerReference::default()
        };
        self.0.meta_mut().owner_references.push(owner);
        self
    }

    pub fn near(self, term: PodAffinityTerm) -> Self {
        self.affinity(|near, _| near.required_during_scheduling_ignored_during_execution.push(term))
    }

    pub fn apart(self, term: PodAffinityTerm) -> Self {
        self.affinity(|_, apart| apart.required_during_scheduling_ignored_during_execution.push(term))
    }

    pub fn prefers_near(self, weight: i32, term: PodAffinityTerm) -> Self {
        let term = WeightedPodAffinityTerm { weight, pod_affinity_term: Some(term) };
        self.affinity(|near, _| near.preferred_during_scheduling_ignored_during_execution.push(term))
    }

    pub fn prefers_apart(self, weight: i32, term: PodAffinityTerm) -> Self {
        let term = WeightedPodAffinityTerm { weight, pod_affinity_term: Some(term) };
        self.affinity(|_, apart| apart.preferred_during_scheduling_ignored_during_execution.push(term))
    }

    fn affinity(self, change: impl FnOnce(&mut PodAffinity, &mut PodAntiAffinity)) -> Self {
        self.spec(|spec| {
            let Affinity { pod_affinity, pod_anti_affinity, .. } = spec.affinity.get_or_insert_default();
            change(pod_affinity.get_or_insert_default(), pod_anti_affinity.get_or_insert_default());
        })
    }

    pub fn spread(self, constraint: TopologySpreadConstraint) -> Self {
        self.spec(|spec| spec.topology_spread_constraints.push(constraint))
    }

    /// Uses ResourceClaims by their names.
    pub fn uses(self, claims: &[&str]) -> Self {
        let entry = |name: &&str| PodResourceClaim {
            name: name.to_string(),
            resource_claim_name: Some(name.to_string()),
            ..PodResourceClaim::default()
        };
        self.spec(|spec| spec.resource_claims.extend(claims.iter().map(entry)))
    }

    pub fn started(mut self, seconds: i64) -> Self {
        self.0.status.get_or_insert_default().start_time = Some(Time { seconds, nanos: 0 });
        self
    }

    pub fn terminating(mut self) -> Self {
        self.0.meta_mut().deletion_timestamp = Some(Time::default());
        self
    }

    pub fn build(self) -> Pod {
        self.0
    }

    pub fn requirements(self) -> PodRequirements {
        PodRequirements::of(&self.0)
    }

    pub fn info(self) -> Arc<PodInfo> {
        Arc::new(PodInfo::of(&self.0))
    }
}

fn labels(text: &str) -> BTreeMap<String, String> {
    let pairs = text.split(',').filter_map(|pair| pair.split_once('='));
    pairs.map(|(key, value)| (key.to_owned(), value.to_owned())).collect()
}

/// Selects the labels in kubectl's syntax; everything if there are none.
pub fn selector(text: &str) -> LabelSelector {
    LabelSelector { match_labels: labels(text), match_expressions: Vec::new() }
}

/// An affinity term: pods with these labels, on nodes with the same value of the key.
pub fn term(topology_key: &str, labels: &str) -> PodAffinityTerm {
    PodAffinityTerm {
        label_selector: Some(selector(labels)),
        topology_key: topology_key.to_owned(),
        ..PodAffinityTerm::default()
    }
}

/// A constraint with DoNotSchedule.
pub fn spread(topology_key: &str, max_skew: i32, labels: &str) -> TopologySpreadConstraint {
    TopologySpreadConstraint {
        max_skew,
        topology_key: topology_key.to_owned(),
        when_unsatisfiable: "DoNotSchedule".to_owned(),
        label_selector: Some(selector(labels)),
        ..TopologySpreadConstraint::default()
    }
}

#[derive(Clone)]
pub struct NodeBuilder(Node);

impl fmt::Debug for NodeBuilder {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str(&json(&self.0))
    }
}

/// A node of 4 CPUs, 8 GiB and 110 pods, with its hostname as label.
pub fn node(name: &str) -> NodeBuilder {
    let mut node = Node { spec: Some(NodeSpec::default()), ..Node::default() };
    node.meta_mut().name = name.to_owned();
    NodeBuilder(node).label(HOST, name).allocatable(&[("cpu", "4"), ("memory", "8Gi"), ("pods", "110")])
}

impl NodeBuilder {
    pub fn allocatable(mut self, amounts: &[(&str, &str)]) -> Self {
        self.0.status = Some(NodeStatus { allocatable: quantities(amounts), ..NodeStatus::default() });
        self
    }

    pub fn label(mut self, key: &str, value: &str) -> Self {
        self.0.meta_mut().labels.insert(key.to_owned(), value.to_owned());
        self
    }

    pub fn taint(mut self, key: &str, value: &str, effect: &str) -> Self {
        let taint = Taint { key: key.to_owned(), value: value.to_owned(), effect: effect.to_owned(), time_added: None };
        self.0.spec.get_or_insert_default().taints.push(taint);
        self
    }

    pub fn zone(self, zone: &str) -> Self {
        self.label(ZONE, zone)
    }

    pub fn image(mut self, name: &str, size_bytes: i64) -> Self {
        let image = ContainerImage { names: vec![name.to_owned()], size_bytes };
        self.0.status.get_or_insert_default().images.push(image);
        self
    }

    pub fn cordoned(mut self) -> Self {
        self.0.spec.get_or_insert_default().unschedulable = true;
        self
    }

    pub fn build(self) -> Node {
        self.0
    }
}

pub fn cache(nodes: impl IntoIterator<Item = NodeBuilder>) -> ClusterCache {
    let mut cache = ClusterCache::default();
    for node in nodes {
        cache.observe_node(&node.build());
    }
    cache
}

/// Puts pods on nodes: `(node, pod)`.
pub fn with_pods<'a>(mut cache: ClusterCache, pods: impl IntoIterator<Item = (&'a str, PodBuilder)>) -> ClusterCache {
    for (node, pod) in pods {
        cache.observe_assigned_pod(&pod.info(), node);
    }
    cache
}

/// The node that a pod would be bound to, or why it is unschedulable.
pub fn decide(cache: &ClusterCache, pod: PodBuilder) -> String {
    match schedule(cache, &pod.requirements(), NodeSample::default()) {
        Decision::Bind { node, .. } => format!("bind {node}"),
        Decision::Unschedulable(error) => error.to_string(),
    }
}

/// Schedules pods one after another; returns the node of each, `-` if it is unschedulable.
pub fn schedule_all(cache: &mut ClusterCache, pods: impl IntoIterator<Item = PodBuilder>) -> Vec<String> {
    let mut start = 0;
    let mut nodes = Vec::new();
    for pod in pods {
        let pod = pod.requirements();
        let Decision::Bind { node, examined } = schedule(cache, &pod, NodeSample { start, ..NodeSample::default() })
        else {
            nodes.push("-".to_owned());
            continue;
        };
        start = (start + examined + 1) % cache.nodes().len();
        cache.assume(&pod, &node);
        nodes.push(node.to_string());
    }
    nodes
}

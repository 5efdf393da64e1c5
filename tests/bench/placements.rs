//! Holds pods and nodes, as the API lists them, against the rules of scheduling. Pure, and without the scheduler's code.
//!
//! A list does not tell in which order the pods came, so only what is wrong in every order is reported. It is taken for
//! granted that labels and taints of nodes have not changed, and that no pod is gone which others had to be near or were
//! spread by. Only the requests and ports of ordinary containers count.
//!
//! The time grows with the number of pods and nodes times the number of different rules, of which a workload has a few.

use std::collections::{BTreeMap, BTreeSet, HashMap};

use model::pod::{is_deleting, is_terminal, spec};
use proto::{
    Kind,
    k8s::{
        core::v1::{
            ContainerPort, Node, NodeSelector, NodeSelectorRequirement, NodeSelectorTerm, Pod, PodAffinityTerm, Taint,
            Toleration, TopologySpreadConstraint,
        },
        meta::v1::LabelSelector,
        resource::Quantity,
    },
};

/// A pod that takes room on a node. One that terminates, such as a victim of preemption, does so until it is gone.
#[derive(Clone, Copy)]
struct BoundPod<'a> {
    pod: &'a Pod,
    node: &'a Node,
    /// Whether the scheduler answers for it. Other pods count as having been there before.
    is_judged: bool,
}

/// One line for each rule that the pods of the scheduler of this name break.
pub fn violations(pods: &[Pod], nodes: &[Node], scheduler_name: &str) -> Vec<String> {
    let by_name: HashMap<&str, &Node> = nodes.iter().map(|node| (node.meta().name.as_str(), node)).collect();
    let (mut found, mut placed, mut waiting) = (Vec::new(), Vec::new(), Vec::new());
    for pod in pods.iter().filter(|pod| !is_terminal(pod)) {
        let (on, is_judged) = (spec(pod).node_name.as_str(), spec(pod).scheduler_name == scheduler_name);
        match by_name.get(on).copied() {
            Some(node) => placed.push(BoundPod { pod, node, is_judged }),
            None if on.is_empty() => waiting.push(pod),
            None if is_judged => found.push(format!("missing node: {} is on {on}", name(pod))),
            None => {}
        }
    }
    let mut by_node: BTreeMap<&str, Vec<BoundPod>> = BTreeMap::new();
    for it in &placed {
        by_node.entry(it.node.meta().name.as_str()).or_default().push(*it);
    }
    for together in by_node.values() {
        check_capacity(together, &mut found);
        check_host_ports(together, &mut found);
    }
    for it in placed.iter().filter(|it| it.is_judged) {
        check_node(it.pod, it.node, &mut found);
    }
    check_affinity(&placed, &mut found);
    check_anti_affinity(&placed, &mut found);
    check_spread(&placed, &waiting, nodes, &mut found);
    found
}

fn name(pod: &Pod) -> String {
    format!("{}/{}", pod.meta().namespace, pod.meta().name)
}

/// The node's value of a topology key.
fn domain<'a>(node: &'a Node, key: &str) -> Option<&'a str> {
    node.meta().labels.get(key).map(String::as_str)
}

/// The positions of the judged pods, by each of the rules that they have.
fn by_rule<'a, R: PartialEq>(placed: &[BoundPod<'a>], rules: impl Fn(&'a Pod) -> Vec<R>) -> Vec<(R, BTreeSet<usize>)> {
    let mut groups: Vec<(R, BTreeSet<usize>)> = Vec::new();
    for (at, it) in placed.iter().enumerate().filter(|(_, it)| it.is_judged) {
        for rule in rules(it.pod) {
            match groups.iter().position(|(known, _)| *known == rule) {
                Some(group) => _ = groups[group].1.insert(at),
                None => groups.push((rule, BTreeSet::from([at]))),
            }
        }
    }
    groups
}

/// In thousandths. Each pod takes one of `pods`.
fn request(pod: &Pod, resource: &str) -> i64 {
    if resource == "pods" {
        return 1000;
    }
    let all = spec(pod).containers.iter().filter_map(|container| container.resources.as_ref());
    all.filter_map(|resources| resources.requests.get(resource)).map(Quantity::milli).sum()
}

/// `together`: all pods of one node.
fn check_capacity(together: &[BoundPod], found: &mut Vec<String>) {
    let node = together[0].node;
    for resource in ["cpu", "memory", "pods"] {
        let has = node.status.as_ref().and_then(|status| status.allocatable.get(resource)).map_or(0, Quantity::milli);
        let used: i64 = together.iter().map(|it| request(it.pod, resource)).sum();
        if used > has && together.iter().any(|it| it.is_judged && request(it.pod, resource) > 0) {
            let (used, has) = (used as f64 / 1e3, has as f64 / 1e3);
            found.push(format!("{resource}: {used} are requested of {}, which has {has}", node.meta().name));
        }
    }
}

/// `together`: all pods of one node. The API server has filled in protocols, and the ports of pods on the host's network.
fn check_host_ports(together: &[BoundPod], found: &mut Vec<String>) {
    let is_everywhere = |port: &ContainerPort| ["", "0.0.0.0"].contains(&port.host_ip.as_str());
    let mut taken: HashMap<i32, Vec<(usize, &ContainerPort)>> = HashMap::new();
    for (at, it) in together.iter().enumerate() {
        let ports = spec(it.pod).containers.iter().flat_map(|container| &container.ports);
        for port in ports.filter(|port| port.host_port > 0) {
            let users = taken.entry(port.host_port).or_default();
            for &(other, used) in users.iter() {
                let overlaps = used.host_ip == port.host_ip || is_everywhere(used) || is_everywhere(port);
                let is_judged = it.is_judged || together[other].is_judged;
                if other != at && is_judged && overlaps && used.protocol == port.protocol {
                    let (first, second) = (name(together[other].pod), name(it.pod));
                    found.push(format!("host port: {first} and {second} use {}", port.host_port));
                }
            }
            users.push((at, port));
        }
    }
}

fn check_node(pod: &Pod, node: &Node, found: &mut Vec<String>) {
    let rules = [
        ("node selector", fits_node_selector(pod, node)),
        ("node affinity", fits_node_affinity(pod, node)),
        ("taint", tolerates_taints(pod, node)),
    ];
    for (rule, holds) in rules {
        if !holds {
            found.push(format!("{rule}: {} is on {}", name(pod), node.meta().name));
        }
    }
}

fn fits_node_selector(pod: &Pod, node: &Node) -> bool {
    spec(pod).node_selector.iter().all(|(key, value)| node.meta().labels.get(key) == Some(value))
}

fn node_affinity(pod: &Pod) -> Option<&NodeSelector> {
    spec(pod).affinity.as_ref()?.node_affinity.as_ref()?.required_during_scheduling_ignored_during_execution.as_ref()
}

fn fits_node_affinity(pod: &Pod, node: &Node) -> bool {
    let label = |it: &NodeSelectorRequirement| meets(node.meta().labels.get(&it.key), &it.operator, &it.values);
    // The name is the only field.
    let field = |it: &NodeSelectorRequirement| meets(Some(&node.meta().name), &it.operator, &it.values);
    let fits = |term: &NodeSelectorTerm| {
        let is_empty = term.match_expressions.is_empty() && term.match_fields.is_empty();
        !is_empty && term.match_expressions.iter().all(label) && term.match_fields.iter().all(field)
    };
    node_affinity(pod).is_none_or(|required| required.node_selector_terms.iter().any(fits))
}

fn meets(value: Option<&String>, operator: &str, values: &[String]) -> bool {
    let number = |text: Option<&String>| text.and_then(|text| text.parse::<i64>().ok());
    match operator {
        "In" => value.is_some_and(|value| values.contains(value)),
        "NotIn" => value.is_none_or(|value| !values.contains(value)),
        "Exists" => value.is_some(),
        "DoesNotExist" => value.is_none(),
        "Gt" => number(value).zip(number(values.first())).is_some_and(|(value, limit)| value > limit),
        "Lt" => number(value).zip(number(values.first())).is_some_and(|(value, limit)| value < limit),
        _ => false,
    }
}

fn tolerates(toleration: &Toleration, taint: &Taint) -> bool {
    (toleration.key.is_empty() || toleration.key == taint.key)
        && (toleration.effect.is_empty() || toleration.effect == taint.effect)
        && (toleration.operator == "Exists" || toleration.value == taint.value)
}

fn tolerates_taints(pod: &Pod, node: &Node) -> bool {
    let taints = node.spec.iter().flat_map(|node| &node.taints);
    taints
        .filter(|taint| taint.effect != "PreferNoSchedule")
        .all(|taint| spec(pod).tolerations.iter().any(|toleration| tolerates(toleration, taint)))
}

fn has_labels(pod: &Pod, selector: Option<&LabelSelector>) -> bool {
    let labels = &pod.meta().labels;
    selector.is_some_and(|selector| {
        selector.match_labels.iter().all(|(key, value)| labels.get(key) == Some(value))
            && selector.match_expressions.iter().all(|it| meets(labels.get(&it.key), &it.operator, &it.values))
    })
}

/// A term of pod affinity or anti-affinity, which means the same whichever pod has it.
#[derive(PartialEq)]
struct Term<'a> {
    key: &'a str,
    selector: Option<&'a LabelSelector>,
    namespaces: &'a [String],
}

impl Term<'_> {
    fn selects(&self, pod: &Pod) -> bool {
        self.namespaces.contains(&pod.meta().namespace) && has_labels(pod, self.selector)
    }
}

fn terms<'a>(owner: &'a Pod, required: &'a [PodAffinityTerm]) -> Vec<Term<'a>> {
    let mut all = Vec::new();
    for term in required {
        assert!(term.namespace_selector.is_none(), "{}: the checker knows no labels of namespaces", name(owner));
        let own = std::slice::from_ref(&owner.meta().namespace);
        let namespaces = if term.namespaces.is_empty() { own } else { term.namespaces.as_slice() };
        all.push(Term { key: &term.topology_key, selector: term.label_selector.as_ref(), namespaces });
    }
    all
}

/// All terms are one rule: another pod has to match them all.
fn affinity(pod: &Pod) -> Vec<Vec<Term<'_>>> {
    let near = spec(pod).affinity.as_ref().and_then(|affinity| affinity.pod_affinity.as_ref());
    near.map(|near| terms(pod, &near.required_during_scheduling_ignored_during_execution)).into_iter().collect()
}

fn anti_affinity(pod: &Pod) -> Vec<Term<'_>> {
    let apart = spec(pod).affinity.as_ref().and_then(|affinity| affinity.pod_anti_affinity.as_ref());
    apart.map(|apart| terms(pod, &apart.required_during_scheduling_ignored_during_execution)).unwrap_or_default()
}

/// Pods with the same terms need a matching pod without them in their domain. One domain may do without: that of the
/// first pod, if it matches its own terms.
fn check_affinity(placed: &[BoundPod], found: &mut Vec<String>) {
    for (required, owners) in by_rule(placed, affinity) {
        let is_match = |pod: &Pod| required.iter().all(|term| term.selects(pod));
        for term in &required {
            let others = placed.iter().enumerate().filter(|(at, it)| !owners.contains(at) && is_match(it.pod));
            let mut allowed: BTreeSet<&str> = others.filter_map(|(_, it)| domain(it.node, term.key)).collect();
            let matching = owners.iter().map(|&at| placed[at]).filter(|it| is_match(it.pod));
            let first = matching.filter_map(|it| domain(it.node, term.key)).find(|value| !allowed.contains(value));
            allowed.extend(first);
            for it in owners.iter().map(|&at| placed[at]) {
                if domain(it.node, term.key).is_none_or(|value| !allowed.contains(value)) {
                    found.push(format!(
                        "pod affinity: {} is on {}, by {}",
                        name(it.pod),
                        it.node.meta().name,
                        term.key
                    ));
                }
            }
        }
    }
}

fn check_anti_affinity(placed: &[BoundPod], found: &mut Vec<String>) {
    for (term, owners) in by_rule(placed, anti_affinity) {
        let mut matching: HashMap<&str, usize> = HashMap::new();
        for value in placed.iter().filter(|it| term.selects(it.pod)).filter_map(|it| domain(it.node, term.key)) {
            *matching.entry(value).or_default() += 1;
        }
        for it in owners.iter().map(|&at| placed[at]) {
            let Some(value) = domain(it.node, term.key) else { continue };
            if matching.get(value).copied().unwrap_or_default() > usize::from(term.selects(it.pod)) {
                found.push(format!("pod anti-affinity: {} is not alone in {}={value}", name(it.pod), term.key));
            }
        }
    }
}

/// A constraint with `DoNotSchedule` of a pod. It is the same for pods that count the same pods on the same nodes.
struct Spread<'a> {
    constraint: &'a TopologySpreadConstraint,
    owner: &'a Pod,
}

impl PartialEq for Spread<'_> {
    fn eq(&self, other: &Self) -> bool {
        let (own, theirs) = (spec(self.owner), spec(other.owner));
        self.constraint == other.constraint
            && self.owner.meta().namespace == other.owner.meta().namespace
            && own.topology_spread_constraints == theirs.topology_spread_constraints
            && own.node_selector == theirs.node_selector
            && own.tolerations == theirs.tolerations
            && node_affinity(self.owner) == node_affinity(other.owner)
    }
}

impl Spread<'_> {
    fn counts(&self, pod: &Pod) -> bool {
        pod.meta().namespace == self.owner.meta().namespace && has_labels(pod, self.constraint.label_selector.as_ref())
    }

    fn includes(&self, node: &Node) -> bool {
        let is_selected = fits_node_selector(self.owner, node) && fits_node_affinity(self.owner, node);
        spreads(self.owner).iter().all(|spread| domain(node, &spread.constraint.topology_key).is_some())
            && (is_selected || self.constraint.node_affinity_policy.as_deref() == Some("Ignore"))
            && (self.constraint.node_taints_policy.as_deref() != Some("Honor") || tolerates_taints(self.owner, node))
    }
}

fn spreads(owner: &Pod) -> Vec<Spread<'_>> {
    let required = spec(owner).topology_spread_constraints.iter().filter(|it| it.when_unsatisfiable == "DoNotSchedule");
    required.map(|constraint| Spread { constraint, owner }).collect()
}

fn check_spread(placed: &[BoundPod], waiting: &[&Pod], nodes: &[Node], found: &mut Vec<String>) {
    for (spread, owners) in by_rule(placed, spreads) {
        let key = spread.constraint.topology_key.as_str();
        for it in owners.iter().map(|&at| placed[at]).filter(|it| domain(it.node, key).is_none()) {
            found.push(format!("topology spread: {} is on {}, which has no {key}", name(it.pod), it.node.meta().name));
        }
        // The skew holds at the end only if each pod that counts had the constraint, and has stayed. And a scheduler that
        // was stopped has counted pods whose bindings never arrived: those still wait.
        let counted: Vec<usize> = (0..placed.len()).filter(|&at| spread.counts(placed[at].pod)).collect();
        let is_settled = counted.iter().all(|at| owners.contains(at) && !is_deleting(placed[*at].pod));
        if !is_settled || waiting.iter().any(|pod| spread.counts(pod)) {
            continue;
        }
        let domains = nodes.iter().filter(|node| spread.includes(node)).filter_map(|node| domain(node, key));
        let mut pods: BTreeMap<&str, i32> = domains.map(|value| (value, 0)).collect();
        let used = counted.iter().map(|&at| placed[at].node).filter(|node| spread.includes(node));
        for value in used.filter_map(|node| domain(node, key)) {
            *pods.entry(value).or_default() += 1;
        }
        let is_enough = pods.len() as i32 >= spread.constraint.min_domains.unwrap_or(1);
        let fewest = if is_enough { pods.values().copied().min().unwrap_or_default() } else { 0 };
        for (value, count) in pods {
            if count - fewest > spread.constraint.max_skew {
                let like = name(spread.owner);
                found.push(format!("skew: {key}={value} has {count} pods like {like}, the emptiest domain {fewest}"));
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use proto::codec::{schema, value_to_proto};
    use serde_json::{Value, json};

    use super::{Node, Pod, violations};

    const NONE: [&str; 0] = [];

    fn parse<K: prost::Message + Default>(plural: &str, value: &Value) -> K {
        let message = schema().resource("", plural).unwrap().message;
        K::decode(value_to_proto(message, value).unwrap().bytes.as_slice()).unwrap()
    }

    /// A pod of the judged scheduler, unless the spec names another one.
    fn pod(node: &str, app: &str, spec: &Value) -> Value {
        let mut spec = spec.clone();
        spec["nodeName"] = json!(node);
        if spec.get("schedulerName").is_none() {
            spec["schedulerName"] = json!("judged");
        }
        json!({ "metadata": { "namespace": "default", "name": app, "labels": { "app": app } }, "spec": spec })
    }

    /// The broken rules. Nodes `a1` and `a2` are in zone `a`, `b1` is in `b`; `gpu` is in none, and has a taint.
    fn broken(pods: &[Value]) -> Vec<String> {
        let node = |name: &str, labels: Value, taints: Value| -> Node {
            let status = json!({ "allocatable": { "cpu": "2", "memory": "2Gi", "pods": "3" } });
            let metadata = json!({ "name": name, "labels": labels });
            parse("nodes", &json!({ "metadata": metadata, "spec": { "taints": taints }, "status": status }))
        };
        let nodes = [
            node("a1", json!({ "zone": "a" }), json!([])),
            node("a2", json!({ "zone": "a" }), json!([])),
            node("b1", json!({ "zone": "b" }), json!([{ "key": "old", "effect": "PreferNoSchedule" }])),
            node("gpu", json!({}), json!([{ "key": "gpu", "value": "yes", "effect": "NoSchedule" }])),
        ];
        let pods: Vec<Pod> = pods.iter().map(|value| parse("pods", value)).collect();
        violations(&pods, &nodes, "judged").iter().map(|line| line.split(':').next().unwrap().to_owned()).collect()
    }

    /// The same, for pods that are alike on these nodes.
    fn broken_on(nodes: &[&str], spec: &Value) -> Vec<String> {
        broken(&nodes.iter().map(|node| pod(node, "web", spec)).collect::<Vec<_>>())
    }

    fn requests(cpu: &str, memory: &str) -> Value {
        json!({ "containers": [{ "name": "main", "resources": { "requests": { "cpu": cpu, "memory": memory } } }] })
    }

    fn by_zone(kind: &str, app: &str) -> Value {
        let term = json!({ "topologyKey": "zone", "labelSelector": { "matchLabels": { "app": app } } });
        json!({ "affinity": { kind: { "requiredDuringSchedulingIgnoredDuringExecution": [term] } } })
    }

    fn spread(when: &str) -> Value {
        let selector = json!({ "matchLabels": { "app": "web" } });
        let rule = json!({ "maxSkew": 1, "topologyKey": "zone", "whenUnsatisfiable": when, "labelSelector": selector });
        json!({ "topologySpreadConstraints": [rule], "tolerations": [{ "operator": "Exists" }] })
    }

    #[test]
    fn a_node_with_too_many_requests_or_pods_is_found() {
        assert_eq!(broken_on(&["a1", "a1", "a2"], &requests("1", "1Gi")), NONE);
        assert_eq!(broken_on(&["a1", "a1"], &requests("1001m", "1Gi")), ["cpu"]);
        assert_eq!(broken_on(&["a1", "a1"], &requests("1", "1025Mi")), ["memory"]);
        assert_eq!(broken_on(&["a1"; 3], &json!({})), NONE);
        assert_eq!(broken_on(&["a1"; 4], &json!({})), ["pods"]);
    }

    #[test]
    fn a_victim_takes_room_until_it_is_gone_and_a_failed_pod_takes_none() {
        let large = pod("a1", "web", &requests("2", "1Gi"));
        let (mut victim, mut failed) = (large.clone(), large.clone());
        victim["metadata"]["deletionTimestamp"] = json!("2026-01-01T00:00:00Z");
        failed["status"] = json!({ "phase": "Failed" });
        assert_eq!(broken(&[large.clone(), victim]), ["cpu"]);
        assert_eq!(broken(&[large, failed]), NONE);
    }

    #[test]
    fn pods_of_others_take_room_but_are_not_judged() {
        let mut other = requests("3", "1Gi");
        other["schedulerName"] = json!("other");
        assert_eq!(broken_on(&["gpu", "gone"], &other), NONE);
        assert_eq!(broken(&[pod("a1", "db", &other), pod("a1", "web", &requests("1", "1Gi"))]), ["cpu"]);
    }

    #[test]
    fn a_pod_on_a_node_that_it_may_not_use_is_found() {
        assert_eq!(broken_on(&["", "gone"], &json!({})), ["missing node"]);
        assert_eq!(broken_on(&["a1", "b1"], &json!({ "nodeSelector": { "zone": "a" } })), ["node selector"]);

        let term = json!({ "matchExpressions": [{ "key": "zone", "operator": "In", "values": ["a", "c"] }] });
        let required = json!({ "requiredDuringSchedulingIgnoredDuringExecution": { "nodeSelectorTerms": [term] } });
        assert_eq!(
            broken_on(&["a1", "a2", "b1"], &json!({ "affinity": { "nodeAffinity": required } })),
            ["node affinity"]
        );

        let tolerating = |value: &str| json!({ "tolerations": [{ "key": "gpu", "value": value }] });
        assert_eq!(broken_on(&["gpu", "b1"], &tolerating("yes")), NONE);
        assert_eq!(broken_on(&["gpu", "b1"], &tolerating("no")), ["taint"]);
    }

    #[test]
    fn a_host_port_that_is_used_twice_is_found() {
        let on = |node: &str, address: &str, protocol: &str| {
            let port = json!({ "containerPort": 80, "hostPort": 80, "hostIP": address, "protocol": protocol });
            pod(node, "web", &json!({ "containers": [{ "name": "main", "ports": [port] }] }))
        };
        assert_eq!(broken(&[on("a1", "", "TCP"), on("a1", "", "UDP"), on("a2", "", "TCP")]), NONE);
        assert_eq!(broken(&[on("a1", "10.0.0.1", "TCP"), on("a1", "10.0.0.2", "TCP")]), NONE);
        assert_eq!(broken(&[on("a1", "10.0.0.1", "TCP"), on("a1", "", "TCP")]), ["host port"]);
    }

    #[test]
    fn a_pod_far_from_those_it_needs_is_found() {
        let (db, near_db) = (pod("a1", "db", &json!({})), by_zone("podAffinity", "db"));
        assert_eq!(broken(&[db.clone(), pod("a2", "web", &near_db)]), NONE);
        assert_eq!(broken(&[db, pod("b1", "web", &near_db)]), ["pod affinity"]);
    }

    #[test]
    fn pods_that_need_each_other_may_begin_in_one_domain_only() {
        let together = by_zone("podAffinity", "web");
        assert_eq!(broken_on(&["b1"], &together), NONE);
        assert_eq!(broken_on(&["a1", "a2"], &together), NONE);
        assert_eq!(broken_on(&["a1", "a2", "b1", "b1"], &together), ["pod affinity"; 2]);
    }

    #[test]
    fn a_pod_beside_one_that_it_avoids_is_found() {
        let apart = by_zone("podAntiAffinity", "web");
        assert_eq!(broken_on(&["a1", "b1"], &apart), NONE);
        assert_eq!(broken_on(&["a1", "a2"], &apart), ["pod anti-affinity"; 2]);
        let mut web = pod("a2", "web", &json!({}));
        assert_eq!(broken(&[pod("a1", "db", &apart), web.clone()]), ["pod anti-affinity"]);
        web["metadata"]["namespace"] = json!("other");
        assert_eq!(broken(&[pod("a1", "db", &apart), web]), NONE);
    }

    #[test]
    fn too_much_skew_is_found() {
        assert_eq!(broken_on(&["a1", "a2", "b1"], &spread("DoNotSchedule")), NONE);
        assert_eq!(broken_on(&["a1", "a2"], &spread("DoNotSchedule")), ["skew"]);
        assert_eq!(broken_on(&["a1", "a2"], &spread("ScheduleAnyway")), NONE);
        assert_eq!(broken_on(&["gpu"], &spread("DoNotSchedule")), ["topology spread"]);
    }

    #[test]
    fn skew_is_not_judged_while_pods_wait_or_others_count() {
        let required = spread("DoNotSchedule");
        assert_eq!(broken_on(&["a1", "a2", ""], &required), NONE);
        assert_eq!(broken(&[pod("a1", "web", &required), pod("a2", "web", &json!({}))]), NONE);
    }
}

//! Compares what the kernel's table says with a slow and obvious reading of the policies.

use std::net::IpAddr;

use objects::yaml;
use proptest::prelude::*;
use proto::{
    Kind, codec,
    k8s::{
        core::v1::Pod,
        meta::v1::LabelSelector,
        networking::v1::{NetworkPolicy, NetworkPolicyPeer, NetworkPolicyPort},
    },
};

use super::*;
use crate::{
    policy::{
        elements::{ALL_PORTS, NO_CLASS},
        script::{self, Hook, tests::Kernel},
    },
    rules::Protocol,
};

const NAMESPACES: [(&str, &str); 2] = [("shop", "team: red"), ("ops", "team: blue")];
const NODES: [&str; 2] = ["n1", "n2"];
const NOBODYS: [&str; 3] = ["192.0.2.9", "10.244.1.77", "2001:db8::9"];

fn read<K: proto::Kind>(text: &str) -> K {
    let value = yaml::parse(text, "test").unwrap().remove(0).value;
    let message = codec::schema().message(K::MESSAGE).unwrap();
    let decoded = codec::value_to_proto(message, &value).unwrap();
    assert_eq!(decoded.issues, []);
    K::decode(decoded.bytes.as_slice()).unwrap()
}

/// A cluster with everything that the kernel's answers depend on.
#[derive(Clone, Debug, Default)]
struct Cluster {
    pods: BTreeMap<String, Pod>,
    policies: BTreeMap<String, NetworkPolicy>,
    namespaces: BTreeMap<String, LabelMap>,
}

/// One end of a connection.
#[derive(Clone, Copy, Debug)]
enum End<'a> {
    Pod(&'a Pod),
    Address(IpAddr),
}

impl End<'_> {
    fn address(&self) -> IpAddr {
        match self {
            End::Pod(pod) => pod.status.as_ref().unwrap().pod_ip.parse().unwrap(),
            End::Address(address) => *address,
        }
    }
}

impl Cluster {
    /// Whether a pod's policies allow traffic in a direction, read as the documentation of NetworkPolicy says.
    fn allows(&self, direction: Direction, pod: &Pod, peer: End<'_>, protocol: Protocol, port: u16) -> bool {
        let namespace = &pod.meta().namespace;
        let mut is_restricted = false;
        for policy in self.policies.values().filter(|policy| policy.meta().namespace == *namespace) {
            let spec = policy.spec.clone().unwrap_or_default();
            let has_type = |name: &str| spec.policy_types.iter().any(|listed| listed == name);
            let (is_typed, rules): (_, Vec<(&[NetworkPolicyPeer], &[NetworkPolicyPort])>) = match direction {
                Direction::Ingress => (
                    has_type("Ingress") || spec.policy_types.is_empty(),
                    spec.ingress.iter().map(|rule| (&rule.from[..], &rule.ports[..])).collect(),
                ),
                Direction::Egress => (
                    has_type("Egress") || spec.policy_types.is_empty() && !spec.egress.is_empty(),
                    spec.egress.iter().map(|rule| (&rule.to[..], &rule.ports[..])).collect(),
                ),
            };
            if !is_typed || !selects(&spec.pod_selector.clone().unwrap_or_default(), &pod.meta().labels) {
                continue;
            }
            is_restricted = true;
            let server = if direction == Direction::Ingress { End::Pod(pod) } else { peer };
            for (peers, ports) in rules {
                let is_peer = peers.is_empty() || peers.iter().any(|listed| self.is_peer(listed, namespace, peer));
                let is_port = ports.is_empty() || ports.iter().any(|listed| is_port(listed, server, protocol, port));
                if is_peer && is_port {
                    return true;
                }
            }
        }
        !is_restricted
    }

    fn is_peer(&self, listed: &NetworkPolicyPeer, own_namespace: &str, peer: End<'_>) -> bool {
        if let Some(block) = &listed.ip_block {
            let contains = |range: &String| range.parse::<ipnet::IpNet>().unwrap().contains(&peer.address());
            return contains(&block.cidr) && !block.except.iter().any(contains);
        }
        let End::Pod(pod) = peer else { return false };
        if pod.spec.as_ref().unwrap().host_network {
            return false;
        }
        let namespace = &pod.meta().namespace;
        let in_namespace = match &listed.namespace_selector {
            Some(selector) => self.namespaces.get(namespace).is_some_and(|labels| selects(selector, labels)),
            None => namespace == own_namespace,
        };
        in_namespace && listed.pod_selector.as_ref().is_none_or(|selector| selects(selector, &pod.meta().labels))
    }
}

fn selects(selector: &LabelSelector, labels: &LabelMap) -> bool {
    let has_all = selector.match_labels.iter().all(|(key, value)| labels.get(key) == Some(value));
    has_all
        && selector.match_expressions.iter().all(|expression| {
            let value = labels.get(&expression.key);
            let is_listed = value.is_some_and(|value| expression.values.contains(value));
            match expression.operator.as_str() {
                "In" => is_listed,
                "NotIn" => !is_listed,
                "Exists" => value.is_some(),
                "DoesNotExist" => value.is_none(),
                other => panic!("{other}"),
            }
        })
}

fn is_port(listed: &NetworkPolicyPort, server: End<'_>, protocol: Protocol, port: u16) -> bool {
    if Protocol::parse(listed.protocol.as_deref().unwrap_or("TCP")) != Some(protocol) {
        return false;
    }
    let Some(number) = &listed.port else { return true };
    if number.r#type == 0 {
        return (number.int_val..=listed.end_port.unwrap_or(number.int_val)).contains(&port.into());
    }
    let End::Pod(pod) = server else { return false };
    let spec = pod.spec.as_ref().unwrap();
    !spec.host_network
        && spec.containers.iter().flat_map(|container| &container.ports).any(|open| {
            let is_protocol = Protocol::parse(&open.protocol) == Some(protocol);
            open.name == number.str_val && is_protocol && open.container_port == i32::from(port)
        })
}

/// Does what the chains do.
fn judge(index: &Index, direction: Direction, pod: &Pod, peer: IpAddr, protocol: Protocol, port: u16) -> bool {
    let (elements, interface) = (index.elements(), PodSummary::of(pod).interface());
    let isolation = &elements.pods.now()[&interface];
    if !(if direction == Direction::Ingress { isolation.ingress } else { isolation.egress }) {
        return true;
    }
    let mut blocks = elements.blocks.now().iter();
    let block = blocks.find(|((first, last), _)| *first <= peer && peer <= *last).map(|(_, class)| *class);
    let class = elements.peers.now().get(&peer).copied().or(block).unwrap_or(NO_CLASS);
    let list = |class| elements.allowed.now().get(&(direction, interface.clone(), class)).copied();
    let Some(list) = list(class).or_else(|| list(NO_CLASS)) else { return false };
    let mut ports = elements.ports.now().keys().filter(|(of, range)| *of == list && range.protocol == protocol);
    list == ALL_PORTS || ports.any(|(_, range)| (range.first..=range.last).contains(&port))
}

fn any_selector() -> impl Strategy<Value = &'static str> {
    prop::sample::select(vec![
        "{}",
        "{matchLabels: {app: web}}",
        "{matchLabels: {app: db}}",
        "{matchLabels: {app: web, tier: x}}",
        "{matchExpressions: [{key: app, operator: In, values: [web, db]}]}",
        "{matchExpressions: [{key: app, operator: NotIn, values: [web]}]}",
        "{matchExpressions: [{key: tier, operator: Exists}]}",
        "{matchExpressions: [{key: tier, operator: DoesNotExist}]}",
    ])
}

fn any_peer() -> impl Strategy<Value = String> {
    let namespaces = prop::sample::select(vec![
        "{}",
        "{matchLabels: {team: red}}",
        "{matchExpressions: [{key: team, operator: NotIn, values: [red]}]}",
    ]);
    let blocks = prop::sample::select(vec![
        "{cidr: 0.0.0.0/0, except: [10.0.0.0/8]}",
        "{cidr: 10.244.0.0/16, except: [10.244.1.0/24]}",
        "{cidr: 10.244.1.2/32}",
        "{cidr: 192.0.2.0/24}",
        "{cidr: 2001:db8::/32}",
    ]);
    prop_oneof![
        any_selector().prop_map(|pods| format!("{{podSelector: {pods}}}")),
        namespaces.clone().prop_map(|namespaces| format!("{{namespaceSelector: {namespaces}}}")),
        (namespaces, any_selector())
            .prop_map(|(namespaces, pods)| format!("{{namespaceSelector: {namespaces}, podSelector: {pods}}}")),
        blocks.prop_map(|block| format!("{{ipBlock: {block}}}")),
    ]
}

fn any_rule(peers_field: &'static str) -> impl Strategy<Value = String> {
    let ports = prop::sample::select(vec![
        "{port: 80}",
        "{port: 53, protocol: UDP}",
        "{port: 79, endPort: 81}",
        "{port: 80, endPort: 90}",
        "{port: http}",
        "{port: 80, protocol: SCTP}",
        "{protocol: UDP}",
    ]);
    let (ports, peers) = (prop::collection::vec(ports, 0..3), prop::collection::vec(any_peer(), 0..3));
    (ports, peers).prop_map(move |(ports, peers)| {
        format!("{{ports: [{}], {peers_field}: [{}]}}", ports.join(", "), peers.join(", "))
    })
}

fn any_policy() -> impl Strategy<Value = NetworkPolicy> {
    let types = prop::sample::select(vec!["[]", "[Ingress]", "[Egress]", "[Ingress, Egress]"]);
    let rules = |peers| prop::collection::vec(any_rule(peers), 0..3);
    let pods = prop_oneof![9 => any_selector(), 1 => Just("null")];
    (0..4, 0..2usize, pods, types, rules("from"), rules("to")).prop_map(
        |(name, namespace, pods, types, ingress, egress)| {
            read(&format!(
                "metadata: {{name: p{name}, namespace: {}}}\nspec: {{podSelector: {pods}, policyTypes: {types}, \
                 ingress: [{}], egress: [{}]}}",
                NAMESPACES[namespace].0,
                ingress.join(", "),
                egress.join(", ")
            ))
        },
    )
}

fn any_pod() -> impl Strategy<Value = Pod> {
    let labels = prop::sample::select(vec!["{}", "{app: web}", "{app: web, tier: x}", "{app: db, tier: low}"]);
    let port = prop::sample::select(vec![80, 81]);
    (1..7, 0..2usize, 0..2usize, labels, port, prop::bool::weighted(0.1)).prop_map(
        |(number, namespace, node, labels, port, is_host_network)| {
            let (name, address) = (format!("pod{number}"), format!("10.244.{}.{number}", node + 1));
            read(&format!(
                "metadata: {{name: {name}, namespace: {}, uid: {name}-{node}-{namespace}, labels: {labels}}}\n\
                 spec: {{nodeName: {}, hostNetwork: {is_host_network}, containers: [{{name: a, ports: [{{name: http, \
                 containerPort: {port}}}]}}]}}\nstatus: {{podIP: {address}, podIPs: [{{ip: {address}}}]}}",
                NAMESPACES[namespace].0, NODES[node]
            ))
        },
    )
}

#[derive(Clone, Debug)]
enum Step {
    SetPod(Box<Pod>),
    RemovePod(usize),
    SetPolicy(Box<NetworkPolicy>),
    RemovePolicy(usize),
    /// Gives a namespace the labels of another.
    Label(usize, usize),
}

fn any_step() -> impl Strategy<Value = Step> {
    prop_oneof![
        6 => any_pod().prop_map(|pod| Step::SetPod(Box::new(pod))),
        1 => (0..8usize).prop_map(Step::RemovePod),
        6 => any_policy().prop_map(|policy| Step::SetPolicy(Box::new(policy))),
        2 => (0..8usize).prop_map(Step::RemovePolicy),
        1 => (0..2usize, 0..2usize).prop_map(|(namespace, labels)| Step::Label(namespace, labels)),
    ]
}

fn key_of(object: &impl proto::Kind) -> (String, ObjectKey) {
    let meta = object.meta();
    (format!("{}/{}", meta.namespace, meta.name), object_key(&meta.namespace, &meta.name))
}

impl Cluster {
    /// Takes a step, and returns what the API would report.
    fn take(&mut self, step: &Step) -> Vec<Change> {
        let labels = |at: usize| -> LabelMap {
            let (key, value) = NAMESPACES[at].1.split_once(": ").unwrap();
            [(key.to_owned(), value.to_owned())].into()
        };
        match step {
            Step::SetPod(pod) => {
                let pod: &Pod = pod;
                // An address belongs to one pod.
                let address = |pod: &Pod| pod.status.as_ref().unwrap().pod_ip.clone();
                let (name, key) = key_of(pod);
                if self.pods.iter().any(|(other, known)| *other != name && address(known) == address(pod)) {
                    return Vec::new();
                }
                self.pods.insert(name, pod.clone());
                vec![Change::Pod(key, Some(Arc::new(PodSummary::of(pod))))]
            }
            Step::SetPolicy(policy) => {
                let policy: &NetworkPolicy = policy;
                let (name, key) = key_of(policy);
                self.policies.insert(name, policy.clone());
                vec![Change::Policy(key, Some(Policy::of(policy)))]
            }
            Step::RemovePod(at) => {
                let Some((name, pod)) = self.pods.iter().nth(*at).map(|(name, pod)| (name.clone(), pod)) else {
                    return Vec::new();
                };
                let change = Change::Pod(key_of(pod).1, None);
                self.pods.remove(&name);
                vec![change]
            }
            Step::RemovePolicy(at) => {
                let found = self.policies.iter().nth(*at).map(|(name, policy)| (name.clone(), key_of(policy).1));
                let Some((name, key)) = found else { return Vec::new() };
                self.policies.remove(&name);
                vec![Change::Policy(key, None)]
            }
            Step::Label(namespace, of) => {
                let name = NAMESPACES[*namespace].0.to_owned();
                self.namespaces.insert(name.clone(), labels(*of));
                vec![Change::Namespace(name, Some(labels(*of)))]
            }
        }
    }

    fn check(&self, node: &str, index: &Index) -> Result<(), TestCaseError> {
        let others = NOBODYS.map(|address| End::Address(address.parse().unwrap()));
        let peers: Vec<End<'_>> = self.pods.values().map(End::Pod).chain(others).collect();
        let local = self.pods.values().filter(|pod| {
            let spec = pod.spec.as_ref().unwrap();
            spec.node_name == node && !spec.host_network
        });
        for pod in local {
            for peer in &peers {
                for direction in Direction::BOTH {
                    for (protocol, port) in [
                        (Protocol::Tcp, 80),
                        (Protocol::Tcp, 81),
                        (Protocol::Tcp, 90),
                        (Protocol::Udp, 53),
                        (Protocol::Sctp, 80),
                    ] {
                        let expected = self.allows(direction, pod, *peer, protocol, port);
                        let found = judge(index, direction, pod, peer.address(), protocol, port);
                        prop_assert_eq!(
                            found,
                            expected,
                            "{:?} of {} with {:?}, port {}\n{:#?}",
                            direction,
                            key_of(pod).0,
                            peer.address(),
                            port,
                            self
                        );
                    }
                }
            }
        }
        Ok(())
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(32))]

    /// Whatever the order of changes, and however many come at once. What the kernel gets of them leads to what it would
    /// get for a new table.
    #[test]
    fn the_table_allows_what_the_policies_say(steps in prop::collection::vec((any_step(), any::<bool>()), 1..30)) {
        let mut cluster = Cluster::default();
        let mut nodes = NODES.map(|node| (node, Index::new(node), Kernel::default()));
        let start: Vec<Change> = [Step::Label(0, 0), Step::Label(1, 1)].iter().flat_map(|step| cluster.take(step)).collect();
        let mut waiting = start;
        for (step, is_last_of_batch) in steps {
            waiting.extend(cluster.take(&step));
            if is_last_of_batch {
                for (node, index, kernel) in &mut nodes {
                    index.update(waiting.clone());
                    cluster.check(node, index)?;
                    kernel.apply(&script::change(index.elements()));
                    index.commit();
                    let mut new = Kernel::default();
                    new.apply(&script::rebuild(Hook::Forward, index.elements()));
                    prop_assert_eq!(&*kernel, &new);
                }
                waiting.clear();
            }
        }
        // Nothing remains of what is gone.
        for (_, index, _) in &mut nodes {
            index.update(waiting.clone());
            let pods = cluster.pods.values().map(|pod| Change::Pod(key_of(pod).1, None));
            index.update(pods);
            let elements = index.elements();
            prop_assert!(elements.pods.now().is_empty() && elements.peers.now().is_empty());
            prop_assert!(elements.blocks.now().is_empty() && elements.allowed.now().is_empty());
            prop_assert!(elements.ports.now().is_empty());
        }
    }
}

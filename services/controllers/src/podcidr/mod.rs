//! Node IP address management (IPAM): allocates a pod CIDR of each IP family to each node.

use std::{
    collections::{HashMap, HashSet},
    sync::Arc,
};

use api_client::{Error, Reflector, denied_by::DeniedBy, events::WARNING};
use controller_runtime::{Action, Controller, Key, Watches};
use ipnet::IpNet;
use jiff::Timestamp;
use objects::ip_family::{Cidrs, Family};
use parking_lot::Mutex;
use proto::{Kind, k8s::core::v1::Node};

/// The length of a node's IPv6 network, as in Kubernetes.
const IPV6_PREFIX: u8 = 64;

/// Gives out networks of one length from a larger one.
pub struct PodCidrs {
    network: Cidrs,
    /// The length of those of IPv4.
    prefix: u8,
    refusals: Mutex<HashMap<String, usize>>,
}

impl PodCidrs {
    pub fn new(network: Cidrs, prefix: u8) -> Self {
        Self { network, prefix, refusals: Mutex::default() }
    }
}

#[derive(Clone, Debug)]
pub struct Snapshot {
    pub network: Cidrs,
    pub prefix: u8,
    /// All nodes, by name: what one gets depends on what the others have.
    pub nodes: Vec<Arc<Node>>,
    /// How often the update of a node was refused, by name.
    pub refusals: HashMap<String, usize>,
}

impl Controller for PodCidrs {
    type Snapshot = Snapshot;
    const NAME: &'static str = "podcidr";

    fn watches(&self, watches: Watches) -> Watches {
        // One key for all nodes: two plans at once could give the same network twice.
        let network = self.network;
        watches.map::<Node>(move |caches, node| {
            // Another node may wait for the network of a deleted one.
            let is_deleted = caches.cache::<Node>().get("", &node.meta().name).is_none();
            let matters = is_deleted || missing(node, network).next().is_some();
            matters.then(|| Key::new("", "")).into_iter().collect()
        })
    }

    fn observe(&self, caches: &Reflector, _: &Key, _: Timestamp) -> Option<Snapshot> {
        let (nodes, mut refusals) = (caches.cache::<Node>(), self.refusals.lock());
        refusals.retain(|name, _| nodes.get("", name).is_some());
        Some(Snapshot { network: self.network, prefix: self.prefix, nodes: nodes.list(), refusals: refusals.clone() })
    }

    fn remember(&self, _: &Key, snapshot: &Snapshot, result: Result<(), &Error>) {
        if result
            .is_err_and(|error| error.is_invalid() || error.is_forbidden() || DeniedBy::of(error.status()).is_some())
            && let Some(Action::Update(write)) = plan(snapshot).pop()
        {
            *self.refusals.lock().entry(write.target.name).or_default() += 1;
        }
    }

    fn plan(snapshot: &Snapshot) -> Vec<Action> {
        plan(snapshot)
    }
}

/// The node's own networks.
fn cidrs(node: &Node) -> impl Iterator<Item = IpNet> {
    let spec = node.spec.iter();
    spec.flat_map(|spec| spec.pod_cidrs.iter().chain([&spec.pod_cidr])).filter_map(|cidr| cidr.parse().ok())
}

/// The families of the cluster in which a node has no network. Nodes that were there before the cluster got a second family
/// lack that one.
fn missing(node: &Node, network: Cidrs) -> impl Iterator<Item = IpNet> {
    network.iter().filter(move |all| !cidrs(node).any(|own| Family::of_network(own) == Family::of_network(*all)))
}

/// The lowest free networks for one node that lacks some: the one that has been unchanged for longest.
///
/// An update may arrive late, even from an earlier leader. Its node stays the next one until it changes, and then the update
/// fails. So no other node gets the same network meanwhile. Only a node whose update is refused lets others go first.
pub fn plan(Snapshot { network, prefix, nodes, refusals }: &Snapshot) -> Vec<Action> {
    let exact: HashSet<IpNet> = nodes.iter().flat_map(|node| cidrs(node)).collect();
    let length = |all: IpNet| if all.addr().is_ipv4() { *prefix } else { IPV6_PREFIX };
    let odd: Vec<IpNet> = exact.iter().filter(|net| net.prefix_len() != length(**net)).copied().collect();
    let overlaps = |net: &IpNet| odd.iter().any(|odd| odd.contains(net) || net.contains(odd));
    let is_free = |net: &IpNet| !exact.contains(net) && !overlaps(net);
    let lowest_free = |all: IpNet| all.subnets(length(all)).into_iter().flatten().find(is_free).ok_or(all);
    let free: HashMap<IpNet, Result<IpNet, IpNet>> = network.iter().map(|all| (all, lowest_free(all))).collect();
    let mut needy: Vec<&Arc<Node>> = nodes.iter().filter(|node| !objects::meta::is_deleting(node.meta())).collect();
    needy.retain(|node| missing(node, *network).next().is_some());
    needy.sort_by_cached_key(|node| (refusals.get(&node.meta().name).copied(), objects::meta::revision(node.meta())));
    let mut actions = Vec::new();
    for node in needy {
        match missing(node, *network).map(|all| free[&all]).collect::<Result<Vec<IpNet>, IpNet>>() {
            Ok(given) => {
                actions.push(give(node, &given));
                break;
            }
            Err(all) => {
                let message =
                    format!("Node {} cannot be assigned a pod CIDR: the range {all} is exhausted", node.meta().name);
                actions.push(Action::event(node.as_ref(), WARNING, "CIDRNotAvailable", message));
            }
        }
    }
    actions
}

fn give(node: &Arc<Node>, nets: &[IpNet]) -> Action {
    let mut given = Node::clone(node);
    let spec = given.spec.get_or_insert_default();
    let texts: Vec<String> = nets.iter().map(IpNet::to_string).collect();
    if spec.pod_cidr.is_empty() {
        spec.pod_cidr.clone_from(&texts[0]);
    } else if spec.pod_cidrs.is_empty() {
        spec.pod_cidrs.push(spec.pod_cidr.clone());
    }
    spec.pod_cidrs.extend(texts.iter().cloned());
    Action::update(&given).remark(texts.join(","))
}

#[cfg(test)]
mod tests {
    use expect_test::expect;
    use proptest::prelude::*;

    use super::*;
    use crate::testing::{FakeObjects, acting, check, named, settles};

    fn node(name: &str, cidr: &str) -> Node {
        let mut node: Node = named(name);
        let spec = node.spec.get_or_insert_default();
        spec.pod_cidr = cidr.into();
        spec.pod_cidrs = if cidr.is_empty() { vec![] } else { vec![cidr.into()] };
        node
    }

    fn snapshot(network: &str, nodes: impl IntoIterator<Item = Node>) -> Snapshot {
        Snapshot {
            network: network.parse().unwrap(),
            prefix: 24,
            nodes: nodes.into_iter().map(Arc::new).collect(),
            refusals: HashMap::new(),
        }
    }

    #[test]
    fn the_node_that_is_unchanged_for_longest_gets_the_lowest_free_network() {
        let mut nodes = [node("a", "10.244.1.0/24"), node("b", ""), node("c", "10.244.0.0/24"), node("d", "")];
        nodes[1].meta_mut().resource_version = "8".into();
        check(plan(&snapshot("10.244.0.0/16", nodes)), expect!["update node/d 10.244.2.0/24\n"]);
    }

    #[test]
    fn a_node_whose_update_is_refused_lets_others_go_first() {
        let mut snapshot = snapshot("10.244.0.0/16", [node("a", ""), node("b", "")]);
        let controller = PodCidrs::new(snapshot.network, snapshot.prefix);
        for (code, next) in [(504, "a"), (403, "b"), (403, "a")] {
            let error = Error::from_status(api_client::error::failure(code, "", ""));
            controller.remember(&Key::default(), &snapshot, Err(&error));
            snapshot.refusals = controller.refusals.lock().clone();
            assert_eq!(plan(&snapshot)[0].to_string(), format!("update node/{next} 10.244.0.0/24"));
        }
    }

    #[test]
    fn nodes_get_a_network_of_each_family_also_when_the_second_comes_later() {
        let both = snapshot("10.244.0.0/16,fd00:10:244::/56", [node("a", "10.244.7.0/24"), node("b", "")]);
        let mut fake_objects = FakeObjects::default().with([node("a", "10.244.7.0/24"), node("b", "")]);
        check(
            plan(&both),
            expect![[r#"
            update node/a fd00:10:244::/64
        "#]],
        );
        settles(
            &mut fake_objects,
            2,
            |fake_objects| plan(&Snapshot { nodes: fake_objects.list(), ..both.clone() }),
            &[acting::<Node>],
        );
        let second = fake_objects.get::<Node>("b").unwrap().spec.clone().unwrap();
        assert_eq!(second.pod_cidrs, ["10.244.0.0/24", "fd00:10:244:1::/64"]);
        let spec = fake_objects.get::<Node>("a").unwrap().spec.clone().unwrap();
        assert_eq!(
            (spec.pod_cidr.as_str(), spec.pod_cidrs.join(" ")),
            ("10.244.7.0/24", "10.244.7.0/24 fd00:10:244::/64".into())
        );
    }

    #[test]
    fn a_network_given_by_hand_is_not_given_again_in_parts() {
        let nodes = [node("a", "10.244.0.0/23"), node("b", "")];
        check(
            plan(&snapshot("10.244.0.0/16", nodes)),
            expect![[r#"
            update node/b 10.244.2.0/24
        "#]],
        );
    }

    #[test]
    fn a_full_network_is_told() {
        let nodes = [node("a", "10.244.0.0/24"), node("b", "")];
        check(
            plan(&snapshot("10.244.0.0/24", nodes)),
            expect![[r#"
            event node/b Warning CIDRNotAvailable: Node b cannot be assigned a pod CIDR: the range 10.244.0.0/24 is exhausted
        "#]],
        );
    }

    proptest! {
        #[test]
        fn no_two_nodes_get_the_same_network(taken in proptest::collection::vec(proptest::option::of(0u8..40), 1..40)) {
            let nodes = taken.into_iter().enumerate().map(|(at, third)| {
                let cidr = third.map(|third| format!("10.244.{third}.0/24")).unwrap_or_default();
                // What users gave twice stays theirs.
                node(&format!("n{at:02}"), &cidr)
            });
            let mut fake_objects = FakeObjects::default().with(nodes);
            let before: usize = fake_objects.list::<Node>().iter().filter(|it| !it.spec.as_ref().unwrap().pod_cidr.is_empty()).count();
            let distinct = |fake_objects: &FakeObjects| {
                fake_objects.list::<Node>().iter().map(|it| it.spec.clone().unwrap().pod_cidr).collect::<HashSet<_>>()
            };
            let given: HashSet<String> = distinct(&fake_objects).into_iter().filter(|cidr| !cidr.is_empty()).collect();
            let observe = |fake_objects: &FakeObjects| Snapshot { nodes: fake_objects.list(), ..snapshot("10.244.0.0/16", []) };
            settles(&mut fake_objects, 40, |fake_objects| plan(&observe(fake_objects)), &[acting::<Node>]);
            let count = fake_objects.list::<Node>().len();
            prop_assert_eq!(distinct(&fake_objects).len(), given.len() + count - before);
        }
    }
}

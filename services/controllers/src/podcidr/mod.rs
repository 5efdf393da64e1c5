//! Node IP address management (IPAM): allocates a pod CIDR of each IP family to each node.

mod allocations;

use std::{
    collections::{BTreeMap, HashMap},
    sync::Arc,
};

use api_client::{Error, Reflector, denied_by::DeniedBy, events::NORMAL};
use controller_runtime::{Action, Controller, Key, Watches};
use ipnet::IpNet;
use jiff::Timestamp;
use objects::ip_family::{Cidrs, Family};
use parking_lot::Mutex;
use proto::{Kind, k8s::core::v1::Node};

use self::allocations::{Allocations, cidrs};

/// Nodes that are updated by one plan.
const BATCH_SIZE: usize = 64;
/// The length of a node's IPv6 network, as in Kubernetes.
const IPV6_PREFIX: u8 = 64;

/// Gives out networks of one length from a larger one.
pub struct PodCidrs {
    network: Cidrs,
    /// The length of those of IPv4.
    prefix: u8,
    batch_size: usize,
    history: Mutex<History>,
}

#[derive(Default)]
struct History {
    /// How often each waiting node was in a plan that had an update rejected.
    rejections: HashMap<String, usize>,
    /// Nodes up to this revision have had their event about an exhausted range.
    reported_revision: u64,
}

#[derive(Clone, Debug, Default)]
pub struct Snapshot {
    /// The lowest free CIDRs of each range.
    pub free: BTreeMap<IpNet, Vec<IpNet>>,
    /// The nodes that are next, each with the ranges in which it lacks a CIDR.
    pub waiting: Vec<(Arc<Node>, Vec<IpNet>)>,
    /// Nodes that wait for an exhausted range and have not been reported.
    pub blocked: Vec<(Arc<Node>, IpNet)>,
}

impl PodCidrs {
    /// Without fencing an update may arrive late, so each plan serves only the node that has been unchanged for longest. That node
    /// stays first until it changes, which makes the late update fail, so no other node gets the same CIDR.
    pub fn new(network: Cidrs, prefix: u8, is_fenced: bool) -> Self {
        Self { network, prefix, batch_size: if is_fenced { BATCH_SIZE } else { 1 }, history: Mutex::default() }
    }

    fn snapshot(&self, allocations: &Allocations, node: &dyn Fn(&str) -> Option<Arc<Node>>) -> Snapshot {
        let (mut history, mut snapshot, mut next) =
            (self.history.lock(), Snapshot::default(), Vec::<&(u64, Arc<str>)>::new());
        history.rejections.retain(|name, _| node(name).is_some_and(|it| missing(&it, self.network).next().is_some()));
        for range in self.network.iter() {
            let prefix = if range.addr().is_ipv4() { self.prefix } else { IPV6_PREFIX };
            snapshot.free.insert(range, allocations.free(range, prefix).take(self.batch_size).collect());
        }
        for (families, nodes) in &allocations.by_families {
            let needed: Vec<_> =
                self.network.iter().filter(|it| !families.contains(&Family::of_network(*it))).collect();
            if let Some(range) = needed.iter().find(|range| snapshot.free[*range].is_empty()) {
                let unreported = nodes.iter().rev().take_while(|(revision, _)| *revision > history.reported_revision);
                snapshot.blocked.extend(unreported.filter_map(|(_, name)| Some((node(name)?, *range))));
            } else if !needed.is_empty() {
                next.extend(nodes.iter().take(self.batch_size + history.rejections.len()));
            }
        }
        // A node whose update is rejected lets others go first.
        next.sort_by_key(|(revision, name)| (history.rejections.get(&**name), *revision, name.clone()));
        for node in next.iter().take(self.batch_size).filter_map(|(_, name)| node(name)) {
            let ranges = missing(&node, self.network).collect();
            snapshot.waiting.push((node, ranges));
        }
        snapshot
    }
}

impl Controller for PodCidrs {
    type Snapshot = Snapshot;
    const NAME: &'static str = "podcidr";

    fn watches(&self, watches: Watches) -> Watches {
        // One key for all nodes: two plans at once could give the same network twice.
        let network = self.network;
        watches.aggregate::<Node, Allocations>().on::<Node>(move |_, before, after| {
            // Another node may wait for the network of a deleted one.
            let is_settled = before.zip(after).is_some_and(|(before, after)| {
                cidrs(before).eq(cidrs(after)) && missing(after, network).next().is_none()
            });
            if is_settled { Vec::new() } else { vec![Key::default()] }
        })
    }

    fn observe(&self, caches: &Reflector, _: &Key, _: Timestamp) -> Option<Snapshot> {
        let nodes = caches.cache::<Node>();
        Some(caches.aggregate(|allocations: &Allocations| self.snapshot(allocations, &|name| nodes.get("", name))))
    }

    fn remember(&self, _: &Key, snapshot: &Snapshot, result: Result<(), &Error>) {
        let mut history = self.history.lock();
        let reported = snapshot.blocked.iter().map(|(node, _)| objects::meta::revision(node.meta()));
        history.reported_revision = reported.fold(history.reported_revision, u64::max);
        if result
            .is_err_and(|error| error.is_invalid() || error.is_forbidden() || DeniedBy::of(error.status()).is_some())
        {
            for action in plan(snapshot) {
                if let Action::Update(write) = action {
                    *history.rejections.entry(write.target.name).or_default() += 1;
                }
            }
        }
    }

    fn plan(snapshot: &Snapshot) -> Vec<Action> {
        plan(snapshot)
    }
}

/// The families of the cluster in which a node has no network. Nodes that were there before the cluster got a second family
/// lack that one.
fn missing(node: &Node, network: Cidrs) -> impl Iterator<Item = IpNet> {
    network.iter().filter(move |all| !cidrs(node).any(|own| Family::of_network(own) == Family::of_network(*all)))
}

/// Assigns the lowest free CIDRs to the waiting nodes, in order.
pub fn plan(Snapshot { free, waiting, blocked }: &Snapshot) -> Vec<Action> {
    let mut free: BTreeMap<_, _> = free.iter().map(|(range, cidrs)| (*range, cidrs.iter().copied())).collect();
    let mut actions = Vec::new();
    for (node, range) in blocked {
        let message =
            format!("Node {} cannot be assigned a pod CIDR: the range {range} is exhausted", node.meta().name);
        actions.push(Action::event(node.as_ref(), NORMAL, "CIDRNotAvailable", message));
    }
    for (node, ranges) in waiting {
        let given: Option<Vec<IpNet>> = ranges.iter().map(|range| free.get_mut(range)?.next()).collect();
        actions.extend(given.map(|given| give(node, &given)));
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
    let failed = ("CIDRAssignmentFailed", "Failed to assign a pod CIDR to node {name}: {error}");
    Action::update(&given).remark(texts.join(",")).with_failure_event(&given, failed)
}

#[cfg(test)]
mod tests {
    use std::collections::HashSet;

    use api_client::{Aggregate, ObjectName};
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

    fn observe(controller: &PodCidrs, objects: &FakeObjects) -> Snapshot {
        let mut allocations = Allocations::default();
        for node in objects.list::<Node>() {
            allocations.update(&ObjectName::new("", &node.meta().name), None, Allocations::summarize(&node));
        }
        controller.snapshot(&allocations, &|name| objects.get(name))
    }

    fn unfenced(network: &str) -> PodCidrs {
        PodCidrs::new(network.parse().unwrap(), 24, false)
    }

    fn snapshot(network: &str, nodes: impl IntoIterator<Item = Node>) -> Snapshot {
        observe(&unfenced(network), &FakeObjects::default().with(nodes))
    }

    #[test]
    fn the_node_that_is_unchanged_for_longest_gets_the_lowest_free_network() {
        let mut nodes = [node("a", "10.244.1.0/24"), node("b", ""), node("c", "10.244.0.0/24"), node("d", "")];
        nodes[1].meta_mut().resource_version = "8".into();
        check(plan(&snapshot("10.244.0.0/16", nodes)), expect!["update node/d 10.244.2.0/24\n"]);
    }

    #[test]
    fn a_node_whose_update_is_refused_lets_others_go_first() {
        let objects = FakeObjects::default().with([node("a", ""), node("b", "")]);
        let controller = unfenced("10.244.0.0/16");
        let mut snapshot = observe(&controller, &objects);
        for (code, next) in [(504, "a"), (403, "b"), (403, "a")] {
            let error = Error::from_status(api_client::error::failure(code, "", ""));
            controller.remember(&Key::default(), &snapshot, Err(&error));
            snapshot = observe(&controller, &objects);
            assert_eq!(plan(&snapshot)[0].to_string(), format!("update node/{next} 10.244.0.0/24"));
        }
    }

    #[test]
    fn nodes_get_a_network_of_each_family_also_when_the_second_comes_later() {
        let both = unfenced("10.244.0.0/16,fd00:10:244::/56");
        let mut fake_objects = FakeObjects::default().with([node("a", "10.244.7.0/24"), node("b", "")]);
        check(
            plan(&observe(&both, &fake_objects)),
            expect![[r#"
            update node/a fd00:10:244::/64
        "#]],
        );
        settles(&mut fake_objects, 2, |fake_objects| plan(&observe(&both, fake_objects)), &[acting::<Node>]);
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
            event node/b Normal CIDRNotAvailable: Node b cannot be assigned a pod CIDR: the range 10.244.0.0/24 is exhausted
        "#]],
        );
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(64))]

        #[test]
        fn free_cidrs_equal_a_recount(changes in proptest::collection::vec((0u8..12, proptest::option::of((0u8..40, any::<u8>(), 21u8..27))), 1..40)) {
            let range: IpNet = "10.244.16.0/20".parse().unwrap();
            let (mut allocations, mut nodes) = (Allocations::default(), BTreeMap::<String, Option<Node>>::new());
            for (number, cidr) in changes {
                let name = format!("n{number}");
                let after = cidr.map(|(third, fourth, prefix)| node(&name, &format!("10.244.{third}.{fourth}/{prefix}")));
                let before = nodes.insert(name.clone(), after.clone()).flatten();
                let [before, after] = [before, after].map(|node| Allocations::summarize(&node?));
                allocations.update(&ObjectName::new("", &name), before, after);
                let taken: Vec<IpNet> = nodes.values().flatten().flat_map(cidrs).collect();
                let free = range.subnets(24).unwrap().filter(|net| !taken.iter().any(|it| it.contains(net) || net.contains(it)));
                prop_assert_eq!(allocations.free(range, 24).collect::<Vec<_>>(), free.collect::<Vec<_>>());
                prop_assert_eq!(allocations.by_families.values().flatten().count(), nodes.values().flatten().count());
            }
        }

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
            let fenced = PodCidrs::new("10.244.0.0/16".parse().unwrap(), 24, true);
            settles(&mut fake_objects, 1, |fake_objects| plan(&observe(&fenced, fake_objects)), &[acting::<Node>]);
            let count = fake_objects.list::<Node>().len();
            prop_assert_eq!(distinct(&fake_objects).len(), given.len() + count - before);
        }
    }
}

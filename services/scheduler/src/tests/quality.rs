//! Placements are as good as those of a plain scheduler that looks at all nodes for each pod.

use proto::{
    Kind,
    k8s::core::v1::{ContainerPort, Node, Pod},
};

use super::reference::Reference;
use crate::{
    cache::ClusterCache,
    queue::Queue,
    requirements::PodRequirements,
    schedule::{Decision, FEASIBLE_MAX_DEFAULT, NodeSample, schedule},
    testing::{HOST, PodBuilder, ZONE, node, pod, spread, term},
};

const NODES: u64 = 20;
const PODS: u64 = 100;
const CLUSTERS: u64 = 6;

/// The numbers of a seed: always the same.
struct Numbers(u64);

impl Numbers {
    fn below(&mut self, limit: u64) -> u64 {
        self.0 = self.0.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        (self.0 >> 33) % limit
    }
}

/// Every tenth one is tainted.
fn nodes() -> Vec<Node> {
    let build = |at: u64| {
        let node = node(&format!("n{at}")).zone(&(at % 3).to_string());
        if at % 10 == 9 { node.taint("team", "a", "NoSchedule").build() } else { node.build() }
    };
    (0..NODES).map(build).collect()
}

fn any_pod(numbers: &mut Numbers, at: u64) -> PodBuilder {
    let cpu = format!("{}m", 100 * (1 + numbers.below(12)));
    let (priority, kind) = (numbers.below(3) as i32, numbers.below(10));
    let memory = format!("{}Mi", 128 * (1 + numbers.below(16)));
    let pod = pod(&format!("p{at}")).requests(&[("cpu", &cpu), ("memory", &memory)]).priority(priority);
    match kind {
        0 => pod.labels("app=db").apart(term(HOST, "app=db")),
        1 | 2 => pod.labels("app=web").spread(spread(ZONE, 2, "app=web")),
        3 => pod.near(term(ZONE, "app=db")),
        // In the same container: a further one would count in the scores with default requests, which loads do not show.
        4 => {
            pod.spec(|spec| spec.containers[0].ports.push(ContainerPort { host_port: 80, ..ContainerPort::default() }))
        }
        5..=7 => pod.tolerates("team", "Exists", "", ""),
        _ => pod,
    }
}

fn empty_cluster() -> Reference {
    let nodes = nodes().into_iter().map(|node| (node.meta().name.clone(), node)).collect();
    Reference { nodes, ..Reference::default() }
}

/// Takes the pods in the order of the queue, and the best of so many feasible nodes for each.
fn by_the_scheduler(pods: &[Pod], feasible_max: usize) -> Reference {
    let (mut cache, mut queue, mut cluster) = (ClusterCache::default(), Queue::default(), empty_cluster());
    for node in nodes() {
        cache.observe_node(&node);
    }
    for pod in pods {
        queue.add_or_update(cache.share_template(PodRequirements::of(pod)));
    }
    let mut start = 0;
    while let Some(requirements) = queue.pop() {
        let pod = pods.iter().find(|pod| pod.meta().name.as_str() == &*requirements.key.name).unwrap();
        if let Decision::Bind { node, examined } = schedule(&cache, &requirements, NodeSample { start, feasible_max }) {
            assert!(cluster.allows(pod, &cluster.nodes[&*node]), "{node} does not fit {pod:?}");
            start = (start + examined + 1) % cache.nodes().len();
            cache.assume(&requirements, &node);
            cluster.pods.insert(pod.meta().name.clone(), (pod.clone(), node.to_string()));
        }
    }
    cluster
}

/// Takes the pods by priority, and the emptiest of all feasible nodes for each.
fn by_the_reference(pods: &[Pod]) -> Reference {
    let (mut pods, mut cluster) = (pods.to_vec(), empty_cluster());
    pods.sort_by_key(|pod| std::cmp::Reverse(objects::pod::spec(pod).priority));
    for pod in pods {
        let emptiest = cluster.feasible(&pod).into_iter().min_by_key(|name| cluster.load(name));
        if let Some(node) = emptiest {
            cluster.pods.insert(pod.meta().name.clone(), (pod, node));
        }
    }
    cluster
}

/// What a scheduler made of the pods, summed up over all clusters.
#[derive(Debug, Default)]
struct ScheduleQuality {
    placed: usize,
    /// Those of the highest priority.
    important: usize,
    /// The difference between the loads of the fullest and the emptiest node.
    imbalance: i64,
}

fn quality(place: impl Fn(&[Pod]) -> Reference) -> ScheduleQuality {
    let mut total = ScheduleQuality::default();
    for seed in 0..CLUSTERS {
        let mut numbers = Numbers(seed);
        let pods: Vec<Pod> = (0..PODS).map(|at| any_pod(&mut numbers, at).build()).collect();
        let cluster = place(&pods);
        let loads: Vec<i64> = cluster.nodes.keys().map(|name| cluster.load(name)).collect();
        total.placed += cluster.pods.len();
        total.important += cluster.pods.values().filter(|(pod, _)| objects::pod::spec(pod).priority == Some(2)).count();
        total.imbalance += loads.iter().max().unwrap() - loads.iter().min().unwrap();
    }
    total
}

#[test]
fn as_many_pods_are_placed_and_as_evenly_as_by_looking_at_all_nodes() {
    let plain = quality(by_the_reference);
    println!("{CLUSTERS} clusters, the reference: {plain:?}");
    // The points of imbalance that a cluster may have more. A quarter of the nodes often lacks the emptiest one.
    for (feasible_max, points) in [(FEASIBLE_MAX_DEFAULT, 0), (NODES as usize / 4, 10)] {
        let ours = quality(|pods| by_the_scheduler(pods, feasible_max));
        println!("{CLUSTERS} clusters, the best of {feasible_max} nodes: {ours:?}");
        assert!(ours.placed >= plain.placed, "{ours:?}, the reference {plain:?}");
        assert!(ours.important >= plain.important, "{ours:?}, the reference {plain:?}");
        assert!(ours.imbalance <= plain.imbalance + points * CLUSTERS as i64, "{ours:?}, the reference {plain:?}");
    }
}

use expect_test::{Expect, expect};
use proptest::prelude::*;
use proto::k8s::core::v1::{
    Affinity, NodeAffinity, NodeSelector, NodeSelectorRequirement, NodeSelectorTerm, PreferredSchedulingTerm,
};

use super::*;
use crate::{
    requirements::PodRequirements,
    resources::CpuMemory,
    testing::{NodeBuilder, PodBuilder, cache, decide, node, pod, schedule_all, with_pods},
};

fn check(nodes: impl IntoIterator<Item = NodeBuilder>, pod: PodBuilder, expected: Expect) {
    expected.assert_eq(&decide(&cache(nodes), pod));
}

fn term(key: &str, operator: &str, values: &[&str]) -> NodeSelectorTerm {
    let requirement = NodeSelectorRequirement {
        key: key.to_owned(),
        operator: operator.to_owned(),
        values: values.iter().map(|value| value.to_string()).collect(),
    };
    NodeSelectorTerm { match_expressions: vec![requirement], ..NodeSelectorTerm::default() }
}

fn required(pod: PodBuilder, terms: Vec<NodeSelectorTerm>) -> PodBuilder {
    let affinity = NodeAffinity {
        required_during_scheduling_ignored_during_execution: Some(NodeSelector { node_selector_terms: terms }),
        ..NodeAffinity::default()
    };
    pod.spec(|spec| spec.affinity = Some(Affinity { node_affinity: Some(affinity), ..Affinity::default() }))
}

#[test]
fn without_nodes_the_message_says_so() {
    check([], pod("a"), expect!["no nodes available to schedule pods"]);
}

#[test]
fn reasons_are_counted_per_node() {
    let nodes = [
        node("n1").allocatable(&[("cpu", "1"), ("memory", "1Gi"), ("pods", "10")]),
        node("n2").taint("k", "v", "NoSchedule"),
        node("n3").taint("k", "v", "NoExecute"),
    ];
    check(
        nodes,
        pod("a").requests(&[("cpu", "2")]),
        expect!["0/3 nodes are available: 1 Insufficient cpu, 2 node(s) had untolerated taint {k: v}."],
    );
}

#[test]
fn every_insufficient_resource_of_a_node_is_named() {
    check(
        [node("n1")],
        pod("a").requests(&[("cpu", "5"), ("memory", "9Gi"), ("example.com/gpu", "1")]),
        expect!["0/1 nodes are available: 1 Insufficient cpu, 1 Insufficient example.com/gpu, 1 Insufficient memory."],
    );
}

#[test]
fn assumed_pods_count_towards_their_node() {
    let mut cache = cache([node("n1")]);
    let nodes = schedule_all(&mut cache, (0..5).map(|n| pod(&format!("p{n}")).requests(&[("cpu", "1")])));
    assert_eq!(nodes, ["n1", "n1", "n1", "n1", "-"]);
}

#[test]
fn forgetting_an_assumed_pod_frees_its_node() {
    let mut cache = cache([node("n1")]);
    let large = pod("large").requests(&[("cpu", "4")]).requirements();
    cache.assume(&large, "n1");
    assert_eq!(decide(&cache, pod("a").requests(&[("cpu", "1")])), "0/1 nodes are available: 1 Insufficient cpu.");
    assert_eq!(cache.forget(&large.key, &large.uid).as_deref(), Some("n1"));
    assert_eq!(decide(&cache, pod("a").requests(&[("cpu", "1")])), "bind n1");
}

#[test]
fn a_pod_bound_in_the_api_is_not_forgotten() {
    let mut cache = cache([node("n1")]);
    let large = pod("large").requests(&[("cpu", "4")]).requirements();
    cache.assume(&large, "n1");
    cache.observe_assigned_pod(&large, "n1");
    assert_eq!(cache.forget(&large.key, &large.uid), None);
    assert_eq!(cache.node("n1").unwrap().allocated.pods.len(), 1);
}

#[test]
fn pods_on_a_node_that_is_added_later_count() {
    let mut cache = cache([]);
    cache.observe_assigned_pod(&pod("early").requests(&[("cpu", "4")]).requirements(), "n1");
    cache.observe_node(&node("n1").build());
    assert_eq!(decide(&cache, pod("a").requests(&[("cpu", "1")])), "0/1 nodes are available: 1 Insufficient cpu.");
}

#[test]
fn the_number_of_pods_is_bounded() {
    let mut cache = cache([node("n1").allocatable(&[("cpu", "4"), ("memory", "8Gi"), ("pods", "1")])]);
    assert_eq!(schedule_all(&mut cache, [pod("a"), pod("b")]), ["n1", "-"]);
    assert_eq!(decide(&cache, pod("b")), "0/1 nodes are available: 1 Too many pods.");
}

#[test]
fn an_init_container_counts_only_where_it_is_the_largest() {
    let requirements = pod("a")
        .init_container(None, &[("cpu", "3")])
        .init_container(None, &[("cpu", "1")])
        .requests(&[("cpu", "2")])
        .requirements();
    assert_eq!(requirements.requests.cpu_milli, 3000);
}

#[test]
fn a_sidecar_counts_beside_the_containers_and_the_init_containers_after_it() {
    let sidecar = || pod("a").init_container(Some("Always"), &[("cpu", "1")]);
    assert_eq!(sidecar().requests(&[("cpu", "2")]).requirements().requests.cpu_milli, 3000);
    assert_eq!(
        sidecar().init_container(None, &[("cpu", "4")]).requests(&[("cpu", "2")]).requirements().requests.cpu_milli,
        5000
    );
}

#[test]
fn overhead_comes_on_top() {
    let overhead = crate::testing::quantities(&[("cpu", "250m"), ("memory", "64Mi")]);
    let requirements = pod("a").requests(&[("cpu", "1")]).spec(|spec| spec.overhead = overhead).requirements();
    assert_eq!((requirements.requests.cpu_milli, requirements.requests.memory_bytes), (1250, 64 << 20));
}

#[test]
fn a_pod_with_an_absurd_request_leaves_the_sums_of_its_node_as_they_were() {
    let mut cache = with_pods(cache([node("n1")]), [("n1", pod("a").requests(&[("memory", "6Gi")]))]);
    let absurd = pod("absurd").requests(&[("memory", &i64::MAX.to_string())]).info();
    cache.observe_assigned_pod(&absurd, "n1");
    cache.remove_pod(&absurd.key);
    assert_eq!(
        decide(&cache, pod("b").requests(&[("memory", "4Gi")])),
        "0/1 nodes are available: 1 Insufficient memory."
    );
    assert_eq!(decide(&cache, pod("b").requests(&[("memory", "2Gi")])), "bind n1");
}

#[test]
fn a_cordoned_node_is_unschedulable() {
    check([node("n1").cordoned()], pod("a"), expect!["0/1 nodes are available: 1 node(s) were unschedulable."]);
}

#[test]
fn a_cordoned_node_accepts_pods_that_tolerate_it() {
    let tolerant = pod("a").tolerates("node.kubernetes.io/unschedulable", "Exists", "", "NoSchedule");
    check([node("n1").cordoned()], tolerant, expect!["bind n1"]);
}

#[test]
fn a_toleration_matches_by_key_value_and_effect() {
    let nodes = || [node("n1").taint("k", "v", "NoSchedule")];
    let unfit = "0/1 nodes are available: 1 node(s) had untolerated taint {k: v}.";
    for (key, operator, value, effect, expected) in [
        ("k", "Equal", "v", "NoSchedule", "bind n1"),
        ("k", "", "v", "", "bind n1"),
        ("k", "Exists", "", "", "bind n1"),
        ("", "Exists", "", "", "bind n1"),
        ("k", "Equal", "w", "NoSchedule", unfit),
        ("k", "Exists", "", "NoExecute", unfit),
        ("j", "Exists", "", "", unfit),
        ("", "Equal", "v", "", unfit),
    ] {
        let decision = decide(&cache(nodes()), pod("a").tolerates(key, operator, value, effect));
        assert_eq!(decision, expected, "{key:?} {operator:?} {value:?} {effect:?}");
    }
}

#[test]
fn a_prefer_no_schedule_taint_lowers_the_score_only() {
    let tainted = || node("n1").taint("k", "v", "PreferNoSchedule");
    check([tainted()], pod("a"), expect!["bind n1"]);
    check([tainted(), node("n2")], pod("a"), expect!["bind n2"]);
}

#[test]
fn a_node_selector_must_match_every_label() {
    let nodes = || [node("n1").label("disk", "ssd"), node("n2").label("disk", "ssd").label("zone", "a")];
    check(nodes(), pod("a").node_selector("disk", "ssd").node_selector("zone", "a"), expect!["bind n2"]);
    check(
        nodes(),
        pod("a").node_selector("disk", "hdd"),
        expect!["0/2 nodes are available: 2 node(s) didn't match Pod's node affinity/selector."],
    );
}

#[test]
fn required_affinity_supports_every_operator() {
    let nodes = || [node("n1").label("disk", "ssd").label("cores", "8")];
    let unfit = "0/1 nodes are available: 1 node(s) didn't match Pod's node affinity/selector.";
    for (key, operator, values, expected) in [
        ("disk", "In", &["hdd", "ssd"][..], "bind n1"),
        ("disk", "In", &["hdd"], unfit),
        ("disk", "NotIn", &["hdd"], "bind n1"),
        ("absent", "NotIn", &["hdd"], "bind n1"),
        ("disk", "NotIn", &["ssd"], unfit),
        ("disk", "Exists", &[], "bind n1"),
        ("absent", "Exists", &[], unfit),
        ("absent", "DoesNotExist", &[], "bind n1"),
        ("disk", "DoesNotExist", &[], unfit),
        ("cores", "Gt", &["7"], "bind n1"),
        ("cores", "Gt", &["8"], unfit),
        ("cores", "Lt", &["9"], "bind n1"),
        ("disk", "Lt", &["9"], unfit),
        ("disk", "Resembles", &["ssd"], unfit),
    ] {
        let decision = decide(&cache(nodes()), required(pod("a"), vec![term(key, operator, values)]));
        assert_eq!(decision, expected, "{key} {operator} {values:?}");
    }
}

#[test]
fn one_of_several_affinity_terms_is_enough_and_an_empty_term_matches_nothing() {
    let nodes = || [node("n1").label("disk", "ssd")];
    let no_match = expect!["0/1 nodes are available: 1 node(s) didn't match Pod's node affinity/selector."];
    check(nodes(), required(pod("a"), vec![NodeSelectorTerm::default()]), no_match);
    check(
        nodes(),
        required(pod("a"), vec![NodeSelectorTerm::default(), term("disk", "Exists", &[])]),
        expect!["bind n1"],
    );
}

#[test]
fn node_affinity_can_select_a_node_by_name() {
    let mut by_name = term("metadata.name", "In", &["n2"]);
    by_name.match_fields = std::mem::take(&mut by_name.match_expressions);
    check([node("n1"), node("n2")], required(pod("a"), vec![by_name]), expect!["bind n2"]);
}

#[test]
fn preferred_affinity_affects_the_score_only() {
    let preferring = |value: &str| {
        let preferred = PreferredSchedulingTerm { weight: 50, preference: Some(term("disk", "In", &[value])) };
        let affinity = NodeAffinity {
            preferred_during_scheduling_ignored_during_execution: vec![preferred],
            ..NodeAffinity::default()
        };
        pod("a").spec(|spec| spec.affinity = Some(Affinity { node_affinity: Some(affinity), ..Affinity::default() }))
    };
    let nodes = || [node("n1"), node("n2").label("disk", "ssd")];
    check(nodes(), preferring("ssd"), expect!["bind n2"]);
    check(nodes(), preferring("none"), expect!["bind n1"]);
}

#[test]
fn a_host_port_is_used_by_one_pod_of_a_node() {
    let mut cache = cache([node("n1"), node("n2")]);
    let nodes = schedule_all(&mut cache, ["a", "b", "c"].map(|name| pod(name).host_port(80, "")));
    assert_eq!(nodes, ["n1", "n2", "-"]);
    let no_ports = "0/2 nodes are available: 2 node(s) didn't have free ports for the requested pod ports.";
    assert_eq!(decide(&cache, pod("d").host_port(80, "10.0.0.1")), no_ports);
    assert_eq!(decide(&cache, pod("d").host_port(81, "")), "bind n1");
}

#[test]
fn host_ports_on_different_addresses_do_not_conflict() {
    let mut cache = cache([node("n1")]);
    let nodes = schedule_all(&mut cache, [pod("a").host_port(80, "10.0.0.1"), pod("b").host_port(80, "10.0.0.2")]);
    assert_eq!(nodes, ["n1", "n1"]);
}

#[test]
fn extended_resources_and_huge_pages_are_counted_like_others() {
    let gpus = node("n1").allocatable(&[("pods", "9"), ("example.com/gpu", "2"), ("hugepages-2Mi", "4Mi")]);
    let mut cache = cache([gpus]);
    let one = |name: &str| pod(name).requests(&[("example.com/gpu", "1"), ("hugepages-2Mi", "1Mi")]);
    assert_eq!(schedule_all(&mut cache, ["a", "b", "c"].map(one)), ["n1", "n1", "-"]);
    assert_eq!(decide(&cache, one("c")), "0/1 nodes are available: 1 Insufficient example.com/gpu.");
}

#[test]
fn requests_of_the_whole_pod_replace_those_of_its_containers() {
    let whole = proto::k8s::core::v1::ResourceRequirements {
        requests: crate::testing::quantities(&[("cpu", "3"), ("hugepages-2Mi", "2Mi")]),
        ..Default::default()
    };
    let pod = pod("a").requests(&[("cpu", "1"), ("memory", "1Gi")]).spec(|spec| spec.resources = Some(whole));
    let requests = pod.info().requests.clone();
    assert_eq!(
        (requests.cpu_milli, requests.memory_bytes, requests.extended["hugepages-2Mi"]),
        (3000, 1 << 30, 2 << 20)
    );
}

#[test]
fn of_equal_nodes_the_one_with_the_image_is_preferred() {
    let image = || pod("a").spec(|spec| spec.containers.push(container("registry:5000/db")));
    let nodes = || [node("n1"), node("n2").image("registry:5000/db:latest", 800 << 20)];
    check(nodes(), image(), expect!["bind n2"]);
    // A small image is pulled faster than it is worth to crowd a node for it.
    check([node("n1"), node("n2").image("registry:5000/db:latest", 9 << 20)], image(), expect!["bind n1"]);
}

fn container(image: &str) -> proto::k8s::core::v1::Container {
    proto::k8s::core::v1::Container { image: image.to_owned(), ..Default::default() }
}

#[test]
fn a_nominated_node_is_kept_for_its_pod_and_for_higher_priorities() {
    let mut cache = cache([node("n1")]);
    let waiting = pod("waiting").priority(5).requests(&[("cpu", "3")]);
    cache.nominations.nominate(&waiting.info(), "n1");
    let large = |priority| pod("large").priority(priority).requests(&[("cpu", "2")]);
    assert_eq!(decide(&cache, large(5)), "0/1 nodes are available: 1 Insufficient cpu.");
    assert_eq!(decide(&cache, large(6)), "bind n1");
    assert_eq!(decide(&cache, pod("small").requests(&[("cpu", "1")])), "bind n1");
    assert_eq!(decide(&cache, pod("waiting").priority(5).requests(&[("cpu", "3")])), "bind n1");
}

#[test]
fn a_nominated_pod_goes_to_its_node_though_others_are_better() {
    let mut cache = with_pods(cache([node("n1"), node("n2")]), [("n2", pod("b").requests(&[("cpu", "2")]))]);
    assert_eq!(decide(&cache, pod("a")), "bind n1");
    cache.nominations.nominate(&pod("a").info(), "n2");
    assert_eq!(decide(&cache, pod("a")), "bind n2");
}

#[test]
fn equal_pods_spread_evenly() {
    let mut cache = cache(["n1", "n2", "n3"].map(node));
    let mut nodes = schedule_all(&mut cache, (0..30).map(|n| pod(&format!("p{n}")).requests(&[("cpu", "100m")])));
    nodes.sort();
    let counts = ["n1", "n2", "n3"].map(|name| nodes.iter().filter(|node| *node == name).count());
    assert_eq!(counts, [10, 10, 10]);
}

#[test]
fn at_equal_requests_a_busy_node_gets_fewer_pods() {
    let mut cache = cache(["busy", "idle"].map(node));
    cache.observe_usage("busy", Some(CpuMemory { cpu_milli: 3600, memory_bytes: 6 << 30 }));
    cache.observe_usage("idle", Some(CpuMemory { cpu_milli: 40, memory_bytes: 1 << 29 }));
    let nodes = schedule_all(
        &mut cache,
        (0..20).map(|n| pod(&format!("p{n}")).requests(&[("cpu", "100m"), ("memory", "64Mi")])),
    );
    let busy = nodes.iter().filter(|node| *node == "busy").count();
    assert!(busy < 10, "{busy} of 20 pods went to the busy node");
}

#[test]
fn a_burst_does_not_all_go_to_the_node_that_was_idle_a_moment_ago() {
    let mut cache = cache(["a", "b"].map(node));
    cache.observe_usage("a", Some(CpuMemory { cpu_milli: 500, memory_bytes: 1 << 30 }));
    cache.observe_usage("b", Some(CpuMemory { cpu_milli: 400, memory_bytes: 1 << 30 }));
    let nodes = schedule_all(
        &mut cache,
        (0..20).map(|n| pod(&format!("p{n}")).requests(&[("cpu", "100m"), ("memory", "64Mi")])),
    );
    let a = nodes.iter().filter(|node| *node == "a").count();
    assert!((5..=15).contains(&a), "{a} of 20 pods went to a");
}

#[test]
fn pods_count_as_measured_after_a_while_without_a_report() {
    let start = std::time::Instant::now();
    for (looks, chosen) in [(&[19][..], "b"), (&[20, 39], "b"), (&[20, 40], "a"), (&[40], "a")] {
        let mut cache = cache(["a", "b"].map(node));
        cache.observe_usage("a", Some(CpuMemory { cpu_milli: 100, memory_bytes: 1 << 30 }));
        cache.observe_usage("b", Some(CpuMemory { cpu_milli: 1500, memory_bytes: 1 << 30 }));
        cache.expire_unmeasured(start);
        let brief = pod("brief").requests(&[("cpu", "3")]).requirements();
        cache.observe_assigned_pod(&brief, "a");
        cache.remove_pod(&brief.key);
        looks.iter().for_each(|seconds| cache.expire_unmeasured(start + std::time::Duration::from_secs(*seconds)));
        assert_eq!(decide(&cache, pod("next")), format!("bind {chosen}"), "{looks:?}");
    }
}

#[test]
fn scoring_stops_at_the_maximum_of_feasible_nodes() {
    let cache = cache((0..500).map(|n| node(&format!("n{n}"))));
    let Decision::Bind { examined, node } =
        schedule(&cache, &pod("a").requirements(), NodeSample { start: 490, feasible_max: 20 })
    else {
        panic!("this pod fits every node")
    };
    assert_eq!((examined, &*node), (20, "n490"));
}

#[test]
fn explain_agrees_with_the_decision() {
    let mut cache = cache([node("n1"), node("n2").cordoned(), node("n3")]);
    cache.observe_usage("n1", Some(CpuMemory { cpu_milli: 3000, memory_bytes: 1 << 30 }));
    let verdicts = explain(&cache, &pod("a").requirements());
    let shown: Vec<_> = verdicts.iter().map(|verdict| (&*verdict.node, verdict.reasons.join(", "))).collect();
    assert_eq!(shown, [("n3", String::new()), ("n1", String::new()), ("n2", "node(s) were unschedulable".to_owned())]);
    assert_eq!(decide(&cache, pod("a")), "bind n3");
}

#[test]
fn a_simulation_fills_the_nodes_and_says_why_the_next_copy_does_not_fit() {
    let mut cache = cache([node("n1"), node("n2"), node("n3").cordoned()]);
    cache.observe_assigned_pod(&pod("present").requests(&[("cpu", "2")]).requirements(), "n1");
    let copied = pod("present").requests(&[("cpu", "1")]).requirements();
    let simulation = simulate(&mut cache.clone(), &copied, 100);
    let placements: Vec<_> = simulation.placements.iter().map(|(node, copies)| format!("{node} {copies}")).collect();
    assert_eq!(placements, ["n1 2", "n2 4"]);
    let reason = "0/3 nodes are available: 1 node(s) were unschedulable, 2 Insufficient cpu.";
    assert_eq!(simulation.fit_error.unwrap().to_string(), reason);
    assert_eq!(simulate(&mut cache, &copied, 3).fit_error, None);
}

prop_compose! {
    fn any_node()(name in 0..12u8, cpu in 1..8i64, memory in 1..8i64, pods in 1..6i64, cordoned in prop::bool::weighted(0.1),
                  tainted in prop::bool::weighted(0.2), zone in 0..3u8) -> NodeBuilder {
        let amounts = [("cpu", cpu.to_string()), ("memory", format!("{memory}Gi")), ("pods", pods.to_string())];
        let amounts: Vec<_> = amounts.iter().map(|(name, text)| (*name, text.as_str())).collect();
        let mut node = node(&format!("n{name}")).allocatable(&amounts).label("zone", &zone.to_string());
        if cordoned { node = node.cordoned(); }
        if tainted { node = node.taint("dedicated", "x", "NoSchedule"); }
        node
    }
}

prop_compose! {
    fn any_pod()(name in 0..60u8, cpu in 0..3000i64, memory in 0..3000i64, port in prop::option::weighted(0.3, 80..83i32),
                 zone in prop::option::weighted(0.3, 0..3u8), tolerant in any::<bool>()) -> PodBuilder {
        let (cpu, memory) = (format!("{cpu}m"), format!("{memory}Mi"));
        let mut pod = pod(&format!("p{name}")).requests(&[("cpu", &cpu), ("memory", &memory)]);
        if let Some(port) = port { pod = pod.host_port(port, ""); }
        if let Some(zone) = zone { pod = pod.node_selector("zone", &zone.to_string()); }
        if tolerant { pod = pod.tolerates("dedicated", "Exists", "", ""); }
        pod
    }
}

/// Recomputes each node's allocation from the pods on it.
fn check_allocations(cache: &ClusterCache, placed: &[(PodRequirements, String)]) -> Result<(), TestCaseError> {
    for node in cache.nodes() {
        let pods: Vec<_> = placed.iter().filter(|(_, on)| **on == *node.name).map(|(pod, _)| pod).collect();
        let sum = |amount: fn(&PodRequirements) -> i64| pods.iter().map(|pod| amount(pod)).sum::<i64>();
        prop_assert!(sum(|pod| pod.requests.cpu_milli) <= node.allocatable.cpu_milli);
        prop_assert!(sum(|pod| pod.requests.memory_bytes) <= node.allocatable.memory_bytes);
        prop_assert!(pods.len() as i64 <= node.pods_max);
        prop_assert_eq!(node.allocated.pods.len(), pods.len());
        prop_assert_eq!(node.allocated.requested.cpu_milli, sum(|pod| pod.requests.cpu_milli));
        let ports: Vec<_> = pods.iter().flat_map(|pod| &pod.host_ports).collect();
        let distinct: std::collections::HashSet<_> = ports.iter().collect();
        prop_assert_eq!(ports.len(), distinct.len());
    }
    Ok(())
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 96, ..ProptestConfig::default() })]

    #[test]
    fn no_node_is_overcommitted_or_gets_a_pod_that_does_not_fit(
        nodes in prop::collection::vec(any_node(), 0..8),
        pods in prop::collection::vec((any_pod(), 0..4u8), 0..80),
        feasible_max in 1..10usize,
    ) {
        let mut cache = cache(nodes);
        let mut placed: Vec<(PodRequirements, String)> = Vec::new();
        for (at, (pod, action)) in pods.into_iter().enumerate() {
            let requirements = pod.requirements();
            if let Some(was) = placed.iter().position(|(known, _)| known.key == requirements.key) {
                cache.remove_pod(&requirements.key);
                placed.remove(was);
            }
            match schedule(&cache, &requirements, NodeSample { start: at, feasible_max }) {
                Decision::Bind { node, .. } => {
                    let mut reasons = Vec::new();
                    let state = CycleState::of(&cache, &requirements);
                    prop_assert!(filter::fits(&state, cache.node(&node).unwrap(), &mut reasons));
                    cache.assume(&requirements, &node);
                    if action == 0 {
                        cache.forget(&requirements.key, &requirements.uid);
                    } else {
                        if action == 1 { cache.observe_assigned_pod(&requirements, &node); }
                        placed.push((requirements.clone(), node.to_string()));
                    }
                }
                Decision::Unschedulable(error) => {
                    let mut reasons = Vec::new();
                    let state = CycleState::of(&cache, &requirements);
                    prop_assert!(cache.nodes().iter().all(|node| !filter::fits(&state, node, &mut reasons)));
                    prop_assert_eq!(error.nodes, cache.nodes().len());
                }
            }
            check_allocations(&cache, &placed)?;
        }
    }
}

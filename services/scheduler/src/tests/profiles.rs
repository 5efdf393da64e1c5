//! What profiles change about decisions, and rules that concern the pod alone.

use std::sync::Arc;

use expect_test::expect;
use proto::k8s::core::v1::{
    ContainerStatus, NodeAffinity, NodeSelector, NodeSelectorRequirement, NodeSelectorTerm, Pod, PodCondition,
    ResourceRequirements, TopologySpreadConstraint,
};

use crate::{
    cache::ClusterCache,
    plugin::Plugin,
    preemption::plan,
    profile::{DefaultSpread, IgnoredResources, Profile},
    requirements::PodInfo,
    schedule::{Decision, NodeSample, schedule},
    testing::{HOST, PodBuilder, ZONE, cache, decide, node, pod, quantities, spread, term, with_pods},
};

fn decide_by(cache: &ClusterCache, profile: Profile, pod: PodBuilder) -> String {
    let mut pod = pod.requirements();
    pod.profile = Arc::new(profile);
    match schedule(cache, &pod, NodeSample::default()) {
        Decision::Bind { node, .. } => format!("bind {node}"),
        Decision::Unschedulable(error) => format!("{error}{}", plan(cache, &pod, &error, &[].into(), 0)),
    }
}

fn on_hosts(operator: &str, names: &[&str], is_field: bool) -> NodeSelector {
    let requirement = NodeSelectorRequirement {
        key: if is_field { "metadata.name" } else { HOST }.to_owned(),
        operator: operator.to_owned(),
        values: names.iter().map(|name| name.to_string()).collect(),
    };
    let (fields, expressions) = if is_field { (vec![requirement], vec![]) } else { (vec![], vec![requirement]) };
    NodeSelector {
        node_selector_terms: vec![NodeSelectorTerm { match_fields: fields, match_expressions: expressions }],
    }
}

#[test]
fn disabled_filters_refuse_no_node() {
    let cache = cache([node("n1").taint("k", "v", "NoSchedule")]);
    let filters = Plugin::ALL.into_iter().filter(|plugin| plugin.is_filter() && *plugin != Plugin::TaintToleration);
    let lenient = Profile { filters: filters.collect(), ..Profile::default() };
    assert_eq!(decide_by(&cache, lenient, pod("a")), "bind n1");
}

#[test]
fn a_profile_without_preemption_says_nothing_about_it() {
    let cache = with_pods(cache([node("n1")]), [("n1", pod("low").requests(&[("cpu", "4")]))]);
    let high = || pod("high").priority(9).requests(&[("cpu", "1")]);
    let peaceful = Profile { can_preempt: false, ..Profile::default() };
    assert_eq!(decide_by(&cache, peaceful, high()), "0/1 nodes are available: 1 Insufficient cpu.");
}

#[test]
fn an_added_affinity_applies_to_all_pods() {
    let cache = cache(["n1", "n2"].map(node));
    let adding = |required| Profile {
        added_affinity: Some(NodeAffinity {
            required_during_scheduling_ignored_during_execution: Some(required),
            ..NodeAffinity::default()
        }),
        ..Profile::default()
    };
    assert_eq!(decide_by(&cache, adding(on_hosts("In", &["n2"], false)), pod("a")), "bind n2");
    expect!["0/2 nodes are available: 2 node(s) didn't match scheduler-enforced node affinity. preemption: 0/2 nodes are available: 2 Preemption is not helpful for scheduling."]
        .assert_eq(&decide_by(&cache, adding(on_hosts("In", &["n3"], false)), pod("a")));
}

#[test]
fn ignored_resources_are_left_to_others() {
    let wants = || pod("a").requests(&[("example.com/gpu", "1")]);
    let ignored = IgnoredResources { groups: vec!["example.com".to_owned()], ..IgnoredResources::default() };
    let cache = cache([node("n1")]);
    assert!(decide(&cache, wants()).ends_with("1 Insufficient example.com/gpu."));
    assert_eq!(decide_by(&cache, Profile { ignored_resources: ignored, ..Profile::default() }, wants()), "bind n1");
}

#[test]
fn pods_without_constraints_get_those_of_their_profile() {
    let constraint = TopologySpreadConstraint { label_selector: None, ..spread(ZONE, 1, "") };
    let strict = || Profile { default_spread: DefaultSpread::List(vec![constraint.clone()]), ..Profile::default() };
    let web = |name: &str| pod(name).replicated_by("web");
    let nodes = || [node("n1").zone("a"), node("n2").zone("b").cordoned()];
    let cache = with_pods(cache(nodes()), [("n1", web("x"))]);
    expect!["0/2 nodes are available: 1 node(s) didn't match pod topology spread constraints, 1 node(s) were unschedulable. preemption: 0/2 nodes are available: 1 No preemption victims found for incoming pod, 1 Preemption is not helpful for scheduling."]
        .assert_eq(&decide_by(&cache, strict(), web("a")));
    assert_eq!(decide_by(&cache, strict(), pod("other")), "bind n1");
    // A pod with constraints of its own keeps to these.
    assert_eq!(decide_by(&cache, strict(), web("a").spread(spread(ZONE, 9, "app=x"))), "bind n1");
}

#[test]
fn how_much_pods_attract_others_is_the_profiles_to_say() {
    let clingy = pod("x").near(term(HOST, "app=db"));
    let fan = pod("y").prefers_near(1, term(HOST, "app=db"));
    let cache = with_pods(cache(["n1", "n2", "n3"].map(node)), [("n2", clingy), ("n3", fan)]);
    let db = || pod("db").labels("app=db");
    let weighing = |weight| Profile { required_affinity_weight: weight, ..Profile::default() };
    assert_eq!(decide_by(&cache, weighing(5), db()), "bind n2");
    assert_eq!(decide_by(&cache, weighing(0), db()), "bind n3");
    assert_eq!(decide_by(&cache, Profile { ignores_preferences_of_others: true, ..weighing(5) }, db()), "bind n1");
}

#[test]
fn a_pod_for_a_named_node_is_held_against_that_one_only() {
    let affinity = |names: &[&str]| NodeAffinity {
        required_during_scheduling_ignored_during_execution: Some(on_hosts("In", names, true)),
        ..NodeAffinity::default()
    };
    let of_daemon_set = |name: &str| {
        let affinity = affinity(&[name]);
        pod("d")
            .requests(&[("cpu", "1")])
            .spec(|spec| spec.affinity.get_or_insert_default().node_affinity = Some(affinity))
    };
    let cache = with_pods(cache(["n1", "n2", "n3"].map(node)), [("n3", pod("x").requests(&[("cpu", "4")]))]);
    assert_eq!(decide(&cache, of_daemon_set("n2")), "bind n2");
    expect!["0/3 nodes are available: 1 Insufficient cpu, 2 node(s) didn't satisfy plugin(s) [NodeAffinity]."]
        .assert_eq(&decide(&cache, of_daemon_set("n3")));
    let Decision::Unschedulable(error) = schedule(&cache, &of_daemon_set("n3").requirements(), NodeSample::default())
    else {
        panic!("n3 is full")
    };
    assert_eq!(error.resolvable, [2], "evictions may help");
}

/// A running pod that requests one CPU, uses two, and should get three.
fn resized(reason: &str) -> Pod {
    let resources =
        |cpu: &str| Some(ResourceRequirements { requests: quantities(&[("cpu", cpu)]), ..Default::default() });
    let mut pod = pod("a").requests(&[("cpu", "3")]).build();
    pod.spec.as_mut().unwrap().containers[0].name = "c".to_owned();
    let status = pod.status.get_or_insert_default();
    status.container_statuses.push(ContainerStatus {
        name: "c".to_owned(),
        resources: resources("2"),
        allocated_resources: quantities(&[("cpu", "1")]),
        ..ContainerStatus::default()
    });
    status.conditions.push(PodCondition {
        r#type: "PodResizePending".to_owned(),
        reason: reason.to_owned(),
        ..PodCondition::default()
    });
    pod
}

#[test]
fn while_a_pod_is_resized_the_larger_amount_counts() {
    assert_eq!(PodInfo::of(&resized("Deferred")).requests.cpu_milli, 3000);
    assert_eq!(PodInfo::of(&resized("Infeasible")).requests.cpu_milli, 2000);
}

#[test]
fn scoring_assumes_requests_where_containers_have_none() {
    let both = pod("a").requests(&[("cpu", "1")]).requests(&[]).info();
    assert_eq!((both.non_zero_requests.cpu_milli, both.non_zero_requests.memory_bytes), (1100, 400 << 20));
    let whole = ResourceRequirements { requests: quantities(&[("cpu", "2"), ("memory", "1Mi")]), ..Default::default() };
    let whole = pod("a").requests(&[]).spec(|spec| spec.resources = Some(whole)).info();
    assert_eq!((whole.non_zero_requests.cpu_milli, whole.non_zero_requests.memory_bytes), (2000, 1 << 20));
}

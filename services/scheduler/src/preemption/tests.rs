use expect_test::{Expect, expect};
use proto::{
    Kind,
    k8s::policy::v1::{PodDisruptionBudget, PodDisruptionBudgetSpec, PodDisruptionBudgetStatus},
};

use super::*;
use crate::{
    schedule::{Decision, NodeSample, schedule},
    testing::{HOST, PodBuilder, cache, node, pod, selector, term, with_pods},
};

/// Plans the preemption for a pod that fits no node: "evict a, b from n1", or what the pod's condition says.
fn decide(cache: &ClusterCache, pod: PodBuilder, budgets: &[Budget]) -> String {
    let pod = pod.requirements();
    let Decision::Unschedulable(error) = schedule(cache, &pod, NodeSample::default()) else {
        return "fits without preemption".to_owned();
    };
    match plan(cache, &pod, &error, &budgets.into(), 0) {
        Preemption::Evict { node, victims } => {
            let victims: Vec<&str> = victims.iter().map(|victim| &*victim.key.name).collect();
            format!("evict {} from {node}", victims.join(", "))
        }
        preemption => format!("{error}{preemption}"),
    }
}

fn check<'a>(pods: impl IntoIterator<Item = (&'a str, PodBuilder)>, pod: PodBuilder, expected: Expect) {
    let cache = with_pods(cache(["n1", "n2"].map(node)), pods);
    expected.assert_eq(&decide(&cache, pod, &[]));
}

/// A pod of this priority that takes so many of a node's four CPUs.
fn cpu(name: &str, priority: i32, cpu: &str) -> PodBuilder {
    pod(name).priority(priority).requests(&[("cpu", cpu)])
}

fn budget(labels: &str, allowed: i32) -> Budget {
    let mut budget = PodDisruptionBudget {
        spec: Some(PodDisruptionBudgetSpec { selector: Some(selector(labels)), ..Default::default() }),
        status: Some(PodDisruptionBudgetStatus { disruptions_allowed: allowed, ..Default::default() }),
        ..PodDisruptionBudget::default()
    };
    budget.meta_mut().namespace = "default".to_owned();
    Budget::of(&budget)
}

#[test]
fn only_pods_of_lower_priority_are_evicted() {
    let full = || [("n1", cpu("a", 5, "4")), ("n2", cpu("b", 1, "4"))];
    check(full(), cpu("new", 9, "1"), expect!["evict b from n2"]);
    check(full(), cpu("new", 5, "1"), expect!["evict b from n2"]);
    check(
        full(),
        cpu("new", 1, "1"),
        expect![
            "0/2 nodes are available: 2 Insufficient cpu. preemption: 0/2 nodes are available: 2 No preemption victims \
             found for incoming pod."
        ],
    );
}

#[test]
fn as_few_pods_as_possible_are_evicted_and_the_most_important_stay() {
    let pods = [
        ("n1", cpu("a", 1, "1")),
        ("n1", cpu("b", 2, "1")),
        ("n1", cpu("c", 3, "1")),
        ("n1", cpu("d", 4, "1")),
        ("n2", cpu("e", 9, "4")),
    ];
    check(pods, cpu("new", 9, "2"), expect!["evict b, a from n1"]);
}

#[test]
fn the_node_with_the_least_important_victims_is_selected() {
    // The highest priority decides before the number.
    let pods = [("n1", cpu("a", 3, "4")), ("n2", cpu("b", 2, "2")), ("n2", cpu("c", 2, "2"))];
    check(pods, cpu("new", 9, "4"), expect!["evict b, c from n2"]);
    let pods = [("n1", cpu("a", 2, "2")), ("n1", cpu("b", 2, "2")), ("n2", cpu("c", 2, "4"))];
    check(pods, cpu("new", 9, "4"), expect!["evict c from n2"]);
    // Of equal ones the pods that started last go.
    let pods = [("n1", cpu("a", 2, "4").started(10)), ("n2", cpu("b", 2, "4").started(20))];
    check(pods, cpu("new", 9, "4"), expect!["evict b from n2"]);
}

#[test]
fn of_equal_pods_the_younger_one_is_evicted() {
    let pods =
        [("n1", cpu("old", 1, "2").started(10)), ("n1", cpu("young", 1, "2").started(20)), ("n2", cpu("b", 9, "4"))];
    check(pods, cpu("new", 9, "2"), expect!["evict young from n1"]);
}

#[test]
fn budgets_are_respected_where_another_victim_will_do() {
    let pods = || [("n1", cpu("a", 1, "4").labels("app=db")), ("n2", cpu("b", 5, "4").labels("app=web"))];
    let cache = with_pods(cache(["n1", "n2"].map(node)), pods());
    let new = || cpu("new", 9, "4");
    assert_eq!(decide(&cache, new(), &[]), "evict a from n1");
    assert_eq!(decide(&cache, new(), &[budget("app=db", 1)]), "evict a from n1");
    assert_eq!(decide(&cache, new(), &[budget("app=db", 0)]), "evict b from n2");
    assert_eq!(decide(&cache, new(), &[budget("app=db", 0), budget("app=web", 0)]), "evict a from n1");
}

#[test]
fn on_one_node_pods_without_a_budget_are_evicted_first() {
    let pods = [("n1", cpu("a", 1, "2").labels("app=db")), ("n1", cpu("b", 5, "2"))];
    let cache = with_pods(cache([node("n1")]), pods);
    assert_eq!(decide(&cache, cpu("new", 9, "2"), &[]), "evict a from n1");
    assert_eq!(decide(&cache, cpu("new", 9, "2"), &[budget("app=db", 0)]), "evict b from n1");
}

#[test]
fn a_pod_with_the_policy_never_waits() {
    let patient = cpu("new", 9, "1").spec(|spec| spec.preemption_policy = Some("Never".to_owned()));
    check(
        [("n1", cpu("a", 1, "4")), ("n2", cpu("b", 1, "4"))],
        patient,
        expect!["0/2 nodes are available: 2 Insufficient cpu. preemption: not eligible due to preemptionPolicy=Never."],
    );
}

#[test]
fn where_evictions_do_not_help_nobody_is_evicted() {
    check(
        [("n1", cpu("a", 1, "4")), ("n2", cpu("b", 9, "4"))],
        cpu("new", 5, "5"),
        expect![
            "0/2 nodes are available: 2 Insufficient cpu. preemption: 0/2 nodes are available: 2 Preemption is not helpful \
             for scheduling."
        ],
    );
    check(
        [("n1", cpu("a", 1, "1")), ("n1", cpu("b", 9, "3")), ("n2", cpu("c", 9, "4"))],
        cpu("new", 9, "2"),
        expect![
            "0/2 nodes are available: 2 Insufficient cpu. preemption: 0/2 nodes are available: 1 Insufficient cpu, 1 No \
             preemption victims found for incoming pod."
        ],
    );
}

#[test]
fn a_pod_that_keeps_others_away_can_be_evicted() {
    let lonely = pod("lonely").labels("app=db").apart(term(HOST, "app=web"));
    let pods = [("n1", lonely), ("n1", pod("other")), ("n2", cpu("b", 9, "4"))];
    check(pods, cpu("new", 9, "1").labels("app=web"), expect!["evict lonely from n1"]);
    let apart = cpu("new", 9, "1").apart(term(HOST, "app=db"));
    let pods = [("n1", pod("db").labels("app=db")), ("n1", pod("other")), ("n2", cpu("b", 9, "4"))];
    check(pods, apart, expect!["evict db from n1"]);
}

#[test]
fn while_its_victims_end_a_pod_evicts_no_others() {
    let pods = [("n1", cpu("a", 1, "4")), ("n2", cpu("b", 1, "4"))];
    let mut cache = with_pods(cache(["n1", "n2"].map(node)), pods);
    let new = || cpu("new", 9, "1");
    assert_eq!(decide(&cache, new(), &[]), "evict a from n1");
    cache.nominations.nominate(&new().info(), "n1");
    cache.mark_evicting("uid-a", true);
    let waits = "0/2 nodes are available: 2 Insufficient cpu. preemption: not eligible due to a terminating pod on the \
                 nominated node.";
    assert_eq!(decide(&cache, new(), &[]), waits);
    cache.mark_evicting("uid-a", false);
    assert_eq!(decide(&cache, new(), &[]), "evict a from n1");
}

#[test]
fn negative_priorities_do_not_favor_more_victims() {
    let pods = [("n1", cpu("a", -7, "2")), ("n1", cpu("b", -7, "2")), ("n2", cpu("c", -7, "4"))];
    check(pods, cpu("new", 9, "4"), expect!["evict c from n2"]);
}

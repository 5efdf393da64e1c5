use std::sync::Arc;

use expect_test::{Expect, expect};
use proptest::prelude::*;
use proto::k8s::{
    intstr::IntOrString,
    meta::v1::{LabelSelector, OwnerReference},
    policy::v1::{PodDisruptionBudgetSpec, PodDisruptionBudgetStatus},
};

use super::*;
use crate::testing::{FakeObjects, acting, ago, check, labels, named, now, pod, ready, running, settles};

fn number(int_val: i32) -> Option<IntOrString> {
    Some(IntOrString { int_val, ..Default::default() })
}

fn percent(text: &str) -> Option<IntOrString> {
    Some(IntOrString { r#type: 1, str_val: text.into(), ..Default::default() })
}

fn budget(min_available: Option<IntOrString>, max_unavailable: Option<IntOrString>) -> PodDisruptionBudget {
    let match_labels = labels(&[("app", "web")]);
    let spec = PodDisruptionBudgetSpec {
        min_available,
        max_unavailable,
        selector: Some(LabelSelector { match_labels, ..Default::default() }),
        ..Default::default()
    };
    PodDisruptionBudget { spec: Some(spec), ..named("web") }
}

fn owned(name: &str, owner: &str) -> Pod {
    let mut pod = ready(running(pod(name, &[("app", "web")]), "n1", "10.0.0.1"), 5);
    pod.meta_mut().owner_references = vec![OwnerReference {
        api_version: "apps/v1".into(),
        kind: "ReplicaSet".into(),
        name: owner.into(),
        uid: format!("{owner}-uid"),
        controller: Some(true),
        ..Default::default()
    }];
    pod
}

/// Healthy pods of a ReplicaSet that wants this many.
fn snapshot(budget: PodDisruptionBudget, replicas: i32, healthy: usize) -> Snapshot {
    let disrupted = budget.status.iter().flat_map(|status| status.disrupted_pods.keys());
    let scale = ("web-0".into(), Scale::Of { uid: "web-uid".to_owned(), replicas });
    Snapshot {
        evicted: disrupted.map(|name| Arc::new(owned(name, "web"))).collect(),
        budget: Arc::new(budget),
        pods: covered::PodCounts { total: healthy, healthy, unmanaged: 0 },
        replicas: 0,
        scales: (healthy > 0).then_some(scale).into_iter().collect(),
        warnings: Vec::new(),
        now: now(),
    }
}

fn says(budget: PodDisruptionBudget, replicas: i32, healthy: usize, expected: Expect) {
    check(plan(&snapshot(budget, replicas, healthy)), expected);
}

#[test]
fn bounds_are_numbers_or_shares_of_what_the_controllers_want() {
    says(
        budget(number(2), None),
        5,
        3,
        expect![[r#"
        status poddisruptionbudget/web allowed=1 healthy=3/2 expected=3
    "#]],
    );
    says(
        budget(percent("50%"), None),
        5,
        5,
        expect![[r#"
        status poddisruptionbudget/web allowed=2 healthy=5/3 expected=5
    "#]],
    );
    says(
        budget(None, number(1)),
        3,
        3,
        expect![[r#"
        status poddisruptionbudget/web allowed=1 healthy=3/2 expected=3
    "#]],
    );
    // Two pods are missing already.
    says(
        budget(None, percent("30%")),
        5,
        3,
        expect![[r#"
        status poddisruptionbudget/web allowed=0 healthy=3/3 expected=5
    "#]],
    );
}

#[test]
fn without_pods_nothing_is_allowed() {
    says(
        budget(number(0), None),
        0,
        0,
        expect![[r#"
        status poddisruptionbudget/web allowed=0 healthy=0/0 expected=0
        event poddisruptionbudget/web Normal NoPods: No matching pods found
    "#]],
    );
}

#[test]
fn pods_that_cannot_be_counted_are_not_evicted() {
    let mut counted = snapshot(budget(None, number(1)), 3, 1);
    counted.scales.insert("web-0".into(), Scale::None { resource: "jobs.batch".into() });
    check(
        plan(&counted),
        expect![[r#"
        status poddisruptionbudget/web allowed=0 SyncFailed
        event poddisruptionbudget/web Warning CalculateExpectedPodCountFailed: Failed to calculate the number of expected pods: jobs.batch does not implement the scale subresource
    "#]],
    );
    counted.scales.insert("web-0".into(), Scale::Missing);
    check(
        plan(&counted),
        expect![[r#"
        status poddisruptionbudget/web allowed=0 SyncFailed
        event poddisruptionbudget/web Warning CalculateExpectedPodCountFailed: Failed to calculate the number of expected pods: found no controllers for pod "web-0"
    "#]],
    );
}

#[test]
fn pods_without_a_controller_are_not_expected() {
    let mut mixed = snapshot(budget(None, number(1)), 1, 1);
    mixed.pods = covered::PodCounts { total: 2, healthy: 2, unmanaged: 1 };
    check(
        plan(&mixed),
        expect![[r#"
        status poddisruptionbudget/web allowed=2 healthy=2/0 expected=1
        event poddisruptionbudget/web Warning UnmanagedPods: Pods selected by this PodDisruptionBudget (selector: app=web) were found to be unmanaged. As a result, the status of the PDB cannot be calculated correctly, which may result in undefined behavior. To account for these pods please set ".spec.minAvailable" field of the PDB to an integer value.
    "#]],
    );
}

#[test]
fn an_evicted_pod_does_not_count_until_it_should_have_ended() {
    let evicted = |seconds| {
        let mut budget = budget(number(1), None);
        let disrupted_pods = [("web-0".to_owned(), ago(seconds))].into();
        budget.status = Some(PodDisruptionBudgetStatus { disrupted_pods, ..Default::default() });
        budget
    };
    says(
        evicted(20),
        2,
        2,
        expect![[r#"
        wake at 1970-01-12T13:48:20Z
        status poddisruptionbudget/web allowed=0 healthy=1/1 expected=2
    "#]],
    );
    says(
        evicted(120),
        2,
        2,
        expect![[r#"
        event pod/web-0 Warning NotDeleted: Pod was expected by PDB default/web to be deleted but it wasn't
        status poddisruptionbudget/web allowed=1 healthy=2/1 expected=2
    "#]],
    );
}

proptest! {
    #[test]
    fn budgets_settle(min in 0i32..6, replicas in 0i32..6, healthy in 0usize..6, is_share: bool) {
        let bound = if is_share { percent(&format!("{}%", min * 20)) } else { number(min) };
        let mut fake_objects = FakeObjects::default().with([budget(None, bound)]);
        let observe = |fake_objects: &FakeObjects| {
            let budget: Arc<PodDisruptionBudget> = fake_objects.get("web").unwrap();
            snapshot(PodDisruptionBudget::clone(&budget), replicas, healthy)
        };
        settles(&mut fake_objects, 2, |fake_objects| plan(&observe(fake_objects)), &[acting::<PodDisruptionBudget>]);
        let status = fake_objects.get::<PodDisruptionBudget>("web").unwrap().status.clone().unwrap();
        // Whatever is allowed leaves as many healthy pods as the budget wants.
        prop_assert!(status.disruptions_allowed == 0
            || status.current_healthy - status.disruptions_allowed >= status.desired_healthy);
    }
}

#[test]
fn large_budget_batches_its_status_updates() {
    assert_eq!(DisruptionBudgets::cooldown(&snapshot(budget(number(1), None), 500, 500)).as_millis(), 50);
}

#[test]
fn terminating_budget_is_counted_and_one_without_bounds_allows_nothing() {
    let mut terminating = budget(None, number(9));
    terminating.meta_mut().deletion_timestamp = Some(ago(1));
    for (budget, status) in
        [(terminating, "allowed=4 healthy=4/0 expected=4"), (budget(None, None), "allowed=0 healthy=4/0 expected=0")]
    {
        assert_eq!(plan(&snapshot(budget, 4, 4))[0].to_string(), format!("status poddisruptionbudget/web {status}"));
    }
}

mod edge_cases;

use client_testing::FakeApi;
use expect_test::expect;
use jiff::Timestamp;
use proptest::prelude::*;
use proto::{
    Kind,
    k8s::{
        apps::v1::ReplicaSet,
        core::v1::{PodTemplateSpec, ReplicationController},
        meta::v1::LabelSelector,
    },
};

use std::sync::Arc;

use super::*;
use crate::{
    adoption::Adopter,
    recount::{self, Random, assert_totals_equal_recount},
    testing::{FakeObjects, acting, ago, check, labels, named, now, pod, ready, running, settles},
};

fn web(replicas: i32) -> ReplicationController {
    let mut controller: ReplicationController = named("web");
    let spec = controller.spec.get_or_insert_default();
    spec.replicas = Some(replicas);
    spec.selector = labels(&[("app", "web")]);
    let mut template = PodTemplateSpec::default();
    template.metadata.get_or_insert_default().labels = labels(&[("app", "web")]);
    spec.template = Some(template);
    controller
}

fn owned(mut pod: Pod) -> Pod {
    pod.meta_mut().owner_references = vec![objects::meta::controlled_by(&web(0))];
    pod
}

fn member(name: &str) -> Pod {
    owned(running(pod(name, &[("app", "web")]), "n1", "10.0.0.1"))
}

fn snapshot(controller: ReplicationController, pods: Vec<Pod>) -> Snapshot<ReplicationController> {
    complete(Arc::new(controller), pods.into_iter().map(Arc::new).collect(), now())
}

/// The snapshot with all pods.
fn complete<O: ReplicaOwner>(owner: Arc<O>, pods: Vec<Arc<Pod>>, now: Timestamp) -> Snapshot<O> {
    let (rules, selector, mut pods_per_node) = (PodRules::new(&owner), owner.selector(), HashMap::new());
    for pod in crate::ownership::claim(&*owner, &pods, |labels| selector.matches(labels)).members {
        if objects::pod::is_live(&pod) && objects::pod::is_scheduled(&pod) {
            *pods_per_node.entry(objects::pod::spec(&pod).node_name.clone()).or_default() += 1;
        }
    }
    let counts = recount::count(pods.iter().filter_map(|pod| rules.classify(pod, now)));
    Snapshot { owner, counts, pods, pods_per_node, failure: None, now }
}

#[tokio::test]
async fn running_totals_equal_a_recount() {
    fn change(owner: &mut ReplicationController, _: &FakeApi, random: &mut Random) {
        let spec = owner.spec.as_mut().unwrap();
        let some_labels = labels(&[("app", "web"), ("tier", "a")][..random.pick(&[1_usize, 2])]);
        match random.below(6) {
            0 => spec.min_ready_seconds = random.pick(&[0, 10]),
            1 => spec.template.as_mut().unwrap().metadata.as_mut().unwrap().labels = some_labels,
            2 => spec.selector = some_labels,
            _ => spec.replicas = Some(random.below(8)),
        }
    }
    assert_totals_equal_recount::<Replicas<ReplicationController>, _, _>(
        web(5),
        change,
        |_, fake, seen| complete(seen.owner.clone(), recount::list(fake), seen.now),
        |snapshot| snapshot.counts.clone(),
    )
    .await;
}

/// A quota held it up, and its status did not say so.
#[test]
fn what_keeps_pods_from_being_made_is_a_condition() {
    let status_of = |snapshot: &Snapshot<ReplicationController>| {
        plan(snapshot).into_iter().find_map(|action| match action {
            Action::UpdateStatus(write) => Some(write.object.decode_as::<ReplicationController>().unwrap()),
            _ => None,
        })
    };
    let refused = |controller, name: &str| {
        let failure = Some(format!("pods \"{name}\" is forbidden: failed quota: q: must specify requests.cpu for: c"));
        Snapshot { failure, ..snapshot(controller, vec![]) }
    };
    let held_up = status_of(&refused(web(1), "web-x")).unwrap();
    let condition = &held_up.status.as_ref().unwrap().conditions[0];
    assert_eq!(
        (&*condition.r#type, &*condition.status, &*condition.reason),
        ("ReplicaFailure", "True", "FailedCreate")
    );
    assert!(condition.message.contains("must specify requests.cpu"), "{condition:?}");
    assert_eq!(status_of(&refused(held_up.clone(), "web-y")), None, "each try is a write");
    let made = Snapshot { failure: None, ..snapshot(held_up, vec![member("a")]) };
    assert_eq!(status_of(&made).unwrap().status.unwrap().conditions, []);
}

#[test]
fn too_few_pods_are_made_up_for() {
    check(
        plan(&snapshot(web(2), vec![])),
        expect![[r#"
        status replicationcontroller/web replicas=0 ready=0 available=0
        create pod/web-*
        create pod/web-*
    "#]],
    );
}

#[test]
fn a_burst_bounds_what_one_plan_creates() {
    let created = plan(&snapshot(web(1000), vec![])).into_iter().filter(|it| matches!(it, Action::Create(_))).count();
    assert_eq!(created, plan::BURST);
}

#[test]
fn surplus_removes_unready_pods_first() {
    let pods = vec![ready(member("a"), 60), member("b")];
    check(
        plan(&snapshot(web(1), pods)),
        expect![[r#"
        status replicationcontroller/web replicas=2 ready=1 available=1
        delete pod/b
    "#]],
    );
}

#[test]
fn surplus_is_ranked_by_what_is_lost() {
    let mut old = ready(member("old"), 500);
    old.meta_mut().creation_timestamp = Some(ago(9000));
    let mut restarted = ready(member("restarted"), 500);
    restarted
        .status
        .as_mut()
        .unwrap()
        .container_statuses
        .push(proto::k8s::core::v1::ContainerStatus { restart_count: 3, ..Default::default() });
    let pods = vec![
        old,
        restarted,
        ready(member("young"), 500),
        ready(member("fresh"), 5),
        member("unready"),
        owned(pod("unscheduled", &[("app", "web")])),
    ];
    let order: Vec<String> = (0..6)
        .map(|replicas| {
            let plan = plan(&snapshot(web(replicas), pods.clone()));
            plan.iter().filter(|it| matches!(it, Action::Delete(_))).last().unwrap().to_string()
        })
        .collect();
    assert_eq!(
        order,
        [
            "delete pod/old",
            "delete pod/young",
            "delete pod/restarted",
            "delete pod/fresh",
            "delete pod/unready",
            "delete pod/unscheduled"
        ]
    );
}

#[test]
fn a_pod_that_is_over_or_leaving_is_replaced() {
    let mut failed = member("failed");
    failed.status.as_mut().unwrap().phase = "Failed".into();
    let mut leaving = member("leaving");
    leaving.meta_mut().deletion_timestamp = Some(ago(0));
    check(
        plan(&snapshot(web(2), vec![failed, leaving])),
        expect![[r#"
        status replicationcontroller/web replicas=0 ready=0 available=0
        create pod/web-*
        create pod/web-*
    "#]],
    );
}

#[test]
fn a_stray_pod_is_adopted_where_one_is_missing_and_removed_where_none_is() {
    let stray = pod("stray", &[("app", "web")]);
    check(
        plan(&snapshot(web(1), vec![stray.clone()])),
        expect![[r#"
        status replicationcontroller/web replicas=0 ready=0 available=0
        update pod/stray adopted
    "#]],
    );
    check(
        plan(&snapshot(web(1), vec![member("a"), stray])),
        expect![[r#"
        status replicationcontroller/web replicas=1 ready=0 available=0
        delete pod/stray
    "#]],
    );
}

#[test]
fn a_pod_that_lost_its_labels_is_released_and_replaced() {
    let mut lost = member("lost");
    lost.meta_mut().labels = labels(&[("app", "debug")]);
    check(
        plan(&snapshot(web(1), vec![lost])),
        expect![[r#"
        status replicationcontroller/web replicas=0 ready=0 available=0
        update pod/lost released
        create pod/web-*
    "#]],
    );
}

#[test]
fn a_controller_being_deleted_only_counts() {
    let mut leaving = web(3);
    leaving.meta_mut().deletion_timestamp = Some(ago(1));
    check(
        plan(&snapshot(leaving, vec![member("a")])),
        expect![[r#"
        status replicationcontroller/web replicas=1 ready=0 available=0
    "#]],
    );
}

#[test]
fn a_ready_pod_is_available_after_the_wait_asked_for() {
    let mut patient = web(1);
    patient.spec.as_mut().unwrap().min_ready_seconds = 10;
    check(
        plan(&snapshot(patient, vec![ready(member("a"), 4)])),
        expect![[r#"
        wake at 1970-01-12T13:46:46Z
        status replicationcontroller/web replicas=1 ready=1 available=0
    "#]],
    );
}

#[test]
fn a_pod_that_is_ready_from_the_end_of_the_calendar_is_never_available() {
    let mut patient = web(1);
    patient.spec.as_mut().unwrap().min_ready_seconds = 10;
    let mut late = ready(member("a"), 0);
    late.status.as_mut().unwrap().conditions[0].last_transition_time = Some(crate::time::api_time(Timestamp::MAX));
    check(
        plan(&snapshot(patient, vec![late])),
        expect![[r#"
        wake at 9999-12-30T22:00:00.999999999Z
        status replicationcontroller/web replicas=1 ready=1 available=0
    "#]],
    );
}

/// Of equal pods the cheaper one goes, then one whose node has more of the same.
#[test]
fn a_replica_set_takes_from_the_crowded_node_and_heeds_the_cost_of_a_deletion() {
    let mut set: ReplicaSet = named("web");
    let spec = set.spec.get_or_insert_default();
    spec.replicas = Some(2);
    spec.selector = Some(LabelSelector { match_labels: labels(&[("app", "web")]), ..Default::default() });
    let on = |name: &str, node: &str| {
        let mut pod = ready(running(pod(name, &[("app", "web")]), node, "10.0.0.1"), 60);
        pod.meta_mut().owner_references = vec![objects::meta::controlled_by(&set)];
        Arc::new(pod)
    };
    let mut snapshot = complete(Arc::new(set.clone()), vec![on("a", "n1"), on("b", "n2"), on("c", "n2")], now());
    let removed = |snapshot: &Snapshot<ReplicaSet>| {
        let plan = plan(snapshot);
        plan.iter().filter(|it| matches!(it, Action::Delete(_))).map(Action::to_string).collect::<Vec<_>>()
    };
    assert_eq!(removed(&snapshot), ["delete pod/b"]);
    let mut cheap = Pod::clone(&snapshot.pods[0]);
    cheap.meta_mut().annotations = labels(&[("controller.kubernetes.io/pod-deletion-cost", "-1")]);
    snapshot.pods[0] = Arc::new(cheap);
    assert_eq!(removed(&snapshot), ["delete pod/a"]);
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(48))]

    #[test]
    fn replication_controllers_settle(
        replicas in 0i32..700,
        kinds in proptest::collection::vec((0u8..6, any::<bool>(), 0i64..900), 0..40),
    ) {
        let pods = kinds.into_iter().enumerate().map(|(at, (kind, is_ready, age))| {
            let name = format!("p{at}");
            let mut made = match kind {
                0 => pod(&name, &[("app", "web")]),
                1 => owned(pod(&name, &[("app", "other")])),
                _ => member(&name),
            };
            if kind == 5 {
                made.status.as_mut().unwrap().phase = "Failed".into();
            }
            if is_ready { ready(made, age) } else { made }
        });
        let mut fake_objects = FakeObjects::default().with([web(replicas)]).with(pods);
        let observe = |fake_objects: &FakeObjects| {
            let owner = fake_objects.get::<ReplicationController>("web").unwrap();
            let mine = |pod: &Arc<Pod>| match objects::meta::controller_of(pod.meta()) {
                Some(it) => it.uid == owner.meta().uid,
                None => owner.selector().matches(&pod.meta().labels),
            };
            let pods = fake_objects.list::<Pod>().into_iter().filter(mine).collect();
            complete(owner, pods, now())
        };
        settles(&mut fake_objects, 8, |fake_objects| plan(&observe(fake_objects)), &[acting::<Pod>, acting::<ReplicationController>]);
        let end = observe(&fake_objects);
        let live = end.pods.iter().filter(|pod| objects::pod::is_live(pod)).count();
        prop_assert_eq!(live as i32, replicas);
        prop_assert_eq!(end.owner.status.as_ref().unwrap().replicas, replicas);
    }
}

#[test]
fn large_owner_batches_its_status_updates_while_scaling_up_or_down() {
    for (wanted, present) in [(500, 0), (0, 500)] {
        let mut owner = web(wanted);
        owner.status.get_or_insert_default().replicas = present;
        assert_eq!(Replicas::<ReplicationController>::cooldown(&snapshot(owner, Vec::new())).as_millis(), 50);
    }
}

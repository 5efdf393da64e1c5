use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use expect_test::expect;
use jiff::SignedDuration;
use proptest::prelude::*;
use proto::k8s::core::v1::{NodeCondition, Toleration};

use super::{plan::Eviction, *};
use crate::testing::{FakeObjects, acting, ago, check, named, now, pod, ready, running, settles};

const TIMEOUTS: NodeTimeouts =
    NodeTimeouts { grace: SignedDuration::from_secs(40), eviction_after: SignedDuration::from_secs(300) };

fn node(ready: &str) -> Node {
    let mut node: Node = named("n1");
    let conditions = &mut node.status.get_or_insert_default().conditions;
    for (name, status) in
        [("Ready", ready), ("MemoryPressure", "False"), ("DiskPressure", "False"), ("PIDPressure", "False")]
    {
        conditions.push(NodeCondition {
            r#type: name.into(),
            status: status.into(),
            last_transition_time: Some(ago(999)),
            ..Default::default()
        });
    }
    node
}

fn ready_pods(pods: &[Arc<Pod>]) -> BTreeSet<String> {
    pods.iter().filter(|pod| objects::pod::is_ready(pod)).map(|pod| pod.meta().uid.clone()).collect()
}

/// A node whose pods may be evicted; its taints were seen when they were set.
fn silent_for(seconds: i64, node: Option<Node>, pods: Vec<Pod>) -> Snapshot {
    let pods: Vec<Arc<Pod>> = pods.into_iter().map(Arc::new).collect();
    let mut snapshot = Snapshot {
        unmarked: ready_pods(&pods),
        deadlines: BTreeMap::new(),
        events: Vec::new(),
        instant: Instant::now(),
        restarted_at: Instant::now(),
        eviction: Eviction::Allowed,
        node: node.map(Arc::new),
        pods,
        heard_at: now() - SignedDuration::from_secs(seconds),
        now: now(),
        timeouts: TIMEOUTS,
    };
    let since = snapshot.evicting_taints().find_map(|it| it.time_added).as_ref().map_or(now(), crate::time::instant);
    for pod in &snapshot.pods {
        let limit = eviction::tolerated_for(pod, snapshot.evicting_taints(), TIMEOUTS.eviction_after);
        snapshot.deadlines.extend(limit.map(|it| (pod.meta().uid.clone(), process_runtime::clock::later(since, it))));
    }
    snapshot
}

fn tainted(since: i64) -> Node {
    let mut node = node("Unknown");
    for name in ["MemoryPressure", "DiskPressure", "PIDPressure"] {
        let conditions = &mut node.status.as_mut().unwrap().conditions;
        conditions.iter_mut().filter(|it| it.r#type == name).for_each(|it| it.status = "Unknown".into());
    }
    for effect in ["NoSchedule", "NoExecute"] {
        node.spec.get_or_insert_default().taints.push(proto::k8s::core::v1::Taint {
            key: "node.kubernetes.io/unreachable".into(),
            effect: effect.into(),
            time_added: (effect == "NoExecute").then(|| ago(since)),
            ..Default::default()
        });
    }
    node
}

fn member(name: &str) -> Pod {
    running(pod(name, &[]), "n1", "10.0.0.1")
}

#[test]
fn checks_share_a_full_second_without_delaying_the_deadline() {
    let at = |milliseconds: i64| now() + SignedDuration::from_millis(milliseconds);
    for (heard, checked, next) in [(100, 900, 40_000), (700, 900, 40_000), (700, 40_000, 40_700)] {
        let snapshot = Snapshot { heard_at: at(heard), now: at(checked), ..silent_for(0, Some(node("True")), vec![]) };
        assert!(matches!(plan(&snapshot).as_slice(), [Action::WakeAt(time)] if *time == at(next)));
    }
}

#[test]
fn a_node_that_reports_is_left_alone_until_its_grace_ends() {
    check(
        plan(&silent_for(10, Some(node("True")), vec![ready(member("a"), 5)])),
        expect![[r#"
        wake at 1970-01-12T13:47:10Z
    "#]],
    );
}

#[test]
fn a_silent_node_becomes_unknown() {
    check(
        plan(&silent_for(41, Some(node("True")), vec![member("a")])),
        expect![[r#"
        status node/n1 Ready=Unknown
        event node/n1 Normal NodeNotReady: Node n1 status is now: NodeNotReady
    "#]],
    );
}

#[test]
fn an_unknown_node_is_tainted_and_its_pods_are_not_ready() {
    let mut unknown = tainted(0);
    unknown.spec.as_mut().unwrap().taints.clear();
    check(
        plan(&silent_for(60, Some(unknown), vec![ready(member("a"), 5)])),
        expect![[r#"
        update node/n1 taints=[node.kubernetes.io/unreachable:NoSchedule node.kubernetes.io/unreachable:NoExecute]
        status pod/a Ready=False
        event pod/a Warning NodeNotReady: Node is not ready
    "#]],
    );
}

#[test]
fn an_unreachable_node_evicts_after_the_wait() {
    check(
        plan(&silent_for(400, Some(tainted(299)), vec![member("a")])),
        expect![[r#"
        wake at 1970-01-12T13:46:41Z
    "#]],
    );
    check(
        plan(&silent_for(400, Some(tainted(300)), vec![member("a")])),
        expect![[r#"
            status pod/a DisruptionTarget=True
        "#]],
    );
    let mut marked = member("a");
    let why = "Taint manager: deleting due to NoExecute taint";
    objects::disruption::mark_target(&mut marked, "DeletionByTaintManager", why, ago(1));
    check(
        plan(&silent_for(400, Some(tainted(300)), vec![marked])),
        expect![[r#"
            event pod/a Normal TaintManagerEviction: Marking for deletion Pod default/a
            delete pod/a
        "#]],
    );
}

fn tolerating(name: &str, seconds: Option<i64>) -> Pod {
    let mut pod = member(name);
    pod.spec.as_mut().unwrap().tolerations.push(Toleration {
        key: "node.kubernetes.io/unreachable".into(),
        operator: "Exists".into(),
        toleration_seconds: seconds,
        ..Default::default()
    });
    pod
}

#[test]
fn a_pod_says_itself_how_long_it_tolerates_silence() {
    let pods = vec![tolerating("impatient", Some(5)), tolerating("patient", Some(1000)), tolerating("eternal", None)];
    check(
        plan(&silent_for(400, Some(tainted(10)), pods)),
        expect![[r#"
            status pod/impatient DisruptionTarget=True
            wake at 1970-01-12T14:03:10Z
        "#]],
    );
}

/// One such pod stopped the controllers, and again each time they started.
#[test]
fn patience_beyond_the_end_of_the_calendar_lasts_until_then() {
    let boundless = || tolerating("boundless", Some(1_000_000_000_000));
    let mut late = tainted(0);
    late.spec.as_mut().unwrap().taints[1].time_added = Some(crate::time::api_time(Timestamp::MAX));
    for (node, pod) in [(tainted(10), boundless()), (late.clone(), boundless()), (late, member("a"))] {
        check(
            plan(&silent_for(400, Some(node), vec![pod])),
            expect![[r#"
            wake at 9999-12-30T22:00:00.999999999Z
        "#]],
        );
    }
    let endless = NodeTimeouts { grace: SignedDuration::MAX, eviction_after: SignedDuration::MAX };
    for node in [Some(node("True")), None] {
        check(
            plan(&Snapshot { timeouts: endless, ..silent_for(10, node, vec![member("a")]) }),
            expect![[r#"
            wake at 9999-12-30T22:00:00.999999999Z
        "#]],
        );
    }
}

#[test]
fn a_taint_set_by_hand_drives_out_at_once_or_when_a_pods_tolerance_ends() {
    let mut taken = node("True");
    taken.spec.get_or_insert_default().taints.push(proto::k8s::core::v1::Taint {
        key: "repair".into(),
        effect: "NoExecute".into(),
        ..Default::default()
    });
    let mut tolerant = member("tolerant");
    tolerant.spec.as_mut().unwrap().tolerations.push(Toleration {
        key: "repair".into(),
        operator: "Exists".into(),
        toleration_seconds: Some(60),
        ..Default::default()
    });
    check(
        plan(&silent_for(1, Some(taken), vec![member("strict"), tolerant])),
        expect![[r#"
            wake at 1970-01-12T13:47:19Z
            status pod/strict DisruptionTarget=True
            wake at 1970-01-12T13:47:40Z
        "#]],
    );
}

#[test]
fn a_node_that_is_back_loses_our_taints_and_keeps_others() {
    let mut back = tainted(100);
    back.status = node("True").status;
    back.spec.as_mut().unwrap().taints.push(proto::k8s::core::v1::Taint {
        key: "gpu".into(),
        effect: "NoSchedule".into(),
        ..Default::default()
    });
    check(
        plan(&silent_for(1, Some(back), vec![])),
        expect![[r#"
        wake at 1970-01-12T13:47:19Z
        update node/n1 taints=[gpu:NoSchedule]
    "#]],
    );
}

/// Its taints are taken off by the same plan: who was late by a second must not lose all pods.
#[test]
fn a_node_that_is_back_keeps_its_pods() {
    let back = Node { status: node("True").status, ..tainted(400) };
    check(
        plan(&silent_for(1, Some(back), vec![member("a")])),
        expect![[r#"
        wake at 1970-01-12T13:47:19Z
        update node/n1 taints=[]
    "#]],
    );
}

#[test]
fn a_node_whose_zone_is_disrupted_keeps_its_pods() {
    let stopped = Snapshot { eviction: Eviction::Stopped, ..silent_for(400, Some(tainted(400)), vec![]) };
    assert_eq!(stopped.evicting_taints().count(), 0);
    check(
        plan(&stopped),
        expect![[r#"
        update node/n1 taints=[node.kubernetes.io/unreachable:NoSchedule]
    "#]],
    );
}

#[test]
fn a_taint_of_an_earlier_controller_counts_once_the_node_is_silent_again() {
    check(
        plan(&silent_for(10, Some(tainted(400)), vec![member("a")])),
        expect![[r#"
        wake at 1970-01-12T13:47:10Z
        wake at 1970-01-12T13:47:10Z
    "#]],
    );
}

#[test]
fn a_cordoned_node_is_tainted() {
    let mut cordoned = node("True");
    cordoned.spec.get_or_insert_default().unschedulable = true;
    check(
        plan(&silent_for(1, Some(cordoned), vec![])),
        expect![[r#"
        wake at 1970-01-12T13:47:19Z
        update node/n1 taints=[node.kubernetes.io/unschedulable:NoSchedule]
    "#]],
    );
}

#[test]
fn pods_of_a_deleted_node_are_removed_after_the_grace() {
    check(
        plan(&silent_for(10, None, vec![member("a")])),
        expect![[r#"
        wake at 1970-01-12T13:47:10Z
    "#]],
    );
    check(
        plan(&silent_for(41, None, vec![member("a")])),
        expect![[r#"
            status pod/a phase=Failed
        "#]],
    );
    let mut failed = member("a");
    failed.status.as_mut().unwrap().phase = "Failed".into();
    check(
        plan(&silent_for(41, None, vec![failed])),
        expect![[r#"
            delete pod/a now
        "#]],
    );
}

proptest! {
    #[test]
    fn nodes_settle(
        status in "True|False|Unknown",
        silent in 0i64..900,
        since in 0i64..900,
        pods in 0usize..5,
        by_hand: bool,
        is_stopped: bool,
    ) {
        let eviction = if is_stopped { Eviction::Stopped } else { Eviction::Allowed };
        let mut start = tainted(since);
        start.status = node(&status).status;
        if by_hand {
            let taint =
                proto::k8s::core::v1::Taint { key: "repair".into(), effect: "NoExecute".into(), ..Default::default() };
            start.spec.as_mut().unwrap().taints.push(taint);
        }
        let pods = (0..pods).map(|at| ready(member(&format!("p{at}")), 5));
        let mut fake_objects = FakeObjects::default().with([start]).with(pods);
        let observe = |fake_objects: &FakeObjects| {
            let node = fake_objects.get::<Node>("n1").map(Arc::unwrap_or_clone);
            let pods = fake_objects.list::<Pod>().into_iter().map(Arc::unwrap_or_clone).collect();
            Snapshot { eviction, ..silent_for(silent, node, pods) }
        };
        settles(&mut fake_objects, 6, |fake_objects| plan(&observe(fake_objects)), &[acting::<Node>, acting::<Pod>]);
    }
}

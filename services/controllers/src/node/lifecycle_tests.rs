//! Sequences of changes to one node and its pods.

use std::{
    sync::Arc,
    time::{Duration, Instant},
};

use controller_runtime::Action;
use jiff::SignedDuration;
use objects::{label, taint};
use proto::{
    Kind,
    k8s::core::v1::{Node, NodeCondition, Pod, Taint, Toleration},
};

use super::{
    health::{Clocks, NodeHealthMap, NodeObjects},
    plan::{NodeTimeouts, plan},
};
use crate::testing::{ago, labels, named, now, pod, ready, running};

const TIMEOUTS: NodeTimeouts =
    NodeTimeouts { grace: SignedDuration::from_secs(40), eviction_after: SignedDuration::from_secs(300) };

struct Scenario {
    health: NodeHealthMap,
    start: Instant,
}

impl Scenario {
    /// A cluster with one other node, which is ready.
    fn new() -> Self {
        let (mut health, start) = (NodeHealthMap::default(), Instant::now());
        health.update("other", Some(&node("True", &[])), start);
        Self { health, start }
    }

    /// The plan for a node whose Lease is never renewed.
    fn actions(&mut self, second: u64, node: Option<&Node>, pods: &[&Pod]) -> Vec<Action> {
        let elapsed = Duration::from_secs(second);
        let clocks = Clocks { now: now() + elapsed, instant: self.start + elapsed, current_since: self.start };
        self.health.update("n1", node, clocks.instant);
        let cached = NodeObjects { node: node.cloned().map(Arc::new), lease: Some(Arc::default()), deferred: None };
        let snapshot = self.health.snapshot("n1", cached, clocks, TIMEOUTS);
        let snapshot =
            self.health.with_pods("n1", snapshot, pods.iter().map(|pod| Arc::new(Pod::clone(pod))).collect());
        self.health.forget_events("n1", snapshot.events.len());
        plan(&snapshot)
    }

    fn at(&mut self, second: u64, node: &Node, pods: &[&Pod]) -> String {
        self.actions(second, Some(node), pods).iter().map(Action::to_string).collect::<Vec<_>>().join("\n")
    }

    fn evicts(&mut self, second: u64, node: &Node, pod: &Pod) -> bool {
        self.at(second, node, &[pod]).contains("DisruptionTarget=True")
    }
}

fn node(status: &str, taints: &[&str]) -> Node {
    let mut node: Node = named("n1");
    let condition = NodeCondition { r#type: "Ready".into(), status: status.into(), ..NodeCondition::default() };
    node.status.get_or_insert_default().conditions.push(condition);
    let no_execute = |key: &&str| Taint { key: (*key).into(), effect: taint::NO_EXECUTE.into(), ..Taint::default() };
    node.spec.get_or_insert_default().taints = taints.iter().map(no_execute).collect();
    node
}

fn tolerating(limits: &[Option<i64>]) -> Pod {
    let mut pod = ready(running(pod("web", &[]), "n1", "10.0.0.1"), 5);
    for &toleration_seconds in limits {
        let toleration = Toleration { operator: "Exists".into(), toleration_seconds, ..Toleration::default() };
        pod.spec.get_or_insert_default().tolerations.push(toleration);
    }
    pod
}

#[test]
fn late_and_recreated_pods_get_their_full_toleration() {
    let (mut scenario, node, mut pod) = (Scenario::new(), node("True", &["repair"]), tolerating(&[Some(20)]));
    scenario.at(0, &node, &[]);
    for arrival in [100, 200] {
        pod.meta_mut().uid = format!("uid-{arrival}");
        assert_eq!([0, 19, 20].map(|age| scenario.evicts(arrival + age, &node, &pod)), [false, false, true]);
    }
}

#[test]
fn first_matching_toleration_decides() {
    for (limits, expected) in [([None, Some(0)], false), ([Some(9), Some(0)], false), ([Some(-1), None], true)] {
        assert_eq!(Scenario::new().evicts(0, &node("True", &["repair"]), &tolerating(&limits)), expected, "{limits:?}");
    }
}

#[test]
fn flapping_node_keeps_its_eviction_timers() {
    let (mut scenario, pod) = (Scenario::new(), tolerating(&[Some(100)]));
    assert!(!scenario.evicts(0, &node("False", &[taint::NOT_READY]), &pod));
    let silent = node("Unknown", &[taint::UNREACHABLE]);
    assert_eq!([99, 100].map(|second| scenario.evicts(second, &silent, &pod)), [false, true]);
}

#[test]
fn removed_taint_cancels_the_eviction_with_one_event() {
    let (mut scenario, tainted, pod) = (Scenario::new(), node("True", &["repair"]), tolerating(&[Some(20)]));
    scenario.at(0, &tainted, &[&pod]);
    assert_eq!([5, 6].map(|second| scenario.at(second, &node("True", &[]), &[]).contains("Cancelling")), [true, false]);
    assert!(!scenario.evicts(30, &tainted, &pod));
}

#[test]
fn finished_and_terminating_pods_are_evicted() {
    let (mut finished, mut terminating) = (tolerating(&[]), tolerating(&[]));
    finished.status.get_or_insert_default().phase = "Succeeded".into();
    terminating.meta_mut().deletion_timestamp = Some(ago(1));
    for pod in [finished, terminating] {
        assert!(Scenario::new().evicts(0, &node("True", &["repair"]), &pod));
    }
}

#[test]
fn kubelet_that_reports_not_ready_decides_on_the_readiness_of_its_pods() {
    assert!(!Scenario::new().at(0, &node("False", &[]), &[&tolerating(&[])]).contains("pod/web"));
}

#[test]
fn status_heartbeat_counts_despite_a_stale_lease() {
    let (mut scenario, mut node) = (Scenario::new(), node("True", &[]));
    scenario.at(0, &node, &[]);
    node.status.get_or_insert_default().conditions[0].last_heartbeat_time = Some(ago(0));
    assert_eq!([30, 69, 70].map(|second| scenario.at(second, &node, &[]).contains("Unknown")), [false, false, true]);
}

#[test]
fn node_without_a_status_gets_a_longer_grace_period_and_no_event() {
    let (mut scenario, node) = (Scenario::new(), named::<Node>("n1"));
    assert_eq!([0, 59].map(|second| scenario.at(second, &node, &[]).contains("Unknown")), [false, false]);
    assert_eq!(scenario.at(60, &node, &[]), "status node/n1 Ready=Unknown");
}

#[test]
fn excluded_nodes_do_not_suspend_evictions() {
    for (key, is_tainted) in [("node.kubernetes.io/exclude-disruption", true), ("edge", false)] {
        let (mut scenario, mut edge) = (Scenario::new(), node("Unknown", &[]));
        edge.meta_mut().labels = labels(&[(key, "")]);
        for name in ["e1", "e2", "e3"] {
            scenario.health.update(name, Some(&edge), scenario.start);
        }
        assert_eq!(scenario.at(0, &node("False", &[]), &[]).contains("NoExecute"), is_tainted);
    }
}

#[test]
fn registration_and_removal_are_reported() {
    let (mut scenario, mut node) = (Scenario::new(), node("True", &[]));
    node.meta_mut().creation_timestamp = Some(ago(1));
    assert_eq!([0, 1].map(|second| scenario.at(second, &node, &[]).contains("RegisteredNode")), [true, false]);
    assert!(scenario.actions(2, None, &[])[0].to_string().contains("RemovingNode"));
    assert!(!scenario.health.has_events_left("n1"));
}

#[test]
fn update_sets_beta_labels_and_keeps_taints_with_other_effects() {
    let mut node = node("True", &[taint::DISK_PRESSURE]);
    node.spec.get_or_insert_default().unschedulable = true;
    node.meta_mut().labels = labels(&[(label::OS, "linux"), (label::ARCH, "arm64"), (label::BETA_ARCH, "amd64")]);
    let actions = Scenario::new().actions(0, Some(&node), &[]);
    let Some(Action::Update(write)) = actions.last() else { panic!("{actions:?}") };
    let updated: Node = write.object.decode_as().unwrap();
    assert_eq!([label::BETA_OS, label::BETA_ARCH].map(|key| updated.meta().labels[key].clone()), ["linux", "arm64"]);
    let times: Vec<_> = updated.spec.unwrap().taints.iter().map(|taint| taint.time_added).collect();
    assert_eq!(times, [None, Some(ago(0))]);
}

#[test]
fn deprecated_zone_label_takes_precedence() {
    let mut node = node("True", &[]);
    node.meta_mut().labels = labels(&[(label::REGION, "north"), (label::ZONE, "new"), (label::BETA_ZONE, "old")]);
    assert_eq!(objects::zone::key(&node), "north/old");
}

#[test]
fn pod_that_its_kubelet_evicted_is_deleted_without_a_new_reason() {
    let mut pod = tolerating(&[]);
    pod.status.get_or_insert_default().phase = "Failed".into();
    objects::disruption::mark_target(&mut pod, "TerminationByKubelet", "low on memory", ago(9));
    assert!(Scenario::new().at(0, &node("True", &["repair"]), &[&pod]).ends_with("delete pod/web"));
}

#[test]
fn only_an_unlimited_toleration_cancels_a_scheduled_eviction() {
    for (limit, is_evicted) in [(Some(900), true), (Some(0), true), (None, false)] {
        let (mut scenario, node, changed) = (Scenario::new(), node("True", &["repair"]), tolerating(&[limit]));
        scenario.at(0, &node, &[&tolerating(&[Some(20)])]);
        assert_ne!(scenario.at(5, &node, &[&changed]).contains("Cancelling"), is_evicted);
        assert_eq!(scenario.evicts(20, &node, &changed), is_evicted);
    }
}

#[test]
fn shortest_limit_among_the_taints_applies_until_one_is_not_tolerated() {
    let mut pod = tolerating(&[Some(70), Some(30)]);
    for (toleration, key) in pod.spec.get_or_insert_default().tolerations.iter_mut().zip(["fan", "disk"]) {
        toleration.key = key.into();
    }
    for (second, other, is_evicted) in [(29, "disk", false), (30, "disk", true), (1, "power", true)] {
        let mut scenario = Scenario::new();
        scenario.at(0, &node("True", &["fan", "disk"]), &[&pod]);
        assert_eq!(scenario.evicts(second, &node("True", &["fan", other]), &pod), is_evicted, "{second}");
    }
}

#[test]
fn only_true_conditions_become_taints() {
    for (name, key) in [
        ("MemoryPressure", taint::MEMORY_PRESSURE),
        ("DiskPressure", taint::DISK_PRESSURE),
        ("PIDPressure", taint::PID_PRESSURE),
        ("NetworkUnavailable", taint::NETWORK_UNAVAILABLE),
    ] {
        for status in ["True", "False", "Unknown"] {
            let mut node = node("True", &[]);
            let condition = NodeCondition { r#type: name.into(), status: status.into(), ..NodeCondition::default() };
            node.status.get_or_insert_default().conditions.push(condition);
            let actions = Scenario::new().at(0, &node, &[]);
            assert_eq!(actions.contains(&format!("[{key}:NoSchedule]")), status == "True", "{name}={status}");
        }
    }
}

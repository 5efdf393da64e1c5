//! Outages of many nodes, second by second: who loses its pods, and when.

use std::{
    collections::BTreeSet,
    sync::Arc,
    time::{Duration, Instant},
};

use expect_test::{Expect, expect};
use jiff::{SignedDuration, Timestamp};
use proto::{
    Kind,
    k8s::{
        coordination::v1::Lease,
        core::v1::{Node, NodeCondition, Pod},
        meta::v1::MicroTime,
    },
};

use super::{
    health::{Clocks, NodeHealthMap, NodeObjects},
    plan::{NodeTimeouts, plan, ready_status},
};
use crate::{
    testing::{FakeObjects, acting, labels, named, now, pod, ready, running},
    time::api_time,
};

const TIMEOUTS: NodeTimeouts =
    NodeTimeouts { grace: SignedDuration::from_secs(40), eviction_after: SignedDuration::from_secs(300) };
/// Kubelets renew so often, not all at once.
const RENEWAL: u64 = 10;

/// Nodes with a pod each, their kubelets, and the controller.
struct Cluster {
    fake_objects: FakeObjects,
    health: NodeHealthMap,
    names: Vec<String>,
    start: Instant,
    second: u64,
    /// What the wall clock was set forward by.
    step: SignedDuration,
    /// Since when the controller's caches are current.
    current_since: Instant,
    transcript: String,
}

impl Cluster {
    /// So many nodes in each zone: "a0", "a1", "b0".
    fn new(zones: &[(&str, usize)]) -> Self {
        let start = Instant::now();
        let mut cluster = Self {
            fake_objects: FakeObjects::default(),
            health: NodeHealthMap::default(),
            names: Vec::new(),
            start,
            second: 0,
            step: SignedDuration::ZERO,
            current_since: start,
            transcript: String::new(),
        };
        for (zone, size) in zones {
            for at in 0..*size {
                let name = format!("{zone}{at}");
                let mut node: Node = named(&name);
                node.meta_mut().labels = labels(&[("topology.kubernetes.io/zone", zone)]);
                cluster.fake_objects.put(&node);
                cluster.fake_objects.put(&ready(running(pod(&format!("on-{name}"), &[]), &name, "10.0.0.1"), 5));
                cluster.names.push(name);
            }
        }
        cluster
    }

    fn now(&self) -> Timestamp {
        now() + self.step + SignedDuration::from_secs(self.second.try_into().unwrap())
    }

    /// Goes on for so long, while these nodes cannot be heard.
    fn run(&mut self, seconds: u64, is_silent: impl Fn(&str) -> bool) {
        for _ in 0..seconds {
            for (at, name) in self.names.clone().iter().enumerate() {
                if (self.second + at as u64).is_multiple_of(RENEWAL) && !is_silent(name) {
                    self.renew(name);
                }
            }
            self.names.clone().iter().for_each(|name| self.reconcile(name));
            self.second += 1;
        }
    }

    fn renew(&mut self, name: &str) {
        let mut lease: Lease = named(name);
        lease.spec.get_or_insert_default().renew_time =
            Some(MicroTime { seconds: self.second.try_into().unwrap(), nanos: 0 });
        self.fake_objects.put(&lease);
        let mut node = Node::clone(&self.fake_objects.get::<Node>(name).unwrap());
        let is_ready = NodeCondition { r#type: "Ready".into(), status: "True".into(), ..Default::default() };
        if objects::condition::set(&mut node.status.get_or_insert_default().conditions, is_ready, api_time(self.now()))
        {
            self.fake_objects.put(&node);
        }
    }

    fn reconcile(&mut self, name: &str) {
        let instant = self.start + Duration::from_secs(self.second);
        let node = self.fake_objects.get::<Node>(name);
        self.health.update(name, node.as_deref(), instant);
        let pods: Vec<Arc<Pod>> = self.fake_objects.get(&format!("on-{name}")).into_iter().collect();
        let clocks = Clocks { now: self.now(), instant, current_since: self.current_since };
        let observed = NodeObjects { node, lease: self.fake_objects.get(name), deferred: None };
        let snapshot = self.health.snapshot(name, observed, clocks, TIMEOUTS);
        let snapshot = self.health.with_pods(name, snapshot, pods);
        self.health.forget_events(name, snapshot.events.len());
        for action in plan(&snapshot) {
            let line = action.to_string();
            if line.starts_with("delete") {
                self.transcript += &format!("{} s: {line}\n", self.second);
            }
            acting::<Node>(&mut self.fake_objects, &action);
            acting::<Pod>(&mut self.fake_objects, &action);
        }
    }

    /// A kubelet says that its node's pod is ready.
    fn answer(&mut self, name: &str) {
        let mut pod = Pod::clone(&self.fake_objects.get::<Pod>(&format!("on-{name}")).unwrap());
        self.health.update_pod(&pod, self.start);
        pod = ready(pod, 5);
        self.fake_objects.put(&pod);
    }

    fn not_ready(&self) -> usize {
        self.fake_objects.list::<Node>().iter().filter(|node| ready_status(node) != Some("True")).count()
    }

    fn check(&self, expected: Expect) {
        expected.assert_eq(&self.transcript);
    }
}

#[test]
fn a_lost_node_loses_its_pods() {
    let mut cluster = Cluster::new(&[("a", 3)]);
    cluster.run(20, |_| false);
    cluster.run(900, |name| name == "a1");
    cluster.check(expect![[r#"
        362 s: delete pod/on-a1
    "#]]);
}

/// The masters' uplink failed for six minutes, and when it was back nearly all workloads were killed.
#[test]
fn masters_that_were_cut_off_evict_nothing() {
    for zones in [&[("a", 1)][..], &[("a", 8)], &[("a", 4), ("b", 4)]] {
        let mut cluster = Cluster::new(zones);
        cluster.run(20, |_| false);
        cluster.run(360, |_| true);
        assert_eq!(cluster.not_ready(), cluster.names.len());
        cluster.run(900, |_| false);
        assert_eq!(cluster.not_ready(), 0);
        cluster.check(expect![""]);
    }
}

#[test]
fn a_lost_rack_loses_the_pods_of_one_node_after_the_other() {
    let mut cluster = Cluster::new(&[("a", 10)]);
    cluster.run(20, |_| false);
    cluster.run(900, |name| name < "a4");
    cluster.check(expect![[r#"
        353 s: delete pod/on-a0
        363 s: delete pod/on-a1
        373 s: delete pod/on-a2
        383 s: delete pod/on-a3
    "#]]);
}

#[test]
fn disrupted_small_zone_evicts_only_from_nodes_that_are_already_tainted() {
    let mut cluster = Cluster::new(&[("a", 10), ("b", 3)]);
    cluster.run(20, |_| false);
    cluster.run(900, |name| name.starts_with('a') && name != "a0");
    cluster.check(expect![[r#"
        354 s: delete pod/on-a9
    "#]]);
}

#[test]
fn a_large_zone_most_of_which_is_silent_is_given_up_slowly() {
    let mut cluster = Cluster::new(&[("a", 60)]);
    cluster.run(20, |_| false);
    cluster.run(480, |name| name > "a2");
    cluster.check(expect![[r#"
        353 s: delete pod/on-a20
        453 s: delete pod/on-a3
    "#]]);
}

/// Where others are ready, its pods can run there.
#[test]
fn a_lost_zone_is_given_up() {
    let mut cluster = Cluster::new(&[("a", 3), ("b", 3)]);
    cluster.run(20, |_| false);
    cluster.run(900, |name| name.starts_with('b'));
    cluster.check(expect![[r#"
        358 s: delete pod/on-b2
        368 s: delete pod/on-b0
        378 s: delete pod/on-b1
    "#]]);
}

/// With Docker down, kubelet and controller set a pod's Ready to and fro 1,450 times a second.
#[test]
fn a_kubelet_that_still_answers_is_not_contradicted() {
    let mut cluster = Cluster::new(&[("a", 3)]);
    cluster.run(20, |_| false);
    let is_ready = |cluster: &Cluster| objects::pod::is_ready(&cluster.fake_objects.get::<Pod>("on-a1").unwrap());
    for _ in 0..2 {
        cluster.run(60, |name| name == "a1");
        assert!(!is_ready(&cluster), "the node has become NotReady");
        cluster.answer("a1");
        cluster.run(60, |name| name == "a1");
        assert!(is_ready(&cluster));
        // The next time counts anew.
        cluster.run(20, |_| false);
    }
}

/// A step of the leading master's clock made healthy nodes NotReady until they renewed.
#[test]
fn a_step_of_the_clock_is_no_silence() {
    let mut cluster = Cluster::new(&[("a", 3)]);
    cluster.run(20, |_| false);
    for hours in [5, -5] {
        cluster.step = SignedDuration::from_hours(hours);
        for _ in 0..30 {
            cluster.run(1, |_| false);
            assert_eq!(cluster.not_ready(), 0);
        }
    }
    // Nor does it hasten an eviction.
    cluster.run(60, |name| name == "a1");
    assert_eq!(cluster.not_ready(), 1);
    cluster.step = SignedDuration::from_hours(9);
    cluster.run(100, |name| name == "a1");
    cluster.check(expect![""]);
}

/// A controller that does not hear of renewals cannot say that there were none.
#[test]
fn what_was_not_heard_while_the_controller_was_cut_off_is_no_silence() {
    let mut cluster = Cluster::new(&[("a", 5)]);
    cluster.run(20, |_| false);
    for _ in 0..200 {
        cluster.current_since = cluster.start + Duration::from_secs(cluster.second);
        cluster.run(1, |_| true);
        assert_eq!(cluster.not_ready(), 0);
    }
    cluster.run(30, |_| false);
    assert_eq!(cluster.not_ready(), 0);
    let names: BTreeSet<String> =
        cluster.fake_objects.list::<Pod>().iter().map(|pod| pod.meta().name.clone()).collect();
    assert_eq!(names.len(), 5);
}

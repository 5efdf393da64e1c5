mod edge_cases;

use std::collections::HashMap;

use client_testing::FakeApi;
use expect_test::expect;
use proptest::prelude::*;
use proto::k8s::{
    apps::v1::{ControllerRevision, DaemonSetUpdateStrategy, RollingUpdateDaemonSet},
    core::v1::{Container, Taint},
    intstr::IntOrString,
    meta::v1::LabelSelector,
};

use super::*;
use crate::{
    recount::{self, Random, assert_totals_equal_recount},
    revisions::Revisions,
    testing::{FakeObjects, acting, ago, check, labels, named, now, ready, running, transcript},
};

const ACT: [fn(&mut FakeObjects, &Action); 3] = [acting::<DaemonSet>, acting::<Pod>, acting::<ControllerRevision>];

fn agent() -> DaemonSet {
    let mut set: DaemonSet = named("agent");
    let spec = set.spec.get_or_insert_default();
    spec.selector = Some(LabelSelector { match_labels: labels(&[("app", "agent")]), ..Default::default() });
    let template = spec.template.get_or_insert_default();
    template.metadata.get_or_insert_default().labels = labels(&[("app", "agent")]);
    template.spec.get_or_insert_default().node_selector = labels(&[("os", "linux")]);
    image(&mut set, "a");
    rolling(&mut set, 1, 0);
    set
}

fn image(set: &mut DaemonSet, image: &str) {
    let template = set.spec.as_mut().unwrap().template.as_mut().unwrap();
    template.spec.as_mut().unwrap().containers =
        vec![Container { name: "c".into(), image: image.into(), ..Default::default() }];
}

fn rolling(set: &mut DaemonSet, unavailable: i32, surge: i32) {
    let number = |int_val| Some(IntOrString { int_val, ..Default::default() });
    let rolling_update =
        Some(RollingUpdateDaemonSet { max_unavailable: number(unavailable), max_surge: number(surge) });
    set.spec.as_mut().unwrap().update_strategy =
        Some(DaemonSetUpdateStrategy { r#type: "RollingUpdate".into(), rolling_update });
}

fn node(name: &str, os: &str, taint: Option<(&str, &str)>) -> Node {
    let mut node: Node = named(name);
    node.meta_mut().labels = labels(&[("os", os)]);
    let taint = taint.map(|(key, effect)| Taint { key: key.into(), effect: effect.into(), ..Default::default() });
    node.spec.get_or_insert_default().taints.extend(taint);
    node
}

fn linux(count: usize) -> impl Iterator<Item = Node> {
    (1..=count).map(|at| node(&format!("n{at}"), "linux", None))
}

fn observe(fake_objects: &FakeObjects) -> Snapshot {
    let set: Arc<DaemonSet> = fake_objects.get("agent").unwrap();
    let history = revisions::history(&*set, &Revisions { seen: fake_objects.list(), same_name: None });
    let (nodes, pods) = (fake_objects.list(), fake_objects.list());
    recounted(Snapshot { set, counts: Counts::default(), nodes, pods, history, retries: HashMap::new(), now: now() })
}

/// Sets the totals of a snapshot that has all nodes and pods.
fn recounted(mut snapshot: Snapshot) -> Snapshot {
    let Snapshot { set, nodes, pods, history: ControlFlow::Continue(history), retries, now, .. } = &snapshot else {
        // Strays are released once there is a history.
        snapshot.pods.retain(|pod| controller_of(pod.meta()).is_none());
        return snapshot;
    };
    let rules = NodeRules::new(set, plan::hash_of(&history.present));
    let names: BTreeSet<&str> =
        nodes.iter().map(|node| node.meta().name.as_str()).chain(pods.iter().map(|pod| slot_of(pod))).collect();
    let counts = recount::count(names.into_iter().filter_map(|name| {
        let on_node: Vec<Arc<Pod>> = pods.iter().filter(|pod| slot_of(pod) == name).cloned().collect();
        rules.classify(nodes.iter().find(|node| node.meta().name == name).map(|node| &**node), &on_node, retries, *now)
    }));
    Snapshot { counts, ..snapshot }
}

#[tokio::test]
async fn running_totals_equal_a_recount() {
    fn change(set: &mut DaemonSet, fake: &FakeApi, random: &mut Random) {
        let name = format!("n{}", random.below(6));
        match random.below(10) {
            0 | 1 => image(set, random.pick(&["a", "b", "c"])),
            2 | 3 => rolling(set, random.below(4), random.below(3)),
            4 => set.spec.as_mut().unwrap().min_ready_seconds = random.pick(&[0, 10]),
            5 => _ = fake.remove::<Node>("", &name),
            6 => drop(fake.put(&node(&name, "other", None))),
            7 | 8 => {
                drop(fake.put(&node(&name, "linux", Some(("dedicated", random.pick(&["NoSchedule", "NoExecute"]))))))
            }
            _ => linux(6).for_each(|node| drop(fake.put(&node))),
        }
    }
    fn complete(controller: &DaemonSets, fake: &FakeApi, seen: &Snapshot) -> Snapshot {
        let pods = recount::list::<Pod>(fake);
        let retries = controller.retries(&seen.set, &pods, seen.now);
        recounted(Snapshot { nodes: recount::list(fake), pods, retries, ..seen.clone() })
    }
    assert_totals_equal_recount::<DaemonSets, _, _>(agent(), change, complete, |snapshot| snapshot.counts.clone())
        .await;
}

#[test]
fn surge_wakes_when_the_new_pod_becomes_available() {
    let mut fake_objects = settled(linux(1));
    let mut old = Pod::clone(&fake_objects.list::<Pod>()[0]);
    old.meta_mut().creation_timestamp = Some(ago(900));
    fake_objects.put(&ready(old, 900));
    edit(&mut fake_objects, "agent", |set: &mut DaemonSet| {
        image(set, "b");
        rolling(set, 0, 1);
        set.spec.as_mut().unwrap().min_ready_seconds = 70;
    });
    settle(&mut fake_objects);
    check(planned(&fake_objects), expect!["wake at 1970-01-12T13:46:50Z\n"]);
}

#[test]
fn surge_keeps_the_ready_one_of_two_outdated_pods() {
    let mut fake_objects = settled(linux(1));
    edit(&mut fake_objects, "agent", |set: &mut DaemonSet| rolling(set, 0, 1));
    let mut serving = Pod::clone(&fake_objects.list::<Pod>()[0]);
    serving.meta_mut().labels = labels(&[("app", "agent"), (objects::label::CONTROLLER_REVISION_HASH, "old")]);
    fake_objects.put(&serving);
    let mut starting = Pod { status: None, ..serving };
    let meta = starting.meta_mut();
    (meta.name, meta.uid, meta.creation_timestamp) = ("a-starting".into(), "starting".into(), None);
    fake_objects.put(&starting);
    let steps = settle(&mut fake_objects);
    assert_eq!(steps.lines().next(), Some("delete pod/a-starting"), "{steps}");
}

fn planned(fake_objects: &FakeObjects) -> Vec<Action> {
    plan(&observe(fake_objects))
}

fn edit<K: proto::Resource>(fake_objects: &mut FakeObjects, name: &str, edit: impl FnOnce(&mut K)) {
    let mut object = K::clone(&fake_objects.get::<K>(name).unwrap());
    edit(&mut object);
    fake_objects.put(&object);
}

/// Binds each pod to the node it was made for, as the scheduler does, and lets it run there.
fn run(fake_objects: &mut FakeObjects, pod: &Pod) {
    let node = node_of(pod).unwrap().to_owned();
    fake_objects.put(&ready(running(pod.clone(), &node, "10.0.0.1"), 60));
}

/// All that follows from the objects, with every pod ready at once.
fn settle(fake_objects: &mut FakeObjects) -> String {
    let bind = |fake_objects: &mut FakeObjects, action: &Action| {
        if let Action::Create(_) = action {
            for pod in fake_objects.list::<Pod>().iter().filter(|pod| !objects::pod::is_scheduled(pod)) {
                run(fake_objects, pod);
            }
        }
    };
    transcript(fake_objects, planned, &[ACT[0], ACT[1], ACT[2], bind])
}

fn settled(nodes: impl IntoIterator<Item = Node>) -> FakeObjects {
    let mut fake_objects = FakeObjects::default().with([agent()]).with(nodes);
    settle(&mut fake_objects);
    fake_objects
}

#[test]
fn each_node_that_fits_gets_one_pod() {
    let nodes = [
        node("plain", "linux", None),
        node("other", "windows", None),
        node("tainted", "linux", Some(("dedicated", "NoSchedule"))),
        node("cordoned", "linux", Some(("node.kubernetes.io/unschedulable", "NoSchedule"))),
        node("silent", "linux", Some(("node.kubernetes.io/unreachable", "NoExecute"))),
    ];
    let mut fake_objects = FakeObjects::default().with([agent()]).with(nodes);
    expect![[r#"
        create controllerrevision/agent-757f64466f
        --
        create pod/agent-* on cordoned
        create pod/agent-* on plain
        create pod/agent-* on silent
    "#]]
    .assert_eq(&settle(&mut fake_objects));
    assert_eq!(planned(&fake_objects), [], "it is settled");
}

#[test]
fn a_pod_is_made_for_one_node_of_the_present_revision() {
    let fake_objects = settled([node("n1", "linux", None)]);
    let [pod] = &fake_objects.list::<Pod>()[..] else { panic!("one pod") };
    let mut unbound = Pod::clone(pod);
    unbound.spec.as_mut().unwrap().node_name.clear();
    assert_eq!(node_of(&unbound), Some("n1"));
    let revision = &fake_objects.list::<ControllerRevision>()[0];
    assert_eq!(pod.meta().labels["controller-revision-hash"], revision.meta().labels["controller-revision-hash"]);
    assert_eq!(objects::pod::spec(pod).tolerations.len(), 6);
}

#[test]
fn a_node_that_changes_gains_keeps_or_loses_its_pod() {
    let mut fake_objects = settled(linux(3));
    edit(&mut fake_objects, "n1", |node: &mut Node| node.meta_mut().labels = labels(&[("os", "other")]));
    edit(&mut fake_objects, "n2", |it: &mut Node| it.spec = node("", "", Some(("dedicated", "NoSchedule"))).spec);
    edit(&mut fake_objects, "n3", |it: &mut Node| it.spec = node("", "", Some(("dedicated", "NoExecute"))).spec);
    fake_objects.put(&node("n4", "linux", None));
    check(
        planned(&fake_objects),
        expect![[r#"
        status daemonset/agent desired=1 current=0 ready=0 updated=0 available=0 misscheduled=3
        delete pod/agent-8
        delete pod/agent-14
        create pod/agent-* on n4
    "#]],
    );
}

#[test]
fn a_pod_for_a_node_that_is_gone_is_deleted_unless_it_was_bound() {
    let mut fake_objects = settled(linux(2));
    let pod = fake_objects.list::<Pod>()[0].clone();
    edit(&mut fake_objects, &pod.meta().name, |pod: &mut Pod| pod.spec.as_mut().unwrap().node_name.clear());
    fake_objects = fake_objects.without::<Node>("n1").without::<Node>("n2");
    check(
        planned(&fake_objects),
        expect![[r#"
        status daemonset/agent desired=0 current=0 ready=0 updated=0 available=0 misscheduled=0
        delete pod/agent-11
    "#]],
    );
}

#[test]
fn a_new_template_replaces_as_many_pods_as_may_be_unavailable() {
    let mut fake_objects = settled(linux(5));
    edit(&mut fake_objects, "agent", |set: &mut DaemonSet| {
        image(set, "b");
        rolling(set, 2, 0);
    });
    expect![[r#"
        create controllerrevision/agent-9997b97c8
        --
        delete pod/agent-8
        delete pod/agent-11
        --
        create pod/agent-* on n1
        create pod/agent-* on n2
        --
        delete pod/agent-14
        delete pod/agent-17
        --
        create pod/agent-* on n3
        create pod/agent-* on n4
        --
        delete pod/agent-20
        --
        create pod/agent-* on n5
    "#]]
    .assert_eq(&settle(&mut fake_objects));
}

#[test]
fn a_surge_makes_the_new_pod_before_the_old_one_goes() {
    let mut fake_objects = settled(linux(2));
    edit(&mut fake_objects, "agent", |set: &mut DaemonSet| {
        image(set, "b");
        rolling(set, 0, 1);
    });
    expect![[r#"
        create controllerrevision/agent-9997b97c8
        --
        create pod/agent-* on n1
        --
        delete pod/agent-8
        --
        create pod/agent-* on n2
        --
        delete pod/agent-11
    "#]]
    .assert_eq(&settle(&mut fake_objects));
}

#[test]
fn pods_are_replaced_by_hand_where_the_strategy_says_so() {
    let mut fake_objects = settled(linux(2));
    edit(&mut fake_objects, "agent", |set: &mut DaemonSet| {
        image(set, "b");
        set.spec.as_mut().unwrap().update_strategy =
            Some(DaemonSetUpdateStrategy { r#type: "OnDelete".into(), rolling_update: None });
    });
    expect![[r#"
        create controllerrevision/agent-9997b97c8
    "#]]
    .assert_eq(&settle(&mut fake_objects));
    let updated = fake_objects.get::<DaemonSet>("agent").unwrap().status.as_ref().unwrap().updated_number_scheduled;
    assert_eq!(updated, 0);
}

/// A node's only pod has failed, and may be replaced in 8 s.
fn with_failed_pod(mut fake_objects: FakeObjects) -> (Snapshot, Timestamp) {
    let pod = fake_objects.list::<Pod>()[0].clone();
    edit(&mut fake_objects, &pod.meta().name, |pod: &mut Pod| pod.status.as_mut().unwrap().phase = "Failed".into());
    let due = now() + jiff::SignedDuration::from_secs(8);
    (Snapshot { retries: [(pod.meta().uid.clone(), due)].into(), ..observe(&fake_objects) }, due)
}

#[test]
fn a_failed_pod_keeps_its_place_until_its_back_off_is_over_also_where_a_surge_is_allowed() {
    let mut fake_objects = settled(linux(1));
    edit(&mut fake_objects, "agent", |set: &mut DaemonSet| rolling(set, 0, 1));
    let (mut snapshot, due) = with_failed_pod(fake_objects);
    check(
        plan(&snapshot),
        expect![[r#"
        wake at 1970-01-12T13:46:48Z
    "#]],
    );
    snapshot.now = due;
    check(
        plan(&snapshot),
        expect![[r#"
        event daemonset/agent Warning FailedDaemonPod: Found failed daemon pod default/agent-8 on node n1, will try to kill it
        delete pod/agent-8
        create pod/agent-* on n1
    "#]],
    );
}

#[test]
fn a_failed_pod_is_replaced_when_its_back_off_is_over() {
    let (mut snapshot, due) = with_failed_pod(settled(linux(1)));
    check(
        plan(&snapshot),
        expect![[r#"
        wake at 1970-01-12T13:46:48Z
    "#]],
    );
    snapshot.now = due;
    check(
        plan(&snapshot),
        expect![[r#"
        event daemonset/agent Warning FailedDaemonPod: Found failed daemon pod default/agent-8 on node n1, will try to kill it
        delete pod/agent-8
    "#]],
    );
}

#[test]
fn a_surplus_pod_goes_and_the_oldest_stays() {
    let mut fake_objects = settled(linux(1));
    let mut twin = Pod::clone(&fake_objects.list::<Pod>()[0]);
    (twin.meta_mut().name, twin.meta_mut().creation_timestamp) = ("elder".into(), Some(ago(9000)));
    fake_objects.put(&twin);
    check(
        planned(&fake_objects),
        expect![[r#"
        delete pod/agent-8
    "#]],
    );
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(24))]

    /// Whatever users and nodes change, and however slowly pods become ready.
    #[test]
    fn updates_end_and_never_leave_their_limits(
        nodes in 1..12_usize,
        updates in proptest::collection::vec((0..3_u8, any::<bool>(), 1..4_usize), 1..4),
        luck in proptest::collection::vec(any::<bool>(), 0..300),
    ) {
        let (mut fake_objects, mut luck) = (settled(linux(nodes)), luck.into_iter());
        for (template, is_surge, limit) in updates {
            edit(&mut fake_objects, "agent", |set: &mut DaemonSet| {
                image(set, &template.to_string());
                let limit = i32::try_from(limit).unwrap();
                if is_surge { rolling(set, 0, limit) } else { rolling(set, limit, 0) }
            });
            let (min, max) = if is_surge { (nodes, nodes + limit) } else { (nodes.saturating_sub(limit), nodes) };
            let mut is_settled = false;
            for _ in 0..400 {
                let actions: Vec<Action> = planned(&fake_objects).into_iter().filter(Action::is_write).collect();
                actions.iter().for_each(|action| ACT.iter().for_each(|act| act(&mut fake_objects, action)));
                let pods = fake_objects.list::<Pod>();
                let up = pods.iter().filter(|pod| objects::pod::is_ready(pod)).count();
                prop_assert!(up >= min, "{} pods are up, at least {} are needed", up, min);
                prop_assert!(pods.len() <= max, "{} pods, at most {} are allowed", pods.len(), max);
                is_settled = actions.is_empty() && up == pods.len();
                if is_settled {
                    break;
                }
                for pod in pods.iter().filter(|pod| !objects::pod::is_ready(pod)) {
                    if luck.next().unwrap_or(true) {
                        run(&mut fake_objects, pod);
                    }
                }
            }
            prop_assert!(is_settled, "the update does not end");
            let status = fake_objects.get::<DaemonSet>("agent").unwrap().status.clone().unwrap();
            let counts = (status.desired_number_scheduled, status.updated_number_scheduled, status.number_available);
            let nodes = i32::try_from(nodes).unwrap();
            prop_assert_eq!(counts, (nodes, nodes, nodes));
            prop_assert_eq!(fake_objects.list::<Pod>().len(), usize::try_from(nodes).unwrap());
        }
    }
}

#[test]
fn large_daemon_set_batches_its_status_updates() {
    let mut set = agent();
    set.status.get_or_insert_default().desired_number_scheduled = 5000;
    assert_eq!(DaemonSets::cooldown(&observe(&FakeObjects::default().with([set]))).as_millis(), 100);
}

mod edge_cases;

use std::{collections::BTreeMap, sync::Arc};

use client_testing::FakeApi;
use expect_test::expect;
use objects::label;
use proptest::prelude::*;
use proto::k8s::{
    apps::v1::{
        ControllerRevision, RollingUpdateStatefulSetStrategy, StatefulSetOrdinals,
        StatefulSetPersistentVolumeClaimRetentionPolicy, StatefulSetUpdateStrategy,
    },
    core::v1::Container,
    intstr::IntOrString,
    meta::v1::LabelSelector,
};

use super::*;
use crate::{
    recount::{self, Random, assert_totals_equal_recount},
    revisions::{History, Revisions},
    testing::{FakeObjects, acting, ago, check, labels, named, now, pod, ready, running, transcript},
};

const ACT: [fn(&mut FakeObjects, &Action); 4] =
    [acting::<StatefulSet>, acting::<Pod>, acting::<PersistentVolumeClaim>, acting::<ControllerRevision>];

fn web(replicas: i32) -> StatefulSet {
    let mut set: StatefulSet = named("web");
    let spec = set.spec.get_or_insert_default();
    spec.replicas = Some(replicas);
    spec.service_name = "web".into();
    spec.selector = Some(LabelSelector { match_labels: labels(&[("app", "web")]), ..Default::default() });
    spec.template.get_or_insert_default().metadata.get_or_insert_default().labels = labels(&[("app", "web")]);
    image(&mut set, "a");
    rolling(&mut set, 0, None);
    set
}

fn image(set: &mut StatefulSet, image: &str) {
    let template = set.spec.as_mut().unwrap().template.as_mut().unwrap();
    template.spec.get_or_insert_default().containers =
        vec![Container { name: "c".into(), image: image.into(), ..Default::default() }];
}

fn rolling(set: &mut StatefulSet, partition: i32, max_unavailable: Option<i32>) {
    let max_unavailable = max_unavailable.map(|int_val| IntOrString { int_val, ..Default::default() });
    let rolling_update = Some(RollingUpdateStatefulSetStrategy { partition: Some(partition), max_unavailable });
    set.spec.as_mut().unwrap().update_strategy =
        Some(StatefulSetUpdateStrategy { r#type: "RollingUpdate".into(), rolling_update });
}

fn parallel(set: &mut StatefulSet) {
    set.spec.as_mut().unwrap().pod_management_policy = "Parallel".into();
}

fn with_claims(set: &mut StatefulSet, when_scaled: &str, when_deleted: &str) {
    let mut template = PersistentVolumeClaim::default();
    template.meta_mut().name = "data".into();
    let spec = set.spec.as_mut().unwrap();
    spec.volume_claim_templates = vec![template];
    spec.persistent_volume_claim_retention_policy = Some(StatefulSetPersistentVolumeClaimRetentionPolicy {
        when_deleted: when_deleted.into(),
        when_scaled: when_scaled.into(),
    });
}

fn observe(fake_objects: &FakeObjects) -> Snapshot {
    let set: Arc<StatefulSet> = fake_objects.get("web").unwrap();
    let history = revisions::history(&*set, &Revisions { seen: fake_objects.list(), same_name: None });
    complete(set, fake_objects.list(), fake_objects.list(), history, now())
}

/// The snapshot with all ordinals.
fn complete(
    set: Arc<StatefulSet>,
    pods: Vec<Arc<Pod>>,
    claims: Vec<Arc<PersistentVolumeClaim>>,
    history: ControlFlow<Vec<Action>, History>,
    now: Timestamp,
) -> Snapshot {
    let claims: BTreeMap<_, _> = claims.into_iter().map(|claim| (claim.meta().name.clone(), claim)).collect();
    let pods: BTreeMap<i32, Arc<Pod>> =
        pods.into_iter().filter_map(|pod| Some((identity::parse(&pod.meta().name)?.1, pod.clone()))).collect();
    let rules = OrdinalRules::new(&set, pods.len());
    let ordinals: BTreeSet<i32> = pods.keys().copied().chain(rules.window.clone()).collect();
    let counts = recount::count(
        ordinals.iter().filter_map(|at| rules.classify(*at, pods.get(at).map(|pod| &**pod), &claims, now)),
    );
    Snapshot { set, counts, ordinals, pods: pods.into_values().collect(), misnamed: Vec::new(), claims, history, now }
}

#[tokio::test]
async fn running_totals_equal_a_recount() {
    fn change(set: &mut StatefulSet, fake: &FakeApi, random: &mut Random) {
        let (spec, claim) = (set.spec.as_mut().unwrap(), format!("data-web-{}", random.below(4)));
        match random.below(14) {
            0 | 1 => image(set, random.pick(&["a", "b", "c"])),
            2 | 3 => rolling(set, random.below(3), random.pick(&[None, Some(1), Some(3)])),
            4 | 5 => with_claims(set, random.pick(&["Retain", "Delete"]), random.pick(&["Retain", "Delete"])),
            6 => spec.min_ready_seconds = random.pick(&[0, 10]),
            7 | 8 => spec.pod_management_policy = random.pick(&["Parallel", "Parallel", "OrderedReady"]).into(),
            9 => spec.ordinals = Some(StatefulSetOrdinals { start: random.below(2) }),
            10 => _ = fake.remove::<PersistentVolumeClaim>("default", &claim),
            11 => drop(fake.put(&named::<PersistentVolumeClaim>(&claim))),
            _ => spec.replicas = Some(random.below(7)),
        }
    }
    assert_totals_equal_recount::<StatefulSets, _, _>(
        web(4),
        change,
        |_, fake, seen| {
            let mut misnamed = recount::list::<Pod>(fake);
            misnamed.retain(|pod| is_pod_of(&*seen.set, pod) && !pod.meta().name.starts_with("web-"));
            Snapshot {
                misnamed,
                ..complete(seen.set.clone(), recount::list(fake), recount::list(fake), seen.history.clone(), seen.now)
            }
        },
        |snapshot| snapshot.counts.clone(),
    )
    .await;
}

/// All that follows from the objects, with every pod ready at once.
fn settle(fake_objects: &mut FakeObjects) -> String {
    transcript(fake_objects, |fake_objects| plan(&observe(fake_objects)), &ACT)
}

/// Changes the set as a user does.
fn edit(fake_objects: &mut FakeObjects, edit: impl FnOnce(&mut StatefulSet)) {
    let mut set = StatefulSet::clone(&fake_objects.get::<StatefulSet>("web").unwrap());
    edit(&mut set);
    set.meta_mut().generation += 1;
    fake_objects.put(&set);
}

fn settled(set: StatefulSet) -> FakeObjects {
    let mut fake_objects = FakeObjects::default().with([set]);
    settle(&mut fake_objects);
    fake_objects
}

fn status(fake_objects: &FakeObjects) -> String {
    let status = fake_objects.get::<StatefulSet>("web").unwrap().status.clone().unwrap();
    let is_complete = status.current_revision == status.update_revision;
    format!("{}/{} of {}, {is_complete}", status.current_replicas, status.updated_replicas, status.replicas)
}

#[test]
fn each_pod_follows_its_claim_and_the_pods_before_it() {
    let mut set = web(2);
    with_claims(&mut set, "Retain", "Retain");
    let mut fake_objects = FakeObjects::default().with([set]);
    expect![[r#"
        create controllerrevision/web-64bfb779
        --
        create persistentvolumeclaim/data-web-0 Pod web-0
        --
        create pod/web-0
        --
        create persistentvolumeclaim/data-web-1 Pod web-1
        --
        create pod/web-1
    "#]]
    .assert_eq(&settle(&mut fake_objects));
    assert_eq!(status(&fake_objects), "2/2 of 2, true");
}

#[test]
fn pods_managed_in_parallel_come_and_go_at_once() {
    let mut set = web(3);
    parallel(&mut set);
    let mut fake_objects = FakeObjects::default().with([set]);
    expect![[r#"
        create controllerrevision/web-64bfb779
        --
        create pod/web-0
        create pod/web-1
        create pod/web-2
    "#]]
    .assert_eq(&settle(&mut fake_objects));
    edit(&mut fake_objects, |set| set.spec.as_mut().unwrap().replicas = Some(1));
    expect![[r#"
        delete pod/web-2
        delete pod/web-1
    "#]]
    .assert_eq(&settle(&mut fake_objects));
}

#[test]
fn a_pod_has_the_identity_of_its_ordinal() {
    let mut set = web(1);
    with_claims(&mut set, "Retain", "Retain");
    set.spec.as_mut().unwrap().ordinals = Some(StatefulSetOrdinals { start: 5 });
    let fake_objects = settled(set);
    let pod = fake_objects.get::<Pod>("web-5").unwrap();
    let labels = &pod.meta().labels;
    assert_eq!((&*labels[label::STATEFUL_SET_POD_NAME], &*labels[label::POD_INDEX]), ("web-5", "5"));
    assert_eq!(labels[label::CONTROLLER_REVISION_HASH], fake_objects.list::<ControllerRevision>()[0].meta().name);
    let spec = objects::pod::spec(&pod);
    assert_eq!((&*spec.hostname, &*spec.subdomain), ("web-5", "web"));
    let claim = spec.volumes[0].volume_source.clone().unwrap().persistent_volume_claim.unwrap();
    assert_eq!((&*spec.volumes[0].name, &*claim.claim_name), ("data", "data-web-5"));
    assert_eq!(fake_objects.get::<PersistentVolumeClaim>("data-web-5").unwrap().meta().labels["app"], "web");
}

#[test]
fn a_new_template_replaces_pods_from_the_last_down_to_the_partition() {
    let mut fake_objects = settled(web(3));
    edit(&mut fake_objects, |set| {
        image(set, "b");
        rolling(set, 1, None);
    });
    expect![[r#"
        create controllerrevision/web-659785df44
        --
        delete pod/web-2
        --
        create pod/web-2
        --
        delete pod/web-1
        --
        create pod/web-1
    "#]]
    .assert_eq(&settle(&mut fake_objects));
    assert_eq!(status(&fake_objects), "1/2 of 3, false");
    // Below the partition a lost pod comes back as it was.
    fake_objects = fake_objects.without::<Pod>("web-0");
    settle(&mut fake_objects);
    assert_eq!(fake_objects.get::<Pod>("web-0").unwrap().spec.as_ref().unwrap().containers[0].image, "a");
    edit(&mut fake_objects, |set| rolling(set, 0, None));
    expect![[r#"
        delete pod/web-0
        --
        create pod/web-0
    "#]]
    .assert_eq(&settle(&mut fake_objects));
    assert_eq!(status(&fake_objects), "3/3 of 3, true");
}

#[test]
fn as_many_pods_are_replaced_at_once_as_may_be_unavailable() {
    let mut set = web(5);
    parallel(&mut set);
    let mut fake_objects = settled(set);
    edit(&mut fake_objects, |set| {
        image(set, "b");
        rolling(set, 0, Some(2));
    });
    expect![[r#"
        create controllerrevision/web-659785df44
        --
        delete pod/web-4
        delete pod/web-3
        --
        create pod/web-3
        create pod/web-4
        --
        delete pod/web-2
        delete pod/web-1
        --
        create pod/web-1
        create pod/web-2
        --
        delete pod/web-0
        --
        create pod/web-0
    "#]]
    .assert_eq(&settle(&mut fake_objects));
}

#[test]
fn pods_are_replaced_by_hand_where_the_strategy_says_so() {
    let mut fake_objects = settled(web(2));
    edit(&mut fake_objects, |set| {
        image(set, "b");
        set.spec.as_mut().unwrap().update_strategy =
            Some(StatefulSetUpdateStrategy { r#type: "OnDelete".into(), rolling_update: None });
    });
    expect![[r#"
        create controllerrevision/web-659785df44
    "#]]
    .assert_eq(&settle(&mut fake_objects));
    fake_objects = fake_objects.without::<Pod>("web-0");
    settle(&mut fake_objects);
    let image = |name: &str| fake_objects.get::<Pod>(name).unwrap().spec.as_ref().unwrap().containers[0].image.clone();
    assert_eq!((image("web-0"), image("web-1")), ("b".to_owned(), "a".to_owned()));
}

/// Garbage collection takes a claim with its owner: that has to be noted before the pod goes.
#[test]
fn claims_go_with_the_pods_that_the_set_is_scaled_down_by_where_the_policy_says_so() {
    let mut set = web(3);
    with_claims(&mut set, "Delete", "Delete");
    let mut fake_objects = settled(set);
    let owner = |fake_objects: &FakeObjects, claim: &str| {
        let claim = fake_objects.get::<PersistentVolumeClaim>(claim).unwrap();
        claim.meta().owner_references.iter().map(|owner| owner.name.clone()).collect::<Vec<_>>()
    };
    assert_eq!(owner(&fake_objects, "data-web-2"), ["web"]);
    edit(&mut fake_objects, |set| set.spec.as_mut().unwrap().replicas = Some(1));
    expect![[r#"
        update persistentvolumeclaim/data-web-2 owner
        update persistentvolumeclaim/data-web-1 owner
        --
        delete pod/web-2
        --
        delete pod/web-1
    "#]]
    .assert_eq(&settle(&mut fake_objects));
    assert_eq!(
        (owner(&fake_objects, "data-web-2"), owner(&fake_objects, "data-web-0")),
        (vec!["web-2".into()], vec!["web".into()])
    );
    // The next pod of that name waits until the claim has gone, too.
    edit(&mut fake_objects, |set| set.spec.as_mut().unwrap().replicas = Some(2));
    expect![[""]].assert_eq(&settle(&mut fake_objects));
    fake_objects = fake_objects.without::<PersistentVolumeClaim>("data-web-1");
    expect![[r#"
        create persistentvolumeclaim/data-web-1 Pod web-1
        --
        update persistentvolumeclaim/data-web-1 owner
        create pod/web-1
    "#]]
    .assert_eq(&settle(&mut fake_objects));
}

#[test]
fn a_pod_that_has_ended_or_was_evicted_is_replaced_under_its_name() {
    let mut fake_objects = settled(web(2));
    let mut evicted = Pod::clone(&fake_objects.get::<Pod>("web-0").unwrap());
    evicted.status.as_mut().unwrap().phase = "Failed".into();
    fake_objects.put(&evicted);
    expect![[r#"
        delete pod/web-0
        --
        create pod/web-0
    "#]]
    .assert_eq(&settle(&mut fake_objects));
}

#[test]
fn an_unhealthy_pod_stops_the_order_but_not_itself_from_going() {
    let mut fake_objects = settled(web(3));
    let mut unready = Pod::clone(&fake_objects.get::<Pod>("web-1").unwrap());
    unready.status.as_mut().unwrap().conditions.clear();
    fake_objects.put(&unready);
    let planned = |fake_objects: &FakeObjects| {
        plan(&observe(fake_objects)).into_iter().filter(|it| !matches!(it, Action::UpdateStatus(_)))
    };
    for replicas in [5, 2] {
        edit(&mut fake_objects, |set| set.spec.as_mut().unwrap().replicas = Some(replicas));
        check(planned(&fake_objects), expect![[""]]);
    }
    edit(&mut fake_objects, |set| set.spec.as_mut().unwrap().replicas = Some(1));
    fake_objects = fake_objects.without::<Pod>("web-2");
    check(
        planned(&fake_objects),
        expect![[r#"
        delete pod/web-1
    "#]],
    );
}

#[test]
fn a_name_that_belongs_to_a_pod_of_others_is_waited_for() {
    let mut fake_objects = FakeObjects::default().with([web(1)]).with([pod("web-0", &[("app", "other")])]);
    expect![[r#"
        create controllerrevision/web-64bfb779
    "#]]
    .assert_eq(&settle(&mut fake_objects));
}

#[test]
fn an_orphan_with_its_name_and_labels_is_adopted() {
    let orphan = ready(running(pod("web-0", &[("app", "web")]), "n1", "10.0.0.1"), 60);
    let mut fake_objects = FakeObjects::default().with([web(1)]).with([orphan]);
    expect![[r#"
        update pod/web-0 adopted
        --
        create controllerrevision/web-64bfb779
        --
        update pod/web-0
        --
        delete pod/web-0
        --
        create pod/web-0
    "#]]
    .assert_eq(&settle(&mut fake_objects));
}

#[test]
fn a_ready_pod_counts_once_it_has_been_so_for_long_enough() {
    let mut fake_objects = settled(web(2));
    edit(&mut fake_objects, |set| {
        set.spec.as_mut().unwrap().min_ready_seconds = 100;
        set.spec.as_mut().unwrap().replicas = Some(3);
    });
    check(
        plan(&observe(&fake_objects)),
        expect![[r#"
        wake at 1970-01-12T13:47:20Z
        status statefulset/web replicas=2 ready=2 available=0 current=2 updated=2
    "#]],
    );
}

#[test]
fn a_set_that_is_being_deleted_only_counts() {
    let mut fake_objects = settled(web(2)).without::<Pod>("web-1");
    edit(&mut fake_objects, |set| set.meta_mut().deletion_timestamp = Some(ago(1)));
    check(
        plan(&observe(&fake_objects)),
        expect![[r#"
        status statefulset/web replicas=1 ready=1 available=1 current=1 updated=1
    "#]],
    );
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(32))]

    /// Whatever users change, and however slowly pods become ready.
    #[test]
    fn updates_end_and_never_leave_their_limits(
        replicas in 1..9_i32, start in 0..3_i32, is_parallel in any::<bool>(),
        updates in proptest::collection::vec((0..3_u8, 0..4_i32, proptest::option::of(1..4_i32)), 1..4),
        luck in proptest::collection::vec(any::<bool>(), 0..200),
    ) {
        let mut set = web(replicas);
        set.spec.as_mut().unwrap().ordinals = Some(StatefulSetOrdinals { start });
        if is_parallel {
            parallel(&mut set);
        }
        let (mut fake_objects, mut luck) = (settled(set), luck.into_iter());
        for (template, partition, max_unavailable) in updates {
            edit(&mut fake_objects, |set| {
                image(set, &template.to_string());
                rolling(set, partition, max_unavailable);
            });
            let mut is_settled = false;
            for _ in 0..400 {
                let actions: Vec<Action> = plan(&observe(&fake_objects)).into_iter().filter(Action::is_write).collect();
                actions.iter().for_each(|action| ACT.iter().for_each(|act| act(&mut fake_objects, action)));
                let pods = fake_objects.list::<Pod>();
                let up = pods.iter().filter(|pod| objects::pod::is_ready(pod)).count();
                let min = usize::try_from(replicas - max_unavailable.unwrap_or(1)).unwrap_or(0);
                prop_assert!(up >= min, "{} pods are up, at least {} are needed", up, min);
                is_settled = actions.is_empty() && up == pods.len();
                if is_settled {
                    break;
                }
                for pod in pods.iter().filter(|pod| !objects::pod::is_ready(pod)) {
                    if luck.next().unwrap_or(true) {
                        fake_objects.put(&ready(running(Pod::clone(pod), "n1", "10.0.0.1"), 60));
                    }
                }
            }
            prop_assert!(is_settled, "the update does not end");
            let (update, pods) = (fake_objects.get::<StatefulSet>("web").unwrap().status.clone().unwrap(), fake_objects.list::<Pod>());
            prop_assert_eq!(pods.len(), usize::try_from(replicas).unwrap());
            for ordinal in start + partition..start + replicas {
                let pod: Arc<Pod> = fake_objects.get(&format!("web-{ordinal}")).unwrap();
                prop_assert_eq!(identity::revision(&pod), &update.update_revision);
            }
        }
    }
}

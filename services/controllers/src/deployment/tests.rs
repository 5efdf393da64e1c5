mod edge_cases;

use std::sync::Arc;

use expect_test::expect;
use objects::annotation;
use proptest::prelude::*;
use proto::k8s::{
    apps::v1::{DeploymentStrategy, RollingUpdateDeployment},
    core::v1::{Container, PodTemplateSpec},
    intstr::IntOrString,
    meta::v1::LabelSelector,
};

use super::{size::size, *};
use crate::testing::{FakeObjects, acting, ago, check, labels, named, now};

fn web(replicas: i32, image: &str) -> Deployment {
    let mut deployment: Deployment = named("web");
    let spec = deployment.spec.get_or_insert_default();
    spec.replicas = Some(replicas);
    spec.progress_deadline_seconds = Some(600);
    spec.revision_history_limit = Some(10);
    spec.selector = Some(LabelSelector { match_labels: labels(&[("app", "web")]), ..Default::default() });
    let mut template = PodTemplateSpec::default();
    template.metadata.get_or_insert_default().labels = labels(&[("app", "web")]);
    template.spec.get_or_insert_default().containers =
        vec![Container { name: "c".into(), image: image.into(), ..Default::default() }];
    spec.template = Some(template);
    rolling(&mut deployment, 1, 0);
    deployment
}

fn rolling(deployment: &mut Deployment, surge: i32, unavailable: i32) {
    let number = |number| Some(IntOrString { int_val: number, ..Default::default() });
    let rolling = RollingUpdateDeployment { max_surge: number(surge), max_unavailable: number(unavailable) };
    let strategy = DeploymentStrategy { r#type: "RollingUpdate".into(), rolling_update: Some(rolling) };
    deployment.spec.as_mut().unwrap().strategy = Some(strategy);
}

/// The ReplicaSet that a Deployment made of its template, with so many pods that are all available.
fn made(deployment: &Deployment, replicas: i32, revision: i64) -> ReplicaSet {
    let mut set = revision::new_set(deployment, replicas, revision);
    set.meta_mut().uid = format!("{}-uid", set.meta().name);
    set.meta_mut().creation_timestamp = Some(ago(1000 - revision));
    available(&mut set, replicas);
    set
}

fn available(set: &mut ReplicaSet, available: i32) {
    let replicas = size(set);
    let generation = set.meta().generation;
    let status = set.status.get_or_insert_default();
    status.replicas = replicas;
    status.ready_replicas = available;
    status.available_replicas = available;
    status.observed_generation = generation;
}

fn snapshot(deployment: &Deployment, sets: Vec<ReplicaSet>) -> Snapshot {
    let name = revision::name_of_new_set(deployment);
    let replica_sets: Vec<Arc<ReplicaSet>> = sets.into_iter().map(Arc::new).collect();
    Snapshot {
        deployment: Arc::new(deployment.clone()),
        same_name: replica_sets.iter().find(|set| set.meta().name == name).cloned(),
        replica_sets,
        running: Vec::new(),
        failure: None,
        now: now(),
    }
}

/// The writes of ReplicaSets alone.
fn steps(snapshot: &Snapshot) -> Vec<Action> {
    plan(snapshot).into_iter().filter(|action| !matches!(action, Action::UpdateStatus(_) | Action::WakeAt(_))).collect()
}

fn status_after(snapshot: &Snapshot) -> Option<Deployment> {
    plan(snapshot).into_iter().find_map(|action| match action {
        Action::UpdateStatus(write) => Some(write.object.decode_as().unwrap()),
        _ => None,
    })
}

fn condition(deployment: &Deployment, r#type: &str) -> String {
    let conditions = &deployment.status.as_ref().unwrap().conditions;
    let condition = objects::condition::find(conditions, r#type);
    condition.map(|it| format!("{} {}: {}", it.status, it.reason, it.message)).unwrap_or_default()
}

#[test]
fn a_new_deployment_makes_a_replica_set_of_its_template() {
    check(
        plan(&snapshot(&web(3, "a"), vec![])),
        expect![[r#"
            create replicaset/web-c5cffd86 from 0 to 3
            wake at 1970-01-12T13:56:41Z
            status deployment/web replicas=0 updated=0 ready=0 available=0
        "#]],
    );
}

#[test]
fn a_new_template_replaces_pods_within_surge_and_unavailability() {
    let old = made(&web(3, "a"), 3, 1);
    let mut deployment = web(3, "b");
    check(
        steps(&snapshot(&deployment, vec![old.clone()])),
        expect![[r#"
        create replicaset/web-75d57ff579 from 0 to 1
    "#]],
    );
    let new = made(&deployment, 1, 2);
    check(
        steps(&snapshot(&deployment, vec![old.clone(), new.clone()])),
        expect![[r#"
        update replicaset/web-c5cffd86 from 3 to 2
    "#]],
    );
    let mut starting = new;
    available(&mut starting, 0);
    check(steps(&snapshot(&deployment, vec![old.clone(), starting.clone()])), expect![[r#""#]]);
    rolling(&mut deployment, 0, 1);
    starting.spec.as_mut().unwrap().replicas = Some(0);
    available(&mut starting, 0);
    check(
        steps(&snapshot(&deployment, vec![old, starting])),
        expect![[r#"
        update replicaset/web-c5cffd86 from 3 to 2
    "#]],
    );
}

#[test]
fn pods_that_are_about_to_be_deleted_do_not_count_as_available() {
    let deployment = web(3, "b");
    let mut old = made(&web(3, "a"), 3, 1);
    old.spec.as_mut().unwrap().replicas = Some(2);
    let actions = steps(&snapshot(&deployment, vec![old, made(&deployment, 2, 2)]));
    check(actions, expect!["update replicaset/web-c5cffd86 from 2 to 1\n"]);
}

#[test]
fn recreate_waits_for_the_last_old_pod() {
    let mut deployment = web(2, "b");
    deployment.spec.as_mut().unwrap().strategy =
        Some(DeploymentStrategy { r#type: size::RECREATE.into(), rolling_update: None });
    let old = made(&web(2, "a"), 2, 1);
    check(
        steps(&snapshot(&deployment, vec![old.clone()])),
        expect![[r#"
        update replicaset/web-c5cffd86 from 2 to 0
    "#]],
    );
    let empty = made(&web(2, "a"), 0, 1);
    let mut waiting = snapshot(&deployment, vec![empty]);
    waiting.running = vec![waiting.replica_sets[0].meta().uid.clone()];
    check(steps(&waiting), expect![[r#""#]]);
    waiting.running.clear();
    let mut creating = waiting.clone();
    Arc::make_mut(&mut creating.replica_sets[0]).meta_mut().generation += 1;
    assert_eq!(steps(&creating), [], "the controller of the old ReplicaSet may still be creating pods");
    check(
        steps(&waiting),
        expect![[r#"
        create replicaset/web-75d57ff579 from 0 to 2
    "#]],
    );
}

#[test]
fn scaling_in_the_middle_of_a_rollout_keeps_the_shares() {
    let mut before = web(10, "b");
    rolling(&mut before, 3, 2);
    let mut first = web(10, "a");
    rolling(&mut first, 3, 2);
    let sets = vec![made(&first, 8, 1), made(&before, 5, 2)];
    let mut deployment = before;
    deployment.spec.as_mut().unwrap().replicas = Some(15);
    check(
        steps(&snapshot(&deployment, sets)),
        expect![[r#"
        update replicaset/web-c5cffd86 from 8 to 11
        update replicaset/web-75d57ff579 from 5 to 7
    "#]],
    );
}

#[test]
fn a_paused_deployment_is_scaled_but_not_rolled_out() {
    let old = made(&web(3, "a"), 3, 1);
    let mut deployment = web(3, "b");
    deployment.spec.as_mut().unwrap().paused = true;
    check(steps(&snapshot(&deployment, vec![old.clone()])), expect![[r#""#]]);
    deployment.spec.as_mut().unwrap().replicas = Some(5);
    let snapshot = snapshot(&deployment, vec![old]);
    check(
        steps(&snapshot),
        expect![[r#"
        update replicaset/web-c5cffd86 from 3 to 5
    "#]],
    );
    let status = status_after(&snapshot).unwrap();
    assert_eq!(condition(&status, "Progressing"), "Unknown DeploymentPaused: Deployment is paused");
}

/// `kubectl rollout undo` writes an older template back: its ReplicaSet is used again, under a new revision.
#[test]
fn an_older_template_gets_its_replica_set_back_with_a_new_revision() {
    let (first, second) = (made(&web(1, "a"), 0, 1), made(&web(1, "b"), 1, 2));
    let undone = steps(&snapshot(&web(1, "a"), vec![first, second]));
    let [Action::Update(write)] = &undone[..] else { panic!("{undone:?}") };
    let set: ReplicaSet = write.object.decode_as().unwrap();
    assert_eq!(set.meta().annotations[annotation::REVISION], "3");
    assert_eq!(set.meta().annotations[annotation::REVISION_HISTORY], "1");
    assert_eq!(size(&set), 1);
}

#[test]
fn history_beyond_the_limit_is_removed_once_the_rollout_is_over() {
    let images = ["a", "b", "c", "d"];
    let mut sets: Vec<ReplicaSet> =
        (1..).zip(images).map(|(revision, image)| made(&web(1, image), 0, revision)).collect();
    sets.push(made(&web(1, "e"), 1, 5));
    let mut deployment = web(1, "e");
    deployment.spec.as_mut().unwrap().revision_history_limit = Some(2);
    deployment = status_after(&snapshot(&deployment, sets.clone())).unwrap();
    let removed = steps(&snapshot(&deployment, sets.clone()));
    let names: Vec<String> = sets[..2].iter().map(|set| format!("delete replicaset/{}", set.meta().name)).collect();
    assert_eq!(removed.iter().map(Action::to_string).collect::<Vec<_>>(), names);
}

#[test]
fn conditions_tell_of_success_and_of_a_rollout_that_does_not_move() {
    let deployment = web(2, "a");
    let mut set = made(&deployment, 2, 1);
    available(&mut set, 0);
    let moving = status_after(&snapshot(&deployment, vec![set.clone()])).unwrap();
    let mut late = snapshot(&moving, vec![set.clone()]);
    assert_eq!(status_after(&late), None, "it waits");
    late.now = process_runtime::clock::later(now(), jiff::SignedDuration::from_secs(601));
    let failed = status_after(&late).unwrap();
    let name = set.meta().name.clone();
    assert_eq!(
        condition(&failed, "Progressing"),
        format!("False ProgressDeadlineExceeded: ReplicaSet {name:?} has timed out progressing.")
    );
    available(&mut set, 2);
    let done = status_after(&snapshot(&failed, vec![set.clone()])).unwrap();
    assert_eq!(
        condition(&done, "Progressing"),
        format!("True NewReplicaSetAvailable: ReplicaSet {name:?} has successfully progressed.")
    );
    assert_eq!(condition(&done, "Available"), "True MinimumReplicasAvailable: Deployment has minimum availability.");
    assert_eq!(plan(&snapshot(&done, vec![set])), [], "it is settled");
}

#[test]
fn a_name_that_belongs_to_another_leads_to_the_next_one() {
    let deployment = web(1, "a");
    let mut taken = made(&deployment, 1, 1);
    taken.meta_mut().owner_references.clear();
    taken.meta_mut().labels.clear();
    let mut snapshot = snapshot(&deployment, vec![]);
    snapshot.same_name = Some(Arc::new(taken));
    assert_eq!(steps(&snapshot), []);
    let counted = status_after(&snapshot).unwrap();
    assert_eq!(counted.status.as_ref().unwrap().collision_count, Some(1));
    assert_ne!(revision::name_of_new_set(&counted), revision::name_of_new_set(&deployment));
}

/// What the ReplicaSet controller, the scheduler and the kubelets make of the sizes: pods come and go by and by.
fn advance(fake_objects: &mut FakeObjects, luck: &mut impl Iterator<Item = u8>) {
    for set in fake_objects.list::<ReplicaSet>() {
        let mut set = ReplicaSet::clone(&set);
        let before = set.status.as_ref().map_or(0, |status| status.available_replicas);
        let more = i32::from(luck.next().unwrap_or(9) % 4);
        let now_available = (before + more).min(size(&set));
        available(&mut set, now_available);
        fake_objects.put(&set);
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 32, ..ProptestConfig::default() })]

    #[test]
    fn rollouts_end_and_never_leave_their_limits(
        replicas in 0..20_i32, surge in 0..6_i32, unavailable in 0..6_i32,
        templates in proptest::collection::vec(0..4_u8, 1..4), luck in proptest::collection::vec(any::<u8>(), 0..200),
    ) {
        let mut luck = luck.into_iter();
        let mut fake_objects = FakeObjects::default().with([web(replicas, "first")]);
        let step = |fake_objects: &mut FakeObjects| -> bool {
            let deployment = fake_objects.get::<Deployment>("web").unwrap();
            let sets = fake_objects.list::<ReplicaSet>().iter().map(|set| ReplicaSet::clone(set)).collect();
            let actions = plan(&snapshot(&deployment, sets));
            for action in &actions {
                acting::<ReplicaSet>(fake_objects, action);
                acting::<Deployment>(fake_objects, action);
            }
            actions.iter().any(Action::is_write)
        };
        let settle = |fake_objects: &mut FakeObjects, luck: &mut std::vec::IntoIter<u8>, min: i32, max: i32| {
            for _ in 0..400 {
                let is_busy = step(fake_objects);
                let sets = fake_objects.list::<ReplicaSet>();
                let total: i32 = sets.iter().map(|set| size(set)).sum();
                let ready: i32 = sets.iter().map(|set| size::available(set).min(size(set))).sum();
                prop_assert!(total <= max, "{} pods, at most {} are allowed", total, max);
                prop_assert!(ready >= min, "{} available pods, at least {} are needed", ready, min);
                let is_ready = ready == total;
                advance(fake_objects, luck);
                if !is_busy && is_ready {
                    return Ok(());
                }
            }
            Err(TestCaseError::fail("the rollout does not end"))
        };
        settle(&mut fake_objects, &mut luck, 0, replicas)?;
        for template in templates {
            let before = fake_objects.get::<Deployment>("web").unwrap();
            let mut next = web(replicas, &template.to_string());
            rolling(&mut next, surge, unavailable);
            next.status.clone_from(&before.status);
            next.metadata.clone_from(&before.metadata);
            let limits = size::RollingUpdateLimits::of(&next);
            fake_objects.put(&next);
            settle(&mut fake_objects, &mut luck, replicas - limits.unavailable, replicas + limits.surge)?;
            let new = fake_objects.list::<ReplicaSet>().into_iter().find(|set| size(set) > 0);
            prop_assert_eq!(new.map_or(0, |set| size(&set)), replicas);
        }
    }
}

#[test]
fn a_template_gets_its_replica_set_of_0_2_back() {
    let with = |set_defaults: fn(&mut proto::k8s::core::v1::PodSpec)| {
        let mut deployment = web(2, "a");
        set_defaults(deployment.spec.as_mut().unwrap().template.as_mut().unwrap().spec.as_mut().unwrap());
        deployment
    };
    let sets = [made(&with(objects::pod::defaults::set), 2, 1), made(&web(2, "b"), 1, 2)];
    let rollout = rollout::Rollout::of(&with(objects::pod::defaults::set_in_template), &sets);
    assert_eq!(rollout.new, Some(&sets[0]));
}

use super::*;

fn an_hour_later(snapshot: Snapshot) -> Snapshot {
    Snapshot { now: now() + jiff::SignedDuration::from_hours(1), ..snapshot }
}

fn progress_after(snapshot: &Snapshot) -> String {
    condition(&status_after(snapshot).unwrap_or_else(|| Deployment::clone(&snapshot.deployment)), "Progressing")
}

#[test]
fn deadline_does_not_count_from_a_completed_rollout() {
    let sets = vec![made(&web(2, "a"), 0, 1), made(&web(2, "b"), 2, 2)];
    let done = status_after(&snapshot(&web(2, "b"), sets.clone())).unwrap();
    let undone = Deployment { status: done.status, ..web(2, "a") };
    assert!(progress_after(&an_hour_later(snapshot(&undone, sets))).starts_with("True NewReplicaSetAvailable"));
}

#[test]
fn terminating_deployment_does_not_time_out() {
    let mut deployment = status_after(&snapshot(&web(2, "a"), vec![])).unwrap();
    deployment.meta_mut().deletion_timestamp = Some(ago(0));
    assert!(progress_after(&an_hour_later(snapshot(&deployment, vec![]))).starts_with("True"));
}

#[test]
fn creation_error_lasts_until_the_replica_set_exists() {
    let rejected = |deployment: &Deployment| Snapshot { failure: Some("quota".into()), ..snapshot(deployment, vec![]) };
    let failed = status_after(&rejected(&web(2, "a"))).unwrap();
    assert!(progress_after(&an_hour_later(rejected(&failed))).starts_with("False ReplicaSetCreateError"));
    let created = an_hour_later(snapshot(&failed, vec![revision::new_set(&failed, 2, 1)]));
    assert!(progress_after(&created).starts_with("True NewReplicaSetCreated"));
    assert_eq!(status_after(&created).unwrap().status.unwrap().terminating_replicas, Some(0));
}

#[test]
fn changed_condition_moves_to_the_end() {
    let mut set = made(&web(2, "a"), 2, 1);
    let done = status_after(&snapshot(&web(2, "a"), vec![set.clone()])).unwrap();
    available(&mut set, 0);
    assert_eq!(status_after(&snapshot(&done, vec![set])).unwrap().status.unwrap().conditions[1].r#type, "Available");
}

#[test]
fn scaling_to_the_size_of_the_new_set_is_proportional() {
    let sets = vec![made(&web(5, "a"), 4, 1), made(&web(5, "b"), 2, 2)];
    let actions: Vec<String> = steps(&snapshot(&web(2, "b"), sets)).iter().map(Action::to_string).collect();
    assert_eq!(actions, ["update replicaset/web-c5cffd86 from 4 to 2", "update replicaset/web-75d57ff579 from 2 to 1"]);
}

#[test]
fn notation_of_a_quantity_starts_no_rollout() {
    let with_memory = |amount: &str| {
        let mut deployment = web(1, "a");
        let pod = deployment.spec.as_mut().unwrap().template.as_mut().unwrap().spec.as_mut().unwrap();
        pod.containers[0].resources.get_or_insert_default().limits.entry("memory".into()).or_default().string =
            amount.into();
        deployment
    };
    let sets = [made(&with_memory("1Mi"), 1, 1)];
    for (amount, is_same) in [("1048576", true), ("1M", false)] {
        assert_eq!(rollout::Rollout::of(&with_memory(amount), &sets).new.is_some(), is_same, "{amount}");
    }
}

#[test]
fn rollback_annotation_is_answered_and_removed() {
    for (requested, observed, image, warning) in [
        ("0", 0, "b", ""),
        ("1", 0, "a", ""),
        ("1", 1, "c", ""),
        ("3", 0, "c", "DeploymentRollbackTemplateUnchanged"),
        ("9", 0, "c", "DeploymentRollbackRevisionNotFound"),
    ] {
        let mut deployment = web(1, "c");
        deployment.meta_mut().annotations = labels(&[(revision::ROLLBACK_TO, requested)]);
        deployment.status.get_or_insert_default().observed_generation = observed;
        let sets = vec![made(&web(1, "a"), 0, 1), made(&web(1, "b"), 0, 2), made(&web(1, "c"), 1, 3)];
        let actions = steps(&snapshot(&deployment, sets));
        let Action::Update(write) = &actions[0] else { panic!("{actions:?}") };
        let updated: Deployment = write.object.decode_as().unwrap();
        assert!(updated.meta().annotations.is_empty());
        assert_eq!(updated.spec, web(1, image).spec);
        assert!(actions.last().unwrap().to_string().contains(warning), "{actions:?}");
    }
}

#[test]
fn changed_surge_of_a_paused_rollout_is_noted_in_every_active_set() {
    let mut deployment = web(5, "b");
    let sets = vec![made(&web(5, "a"), 4, 1), made(&deployment, 2, 2)];
    rolling(&mut deployment, 2, 0);
    deployment.spec.as_mut().unwrap().paused = true;
    let written = |action: Action| {
        let Action::Update(write) = action else { panic!("not an update") };
        write.object.decode_as::<ReplicaSet>().unwrap()
    };
    let sets: Vec<ReplicaSet> = steps(&snapshot(&deployment, sets)).into_iter().map(written).collect();
    let noted: Vec<_> = sets.iter().map(|set| revision::number(set, annotation::MAX_REPLICAS)).collect();
    assert_eq!(noted, [Some(7), Some(7)]);
    assert_eq!(steps(&snapshot(&deployment, sets)), []);
}

#[test]
fn scaling_of_equal_sets_favors_the_newer() {
    let (old, new) = (made(&web(5, "a"), 3, 1), made(&web(5, "b"), 3, 2));
    for (replicas, expected) in [(6, [3, 4]), (4, [2, 3]), (11, [6, 6]), (0, [0, 0])] {
        let mut sizes = crate::deployment::size::proportional(&web(replicas, "b"), &[&old, &new]);
        sizes.sort_by_key(|(set, _)| revision::revision(set));
        assert_eq!([sizes[0].1, sizes[1].1], expected, "{replicas}");
    }
}

#[test]
fn recreate_does_not_scale_proportionally() {
    let mut deployment = web(9, "b");
    let spec = deployment.spec.as_mut().unwrap();
    spec.paused = true;
    spec.strategy.as_mut().unwrap().r#type = "Recreate".into();
    let sets = [made(&web(5, "a"), 3, 1), made(&web(5, "b"), 3, 2)];
    assert_eq!(rollout::Rollout::of(&deployment, &sets).next(&deployment, &[], false), rollout::Step::Wait);
}

#[test]
fn unavailable_old_pods_go_before_those_of_older_sets() {
    let deployment = web(6, "c");
    let (healthy, mut broken) = (made(&web(6, "a"), 3, 1), made(&web(6, "b"), 3, 2));
    available(&mut broken, 1);
    let sizes = crate::deployment::size::of_old_sets(&deployment, &made(&deployment, 1, 3), &[&healthy, &broken]);
    assert_eq!(sizes, [(&broken, 2)]);
}

#[test]
fn oldest_set_with_the_template_is_the_new_one() {
    let deployment = web(1, "a");
    let mut sets = [made(&deployment, 1, 2), made(&deployment, 1, 1)];
    sets[1].meta_mut().name = "web-restored".into();
    assert_eq!(rollout::Rollout::of(&deployment, &sets).new, Some(&sets[1]));
}

#[test]
fn new_set_follows_annotations_and_min_ready_seconds() {
    let mut deployment = web(1, "a");
    let set = made(&deployment, 1, 1);
    deployment.meta_mut().annotations = labels(&[("team", "shop"), (annotation::LAST_APPLIED, "x")]);
    deployment.spec.as_mut().unwrap().min_ready_seconds = 8;
    let set = revision::up_to_date(&set, &deployment, 1);
    assert_eq!(set.meta().annotations["team"], "shop");
    assert!(!set.meta().annotations.contains_key(annotation::LAST_APPLIED));
    assert_eq!(set.spec.unwrap().min_ready_seconds, 8);
}

#[test]
fn progressing_condition_follows_pauses_and_needs_a_deadline() {
    let mut deployment = web(2, "a");
    let set = revision::new_set(&deployment, 2, 1);
    for (paused, deadline, expected) in [
        (false, 600, "True FoundNewReplicaSet"),
        (true, 600, "Unknown DeploymentPaused"),
        (false, 600, "Unknown DeploymentResumed"),
        (false, i32::MAX, ""),
    ] {
        let spec = deployment.spec.as_mut().unwrap();
        (spec.paused, spec.progress_deadline_seconds) = (paused, Some(deadline));
        deployment.status = status_after(&snapshot(&deployment, vec![set.clone()])).unwrap().status;
        assert_eq!(condition(&deployment, "Progressing").split(':').next(), Some(expected));
    }
}

#[test]
fn long_name_is_shortened_before_the_hash() {
    let mut deployment = web(1, "a");
    deployment.meta_mut().name = "w".repeat(253);
    let name = revision::name_of_new_set(&deployment);
    assert!(name.len() <= 253 && name.ends_with("-c5cffd86"), "{name}");
}

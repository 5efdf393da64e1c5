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

use super::*;

#[test]
fn revisions_in_use_count_toward_the_history_limit() {
    let mut fake_objects = settled(linux(1));
    for version in ["b", "c"] {
        edit(&mut fake_objects, "agent", |set: &mut DaemonSet| {
            image(set, version);
            let spec = set.spec.as_mut().unwrap();
            spec.revision_history_limit = Some(1);
            spec.update_strategy.as_mut().unwrap().r#type = "OnDelete".into();
        });
        settle(&mut fake_objects);
    }
    let kept: BTreeSet<i64> = fake_objects.list::<ControllerRevision>().iter().map(|kept| kept.revision).collect();
    assert_eq!(kept, BTreeSet::from([1, 3]));
}

#[test]
fn unused_copy_of_the_present_revision_is_deleted() {
    let fake_objects = settled(linux(0));
    let mut copy = ControllerRevision::clone(&fake_objects.list::<ControllerRevision>()[0]);
    (copy.meta_mut().name, copy.revision) = ("copy".into(), 0);
    assert_eq!(settle(&mut fake_objects.with([copy])), "delete controllerrevision/copy\n");
}

#[test]
fn new_generation_ends_the_backoff_of_a_waiting_pod() {
    let mut failures = Failures::default();
    failures.due("n1", "first", 1, now());
    assert!(failures.due("n1", "second", 1, now()) > now());
    assert_eq!(failures.due("n1", "second", 2, now()), now());
}

#[test]
fn percentage_of_no_eligible_nodes_disrupts_no_pod() {
    let mut fake_objects = settled(linux(1)).with([node("n1", "linux", Some(("dedicated", "NoSchedule")))]);
    edit(&mut fake_objects, "agent", |set: &mut DaemonSet| {
        image(set, "b");
        let limits = set.spec.as_mut().unwrap().update_strategy.as_mut().unwrap().rolling_update.as_mut().unwrap();
        limits.max_unavailable = Some(IntOrString { r#type: 1, int_val: 0, str_val: "50%".into() });
    });
    assert!(!settle(&mut fake_objects).contains("delete"));
}

#[test]
fn revision_without_a_hash_is_labeled_with_its_name() {
    let (mut fake_objects, hash) = (settled(linux(0)), "controller-revision-hash");
    let name = fake_objects.list::<ControllerRevision>()[0].meta().name.clone();
    edit(&mut fake_objects, &name, |revision: &mut ControllerRevision| drop(revision.meta_mut().labels.remove(hash)));
    settle(&mut fake_objects);
    assert_eq!(fake_objects.list::<ControllerRevision>()[0].meta().labels[hash], name);
}

#[test]
fn every_duplicate_of_a_standard_toleration_loses_its_time_limit() {
    let mut spec = plan::template(&agent(), "hash").spec.unwrap();
    spec.tolerations[0].toleration_seconds = Some(30);
    spec.tolerations.extend_from_within(..1);
    objects::daemon_placement::tolerate(&mut spec);
    assert!(spec.tolerations.iter().all(|toleration| toleration.toleration_seconds.is_none()));
}

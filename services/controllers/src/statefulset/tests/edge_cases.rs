use super::*;

#[test]
fn claim_with_another_controller_causes_a_warning() {
    for (policy, is_warned) in [("Delete", true), ("Retain", false)] {
        let mut set = web(0);
        with_claims(&mut set, "Retain", policy);
        let mut claim: PersistentVolumeClaim = named("data-web-0");
        claim.meta_mut().owner_references = vec![objects::meta::controlled_by(&pod("operator", &[]))];
        let mut fake_objects = settled(set).with([claim]);
        edit(&mut fake_objects, |set| set.spec.as_mut().unwrap().replicas = Some(1));
        let actions = plan(&observe(&fake_objects));
        assert_eq!(actions.iter().any(|action| action.to_string().contains("ConflictingController")), is_warned);
        assert_eq!(settle(&mut fake_objects), "create pod/web-0\n");
    }
}

#[test]
fn last_claim_template_of_a_name_wins() {
    let mut set = web(1);
    with_claims(&mut set, "Retain", "Retain");
    let templates = &mut set.spec.as_mut().unwrap().volume_claim_templates;
    templates.push(templates[0].clone());
    templates[1].meta_mut().labels = labels(&[("tier", "fast")]);
    let fake_objects = settled(set);
    assert_eq!(objects::pod::spec(&fake_objects.list::<Pod>()[0]).volumes.len(), 1);
    assert_eq!(fake_objects.list::<PersistentVolumeClaim>()[0].meta().labels["tier"], "fast");
}

#[test]
fn policy_change_is_reported_as_an_update() {
    let mut set = web(1);
    with_claims(&mut set, "Retain", "Retain");
    let mut fake_objects = settled(set);
    edit(&mut fake_objects, |set| with_claims(set, "Retain", "Delete"));
    let Some(Action::Update(write)) = plan(&observe(&fake_objects)).pop() else { panic!("no update") };
    assert_eq!(write.telling.unwrap().done.0, "SuccessfulUpdate");
}

#[test]
fn pod_with_another_name_is_released() {
    let mut other = pod("cache-0", &[("app", "web")]);
    other.meta_mut().owner_references = vec![objects::meta::controlled_by(&web(0))];
    assert_eq!(identity::owner_if_misnamed(&other), Some("web"));
    let snapshot = Snapshot { misnamed: vec![Arc::new(other)], ..observe(&settled(web(0))) };
    check(plan(&snapshot), expect_test::expect!["update pod/cache-0 released\n"]);
}

#[test]
fn claim_of_a_former_pod_is_stale_only_if_scaling_deletes_claims() {
    for (policy, is_stale) in [("Delete", true), ("Retain", false)] {
        let mut set = web(1);
        with_claims(&mut set, policy, "Retain");
        let (_, mut claim) = claims::wanted(&set, 0).next().unwrap();
        assert_eq!(claim.meta().labels, labels(&[("app", "web")]));
        claim.meta_mut().owner_references = vec![objects::meta::controlled_by(&pod("web-0", &[]))];
        assert_eq!(claims::is_left_behind(&claim, &set, "web-0"), is_stale);
    }
}

#[test]
fn terminating_set_without_revisions_updates_only_its_status() {
    let mut set = StatefulSet::clone(&observe(&settled(web(2))).set);
    set.meta_mut().deletion_timestamp = Some(ago(1));
    let history = revisions::history(&set, &Revisions::default());
    check(
        plan(&complete(Arc::new(set), Vec::new(), Vec::new(), history, now())),
        expect_test::expect!["status statefulset/web replicas=0 ready=0 available=0 current=0 updated=0\n"],
    );
}

//! Changes to live Services.

use expect_test::expect;

use super::*;

fn edit<K: proto::Resource + Clone>(objects: &mut FakeObjects, change: impl FnOnce(&mut K)) {
    let mut object = Arc::unwrap_or_clone(objects.list::<K>().remove(0));
    change(&mut object);
    objects.put(&object);
}

fn settle(objects: &mut FakeObjects) -> Vec<Arc<EndpointSlice>> {
    settles(objects, 1, |objects| plan(&snapshot(objects)), ACTING);
    objects.list()
}

fn sizes(objects: &mut FakeObjects) -> Vec<usize> {
    let mut sizes: Vec<usize> = settle(objects).iter().map(|slice| slice.endpoints.len()).collect();
    sizes.sort_unstable();
    sizes
}

#[test]
fn endpoints_are_mirrored_only_while_there_is_no_selector() {
    for kind in ["ClusterIP", "ExternalName"] {
        let mut objects = settled(service(), (0..120).map(member));
        edit(&mut objects, |it: &mut Service| it.spec.as_mut().unwrap().r#type = kind.into());
        edit(&mut objects, |it: &mut Service| it.spec.as_mut().unwrap().selector.clear());
        assert_eq!(sizes(&mut objects), [20, 100, 120]);
        edit(&mut objects, |it: &mut Service| it.spec.as_mut().unwrap().selector = labels(&[("app", "web")]));
        assert_eq!(sizes(&mut objects), [20, 100]);
    }
}

#[test]
fn mirroring_stops_for_skipped_endpoints_locks_and_empty_subsets() {
    let changes: [fn(&mut Endpoints); 3] = [
        |it| it.meta_mut().labels = labels(&[(label::SKIP_MIRROR, "true")]),
        |it| it.meta_mut().annotations = labels(&[("control-plane.alpha.kubernetes.io/leader", "")]),
        |it| it.subsets.clear(),
    ];
    for change in changes {
        let mut objects = settled(service(), [member(1)]).without::<EndpointSlice>("web-4");
        edit(&mut objects, |it: &mut Service| it.spec.as_mut().unwrap().selector.clear());
        edit(&mut objects, |it: &mut Endpoints| it.subsets.extend_from_within(..));
        assert_eq!(sizes(&mut objects), [1], "the duplicate is dropped");
        edit(&mut objects, change);
        assert!(settle(&mut objects).is_empty());
    }
}

#[test]
fn terminating_service_updates_its_slices_but_gets_no_new_ones() {
    let mut objects = settled(service(), [member(1)]).with([member(2)]);
    edit(&mut objects, |it: &mut Service| it.meta_mut().deletion_timestamp = Some(ago(1)));
    assert_eq!(sizes(&mut objects), [2]);
    edit(&mut objects, |it: &mut EndpointSlice| it.meta_mut().owner_references.clear());
    assert!(settle(&mut objects).is_empty());
}

#[test]
fn terminating_slice_is_replaced() {
    let mut objects = settled(service(), [member(1)]);
    edit(&mut objects, |it: &mut EndpointSlice| it.meta_mut().deletion_timestamp = Some(ago(1)));
    assert_eq!(sizes(&mut objects), [1, 1]);
}

#[test]
fn slice_is_reused_when_its_ports_change() {
    let mut objects = settled(service(), []).with([member(1)]);
    assert_eq!(settle(&mut objects)[0].meta().name, "web-4");
    edit(&mut objects, |it: &mut Service| it.spec.as_mut().unwrap().ports[0].name = "admin".into());
    assert_eq!(settle(&mut objects)[0].meta().name, "web-4");
}

#[test]
fn endpoints_that_fit_no_slice_get_one_new_slice() {
    assert_eq!(sizes(&mut settled(service(), (0..95).map(member)).with((95..105).map(member))), [10, 95]);
}

#[test]
fn each_family_has_a_slice() {
    let mut dual = service();
    dual.spec.as_mut().unwrap().ip_families = vec!["IPv4".into(), "IPv6".into()];
    assert_eq!(sizes(&mut settled(dual.clone(), [])), [0, 0]);
    assert_eq!(sizes(&mut settled(dual, [member(1)])), [0, 1]);
}

#[test]
fn headless_label_follows_the_cluster_ip() {
    for (address, expected) in [("None", Some("")), ("10.96.0.7", None)] {
        let mut labeled = service();
        labeled.meta_mut().labels = labels(&[(label::HEADLESS, "yes")]);
        labeled.spec.as_mut().unwrap().cluster_ip = address.into();
        let slices = settled(labeled, []).list::<EndpointSlice>();
        assert_eq!(slices[0].meta().labels.get(label::HEADLESS).map(String::as_str), expected);
    }
}

#[test]
fn manual_endpoints_are_deleted_only_after_their_service() {
    let (controller, key) = (EndpointsOfServices::new(), Key::new("default", "web"));
    let manual: Endpoints = named("web");
    let seen = [false, true, false].map(|has_service| controller.had_service(&key, has_service, Some(manual.meta())));
    assert_eq!(seen, [false, true, true]);
    assert!(!controller.had_service(&key, false, Some(&ObjectMeta::default())), "recreated with another uid");
    let objects = FakeObjects::default().with([manual]);
    check(plan(&Snapshot { had_service: true, ..snapshot(&objects) }), expect!["delete endpoints/web\n"]);
}

#[test]
fn trigger_time_is_the_earliest_change_and_causes_no_write() {
    let mut objects = FakeObjects::default().with([service()]);
    let mut changes = Trigger::default();
    for age in [10, 40, 20] {
        changes.add_readiness_change(&ready(member(1), age));
    }
    settles(&mut objects, 1, |objects| plan(&Snapshot { trigger: changes, ..snapshot(objects) }), ACTING);
    assert_eq!(settle(&mut objects)[0].meta().annotations[trigger::TRIGGER_TIME], "1970-01-12T13:46:00Z");
    objects.put(&member(1));
    assert!(settle(&mut objects)[0].meta().annotations.is_empty());
}

#[test]
fn topology_mode_reports_its_changes() {
    for (mode, is_changed, had_hints, has_hints, expected) in [
        ("Auto", true, false, false, "TopologyAwareHintsDisabled"),
        ("Auto", false, false, true, "TopologyAwareHintsEnabled"),
        ("Auto", false, true, true, ""),
        ("Auto", false, true, false, "TopologyAwareHintsDisabled"),
        ("Disabled", true, true, false, "TopologyAwareHintsDisabled"),
        ("Disabled", false, false, true, ""),
    ] {
        let mut service = service();
        service.meta_mut().annotations = labels(&[(objects::annotation::TOPOLOGY_MODE, mode)]);
        let reason = match hints::event(&service, is_changed, had_hints, has_hints) {
            Some(Action::Event(event)) => event.reason,
            _ => String::new(),
        };
        assert_eq!(reason, expected);
    }
}

#[test]
fn leftover_endpoints_are_not_mirrored_once_they_are_stale() {
    let is_stale = |objects: &FakeObjects| {
        let seen = snapshot(objects);
        leftover::is_stale(&seen.endpoints.unwrap(), &seen.slices, |_, name| objects.get::<Pod>(name))
    };
    let left = || {
        let mut objects = settled(service(), [member(1)]);
        edit(&mut objects, |it: &mut Service| it.spec.as_mut().unwrap().selector.clear());
        objects
    };
    assert!(!is_stale(&left()));
    assert!(is_stale(&left().with([named::<EndpointSlice>("manual")])));
    assert!(is_stale(&left().with([running(member(1), "n1", "10.244.9.9")])));
    assert!(plan(&Snapshot { are_endpoints_stale: true, ..snapshot(&left()) }).is_empty());

    let takeovers: [fn(&mut Endpoints); 2] =
        [|it| it.meta_mut().labels.clear(), |it| it.subsets[0].addresses[0].target_ref = None];
    for takeover in takeovers {
        let mut objects = left().without::<Pod>("p1");
        assert!(is_stale(&objects));
        edit(&mut objects, takeover);
        assert!(!is_stale(&objects));
    }

    let mut mirrored = left();
    settle(&mut mirrored);
    assert!(!is_stale(&mirrored.without::<Pod>("p1")), "a mirror keeps following its Endpoints");
}

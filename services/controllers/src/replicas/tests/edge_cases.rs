use super::*;

fn planned(owner: ReplicationController, pods: Vec<Pod>) -> String {
    plan(&snapshot(owner, pods)).iter().map(Action::to_string).collect::<Vec<_>>().join("; ")
}

#[test]
fn pods_inherit_only_labels_annotations_and_finalizers() {
    let mut pasted = member("live");
    pasted.meta_mut().finalizers = vec!["example.org/hold".into()];
    let template = PodTemplateSpec { metadata: pasted.metadata, spec: None };
    let meta = crate::ownership::pod_from_template(&web(1), Some(&template)).metadata.unwrap();
    assert_eq!([meta.name, meta.uid, meta.resource_version], [""; 3]);
    assert_eq!((meta.labels.len(), meta.finalizers.len()), (1, 1));
}

#[test]
fn uid_decides_between_similar_ages() {
    for (age, deleted) in [(300, "delete pod/alpha"), (200, "delete pod/omega")] {
        assert!(planned(web(1), vec![ready(member("alpha"), 500), ready(member("omega"), age)]).ends_with(deleted));
    }
}

#[test]
fn restarts_of_sidecars_break_ties() {
    use proto::k8s::core::v1::{Container, ContainerStatus};
    for (restart_policy, deleted) in [(Some("Always".to_owned()), "delete pod/b"), (None, "delete pod/a")] {
        let mut restarted = member("b");
        restarted.spec.as_mut().unwrap().init_containers = vec![Container { restart_policy, ..Default::default() }];
        restarted.status.as_mut().unwrap().init_container_statuses =
            vec![ContainerStatus { restart_count: 2, ..Default::default() }];
        assert!(planned(web(1), vec![member("a"), restarted]).ends_with(deleted));
    }
}

#[test]
fn clock_skew_of_a_node_does_not_delay_availability() {
    assert!(planned(web(1), vec![ready(member("a"), -300)]).ends_with("available=1"));
}

#[test]
fn finished_pod_is_not_released() {
    let mut finished = owned(pod("a", &[]));
    finished.status.as_mut().unwrap().phase = "Failed".into();
    assert!(!planned(web(0), vec![finished]).contains("released"));
}

#[test]
fn terminating_owner_counts_only_matching_pods() {
    let mut owner = web(1);
    owner.meta_mut().deletion_timestamp = Some(ago(0));
    assert!(planned(owner, vec![owned(pod("a", &[]))]).contains("replicas=0"));
}

#[test]
fn adoption_replaces_a_plain_reference_to_the_owner() {
    let mut orphan = member("a");
    orphan.meta_mut().owner_references[0].controller = None;
    let Action::Update(write) = crate::ownership::adopt(&web(1), &orphan) else { panic!("not an update") };
    assert_eq!(write.object.decode_as::<Pod>().unwrap().meta().owner_references, member("a").meta().owner_references);
}

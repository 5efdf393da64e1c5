//! Pods with claims: where they are bound, and what they wait for.

use std::sync::Arc;

use expect_test::expect;
use objects::volume::{BIND_COMPLETED, SELECTED_NODE};
use proto::{
    Kind,
    k8s::{
        core::v1::{
            NodeSelector, NodeSelectorRequirement, NodeSelectorTerm, PersistentVolume, PersistentVolumeClaim,
            PersistentVolumeClaimSpec, PersistentVolumeClaimVolumeSource, PersistentVolumeSpec, PersistentVolumeStatus,
            Volume, VolumeNodeAffinity, VolumeResourceRequirements, VolumeSource,
        },
        storage::v1::StorageClass,
    },
};

use crate::{
    cache::{ClaimVolume, ClusterCache},
    filter::volume_binding::VolumeState,
    queueing_hints::{ClusterChanges, Retry},
    testing::{HOST, PodBuilder, cache, decide, node, pod, quantities, with_pods},
};

fn user(name: &str, claims: &[&str]) -> PodBuilder {
    let volume = |claim: &&str| {
        let claim = PersistentVolumeClaimVolumeSource { claim_name: claim.to_string(), read_only: false };
        let source = VolumeSource { persistent_volume_claim: Some(claim), ..VolumeSource::default() };
        Volume { name: "data".to_owned(), volume_source: Some(source) }
    };
    pod(name).spec(|spec| spec.volumes.extend(claims.iter().map(volume)))
}

fn claim(name: &str, class: &str, volume: &str) -> PersistentVolumeClaim {
    let resources = VolumeResourceRequirements { requests: quantities(&[("storage", "1Gi")]), ..Default::default() };
    let spec = PersistentVolumeClaimSpec {
        access_modes: vec!["ReadWriteOnce".to_owned()],
        storage_class_name: Some(class.to_owned()),
        volume_name: volume.to_owned(),
        resources: Some(resources),
        ..Default::default()
    };
    let mut claim = PersistentVolumeClaim { spec: Some(spec), ..Default::default() };
    let meta = claim.meta_mut();
    (meta.namespace, meta.name, meta.uid) = ("default".to_owned(), name.to_owned(), format!("uid-{name}"));
    if !volume.is_empty() {
        meta.annotations.insert(BIND_COMPLETED.to_owned(), "yes".to_owned());
    }
    claim
}

/// A free volume of the class "disks" on one node.
fn disk(name: &str, node: &str) -> PersistentVolume {
    let requirement =
        NodeSelectorRequirement { key: HOST.to_owned(), operator: "In".to_owned(), values: vec![node.to_owned()] };
    let term = NodeSelectorTerm { match_expressions: vec![requirement], ..Default::default() };
    let spec = PersistentVolumeSpec {
        access_modes: vec!["ReadWriteOnce".to_owned()],
        capacity: quantities(&[("storage", "1Gi")]),
        storage_class_name: "disks".to_owned(),
        node_affinity: Some(VolumeNodeAffinity { required: Some(NodeSelector { node_selector_terms: vec![term] }) }),
        ..Default::default()
    };
    let status = PersistentVolumeStatus { phase: "Available".to_owned(), ..Default::default() };
    let mut volume = PersistentVolume { spec: Some(spec), status: Some(status), ..Default::default() };
    volume.meta_mut().name = name.to_owned();
    volume
}

/// Two nodes, the class "folders", whose volumes are made where they are needed, and "disks", whose exist.
fn cluster(claims: Vec<PersistentVolumeClaim>, volumes: Vec<PersistentVolume>) -> ClusterCache {
    let mut cache = cache([node("n1"), node("n2")]);
    for (name, provisioner) in [("folders", "forestay.dev/local-folder"), ("disks", "kubernetes.io/no-provisioner")] {
        let mut class = StorageClass {
            provisioner: provisioner.to_owned(),
            volume_binding_mode: Some("WaitForFirstConsumer".to_owned()),
            ..Default::default()
        };
        class.meta_mut().name = name.to_owned();
        cache.volumes.observe_class(name, Some(Arc::new(class)));
    }
    for claim in claims {
        cache.volumes.observe_claim(format!("default/{}", claim.meta().name), Some(Arc::new(claim)));
    }
    for volume in volumes {
        cache.volumes.observe_volume(&volume.meta().name.clone(), Some(Arc::new(volume)));
    }
    cache
}

#[test]
fn pods_go_where_their_volume_is() {
    let cache = cluster(vec![claim("data", "disks", "d2"), claim("lost", "disks", "d9")], vec![disk("d2", "n2")]);
    assert_eq!(decide(&cache, user("a", &["data"])), "bind n2");
    #[rustfmt::skip]
    expect!["0/2 nodes are available: 1 node(s) didn't match PersistentVolume's node affinity, 1 node(s) didn't match Pod's node affinity/selector."]
        .assert_eq(&decide(&cache, user("a", &["data"]).node_selector(HOST, "n1")));
    expect!["0/2 nodes are available: 2 node(s) unavailable due to one or more pvc(s) bound to non-existent pv(s)."]
        .assert_eq(&decide(&cache, user("a", &["lost"])));
}

#[test]
fn what_a_pod_waits_for_is_said_once_not_per_node() {
    let cache = cluster(vec![claim("fast", "none", "")], vec![]);
    expect![[r#"0/2 nodes are available: persistentvolumeclaim "data" not found."#]]
        .assert_eq(&decide(&cache, user("a", &["data"])));
    expect!["0/2 nodes are available: pod has unbound immediate PersistentVolumeClaims."]
        .assert_eq(&decide(&cache, user("a", &["fast"])));
}

#[test]
fn a_claim_gets_its_volume_on_the_node_of_its_first_pod() {
    let mut selected = claim("selected", "folders", "");
    selected.meta_mut().annotations.insert(SELECTED_NODE.to_owned(), "n2".to_owned());
    let mut cache = cluster(vec![claim("new", "folders", ""), selected], vec![]);
    assert_eq!(decide(&cache, user("a", &["selected"])), "bind n2");
    assert_eq!(decide(&cache, user("a", &["new"])), "bind n1");
    // While that is being written, a second pod already follows the first.
    let chosen = VolumeState::of(&cache, &user("a", &["new"]).info()).find_volumes(&cache.nodes()[1]).unwrap();
    assert_eq!(chosen[0].volume, ClaimVolume::Provisioned);
    cache.volumes.assume(&chosen);
    assert_eq!(decide(&cache, user("b", &["new"])), "bind n2");
    cache.volumes.forget(&chosen);
    assert_eq!(decide(&cache, user("b", &["new"])), "bind n1");
}

#[test]
fn two_claims_do_not_get_the_same_volume() {
    let claims = || vec![claim("a", "disks", ""), claim("b", "disks", "")];
    let none = expect!["0/2 nodes are available: 2 node(s) didn't find available persistent volumes to bind."];
    let apart = cluster(claims(), vec![disk("d1", "n1"), disk("d2", "n2")]);
    none.assert_eq(&decide(&apart, user("both", &["a", "b"])));
    let mut together = cluster(claims(), vec![disk("d1", "n2"), disk("d2", "n2")]);
    assert_eq!(decide(&together, user("both", &["a", "b"])), "bind n2");

    let first = VolumeState::of(&together, &user("one", &["a"]).info()).find_volumes(&together.nodes()[1]).unwrap();
    assert_eq!(first[0].volume, ClaimVolume::Existing("d1".to_owned()));
    together.volumes.assume(&first);
    let second = VolumeState::of(&together, &user("two", &["b"]).info()).find_volumes(&together.nodes()[1]).unwrap();
    assert_eq!(second[0].volume, ClaimVolume::Existing("d2".to_owned()));
}

#[test]
fn a_claim_for_one_pod_is_free_once_that_has_left() {
    let mut exclusive = claim("data", "disks", "d1");
    exclusive.spec.get_or_insert_default().access_modes = vec!["ReadWriteOncePod".to_owned()];
    let cache = cluster(vec![exclusive], vec![disk("d1", "n1")]);
    let mut cache = with_pods(cache, [("n1", user("first", &["data"]))]);
    expect!["0/2 nodes are available: 2 node(s) unavailable due to PersistentVolumeClaim with ReadWriteOncePod access mode already in-use by another pod."]
        .assert_eq(&decide(&cache, user("second", &["data"])));
    let (first, left) = cache.remove_pod(&user("first", &[]).info().key).unwrap();
    assert_eq!(decide(&cache, user("second", &["data"])), "bind n1");
    // Also for a pod that does not fit the node which the first one left.
    let mut changes = ClusterChanges::default();
    changes.pod_left(first, left);
    let elsewhere = user("third", &["data"]).node_selector(HOST, "n2").requirements();
    assert_eq!(changes.retry(&cache, &elsewhere), Retry::AfterBackoff);
}

fn volume_on_n1(cache: &ClusterCache) -> ClaimVolume {
    VolumeState::of(cache, &user("p", &["data"]).info()).find_volumes(&cache.nodes()[0]).unwrap().remove(0).volume
}

#[test]
fn reserved_volume_excludes_free_volumes_on_other_nodes() {
    for uid in ["", "uid-data"] {
        let mut reserved = disk("d2", "n2");
        let reference = reserved.spec.get_or_insert_default().claim_ref.get_or_insert_default();
        (reference.namespace, reference.name, reference.uid) =
            ("default".to_owned(), "data".to_owned(), uid.to_owned());
        let cache =
            cluster(vec![claim("data", "disks", ""), claim("other", "disks", "")], vec![disk("d1", "n1"), reserved]);
        assert_eq!(decide(&cache, user("p", &["data"])), "bind n2");
        assert!(decide(&cache, user("p", &["other"]).node_selector(HOST, "n2")).starts_with("0/2"));
    }
}

#[test]
fn smallest_volume_is_selected_regardless_of_extra_access_modes() {
    let (mut large, mut small) = (disk("large", "n1"), disk("small", "n1"));
    large.spec.get_or_insert_default().capacity = quantities(&[("storage", "9Gi")]);
    small.spec.get_or_insert_default().access_modes.push("ReadOnlyMany".to_owned());
    let cache = cluster(vec![claim("data", "disks", "")], vec![large, small]);
    assert_eq!(volume_on_n1(&cache), ClaimVolume::Existing("small".to_owned()));
}

#[test]
fn claim_being_provisioned_gets_no_existing_volume() {
    let (mut data, mut free) = (claim("data", "folders", ""), disk("d1", "n1"));
    data.meta_mut().annotations.insert(SELECTED_NODE.to_owned(), "n1".to_owned());
    free.spec.get_or_insert_default().storage_class_name = "folders".to_owned();
    assert_eq!(volume_on_n1(&cluster(vec![data], vec![free])), ClaimVolume::Provisioned);
}

#[test]
fn images_need_a_node_with_support_and_space_for_all_of_them() {
    let mut cache = cluster(vec![claim("a", "sized", ""), claim("b", "sized", "")], vec![]);
    let class = StorageClass {
        provisioner: "forestay.dev/sized".to_owned(),
        volume_binding_mode: Some("WaitForFirstConsumer".to_owned()),
        ..Default::default()
    };
    cache.volumes.observe_class("sized", Some(Arc::new(class)));
    assert!(decide(&cache, user("p", &["a"])).contains("does not support sized volumes"));
    let mut capable = node("n2").build();
    let support = objects::volume::NodeSupport { available_bytes: 1 << 30, ..Default::default() };
    capable.meta_mut().annotations.extend([support.annotation()]);
    cache.observe_node(&capable);
    assert_eq!(decide(&cache, user("p", &["a"])), "bind n2");
    assert!(decide(&cache, user("p", &["a", "b"])).starts_with("0/2"));
}

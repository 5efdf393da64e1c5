//! Limits of drivers, zones of volumes, storage that is left, and disks that pods cannot share.

use std::{collections::BTreeMap, sync::Arc};

use expect_test::expect;
use objects::volume::BIND_COMPLETED;
use proto::{
    Kind,
    k8s::{
        core::v1::{
            CsiPersistentVolumeSource, IscsiVolumeSource, PersistentVolume, PersistentVolumeClaim,
            PersistentVolumeClaimSpec, PersistentVolumeClaimVolumeSource, PersistentVolumeSource, PersistentVolumeSpec,
            Volume, VolumeResourceRequirements, VolumeSource,
        },
        resource::Quantity,
        storage::v1::{
            CsiDriver, CsiDriverSpec, CsiNode, CsiNodeDriver, CsiNodeSpec, CsiStorageCapacity, StorageClass,
            VolumeAttachment, VolumeAttachmentSource, VolumeAttachmentSpec, VolumeNodeResources,
        },
    },
};

use crate::{
    cache::{ClusterCache, claim_key},
    preemption::{Preemption, plan},
    schedule::{Decision, NodeSample, schedule},
    testing::{PodBuilder, ZONE, cache, decide, node, pod, quantities, selector, with_pods},
};

const DRIVER: &str = "disk.example";

fn with_volume(pod: PodBuilder, source: VolumeSource) -> PodBuilder {
    pod.spec(|spec| spec.volumes.push(Volume { name: "v".to_owned(), volume_source: Some(source) }))
}

fn user(name: &str, claim: &str) -> PodBuilder {
    let claim = PersistentVolumeClaimVolumeSource { claim_name: claim.to_owned(), read_only: false };
    with_volume(pod(name), VolumeSource { persistent_volume_claim: Some(claim), ..VolumeSource::default() })
}

/// A claim, bound to a volume of the driver with the same name.
pub(super) fn bind(cache: &mut ClusterCache, name: &str, labels: &[(&str, &str)]) {
    let source = CsiPersistentVolumeSource {
        driver: DRIVER.to_owned(),
        volume_handle: name.to_owned(),
        ..CsiPersistentVolumeSource::default()
    };
    let source = PersistentVolumeSource { csi: Some(source), ..PersistentVolumeSource::default() };
    let spec = PersistentVolumeSpec { persistent_volume_source: Some(source), ..PersistentVolumeSpec::default() };
    let mut volume = PersistentVolume { spec: Some(spec), ..PersistentVolume::default() };
    volume.meta_mut().name = name.to_owned();
    volume.meta_mut().labels = labels.iter().map(|(key, value)| (key.to_string(), value.to_string())).collect();
    cache.volumes.observe_volume(name, Some(Arc::new(volume)));
    let spec = PersistentVolumeClaimSpec { volume_name: name.to_owned(), ..PersistentVolumeClaimSpec::default() };
    let mut claim = PersistentVolumeClaim { spec: Some(spec), ..PersistentVolumeClaim::default() };
    (claim.meta_mut().namespace, claim.meta_mut().name) = ("default".to_owned(), name.to_owned());
    claim.meta_mut().annotations.insert(BIND_COMPLETED.to_owned(), "yes".to_owned());
    cache.volumes.observe_claim(claim_key("default", name), Some(Arc::new(claim)));
}

pub(super) fn limit(cache: &mut ClusterCache, node: &str, count: i32) -> bool {
    let allocatable = Some(VolumeNodeResources { count: Some(count) });
    let driver = CsiNodeDriver { name: DRIVER.to_owned(), allocatable, ..CsiNodeDriver::default() };
    let csi_node = CsiNode { spec: Some(CsiNodeSpec { drivers: vec![driver] }), ..CsiNode::default() };
    cache.volumes.csi.observe_node(node, Some(&csi_node))
}

#[test]
fn a_node_has_no_more_volumes_of_a_driver_than_it_can() {
    let mut cache = cache([node("n1")]);
    ["a", "b", "c"].iter().for_each(|name| bind(&mut cache, name, &[]));
    limit(&mut cache, "n1", 2);
    let mut cache = with_pods(cache, [("n1", user("one", "a"))]);
    assert_eq!(decide(&cache, user("two", "b")), "bind n1");

    let source = VolumeAttachmentSource { persistent_volume_name: Some("c".to_owned()), ..Default::default() };
    let spec = VolumeAttachmentSpec { attacher: DRIVER.to_owned(), node_name: "n1".to_owned(), source: Some(source) };
    let attachment = VolumeAttachment { spec: Some(spec), ..VolumeAttachment::default() };
    assert!(!cache.volumes.csi.observe_attachment("va", Some(&attachment)));
    expect!["0/1 nodes are available: 1 node(s) exceed max volume count."].assert_eq(&decide(&cache, user("two", "b")));
    // What the node has already needs no further place.
    assert_eq!(decide(&cache, user("again", "a")), "bind n1");
    assert_eq!(decide(&cache, user("attached", "c")), "bind n1");
    assert_eq!(decide(&cache, pod("without")), "bind n1");

    assert!(cache.volumes.csi.observe_attachment("va", None), "a volume that left makes place for another");
    assert_eq!(decide(&cache, user("two", "b")), "bind n1");
    assert!(limit(&mut cache, "n1", 3) && !limit(&mut cache, "n1", 3), "only a higher limit helps");
}

#[test]
fn a_volume_is_used_in_its_zones() {
    let old = "failure-domain.beta.kubernetes.io/zone";
    let mut cache = cache([node("n1").zone("a"), node("n2").zone("b"), node("n3").zone("c")]);
    bind(&mut cache, "b", &[(ZONE, "b")]);
    bind(&mut cache, "bc", &[(ZONE, "b__c")]);
    bind(&mut cache, "old", &[(old, "c")]);
    bind(&mut cache, "far", &[(ZONE, "d")]);
    assert_eq!(decide(&cache, user("p", "b")), "bind n2");
    assert_eq!(decide(&cache, user("p", "bc").node_selector(ZONE, "c")), "bind n3");
    assert_eq!(decide(&cache, user("p", "old")), "bind n3");
    expect!["0/3 nodes are available: 3 node(s) had no available volume zone."]
        .assert_eq(&decide(&cache, user("p", "far")));
    // A cluster without zones has none to keep to.
    cache.observe_node(&node("n1").build());
    assert_eq!(decide(&cache, user("p", "far")), "bind n1");
}

#[test]
fn a_volume_is_made_where_its_driver_has_storage_left() {
    let mut cache = cache([node("n1").label("pool", "1"), node("n2").label("pool", "2")]);
    let mut class = StorageClass {
        provisioner: DRIVER.to_owned(),
        volume_binding_mode: Some("WaitForFirstConsumer".to_owned()),
        ..StorageClass::default()
    };
    class.meta_mut().name = "disks".to_owned();
    cache.volumes.observe_class("disks", Some(Arc::new(class)));
    let resources = VolumeResourceRequirements { requests: quantities(&[("storage", "10Gi")]), ..Default::default() };
    let spec = PersistentVolumeClaimSpec {
        storage_class_name: Some("disks".to_owned()),
        resources: Some(resources),
        ..PersistentVolumeClaimSpec::default()
    };
    let mut claim = PersistentVolumeClaim { spec: Some(spec), ..PersistentVolumeClaim::default() };
    (claim.meta_mut().namespace, claim.meta_mut().name) = ("default".to_owned(), "new".to_owned());
    cache.volumes.observe_claim(claim_key("default", "new"), Some(Arc::new(claim)));
    assert_eq!(decide(&cache, user("p", "new")), "bind n1");

    let spec = CsiDriverSpec { storage_capacity: Some(true), ..CsiDriverSpec::default() };
    let driver = CsiDriver { spec: Some(spec), ..CsiDriver::default() };
    cache.volumes.csi.observe_driver(DRIVER, Some(&driver));
    expect!["0/2 nodes are available: 2 node(s) did not have enough free storage."]
        .assert_eq(&decide(&cache, user("p", "new")));
    for (pool, left) in [("1", "9Gi"), ("2", "10Gi")] {
        let capacity = CsiStorageCapacity {
            storage_class_name: "disks".to_owned(),
            node_topology: Some(selector(&format!("pool={pool}"))),
            capacity: Some(Quantity { string: left.to_owned() }),
            ..CsiStorageCapacity::default()
        };
        assert!(cache.volumes.csi.observe_capacity(claim_key("kube-system", pool), Some(Arc::new(capacity))));
    }
    assert_eq!(decide(&cache, user("p", "new")), "bind n2");
}

#[test]
fn pods_of_one_node_share_a_disk_only_for_reading() {
    let disk = |name: &str, iqn: &str, read_only: bool| {
        let iscsi = IscsiVolumeSource { iqn: iqn.to_owned(), read_only, ..IscsiVolumeSource::default() };
        with_volume(pod(name), VolumeSource { iscsi: Some(iscsi), ..VolumeSource::default() })
    };
    let cache = with_pods(cache([node("n1")]), [("n1", disk("w", "a", false)), ("n1", disk("r", "b", true))]);
    let decisions: BTreeMap<&str, String> = BTreeMap::from([
        ("the same", decide(&cache, disk("p", "a", true))),
        ("both read", decide(&cache, disk("p", "b", true))),
        ("another", decide(&cache, disk("p", "c", false))),
    ]);
    let refused = "0/1 nodes are available: 1 node(s) had no available disk.";
    assert_eq!(decisions["the same"], refused);
    assert_eq!((decisions["both read"].as_str(), decisions["another"].as_str()), ("bind n1", "bind n1"));
}

#[test]
fn volume_limit_counts_nominated_pods_but_not_victims() {
    let mut cache = cache([node("n1")]);
    ["a", "b"].iter().for_each(|name| bind(&mut cache, name, &[]));
    limit(&mut cache, "n1", 1);
    cache.nominations.nominate(&user("low", "a").info(), "n1");
    assert!(decide(&cache, user("peer", "b")).contains("exceed max volume count"));

    let cache = with_pods(cache, [("n1", user("low", "a")), ("n1", pod("other"))]);
    let high = user("high", "b").priority(9).requirements();
    let Decision::Unschedulable(error) = schedule(&cache, &high, NodeSample::default()) else {
        panic!("the node is at its limit")
    };
    let expected = Preemption::Evict { node: "n1".into(), victims: vec![user("low", "a").info()] };
    assert_eq!(plan(&cache, &high, &error, &Arc::default(), 0), expected);
}

#[test]
fn malformed_zone_label_is_ignored() {
    for zones in ["", "b____c"] {
        let mut cache = cache([node("n1").zone("a")]);
        bind(&mut cache, "data", &[(ZONE, zones)]);
        assert_eq!(decide(&cache, user("p", "data")), "bind n1");
    }
}

//! Plans for claims and volumes, as transcripts, and bindings in every order.

use std::{collections::BTreeMap, sync::Arc};

use controller_runtime::Action;
use expect_test::expect;
use objects::{
    condition,
    volume::{BIND_COMPLETED, PROVISIONED_BY, SELECTED_NODE, VOLUME_PROTECTION, is_bound, local},
};
use proptest::prelude::*;
use proto::{
    Kind, Resource,
    k8s::{
        core::v1::{
            EphemeralVolumeSource, Node, NodeCondition, ObjectReference, PersistentVolume, PersistentVolumeClaim,
            PersistentVolumeClaimSpec, PersistentVolumeClaimTemplate, PersistentVolumeClaimVolumeSource,
            PersistentVolumeSpec, Pod, Volume, VolumeResourceRequirements, VolumeSource,
        },
        resource::Quantity,
        storage::v1::StorageClass,
    },
};

use super::{binder, ephemeral, provisioner::CandidateNode, volume};
use crate::testing::{ago, check, named, now, pod, running};

const LOCAL: &str = "standard";

fn storage(size: &str) -> BTreeMap<String, Quantity> {
    [("storage".to_owned(), Quantity { string: size.to_owned() })].into()
}

/// A claim that the API server has admitted.
fn claim(name: &str, class: &str, size: &str) -> PersistentVolumeClaim {
    let mut claim: PersistentVolumeClaim = named(name);
    claim.meta_mut().finalizers = vec!["kubernetes.io/pvc-protection".into()];
    claim.spec = Some(PersistentVolumeClaimSpec {
        access_modes: vec!["ReadWriteOnce".into()],
        resources: Some(VolumeResourceRequirements { requests: storage(size), ..Default::default() }),
        storage_class_name: Some(class.into()),
        ..Default::default()
    });
    claim.status.get_or_insert_default().phase = "Pending".into();
    claim
}

/// A volume that is free.
fn disk(name: &str, class: &str, size: &str) -> PersistentVolume {
    let mut disk: PersistentVolume = named(name);
    disk.meta_mut().finalizers = vec![VOLUME_PROTECTION.into()];
    disk.spec = Some(PersistentVolumeSpec {
        access_modes: vec!["ReadWriteOnce".into()],
        capacity: storage(size),
        storage_class_name: class.into(),
        persistent_volume_reclaim_policy: "Retain".into(),
        ..Default::default()
    });
    disk.status.get_or_insert_default().phase = "Available".into();
    disk
}

fn class(name: &str, provisioner: &str, mode: &str) -> StorageClass {
    StorageClass { provisioner: provisioner.into(), volume_binding_mode: Some(mode.into()), ..named(name) }
}

fn site(name: &str, volumes: usize) -> CandidateNode {
    let mut node: Node = named(name);
    node.meta_mut().labels.insert("kubernetes.io/hostname".into(), name.into());
    node.meta_mut().annotations.insert(local::FOLDERS.into(), "/data".into());
    let ready = NodeCondition { r#type: "Ready".into(), status: "True".into(), ..Default::default() };
    condition::set(&mut node.status.get_or_insert_default().conditions, ready, ago(9));
    CandidateNode { node: Arc::new(node), volumes, promised_bytes: 0 }
}

fn snapshot(claim: PersistentVolumeClaim) -> binder::Snapshot {
    binder::Snapshot {
        claim: Arc::new(claim),
        volume: None,
        candidates: Vec::new(),
        class: None,
        default_class: None,
        sites: Vec::new(),
        pods: Vec::new(),
        now: now(),
    }
}

/// A pod with one volume, which stands for a claim.
fn consumer(name: &str, claim: &str) -> Pod {
    let mut pod = pod(name, &[]);
    let source = PersistentVolumeClaimVolumeSource { claim_name: claim.into(), read_only: false };
    let source = VolumeSource { persistent_volume_claim: Some(source), ..Default::default() };
    pod.spec.get_or_insert_default().volumes = vec![Volume { name: "data".into(), volume_source: Some(source) }];
    pod
}

/// Does the binder's writes on one claim and one volume, until there are none.
fn bound(mut claim: PersistentVolumeClaim, mut disk: PersistentVolume) -> (PersistentVolumeClaim, PersistentVolume) {
    loop {
        let is_named = !claim.spec.as_ref().unwrap().volume_name.is_empty();
        let shared = Arc::new(disk.clone());
        let plan = binder::plan(&binder::Snapshot {
            volume: is_named.then(|| shared.clone()),
            candidates: if is_named { Vec::new() } else { vec![shared] },
            ..snapshot(claim.clone())
        });
        match plan.as_slice() {
            [] => return (claim, disk),
            [Action::Update(write) | Action::UpdateStatus(write)] if write.object.kind == PersistentVolume::KIND => {
                disk = write.object.decode_as().unwrap();
            }
            [Action::Update(write) | Action::UpdateStatus(write)] => claim = write.object.decode_as().unwrap(),
            other => panic!("{other:?}"),
        }
    }
}

#[test]
fn an_image_is_provisioned_only_where_it_fits_or_already_exists() {
    let sized = class("sized", "forestay.dev/sized", "WaitForFirstConsumer");
    let creates = |claim: &PersistentVolumeClaim, promised_bytes: u64| {
        let mut site = CandidateNode { promised_bytes, ..site("n1", 0) };
        let support = objects::volume::NodeSupport { available_bytes: 1 << 30, ..Default::default() };
        Arc::make_mut(&mut site.node).meta_mut().annotations.extend([support.annotation()]);
        super::provisioner::provision(claim, Some(&sized), &[site], now())[0].to_string().starts_with("create")
    };
    let mut wanted = claim("data", "sized", "1Gi");
    wanted.meta_mut().annotations.insert(SELECTED_NODE.into(), "n1".into());
    assert!(creates(&wanted, 0) && !creates(&wanted, 1));
    wanted.meta_mut().annotations.insert(objects::annotation::RESTORE_VOLUME.into(), "deleted".into());
    assert!(creates(&wanted, 1));
}

#[test]
fn the_node_reports_the_new_capacity_of_an_image() {
    let mut image = disk("image", "sized", "1Gi");
    image.meta_mut().annotations.insert(PROVISIONED_BY.into(), "forestay.dev/sized".into());
    let (mut wanted, image) = bound(claim("data", "sized", "1Gi"), image);
    wanted.spec.as_mut().unwrap().resources.as_mut().unwrap().requests = storage("2Gi");
    let status = bound(wanted, image).0.status.unwrap();
    assert_eq!(status.allocated_resource_statuses["storage"], "NodeResizePending");
    assert_eq!((status.capacity, status.allocated_resources), (storage("1Gi"), storage("2Gi")));
}

#[test]
fn the_volume_is_bound_first_then_the_claim_then_its_status() {
    let (wanted, free) = (claim("data", "manual", "1Gi"), disk("disk-a", "manual", "2Gi"));
    let mut snapshot = binder::Snapshot { candidates: vec![Arc::new(free.clone())], ..snapshot(wanted.clone()) };
    check(
        binder::plan(&snapshot),
        expect![[r#"
            update persistentvolume/disk-a for claim data
        "#]],
    );
    let mut reserved = free.clone();
    reserved.spec.as_mut().unwrap().claim_ref = Some(api_client::events::reference(&wanted));
    snapshot.candidates = vec![Arc::new(reserved.clone())];
    check(
        binder::plan(&snapshot),
        expect![[r#"
            update persistentvolumeclaim/data to volume disk-a
        "#]],
    );
    let (claim, disk) = bound(wanted, free);
    let status = claim.status.clone().unwrap();
    assert!(is_bound(&claim) && status.phase == "Bound" && status.capacity == storage("2Gi"));
    check(
        volume::plan(&volume::Snapshot {
            volume: Arc::new(disk),
            claim: Some(Arc::new(claim)),
            has_lost_node: false,
            has_ready_peer: false,
            now: now(),
        }),
        expect![[r#"
            status persistentvolume/disk-a Bound
        "#]],
    );
}

#[test]
fn a_claim_without_a_volume_says_what_it_waits_for() {
    let lost = claim("lost", "nowhere", "1Gi");
    check(
        binder::plan(&snapshot(lost)),
        expect![[r#"
            event persistentvolumeclaim/lost Warning ProvisioningFailed: storageclass.storage.k8s.io "nowhere" not found
        "#]],
    );
    check(
        binder::plan(&snapshot(claim("static", "", "1Gi"))),
        expect![[r#"
            event persistentvolumeclaim/static Normal FailedBinding: no persistent volumes available for this claim and no storage class is set
        "#]],
    );
    let waiting = binder::Snapshot {
        class: Some(Arc::new(class(LOCAL, local::PROVISIONER, "WaitForFirstConsumer"))),
        ..snapshot(claim("data", LOCAL, "1Gi"))
    };
    check(
        binder::plan(&waiting),
        expect![[r#"
            event persistentvolumeclaim/data Normal WaitForFirstConsumer: waiting for first consumer to be created before binding
        "#]],
    );
    check(
        binder::plan(&binder::Snapshot { pods: vec![Arc::new(consumer("web-0", "data"))], ..waiting }),
        expect![[r#"
            event persistentvolumeclaim/data Normal WaitForPodScheduled: waiting for pod web-0 to be scheduled
        "#]],
    );
    let mut picky = claim("picky", "manual", "5Gi");
    picky.spec.as_mut().unwrap().volume_name = "disk-a".into();
    let volume = Some(Arc::new(disk("disk-a", "manual", "1Gi")));
    check(
        binder::plan(&binder::Snapshot { volume, ..snapshot(picky) }),
        expect![[r#"
            event persistentvolumeclaim/picky Warning VolumeMismatch: Cannot bind to requested volume "disk-a": requested PV is too small
        "#]],
    );
}

#[test]
fn wait_event_lists_at_most_ten_pods() {
    for (count, ending) in [(10, ",p9 to be scheduled"), (11, ",p9,... to be scheduled")] {
        let actions = binder::plan(&binder::Snapshot {
            class: Some(Arc::new(class(LOCAL, local::PROVISIONER, "WaitForFirstConsumer"))),
            pods: (0..count).map(|number| Arc::new(consumer(&format!("p{number}"), "data"))).collect(),
            ..snapshot(claim("data", LOCAL, "1Gi"))
        });
        assert!(actions[0].to_string().ends_with(ending), "{actions:?}");
    }
}

#[test]
fn pods_are_indexed_by_claim_usage() {
    let waiting = consumer("web", "data");
    assert_eq!(super::usages(&waiting), ["Waiting/default/data"]);
    let mut web = running(waiting, "n1", "10.0.0.1");
    assert_eq!(super::usages(&web), ["Active/default/data", "Protecting/default/data"]);
    web.status.get_or_insert_default().phase = "Succeeded".into();
    assert_eq!(super::usages(&web), ["Protecting/default/data"]);
    let source = web.spec.get_or_insert_default().volumes[0].volume_source.get_or_insert_default();
    (source.persistent_volume_claim, source.ephemeral) = (None, Some(Default::default()));
    assert_eq!(super::usages(&web), ["Ephemeral/default/web-data"]);
}

#[test]
fn a_folder_is_provisioned_on_the_node_of_the_first_consumer() {
    let mut wanted = claim("data", LOCAL, "1Gi");
    wanted.meta_mut().annotations.insert(SELECTED_NODE.into(), "n1".into());
    let selected = binder::Snapshot {
        class: Some(Arc::new(class(LOCAL, local::PROVISIONER, "WaitForFirstConsumer"))),
        sites: vec![site("n1", 3)],
        ..snapshot(wanted)
    };
    let plan = binder::plan(&selected);
    let [Action::Create(write)] = plan.as_slice() else { panic!("{plan:?}") };
    let made: PersistentVolume = write.object.decode_as().unwrap();
    let source = made.spec.clone().unwrap().persistent_volume_source.unwrap();
    assert_eq!(source.local.unwrap().path, "/data/default_data_pvc-data-uid");
    assert_eq!(local::node(&made), Some("n1"));
    assert!(objects::volume::is_reachable(&made, &site("n1", 0).node.meta().labels));
    assert!(!objects::volume::is_reachable(&made, &site("n2", 0).node.meta().labels));
    check(
        plan,
        expect![[r#"
            create persistentvolume/pvc-data-uid of StorageClass "standard" on node n1
        "#]],
    );
    check(
        binder::plan(&binder::Snapshot { sites: Vec::new(), ..selected }),
        expect![[r#"
            update persistentvolumeclaim/data to be scheduled again
            event persistentvolumeclaim/data Warning ProvisioningFailed: Failed to get target node: node "n1" not found
        "#]],
    );
}

#[test]
fn without_a_consumer_the_node_with_the_fewest_volumes_gets_it() {
    let immediate = |provisioner: &str, sites| {
        let class = Some(Arc::new(class("fast", provisioner, "Immediate")));
        binder::plan(&binder::Snapshot { class, sites, ..snapshot(claim("data", "fast", "1Gi")) })
    };
    check(
        immediate("k8s.io/minikube-hostpath", vec![site("n1", 2), site("n2", 1), site("n3", 1)]),
        expect![[r#"
            create persistentvolume/pvc-data-uid of StorageClass "fast" on node n2
        "#]],
    );
    check(
        immediate(local::PROVISIONER, Vec::new()),
        expect![[r#"
            event persistentvolumeclaim/data Warning ProvisioningFailed: no ready node can host the volume
            wake at 1970-01-12T13:46:50Z
        "#]],
    );
    check(
        immediate("ebs.csi.aws.com", Vec::new()),
        expect![[r#"
            update persistentvolumeclaim/data left to ebs.csi.aws.com
        "#]],
    );
}

/// The class of the Cassandra tutorial has one.
#[test]
fn parameters_are_refused_except_under_the_name_of_minikube() {
    let is_provisioned = |provisioner: &str| {
        let mut class = class("fast", provisioner, "Immediate");
        class.parameters.insert("type".to_owned(), "pd-ssd".to_owned());
        let (class, sites) = (Some(Arc::new(class)), vec![site("n1", 0)]);
        let actions = binder::plan(&binder::Snapshot { class, sites, ..snapshot(claim("data", "fast", "1Gi")) });
        actions.iter().any(|action| action.to_string().starts_with("create persistentvolume/"))
    };
    assert!(is_provisioned("k8s.io/minikube-hostpath") && !is_provisioned(local::PROVISIONER));
}

#[test]
fn a_claim_without_a_class_gets_the_default_once_there_is_one() {
    let mut old = claim("old", "", "1Gi");
    old.spec.as_mut().unwrap().storage_class_name = None;
    let default_class = Some(Arc::new(class(LOCAL, local::PROVISIONER, "WaitForFirstConsumer")));
    check(
        binder::plan(&binder::Snapshot { default_class, ..snapshot(old) }),
        expect![[r#"
            update persistentvolumeclaim/old of class standard
        "#]],
    );
}

#[test]
fn a_claim_in_use_outlives_its_deletion() {
    let mut leaving = claim("data", LOCAL, "1Gi");
    leaving.meta_mut().deletion_timestamp = Some(ago(1));
    let used_by = |pod: Pod| binder::plan(&binder::Snapshot { pods: vec![Arc::new(pod)], ..snapshot(leaving.clone()) });
    check(used_by(running(consumer("web", "data"), "n1", "10.0.0.1")), expect![""]);
    // The scheduler gives no node to a pod whose claim is being deleted.
    check(
        used_by(consumer("web", "data")),
        expect![[r#"
            update persistentvolumeclaim/data unused
        "#]],
    );
}

#[test]
fn a_bound_claim_is_lost_without_its_volume() {
    let (claim, disk) = bound(claim("data", "manual", "1Gi"), disk("disk-a", "manual", "1Gi"));
    check(
        binder::plan(&snapshot(claim.clone())),
        expect![[r#"
            status persistentvolumeclaim/data Lost
            event persistentvolumeclaim/data Warning ClaimLost: Bound claim has lost its PersistentVolume. Data on the volume is lost!
        "#]],
    );
    let mut taken = disk;
    taken.spec.as_mut().unwrap().claim_ref =
        Some(api_client::events::reference(&self::claim("other", "manual", "1Gi")));
    check(
        binder::plan(&binder::Snapshot { volume: Some(Arc::new(taken)), ..snapshot(claim) }),
        expect![[r#"
            status persistentvolumeclaim/data Lost
            event persistentvolumeclaim/data Warning ClaimMisbound: Two claims are bound to the same volume, this one is bound incorrectly
        "#]],
    );
}

#[test]
fn a_local_volume_grows_with_its_claim() {
    let mut folder = disk("pvc-1", LOCAL, "1Gi");
    folder.meta_mut().annotations.insert(PROVISIONED_BY.into(), local::PROVISIONER.into());
    let grown = |disk: PersistentVolume| {
        let (mut claim, disk) = bound(claim("data", LOCAL, "1Gi"), disk);
        claim.spec.as_mut().unwrap().resources.as_mut().unwrap().requests = storage("3Gi");
        (claim, disk)
    };
    let (claim, folder) = grown(folder);
    check(
        binder::plan(&binder::Snapshot { volume: Some(Arc::new(folder.clone())), ..snapshot(claim.clone()) }),
        expect![[r#"
            update persistentvolume/pvc-1 grown to 3Gi
        "#]],
    );
    assert_eq!(bound(claim, folder).0.status.unwrap().capacity, storage("3Gi"));
    let (claim, foreign) = grown(disk("disk-a", LOCAL, "1Gi"));
    check(
        binder::plan(&binder::Snapshot { volume: Some(Arc::new(foreign)), ..snapshot(claim) }),
        expect![[r#"
            event persistentvolumeclaim/data Normal ExternalExpanding: waiting for an external controller to expand this PVC
        "#]],
    );
}

/// The claim would seem to have space that its file system lacks.
#[test]
fn a_volume_that_has_to_grow_on_its_node_has_its_old_size() {
    let mut grown = disk("disk-a", "manual", "3Gi");
    grown.meta_mut().annotations.insert(objects::volume::PRE_RESIZE_CAPACITY.into(), "1Gi".into());
    assert_eq!(bound(claim("data", "manual", "1Gi"), grown).0.status.unwrap().capacity, storage("1Gi"));
}

/// A volume whose claim is gone, after the step that reports it as released.
fn released(policy: &str, provisioner: Option<&str>) -> volume::Snapshot {
    let mut disk = bound(claim("data", "manual", "1Gi"), disk("disk-a", "manual", "1Gi")).1;
    disk.spec.as_mut().unwrap().persistent_volume_reclaim_policy = policy.into();
    disk.status.as_mut().unwrap().phase = "Released".into();
    disk.meta_mut().annotations.extend(provisioner.map(|name| (PROVISIONED_BY.to_owned(), name.to_owned())));
    volume::Snapshot { volume: Arc::new(disk), claim: None, has_lost_node: false, has_ready_peer: false, now: now() }
}

#[test]
fn a_released_volume_is_reclaimed_by_its_policy() {
    let (claim, disk) = bound(claim("data", "manual", "1Gi"), disk("disk-a", "manual", "1Gi"));
    check(
        volume::plan(&volume::Snapshot {
            volume: Arc::new(disk),
            claim: None,
            has_lost_node: false,
            has_ready_peer: false,
            now: now(),
        }),
        expect![[r#"
            status persistentvolume/disk-a Released
        "#]],
    );
    check(volume::plan(&released("Retain", None)), expect![""]);
    check(
        volume::plan(&released("Delete", Some(local::PROVISIONER))),
        expect![[r#"
            delete persistentvolume/disk-a
        "#]],
    );
    check(volume::plan(&released("Delete", Some("ebs.csi.aws.com"))), expect![""]);
    check(
        volume::plan(&released("Delete", None)),
        expect![[r#"
            status persistentvolume/disk-a Failed
            event persistentvolume/disk-a Warning VolumeFailedDelete: error getting deleter volume plugin for volume "disk-a": no deletable volume plugin matched
        "#]],
    );
    check(
        volume::plan(&released("Recycle", None)),
        expect![[r#"
            status persistentvolume/disk-a Failed
            event persistentvolume/disk-a Warning VolumeFailedRecycle: No recycler plugin found for the volume!
        "#]],
    );
    // A claim of the same name is another claim.
    let mut again = claim;
    again.meta_mut().uid = "another".into();
    check(volume::plan(&volume::Snapshot { claim: Some(Arc::new(again)), ..released("Retain", None) }), expect![""]);
}

#[test]
fn unneeded_volume_is_deleted_only_if_it_has_no_files() {
    let (claim, _) = bound(claim("data", "manual", "1Gi"), disk("disk-b", "manual", "1Gi"));
    let mut snapshot =
        volume::Snapshot { claim: Some(Arc::new(claim)), ..released("Delete", Some(local::PROVISIONER)) };
    assert_eq!(volume::plan(&snapshot).len(), 1);
    Arc::make_mut(&mut snapshot.volume).meta_mut().finalizers.push(local::FOLDER.into());
    assert!(volume::plan(&snapshot).is_empty());
}

#[test]
fn a_deleted_volume_waits_for_its_claim_and_its_folder() {
    let (claim, mut disk) = bound(claim("data", "manual", "1Gi"), disk("disk-a", "manual", "1Gi"));
    disk.status.as_mut().unwrap().phase = "Bound".into();
    disk.meta_mut().deletion_timestamp = Some(ago(1));
    disk.meta_mut().finalizers.push(local::FOLDER.into());
    let claim = Some(Arc::new(claim));
    check(
        volume::plan(&volume::Snapshot {
            volume: Arc::new(disk.clone()),
            claim,
            has_lost_node: false,
            has_ready_peer: false,
            now: now(),
        }),
        expect![""],
    );
    disk.status.as_mut().unwrap().phase = "Released".into();
    check(
        volume::plan(&volume::Snapshot {
            volume: Arc::new(disk.clone()),
            claim: None,
            has_lost_node: false,
            has_ready_peer: false,
            now: now(),
        }),
        expect![[r#"
            update persistentvolume/disk-a unused
        "#]],
    );
    disk.meta_mut().finalizers = vec![local::FOLDER.into()];
    let folder_left = |has_lost_node| {
        volume::plan(&volume::Snapshot {
            volume: Arc::new(disk.clone()),
            claim: None,
            has_lost_node,
            has_ready_peer: false,
            now: now(),
        })
    };
    check(folder_left(false), expect![""]);
    check(
        folder_left(true),
        expect![[r#"
            update persistentvolume/disk-a lost with its node
        "#]],
    );
}

#[test]
fn a_pod_gets_the_claims_of_its_ephemeral_volumes() {
    let template = PersistentVolumeClaimTemplate { spec: claim("any", LOCAL, "1Gi").spec, ..Default::default() };
    let ephemeral = EphemeralVolumeSource { volume_claim_template: Some(template) };
    let source = VolumeSource { ephemeral: Some(ephemeral), ..Default::default() };
    let mut pod = pod("web", &[]);
    pod.spec.get_or_insert_default().volumes = vec![Volume { name: "scratch".into(), volume_source: Some(source) }];
    let with = |claim: Option<PersistentVolumeClaim>| {
        let claims = vec![("scratch".to_owned(), claim.map(Arc::new))];
        ephemeral::plan(&ephemeral::Snapshot { pod: Arc::new(pod.clone()), claims })
    };
    check(
        with(None),
        expect![[r#"
            create persistentvolumeclaim/web-scratch scratch
        "#]],
    );
    let mut own = claim("web-scratch", LOCAL, "1Gi");
    check(
        with(Some(own.clone())),
        expect![[r#"
            event pod/web Warning FailedBinding: ephemeral volume scratch: PVC default/web-scratch was not created for pod default/web (pod is not owner)
        "#]],
    );
    own.meta_mut().owner_references = vec![objects::meta::controlled_by(&pod)];
    check(with(Some(own)), expect![""]);
}

#[test]
fn terminating_claim_in_use_follows_its_volume() {
    let (mut claim, _) = bound(claim("data", "manual", "1Gi"), disk("disk-a", "manual", "1Gi"));
    claim.meta_mut().deletion_timestamp = Some(ago(1));
    let pods = vec![Arc::new(running(consumer("web", "data"), "n1", "10.0.0.1"))];
    let actions = binder::plan(&binder::Snapshot { pods, ..snapshot(claim) });
    assert_eq!(actions[0].to_string(), "status persistentvolumeclaim/data Lost");
}

#[test]
fn reserved_volume_needs_the_access_modes_and_volume_mode_of_its_claim() {
    let (wanted, mut reserved) = (claim("data", "", "1Gi"), disk("disk-a", "", "1Gi"));
    let spec = reserved.spec.as_mut().unwrap();
    spec.claim_ref = Some(api_client::events::reference(&wanted));
    spec.access_modes = vec!["ReadOnlyMany".into()];
    let candidates = vec![Arc::new(reserved.clone())];
    let actions = binder::plan(&binder::Snapshot { candidates, ..snapshot(wanted.clone()) });
    assert!(actions[0].to_string().contains("FailedBinding"), "{actions:?}");
    reserved.spec.as_mut().unwrap().volume_mode = Some("Block".into());
    let (volume, claim) = (Arc::new(reserved), Some(Arc::new(wanted)));
    let actions =
        volume::plan(&volume::Snapshot { volume, claim, has_lost_node: false, has_ready_peer: false, now: now() });
    assert_eq!(actions.iter().filter(|action| action.to_string().contains("VolumeMismatch")).count(), 2);
}

#[test]
fn failed_volume_stays_failed_unless_it_can_be_deleted() {
    let (elsewhere, _) = bound(claim("data", "manual", "1Gi"), disk("disk-b", "manual", "1Gi"));
    for claim in [None, Some(Arc::new(elsewhere))] {
        for (provisioner, expected) in
            [("kubernetes.io/old", ""), (local::PROVISIONER, "delete persistentvolume/disk-a")]
        {
            let mut failed = volume::Snapshot { claim: claim.clone(), ..released("Delete", Some(provisioner)) };
            Arc::make_mut(&mut failed.volume).status.get_or_insert_default().phase = "Failed".into();
            assert_eq!(volume::plan(&failed).iter().map(Action::to_string).collect::<String>(), expected);
        }
    }
}

#[test]
fn migrated_volume_is_left_to_its_driver() {
    let mut migrated = released("Delete", Some("kubernetes.io/old"));
    let annotations = &mut Arc::make_mut(&mut migrated.volume).meta_mut().annotations;
    annotations.insert("pv.kubernetes.io/migrated-to".into(), "disks.example.org".into());
    assert!(volume::plan(&migrated).is_empty());
}

#[test]
fn deleted_pod_needs_volumes_only_while_a_container_may_run() {
    let mut web = running(consumer("web", "data"), "n1", "10.0.0.1");
    web.meta_mut().deletion_timestamp = Some(ago(1));
    web.status.get_or_insert_default().container_statuses = vec![Default::default()];
    assert!(super::needs_volumes(&web));
    web.status.get_or_insert_default().container_statuses[0].state.get_or_insert_default().waiting =
        Some(Default::default());
    assert_eq!(super::usages(&web), ["Protecting/default/data"]);
}

/// Claims and volumes as an API keeps them: a write of an outdated state is refused.
#[derive(Clone)]
struct Store {
    claims: BTreeMap<String, Arc<PersistentVolumeClaim>>,
    disks: BTreeMap<String, Arc<PersistentVolume>>,
    revision: u64,
}

impl Store {
    fn observe(&self, claim: &str) -> binder::Snapshot {
        let claim = self.claims[claim].clone();
        let name = &claim.spec.as_ref().unwrap().volume_name;
        let volume = self.disks.get(name).cloned();
        let candidates = if name.is_empty() { self.disks.values().cloned().collect() } else { Vec::new() };
        binder::Snapshot { volume, candidates, ..snapshot(PersistentVolumeClaim::clone(&claim)) }
    }

    fn act(&mut self, actions: Vec<Action>) {
        for action in actions {
            if let Action::Update(write) | Action::UpdateStatus(write) = action {
                self.revision += 1;
                match write.object.kind == PersistentVolume::KIND {
                    true => put(&mut self.disks, write.object.decode_as().unwrap(), self.revision),
                    false => put(&mut self.claims, write.object.decode_as().unwrap(), self.revision),
                }
            }
        }
    }
}

fn put<K: Resource>(objects: &mut BTreeMap<String, Arc<K>>, mut object: K, revision: u64) {
    let present = objects.get_mut(&object.meta().name).unwrap();
    if present.meta().resource_version == object.meta().resource_version {
        object.meta_mut().resource_version = revision.to_string();
        *present = Arc::new(object);
    }
}

proptest! {
    /// Each step plans one claim on a state that may be several writes old, as a controller does that lags behind.
    #[test]
    fn two_claims_never_share_a_volume(
        sizes in proptest::collection::vec(1..4u8, 1..6),
        disks in proptest::collection::vec((1..4u8, any::<bool>()), 1..6),
        steps in proptest::collection::vec((any::<prop::sample::Index>(), 0..6usize), 0..60),
    ) {
        // Above the revision that `named` gives: no two states of an object may share one.
        let mut store = Store { claims: BTreeMap::new(), disks: BTreeMap::new(), revision: 100 };
        for (at, size) in sizes.iter().enumerate() {
            let name = format!("c{at}");
            store.claims.insert(name.clone(), Arc::new(claim(&name, "manual", &format!("{size}Gi"))));
        }
        for (at, (size, is_reserved)) in disks.iter().enumerate() {
            let mut disk = disk(&format!("d{at}"), "manual", &format!("{size}Gi"));
            let reference = ObjectReference { namespace: "default".into(), name: "c0".into(), ..Default::default() };
            disk.spec.as_mut().unwrap().claim_ref = is_reserved.then_some(reference);
            store.disks.insert(disk.meta().name.clone(), Arc::new(disk));
        }
        let names: Vec<String> = store.claims.keys().cloned().collect();
        let mut history = vec![store.clone()];
        let settling = (0..8).flat_map(|_| names.iter().map(|name| (name.clone(), 0)));
        let steps = steps.iter().map(|(at, age)| (at.get(&names).clone(), *age));
        for (name, age) in steps.chain(settling) {
            let seen = &history[history.len().saturating_sub(age + 1)];
            store.act(binder::plan(&seen.observe(&name)));
            history.push(store.clone());
            let bound = store.claims.values().filter(|claim| is_bound(claim));
            let mut taken: Vec<&str> = bound.map(|claim| claim.spec.as_ref().unwrap().volume_name.as_str()).collect();
            taken.sort_unstable();
            prop_assert!(taken.windows(2).all(|pair| pair[0] != pair[1]), "{taken:?}");
        }
        // Whoever has none could not have had one.
        for claim in store.claims.values().filter(|claim| !claim.meta().annotations.contains_key(BIND_COMPLETED)) {
            prop_assert!(store.disks.values().all(|disk| !objects::volume::fits(disk, claim)), "{claim:#?}");
        }
    }
}

#[test]
fn attributes_class_is_copied_only_at_the_first_binding() {
    for (phase, expected) in [("Pending", Some("fast")), ("Lost", None)] {
        let (mut claim, mut disk) = bound(claim("data", "manual", "1Gi"), disk("disk-a", "manual", "1Gi"));
        claim.status.as_mut().unwrap().phase = phase.into();
        disk.spec.as_mut().unwrap().volume_attributes_class_name = Some("fast".into());
        let status = bound(claim, disk).0.status.unwrap();
        assert_eq!(status.current_volume_attributes_class_name.as_deref(), expected);
    }
}

#[test]
fn claim_is_expanding_until_its_status_has_the_size() {
    let (mut claim, mut disk) = bound(claim("data", "manual", "1Gi"), disk("disk-a", "manual", "1Gi"));
    claim.spec.as_mut().unwrap().resources.as_mut().unwrap().requests = storage("2Gi");
    disk.spec.as_mut().unwrap().capacity = storage("2Gi");
    let actions = binder::plan(&binder::Snapshot { volume: Some(Arc::new(disk)), ..snapshot(claim) });
    assert!(actions[0].to_string().contains("ExternalExpanding"), "{actions:?}");
}

//! Plans for a volume's attachments, as transcripts.

use std::sync::Arc;

use expect_test::{Expect, expect};
use jiff::SignedDuration;
use proto::{
    Kind,
    k8s::{
        core::v1::{
            AttachedVolume, CsiPersistentVolumeSource, Node, NodeCondition, PersistentVolume, PersistentVolumeSource,
            PersistentVolumeSpec, Taint,
        },
        storage::v1::{
            VolumeAttachment, VolumeAttachmentSource, VolumeAttachmentSpec, VolumeAttachmentStatus, VolumeError,
        },
    },
};

use super::{Snapshot, plan};
use crate::testing::{ago, check, named, now, pod, running};

const DISK: &str = "kubernetes.io/csi/ebs.csi.aws.com^vol-1";

fn disk(mode: &str) -> PersistentVolume {
    let csi = CsiPersistentVolumeSource {
        driver: "ebs.csi.aws.com".into(),
        volume_handle: "vol-1".into(),
        ..Default::default()
    };
    let source = PersistentVolumeSource { csi: Some(csi), ..Default::default() };
    let spec = PersistentVolumeSpec {
        access_modes: vec![mode.into()],
        persistent_volume_source: Some(source),
        ..Default::default()
    };
    PersistentVolume { spec: Some(spec), ..named("disk") }
}

/// A node that has the volume in these of its lists.
fn node(name: &str, ready: &str, is_attached: bool, is_in_use: bool) -> Node {
    let mut node: Node = named(name);
    let status = node.status.get_or_insert_default();
    status.conditions = vec![NodeCondition { r#type: "Ready".into(), status: ready.into(), ..Default::default() }];
    if is_attached {
        status.volumes_attached = vec![AttachedVolume { name: DISK.into(), device_path: String::new() }];
    }
    if is_in_use {
        status.volumes_in_use = vec![DISK.into()];
    }
    node
}

fn attachment(node: &str, is_attached: bool) -> VolumeAttachment {
    let source = VolumeAttachmentSource { persistent_volume_name: Some("disk".into()), ..Default::default() };
    let spec = VolumeAttachmentSpec { node_name: node.into(), source: Some(source), ..Default::default() };
    let status = VolumeAttachmentStatus { attached: is_attached, ..Default::default() };
    VolumeAttachment { spec: Some(spec), status: Some(status), ..named(&format!("csi-{node}")) }
}

/// Pods "a@n1" run on the node n1.
fn snapshot(disk: PersistentVolume, pods: &[&str], attached: Vec<VolumeAttachment>, nodes: Vec<Node>) -> Snapshot {
    let pods = pods.iter().map(|name| name.split_once('@').unwrap());
    Snapshot {
        volume: Some(Arc::new(disk)),
        is_attachable: true,
        pods: pods.map(|(name, node)| Arc::new(running(pod(name, &[]), node, "10.0.0.1"))).collect(),
        attachments: attached.into_iter().map(Arc::new).collect(),
        nodes: nodes.into_iter().map(|node| (node.meta().name.clone(), Some(Arc::new(node)))).collect(),
        unneeded: Arc::default(),
        wake_at: None,
        now: now(),
    }
}

#[test]
fn a_volume_is_attached_for_a_pod_and_stays_until_the_kubelet_has_released_it() {
    let step = |pods: &[&str], attached: Vec<VolumeAttachment>, node: Node, expected: Expect| {
        check(plan(&snapshot(disk("ReadWriteOnce"), pods, attached, vec![node])), expected);
    };
    let name = objects::volume::csi::attachment_name("ebs.csi.aws.com", "vol-1", "n1");
    let made = plan(&snapshot(disk("ReadWriteOnce"), &["a@n1"], vec![], vec![node("n1", "True", false, false)]));
    assert_eq!(made[0].to_string(), format!("create volumeattachment/{name} of disk to n1"));
    let mut new = attachment("n1", false);
    new.meta_mut().creation_timestamp = Some(ago(60));
    step(&["a@n1"], vec![new], node("n1", "True", false, true), expect!["wake at 1970-01-12T13:47:40Z\n"]);
    step(
        &["a@n1"],
        vec![attachment("n1", true)],
        node("n1", "True", false, true),
        expect![[r#"
            event pod/a Normal SuccessfulAttachVolume: AttachVolume.Attach succeeded for volume "disk" 
            status node/n1 with vol-1
        "#]],
    );
    step(&["a@n1"], vec![attachment("n1", true)], node("n1", "True", true, true), expect![""]);
    step(&[], vec![attachment("n1", true)], node("n1", "True", true, true), expect![""]);
    step(
        &[],
        vec![attachment("n1", true)],
        node("n1", "True", true, false),
        expect![[r#"
            status node/n1 without vol-1
        "#]],
    );
    step(
        &[],
        vec![attachment("n1", true)],
        node("n1", "True", false, false),
        expect![[r#"
            delete volumeattachment/csi-n1
        "#]],
    );
    let mut deleted = attachment("n1", true);
    deleted.meta_mut().deletion_timestamp = Some(ago(1));
    step(&["a@n1"], vec![deleted], node("n1", "True", false, true), expect![""]);
}

#[test]
fn two_nodes_have_a_volume_only_if_its_access_modes_allow_it() {
    let nodes = || vec![node("n1", "True", true, true), node("n2", "True", false, true)];
    let both = |mode, pods: &[&str], attached| plan(&snapshot(disk(mode), pods, attached, nodes()));
    check(
        both("ReadWriteOnce", &["a@n1", "b@n2"], vec![attachment("n1", true)]),
        expect![[r#"
            event pod/b Warning FailedAttachVolume: Multi-Attach error for volume "disk" Volume is already used by pod(s) a
        "#]],
    );
    check(
        both("ReadWriteOnce", &["b@n2"], vec![attachment("n1", true)]),
        expect![[r#"
            event pod/b Warning FailedAttachVolume: Multi-Attach error for volume "disk" Volume is already exclusively attached to one node and can't be attached to another
        "#]],
    );
    assert_eq!(both("ReadWriteMany", &["a@n1", "b@n2"], vec![attachment("n1", true)]).len(), 1);
    let free = vec![node("n1", "True", false, true), node("n2", "True", false, true)];
    let first = plan(&snapshot(disk("ReadWriteOncePod"), &["a@n1", "b@n2"], vec![], free));
    assert_eq!(first.iter().filter(|action| action.is_write()).count(), 1, "{first:?}");
}

#[test]
fn the_pod_is_told_what_its_driver_says() {
    let mut failed = attachment("n1", false);
    let error = VolumeError { message: "no such disk".into(), ..Default::default() };
    failed.status.as_mut().unwrap().attach_error = Some(error);
    check(
        plan(&snapshot(disk("ReadWriteOnce"), &["a@n1"], vec![failed], vec![node("n1", "True", false, true)])),
        expect![[r#"
            event pod/a Warning FailedAttachVolume: AttachVolume.Attach failed for volume "disk" : no such disk
        "#]],
    );
}

#[test]
fn the_pod_is_told_of_an_attacher_that_does_not_answer() {
    let nodes = vec![node("n1", "True", false, true)];
    check(
        plan(&snapshot(disk("ReadWriteOnce"), &["a@n1"], vec![attachment("n1", false)], nodes)),
        expect![[r#"
            event pod/a Warning FailedAttachVolume: AttachVolume.Attach failed for volume "disk" : timed out waiting for external-attacher of ebs.csi.aws.com CSI driver to attach volume vol-1
        "#]],
    );
}

#[test]
fn attachments_go_once_their_driver_says_that_it_needs_none() {
    let nodes = vec![node("n1", "True", false, true)];
    let before = snapshot(disk("ReadWriteOnce"), &[], vec![attachment("n1", false)], nodes);
    check(plan(&Snapshot { is_attachable: false, ..before }), expect!["delete volumeattachment/csi-n1\n"]);
}

#[test]
fn a_new_attachment_has_time_to_be_mounted_although_its_driver_needs_none() {
    for is_attached in [false, true] {
        let mut new = attachment("n1", is_attached);
        new.meta_mut().creation_timestamp = Some(ago(60));
        let before = snapshot(disk("ReadWriteOnce"), &[], vec![new], vec![node("n1", "True", false, false)]);
        check(plan(&Snapshot { is_attachable: false, ..before }), expect!["wake at 1970-01-12T13:47:40Z\n"]);
    }
}

/// Nobody else could get the volume of a machine that has burnt down.
#[test]
fn a_lost_node_loses_its_volumes_after_a_time_or_on_request() {
    let lost = |node: Node, minutes: i64| {
        let mut snapshot = snapshot(disk("ReadWriteOnce"), &[], vec![attachment("n1", true)], vec![node]);
        Arc::make_mut(&mut snapshot.unneeded).insert("n1".into(), now() - SignedDuration::from_mins(minutes));
        snapshot
    };
    check(
        plan(&lost(node("n1", "Unknown", true, true), 5)),
        expect![[r#"
            wake at 1970-01-12T13:47:40Z
        "#]],
    );
    check(
        plan(&lost(node("n1", "Unknown", true, true), 6)),
        expect![[r#"
            status node/n1 without vol-1
        "#]],
    );
    let mut shut_down = node("n1", "Unknown", false, true);
    let taint = Taint { key: "node.kubernetes.io/out-of-service".into(), ..Default::default() };
    shut_down.spec.get_or_insert_default().taints = vec![taint];
    let detached = expect![[r#"
        delete volumeattachment/csi-n1
    "#]];
    check(plan(&lost(shut_down, 0)), detached);
    let mut deleted = lost(node("n1", "True", true, true), 7);
    deleted.nodes.insert("n1".into(), None);
    check(
        plan(&deleted),
        expect![[r#"
            delete volumeattachment/csi-n1
        "#]],
    );
}

#[test]
fn multi_attach_event_hides_pods_of_other_namespaces() {
    let nodes = vec![node("n1", "True", true, true), node("n2", "True", false, true)];
    let mut snapshot = snapshot(disk("ReadWriteOnce"), &["a@n1", "b@n2"], vec![attachment("n1", true)], nodes);
    Arc::make_mut(&mut snapshot.pods[0]).meta_mut().namespace = "other".into();
    assert!(plan(&snapshot)[0].to_string().ends_with("used by 1 pod(s) in different namespaces"));
}

#[test]
fn ephemeral_volume_is_attached_only_for_its_owner() {
    let mut web = pod("web", &[]);
    let mut data = proto::k8s::core::v1::Volume { name: "data".into(), volume_source: None };
    data.volume_source.get_or_insert_default().ephemeral = Some(Default::default());
    web.spec.get_or_insert_default().volumes.push(data);
    let mut claim: proto::k8s::core::v1::PersistentVolumeClaim = named("web-data");
    assert!(!super::may_mount(&web, &claim));
    assert!(super::may_mount(&running(web.clone(), "n1", "10.0.0.1"), &claim));
    claim.meta_mut().owner_references = vec![objects::meta::controlled_by(&web)];
    assert!(super::may_mount(&web, &claim));
}

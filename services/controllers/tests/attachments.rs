//! A CSI volume from node to node, over the fake API, with a driver and kubelets that do what they are told.

use std::time::Duration;

use client_testing::fake::FakeApi;
use controllers::Options;
use objects::volume::{BIND_COMPLETED, csi::unique_name};
use process_runtime::shutdown::{Shutdown, Tasks};
use proto::{
    Kind,
    k8s::{
        core::v1::{
            CsiPersistentVolumeSource, Node, NodeCondition, ObjectReference, PersistentVolume, PersistentVolumeClaim,
            PersistentVolumeClaimSpec, PersistentVolumeClaimVolumeSource, PersistentVolumeSource, PersistentVolumeSpec,
            Pod, Volume, VolumeSource,
        },
        storage::v1::VolumeAttachment,
    },
};

/// Both have this name.
fn volume_and_claim(api: &FakeApi, name: &str) {
    let spec = PersistentVolumeClaimSpec { volume_name: name.into(), ..Default::default() };
    let mut claim = PersistentVolumeClaim { spec: Some(spec), ..Default::default() };
    (claim.meta_mut().namespace, claim.meta_mut().name) = ("default".into(), name.into());
    claim.meta_mut().annotations.insert(BIND_COMPLETED.into(), "yes".into());
    let claim = api.put(&claim);
    let csi = CsiPersistentVolumeSource { driver: "d".into(), volume_handle: "v".into(), ..Default::default() };
    let reference = ObjectReference {
        namespace: "default".into(),
        name: name.into(),
        uid: claim.meta().uid.clone(),
        ..Default::default()
    };
    let spec = PersistentVolumeSpec {
        access_modes: vec!["ReadWriteOnce".into()],
        persistent_volume_source: Some(PersistentVolumeSource { csi: Some(csi), ..Default::default() }),
        claim_ref: Some(reference),
        ..Default::default()
    };
    let mut volume = PersistentVolume { spec: Some(spec), ..Default::default() };
    volume.meta_mut().name = name.into();
    api.put(&volume);
}

fn consumer(name: &str, node: &str, claim: &str) -> Pod {
    let claim = PersistentVolumeClaimVolumeSource { claim_name: claim.into(), read_only: false };
    let source = VolumeSource { persistent_volume_claim: Some(claim), ..Default::default() };
    let mut pod = Pod::default();
    (pod.meta_mut().namespace, pod.meta_mut().name) = ("default".into(), name.into());
    let spec = pod.spec.get_or_insert_default();
    spec.node_name = node.into();
    spec.volumes = vec![Volume { name: "data".into(), volume_source: Some(source) }];
    pod
}

/// What the kubelet says about the volume.
fn use_volume(api: &FakeApi, node: &str, is_in_use: bool) {
    api.edit::<Node>("", node, |node| {
        let name = unique_name("d", "v");
        node.status.get_or_insert_default().volumes_in_use = if is_in_use { vec![name] } else { vec![] };
    });
}

fn is_listed(api: &FakeApi, node: &str) -> bool {
    let status = api.get::<Node>("", node).and_then(|node| node.status).unwrap_or_default();
    status.volumes_attached.iter().any(|volume| volume.name == unique_name("d", "v"))
}

/// Attaches what is to be attached, as a driver's external-attacher does. Gives the nodes.
fn attach_all(api: &FakeApi) -> Vec<String> {
    let attachments = api.list::<VolumeAttachment>();
    let attached = attachments.iter().map(|attachment| {
        if attachment.status.as_ref().is_none_or(|status| !status.attached) {
            api.try_edit::<VolumeAttachment>("", &attachment.meta().name, |attachment| {
                attachment.status.get_or_insert_default().attached = true;
            });
        }
        attachment.spec.as_ref().unwrap().node_name.clone()
    });
    attached.collect()
}

#[tokio::test]
async fn a_volume_follows_its_pod_once_the_first_node_has_released_it() {
    move_to_second_node("disk").await;
}

#[tokio::test]
async fn persistent_volumes_with_one_handle_are_one_volume() {
    move_to_second_node("copy").await;
}

/// The first pod has the claim "disk".
async fn move_to_second_node(second_claim: &str) {
    let (client, api) = FakeApi::start().await;
    let (tasks, shutdown) = (Tasks::new(), Shutdown::new());
    let (theirs, stop) = (api.client(), shutdown.clone());
    tasks.spawn("controllers", async move { controllers::run(Options::default(), theirs, stop).await.unwrap() });
    for name in ["n1", "n2"] {
        let mut node = Node::default();
        node.meta_mut().name = name.into();
        let ready = NodeCondition { r#type: "Ready".into(), status: "True".into(), ..Default::default() };
        node.status.get_or_insert_default().conditions = vec![ready];
        api.put(&node);
    }
    volume_and_claim(&api, "disk");
    if second_claim != "disk" {
        volume_and_claim(&api, second_claim);
    }
    client.create(&consumer("first", "n1", "disk")).await.unwrap();
    use_volume(&api, "n1", true);
    api.until("it is attached to the first node", |api| attach_all(api) == ["n1"] && is_listed(api, "n1")).await;

    client.create(&consumer("second", "n2", second_claim)).await.unwrap();
    use_volume(&api, "n2", true);
    api.remove::<Pod>("default", "first");
    let events = |api: &FakeApi| api.list::<proto::k8s::core::v1::Event>();
    let has_refused = |api: &FakeApi| events(api).iter().any(|event| event.message.starts_with("Multi-Attach error"));
    api.until("the second pod waits", has_refused).await;
    assert!(is_listed(&api, "n1") && attach_all(&api) == ["n1"], "the kubelet still uses it");

    use_volume(&api, "n1", false);
    api.until("it follows", |api| attach_all(api) == ["n2"] && is_listed(api, "n2") && !is_listed(api, "n1")).await;
    shutdown.trigger();
    tasks.join(Duration::from_secs(10)).await;
}

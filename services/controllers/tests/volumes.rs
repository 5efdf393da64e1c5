//! Claims from their creation to the end of their data, over the fake API.

use std::time::Duration;

use client_testing::fake::FakeApi;
use controllers::Options;
use objects::volume::{IS_DEFAULT_CLASS, SELECTED_NODE, is_bound, local};
use process_runtime::shutdown::{Shutdown, Tasks};
use proto::{
    Kind,
    k8s::{
        core::v1::{
            EphemeralVolumeSource, Node, PersistentVolume, PersistentVolumeClaim, PersistentVolumeClaimSpec,
            PersistentVolumeClaimTemplate, PersistentVolumeClaimVolumeSource, Pod, Volume, VolumeResourceRequirements,
            VolumeSource,
        },
        meta::v1::DeleteOptions,
        resource::Quantity,
        storage::v1::StorageClass,
    },
};

fn claim_spec() -> PersistentVolumeClaimSpec {
    let requests = [("storage".to_owned(), Quantity { string: "1Gi".into() })].into();
    PersistentVolumeClaimSpec {
        access_modes: vec!["ReadWriteOnce".into()],
        resources: Some(VolumeResourceRequirements { requests, ..Default::default() }),
        ..Default::default()
    }
}

/// A pod with a claim's volume, and one that lives as long as the pod.
fn consumer(name: &str, claim: &str) -> Pod {
    let mut pod = Pod::default();
    (pod.meta_mut().namespace, pod.meta_mut().name) = ("default".into(), name.into());
    let claim = PersistentVolumeClaimVolumeSource { claim_name: claim.into(), read_only: false };
    let template = PersistentVolumeClaimTemplate { spec: Some(claim_spec()), ..Default::default() };
    let ephemeral = EphemeralVolumeSource { volume_claim_template: Some(template) };
    let sources = [
        ("data", VolumeSource { persistent_volume_claim: Some(claim), ..Default::default() }),
        ("scratch", VolumeSource { ephemeral: Some(ephemeral), ..Default::default() }),
    ];
    let volume = |(name, source): (&str, _)| Volume { name: name.into(), volume_source: Some(source) };
    pod.spec.get_or_insert_default().volumes = sources.map(volume).to_vec();
    pod
}

/// What the scheduler does: selects a node for the claims, and gives the pod to it once they are bound.
fn schedule(fake: &FakeApi, pod: &str) -> bool {
    let claims = ["data".to_owned(), format!("{pod}-scratch")];
    let selected = claims.each_ref().map(|name| {
        let Some(claim) = fake.get::<PersistentVolumeClaim>("default", name) else { return false };
        if !claim.meta().annotations.contains_key(SELECTED_NODE) && !is_bound(&claim) {
            fake.edit::<PersistentVolumeClaim>("default", name, |claim| {
                claim.meta_mut().annotations.insert(SELECTED_NODE.into(), "n1".into());
            });
        }
        is_bound(&claim)
    });
    let is_ready = selected.iter().all(|is_bound| *is_bound);
    if is_ready {
        fake.edit::<Pod>("default", pod, |pod| pod.spec.as_mut().unwrap().node_name = "n1".into());
    }
    is_ready
}

fn volume_of(fake: &FakeApi, claim: &str) -> String {
    fake.get::<PersistentVolumeClaim>("default", claim).unwrap().spec.unwrap().volume_name
}

#[tokio::test]
async fn a_claim_keeps_its_volume_from_pod_to_pod_until_it_is_deleted() {
    let (client, fake) = FakeApi::start().await;
    let (tasks, shutdown) = (Tasks::new(), Shutdown::new());
    let (theirs, stop) = (fake.client(), shutdown.clone());
    tasks.spawn("controllers", async move { controllers::run(Options::default(), theirs, stop).await.unwrap() });

    let mut node = Node::default();
    node.meta_mut().name = "n1".into();
    node.meta_mut().annotations.insert(local::FOLDERS.into(), "/data".into());
    client.create(&node).await.unwrap();
    let mut claim = PersistentVolumeClaim { spec: Some(claim_spec()), ..Default::default() };
    (claim.meta_mut().namespace, claim.meta_mut().name) = ("default".into(), "data".into());
    client.create(&claim).await.unwrap();
    client.create(&consumer("first", "data")).await.unwrap();
    // The default class comes last: claims get it all the same.
    let mut class = StorageClass {
        provisioner: local::PROVISIONER.into(),
        volume_binding_mode: Some("WaitForFirstConsumer".into()),
        ..Default::default()
    };
    class.meta_mut().name = "standard".into();
    class.meta_mut().annotations.insert(IS_DEFAULT_CLASS[0].into(), "true".into());
    client.create(&class).await.unwrap();

    fake.until("the first pod has its volumes", |fake| schedule(fake, "first")).await;
    let (kept, scratch) = (volume_of(&fake, "data"), volume_of(&fake, "first-scratch"));
    assert_ne!(kept, scratch);
    let phase = |fake: &FakeApi, name: &str| {
        fake.get::<PersistentVolume>("", name).and_then(|volume| volume.status).map(|status| status.phase)
    };
    fake.until("the volume is bound", |fake| phase(fake, &kept).as_deref() == Some("Bound")).await;

    fake.remove::<Pod>("default", "first");
    fake.until("the ephemeral volume goes with its pod", |fake| phase(fake, &scratch).is_none()).await;
    client.create(&consumer("second", "data")).await.unwrap();
    fake.until("the second pod has its volumes", |fake| schedule(fake, "second")).await;
    assert_eq!(volume_of(&fake, "data"), kept);

    client.delete::<PersistentVolumeClaim>("default", "data", DeleteOptions::default()).await.unwrap();
    fake.remove::<Pod>("default", "second");
    let is_gone = |fake: &FakeApi| fake.get::<PersistentVolumeClaim>("default", "data").is_none();
    fake.until("the deleted claim is gone", is_gone).await;
    fake.until("no volume is left", |fake| fake.list::<PersistentVolume>().is_empty()).await;
    shutdown.trigger();
    tasks.join(Duration::from_secs(10)).await;
}

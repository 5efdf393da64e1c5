use proto::k8s::{
    core::v1::{PersistentVolume, PersistentVolumeClaim, PersistentVolumeClaimSpec, VolumeResourceRequirements},
    resource::Quantity,
    storage::v1::StorageClass,
};

use super::*;

fn claim(size: &str) -> PersistentVolumeClaim {
    let requests = [("storage".to_owned(), Quantity { string: size.into() })].into();
    let spec = PersistentVolumeClaimSpec {
        access_modes: vec!["ReadWriteOnce".into()],
        resources: Some(VolumeResourceRequirements { requests, ..Default::default() }),
        ..Default::default()
    };
    named("default", "data", PersistentVolumeClaim { spec: Some(spec), ..Default::default() })
}

#[tokio::test]
async fn built_in_storage_classes_stay_deleted() {
    let cluster = cluster().await;
    for name in ["standard", "sized", "replicated"] {
        let class = cluster.get::<StorageClass>("", name).await.unwrap();
        assert_eq!(objects::volume::is_default_class(&class), name == "standard");
        cluster.delete::<StorageClass>("", name, DeleteOptions::default()).await.unwrap();
        crate::controllers::default_storage_class::create_once(cluster.api()).await.unwrap();
        assert_eq!(cluster.get::<StorageClass>("", name).await.unwrap_err().code(), 404);
    }
}

#[tokio::test]
async fn a_claim_gets_the_default_class_and_grows_once_it_is_bound() {
    let cluster = cluster().await;
    let mut made = cluster.create(&claim("1Gi")).await.unwrap();
    assert_eq!(objects::volume::claim_class(&made), "standard");
    assert_eq!(proto::Kind::meta(&made).finalizers, ["kubernetes.io/pvc-protection"]);
    assert_eq!(made.status.clone().unwrap().phase, "Pending");

    made.status.as_mut().unwrap().phase = "Bound".into();
    let mut bound = cluster.update_status(&made).await.unwrap();
    bound.spec.as_mut().unwrap().resources = claim("2Gi").spec.unwrap().resources;
    let mut grown = cluster.update(&bound).await.unwrap();

    cluster.delete::<StorageClass>("", "standard", DeleteOptions::default()).await.unwrap();
    grown.spec.as_mut().unwrap().resources = claim("3Gi").spec.unwrap().resources;
    let error = cluster.update(&grown).await.unwrap_err();
    assert_eq!(error.code(), 403);
    assert!(error.message().contains("only dynamically provisioned pvc can be resized"), "{error}");
}

/// The kubelet's part in deleting a volume: it has no other rights on volumes.
#[tokio::test]
async fn a_node_reports_its_folders_and_changes_nothing_else_of_a_volume() {
    let mut cluster = cluster().await;
    let source = proto::k8s::core::v1::HostPathVolumeSource { path: "/srv".into(), ..Default::default() };
    let mut volume = PersistentVolume { spec: Some(Default::default()), ..Default::default() };
    let spec = volume.spec.as_mut().unwrap();
    spec.access_modes = vec!["ReadWriteOnce".into()];
    spec.capacity = [("storage".to_owned(), Quantity { string: "1Gi".into() })].into();
    spec.persistent_volume_source.get_or_insert_default().host_path = Some(source);
    let meta = proto::Kind::meta_mut(&mut volume);
    meta.name = "folder".into();
    meta.labels.insert(objects::volume::local::NODE.into(), "n1".into());
    meta.annotations.insert(objects::volume::PROVISIONED_BY.into(), objects::volume::local::PROVISIONER.into());
    let mut volume = cluster.create(&volume).await.unwrap();
    cluster.context =
        RequestContext { user: "system:node:n1".into(), groups: vec!["system:nodes".into()], ..Default::default() };
    proto::Kind::meta_mut(&mut volume).finalizers.push(objects::volume::local::FOLDER.into());
    let mut volume = cluster.update(&volume).await.unwrap();
    volume.spec.as_mut().unwrap().persistent_volume_reclaim_policy = "Delete".into();
    assert_eq!(cluster.update(&volume).await.unwrap_err().code(), 403);
}

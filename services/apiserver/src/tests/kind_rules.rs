//! Rules of kinds as clients meet them: what a PUT may do, and warnings.

use apiserver_request::{
    RequestContext,
    testing::{named, pod},
};
use proto::{
    Kind, Object,
    forestay::api::{v1 as wire, v1::objects_client::ObjectsClient},
    k8s::{
        coordination::v1::Lease,
        core::v1::ConfigMap,
        storage::v1::{CsiDriver, CsiDriverSpec},
    },
};

use super::cluster;

#[tokio::test]
async fn a_put_creates_missing_leases_and_replaces_them_at_a_version_only() {
    let cluster = cluster().await;
    let lease = named("default", "a", Lease::default());
    let created = cluster.update(&lease).await.unwrap();
    let error = cluster.update(&lease).await.unwrap_err();
    let expected = "Lease.coordination.k8s.io \"a\" is invalid: metadata.resourceVersion: Invalid value: 0: must be \
                        specified for an update";
    assert_eq!((error.code(), error.message()), (422, expected));
    let mut renewed = created.clone();
    Kind::meta_mut(&mut renewed).labels.insert("a".into(), "b".into());
    cluster.update(&renewed).await.unwrap();
    assert_eq!(cluster.update(&created).await.unwrap_err().code(), 409);
    let map = cluster.update(&named("default", "a", ConfigMap::default())).await.unwrap_err();
    assert_eq!(map.code(), 404);
    // "0" is no version, either.
    let mut other = named("default", "b", Lease::default());
    Kind::meta_mut(&mut other).resource_version = "0".into();
    cluster.update(&other).await.unwrap();
}

#[tokio::test]
async fn users_are_warned_of_fields_without_effect() {
    let cluster = cluster().await;
    let spec = CsiDriverSpec { se_linux_mount: Some(true), ..Default::default() };
    let driver = CsiDriver { spec: Some(spec), ..Default::default() };
    let object = |name: &str| Some(Object::of(&named("", name, driver.clone())));
    let create = |name: &str| wire::CreateRequest { object: object(name), ..Default::default() };
    let mut user = ObjectsClient::new(cluster.server.channel_as(RequestContext {
        user: "jane".into(),
        groups: vec!["system:masters".into()],
        ..Default::default()
    }));
    let answer = user.create(create("a")).await.unwrap();
    let expected = "spec.seLinuxMount: is ignored: volumes are relabeled file by file";
    assert_eq!(answer.metadata().get("warning").unwrap(), expected);
    let target = wire::Target {
        group: "storage.k8s.io".into(),
        resource: "csidrivers".into(),
        name: "a".into(),
        ..Default::default()
    };
    let kind = wire::patch_request::Type::Merge.into();
    let patch = wire::PatchRequest { target: Some(target), r#type: kind, patch: "{}".into(), ..Default::default() };
    assert_eq!(user.patch(patch).await.unwrap().metadata().get("warning").unwrap(), expected);
    let stored = cluster.get::<CsiDriver>("", "a").await.unwrap();
    let update = wire::UpdateRequest { object: Some(Object::of(&stored)), ..Default::default() };
    assert_eq!(user.update(update).await.unwrap().metadata().get("warning").unwrap(), expected);

    let mut unsafe_pod = pod("unsafe");
    unsafe_pod.spec.as_mut().unwrap().host_users = Some(false);
    let request = wire::CreateRequest { object: Some(Object::of(&unsafe_pod)), ..Default::default() };
    let answer = user.create(request).await.unwrap();
    let expected = "spec.hostUsers: requires a node with the built-in runtime or containerd 2: Docker does not support per-pod user namespaces";
    assert_eq!(answer.metadata().get("warning").unwrap(), expected);

    // A pod without ignored fields, and components of the control plane, get no warnings.
    let request = wire::CreateRequest { object: Some(Object::of(&pod("plain"))), ..Default::default() };
    assert!(user.create(request).await.unwrap().metadata().get("warning").is_none());
    assert!(
        ObjectsClient::new(cluster.server.channel_as(RequestContext::apiserver()))
            .create(create("own"))
            .await
            .unwrap()
            .metadata()
            .get("warning")
            .is_none()
    );
}

use apiserver_request::{PodBinding, Selection};
use apiserver_storage::{Write, keys};
use proto::{
    Kind,
    k8s::{
        apps::v1::{DaemonSet, Deployment, ReplicaSet, StatefulSet},
        core::v1::{ConfigMap, Namespace, Pod, PodTemplateSpec, ReplicationController, ReplicationControllerSpec},
        meta::v1::Preconditions,
    },
};

use super::*;
use crate::handlers::stored::to_storage;

async fn bound(cluster: &Cluster, name: &str) -> Pod {
    cluster.create(&pod(name)).await.unwrap();
    let binding = PodBinding { namespace: "default".into(), name: name.into(), uid: String::new(), node: "n1".into() };
    cluster.api().bind(&cluster.request(), vec![binding]).await.remove(0).unwrap();
    cluster.get::<Pod>("default", name).await.unwrap()
}

#[tokio::test]
async fn an_unscheduled_pod_is_deleted_at_once() {
    let cluster = cluster().await;
    cluster.create(&pod("web")).await.unwrap();
    assert!(cluster.delete::<Pod>("default", "web", DeleteOptions::default()).await.unwrap());
    assert_eq!(cluster.get::<Pod>("default", "web").await.unwrap_err().code(), 404);
}

#[tokio::test]
async fn a_scheduled_pod_is_deleted_after_its_grace_period() {
    let cluster = cluster().await;
    bound(&cluster, "web").await;
    assert!(!cluster.delete::<Pod>("default", "web", DeleteOptions::default()).await.unwrap());
    let leaving = cluster.get::<Pod>("default", "web").await.unwrap();
    assert_eq!(leaving.meta().deletion_grace_period_seconds, Some(30));
    assert!(leaving.meta().deletion_timestamp.is_some());

    let sooner = DeleteOptions { grace_period_seconds: Some(5), ..Default::default() };
    assert!(!cluster.delete::<Pod>("default", "web", sooner).await.unwrap());
    let later = DeleteOptions { grace_period_seconds: Some(60), ..Default::default() };
    assert!(!cluster.delete::<Pod>("default", "web", later).await.unwrap());
    let leaving = cluster.get::<Pod>("default", "web").await.unwrap();
    assert_eq!(leaving.meta().deletion_grace_period_seconds, Some(5));

    let now = DeleteOptions { grace_period_seconds: Some(0), ..Default::default() };
    assert!(cluster.delete::<Pod>("default", "web", now).await.unwrap());
    assert_eq!(cluster.get::<Pod>("default", "web").await.unwrap_err().code(), 404);
}

#[tokio::test]
async fn the_grace_period_is_limited() {
    let cluster = cluster().await;
    bound(&cluster, "web").await;
    let never = DeleteOptions { grace_period_seconds: Some(i64::MAX), ..Default::default() };
    assert!(!cluster.delete::<Pod>("default", "web", never).await.unwrap());
    let leaving = cluster.get::<Pod>("default", "web").await.unwrap();
    let (due, grace) = (leaving.meta().deletion_timestamp.unwrap(), leaving.meta().deletion_grace_period_seconds);
    assert_eq!(grace, Some(i64::from(i32::MAX)));
    assert!(due.seconds > i64::from(i32::MAX));
}

#[tokio::test]
async fn a_finalizer_delays_the_deletion_until_it_is_removed() {
    let cluster = cluster().await;
    let mut map = named("default", "kept", ConfigMap::default());
    map.meta_mut().finalizers = vec!["hold".into()];
    let error = cluster.create(&map).await.unwrap_err();
    assert!(error.message().contains("neither a standard finalizer name nor is it fully qualified"), "{error}");
    map.meta_mut().finalizers = vec!["example.com/hold".into()];
    cluster.create(&map).await.unwrap();
    assert!(!cluster.delete::<ConfigMap>("default", "kept", DeleteOptions::default()).await.unwrap());
    let mut kept = cluster.get::<ConfigMap>("default", "kept").await.unwrap();
    kept.meta_mut().finalizers.push("example.com/late".into());
    assert_eq!(cluster.update(&kept).await.unwrap_err().code(), 422);
    kept.meta_mut().finalizers.clear();
    cluster.update(&kept).await.unwrap();
    assert_eq!(cluster.get::<ConfigMap>("default", "kept").await.unwrap_err().code(), 404);
}

/// Stores an empty object, as an earlier version did unchecked. Deletes it in the foreground, and removes the finalizer as
/// the garbage collector does.
async fn delete_empty<K: Resource + std::fmt::Debug>(cluster: &Cluster) {
    let resource = cluster.target::<K>("default", "web").resource;
    let empty = named("default", "web", K::default());
    let write = Write {
        key: keys::object(resource, "default", "web"),
        value: Some(to_storage(resource, &empty.encode_to_vec()).unwrap()),
        ..Write::default()
    };
    cluster.api().objects.commit(&write).await.unwrap();
    assert_eq!(cluster.create(&named("default", "new", K::default())).await.unwrap_err().code(), 422);

    let foreground = DeleteOptions { propagation_policy: Some("Foreground".into()), ..Default::default() };
    assert!(!cluster.delete::<K>("default", "web", foreground).await.unwrap());
    let mut leaving = cluster.get::<K>("default", "web").await.unwrap();
    assert_eq!(leaving.meta().finalizers, ["foregroundDeletion"]);
    leaving.meta_mut().finalizers.clear();
    cluster.update(&leaving).await.unwrap();
    assert_eq!(cluster.get::<K>("default", "web").await.unwrap_err().code(), 404);
}

#[tokio::test]
async fn whatever_is_wrong_with_a_workload_it_can_go() {
    let cluster = cluster_with(ApiOptions { garbage_collection: true, ..ApiOptions::default() }).await;
    delete_empty::<DaemonSet>(&cluster).await;
    delete_empty::<Deployment>(&cluster).await;
    delete_empty::<ReplicaSet>(&cluster).await;
    delete_empty::<StatefulSet>(&cluster).await;
}

fn controller() -> ReplicationController {
    let mut template = PodTemplateSpec { spec: pod("web").spec, ..Default::default() };
    template.metadata.get_or_insert_default().labels.insert("app".into(), "web".into());
    let spec = ReplicationControllerSpec { template: Some(template), ..Default::default() };
    ReplicationController { spec: Some(spec), ..Default::default() }
}

#[tokio::test]
async fn deleting_a_replication_controller_orphans_its_pods_by_default() {
    let cluster = cluster_with(ApiOptions { garbage_collection: true, ..ApiOptions::default() }).await;
    let background = DeleteOptions { propagation_policy: Some("Background".into()), ..Default::default() };
    for (name, options, is_gone) in [("bare", DeleteOptions::default(), false), ("said", background, true)] {
        cluster.create(&named("default", name, controller())).await.unwrap();
        assert_eq!(cluster.delete::<ReplicationController>("default", name, options).await.unwrap(), is_gone, "{name}");
    }
    let held = cluster.get::<ReplicationController>("default", "bare").await.unwrap();
    assert_eq!(held.meta().finalizers, ["orphan"]);
}

#[tokio::test]
async fn a_deletion_with_another_uid_conflicts() {
    let cluster = cluster().await;
    cluster.create(&pod("web")).await.unwrap();
    let preconditions = Preconditions { uid: Some("other".into()), resource_version: None };
    let options = DeleteOptions { preconditions: Some(preconditions), ..Default::default() };
    let error = cluster.delete::<Pod>("default", "web", options).await.unwrap_err();
    assert_eq!((error.code(), error.reason()), (409, "Conflict"));
    assert!(error.message().contains("the UID in the precondition (other) does not match"));
}

#[tokio::test]
async fn a_namespace_is_removed_with_its_last_finalizer() {
    let cluster = cluster().await;
    let made = cluster.create(&namespace("blue")).await.unwrap();
    assert_eq!(made.spec.clone().unwrap().finalizers, ["kubernetes"]);
    assert_eq!(made.status.unwrap().phase, "Active");
    cluster.create(&named("blue", "web", pod("web"))).await.unwrap();
    assert!(!cluster.delete::<Namespace>("", "blue", DeleteOptions::default()).await.unwrap());
    let mut leaving = cluster.get::<Namespace>("", "blue").await.unwrap();
    assert_eq!(leaving.status.clone().unwrap().phase, "Terminating");

    let error = cluster.create(&named("blue", "late", pod("late"))).await.unwrap_err();
    assert_eq!(error.code(), 403);
    assert!(error.message().contains("because it is being terminated"), "{error}");
    let causes = &error.status().details.as_ref().unwrap().causes;
    assert_eq!(causes[0].reason, "NamespaceTerminating");

    leaving.spec.as_mut().unwrap().finalizers.clear();
    cluster.replace(&leaving, "finalize").await.unwrap();
    assert_eq!(cluster.get::<Namespace>("", "blue").await.unwrap_err().code(), 404);
}

/// Such an object could outlive its namespace.
#[tokio::test]
async fn a_server_with_a_stale_cache_creates_nothing_in_a_terminating_namespace() {
    let cluster = cluster().await;
    let mut blue = cluster.create(&namespace("blue")).await.unwrap();
    let stale = cluster_on(ApiOptions::default(), cluster.store.clone(), Arc::new(cluster.store.clone())).await;
    stale.server.stop().await;

    blue.meta_mut().labels.insert("team".into(), "a".into());
    cluster.update(&blue).await.unwrap();
    stale.create(&named("blue", "web", pod("web"))).await.unwrap();
    cluster.delete::<Namespace>("", "blue", DeleteOptions::default()).await.unwrap();
    let error = stale.create(&named("blue", "late", pod("late"))).await.unwrap_err();
    assert!(error.message().contains("because it is being terminated"), "{error}");
}

#[tokio::test]
async fn the_default_namespace_cannot_be_deleted() {
    let error = cluster().await.delete::<Namespace>("", "default", DeleteOptions::default()).await.unwrap_err();
    assert_eq!(error.message(), "namespaces \"default\" is forbidden: this namespace may not be deleted");
}

#[tokio::test]
async fn a_collection_is_deleted_by_selector() {
    let cluster = cluster().await;
    for (name, app) in [("a", "x"), ("b", "x"), ("c", "y")] {
        let mut one = pod(name);
        one.meta_mut().labels.insert("app".into(), app.into());
        cluster.create(&one).await.unwrap();
    }
    let selection = Selection { labels: "app=x".into(), fields: String::new() };
    let (target, all) = (cluster.target::<Pod>("default", ""), ListOptions { selection, ..ListOptions::default() });
    let deleted =
        cluster.api().delete_collection(&cluster.request(), target, all, &DeleteOptions::default()).await.unwrap();
    assert_eq!(deleted.items.len(), 2);
    assert_eq!(cluster.list::<Pod>("default", ListOptions::default()).await.unwrap().len(), 1);
}

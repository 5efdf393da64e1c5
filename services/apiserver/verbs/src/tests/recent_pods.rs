//! Status updates begin with the pod that the watch cache has.

use std::time::Duration;

use proto::Kind;

use super::*;

const KEY: &str = "/registry/pods/default/web";

async fn with_cached_pod() -> (Cluster, Pod) {
    let cluster = cluster().await;
    let created = cluster.create(&pod("web")).await.unwrap();
    until_cached(&cluster).await;
    (cluster, created)
}

async fn until_cached(cluster: &Cluster) {
    let revision = cluster.store.revision().unsigned_abs();
    assert!(cluster.api().watch_cache.wait_for_revision(revision, Duration::from_secs(60)).await);
}

/// The cache keeps the first version of the pod, whatever is written later.
async fn with_stuck_cache() -> (Cluster, Pod) {
    let (cluster, created) = with_cached_pod().await;
    cluster.server.stop().await;
    (cluster, created)
}

fn with_message(pod: &Pod, message: &str) -> Pod {
    let mut pod = pod.clone();
    pod.status.get_or_insert_default().message = message.into();
    pod
}

#[tokio::test]
async fn a_status_update_of_a_recent_pod_reads_nothing_and_needs_no_spec() {
    let (cluster, created) = with_cached_pod().await;
    let before = cluster.store.reads_of(KEY);
    let updated = cluster.update_status(&Pod { spec: None, ..with_message(&created, "new") }).await.unwrap();
    assert_eq!(cluster.store.reads_of(KEY), before);
    assert_eq!(cluster.get::<Pod>("default", "web").await.unwrap(), updated);
    assert_eq!(cluster.store.reads_of(KEY), before + 1);
    assert_eq!((updated.spec, updated.status.unwrap().message.as_str()), (created.spec, "new"));
}

#[tokio::test]
async fn a_version_newer_than_the_cached_one_is_no_conflict() {
    let (cluster, created) = with_stuck_cache().await;
    let second = cluster.update_status(&with_message(&created, "second")).await.unwrap();
    let third = cluster.update_status(&with_message(&second, "third")).await.unwrap();
    assert_eq!(third.status.unwrap().message, "third");
}

#[tokio::test]
async fn the_cached_version_conflicts_with_a_newer_one_also_if_nothing_is_changed() {
    let (cluster, created) = with_stuck_cache().await;
    cluster.update_status(&with_message(&created, "second")).await.unwrap();
    for outdated in [with_message(&created, "other"), created] {
        assert_eq!(cluster.update_status(&outdated).await.unwrap_err().code(), 409);
    }
}

#[tokio::test]
async fn an_unconditional_update_back_to_the_cached_status_is_stored() {
    let (cluster, mut created) = with_stuck_cache().await;
    cluster.update_status(&with_message(&created, "second")).await.unwrap();
    created.meta_mut().resource_version.clear();
    cluster.update_status(&created).await.unwrap();
    assert_eq!(cluster.get::<Pod>("default", "web").await.unwrap().status, created.status);
}

#[tokio::test]
async fn a_deleted_pod_is_not_found_although_it_is_cached() {
    let (cluster, created) = with_stuck_cache().await;
    assert!(cluster.delete::<Pod>("default", "web", DeleteOptions::default()).await.unwrap());
    for sent in [with_message(&created, "other"), created] {
        assert_eq!(cluster.update_status(&sent).await.unwrap_err().code(), 404);
    }
}

#[tokio::test]
async fn the_cache_forgets_a_pod_with_its_deletion_or_with_its_revision() {
    let (cluster, _) = with_cached_pod().await;
    let cache = &cluster.api().watch_cache;
    assert!(cache.recent_pod(KEY).is_some());
    cluster.delete::<Pod>("default", "web", DeleteOptions::default()).await.unwrap();
    until_cached(&cluster).await;
    assert!(cache.recent_pod(KEY).is_none());

    cluster.create(&pod("web")).await.unwrap();
    for name in ["first", "second"] {
        let data = [("text".to_owned(), "x".repeat(600 << 10))].into();
        let large = proto::k8s::core::v1::ConfigMap { data, ..Default::default() };
        cluster.create(&named("default", name, large)).await.unwrap();
    }
    until_cached(&cluster).await;
    assert!(cache.recent_pod(KEY).is_some());
    cache.compact(cache.head());
    assert!(cache.recent_pod(KEY).is_none());
}

//! Heartbeats that stay in memory until somebody could notice.

use std::time::Duration;

use apiserver_request::{Selection, WatchSet};
use proto::{
    Kind,
    k8s::{
        coordination::v1::Lease,
        core::v1::{Node, NodeCondition},
        meta::v1::{MicroTime, Time},
    },
};

use super::*;

const SCHEDULER: &str = "system:kube-scheduler";
const KUBELET: &str = "system:node:n1";

pub(super) fn user(name: &str) -> RequestState {
    let groups = vec!["system:masters".to_owned()];
    RequestState::of(&RequestContext { user: name.to_owned(), groups, ..RequestContext::default() })
}

/// Servers that do not answer.
struct Others(Vec<u64>);

#[async_trait::async_trait]
impl crate::OtherServers for Others {
    fn ids(&self) -> Vec<u64> {
        self.0.clone()
    }

    async fn ask(&self, _: u64, _: bytes::Bytes) -> Result<bytes::Bytes, tonic::Status> {
        Err(tonic::Status::unavailable("it is down"))
    }
}

async fn nobody_looks_for_a_while() {
    tokio::time::advance(Duration::from_secs(16)).await;
}

async fn create_lease(cluster: &Cluster, namespace: &str, name: &str) -> Lease {
    let mut lease = Lease::default();
    (lease.meta_mut().namespace, lease.meta_mut().name) = (namespace.to_owned(), name.to_owned());
    cluster.create(&held_by(&lease, "a")).await.unwrap()
}

/// A cluster that defers heartbeats, and the scheduler's Lease.
async fn idle_cluster() -> (Cluster, Lease) {
    let cluster = cluster().await;
    cluster.api().options.heartbeats.enable(Arc::new(Others(Vec::new())), Duration::from_secs(40));
    let lease = create_lease(&cluster, "kube-system", "kube-scheduler").await;
    nobody_looks_for_a_while().await;
    (cluster, lease)
}

fn held_by(lease: &Lease, holder: &str) -> Lease {
    let mut lease = lease.clone();
    lease.spec.get_or_insert_default().holder_identity = Some(holder.to_owned());
    lease
}

/// Updates an object. Returns whether that was stored.
pub(super) async fn send<K: Resource>(cluster: &Cluster, by: &str, object: &mut K, subresource: &str) -> Result<bool> {
    let meta = object.meta().clone();
    let target = Target { subresource, ..cluster.target::<K>(&meta.namespace, &meta.name) };
    *object = typed(&cluster.api().update(&user(by), target, raw(&*object), &WriteOptions::default()).await?.object);
    Ok(object.meta().resource_version != meta.resource_version)
}

async fn is_renewal_stored(cluster: &Cluster, by: &str, lease: &mut Lease) -> bool {
    lease.spec.get_or_insert_default().renew_time.get_or_insert(MicroTime { seconds: 100, nanos: 0 }).seconds += 1;
    send(cluster, by, lease, "").await.unwrap()
}

#[tokio::test(start_paused = true)]
async fn a_user_or_a_candidate_reads_the_newest_renewal() {
    let (cluster, mut lease) = idle_cluster().await;
    for reader in ["alice", SCHEDULER] {
        assert!(!is_renewal_stored(&cluster, SCHEDULER, &mut lease).await);
        assert!(!is_renewal_stored(&cluster, SCHEDULER, &mut lease).await);
        let target = cluster.target::<Lease>("kube-system", "kube-scheduler");
        let read: Lease = typed(&cluster.api().get(&user(reader), target).await.unwrap());
        assert_eq!(read.spec, lease.spec);
        lease = read;
        assert!(is_renewal_stored(&cluster, SCHEDULER, &mut lease).await);
        nobody_looks_for_a_while().await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_renewal_is_stored_if_it_lasts_longer_than_the_stored_one() {
    let (cluster, mut lease) = idle_cluster().await;
    for (seconds, is_stored) in [(6, true), (18, true), (6, false), (18, false), (19, true)] {
        lease.spec.get_or_insert_default().lease_duration_seconds = Some(seconds);
        assert_eq!(is_renewal_stored(&cluster, SCHEDULER, &mut lease).await, is_stored, "{seconds} s");
    }
}

#[tokio::test(start_paused = true)]
async fn a_takeover_conflicts_with_a_deferred_renewal() {
    let (cluster, mut lease) = idle_cluster().await;
    let mut taken = held_by(&lease, "b");
    assert!(!is_renewal_stored(&cluster, SCHEDULER, &mut lease).await);
    assert_eq!(send(&cluster, SCHEDULER, &mut taken, "").await.unwrap_err().code(), 409);
}

#[tokio::test(start_paused = true)]
async fn a_deferred_renewal_does_not_undo_a_release() {
    let (cluster, mut lease) = idle_cluster().await;
    assert!(!is_renewal_stored(&cluster, SCHEDULER, &mut lease).await);
    let mut released = held_by(&lease, "");
    assert!(send(&cluster, SCHEDULER, &mut released, "").await.unwrap());
    assert_eq!(cluster.get::<Lease>("kube-system", "kube-scheduler").await.unwrap(), released);
}

#[tokio::test(start_paused = true)]
async fn renewals_of_users_are_always_stored() {
    let (cluster, mut lease) = idle_cluster().await;
    let mut own = create_lease(&cluster, "default", "kube-scheduler").await;
    assert!(is_renewal_stored(&cluster, "alice", &mut own).await);
    assert!(is_renewal_stored(&cluster, SCHEDULER, &mut own).await);
    assert!(is_renewal_stored(&cluster, "alice", &mut lease).await);
}

#[tokio::test(start_paused = true)]
async fn renewals_are_stored_while_a_user_watches() {
    let (cluster, mut lease) = idle_cluster().await;
    let resource = cluster.target::<Lease>("", "").resource;
    let all =
        WatchSet { resource, namespace: String::new(), name: String::new(), selection: Selection::default(), from: 0 };
    let _cache = cluster.api().watch(&user(SCHEDULER), vec![all.clone()]).await.unwrap();
    let watch = cluster.api().watch(&user("alice"), vec![all]).await.unwrap();
    nobody_looks_for_a_while().await;
    assert!(is_renewal_stored(&cluster, SCHEDULER, &mut lease).await);
    drop(watch);
    // The paused clock moves once the watch's task has ended.
    tokio::time::sleep(Duration::from_secs(1)).await;
    assert!(!is_renewal_stored(&cluster, SCHEDULER, &mut lease).await);
}

#[tokio::test(start_paused = true)]
async fn renewals_are_stored_once_another_server_can_read_them() {
    let (cluster, mut lease) = idle_cluster().await;
    assert!(!is_renewal_stored(&cluster, SCHEDULER, &mut lease).await);
    cluster.api().options.heartbeats.enable(Arc::new(Others(vec![2])), Duration::from_secs(40));
    assert!(is_renewal_stored(&cluster, SCHEDULER, &mut lease).await);
}

#[tokio::test(start_paused = true)]
async fn a_node_status_is_stored_when_it_changes_or_is_read() {
    let (cluster, _) = idle_cluster().await;
    let mut node = Node::default();
    node.meta_mut().name = "n1".to_owned();
    let mut node = cluster.create(&node).await.unwrap();
    nobody_looks_for_a_while().await;
    for (seconds, status, is_stored) in [(1, "True", true), (2, "True", false), (3, "False", true), (4, "False", false)]
    {
        node.status.get_or_insert_default().conditions = vec![NodeCondition {
            r#type: "Ready".to_owned(),
            status: status.to_owned(),
            last_heartbeat_time: Some(Time { seconds, nanos: 0 }),
            ..NodeCondition::default()
        }];
        assert_eq!(send(&cluster, KUBELET, &mut node, "status").await.unwrap(), is_stored, "report {seconds}");
    }
    assert_eq!(cluster.list::<Node>("", ListOptions::default()).await.unwrap()[0].status, node.status);
}

//! With several masters, each linearizable read costs a round trip to a quorum.

use std::time::Duration;

use proto::{
    Kind,
    k8s::{coordination::v1::Lease, core::v1::Service},
};
use tokio::time::sleep;

use super::*;

const LEASE: &str = "/registry/coordination.k8s.io/leases/default/lock";
const SERVICE: &str = "/registry/services/default/kubernetes";

fn held_by(lease: &Lease, holder: &str) -> Lease {
    let mut lease = lease.clone();
    lease.spec.get_or_insert_default().holder_identity = Some(holder.to_owned());
    lease
}

async fn with_lease() -> (Cluster, Lease) {
    let cluster = cluster().await;
    let lease = cluster.create(&named("default", "lock", held_by(&Lease::default(), "a"))).await.unwrap();
    (cluster, lease)
}

#[tokio::test]
async fn an_update_begins_with_the_local_replica_and_is_correct_if_that_lags() {
    let (cluster, first) = with_lease().await;
    cluster.store.freeze_replica();
    let reads = cluster.store.reads_of(LEASE);
    let second = cluster.update(&held_by(&first, "b")).await.unwrap();
    assert_eq!(cluster.store.reads_of(LEASE), reads);

    for outdated in [held_by(&first, "c"), first] {
        assert_eq!(cluster.update(&outdated).await.unwrap_err().code(), 409);
    }
    let third = cluster.update(&held_by(&second, "c")).await.unwrap();
    assert_eq!(cluster.get::<Lease>("default", "lock").await.unwrap(), third);
}

#[tokio::test(start_paused = true)]
async fn system_objects_are_checked_after_other_writes_than_those_of_leases() {
    let (cluster, mut lease) = with_lease().await;
    sleep(Duration::from_secs(10)).await;
    let reads = cluster.store.reads_of(SERVICE);
    for round in 0..10 {
        lease = cluster.update(&held_by(&lease, &round.to_string())).await.unwrap();
        sleep(Duration::from_secs(1)).await;
    }
    assert_eq!(cluster.store.reads_of(SERVICE), reads);

    let before = cluster.get::<Service>("default", "kubernetes").await.unwrap();
    cluster.delete::<Service>("default", "kubernetes", DeleteOptions::default()).await.unwrap();
    sleep(Duration::from_secs(3)).await;
    assert_ne!(cluster.get::<Service>("default", "kubernetes").await.unwrap().meta().uid, before.meta().uid);
}

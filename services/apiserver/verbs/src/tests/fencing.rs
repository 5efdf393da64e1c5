//! Writes of a leader whose successor has been elected.

use apiserver_request::PodBinding;
use objects::fencing::Token;
use proto::{
    Kind,
    k8s::{coordination::v1::Lease, meta::v1::MicroTime, policy::v1::Eviction},
};

use super::*;

const SCHEDULER: &str = "kube-scheduler";

/// Acquires a Lease at the time `seconds`. Returns a request of that term.
async fn acquire(cluster: &Cluster, name: &'static str, seconds: i64) -> RequestState {
    let stored = cluster.get::<Lease>("kube-system", name).await.ok();
    let mut lease = stored.clone().unwrap_or_else(|| named("kube-system", name, Lease::default()));
    let spec = lease.spec.get_or_insert_default();
    (spec.holder_identity, spec.acquire_time) = (Some("a".to_owned()), Some(MicroTime { seconds, nanos: 0 }));
    let lease = if stored.is_some() { cluster.update(&lease).await } else { cluster.create(&lease).await }.unwrap();
    let mut request = cluster.request();
    request.fencing_token = Some(Token { lease: name, revision: lease.meta().resource_version.parse().unwrap() });
    request
}

/// The codes of the errors of a create, update, binding, eviction and deletion; 0 for success.
async fn codes(cluster: &Cluster, request: &RequestState, prefix: &str) -> [u16; 5] {
    let [created, updated, bound, evicted, deleted] = [1, 2, 3, 4, 5].map(|number| format!("{prefix}-{number}"));
    for name in [&updated, &bound, &evicted, &deleted] {
        cluster.create(&pod(name)).await.unwrap();
    }
    let (api, options) = (cluster.api(), WriteOptions::default());
    let target = |name| cluster.target::<Pod>("default", name);
    let mut changed: Pod = cluster.get("default", &updated).await.unwrap();
    changed.meta_mut().labels.insert("a".into(), "b".into());
    let binding = PodBinding { namespace: "default".into(), name: bound, uid: String::new(), node: "n1".into() };
    let (eviction, sent) = (Target { subresource: "eviction", ..target(&evicted) }, Eviction::default());
    [
        cluster.create_in(request, &pod(&created)).await.map(drop),
        api.update(request, target(&updated), raw(&changed), &options).await.map(drop),
        api.bind(request, vec![binding]).await.remove(0),
        api.create(request, eviction, raw(&sent), &options).await.map(drop),
        api.delete(request, target(&deleted), &DeleteOptions::default()).await.map(drop),
    ]
    .map(|result| result.map_or_else(|error| error.code(), |()| 0))
}

#[tokio::test]
async fn every_write_of_an_earlier_term_is_refused() {
    let cluster = cluster().await;
    let first = acquire(&cluster, SCHEDULER, 1).await;
    assert_eq!(codes(&cluster, &first, "early").await, [0; 5]);
    let second = acquire(&cluster, SCHEDULER, 2).await;
    assert_eq!(codes(&cluster, &first, "late").await, [409; 5]);
    assert_eq!(cluster.get::<Pod>("default", "late-1").await.unwrap_err().code(), 404);
    assert_eq!(codes(&cluster, &second, "next").await, [0; 5]);
}

#[tokio::test]
async fn a_renewal_and_the_election_of_another_component_end_no_term() {
    let cluster = cluster().await;
    let request = acquire(&cluster, SCHEDULER, 1).await;
    let mut lease: Lease = cluster.get("kube-system", SCHEDULER).await.unwrap();
    lease.spec.get_or_insert_default().renew_time = Some(MicroTime { seconds: 5, nanos: 0 });
    cluster.update(&lease).await.unwrap();
    acquire(&cluster, "kube-controller-manager", 2).await;
    assert_eq!(codes(&cluster, &request, "own").await, [0; 5]);
}

#[tokio::test]
async fn a_lease_that_is_deleted_and_created_again_ends_the_term() {
    let cluster = cluster().await;
    let first = acquire(&cluster, SCHEDULER, 1).await;
    cluster.delete::<Lease>("kube-system", SCHEDULER, DeleteOptions::default()).await.unwrap();
    acquire(&cluster, SCHEDULER, 1).await;
    let refused = cluster.create_in(&first, &pod("late")).await.unwrap_err();
    assert!(refused.message().contains("belongs to an earlier leader"), "{}", refused.message());
}

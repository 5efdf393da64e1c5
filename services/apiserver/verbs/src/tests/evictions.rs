use std::collections::BTreeSet;

use futures::future::join_all;
use proto::{
    Kind,
    k8s::{
        core::v1::{PodCondition, PodStatus},
        meta::v1::LabelSelector,
        policy::v1::{Eviction, PodDisruptionBudget, PodDisruptionBudgetSpec, PodDisruptionBudgetStatus},
    },
};

use super::*;

/// A budget over the pods labelled `app: web`, as the disruption controller has counted them.
async fn budget(cluster: &Cluster, name: &str, policy: &str, status: PodDisruptionBudgetStatus) {
    let selector = LabelSelector { match_labels: [("app".into(), "web".into())].into(), ..Default::default() };
    let spec = PodDisruptionBudgetSpec {
        selector: Some(selector),
        unhealthy_pod_eviction_policy: (!policy.is_empty()).then(|| policy.into()),
        ..Default::default()
    };
    let budget = PodDisruptionBudget { spec: Some(spec), ..Default::default() };
    let mut budget = cluster.create(&named("default", name, budget)).await.unwrap();
    budget.status = Some(PodDisruptionBudgetStatus { observed_generation: 1, ..status });
    cluster.update_status(&budget).await.unwrap();
}

fn allowing(disruptions_allowed: i32) -> PodDisruptionBudgetStatus {
    PodDisruptionBudgetStatus { disruptions_allowed, current_healthy: 5, desired_healthy: 5, ..Default::default() }
}

async fn running(cluster: &Cluster, name: &str, ready: &str) {
    let mut pod = pod(name);
    pod.meta_mut().labels.insert("app".into(), "web".into());
    pod.spec.as_mut().unwrap().node_name = "n1".into();
    let mut pod = cluster.create(&pod).await.unwrap();
    let condition = PodCondition { r#type: "Ready".into(), status: ready.into(), ..Default::default() };
    pod.status = Some(PodStatus { phase: "Running".into(), conditions: vec![condition], ..Default::default() });
    cluster.update_status(&pod).await.unwrap();
}

async fn evict(cluster: &Cluster, server: &Server, name: &str, dry_run: bool) -> Result<()> {
    let eviction = Eviction { metadata: None, delete_options: None };
    let target = Target { subresource: "eviction", ..cluster.target::<Pod>("default", name) };
    let options = WriteOptions { dry_run, ..WriteOptions::default() };
    server.api().create(&cluster.request(), target, raw(&eviction), &options).await.map(drop)
}

async fn allowed(cluster: &Cluster, name: &str) -> i32 {
    let budget: PodDisruptionBudget = cluster.get("default", name).await.unwrap();
    budget.status.unwrap().disruptions_allowed
}

/// Half of them at another master.
#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn evictions_at_once_never_exceed_the_budget() {
    let cluster = cluster().await;
    let other = Server::new(ApiOptions::default(), Arc::new(cluster.store.clone()));
    other.start().await;
    budget(&cluster, "web", "", allowing(7)).await;
    let names: Vec<String> = (0..40).map(|at| format!("p{at}")).collect();
    join_all(names.iter().map(|name| running(&cluster, name, "True"))).await;
    let masters = [&cluster.server, &other];
    let evictions = names.iter().enumerate().map(|(at, name)| evict(&cluster, masters[at % 2], name, false));
    let results = join_all(evictions).await;
    assert_eq!(results.iter().filter(|result| result.is_ok()).count(), 7);
    assert!(results.iter().filter_map(|result| result.as_ref().err()).all(|error| error.code() == 429), "{results:?}");
    let status = cluster.get::<PodDisruptionBudget>("default", "web").await.unwrap().status.unwrap();
    let pods: Vec<Pod> = cluster.list("default", ListOptions::default()).await.unwrap();
    let ending = pods.iter().filter(|pod| objects::pod::is_deleting(pod)).map(|pod| &pod.meta().name);
    assert_eq!(ending.collect::<BTreeSet<_>>(), status.disrupted_pods.keys().collect());
    assert_eq!((status.disruptions_allowed, status.disrupted_pods.len()), (0, 7));
}

#[tokio::test]
async fn a_pod_and_its_budget_are_written_at_the_same_revision() {
    let cluster = cluster().await;
    budget(&cluster, "web", "", allowing(1)).await;
    running(&cluster, "p", "True").await;
    evict(&cluster, &cluster.server, "p", true).await.unwrap();
    assert_eq!(allowed(&cluster, "web").await, 1, "a dry run changes nothing");
    evict(&cluster, &cluster.server, "p", false).await.unwrap();
    let pod: Pod = cluster.get("default", "p").await.unwrap();
    let budget: PodDisruptionBudget = cluster.get("default", "web").await.unwrap();
    assert_eq!(pod.meta().resource_version, budget.meta().resource_version);
    assert!(objects::pod::is_deleting(&pod));
    let reason = objects::condition::find(&pod.status.as_ref().unwrap().conditions, "DisruptionTarget");
    assert_eq!(reason.unwrap().reason, "EvictionByEvictionAPI");
    // It is on its way: another eviction costs nothing.
    evict(&cluster, &cluster.server, "p", false).await.unwrap();
}

#[tokio::test]
async fn a_spent_budget_says_what_it_needs() {
    let cluster = cluster().await;
    budget(&cluster, "web", "", allowing(0)).await;
    running(&cluster, "p", "True").await;
    let error = evict(&cluster, &cluster.server, "p", false).await.unwrap_err();
    assert_eq!((error.code(), error.reason()), (429, "TooManyRequests"));
    assert_eq!(error.message(), "Cannot evict pod as it would violate the pod's disruption budget.");
    let cause = &error.status().details.as_ref().unwrap().causes[0];
    assert_eq!(cause.reason, "DisruptionBudget");
    assert_eq!(cause.message, "The disruption budget web needs 5 healthy pods and has 5 currently");
    // A changed budget has to be counted first.
    let mut changed: PodDisruptionBudget = cluster.get("default", "web").await.unwrap();
    changed.spec.as_mut().unwrap().unhealthy_pod_eviction_policy = Some("AlwaysAllow".into());
    cluster.update(&changed).await.unwrap();
    let error = evict(&cluster, &cluster.server, "p", true).await.unwrap_err();
    assert_eq!(error.status().details.as_ref().unwrap().retry_after_seconds, 10);
}

#[tokio::test]
async fn an_unready_pod_may_go_if_the_others_suffice_or_the_policy_says_so() {
    for (policy, current_healthy, is_allowed) in
        [("", 5, true), ("", 4, false), ("IfHealthyBudget", 4, false), ("AlwaysAllow", 4, true)]
    {
        let cluster = cluster().await;
        budget(&cluster, "web", policy, PodDisruptionBudgetStatus { current_healthy, ..allowing(0) }).await;
        running(&cluster, "p", "False").await;
        let evicted = evict(&cluster, &cluster.server, "p", false).await;
        assert_eq!(evicted.is_ok(), is_allowed, "{policy} {current_healthy} {evicted:?}");
    }
}

#[tokio::test]
async fn a_pod_with_two_budgets_is_not_evicted() {
    let cluster = cluster().await;
    budget(&cluster, "one", "", allowing(1)).await;
    budget(&cluster, "two", "", allowing(1)).await;
    running(&cluster, "p", "True").await;
    let error = evict(&cluster, &cluster.server, "p", false).await.unwrap_err();
    assert_eq!(error.code(), 500);
    assert!(error.message().starts_with("This pod has more than one PodDisruptionBudget"), "{error}");
    assert_eq!((allowed(&cluster, "one").await, allowed(&cluster, "two").await), (1, 1));
}

use std::time::Duration;

use apiserver_storage::{EncryptedStore, SecretsKeys};
use proto::{
    Kind,
    forestay::api::v1::{Change, change::Operation},
    k8s::core::v1::{ConfigMap, Secret},
};

use super::*;
use crate::{
    HistoryOptions,
    history::{ObjectKey, prune::prune},
};

async fn cluster_of_ann(history: HistoryOptions, store: MemoryStore, seen: Arc<dyn Store>) -> Cluster {
    let mut cluster = cluster_on(ApiOptions { history, ..ApiOptions::default() }, store, seen).await;
    cluster.context.user = "ann".into();
    cluster
}

async fn with_options(history: HistoryOptions) -> Cluster {
    let store = MemoryStore::new();
    cluster_of_ann(history, store.clone(), Arc::new(store)).await
}

async fn changes(cluster: &Cluster) -> Vec<Change> {
    cluster.api().list_changes(&cluster.context, &ObjectKey::default(), 0, 0, 0).await.unwrap().changes
}

fn map(name: &str, text: String) -> ConfigMap {
    named("default", name, ConfigMap { data: [("text".into(), text)].into(), ..ConfigMap::default() })
}

#[tokio::test]
async fn a_change_is_stored_with_its_write_and_a_status_is_none() {
    let cluster = with_options(HistoryOptions::default()).await;
    let mut created = cluster.create(&pod("web")).await.unwrap();
    let revision = objects::meta::revision(created.meta());
    created.status.get_or_insert_default().message = "pulling".into();
    let mut held = cluster.update_status(&created).await.unwrap();
    held.meta_mut().finalizers.push("example.com/keep".into());
    cluster.update(&held).await.unwrap();
    let found = changes(&cluster).await;
    assert_eq!(
        Vec::from_iter(found.iter().map(|one| (one.revision, one.operation(), &*one.user))),
        [(revision, Operation::Create, "ann")]
    );
}

#[tokio::test]
async fn a_change_that_does_not_fit_beside_its_object_is_recorded_without_its_fields() {
    let cluster = with_options(HistoryOptions::default()).await;
    let noise = || hex::encode(Vec::from_iter(rand::random_iter::<u8>().take(500_000)));
    cluster.create(&map("large", noise())).await.unwrap();
    cluster.update(&map("large", noise())).await.unwrap();
    cluster.delete::<ConfigMap>("default", "large", DeleteOptions::default()).await.unwrap();
    let found = changes(&cluster).await;
    assert_eq!(
        Vec::from_iter(found.iter().map(|one| (one.too_large, one.before.len() > 1_000_000))),
        [(false, true), (true, false), (false, false)]
    );
}

#[tokio::test]
async fn pages_have_each_change_once_and_pruning_moves_the_start() {
    let cluster = with_options(HistoryOptions { bytes_max: 250, ..HistoryOptions::default() }).await;
    let (api, all) = (cluster.api(), ObjectKey::default());
    let began = api.objects.history_start().await.unwrap().unwrap();
    for name in ["e", "d", "c", "b", "a"] {
        cluster.create(&map(name, String::new())).await.unwrap();
    }
    let (mut pages, mut before) = (Vec::new(), u64::MAX);
    while before > 0 {
        let page = api.list_changes(&cluster.context, &all, 0, before, 2).await.unwrap();
        pages.push(String::from_iter(page.changes.into_iter().map(|one| one.target.unwrap().name)));
        before = page.next_revision;
    }
    assert_eq!(pages, ["ab", "cd", "e"]);
    let third = changes(&cluster).await[2].time;
    prune(api).await.unwrap();
    assert_eq!(
        (changes(&cluster).await.len(), api.objects.history_start().await.unwrap()),
        (2, Some(third.max(began)))
    );

    let off = HistoryOptions { retention: Duration::ZERO, ..HistoryOptions::default() };
    let other = cluster_of_ann(off, cluster.store.clone(), Arc::new(cluster.store.clone())).await;
    prune(other.api()).await.unwrap();
    other.create(&map("f", String::new())).await.unwrap();
    assert_eq!(api.objects.count(&all.selection_prefix()).await.unwrap(), 0);
    assert_eq!(api.list_changes(&cluster.context, &all, 0, 0, 0).await.unwrap_err().code(), 410);
}

#[tokio::test]
async fn values_of_secrets_wait_for_encryption_and_a_lost_key_hides_only_its_records() {
    let memory = MemoryStore::new();
    let store = Arc::new(EncryptedStore::new(Arc::new(memory.clone()), None).unwrap());
    let cluster = cluster_of_ann(
        HistoryOptions { keeps_secret_values: true, ..HistoryOptions::default() },
        memory,
        store.clone(),
    )
    .await;
    let write_and_delete = async || {
        cluster
            .create(&named(
                "default",
                "s",
                Secret { data: [("word".into(), b"open".to_vec())].into(), ..Secret::default() },
            ))
            .await
            .unwrap();
        cluster.delete::<Secret>("default", "s", DeleteOptions::default()).await.unwrap();
        changes(&cluster).await[0].before.contains("b3Blbg==")
    };
    let key = |name: &str| SecretsKeys { keys: vec![(name.into(), [1; 32])], active: Some(name.into()) };
    assert!(!write_and_delete().await);
    store.set_keys(key("one"));
    assert!(write_and_delete().await);
    store.set_keys(key("two"));
    let operations = Vec::from_iter(changes(&cluster).await.iter().map(Change::operation));
    assert_eq!(operations, [Operation::Unknown, Operation::Unknown, Operation::Delete, Operation::Create]);
}

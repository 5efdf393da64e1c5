use apiserver_request::{Batch, ChangeKind, Selection, WatchSet, WatchStream};
use eventually::eventually;
use futures::StreamExt;
use proto::{
    Kind,
    k8s::{
        apiextensions::v1::CustomResourceDefinition,
        coordination::v1::Lease,
        core::v1::{ConfigMap, Namespace, Node, Pod, Secret},
    },
};

use super::*;

fn set<K: Resource>(cluster: &Cluster, labels: &str, from: u64) -> WatchSet {
    WatchSet {
        resource: cluster.target::<K>("", "").resource,
        namespace: String::new(),
        name: String::new(),
        selection: Selection { labels: labels.into(), fields: String::new() },
        from,
    }
}

async fn watch(cluster: &Cluster, sets: Vec<WatchSet>) -> WatchStream {
    cluster.api().watch(&cluster.request(), sets).await.unwrap()
}

/// The next batch with changes.
async fn next(watch_stream: &mut WatchStream) -> Batch {
    loop {
        let batch = watch_stream.next().await.unwrap().unwrap();
        if !batch.changes.is_empty() {
            return batch;
        }
    }
}

fn changes(batch: &Batch) -> Vec<(ChangeKind, usize, String)> {
    let name = |stored: &StoredObject| stored.metadata().unwrap().name;
    batch.changes.iter().map(|change| (change.kind, change.set, name(&change.object))).collect()
}

fn map(name: &str, label: &str) -> ConfigMap {
    let mut map = named("default", name, ConfigMap::default());
    map.meta_mut().labels.insert("on".into(), label.into());
    map
}

#[tokio::test]
async fn current_objects_are_sent_before_changes() {
    let cluster = cluster().await;
    cluster.create(&map("a", "yes")).await.unwrap();
    let sets = vec![set::<ConfigMap>(&cluster, "on=yes", 0), set::<Namespace>(&cluster, "", 0)];
    let mut watch_stream = watch(&cluster, sets).await;
    let first = watch_stream.next().await.unwrap().unwrap();
    assert!(first.initial);
    assert_eq!(changes(&first), [(ChangeKind::Added, 0, "a".into())]);
    let second = watch_stream.next().await.unwrap().unwrap();
    assert_eq!((second.initial, second.revision, second.changes.len()), (true, first.revision, 4));
    let synced = watch_stream.next().await.unwrap().unwrap();
    assert!(synced.synced && synced.changes.is_empty());
    assert_eq!(synced.revision, first.revision);

    let made = cluster.create(&namespace("blue")).await.unwrap();
    let change = next(&mut watch_stream).await;
    assert_eq!(changes(&change), [(ChangeKind::Added, 1, "blue".into())]);
    assert_eq!(change.revision.to_string(), made.meta().resource_version);
}

#[tokio::test(start_paused = true)]
async fn a_crd_is_not_sent_before_discovery_has_seen_it() {
    let cluster = cluster().await;
    let definition: CustomResourceDefinition = from_yaml(
        "apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: {name: cats.example.com}
spec:
  group: example.com
  scope: Cluster
  names: {plural: cats, kind: Cat}
  versions: [{name: v1, served: true, storage: true, schema: {openAPIV3Schema: {type: object}}}]",
    );
    cluster.create(&definition).await.unwrap();
    let lagging = Server::new(ApiOptions::default(), Arc::new(cluster.store.clone()));
    let sets = vec![set::<CustomResourceDefinition>(&cluster, "", 0)];
    let mut stream = lagging.api().watch(&cluster.request(), sets).await.unwrap();
    assert!(tokio::time::timeout(std::time::Duration::from_secs(1), stream.next()).await.is_err());
    lagging.start().await;
    assert_eq!(changes(&next(&mut stream).await), [(ChangeKind::Added, 0, "cats.example.com".into())]);
}

#[tokio::test]
async fn an_object_that_starts_or_stops_matching_is_added_or_deleted() {
    let cluster = cluster().await;
    let from = cluster.api().watch_cache.head();
    let mut watch_stream = watch(&cluster, vec![set::<ConfigMap>(&cluster, "on=yes", from)]).await;
    let mut object = cluster.create(&map("a", "no")).await.unwrap();
    object.meta_mut().labels.insert("on".into(), "yes".into());
    let mut object = cluster.update(&object).await.unwrap();
    assert_eq!(changes(&next(&mut watch_stream).await), [(ChangeKind::Added, 0, "a".into())]);
    object.meta_mut().labels.insert("on".into(), "no".into());
    let object = cluster.update(&object).await.unwrap();
    let gone = next(&mut watch_stream).await;
    assert_eq!(changes(&gone), [(ChangeKind::Deleted, 0, "a".into())]);
    // The last matching state, with the revision of the change.
    let last = gone.changes[0].object.metadata().unwrap();
    assert_eq!(last.labels["on"], "yes");
    assert_eq!(last.resource_version, object.meta().resource_version);
}

#[tokio::test]
async fn a_deletion_has_the_last_state_and_the_revision_of_the_deletion() {
    let cluster = cluster().await;
    let made = cluster.create(&map("a", "yes")).await.unwrap();
    let from = made.meta().resource_version.parse().unwrap();
    let mut watch_stream = watch(&cluster, vec![set::<ConfigMap>(&cluster, "", from)]).await;
    cluster.delete::<ConfigMap>("default", "a", DeleteOptions::default()).await.unwrap();
    let gone = next(&mut watch_stream).await;
    assert_eq!(changes(&gone), [(ChangeKind::Deleted, 0, "a".into())]);
    assert_eq!(gone.changes[0].object.metadata().unwrap().resource_version, gone.revision.to_string());
    assert!(gone.revision > from);
}

#[tokio::test]
async fn a_watch_with_an_evicted_position_is_replayed_from_the_store() {
    let cluster = cluster().await;
    let from = cluster.api().watch_cache.head();
    for name in ["a", "b", "c"] {
        cluster.create(&map(name, "yes")).await.unwrap();
    }
    let head = cluster.store.revision().unsigned_abs();
    assert!(cluster.api().watch_cache.wait_for_revision(head, std::time::Duration::from_secs(5)).await);
    // The cache evicts all revisions.
    cluster.api().watch_cache.reset(head);
    let mut watch_stream = watch(&cluster, vec![set::<ConfigMap>(&cluster, "", from)]).await;
    cluster.create(&map("d", "yes")).await.unwrap();
    for name in ["a", "b", "c", "d"] {
        assert_eq!(changes(&next(&mut watch_stream).await), [(ChangeKind::Added, 0, name.to_owned())]);
    }
}

#[tokio::test]
async fn a_resumed_watch_with_few_changes_reads_only_those() {
    let cluster = cluster().await;
    let from = cluster.store.revision().unsigned_abs();
    let sets = || {
        let mut pods = set::<Pod>(&cluster, "", from);
        pods.selection.fields = "spec.nodeName=n1".into();
        let maps =
            WatchSet { namespace: "default".into(), name: "n1".into(), ..set::<ConfigMap>(&cluster, "on=yes", from) };
        vec![pods, maps, WatchSet { namespace: "default".into(), ..set::<Lease>(&cluster, "", from) }]
    };
    let read = async || {
        let (mut watch_stream, mut seen) = (watch(&cluster, sets()).await, Vec::new());
        while !matches!(seen.last(), Some((_, 2, _))) {
            let changes = next(&mut watch_stream).await.changes.into_iter();
            seen.extend(changes.map(|change| (change.kind, change.set, change.object.raw.clone())));
        }
        seen
    };
    for name in ["n1", "n2"] {
        let mut pod = pod(name);
        pod.spec.as_mut().unwrap().node_name = name.into();
        cluster.create(&pod).await.unwrap();
        cluster.create(&map(name, "yes")).await.unwrap();
        cluster.update(&map(name, "no")).await.unwrap();
        let now = DeleteOptions { grace_period_seconds: Some(0), ..DeleteOptions::default() };
        cluster.delete::<Pod>("default", name, now).await.unwrap();
    }
    cluster.create(&named("default", "last", Lease::default())).await.unwrap();
    let (cached, last) = (read().await, cluster.store.revision().unsigned_abs());
    assert!(cached.len() >= 5, "{cached:?}");
    evict_until(&cluster, last).await;
    let other_pod = apiserver_storage::keys::object(cluster.target::<Pod>("", "").resource, "default", "n2");
    let unrelated_reads = || (cluster.store.watches(), cluster.store.reads_of(&other_pod));
    let before = unrelated_reads();
    assert_eq!(read().await, cached);
    assert_eq!(unrelated_reads(), before);
}

/// Service proxies that lag during a rollout want such bursts. Replaying all writes for each would keep them behind.
#[tokio::test]
async fn lagging_watchers_of_one_resource_share_reads_of_its_changes() {
    let cluster = cluster().await;
    let from = cluster.store.revision().unsigned_abs();
    let names: Vec<String> = (0..20).map(|number| format!("map-{number}")).collect();
    for name in &names {
        cluster.create(&map(name, "yes")).await.unwrap();
    }
    for number in 0..100 {
        cluster.create(&named("default", &format!("lease-{number}"), Lease::default())).await.unwrap();
    }
    evict_until(&cluster, cluster.store.revision().unsigned_abs()).await;

    let key = apiserver_storage::keys::object(cluster.target::<ConfigMap>("", "").resource, "default", "map-7");
    let (replays, reads) = (cluster.store.watches(), cluster.store.reads_of(&key));
    for labels in ["on=yes", "on"] {
        let mut watch_stream = watch(&cluster, vec![set::<ConfigMap>(&cluster, labels, from)]).await;
        for name in &names {
            assert_eq!(changes(&next(&mut watch_stream).await), [(ChangeKind::Added, 0, name.clone())]);
        }
    }
    assert_eq!(cluster.store.watches(), replays);
    assert_eq!(cluster.store.reads_of(&key), reads + 2, "the object before and after its change");
}

/// Writes large Secrets until the watch cache has evicted the revision `last`.
async fn evict_until(cluster: &Cluster, last: u64) {
    while !matches!(cluster.api().watch_cache.read_after(last - 1, 1), apiserver_storage::CacheRead::Evicted) {
        let (name, data) = (cluster.store.revision().to_string(), [("bytes".to_owned(), vec![0; 1_000_000])].into());
        cluster.create(&named("default", &name, Secret { data, ..Secret::default() })).await.unwrap();
        tokio::task::yield_now().await;
    }
}

/// Creates ConfigMaps that a watch does not read, and makes the watch cache forget them. Then expects each of them once.
async fn read_late(map_bytes: usize, is_history_compacted: bool) {
    let cluster = cluster().await;
    let cache = &cluster.api().watch_cache;
    let mut watch_stream = watch(&cluster, vec![set::<ConfigMap>(&cluster, "on=yes", cache.head())]).await;
    // It has subscribed once it has sent something.
    cluster.create(&map("first", "yes")).await.unwrap();
    next(&mut watch_stream).await;
    let names: Vec<String> = (0..100).map(|number| format!("map-{number}")).collect();
    for name in &names {
        let data = [("text".to_owned(), "x".repeat(map_bytes))].into();
        cluster.create(&ConfigMap { data, ..map(name, "yes") }).await.unwrap();
    }
    let last = cluster.store.revision().unsigned_abs();
    for name in ["large", "larger"] {
        let data = [("bytes".to_owned(), vec![0; 600 << 10])].into();
        cluster.create(&named("default", name, Secret { data, ..Secret::default() })).await.unwrap();
    }
    let head = cluster.store.revision();
    assert!(cache.wait_for_revision(head.unsigned_abs(), std::time::Duration::from_secs(60)).await);
    cache.compact(last);
    assert!(matches!(cache.read_after(last - 1, 1), apiserver_storage::CacheRead::Evicted));
    if is_history_compacted {
        cluster.store.compact(head).await.unwrap();
    }
    cluster.create(&map("last", "yes")).await.unwrap();
    for name in names.into_iter().chain(["last".to_owned()]) {
        assert_eq!(changes(&next(&mut watch_stream).await), [(ChangeKind::Added, 0, name)]);
    }
}

/// With thousands of late kubelets, the replays took all of the server's time, and none caught up.
#[tokio::test]
async fn a_late_watcher_gets_its_few_changes_without_the_stores_history() {
    read_late(10 << 10, true).await;
}

#[tokio::test]
async fn a_late_watcher_gets_more_changes_than_are_kept_for_it_in_order() {
    read_late(180 << 10, false).await;
}

/// This happens after the store was restored from a backup.
#[tokio::test]
async fn a_watch_from_a_revision_newer_than_the_store_expires() {
    let cluster = cluster().await;
    let beyond = cluster.store.revision().unsigned_abs() + 1_000;
    let mut watch_stream = watch(&cluster, vec![set::<ConfigMap>(&cluster, "", beyond)]).await;
    let error = watch_stream.next().await.unwrap().unwrap_err();
    assert_eq!((error.code(), error.reason()), (410, "Expired"));
}

/// A single message would exceed the size limit.
#[tokio::test]
async fn large_objects_come_in_small_messages() {
    let cluster = cluster().await;
    for name in ["a", "b", "c", "d", "e"] {
        let mut large = map(name, "yes");
        large.data.insert("large".into(), "x".repeat(1_000_000));
        cluster.create(&large).await.unwrap();
    }
    let mut watch_stream = watch(&cluster, vec![set::<ConfigMap>(&cluster, "on=yes", 0)]).await;
    let mut counts = Vec::new();
    loop {
        let batch = watch_stream.next().await.unwrap().unwrap();
        if batch.synced {
            break;
        }
        counts.push(batch.changes.len());
    }
    assert_eq!((counts.iter().sum::<usize>(), counts.iter().max()), (5, Some(&3)), "{counts:?}");
}

#[tokio::test]
async fn a_watch_expires_if_any_set_starts_after_the_stores_revision() {
    let cluster = cluster().await;
    let now = cluster.store.revision().unsigned_abs();
    let sets = vec![set::<Pod>(&cluster, "", now), set::<Secret>(&cluster, "", now + 1000)];
    assert_eq!(watch(&cluster, sets).await.next().await.unwrap().unwrap_err().code(), 410);
}

#[tokio::test]
async fn a_watch_from_a_compacted_revision_expires() {
    let cluster = cluster().await;
    cluster.create(&map("a", "yes")).await.unwrap();
    cluster.create(&map("b", "yes")).await.unwrap();
    let head = cluster.store.revision();
    assert!(cluster.api().watch_cache.wait_for_revision(head.unsigned_abs(), std::time::Duration::from_secs(5)).await);
    apiserver_storage::Store::compact(&cluster.store, head).await.unwrap();
    cluster.api().watch_cache.reset(head.unsigned_abs());
    let mut watch_stream = watch(&cluster, vec![set::<ConfigMap>(&cluster, "", 2)]).await;
    let error = watch_stream.next().await.unwrap().unwrap_err();
    assert_eq!((error.code(), error.reason()), (410, "Expired"));
    assert!(watch_stream.next().await.is_none());
}

#[tokio::test]
async fn a_watch_expires_if_the_store_does_not_send_the_deleted_object() {
    let cluster = cluster().await;
    cluster.create(&map("a", "yes")).await.unwrap();
    let from = cluster.store.revision().unsigned_abs();
    let mut concerned = watch(&cluster, vec![set::<ConfigMap>(&cluster, "", from)]).await;
    let mut other = watch(&cluster, vec![set::<Namespace>(&cluster, "", from)]).await;
    cluster.store.forget_previous();
    cluster.delete::<ConfigMap>("default", "a", DeleteOptions::default()).await.unwrap();
    let error = concerned.next().await.unwrap().unwrap_err();
    assert_eq!((error.code(), error.reason()), (410, "Expired"));
    cluster.create(&namespace("blue")).await.unwrap();
    assert_eq!(changes(&next(&mut other).await), [(ChangeKind::Added, 0, "blue".into())]);
}

#[tokio::test(start_paused = true)]
async fn an_idle_watch_gets_bookmarks() {
    let cluster = cluster().await;
    let from = cluster.api().watch_cache.head();
    let mut watch_stream = watch(&cluster, vec![set::<Pod>(&cluster, "", from)]).await;
    let mark = watch_stream.next().await.unwrap().unwrap();
    assert!(mark.revision >= from && mark.changes.is_empty() && !mark.synced, "{mark:?}");
    // Bookmarks advance with changes that the watch does not select.
    let made = cluster.create(&map("a", "yes")).await.unwrap();
    let made = made.meta().resource_version.parse().unwrap();
    let mut seen = mark.revision;
    while seen < made {
        let moved = watch_stream.next().await.unwrap().unwrap();
        assert!(moved.revision > seen && moved.changes.is_empty(), "{moved:?}");
        seen = moved.revision;
    }
}

#[tokio::test(start_paused = true)]
async fn the_watch_of_a_nodes_pods_gets_bookmarks_only_as_a_heartbeat() {
    let cluster = cluster().await;
    for (fields, seconds) in [("", 1), ("spec.nodeName=n1", 10)] {
        let mut pods = set::<Pod>(&cluster, "", cluster.api().watch_cache.head());
        pods.selection.fields = fields.into();
        let sets = vec![set::<Node>(&cluster, "", pods.from), pods];
        let (mut watch_stream, began) = (watch(&cluster, sets).await, tokio::time::Instant::now());
        cluster.create(&map(&format!("after-{seconds}"), "yes")).await.unwrap();
        assert!(watch_stream.next().await.unwrap().unwrap().changes.is_empty());
        assert_eq!(began.elapsed().as_secs(), seconds);
    }
}

#[tokio::test(start_paused = true)]
async fn an_open_watch_has_no_task_and_wakes_only_for_its_heartbeat() {
    let cluster = cluster().await;
    tokio::time::sleep(std::time::Duration::from_secs(15)).await;
    let tasks = || tokio::runtime::Handle::current().metrics().num_alive_tasks();
    let tasks_before = tasks();
    let mut watch_stream = watch(&cluster, vec![set::<Pod>(&cluster, "", cluster.api().watch_cache.head())]).await;
    watch_stream.next().await.unwrap().unwrap();
    let (began, mut polls) = (tokio::time::Instant::now(), 0);
    let heartbeat = std::future::poll_fn(|context| {
        polls += 1;
        watch_stream.poll_next_unpin(context)
    });
    assert!(heartbeat.await.unwrap().unwrap().changes.is_empty());
    assert_eq!(began.elapsed().as_secs(), 10);
    let own_tasks = u64::try_from(tasks().saturating_sub(tasks_before)).unwrap();
    budgets::check(&[("watch.tasks", own_tasks), ("watch.idle_wake_ups_in_10s", polls - 1)]);
}

#[tokio::test]
async fn watches_share_the_encoded_objects() {
    let cluster = cluster().await;
    let from = cluster.api().watch_cache.head();
    let mut one = watch(&cluster, vec![set::<ConfigMap>(&cluster, "", from)]).await;
    let mut other = watch(&cluster, vec![set::<ConfigMap>(&cluster, "on=yes", from)]).await;
    cluster.create(&map("a", "yes")).await.unwrap();
    let (seen, also) = (next(&mut one).await, next(&mut other).await);
    assert!(Arc::ptr_eq(&seen.changes[0].object, &also.changes[0].object));
    assert!(seen.changes[0].object.json().unwrap().starts_with(br#"{"#));
}

/// Thousands of nodes renew their leases: none may wake the others.
#[tokio::test]
async fn a_change_wakes_only_the_watchers_that_it_concerns() {
    let cluster = cluster().await;
    let (cache, from) = (&cluster.api().watch_cache, cluster.api().watch_cache.head());
    let pods = |fields: &str| WatchSet {
        selection: Selection { labels: String::new(), fields: fields.into() },
        ..set::<Pod>(&cluster, "", from)
    };
    let lease = |name: &str| WatchSet {
        namespace: "kube-node-lease".into(),
        name: name.into(),
        ..set::<Lease>(&cluster, "", from)
    };
    let mut all = watch(&cluster, vec![pods("")]).await;
    let mut of_node = watch(&cluster, vec![pods("spec.nodeName=n1"), lease("n1")]).await;
    let mut others = Vec::new();
    for sets in [vec![pods("spec.nodeName=n2"), lease("n2")], vec![pods("metadata.name=b")], vec![lease("")]] {
        others.push(watch(&cluster, sets).await);
    }
    others.push(watch(&cluster, vec![WatchSet { namespace: "kube-system".into(), ..pods("") }]).await);
    eventually("all watchers are indexed", async || cache.index().watchers() >= 2 + others.len()).await;
    for watch_stream in others.iter_mut().chain([&mut all, &mut of_node]) {
        // A watcher sleeps once its response has been polled.
        while futures::poll!(watch_stream.next()).is_ready() {}
    }
    let wake_ups = async |object: Result<String>| {
        let revision = object.unwrap().parse().unwrap();
        assert!(cache.wait_for_revision(revision, std::time::Duration::from_secs(5)).await);
        cache.index().wake_ups()
    };

    let before = cache.index().wake_ups();
    let mut bound = pod("a");
    bound.spec.get_or_insert_default().node_name = "n1".into();
    let created = wake_ups(cluster.create(&bound).await.map(|pod| pod.meta().resource_version.clone())).await;
    assert_eq!(created - before, 2, "all pods, and those of the node");
    assert_eq!(changes(&next(&mut all).await), [(ChangeKind::Added, 0, "a".into())]);
    assert_eq!(changes(&next(&mut of_node).await), [(ChangeKind::Added, 0, "a".into())]);

    let renewed = named("kube-node-lease", "n1", Lease::default());
    let renewed = wake_ups(cluster.create(&renewed).await.map(|lease| lease.meta().resource_version.clone())).await;
    assert_eq!(renewed - created, 2, "all leases, and this one");
    assert_eq!(changes(&next(&mut of_node).await), [(ChangeKind::Added, 1, "n1".into())]);

    drop((all, of_node, others));
    eventually("no watcher is left", async || cache.index().watchers() == 0).await;
}

#[tokio::test]
async fn watchers_see_the_deletion_timestamp_of_an_unscheduled_pod() {
    let cluster = cluster().await;
    let from = cluster.create(&pod("web")).await.unwrap().meta().resource_version.parse().unwrap();
    let mut watch_stream = watch(&cluster, vec![set::<Pod>(&cluster, "", from)]).await;
    assert!(cluster.delete::<Pod>("default", "web", DeleteOptions::default()).await.unwrap());
    let mut seen = Vec::new();
    while !matches!(seen.last(), Some((ChangeKind::Deleted, _))) {
        for change in &next(&mut watch_stream).await.changes {
            seen.push((change.kind, change.object.metadata().unwrap().deletion_timestamp.is_some()));
        }
    }
    assert_eq!(seen, [(ChangeKind::Modified, true), (ChangeKind::Deleted, true)]);
}

#[tokio::test]
async fn every_change_after_a_watch_has_opened_is_a_separate_event() {
    let cluster = cluster().await;
    let mut watch_stream = watch(&cluster, vec![set::<ConfigMap>(&cluster, "on=yes", 0)]).await;
    let mut object = cluster.create(&map("a", "yes")).await.unwrap();
    object.meta_mut().labels.insert("on".into(), "no".into());
    cluster.update(&object).await.unwrap();
    let synced = watch_stream.next().await.unwrap().unwrap();
    assert!(synced.synced && synced.revision < object.meta().resource_version.parse().unwrap());
    let mut seen = Vec::new();
    while seen.len() < 2 {
        seen.extend(changes(&next(&mut watch_stream).await));
    }
    assert_eq!(seen, [(ChangeKind::Added, 0, "a".into()), (ChangeKind::Deleted, 0, "a".into())]);
}

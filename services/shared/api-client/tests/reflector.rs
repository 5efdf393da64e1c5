//! Informer caches against the fake API server.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use api_client::{Client, Reflector, Selection};
use client_testing::FakeApi;
use eventually::eventually;
use parking_lot::Mutex;
use process_runtime::shutdown::{Shutdown, Tasks};
use proto::{
    Kind,
    k8s::core::v1::{ConfigMap, Node, Pod},
};

fn pod(name: &str) -> Pod {
    let mut pod = Pod::default();
    pod.meta_mut().namespace = "default".into();
    pod.meta_mut().name = name.into();
    pod.meta_mut().labels = BTreeMap::from([("app".into(), "web".into())]);
    pod
}

fn watching(client: Client, tasks: &Tasks, shutdown: &Shutdown) -> Reflector {
    Reflector::builder(client)
        .watch::<Pod>(Selection::default())
        .watch::<Node>(Selection::default())
        .index::<Pod>("app", |pod| pod.meta().labels.get("app").cloned().into_iter().collect())
        .start(tasks, shutdown.clone())
}

async fn bounded<T>(wait: impl Future<Output = T>) -> T {
    tokio::time::timeout(Duration::from_secs(20), wait).await.expect("it comes within 20 s")
}

/// A new leader whose caches were older than its predecessor's writes allocated the same network twice.
#[tokio::test]
async fn a_cache_that_is_behind_is_not_synced() {
    let (client, fake) = FakeApi::start().await;
    let (tasks, shutdown) = (Tasks::new(), Shutdown::new());
    let now = fake.revision();
    let builder = Reflector::builder(client.clone()).watch::<Pod>(Selection::default()).not_older_than(now + 1);
    let reflector = builder.start(&tasks, shutdown.clone());
    bounded(reflector.reached(now)).await;
    assert!(!reflector.is_synced());
    client.create(&pod("newer")).await.unwrap();
    bounded(reflector.synced()).await;
    assert!(reflector.cache::<Pod>().get("default", "newer").is_some());
    shutdown.trigger();
    tasks.join(Duration::from_secs(5)).await;
}

#[tokio::test]
async fn indices_and_selections_have_the_newest_version_of_an_object() {
    let (client, fake) = FakeApi::start().await;
    let (tasks, shutdown) = (Tasks::new(), Shutdown::new());
    for name in ["moved", "changed", "deleted"] {
        client.create(&pod(name)).await.unwrap();
    }
    let reflector = watching(client.clone(), &tasks, &shutdown);
    bounded(reflector.synced()).await;
    fake.edit::<Pod>("default", "moved", |pod| drop(pod.meta_mut().labels.insert("app".into(), "shop".into())));
    fake.edit::<Pod>("default", "changed", |pod| drop(pod.meta_mut().labels.insert("new".into(), String::new())));
    fake.remove::<Pod>("default", "deleted");
    bounded(reflector.reached(fake.revision())).await;

    let pods = reflector.cache::<Pod>();
    for (app, name) in [("web", "changed"), ("shop", "moved")] {
        let expected = [Arc::new(fake.get::<Pod>("default", name).unwrap())];
        assert_eq!(pods.by_index("app", app), expected);
        assert_eq!(pods.count_by_index("app", app), 1);
        let with_new_label = pods.select_by_index("app", app, |labels| labels.contains_key("new"));
        assert_eq!(with_new_label.len(), usize::from(name == "changed"));
        assert_eq!(pods.select_in("default", |labels| labels["app"] == app), expected);
    }
    assert_eq!(pods.select_in("other", |_| true), []);
    assert_eq!(pods.names(), ["changed", "moved"].map(|name| ("default".to_owned(), name.to_owned())));
    shutdown.trigger();
    tasks.join(Duration::from_secs(5)).await;
}

#[tokio::test]
async fn a_cache_shows_what_was_there_and_what_comes() {
    let (client, fake) = FakeApi::start().await;
    let (tasks, shutdown) = (Tasks::new(), Shutdown::new());
    client.create(&pod("early")).await.unwrap();
    let reflector = watching(client.clone(), &tasks, &shutdown);
    bounded(reflector.synced()).await;
    let pods = reflector.cache::<Pod>();
    assert!(pods.get("default", "early").is_some());

    let mut changes = reflector.changes();
    let late = client.create(&pod("late")).await.unwrap();
    bounded(reflector.reached(objects::meta::revision(late.meta()))).await;
    assert_eq!(pods.list().len(), 2);
    assert_eq!(pods.by_index("app", "web").len(), 2);
    let change = bounded(changes.recv()).await.unwrap();
    assert!(change.is::<Pod>());
    assert_eq!(change.name, "late");

    client.delete::<Pod>("default", "late", Default::default()).await.unwrap();
    bounded(reflector.reached(fake.revision())).await;
    assert_eq!(pods.by_index("app", "web").len(), 1);
    shutdown.trigger();
    tasks.join(Duration::from_secs(5)).await;
}

#[tokio::test]
async fn progress_is_made_by_revisions_that_change_nothing_watched() {
    let (client, fake) = FakeApi::start().await;
    let (tasks, shutdown) = (Tasks::new(), Shutdown::new());
    let reflector = watching(client.clone(), &tasks, &shutdown);
    bounded(reflector.synced()).await;
    let mut map = ConfigMap::default();
    (map.meta_mut().namespace, map.meta_mut().name) = ("default".into(), "m".into());
    client.create(&map).await.unwrap();
    bounded(reflector.reached(fake.revision())).await;
}

#[tokio::test]
async fn deletions_during_an_expired_absence_are_seen() {
    let (client, fake) = FakeApi::start().await;
    let (tasks, shutdown) = (Tasks::new(), Shutdown::new());
    for name in ["a", "b"] {
        client.create(&pod(name)).await.unwrap();
    }
    let seen = Arc::new(Mutex::new(Vec::new()));
    let told = seen.clone();
    let reflector = Reflector::builder(client.clone())
        .watch::<Pod>(Selection::default())
        .on::<Pod>(move |_, before, after| {
            let name = before.or(after).unwrap().meta().name.clone();
            told.lock().push(format!("{name} {} {}", before.is_some(), after.is_some()));
        })
        .start(&tasks, shutdown.clone());
    bounded(reflector.synced()).await;

    // The stream is held off while the history goes.
    fake.hold_watches(true);
    fake.remove::<Pod>("default", "a");
    client.create(&pod("c")).await.unwrap();
    fake.compact();
    fake.hold_watches(false);
    bounded(reflector.reached(fake.revision())).await;
    let names: Vec<String> = reflector.cache::<Pod>().list().iter().map(|pod| pod.meta().name.clone()).collect();
    assert_eq!(names, ["b", "c"]);
    assert_eq!(*seen.lock(), ["a false true", "b false true", "a true false", "c false true"]);
}

#[tokio::test]
async fn a_broken_stream_is_resumed_without_a_new_initial_state() {
    let (client, fake) = FakeApi::start().await;
    let (tasks, shutdown) = (Tasks::new(), Shutdown::new());
    client.create(&pod("a")).await.unwrap();
    let reflector = watching(client.clone(), &tasks, &shutdown);
    bounded(reflector.synced()).await;
    let mut changes = reflector.changes();
    fake.break_watches();
    client.create(&pod("b")).await.unwrap();
    bounded(reflector.reached(fake.revision())).await;
    assert_eq!(changes.take().len(), 1);
}

#[tokio::test]
async fn a_selector_turns_leaving_objects_into_deletions() {
    let (client, fake) = FakeApi::start().await;
    let (tasks, shutdown) = (Tasks::new(), Shutdown::new());
    let mut web = client.create(&pod("a")).await.unwrap();
    let reflector = Reflector::builder(client.clone())
        .watch::<Pod>(Selection { labels: "app=web".into(), fields: String::new() })
        .start(&tasks, shutdown.clone());
    bounded(reflector.synced()).await;
    assert_eq!(reflector.cache::<Pod>().len(), 1);
    web.meta_mut().labels.clear();
    client.update(&web).await.unwrap();
    bounded(reflector.reached(fake.revision())).await;
    assert!(reflector.cache::<Pod>().is_empty());
}

#[tokio::test]
async fn metadata_of_any_resource_can_be_watched() {
    let (client, fake) = FakeApi::start().await;
    let (tasks, shutdown) = (Tasks::new(), Shutdown::new());
    let reflector = Reflector::builder(client.clone()).watch_metadata("", "pods").start(&tasks, shutdown.clone());
    client.create(&pod("a")).await.unwrap();
    bounded(reflector.synced()).await;
    bounded(reflector.reached(fake.revision())).await;
    let pods = reflector.metadata("", "pods").unwrap();
    let partial = pods.get("default", "a").unwrap();
    assert_eq!((partial.kind.as_str(), partial.metadata.labels.len()), ("Pod", 1));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn what_is_read_under_a_read_lock_is_of_one_revision() {
    const PAIRS: usize = 200;
    let (client, fake) = FakeApi::start().await;
    let (tasks, shutdown) = (Tasks::new(), Shutdown::new());
    let reflector = Reflector::builder(client.clone())
        .watch::<Pod>(Selection::default())
        .watch::<ConfigMap>(Selection::default())
        .start(&tasks, shutdown.clone());
    bounded(reflector.synced()).await;
    let (pods, maps) = (reflector.cache::<Pod>(), reflector.cache::<ConfigMap>());
    let reading = tokio::task::spawn_blocking({
        let reflector = reflector.clone();
        move || {
            let mut revisions = std::collections::BTreeSet::new();
            loop {
                let (revision, count) = {
                    let guard = reflector.read_lock();
                    // Each map is made before its pod, so a state without the map has never been.
                    let pods = pods.len();
                    std::thread::yield_now();
                    assert!((pods..=pods + 1).contains(&maps.len()), "{pods} pods, {} maps", maps.len());
                    (guard.revision(), pods)
                };
                revisions.insert(revision);
                if count == PAIRS {
                    return revisions.len();
                }
            }
        }
    });
    for at in 0..PAIRS {
        let mut map = ConfigMap::default();
        (map.meta_mut().namespace, map.meta_mut().name) = ("default".into(), format!("m{at}"));
        fake.put(&map);
        fake.put(&pod(&format!("p{at}")));
        if at % 50 == 25 {
            fake.break_watches();
        }
        tokio::task::yield_now().await;
    }
    let seen = bounded(reading).await.unwrap();
    assert!(seen > 1, "the reader saw nothing on its way");
    shutdown.trigger();
}

/// The revision from which an open watch follows a resource.
fn watched_from(fake: &FakeApi, plural: &str) -> Option<u64> {
    let sets = fake.watched_sets();
    let set = sets.iter().find(|set| set.target.as_ref().is_some_and(|target| target.resource == plural));
    set.map(|set| set.from_revision)
}

#[tokio::test]
async fn a_resource_is_added_and_removed_without_listing_the_others() {
    let (client, fake) = FakeApi::start().await;
    let (tasks, shutdown) = (Tasks::new(), Shutdown::new());
    let reflector =
        Reflector::builder(client.clone()).watch::<ConfigMap>(Selection::default()).start(&tasks, shutdown.clone());
    bounded(reflector.synced()).await;
    client.create(&pod("early")).await.unwrap();

    let covered = Arc::new(Mutex::new(Vec::new()));
    let told = covered.clone();
    let more = Reflector::builder(client.clone()).watch_metadata("", "pods").on_coverage("", "pods", move |caches| {
        told.lock().push(caches.count("", "pods"));
    });
    reflector.extend(more);
    assert!(reflector.is_requested("", "pods") && reflector.metadata("", "pods").is_none());
    eventually("the pod is counted", async || reflector.count("", "pods") == Some(1)).await;
    assert!(watched_from(&fake, "configmaps").unwrap() > 0, "they go on from their revision");
    client.create(&pod("late")).await.unwrap();
    eventually("both pods are counted", async || reflector.count_in("", "pods", "default") == 2).await;

    reflector.unwatch("", "pods");
    eventually("only ConfigMaps are watched", async || {
        watched_from(&fake, "pods").is_none() && watched_from(&fake, "configmaps").is_some()
    })
    .await;
    assert!(!reflector.is_watched("", "pods") && !reflector.is_requested("", "pods"));
    assert_eq!(*covered.lock(), [Some(1), None]);
    shutdown.trigger();
    tasks.join(Duration::from_secs(5)).await;
}

/// Garbage collection would delete what belongs to an owner that is only not known yet.
#[tokio::test]
async fn an_added_resource_is_never_ahead_of_the_others() {
    let (client, fake) = FakeApi::start().await;
    let (tasks, shutdown) = (Tasks::new(), Shutdown::new());
    let reflector =
        Reflector::builder(client.clone()).watch::<ConfigMap>(Selection::default()).start(&tasks, shutdown.clone());
    bounded(reflector.synced()).await;
    let writer = tokio::spawn({
        let client = client.clone();
        async move {
            for number in 0..300 {
                // The owner, then what belongs to it.
                let name = format!("m{number}");
                let mut map = ConfigMap::default();
                (map.meta_mut().namespace, map.meta_mut().name) = ("default".into(), name.clone());
                client.create(&map).await.unwrap();
                client.create(&pod(&name)).await.unwrap();
            }
        }
    });
    fake.until("the writer runs", |fake| fake.list::<Pod>().len() > 50).await;
    let early = Arc::new(Mutex::new(Vec::new()));
    let told = early.clone();
    let more = Reflector::builder(client.clone()).watch_metadata("", "pods");
    reflector.extend(more.on_metadata("", "pods", move |caches, _, after| {
        let name = &after.unwrap().metadata.name;
        if caches.cache::<ConfigMap>().get("default", name).is_none() {
            told.lock().push(name.clone());
        }
    }));
    bounded(writer).await.unwrap();
    eventually("all pods are counted", async || reflector.count("", "pods") == Some(300)).await;
    assert_eq!(*early.lock(), Vec::<String>::new());
    shutdown.trigger();
    tasks.join(Duration::from_secs(5)).await;
}

/// The watch of all kinds would fail with that of one.
#[tokio::test]
async fn a_resource_that_the_server_lacks_is_left_out() {
    let (client, fake) = FakeApi::start().await;
    let (tasks, shutdown) = (Tasks::new(), Shutdown::new());
    let builder = Reflector::builder(client.clone()).watch::<ConfigMap>(Selection::default());
    let reflector = builder.watch_metadata("example.com", "widgets").start(&tasks, shutdown.clone());
    bounded(reflector.synced()).await;
    assert!(!reflector.is_requested("example.com", "widgets") && !reflector.is_watched("example.com", "widgets"));
    assert!(watched_from(&fake, "configmaps").is_some());
    shutdown.trigger();
    tasks.join(Duration::from_secs(5)).await;
}

#[tokio::test]
async fn a_panic_of_an_index_or_a_listener_spares_the_watch_and_other_listeners() {
    let (client, _fake) = FakeApi::start().await;
    let (tasks, shutdown) = (Tasks::new(), Shutdown::new());
    let heard = Arc::new(Mutex::new(Vec::new()));
    let hearing = heard.clone();
    let reflector = Reflector::builder(client.clone())
        .watch::<Pod>(Selection::default())
        .index::<Pod>("all", |pod| {
            assert_ne!(pod.meta().name, "bad");
            vec![String::new()]
        })
        .on::<Pod>(|_, _, pod| assert_ne!(pod.unwrap().meta().name, "bad"))
        .on::<Pod>(move |_, _, pod| hearing.lock().push(pod.unwrap().meta().name.clone()))
        .start(&tasks, shutdown.clone());
    client.create(&pod("bad")).await.unwrap();
    let good = client.create(&pod("good")).await.unwrap();
    bounded(reflector.reached(objects::meta::revision(good.meta()))).await;
    assert_eq!(*heard.lock(), ["bad", "good"]);
    assert_eq!((reflector.cache::<Pod>().len(), reflector.cache::<Pod>().by_index("all", "").len()), (2, 1));
    assert_eq!(api_client::panics::counts()["informer"], 2);
    assert_eq!(tasks.check(), Ok(()));
    shutdown.trigger();
}

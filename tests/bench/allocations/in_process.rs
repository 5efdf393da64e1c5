//! The budgets of a call within the process, and of an event on its way to watchers and caches. Everything runs on one thread.

use std::{cell::Cell, sync::Arc, time::Duration};

use api_client::{Client, Reflector, Selection, WatchRequest, WatchSet, target};
use apiserver::{
    Options, Server,
    api::{RequestContext, testing::named},
    storage::testing::MemoryStore,
};
use futures::StreamExt;
use process_runtime::shutdown::{Shutdown, Tasks};
use proto::{
    Kind, Object, conversions,
    forestay::api::v1::View,
    k8s::core::v1::{Pod, ServiceAccount},
};

use crate::rest_setup;

thread_local! {
    pub(super) static ALLOCATIONS: Cell<u64> = const { Cell::new(0) };
}

#[tokio::test(start_paused = true)]
async fn local_calls_and_events_stay_within_their_budgets() {
    // Other tests must not count this thread.
    super::IS_CLIENT.set(true);
    apiserver::disable_splice_verification();
    let server = Server::new(Options::default(), Arc::new(MemoryStore::new()));
    server.start().await;
    let local = Arc::new(server.local_objects(RequestContext::apiserver()));
    let client = Client::from_channel(server.channel_as(RequestContext::apiserver())).with_local_server(local);
    until_idle().await;
    client.create(&named("default", "default", ServiceAccount::default())).await.unwrap();
    let mut pod = client.create(&rest_setup::pod("default", 0)).await.unwrap();
    pod.meta_mut().resource_version.clear();
    let name = target::<Pod>("default", &pod.meta().name);

    let get = measure(async || drop(client.get_object(name.clone(), View::Full).await.unwrap())).await;
    let mut version = 1000;
    let mut update = async || {
        version += 1;
        pod.status.get_or_insert_default().message = format!("version {version}");
        client.update_status_object(name.clone(), Object::of(&pod)).await.unwrap();
    };
    let unwatched = measure(&mut update).await;

    let (tasks, shutdown) = (Tasks::new(), Shutdown::new());
    let cache =
        || Reflector::builder(client.clone()).watch::<Pod>(Selection::default()).start(&tasks, shutdown.clone());
    cache().synced().await;
    let one_cache = measure(&mut update).await;
    cache().synced().await;
    let two_caches = measure(&mut update).await;
    let sets = vec![WatchSet { target: Some(target::<Pod>("", "")), ..WatchSet::default() }];
    tokio::spawn(client.watch(WatchRequest { sets }).await.unwrap().count());
    let watched = measure(&mut update).await;

    budgets::check(&[
        ("local.get.allocations", get.allocations),
        ("local.get.tasks", get.tasks),
        ("local.status.tasks", unwatched.tasks),
        ("event.first-cache.allocations", one_cache.allocations.saturating_sub(unwatched.allocations)),
        ("event.second-cache.allocations", two_caches.allocations.saturating_sub(one_cache.allocations)),
        ("event.two-caches.conversions", two_caches.conversions.saturating_sub(unwatched.conversions)),
        ("event.watcher.allocations", watched.allocations.saturating_sub(two_caches.allocations)),
        ("event.tasks", watched.tasks.saturating_sub(unwatched.tasks)),
    ]);
}

struct Counts {
    allocations: u64,
    tasks: u64,
    conversions: u64,
}

/// The median counts of several runs, a few of which also grow a buffer.
async fn measure(mut operation: impl AsyncFnMut()) -> Counts {
    let next_task = || tokio::spawn(async {}).id().to_string().parse::<u64>().unwrap();
    let converted = || conversions::decodes(Pod::ARM) + conversions::encodes(Pod::ARM);
    let mut samples: Vec<[u64; 3]> = Vec::new();
    for _ in 0..31 {
        let (task, conversions, allocations) = (next_task(), converted(), ALLOCATIONS.get());
        operation().await;
        until_idle().await;
        samples.push([ALLOCATIONS.get() - allocations, converted() - conversions, next_task() - task - 1]);
    }
    let [allocations, conversions, tasks] = [0, 1, 2].map(|column: usize| {
        samples.sort_by_key(|sample| sample[column]);
        samples[samples.len() / 2][column]
    });
    Counts { allocations, tasks, conversions }
}

/// The paused clock advances only when all tasks wait.
async fn until_idle() {
    tokio::time::sleep(Duration::from_millis(1)).await;
}

//! Starts what runs beside the requests: caches, controllers and compaction.

use std::sync::Arc;

use apiserver_storage::compaction;
use futures::future::BoxFuture;
use process_runtime::shutdown::Tasks;
use tracing::{debug, warn};

use crate::{
    caches::{self, CacheObserver},
    controllers::{api_services, bootstrap, restored_volumes, service_addresses, stored_defaults},
    handlers::Api,
    history::prune,
};

/// Fills the caches as soon as the store answers, then starts the tasks. They run until the shutdown of `api`.
///
/// The future is boxed, so that the code of all tasks is compiled with this crate and not with the caller.
pub fn start<'a>(api: &'a Arc<Api>, tasks: &'a Tasks, observers: Vec<Arc<dyn CacheObserver>>) -> BoxFuture<'a, ()> {
    Box::pin(async move {
        caches::fill(api, &observers).await;
        if let Err(error) = prune::begin(api).await {
            warn!(%error, "cannot record the start of the history, retrying when it is next pruned");
        }
        debug!("ready for requests");
        let own = api.clone();
        tasks.spawn("history", async move { prune::run(&own).await });
        tasks.spawn("watch cache", caches::follow(api.clone(), observers));
        let own = api.clone();
        // Tokens of a removed key end at once.
        let changed = move || own.authentication.verified.clear();
        tasks.spawn("signing keys", api.authentication.keys.clone().follow(changed, api.shutdown.clone()));
        tasks.spawn("revocations", api.revocations().clone().follow(api.shutdown.clone()));
        tasks.spawn("bootstrap", bootstrap::run(api.clone()));
        let own = api.clone();
        tasks.spawn("stored defaults", async move { stored_defaults::run(&own).await });
        let own = api.clone();
        tasks.spawn("restored volumes", async move { restored_volumes::run(&own).await });
        let own = api.clone();
        tasks.spawn("service addresses", async move { service_addresses::run(&own).await });
        tasks.spawn("aggregation", api_services::run(api.clone()));
        let own = api.clone();
        tasks.spawn("object counts", async move {
            tokio::select! {
                () = own.shutdown.triggered() => {}
                () = own.metrics.object_counts.run(&own.objects, &own.catalog, &own.watch_cache) => {}
            }
        });
        let (store, interval) = (api.objects.store().clone(), api.options.compaction_interval);
        tasks.spawn("compaction", compaction::run(store, api.watch_cache.clone(), interval, api.shutdown.clone()));
    })
}

/// Waits until the initial namespaces exist.
pub async fn bootstrapped(api: &Api) {
    let mut revisions = api.watch_cache.subscribe();
    while api.admission.cache().namespace(bootstrap::LAST_NAMESPACE).is_none() {
        // This cannot fail: the watch cache owns the sender.
        let _ = revisions.changed().await;
    }
}

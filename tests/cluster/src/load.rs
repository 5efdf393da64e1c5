//! Continuous writes, for tests that stop or replace masters meanwhile.

use std::{
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
    },
    time::Duration,
};

use api_client::Client;
use process_runtime::shutdown::Shutdown;
use proto::{
    Resource,
    k8s::{core::v1::ConfigMap, meta::v1::ObjectMeta},
};

/// Requests to a stopped master fail immediately, so retrying without a delay would occupy a core.
const RETRY_DELAY: Duration = Duration::from_millis(10);

/// An object that no controller changes.
pub fn config_map(name: &str) -> ConfigMap {
    let metadata = ObjectMeta { name: name.into(), namespace: "default".into(), ..ObjectMeta::default() };
    ConfigMap { metadata: Some(metadata), ..ConfigMap::default() }
}

/// Creates ConfigMaps until `stop`; see [`write`].
pub async fn write_maps(client: Client, count: Arc<AtomicUsize>, stop: Shutdown) -> Vec<String> {
    write(client, "map", config_map, count, stop).await
}

/// Creates objects until `stop`. Returns the names of those that were acknowledged, and updates their `count`
/// meanwhile. After a transient error it continues with the next object; the failed one may exist or not.
///
/// # Panics
/// A write fails with an error that is not transient.
pub async fn write<K: Resource>(
    client: Client,
    prefix: &str,
    object: impl Fn(&str) -> K,
    count: Arc<AtomicUsize>,
    stop: Shutdown,
) -> Vec<String> {
    let mut written = Vec::new();
    let mut number = 0;
    while !stop.is_triggered() {
        let name = format!("{prefix}-{number}");
        number += 1;
        match client.create(&object(&name)).await {
            Ok(_) => written.push(name),
            Err(error) => {
                assert!(error.is_transient(), "{error}");
                tokio::time::sleep(RETRY_DELAY).await;
            }
        }
        count.store(written.len(), Ordering::SeqCst);
    }
    written
}

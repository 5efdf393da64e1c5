//! The number of stored objects follows events.

use std::time::Duration;

use proto::k8s::core::v1::ConfigMap;
use rand::{RngExt, SeedableRng, rngs::StdRng};

use super::*;

#[tokio::test(start_paused = true)]
async fn object_count_equals_a_recount_after_random_writes_and_resets() {
    let (cluster, mut random) = (cluster().await, StdRng::seed_from_u64(test_seeds::seed(1)));
    let api = cluster.api();
    for step in 0..200 {
        let name = format!("map-{}", random.random_range(0..8));
        let data = [("step".to_owned(), format!("{step}"))].into();
        let map = named("default", &name, ConfigMap { data, ..ConfigMap::default() });
        match random.random_range(0..10) {
            0 => api.metrics.object_counts.reset(),
            1..4 => drop(cluster.create(&map).await),
            4 => drop(cluster.update(&map).await),
            5..7 => drop(cluster.delete::<ConfigMap>("default", &name, DeleteOptions::default()).await),
            7 => tokio::task::yield_now().await,
            _ => {
                // On the paused clock, this returns once all other tasks are idle.
                tokio::time::sleep(Duration::from_millis(1)).await;
                let stored = api.objects.count("/registry/configmaps/").await.unwrap();
                assert_eq!(api.metrics.stored_objects("", "configmaps"), stored.unsigned_abs());
                let line = format!("apiserver_storage_objects{{resource=\"configmaps\"}} {stored}\n");
                assert!(api.metrics_text().contains(&line));
            }
        }
    }
}

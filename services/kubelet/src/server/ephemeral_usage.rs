//! Measures the ephemeral storage of all pods on request.

use std::{collections::HashMap, sync::Arc, time::Duration};

use kubelet_host::tasks;
use objects::pod::is_terminal;
use parking_lot::Mutex;
use proto::{Kind, k8s::core::v1::Pod};
use tokio::time::Instant;

use crate::{
    eviction::{limits::PodDiskUse, pod_disk},
    runtime::Runtime,
    volume::Volumes,
};

/// A slower scan continues in the background, and the request gets the previous results.
const WAIT_MAX: Duration = Duration::from_secs(1);
const PAUSE_MIN: Duration = Duration::from_secs(60);
/// The pause after a scan is at least this many times as long as the scan.
const PAUSE_FACTOR: u32 = 10;

pub struct EphemeralMeter {
    volumes: Volumes,
    /// Locked during a scan.
    next_scan: Arc<tokio::sync::Mutex<Instant>>,
    last: Arc<Mutex<HashMap<String, PodDiskUse>>>,
}

impl EphemeralMeter {
    pub fn new(volumes: Volumes) -> Self {
        Self { volumes, next_scan: Arc::new(tokio::sync::Mutex::new(Instant::now())), last: Arc::default() }
    }

    /// The latest results, by pod uid.
    pub async fn measure(&self, runtime: Arc<dyn Runtime>, mut pods: Vec<Arc<Pod>>) -> HashMap<String, PodDiskUse> {
        let began = Instant::now();
        let due = self.next_scan.clone().try_lock_owned().ok().filter(|next| **next <= began);
        if let Some(mut next_scan) = due {
            pods.retain(|pod| !is_terminal(pod));
            let (volumes, last) = (self.volumes.clone(), self.last.clone());
            let scan = tasks::spawn(async move {
                let mut all = HashMap::new();
                for pod in pods {
                    let used = pod_disk::measure(runtime.as_ref(), &volumes, &pod).await;
                    all.insert(pod.meta().uid.clone(), used);
                }
                *last.lock() = all;
                *next_scan = Instant::now() + PAUSE_MIN.max(began.elapsed() * PAUSE_FACTOR);
            });
            let _ = tokio::time::timeout(WAIT_MAX, scan).await;
        }
        self.last.lock().clone()
    }
}

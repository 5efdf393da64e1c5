//! Eviction: ends pods before the node runs out of memory, disk or process ids, and those that exceed their limits of
//! local storage.
//!
//! [`decision`], [`ranking`] and [`limits`] decide. This module measures, and tells the pods' workers.

pub mod decision;
pub mod headroom;
pub mod limits;
mod machine;
pub mod pod_disk;
pub mod ranking;
pub mod threshold;

use std::{sync::Arc, time::Duration};

use api_client::{
    events::EventCause,
    panics::{contain, contain_async},
};
use files::disk_use::FileUse;
use jiff::Timestamp;
use kubelet_history::deleted_pods::DeletedPods;
use kubelet_host::{cgroup, tasks};
use kubelet_pod::spans::pod_span;
use process_runtime::{shutdown::Shutdown, tick};
use proto::{
    Kind,
    k8s::core::v1::{Node, Pod},
};
use tokio::{
    sync::{mpsc, watch},
    time::Instant,
};
use tracing::{Instrument, info, warn};

use crate::{
    events::Events,
    image::collector::ImageCollector,
    metrics::WorkMetrics,
    panics::EVICTION,
    pod::{
        admission::{Rejection, is_critical},
        runtime_config::{NodeConfig, cgroup_parent},
        snapshot::{key, spec},
    },
    pressure::{Pressure, Pressures},
    runtime::{ContainerSummary, Runtime, in_use::check_unused},
    static_pods::NodePods,
    volume::Volumes,
};
use decision::{Decision, History, Reclaim, decide, is_crossed};
use limits::{Exceeded, ImageDisk, PodDiskUse};
pub use machine::{Machine, process_ids};
use ranking::{Candidate, rank};
use threshold::Signal;
pub use threshold::Threshold;

/// What a hard threshold or a limit leaves a pod, in seconds.
const GRACE_SECONDS: i64 = 1;
/// How long to wait for an evicted pod to end before another one is evicted.
const END_MAX: Duration = Duration::from_secs(30);
const END_POLL: Duration = Duration::from_millis(500);
/// Measuring files takes at most this share of the time.
const MEASURING_SHARE: u32 = 10;

/// When pods are evicted.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct EvictionOptions {
    pub thresholds: Vec<Threshold>,
    /// The longest grace period of pods that a soft threshold evicts.
    pub pod_grace_seconds_max: i64,
    /// How long a condition outlasts its cause.
    pub transition: Duration,
    /// Time between two measurements.
    pub interval: Duration,
}

impl Default for EvictionOptions {
    fn default() -> Self {
        Self {
            thresholds: threshold::defaults(),
            pod_grace_seconds_max: 0,
            transition: Duration::from_secs(300),
            interval: Duration::from_secs(10),
        }
    }
}

/// The uid of a pod to evict, and why.
pub type Eviction = (String, Rejection);

/// Every signal that pods are evicted for, as metrics name it.
pub(crate) fn signal_names() -> impl Iterator<Item = &'static str> {
    let thresholds = Signal::NAMES.into_iter().map(|(name, _)| name);
    thresholds.chain([Signal::AllocatableMemoryAvailable.name()]).chain(limits::SIGNALS)
}

/// Everything that evictions need.
pub struct EvictionManager {
    pub options: EvictionOptions,
    pub machine: Machine,
    pub node: Node,
    pub node_config: NodeConfig,
    /// This node's pods.
    pub pods: NodePods,
    pub runtime: Arc<dyn Runtime>,
    pub volumes: Volumes,
    pub images: Arc<ImageCollector>,
    pub deleted_pods: Option<Arc<DeletedPods>>,
    pub events: Events,
    pub pressures: watch::Sender<Pressures>,
    pub evictions: mpsc::Sender<Eviction>,
    pub metrics: WorkMetrics,
}

/// When the files of pods are measured again: the longer that takes, the rarer.
struct DiskScanSchedule {
    next: Instant,
    last_duration: Duration,
}

impl DiskScanSchedule {
    fn new(now: Instant) -> Self {
        Self { next: now, last_duration: Duration::ZERO }
    }

    /// One slow measurement does not count: the runtime was busy, and pods must not fill the disk meanwhile.
    fn measured(&mut self, began: Instant, now: Instant) {
        let duration = now - began;
        self.next = now + duration.min(self.last_duration) * MEASURING_SHARE;
        self.last_duration = duration;
    }
}

impl EvictionManager {
    /// Runs until shutdown.
    pub async fn run(self, shutdown: Shutdown) {
        let (mut history, mut schedule) = (History::default(), DiskScanSchedule::new(Instant::now()));
        let mut pause = tick::sleep(self.options.interval);
        loop {
            tokio::select! {
                () = shutdown.triggered() => return,
                () = pause => {}
            }
            // Pods are ranked together, so a panic there has none to name. The next round tries again.
            let evicted = contain_async(EVICTION, &self.node.meta().name, self.evict(&mut history, &mut schedule));
            let evicted = evicted.await.unwrap_or_default();
            if evicted.is_empty() {
                pause = tick::sleep(self.options.interval);
                continue;
            }
            tokio::select! {
                () = shutdown.triggered() => return,
                () = self.until_ended(&evicted) => {}
            }
            // The next tick may come before the pods' resources are released, and would evict another pod.
            pause = tokio::time::sleep(self.options.interval);
        }
    }

    /// Measures once. Returns the uids of the pods that it evicted.
    async fn evict(&self, history: &mut History, schedule: &mut DiskScanSchedule) -> Vec<String> {
        let (options, observed) = (&self.options, self.machine.observe());
        let Decision { pressures, crossed } =
            decide(history, &options.thresholds, &observed, options.transition, Timestamp::now());
        self.pressures.send_if_modified(|known| std::mem::replace(known, pressures.clone()) != pressures);
        let (disk, urgent): (Vec<&Threshold>, Vec<&Threshold>) =
            crossed.iter().partition(|threshold| threshold.signal.pressure() == Pressure::Disk);
        // Measuring files takes long, and memory runs out meanwhile. A full disk may have its cause in a pod above its
        // limits.
        let mut evicted = self.relieve(urgent.first().copied()).await;
        if evicted.is_empty() && schedule.next <= Instant::now() {
            let began = Instant::now();
            evicted = self.evict_above_limits().await;
            schedule.measured(began, Instant::now());
        }
        if evicted.is_empty() {
            evicted = self.relieve(disk.first().copied()).await;
        }
        evicted
    }

    /// Gets back some of what the node is short of. Returns the uids of the pods that it evicted.
    async fn relieve(&self, crossed: Option<&Threshold>) -> Vec<String> {
        let Some(threshold) = crossed else { return Vec::new() };
        let resource = threshold.signal.resource();
        self.events.node_warning(&self.node, "EvictionThresholdMet", &format!("Attempting to reclaim {resource}"));
        // Listed first: a pod that ends meanwhile keeps its files, and the next one must not be evicted for them.
        let pods = self.active_pods();
        if threshold.signal.pressure() == Pressure::Disk && self.reclaim_disk(threshold.signal).await {
            return Vec::new();
        }
        self.evict_first(pods, threshold).await.into_iter().collect()
    }

    /// Pods that run on this node and may be evicted.
    fn active_pods(&self) -> Vec<Arc<Pod>> {
        let pods = self.pods.list().into_iter();
        pods.filter(|pod| !objects::pod::is_terminal(pod) && !is_critical(pod)).collect()
    }

    async fn evict_above_limits(&self) -> Vec<String> {
        let mut evicted = Vec::new();
        let mut pods = self.active_pods();
        pods.retain(|pod| contain(EVICTION, key(pod), || limits::has_limits(pod)).unwrap_or(false));
        for pod in pods {
            let exceeded = async { limits::exceeded(&pod, &self.disk_use(&pod).await) };
            if let Ok(Some(Exceeded { signal, message, cause })) = contain_async(EVICTION, key(&pod), exceeded).await {
                let cause = cause.map(Box::new);
                let rejection = Rejection { cause, ..Rejection::evicted(message, GRACE_SECONDS) };
                self.send(&pod, signal, rejection, Vec::new()).await;
                evicted.push(pod.meta().uid.clone());
            }
        }
        evicted
    }

    /// Removes the logs of deleted pods, then what finished pods left, and unused images. True if that is enough.
    async fn reclaim_disk(&self, signal: Signal) -> bool {
        if let Some(store) = self.deleted_pods.clone()
            && let Ok(pods @ 1..) = tasks::blocking(move || store.clear()).await
        {
            info!(pods, "removed the logs of deleted pods to free disk space");
            if self.has_enough_disk(signal) {
                return true;
            }
        }
        // Without this list nobody knows which containers still run.
        if let Ok(containers) = self.runtime.pods().await {
            for pod in self.pods.list().iter().filter(|pod| objects::pod::is_terminal(pod)) {
                self.reclaim_disk_of(pod, &containers).instrument(pod_span(&key(pod))).await;
            }
        }
        let has_images = signal.is_image_fs() || self.machine.image_disk() == ImageDisk::Shared;
        if has_images && let Err(error) = self.images.remove_unused().await {
            warn!(%error, "cannot remove unused images to free their disk space");
        }
        self.has_enough_disk(signal)
    }

    /// Checks only the disk that `signal` measures. The other one is reclaimed in the next round.
    fn has_enough_disk(&self, signal: Signal) -> bool {
        let observed = self.machine.observe();
        let mut disks =
            self.options.thresholds.iter().filter(|threshold| threshold.signal.pressure() == Pressure::Disk);
        !disks.any(|threshold| {
            threshold.signal.is_image_fs() == signal.is_image_fs() && is_crossed(threshold, &observed, Reclaim::Needed)
        })
    }

    /// Removes the dead containers of a pod that has ended, and what they have written.
    async fn reclaim_disk_of(&self, pod: &Pod, containers: &[ContainerSummary]) {
        let uid = &pod.meta().uid;
        let own = containers.iter().filter(|summary| summary.container.is_some() && summary.pod.uid == *uid);
        if check_unused(self.runtime.as_ref(), uid, |summary| summary.container.is_none()).await.is_err() {
            return;
        }
        for container in own {
            if let Err(error) = self.runtime.remove_container(&container.id).await {
                warn!(%error, "cannot remove a dead container to free its disk space");
            }
        }
        if let Err(error) = self.volumes.remove_written_files(uid).await {
            warn!(%error, "cannot remove writable container layers to free disk space");
        }
    }

    /// Evicts the pod that comes first, if there is one.
    async fn evict_first(&self, pods: Vec<Arc<Pod>>, threshold: &Threshold) -> Option<String> {
        let mut candidates = Vec::new();
        for pod in pods {
            let cgroup = cgroup_parent(spec(&pod), &self.node_config, &pod.meta().uid);
            let is_disk = threshold.signal.pressure() == Pressure::Disk;
            let disk =
                if is_disk { self.disk_use(&pod).await.on_disk_of(threshold.signal) } else { FileUse::default() };
            candidates.push(Candidate {
                memory_bytes: cgroup::working_set(&cgroup).unwrap_or(0),
                processes: cgroup::processes(&cgroup).unwrap_or(0),
                disk,
                pod,
            });
        }
        rank(&mut candidates, threshold.signal);
        let Some(victim) = candidates.into_iter().next() else {
            warn!(resource = threshold.signal.resource(), "eviction threshold met, but no pod can be evicted");
            return None;
        };
        let pod = victim.pod.clone();
        let uses = self.uses_of_containers(&pod, threshold).await;
        let message = ranking::message(&victim, threshold, &self.machine.observe(), &uses);
        let own_grace = spec(&pod).termination_grace_period_seconds.unwrap_or(GRACE_SECONDS);
        let grace = match threshold.is_hard() {
            true => GRACE_SECONDS,
            false => own_grace.min(self.options.pod_grace_seconds_max).max(GRACE_SECONDS),
        };
        let cause = Some(Box::new(EventCause::NodeShortOf(threshold.signal.resource().to_owned())));
        let rejection = Rejection { is_disruption: true, cause, ..Rejection::evicted(message, grace) };
        let annotations = ranking::annotations(&victim, threshold.signal.resource(), &uses);
        self.send(&pod, threshold.signal.name(), rejection, annotations).await;
        Some(pod.meta().uid.clone())
    }

    async fn uses_of_containers(&self, pod: &Pod, threshold: &Threshold) -> Vec<(String, u64)> {
        match threshold.signal.resource() {
            "memory" => {
                let state = self.runtime.pod(&pod.meta().uid).await.unwrap_or_default();
                let mut uses = Vec::new();
                for container in state.containers.iter().filter(|container| container.is_running()) {
                    let stats = self.runtime.stats(&container.id).await.unwrap_or_default();
                    uses.push((container.name.clone(), stats.memory_bytes));
                }
                uses
            }
            "ephemeral-storage" => {
                let used = self.disk_use(pod).await.containers;
                used.into_iter().map(|(name, used)| (name, used.total().bytes)).collect()
            }
            _ => Vec::new(),
        }
    }

    async fn disk_use(&self, pod: &Pod) -> PodDiskUse {
        let used = pod_disk::measure(self.runtime.as_ref(), &self.volumes, pod).await;
        PodDiskUse { image_disk: self.machine.image_disk(), ..used }
    }

    async fn send(&self, pod: &Pod, signal: &str, rejection: Rejection, annotations: Vec<(String, String)>) {
        self.metrics.evictions.with_label_values(&[signal]).inc();
        info!(parent: &pod_span(&key(pod)), why = rejection.message, "evicting a pod");
        self.events.rejected_with(pod, &rejection, annotations);
        // The receiver lives as long as the kubelet.
        let _ = self.evictions.send((pod.meta().uid.clone(), rejection)).await;
    }

    /// Waits until the pods' containers have ended, but not for ever.
    async fn until_ended(&self, uids: &[String]) {
        let deadline = Instant::now() + END_MAX;
        while Instant::now() < deadline {
            tokio::time::sleep(END_POLL).await;
            let Ok(summaries) = self.runtime.pods().await else { continue };
            let mut running = summaries.iter().filter(|summary| summary.running && summary.container.is_some());
            if !running.any(|summary| uids.contains(&summary.pod.uid)) {
                return;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_measurements_that_stay_slow_become_rare() {
        let (start, second) = (Instant::now(), Duration::from_secs(1));
        let mut schedule = DiskScanSchedule::new(start);
        schedule.measured(start, start + second);
        assert_eq!(schedule.next, start + second);
        schedule.measured(start + second, start + 3 * second);
        assert_eq!(schedule.next, start + 3 * second + MEASURING_SHARE * second);
    }
}

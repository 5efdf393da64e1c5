//! The scheduling loop: applies changes of pods, nodes and leases, schedules the pods of the queue, starts bindings.
//!
//! Only this loop changes the cache and the queue. It never waits for a write: a pod is assumed on its node, and the
//! next one is scheduled while the binding is in flight.

pub mod needs;
mod observe;
mod recovery;

use std::{
    collections::BTreeSet,
    sync::Arc,
    time::{Duration, Instant},
};

use api_client::{Cache, Changes, Reflector, panics};
use objects::{reason, resource_claim::extended_claim_name};
use parking_lot::{Mutex, RwLock};
use process_runtime::shutdown::{Shutdown, Tasks};
use proto::k8s::{
    coordination::v1::Lease,
    core::v1::{Namespace, Node, Pod, Service},
    policy::v1::PodDisruptionBudget,
    resource::v1::{DeviceClass, DeviceTaintRule, ResourceSlice},
    storage::v1::{CsiDriver, CsiNode, CsiStorageCapacity, StorageClass, VolumeAttachment},
};
use tokio::sync::mpsc;
use tracing::{Instrument, Level, debug, enabled, info};

use crate::{
    bind::{BindResult, Binding, bind},
    bind_claims::ClaimBinder,
    bind_extended,
    cache::{ClaimBinding, ClusterCache, DeviceBinding, claim_key},
    config::Configuration,
    filter::{devices, volume_binding::VolumeState},
    pod_status::PendingUpdates,
    preemption::{self, Budget, Eviction, Evictor, Preemption, evict},
    queue::Queue,
    queueing_hints::{ClusterChanges, Retry},
    recorders::Recorders,
    requirements::{PodInfo, PodKey, PodRequirements},
    schedule::{Decision, FEASIBLE_MAX_DEFAULT, FitError, NodeSample, schedule},
    spans, verdicts,
};

/// What the scheduler's panics are counted as.
pub const PANICS: &str = "scheduler";
/// Bindings per call: enough to share one fsync of the store, few enough not to delay the first.
const BATCH_MAX: usize = 128;
/// Pods are scheduled for this long at most before changes are applied again.
const BATCH_TIME: Duration = Duration::from_millis(4);
/// Bind calls in flight; more would only queue up in the API server.
const CALLS_MAX: usize = 8;
/// Pods whose victims are being evicted at a time. With more, their bindings would wait behind the evictions for all others.
const EVICTIONS_MAX: usize = 32;

pub struct SchedulingLoop {
    pub reflector: Reflector,
    pub configuration: Configuration,
    pub pods: Cache<Pod>,
    pub nodes: Cache<Node>,
    pub leases: Cache<Lease>,
    pub namespaces: Cache<Namespace>,
    pub services: Cache<Service>,
    pub budgets: Cache<PodDisruptionBudget>,
    /// Those of the cache, until one of them changes.
    pub parsed_budgets: Mutex<Option<Arc<[Budget]>>>,
    pub classes: Cache<StorageClass>,
    pub csi_nodes: Cache<CsiNode>,
    pub csi_drivers: Cache<CsiDriver>,
    pub capacities: Cache<CsiStorageCapacity>,
    pub attachments: Cache<VolumeAttachment>,
    pub device_classes: Cache<DeviceClass>,
    pub device_taint_rules: Cache<DeviceTaintRule>,
    pub slices: Cache<ResourceSlice>,
    pub claim_binder: Arc<ClaimBinder>,
    /// `Some` while this loop runs.
    pub cache: Arc<RwLock<Option<ClusterCache>>>,
    pub evictor: Evictor,
    pub recorders: Recorders,
    pub status_updates: PendingUpdates,
    pub tasks: Tasks,
}

/// What to do for the pods that were scheduled together.
#[derive(Default)]
struct Batch {
    /// Pods that need one of these resources have to wait.
    unreadable: needs::Resources,
    bindings: Vec<Binding>,
    evictions: Vec<Eviction>,
    /// Unused claims whose devices keep a pod from a node.
    released: Vec<(PodRequirements, DeviceBinding)>,
    /// Claims for extended resources that earlier attempts have left, by name.
    discarded: Vec<(PodRequirements, BTreeSet<String>)>,
}

/// What a task has finished.
enum Finished {
    Bindings(Vec<BindResult>),
    /// Of a pod whose claims had to be bound first.
    BindingWithClaims(Vec<BindResult>),
    Eviction {
        preemptor: PodKey,
        failed: Vec<Arc<PodInfo>>,
    },
}

impl SchedulingLoop {
    pub async fn run(self, mut changes: Changes, shutdown: Shutdown) {
        let mut queue = Queue::new(self.configuration.backoff);
        let mut start = 0;
        let (sender, mut finished) = mpsc::channel::<Finished>(CALLS_MAX);
        let (mut calls, mut evicting) = (0, 0);
        self.load_caches(&mut queue);
        info!(nodes = self.nodes.len(), "scheduling");
        loop {
            let can_schedule =
                (queue.has_active() || queue.has_early()) && calls < CALLS_MAX && evicting < EVICTIONS_MAX;
            let next_flush = queue.next_flush().map_or_else(far_future, tokio::time::Instant::from_std);
            tokio::select! {
                biased;
                () = shutdown.triggered() => return,
                Some(finished) = finished.recv() => match finished {
                    Finished::Bindings(results) => {
                        calls -= 1;
                        self.handle_bind_results(&mut queue, results);
                    }
                    Finished::BindingWithClaims(results) => self.handle_bind_results(&mut queue, results),
                    Finished::Eviction { preemptor, failed } => {
                        evicting -= 1;
                        self.handle_eviction(&mut queue, &preemptor, &failed);
                    }
                },
                batch = changes.recv_all() => {
                    if batch.is_empty() {
                        return;
                    }
                    self.apply_changes(&mut queue, &batch);
                }
                () = tokio::time::sleep_until(next_flush) => queue.flush(Instant::now()),
                () = std::future::ready(()), if can_schedule => {
                    // In this order, the cache has the objects of a resource that has just become readable.
                    let (unreadable, arrived) = (self.reflector.unreadable(), changes.take());
                    if !arrived.is_empty() {
                        self.apply_changes(&mut queue, &arrived);
                    }
                    let Batch { bindings, evictions, released, discarded, .. } =
                        self.schedule_batch(&mut queue, &mut start, unreadable);
                    let (with_claims, bindings): (Vec<_>, Vec<_>) =
                        bindings.into_iter().partition(|binding| !(binding.claims.is_empty() && binding.devices.is_empty()));
                    for binding in with_claims {
                        let (binder, sender, shutdown) = (self.claim_binder.clone(), sender.clone(), shutdown.clone());
                        let recorders = self.recorders.clone();
                        self.tasks.spawn("bind with claims", async move {
                            let results = binder.bind(binding, &recorders, &shutdown).await;
                            let _ = sender.send(Finished::BindingWithClaims(results)).await;
                        });
                    }
                    if !bindings.is_empty() {
                        calls += 1;
                        let (client, sender) = (self.evictor.client.clone(), sender.clone());
                        self.tasks.spawn("bind", async move {
                            // Fails only after the loop has ended.
                            let _ = sender.send(Finished::Bindings(bind(&client, bindings).await)).await;
                        });
                    }
                    for (pod, claim) in released {
                        let binder = self.claim_binder.clone();
                        self.tasks.spawn("release devices", async move {
                            let released = binder.devices.deallocate(&pod, &claim).instrument(spans::schedule(&pod.key));
                            let _ = panics::contain_async(PANICS, &pod.key, released).await;
                        });
                    }
                    for (pod, claims) in discarded {
                        let client = self.evictor.client.clone();
                        self.tasks.spawn("discard claims", async move {
                            let discarded = bind_extended::discard(&client, &pod, claims).instrument(spans::schedule(&pod.key));
                            let _ = panics::contain_async(PANICS, &pod.key, discarded).await;
                        });
                    }
                    evicting += evictions.len();
                    for eviction in evictions {
                        let (evictor, sender) = (self.evictor.clone(), sender.clone());
                        self.tasks.spawn("preempt", async move {
                            let preemptor = eviction.preemptor.key.clone();
                            let evicted = evict(&evictor, &eviction).instrument(spans::schedule(&preemptor));
                            let failed = panics::contain_async(PANICS, &preemptor, evicted).await;
                            let failed = failed.unwrap_or_else(|_| eviction.victims.clone());
                            let _ = sender.send(Finished::Eviction { preemptor, failed }).await;
                        });
                    }
                    // A long queue must not starve the other branches.
                    tokio::task::yield_now().await;
                }
            }
        }
    }

    /// Schedules the next pods of the queue, and assumes each on its node. Also returns what has to go for others.
    fn schedule_batch(&self, queue: &mut Queue, start: &mut usize, unreadable: needs::Resources) -> Batch {
        let began = Instant::now();
        let mut batch = Batch { unreadable, ..Batch::default() };
        let mut shared = self.cache.write();
        let cache = shared.get_or_insert_default();
        let mut changed = ClusterChanges::default();
        while batch.bindings.len() < BATCH_MAX && batch.evictions.len() < EVICTIONS_MAX && began.elapsed() < BATCH_TIME
        {
            let Some(pod) = queue.pop().or_else(|| queue.pop_early()) else { break };
            recovery::attempt(cache, queue, &self.status_updates, &pod, |cache, queue| {
                self.schedule_pod(cache, queue, &pod, start, &mut batch, &mut changed);
            });
        }
        requeue_helped_pods(queue, cache, changed);
        batch
    }

    fn schedule_pod(
        &self,
        cache: &mut ClusterCache,
        queue: &mut Queue,
        pod: &PodRequirements,
        start: &mut usize,
        batch: &mut Batch,
        changed: &mut ClusterChanges,
    ) {
        let _span = enabled!(Level::DEBUG).then(|| spans::schedule(&pod.key).entered());
        if let Some(message) = needs::blocker(&batch.unreadable, pod, false) {
            return self.postpone(cache, queue, pod, message);
        }
        let left = self.left_claims(cache, pod);
        if !left.is_empty() {
            batch.discarded.push((pod.clone(), left));
            return queue.back_off(&pod.key, Instant::now());
        }
        let feasible_max = pod.profile.feasible_max(cache.nodes().len()).unwrap_or(FEASIBLE_MAX_DEFAULT);
        match schedule(cache, pod, NodeSample { start: *start, feasible_max }) {
            Decision::Bind { node, examined } => {
                debug!(%node, examined, "selected a node");
                *start = (*start + examined + 1) % cache.nodes().len().max(1);
                let devices = match devices::assume(cache, pod, &node) {
                    Ok(devices) => devices,
                    Err(reason) => {
                        self.status_updates.unschedulable(&pod.key, &pod.uid, reason.to_string(), None, String::new());
                        return queue.back_off(&pod.key, Instant::now());
                    }
                };
                let claims = assume_volumes(cache, pod, &node);
                if !(claims.is_empty() && devices.is_empty()) {
                    self.claim_binder.waiting.insert(&pod.uid);
                    // Such a binding can take minutes. Autoscalers and the next leader need to know its node.
                    self.status_updates.nominate(&pod.key, &pod.uid, &node);
                }
                cache.assume(pod, &node);
                changed.pod_added(pod);
                batch.bindings.push(Binding { pod: pod.clone(), node, claims, devices });
            }
            Decision::Unschedulable(error) => {
                let verdicts = verdicts::of(cache, pod);
                cache.verdicts.insert(pod.key.clone(), verdicts);
                let mut claims = pod.resource_claims.iter().filter_map(|used| used.claim.as_ref());
                if claims.any(|name| cache.devices.claim(&claim_key(&pod.key.namespace, name)).is_none()) {
                    // The pod gets no condition, because `Unschedulable` asks autoscalers for a node.
                    return queue.add_unschedulable(&pod.key, Instant::now());
                }
                // Rather than pods, claims that nobody uses make place.
                if let Some(claim) = devices::unused_claim(cache, pod, &error) {
                    let message = format!("{error} deallocation of ResourceClaim completed");
                    cache.nominations.clear(&pod.key);
                    self.status_updates.unschedulable(&pod.key, &pod.uid, message, None, String::new());
                    batch.released.push((pod.clone(), claim));
                } else if error.is_fault {
                    cache.nominations.clear(&pod.key);
                    self.status_updates.aborted(&pod.key, &pod.uid, error.to_string(), Some(error.event_cause()));
                } else if let Some(message) = needs::blocker(&batch.unreadable, pod, pod.may_preempt) {
                    return self.postpone(cache, queue, pod, format!("{error} preemption: {message}"));
                } else {
                    batch.evictions.extend(self.preempt(cache, queue, pod, &error, *start));
                }
                queue.add_unschedulable(&pod.key, Instant::now());
            }
        }
    }

    /// Reports why a pod has to wait, and retries it after its backoff.
    fn postpone(&self, cache: &ClusterCache, queue: &mut Queue, pod: &PodRequirements, message: String) {
        let nominated = cache.nominations.node_of(&pod.key).map(ToString::to_string).unwrap_or_default();
        self.status_updates.unschedulable(&pod.key, &pod.uid, message, None, nominated);
        queue.back_off(&pod.key, Instant::now());
    }

    /// The claims that earlier attempts have made for the pod's extended resources, or have named in its status. They have to go
    /// first: they may hold the devices that it needs, and its next node may need others.
    fn left_claims(&self, cache: &ClusterCache, pod: &PodRequirements) -> BTreeSet<String> {
        if pod.extended_requests.is_empty() {
            return BTreeSet::new();
        }
        let mut names = cache.devices.extended_claims(&pod.uid);
        let found = self.pods.get(&pod.key.namespace, &pod.key.name);
        names.extend(found.as_deref().and_then(extended_claim_name).map(str::to_owned));
        names
    }

    /// Looks for pods to evict for one that fits no node, keeps their place for it, and reports why it has to wait.
    fn preempt(
        &self,
        cache: &mut ClusterCache,
        queue: &mut Queue,
        pod: &PodRequirements,
        error: &FitError,
        offset: usize,
    ) -> Option<Eviction> {
        let parse = || self.budgets.list().iter().map(|budget| Budget::of(budget)).collect();
        let budgets = self.parsed_budgets.lock().get_or_insert_with(parse).clone();
        let preemption = preemption::plan(cache, pod, error, &budgets, offset);
        let message = format!("{error}{preemption}");
        let eviction = match preemption {
            Preemption::Evict { node, mut victims } => {
                // Pods of lower priority no longer have a claim to this node: they look for another one.
                let displaced = cache.nominations.on(&node).iter().filter(|other| other.priority < pod.priority);
                for other in displaced.cloned().collect::<Vec<_>>() {
                    cache.nominations.clear(&other.key);
                    self.status_updates.nominate(&other.key, &other.uid, "");
                    queue.retry_now(&other.key);
                }
                cache.nominations.nominate(pod, &node);
                victims.iter().for_each(|victim| cache.mark_evicting(&victim.uid, true));
                victims.retain(|victim| !self.cancel_binding(victim, pod, &node));
                Some(Eviction { preemptor: pod.clone(), node, victims })
            }
            Preemption::NotHelpful(_) | Preemption::Disabled => {
                cache.nominations.clear(&pod.key);
                None
            }
            Preemption::NotEligible(_) => None,
        };
        let nominated = cache.nominations.node_of(&pod.key).map(ToString::to_string).unwrap_or_default();
        self.status_updates.unschedulable(&pod.key, &pod.uid, message, Some(error.event_cause()), nominated);
        eviction
    }

    /// Preempts a pod that still waits for volumes or devices, without deleting it. Returns false for other pods.
    fn cancel_binding(&self, victim: &PodInfo, preemptor: &PodRequirements, node: &str) -> bool {
        if !self.claim_binder.waiting.preempt(&victim.uid) {
            return false;
        }
        self.claim_binder.changed.notify_waiters();
        if let Some(pod) = self.pods.get(&victim.key.namespace, &victim.key.name) {
            let message = format!("Preempted by pod {} on node {node} before it was bound", preemptor.uid);
            self.recorders.event_by(&preemptor.profile.scheduler_name, &pod, "Normal", "Preempted", &message);
        }
        true
    }

    /// Pods that could not be evicted may be victims again.
    fn handle_eviction(&self, queue: &mut Queue, preemptor: &PodKey, failed: &[Arc<PodInfo>]) {
        let mut shared = self.cache.write();
        let cache = shared.get_or_insert_default();
        for victim in failed {
            cache.mark_evicting(&victim.uid, false);
        }
        if !failed.is_empty() {
            // Not at once: the same evictions may fail again.
            queue.requeue(preemptor, Retry::ToPreempt, Instant::now());
        }
    }

    fn handle_bind_results(&self, queue: &mut Queue, results: Vec<BindResult>) {
        let mut shared = self.cache.write();
        let cache = shared.get_or_insert_default();
        let mut changed = ClusterChanges::default();
        for BindResult { binding: Binding { pod, node, claims, devices }, failure } in results {
            cache.devices.settle(&devices);
            let is_same = queue.get(&pod.key).is_some_and(|queued| queued.uid == pod.uid);
            let regarding = self.pods.get(&pod.key.namespace, &pod.key.name);
            match failure {
                None => {
                    if is_same {
                        queue.remove(&pod.key);
                    }
                    if let Some(regarding) = regarding {
                        let message = format!("Successfully assigned {} to {node}", pod.key);
                        self.recorders.event(&regarding, "Normal", "Scheduled", &message);
                    }
                }
                Some(failure) => {
                    let message = format!("binding rejected: {failure}");
                    self.claim_binder.waiting.remove(&pod.uid);
                    cache.volumes.forget(&claims);
                    if !devices.is_empty() {
                        changed.devices();
                    }
                    if let Some(node) = cache.forget(&pod.key, &pod.uid) {
                        cache.mark_evicting(&pod.uid, false);
                        changed.pod_left(pod.info.clone(), node);
                    }
                    if is_same {
                        // Changes to the pod, such as its deletion, were skipped while it was assumed.
                        self.observe_pod(cache, queue, &mut changed, pod.key.clone(), regarding.as_deref());
                        cache.nominations.clear(&pod.key);
                        self.status_updates.binding_failed(&pod.key, &pod.uid, message.clone());
                        queue.back_off(&pod.key, Instant::now());
                    }
                    if let Some(regarding) = regarding {
                        self.recorders.event(&regarding, "Warning", reason::FAILED_SCHEDULING, &message);
                    }
                }
            }
        }
        requeue_helped_pods(queue, cache, changed);
    }
}

/// Selects volumes on the node for the pod's unbound claims, and assumes these bindings.
fn assume_volumes(cache: &mut ClusterCache, pod: &PodRequirements, node: &str) -> Vec<ClaimBinding> {
    if pod.claims.is_empty() {
        return Vec::new();
    }
    let bindings =
        cache.node(node).and_then(|node| VolumeState::of(cache, pod).find_volumes(node).ok()).unwrap_or_default();
    cache.volumes.assume(&bindings);
    bindings
}

/// Stops counting a pod that has ended or has no node.
fn remove_pod(cache: &mut ClusterCache, changed: &mut ClusterChanges, key: &PodKey) {
    if let Some((info, node)) = cache.remove_pod(key) {
        cache.mark_evicting(&info.uid, false);
        if !info.extended_requests.is_empty() {
            cache.devices.remove_pod(&info.uid);
        }
        changed.pod_left(info, node);
    }
}

fn requeue_helped_pods(queue: &mut Queue, cache: &mut ClusterCache, mut changed: ClusterChanges) {
    changed.released(cache.nominations.take_released());
    if !changed.is_empty() && queue.has_unschedulable() {
        // Pods that miss this change are retried after the longest wait.
        let _ = panics::contain(PANICS, "unschedulable pods", || changed.requeue(cache, queue, Instant::now()));
    }
}

fn far_future() -> tokio::time::Instant {
    tokio::time::Instant::now() + Duration::from_secs(3600)
}

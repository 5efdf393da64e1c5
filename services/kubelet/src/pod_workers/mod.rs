//! Pod workers: starts a worker for each pod of this node, and wakes it when the API, the runtime or a ConfigMap
//! changes.

mod new_pods;
mod refresh;
mod triggers;
mod worker;

use std::{
    collections::{BTreeMap, BTreeSet, HashMap, HashSet, hash_map::Entry},
    sync::Arc,
    time::Duration,
};

use api_client::{Reflector, panics::contain};
use kubelet_host::{path_name::FileName, retry::Retry, tasks};
use kubelet_pod::spans::pod_span;
use objects::pod::is_terminal;
use process_runtime::{shutdown::Shutdown, tick};
use proto::{
    Kind,
    k8s::core::v1::{Node, Pod, PodSpec},
};
use tokio::{
    sync::{mpsc, watch},
    time::Instant,
};
use tracing::{info, warn};

use crate::{
    eviction::Eviction,
    executor::PodExecutor,
    panics,
    pod::{
        admission::{Admitted, Rejection},
        backoff::BackoffPolicy,
        resize::{self, PendingResize},
        snapshot,
        status_change::is_current,
    },
    runtime::{
        ContainerSummary, Error, Event, PodKey,
        events::{follow_events, with_timeout},
    },
    static_pods::{Change, name_of},
};
use new_pods::Preemptor;
use triggers::Trigger;
use worker::{Desired, Handle, WorkerExit};

/// How often volumes are compared with the node's copies of their sources, even without an event.
const RESYNC_INTERVAL: Duration = Duration::from_mins(1);

/// Where changes come from.
pub struct ChangeSources {
    pub reflector: Reflector,
    /// Changes of pods, in the order of the watch.
    pub changes: mpsc::UnboundedReceiver<Change>,
    /// Changes of static pods. They do not wait for the API.
    pub static_changes: mpsc::UnboundedReceiver<Change>,
    /// Uids of pods whose ConfigMaps, Secrets or devices changed, or whose tokens are due.
    pub config_changes: mpsc::Receiver<String>,
    pub evictions: mpsc::Receiver<Eviction>,
}

/// How the runtime is monitored.
#[derive(Clone, Copy, Debug)]
pub struct RuntimeTimings {
    /// Time between two complete lists of containers.
    pub relist_interval: Duration,
    /// Time between two pings, and the timeout of each call.
    pub answer_timeout: Duration,
}

/// A pod as the runtime lists it: container ids, and whether they run. Reveals lost events.
type SeenPod = (PodKey, HashSet<(String, bool)>);

/// A pod whose admission has panicked. Its worker, if it has one, goes on with an earlier version of it.
struct Postponed {
    pod: Arc<Pod>,
    panics: u32,
    retry_at: Instant,
}

pub struct PodWorkers {
    executor: Arc<PodExecutor>,
    backoff: BackoffPolicy,
    timings: RuntimeTimings,
    workers: HashMap<String, Handle>,
    admitted: Admitted,
    /// By uid.
    preemptors: BTreeMap<String, Preemptor>,
    /// Overrides the cached Node during the admission of one pod.
    fetched_node: Option<Arc<Node>>,
    /// The uids of the workers whose resize waits for room.
    resizing: BTreeSet<String>,
    /// Static pods, by namespace and name, that wait for the end of an earlier one of their name.
    waiting: BTreeMap<(String, String), Arc<Pod>>,
    /// By uid.
    postponed: HashMap<String, Postponed>,
    /// The pods with containers, by uid, from the last list.
    last_seen: HashMap<String, SeenPod>,
    list_retry: Retry,
    /// The last error when removing the files of a deleted pod, by uid.
    cleanup_errors: BTreeMap<String, String>,
    exit_sender: mpsc::UnboundedSender<WorkerExit>,
    shutdown: Shutdown,
}

impl PodWorkers {
    pub fn new(
        executor: Arc<PodExecutor>,
        backoff: BackoffPolicy,
        timings: RuntimeTimings,
        shutdown: Shutdown,
    ) -> Self {
        // `run` replaces it before the first worker starts.
        let (exit_sender, _) = mpsc::unbounded_channel();
        Self {
            executor,
            backoff,
            timings,
            workers: HashMap::new(),
            admitted: Admitted::default(),
            preemptors: BTreeMap::new(),
            fetched_node: None,
            resizing: BTreeSet::new(),
            waiting: BTreeMap::new(),
            postponed: HashMap::new(),
            last_seen: HashMap::new(),
            list_retry: Retry::new(timings.relist_interval, timings.relist_interval),
            cleanup_errors: BTreeMap::new(),
            exit_sender,
            shutdown,
        }
    }

    /// Runs until shutdown. Runtime outages are sent to `runtime_error`, for the node's status.
    pub async fn run(mut self, mut sources: ChangeSources, runtime_error: watch::Sender<Option<String>>) {
        let (exit_sender, mut exits) = mpsc::unbounded_channel();
        self.exit_sender = exit_sender;
        let (event_sender, mut events) = mpsc::channel(1024);
        let (runtime, timeout) = (self.executor.runtime.clone(), self.timings.answer_timeout);
        let follow = follow_events(runtime, event_sender, timeout, runtime_error, self.shutdown.clone());
        let follower = tasks::spawn(follow);
        let shutdown = self.shutdown.clone();
        let (mut is_synced, mut node_ips) = (false, self.executor.node_ips.clone());
        // Static pods may have run before.
        self.relist(is_synced).await;
        let mut relist = tokio::time::interval(self.timings.relist_interval);
        relist.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
        let mut images_arrived = self.executor.image_pulls.arrived.subscribe();
        let mut resync_at = tick::deadline(RESYNC_INTERVAL);
        loop {
            self.start_preemptors();
            tokio::select! {
                () = shutdown.triggered() => break,
                () = sources.reflector.synced(), if !is_synced => {
                    is_synced = true;
                    let first: Vec<Change> = std::iter::from_fn(|| sources.changes.try_recv().ok()).collect();
                    for (before, after) in started_first(first) {
                        self.handle_pod_change(before, after).await;
                    }
                    self.relist(is_synced).await;
                }
                Some((before, after)) = sources.changes.recv(), if is_synced => {
                    self.handle_pod_change(before, after).await;
                    self.retry_resizes();
                }
                Some((before, after)) = sources.static_changes.recv() => self.handle_static_change(before, after),
                Some(event) = events.recv() => match event {
                    Event::Pod { uid } => self.wake(&uid, Trigger::RuntimeChanged),
                    Event::Resync => self.wake_all(),
                },
                Ok(()) = images_arrived.changed() => self.workers.values().for_each(|worker| worker.wake(Trigger::ImagesArrived)),
                // It is in the status of each pod.
                () = node_ips.changed() => self.wake_all(),
                Some(uid) = sources.config_changes.recv() => self.wake(&uid, Trigger::ConfigChanged),
                Some((uid, why)) = sources.evictions.recv() => self.evict(&uid, why),
                Some(exit) = exits.recv() => {
                    self.handle_worker_exit(exit);
                    self.start_waiting();
                    self.retry_resizes();
                }
                () = tokio::time::sleep_until(resync_at), if self.executor.volumes.is_some() => {
                    resync_at = tick::deadline(RESYNC_INTERVAL);
                    self.workers.values().for_each(|worker| worker.wake(Trigger::Resync));
                }
                _ = relist.tick() => {
                    relist.reset_at(tick::deadline(self.timings.relist_interval));
                    self.relist(is_synced).await;
                    self.retry_resizes();
                    self.retry_postponed();
                }
            }
        }
        follower.abort();
    }

    fn wake_all(&self) {
        self.workers.values().for_each(|worker| worker.wake(Trigger::RuntimeChanged));
    }

    fn wake(&self, uid: &str, trigger: Trigger) {
        if let Some(worker) = self.workers.get(uid) {
            worker.wake(trigger);
        }
    }

    /// A pod that has finished in the meantime keeps its result.
    fn evict(&mut self, uid: &str, why: Rejection) {
        if let Some(preemptor) = self.preemptors.get_mut(uid) {
            preemptor.desired.eviction = Some(why);
        } else if let Some(worker) = self.workers.get(uid).filter(|worker| !is_terminal(&worker.desired.borrow().pod)) {
            worker.desired.send_modify(|desired| desired.eviction = Some(why));
        }
    }

    async fn handle_pod_change(&mut self, before: Option<Arc<Pod>>, after: Option<Arc<Pod>>) {
        let uid = |pod: &Arc<Pod>| pod.meta().uid.clone();
        if let Some(pod) = &after
            && let Some(worker) = self.workers.get(&uid(pod))
        {
            // The watch is ordered: only a rollback of the store delivers an older version, or a deleted pod again.
            let is_older = before.as_ref().is_some_and(|before| !is_current(pod, before));
            let was_deleted = worker.desired.borrow().orphaned;
            if was_deleted {
                self.executor.config_watcher.forget_pod(&uid(pod));
            }
            if is_older || was_deleted {
                worker.desired.send_modify(|known| known.is_rolled_back = true);
            }
        }
        if let Some(before) = before
            && after.as_ref().map(uid) != Some(uid(&before))
        {
            self.postponed.remove(&uid(&before));
            self.update_worker(Desired::orphan(before));
        }
        if let Some(pod) = after {
            self.fetch_node_for(&pod).await;
            self.admit(pod);
            self.fetched_node = None;
        }
    }

    /// Hands a new or changed pod to its worker.
    fn admit(&mut self, pod: Arc<Pod>) {
        self.contained(pod.clone(), |workers| {
            let desired = workers.with_given_resources(pod);
            workers.update_worker(desired);
        });
    }

    /// Makes decisions about one pod. After a panic it is admitted again later.
    fn contained(&mut self, pod: Arc<Pod>, decide: impl FnOnce(&mut Self)) {
        let key = snapshot::key(&pod);
        let earlier = self.postponed.remove(&key.uid).map_or(0, |postponed| postponed.panics);
        if contain(panics::ADMISSION, &key, || decide(self)).is_err() {
            let panics = earlier.saturating_add(1);
            self.postponed.insert(key.uid, Postponed { pod, panics, retry_at: Instant::now() + panics::delay(panics) });
        }
    }

    fn retry_postponed(&mut self) {
        let due = self.postponed.values().filter(|postponed| postponed.retry_at <= Instant::now());
        for pod in due.map(|postponed| postponed.pod.clone()).collect::<Vec<_>>() {
            self.admit(pod);
        }
    }

    fn handle_static_change(&mut self, before: Option<Arc<Pod>>, after: Option<Arc<Pod>>) {
        if let Some(before) = before.filter(|_| after.is_none()) {
            let uid = &before.meta().uid;
            // It may have waited in vain.
            self.waiting.retain(|_, waiting| waiting.meta().uid != *uid);
            self.postponed.remove(uid);
            if self.workers.contains_key(uid) || self.preemptors.contains_key(uid) {
                self.update_worker(Desired::orphan(before));
            } else {
                self.executor.pods.static_pods().forget_removed(uid);
            }
        }
        if let Some(pod) = &after {
            let (namespace, name) = name_of(pod);
            self.waiting.insert((namespace.to_owned(), name.to_owned()), pod.clone());
        }
        self.start_waiting();
        if let Some(pod) = after.filter(|pod| self.waiting.values().any(|waiting| Arc::ptr_eq(waiting, pod))) {
            let message = "Waiting for the previous pod with this name to terminate";
            self.executor.events.pod(&pod, "WaitingForPreviousPod", message);
        }
    }

    /// Starts the static pods whose names are free: containers of an earlier one could have their ports.
    fn start_waiting(&mut self) {
        for (name, pod) in std::mem::take(&mut self.waiting) {
            self.stop_predecessors(&pod);
            let is_taken = self.workers.values().any(|worker| {
                let other = worker.desired.borrow();
                name_of(&other.pod) == name_of(&pod) && (other.orphaned || other.pod.meta().uid != pod.meta().uid)
            });
            if is_taken {
                self.waiting.insert(name, pod);
            } else {
                self.admit(pod);
            }
        }
    }

    /// Stops what an earlier kubelet has started for another manifest of this name.
    fn stop_predecessors(&mut self, pod: &Pod) {
        let is_earlier =
            |key: &&PodKey| (key.namespace.as_str(), key.name.as_str()) == name_of(pod) && key.uid != pod.meta().uid;
        let earlier: Vec<PodKey> = self.last_seen.values().map(|(key, _)| key).filter(is_earlier).cloned().collect();
        for key in earlier {
            if !self.workers.contains_key(&key.uid) {
                info!(parent: &pod_span(&key), "removing the containers left by an earlier static pod");
                self.start_worker(key.uid.clone(), Desired::orphan(Arc::new(pod_from_key(&key))));
            }
        }
    }

    /// The pod with the resources that it has been given. It gets others only if the node has room for them.
    fn with_given_resources(&self, pod: Arc<Pod>) -> Desired {
        let known = self.workers.get(&pod.meta().uid).map(|worker| worker.desired.borrow().clone());
        let given = known.as_ref().map_or_else(|| Arc::new(resize::accepted(&pod)), |known| known.pod.clone());
        if resize::has_same_resources(&pod, &given) || is_terminal(&pod) {
            return Desired::new(pod);
        }
        let pinned = self.executor.cpus.as_ref().and_then(|_| PendingResize::of_exclusive_cpus(&pod, &given));
        let Some(pending) = pinned.or_else(|| PendingResize::of(&pod, &self.admitted, &self.executor.allocatable))
        else {
            self.executor.events.pod(&pod, "ResizeStarted", &resize::event_message(&pod, "started", ""));
            return Desired::new(pod);
        };
        if pending.is_news_after(known.and_then(|known| known.pending_resize).as_ref()) {
            let message = resize::event_message(&pod, pending.reason, &pending.message);
            self.executor.events.warning(&pod, &format!("Resize{}", pending.reason), &message);
        }
        let pod = Arc::new(resize::with_resources_of(&pod, &given));
        Desired { pending_resize: Some(pending), ..Desired::new(pod) }
    }

    /// Looks again whether there is room for pods that wait for other resources.
    fn retry_resizes(&mut self) {
        let pending = self.resizing.iter().filter_map(|uid| self.workers.get(uid));
        let mut pending: Vec<_> = pending.map(|worker| (worker.desired.borrow().clone(), worker.deferred_at)).collect();
        pending.sort_by_cached_key(|(waiting, since)| (resize::rank(&waiting.pod), *since));
        for (waiting, _) in pending {
            let meta = waiting.pod.meta();
            let pod = self.executor.pods.get(&meta.namespace, &meta.name);
            if let Some(pod) = pod.filter(|pod| pod.meta().uid == meta.uid && !self.postponed.contains_key(&meta.uid)) {
                self.contained(pod.clone(), |workers| {
                    let desired = workers.with_given_resources(pod);
                    if desired.pending_resize != waiting.pending_resize {
                        workers.update_worker(desired);
                    }
                });
            }
        }
    }

    /// Updates `admitted` and `resizing` after a worker was added or removed, or its pod changed.
    fn index(&mut self, uid: &str) {
        let (mut pod, mut is_resizing) = (None, false);
        if let Some(worker) = self.workers.get(uid) {
            let desired = worker.desired.borrow();
            pod = (worker.rejection.is_none() && !desired.orphaned).then(|| desired.pod.clone());
            is_resizing = desired.pending_resize.is_some();
        } else if let Some(Preemptor { desired, .. }) = self.preemptors.get(uid) {
            pod = (!desired.orphaned).then(|| desired.pod.clone());
        }
        let pod = pod.filter(|_| self.preemptors.values().flat_map(|it| &it.victims).all(|victim| victim != uid));
        self.resizing.remove(uid);
        self.resizing.extend(is_resizing.then(|| uid.to_owned()));
        let _ = contain(panics::ADMISSION, uid, || self.admitted.set(uid, pod));
    }

    /// Sends a pod to its worker, or starts one.
    fn update_worker(&mut self, desired: Desired) {
        let uid = desired.pod.meta().uid.clone();
        if let Some(preemptor) = self.preemptors.get_mut(&uid) {
            preemptor.desired = Desired { eviction: preemptor.desired.eviction.take(), ..desired };
            return self.index(&uid);
        }
        match self.workers.get_mut(&uid) {
            Some(worker) => {
                let since = worker.deferred_at;
                worker.deferred_at = desired.pending_resize.is_some().then(|| since.unwrap_or_else(Instant::now));
                // At once: removing the containers may take long.
                if desired.orphaned {
                    self.executor.config_watcher.stop_watching_for(&uid);
                }
                worker.desired.send_modify(|known| {
                    // The worker may not have seen it yet.
                    let eviction = known.eviction.take();
                    *known = Desired { eviction, is_rolled_back: known.is_rolled_back, ..desired.clone() };
                });
                // The worker may have ended a moment ago. After a rollback, its exit starts the next one.
                if worker.desired.is_closed() && !desired.orphaned && !worker.desired.borrow().is_rolled_back {
                    self.start_worker(uid, desired);
                } else {
                    self.index(&uid);
                }
            }
            // A deleted pod without a worker needs nothing.
            None if desired.orphaned => {}
            None => self.start_worker(uid, desired),
        }
    }

    fn start_worker(&mut self, uid: String, desired: Desired) {
        // Even the worker of a rejected pod would remove directories and cgroups by this uid.
        if let Err(error) = FileName::pod_uid(&uid) {
            return self.executor.events.warning(&desired.pod, "InvalidName", &error.to_string());
        }
        // The pod may still be counted for a worker that has just ended.
        self.admitted.set(&uid, None);
        self.admit_new(uid, desired);
    }

    fn spawn_worker(&mut self, uid: String, desired: Desired, rejection: Option<Rejection>, panics: u32) {
        let worker = worker::spawn(
            self.executor.clone(),
            self.backoff,
            desired,
            rejection,
            panics,
            self.exit_sender.clone(),
            self.shutdown.clone(),
        );
        self.workers.insert(uid.clone(), worker);
        self.index(&uid);
    }

    /// Removes the handle of a worker that has ended. Replaces the worker if it panicked, or its pod was rolled back.
    fn handle_worker_exit(&mut self, WorkerExit { uid, panics }: WorkerExit) {
        let Entry::Occupied(worker) = self.workers.entry(uid) else { return };
        // A change of the pod may already have started another worker.
        if !worker.get().desired.is_closed() {
            return;
        }
        let (uid, worker) = worker.remove_entry();
        self.index(&uid);
        self.last_seen.remove(&uid);
        let mut desired = worker.desired.borrow().clone();
        if std::mem::take(&mut desired.is_rolled_back) || panics > 0 {
            // The node has decided about the pod before.
            self.spawn_worker(uid, desired, worker.rejection, panics);
        } else {
            self.executor.config_watcher.forget_pod(&uid);
            self.executor.pods.static_pods().forget_removed(&uid);
        }
    }

    /// Lists all containers. Wakes workers that missed an event. Once all pods of this node are known, removes the others.
    async fn relist(&mut self, is_synced: bool) {
        let timer = self.executor.metrics.relist_duration.start_timer();
        let listed = with_timeout(self.timings.answer_timeout, self.executor.runtime.pods()).await;
        timer.observe_duration();
        let summaries = match listed {
            Ok(summaries) => summaries,
            Err(error) => {
                // An unavailable runtime has already been logged.
                if !matches!(error, Error::Unavailable(_)) && self.list_retry.should_log(&error) {
                    warn!(%error, "cannot list the runtime's containers, retrying");
                }
                return;
            }
        };
        self.list_retry.reset();
        self.executor.restore_oom_groups(&summaries);
        let mut by_uid: HashMap<String, SeenPod> = HashMap::new();
        for ContainerSummary { id, pod, running, .. } in summaries {
            by_uid.entry(pod.uid.clone()).or_insert_with(|| (pod, HashSet::new())).1.insert((id, running));
        }
        let stale: Vec<&String> =
            self.workers.keys().filter(|uid| self.last_seen.get(*uid) != by_uid.get(*uid)).collect();
        stale.into_iter().for_each(|uid| self.wake(uid, Trigger::RuntimeChanged));
        if !is_synced || !self.executor.pods.static_pods().is_complete() {
            self.last_seen = by_uid;
            return;
        }
        let in_api: BTreeSet<String> = self.executor.pods.list().iter().map(|pod| pod.meta().uid.clone()).collect();
        for (uid, (pod, _)) in &by_uid {
            if !in_api.contains(uid) && !self.workers.contains_key(uid) {
                info!(parent: &pod_span(pod), "removing the containers left by a deleted pod");
                self.start_worker(uid.clone(), Desired::orphan(Arc::new(pod_from_key(pod))));
            }
        }
        let is_known = |uid: &str| in_api.contains(uid) || by_uid.contains_key(uid) || self.workers.contains_key(uid);
        self.executor.clean_up_orphaned_pods(is_known, &mut self.cleanup_errors).await;
        self.last_seen = by_uid;
    }
}

/// Changes of pods that ran before this kubelet did, then the others by age: new pods are checked against those.
fn started_first(mut changes: Vec<Change>) -> Vec<Change> {
    // By name: the changes of one pod keep their order.
    let name = |(before, after): &Change| {
        let meta = after.as_ref().or(before.as_ref()).map(|pod| pod.meta());
        meta.map(|meta| (meta.namespace.clone(), meta.name.clone()))
    };
    let has_started =
        |(_, after): &&Change| after.as_ref().is_some_and(|pod| objects::pod::status(pod).start_time.is_some());
    let started: HashSet<_> = changes.iter().filter(has_started).map(name).collect();
    let mut created = HashMap::new();
    for change in &changes {
        let at = change.1.as_ref().and_then(|pod| pod.meta().creation_timestamp.as_ref()).map(|time| time.seconds);
        created.entry(name(change)).or_insert(at);
    }
    changes.sort_by_cached_key(|change| (!started.contains(&name(change)), created.get(&name(change)).copied()));
    changes
}

/// A pod object for containers whose pod was deleted from the API.
fn pod_from_key(key: &PodKey) -> Pod {
    const GRACE_SECONDS: i64 = 5;
    let spec = PodSpec { termination_grace_period_seconds: Some(GRACE_SECONDS), ..Default::default() };
    let mut pod = Pod { spec: Some(spec), ..Default::default() };
    let meta = pod.meta_mut();
    meta.name.clone_from(&key.name);
    meta.namespace.clone_from(&key.namespace);
    meta.uid.clone_from(&key.uid);
    pod
}

#[cfg(test)]
mod tests {
    use proto::k8s::{core::v1::PodStatus, meta::v1::Time};

    use super::*;

    /// A new pod took the host port of one that was running.
    #[test]
    fn pods_that_ran_before_a_restart_come_first() {
        let pod = |name: &str, version: &str, has_started: bool| {
            let status = PodStatus { start_time: has_started.then(Time::default), ..Default::default() };
            let mut pod = Pod { status: Some(status), ..Default::default() };
            pod.meta_mut().name = name.to_owned();
            pod.meta_mut().resource_version = version.to_owned();
            Some(Arc::new(pod))
        };
        let changes = vec![
            (None, pod("new", "1", false)),
            (None, pod("old", "2", true)),
            (None, pod("started now", "3", false)),
            (pod("new", "1", false), None),
            (pod("started now", "3", false), pod("started now", "4", true)),
        ];
        let versions = started_first(changes).into_iter().map(|(before, after)| {
            let version = |pod: Option<Arc<Pod>>| pod.map_or("-".to_owned(), |pod| pod.meta().resource_version.clone());
            version(before) + &version(after)
        });
        assert_eq!(versions.collect::<Vec<_>>(), ["-2", "-3", "34", "-1", "1-"]);
    }

    #[test]
    fn older_pods_are_admitted_first() {
        let added = |name: &str, seconds: i64| -> Change {
            let mut pod = Pod::default();
            pod.meta_mut().name = name.to_owned();
            pod.meta_mut().creation_timestamp = Some(Time { seconds, nanos: 0 });
            (None, Some(Arc::new(pod)))
        };
        assert_eq!(started_first(vec![added("a", 9), added("b", 4)]), [added("b", 4), added("a", 9)]);
    }
}

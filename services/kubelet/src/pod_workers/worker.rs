//! Pod worker: one task per pod that reconciles it. It inspects the runtime, plans, starts actions, updates the pod's
//! status and waits for the next change.
//!
//! Workers do not block each other. Dropping a worker does not affect containers.

mod actions;
mod inspect;
mod probes;

use std::{
    collections::{BTreeMap, BTreeSet, HashMap, HashSet},
    sync::Arc,
    time::Duration,
};

use api_client::{Backoff, panics::contain_async};
use jiff::{SignedDuration, Timestamp};
use kubelet_host::{retry::Retry, tasks};
use kubelet_pod::spans::pod_span;
use objects::{condition::POD_RESIZE_IN_PROGRESS, meta::is_deleting};
use process_runtime::{
    clock::{self, later},
    shutdown::Shutdown,
};
use proto::{
    Kind as _,
    k8s::core::v1::{Pod, PodStatus, ResourceStatus},
};
use tokio::{
    sync::{mpsc, watch},
    task::{AbortHandle, JoinSet},
    time::Instant,
};
use tokio_util::sync::CancellationToken;

use super::{
    refresh::VolumeRefresh,
    triggers::{Trigger, Triggers},
};
use crate::{
    executor::{ActionError, PodExecutor},
    panics,
    pod::{
        admission::Rejection,
        backoff::BackoffPolicy,
        history::History,
        phase,
        plan::{self, Action},
        resize::{self, PendingResize},
        snapshot::{self, Failure, FailureReason, NodeIdentity, ProbeResults, Snapshot, Target},
        status,
        status_change::{StatusChange, is_current, status_change},
    },
    probe::{ProbeKind, ProbeUpdate},
    runtime::{PodState, Resources},
    volume::payload::uses_pod_fields,
};

/// Delay before a failed call to the runtime or the API is retried.
const RETRY: Duration = Duration::from_millis(500);
const RETRY_MAX: Duration = Duration::from_secs(10);
/// A worker that panics after this time is replaced as quickly as the first one.
const PANICS_FORGOTTEN: Duration = Duration::from_secs(600);
const FAILED_SYNC: &str = "FailedSync";

/// The pod as the API has it.
#[derive(Clone)]
pub struct Desired {
    pub pod: Arc<Pod>,
    /// The pod was deleted from the API.
    pub orphaned: bool,
    /// Why the node ends the pod, if it does.
    pub eviction: Option<Rejection>,
    /// The pod has the resources that it was given. Others wait for room on the node.
    pub pending_resize: Option<PendingResize>,
    /// A restore or recovery of the cluster rolled the pod back. What the worker knows about it is no longer valid, so
    /// the worker ends, and a new one starts from the runtime's state.
    pub is_rolled_back: bool,
}

impl Desired {
    pub fn new(pod: Arc<Pod>) -> Self {
        Self { pod, orphaned: false, eviction: None, pending_resize: None, is_rolled_back: false }
    }

    /// Containers of a pod that was deleted from the API.
    pub fn orphan(pod: Arc<Pod>) -> Self {
        Self { orphaned: true, ..Self::new(pod) }
    }
}

/// Connects a worker to [`PodWorkers`](crate::pod_workers::PodWorkers).
pub struct Handle {
    pub desired: watch::Sender<Desired>,
    /// Why the node has refused the pod, if it has.
    pub rejection: Option<Rejection>,
    /// Since when its resize waits for room. The pod's condition has only whole seconds.
    pub deferred_at: Option<Instant>,
    triggers: Arc<Triggers>,
}

impl Handle {
    pub fn wake(&self, trigger: Trigger) {
        self.triggers.add(trigger);
    }
}

/// Reports that a worker has ended.
pub struct WorkerExit {
    pub uid: String,
    /// Workers of the pod that have panicked in a row: it needs a new one. 0: nothing of the pod is left.
    pub panics: u32,
}

/// Starts the worker of a pod. Its end is sent to `exits`, except at `shutdown`. After the `panics` of earlier ones it
/// begins with a pause: it may panic, too.
pub fn spawn(
    executor: Arc<PodExecutor>,
    backoff: BackoffPolicy,
    desired: Desired,
    rejection: Option<Rejection>,
    panics: u32,
    exits: mpsc::UnboundedSender<WorkerExit>,
    shutdown: Shutdown,
) -> Handle {
    let (sender, receiver) = watch::channel(desired);
    let triggers = Arc::new(Triggers::default());
    let (probe_sender, probe_updates) = mpsc::channel(32);
    let first = receiver.borrow().clone();
    let mut worker = Worker {
        executor,
        backoff,
        pod: first.pod,
        orphaned: first.orphaned,
        rejection: rejection.clone().or(first.eviction),
        desired: receiver,
        triggers: triggers.clone(),
        needs_refresh: false,
        refresh: None,
        probe_sender,
        probe_updates,
        state: PodState::default(),
        history: History::default(),
        holds_resources: false,
        needs_inspect: true,
        is_stale: true,
        inspected_at: None,
        inspect_retry: Retry::new(RETRY, RETRY_MAX),
        inspect_failures: 0,
        panic_retry: Retry::new(RETRY, RETRY_MAX),
        has_restored_probes: false,
        is_network_restored: false,
        released_sandbox: None,
        network_retry: Retry::new(RETRY, RETRY_MAX),
        probes: HashMap::new(),
        pod_changed: Arc::default(),
        cgroup_update: None,
        probe_tasks: HashMap::new(),
        failures: HashMap::new(),
        devices: BTreeMap::new(),
        messages: BTreeMap::new(),
        node: NodeIdentity::default(),
        busy: HashSet::new(),
        starting: BTreeSet::new(),
        restarting: BTreeSet::new(),
        pre_stopped: BTreeSet::new(),
        pending_resize: first.pending_resize,
        is_resizing: false,
        has_recorded_deadline: false,
        is_cgroup_outdated: false,
        before_resize: BTreeMap::new(),
        kill_at: None,
        before_deletion: None,
        deleted: CancellationToken::new(),
        backoffs: BTreeMap::new(),
        tasks: JoinSet::new(),
        sent: None,
        unreported_since: Some(Instant::now()),
        first_status_at: None,
        publish_at: None,
        is_publishing: false,
        publish_retry: Retry::new(RETRY, RETRY_MAX),
        overwrite_retry_at: None,
        overwrite_backoff: Backoff::new(RETRY, RETRY_MAX),
        retry_at: None,
    };
    let key = snapshot::key(&worker.pod);
    let _span = pod_span(&key).entered();
    tasks::spawn(async move {
        let (delay, began) = (panics::delay(panics), Instant::now());
        let outcome = tokio::select! {
            () = shutdown.triggered() => return,
            outcome = contain_async(panics::WORKER, &key, worker.run(delay)) => outcome,
        };
        drop(worker);
        let panics = match outcome {
            Ok(()) => 0,
            Err(_) if began.elapsed() > PANICS_FORGOTTEN => 1,
            Err(_) => panics.saturating_add(1),
        };
        let _ = exits.send(WorkerExit { uid: key.uid, panics });
    });
    Handle { desired: sender, rejection, deferred_at: None, triggers }
}

enum Finished {
    Action(Target, Action, Result<(), ActionError>),
    Published(Box<Result<Pod, api_client::Error>>),
    /// The action with this target panicked; None: writing the status did.
    Panicked(Option<Target>),
}

struct Worker {
    executor: Arc<PodExecutor>,
    backoff: BackoffPolicy,
    pod: Arc<Pod>,
    orphaned: bool,
    /// The node refused the pod, or evicts it: it fails.
    rejection: Option<Rejection>,
    desired: watch::Receiver<Desired>,
    triggers: Arc<Triggers>,
    /// Stays set until the pod has a sandbox.
    needs_refresh: bool,
    refresh: Option<VolumeRefresh>,
    probe_sender: mpsc::Sender<Box<ProbeUpdate>>,
    probe_updates: mpsc::Receiver<Box<ProbeUpdate>>,
    state: PodState,
    history: History,
    holds_resources: bool,
    needs_inspect: bool,
    /// The last read of `state` failed. No actions are started and no status is written until it succeeds.
    is_stale: bool,
    /// When `state` was read.
    inspected_at: Option<Timestamp>,
    inspect_retry: Retry,
    inspect_failures: u8,
    panic_retry: Retry,
    has_restored_probes: bool,
    /// The network of a pod that was running before the kubelet started has been checked.
    is_network_restored: bool,
    /// The newest sandbox, once it has ended and its network is released.
    released_sandbox: Option<String>,
    network_retry: Retry,
    probes: HashMap<String, ProbeResults>,
    pod_changed: Arc<tokio::sync::Notify>,
    /// Cancels a cgroup update that waits for memory usage to fall.
    cgroup_update: Option<tokio_util::sync::DropGuard>,
    /// Running probes by container id and kind.
    probe_tasks: HashMap<(String, ProbeKind), AbortHandle>,
    failures: HashMap<String, Failure>,
    /// Health of the pod's devices by container.
    devices: BTreeMap<String, Vec<ResourceStatus>>,
    messages: BTreeMap<String, String>,
    /// As of the last sync.
    node: NodeIdentity,
    busy: HashSet<Target>,
    starting: BTreeSet<String>,
    /// Ids of containers that were stopped to start them again.
    restarting: BTreeSet<String>,
    pre_stopped: BTreeSet<String>,
    pending_resize: Option<PendingResize>,
    /// Containers have other resources than they should.
    is_resizing: bool,
    has_recorded_deadline: bool,
    /// The pod's own cgroup has to follow a resize.
    is_cgroup_outdated: bool,
    /// By name, the resources of containers that are being resized. Docker shows the new ones before the kernel has them.
    before_resize: BTreeMap<String, Option<Resources>>,
    kill_at: Option<Timestamp>,
    /// The pod when its deletion began. Stopping its containers erases reasons such as CrashLoopBackOff.
    before_deletion: Option<Arc<Pod>>,
    /// Cancelled when the pod is deleted or has finished: aborts image pulls and postStart hooks.
    deleted: CancellationToken,
    /// Containers in back-off that have an Event.
    backoffs: BTreeMap<String, &'static str>,
    tasks: JoinSet<Finished>,
    /// The last status written, and the resource version it led to.
    sent: Option<(PodStatus, String)>,
    /// The start of this worker, until it writes a status.
    unreported_since: Option<Instant>,
    first_status_at: Option<Instant>,
    publish_at: Option<Instant>,
    is_publishing: bool,
    publish_retry: Retry,
    /// A status that another writer changed is not written again before this time.
    overwrite_retry_at: Option<Instant>,
    overwrite_backoff: Backoff,
    retry_at: Option<Instant>,
}

impl Worker {
    async fn run(&mut self, delay: Duration) {
        if !delay.is_zero() {
            Box::pin(tokio::time::sleep(delay)).await;
            self.update_desired();
        }
        self.start_grace_period();
        // Boxed: a worker waits most of the time, and its task would keep the memory of these calls.
        Box::pin(self.allocate_devices()).await;
        while !self.desired.borrow().is_rolled_back {
            if self.needs_inspect {
                Box::pin(self.inspect()).await;
            }
            let now = self.executor.now();
            let wake = if self.is_stale { None } else { self.sync(now) };
            self.sync_refresh();
            if self.wait(now, wake).await {
                return;
            }
        }
    }

    /// Gives a new pod the devices that it asks for, unless it is deleted meanwhile. Without them it fails.
    async fn allocate_devices(&mut self) {
        let has_started = objects::pod::status(&self.pod).start_time.is_some();
        let executor = self.executor.clone();
        if self.rejection.is_some() || self.orphaned || has_started || !executor.devices.has_requests(&self.pod) {
            return;
        }
        let mut desired = self.desired.clone();
        let is_deleted = |desired: &Desired| desired.orphaned || is_deleting(desired.pod.meta());
        let allocated = tokio::select! {
            allocated = executor.devices.allocate(&self.pod) => allocated,
            _ = desired.wait_for(is_deleted) => return executor.devices.release(&self.pod.meta().uid),
        };
        if let Err(error) = allocated {
            let rejection = Rejection {
                reason: "UnexpectedAdmissionError".to_owned(),
                message: format!("Pod was rejected: Allocate failed due to {error}, which is unexpected"),
                ..Rejection::default()
            };
            executor.events.rejected(&self.pod, &rejection);
            self.rejection = Some(rejection);
        }
    }

    /// Starts the planned actions and updates the status. Returns when to plan again at the latest.
    fn sync(&mut self, now: Timestamp) -> Option<Timestamp> {
        self.start_grace_period();
        self.sync_probes();
        self.node = self.executor.node();
        self.devices = self.executor.devices.health(&self.pod.meta().uid);
        for (container, claims) in self.executor.claims.health(&self.pod) {
            self.devices.entry(container).or_default().extend(claims);
        }
        let (wanted, actions) = {
            let snapshot = self.snapshot(now);
            (status::status(&snapshot), plan::plan(&snapshot))
        };
        self.record_back_offs(&wanted);
        self.record_resize(&wanted);
        self.record_deadline(now);
        self.update_cgroup();
        let change = match (self.orphaned, self.is_publishing) {
            (true, _) => StatusChange::None,
            (false, true) => StatusChange::Changed,
            (false, false) => status_change(&self.pod, self.sent.as_ref(), &wanted),
        };
        let wake = plan::wake_at(&actions);
        for action in actions {
            // The final status is written before the pod is removed.
            if action != Action::RemovePod || change != StatusChange::Changed {
                self.start(action);
            }
        }
        if change != StatusChange::None && !self.is_publishing {
            self.publish(wanted, change);
        }
        wake
    }

    fn snapshot(&self, now: Timestamp) -> Snapshot<'_> {
        Snapshot {
            pod: &self.pod,
            orphaned: self.orphaned,
            state: &self.state,
            history: &self.history,
            holds_resources: self.holds_resources,
            probes: &self.probes,
            failures: &self.failures,
            busy: &self.busy,
            starting: &self.starting,
            restarting: &self.restarting,
            pre_stopped: &self.pre_stopped,
            pending_resize: self.pending_resize.as_ref(),
            kill_at: self.kill_at,
            devices: &self.devices,
            messages: &self.messages,
            node: &self.node,
            discarded_limits: self.executor.node_config.discarded_limits,
            has_recursive_read_only: self.executor.node_config.has_recursive_read_only,
            backoff: &self.backoff,
            rejection: self.rejection.as_ref(),
            now,
        }
    }

    /// Ends the back-off of actions that may have failed because a ConfigMap, a Secret or one of their keys was missing.
    fn retry_after_config_change(&mut self) {
        for failure in self.failures.values_mut() {
            if matches!(failure.reason, FailureReason::Mount | FailureReason::Config) {
                failure.count = 0;
            }
        }
    }

    /// Ends the back-off of containers that wait for an image.
    fn retry_after_import(&mut self) {
        for failure in self.failures.values_mut() {
            if failure.reason.is_pull() || failure.reason == FailureReason::ImageNeverPull {
                failure.count = 0;
            }
        }
    }

    /// Waits for the next reason to plan. True if the worker is done.
    async fn wait(&mut self, now: Timestamp, wake: Option<Timestamp>) -> bool {
        let wake = wake.map(|at| Instant::now() + at.duration_since(now).try_into().unwrap_or(Duration::ZERO));
        let alarms = [wake, self.first_status_at, self.publish_at, self.overwrite_retry_at, self.retry_at];
        let alarm = alarms.into_iter().flatten().min();
        tokio::select! {
            changed = self.desired.changed() => {
                // The kubelet is shutting down.
                if changed.is_err() {
                    return true;
                }
                self.update_desired();
            }
            trigger = self.triggers.next() => match trigger {
                Trigger::RuntimeChanged => self.needs_inspect = true,
                Trigger::ConfigChanged => {
                    self.retry_after_config_change();
                    self.needs_refresh = true;
                }
                Trigger::ImagesArrived => self.retry_after_import(),
                Trigger::Resync => self.needs_refresh = true,
            },
            Some(update) = self.probe_updates.recv() => self.handle_probe_update(*update),
            // The tasks catch their panics. An error means that the process is ending.
            Some(finished) = self.tasks.join_next(), if !self.tasks.is_empty() => {
                return finished.is_ok_and(|finished| self.handle_finished(finished));
            }
            () = clock::until_advanced_since(now), if wake.is_some() => {}
            () = sleep_until(alarm) => {
                for due in [&mut self.first_status_at, &mut self.publish_at, &mut self.overwrite_retry_at] {
                    due.take_if(|at| *at <= Instant::now());
                }
                if self.retry_at.is_some_and(|at| at <= Instant::now()) {
                    self.retry_at = None;
                    self.needs_inspect = true;
                }
            }
        }
        false
    }

    fn update_desired(&mut self) {
        let Desired { pod, orphaned, eviction, pending_resize, .. } = self.desired.borrow_and_update().clone();
        let has_new_fields =
            pod.meta().labels != self.pod.meta().labels || pod.meta().annotations != self.pod.meta().annotations;
        if has_new_fields || pod.meta().generation > self.pod.meta().generation {
            self.pod_changed.notify_waiters();
        }
        if orphaned || is_current(&pod, &self.pod) {
            // A corrected image does not wait for the back-off of the previous one.
            for (new, old) in objects::pod::containers(&pod).zip(objects::pod::containers(&self.pod)) {
                if new.image != old.image {
                    self.failures.remove(&new.name);
                }
            }
            let is_resized = !resize::has_same_resources(&pod, &self.pod);
            self.is_cgroup_outdated |= is_resized;
            if is_resized {
                drop(self.cgroup_update.take());
            }
            // A new memory request changes no container, so it completes without ever being in progress.
            self.is_resizing |= is_resized && !orphaned && !objects::pod::is_terminal(&pod);
            (self.pod, self.pending_resize) = (pod, pending_resize);
            self.needs_refresh |= (has_new_fields || is_resized) && uses_pod_fields(&self.pod);
        }
        self.orphaned |= orphaned;
        if self.rejection.is_none() && eviction.is_some() {
            self.rejection = eviction;
        }
        self.start_grace_period();
    }

    /// The grace period starts when this node sees that the pod is deleted or has finished. A later deletion can shorten it.
    fn start_grace_period(&mut self) {
        let now = self.executor.now();
        let snapshot = self.snapshot(now);
        if phase::is_finished(&snapshot) {
            let at = later(now, SignedDuration::from_secs(snapshot.final_grace_seconds()));
            if snapshot.is_deleted() {
                self.before_deletion.get_or_insert_with(|| self.pod.clone());
            }
            self.kill_at = Some(self.kill_at.map_or(at, |known| known.min(at)));
            self.deleted.cancel();
        } else if self.kill_at.take().is_some() {
            // A restart rule or another program revived the pod before its final phase was reported.
            self.deleted = CancellationToken::new();
        }
    }

    /// Resizes the pod's cgroup after its containers. Before, cgroup v1 refuses a CPU quota below a container's, and v2
    /// kills a container that uses more than the new memory limit.
    fn update_cgroup(&mut self) {
        if !self.is_resizing && std::mem::take(&mut self.is_cgroup_outdated) {
            let (executor, pod) = (self.executor.clone(), self.pod.clone());
            let outdated = CancellationToken::new();
            self.cgroup_update = Some(outdated.clone().drop_guard());
            tasks::spawn(async move {
                let _ =
                    contain_async(panics::ACTION, snapshot::key(&pod), executor.resize_cgroup(&pod, &outdated)).await;
            });
        }
    }

    /// Records an Event when all containers have their new resources.
    fn record_resize(&mut self, wanted: &PodStatus) {
        let is_resizing = wanted.conditions.iter().any(|condition| condition.r#type == POD_RESIZE_IN_PROGRESS);
        if std::mem::replace(&mut self.is_resizing, is_resizing) && !is_resizing {
            let message = resize::event_message(&self.pod, "completed", "");
            self.executor.events.pod(&self.pod, "ResizeCompleted", &message);
        }
    }

    /// Records an Event when the pod has passed its `activeDeadlineSeconds`.
    fn record_deadline(&mut self, now: Timestamp) {
        if self.snapshot(now).is_past_deadline() && !std::mem::replace(&mut self.has_recorded_deadline, true) {
            self.executor.events.pod(&self.pod, objects::reason::DEADLINE_EXCEEDED, status::DEADLINE_MESSAGE);
        }
    }

    /// Records an Event for each container whose back-off has begun.
    fn record_back_offs(&mut self, wanted: &PodStatus) {
        let backoffs = status::backoffs(wanted);
        for (name, reason) in backoffs.iter().filter(|(name, reason)| self.backoffs.get(*name) != Some(*reason)) {
            if let Some(container) = snapshot::container(snapshot::spec(&self.pod), name) {
                self.executor.events.backoff(&self.pod, &container, reason);
            }
        }
        self.backoffs = backoffs;
    }

    /// Passes a pending refresh on to the volumes, unless they are being set up or removed.
    fn sync_refresh(&mut self) {
        let is_busy = self.busy.contains(&Target::Sandbox) || self.busy.contains(&Target::Pod);
        let Some(sandbox) = self.state.live_sandbox().filter(|_| !is_busy && !self.orphaned) else {
            self.needs_refresh |= self.refresh.take().is_some();
            return;
        };
        if !std::mem::take(&mut self.needs_refresh)
            || !self.executor.requests_tokens
            || objects::pod::is_terminal(&self.pod)
        {
            return;
        }
        let inputs = self.executor.volume_inputs(self.pod.clone(), &sandbox.ips);
        match &self.refresh {
            Some(refresh) => refresh.request(inputs),
            None => self.refresh = Some(VolumeRefresh::start(self.executor.clone(), inputs)),
        }
    }
}

impl Drop for Worker {
    fn drop(&mut self) {
        self.probe_tasks.values().for_each(AbortHandle::abort);
    }
}

async fn sleep_until(at: Option<Instant>) {
    match at {
        Some(at) => tokio::time::sleep_until(at).await,
        None => std::future::pending().await,
    }
}

//! Pod worker: one task per pod that reconciles it. It inspects the runtime, plans, starts actions, updates the pod's
//! status and waits for the next change.
//!
//! Workers do not block each other. Dropping a worker does not affect containers.

use std::{
    collections::{BTreeMap, BTreeSet, HashMap, HashSet},
    sync::Arc,
    time::Duration,
};

use api_client::{
    Backoff,
    panics::{Panic, contain_async},
};
use futures::future::BoxFuture;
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
use tracing::{Instrument, debug, warn};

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
        snapshot::{
            self, Failure, FailureReason, NodeIdentity, ProbeResult, ProbeResults, Snapshot, Target, restart_policy_of,
        },
        start_order, status,
        status_change::{StatusChange, is_current, status_change},
    },
    probe::{ProbeKind, ProbeTarget, ProbeUpdate},
    runtime::{self, Container, PodState, Resources},
    volume::payload::uses_pod_fields,
};

/// Delays the first status update, so that a quick start needs only one. Not more: network policies need the pod's address.
const FIRST_STATUS_DELAY: Duration = Duration::from_millis(30);
/// The same while the sandbox is being made, when there is little to report.
const SANDBOX_STATUS_DELAY: Duration = Duration::from_millis(500);
/// Delay before a failed call to the runtime or the API is retried.
const RETRY: Duration = Duration::from_millis(500);
const RETRY_MAX: Duration = Duration::from_secs(10);
/// Timeout for reading one pod's state from the runtime.
const INSPECT_TIMEOUT: Duration = Duration::from_secs(10);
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

    /// Reads the pod's state from the runtime.
    async fn inspect(&mut self) {
        self.needs_inspect = false;
        let uid = self.pod.meta().uid.clone();
        match tokio::time::timeout(INSPECT_TIMEOUT, self.executor.runtime.pod(&uid)).await {
            Ok(Ok(state)) => {
                self.set_state(state);
                for container in self.state.containers.iter_mut().filter(|container| container.is_running()) {
                    container.resources =
                        self.before_resize.get(&container.name).copied().unwrap_or(container.resources);
                }
                if std::mem::replace(&mut self.is_stale, false) {
                    self.retry_after_outage();
                }
                self.inspect_retry.reset();
                self.inspect_failures = 0;
                self.inspected_at = Some(self.executor.now());
                let exists = |id: &String| {
                    let mut containers = self.state.containers.iter().map(|container| &container.id);
                    containers.any(|known| known == id) || self.state.sandboxes.iter().any(|sandbox| sandbox.id == *id)
                };
                self.failures.retain(|id, failure| failure.reason != FailureReason::Stop || exists(id));
                self.restarting.retain(|id| exists(id) || self.history.contains(id));
                self.pre_stopped.retain(exists);
            }
            Ok(Err(error)) => return self.retry_inspect(&error),
            Err(_) => {
                return self.retry_inspect(&runtime::Error::Timeout {
                    what: "the runtime's response",
                    limit: INSPECT_TIMEOUT,
                });
            }
        }
        if !self.has_restored_probes {
            self.has_restored_probes = true;
            self.probes = status::known_probe_results(&self.pod, &self.state);
            // A pod that ran before this kubelet: its ConfigMaps may have changed since, and its tokens must be
            // renewed.
            self.needs_refresh |= self.state.live_sandbox().is_some();
        }
        if let Err(error) = self.tend_network().await {
            if self.network_retry.should_log(&error) {
                warn!(%error, "cannot restore or release the pod's network, retrying");
            }
            self.retry_at = Some(Instant::now() + self.network_retry.wait());
        }
        self.messages.retain(|id, _| {
            self.history.contains(id) || self.state.containers.iter().any(|container| container.id == *id)
        });
        let new_dead: Vec<Container> = self
            .state
            .containers
            .iter()
            .filter(|container| container.is_dead() && !self.messages.contains_key(&container.id))
            .cloned()
            .collect();
        for dead in new_dead {
            self.executor.terminations.add(&self.pod, &dead);
            let message = self.executor.termination_message(&self.pod, &dead).await;
            self.messages.insert(dead.id, message);
        }
    }

    /// Replaces the runtime's state, and keeps the containers that have disappeared in the history.
    fn set_state(&mut self, state: PodState) {
        let (before, now) = (std::mem::replace(&mut self.state, state), self.executor.now());
        if self.inspected_at.is_some() {
            return self.history.update(before.containers, &self.state, now);
        }
        self.holds_resources =
            snapshot::status(&self.pod).start_time.is_some() && !objects::pod::is_terminal(&self.pod);
        // The simulated containers of a hollow node end with its process, which must not count as their failure.
        if self.executor.volumes.is_some() || phase::is_finished(&self.snapshot(now)) {
            self.history = History::restore(&self.pod, &self.state, now);
        }
    }

    /// Restores the network of a sandbox that ran before this kubelet, and releases that of one that has ended by itself: a
    /// pod that has finished gets no next one.
    async fn tend_network(&mut self) -> Result<(), String> {
        if !self.is_network_restored {
            self.executor.restore_network(&self.pod, &self.state).await?;
            self.is_network_restored = true;
        }
        let is_quiet =
            !self.busy.contains(&Target::Sandbox) && !self.state.containers.iter().any(Container::is_running);
        let ended =
            self.state.sandboxes.first().filter(|newest| is_quiet && !newest.running).map(|newest| newest.id.clone());
        if ended.is_some() && ended != self.released_sandbox {
            self.executor.release_ended_sandboxes(&self.state).await?;
            self.released_sandbox = ended;
        }
        Ok(())
    }

    fn retry_inspect(&mut self, error: &runtime::Error) {
        self.is_stale = true;
        // An unavailable runtime is logged once for the whole node.
        let is_outage = matches!(error, runtime::Error::Unavailable(_));
        if self.inspect_retry.should_log(error) && !is_outage {
            warn!(%error, "cannot read the pod's state from the runtime, retrying");
        }
        // One failure may be a race. Report the third, and repeat the Event about every five minutes.
        self.inspect_failures = (self.inspect_failures + 1) % 30;
        let is_unstarted = snapshot::status(&self.pod).start_time.is_none();
        if self.inspect_failures == 3 && !self.orphaned && (is_unstarted || !is_outage) {
            self.executor.events.warning(&self.pod, FAILED_SYNC, &format!("error determining status: {error}"));
        }
        self.retry_at = Some(Instant::now() + self.inspect_retry.wait());
    }

    /// Actions that failed during a runtime outage are retried without back-off.
    fn retry_after_outage(&mut self) {
        let since = self.inspected_at;
        for failure in self.failures.values_mut().filter(|failure| since.is_none_or(|since| failure.at >= since)) {
            failure.count = 0;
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

    fn start(&mut self, action: Action) {
        let Some(target) = action.target() else { return };
        self.busy.insert(target.clone());
        match &action {
            Action::StartContainer { name, .. } => _ = self.starting.insert(name.clone()),
            Action::ResizeContainer { name, .. } => {
                self.before_resize.insert(name.clone(), self.state.newest(name).and_then(|newest| newest.resources));
            }
            Action::StartSandbox { .. } => self.holds_resources = true,
            // The exit may be seen before the action ends, and must not finish the pod.
            Action::StopContainer { name, id, reason, .. } => {
                let spec = snapshot::spec(&self.pod);
                if snapshot::container(spec, name).is_some_and(|it| reason.restarts(restart_policy_of(spec, &it))) {
                    self.restarting.insert(id.clone());
                }
            }
            Action::RunPreStopHook { id, .. } => _ = self.pre_stopped.insert(id.clone()),
            _ => {}
        }
        let (executor, pod, state, orphaned) =
            (self.executor.clone(), self.pod.clone(), self.state.clone(), self.orphaned);
        let deleted = self.deleted.clone();
        let retained = (action == Action::RemovePod && executor.deleted_pods.is_some()).then(|| {
            let status = Some(status::status(&self.snapshot(executor.now())));
            let before = self.before_deletion.as_ref().and_then(|pod| pod.status.clone());
            Box::new((Pod { status, ..Pod::clone(&pod) }, before))
        });
        self.spawn(Box::pin(async move {
            if let Some(retained) = retained {
                let retaining = Box::pin(executor.retain(retained.0, retained.1, &state));
                let _ = contain_async(panics::ACTION, snapshot::key(&pod), retaining).await;
            }
            let performed = Box::pin(executor.perform(&pod, &state, orphaned, &action, &deleted));
            let outcome = contain_async(panics::ACTION, snapshot::key(&pod), performed).await;
            match outcome {
                Ok(outcome) => Finished::Action(target, action, outcome),
                Err(Panic { .. }) => Finished::Panicked(Some(target)),
            }
        }));
    }

    fn spawn(&mut self, task: BoxFuture<'static, Finished>) {
        self.tasks.spawn(task.in_current_span());
    }

    fn publish(&mut self, wanted: PodStatus, change: StatusChange) {
        let now = Instant::now();
        let delay = if self.state.live_sandbox().is_some() { FIRST_STATUS_DELAY } else { SANDBOX_STATUS_DELAY };
        let starting_since = self.unreported_since.filter(|_| !self.busy.is_empty());
        self.first_status_at = starting_since.map(|since| since + delay).filter(|at| *at > now);
        if self.first_status_at.is_some() || self.publish_at.is_some_and(|at| at > now) {
            return;
        }
        if change == StatusChange::Overwritten {
            if self.overwrite_retry_at.is_some_and(|at| at > now) {
                return;
            }
            self.overwrite_retry_at = Some(now + self.overwrite_backoff.wait());
        } else {
            self.overwrite_backoff.reset();
        }
        (self.unreported_since, self.publish_at) = (None, None);
        self.is_publishing = true;
        // The API keeps the stored spec, and would only spend time on reading this one.
        let pod = Pod { metadata: self.pod.metadata.clone(), spec: None, status: Some(wanted.clone()) };
        self.sent = Some((wanted, String::new()));
        let executor = self.executor.clone();
        self.spawn(Box::pin(async move {
            let written = contain_async(panics::ACTION, snapshot::key(&pod), executor.write_status(&pod)).await;
            written.map_or(Finished::Panicked(None), |answer| Finished::Published(Box::new(answer)))
        }));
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

    /// The action with this target has ended.
    fn release(&mut self, target: &Target) {
        self.busy.remove(target);
        if let Target::Container(name) = target {
            self.starting.remove(name);
            self.before_resize.remove(name);
            // The next back-off gets an Event even if the container exits before it is seen running.
            self.backoffs.remove(name);
        }
    }

    fn handle_finished(&mut self, finished: Finished) -> bool {
        match finished {
            Finished::Action(target, action, outcome) => {
                self.release(&target);
                self.needs_inspect = true;
                let resized = match &action {
                    Action::ResizeContainer { name, .. } => resize::failure_key(name),
                    _ => String::new(),
                };
                let name = match (&target, &action) {
                    _ if !resized.is_empty() => resized.as_str(),
                    (_, action) if action.stopped_id().is_some() => action.stopped_id().unwrap_or_default(),
                    (Target::Container(name), _) => name.as_str(),
                    (_, Action::StartSandbox { .. }) => plan::SANDBOX,
                    _ => plan::REMOVAL,
                };
                let name = name.to_owned();
                match outcome {
                    Ok(()) if action == Action::RemovePod => return true,
                    Ok(()) => {
                        self.panic_retry.reset();
                        self.holds_resources &= action != Action::StopSandbox;
                        self.failures.remove(&name);
                    }
                    Err(ActionError { reason: FailureReason::AttachLimit, message }) => {
                        let reason = "VolumeAttachmentLimitExceeded".to_owned();
                        self.executor.events.warning(&self.pod, &reason, &message);
                        self.rejection.get_or_insert(Rejection { reason, message, ..Rejection::default() });
                    }
                    Err(failed) => self.record_failure(name, failed),
                }
            }
            Finished::Panicked(Some(target)) => {
                self.release(&target);
                let message = "Internal error in the kubelet, retrying. See the node's log for details.";
                self.executor.events.warning(&self.pod, FAILED_SYNC, message);
                // It may have done half of its work. Start over from the runtime's state after a pause.
                self.is_stale = true;
                self.retry_at = Some(Instant::now() + self.panic_retry.wait());
            }
            Finished::Panicked(None) => {
                (self.is_publishing, self.sent) = (false, None);
                self.publish_at = Some(Instant::now() + self.publish_retry.wait());
            }
            Finished::Published(answer) => {
                self.is_publishing = false;
                match *answer {
                    Ok(mut pod) => {
                        // As in the cache. The next update keeps the stored ones.
                        pod.meta_mut().managed_fields = Vec::new();
                        self.publish_retry.reset();
                        if let Some((_, version)) = &mut self.sent {
                            version.clone_from(&pod.meta().resource_version);
                        }
                        // The same version from the watch is kept: the cache has it, too.
                        if !is_current(&self.pod, &pod) {
                            // The API's spec may have resources that the pod was not given.
                            self.pod = Arc::new(Pod { spec: self.pod.spec.clone(), ..pod });
                        }
                    }
                    Err(error) => {
                        self.sent = None;
                        self.publish_at = Some(Instant::now() + self.publish_retry.wait());
                        if error.is_not_found() {
                            // The watch will report the deletion, too.
                            debug!("the pod was deleted from the API");
                        } else if !error.is_conflict() && self.publish_retry.should_log(&error) {
                            warn!(%error, "cannot update the pod's status, retrying");
                        }
                    }
                }
            }
        }
        false
    }

    fn record_failure(&mut self, name: String, failed: ActionError) {
        let before = self.failures.get(&name);
        let count = before.map_or(1, |before| before.count.saturating_add(1));
        let is_new = before.is_none_or(|before| before.message != failed.message);
        if is_new && failed.reason == FailureReason::Resize {
            let message = resize::event_message(&self.pod, "error", &failed.message);
            self.executor.events.warning(&self.pod, "ResizeError", &message);
        }
        if failed.reason == FailureReason::Stop && self.kill_at.is_some() {
            self.executor.events.warning(&self.pod, "FailedKillPod", &format!("error killing pod: {}", failed.message));
        }
        // Failed starts have Events; failed stops and removals are logged.
        if is_new && (failed.reason == FailureReason::Stop || name == plan::REMOVAL) {
            warn!(error = failed.message, "cannot stop or remove one of the pod's containers, retrying");
        } else {
            debug!(container = name, error = failed.message, "pod action failed");
        }
        let failure = Failure { reason: failed.reason, message: failed.message, at: self.executor.now(), count };
        self.failures.insert(name, failure);
    }

    /// Starts missing probes, and stops those whose container has ended.
    fn sync_probes(&mut self) {
        let running: HashMap<&str, &Container> =
            self.state.containers.iter().filter(|c| c.is_running()).map(|c| (c.id.as_str(), c)).collect();
        let is_ending = self.kill_at.is_some();
        self.probe_tasks.retain(|(id, kind), task| {
            // Containers that are being stopped may fail their probes. Only readiness still matters.
            let is_needed = running.contains_key(id.as_str()) && (!is_ending || *kind == ProbeKind::Readiness);
            if !is_needed {
                task.abort();
            }
            is_needed
        });
        self.probes.retain(|id, _| running.contains_key(id.as_str()));
        let ip = self.state.live_sandbox().and_then(|sandbox| sandbox.ips.first().copied());
        for (id, container) in running {
            let Some(spec) = snapshot::container(snapshot::spec(&self.pod), &container.name) else { continue };
            let is_started = spec.startup_probe.is_none()
                || self.probes.get(id).is_some_and(|results| results.startup == ProbeResult::Success);
            let spec = &*spec;
            let wanted =
                if is_started { &[ProbeKind::Liveness, ProbeKind::Readiness][..] } else { &[ProbeKind::Startup][..] };
            let is_in_post_start = status::has_post_start(spec) && self.starting.contains(&spec.name);
            let may_stop = !is_ending && !start_order::is_other_starting(&self.pod, &self.starting, &spec.name);
            let is_enabled = |kind: &ProbeKind| kind.of(spec).is_some() && (may_stop || *kind == ProbeKind::Readiness);
            for kind in wanted.iter().copied().filter(|kind| !is_in_post_start && is_enabled(kind)) {
                self.probe_tasks.entry((id.to_owned(), kind)).or_insert_with(|| {
                    let subject = ProbeTarget {
                        container: spec.clone(),
                        id: id.to_owned(),
                        ip,
                        started_at: container.started_at,
                        pod_changed: self.pod_changed.clone(),
                    };
                    let (pod, prober) = (snapshot::key(&self.pod), self.executor.prober.clone());
                    tasks::spawn(prober.keep_running(pod, kind, subject, self.probe_sender.clone())).abort_handle()
                });
            }
        }
    }

    fn handle_probe_update(&mut self, update: ProbeUpdate) {
        let ProbeUpdate { container_id, container, kind, result, is_unknown, message, failure } = update;
        if !message.is_empty()
            && let Some(spec) = snapshot::container(snapshot::spec(&self.pod), &container)
        {
            if is_unknown {
                self.executor.events.probe_error(&self.pod, &spec, kind.into(), &message);
            } else {
                self.executor.events.probe(&self.pod, &spec, kind.into(), failure, &message);
            }
        }
        if let Some(result) = result {
            let results = self.probes.entry(container_id).or_default();
            match kind {
                ProbeKind::Startup => results.startup = result,
                ProbeKind::Liveness => results.liveness = result,
                ProbeKind::Readiness => results.readiness = result,
            }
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

//! Plans the next actions for one pod. Pure: the same snapshot always gives the same actions.
//!
//! Actions for different targets run in parallel. No action is planned for a target that is busy. Outdated plans are
//! harmless: actions name container ids and attempts, and the runtime rejects those that no longer apply.

use std::collections::{BTreeSet, HashSet};

use jiff::{SignedDuration, Timestamp};
use process_runtime::clock::later;
use proto::k8s::core::v1::Container as ContainerSpec;

use super::{
    history::ATTEMPTS_KEPT,
    phase,
    resize::{self, Change},
    runtime_config::container_hash,
    snapshot::{
        Failure, FailureReason, ProbeResult, RestartPolicy, Snapshot, Target, container, ephemeral_containers,
        is_plain_init, is_sidecar, restarts_all_after,
    },
    start_order, status,
};
use crate::runtime::{Container, ContainerState, Resources, Sandbox};

/// Key of failures to start the sandbox. No container can have this name.
pub const SANDBOX: &str = "(sandbox)";
/// Key of failures to remove the pod.
pub const REMOVAL: &str = "(removal)";
/// Minimum grace period of a container, even if others have used up the pod's.
pub const GRACE_SECONDS_MIN: i64 = 2;

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Action {
    /// Prepare volumes and files, allocate an IP address, start the pause container and connect it to the network.
    StartSandbox { attempt: u32, is_retry: bool },
    /// Pull the image, create and start the container, run its postStart hook.
    StartContainer { name: String, attempt: u32, failures: u32 },
    /// Give a running container other resources.
    ResizeContainer { name: String, id: String, resources: Resources },
    /// Run the preStop hook of a sidecar that gets its stop signal later.
    RunPreStopHook { name: String, id: String, grace_seconds: i64 },
    /// Run the preStop hook if it is due, send the stop signal, kill the container after the grace period.
    StopContainer { name: String, id: String, grace_seconds: i64, reason: StopReason, is_hook_due: bool },
    /// Kill a container whose grace period has ended, or was cancelled, while it is being stopped.
    KillContainer { id: String },
    /// Remove a dead container or sandbox that is no longer needed.
    RemoveContainer { id: String },
    /// All containers have finished: free the IP address and memory, keep dead containers for their logs.
    StopSandbox,
    /// Remove everything on the node, then delete the pod from the API.
    RemovePod,
    /// Plan again at this time, unless something changes before.
    WakeAt(Timestamp),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StopReason {
    Deleted,
    FailedLiveness,
    FailedStartup,
    FailedPostStart,
    SpecChanged,
    /// The runtime does not know whether it runs.
    UnknownState,
    /// Its new resources need a restart.
    Resized,
    /// Another container has ended so that all have to start anew.
    PodRestarts,
    /// Its sandbox stopped or was replaced.
    LostSandbox,
    /// The pod has finished: its deadline has passed, or only sidecars are left.
    PodFinished,
    /// Another program restarted this old attempt. The newest one needs its ports.
    Superseded,
}

impl StopReason {
    /// Whether the container starts again even if its own end is no reason to.
    pub fn restarts(self, policy: RestartPolicy) -> bool {
        match self {
            Self::SpecChanged | Self::Resized => true,
            Self::FailedLiveness | Self::FailedStartup | Self::LostSandbox | Self::UnknownState => {
                policy != RestartPolicy::Never
            }
            _ => false,
        }
    }
}

impl Action {
    pub fn target(&self) -> Option<Target> {
        match self {
            Self::StartSandbox { .. } | Self::StopSandbox => Some(Target::Sandbox),
            Self::StartContainer { name, .. }
            | Self::ResizeContainer { name, .. }
            | Self::RunPreStopHook { name, .. }
            | Self::StopContainer { name, .. } => Some(Target::Container(name.clone())),
            Self::KillContainer { id } | Self::RemoveContainer { id } => Some(Target::ContainerId(id.clone())),
            Self::RemovePod => Some(Target::Pod),
            Self::WakeAt(_) => None,
        }
    }

    /// The container or sandbox that the action stops or removes.
    pub fn stopped_id(&self) -> Option<&str> {
        match self {
            Self::StopContainer { id, .. } | Self::KillContainer { id } | Self::RemoveContainer { id } => Some(id),
            _ => None,
        }
    }
}

/// The actions that bring the pod to its desired state; empty if it has reached it.
pub fn plan(snapshot: &Snapshot) -> Vec<Action> {
    let mut actions = if snapshot.is_deleted() {
        delete_pod(snapshot)
    } else if phase::is_finished(snapshot) {
        stop_finished_pod(snapshot)
    } else {
        run_pod(snapshot).into_iter().chain(snapshot.deadline().map(Action::WakeAt)).collect()
    };
    let mut targets = HashSet::new();
    actions.retain(|action| action.target().is_none_or(|target| !snapshot.is_busy(&target) && targets.insert(target)));
    // Failed stops and removals are retried after a back-off.
    for action in &mut actions {
        let waits = action.stopped_id().and_then(|id| backoff_after(snapshot, id));
        if let Some(wait) = waits {
            *action = wait;
        }
    }
    actions
}

/// The earliest time at which the plan wants to be computed again.
pub fn wake_at(actions: &[Action]) -> Option<Timestamp> {
    let times = actions.iter().filter_map(|action| match action {
        Action::WakeAt(at) => Some(*at),
        _ => None,
    });
    times.min()
}

fn delete_pod(snapshot: &Snapshot) -> Vec<Action> {
    let mut actions = stop_all(snapshot, StopReason::Deleted);
    if actions.is_empty() && snapshot.busy.is_empty() {
        actions.push(backoff_after(snapshot, REMOVAL).unwrap_or(Action::RemovePod));
    }
    let mut stopping = running(snapshot).filter(|c| snapshot.is_busy(&Target::Container(c.name.clone()))).peekable();
    if stopping.peek().is_some() {
        match force_kill_at(snapshot) {
            Some(at) if at > snapshot.now => actions.push(Action::WakeAt(at)),
            Some(_) => actions.extend(stopping.map(|c| Action::KillContainer { id: c.id.clone() })),
            None => {}
        }
    }
    actions
}

/// When containers that are still stopping are killed. A later deletion may have shortened the grace period.
fn force_kill_at(snapshot: &Snapshot) -> Option<Timestamp> {
    snapshot.kill_at.map(|at| later(at, SignedDuration::from_secs(GRACE_SECONDS_MIN + 1)))
}

fn stop_finished_pod(snapshot: &Snapshot) -> Vec<Action> {
    let mut actions = stop_all(snapshot, StopReason::PodFinished);
    let is_quiet = actions.is_empty() && snapshot.busy.is_empty();
    if is_quiet && (snapshot.holds_resources || snapshot.state.live_sandbox().is_some()) {
        actions.push(backoff_after(snapshot, REMOVAL).unwrap_or(Action::StopSandbox));
    }
    actions
}

/// Stops all containers except sidecars. Sidecars follow one by one, in reverse order of their start, but their preStop
/// hooks run at once: a proxy drains its connections while the application ends. Follows `killContainer` (KEP-753).
fn stop_all(snapshot: &Snapshot, reason: StopReason) -> Vec<Action> {
    let sidecars: Vec<&str> =
        snapshot.spec().init_containers.iter().filter(|c| is_sidecar(c)).map(|c| c.name.as_str()).collect();
    let is_sidecar = |container: &&Container| sidecars.contains(&container.name.as_str());
    let (mut late, mut next): (Vec<_>, Vec<_>) = running(snapshot).partition(is_sidecar);
    if snapshot.kill_at.is_some_and(|at| at <= snapshot.now) {
        // No time is left for an order.
        next.append(&mut late);
    } else if next.is_empty() {
        late.sort_by_key(|container| sidecars.iter().position(|name| *name == container.name));
        next.extend(late.pop());
    }
    let wake = snapshot.kill_at.filter(|_| !late.is_empty()).map(Action::WakeAt);
    let grace_seconds = remaining_grace(snapshot);
    let hooks = late.into_iter().filter(|sidecar| grace_seconds > 0 && is_hook_due(snapshot, sidecar, reason));
    let hooks = hooks.map(|sidecar| Action::RunPreStopHook {
        name: sidecar.name.clone(),
        id: sidecar.id.clone(),
        grace_seconds,
    });
    next.into_iter().map(|container| stop(snapshot, container, reason)).chain(hooks).chain(wake).collect()
}

/// Whether a container that is stopped for this reason has a preStop hook to run.
fn is_hook_due(snapshot: &Snapshot, running: &Container, reason: StopReason) -> bool {
    let spec = container(snapshot.spec(), &running.name);
    let has_hook = spec.is_some_and(|spec| spec.lifecycle.as_ref().is_some_and(|hooks| hooks.pre_stop.is_some()));
    has_hook && reason != StopReason::PodRestarts && !snapshot.pre_stopped.contains(&running.id)
}

fn run_pod(snapshot: &Snapshot) -> Vec<Action> {
    // The sandbox is already running, but not yet connected to the network.
    if snapshot.is_busy(&Target::Sandbox) {
        return Vec::new();
    }
    let Some(sandbox) = snapshot.state.live_sandbox() else { return replace_sandbox(snapshot) };
    if snapshot.failures.contains_key(SANDBOX) {
        // The sandbox could not be connected to the network.
        return vec![Action::RemoveContainer { id: sandbox.id.clone() }];
    }
    if let Some(ended) = restarts_all(snapshot, sandbox) {
        return restart_all(snapshot, sandbox, ended);
    }
    let mut actions: Vec<Action> = running(snapshot)
        .filter(|container| container.sandbox_id != sandbox.id)
        .map(|container| stop(snapshot, container, StopReason::LostSandbox))
        .collect();
    if start_init_containers(snapshot, sandbox, &mut actions) {
        for container in &snapshot.spec().containers {
            keep_running(snapshot, sandbox, container, &mut actions);
        }
    }
    start_order::hold_back(snapshot, sandbox, &mut actions);
    start_ephemeral_containers(snapshot, sandbox, &mut actions);
    remove_old_attempts(snapshot, &mut actions);
    actions
}

/// The container of this sandbox whose end makes all others start anew, by one of its rules.
pub fn restarts_all<'a>(snapshot: &Snapshot<'a>, sandbox: &Sandbox) -> Option<&'a Container> {
    objects::pod::containers(snapshot.pod).find_map(|spec| {
        let newest = snapshot.newest(&spec.name)?;
        let has_ended = newest.is_dead() && newest.sandbox_id == sandbox.id;
        (has_ended && restarts_all_after(spec, newest.exit_code)).then_some(newest)
    })
}

/// Stops all containers, then the sandbox: the next one starts all of them. It gets the same volumes, and
/// in the built-in network the same address.
fn restart_all(snapshot: &Snapshot, sandbox: &Sandbox, ended: &Container) -> Vec<Action> {
    let stops = stop_all(snapshot, StopReason::PodRestarts);
    if !stops.is_empty() {
        return stops;
    }
    let (at, _) = snapshot.backoff.next_attempt(ended);
    vec![if at <= snapshot.now { Action::KillContainer { id: sandbox.id.clone() } } else { Action::WakeAt(at) }]
}

/// They start whatever the other containers do, and only once.
fn start_ephemeral_containers(snapshot: &Snapshot, sandbox: &Sandbox, actions: &mut Vec<Action>) {
    for container in ephemeral_containers(snapshot.spec()) {
        let is_unstarted = |newest: &Container| {
            newest.state == ContainerState::Created && !newest.is_dead() && newest.sandbox_id == sandbox.id
        };
        if snapshot.newest(&container.name).is_none_or(is_unstarted) {
            actions.push(backoff_after(snapshot, &container.name).unwrap_or_else(|| start(&container, 0, 0)));
        }
    }
}

fn replace_sandbox(snapshot: &Snapshot) -> Vec<Action> {
    let left = stop_all(snapshot, StopReason::LostSandbox);
    if !left.is_empty() {
        return left;
    }
    if let Some(wait) = backoff_after(snapshot, SANDBOX) {
        return vec![wait];
    }
    let attempt = snapshot.state.sandboxes.first().map_or(0, |sandbox| sandbox.attempt + 1);
    vec![Action::StartSandbox { attempt, is_retry: snapshot.failures.contains_key(SANDBOX) }]
}

/// Runs init containers in order. True if the main containers may start.
fn start_init_containers(snapshot: &Snapshot, sandbox: &Sandbox, actions: &mut Vec<Action>) -> bool {
    let (inits, position) = (&snapshot.spec().init_containers, phase::init_position(snapshot));
    let sidecars = inits.iter().take(position).filter(|passed| is_sidecar(passed));
    for container in sidecars.chain(inits.get(position)) {
        keep_running(snapshot, sandbox, container, actions);
    }
    position == inits.len()
}

/// Starts, restarts or stops one container according to its spec.
fn keep_running(snapshot: &Snapshot, sandbox: &Sandbox, spec: &ContainerSpec, actions: &mut Vec<Action>) {
    if let Some(older) = snapshot.attempts(&spec.name).skip(1).find(|container| container.is_running()) {
        actions.push(stop(snapshot, older, StopReason::Superseded));
        return;
    }
    let newest = snapshot.newest(&spec.name);
    let action = match newest {
        Some(container) if container.is_running() => {
            let in_place = container.sandbox_id == sandbox.id;
            in_place.then(|| adjust(snapshot, container, spec)).flatten()
        }
        // An earlier kubelet created it and ended before starting it.
        Some(created) if !created.is_dead() && created.sandbox_id == sandbox.id => {
            Some(start(spec, created.attempt, created.failures))
        }
        // A new sandbox is initialized again, but main containers that have finished stay finished.
        Some(other) if other.sandbox_id != sandbox.id => {
            let is_due =
                is_plain_init(snapshot.spec(), spec) || !other.is_dead() || !phase::is_over(snapshot, spec, other);
            is_due.then(|| start(spec, other.attempt + 1, snapshot.backoff.failures_after(other)))
        }
        Some(dead) if snapshot.restarts(spec, dead) && is_outdated(snapshot, dead, spec) => {
            Some(start(spec, dead.attempt + 1, 1))
        }
        Some(dead) if snapshot.restarts(spec, dead) => {
            let (at, _) = snapshot.backoff.next_attempt(dead);
            let next = start(spec, dead.attempt + 1, snapshot.backoff.failures_after(dead));
            Some(if at <= snapshot.now { next } else { Action::WakeAt(at) })
        }
        Some(_) => None,
        None => Some(start(spec, 0, 0)),
    };
    let failure = snapshot.failures.get(&spec.name);
    let waits = match (&action, failure) {
        // After a failed hook, only the back-off of the stopped attempt applies.
        (Some(Action::StartContainer { .. }), Some(failure)) if failure.reason != FailureReason::PostStart => {
            backoff_after(snapshot, &spec.name)
        }
        (Some(Action::WakeAt(at)), Some(crash)) if crash.reason.is_crash() => {
            let reported_at = status::backoff_reported_at(crash, snapshot.backoff);
            (reported_at > snapshot.now).then_some(Action::WakeAt(reported_at.min(*at)))
        }
        _ => None,
    };
    actions.extend(waits.or(action));
}

/// Whether a container had another image or other resources, so that its back-off ends. Follows `GetBackoffKey`.
pub fn is_outdated(snapshot: &Snapshot, dead: &Container, spec: &ContainerSpec) -> bool {
    has_other_spec(dead, spec) || resize::change(snapshot, dead, spec).is_some()
}

fn has_other_spec(container: &Container, spec: &ContainerSpec) -> bool {
    !container.hash.is_empty() && container.hash != container_hash(spec)
}

/// After a failure: the end of the back-off, or the earlier time at which the status changes to back-off.
fn backoff_after(snapshot: &Snapshot, name: &str) -> Option<Action> {
    let failure: &Failure = snapshot.failures.get(name)?;
    let retry = failure.retry_at(snapshot.backoff);
    let reported_at = status::backoff_reported_at(failure, snapshot.backoff);
    (retry > snapshot.now).then(|| Action::WakeAt(if reported_at > snapshot.now { reported_at } else { retry }))
}

/// Stops a container that has to be started anew, or gives it the resources of its spec.
fn adjust(snapshot: &Snapshot, container: &Container, spec: &ContainerSpec) -> Option<Action> {
    if let Some(reason) = stop_reason(snapshot, container, spec) {
        return Some(stop(snapshot, container, reason));
    }
    match resize::change(snapshot, container, spec)? {
        Change::Restart => Some(stop(snapshot, container, StopReason::Resized)),
        Change::Update(resources) => {
            let update = Action::ResizeContainer { name: spec.name.clone(), id: container.id.clone(), resources };
            Some(backoff_after(snapshot, &resize::failure_key(&spec.name)).unwrap_or(update))
        }
    }
}

fn stop_reason(snapshot: &Snapshot, container: &Container, spec: &ContainerSpec) -> Option<StopReason> {
    let results = snapshot.probes.get(&container.id).copied().unwrap_or_default();
    if container.is_unknown {
        Some(StopReason::UnknownState)
    } else if has_other_spec(container, spec) && !is_plain_init(snapshot.spec(), spec) {
        Some(StopReason::SpecChanged)
    } else if results.startup == ProbeResult::Failure {
        Some(StopReason::FailedStartup)
    } else if results.liveness == ProbeResult::Failure {
        Some(StopReason::FailedLiveness)
    } else {
        None
    }
}

/// Removes dead containers except the two newest attempts, which `logs` and `logs --previous` show.
fn remove_old_attempts(snapshot: &Snapshot, actions: &mut Vec<Action>) {
    let state = snapshot.state;
    let names: BTreeSet<&str> = state.containers.iter().map(|container| container.name.as_str()).collect();
    let dead =
        names.iter().flat_map(|name| state.attempts(name).skip(ATTEMPTS_KEPT)).filter(|container| container.is_dead());
    actions.extend(dead.map(|container| Action::RemoveContainer { id: container.id.clone() }));
    // Another program may have restarted an old sandbox. It is stopped after its containers.
    let is_idle = |sandbox: &&Sandbox| running(snapshot).all(|container| container.sandbox_id != sandbox.id);
    let duplicates = state.sandboxes.iter().filter(|sandbox| sandbox.running).skip(1).filter(is_idle);
    actions.extend(duplicates.map(|sandbox| Action::KillContainer { id: sandbox.id.clone() }));
    // A runtime may remove the containers of a sandbox with it.
    let is_empty = |sandbox: &Sandbox| state.containers.iter().all(|container| container.sandbox_id != sandbox.id);
    let old = state.sandboxes.iter().skip(1).filter(|sandbox| !sandbox.running && is_empty(sandbox));
    actions.extend(old.map(|sandbox| Action::RemoveContainer { id: sandbox.id.clone() }));
}

fn running<'a>(snapshot: &Snapshot<'a>) -> impl Iterator<Item = &'a Container> + use<'a> {
    snapshot.state.containers.iter().filter(|container| container.is_running())
}

fn start(spec: &ContainerSpec, attempt: u32, failures: u32) -> Action {
    Action::StartContainer { name: spec.name.clone(), attempt, failures }
}

fn stop(snapshot: &Snapshot, running: &Container, reason: StopReason) -> Action {
    let spec = container(snapshot.spec(), &running.name);
    let probe = spec.as_deref().and_then(|spec| match reason {
        StopReason::FailedLiveness => spec.liveness_probe.as_ref(),
        StopReason::FailedStartup => spec.startup_probe.as_ref(),
        _ => None,
    });
    let own = probe.and_then(|probe| probe.termination_grace_period_seconds);
    let grace_seconds = match reason {
        // The one already had its grace period when it was first stopped. The other gets none (KEP-5532).
        StopReason::Superseded | StopReason::PodRestarts => GRACE_SECONDS_MIN,
        _ => own.unwrap_or_else(|| remaining_grace(snapshot)),
    };
    let is_hook_due = is_hook_due(snapshot, running, reason);
    Action::StopContainer { name: running.name.clone(), id: running.id.clone(), grace_seconds, reason, is_hook_due }
}

/// What is left of the pod's grace period, in seconds. All containers share it, also those that stop later, such as
/// sidecars.
fn remaining_grace(snapshot: &Snapshot) -> i64 {
    let whole = if phase::is_finished(snapshot) { snapshot.final_grace_seconds() } else { snapshot.grace_seconds() };
    match snapshot.kill_at {
        Some(at) => {
            let left = at.duration_since(snapshot.now).as_secs_f64().ceil() as i64;
            left.max(GRACE_SECONDS_MIN).min(whole)
        }
        None => whole,
    }
}

#[cfg(test)]
#[path = "plan_tests.rs"]
mod tests;

//! Computes a pod's status: phase and container statuses. Pure.

use std::collections::{BTreeMap, HashMap};

use jiff::Timestamp;
use kubelet_host::duration::go_duration;
use objects::{
    condition,
    phase::pod::{FAILED, PENDING, RUNNING, SUCCEEDED},
    reason,
};
use proto::{
    Kind,
    k8s::{
        core::v1::{
            Container as ContainerSpec, ContainerState, ContainerStateRunning, ContainerStateTerminated,
            ContainerStateWaiting, ContainerStatus, ContainerUser, HostIp, LinuxContainerUser, Pod, PodIp, PodStatus,
            ResourceRequirements, VolumeMount, VolumeMountStatus,
        },
        meta::v1::Time,
    },
};

use super::{
    backoff::BackoffPolicy,
    conditions::conditions,
    plan::{is_outdated, restarts_all},
    resize,
    snapshot::{
        Failure, FailureReason, ProbeResult, ProbeResults, Snapshot, Target, can_restart_all, ephemeral_containers,
        is_sidecar, restarts_after, restarts_all_after, status as known_status,
    },
    status_resources,
};
use crate::runtime::{Container, PodState, Sandbox};

/// The complete status, as the API should have it.
pub fn status(snapshot: &Snapshot) -> PodStatus {
    let known = known_status(snapshot.pod);
    let spec = snapshot.spec();
    let (reason, message) = match snapshot.rejection {
        Some(rejection) => (rejection.reason.clone(), rejection.message.clone()),
        None if snapshot.is_past_deadline() || known.reason == reason::DEADLINE_EXCEEDED => (
            reason::DEADLINE_EXCEEDED.to_owned(),
            "Pod was active on the node longer than the specified deadline".to_owned(),
        ),
        None => (known.reason.clone(), known.message.clone()),
    };
    if is_refused(snapshot) {
        return refused(snapshot, reason, message);
    }
    let phase = reported_phase(snapshot);
    let ips = pod_ips(snapshot, phase);
    let mut status = PodStatus {
        observed_generation: snapshot.pod.meta().generation,
        phase: phase.to_owned(),
        reason,
        message,
        host_ip: snapshot.node.ips.first().map(ToString::to_string).unwrap_or_default(),
        host_ips: snapshot.node.ips.iter().map(|ip| HostIp { ip: ip.to_string() }).collect(),
        pod_ip: ips.first().cloned().unwrap_or_default(),
        pod_ips: ips.into_iter().map(|ip| PodIp { ip }).collect(),
        start_time: known.start_time.or_else(|| Some(time(snapshot.now))),
        init_container_statuses: spec
            .init_containers
            .iter()
            .map(|c| container_status(snapshot, c, Role::Init))
            .collect(),
        container_statuses: spec.containers.iter().map(|c| container_status(snapshot, c, Role::Main)).collect(),
        ephemeral_container_statuses: ephemeral_containers(spec)
            .map(|c| container_status(snapshot, &c, Role::Ephemeral))
            .collect(),
        allocated_resources: objects::resources::pod_requests(snapshot.pod).quantities(),
        qos_class: objects::pod::qos(spec).as_str().to_owned(),
        nominated_node_name: known.nominated_node_name.clone(),
        ..known.clone()
    };
    if is_terminal(phase) {
        end_waiting_containers(&mut status);
    }
    // The pod has its own new resources only once its containers have theirs.
    let is_resizing = spec.resources.is_some() && resize::progress(snapshot).is_some();
    if !is_resizing || status.resources.is_none() {
        status.resources = Some(status_resources::of_pod(snapshot.pod, &status, phase == RUNNING));
    }
    status.conditions = conditions(snapshot, &status);
    status
}

/// In a pod that has ended, nothing waits whose turn had come. Follows `TerminatePod`.
fn end_waiting_containers(status: &mut PodStatus) {
    let waits = |container: &ContainerStatus| container.state.as_ref().is_none_or(|state| state.waiting.is_some());
    let has_run = |container: &ContainerStatus| {
        !waits(container) || container.last_state.as_ref().is_some_and(|last| last.terminated.is_some())
    };
    let has_succeeded = |container: &ContainerStatus| terminated_state(container).is_some_and(|end| end.exit_code == 0);
    let PodStatus { init_container_statuses: inits, container_statuses: mains, .. } = status;
    let has_initialized = inits.last().is_none_or(has_succeeded) || mains.iter().any(has_run);
    // The first one's turn comes at once.
    let reached = inits.iter().rposition(has_run).unwrap_or(0) + 1;
    let mains = mains.iter_mut().filter(|_| has_initialized);
    for container in inits.iter_mut().take(reached).chain(mains).filter(|container| waits(container)) {
        container.state = Some(unknown_termination(""));
    }
}

/// The pod failed before this node, or an earlier kubelet, did anything for it.
fn is_refused(snapshot: &Snapshot) -> bool {
    let known = known_status(snapshot.pod);
    let is_rejected = snapshot.rejection.is_some_and(|rejection| rejection.grace_seconds.is_none());
    (is_rejected || known.phase == FAILED) && known.container_statuses.is_empty() && snapshot.state.is_empty()
}

/// It has no statuses of containers: `get pods` would show them as waiting, in place of the reason. Follows `rejectPod`.
fn refused(snapshot: &Snapshot, reason: String, message: String) -> PodStatus {
    let mut status = PodStatus {
        observed_generation: snapshot.pod.meta().generation,
        phase: FAILED.to_owned(),
        reason,
        message,
        qos_class: objects::pod::qos(snapshot.spec()).as_str().to_owned(),
        ..known_status(snapshot.pod).clone()
    };
    status.start_time.get_or_insert(time(snapshot.now));
    status.conditions.retain(|condition| condition.r#type != condition::POD_SCHEDULED);
    status
}

/// The pod has finished and will never run again.
pub fn is_finished(snapshot: &Snapshot) -> bool {
    snapshot.is_past_deadline() || is_terminal(snapshot.known_phase()) || is_terminal(phase(snapshot))
}

pub fn is_terminal(phase: &str) -> bool {
    phase == SUCCEEDED || phase == FAILED
}

/// All init containers have completed in the current sandbox.
pub fn is_initialized(snapshot: &Snapshot) -> bool {
    let spec = snapshot.spec();
    let sandbox = current_sandbox(snapshot);
    let main_ran = spec.containers.iter().any(|main| {
        let mut attempts = snapshot.state.attempts(&main.name);
        attempts.any(|container| sandbox.is_none_or(|sandbox| container.sandbox_id == sandbox.id))
    });
    main_ran || spec.init_containers.iter().all(|container| is_init_complete(snapshot, container))
}

/// Whether an init container has completed in the current sandbox. A sidecar must have started instead.
pub fn is_init_complete(snapshot: &Snapshot, spec: &ContainerSpec) -> bool {
    let Some(newest) = snapshot.state.newest(&spec.name) else { return false };
    let is_in_current_sandbox = current_sandbox(snapshot).is_none_or(|sandbox| newest.sandbox_id == sandbox.id);
    let is_done = match is_sidecar(spec) {
        true => is_up(snapshot, spec, newest) && is_started(snapshot, spec, newest),
        false => newest.is_dead() && newest.exit_code == 0,
    };
    is_in_current_sandbox && is_done
}

/// Probe results from the pod's status in the API. A restarted kubelet uses them until its own probes have results.
pub fn known_probe_results(pod: &Pod, state: &PodState) -> HashMap<String, ProbeResults> {
    let known = known_status(pod);
    let success_if = |holds: bool| if holds { ProbeResult::Success } else { ProbeResult::Unknown };
    let of = |reported: &ContainerStatus| {
        let newest = state.newest(&reported.name)?;
        let is_same = newest.is_running() && container_id(newest) == reported.container_id;
        let results = ProbeResults {
            startup: success_if(reported.started()),
            readiness: success_if(reported.ready),
            liveness: ProbeResult::Unknown,
        };
        is_same.then(|| (newest.id.clone(), results))
    };
    known.init_container_statuses.iter().chain(&known.container_statuses).filter_map(of).collect()
}

/// Containers in back-off, with the reason. An Event is recorded when a back-off begins.
pub fn backoffs(status: &PodStatus) -> BTreeMap<String, &'static str> {
    let of = |container: &ContainerStatus| {
        let waiting = container.state.as_ref()?.waiting.as_ref()?;
        let reason = [reason::CRASH_LOOP_BACK_OFF, reason::IMAGE_PULL_BACK_OFF]
            .into_iter()
            .find(|reason| *reason == waiting.reason)?;
        Some((container.name.clone(), reason))
    };
    let statuses = status.init_container_statuses.iter().chain(&status.container_statuses);
    statuses.chain(&status.ephemeral_container_statuses).filter_map(of).collect()
}

/// When the status changes from the error to back-off.
pub fn backoff_reported_at(failure: &Failure, backoff: &BackoffPolicy) -> Timestamp {
    const FRESH_MAX: std::time::Duration = std::time::Duration::from_secs(5);
    failure.at + (failure.delay(backoff) / 2).min(FRESH_MAX)
}

fn current_sandbox<'a>(snapshot: &Snapshot<'a>) -> Option<&'a Sandbox> {
    snapshot.state.live_sandbox().or(snapshot.state.sandboxes.first())
}

/// The running sandbox, if it is connected to the network. A new sandbox runs for a moment before it is.
pub fn connected_sandbox<'a>(snapshot: &Snapshot<'a>) -> Option<&'a Sandbox> {
    let has_run = |sandbox: &Sandbox| snapshot.state.containers.iter().any(|c| c.sandbox_id == sandbox.id);
    snapshot.state.live_sandbox().filter(|sandbox| !snapshot.is_busy(&Target::Sandbox) || has_run(sandbox))
}

fn pod_ips(snapshot: &Snapshot, phase: &str) -> Vec<String> {
    if snapshot.spec().host_network {
        return snapshot.node.ips.iter().map(ToString::to_string).collect();
    }
    let ips = connected_sandbox(snapshot).map(|sandbox| sandbox.ips.as_slice()).unwrap_or_default();
    match ips {
        [_, ..] => ips.iter().map(ToString::to_string).collect(),
        // A finished pod keeps its IP addresses in the status.
        [] if is_terminal(phase) => match (&known_status(snapshot.pod).pod_ips[..], snapshot.state.sandboxes.first()) {
            // It has ended before a status had them.
            ([], Some(last)) => last.ips.iter().map(ToString::to_string).collect(),
            (known, _) => known.iter().map(|ip| ip.ip.clone()).collect(),
        },
        [] => Vec::new(),
    }
}

/// Main containers by state.
#[derive(Default)]
struct ContainerCounts {
    waiting: usize,
    running: usize,
    stopped: usize,
    succeeded: usize,
    /// Stopped, and will not start again.
    ended: usize,
}

/// The phase for the API. A pod becomes Succeeded or Failed only after all containers, including sidecars, have
/// stopped.
fn reported_phase(snapshot: &Snapshot) -> &'static str {
    let phase = phase(snapshot);
    let is_new = is_terminal(phase) && !is_terminal(snapshot.known_phase());
    if is_new && snapshot.state.containers.iter().any(Container::is_running) { RUNNING } else { phase }
}

/// The phase by Kubernetes' rules. Terminal phases never change.
pub fn phase(snapshot: &Snapshot) -> &'static str {
    if snapshot.rejection.is_some() {
        return FAILED;
    }
    match snapshot.known_phase() {
        SUCCEEDED => return SUCCEEDED,
        FAILED => return FAILED,
        _ => {}
    }
    let spec = snapshot.spec();
    let mut counts = ContainerCounts::default();
    for container in &spec.containers {
        match snapshot.state.newest(&container.name) {
            Some(newest) if is_up(snapshot, container, newest) => counts.running += 1,
            Some(dead) if dead.is_dead() => {
                counts.stopped += 1;
                counts.succeeded += usize::from(dead.exit_code == 0);
                counts.ended += usize::from(is_over(snapshot, container, dead));
            }
            // The previous attempt has ended, and the next one has not started yet.
            Some(container) if container.attempt > 0 => counts.stopped += 1,
            Some(_) => counts.waiting += 1,
            None => match status_of_removed_container(snapshot, &container.name) {
                Some(reported) => {
                    let code = terminated_state(&reported).map_or(-1, |end| end.exit_code);
                    counts.stopped += 1;
                    counts.succeeded += usize::from(code == 0);
                    counts.ended += usize::from(!restarts_after(spec, container, code));
                }
                None => counts.waiting += 1,
            },
        }
    }
    if snapshot.is_past_deadline() && counts.running == 0 {
        return FAILED;
    }
    // Stopped containers end the pod only if none will be restarted.
    let is_final = counts.ended == counts.stopped;
    // Otherwise a new sandbox would run the init containers again.
    let has_ended = is_final && counts.stopped > 0 && counts.stopped == spec.containers.len();
    if !has_ended && !is_initialized(snapshot) && !spec.init_containers.is_empty() {
        let failed = spec.init_containers.iter().filter(|container| !is_sidecar(container)).any(|container| {
            let newest = snapshot.state.newest(&container.name);
            newest.is_some_and(|dead| dead.is_dead() && dead.exit_code != 0 && is_over(snapshot, container, dead))
        });
        return if failed { FAILED } else { PENDING };
    }
    if counts.waiting > 0 && !snapshot.is_deleted() {
        return PENDING;
    }
    if counts.running > 0 {
        return RUNNING;
    }
    if counts.stopped > 0 {
        let ends = snapshot.is_deleted() || is_final;
        return match (ends, counts.succeeded == counts.stopped) {
            (false, _) => RUNNING,
            (true, true) => SUCCEEDED,
            (true, false) => FAILED,
        };
    }
    PENDING
}

/// Whether a dead container starts again neither by itself nor with all others.
fn is_over(snapshot: &Snapshot, spec: &ContainerSpec, dead: &Container) -> bool {
    !snapshot.restarts(spec, dead) && !restarts_with_all(snapshot, dead)
}

/// Whether the rule of a container that ended no later restarts the whole pod, or its new sandbox is there already. Follows
/// `getPhase` (KEP-5532).
fn restarts_with_all(snapshot: &Snapshot, dead: &Container) -> bool {
    let is_replaced = current_sandbox(snapshot).is_some_and(|sandbox| sandbox.id != dead.sandbox_id);
    let is_cause = |spec: &ContainerSpec| {
        let ended = snapshot.state.newest(&spec.name).filter(|c| c.is_dead() && c.sandbox_id == dead.sandbox_id);
        ended.is_some_and(|ended| restarts_all_after(spec, ended.exit_code) && ended.finished_at <= dead.finished_at)
    };
    objects::pod::containers(snapshot.pod).any(|spec| can_restart_all(spec) && (is_replaced || is_cause(spec)))
}

#[derive(Clone, Copy, PartialEq)]
enum Role {
    Init,
    Main,
    Ephemeral,
}

fn container_status(snapshot: &Snapshot, spec: &ContainerSpec, role: Role) -> ContainerStatus {
    if let Some(reported) = status_of_removed_container(snapshot, &spec.name) {
        return reported;
    }
    let mut attempts = snapshot.state.attempts(&spec.name);
    let newest = attempts.next();
    let previous = attempts.find(|container| container.is_dead());
    let (state, last) = states(snapshot, spec, role, newest, previous);
    let is_started = newest.is_some_and(|c| is_up(snapshot, spec, c) && is_started(snapshot, spec, c));
    let is_ready = match (role, newest) {
        (Role::Ephemeral, _) => false,
        (Role::Init, Some(c)) if !is_sidecar(spec) => c.is_dead() && c.exit_code == 0,
        (_, Some(c)) => is_started && is_probed_ready(snapshot, spec, c),
        (_, None) => false,
    };
    ContainerStatus {
        name: spec.name.clone(),
        state: Some(state),
        last_state: Some(last.unwrap_or_default()),
        ready: is_ready,
        restart_count: newest.map_or(0, restart_count),
        image: newest.map_or(&spec.image, |container| &container.image).clone(),
        image_id: newest.map(|container| container.image_id.clone()).unwrap_or_default(),
        container_id: newest.map(container_id).unwrap_or_default(),
        started: (role != Role::Ephemeral).then_some(is_started),
        allocated_resources: spec.resources.as_ref().map(|r| r.requests.clone()).unwrap_or_default(),
        resources: (role != Role::Ephemeral && newest.is_some()).then(|| resources(snapshot, spec, newest)),
        allocated_resources_status: snapshot.devices.get(&spec.name).cloned().unwrap_or_default(),
        volume_mounts: spec
            .volume_mounts
            .iter()
            .map(|mount| mount_status(mount, snapshot.has_recursive_read_only))
            .collect(),
        user: newest.and_then(|newest| user(snapshot, newest)),
        stop_signal: newest.map(|newest| newest.stop_signal.clone()).filter(|signal| !signal.is_empty()),
    }
}

/// An attempt counts once it has been started: clients take the time of a restart from the status that first counts it.
fn restart_count(newest: &Container) -> i32 {
    let is_unstarted = !newest.is_running() && !newest.is_dead();
    i32::try_from(newest.attempt.saturating_sub(is_unstarted.into())).unwrap_or(i32::MAX)
}

/// Some runtimes tell it only while the container runs.
fn user(snapshot: &Snapshot, container: &Container) -> Option<ContainerUser> {
    let Some(user) = &container.user else {
        let reported = objects::pod::container_status(snapshot.pod, &container.name)?;
        return reported.user.clone().filter(|_| reported.container_id == container_id(container));
    };
    let linux = LinuxContainerUser { uid: user.uid, gid: user.gid, supplemental_groups: user.groups.clone() };
    Some(ContainerUser { linux: Some(linux) })
}

fn mount_status(mount: &VolumeMount, has_recursive_read_only: bool) -> VolumeMountStatus {
    let is_recursive = match mount.recursive_read_only.as_deref() {
        Some("Enabled") => true,
        Some("IfPossible") => has_recursive_read_only,
        _ => false,
    };
    VolumeMountStatus {
        name: mount.name.clone(),
        mount_path: mount.mount_path.clone(),
        read_only: mount.read_only,
        recursive_read_only: mount.read_only.then(|| if is_recursive { "Enabled" } else { "Disabled" }.to_owned()),
        ..Default::default()
    }
}

/// What the container has: until a resize is complete, that is what it had.
fn resources(snapshot: &Snapshot, spec: &ContainerSpec, newest: Option<&Container>) -> ResourceRequirements {
    let running = newest.filter(|newest| newest.is_running());
    let resized = running.filter(|running| resize::change(snapshot, running, spec).is_some());
    let reported = resized.and_then(|running| resize::reported_resources(snapshot, running));
    reported.or(spec.resources.as_ref()).cloned().unwrap_or_default()
}

/// The final status of a container that was removed while its pod is being deleted. The state in the API is kept. A
/// container that was running there has ended with an unknown exit code. None if the container still exists, or never
/// ran.
fn status_of_removed_container(snapshot: &Snapshot, name: &str) -> Option<ContainerStatus> {
    let will_not_run = snapshot.is_deleted() || is_terminal(snapshot.known_phase());
    if !will_not_run || snapshot.state.newest(name).is_some() {
        return None;
    }
    let known = known_status(snapshot.pod);
    let reported = known.init_container_statuses.iter().chain(&known.container_statuses);
    let mut reported = reported.chain(&known.ephemeral_container_statuses);
    let mut reported = reported.find(|status| status.name == name)?.clone();
    let state = reported.state.take()?;
    reported.state = match (state.terminated, state.running) {
        (Some(ended), _) => Some(ContainerState { terminated: Some(ended), ..Default::default() }),
        (None, Some(_)) => Some(unknown_termination(&reported.container_id)),
        (None, None) => return None,
    };
    if terminated_state(&reported).is_some_and(|end| end.reason == reason::CONTAINER_STATUS_UNKNOWN) {
        (reported.ready, reported.started) = (false, Some(false));
    }
    Some(reported)
}

fn terminated_state(status: &ContainerStatus) -> Option<&ContainerStateTerminated> {
    status.state.as_ref()?.terminated.as_ref()
}

/// The state that Kubernetes reports if a container's exit was not observed.
fn unknown_termination(container_id: &str) -> ContainerState {
    let terminated = ContainerStateTerminated {
        exit_code: 137,
        reason: reason::CONTAINER_STATUS_UNKNOWN.to_owned(),
        message: "The container could not be located when the pod was terminated".to_owned(),
        container_id: container_id.to_owned(),
        ..Default::default()
    };
    ContainerState { terminated: Some(terminated), ..Default::default() }
}

/// The current state, and the last one if there is any.
fn states(
    snapshot: &Snapshot,
    spec: &ContainerSpec,
    role: Role,
    newest: Option<&Container>,
    previous: Option<&Container>,
) -> (ContainerState, Option<ContainerState>) {
    let last = previous.map(|container| terminated(snapshot, container));
    let newest = match newest {
        Some(container) if is_up(snapshot, spec, container) => {
            let running = ContainerStateRunning { started_at: container.started_at.map(time) };
            return (ContainerState { running: Some(running), ..Default::default() }, last);
        }
        Some(container) if container.is_dead() => container,
        Some(_) | None => return (waiting(why_waiting(snapshot, spec)), last),
    };
    let ended = terminated(snapshot, newest);
    let may_restart = role != Role::Ephemeral && !snapshot.is_deleted() && !is_finished(snapshot);
    let restarts = may_restart && snapshot.restarts(spec, newest);
    if let Some(failure) = snapshot.failures.get(&spec.name).filter(|_| restarts) {
        return (waiting(waiting_reason(failure, spec, snapshot)), Some(ended));
    }
    // Back-off is reported until the next attempt runs, also while that is being created.
    let (_, delay) = snapshot.backoff.next_attempt(newest);
    let cause = current_sandbox(snapshot).and_then(|sandbox| restarts_all(snapshot, sandbox)).filter(|_| may_restart);
    if cause.is_some_and(|cause| cause.id != newest.id || delay.is_zero()) {
        let message = "The container is removed because RestartAllContainers in place".to_owned();
        return (waiting((reason::RESTARTING_ALL_CONTAINERS.to_owned(), message)), Some(ended));
    }
    if may_restart && cause.is_none() && restarts_with_all(snapshot, newest) {
        return (waiting(why_waiting(snapshot, spec)), Some(ended));
    }
    if restarts && !delay.is_zero() && !is_outdated(snapshot, newest, spec) {
        let message = format!(
            "back-off {} restarting failed container={} pod={}_{}({})",
            go_duration(delay),
            spec.name,
            snapshot.pod.meta().name,
            snapshot.pod.meta().namespace,
            snapshot.pod.meta().uid
        );
        return (waiting((reason::CRASH_LOOP_BACK_OFF.into(), message)), Some(ended));
    }
    (ended, last)
}

/// Why a container that has never run is waiting.
fn why_waiting(snapshot: &Snapshot, spec: &ContainerSpec) -> (String, String) {
    let (reason, message) = match snapshot.failures.get(&spec.name) {
        Some(failure) => waiting_reason(failure, spec, snapshot),
        None => (reason::CONTAINER_CREATING.to_owned(), String::new()),
    };
    // As in Kubernetes, also for the first init container, and after the last one.
    let has_inits = !snapshot.spec().init_containers.is_empty();
    (
        if has_inits && reason == reason::CONTAINER_CREATING { reason::POD_INITIALIZING.to_owned() } else { reason },
        message,
    )
}

/// Reason and message after a failed action: first the error, later the back-off.
fn waiting_reason(failure: &Failure, spec: &ContainerSpec, snapshot: &Snapshot) -> (String, String) {
    let is_fresh = snapshot.now < backoff_reported_at(failure, snapshot.backoff);
    match failure.reason {
        FailureReason::ImagePull if !is_fresh => (
            reason::IMAGE_PULL_BACK_OFF.into(),
            format!("Back-off pulling image \"{}\": {}", spec.image, failure.message),
        ),
        reason => (reason.as_str().into(), failure.message.clone()),
    }
}

fn waiting((reason, message): (String, String)) -> ContainerState {
    ContainerState { waiting: Some(ContainerStateWaiting { reason, message }), ..Default::default() }
}

pub(super) fn termination_reason(dead: &Container) -> &'static str {
    match dead {
        c if c.oom_killed => reason::OOM_KILLED,
        // As containerd and Docker say it. Under Docker such a container stays created.
        c if !c.error.is_empty() && c.started_at.is_none() => match c.state {
            crate::runtime::ContainerState::Exited => reason::START_ERROR,
            _ => reason::CONTAINER_CANNOT_RUN,
        },
        c if c.exit_code == 0 => reason::COMPLETED,
        _ => reason::ERROR,
    }
}

fn terminated(snapshot: &Snapshot, container: &Container) -> ContainerState {
    let message = snapshot.messages.get(&container.id).cloned().unwrap_or_default();
    let terminated = ContainerStateTerminated {
        exit_code: container.exit_code,
        signal: 0,
        reason: termination_reason(container).to_owned(),
        message: if message.is_empty() { container.error.clone() } else { message },
        started_at: container.started_at.map(time),
        // Under Docker, a container that could not start has none.
        finished_at: Some(time(container.finished_at.unwrap_or(container.created_at))),
        container_id: container_id(container),
    };
    ContainerState { terminated: Some(terminated), ..Default::default() }
}

pub(super) fn container_id(container: &Container) -> String {
    format!("{}://{}", container.runtime, container.id)
}

fn probe_results(snapshot: &Snapshot, container: &Container) -> ProbeResults {
    snapshot.probes.get(&container.id).copied().unwrap_or_default()
}

/// The container runs, and its postStart hook has finished.
fn is_up(snapshot: &Snapshot, spec: &ContainerSpec, container: &Container) -> bool {
    container.is_running() && !(has_post_start(spec) && snapshot.starting.contains(&spec.name))
}

pub fn has_post_start(spec: &ContainerSpec) -> bool {
    spec.lifecycle.as_ref().is_some_and(|lifecycle| lifecycle.post_start.is_some())
}

fn is_started(snapshot: &Snapshot, spec: &ContainerSpec, container: &Container) -> bool {
    spec.startup_probe.is_none() || probe_results(snapshot, container).startup == ProbeResult::Success
}

fn is_probed_ready(snapshot: &Snapshot, spec: &ContainerSpec, container: &Container) -> bool {
    spec.readiness_probe.is_none() || probe_results(snapshot, container).readiness == ProbeResult::Success
}

/// The API stores whole seconds.
pub fn time(at: Timestamp) -> Time {
    Time { seconds: at.as_second(), nanos: 0 }
}

#[cfg(test)]
#[path = "status_tests.rs"]
mod tests;

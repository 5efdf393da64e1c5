//! Computes a pod's status: phase and container statuses. Pure.

use std::collections::{BTreeMap, HashMap};

use jiff::Timestamp;
use kubelet_host::duration::go_duration;
use objects::{
    condition,
    phase::pod::{FAILED, RUNNING, SUCCEEDED},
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
    history::{EXIT_CODE_KILLED, reported_statuses},
    phase::{current_sandbox, is_finished, is_initialized, reported_phase, restarts_with_all},
    plan::{is_outdated, restarts_all},
    resize,
    snapshot::{
        Failure, FailureReason, ProbeResult, ProbeResults, Snapshot, Target, ephemeral_containers, is_plain_init,
        is_sidecar, status as known_status,
    },
    status_resources,
};
use crate::runtime::{Container, PodState, Sandbox};

pub const DEADLINE_MESSAGE: &str = "Pod was active on the node longer than the specified deadline";
/// The room for termination messages, of which each container gets an equal share. Follows `normalizeStatus`.
const MESSAGES_BYTES_MAX: usize = 12 * 1024;

/// The complete status, as the API should have it.
pub fn status(snapshot: &Snapshot) -> PodStatus {
    let known = known_status(snapshot.pod);
    if is_final(known) && known.observed_generation != snapshot.pod.meta().generation {
        return known.clone();
    }
    let spec = snapshot.spec();
    let phase = reported_phase(snapshot);
    // The cause of a failure is reported together with the final phase.
    let fails_now = phase == FAILED && known.phase != FAILED;
    let (reason, message) = match snapshot.rejection {
        Some(rejection) if fails_now => (rejection.reason.clone(), rejection.message.clone()),
        None if fails_now && snapshot.is_past_deadline() => {
            (reason::DEADLINE_EXCEEDED.to_owned(), DEADLINE_MESSAGE.to_owned())
        }
        _ if phase == known.phase => (known.reason.clone(), known.message.clone()),
        _ => (String::new(), String::new()),
    };
    if is_refused(snapshot) && !snapshot.is_deleted() {
        return refused(snapshot, reason, message);
    }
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
        qos_class: objects::pod::qos_class(spec).as_str().to_owned(),
        nominated_node_name: String::new(),
        ..known.clone()
    };
    for statuses in [&mut status.container_statuses, &mut status.ephemeral_container_statuses] {
        statuses.sort_by(|one, other| one.name.cmp(&other.name));
    }
    if is_terminal(phase) {
        end_waiting_containers(&mut status, spec.init_containers.last().is_some_and(is_sidecar));
    }
    // The pod has its own new resources only once its containers have theirs.
    let is_resizing = spec.resources.is_some() && resize::progress(snapshot).is_some();
    if !is_resizing || status.resources.is_none() {
        status.resources = Some(status_resources::of_pod(snapshot.pod, &status, phase == RUNNING));
    }
    status.conditions = conditions(snapshot, &status);
    status
}

/// The pod has ended and its sandbox has stopped, so later changes of its spec are not observed.
fn is_final(status: &PodStatus) -> bool {
    let sandbox = status.conditions.iter().find(|it| it.r#type == condition::POD_READY_TO_START_CONTAINERS);
    let has_ended = |container: &ContainerStatus| terminated_state(container).is_some();
    is_terminal(&status.phase)
        && sandbox.is_some_and(|it| it.status == condition::FALSE)
        && status.container_statuses.iter().all(has_ended)
}

/// In a pod that has ended, nothing waits whose turn had come. Follows `TerminatePod`.
fn end_waiting_containers(status: &mut PodStatus, is_sidecar_last: bool) {
    let waits = |container: &ContainerStatus| container.state.as_ref().is_none_or(|state| state.waiting.is_some());
    let has_run = |container: &ContainerStatus| {
        !waits(container) || container.last_state.as_ref().is_some_and(|last| last.terminated.is_some())
    };
    let has_succeeded = |container: &ContainerStatus| {
        let mut states = container.state.iter().chain(&container.last_state);
        !is_sidecar_last && states.any(|state| state.terminated.as_ref().is_some_and(|end| end.exit_code == 0))
    };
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
        qos_class: objects::pod::qos_class(snapshot.spec()).as_str().to_owned(),
        ..known_status(snapshot.pod).clone()
    };
    status.start_time.get_or_insert(time(snapshot.now));
    status.conditions.retain(|condition| condition.r#type != condition::POD_SCHEDULED);
    status
}

pub fn is_terminal(phase: &str) -> bool {
    phase == SUCCEEDED || phase == FAILED
}

/// Probe results from the pod's status in the API. A restarted kubelet uses them until its own probes have results.
pub fn known_probe_results(pod: &Pod, state: &PodState) -> HashMap<String, ProbeResults> {
    let known = known_status(pod);
    // The node controller marks the pods of an unreachable node as not ready. Their probes then have to succeed again.
    let is_stale = !objects::pod::is_ready(pod) && known.container_statuses.iter().all(|container| container.ready);
    let success_if = |holds: bool| if holds { ProbeResult::Success } else { ProbeResult::Unknown };
    let of = |reported: &ContainerStatus| {
        let newest = state.newest(&reported.name)?;
        let is_same = newest.is_running() && container_id(newest) == reported.container_id;
        let results = ProbeResults {
            startup: success_if(reported.started()),
            readiness: success_if(reported.ready && !is_stale),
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
    let mut attempts = snapshot.attempts(&spec.name);
    let newest = attempts.next();
    let previous = attempts.find(|container| container.is_dead());
    let (state, last) = states(snapshot, spec, role, newest, previous);
    let is_started = newest.is_some_and(|c| is_up(snapshot, spec, c) && is_started(snapshot, spec, c));
    let is_ready = match (role, newest) {
        (Role::Ephemeral, _) => false,
        (Role::Init, _) if !is_sidecar(spec) => state.terminated.as_ref().is_some_and(|end| end.exit_code == 0),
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
        resources: newest.is_some().then(|| resources(snapshot, spec, newest)),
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

/// In a pod with a final phase, the status of a terminated container does not change when the container is removed.
fn status_of_removed_container(snapshot: &Snapshot, name: &str) -> Option<ContainerStatus> {
    if !is_terminal(snapshot.known_phase()) || snapshot.state.newest(name).is_some() {
        return None;
    }
    reported_statuses(snapshot.pod).find(|status| status.name == name && terminated_state(status).is_some()).cloned()
}

fn terminated_state(status: &ContainerStatus) -> Option<&ContainerStateTerminated> {
    status.state.as_ref()?.terminated.as_ref()
}

/// The state that Kubernetes reports if a container's exit was not observed.
fn unknown_termination(container_id: &str) -> ContainerState {
    let terminated = ContainerStateTerminated {
        exit_code: EXIT_CODE_KILLED,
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
    let is_passed = is_plain_init(snapshot.spec(), spec) && is_initialized(snapshot);
    if is_passed && newest.is_none_or(|newest| newest.is_unknown) {
        let completed = ContainerStateTerminated {
            reason: reason::COMPLETED.to_owned(),
            message: "The init container was removed from the runtime after the pod was initialized".to_owned(),
            ..Default::default()
        };
        return (ContainerState { terminated: Some(completed), ..Default::default() }, last);
    }
    let newest = match newest {
        Some(container) if is_up(snapshot, spec, container) => {
            let running = ContainerStateRunning { started_at: container.started_at.map(time) };
            return (ContainerState { running: Some(running), ..Default::default() }, last);
        }
        Some(container) if container.is_dead() => container,
        Some(_) | None => return (waiting(why_waiting(snapshot, spec)), last),
    };
    let ended = terminated(snapshot, newest);
    let may_restart = role != Role::Ephemeral && !is_finished(snapshot);
    let restarts = may_restart && !is_passed && snapshot.restarts(spec, newest);
    let (_, delay) = snapshot.backoff.next_attempt(newest);
    let is_shown = |failure: &&Failure| {
        !failure.reason.is_crash() || delay.is_zero() || snapshot.now < backoff_reported_at(failure, snapshot.backoff)
    };
    // An init container that completed in an earlier sandbox runs again, too.
    let is_due = restarts || (may_restart && role == Role::Init && !is_passed);
    if let Some(failure) = snapshot.failures.get(&spec.name).filter(|failure| is_due && is_shown(failure)) {
        return (waiting(waiting_reason(failure, spec, snapshot)), Some(ended));
    }
    // Back-off is reported until the next attempt runs, also while that is being created.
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
        failed if FailureReason::is_pull(failed) && !is_fresh => (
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
    if snapshot.history.contains(&container.id) {
        let id = container_id(container);
        let states = reported_statuses(snapshot.pod).flat_map(|status| [&status.state, &status.last_state]);
        match states.flatten().find(|state| state.terminated.as_ref().is_some_and(|end| end.container_id == id)) {
            Some(reported) => return reported.clone(),
            None if container.is_unknown => return unknown_termination(&id),
            None => {}
        }
    }
    let terminated = ContainerStateTerminated {
        exit_code: container.exit_code,
        signal: 0,
        reason: termination_reason(container).to_owned(),
        message: termination_message(snapshot, container),
        started_at: container.started_at.map(time),
        // Under Docker, a container that could not start has none.
        finished_at: Some(time(container.finished_at.unwrap_or(container.created_at))),
        container_id: container_id(container),
    };
    ContainerState { terminated: Some(terminated), ..Default::default() }
}

/// The runtime's error, followed by the container's own message.
fn termination_message(snapshot: &Snapshot, dead: &Container) -> String {
    let own = snapshot.messages.get(&dead.id).map_or("", String::as_str);
    let separator = if own.is_empty() || dead.error.is_empty() { "" } else { ": " };
    let mut message = format!("{}{separator}{own}", dead.error);
    let containers = objects::pod::containers(snapshot.pod).count() + snapshot.spec().ephemeral_containers.len();
    while message.len() > MESSAGES_BYTES_MAX / containers.max(1) {
        message.pop();
    }
    message
}

pub(super) fn container_id(container: &Container) -> String {
    format!("{}://{}", container.runtime, container.id)
}

fn probe_results(snapshot: &Snapshot, container: &Container) -> ProbeResults {
    snapshot.probes.get(&container.id).copied().unwrap_or_default()
}

/// The container runs, and its postStart hook has finished.
pub(super) fn is_up(snapshot: &Snapshot, spec: &ContainerSpec, container: &Container) -> bool {
    container.is_running() && !(has_post_start(spec) && snapshot.starting.contains(&spec.name))
}

pub fn has_post_start(spec: &ContainerSpec) -> bool {
    spec.lifecycle.as_ref().is_some_and(|lifecycle| lifecycle.post_start.is_some())
}

pub(super) fn is_started(snapshot: &Snapshot, spec: &ContainerSpec, container: &Container) -> bool {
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

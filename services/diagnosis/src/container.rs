//! Why a container does not run, or is not ready.

mod dependency;
mod environment;
mod files;
pub mod inference;
mod lookup;
pub mod past;
pub mod running;
mod serving;
pub mod subject;

use api_client::events::EventCause;
use objects::{
    pod::{container as container_named, containers, is_sidecar, spec, status},
    reason,
};
use proto::{
    Kind,
    k8s::core::v1::{Container, ContainerStatus, Pod},
};
use shell_command::command;

use self::subject::Subject;
use crate::{
    configuration, exit, image, mount, probe, remedies,
    report::ObjectRef,
    snapshot::Snapshot,
    steps::{Cause, Steps, quoted},
};

/// Reasons of a container that the runtime could not start.
const START_FAILED: [&str; 3] = [reason::CREATE_CONTAINER_ERROR, reason::RUN_CONTAINER_ERROR, reason::START_ERROR];
const POST_START_HOOK_ERROR: &str = "PostStartHookError";
/// No process starts with less memory.
const MEMORY_BYTES_MIN: i64 = 256 << 10;
/// How much longer than its last run a container must run before that failure no longer explains it.
const OUTLIVED_SECONDS: i64 = 30;

/// The first container that keeps the pod from being ready. Init containers run one after another, before the others.
pub fn explain(snapshot: &Snapshot, pod: &Pod, steps: &mut Steps) -> Option<Cause> {
    if let Some(cause) =
        containers(pod).find_map(|container| tiny_memory_limit(Subject { snapshot, pod, container }, steps))
    {
        return Some(cause);
    }
    let reported = status(pod);
    if reported.container_statuses.is_empty() && reported.init_container_statuses.is_empty() {
        return Some(mount::explain(snapshot, pod, "", steps));
    }
    let is_done = |one: &&ContainerStatus| {
        let spec = spec(pod).init_containers.iter().find(|spec| spec.name == one.name);
        let terminated = one.state.as_ref().and_then(|state| state.terminated.as_ref());
        match spec.is_some_and(is_sidecar) {
            true => one.started == Some(true),
            false => terminated.is_some_and(|terminated| terminated.exit_code == 0),
        }
    };
    if let Some(init) = reported.init_container_statuses.iter().find(|one| !is_done(one) && !restarts_for_another(one))
    {
        return of_status(snapshot, pod, init, steps);
    }
    let sidecars = reported.init_container_statuses.iter().filter(|one| one.started == Some(true));
    let mut unready: Vec<&ContainerStatus> = reported
        .container_statuses
        .iter()
        .chain(sidecars)
        .filter(|one| !one.ready && !restarts_for_another(one))
        .collect();
    unready.sort_by_key(|one| rank(one));
    unready.into_iter().find_map(|one| of_status(snapshot, pod, one, steps))
}

/// A limit such as `512m` or `512`, with which runtimes fail in obscure ways.
fn tiny_memory_limit(subject: Subject<'_>, steps: &mut Steps) -> Option<Cause> {
    let limit = subject.limit("memory").filter(|limit| limit.value() < MEMORY_BYTES_MIN)?.to_string();
    let meant = format!("{}Mi", limit.trim_end_matches(char::is_alphabetic));
    let unit = if limit.ends_with('m') {
        "the suffix m means thousandths of a byte"
    } else {
        "a number without a suffix means bytes"
    };
    steps.problem(
        ObjectRef::of(subject.pod),
        format!("container {:?} has a memory limit of {limit}", subject.container.name),
    );
    let arguments = command!("-c {} --limits=memory={}", subject.container.name, meant);
    let text = format!(
        "The memory limit of container {subject} is {limit}, which is too low for the container to start: {unit}. You probably meant {meant}."
    );
    Some(Cause::new(text).with([remedies::set(subject.pod, "Correct the unit", "resources", arguments)]))
}

/// One that has failed says more than one that is not ready, and that more than one that waits.
fn rank(status: &ContainerStatus) -> usize {
    let state = status.state.clone().unwrap_or_default();
    match state.waiting {
        Some(waiting) if is_creating(&waiting.reason) => 2,
        None if state.running.is_some() => 1,
        _ => 0,
    }
}

/// The container whose rule restarts all is in back-off, and is the cause.
fn restarts_for_another(status: &ContainerStatus) -> bool {
    let waiting = status.state.as_ref().and_then(|state| state.waiting.as_ref());
    waiting.is_some_and(|waiting| waiting.reason == reason::RESTARTING_ALL_CONTAINERS)
}

fn is_creating(reason: &str) -> bool {
    matches!(reason, "" | reason::CONTAINER_CREATING | reason::POD_INITIALIZING)
}

/// `None` for a container that has completed.
fn of_status(snapshot: &Snapshot, pod: &Pod, status: &ContainerStatus, steps: &mut Steps) -> Option<Cause> {
    let (name, object) = (&status.name, ObjectRef::of(pod));
    let state = status.state.clone().unwrap_or_default();
    let found = container_named(pod, name).cloned();
    let container = found.unwrap_or_else(|| Container { name: name.clone(), ..Default::default() });
    let last = status.last_state.as_ref().and_then(|last| last.terminated.as_ref());
    if let Some(terminated) = &state.terminated {
        return exit::explain(snapshot, pod, &container, terminated, status.restart_count, steps);
    }
    let subject = Subject { snapshot, pod, container: &container };
    let Some(waiting) = state.waiting else {
        let running = subject.running_seconds().unwrap_or_default();
        let repeating = last.filter(|last| running < exit::run_seconds(last) + OUTLIVED_SECONDS);
        if let Some(last) = repeating.filter(|last| exit::is_recent_failure(subject, last))
            && let Some(cause) = exit::explain(snapshot, pod, &container, last, status.restart_count, steps)
        {
            return Some(cause);
        }
        return Some(match spec(pod).init_containers.contains(&container) && !is_sidecar(&container) {
            true => running::unfinished(subject, steps),
            false => probe::explain(subject, status, steps),
        });
    };
    let (reason, message) = (waiting.reason.as_str(), waiting.message.as_str());
    match (reason, last) {
        (reason::CRASH_LOOP_BACK_OFF | POST_START_HOOK_ERROR, Some(last)) => {
            return exit::explain(snapshot, pod, &container, last, status.restart_count, steps);
        }
        (reason, Some(last)) if is_creating(reason) && message.is_empty() && exit::is_recent_failure(subject, last) => {
            return exit::explain(snapshot, pod, &container, last, status.restart_count, steps);
        }
        (reason, _) if is_creating(reason) => return Some(mount::explain(snapshot, pod, message, steps)),
        _ => steps.problem(object.clone(), format!("container {name:?} waits: {reason}")),
    }
    steps.evidence(message);
    if image::REASONS.contains(&reason) {
        let cause = image::explain(snapshot, pod, &container, reason, message);
        return Some(image::with_missing_secret(snapshot, pod, cause, steps));
    }
    if START_FAILED.contains(&reason) {
        return Some(exit::not_started(subject, message, steps));
    }
    if let Some(missing) = configuration::explain(snapshot, pod, steps) {
        return Some(missing);
    }
    let recorded = recorded_cause(snapshot, pod, message);
    if let Some(EventCause::MissingReference { kind, name }) = &recorded
        && let Some(corrected) = configuration::corrected(snapshot, pod, kind, name, steps)
    {
        return Some(corrected);
    }
    let cause = Cause::new(format!("Container {name:?} of {object} cannot start: {}.", quoted(message)));
    let field = |path: &str| remedies::field(pod, &format!("containers[{name}]{path}"));
    Some(match recorded == Some(EventCause::MayRunAsRoot) {
        true => cause.advise(format!("Set {} to a non-root user ID", field(".securityContext.runAsUser"))),
        false => cause.advise(format!("Correct {}", field(""))),
    })
}

/// The cause of the Event that repeats the message of a container's state. Others are about other containers, or earlier faults.
fn recorded_cause(snapshot: &Snapshot, pod: &Pod, message: &str) -> Option<EventCause> {
    let meta = pod.meta();
    let events = snapshot.events(Pod::KIND, &meta.namespace, &meta.name, &meta.uid);
    events.into_iter().filter(|event| !message.is_empty() && event.message.contains(message)).find_map(EventCause::of)
}

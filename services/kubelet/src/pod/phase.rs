//! How far a pod has come: its initialization, its phase and its outcome. Pure.

use objects::phase::pod::{FAILED, PENDING, RUNNING, SUCCEEDED};
use proto::k8s::core::v1::Container as ContainerSpec;

use super::{
    snapshot::{RestartPolicy, Snapshot, can_restart_all, is_sidecar, restart_policy, restarts_all_after},
    status::{is_started, is_terminal, is_up},
};
use crate::runtime::{Container, Sandbox};

/// The phase for the API. It becomes final only when no container runs or is being started.
pub fn reported_phase(snapshot: &Snapshot) -> &'static str {
    let is_quiet = snapshot.starting.is_empty() && !snapshot.state.containers.iter().any(Container::is_running);
    let has_run = |spec: &ContainerSpec| {
        snapshot.newest(&spec.name).is_some_and(|it| it.attempt > 0 || it.is_dead() || is_up(snapshot, spec, it))
    };
    match outcome(snapshot) {
        Some(outcome) if is_quiet || is_terminal(snapshot.known_phase()) => outcome,
        _ if is_initialized(snapshot) && snapshot.spec().containers.iter().all(has_run) => RUNNING,
        _ => PENDING,
    }
}

/// No container of the pod will be started any more. Some may still have to be stopped.
pub fn is_finished(snapshot: &Snapshot) -> bool {
    outcome(snapshot).is_some()
}

/// The final phase of a finished pod.
fn outcome(snapshot: &Snapshot) -> Option<&'static str> {
    match snapshot.known_phase() {
        SUCCEEDED => return Some(SUCCEEDED),
        FAILED => return Some(FAILED),
        _ if snapshot.rejection.is_some() || snapshot.is_past_deadline() => return Some(FAILED),
        _ => {}
    }
    let mains = &snapshot.spec().containers;
    let has_ended = |spec: &ContainerSpec| dead(snapshot, spec).is_some_and(|dead| is_over(snapshot, spec, dead));
    let has_succeeded = |spec: &ContainerSpec| dead(snapshot, spec).is_some_and(|dead| dead.exit_code == 0);
    // The spec of a pod that is known only from the runtime has no containers.
    let is_known = !mains.is_empty();
    if snapshot.is_deleted() || (is_known && mains.iter().all(has_ended)) || has_lost_only_sandbox(snapshot) {
        return Some(if is_known && mains.iter().all(has_succeeded) { SUCCEEDED } else { FAILED });
    }
    has_init_failed(snapshot).then_some(FAILED)
}

/// The newest attempt, if it is dead.
fn dead<'a>(snapshot: &Snapshot<'a>, spec: &ContainerSpec) -> Option<&'a Container> {
    snapshot.newest(&spec.name).filter(|newest| newest.is_dead())
}

/// Once a container has run, a `Never` pod gets a new sandbox only by a restart rule. See `computePodActions` in
/// <https://github.com/kubernetes/kubernetes/blob/v1.36.0/pkg/kubelet/kuberuntime/kuberuntime_manager.go>.
fn has_lost_only_sandbox(snapshot: &Snapshot) -> bool {
    let has_run = |spec: &ContainerSpec| snapshot.attempts(&spec.name).any(|it| it.is_running() || it.is_dead());
    let restarts_all =
        |spec: &ContainerSpec| dead(snapshot, spec).is_some_and(|dead| restarts_all_after(spec, dead.exit_code));
    restart_policy(snapshot.spec()) == RestartPolicy::Never
        && snapshot.state.live_sandbox().is_none()
        && objects::pod::containers(snapshot.pod).any(has_run)
        && !objects::pod::containers(snapshot.pod).any(restarts_all)
}

/// An init container has failed and is not restarted.
pub fn has_init_failed(snapshot: &Snapshot) -> bool {
    snapshot.spec().init_containers.iter().skip(init_position(snapshot)).any(|spec| {
        dead(snapshot, spec).is_some_and(|dead| snapshot.exit_code(spec, dead) != 0 && is_over(snapshot, spec, dead))
    })
}

/// How many init containers the current sandbox has passed. The latest container decides, so a sidecar that crashes after
/// its successor has started holds nothing back. Follows `computeInitContainerActions`.
pub fn init_position(snapshot: &Snapshot) -> usize {
    let inits = &snapshot.spec().init_containers;
    let is_reached =
        |spec: &ContainerSpec| snapshot.newest(&spec.name).is_some_and(|it| is_in_current_sandbox(snapshot, it));
    if snapshot.spec().containers.iter().any(is_reached) {
        return inits.len();
    }
    let latest = inits.iter().rposition(is_reached);
    latest.map_or(0, |index| index + usize::from(is_init_complete(snapshot, &inits[index])))
}

/// The main containers may start in the current sandbox.
pub fn is_initialized(snapshot: &Snapshot) -> bool {
    init_position(snapshot) == snapshot.spec().init_containers.len()
}

/// Whether an init container has completed in the current sandbox. A sidecar must have started instead.
pub fn is_init_complete(snapshot: &Snapshot, spec: &ContainerSpec) -> bool {
    let Some(newest) = snapshot.newest(&spec.name) else { return false };
    let is_done = match is_sidecar(spec) {
        true => is_up(snapshot, spec, newest) && is_started(snapshot, spec, newest),
        false => newest.is_dead() && snapshot.exit_code(spec, newest) == 0 && !snapshot.restarting.contains(&newest.id),
    };
    is_done && is_in_current_sandbox(snapshot, newest)
}

pub fn current_sandbox<'a>(snapshot: &Snapshot<'a>) -> Option<&'a Sandbox> {
    snapshot.state.live_sandbox().or(snapshot.state.sandboxes.first())
}

fn is_in_current_sandbox(snapshot: &Snapshot, container: &Container) -> bool {
    current_sandbox(snapshot).is_none_or(|sandbox| container.sandbox_id == sandbox.id)
}

/// Whether a dead container starts again neither by itself nor with all others.
pub fn is_over(snapshot: &Snapshot, spec: &ContainerSpec, dead: &Container) -> bool {
    !snapshot.restarts(spec, dead) && !restarts_with_all(snapshot, dead)
}

/// Whether the rule of a container that ended no later restarts the whole pod, or its new sandbox is there already. Follows
/// `getPhase` (KEP-5532).
pub fn restarts_with_all(snapshot: &Snapshot, dead: &Container) -> bool {
    let is_replaced = !is_in_current_sandbox(snapshot, dead);
    let is_cause = |spec: &ContainerSpec| {
        let ended = snapshot.newest(&spec.name).filter(|c| c.is_dead() && c.sandbox_id == dead.sandbox_id);
        ended.is_some_and(|ended| restarts_all_after(spec, ended.exit_code) && ended.finished_at <= dead.finished_at)
    };
    objects::pod::containers(snapshot.pod).any(|spec| can_restart_all(spec) && (is_replaced || is_cause(spec)))
}

//! Why a pod does not run, or is not ready.

use model::table::span;
use objects::{
    pod::{self, phase, spec, status},
    reason,
};
use proto::{
    Kind,
    k8s::core::v1::{ContainerStateTerminated, ContainerStatus, Node, Pod},
};

use crate::{
    container, deletion, eviction, exit, node,
    remedies::{self, argument},
    report::ObjectRef,
    scheduling,
    snapshot::Snapshot,
    steps::{Cause, Steps, quoted},
};

/// A container that failed this recently is worth a word, though it runs again.
const RECENT_SECONDS: i64 = 600;

pub fn explain(snapshot: &Snapshot, pod: &Pod, steps: &mut Steps) -> Option<Cause> {
    let object = ObjectRef::of(pod);
    if pod::is_deleting(pod) {
        return Some(deletion::of_pod(snapshot, pod, steps));
    }
    match pod::phase(pod) {
        phase::SUCCEEDED => {
            steps.ok(object, "has completed");
            return None;
        }
        phase::FAILED => return Some(failed(snapshot, pod, steps)),
        _ => {}
    }
    if !pod::is_scheduled(pod) {
        return scheduling::explain(snapshot, pod, steps);
    }
    // What a silent node last reported of its pods may be long past.
    let node = snapshot.get::<Node>("", &spec(pod).node_name).present();
    if let Some(node) = node.filter(|node| !node::is_ready(node)) {
        steps.problem(object, format!("is on {}, which is not ready", node.meta().name));
        return node::explain(snapshot, node, steps);
    }
    if !pod::is_ready(pod) {
        return container::explain(snapshot, pod, steps).or_else(|| Some(gates(pod, steps)));
    }
    recent_failure(snapshot, pod, steps).or_else(|| {
        steps.ok(object, "is ready");
        None
    })
}

/// The pod is ready again, after one of its containers has failed.
pub fn recent_failure(snapshot: &Snapshot, pod: &Pod, steps: &mut Steps) -> Option<Cause> {
    let last = |status: &ContainerStatus| status.last_state.as_ref()?.terminated.clone();
    let ended_at = |ended: &ContainerStateTerminated| ended.finished_at.as_ref().map_or(0, |time| time.seconds);
    let is_recent_failure = |ended: &ContainerStateTerminated| {
        (ended.exit_code != 0 || ended.reason == reason::OOM_KILLED) && snapshot.now - ended_at(ended) < RECENT_SECONDS
    };
    let statuses = status(pod).container_statuses.iter();
    let (status, ended) = statuses
        .filter_map(|one| Some((one, last(one)?)))
        .find(|(_, last)| is_recent_failure(last) && !ended_with_sandbox(pod, last))?;
    let container = pod::container(pod, &status.name)?;
    let ago = span((snapshot.now - ended_at(&ended)).max(0));
    steps.problem(ObjectRef::of(pod), format!("is ready; its container {:?} failed {ago} ago", status.name));
    exit::explain(snapshot, pod, container, &ended, status.restart_count, steps)
}

/// After a power cut or a restart of the runtime, the pod gets a new sandbox. Its programs were ended, and did not fail.
fn ended_with_sandbox(pod: &Pod, ended: &ContainerStateTerminated) -> bool {
    let sandbox =
        status(pod).conditions.iter().find(|it| it.r#type == objects::condition::POD_READY_TO_START_CONTAINERS);
    let since = sandbox.and_then(|condition| condition.last_transition_time.as_ref());
    let is_newer = since.zip(ended.finished_at.as_ref()).is_some_and(|(since, end)| since.seconds >= end.seconds);
    // SIGKILL, SIGTERM, and Docker's code for a container that it finds dead.
    is_newer && matches!(ended.exit_code, 137 | 143 | 255) && ended.reason != reason::OOM_KILLED
}

/// No container keeps the pod from being ready.
fn gates(pod: &Pod, steps: &mut Steps) -> Cause {
    let object = ObjectRef::of(pod);
    let conditions = &status(pod).conditions;
    let gates = spec(pod).readiness_gates.iter().map(|gate| gate.condition_type.as_str());
    let missing: Vec<&str> = gates.filter(|gate| !objects::condition::is_true(conditions, gate)).collect();
    let is_running = |status: &&ContainerStatus| status.state.as_ref().is_some_and(|state| state.running.is_some());
    let (all, running) = (spec(pod).containers.len(), status(pod).container_statuses.iter().filter(is_running).count());
    if running < all {
        steps.ok(object.clone(), format!("{running} of {all} containers are running; the others have completed"));
        return Cause::normal(format!("{object} is not ready because some of its containers have completed."));
    }
    if missing.is_empty() {
        steps.problem(object.clone(), "all its containers are ready");
        return Cause::normal(format!("{object} is about to become ready."));
    }
    let missing = missing.join(", ");
    steps.problem(object.clone(), format!("its containers are ready, but its readiness gate {missing} is not true"));
    Cause::new(format!("The containers of {object} are ready, but its readiness gate {missing} is not true."))
        .advise("Check the controller that sets this condition, such as a load balancer controller")
}

/// The pod has ended, and will not run again.
fn failed(snapshot: &Snapshot, pod: &Pod, steps: &mut Steps) -> Cause {
    let (object, reported) = (ObjectRef::of(pod), status(pod));
    let (reason, message) = (reported.reason.as_str(), quoted(&reported.message));
    let next = match objects::meta::controller_of(pod.meta()) {
        Some(_) => (
            "Delete the failed pod; its controller has created a replacement",
            format!("stay delete {}", argument(&object)),
        ),
        None => ("Recreate the pod", "stay replace --force -f FILE".to_owned()),
    };
    match reason {
        "" => {
            let mut ended =
                reported.init_container_statuses.iter().chain(&reported.container_statuses).filter_map(|one| {
                    let ended = one.state.as_ref()?.terminated.as_ref().filter(|ended| ended.exit_code != 0)?;
                    Some((pod::container(pod, &one.name)?, ended, one.restart_count))
                });
            let found = ended.next().and_then(|(container, ended, restarts)| {
                exit::explain(snapshot, pod, container, ended, restarts, steps)
            });
            found.unwrap_or_else(|| {
                steps.problem(object.clone(), "has failed");
                Cause::new(format!("{object} has failed, and its status does not say why.")).run(next.0, next.1)
            })
        }
        reason::EVICTED => {
            steps.problem(object.clone(), "was evicted from its node");
            steps.evidence(&reported.message);
            let cause = eviction::explain(snapshot, pod);
            let is_named = cause.remedies.iter().any(|remedy| remedy.command == next.1);
            if is_named { cause } else { cause.run(next.0, next.1) }
        }
        reason::DEADLINE_EXCEEDED => {
            steps.problem(object.clone(), "ran longer than its deadline");
            steps.evidence(&reported.message);
            Cause::new(format!("{object} was terminated because it ran longer than its activeDeadlineSeconds."))
                .advise(format!("Raise {}", remedies::field(pod, "activeDeadlineSeconds")))
        }
        _ => {
            steps.problem(object.clone(), format!("has failed: {reason}"));
            steps.evidence(&reported.message);
            let why = if message.is_empty() { reason } else { &message };
            Cause::new(format!("{} rejected {object}: {why}.", spec(pod).node_name)).run(next.0, next.1)
        }
    }
}

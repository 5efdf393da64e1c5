//! Why a pod does not run, or is not ready.

use model::table::span;
use objects::{
    pod::{self, phase, spec, status},
    reason,
};
use proto::{
    Kind,
    k8s::core::v1::{Node, Pod},
};
use shell_command::command;

use crate::{
    container::{self, running, subject::Subject},
    deletion, eviction, exit, node,
    remedies::{self, argument},
    replication,
    report::ObjectRef,
    scheduling,
    snapshot::Snapshot,
    steps::{Cause, Steps, quoted},
};

/// How much longer than its failed run a container must run to count as recovered.
const RECOVERED_SECONDS: i64 = 5;

pub fn explain(snapshot: &Snapshot, pod: &Pod, steps: &mut Steps) -> Option<Cause> {
    let object = ObjectRef::of(pod);
    if !pod::is_ready(pod)
        && !pod::is_terminal(pod)
        && let Some(cause) = replication::of_pod(snapshot, pod, volume_record::condition::WAITING, steps)
    {
        return Some(cause);
    }
    if pod::is_deleting(pod) {
        return Some(deletion::of_pod(snapshot, pod, steps));
    }
    match pod::phase(pod) {
        phase::SUCCEEDED if status(pod).reason != reason::EVICTED => {
            steps.ok(object, "has completed");
            return None;
        }
        phase::SUCCEEDED | phase::FAILED => return Some(failed(snapshot, pod, steps)),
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
        return container::explain(snapshot, pod, steps).or_else(|| Some(gates(snapshot, pod, steps)));
    }
    recent_failure(snapshot, pod, steps).or_else(|| running::explain(snapshot, pod, steps)).or_else(|| {
        steps.ok(object, "is ready");
        None
    })
}

/// The pod is ready again, after one of its containers has failed.
pub fn recent_failure(snapshot: &Snapshot, pod: &Pod, steps: &mut Steps) -> Option<Cause> {
    let mut statuses = status(pod).container_statuses.iter().chain(&status(pod).init_container_statuses);
    statuses.find_map(|status| {
        let (container, ended) = (pod::container(pod, &status.name)?, status.last_state.as_ref()?.terminated.as_ref()?);
        let has_finished = status.state.as_ref().is_some_and(|state| state.terminated.is_some());
        let subject = Subject { snapshot, pod, container };
        if has_finished || !exit::is_recent_failure(subject, ended) {
            return None;
        }
        // A crash that the container has got past must not hide a current problem.
        if subject.running_seconds() > Some(exit::run_seconds(ended) + RECOVERED_SECONDS)
            && let Some(current) = running::explain(snapshot, pod, steps)
        {
            return Some(current);
        }
        let ago = span((snapshot.now - ended.finished_at.as_ref()?.seconds).max(0));
        steps.problem(ObjectRef::of(pod), format!("is ready; its container {:?} failed {ago} ago", status.name));
        exit::explain(snapshot, pod, container, ended, status.restart_count, steps)
    })
}

/// No container keeps the pod from being ready.
fn gates(snapshot: &Snapshot, pod: &Pod, steps: &mut Steps) -> Cause {
    let object = ObjectRef::of(pod);
    let conditions = &status(pod).conditions;
    let gates = spec(pod).readiness_gates.iter().map(|gate| gate.condition_type.as_str());
    let missing: Vec<&str> = gates.filter(|gate| !objects::condition::is_true(conditions, gate)).collect();
    let all = spec(pod).containers.iter().map(|container| Subject { snapshot, pod, container });
    let (left, done): (Vec<_>, Vec<_>) = all.partition(|subject| subject.running_seconds().is_some());
    if let Some(done) = done.first() {
        let (count, all) = (left.len(), spec(pod).containers.len());
        steps.problem(object.clone(), format!("{count} of {all} containers are running; the others have completed"));
        let Some(left) = left.first() else { return Cause::normal(format!("{object} is about to complete.")) };
        let text = format!(
            "Container {done} has completed, but the pod cannot finish because container {:?} is still running.",
            left.container.name
        );
        return Cause { is_normal: !running::never_exits(*left), ..Cause::new(text) }
            .advise("If the running container is a sidecar, move it to initContainers with restartPolicy: Always");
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
            command!("stay delete {}", argument(&object)),
        ),
        None => ("Recreate the pod", command!("stay replace --force -f FILE")),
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
            let is_named = cause.remedies.iter().any(|remedy| remedy.command() == next.1.to_string());
            if is_named { cause } else { cause.run(next.0, next.1) }
        }
        reason::DEADLINE_EXCEEDED => {
            steps.problem(object.clone(), "exceeded its deadline");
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

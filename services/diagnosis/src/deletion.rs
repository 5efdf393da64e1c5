//! Why a pod that was deleted does not end.

use model::table::span;
use objects::pod::spec;
use proto::{
    Kind,
    k8s::core::v1::{Node, Pod},
};
use shell_command::command;

use crate::{
    finalizer, node,
    remedies::argument,
    report::ObjectRef,
    snapshot::{Found, Snapshot, last_seen},
    steps::{Cause, Steps, quoted},
};

/// The kubelet needs a moment to stop containers and to report it.
const SLACK_SECONDS: i64 = 15;

pub fn of_pod(snapshot: &Snapshot, pod: &Pod, steps: &mut Steps) -> Cause {
    let (object, meta) = (ObjectRef::of(pod), pod.meta());
    if !meta.finalizers.is_empty() {
        return finalizer::explain(snapshot, &object, meta, steps);
    }
    // The time at which its containers are killed.
    let ends_at = meta.deletion_timestamp.as_ref().map_or(snapshot.now, |time| time.seconds);
    if snapshot.now < ends_at + SLACK_SECONDS {
        let left = span((ends_at - snapshot.now).max(0));
        steps.problem(object.clone(), format!("is terminating; its containers will be killed in {left}"));
        return Cause::normal(format!("{object} is terminating: its grace period ends in {left}."));
    }
    let name = &spec(pod).node_name;
    if name.is_empty() {
        steps.problem(object.clone(), "was deleted before it was scheduled");
        return Cause::normal(format!("{object} is about to be removed."));
    }
    let late = span(snapshot.now - ends_at);
    steps.problem(object.clone(), format!("should have terminated {late} ago"));
    let force = command!("stay delete {} --force --grace-period=0", argument(&object));
    match snapshot.get::<Node>("", name) {
        Found::Absent => Cause::new(format!("{object} still exists because its node, {name}, has left the cluster."))
            .run("Force-delete the pod", force),
        Found::Present(found) if !node::is_ready(found) => {
            let cause = node::explain(snapshot, found, steps).unwrap_or_default();
            cause
                .after(format!(
                    "{object} still exists because node {name} cannot confirm that its containers have stopped."
                ))
                .run("If you are sure that the machine is off, force-delete the pod", force)
        }
        _ => {
            let deleted_at = ends_at - meta.deletion_grace_period_seconds.unwrap_or_default();
            let warning = snapshot.warning(pod, &[]).filter(|event| last_seen(event) >= deleted_at);
            warning.iter().for_each(|event| steps.evidence(&event.message));
            let why = warning.map_or_else(String::new, |event| format!(": {}", quoted(&event.message)));
            Cause::new(format!("{name} has not stopped the containers of {object}{why}."))
                .run("On the node, read the kubelet's log", "journalctl -u forestay-* -n 50")
                .run("If you are sure that the containers have stopped, force-delete the pod", force)
        }
    }
}

//! Why the kubelet has evicted a pod: its node was short of something, or it was over a limit of its own.

use api_client::events::EventCause;
use objects::{
    condition::{self, is_true},
    pod::{spec, status},
    reason,
    resources::pod_limits,
};
use proto::k8s::core::v1::Pod;
use shell_command::command;

use crate::{
    remedies,
    report::ObjectRef,
    snapshot::Snapshot,
    steps::{Cause, quoted},
};

const STORAGE: &str = "ephemeral-storage";
/// What a node can be short of, and its name in a sentence.
const RESOURCES: [(&str, &str); 4] =
    [("memory", "memory"), (STORAGE, "disk space"), ("pids", "process IDs"), ("inodes", "inodes")];

pub fn explain(snapshot: &Snapshot, pod: &Pod) -> Cause {
    let (object, node, reported) = (ObjectRef::of(pod), &spec(pod).node_name, status(pod));
    let cause = Cause::new(format!("{object} was evicted: {}.", quoted(&reported.message)));
    match snapshot.warning(pod, &[reason::EVICTED]).and_then(EventCause::of) {
        Some(EventCause::NodeShortOf(resource)) => shortage(pod, &resource).unwrap_or(cause),
        Some(EventCause::NodeConditions(conditions)) => {
            let conditions = conditions.join(", ");
            Cause::new(format!("{node} rejected {object} because the node has the condition {conditions}."))
                .run("Check whether the condition persists", command!("stay why node/{}", node))
        }
        Some(EventCause::VolumeOverLimit(volume)) => {
            let field = remedies::field(pod, &format!("volumes[{volume}].emptyDir.sizeLimit"));
            cause.advise(format!("Raise {field}, or write less data"))
        }
        _ if is_true(&reported.conditions, condition::DISRUPTION_TARGET) => cause,
        _ if pod_limits(pod).get(STORAGE).is_zero() => cause,
        _ => cause.with([remedies::set(pod, "Raise the limit", "resources", "--limits=ephemeral-storage=AMOUNT")]),
    }
}

fn shortage(pod: &Pod, resource: &str) -> Option<Cause> {
    let (_, what) = RESOURCES.into_iter().find(|(name, _)| *name == resource)?;
    let (object, node) = (ObjectRef::of(pod), &spec(pod).node_name);
    let request = remedies::set(
        pod,
        "Set resource requests that match the pod's usage",
        "resources",
        command!("--requests={}=AMOUNT", resource),
    );
    let request = matches!(resource, "memory" | STORAGE).then_some(request);
    Some(Cause::new(format!("{object} was evicted because {node} was low on {what}.")).with(request))
}

//! Why the kubelet has evicted a pod: its node was short of something, or it was over a limit of its own.

use objects::{
    condition::{self, is_true},
    pod::{spec, status},
    resources::pod_limits,
};
use proto::k8s::core::v1::Pod;

use crate::{
    mentions::{mentions, quotes, words},
    remedies,
    report::ObjectRef,
    steps::{Cause, quoted},
};

const STORAGE: &str = "ephemeral-storage";
/// What a node can be short of, and its name in a sentence.
const RESOURCES: [(&str, &str); 4] =
    [("memory", "memory"), (STORAGE, "disk space"), ("pids", "process ids"), ("inodes", "inodes")];
const PRESSURES: [&str; 3] = [condition::MEMORY_PRESSURE, condition::DISK_PRESSURE, condition::PID_PRESSURE];

pub fn explain(pod: &Pod) -> Cause {
    let (object, node, message) = (ObjectRef::of(pod), &spec(pod).node_name, &status(pod).message);
    let cause = Cause::new(format!("{object} was evicted: {}.", quoted(message)));
    if is_true(&status(pod).conditions, condition::DISRUPTION_TARGET) {
        return shortage(pod, message).unwrap_or(cause);
    }
    let pressures: Vec<&str> = PRESSURES.into_iter().filter(|pressure| mentions(message, pressure)).collect();
    if !pressures.is_empty() {
        let pressures = pressures.join(", ");
        return Cause::new(format!("{node} did not accept {object}, because it has the condition {pressures}."))
            .run("See whether it still has it", format!("stay why node/{node}"));
    }
    if let Some(volume) = spec(pod).volumes.iter().find(|volume| quotes(message, &volume.name)) {
        let field = remedies::field(pod, &format!("volumes[{}].emptyDir.sizeLimit", volume.name));
        return cause.advise(format!("Raise {field}, or write less"));
    }
    if pod_limits(pod).get(STORAGE).is_zero() {
        return cause;
    }
    cause.with([remedies::set(pod, "Raise the limit", "resources", "--limits=ephemeral-storage=AMOUNT")])
}

/// The node was short of the first resource that the message names.
fn shortage(pod: &Pod, message: &str) -> Option<Cause> {
    let (resource, what) =
        words(message).find_map(|word| RESOURCES.into_iter().find(|(name, _)| mentions(word, name)))?;
    let (object, node) = (ObjectRef::of(pod), &spec(pod).node_name);
    let request = remedies::set(pod, "Request what it uses", "resources", &format!("--requests={resource}=AMOUNT"));
    let request = matches!(resource, "memory" | STORAGE).then_some(request);
    Some(Cause::new(format!("{object} was evicted because {node} was short of {what}.")).with(request))
}

//! PodResizeValidator admission: a pod is not resized beyond what its node can ever give.

use model::resources::{Resources, pod_requests};
use proto::{
    Kind,
    k8s::core::v1::{Node, Pod},
};

/// Why a node cannot resize a pod.
pub(crate) struct Refusal {
    /// The type of the cause in the answer.
    pub reason: &'static str,
    pub message: String,
}

/// # Errors
/// If the node cannot resize pods, or is smaller than this one.
pub(crate) fn validate(pod: &Pod, node: &Node) -> Result<(), Refusal> {
    let meta = node.meta();
    if let Some(os) = meta.labels.get("kubernetes.io/os").filter(|os| *os != "linux") {
        let message = format!("pod resize is only supported on linux nodes, node {:?} is {os:?}", meta.name);
        return Err(Refusal { reason: "UnsupportedPlatform", message });
    }
    let allocatable = node.status.as_ref().map(|status| Resources::of(&status.allocatable)).unwrap_or_default();
    let requests = pod_requests(pod);
    let lacking = ["cpu", "memory"].into_iter().filter(|name| requests.get(name) > allocatable.get(name)).map(|name| {
        let amounts = [requests.get(name), allocatable.get(name)];
        let [requested, allocatable] = amounts.map(|it| if name == "cpu" { it.milli_value() } else { it.value() });
        format!("{name}, requested: {requested}, allocatable: {allocatable}")
    });
    let lacking: Vec<String> = lacking.collect();
    if lacking.is_empty() {
        return Ok(());
    }
    let message = format!("node didn't have enough allocatable resources: {}", lacking.join("; "));
    Err(Refusal { reason: "NodeCapacity", message })
}

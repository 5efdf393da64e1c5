//! PodResizeValidator admission: a pod is not resized beyond what its node can ever give.

use apiserver_kinds::AnyObject;
use apiserver_request::status_error::{Result, StatusError};
use apiserver_storage::keys;
use objects::{
    label,
    resources::{Resources, pod_requests},
};
use prost::Message;
use proto::{
    Resource,
    codec::schema,
    k8s::{
        core::v1::{Node, Pod, ResourceRequirements},
        meta::v1::StatusCause,
    },
};

use crate::rule::Attempt;

pub(super) async fn validate(attempt: &Attempt<'_>, object: &dyn AnyObject) -> Result<()> {
    let (Some(pod), Some(old)) = (object.as_kind::<Pod>(), attempt.old_as::<Pod>()) else { return Ok(()) };
    let name = &objects::pod::spec(pod).node_name;
    if name.is_empty() || !is_resized(pod, old) {
        return Ok(());
    }
    let nodes = schema().resource(Node::GROUP, Node::PLURAL).ok_or_else(StatusError::unknown_resource)?;
    let entry = attempt.cluster.objects.get(&keys::object(nodes, "", name)).await?;
    let entry = entry.ok_or_else(|| attempt.forbid(pod, &format!("node {name:?} not found")))?;
    let node = Node::decode(entry.raw).map_err(StatusError::internal)?;
    check(pod, &node).map_err(|refusal| {
        let cause = StatusCause { reason: refusal.reason.to_owned(), ..StatusCause::default() };
        attempt.forbid(pod, &refusal.message).with_causes(vec![cause])
    })
}

/// Why a node cannot resize a pod.
struct Unresizable {
    /// The type of the cause in the answer.
    pub reason: &'static str,
    pub message: String,
}

/// # Errors
/// If the node cannot resize pods, or is smaller than this one.
fn check(pod: &Pod, node: &Node) -> Result<(), Unresizable> {
    let meta = node.meta();
    if let Some(os) = meta.labels.get(label::OS).filter(|os| *os != "linux") {
        let message = format!("pod resize is only supported on linux nodes, node {:?} is {os:?}", meta.name);
        return Err(Unresizable { reason: "UnsupportedPlatform", message });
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
    Err(Unresizable { reason: "NodeCapacity", message })
}

/// Whether the containers of a pod, or the pod itself, have other requests or limits than before.
pub(crate) fn is_resized(new: &Pod, old: &Pod) -> bool {
    let mut containers = objects::pod::containers(new).zip(objects::pod::containers(old));
    containers.any(|(new, old)| differ(new.resources.as_ref(), old.resources.as_ref()))
        || differ(objects::pod::spec(new).resources.as_ref(), objects::pod::spec(old).resources.as_ref())
}

/// Compares amounts, not their notation. Absent requirements equal empty ones.
fn differ(new: Option<&ResourceRequirements>, old: Option<&ResourceRequirements>) -> bool {
    let amounts = |it: &ResourceRequirements| (Resources::of(&it.requests), Resources::of(&it.limits));
    new != old && new.map(amounts).unwrap_or_default() != old.map(amounts).unwrap_or_default()
}

//! The node authorizer: a kubelet reads what its own pods use, and writes its own objects.
//!
//! What depends on the content of a request's object is up to the admission rule NodeRestriction.

mod bound_pod;
mod graph;
mod references;

use std::sync::LazyLock;

use objects::{rbac, volume::local};
use proto::k8s::rbac::v1::PolicyRule;

pub(crate) use self::graph::{NodeGraph, PodName};
pub use self::references::{UsedKind, of_pod};
use crate::{
    attributes::{Attributes, Decision},
    rbac::node_rules,
};

/// The namespace of the nodes' heartbeat leases.
const NODE_LEASES: &str = "kube-node-lease";

/// The rules for resources of which a node may see all objects.
static RULES: LazyLock<Vec<PolicyRule>> = LazyLock::new(node_rules);

/// Decides a request of a node.
///
/// # Errors
/// Why the node has no right to it by being this node. May be empty; RBAC roles may still allow it.
pub(crate) fn authorize(graph: &NodeGraph, node: &str, request: &Attributes<'_>) -> Result<Decision, String> {
    match (request.group, request.resource) {
        ("", "secrets") => read_used(graph, node, UsedKind::Secret, request),
        ("", "configmaps") => read_used(graph, node, UsedKind::ConfigMap, request),
        ("", "persistentvolumeclaims") => claim(graph, node, request),
        ("", "persistentvolumes") => volume(graph, node, request),
        ("", "serviceaccounts") => service_account(graph, node, request),
        ("resource.k8s.io", "resourceclaims") => {
            get_only(request)?;
            related(node, graph.uses(node, UsedKind::ResourceClaim, request.namespace, request.name))
        }
        ("storage.k8s.io", "volumeattachments") => {
            get_only(request)?;
            related(node, graph.is_of_node(node, request.resource, request.name))
        }
        ("coordination.k8s.io", "leases") => lease(node, request),
        ("storage.k8s.io", "csinodes") => csi_node(node, request),
        ("resource.k8s.io", "resourceslices") => resource_slice(graph, node, request),
        ("certificates.k8s.io", "podcertificaterequests") => certificate_request(graph, node, request),
        ("", "nodes") => own_node(node, request),
        ("", "pods") => own_pods(graph, node, request),
        _ if RULES.iter().any(|rule| rbac::allows(rule, &request.as_rule_request())) => Ok(Decision::Allow),
        _ => Err(String::new()),
    }
}

fn refuse<T>(why: &str) -> Result<T, String> {
    Err(why.to_owned())
}

fn related(node: &str, is_related: bool) -> Result<Decision, String> {
    if is_related {
        return Ok(Decision::Allow);
    }
    Err(format!("no relationship found between node '{node}' and this object"))
}

/// # Errors
/// Unless the request reads one object.
fn get_only(request: &Attributes<'_>) -> Result<(), String> {
    match request {
        Attributes { verb: "get", subresource: "", name, .. } if !name.is_empty() => Ok(()),
        Attributes { verb: "get", subresource: "", .. } => refuse("No Object name found"),
        Attributes { verb: "get", .. } => refuse("cannot get subresource"),
        _ => refuse("can only get individual resources of this type"),
    }
}

/// Secrets and ConfigMaps are read and watched one by one.
fn read_used(graph: &NodeGraph, node: &str, kind: UsedKind, request: &Attributes<'_>) -> Result<Decision, String> {
    match request {
        _ if !request.reads() => refuse("can only read resources of this type"),
        _ if !request.subresource.is_empty() => refuse("cannot read subresource"),
        _ if request.namespace.is_empty() => refuse("can only read namespaced object of this type"),
        _ if request.name.is_empty() => refuse("No Object name found"),
        _ => related(node, graph.uses(node, kind, request.namespace, request.name)),
    }
}

fn claim(graph: &NodeGraph, node: &str, request: &Attributes<'_>) -> Result<Decision, String> {
    if request.subresource != "status" {
        get_only(request)?;
    } else if !matches!(request.verb, "update" | "patch") {
        return refuse("can only get/update/patch this type");
    }
    related(node, graph.uses(node, UsedKind::PersistentVolumeClaim, request.namespace, request.name))
}

fn volume(graph: &NodeGraph, node: &str, request: &Attributes<'_>) -> Result<Decision, String> {
    // A kubelet makes and deletes the folders of the volumes that are labelled with its node.
    if matches!(request.verb, "list" | "watch")
        && (request.selects_label(local::NODE, node) || request.selects_label(local::PEER, node))
    {
        return Ok(Decision::Allow);
    }
    // It reports that such a folder exists or is deleted. NodeRestriction compares the volumes.
    if (request.verb, request.subresource) == ("update", "") && !request.name.is_empty() {
        return related(node, graph.may_keep_folder(node, request.name));
    }
    get_only(request)?;
    related(node, graph.mounts(node, request.name))
}

fn service_account(graph: &NodeGraph, node: &str, request: &Attributes<'_>) -> Result<Decision, String> {
    match (request.verb, request.subresource) {
        ("get", "") => {}
        ("create", "token") if !request.name.is_empty() => {}
        ("create", "token") => return refuse("can only create tokens for individual service accounts"),
        _ => return refuse("can only create token subresource of serviceaccount"),
    }
    related(node, graph.uses(node, UsedKind::ServiceAccount, request.namespace, request.name))
}

fn lease(node: &str, request: &Attributes<'_>) -> Result<Decision, String> {
    match request.verb {
        "get" | "create" | "update" | "patch" | "delete" => {}
        _ => return refuse("can only get, create, update, patch, or delete a node lease"),
    }
    if request.namespace != NODE_LEASES {
        return Err(format!("can only access leases in the {NODE_LEASES:?} system namespace"));
    }
    if request.verb != "create" && request.name != node {
        return refuse("can only access node lease with the same name as the requesting node");
    }
    Ok(Decision::Allow)
}

fn csi_node(node: &str, request: &Attributes<'_>) -> Result<Decision, String> {
    match request.verb {
        "get" | "create" | "update" | "patch" | "delete" => {}
        _ => return refuse("can only get, create, update, patch, or delete a CSINode"),
    }
    if !request.subresource.is_empty() {
        return refuse("cannot authorize CSINode subresources");
    }
    if request.verb != "create" && request.name != node {
        return refuse("can only access CSINode with the same name as the requesting node");
    }
    Ok(Decision::Allow)
}

fn resource_slice(graph: &NodeGraph, node: &str, request: &Attributes<'_>) -> Result<Decision, String> {
    if !request.subresource.is_empty() {
        return refuse("cannot authorize ResourceSlice subresources");
    }
    match request.verb {
        "create" => Ok(Decision::Allow),
        "get" | "update" | "patch" | "delete" => related(node, graph.is_of_node(node, request.resource, request.name)),
        "list" | "watch" | "deletecollection" if request.selects_field("spec.nodeName", node) => Ok(Decision::Allow),
        "list" | "watch" | "deletecollection" => {
            refuse("can only list/watch/deletecollection resourceslices with nodeName field selector")
        }
        _ => refuse(
            "only the following verbs are allowed for a ResourceSlice: get, watch, list, create, update, patch, \
             delete, deletecollection",
        ),
    }
}

fn certificate_request(graph: &NodeGraph, node: &str, request: &Attributes<'_>) -> Result<Decision, String> {
    if !request.subresource.is_empty() {
        return refuse("nodes may not access the status subresource of PodCertificateRequests");
    }
    match request.verb {
        // NodeRestriction compares node, pod and service account.
        "create" => Ok(Decision::Allow),
        "get" => {
            let name = format!("{}/{}", request.namespace, request.name);
            related(node, graph.is_of_node(node, request.resource, &name))
        }
        "list" | "watch" if request.selects_field("spec.nodeName", node) => Ok(Decision::Allow),
        "list" | "watch" => refuse("can only list/watch podcertificaterequests with nodeName field selector"),
        verb => Err(format!("nodes may not {verb} podcertificaterequests")),
    }
}

fn own_node(node: &str, request: &Attributes<'_>) -> Result<Decision, String> {
    match (request.verb, request.subresource) {
        // NodeRestriction compares the name of a new Node.
        ("create", "") => Ok(Decision::Allow),
        ("get" | "list" | "watch" | "update" | "patch", "") if request.name == node => Ok(Decision::Allow),
        ("update" | "patch", "status") if request.name == node => Ok(Decision::Allow),
        ("get" | "list" | "watch", "") if request.name.is_empty() => {
            Err(format!("node '{node}' cannot read all nodes, only its own Node object"))
        }
        ("get" | "list" | "watch", "") => {
            Err(format!("node '{node}' cannot read '{}', only its own Node object", request.name))
        }
        ("update" | "patch", "" | "status") => {
            Err(format!("node {node:?} is not allowed to modify node {:?}", request.name))
        }
        _ => Err(String::new()),
    }
}

fn own_pods(graph: &NodeGraph, node: &str, request: &Attributes<'_>) -> Result<Decision, String> {
    // The pod itself tells better than the graph, which may be behind, whether it is on this node.
    let on_node = || Ok(Decision::AllowOnNode(node.to_owned()));
    match (request.verb, request.subresource) {
        ("list" | "watch", "") if request.selects_field("spec.nodeName", node) => Ok(Decision::Allow),
        ("list" | "watch", "") if !request.name.is_empty() => {
            related(node, graph.runs(node, request.namespace, request.name))
        }
        ("list" | "watch", "") => refuse("can only list/watch pods with spec.nodeName field selector"),
        // NodeRestriction lets a node create mirror pods alone.
        ("create", "") => Ok(Decision::Allow),
        ("get" | "delete", "") | ("update" | "patch", "status") => on_node(),
        ("create", "eviction") if graph.runs(node, request.namespace, request.name) => Ok(Decision::Allow),
        ("create", "eviction") => Err(format!("node {node} can only evict pods with spec.nodeName set to itself")),
        _ => Err(String::new()),
    }
}

#[cfg(test)]
mod tests;

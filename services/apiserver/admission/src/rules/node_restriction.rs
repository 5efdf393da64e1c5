//! NodeRestriction: what the content of a node's writes may say. A kubelet speaks for its own Node and pods alone, and
//! cannot draw other workloads or secrets to itself.
//!
//! Which objects it may write at all is up to the node authorizer, `auth/node`, and which tokens it gets to
//! `handlers/token_request.rs`.

use apiserver_auth::node;
use apiserver_kinds::{AnyObject, replacement};
use apiserver_request::{
    RequestContext, Target,
    status_error::{Result, StatusError},
    user::node_of,
};
use apiserver_storage::{Objects, keys};
use objects::{annotation::CONFIG_MIRROR, label, signer};
use process_runtime::tls::CertificateRequest;
use proto::{
    Resource,
    codec::{ResourceInfo, schema},
    k8s::{
        certificates::v1::{CertificateSigningRequest, PodCertificateRequest},
        core::v1::{Node, PersistentVolume, PersistentVolumeClaim, Pod},
        meta::v1::{ObjectMeta, OwnerReference},
        resource::v1::ResourceSlice,
    },
};

use super::{node_certificates, storage};
use crate::rule::Attempt;

/// Signers of certificates for nodes.
const NODE_SIGNERS: &[&str] = &[signer::KUBELET_CLIENT, signer::KUBELET_SERVING];

pub(super) fn applies(attempt: &Attempt<'_>, _: &dyn AnyObject) -> bool {
    node_of(attempt.state).is_some()
}

pub(super) async fn validate(attempt: &Attempt<'_>, object: &dyn AnyObject) -> Result<()> {
    match attempt.old {
        None => validate_create(&attempt.cluster.objects, attempt.state, object, attempt.target.resource).await,
        Some(old) => validate_update(attempt.state, &attempt.target, object, old),
    }
}

/// # Errors
/// 403 if a node may not create this object.
async fn validate_create(
    objects: &Objects,
    context: &RequestContext,
    object: &dyn AnyObject,
    resource: &ResourceInfo,
) -> Result<()> {
    let Some(node) = node_of(context) else { return Ok(()) };
    let forbid = |why: String| StatusError::forbidden(resource, &object.meta().name, &why);
    if let Some(pod) = object.as_kind::<Pod>() {
        let owner = check_mirror_pod(node, pod).map_err(forbid)?;
        let uid = uid_of_node(objects, node).await?;
        if owner.uid != uid {
            return Err(forbid(format!("node {node} UID mismatch: expected {} got {uid}", owner.uid)));
        }
        return Ok(());
    }
    if let Some(request) = object.as_kind::<PodCertificateRequest>() {
        return Box::pin(node_certificates::validate(objects, node, request, resource)).await;
    }
    check_create(node, object, resource).map_err(forbid)
}

/// The rules for everything but pods and their certificates.
fn check_create(node: &str, object: &dyn AnyObject, resource: &ResourceInfo) -> Result<(), String> {
    let name = &object.meta().name;
    if let Some(created) = object.as_kind::<Node>() {
        if name != node {
            return Err(format!("node {node:?} is not allowed to modify node {name:?}"));
        }
        if created.spec.as_ref().is_some_and(|spec| spec.config_source.is_some()) {
            return Err(format!("node {node:?} is not allowed to create pods with a non-nil configSource"));
        }
        let labels = forbidden_labels(created.meta(), &ObjectMeta::default());
        if !labels.is_empty() {
            return Err(format!("node {node:?} is not allowed to set the following labels: {labels}"));
        }
    }
    if let Some(slice) = object.as_kind::<ResourceSlice>() {
        let of_node = slice.spec.as_ref().and_then(|spec| spec.node_name.as_deref());
        if of_node != Some(node) {
            return Err("can only create ResourceSlice with the same NodeName as the requesting node".to_owned());
        }
    }
    if let Some(request) = object.as_kind::<CertificateSigningRequest>() {
        let spec = request.spec.clone().unwrap_or_default();
        let own = format!("system:node:{node}");
        if NODE_SIGNERS.contains(&spec.signer_name.as_str())
            && !CertificateRequest::parse(&spec.request).is_ok_and(|request| request.user() == Some(own.as_str()))
        {
            return Err(format!("can only create a node CSR with CN={own}"));
        }
    }
    match (resource.resource.group.as_str(), resource.resource.plural.as_str()) {
        ("coordination.k8s.io", "leases") if name != node => {
            Err("can only access node lease with the same name as the requesting node".to_owned())
        }
        ("storage.k8s.io", "csinodes") if name != node => {
            Err("can only access CSINode with the same name as the requesting node".to_owned())
        }
        _ => Ok(()),
    }
}

/// A node creates pods only to show those that it runs from manifests of its own. Returns the reference to the node.
fn check_mirror_pod<'a>(node: &str, pod: &'a Pod) -> Result<&'a OwnerReference, String> {
    let meta = pod.meta();
    if !meta.annotations.contains_key(CONFIG_MIRROR) {
        return Err(format!(
            "pod does not have {CONFIG_MIRROR:?} annotation, node {node:?} can only create mirror pods"
        ));
    }
    if objects::pod::spec(pod).node_name != node {
        return Err(format!("node {node:?} can only create pods with spec.nodeName set to itself"));
    }
    let own = match meta.owner_references.as_slice() {
        [own] if own.api_version == "v1" && own.kind == "Node" && own.name == node => own,
        [] | [_] => {
            return Err(format!("node {node:?} can only create pods with an owner reference set to itself"));
        }
        _ => return Err(format!("node {node:?} can only create pods with a single owner reference set to itself")),
    };
    if own.controller != Some(true) {
        return Err(format!("node {node:?} can only create pods with a controller owner reference set to itself"));
    }
    if own.block_owner_deletion == Some(true) {
        return Err(format!("node {node:?} must not set blockOwnerDeletion on an owner reference"));
    }
    match node::of_pod(pod).first() {
        Some(used) => Err(format!("node {node:?} can not create pods that reference {}", used.kind.plural())),
        None => Ok(own),
    }
}

async fn uid_of_node(objects: &Objects, node: &str) -> Result<String> {
    let nodes = schema().resource(Node::GROUP, Node::PLURAL).ok_or_else(StatusError::unknown_resource)?;
    let entry = objects.get(&keys::object(nodes, "", node)).await?;
    let entry = entry.ok_or_else(|| StatusError::not_found(nodes, node))?;
    Ok(proto::envelope::metadata(&entry.raw).map_err(StatusError::internal)?.uid)
}

/// A status update may carry a stale spec, since the spec is not written then.
///
/// # Errors
/// 403 if a node changes what others decide about its Node, its pods or their volumes.
fn validate_update(
    context: &RequestContext,
    target: &Target<'_>,
    new: &dyn AnyObject,
    old: &dyn AnyObject,
) -> Result<()> {
    let Some(node) = node_of(context) else { return Ok(()) };
    if replacement::is_outdated(new.meta(), old.meta()) {
        // The writer learns that it has to read the object again, not what is wrong with its change.
        return Ok(());
    }
    let checked = if let (Some(new), Some(old)) = (new.as_kind::<Node>(), old.as_kind::<Node>()) {
        check_node(node, target.subresource, new, old)
    } else if let (Some(new), Some(old)) = (new.as_kind::<Pod>(), old.as_kind::<Pod>()) {
        check_pod(node, new, old)
    } else if let (Some(new), Some(old)) = (new.as_kind::<PersistentVolumeClaim>(), old.as_kind()) {
        check_claim(node, new, old)
    } else if let (Some(new), Some(old)) = (new.as_kind::<PersistentVolume>(), old.as_kind::<PersistentVolume>())
        && !storage::reports_folder(new, old, node)
    {
        Err(format!("node {node:?} may only report whether the directories of its own volumes exist"))
    } else if old.as_kind::<PodCertificateRequest>().is_some() {
        Err("unexpected operation UPDATE".to_owned())
    } else {
        Ok(())
    };
    checked.map_err(|why| StatusError::forbidden(target.resource, &old.meta().name, &why))
}

fn check_node(node: &str, subresource: &str, new: &Node, old: &Node) -> Result<(), String> {
    let (owners, old_owners) = (&new.meta().owner_references, &old.meta().owner_references);
    if subresource != "status" {
        let (new, old) = (new.spec.clone().unwrap_or_default(), old.spec.clone().unwrap_or_default());
        if new.config_source.is_some() && new.config_source != old.config_source {
            return Err(format!("node {node:?} is not allowed to update configSource to a new non-nil configSource"));
        }
        if new.taints != old.taints {
            return Err(format!("node {node:?} is not allowed to modify taints"));
        }
        if owners != old_owners {
            return Err(format!("node {node:?} is not allowed to modify ownerReferences"));
        }
    }
    check_leaving_nat(node, new.meta(), old.meta())?;
    match forbidden_labels(new.meta(), old.meta()) {
        labels if labels.is_empty() => Ok(()),
        labels => Err(format!("is not allowed to modify labels: {labels}")),
    }
}

/// Unless relays are named, WireGuard's relay is the oldest node that is not behind NAT and has no relay label.
fn check_leaving_nat(node: &str, new: &ObjectMeta, old: &ObjectMeta) -> Result<(), String> {
    let (nat, relay) = (label::BEHIND_NAT, label::WIREGUARD_RELAY);
    if old.labels.contains_key(nat) && !new.labels.contains_key(nat) && !new.labels.contains_key(relay) {
        return Err(format!(
            "node {node:?} is not allowed to remove the label {nat}, because the node could become the WireGuard relay: run \
             `stay label node {node} {relay}=false` first"
        ));
    }
    Ok(())
}

fn check_pod(node: &str, new: &Pod, old: &Pod) -> Result<(), String> {
    if new.meta().labels != old.meta().labels {
        return Err(format!("node {node:?} cannot update labels through pod status"));
    }
    let (new, old) = (objects::pod::status(new), objects::pod::status(old));
    if new.resource_claim_statuses != old.resource_claim_statuses {
        return Err(format!("node {node:?} cannot update resource claim statues"));
    }
    if new.extended_resource_claim_status != old.extended_resource_claim_status {
        return Err(format!("node {node:?} cannot update extended resource claim status"));
    }
    Ok(())
}

/// A node reports the size and the conditions of a claim.
fn check_claim(node: &str, new: &PersistentVolumeClaim, old: &PersistentVolumeClaim) -> Result<(), String> {
    let others = |claim: &PersistentVolumeClaim| {
        let mut claim = claim.clone();
        let meta = claim.meta_mut();
        meta.resource_version.clear();
        meta.managed_fields.clear();
        let status = claim.status.get_or_insert_default();
        status.capacity.clear();
        status.conditions.clear();
        status.allocated_resources.clear();
        status.allocated_resource_statuses.clear();
        claim
    };
    if others(new) == others(old) {
        return Ok(());
    }
    Err(format!("node {node:?} is not allowed to update fields other than status.quantity and status.conditions"))
}

/// The changed labels that a node may not give itself: workloads are steered by them.
fn forbidden_labels(new: &ObjectMeta, old: &ObjectMeta) -> String {
    let changed = new.labels.iter().filter(|(key, value)| old.labels.get(*key) != Some(value));
    // A node may decline to relay, unless an administrator has decided.
    let changed = changed
        .filter(|(key, value)| *key != label::WIREGUARD_RELAY || *value != "false" || old.labels.contains_key(*key));
    let removed = old.labels.iter().filter(|(key, _)| !new.labels.contains_key(*key));
    let keys = changed.chain(removed).map(|(key, _)| key.as_str());
    let mut forbidden: Vec<&str> = keys.filter(|key| !label::is_allowed_for_kubelet(key)).collect();
    forbidden.sort_unstable();
    forbidden.join(", ")
}

#[cfg(test)]
#[path = "node_restriction_tests.rs"]
mod tests;

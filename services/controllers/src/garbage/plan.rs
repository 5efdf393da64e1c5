//! Decides on one object by the state of its owners and dependents. Pure.

use std::sync::Arc;

use api_client::{
    Partial,
    events::{EventRecord, WARNING},
};
use controller_runtime::Action;
use objects::{
    finalizer,
    meta::{has_finalizer, is_deleting},
};
use proto::k8s::{
    core::v1::ObjectReference,
    meta::v1::{ObjectMeta, OwnerReference},
};
use serde_json::json;

use super::dependents::DependentCounts;

/// An object with its resource.
#[derive(Clone, Debug)]
pub struct ResourceObject {
    pub group: String,
    pub plural: String,
    pub partial: Arc<Partial>,
}

/// The state of an owner.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Owner {
    Present,
    /// It is being deleted and waits for its dependents.
    Waiting,
    Gone,
    /// Its kind is not watched here, or the reference does not match it: nothing is done.
    Unknown,
    /// It is in a namespace where the object cannot have an owner: nothing is done, and an event says so.
    /// Kubernetes counts such an owner as gone; here an upgrade would then delete objects that earlier versions kept.
    InvalidNamespace,
}

#[derive(Clone, Debug)]
pub struct Snapshot {
    pub object: ResourceObject,
    pub owners: Vec<(OwnerReference, Owner)>,
    pub counts: DependentCounts,
    /// Only if the object orphans them, or is about to be deleted for a waiting owner.
    pub dependents: Vec<ResourceObject>,
}

/// What became of the owner that an object in `namespace` refers to, by what has its name and uid, and by what has its
/// uid.
pub fn resolve(
    namespace: &str,
    is_namespaced: bool,
    named: Option<&Partial>,
    elsewhere: impl FnOnce() -> Option<ResourceObject>,
) -> Owner {
    if is_namespaced && namespace.is_empty() {
        return Owner::InvalidNamespace;
    }
    match named {
        Some(present) if is_in_foreground(&present.metadata) => Owner::Waiting,
        Some(_) => Owner::Present,
        None => match elsewhere() {
            None => Owner::Gone,
            // A mismatched reference must not block the owner forever.
            Some(found) if is_in_foreground(&found.partial.metadata) => Owner::Waiting,
            Some(ResourceObject { partial, .. }) if !["", namespace].contains(&partial.metadata.namespace.as_str()) => {
                Owner::InvalidNamespace
            }
            Some(_) => Owner::Unknown,
        },
    }
}

pub fn is_orphaning(meta: &ObjectMeta) -> bool {
    is_deleting(meta) && has_finalizer(meta, finalizer::ORPHAN)
}

pub fn is_in_foreground(meta: &ObjectMeta) -> bool {
    is_deleting(meta) && has_finalizer(meta, finalizer::FOREGROUND_DELETION)
}

/// Steps from what is to what ownership asks for; empty once they agree.
pub fn plan(snapshot: &Snapshot) -> Vec<Action> {
    let Snapshot { object, owners, counts, dependents } = snapshot;
    let meta = &object.partial.metadata;
    if is_deleting(meta) {
        if has_finalizer(meta, finalizer::ORPHAN) {
            return let_go(object, dependents);
        }
        if has_finalizer(meta, finalizer::FOREGROUND_DELETION) && counts.blocking == 0 {
            return vec![without_finalizer(object, finalizer::FOREGROUND_DELETION)];
        }
        return Vec::new();
    }
    let invalid = owners.iter().filter(|(_, owner)| *owner == Owner::InvalidNamespace);
    let mut actions: Vec<Action> = invalid.map(|(owner, _)| invalid_namespace(object, owner)).collect();
    let is_awaited = owners.iter().any(|(_, owner)| *owner == Owner::Waiting);
    let (left, kept): (Vec<_>, Vec<_>) =
        owners.iter().partition(|(_, owner)| matches!(owner, Owner::Gone | Owner::Waiting));
    if left.is_empty() {
        return actions;
    }
    actions.push(if !kept.is_empty() {
        // It stays for another owner's sake, and must not hold up the one that waits.
        with_owners(object, kept.into_iter().map(|(owner, _)| owner.clone()))
    } else if is_awaited && blocks_in_a_circle(object, *counts) {
        let unblocked = |(owner, _): &(OwnerReference, Owner)| OwnerReference {
            block_owner_deletion: Some(false),
            ..owner.clone()
        };
        with_owners(object, owners.iter().map(unblocked))
    } else {
        delete(object, is_awaited && !dependents.is_empty())
    });
    actions
}

/// Whether one of its dependents waits in the foreground, too, while this object holds up its owners: each could wait
/// for the other.
fn blocks_in_a_circle(object: &ResourceObject, counts: DependentCounts) -> bool {
    let mut references = object.partial.metadata.owner_references.iter();
    references.any(|owner| owner.block_owner_deletion == Some(true)) && counts.in_foreground > 0
}

fn invalid_namespace(object: &ResourceObject, owner: &OwnerReference) -> Action {
    let Partial { api_version, kind, metadata } = object.partial.as_ref();
    let OwnerReference { api_version: owner_version, kind: owner_kind, name, uid, .. } = owner;
    let namespace = &metadata.namespace;
    Action::Event(EventRecord {
        regarding: ObjectReference {
            api_version: api_version.clone(),
            kind: kind.clone(),
            namespace: namespace.clone(),
            name: metadata.name.clone(),
            uid: metadata.uid.clone(),
            resource_version: metadata.resource_version.clone(),
            ..Default::default()
        },
        r#type: WARNING.to_owned(),
        reason: "OwnerRefInvalidNamespace".to_owned(),
        message: format!(
            "ownerRef [{owner_version}/{owner_kind}, namespace: {namespace}, name: {name}, uid: {uid}] does not exist in \
             namespace {namespace:?}"
        ),
    })
}

/// Takes the owner out of its dependents; once none names it, it may leave.
fn let_go(object: &ResourceObject, dependents: &[ResourceObject]) -> Vec<Action> {
    if dependents.is_empty() {
        return vec![without_finalizer(object, finalizer::ORPHAN)];
    }
    let uid = &object.partial.metadata.uid;
    dependents
        .iter()
        .map(|dependent| {
            let others = dependent.partial.metadata.owner_references.iter().filter(|owner| owner.uid != *uid);
            with_owners(dependent, others.cloned())
        })
        .collect()
}

/// A dependent of an owner that waits takes its own dependents with it before it leaves.
fn delete(object: &ResourceObject, has_awaited_dependents: bool) -> Action {
    let mut action = Action::delete_partial(&object.group, &object.plural, &object.partial);
    if let Action::Delete(deletion) = &mut action {
        let has = |finalizer| has_finalizer(&object.partial.metadata, finalizer);
        // What the object already says of its dependents is kept.
        let policy = match () {
            () if has_awaited_dependents || has(finalizer::FOREGROUND_DELETION) => "Foreground",
            () if has(finalizer::ORPHAN) => "Orphan",
            () => "Background",
        };
        deletion.options.propagation_policy = Some(policy.to_owned());
    }
    action
}

fn without_finalizer(object: &ResourceObject, finalizer: &str) -> Action {
    let left: Vec<&String> = object.partial.metadata.finalizers.iter().filter(|it| *it != finalizer).collect();
    Action::patch_partial(&object.group, &object.plural, &object.partial, json!({ "finalizers": left }))
}

fn with_owners(object: &ResourceObject, owners: impl IntoIterator<Item = OwnerReference>) -> Action {
    let owners: Vec<serde_json::Value> = owners
        .into_iter()
        .map(|owner| {
            let mut reference = json!({
                "apiVersion": owner.api_version,
                "kind": owner.kind,
                "name": owner.name,
                "uid": owner.uid,
            });
            for (name, value) in [("controller", owner.controller), ("blockOwnerDeletion", owner.block_owner_deletion)]
            {
                if let Some(value) = value {
                    reference[name] = value.into();
                }
            }
            reference
        })
        .collect();
    Action::patch_partial(&object.group, &object.plural, &object.partial, json!({ "ownerReferences": owners }))
}

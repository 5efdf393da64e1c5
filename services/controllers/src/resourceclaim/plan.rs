//! What to do for the ResourceClaims of a pod, and for one claim. Pure.

use api_client::events::WARNING;
use controller_runtime::Action;
use objects::{
    meta::{controlled_by, generated_name, is_deleting, remove_finalizer},
    pod::{is_terminal, spec},
    resource_claim::{ENTRY_ANNOTATION, FINALIZER, PodClaim, is_made_for, is_pod, is_reserved_for},
};
use proto::{
    Kind,
    k8s::{
        core::v1::{Pod, PodResourceClaim, PodResourceClaimStatus},
        meta::v1::OwnerReference,
        resource::v1::{ResourceClaim, ResourceClaimConsumerReference},
    },
};

use super::{ClaimSnapshot, Entry, PodSnapshot, is_known, owning_pod};
use crate::content_hash::content_hash;

/// The event about a pod whose claim cannot be made.
const FAILED: &str = "FailedResourceClaimCreation";
/// Pods that may use a claim at the same time.
const CONSUMERS_MAX: usize = 256;

/// The name of the claim of an entry: that in the pod's status, or the one that it will get. A second attempt to make it
/// finds the first. None: the pod needs no claim.
pub fn claim_name(pod: &Pod, entry: &PodResourceClaim) -> Option<String> {
    match PodClaim::of(pod, entry) {
        PodClaim::Shared(name) | PodClaim::Own(name) => Some(name.to_owned()),
        PodClaim::NotNeeded => None,
        PodClaim::Missing => Some(new_name(pod, entry, "")),
    }
}

fn new_name(pod: &Pod, entry: &PodResourceClaim, taken: &str) -> String {
    let meta = pod.meta();
    let suffix = content_hash(format!("{}/{}{taken}", meta.uid, entry.name).into_bytes());
    generated_name(&format!("{}-{}-", meta.name, entry.name), &suffix)
}

/// The name of the claim to use instead of `named`, the one with the entry's [`claim_name`]. `owned` is any claim that was
/// created for this pod and entry.
pub fn replacement(
    pod: &Pod,
    entry: &PodResourceClaim,
    named: Option<&ResourceClaim>,
    owned: Option<&ResourceClaim>,
) -> Option<String> {
    let is_generated = matches!(PodClaim::of(pod, entry), PodClaim::Own(_) | PodClaim::Missing);
    if !is_generated || named.is_some_and(|claim| is_made_for(claim, pod)) {
        return None;
    }
    match owned {
        Some(owned) => Some(owned.meta().name.clone()),
        None => named.map(|foreign| new_name(pod, entry, &foreign.meta().name)),
    }
}

/// Makes missing claims, names them in the pod's status, and reserves allocated ones for a pod that already has a node.
pub fn of_pod(PodSnapshot { pod, entries }: &PodSnapshot) -> Vec<Action> {
    if is_deleting(pod.meta()) || is_terminal(pod) {
        return Vec::new();
    }
    let mut actions: Vec<Action> = entries.iter().filter_map(|entry| of_entry(pod, entry)).collect();
    let is_made = |entry: &&Entry| entry.claim.as_ref().is_some_and(|claim| is_made_for(claim, pod));
    let made: Vec<&Entry> = entries.iter().filter(|entry| !is_known(pod, entry)).filter(is_made).collect();
    if !made.is_empty() {
        let mut named = Pod::clone(pod);
        let statuses = &mut named.status.get_or_insert_default().resource_claim_statuses;
        statuses.retain(|known| made.iter().all(|entry| entry.name != known.name));
        statuses.extend(made.iter().map(|entry| PodResourceClaimStatus {
            name: entry.name.clone(),
            resource_claim_name: entry.claim_name.clone(),
        }));
        actions.push(Action::update_status(&named).remark("names its claims"));
    }
    actions
}

fn of_entry(pod: &Pod, entry: &Entry) -> Option<Action> {
    let warn = |why: String| Action::event(pod, WARNING, FAILED, format!("PodResourceClaim {}: {why}", entry.name));
    let Some(claim) = &entry.claim else {
        let (name, template_name) = (entry.claim_name.as_ref()?, entry.template_name.as_ref()?);
        let Some(template) = &entry.template else {
            return Some(warn(format!("resource claim template {template_name:?} not found")));
        };
        let template = template.spec.clone().unwrap_or_default();
        let mut claim = ResourceClaim { spec: template.spec, ..Default::default() };
        let (labels, annotations) = template.metadata.map(|meta| (meta.labels, meta.annotations)).unwrap_or_default();
        let meta = claim.meta_mut();
        (meta.labels, meta.annotations) = (labels, annotations);
        meta.annotations.insert(ENTRY_ANNOTATION.to_owned(), entry.name.clone());
        meta.namespace.clone_from(&pod.meta().namespace);
        meta.name.clone_from(name);
        meta.owner_references = vec![OwnerReference { block_owner_deletion: None, ..controlled_by(pod) }];
        let failed = (FAILED, "PodResourceClaim {remark}: {error}");
        return Some(Action::create(&claim).remark(&entry.name).with_failure_event(pod, failed));
    };
    if entry.template_name.is_some() && !is_made_for(claim, pod) {
        return Some(warn(format!("ResourceClaim {} was not created for this pod", claim.meta().name)));
    }
    let status = claim.status.clone().unwrap_or_default();
    let needs_reservation = !spec(pod).node_name.is_empty()
        && status.allocation.is_some()
        && !is_reserved_for(claim, pod)
        && status.reserved_for.len() < CONSUMERS_MAX;
    needs_reservation.then(|| {
        let mut reserved = ResourceClaim::clone(claim);
        reserved.status.get_or_insert_default().reserved_for.push(ResourceClaimConsumerReference {
            api_group: String::new(),
            resource: "pods".to_owned(),
            name: pod.meta().name.clone(),
            uid: pod.meta().uid.clone(),
        });
        Action::update_status(&reserved).remark(format!("for {}", pod.meta().name))
    })
}

/// Whether the pod has finished, or was deleted before it was scheduled.
pub fn is_done(pod: &Pod) -> bool {
    is_terminal(pod) || is_deleting(pod.meta()) && spec(pod).node_name.is_empty()
}

/// Frees the devices of a claim after its last pod, and deletes one that was made for a pod that has ended.
pub fn of_claim(ClaimSnapshot { claim, pods }: &ClaimSnapshot) -> Vec<Action> {
    let status = claim.status.clone().unwrap_or_default();
    let may_run = |uid: &str| pods.iter().any(|pod| pod.meta().uid == uid && !is_done(pod));
    let mut rest = status.reserved_for.clone();
    rest.retain(|consumer| !is_pod(consumer) || may_run(&consumer.uid));
    let (is_unused, is_protected) = (rest.is_empty(), claim.meta().finalizers.iter().any(|name| name == FINALIZER));
    let has_ended = rest.len() < status.reserved_for.len();
    let is_deleted = is_deleting(claim.meta());
    if has_ended || (is_deleted && is_unused && is_protected && status.allocation.is_some()) {
        let mut freed = ResourceClaim::clone(claim);
        let status = freed.status.get_or_insert_default();
        status.reserved_for = rest;
        if is_unused && is_protected {
            status.allocation = None;
        }
        return vec![Action::update_status(&freed).remark("without pods that have ended")];
    }
    if !is_unused {
        return Vec::new();
    }
    let owner = owning_pod(claim);
    // The garbage collector takes those whose pod is gone.
    let has_ended = owner.is_some_and(|owner| {
        pods.iter().any(|pod| pod.meta().name == owner.name && (pod.meta().uid != owner.uid || is_done(pod)))
    });
    if has_ended && !is_deleted {
        return vec![Action::delete(&**claim)];
    }
    // The scheduler adds the finalizer before the allocation, so it stays while a pod wants the claim.
    let is_idle = status.allocation.is_none() && pods.iter().all(|pod| is_done(pod));
    if is_protected && (is_deleted || is_idle) {
        let mut free = ResourceClaim::clone(claim);
        remove_finalizer(free.meta_mut(), FINALIZER);
        return vec![Action::update(&free)];
    }
    Vec::new()
}

//! The claims of a StatefulSet's pods: one for each pod and template, and who they go with.

use objects::meta::controlled_by;
use proto::{
    Kind,
    k8s::{
        apps::v1::{StatefulSet, StatefulSetPersistentVolumeClaimRetentionPolicy},
        core::v1::{PersistentVolumeClaim, Pod},
        meta::v1::OwnerReference,
    },
};

use super::identity::{parse, spec};

const DELETE: &str = "Delete";

/// Of several templates with one name, only the last counts.
fn templates(set: &StatefulSet) -> impl Iterator<Item = &PersistentVolumeClaim> {
    let all = &spec(set).volume_claim_templates;
    let is_last = move |at: &usize| all[at + 1..].iter().all(|later| later.meta().name != all[*at].meta().name);
    (0..all.len()).filter(is_last).map(move |at| &all[at])
}

/// The claims of the pod with this ordinal, each with the name of its volume.
pub fn wanted(set: &StatefulSet, ordinal: i32) -> impl Iterator<Item = (&str, PersistentVolumeClaim)> {
    templates(set).map(move |template| {
        let mut claim = PersistentVolumeClaim { status: None, ..template.clone() };
        let meta = claim.meta_mut();
        meta.name = name(set, template, ordinal);
        meta.namespace.clone_from(&set.meta().namespace);
        let selector = spec(set).selector.as_ref().map(|selector| selector.match_labels.clone());
        meta.labels.extend(selector.unwrap_or_default());
        (template.meta().name.as_str(), claim)
    })
}

/// The names of the claims of [`wanted`].
pub fn wanted_names(set: &StatefulSet, ordinal: i32) -> impl Iterator<Item = String> {
    templates(set).map(move |template| name(set, template, ordinal))
}

/// The StatefulSets that could give a claim its name, with the ordinal: `a-web` and `web` for `data-a-web-0`.
pub fn possible_sets(claim: &str) -> impl Iterator<Item = (&str, i32)> {
    let (prefix, ordinal) = parse(claim).unwrap_or_default();
    prefix.match_indices('-').map(move |(at, _)| (&prefix[at + 1..], ordinal))
}

fn name(set: &StatefulSet, template: &PersistentVolumeClaim, ordinal: i32) -> String {
    format!("{}-{}-{ordinal}", template.meta().name, set.meta().name)
}

/// Whether a claim has the name of one of the set's.
pub fn is_of(set: &StatefulSet, claim: &PersistentVolumeClaim) -> bool {
    let Some((_, ordinal)) = parse(&claim.meta().name) else { return false };
    spec(set).volume_claim_templates.iter().any(|template| name(set, template, ordinal) == claim.meta().name)
}

/// Whether the claim goes with a pod of this name that is gone: a new pod needs a claim of its own.
pub fn is_left_behind(claim: &PersistentVolumeClaim, set: &StatefulSet, pod: &str) -> bool {
    policy(set).when_scaled == DELETE && claim.meta().owner_references.iter().any(|owner| names::<Pod>(owner, pod))
}

/// Whether another controller, or an earlier set or pod of the same name, overrides the retention policy.
pub fn has_conflict(claim: &PersistentVolumeClaim, set: &StatefulSet, pod: &Pod) -> bool {
    let is_conflict = |owner: &OwnerReference| {
        let has_same_name = names::<StatefulSet>(owner, &set.meta().name) || names::<Pod>(owner, &pod.meta().name);
        owner.uid != set.meta().uid && owner.uid != pod.meta().uid && (has_same_name || owner.controller == Some(true))
    };
    let policy = policy(set);
    (policy.when_scaled == DELETE || policy.when_deleted == DELETE)
        && claim.meta().owner_references.iter().any(is_conflict)
}

/// The claim with the owner that `persistentVolumeClaimRetentionPolicy` asks for; `None` where it has it.
///
/// Garbage collection deletes a claim with its owner. `is_condemned`: the set is scaled down by this pod.
pub fn with_owner(
    claim: &PersistentVolumeClaim,
    set: &StatefulSet,
    pod: &Pod,
    is_condemned: bool,
) -> Option<PersistentVolumeClaim> {
    let owners = &claim.meta().owner_references;
    let is_set = |owner: &OwnerReference| names::<StatefulSet>(owner, &set.meta().name);
    let is_pod = |owner: &OwnerReference| names::<Pod>(owner, &pod.meta().name);
    let is_ours = |owner: &&OwnerReference| is_set(owner) || is_pod(owner);
    let is_former = |owner: &OwnerReference| {
        is_set(owner) && owner.uid != set.meta().uid || is_pod(owner) && owner.uid != pod.meta().uid
    };
    if owners.iter().any(is_former) {
        // Garbage collection decides over it.
        return None;
    }
    let policy = policy(set);
    let (is_kept_when_scaled, is_kept_when_deleted) = (policy.when_scaled != DELETE, policy.when_deleted != DELETE);
    let has_other = owners.iter().any(|owner| !is_ours(&owner) && owner.controller == Some(true));
    let wanted = match (is_condemned, is_kept_when_scaled, is_kept_when_deleted) {
        _ if has_other => None,
        (true, false, _) => Some(controlled_by(pod)),
        (_, _, false) => Some(controlled_by(set)),
        _ => None,
    };
    let present: Vec<&OwnerReference> = owners.iter().filter(is_ours).collect();
    let is_right = match (&present[..], &wanted) {
        ([], None) => true,
        ([present], Some(wanted)) => present.uid == wanted.uid && present.controller == Some(true),
        _ => false,
    };
    if is_right {
        return None;
    }
    let mut changed = claim.clone();
    let owners = &mut changed.meta_mut().owner_references;
    owners.retain(|owner| !is_ours(&owner));
    owners.extend(wanted);
    Some(changed)
}

fn policy(set: &StatefulSet) -> StatefulSetPersistentVolumeClaimRetentionPolicy {
    spec(set).persistent_volume_claim_retention_policy.clone().unwrap_or_default()
}

fn names<K: Kind>(owner: &OwnerReference, name: &str) -> bool {
    owner.api_version == K::API_VERSION && owner.kind == K::KIND && owner.name == name
}

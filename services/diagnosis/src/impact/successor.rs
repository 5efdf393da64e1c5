//! What a pod's controller creates in its place.

use objects::{job, meta::controller_of};
use proto::{
    Kind,
    k8s::{
        apps::v1::{ReplicaSet, StatefulSet},
        batch::v1::Job,
        core::v1::{Pod, ReplicationController},
    },
};

use crate::snapshot::{Snapshot, Stored};

pub fn is_controlled_by_kind<K: Kind>(pod: &Pod) -> bool {
    controller_of(pod.meta()).is_some_and(|owner| owner.kind == K::KIND && owner.api_version == K::API_VERSION)
}

/// The pod's controller, if it is of this kind.
pub fn controller<'a, K: Stored>(snapshot: &'a Snapshot, pod: &Pod) -> Option<&'a K> {
    let owner = controller_of(pod.meta()).filter(|_| is_controlled_by_kind::<K>(pod))?;
    snapshot.get::<K>(&pod.meta().namespace, &owner.name).present()
}

/// The pod as it would be created again, without a node.
pub fn of(pod: &Pod) -> Pod {
    let mut new = Pod { status: None, ..pod.clone() };
    new.meta_mut().uid = format!("planned {}", pod.meta().uid);
    // The old one may stay, as on a lost node. No pod has a name with a space.
    new.meta_mut().name.push_str(" again");
    let spec = new.spec.get_or_insert_default();
    spec.node_name.clear();
    // It gets claims of its own from their templates.
    spec.volumes.retain(|volume| volume.volume_source.as_ref().is_none_or(|source| source.ephemeral.is_none()));
    spec.resource_claims.retain(|claim| claim.resource_claim_template_name.is_none());
    new
}

/// The node that the controller's template names: no scheduler is asked.
pub fn named_node<'a>(snapshot: &'a Snapshot, pod: &Pod) -> Option<&'a String> {
    let template = controller::<ReplicaSet>(snapshot, pod)
        .and_then(|owner| owner.spec.as_ref()?.template.as_ref())
        .or_else(|| controller::<StatefulSet>(snapshot, pod)?.spec.as_ref()?.template.as_ref())
        .or_else(|| controller::<ReplicationController>(snapshot, pod)?.spec.as_ref()?.template.as_ref())
        .or_else(|| controller::<Job>(snapshot, pod)?.spec.as_ref()?.template.as_ref())?;
    Some(&template.spec.as_ref()?.node_name).filter(|node| !node.is_empty())
}

/// A Job counts a pod that is deleted as failed. Returns its backoffLimit, if so many more failures exceed that. A failure policy
/// may ignore them, or end the Job at once.
pub fn exceeded_backoff_limit(job: &Job, ended: usize) -> Option<i32> {
    let spec = job::spec(job);
    // The API server sets its default.
    let limit = spec.backoff_limit?;
    let failed = job::status(job).failed.saturating_add(i32::try_from(ended).unwrap_or(i32::MAX));
    (spec.pod_failure_policy.is_none() && failed > limit).then_some(limit)
}

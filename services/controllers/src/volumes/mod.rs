//! Volumes that outlive pods: binds claims to PersistentVolumes, makes volumes of local folders, reclaims released
//! ones, and creates the claims of ephemeral volumes.
//!
//! A binding is two references: the volume's `claimRef` is written first, since only one claim can get it, then the
//! claim's `volumeName`. Every write requires the state it was planned on, so that a volume never gets two claims.

mod attributes_class;
mod binder;
mod claim;
mod ephemeral;
mod provisioner;
mod replication;
mod volume;

use std::sync::Arc;

use api_client::{Cache, Reflector};
use controller_runtime::{Key, Watches};
use objects::{
    annotation::RESTORE_VOLUME,
    meta::has_finalizer,
    pod::{is_scheduled, is_terminal},
    volume::{Layout, claims_of, local},
};
use proto::{
    Kind,
    k8s::core::v1::{ObjectReference, PersistentVolume, Pod},
};

pub use attributes_class::AttributesClasses;
pub use claim::Claims;
pub use ephemeral::EphemeralClaims;
pub use replication::Replication;
pub use volume::Volumes;

/// The index of volumes by the claim they are reserved for: "namespace/name".
const BY_CLAIM: &str = "claim";
/// The index of pods by [`Usage::of`] each of their claims.
pub const BY_USAGE: &str = "claim usage";
/// The index of local volumes by the nodes that store them.
const BY_NODE: &str = "node";
/// The index of volumes by the node that has yet to allocate their image.
const UNALLOCATED: &str = "unallocated";

/// How a pod uses a claim. Several may apply.
#[derive(Clone, Copy, Debug)]
pub enum Usage {
    /// The pod is not scheduled and [`needs_volumes`].
    Waiting,
    /// The pod is scheduled and [`needs_volumes`].
    Active,
    /// The pod is scheduled and names the claim, which protects the claim from deletion.
    Protecting,
    /// The claim has the name of one of the pod's ephemeral volumes.
    Ephemeral,
}

impl Usage {
    pub fn of(self, namespace: &str, claim: &str) -> String {
        format!("{self:?}/{namespace}/{claim}")
    }
}

/// False for a finished pod, and for a deleted one without running containers, which never finishes if its node is down:
/// `IsPodTerminated` in <https://github.com/kubernetes/kubernetes/blob/v1.36.0/pkg/volume/util/util.go>.
pub fn needs_volumes(pod: &Pod) -> bool {
    let status = objects::pod::status(pod);
    let lists = [&status.init_container_statuses, &status.container_statuses, &status.ephemeral_container_statuses];
    let mut states = lists.into_iter().flatten().map(|container| container.state.as_ref());
    let may_run = pod.meta().deletion_timestamp.is_none()
        || states.any(|state| state.is_none_or(|state| state.waiting.is_none() && state.terminated.is_none()));
    may_run && !is_terminal(pod)
}

fn usages(pod: &Pod) -> Vec<String> {
    let mut values = Vec::new();
    for used in claims_of(pod) {
        let usages = [
            needs_volumes(pod).then_some(if is_scheduled(pod) { Usage::Active } else { Usage::Waiting }),
            if used.is_ephemeral { Some(Usage::Ephemeral) } else { is_scheduled(pod).then_some(Usage::Protecting) },
        ];
        values.extend(usages.into_iter().flatten().map(|usage| usage.of(&pod.meta().namespace, &used.claim)));
    }
    values
}

/// The first `limit` pods with `value` in an index. The caller holds the caches' read lock, as `observe` does.
pub fn first_pods(pods: &Cache<Pod>, index: &str, value: &str, limit: usize) -> Vec<Arc<Pod>> {
    pods.names_by_index(index, value, limit).iter().filter_map(|pod| pods.get(&pod.namespace, &pod.name)).collect()
}

/// Keeps [`BY_USAGE`]. Calls `keys` when a pod begins or ends to use claims, not for its other changes.
pub fn map_pods(watches: Watches, keys: impl Fn(&Reflector, &Pod) -> Vec<Key> + Send + Sync + 'static) -> Watches {
    watches.index::<Pod>(BY_USAGE, usages).map_changes::<Pod>(is_same_use, keys)
}

/// Whether two states of a pod use their claims alike.
fn is_same_use(before: &Pod, after: &Pod) -> bool {
    let (old, new) = (before.meta(), after.meta());
    old.uid == new.uid
        && old.deletion_grace_period_seconds == new.deletion_grace_period_seconds
        && objects::pod::spec(before).node_name == objects::pod::spec(after).node_name
        && needs_volumes(before) == needs_volumes(after)
}

/// Keeps [`BY_CLAIM`], [`BY_NODE`] and [`UNALLOCATED`] of volumes.
fn index_volumes(watches: Watches) -> Watches {
    watches
        .index::<PersistentVolume>(BY_CLAIM, |volume| {
            claim_ref(volume).map(|claim| format!("{}/{}", claim.namespace, claim.name)).into_iter().collect()
        })
        .index::<PersistentVolume>(BY_NODE, |volume| local::holders(volume).map(str::to_owned).collect())
        .index::<PersistentVolume>(UNALLOCATED, |volume| {
            let exists =
                has_finalizer(volume.meta(), local::FOLDER) || volume.meta().annotations.contains_key(RESTORE_VOLUME);
            local::node(volume)
                .filter(|_| !exists && Layout::of(volume).is_image())
                .map(str::to_owned)
                .into_iter()
                .collect()
        })
}

/// The claim that a volume is reserved for.
pub fn claim_ref(volume: &PersistentVolume) -> Option<&ObjectReference> {
    volume.spec.as_ref()?.claim_ref.as_ref()
}

#[cfg(test)]
mod tests;

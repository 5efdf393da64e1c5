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
mod volume;

use api_client::Reflector;
use controller_runtime::{Key, Watches};
use objects::volume::{claims_of, local};
use proto::{
    Kind,
    k8s::core::v1::{ObjectReference, PersistentVolume, Pod},
};

pub use attributes_class::AttributesClasses;
pub use claim::Claims;
pub use ephemeral::EphemeralClaims;
pub use volume::Volumes;

/// The index of pods by the claims they use, and of volumes by the claim they are reserved for: "namespace/name".
pub const BY_CLAIM: &str = "claim";
/// The index of local volumes by the node that has their folder.
const BY_NODE: &str = "node";

/// Keeps [`BY_CLAIM`] of pods. Calls `keys` when a pod begins or ends to use claims, not for its other changes.
pub fn map_pods(watches: Watches, keys: impl Fn(&Reflector, &Pod) -> Vec<Key> + Send + Sync + 'static) -> Watches {
    let claims = |pod: &Pod| -> Vec<String> {
        claims_of(pod).iter().map(|claim| format!("{}/{}", pod.meta().namespace, claim.claim)).collect()
    };
    watches.index::<Pod>(BY_CLAIM, claims).map_changes::<Pod>(is_same_use, keys)
}

/// Whether two states of a pod use their claims alike.
fn is_same_use(before: &Pod, after: &Pod) -> bool {
    let (old, new) = (before.meta(), after.meta());
    old.uid == new.uid
        && old.deletion_grace_period_seconds == new.deletion_grace_period_seconds
        && objects::pod::spec(before).node_name == objects::pod::spec(after).node_name
        && objects::pod::is_terminal(before) == objects::pod::is_terminal(after)
}

/// Keeps [`BY_CLAIM`] and [`BY_NODE`] of volumes.
fn index_volumes(watches: Watches) -> Watches {
    watches
        .index::<PersistentVolume>(BY_CLAIM, |volume| {
            claim_ref(volume).map(|claim| format!("{}/{}", claim.namespace, claim.name)).into_iter().collect()
        })
        .index::<PersistentVolume>(BY_NODE, |volume| local::node(volume).map(str::to_owned).into_iter().collect())
}

/// The claim that a volume is reserved for.
pub fn claim_ref(volume: &PersistentVolume) -> Option<&ObjectReference> {
    volume.spec.as_ref()?.claim_ref.as_ref()
}

#[cfg(test)]
mod tests;

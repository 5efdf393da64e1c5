//! The claims that new pods would use, and the volumes that these would get.

use objects::volume::{
    BIND_COMPLETED, NO_PROVISIONER, best_match, claim_class, default_class, has_class, is_bound, is_claimed,
    waits_for_consumer,
};
use proto::{
    Kind,
    k8s::{
        core::v1::{ObjectReference, PersistentVolume, PersistentVolumeClaim},
        storage::v1::StorageClass,
    },
};

use super::{Declared, pods::Workload};
use crate::snapshot::Snapshot;

/// Adds the declared claims, and those that are created for pods.
pub fn observe(after: &mut Snapshot, declared: &[Declared], workloads: &[Option<Workload>]) {
    let accepted = declared.iter().filter(|one| one.refusal.is_empty());
    let own = accepted.filter(|one| one.object.arm == PersistentVolumeClaim::ARM);
    let own: Vec<PersistentVolumeClaim> = own.filter_map(|one| one.object.decode_as().ok()).collect();
    let made = workloads.iter().flatten().flat_map(Workload::pods).flat_map(|(_, claims)| claims);
    for claim in own.into_iter().chain(made) {
        let meta = claim.meta();
        // A StatefulSet keeps the claims of its former pods.
        let present = after.get::<PersistentVolumeClaim>(&meta.namespace, &meta.name).present();
        if !present.is_some_and(is_bound) {
            add(after, claim);
        }
    }
}

/// Adds a claim without a volume. Where that does not wait for a pod, the claim gets one at once: an existing one, or
/// one that is created for it, of which nobody knows yet which nodes reach it.
fn add(after: &mut Snapshot, mut claim: PersistentVolumeClaim) {
    let classes = after.list::<StorageClass>("").unwrap_or_default();
    let classes: Vec<_> = classes.into_iter().cloned().collect();
    if let (false, Some(default)) = (has_class(&claim), default_class(&classes)) {
        claim.spec.get_or_insert_default().storage_class_name = Some(default.meta().name.clone());
    }
    let class = classes.iter().find(|class| class.meta().name == claim_class(&claim));
    if class.is_some_and(|class| waits_for_consumer(class)) {
        return after.put(claim);
    }
    let volumes = after.list::<PersistentVolume>("").unwrap_or_default();
    let free = best_match(&claim, volumes.into_iter().filter(|volume| !is_claimed(volume)));
    let volume = match (free, class) {
        (Some(free), _) => PersistentVolume::clone(free),
        (None, Some(class)) if class.provisioner != NO_PROVISIONER => {
            let mut new = PersistentVolume::default();
            // No object can have such a name.
            new.meta_mut().name = format!("volume of {}/{}", claim.meta().namespace, claim.meta().name);
            new
        }
        _ => return after.put(claim),
    };
    bind(after, claim, volume);
}

fn bind(after: &mut Snapshot, mut claim: PersistentVolumeClaim, mut volume: PersistentVolume) {
    let reference = ObjectReference {
        namespace: claim.meta().namespace.clone(),
        name: claim.meta().name.clone(),
        uid: "planned".to_owned(),
        ..ObjectReference::default()
    };
    volume.spec.get_or_insert_default().claim_ref = Some(reference);
    claim.meta_mut().annotations.insert(BIND_COMPLETED.to_owned(), "yes".to_owned());
    claim.spec.get_or_insert_default().volume_name.clone_from(&volume.meta().name);
    after.put(volume);
    after.put(claim);
}

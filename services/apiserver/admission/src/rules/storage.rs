//! DefaultStorageClass, PersistentVolumeClaimResize and StorageObjectInUseProtection admission.

use apiserver_kinds::AnyObject;
use apiserver_request::status_error::Result;
use objects::{
    meta::add_finalizer,
    phase,
    volume::{CLAIM_PROTECTION, VOLUME_PROTECTION, claim_class, default_class, has_class, local, requested},
};
use proto::k8s::{
    core::v1::{PersistentVolume, PersistentVolumeClaim},
    storage::v1::StorageClass,
};

use crate::rule::Attempt;

/// A claim that does not say which class it wants gets the default one.
pub(super) async fn set_default_class(attempt: &Attempt<'_>, object: &mut dyn AnyObject) -> Result<()> {
    let Some(claim) = object.as_kind_mut::<PersistentVolumeClaim>() else { return Ok(()) };
    if !has_class(claim) {
        let classes = attempt.cluster.cache.list::<StorageClass>("");
        claim.spec.get_or_insert_default().storage_class_name =
            default_class(&classes).map(|class| class.meta().name.clone());
    }
    Ok(())
}

/// A deleted claim stays while pods use it.
pub(super) async fn protect_claim(_: &Attempt<'_>, object: &mut dyn AnyObject) -> Result<()> {
    add_finalizer(object.meta_mut(), CLAIM_PROTECTION);
    Ok(())
}

/// A deleted volume stays while it is bound.
pub(super) async fn protect_volume(_: &Attempt<'_>, object: &mut dyn AnyObject) -> Result<()> {
    add_finalizer(object.meta_mut(), VOLUME_PROTECTION);
    Ok(())
}

pub(super) async fn validate_resize(attempt: &Attempt<'_>, object: &dyn AnyObject) -> Result<()> {
    let Some(claim) = object.as_kind::<PersistentVolumeClaim>() else { return Ok(()) };
    let class = attempt.cluster.cache.get::<StorageClass>("", claim_class(claim));
    let why = attempt.old_as().and_then(|old| forbidden_growth(claim, old, class.as_deref()));
    why.map_or(Ok(()), |why| Err(attempt.forbid(claim, why)))
}

/// Why a claim may not grow; `None` if it does not, or may. `class` is that of the claim.
fn forbidden_growth(
    new: &PersistentVolumeClaim,
    old: &PersistentVolumeClaim,
    class: Option<&StorageClass>,
) -> Option<&'static str> {
    if requested(new) <= requested(old) {
        return None;
    }
    if old.status.as_ref().is_none_or(|status| status.phase != phase::claim::BOUND) {
        return Some("Only bound persistent volume claims can be expanded");
    }
    let may_grow =
        claim_class(new) == claim_class(old) && class.is_some_and(|class| class.allow_volume_expansion == Some(true));
    (!may_grow).then_some(
        "only dynamically provisioned pvc can be resized and the storageclass that provisions the pvc must support \
         resize",
    )
}

/// Whether a volume update only reports that its directory on this node was created or deleted, apart from the
/// fields that the rule VolumeReplication checks or overwrites.
pub(super) fn reports_folder(new: &PersistentVolume, old: &PersistentVolume, node: &str) -> bool {
    let others = |volume: &PersistentVolume| {
        let finalizers = volume.meta().finalizers.iter().filter(|name| *name != local::FOLDER);
        finalizers.cloned().collect::<Vec<_>>()
    };
    let mut new = new.clone();
    if volume_record::text(old).is_some() {
        volume_record::keep_record_and_location(&mut new, old);
    }
    let (is, was) = (new.meta(), old.meta());
    (local::node(old) == Some(node) || (local::peer(old) == Some(node) && is.finalizers == was.finalizers))
        && new.spec == old.spec
        && (&is.labels, &is.annotations, &is.owner_references) == (&was.labels, &was.annotations, &was.owner_references)
        && others(&new) == others(old)
}

#[cfg(test)]
mod tests {
    use objects::volume::PROVISIONED_BY;

    use super::*;

    #[test]
    fn a_node_reports_the_folders_of_its_own_volumes_only() {
        let mut old = PersistentVolume::default();
        old.meta_mut().labels.insert(local::NODE.into(), "n1".into());
        old.meta_mut().annotations.insert(PROVISIONED_BY.into(), local::PROVISIONER.into());
        let mut made = old.clone();
        made.meta_mut().finalizers.push(local::FOLDER.into());
        assert!(reports_folder(&made, &old, "n1") && reports_folder(&old, &made, "n1"));
        assert!(!reports_folder(&made, &old, "n2"));
        let mut freed = made.clone();
        freed.spec.get_or_insert_default().claim_ref = Some(Default::default());
        let mut moved = made.clone();
        moved.meta_mut().labels.insert(local::NODE.into(), "n2".into());
        let mut unprotected = old.clone();
        unprotected.meta_mut().finalizers.push(VOLUME_PROTECTION.into());
        for changed in [freed, moved, unprotected] {
            assert!(!reports_folder(&changed, &old, "n1"), "{changed:?}");
        }
    }
}

//! PersistentVolumes: what they are made of stays; claim, size and policies may change.

use model::{
    validate,
    volume::{FILESYSTEM, STORAGE},
};
use prost::Message;
use proto::k8s::{
    core::v1::{PersistentVolume, PersistentVolumeSource, PersistentVolumeSpec, VolumeNodeAffinity},
    meta::v1::Time,
};

use super::{
    persistentvolumeclaim::{VOLUME_MODES, validate_access_modes, validate_positive},
    pod::{fields_set, has_parent_reference, validate_nfs, validate_node_selector},
};
use crate::registry::{Causes, Strategy};

const RECLAIM_POLICIES: &[&str] = &["Delete", "Recycle", "Retain"];
const PENDING: &str = "Pending";
/// Name of a CSI driver.
const DRIVER_BYTES_MAX: usize = 63;

pub(super) struct PersistentVolumes;

impl Strategy for PersistentVolumes {
    type Object = PersistentVolume;

    fn set_defaults(&self, volume: &mut PersistentVolume) {
        let spec = volume.spec.get_or_insert_default();
        if spec.persistent_volume_reclaim_policy.is_empty() {
            spec.persistent_volume_reclaim_policy = "Retain".to_owned();
        }
        spec.volume_mode.get_or_insert_with(|| FILESYSTEM.to_owned());
        if volume.status.as_ref().is_none_or(|status| status.phase.is_empty()) {
            volume.status.get_or_insert_default().phase = PENDING.to_owned();
        }
    }

    fn prepare_create(&self, volume: &mut PersistentVolume, now: Time) {
        let status = volume.status.get_or_insert_default();
        (status.phase, status.last_phase_transition_time) = (PENDING.to_owned(), Some(now));
    }

    fn prepare_status(&self, new: &mut PersistentVolume, old: &PersistentVolume) {
        let (Some(new), Some(old)) = (&mut new.status, &old.status) else { return };
        if new.phase == old.phase {
            new.last_phase_transition_time = new.last_phase_transition_time.or(old.last_phase_transition_time);
        }
    }

    fn validate(&self, volume: &PersistentVolume, causes: &mut Causes) {
        validate_spec(&volume.spec.clone().unwrap_or_default(), causes);
    }

    fn validate_update(&self, new: &PersistentVolume, old: &PersistentVolume, causes: &mut Causes) {
        self.validate(new, causes);
        // An earlier version may have stored it without defaults.
        let mut old = old.clone();
        self.set_defaults(&mut old);
        let (new, old) = (new.spec.clone().unwrap_or_default(), old.spec.unwrap_or_default());
        if new.persistent_volume_source != old.persistent_volume_source {
            let detail = "spec.persistentvolumesource is immutable after creation";
            causes.forbidden("spec.persistentvolumesource", detail);
        }
        if new.volume_mode != old.volume_mode {
            causes.immutable("volumeMode", &new.volume_mode.unwrap_or_default());
        }
        if old.node_affinity.is_some() && new.node_affinity != old.node_affinity {
            causes.immutable("nodeAffinity", "");
        }
    }
}

fn validate_spec(spec: &PersistentVolumeSpec, causes: &mut Causes) {
    if spec.access_modes.is_empty() {
        causes.required("spec.accessModes", "");
    }
    validate_access_modes(&spec.access_modes, "spec", causes);
    if spec.capacity.is_empty() {
        causes.required("spec.capacity", "");
    }
    for name in spec.capacity.keys().filter(|name| *name != STORAGE) {
        causes.not_supported("spec.capacity", name, &[STORAGE]);
    }
    for (name, quantity) in &spec.capacity {
        validate_positive(quantity, &format!("spec.capacity[{name}]"), causes);
    }
    let policy = spec.persistent_volume_reclaim_policy.as_str();
    causes.one_of("spec.persistentVolumeReclaimPolicy", policy, RECLAIM_POLICIES);
    if let Some(VolumeNodeAffinity { required }) = &spec.node_affinity {
        match required {
            Some(required) => validate_node_selector(required, "spec.nodeAffinity.required", causes),
            None => causes.required("spec.nodeAffinity.required", "must specify required node constraints"),
        }
    }
    let source = spec.persistent_volume_source.clone().unwrap_or_default();
    validate_source(&source, causes);
    if source.local.is_some() && spec.node_affinity.is_none() {
        causes.required("spec.nodeAffinity", "Local volume requires node affinity");
    }
    let is_root =
        source.host_path.is_some_and(|source| !source.path.is_empty() && source.path.trim_matches('/').is_empty());
    if is_root && policy == "Recycle" {
        causes.forbidden("spec.persistentVolumeReclaimPolicy", "may not be 'recycle' for a hostPath mount of '/'");
    }
    if !spec.storage_class_name.is_empty() {
        let problems = validate::dns_subdomain(&spec.storage_class_name);
        causes.invalid_each("spec.storageClassName", &spec.storage_class_name, problems);
    }
    if let Some(mode) = &spec.volume_mode {
        causes.one_of("spec.volumeMode", mode, VOLUME_MODES);
    }
    match spec.volume_attributes_class_name.as_deref() {
        None => {}
        Some("") => causes.required("spec.volumeAttributesClassName", "an empty string is disallowed"),
        Some(_) if source.csi.is_none() => {
            causes.required("spec.csi", "has to be specified when using volumeAttributesClassName");
        }
        Some(class) => {
            causes.invalid_each("spec.volumeAttributesClassName", class, validate::dns_subdomain(class));
        }
    }
}

fn validate_source(source: &PersistentVolumeSource, causes: &mut Causes) {
    match fields_set(&source.encode_to_vec()) {
        0 => causes.required("spec", "must specify a volume type"),
        1 => {}
        _ => causes.forbidden("spec", "may not specify more than 1 volume type"),
    }
    if let Some(source) = &source.host_path {
        validate_path(&source.path, "spec.hostPath.path", causes);
    }
    if let Some(source) = &source.local {
        validate_path(&source.path, "spec.local.path", causes);
    }
    if let Some(source) = &source.nfs {
        validate_nfs(source, "spec.nfs", causes);
    }
    if let Some(source) = &source.csi {
        validate_driver_name(&source.driver, "spec.csi.driver", causes);
        if source.volume_handle.is_empty() {
            causes.required("spec.csi.volumeHandle", "");
        }
    }
}

fn validate_path(path: &str, field: &str, causes: &mut Causes) {
    if path.is_empty() {
        causes.required(field, "");
    } else if has_parent_reference(path) {
        causes.invalid(field, path, "must not contain '..'");
    }
}

pub(super) fn validate_driver_name(name: &str, field: &str, causes: &mut Causes) {
    if name.is_empty() {
        return causes.required(field, "");
    }
    if name.len() > DRIVER_BYTES_MAX {
        causes.too_long(field, DRIVER_BYTES_MAX);
    }
    causes.invalid_each(field, name, validate::dns_subdomain(&name.to_lowercase()));
}

#[cfg(test)]
mod tests {
    use expect_test::expect;

    use super::*;
    use crate::registry::kind::testing::{check, check_updates};

    #[test]
    fn mistakes_in_a_volume_are_named_all_at_once() {
        check(
            &PersistentVolumes,
            "
            spec: {capacity: {storage: 1Gi}, accessModes: [ReadWriteOnce], hostPath: {path: /srv}}
            ---
            spec: {persistentVolumeReclaimPolicy: Keep}
            ---
            spec:
              capacity: {storage: 1Gi, cpu: 1}
              accessModes: [ReadWriteOnce]
              local: {path: ../up}
              nfs: {path: data}
            ",
            expect![[r#"
                ---
                spec.accessModes: Required value
                spec.capacity: Required value
                spec.persistentVolumeReclaimPolicy: Unsupported value: "Keep": supported values: "Delete", "Recycle", "Retain"
                spec: Required value: must specify a volume type
                ---
                spec.capacity: Unsupported value: "cpu": supported values: "storage"
                spec: Forbidden: may not specify more than 1 volume type
                spec.local.path: Invalid value: "../up": must not contain '..'
                spec.nfs.server: Required value
                spec.nfs.path: Invalid value: "data": must be an absolute path
                spec.nodeAffinity: Required value: Local volume requires node affinity
            "#]],
        );
    }

    #[test]
    fn a_volume_keeps_its_source() {
        check_updates(
            &PersistentVolumes,
            "
            spec: {capacity: {storage: 1Gi}, accessModes: [ReadWriteOnce], hostPath: {path: /srv}}
            ---
            spec:
              capacity: {storage: 2Gi}
              accessModes: [ReadWriteMany]
              hostPath: {path: /srv}
              persistentVolumeReclaimPolicy: Delete
              claimRef: {namespace: default, name: data}
            ---
            spec: {capacity: {storage: 1Gi}, accessModes: [ReadWriteOnce], hostPath: {path: /mnt}, volumeMode: Block}
            ",
            expect![[r#"
                ---
                spec.persistentvolumesource: Forbidden: spec.persistentvolumesource is immutable after creation
                volumeMode: Invalid value: "Block": field is immutable
            "#]],
        );
    }
}

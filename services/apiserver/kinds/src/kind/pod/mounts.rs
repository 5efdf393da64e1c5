//! Validation of a container's mounts and block devices. Follows `ValidateVolumeMounts` and `ValidateVolumeDevices`.

use std::collections::BTreeSet;

use apiserver_request::Causes;
use proto::k8s::core::v1::{Container, VolumeMount};

use super::{members::Volumes, values::validate_descending};
use crate::field_path::{LazyPath, field_path};

const PROPAGATIONS: &[&str] = &["Bidirectional", "HostToContainer", "None"];
const RECURSIVE_READ_ONLY: &[&str] = &["Disabled", "Enabled", "IfPossible"];

pub(super) fn validate(container: &Container, volumes: &Volumes<'_>, field: &str, causes: &mut Causes) {
    validate_mounts(container, volumes, format_args!("{field}.volumeMounts"), causes);
    if !container.volume_devices.is_empty() {
        validate_devices(container, volumes, &field_path!("{field}.volumeDevices"), causes);
    }
}

fn validate_mounts(container: &Container, volumes: &Volumes<'_>, field: impl LazyPath, causes: &mut Causes) {
    let (device_names, device_paths): (BTreeSet<_>, BTreeSet<_>) =
        container.volume_devices.iter().map(|device| (&device.name, &device.device_path)).unzip();
    let is_privileged = container.security_context.as_ref().is_some_and(|context| context.privileged == Some(true));
    let mut paths = BTreeSet::new();
    for (index, mount) in container.volume_mounts.iter().enumerate() {
        let VolumeMount { name, mount_path, sub_path, sub_path_expr, .. } = mount;
        let at = |name: &str| format!("{field}[{index}].{name}");
        if !volumes.contains_key(name.as_str()) {
            causes.not_found(at("name"), name);
        }
        if !paths.insert(mount_path) {
            causes.invalid(at("mountPath"), mount_path, "must be unique");
        }
        if device_names.contains(name) {
            causes.harmless(|causes| causes.invalid(at("name"), name, "must not already exist in volumeDevices"));
        }
        if device_paths.contains(mount_path) {
            causes.harmless(|causes| {
                causes.invalid(at("mountPath"), mount_path, "must not already exist as a path in volumeDevices")
            });
        }
        if !sub_path.is_empty() && !sub_path_expr.is_empty() {
            causes.harmless(|causes| {
                causes.invalid(at("subPathExpr"), sub_path_expr, "subPathExpr and subPath are mutually exclusive")
            });
        }
        // The paths of the following have no index, as in Kubernetes.
        for (name, path) in [("subPath", sub_path), ("subPathExpr", sub_path_expr)] {
            if !path.is_empty() {
                validate_descending(path, &field_path!("{field}.{name}"), causes);
            }
        }
        if let Some(mode) = &mount.mount_propagation {
            validate_propagation(mode, is_privileged, &field_path!("{field}.mountPropagation"), causes);
        }
        if let Some(mode) = mount.recursive_read_only.as_deref().filter(|mode| *mode != "Disabled") {
            causes.harmless(|causes| {
                validate_recursive_read_only(mount, mode, &field_path!("{field}.recursiveReadOnly"), causes)
            });
        }
    }
}

/// Pod Security has no rule for mounts that reach the host: it relies on this one.
fn validate_propagation(mode: &str, is_privileged: bool, field: &str, causes: &mut Causes) {
    if !PROPAGATIONS.contains(&mode) {
        causes.not_supported(field, mode, PROPAGATIONS);
    } else if mode == "Bidirectional" && !is_privileged {
        causes.forbidden(field, "Bidirectional mount propagation is available only to privileged containers");
    }
}

fn validate_recursive_read_only(mount: &VolumeMount, mode: &str, field: &str, causes: &mut Causes) {
    if !RECURSIVE_READ_ONLY.contains(&mode) {
        return causes.not_supported(field, mode, RECURSIVE_READ_ONLY);
    }
    if !mount.read_only {
        causes.forbidden(field, "may only be specified when readOnly is true");
    }
    if mount.mount_propagation.as_ref().is_some_and(|mode| mode != "None") {
        causes.forbidden(field, "may only be specified when mountPropagation is None or not specified");
    }
}

fn validate_devices(container: &Container, volumes: &Volumes<'_>, field: &str, causes: &mut Causes) {
    let (mount_names, mount_paths): (BTreeSet<_>, BTreeSet<_>) =
        container.volume_mounts.iter().map(|mount| (&mount.name, &mount.mount_path)).unzip();
    let (mut names, mut paths) = (BTreeSet::new(), BTreeSet::new());
    for (index, device) in container.volume_devices.iter().enumerate() {
        let (name, at_name) = (&device.name, format!("{field}[{index}].name"));
        if !name.is_empty() && !names.insert(name) {
            causes.invalid(&at_name, name, "must be unique");
        }
        match volumes.get(name.as_str()) {
            None => causes.not_found(&at_name, name),
            Some(source) if source.persistent_volume_claim.is_some() || source.ephemeral.is_some() => {}
            Some(_) => {
                let detail = "can only use volume source type of PersistentVolumeClaim or Ephemeral for block mode";
                causes.invalid(&at_name, name, detail);
            }
        }
        if mount_names.contains(name) {
            causes.harmless(|causes| causes.invalid(&at_name, name, "must not already exist in volumeMounts"));
        }
        let (path, at_path) = (&device.device_path, format!("{field}[{index}].devicePath"));
        if path.split('/').any(|step| step == "..") {
            causes.invalid(&at_path, path, "can not contain backsteps ('..')");
        } else if !paths.insert(path) {
            causes.invalid(&at_path, path, "must be unique");
        }
        if mount_paths.contains(path) {
            causes
                .harmless(|causes| causes.invalid(&at_path, path, "must not already exist as a path in volumeMounts"));
        }
    }
}

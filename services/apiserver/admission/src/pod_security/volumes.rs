//! The checks of the Pod Security Standards for volumes.

use std::collections::BTreeSet;

use proto::k8s::core::v1::VolumeSource;

use super::violation::{Subject, Violation, listed, quoted};

pub(super) fn host_paths(subject: &Subject<'_>) -> Option<Violation> {
    let volumes = subject.spec.volumes.iter();
    let volumes = volumes.filter(|it| it.volume_source.as_ref().is_some_and(|source| source.host_path.is_some()));
    let names: Vec<&str> = volumes.map(|volume| volume.name.as_str()).collect();
    let detail = || listed("volume", &names);
    (!names.is_empty()).then(|| Violation { reason: "hostPath volumes", detail: detail() })
}

pub(super) fn types(subject: &Subject<'_>) -> Option<Violation> {
    let (mut names, mut types) = (Vec::new(), BTreeSet::new());
    for volume in &subject.spec.volumes {
        if let Some(kind) = volume.volume_source.as_ref().map_or(Some("unknown"), restricted_type) {
            names.push(volume.name.as_str());
            types.insert(kind);
        }
    }
    let verb = if names.len() == 1 { "uses" } else { "use" };
    let noun = if types.len() == 1 { "restricted volume type" } else { "restricted volume types" };
    let detail = || format!("{} {verb} {noun} {}", listed("volume", &names), quoted(types));
    (!names.is_empty()).then(|| Violation { reason: "restricted volume types", detail: detail() })
}

/// The type of a volume; `None` for those that any pod may have.
fn restricted_type(source: &VolumeSource) -> Option<&'static str> {
    let is_allowed = source.config_map.is_some()
        || source.csi.is_some()
        || source.downward_api.is_some()
        || source.empty_dir.is_some()
        || source.ephemeral.is_some()
        || source.image.is_some()
        || source.persistent_volume_claim.is_some()
        || source.projected.is_some()
        || source.secret.is_some();
    if is_allowed {
        return None;
    }
    let types = [
        (source.host_path.is_some(), "hostPath"),
        (source.gce_persistent_disk.is_some(), "gcePersistentDisk"),
        (source.aws_elastic_block_store.is_some(), "awsElasticBlockStore"),
        (source.git_repo.is_some(), "gitRepo"),
        (source.nfs.is_some(), "nfs"),
        (source.iscsi.is_some(), "iscsi"),
        (source.glusterfs.is_some(), "glusterfs"),
        (source.rbd.is_some(), "rbd"),
        (source.flex_volume.is_some(), "flexVolume"),
        (source.cinder.is_some(), "cinder"),
        (source.cephfs.is_some(), "cephfs"),
        (source.flocker.is_some(), "flocker"),
        (source.fc.is_some(), "fc"),
        (source.azure_file.is_some(), "azureFile"),
        (source.vsphere_volume.is_some(), "vsphereVolume"),
        (source.quobyte.is_some(), "quobyte"),
        (source.azure_disk.is_some(), "azureDisk"),
        (source.photon_persistent_disk.is_some(), "photonPersistentDisk"),
        (source.portworx_volume.is_some(), "portworxVolume"),
        (source.scale_io.is_some(), "scaleIO"),
        (source.storageos.is_some(), "storageos"),
    ];
    Some(types.iter().find(|(is_set, _)| *is_set).map_or("unknown", |(_, name)| name))
}

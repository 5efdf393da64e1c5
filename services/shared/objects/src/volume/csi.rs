//! Volumes of CSI drivers: the names that controllers and kubelets have for them, and whether they are attached.

use proto::k8s::{
    core::v1::{CsiPersistentVolumeSource, PersistentVolume},
    storage::v1::CsiDriver,
};
use sha2::{Digest, Sha256};

/// What a volume of a driver is; none for other volumes.
pub fn source(volume: &PersistentVolume) -> Option<&CsiPersistentVolumeSource> {
    volume.spec.as_ref()?.persistent_volume_source.as_ref()?.csi.as_ref()
}

/// Whether a driver's volumes are attached to a node before they are mounted. They are where there is no CSIDriver.
pub fn is_attached_first(driver: Option<&CsiDriver>) -> bool {
    driver.and_then(|driver| driver.spec.as_ref()).is_none_or(|spec| spec.attach_required.unwrap_or(true))
}

/// What a driver calls a volume that lives as long as its pod. `volume` is its name in the pod.
pub fn ephemeral_handle(pod_uid: &str, volume: &str) -> String {
    format!("csi-{}", hash(&format!("{pod_uid}{volume}")))
}

/// The name of a volume in the lists of a node's status. `handle` is the driver's name for it.
pub fn unique_name(driver: &str, handle: &str) -> String {
    format!("kubernetes.io/csi/{driver}^{handle}")
}

/// The name of the VolumeAttachment of a volume to a node.
pub fn attachment_name(driver: &str, handle: &str, node: &str) -> String {
    format!("csi-{}", hash(&format!("{handle}{driver}{node}")))
}

/// SHA-256 in hexadecimal digits.
pub fn hash(text: &str) -> String {
    Sha256::digest(text).iter().map(|byte| format!("{byte:02x}")).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The sidecars of drivers compute it, too.
    #[test]
    fn an_attachment_has_the_name_that_kubernetes_gives_it() {
        let expected = hash("vol-1ebs.csi.aws.comn1");
        assert_eq!(attachment_name("ebs.csi.aws.com", "vol-1", "n1"), format!("csi-{expected}"));
        assert_eq!(hash("abc"), "ba7816bf8f01cfea414140de5dae2223b00361a396177a9cb410ff61f20015ad");
        assert_eq!(unique_name("ebs.csi.aws.com", "vol-1"), "kubernetes.io/csi/ebs.csi.aws.com^vol-1");
    }
}

//! What a pod or a PersistentVolume says about a CSI volume, and the requests that follow from it. Pure.

use std::collections::BTreeMap;

use kubelet_host::plugin_api::csi::v1::{
    VolumeCapability,
    volume_capability::{AccessMode, AccessType, BlockVolume, MountVolume, access_mode::Mode},
};
use objects::{
    pod::spec,
    volume::{
        FILESYSTEM, READ_WRITE_ONCE_POD, capacity,
        csi::{ephemeral_handle, source},
    },
};
use proto::{
    Kind,
    k8s::{
        core::v1::{PersistentVolume, Pod, SecretReference, Volume},
        storage::v1::CsiDriverSpec,
    },
};

use super::{driver::Capabilities, record::Record};

const READ_WRITE_ONCE: &str = "ReadWriteOnce";
pub const PERSISTENT: &str = "Persistent";
pub const EPHEMERAL: &str = "Ephemeral";

/// A volume of a CSI driver that a pod uses.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct CsiVolume {
    /// Driver, handle and names, as they are written down.
    pub record: Record,
    pub read_only: bool,
    pub fs_type: String,
    pub mount_options: Vec<String>,
    pub access_modes: Vec<String>,
    pub attributes: BTreeMap<String, String>,
    pub stage_secret: Option<SecretReference>,
    pub publish_secret: Option<SecretReference>,
    pub expand_secret: Option<SecretReference>,
    pub capacity_bytes: i64,
}

impl CsiVolume {
    /// The volume of a claim; None if it has no driver.
    pub fn persistent(volume: &PersistentVolume, read_only: bool) -> Option<Self> {
        let (source, spec) = (source(volume)?, volume.spec.clone().unwrap_or_default());
        Some(Self {
            record: Record {
                driver_name: source.driver.clone(),
                volume_handle: source.volume_handle.clone(),
                name: volume.meta().name.clone(),
                volume_lifecycle_mode: PERSISTENT.to_owned(),
                volume_mode: spec.volume_mode.unwrap_or_else(|| FILESYSTEM.to_owned()),
                ..Default::default()
            },
            read_only,
            fs_type: source.fs_type.clone(),
            mount_options: spec.mount_options,
            access_modes: spec.access_modes,
            attributes: source.volume_attributes.clone(),
            stage_secret: source.node_stage_secret_ref.clone(),
            publish_secret: source.node_publish_secret_ref.clone(),
            expand_secret: source.node_expand_secret_ref.clone(),
            capacity_bytes: capacity(volume).value(),
        })
    }

    /// A volume that the driver makes for one pod; None for others.
    pub fn ephemeral(pod: &Pod, volume: &Volume) -> Option<Self> {
        let source = volume.volume_source.as_ref()?.csi.as_ref()?;
        let secret = source.node_publish_secret_ref.as_ref();
        Some(Self {
            record: Record {
                driver_name: source.driver.clone(),
                volume_handle: ephemeral_handle(&pod.meta().uid, &volume.name),
                name: volume.name.clone(),
                volume_lifecycle_mode: EPHEMERAL.to_owned(),
                volume_mode: FILESYSTEM.to_owned(),
                ..Default::default()
            },
            read_only: source.read_only(),
            fs_type: source.fs_type().to_owned(),
            attributes: source.volume_attributes.clone(),
            publish_secret: secret
                .map(|secret| SecretReference { name: secret.name.clone(), namespace: pod.meta().namespace.clone() }),
            ..Default::default()
        })
    }

    pub fn is_ephemeral(&self) -> bool {
        self.record.volume_lifecycle_mode == EPHEMERAL
    }

    /// Whether the driver has volumes of this kind. One without a CSIDriver has persistent ones only.
    ///
    /// # Errors
    /// It has not.
    pub(crate) fn check_lifecycle(&self, driver: Option<&CsiDriverSpec>) -> Result<(), String> {
        let (mode, name) = (&self.record.volume_lifecycle_mode, &self.record.driver_name);
        match driver {
            None if !self.is_ephemeral() => Ok(()),
            None => Err(format!("volume mode {mode:?} not supported by driver {name} (no CSIDriver object)")),
            Some(driver) if driver.volume_lifecycle_modes.contains(mode) => Ok(()),
            // Stored by a version that set no defaults.
            Some(driver) if driver.volume_lifecycle_modes.is_empty() && !self.is_ephemeral() => Ok(()),
            Some(driver) => {
                let modes = driver.volume_lifecycle_modes.join(" ");
                Err(format!("volume mode {mode:?} not supported by driver {name} (only supports [{modes}])"))
            }
        }
    }

    /// Whether the kubelet gives the volume's files to the pod's group.
    pub fn takes_group(&self, driver: Option<&CsiDriverSpec>) -> bool {
        let is_single = self.is_ephemeral()
            || self.access_modes.iter().any(|mode| [READ_WRITE_ONCE, READ_WRITE_ONCE_POD].contains(&mode.as_str()));
        let policy = driver.and_then(|driver| driver.fs_group_policy.as_deref()).unwrap_or_default();
        !self.read_only
            && !self.record.is_block()
            && match policy {
                "None" => false,
                "File" => true,
                _ => is_single && !self.fs_type.is_empty(),
            }
    }

    /// How the volume is accessed. `group` is given to drivers that set it themselves.
    pub fn capability(&self, capabilities: Capabilities, group: Option<u32>) -> VolumeCapability {
        let access_type = match self.record.is_block() {
            true => AccessType::Block(BlockVolume {}),
            false => AccessType::Mount(MountVolume {
                fs_type: self.fs_type.clone(),
                mount_flags: self.mount_options.clone(),
                volume_mount_group: group
                    .filter(|_| capabilities.sets_group)
                    .map(|group| group.to_string())
                    .unwrap_or_default(),
            }),
        };
        let mode = self.access_modes.first().map_or(READ_WRITE_ONCE, String::as_str);
        let mode = match (mode, capabilities.knows_single_writers) {
            (READ_WRITE_ONCE, true) => Mode::SingleNodeMultiWriter,
            (READ_WRITE_ONCE_POD, true) => Mode::SingleNodeSingleWriter,
            (READ_WRITE_ONCE | READ_WRITE_ONCE_POD, false) => Mode::SingleNodeWriter,
            ("ReadOnlyMany", _) => Mode::MultiNodeReaderOnly,
            ("ReadWriteMany", _) => Mode::MultiNodeMultiWriter,
            _ => Mode::Unknown,
        };
        VolumeCapability { access_mode: Some(AccessMode { mode: mode.into() }), access_type: Some(access_type) }
    }

    /// The volume's attributes, and what the driver wants to know about the pod.
    pub fn context(&self, pod: &Pod, driver: Option<&CsiDriverSpec>) -> BTreeMap<String, String> {
        let mut context = self.attributes.clone();
        if driver.is_some_and(CsiDriverSpec::pod_info_on_mount) {
            let meta = pod.meta();
            let about_pod = [
                ("pod.name", meta.name.as_str()),
                ("pod.namespace", meta.namespace.as_str()),
                ("pod.uid", meta.uid.as_str()),
                ("serviceAccount.name", spec(pod).service_account_name.as_str()),
                ("ephemeral", if self.is_ephemeral() { "true" } else { "false" }),
            ];
            context.extend(about_pod.map(|(key, value)| (format!("csi.storage.k8s.io/{key}"), value.to_owned())));
        }
        context
    }
}

#[cfg(test)]
mod tests {
    use proto::k8s::core::v1::{
        CsiPersistentVolumeSource, CsiVolumeSource, PersistentVolumeSource, PersistentVolumeSpec, VolumeSource,
    };

    use super::*;

    fn disk(modes: &[&str], fs_type: &str) -> CsiVolume {
        let csi = CsiPersistentVolumeSource { driver: "d".into(), fs_type: fs_type.into(), ..Default::default() };
        let spec = PersistentVolumeSpec {
            persistent_volume_source: Some(PersistentVolumeSource { csi: Some(csi), ..Default::default() }),
            access_modes: modes.iter().map(|mode| (*mode).to_owned()).collect(),
            ..Default::default()
        };
        CsiVolume::persistent(&PersistentVolume { spec: Some(spec), ..Default::default() }, false).unwrap()
    }

    fn scratch(pod: &Pod) -> CsiVolume {
        let source = VolumeSource {
            csi: Some(CsiVolumeSource { driver: "d".into(), ..Default::default() }),
            ..Default::default()
        };
        CsiVolume::ephemeral(pod, &Volume { name: "scratch".into(), volume_source: Some(source) }).unwrap()
    }

    #[test]
    fn files_get_the_pods_group_as_the_driver_says() {
        let policy = |name: &str| CsiDriverSpec { fs_group_policy: Some(name.into()), ..Default::default() };
        let (file, none, default) = (policy("File"), policy("None"), policy("ReadWriteOnceWithFSType"));
        let (disk_of_one, share) = (disk(&["ReadWriteOnce"], "ext4"), disk(&["ReadWriteMany"], ""));
        for (volume, driver, expected) in [
            (&disk_of_one, None, true),
            (&disk_of_one, Some(&default), true),
            (&disk_of_one, Some(&none), false),
            (&disk(&["ReadWriteOnce"], ""), None, false),
            (&share, Some(&default), false),
            (&share, Some(&file), true),
            (&CsiVolume { read_only: true, ..disk_of_one.clone() }, Some(&file), false),
        ] {
            assert_eq!(volume.takes_group(driver), expected, "{volume:?} {driver:?}");
        }
    }

    #[test]
    fn access_modes_depend_on_what_the_driver_can_tell_apart() {
        let mode = |modes: &[&str], knows_single_writers| {
            let capabilities = Capabilities { knows_single_writers, ..Default::default() };
            disk(modes, "").capability(capabilities, None).access_mode.unwrap().mode()
        };
        assert_eq!(mode(&[], false), Mode::SingleNodeWriter);
        assert_eq!(mode(&["ReadWriteOnce"], true), Mode::SingleNodeMultiWriter);
        assert_eq!(mode(&["ReadWriteOncePod"], true), Mode::SingleNodeSingleWriter);
        assert_eq!(mode(&["ReadWriteOncePod"], false), Mode::SingleNodeWriter);
        assert_eq!(mode(&["ReadWriteMany", "ReadWriteOnce"], true), Mode::MultiNodeMultiWriter);
    }

    #[test]
    fn an_ephemeral_volume_needs_a_driver_that_offers_it() {
        let volume = scratch(&Pod::default());
        let modes = |modes: &[&str]| CsiDriverSpec {
            volume_lifecycle_modes: modes.iter().map(|mode| (*mode).to_owned()).collect(),
            ..Default::default()
        };
        assert!(volume.check_lifecycle(None).unwrap_err().contains("no CSIDriver object"));
        assert!(
            volume.check_lifecycle(Some(&modes(&[PERSISTENT]))).unwrap_err().contains("only supports [Persistent]")
        );
        assert_eq!(volume.check_lifecycle(Some(&modes(&[PERSISTENT, EPHEMERAL]))), Ok(()));
        assert_eq!(disk(&[], "").check_lifecycle(None), Ok(()));
    }

    #[test]
    fn a_driver_learns_about_the_pod_only_if_it_asks() {
        let mut pod = Pod::default();
        (pod.meta_mut().name, pod.meta_mut().uid) = ("web".into(), "u1".into());
        let curious = CsiDriverSpec { pod_info_on_mount: Some(true), ..Default::default() };
        let context = scratch(&pod).context(&pod, Some(&curious));
        assert_eq!(context["csi.storage.k8s.io/pod.name"], "web");
        assert_eq!(context["csi.storage.k8s.io/ephemeral"], "true");
        assert!(scratch(&pod).context(&pod, None).is_empty());
    }
}

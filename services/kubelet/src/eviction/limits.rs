//! Limits of local storage: `emptyDir.sizeLimit` and `ephemeral-storage`. A pod above one of them is evicted. Pure.

use std::collections::BTreeMap;

use api_client::events::EventCause;
use files::disk_use::FileUse;
use objects::{
    pod::spec,
    resources::{Amount, pod_limits},
};
use proto::k8s::core::v1::{EmptyDirVolumeSource, Pod};

use super::threshold::Signal;
use crate::runtime::ContainerDiskUse;

const STORAGE: &str = "ephemeral-storage";

const EMPTY_DIR_SIGNAL: &str = "emptydirfs.limit";
const POD_SIGNAL: &str = "ephemeralpodfs.limit";
const CONTAINER_SIGNAL: &str = "ephemeralcontainerfs.limit";
/// The names of these limits in metrics.
pub const SIGNALS: [&str; 3] = [EMPTY_DIR_SIGNAL, POD_SIGNAL, CONTAINER_SIGNAL];

/// A limit that a pod exceeds.
pub struct Exceeded {
    pub signal: &'static str,
    /// Worded as in Kubernetes.
    pub message: String,
    /// Set for the limit of a volume.
    pub cause: Option<EventCause>,
}

/// What is on another file system than the pods' files.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum ImageDisk {
    #[default]
    Shared,
    Layers,
    /// Docker keeps logs with its containers.
    LayersAndLogs,
}

/// What a pod has written to the node's disk.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PodDiskUse {
    /// Bytes of volumes of type emptyDir, by name.
    pub empty_dirs: BTreeMap<String, FileUse>,
    /// Files and logs of running containers, by name.
    pub containers: BTreeMap<String, ContainerDiskUse>,
    /// /etc/hosts, /etc/hostname, /etc/resolv.conf and termination logs.
    pub files: FileUse,
    pub image_disk: ImageDisk,
}

impl PodDiskUse {
    pub fn total(&self) -> FileUse {
        self.outside_containers() + self.containers.values().map(ContainerDiskUse::total).sum::<FileUse>()
    }

    fn outside_containers(&self) -> FileUse {
        self.empty_dirs.values().chain([&self.files]).copied().sum()
    }

    /// What evicting the pod frees on the disk that `signal` measures.
    pub fn on_disk_of(&self, signal: Signal) -> FileUse {
        let layers: FileUse = self.containers.values().map(|used| used.layer).sum();
        let logs: FileUse = self.containers.values().map(|used| used.log).sum();
        match (self.image_disk, signal.is_image_fs()) {
            (ImageDisk::Shared, _) => self.total(),
            (ImageDisk::Layers, true) => layers,
            (ImageDisk::Layers, false) => self.outside_containers() + logs,
            (ImageDisk::LayersAndLogs, true) => layers + logs,
            (ImageDisk::LayersAndLogs, false) => self.outside_containers(),
        }
    }
}

/// The volumes that are folders on the node's disk. Those in memory have the limit of their file system.
pub fn empty_dirs_on_disk(pod: &Pod) -> impl Iterator<Item = (&str, &EmptyDirVolumeSource)> {
    spec(pod).volumes.iter().filter_map(|volume| {
        let source = volume.volume_source.as_ref()?.empty_dir.as_ref()?;
        (source.medium != "Memory" && !source.medium.starts_with("HugePages")).then_some((volume.name.as_str(), source))
    })
}

/// Whether the pod has a limit, so that its use must be measured.
pub fn has_limits(pod: &Pod) -> bool {
    empty_dirs_on_disk(pod).any(|(_, source)| source.size_limit.is_some()) || !pod_limits(pod).get(STORAGE).is_zero()
}

/// The first limit that a pod exceeds.
pub fn exceeded(pod: &Pod, used: &PodDiskUse) -> Option<Exceeded> {
    for (name, source) in empty_dirs_on_disk(pod) {
        let limit = source.size_limit.as_ref().and_then(Amount::of).unwrap_or_default();
        let used = used.empty_dirs.get(name).map_or(0, |used| used.bytes);
        if !limit.is_zero() && Amount::bytes(used) > limit {
            let message = format!("Usage of EmptyDir volume \"{name}\" exceeds the limit \"{limit}\". ");
            let cause = Some(EventCause::VolumeOverLimit(name.to_owned()));
            return Some(Exceeded { signal: EMPTY_DIR_SIGNAL, message, cause });
        }
    }
    let limit = pod_limits(pod).get(STORAGE);
    if !limit.is_zero() && Amount::bytes(used.total().bytes) > limit {
        let message = format!("Pod ephemeral local storage usage exceeds the total limit of containers {limit}. ");
        return Some(Exceeded { signal: POD_SIGNAL, message, cause: None });
    }
    for container in &spec(pod).containers {
        let limits = container.resources.as_ref().map(|resources| &resources.limits);
        let limit = limits.and_then(|limits| Amount::of(limits.get(STORAGE)?)).unwrap_or_default();
        // A layer on a separate disk counts only toward the pod's limit:
        // https://github.com/kubernetes/kubernetes/blob/v1.36.0/pkg/kubelet/eviction/eviction_manager.go
        let own = used.containers.get(&container.name).copied().unwrap_or_default();
        let used = if used.image_disk == ImageDisk::Shared { own.total().bytes } else { own.log.bytes };
        if !limit.is_zero() && Amount::bytes(used) > limit {
            let name = &container.name;
            let message = format!("Container {name} exceeded its local ephemeral storage limit \"{limit}\". ");
            return Some(Exceeded { signal: CONTAINER_SIGNAL, message, cause: None });
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use proto::k8s::{
        core::v1::{Container, PodSpec, ResourceRequirements, Volume, VolumeSource},
        resource::Quantity,
    };

    use super::*;

    fn container(name: &str, limit: &str) -> Container {
        let limits = [(STORAGE.to_owned(), Quantity { string: limit.into() })].into();
        let resources = Some(ResourceRequirements { limits, ..Default::default() });
        Container { name: name.into(), resources, ..Default::default() }
    }

    fn pod(medium: &str, size_limit: Option<&str>, containers: Vec<Container>) -> Pod {
        let size_limit = size_limit.map(|limit| Quantity { string: limit.into() });
        let empty_dir = Some(EmptyDirVolumeSource { medium: medium.into(), size_limit, mode: None });
        let source = VolumeSource { empty_dir, ..Default::default() };
        let volumes = vec![Volume { name: "v".into(), volume_source: Some(source) }];
        Pod { spec: Some(PodSpec { containers, volumes, ..Default::default() }), ..Default::default() }
    }

    #[test]
    fn the_first_limit_that_is_exceeded_is_named() {
        let use_of = |bytes| FileUse { bytes, inodes: 1 };
        let used = PodDiskUse {
            empty_dirs: [("v".to_owned(), use_of(3 << 20))].into(),
            containers: [("a".to_owned(), ContainerDiskUse { layer: use_of(2 << 20), log: use_of(0) })].into(),
            ..Default::default()
        };
        for (pod, has_limit, expected) in [
            (pod("", Some("2Mi"), vec![]), true, Some("Usage of EmptyDir volume \"v\" exceeds the limit \"2Mi\". ")),
            (pod("", Some("3Mi"), vec![]), true, None),
            (pod("Memory", Some("2Mi"), vec![]), false, None),
            (
                pod("", None, vec![container("a", "4Mi")]),
                true,
                Some("Pod ephemeral local storage usage exceeds the total limit of containers 4Mi. "),
            ),
            (
                pod("", None, vec![container("a", "1Mi"), container("b", "9Mi")]),
                true,
                Some("Container a exceeded its local ephemeral storage limit \"1Mi\". "),
            ),
            (pod("", None, vec![container("a", "5Mi")]), true, None),
        ] {
            let message = exceeded(&pod, &used).map(|limit| limit.message);
            assert_eq!((has_limits(&pod), message.as_deref()), (has_limit, expected));
        }
    }

    #[test]
    fn etc_hosts_counts_towards_the_limit_of_the_pod() {
        let used = PodDiskUse { files: FileUse { bytes: 20_000_000, inodes: 1 }, ..Default::default() };
        assert!(exceeded(&pod("", None, vec![container("a", "5Mi")]), &used).is_some());
    }

    #[test]
    fn files_count_for_the_disk_that_holds_them() {
        let [files, log, layer] = [1, 20, 300].map(|bytes| FileUse { bytes, inodes: 1 });
        let pod = pod("", None, vec![container("a", "100"), container("b", "1Gi")]);
        for (image_disk, expected, is_evicted) in [
            (ImageDisk::Shared, [321, 321], true),
            (ImageDisk::Layers, [21, 300], false),
            (ImageDisk::LayersAndLogs, [1, 320], false),
        ] {
            let containers = [("a".to_owned(), ContainerDiskUse { layer, log })].into();
            let used = PodDiskUse { containers, files, image_disk, ..Default::default() };
            let freed = [Signal::NodeFsAvailable, Signal::ImageFsAvailable].map(|signal| used.on_disk_of(signal).bytes);
            assert_eq!((freed, exceeded(&pod, &used).is_some()), (expected, is_evicted), "{image_disk:?}");
        }
    }
}

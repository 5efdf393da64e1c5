//! PersistentVolumes and their claims: which belong together, which fit, and which nodes reach a volume.

pub mod csi;
mod layout;
pub mod moves;

use std::{cmp::Reverse, collections::BTreeMap, sync::Arc};

use proto::{
    Kind,
    k8s::{
        core::v1::{PersistentVolume, PersistentVolumeClaim, Pod, TopologySelectorTerm},
        meta::v1::ObjectMeta,
        storage::v1::StorageClass,
    },
};

use crate::{
    annotation,
    meta::{is_controlled_by, is_deleting},
    node, phase,
    pod::spec,
    resources::Amount,
    selector::Labels,
};

pub use self::layout::{Layout, NodeSupport};
pub use crate::annotation::{
    BETA_STORAGE_CLASS as CLASS_ANNOTATION, BIND_COMPLETED, BOUND_BY_CONTROLLER, PRE_RESIZE_CAPACITY, PROVISIONED_BY,
    SELECTED_NODE,
};
pub use crate::finalizer::{CLAIM_PROTECTION, VOLUME_PROTECTION};

/// On a claim: the external provisioner that has to make its volume. Older provisioners read the second name.
pub const STORAGE_PROVISIONER: [&str; 2] = [annotation::STORAGE_PROVISIONER, annotation::BETA_STORAGE_PROVISIONER];
/// On a StorageClass: claims without a class get this one.
pub const IS_DEFAULT_CLASS: [&str; 2] =
    [annotation::IS_DEFAULT_STORAGE_CLASS, annotation::BETA_IS_DEFAULT_STORAGE_CLASS];

/// The provisioner of classes whose volumes people make themselves.
pub const NO_PROVISIONER: &str = "kubernetes.io/no-provisioner";
pub const WAIT_FOR_FIRST_CONSUMER: &str = "WaitForFirstConsumer";
pub const READ_WRITE_ONCE_POD: &str = "ReadWriteOncePod";
pub const FILESYSTEM: &str = "Filesystem";
pub const BLOCK: &str = "Block";
pub const STORAGE: &str = "storage";

/// Volumes that Forestay makes itself: folders on the node of a claim's first consumer.
pub mod local {
    use std::path::{Path, PathBuf};

    use proto::{
        Kind,
        k8s::core::v1::{
            LocalVolumeSource, Node, NodeSelector, NodeSelectorRequirement, NodeSelectorTerm, PersistentVolume,
            VolumeNodeAffinity,
        },
    };

    use crate::label::HOSTNAME;

    /// How much of a claim's name is part of its directory's name, which is limited to 255 bytes.
    const CLAIM_NAME_BYTES_MAX: usize = 100;

    /// The built-in provisioner.
    pub const PROVISIONER: &str = "forestay.dev/local-folder";
    pub use crate::{
        annotation::VOLUME_FOLDERS as FOLDERS,
        finalizer::VOLUME_FOLDER as FOLDER,
        label::{NODE, PEER_NODE as PEER},
    };

    pub fn is_provisioner(name: &str) -> bool {
        super::Layout::of_provisioner(name).is_some()
    }

    /// Whether the built-in provisioner made the volume.
    pub fn is_local(volume: &PersistentVolume) -> bool {
        volume.meta().annotations.get(super::PROVISIONED_BY).is_some_and(|name| is_provisioner(name))
    }

    /// The node that has the folder of a volume made by the built-in provisioner.
    pub fn node(volume: &PersistentVolume) -> Option<&str> {
        volume.meta().labels.get(NODE).filter(|_| is_local(volume)).map(String::as_str)
    }

    /// The node that has, or is to receive, the second copy of a replicated volume.
    pub fn peer(volume: &PersistentVolume) -> Option<&str> {
        let peer = volume.meta().labels.get(PEER)?;
        (super::Layout::of(volume) == super::Layout::Replicated).then_some(peer.as_str())
    }

    /// The volume's [`node`] and [`peer`].
    pub fn holders(volume: &PersistentVolume) -> impl Iterator<Item = &str> {
        node(volume).into_iter().chain(peer(volume))
    }

    /// The volume's folder below those of its node. Only its name counts: the node's data may have been moved.
    pub fn folder(volume: &PersistentVolume, folders: &Path) -> Option<PathBuf> {
        let source = volume.spec.as_ref()?.persistent_volume_source.as_ref()?.local.as_ref()?;
        let name = Path::new(&source.path).file_name()?;
        Some(folders.join(name))
    }

    /// The name of the volume's directory.
    pub fn directory(volume: &PersistentVolume) -> Option<&str> {
        let source = volume.spec.as_ref()?.persistent_volume_source.as_ref()?.local.as_ref()?;
        Path::new(&source.path).file_name()?.to_str()
    }

    /// The name that the provisioner gives to the directory of a new volume.
    pub fn directory_name(namespace: &str, claim: &str, volume: &str) -> String {
        let claim: String = claim.chars().take(CLAIM_NAME_BYTES_MAX).collect();
        format!("{namespace}_{claim}_{volume}")
    }

    /// The namespace and the possibly truncated claim name in a [`directory_name`].
    pub fn claim_of_directory(directory: &str) -> Option<(&str, &str)> {
        let (namespace, rest) = directory.split_once('_')?;
        Some((namespace, rest.split_once('_')?.0))
    }

    /// Points the volume at the directory `path` on `node`.
    pub fn set_location(volume: &mut PersistentVolume, node: &Node, path: String) {
        let node = node.meta();
        let on_node = NodeSelectorRequirement {
            key: HOSTNAME.to_owned(),
            operator: "In".to_owned(),
            values: vec![node.labels.get(HOSTNAME).unwrap_or(&node.name).clone()],
        };
        let term = NodeSelectorTerm { match_expressions: vec![on_node], match_fields: Vec::new() };
        volume.meta_mut().labels.insert(NODE.to_owned(), node.name.clone());
        let spec = volume.spec.get_or_insert_default();
        spec.node_affinity =
            Some(VolumeNodeAffinity { required: Some(NodeSelector { node_selector_terms: vec![term] }) });
        spec.persistent_volume_source.get_or_insert_default().local = Some(LocalVolumeSource { path, fs_type: None });
    }

    /// [`set_location`] for a directory that already has files. The kubelet never creates an empty one in its place.
    pub fn set_existing_location(volume: &mut PersistentVolume, node: &Node, path: String) {
        set_location(volume, node, path);
        crate::meta::add_finalizer(volume.meta_mut(), FOLDER);
        volume.meta_mut().annotations.remove(crate::annotation::RESTORE_VOLUME);
    }
}

/// The claim's class; empty where it wants volumes without one.
pub fn claim_class(claim: &PersistentVolumeClaim) -> &str {
    let own = claim.spec.as_ref().and_then(|spec| spec.storage_class_name.as_deref());
    claim.meta().annotations.get(CLASS_ANNOTATION).map(String::as_str).or(own).unwrap_or_default()
}

/// Whether the claim says which class it wants, be it none. Otherwise it gets the default class.
pub fn has_class(claim: &PersistentVolumeClaim) -> bool {
    claim.meta().annotations.contains_key(CLASS_ANNOTATION)
        || claim.spec.as_ref().is_some_and(|spec| spec.storage_class_name.is_some())
}

pub fn volume_class(volume: &PersistentVolume) -> &str {
    let own = volume.spec.as_ref().map(|spec| spec.storage_class_name.as_str());
    volume.meta().annotations.get(CLASS_ANNOTATION).map(String::as_str).or(own).unwrap_or_default()
}

pub fn is_default_class(class: &StorageClass) -> bool {
    IS_DEFAULT_CLASS.iter().any(|name| class.meta().annotations.get(*name).is_some_and(|value| value == "true"))
}

/// The class of claims without one: the youngest of those marked as default, then the first by name.
pub fn default_class(classes: &[Arc<StorageClass>]) -> Option<&Arc<StorageClass>> {
    let age = |class: &Arc<StorageClass>| {
        let meta = class.meta();
        (Reverse(meta.creation_timestamp.as_ref().map(|time| time.seconds)), meta.name.clone())
    };
    classes.iter().filter(|class| is_default_class(class)).min_by_key(|class| age(class))
}

/// Whether volumes of the class are bound or made only once a pod needs them.
pub fn waits_for_consumer(class: &StorageClass) -> bool {
    class.volume_binding_mode.as_deref() == Some(WAIT_FOR_FIRST_CONSUMER)
}

/// The storage that a claim requests.
pub fn requested(claim: &PersistentVolumeClaim) -> Amount {
    let resources = claim.spec.as_ref().and_then(|spec| spec.resources.as_ref());
    resources.and_then(|resources| resources.requests.get(STORAGE)).and_then(Amount::of).unwrap_or_default()
}

pub fn capacity(volume: &PersistentVolume) -> Amount {
    volume.spec.as_ref().and_then(|spec| spec.capacity.get(STORAGE)).and_then(Amount::of).unwrap_or_default()
}

pub fn has_access_mode(claim: &PersistentVolumeClaim, mode: &str) -> bool {
    claim.spec.as_ref().is_some_and(|spec| spec.access_modes.iter().any(|present| present == mode))
}

/// Whether the binding of a claim is complete: its pods can be placed.
pub fn is_bound(claim: &PersistentVolumeClaim) -> bool {
    claim.spec.as_ref().is_some_and(|spec| !spec.volume_name.is_empty())
        && claim.meta().annotations.contains_key(BIND_COMPLETED)
}

/// Whether a volume is reserved for this claim, by the binder or by the user. A user need not know the claim's uid.
pub fn is_reserved_for(volume: &PersistentVolume, claim: &PersistentVolumeClaim) -> bool {
    let reference = volume.spec.as_ref().and_then(|spec| spec.claim_ref.as_ref());
    let meta = claim.meta();
    reference.is_some_and(|reference| {
        reference.name == meta.name
            && reference.namespace == meta.namespace
            && (reference.uid.is_empty() || reference.uid == meta.uid)
    })
}

pub fn is_claimed(volume: &PersistentVolume) -> bool {
    volume.spec.as_ref().is_some_and(|spec| spec.claim_ref.is_some())
}

/// Whether pods on a node can use the volume. Only the node's labels count, as in Kubernetes.
pub fn is_reachable(volume: &PersistentVolume, node_labels: &BTreeMap<String, String>) -> bool {
    let affinity = volume.spec.as_ref().and_then(|spec| spec.node_affinity.as_ref());
    let required = affinity.and_then(|affinity| affinity.required.as_ref());
    required.is_none_or(|required| node::matches(required, "", node_labels))
}

/// Whether a node meets one of a class's terms for new volumes; every node does where there are none.
pub fn is_in_topology(terms: &[TopologySelectorTerm], node_labels: &BTreeMap<String, String>) -> bool {
    let meets = |term: &TopologySelectorTerm| {
        let mut expressions = term.match_label_expressions.iter();
        expressions.all(|wanted| node_labels.get(&wanted.key).is_some_and(|value| wanted.values.contains(value)))
    };
    terms.is_empty() || terms.iter().any(meets)
}

/// Why a claim that asks for this volume by name cannot have it, in Kubernetes' words.
pub fn mismatch(volume: &PersistentVolume, claim: &PersistentVolumeClaim) -> Option<String> {
    if is_deleting(volume.meta()) {
        return Some(format!("the volume is marked for deletion {:?}", volume.meta().name));
    }
    let is_smaller = capacity(volume) < requested(claim);
    [
        (is_smaller, "requested PV is too small"),
        (volume_class(volume) != claim_class(claim), "storageClassName does not match"),
        (!is_same_attributes_class(volume, claim), "volumeAttributesClassName does not match"),
        (!is_same_mode(volume, claim), "incompatible volumeMode"),
        (!has_access_modes(volume, claim), "incompatible accessMode"),
    ]
    .into_iter()
    .find_map(|(is_mismatch, why)| is_mismatch.then(|| why.to_owned()))
}

/// Whether a claim that names no volume may be bound to this one, which is reserved for nobody.
pub fn fits(volume: &PersistentVolume, claim: &PersistentVolumeClaim) -> bool {
    let phase = volume.status.as_ref().map_or("", |status| status.phase.as_str());
    let selector = claim.spec.as_ref().and_then(|spec| spec.selector.as_ref());
    let is_selected =
        selector.is_none() || Labels::of(selector).is_ok_and(|selector| selector.matches(&volume.meta().labels));
    !is_claimed(volume) && phase == phase::volume::AVAILABLE && is_selected && mismatch(volume, claim).is_none()
}

/// The volume to bind a claim to: one that is reserved for it, else the one that wastes least: it has the fewest access
/// modes, then the least capacity. Of equal ones the first by name.
pub fn best_match<'a>(
    claim: &PersistentVolumeClaim,
    volumes: impl IntoIterator<Item = &'a Arc<PersistentVolume>>,
) -> Option<&'a Arc<PersistentVolume>> {
    let waste = |volume: &PersistentVolume| {
        let modes = volume.spec.as_ref().map_or(0, |spec| spec.access_modes.len());
        (!is_reserved_for(volume, claim), modes, capacity(volume), volume.meta().name.clone())
    };
    let is_reserved = |volume: &PersistentVolume| {
        is_reserved_for(volume, claim)
            && !is_deleting(volume.meta())
            && capacity(volume) >= requested(claim)
            && is_same_mode(volume, claim)
            && is_same_attributes_class(volume, claim)
    };
    let candidates = volumes.into_iter().filter(|volume| is_reserved(volume) || fits(volume, claim));
    candidates.min_by_key(|volume| waste(volume))
}

fn is_same_mode(volume: &PersistentVolume, claim: &PersistentVolumeClaim) -> bool {
    let own = volume.spec.as_ref().and_then(|spec| spec.volume_mode.as_deref()).unwrap_or(FILESYSTEM);
    own == claim.spec.as_ref().and_then(|spec| spec.volume_mode.as_deref()).unwrap_or(FILESYSTEM)
}

fn is_same_attributes_class(volume: &PersistentVolume, claim: &PersistentVolumeClaim) -> bool {
    let own = volume.spec.as_ref().and_then(|spec| spec.volume_attributes_class_name.as_deref()).unwrap_or_default();
    let wanted = claim.spec.as_ref().and_then(|spec| spec.volume_attributes_class_name.as_deref());
    own == wanted.unwrap_or_default()
}

fn has_access_modes(volume: &PersistentVolume, claim: &PersistentVolumeClaim) -> bool {
    let offered = volume.spec.as_ref().map(|spec| spec.access_modes.as_slice()).unwrap_or_default();
    claim.spec.as_ref().is_none_or(|spec| spec.access_modes.iter().all(|mode| offered.contains(mode)))
}

/// A volume of a pod that stands for a claim.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ClaimUse {
    /// Name of the volume in the pod.
    pub volume: String,
    pub claim: String,
    pub read_only: bool,
    /// The claim is made from a template in the pod, and goes with it.
    pub is_ephemeral: bool,
}

/// The claims that a pod uses.
pub fn claims_of(pod: &Pod) -> Vec<ClaimUse> {
    let claim_of = |volume: &proto::k8s::core::v1::Volume| {
        let source = volume.volume_source.as_ref()?;
        let (claim, read_only, is_ephemeral) = match (&source.persistent_volume_claim, &source.ephemeral) {
            (Some(claim), _) => (claim.claim_name.clone(), claim.read_only, false),
            (None, Some(_)) => (format!("{}-{}", pod.meta().name, volume.name), false, true),
            (None, None) => return None,
        };
        Some(ClaimUse { volume: volume.name.clone(), claim, read_only, is_ephemeral })
    };
    spec(pod).volumes.iter().filter_map(claim_of).collect()
}

/// Why a claim is not that of a pod's ephemeral volume, though it has its name; in Kubernetes' words.
pub fn foreign(pod: &ObjectMeta, claim: &PersistentVolumeClaim) -> Option<String> {
    let claim = claim.meta();
    let is_own = claim.namespace == pod.namespace && is_controlled_by(claim, &pod.uid);
    (!is_own).then(|| {
        let names = (&claim.namespace, &claim.name, &pod.namespace, &pod.name);
        format!("PVC {}/{} was not created for pod {}/{} (pod is not owner)", names.0, names.1, names.2, names.3)
    })
}

#[cfg(test)]
mod tests {
    use proto::k8s::{
        core::v1::{
            NodeSelector, NodeSelectorRequirement, NodeSelectorTerm, ObjectReference, PersistentVolumeClaimSpec,
            PersistentVolumeSpec, PersistentVolumeStatus, VolumeNodeAffinity, VolumeResourceRequirements,
        },
        meta::v1::{LabelSelector, Time},
        resource::Quantity,
    };

    use super::*;

    fn storage(size: &str) -> BTreeMap<String, Quantity> {
        [(STORAGE.to_owned(), Quantity { string: size.to_owned() })].into()
    }

    fn volume(name: &str, size: &str, modes: &[&str]) -> PersistentVolume {
        let spec = PersistentVolumeSpec {
            capacity: storage(size),
            access_modes: modes.iter().map(|mode| (*mode).to_owned()).collect(),
            ..Default::default()
        };
        let status = PersistentVolumeStatus { phase: "Available".into(), ..Default::default() };
        let mut volume = PersistentVolume { spec: Some(spec), status: Some(status), ..Default::default() };
        volume.meta_mut().name = name.into();
        volume
    }

    fn claim(size: &str) -> PersistentVolumeClaim {
        let resources = VolumeResourceRequirements { requests: storage(size), ..Default::default() };
        let access_modes = vec!["ReadWriteOnce".to_owned()];
        let spec = PersistentVolumeClaimSpec { access_modes, resources: Some(resources), ..Default::default() };
        let mut claim = PersistentVolumeClaim { spec: Some(spec), ..Default::default() };
        (claim.meta_mut().namespace, claim.meta_mut().name) = ("default".into(), "data".into());
        claim.meta_mut().uid = "u1".into();
        claim
    }

    fn chosen(claim: &PersistentVolumeClaim, volumes: &[PersistentVolume]) -> Option<String> {
        let volumes: Vec<_> = volumes.iter().cloned().map(Arc::new).collect();
        best_match(claim, &volumes).map(|volume| volume.meta().name.clone())
    }

    #[test]
    fn a_claim_gets_the_volume_that_wastes_least() {
        let once = &["ReadWriteOnce"][..];
        let all = [
            volume("large", "10Gi", once),
            volume("small", "512Mi", once),
            volume("shared", "1Gi", &["ReadWriteOnce", "ReadWriteMany"]),
            volume("just", "2Gi", once),
            volume("read", "1Gi", &["ReadOnlyMany"]),
        ];
        assert_eq!(chosen(&claim("1Gi"), &all).as_deref(), Some("just"));
        assert_eq!(chosen(&claim("11Gi"), &all), None);
        let mut reserved = volume("reserved", "20Gi", once);
        let reference = ObjectReference { namespace: "default".into(), name: "data".into(), ..Default::default() };
        reserved.spec.as_mut().unwrap().claim_ref = Some(reference);
        let with_reserved: Vec<_> = all.iter().cloned().chain([reserved.clone()]).collect();
        assert_eq!(chosen(&claim("1Gi"), &with_reserved).as_deref(), Some("reserved"));
        let mut other = claim("1Gi");
        other.meta_mut().name = "other".into();
        assert_eq!(chosen(&other, &[reserved]), None, "it is reserved for another claim");
    }

    #[test]
    fn class_selector_and_mode_have_to_match() {
        let mut fast = volume("fast", "1Gi", &["ReadWriteOnce"]);
        fast.spec.as_mut().unwrap().storage_class_name = "fast".into();
        fast.meta_mut().labels.insert("disk".into(), "ssd".into());
        let mut wanted = claim("1Gi");
        assert_eq!(chosen(&wanted, std::slice::from_ref(&fast)), None);
        wanted.spec.as_mut().unwrap().storage_class_name = Some("fast".into());
        assert!(chosen(&wanted, std::slice::from_ref(&fast)).is_some());
        let selector = |disk: &str| LabelSelector {
            match_labels: [("disk".to_owned(), disk.to_owned())].into(),
            ..Default::default()
        };
        wanted.spec.as_mut().unwrap().selector = Some(selector("hdd"));
        assert_eq!(chosen(&wanted, std::slice::from_ref(&fast)), None);
        wanted.spec.as_mut().unwrap().selector = Some(selector("ssd"));
        wanted.spec.as_mut().unwrap().volume_mode = Some("Block".into());
        assert_eq!(mismatch(&fast, &wanted).as_deref(), Some("incompatible volumeMode"));
        assert_eq!(chosen(&wanted, &[fast]), None);
    }

    #[test]
    fn the_youngest_default_class_counts() {
        let class = |name: &str, created: i64, default: &str| {
            let mut class = StorageClass::default();
            class.meta_mut().name = name.into();
            class.meta_mut().creation_timestamp = Some(Time { seconds: created, nanos: 0 });
            class.meta_mut().annotations.insert(IS_DEFAULT_CLASS[0].into(), default.into());
            Arc::new(class)
        };
        let classes = [class("c", 1, "true"), class("b", 2, "true"), class("a", 2, "true"), class("d", 3, "false")];
        assert_eq!(default_class(&classes).unwrap().meta().name, "a");
        assert!(default_class(&classes[3..]).is_none());
    }

    #[test]
    fn a_volume_is_reached_from_the_nodes_of_its_affinity() {
        let requirement = NodeSelectorRequirement {
            key: "kubernetes.io/hostname".into(),
            operator: "In".into(),
            values: vec!["n1".into()],
        };
        let term = NodeSelectorTerm { match_expressions: vec![requirement], match_fields: Vec::new() };
        let mut local = volume("local", "1Gi", &["ReadWriteOnce"]);
        assert!(is_reachable(&local, &BTreeMap::new()));
        local.spec.as_mut().unwrap().node_affinity =
            Some(VolumeNodeAffinity { required: Some(NodeSelector { node_selector_terms: vec![term] }) });
        let labels = |name: &str| [("kubernetes.io/hostname".to_owned(), name.to_owned())].into();
        assert!(is_reachable(&local, &labels("n1")) && !is_reachable(&local, &labels("n2")));
    }
}

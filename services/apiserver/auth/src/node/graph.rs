//! What the pods of each node use. Follows the store, as the caches of admission do.

use std::{
    collections::{BTreeSet, HashMap, HashSet},
    sync::Arc,
};

use apiserver_request::{named::Named, protobuf_field, status_error::Result};
use apiserver_storage::{Entry, Event, Objects, keys};
use objects::{annotation::CONFIG_MIRROR, volume::local};
use parking_lot::RwLock;
use proto::{
    Kind,
    codec::{ResourceInfo, schema},
    k8s::core::v1::PersistentVolume,
};
use tracing::warn;

use super::{
    bound_pod::BoundPod,
    references::{UsedKind, UsedObject, of_encoded_pod, secrets_of_volume},
};

/// Group and plural.
const KINDS: &[(&str, &str)] = &[
    ("", "persistentvolumes"),
    ("", "pods"),
    ("certificates.k8s.io", POD_CERTIFICATE_REQUESTS),
    ("resource.k8s.io", "resourceslices"),
    ("storage.k8s.io", "volumeattachments"),
];
const POD_CERTIFICATE_REQUESTS: &str = "podcertificaterequests";
const POD_UID: &[u32] = &[1, 5];
const POD_ANNOTATION_KEYS: &[u32] = &[1, 12, 1];
const POD_NODE_NAME: &[u32] = &[2, 10];
/// Fields that may add references to a running pod: ephemeral containers, and statuses of ResourceClaims.
const LATE_REFERENCES: &[&[u32]] = &[&[2, 34], &[3, 15], &[3, 18]];
/// `spec.nodeName` of a VolumeAttachment, a ResourceSlice and a PodCertificateRequest.
const ATTACHMENT_NODE: &[u32] = &[2, 3];
const SLICE_NODE: &[u32] = &[2, 3];
const REQUEST_NODE: &[u32] = &[2, 6];

#[derive(Default)]
pub(crate) struct NodeGraph {
    relations: RwLock<Relations>,
}

/// Namespace and name of a pod.
pub type PodName = (String, String);

#[derive(Default)]
struct Relations {
    /// Pods that are bound to a node.
    pods: HashSet<BoundPod>,
    pods_by_node: HashMap<Arc<str>, HashSet<BoundPod>>,
    /// The revision of the last change of the above.
    placed_at: i64,
    /// The nodes on which an object is used, each with the number of its pods that do.
    users: HashMap<Arc<UsedObject>, HashMap<Arc<str>, usize>>,
    /// A reusable key for lookups in `users`.
    lookup: Option<UsedObject>,
    volumes: HashMap<String, Volume>,
    /// Secrets by namespace and name, with the volumes that need them.
    secrets_of_volumes: HashMap<(String, String), BTreeSet<String>>,
    /// The nodes of VolumeAttachments and ResourceSlices by plural and name, of PodCertificateRequests by `namespace/name`.
    of_nodes: HashMap<(&'static str, String), String>,
}

struct Volume {
    /// Namespace and name.
    claim: Option<(String, String)>,
    /// The nodes that store a built-in volume.
    holders: Vec<String>,
    secrets: Vec<(String, String)>,
}

impl NodeGraph {
    /// Fills the graph from the store, at one revision.
    ///
    /// # Errors
    /// The store's.
    pub async fn load(&self, objects: &Objects, revision: i64) -> Result<()> {
        let mut relations = Relations::default();
        for info in KINDS.iter().filter_map(|(group, plural)| schema().resource(group, plural)) {
            let prefix = keys::resource_prefix(info);
            let add = |entry: &Entry| {
                let name = &entry.key[prefix.len()..];
                let (namespace, name) = name.split_once('/').unwrap_or(("", name));
                relations.set(info, namespace, name, Some(&entry.raw));
            };
            objects.for_each(&prefix, revision, add).await?;
        }
        relations.placed_at = revision;
        *self.relations.write() = relations;
        Ok(())
    }

    /// Applies a change from the watch cache.
    pub fn observe(&self, event: &Event) {
        let resource = &event.resource.resource;
        if !KINDS.contains(&(resource.group.as_str(), resource.plural.as_str())) || event.is_unreadable() {
            return;
        }
        let raw = event.object().map(|object| &*object.raw);
        // Most changes are of statuses.
        if resource.plural == "pods"
            && raw.is_some_and(|raw| self.relations.read().is_settled(&event.namespace, &event.name, raw))
        {
            return;
        }
        let mut relations = self.relations.write();
        relations.set(event.resource, &event.namespace, &event.name, raw);
        relations.placed_at = i64::try_from(event.revision).unwrap_or_default();
    }

    /// Stores what an object relates to, or removes it if there is no message.
    #[cfg(test)]
    pub(super) fn set(&self, info: &ResourceInfo, namespace: &str, name: &str, raw: Option<&[u8]>) {
        self.relations.write().set(info, namespace, name, raw);
    }

    /// The pods of a node, and the revision since which these are all. `None` if they are a quarter of all pods or more.
    pub fn pods_on(&self, node: &str) -> Option<(i64, Vec<PodName>)> {
        let relations = self.relations.read();
        let pods = relations.pods_by_node.get(node);
        let is_small = pods.map_or(0, HashSet::len) < relations.pods.len() / 4;
        let names = pods.into_iter().flatten().map(BoundPod::parts);
        let names = names.map(|(namespace, name)| (namespace.to_owned(), name.to_owned()));
        is_small.then(|| (relations.placed_at, names.collect()))
    }

    /// Whether a pod on the node uses the object, or a volume of such a pod does.
    pub fn uses(&self, node: &str, kind: UsedKind, namespace: &str, name: &str) -> bool {
        let used = UsedObject { kind, namespace: namespace.to_owned(), name: name.to_owned() };
        let relations = self.relations.read();
        if relations.is_used(node, &used) {
            return true;
        }
        if kind != UsedKind::Secret {
            return false;
        }
        let volumes = relations.secrets_of_volumes.get(&(used.namespace, used.name));
        volumes.is_some_and(|volumes| volumes.iter().any(|volume| relations.mounts(node, volume)))
    }

    /// Whether a pod on the node uses the volume, or the volume is a folder there.
    pub fn mounts(&self, node: &str, volume: &str) -> bool {
        self.relations.read().mounts(node, volume)
    }

    /// Whether the volume's folder is on the node. Also true for an unknown volume: it may be new, and a kubelet that
    /// releases one which is gone has to learn that, not that it lacks a right.
    pub fn may_keep_folder(&self, node: &str, volume: &str) -> bool {
        self.relations
            .read()
            .volumes
            .get(volume)
            .is_none_or(|volume| volume.holders.iter().any(|holder| holder == node))
    }

    /// Whether a VolumeAttachment or ResourceSlice is of this node.
    pub fn is_of_node(&self, node: &str, plural: &str, name: &str) -> bool {
        let relations = self.relations.read();
        let kind = KINDS.iter().find(|(_, known)| *known == plural);
        kind.and_then(|(_, kind)| relations.of_nodes.get(&(*kind, name.to_owned()))).is_some_and(|found| found == node)
    }

    /// Whether the pod is bound to the node.
    pub fn runs(&self, node: &str, namespace: &str, name: &str) -> bool {
        let relations = self.relations.read();
        relations.pods.get(&(namespace, name) as &dyn Named).is_some_and(|pod| pod.node() == node)
    }
}

#[cfg(test)]
impl NodeGraph {
    pub(super) fn is_empty(&self) -> bool {
        let Relations { pods, users, volumes, secrets_of_volumes, of_nodes, .. } = &*self.relations.read();
        users.is_empty()
            && volumes.is_empty()
            && secrets_of_volumes.is_empty()
            && of_nodes.is_empty()
            // Mirror pods use nothing.
            && pods.iter().all(|pod| pod.uses().is_empty())
    }
}

impl Relations {
    /// Whether an update of a pod cannot change what it uses.
    fn is_settled(&self, namespace: &str, name: &str, raw: &[u8]) -> bool {
        let node = protobuf_field::text(raw, POD_NODE_NAME);
        let Some(known) = self.pods.get(&(namespace, name) as &dyn Named) else { return node.is_empty() };
        known.node() == node
            && known.uid() == protobuf_field::text(raw, POD_UID)
            && LATE_REFERENCES.iter().all(|path| protobuf_field::field(raw, path).is_none())
    }

    fn set(&mut self, info: &ResourceInfo, namespace: &str, name: &str, raw: Option<&[u8]>) {
        match info.resource.plural.as_str() {
            "pods" => self.set_pod(namespace, name, raw),
            "persistentvolumes" => self.set_volume(name, raw),
            "resourceslices" => self.set_node("resourceslices", name, raw, SLICE_NODE),
            POD_CERTIFICATE_REQUESTS => {
                self.set_node(POD_CERTIFICATE_REQUESTS, &format!("{namespace}/{name}"), raw, REQUEST_NODE);
            }
            _ => self.set_node("volumeattachments", name, raw, ATTACHMENT_NODE),
        }
    }

    fn set_node(&mut self, plural: &'static str, name: &str, raw: Option<&[u8]>, path: &[u32]) {
        match raw.map(|raw| protobuf_field::text(raw, path)).filter(|node| !node.is_empty()) {
            Some(node) => drop(self.of_nodes.insert((plural, name.to_owned()), node.to_owned())),
            None => drop(self.of_nodes.remove(&(plural, name.to_owned()))),
        }
    }

    fn set_pod(&mut self, namespace: &str, name: &str, raw: Option<&[u8]>) {
        if let Some(old) = self.pods.take(&(namespace, name) as &dyn Named) {
            self.release(&old);
            if let Some(pods) = self.pods_by_node.get_mut(old.node()) {
                pods.remove(&old);
                if pods.is_empty() {
                    self.pods_by_node.remove(old.node());
                }
            }
        }
        let Some(raw) = raw.filter(|raw| !protobuf_field::text(raw, POD_NODE_NAME).is_empty()) else { return };
        if !protobuf_field::is_intact(raw) {
            return warn!(
                namespace,
                name, "cannot decode a pod: its node will be denied access to the objects that the pod references"
            );
        }
        let node = protobuf_field::text(raw, POD_NODE_NAME);
        let node = self.pods_by_node.get_key_value(node).map_or_else(|| node.into(), |(known, _)| known.clone());
        let mut is_mirror = false;
        protobuf_field::for_each(raw, POD_ANNOTATION_KEYS, &mut |key| is_mirror |= key == CONFIG_MIRROR.as_bytes());
        // A node can create mirror pods: they must not give it access to anything.
        let used = if is_mirror { Vec::new() } else { of_encoded_pod(raw) };
        let mut uses = Vec::with_capacity(used.len());
        let mut wanted = self.lookup.take().unwrap_or(UsedObject {
            kind: UsedKind::Secret,
            namespace: String::new(),
            name: String::new(),
        });
        namespace.clone_into(&mut wanted.namespace);
        for (kind, name) in used {
            wanted.kind = kind;
            wanted.name.replace_range(.., &name);
            // Pods that use the same object share its name.
            let used =
                self.users.get_key_value(&wanted).map_or_else(|| Arc::new(wanted.clone()), |(known, _)| known.clone());
            *self.users.entry(used.clone()).or_default().entry(node.clone()).or_default() += 1;
            uses.push(used);
        }
        self.lookup = Some(wanted);
        let pod = BoundPod::new(namespace, name, protobuf_field::text(raw, POD_UID), node.clone(), uses);
        self.pods_by_node.entry(node).or_default().insert(pod.clone());
        self.pods.insert(pod);
    }

    fn release(&mut self, pod: &BoundPod) {
        for used in pod.uses() {
            let Some(nodes) = self.users.get_mut(used) else { continue };
            if let Some(count) = nodes.get_mut(pod.node()) {
                *count -= 1;
                if *count == 0 {
                    nodes.remove(pod.node());
                }
            }
            if nodes.is_empty() {
                self.users.remove(used);
            }
        }
    }

    fn set_volume(&mut self, name: &str, raw: Option<&[u8]>) {
        if let Some(old) = self.volumes.remove(name) {
            for secret in old.secrets {
                if let Some(volumes) = self.secrets_of_volumes.get_mut(&secret) {
                    volumes.remove(name);
                    if volumes.is_empty() {
                        self.secrets_of_volumes.remove(&secret);
                    }
                }
            }
        }
        let Some(raw) = raw else { return };
        let volume = match PersistentVolume::decode_slice(raw) {
            Ok(volume) => volume,
            Err(error) => {
                return warn!(name, %error, "cannot decode a PersistentVolume: nodes will be denied access to it");
            }
        };
        let claim = volume.spec.as_ref().and_then(|spec| spec.claim_ref.as_ref());
        let claim = claim.map(|claim| (claim.namespace.clone(), claim.name.clone()));
        let secrets = secrets_of_volume(&volume);
        let holders = local::holders(&volume).map(str::to_owned).collect();
        for secret in &secrets {
            self.secrets_of_volumes.entry(secret.clone()).or_default().insert(name.to_owned());
        }
        self.volumes.insert(name.to_owned(), Volume { claim, holders, secrets });
    }

    fn is_used(&self, node: &str, used: &UsedObject) -> bool {
        self.users.get(used).is_some_and(|nodes| nodes.contains_key(node))
    }

    fn mounts(&self, node: &str, volume: &str) -> bool {
        let Some(volume) = self.volumes.get(volume) else { return false };
        let uses_claim = |(namespace, name): &(String, String)| {
            let kind = UsedKind::PersistentVolumeClaim;
            self.is_used(node, &UsedObject { kind, namespace: namespace.clone(), name: name.clone() })
        };
        volume.holders.iter().any(|holder| holder == node) || volume.claim.as_ref().is_some_and(uses_claim)
    }
}

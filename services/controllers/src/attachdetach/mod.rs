//! Attach/detach controller: keeps VolumeAttachments for the CSI volumes that pods need, by which drivers attach volumes to
//! nodes.
//!
//! Controller and kubelet agree through two lists in the node's status. A kubelet says what it uses, then mounts what is
//! listed as attached. The controller takes a volume off its list while it is not in use, by a write that fails if the
//! node's status has changed, and detaches it afterwards. All this is done by one key for each volume: it is never
//! attached and detached at the same time, nor attached twice. PersistentVolumes with the same driver and handle are one
//! volume, whose key is the first of their names.

mod pending;
mod plan;

use std::{
    collections::{BTreeMap, BTreeSet, HashMap},
    sync::Arc,
};

use api_client::{Error, Reflector};
use controller_runtime::{Action, Controller, Key, Watches};
use jiff::Timestamp;
use objects::{
    phase,
    pod::{is_scheduled, spec, status},
    volume::{claims_of, csi, foreign},
};
use parking_lot::Mutex;
use proto::{
    Kind,
    k8s::{
        core::v1::{Node, PersistentVolume, PersistentVolumeClaim, Pod},
        storage::v1::{CsiDriver, VolumeAttachment},
    },
};

use crate::{
    node::{self, ready_status},
    podgc::is_out_of_service,
    volumes::{BY_USAGE, Usage, claim_ref, first_pods, map_pods, needs_volumes},
};
use pending::PendingNodes;
pub use plan::{Snapshot, plan};

/// The index of VolumeAttachments by their PersistentVolume.
const BY_VOLUME: &str = "volume";
/// The index of PersistentVolumes by their CSI driver.
const BY_DRIVER: &str = "driver";
/// The index of PersistentVolumes by driver and handle.
const BY_HANDLE: &str = "handle";
/// The index of nodes by the volumes that their status lists as attached.
const BY_ATTACHED: &str = "attached";
/// The index of pods that use claims, by their node.
const CONSUMERS_BY_NODE: &str = "node of consumer";
/// The index of VolumeAttachments by "volume/node", and of scheduled pods that need volumes by "namespace/claim/node".
const BY_SITE: &str = "volume on node";

type TimesByNode = Arc<BTreeMap<String, Timestamp>>;

#[derive(Clone, Default)]
pub struct Attachments {
    /// Since when attachments are not needed, by volume and node.
    unneeded: Arc<Mutex<HashMap<String, TimesByNode>>>,
    pending: PendingNodes,
    /// By node, the volumes that planned a write to its status. The node's next change may make that write conflict, so it
    /// enqueues them without backoff.
    writers: Arc<Mutex<HashMap<String, BTreeSet<String>>>>,
}

impl Controller for Attachments {
    type Snapshot = Snapshot;
    const NAME: &'static str = "attachdetach";

    fn watches(&self, watches: Watches) -> Watches {
        let volume_of = |claim: &PersistentVolumeClaim| claim.spec.as_ref().map(|spec| spec.volume_name.clone());
        let [on_attachment, on_volume, on_claim, on_driver, on_node, on_pod] = [(); 6].map(|()| self.pending.clone());
        let writers = Arc::clone(&self.writers);
        let watches = watches
            .index::<VolumeAttachment>(BY_VOLUME, |attachment| volume_name(attachment).into_iter().collect())
            .index::<VolumeAttachment>(node::BY_NODE, |attachment| node_name(attachment).into_iter().collect())
            .index::<VolumeAttachment>(BY_SITE, |attachment| {
                let site = volume_name(attachment).zip(node_name(attachment));
                site.iter().map(|(volume, node)| format!("{volume}/{node}")).collect()
            })
            .map::<VolumeAttachment>(move |caches, attachment| {
                on_attachment.mark(keys(caches, volume_name(attachment)), &node_name(attachment).unwrap_or_default())
            })
            .index::<PersistentVolume>(BY_DRIVER, |volume| {
                csi::source(volume).map(|source| source.driver.clone()).into_iter().collect()
            })
            .index::<PersistentVolume>(BY_HANDLE, |volume| unique_name(volume).into_iter().collect())
            .map_changes::<PersistentVolume>(
                |before, after| before.spec == after.spec,
                move |caches, volume| {
                    let Some(name) = unique_name(volume) else { return Vec::new() };
                    let alike = caches.cache::<PersistentVolume>().by_index(BY_HANDLE, &name);
                    on_volume.mark_all(alike.iter().map(|it| Key::of(it.as_ref())).chain([Key::of(volume)]).collect())
                },
            )
            .map_changes::<PersistentVolumeClaim>(
                move |before, after| {
                    before.meta().uid == after.meta().uid
                        && before.meta().owner_references == after.meta().owner_references
                        && volume_of(before) == volume_of(after)
                },
                move |caches, claim| on_claim.mark_all(keys(caches, volume_of(claim))),
            )
            .map_changes::<CsiDriver>(
                |before, after| before.spec == after.spec,
                move |caches, driver| {
                    let volumes = caches.cache::<PersistentVolume>().by_index(BY_DRIVER, &driver.meta().name);
                    on_driver.mark_all(volumes.iter().map(|volume| Key::of(volume.as_ref())).collect())
                },
            )
            .index::<Node>(BY_ATTACHED, |node| listed_volumes(node).cloned().collect())
            .index::<Pod>(BY_SITE, |pod| {
                let (namespace, node) = (&pod.meta().namespace, &spec(pod).node_name);
                let claims = claims_of(pod).into_iter().filter(|_| is_scheduled(pod) && needs_volumes(pod));
                claims.map(|used| format!("{namespace}/{}/{node}", used.claim)).collect()
            })
            .index::<Pod>(CONSUMERS_BY_NODE, |pod| {
                let is_consumer = is_scheduled(pod) && !claims_of(pod).is_empty();
                is_consumer.then(|| spec(pod).node_name.clone()).into_iter().collect()
            })
            .on::<Node>(move |caches, before, after| {
                let Some(node) = after.or(before) else { return Vec::new() };
                let name = &node.meta().name;
                let mut names = writers.lock().remove(name).unwrap_or_default();
                if !before.zip(after).is_some_and(|(before, after)| is_same_node(before, after)) {
                    let attachments = caches.cache::<VolumeAttachment>().by_index(node::BY_NODE, name);
                    let pods = caches.cache::<Pod>().by_index(CONSUMERS_BY_NODE, name);
                    names.extend(attachments.iter().filter_map(|attachment| volume_name(attachment)));
                    names.extend(pods.iter().flat_map(|pod| volumes_of(caches, pod)));
                }
                let volumes = caches.cache::<PersistentVolume>();
                let changed = changed_handles(before, after).into_iter();
                let changed = changed.flat_map(|handle| volumes.names_by_index(BY_HANDLE, handle, 1));
                names.extend(changed.map(|it| it.name.to_string()));
                on_node.mark(keys(caches, names), name)
            });
        map_pods(watches, move |caches, pod| on_pod.mark(keys(caches, volumes_of(caches, pod)), &spec(pod).node_name))
    }

    fn observe(&self, caches: &Reflector, key: &Key, now: Timestamp) -> Option<Snapshot> {
        let alike = alike(caches, &key.name);
        let mut volumes: Vec<&str> = alike.iter().map(|volume| volume.meta().name.as_str()).collect();
        if volumes.is_empty() {
            volumes.push(&key.name);
        }
        let source = alike.first().and_then(|volume| csi::source(volume));
        let driver = source.and_then(|source| caches.cache::<CsiDriver>().get("", &source.driver));
        let is_attachable = source.is_some() && csi::is_attached_first(driver.as_deref());
        let are_nodes_independent = is_attachable && alike.iter().all(|volume| plan::is_shared(volume));
        // Locked until the entry is back, so that no mark is lost.
        let mut pending = self.pending.0.lock();
        let mut entry = pending.remove(&key.name).filter(|_| are_nodes_independent);
        let only = entry.as_mut().map(|entry| entry.take_due(now));
        let attachments = volumes.iter().flat_map(|name| attachments_of(caches, name, only.as_ref()));
        let attachments: Vec<_> = attachments.filter(|attachment| is_own(attachment)).collect();
        if volumes[0] != key.name || alike.is_empty() && attachments.is_empty() {
            self.unneeded.lock().remove(&key.name);
            return None;
        }
        let (mut volume, mut pods) = (alike.first().cloned(), Vec::new());
        for candidate in alike.iter().filter(|_| is_attachable) {
            // An attachment keeps the PersistentVolume that it names from being deleted: it names one that is needed.
            let consumers = consumers(caches, candidate, only.as_ref(), 1);
            if pods.is_empty() && !consumers.is_empty() {
                volume = Some(candidate.clone());
            }
            pods.extend(consumers);
        }
        let nodes = caches.cache::<Node>();
        let unique_name = source.map(|source| csi::unique_name(&source.driver, &source.volume_handle));
        let listed: Vec<Arc<Node>> = match (unique_name, &only) {
            (None, _) => Vec::new(),
            (Some(handle), None) => nodes.by_index(BY_ATTACHED, &handle),
            (Some(handle), Some(names)) => {
                let found = names.iter().filter_map(|name| nodes.get("", name));
                found.filter(|node| listed_volumes(node).any(|it| *it == handle)).collect()
            }
        };
        let names = attachments.iter().filter_map(|attachment| node_name(attachment));
        let names: BTreeSet<String> = names
            .chain(pods.iter().map(|pod| spec(pod).node_name.clone()))
            .chain(listed.iter().map(|node| node.meta().name.clone()))
            .collect();
        let needed: BTreeSet<&str> = pods.iter().map(|pod| spec(pod).node_name.as_str()).collect();
        let mut all = self.unneeded.lock();
        let times = all.entry(key.name.clone()).or_default();
        let unneeded = Arc::make_mut(times);
        for node in only.unwrap_or_else(|| unneeded.keys().cloned().collect()) {
            if !names.contains(&node) || needed.contains(node.as_str()) {
                unneeded.remove(&node);
            }
        }
        for name in names.iter().filter(|name| !needed.contains(name.as_str())) {
            unneeded.entry(name.clone()).or_insert(now);
        }
        let unneeded = Arc::clone(times);
        let nodes = names.into_iter().map(|name| (name.clone(), nodes.get("", &name))).collect();
        let mut snapshot = Snapshot { volume, is_attachable, pods, attachments, nodes, unneeded, wake_at: None, now };
        let planned = plan::by_node(&snapshot);
        // Recorded before the write, because the conflicting change may arrive before the write's error.
        for (node, _) in planned.iter().filter(|(_, action)| matches!(action, Action::UpdateStatus(_))) {
            self.writers.lock().entry((*node).to_owned()).or_default().insert(key.name.clone());
        }
        if are_nodes_independent {
            let mut entry = entry.unwrap_or_default();
            for (node, action) in planned {
                entry.record(node, &action);
            }
            // One pod shows that a node needs the volume, but events go to all of them.
            snapshot.pods.retain(|pod| !entry.reporting.contains(&spec(pod).node_name));
            snapshot.pods.extend(alike.iter().flat_map(|it| consumers(caches, it, Some(&entry.reporting), usize::MAX)));
            snapshot.wake_at = entry.next_deadline();
            entry.observed_at = now;
            pending.insert(key.name.clone(), entry);
        }
        Some(snapshot)
    }

    fn plan(snapshot: &Snapshot) -> Vec<Action> {
        plan(snapshot)
    }

    fn remember(&self, key: &Key, snapshot: &Snapshot, result: Result<(), &Error>) {
        if let (Ok(()), Some(pending)) = (result, self.pending.0.lock().get_mut(&key.name))
            && pending.observed_at == snapshot.now
        {
            pending.reporting.clear();
        }
    }
}

fn keys(caches: &Reflector, volumes: impl IntoIterator<Item = String>) -> Vec<Key> {
    let key = |name: String| alike(caches, &name).first().map_or(Key::new("", &name), |first| Key::of(first.as_ref()));
    volumes.into_iter().filter(|name| !name.is_empty()).map(key).collect()
}

/// The attachments of a volume; with `only`, just those on these nodes.
fn attachments_of(caches: &Reflector, volume: &str, only: Option<&BTreeSet<String>>) -> Vec<Arc<VolumeAttachment>> {
    let cache = caches.cache::<VolumeAttachment>();
    match only {
        Some(nodes) => nodes.iter().flat_map(|node| cache.by_index(BY_SITE, &format!("{volume}/{node}"))).collect(),
        None => cache.by_index(BY_VOLUME, volume),
    }
}

fn listed_volumes(node: &Node) -> impl Iterator<Item = &String> {
    node.status.iter().flat_map(|status| &status.volumes_attached).map(|volume| &volume.name)
}

fn unique_name(volume: &PersistentVolume) -> Option<String> {
    csi::source(volume).map(|source| csi::unique_name(&source.driver, &source.volume_handle))
}

/// The PersistentVolumes with the driver and handle of this one, by name. None if it has no driver, or is gone.
fn alike(caches: &Reflector, name: &str) -> Vec<Arc<PersistentVolume>> {
    let volumes = caches.cache::<PersistentVolume>();
    let Some(handle) = volumes.get("", name).and_then(|volume| unique_name(&volume)) else { return Vec::new() };
    let mut alike = volumes.by_index(BY_HANDLE, &handle);
    alike.sort_by(|one, other| one.meta().name.cmp(&other.meta().name));
    alike
}

/// Whether an attachment has a name of [`csi::attachment_name`]. Those with other names are somebody else's, and stay.
fn is_own(attachment: &VolumeAttachment) -> bool {
    attachment.meta().name.strip_prefix("csi-").is_some_and(|hash| hash.len() == 64)
}

fn volume_name(attachment: &VolumeAttachment) -> Option<String> {
    attachment.spec.as_ref()?.source.as_ref()?.persistent_volume_name.clone()
}

fn node_name(attachment: &VolumeAttachment) -> Option<String> {
    attachment.spec.as_ref().map(|spec| spec.node_name.clone())
}

/// The names of the volumes that a pod's claims are bound to.
fn volumes_of(caches: &Reflector, pod: &Pod) -> Vec<String> {
    let claims = caches.cache::<PersistentVolumeClaim>();
    let bound = claims_of(pod).into_iter().filter_map(|used| {
        let claim = claims.get(&pod.meta().namespace, &used.claim)?;
        claim.spec.as_ref().map(|spec| spec.volume_name.clone())
    });
    bound.collect()
}

/// The pods on nodes that need a volume; with `only`, just the first `limit` on each of these nodes.
fn consumers(
    caches: &Reflector,
    volume: &PersistentVolume,
    only: Option<&BTreeSet<String>>,
    limit: usize,
) -> Vec<Arc<Pod>> {
    let Some(reference) = claim_ref(volume) else { return Vec::new() };
    let claim = caches.cache::<PersistentVolumeClaim>().get(&reference.namespace, &reference.name);
    let bound = claim.filter(|claim| {
        claim.meta().uid == reference.uid
            && claim.spec.as_ref().is_some_and(|spec| spec.volume_name == volume.meta().name)
    });
    let Some(bound) = bound else { return Vec::new() };
    let (pods, namespace, claim) = (caches.cache::<Pod>(), &reference.namespace, &reference.name);
    let mut found: Vec<Arc<Pod>> = match only {
        None => pods.by_index(BY_USAGE, &Usage::Active.of(namespace, claim)),
        Some(nodes) => {
            // A pod that is dropped below must not hide the others on its node.
            let limit = limit.saturating_add(pods.count_by_index(BY_USAGE, &Usage::Ephemeral.of(namespace, claim)));
            nodes
                .iter()
                .flat_map(|node| first_pods(&pods, BY_SITE, &format!("{namespace}/{claim}/{node}"), limit))
                .collect()
        }
    };
    found.retain(|pod| may_mount(pod, &bound));
    found
}

/// False if the claim merely has the name of one of the pod's ephemeral volumes. A running pod keeps an orphaned claim.
fn may_mount(pod: &Pod, claim: &PersistentVolumeClaim) -> bool {
    status(pod).phase == phase::pod::RUNNING
        || claims_of(pod).iter().any(|used| !used.is_ephemeral && used.claim == claim.meta().name)
        || foreign(pod.meta(), claim).is_none()
}

/// The volumes that were added to or removed from a node's list of attached volumes or its list of used volumes.
fn changed_handles<'a>(before: Option<&'a Node>, after: Option<&'a Node>) -> BTreeSet<&'a String> {
    let [before, after] = [before, after].map(|node| {
        let used = node.and_then(|node| node.status.as_ref()).into_iter().flat_map(|status| &status.volumes_in_use);
        (node.into_iter().flat_map(listed_volumes).collect::<BTreeSet<_>>(), used.collect::<BTreeSet<_>>())
    });
    before.0.symmetric_difference(&after.0).chain(before.1.symmetric_difference(&after.1)).copied().collect()
}

/// Whether two states of a node agree in the fields that all its volumes depend on.
fn is_same_node(before: &Node, after: &Node) -> bool {
    before.meta().uid == after.meta().uid
        && ready_status(before) == ready_status(after)
        && is_out_of_service(before) == is_out_of_service(after)
}

#[cfg(test)]
mod tests;

//! Volume binding: the volumes of a pod's claims must be reachable from the node, or available there for claims that
//! are not bound yet.

use std::sync::Arc;

use objects::{
    meta::is_deleting,
    phase,
    volume::{
        Layout, NO_PROVISIONER, NodeSupport, READ_WRITE_ONCE_POD, SELECTED_NODE, best_match, capacity, claim_class,
        foreign, has_access_mode, is_bound, is_in_topology, is_reachable, is_reserved_for, requested, volume_class,
        waits_for_consumer,
    },
};
use proto::{
    Kind,
    k8s::{
        core::v1::{PersistentVolume, PersistentVolumeClaim},
        meta::v1::ObjectMeta,
        storage::v1::StorageClass,
    },
};

use super::Reason;
use crate::{
    cache::{ClaimBinding, ClaimVolume, ClusterCache, CsiVolume, NodeInfo, VolumeCache, claim_key},
    cycle_state::CycleState,
    requirements::PodInfo,
};

/// What a pod's claims require of its node.
#[derive(Clone, Debug, Default)]
pub struct VolumeState<'a> {
    cache: Option<&'a VolumeCache>,
    /// Why no node fits.
    refusal: Option<String>,
    /// Those that claims are bound to.
    volumes: Vec<&'a PersistentVolume>,
    /// Those that a CSI driver has, or will make.
    csi_volumes: Vec<CsiVolume>,
    has_lost_volume: bool,
    /// Claims that wait for their first consumer.
    unbound: Vec<UnboundClaim<'a>>,
    /// Claims that only one pod may use: "namespace/name".
    exclusive: Vec<String>,
    /// The uids of the pods that use one of them.
    occupants: Vec<String>,
}

#[derive(Clone, Debug)]
struct UnboundClaim<'a> {
    key: String,
    claim: &'a PersistentVolumeClaim,
    class: &'a StorageClass,
    /// The node that was selected for it.
    node: Option<&'a str>,
    candidates: Vec<&'a Arc<PersistentVolume>>,
}

impl<'a> VolumeState<'a> {
    pub fn of(cache: &'a ClusterCache, pod: &PodInfo) -> Self {
        let mut state = Self { cache: Some(&cache.volumes), ..Self::default() };
        for used in &pod.claims {
            let key = claim_key(&pod.key.namespace, &used.claim);
            if let Err(refusal) = state.add(cache, pod, key, used.is_ephemeral) {
                return Self { refusal: Some(refusal), ..Self::default() };
            }
        }
        // Small claims first, so that they do not take the volumes which only large ones need.
        state.unbound.sort_by_key(|unbound| requested(unbound.claim));
        state
    }

    fn add(&mut self, cache: &'a ClusterCache, pod: &PodInfo, key: String, is_ephemeral: bool) -> Result<(), String> {
        let name = key.split_once('/').map_or("", |(_, name)| name);
        let Some(claim) = cache.volumes.claim(&key) else {
            return Err(if is_ephemeral {
                format!("waiting for ephemeral volume controller to create the persistentvolumeclaim {name:?}")
            } else {
                format!("persistentvolumeclaim {name:?} not found")
            });
        };
        let volume = claim.spec.as_ref().map_or("", |spec| &spec.volume_name);
        if claim.status.as_ref().is_some_and(|status| status.phase == phase::claim::LOST) {
            return Err(format!("persistentvolumeclaim {name:?} bound to non-existent persistentvolume {volume:?}"));
        }
        if is_deleting(claim.meta()) {
            return Err(format!("persistentvolumeclaim {name:?} is being deleted"));
        }
        let (namespace, own) = (pod.key.namespace.to_string(), pod.key.name.to_string());
        let owner = ObjectMeta { namespace, name: own, uid: pod.uid.clone(), ..ObjectMeta::default() };
        if let Some(refusal) = foreign(&owner, claim).filter(|_| is_ephemeral) {
            return Err(refusal);
        }
        self.csi_volumes.extend(cache.volumes.csi_volume(&key));
        if has_access_mode(claim, READ_WRITE_ONCE_POD) {
            self.occupants.extend(cache.volumes.other_users(&key, pod).cloned());
            self.exclusive.push(key.clone());
        }
        if is_bound(claim) {
            match cache.volumes.volume(volume) {
                Some(volume) => self.volumes.push(volume),
                None => self.has_lost_volume = true,
            }
            return Ok(());
        }
        let class = cache.volumes.class(claim_class(claim)).filter(|class| waits_for_consumer(class));
        let Some(class) = class.filter(|_| volume.is_empty()) else {
            return Err("pod has unbound immediate PersistentVolumeClaims".to_owned());
        };
        let assumed = cache.volumes.assumed(&key).map(|binding| &*binding.node);
        let selected = claim.meta().annotations.get(SELECTED_NODE).map(String::as_str);
        let of_class = |volume: &&Arc<PersistentVolume>| volume_class(volume) == class.meta().name;
        let candidates = match selected {
            // Provisioning has started, so an existing volume would be the claim's second one.
            Some(_) => Vec::new(),
            None => matching_volumes(claim, cache.volumes.free_for(&key).filter(of_class)),
        };
        self.unbound.push(UnboundClaim { key, claim, class, node: selected.or(assumed), candidates });
        Ok(())
    }

    /// Why no node fits, for a reason that does not depend on the node.
    pub fn refusal(&self) -> Option<&str> {
        self.refusal.as_deref()
    }

    pub fn cache(&self) -> Option<&'a VolumeCache> {
        self.cache
    }

    /// The volumes that the pod's claims are bound to.
    pub fn bound(&self) -> &[&'a PersistentVolume] {
        &self.volumes
    }

    /// The volumes of CSI drivers that the pod needs.
    pub fn csi_volumes(&self) -> &[CsiVolume] {
        &self.csi_volumes
    }

    /// Whether another pod uses a claim that is for one pod only.
    pub fn is_in_use(&self) -> bool {
        !self.occupants.is_empty()
    }

    /// Adds another pod to a node, or removes it if `by` is -1.
    pub fn update(&mut self, other: &PodInfo, by: i64) {
        let occupies =
            |key: &String| other.claims.iter().any(|used| *key == claim_key(&other.key.namespace, &used.claim));
        if self.exclusive.iter().any(occupies) {
            self.occupants.retain(|uid| *uid != other.uid);
            if by > 0 {
                self.occupants.push(other.uid.clone());
            }
        }
    }

    /// Finds a volume on this node for each unbound claim, or the reason why one of them has none.
    pub(crate) fn find_volumes(&self, node: &NodeInfo) -> Result<Vec<ClaimBinding>, Reason<'static>> {
        let mut bindings: Vec<ClaimBinding> = Vec::new();
        let mut image_bytes = 0;
        for UnboundClaim { key, claim, class, node: selected, candidates } in &self.unbound {
            if selected.is_some_and(|selected| *selected != *node.name) {
                return Err(Reason::NoVolume);
            }
            let is_open = |volume: &&Arc<PersistentVolume>| {
                let taken = ClaimVolume::Existing(volume.meta().name.clone());
                is_reachable(volume, &node.labels) && bindings.iter().all(|binding| binding.volume != taken)
            };
            let volume = match candidates.iter().copied().find(is_open) {
                Some(volume) => ClaimVolume::Existing(volume.meta().name.clone()),
                None if !can_provision(class, node) => return Err(Reason::NoVolume),
                None if self.cache.is_some_and(|cache| !cache.csi.has_storage(claim, class, &node.labels)) => {
                    return Err(Reason::NotEnoughStorage);
                }
                // The space of a claim with a selected node may already be allocated.
                None if selected.is_some() => ClaimVolume::Provisioned,
                None => {
                    image_bytes = add_image(image_bytes, claim, class, node)?;
                    ClaimVolume::Provisioned
                }
            };
            bindings.push(ClaimBinding { claim: key.clone(), node: node.name.clone(), volume });
        }
        Ok(bindings)
    }
}

/// The volumes that can serve a claim, smallest first. A volume reserved for the claim excludes all others.
fn matching_volumes<'a>(
    claim: &PersistentVolumeClaim,
    volumes: impl Iterator<Item = &'a Arc<PersistentVolume>>,
) -> Vec<&'a Arc<PersistentVolume>> {
    let mut matching: Vec<_> = volumes.filter(|volume| best_match(claim, [*volume]).is_some()).collect();
    if let Some(reserved) = matching.iter().copied().find(|volume| is_reserved_for(volume, claim)) {
        return vec![reserved];
    }
    matching.sort_by_cached_key(|volume| capacity(volume));
    matching
}

/// Adds the claim's size to the `bytes` of the pod's other new images, if its volume is one and the node can hold them all.
fn add_image(
    bytes: u64,
    claim: &PersistentVolumeClaim,
    class: &StorageClass,
    node: &NodeInfo,
) -> Result<u64, Reason<'static>> {
    let Some(layout) = Layout::of_provisioner(&class.provisioner).filter(|layout| layout.is_image()) else {
        return Ok(bytes);
    };
    let support = node.volume_support.as_deref();
    if let Some(why) = NodeSupport::obstacle(support, layout, 0) {
        return Err(Reason::Claim(format!("node {why}")));
    }
    let total = bytes.saturating_add(requested(claim).value().unsigned_abs());
    NodeSupport::obstacle(support, layout, total).map_or(Ok(total), |_| Err(Reason::NotEnoughStorage))
}

fn can_provision(class: &StorageClass, node: &NodeInfo) -> bool {
    let has_provisioner = !class.provisioner.is_empty() && class.provisioner != NO_PROVISIONER;
    let lacks_folders = node.has_stock_kubelet && objects::volume::local::is_provisioner(&class.provisioner);
    has_provisioner && !lacks_folders && is_in_topology(&class.allowed_topologies, &node.labels)
}

pub fn check<'a>(state: &CycleState<'a>, node: &'a NodeInfo, reasons: &mut Vec<Reason<'a>>) {
    let volumes = &state.volumes;
    if let Some(refusal) = &volumes.refusal {
        reasons.push(Reason::Claim(refusal.clone()));
        return;
    }
    if volumes.has_lost_volume {
        reasons.push(Reason::LostVolume);
    } else if volumes.volumes.iter().any(|volume| !is_reachable(volume, &node.labels)) {
        reasons.push(Reason::VolumeNodeAffinity);
    }
    if !volumes.unbound.is_empty() {
        reasons.extend(volumes.find_volumes(node).err());
    }
}

pub fn applies(state: &CycleState) -> bool {
    !state.pod.claims.is_empty()
}

//! Claims, volumes and storage classes, the pods that use each claim, and bindings of claims that are assumed until the
//! API shows them.

use std::{
    collections::{BTreeMap, BTreeSet, HashMap},
    sync::Arc,
};

use objects::{
    phase,
    volume::{claim_class, csi, is_bound},
};
use proto::{
    Kind,
    k8s::{
        core::v1::{PersistentVolume, PersistentVolumeClaim},
        storage::v1::StorageClass,
    },
};

use super::csi::{CsiCache, CsiVolume};
use crate::requirements::PodInfo;

/// Where the volume of a claim comes from.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ClaimVolume {
    /// The provisioner of its class creates it on the selected node.
    Provisioned,
    /// An existing volume, by name.
    Existing(String),
}

/// The volume of a claim that waited for its first consumer, selected together with the pod's node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClaimBinding {
    /// "namespace/name".
    pub claim: String,
    pub node: Arc<str>,
    pub volume: ClaimVolume,
}

#[derive(Clone, Debug, Default)]
pub struct VolumeCache {
    /// By "namespace/name".
    claims: HashMap<String, Arc<PersistentVolumeClaim>>,
    volumes: HashMap<String, Arc<PersistentVolume>>,
    /// Volumes that are not bound yet, including those reserved for a claim.
    unbound: BTreeMap<String, Arc<PersistentVolume>>,
    classes: HashMap<String, Arc<StorageClass>>,
    /// The uids of the pods on nodes, by claim.
    users: HashMap<String, Vec<String>>,
    /// Bindings that the API does not show yet, by claim.
    assumed: HashMap<String, ClaimBinding>,
    pub csi: CsiCache,
}

pub fn claim_key(namespace: &str, name: &str) -> String {
    format!("{namespace}/{name}")
}

/// Updates from the API; `None` if the object was deleted.
impl VolumeCache {
    pub fn observe_claim(&mut self, key: String, claim: Option<Arc<PersistentVolumeClaim>>) {
        if claim.as_ref().is_none_or(|claim| is_bound(claim)) {
            self.assumed.remove(&key);
        }
        set(&mut self.claims, key, claim);
    }

    pub fn observe_volume(&mut self, name: &str, volume: Option<Arc<PersistentVolume>>) {
        let is_taken = |volume: &Arc<PersistentVolume>| {
            let claim = volume.spec.as_ref().and_then(|spec| spec.claim_ref.as_ref());
            let is_available = volume.status.as_ref().is_some_and(|status| status.phase == phase::volume::AVAILABLE);
            !is_available && claim.is_some_and(|claim| !claim.uid.is_empty())
        };
        match volume.clone().filter(|volume| !is_taken(volume)) {
            Some(free) => self.unbound.insert(name.to_owned(), free),
            None => self.unbound.remove(name),
        };
        set(&mut self.volumes, name.to_owned(), volume);
    }

    pub fn observe_class(&mut self, name: &str, class: Option<Arc<StorageClass>>) {
        set(&mut self.classes, name.to_owned(), class);
    }
}

fn set<T>(map: &mut HashMap<String, T>, key: String, value: Option<T>) {
    match value {
        Some(value) => map.insert(key, value),
        None => map.remove(&key),
    };
}

impl VolumeCache {
    pub fn claim(&self, key: &str) -> Option<&PersistentVolumeClaim> {
        self.claims.get(key).map(|claim| &**claim)
    }

    pub fn volume(&self, name: &str) -> Option<&PersistentVolume> {
        self.volumes.get(name).map(|volume| &**volume)
    }

    pub fn class(&self, name: &str) -> Option<&StorageClass> {
        self.classes.get(name).map(|class| &**class)
    }

    /// The volumes that are neither bound to a claim nor assumed for another one.
    pub fn free_for(&self, claim: &str) -> impl Iterator<Item = &Arc<PersistentVolume>> {
        let others: Vec<&str> = self
            .assumed
            .values()
            .filter(|binding| binding.claim != claim)
            .filter_map(|binding| match &binding.volume {
                ClaimVolume::Existing(name) => Some(name.as_str()),
                ClaimVolume::Provisioned => None,
            })
            .collect();
        self.unbound.values().filter(move |volume| !others.contains(&volume.meta().name.as_str()))
    }

    /// The assumed binding of a claim.
    pub fn assumed(&self, claim: &str) -> Option<&ClaimBinding> {
        self.assumed.get(claim)
    }

    /// Reserves the volumes of these bindings until the API shows them.
    pub fn assume(&mut self, bindings: &[ClaimBinding]) {
        self.assumed.extend(bindings.iter().map(|binding| (binding.claim.clone(), binding.clone())));
    }

    /// Releases assumed bindings that could not be written.
    pub fn forget(&mut self, bindings: &[ClaimBinding]) {
        for binding in bindings {
            self.assumed.remove(&binding.claim);
        }
    }

    /// The uids of other pods on nodes that use the claim.
    pub fn other_users(&self, claim: &str, pod: &PodInfo) -> impl Iterator<Item = &String> {
        self.users.get(claim).into_iter().flatten().filter(|uid| **uid != pod.uid)
    }

    /// The volume of a claim, if a CSI driver has it or will make it.
    pub fn csi_volume(&self, claim: &str) -> Option<CsiVolume> {
        let found = self.claim(claim)?;
        let name = found.spec.as_ref().map_or("", |spec| spec.volume_name.as_str());
        if let Some(volume) = self.volume(name) {
            let source = csi::source(volume)?;
            return Some(CsiVolume { driver: source.driver.clone(), handle: source.volume_handle.clone() });
        }
        let class = self.class(claim_class(found))?;
        Some(CsiVolume { driver: class.provisioner.clone(), handle: format!("/claim/{claim}") })
    }

    /// The volumes of CSI drivers that a node has, or will have for these pods.
    pub fn csi_volumes_on(&self, node: &str, pods: &[Arc<PodInfo>]) -> BTreeSet<CsiVolume> {
        let claims =
            pods.iter().flat_map(|pod| pod.claims.iter().map(move |used| claim_key(&pod.key.namespace, &used.claim)));
        let attached = self.csi.attachments(node).filter_map(|attachment| {
            let handle = csi::source(self.volume(&attachment.volume)?)?.volume_handle.clone();
            Some(CsiVolume { driver: attachment.driver.clone(), handle })
        });
        claims.filter_map(|claim| self.csi_volume(&claim)).chain(attached).collect()
    }

    pub(super) fn add_pod(&mut self, pod: &PodInfo) {
        for used in &pod.claims {
            let key = claim_key(&pod.key.namespace, &used.claim);
            self.users.entry(key).or_default().push(pod.uid.clone());
        }
    }

    pub(super) fn remove_pod(&mut self, pod: &PodInfo) {
        for used in &pod.claims {
            let key = claim_key(&pod.key.namespace, &used.claim);
            let Some(users) = self.users.get_mut(&key) else { continue };
            if let Some(at) = users.iter().position(|uid| *uid == pod.uid) {
                users.swap_remove(at);
            }
            if users.is_empty() {
                self.users.remove(&key);
            }
        }
    }
}

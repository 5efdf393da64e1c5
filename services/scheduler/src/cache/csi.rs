//! CSI drivers: how many volumes a node can have of each, how much storage they have left, and which volumes are attached.

use std::{
    collections::{BTreeMap, HashMap},
    sync::Arc,
};

use objects::{resources::Amount, selector::Labels, volume::STORAGE};
use proto::k8s::{
    core::v1::PersistentVolumeClaim,
    storage::v1::{CsiDriver, CsiNode, CsiStorageCapacity, StorageClass, VolumeAttachment},
};

/// A volume by its driver, and the driver's name for it.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct CsiVolume {
    pub driver: String,
    pub handle: String,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Attachment {
    node: String,
    pub driver: String,
    /// Name of the PersistentVolume.
    pub volume: String,
}

#[derive(Clone, Debug, Default)]
pub struct CsiCache {
    /// Number of volumes that a node can have, by node and driver.
    limits: HashMap<String, BTreeMap<String, i64>>,
    /// Whether a driver reports its capacities.
    drivers: HashMap<String, bool>,
    /// By "namespace/name".
    capacities: HashMap<String, Arc<CsiStorageCapacity>>,
    /// By name.
    attachments: HashMap<String, Attachment>,
    /// The names of the attachments to a node.
    attached: HashMap<String, Vec<String>>,
}

/// Updates from the API; `None` if the object was deleted. Each returns whether a pod with volumes may fit now that did not
/// before.
impl CsiCache {
    pub fn observe_node(&mut self, name: &str, node: Option<&CsiNode>) -> bool {
        let limits: BTreeMap<String, i64> = node
            .and_then(|node| node.spec.as_ref())
            .into_iter()
            .flat_map(|spec| &spec.drivers)
            .filter_map(|driver| Some((driver.name.clone(), i64::from(driver.allocatable?.count?))))
            .collect();
        let before = match limits.is_empty() {
            true => self.limits.remove(name),
            false => self.limits.insert(name.to_owned(), limits.clone()),
        };
        // A driver without a limit takes any number.
        let is_higher = |(driver, before): (&String, &i64)| limits.get(driver).is_none_or(|limit| limit > before);
        before.unwrap_or_default().iter().any(is_higher)
    }

    pub fn observe_driver(&mut self, name: &str, driver: Option<&CsiDriver>) -> bool {
        let reports = |driver: &CsiDriver| driver.spec.as_ref().is_some_and(|spec| spec.storage_capacity == Some(true));
        let before = match driver {
            Some(driver) => self.drivers.insert(name.to_owned(), reports(driver)),
            None => self.drivers.remove(name),
        };
        before == Some(true) && !driver.is_some_and(reports)
    }

    pub fn observe_capacity(&mut self, key: String, capacity: Option<Arc<CsiStorageCapacity>>) -> bool {
        match capacity {
            Some(capacity) => self.capacities.insert(key, capacity.clone()).is_none_or(|before| before != capacity),
            None => {
                self.capacities.remove(&key);
                false
            }
        }
    }

    pub fn observe_attachment(&mut self, name: &str, attachment: Option<&VolumeAttachment>) -> bool {
        let attachment = attachment.and_then(|attachment| attachment.spec.as_ref()).and_then(|spec| {
            let volume = spec.source.as_ref()?.persistent_volume_name.clone()?;
            Some(Attachment { node: spec.node_name.clone(), driver: spec.attacher.clone(), volume })
        });
        let before = self.attachments.remove(name);
        if let Some(names) = before.as_ref().and_then(|before| self.attached.get_mut(&before.node)) {
            names.retain(|attached| attached != name);
        }
        let has_left = before.is_some() && attachment.is_none();
        if let Some(attachment) = attachment {
            self.attached.entry(attachment.node.clone()).or_default().push(name.to_owned());
            self.attachments.insert(name.to_owned(), attachment);
        }
        has_left
    }
}

impl CsiCache {
    /// Number of volumes that a node can have of each driver; those without a limit are missing.
    pub fn limits(&self, node: &str) -> Option<&BTreeMap<String, i64>> {
        if self.limits.is_empty() { None } else { self.limits.get(node) }
    }

    pub fn attachments(&self, node: &str) -> impl Iterator<Item = &Attachment> {
        let names = self.attached.get(node).into_iter().flatten();
        names.filter_map(|name| self.attachments.get(name))
    }

    /// Whether the driver of a class has enough storage for a claim that a node can reach.
    pub fn has_storage(
        &self,
        claim: &PersistentVolumeClaim,
        class: &StorageClass,
        node_labels: &BTreeMap<String, String>,
    ) -> bool {
        let resources = claim.spec.as_ref().and_then(|spec| spec.resources.as_ref());
        let Some(size) = resources.and_then(|resources| resources.requests.get(STORAGE)).and_then(Amount::of) else {
            return true;
        };
        if self.drivers.get(&class.provisioner) != Some(&true) {
            return true;
        }
        let class_name = class.metadata.as_ref().map_or("", |meta| meta.name.as_str());
        self.capacities.values().any(|capacity| {
            // The largest volume is the more precise figure.
            let largest = capacity.maximum_volume_size.as_ref().or(capacity.capacity.as_ref()).and_then(Amount::of);
            capacity.storage_class_name == class_name
                && largest.is_some_and(|largest| largest >= size)
                && Labels::of(capacity.node_topology.as_ref()).is_ok_and(|topology| topology.matches(node_labels))
        })
    }
}

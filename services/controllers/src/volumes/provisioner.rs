//! Volumes for claims that no existing one fits: local folders are made here, others by external provisioners. Pure.
//!
//! Only the PersistentVolume is written. The kubelet of its node makes the folder when the first pod starts there.

use std::sync::Arc;

use api_client::events::{NORMAL, WARNING, reference};
use controller_runtime::Action;
use jiff::{SignedDuration, Timestamp};
use objects::{
    annotation::RESTORE_VOLUME,
    condition,
    volume::{
        BOUND_BY_CONTROLLER, FILESYSTEM, Layout, NodeSupport, PROVISIONED_BY, SELECTED_NODE, STORAGE,
        STORAGE_PROVISIONER, claim_class, is_in_topology, local, requested,
    },
};
use process_runtime::clock::later;
use proto::{
    Kind,
    k8s::{
        core::v1::{Node, PersistentVolume, PersistentVolumeClaim, PersistentVolumeSpec},
        storage::v1::StorageClass,
    },
};

use super::replication::{REBUILD_AFTER, rebuild_after};

/// Provisioners of Kubernetes' own begin like this; there are none left.
const IN_TREE: &str = "kubernetes.io/";
/// A claim that no node can hold is looked at again after this time.
pub const RETRY: SignedDuration = SignedDuration::from_secs(10);

/// A node on which a volume may be made.
#[derive(Clone, Debug)]
pub struct CandidateNode {
    pub node: Arc<Node>,
    /// Local volumes that it has.
    pub volumes: usize,
    /// The size of the images that it has yet to allocate.
    pub promised_bytes: u64,
}

impl CandidateNode {
    /// Why the node cannot take `bytes` more of a layout.
    pub fn obstacle(&self, layout: Layout, bytes: i64) -> Option<String> {
        let bytes = self.promised_bytes.saturating_add(bytes.unsigned_abs());
        let why = NodeSupport::obstacle(NodeSupport::of(&self.node).as_ref(), layout, bytes)?;
        Some(format!("node {} {why}", self.node.meta().name))
    }

    fn obstacle_for(&self, claim: &PersistentVolumeClaim, class: &StorageClass) -> Option<String> {
        self.obstacle(Layout::of_provisioner(&class.provisioner)?, requested(claim).value())
    }
}

/// The reasons of the first few nodes, if no node can hold the claim's volume.
pub fn obstacles(claim: &PersistentVolumeClaim, class: &StorageClass, sites: &[CandidateNode]) -> Option<String> {
    let mut reasons = sites.iter().map(|site| site.obstacle_for(claim, class)).collect::<Option<Vec<_>>>()?;
    reasons.sort();
    reasons.truncate(3);
    (!reasons.is_empty()).then(|| reasons.join("; "))
}

/// Makes a volume for a claim, or asks the provisioner of its class to.
pub fn provision(
    claim: &PersistentVolumeClaim,
    class: Option<&StorageClass>,
    sites: &[CandidateNode],
    now: Timestamp,
) -> Vec<Action> {
    let fail = |why: String| vec![Action::event(claim, WARNING, "ProvisioningFailed", why)];
    let Some(class) = class else {
        return fail(format!("storageclass.storage.k8s.io {:?} not found", claim_class(claim)));
    };
    if !local::is_provisioner(&class.provisioner) {
        if class.provisioner.starts_with(IN_TREE) {
            return fail(format!("no volume plugin matched name: {}", class.provisioner));
        }
        return delegate(claim, &class.provisioner);
    }
    if let Some(why) = unsupported(claim, class) {
        return fail(why);
    }
    let converted = converted_class(claim, class);
    let class = converted.as_ref().unwrap_or(class);
    let site = match claim.meta().annotations.get(SELECTED_NODE) {
        Some(selected) => match sites.first() {
            // Only this node has the files of the deleted volume, and they need no more space.
            Some(site) if claim.meta().annotations.contains_key(RESTORE_VOLUME) => Some(site),
            Some(site) => match site.obstacle_for(claim, class) {
                Some(why) => return reschedule(claim, why),
                None => Some(site),
            },
            // Another node may have kept a stale copy.
            None if claim.meta().annotations.contains_key(RESTORE_VOLUME)
                && class.provisioner == Layout::Replicated.provisioner() =>
            {
                return fail(format!(
                    "node {selected} had the current copy, but no longer exists: rejoin it, or see `stay volume list` for older copies"
                ));
            }
            None => return reschedule(claim, format!("Failed to get target node: node {selected:?} not found")),
        },
        None => choose(sites, claim, class),
    };
    let Some(site) = site else {
        let mut actions =
            fail(obstacles(claim, class, sites).unwrap_or_else(|| "no ready node can host the volume".to_owned()));
        actions.push(Action::WakeAt(later(now, RETRY)));
        return actions;
    };
    let Some(folders) = site.node.meta().annotations.get(local::FOLDERS) else {
        return fail(format!(
            "node {} has not reported a volume directory: upgrade its kubelet",
            site.node.meta().name
        ));
    };
    let volume = local_volume(claim, class, &site.node, folders);
    let remark = format!("of StorageClass {:?} on node {}", class.meta().name, site.node.meta().name);
    vec![Action::create(&volume).remark(remark).with_event(
        claim,
        ("ProvisioningSucceeded", "Successfully provisioned volume {name} {remark}"),
        ("ProvisioningFailed", "Failed to provision a volume {remark}: {error}"),
    )]
}

/// The class to which the volume of an undone claim had been converted.
fn converted_class(claim: &PersistentVolumeClaim, class: &StorageClass) -> Option<StorageClass> {
    let annotations = &claim.meta().annotations;
    let provisioner = annotations.get(volume_record::RESTORE_PROVISIONER)?;
    let layout = Layout::of_provisioner(provisioner)?;
    (annotations.contains_key(RESTORE_VOLUME) && *provisioner != class.provisioner).then(|| {
        let mut converted = StorageClass { provisioner: provisioner.clone(), ..class.clone() };
        layout.class().clone_into(&mut converted.meta_mut().name);
        converted
    })
}

/// An external provisioner watches for claims that name it.
fn delegate(claim: &PersistentVolumeClaim, provisioner: &str) -> Vec<Action> {
    let is_named = |name: &&str| claim.meta().annotations.get(*name).is_some_and(|named| named == provisioner);
    if !STORAGE_PROVISIONER.iter().all(is_named) {
        let mut asked = claim.clone();
        let names = STORAGE_PROVISIONER.iter().map(|name| ((*name).to_owned(), provisioner.to_owned()));
        asked.meta_mut().annotations.extend(names);
        return vec![Action::update(&asked).remark(format!("left to {provisioner}"))];
    }
    let message = format!(
        "Waiting for a volume to be created either by the external provisioner '{provisioner}' or manually by the \
         system administrator. If volume creation is delayed, please verify that the provisioner is running and \
         correctly registered."
    );
    vec![Action::event(claim, NORMAL, "ExternalProvisioning", message)]
}

/// What a claim or its class asks for that a local folder does not have.
fn unsupported(claim: &PersistentVolumeClaim, class: &StorageClass) -> Option<String> {
    let (spec, name) = (claim.spec.clone().unwrap_or_default(), &class.provisioner);
    if spec.data_source.is_some() || spec.data_source_ref.is_some() {
        let why = "is not a CSI plugin. Only CSI plugin can provision a claim with a datasource";
        return Some(format!("plugin {name:?} {why}"));
    }
    if spec.selector.is_some() {
        return Some(format!("claim.Spec.Selector is not supported for dynamic provisioning on {name}"));
    }
    if spec.volume_mode.as_deref().unwrap_or(FILESYSTEM) != FILESYSTEM {
        return Some(format!("{name} does not support block volume provisioning"));
    }
    if spec.volume_attributes_class_name.is_some_and(|name| !name.is_empty()) {
        return Some(format!("{name} does not support volumeAttributesClassName"));
    }
    if !class.mount_options.is_empty() {
        let options = class.mount_options.join(" ");
        let why = "Mount options are not supported by the provisioner but StorageClass";
        return Some(format!("{why} {:?} has mount options [{options}]", class.meta().name));
    }
    let parameters: Vec<&str> = class.parameters.keys().map(String::as_str).collect();
    if class.provisioner == Layout::Replicated.provisioner() {
        let unknown = parameters.iter().find(|key| **key != REBUILD_AFTER);
        let unknown = unknown.map(|key| format!("{name} accepts only the parameter {REBUILD_AFTER}, not {key}"));
        return unknown
            .or_else(|| rebuild_after(class).err().map(|error| format!("invalid parameter {REBUILD_AFTER}: {error}")));
    }
    // Minikube's provisioner ignores them, and classes that were written for it have some.
    (!parameters.is_empty() && Layout::ALL.map(Layout::provisioner).contains(&name.as_str())).then(|| {
        let (class, parameters) = (&class.meta().name, parameters.join(" "));
        format!("{name} does not accept parameters, but StorageClass {class:?} has [{parameters}]")
    })
}

/// The node that the scheduler selected cannot hold the volume: it has to select again.
fn reschedule(claim: &PersistentVolumeClaim, why: String) -> Vec<Action> {
    let mut released = claim.clone();
    released.meta_mut().annotations.remove(SELECTED_NODE);
    vec![
        Action::update(&released).remark("to be scheduled again"),
        Action::event(claim, WARNING, "ProvisioningFailed", why),
    ]
}

/// Where nobody waits for a consumer: the ready node with the fewest volumes, the first by name among equal ones.
fn choose<'a>(
    sites: &'a [CandidateNode],
    claim: &PersistentVolumeClaim,
    class: &StorageClass,
) -> Option<&'a CandidateNode> {
    let can_hold = |site: &&CandidateNode| {
        let is_ready =
            site.node.status.as_ref().is_some_and(|status| condition::is_true(&status.conditions, condition::READY));
        let is_open = site.node.spec.as_ref().is_none_or(|spec| !spec.unschedulable);
        let meta = site.node.meta();
        let is_allowed =
            is_in_topology(&class.allowed_topologies, &meta.labels) && site.obstacle_for(claim, class).is_none();
        is_ready && is_open && is_allowed && meta.annotations.contains_key(local::FOLDERS)
    };
    sites.iter().filter(can_hold).min_by_key(|site| (site.volumes, site.node.meta().name.clone()))
}

/// A volume that is a folder on one node, reserved for the claim.
fn local_volume(claim: &PersistentVolumeClaim, class: &StorageClass, node: &Node, folders: &str) -> PersistentVolume {
    let meta = claim.meta();
    let name = format!("pvc-{}", meta.uid);
    let path = format!("{folders}/{}", local::directory_name(&meta.namespace, &meta.name, &name));
    let spec = PersistentVolumeSpec {
        capacity: [(STORAGE.to_owned(), requested(claim).quantity())].into(),
        access_modes: claim.spec.as_ref().map(|spec| spec.access_modes.clone()).unwrap_or_default(),
        claim_ref: Some(reference(claim)),
        persistent_volume_reclaim_policy: class.reclaim_policy.clone().unwrap_or_else(|| "Delete".to_owned()),
        storage_class_name: class.meta().name.clone(),
        volume_mode: Some(FILESYSTEM.to_owned()),
        ..Default::default()
    };
    let mut volume = PersistentVolume { spec: Some(spec), ..Default::default() };
    local::set_location(&mut volume, node, path);
    let restored = meta.annotations.get_key_value(RESTORE_VOLUME).map(|(key, name)| (key.clone(), name.clone()));
    let meta = volume.meta_mut();
    meta.annotations.extend(restored);
    meta.name = name;
    meta.annotations.insert(BOUND_BY_CONTROLLER.to_owned(), "yes".to_owned());
    meta.annotations.insert(PROVISIONED_BY.to_owned(), class.provisioner.clone());
    volume
}

//! Adoption and release: a controller looks after the objects that its selector matches, and after no other's.

use std::{collections::BTreeMap, sync::Arc};

use api_client::Reflector;
use controller_runtime::{Action, Key, Watches};
use objects::{
    meta::{controlled_by, controller_of, is_controlled_by, is_deleting},
    reason,
    selector::Labels,
};
use proto::{
    Kind, Resource,
    k8s::{
        core::v1::{Pod, PodTemplateSpec},
        meta::v1::ObjectMeta,
    },
};

/// The index of objects by the uid of the owner that controls them.
pub const BY_CONTROLLER: &str = "controller";
/// The index of objects that nobody controls, by namespace.
pub const ORPHANS: &str = "orphans";

/// Keeps both indexes of a kind.
pub fn by_owner<K: Resource>(watches: Watches) -> Watches {
    watches
        .index::<K>(BY_CONTROLLER, |object| {
            controller_of(object.meta()).map(|owner| owner.uid.clone()).into_iter().collect()
        })
        .index::<K>(ORPHANS, |object| {
            controller_of(object.meta()).is_none().then(|| object.meta().namespace.clone()).into_iter().collect()
        })
}

/// The owner that controls an object. For an orphan, the owners in its namespace for which `adopts` is true.
pub fn owners<O: Resource>(caches: &Reflector, meta: &ObjectMeta, adopts: impl Fn(&O) -> bool) -> Vec<Key> {
    match controller_of(meta) {
        Some(owner) if owner.kind == O::KIND => vec![Key::new(&meta.namespace, &owner.name)],
        Some(_) => Vec::new(),
        None => {
            let owners = caches.cache::<O>().list_in(&meta.namespace);
            owners.iter().filter(|owner| adopts(owner)).map(|owner| Key::of(owner.as_ref())).collect()
        }
    }
}

/// Objects by their relation to an owner.
#[derive(Debug)]
pub struct ClaimedObjects<K> {
    /// Controlled by it, and matched by its selector. While the owner is being deleted: all that it controls.
    pub members: Vec<Arc<K>>,
    /// Matched, and controlled by nobody: to be adopted.
    pub adoptable: Vec<Arc<K>>,
    /// Controlled by it, and no longer matched: to be released.
    pub strays: Vec<Arc<K>>,
}

/// Sorts objects by whether they belong to `owner`. An owner that is being deleted adopts and releases nothing.
pub fn claim<O: Kind, K: Kind>(
    owner: &O,
    objects: &[Arc<K>],
    matches: impl Fn(&BTreeMap<String, String>) -> bool,
) -> ClaimedObjects<K> {
    let (mut members, mut adoptable, mut strays) = (Vec::new(), Vec::new(), Vec::new());
    let is_leaving = is_deleting(owner.meta());
    for object in objects {
        let meta = object.meta();
        let is_matched = matches(&meta.labels);
        if is_controlled_by(meta, &owner.meta().uid) {
            if is_matched || is_leaving {
                members.push(object.clone());
            } else if !is_deleting(meta) {
                strays.push(object.clone());
            }
        } else if controller_of(meta).is_none() && is_matched && !is_leaving && !is_deleting(meta) {
            adoptable.push(object.clone());
        }
    }
    ClaimedObjects { members, adoptable, strays }
}

/// The write that makes `owner` the object's controller.
pub fn adopt<O: Kind, K: Resource + Clone>(owner: &O, object: &K) -> Action {
    let mut adopted = object.clone();
    adopted.meta_mut().owner_references.push(controlled_by(owner));
    Action::update(&adopted).remark("adopted")
}

/// The write that leaves the object without a controller.
pub fn release<O: Kind, K: Resource + Clone>(owner: &O, object: &K) -> Action {
    let mut released = object.clone();
    released.meta_mut().owner_references.retain(|reference| reference.uid != owner.meta().uid);
    Action::update(&released).remark("released")
}

/// The pods that an owner controls, followed by the orphans that its selector matches.
pub fn claimable_pods(caches: &Reflector, owner: &ObjectMeta, selector: &Labels) -> Vec<Arc<Pod>> {
    let cache = caches.cache::<Pod>();
    let mut pods = cache.by_index(BY_CONTROLLER, &owner.uid);
    pods.retain(|pod| pod.meta().namespace == owner.namespace);
    pods.extend(cache.select_by_index(ORPHANS, &owner.namespace, |labels| selector.matches(labels)));
    pods
}

/// A pod that `owner` controls. The API server generates its name.
pub fn pod_from_template(owner: &impl Kind, template: Option<&PodTemplateSpec>) -> Pod {
    let template = template.cloned().unwrap_or_default();
    let mut pod = Pod { metadata: template.metadata, spec: template.spec, status: None };
    let meta = pod.meta_mut();
    meta.name.clear();
    meta.generate_name = format!("{}-", owner.meta().name);
    meta.namespace.clone_from(&owner.meta().namespace);
    meta.owner_references = vec![controlled_by(owner)];
    pod
}

pub fn create_pod(owner: &impl Kind, pod: &Pod) -> Action {
    let failed = (reason::FAILED_CREATE, "Error creating: ");
    Action::create(pod).with_event(owner, ("SuccessfulCreate", "Created pod: "), failed)
}

pub fn delete_pod(owner: &impl Kind, pod: &Pod) -> Action {
    Action::delete(pod).with_event(owner, ("SuccessfulDelete", "Deleted pod: "), ("FailedDelete", "Error deleting: "))
}

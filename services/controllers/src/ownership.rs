//! Adoption and release: a controller looks after the objects that its selector matches, and after no other's.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use api_client::Reflector;
use controller_runtime::{Action, Key, Watches};
use objects::{
    meta::{controlled_by, controller_of, is_controlled_by, is_deleting},
    reason,
};
use proto::{
    Kind, Resource,
    k8s::{
        core::v1::{Pod, PodTemplateSpec, ResourceQuota},
        meta::v1::ObjectMeta,
    },
};

/// The index of objects by the uid of the owner that controls them.
pub const BY_CONTROLLER: &str = "controller";
/// The index of owners that lack pods, by namespace.
const LACKING_PODS: &str = "lacking pods";

/// Indexes a kind by [`BY_CONTROLLER`].
pub fn by_owner<K: Resource>(watches: Watches) -> Watches {
    watches.index::<K>(BY_CONTROLLER, |object| controller_uid(object.meta()))
}

/// The uid of an object's controller, as the values of an index.
pub fn controller_uid(meta: &ObjectMeta) -> Vec<String> {
    controller_of(meta).map(|owner| owner.uid.clone()).into_iter().collect()
}

/// Enqueues the owners that lack pods when a quota of their namespace changes, since it may now admit them.
pub fn retry_on_quota_change<O: Resource>(watches: Watches, lacks_pods: fn(&O) -> bool) -> Watches {
    watches
        .index::<O>(LACKING_PODS, move |owner| {
            lacks_pods(owner).then(|| owner.meta().namespace.clone()).into_iter().collect()
        })
        .optional(|watches| {
            watches.map::<ResourceQuota>(|caches, quota| {
                caches
                    .cache::<O>()
                    .names_by_index(LACKING_PODS, &quota.meta().namespace, usize::MAX)
                    .iter()
                    .map(Key::from)
                    .collect()
            })
        })
}

/// The keys of all objects of a kind.
pub fn all_keys<K: Resource>(caches: &Reflector) -> Vec<Key> {
    caches.cache::<K>().names().into_iter().map(|(namespace, name)| Key { namespace, name }).collect()
}

/// The name of a pod's controller, if that is an `O`.
pub fn controller_name<O: Kind>(pod: &Pod) -> Option<&str> {
    controller_of(pod.meta()).filter(|owner| owner.kind == O::KIND).map(|owner| owner.name.as_str())
}

/// Whether a pod's controller reference has the kind, name and uid of an owner in its namespace.
pub fn is_pod_of<O: Kind>(owner: &O, pod: &Pod) -> bool {
    let owner = owner.meta();
    pod.meta().namespace == owner.namespace
        && controller_name::<O>(pod) == Some(owner.name.as_str())
        && is_controlled_by(pod.meta(), &owner.uid)
}

/// The names of the pods whose controller has the uid of `owner`.
pub fn pod_names(caches: &Reflector, owner: &ObjectMeta) -> BTreeSet<Arc<str>> {
    let pods = caches.cache::<Pod>().names_by_index(BY_CONTROLLER, &owner.uid, usize::MAX);
    pods.into_iter().map(|pod| pod.name).collect()
}

/// The relation of an object to an owner; see [`ClaimedObjects`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Relation {
    Member,
    Adoptable,
    Stray,
    Unrelated,
}

/// `is_matched`: the owner's selector matches the object.
pub fn relation(owner: &ObjectMeta, object: &ObjectMeta, is_matched: bool) -> Relation {
    let is_controlled = is_controlled_by(object, &owner.uid);
    if is_controlled && is_matched {
        Relation::Member
    } else if is_deleting(owner) {
        Relation::Unrelated
    } else if is_controlled {
        Relation::Stray
    } else if is_matched && controller_of(object).is_none() && !is_deleting(object) {
        Relation::Adoptable
    } else {
        Relation::Unrelated
    }
}

/// Whether [`relation`] gives the same results for two versions of an owner.
pub fn claims_alike(one: &ObjectMeta, other: &ObjectMeta) -> bool {
    one.uid == other.uid && is_deleting(one) == is_deleting(other)
}

/// Objects by their relation to an owner.
#[derive(Debug)]
pub struct ClaimedObjects<K> {
    /// Controlled by it, and matched by its selector.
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
    for object in objects {
        match relation(owner.meta(), object.meta(), matches(&object.meta().labels)) {
            Relation::Member => members.push(object.clone()),
            Relation::Adoptable => adoptable.push(object.clone()),
            Relation::Stray => strays.push(object.clone()),
            Relation::Unrelated => {}
        }
    }
    ClaimedObjects { members, adoptable, strays }
}

/// The write that makes `owner` the object's controller.
pub fn adopt<O: Kind, K: Resource + Clone>(owner: &O, object: &K) -> Action {
    let mut adopted = object.clone();
    adopted.meta_mut().owner_references.retain(|reference| reference.uid != owner.meta().uid);
    adopted.meta_mut().owner_references.push(controlled_by(owner));
    Action::update(&adopted).remark("adopted")
}

/// The write that leaves the object without a controller.
pub fn release<O: Kind, K: Resource + Clone>(owner: &O, object: &K) -> Action {
    let mut released = object.clone();
    released.meta_mut().owner_references.retain(|reference| reference.uid != owner.meta().uid);
    Action::update(&released).remark("released")
}

/// A pod that `owner` controls. The API server generates its name.
pub fn pod_from_template(owner: &impl Kind, template: Option<&PodTemplateSpec>) -> Pod {
    let template = template.cloned().unwrap_or_default();
    let ObjectMeta { labels, annotations, finalizers, .. } = template.metadata.unwrap_or_default();
    let meta = ObjectMeta {
        generate_name: format!("{}-", owner.meta().name),
        namespace: owner.meta().namespace.clone(),
        owner_references: vec![controlled_by(owner)],
        labels,
        annotations,
        finalizers,
        ..ObjectMeta::default()
    };
    Pod { metadata: Some(meta), spec: template.spec, status: None }
}

pub fn create_pod(owner: &impl Kind, pod: &Pod) -> Action {
    let failed = (reason::FAILED_CREATE, "Error creating: ");
    Action::create(pod).with_event(owner, ("SuccessfulCreate", "Created pod: {name}"), failed)
}

pub fn delete_pod(owner: &impl Kind, pod: &Pod) -> Action {
    Action::delete(pod).with_event(owner, ("SuccessfulDelete", "Deleted pod: "), ("FailedDelete", "Error deleting: "))
}

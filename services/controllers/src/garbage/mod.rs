//! Garbage collection: deletes the dependents of deleted owners, also in the foreground, or orphans them.
//!
//! Ownership is read from one consistent cut over the metadata of all resources, so an owner whose uid nobody has any
//! more has been deleted; it cannot be one that has not arrived yet. Nothing is concluded from a reference that cannot
//! be resolved: to a kind that is not followed, or to a place where its owner cannot be.

mod deleted_owners;
mod plan;

use std::{
    collections::{BTreeSet, HashMap},
    sync::Arc,
};

use api_client::{Partial, Reflector};
use controller_runtime::{Action, Controller, Key, Watches};
use jiff::Timestamp;
use parking_lot::Mutex;
use proto::{
    Kind, Resource as _,
    k8s::{
        core::v1::Namespace,
        meta::v1::{ObjectMeta, OwnerReference},
    },
    schema::Resource,
};

use crate::catalog::Catalog;
use deleted_owners::DeletedOwners;

pub use plan::{Owner, ResourceObject, Snapshot, plan};

const BY_UID: &str = "uid";
const BY_OWNER: &str = "owner";

pub struct Garbage {
    catalog: Arc<Catalog>,
    deleted: Arc<Mutex<DeletedOwners>>,
    unresolved: Arc<Mutex<UnresolvedOwners>>,
}

/// Uids of objects whose owner is of a kind that the server does not have, by apiVersion and kind. They are looked at again
/// when it has it.
type UnresolvedOwners = HashMap<(String, String), BTreeSet<String>>;

impl Garbage {
    pub fn new(catalog: Arc<Catalog>) -> Self {
        Self { catalog, deleted: Arc::default(), unresolved: Arc::default() }
    }
}

impl Controller for Garbage {
    type Snapshot = Snapshot;
    /// Its keys are uids.
    const NAME: &'static str = "garbage";

    /// Namespaces are watched whole here, since the namespace controller shares the caches.
    fn watches(&self, watches: Watches) -> Watches {
        let deleted = self.deleted.clone();
        watches
            .index::<Namespace>(BY_UID, |namespace| vec![namespace.meta().uid.clone()])
            .index::<Namespace>(BY_OWNER, |namespace| owners_of(namespace.meta()))
            .map::<Namespace>(move |caches, namespace| {
                let present = caches.cache::<Namespace>().get("", &namespace.meta().name);
                let present = present.as_deref().map(partial_of);
                affected_keys(&deleted, caches, &partial_of(namespace), present.as_ref())
            })
    }

    fn watches_of(&self, watches: Watches, resource: &Resource) -> Watches {
        let (group, plural) = (resource.group.as_str(), resource.plural.as_str());
        let (deleted, id) = (self.deleted.clone(), (group.to_owned(), plural.to_owned()));
        let (unresolved, of_group, kind) = (self.unresolved.clone(), group.to_owned(), resource.kind.clone());
        watches
            .index_metadata(group, plural, BY_UID, |object| vec![object.metadata.uid.clone()])
            .index_metadata(group, plural, BY_OWNER, |object| owners_of(&object.metadata))
            .map_metadata_changes(group, plural, has_same_ownership, move |caches, object| {
                let Partial { metadata: ObjectMeta { namespace, name, .. }, .. } = object;
                let present = caches.metadata(&id.0, &id.1).and_then(|cache| cache.get(namespace, name));
                affected_keys(&deleted, caches, object, present.as_deref())
            })
            .map_coverage(group, plural, move |_| {
                let is_known = |api_version: &str, found: &str| group_of(api_version) == of_group && found == kind;
                let mut unresolved = unresolved.lock();
                let resolved = unresolved.extract_if(|(api_version, found), _| is_known(api_version, found));
                resolved.flat_map(|(_, uids)| uids).map(|uid| Key::new("", &uid)).collect()
            })
    }

    fn observe(&self, caches: &Reflector, key: &Key, _: Timestamp) -> Option<Snapshot> {
        let object = by_index(caches, BY_UID, &key.name).into_iter().next()?;
        let references = object.partial.metadata.owner_references.iter();
        let owners: Vec<(OwnerReference, Owner)> =
            references.map(|owner| (owner.clone(), self.owner(caches, &object.partial, owner))).collect();
        let is_awaited = owners.iter().any(|(_, owner)| *owner == Owner::Waiting);
        let has_say = is_awaited || plan::waits(&object.partial);
        let dependents = if has_say { by_index(caches, BY_OWNER, &key.name) } else { Vec::new() };
        Some(Snapshot { owners, dependents, object })
    }

    fn plan(snapshot: &Snapshot) -> Vec<Action> {
        plan(snapshot)
    }
}

impl Garbage {
    fn owner(&self, caches: &Reflector, object: &Partial, owner: &OwnerReference) -> Owner {
        let namespace = &object.metadata.namespace;
        // Its uid may live under another name, kind or namespace.
        let elsewhere = || by_index(caches, BY_UID, &owner.uid).into_iter().next();
        if (owner.api_version.as_str(), owner.kind.as_str()) == (Namespace::API_VERSION, Namespace::KIND) {
            let named = caches.cache::<Namespace>().get("", &owner.name).filter(|found| found.meta().uid == owner.uid);
            return plan::resolve(namespace, false, named.as_deref().map(partial_of).as_ref(), elsewhere);
        }
        let cache = self
            .catalog
            .of_kind(&owner.api_version, &owner.kind)
            .and_then(|resource| Some((caches.metadata(&resource.group, &resource.plural)?, resource.namespaced)));
        let Some((cache, is_namespaced)) = cache else {
            // The kind may be gone since its last object was deleted.
            if self.deleted.lock().contains(&owner.uid) {
                return Owner::Gone;
            }
            let kind = (owner.api_version.clone(), owner.kind.clone());
            self.unresolved.lock().entry(kind).or_default().insert(object.metadata.uid.clone());
            return Owner::Unknown;
        };
        let owner_namespace = if is_namespaced { namespace } else { "" };
        let named = cache.get(owner_namespace, &owner.name).filter(|present| present.metadata.uid == owner.uid);
        plan::resolve(namespace, is_namespaced, named.as_deref(), elsewhere)
    }
}

fn group_of(api_version: &str) -> &str {
    api_version.split_once('/').map_or("", |(group, _)| group)
}

/// Every object under an index value, in all resources.
fn by_index(caches: &Reflector, index: &str, value: &str) -> Vec<ResourceObject> {
    let found = caches.metadata_by_index(index, value).into_iter();
    let found = found.map(|(group, plural, partial)| ResourceObject { group, plural, partial });
    let namespaces = caches.cache::<Namespace>().by_index(index, value).into_iter().map(|namespace| ResourceObject {
        group: Namespace::GROUP.to_owned(),
        plural: Namespace::PLURAL.to_owned(),
        partial: Arc::new(partial_of(&namespace)),
    });
    found.chain(namespaces).collect()
}

fn partial_of(namespace: &Namespace) -> Partial {
    let (api_version, kind) = (Namespace::API_VERSION.to_owned(), Namespace::KIND.to_owned());
    Partial { api_version, kind, metadata: namespace.meta().clone() }
}

/// Most changes are of a status, and concern no owner and no dependent.
fn has_same_ownership(before: &Partial, after: &Partial) -> bool {
    let (before, after) = (&before.metadata, &after.metadata);
    before.uid == after.uid
        && before.owner_references == after.owner_references
        && before.finalizers == after.finalizers
        && before.deletion_timestamp == after.deletion_timestamp
}

fn owners_of(meta: &ObjectMeta) -> Vec<String> {
    meta.owner_references.iter().map(|owner| owner.uid.clone()).collect()
}

/// An object concerns itself where it has owners or waits; its owners where they may wait for it; and, once it is
/// leaving or gone, its dependents. `present` is what has its name now.
fn affected_keys(
    deleted: &Mutex<DeletedOwners>,
    caches: &Reflector,
    object: &Partial,
    present: Option<&Partial>,
) -> Vec<Key> {
    let meta = &object.metadata;
    let mut keys: Vec<Key> = meta.owner_references.iter().map(|owner| Key::new("", &owner.uid)).collect();
    if !keys.is_empty() || plan::waits(object) {
        keys.push(Key::new("", &meta.uid));
    }
    let present = present.filter(|present| present.metadata.uid == meta.uid);
    if present.is_none_or(|present| objects::meta::is_deleting(&present.metadata)) {
        let dependents = by_index(caches, BY_OWNER, &meta.uid);
        if present.is_none() && !dependents.is_empty() {
            deleted.lock().insert(&meta.uid);
        }
        keys.extend(dependents.iter().map(|dependent| Key::new("", &dependent.partial.metadata.uid)));
    }
    keys
}

#[cfg(test)]
mod tests;

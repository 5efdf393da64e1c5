//! Garbage collection: deletes the dependents of deleted owners, also in the foreground, or orphans them.
//!
//! Ownership is read from one consistent cut over the metadata of all resources, so an owner whose uid nobody has any
//! more has been deleted; it cannot be one that has not arrived yet. Nothing is concluded from a reference that cannot
//! be resolved: to a kind that is not followed or cannot be read, or to a place where its owner cannot be.

mod deleted_owners;
mod dependents;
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
use dependents::Dependents;

pub use plan::{Owner, ResourceObject, Snapshot, plan};

const BY_UID: &str = "garbage uid";
const BY_OWNER: &str = "garbage owner";

pub struct Garbage {
    catalog: Arc<Catalog>,
    deleted: Arc<Mutex<DeletedOwners>>,
    unresolved: Arc<Mutex<UnresolvedOwners>>,
    /// Terminating owners that may have dependents in an unreadable resource.
    held: Arc<Mutex<BTreeSet<Key>>>,
}

/// Uids of objects whose owner is of a kind that the server does not have, by apiVersion and kind. They are looked at again
/// when it has it.
type UnresolvedOwners = HashMap<(String, String), BTreeSet<String>>;

impl Garbage {
    pub fn new(catalog: Arc<Catalog>) -> Self {
        Self { catalog, deleted: Arc::default(), unresolved: Arc::default(), held: Arc::default() }
    }
}

impl Controller for Garbage {
    type Snapshot = Snapshot;
    /// Its keys are uids.
    const NAME: &'static str = "garbage";

    /// Namespaces are watched whole here, since the namespace controller shares the caches.
    fn watches(&self, watches: Watches) -> Watches {
        self.follow(watches.watch::<Namespace>(), Namespace::GROUP, Namespace::PLURAL)
    }

    fn watches_of(&self, watches: Watches, resource: &Resource) -> Watches {
        let (group, plural) = (resource.group.as_str(), resource.plural.as_str());
        let (unresolved, of_group, kind) = (self.unresolved.clone(), group.to_owned(), resource.kind.clone());
        let held = self.held.clone();
        self.follow(watches, group, plural).map_coverage(group, plural, move |_| {
            let is_known =
                |api_version: &str, found: &str| group_of(api_version) == of_group && found.eq_ignore_ascii_case(&kind);
            let mut unresolved = unresolved.lock();
            let resolved = unresolved.extract_if(|(api_version, found), _| is_known(api_version, found));
            let held = std::mem::take(&mut *held.lock());
            resolved.flat_map(|(_, uids)| uids).map(|uid| Key::new("", &uid)).chain(held).collect()
        })
    }

    fn tenant(&self, caches: &Reflector, key: &Key) -> String {
        by_index(caches, BY_UID, &key.name).pop().map(|it| it.partial.metadata.namespace.clone()).unwrap_or_default()
    }

    fn observe(&self, caches: &Reflector, key: &Key, _: Timestamp) -> Option<Snapshot> {
        let object = by_index(caches, BY_UID, &key.name).into_iter().next()?;
        let references = object.partial.metadata.owner_references.iter();
        let owners: Vec<(OwnerReference, Owner)> =
            references.map(|owner| (owner.clone(), self.owner(caches, &object.partial, owner))).collect();
        let counts = caches.aggregate(|dependents: &Dependents| dependents.of(&key.name));
        let is_orphaning = plan::is_orphaning(&object.partial.metadata);
        let is_awaited = !objects::meta::is_deleting(&object.partial.metadata)
            && owners.iter().any(|(_, owner)| *owner == Owner::Waiting);
        let dependents = if is_orphaning || is_awaited { by_index(caches, BY_OWNER, &key.name) } else { Vec::new() };
        if dependents.is_empty() && self.may_await_unseen_dependents(caches, &object.partial.metadata) {
            self.held.lock().insert(key.clone());
            return None;
        }
        Some(Snapshot { object, owners, counts, dependents })
    }

    fn plan(snapshot: &Snapshot) -> Vec<Action> {
        plan(snapshot)
    }
}

impl Garbage {
    fn follow(&self, watches: Watches, group: &str, plural: &str) -> Watches {
        let deleted = self.deleted.clone();
        watches
            .index_meta(group, plural, BY_UID, |meta| vec![meta.uid.clone()])
            .index_meta(group, plural, BY_OWNER, owners_of)
            .aggregate_meta::<Dependents>(group, plural)
            .on_meta(group, plural, move |caches, before, after| affected_keys(&deleted, caches, before, after))
    }

    /// If an orphaning owner were released too early, its unseen dependents would later be deleted.
    fn may_await_unseen_dependents(&self, caches: &Reflector, owner: &ObjectMeta) -> bool {
        let may_have_dependents = |(group, plural): &(String, String)| {
            owner.namespace.is_empty() || self.catalog.is_namespaced(group, plural)
        };
        (plan::is_orphaning(owner) || plan::is_in_foreground(owner))
            && caches.unreadable().iter().any(may_have_dependents)
    }

    fn owner(&self, caches: &Reflector, object: &Partial, owner: &OwnerReference) -> Owner {
        if caches.is_undecodable(&owner.uid) {
            return Owner::Unknown;
        }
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
            .filter(|resource| !caches.is_unreadable(&resource.group, &resource.plural))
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
    found.map(|(group, plural, partial)| ResourceObject { group, plural, partial }).collect()
}

fn partial_of(namespace: &Namespace) -> Partial {
    let (api_version, kind) = (Namespace::API_VERSION.to_owned(), Namespace::KIND.to_owned());
    Partial { api_version, kind, metadata: namespace.meta().clone() }
}

/// Most changes are of a status, and concern no owner and no dependent.
fn has_same_ownership(before: &ObjectMeta, after: &ObjectMeta) -> bool {
    before.uid == after.uid
        && before.owner_references == after.owner_references
        && before.finalizers == after.finalizers
        && before.deletion_timestamp == after.deletion_timestamp
}

fn owners_of(meta: &ObjectMeta) -> Vec<String> {
    meta.owner_references.iter().map(|owner| owner.uid.clone()).collect()
}

/// An object concerns itself where it has owners or waits; its owners where they may wait for it; and, once it is
/// leaving or gone, its dependents.
fn affected_keys(
    deleted: &Mutex<DeletedOwners>,
    caches: &Reflector,
    before: Option<&ObjectMeta>,
    after: Option<&ObjectMeta>,
) -> Vec<Key> {
    let mut keys = Vec::new();
    if before.zip(after).is_some_and(|(before, after)| has_same_ownership(before, after)) {
        return keys;
    }
    for meta in before.into_iter().chain(after) {
        keys.extend(meta.owner_references.iter().map(|owner| Key::new("", &owner.uid)));
        if !meta.owner_references.is_empty() || plan::is_orphaning(meta) || plan::is_in_foreground(meta) {
            keys.push(Key::new("", &meta.uid));
        }
    }
    let mut dependents = Vec::new();
    if let Some(gone) = before.filter(|before| after.is_none_or(|after| after.uid != before.uid)) {
        dependents = by_index(caches, BY_OWNER, &gone.uid);
        if !dependents.is_empty() {
            deleted.lock().insert(&gone.uid);
        }
    }
    if let Some(leaving) = after.filter(|after| objects::meta::is_deleting(after)) {
        dependents.extend(by_index(caches, BY_OWNER, &leaving.uid));
    }
    keys.extend(dependents.iter().map(|dependent| Key::new("", &dependent.partial.metadata.uid)));
    keys
}

#[cfg(test)]
mod tests;

//! CustomResourceDefinitions: accepts their names, establishes them, and deletes the objects of deleted ones.
//!
//! The API server serves a custom resource as soon as its definition is established, so this acts at once. Its keys are API
//! groups: names are unique in a group, and one plan decides about all that want the same.

mod definition;
mod names;
mod plan;

use std::{
    collections::{BTreeSet, HashMap},
    sync::Arc,
};

use api_client::{Error, MetaAggregate, ObjectName, Reflector};
use controller_runtime::{Action, Controller, Key, Watches};
use jiff::Timestamp;
use objects::meta::is_deleting;
use parking_lot::Mutex;
use proto::{
    Resource as _,
    codec::schema,
    k8s::{apiextensions::v1::CustomResourceDefinition, meta::v1::ObjectMeta},
    schema::Resource,
};

use crate::{discovery::ResourceChanges, remaining::Remaining};
pub(crate) use definition::Definition;
pub use plan::{Instances, Snapshot, plan};

pub struct CustomResources {
    changes: ResourceChanges,
    /// Why the last plan for a group could not be carried out.
    failures: Mutex<HashMap<Key, String>>,
}

impl CustomResources {
    /// `changes` is notified of each change of a definition.
    pub fn new(changes: ResourceChanges) -> Self {
        Self { changes, failures: Mutex::default() }
    }
}

/// The group and name of each definition. Validation requires the name "plural.group".
#[derive(Default)]
struct Groups(BTreeSet<(String, Arc<str>)>);

impl MetaAggregate for Groups {
    type Summary = ();

    fn summarize(_: &ObjectMeta) -> Option<()> {
        Some(())
    }

    fn update(&mut self, _: &(String, String), name: &ObjectName, _: Option<()>, after: Option<()>) {
        let entry = (name.name.split_once('.').unwrap_or_default().1.to_owned(), name.name.clone());
        if after.is_some() {
            self.0.insert(entry);
        } else {
            self.0.remove(&entry);
        }
    }
}

const GROUP: &str = CustomResourceDefinition::GROUP;
const PLURAL: &str = CustomResourceDefinition::PLURAL;

impl Controller for CustomResources {
    type Snapshot = Snapshot;
    const NAME: &'static str = "customresourcedefinition";

    fn watches(&self, watches: Watches) -> Watches {
        let changes = self.changes.clone();
        watches
            .map_entries::<Definition>(GROUP, PLURAL, move |_, definition| {
                changes.notify();
                vec![Key::new("", definition.group())]
            })
            .aggregate_meta::<Groups>(GROUP, PLURAL)
    }

    /// Follows the objects of custom resources, to see the last one go.
    fn watches_of(&self, watches: Watches, Resource { group, plural, .. }: &Resource) -> Watches {
        if schema().resource(group, plural).is_some() {
            return watches;
        }
        let (id, of_group) = (format!("{plural}.{group}"), group.clone());
        let is_ending = move |caches: &Reflector| {
            let definition = caches.entries::<Definition>(GROUP, PLURAL).and_then(|cache| cache.get("", &id));
            definition.is_some_and(|definition| is_deleting(definition.meta()))
        };
        let key = move |caches: &Reflector| -> Vec<Key> {
            is_ending(caches).then(|| Key::new("", &of_group)).into_iter().collect()
        };
        let of_object = key.clone();
        watches
            .map_meta(group, plural, move |caches, _| of_object(caches))
            .aggregate_meta::<Remaining>(group, plural)
            .map_coverage(group, plural, key)
    }

    fn observe(&self, caches: &Reflector, key: &Key, now: Timestamp) -> Option<Snapshot> {
        let cache = caches.entries::<Definition>(GROUP, PLURAL)?;
        let mut definitions: Vec<Arc<Definition>> = caches.aggregate(|groups: &Groups| {
            let entries = groups.0.range((key.name.clone(), Arc::<str>::from(""))..);
            entries.take_while(|(group, _)| *group == key.name).filter_map(|(_, name)| cache.get("", name)).collect()
        });
        let age = |definition: &Definition| definition.meta().creation_timestamp.map(|time| time.seconds);
        definitions.sort_by_cached_key(|definition| (age(definition), definition.meta().name.clone()));
        let leaving = definitions.iter().filter(|definition| is_deleting(definition.meta()));
        let instances = leaving.map(|definition| (definition.meta().name.clone(), instances(caches, definition)));
        let (instances, failure) = (instances.collect(), self.failures.lock().get(key).cloned());
        Some(Snapshot { definitions, instances, failure, now })
    }

    fn plan(snapshot: &Snapshot) -> Vec<Action> {
        plan(snapshot)
    }

    fn executed(&self, key: &Key, result: Result<(), &Error>) {
        match result {
            Ok(()) => drop(self.failures.lock().remove(key)),
            // The next plan decides again.
            Err(error) if error.is_conflict() || error.is_outage() => {}
            Err(error) => drop(self.failures.lock().insert(key.clone(), error.to_string())),
        }
    }
}

/// The objects of a definition that is being deleted.
fn instances(caches: &Reflector, definition: &Definition) -> Instances {
    let plural = definition.status().accepted_names.unwrap_or_default().plural;
    let cache = caches.metadata(definition.group(), &plural).filter(|_| caches.is_watched(definition.group(), &plural));
    let Some(cache) = cache else { return Instances::Unknown };
    let resource = (definition.group().to_owned(), plural);
    let terminating = caches.aggregate(|remaining: &Remaining| remaining.terminating(&resource));
    Instances::Present { all: cache.len(), staying: cache.len().saturating_sub(terminating) }
}

#[cfg(test)]
mod tests;

//! StorageVersionMigrations (KEP-4192): writes every object of a resource again, so that the API server stores it in the present
//! version, and with the present encryption key.
//!
//! Only the metadata of migrations is watched, as that of all resources is: the controller costs nothing while there is none, and
//! does not wait for a server that lacks the kind. The rest is read for each step.
//!
//! A migration that was interrupted lists its resource from the beginning, and passes over what has been written since its start.

mod definition;
mod plan;
mod rewrite;

use std::collections::HashMap;

use api_client::{Client, Error, Reflector, Selection};
use controller_runtime::{Action, Controller, Key, Watches};
use jiff::Timestamp;
use parking_lot::Mutex;
use proto::{
    Kind, Resource as _,
    k8s::{apiextensions::v1::CustomResourceDefinition, storagemigration::v1::StorageVersionMigration},
    schema::Resource,
};

use definition::Definition;
use plan::{Migration, Progress, Snapshot, plan};

const GROUP: &str = StorageVersionMigration::GROUP;
const PLURAL: &str = StorageVersionMigration::PLURAL;

pub struct StorageMigrations {
    client: Client,
    /// The migrations that have not ended, as they were read last.
    states: Mutex<HashMap<Key, State>>,
}

#[derive(Clone, Default)]
struct State {
    migration: Option<Migration>,
    /// Why the last step did not get further.
    error: Option<Error>,
}

impl StorageMigrations {
    pub fn new(client: Client) -> Self {
        Self { client, states: Mutex::default() }
    }

    /// Reads a migration with all that it depends on; `None` if it is over.
    async fn read(&self, name: &str) -> Result<Option<Migration>, Error> {
        let object: StorageVersionMigration = self.client.get("", name).await?;
        if plan::is_over(&object) {
            return Ok(None);
        }
        let named = plan::migrated(&object);
        let definition = self.client.get::<CustomResourceDefinition>("", &plan::qualified(&named)).await;
        let definition = match definition {
            Ok(definition) => Some(Definition::of(&definition)),
            Err(error) if error.is_not_found() => None,
            Err(error) => return Err(error),
        };
        // After the definition: whatever was stored in a former version is not newer than this revision.
        let (all, revision) = self.client.list::<StorageVersionMigration>("", Selection::default()).await?;
        let resource = plan::served(self.client.resources().await?, &named, definition.as_ref());
        let has_turn = plan::has_turn(&object, &all);
        Ok(Some(Migration { object, has_turn, resource, definition, revision, progress: Progress::default() }))
    }

    /// Reads a migration, and rewrites one page of objects if it runs.
    ///
    /// These writes are no actions of the plan: each has an answer that counts by itself, and none changes its object.
    async fn step(&self, name: &str, state: &mut State) -> Result<(), Error> {
        let read = self.read(name).await?;
        let before = std::mem::replace(&mut state.migration, read);
        let Some(migration) = &mut state.migration else { return Ok(()) };
        if let Some(before) = before.filter(|before| before.object.meta().uid == migration.object.meta().uid) {
            migration.progress = before.progress;
        }
        if let Some(page) = migration.next_page() {
            migration.progress = rewrite::page(&self.client, page).await?;
        }
        Ok(())
    }
}

fn exists(caches: &Reflector, key: &Key) -> bool {
    caches.metadata(GROUP, PLURAL).is_some_and(|cache| cache.get("", &key.name).is_some())
}

impl Controller for StorageMigrations {
    type Snapshot = Snapshot;
    const NAME: &'static str = "storageversionmigration";

    fn watches(&self, watches: Watches) -> Watches {
        watches
    }

    fn watches_of(&self, watches: Watches, resource: &Resource) -> Watches {
        if resource.group != GROUP || resource.plural != PLURAL {
            return watches;
        }
        watches.map_metadata(GROUP, PLURAL, |_, migration| vec![Key::new("", &migration.metadata.name)])
    }

    async fn fetch(&self, caches: &Reflector, key: &Key, _now: Timestamp) {
        let mut state = State::default();
        if exists(caches, key) {
            state = self.states.lock().get(key).cloned().unwrap_or_default();
            let result = self.step(&key.name, &mut state).await;
            state.error = result.err();
        }
        if state.migration.is_none() && state.error.is_none() {
            self.states.lock().remove(key);
        } else {
            self.states.lock().insert(key.clone(), state);
        }
    }

    fn observe(&self, _caches: &Reflector, key: &Key, now: Timestamp) -> Option<Snapshot> {
        let State { migration, error } = self.states.lock().get(key).cloned()?;
        Some(Snapshot { migration, error, now })
    }

    fn plan(snapshot: &Snapshot) -> Vec<Action> {
        plan(snapshot)
    }
}

#[cfg(test)]
mod tests;

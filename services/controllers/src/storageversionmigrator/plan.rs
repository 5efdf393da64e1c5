//! The next step of a migration: wait for its turn, begin, go on with the next page, or end. Pure.
//!
//! Each step is one write, and all but the place in the list is in the API, so another leader can take over after any.

use api_client::{Error, Target, events::WARNING, target_of};
use controller_runtime::Action;
use jiff::{SignedDuration, Timestamp};
use objects::condition;
use process_runtime::clock::later;
use proto::{
    Kind,
    k8s::{
        meta::v1::{Condition, GroupResource},
        storagemigration::v1::StorageVersionMigration,
    },
    schema::Resource,
};

use super::definition::Definition;
use crate::time::{api_time, instant};

/// Between two looks of a migration that waits, or that has met an error which may pass.
const PAUSE: SignedDuration = SignedDuration::from_secs(2);
/// How long a new migration waits for its resource: the definition may be as new.
const DISCOVERY_WAIT: SignedDuration = SignedDuration::from_secs(60);
const VERBS: [&str; 3] = ["update", "patch", "list"];
/// The API refuses a condition with a long message, and a webhook may send any.
const MESSAGE_CHARS_MAX: usize = 2000;

#[derive(Clone, Debug)]
pub struct Snapshot {
    pub migration: Option<Migration>,
    /// With an error, the migration is as an earlier step has read it.
    pub error: Option<Error>,
    pub now: Timestamp,
}

/// A migration with all that it depends on.
#[derive(Clone, Debug)]
pub struct Migration {
    pub object: StorageVersionMigration,
    /// No other migration of the resource comes first.
    pub has_turn: bool,
    /// In the version by which objects are written.
    pub resource: Option<Resource>,
    pub definition: Option<Definition>,
    /// The store's, after the definition was read.
    pub revision: u64,
    pub progress: Progress,
}

/// How far this process has got through the objects.
#[derive(Clone, Debug, Default, PartialEq)]
pub enum Progress {
    #[default]
    FirstPage,
    /// With the continue token of the list.
    NextPage(String),
    Done,
    /// The API server has refused to write an object, for this reason.
    Refused(String),
}

/// A page of objects to write again.
#[derive(Clone, Debug, PartialEq)]
pub struct Page {
    pub target: Target,
    pub continue_token: String,
    /// Newer objects have been written since the migration began.
    pub revision_max: u64,
}

impl Migration {
    /// The objects that are next, if it runs.
    pub fn next_page(&self) -> Option<Page> {
        let resource = self.resource.as_ref().filter(|resource| is_writable(resource))?;
        if !self.has_turn || has_ended(&self.object) {
            return None;
        }
        let continue_token = match &self.progress {
            Progress::FirstPage => String::new(),
            Progress::NextPage(token) => token.clone(),
            Progress::Done | Progress::Refused(_) => return None,
        };
        Some(Page { target: target_of(resource, "", ""), continue_token, revision_max: began_at(&self.object)? })
    }
}

pub fn plan(Snapshot { migration, error, now }: &Snapshot) -> Vec<Action> {
    let pause = Action::WakeAt(later(*now, PAUSE));
    let Some(migration) = migration else { return vec![pause] };
    if let Some(error) = error {
        return vec![Action::event(&migration.object, WARNING, "MigrationDelayed", error.to_string()), pause];
    }
    step(migration, *now)
}

fn step(migration: &Migration, now: Timestamp) -> Vec<Action> {
    let Migration { object, definition, .. } = migration;
    // A change of the definition does not wake the migration.
    let write = |action: Action| vec![action, Action::WakeAt(now)];
    let wait = || vec![Action::WakeAt(later(now, PAUSE))];
    let name = &object.meta().name;
    let marked = definition.as_ref().filter(|definition| definition.marked_at(name).is_some());
    if has_ended(object) {
        return write(match marked {
            Some(definition) => definition.fail(now),
            None => Action::update_status(&completed(object.clone(), now)),
        });
    }
    let Some(resource) = &migration.resource else {
        let created = object.meta().creation_timestamp.as_ref().map_or(now, instant);
        if now < later(created, DISCOVERY_WAIT) {
            return wait();
        }
        return write(fail(object, "resource does not exist in discovery", now));
    };
    if !is_writable(resource) {
        let (named, verbs) = (qualified(&migrated(object)), VERBS.join(" "));
        return write(fail(
            object,
            &format!("resource {named:?} does not support discovery operations: [{verbs}]"),
            now,
        ));
    }
    if !migration.has_turn {
        return wait();
    }
    if began_at(object).is_none() {
        return write(match definition {
            Some(definition) if definition.marked_at(name) != Some(definition.generation) => definition.mark(name, now),
            _ => begin(object, migration.revision, now),
        });
    }
    match (&migration.progress, marked) {
        (Progress::FirstPage | Progress::NextPage(_), _) => vec![Action::WakeAt(now)],
        (Progress::Refused(why), _) => {
            write(fail(object, &format!("migration encountered unhandled error: {why}"), now))
        }
        // Who waits for the success finds the stored versions updated.
        (Progress::Done, Some(definition)) => write(definition.succeed(name, now)),
        (Progress::Done, None) => {
            let succeeded = with(
                object.clone(),
                (condition::SUCCEEDED, condition::TRUE),
                "StorageVersionMigrationSucceeded",
                "",
                now,
            );
            write(Action::update_status(&completed(succeeded, now)))
        }
    }
}

fn begin(object: &StorageVersionMigration, revision: u64, now: Timestamp) -> Action {
    let mut running = with(
        object.clone(),
        (condition::RUNNING, condition::TRUE),
        "MigrationRunning",
        "The migration is running",
        now,
    );
    let status = running.status.get_or_insert_default();
    if status.resource_version.is_empty() {
        status.resource_version = revision.to_string();
    }
    Action::update_status(&running)
}

/// It counts as running until the definition knows of the failure.
fn fail(object: &StorageVersionMigration, message: &str, now: Timestamp) -> Action {
    let message: String = message.chars().take(MESSAGE_CHARS_MAX).collect();
    Action::update_status(&with(
        object.clone(),
        (condition::FAILED, condition::TRUE),
        "StorageVersionMigrationFailed",
        &message,
        now,
    ))
}

fn completed(object: StorageVersionMigration, now: Timestamp) -> StorageVersionMigration {
    with(object, (condition::RUNNING, condition::FALSE), "MigrationCompleted", "Migration completed", now)
}

/// With a condition of this type and status.
fn with(
    mut object: StorageVersionMigration,
    (kind, status): (&str, &str),
    reason: &str,
    message: &str,
    now: Timestamp,
) -> StorageVersionMigration {
    let wanted = Condition {
        r#type: kind.to_owned(),
        status: status.to_owned(),
        reason: reason.to_owned(),
        message: message.to_owned(),
        ..Condition::default()
    };
    condition::set(&mut object.status.get_or_insert_default().conditions, wanted, api_time(now));
    object
}

fn holds(object: &StorageVersionMigration, kind: &str) -> bool {
    object.status.as_ref().is_some_and(|status| condition::is_true(&status.conditions, kind))
}

fn has_ended(object: &StorageVersionMigration) -> bool {
    holds(object, condition::SUCCEEDED) || holds(object, condition::FAILED)
}

/// Whether nothing is left to do for a migration.
pub fn is_over(object: &StorageVersionMigration) -> bool {
    has_ended(object) && !holds(object, condition::RUNNING)
}

/// The revision at which a running migration began.
fn began_at(object: &StorageVersionMigration) -> Option<u64> {
    let revision = &object.status.as_ref()?.resource_version;
    // The API accepts any number of digits.
    (holds(object, condition::RUNNING) && !revision.is_empty()).then(|| revision.parse().unwrap_or(u64::MAX))
}

/// One migration of a resource runs at a time, the oldest first. Follows `getSVMsForResource`.
pub fn has_turn(object: &StorageVersionMigration, all: &[StorageVersionMigration]) -> bool {
    let named = migrated(object);
    let open = all.iter().filter(|other| migrated(other) == named && !is_over(other));
    let first = open.min_by_key(|other| {
        let meta = other.meta();
        (!holds(other, condition::RUNNING), meta.creation_timestamp.map(|time| time.seconds), meta.name.clone())
    });
    first.is_some_and(|first| first.meta().uid == object.meta().uid)
}

pub fn migrated(object: &StorageVersionMigration) -> GroupResource {
    object.spec.clone().and_then(|spec| spec.resource).unwrap_or_default()
}

/// "widgets.example.com", "secrets"
pub fn qualified(GroupResource { group, resource }: &GroupResource) -> String {
    if group.is_empty() { resource.clone() } else { format!("{resource}.{group}") }
}

/// The version by which to write a resource: the stored one if it is served, since the schema of another may lack fields. A built-in
/// resource keeps its fields in any version.
pub fn served(resources: Vec<Resource>, named: &GroupResource, definition: Option<&Definition>) -> Option<Resource> {
    let versions = resources.into_iter().filter(|found| found.group == named.group && found.plural == named.resource);
    versions.max_by_key(|found| {
        let is_stored = definition.is_some_and(|definition| definition.storage_version == found.version);
        (is_stored, !found.version.contains("alpha"), !found.version.contains("beta"), found.version.clone())
    })
}

fn is_writable(resource: &Resource) -> bool {
    VERBS.iter().all(|verb| resource.verbs.iter().any(|served| served.as_str() == *verb))
}

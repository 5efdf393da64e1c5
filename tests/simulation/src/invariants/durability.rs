//! Nothing acknowledged is lost, and nothing refused is stored.

use std::{collections::BTreeMap, sync::Arc};

use objects::meta::is_deleting;
use proto::{
    Kind,
    k8s::core::v1::{Namespace, Pod},
};

use super::step::Verdict;
use crate::{
    history::{Change, Stored, Transaction, Violation, key},
    workload::{Outcome, Verb, WRITE_ID, Write},
};

/// The changes of each key, with their revisions.
#[derive(Default)]
pub(super) struct Versions(BTreeMap<String, Vec<(u64, Change)>>);

impl Versions {
    pub fn record(&mut self, transaction: &Transaction) {
        for change in &transaction.changes {
            self.0.entry(change.key.clone()).or_default().push((transaction.revision, change.clone()));
        }
    }

    pub fn check(&self, writes: &[Write]) -> Verdict {
        for write in writes {
            let changes = self.0.get(&write.key).map(Vec::as_slice).unwrap_or_default();
            let problem = match write.verb {
                Verb::Delete => lost_deletion(write, changes),
                _ => misplaced(write, changes).or_else(|| undone(write, changes, writes)),
            };
            if let Some(problem) = problem {
                let (message, keys) = (format!("{write:?} {problem}"), vec![write.key.clone()]);
                return Err(Violation { invariant: "durability", message, keys });
            }
        }
        Ok(())
    }
}

fn lost_deletion(write: &Write, changes: &[(u64, Change)]) -> Option<&'static str> {
    let Outcome::Acknowledged(revision) = write.outcome else { return None };
    let is_stored = changes.iter().any(|(at, change)| [0, *at].contains(&revision) && is_deleted(&change.after));
    (!is_stored).then_some("is not stored")
}

/// A write takes effect at most once, at the revision in its answer, on the version that it names.
fn misplaced(write: &Write, changes: &[(u64, Change)]) -> Option<&'static str> {
    let own = Some(&write.id);
    let mut effects = changes.iter().filter(|(_, change)| id(&change.after) == own && id(&change.before) != own);
    let Some((at, change)) = effects.next() else {
        return matches!(write.outcome, Outcome::Acknowledged(_)).then_some("is not stored");
    };
    let verb = change.before.as_ref().map_or(Verb::Create, |before| Verb::Update(before.revision));
    match write.outcome {
        Outcome::Refused => Some("is stored"),
        Outcome::Acknowledged(revision) if revision != *at => Some("is stored at another revision"),
        _ if verb != write.verb => Some("has replaced a version that its user has not seen"),
        _ => effects.next().map(|_| "has come back after a later write"),
    }
}

/// An object keeps what a user wrote until a user changes or deletes it. Pods may also be evicted from a lost node.
fn undone(write: &Write, changes: &[(u64, Change)], writes: &[Write]) -> Option<&'static str> {
    let (_, last) = changes.iter().rfind(|(_, change)| id(&change.before) == Some(&write.id))?;
    if !is_deleted(&last.after) {
        return id(&last.after).is_none().then_some("is overwritten");
    }
    let object = last.before.as_ref()?;
    let namespace = key::<Namespace>("", &object.meta.namespace);
    let mut deletions = writes.iter().filter(|other| other.verb == Verb::Delete && other.outcome != Outcome::Refused);
    let is_asked = deletions.any(|deletion| deletion.key == write.key || deletion.key == namespace);
    (!is_asked && object.kind != Pod::KIND).then_some("is deleted, but no user has asked for that")
}

fn id(version: &Option<Arc<Stored>>) -> Option<&String> {
    version.as_ref()?.meta.labels.get(WRITE_ID)
}

fn is_deleted(version: &Option<Arc<Stored>>) -> bool {
    version.as_ref().is_none_or(|stored| is_deleting(&stored.meta))
}

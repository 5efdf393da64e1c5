//! Selects the changes that an undo reverts, including the deletions that a deletion caused.

use std::collections::BTreeSet;

use apiserver_request::status_error::{Result, StatusError};
use apiserver_storage::history::{ObjectKey, Row};
use proto::forestay::api::v1::change::Operation;

use super::{
    lineage::Visibility,
    read::{after, by_object, is_cut_after},
    record::{deleted_object, unpack},
    selection::Selection,
    writer::{holds_data, is_controller},
};
use crate::Api;

/// Which changes are reverted.
#[derive(Clone, Copy)]
pub enum Undone<'a> {
    Revision(u64),
    /// Those of the command that made this revision.
    Command(u64),
    /// Those after this time, in milliseconds since 1970.
    After(i64),
    /// Those of the last operation on this Helm release.
    HelmRelease(&'a str),
}

/// What the user has named.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Named {
    Change,
    /// A Helm operation, and all later ones on its release.
    Release,
    /// The object, and a time.
    Object,
    /// The object is included with its namespace, owner or definition.
    Nothing,
}

/// The changes of one object back to the first that is reverted, newest first.
pub struct Trail {
    pub object: ObjectKey,
    pub rows: Vec<Row>,
    pub reverted: BTreeSet<i64>,
    pub named: Named,
    /// Pruning may have removed changes that should be reverted.
    pub is_cut: bool,
}

pub fn is_definition(object: &ObjectKey) -> bool {
    object.is("apiextensions.k8s.io", "customresourcedefinitions")
}

impl Api {
    pub(super) async fn trails_after(
        &self,
        visibility: &mut Visibility<'_>,
        scope: &ObjectKey,
        time: i64,
        revision: i64,
    ) -> Result<Vec<Trail>> {
        if scope.namespace.is_empty() && scope.name.is_empty() {
            return Err(StatusError::bad_request(
                "rolling back to a point in time requires a namespace or an object: to roll back the whole cluster, restore a backup",
            ));
        }
        let rows = self
            .objects
            .history_rows(&scope.selection_prefix(), revision)
            .filter(|row| scope.selects(&row.object))
            .await?;
        self.check_history_reaches(scope, time).await?;
        let named = if scope.name.is_empty() { Named::Nothing } else { Named::Object };
        let trails = by_object(visibility.filter(rows).await?).into_iter().map(|(object, rows)| {
            let is_cut =
                is_cut_after(&rows, time, false) || (named == Named::Object && is_cut_after(&rows, time, true));
            let rows = Vec::from_iter(after(&rows, time).iter().rev().cloned());
            Trail { object, reverted: rows.iter().map(|row| row.revision).collect(), rows, named, is_cut }
        });
        Ok(trails.filter(|trail| !trail.rows.is_empty()).collect())
    }

    pub(super) async fn trails_of(
        &self,
        visibility: &mut Visibility<'_>,
        selection: &Selection,
        revision: i64,
    ) -> Result<Vec<Trail>> {
        let all = || self.objects.history_rows(&ObjectKey::default().selection_prefix(), revision);
        let (named, how) = (selection.rows.clone(), if selection.is_release { Named::Release } else { Named::Change });
        let (mut implied, mut owners, mut deletions) = (Vec::new(), BTreeSet::new(), Vec::new());
        let mut records = self.objects.history_records(&named);
        while let Some((row, record)) = records.next().await? {
            let Some(deleted) = deleted_object(&unpack(row, &record)) else { continue };
            if row.object.is("", "namespaces") || is_definition(&row.object) {
                implied.extend(self.deleted_contents(row, revision).await?);
            } else {
                owners.extend(deleted["metadata"]["uid"].as_str().map(str::to_owned));
                deletions.push(row);
            }
            if row.object.is("", "services") {
                implied.extend(self.deleted_endpoints(row, revision).await?);
            }
        }
        if let Some(first) = deletions.iter().map(|row| row.revision).min() {
            let namespaces: BTreeSet<&str> = deletions.iter().map(|row| row.object.namespace.as_str()).collect();
            let may_depend = |row: &Row| {
                row.revision > first
                    && !row.is_state
                    && (namespaces.contains("") || namespaces.contains(row.object.namespace.as_str()))
            };
            implied.extend(self.deleted_data_of(owners, all().filter(may_depend).await?).await?);
        }
        let own: BTreeSet<ObjectKey> = named.iter().map(|row| row.object.clone()).collect();
        let reverted = by_object(visibility.filter([named, implied].concat()).await?);
        let is_later = |row: &Row| reverted.get(&row.object).is_some_and(|first| first[0].revision <= row.revision);
        let later = visibility.filter(all().filter(is_later).await?).await?;
        let trails = by_object(later).into_iter().map(|(object, mut rows)| {
            rows.reverse();
            let reverted = reverted.get(&object).into_iter().flatten().map(|row| row.revision).collect();
            let named = if own.contains(&object) { how } else { Named::Nothing };
            Trail { object, rows, reverted, named, is_cut: false }
        });
        Ok(trails.collect())
    }

    /// The changes to the objects of a deleted Namespace or CustomResourceDefinition, until it was created again.
    async fn deleted_contents(&self, deletion: &Row, revision: i64) -> Result<Vec<Row>> {
        let mut own = self.rows_of(&deletion.object, revision).await?;
        own.retain(|row| row.revision > deletion.revision);
        let (mut records, mut end) = (self.objects.history_records(&own), i64::MAX);
        while let Some((row, record)) = records.next().await? {
            if !matches!(unpack(row, &record).operation(), Operation::Update | Operation::Erase) {
                end = row.revision;
                break;
            }
        }
        let contents = match deletion.object.name.split_once('.').filter(|_| is_definition(&deletion.object)) {
            Some((plural, group)) => ObjectKey::new("", group, plural, ""),
            None => ObjectKey::new(&deletion.object.name, "", "", ""),
        };
        let is_caused =
            |row: &Row| contents.selects(&row.object) && (deletion.revision + 1..end).contains(&row.revision);
        self.objects.history_rows(&contents.selection_prefix(), revision).filter(is_caused).await
    }

    /// The controller's deletion of the manual Endpoints of a deleted Service. They have no owner reference.
    async fn deleted_endpoints(&self, service: &Row, revision: i64) -> Result<Option<Row>> {
        let endpoints = ObjectKey::new(&service.object.namespace, "", "endpoints", &service.object.name);
        let mut rows = self.rows_of(&endpoints, revision).await?;
        rows.retain(|row| row.revision > service.revision);
        let mut records = self.objects.history_records(&rows);
        while let Some((row, record)) = records.next().await? {
            let change = unpack(row, &record);
            match change.operation() {
                Operation::Update => {}
                Operation::Delete if is_controller(&change.user) => return Ok(Some(row.clone())),
                _ => break,
            }
        }
        Ok(None)
    }

    /// The deletions among `rows` of Secrets and claims that these uids owned, directly or not. Controllers recreate other dependents.
    async fn deleted_data_of(&self, mut owners: BTreeSet<String>, mut rows: Vec<Row>) -> Result<Vec<Row>> {
        rows.sort_unstable_by_key(|row| row.revision);
        rows.truncate(rows.iter().rposition(|row| holds_data(&row.object)).map_or(0, |last| last + 1));
        let (mut records, mut found) = (self.objects.history_records(&rows), Vec::new());
        while let Some((row, record)) = records.next().await? {
            let Some(deleted) = deleted_object(&unpack(row, &record)) else { continue };
            let mut references = deleted["metadata"]["ownerReferences"].as_array().into_iter().flatten();
            if references.any(|owner| owner["uid"].as_str().is_some_and(|uid| owners.contains(uid))) {
                owners.extend(deleted["metadata"]["uid"].as_str().map(str::to_owned));
                found.extend(holds_data(&row.object).then(|| row.clone()));
            }
        }
        Ok(found)
    }
}

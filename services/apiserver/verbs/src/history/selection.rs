//! Finds the changes that belong together: those of a transaction, a command or a Helm operation.

use std::collections::BTreeMap;

use apiserver_request::{
    RequestContext,
    status_error::{Result, StatusError},
};
use apiserver_storage::history::{ObjectKey, Row};
use proto::forestay::api::v1::{Change, HelmOperation};

use super::{
    helm::{self, Operation},
    helm_tag::release_record,
    lineage::Visibility,
};
use crate::Api;

/// The program of a release that may be stored in several transactions.
pub const ATOMIC_APPLY: &str = "stay apply --atomic";

/// The changes that the user named for an undo.
#[derive(Default)]
pub struct Selection {
    pub rows: Vec<Row>,
    /// The change that stands for all of them.
    pub first: Option<Row>,
    pub helm: Option<HelmOperation>,
    /// They include all later operations on the same Helm release.
    pub is_release: bool,
    pub warnings: Vec<String>,
}

impl Selection {
    fn of_operation(all: &[Operation], wanted: &Operation) -> Result<Self> {
        let (rows, warnings) = helm::undo(all, wanted)?;
        let (first, helm) = (Some(wanted.begin.clone()), Some(wanted.describe()));
        Ok(Self { rows, first, helm, is_release: wanted.is_in_effect, warnings })
    }
}

impl Api {
    async fn visible_rows(
        &self,
        visibility: &mut Visibility<'_>,
        revision: i64,
        keeps: impl FnMut(&Row) -> bool + Send,
    ) -> Result<Vec<Row>> {
        let all = self.objects.history_rows(&ObjectKey::default().selection_prefix(), revision);
        visibility.filter(all.filter(keeps).await?).await
    }

    async fn helm_operations(&self, visibility: &mut Visibility<'_>, revision: i64) -> Result<Vec<Operation>> {
        Ok(helm::operations(self.visible_rows(visibility, revision, |row| !row.tag.is_empty()).await?))
    }

    /// The last operation on a Helm release that is still in effect.
    pub(super) async fn select_release(
        &self,
        visibility: &mut Visibility<'_>,
        namespace: &str,
        release: &str,
        revision: i64,
    ) -> Result<Selection> {
        let all = self.helm_operations(visibility, revision).await?;
        let is_own = |record: &ObjectKey| {
            record.namespace == namespace && release_record(record).is_some_and(|(name, _)| name == release)
        };
        let Some(last) = all.iter().rfind(|one| one.is_in_effect && is_own(&one.begin.object)) else {
            let message = format!(
                "the history has no operation to undo for Helm release {release:?} in namespace {namespace:?}: run `stay history` to list changes"
            );
            return Err(StatusError::new(404, "NotFound", message));
        };
        self.authorize_reading(visibility.user, &last.begin.object).await?;
        Selection::of_operation(&all, last)
    }

    /// A change by its number. If `scope` names an object and not the whole command is wanted, only that object's part.
    pub(super) async fn select_change(
        &self,
        visibility: &mut Visibility<'_>,
        scope: &ObjectKey,
        wanted: u64,
        is_whole_command: bool,
        revision: i64,
    ) -> Result<Selection> {
        let missing = || {
            let message = format!("the history has no change {wanted}: run `stay history` to list changes");
            StatusError::new(404, "NotFound", message)
        };
        let is_in_scope = |row: &Row| scope.name.is_empty() || scope.selects(&row.object);
        let rows = self.visible_rows(visibility, revision, |row| row.revision.unsigned_abs() == wanted).await?;
        let first = rows.iter().find(|row| is_in_scope(row)).or(rows.first()).ok_or_else(missing)?.clone();
        let all = if first.tag.is_empty() { Vec::new() } else { self.helm_operations(visibility, revision).await? };
        let mut operation = all.iter().find(|one| one.rows.contains(&first));
        if let Some(found) = operation
            && !self.may_read_history(visibility.user, &found.begin.object).await
        {
            operation = None;
        }
        let change = self.change_of(&first).await?;
        let has_stages =
            (change.undo || change.program == ATOMIC_APPLY) && (scope.name.is_empty() || !is_in_scope(&first));
        let mut selection = Selection { rows, first: Some(first.clone()), ..Selection::default() };
        match operation {
            Some(operation) if is_whole_command || operation.begin == first => {
                selection = Selection::of_operation(&all, operation)?;
            }
            Some(operation) => selection.warnings.push(format!(
                "this is only part of the {}: to revert all of it, undo change {}",
                operation.title(),
                operation.begin.revision
            )),
            None if first.command != 0 && (is_whole_command || has_stages) => {
                selection.rows = self.visible_rows(visibility, revision, |row| row.command == first.command).await?;
            }
            None if is_whole_command => {
                return Err(StatusError::bad_request(format!(
                    "change {wanted} cannot be grouped with the other changes from the same command: run `stay undo --to TIME` with a time before that change"
                )));
            }
            None => {}
        }
        if !selection.rows.iter().any(is_in_scope) {
            return Err(missing());
        }
        selection.rows.retain(|row| is_whole_command || is_in_scope(row));
        Ok(selection)
    }

    /// Sets `group` and `helm` in changes that [`Api::list_changes`] returned to the user for this namespace.
    ///
    /// # Errors
    /// Returns an error if the store cannot be read.
    pub async fn group_changes(&self, user: &RequestContext, namespace: &str, changes: &mut [Change]) -> Result<()> {
        let revision = self.objects.revision().await?;
        let listed = BTreeMap::from_iter(changes.iter().map(|change| (change.revision, 0)));
        let (mut commands, mut first_revisions) = (listed, BTreeMap::new());
        let rows = self.objects.history_rows(&ObjectKey::new(namespace, "", "", "").selection_prefix(), revision);
        let tagged = rows.filter(|row| {
            let revision = row.revision.unsigned_abs();
            if row.command != 0 {
                commands.entry(revision).and_modify(|command| *command = row.command);
                let first = first_revisions.entry(row.command).or_insert(revision);
                *first = revision.min(*first);
            }
            !row.tag.is_empty()
        });
        let tagged = tagged.await?;
        let operations = helm::operations(Visibility::new(self, user, revision).filter(tagged).await?);
        let by_revision = BTreeMap::from_iter(
            operations.iter().flat_map(|one| one.rows.iter().map(move |row| (row.revision.unsigned_abs(), one))),
        );
        for change in changes {
            let operation = by_revision.get(&change.revision);
            change.helm = operation.map(|one| one.describe());
            change.group = match operation.and_then(|one| one.rows.first()) {
                Some(first) => first.revision.unsigned_abs(),
                None => first_revisions.get(&commands[&change.revision]).copied().unwrap_or(0),
            };
        }
        Ok(())
    }
}

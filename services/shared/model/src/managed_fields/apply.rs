//! Server-side apply: merges a configuration into an object, and finds conflicts with the owners of its fields.

use proto::{codec::abridged, k8s::meta::v1::ManagedFieldsEntry};
use serde_json::Value;

use super::{
    changes::without_system_fields,
    entries::{self, Manager, Writer},
    last_applied,
    merge::{merge_into, without},
    set::FieldSet,
    values::{self, field_set, with_declared_parents},
};
use crate::schema::Schema;

/// kubectl's field manager. It takes over from client-side apply.
const KUBECTL: &str = "kubectl";
/// Conflicts that are reported for one configuration.
const CONFLICTS_MAX: usize = 1000;

/// A configuration to apply to an object.
#[derive(Clone, Copy)]
pub struct Application<'a, S> {
    pub schema: S,
    /// The stored object without managedFields; an empty object of the kind if there is none.
    pub live: &'a Value,
    pub config: &'a Value,
    pub entries: &'a [ManagedFieldsEntry],
    pub writer: Writer<'a>,
    /// Fields that this request does not write: "status", "metadata.labels".
    pub unwritten: &'a [&'a str],
    /// Take over fields that others own.
    pub is_forced: bool,
    /// What the store makes of an object: quantities have one notation, and some empty values are dropped. So equal values
    /// never conflict.
    pub stored: &'a dyn Fn(&Value) -> Result<Value, String>,
}

/// The result of an apply.
#[derive(Clone, Debug, PartialEq)]
pub struct Applied {
    pub object: Value,
    pub entries: Vec<ManagedFieldsEntry>,
}

/// Why a configuration cannot be applied.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    /// The configuration breaks the schema.
    #[error("{}", mistakes_text(.0))]
    Invalid(Vec<String>),
    /// Others own fields with other values.
    #[error("{}", conflict_message(.0))]
    Conflicts(Vec<Conflict>),
}

/// A field with another value, and its owner.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Conflict {
    /// `"kubectl-edit" using apps/v1`
    pub owner: String,
    /// `.spec.replicas`
    pub field: String,
}

fn mistakes_text(mistakes: &[String]) -> String {
    match mistakes {
        [only] => only.clone(),
        several => format!("errors:\n  {}", several.join("\n  ")),
    }
}

/// The message of the response, as clients know it.
pub fn conflict_message(conflicts: &[Conflict]) -> String {
    if let [Conflict { owner, field }] = conflicts {
        return format!("Apply failed with 1 conflict: conflict with {owner}: {field}");
    }
    let mut lines = Vec::new();
    for same in conflicts.chunk_by(|a, b| a.owner == b.owner) {
        lines.push(format!("conflicts with {}:", same[0].owner));
        lines.extend(same.iter().map(|conflict| format!("- {}", conflict.field)));
    }
    format!("Apply failed with {} conflicts: {}", conflicts.len(), lines.join("\n"))
}

/// Applies a configuration.
///
/// # Errors
/// If the configuration breaks the schema, or others own some of its fields with other values.
pub fn apply<'s: 'a, 'a, S: Schema<'s>>(application: &Application<'a, S>) -> Result<Applied, Error> {
    apply_with(application, &|_| false)
}

/// Like [`apply`], but does not call [`Application::stored`] if `is_stored` says that it would return its argument.
///
/// # Errors
/// As [`apply`].
pub fn apply_with<'s: 'a, 'a, S: Schema<'s>>(
    application: &Application<'a, S>,
    is_stored: &dyn Fn(&Value) -> bool,
) -> Result<Applied, Error> {
    let Application { schema, live, config, writer, .. } = *application;
    let mistakes = values::mistakes(schema, config);
    if !mistakes.is_empty() {
        return Err(Error::Invalid(mistakes));
    }
    let is_kubectl = writer.manager == KUBECTL;
    let mut applied = match merge(application, is_stored, &FieldSet::default()) {
        Err(Error::Conflicts(_)) if is_kubectl => {
            // Fields that client-side apply has set, and nobody since, are kubectl's own.
            let own = last_applied::unchanged_fields(schema, live, writer.api_version).unwrap_or_default();
            merge(application, is_stored, &own)
        }
        result => result,
    }?;
    if is_kubectl {
        last_applied::renew(&mut applied.object, config);
    }
    Ok(applied)
}

/// `own`: fields that are taken over without a conflict.
fn merge<'s: 'a, 'a, S: Schema<'s>>(
    application: &Application<'a, S>,
    is_stored: &dyn Fn(&Value) -> bool,
    own: &FieldSet<'_>,
) -> Result<Applied, Error> {
    let Application { schema, live, config, entries, writer, unwritten, is_forced, .. } = *application;
    let declared = without_system_fields(field_set(schema, config), unwritten);
    let declared_json = declared.to_json();
    let (last, mut managers) = entries::decode_for_apply(entries, &writer, &declared_json).unwrap_or_default();
    let last_fields = last.as_ref().map(|last| if last.is_skipped { &declared } else { &last.fields });
    let is_same_set = last.as_ref().is_some_and(|last| last.is_skipped || last.fields == declared);

    let (mut object, mut has_bare_container) = (live.clone(), false);
    merge_into(schema, &mut object, config, &mut has_bare_container);
    // Pruning never removes a declared path, except for a container of which nobody owns any content.
    if let Some(last_fields) = last_fields.filter(|fields| !fields.is_empty())
        && (has_bare_container || !(is_same_set || declared.includes(last_fields)))
    {
        let others = FieldSet::union_of(managers.iter().map(|manager| &manager.fields));
        object = pruned(schema, &object, last_fields.clone(), others.into_union(field_set(schema, config)));
    }

    let stored = (!is_stored(&object)).then(|| (application.stored)(&object));
    let stored = stored.transpose().map_err(|why| Error::Invalid(vec![why]))?;
    let (changes, _) = values::compare(schema, Some(live), stored.as_ref().or(Some(&object)));
    let declared_writes = if stored.is_some() {
        values::compare(schema, Some(live), Some(&object)).0.written()
    } else {
        changes.written()
    };
    let changes = changes.without_system_fields(unwritten);
    // An explicit `false` may be stored as nothing, and still change a `true`.
    let written = declared_writes.intersection(&changes.written().union(&changes.removed));
    if !is_forced {
        let conflicts = conflicts(&managers, &written.difference(own));
        if !conflicts.is_empty() {
            return Err(Error::Conflicts(conflicts));
        }
    }
    for manager in &mut managers {
        manager.release(&written, &changes.removed);
    }
    let mut own = Manager::new(&writer, true, declared).with_json(&declared_json);
    // An apply that changes no value has no time of its own. Follows `managedFieldsUpdater`.
    if changes.is_empty() && (is_same_set || object == *live) {
        own.time = last.and_then(|last| last.time);
    }
    managers.push(own);
    let entries = entries::encode(&managers);
    Ok(Applied { object: stored.unwrap_or(object), entries })
}

fn conflicts(managers: &[Manager<'_>], written: &FieldSet<'_>) -> Vec<Conflict> {
    let mut conflicts = Vec::new();
    for manager in managers {
        let fields = manager.fields.intersection(written).shown_paths(CONFLICTS_MAX - conflicts.len());
        let owner = abridged(&manager.to_string()).into_owned();
        conflicts.extend(fields.into_iter().map(|field| Conflict { owner: owner.clone(), field }));
    }
    // Fields of one owner stay in order.
    conflicts.sort_by(|a, b| a.owner.cmp(&b.owner));
    conflicts
}

/// Removes what the applier declared last time, and nobody owns now: `owned` has the new configuration, too.
fn pruned<'s, S: Schema<'s>>(schema: S, object: &Value, last: FieldSet<'_>, owned: FieldSet<'_>) -> Value {
    // An object whose fields are owned stays itself, although only its fields are in the sets.
    let last = with_declared_parents(schema, last);
    let owned = with_declared_parents(schema, owned);
    let all = field_set(schema, object);
    let all = with_declared_parents(schema, all);

    let without_last = without(schema, object, &last);
    let kept = field_set(schema, &without_last);
    let kept = with_declared_parents(schema, kept).into_union(owned);
    let without_unowned = without(schema, object, &all.difference(&kept));

    // Of that, only what the applier declared may go.
    let kept = field_set(schema, &without_unowned);
    let kept = with_declared_parents(schema, kept);
    without(schema, object, &all.difference(&kept).intersection(&last))
}

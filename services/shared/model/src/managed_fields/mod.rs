//! Who owns which fields of an object: `metadata.managedFields`, and server-side apply.
//!
//! Each write of a field makes its writer the owner. An applied configuration owns what it declares; what it declared before
//! and no longer does is removed, unless somebody else owns it. Fields of others with other values are conflicts.
//!
//! Updates are compared as encoded protobuf ([`changes`]), so that ordinary writes stay cheap; apply works on JSON.
//! Entries that name fields in another served version are read as if they named them in this one.

mod apply;
mod changes;
mod element;
mod encoded;
mod entries;
mod json;
mod last_applied;
mod merge;
mod migration;
mod scale;
mod set;
mod values;

pub use apply::{Application, Applied, Conflict, Error, apply, apply_with, conflict_message};
pub use changes::Changes;
pub use element::{PathElement, Scalar};
pub use encoded::{Error as EncodedError, changes};
pub use entries::{Writer, are_equal_but_for_times, are_valid, is_reset};
pub use last_applied::ANNOTATION as LAST_APPLIED;
pub use migration::migrated_from_client_side_apply;
pub use scale::{REPLICAS, scale_entries, with_scale_entries};
pub use set::FieldSet;

use proto::k8s::meta::v1::ManagedFieldsEntry;
use serde_json::{Map, Value};

use crate::schema::{Schema, Shape};
use entries::Manager;

/// The owner of what an object had before the first apply, if nobody was recorded until then.
pub const BEFORE_FIRST_APPLY: &str = "before-first-apply";

/// A create or update by this manager stores the sent `managedFields` as they are, and takes ownership of nothing.
pub const RESTORING_MANAGER: &str = "forestay-restore";

/// The entries after an update. Sets that stay are copied; the writer's time changes with every value that it writes.
pub fn updated<'a>(
    entries: &'a [ManagedFieldsEntry],
    changes: &Changes<'a>,
    writer: &Writer<'a>,
) -> Vec<ManagedFieldsEntry> {
    updated_by(entries, changes.clone(), writer)
}

/// Like [`updated`], but consumes the changes instead of copying them.
pub fn updated_by<'a>(
    entries: &'a [ManagedFieldsEntry],
    changes: Changes<'a>,
    writer: &Writer<'a>,
) -> Vec<ManagedFieldsEntry> {
    let written = changes.added.into_union(changes.modified);
    let mut managers = entries::decode_affected(entries, [&written, &changes.removed], writer).unwrap_or_default();
    let mut is_known = false;
    for manager in &mut managers {
        if !manager.is(writer, false) {
            manager.release(&written, &changes.removed);
            continue;
        }
        is_known = true;
        if manager.fields.intersects(&changes.removed) || !manager.fields.includes(&written) {
            manager.set_fields(manager.fields.difference(&changes.removed).into_union(written.clone()));
        }
        if !written.is_empty() {
            manager.time = Some(writer.now);
        }
    }
    if !is_known && !written.is_empty() {
        managers.push(Manager::new(writer, false, written));
    }
    managers.retain(Manager::owns_fields);
    entries::unite_old_updates(&mut managers);
    entries::encode(&managers)
}

/// As [`changes`], for objects in JSON, such as custom resources.
pub fn value_changes<'s: 'a, 'a, S: Schema<'s>>(schema: S, old: &'a Value, new: &'a Value) -> Changes<'a> {
    values::compare(schema, Some(old), Some(new)).0
}

/// As [`value_changes`], for custom objects: `old` and `new` have the fields other than apiVersion, kind and metadata.
pub fn custom_changes<'s: 'a, 'a, S: Schema<'s>>(
    schema: S,
    metadata: Changes<'a>,
    old: Option<&'a Map<String, Value>>,
    new: &'a Map<String, Value>,
) -> Changes<'a> {
    let Shape::Object { is_atomic: false, others } = schema.shape() else { return Changes::default() };
    let mut changes = values::compare_fields(schema, others, old, Some(new));
    changes.add(PathElement::field("metadata"), None, metadata);
    changes
}

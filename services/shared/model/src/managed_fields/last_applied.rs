//! The annotation of client-side apply: kubectl takes the fields over that it declared there, and keeps it up to date.

use serde_json::{Map, Value};

use super::{
    set::FieldSet,
    values::{compare, field_set, mistakes},
};
use crate::{
    json::{compact, sorted},
    schema::Schema,
};

pub use objects::annotation::LAST_APPLIED as ANNOTATION;
/// Keys and values of an object's annotations together.
const ANNOTATIONS_BYTES_MAX: usize = 256 << 10;

fn annotations(object: &Value) -> Option<&Map<String, Value>> {
    object.get("metadata")?.get("annotations")?.as_object()
}

fn annotations_mut(object: &mut Value) -> Option<&mut Map<String, Value>> {
    object.get_mut("metadata")?.get_mut("annotations")?.as_object_mut()
}

fn text(object: &Value) -> Option<&str> {
    annotations(object)?.get(ANNOTATION)?.as_str().filter(|text| !text.is_empty())
}

/// The fields that the last applied configuration declares, and that still have its values. `None` without a configuration
/// of this version.
pub(super) fn unchanged_fields<'s, S: Schema<'s>>(
    schema: S,
    live: &Value,
    api_version: &str,
) -> Option<FieldSet<'static>> {
    let config: Value = serde_json::from_str(text(live)?).ok()?;
    if config["apiVersion"] != api_version || !mistakes(schema, &config).is_empty() {
        return None;
    }
    let (changes, _) = compare(schema, Some(&config), Some(live));
    let declared = field_set(schema, &config);
    let unchanged = declared.difference(&changes.modified).difference(&changes.added).difference(&changes.removed);
    Some(unchanged.into_owned())
}

/// Writes the configuration into the annotation, if the object has one. Too large a text is removed.
pub(super) fn renew(object: &mut Value, config: &Value) {
    if text(object).is_none() {
        return;
    }
    let mut config = config.clone();
    if let Some(annotations) = annotations_mut(&mut config) {
        annotations.shift_remove(ANNOTATION);
    }
    let text = format!("{}\n", compact(&sorted(config)));
    if let Some(annotations) = annotations_mut(object) {
        annotations.insert(ANNOTATION.to_owned(), text.into());
        let bytes = |(name, value): (&String, &Value)| name.len() + value.as_str().map_or(0, str::len);
        if annotations.iter().map(bytes).sum::<usize>() > ANNOTATIONS_BYTES_MAX {
            annotations.shift_remove(ANNOTATION);
        }
    }
}

//! Server-side apply: merges a configuration into an object. The verb patch stores the result.

use apiserver_admission::decode::{OBJECT_BYTES_MAX, check_limits, decode_sent};
use apiserver_kinds::{AnyObject, RegisteredResource, custom::CustomValue};
use apiserver_request::{
    FieldValidation, GroupVersionKind, Patch, Target,
    notes::Notes,
    protobuf_field::without,
    status_error::{Result, StatusError},
};
use model::{
    managed_fields::{self, Application, Applied, BEFORE_FIRST_APPLY, Conflict, Error, Writer},
    schema::{Protobuf, Schema},
    structural::Structural,
};
use objects::json::are_equal;
use proto::{
    codec::{self, DEPTH_MAX, proto_to_value, value_to_proto},
    k8s::meta::v1::{ManagedFieldsEntry, StatusCause},
};
use serde_json::{Map, Value};

use super::{
    field_numbers::custom_object,
    json_body::has_all_keys,
    ownership::{MANAGED_FIELDS, changes},
};

/// Values in a configuration. An object that fits into the store hardly has more.
const VALUES_MAX: usize = 100_000;
/// Duplicate keys that are reported for one body.
const DUPLICATES_MAX: usize = 10;

/// What a client applies.
pub(super) struct Configuration {
    config: Value,
    is_forced: bool,
}

/// An object with an applied configuration, and who owns its fields.
pub(super) struct AppliedObject {
    pub raw: Vec<u8>,
    pub entries: Vec<ManagedFieldsEntry>,
    /// The fields of a custom object, if they are known without parsing `raw`.
    pub fields: Option<Map<String, Value>>,
}

/// Like [`decode_sent`], but uses [`AppliedObject::fields`].
pub(super) fn decode_applied(
    target: &Target<'_>,
    registered: &RegisteredResource,
    raw: &[u8],
    fields: Option<Map<String, Value>>,
) -> Result<Box<dyn AnyObject>> {
    let Some(fields) = fields else { return decode_sent(target.resource, registered, raw) };
    check_limits(target.resource, raw)?;
    let meta = proto::envelope::metadata(raw).map_err(StatusError::internal)?;
    Ok(Box::new(CustomValue { meta, fields }))
}

/// What is applied to: the kind, and its schema if it is a custom one.
#[derive(Clone, Copy)]
pub(super) struct AppliedKind<'a> {
    pub gvk: GroupVersionKind,
    pub schema: Option<&'a Structural>,
    /// Fields that this request does not write.
    pub unwritten: &'a [&'a str],
}

/// Applies a configuration to an encoded object; `live` is empty for a new one. `custom` is its decoded form, if available.
///
/// # Errors
/// 400 if the configuration is of another kind or breaks the schema; 409 if others own fields with other values.
pub(super) fn applied(
    kind: AppliedKind<'_>,
    target: &Target<'_>,
    live: &[u8],
    custom: Option<&CustomValue>,
    entries: &[ManagedFieldsEntry],
    Configuration { config, is_forced }: Configuration,
    writer: Writer<'_>,
) -> Result<AppliedObject> {
    let AppliedKind { gvk, schema, unwritten } = kind;
    check_configuration(gvk, &config)?;
    let first;
    let entries = if entries.is_empty() && !live.is_empty() {
        let changes = changes(gvk, schema, b"", live)?.without_system_fields(unwritten);
        first = managed_fields::updated(&[], &changes, &Writer { manager: BEFORE_FIRST_APPLY, ..writer });
        first.as_slice()
    } else if gvk.kind == "CustomResourceDefinition" {
        // The built-in Gateway API CRDs yield to any that a user installs.
        first = entries.iter().filter(|entry| entry.manager != objects::gateway::FIELD_MANAGER).cloned().collect();
        first.as_slice()
    } else {
        entries
    };
    let encoded = without(live, MANAGED_FIELDS);
    let metadata = custom.map(|_| without(&encoded, &[custom_object::JSON]));
    let mut live =
        proto_to_value(gvk.message, metadata.as_ref().unwrap_or(&encoded), Some((gvk.api_version, gvk.kind)))
            .map_err(StatusError::internal)?;
    if let (Value::Object(live), Some(custom)) = (&mut live, custom) {
        for (name, value) in &custom.fields {
            live.entry(name).or_insert_with(|| value.clone());
        }
    }
    let stored = |object: &Value| {
        let raw = value_to_proto(gvk.message, object).map_err(|error| error.to_string())?.bytes;
        proto_to_value(gvk.message, &raw, Some((gvk.api_version, gvk.kind))).map_err(|error| error.to_string())
    };
    let change = Change { live: &live, config: &config, entries, writer, unwritten, stored: &stored };
    let stored_metadata = custom.and(live.get("metadata"));
    let is_stored = |object: &Value| is_stored_custom_object(object, stored_metadata);
    let applied = match schema {
        None => change.apply(Protobuf::Message(gvk.message), is_forced, &|_| false),
        Some(schema) => change.apply(schema.object_type(), is_forced, &is_stored),
    };
    let applied = applied.map_err(|error| match error {
        Error::Invalid(_) => StatusError::bad_request(format!(
            "failed to create typed patch object ({}/{}; {}, Kind={}): {error}",
            target.namespace,
            target.name,
            versioned(gvk.api_version),
            gvk.kind
        )),
        Error::Conflicts(conflicts) => conflict(&conflicts),
    })?;
    if custom.is_some()
        && are_equal(&applied.object, &live)
        && let Some(fields) = custom_fields(live)
    {
        return Ok(AppliedObject { raw: encoded, entries: applied.entries, fields: Some(fields) });
    }
    let decoded = value_to_proto(gvk.message, &applied.object)
        .map_err(|error| StatusError::bad_request(format!("cannot decode the applied configuration: {error}")))?;
    let fields = schema.and(Some(applied.object)).and_then(custom_fields);
    Ok(AppliedObject { raw: decoded.bytes, entries: applied.entries, fields })
}

/// The result of encoding a custom object and parsing its fields; `None` if that could change them.
pub(super) fn custom_fields(mut object: Value) -> Option<Map<String, Value>> {
    if !is_stored_verbatim(&object, DEPTH_MAX) {
        return None;
    }
    object.as_object_mut()?.retain(|name, _| !matches!(name.as_str(), "apiVersion" | "kind" | "metadata"));
    object.sort_all_objects();
    object.as_object_mut().map(std::mem::take)
}

/// Whether encoding and decoding a custom object is certain to return an equal value.
fn is_stored_custom_object(object: &Value, stored_metadata: Option<&Value>) -> bool {
    let (message, metadata) = (codec::schema().object_meta(), &object["metadata"]);
    is_stored_verbatim(object, DEPTH_MAX)
        && (stored_metadata.is_some_and(|stored| are_equal(stored, metadata))
            || value_to_proto(message, metadata)
                .and_then(|decoded| proto_to_value(message, &decoded.bytes, None))
                .is_ok_and(|stored| are_equal(&stored, metadata)))
}

/// The codec normalizes floats and limits the depth, and its parser reserves some keys.
fn is_stored_verbatim(value: &Value, levels: usize) -> bool {
    let Some(levels) = levels.checked_sub(1) else { return false };
    match value {
        Value::Object(fields) => {
            fields.iter().all(|(name, value)| !name.starts_with("$serde_json") && is_stored_verbatim(value, levels))
        }
        Value::Array(elements) => elements.iter().all(|element| is_stored_verbatim(element, levels)),
        scalar => !scalar.is_f64(),
    }
}

/// An [`Application`] whose schema is not chosen yet.
struct Change<'a> {
    live: &'a Value,
    config: &'a Value,
    entries: &'a [ManagedFieldsEntry],
    writer: Writer<'a>,
    unwritten: &'a [&'a str],
    stored: &'a dyn Fn(&Value) -> std::result::Result<Value, String>,
}

impl<'a> Change<'a> {
    fn apply<'s: 'a, S: Schema<'s>>(
        &self,
        schema: S,
        is_forced: bool,
        is_stored: &dyn Fn(&Value) -> bool,
    ) -> std::result::Result<Applied, Error> {
        let Self { live, config, entries, writer, unwritten, stored } = *self;
        let application = Application { schema, live, config, entries, writer, unwritten, is_forced, stored };
        managed_fields::apply_with(&application, is_stored)
    }
}

/// Warnings of the keys that a YAML body has twice.
pub fn duplicate_keys(found: &[objects::yaml::Error]) -> Vec<String> {
    found.iter().take(DUPLICATES_MAX).map(|key| format!("line {}: {}", key.line, key.message)).collect()
}

/// # Errors
/// 400 if the body is not one object in YAML, 413 if it is too large.
pub(super) fn configuration(patch: &Patch<'_>, validation: FieldValidation, notes: &Notes) -> Result<Configuration> {
    let body = patch.body;
    let malformed = |error: &dyn std::fmt::Display| StatusError::bad_request(format!("error decoding YAML: {error}"));
    if body.len() > OBJECT_BYTES_MAX {
        return Err(StatusError::too_large(body.len(), OBJECT_BYTES_MAX));
    }
    let text = std::str::from_utf8(body).map_err(|error| malformed(&error))?;
    // Most clients send JSON, in which a value takes at least two bytes. The YAML parser records the position of each field.
    if body.len() < 2 * VALUES_MAX
        && let Ok(config) = serde_json::from_str::<Value>(text)
        && config.is_object()
        && has_all_keys(&config, body)
    {
        return Ok(Configuration { config, is_forced: patch.force });
    }
    let (mut documents, duplicates) = objects::yaml::parse_with_duplicates_within(text, "body", VALUES_MAX)
        .map_err(|error| malformed(&format_args!("line {}: {}", error.line, error.message)))?;
    let duplicates = duplicate_keys(&duplicates);
    match validation {
        FieldValidation::Strict if !duplicates.is_empty() => {
            return Err(StatusError::bad_request(format!("error strict decoding YAML: {}", duplicates.join(", "))));
        }
        FieldValidation::Warn => notes.warn_all(duplicates),
        FieldValidation::Strict | FieldValidation::Ignore => {}
    }
    match (documents.pop(), documents.is_empty()) {
        (Some(document), true) if document.value.is_object() => {
            Ok(Configuration { config: document.value, is_forced: patch.force })
        }
        (Some(_), true) => Err(malformed(&"the applied configuration is not an object")),
        _ => Err(malformed(&"expected exactly one document")),
    }
}

/// # Errors
/// 400 for an object of another kind, or one with managedFields.
fn check_configuration(gvk: GroupVersionKind, config: &Value) -> Result<()> {
    let text = |name: &str| config[name].as_str().unwrap_or_default();
    let (api_version, kind) = (text("apiVersion"), text("kind"));
    if (api_version, kind) != (gvk.api_version, gvk.kind) {
        return Err(StatusError::bad_request(format!("invalid object type: {}, Kind={kind}", versioned(api_version))));
    }
    if !config["metadata"]["managedFields"].is_null() {
        return Err(StatusError::bad_request("metadata.managedFields must be nil"));
    }
    Ok(())
}

/// The version with its group, which is empty for core: "/v1", "apps/v1".
fn versioned(api_version: &str) -> String {
    if api_version.contains('/') { api_version.to_owned() } else { format!("/{api_version}") }
}

fn conflict(conflicts: &[Conflict]) -> StatusError {
    let cause = |conflict: &Conflict| StatusCause {
        reason: "FieldManagerConflict".to_owned(),
        message: format!("conflict with {}", conflict.owner),
        field: conflict.field.clone(),
    };
    let causes = conflicts.iter().map(cause).collect();
    StatusError::new(409, "Conflict", managed_fields::conflict_message(conflicts)).with_causes(causes)
}

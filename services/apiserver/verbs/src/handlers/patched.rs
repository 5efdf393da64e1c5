//! The result of a JSON, merge or strategic merge patch, and what is wrong with it. Pure.

use apiserver_request::{
    Causes, FieldValidation, GroupVersionKind, Patch, PatchKind, WriteOptions,
    status_error::{Result, StatusError},
};
use model::patch::MergePatch;
use proto::codec::{self, abridged, duplicate_keys, proto_to_value, value_to_proto};
use serde_json::{Map, Value, json};

use super::{
    apply::{AppliedKind, custom_fields},
    json_body::has_all_keys,
};

/// Warnings per response; each becomes a header.
const WARNINGS_MAX: usize = 10;
/// The fields of an operation of a JSON patch.
const OPERATION_FIELDS: [&str; 4] = ["op", "path", "from", "value"];

/// Applies the patch to an encoded message, and returns the encoded result. Follows `jsonPatcher` and `smpPatcher`.
///
/// With the `parsed` patch, only the fields that it names are converted to JSON and back. Also returns that JSON.
///
/// # Errors
/// 400 for a malformed patch; 422 if it cannot be applied, or its result is not of the kind.
pub(super) fn patched(
    raw: &[u8],
    kind: AppliedKind<'_>,
    patch: &Patch<'_>,
    parsed: Option<&MergePatch>,
    options: &WriteOptions,
    warnings: &mut Vec<String>,
) -> Result<(Vec<u8>, Value)> {
    let gvk = kind.gvk;
    let selected = parsed.map(|parsed| parsed.select(raw)).transpose().map_err(StatusError::internal)?;
    let object = proto_to_value(gvk.message, selected.as_deref().unwrap_or(raw), Some((gvk.api_version, gvk.kind)))
        .map_err(StatusError::internal)?;
    let mut value = changed(gvk, object, patch, parsed)?;
    if value["metadata"]["managedFields"].as_array().is_some_and(Vec::is_empty) {
        // Protobuf has no empty lists. One empty entry also resets the owners.
        value["metadata"]["managedFields"] = json!([{}]);
    }
    for (name, own) in [("apiVersion", gvk.api_version), ("kind", gvk.kind)] {
        let Some(Value::String(found)) = value.get_mut(name) else { continue };
        // A strategic patch may name any: Ansible sends `kind: Deployment` to a Scale.
        if patch.kind != PatchKind::Strategic && !found.is_empty() && found != own {
            return Err(invalid(patch, &format!("the patch changes {name} from {own:?} to {:?}", abridged(found))));
        }
        own.clone_into(found);
    }
    let unknown = kind.schema.map(|schema| schema.prune(&mut value)).unwrap_or_default();
    let mut decoded =
        value_to_proto(gvk.message, &value).map_err(|error| invalid(patch, &mismatch(&error, patch.kind)))?;
    if let Some(parsed) = parsed {
        decoded.bytes = parsed.splice(raw, &decoded.bytes).map_err(StatusError::internal)?;
    }
    if options.field_validation == FieldValidation::Ignore {
        return Ok((decoded.bytes, value));
    }
    let issues =
        own_issues(patch, parsed).into_iter().chain(decoded.issues.iter().map(ToString::to_string)).chain(unknown);
    let issues: Vec<String> = issues.take(WARNINGS_MAX).collect();
    if options.field_validation == FieldValidation::Strict && !issues.is_empty() {
        return Err(invalid(patch, &format!("strict decoding error: {}", issues.join(", "))));
    }
    *warnings = issues;
    Ok((decoded.bytes, value))
}

/// The fields of a patched custom object, given the JSON from [`patched`]. `None` if its encoding must be parsed.
pub(super) fn patched_fields(
    old: &Map<String, Value>,
    parsed: Option<&MergePatch>,
    value: Value,
) -> Option<Map<String, Value>> {
    let mut fields = custom_fields(value)?;
    let Some(parsed) = parsed else { return Some(fields) };
    // A key that looks like a directive selects the whole object.
    let named = parsed.document().as_object().filter(|named| !named.keys().any(|name| name.starts_with('$')))?;
    let kept = old.iter().filter(|(name, _)| !named.contains_key(name.as_str()));
    fields.extend(kept.map(|(name, value)| (name.clone(), value.clone())));
    fields.sort_keys();
    Some(fields)
}

/// Parses a merge patch or a strategic merge patch. `None` for other kinds, and for a malformed one, which [`patched`] reports.
pub(super) fn merge_patch(gvk: GroupVersionKind, patch: &Patch<'_>) -> Option<MergePatch> {
    match patch.kind {
        PatchKind::Merge | PatchKind::Strategic => MergePatch::parse(gvk.message, patch.body).ok(),
        PatchKind::Json | PatchKind::Apply => None,
    }
}

fn changed(gvk: GroupVersionKind, object: Value, patch: &Patch<'_>, parsed: Option<&MergePatch>) -> Result<Value> {
    let result = match (patch.kind, parsed) {
        (PatchKind::Json, _) => model::patch::json(&object, patch.body),
        (PatchKind::Strategic, Some(parsed)) => parsed.apply_strategic(object),
        (PatchKind::Strategic, None) => model::patch::strategic(gvk.message, &object, patch.body),
        (_, Some(parsed)) => Ok(parsed.apply(object)),
        (_, None) => model::patch::merge(&object, patch.body),
    };
    result.map_err(|error| match error {
        model::patch::Error::Malformed(why) => StatusError::bad_request(why),
        model::patch::Error::Inapplicable(why) => StatusError::new(422, "Invalid", why),
    })
}

/// Keys that the patch has twice, and unknown fields of its operations.
fn own_issues(patch: &Patch<'_>, parsed: Option<&MergePatch>) -> Vec<String> {
    if parsed.is_some_and(|parsed| has_all_keys(parsed.document(), patch.body)) {
        return Vec::new();
    }
    let duplicates = duplicate_keys(patch.body).unwrap_or_default().into_iter().map(|issue| issue.to_string());
    if patch.kind != PatchKind::Json {
        return duplicates.collect();
    }
    let operations: Vec<Value> = serde_json::from_slice(patch.body).unwrap_or_default();
    let unknown = operations.iter().enumerate().flat_map(|(at, operation)| {
        let names = operation.as_object().into_iter().flat_map(|fields| fields.keys());
        let unknown = names.filter(|name| !OPERATION_FIELDS.contains(&name.as_str()));
        unknown.map(move |name| format!("unknown field \"[{at}].{}\"", abridged(name)))
    });
    duplicates.chain(unknown).take(WARNINGS_MAX).map(|issue| format!("json patch {issue}")).collect()
}

/// Why the result cannot be decoded. For a strategic patch in the words of `FromUnstructured`, which scripts match.
fn mismatch(error: &codec::Error, kind: PatchKind) -> String {
    let (codec::Error::Type { found, expected, .. }, PatchKind::Strategic) = (error, kind) else {
        return error.to_string();
    };
    let found = match found.split(' ').next().unwrap_or_default() {
        "object" => "map",
        "array" => "slice",
        "number" => "int64",
        other => other,
    };
    match expected {
        _ if expected.starts_with("map[") => format!("cannot restore map from {found}"),
        _ if expected.starts_with("[]") => format!("cannot restore slice from {found}"),
        _ => error.to_string(),
    }
}

/// 422: the patched object cannot be decoded as its kind.
fn invalid(patch: &Patch<'_>, why: &str) -> StatusError {
    let shown = match serde_json::from_slice(patch.body) {
        Ok(value) if patch.kind == PatchKind::Strategic => as_in_go(&value),
        _ => String::from_utf8_lossy(patch.body).into_owned(),
    };
    let mut causes = Causes::default();
    causes.invalid("patch", &abridged(&shown), why);
    StatusError::invalid_kind("", "", "", causes.into_causes())
}

/// A value as Go prints it: `map[a:[b c]]`. The parser has bounded its depth.
fn as_in_go(value: &Value) -> String {
    match value {
        Value::Null => "<nil>".to_owned(),
        Value::String(text) => text.clone(),
        Value::Array(elements) => format!("[{}]", elements.iter().map(as_in_go).collect::<Vec<_>>().join(" ")),
        Value::Object(fields) => {
            let mut fields: Vec<_> = fields.iter().map(|(name, value)| format!("{name}:{}", as_in_go(value))).collect();
            fields.sort();
            format!("map[{}]", fields.join(" "))
        }
        Value::Bool(_) | Value::Number(_) => value.to_string(),
    }
}

#[cfg(test)]
mod tests {
    use apiserver_kinds::custom::CustomValue;

    use super::*;

    #[test]
    fn patched_fields_equal_parsed_fields() {
        let message = codec::schema().custom_object();
        let object = json!({ "metadata": { "name": "a" }, "spec": { "ratio": 0.5 }, "status": { "b": 1 } });
        let raw = value_to_proto(message, &object).unwrap().bytes;
        let old = CustomValue::decode(&raw).unwrap();
        for (patch, is_known) in [
            (r#"{"status":{"a":2},"data":1}"#, true),
            (r#"{"status":null}"#, true),
            (r#"{"metadata":{"labels":{"a":"b"}}}"#, true),
            (r#"{"status":{"b":2.0}}"#, false),
            (r#"{"$a":1,"spec":null}"#, false),
        ] {
            let parsed = MergePatch::parse(message, patch.as_bytes()).unwrap();
            let value = parsed.apply(proto_to_value(message, &parsed.select(&raw).unwrap(), None).unwrap());
            let spliced = parsed.splice(&raw, &value_to_proto(message, &value).unwrap().bytes).unwrap();
            let expected = is_known.then_some(CustomValue::decode(&spliced).unwrap().fields);
            let found = patched_fields(&old.fields, Some(&parsed), value);
            assert_eq!(json!(found).to_string(), json!(expected).to_string(), "{patch}");
        }
    }
}

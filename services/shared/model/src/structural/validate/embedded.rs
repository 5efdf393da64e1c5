//! Objects within objects (`x-kubernetes-embedded-resource`): apiVersion, kind and metadata are those of any object.

use objects::validate as rules;
use prost::Message;
use proto::{
    codec::{schema, value_to_proto},
    k8s::meta::v1::ObjectMeta,
};
use serde_json::{Map, Value};

use super::{
    super::{Structural, Violation, path::Path, violation},
    REPORTED_MAX,
};

pub(super) fn validate(schema: &Structural, value: &Value, path: &Path<'_>, found: &mut Vec<Violation>) {
    if !schema.contents.has_embedded_resources || found.len() >= REPORTED_MAX {
        return;
    }
    match value {
        Value::Object(fields) => {
            if schema.is_embedded_resource {
                validate_object(fields, path, found);
            }
            validate_fields(schema, fields, path, found);
        }
        Value::Array(elements) => {
            let Some(items) = schema.items.as_deref() else { return };
            for (index, element) in elements.iter().enumerate() {
                validate(items, element, &path.index(index), found);
            }
        }
        _ => {}
    }
}

pub(super) fn validate_fields(
    schema: &Structural,
    fields: &Map<String, Value>,
    path: &Path<'_>,
    found: &mut Vec<Violation>,
) {
    for (name, value) in fields {
        match (schema.properties.get(name), schema.field(name)) {
            (Some(property), _) => validate(property, value, &path.field(name), found),
            (None, Some(schema)) => validate(schema, value, &path.key(name), found),
            (None, None) => {}
        }
    }
}

pub(super) fn validate_object(fields: &Map<String, Value>, path: &Path<'_>, found: &mut Vec<Violation>) {
    for name in ["apiVersion", "kind"] {
        let field = path.field(name).to_string();
        let problems = match fields.get(name) {
            None => {
                found.push(violation::required(field));
                continue;
            }
            Some(Value::String(text)) if text.is_empty() => vec!["must not be empty".to_owned()],
            Some(Value::String(text)) if name == "kind" => {
                let problems = rules::dns1035_label(&text.to_lowercase()).join(",");
                let is_valid = problems.is_empty();
                let intro = "may have mixed case, but should otherwise match: ";
                if is_valid { Vec::new() } else { vec![format!("{intro}{problems}")] }
            }
            Some(Value::String(text)) if text.matches('/').count() > 1 => {
                vec![format!("unexpected GroupVersion string: {text}")]
            }
            Some(Value::String(_)) => Vec::new(),
            Some(_) => vec!["must be a string".to_owned()],
        };
        for problem in problems {
            found.push(violation::invalid(field.clone(), &fields[name], &problem));
        }
    }
    if let Some(metadata) = fields.get("metadata") {
        let path = path.field("metadata");
        let decoded = value_to_proto(schema().object_meta(), metadata).map_err(|error| error.to_string());
        match decoded.and_then(|decoded| ObjectMeta::decode(&*decoded.bytes).map_err(|error| error.to_string())) {
            Ok(metadata) => validate_metadata(&metadata, &path, found),
            Err(why) => found.push(violation::invalid(path.to_string(), metadata, &why)),
        }
    }
}

/// The rules of names, labels, annotations, owners and finalizers. A name may be missing.
fn validate_metadata(metadata: &ObjectMeta, path: &Path<'_>, found: &mut Vec<Violation>) {
    let mut check = |field: &str, value: &str, problems: Vec<String>| {
        for problem in problems.into_iter().take(REPORTED_MAX.saturating_sub(found.len())) {
            found.push(violation::invalid(path.field(field).to_string(), &value.into(), &problem));
        }
    };
    if !metadata.generate_name.is_empty() {
        check("generateName", &metadata.generate_name, rules::path_segment(&metadata.generate_name));
    }
    if !metadata.name.is_empty() {
        check("name", &metadata.name, rules::path_segment(&metadata.name));
    }
    if !metadata.namespace.is_empty() {
        check("namespace", &metadata.namespace, rules::dns_label(&metadata.namespace));
    }
    for (key, value) in &metadata.labels {
        check("labels", key, rules::qualified_name(key));
        check("labels", value, rules::label_value(value));
    }
    for key in metadata.annotations.keys() {
        check("annotations", key, rules::qualified_name(&key.to_lowercase()));
    }
    for finalizer in &metadata.finalizers {
        check("finalizers", finalizer, rules::qualified_name(finalizer));
    }
    for owner in &metadata.owner_references {
        let at = path.field("ownerReferences");
        for (name, value) in
            [("apiVersion", &owner.api_version), ("kind", &owner.kind), ("name", &owner.name), ("uid", &owner.uid)]
        {
            if value.is_empty() && found.len() < REPORTED_MAX {
                found.push(violation::invalid(at.field(name).to_string(), &Value::from(""), "must not be empty"));
            }
        }
    }
}

//! Schemas of messages and their fields, as OpenAPI v3 describes them.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::LazyLock,
};

use proto::{
    codec::{Cardinality, Field, FieldType, MessageId, Scalar, schema},
    schema::{FieldRules, Form},
};
use serde_json::{Map, Value, json};

use super::{super::discovery, defaults, required, unions};

/// The body of a patch. It may be anything.
pub const PATCH: &str = "io.k8s.apimachinery.pkg.apis.meta.v1.Patch";
/// The answer at `/version`.
pub const VERSION: &str = "io.k8s.apimachinery.pkg.version.Info";

pub fn reference(name: &str) -> Value {
    json!({ "$ref": format!("#/components/schemas/{name}") })
}

/// The schema name of a message, as in Kubernetes' documents.
pub fn name(message: MessageId) -> String {
    let message = &schema()[message];
    let package = message.package.trim_start_matches("k8s.api.");
    match package {
        "meta.v1" => format!("io.k8s.apimachinery.pkg.apis.meta.v1.{}", message.name),
        "resource" => format!("io.k8s.apimachinery.pkg.api.resource.{}", message.name),
        "runtime" => format!("io.k8s.apimachinery.pkg.runtime.{}", message.name),
        "intstr" => format!("io.k8s.apimachinery.pkg.util.intstr.{}", message.name),
        "apiextensions.v1" => format!("io.k8s.apiextensions-apiserver.pkg.apis.apiextensions.v1.{}", message.name),
        "apiregistration.v1" => format!("io.k8s.kube-aggregator.pkg.apis.apiregistration.v1.{}", message.name),
        package @ ("metrics.v1" | "metrics.v1beta1") => format!("io.k8s.metrics.pkg.apis.{package}.{}", message.name),
        package => format!("io.k8s.api.{package}.{}", message.name),
    }
}

/// Adds a message and those of its fields.
pub fn collect(message: MessageId, messages: &mut BTreeSet<MessageId>) {
    if !messages.insert(message) || schema()[message].form != Form::Plain {
        return;
    }
    for field in schema().json_fields(message) {
        if let FieldType::Message(inner) = field.field_type
            && in_place(inner).is_none()
        {
            collect(inner, messages);
        }
    }
}

/// The schema of a message that is written where it is used, as Kubernetes does with named lists and durations.
fn in_place(message: MessageId) -> Option<Value> {
    match schema()[message].form {
        Form::Items => Some(json!({ "type": "array", "items": { "type": "string" } })),
        Form::Duration => Some(json!({ "type": "string" })),
        _ => None,
    }
}

/// Group and version of every message that is the object or list of a resource.
fn kinds() -> &'static BTreeMap<MessageId, Vec<(&'static str, &'static str)>> {
    static KINDS: LazyLock<BTreeMap<MessageId, Vec<(&str, &str)>>> = LazyLock::new(|| {
        let mut kinds = BTreeMap::<MessageId, Vec<_>>::new();
        let mut add = |message: Option<MessageId>, version: (&'static str, &'static str)| {
            let versions = kinds.entry(message.expect("the schema has the messages of every API server")).or_default();
            if !versions.contains(&version) {
                versions.push(version);
            }
        };
        let meta = |name: &str| schema().message(&format!("k8s.api.meta.v1.{name}"));
        for name in ["APIGroup", "APIGroupList", "APIResourceList", "APIVersions", "Status"] {
            add(meta(name), ("", "v1"));
        }
        for info in schema().resources() {
            let version = (info.resource.group.as_str(), info.resource.version.as_str());
            let list = schema().message(&format!("{}List", schema()[info.message].full_name));
            add(Some(info.message), version);
            if list.is_some() {
                add(list, version);
            }
            for found in &info.resource.subresources {
                let api_version = format!("{}/{}", found.group, found.version);
                if let Some(message) = schema().kind(api_version.trim_start_matches('/'), &found.kind) {
                    add(Some(message), (found.group.as_str(), found.version.as_str()));
                }
            }
            // Every group knows these.
            for name in ["DeleteOptions", "WatchEvent"] {
                add(meta(name), version);
            }
        }
        kinds
    });
    &KINDS
}

/// What stands behind the name of a schema.
#[derive(Clone, Debug)]
pub enum Definition {
    Message(MessageId),
    /// [`PATCH`] or [`VERSION`], which have no message.
    Special,
    /// That of a custom resource.
    Custom(Value),
}

/// The schema of a name.
pub fn render(name: &str, definition: &Definition) -> Value {
    match definition {
        Definition::Message(message) => of_message(*message),
        Definition::Custom(schema) => schema.clone(),
        Definition::Special if name == VERSION => {
            let fields = discovery::version();
            let is_required = |name: &&String| !name.starts_with("emulation") && !name.starts_with("minCompatibility");
            let text = |name: &String| {
                let mut field = json!({ "type": "string", "description": version_field(name) });
                if is_required(&name) {
                    field["default"] = "".into();
                }
                (name.clone(), field)
            };
            let properties: Map<String, Value> = fields.as_object().into_iter().flat_map(Map::keys).map(text).collect();
            let required: Vec<&String> = properties.keys().filter(is_required).collect();
            let description = "The version of the server.";
            json!({ "type": "object", "description": description, "required": required, "properties": properties })
        }
        Definition::Special => {
            json!({ "type": "object", "description": "A patch, in the format specified by the Content-Type header." })
        }
    }
}

fn version_field(name: &str) -> String {
    let part = if name.to_lowercase().ends_with("major") { "first" } else { "second" };
    match name {
        "major" | "minor" => format!("The {part} version of the Kubernetes API."),
        "emulationMajor" | "emulationMinor" => format!("The {part} version that the server emulates."),
        "minCompatibilityMajor" | "minCompatibilityMinor" => {
            format!("The {part} version of the oldest release that the server is compatible with.")
        }
        _ => "Build information for the server.".to_owned(),
    }
}

fn of_message(id: MessageId) -> Value {
    let message = &schema()[id];
    let mut value = match message.form {
        Form::Plain => json!({ "type": "object" }),
        Form::Time | Form::MicroTime => json!({ "type": "string", "format": "date-time" }),
        Form::Quantity => json!({ "oneOf": [{ "type": "string" }, { "type": "number" }] }),
        Form::IntOrString => {
            json!({ "format": "int-or-string", "oneOf": [{ "type": "integer" }, { "type": "string" }] })
        }
        // Any value, not only an object.
        Form::RawJson if message.name == "JSON" => json!({}),
        Form::RawJson => json!({ "type": "object" }),
        Form::Items | Form::Duration => in_place(id).unwrap_or_default(),
        Form::SchemaOrArray | Form::SchemaOrBool | Form::SchemaOrStrings => json!({}),
    };
    if !message.comment.is_empty() {
        value["description"] = message.comment.into();
    } else if let Some(kind) = message.name.strip_suffix("List") {
        value["description"] = format!("A list of {kind} objects.").into();
    }
    if message.form != Form::Plain {
        return value;
    }
    let mut properties = Map::new();
    if message.is_object {
        properties.extend(type_meta());
    }
    let fields = schema().json_fields(id);
    properties.extend(fields.iter().map(|field| (field.json_name.to_owned(), field_schema(field))));
    for (name, default) in defaults::of(message.full_name) {
        if let Some(property) = properties.get_mut(name) {
            property["default"] = default;
        }
    }
    if let Some(items) = properties.get_mut("items").filter(|_| message.is_object)
        && let Some(info) =
            schema().resources().iter().find(|info| message.name == format!("{}List", info.resource.kind))
    {
        items["description"] = format!("List of {}.", info.resource.plural).into();
    }
    if !properties.is_empty() {
        value["properties"] = Value::Object(properties);
    }
    if let Some(unions) = unions::of(message.full_name) {
        value["x-kubernetes-unions"] = unions;
    }
    let required = required::fields(id);
    if !required.is_empty() {
        value["required"] = json!(required);
    }
    if message.is_atomic {
        value["x-kubernetes-map-type"] = "atomic".into();
    }
    if let Some(versions) = kinds().get(&id) {
        let kind =
            |(group, version): &(&str, &str)| json!({ "group": group, "version": version, "kind": message.name });
        value["x-kubernetes-group-version-kind"] = versions.iter().map(kind).collect();
    }
    value
}

/// The fields that say what an object is.
pub fn type_meta() -> [(String, Value); 2] {
    let text = |description: &str| json!({ "type": "string", "description": description });
    [
        (
            "apiVersion".to_owned(),
            text("APIVersion defines the schema of this object, by group and version, such as apps/v1."),
        ),
        ("kind".to_owned(), text("The kind of this object, such as Pod.")),
    ]
}

fn field_schema(field: &Field) -> Value {
    let options = &field.schema;
    let mut value = match field.cardinality {
        // `$ref` may have no siblings, such as a description.
        Cardinality::Single | Cardinality::Optional => match field.field_type {
            FieldType::Message(message) if in_place(message).is_none() => {
                json!({ "allOf": [reference(&name(message))] })
            }
            other => type_schema(other),
        },
        Cardinality::List => json!({ "type": "array", "items": type_schema(field.field_type) }),
        Cardinality::Map => json!({ "type": "object", "additionalProperties": type_schema(field.field_type) }),
    };
    if !field.comment.is_empty() {
        value["description"] = field.comment.into();
    }
    if let Some(default) = implied_default(field) {
        value["default"] = default;
    }
    if let Some(rules) = field.rules() {
        add_rules(field, rules, &mut value);
    }
    if !options.patch_merge_key.is_empty() {
        value["x-kubernetes-patch-merge-key"] = options.patch_merge_key.as_str().into();
    }
    if !options.patch_strategy.is_empty() {
        value["x-kubernetes-patch-strategy"] = options.patch_strategy.join(",").into();
    }
    if !options.list_type.is_empty() {
        value["x-kubernetes-list-type"] = options.list_type.as_str().into();
    }
    if !options.list_map_keys.is_empty() {
        value["x-kubernetes-list-map-keys"] = json!(options.list_map_keys);
    }
    if options.atomic || options.granular {
        value["x-kubernetes-map-type"] = if options.atomic { "atomic" } else { "granular" }.into();
    }
    value
}

/// What a field is to Go's clients when JSON leaves it out: the zero of a value that is always written.
fn implied_default(field: &Field) -> Option<Value> {
    if let Some(default) = &field.schema.key_default {
        return Some(default.as_str().into());
    }
    match (field.cardinality, field.field_type) {
        (Cardinality::Single, FieldType::Message(message)) => {
            (field.schema.object && schema()[message].form == Form::Plain).then(|| json!({}))
        }
        (Cardinality::Single, FieldType::Scalar(scalar)) if field.schema.required => match scalar {
            Scalar::String => Some("".into()),
            Scalar::Bool => Some(false.into()),
            Scalar::Int32 | Scalar::Int64 | Scalar::Double => Some(0.into()),
            Scalar::Bytes => None,
        },
        _ => None,
    }
}

/// Kubernetes publishes a field's values and its default, and no other rule.
fn add_rules(field: &Field, rules: FieldRules, value: &mut Value) {
    let mut values = if rules.known_values.is_empty() { rules.one_of } else { rules.known_values };
    values.sort();
    if !values.is_empty() {
        let element = match field.cardinality {
            Cardinality::List => &mut value["items"],
            Cardinality::Map => &mut value["additionalProperties"],
            Cardinality::Single | Cardinality::Optional => &mut *value,
        };
        element["enum"] = json!(values);
    }
    if let Some(default) = rules.default {
        let is_text = field.field_type == FieldType::Scalar(Scalar::String);
        value["default"] = if is_text { default.into() } else { default.parse().unwrap_or_default() };
    }
}

fn type_schema(field_type: FieldType) -> Value {
    match field_type {
        FieldType::Message(message) => in_place(message).unwrap_or_else(|| reference(&name(message))),
        FieldType::Scalar(Scalar::String) => json!({ "type": "string" }),
        FieldType::Scalar(Scalar::Bytes) => json!({ "type": "string", "format": "byte" }),
        FieldType::Scalar(Scalar::Bool) => json!({ "type": "boolean" }),
        FieldType::Scalar(Scalar::Int32) => json!({ "type": "integer", "format": "int32" }),
        FieldType::Scalar(Scalar::Int64) => json!({ "type": "integer", "format": "int64" }),
        FieldType::Scalar(Scalar::Double) => json!({ "type": "number", "format": "double" }),
    }
}

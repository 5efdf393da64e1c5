//! Schemas of custom resources, as Kubernetes publishes them: the definition's own, with the fields of every object.

use prost::Message;
use proto::{
    codec::{ResourceInfo, proto_to_value, schema},
    k8s::apiextensions::v1::{CustomResourceDefinition, JsonSchemaProps},
};
use serde_json::{Map, Value, json};

use super::{
    operations::SchemaNames,
    schemas::{Definition, reference, type_meta},
};

const INT_OR_STRING: &str = "x-kubernetes-int-or-string";
const PRESERVES: &str = "x-kubernetes-preserve-unknown-fields";
const EMBEDDED: &str = "x-kubernetes-embedded-resource";

/// The version of OpenAPI.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Version {
    /// Knows neither alternatives nor null, so that such schemas lose their types.
    V2,
    V3,
}

/// A kind of a custom resource, in one version.
pub struct CustomKind {
    pub info: &'static ResourceInfo,
    list_kind: String,
    /// As the definition has it.
    schema: Map<String, Value>,
    /// "spec.color"
    selectable_fields: Vec<String>,
}

impl CustomKind {
    /// `None` if the definition no longer has this version.
    pub fn of(definition: &CustomResourceDefinition, info: &'static ResourceInfo) -> Option<Self> {
        let spec = definition.spec.as_ref()?;
        let version = spec.versions.iter().find(|version| version.name == info.resource.version)?;
        let schema = version.schema.as_ref().and_then(|schema| schema.open_apiv3_schema.as_ref());
        let fields = version.selectable_fields.iter();
        Some(Self {
            info,
            list_kind: spec.names.as_ref().map_or_else(String::new, |names| names.list_kind.clone()),
            schema: schema.and_then(to_json).unwrap_or_default(),
            selectable_fields: fields.map(|field| field.json_path.trim_start_matches('.').to_owned()).collect(),
        })
    }

    pub fn names(&self) -> SchemaNames {
        let resource = &self.info.resource;
        let group: Vec<&str> = resource.group.rsplit('.').collect();
        let name = |kind: &str| format!("{}.{}.{kind}", group.join("."), resource.version);
        SchemaNames { object: name(&resource.kind), list: name(&self.list_kind) }
    }

    /// The schemas of the objects and of their lists, by name.
    pub fn definitions(&self, version: Version) -> [(String, Definition); 2] {
        let (names, [object, list]) = (self.names(), self.schemas(version));
        [(names.object, Definition::Custom(object)), (names.list, Definition::Custom(list))]
    }

    fn schemas(&self, version: Version) -> [Value; 2] {
        let is_free = self.schema.get(PRESERVES) == Some(&Value::Bool(true));
        let mut object = if self.schema.is_empty() || (version == Version::V2 && is_free) {
            json!({ "type": "object" })
        } else {
            let mut object = published(&self.schema, version);
            add_properties(&mut object, version, "ObjectMeta");
            Value::Object(object)
        };
        let names = self.names();
        let items =
            json!({ "type": "array", "items": reference(&names.object), "description": "The objects in the list." });
        let mut list = Map::new();
        list.insert("type".to_owned(), "object".into());
        list.insert("description".to_owned(), format!("A list of {} objects.", self.info.resource.kind).into());
        list.insert("required".to_owned(), json!(["items"]));
        list.insert("properties".to_owned(), json!({ "items": items }));
        add_properties(&mut list, version, "ListMeta");
        let mut list = Value::Object(list);
        for (schema, kind) in [(&mut object, &self.info.resource.kind), (&mut list, &self.list_kind)] {
            let (group, version) = (&self.info.resource.group, &self.info.resource.version);
            schema["x-kubernetes-group-version-kind"] = json!([{ "group": group, "version": version, "kind": kind }]);
            if !self.selectable_fields.is_empty() {
                let fields = self.selectable_fields.iter().map(|path| json!({ "fieldPath": path }));
                schema["x-kubernetes-selectable-fields"] = fields.collect();
            }
        }
        [object, list]
    }
}

fn to_json(props: &JsonSchemaProps) -> Option<Map<String, Value>> {
    let message = schema().message("k8s.api.apiextensions.v1.JSONSchemaProps")?;
    match proto_to_value(message, &props.encode_to_vec(), None) {
        Ok(Value::Object(fields)) => Some(fields),
        _ => None,
    }
}

/// Adds apiVersion, kind and metadata.
fn add_properties(schema: &mut Map<String, Value>, version: Version, metadata: &str) {
    let name = format!("io.k8s.apimachinery.pkg.apis.meta.v1.{metadata}");
    let mut described = match version {
        Version::V2 => reference(&name),
        // `$ref` may have no siblings, such as a description.
        Version::V3 => json!({ "allOf": [reference(&name)] }),
    };
    described["description"] = "Standard object's metadata, such as its name.".into();
    let properties = schema.entry("properties").or_insert_with(|| json!({}));
    if let Value::Object(properties) = properties {
        properties.extend(type_meta());
        properties.insert("metadata".to_owned(), described);
    }
}

/// A part of a schema with all that is within it.
fn published(schema: &Map<String, Value>, version: Version) -> Map<String, Value> {
    let mut result = schema.clone();
    let has = |name: &str| schema.get(name) == Some(&Value::Bool(true));
    match version {
        Version::V2 => drop_unknown_to_v2(&mut result),
        Version::V3 if has(INT_OR_STRING) => add_types(&mut result),
        Version::V3 => {}
    }
    if let Some(Value::Object(properties)) = result.get_mut("properties") {
        properties.values_mut().for_each(|property| publish(property, version));
    }
    for name in ["items", "additionalProperties"] {
        if let Some(inner) = result.get_mut(name) {
            publish(inner, version);
        }
    }
    if has(EMBEDDED) && !(version == Version::V2 && has(PRESERVES)) {
        add_properties(&mut result, version, "ObjectMeta");
        let required = result.entry("required").or_insert_with(|| json!([]));
        if let Value::Array(required) = required {
            for name in ["kind", "apiVersion"] {
                if !required.iter().any(|known| known == name) {
                    required.push(name.into());
                }
            }
        }
    }
    result
}

fn publish(schema: &mut Value, version: Version) {
    if let Value::Object(fields) = schema {
        *fields = published(fields, version);
    }
}

/// Spells out the two types of an int-or-string.
fn add_types(schema: &mut Map<String, Value>) {
    let types = json!([{ "type": "integer" }, { "type": "string" }]);
    let first = schema.get("allOf").and_then(|parts| parts.get(0)).and_then(|part| part.get("anyOf"));
    if schema.get("anyOf") == Some(&types) || first == Some(&types) {
        return;
    }
    if !schema.contains_key("anyOf") {
        schema.insert("anyOf".to_owned(), types);
        return;
    }
    let all = schema.entry("allOf").or_insert_with(|| json!([]));
    if let Value::Array(parts) = all {
        parts.insert(0, json!({ "anyOf": types }));
    }
}

/// Kubernetes' v2 has no alternatives, no defaults and no null.
/// Values that may be null, or have unknown fields, are of any type there.
fn drop_unknown_to_v2(schema: &mut Map<String, Value>) {
    for name in ["allOf", "anyOf", "oneOf", "not", "default"] {
        schema.shift_remove(name);
    }
    let is_nullable = |schema: &Value| schema["nullable"] == true;
    let may_be_null = schema.get("additionalProperties").is_some_and(is_nullable);
    let properties = schema.get("properties").cloned().unwrap_or_default();
    if let Some(Value::Array(required)) = schema.get_mut("required") {
        required.retain(|name| !may_be_null && !name.as_str().is_some_and(|name| is_nullable(&properties[name])));
        if required.is_empty() {
            schema.shift_remove("required");
        }
    }
    let is_any = schema.shift_remove("nullable") == Some(Value::Bool(true));
    let is_preserving = schema.get(PRESERVES) == Some(&Value::Bool(true));
    if is_any || is_preserving {
        schema.shift_remove("items");
        schema.shift_remove("properties");
    }
    let is_untyped = match schema.get("type").and_then(Value::as_str) {
        Some("array") => !schema.contains_key("items"),
        Some("object") => is_preserving,
        _ => false,
    };
    if is_any || is_untyped {
        schema.shift_remove("type");
    }
}

#[cfg(test)]
mod tests {
    use expect_test::{Expect, expect};
    use proto::codec::value_to_proto;

    use super::*;

    fn check(yaml: &str, version: Version, expected: Expect) {
        let Value::Object(schema) = objects::yaml::parse(yaml, "schema").unwrap().remove(0).value else { panic!() };
        let message = super::schema().message("k8s.api.apiextensions.v1.JSONSchemaProps").unwrap();
        let raw = value_to_proto(message, &Value::Object(schema)).unwrap().bytes;
        let schema = to_json(&JsonSchemaProps::decode(raw.as_slice()).unwrap()).unwrap();
        let mut published = published(&schema, version);
        for property in published["properties"].as_object_mut().unwrap().values_mut() {
            // What every embedded object has is long, and said elsewhere.
            if let Some(inner) = property.get_mut("properties").filter(|inner| inner["kind"].is_object()) {
                *inner = inner.as_object().unwrap().keys().cloned().collect();
            }
        }
        let lines = published["properties"].as_object().unwrap().iter();
        expected.assert_eq(&lines.map(|(name, schema)| format!("{name}: {schema}\n")).collect::<String>());
    }

    const SCHEMA: &str = "
type: object
properties:
  any: {type: object, x-kubernetes-preserve-unknown-fields: true, properties: {a: {type: string}}}
  free: {type: string, nullable: true, description: May be null.}
  inner: {type: object, required: [a, b], properties: {a: {type: string, nullable: true}, b: {type: string}}}
  port: {x-kubernetes-int-or-string: true}
  one: {type: object, oneOf: [{required: [a]}], properties: {a: {type: string, default: x}}}
  template: {type: object, x-kubernetes-embedded-resource: true, properties: {spec: {type: object}}}
";

    #[test]
    fn version_3_has_all_of_the_schema() {
        check(
            SCHEMA,
            Version::V3,
            expect![[r#"
            any: {"type":"object","properties":{"a":{"type":"string"}},"x-kubernetes-preserve-unknown-fields":true}
            free: {"description":"May be null.","type":"string","nullable":true}
            inner: {"type":"object","required":["a","b"],"properties":{"a":{"type":"string","nullable":true},"b":{"type":"string"}}}
            one: {"type":"object","oneOf":[{"required":["a"]}],"properties":{"a":{"type":"string","default":"x"}}}
            port: {"x-kubernetes-int-or-string":true,"anyOf":[{"type":"integer"},{"type":"string"}]}
            template: {"type":"object","properties":["spec","apiVersion","kind","metadata"],"x-kubernetes-embedded-resource":true,"required":["kind","apiVersion"]}
        "#]],
        );
    }

    #[test]
    fn version_2_has_no_alternatives_and_no_null() {
        check(
            SCHEMA,
            Version::V2,
            expect![[r#"
            any: {"x-kubernetes-preserve-unknown-fields":true}
            free: {"description":"May be null."}
            inner: {"type":"object","required":["b"],"properties":{"a":{},"b":{"type":"string"}}}
            one: {"type":"object","properties":{"a":{"type":"string"}}}
            port: {"x-kubernetes-int-or-string":true}
            template: {"type":"object","properties":["spec","apiVersion","kind","metadata"],"x-kubernetes-embedded-resource":true,"required":["kind","apiVersion"]}
        "#]],
        );
    }
}

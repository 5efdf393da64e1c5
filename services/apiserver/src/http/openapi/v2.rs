//! The document of OpenAPI v2, converted from that of v3.

use std::{collections::BTreeMap, sync::Arc};

use apiserver_verbs::aggregation::documents::OpenApiPart;
use serde_json::{Map, Value, json};

use super::{
    super::accept::{JSON, YAML},
    Section,
    custom::Version,
    discovery,
    document::{Document, Writer},
    info,
    schemas::{self, Definition},
    security,
    v2_protobuf::{self, entries},
};

const PROTOBUF: &str = "application/com.github.proto-openapi.spec.v2.v1.0+protobuf";
/// The older name, which kubectl sends. Go cannot parse it in a response.
const PROTOBUF_REQUESTED: &str = "application/com.github.proto-openapi.spec.v2@v1.0+protobuf";
pub const PROTOBUF_ANSWER: &str = PROTOBUF;

/// Parameters that are written in full at each operation: kubectl before 1.27 looks for them there, and finds out by them
/// what the server validates. The others are references.
const WRITTEN_IN_FULL: [&str; 2] = ["dryRun", "fieldValidation"];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Format {
    Json,
    Protobuf,
}

impl Format {
    /// The first format that a client accepts.
    pub fn of(accept: &str) -> Option<Self> {
        let media_types = accept.split(',').map(|accepted| accepted.split(';').next().unwrap_or_default().trim());
        media_types.into_iter().find_map(|media_type| match media_type {
            PROTOBUF | PROTOBUF_REQUESTED => Some(Self::Protobuf),
            "" | "application/json" | "application/*" | "*/*" => Some(Self::Json),
            _ => None,
        })
    }
}

/// The same document in both formats.
pub struct Documents {
    pub json: Document,
    pub protobuf: Document,
}

impl Documents {
    /// `others` are the parts of aggregated API servers.
    pub fn generate(sections: &[Section], others: &[Arc<OpenApiPart>]) -> Self {
        let mut json = Writer::new();
        json.write(format!("{{\"swagger\":\"2.0\",\"info\":{},", info()));
        let mut protobuf = v2_protobuf::Encoder::new(&info());

        let mut parameters = BTreeMap::new();
        let mut path_items = Vec::new();
        for (path, item) in sections.iter().flat_map(Section::path_items) {
            let item = path_item(&item, &mut parameters);
            protobuf.path(&path, &item);
            path_items.push((path, item));
        }
        for (path, item) in others.iter().flat_map(|other| entries(&other.document["paths"])) {
            protobuf.path(path, item);
            path_items.push((path.clone(), item.clone()));
        }
        json.object("paths", path_items);
        json.write(",");

        let mut named: BTreeMap<String, Definition> =
            sections.iter().flat_map(|section| section.schemas(Version::V2)).collect();
        for (name, definition) in others.iter().flat_map(|other| entries(&other.document["definitions"])) {
            named.entry(name.clone()).or_insert_with(|| Definition::Custom(definition.clone()));
        }
        for (name, parameter) in others.iter().flat_map(|other| entries(&other.document["parameters"])) {
            parameters.entry(name.clone()).or_insert_with(|| parameter.clone());
        }
        let definitions = named.iter().map(|(name, definition)| {
            let definition = match definition {
                Definition::Custom(definition) => references(definition),
                definition => schema(&schemas::render(name, definition)),
            };
            protobuf.definition(name, &definition);
            (name, definition)
        });
        json.object("definitions", definitions);
        json.write(",");
        for (name, parameter) in &parameters {
            protobuf.parameter(name, parameter);
        }
        json.object("parameters", parameters);
        json.write(format!(",\"securityDefinitions\":{},\"security\":[{{\"BearerToken\":[]}}]}}", security()));

        let mut encoded = Writer::new();
        encoded.write(protobuf.finish(&security()));
        Self { json: json.finish(), protobuf: encoded.finish() }
    }
}

/// Converts a path item. Parameters that are replaced by references are added to `shared`.
fn path_item(item: &Value, shared: &mut BTreeMap<String, Value>) -> Value {
    let mut converted = Map::new();
    for (key, value) in item.as_object().into_iter().flatten() {
        let value = if key == "parameters" { parameters(value, shared).into() } else { operation(value, shared) };
        converted.insert(key.clone(), value);
    }
    converted.into()
}

fn operation(operation: &Value, shared: &mut BTreeMap<String, Value>) -> Value {
    let mut converted = Map::new();
    let mut parameters = Vec::new();
    let produces: Vec<&str> =
        entries(&operation["responses"]["200"]["content"]).map(|(name, _)| name.as_str()).collect();
    // Without a body, operations on built-in resources accept anything, and the others what they answer with.
    let is_built_in = operation.get("x-kubernetes-action").is_some() && produces != [JSON, YAML];
    let mut consumes = if is_built_in { vec!["*/*"] } else { produces.clone() };
    if let Some(content) = operation["requestBody"]["content"].as_object() {
        consumes = content.keys().map(String::as_str).collect();
        let body = content.values().next().map(|content| schema(&content["schema"]));
        let mut body = json!({ "name": "body", "in": "body", "schema": body });
        if operation["requestBody"]["required"] == true {
            body["required"] = true.into();
        }
        parameters.push(body);
    }
    parameters.extend(self::parameters(&operation["parameters"], shared));
    for (key, value) in operation.as_object().into_iter().flatten() {
        if !["parameters", "requestBody", "responses"].contains(&key.as_str()) {
            converted.insert(key.clone(), value.clone());
        }
    }
    if !discovery::ISSUER.iter().any(|(_, id, ..)| operation["operationId"] == *id) {
        converted.insert("consumes".to_owned(), json!(consumes));
    }
    converted.insert("produces".to_owned(), json!(produces));
    converted.insert("schemes".to_owned(), json!(["https"]));
    if !parameters.is_empty() {
        converted.insert("parameters".to_owned(), parameters.into());
    }
    let response = |(code, response): (&String, &Value)| {
        let mut converted = json!({ "description": response["description"] });
        let content = response["content"].as_object().and_then(|content| content.values().next());
        if let Some(content) = content {
            converted["schema"] = schema(&content["schema"]);
        }
        (code.clone(), converted)
    };
    let responses: Map<_, _> = operation["responses"].as_object().into_iter().flatten().map(response).collect();
    converted.insert("responses".to_owned(), responses.into());
    converted.into()
}

fn parameters(parameters: &Value, shared: &mut BTreeMap<String, Value>) -> Vec<Value> {
    let convert = |parameter: &Value| {
        let mut converted = parameter.as_object().cloned().unwrap_or_default();
        let name = parameter["name"].as_str().unwrap_or_default().to_owned();
        if let Some(Value::Object(schema)) = converted.remove("schema") {
            converted.extend(schema);
        }
        if WRITTEN_IN_FULL.contains(&name.as_str()) {
            return converted.into();
        }
        // `path` is in the query, too.
        let name = if name == "path" && parameter["in"] == "query" { "pathInQuery".to_owned() } else { name };
        let reference = json!({ "$ref": format!("#/parameters/{name}") });
        shared.insert(name, converted.into());
        reference
    };
    parameters.as_array().into_iter().flatten().map(convert).collect()
}

/// Points the references of a custom resource's schema to the definitions of v2.
fn references(value: &Value) -> Value {
    match value {
        Value::Object(fields) => match fields.get("$ref").and_then(Value::as_str) {
            Some(target) => {
                let mut fields = fields.clone();
                let target = target.replace("#/components/schemas/", "#/definitions/");
                fields.insert("$ref".to_owned(), target.into());
                fields.into()
            }
            None => fields.iter().map(|(name, value)| (name.clone(), references(value))).collect::<Map<_, _>>().into(),
        },
        Value::Array(values) => values.iter().map(references).collect(),
        value => value.clone(),
    }
}

/// Converts a schema: v2 has no alternatives, and describes a reference beside it.
fn schema(value: &Value) -> Value {
    let fields = match value {
        Value::Object(fields) => fields,
        Value::Array(values) => return values.iter().map(schema).collect(),
        value => return value.clone(),
    };
    let mut converted = Map::new();
    for (key, value) in fields {
        // Fields of these names are objects.
        match (key.as_str(), value) {
            ("$ref", Value::String(target)) => {
                converted.insert(key.clone(), target.replace("#/components/schemas/", "#/definitions/").into());
            }
            ("allOf", Value::Array(parts)) => {
                converted.extend(parts.iter().map(schema).filter_map(|part| part.as_object().cloned()).flatten());
            }
            // Kubernetes publishes defaults in v3 alone. A field of this name has a schema, which is no default.
            ("default", value) if value.as_object().is_none_or(Map::is_empty) => {}
            ("oneOf", Value::Array(_)) => {
                converted.insert("type".to_owned(), "string".into());
            }
            _ => {
                converted.insert(key.clone(), schema(value));
            }
        }
    }
    converted.into()
}

use expect_test::expect;
use prost::Message;
use serde_json::{Value, json};

use super::*;

fn parsed(document: &Document) -> Value {
    serde_json::from_slice(&document.plain()).unwrap()
}

fn core() -> Value {
    parsed(&built_in()["api/v1"])
}

fn v2_documents() -> &'static v2::Documents {
    static DOCUMENTS: OnceLock<v2::Documents> = OnceLock::new();
    DOCUMENTS.get_or_init(|| v2::Documents::generate(&sections(), &[]))
}

fn v2_json() -> Value {
    parsed(&v2_documents().json)
}

#[test]
fn every_schema_and_field_has_a_description() {
    let document = v2_json();
    let mut missing = Vec::new();
    for (name, schema) in v2_protobuf::entries(&document["definitions"]) {
        let fields = v2_protobuf::entries(&schema["properties"]).map(|(field, schema)| (field.as_str(), schema));
        let bare = fields.chain([("", schema)]).filter(|(_, schema)| !schema["description"].is_string());
        missing.extend(bare.map(|(field, _)| format!("{name} {field}")));
    }
    assert!(missing.is_empty(), "{missing:#?}");
}

#[test]
fn a_patch_says_that_the_server_validates_fields() {
    for (document, kind) in [(core(), "string"), (v2_json(), "string")] {
        let patch = &document["paths"]["/api/v1/namespaces/{namespace}/pods/{name}"]["patch"];
        assert_eq!(patch["x-kubernetes-group-version-kind"], json!({ "group": "", "version": "v1", "kind": "Pod" }));
        let parameters = patch["parameters"].as_array().unwrap();
        let validation = parameters.iter().find(|parameter| parameter["name"] == "fieldValidation").unwrap();
        assert!(validation["type"] == kind || validation["schema"]["type"] == kind, "{validation}");
    }
}

#[test]
fn fields_say_how_they_are_merged() {
    let document = core();
    let schemas = &document["components"]["schemas"];
    let spec = &schemas["io.k8s.api.core.v1.PodSpec"]["properties"];
    assert_eq!(spec["containers"]["x-kubernetes-patch-merge-key"], "name");
    assert_eq!(spec["volumes"]["x-kubernetes-patch-strategy"], "merge,retainKeys");
    assert_eq!(spec["containers"]["items"]["$ref"], "#/components/schemas/io.k8s.api.core.v1.Container");
    // Inlined fields are properties of their parent.
    let probe = &schemas["io.k8s.api.core.v1.Probe"]["properties"];
    assert!(probe["httpGet"].is_object() && probe["periodSeconds"].is_object());
}

#[test]
fn every_reference_has_a_target() {
    let mut documents: Vec<Value> = built_in().values().map(parsed).collect();
    documents.push(v2_json());
    for document in &documents {
        check_references(document, document);
    }
}

fn check_references(value: &Value, document: &Value) {
    match value {
        Value::Object(fields) => {
            if let Some(target) = fields.get("$ref").and_then(Value::as_str) {
                let found = document.pointer(target.trim_start_matches('#'));
                assert!(found.is_some(), "{target} is not in the document");
            }
            fields.values().for_each(|value| check_references(value, document));
        }
        Value::Array(values) => values.iter().for_each(|value| check_references(value, document)),
        _ => {}
    }
}

#[test]
fn v2_describes_references_and_alternatives_in_place() {
    let document = v2_json();
    let definitions = &document["definitions"];
    let spec = &definitions["io.k8s.api.core.v1.Pod"]["properties"]["spec"];
    expect![[r##"{"$ref":"#/definitions/io.k8s.api.core.v1.PodSpec","description":"What shall run, and how."}"##]]
        .assert_eq(&spec.to_string());
    assert_eq!(definitions["io.k8s.apimachinery.pkg.api.resource.Quantity"]["type"], "string");
    let int_or_string = &definitions["io.k8s.apimachinery.pkg.util.intstr.IntOrString"];
    assert_eq!((&int_or_string["type"], &int_or_string["format"]), (&json!("string"), &json!("int-or-string")));
}

/// The parts of gnostic's messages that kubectl reads.
mod gnostic {
    #[derive(Clone, PartialEq, prost::Message)]
    pub struct Document {
        #[prost(string, tag = "1")]
        pub swagger: String,
        #[prost(message, optional, tag = "8")]
        pub paths: Option<Paths>,
        #[prost(message, optional, tag = "9")]
        pub definitions: Option<Properties>,
    }

    #[derive(Clone, PartialEq, prost::Message)]
    pub struct Paths {
        #[prost(message, repeated, tag = "2")]
        pub path: Vec<NamedPathItem>,
    }

    #[derive(Clone, PartialEq, prost::Message)]
    pub struct NamedPathItem {
        #[prost(string, tag = "1")]
        pub name: String,
    }

    /// Definitions have the same layout.
    #[derive(Clone, PartialEq, prost::Message)]
    pub struct Properties {
        #[prost(message, repeated, tag = "1")]
        pub named: Vec<NamedSchema>,
    }

    #[derive(Clone, PartialEq, prost::Message)]
    pub struct NamedSchema {
        #[prost(string, tag = "1")]
        pub name: String,
        #[prost(message, optional, tag = "2")]
        pub value: Option<Schema>,
    }

    #[derive(Clone, PartialEq, prost::Message)]
    pub struct Schema {
        #[prost(string, tag = "1")]
        pub reference: String,
        #[prost(message, optional, tag = "25")]
        pub properties: Option<Properties>,
        #[prost(message, repeated, tag = "31")]
        pub extensions: Vec<NamedAny>,
    }

    #[derive(Clone, PartialEq, prost::Message)]
    pub struct NamedAny {
        #[prost(string, tag = "1")]
        pub name: String,
        #[prost(message, optional, tag = "2")]
        pub value: Option<Any>,
    }

    #[derive(Clone, PartialEq, prost::Message)]
    pub struct Any {
        #[prost(string, tag = "2")]
        pub yaml: String,
    }
}

#[test]
fn the_protobuf_document_says_the_same_as_the_json() {
    let json = v2_json();
    let document = gnostic::Document::decode(&v2_documents().protobuf.plain()[..]).unwrap();
    assert_eq!(document.swagger, "2.0");
    let paths: Vec<String> = document.paths.unwrap().path.into_iter().map(|path| path.name).collect();
    assert_eq!(paths, json["paths"].as_object().unwrap().keys().cloned().collect::<Vec<_>>());
    let definitions = document.definitions.unwrap().named;
    assert_eq!(definitions.len(), json["definitions"].as_object().unwrap().len());
    let pod = definitions.into_iter().find(|named| named.name == "io.k8s.api.core.v1.Pod").unwrap().value.unwrap();
    let kinds = pod.extensions[0].value.as_ref().unwrap();
    assert_eq!(pod.extensions[0].name, "x-kubernetes-group-version-kind");
    assert_eq!(kinds.yaml, r#"[{"group":"","version":"v1","kind":"Pod"}]"#);
    let spec = pod.properties.unwrap().named.into_iter().find(|named| named.name == "spec").unwrap();
    assert_eq!(spec.value.unwrap().reference, "#/definitions/io.k8s.api.core.v1.PodSpec");
}

#[test]
fn the_documents_take_little_memory() {
    let v3: usize = built_in().values().map(Document::compressed_bytes).sum();
    let documents = v2_documents();
    let v2 = [&documents.json, &documents.protobuf].map(Document::compressed_bytes);
    let kib = [v3, v2[0], v2[1]].map(|bytes| bytes >> 10);
    assert!(kib.iter().sum::<usize>() < 2_000, "{kib:?} KiB");
}

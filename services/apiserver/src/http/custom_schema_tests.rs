//! What clients see of a custom resource's schema: OpenAPI, tables, validation, server-side apply.

use http::header;
use serde_json::{Value, json};

use super::{
    custom_resource_tests::establish,
    tests::{TestApi, error_text, read},
};

const GADGETS: &str = "/apis/example.org/v1/namespaces/default/gadgets";
const APPLY: &str = "application/apply-patch+yaml";

fn definition() -> Value {
    let part = json!({ "type": "object", "required": ["name"], "properties": {
        "name": { "type": "string" }, "size": { "type": "integer", "default": 1 },
    } });
    let parts = json!({
        "type": "array", "items": part, "x-kubernetes-list-type": "map", "x-kubernetes-list-map-keys": ["name"],
    });
    let rule = json!({ "rule": "self.replicas != 13", "message": "13 brings bad luck" });
    let schema = json!({ "type": "object", "description": "A gadget.", "properties": {
        "spec": { "type": "object", "x-kubernetes-validations": [rule], "properties": {
            "replicas": { "type": "integer", "default": 1 }, "color": { "type": "string", "nullable": true },
            "parts": parts,
        } },
    } });
    let version = json!({
        "name": "v1", "served": true, "storage": true, "schema": { "openAPIV3Schema": schema },
        "additionalPrinterColumns": [
            { "name": "Replicas", "type": "integer", "jsonPath": ".spec.replicas" },
            { "name": "First", "type": "string", "jsonPath": ".spec.parts[0].name", "priority": 1 },
        ],
    });
    json!({
        "apiVersion": "apiextensions.k8s.io/v1", "kind": "CustomResourceDefinition", "metadata": { "name": "gadgets.example.org" },
        "spec": {
            "group": "example.org", "scope": "Namespaced", "versions": [version],
            "names": { "plural": "gadgets", "singular": "gadget", "kind": "Gadget", "listKind": "GadgetList" },
        },
    })
}

fn gadget(spec: Value) -> Value {
    json!({ "apiVersion": "example.org/v1", "kind": "Gadget", "metadata": { "name": "a" }, "spec": spec })
}

#[tokio::test]
async fn schemas_are_published_as_soon_as_they_are_served() {
    let api = TestApi::start().await;
    let paths = |index: &Value| index["paths"]["apis/example.org/v1"]["serverRelativeURL"].as_str().map(str::to_owned);
    assert_eq!(paths(&api.get("/openapi/v3").await.1), None);
    assert!(api.get("/openapi/v2").await.1["definitions"]["org.example.v1.Gadget"].is_null());
    establish(&api, definition()).await;

    let url = paths(&api.get("/openapi/v3").await.1).unwrap();
    let (code, document) = api.get(&url).await;
    let schema = &document["components"]["schemas"]["org.example.v1.Gadget"];
    assert_eq!((code, &schema["description"]), (200, &json!("A gadget.")));
    assert_eq!(schema["x-kubernetes-group-version-kind"][0]["kind"], "Gadget");
    assert_eq!(schema["properties"]["spec"]["properties"]["color"]["nullable"], true);
    assert!(schema["properties"]["metadata"].is_object());
    let operation = &document["paths"]["/apis/example.org/v1/namespaces/{namespace}/gadgets/{name}"]["patch"];
    assert_eq!(operation["operationId"], "patchExampleOrgV1NamespacedGadget");
    assert!(operation["requestBody"]["content"]["application/strategic-merge-patch+json"].is_null());

    let (_, document) = api.get("/openapi/v2").await;
    let schema = &document["definitions"]["org.example.v1.Gadget"]["properties"];
    assert_eq!(schema["spec"]["properties"]["color"], json!({}));
    assert_eq!(schema["metadata"]["$ref"], "#/definitions/io.k8s.apimachinery.pkg.apis.meta.v1.ObjectMeta");
    assert!(document["definitions"]["org.example.v1.GadgetList"].is_object());

    let definition = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions/gadgets.example.org";
    let change =
        json!([{ "op": "replace", "path": "/spec/versions/0/schema/openAPIV3Schema/description", "value": "New." }]);
    assert_eq!(api.patch(definition, "application/json-patch+json", change).await.0, 200);
    let changed = paths(&api.get("/openapi/v3").await.1).unwrap();
    assert_ne!(changed, url, "clients cache by the hash");
    let (_, document) = api.get(&changed).await;
    assert_eq!(document["components"]["schemas"]["org.example.v1.Gadget"]["description"], "New.");
    let (_, document) = api.get("/openapi/v2").await;
    assert_eq!(document["definitions"]["org.example.v1.Gadget"]["description"], "New.");
}

#[tokio::test]
async fn tables_have_the_columns_of_the_definition() {
    let api = TestApi::start().await;
    establish(&api, definition()).await;
    api.json("POST", GADGETS, gadget(json!({ "replicas": 3, "parts": [{ "name": "wheel" }] }))).await;
    let accept = [("accept", "application/json;as=Table;v=v1;g=meta.k8s.io")];
    let (_, table) = read(api.send("GET", GADGETS, &accept, "").await).await;
    let columns = table["columnDefinitions"].as_array().unwrap().iter();
    let columns: Vec<String> = columns.map(|column| format!("{} {}", column["name"], column["priority"])).collect();
    assert_eq!(columns, ["\"Name\" 0", "\"Replicas\" 0", "\"First\" 1"]);
    assert_eq!(table["rows"][0]["cells"], json!(["a", 3, "wheel"]));
}

#[tokio::test]
async fn clients_that_prefer_protobuf_get_json() {
    let api = TestApi::start().await;
    establish(&api, definition()).await;
    let accept = [("accept", "application/vnd.kubernetes.protobuf,application/json")];
    let response = api.send("GET", GADGETS, &accept, "").await;
    assert_eq!(response.headers()[header::CONTENT_TYPE], "application/json");
    let response = api.send("GET", GADGETS, &[("accept", "application/vnd.kubernetes.protobuf")], "").await;
    assert_eq!(response.status(), 406);
}

#[tokio::test]
async fn rules_are_held_against_objects() {
    let api = TestApi::start().await;
    establish(&api, definition()).await;
    let refused = api.json("POST", GADGETS, gadget(json!({ "replicas": 13 }))).await;
    assert_eq!(refused.0, 422);
    assert!(error_text(refused).contains("13 brings bad luck"));
    let refused = api.json("POST", GADGETS, gadget(json!({ "replicas": "many" }))).await;
    assert!(error_text(refused).contains("some validation rules were not checked"));
}

#[tokio::test]
async fn appliers_own_fields_and_elements_of_lists() {
    let api = TestApi::start().await;
    establish(&api, definition()).await;
    let uri = |manager: &str| format!("{GADGETS}/a?fieldManager={manager}");
    let part = |name: &str, size: i64| json!({ "name": name, "size": size });
    let (code, _) = api.patch(&uri("one"), APPLY, gadget(json!({ "replicas": 2, "parts": [part("x", 1)] }))).await;
    assert_eq!(code, 201);
    let (code, both) = api.patch(&uri("two"), APPLY, gadget(json!({ "parts": [part("y", 2)] }))).await;
    assert_eq!((code, &both["spec"]["parts"]), (200, &json!([part("x", 1), part("y", 2)])));
    let conflict = api.patch(&uri("two"), APPLY, gadget(json!({ "replicas": 3 }))).await;
    assert_eq!(conflict.0, 409);
    assert!(error_text(conflict).contains("conflict with \"one\": .spec.replicas"));
    // What an applier no longer declares goes, and only that.
    let (_, left) = api.patch(&uri("one"), APPLY, gadget(json!({ "replicas": 2 }))).await;
    assert_eq!(left["spec"]["parts"], json!([part("y", 2)]));
    let wrong = api.patch(&uri("one"), APPLY, gadget(json!({ "weight": 2 }))).await;
    assert!(error_text(wrong).contains(".spec.weight: field not declared in schema"));

    // Entries are ordered by their time, in seconds.
    let mut owners: Vec<&Value> = left["metadata"]["managedFields"].as_array().unwrap().iter().collect();
    owners.sort_by_key(|owner| owner["manager"].to_string());
    assert_eq!(owners[0]["fieldsV1"], json!({ "f:spec": { "f:replicas": {} } }));
    assert_eq!(
        owners[1]["fieldsV1"],
        json!({ "f:spec": { "f:parts": { "k:{\"name\":\"y\"}": { ".": {}, "f:name": {}, "f:size": {} } } } })
    );
}

#[tokio::test]
async fn an_update_makes_its_writer_the_owner() {
    let api = TestApi::start().await;
    establish(&api, definition()).await;
    let (_, made) = api.json("POST", &format!("{GADGETS}?fieldManager=maker"), gadget(json!({ "replicas": 2 }))).await;
    assert_eq!(made["metadata"]["managedFields"][0]["fieldsV1"], json!({ "f:spec": { ".": {}, "f:replicas": {} } }));
    let change = json!({ "spec": { "replicas": 5 } });
    let (_, changed) =
        api.patch(&format!("{GADGETS}/a?fieldManager=other"), "application/merge-patch+json", change).await;
    let owners = changed["metadata"]["managedFields"].as_array().unwrap();
    let fields = |manager: &str| {
        owners.iter().find(|owner| owner["manager"] == manager).map(|owner| owner["fieldsV1"]["f:spec"].clone())
    };
    assert_eq!(fields("other"), Some(json!({ "f:replicas": {} })));
    assert_eq!(fields("maker"), Some(json!({})), "the spec itself");
}

#[tokio::test]
async fn policies_are_type_checked_with_the_schema() {
    let api = TestApi::start().await;
    establish(&api, definition()).await;
    let rule =
        json!({ "operations": ["*"], "apiGroups": ["example.org"], "apiVersions": ["v1"], "resources": ["gadgets"] });
    let expressions =
        ["object.spec.replicas > size(object.metadata.labels)", "object.spec.replicas > '1'", "object.spec.none > 1"];
    let policy = json!({ "metadata": { "name": "a" }, "spec": {
        "matchConstraints": { "resourceRules": [rule] },
        "validations": expressions.map(|expression| json!({ "expression": expression })),
    } });
    let (_, stored) =
        api.json("POST", "/apis/admissionregistration.k8s.io/v1/validatingadmissionpolicies", policy).await;
    let warnings = &stored["status"]["typeChecking"]["expressionWarnings"];
    assert_eq!(warnings[0]["fieldRef"], "spec.validations[1].expression", "{stored}");
    assert!(warnings[0]["warning"].to_string().contains("'_>_' applied to '(int, string)'"), "{warnings}");
    assert!(warnings[1]["warning"].to_string().contains("undefined field 'none'"), "{warnings}");
}

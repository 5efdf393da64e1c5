//! Custom resources over REST, from their definition to its end.

use expect_test::expect;
use http::header;
use serde_json::{Value, json};

use super::tests::{Lines, TestApi, error_text, read};

const DEFINITIONS: &str = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions";
const WIDGETS: &str = "/apis/example.com/v1/namespaces/default/widgets";

fn definition() -> Value {
    let schema = json!({ "type": "object", "properties": {
        "spec": { "type": "object", "required": ["size"], "properties": {
            "size": { "type": "integer", "minimum": 1 },
            "color": { "type": "string", "default": "red" },
        } },
        "status": { "type": "object", "properties": { "size": { "type": "integer" } } },
    } });
    let version = |name: &str, is_stored: bool| {
        json!({
            "name": name, "served": true, "storage": is_stored, "schema": { "openAPIV3Schema": schema },
            "subresources": {
                "status": {}, "scale": { "specReplicasPath": ".spec.size", "statusReplicasPath": ".status.size" },
            },
            "selectableFields": [{ "jsonPath": ".spec.color" }],
        })
    };
    json!({
        "apiVersion": "apiextensions.k8s.io/v1", "kind": "CustomResourceDefinition", "metadata": { "name": "widgets.example.com" },
        "spec": {
            "group": "example.com", "scope": "Namespaced",
            "names": { "plural": "widgets", "singular": "widget", "kind": "Widget", "shortNames": ["wd"] },
            "versions": [version("v1beta1", false), version("v1", true)],
        },
    })
}

/// Does what the controller of definitions does.
pub(super) async fn establish(api: &TestApi, definition: Value) {
    let (code, mut made) = api.json("POST", DEFINITIONS, definition).await;
    assert_eq!(code, 201, "{made}");
    made["status"]["acceptedNames"] = made["spec"]["names"].clone();
    let condition = |name: &str| json!({ "type": name, "status": "True", "reason": "Test", "message": "" });
    made["status"]["conditions"] = json!([condition("NamesAccepted"), condition("Established")]);
    let uri = format!("{DEFINITIONS}/{}/status", made["metadata"]["name"].as_str().unwrap());
    let (code, status) = api.json("PUT", &uri, made).await;
    assert_eq!(code, 200, "{status}");
}

fn widget(name: &str, spec: Value) -> Value {
    json!({ "apiVersion": "example.com/v1", "kind": "Widget", "metadata": { "name": name }, "spec": spec })
}

#[tokio::test]
async fn a_custom_resource_is_served_like_any_other() {
    let api = TestApi::start().await;
    assert_eq!(api.get(WIDGETS).await.0, 404);
    establish(&api, definition()).await;
    let (_, resources) = api.get("/apis/example.com/v1").await;
    let names: Vec<_> = resources["resources"].as_array().unwrap().iter().map(|found| &found["name"]).collect();
    assert_eq!(names, ["widgets", "widgets/status", "widgets/scale"]);
    assert_eq!(api.get("/apis/example.com").await.1["preferredVersion"]["version"], "v1");

    let sent = json!({ "spec": { "size": 3, "weight": 7 }, "status": { "size": 9 } });
    let mut sent_widget = widget("a", sent["spec"].clone());
    sent_widget["status"] = sent["status"].clone();
    let content_type = [("content-type", "application/json")];
    let response = api.send("POST", WIDGETS, &content_type, sent_widget.to_string()).await;
    expect![[r#"299 - "unknown field \"spec.weight\"""#]]
        .assert_eq(response.headers()[header::WARNING].to_str().unwrap());
    let (code, made) = read(response).await;
    assert_eq!((code, &made["spec"], &made["status"]), (201, &json!({ "color": "red", "size": 3 }), &Value::Null));
    assert_eq!(made["metadata"]["generation"], 1);

    let strict = format!("{WIDGETS}?fieldValidation=Strict");
    expect![[r#"400 BadRequest: Widget in version "v1" cannot be handled as a Widget: strict decoding error: unknown field "spec.weight""#]]
        .assert_eq(&error_text(api.json("POST", &strict, sent_widget).await));
    let (code, refused) = api.json("POST", WIDGETS, widget("b", json!({ "size": 0 }))).await;
    assert_eq!((code, &refused["details"]["causes"][0]["field"]), (422, &json!("spec.size")));

    let one = format!("{WIDGETS}/a");
    let (code, patched) = api.patch(&one, "application/merge-patch+json", json!({ "spec": { "color": "blue" } })).await;
    assert_eq!((code, &patched["spec"]["color"], &patched["metadata"]["generation"]), (200, &json!("blue"), &json!(2)));
    let (code, _) = api.patch(&one, "application/strategic-merge-patch+json", json!({})).await;
    assert_eq!(code, 415);

    let mut status = patched.clone();
    (status["status"], status["spec"]["size"]) = (json!({ "size": 3 }), json!(5));
    let (code, updated) = api.json("PUT", &format!("{one}/status"), status).await;
    assert_eq!((code, &updated["status"]["size"], &updated["spec"]["size"]), (200, &json!(3), &json!(3)));
    assert_eq!(updated["metadata"]["generation"], 2);

    let (code, scale) =
        api.patch(&format!("{one}/scale"), "application/merge-patch+json", json!({ "spec": { "replicas": 4 } })).await;
    assert_eq!((code, &scale["spec"], &scale["status"]["replicas"]), (200, &json!({ "replicas": 4 }), &json!(3)));
    assert_eq!(api.get(&one).await.1["spec"]["size"], 4);

    for (selector, expected) in [("spec.color%3Dblue", 1), ("spec.color%3Dred", 0), ("metadata.name%3Da", 1)] {
        let (code, list) = api.get(&format!("{WIDGETS}?fieldSelector={selector}")).await;
        assert_eq!((code, list["items"].as_array().unwrap().len()), (200, expected), "{selector}");
    }
    assert_eq!(api.get(&format!("{WIDGETS}?fieldSelector=spec.size%3D4")).await.0, 400);
}

#[tokio::test]
async fn each_version_of_a_custom_resource_shows_the_same_objects() {
    let api = TestApi::start().await;
    establish(&api, definition()).await;
    api.json("POST", WIDGETS, widget("a", json!({ "size": 1 }))).await;
    let older = WIDGETS.replace("/v1/", "/v1beta1/");
    let (_, listed) = api.get(&older).await;
    assert_eq!((&listed["apiVersion"], &listed["kind"]), (&json!("example.com/v1beta1"), &json!("WidgetList")));
    assert_eq!(listed["items"][0]["apiVersion"], "example.com/v1beta1");
    let mut events = Lines::of(api.send("GET", &format!("{older}?watch=true"), &[], "").await);
    assert_eq!(events.next().await["object"]["apiVersion"], "example.com/v1beta1");
    api.patch(&format!("{WIDGETS}/a"), "application/merge-patch+json", json!({ "spec": { "size": 2 } })).await;
    let changed = events.next().await;
    assert_eq!(
        (&changed["type"], &changed["object"]["apiVersion"]),
        (&json!("MODIFIED"), &json!("example.com/v1beta1"))
    );
    assert_eq!(changed["object"]["spec"]["size"], 2);
}

#[tokio::test]
async fn objects_follow_a_changed_definition_and_watches_end_with_the_old_one() {
    let api = TestApi::start().await;
    establish(&api, definition()).await;
    api.json("POST", WIDGETS, widget("a", json!({ "size": 1 }))).await;
    let mut events = Lines::of(api.send("GET", &format!("{WIDGETS}?watch=true"), &[], "").await);
    assert_eq!(events.next().await["type"], "ADDED");
    let shape = json!({ "type": "string", "default": "round" });
    let added = json!([{ "op": "add", "path": "/spec/versions/1/schema/openAPIV3Schema/properties/spec/properties/shape", "value": shape }]);
    let uri = format!("{DEFINITIONS}/widgets.example.com");
    let (code, _) = api.patch(&uri, "application/json-patch+json", added).await;
    assert_eq!(code, 200);
    events.ended().await;
    assert_eq!(api.get(&format!("{WIDGETS}/a")).await.1["spec"]["shape"], "round");

    // Writes start from what clients see, too.
    let replaced = json!([{ "op": "replace", "path": "/spec/shape", "value": "oval" }]);
    let (code, changed) = api.patch(&format!("{WIDGETS}/a"), "application/json-patch+json", replaced).await;
    assert_eq!((code, &changed["spec"]["shape"]), (200, &json!("oval")));
    let mut unversioned = changed;
    unversioned["metadata"].as_object_mut().unwrap().remove("resourceVersion");
    expect![[r#"422 Invalid: Widget.example.com "a" is invalid: metadata.resourceVersion: Invalid value: 0: must be specified for an update"#]]
        .assert_eq(&error_text(api.json("PUT", &format!("{WIDGETS}/a"), unversioned).await));

    let (code, _) = api.json("DELETE", &uri, Value::Null).await;
    assert_eq!((code, api.get(WIDGETS).await.0), (200, 200));
    expect![[r#"403 Forbidden: widgets.example.com "b" is forbidden: create not allowed while custom resource definition is terminating"#]]
        .assert_eq(&error_text(api.json("POST", WIDGETS, widget("b", json!({ "size": 1 }))).await));
    // The controller of definitions removes its finalizer once the objects are gone.
    let (code, _) =
        api.patch(&uri, "application/merge-patch+json", json!({ "metadata": { "finalizers": null } })).await;
    assert_eq!((code, api.get(WIDGETS).await.0), (200, 404));
    assert_eq!(api.get("/apis/example.com").await.0, 404);
}

#[tokio::test]
async fn floats_keep_their_last_digit() {
    let api = TestApi::start().await;
    let mut definition = definition();
    definition["spec"]["versions"][1]["schema"]["openAPIV3Schema"]["properties"]["spec"]["properties"]["ratios"] =
        json!({ "type": "array", "items": { "type": "number" } });
    establish(&api, definition).await;
    let ratios: Vec<f64> = (1..97_u32).map(|numerator| f64::from(numerator) / 97.0).collect();
    let (code, created) = api.json("POST", WIDGETS, widget("a", json!({ "size": 1, "ratios": ratios }))).await;
    assert_eq!(code, 201, "{created}");
    assert_eq!(api.get(&format!("{WIDGETS}/a")).await.1["spec"]["ratios"], json!(ratios));
}

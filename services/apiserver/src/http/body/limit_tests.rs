//! Requests that are deep, or that stand for much more than their size. Tests run on threads with the stack of the server's.

use prost::encoding::encode_varint;
use proto::envelope;
use serde_json::{Value, json};

use crate::http::{
    accept::{JSON, PROTOBUF, YAML},
    custom_resource_tests::establish,
    tests::{TestApi, error_text, read},
};

const LEVELS: usize = 100_000;
const DEFINITIONS: &str = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions";
const WIDGETS: &str = "/apis/example.com/v1/namespaces/default/widgets";
const MAPS: &str = "/api/v1/namespaces/default/configmaps";
const JSON_PATCH: &str = "application/json-patch+json";
const APPLY: &str = "application/apply-patch+yaml";

fn definition(schema: Value) -> Value {
    json!({
        "apiVersion": "apiextensions.k8s.io/v1", "kind": "CustomResourceDefinition", "metadata": { "name": "widgets.example.com" },
        "spec": {
            "group": "example.com", "scope": "Namespaced", "names": { "plural": "widgets", "singular": "widget", "kind": "Widget" },
            "versions": [{ "name": "v1", "served": true, "storage": true, "schema": { "openAPIV3Schema": schema } }],
        },
    })
}

/// An API with a ConfigMap and a Widget named `a`. Widgets may have any fields.
async fn api() -> TestApi {
    let api = TestApi::start().await;
    establish(&api, definition(json!({ "type": "object", "x-kubernetes-preserve-unknown-fields": true }))).await;
    assert_eq!(api.json("POST", MAPS, json!({ "metadata": { "name": "a" } })).await.0, 201);
    assert_eq!(api.json("POST", WIDGETS, widget("a", json!({}))).await.0, 201);
    api
}

fn widget(name: &str, spec: Value) -> Value {
    json!({ "apiVersion": "example.com/v1", "kind": "Widget", "metadata": { "name": name }, "spec": spec })
}

fn nested(levels: usize) -> Value {
    (0..levels).fold(json!(1), |inner, _| json!({ "a": inner }))
}

/// Bytes within messages with these field numbers, the outermost first.
fn within(numbers: impl DoubleEndedIterator<Item = u64>, content: &[u8]) -> Vec<u8> {
    let mut reversed: Vec<u8> = content.iter().rev().copied().collect();
    for number in numbers.rev() {
        let mut head = Vec::new();
        encode_varint(number << 3 | 2, &mut head);
        encode_varint(reversed.len() as u64, &mut head);
        reversed.extend(head.iter().rev());
    }
    reversed.reverse();
    reversed
}

#[tokio::test]
async fn a_body_of_100_000_levels_is_refused_in_every_content_type() {
    let api = api().await;
    let deep = |open: &str, close: &str| format!("{}1{}", open.repeat(LEVELS), close.repeat(LEVELS));
    let values = [deep("[", "]"), deep(r#"{"a":"#, "}")];
    let mut requests: Vec<(&str, String, &str, Vec<u8>)> = Vec::new();
    for collection in [MAPS, WIDGETS] {
        let object = format!("{collection}/a?fieldManager=test");
        for value in &values {
            let body = format!(r#"{{"metadata":{{"name":"a"}},"spec":{value}}}"#);
            for media_type in [JSON, YAML] {
                requests.push(("POST", collection.to_owned(), media_type, body.clone().into()));
                requests.push(("PUT", object.clone(), media_type, body.clone().into()));
                requests.push(("DELETE", format!("{collection}/a"), media_type, body.clone().into()));
            }
            for media_type in ["application/merge-patch+json", "application/strategic-merge-patch+json", APPLY] {
                requests.push(("PATCH", object.clone(), media_type, body.clone().into()));
            }
            let operation = format!(r#"[{{"op":"add","path":"/spec","value":{value}}}]"#);
            requests.push(("PATCH", object.clone(), JSON_PATCH, operation.into()));
        }
        for blocks in [deep("- ", ""), deep("? ", "")] {
            requests.push(("POST", collection.to_owned(), YAML, blocks.clone().into()));
            requests.push(("PATCH", object.clone(), APPLY, blocks.into()));
        }
    }
    // spec.versions[0].schema.openAPIV3Schema, and `not` in `not`.
    let schemas = within([2, 7, 4, 1].into_iter().chain(std::iter::repeat_n(28, LEVELS)), b"");
    let schemas = envelope::wrap("apiextensions.k8s.io/v1", "CustomResourceDefinition", &schemas);
    requests.push(("POST", DEFINITIONS.to_owned(), PROTOBUF, schemas));
    // metadata.managedFields[0].fieldsV1
    let owners = within([1, 17, 7, 1].into_iter(), values[1].as_bytes());
    requests.push(("POST", MAPS.to_owned(), PROTOBUF, envelope::wrap("v1", "ConfigMap", &owners)));
    // Groups, which begin with one byte each.
    requests.push(("DELETE", format!("{MAPS}/a"), PROTOBUF, envelope::wrap("v1", "DeleteOptions", &[0x7b; LEVELS])));
    for (method, uri, media_type, body) in requests {
        let answer = error_text(read(api.send(method, &uri, &[("content-type", media_type)], body).await).await);
        assert!(answer.starts_with("400") || answer.starts_with("415"), "{method} {uri} {media_type}: {answer}");
    }
}

#[tokio::test]
async fn objects_within_the_raw_fields_of_objects_count_as_levels() {
    let mut object = Vec::new();
    for _ in 0..1000 {
        object = envelope::wrap("apps/v1", "ControllerRevision", &within([2, 1].into_iter(), &object));
    }
    let (api, uri) = (TestApi::start().await, "/apis/apps/v1/namespaces/default/controllerrevisions");
    let answer = error_text(read(api.send("POST", uri, &[("content-type", PROTOBUF)], object).await).await);
    assert!(answer.starts_with("400") && answer.ends_with("nested deeper than 90 levels"), "{answer}");
}

#[tokio::test]
async fn a_patch_cannot_build_100_000_levels() {
    let api = api().await;
    let deepest = format!("/next{}", "/a".repeat(100));
    let round = [
        json!({ "op": "add", "path": "/next", "value": nested(100) }),
        json!({ "op": "move", "from": "/spec", "path": deepest }),
        json!({ "op": "move", "from": "/next", "path": "/spec" }),
    ];
    let operations = round.iter().cycle().take(3 * LEVELS / 100).cloned().collect();
    let answer = error_text(api.patch(&format!("{WIDGETS}/a"), JSON_PATCH, operations).await);
    assert_eq!(answer, "400 BadRequest: the JSON patch nests values deeper than 120 levels");
}

/// An object of 120 levels was stored with managedFields of 121, and no list of its kind could be read any more.
#[tokio::test]
async fn the_deepest_object_that_is_accepted_can_be_listed_and_changed() {
    let api = api().await;
    let refused = error_text(api.json("POST", WIDGETS, widget("b", nested(119))).await);
    assert_eq!(refused, "400 BadRequest: the object contains JSON nested 120 levels deep, but at most 110 are allowed");
    let (code, stored) = api.json("POST", WIDGETS, widget("b", nested(109))).await;
    assert_eq!(code, 201, "{stored}");
    assert_eq!(api.get(WIDGETS).await.1["items"].as_array().map(Vec::len), Some(2));
    assert_eq!(api.json("PUT", &format!("{WIDGETS}/b"), stored).await.0, 200);
    let uri = format!("{WIDGETS}/b?fieldManager=test&force=true");
    assert_eq!(api.patch(&uri, APPLY, widget("b", nested(108))).await.0, 200);
}

#[tokio::test]
async fn the_deepest_schemas_fit_the_stack() {
    let api = TestApi::start().await;
    let mut negated = (0..84).fold(json!({}), |inner, _| json!({ "not": inner }));
    negated["type"] = "object".into();
    let fields =
        (0..42).fold(json!({ "type": "string" }), |inner, _| json!({ "type": "object", "properties": { "a": inner } }));
    for schema in [negated, fields] {
        let (code, answer) = api.json("POST", &format!("{DEFINITIONS}?dryRun=All"), definition(schema)).await;
        assert_eq!(code, 201, "{}", answer["message"]);
    }
}

#[tokio::test]
async fn a_small_object_of_many_empty_elements_is_refused_before_it_is_decoded() {
    let api = TestApi::start().await;
    // spec.volumes
    let pod = envelope::wrap("v1", "Pod", &within([2].into_iter(), &b"\x0a\0".repeat(70_000)));
    let response = api.send("POST", "/api/v1/namespaces/default/pods", &[("content-type", PROTOBUF)], pod).await;
    let answer = error_text(read(response).await);
    assert!(answer.starts_with("413") && answer.contains("MiB of memory"), "{}", &answer[..200.min(answer.len())]);
}

#[tokio::test]
async fn selectors_have_few_requirements() {
    let api = TestApi::start().await;
    for (name, requirement) in [("labelSelector", "!a"), ("fieldSelector", "metadata.name!%3Da")] {
        assert_eq!(api.get(&format!("{MAPS}?{name}={}", [requirement; 256].join(","))).await.0, 200);
        let answer = error_text(api.get(&format!("{MAPS}?{name}={}", [requirement; 257].join(","))).await);
        assert_eq!(answer, format!("400 BadRequest: the {name} has 257 requirements, but at most 256 are allowed"));
    }
}

#[tokio::test]
async fn browsers_take_no_answer_for_another_type() {
    let response = TestApi::start().await.send("GET", MAPS, &[], "").await;
    assert_eq!(response.headers()["x-content-type-options"], "nosniff");
}

//! Updates of templates that 0.2 stored. `tests/cluster/tests/released.rs` has some on its real data.

use expect_test::expect;
use model::managed_fields::LAST_APPLIED;
use prost::Message;
use proto::{
    codec,
    k8s::meta::v1::{FieldsV1, ManagedFieldsEntry},
};
use serde_json::{Value, json};

use super::*;

/// How a client wrote a template.
#[derive(Clone, Copy, Debug)]
enum Writer {
    ClientSide,
    ServerSide,
    /// `kubectl create`, Helm 3, Terraform.
    Update,
}

const CLIENTS: [Writer; 3] = [Writer::ClientSide, Writer::ServerSide, Writer::Update];

fn message() -> codec::MessageId {
    codec::schema().message(PodTemplate::MESSAGE).unwrap()
}

fn object(spec: &Value) -> PodTemplate {
    let decoded = codec::value_to_proto(message(), &json!({"template": {"spec": spec}})).unwrap();
    PodTemplate::decode(decoded.bytes.as_slice()).unwrap()
}

fn spec_of(object: &PodTemplate) -> Value {
    codec::proto_to_value(message(), &object.encode_to_vec(), None).unwrap()["template"]["spec"].take()
}

/// The set of managedFields that has all of a value.
fn field_set(value: &Value) -> Value {
    let key = |element: &Value| match element.get("containerPort") {
        Some(port) => json!({"containerPort": port, "protocol": "TCP"}),
        None => json!({"name": element["name"]}),
    };
    match value {
        Value::Object(fields) => fields.iter().map(|(name, value)| (format!("f:{name}"), field_set(value))).collect(),
        Value::Array(list) => list.iter().map(|element| (format!("k:{}", key(element)), field_set(element))).collect(),
        _ => json!({}),
    }
}

/// What 0.2 stored for a manifest.
fn stored(manifest: &Value, client: Writer) -> PodTemplate {
    let mut stored = object(manifest);
    defaults::set(stored.template_mut().unwrap().spec.as_mut().unwrap());
    let mut owned = json!({"template": {"spec": spec_of(&stored)}});
    let mut operation = "Update";
    match client {
        Writer::ClientSide => {
            owned["metadata"]["annotations"][LAST_APPLIED] = "".into();
            let applied = json!({"template": {"spec": manifest}}).to_string();
            stored.meta_mut().annotations.insert(LAST_APPLIED.to_owned(), applied);
        }
        Writer::ServerSide => (operation, owned["template"]["spec"]) = ("Apply", manifest.clone()),
        Writer::Update => {}
    }
    let fields_v1 = Some(FieldsV1 { raw: field_set(&owned).to_string().into() });
    let entry = ManagedFieldsEntry { operation: operation.to_owned(), fields_v1, ..Default::default() };
    stored.meta_mut().managed_fields.push(entry);
    stored
}

fn updated(old: &PodTemplate, spec: &Value) -> PodTemplate {
    let mut new = PodTemplate { metadata: old.metadata.clone(), ..object(spec) };
    default_template(new.template_mut().unwrap());
    prepare_update(&mut new, old);
    new
}

/// For each client, a field of the first container after a patch, and the warnings.
fn patched(manifest: &Value, patch: impl Fn(&mut Value), shown: &str) -> String {
    let line = |client| {
        let old = stored(manifest, client);
        let mut spec = spec_of(&old);
        patch(&mut spec);
        let new = updated(&old, &spec);
        let warnings = legacy::warnings(version(&new).unwrap(), version(&old).unwrap(), "template");
        let value = spec_of(&new)["containers"][0].pointer(shown).cloned().unwrap_or_default();
        format!("{client:?}: {value} {warnings:?}\n")
    };
    CLIENTS.map(line).concat()
}

fn with_resources(resources: &Value) -> Value {
    json!({"containers": [{"name": "c", "image": "i:1", "resources": resources}]})
}

fn with_limit(manifest: &Value, limit: &'static str) -> String {
    patched(
        manifest,
        |spec| spec["containers"][0]["resources"]["limits"]["memory"] = limit.into(),
        "/resources/requests",
    )
}

#[test]
fn the_same_manifest_leaves_the_stored_template() {
    let manifest = json!({
        "serviceAccountName": "till",
        "hostNetwork": true,
        "containers": [{
            "name": "c",
            "image": format!("i:latest@sha256:{}", "0".repeat(64)),
            "ports": [{"containerPort": 80}],
            "resources": {"limits": {"cpu": "1"}},
            "env": [{"name": "A", "valueFrom": {"fileKeyRef": {"volumeName": "a", "path": "a", "key": "a"}}}],
        }],
        "volumes": [
            {"name": "a", "image": {"reference": "data"}},
            {"name": "b", "projected": {"sources": [{"downwardAPI": {"items": [{"path": "a", "fieldRef": {"fieldPath": "metadata.name"}}]}}]}},
        ],
    });
    for client in CLIENTS {
        let old = stored(&manifest, client);
        assert_eq!(updated(&old, &manifest), old, "{client:?} replaces");
        assert_eq!(updated(&old, &spec_of(&old)), old, "{client:?} patches");
    }
}

#[test]
fn a_derived_request_goes_with_its_limit() {
    let manifest = with_resources(&json!({"limits": {"memory": "64Mi"}}));
    expect![[r#"
        ClientSide: null []
        ServerSide: null []
        Update: null ["template.spec.containers[0].resources.requests[memory]: 64Mi may be a default set by Forestay 0.2 and was removed because it no longer applies; if you set it deliberately, set a new value"]
    "#]].assert_eq(&with_limit(&manifest, "32Mi"));
    expect![[r#"
        ClientSide: null []
        ServerSide: null []
        Update: {"memory":"64Mi"} ["template.spec.containers[0].resources.requests[memory]: 64Mi may be a default set by Forestay 0.2 and was kept; remove it unless you set it deliberately"]
    "#]].assert_eq(&with_limit(&manifest, "128Mi"));
}

#[test]
fn a_request_of_the_user_stays() {
    let equal = with_resources(&json!({"limits": {"memory": "64Mi"}, "requests": {"memory": "64Mi"}}));
    expect![[r#"
        ClientSide: {"memory":"64Mi"} []
        ServerSide: {"memory":"64Mi"} []
        Update: {"memory":"64Mi"} ["template.spec.containers[0].resources.requests[memory]: 64Mi may be a default set by Forestay 0.2 and was kept; remove it unless you set it deliberately"]
    "#]].assert_eq(&with_limit(&equal, "128Mi"));
    let lower = with_resources(&json!({"limits": {"memory": "64Mi"}, "requests": {"memory": "48Mi"}}));
    expect![[r#"
        ClientSide: {"memory":"48Mi"} []
        ServerSide: {"memory":"48Mi"} []
        Update: {"memory":"48Mi"} []
    "#]]
    .assert_eq(&with_limit(&lower, "32Mi"));
}

#[test]
fn a_request_of_the_user_can_be_removed() {
    let both = with_resources(&json!({"limits": {"memory": "64Mi"}, "requests": {"memory": "64Mi"}}));
    for client in [Writer::ClientSide, Writer::ServerSide] {
        let new = updated(&stored(&both, client), &with_resources(&json!({"limits": {"memory": "64Mi"}})));
        assert_eq!(spec_of(&new)["containers"][0]["resources"], json!({"limits": {"memory": "64Mi"}}), "{client:?}");
    }
}

#[test]
fn a_derived_host_port_goes_with_the_host_network() {
    let without_network = |port: Value| {
        let manifest = json!({"hostNetwork": true, "containers": [{"name": "c", "image": "i:1", "ports": [port]}]});
        patched(&manifest, |spec| spec["hostNetwork"] = false.into(), "/ports/0/hostPort")
    };
    expect![[r#"
        ClientSide: null []
        ServerSide: null []
        Update: 80 ["template.spec.containers[0].ports[0].hostPort: 80 may be a default set by Forestay 0.2 and was kept; remove it unless you set it deliberately"]
    "#]].assert_eq(&without_network(json!({"containerPort": 80})));
    expect![[r#"
        ClientSide: 80 []
        ServerSide: 80 []
        Update: 80 ["template.spec.containers[0].ports[0].hostPort: 80 may be a default set by Forestay 0.2 and was kept; remove it unless you set it deliberately"]
    "#]].assert_eq(&without_network(json!({"containerPort": 80, "hostPort": 80})));
}

//! Objects from JSON, and the parts that scenarios share.

use proto::{
    Kind,
    codec::{schema, value_to_proto},
};
use serde_json::{Value, json};

/// # Panics
/// The JSON does not fit the kind.
pub(crate) fn object<K: Kind>(namespace: &str, name: &str, json: Value) -> K {
    let message = schema().message(K::MESSAGE).expect("each kind has a message");
    let decoded = value_to_proto(message, &json).expect("the manifest fits its kind");
    assert_eq!(decoded.issues, []);
    let mut object = K::decode_bytes(decoded.bytes.into()).expect("it was just encoded");
    (object.meta_mut().namespace, object.meta_mut().name) = (namespace.to_owned(), name.to_owned());
    object
}

/// A pod or a pod template.
pub(super) fn pod() -> Value {
    json!({
        "metadata": {"labels": {"app": "app"}},
        "spec": {
            "containers": [{"name": "main", "image": "app"}],
            "automountServiceAccountToken": false,
            "terminationGracePeriodSeconds": 5,
        },
    })
}

/// An owner of such pods, with further fields of its spec.
pub(super) fn owner(mut spec: Value) -> Value {
    spec["selector"] = json!({"matchLabels": {"app": "app"}});
    spec["template"] = pod();
    json!({"spec": spec})
}

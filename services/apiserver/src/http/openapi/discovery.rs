//! The paths that belong to no resource, as OpenAPI v3 describes them.

use proto::codec::schema;
use serde_json::{Value, json};

use super::{
    super::accept::{JSON, PROTOBUF, YAML},
    operations::{group_version, group_words, responses, tag},
    schemas::{self, reference},
};

/// The documents of the issuer of service accounts' tokens: path, operation, tag and media type.
pub const ISSUER: [(&str, &str, &str, &str); 2] = [
    (".well-known/openid-configuration", "getServiceAccountIssuerOpenIDConfiguration", "WellKnown", JSON),
    ("openid/v1/jwks", "getServiceAccountIssuerOpenIDKeyset", "openid", "application/jwk-set+json"),
];

/// The operation at `/apis/apps/v1/` and its like, which answers with `kind`.
pub fn path_item(path: &str, kind: Option<&str>) -> Option<(String, Value)> {
    let item = |id: &str, tag: &str, responses: Value| {
        let description = "The APIs available at this path.";
        let get = json!({ "operationId": id, "tags": [tag], "description": description, "responses": responses });
        (format!("/{path}/"), json!({ "get": get }))
    };
    if let Some((_, id, tag, media_type)) = ISSUER.into_iter().find(|(known, ..)| *known == path) {
        return Some(item(id, tag, responses(&["200"], &json!({ "type": "string" }), &[media_type])));
    }
    let parts: Vec<&str> = path.split('/').collect();
    let (id, tag) = match parts.as_slice() {
        ["api"] => ("getCoreAPIVersions".to_owned(), "core".to_owned()),
        ["apis"] => ("getAPIVersions".to_owned(), "apis".to_owned()),
        ["api", version] => (format!("get{}APIResources", group_version("", version)), tag("", version)),
        ["apis", group, version] => (format!("get{}APIResources", group_version(group, version)), tag(group, version)),
        ["apis", group] => (format!("get{}APIGroup", group_words(group, true)), group_words(group, false)),
        _ => ("getCodeVersion".to_owned(), "version".to_owned()),
    };
    let responses = match schema().message(&format!("k8s.api.meta.v1.{}", kind?)) {
        Some(message) => responses(&["200"], &reference(&schemas::name(message)), &[JSON, YAML, PROTOBUF]),
        None => responses(&["200"], &reference(kind?), &[JSON]),
    };
    Some(item(&id, &tag, responses))
}

//! Checks an aggregated API server's documents before they are merged with all others. Pure.
//!
//! Clients decode the merged documents as a whole, so one malformed entry would break them for every API group.

use serde_json::Value;

/// Whether clients can decode this as the `resources` of aggregated discovery.
pub(super) fn are_resources(resources: &Value) -> bool {
    is_list(resources, |resource| {
        has_strings(resource, &["resource", "scope", "singularResource"])
            && has_kind_and_verbs(resource)
            && is_list(&resource["shortNames"], Value::is_string)
            && is_list(&resource["categories"], Value::is_string)
            && is_list(&resource["subresources"], |part| {
                has_strings(part, &["subresource"])
                    && has_kind_and_verbs(part)
                    && is_list(&part["acceptedTypes"], is_kind)
            })
    })
}

/// Whether kubectl can build its models from the definitions of this OpenAPI v2 document.
pub(super) fn has_usable_definitions(document: &Value) -> bool {
    are_schemas(&document["definitions"], &document["definitions"])
}

fn are_schemas(named: &Value, definitions: &Value) -> bool {
    named.is_null() || named.as_object().is_some_and(|named| named.values().all(|it| is_schema(it, definitions)))
}

fn is_schema(schema: &Value, definitions: &Value) -> bool {
    if let Some(target) = schema.get("$ref") {
        let name = target.as_str().and_then(|target| target.strip_prefix("#/definitions/"));
        return name.is_some_and(|name| definitions.get(name).is_some()) && schema["properties"].is_null();
    }
    let has_valid_type = match schema["type"].as_str() {
        Some("array") => is_schema(&schema["items"], definitions),
        Some(name) => matches!(name, "" | "object" | "string" | "integer" | "number" | "boolean"),
        None => schema.is_object() && schema["type"].is_null(),
    };
    let values = &schema["additionalProperties"];
    has_valid_type
        && are_schemas(&schema["properties"], definitions)
        && (!values.is_object() || is_schema(values, definitions))
}

fn has_kind_and_verbs(resource: &Value) -> bool {
    let kind = &resource["responseKind"];
    (kind.is_null() || is_kind(kind)) && is_list(&resource["verbs"], Value::is_string)
}

fn is_kind(kind: &Value) -> bool {
    has_strings(kind, &["group", "version", "kind"])
}

/// Like Go's decoder, this and [`is_list`] accept missing and null fields.
fn has_strings(object: &Value, fields: &[&str]) -> bool {
    object.is_object() && fields.iter().all(|field| object[*field].is_null() || object[*field].is_string())
}

fn is_list(list: &Value, is_item: impl Fn(&Value) -> bool) -> bool {
    list.is_null() || list.as_array().is_some_and(|items| items.iter().all(is_item))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn resources_with_wrong_types_are_rejected() {
        assert!(are_resources(
            &json!([{ "resource": "ships", "verbs": null, "subresources": [{ "verbs": ["get"] }] }])
        ));
        let kind = json!({ "responseKind": { "kind": 7 } });
        for wrong in [json!("ships"), json!([7]), json!([{ "verbs": "get" }]), json!([{ "subresources": [kind] }])] {
            assert!(!are_resources(&wrong), "{wrong}");
        }
    }

    #[test]
    fn definitions_that_kubectl_cannot_parse_are_rejected() {
        let is_usable = |field: &Value| {
            has_usable_definitions(&json!({ "definitions": { "A": { "properties": { "a": field } } } }))
        };
        assert!(is_usable(&json!({ "type": "array", "items": { "$ref": "#/definitions/A" } })));
        for wrong in
            [json!(7), json!({ "$ref": "#/definitions/B" }), json!({ "type": "array" }), json!({ "type": "ship" })]
        {
            assert!(!is_usable(&wrong), "{wrong}");
        }
    }
}

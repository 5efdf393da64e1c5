//! Kubernetes stores CustomResourceDefinitions in `v1beta1`, which it no longer serves. Pure.

use serde_json::{Map, Value, json};

/// In `v1beta1` these are in `spec` if all versions have the same; and their names in a version.
const SHARED: [(&str, &str); 4] = [
    ("validation", "schema"),
    ("subresources", "subresources"),
    ("additionalPrinterColumns", "additionalPrinterColumns"),
    ("selectableFields", "selectableFields"),
];

pub const BETA: &str = "apiextensions.k8s.io/v1beta1";

pub fn to_v1(definition: &mut Map<String, Value>) {
    definition.insert("apiVersion".to_owned(), json!("apiextensions.k8s.io/v1"));
    let Some(spec) = definition.get_mut("spec").and_then(Value::as_object_mut) else { return };
    if let Some(name) = spec.remove("version") {
        spec.entry("versions").or_insert_with(|| json!([{"name": name, "served": true, "storage": true}]));
    }
    let shared: Vec<_> = SHARED.iter().filter_map(|(old, new)| Some(((*new).to_owned(), spec.remove(*old)?))).collect();
    for version in objects_in(spec.get_mut("versions")) {
        version.extend(shared.clone());
        for column in objects_in(version.get_mut("additionalPrinterColumns")) {
            rename(column, "JSONPath", "jsonPath");
        }
    }
    if let Some(conversion) = spec.get_mut("conversion").and_then(Value::as_object_mut) {
        let versions = conversion.remove("conversionReviewVersions");
        if let Some(client) = conversion.remove("webhookClientConfig") {
            let versions = versions.unwrap_or_else(|| json!(["v1beta1"]));
            conversion
                .insert("webhook".to_owned(), json!({"clientConfig": client, "conversionReviewVersions": versions}));
        }
    }
}

fn objects_in(list: Option<&mut Value>) -> impl Iterator<Item = &mut Map<String, Value>> {
    list.and_then(Value::as_array_mut).into_iter().flatten().filter_map(Value::as_object_mut)
}

fn rename(fields: &mut Map<String, Value>, old: &str, new: &str) {
    if let Some(value) = fields.remove(old) {
        fields.insert(new.to_owned(), value);
    }
}

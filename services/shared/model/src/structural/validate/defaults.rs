//! Defaults have to fit the schema that they stand in.

use serde_json::Value;

use super::{
    super::{
        Structural, Violation,
        path::Path,
        prune::{has_unknown_fields, is_type_or_metadata},
        violation,
    },
    embedded, values,
};

impl Structural {
    /// How the defaults of this schema break it. `field` is where the schema stands in its definition.
    pub fn validate_defaults(&self, field: &str) -> Vec<Violation> {
        let mut found = Vec::new();
        if let Some(Value::Object(fields)) = self.default.as_deref().filter(|_| !self.is_embedded_resource) {
            embedded::validate_object(fields, &Path::Root.field(&format!("{field}.default")), &mut found);
        }
        check(self, false, field, &mut found);
        found
    }
}

/// Defaults within the metadata of an embedded object have its fields, which no schema needs to declare.
fn check(schema: &Structural, is_in_metadata: bool, field: &str, found: &mut Vec<Violation>) {
    if let Some(default) = schema.default.as_deref() {
        let field = format!("{field}.default");
        if !is_in_metadata && has_unknown_fields(schema, default) {
            found.push(violation::invalid(field.clone(), default, "must not have unknown fields"));
        }
        let (root, before) = (Path::Root, found.len());
        embedded::validate(schema, default, &root.field(&field), found);
        if found.len() == before {
            found.extend(values::violations(schema, default, None, &field));
        }
    }
    if let Some(items) = schema.items.as_deref() {
        check(items, is_in_metadata, &format!("{field}.items"), found);
    }
    for (name, property) in &schema.properties {
        let is_in_metadata = is_in_metadata || (schema.is_embedded_resource && is_type_or_metadata(name));
        check(property, is_in_metadata, &format!("{field}.properties[{name}]"), found);
    }
}

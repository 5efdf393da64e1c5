//! Validates an object's fields other than apiVersion, kind and metadata, so that callers need not assemble the whole object.

use objects::json::are_equal;
use serde_json::{Map, Value};

use super::{
    super::{Structural, ValueType, ValueValidation, Violation, path::Path, prune::is_type_or_metadata},
    embedded, lists, values,
};

type Fields = Map<String, Value>;

impl Structural {
    /// Whether validation depends on apiVersion, kind or metadata, or on the object as one value.
    pub fn needs_whole_object(&self) -> bool {
        let is_restricted = |name: &str, value_type: ValueType| {
            self.field(name).is_some_and(|field| {
                field.value_type != Some(value_type)
                    || field.validation.is_some()
                    || field.contents.has_rules
                    || !field.properties.is_empty()
            })
        };
        let spans_fields = |root: &ValueValidation| {
            [&root.all_of, &root.any_of, &root.one_of].iter().any(|alternatives| !alternatives.is_empty())
                || root.not.is_some()
                || !root.allowed.is_empty()
                || root.min_properties.or(root.max_properties).is_some()
        };
        self.is_embedded_resource
            || self.is_int_or_string
            || !self.rules.is_empty()
            || self.validation.as_deref().is_some_and(spans_fields)
            || is_restricted("apiVersion", ValueType::String)
            || is_restricted("kind", ValueType::String)
            || is_restricted("metadata", ValueType::Object)
    }

    /// Equals [`Structural::validate`] for objects with different metadata, unless [`Structural::needs_whole_object`].
    pub fn validate_fields(&self, new: &Fields, old: Option<&Fields>) -> Vec<Violation> {
        let mut violations = values::violations_in_fields(self, new, old);
        // A schema may require these, and every object has them.
        violations.retain(|violation| !is_type_or_metadata(&violation.field));
        embedded::validate_fields(self, new, &Path::Root, &mut violations);
        violations.extend(self.added_duplicates(new, old));
        violations
    }

    /// Equals [`Structural::validate_status`] for every schema.
    pub fn validate_status_fields(&self, new: &Fields, old: &Fields) -> Vec<Violation> {
        let mut violations = match (self.field("status"), new.get("status")) {
            (Some(schema), Some(status)) => values::violations(schema, status, old.get("status"), "status"),
            _ => Vec::new(),
        };
        violations.extend(self.added_duplicates(new, Some(old)));
        violations
    }

    /// Duplicates in lists of unique elements. An object that has duplicates already may have any, so unchanged fields
    /// need no search.
    pub(super) fn added_duplicates(&self, new: &Fields, old: Option<&Fields>) -> Vec<Violation> {
        if !self.contents.has_unique_lists {
            return Vec::new();
        }
        let duplicates = |fields: &Fields, skipped: Option<&Fields>| {
            let mut found = Vec::new();
            for (name, value) in fields {
                if skipped.and_then(|skipped| skipped.get(name)).is_none_or(|other| !are_equal(value, other)) {
                    lists::validate_field(self, name, value, &Path::Root, &mut found);
                }
            }
            found
        };
        let found = duplicates(new, old);
        if found.is_empty() || old.is_none_or(|old| duplicates(old, None).is_empty()) { found } else { Vec::new() }
    }
}

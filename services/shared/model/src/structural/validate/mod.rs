//! Validates objects against their schema.

mod defaults;
mod embedded;
mod formats;
mod lists;
mod values;

use serde_json::Value;

pub use self::formats::is_known_format;
use super::{
    Structural, Violation,
    path::Path,
    violation::{self, NOWHERE},
};

/// Violations of one sort that are reported for one object.
const REPORTED_MAX: usize = 1000;

impl Structural {
    /// How a whole object breaks its schema. With its old version, unchanged parts are valid whatever the schema says by now.
    ///
    /// Rules in CEL come afterwards, if [`rules_blocked`] has nothing against it.
    pub fn validate(&self, new: &Value, old: Option<&Value>) -> Vec<Violation> {
        let mut violations = values::violations(self, new, old, "");
        if self.contents.has_embedded_resources {
            embedded::validate(self, new, &Path::Root, &mut violations);
        }
        self.validate_lists(new, old, &mut violations);
        violations
    }

    /// As [`Structural::validate`], for an update of the status: the rest of the object is as it was.
    pub fn validate_status(&self, new: &Value, old: &Value) -> Vec<Violation> {
        let mut violations = match (self.field("status"), new.get("status")) {
            (Some(schema), Some(status)) => values::violations(schema, status, old.get("status"), "status"),
            _ => Vec::new(),
        };
        self.validate_lists(new, Some(old), &mut violations);
        violations
    }

    /// Lists of unique elements; an object that has duplicates already may keep them.
    fn validate_lists(&self, new: &Value, old: Option<&Value>, violations: &mut Vec<Violation>) {
        if !self.contents.has_unique_lists {
            return;
        }
        let duplicates = |object: &Value| {
            let mut found = Vec::new();
            lists::validate(self, object, &Path::Root, &mut found);
            found
        };
        let found = duplicates(new);
        if !found.is_empty() && old.is_none_or(|old| duplicates(old).is_empty()) {
            violations.extend(found);
        }
    }
}

/// A violation that tells clients that rules in CEL were not evaluated; `None` if the object is valid enough for them.
pub fn rules_blocked(violations: &[Violation]) -> Option<Violation> {
    const BLOCKING: &[&str] = &[
        "FieldValueNotSupported",
        "FieldValueRequired",
        "FieldValueTooLong",
        "FieldValueTooMany",
        "FieldValueTypeInvalid",
    ];
    let detail = "some validation rules were not checked because the object was invalid; correct the existing errors to \
                  complete validation";
    let is_blocked = violations.iter().any(|violation| BLOCKING.contains(&violation.reason));
    is_blocked.then(|| violation::invalid(NOWHERE.to_owned(), &Value::Null, detail))
}

//! Validates objects against their schema.

mod defaults;
mod embedded;
mod fields;
mod formats;
mod lists;
mod values;

use serde_json::{Map, Value};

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
        if let Some(fields) = new.as_object() {
            violations.extend(self.added_duplicates(fields, old.and_then(Value::as_object)));
        }
        violations
    }

    /// As [`Structural::validate`], for an update of the status: the rest of the object is as it was.
    pub fn validate_status(&self, new: &Value, old: &Value) -> Vec<Violation> {
        let empty = Map::new();
        self.validate_status_fields(new.as_object().unwrap_or(&empty), old.as_object().unwrap_or(&empty))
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

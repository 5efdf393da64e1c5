//! Validation errors: one cause per invalid field, with Kubernetes' messages.

use std::fmt::Display;

use proto::k8s::meta::v1::StatusCause;

/// Errors that are kept of one object. One more says that there are others.
const CAUSES_MAX: usize = 1000;

/// The validation errors of one object.
#[derive(Debug, Default, PartialEq)]
pub struct Causes {
    errors: Vec<Error>,
    warnings: Vec<String>,
}

#[derive(Debug, PartialEq)]
struct Error {
    cause: StatusCause,
    /// See [`Causes::harmless`].
    is_harmless: bool,
}

impl Causes {
    fn push(&mut self, reason: &str, field: impl Display, message: String) {
        self.extend([StatusCause { reason: reason.to_owned(), message, field: field.to_string() }]);
    }

    pub fn required(&mut self, field: impl Display, detail: &str) {
        let message = if detail.is_empty() { "Required value".into() } else { format!("Required value: {detail}") };
        self.push("FieldValueRequired", field, message);
    }

    /// For strings, which are quoted. Numbers are not ([`Causes::invalid_number`]).
    pub fn invalid(&mut self, field: impl Display, value: &str, detail: impl Display) {
        self.push("FieldValueInvalid", field, format!("Invalid value: {value:?}: {detail}"));
    }

    pub fn invalid_number(&mut self, field: impl Display, value: i64, detail: impl Display) {
        self.push("FieldValueInvalid", field, format!("Invalid value: {value}: {detail}"));
    }

    /// For values that are neither text nor numbers; `json` is shown as it is.
    pub fn invalid_json(&mut self, field: impl Display, json: impl Display, detail: impl Display) {
        self.push("FieldValueInvalid", field, format!("Invalid value: {json}: {detail}"));
    }

    /// For fields that do not go together: no value by itself is wrong.
    pub fn inconsistent(&mut self, field: impl Display, detail: impl Display) {
        self.push("FieldValueInvalid", field, format!("Invalid value: {detail}"));
    }

    /// One cause per problem that a function of `objects::validate` found.
    pub fn invalid_each(&mut self, field: impl Display, value: &str, problems: Vec<String>) {
        for problem in problems {
            self.invalid(&field, value, problem);
        }
    }

    pub fn not_supported(&mut self, field: impl Display, value: &str, supported: &[&str]) {
        self.not_supported_json(field, format!("{value:?}"), supported);
    }

    /// As [`Causes::not_supported`], for lists and objects; `json` is shown as it is.
    pub fn not_supported_json(&mut self, field: impl Display, json: impl Display, supported: &[&str]) {
        let supported: Vec<String> = supported.iter().map(|name| format!("{name:?}")).collect();
        let message = format!("Unsupported value: {json}: supported values: {}", supported.join(", "));
        self.push("FieldValueNotSupported", field, message);
    }

    pub fn forbidden(&mut self, field: impl Display, detail: impl Display) {
        self.push("FieldValueForbidden", field, format!("Forbidden: {detail}"));
    }

    pub fn duplicate(&mut self, field: impl Display, value: &str) {
        self.push("FieldValueDuplicate", field, format!("Duplicate value: {value:?}"));
    }

    pub fn duplicate_number(&mut self, field: impl Display, value: i64) {
        self.push("FieldValueDuplicate", field, format!("Duplicate value: {value}"));
    }

    pub fn too_long(&mut self, field: impl Display, bytes_max: usize) {
        self.push("FieldValueTooLong", field, format!("Too long: may not be more than {bytes_max} bytes"));
    }

    pub fn too_many(&mut self, field: impl Display, count: usize, count_max: usize) {
        let message = format!("Too many: {count}: must have at most {count_max} items");
        self.push("FieldValueTooMany", field, message);
    }

    pub fn not_found(&mut self, field: impl Display, value: &str) {
        self.push("FieldValueNotFound", field, format!("Not found: {value:?}"));
    }

    /// Requires one of the `supported` values.
    pub fn one_of(&mut self, field: impl Display, value: &str, supported: &[&str]) {
        if value.is_empty() {
            self.required(field, "");
        } else if !supported.contains(&value) {
            self.not_supported(field, value, supported);
        }
    }

    /// Like [`Self::one_of`], but reports an empty value as unsupported.
    pub fn supported(&mut self, field: impl Display, value: &str, supported: &[&str]) {
        if !supported.contains(&value) {
            self.not_supported(field, value, supported);
        }
    }

    /// Reports an empty value as required. Checks any other value with `rule`.
    pub fn required_valid(&mut self, field: impl Display, value: &str, rule: fn(&str) -> Vec<String>) {
        if value.is_empty() { self.required(field, "") } else { self.invalid_each(field, value, rule(value)) }
    }

    pub fn not_negative(&mut self, field: impl Display, value: i64) {
        if value < 0 {
            self.invalid_number(field, value, "must be greater than or equal to 0");
        }
    }

    pub fn limit_bytes(&mut self, field: impl Display, bytes: usize, bytes_max: usize) {
        if bytes > bytes_max {
            self.too_long(field, bytes_max);
        }
    }

    pub fn limit_items(&mut self, field: impl Display, count: usize, count_max: usize) {
        if count > count_max {
            self.too_many(field, count, count_max);
        }
    }

    /// The update changes an immutable field.
    pub fn immutable(&mut self, field: impl Display, value: &str) {
        self.invalid(field, value, "field is immutable");
    }

    /// Adds causes that were worked out elsewhere.
    pub fn extend(&mut self, causes: impl IntoIterator<Item = StatusCause>) {
        for cause in causes {
            if self.errors.len() < CAUSES_MAX {
                self.errors.push(Error { cause, is_harmless: false });
            } else if self.errors.len() == CAUSES_MAX {
                self.errors.push(Error { cause: others(), is_harmless: false });
            }
        }
    }

    /// Runs a rule that version 0.2 did not have, and whose violation harms neither the node nor other pods. Its errors reject an
    /// object like any others, but a pod can inherit them from a template that an older release stored.
    pub fn harmless(&mut self, rule: impl FnOnce(&mut Self)) {
        let before = self.errors.len();
        rule(self);
        self.errors.iter_mut().take(CAUSES_MAX).skip(before).for_each(|error| error.is_harmless = true);
    }

    /// Keeps the errors of [`Causes::harmless`] rules, and those whose field `is_harmless_field` selects.
    pub fn retain_harmless(&mut self, is_harmless_field: impl Fn(&str) -> bool) {
        self.errors.retain(|error| error.is_harmless || is_harmless_field(&error.cause.field));
    }

    pub fn is_empty(&self) -> bool {
        self.errors.is_empty()
    }

    pub fn iter(&self) -> impl Iterator<Item = &StatusCause> {
        self.errors.iter().map(|error| &error.cause)
    }

    /// Keeps those that `is_kept` selects. It may change them.
    pub fn retain(&mut self, mut is_kept: impl FnMut(&mut StatusCause) -> bool) {
        if self.errors.is_empty() {
            return;
        }
        let others = others();
        self.errors.retain_mut(|Error { cause, .. }| *cause == others || is_kept(cause));
    }

    /// Keeps the first of those that are equal.
    pub fn drop_repeated(&mut self) {
        let mut seen = std::collections::BTreeSet::new();
        self.errors.retain(|Error { cause, .. }| seen.insert((cause.field.clone(), cause.message.clone())));
    }

    /// Drops those that are known. Those that were not kept may be new.
    pub fn forgive(&mut self, known: &Self) {
        self.retain(|cause| !known.iter().any(|known| known == cause));
    }

    /// For a mistake that does not make the object invalid.
    pub fn warn(&mut self, text: String) {
        self.warnings.push(text);
    }

    pub fn take_warnings(&mut self) -> Vec<String> {
        std::mem::take(&mut self.warnings)
    }

    pub fn into_causes(self) -> Vec<StatusCause> {
        self.errors.into_iter().map(|error| error.cause).collect()
    }

    /// `field: message` lines, for tests.
    pub fn lines(&self) -> String {
        self.iter().map(|cause| format!("{}: {}\n", cause.field, cause.message)).collect()
    }
}

/// Stands for the errors beyond [`CAUSES_MAX`].
fn others() -> StatusCause {
    let message = format!("Too many: only the first {CAUSES_MAX} errors are shown");
    StatusCause { reason: "FieldValueTooMany".to_owned(), message, field: "<nil>".to_owned() }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn errors_beyond_the_limit_are_one_that_is_never_forgiven() {
        let many = || {
            let mut causes = Causes::default();
            (0..2 * CAUSES_MAX).for_each(|index| causes.required(index, ""));
            causes
        };
        assert_eq!(many().into_causes().len(), CAUSES_MAX + 1);
        let mut new = many();
        new.forgive(&many());
        assert_eq!(new.into_causes(), [others()]);
    }
}

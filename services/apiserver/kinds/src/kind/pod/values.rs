//! Validation of values that several parts of a pod have.

use apiserver_request::Causes;
use objects::{taint, validate};
use proto::k8s::core::v1::Toleration;

use crate::field_path::LazyPath;

const EFFECTS: &[&str] = &[taint::NO_SCHEDULE, taint::PREFER_NO_SCHEDULE, taint::NO_EXECUTE];

/// Follows `ValidateTolerations`, which blames the operator for a wrong value.
pub(in crate::kind) fn validate_toleration(toleration: &Toleration, field: impl LazyPath, causes: &mut Causes) {
    let Toleration { key, operator, value, effect, toleration_seconds } = toleration;
    let at_operator = format_args!("{field}.operator");
    if !key.is_empty() {
        causes.invalid_each(format_args!("{field}.key"), key, validate::qualified_name(key));
    } else if operator != "Exists" {
        let detail = "operator must be Exists when `key` is empty, which means \"match all values and all keys\"";
        causes.invalid(at_operator, operator, detail);
    }
    if toleration_seconds.is_some() && effect != taint::NO_EXECUTE {
        causes.invalid(format!("{field}.effect"), effect, "effect must be 'NoExecute' when `tolerationSeconds` is set");
    }
    match operator.as_str() {
        "" | "Equal" => causes.invalid_each(at_operator, value, validate::label_value(value)),
        "Exists" if value.is_empty() => {}
        "Exists" => causes.invalid(at_operator, value, "value must be empty when `operator` is 'Exists'"),
        other => causes.not_supported(at_operator, other, &["Equal", "Exists"]),
    }
    if !effect.is_empty() {
        causes.one_of(format_args!("{field}.effect"), effect, EFFECTS);
    }
}

/// A path that stays below its directory. Follows `validateLocalDescendingPath`.
pub(super) fn validate_descending(path: &str, field: &str, causes: &mut Causes) {
    if path.starts_with('/') {
        causes.invalid(field, path, "must be a relative path");
    }
    if path.split('/').any(|step| step == "..") {
        causes.invalid(field, path, "must not contain '..'");
    }
}

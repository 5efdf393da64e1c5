//! Validation of the conditions that many kinds have in their status.

use std::collections::BTreeSet;

use apiserver_request::Causes;
use objects::{condition, validate};
use proto::k8s::meta::v1::{Condition, Time};

const STATUSES: &[&str] = &[condition::FALSE, condition::TRUE, condition::UNKNOWN];
const REASON_BYTES_MAX: usize = 1 << 10;
const MESSAGE_BYTES_MAX: usize = 32 << 10;

/// Follows `ValidateConditions`.
pub(crate) fn validate(conditions: &[Condition], field: &str, causes: &mut Causes) {
    let mut types = BTreeSet::new();
    for (index, condition) in conditions.iter().enumerate() {
        let field = |name: &str| format!("{field}[{index}].{name}");
        if !types.insert(&condition.r#type) {
            causes.duplicate(field("type"), &condition.r#type);
        }
        causes.invalid_each(field("type"), &condition.r#type, validate::qualified_name(&condition.r#type));
        if !STATUSES.contains(&condition.status.as_str()) {
            causes.not_supported(field("status"), &condition.status, STATUSES);
        }
        if condition.observed_generation < 0 {
            let detail = "must be greater than or equal to zero";
            causes.invalid_number(field("observedGeneration"), condition.observed_generation, detail);
        }
        if condition.last_transition_time.is_none_or(|time| time == Time::default()) {
            causes.required(field("lastTransitionTime"), "");
        }
        if condition.reason.is_empty() {
            causes.required(field("reason"), "");
        } else if !is_reason(&condition.reason) {
            let detail = "a condition reason must start with alphabetic character, optionally followed by a string of \
                          alphanumeric characters or '_,:', and must end with an alphanumeric character or '_'";
            causes.invalid(field("reason"), &condition.reason, detail);
        }
        if condition.reason.len() > REASON_BYTES_MAX {
            causes.too_long(field("reason"), REASON_BYTES_MAX);
        }
        if condition.message.len() > MESSAGE_BYTES_MAX {
            causes.too_long(field("message"), MESSAGE_BYTES_MAX);
        }
    }
}

fn is_reason(text: &str) -> bool {
    text.starts_with(|first: char| first.is_ascii_alphabetic())
        && !text.ends_with([',', ':'])
        && text.chars().all(|char| char.is_ascii_alphanumeric() || matches!(char, '_' | ',' | ':'))
}

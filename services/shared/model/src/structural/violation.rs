//! Causes of a refusal, in the words that clients know.

use std::collections::BTreeMap;

use objects::json;
use serde_json::Value;

use super::Violation;

/// Where Kubernetes names no field.
pub(super) const NOWHERE: &str = "<nil>";

fn new(reason: &'static str, field: String, message: String) -> Violation {
    Violation { field, reason, message }
}

pub(super) fn required(field: String) -> Violation {
    new("FieldValueRequired", field, "Required value".to_owned())
}

pub(super) fn forbidden(field: String, detail: &str) -> Violation {
    new("FieldValueForbidden", field, format!("Forbidden: {detail}"))
}

pub(super) fn invalid(field: String, value: &Value, detail: &str) -> Violation {
    new("FieldValueInvalid", field, format!("Invalid value: {}: {detail}", shown(value)))
}

/// For a value of another type; `found` is what it is.
pub(super) fn invalid_type(field: String, found: &str, detail: &str) -> Violation {
    new("FieldValueTypeInvalid", field, format!("Invalid value: {found:?}: {detail}"))
}

pub(super) fn duplicate(field: String, value: &Value) -> Violation {
    new("FieldValueDuplicate", field, format!("Duplicate value: {}", shown(value)))
}

pub(super) fn not_supported(field: String, value: &Value, supported: &[Value]) -> Violation {
    let quoted = |value: &Value| match value {
        Value::String(text) => format!("{text:?}"),
        value => format!("{:?}", shown(value)),
    };
    let supported: Vec<String> = supported.iter().map(quoted).collect();
    let message = format!("Unsupported value: {}: supported values: {}", shown(value), supported.join(", "));
    new("FieldValueNotSupported", field, message)
}

pub(super) fn too_long(field: String, bytes_max: i64) -> Violation {
    let unit = if bytes_max == 1 { "byte" } else { "bytes" };
    new("FieldValueTooLong", field, format!("Too long: may not be more than {bytes_max} {unit}"))
}

pub(super) fn too_many(field: String, count: usize, count_max: i64) -> Violation {
    let unit = if count_max == 1 { "item" } else { "items" };
    new("FieldValueTooMany", field, format!("Too many: {count}: must have at most {count_max} {unit}"))
}

/// Text of a value in a message; what is longer is cut.
const SHOWN_BYTES_MAX: usize = 4096;

/// A value as messages have it: objects as JSON with sorted fields.
fn shown(value: &Value) -> String {
    let mut out = String::new();
    show(value, &mut out);
    if out.len() > SHOWN_BYTES_MAX {
        let end = (0..=SHOWN_BYTES_MAX).rev().find(|end| out.is_char_boundary(*end)).unwrap_or_default();
        out.truncate(end);
        out.push_str("...");
    }
    out
}

fn show(value: &Value, out: &mut String) {
    if out.len() > SHOWN_BYTES_MAX {
        return;
    }
    match value {
        Value::Number(number) if number.is_f64() => out.push_str(&float(number.as_f64().unwrap_or_default())),
        Value::Null | Value::Bool(_) | Value::Number(_) | Value::String(_) => out.push_str(&json::compact(value)),
        Value::Array(elements) => {
            for (index, element) in elements.iter().take(SHOWN_BYTES_MAX).enumerate() {
                out.push(if index == 0 { '[' } else { ',' });
                show(element, out);
            }
            out.push_str(if elements.is_empty() { "[]" } else { "]" });
        }
        Value::Object(fields) => {
            let sorted: BTreeMap<&String, &Value> = fields.iter().collect();
            for (index, (name, value)) in sorted.into_iter().take(SHOWN_BYTES_MAX).enumerate() {
                out.push(if index == 0 { '{' } else { ',' });
                out.push_str(&json::escaped(&Value::from(name.as_str()).to_string()));
                out.push(':');
                show(value, out);
            }
            out.push_str(if fields.is_empty() { "{}" } else { "}" });
        }
    }
}

/// A number as Go prints it: without a fraction where there is none.
pub(super) fn float(number: f64) -> String {
    if number != 0.0 && !(1e-4..1e21).contains(&number.abs()) {
        let text = format!("{number:e}");
        let (digits, exponent) = text.split_once('e').unwrap_or((&text, "0"));
        let (sign, exponent) = exponent.strip_prefix('-').map_or(('+', exponent), |exponent| ('-', exponent));
        return format!("{digits}e{sign}{exponent:0>2}");
    }
    number.to_string()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_are_printed_as_go_does() {
        let shown: Vec<String> = [1.0, 0.5, 1e21, -2.5e-7, 0.0, 1e20].into_iter().map(float).collect();
        assert_eq!(shown, ["1", "0.5", "1e+21", "-2.5e-07", "0", "100000000000000000000"]);
    }
}

//! JSON as kubectl writes it: fields sorted by name, HTML escaped. Also lookups and comparisons that avoid hashing.

use serde_json::{Map, Value};

/// Up to this many names are compared in turn instead of hashing one.
const SCANNED_FIELDS_MAX: usize = 12;

/// Equals [`Map::get`].
pub fn field<'a>(fields: &'a Map<String, Value>, name: &str) -> Option<&'a Value> {
    if fields.len() > SCANNED_FIELDS_MAX {
        return fields.get(name);
    }
    fields.iter().find(|(own, _)| *own == name).map(|(_, value)| value)
}

/// Equals `==`, but looks up only fields that are at different positions.
pub fn are_equal(one: &Value, other: &Value) -> bool {
    match (one, other) {
        (Value::Object(one), Value::Object(other)) => are_equal_objects(one, other),
        (Value::Array(one), Value::Array(other)) => {
            one.len() == other.len() && one.iter().zip(other).all(|(one, other)| are_equal(one, other))
        }
        _ => one == other,
    }
}

/// As [`are_equal`].
pub fn are_equal_objects(one: &Map<String, Value>, other: &Map<String, Value>) -> bool {
    one.len() == other.len()
        && one.iter().zip(other).all(|((name, value), (other_name, other_value))| {
            let found = if name == other_name { Some(other_value) } else { field(other, name) };
            found.is_some_and(|found| are_equal(value, found))
        })
}

/// Sorts the fields of all objects by name.
pub fn sorted(value: Value) -> Value {
    match value {
        Value::Object(fields) => {
            let mut fields: Vec<(String, Value)> = fields.into_iter().collect();
            fields.sort_by(|a, b| a.0.cmp(&b.0));
            Value::Object(fields.into_iter().map(|(name, value)| (name, sorted(value))).collect::<Map<_, _>>())
        }
        Value::Array(values) => Value::Array(values.into_iter().map(sorted).collect()),
        other => other,
    }
}

/// JSON in one line.
pub fn compact(value: &Value) -> String {
    escaped(&value.to_string())
}

/// A fraction as Go's `%v` prints it: `0.5`, `1e+06`.
pub fn go_float(number: f64) -> String {
    let scientific = format!("{number:e}");
    match scientific.split_once('e').and_then(|(digits, exponent)| Some((digits, exponent.parse::<i32>().ok()?))) {
        Some((digits, exponent)) if !(-4..6).contains(&exponent) => format!("{digits}e{exponent:+03}"),
        _ => number.to_string(),
    }
}

/// Escapes JSON text like Go's encoder.
pub fn escaped(json: &str) -> String {
    let mut text = String::with_capacity(json.len());
    for c in json.chars() {
        match c {
            '<' => text.push_str("\\u003c"),
            '>' => text.push_str("\\u003e"),
            '&' => text.push_str("\\u0026"),
            '\u{2028}' => text.push_str("\\u2028"),
            '\u{2029}' => text.push_str("\\u2029"),
            c => text.push(c),
        }
    }
    text
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn comparison_agrees_with_the_operator() {
        let wide = (0..=SCANNED_FIELDS_MAX).map(|index| (index.to_string(), index));
        let values = [
            json!({"a": 1, "b": [1, 2]}),
            json!({"b": [1, 2], "a": 1}),
            json!({"c": [1, 2], "a": 1}),
            json!({"a": 1, "b": [2, 1]}),
            json!({"a": 1, "b": [1]}),
            json!({"a": 1}),
            json!({"a": 1.0}),
            Value::from_iter(wide.clone()),
            Value::from_iter(wide.rev()),
        ];
        for one in &values {
            for other in &values {
                assert_eq!(are_equal(one, other), one == other, "{one} {other}");
            }
        }
    }
}

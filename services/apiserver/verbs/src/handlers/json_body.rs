//! Rules out duplicate keys in a JSON body by counting, so that only unusual bodies need the parsers that locate them.

use proto::codec::DEPTH_MAX;
use serde_json::Value;

/// Whether `parsed` has every key of its `text`, and at most [`DEPTH_MAX`] levels.
pub(super) fn has_all_keys(parsed: &Value, text: &[u8]) -> bool {
    let (mut colons, mut is_quoted, mut bytes) = (0, false, text.iter());
    while let Some(byte) = bytes.next() {
        match byte {
            b'\\' => _ = bytes.next(),
            b'"' => is_quoted = !is_quoted,
            b':' if !is_quoted => colons += 1,
            _ => {}
        }
    }
    count_keys(parsed, DEPTH_MAX) == Some(colons)
}

fn count_keys(value: &Value, levels: usize) -> Option<usize> {
    let levels = levels.checked_sub(1)?;
    let add = |count: usize, inner: &Value| Some(count + count_keys(inner, levels)?);
    match value {
        Value::Object(fields) => fields.values().try_fold(fields.len(), add),
        Value::Array(elements) => elements.iter().try_fold(0, add),
        _ => Some(0),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn duplicate_keys_are_detected() {
        for (text, is_unique) in [
            (r#"{"a:":"\":\\","b":[{"a:":1},{"a:":2}]}"#, true),
            (r#"{"a":[{"b":1,"b":1}]}"#, false),
            (r#"{"a":{},"\u0061":{"b":1}}"#, false),
        ] {
            assert_eq!(has_all_keys(&serde_json::from_str(text).unwrap(), text.as_bytes()), is_unique, "{text}");
        }
    }
}

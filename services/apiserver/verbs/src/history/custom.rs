//! Writes the difference of two decoded custom objects as text, without copying their fields. Pure.

use objects::json::{are_equal, field};
use proto::codec::write_sorted;
use serde_json::{Map, Value};

type Fields = Map<String, Value>;

/// Returns the JSON of `part`, one side of the difference in metadata, extended by the declared fields of `own` that
/// differ in `other`. Also adds those fields to `part`, with null for every value that is not an object.
pub fn extend_difference(part: &mut Value, own: &Fields, other: &Fields) -> String {
    let mut text = part.to_string().into_bytes();
    if let Value::Object(outline) = part {
        text.pop();
        let declared = own.iter().filter(|(name, _)| *name != "status");
        outline.extend(write_changed(declared.collect(), Some(other), &mut text));
    }
    String::from_utf8(text).expect("JSON is UTF-8")
}

/// Continues and closes the object that is open in `out`. Returns the outline of the written fields.
fn write_changed(mut own: Vec<(&String, &Value)>, other: Option<&Fields>, out: &mut Vec<u8>) -> Fields {
    own.sort_unstable_by_key(|entry| entry.0);
    let mut outline = Fields::new();
    for (name, value) in own {
        let other = other.and_then(|other| field(other, name));
        if other.is_some_and(|other| are_equal(value, other)) {
            continue;
        }
        if out.last() != Some(&b'{') {
            out.push(b',');
        }
        write_sorted(&Value::String(name.clone()), out);
        out.push(b':');
        let inner = if let Value::Object(fields) = value {
            out.push(b'{');
            Value::Object(write_changed(fields.iter().collect(), other.and_then(Value::as_object), out))
        } else {
            write_sorted(value, out);
            Value::Null
        };
        outline.insert(name.clone(), inner);
    }
    out.push(b'}');
    outline
}

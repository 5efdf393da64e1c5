//! Writes JSON with sorted keys, without copying or changing the value.

use serde_json::Value;
use smallvec::SmallVec;

const INFALLIBLE: &str = "JSON values can always be written to a Vec";

/// Appends compact JSON in which the keys of all objects are sorted.
pub fn write_sorted(value: &Value, out: &mut Vec<u8>) {
    match value {
        Value::Object(fields) => write_sorted_object(fields, out),
        Value::Array(elements) => {
            out.push(b'[');
            for (index, element) in elements.iter().enumerate() {
                if index > 0 {
                    out.push(b',');
                }
                write_sorted(element, out);
            }
            out.push(b']');
        }
        Value::String(text) => write_string(text, out),
        scalar => serde_json::to_writer(out, scalar).expect(INFALLIBLE),
    }
}

/// As [`write_sorted`], for an object with these fields.
pub fn write_sorted_object<'a>(fields: impl IntoIterator<Item = (&'a String, &'a Value)>, out: &mut Vec<u8>) {
    let mut fields: SmallVec<[(&String, &Value); 8]> = fields.into_iter().collect();
    fields.sort_unstable_by_key(|field| field.0);
    out.push(b'{');
    for (index, (name, value)) in fields.iter().enumerate() {
        if index > 0 {
            out.push(b',');
        }
        write_string(name, out);
        out.push(b':');
        write_sorted(value, out);
    }
    out.push(b'}');
}

/// Stored objects have the escapes of `serde_json`, which differ from the codec's.
fn write_string(text: &str, out: &mut Vec<u8>) {
    serde_json::to_writer(out, text).expect(INFALLIBLE);
}

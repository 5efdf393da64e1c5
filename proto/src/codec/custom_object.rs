//! `forestay.api.v1.CustomObject`: metadata in protobuf, all other fields as one JSON object.
//!
//! Its JSON is that of any object. Equal objects are equal bytes: keys are sorted, whole numbers have no fraction.

mod sorted;

use serde_json::{Map, Value as Json};

pub use self::sorted::{write_sorted, write_sorted_object};
use super::{
    DEPTH_MAX, Decoded, Error, ISSUES_MAX, Issue, IssueKind,
    decode::{json_to_proto, type_meta_text},
    duplicates::duplicate_keys,
    encode::{joined, proto_to_json, start, wrong},
    json::Reader,
    schema::schema,
    text,
};
use crate::wire::{self, Fields, Value};

/// Field numbers of `CustomObject`.
const METADATA: u32 = 1;
const JSON: u32 = 2;

/// The largest whole number that a float holds exactly.
const WHOLE_MAX: f64 = 9_007_199_254_740_992.0;

/// See [`json_to_proto`].
pub(super) fn from_json(json: &[u8]) -> Result<Decoded, Error> {
    let mut reader = Reader::new(json)?;
    if reader.peek()? != b'{' {
        let found = reader.describe()?;
        return Err(Error::Type { path: String::new(), found, expected: "object".to_owned() });
    }
    reader.open()?;
    let (mut metadata, mut others, mut first) = (Vec::new(), Map::new(), true);
    while let Some(key) = reader.next_key(&mut first)? {
        if matches!(&*key, "apiVersion" | "kind") {
            type_meta_text(&mut reader, &key)?;
            continue;
        }
        let mut value = Vec::new();
        reader.copy(&mut value)?;
        if key == "metadata" {
            metadata = value;
        } else {
            let value = serde_json::from_slice(&value).map_err(|error| Error::Value {
                path: key.to_string(),
                found: "JSON".to_owned(),
                reason: error.to_string(),
            })?;
            others.insert(key.into_owned(), value);
        }
    }
    reader.end()?;
    others.values_mut().for_each(write_whole_numbers);
    encode(&metadata, &others, duplicate_keys(json)?)
}

/// Equals [`from_json`] of the value's text. `None` if parsing that text could fail, or change a value.
pub(super) fn from_value(value: &Json) -> Option<Decoded> {
    let fields = value.as_object().filter(|_| survives_parsing(value, DEPTH_MAX))?;
    if ["apiVersion", "kind"].into_iter().filter_map(|name| fields.get(name)).any(|text| !text.is_string()) {
        return None;
    }
    encode(&serde_json::to_vec(&value["metadata"]).ok()?, fields, Vec::new()).ok()
}

fn survives_parsing(value: &Json, levels: usize) -> bool {
    match value {
        _ if levels == 0 => false,
        // The parser replaces an object with such a key by the JSON in its text.
        Json::Object(fields) => {
            fields.iter().all(|(name, value)| !name.starts_with("$serde_json") && survives_parsing(value, levels - 1))
        }
        Json::Array(elements) => elements.iter().all(|element| survives_parsing(element, levels - 1)),
        Json::Number(number) if number.is_f64() => number.as_f64().is_some_and(|float| float.fract() != 0.0),
        _ => true,
    }
}

/// `metadata` is JSON text or empty. Ignores apiVersion, kind and metadata in `fields`.
fn encode(metadata: &[u8], fields: &Map<String, Json>, mut issues: Vec<Issue>) -> Result<Decoded, Error> {
    let mut bytes = Vec::new();
    if !matches!(metadata, b"" | b"null") {
        let decoded =
            json_to_proto(schema().object_meta(), metadata).map_err(|error| error.within(format_args!("metadata")))?;
        // Duplicates are known already.
        let unknown = decoded.issues.into_iter().filter(|issue| issue.kind == IssueKind::UnknownField);
        issues.extend(unknown.map(|mut issue| {
            issue.path.insert_str(0, "metadata.");
            issue
        }));
        issues.truncate(ISSUES_MAX);
        if !decoded.bytes.is_empty() {
            wire::put_bytes(METADATA, &decoded.bytes, &mut bytes);
        }
    }
    let others = fields.iter().filter(|(name, _)| !matches!(name.as_str(), "apiVersion" | "kind" | "metadata"));
    let mut json = Vec::with_capacity(1024);
    write_sorted_object(others, &mut json);
    if json != b"{}" {
        wire::put_bytes(JSON, &json, &mut bytes);
    }
    Ok(Decoded { bytes, issues })
}

/// `1.0` is `1`, as Go's clients write it.
fn write_whole_numbers(value: &mut Json) {
    match value {
        Json::Object(fields) => fields.values_mut().for_each(write_whole_numbers),
        Json::Array(elements) => elements.iter_mut().for_each(write_whole_numbers),
        Json::Number(number) if number.is_f64() => {
            if let Some(float) = number.as_f64().filter(|float| float.fract() == 0.0 && float.abs() < WHOLE_MAX) {
                *value = (float as i64).into();
            }
        }
        _ => {}
    }
}

/// See [`proto_to_json`].
pub(super) fn to_json(bytes: &[u8], type_meta: Option<(&str, &str)>, out: &mut Vec<u8>) -> Result<(), Error> {
    let (mut metadata, mut json) = (Vec::new(), &b""[..]);
    let mut fields = Fields::new(bytes);
    while let Some((number, value)) = fields.next()? {
        match (number, value) {
            (METADATA, value) => metadata.push((0, value)),
            (JSON, Value::Bytes(value)) => json = value,
            _ => {}
        }
    }
    out.push(b'{');
    let mut first = true;
    for (key, value) in
        type_meta.into_iter().flat_map(|(version, kind)| [("\"apiVersion\":", version), ("\"kind\":", kind)])
    {
        if !value.is_empty() {
            start(key, &mut first, out);
            text::push_string(value, out);
        }
    }
    start("\"metadata\":", &mut first, out);
    proto_to_json(schema().object_meta(), &joined(&metadata)?, None, out)
        .map_err(|error| error.within(format_args!("metadata")))?;
    if !json.is_empty() {
        copy_others(json, out)?;
    }
    out.push(b'}');
    Ok(())
}

/// Copies the fields of the JSON part. Clients may have sent any bytes in it.
fn copy_others(json: &[u8], out: &mut Vec<u8>) -> Result<(), Error> {
    let mut reader = Reader::new(json)?;
    if reader.peek()? != b'{' {
        return Err(wrong("json: not an object"));
    }
    reader.open()?;
    let mut first = true;
    while let Some(key) = reader.next_key(&mut first)? {
        if matches!(&*key, "apiVersion" | "kind" | "metadata") {
            reader.skip()?;
            continue;
        }
        out.push(b',');
        text::push_string(&key, out);
        out.push(b':');
        reader.copy(out)?;
    }
    reader.end()
}

#[cfg(test)]
mod tests {
    use expect_test::expect;
    use proptest::{collection::vec, prelude::*, sample::select};
    use serde_json::json;

    use super::*;
    use crate::codec::{canonical, value_to_proto};

    fn custom() -> crate::codec::MessageId {
        schema().custom_object()
    }

    fn round_trip(json: &str) -> String {
        let decoded = json_to_proto(custom(), json.as_bytes()).unwrap();
        let mut out = Vec::new();
        proto_to_json(custom(), &decoded.bytes, Some(("example.com/v1", "Widget")), &mut out).unwrap();
        assert_eq!(canonical(custom(), &decoded.bytes).unwrap(), decoded.bytes);
        let issues: String = decoded.issues.iter().map(|issue| format!("\n{issue}")).collect();
        String::from_utf8(out).unwrap() + &issues
    }

    #[test]
    fn a_custom_object_has_the_json_of_any_object() {
        expect![[r#"
            {"apiVersion":"example.com/v1","kind":"Widget","metadata":{"name":"w","labels":{"a":"b"}},"spec":{"a":null,"b":[1,2.5,1000]},"status":{}}
            duplicate field "spec.b"
            unknown field "metadata.nme""#]]
        .assert_eq(&round_trip(
            r#"{"kind":"Widget","status":{},"metadata":{"labels":{"a":"b"},"nme":1,"name":"w"},
                "spec":{"b":1,"b":[1.0, 2.5, 1e3],"a":null},"apiVersion":"example.com/v1"}"#,
        ));
        expect![[r#"{"apiVersion":"example.com/v1","kind":"Widget","metadata":{}}"#]].assert_eq(&round_trip("{}"));
    }

    #[test]
    fn bytes_of_clients_cannot_replace_the_metadata() {
        let mut bytes = Vec::new();
        wire::put_bytes(JSON, br#"{"metadata":{"name":"other"},"kind":"Secret","spec":1}"#, &mut bytes);
        let mut out = Vec::new();
        proto_to_json(custom(), &bytes, None, &mut out).unwrap();
        assert_eq!(String::from_utf8(out).unwrap(), r#"{"metadata":{},"spec":1}"#);
        for json in ["[]", "{", r#"{"a":1},"b":{}"#] {
            let mut bytes = Vec::new();
            wire::put_bytes(JSON, json.as_bytes(), &mut bytes);
            assert!(canonical(custom(), &bytes).is_err(), "{json}");
        }
        assert!(json_to_proto(custom(), "[]".as_bytes()).is_err());
        assert!(json_to_proto(custom(), br#"{"metadata":{"name":1}}"#).is_err());
    }

    fn any_json() -> impl Strategy<Value = Json> {
        let leaves = vec![json!(null), json!(true), json!(-3), json!(2.0), json!(2.5), json!("a"), json!("\u{8}\"é")];
        select(leaves).prop_recursive(4, 40, 5, |inner| {
            let name = select(vec!["spec", "kind", "metadata", "name", "a", "B", "\u{c}", ""]);
            prop_oneof![
                1 => vec(inner.clone(), 0..4).prop_map(Json::Array),
                4 => vec((name, inner), 0..5).prop_map(|fields| fields.into_iter().collect::<Json>()),
            ]
        })
    }

    proptest! {
        #[test]
        fn value_is_encoded_like_its_text(value in any_json()) {
            prop_assert_eq!(value_to_proto(custom(), &value), from_json(value.to_string().as_bytes()));
            let (mut written, mut sorted) = (Vec::new(), value.clone());
            write_sorted(&value, &mut written);
            sorted.sort_all_objects();
            prop_assert_eq!(written, sorted.to_string().into_bytes());
        }
    }
}

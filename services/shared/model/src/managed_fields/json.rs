//! fieldsV1: a [`FieldSet`] as JSON, with Kubernetes' order and spelling.

use std::{borrow::Cow, fmt};

use serde::de::{Deserialize, DeserializeSeed, Deserializer, Error as _, IgnoredAny, MapAccess, Visitor};

use super::{
    element::{PathElement, push_escaped},
    set::{FieldSet, Node},
};

/// The name of an object's own path in its own object.
const SELF: &str = ".";

impl<'a> FieldSet<'a> {
    /// Reads fieldsV1. Elements of an unknown kind are skipped.
    ///
    /// # Errors
    /// If it is no JSON object of objects.
    pub fn from_json(json: &'a [u8]) -> Result<Self, serde_json::Error> {
        // Saves a UTF-8 check for each name.
        let object: Object<'a> = match std::str::from_utf8(json) {
            Ok(text) => serde_json::from_str(text)?,
            Err(_) => serde_json::from_slice(json)?,
        };
        Ok(object.fields)
    }

    pub fn to_json(&self) -> Vec<u8> {
        let (mut out, mut text) = (String::with_capacity(512), String::with_capacity(64));
        write(self, false, &mut text, &mut out);
        out.into_bytes()
    }
}

/// Whether fieldsV1 has at least one top-level field, and all of them are `is_wanted`. This does not parse or validate what is below
/// them, and returns false for any spelling that [`FieldSet::to_json`] does not use for plain names.
pub(super) fn has_only_top_fields(json: &[u8], is_wanted: impl Fn(&str) -> bool) -> bool {
    let Ok(text) = std::str::from_utf8(json) else { return false };
    let (mut depth, mut has_field, mut bytes) = (0i64, false, text.bytes().enumerate());
    while let Some((start, byte)) = bytes.next() {
        match byte {
            b'{' => depth += 1,
            b'}' => depth -= 1,
            b':' | b',' => {}
            b'"' => {
                let end = loop {
                    match bytes.next() {
                        Some((end, b'"')) => break end,
                        Some((_, b'\\')) if depth > 1 => _ = bytes.next(),
                        Some((_, b'\\')) | None => return false,
                        Some(_) => {}
                    }
                };
                if depth <= 1 && !text[start + 1..end].strip_prefix("f:").is_some_and(&is_wanted) {
                    return false;
                }
                has_field = true;
            }
            _ => return false,
        }
    }
    has_field && depth == 0
}

fn write(set: &FieldSet<'_>, is_member: bool, text: &mut String, out: &mut String) {
    out.push('{');
    if is_member && !set.is_empty() {
        out.push_str("\".\":{}");
    }
    for node in set.nodes() {
        if !out.ends_with('{') {
            out.push(',');
        }
        text.clear();
        node.element.write(text);
        out.push('"');
        if text.bytes().all(|byte| (b' '..0x80).contains(&byte) && !matches!(byte, b'"' | b'\\')) {
            out.push_str(text);
        } else {
            text.chars().for_each(|c| push_escaped(c, out));
        }
        out.push_str("\":");
        write(&node.children, node.is_member, text, out);
    }
    out.push('}');
}

/// The JSON object of one path.
struct Object<'a> {
    /// Has the field `.`.
    is_member: bool,
    fields: FieldSet<'a>,
}

impl<'de> Deserialize<'de> for Object<'de> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_map(ObjectVisitor)
    }
}

struct ObjectVisitor;

impl<'de> Visitor<'de> for ObjectVisitor {
    type Value = Object<'de>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an object of fields")
    }

    fn visit_map<M: MapAccess<'de>>(self, mut map: M) -> Result<Self::Value, M::Error> {
        let (mut is_member, mut nodes) = (false, Vec::new());
        while let Some(name) = map.next_key_seed(Name)? {
            if name == SELF {
                map.next_value::<IgnoredAny>()?;
                is_member = true;
                continue;
            }
            let element = PathElement::parse(name).map_err(M::Error::custom)?;
            let inner: Object<'de> = map.next_value()?;
            if let Some(element) = element {
                let is_member = inner.is_member || inner.fields.is_empty();
                nodes.push(Node { element, is_member, children: inner.fields });
            }
        }
        Ok(Object { is_member, fields: FieldSet::of_nodes(nodes) })
    }
}

/// A field's name, borrowed unless it has escapes.
struct Name;

impl<'de> DeserializeSeed<'de> for Name {
    type Value = Cow<'de, str>;

    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<Self::Value, D::Error> {
        deserializer.deserialize_str(self)
    }
}

impl<'de> Visitor<'de> for Name {
    type Value = Cow<'de, str>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("the name of a field")
    }

    fn visit_borrowed_str<E>(self, name: &'de str) -> Result<Self::Value, E> {
        Ok(Cow::Borrowed(name))
    }

    fn visit_str<E>(self, name: &str) -> Result<Self::Value, E> {
        Ok(Cow::Owned(name.to_owned()))
    }
}

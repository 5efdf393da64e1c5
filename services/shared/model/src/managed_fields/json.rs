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
        serde_json::from_slice::<Object<'a>>(json).map(|object| object.fields)
    }

    pub fn to_json(&self) -> Vec<u8> {
        let (mut out, mut text) = (String::with_capacity(512), String::new());
        write(self, false, &mut text, &mut out);
        out.into_bytes()
    }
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

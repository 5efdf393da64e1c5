//! What an encoded object would take once it is decoded, found without decoding it.
//!
//! An empty element of a list is two bytes of protobuf, and up to some kilobytes as a struct: the size of a request alone does
//! not bound its memory.

use std::{collections::HashMap, sync::LazyLock};

use proto::{
    codec::{Cardinality, DEPTH_MAX, Field, FieldType, MessageId, schema},
    schema::Form,
    wire::{Fields, Value},
};

/// A string, a list or a map within a struct.
const FIELD_BYTES: usize = 24;
/// An element or a field in a tree of `serde_json::Value`.
const VALUE_BYTES: usize = 112;
/// The first allocation of a list or an object in such a tree.
const CONTAINER_BYTES: usize = 400;
/// The field of `CustomObject` with all but the metadata, as JSON.
const CUSTOM_JSON: u32 = 2;
/// Its JSON mirrors the object's.
const MANAGED_FIELDS: &str = "k8s.api.meta.v1.FieldsV1";

/// The size of the struct of each message that objects have.
static STRUCT_BYTES: LazyLock<HashMap<MessageId, usize>> = LazyLock::new(|| {
    let mut sizes = HashMap::new();
    let mut left: Vec<MessageId> = proto::ARMS.iter().filter_map(|arm| schema().message(arm.1)).collect();
    while let Some(id) = left.pop() {
        struct_bytes(id, &mut sizes, &mut left);
    }
    sizes
});

/// What a decoded object takes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Footprint {
    /// Memory, roughly. Embedded JSON counts as its text.
    pub bytes: usize,
    /// Levels of the deepest JSON that is embedded in it, other than managedFields.
    pub json_depth: usize,
}

impl Footprint {
    /// What is malformed or too deep is left out: the decoder refuses it.
    pub fn of(message: MessageId, raw: &[u8]) -> Self {
        let mut footprint = Self { bytes: raw.len(), json_depth: 0 };
        footprint.add(message, raw, 0);
        footprint
    }

    fn add(&mut self, id: MessageId, raw: &[u8], depth: usize) {
        let message = &schema()[id];
        self.bytes += STRUCT_BYTES.get(&id).copied().unwrap_or(FIELD_BYTES * message.fields.len());
        let mut fields = Fields::new(raw);
        while let Ok(Some((number, value))) = fields.next() {
            let (Some(field), Value::Bytes(bytes)) = (message.field(number), value) else { continue };
            let is_raw_json = message.form == Form::RawJson && message.full_name != MANAGED_FIELDS;
            if is_raw_json || (id == schema().custom_object() && number == CUSTOM_JSON) {
                self.json_depth = self.json_depth.max(json_depth(bytes));
            } else if depth < 2 * DEPTH_MAX {
                self.add_field(field, bytes, depth + 1);
            }
        }
    }

    fn add_field(&mut self, field: &Field, bytes: &[u8], depth: usize) {
        match (field.cardinality, field.field_type) {
            (Cardinality::Map, FieldType::Message(id)) => self.add(id, entry_value(bytes), depth),
            (_, FieldType::Message(id)) => self.add(id, bytes, depth),
            (Cardinality::Map, FieldType::Scalar(_)) => self.bytes += 2 * FIELD_BYTES,
            (Cardinality::List, FieldType::Scalar(_)) => self.bytes += FIELD_BYTES,
            (Cardinality::Single | Cardinality::Optional, FieldType::Scalar(_)) => {}
        }
    }
}

/// The memory of JSON text as a `serde_json::Value`, roughly. The text need not be valid.
pub fn json_tree_bytes(json: &[u8]) -> usize {
    let (mut total, mut is_text) = (json.len(), false);
    let mut bytes = json.iter();
    while let Some(byte) = bytes.next() {
        match byte {
            b'\\' => _ = bytes.next(),
            b'"' => is_text = !is_text,
            b',' if !is_text => total += VALUE_BYTES,
            b'{' | b'[' if !is_text && !matches!(bytes.as_slice(), [b'}' | b']', ..]) => total += CONTAINER_BYTES,
            _ => {}
        }
    }
    total
}

/// The memory of an encoded message as a `serde_json::Value`, roughly, including its embedded JSON.
pub fn tree_bytes(message: MessageId, raw: &[u8]) -> usize {
    tree_bytes_within(message, raw, 2 * DEPTH_MAX)
}

fn tree_bytes_within(id: MessageId, raw: &[u8], levels: usize) -> usize {
    let (message, mut fields, mut total) = (&schema()[id], Fields::new(raw), 0);
    while let Ok(Some((number, value))) = fields.next() {
        total += VALUE_BYTES;
        let (Some(field), Value::Bytes(bytes)) = (message.field(number), value) else { continue };
        let is_json = message.form == Form::RawJson || (id == schema().custom_object() && number == CUSTOM_JSON);
        total += match (field.cardinality, field.field_type) {
            _ if is_json => json_tree_bytes(bytes),
            (Cardinality::Map, FieldType::Message(id)) if levels > 0 => {
                tree_bytes_within(id, entry_value(bytes), levels - 1)
            }
            (_, FieldType::Message(id)) if levels > 0 => tree_bytes_within(id, bytes, levels - 1),
            _ => bytes.len(),
        };
    }
    total.max(CONTAINER_BYTES)
}

/// A struct holds those of its single fields. The messages of its lists and maps are added to `left`.
fn struct_bytes(id: MessageId, sizes: &mut HashMap<MessageId, usize>, left: &mut Vec<MessageId>) -> usize {
    if let Some(known) = sizes.get(&id) {
        return *known;
    }
    // Within itself, a message is a pointer.
    sizes.insert(id, size_of::<usize>());
    let mut bytes = 0;
    for field in &schema()[id].fields {
        bytes += match (field.cardinality, field.field_type) {
            (Cardinality::Single | Cardinality::Optional, FieldType::Message(inner)) => {
                struct_bytes(inner, sizes, left)
            }
            (_, FieldType::Message(element)) => {
                left.push(element);
                FIELD_BYTES
            }
            (_, FieldType::Scalar(_)) => FIELD_BYTES,
        };
    }
    sizes.insert(id, bytes);
    bytes
}

/// The message in an entry of a map.
fn entry_value(entry: &[u8]) -> &[u8] {
    let (mut fields, mut found) = (Fields::new(entry), &entry[..0]);
    while let Ok(Some(field)) = fields.next() {
        if let (2, Value::Bytes(value)) = field {
            found = value;
        }
    }
    found
}

fn json_depth(json: &[u8]) -> usize {
    let (mut depth, mut deepest, mut is_text) = (0_usize, 0, false);
    let mut bytes = json.iter();
    while let Some(byte) = bytes.next() {
        match byte {
            b'\\' => _ = bytes.next(),
            b'"' => is_text = !is_text,
            b'{' | b'[' if !is_text => {
                depth += 1;
                deepest = deepest.max(depth);
            }
            b'}' | b']' if !is_text => depth = depth.saturating_sub(1),
            _ => {}
        }
    }
    deepest
}

#[cfg(test)]
mod tests {
    use proto::{codec::value_to_proto, k8s::core::v1::Volume};
    use serde_json::json;

    use super::*;

    fn footprint(message: MessageId, object: &serde_json::Value) -> Footprint {
        Footprint::of(message, &value_to_proto(message, object).unwrap().bytes)
    }

    #[test]
    fn empty_elements_count_about_as_much_as_their_structs() {
        let pod = json!({"spec": {"volumes": vec![json!({}); 1000]}});
        let (found, real) = (footprint(schema().kind("v1", "Pod").unwrap(), &pod).bytes, 1000 * size_of::<Volume>());
        assert!(real * 3 / 4 < found && found < real * 2, "{found} for {real}");
    }

    #[test]
    fn embedded_json_has_a_depth_but_text_and_managed_fields_have_none() {
        let owners = json!([{"fieldsV1": {"f:a": {"f:b": {"f:c": {"f:d": {}}}}}}]);
        let object = json!({"metadata": {"managedFields": owners}, "spec": {"list": ["\"[[[[", "\\"]}});
        assert_eq!(footprint(schema().custom_object(), &object).json_depth, 3);
        let revision = schema().kind("apps/v1", "ControllerRevision").unwrap();
        assert_eq!(footprint(revision, &json!({"data": {"a": {}}})).json_depth, 2);
    }
}

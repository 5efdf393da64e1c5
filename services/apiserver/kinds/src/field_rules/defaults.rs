//! Defaults of single fields.

use std::sync::LazyLock;

use prost::encoding::{WireType, encode_key, encode_varint};
use proto::{
    codec::{Cardinality, Field, FieldType, Scalar},
    wire::Value,
};

use super::tree::{Branch, Tree, fields, map_entry, put_bytes};
use crate::AnyObject;

static TREE: LazyLock<Tree> = LazyLock::new(|| Tree::new(|rules| rules.default.is_some()));

/// The encoded object with the defaults of its absent fields; `None` if it lacks none.
pub(crate) fn with_defaults(message: &str, object: &dyn AnyObject) -> Option<Vec<u8>> {
    filled(TREE.root(message)?, &object.encode())
}

fn filled(branches: &[Branch], message: &[u8]) -> Option<Vec<u8>> {
    let (mut out, mut is_changed) = (Vec::with_capacity(message.len()), false);
    let mut is_present = vec![false; branches.len()];
    for field in fields(message) {
        let index = branches.iter().position(|branch| branch.field.number == field.number);
        let changed = index.and_then(|index| {
            is_present[index] = true;
            let (Value::Bytes(value), Some(inner)) = (field.value, TREE.below(&branches[index])) else { return None };
            if branches[index].field.cardinality == Cardinality::Map {
                filled_entry(inner, value)
            } else {
                filled(inner, value)
            }
        });
        is_changed |= changed.is_some();
        match changed {
            Some(value) => put_bytes(field.number, &value, &mut out),
            None => out.extend_from_slice(field.bytes),
        }
    }
    let length = out.len();
    for (branch, _) in branches.iter().zip(is_present).filter(|(_, is_present)| !is_present) {
        if let Some(default) = branch.rules.as_ref().and_then(|rules| rules.default.as_deref()) {
            put_default(branch.field, default, &mut out);
        } else if branch.is_struct_value()
            && let Some(value) = TREE.below(branch).and_then(|inner| filled(inner, b""))
        {
            put_bytes(branch.field.number, &value, &mut out);
        }
    }
    (is_changed || out.len() > length).then_some(out)
}

/// An entry of a map of messages.
fn filled_entry(branches: &[Branch], entry: &[u8]) -> Option<Vec<u8>> {
    let (key, Value::Bytes(value)) = map_entry(entry) else { return None };
    let (value, mut out) = (filled(branches, value)?, Vec::new());
    put_bytes(1, key.as_bytes(), &mut out);
    put_bytes(2, &value, &mut out);
    Some(out)
}

fn put_default(field: &Field, default: &str, out: &mut Vec<u8>) {
    let number = match field.field_type {
        FieldType::Scalar(Scalar::Bool) => i64::from(default == "true"),
        FieldType::Scalar(Scalar::Int32 | Scalar::Int64) => {
            default.parse().expect("a test holds each default against the type of its field")
        }
        _ => return put_bytes(field.number, default.as_bytes(), out),
    };
    encode_key(field.number, WireType::Varint, out);
    encode_varint(number as u64, out);
}

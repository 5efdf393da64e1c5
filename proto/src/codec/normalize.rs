//! Canonical protobuf in one pass, for what ordinary encoders write: fields and map keys in order, each once.
//!
//! The round trip through JSON defines the canonical form and all errors. Every function here returns `None` for input that it
//! leaves to that round trip.

use std::{io::Write, str::from_utf8};

use super::{
    decode::{is_zero_value, put_integer, put_text},
    json::Reader,
    lookup::{content, no_time, timestamp, varint},
    schema::{Cardinality, Field, FieldType, Message, MessageId, Scalar, schema},
};
use crate::{
    quantity,
    schema::Form,
    time,
    wire::{self, Fields, Value},
};

/// Nested messages. Each is at most two levels of JSON, so the codec's limit is never reached.
const DEPTH_MAX: usize = 20;

pub(super) fn normalized(id: MessageId, bytes: &[u8]) -> Option<Vec<u8>> {
    let root = &schema()[id];
    if id == schema().custom_object() || root.form != Form::Plain {
        return None;
    }
    let mut out = Vec::with_capacity(bytes.len());
    fields(root, bytes, 1, &mut out)?;
    Some(out)
}

fn fields(parent: &Message, bytes: &[u8], depth: usize, out: &mut Vec<u8>) -> Option<()> {
    let (mut rest, mut last_number, mut last_key) = (Fields::new(bytes), 0, "");
    while let Some((number, value)) = rest.next().ok()? {
        let Some(field) = parent.field(number) else { continue };
        let is_repeated = number == last_number;
        if number < last_number {
            return None;
        }
        last_number = number;
        match (field.cardinality, field.field_type, value) {
            (Cardinality::Single | Cardinality::Optional, ..) if is_repeated => return None,
            (Cardinality::Map, _, Value::Bytes(entry)) => {
                let key = map_entry(field, entry, depth, out)?;
                if is_repeated && key <= last_key {
                    return None;
                }
                last_key = key;
            }
            (Cardinality::Map, ..) => return None,
            (cardinality, FieldType::Scalar(kind), _) => {
                scalar(kind, number, value, cardinality != Cardinality::Single, out)?;
            }
            (cardinality, FieldType::Message(id), Value::Bytes(bytes)) => {
                let (inner, from) = (&schema()[id], out.len());
                let is_present = message(inner, bytes, depth, out)?;
                let is_zero = field.is_struct_value() && is_zero_value(inner, &out[from..]);
                if cardinality == Cardinality::List || (is_present && !is_zero) {
                    wire::wrap(number, from, out);
                } else {
                    out.truncate(from);
                }
            }
            _ => return None,
        }
    }
    Some(())
}

/// Writes a map entry and returns its key.
fn map_entry<'a>(field: &Field, entry: &'a [u8], depth: usize, out: &mut Vec<u8>) -> Option<&'a str> {
    let (key, from) = (text(entry, 1)?, out.len());
    let value = content(entry, 2).ok()?;
    put_text(1, key, out);
    match field.field_type {
        FieldType::Scalar(kind) => scalar(kind, 2, Value::Bytes(value), false, out)?,
        FieldType::Message(id) => {
            let from = out.len();
            if message(&schema()[id], value, depth, out)? && out.len() > from {
                wire::wrap(2, from, out);
            }
        }
    }
    wire::wrap(field.number, from, out);
    Some(key)
}

fn scalar(kind: Scalar, number: u32, value: Value<'_>, keep_zero: bool, out: &mut Vec<u8>) -> Option<()> {
    match (kind, value) {
        (Scalar::String, Value::Bytes(bytes)) if from_utf8(bytes).is_err() => return None,
        (Scalar::Int32, Value::Varint(value)) if i32::try_from(value.cast_signed()).is_err() => return None,
        (Scalar::Bool, Value::Varint(2..)) => return None,
        (Scalar::String | Scalar::Bytes, Value::Bytes(bytes)) => {
            if keep_zero || !bytes.is_empty() {
                wire::put_bytes(number, bytes, out);
            }
        }
        (Scalar::Bool | Scalar::Int32 | Scalar::Int64, Value::Varint(value)) => {
            if keep_zero || value != 0 {
                wire::put_tag(number, 0, out);
                wire::put_varint(value, out);
            }
        }
        _ => return None,
    }
    Some(())
}

/// Writes the content of a message. Returns false if its JSON is `null`.
fn message(inner: &Message, bytes: &[u8], depth: usize, out: &mut Vec<u8>) -> Option<bool> {
    let from = out.len();
    match inner.form {
        Form::Plain if depth < DEPTH_MAX => fields(inner, bytes, depth + 1, out)?,
        Form::Time | Form::MicroTime => {
            if no_time(bytes).ok()? {
                return Some(false);
            }
            let (seconds, nanos) = timestamp(bytes).ok()?;
            if !(1..=time::LAST_SECONDS).contains(&seconds) || !(0..1_000_000_000).contains(&nanos) {
                return None;
            }
            put_integer(1, seconds, out);
            if inner.form == Form::MicroTime {
                put_integer(2, i64::from(nanos / 1000 * 1000), out);
            }
        }
        Form::Quantity => {
            write!(out, "{}", quantity::parse(text(bytes, 1)?).ok()?).ok()?;
            wire::wrap(1, from, out);
        }
        Form::IntOrString if varint(bytes, 1).ok()? == 0 => {
            scalar(Scalar::Int32, 2, Value::Varint(varint(bytes, 2).ok()?), false, out)?;
        }
        Form::IntOrString => {
            put_integer(1, 1, out);
            put_text(3, text(bytes, 3)?, out);
        }
        Form::RawJson => {
            let json = content(bytes, 1).ok().filter(|json| json.starts_with(b"{"))?;
            let mut reader = Reader::new(json).ok()?.at_depth(2 * depth);
            reader.copy(out).ok()?;
            reader.end().ok()?;
            wire::wrap(1, from, out);
        }
        _ => return None,
    }
    Some(true)
}

fn text(message: &[u8], number: u32) -> Option<&str> {
    from_utf8(content(message, number).ok()?).ok()
}

//! Compares two encoded objects by the schema's tables, without decoding them or going through JSON.
//!
//! A field is present if JSON has it: Go writes required fields and struct values even when they are empty. Input is
//! canonical protobuf, as the API server stores it: each field once, equal values in equal bytes.

use std::borrow::Cow;

use proto::{
    codec::{self, Cardinality, Field, FieldType, Message, MessageId, schema},
    schema::Form,
    wire::{Fields, Malformed, Value},
};
use smallvec::SmallVec;

use super::{
    changes::{Change, Changes, Compared, Elements, State},
    element::{PathElement, Scalar},
    values,
};
use crate::schema::{ListKind, Protobuf, Schema, Shape};

/// Why an encoded object cannot be compared.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    #[error(transparent)]
    Protobuf(#[from] Malformed),
    #[error("{0}")]
    Json(#[from] codec::Error),
}

/// What differs between two encoded objects of one message.
///
/// # Errors
/// If the bytes are not the message.
pub fn changes<'a>(message: MessageId, old: &'a [u8], new: &'a [u8]) -> Result<Changes<'a>, Error> {
    let mut changes = Changes::default();
    compare_fields(&schema()[message], Some(old), Some(new), &mut changes)?;
    Ok(changes)
}

/// The fields of one encoded message, ordered by number.
struct Present<'a> {
    exists: bool,
    values: SmallVec<[(u32, Value<'a>); 16]>,
}

impl<'a> Present<'a> {
    fn read(message: Option<&'a [u8]>) -> Result<Self, Malformed> {
        let mut values: SmallVec<[(u32, Value<'a>); 16]> = SmallVec::new();
        let mut fields = Fields::new(message.unwrap_or_default());
        while let Some(field) = fields.next()? {
            values.push(field);
        }
        if !values.is_sorted_by_key(|(number, _)| *number) {
            values.sort_by_key(|(number, _)| *number);
        }
        Ok(Self { exists: message.is_some(), values })
    }

    fn of(&self, field: &Field) -> &[(u32, Value<'a>)] {
        let from = self.values.partition_point(|(number, _)| *number < field.number);
        let count = self.values[from..].iter().take_while(|(number, _)| *number == field.number).count();
        &self.values[from..from + count]
    }

    /// Whether JSON has the field.
    fn has(&self, field: &Field, values: &[(u32, Value<'a>)]) -> bool {
        let is_set = match (values, field.field_type) {
            ([], _) => false,
            ([(_, Value::Bytes(b""))], FieldType::Message(id)) => {
                !matches!(schema()[id].form, Form::Time | Form::MicroTime)
            }
            _ => true,
        };
        is_set || (self.exists && (field.schema.required || field.schema.object))
    }
}

/// The last value, which is the one that counts; empty for an unset struct value.
fn message_of<'a>(values: &[(u32, Value<'a>)]) -> &'a [u8] {
    match values.last() {
        Some((_, Value::Bytes(bytes))) => bytes,
        _ => b"",
    }
}

fn compare_fields<'a>(
    message: &'static Message,
    old: Option<&'a [u8]>,
    new: Option<&'a [u8]>,
    changes: &mut Changes<'a>,
) -> Result<(), Error> {
    let (old, new) = (Present::read(old)?, Present::read(new)?);
    for field in &message.fields {
        let (before, after) = (old.of(field), new.of(field));
        if before == after && old.exists == new.exists {
            continue;
        }
        if let (true, FieldType::Message(inner)) = (field.schema.inlined, field.field_type) {
            let inner_of =
                |present: &Present<'a>, values: &[(u32, Value<'a>)]| present.exists.then(|| message_of(values));
            compare_fields(&schema()[inner], inner_of(&old, before), inner_of(&new, after), changes)?;
            continue;
        }
        let (was_present, is_present) = (old.has(field, before), new.has(field, after));
        if was_present || is_present {
            let (before, after) = (was_present.then_some(before), is_present.then_some(after));
            let (within, own) = compare_field(field, before, after)?;
            changes.add(PathElement::field(field.json_name), own, within);
        }
    }
    Ok(())
}

/// Values of one field; `None` where JSON lacks it.
type FieldValues<'v, 'a> = Option<&'v [(u32, Value<'a>)]>;

fn compare_field<'a>(
    field: &'static Field,
    old: FieldValues<'_, 'a>,
    new: FieldValues<'_, 'a>,
) -> Result<Compared<'a>, Error> {
    let own = Change::of_presence(old.is_some(), new.is_some());
    let states = [(State::Before, old.unwrap_or_default()), (State::After, new.unwrap_or_default())];
    let schema = Protobuf::Field(field);
    let within = match (field.cardinality, schema.shape()) {
        (Cardinality::List, Shape::List { kind: ListKind::Atomic, .. })
        | (_, Shape::Object { is_atomic: true, .. }) => {
            return Ok((Changes::default(), own.or((old != new).then_some(Change::Modified))));
        }
        (Cardinality::List, Shape::List { element, kind }) => {
            let mut elements = Elements::new();
            for (state, values) in states {
                for &(_, value) in values {
                    elements.push(list_element(element, kind, field, value)?, state, value);
                }
            }
            elements.changes(|old, new| compare_value(Protobuf::Element(field), field.field_type, old, new))?
        }
        (Cardinality::Map, _) => {
            let mut elements = Elements::new();
            for (state, values) in states {
                for &(_, entry) in values {
                    let (key, value) = map_entry(field, entry)?;
                    elements.push(PathElement::Field(key), state, value);
                }
            }
            elements.changes(|old, new| compare_value(Protobuf::Element(field), field.field_type, old, new))?
        }
        _ => {
            // An unset struct value is an empty message.
            let value = |state: FieldValues<'_, 'a>| {
                state.map(|values| values.last().map_or(Value::Bytes(b""), |(_, value)| *value))
            };
            return compare_value(schema, field.field_type, value(old), value(new));
        }
    };
    Ok((within, own))
}

/// Compares a single value, a list's element or a map's value.
fn compare_value<'a>(
    schema: Protobuf,
    field_type: FieldType,
    old: Option<Value<'a>>,
    new: Option<Value<'a>>,
) -> Result<Compared<'a>, Error> {
    let own = Change::of_presence(old.is_some(), new.is_some());
    if old == new {
        return Ok((Changes::default(), None));
    }
    let bytes = |value: Option<Value<'a>>| match value {
        Some(Value::Bytes(bytes)) => Some(bytes),
        _ => None,
    };
    if let FieldType::Message(id) = field_type {
        match schema.shape() {
            Shape::Object { is_atomic: false, .. } => {
                let mut within = Changes::default();
                compare_fields(&codec::schema()[id], bytes(old), bytes(new), &mut within)?;
                return Ok((within, own));
            }
            Shape::Any => {
                let json = |value| bytes(value).map(|raw| codec::proto_to_value(id, raw, None)).transpose();
                let (old, new) = (json(old)?, json(new)?);
                let (within, own) = values::compare(schema, old.as_ref(), new.as_ref());
                return Ok((within.into_owned(), own));
            }
            _ => {}
        }
    }
    Ok((Changes::default(), own.or(Some(Change::Modified))))
}

fn list_element<'a>(
    element: Protobuf,
    kind: ListKind<'static>,
    field: &'static Field,
    value: Value<'a>,
) -> Result<PathElement<'a>, Malformed> {
    let (ListKind::Map(keys), FieldType::Message(message), Value::Bytes(bytes)) = (kind, field.field_type, value)
    else {
        return Ok(PathElement::Value(scalar(field.field_type, value)));
    };
    let mut found = Vec::with_capacity(keys.len());
    for key in keys {
        let value = match key_field(&schema()[message], bytes, key)? {
            Some(value) => Some(value),
            None => element.field(key).and_then(Schema::key_default).and_then(Scalar::of_value),
        };
        found.extend(value.map(|value| (Cow::Borrowed(key.as_str()), value)));
    }
    Ok(PathElement::key(found))
}

/// The value of a scalar field; `None` if it is not set.
fn key_field<'a>(message: &'static Message, bytes: &'a [u8], name: &str) -> Result<Option<Scalar<'a>>, Malformed> {
    for field in &message.fields {
        let is_inlined = field.schema.inlined;
        if !is_inlined && field.json_name != name {
            continue;
        }
        let (mut found, mut fields) = (None, Fields::new(bytes));
        while let Some((number, value)) = fields.next()? {
            if number == field.number {
                found = Some(value);
            }
        }
        match (found, field.field_type) {
            (Some(Value::Bytes(inner)), FieldType::Message(id)) if is_inlined => {
                if let Some(value) = key_field(&schema()[id], inner, name)? {
                    return Ok(Some(value));
                }
            }
            _ if is_inlined => {}
            (found, field_type) => return Ok(found.map(|value| scalar(field_type, value))),
        }
    }
    Ok(None)
}

fn scalar(field_type: FieldType, value: Value<'_>) -> Scalar<'_> {
    match value {
        Value::Bytes(bytes) => Scalar::String(String::from_utf8_lossy(bytes)),
        Value::Varint(number) if field_type == FieldType::Scalar(codec::Scalar::Bool) => Scalar::Boolean(number != 0),
        // Negative numbers of 32 bits are extended to 64 on the wire.
        Value::Varint(number) => Scalar::Integer(number as i64),
        Value::Fixed64(bits) => Scalar::Decimal(f64::from_bits(bits).to_string().into()),
        Value::Fixed32(bits) => Scalar::Integer(i64::from(bits)),
    }
}

/// The key and the value of a map's entry. The value may be left out if it is empty.
fn map_entry<'a>(field: &Field, entry: Value<'a>) -> Result<(Cow<'a, str>, Value<'a>), Malformed> {
    let is_number = matches!(
        field.field_type,
        FieldType::Scalar(codec::Scalar::Bool | codec::Scalar::Int32 | codec::Scalar::Int64)
    );
    let (mut key, mut value) = (&b""[..], if is_number { Value::Varint(0) } else { Value::Bytes(b"") });
    if let Value::Bytes(bytes) = entry {
        let mut fields = Fields::new(bytes);
        while let Some(found) = fields.next()? {
            match found {
                (1, Value::Bytes(bytes)) => key = bytes,
                (2, found) => value = found,
                _ => {}
            }
        }
    }
    Ok((String::from_utf8_lossy(key), value))
}

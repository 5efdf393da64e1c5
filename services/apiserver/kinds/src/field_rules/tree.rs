//! For each message, the fields that have a rule of some sort or lead to one. Walks over objects skip all others.

use std::{collections::HashMap, fmt};

use prost::encoding::{WireType, encode_key, encode_varint};
use proto::{
    codec::{Cardinality, Field, FieldType, MessageId, schema},
    schema::FieldRules,
    wire::{Fields, Value},
};

/// The messages in or below which a field has a rule.
pub(super) struct Tree {
    messages: Vec<Vec<Branch>>,
    by_name: HashMap<&'static str, usize>,
}

/// A field that has a rule, or whose message has one somewhere.
pub(super) struct Branch {
    pub field: &'static Field,
    pub rules: Option<Box<FieldRules>>,
    inner: Option<usize>,
}

impl Tree {
    /// The tree of the rules that `is_wanted` selects.
    pub fn new(is_wanted: fn(&FieldRules) -> bool) -> Self {
        let rules = |field: &Field| field.rules().filter(is_wanted).map(Box::new);
        let inner = |field: &Field, known: &HashMap<MessageId, usize>| match field.field_type {
            FieldType::Message(message) => known.get(&message).copied(),
            FieldType::Scalar(_) => None,
        };
        let mut ids: Vec<MessageId> = (schema().messages())
            .filter_map(|(id, message)| message.fields.iter().any(|field| rules(field).is_some()).then_some(id))
            .collect();
        let mut by_id = HashMap::new();
        while by_id.len() < ids.len() {
            by_id = ids.iter().copied().zip(0..).collect();
            let new = schema().messages().filter(|(id, _)| !by_id.contains_key(id));
            let parents = new.filter(|(_, message)| message.fields.iter().any(|field| inner(field, &by_id).is_some()));
            ids.extend(parents.map(|(id, _)| id));
        }
        let branches = |id: &MessageId| {
            let all = schema()[*id].fields.iter();
            let all = all.map(|field| Branch { field, rules: rules(field), inner: inner(field, &by_id) });
            all.filter(|branch| branch.rules.is_some() || branch.inner.is_some()).collect()
        };
        let messages = ids.iter().map(branches).collect();
        let by_name = by_id.into_iter().map(|(id, index)| (schema()[id].full_name, index)).collect();
        Self { messages, by_name }
    }

    /// The branches of a message, by its full name; `None` if it has no rule anywhere.
    pub fn root(&self, message: &str) -> Option<&[Branch]> {
        self.by_name.get(message).map(|index| self.messages[*index].as_slice())
    }

    /// The branches of a field's message.
    pub fn below(&self, branch: &Branch) -> Option<&[Branch]> {
        branch.inner.map(|index| self.messages[index].as_slice())
    }
}

impl Branch {
    /// A struct value in Go: where it is absent, it is there and empty.
    pub fn is_struct_value(&self) -> bool {
        self.field.cardinality == Cardinality::Single && (self.field.schema.object || self.field.schema.inlined)
    }
}

/// One field of an encoded message.
pub(super) struct Encoded<'a> {
    pub number: u32,
    pub value: Value<'a>,
    /// With its tag.
    pub bytes: &'a [u8],
}

/// The fields of a message that prost has encoded.
pub(super) fn fields(raw: &[u8]) -> impl Iterator<Item = Encoded<'_>> {
    let mut rest = Fields::new(raw);
    std::iter::from_fn(move || {
        let start = rest.offset();
        let (number, value) = rest.next().ok()??;
        Some(Encoded { number, value, bytes: &raw[start..rest.offset()] })
    })
}

/// Appends a string or a message.
pub(super) fn put_bytes(number: u32, value: &[u8], out: &mut Vec<u8>) {
    encode_key(number, WireType::LengthDelimited, out);
    encode_varint(value.len() as u64, out);
    out.extend_from_slice(value);
}

/// Key and value of a map's entry.
pub(super) fn map_entry(entry: &[u8]) -> (&str, Value<'_>) {
    let part = |number| fields(entry).find(|field| field.number == number).map(|field| field.value);
    (part(1).map(text).unwrap_or_default(), part(2).unwrap_or(Value::Bytes(b"")))
}

pub(super) fn text(value: Value<'_>) -> &str {
    match value {
        Value::Bytes(bytes) => std::str::from_utf8(bytes).unwrap_or_default(),
        _ => "",
    }
}

/// Where a value is in its object. It becomes text only for an error.
#[derive(Clone, Copy)]
pub(super) enum Path<'a> {
    Root,
    Field(&'a Path<'a>, &'static Field),
    Index(&'a Path<'a>, usize),
    Key(&'a Path<'a>, &'a str),
}

impl Path<'_> {
    fn is_root(&self) -> bool {
        match self {
            Self::Root => true,
            Self::Field(parent, field) => field.schema.inlined && parent.is_root(),
            Self::Index(..) | Self::Key(..) => false,
        }
    }
}

impl fmt::Display for Path<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Root => Ok(()),
            Self::Field(parent, field) if field.schema.inlined => parent.fmt(f),
            Self::Field(parent, field) if parent.is_root() => f.write_str(field.json_name),
            Self::Field(parent, field) => write!(f, "{parent}.{}", field.json_name),
            Self::Index(parent, index) => write!(f, "{parent}[{index}]"),
            Self::Key(parent, key) => write!(f, "{parent}[{key}]"),
        }
    }
}

//! The fields of an encoded object that a merge patch can change. Only these need converting to JSON and back.

use std::{
    borrow::Cow,
    collections::{BTreeMap, BTreeSet},
};

use proto::{
    codec::{Cardinality, Error, Field, MessageId, schema},
    wire::{self, Fields},
};
use serde_json::{Map, Value, value::RawValue};

use super::strategic::{DELETE_FROM_LIST, ELEMENT_ORDER, PATCH, RETAIN_KEYS};
use crate::schema::{Protobuf, Schema};

/// The field of `CustomObject` with everything except the metadata.
const CUSTOM_JSON: u32 = 2;

/// How much of a value a patch reads or changes.
#[derive(Debug)]
pub(super) enum Reach {
    Whole,
    /// A list of messages that the patch replaces without reading it.
    Replaced,
    /// These fields of a message, by number.
    Fields(BTreeMap<u32, Reach>),
    /// These keys of a JSON object.
    Keys(BTreeSet<String>),
}

/// A field's number, its whole encoding, and its content if it is length-delimited.
type Encoded<'a> = (u32, &'a [u8], &'a [u8]);

impl Reach {
    /// The result is valid for both merge patches and strategic merge patches.
    pub fn of(id: MessageId, patch: &Map<String, Value>) -> Self {
        let (declared, is_custom) = (&schema()[id].fields, id == schema().custom_object());
        let affects_all = |name: &String| name == PATCH || name == RETAIN_KEYS || (is_custom && name.starts_with('$'));
        if declared.iter().any(|field| field.schema.inlined) || patch.keys().any(affects_all) {
            return Self::Whole;
        }
        let mut fields = BTreeMap::new();
        for (key, value) in patch {
            let directed = key.strip_prefix(ELEMENT_ORDER).or_else(|| key.strip_prefix(DELETE_FROM_LIST));
            let name = directed.unwrap_or(key.as_str());
            let Some(field) = declared.iter().find(|field| field.json_name == name) else { continue };
            if directed.is_some() {
                fields.insert(field.number, Self::Whole);
            } else {
                fields.entry(field.number).or_insert_with(|| Self::of_field(field, value));
            }
        }
        if is_custom {
            fields.insert(CUSTOM_JSON, Self::Keys(patch.keys().cloned().collect()));
        }
        Self::Fields(fields)
    }

    fn of_field(field: &'static Field, patch: &Value) -> Self {
        let strategy = Protobuf::Field(field).patch_strategy();
        match (field.cardinality, Protobuf::Element(field).message(), patch) {
            (Cardinality::Single | Cardinality::Optional, Some(id), Value::Object(patch)) if !strategy.is_replacing => {
                Self::of(id, patch)
            }
            (Cardinality::List, Some(_), Value::Array(_)) if !strategy.is_merging => Self::Replaced,
            _ => Self::Whole,
        }
    }

    pub fn select(&self, stored: &[u8]) -> Result<Vec<u8>, Error> {
        let reached = match self {
            Self::Whole | Self::Replaced => return Ok(stored.to_vec()),
            Self::Keys(names) => {
                let mut selected = read_keys(stored)?;
                selected.retain(|name, _| names.contains(name));
                return write_keys(&selected);
            }
            Self::Fields(reached) => reached,
        };
        let (mut selected, mut previous) = (Vec::new(), 0);
        for (number, encoded, content) in read_fields(stored)? {
            match reached.get(&number) {
                Some(Self::Whole) => selected.extend_from_slice(encoded),
                // One empty element preserves the list's position in JSON, and thus the order of warnings.
                Some(Self::Replaced) if number != previous => wire::put_bytes(number, b"", &mut selected),
                Some(Self::Replaced) | None => {}
                Some(inner) => wire::put_bytes(number, &inner.select(content)?, &mut selected),
            }
            previous = number;
        }
        Ok(selected)
    }

    /// Takes the reached fields from `changed`, and all others from `stored`.
    pub fn splice(&self, stored: &[u8], changed: &[u8]) -> Result<Vec<u8>, Error> {
        let reached = match self {
            Self::Whole | Self::Replaced => return Ok(changed.to_vec()),
            Self::Keys(names) => {
                let mut spliced = read_keys(stored)?;
                spliced.retain(|name, _| !names.contains(name));
                spliced.extend(read_keys(changed)?);
                return write_keys(&spliced);
            }
            Self::Fields(reached) => reached,
        };
        let mut spliced = Vec::with_capacity(stored.len() + changed.len());
        let (stored, changed) = (read_fields(stored)?, read_fields(changed)?);
        let kept = stored.iter().filter(|(number, ..)| !reached.contains_key(number));
        let taken = changed.iter().filter(|(number, ..)| reached.get(number).is_some_and(Self::is_whole));
        let mut pieces: Vec<(u32, Cow<'_, [u8]>)> =
            kept.chain(taken).map(|&(number, encoded, _)| (number, Cow::Borrowed(encoded))).collect();
        for (&number, inner) in reached.iter().filter(|(_, inner)| !inner.is_whole()) {
            let (old, new) = (content_of(&stored, number), content_of(&changed, number));
            let mut content = inner.splice(old.unwrap_or_default(), new.unwrap_or_default())?;
            // The codec has decided whether an empty message is stored.
            if new.is_some() || !content.is_empty() {
                wire::wrap(number, 0, &mut content);
                pieces.push((number, Cow::Owned(content)));
            }
        }
        pieces.sort_by_key(|(number, _)| *number);
        pieces.iter().for_each(|(_, encoded)| spliced.extend_from_slice(encoded));
        Ok(spliced)
    }

    fn is_whole(&self) -> bool {
        matches!(self, Self::Whole | Self::Replaced)
    }
}

fn read_fields(message: &[u8]) -> Result<Vec<Encoded<'_>>, Error> {
    let (mut fields, mut found, mut start) = (Fields::new(message), Vec::with_capacity(32), 0);
    while let Some((number, value)) = fields.next()? {
        let content = if let wire::Value::Bytes(content) = value { content } else { &b""[..] };
        found.push((number, &message[start..fields.offset()], content));
        start = fields.offset();
    }
    Ok(found)
}

fn content_of<'a>(fields: &[Encoded<'a>], wanted: u32) -> Option<&'a [u8]> {
    fields.iter().find(|(number, ..)| *number == wanted).map(|&(.., content)| content)
}

fn read_keys(json: &[u8]) -> Result<BTreeMap<String, &RawValue>, Error> {
    if json.is_empty() { Ok(BTreeMap::new()) } else { serde_json::from_slice(json).map_err(unreadable) }
}

fn write_keys(object: &BTreeMap<String, &RawValue>) -> Result<Vec<u8>, Error> {
    if object.is_empty() { Ok(Vec::new()) } else { serde_json::to_vec(object).map_err(unreadable) }
}

fn unreadable(error: serde_json::Error) -> Error {
    Error::Protobuf { path: "json".to_owned(), reason: error.to_string() }
}

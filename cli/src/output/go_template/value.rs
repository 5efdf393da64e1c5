//! [`Value`]: what templates compute with, and how Go prints it.

use std::borrow::Cow;

use anyhow::bail;
use objects::json::go_float;
use serde_json::{Map, Value as Json};

/// A part of the object, or the result of a function.
#[derive(Clone, Debug)]
pub enum Value<'a> {
    /// What a key has that is not there. Its fields are missing too, while those of null are an error.
    Missing,
    Null,
    Bool(bool),
    Int(i64),
    Float(f64),
    Text(Cow<'a, [u8]>),
    List(&'a [Json]),
    Map(&'a Map<String, Json>),
}

type Entries<'a> = Box<dyn Iterator<Item = (Value<'a>, Value<'a>)> + 'a>;

impl<'a> Value<'a> {
    pub fn of(json: &'a Json) -> Self {
        match json {
            Json::Null => Self::Null,
            Json::Bool(value) => Self::Bool(*value),
            Json::Number(number) => number.as_i64().map_or(Self::Float(number.as_f64().unwrap_or_default()), Self::Int),
            Json::String(text) => Self::Text(text.as_bytes().into()),
            Json::Array(list) => Self::List(list),
            Json::Object(fields) => Self::Map(fields),
        }
    }

    pub fn is_nil(&self) -> bool {
        matches!(self, Self::Missing | Self::Null)
    }

    pub fn is_true(&self) -> bool {
        match self {
            Self::Missing | Self::Null => false,
            Self::Bool(value) => *value,
            Self::Int(number) => *number != 0,
            Self::Float(number) => *number != 0.0,
            _ => self.length() != Some(0),
        }
    }

    pub fn length(&self) -> Option<usize> {
        match self {
            Self::Text(text) => Some(text.len()),
            Self::List(list) => Some(list.len()),
            Self::Map(fields) => Some(fields.len()),
            _ => None,
        }
    }

    /// The bytes that a copy takes.
    pub fn cost(&self) -> usize {
        if let Self::Text(Cow::Owned(text)) = self { text.len() } else { 0 }
    }

    pub fn type_name(&self) -> &'static str {
        match self {
            Self::Missing | Self::Null => "<nil>",
            Self::Bool(_) => "bool",
            Self::Int(_) => "int64",
            Self::Float(_) => "float64",
            Self::Text(_) => "string",
            Self::List(_) => "[]interface {}",
            Self::Map(_) => "map[string]interface {}",
        }
    }

    /// What `range` visits: indexes or sorted keys, with their values.
    pub fn entries(&self) -> anyhow::Result<Entries<'a>> {
        Ok(match *self {
            Self::Missing | Self::Null => Box::new(std::iter::empty()),
            Self::Int(count) => Box::new((0..count).map(|at| (Self::Int(at), Self::Int(at)))),
            Self::List(list) => Box::new((0..).map(Self::Int).zip(list.iter().map(Self::of))),
            Self::Map(fields) => {
                let mut fields: Vec<_> = fields.iter().collect();
                fields.sort_by_key(|(name, _)| *name);
                Box::new(fields.into_iter().map(|(name, value)| (Self::Text(name.as_bytes().into()), Self::of(value))))
            }
            _ => bail!("range can't iterate over {}", String::from_utf8_lossy(&self.plain())),
        })
    }

    /// As an action prints it.
    pub fn printed(&self) -> Vec<u8> {
        if self.is_nil() { b"<no value>".to_vec() } else { self.plain() }
    }

    /// As `%v` prints it: `map[a:[1 2] b:<nil>]`.
    pub fn plain(&self) -> Vec<u8> {
        match self {
            Self::Missing | Self::Null => b"<nil>".to_vec(),
            Self::Bool(value) => value.to_string().into(),
            Self::Int(number) => number.to_string().into(),
            Self::Float(number) => go_float(*number).into(),
            Self::Text(text) => text.to_vec(),
            Self::List(_) | Self::Map(_) => self.joined(&mut |inner| inner.plain()),
        }
    }

    /// A list or a map, with a function that prints its keys and values.
    pub fn joined(&self, print: &mut dyn FnMut(&Value<'_>) -> Vec<u8>) -> Vec<u8> {
        let is_map = matches!(self, Self::Map(_));
        let entry = |(key, value)| if is_map { [print(&key), print(&value)].join(&b':') } else { print(&value) };
        let entries: Vec<Vec<u8>> = self.entries().into_iter().flatten().map(entry).collect();
        [if is_map { "map[" } else { "[" }.as_bytes(), &entries.join(&b' '), b"]"].concat()
    }
}

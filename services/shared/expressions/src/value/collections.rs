//! Lists and maps: of an object, which stays JSON, or new ones.

use std::{collections::BTreeMap, sync::Arc};

use objects::json;
use serde_json::{Map as Fields, Value as Json};

use super::{Key, Text, Value};
use crate::{
    meter::{Fault, Meter},
    shape::{ANY, ObjectShape, Shape, Unique},
};

/// A list: of an object, or a new one.
#[derive(Clone, Debug)]
pub struct List<'a> {
    pub(super) items: Items<'a>,
    pub(crate) unique: &'a Unique,
}

#[derive(Clone, Debug)]
pub(super) enum Items<'a> {
    Json(&'a [Json], &'a Shape),
    Values(Arc<Vec<Value<'a>>>),
}

/// A map or an object.
#[derive(Clone, Debug)]
pub enum Map<'a> {
    /// With any keys; the shape is that of its values.
    Json(&'a Fields<String, Json>, &'a Shape),
    /// With known fields.
    Object(&'a Fields<String, Json>, &'a ObjectShape),
    New(Arc<BTreeMap<Key<'a>, Value<'a>>>),
    /// Maps by domain. One that is not there reads as an empty map.
    Domains(Arc<BTreeMap<Key<'a>, Value<'a>>>),
}

impl<'a> From<Vec<Value<'a>>> for List<'a> {
    fn from(values: Vec<Value<'a>>) -> Self {
        Self { items: Items::Values(Arc::new(values)), unique: &Unique::No }
    }
}

impl<'a> List<'a> {
    pub fn len(&self) -> usize {
        match &self.items {
            Items::Json(items, _) => items.len(),
            Items::Values(values) => values.len(),
        }
    }

    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    pub fn get(&self, index: usize) -> Option<Value<'a>> {
        match &self.items {
            Items::Json(items, shape) => items.get(index).map(|item| Value::of_json(item, shape)),
            Items::Values(values) => values.get(index).cloned(),
        }
    }

    pub fn iter(&self) -> impl Iterator<Item = Value<'a>> + '_ {
        (0..self.len()).filter_map(|index| self.get(index))
    }

    /// # Errors
    /// If the lists are too large to search.
    pub fn contains(&self, value: &Value<'a>, meter: &Meter) -> Result<bool, Fault> {
        for item in self.iter() {
            if item.equals(value, meter)? {
                return Ok(true);
            }
        }
        Ok(false)
    }

    pub(super) fn equals(&self, other: &Self, meter: &Meter) -> Result<bool, Fault> {
        if self.len() != other.len() {
            return Ok(false);
        }
        // The elements of a set or map have no order.
        let positions = (*self.unique != Unique::No).then(|| self.positions());
        for (index, item) in other.iter().enumerate() {
            let own = match &positions {
                None => Some(index),
                Some(positions) => positions.get(&self.identity(&item)).copied(),
            };
            let is_equal = match own.and_then(|own| self.get(own)) {
                Some(own) => own.equals(&item, meter)?,
                None => false,
            };
            if !is_equal {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Both lists after each other. Elements that must be unique replace their equals.
    ///
    /// # Errors
    /// If the list becomes too large.
    pub(crate) fn concat(&self, other: &Self, meter: &Meter) -> Result<Self, Fault> {
        meter.allocate((self.len() + other.len()) as u64)?;
        let mut values: Vec<_> = self.iter().collect();
        let mut positions = if *self.unique == Unique::No { BTreeMap::new() } else { self.positions() };
        for item in other.iter() {
            if *self.unique != Unique::No {
                let identity = self.identity(&item);
                if let Some(position) = positions.get(&identity) {
                    values[*position] = item;
                    continue;
                }
                positions.insert(identity, values.len());
            }
            values.push(item);
        }
        Ok(Self { items: Items::Values(Arc::new(values)), unique: self.unique })
    }

    fn positions(&self) -> BTreeMap<Vec<Option<Key<'a>>>, usize> {
        self.iter().enumerate().map(|(position, item)| (self.identity(&item), position)).collect()
    }

    /// What makes an element of this list unique.
    fn identity(&self, item: &Value<'a>) -> Vec<Option<Key<'a>>> {
        match (self.unique, item) {
            (Unique::Keys(keys), Value::Map(map)) => {
                keys.iter().map(|key| map.field(key).and_then(|value| value.key())).collect()
            }
            _ => vec![item.key()],
        }
    }
}

impl<'a> Map<'a> {
    pub fn len(&self) -> usize {
        match self {
            Self::Json(fields, _) | Self::Object(fields, _) => fields.len(),
            Self::New(fields) | Self::Domains(fields) => fields.len(),
        }
    }

    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    pub fn get(&self, key: &Key<'a>) -> Option<Value<'a>> {
        match (self, key) {
            (Self::New(fields), _) => fields.get(key).cloned(),
            (Self::Domains(fields), _) => Some(fields.get(key).cloned().unwrap_or_else(|| Value::map(BTreeMap::new()))),
            (Self::Json(fields, shape), Key::String(name)) => {
                json::field(fields, name).map(|value| Value::of_json(value, shape))
            }
            (Self::Object(fields, shape), Key::String(name)) => {
                let (name, shape) = match shape.field(name) {
                    Some(field) => (field.name.as_str(), &*field.shape),
                    None if shape.is_open => (&**name, &ANY),
                    None => return None,
                };
                // The null of an object's field counts as missing.
                json::field(fields, name).filter(|value| !value.is_null()).map(|value| Value::of_json(value, shape))
            }
            _ => None,
        }
    }

    /// Whether `in` finds the key.
    pub fn contains(&self, key: &Key<'a>) -> bool {
        if let Self::Domains(fields) = self { fields.contains_key(key) } else { self.get(key).is_some() }
    }

    pub fn field(&self, name: &'a str) -> Option<Value<'a>> {
        self.get(&Key::String(Text::Borrowed(name)))
    }

    /// The keys and values, in the order of the object or of the keys.
    pub fn entries(&self) -> Box<dyn Iterator<Item = (Key<'a>, Value<'a>)> + '_> {
        let key = |name: &'a str| Key::String(Text::Borrowed(name));
        match self {
            Self::Json(fields, shape) => {
                let shape = *shape;
                Box::new(fields.iter().map(move |(name, value)| (key(name), Value::of_json(value, shape))))
            }
            Self::Object(fields, shape) => {
                let (fields, shape) = (*fields, *shape);
                let declared = shape.fields.iter().filter_map(move |(identifier, field)| {
                    let value = fields.get(&field.name).filter(|value| !value.is_null())?;
                    Some((key(identifier), Value::of_json(value, &field.shape)))
                });
                Box::new(declared)
            }
            Self::New(fields) | Self::Domains(fields) => {
                Box::new(fields.iter().map(|(key, value)| (key.clone(), value.clone())))
            }
        }
    }

    pub(super) fn equals(&self, other: &Self, meter: &Meter) -> Result<bool, Fault> {
        if self.len() != other.len() {
            return Ok(false);
        }
        if let (Self::Object(fields, shape), Self::Object(others, other_shape)) = (self, other) {
            // Fields that expressions cannot name count too.
            for (name, value) in *fields {
                let Some(other) = json::field(others, name) else { return Ok(false) };
                let value = Value::of_json(value, shape.shape_of(name));
                if !value.equals(&Value::of_json(other, other_shape.shape_of(name)), meter)? {
                    return Ok(false);
                }
            }
            return Ok(true);
        }
        for (key, value) in self.entries() {
            match other.get(&key) {
                Some(same) if value.equals(&same, meter)? => {}
                _ => return Ok(false),
            }
        }
        Ok(true)
    }
}

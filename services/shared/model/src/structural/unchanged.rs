//! Ratcheting (KEP-4008): which values of an update are what they were. Follows `CorrelatedObject`.

use std::{
    cell::LazyCell,
    collections::HashMap,
    hash::{Hash, Hasher},
};

use objects::json::{are_equal, field};
use proto::codec::write_sorted;
use serde_json::Value;

use super::{ListType, Structural};

/// An element of a list with the type `map`, compared and hashed by its key fields.
pub(super) struct ElementKey<'a> {
    pub names: &'a [String],
    pub element: &'a Value,
}

impl ElementKey<'_> {
    fn get(&self, name: &str) -> Option<&Value> {
        field(self.element.as_object()?, name)
    }
}

impl PartialEq for ElementKey<'_> {
    fn eq(&self, other: &Self) -> bool {
        self.names.iter().all(|name| self.get(name) == other.get(name))
    }
}

impl Eq for ElementKey<'_> {}

impl Hash for ElementKey<'_> {
    fn hash<H: Hasher>(&self, state: &mut H) {
        for name in self.names {
            match self.get(name) {
                Some(Value::String(text)) => text.hash(state),
                other => other.map(sorted_text).hash(state),
            }
        }
    }
}

/// For hashing. The hash of a [`Value`] ignores the type of numbers, so clients could cause collisions.
pub(super) fn sorted_text(value: &Value) -> Vec<u8> {
    let mut text = Vec::new();
    write_sorted(value, &mut text);
    text
}

/// The elements of a list before an update, to be found by their keys. Only lists of the type `map` have any.
pub struct Counterparts<'a> {
    schema: &'a Structural,
    by_keys: HashMap<ElementKey<'a>, &'a Value>,
}

impl<'a> Counterparts<'a> {
    /// What an element of the updated list was before.
    pub fn of(&self, element: &Value) -> Option<&'a Value> {
        if self.by_keys.is_empty() {
            return None;
        }
        let key = identity(self.schema, element)?;
        self.by_keys.get(&key).copied()
    }
}

impl Structural {
    /// The elements of the list `old`, which has this schema.
    pub fn counterparts<'a>(&'a self, old: Option<&'a Value>) -> Counterparts<'a> {
        let elements = old.and_then(Value::as_array).into_iter().flatten();
        // The first one of several with the same keys counts.
        let keyed = Vec::from_iter(elements.rev().filter_map(|element| Some((identity(self, element)?, element))));
        // The known length avoids rehashing.
        Counterparts { schema: self, by_keys: HashMap::from_iter(keyed) }
    }

    /// Whether a value is what it was, up to the order of lists with keys.
    pub fn is_unchanged(&self, new: &Value, old: &Value) -> bool {
        match (new, old, self.items.as_deref()) {
            (Value::Array(elements), Value::Array(old_elements), Some(items)) if self.list_type == ListType::Map => {
                let counterparts = LazyCell::new(|| self.counterparts(Some(old)));
                let is_known = |(new, old): (&Value, &Value)| {
                    let names = self.list_map_keys.as_slice();
                    let is_in_place = ElementKey { names, element: new } == ElementKey { names, element: old };
                    let old = if is_in_place { Some(old) } else { counterparts.of(new) };
                    old.is_some_and(|old| items.is_unchanged(new, old))
                };
                elements.len() == old_elements.len() && elements.iter().zip(old_elements).all(is_known)
            }
            (Value::Object(fields), Value::Object(old_fields), _) if self.contents.has_unique_lists => {
                let is_known = |(name, new): (&String, &Value)| match (self.field(name), field(old_fields, name)) {
                    (Some(schema), Some(old)) => schema.is_unchanged(new, old),
                    (_, old) => old == Some(new),
                };
                fields.len() == old_fields.len() && fields.iter().all(is_known)
            }
            _ => are_equal(new, old),
        }
    }
}

/// What identifies an element of a list with the type `map`.
fn identity<'a>(list: &'a Structural, element: &'a Value) -> Option<ElementKey<'a>> {
    if list.list_type != ListType::Map || list.list_map_keys.is_empty() {
        return None;
    }
    let key = ElementKey { names: &list.list_map_keys, element };
    let is_complete =
        key.names.iter().all(|name| key.get(name).is_some_and(|value| !value.is_array() && !value.is_object()));
    is_complete.then_some(key)
}

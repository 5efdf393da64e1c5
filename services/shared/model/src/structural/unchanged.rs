//! Ratcheting (KEP-4008): which values of an update are what they were. Follows `CorrelatedObject`.

use std::{cell::LazyCell, collections::HashMap};

use serde_json::Value;

use super::{ListType, Structural};

/// The elements of a list before an update, to be found by their keys. Only lists of the type `map` have any.
pub struct Counterparts<'a> {
    schema: &'a Structural,
    by_keys: HashMap<Vec<String>, &'a Value>,
}

impl<'a> Counterparts<'a> {
    /// What an element of the updated list was before.
    pub fn of(&self, element: &Value) -> Option<&'a Value> {
        if self.by_keys.is_empty() {
            return None;
        }
        self.by_keys.get(&identity(self.schema, element)?).copied()
    }
}

impl Structural {
    /// The elements of the list `old`, which has this schema.
    pub fn counterparts<'a>(&'a self, old: Option<&'a Value>) -> Counterparts<'a> {
        let elements = old.and_then(Value::as_array).into_iter().flatten();
        // The first one of several with the same keys counts.
        let by_keys = elements.rev().filter_map(|element| Some((identity(self, element)?, element))).collect();
        Counterparts { schema: self, by_keys }
    }

    /// Whether a value is what it was, up to the order of lists with keys.
    pub fn is_unchanged(&self, new: &Value, old: &Value) -> bool {
        match (new, old, self.items.as_deref()) {
            (Value::Array(elements), Value::Array(old_elements), Some(items)) if self.list_type == ListType::Map => {
                let counterparts = LazyCell::new(|| self.counterparts(Some(old)));
                let is_known = |(new, old): (&Value, &Value)| {
                    let is_in_place = self.list_map_keys.iter().all(|key| new.get(key) == old.get(key));
                    let old = if is_in_place { Some(old) } else { counterparts.of(new) };
                    old.is_some_and(|old| items.is_unchanged(new, old))
                };
                elements.len() == old_elements.len() && elements.iter().zip(old_elements).all(is_known)
            }
            (Value::Object(fields), Value::Object(old_fields), _) if self.contents.has_unique_lists => {
                let is_known = |(name, new): (&String, &Value)| match (self.field(name), old_fields.get(name)) {
                    (Some(schema), Some(old)) => schema.is_unchanged(new, old),
                    (_, old) => old == Some(new),
                };
                fields.len() == old_fields.len() && fields.iter().all(is_known)
            }
            _ => new == old,
        }
    }
}

/// What identifies an element of a list with the type `map`.
fn identity(list: &Structural, element: &Value) -> Option<Vec<String>> {
    if list.list_type != ListType::Map || list.list_map_keys.is_empty() {
        return None;
    }
    let key = |key: &String| element.get(key).filter(|value| !value.is_array() && !value.is_object());
    list.list_map_keys.iter().map(|name| key(name).map(Value::to_string)).collect()
}

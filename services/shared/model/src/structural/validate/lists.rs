//! Lists whose elements are unique: of the types `set` and `map`.

use std::{collections::HashMap, hash::Hash};

use serde_json::{Map, Value};

use super::{
    super::{
        ListType, Structural, Violation,
        path::Path,
        unchanged::{ElementKey, sorted_text},
        violation,
    },
    REPORTED_MAX,
};

/// Finds duplicates in all lists of a value.
pub(super) fn validate(schema: &Structural, value: &Value, path: &Path<'_>, found: &mut Vec<Violation>) {
    if !schema.contents.has_unique_lists || found.len() >= REPORTED_MAX {
        return;
    }
    match value {
        Value::Object(fields) => {
            for (name, value) in fields {
                validate_field(schema, name, value, path, found);
            }
        }
        Value::Array(elements) => {
            match schema.list_type {
                ListType::Atomic => {}
                ListType::Set => {
                    duplicates(elements.iter().map(sorted_text), |index| elements[index].clone(), path, found)
                }
                ListType::Map => validate_map(schema, elements, path, found),
            }
            if let Some(items) = schema.items.as_deref() {
                for (index, element) in elements.iter().enumerate() {
                    validate(items, element, &path.index(index), found);
                }
            }
        }
        _ => {}
    }
}

/// As [`validate`], for one field of the object with this schema and path.
pub(super) fn validate_field(
    schema: &Structural,
    name: &str,
    value: &Value,
    path: &Path<'_>,
    found: &mut Vec<Violation>,
) {
    if !value.is_array() && !value.is_object() {
        return;
    }
    if let Some(property) = schema.properties.get(name) {
        validate(property, value, &path.field(name), found);
    } else if let Some(values) = schema.field(name) {
        validate(values, value, &path.key(name), found);
    }
}

fn validate_map(schema: &Structural, elements: &[Value], path: &Path<'_>, found: &mut Vec<Violation>) {
    if let Some(index) = elements.iter().position(|element| !element.is_null() && !element.is_object()) {
        let detail = "must be an object for an array of list-type map";
        found.push(violation::invalid(path.index(index).to_string(), &elements[index], detail));
        return;
    }
    let names = schema.list_map_keys.as_slice();
    let keys = elements.iter().map(|element| ElementKey { names, element });
    duplicates(keys, |index| key_of(names, &elements[index]), path, found);
}

/// Reports a key once, at its second place. `shown` returns the value for the message about an index.
fn duplicates<K: Hash + Eq>(
    keys: impl ExactSizeIterator<Item = K>,
    shown: impl Fn(usize) -> Value,
    path: &Path<'_>,
    found: &mut Vec<Violation>,
) {
    let mut seen: HashMap<K, usize> = HashMap::with_capacity(keys.len());
    for (index, key) in keys.enumerate() {
        let times = seen.entry(key).or_default();
        *times += 1;
        if *times == 2 && found.len() < REPORTED_MAX {
            found.push(violation::duplicate(path.index(index).to_string(), &shown(index)));
        }
    }
}

/// The fields that identify an element.
fn key_of(keys: &[String], element: &Value) -> Value {
    let field = |key: &String| Some((key.clone(), element.get(key)?.clone()));
    Value::Object(keys.iter().filter_map(field).collect::<Map<_, _>>())
}

//! Lists whose elements are unique: of the types `set` and `map`.

use std::{borrow::Cow, collections::HashMap};

use serde_json::{Map, Value};

use super::{
    super::{ListType, Structural, Violation, path::Path, violation},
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
                match (schema.properties.get(name), schema.field(name)) {
                    (Some(property), _) => validate(property, value, &path.field(name), found),
                    (None, Some(schema)) => validate(schema, value, &path.key(name), found),
                    (None, None) => {}
                }
            }
        }
        Value::Array(elements) => {
            match schema.list_type {
                ListType::Atomic => {}
                ListType::Set => duplicates(elements.iter().map(Cow::Borrowed), path, found),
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

fn validate_map(schema: &Structural, elements: &[Value], path: &Path<'_>, found: &mut Vec<Violation>) {
    if let Some(index) = elements.iter().position(|element| !element.is_null() && !element.is_object()) {
        let detail = "must be an object for an array of list-type map";
        found.push(violation::invalid(path.index(index).to_string(), &elements[index], detail));
        return;
    }
    let keys = elements.iter().map(|element| Cow::Owned(key_of(&schema.list_map_keys, element)));
    duplicates(keys, path, found);
}

/// Reports a value once, at its second place.
fn duplicates<'a>(values: impl Iterator<Item = Cow<'a, Value>>, path: &Path<'_>, found: &mut Vec<Violation>) {
    let mut seen: HashMap<String, usize> = HashMap::new();
    for (index, value) in values.enumerate() {
        let times = seen.entry(identity(&value)).or_default();
        *times += 1;
        if *times == 2 && found.len() < REPORTED_MAX {
            found.push(violation::duplicate(path.index(index).to_string(), &value));
        }
    }
}

fn identity(value: &Value) -> String {
    match value {
        Value::Array(_) | Value::Object(_) => objects::json::sorted(value.clone()).to_string(),
        scalar => scalar.to_string(),
    }
}

/// The fields that identify an element.
fn key_of(keys: &[String], element: &Value) -> Value {
    let field = |key: &String| Some((key.clone(), element.get(key)?.clone()));
    Value::Object(keys.iter().filter_map(field).collect::<Map<_, _>>())
}

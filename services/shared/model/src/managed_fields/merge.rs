//! Merges an applied configuration into an object, and removes fields from an object.

use std::collections::BTreeMap;

use objects::json;
use serde_json::{Map, Value};

use super::{
    element::PathElement,
    set::FieldSet,
    values::{Parts, field_type, list_element, parts},
};
use crate::schema::{ListKind, Schema};

/// Adds everything that a valid configuration declares to the live value. Nothing is removed.
///
/// Sets `has_bare_container` if the configuration declares a live object or list, but nothing in it.
pub(super) fn merge_into<'s, S: Schema<'s>>(
    schema: S,
    live: &mut Value,
    config: &Value,
    has_bare_container: &mut bool,
) {
    match (parts(schema, config), live) {
        (Parts::Object { fields, others }, Value::Object(live)) => {
            *has_bare_container |= fields.is_empty() && !live.is_empty();
            for (name, declared) in fields {
                if (declared.is_string() || declared.is_i64()) && json::field(live, name) == Some(declared) {
                    continue;
                }
                if let (Some(found), Some(inner)) = (live.get_mut(name), field_type(schema, others, name)) {
                    merge_into(inner, found, declared, has_bare_container);
                    continue;
                }
                live.insert(name.clone(), declared.clone());
            }
        }
        (Parts::List { elements, element, kind }, Value::Array(live)) => {
            *has_bare_container |= config.is_null();
            if have_same_keys(kind, live, elements) {
                for (found, declared) in live.iter_mut().zip(elements) {
                    merge_into(element, found, declared, has_bare_container);
                }
            } else {
                *live = merged_list(element, kind, live, elements, has_bare_container);
            }
        }
        (Parts::Object { fields, .. }, live) if live.is_null() => *live = Value::Object(fields.clone()),
        (Parts::List { elements, .. }, live) if live.is_null() => {
            *has_bare_container |= config.is_null();
            *live = Value::Array(elements.to_vec());
        }
        (_, live) => *live = config.clone(),
    }
}

/// Whether two lists of objects have the same key fields at each position.
fn have_same_keys(kind: ListKind<'_>, live: &[Value], config: &[Value]) -> bool {
    let ListKind::Map(keys) = kind else { return false };
    live.len() == config.len()
        && live.iter().zip(config).all(|pair| match pair {
            (Value::Object(one), Value::Object(other)) => {
                keys.iter().all(|key| json::field(one, key) == json::field(other, key))
            }
            _ => false,
        })
}

/// Elements of the configuration keep its order. The others stay in front of the element that they preceded.
fn merged_list<'s, S: Schema<'s>>(
    element: S,
    kind: ListKind<'s>,
    live: &[Value],
    config: &[Value],
    has_bare_container: &mut bool,
) -> Vec<Value> {
    // Elements without a path cannot be matched; validation refuses them in a configuration.
    let path = |value| list_element(element, kind, value).ok();
    let live: Vec<(Option<PathElement<'_>>, &Value)> = live.iter().map(|value| (path(value), value)).collect();
    let config: Vec<(Option<PathElement<'_>>, &Value)> = config.iter().map(|value| (path(value), value)).collect();
    // Duplicates are replaced, not merged.
    let mut found: BTreeMap<&PathElement<'_>, Option<&Value>> = BTreeMap::new();
    for (path, value) in &live {
        let Some(path) = path else { continue };
        found.entry(path).and_modify(|only| *only = None).or_insert(Some(*value));
    }
    let declared: BTreeMap<&PathElement<'_>, ()> =
        config.iter().filter_map(|(path, _)| path.as_ref().map(|path| (path, ()))).collect();
    let is_declared = |path: &Option<PathElement<'_>>| path.as_ref().is_some_and(|path| declared.contains_key(path));
    // For each declared element, the next one at or behind it that the live list has, too.
    let mut due = vec![None; config.len()];
    let mut next = None;
    for (index, (path, _)) in config.iter().enumerate().rev() {
        next = path.as_ref().filter(|path| found.contains_key(path)).or(next);
        due[index] = next;
    }

    let mut result = Vec::with_capacity(live.len().max(config.len()));
    let mut rest = live.iter().peekable();
    for ((path, value), due) in config.iter().zip(due) {
        while let Some((other, kept)) = rest.peek() {
            if !is_declared(other) {
                result.push((*kept).clone());
            } else if other.as_ref() == due {
                break;
            }
            rest.next();
        }
        let counterpart = path.as_ref().and_then(|path| found.get(path).copied().flatten());
        let mut merged = counterpart.unwrap_or(*value).clone();
        if counterpart.is_some() {
            merge_into(element, &mut merged, value, has_bare_container);
        }
        result.push(merged);
        if due.is_some() && due == path.as_ref() {
            rest.next();
        }
    }
    result.extend(rest.filter(|(path, _)| !is_declared(path)).map(|(_, kept)| (*kept).clone()));
    result
}

/// The value without the fields and elements of a set, and without everything below them. Emptied objects and lists stay.
pub(super) fn without<'s, S: Schema<'s>>(schema: S, value: &Value, removed: &FieldSet<'_>) -> Value {
    if removed.is_empty() {
        return value.clone();
    }
    let keep = |path: &PathElement<'_>, inner: Option<S>, value: &Value| match (removed.node(path), inner) {
        (Some(node), _) if node.is_member => None,
        (Some(node), Some(inner)) => Some(without(inner, value, &node.children)),
        _ => Some(value.clone()),
    };
    match (value, parts(schema, value)) {
        (Value::Object(_), Parts::Object { fields, others }) => {
            let kept = fields.iter().filter_map(|(name, value)| {
                let value = keep(&PathElement::field(name), field_type(schema, others, name), value)?;
                Some((name.clone(), value))
            });
            Value::Object(kept.collect::<Map<_, _>>())
        }
        (Value::Array(_), Parts::List { elements, element, kind }) => {
            let kept = elements.iter().filter_map(|value| match list_element(element, kind, value) {
                Ok(path) => keep(&path, Some(element), value),
                Err(_) => Some(value.clone()),
            });
            Value::Array(kept.collect())
        }
        _ => value.clone(),
    }
}

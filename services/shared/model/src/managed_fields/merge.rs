//! Merges an applied configuration into an object, and removes fields from an object.

use std::collections::BTreeMap;

use serde_json::{Map, Value};

use super::{
    element::PathElement,
    set::FieldSet,
    values::{Parts, field_type, list_element, parts},
};
use crate::schema::{ListKind, Schema};

/// The live value with everything that the configuration declares. Nothing is removed.
pub(super) fn merged<'s, S: Schema<'s>>(schema: S, live: &Value, config: &Value) -> Value {
    match (parts(schema, live), parts(schema, config)) {
        (Parts::Object { fields: live, others }, Parts::Object { fields: config, .. }) => {
            let mut result = Map::with_capacity(live.len().max(config.len()));
            for (name, found) in live {
                let value = match (config.get(name), field_type(schema, others, name)) {
                    (Some(declared), Some(inner)) => merged(inner, found, declared),
                    (declared, _) => declared.unwrap_or(found).clone(),
                };
                result.insert(name.clone(), value);
            }
            for (name, declared) in config {
                result.entry(name).or_insert_with(|| declared.clone());
            }
            Value::Object(result)
        }
        (Parts::List { elements: live, element, kind }, Parts::List { elements: config, .. }) => {
            merged_list(element, kind, live, config)
        }
        _ => config.clone(),
    }
}

/// Elements of the configuration keep its order. The others stay in front of the element that they preceded.
fn merged_list<'s, S: Schema<'s>>(element: S, kind: ListKind<'s>, live: &[Value], config: &[Value]) -> Value {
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
        result.push(counterpart.map_or_else(|| (*value).clone(), |found| merged(element, found, value)));
        if due.is_some() && due == path.as_ref() {
            rest.next();
        }
    }
    result.extend(rest.filter(|(path, _)| !is_declared(path)).map(|(_, kept)| (*kept).clone()));
    Value::Array(result)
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

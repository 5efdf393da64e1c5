//! Applies strategic merge patches, as described in Kubernetes' API conventions.
//!
//! Directives: `$patch` (replace, delete), `$retainKeys`, `$deleteFromPrimitiveList/<field>`,
//! `$setElementOrder/<field>`.

use std::collections::{HashMap, HashSet};

use objects::json;
use serde_json::{Map, Value};

use super::{
    Error,
    elements::{ElementKeys, text_of},
    shape::{List, Shape, Strategy},
};

pub const PATCH: &str = "$patch";
pub const RETAIN_KEYS: &str = "$retainKeys";
pub const DELETE_FROM_LIST: &str = "$deleteFromPrimitiveList/";
pub const ELEMENT_ORDER: &str = "$setElementOrder/";

pub fn apply(shape: Shape, object: Value, patch: &Value) -> Result<Value, Error> {
    let original = if let Value::Object(fields) = object { fields } else { Map::new() };
    let patch = patch.as_object().ok_or_else(|| malformed("the patch must be a JSON object"))?;
    Ok(Value::Object(merge_fields(shape, original, patch)?))
}

/// Takes the original, so that no level copies the levels below it.
fn merge_fields(
    shape: Shape,
    mut result: Map<String, Value>,
    patch: &Map<String, Value>,
) -> Result<Map<String, Value>, Error> {
    let ordered = patch.keys().filter_map(|name| name.strip_prefix(ELEMENT_ORDER));
    let before: HashMap<&str, Vec<Value>> =
        ordered.filter_map(|field| Some((field, result.get(field)?.as_array()?.clone()))).collect();
    match directive(patch)? {
        Some("delete") => return Ok(Map::new()),
        Some("replace") => result.clear(),
        _ => {}
    }
    if let Some(keep) = json::field(patch, RETAIN_KEYS) {
        let keep = keep.as_array().ok_or_else(|| malformed("$retainKeys must be a list of field names"))?;
        let keep: HashSet<&str> = keep.iter().filter_map(Value::as_str).collect();
        let is_lost = |(name, value): &(&String, &Value)| {
            !name.starts_with('$') && !value.is_null() && !keep.contains(name.as_str())
        };
        if let Some((name, _)) = patch.iter().find(is_lost) {
            return Err(malformed(format!(
                "invalid patch format of retainKeys: the list does not include {name:?}, which the patch sets"
            )));
        }
        result.retain(|name, _| keep.contains(name.as_str()));
    }
    let mut removed = HashSet::new();
    for (name, wanted) in patch {
        if name == PATCH || name == RETAIN_KEYS || name.starts_with(ELEMENT_ORDER) {
            continue;
        }
        if [DELETE_FROM_LIST, ELEMENT_ORDER].iter().any(|prefix| prefix.strip_suffix('/') == Some(name.as_str())) {
            return Err(malformed(format!(
                "invalid patch format: {name} must be followed by a slash and a field name"
            )));
        }
        if let Some(field) = name.strip_prefix(DELETE_FROM_LIST) {
            let gone = wanted.as_array().ok_or_else(|| malformed(format!("{name} must be a list")))?;
            let gone: HashSet<String> = gone.iter().map(Value::to_string).collect();
            if let Some(Value::Array(list)) = result.get_mut(field) {
                list.retain(|element| !gone.contains(&element.to_string()));
            }
        } else if wanted.is_null() {
            removed.insert(name);
        } else if !wanted.is_object() && !wanted.is_array() {
            result.insert(name.clone(), wanted.clone());
        } else {
            let stored = result.entry(name).or_insert(Value::Null);
            *stored = merge_value(shape.field(name), stored.take(), wanted)?;
        }
    }
    // All at once: each removal by itself would shift the fields behind it.
    if !removed.is_empty() {
        result.retain(|name, _| !removed.contains(name));
    }
    for (name, order) in patch {
        let Some(field) = name.strip_prefix(ELEMENT_ORDER) else { continue };
        let order = order.as_array().ok_or_else(|| malformed(format!("{name} must be a list")))?;
        if let Some(Value::Array(elements)) = patch.get(field)
            && !follows(shape.field(field).list, elements, order)
        {
            return Err(malformed(format!("The order in patch list {field} doesn't match {name}")));
        }
        let before = before.get(field).map_or(&[][..], Vec::as_slice);
        if let Some(Value::Array(list)) = result.get_mut(field) {
            *list = in_order(shape.field(field).list, std::mem::take(list), order, before);
        }
    }
    Ok(result)
}

fn merge_value(strategy: Strategy, stored: Value, wanted: &Value) -> Result<Value, Error> {
    Ok(match (stored, wanted) {
        (Value::Object(original), Value::Object(patch)) if !strategy.is_replacing => {
            Value::Object(merge_fields(strategy.shape, original, patch)?)
        }
        (_, Value::Object(patch)) => {
            Value::Object(merge_fields(strategy.shape, Map::with_capacity(patch.len()), patch)?)
        }
        (Value::Array(original), Value::Array(patch)) => Value::Array(merge_list(strategy, original, patch)?),
        (_, Value::Array(patch)) => Value::Array(merge_list(strategy, Vec::new(), patch)?),
        (_, scalar) => scalar.clone(),
    })
}

fn merge_list(strategy: Strategy, original: Vec<Value>, patch: &[Value]) -> Result<Vec<Value>, Error> {
    match strategy.list {
        List::Replace => patch.iter().map(|element| stripped(strategy.shape, element)).collect(),
        List::Set => {
            let mut seen = HashSet::new();
            let merged = original.iter().chain(patch).filter(|element| seen.insert(element.to_string())).cloned();
            Ok(in_order(strategy.list, merged.collect(), patch, &original))
        }
        List::ByKey(keys) => merge_by_key(strategy, keys, original, patch),
    }
}

fn merge_by_key(
    strategy: Strategy,
    keys: ElementKeys,
    original: Vec<Value>,
    patch: &[Value],
) -> Result<Vec<Value>, Error> {
    let (mut elements, mut deletions, mut is_replacing) = (Vec::with_capacity(patch.len()), Vec::new(), false);
    for element in patch {
        let key = keys.merge_key;
        let fields = element
            .as_object()
            .ok_or_else(|| malformed(format!("an element of a list keyed by {key} must be an object")))?;
        let directive = directive(fields)?;
        if directive == Some("replace") {
            is_replacing = true;
            continue;
        }
        // Without stored elements nothing is merged, and validation reports the key.
        if !fields.contains_key(key) && (directive.is_some() || !original.is_empty()) {
            return Err(malformed(format!("map: {element} does not contain declared merge key: {key}")));
        }
        if directive == Some("delete") { deletions.push(element) } else { elements.push(element) }
    }
    let before = if is_replacing { Vec::new() } else { keys.without(&deletions, original) };
    let mut merged = before.clone();
    for (element, stored) in elements.iter().zip(keys.changed_by(&elements, &before)) {
        match stored {
            Some(at) => merged[at] = apply(strategy.shape, merged[at].take(), element)?,
            None => merged.push(stripped(strategy.shape, element)?),
        }
    }
    let order: Vec<Value> = elements.into_iter().cloned().collect();
    Ok(in_order(strategy.list, merged, &order, &before))
}

/// A value of the patch that is not merged with a stored one: without directives and nulls.
fn stripped(shape: Shape, value: &Value) -> Result<Value, Error> {
    match value {
        Value::Object(fields) => Ok(Value::Object(merge_fields(shape, Map::with_capacity(fields.len()), fields)?)),
        other => Ok(other.clone()),
    }
}

/// Whether the elements of a patch are all in its order, and in that order. Follows `validatePatchWithSetOrderList`.
fn follows(kind: List, elements: &[Value], order: &[Value]) -> bool {
    let mut keys = order.iter().map(|element| key_of(kind, element));
    let mut merged = elements.iter().filter(|element| element.get(PATCH).is_none());
    order.is_empty()
        || merged.all(|element| {
            let wanted = key_of(kind, element);
            keys.any(|key| key == wanted)
        })
}

fn key_of(kind: List, element: &Value) -> String {
    match kind {
        List::ByKey(keys) => text_of(element, keys.merge_key),
        _ => element.to_string(),
    }
}

/// Sorts the elements in `order` accordingly. The others keep their order, and their place before the elements that they
/// preceded. So new elements come first.
pub fn in_order(kind: List, list: Vec<Value>, order: &[Value], before: &[Value]) -> Vec<Value> {
    if list.len() == order.len() && list.iter().zip(order).all(|(one, other)| key_of(kind, one) == key_of(kind, other))
    {
        return list;
    }
    // Elements with the same key are matched in order.
    let ranks = |list: &[Value]| {
        let mut ranks: HashMap<String, Vec<usize>> = HashMap::with_capacity(list.len());
        for (rank, element) in list.iter().enumerate() {
            ranks.entry(key_of(kind, element)).or_default().push(rank);
        }
        ranks
    };
    let rank_of = |ranks: &HashMap<String, Vec<usize>>, key: &str, occurrence: usize| {
        let ranks = ranks.get(key)?;
        ranks.get(occurrence).or(ranks.last()).copied()
    };
    let (wanted, before, mut occurrences) = (ranks(order), ranks(before), HashMap::new());
    let (mut listed, mut others) = (Vec::new(), Vec::new());
    for element in list {
        let key = key_of(kind, &element);
        let occurrence = occurrences.entry(key.clone()).or_insert(0);
        let place = rank_of(&before, &key, *occurrence);
        match rank_of(&wanted, &key, *occurrence) {
            Some(rank) => listed.push((rank, place, element)),
            None => others.push((place.unwrap_or(usize::MAX), place, element)),
        }
        *occurrence += 1;
    }
    listed.sort_by_key(|(rank, ..)| *rank);
    others.sort_by_key(|(rank, ..)| *rank);
    let mut result = Vec::with_capacity(listed.len() + others.len());
    let (mut listed, mut others) = (listed.into_iter().peekable(), others.into_iter().peekable());
    loop {
        let is_other_first = match (listed.peek(), others.peek()) {
            (Some((_, Some(listed), _)), Some((_, Some(other), _))) => other < listed,
            (None, Some(_)) => true,
            _ => false,
        };
        match if is_other_first { others.next() } else { listed.next() } {
            Some((.., element)) => result.push(element),
            None => return result,
        }
    }
}

fn directive(fields: &Map<String, Value>) -> Result<Option<&str>, Error> {
    match json::field(fields, PATCH) {
        None => Ok(None),
        Some(Value::String(directive)) if matches!(directive.as_str(), "replace" | "delete") => Ok(Some(directive)),
        Some(other) => Err(malformed(format!("unknown patch type found: {other}: use replace or delete"))),
    }
}

fn malformed(message: impl Into<String>) -> Error {
    Error::Malformed(message.into())
}

//! The three-way merge of `apply`: compares additions and changes with the live object, deletions with the last applied
//! configuration.

use serde_json::{Map, Value, json};

use super::{
    Error,
    elements::ElementKeys,
    shape::{List, Shape, Strategy},
    strategic::{self, DELETE_FROM_LIST, ELEMENT_ORDER, PATCH, RETAIN_KEYS},
};

/// The same value in three versions of an object.
#[derive(Clone, Copy)]
struct States<T> {
    /// The last applied configuration.
    original: T,
    /// The new configuration.
    modified: T,
    /// The live object.
    current: T,
}

/// Computes the patch.
#[derive(Default)]
struct Comparison {
    /// The patch replaces a whole list, so it is valid only for the current resourceVersion.
    replaces_lists: bool,
}

pub fn difference(shape: Shape, original: Option<&Value>, modified: &Value, current: &Value) -> Result<Value, Error> {
    let none = Map::new();
    let states = States {
        original: original.and_then(Value::as_object).unwrap_or(&none),
        modified: modified.as_object().unwrap_or(&none),
        current: current.as_object().unwrap_or(&none),
    };
    let mut comparison = Comparison::default();
    let mut patch = Value::Object(comparison.of_fields(shape, states, false)?);
    // The patch may delete missing fields, or set the order that a list has already.
    if strategic::apply(shape, current.clone(), &patch)? == *current {
        return Ok(json!({}));
    }
    let revision = &current["metadata"]["resourceVersion"];
    if comparison.replaces_lists && revision.is_string() && patch["metadata"]["resourceVersion"].is_null() {
        // Optimistic concurrency: the patch must not overwrite concurrent changes of the list.
        patch["metadata"]["resourceVersion"] = revision.clone();
    }
    Ok(patch)
}

impl Comparison {
    fn of_fields(
        &mut self,
        shape: Shape,
        states: States<&Map<String, Value>>,
        is_retaining: bool,
    ) -> Result<Map<String, Value>, Error> {
        let (none, States { original, modified, current }) = (Map::new(), states);
        let missing = |from: &Map<String, Value>| -> Vec<String> {
            let names = from.iter().filter(|(name, value)| !value.is_null() && !modified.contains_key(*name));
            names.map(|(name, _)| name.clone()).collect()
        };
        let mut patch: Map<String, Value> = missing(original).into_iter().map(|name| (name, Value::Null)).collect();
        for (name, wanted) in modified {
            let (strategy, before) = (shape.field(name), original.get(name));
            match (current.get(name), wanted) {
                (Some(Value::Object(found)), Value::Object(wanted)) if !strategy.is_replacing => {
                    let original = before.and_then(Value::as_object).unwrap_or(&none);
                    let states = States { original, modified: wanted, current: found };
                    let inner = self.of_fields(strategy.shape, states, strategy.is_retaining)?;
                    if !inner.is_empty() {
                        patch.insert(name.clone(), Value::Object(inner));
                    }
                }
                (Some(Value::Array(found)), Value::Array(wanted)) if strategy.list != List::Replace => {
                    let original = before.and_then(Value::as_array).map_or(&[][..], Vec::as_slice);
                    self.of_list(strategy, name, States { original, modified: wanted, current: found }, &mut patch)?;
                }
                (found, wanted) if found != Some(wanted) => {
                    patch.insert(name.clone(), wanted.clone());
                }
                _ => {}
            }
        }
        if is_retaining && (!patch.is_empty() || !missing(current).is_empty()) {
            let mut names: Vec<&String> = modified.keys().collect();
            names.sort();
            patch.insert(RETAIN_KEYS.to_owned(), json!(names));
        }
        Ok(patch)
    }

    fn of_list(
        &mut self,
        strategy: Strategy,
        name: &str,
        states: States<&[Value]>,
        patch: &mut Map<String, Value>,
    ) -> Result<(), Error> {
        let States { original, modified, current } = states;
        let (elements, gone) = match strategy.list {
            List::ByKey(keys) if [original, modified, current].into_iter().any(|list| keys.are_ambiguous(list)) => {
                let merged = self.merged_list(strategy, keys, states)?;
                if merged != current {
                    self.replaces_lists = true;
                    let replace = std::iter::once(json!({ PATCH: "replace" }));
                    patch.insert(name.to_owned(), replace.chain(merged).collect());
                }
                return Ok(());
            }
            List::ByKey(keys) => (self.of_elements(strategy, keys.merge_key, states)?, Vec::new()),
            _ => {
                let only_in = |list: &[Value], other: &[Value]| -> Vec<Value> {
                    list.iter().filter(|element| !other.contains(element)).cloned().collect()
                };
                (only_in(modified, current), only_in(original, modified))
            }
        };
        let keys = |list: &[Value]| -> Vec<Value> {
            match strategy.list {
                List::ByKey(keys) => {
                    list.iter().map(|element| json!({ keys.merge_key: element.get(keys.merge_key) })).collect()
                }
                _ => list.to_vec(),
            }
        };
        let (found, wanted) = (keys(current), keys(modified));
        let is_reordered =
            found.iter().filter(|key| wanted.contains(key)).ne(wanted.iter().filter(|key| found.contains(key)));
        if !elements.is_empty() || !gone.is_empty() || is_reordered {
            patch.insert(format!("{ELEMENT_ORDER}{name}"), Value::Array(wanted));
        }
        if !elements.is_empty() {
            patch.insert(name.to_owned(), Value::Array(elements));
        }
        if !gone.is_empty() {
            patch.insert(format!("{DELETE_FROM_LIST}{name}"), Value::Array(gone));
        }
        Ok(())
    }

    /// For a list with unique merge keys: the changed elements, then the deletions.
    fn of_elements(
        &mut self,
        strategy: Strategy,
        key: &str,
        States { original, modified, current }: States<&[Value]>,
    ) -> Result<Vec<Value>, Error> {
        fn with<'a>(list: &'a [Value], key: &str, id: &Value) -> Option<&'a Value> {
            list.iter().find(|element| element.get(key) == Some(id))
        }
        let mut elements = Vec::new();
        for element in modified {
            let id = key_of(element, key)?;
            let Some(found) = with(current, key, id) else {
                elements.push(element.clone());
                continue;
            };
            let mut inner = self.of_element(strategy, with(original, key, id), element, found)?;
            if !inner.is_empty() {
                inner.insert(key.to_owned(), id.clone());
                elements.push(Value::Object(inner));
            }
        }
        for element in original {
            let id = key_of(element, key)?;
            if with(modified, key, id).is_none() {
                elements.push(json!({ PATCH: "delete", key: id }));
            }
        }
        Ok(elements)
    }

    fn of_element(
        &mut self,
        strategy: Strategy,
        original: Option<&Value>,
        modified: &Value,
        current: &Value,
    ) -> Result<Map<String, Value>, Error> {
        let none = Map::new();
        let fields = |value: &'_ Value| value.as_object().cloned().unwrap_or_default();
        let (modified, current) = (fields(modified), fields(current));
        let original = original.and_then(Value::as_object).unwrap_or(&none);
        let states = States { original, modified: &modified, current: &current };
        self.of_fields(strategy.shape, states, strategy.is_retaining)
    }

    /// For a list with duplicate merge keys: the whole new list, since a patch by key would be ambiguous.
    fn merged_list(
        &mut self,
        strategy: Strategy,
        keys: ElementKeys,
        States { original, modified, current }: States<&[Value]>,
    ) -> Result<Vec<Value>, Error> {
        let (stored, declared) = (keys.counterparts(modified, current), keys.counterparts(modified, original));
        let mut merged = Vec::with_capacity(modified.len());
        for ((element, stored), declared) in modified.iter().zip(&stored).zip(&declared) {
            key_of(element, keys.merge_key)?;
            merged.push(match stored {
                Some(at) => {
                    let found = &current[*at];
                    let change = self.of_element(strategy, declared.map(|at| &original[at]), element, found)?;
                    strategic::apply(strategy.shape, found.clone(), &Value::Object(change))?
                }
                None => element.clone(),
            });
        }
        // Removes elements that were declared before. Elements that others have added stay.
        let without = |list: &[Value], found: &[Option<usize>]| -> Vec<Value> {
            let found: std::collections::HashSet<usize> = found.iter().flatten().copied().collect();
            list.iter().enumerate().filter(|(at, _)| !found.contains(at)).map(|(_, element)| element.clone()).collect()
        };
        let (dropped, others) = (without(original, &declared), without(current, &stored));
        merged.extend(without(&others, &keys.counterparts(&dropped, &others)));
        Ok(strategic::in_order(strategy.list, merged, modified, current))
    }
}

fn key_of<'a>(element: &'a Value, key: &str) -> Result<&'a Value, Error> {
    let id = element.get(key).filter(|id| !id.is_null());
    id.ok_or_else(|| Error::Malformed(format!("map: {element} does not contain declared merge key: {key}")))
}

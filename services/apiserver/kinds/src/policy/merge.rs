//! Merges what an `ApplyConfiguration` says into an object, by the types of its lists.

use model::schema::{ListKind, Schema, Shape};
use serde_json::{Map, Value};

/// Merges a configuration into an object. Fields that it leaves out stay.
///
/// # Errors
/// If the object has no such field, or the configuration would replace a value that can only be replaced whole.
pub(crate) fn merge<'s, S: Schema<'s>>(schema: S, object: &mut Value, configuration: Value) -> Result<(), String> {
    let mut atomics = Vec::new();
    check(schema, &configuration, "", &mut atomics)?;
    if !atomics.is_empty() {
        let places = atomics.join(", ");
        return Err(format!(
            "error applying patch: invalid ApplyConfiguration: may not mutate atomic arrays, maps or structs: {places}"
        ));
    }
    merge_value(schema, object, configuration);
    Ok(())
}

fn element_type<'s, S: Schema<'s>>(schema: S, name: &str, others: Option<S>) -> Option<S> {
    schema.field(name).or(others)
}

/// Collects the parts that have one owner.
fn check<'s, S: Schema<'s>>(schema: S, value: &Value, path: &str, atomics: &mut Vec<String>) -> Result<(), String> {
    match (schema.shape(), value) {
        (Shape::Object { others, is_atomic }, Value::Object(fields)) => {
            if is_atomic {
                atomics.push(path.to_owned());
            }
            for (name, value) in fields {
                let path = format!("{path}.{name}");
                let Some(inner) = element_type(schema, name, others) else {
                    return Err(format!("error applying patch: {path}: field not declared in schema"));
                };
                check(inner, value, &path, atomics)?;
            }
        }
        (Shape::List { element, kind }, Value::Array(items)) => {
            if kind == ListKind::Atomic {
                atomics.push(path.to_owned());
            }
            for (index, item) in items.iter().enumerate() {
                check(element, item, &format!("{path}[{index}]"), atomics)?;
            }
        }
        _ => {}
    }
    Ok(())
}

fn merge_value<'s, S: Schema<'s>>(schema: S, value: &mut Value, configuration: Value) {
    match (schema.shape(), value, configuration) {
        (Shape::Object { others, .. }, Value::Object(fields), Value::Object(configured)) => {
            merge_fields(|name| element_type(schema, name, others), fields, configured);
        }
        (Shape::List { element, kind }, Value::Array(items), Value::Array(configured)) => {
            for item in configured {
                let known = match kind {
                    ListKind::Map(keys) => items.iter_mut().find(|known| has_same_keys(element, keys, known, &item)),
                    _ => items.iter_mut().find(|known| **known == item),
                };
                match known {
                    Some(known) => merge_value(element, known, item),
                    None => items.push(item),
                }
            }
        }
        (_, value, configuration) => *value = configuration,
    }
}

fn merge_fields<'s, S: Schema<'s>>(
    type_of: impl Fn(&str) -> Option<S>,
    fields: &mut Map<String, Value>,
    configured: Map<String, Value>,
) {
    for (name, configured) in configured {
        match (fields.get_mut(&name), type_of(&name)) {
            (Some(field), Some(schema)) => merge_value(schema, field, configured),
            _ => {
                fields.insert(name, configured);
            }
        }
    }
}

fn has_same_keys<'s, S: Schema<'s>>(element: S, keys: &[String], a: &Value, b: &Value) -> bool {
    let key = |item: &Value, name: &str| {
        let default = || element.field(name).and_then(Schema::key_default);
        item.get(name).cloned().or_else(default)
    };
    keys.iter().all(|name| key(a, name) == key(b, name))
}

//! Sets the defaults of a schema.

use objects::json::field;
use serde_json::{Map, Value};

use super::Structural;

/// Defaults of one object, counted in no more bytes than their JSON has. An object with more is larger than the store accepts.
const SIZE_MAX: usize = 3 << 20;
/// The quotes around a field's name, and the colon.
const NAME_SIZE: usize = 3;

impl Structural {
    /// Sets the defaults of fields that are absent, or null without being nullable; without a default such nulls go.
    ///
    /// For objects from requests, and for stored ones: a definition may have got defaults since.
    pub fn set_defaults(&self, object: &mut Value) {
        set(self, object, &mut 0);
    }
}

fn set(schema: &Structural, value: &mut Value, added: &mut usize) {
    match value {
        Value::Object(fields) => set_in_fields(schema, fields, added),
        Value::Array(elements) => {
            let Some(items) = schema.items.as_deref() else { return };
            for element in elements {
                replace_null(items, element, added);
                set(items, element, added);
            }
        }
        _ => {}
    }
}

fn set_in_fields(schema: &Structural, fields: &mut Map<String, Value>, added: &mut usize) {
    if fields.values().any(Value::is_null) {
        fields.retain(|name, value| {
            let inner = schema.field(name).filter(|_| value.is_null());
            inner.is_none_or(|inner| inner.is_nullable || inner.default.is_some())
        });
    }
    for (name, property) in &schema.properties {
        let Some(default) = property.default.as_deref() else { continue };
        if field(fields, name).is_none() && is_within_size(name.len() + NAME_SIZE, default, added) {
            fields.insert(name.clone(), default.clone());
        }
    }
    for (name, value) in fields {
        if matches!(value, Value::Null | Value::Array(_) | Value::Object(_))
            && let Some(inner) = schema.field(name)
        {
            replace_null(inner, value, added);
            set(inner, value, added);
        }
    }
}

fn replace_null(schema: &Structural, value: &mut Value, added: &mut usize) {
    if let Some(default) = schema.default.as_deref().filter(|_| value.is_null() && !schema.is_nullable)
        && is_within_size(0, default, added)
    {
        *value = default.clone();
    }
}

/// Counts a default. Without a bound, a short list with long defaults would fill the memory.
fn is_within_size(name_size: usize, default: &Value, added: &mut usize) -> bool {
    if *added <= SIZE_MAX {
        *added += name_size + size(default);
    }
    *added <= SIZE_MAX
}

fn size(value: &Value) -> usize {
    1 + match value {
        Value::String(text) => text.len(),
        Value::Array(elements) => elements.iter().map(size).sum(),
        Value::Object(fields) => fields.iter().map(|(name, value)| name.len() + NAME_SIZE + size(value)).sum(),
        _ => 0,
    }
}

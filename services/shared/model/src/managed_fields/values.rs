//! Objects as JSON: the paths they have, what differs between two of them, and what the schema refuses.

use std::{collections::BTreeSet, convert::Infallible, fmt};

use objects::json;
use proto::codec::abridged;
use serde_json::{Map, Value};

use super::{
    changes::{Change, Changes, Compared, Elements, State},
    element::{PathElement, Scalar},
    set::FieldSet,
};
use crate::schema::{ListKind, ScalarType, Schema, Shape};

/// Mistakes that are reported for one configuration.
const MISTAKES_MAX: usize = 100;

/// A value as its schema sees it.
pub(super) enum Parts<'s, 'a, S> {
    /// It has one owner.
    Leaf,
    Object {
        fields: &'a Map<String, Value>,
        others: Option<S>,
    },
    List {
        elements: &'a [Value],
        element: S,
        kind: ListKind<'s>,
    },
}

/// Takes a value apart. A null object or list is empty; a value of another type than the schema's is a leaf.
pub(super) fn parts<'s, 'a, S: Schema<'s>>(schema: S, value: &'a Value) -> Parts<'s, 'a, S> {
    static EMPTY: std::sync::LazyLock<Map<String, Value>> = std::sync::LazyLock::new(Map::new);
    match (schema.shape(), value) {
        (Shape::Object { is_atomic: false, others }, Value::Object(fields)) => Parts::Object { fields, others },
        (Shape::Object { is_atomic: false, others }, Value::Null) => Parts::Object { fields: &EMPTY, others },
        // Of a value without schema, each field has an owner.
        (Shape::Any, Value::Object(fields)) => Parts::Object { fields, others: Some(schema) },
        (Shape::List { kind: ListKind::Atomic, .. }, _) => Parts::Leaf,
        (Shape::List { element, kind }, Value::Array(elements)) => Parts::List { elements, element, kind },
        (Shape::List { element, kind }, Value::Null) => Parts::List { elements: &[], element, kind },
        _ => Parts::Leaf,
    }
}

/// The path element of a list's element.
///
/// # Errors
/// Why the element cannot be identified.
pub(super) fn list_element<'s, 'a, S: Schema<'s>>(
    element: S,
    kind: ListKind<'s>,
    value: &'a Value,
) -> Result<PathElement<'a>, String>
where
    's: 'a,
{
    let ListKind::Map(keys) = kind else {
        return match (value, Scalar::of(value)) {
            (Value::Null, _) => Err("associative list without keys has an element that's an explicit null".to_owned()),
            (_, Some(scalar)) => Ok(PathElement::Value(scalar)),
            (Value::Object(_), None) => {
                Err("associative list without keys has an element that's a map type".to_owned())
            }
            _ => Err("not supported: associative list with lists as elements".to_owned()),
        };
    };
    let Value::Object(fields) = value else {
        let what = if value.is_null() { "a null element" } else { "non-map elements" };
        return Err(format!("associative list with keys may not have {what}"));
    };
    let mut found = Vec::with_capacity(keys.len());
    for key in keys {
        let value = match json::field(fields, key) {
            Some(value) => Some(Scalar::of(value).ok_or_else(|| format!("the key field {key} is not a scalar"))?),
            None => element.field(key).and_then(Schema::key_default).and_then(Scalar::of_value),
        };
        found.extend(value.map(|value| (key.as_str().into(), value)));
    }
    if found.is_empty() {
        return Err(format!(
            "associative list with keys has an element that omits all key fields {keys:?} (and doesn't have default \
             values for any key fields)"
        ));
    }
    Ok(PathElement::key(found))
}

/// The type of a field or of a map's value; `None` if the schema has no such field.
pub(super) fn field_type<'s, S: Schema<'s>>(schema: S, others: Option<S>, name: &str) -> Option<S> {
    schema.field(name).or(others)
}

/// The paths that an object has.
pub(super) fn field_set<'s: 'a, 'a, S: Schema<'s>>(schema: S, value: &'a Value) -> FieldSet<'a> {
    let mut set = FieldSet::default();
    match parts(schema, value) {
        Parts::Leaf => {}
        Parts::Object { fields, others } => {
            let mut fields: Vec<(&String, &Value)> = fields.iter().collect();
            fields.sort_unstable_by_key(|(name, _)| *name);
            for (name, value) in fields {
                let declared = schema.field(name);
                let Some(inner) = declared.or(others) else { continue };
                // The keys of a map, and fields that are empty, are in the set themselves.
                let is_empty = value.is_null() || value.as_object().is_some_and(Map::is_empty);
                let is_member = declared.is_none() || is_empty || is_leaf(inner, value);
                set.add(PathElement::field(name), is_member, field_set(inner, value));
            }
        }
        Parts::List { elements, element, kind } => {
            let mut elements: Vec<(PathElement<'a>, &'a Value)> =
                elements.iter().filter_map(|value| Some((list_element(element, kind, value).ok()?, value))).collect();
            elements.sort_by(|a, b| a.0.cmp(&b.0));
            for same in elements.chunk_by(|a, b| a.0 == b.0) {
                let (path, value) = &same[0];
                // Duplicates have one owner together.
                let below = if same.len() == 1 { field_set(element, value) } else { FieldSet::default() };
                set.add(path.clone(), true, below);
            }
        }
    }
    set
}

fn is_leaf<'s, S: Schema<'s>>(schema: S, value: &Value) -> bool {
    matches!(parts(schema, value), Parts::Leaf)
}

/// The set with the declared fields that have paths below them: `spec` for `spec.replicas`.
pub(super) fn with_declared_parents<'s, 'a, S: Schema<'s>>(schema: S, mut set: FieldSet<'a>) -> FieldSet<'a> {
    for node in set.nodes_mut().iter_mut().filter(|node| !node.children.is_empty()) {
        let (inner, is_declared) = match (&node.element, schema.shape()) {
            (PathElement::Field(name), Shape::Object { others, .. }) => {
                let declared = schema.field(name);
                (declared.or(others), declared.is_some())
            }
            (PathElement::Key(_) | PathElement::Value(_), Shape::List { element, .. }) => (Some(element), false),
            (_, Shape::Any) => (Some(schema), false),
            _ => (None, false),
        };
        node.is_member |= is_declared;
        if let Some(inner) = inner {
            node.children = with_declared_parents(inner, std::mem::take(&mut node.children));
        }
    }
    set
}

/// What differs between two values; `None` is an absent one.
pub(super) fn compare<'s: 'a, 'a, S: Schema<'s>>(
    schema: S,
    old: Option<&'a Value>,
    new: Option<&'a Value>,
) -> Compared<'a> {
    if old.zip(new).map_or(old.is_none() && new.is_none(), |(old, new)| json::are_equal(old, new)) {
        return Default::default();
    }
    let own = Change::of_presence(old.is_some(), new.is_some());
    let present = |value: Option<&'a Value>| value.map(|value| parts(schema, value));
    let within = match (present(old), present(new)) {
        (Some(Parts::Object { fields: old, others }), Some(Parts::Object { fields: new, .. })) => {
            compare_fields(schema, others, Some(old), Some(new))
        }
        (Some(Parts::Object { fields, others }), None) => compare_fields(schema, others, Some(fields), None),
        (None, Some(Parts::Object { fields, others })) => compare_fields(schema, others, None, Some(fields)),
        (Some(Parts::List { elements: old, element, kind }), Some(Parts::List { elements: new, .. })) => {
            compare_elements(element, kind, old, new)
        }
        (Some(Parts::List { elements, element, kind }), None) => compare_elements(element, kind, elements, &[]),
        (None, Some(Parts::List { elements, element, kind })) => compare_elements(element, kind, &[], elements),
        _ => return (Changes::default(), own.or(Some(Change::Modified))),
    };
    (within, own)
}

pub(super) fn compare_fields<'s: 'a, 'a, S: Schema<'s>>(
    schema: S,
    others: Option<S>,
    old: Option<&'a Map<String, Value>>,
    new: Option<&'a Map<String, Value>>,
) -> Changes<'a> {
    let mut changes = Changes::default();
    let mut names: Vec<&'a String> = old.into_iter().chain(new).flat_map(Map::keys).collect();
    names.sort();
    names.dedup();
    for name in names {
        if let Some(inner) = field_type(schema, others, name) {
            let [old, new] = [old, new].map(|fields| json::field(fields?, name));
            let (within, own) = compare(inner, old, new);
            changes.add(PathElement::field(name), own, within);
        }
    }
    changes
}

fn compare_elements<'s: 'a, 'a, S: Schema<'s>>(
    element: S,
    kind: ListKind<'s>,
    old: &'a [Value],
    new: &'a [Value],
) -> Changes<'a> {
    let mut elements = Elements::new();
    for (state, values) in [(State::Before, old), (State::After, new)] {
        for value in values {
            if let Ok(path) = list_element(element, kind, value) {
                elements.push(path, state, value);
            }
        }
    }
    let changes = elements.changes(|old, new| Ok::<_, Infallible>(compare(element, old, new)));
    changes.unwrap_or_else(|never| match never {})
}

/// What the schema refuses in an applied configuration, as `.spec.foo: field not declared in schema`.
pub(super) fn mistakes<'s, S: Schema<'s>>(schema: S, value: &Value) -> Vec<String> {
    let mut found = Vec::new();
    find_mistakes(schema, value, &Path::Root, &mut found);
    found.truncate(MISTAKES_MAX);
    found
}

/// The path of a value, which is formatted only for an error.
enum Path<'a> {
    Root,
    Child(&'a Path<'a>, &'a PathElement<'a>),
}

impl fmt::Display for Path<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Root => Ok(()),
            Self::Child(parent, PathElement::Field(name)) => write!(f, "{parent}.{}", abridged(name)),
            Self::Child(parent, element) => write!(f, "{parent}{}", abridged(&element.to_string())),
        }
    }
}

fn find_mistakes<'s, S: Schema<'s>>(schema: S, value: &Value, path: &Path<'_>, found: &mut Vec<String>) {
    let expected = match (schema.shape(), value) {
        (_, Value::Null) | (Shape::Any, _) => return,
        (Shape::Object { others, .. }, Value::Object(fields)) => {
            for (name, value) in fields {
                if found.len() >= MISTAKES_MAX {
                    break;
                }
                let field = PathElement::field(name);
                let path = Path::Child(path, &field);
                match field_type(schema, others, name) {
                    Some(inner) => find_mistakes(inner, value, &path, found),
                    None => found.push(format!("{path}: field not declared in schema")),
                }
            }
            return;
        }
        (Shape::List { element, kind }, Value::Array(elements)) => {
            let mut seen = BTreeSet::new();
            for (index, value) in elements.iter().enumerate() {
                if found.len() >= MISTAKES_MAX {
                    break;
                }
                if kind == ListKind::Atomic {
                    let index = PathElement::Index(i64::try_from(index).unwrap_or(i64::MAX));
                    find_mistakes(element, value, &Path::Child(path, &index), found);
                    continue;
                }
                let element_path = match list_element(element, kind, value) {
                    Ok(element_path) => element_path,
                    Err(why) => {
                        found.push(format!("{path}: element {index}: {why}"));
                        continue;
                    }
                };
                find_mistakes(element, value, &Path::Child(path, &element_path), found);
                if let Some(duplicate) = seen.replace(element_path) {
                    found.push(format!("{path}: duplicate entries for key {duplicate}"));
                }
            }
            return;
        }
        (Shape::Object { .. }, _) => "map",
        (Shape::List { .. }, _) => "list",
        (Shape::Scalar(ScalarType::String), Value::String(_))
        | (Shape::Scalar(ScalarType::Number), Value::Number(_))
        | (Shape::Scalar(ScalarType::Boolean), Value::Bool(_)) => return,
        (Shape::Scalar(ScalarType::Any), value) if Scalar::of(value).is_some() => return,
        (Shape::Scalar(ScalarType::String), _) => "string",
        (Shape::Scalar(ScalarType::Number), _) => "numeric (int or float)",
        (Shape::Scalar(ScalarType::Boolean), _) => "boolean",
        (Shape::Scalar(ScalarType::Any), _) => "any scalar",
    };
    found.push(format!("{path}: expected {expected}, got {value}"));
}

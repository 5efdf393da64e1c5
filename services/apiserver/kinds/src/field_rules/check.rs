//! Checks of single fields: required, one of some values, a format, a length, a range.

use std::{collections::BTreeSet, sync::LazyLock};

use apiserver_request::Causes;
use proto::{
    codec::{Cardinality, Field, FieldType, Scalar, schema},
    schema::{FieldRules, Format},
    wire::{Fields, Value},
};
use smallvec::SmallVec;

use super::{
    formats,
    tree::{Branch, Path, Tree, fields, map_entry, text},
};
use crate::Draft;

static TREE: LazyLock<Tree> = LazyLock::new(|| {
    Tree::new(|rules| {
        let has_bound = rules.min.or(rules.max).is_some() || rules.length_max + rules.items_max > 0;
        let has_format = rules.format() != Format::Any || rules.key_format() != Format::Any;
        rules.required || has_bound || has_format || !rules.one_of.is_empty() || !rules.unique.is_empty()
    })
});

/// The part of an object that a write changes.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Part {
    AllButStatus,
    Status,
}

/// Adds the errors of an object of this message.
pub(crate) fn check(message: &str, draft: &Draft, part: Part, causes: &mut Causes) {
    let Some(root) = TREE.root(message) else { return };
    let is_in_part = |branch: &&Branch| (branch.field.json_name == "status") == (part == Part::Status);
    let mut branches = root.iter().filter(is_in_part).peekable();
    if branches.peek().is_some() {
        let encoded = values(draft.encoded());
        branches.for_each(|branch| check_field(branch, &encoded, &Path::Root, causes));
    }
}

fn values(message: &[u8]) -> SmallVec<[(u32, Value<'_>); 24]> {
    fields(message).map(|field| (field.number, field.value)).collect()
}

/// Whether [`check_field`] can report an error for a field that is absent.
fn is_checked_if_absent(branch: &Branch) -> bool {
    branch.is_struct_value() || branch.rules.as_ref().is_some_and(|rules| rules.required || rules.checks_empty)
}

fn check_field(branch: &Branch, message: &[(u32, Value<'_>)], parent: &Path<'_>, causes: &mut Causes) {
    let (field, path) = (branch.field, Path::Field(parent, branch.field));
    let mut elements: SmallVec<[Value<'_>; 8]> = SmallVec::new();
    for (number, value) in message {
        match (value, field.field_type) {
            _ if *number != field.number => {}
            (Value::Bytes(packed), FieldType::Scalar(Scalar::Int32 | Scalar::Int64)) if is_list(branch) => {
                let mut numbers = Fields::new(packed);
                elements.extend(std::iter::from_fn(|| numbers.varint().ok().map(Value::Varint)));
            }
            _ => elements.push(*value),
        }
    }
    let is_scalar = matches!(field.field_type, FieldType::Scalar(_));
    let is_single = matches!(field.cardinality, Cardinality::Single | Cardinality::Optional);
    let checks_empty = branch.rules.as_ref().is_some_and(|rules| rules.checks_empty);
    if let Some(rules) = &branch.rules {
        let is_blank = ((is_scalar && is_single) || branch.is_struct_value()) && elements[..] == [Value::Bytes(b"")];
        if rules.required && (elements.is_empty() || is_blank) {
            causes.required(path, &rules.detail);
            if !checks_empty {
                return;
            }
        }
        if rules.items_max > 0 && elements.len() > rules.items_max as usize {
            return causes.too_many(path, elements.len(), rules.items_max as usize);
        }
        if !rules.unique.is_empty() {
            check_unique(field, &rules.unique, &elements, &path, causes);
        }
    }
    if elements.is_empty() && (branch.is_struct_value() || (checks_empty && is_scalar && is_single)) {
        let is_number = matches!(field.field_type, FieldType::Scalar(Scalar::Int32 | Scalar::Int64));
        elements.push(if is_number { Value::Varint(0) } else { Value::Bytes(b"") });
    }
    for (index, element) in elements.into_iter().enumerate() {
        match (field.cardinality, element) {
            (Cardinality::List, _) => check_value(branch, element, &Path::Index(&path, index), causes),
            (Cardinality::Map, Value::Bytes(entry)) => {
                let (key, value) = map_entry(entry);
                let format = branch.rules.as_ref().map_or(Format::Any, |rules| rules.key_format());
                formats::check(format, key, &path, causes);
                check_value(branch, value, &Path::Key(&path, key), causes);
            }
            _ => check_value(branch, element, &path, causes),
        }
    }
}

fn check_unique(field: &Field, key: &str, elements: &[Value<'_>], path: &Path<'_>, causes: &mut Causes) {
    let number = match field.field_type {
        FieldType::Message(message) => schema().json_field(message, key).map(|key| key.number),
        FieldType::Scalar(_) => None,
    };
    let mut seen = BTreeSet::new();
    for (index, element) in elements.iter().enumerate() {
        let key = match (number, element) {
            (Some(number), Value::Bytes(message)) => {
                fields(message).find(|field| field.number == number).map_or("", |field| text(field.value))
            }
            _ => text(*element),
        };
        if !seen.insert(key) {
            causes.duplicate(Path::Index(path, index), key);
        }
    }
}

fn is_list(branch: &Branch) -> bool {
    branch.field.cardinality == Cardinality::List
}

fn check_value(branch: &Branch, value: Value<'_>, path: &Path<'_>, causes: &mut Causes) {
    if let (Some(branches), Value::Bytes(message)) = (TREE.below(branch), value) {
        let encoded = values(message);
        // Most fields are absent. Numbers that share a bit only cause a needless check.
        let bit = |number: u32| 1_u64 << (number % u64::BITS);
        let present = encoded.iter().fold(0_u64, |bits, (number, _)| bits | bit(*number));
        for inner in branches {
            if (present & bit(inner.field.number)) != 0 || is_checked_if_absent(inner) {
                check_field(inner, &encoded, path, causes);
            }
        }
    }
    let Some(rules) = &branch.rules else { return };
    match (branch.field.field_type, value) {
        (FieldType::Scalar(Scalar::String), _) => check_text(rules, text(value), path, causes),
        (FieldType::Scalar(Scalar::Bytes), Value::Bytes(bytes)) => check_length(rules, bytes.len(), path, causes),
        (_, Value::Varint(number)) => check_number(rules, number as i64, path, causes),
        _ => {}
    }
}

fn check_text(rules: &FieldRules, value: &str, path: &Path<'_>, causes: &mut Causes) {
    if !rules.one_of.is_empty() && !rules.one_of.iter().any(|supported| supported == value) {
        causes.not_supported(path, value, &rules.one_of.iter().map(String::as_str).collect::<Vec<_>>());
    }
    check_length(rules, value.len(), path, causes);
    formats::check(rules.format(), value, path, causes);
}

fn check_length(rules: &FieldRules, length: usize, path: &Path<'_>, causes: &mut Causes) {
    if rules.length_max > 0 && length > rules.length_max as usize {
        causes.too_long(path, rules.length_max as usize);
    }
}

fn check_number(rules: &FieldRules, value: i64, path: &Path<'_>, causes: &mut Causes) {
    let detail = match (rules.min, rules.max) {
        (Some(min), Some(max)) if value < min || value > max => format!("must be between {min} and {max}, inclusive"),
        (Some(min), _) if value < min => format!("must be greater than or equal to {min}"),
        (_, Some(max)) if value > max => format!("must be less than or equal to {max}"),
        _ => return,
    };
    causes.invalid_number(path, value, if rules.detail.is_empty() { &detail } else { &rules.detail });
}

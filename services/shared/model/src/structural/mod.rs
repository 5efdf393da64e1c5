//! Structural schemas: what a CustomResourceDefinition says about its objects.
//!
//! [`Structural::compile`] prepares a version's schema once. Then it removes unknown fields, sets defaults, validates, tells
//! patches and server-side apply which lists merge, and shows the CEL rules of each part. Objects are given whole, as JSON with
//! `apiVersion`, `kind` and `metadata`.

mod compile;
mod defaults;
mod field_path;
mod path;
mod pattern;
mod prune;
#[cfg(test)]
mod tests;
mod types;
mod unchanged;
mod validate;
mod violation;

use std::collections::BTreeMap;

use proto::k8s::{apiextensions::v1::ValidationRule, meta::v1::StatusCause};
use serde_json::Value;

pub use self::{
    pattern::Pattern,
    types::ObjectType,
    unchanged::Counterparts,
    validate::{is_known_format, rules_blocked},
};

/// The schema of a value, and of all values within it.
#[derive(Clone, Debug, Default)]
pub struct Structural {
    /// `None` for an int-or-string, and for values of any type.
    pub value_type: Option<ValueType>,
    pub is_nullable: bool,
    /// `x-kubernetes-int-or-string`
    pub is_int_or_string: bool,
    /// `x-kubernetes-preserve-unknown-fields`: undeclared fields are kept.
    pub preserves_unknown_fields: bool,
    /// `x-kubernetes-embedded-resource`: an object with apiVersion, kind and metadata.
    pub is_embedded_resource: bool,
    pub default: Option<Box<Value>>,
    /// The declared fields of an object.
    pub properties: BTreeMap<String, Self>,
    /// The values of the other fields.
    pub additional_properties: Additional,
    /// The elements of a list.
    pub items: Option<Box<Self>>,
    pub list_type: ListType,
    /// The fields that identify an element of a list with the type `map`.
    pub list_map_keys: Vec<String>,
    /// `x-kubernetes-map-type: atomic`: the object has one owner.
    pub is_atomic: bool,
    pub validation: Option<Box<ValueValidation>>,
    /// `x-kubernetes-validations`: rules in CEL.
    pub rules: Vec<ValidationRule>,
    pub contents: Contents,
}

/// What this schema or one within it has. Values are only searched where there is something to find.
#[derive(Clone, Copy, Debug, Default)]
pub struct Contents {
    pub has_rules: bool,
    has_embedded_resources: bool,
    /// Lists of the types `set` or `map`.
    has_unique_lists: bool,
}

/// The type of a value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ValueType {
    Array,
    Boolean,
    Integer,
    Number,
    Object,
    String,
}

/// `additionalProperties`
#[derive(Clone, Debug, Default)]
pub enum Additional {
    /// Other fields are unknown.
    #[default]
    None,
    /// `true`: the keys are free, and their values have no known fields.
    Allowed,
    Typed(Box<Structural>),
}

/// `x-kubernetes-list-type`
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum ListType {
    #[default]
    Atomic,
    Set,
    Map,
}

/// Restrictions of a value that say nothing about its structure.
#[derive(Clone, Debug, Default)]
pub struct ValueValidation {
    pub format: String,
    pub maximum: Option<f64>,
    pub is_maximum_exclusive: bool,
    pub minimum: Option<f64>,
    pub is_minimum_exclusive: bool,
    pub multiple_of: Option<f64>,
    pub max_length: Option<i64>,
    pub min_length: Option<i64>,
    pub max_items: Option<i64>,
    pub min_items: Option<i64>,
    pub max_properties: Option<i64>,
    pub min_properties: Option<i64>,
    pub pattern: Option<Pattern>,
    /// Empty: every value is allowed.
    pub allowed: Vec<Value>,
    pub required: Vec<String>,
    pub all_of: Vec<Nested>,
    pub any_of: Vec<Nested>,
    pub one_of: Vec<Nested>,
    pub not: Option<Box<Nested>>,
}

/// Restrictions below `allOf`, `anyOf`, `oneOf` or `not`.
#[derive(Clone, Debug, Default)]
pub struct Nested {
    /// Only for int-or-strings.
    pub value_type: Option<ValueType>,
    pub validation: ValueValidation,
    pub properties: BTreeMap<String, Self>,
    pub additional_properties: Option<Box<Self>>,
    pub items: Option<Box<Self>>,
    pub rules: Vec<ValidationRule>,
}

/// One way in which an object breaks its schema, as clients see it.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Violation {
    /// `spec.replicas`
    pub field: String,
    /// `FieldValueInvalid`
    pub reason: &'static str,
    /// `Invalid value: -1: spec.replicas in body should be greater than or equal to 0`
    pub message: String,
}

impl From<Violation> for StatusCause {
    fn from(violation: Violation) -> Self {
        Self { reason: violation.reason.to_owned(), message: violation.message, field: violation.field }
    }
}

impl ValueType {
    pub fn of_name(name: &str) -> Option<Self> {
        Some(match name {
            "array" => Self::Array,
            "boolean" => Self::Boolean,
            "integer" => Self::Integer,
            "number" => Self::Number,
            "object" => Self::Object,
            "string" => Self::String,
            _ => return None,
        })
    }

    pub fn name(self) -> &'static str {
        match self {
            Self::Array => "array",
            Self::Boolean => "boolean",
            Self::Integer => "integer",
            Self::Number => "number",
            Self::Object => "object",
            Self::String => "string",
        }
    }
}

impl Structural {
    /// The schema of a field of this object, declared or not.
    pub fn field(&self, name: &str) -> Option<&Self> {
        self.properties.get(name).or(match &self.additional_properties {
            Additional::Typed(schema) => Some(schema),
            Additional::None | Additional::Allowed => None,
        })
    }
}

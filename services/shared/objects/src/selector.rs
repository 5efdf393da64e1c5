//! Label selectors ([`Labels`]) and field selectors ([`Fields`]).
//!
//! [`Labels::exactly`] is for the map of a Service or ReplicationController, [`Labels::of`] for a `LabelSelector`, and
//! [`Labels::parse`] for the text of `kubectl -l`.

mod fields;
mod labels;

pub use fields::{FieldTerm, Fields};
pub use labels::{Labels, Operator, Requirement};

/// An invalid selector. The message names the invalid part and what is expected.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    #[error("unable to parse requirement: found '{found}', expected: {expected}")]
    Syntax { found: String, expected: &'static str },
    #[error("unable to parse requirement: key {key:?}: {reason}")]
    Key { key: String, reason: String },
    #[error("unable to parse requirement: values[0][{key}]: Invalid value: {value:?}: {reason}")]
    Value { key: String, value: String, reason: String },
    #[error("for '{operator}' operator, {reason}")]
    Operator { operator: String, reason: &'static str },
    #[error("{operator:?} is not a valid label selector operator: use In, NotIn, Exists or DoesNotExist")]
    UnknownOperator { operator: String },
    #[error("invalid selector: '{selector}'; can't understand '{part}': use path=value or path!=value")]
    Field { selector: String, part: String },
}

//! The registry of stored resources, with the defaults and validation of each kind.
//!
//! A kind has a [`Strategy`] if it needs rules of its own. All rules are pure functions.

mod catalog;
mod causes;
mod conditions;
pub(crate) mod conversion;
pub(crate) mod custom;
mod deprecated_labels;
mod field_rules;
mod filter;
mod kind;
pub(crate) mod meta;
mod object;
pub(crate) mod replacement;
mod strategy;
pub(crate) mod warnings;

pub use catalog::{Catalog, RegisteredResource};
pub use causes::Causes;
pub use filter::Filter;
pub use kind::Settings;
pub(crate) use kind::{
    certificate_request::{approve, complete_status},
    pod_certificate::validate_issue_time,
    priorityclass::SYSTEM_CLASSES,
    service::cluster_addresses,
    validate_pod_annotations,
};
pub use object::{AnyObject, DecodeError, Shape};
pub use strategy::{Allocation, DynStrategy, Pool, Strategy, Typed};

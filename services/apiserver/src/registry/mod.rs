//! The registry of stored resources, with the defaults and validation of each kind.
//!
//! A kind has a [`Strategy`] if it needs rules of its own. All rules are pure functions.

mod catalog;
mod conditions;
pub(crate) mod conversion;
pub(crate) mod custom;
pub(crate) mod default_tolerations;
mod deprecated_labels;
mod field_rules;
mod filter;
pub(crate) mod flow_defaults;
mod kind;
pub(crate) mod meta;
mod object;
pub(crate) mod policy;
pub(crate) mod replacement;
mod resource;
mod strategy;
pub(crate) mod warnings;

pub(crate) use self::kind::{
    certificate_request::{approve, complete_status},
    ipaddress,
    pod_certificate::validate_issue_time,
    priorityclass::SYSTEM_CLASSES,
    service::cluster_addresses,
    validate_pod_annotations,
};
pub use self::{
    catalog::Catalog,
    filter::Filter,
    kind::Settings,
    object::{AnyObject, DecodeError, Shape},
    resource::RegisteredResource,
    strategy::{Allocation, DynStrategy, Pool, Strategy, Typed},
};

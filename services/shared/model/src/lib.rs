//! The API's machinery: schemas, patches, field ownership, JSONPath, and the tables of `kubectl get`. Pure functions: no
//! I/O, no clock, no async.
//!
//! Helpers for objects are in the crate `objects`. Those that earlier releases had here are exported again.

#![cfg_attr(test, allow(clippy::unwrap_used))]

pub mod footprint;
pub mod jsonpath;
pub mod managed_fields;
pub mod patch;
pub mod re2;
pub mod schema;
pub mod structural;
pub mod table;

mod deprecated;

pub use objects::{
    certificates, condition, cron, custom_resource, disruption, int_or_percent, ip_family, job, json, load_balancer,
    meta, node, pem, pod, quota, rbac, resource_claim, resources, selector, validate, volume, yaml,
};

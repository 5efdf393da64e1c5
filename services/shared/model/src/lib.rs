//! Kubernetes' rules for objects, shared by all crates. Pure functions: no I/O, no clock, no async.
//!
//! Label and field selectors, validation of names, owner references and finalizers, conditions, resource amounts, quota
//! scopes, QoS classes, RBAC rules, JSON and strategic merge patches, field ownership, YAML manifests, and the tables of
//! `kubectl get`.

#![cfg_attr(test, allow(clippy::unwrap_used))]

pub mod certificates;
pub mod condition;
pub mod cron;
pub mod custom_resource;
pub mod disruption;
pub mod footprint;
pub mod int_or_percent;
pub mod ip_family;
pub mod job;
pub mod json;
pub mod jsonpath;
pub mod load_balancer;
pub mod managed_fields;
pub mod meta;
pub mod node;
pub mod patch;
pub mod pem;
pub mod pod;
pub mod quota;
pub mod rbac;
pub mod re2;
pub mod resource_claim;
pub mod resources;
pub mod schema;
pub mod selector;
pub mod structural;
pub mod table;
pub mod validate;
pub mod volume;
pub mod yaml;

mod deprecated;

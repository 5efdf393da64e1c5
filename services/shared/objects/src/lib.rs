//! Helpers for Kubernetes' objects, shared by all crates. Pure functions: no I/O, no clock, no async.
//!
//! Label and field selectors, validation of names, owner references, conditions, resource amounts, quota scopes, QoS
//! classes, RBAC rules, cron schedules and YAML manifests.
//!
//! Names that components agree on are declared once: [`phase`], [`condition`], [`reason`], [`label`], [`annotation`],
//! [`taint`], [`finalizer`], [`secret_type`] and [`signer`].

#![cfg_attr(test, allow(clippy::unwrap_used))]

pub mod annotation;
pub mod certificates;
pub mod condition;
pub mod cron;
pub mod custom_resource;
pub mod daemon_placement;
pub mod disruption;
pub mod failover;
pub mod fencing;
pub mod finalizer;
pub mod gateway;
pub mod gitops;
pub mod image_platform;
pub mod int_or_percent;
pub mod ip_family;
pub mod job;
pub mod json;
pub mod k3s;
pub mod kubeadm;
pub mod label;
pub mod load_balancer;
pub mod meta;
pub mod node;
pub mod pem;
pub mod phase;
pub mod pod;
pub mod quota;
pub mod rbac;
pub mod reason;
pub mod resource_claim;
pub mod resources;
pub mod route_conflict;
pub mod secret_type;
pub mod selector;
pub mod signer;
pub mod taint;
pub mod unicode;
pub mod validate;
pub mod volume;
pub mod yaml;
pub mod zone;

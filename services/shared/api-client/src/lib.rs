//! The API client: typed calls, informer caches fed by one watch stream, an event recorder, kubeconfig files, retry
//! with backoff.
//!
//! All components use the API through this crate. Controllers are built with `controller-runtime`; tests use the fake
//! API server of `client-testing`.
#![cfg_attr(test, allow(clippy::unwrap_used))]

mod acting;
mod backoff;
mod client;
mod config;
mod credentials;
pub mod denied_by;
mod deprecated;
mod dynamic;
pub mod error;
pub mod events;
mod exec_plugin;
mod fence;
pub mod kubeconfig;
pub mod panics;
mod partial;
mod reflector;
mod rest;
mod transport;
pub mod unreadable;

pub use backoff::Backoff;
pub use client::{
    Client, DeleteResponse, Observer, PatchKind, PodBinding, Selection, Target, WatchRequest, WatchResponse, WatchSet,
    target,
};
pub use config::{Config, ConfigError, MASTERS_EXTENSION, servers_of};
pub use credentials::Impersonation;
pub use dynamic::{CUSTOM_ARM, DynamicObject, target_of};
pub use error::Error;
pub use fence::{Fence, FenceRequest};
pub use partial::Partial;
pub use reflector::{
    Aggregate, Builder, Cache, Change, Changes, Entry, Handle, MetaAggregate, ObjectName, ReadGuard, Reflector,
};

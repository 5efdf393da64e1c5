//! The crate to build on: typed client, informer caches, event recorder, work queue, controllers, leader election, and with the
//! feature `testing` (on by default) a fake API server and sandboxes.
//!
//! It re-exports `api-client`, `controller-runtime` and `client-testing`. Released paths stay as they are.

mod deprecated;

pub use api_client::{
    Backoff, Builder, Cache, Change, Changes, Client, Config, ConfigError, DeleteResponse, DynamicObject, Entry, Error,
    MASTERS_EXTENSION, Partial, PatchKind, PodBinding, ReadGuard, Reflector, Selection, Target, WatchRequest,
    WatchResponse, WatchSet, error, events, kubeconfig, servers_of, target, target_of,
};
#[cfg(feature = "testing")]
pub use client_testing::{Sandbox, contract, fake};
pub use controller_runtime::{Action, Controller, Executor, Key, Outcome, Queue, leader_election as election};
#[allow(deprecated)]
pub use deprecated::Cut;

/// What controllers plan.
pub mod action {
    #[allow(deprecated)]
    pub use crate::deprecated::{Note, Telling};
    pub use api_client::events::reference;
    pub use controller_runtime::action::*;
}

/// Controllers, and the manager that runs them.
pub mod controller {
    #[allow(deprecated)]
    pub use crate::deprecated::Host;
    pub use controller_runtime::{Controller, Explanation, Key, Manager, Running, Watches};
}

//! RBAC: what roles and their bindings allow.
//!
//! An index of all roles and bindings by subject follows the store, so that a decision reads no object and copies nothing.

pub mod defaults;
mod index;

use std::sync::atomic::{AtomicBool, Ordering};

use apiserver_request::{RequestContext, status_error::Result};
use apiserver_storage::{Entry, Event, Objects, keys};
use objects::rbac::{GROUP, Request};
use parking_lot::RwLock;
use proto::{
    codec::{ResourceInfo, schema},
    k8s::rbac::v1::PolicyRule,
};

pub(super) use self::defaults::node_rules;
pub use self::index::missing_role;
use self::{defaults::Defaults, index::Index};

const KINDS: &[&str] = &["clusterroles", "clusterrolebindings", "roles", "rolebindings"];

pub struct Rbac {
    index: RwLock<Index>,
    has_loaded: AtomicBool,
}

impl Default for Rbac {
    /// Begins with the default roles: the API server creates those that are missing whenever it starts.
    fn default() -> Self {
        Self { index: RwLock::new(Index::of(Defaults::new())), has_loaded: AtomicBool::new(false) }
    }
}

/// What the roles of a user say about a request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AccessDecision {
    pub is_allowed: bool,
    /// Nobody else may allow it.
    pub is_denied: bool,
    /// Which binding allows it; or the bound roles that do not exist. May be empty.
    pub reason: String,
}

impl Rbac {
    /// Whether the index has the objects of this resource.
    pub fn covers(resource: &ResourceInfo) -> bool {
        resource.resource.group == GROUP
    }

    /// Fills the index from the store, at one revision.
    ///
    /// # Errors
    /// The store's.
    pub async fn load(&self, objects: &Objects, revision: i64) -> Result<()> {
        let is_first = !self.has_loaded.load(Ordering::Acquire);
        let mut index = if is_first { Index::of(Defaults::new()) } else { Index::default() };
        for info in KINDS.iter().filter_map(|plural| schema().resource(GROUP, plural)) {
            let prefix = keys::resource_prefix(info);
            let add = |entry: &Entry| {
                let name = &entry.key[prefix.len()..];
                let (namespace, name) = name.split_once('/').unwrap_or(("", name));
                index.set(&info.resource.plural, namespace, name, Some(&entry.raw));
            };
            objects.for_each(&prefix, revision, add).await?;
        }
        *self.index.write() = index;
        self.has_loaded.store(true, Ordering::Release);
        Ok(())
    }

    /// Applies a change from the watch cache.
    pub fn observe(&self, event: &Event) {
        if Self::covers(event.resource) && !event.is_unreadable() {
            let raw = event.object().map(|object| &*object.raw);
            self.index.write().set(&event.resource.resource.plural, &event.namespace, &event.name, raw);
        }
    }

    /// Stores a role or binding.
    #[cfg(test)]
    pub fn set<K: proto::Kind>(&self, plural: &str, namespace: &str, name: &str, object: &K) {
        self.index.write().set(plural, namespace, name, Some(&object.encode_to_vec()));
    }

    /// Whether the user may do this. `namespace` is empty for cluster-scoped requests, and for those over all namespaces.
    pub(crate) fn allows(&self, context: &RequestContext, namespace: &str, request: &Request<'_>) -> bool {
        self.index.read().allows(context, namespace, request)
    }

    /// As [`Self::allows`], with the reason.
    pub fn explain(&self, context: &RequestContext, namespace: &str, request: &Request<'_>) -> AccessDecision {
        self.index.read().explain(context, namespace, request)
    }

    /// All rules that apply to the user in a namespace, and errors about roles that do not exist.
    pub fn rules(&self, context: &RequestContext, namespace: &str) -> (Vec<PolicyRule>, Vec<String>) {
        self.index.read().rules(context, namespace)
    }

    /// The rules of a Role (with a namespace) or ClusterRole.
    pub fn rules_of_role(&self, namespace: &str, name: &str) -> Option<Vec<PolicyRule>> {
        self.index.read().role(namespace, name).map(<[PolicyRule]>::to_vec)
    }
}

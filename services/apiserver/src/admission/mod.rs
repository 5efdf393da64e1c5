//! Admission control: the cluster's rules for what is written, in addition to those of the object's kind.
//!
//! `rules` lists the built-in ones, `dynamic` runs the users' policies and webhooks, and `quota` comes last, in the
//! transaction of the write.

mod cache;
pub(crate) mod cluster;
pub(crate) mod decode;
pub(crate) mod disruption_budget;
pub(crate) mod dynamic;
mod inherited_mistakes;
mod matching;
mod namespace_locks;
mod nodes;
mod pod_security;
pub(crate) mod policy;
mod quota;
pub(crate) mod request;
pub(crate) mod rule;
pub(crate) mod rules;
pub(crate) mod versions;
mod webhooks;

use std::sync::Arc;

pub(crate) use self::{cache::AdmissionCache, quota::QuotaCharge};
use self::{cluster::Cluster, dynamic::DynamicAdmission, namespace_locks::NamespaceLocks, quota::QuotaAdmission};
use crate::storage::Event;

/// Admission control of one API server.
pub(crate) struct Admission {
    pub cluster: Arc<Cluster>,
    pub dynamic: DynamicAdmission,
    pub quotas: QuotaAdmission,
    /// Evictions of one namespace would only conflict with each other.
    pub evictions: NamespaceLocks,
}

impl Admission {
    pub fn new(cluster: Cluster) -> Self {
        let cluster = Arc::new(cluster);
        let quotas = QuotaAdmission::new(cluster.objects.clone(), cluster.catalog.clone(), cluster.cache.clone());
        Self { dynamic: DynamicAdmission::new(cluster.clone()), cluster, quotas, evictions: NamespaceLocks::default() }
    }

    pub fn cache(&self) -> &AdmissionCache {
        &self.cluster.cache
    }

    /// Applies a change from the watch cache.
    pub fn observe(&self, event: &Event) {
        self.cluster.cache.observe(event);
        self.dynamic.observe(event);
    }
}

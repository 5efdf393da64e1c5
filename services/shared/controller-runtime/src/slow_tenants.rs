//! [`SlowTenants`]: the tenants that hold up workers of a controller, and their waiting keys. Pure.

use std::collections::{HashMap, VecDeque};

use crate::Key;

/// A tenant with this many workers of its own gets no shared worker.
const WORKERS_PER_TENANT: usize = 8;
/// For all tenants together. Each worker may hold seats of the API server.
const WORKERS_MAX: usize = 64;

#[derive(Default)]
pub(crate) struct SlowTenants {
    tenants: HashMap<String, Tenant>,
    workers: usize,
}

#[derive(Default)]
struct Tenant {
    workers: usize,
    waiting: VecDeque<Key>,
}

impl SlowTenants {
    /// Dedicates a worker to a tenant. Returns false at the limit.
    pub(crate) fn add_worker(&mut self, tenant: &str) -> bool {
        if self.workers == WORKERS_MAX {
            return false;
        }
        self.workers += 1;
        self.tenants.entry(tenant.to_owned()).or_default().workers += 1;
        true
    }

    pub(crate) fn may_defer(&self) -> bool {
        self.workers >= WORKERS_PER_TENANT
    }

    /// Keeps a key for its tenant's workers, if there are enough of them. Returns whether it did.
    pub(crate) fn defer(&mut self, tenant: &str, key: &Key) -> bool {
        let tenant = self.tenants.get_mut(tenant).filter(|tenant| tenant.workers >= WORKERS_PER_TENANT);
        tenant.map(|tenant| tenant.waiting.push_back(key.clone())).is_some()
    }

    /// The next key for one of a tenant's workers. If there is none, that worker must end.
    pub(crate) fn next_or_leave(&mut self, name: &str) -> Option<Key> {
        let tenant = self.tenants.get_mut(name)?;
        if let Some(key) = tenant.waiting.pop_front() {
            return Some(key);
        }
        self.workers -= 1;
        tenant.workers -= 1;
        if tenant.workers == 0 {
            self.tenants.remove(name);
        }
        None
    }
}

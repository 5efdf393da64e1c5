//! Node lifecycle: a node that stops renewing its lease becomes not ready, is tainted, and its pods are evicted.

mod health;
mod plan;

use std::{
    sync::Arc,
    time::{Duration, Instant},
};

use api_client::Reflector;
use controller_runtime::{Action, Controller, Key, Watches};
use health::{Clocks, NodeHealthMap, NodeObjects};
use jiff::Timestamp;
use parking_lot::Mutex;
use proto::{
    Kind,
    k8s::{
        coordination::v1::Lease,
        core::v1::{Node, Pod},
        meta::v1::MicroTime,
    },
};
use tracing::info;

pub use plan::{NodeTimeouts, Snapshot, plan, ready_status};

/// Pods by the node they are bound to.
pub const BY_NODE: &str = "node";
const LEASES: &str = "kube-node-lease";

/// Finds a node's last renewal that the API server in this process knows of: its `renewTime`, and when it arrived.
pub type DeferredRenewals = Arc<dyn Fn(&str) -> Option<(MicroTime, Instant)> + Send + Sync>;

pub struct Nodes {
    deferred_renewals: DeferredRenewals,
    timeouts: NodeTimeouts,
    health: Arc<Mutex<NodeHealthMap>>,
}

impl Nodes {
    pub fn new(grace: Duration, eviction_after: Duration, deferred_renewals: DeferredRenewals) -> Self {
        let signed = |duration: Duration| duration.try_into().unwrap_or(jiff::SignedDuration::MAX);
        let timeouts = NodeTimeouts { grace: signed(grace), eviction_after: signed(eviction_after) };
        Self { deferred_renewals, timeouts, health: Arc::default() }
    }
}

impl Controller for Nodes {
    type Snapshot = Snapshot;
    const NAME: &'static str = "node";

    fn watches(&self, watches: Watches) -> Watches {
        let (health, health_of_pods) = (self.health.clone(), self.health.clone());
        watches
            .map::<Node>(move |caches, node| {
                let name = &node.meta().name;
                let present = caches.cache::<Node>().get("", name);
                let mut health = health.lock();
                let affected = health.update(name, present.as_deref(), Instant::now());
                if !affected.is_empty() {
                    let (zone, state) = health.zone_state(name).unzip();
                    let is_disrupted = health.is_disrupted();
                    info!(zone, ?state, is_disrupted, "the eviction rate for NotReady nodes changed");
                }
                affected.iter().chain([name]).map(|name| Key::new("", name)).collect()
            })
            .map::<Lease>(|_, lease| {
                let is_node = lease.meta().namespace == LEASES;
                is_node.then(|| Key::new("", &lease.meta().name)).into_iter().collect()
            })
            .index::<Pod>(BY_NODE, |pod| {
                let node = &objects::pod::spec(pod).node_name;
                (!node.is_empty()).then(|| node.clone()).into_iter().collect()
            })
            .map::<Pod>(move |caches, pod| {
                health_of_pods.lock().update_pod(pod, Instant::now());
                let node = &objects::pod::spec(pod).node_name;
                let is_needed = !node.is_empty() && plan::needs_pods(caches.cache::<Node>().get("", node).as_deref());
                is_needed.then(|| Key::new("", node)).into_iter().collect()
            })
    }

    fn observe(&self, caches: &Reflector, key: &Key, now: Timestamp) -> Option<Snapshot> {
        let node = caches.cache::<Node>().get("", &key.name);
        let pods = plan::needs_pods(node.as_deref()).then(|| caches.cache::<Pod>().by_index(BY_NODE, &key.name));
        let pods = pods.unwrap_or_default();
        let mut health = self.health.lock();
        if node.is_none() && pods.is_empty() {
            health.forget(&key.name);
            return None;
        }
        let lease = caches.cache::<Lease>().get(LEASES, &key.name);
        let deferred = (self.deferred_renewals)(&key.name);
        let clocks = Clocks { now, instant: Instant::now(), current_since: caches.current_since() };
        Some(health.snapshot(&key.name, NodeObjects { node, lease, deferred, pods }, clocks, self.timeouts))
    }

    fn plan(snapshot: &Snapshot) -> Vec<Action> {
        plan(snapshot)
    }
}

#[cfg(test)]
mod outages;
#[cfg(test)]
mod tests;

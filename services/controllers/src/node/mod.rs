//! Node lifecycle: a node that stops renewing its lease becomes not ready, is tainted, and its pods are evicted.

mod classes;
mod confirmation;
mod eviction;
pub mod failover;
mod health;
mod plan;
mod timers;

use std::{
    sync::Arc,
    time::{Duration, Instant},
};

use api_client::{Client, Error, Reflector, Selection};
use classes::{PodTallies, needed_pods};
use confirmation::{Confirmations, Silence};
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
use tracing::{info, warn};

pub use plan::{NodeTimeouts, Snapshot, plan, ready_status};

/// Pods by the node they are bound to.
pub const BY_NODE: &str = "node";
const LEASES: &str = "kube-node-lease";
const READ_TIMEOUT: Duration = Duration::from_secs(10);

/// Finds a node's last renewal that the API server in this process knows of: its `renewTime`, and when it arrived.
pub type DeferredRenewals = Arc<dyn Fn(&str) -> Option<(MicroTime, Instant)> + Send + Sync>;

pub struct Nodes {
    /// The client that fills the caches.
    client: Client,
    confirmations: Mutex<Confirmations>,
    deferred_renewals: DeferredRenewals,
    timeouts: NodeTimeouts,
    health: Arc<Mutex<NodeHealthMap>>,
}

impl Nodes {
    pub fn new(client: Client, grace: Duration, eviction_after: Duration, deferred_renewals: DeferredRenewals) -> Self {
        let signed = |duration: Duration| duration.try_into().unwrap_or(jiff::SignedDuration::MAX);
        let timeouts = NodeTimeouts { grace: signed(grace), eviction_after: signed(eviction_after) };
        let client = client.with_timeout(READ_TIMEOUT);
        Self { client, confirmations: Mutex::default(), deferred_renewals, timeouts, health: Arc::default() }
    }

    /// Extends the grace period of a node until its silence is confirmed.
    fn confirm(&self, name: &str, snapshot: &mut Snapshot, renew_time: Option<MicroTime>, instant: Instant) {
        if snapshot.node.as_deref().is_none_or(plan::is_unreachable) {
            return self.confirmations.lock().forget(name);
        }
        let grace = snapshot.timeouts.grace.unsigned_abs();
        let duration: Duration = snapshot.now.duration_since(snapshot.heard_at).try_into().unwrap_or_default();
        let wait = self.confirmations.lock().check(name, Silence { duration, grace, renew_time }, instant);
        if !wait.is_zero() {
            let extension = duration.saturating_add(wait).saturating_sub(grace);
            snapshot.heard_at = snapshot.heard_at.checked_add(extension).unwrap_or(snapshot.now);
        }
    }
}

fn renew_time(lease: &Lease) -> Option<MicroTime> {
    lease.spec.as_ref()?.renew_time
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
            .aggregate::<Pod, PodTallies>()
            .on::<Pod>(move |caches, before, after| {
                let mut keys = Vec::new();
                for pod in before.into_iter().chain(after).filter(|pod| plan::is_marked(pod)) {
                    health_of_pods.lock().update_pod(pod, Instant::now());
                }
                let [old, new] =
                    [before, after].map(|pod| pod.map_or("", |pod| objects::pod::spec(pod).node_name.as_str()));
                let nodes = caches.cache::<Node>();
                // The last pod of a deleted node ends the tracking of that node.
                if !old.is_empty() && old != new && !nodes.contains("", old) {
                    keys.push(Key::new("", old));
                }
                if !new.is_empty() {
                    // The earlier state may have started an eviction timer that must now be canceled.
                    let node = nodes.get("", new);
                    let is_affected = before.into_iter().chain(after).any(|pod| plan::concerns(node.as_deref(), pod));
                    keys.extend(is_affected.then(|| Key::new("", new)));
                }
                keys
            })
    }

    async fn fetch(&self, _: &Reflector, key: &Key, _: Timestamp) {
        if !self.confirmations.lock().needs_read(&key.name) {
            return;
        }
        // A list, because the caches' client may list but not get. Without a resourceVersion it is linearizable.
        let selection = Selection { fields: format!("metadata.name={}", key.name), ..Selection::default() };
        match self.client.list::<Lease>(LEASES, selection).await {
            Ok((leases, _)) => {
                self.confirmations.lock().record_read(&key.name, leases.first().and_then(renew_time), Instant::now());
            }
            Err(error) => {
                warn!(%error, "cannot read the Lease of an unresponsive node; not marking the node unreachable yet");
                self.confirmations.lock().record_outage(Instant::now());
            }
        }
    }

    fn observe(&self, caches: &Reflector, key: &Key, now: Timestamp) -> Option<Snapshot> {
        let node = caches.cache::<Node>().get("", &key.name);
        let mut health = self.health.lock();
        if node.is_none()
            && caches.cache::<Pod>().count_by_index(BY_NODE, &key.name) == 0
            && !health.has_events_left(&key.name)
        {
            PodTallies::forget(caches, key);
            health.forget(&key.name);
            self.confirmations.lock().forget(&key.name);
            return None;
        }
        let lease = caches.cache::<Lease>().get(LEASES, &key.name);
        let deferred = (self.deferred_renewals)(&key.name);
        let clocks = Clocks { now, instant: Instant::now(), current_since: caches.current_since() };
        let renewed = lease.as_deref().and_then(renew_time);
        let mut snapshot = health.snapshot(&key.name, NodeObjects { node, lease, deferred }, clocks, self.timeouts);
        self.confirm(&key.name, &mut snapshot, renewed, clocks.instant);
        let pods = needed_pods(caches, key, &snapshot, &mut health);
        Some(health.with_pods(&key.name, snapshot, pods))
    }

    fn remember(&self, key: &Key, snapshot: &Snapshot, _: Result<(), &Error>) {
        self.health.lock().forget_events(&key.name, snapshot.events.len());
    }

    fn plan(snapshot: &Snapshot) -> Vec<Action> {
        plan(snapshot)
    }
}

#[cfg(test)]
mod lifecycle_tests;
#[cfg(test)]
mod outages;
#[cfg(test)]
mod tests;

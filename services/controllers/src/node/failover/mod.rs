//! Fast failover: probes the machine of a node that missed a renewal, and evicts its stateless pods if it is down (design 0103).

mod evidence;
mod plan;
#[cfg(test)]
mod tests;

use std::{
    collections::HashMap,
    sync::Arc,
    time::{Duration, Instant},
};

use api_client::{Client, Reflector, Selection};
use controller_runtime::{Action, Controller, Key, Watches};
use evidence::Evidence;
use futures::future::BoxFuture;
use jiff::Timestamp;
use objects::{
    condition,
    disruption::DISRUPTION_TARGET,
    failover::{OVERDUE, TIMED_NODES_MAX, can_be_probed, is_replaceable},
    meta::controller_of,
    pod::{is_terminal, spec, status},
};
use parking_lot::Mutex;
use plan::Snapshot;
use proto::{
    Kind,
    k8s::{
        apps::v1::ReplicaSet,
        coordination::v1::Lease,
        core::v1::{Node, Pod},
        meta::v1::MicroTime,
    },
};

use super::{BY_NODE, DeferredRenewals, LEASES, plan::is_unreachable, ready_status, renew_time};

/// Other nodes that are asked to probe a machine.
const OBSERVERS_MAX: usize = 3;
/// A read of Leases may first wait for the renewals of a master that is down.
const READ_TIMEOUT: Duration = Duration::from_secs(10);

/// Whether the machine of a node answers neither this master nor these other nodes.
pub type MachineProbe = Arc<dyn Fn(Arc<Node>, Vec<Arc<Node>>) -> BoxFuture<'static, bool> + Send + Sync>;

/// Runs beside the node controller, whose index of pods it uses.
pub struct Failover {
    client: Client,
    is_down: MachineProbe,
    deferred_renewals: DeferredRenewals,
    evidence: Mutex<HashMap<String, Evidence>>,
}

impl Failover {
    pub fn new(client: Client, is_down: MachineProbe, deferred_renewals: DeferredRenewals) -> Self {
        Self { client: client.with_timeout(READ_TIMEOUT), is_down, deferred_renewals, evidence: Mutex::default() }
    }

    /// The node's newest `renewTime`, with its arrival if the API server knows that.
    fn last_renewal(&self, caches: &Reflector, name: &str) -> Option<(Timestamp, Option<Instant>)> {
        let stored = caches.cache::<Lease>().get(LEASES, name).as_deref().and_then(renew_time).and_then(timestamp);
        let deferred = (self.deferred_renewals)(name).and_then(|(time, at)| Some((timestamp(time)?, Some(at))));
        stored.map(|time| (time, None)).max(deferred)
    }

    /// A linearizable read. It fails without a quorum, and includes the renewals that other masters have received.
    async fn stored_renewal(&self, name: &str) -> Option<Timestamp> {
        let selection = Selection { fields: format!("metadata.name={name}"), ..Selection::default() };
        let (leases, _) = self.client.list::<Lease>(LEASES, selection).await.ok()?;
        leases.first().and_then(renew_time).and_then(timestamp)
    }
}

impl Controller for Failover {
    type Snapshot = Snapshot;
    const NAME: &'static str = "failover";

    fn watches(&self, watches: Watches) -> Watches {
        watches
            .watch::<ReplicaSet>()
            .on::<Node>(|caches, before, after| {
                // The number of nodes decides whether the others have timers.
                if before.is_some() != after.is_some() && has_timers(caches) {
                    let names = caches.cache::<Node>().names().into_iter().map(|(_, name)| Key::new("", &name));
                    return names.chain(before.map(|node| Key::new("", &node.meta().name))).collect();
                }
                after.or(before).map(|node| Key::new("", &node.meta().name)).into_iter().collect()
            })
            .map::<Lease>(|caches, lease| {
                let is_timed = lease.meta().namespace == LEASES && has_timers(caches);
                is_timed.then(|| Key::new("", &lease.meta().name)).into_iter().collect()
            })
            .on::<Pod>(|_, _, after| {
                let marked = after.filter(|pod| condition::is_true(&status(pod).conditions, DISRUPTION_TARGET));
                marked.map(|pod| Key::new("", &spec(pod).node_name)).into_iter().collect()
            })
    }

    async fn fetch(&self, caches: &Reflector, key: &Key, now: Timestamp) {
        let Some(snapshot) = self.observe(caches, key, now).filter(|snapshot| snapshot.wake_at <= now) else { return };
        let began = Instant::now();
        let probe = (self.is_down)(snapshot.node, observers(caches, &key.name));
        let stored = if probe.await { self.stored_renewal(&key.name).await } else { None };
        if let Some(evidence) = self.evidence.lock().get_mut(&key.name) {
            evidence.record_probe(stored, began, Instant::now());
        }
    }

    fn observe(&self, caches: &Reflector, key: &Key, now: Timestamp) -> Option<Snapshot> {
        let Some(node) = caches.cache::<Node>().get("", &key.name).filter(|node| can_be_probed(node)) else {
            self.evidence.lock().remove(&key.name);
            return None;
        };
        let ((renewal, arrived_at), instant) = (self.last_renewal(caches, &key.name)?, Instant::now());
        let (silent_probes, until_probe) = {
            let mut all = self.evidence.lock();
            let first = || Evidence::new(renewal, now, instant);
            let evidence = all.entry(key.name.clone()).or_insert_with(first);
            evidence.record_renewal(renewal, arrived_at.unwrap_or(instant));
            (evidence.silent_probes(instant), evidence.until_probe(instant))
        };
        let pods = if is_unreachable(&node) { replaceable_pods(caches, &key.name) } else { Vec::new() };
        let has_work = if is_unreachable(&node) { !pods.is_empty() } else { has_timers(caches) };
        // No watch reports a deferred renewal, so look for one even if no probe is due.
        let wake_at = now.checked_add(until_probe.min(OVERDUE)).ok()?;
        has_work.then_some(Snapshot { node, pods, silent_probes, wake_at, now })
    }

    fn plan(snapshot: &Snapshot) -> Vec<Action> {
        plan::plan(snapshot)
    }
}

fn has_timers(caches: &Reflector) -> bool {
    (2..=TIMED_NODES_MAX).contains(&caches.cache::<Node>().len())
}

fn timestamp(time: MicroTime) -> Option<Timestamp> {
    Timestamp::from_second(time.seconds).ok()
}

fn observers(caches: &Reflector, suspect: &str) -> Vec<Arc<Node>> {
    let nodes = caches.cache::<Node>();
    let others = nodes.names().into_iter().filter(|(_, name)| name != suspect);
    others
        .filter_map(|(_, name)| nodes.get("", &name))
        .filter(|node| can_be_probed(node) && ready_status(node) == Some(condition::TRUE))
        .take(OBSERVERS_MAX)
        .collect()
}

fn replaceable_pods(caches: &Reflector, node: &str) -> Vec<Arc<Pod>> {
    let check = |pod: &Pod| {
        let owner = controller_of(pod.meta())?;
        let set = caches.cache::<ReplicaSet>().get(&pod.meta().namespace, &owner.name)?;
        let template = set.spec.as_ref()?.template.as_ref()?.spec.as_ref()?;
        Some(set.meta().uid == owner.uid && is_replaceable(pod, template))
    };
    let mut pods = caches.cache::<Pod>().by_index(BY_NODE, node);
    let is_left = |pod: &Pod| !is_terminal(pod) && pod.meta().deletion_grace_period_seconds != Some(0);
    pods.retain(|pod| is_left(pod) && check(pod) == Some(true));
    pods
}

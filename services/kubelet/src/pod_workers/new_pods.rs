//! Admits pods that have no worker yet, and preempts others for critical ones.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use objects::{
    node::is_selected,
    pod::{is_deleting, is_terminal, spec, status},
};
use proto::{
    Kind,
    k8s::{
        core::v1::{Node, Pod},
        resource::Quantity,
    },
};
use tokio::time::Instant;

use super::{PodWorkers, worker::Desired};
use crate::pod::{
    admission::{self, Rejection},
    preemption,
};

/// Changes of other pods wait during this request.
const NODE_TIMEOUT: Duration = Duration::from_secs(2);
/// How long a critical pod waits for its victims after their grace period.
const PREEMPTION_MARGIN: Duration = Duration::from_secs(10);

/// An admitted critical pod that gets its worker once its victims have ended.
pub(super) struct Preemptor {
    pub desired: Desired,
    /// Their uids. Their resources already count as free.
    pub victims: Vec<String>,
    since: Instant,
    timeout: Duration,
}

impl PodWorkers {
    fn needs_admission(&self, pod: &Pod) -> bool {
        let has_started = status(pod).start_time.is_some() || self.last_seen.contains_key(&pod.meta().uid);
        !has_started && !is_deleting(pod) && !is_terminal(pod)
    }

    /// Reads the Node from the API if its cached labels would reject a new pod, because a rejection is permanent.
    pub(super) async fn fetch_node_for(&mut self, pod: &Pod) {
        if self.workers.contains_key(&pod.meta().uid) || !self.needs_admission(pod) {
            return;
        }
        let name = &self.executor.node_name;
        let cached = self.executor.nodes.get("", name);
        if cached.is_some_and(|node| !is_selected(spec(pod), name, &node.meta().labels)) {
            let fetched =
                tokio::time::timeout(NODE_TIMEOUT, Box::pin(self.executor.client.get::<Node>("", name))).await;
            self.fetched_node = fetched.ok().and_then(Result::ok).map(Arc::new);
        }
    }

    /// Starts the pod's worker, unless the pod first has to wait for those that it preempts.
    pub(super) fn admit_new(&mut self, uid: String, desired: Desired) {
        self.release_ended(&desired.pod);
        let checked = if desired.orphaned { Ok(Vec::new()) } else { self.check(&desired.pod) };
        match checked {
            Ok(victims) if victims.is_empty() => self.spawn_worker(uid, desired, None, 0),
            Ok(victims) => self.preempt(&uid, desired, &victims),
            Err(rejection) => {
                self.executor.events.rejected(&desired.pod, &rejection);
                self.spawn_worker(uid, desired, Some(rejection), 0);
            }
        }
    }

    /// Frees what the scheduler already considers free. The workers of ended pods may still be cleaning up.
    fn release_ended(&mut self, new: &Pod) {
        // No watch reports that a static pod has finished.
        for finished in self.executor.pods.static_pods().list().iter().filter(|pod| is_terminal(pod)) {
            self.admitted.set(&finished.meta().uid, None);
        }
        if self.executor.devices.has_requests(new) {
            for (uid, worker) in &self.workers {
                let desired = worker.desired.borrow();
                if desired.orphaned || is_terminal(&desired.pod) {
                    self.executor.devices.release(uid);
                }
            }
        }
    }

    /// Returns the pods to preempt. The order of the checks decides which reason a rejected pod gets.
    fn check(&self, pod: &Pod) -> Result<Vec<Arc<Pod>>, Rejection> {
        // Also for pods that an older kubelet has started.
        admission::check_names(pod)?;
        if !self.needs_admission(pod) {
            return Ok(Vec::new());
        }
        let (executor, config) = (&self.executor, &self.executor.node_config);
        let node = self.fetched_node.clone().or_else(|| executor.nodes.get("", &executor.node_name));
        admission::check_pressures(pod, &executor.pressures.borrow())?;
        admission::check_sysctls(pod, &config.allowed_unsafe_sysctls)?;
        admission::check_os(pod)?;
        node.as_deref().map_or(Ok(()), |node| admission::check_groups_policy(pod, node))?;
        let victims = self.admitted.make_room(pod, node.as_deref(), &self.allocatable(node.as_deref()))?;
        admission::check_app_armor(pod, config.has_app_armor)?;
        admission::check_se_linux(pod, config.has_se_linux)?;
        if *executor.is_shutting_down.borrow() {
            return Err(crate::node_shutdown::rejection());
        }
        Ok(victims)
    }

    /// Includes extended resources that others added to the Node. The device manager checks those of device plugins.
    fn allocatable(&self, node: Option<&Node>) -> BTreeMap<String, Quantity> {
        let status = node.and_then(|node| node.status.as_ref());
        let mut allocatable = status.map(|status| status.allocatable.clone()).unwrap_or_default();
        let devices = self.executor.devices.counts();
        allocatable.retain(|name, _| name.contains('/') && !devices.borrow().contains_key(name));
        allocatable.extend(self.executor.allocatable.clone());
        allocatable
    }

    fn preempt(&mut self, uid: &str, desired: Desired, victims: &[Arc<Pod>]) {
        let mut grace_seconds: i64 = 0;
        for victim in victims {
            let why = preemption::rejection(victim);
            grace_seconds = grace_seconds.max(why.grace_seconds.unwrap_or(0));
            self.executor.events.rejected(victim, &why);
            self.evict(&victim.meta().uid, why);
            self.admitted.set(&victim.meta().uid, None);
        }
        self.executor.events.pod(&desired.pod, "WaitingForPreemption", "Waiting for preempted pods to terminate");
        let victims = victims.iter().map(|victim| victim.meta().uid.clone()).collect();
        let timeout = Duration::from_secs(grace_seconds.unsigned_abs()).saturating_add(PREEMPTION_MARGIN);
        self.preemptors.insert(uid.to_owned(), Preemptor { desired, victims, since: Instant::now(), timeout });
        self.index(uid);
    }

    /// Starts the workers of critical pods that no longer wait.
    pub(super) fn start_preemptors(&mut self) {
        for (uid, preemptor) in std::mem::take(&mut self.preemptors) {
            let Desired { pod, orphaned, eviction, .. } = &preemptor.desired;
            let is_ending = *orphaned || is_deleting(pod) || eviction.is_some();
            let is_running = |victim: &String| {
                self.workers.get(victim).is_some_and(|worker| !is_terminal(&worker.desired.borrow().pod))
            };
            let is_blocked = preemptor.victims.iter().any(is_running);
            if is_blocked && !is_ending && preemptor.since.elapsed() < preemptor.timeout {
                self.preemptors.insert(uid, preemptor);
            } else {
                self.spawn_worker(uid, preemptor.desired, None, 0);
            }
        }
    }
}

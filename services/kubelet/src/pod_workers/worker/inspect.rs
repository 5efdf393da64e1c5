//! Reads a pod's state from the runtime.

use std::time::Duration;

use proto::Kind as _;
use tokio::time::Instant;
use tracing::warn;

use super::{FAILED_SYNC, Worker};
use crate::{
    pod::{
        history::History,
        phase,
        snapshot::{self, FailureReason, Target},
        status,
    },
    runtime::{self, Container, PodState},
};

/// Timeout for reading one pod's state from the runtime.
const INSPECT_TIMEOUT: Duration = Duration::from_secs(10);

impl Worker {
    /// Reads the pod's state from the runtime.
    pub(super) async fn inspect(&mut self) {
        self.needs_inspect = false;
        let uid = self.pod.meta().uid.clone();
        match tokio::time::timeout(INSPECT_TIMEOUT, self.executor.runtime.pod(&uid)).await {
            Ok(Ok(state)) => {
                self.set_state(state);
                for container in self.state.containers.iter_mut().filter(|container| container.is_running()) {
                    container.resources =
                        self.before_resize.get(&container.name).copied().unwrap_or(container.resources);
                }
                if std::mem::replace(&mut self.is_stale, false) {
                    self.retry_after_outage();
                }
                self.inspect_retry.reset();
                self.inspect_failures = 0;
                self.inspected_at = Some(self.executor.now());
                let exists = |id: &String| {
                    let mut containers = self.state.containers.iter().map(|container| &container.id);
                    containers.any(|known| known == id) || self.state.sandboxes.iter().any(|sandbox| sandbox.id == *id)
                };
                self.failures.retain(|id, failure| failure.reason != FailureReason::Stop || exists(id));
                self.restarting.retain(|id| exists(id) || self.history.contains(id));
                self.pre_stopped.retain(exists);
            }
            Ok(Err(error)) => return self.retry_inspect(&error),
            Err(_) => {
                return self.retry_inspect(&runtime::Error::Timeout {
                    what: "the runtime's response",
                    limit: INSPECT_TIMEOUT,
                });
            }
        }
        if !self.has_restored_probes {
            self.has_restored_probes = true;
            self.probes = status::known_probe_results(&self.pod, &self.state);
            // A pod that ran before this kubelet: its ConfigMaps may have changed since, and its tokens must be
            // renewed.
            self.needs_refresh |= self.state.live_sandbox().is_some();
        }
        if let Err(error) = self.tend_network().await {
            if self.network_retry.should_log(&error) {
                warn!(%error, "cannot restore or release the pod's network, retrying");
            }
            self.retry_at = Some(Instant::now() + self.network_retry.wait());
        }
        self.messages.retain(|id, _| {
            self.history.contains(id) || self.state.containers.iter().any(|container| container.id == *id)
        });
        let new_dead: Vec<Container> = self
            .state
            .containers
            .iter()
            .filter(|container| container.is_dead() && !self.messages.contains_key(&container.id))
            .cloned()
            .collect();
        for dead in new_dead {
            self.executor.terminations.add(&self.pod, &dead);
            let message = self.executor.termination_message(&self.pod, &dead).await;
            self.messages.insert(dead.id, message);
        }
    }

    /// Replaces the runtime's state, and keeps the containers that have disappeared in the history.
    fn set_state(&mut self, state: PodState) {
        let (before, now) = (std::mem::replace(&mut self.state, state), self.executor.now());
        if self.inspected_at.is_some() {
            return self.history.update(before.containers, &self.state, now);
        }
        self.holds_resources =
            snapshot::status(&self.pod).start_time.is_some() && !objects::pod::is_terminal(&self.pod);
        // The simulated containers of a hollow node end with its process, which must not count as their failure.
        if self.executor.volumes.is_some() || phase::is_finished(&self.snapshot(now)) {
            self.history = History::restore(&self.pod, &self.state, now);
        }
    }

    /// Restores the network of a sandbox that ran before this kubelet, and releases that of one that has ended by itself: a
    /// pod that has finished gets no next one.
    async fn tend_network(&mut self) -> Result<(), String> {
        if !self.is_network_restored {
            self.executor.restore_network(&self.pod, &self.state).await?;
            self.is_network_restored = true;
        }
        let is_quiet =
            !self.busy.contains(&Target::Sandbox) && !self.state.containers.iter().any(Container::is_running);
        let ended =
            self.state.sandboxes.first().filter(|newest| is_quiet && !newest.running).map(|newest| newest.id.clone());
        if ended.is_some() && ended != self.released_sandbox {
            self.executor.release_ended_sandboxes(&self.state).await?;
            self.released_sandbox = ended;
        }
        Ok(())
    }

    fn retry_inspect(&mut self, error: &runtime::Error) {
        self.is_stale = true;
        // An unavailable runtime is logged once for the whole node.
        let is_outage = matches!(error, runtime::Error::Unavailable(_));
        if self.inspect_retry.should_log(error) && !is_outage {
            warn!(%error, "cannot read the pod's state from the runtime, retrying");
        }
        // One failure may be a race. Report the third, and repeat the Event about every five minutes.
        self.inspect_failures = (self.inspect_failures + 1) % 30;
        let is_unstarted = snapshot::status(&self.pod).start_time.is_none();
        if self.inspect_failures == 3 && !self.orphaned && (is_unstarted || !is_outage) {
            self.executor.events.warning(&self.pod, FAILED_SYNC, &format!("error determining status: {error}"));
        }
        self.retry_at = Some(Instant::now() + self.inspect_retry.wait());
    }

    /// Actions that failed during a runtime outage are retried without back-off.
    pub(super) fn retry_after_outage(&mut self) {
        let since = self.inspected_at;
        for failure in self.failures.values_mut().filter(|failure| since.is_none_or(|since| failure.at >= since)) {
            failure.count = 0;
        }
    }
}

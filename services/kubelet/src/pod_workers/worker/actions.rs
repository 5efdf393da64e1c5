//! Starts a pod's actions and status updates as tasks, and handles their results.

use std::{sync::Arc, time::Duration};

use api_client::panics::{Panic, contain_async};
use futures::future::BoxFuture;
use proto::{
    Kind as _,
    k8s::core::v1::{Pod, PodStatus},
};
use tokio::time::Instant;
use tracing::{Instrument, debug, warn};

use super::{FAILED_SYNC, Finished, Worker};
use crate::{
    executor::ActionError,
    panics,
    pod::{
        admission::Rejection,
        plan::{self, Action},
        resize,
        snapshot::{self, Failure, FailureReason, Target, restart_policy_of},
        status,
        status_change::{StatusChange, is_current},
    },
};

/// Delays the first status update, so that a quick start needs only one. Not more: network policies need the pod's address.
const FIRST_STATUS_DELAY: Duration = Duration::from_millis(30);
/// The same while the sandbox is being made, when there is little to report.
const SANDBOX_STATUS_DELAY: Duration = Duration::from_millis(500);

impl Worker {
    pub(super) fn start(&mut self, action: Action) {
        let Some(target) = action.target() else { return };
        self.busy.insert(target.clone());
        match &action {
            Action::StartContainer { name, .. } => _ = self.starting.insert(name.clone()),
            Action::ResizeContainer { name, .. } => {
                self.before_resize.insert(name.clone(), self.state.newest(name).and_then(|newest| newest.resources));
            }
            Action::StartSandbox { .. } => self.holds_resources = true,
            // The exit may be seen before the action ends, and must not finish the pod.
            Action::StopContainer { name, id, reason, .. } => {
                let spec = snapshot::spec(&self.pod);
                if snapshot::container(spec, name).is_some_and(|it| reason.restarts(restart_policy_of(spec, &it))) {
                    self.restarting.insert(id.clone());
                }
            }
            Action::RunPreStopHook { id, .. } => _ = self.pre_stopped.insert(id.clone()),
            _ => {}
        }
        let (executor, pod, state, orphaned) =
            (self.executor.clone(), self.pod.clone(), self.state.clone(), self.orphaned);
        let deleted = self.deleted.clone();
        let retained = (action == Action::RemovePod && executor.deleted_pods.is_some()).then(|| {
            let status = Some(status::status(&self.snapshot(executor.now())));
            let before = self.before_deletion.as_ref().and_then(|pod| pod.status.clone());
            Box::new((Pod { status, ..Pod::clone(&pod) }, before))
        });
        self.spawn(Box::pin(async move {
            if let Some(retained) = retained {
                let retaining = Box::pin(executor.retain(retained.0, retained.1, &state));
                let _ = contain_async(panics::ACTION, snapshot::key(&pod), retaining).await;
            }
            let performed = Box::pin(executor.perform(&pod, &state, orphaned, &action, &deleted));
            let outcome = contain_async(panics::ACTION, snapshot::key(&pod), performed).await;
            match outcome {
                Ok(outcome) => Finished::Action(target, action, outcome),
                Err(Panic { .. }) => Finished::Panicked(Some(target)),
            }
        }));
    }

    fn spawn(&mut self, task: BoxFuture<'static, Finished>) {
        self.tasks.spawn(task.in_current_span());
    }

    pub(super) fn publish(&mut self, wanted: PodStatus, change: StatusChange) {
        let now = Instant::now();
        let delay = if self.state.live_sandbox().is_some() { FIRST_STATUS_DELAY } else { SANDBOX_STATUS_DELAY };
        let starting_since = self.unreported_since.filter(|_| !self.busy.is_empty());
        self.first_status_at = starting_since.map(|since| since + delay).filter(|at| *at > now);
        if self.first_status_at.is_some() || self.publish_at.is_some_and(|at| at > now) {
            return;
        }
        if change == StatusChange::Overwritten {
            if self.overwrite_retry_at.is_some_and(|at| at > now) {
                return;
            }
            self.overwrite_retry_at = Some(now + self.overwrite_backoff.wait());
        } else {
            self.overwrite_backoff.reset();
        }
        (self.unreported_since, self.publish_at) = (None, None);
        self.is_publishing = true;
        // The API keeps the stored spec, and would only spend time on reading this one.
        let pod = Pod { metadata: self.pod.metadata.clone(), spec: None, status: Some(wanted.clone()) };
        self.sent = Some((wanted, String::new()));
        let executor = self.executor.clone();
        self.spawn(Box::pin(async move {
            let written = contain_async(panics::ACTION, snapshot::key(&pod), executor.write_status(&pod)).await;
            written.map_or(Finished::Panicked(None), |answer| Finished::Published(Box::new(answer)))
        }));
    }

    /// The action with this target has ended.
    fn release(&mut self, target: &Target) {
        self.busy.remove(target);
        if let Target::Container(name) = target {
            self.starting.remove(name);
            self.before_resize.remove(name);
            // The next back-off gets an Event even if the container exits before it is seen running.
            self.backoffs.remove(name);
        }
    }

    pub(super) fn handle_finished(&mut self, finished: Finished) -> bool {
        match finished {
            Finished::Action(target, action, outcome) => {
                self.release(&target);
                self.needs_inspect = true;
                let resized = match &action {
                    Action::ResizeContainer { name, .. } => resize::failure_key(name),
                    _ => String::new(),
                };
                let name = match (&target, &action) {
                    _ if !resized.is_empty() => resized.as_str(),
                    (_, action) if action.stopped_id().is_some() => action.stopped_id().unwrap_or_default(),
                    (Target::Container(name), _) => name.as_str(),
                    (_, Action::StartSandbox { .. }) => plan::SANDBOX,
                    _ => plan::REMOVAL,
                };
                let name = name.to_owned();
                match outcome {
                    Ok(()) if action == Action::RemovePod => return true,
                    Ok(()) => {
                        self.panic_retry.reset();
                        self.holds_resources &= action != Action::StopSandbox;
                        self.failures.remove(&name);
                    }
                    Err(ActionError { reason: FailureReason::AttachLimit, message }) => {
                        let reason = "VolumeAttachmentLimitExceeded".to_owned();
                        self.executor.events.warning(&self.pod, &reason, &message);
                        self.rejection.get_or_insert(Rejection { reason, message, ..Rejection::default() });
                    }
                    Err(failed) => self.record_failure(name, failed),
                }
            }
            Finished::Panicked(Some(target)) => {
                self.release(&target);
                let message = "Internal error in the kubelet, retrying. See the node's log for details.";
                self.executor.events.warning(&self.pod, FAILED_SYNC, message);
                // It may have done half of its work. Start over from the runtime's state after a pause.
                self.is_stale = true;
                self.retry_at = Some(Instant::now() + self.panic_retry.wait());
            }
            Finished::Panicked(None) => {
                (self.is_publishing, self.sent) = (false, None);
                self.publish_at = Some(Instant::now() + self.publish_retry.wait());
            }
            Finished::Published(answer) => {
                self.is_publishing = false;
                match *answer {
                    Ok(mut pod) => {
                        // As in the cache. The next update keeps the stored ones.
                        pod.meta_mut().managed_fields = Vec::new();
                        self.publish_retry.reset();
                        if let Some((_, version)) = &mut self.sent {
                            version.clone_from(&pod.meta().resource_version);
                        }
                        // The same version from the watch is kept: the cache has it, too.
                        if !is_current(&self.pod, &pod) {
                            // The API's spec may have resources that the pod was not given.
                            self.pod = Arc::new(Pod { spec: self.pod.spec.clone(), ..pod });
                        }
                    }
                    Err(error) => {
                        self.sent = None;
                        self.publish_at = Some(Instant::now() + self.publish_retry.wait());
                        if error.is_not_found() {
                            // The watch will report the deletion, too.
                            debug!("the pod was deleted from the API");
                        } else if !error.is_conflict() && self.publish_retry.should_log(&error) {
                            warn!(%error, "cannot update the pod's status, retrying");
                        }
                    }
                }
            }
        }
        false
    }

    pub(super) fn record_failure(&mut self, name: String, failed: ActionError) {
        let before = self.failures.get(&name);
        let count = before.map_or(1, |before| before.count.saturating_add(1));
        let is_new = before.is_none_or(|before| before.message != failed.message);
        if is_new && failed.reason == FailureReason::Resize {
            let message = resize::event_message(&self.pod, "error", &failed.message);
            self.executor.events.warning(&self.pod, "ResizeError", &message);
        }
        if failed.reason == FailureReason::Stop && self.kill_at.is_some() {
            self.executor.events.warning(&self.pod, "FailedKillPod", &format!("error killing pod: {}", failed.message));
        }
        // Failed starts have Events; failed stops and removals are logged.
        if is_new && (failed.reason == FailureReason::Stop || name == plan::REMOVAL) {
            warn!(error = failed.message, "cannot stop or remove one of the pod's containers, retrying");
        } else {
            debug!(container = name, error = failed.message, "pod action failed");
        }
        let failure = Failure { reason: failed.reason, message: failed.message, at: self.executor.now(), count };
        self.failures.insert(name, failure);
    }
}

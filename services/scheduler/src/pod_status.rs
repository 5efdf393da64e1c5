//! Tells users why a pod is unschedulable: writes its PodScheduled condition and an event.
//!
//! This happens beside the scheduling loop, which never waits for it.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use api_client::{Cache, Client, events::EventCause};
use futures::{StreamExt, stream};
use objects::{condition, reason};
use parking_lot::Mutex;
use process_runtime::{clock::Clock, shutdown::Shutdown};
use proto::{
    Kind,
    k8s::{
        core::v1::{Pod, PodCondition},
        meta::v1::Time,
    },
};
use tokio::sync::Notify;
use tracing::{Instrument, debug, warn};

use crate::{recorders::Recorders, requirements::PodKey, spans};

/// Concurrent status writes: enough to hide their latency, few enough not to delay bindings.
const WRITES_MAX: usize = 16;
/// Attempts of one write before it is requeued, when others change the same pod.
const ATTEMPTS_MAX: usize = 3;
const RETRY_DELAY: Duration = Duration::from_millis(500);
/// The reason of the PodScheduled condition after an error. Autoscalers add no nodes for it.
const SCHEDULER_ERROR: &str = "SchedulerError";

#[derive(Debug, Default)]
struct Update {
    /// Of the pod that was scheduled; another one may have its name by now.
    uid: String,
    /// Why it is unschedulable; `None` keeps the condition as it is.
    message: Option<String>,
    is_error: bool,
    /// Whether the event for the message is already recorded.
    has_event: bool,
    cause: Option<EventCause>,
    /// The node that the pod waits for; empty for none.
    nominated_node: String,
}

/// Status updates still to be written. A newer one replaces that of the same pod, so there are never more than
/// unschedulable pods.
#[derive(Clone, Default)]
pub struct PendingUpdates(Arc<Pending>);

#[derive(Default)]
struct Pending {
    updates: Mutex<BTreeMap<PodKey, Update>>,
    added: Notify,
}

impl PendingUpdates {
    pub fn unschedulable(
        &self,
        key: &PodKey,
        uid: &str,
        message: String,
        cause: Option<EventCause>,
        nominated_node: String,
    ) {
        let update = Update { uid: uid.to_owned(), message: Some(message), cause, nominated_node, ..Update::default() };
        self.insert(key, update);
    }

    /// Reports an attempt that was aborted by an error, and clears the nominated node.
    pub fn aborted(&self, key: &PodKey, uid: &str, message: String, cause: Option<EventCause>) {
        self.insert(
            key,
            Update { uid: uid.to_owned(), message: Some(message), cause, is_error: true, ..Update::default() },
        );
    }

    /// Reports a failed binding, and clears the nominated node.
    pub fn binding_failed(&self, key: &PodKey, uid: &str, message: String) {
        let update = Update {
            uid: uid.to_owned(),
            message: Some(message),
            is_error: true,
            has_event: true,
            ..Update::default()
        };
        self.insert(key, update);
    }

    fn insert(&self, key: &PodKey, update: Update) {
        self.0.updates.lock().insert(key.clone(), update);
        self.0.added.notify_one();
    }

    /// Sets the node that the pod waits for; empty for none.
    pub fn nominate(&self, key: &PodKey, uid: &str, node: &str) {
        let mut updates = self.0.updates.lock();
        let new = || Update { uid: uid.to_owned(), ..Update::default() };
        updates.entry(key.clone()).or_insert_with(new).nominated_node = node.to_owned();
        self.0.added.notify_one();
    }

    /// Puts failed updates back, except where there is a newer one for the pod.
    fn requeue(&self, failed: Vec<(PodKey, Update)>) {
        let mut updates = self.0.updates.lock();
        for (key, update) in failed {
            updates.entry(key).or_insert(update);
        }
        self.0.added.notify_one();
    }

    /// Waits for updates, and takes all.
    async fn take(&self) -> BTreeMap<PodKey, Update> {
        loop {
            let updates = std::mem::take(&mut *self.0.updates.lock());
            if !updates.is_empty() {
                return updates;
            }
            self.0.added.notified().await;
        }
    }
}

pub struct StatusWriter {
    pub updates: PendingUpdates,
    pub client: Client,
    pub pods: Cache<Pod>,
    pub recorders: Recorders,
    pub clock: Arc<dyn Clock>,
}

impl StatusWriter {
    pub async fn run(self, shutdown: Shutdown) {
        loop {
            let updates = tokio::select! {
                () = shutdown.triggered() => return,
                updates = self.updates.take() => updates,
            };
            let writes = stream::iter(updates).map(|(key, update)| {
                let span = spans::schedule(&key);
                self.write(key, update).instrument(span)
            });
            let writes = writes.buffer_unordered(WRITES_MAX);
            let failed: Vec<_> = tokio::select! {
                () = shutdown.triggered() => return,
                failed = writes.filter_map(std::future::ready).collect() => failed,
            };
            if !failed.is_empty() {
                self.updates.requeue(failed);
                tokio::select! {
                    () = shutdown.triggered() => return,
                    () = tokio::time::sleep(RETRY_DELAY) => {}
                }
            }
        }
    }

    /// Writes one update. Returns it if it must be retried.
    async fn write(&self, key: PodKey, update: Update) -> Option<(PodKey, Update)> {
        let mut pod = Pod::clone(&*self.pods.get(&key.namespace, &key.name)?);
        for _ in 0..ATTEMPTS_MAX {
            if pod.meta().uid != update.uid || pod.spec.as_ref().is_some_and(|spec| !spec.node_name.is_empty()) {
                return None;
            }
            let updated = updated_status(&pod, &update, now(&*self.clock))?;
            let error = match self.client.update_status(&updated).await {
                Ok(_) => {
                    if let Some(message) = &update.message
                        && !update.has_event
                    {
                        debug!(message, "unschedulable");
                        self.recorders.warning(&pod, reason::FAILED_SCHEDULING, message, update.cause.clone());
                    }
                    return None;
                }
                Err(error) if error.is_conflict() => match self.client.get(&key.namespace, &key.name).await {
                    Ok(newest) => {
                        pod = newest;
                        continue;
                    }
                    Err(error) => error,
                },
                Err(error) => error,
            };
            if error.is_not_found() {
                return None;
            }
            warn!(%error, "cannot write the PodScheduled condition; retrying");
            if !error.is_transient() {
                return None;
            }
            break;
        }
        Some((key, update))
    }
}

/// The pod with the condition PodScheduled=False and its nominated node; `None` if it has exactly these already.
fn updated_status(pod: &Pod, update: &Update, now: Time) -> Option<Pod> {
    let observed_generation = pod.metadata.as_ref().map_or(0, |meta| meta.generation);
    let mut pod = pod.clone();
    let status = pod.status.get_or_insert_default();
    let mut is_changed = status.nominated_node_name != update.nominated_node;
    status.nominated_node_name.clone_from(&update.nominated_node);
    if let Some(message) = &update.message {
        let condition = PodCondition {
            r#type: condition::POD_SCHEDULED.to_owned(),
            status: condition::FALSE.to_owned(),
            reason: String::from(if update.is_error { SCHEDULER_ERROR } else { reason::UNSCHEDULABLE }),
            message: message.clone(),
            observed_generation,
            ..PodCondition::default()
        };
        is_changed |= condition::set(&mut status.conditions, condition, now);
    }
    is_changed.then_some(pod)
}

fn now(clock: &dyn Clock) -> Time {
    Time { seconds: clock.now().as_second(), nanos: 0 }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::pod;

    fn at(seconds: i64) -> Time {
        Time { seconds, ..Time::default() }
    }

    fn update(message: Option<&str>, nominated_node: &str) -> Update {
        let message = message.map(str::to_owned);
        Update { message, nominated_node: nominated_node.to_owned(), ..Update::default() }
    }

    #[test]
    fn an_unchanged_message_is_not_written_again() {
        let written = updated_status(&pod("a").build(), &update(Some("0/1 nodes"), ""), at(1)).unwrap();
        assert_eq!(updated_status(&written, &update(Some("0/1 nodes"), ""), at(2)), None);
    }

    #[test]
    fn the_condition_names_the_generation_that_was_tried() {
        let mut pod = pod("a").build();
        pod.metadata.get_or_insert_default().generation = 3;
        let written = updated_status(&pod, &update(Some("0/1 nodes"), ""), at(1)).unwrap();
        assert_eq!(written.status.unwrap().conditions[0].observed_generation, 3);
    }

    #[test]
    fn a_new_message_keeps_the_transition_time() {
        let written = updated_status(&pod("a").build(), &update(Some("0/1 nodes"), ""), at(1)).unwrap();
        let written = updated_status(&written, &update(Some("0/2 nodes"), ""), at(2)).unwrap();
        let conditions = written.status.unwrap().conditions;
        assert_eq!(conditions.len(), 1);
        assert_eq!(
            (conditions[0].message.as_str(), conditions[0].last_transition_time.unwrap().seconds),
            ("0/2 nodes", 1)
        );
    }

    #[test]
    fn a_pod_that_lost_its_nomination_keeps_its_condition() {
        let written = updated_status(&pod("a").build(), &update(Some("0/1 nodes"), "n1"), at(1)).unwrap();
        assert_eq!(written.status.as_ref().unwrap().nominated_node_name, "n1");
        let cleared = updated_status(&written, &update(None, ""), at(2)).unwrap().status.unwrap();
        assert_eq!((cleared.nominated_node_name.as_str(), cleared.conditions[0].message.as_str()), ("", "0/1 nodes"));
    }
}

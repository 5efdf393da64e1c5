//! [`Executor`]: executes the actions of plans through the API.

use std::sync::Arc;

use api_client::{
    Client, Error, Partial, Selection,
    denied_by::DeniedBy,
    error::failure,
    events::{EventCause, EventRecord, NORMAL, Recorder, WARNING},
};
use futures::{StreamExt, stream};
use jiff::Timestamp;
use process_runtime::shutdown::Shutdown;
use proto::{Object, k8s::meta::v1::DeleteOptions};
use tokio::sync::Semaphore;
use tracing::debug;

use crate::{
    Action, Key,
    action::{Deletion, OutcomeEvent},
    event_message::{Placeholders, fill},
    lane::{self, SHARED_REQUESTS},
    pacing::{Milestone, PacedPlan, Slot},
};

/// The lanes of one plan that run concurrently.
const LANES_MAX: usize = 16;

/// Executes actions. Clones share the limit of concurrent requests.
#[derive(Clone)]
pub struct Executor {
    client: Client,
    recorder: Recorder,
    requests: Arc<Semaphore>,
    shutdown: Shutdown,
}

/// The result of executing a plan.
#[derive(Debug, Default)]
pub struct Outcome {
    /// Every object written: group, resource and the revision of the write.
    pub written: Vec<(String, String, u64)>,
    /// When to reconcile again.
    pub wake_at: Option<Timestamp>,
    /// An error that leaves a write's outcome unknown; otherwise the first that is no conflict; otherwise a conflict.
    pub error: Option<Error>,
}

impl Outcome {
    fn add(&mut self, done: Result<Option<(String, String, u64)>, Error>) {
        match done {
            Ok(written) => self.written.extend(written),
            Err(error) if error.may_be_stored() => self.error = Some(error),
            Err(error) if self.error.as_ref().is_none_or(|present| present.is_conflict()) => self.error = Some(error),
            Err(_) => {}
        }
    }
}

impl Executor {
    /// An executor that starts no request after `shutdown`, since another process may lead by then.
    pub fn new(client: Client, recorder: Recorder, shutdown: Shutdown) -> Self {
        Self { client, recorder, requests: Arc::new(Semaphore::new(SHARED_REQUESTS)), shutdown }
    }

    /// The same limit of requests, for writes and events of another identity.
    pub(crate) fn with_client(&self, client: Client, recorder: Recorder) -> Self {
        Self { client, recorder, ..self.clone() }
    }

    /// Executes all actions concurrently. Creations use a slow start: if the first one is refused, for example because
    /// of a quota, the others of its resource and namespace are not attempted.
    pub async fn execute(&self, actions: Vec<Action>) -> Outcome {
        self.execute_paced(actions, None).await
    }

    pub(crate) async fn execute_paced(&self, actions: Vec<Action>, paced: Option<PacedPlan>) -> Outcome {
        let paced = paced.as_ref();
        let mut outcome = Outcome::default();
        let mut writes = Vec::new();
        for action in actions {
            match action {
                Action::WakeAt(time) => {
                    outcome.wake_at = Some(outcome.wake_at.map_or(time, |earlier| earlier.min(time)));
                }
                Action::Event(record) => self.recorder.record(record),
                _ => writes.push(action),
            }
        }
        let lanes = stream::iter(lane::split(writes))
            .map(|lane| lane.run(&self.requests, paced, |action, slot| self.act(action, slot)));
        let results: Vec<_> = lanes.buffer_unordered(LANES_MAX).collect().await;
        results.into_iter().flatten().for_each(|done| outcome.add(done));
        outcome
    }

    /// Executes one write. Returns its group, resource and revision.
    async fn act(&self, action: Action, slot: Option<Slot>) -> Result<Option<(String, String, u64)>, Error> {
        if self.shutdown.is_triggered() {
            return Err(Error::from_status(failure(503, "ServiceUnavailable", "this controller is stopping")));
        }
        let text = tracing::enabled!(tracing::Level::DEBUG).then(|| action.to_string());
        let done = self.send(action, slot).await;
        if let Some(action) = text {
            match &done {
                Ok(_) => debug!(%action, "done"),
                Err(error) => debug!(%action, %error, "failed"),
            }
        }
        done
    }

    async fn send(&self, action: Action, slot: Option<Slot>) -> Result<Option<(String, String, u64)>, Error> {
        let (target, object) = match action {
            Action::Create(write) => {
                let answer = self.client.create_object(write.target.clone(), write.object).await;
                let stored = answer.as_ref().ok().and_then(|object| Partial::of(object).ok());
                let name = stored.as_ref().map_or(&write.target.name, |stored| &stored.metadata.name);
                if let Some(slot) = slot.filter(|_| answer.is_ok()) {
                    slot.hold(Key::new(&write.target.namespace, name), Milestone::Started);
                }
                self.record(write.telling, name, &write.remark, answer.as_ref().err());
                let revision = stored.map_or(0, |stored| objects::meta::revision(&stored.metadata));
                return answer.and(Ok(Some((write.target.group, write.target.resource, revision))));
            }
            Action::Update(write) => {
                let answer = self.client.update_object(write.target.clone(), write.object).await;
                self.record(write.telling, &write.target.name, &write.remark, answer.as_ref().err());
                (write.target, answer?)
            }
            Action::UpdateStatus(write) => {
                let answer = self.client.update_status_object(write.target.clone(), write.object).await;
                self.record(write.telling, &write.target.name, &write.remark, answer.as_ref().err());
                (write.target, answer?)
            }
            Action::Patch(patch) => {
                (patch.target.clone(), self.client.patch_object(patch.target, patch.kind, patch.body).await?)
            }
            Action::Delete(mut deletion) => {
                let (event, name) = (deletion.telling.take(), deletion.target.name.clone());
                if let Some(slot) = slot {
                    // Before the request, which may remove the pod immediately.
                    slot.hold(Key::new(&deletion.target.namespace, &name), Milestone::Terminated);
                }
                let answer = self.delete(deletion).await;
                self.record(event, &name, "", answer.as_ref().err());
                return answer;
            }
            Action::Clear(target) => {
                // Their dependents are deleted too, whatever the kind's default is.
                let options =
                    DeleteOptions { propagation_policy: Some("Background".to_owned()), ..DeleteOptions::default() };
                self.client.delete_collection(target, Selection::default(), options).await?;
                return Ok(None);
            }
            Action::Event(_) | Action::WakeAt(_) => return Ok(None),
        };
        Ok(Some((target.group, target.resource, revision_of(&object))))
    }

    /// Records the event about an outcome. Conflicts have none: the next plan resolves them.
    fn record(&self, event: Option<OutcomeEvent>, name: &str, remark: &str, error: Option<&Error>) {
        let Some(OutcomeEvent { regarding, done, failed }) = event else { return };
        let cause = error.map(|error| {
            let reason = error.reason().to_owned();
            match DeniedBy::of(error.status()) {
                Some(by) => EventCause::WriteDenied { reason, by },
                None => EventCause::WriteFailed { reason },
            }
        });
        let (r#type, (reason, message), error) = match error {
            None if done.0.is_empty() => return,
            None => (NORMAL, done, String::new()),
            Some(error) if error.is_conflict() => return,
            Some(error)
                if done.0.is_empty() && (error.is_outage() || error.is_already_exists() || error.is_not_found()) =>
            {
                return;
            }
            Some(error) => (WARNING, failed, error.to_string()),
        };
        let message = fill(message, Placeholders { name, owner: &regarding.name, remark, error: &error });
        let record = EventRecord { regarding, r#type: r#type.to_owned(), reason: reason.to_owned(), message };
        self.recorder.record_with_cause(record, cause);
    }

    /// Deletes an object. A missing one is no error.
    async fn delete(&self, deletion: Deletion) -> Result<Option<(String, String, u64)>, Error> {
        let target = deletion.target.clone();
        match self.client.delete_object(deletion.target, deletion.options).await {
            Ok(answer) => {
                let revision = answer.object.as_ref().map_or(0, revision_of);
                Ok(Some((target.group, target.resource, revision)))
            }
            Err(error) if error.is_not_found() => Ok(None),
            Err(error) => Err(error),
        }
    }
}

fn revision_of(object: &Object) -> u64 {
    Partial::of(object).map_or(0, |partial| objects::meta::revision(&partial.metadata))
}

//! Event recorders, one for each profile: an event names the scheduler that it comes from.

use std::{collections::BTreeMap, sync::Arc};

use api_client::{
    Client,
    events::{EventCause, EventRecord, Recorder, WARNING},
};
use process_runtime::shutdown::{Shutdown, Tasks};
use proto::k8s::core::v1::Pod;

use crate::{config::Configuration, profile::DEFAULT_SCHEDULER_NAME};

#[derive(Clone)]
pub struct Recorders(Arc<BTreeMap<String, Recorder>>);

impl Recorders {
    pub fn start(configuration: &Configuration, client: &Client, tasks: &Tasks, shutdown: &Shutdown) -> Self {
        let start = |name: &str| (name.to_owned(), Recorder::start(client.clone(), name, "", tasks, shutdown.clone()));
        Self(Arc::new(configuration.profiles.iter().map(|profile| start(&profile.scheduler_name)).collect()))
    }

    /// Records an event about a pod that is scheduled here. Never blocks.
    pub fn event(&self, pod: &Pod, r#type: &str, reason: &str, message: &str) {
        self.event_by(&objects::pod::spec(pod).scheduler_name, pod, r#type, reason, message);
    }

    /// As [`Self::event`], in the name of a profile.
    pub fn event_by(&self, scheduler_name: &str, pod: &Pod, r#type: &str, reason: &str, message: &str) {
        if let Some(recorder) = self.of(scheduler_name) {
            recorder.event(pod, r#type, reason, message);
        }
    }

    /// As [`Self::event`], for a warning with its cause.
    pub fn warning(&self, pod: &Pod, reason: &str, message: &str, cause: Option<EventCause>) {
        if let Some(recorder) = self.of(&objects::pod::spec(pod).scheduler_name) {
            recorder.record_with_cause(EventRecord::new(pod, WARNING, reason, message), cause);
        }
    }

    fn of(&self, scheduler_name: &str) -> Option<&Recorder> {
        self.0.get(if scheduler_name.is_empty() { DEFAULT_SCHEDULER_NAME } else { scheduler_name })
    }
}

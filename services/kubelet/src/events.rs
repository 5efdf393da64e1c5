//! Kubernetes Events of pods and of the node, as `kubectl describe` shows them.

use api_client::events::{EventCause, EventRecord, NORMAL, ProbeFailure, ProbeType, Recorder, WARNING};
use objects::reason::{CRASH_LOOP_BACK_OFF, KILLING, UNHEALTHY};
use parking_lot::Mutex;
use proto::{
    Kind,
    k8s::core::v1::{Container, Node, Pod},
};

use crate::pod::{admission::Rejection, runtime_config::ConfigError, snapshot::spec};

/// The reason of Events about a container that cannot be pulled, created or started.
pub const FAILED: &str = "Failed"; // literal: a reason

/// Which Events of containers are recorded.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ContainerEvents {
    All,
    Warnings,
}

/// Records Events.
#[derive(Clone)]
pub struct Events {
    recorder: Recorder,
    of_containers: ContainerEvents,
}

impl Events {
    pub fn new(recorder: Recorder, of_containers: ContainerEvents) -> Self {
        Self { recorder, of_containers }
    }

    pub fn node(&self, node: &Node, reason: &str, message: &str) {
        self.recorder.event(node, NORMAL, reason, message);
    }

    pub fn node_warning(&self, node: &Node, reason: &str, message: &str) {
        self.recorder.event(node, WARNING, reason, message);
    }

    pub fn pod(&self, pod: &Pod, reason: &str, message: &str) {
        self.recorder.event(pod, NORMAL, reason, message);
    }

    pub fn warning(&self, pod: &Pod, reason: &str, message: &str) {
        self.recorder.event(pod, WARNING, reason, message);
    }

    /// Records that a pod is not admitted, or evicted.
    pub fn rejected(&self, pod: &Pod, rejection: &Rejection) {
        self.rejected_with(pod, rejection, Vec::new());
    }

    pub fn rejected_with(&self, pod: &Pod, rejection: &Rejection, annotations: Vec<(String, String)>) {
        let message = rejection.message.strip_prefix("Pod was rejected: ").unwrap_or(&rejection.message);
        let record = EventRecord::new(pod, WARNING, &rejection.reason, message);
        self.recorder.record_annotated(record, rejection.cause.as_deref().cloned(), annotations);
    }

    pub fn container(&self, pod: &Pod, container: &Container, reason: &str, message: &str) {
        self.record(pod, container, NORMAL, reason, message, None);
    }

    pub fn container_warning(&self, pod: &Pod, container: &Container, reason: &str, message: &str) {
        self.record(pod, container, WARNING, reason, message, None);
    }

    /// Records that a probe has failed, or without a `failure` that it has succeeded with a warning.
    pub fn probe(
        &self,
        pod: &Pod,
        container: &Container,
        probe: ProbeType,
        failure: Option<ProbeFailure>,
        detail: &str,
    ) {
        let (reason, outcome) = if failure.is_some() { (UNHEALTHY, "failed") } else { ("ProbeWarning", "warning") };
        let message = format!("{} probe {outcome}: {detail}", probe.as_str());
        let cause = failure.map(|failure| EventCause::ProbeFailed { probe, failure });
        self.record(pod, container, WARNING, reason, &message, cause);
    }

    /// Records that a probe could not run.
    pub fn probe_error(&self, pod: &Pod, container: &Container, probe: ProbeType, detail: &str) {
        let message = format!("{} probe errored and resulted in unknown state: {detail}", probe.as_str());
        let cause = EventCause::ProbeFailed { probe, failure: ProbeFailure::Other };
        self.record(pod, container, WARNING, UNHEALTHY, &message, Some(cause));
    }

    /// Records that a container is being stopped, and for which probe if it has failed one.
    pub fn killing(&self, pod: &Pod, container: &Container, failed_probe: Option<ProbeType>, message: &str) {
        self.record(pod, container, NORMAL, KILLING, message, failed_probe.map(EventCause::KilledByProbe));
    }

    /// Records that a container is in back-off, for `reason` of its waiting state.
    pub fn backoff(&self, pod: &Pod, container: &Container, reason: &str) {
        let name = &container.name;
        if reason == CRASH_LOOP_BACK_OFF {
            let message = format!("Back-off restarting failed container {name} in pod {}", full_name(pod));
            return self.container_warning(pod, container, "BackOff", &message);
        }
        self.container(pod, container, "BackOff", &format!("Back-off pulling image \"{}\"", container.image));
        self.container_error(pod, container, reason);
    }

    /// Records why a container does not start.
    pub fn container_error(&self, pod: &Pod, container: &Container, error: &str) {
        self.container_warning(pod, container, FAILED, &format!("Error: {error}"));
    }

    /// As [`Self::container_error`], with the cause.
    pub fn config_error(&self, pod: &Pod, container: &Container, error: &ConfigError) {
        self.record(pod, container, WARNING, FAILED, &format!("Error: {error}"), error.event_cause());
    }

    fn record(
        &self,
        pod: &Pod,
        container: &Container,
        r#type: &str,
        reason: &str,
        message: &str,
        cause: Option<EventCause>,
    ) {
        if r#type == NORMAL && self.of_containers == ContainerEvents::Warnings {
            return;
        }
        let has = |containers: &[Container]| containers.iter().any(|known| known.name == container.name);
        let list = match spec(pod) {
            spec if has(&spec.init_containers) => "initContainers",
            spec if has(&spec.containers) => "containers",
            _ => "ephemeralContainers",
        };
        let mut note = EventRecord::new(pod, r#type, reason, message);
        note.regarding.field_path = format!("spec.{list}{{{}}}", container.name);
        self.recorder.record_with_cause(note, cause);
    }
}

/// The normal Events of a container's start. They are recorded together when it ends, so that they do not compete with it.
pub struct StartEvents<'a> {
    events: &'a Events,
    pod: &'a Pod,
    container: &'a Container,
    pending: Mutex<Vec<(&'static str, String)>>,
}

impl<'a> StartEvents<'a> {
    pub fn new(events: &'a Events, pod: &'a Pod, container: &'a Container) -> Self {
        Self { events, pod, container, pending: Mutex::default() }
    }

    pub fn add(&self, reason: &'static str, message: impl Into<String>) {
        self.pending.lock().push((reason, message.into()));
    }

    pub fn flush(&self) {
        for (reason, message) in self.pending.lock().drain(..) {
            self.events.container(self.pod, self.container, reason, &message);
        }
    }
}

impl Drop for StartEvents<'_> {
    fn drop(&mut self) {
        self.flush();
    }
}

#[cfg(test)]
impl Events {
    /// Events of a test that does not read them.
    pub async fn unread() -> Self {
        let (client, _) = client_testing::FakeApi::start().await;
        let shutdown = process_runtime::shutdown::Shutdown::new();
        let tasks = process_runtime::shutdown::Tasks::of(&shutdown);
        Self::new(Recorder::start(client, "kubelet", "n1", &tasks, shutdown), ContainerEvents::All)
    }
}

/// "web_shop(uid)": the form in which Kubernetes' Events name a pod.
fn full_name(pod: &Pod) -> String {
    let meta = pod.meta();
    format!("{}_{}({})", meta.name, meta.namespace, meta.uid)
}

#[cfg(test)]
mod tests {
    use process_runtime::shutdown::{Shutdown, Tasks};
    use proto::k8s::core::v1::{Event, Namespace};

    use super::*;

    #[tokio::test]
    async fn events_of_a_failed_probe_carry_their_cause() {
        let (client, api) = client_testing::FakeApi::start().await;
        let (mut namespace, mut pod) = (Namespace::default(), Pod::default());
        namespace.meta_mut().name = "shop".into();
        api.put(&namespace);
        (pod.meta_mut().namespace, pod.meta_mut().name) = ("shop".into(), "web".into());
        let recorder = Recorder::start(client, "kubelet", "n1", &Tasks::new(), Shutdown::new());
        let events = Events::new(recorder, ContainerEvents::All);
        let (probe, failure) = (ProbeType::Liveness, ProbeFailure::Timeout);
        events.probe(&pod, &Container::default(), probe, Some(failure), "no answer");
        events.killing(&pod, &Container::default(), Some(probe), "restarting");
        api.until("both are written", |api| api.list::<Event>().len() == 2).await;
        let written = api.list::<Event>();
        let cause = |reason: &str| written.iter().find(|event| event.reason == reason).and_then(EventCause::of);
        assert_eq!(cause("Unhealthy"), Some(EventCause::ProbeFailed { probe, failure }));
        assert_eq!(cause("Killing"), Some(EventCause::KilledByProbe(probe)));
    }
}

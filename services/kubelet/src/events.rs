//! Kubernetes Events of pods and of the node, as `kubectl describe` shows them.

use api_client::events::{NORMAL, Recorder, WARNING};
use objects::reason::CRASH_LOOP_BACK_OFF;
use proto::{
    Kind,
    k8s::core::v1::{Container, Node, Pod},
};

use crate::pod::snapshot::spec;

/// The reason of Events about a container that cannot be pulled, created or started.
pub const FAILED: &str = "Failed";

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

    pub fn container(&self, pod: &Pod, container: &Container, reason: &str, message: &str) {
        if self.of_containers == ContainerEvents::All {
            self.record(pod, container, NORMAL, reason, message);
        }
    }

    pub fn container_warning(&self, pod: &Pod, container: &Container, reason: &str, message: &str) {
        self.record(pod, container, WARNING, reason, message);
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

    fn record(&self, pod: &Pod, container: &Container, r#type: &str, reason: &str, message: &str) {
        let has = |containers: &[Container]| containers.iter().any(|known| known.name == container.name);
        let list = match spec(pod) {
            spec if has(&spec.init_containers) => "initContainers",
            spec if has(&spec.containers) => "containers",
            _ => "ephemeralContainers",
        };
        let mut note = api_client::events::EventRecord::new(pod, r#type, reason, message);
        note.regarding.field_path = format!("spec.{list}{{{}}}", container.name);
        self.recorder.record(note);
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

//! Names and labels of containers: they identify the pod.
//!
//! Names make creation idempotent, as the runtime rejects a second container of the same name. A restarted kubelet
//! rebuilds all its state from the labels. Both have the format of dockershim, so tools for it work.

use std::collections::HashMap;

use super::{ContainerConfig, ContainerSummary, PodKey, SandboxConfig};

pub const POD_NAME: &str = "io.kubernetes.pod.name";
pub const POD_NAMESPACE: &str = "io.kubernetes.pod.namespace";
pub const POD_UID: &str = "io.kubernetes.pod.uid";
pub const CONTAINER_NAME: &str = "io.kubernetes.container.name";
pub const CONTAINER_HASH: &str = "io.kubernetes.container.hash";
pub const RESTART_COUNT: &str = "io.kubernetes.container.restartCount";
pub const TYPE: &str = "io.kubernetes.docker.type";
pub const SANDBOX_ID: &str = "io.kubernetes.sandbox.id";
/// The pod's first IP address.
pub const POD_IP: &str = "forestay.dev/pod-ip";
/// Its address of another IP family, if it has one.
pub const SECOND_POD_IP: &str = "forestay.dev/second-pod-ip";
/// Host ports of a sandbox; see `network::host_ports`.
pub const HOST_PORTS: &str = "forestay.dev/host-ports";
/// The image of a container as a registry has it.
pub const IMAGE_DIGEST: &str = "forestay.dev/image-digest";
pub const FAILURES: &str = "forestay.dev/failures";
/// The node whose kubelet created the container. Several kubelets can share one runtime.
pub const NODE: &str = objects::label::NODE;
pub const TYPE_SANDBOX: &str = "podsandbox";
pub const TYPE_CONTAINER: &str = "container";

impl ContainerSummary {
    /// Parses the labels. None if no kubelet created the container.
    pub fn from_labels(id: &str, running: bool, labels: &HashMap<String, String>) -> Option<Self> {
        let text = |key: &str| labels.get(key).cloned();
        let kind = text(TYPE)?;
        Some(Self {
            id: id.to_owned(),
            pod: PodKey { namespace: text(POD_NAMESPACE)?, name: text(POD_NAME)?, uid: text(POD_UID)? },
            container: if kind == TYPE_CONTAINER { Some(text(CONTAINER_NAME)?) } else { None },
            attempt: number(labels, RESTART_COUNT),
            running,
            ips: [POD_IP, SECOND_POD_IP].into_iter().filter_map(|label| text(label)?.parse().ok()).collect(),
            host_ports: text(HOST_PORTS).unwrap_or_default(),
        })
    }
}

/// The number in a label; 0 if it is missing or invalid.
pub fn number(labels: &HashMap<String, String>, key: &str) -> u32 {
    labels.get(key).and_then(|value| value.parse().ok()).unwrap_or_default()
}

fn pod_labels(node: &str, pod: &PodKey) -> HashMap<String, String> {
    [(POD_NAME, &pod.name), (POD_NAMESPACE, &pod.namespace), (POD_UID, &pod.uid)]
        .into_iter()
        .map(|(key, value)| (key.to_owned(), value.clone()))
        .chain([(NODE.to_owned(), node.to_owned())])
        .collect()
}

pub fn sandbox_labels(node: &str, config: &SandboxConfig) -> HashMap<String, String> {
    let mut labels = pod_labels(node, &config.pod);
    labels.insert(TYPE.into(), TYPE_SANDBOX.into());
    labels.insert(RESTART_COUNT.into(), config.attempt.to_string());
    for (label, ip) in [POD_IP, SECOND_POD_IP].into_iter().zip(&config.ips) {
        labels.insert(label.into(), ip.to_string());
    }
    if !config.host_ports.is_empty() {
        labels.insert(HOST_PORTS.into(), config.host_ports.clone());
    }
    labels
}

pub fn container_labels(node: &str, config: &ContainerConfig) -> HashMap<String, String> {
    let mut labels = pod_labels(node, &config.pod);
    labels.insert(TYPE.into(), TYPE_CONTAINER.into());
    labels.insert(CONTAINER_NAME.into(), config.name.clone());
    labels.insert(CONTAINER_HASH.into(), config.hash.clone());
    labels.insert(RESTART_COUNT.into(), config.attempt.to_string());
    labels.insert(FAILURES.into(), config.failures.to_string());
    // Also if empty: a container inherits the labels of its image.
    labels.insert(IMAGE_DIGEST.into(), config.image_digest.clone());
    labels.insert(SANDBOX_ID.into(), config.sandbox_id.clone());
    labels
}

pub fn sandbox_name(config: &SandboxConfig) -> String {
    name("POD", &config.pod, config.attempt)
}

pub fn container_name(config: &ContainerConfig) -> String {
    name(&config.name, &config.pod, config.attempt)
}

fn name(container: &str, pod: &PodKey, attempt: u32) -> String {
    format!("k8s_{container}_{}_{}_{}_{attempt}", pod.name, pod.namespace, pod.uid)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn labels_give_back_the_pod_and_its_address() {
        let pod = PodKey { namespace: "default".into(), name: "web".into(), uid: "u-1".into() };
        let config = SandboxConfig {
            pod: pod.clone(),
            attempt: 3,
            ips: vec![[10, 244, 0, 7].into(), "fd00::7".parse().unwrap()],
            ..Default::default()
        };
        let summary = ContainerSummary::from_labels("id", true, &sandbox_labels("n1", &config)).unwrap();
        assert_eq!((summary.pod, summary.attempt, &summary.ips), (pod, 3, &config.ips));
        assert_eq!(sandbox_name(&config), "k8s_POD_web_default_u-1_3");
    }

    #[test]
    fn containers_without_labels_are_ignored() {
        assert_eq!(ContainerSummary::from_labels("id", true, &HashMap::new()), None);
    }
}

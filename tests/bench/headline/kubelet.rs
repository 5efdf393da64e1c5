//! The requests that Kubernetes' kubelet sends for a pod with a readiness probe.

use std::time::SystemTime;

use http::Method;
use proto::k8s::{
    core::v1::{Event, EventSource, ObjectReference},
    meta::v1::ObjectMeta,
};
use tokio::sync::oneshot;

use super::bodies::{body, now};
use crate::rest::{JSON, PROTOBUF, PartialMeta, Rest, STRATEGIC_MERGE_PATCH};

/// The fields of a Pod that the client decodes.
#[derive(prost::Message)]
pub struct PartialPod {
    #[prost(message, required, tag = "1")]
    pub metadata: PartialMeta,
    #[prost(message, required, tag = "2")]
    pub spec: PartialSpec,
}

#[derive(prost::Message)]
pub struct PartialSpec {
    #[prost(message, repeated, tag = "2")]
    pub containers: Vec<PartialContainer>,
    #[prost(string, tag = "10")]
    pub node_name: String,
}

#[derive(prost::Message)]
pub struct PartialContainer {
    #[prost(string, tag = "1")]
    pub name: String,
    #[prost(string, tag = "2")]
    pub image: String,
}

pub struct PodWorker {
    /// Acts as the pod's node.
    pub rest: Rest,
    pub pod: PartialPod,
    pub host_ip: String,
    pub pod_ip: String,
    pub started: String,
}

impl PodWorker {
    /// Waits for each Event before the next status, so that no Events are pending when a rollout ends.
    pub async fn run(self, deletion: oneshot::Receiver<()>) {
        let path = format!("/api/v1/namespaces/default/pods/{}", self.pod.metadata.name);
        let status = format!("{path}/status");
        let patch = |text: String| self.rest.request(Method::PATCH, &status, STRATEGIC_MERGE_PATCH, PROTOBUF, text);
        patch(self.status("pod-creating", "container-creating")).await;
        for reason in ["Pulled", "Created", "Started"] {
            self.record(reason).await;
        }
        patch(self.status("pod-running", "container-running")).await;
        patch(self.status("pod-ready", "container-running")).await;
        if deletion.await.is_ok() {
            self.record("Killing").await;
            patch(self.status("pod-stopped", "container-stopped")).await;
            let options = body("pod-deletion", &[("UID", &self.pod.metadata.uid)]);
            self.rest.request(Method::DELETE, &path, JSON, PROTOBUF, options).await;
        }
    }

    fn status(&self, pod_body: &str, container_body: &str) -> String {
        let (uid, now, is_ready) = (&self.pod.metadata.uid, now(), pod_body == "pod-ready");
        let containers = self.pod.spec.containers.iter().map(|container| {
            body(
                container_body,
                &[
                    ("UID", uid),
                    ("NOW", &now),
                    ("STARTED", &self.started),
                    ("READY", &is_ready),
                    ("CONTAINER", &container.name),
                    ("IMAGE", &container.image),
                ],
            )
        });
        let containers = containers.collect::<Vec<_>>().join(",");
        body(
            pod_body,
            &[("UID", uid), ("NOW", &now), ("HOST", &self.host_ip), ("IP", &self.pod_ip), ("CONTAINERS", &containers)],
        )
    }

    async fn record(&self, reason: &str) {
        for container in &self.pod.spec.containers {
            self.rest.create(&self.event(container, reason)).await;
        }
    }

    fn event(&self, container: &PartialContainer, reason: &str) -> Event {
        let (pod, node, now) = (&self.pod.metadata, &self.pod.spec.node_name, Some(SystemTime::now().into()));
        let name = format!("{}.{}.{}", pod.name, container.name, reason.to_lowercase());
        Event {
            metadata: Some(ObjectMeta { name, namespace: "default".into(), ..ObjectMeta::default() }),
            involved_object: Some(ObjectReference {
                api_version: "v1".into(),
                kind: "Pod".into(),
                namespace: "default".into(),
                name: pod.name.clone(),
                uid: pod.uid.clone(),
                resource_version: pod.resource_version.clone(),
                field_path: format!("spec.containers{{{}}}", container.name),
            }),
            reason: reason.into(),
            message: format!("{reason}: {} with image {}", container.name, container.image),
            source: Some(EventSource { component: "kubelet".into(), host: node.clone() }),
            first_timestamp: now,
            last_timestamp: now,
            count: 1,
            r#type: "Normal".into(),
            reporting_component: "kubelet".into(),
            reporting_instance: node.clone(),
            ..Event::default()
        }
    }
}

//! connect: finds the kubelet and container for log, exec, attach and port-forward.

use apiserver_admission::request::{AdmissionRequest, Caller, RequestOptions};
use apiserver_request::{
    Target,
    state::RequestState,
    status_error::{Result, StatusError},
    verbs::Verb,
};
use apiserver_storage::keys;
use futures::future::BoxFuture;
use prost::Message;
use proto::{
    forestay::node::v1::{Container, StreamStart, node_client::NodeClient},
    k8s::core::v1::{
        Node, NodeProxyOptions, Pod, PodAttachOptions, PodExecOptions, PodPortForwardOptions, PodProxyOptions,
        ServiceProxyOptions,
    },
};
use tonic::transport::Channel;

use super::Api;

/// A container, and a client for the kubelet that runs it.
pub struct ContainerConnection {
    pub client: NodeClient<Channel>,
    pub target: Container,
    pub node: String,
}

/// What a client wants of a pod.
#[derive(Clone, Copy)]
pub enum Session<'a> {
    Logs,
    /// A new command in the container.
    Exec(&'a StreamStart),
    /// The program that runs.
    Attach(&'a StreamStart),
    /// These ports, if they are known already.
    PortForward(&'a [u16]),
}

impl Session<'_> {
    pub fn subresource(self) -> &'static str {
        match self {
            Self::Logs => "log",
            Self::Exec(_) => "exec",
            Self::Attach(_) => "attach",
            Self::PortForward(_) => "portforward",
        }
    }

    /// The options that admission sees, and their message. Reading logs needs no admission.
    fn options(self, container: &str) -> Option<(&'static str, Vec<u8>)> {
        let container = container.to_owned();
        Some(match self {
            Self::Logs => return None,
            Self::Exec(start) => {
                let StreamStart { command, stdin, stdout, stderr, tty, .. } = start.clone();
                let options = PodExecOptions { stdin, stdout, stderr, tty, container, command };
                ("k8s.api.core.v1.PodExecOptions", options.encode_to_vec())
            }
            Self::Attach(start) => {
                let StreamStart { stdin, stdout, stderr, tty, .. } = *start;
                let options = PodAttachOptions { stdin, stdout, stderr, tty, container };
                ("k8s.api.core.v1.PodAttachOptions", options.encode_to_vec())
            }
            Self::PortForward(ports) => {
                let options = PodPortForwardOptions { ports: ports.iter().map(|port| i32::from(*port)).collect() };
                ("k8s.api.core.v1.PodPortForwardOptions", options.encode_to_vec())
            }
        })
    }
}

impl Api {
    /// Connects to a container of a pod, for the subresource log, exec, attach or portforward.
    ///
    /// # Errors
    /// 400 if the pod is not scheduled or has no such container, 403, 404, 503 if the kubelet cannot be reached.
    pub fn connect<'a>(
        &'a self,
        state: &'a RequestState,
        target: Target<'a>,
        container: &'a str,
        session: Session<'a>,
    ) -> BoxFuture<'a, Result<ContainerConnection>> {
        Box::pin(async move {
            let verb = if target.subresource == "log" { Verb::Get } else { Verb::Create };
            self.authorize(state, verb, &target).await?;
            if let Some((message, options)) = session.options(container) {
                self.admit_connection(state, target, message, options).await?;
            }
            let key = keys::object(target.resource, target.namespace, target.name);
            let entry = self.objects.get(&key).await?;
            let entry = entry.ok_or_else(|| StatusError::not_found(target.resource, target.name))?;
            let pod = Pod::decode(entry.raw).map_err(StatusError::internal)?;
            let container = container_name(&pod, container)?;
            let node = pod.spec.as_ref().map(|spec| spec.node_name.clone()).unwrap_or_default();
            if node.is_empty() {
                return Err(unscheduled(target.name));
            }
            let target = Container {
                namespace: target.namespace.to_owned(),
                pod: target.name.to_owned(),
                uid: proto::Kind::meta(&pod).uid.clone(),
                container,
            };
            Ok(ContainerConnection { client: self.kubelet(&node).await?, target, node })
        })
    }

    /// Asks policies and webhooks whether a request may be passed on to a pod, service or node.
    ///
    /// # Errors
    /// Their refusal.
    pub async fn admit_proxy(&self, state: &RequestState, target: Target<'_>, path: &str) -> Result<()> {
        let path = path.to_owned();
        let (message, options) = match target.resource.resource.plural.as_str() {
            "pods" => ("k8s.api.core.v1.PodProxyOptions", PodProxyOptions { path }.encode_to_vec()),
            "services" => ("k8s.api.core.v1.ServiceProxyOptions", ServiceProxyOptions { path }.encode_to_vec()),
            _ => ("k8s.api.core.v1.NodeProxyOptions", NodeProxyOptions { path }.encode_to_vec()),
        };
        self.admit_connection(state, target, message, options).await
    }

    async fn admit_connection(
        &self,
        state: &RequestState,
        target: Target<'_>,
        message: &'static str,
        options: Vec<u8>,
    ) -> Result<()> {
        if !self.admission.dynamic.applies_to(target.resource) {
            return Ok(());
        }
        let caller = Caller { state, target, options: RequestOptions::None };
        self.admission
            .dynamic
            .admit_unchanged(&AdmissionRequest::connect(&self.admission.cluster, caller, message, options)?)
            .await
    }

    /// A client for the kubelet of a node.
    ///
    /// # Errors
    /// 404, 503 if the kubelet cannot be reached.
    pub async fn kubelet(&self, node: &str) -> Result<NodeClient<Channel>> {
        self.connections.backends.kubelets.client(node, &self.connections.backends.read::<Node>("", node).await?)
    }

    /// A connection to the kubelet of a node, for the services that only Forestay's has.
    ///
    /// # Errors
    /// As [`Api::kubelet`], and 405 for Kubernetes' kubelet.
    pub async fn kubelet_channel(&self, name: &str) -> Result<Channel> {
        let node: Node = self.connections.backends.read("", name).await?;
        if objects::node::has_stock_kubelet(&node) {
            let why = format!(
                "node {name:?} runs Kubernetes' kubelet, which does not support this operation: use the tools on \
                     that node instead"
            );
            return Err(StatusError::new(405, "MethodNotAllowed", why));
        }
        self.connections.backends.kubelets.channel(name, &node)
    }
}

/// 400: the pod has no node to connect to.
pub fn unscheduled(pod: &str) -> StatusError {
    StatusError::bad_request(format!("pod {pod} does not have a host assigned"))
}

/// The named container, or the pod's default container.
fn container_name(pod: &Pod, name: &str) -> Result<String> {
    let pod_name = &proto::Kind::meta(pod).name;
    if !name.is_empty() {
        return match objects::pod::container_names(pod).any(|known| known == name) {
            true => Ok(name.to_owned()),
            false => Err(StatusError::bad_request(format!("container {name} is not valid for pod {pod_name}"))),
        };
    }
    if let Some(container) = objects::pod::default_container(pod) {
        return Ok(container.name.clone());
    }
    let names: Vec<&str> = objects::pod::containers(pod).map(|container| container.name.as_str()).collect();
    Err(StatusError::bad_request(format!(
        "a container name must be specified for pod {pod_name}, choose one of: [{}]",
        names.join(" ")
    )))
}

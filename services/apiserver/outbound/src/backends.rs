//! Finds the servers behind pods, Services and nodes, and connects to them: for the subresource `proxy`, webhooks and
//! aggregated API servers.
//!
//! A pod is reached through the kubelet of its node, since this server may be outside the pods' network.

use std::{net::SocketAddr, sync::Arc, time::Duration};

use anyhow::anyhow;
use apiserver_request::status_error::{Result, StatusError};
use apiserver_storage::{Entry, Objects, keys};
use futures::StreamExt;
pub use http_client::Stream;
use objects::{label, node::has_stock_kubelet};
use process_runtime::drain::{self, DrainOnDrop};
use prost::Message as _;
use proto::{
    Kind, Resource,
    codec::schema,
    forestay::node::v1::{Container, PortForwardRequest, node_client::NodeClient},
    k8s::{
        core::v1::{EndpointAddress, Endpoints, Node, ObjectReference, Pod, Service},
        discovery::v1::{Endpoint as SliceEndpoint, EndpointSlice},
    },
};
use rand::seq::SliceRandom;
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt, DuplexStream},
    net::TcpStream,
    sync::mpsc,
};
use tokio_stream::wrappers::ReceiverStream;
use tonic::transport::Channel;

use crate::{
    address::{is_global, not_allowed, reachable},
    kubelet_client::KubeletClients,
};

/// How long a server may take to accept a connection.
pub const CONNECT_TIMEOUT: Duration = Duration::from_secs(30);
/// Buffer between a connection and the kubelet's stream, per direction.
const BUFFER_BYTES: usize = 64 << 10;
/// Messages buffered for the kubelet.
const REQUEST_QUEUE: usize = 8;

/// A port of a pod, or another address.
pub struct Endpoint {
    pub address: SocketAddr,
    /// `None`: this server connects itself.
    pub pod: Option<Box<ThroughKubelet>>,
}

/// The pod with an address, and the kubelet that connects to it.
pub struct ThroughKubelet {
    kubelet: NodeClient<Channel>,
    pub pod: Container,
    /// Kubernetes' kubelet connects to the pod's localhost instead, where ports may be that the pod offers to nobody.
    pub reaches_localhost: bool,
}

/// Reads Services and pods from the store, and has the clients of all kubelets.
#[derive(Clone)]
pub struct Backends {
    pub objects: Objects,
    pub kubelets: Arc<KubeletClients>,
}

impl Backends {
    /// An endpoint of a Service's port, as the Service's clients in the cluster reach it.
    ///
    /// # Errors
    /// 404, 503 if there is no such port or no ready endpoint.
    pub async fn of_service(&self, namespace: &str, name: &str, port: u16) -> Result<Endpoint> {
        let service: Service = self.read(namespace, name).await?;
        let spec = service.spec.unwrap_or_default();
        if spec.r#type == "ExternalName" {
            return external(&spec.external_name, port).await;
        }
        let port_name = port_name(name, &spec.ports, i32::from(port))?;
        let slices = self.slices(namespace, name).await?;
        let mut candidates = ready_endpoints(&slices, port_name);
        candidates.shuffle(&mut rand::rng());
        let prefers_ipv6 = spec.ip_families.first().is_some_and(|family| family == "IPv6");
        candidates.sort_by_key(|(endpoint, _)| address_of(endpoint).contains(':') != prefers_ipv6);
        for (endpoint, port) in candidates {
            let (address, target) = (address_of(endpoint), endpoint.target_ref.as_ref());
            if let Some(pod) = self.pod_at(namespace, address, target).await {
                return self.of_pod(&pod, SocketAddr::new(reachable(address)?, port)).await;
            }
            // A server outside of the cluster, which somebody has written into an EndpointSlice of the Service.
            if target.is_none() {
                return Ok(Endpoint { address: SocketAddr::new(reachable(address)?, port), pod: None });
            }
        }
        Err(no_endpoints(name))
    }

    /// An endpoint of a port, by its name, whose address is that of a pod. Whoever writes Endpoints can choose other addresses.
    ///
    /// # Errors
    /// 404, 503 if no pod is ready.
    pub async fn pod_of_service(&self, namespace: &str, name: &str, port_name: &str) -> Result<Endpoint> {
        let endpoints: Endpoints = self.read(namespace, name).await?;
        let mut candidates = candidates(&endpoints, port_name);
        candidates.shuffle(&mut rand::rng());
        for (address, port) in candidates {
            if let Some(pod) = self.pod_at(namespace, &address.ip, address.target_ref.as_ref()).await {
                return self.of_pod(&pod, SocketAddr::new(reachable(&address.ip)?, port)).await;
            }
        }
        Err(no_endpoints(name))
    }

    /// The EndpointSlices of a Service.
    ///
    /// # Errors
    /// 500 if they cannot be read.
    pub async fn slices(&self, namespace: &str, service: &str) -> Result<Vec<EndpointSlice>> {
        let info = schema().resource(EndpointSlice::GROUP, EndpointSlice::PLURAL);
        let info = info.ok_or_else(StatusError::unknown_resource)?;
        let mut slices = Vec::new();
        let add = |entry: &Entry| slices.push(EndpointSlice::decode(entry.raw.clone()));
        self.objects.for_each(&keys::prefix(info, namespace), 0, add).await?;
        let mut slices = slices.into_iter().collect::<Result<Vec<_>, _>>().map_err(StatusError::internal)?;
        slices.retain(|slice| slice.meta().labels.get(label::SERVICE_NAME).is_some_and(|name| name == service));
        Ok(slices)
    }

    /// The pod behind an address of a Service.
    async fn pod_at(&self, namespace: &str, address: &str, target: Option<&ObjectReference>) -> Option<Pod> {
        let reference = target.filter(|reference| reference.namespace == namespace)?;
        let pod: Pod = self.read(namespace, &reference.name).await.ok()?;
        let status = objects::pod::status(&pod);
        let has_address = status.pod_ip == address || status.pod_ips.iter().any(|ip| ip.ip == address);
        has_address.then_some(pod)
    }

    /// An address of a pod, through the kubelet of its node.
    ///
    /// # Errors
    /// 404, 503 if the kubelet cannot be reached.
    pub async fn of_pod(&self, pod: &Pod, address: SocketAddr) -> Result<Endpoint> {
        let node_name = &objects::pod::spec(pod).node_name;
        let node: Node = self.read("", node_name).await?;
        let kubelet = self.kubelets.client(node_name, &node)?;
        let meta = pod.meta();
        let pod = Container {
            namespace: meta.namespace.clone(),
            pod: meta.name.clone(),
            uid: meta.uid.clone(),
            ..Container::default()
        };
        Ok(Endpoint {
            address,
            pod: Some(Box::new(ThroughKubelet { kubelet, pod, reaches_localhost: has_stock_kubelet(&node) })),
        })
    }

    /// Reads an object.
    ///
    /// # Errors
    /// 404.
    pub async fn read<K: Resource>(&self, namespace: &str, name: &str) -> Result<K> {
        let info = schema().resource(K::GROUP, K::PLURAL).ok_or_else(StatusError::unknown_resource)?;
        self.objects.read(namespace, name).await?.ok_or_else(|| StatusError::not_found(info, name))
    }
}

impl Endpoint {
    /// # Errors
    /// Nobody accepts the connection.
    pub async fn connect(self) -> anyhow::Result<Box<dyn Stream>> {
        Ok(match self.pod {
            Some(through) => Box::new(connect_to_pod(*through, self.address.port()).await?),
            None => Box::new(tokio::time::timeout(CONNECT_TIMEOUT, TcpStream::connect(self.address)).await??),
        })
    }
}

/// Connects to a port of the pod, through its kubelet.
async fn connect_to_pod(through: ThroughKubelet, port: u16) -> anyhow::Result<DuplexStream> {
    let (ThroughKubelet { mut kubelet, pod, reaches_localhost }, port) = (through, port.into());
    let first = PortForwardRequest { target: Some(pod), port, at_pod_ip: !reaches_localhost, ..Default::default() };
    let (sender, requests) = mpsc::channel(REQUEST_QUEUE);
    let requests = futures::stream::once(async { first }).chain(ReceiverStream::new(requests));
    let responses = kubelet.port_forward(requests).await;
    let responses = responses.map_err(|status| anyhow!("{}", status.message()))?.into_inner();
    let mut responses = DrainOnDrop::new(responses, drain::TIMEOUT, |response| response.payload.len());
    let (near, far) = tokio::io::duplex(BUFFER_BYTES);
    let (mut from_client, mut to_client) = tokio::io::split(far);
    let send = async move {
        let mut buffer = vec![0; BUFFER_BYTES];
        while let Ok(read @ 1..) = from_client.read(&mut buffer).await {
            let request = PortForwardRequest { payload: buffer[..read].to_vec().into(), ..Default::default() };
            if sender.send(request).await.is_err() {
                return;
            }
        }
    };
    let receive = async move {
        while let Some(Ok(response)) = responses.next().await {
            if to_client.write_all(&response.payload).await.is_err() {
                return;
            }
        }
        let _ = to_client.shutdown().await;
    };
    // HTTP clients close both directions at once. Their buffered data is sent even if receiving fails first.
    tokio::spawn(async move {
        tokio::select! {
            _ = tokio::spawn(send) => {}
            () = receive => {}
        }
    });
    Ok(near)
}

/// The server that a Service of type ExternalName stands for.
async fn external(host: &str, port: u16) -> Result<Endpoint> {
    let found = tokio::net::lookup_host((host, port)).await;
    let found = found.map_err(|error| StatusError::unavailable(format!("cannot look up {host:?}: {error}")))?;
    let address = found.into_iter().find(|address| is_global(&address.ip())).ok_or_else(not_allowed)?;
    Ok(Endpoint { address, pod: None })
}

/// The name of a Service's port.
///
/// # Errors
/// 503 if the Service has no such port.
pub fn port_name<'a>(service: &str, ports: &'a [proto::k8s::core::v1::ServicePort], number: i32) -> Result<&'a str> {
    let found = ports.iter().find(|port| port.port == number);
    found
        .map(|port| port.name.as_str())
        .ok_or_else(|| StatusError::unavailable(format!("no service port {number} found for service {service:?}")))
}

/// The ready endpoints that serve a port of a Service, by the name of the port.
pub fn ready_endpoints<'a>(slices: &'a [EndpointSlice], port_name: &str) -> Vec<(&'a SliceEndpoint, u16)> {
    // Slices of names are none of this server's business.
    let with_port = slices.iter().filter(|slice| slice.address_type != "FQDN").filter_map(|slice| {
        let port = slice.ports.iter().find(|port| port.name.as_deref().unwrap_or_default() == port_name)?;
        Some((slice, u16::try_from(port.port?).ok()?))
    });
    let all = with_port.flat_map(|(slice, port)| slice.endpoints.iter().map(move |endpoint| (endpoint, port)));
    let is_ready = |endpoint: &SliceEndpoint| endpoint.conditions.as_ref().and_then(|it| it.ready).unwrap_or(true);
    all.filter(|(endpoint, _)| is_ready(endpoint)).collect()
}

/// The first address; all others are the same server's.
fn address_of(endpoint: &SliceEndpoint) -> &str {
    endpoint.addresses.first().map_or("", String::as_str)
}

/// The ready addresses that serve a port of a Service, by the name of the port.
fn candidates<'a>(endpoints: &'a Endpoints, port_name: &str) -> Vec<(&'a EndpointAddress, u16)> {
    let with_port = endpoints.subsets.iter().filter_map(|subset| {
        let port = subset.ports.iter().find(|port| port.name == port_name)?;
        Some((subset, u16::try_from(port.port).ok()?))
    });
    with_port.flat_map(|(subset, port)| subset.addresses.iter().map(move |address| (address, port))).collect()
}

fn no_endpoints(service: &str) -> StatusError {
    StatusError::unavailable(format!("no endpoints available for service {service:?}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn addresses_of_one_machine_are_not_allowed() {
        assert!(reachable("10.1.0.2").is_ok() && reachable("fd00::2").is_ok());
        for address in ["", "web", "127.0.0.1", "::1", "0.0.0.0", "fe80::1", "::ffff:127.0.0.1"] {
            assert!(reachable(address).is_err(), "{address}");
        }
    }
}

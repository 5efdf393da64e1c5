//! proxy: finds the pod or node that answers a request for the subresource `proxy` of a pod, service or node.

use std::net::SocketAddr;

use apiserver_auth::attributes::Attributes;
use apiserver_outbound::{
    address::reachable,
    backends::{Endpoint, port_name},
    kubelet_client,
};
use apiserver_request::{
    RequestContext, Target,
    state::RequestState,
    status_error::{Result, StatusError},
    verbs::Verb,
};
use futures::future::BoxFuture;
use proto::k8s::core::v1::{Node, Pod, Service};
use tonic::transport::Channel;

use super::{Api, connect::Session};

/// What a kubelet measures. The right to `nodes/stats` suffices for it, as at the kubelet itself.
const SUMMARY: &str = "/stats/summary";

/// Who answers a proxied request.
pub struct Backend {
    pub is_https: bool,
    pub address: SocketAddr,
    pub route: Route,
}

/// How this server reaches a backend.
pub enum Route {
    /// A port of a pod, or another port of a node.
    Endpoint(Endpoint),
    /// The kubelet itself.
    Kubelet(Channel),
}

/// The parts of a name in a proxied path: `web`, `web:80`, `https:web:443`.
#[derive(Debug, PartialEq)]
struct ProxyTarget<'a> {
    is_https: bool,
    name: &'a str,
    /// A number, the name of a service's port, or empty.
    port: &'a str,
}

impl<'a> ProxyTarget<'a> {
    fn parse(id: &'a str) -> Option<Self> {
        let parts: Vec<&str> = id.split(':').collect();
        let (scheme, name, port) = match parts.as_slice() {
            [name] => ("", *name, ""),
            [name, port] => ("", *name, *port),
            [scheme, name, port] => (*scheme, *name, *port),
            _ => return None,
        };
        let is_valid = matches!(scheme, "" | "http" | "https") && !name.is_empty();
        is_valid.then_some(Self { is_https: scheme == "https", name, port })
    }

    /// The port as a number. Without one it is the port of the scheme.
    fn port_number(&self) -> Result<u16> {
        match self.port {
            "" if self.is_https => Ok(443),
            "" => Ok(80),
            port => port.parse().ok().filter(|port| *port > 0).ok_or_else(|| {
                StatusError::unavailable(format!(
                    "error trying to reach service: {port:?} is not a valid port: use the port number"
                ))
            }),
        }
    }
}

impl Api {
    /// Finds the backend of a request; `target.name` may also name a scheme and a port. `location` is the clean path there.
    ///
    /// # Errors
    /// 400 for an invalid name or address, 403, 404, 503 if no pod is ready or its kubelet cannot be reached.
    pub fn proxy_backend<'a>(
        &'a self,
        context: &'a RequestContext,
        verb: &'a str,
        target: Target<'a>,
        location: &'a str,
    ) -> BoxFuture<'a, Result<Backend>> {
        Box::pin(async move {
            let resource = &target.resource.resource;
            let attributes = Attributes { verb, ..Attributes::of(Verb::Get, &target) };
            if let Err(refusal) = self.authorize_attributes(context, &attributes).await {
                // A name with a port may lead to another server than the kubelet.
                if (resource.plural.as_str(), verb, location) != ("nodes", "get", SUMMARY) || target.name.contains(':')
                {
                    return Err(refusal);
                }
                let stats = Attributes { subresource: "stats", ..Attributes::of(Verb::Get, &target) };
                self.authorize_attributes(context, &stats).await.map_err(|_| refusal)?;
            }
            let requested = ProxyTarget::parse(target.name).ok_or_else(|| {
                StatusError::bad_request(format!("invalid {} request {:?}", resource.singular, target.name))
            })?;
            match resource.plural.as_str() {
                "pods" => self.pod_backend(target.namespace, &requested).await,
                "services" => self.service_backend(target, &requested).await,
                _ => self.node_backend(&requested, location).await,
            }
        })
    }

    /// The right to `proxy` is for the ports at a pod's address. A way to its localhost has to be allowed as a port-forward, too.
    ///
    /// # Errors
    /// The refusal of authorization or admission.
    pub async fn admit_backend(&self, state: &RequestState, backend: &Backend) -> Result<()> {
        let Route::Endpoint(Endpoint { pod: Some(through), address }) = &backend.route else { return Ok(()) };
        if !through.reaches_localhost {
            return Ok(());
        }
        let (pods, pod) = (self.catalog.find("", "pods").ok_or_else(StatusError::unknown_resource)?, &through.pod);
        let target =
            Target { resource: pods.info, namespace: &pod.namespace, name: &pod.pod, subresource: "portforward" };
        let allowed = self.connect(state, target, "", Session::PortForward(&[address.port()])).await.map(drop);
        allowed.map_err(|refusal| match refusal.code() {
            403 => {
                let why = "the pod's node runs Kubernetes' kubelet, so proxying requires port-forward permission";
                StatusError::new(403, "Forbidden", format!("{refusal}: {why}"))
            }
            _ => refusal,
        })
    }

    async fn pod_backend(&self, namespace: &str, requested: &ProxyTarget<'_>) -> Result<Backend> {
        let pod: Pod = self.connections.backends.read(namespace, requested.name).await?;
        let declared = objects::pod::spec(&pod).containers.iter().find_map(|container| container.ports.first());
        let port = match declared.and_then(|port| u16::try_from(port.container_port).ok()) {
            Some(port) if requested.port.is_empty() => port,
            _ => requested.port_number()?,
        };
        let address = reachable(&objects::pod::status(&pod).pod_ip)?;
        let endpoint = self.connections.backends.of_pod(&pod, SocketAddr::new(address, port)).await?;
        Ok(Backend::at(requested.is_https, endpoint))
    }

    async fn service_backend(&self, target: Target<'_>, requested: &ProxyTarget<'_>) -> Result<Backend> {
        let ProxyTarget { is_https, name, port } = *requested;
        let port_name = match port.parse::<i32>() {
            Ok(number) => {
                let service: Service = self.connections.backends.read(target.namespace, name).await?;
                port_name(name, &service.spec.unwrap_or_default().ports, number)?.to_owned()
            }
            Err(_) => port.to_owned(),
        };
        Ok(Backend::at(is_https, self.connections.backends.pod_of_service(target.namespace, name, &port_name).await?))
    }

    async fn node_backend(&self, requested: &ProxyTarget<'_>, location: &str) -> Result<Backend> {
        let node: Node = self.connections.backends.read("", requested.name).await?;
        let (host, kubelet_port) = kubelet_client::endpoint(requested.name, &node)?;
        if requested.port.is_empty() || requested.port_number()? == kubelet_port {
            let address = self.connections.backends.kubelets.address(requested.name, &node)?;
            if is_grpc_method(location) {
                let why =
                    format!("{location} cannot be proxied: call a kubelet's gRPC methods directly on the API server");
                return Err(StatusError::new(403, "Forbidden", why));
            }
            let route = Route::Kubelet(self.connections.backends.kubelets.channel(requested.name, &node)?);
            return Ok(Backend { is_https: true, address, route });
        }
        if kubelet_client::is_behind_nat(&node) {
            return Err(StatusError::bad_request(format!(
                "node {:?} is behind NAT, so only its kubelet and its pods are reachable: use the pod proxy for port \
                 {}",
                requested.name, requested.port
            )));
        }
        let address = SocketAddr::new(reachable(host)?, requested.port_number()?);
        Ok(Backend::at(requested.is_https, Endpoint { address, pod: None }))
    }
}

/// Whether a path begins with a service's name, which has a package. Kubelets trust this server to have authorized each method
/// by its own verb, and do not look at the HTTP method or the content type.
fn is_grpc_method(location: &str) -> bool {
    location.split('/').find(|segment| !segment.is_empty()).is_some_and(|first| first.contains('.'))
}

impl Backend {
    fn at(is_https: bool, endpoint: Endpoint) -> Self {
        Self { is_https, address: endpoint.address, route: Route::Endpoint(endpoint) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_may_have_a_scheme_and_a_port() {
        let of = |is_https, name, port| Some(ProxyTarget { is_https, name, port });
        assert_eq!(ProxyTarget::parse("web"), of(false, "web", ""));
        assert_eq!(ProxyTarget::parse("web:http"), of(false, "web", "http"));
        assert_eq!(ProxyTarget::parse("http:web:80"), of(false, "web", "80"));
        assert_eq!(ProxyTarget::parse("https:web:"), of(true, "web", ""));
        for invalid in ["", ":80", "ftp:web:21", "https::443", "a:b:c:d"] {
            assert_eq!(ProxyTarget::parse(invalid), None, "{invalid}");
        }
        let port = |id| ProxyTarget::parse(id).unwrap().port_number().map_err(|error| error.code());
        assert_eq!([port("web"), port("https:web:"), port("web:8080")], [Ok(80), Ok(443), Ok(8080)]);
        assert_eq!([port("web:http"), port("web:0"), port("web:70000")], [Err(503); 3]);
    }
}

//! The kinds that the gateway reads, and the names of their objects.

use std::{fmt, sync::Arc};

use objects::gateway::{GROUP, SHARED_NAME, SHARED_NAMESPACE};

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Kind {
    Definition,
    GatewayClass,
    IngressClass,
    ConfigMap,
    Service,
    Gateway,
    ListenerSet,
    HttpRoute,
    GrpcRoute,
    TlsRoute,
    TcpRoute,
    Ingress,
    BackendTlsPolicy,
    ReferenceGrant,
    EndpointSlice,
    Secret,
    Namespace,
    NetworkPolicy,
}

impl Kind {
    pub const ALL: [Self; 18] = [
        Self::Definition,
        Self::GatewayClass,
        Self::IngressClass,
        Self::ConfigMap,
        Self::Service,
        Self::Gateway,
        Self::ListenerSet,
        Self::HttpRoute,
        Self::GrpcRoute,
        Self::TlsRoute,
        Self::TcpRoute,
        Self::Ingress,
        Self::BackendTlsPolicy,
        Self::ReferenceGrant,
        Self::EndpointSlice,
        Self::Secret,
        Self::Namespace,
        Self::NetworkPolicy,
    ];
    pub(crate) const ROUTES: [Self; 4] = [Self::HttpRoute, Self::GrpcRoute, Self::TlsRoute, Self::TcpRoute];

    fn names(self) -> [&'static str; 3] {
        match self {
            Self::Definition => ["apiextensions.k8s.io", "CustomResourceDefinition", "customresourcedefinitions"],
            Self::GatewayClass => [GROUP, "GatewayClass", "gatewayclasses"],
            Self::IngressClass => ["networking.k8s.io", "IngressClass", "ingressclasses"],
            Self::ConfigMap => ["", "ConfigMap", "configmaps"],
            Self::Service => ["", "Service", "services"],
            Self::Gateway => [GROUP, "Gateway", "gateways"],
            Self::ListenerSet => [GROUP, "ListenerSet", "listenersets"],
            Self::HttpRoute => [GROUP, "HTTPRoute", "httproutes"],
            Self::GrpcRoute => [GROUP, "GRPCRoute", "grpcroutes"],
            Self::TlsRoute => [GROUP, "TLSRoute", "tlsroutes"],
            Self::TcpRoute => [GROUP, "TCPRoute", "tcproutes"],
            Self::Ingress => ["networking.k8s.io", "Ingress", "ingresses"],
            Self::BackendTlsPolicy => [GROUP, "BackendTLSPolicy", "backendtlspolicies"],
            Self::ReferenceGrant => [GROUP, "ReferenceGrant", "referencegrants"],
            Self::EndpointSlice => ["discovery.k8s.io", "EndpointSlice", "endpointslices"],
            Self::Secret => ["", "Secret", "secrets"],
            Self::Namespace => ["", "Namespace", "namespaces"],
            Self::NetworkPolicy => ["networking.k8s.io", "NetworkPolicy", "networkpolicies"],
        }
    }

    pub fn group(self) -> &'static str {
        self.names()[0]
    }

    pub fn name(self) -> &'static str {
        self.names()[1]
    }

    pub fn plural(self) -> &'static str {
        self.names()[2]
    }

    pub fn api_version(self) -> String {
        if self.group().is_empty() { "v1".to_owned() } else { format!("{}/v1", self.group()) }
    }

    pub(crate) fn is_route_or_ingress(self) -> bool {
        self == Self::Ingress || Self::ROUTES.contains(&self)
    }

    /// Whether objects of this kind matter only while a Gateway exists.
    pub fn is_dependency(self) -> bool {
        matches!(
            self,
            Self::ConfigMap
                | Self::Service
                | Self::EndpointSlice
                | Self::Secret
                | Self::Namespace
                | Self::NetworkPolicy
        )
    }
}

/// Identifies an object. Cloning is cheap.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Key {
    pub kind: Kind,
    pub namespace: Arc<str>,
    pub name: Arc<str>,
}

impl Key {
    pub fn new(kind: Kind, namespace: &str, name: &str) -> Self {
        Self { kind, namespace: namespace.into(), name: name.into() }
    }

    pub(crate) fn is_shared_gateway(&self) -> bool {
        self.kind == Kind::Gateway && &*self.namespace == SHARED_NAMESPACE && &*self.name == SHARED_NAME
    }

    /// The object's name in tables, access logs and metrics.
    pub(crate) fn id(&self) -> String {
        [self.kind.name(), &self.namespace, &self.name].join("/")
    }
}

impl fmt::Display for Key {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let separator = if self.namespace.is_empty() { "" } else { "/" };
        write!(formatter, "{} {}{separator}{}", self.kind.name(), self.namespace, self.name)
    }
}

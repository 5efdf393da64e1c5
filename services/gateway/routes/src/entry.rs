//! Decodes an object, and keeps only what the gateway needs of it.

use std::{
    collections::BTreeMap,
    net::{IpAddr, SocketAddr},
};

use gateway_table::{Message, managed};
use objects::{
    gateway::{CONTROLLER, EXTERNAL_PORTS_ANNOTATION, HOSTS_ANNOTATION, REPORT_ANNOTATION, SHARED_NAMESPACE},
    label,
    meta::controller_of,
};
use proto::{
    Object,
    forestay::api::v1::CustomObject,
    k8s::{
        core::v1::{ConfigMap, Secret, Service},
        discovery::v1::EndpointSlice,
        meta::v1::ObjectMeta,
        networking::v1::IngressClass,
    },
};
use serde::{Deserialize, de::DeserializeOwned};
use serde_json::{json, value::RawValue};

use crate::{
    credentials::Credentials,
    definitions,
    ingress::{self, Ingress},
    isolation::Isolation,
    key::{Key, Kind},
    passwords::Passwords,
    route::Route,
    spec,
};

/// The name prefix of the ConfigMaps that record the owners of host names.
pub const OWNERS_PREFIX: &str = "forestay-gateway-hosts-";
pub const ACCESS_LOG: &str = "forestay.dev/access-log";
pub const TRUSTED_PROXIES: &str = "forestay.dev/trusted-proxies";

#[derive(Debug, thiserror::Error)]
pub enum DecodeError {
    #[error("invalid protobuf: {0}")]
    Protobuf(#[from] gateway_table::DecodeError),
    #[error("unexpected spec: {0}")]
    Json(#[from] serde_json::Error),
    #[error("invalid metadata")]
    Metadata,
}

pub struct Entry {
    pub uid: String,
    pub generation: i64,
    /// Unix seconds.
    pub created: i64,
    pub content: Content,
    /// The remaining fields affect only writes.
    pub resource_version: String,
    /// JSON. For an Ingress, the list of its addresses.
    pub status: String,
    pub report: Option<String>,
}

#[derive(PartialEq)]
pub enum Content {
    Definition {
        is_built_in: bool,
        is_outdated: bool,
    },
    Class {
        is_ours: bool,
        has_parameters: bool,
        /// Maps ports of listeners to the ports that clients connect to.
        external_ports: BTreeMap<u16, u16>,
    },
    Gateway(Box<Gateway>),
    ListenerSet(Box<spec::ListenerSet>),
    Route(Box<Route>),
    Ingress(Box<Ingress>),
    Policy(Box<spec::Policy>),
    Grant(spec::Grant),
    Isolation(Isolation),
    /// `whole` is kept only for the Service of a Gateway.
    Service {
        ports: Vec<ServicePort>,
        selector: Box<[(String, String)]>,
        is_external_name: bool,
        whole: Option<Box<Service>>,
    },
    Slice {
        service: Key,
        endpoints: Vec<Endpoint>,
    },
    Credentials(Box<Credentials>),
    Certificate(Box<managed::Record>),
    /// The namespace of each host name.
    Owners(BTreeMap<String, String>),
    Namespace {
        labels: BTreeMap<String, String>,
        hosts: Vec<String>,
    },
}

#[derive(PartialEq)]
pub struct Gateway {
    pub spec: spec::Gateway,
    pub access_log: Option<String>,
    pub trusted_proxies: Vec<String>,
}

#[derive(PartialEq, Eq)]
pub struct ServicePort {
    pub name: String,
    pub number: String,
    pub is_http2: bool,
}

#[derive(PartialEq, Eq)]
pub struct Endpoint {
    pub port_name: String,
    pub address: SocketAddr,
    /// Otherwise it is terminating, but still serving.
    pub is_ready: bool,
    /// Whether it comes from the selector of the Service, rather than from a user.
    pub is_selected: bool,
}

#[derive(Deserialize)]
struct Parts {
    spec: Option<Box<RawValue>>,
    status: Option<Box<RawValue>>,
}

/// Parses `EXTERNAL:LISTENER`, and returns the listener's port first.
fn port_pair(text: &str) -> Option<(u16, u16)> {
    let (external, listener) = text.trim().split_once(':')?;
    listener.parse().ok().zip(external.parse::<u16>().ok().filter(|port| *port != 0))
}

impl Entry {
    pub fn decode(key: &Key, mut meta: ObjectMeta, object: &Object) -> Result<Self, DecodeError> {
        let (raw, mut status) = (&object.raw[..], String::new());
        let list = |name| meta.annotations.get(name).map(|list| ingress::split(list)).unwrap_or_default();
        let content = match key.kind {
            Kind::Definition => Content::Definition {
                is_built_in: definitions::is_built_in(&meta),
                is_outdated: definitions::is_outdated(&meta),
            },
            Kind::GatewayClass => {
                let class: spec::Class = custom(raw, &mut status)?;
                Content::Class {
                    is_ours: class.controller_name == CONTROLLER,
                    has_parameters: class.parameters_ref.is_some(),
                    external_ports: meta
                        .annotations
                        .get(EXTERNAL_PORTS_ANNOTATION)
                        .into_iter()
                        .flat_map(|pairs| pairs.split(','))
                        .filter_map(port_pair)
                        .collect(),
                }
            }
            Kind::IngressClass => {
                let class = IngressClass::decode(raw)?.spec.unwrap_or_default();
                Content::Class {
                    is_ours: class.controller == CONTROLLER,
                    has_parameters: class.parameters.is_some(),
                    external_ports: BTreeMap::new(),
                }
            }
            Kind::Gateway => Content::Gateway(Box::new(Gateway {
                spec: custom(raw, &mut status)?,
                access_log: meta.annotations.get(ACCESS_LOG).cloned(),
                trusted_proxies: list(TRUSTED_PROXIES),
            })),
            Kind::ListenerSet => Content::ListenerSet(custom(raw, &mut status)?),
            Kind::HttpRoute | Kind::GrpcRoute | Kind::TlsRoute | Kind::TcpRoute => {
                Content::Route(Box::new(Route::parse(key, &meta.annotations, custom(raw, &mut status)?)))
            }
            Kind::Ingress => {
                let object = Message::decode(raw)?;
                status = json!(ingress::addresses(&object)).to_string();
                Content::Ingress(Box::new(Ingress::parse(key, &object)))
            }
            Kind::BackendTlsPolicy => Content::Policy(custom(raw, &mut status)?),
            Kind::ReferenceGrant => Content::Grant(custom(raw, &mut status)?),
            Kind::NetworkPolicy => Content::Isolation(Isolation::of(Message::decode(raw)?)),
            Kind::Service => service(&meta, Service::decode(raw)?),
            Kind::EndpointSlice => slice(&meta, &EndpointSlice::decode(raw)?),
            Kind::Secret => secret(&meta, &Secret::decode(raw)?),
            Kind::ConfigMap => config_map(&meta, ConfigMap::decode(raw)?),
            Kind::Namespace => Content::Namespace { hosts: list(HOSTS_ANNOTATION), labels: meta.labels },
        };
        Ok(Self {
            uid: meta.uid,
            generation: meta.generation,
            created: meta.creation_timestamp.map_or(0, |time| time.seconds),
            content,
            resource_version: meta.resource_version,
            status,
            report: meta.annotations.remove(REPORT_ANNOTATION),
        })
    }
}

/// Returns the spec of a custom object, and stores its status in `status`.
fn custom<T: DeserializeOwned>(raw: &[u8], status: &mut String) -> Result<T, DecodeError> {
    let parts: Parts = serde_json::from_slice(&CustomObject::decode(raw)?.json)?;
    *status = parts.status.map(|status| status.get().to_owned()).unwrap_or_default();
    Ok(serde_json::from_str(parts.spec.as_deref().map_or("{}", RawValue::get))?)
}

fn service(meta: &ObjectMeta, service: Service) -> Content {
    let ports =
        service.spec.iter().flat_map(|spec| &spec.ports).filter(|port| ["", "TCP"].contains(&port.protocol.as_str()));
    let ports = ports.map(|port| ServicePort {
        name: port.name.clone(),
        number: port.port.to_string(),
        is_http2: matches!(port.app_protocol.as_deref(), Some("kubernetes.io/h2c" | "grpc")),
    });
    Content::Service {
        ports: ports.collect(),
        selector: service.spec.iter().flat_map(|spec| spec.selector.clone()).collect(),
        is_external_name: service.spec.as_ref().is_some_and(|spec| spec.r#type == "ExternalName"),
        whole: controller_of(meta).is_some_and(|owner| owner.kind == Kind::Gateway.name()).then(|| Box::new(service)),
    }
}

fn slice(meta: &ObjectMeta, slice: &EndpointSlice) -> Content {
    let manager = meta.labels.get(label::ENDPOINT_SLICE_MANAGED_BY);
    let is_selected = manager.is_some_and(|manager| manager == "endpointslice-controller.k8s.io");
    let mut endpoints = Vec::new();
    for endpoint in &slice.endpoints {
        let conditions = endpoint.conditions.unwrap_or_default();
        let is_ready = conditions.ready != Some(false);
        let ip = endpoint.addresses.first().and_then(|address| address.parse::<IpAddr>().ok());
        let Some(ip) = ip.filter(|_| is_ready || conditions.serving == Some(true)) else { continue };
        endpoints.extend(slice.ports.iter().filter_map(|port| {
            let address = SocketAddr::new(ip, port.port?.try_into().ok()?);
            Some(Endpoint { port_name: port.name.clone().unwrap_or_default(), address, is_ready, is_selected })
        }));
    }
    let name = meta.labels.get(label::SERVICE_NAME).map_or("", String::as_str);
    Content::Slice { service: Key::new(Kind::Service, &meta.namespace, name), endpoints }
}

fn secret(meta: &ObjectMeta, secret: &Secret) -> Content {
    let data = |key: &str| secret.data.get(key).map(|value| &value[..]);
    if meta.namespace == managed::NAMESPACE && secret.r#type == managed::SECRET_TYPE {
        let record = managed::Record::read(data);
        if meta.name == managed::secret_name(&record.host) {
            return Content::Certificate(Box::new(record));
        }
    }
    let mut credentials = Box::new(Credentials::read(data));
    credentials.passwords = Passwords::read(secret);
    Content::Credentials(credentials)
}

fn config_map(meta: &ObjectMeta, map: ConfigMap) -> Content {
    if meta.namespace == SHARED_NAMESPACE && meta.name.starts_with(OWNERS_PREFIX) {
        // A key cannot contain `*`.
        return Content::Owners(map.data.into_iter().map(|(host, owner)| (host.replace('_', "*"), owner)).collect());
    }
    Content::Credentials(Box::new(Credentials::read(|key| map.data.get(key).map(String::as_bytes))))
}

//! Validates the listeners of a Gateway and of its ListenerSets.

use std::collections::{BTreeMap, BTreeSet};

use gateway_table::{self as table, Certificate, ClientValidation, KeyPair, Protocol, Table};
use serde_json::{Value, json};

use super::references::Resolver;
use crate::{
    definitions::AUTOMATIC_CERTIFICATES,
    desired::{ACCEPTED, CONFLICTED, Condition, PENDING, PROGRAMMED, Problem, RESOLVED_REFS},
    hostname::intersects,
    key::{Key, Kind},
    spec,
};

/// Each port takes sockets in the proxy, and a node port.
const PORTS_MAX: usize = 64;

pub struct Listener<'a> {
    /// The key in the table.
    pub id: String,
    pub spec: &'a spec::Listener,
    pub protocol: Option<Protocol>,
    pub kinds: Vec<Kind>,
    /// Whether it presents the certificates of routes.
    pub is_automatic: bool,
    pub attached_routes: usize,
    pub rejected: Option<Problem>,
    pub unresolved: Option<Problem>,
    conflict: Option<Problem>,
    certificates: Vec<(Key, &'a KeyPair)>,
    client_validation: Option<ClientValidation>,
}

impl<'a> Listener<'a> {
    pub fn new(resolver: &Resolver<'a>, owner: &Key, spec: &'a spec::Listener) -> Self {
        let (protocol, supported): (_, &[Kind]) = match spec.protocol.as_str() {
            "HTTP" => (Some(Protocol::Http), &[Kind::HttpRoute, Kind::GrpcRoute]),
            "HTTPS" => (Some(Protocol::Https), &[Kind::HttpRoute, Kind::GrpcRoute]),
            "TLS" if spec.tls.mode == "Passthrough" => (Some(Protocol::TlsPassthrough), &[Kind::TlsRoute]),
            "TLS" => (Some(Protocol::TlsTerminate), &[Kind::TlsRoute]),
            "TCP" => (Some(Protocol::Tcp), &[Kind::TcpRoute]),
            _ => (None, &[]),
        };
        let requested = &spec.allowed_routes.kinds;
        let invalid = requested.iter().find(|requested| !supported.iter().any(|kind| requested.is(*kind)));
        let mut listener = Self {
            id: if owner.kind == Kind::Gateway { spec.name.clone() } else { format!("{}/{}", owner.id(), spec.name) },
            spec,
            protocol,
            kinds: supported
                .iter()
                .copied()
                .filter(|kind| requested.is_empty() || requested.iter().any(|requested| requested.is(*kind)))
                .collect(),
            is_automatic: false,
            attached_routes: 0,
            rejected: protocol.is_none().then(|| {
                Problem::new(
                    "UnsupportedProtocol",
                    format!("protocol {} is not supported; use HTTP, HTTPS, TLS or TCP", spec.protocol),
                )
            }),
            unresolved: invalid.map(|invalid| {
                let kind = invalid.kind.as_deref().unwrap_or_default();
                Problem::new(
                    "InvalidRouteKinds",
                    format!("kind {kind} is not supported with protocol {}", spec.protocol),
                )
            }),
            conflict: None,
            certificates: Vec::new(),
            client_validation: None,
        };
        if listener.terminates_tls() {
            listener.resolve_certificates(resolver, owner);
        }
        listener
    }

    fn terminates_tls(&self) -> bool {
        matches!(self.protocol, Some(Protocol::Https | Protocol::TlsTerminate))
    }

    fn resolve_certificates(&mut self, resolver: &Resolver<'a>, owner: &Key) {
        const REASON: &str = "InvalidCertificateRef";
        for (name, value) in &self.spec.tls.options {
            if (name.as_str(), value.as_str()) == AUTOMATIC_CERTIFICATES && owner.is_shared_gateway() {
                self.is_automatic = true;
            } else {
                self.rejected = Some(Problem::new(
                    "UnsupportedValue",
                    format!("the TLS option {name} is not supported on this Gateway"),
                ));
            }
        }
        if self.spec.tls.certificate_refs.is_empty() && !self.is_automatic {
            self.unresolved = Some(Problem::new(REASON, "tls.certificateRefs must name a Secret"));
        }
        for reference in &self.spec.tls.certificate_refs {
            match resolver.certificate(owner, reference, REASON) {
                Ok(certificate) => self.certificates.push(certificate),
                Err(problem) => self.unresolved = Some(problem),
            }
        }
    }

    /// Applies the Gateway's validation of client certificates, which Gateway API defines only for HTTPS.
    pub fn with_client_validation(
        mut self,
        resolver: &Resolver<'a>,
        gateway: &Key,
        frontend: &spec::FrontendTls,
    ) -> Self {
        let tls = frontend
            .per_port
            .iter()
            .find(|entry| entry.port == self.spec.port)
            .map_or(&frontend.default, |entry| &entry.tls);
        if let Some(validation) = &tls.validation
            && self.protocol == Some(Protocol::Https)
        {
            let (ca_pem, problem) =
                resolver.ca_bundle(gateway, &validation.ca_certificate_refs, "InvalidCACertificateKind");
            if ca_pem.is_empty() {
                self.rejected = Some(Problem::new(
                    "NoValidCACertificate",
                    "there is no valid CA certificate to verify clients with",
                ));
            }
            self.unresolved = problem.or(self.unresolved);
            self.client_validation =
                Some(ClientValidation { ca_pem, insecure_fallback: validation.mode == "AllowInsecureFallback" });
        }
        self
    }

    /// Why the listener cannot serve.
    pub fn problem(&self) -> Option<&Problem> {
        let lacks_certificate = self.terminates_tls() && !self.is_automatic && self.certificates.is_empty();
        self.rejected.as_ref().or(self.unresolved.as_ref().filter(|_| lacks_certificate))
    }

    pub fn is_usable(&self) -> bool {
        self.problem().is_none()
    }

    pub fn admits(&self, resolver: &Resolver<'_>, owner: &Key, namespace: &str, host: &str) -> bool {
        intersects(&self.spec.hostname, host) && resolver.admits(&self.spec.allowed_routes.namespaces, owner, namespace)
    }

    pub fn has_insecure_fallback(&self) -> bool {
        self.client_validation.as_ref().is_some_and(|validation| validation.insecure_fallback)
    }

    /// Listeners can share a port only if this is equal.
    fn family(&self) -> Option<Protocol> {
        if self.terminates_tls() { Some(Protocol::TlsPassthrough) } else { self.protocol }
    }

    pub fn add_to(&self, table: &mut Table, exclusive_hosts: bool) {
        let Some(protocol) = self.protocol.filter(|_| self.is_usable()) else { return };
        let listener = table::Listener {
            port: self.spec.port.into(),
            protocol: protocol.into(),
            hostname: self.spec.hostname.clone(),
            client_validation: self.client_validation.clone(),
            exclusive_hosts,
            ..table::Listener::default()
        };
        table.listeners.insert(self.id.clone(), listener);
        for (secret, pair) in &self.certificates {
            let new = || Certificate { key_pair: (*pair).clone(), ..Certificate::default() };
            table.certificates.entry(secret.id()).or_insert_with(new).listeners.push(self.id.clone());
        }
    }

    pub fn status(&self, gateway_problem: Option<&Problem>) -> Value {
        let invalid = self.problem().map(|problem| Problem::new("Invalid", &problem.message));
        let pending = gateway_problem.map(|problem| Problem::new(PENDING, &problem.message));
        let conditions = [
            Condition::unless(ACCEPTED, self.rejected.as_ref()),
            Condition::unless(PROGRAMMED, self.conflict.clone().or(invalid).or(pending).as_ref()),
            Condition::unless(RESOLVED_REFS, self.unresolved.as_ref()),
            Condition::new(
                CONFLICTED,
                self.conflict.is_some(),
                self.conflict.as_ref().unwrap_or(&Problem::new("NoConflicts", "")),
            ),
        ];
        let kinds: Vec<Value> =
            self.kinds.iter().map(|kind| json!({"group": kind.group(), "kind": kind.name()})).collect();
        json!({"name": self.spec.name, "attachedRoutes": self.attached_routes, "supportedKinds": kinds, "conditions": conditions})
    }
}

/// The protocol family and host names on each port of a Gateway.
#[derive(Default)]
pub struct Ports<'a>(BTreeMap<u16, (Option<Protocol>, BTreeSet<&'a str>)>);

impl<'a> Ports<'a> {
    /// Adds the listeners of one object. They lose conflicts with earlier objects; a conflict among them rejects both sides.
    pub fn claim(&mut self, listeners: &mut [Listener<'a>]) {
        for listener in listeners.iter_mut().filter(|listener| listener.protocol.is_some()) {
            if let Some((family, hosts)) = self.0.get(&listener.spec.port) {
                listener.conflict = conflict(listener, *family, hosts.contains(listener.spec.hostname.as_str()));
            }
        }
        let is_candidate = |listener: &Listener<'_>| listener.protocol.is_some() && listener.conflict.is_none();
        let peers: Vec<_> =
            listeners.iter().filter(|peer| is_candidate(peer)).map(|peer| (peer.spec, peer.family())).collect();
        for listener in listeners {
            let spec = listener.spec;
            if is_candidate(listener) {
                let mut rivals = peers.iter().filter(|(peer, _)| peer.port == spec.port && peer.name != spec.name);
                listener.conflict =
                    rivals.find_map(|(peer, family)| conflict(listener, *family, peer.hostname == spec.hostname));
            }
            if listener.conflict.is_some() {
                listener.rejected.clone_from(&listener.conflict);
            } else if self.0.len() >= PORTS_MAX && !self.0.contains_key(&spec.port) {
                listener.rejected =
                    Some(Problem::new("PortUnavailable", format!("a Gateway can have at most {PORTS_MAX} ports")));
            } else if listener.protocol.is_some() {
                self.0.entry(spec.port).or_insert((listener.family(), BTreeSet::new())).1.insert(&spec.hostname);
            }
        }
    }
}

fn conflict(listener: &Listener<'_>, other_family: Option<Protocol>, has_same_host: bool) -> Option<Problem> {
    let port = listener.spec.port;
    if listener.family() != other_family {
        return Some(Problem::new(
            "ProtocolConflict",
            format!("another listener uses port {port} with an incompatible protocol"),
        ));
    }
    has_same_host
        .then(|| Problem::new("HostnameConflict", format!("another listener on port {port} has the same host name")))
}

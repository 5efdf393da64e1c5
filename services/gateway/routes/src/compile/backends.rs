//! Resolves the backends of one Gateway: endpoints, protocol and TLS.

use std::collections::{BTreeMap, HashMap};

use gateway_table::{Backend, BackendProtocol, BackendTls, KeyPair, Message};

use super::{
    budget::Budget,
    ledger::Total,
    references::{PolicyTarget, Resolver},
};
use crate::{
    desired::{ACCEPTED, CONFLICTED, Condition, Problem, RESOLVED_REFS},
    entry::{Content, ServicePort},
    ingress::UpstreamTls,
    key::Key,
    route::{BackendRef, Transport},
};

const NOT_FOUND: &str = "BackendNotFound";

pub struct Backends<'a> {
    resolver: &'a Resolver<'a>,
    gateway: &'a Key,
    pub client_certificate: Result<Option<&'a KeyPair>, Problem>,
    /// Each with its size in the table.
    resolved: HashMap<&'a str, (Result<Backend, Problem>, usize)>,
    pub budget: Budget<'a>,
    /// The backends of accepted routes.
    pub used: BTreeMap<String, Backend>,
    /// The conditions of the BackendTLSPolicies that target these backends.
    pub policies: BTreeMap<&'a Key, Vec<Condition>>,
}

impl<'a> Backends<'a> {
    pub fn new(
        resolver: &'a Resolver<'a>,
        gateway: &'a Key,
        client_certificate: Result<Option<&'a KeyPair>, Problem>,
    ) -> Self {
        Self {
            resolver,
            gateway,
            client_certificate,
            resolved: HashMap::new(),
            budget: Budget::new(resolver),
            used: BTreeMap::new(),
            policies: BTreeMap::new(),
        }
    }

    /// Resolves the backends of `from`, and returns the first problem.
    pub fn resolve(&mut self, from: &Key, references: &'a [BackendRef], tls: Option<&UpstreamTls>) -> Option<Problem> {
        for reference in references {
            if !self.resolved.contains_key(reference.id.as_str()) {
                let backend =
                    self.resolver.permit(from, &reference.service).and_then(|()| self.backend(reference, tls));
                let bytes = reference.id.len() + backend.as_ref().map_or(0, Message::encoded_len);
                let backend = backend.and_then(|backend| self.budget.charge(from, bytes).map(|()| backend));
                self.resolved.insert(&reference.id, (backend, bytes));
            }
        }
        let mut resolved = references.iter().filter_map(|reference| self.resolved.get(reference.id.as_str()));
        let bytes = resolved.clone().map(|(_, bytes)| *bytes).sum();
        self.resolver.count(from, Total::TableBytes(from.namespace.clone()), bytes);
        resolved.find_map(|(backend, _)| backend.as_ref().err().cloned())
    }

    /// Adds resolved backends to the table. The proxy responds with 500 for the others.
    pub fn serve(&mut self, from: &Key, references: &[BackendRef]) {
        for BackendRef { id, .. } in references {
            let Some((Ok(backend), _)) = self.resolved.get(id.as_str()) else { continue };
            self.resolver.count(from, Total::BackendUses(self.gateway.clone(), id.clone()), 1);
            if !self.used.contains_key(id) {
                self.used.insert(id.clone(), backend.clone());
            }
        }
    }

    /// Resolves a backend and adds it to the table. The caller has checked that `from` may use it.
    pub fn serve_permitted(
        &mut self,
        from: &Key,
        reference: &BackendRef,
        tls: Option<BackendTls>,
    ) -> Result<(), Problem> {
        let backend = Backend { tls: tls.map(Box::new), ..self.backend(reference, None)? };
        let bytes = reference.id.len() + backend.encoded_len();
        self.resolver.count(from, Total::TableBytes(from.namespace.clone()), bytes);
        self.budget.charge(from, bytes)?;
        self.resolver.count(from, Total::BackendUses(self.gateway.clone(), reference.id.clone()), 1);
        self.used.insert(reference.id.clone(), backend);
        Ok(())
    }

    fn backend(&mut self, reference: &BackendRef, tls: Option<&UpstreamTls>) -> Result<Backend, Problem> {
        let BackendRef { service, port, transport, .. } = reference;
        let Some(Content::Service { ports, is_external_name, .. }) = self.resolver.get(service) else {
            return Err(Problem::new(NOT_FOUND, format!("{service} does not exist")));
        };
        if *is_external_name {
            let message =
                format!("{service} has type ExternalName, which is not supported; use a Service with an EndpointSlice");
            return Err(Problem::new("InvalidKind", message));
        }
        let Some(port) = ports.iter().find(|known| known.number == *port || known.name == *port) else {
            let known: Vec<&str> = ports.iter().map(|known| known.number.as_str()).collect();
            return Err(Problem::new(
                NOT_FOUND,
                format!("{service} has no TCP port {port}; its TCP ports are [{}]", known.join(", ")),
            ));
        };
        let tls = match tls {
            _ if *transport == Transport::Stream => None,
            Some(tls) => Some(self.annotated_tls(service, tls)?),
            None => self.policy_tls(service, ports, port)?,
        };
        let protocol = if port.is_http2 || *transport == Transport::Grpc {
            BackendProtocol::Http2
        } else {
            BackendProtocol::Http1
        };
        Ok(Backend { endpoints: self.endpoints(service, port), protocol: protocol.into(), tls: tls.map(Box::new) })
    }

    /// Prefers ready endpoints to terminating ones, and IPv4 to IPv6, so that a dual-stack pod appears once.
    fn endpoints(&self, service: &Key, port: &ServicePort) -> Vec<String> {
        let all = self.resolver.snapshot.endpoints(service).filter(|endpoint| endpoint.port_name == port.name);
        let mut ranked: Vec<_> =
            all.map(|endpoint| ((!endpoint.is_ready, endpoint.address.is_ipv6()), endpoint.address)).collect();
        ranked.sort_unstable();
        ranked.dedup();
        ranked.iter().take_while(|(rank, _)| *rank == ranked[0].0).map(|(_, address)| address.to_string()).collect()
    }

    fn annotated_tls(&self, service: &Key, annotated: &UpstreamTls) -> Result<BackendTls, Problem> {
        let name = annotated.name.clone().unwrap_or_else(|| format!("{}.{}.svc", service.name, service.namespace));
        let mut tls = BackendTls {
            server_name: if annotated.sends_name { name.clone() } else { String::new() },
            dns_names: vec![name],
            skip_verification: !annotated.verifies,
            system_cas: annotated.verifies && annotated.secret.is_none(),
            ..BackendTls::default()
        };
        if let Some(secret) = &annotated.secret {
            tls.client_certificate =
                self.resolver.credentials(secret, NOT_FOUND)?.key_pair().ok().map(|(pair, _)| pair.clone());
            if annotated.verifies {
                tls.ca_pem = self.resolver.ca(secret)?.to_vec();
            }
        }
        Ok(tls)
    }

    fn policy_tls(
        &mut self,
        service: &Key,
        ports: &[ServicePort],
        port: &ServicePort,
    ) -> Result<Option<BackendTls>, Problem> {
        let Some(targets) = self.resolver.policies.get(service) else { return Ok(None) };
        let winner = |port_name: Option<&str>| targets.iter().find(|target| target.port_name == port_name);
        for target in targets {
            let (tls, unresolved) = self.validation(target);
            let conflict = winner(target.port_name).filter(|winner| winner.key != target.key);
            let conflict = conflict
                .map(|winner| Problem::new(CONFLICTED, format!("{} takes precedence for {service}", winner.key)));
            let missing = target.port_name.filter(|name| ports.iter().all(|port| port.name != *name));
            let missing =
                missing.map(|name| Problem::new("TargetNotFound", format!("{service} has no TCP port named {name}")));
            let rejected = missing.or(conflict).or(tls.err());
            if rejected.is_some() || !self.policies.contains_key(target.key) {
                let conditions = vec![
                    Condition::unless(ACCEPTED, rejected.as_ref()),
                    Condition::unless(RESOLVED_REFS, unresolved.as_ref()),
                ];
                self.policies.insert(target.key, conditions);
            }
        }
        let Some(target) = winner(Some(&port.name)).or_else(|| winner(None)) else { return Ok(None) };
        let unusable = |problem: Problem| {
            Problem::new("UnsupportedProtocol", format!("cannot apply {}: {}", target.key, problem.message))
        };
        let client_certificate = self.client_certificate.clone().map_err(unusable)?.cloned();
        Ok(Some(BackendTls { client_certificate, ..self.validation(target).0.map_err(unusable)? }))
    }

    /// Returns what a policy configures, and its first invalid reference.
    fn validation(&self, policy: &PolicyTarget<'_>) -> (Result<BackendTls, Problem>, Option<Problem>) {
        let validation = &policy.spec.validation;
        let (ca_pem, unresolved) = self.resolver.ca_bundle(policy.key, &validation.ca_certificate_refs, "InvalidKind");
        let system_cas = validation.well_known_cas == "System";
        let tls = match &unresolved {
            Some(problem) if ca_pem.is_empty() => Err(Problem::new("NoValidCACertificate", &problem.message)),
            _ if ca_pem.is_empty() && !system_cas => {
                Err(Problem::new("Invalid", "wellKnownCACertificates must be System"))
            }
            _ if !policy.spec.options.is_empty() => Err(Problem::new("Invalid", "spec.options is not supported")),
            _ => Ok(BackendTls {
                server_name: validation.hostname.clone(),
                dns_names: validation.subject_alt_names.iter().filter_map(|name| name.hostname.clone()).collect(),
                uris: validation.subject_alt_names.iter().filter_map(|name| name.uri.clone()).collect(),
                ca_pem,
                system_cas,
                ..BackendTls::default()
            }),
        };
        (tls, unresolved)
    }
}

//! One Gateway during compilation: its listeners, its table and its status.

use std::{
    collections::{BTreeMap, BTreeSet},
    net::IpAddr,
    sync::Arc,
};

use gateway_table::Table;
use objects::gateway::GROUP;
use serde_json::{Value, json};

use super::{
    backends::Backends,
    ledger::Total,
    listeners::{Listener, Ports},
    references::Resolver,
    service::{self, Reachability},
};
use crate::{
    desired::{
        ACCEPTED, Condition, Desired, INSECURE_VALIDATION, PENDING, PROGRAMMED, ParentStatus, Problem, RESOLVED_REFS,
    },
    entry::{self, ACCESS_LOG, TRUSTED_PROXIES},
    ingress::is_network,
    key::{Key, Kind},
    spec::{self, Reference},
};

const LISTENERS_NOT_VALID: &str = "ListenersNotValid";

pub struct Gateway<'a> {
    pub resolver: &'a Resolver<'a>,
    pub key: &'a Key,
    pub uid: &'a str,
    spec: &'a spec::Gateway,
    /// The listeners of the Gateway and of each ListenerSet, or why a ListenerSet is not attached.
    pub parents: BTreeMap<&'a Key, Result<Vec<Listener<'a>>, Problem>>,
    ports: Ports<'a>,
    rejected: Option<Problem>,
    /// An annotation that is ignored.
    warning: Option<Problem>,
    pub reachability: Reachability,
    has_service: bool,
    pub backends: Backends<'a>,
    pub table: Table,
}

impl<'a> Gateway<'a> {
    /// Returns `None` for the Gateway of another controller.
    pub fn new(resolver: &'a Resolver<'a>, key: &'a Key, uid: &'a str, object: &'a entry::Gateway) -> Option<Self> {
        let spec = &object.spec;
        let class_has_parameters = resolver.snapshot.own_class(Kind::GatewayClass, &spec.gateway_class_name)?;
        let rejected = if class_has_parameters || spec.infrastructure.parameters_ref.is_some() {
            Some(Problem::new(
                "InvalidParameters",
                "parametersRef is not supported; remove it from the Gateway and its class",
            ))
        } else {
            let unsupported =
                spec.addresses.iter().find(|address| !["", "IPAddress"].contains(&address.r#type.as_str()));
            unsupported.map(|address| {
                Problem::new(
                    "UnsupportedAddress",
                    format!("address type {} is not supported; use IPAddress", address.r#type),
                )
            })
        };
        let (trusted_proxies, invalid): (Vec<_>, Vec<_>) =
            object.trusted_proxies.iter().cloned().partition(|text| is_network(text));
        let access_log = object.access_log.as_deref().unwrap_or("true").parse::<bool>().ok();
        let warning = invalid
            .first()
            .map(|text| format!("{text:?} in annotation {TRUSTED_PROXIES} is ignored: it is not a CIDR"));
        let warning = warning.or_else(|| {
            access_log.is_none().then(|| format!("annotation {ACCESS_LOG} is ignored: it must be true or false"))
        });
        let client = spec.tls.backend.client_certificate_ref.as_ref();
        let client =
            client.map(|client| resolver.certificate(key, client, "InvalidClientCertificateRef").map(|(_, pair)| pair));
        let mut gateway = Self {
            resolver,
            key,
            uid,
            spec,
            parents: BTreeMap::new(),
            ports: Ports::default(),
            rejected,
            warning: warning.map(|message| Problem::new(ACCEPTED, message)),
            reachability: Reachability::default(),
            has_service: false,
            backends: Backends::new(resolver, key, client.transpose()),
            table: Table { access_log: access_log.unwrap_or(true), trusted_proxies, ..Table::default() },
        };
        gateway.add_listeners(key, &spec.listeners);
        if gateway.own_listeners().iter().all(|listener| listener.rejected.is_some()) && gateway.rejected.is_none() {
            gateway.rejected = invalid_listener(gateway.own_listeners());
        }
        Some(gateway)
    }

    fn add_listeners(&mut self, owner: &'a Key, specs: &'a [spec::Listener]) {
        let new = |spec| {
            Listener::new(self.resolver, owner, spec).with_client_validation(
                self.resolver,
                self.key,
                &self.spec.tls.frontend,
            )
        };
        let mut listeners: Vec<_> = specs.iter().map(new).collect();
        self.ports.claim(&mut listeners);
        for listener in &listeners {
            listener.add_to(&mut self.table, self.key.is_shared_gateway());
        }
        self.parents.insert(owner, Ok(listeners));
    }

    pub fn add_listener_set(&mut self, key: &'a Key, set: &'a spec::ListenerSet) {
        let allowed = &self.spec.allowed_listeners.namespaces;
        if allowed.from.is_empty() || !self.resolver.admits(allowed, self.key, &key.namespace) {
            let message = format!("spec.allowedListeners of {} does not allow namespace {}", self.key, key.namespace);
            self.parents.insert(key, Err(Problem::new("NotAllowed", message)));
        } else if self.rejected.is_some() {
            self.parents.insert(key, Err(Problem::new("ParentNotAccepted", format!("{} is not accepted", self.key))));
        } else {
            self.add_listeners(key, &set.listeners);
        }
    }

    pub fn own_listeners(&self) -> &[Listener<'a>] {
        self.parents.get(self.key).and_then(|listeners| listeners.as_deref().ok()).unwrap_or_default()
    }

    /// Whether any listener of `parent` accepts `host` from `namespace`.
    pub fn admits(&self, parent: &Key, namespace: &str, host: &str) -> bool {
        self.parents
            .get(parent)
            .into_iter()
            .flatten()
            .flatten()
            .any(|listener| listener.admits(self.resolver, parent, namespace, host))
    }

    fn listeners(&self) -> impl Iterator<Item = &Listener<'a>> {
        self.parents.values().flatten().flatten()
    }

    /// Returns the Gateway's Service, if the Gateway is valid and one of `slots` is left.
    pub fn provision(&mut self, slots: &mut usize) -> Option<(Key, Desired)> {
        let address = match &self.rejected {
            Some(problem) => Err(Problem::new("Invalid", &problem.message)),
            None if *slots == 0 => Err(Problem::new(
                "NoResources",
                "the cluster has too many Gateways; delete one, or raise the max-gateways setting",
            )),
            None => service::requested_address(self.spec),
        };
        let address = address.map_err(|problem| self.reachability.problem = Some(problem)).ok()?;
        *slots -= 1;
        self.has_service = true;
        let key = service::key(self.key, self.uid);
        self.reachability = service::observe(self.resolver, &key, address);
        let mut ports: BTreeSet<u16> =
            self.listeners().filter(|listener| listener.is_usable()).map(|listener| listener.spec.port).collect();
        if ports.is_empty() {
            // The Gateway keeps its address while it waits for a certificate.
            ports.extend(
                self.listeners().filter(|listener| listener.rejected.is_none()).map(|listener| listener.spec.port),
            );
            self.reachability.problem =
                invalid_listener(self.own_listeners()).map(|problem| Problem::new("Invalid", problem.message));
        }
        Some((key, Desired::Service(Box::new(service::desired(self.key, self.uid, self.spec, &ports, address)))))
    }

    /// Adds the statuses of the Gateway, its ListenerSets and policies. Returns its table if a proxy should run.
    pub fn finish(mut self, desired: &mut BTreeMap<Key, Desired>) -> Option<Table> {
        for listener in self.parents.values_mut().flatten().flatten() {
            listener.attached_routes = self.resolver.total(&Total::Attached(self.key.clone(), listener.id.clone()));
            if listener.rejected.is_none() && self.reachability.unavailable_ports.contains(&listener.spec.port.into()) {
                listener.rejected.clone_from(&self.reachability.degraded);
            }
        }
        let mut attached_sets = 0;
        for (key, listeners) in self.parents.iter().filter(|(key, _)| key.kind == Kind::ListenerSet) {
            attached_sets += usize::from(listeners.iter().flatten().any(Listener::is_usable));
            desired.insert((*key).clone(), Desired::Status(self.set_status(listeners.as_deref())));
        }
        desired.insert(self.key.clone(), Desired::Status(self.status(attached_sets)));
        let reference = Arc::new(Reference {
            group: Some(GROUP.to_owned()),
            kind: Some(self.key.kind.name().to_owned()),
            namespace: Some(self.key.namespace.to_string()),
            name: self.key.name.to_string(),
            ..Reference::default()
        });
        for (policy, conditions) in self.backends.policies {
            if let Desired::Parents(ancestors, _) =
                desired.entry(policy.clone()).or_insert(Desired::Parents(Vec::new(), None))
            {
                ancestors.push(ParentStatus { reference: reference.clone(), conditions });
            }
        }
        self.table.backends = self.backends.used;
        (self.has_service && !self.table.listeners.is_empty()).then_some(self.table)
    }

    fn status(&self, attached_sets: usize) -> Value {
        let (listeners, Reachability { addresses, problem, degraded, .. }) = (self.own_listeners(), &self.reachability);
        let unresolved = self.backends.client_certificate.clone().err().or_else(|| {
            let message = &listeners.iter().find_map(|listener| listener.unresolved.as_ref())?.message;
            Some(Problem::new("ListenersNotResolved", message))
        });
        let degraded = degraded.as_ref().map(|cause| Problem::new(PROGRAMMED, &cause.message));
        let mut conditions = vec![
            qualified(ACCEPTED, self.rejected.as_ref(), invalid_listener(listeners).or_else(|| self.warning.clone())),
            qualified(PROGRAMMED, problem.as_ref(), degraded),
            Condition::unless(RESOLVED_REFS, unresolved.as_ref()),
        ];
        if self.listeners().any(Listener::has_insecure_fallback) {
            let notice =
                Problem::new("ConfigurationChanged", "clients are allowed to connect without a valid certificate");
            conditions.push(Condition::new(INSECURE_VALIDATION, true, &notice));
        }
        let address = |value: &String| json!({"type": if value.parse::<IpAddr>().is_ok() { "IPAddress" } else { "Hostname" }, "value": value});
        json!({
            "addresses": Value::from_iter(addresses.iter().map(address)),
            "attachedListenerSets": attached_sets,
            "conditions": conditions,
            "listeners": self.listener_statuses(listeners),
        })
    }

    fn set_status(&self, listeners: Result<&[Listener<'_>], &Problem>) -> Value {
        let (rejected, listeners) = (listeners.err().cloned(), listeners.unwrap_or_default());
        let invalid = invalid_listener(listeners);
        let rejected = rejected.or_else(|| invalid.clone().filter(|_| !listeners.iter().any(Listener::is_usable)));
        let pending = self.reachability.problem.as_ref().map(|problem| Problem::new(PENDING, &problem.message));
        let conditions = [
            qualified(ACCEPTED, rejected.as_ref(), invalid),
            Condition::unless(PROGRAMMED, rejected.or(pending).as_ref()),
        ];
        json!({"conditions": conditions, "listeners": self.listener_statuses(listeners)})
    }

    fn listener_statuses(&self, listeners: &[Listener<'_>]) -> Value {
        listeners.iter().map(|listener| listener.status(self.reachability.problem.as_ref())).collect()
    }
}

fn invalid_listener(listeners: &[Listener<'_>]) -> Option<Problem> {
    listeners.iter().find_map(|listener| {
        Some(Problem::new(
            LISTENERS_NOT_VALID,
            format!("listener {}: {}", listener.spec.name, listener.problem()?.message),
        ))
    })
}

/// A condition that is false with a `problem`, and otherwise true with an optional `caveat`.
fn qualified(r#type: &'static str, problem: Option<&Problem>, caveat: Option<Problem>) -> Condition {
    match (problem, caveat) {
        (None, Some(caveat)) => Condition::new(r#type, true, &caveat),
        _ => Condition::unless(r#type, problem),
    }
}

//! Attaches a route to the listeners of one Gateway.

use std::collections::{BTreeMap, BTreeSet};

use gateway_table::{self as table, Attachment};
use objects::gateway::{CertificateState, Report};

use super::{
    authentication::{authenticate, block_hosts},
    gateway::Gateway,
    ledger::Total,
    listeners::Listener,
    ownership::Claim,
    references::Resolver,
    shared::{Shared, redirect_to_https},
};
use crate::{
    desired::{ACCEPTED, Condition, Desired, PARTIALLY_INVALID, ParentStatus, Problem, RESOLVED_REFS},
    hostname::intersects,
    key::Key,
    route::Route,
    spec::Reference,
};

/// A route that refers to the Gateway or one of its ListenerSets.
#[derive(Clone, Copy)]
pub struct Candidate<'a> {
    pub key: &'a Key,
    pub created: i64,
    pub route: &'a Route,
}

impl<'a> Candidate<'a> {
    /// An invalid route keeps its host names, but a namespace that no listener admits gets none.
    pub fn claims(self, gateway: &Gateway<'_>) -> impl Iterator<Item = Claim<'a>> {
        let Self { key, created, route } = self;
        let is_admitted =
            move |host: &&String| route.parents.iter().any(|(parent, _)| gateway.admits(parent, &key.namespace, host));
        route.hostnames.iter().filter(is_admitted).map(move |host| Claim {
            route: key,
            host,
            namespace: &key.namespace,
            created,
            secret: route.tls_secret.as_ref(),
        })
    }

    pub fn attach(
        self,
        gateway: &mut Gateway<'a>,
        shared: Option<&mut Shared<'a>>,
        desired: &mut BTreeMap<Key, Desired>,
    ) {
        let Self { key, created, route } = self;
        let (mut hosts, mut conflict) = (Vec::new(), None);
        for host in &route.hostnames {
            match shared.as_ref().map_or(Ok(()), |shared| shared.owners.check(host, &key.namespace)) {
                Ok(()) => hosts.push(host.as_str()),
                Err(problem) => conflict = conflict.or(Some(problem)),
            }
        }
        let invalid = conflict
            .as_ref()
            .filter(|_| hosts.is_empty())
            .or(route.dropped.as_ref().filter(|_| route.rules.is_empty()));
        let mut rules = [route.closed.as_slice(), route.rules.as_slice()].concat();
        let unauthenticated = authenticate(gateway, key, &mut rules);
        let oversized = gateway.backends.budget.charge_route(key, hosts.len(), &rules).err();
        let invalid = invalid.or(oversized.as_ref());
        if invalid.is_some() && route.authenticates && (conflict.is_none() || !hosts.is_empty()) {
            self.close(gateway, &hosts, oversized.is_some());
        }
        let partial = route.dropped.as_ref().or(conflict.as_ref());
        let unresolved = gateway
            .backends
            .resolve(key, &route.backends, None)
            .or(unauthenticated)
            .or_else(|| route.unresolved.clone());
        let Desired::Parents(statuses, report) =
            desired.entry(key.clone()).or_insert(Desired::Parents(Vec::new(), None))
        else {
            return;
        };
        let (mut attachments, mut rejections) = (Vec::new(), Vec::new());
        for (parent, reference) in &route.parents {
            let rejected = match (gateway.parents.get(parent), invalid) {
                (None, _) => continue,
                (Some(_), Some(problem)) => Some(problem.clone()),
                (Some(Err(problem)), None) => Some(Problem::new("NoMatchingParent", &problem.message)),
                (Some(Ok(listeners)), None) => self
                    .select(gateway.resolver, parent, reference, listeners)
                    .and_then(|selected| bind(selected, &hosts, &mut attachments))
                    .err(),
            };
            let mut conditions = vec![
                Condition::unless(ACCEPTED, rejected.as_ref()),
                Condition::unless(RESOLVED_REFS, unresolved.as_ref()),
            ];
            conditions.extend(
                partial.filter(|_| rejected.is_none()).map(|problem| Condition::new(PARTIALLY_INVALID, true, problem)),
            );
            statuses.push(ParentStatus { reference: reference.clone(), conditions });
            rejections.extend(rejected.filter(|_| invalid.is_none()));
        }
        for attachment in &attachments {
            gateway.resolver.count(key, Total::Attached(gateway.key.clone(), attachment.listener.clone()), 1);
        }
        attachments.retain(|attachment| gateway.table.listeners.contains_key(&attachment.listener));
        let mut compiled = table::Route { attachments, rules, created, ..table::Route::default() };
        if let Some(shared) = shared {
            let report = report.insert(self.secure(gateway, shared, &hosts, &mut compiled));
            let problems =
                conflict.iter().chain(&oversized).chain(&rejections).chain(&route.dropped).chain(&unresolved);
            report.errors.extend(problems.map(|problem| problem.message.clone()));
        }
        if !compiled.attachments.is_empty() && !compiled.rules.is_empty() {
            gateway.backends.serve(key, &route.backends);
            gateway.table.routes.insert(key.id(), compiled);
        }
    }

    /// Keeps the requests of a rejected route from the other routes of its hosts.
    fn close(self, gateway: &mut Gateway<'a>, hosts: &[&str], is_oversized: bool) {
        let mut attachments: Vec<Attachment> = Vec::new();
        for (parent, reference) in &self.route.parents {
            if let Some(Ok(listeners)) = gateway.parents.get(parent)
                && let Ok(selected) = self.select(gateway.resolver, parent, reference, listeners)
            {
                // Without a matching listener, there is nothing to close.
                let _ = bind(selected, hosts, &mut attachments);
            }
        }
        attachments.retain(|attachment| gateway.table.listeners.contains_key(&attachment.listener));
        if is_oversized {
            block_hosts(&mut gateway.table, &attachments);
        } else if !attachments.is_empty() {
            let (rules, created) = (self.route.closed.clone(), self.created);
            gateway
                .table
                .routes
                .insert(self.key.id(), table::Route { attachments, rules, created, ..table::Route::default() });
        }
    }

    /// Returns the listeners that `reference` names and that allow the route.
    fn select<'l>(
        self,
        resolver: &Resolver<'_>,
        parent: &Key,
        reference: &Reference,
        listeners: &'l [Listener<'a>],
    ) -> Result<Vec<&'l Listener<'a>>, Problem> {
        let is_named = |listener: &&Listener<'_>| {
            reference.section_name.as_ref().is_none_or(|name| *name == listener.spec.name)
                && reference.port.is_none_or(|port| port == listener.spec.port)
        };
        let mut selected: Vec<_> = listeners.iter().filter(is_named).collect();
        if selected.is_empty() {
            return Err(Problem::new(
                "NoMatchingParent",
                format!("{parent} has no listener that matches the parentRef's sectionName and port"),
            ));
        }
        let Key { kind, namespace, .. } = self.key;
        selected.retain(|listener| {
            listener.kinds.contains(kind)
                && resolver.admits(&listener.spec.allowed_routes.namespaces, parent, namespace)
        });
        if selected.is_empty() {
            let message =
                format!("no selected listener of {parent} allows {}s from namespace {namespace}", kind.name());
            return Err(Problem::new("NotAllowedByListeners", message));
        }
        Ok(selected)
    }

    fn secure(
        self,
        gateway: &mut Gateway<'a>,
        shared: &mut Shared<'a>,
        hosts: &[&'a str],
        compiled: &mut table::Route,
    ) -> Report {
        let (mut report, attachments) = (shared.report(), &compiled.attachments);
        let served = hosts
            .iter()
            .filter(|host| attachments.iter().flat_map(|attachment| &attachment.hostnames).any(|name| name == *host));
        report.hosts =
            served.map(|host| shared.secure(host, &self.key.namespace, attachments, &mut gateway.table)).collect();
        report.warnings.extend(shared.missing_secret(&report.hosts));
        let listeners = attachments.iter().filter_map(|attachment| gateway.table.listeners.get(&attachment.listener));
        let port = |protocol| {
            listeners
                .clone()
                .find(|listener| listener.protocol() == protocol)
                .and_then(|listener| listener.port.try_into().ok())
                .map(|port: u16| gateway.resolver.snapshot.external_port(port))
        };
        (report.http_port, report.https_port) = (port(table::Protocol::Http), port(table::Protocol::Https));
        if self.route.redirects_to_https && !compiled.rules.is_empty() {
            self.redirect(gateway, &report, compiled);
        }
        report
    }

    /// Redirects the hosts that have a certificate. The others move to a copy of the route without the redirect.
    fn redirect(self, gateway: &mut Gateway<'a>, report: &Report, compiled: &mut table::Route) {
        let ready = report.hosts.iter().filter(|host| host.certificate == CertificateState::Ready);
        let ready: BTreeSet<&String> = ready.map(|host| &host.name).collect();
        if ready.is_empty() {
            return;
        }
        // Without room for the copy, all hosts are redirected.
        if report.hosts.iter().any(|host| !ready.contains(&host.name))
            && gateway.backends.budget.charge_route(self.key, 0, &compiled.rules).is_ok()
        {
            let mut plain = compiled.clone();
            for (route, is_ready) in [(&mut plain, false), (&mut *compiled, true)] {
                route.attachments.retain_mut(|attachment| {
                    attachment.hostnames.retain(|host| ready.contains(host) == is_ready);
                    !attachment.hostnames.is_empty()
                });
            }
            gateway.table.routes.insert(format!("{}/without-certificate", self.key.id()), plain);
        }
        redirect_to_https(&mut compiled.rules, report);
    }
}

/// Attaches to the listeners whose host name intersects one of `hosts`, or to all if there are no `hosts`.
fn bind(listeners: Vec<&Listener<'_>>, hosts: &[&str], attachments: &mut Vec<Attachment>) -> Result<(), Problem> {
    let mut is_bound = false;
    for listener in listeners {
        let hostnames: Vec<String> = hosts
            .iter()
            .filter(|host| intersects(&listener.spec.hostname, host))
            .map(|host| (*host).to_owned())
            .collect();
        if hostnames.is_empty() && !hosts.is_empty() {
            continue;
        }
        is_bound = true;
        if attachments.iter().all(|attachment| attachment.listener != listener.id) {
            attachments.push(Attachment { listener: listener.id.clone(), hostnames });
        }
    }
    is_bound.then_some(()).ok_or_else(|| {
        Problem::new("NoMatchingListenerHostname", "no selected listener matches any of the route's host names")
    })
}

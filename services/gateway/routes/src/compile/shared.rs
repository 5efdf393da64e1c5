//! What only the shared Gateway has: owned host names, a certificate for each, and reports.

use std::{
    collections::{BTreeMap, BTreeSet, HashMap, HashSet},
    net::SocketAddr,
};

use gateway_table::{
    Attachment, Certificate, HostOwners, KeyPair, Protocol, Route, Rule, Table,
    managed::{self, Record, Wanted},
};
use objects::gateway::{CertificateState, HostReport, Report};
use proto::time;

use super::{
    budget::excess_secrets,
    gateway::Gateway,
    ledger::Total,
    ownership::{Claim, Owners},
    references::Resolver,
};
use crate::{
    credentials::is_valid_for,
    desired::{Desired, truncated},
    entry::Content,
    key::{Key, Kind},
};

/// The route that rejects requests for owned hosts without a route.
pub const UNROUTED: &str = "unrouted";
const INVALID: &str = "InvalidCertificateRef";

pub struct Shared<'a> {
    resolver: &'a Resolver<'a>,
    pub owners: Owners<'a>,
    /// The owned host names, each with the Secret that its owner provides.
    hosts: HashMap<&'a str, Option<&'a Key>>,
    excess_secrets: BTreeSet<&'a Key>,
    /// The listeners that present the certificates of routes.
    automatic: Vec<String>,
    presented: HashSet<&'a str>,
    wanted: Wanted,
    template: Report,
}

impl<'a> Shared<'a> {
    pub fn new(
        gateway: &Gateway<'a>,
        mut claims: Vec<Claim<'a>>,
        selected: Option<&BTreeSet<String>>,
        desired: &mut BTreeMap<Key, Desired>,
    ) -> Self {
        let (resolver, reachability) = (gateway.resolver, &gateway.reachability);
        claims.retain(|claim| !claim.host.is_empty());
        claims.sort_by_key(|claim| claim.created);
        for Claim { route, host, namespace, .. } in &claims {
            resolver.count(route, Total::RecordBytes(route.namespace.clone()), host.len() + namespace.len());
        }
        let owners = Owners::decide(resolver.snapshot, &claims, selected, desired);
        let mut hosts: HashMap<&str, Option<&Key>> = HashMap::with_capacity(claims.len());
        for claim in claims.iter().filter(|claim| owners.check(claim.host, claim.namespace).is_ok()) {
            let secret = hosts.entry(claim.host).or_default();
            if secret.is_none_or(|secret| resolver.key_pair(secret, INVALID).is_err()) {
                *secret = claim.secret.or(*secret);
            }
        }
        let usable = || gateway.own_listeners().iter().filter(|listener| listener.is_usable());
        let port =
            |protocol| usable().find(|listener| listener.protocol == Some(protocol)).map(|listener| listener.spec.port);
        let degraded = reachability.degraded.as_ref();
        let problem = reachability.problem.as_ref().or(degraded.filter(|_| !reachability.unavailable_ports.is_empty()));
        let [errors, warnings] = [problem, degraded.filter(|_| problem.is_none())]
            .map(|problem| Vec::from_iter(problem.map(|problem| format!("{}: {}", gateway.key, problem.message))));
        let template = Report {
            programmed: reachability.problem.is_none(),
            addresses: reachability.addresses.clone(),
            http_port: port(Protocol::Http).map(|port| resolver.snapshot.external_port(port)),
            https_port: port(Protocol::Https).map(|port| resolver.snapshot.external_port(port)),
            errors,
            warnings,
            ..Report::default()
        };
        let http_port = port(Protocol::Http).filter(|_| template.programmed);
        let addresses =
            template.addresses.iter().filter_map(|address| Some(SocketAddr::new(address.parse().ok()?, http_port?)));
        Self {
            resolver,
            owners,
            hosts,
            excess_secrets: excess_secrets(resolver, &claims),
            automatic: usable().filter(|listener| listener.is_automatic).map(|listener| listener.id.clone()).collect(),
            presented: HashSet::with_capacity(claims.len()),
            wanted: Wanted { addresses: addresses.collect(), ..Wanted::default() },
            template,
        }
    }

    /// A report with the state of the Gateway, and no hosts.
    pub fn report(&self) -> Report {
        self.template.clone()
    }

    /// Why the proxy will not send the authentication requests of `namespace` to `host`.
    pub fn authentication_problem(&self, host: &str, namespace: &str) -> Option<String> {
        let cause = if !self.hosts.contains_key(host) {
            "has no route on this Gateway; add one"
        } else if self.owners.check(host, namespace).is_err() && !self.owners.is_reserved(host) {
            "belongs to another namespace; ask an administrator to reserve it for that namespace"
        } else {
            return None;
        };
        Some(format!("requests get status 500, because the auth-url host {host} {cause}, or use SERVICE.NAMESPACE.svc"))
    }

    /// Provides the certificate of an owned host, if it is attached to a listener with automatic certificates.
    pub fn secure(
        &mut self,
        host: &'a str,
        namespace: &str,
        attachments: &[Attachment],
        table: &mut Table,
    ) -> HostReport {
        let mut report = HostReport { name: host.to_owned(), ..HostReport::default() };
        let needs_certificate = |attachment: &Attachment| {
            self.automatic.contains(&attachment.listener) && attachment.hostnames.iter().any(|name| name == host)
        };
        if !attachments.iter().any(needs_certificate) {
            return report;
        }
        if let Some(&Some(secret)) = self.hosts.get(host)
            && self.resolver.get(secret).is_some()
        {
            report.issuer = truncated(format!("secret/{}", secret.name));
            match self.resolver.key_pair(secret, INVALID) {
                Ok(_) if self.excess_secrets.contains(secret) => {
                    report.error =
                        format!("the TLS Secrets of namespace {namespace} exceed 32 MiB; use fewer or smaller ones");
                }
                Ok((pair, expiry)) => {
                    report.expires = time::format(expiry);
                    if !is_valid_for(pair, host) {
                        report.error = format!("{secret} does not list {host} in its subject alternative names");
                    }
                    self.present(host, certificate_id(secret), || pair.clone(), table);
                }
                Err(problem) => {
                    report.error = format!(
                        "{}; correct it, or remove the reference to get an automatic certificate",
                        problem.message
                    )
                }
            }
        } else {
            self.wanted.hosts.entry(host.to_owned()).or_insert_with(|| namespace.to_owned());
            let snapshot = self.resolver.snapshot;
            let secret = Key::new(Kind::Secret, managed::NAMESPACE, &managed::secret_name(host));
            if let Some(Content::Certificate(record)) = snapshot.content(&secret) {
                self.present_automatic(record, &mut report, table);
            }
        }
        report.certificate = match (report.expires.is_empty(), report.error.is_empty()) {
            (false, _) => CertificateState::Ready,
            (true, true) => CertificateState::Pending,
            (true, false) => CertificateState::Failed,
        };
        report
    }

    /// The warning for the first of `hosts` that uses an automatic certificate because its Secret is absent.
    pub fn missing_secret(&self, hosts: &[HostReport]) -> Option<String> {
        let managed = hosts.iter().filter(|host| host.certificate != CertificateState::Unmanaged);
        let mut secrets = managed.filter_map(|host| self.hosts.get(host.name.as_str()).copied().flatten());
        let secret = secrets.find(|secret| self.resolver.get(secret).is_none())?;
        Some(truncated(format!("{secret} does not exist, so an automatic certificate is used until it is created")))
    }

    fn present_automatic(&mut self, record: &'a Record, report: &mut HostReport, table: &mut Table) {
        table.challenges.extend(record.challenge());
        report.issuer.clone_from(&record.issuer);
        report.error = truncated(record.error.clone());
        if record.next_attempt > 0 && !record.error.is_empty() {
            report.next_attempt = time::format(record.next_attempt);
        }
        if !record.chain_pem.is_empty() {
            report.expires = time::format(record.expires);
            let pair =
                || KeyPair { chain_pem: record.chain_pem.clone().into(), key_pem: record.key_pem.clone().into() };
            self.present(&record.host, record.host.clone(), pair, table);
        }
    }

    /// The certificate is bound to `host`, so the other names in it have no effect.
    fn present(&mut self, host: &'a str, id: String, pair: impl FnOnce() -> KeyPair, table: &mut Table) {
        if self.presented.insert(host) {
            let new = || Certificate { key_pair: pair(), listeners: self.automatic.clone(), hostnames: Vec::new() };
            table.certificates.entry(id).or_insert_with(new).hostnames.push(host.to_owned());
        }
    }

    /// Rejects requests for owned hosts on the listeners where they have no route, which would otherwise reach the wildcard
    /// or default route of another namespace. Returns the certificates to issue.
    pub fn finish(self, gateway: &mut Gateway<'_>) -> Wanted {
        reserve_hosts(gateway);
        let mut attachments = Vec::new();
        for listener in gateway
            .own_listeners()
            .iter()
            .filter(|listener| listener.is_usable() && listener.protocol != Some(Protocol::Tcp))
        {
            let attached = gateway
                .table
                .routes
                .values()
                .flat_map(|route| &route.attachments)
                .filter(|attachment| attachment.listener == listener.id);
            let mut unrouted = self.hosts.clone();
            for host in attached.flat_map(|attachment| &attachment.hostnames) {
                unrouted.remove(host.as_str());
            }
            let mut hostnames: Vec<String> = unrouted.into_keys().map(str::to_owned).collect();
            hostnames.sort_unstable();
            if !hostnames.is_empty() {
                attachments.push(Attachment { listener: listener.id.clone(), hostnames });
            }
        }
        attachments.sort_by(|first, second| first.listener.cmp(&second.listener));
        for certificate in gateway.table.certificates.values_mut() {
            certificate.hostnames.sort_unstable();
        }
        if !attachments.is_empty() {
            let rules = vec![Rule { status: 404, ..Rule::default() }];
            gateway.table.routes.insert(UNROUTED.to_owned(), Route { attachments, rules, ..Route::default() });
        }
        self.wanted
    }
}

/// Tells the proxy who has reserved which names on the Gateway's own listeners.
fn reserve_hosts(gateway: &mut Gateway<'_>) {
    let mut reserved: BTreeMap<String, HostOwners> = BTreeMap::new();
    for (key, entry) in gateway.resolver.snapshot.reserving_namespaces() {
        let Content::Namespace { hosts, .. } = &entry.content else { continue };
        // Entries such as `*` reserve nothing, but the proxy would read them as wildcards.
        for host in hosts.iter().filter(|host| !host.is_empty() && (!host.starts_with('*') || host.starts_with("*."))) {
            reserved.entry(host.clone()).or_default().namespaces.push(key.name.to_string());
        }
    }
    for own in gateway.parents.get(gateway.key).into_iter().flatten().flatten() {
        if let Some(listener) = gateway.table.listeners.get_mut(&own.id) {
            listener.reserved_hosts.clone_from(&reserved);
        }
    }
}

/// The table key of a certificate that routes provide for their hosts.
pub fn certificate_id(secret: &Key) -> String {
    format!("{}/hosts", secret.id())
}

pub fn redirect_to_https(rules: &mut [Rule], report: &Report) {
    for rule in rules {
        rule.policy.get_or_insert_default().https_redirect_port = report.https_port.unwrap_or(443).into();
    }
}

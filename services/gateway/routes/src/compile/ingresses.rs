//! Selects the Ingresses of this controller, and attaches them to the shared Gateway.

use std::collections::{BTreeMap, BTreeSet, HashMap};

use gateway_table::{self as table, Attachment, PathKind, Protocol, Route, Rule, Target};
use objects::gateway::{CertificateState, Report};

use super::{
    authentication::{authenticate, block_hosts},
    gateway::Gateway,
    ownership::Claim,
    shared::{Shared, redirect_to_https},
};
use crate::{
    access::server_host,
    desired::{Desired, Problem, truncated},
    entry::Content,
    hostname::covers,
    ingress::{Canary, Host, HttpsRedirect, Ingress, closed, is_restricted},
    key::{Key, Kind},
    route::Transport,
    snapshot::Snapshot,
};

/// Bounds the size of a report.
const ERRORS_MAX: usize = 20;

/// Namespace, host and path.
type Location<'a> = (&'a str, &'a str, &'a str);

#[derive(Clone, Copy)]
struct Selected<'a> {
    key: &'a Key,
    created: i64,
    ingress: &'a Ingress,
}

#[derive(Default)]
pub struct Ingresses<'a> {
    selected: Vec<Selected<'a>>,
    locations: HashMap<Location<'a>, &'a Rule>,
    canaries: HashMap<Location<'a>, (&'a Key, &'a Canary, &'a [Target])>,
    /// By namespace and host.
    hosts: HashMap<(&'a str, &'a str), HostSettings<'a>>,
}

/// What one Ingress imposes on all Ingresses of a host.
#[derive(Clone, Copy, Default)]
struct HostSettings<'a> {
    /// Whether any match is a regular expression.
    has_regex: bool,
    /// See [`Host::uses_regex`].
    uses_regex: bool,
    /// An Ingress with its [`Ingress::host_restriction`].
    restriction: Option<(&'a Key, &'a str)>,
}

impl<'a> Ingresses<'a> {
    /// `addresses` are those of the shared Gateway.
    pub fn select(snapshot: &'a Snapshot, keys: &BTreeSet<Key>, addresses: &[String]) -> Self {
        let has_other_class = snapshot
            .all(Kind::IngressClass)
            .any(|(_, class)| matches!(class.content, Content::Class { is_ours: false, .. }));
        let mut all = Self::default();
        for (key, entry) in snapshot.oldest_first_of(Kind::Ingress, keys) {
            let Content::Ingress(ingress) = &entry.content else { continue };
            let is_ours = match &ingress.class {
                Some(class) => snapshot.own_class(Kind::IngressClass, class).is_some(),
                None => {
                    (ingress.is_adopted || !has_other_class)
                        && ingress.unreported_addresses.iter().all(|address| addresses.contains(address))
                }
            };
            if is_ours {
                all.index(key, ingress);
                all.selected.push(Selected { key, created: entry.created, ingress });
            }
        }
        all
    }

    fn index(&mut self, key: &'a Key, ingress: &'a Ingress) {
        for (name, host) in &ingress.hosts {
            let settings = self.hosts.entry((&key.namespace, name)).or_default();
            settings.uses_regex |= host.uses_regex;
            settings.restriction =
                settings.restriction.or(ingress.host_restriction.as_deref().map(|annotation| (key, annotation)));
            for path in &host.paths {
                let location = (&*key.namespace, name.as_str(), path.text.as_str());
                match &ingress.canary {
                    Some(canary) if ingress.errors.is_empty() => {
                        self.canaries.entry(location).or_insert((key, canary, &path.rule.targets));
                    }
                    Some(_) => {}
                    None => self.locations.extend([(location, &path.rule)]),
                }
                settings.has_regex |= path.rule.matches.iter().any(|matched| matched.path_kind() == PathKind::Regex);
            }
        }
    }

    pub fn keys(&self) -> impl Iterator<Item = &'a Key> {
        self.selected.iter().map(|selected| selected.key)
    }

    pub fn claims(&self, gateway: &Gateway<'_>) -> Vec<Claim<'a>> {
        let all = self.selected.iter().flat_map(|&Selected { key, created, ingress }| {
            ingress.hosts.iter().map(move |(name, host)| Claim {
                route: key,
                host: name,
                namespace: &key.namespace,
                created,
                secret: host.secret.as_ref(),
            })
        });
        all.filter(|claim| gateway.admits(gateway.key, claim.namespace, claim.host)).collect()
    }

    pub fn attach(&self, gateway: &mut Gateway<'a>, shared: &mut Shared<'a>, desired: &mut BTreeMap<Key, Desired>) {
        for &selected in &self.selected {
            let Selected { key, ingress, .. } = selected;
            let mut report = shared.report();
            report.warnings.extend_from_slice(&ingress.warnings);
            if ingress.class.as_ref().and_then(|class| gateway.resolver.snapshot.own_class(Kind::IngressClass, class))
                == Some(true)
            {
                report.warnings.push("the parameters of the IngressClass are ignored".to_owned());
            }
            report
                .errors
                .extend(ingress.errors.iter().map(|error| format!("the Ingress is not being served: {error}")));
            let mut is_served = false;
            for host in &ingress.hosts {
                match self.attach_host(selected, host, gateway, shared, &mut report) {
                    Ok(()) => is_served = ingress.errors.is_empty(),
                    Err(problem) => report.errors.push(problem.message),
                }
            }
            if is_served {
                let unresolved = gateway.backends.resolve(key, &ingress.backends, ingress.upstream_tls.as_ref());
                report.errors.extend(unresolved.map(|problem| problem.message));
                gateway.backends.serve(key, &ingress.backends);
            } else {
                report.addresses.clear();
                report.hosts.clear();
            }
            report.warnings.extend(shared.missing_secret(&report.hosts));
            report.errors.truncate(ERRORS_MAX);
            desired.insert(key.clone(), Desired::Ingress(report));
        }
    }

    fn attach_host(
        &self,
        selected: Selected<'a>,
        (name, host): (&'a String, &Host),
        gateway: &mut Gateway<'a>,
        shared: &mut Shared<'a>,
        report: &mut Report,
    ) -> Result<(), Problem> {
        let Selected { key, created, ingress } = selected;
        shared.owners.check(name, &key.namespace)?;
        let mut attachments = attachments(gateway, &key.namespace, name)?;
        let (id, mut rules) = (format!("{}/{name}", key.id()), self.rules(&key.namespace, name, host, report));
        let server = rules.iter().find_map(server_host).filter(|server| !covers(name, server));
        let unserved = server.and_then(|server| shared.authentication_problem(&server, &key.namespace));
        if let Some(message) = authenticate(gateway, key, &mut rules).map(|problem| problem.message).or(unserved)
            && !report.errors.contains(&message)
        {
            report.errors.push(message);
        }
        if let Err(problem) = gateway.backends.budget.charge_route(key, 1, &rules) {
            if rules.iter().any(is_restricted) {
                block_hosts(&mut gateway.table, &attachments);
            }
            return Err(problem);
        }
        if ingress.transport == Transport::Stream {
            let passthrough = pass_through(gateway, name, &mut attachments)?;
            let root = host.paths.iter().min_by_key(|path| path.text != "/");
            let stream =
                Rule { targets: root.map(|path| path.rule.targets.clone()).unwrap_or_default(), ..Rule::default() };
            gateway.table.routes.insert(
                format!("{id}/tls"),
                Route { attachments: passthrough, rules: vec![stream], created, ..Route::default() },
            );
            rules = vec![Rule::default()];
        }
        let secured = (!name.is_empty()).then(|| shared.secure(name, &key.namespace, &attachments, &mut gateway.table));
        let has_certificate = secured.as_ref().is_some_and(|host| host.certificate == CertificateState::Ready);
        report.hosts.extend(secured);
        if host.https == HttpsRedirect::Always || (host.https == HttpsRedirect::WithCertificate && has_certificate) {
            redirect_to_https(&mut rules, report);
        }
        if ingress.canary.is_some() {
            report.errors.extend(
                host.paths
                    .iter()
                    .filter_map(|path| self.canary_problem(key, (&key.namespace, name, &path.text)))
                    .map(truncated),
            );
        } else if !rules.is_empty() {
            gateway.table.routes.insert(id, Route { attachments, rules, created, single_label_wildcards: true });
        }
        Ok(())
    }

    fn rules(&self, namespace: &str, name: &str, host: &Host, report: &mut Report) -> Vec<Rule> {
        let HostSettings { has_regex, uses_regex, restriction } =
            self.hosts.get(&(namespace, name)).copied().unwrap_or_default();
        if let Some((other, annotation)) = restriction.filter(|_| host.paths.iter().any(|path| path.rule.status == 0)) {
            report.errors.push(truncated(format!(
                "host {name:?} is not being served: annotation {annotation} of {other} restricts the whole host and cannot be enforced; see the events of that Ingress"
            )));
        }
        let mut rules = Vec::with_capacity(host.paths.len());
        for path in &host.paths {
            let mut rule = if restriction.is_some() { closed(path.rule.matches.clone()) } else { path.rule.clone() };
            match path.as_regex.as_ref().filter(|_| uses_regex) {
                Some(Ok(matched)) => rule.matches.push(matched.clone()),
                Some(Err(covering)) => {
                    rule.matches.push(covering.clone());
                    rule = closed(rule.matches);
                    report.errors.push(truncated(format!(
                        "host {name:?} uses regular expressions, but a restricted path is not a valid expression and responds with 503; correct the path {:?}",
                        path.text
                    )));
                }
                None => {}
            }
            // ingress-nginx tries the longest path first, whether or not it is a regular expression.
            for matched in rule.matches.iter_mut().filter(|matched| has_regex && matched.priority == 0) {
                let length = if matched.path_kind() == PathKind::Exact { usize::MAX } else { path.text.len() - 1 };
                matched.priority = length.try_into().unwrap_or(i32::MAX);
            }
            match self.canaries.get(&(namespace, name, path.text.as_str())) {
                Some((_, canary, targets)) if !rule.targets.is_empty() && canary.is_protected_by(&rule) => {
                    rules.extend(canary.split(&rule, targets))
                }
                _ => rules.push(rule),
            }
        }
        rules
    }

    fn canary_problem(&self, key: &Key, location: Location<'_>) -> Option<String> {
        let (_, host, path) = location;
        let Some(main) = self.locations.get(&location) else {
            return Some(format!(
                "the canary for {host}{path} requires another Ingress in this namespace with the same host and path"
            ));
        };
        let (winner, canary, _) = self.canaries.get(&location)?;
        if *winner != key {
            return Some(format!("{winner} is already the canary for {host}{path}"));
        }
        (!canary.is_protected_by(main)).then(|| {
            format!("the canary for {host}{path} has a restriction that its main Ingress lacks; give both the same")
        })
    }
}

/// An Ingress attaches wherever an HTTPRoute of its namespace could.
fn attachments(gateway: &Gateway<'_>, namespace: &str, host: &str) -> Result<Vec<Attachment>, Problem> {
    let listeners = gateway.own_listeners().iter().filter(|listener| {
        listener.is_usable()
            && listener.kinds.contains(&Kind::HttpRoute)
            && listener.admits(gateway.resolver, gateway.key, namespace, host)
    });
    let hostnames = Vec::from_iter((!host.is_empty()).then(|| host.to_owned()));
    let attachments: Vec<_> =
        listeners.map(|listener| Attachment { listener: listener.id.clone(), hostnames: hostnames.clone() }).collect();
    if attachments.is_empty() {
        let message = format!("no valid listener of {} allows host {host:?} from namespace {namespace}", gateway.key);
        return Err(Problem::new("NotAllowedByListeners", message));
    }
    Ok(attachments)
}

/// Replaces the HTTPS listeners in `attachments` with passthrough listeners for `host`, and returns their attachments.
fn pass_through(
    gateway: &mut Gateway<'_>,
    host: &str,
    attachments: &mut Vec<Attachment>,
) -> Result<Vec<Attachment>, Problem> {
    let is_attached = |id: &String| attachments.iter().any(|attachment| attachment.listener == *id);
    let https = gateway
        .own_listeners()
        .iter()
        .find(|listener| listener.protocol == Some(Protocol::Https) && is_attached(&listener.id));
    let https = https.and_then(|listener| gateway.table.listeners.get(&listener.id));
    let is_taken = |port: u32| {
        gateway
            .own_listeners()
            .iter()
            .any(|listener| u32::from(listener.spec.port) == port && listener.spec.hostname == host)
    };
    let Some(port) = https
        .filter(|listener| listener.client_validation.is_none() && !is_taken(listener.port))
        .map(|listener| listener.port)
    else {
        let message = format!(
            "ssl-passthrough requires an HTTPS listener that neither verifies clients nor is dedicated to {host}"
        );
        return Err(Problem::new("NotAllowedByListeners", message));
    };
    let listeners = &mut gateway.table.listeners;
    attachments.retain(|attachment| {
        listeners.get(&attachment.listener).is_some_and(|listener| listener.protocol() == Protocol::Http)
    });
    let id = format!("passthrough/{host}");
    let listener = table::Listener {
        port,
        protocol: Protocol::TlsPassthrough.into(),
        hostname: host.to_owned(),
        ..table::Listener::default()
    };
    listeners.insert(id.clone(), listener);
    Ok(vec![Attachment { listener: id, hostnames: Vec::new() }])
}

//! Translates an Ingress into table rules. The result depends on no other object.

mod access;
mod annotations;
mod canary;
mod expression;
mod foreign;
mod known;
mod reader;
mod snippet;
mod table;

use std::collections::BTreeMap;

use gateway_table::{Filters, Match, Message, PathKind, Redirect, Rule, Target};
use objects::{annotation::INGRESS_CLASS, gateway::Report};
use proto::{
    Kind as _,
    k8s::networking::v1::{self as api, IngressBackend, IngressSpec},
};

use self::{annotations::Behavior, reader::Reader};
pub use self::{
    annotations::{UpstreamTls, is_network},
    canary::Canary,
    reader::split,
};
use crate::{
    hostname::covers,
    key::{Key, Kind},
    route::{BackendRef, Transport, boxed},
};

/// The API does not bound the paths and hosts of an Ingress, and each has a copy of what the annotations configure.
const PATHS_MAX: usize = 1000;
const BEHAVIOR_BYTES_MAX: usize = 1 << 20;

#[derive(Default, PartialEq)]
pub struct Ingress {
    pub class: Option<String>,
    /// Without a class: whether this controller has reported on it, and the addresses in its status that the report lacks.
    pub is_adopted: bool,
    pub unreported_addresses: Vec<String>,
    /// The empty name stands for all hosts.
    pub hosts: BTreeMap<String, Host>,
    pub backends: Vec<BackendRef>,
    pub transport: Transport,
    pub upstream_tls: Option<UpstreamTls>,
    pub canary: Option<Canary>,
    /// An unenforced annotation that also closes the other Ingresses of these hosts.
    pub host_restriction: Option<String>,
    /// Why the Ingress is not served.
    pub errors: Vec<String>,
    pub warnings: Vec<String>,
}

#[derive(Default, PartialEq)]
pub struct Host {
    pub paths: Vec<Path>,
    pub secret: Option<Key>,
    pub https: HttpsRedirect,
    /// As in ingress-nginx, the paths of other Ingresses for this host are then regular expressions too.
    pub uses_regex: bool,
}

#[derive(PartialEq)]
pub struct Path {
    /// As in the spec, and empty for the default backend.
    pub text: String,
    pub rule: Rule,
    /// What the path also matches if its host uses regular expressions. `Err` has the requests to reject instead, because
    /// the path is restricted but is not a valid expression.
    pub as_regex: Option<Result<Match, Match>>,
}

impl Path {
    fn new(text: &str, rule: Rule) -> Self {
        Self { text: text.to_owned(), rule, as_regex: None }
    }

    fn is_regex(&self) -> bool {
        self.rule.matches.iter().any(|matched| matched.path_kind() == PathKind::Regex)
    }

    /// Unrestricted paths without operators stay literal, which saves the proxy's memory.
    fn prepare_regex(&mut self) {
        let (has_operators, is_restricted) = (expression::has_operators(&self.text), is_restricted(&self.rule));
        if self.is_regex() || self.text.len() <= 1 || !(has_operators || is_restricted) {
            return;
        }
        let covering = expression::covering(&self.text);
        if self.rule.status == 0 {
            let parsed = expression::parse(&self.text).map_err(|_| covering);
            self.as_regex = Some(parsed).filter(|parsed| is_restricted || parsed.is_ok());
        } else if has_operators {
            // The unsupported annotation may be the one that makes the path a pattern.
            self.rule.matches.push(covering);
        } else {
            self.as_regex = Some(Ok(covering));
        }
    }
}

pub fn is_restricted(rule: &Rule) -> bool {
    rule.status != 0
        || rule.policy.as_ref().is_some_and(|policy| {
            !policy.allowed_sources.is_empty() || !policy.denied_sources.is_empty() || policy.authenticates()
        })
}

/// A rule that responds with 503.
pub fn closed(matches: Vec<Match>) -> Rule {
    Rule { matches, status: 503, ..Rule::default() }
}

#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub enum HttpsRedirect {
    #[default]
    Never,
    WithCertificate,
    Always,
}

impl Ingress {
    pub fn parse(key: &Key, object: &api::Ingress) -> Self {
        let (annotations, spec) = (&object.meta().annotations, object.spec.clone().unwrap_or_default());
        let class = spec.ingress_class_name.clone().or_else(|| annotations.get(INGRESS_CLASS).cloned());
        let mut ingress = Self { class, ..Self::default() };
        if ingress.class.is_none() {
            let report = Report::of(object.meta());
            ingress.is_adopted = report.is_some();
            let reported = report.unwrap_or_default().addresses;
            ingress.unreported_addresses =
                addresses(object).into_iter().filter(|address| !reported.contains(address)).collect();
        }
        let (mut reader, mut behavior) = (Reader::new(annotations), Behavior::default());
        (ingress.transport, ingress.upstream_tls) = annotations::upstream(&mut reader, &key.namespace);
        if reader.is_set("ssl-passthrough") {
            (ingress.transport, ingress.upstream_tls, behavior.forces_https) = (Transport::Stream, None, true);
            reader.flag("ssl-redirect");
            reader.flag("force-ssl-redirect");
        } else if reader.is_set("canary") {
            let copied = annotations::behavior(&mut reader, &key.namespace);
            ingress.canary = Some(Canary::parse(&mut reader, copied.policy));
        } else {
            behavior = annotations::behavior(&mut reader, &key.namespace);
        }
        foreign::apply(&mut reader, &mut behavior);
        let count = spec
            .rules
            .iter()
            .map(|rule| paths(rule).count().max(1))
            .chain(spec.tls.iter().map(|tls| tls.hosts.len()))
            .sum::<usize>();
        if count > PATHS_MAX
            || count * (behavior.filters.encoded_len() + behavior.policy.encoded_len()) > BEHAVIOR_BYTES_MAX
        {
            reader.errors.push(format!(
                "the Ingress is too large ({count} paths and TLS hosts); split it into several Ingresses"
            ));
            behavior = Behavior::default();
        }
        ingress.add_paths(key, &spec, &behavior, &mut reader);
        ingress.add_redirects(&behavior);
        ingress.add_tls(key, &spec, &behavior);
        if !spec.tls.is_empty() && ingress.hosts.keys().all(String::is_empty) {
            reader.warnings.push("spec.tls is ignored, because no rule has a host".to_owned());
        }
        if ingress.transport == Transport::Stream
            && ingress.hosts.keys().any(|host| host.is_empty() || host.starts_with('*'))
        {
            reader.errors.push("annotation ssl-passthrough requires an exact host in every rule".to_owned());
        }
        [ingress.errors, ingress.warnings] = reader.finish();
        if !ingress.errors.is_empty() {
            ingress.block();
        }
        ingress.host_restriction = reader.host_restriction.filter(|_| ingress.canary.is_none());
        for host in ingress.hosts.values_mut() {
            host.uses_regex = host.paths.iter().any(Path::is_regex);
            host.paths.iter_mut().for_each(Path::prepare_regex);
        }
        ingress
    }

    /// Makes all paths respond with 503. If they were left out, a shorter path could serve them without protection.
    fn block(&mut self) {
        self.backends.clear();
        self.transport = Transport::Http;
        for path in self.hosts.values_mut().flat_map(|host| &mut host.paths) {
            path.rule = closed(std::mem::take(&mut path.rule.matches));
        }
    }

    fn add_paths(&mut self, key: &Key, spec: &IngressSpec, behavior: &Behavior, reader: &mut Reader<'_>) {
        for host in &spec.rules {
            let mut added = Vec::new();
            for path in paths(host) {
                let text = if path.path.is_empty() { "/" } else { &path.path };
                let mut filters = behavior.filters.clone();
                // As in ingress-nginx, a target that equals the path rewrites nothing.
                filters.rewrite_path.take_if(|rewrite| rewrite.value == text);
                let matched = match path.path_type.as_deref() {
                    _ if behavior.uses_regex || filters.rewrite_path.is_some() => regex_match(text, reader),
                    Some("Exact") => path_match(PathKind::Exact, text),
                    Some("Prefix") => path_match(PathKind::Prefix, text),
                    _ => path_match(PathKind::StringPrefix, text),
                };
                let targets = self.targets(key, path.backend.as_ref(), reader);
                added.push(Path::new(text, rule(matched, filters, targets, behavior)));
            }
            self.hosts.entry(host.host.clone()).or_default().paths.append(&mut added);
        }
        let Some(backend) = &spec.default_backend else { return };
        if spec.rules.is_empty() {
            let names = spec.tls.iter().flat_map(|tls| tls.hosts.clone()).chain([String::new()]);
            self.hosts.extend(names.map(|name| (name, Host::default())));
        }
        let filters = Filters { rewrite_path: None, ..behavior.filters.clone() };
        let matched = Match { priority: -1, ..path_match(PathKind::Prefix, "/") };
        let fallback = rule(matched, filters, self.targets(key, Some(backend), reader), behavior);
        for host in self.hosts.values_mut() {
            host.paths.push(Path::new("", fallback.clone()));
        }
    }

    fn targets(&mut self, key: &Key, backend: Option<&IngressBackend>, reader: &mut Reader<'_>) -> Vec<Target> {
        let Some(service) = backend.and_then(|backend| backend.service.as_ref()) else {
            reader.warnings.push(
                "resource backends are not supported, so requests to them fail with status 500; use a Service"
                    .to_owned(),
            );
            return Vec::new();
        };
        let port = service.port.clone().unwrap_or_default();
        let port = if port.name.is_empty() { port.number.to_string() } else { port.name };
        let mut backend =
            BackendRef::new(key, Key::new(Kind::Service, &key.namespace, &service.name), port, self.transport);
        if self.upstream_tls.is_some() {
            backend.id = format!("{}@{}", backend.id, key.id());
        }
        let target = Target { backend: backend.id.clone(), weight: 1, filters: None };
        self.backends.push(backend);
        vec![target]
    }

    fn add_redirects(&mut self, behavior: &Behavior) {
        let root = |kind, redirect| {
            let filters = Filters { redirect: Some(redirect), ..Filters::default() };
            Path::new("/", rule(path_match(kind, "/"), filters, Vec::new(), behavior))
        };
        if let Some(location) = &behavior.app_root {
            for host in self.hosts.values_mut() {
                host.paths
                    .insert(0, root(PathKind::Exact, Redirect { location: location.clone(), ..Redirect::default() }));
            }
        }
        if behavior.redirects_www {
            for hostname in self.hosts.keys().cloned().collect::<Vec<_>>() {
                let alias = hostname.strip_prefix("www.").map_or_else(|| format!("www.{hostname}"), str::to_owned);
                if objects::validate::dns_subdomain(&alias).is_empty() {
                    let paths = vec![root(PathKind::Prefix, Redirect { status: 308, hostname, ..Redirect::default() })];
                    self.hosts.entry(alias).or_insert(Host { paths, ..Host::default() });
                }
            }
        }
    }

    fn add_tls(&mut self, key: &Key, spec: &IngressSpec, behavior: &Behavior) {
        let named = || spec.tls.iter().flat_map(|tls| tls.hosts.iter().map(move |host| (host, tls))).take(PATHS_MAX);
        let default = spec.tls.iter().find(|tls| tls.hosts.is_empty());
        for (name, host) in &mut self.hosts {
            let listed = named()
                .find(|(listed, _)| *listed == name)
                .or_else(|| named().find(|(listed, _)| covers(listed, name)));
            let tls = listed.map(|(_, tls)| tls).or(default).filter(|_| !name.is_empty());
            let secret = tls.map(|tls| &tls.secret_name).filter(|secret| !secret.is_empty());
            host.secret = secret.map(|secret| Key::new(Kind::Secret, &key.namespace, secret));
            host.https = match behavior.ssl_redirect {
                _ if behavior.forces_https => HttpsRedirect::Always,
                None | Some(true) if tls.is_some() => HttpsRedirect::Always,
                Some(true) => HttpsRedirect::WithCertificate,
                None | Some(false) => HttpsRedirect::Never,
            };
        }
    }
}

/// The addresses in the status of an Ingress.
pub fn addresses(ingress: &api::Ingress) -> Vec<String> {
    let points = ingress.status.iter().flat_map(|status| &status.load_balancer).flat_map(|balancer| &balancer.ingress);
    points.map(|point| if point.ip.is_empty() { point.hostname.clone() } else { point.ip.clone() }).collect()
}

fn paths(rule: &api::IngressRule) -> impl Iterator<Item = &api::HttpIngressPath> {
    rule.ingress_rule_value.iter().flat_map(|value| &value.http).flat_map(|http| &http.paths)
}

fn rule(matched: Match, filters: Filters, targets: Vec<Target>, behavior: &Behavior) -> Rule {
    Rule { matches: vec![matched], filters: boxed(filters), targets, policy: boxed(behavior.policy.clone()), status: 0 }
}

fn path_match(kind: PathKind, path: &str) -> Match {
    Match { path_kind: kind.into(), path: path.to_owned(), ..Match::default() }
}

/// An invalid expression yields a wider match, to be blocked.
fn regex_match(path: &str, reader: &mut Reader<'_>) -> Match {
    expression::parse(path).unwrap_or_else(|problem| {
        reader.errors.push(problem.message);
        expression::covering(path)
    })
}

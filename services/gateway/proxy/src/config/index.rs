//! Finds the listener, certificate and rule for a port, host name and request.
//!
//! A host name is first resolved to its [`Owner`]. The routes and certificates of other namespaces are then ignored.

use std::{
    collections::{BTreeMap, HashMap},
    iter::once,
    sync::Arc,
};

use gateway_table::namespace_of;
use http::request::Parts;
use rustls::{SignatureScheme, sign::CertifiedKey};

use super::{
    matcher::first_segment,
    route::{Candidate, Route, Rule},
    tls::{self, Certificate, Listener},
};
use crate::path;

#[derive(Default)]
pub struct Index {
    ports: BTreeMap<u32, BTreeMap<Arc<str>, Site>>,
}

/// A listener with its routes and certificates, by [`pattern`].
pub struct Site {
    pub listener: Arc<Listener>,
    /// Sorted by first path segment, then by precedence.
    hosts: HashMap<Arc<str>, Vec<Arc<Candidate>>>,
    certificates: HashMap<Arc<str>, Vec<Presented>>,
    /// The namespaces that have reserved a pattern.
    reserved: HashMap<Arc<str>, Vec<String>>,
}

struct Presented {
    key: Arc<CertifiedKey>,
    /// `None` for automatic certificates and those of the listener.
    namespace: Option<Arc<str>>,
}

enum Owner<'a> {
    Nobody,
    Reserved(&'a [String]),
    /// The most specific pattern with routes. The namespace is unknown if it has no route of its own on this listener.
    Claimed {
        pattern: &'a str,
        namespace: Option<&'a str>,
    },
}

impl Owner<'_> {
    /// Whether an entry of `namespace` for the pattern `found` may serve the host.
    fn permits(&self, namespace: Option<&str>, found: &str) -> bool {
        namespace.is_none_or(|namespace| match *self {
            Self::Nobody => true,
            Self::Reserved(owners) => owners.iter().any(|owner| owner == namespace),
            Self::Claimed { pattern, namespace: owner } => found == pattern || owner == Some(namespace),
        })
    }
}

/// The key of a host name: `shop.example.com`, `.example.com` for a wildcard, or empty for all names.
fn pattern(hostname: &str) -> Arc<str> {
    hostname.trim_start_matches('*').into()
}

pub(super) fn patterns(hostnames: &[String]) -> Vec<Arc<str>> {
    if hostnames.is_empty() { vec![pattern("")] } else { hostnames.iter().map(|name| pattern(name)).collect() }
}

/// The patterns that match `host`, most specific first.
fn matching(host: &str) -> impl Iterator<Item = &str> {
    once(host).chain(host.match_indices('.').map(|(dot, _)| &host[dot..])).chain(once(""))
}

impl Index {
    pub(super) fn new(
        listeners: &BTreeMap<String, Arc<Listener>>,
        routes: &BTreeMap<String, Route>,
        certificates: &BTreeMap<String, Certificate>,
    ) -> Self {
        let site = |listener: &Arc<Listener>| Site {
            listener: listener.clone(),
            hosts: HashMap::new(),
            certificates: HashMap::new(),
            reserved: listener
                .source
                .reserved_hosts
                .iter()
                .map(|(host, owners)| (pattern(host), owners.namespaces.clone()))
                .collect(),
        };
        let mut sites: BTreeMap<_, _> = listeners.iter().map(|(name, listener)| (name, site(listener))).collect();
        for route in routes.values() {
            for (listener, patterns) in &route.attachments {
                let Some(site) = sites.get_mut(listener) else { continue };
                for pattern in patterns {
                    site.hosts.entry(pattern.clone()).or_default().extend_from_slice(&route.candidates);
                }
            }
        }
        for (name, certificate) in certificates {
            let namespace: Option<Arc<str>> = namespace_of(name).map(Arc::from);
            for listener in &certificate.listeners {
                let Some(site) = sites.get_mut(listener) else { continue };
                for pattern in &certificate.patterns {
                    let namespace = namespace.clone().filter(|_| !pattern.is_empty());
                    let presented = Presented { key: certificate.key.clone(), namespace };
                    site.certificates.entry(pattern.clone()).or_default().push(presented);
                }
            }
        }
        let mut index = Self::default();
        for mut site in sites.into_values() {
            for candidates in site.hosts.values_mut() {
                candidates.sort_by(|a, b| (a.matcher.segment(), a.rank).cmp(&(b.matcher.segment(), b.rank)));
            }
            let source = &site.listener.source;
            index.ports.entry(source.port).or_default().entry(pattern(&source.hostname)).or_insert(site);
        }
        index
    }

    /// Any listener of `port`. They all agree on whether connections begin with TLS.
    pub fn first(&self, port: u16) -> Option<&Site> {
        self.ports.get(&port.into())?.values().next()
    }

    pub fn site(&self, port: u16, host: &str) -> Option<&Site> {
        let sites = self.ports.get(&port.into())?;
        matching(host).find_map(|pattern| sites.get(pattern))
    }
}

impl Site {
    fn owner(&self, host: &str) -> Owner<'_> {
        if !self.listener.source.exclusive_hosts {
            return Owner::Nobody;
        }
        if let Some(namespaces) = matching(host).find_map(|pattern| self.reserved.get(pattern)) {
            return Owner::Reserved(namespaces);
        }
        // Rules without a host, and wildcards like `*.com`, own nothing.
        let mut owning = matching(host).filter(|pattern| !pattern.is_empty() && pattern.rfind('.') != Some(0));
        let Some((pattern, candidates)) = owning.find_map(|pattern| self.hosts.get_key_value(pattern)) else {
            return Owner::Nobody;
        };
        Owner::Claimed {
            pattern,
            namespace: candidates.iter().find_map(|candidate| candidate.rule.namespace.as_deref()),
        }
    }

    pub fn find(&self, host: &str, path: &str, request: &Parts) -> Option<&Arc<Candidate>> {
        let owner = self.owner(host);
        for (labels, pattern) in matching(host).enumerate() {
            let Some(candidates) = self.hosts.get(pattern) else { continue };
            let covers_host = |candidate: &Candidate| {
                (labels < 2 || pattern.is_empty() || !candidate.is_single_label)
                    && owner.permits(candidate.rule.namespace.as_deref(), pattern)
            };
            let best_in = |segment: &str| {
                let start = candidates.partition_point(|candidate| candidate.matcher.segment() < segment);
                let mut group =
                    candidates[start..].iter().take_while(|candidate| candidate.matcher.segment() == segment);
                group.find(|candidate| covers_host(candidate) && candidate.matcher.matches(path, request))
            };
            let best = [first_segment(path), ""].into_iter().filter_map(best_in).min_by_key(|candidate| candidate.rank);
            if best.is_some()
                || self.listener.source.exclusive_hosts && candidates.iter().any(|candidate| covers_host(candidate))
            {
                return best;
            }
        }
        None
    }

    pub fn is_reserved(&self, host: &str) -> bool {
        matches!(self.owner(host), Owner::Reserved(_))
    }

    /// Whether the route of `candidate` lists exactly this host name.
    pub fn names(&self, host: &str, candidate: &Arc<Candidate>) -> bool {
        self.hosts.get(host).is_some_and(|all| all.iter().any(|own| Arc::ptr_eq(own, candidate)))
    }

    /// Whether the backend may receive the request's path as it was sent. `rule` matches the normalized path, but a
    /// backend may read the original as a path that another rule restricts.
    pub fn may_keep_path(&self, host: &str, request: &Parts, rule: &Arc<Rule>) -> bool {
        let is_harmless = |reading: &str| {
            self.find(host, reading, request)
                .is_none_or(|other| Arc::ptr_eq(&other.rule, rule) || !other.rule.is_restricted())
        };
        let sent = request.uri.path();
        !path::has_dot_segment(sent)
            && is_harmless(sent)
            && path::normalize_escapes(sent).as_deref().is_some_and(is_harmless)
            && path::after_authority(sent).as_deref().is_none_or(is_harmless)
    }

    /// The rule for a TLS or TCP connection.
    pub fn find_for_stream(&self, server_name: &str) -> Option<&Arc<Candidate>> {
        let owner = self.owner(server_name);
        matching(server_name).find_map(|pattern| {
            self.hosts
                .get(pattern)?
                .iter()
                .find(|candidate| owner.permits(candidate.rule.namespace.as_deref(), pattern))
        })
    }

    pub fn certificate(&self, server_name: &str, schemes: &[SignatureScheme]) -> Option<Arc<CertifiedKey>> {
        let owner = self.owner(server_name);
        let keys = matching(server_name).find_map(|pattern| {
            let permitted =
                self.certificates.get(pattern)?.iter().filter(|it| owner.permits(it.namespace.as_deref(), pattern));
            Some(Vec::from_iter(permitted.map(|it| &it.key))).filter(|keys| !keys.is_empty())
        })?;
        if let [only] = keys[..] {
            return Some(only.clone());
        }
        let usable = keys.into_iter().filter(|key| key.key.choose_scheme(schemes).is_some());
        usable.min_by_key(|key| !key.cert.first().is_some_and(|leaf| tls::has_name(leaf, server_name))).cloned()
    }
}

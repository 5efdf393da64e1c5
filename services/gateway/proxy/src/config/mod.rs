//! A table in the form that serves requests: parsed, indexed and immutable. Versions share what did not change.

pub mod access;
pub mod backend;
mod cors;
mod expressions;
pub mod filters;
pub mod index;
pub mod matcher;
pub mod route;
pub mod tls;
pub mod visits;

use std::{
    collections::{BTreeMap, HashMap},
    net::IpAddr,
    sync::Arc,
};

use gateway_table::{self as table, Update};
use ipnet::IpNet;

use self::{
    backend::Backend,
    expressions::Expressions,
    index::Index,
    route::Route,
    tls::{Certificate, Listener},
};
use crate::limits::Options;

/// Why a part of a table cannot be used.
type Invalid = Box<dyn std::error::Error + Send + Sync>;

#[derive(Clone, Default)]
pub struct Config {
    pub index: Arc<Index>,
    pub backends: Arc<HashMap<Arc<str>, Arc<Backend>>>,
    pub challenges: BTreeMap<String, String>,
    pub trusted_proxies: Vec<IpNet>,
    pub access_log: bool,
}

/// Applies updates. An invalid entry fails closed, and does not affect the others.
#[derive(Default)]
pub struct Compiler {
    pub config: Config,
    pub routes: BTreeMap<String, Route>,
    listeners: BTreeMap<String, Arc<Listener>>,
    certificates: BTreeMap<String, Certificate>,
    expressions: Expressions,
    /// Routes to compile again once there is room for their expressions.
    postponed: BTreeMap<String, table::Route>,
    problems: Vec<String>,
}

impl Compiler {
    /// Returns the problems of the changed entries.
    pub fn apply(&mut self, mut update: Update, options: &Options) -> Vec<String> {
        let table = update.changed;
        if update.is_full {
            update.removed_routes = missing(self.routes.keys(), &table.routes);
            update.removed_certificates = missing(self.certificates.keys(), &table.certificates);
            update.removed_backends = missing(self.config.backends.keys(), &table.backends);
        }
        self.expressions.prune(options.expression_bytes_max());
        let keeps_index = table.routes.is_empty()
            && table.certificates.is_empty()
            && update.removed_routes.is_empty()
            && update.removed_certificates.is_empty()
            && self.listeners.iter().map(|(name, listener)| (name, &listener.source)).eq(&table.listeners);
        if !keeps_index {
            self.update_listeners(table.listeners);
            self.update_certificates(table.certificates, &update.removed_certificates);
            self.update_routes(table.routes, &update.removed_routes);
            self.config.index = Arc::new(Index::new(&self.listeners, &self.routes, &self.certificates));
        }
        self.update_backends(table.backends, &update.removed_backends, options);
        self.config.trusted_proxies =
            self.check("setting", "trusted proxies", networks(&table.trusted_proxies)).unwrap_or_default();
        self.config.challenges = table.challenges;
        self.config.access_log = table.access_log;
        std::mem::take(&mut self.problems)
    }

    /// Call this after the previous [`Config`] is dropped, which frees its expressions. Returns whether routes changed.
    pub fn retry_postponed(&mut self, options: &Options) -> bool {
        self.expressions.prune(options.expression_bytes_max());
        let has_room = |name: &str| self.expressions.has_room(table::namespace_of(name).unwrap_or_default());
        let routes: BTreeMap<_, _> = self.postponed.extract_if(.., |name, _| has_room(name)).collect();
        if routes.is_empty() {
            return false;
        }
        self.update_routes(routes, &[]);
        self.problems.clear();
        self.config.index = Arc::new(Index::new(&self.listeners, &self.routes, &self.certificates));
        true
    }

    /// The name of each certificate, and its expiry in Unix seconds.
    pub fn certificate_expiries(&self) -> impl Iterator<Item = (&String, i64)> {
        self.certificates.iter().filter_map(|(name, certificate)| Some((name, certificate.expiry()?)))
    }

    fn update_listeners(&mut self, listeners: BTreeMap<String, table::Listener>) {
        let mut old = std::mem::take(&mut self.listeners);
        for (name, source) in listeners {
            let listener = old.remove(&name).filter(|old| old.source == source).unwrap_or_else(|| {
                let tls = self.check("listener", &name, tls::server_config(&source));
                Arc::new(Listener { source, tls })
            });
            self.listeners.insert(name, listener);
        }
    }

    fn update_certificates(&mut self, changed: BTreeMap<String, table::Certificate>, removed: &[String]) {
        for name in removed.iter().chain(changed.keys()) {
            self.certificates.remove(name);
        }
        for (name, source) in changed {
            if let Some(certificate) = self.check("certificate", &name, Certificate::new(source)) {
                self.certificates.insert(name, certificate);
            }
        }
    }

    fn update_routes(&mut self, changed: BTreeMap<String, table::Route>, removed: &[String]) {
        for name in removed {
            self.routes.remove(name);
            self.postponed.remove(name);
        }
        // If expressions run out, the newest routes are the ones to fail.
        let mut changed: Vec<_> = changed.into_iter().collect();
        changed.sort_by_key(|(_, route)| route.created);
        for (name, source) in changed {
            let refusals = self.expressions.refusals;
            let route =
                Route::new(&name, source.clone(), self.routes.get(&name), &mut self.expressions, &mut self.problems);
            if self.expressions.refusals == refusals {
                self.postponed.remove(&name);
            } else {
                self.postponed.insert(name.clone(), source);
            }
            self.routes.insert(name, route);
        }
    }

    fn update_backends(&mut self, changed: BTreeMap<String, table::Backend>, removed: &[String], options: &Options) {
        for name in removed {
            Arc::make_mut(&mut self.config.backends).remove(name.as_str());
        }
        for (name, source) in changed {
            let old = Arc::make_mut(&mut self.config.backends).remove(name.as_str());
            let backend = Backend::new(&name, source, old.as_deref(), options, &mut self.problems);
            if let Some(backend) = self.check("backend", &name, backend) {
                Arc::make_mut(&mut self.config.backends).insert(backend.name.clone(), Arc::new(backend));
            }
        }
    }

    fn check<T>(&mut self, kind: &str, name: &str, result: Result<T, Invalid>) -> Option<T> {
        result.map_err(|error| self.problems.push(format!("{kind} {name} is invalid: {error}"))).ok()
    }
}

fn missing<T>(names: impl Iterator<Item = impl AsRef<str>>, entries: &BTreeMap<String, T>) -> Vec<String> {
    names.filter(|name| !entries.contains_key(name.as_ref())).map(|name| name.as_ref().to_owned()).collect()
}

fn networks(texts: &[String]) -> Result<Vec<IpNet>, Invalid> {
    let parse = |text: &String| text.parse().or_else(|_| text.parse::<IpAddr>().map(IpNet::from));
    texts.iter().map(|text| parse(text).map_err(|_| format!("{text:?} is not an IP address or CIDR").into())).collect()
}

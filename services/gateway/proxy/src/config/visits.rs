//! Chooses the requests that check a route. They depend only on the table, and never on who asks.

use std::{collections::BTreeMap, sync::Arc};

use gateway_table::Protocol;
use http::Request;

use super::{Compiler, matcher::Path, route::Candidate, tls::Listener};
use crate::traffic::Report;

const VISITS_MAX: usize = 8;
/// Combinations of listener, host and path that are considered.
const COMBINATIONS_MAX: usize = 256;

#[derive(Clone)]
pub struct Visit {
    pub port: u16,
    pub tls: Option<Arc<Listener>>,
    pub host: String,
    pub path: String,
}

impl Compiler {
    /// The requests for the object `KIND/NAMESPACE/NAME`, and an empty report for their results.
    pub fn visits(&self, object: &str) -> Option<(Report, Vec<Visit>)> {
        let is_own = |key: &str| key.strip_prefix(object).is_some_and(|rest| rest.is_empty() || rest.starts_with('/'));
        let routes = Vec::from_iter(self.routes.iter().filter(|(key, _)| is_own(key)).map(|(_, route)| route));
        let report = routes.first()?.metrics.traffic.empty_report(object)?;
        let combinations = routes.into_iter().flat_map(|route| {
            let hosts = route.attachments.iter().flat_map(|(name, hosts)| hosts.iter().map(move |host| (name, host)));
            route.candidates.iter().flat_map(move |candidate| hosts.clone().map(move |host| (host, candidate)))
        });
        let mut visits = BTreeMap::new();
        for ((listener, pattern), candidate) in combinations.take(COMBINATIONS_MAX) {
            let Some(visit) = self.visit(listener, pattern, candidate) else { continue };
            let key = (visit.path.clone(), visit.host.clone());
            // Plain HTTP often only redirects.
            if visit.tls.is_some() || !visits.contains_key(&key) {
                visits.insert(key, visit);
            }
        }
        Some((report, visits.into_values().take(VISITS_MAX).collect()))
    }

    fn visit(&self, listener: &str, pattern: &str, candidate: &Candidate) -> Option<Visit> {
        let source = &self.listeners.get(listener)?.source;
        let pattern = if pattern.is_empty() { source.hostname.trim_start_matches('*') } else { pattern };
        let label = if pattern.is_empty() || pattern.starts_with('.') { "forestay-check" } else { "" };
        let (host, port) = (format!("{label}{pattern}"), u16::try_from(source.port).ok()?);
        let path = match &candidate.matcher.path {
            Path::Exact(path) | Path::Prefix(path) | Path::StringPrefix(path) if !path.is_empty() => path.as_str(),
            _ => "/",
        };
        let site = self.config.index.site(port, &host)?;
        let tls = match site.listener.protocol()? {
            Protocol::Http => None,
            Protocol::Https if site.listener.source.client_validation.is_none() => Some(site.listener.clone()),
            _ => return None,
        };
        let (head, ()) = Request::get(path).header("host", host.as_str()).body(()).ok()?.into_parts();
        let is_own = Arc::ptr_eq(&site.find(&host, path, &head)?.rule, &candidate.rule);
        // A working gRPC server may reset a GET request.
        let mut backends = candidate.rule.targets.iter().filter_map(|to| self.config.backends.get(to.backend.as_str()));
        (is_own && !backends.any(|backend| backend.is_http2)).then(|| Visit { port, tls, host, path: path.to_owned() })
    }
}

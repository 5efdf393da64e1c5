//! Routes, their rules, and the precedence of their matches.

use std::{cmp::Reverse, net::IpAddr, sync::Arc, time::Duration};

use gateway_table::{self as table, PathKind, Template};
use http::{HeaderValue, StatusCode};
use ipnet::IpNet;

use super::{
    Invalid,
    access::{Authentication, ClientLimits, template},
    expressions::Expressions,
    filters::Filters,
    index::patterns,
    matcher::Matcher,
    networks,
};
use crate::{failure::Failure, headers::contains, metrics::RouteMetrics};

pub struct Route {
    pub metrics: Arc<RouteMetrics>,
    /// Host patterns by listener.
    pub(super) attachments: Vec<(String, Vec<Arc<str>>)>,
    pub(super) candidates: Vec<Arc<Candidate>>,
}

/// One match of a rule.
pub struct Candidate {
    pub matcher: Matcher,
    pub rule: Arc<Rule>,
    /// Lower is tried first.
    pub(super) rank: (Reverse<Specificity>, i64),
    pub(super) is_single_label: bool,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Specificity {
    priority: i32,
    path_kind: u8,
    path_length: usize,
    has_method: bool,
    headers: usize,
    parameters: usize,
}

pub struct Rule {
    /// `None` for the Gateway's own rules.
    pub namespace: Option<Arc<str>>,
    pub metrics: Arc<RouteMetrics>,
    pub targets: Box<[Target]>,
    filters: Option<Box<Filters>>,
    policy: Option<Box<Policy>>,
    status: Option<StatusCode>,
}

pub struct Target {
    pub backend: String,
    weight: u64,
    filters: Option<Box<Filters>>,
}

#[derive(Default)]
pub struct Policy {
    pub request_timeout: Option<Duration>,
    pub backend_timeout: Option<Duration>,
    pub connect_timeout: Option<Duration>,
    pub read_timeout: Option<Duration>,
    pub body_bytes_max: Option<u64>,
    pub affinity: Option<table::Affinity>,
    pub https_redirect_port: Option<u32>,
    pub authentication: Option<Arc<Authentication>>,
    pub limits: Option<Box<ClientLimits>>,
    pub hash_key: Option<Template>,
    pub hsts: Option<HeaderValue>,
    allowed_sources: Vec<IpNet>,
    denied_sources: Vec<IpNet>,
}

impl Route {
    pub(super) fn new(
        name: &str,
        source: table::Route,
        old: Option<&Self>,
        expressions: &mut Expressions,
        problems: &mut Vec<String>,
    ) -> Self {
        let metrics = old.map_or_else(|| Arc::new(RouteMetrics::new(name.to_owned())), |old| old.metrics.clone());
        metrics.traffic.set_created(source.created);
        let namespace: Option<Arc<str>> = table::namespace_of(name).map(Arc::from);
        let mut failing = |error: Invalid| {
            problems.push(format!("a rule in route {name} will respond with status 500: {error}"));
            let status = Some(StatusCode::INTERNAL_SERVER_ERROR);
            Arc::new(Rule {
                namespace: namespace.clone(),
                metrics: metrics.clone(),
                targets: Box::new([]),
                filters: None,
                policy: None,
                status,
            })
        };
        let mut candidates = Vec::new();
        for mut rule in source.rules {
            let mut matches = std::mem::take(&mut rule.matches);
            if matches.is_empty() {
                matches.push(table::Match::default());
            }
            let rule = Rule::new(rule, namespace.clone(), metrics.clone()).map_or_else(&mut failing, Arc::new);
            for conditions in &matches {
                let (matcher, rule) =
                    match Matcher::new(conditions, namespace.as_deref().unwrap_or_default(), expressions) {
                        Ok(compiled) => (compiled, rule.clone()),
                        Err(error) => (Matcher::covering(conditions), failing(error)),
                    };
                let rank = (Reverse(Specificity::of(conditions)), source.created);
                candidates.push(Arc::new(Candidate {
                    matcher,
                    rule,
                    rank,
                    is_single_label: source.single_label_wildcards,
                }));
            }
        }
        let attachments = source.attachments.iter().map(|to| (to.listener.clone(), patterns(&to.hostnames))).collect();
        Self { metrics, attachments, candidates }
    }
}

impl Specificity {
    fn of(source: &table::Match) -> Self {
        Self {
            priority: source.priority,
            path_kind: match source.path_kind() {
                PathKind::Exact => 2,
                PathKind::Regex => 1,
                PathKind::Prefix | PathKind::StringPrefix => 0,
            },
            path_length: source.path.len().max(1),
            has_method: !source.method.is_empty(),
            headers: source.headers.len() + source.cookies.len(),
            parameters: source.query.len(),
        }
    }
}

impl Rule {
    fn new(source: table::Rule, namespace: Option<Arc<str>>, metrics: Arc<RouteMetrics>) -> Result<Self, Invalid> {
        let filters =
            |source: Option<Box<table::Filters>>| source.map(|source| Filters::new(*source).map(Box::new)).transpose();
        let mut targets = Vec::with_capacity(source.targets.len());
        for target in source.targets.into_iter().filter(|target| target.weight > 0) {
            targets.push(Target {
                backend: target.backend,
                weight: target.weight.into(),
                filters: filters(target.filters)?,
            });
        }
        let policy = source.policy.map(|policy| Policy::new(*policy, &metrics.name).map(Box::new)).transpose()?;
        Ok(Self {
            namespace,
            metrics,
            targets: targets.into(),
            filters: filters(source.filters)?,
            policy,
            status: if source.status == 0 { None } else { Some(StatusCode::from_u16(source.status.try_into()?)?) },
        })
    }

    pub fn policy(&self) -> &Policy {
        static NONE: std::sync::LazyLock<Policy> = std::sync::LazyLock::new(Policy::default);
        self.policy.as_deref().unwrap_or(&NONE)
    }

    pub fn admit(&self, client: IpAddr) -> Result<(), Failure> {
        let Policy { allowed_sources, denied_sources, .. } = self.policy();
        if contains(denied_sources, client) || !(allowed_sources.is_empty() || contains(allowed_sources, client)) {
            return Err(Failure::Forbidden);
        }
        self.status.map_or(Ok(()), |status| Err(Failure::Fixed(status)))
    }

    pub fn is_restricted(&self) -> bool {
        let policy = self.policy();
        self.status.is_some()
            || policy.restricts_sources()
            || policy.authentication.is_some()
            || policy.limits.is_some()
    }

    /// The index of a random target, by weight.
    pub fn choose_target(&self) -> Option<usize> {
        if self.targets.len() < 2 {
            return self.targets.first().map(|_| 0);
        }
        let point = rand::random_range(0..self.targets.iter().map(|target| target.weight).sum::<u64>());
        let mut end = 0;
        self.targets.iter().position(|target| {
            end += target.weight;
            point < end
        })
    }

    /// The filters of the rule, then those of the target.
    pub fn filters(&self, target: Option<usize>) -> impl Iterator<Item = &Filters> {
        self.filters.as_deref().into_iter().chain(target.and_then(|target| self.targets[target].filters.as_deref()))
    }
}

impl Policy {
    pub fn restricts_sources(&self) -> bool {
        !self.allowed_sources.is_empty() || !self.denied_sources.is_empty()
    }

    /// Whether requests should stay on their endpoint.
    pub fn is_sticky(&self) -> bool {
        self.affinity.is_some() || self.hash_key.is_some()
    }

    /// Whether this policy enforces the authentication and the limits of `other`.
    pub fn includes(&self, other: &Self) -> bool {
        (other.authentication.is_none() || other.authentication == self.authentication)
            && (other.limits.is_none() || other.limits == self.limits)
    }

    fn new(mut source: table::Policy, route: &str) -> Result<Self, Invalid> {
        let authentication = Authentication::take(&mut source)?;
        // The upper bound, 49 days, keeps deadlines from overflowing.
        let timeout = |ms: u64| (ms > 0).then(|| Duration::from_millis(ms.min(u32::MAX.into())));
        Ok(Self {
            request_timeout: timeout(source.request_timeout_ms),
            backend_timeout: timeout(source.backend_timeout_ms),
            connect_timeout: timeout(source.connect_timeout_ms),
            read_timeout: timeout(source.read_timeout_ms),
            body_bytes_max: Some(source.body_bytes_max).filter(|&bytes| bytes > 0),
            https_redirect_port: Some(source.https_redirect_port).filter(|&port| port > 0),
            authentication,
            limits: source
                .limits
                .as_deref()
                .map(|limits| ClientLimits::new(limits, route).map(Box::new))
                .transpose()?,
            hash_key: (!source.hash_key.is_empty()).then(|| template(&source.hash_key)).transpose()?,
            hsts: (!source.hsts.is_empty()).then(|| HeaderValue::from_str(&source.hsts)).transpose()?,
            allowed_sources: networks(&source.allowed_sources)?,
            denied_sources: networks(&source.denied_sources)?,
            affinity: source.affinity,
        })
    }
}

//! Translates the spec of a route into table rules. The result depends on no other object.

use std::{collections::BTreeMap, sync::Arc};

use gateway_table::{
    Cors, Filters, Header, HeaderChanges, Match, Mirror, PathKind, PathRewrite, Policy, Redirect, Rule, Target,
    ValueMatch, compile_regex,
};
use objects::gateway::{HTTPS_REDIRECT_ANNOTATION, TLS_SECRET_ANNOTATION};
use serde_json::Value;

use crate::{
    access::{annotated_policy, basic_filter, external_filter},
    desired::Problem,
    key::{Key, Kind},
    spec::{self, Reference},
};

/// Headers that control connections and framing, which only the proxy may set.
const RESERVED_HEADERS: [&str; 8] = [
    "connection",
    "content-length",
    "http2-settings",
    "keep-alive",
    "proxy-connection",
    "te",
    "transfer-encoding",
    "upgrade",
];

#[derive(Default, PartialEq)]
pub struct Route {
    pub parents: Vec<(Key, Arc<Reference>)>,
    pub hostnames: Vec<String>,
    pub rules: Vec<Rule>,
    /// Stand-ins for invalid rules that authenticate, whose requests must not reach another rule or route.
    pub closed: Vec<Rule>,
    pub backends: Vec<BackendRef>,
    /// Why the first invalid rule is missing from `rules`.
    pub dropped: Option<Problem>,
    /// A reference to an unsupported kind, or an invalid annotation.
    pub unresolved: Option<Problem>,
    pub tls_secret: Option<Key>,
    pub redirects_to_https: bool,
    pub authenticates: bool,
}

#[derive(PartialEq, Eq)]
pub struct BackendRef {
    /// The key in the table. References with the same id always resolve to the same result.
    pub id: String,
    pub service: Key,
    /// A number or a name.
    pub port: String,
    pub transport: Transport,
}

#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub enum Transport {
    #[default]
    Http,
    Grpc,
    Stream,
}

impl BackendRef {
    pub fn new(from: &Key, service: Key, port: String, transport: Transport) -> Self {
        let suffix = match transport {
            Transport::Http => "",
            Transport::Grpc => "+grpc",
            Transport::Stream => "+tcp",
        };
        // Names are not validated, and must not imitate the other parts.
        let name = service.name.replace(':', "_");
        let mut id = format!("{}/{name}:{port}{suffix}", service.namespace);
        if service.namespace != from.namespace {
            // A reference without a grant must not find the backend of a permitted one.
            id = format!("{id}@{}/{}", from.kind.name(), from.namespace);
        }
        Self { id, service, port, transport }
    }
}

impl Route {
    pub fn parse(key: &Key, annotations: &BTreeMap<String, String>, spec: spec::Route) -> Self {
        let parent =
            |parent: Reference| Some((parent.key(&[Kind::Gateway, Kind::ListenerSet], key)?, Arc::new(parent)));
        let (policy, unresolved) = annotated_policy(key.kind, annotations);
        let mut route = Self {
            unresolved,
            parents: spec.parent_refs.into_iter().filter_map(parent).collect(),
            hostnames: spec.hostnames,
            tls_secret: annotations.get(TLS_SECRET_ANNOTATION).map(|name| Key::new(Kind::Secret, &key.namespace, name)),
            redirects_to_https: annotations.get(HTTPS_REDIRECT_ANNOTATION).is_some_and(|value| value == "true"),
            ..Self::default()
        };
        for (index, mut rule) in spec.rules.into_iter().enumerate() {
            let name = if rule.name.is_empty() { index.to_string() } else { rule.name.clone() };
            let matches: Result<Vec<Match>, Problem> =
                std::mem::take(&mut rule.matches).into_iter().map(request_match).collect();
            let protected = authenticates(&rule).then(|| matches.clone().unwrap_or_else(|_| whole_host()));
            route.authenticates |= protected.is_some();
            match matches.and_then(|matches| route.rule(key, rule, matches, &policy)) {
                Ok(rule) => route.rules.push(rule),
                Err(problem) => {
                    route.closed.extend(protected.map(|matches| Rule { matches, status: 500, ..Rule::default() }));
                    // Gateway API prescribes the first two words.
                    route.dropped.get_or_insert(unsupported(format!("Dropped Rule {name}: {}", problem.message)));
                }
            }
        }
        route.parents.shrink_to_fit();
        route.rules.shrink_to_fit();
        route.backends.shrink_to_fit();
        route
    }

    fn rule(
        &mut self,
        key: &Key,
        mut spec: spec::Rule,
        matches: Vec<Match>,
        annotated: &Policy,
    ) -> Result<Rule, Problem> {
        if let Some(field) = spec.unknown.keys().next() {
            return Err(unsupported(format!("the field {field} is not supported")));
        }
        let mut policy = Policy {
            request_timeout_ms: milliseconds(&spec.timeouts.request)?,
            backend_timeout_ms: milliseconds(&spec.timeouts.backend_request)?,
            ..annotated.clone()
        };
        spec.filters.retain(|filter| !self.add_authentication(key, filter, &mut policy));
        let mut rule = Rule { matches, policy: boxed(policy), ..Rule::default() };
        rule.matches.shrink_to_fit();
        rule.filters = self.filters(key, spec.filters, &mut rule.status)?;
        for backend in spec.backend_refs {
            rule.targets.push(Target {
                backend: self.backend(key, &backend.reference),
                weight: backend.weight.unwrap_or(1),
                filters: self.filters(key, backend.filters, &mut rule.status)?,
            });
        }
        Ok(rule)
    }

    /// Returns whether `filter` became a part of `policy`.
    fn add_authentication(&mut self, key: &Key, filter: &spec::Filter, policy: &mut Policy) -> bool {
        if let (None, Some(basic)) = (&policy.basic_auth, basic_filter(filter)) {
            policy.basic_auth = Some(basic);
        } else if let (None, Some(mut external)) = (&policy.external_auth, external_filter(filter)) {
            external.backend = self.backend(key, &filter.external_auth.backend_ref);
            policy.external_auth = Some(external);
        } else {
            return false;
        }
        true
    }

    /// Returns the backend's id, which is empty for an unsupported kind.
    fn backend(&mut self, key: &Key, reference: &Reference) -> String {
        let Some(service) = reference.key(&[Kind::Service], key) else {
            self.unresolved
                .get_or_insert(Problem::new("InvalidKind", format!("backend {:?} must be a Service", reference.name)));
            return String::new();
        };
        let transport = match key.kind {
            Kind::HttpRoute => Transport::Http,
            Kind::GrpcRoute => Transport::Grpc,
            _ => Transport::Stream,
        };
        let backend = BackendRef::new(key, service, reference.port.unwrap_or(0).to_string(), transport);
        let id = backend.id.clone();
        self.backends.push(backend);
        id
    }

    fn filters(
        &mut self,
        key: &Key,
        specs: Vec<spec::Filter>,
        status: &mut u32,
    ) -> Result<Option<Box<Filters>>, Problem> {
        let mut filters = Filters::default();
        for filter in specs {
            match filter.r#type.as_str() {
                "RequestHeaderModifier" => {
                    filters.request_headers = Some(header_changes(filter.request_header_modifier)?)
                }
                "ResponseHeaderModifier" => {
                    filters.response_headers = Some(header_changes(filter.response_header_modifier)?)
                }
                "RequestRedirect" => {
                    let spec::Url { scheme, hostname, port, path, status_code: status } = filter.request_redirect;
                    let path = path_rewrite(path)?;
                    filters.redirect = Some(Redirect { status, scheme, hostname, port, path, ..Redirect::default() });
                }
                "URLRewrite" => {
                    filters.rewrite_host = filter.url_rewrite.hostname;
                    filters.rewrite_path = path_rewrite(filter.url_rewrite.path)?;
                }
                "RequestMirror" => {
                    let spec::Mirror { backend_ref, percent, fraction } = filter.request_mirror;
                    let (numerator, denominator) = match fraction {
                        Some(fraction) => (fraction.numerator, fraction.denominator.unwrap_or(100)),
                        None => (percent.unwrap_or(100), 100),
                    };
                    filters.mirrors.push(Mirror { backend: self.backend(key, &backend_ref), numerator, denominator });
                }
                "CORS" => {
                    filters.cors = Some(Cors {
                        allow_origins: filter.cors.allow_origins,
                        allow_methods: filter.cors.allow_methods,
                        allow_headers: filter.cors.allow_headers,
                        expose_headers: filter.cors.expose_headers,
                        allow_credentials: filter.cors.allow_credentials,
                        max_age_seconds: filter.cors.max_age,
                    });
                }
                other => {
                    // The filter may authenticate, so requests must neither skip it nor fall through to another rule.
                    *status = 500;
                    let message = format!(
                        "a filter of type {other} is not supported, so its rule responds with status 500; for authentication, give the rule itself one BasicAuth extension, or one ExternalAuth filter with protocol HTTP and no forwardBody"
                    );
                    self.unresolved.get_or_insert(Problem::new("InvalidKind", message));
                }
            }
        }
        Ok(boxed(filters))
    }
}

fn authenticates(rule: &spec::Rule) -> bool {
    let mut filters = rule.filters.iter().chain(rule.backend_refs.iter().flat_map(|backend| &backend.filters));
    filters.any(|filter| filter.r#type == "ExternalAuth" || basic_filter(filter).is_some())
}

/// Matches every request, ahead of all other rules.
pub fn whole_host() -> Vec<Match> {
    vec![Match { priority: i32::MAX, ..Match::default() }]
}

/// Boxes a part of a rule, unless it is empty.
pub fn boxed<T: Default + PartialEq>(part: T) -> Option<Box<T>> {
    (part != T::default()).then(|| Box::new(part))
}

fn unsupported(message: String) -> Problem {
    Problem::new("UnsupportedValue", message)
}

pub fn check_regex(pattern: &str) -> Result<(), Problem> {
    compile_regex(pattern).map(drop).map_err(|error| {
        let error = error.to_string();
        let cause = error.lines().last().unwrap_or_default().trim_start_matches("error: ");
        unsupported(format!("invalid regular expression {pattern:?}: {cause}"))
    })
}

pub fn is_token(text: &str) -> bool {
    !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"!#$%&'*+-.^_`|~".contains(&byte))
}

fn request_match(spec: spec::Match) -> Result<Match, Problem> {
    let (kind, path) = match spec.path {
        Some(path) if path.r#type == "Exact" => (PathKind::Exact, path.value),
        Some(path) if path.r#type == "RegularExpression" => (PathKind::Regex, path.value),
        Some(path) => (PathKind::Prefix, path.value),
        None => grpc_path(&spec.method),
    };
    if kind == PathKind::Regex {
        check_regex(&path)?;
    }
    Ok(Match {
        path_kind: kind.into(),
        path,
        method: spec.method.as_str().unwrap_or_default().to_owned(),
        headers: value_matches(spec.headers, str::eq_ignore_ascii_case)?,
        query: value_matches(spec.query_params, |first, second| first == second)?,
        // A gRPC match on a service precedes one on a method alone, although that is a regular expression.
        priority: i32::from(spec.method["service"].is_string()),
        ..Match::default()
    })
}

fn grpc_path(method: &Value) -> (PathKind, String) {
    let is_exact = method["type"] != "RegularExpression";
    match ["service", "method"].map(|part| method[part].as_str().filter(|text| !text.is_empty())) {
        [None, None] => (PathKind::Prefix, "/".to_owned()),
        [Some(service), Some(name)] if is_exact => {
            (PathKind::Exact, format!("/{}/{name}", service.trim_start_matches('.')))
        }
        [Some(service), None] if is_exact => (PathKind::Prefix, format!("/{}", service.trim_start_matches('.'))),
        parts => {
            let [service, name] =
                parts.map(|part| part.unwrap_or("[^/]+").trim_start_matches('^').trim_end_matches('$'));
            (PathKind::Regex, format!("/(?:{service})/(?:{name})"))
        }
    }
}

/// Only the first of several matches on one name counts.
fn value_matches(specs: Vec<spec::NamedValue>, is_same: fn(&str, &str) -> bool) -> Result<Vec<ValueMatch>, Problem> {
    let mut matches: Vec<ValueMatch> = Vec::new();
    for spec::NamedValue { r#type, name, value } in specs {
        let is_regex = r#type == "RegularExpression";
        if is_regex {
            check_regex(&value)?;
        }
        if !matches.iter().any(|earlier| is_same(&earlier.name, &name)) {
            matches.push(ValueMatch { name, value, is_regex });
        }
    }
    Ok(matches)
}

fn header_changes(spec: spec::Headers) -> Result<HeaderChanges, Problem> {
    if let Some(name) = spec.remove.iter().find(|name| !is_token(name)) {
        return Err(unsupported(format!("{name:?} is not a valid header name")));
    }
    let header = |spec::NamedValue { name, value, .. }| {
        if value.bytes().any(|byte| byte.is_ascii_control() && byte != b'\t') {
            return Err(unsupported(format!("the value of header {name} contains a control character")));
        }
        if RESERVED_HEADERS.iter().any(|reserved| name.eq_ignore_ascii_case(reserved)) {
            return Err(unsupported(format!("a filter cannot set the header {name}, which the proxy manages")));
        }
        Ok(Header { name, value })
    };
    let [set, add] = [spec.set, spec.add].map(|headers| headers.into_iter().map(header).collect::<Result<Vec<_>, _>>());
    Ok(HeaderChanges { set: set?, add: add?, remove: spec.remove })
}

fn path_rewrite(spec: spec::Path) -> Result<Option<PathRewrite>, Problem> {
    let (kind, value) = match (spec.replace_full_path, spec.replace_prefix_match) {
        (Some(value), _) => (PathKind::Exact, value),
        (None, Some(value)) => (PathKind::Prefix, value),
        (None, None) => return Ok(None),
    };
    if !value.bytes().all(|byte| byte.is_ascii_graphic()) {
        return Err(unsupported(format!("the replacement path {value:?} must be percent-encoded")));
    }
    Ok(Some(PathRewrite { kind: kind.into(), value }))
}

/// Parses a duration such as `1m30s` (GEP-2257). An empty one is 0.
fn milliseconds(text: &str) -> Result<u64, Problem> {
    const UNITS: [(&str, u64); 4] = [("ms", 1), ("s", 1000), ("m", 60_000), ("h", 3_600_000)];
    let invalid = || unsupported(format!("{text:?} is not a valid duration; use a value such as 1m30s"));
    let (mut rest, mut total) = (text, 0_u64);
    while !rest.is_empty() {
        let (digits, tail) = rest.split_at(rest.find(|c: char| !c.is_ascii_digit()).ok_or_else(invalid)?);
        let (unit, factor) = UNITS.into_iter().find(|(unit, _)| tail.starts_with(unit)).ok_or_else(invalid)?;
        total = total.saturating_add(u64::from(digits.parse::<u32>().map_err(|_| invalid())?) * factor);
        rest = &tail[unit.len()..];
    }
    Ok(total)
}

//! Parses how a route or Ingress requests authentication and limits. The result depends on no other object.

use std::collections::BTreeMap;

use gateway_table::{AuthFilter, BasicAuth, ExternalAuth, Policy, Rule, Template};

use crate::{
    desired::Problem,
    isolation::policies_of,
    key::{Key, Kind},
    spec,
};

/// Where an authentication URL leads.
pub enum Server<'a> {
    Service {
        service: Key,
        port: &'a str,
        uses_tls: bool,
    },
    /// The proxy looks the URL up among its routes. `None` stands for the request's own host.
    Gateway(Option<String>),
}

impl<'a> Server<'a> {
    /// Returns `None` for an IP address, and for a host that a client could choose freely.
    pub fn of(url: &'a str) -> Option<Self> {
        let (scheme, rest) =
            url.split_once("://").filter(|(scheme, _)| ["http", "https", "$scheme"].contains(scheme))?;
        let (authority, uses_tls) =
            (rest.split(['/', '?']).next()?.trim_end_matches("$request_uri"), scheme == "https");
        let (host, port) = authority.split_once(':').unwrap_or((authority, if uses_tls { "443" } else { "80" }));
        if port != "$server_port" && port.parse::<u16>().is_err() {
            return None;
        }
        let host = host.trim_end_matches('.').replace(['{', '}'], "").to_ascii_lowercase();
        let labels: Vec<&str> = host.split('.').collect();
        match labels[..] {
            ["$host" | "$http_host" | "$best_http_host" | "$server_name"] => Some(Self::Gateway(None)),
            _ if !objects::validate::dns_subdomain(&host).is_empty() => None,
            [name, namespace, "svc", ..] => {
                Some(Self::Service { service: Key::new(Kind::Service, namespace, name), port, uses_tls })
            }
            [_, .., last] if !last.starts_with(|c: char| c.is_ascii_digit()) => Some(Self::Gateway(Some(host.clone()))),
            _ => None,
        }
    }
}

/// The host name in the authentication URL of `rule`, if the Gateway has to serve it.
pub fn server_host(rule: &Rule) -> Option<String> {
    match Server::of(&rule.policy.as_ref()?.external_auth.as_ref()?.url)? {
        Server::Gateway(host) => host,
        Server::Service { .. } => None,
    }
}

/// Adds the objects on which the authentication of `rules` depends.
pub fn add_references<'a>(from: &Key, rules: impl Iterator<Item = &'a Rule>, objects: &mut Vec<Key>) {
    for policy in rules.filter_map(|rule| rule.policy.as_deref()) {
        objects.extend(policy.basic_auth.iter().map(|basic| Key::new(Kind::Secret, &from.namespace, &basic.secret)));
        if let Some(Server::Service { service, .. }) =
            policy.external_auth.as_ref().and_then(|auth| Server::of(&auth.url))
        {
            objects.extend([policies_of(&from.namespace), policies_of(&service.namespace), service]);
        }
    }
}

pub fn basic_filter(filter: &spec::Filter) -> Option<Box<BasicAuth>> {
    let spec::Reference { group, kind, name, .. } = &filter.extension_ref;
    let is_basic = (filter.r#type.as_str(), group.as_deref(), kind.as_deref())
        == ("ExtensionRef", Some("forestay.dev"), Some("BasicAuth"));
    is_basic.then(|| Box::new(BasicAuth { secret: name.clone(), realm: "Login".to_owned(), ..BasicAuth::default() }))
}

/// The caller sets the backend.
pub fn external_filter(filter: &spec::Filter) -> Option<Box<ExternalAuth>> {
    let spec::ExternalAuth { protocol, http, forward_body, .. } = &filter.external_auth;
    let sends_body = forward_body["maxSize"].as_u64().is_some_and(|bytes| bytes > 0);
    (filter.r#type == "ExternalAuth" && protocol == "HTTP" && !sends_body).then(|| {
        Box::new(ExternalAuth {
            filter: Some(AuthFilter { path_prefix: http.path.clone(), request_headers: http.allowed_headers.clone() }),
            response_headers: http.allowed_response_headers.clone(),
            ..ExternalAuth::default()
        })
    })
}

/// What the annotations of a route add to each of its rules, and the first annotation that is ignored.
pub fn annotated_policy(kind: Kind, annotations: &BTreeMap<String, String>) -> (Policy, Option<Problem>) {
    const NUMBER: &str = "its value must be a whole number";
    let (mut policy, mut problem) = (Policy::default(), None);
    for (key, value) in annotations {
        let number = value.parse::<u32>().map_err(|_| NUMBER);
        let applied = match key.strip_prefix("forestay.dev/") {
            Some("limit-rps") => number.map(|rate| policy.limits.get_or_insert_default().requests_per_second = rate),
            Some("limit-rpm") => number.map(|rate| policy.limits.get_or_insert_default().requests_per_minute = rate),
            Some("limit-connections") => number.map(|count| policy.limits.get_or_insert_default().connections = count),
            Some("hash-by") => Template::parse(value)
                .map(|_| policy.hash_key.clone_from(value))
                .ok_or("its value must use supported variables, such as $remote_addr or $arg_NAME"),
            Some("hsts") => (value.starts_with("max-age=") && !value.contains(char::is_control))
                .then(|| policy.hsts.clone_from(value))
                .ok_or("its value must be like max-age=31536000"),
            _ => continue,
        };
        let is_http = matches!(kind, Kind::HttpRoute | Kind::GrpcRoute);
        if let Err(reason) = if is_http { applied } else { Err("it applies only to HTTPRoutes and GRPCRoutes") } {
            problem.get_or_insert(Problem::new("UnsupportedValue", format!("annotation {key} is ignored: {reason}")));
        }
    }
    (policy, problem)
}

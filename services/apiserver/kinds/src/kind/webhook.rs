//! Addresses of webhooks: a URL, or a Service of the cluster.

use std::collections::BTreeSet;

use apiserver_request::Causes;
use objects::validate;
use serde_json::json;

pub(super) const REVIEW_VERSIONS: &[&str] = &["v1", "v1beta1"];
const FORM: &str = "; desired format: https://host[/path]";

/// A webhook's Service; its message differs between API groups.
pub(super) struct ServiceAddress<'a> {
    pub namespace: &'a str,
    pub name: &'a str,
    pub path: Option<&'a str>,
    pub port: Option<i32>,
}

/// Requires either a URL or a Service.
pub(super) fn validate(url: Option<&str>, service: Option<ServiceAddress<'_>>, field: &str, causes: &mut Causes) {
    match (url, service) {
        (Some(url), None) => validate_url(url, &format!("{field}.url"), causes),
        (None, Some(service)) => validate_service(&service, &format!("{field}.service"), causes),
        _ => causes.required(field, "exactly one of url or service is required"),
    }
}

/// Follows `ValidateWebhookURL`.
fn validate_url(url: &str, field: &str, causes: &mut Causes) {
    let (rest, fragment) = url.split_once('#').unwrap_or((url, ""));
    let (address, query) = rest.split_once('?').unwrap_or((rest, ""));
    let (scheme, rest) = split_scheme(address);
    let authority = rest.strip_prefix("//").and_then(|rest| rest.split('/').next()).unwrap_or_default();
    let (user, host) = authority.rsplit_once('@').map_or((None, authority), |(user, host)| (Some(user), host));
    let port = host.rsplit(']').next().and_then(|rest| rest.rsplit_once(':')).map_or("", |(_, port)| port);
    let is_escape =
        |rest: &str| rest.as_bytes().get(..2).is_some_and(|digits| digits.iter().all(u8::is_ascii_hexdigit));
    let is_in_host =
        |char: char| !char.is_ascii() || char.is_alphanumeric() || "-._~!$&'()*+,;=:[]<>\"%".contains(char);
    // What Go's `url.Parse` refuses.
    let problems = [
        (address.contains(|char: char| char.is_ascii_control()), "net/url: invalid control character in URL"),
        (url.starts_with(':'), "missing protocol scheme"),
        (
            scheme.is_empty() && rest.split('/').next().is_some_and(|first| first.contains(':')),
            "first path segment in URL cannot contain colon",
        ),
        (host.starts_with('[') && !host.contains(']'), "missing ']' in host"),
        (!port.bytes().all(|digit| digit.is_ascii_digit()), "invalid port after host"),
        (!host.chars().all(is_in_host), "invalid character in host name"),
        (![address, fragment].iter().all(|part| part.split('%').skip(1).all(is_escape)), "invalid URL escape"),
    ];
    if let Some((_, problem)) = problems.iter().find(|(is_wrong, _)| *is_wrong) {
        return causes.required(field, &format!("url must be a valid URL: parse {url:?}: {problem}{FORM}"));
    }
    if !scheme.eq_ignore_ascii_case("https") {
        causes.invalid(field, scheme, format!("'https' is the only allowed URL scheme{FORM}"));
    }
    if host.is_empty() {
        causes.invalid(field, host, format!("host must be specified{FORM}"));
    }
    if let Some(user) = user {
        causes.invalid(field, user, "user information is not permitted in the URL");
    }
    for (part, name) in [(fragment, "fragments"), (query, "query parameters")] {
        if !part.is_empty() {
            causes.invalid(field, part, format!("{name} are not permitted in the URL"));
        }
    }
}

/// The scheme of a URL, which may be empty, and what follows its colon.
fn split_scheme(url: &str) -> (&str, &str) {
    let is_scheme = |text: &str| {
        text.starts_with(|char: char| char.is_ascii_alphabetic())
            && text.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"+-.".contains(&byte))
    };
    url.split_once(':').filter(|(scheme, _)| is_scheme(scheme)).unwrap_or(("", url))
}

fn validate_service(service: &ServiceAddress<'_>, field: &str, causes: &mut Causes) {
    for (part, value) in [("name", service.name), ("namespace", service.namespace)] {
        if value.is_empty() {
            causes.required(format!("{field}.{part}"), "");
        }
    }
    let port = i64::from(service.port.unwrap_or(443));
    for problem in validate::port(port) {
        causes.invalid_number(format!("{field}.port"), port, format!("port is not valid: {problem}"));
    }
    let Some(path) = service.path.filter(|path| !matches!(*path, "" | "/")) else { return };
    let field = format!("{field}.path");
    if !path.starts_with('/') {
        causes.invalid(&field, path, "must start with a '/'");
    }
    let steps = path.strip_prefix('/').unwrap_or(path);
    for (index, step) in steps.strip_suffix('/').unwrap_or(steps).split('/').enumerate() {
        if step.is_empty() {
            causes.invalid(&field, path, format!("segment[{index}] may not be empty"));
            continue;
        }
        for problem in validate::dns_subdomain(step) {
            causes.invalid(&field, path, format!("segment[{index}]: {problem}"));
        }
    }
}

/// Validates the review versions that a webhook accepts. `missing` is the error detail for an empty list.
pub(super) fn validate_versions(versions: &[String], field: &str, missing: &str, causes: &mut Causes) {
    if versions.is_empty() {
        return causes.required(field, missing);
    }
    let mut known = BTreeSet::new();
    for (index, version) in versions.iter().enumerate() {
        let field = format!("{field}[{index}]");
        if known.insert(version) {
            causes.invalid_each(field, version, validate::dns1035_label(version));
        } else {
            causes.invalid(field, version, "duplicate version");
        }
    }
    if !versions.iter().any(|version| REVIEW_VERSIONS.contains(&version.as_str())) {
        let detail = format!("must include at least one of {}", REVIEW_VERSIONS.join(", "));
        causes.invalid_json(field, json!(versions), detail);
    }
}

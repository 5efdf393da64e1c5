//! Validation of `dnsConfig`, which becomes the pod's resolv.conf.

use apiserver_request::Causes;
use objects::validate;
use proto::k8s::core::v1::PodSpec;
use serde_json::json;

const NAMESERVERS_MAX: usize = 3;
const SEARCHES_MAX: usize = 32;
const SEARCH_LIST_BYTES_MAX: usize = 2048;
const DOMAIN_BYTES_MAX: usize = 253;
const LABEL: &str = "_?[a-z0-9]([-_a-z0-9]*[a-z0-9])?";

/// Follows `validatePodDNSConfig`.
pub(super) fn validate(spec: &PodSpec, field: &str, causes: &mut Causes) {
    let needs_servers = spec.dns_policy == "None";
    let Some(config) = &spec.dns_config else {
        if needs_servers {
            causes.required(format!("{field}.dnsConfig"), "must provide `dnsConfig` when `dnsPolicy` is None");
        }
        return;
    };
    let field = format!("{field}.dnsConfig");
    if needs_servers && config.nameservers.is_empty() {
        let detail = "must provide at least one DNS nameserver when `dnsPolicy` is None";
        return causes.required(format!("{field}.nameservers"), detail);
    }
    if config.nameservers.len() > NAMESERVERS_MAX {
        let detail = format!("must not have more than {NAMESERVERS_MAX} nameservers");
        causes.invalid_json(format!("{field}.nameservers"), json!(config.nameservers), detail);
    }
    for (index, server) in config.nameservers.iter().enumerate() {
        causes.invalid_each(format!("{field}.nameservers[{index}]"), server, validate::ip(server));
    }
    validate_searches(&config.searches, &format!("{field}.searches"), causes);
    for (index, option) in config.options.iter().enumerate() {
        if option.name.is_empty() {
            causes.harmless(|causes| causes.required(format!("{field}.options[{index}]"), "must not be empty"));
        }
        for (name, text) in [("name", option.name.as_str()), ("value", option.value())] {
            if text.contains(['\n', '\r']) {
                causes.invalid(format!("{field}.options[{index}].{name}"), text, "must not contain line breaks");
            }
        }
    }
}

fn validate_searches(searches: &[String], field: &str, causes: &mut Causes) {
    if searches.len() > SEARCHES_MAX {
        causes.invalid_json(field, json!(searches), format!("must not have more than {SEARCHES_MAX} search paths"));
    }
    if searches.join(" ").len() > SEARCH_LIST_BYTES_MAX {
        let detail =
            format!("must not have more than {SEARCH_LIST_BYTES_MAX} characters (including spaces) in the search list");
        causes.invalid_json(field, json!(searches), detail);
    }
    for (index, search) in searches.iter().enumerate().filter(|(_, search)| *search != ".") {
        let (field, domain) = (format!("{field}[{index}]"), search.strip_suffix('.').unwrap_or(search));
        if domain.len() > DOMAIN_BYTES_MAX {
            causes.invalid(&field, domain, format!("must be no more than {DOMAIN_BYTES_MAX} characters"));
        }
        if !domain.split('.').all(is_label) {
            let detail = format!(
                "a lowercase RFC 1123 subdomain must consist of lower case alphanumeric characters, '_', '-' or '.', and \
                 must start and end with an alphanumeric character (e.g. 'example.com', regex used for validation is \
                 '{LABEL}(\\.{LABEL})*')"
            );
            causes.invalid(&field, domain, detail);
        }
    }
}

/// Whether it matches [`LABEL`].
fn is_label(text: &str) -> bool {
    let text = text.strip_prefix('_').unwrap_or(text);
    let is_alphanumeric = |char: char| char.is_ascii_lowercase() || char.is_ascii_digit();
    text.starts_with(is_alphanumeric)
        && text.ends_with(is_alphanumeric)
        && text.chars().all(|char| is_alphanumeric(char) || matches!(char, '-' | '_'))
}

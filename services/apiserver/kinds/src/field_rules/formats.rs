//! The forms that strings must have, with Kubernetes' errors.

use std::net::IpAddr;

use apiserver_request::Causes;
use objects::validate;
use proto::schema::Format;

use super::tree::Path;

const DRIVER_BYTES_MAX: usize = 63;
const POOL_BYTES_MAX: usize = 253;
/// The name of a device's attribute, without its domain.
const IDENTIFIER_BYTES_MAX: usize = 32;

pub(super) fn check(format: Format, value: &str, path: &Path<'_>, causes: &mut Causes) {
    let unless = |is_right: bool, problem: &str| Vec::from_iter((!is_right).then(|| problem.to_owned()));
    let problems = match format {
        Format::Any => return,
        Format::DnsLabel => validate::dns_label(value),
        Format::DnsSubdomain => validate::dns_subdomain(value),
        Format::Dns1035Label => validate::dns1035_label(value),
        Format::QualifiedName => validate::qualified_name(value),
        Format::LabelValue => validate::label_value(value),
        Format::ConfigKey => validate::config_key(value),
        Format::EnvName => validate::env_name(value),
        Format::PortName => validate::port_name(value),
        Format::PathSegment => validate::path_segment(value),
        Format::Ip => validate::ip(value),
        Format::Cidr => validate::cidr(value),
        Format::InterfaceAddress => interface_address(value),
        Format::AbsolutePath => unless(value.starts_with('/'), "must be an absolute path"),
        Format::DescendingPath => descending_path(value),
        Format::RelativePath => relative_path(value),
        Format::UnreservedPath => unreserved_path(value),
        Format::DriverName => {
            causes.limit_bytes(path, value.len(), DRIVER_BYTES_MAX);
            validate::dns_subdomain(&value.to_lowercase())
        }
        Format::PoolName => {
            causes.limit_bytes(path, value.len(), POOL_BYTES_MAX);
            return value.split('/').for_each(|part| check(Format::DnsSubdomain, part, path, causes));
        }
        Format::AttributeName => return attribute_name(value, path, causes),
        Format::FullAttributeName => {
            attribute_name(value, path, causes);
            unless(value.contains('/'), "a fully qualified name must be a domain and a name separated by a slash")
        }
        Format::Uuid => unless(
            uuid::Uuid::parse_str(value).is_ok_and(|uuid| uuid.to_string() == value),
            "uid must be in RFC 4122 normalized form, `xxxxxxxx-xxxx-xxxx-xxxx-xxxxxxxxxxxx` with lowercase hexadecimal \
             characters",
        ),
        Format::SemanticVersion => {
            unless(is_semantic_version(value), "must be a string compatible with semver.org spec 2.0.0")
        }
    };
    for problem in problems {
        causes.invalid(path, value, problem);
    }
}

fn descending_path(path: &str) -> Vec<String> {
    Vec::from_iter(path.split('/').any(|step| step == "..").then(|| "must not contain '..'".to_owned()))
}

fn relative_path(path: &str) -> Vec<String> {
    let absolute = path.starts_with('/').then(|| "must be a relative path".to_owned());
    absolute.into_iter().chain(descending_path(path)).collect()
}

/// Follows `ValidateLocalNonReservedPath`.
pub(crate) fn unreserved_path(path: &str) -> Vec<String> {
    let is_reserved = path.starts_with("..") && !path.starts_with("../");
    relative_path(path).into_iter().chain(is_reserved.then(|| "must not start with '..'".to_owned())).collect()
}

/// Follows `IsValidInterfaceAddress`.
fn interface_address(text: &str) -> Vec<String> {
    let parsed = text.split_once('/').and_then(|(address, length)| {
        let (address, bits) = (address.parse::<IpAddr>().ok()?, length.parse::<u8>().ok()?);
        (bits <= if address.is_ipv4() { 32 } else { 128 } && bits.to_string() == length).then_some((address, bits))
    });
    match parsed.map(|(address, bits)| format!("{address}/{bits}")) {
        None => vec!["must be a valid address in CIDR form, (e.g. 10.9.8.7/24 or 2001:db8::1/64)".to_owned()],
        Some(canonical) if canonical != text => vec![format!("must be in canonical form ({canonical:?})")],
        Some(_) => Vec::new(),
    }
}

/// Follows `validateQualifiedName` of resource.k8s.io, which says nothing about names with several slashes.
fn attribute_name(name: &str, path: &Path<'_>, causes: &mut Causes) {
    let identifier = match name.split_once('/') {
        None => name,
        Some((_, rest)) if rest.contains('/') => return,
        Some((domain, identifier)) => {
            if domain.is_empty() {
                causes.invalid(path, "", "the domain must not be empty");
            } else {
                check(Format::DriverName, domain, path, causes);
            }
            if identifier.is_empty() {
                return causes.invalid(path, "", "the name must not be empty");
            }
            identifier
        }
    };
    causes.limit_bytes(path, identifier.len(), IDENTIFIER_BYTES_MAX);
    let is_word = identifier.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'_');
    if !is_word || identifier.bytes().next().is_none_or(|first| first.is_ascii_digit()) {
        let detail = "a valid C identifier must start with alphabetic character or '_', followed by a string of \
                      alphanumeric characters or '_' (e.g. 'my_name',  or 'MY_NAME',  or 'MyName', regex used for \
                      validation is '[A-Za-z_][A-Za-z0-9_]*')";
        causes.invalid(path, identifier, detail);
    }
}

fn is_semantic_version(text: &str) -> bool {
    let is_word =
        |part: &str| !part.is_empty() && part.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'-');
    let is_digits = |part: &str| part.bytes().all(|byte| byte.is_ascii_digit());
    let is_number = |part: &str| is_word(part) && is_digits(part) && (part == "0" || !part.starts_with('0'));
    let (text, build) = text.split_once('+').unwrap_or((text, "0"));
    let (core, prerelease) = text.split_once('-').unwrap_or((text, "0"));
    core.split('.').count() == 3
        && core.split('.').all(is_number)
        && prerelease.split('.').all(|part| is_number(part) || (is_word(part) && !is_digits(part)))
        && build.split('.').all(is_word)
}

//! IP addresses and ranges as text (KEP-4858).

use std::{fmt::Display, net::IpAddr};

use ipnet::IpNet;

/// Of `::ffff:0:0/96`, the IPv4-mapped addresses.
const MAPPED_PREFIX_LENGTH: u8 = 96;

/// An IPv4 or IPv6 address. Other programs read leading zeros as octal numbers, and mapped addresses as IPv4.
pub fn ip(text: &str) -> Vec<String> {
    let problem = match text.parse::<IpAddr>() {
        Ok(IpAddr::V6(v6)) if v6.to_ipv4_mapped().is_some() => "must not be an IPv4-mapped IPv6 address",
        Ok(_) => return Vec::new(),
        Err(_) if without_leading_zeros(text).parse::<IpAddr>().is_ok() => "must not have leading 0s",
        Err(_) => "must be a valid IP address, (e.g. 10.9.8.7 or 2001:db8::ffff)",
    };
    vec![problem.to_owned()]
}

/// A range of addresses, written as its first address and a prefix length.
pub fn cidr(text: &str) -> Vec<String> {
    let problem = match parse_cidr(text) {
        Some((IpAddr::V6(v6), _)) if v6.to_ipv4_mapped().is_some() => "must not have an IPv4-mapped IPv6 address",
        Some((address, length)) if has_host_bits(address, length) => "must not have bits set beyond the prefix length",
        Some(_) => return Vec::new(),
        None if parse_cidr(&without_leading_zeros(text)).is_some() => "must not have leading 0s in IP or prefix length",
        None => "must be a valid CIDR value, (e.g. 10.9.8.0/24 or 2001:db8::/64)",
    };
    vec![problem.to_owned()]
}

/// As [`ip`], in the one form of RFC 5952. Follows `IsValidIP`.
pub fn canonical_ip(text: &str) -> Vec<String> {
    let problems = ip(text);
    if problems.is_empty() { other_form(text, sloppy_ip(text).map(|address| address.to_string())) } else { problems }
}

/// As [`cidr`], in the one form of RFC 5952. Follows `IsValidCIDR`.
pub fn canonical_cidr(text: &str) -> Vec<String> {
    let problems = cidr(text);
    if problems.is_empty() { other_form(text, sloppy_cidr(text).map(|range| range.to_string())) } else { problems }
}

fn other_form(text: &str, canonical: Option<String>) -> Vec<String> {
    let other = canonical.filter(|canonical| canonical != text);
    other.map(|canonical| format!("must be in canonical form ({canonical:?})")).into_iter().collect()
}

/// Warnings about an address that is written unusually; none if it is no address. Follows `GetWarningsForIP`.
pub fn ip_warnings(field: impl Display, text: &str) -> Vec<String> {
    let Some(canonical) = sloppy_ip(text).map(|address| address.to_string()) else { return Vec::new() };
    if !ip(text).is_empty() {
        vec![format!("{field}: non-standard IP address {text:?} is invalid: use {canonical:?}")]
    } else if canonical != text {
        vec![format!("{field}: IPv6 address {text:?} should be in RFC 5952 canonical format ({canonical:?})")]
    } else {
        Vec::new()
    }
}

/// Warnings about a range that is written unusually; none if it is no range. Follows `GetWarningsForCIDR`.
pub fn cidr_warnings(field: impl Display, text: &str) -> Vec<String> {
    let Some(range) = sloppy_cidr(text) else { return Vec::new() };
    let (canonical, mut warnings) = (range.trunc().to_string(), Vec::new());
    if range != range.trunc() {
        let single = IpNet::from(range.addr()).to_string();
        warnings.push(format!(
            "{field}: CIDR value {text:?} is ambiguous in this context (should be {canonical:?} or {single:?}?)"
        ));
    }
    if parse_cidr(text).is_none_or(|(address, _)| address != address.to_canonical()) {
        warnings.push(format!("{field}: non-standard CIDR value {text:?} is invalid: use {canonical:?}"));
    }
    if warnings.is_empty() && canonical != text {
        warnings
            .push(format!("{field}: IPv6 CIDR value {text:?} should be in RFC 5952 canonical format ({canonical:?})"));
    }
    warnings
}

/// Reads an address also if it has leading zeros, or is mapped. Follows `ParseIPSloppy`.
pub fn sloppy_ip(text: &str) -> Option<IpAddr> {
    without_leading_zeros(text).parse().ok().map(|address: IpAddr| address.to_canonical())
}

/// As [`sloppy_ip`], for a range. It keeps the bits beyond its prefix length.
pub fn sloppy_cidr(text: &str) -> Option<IpNet> {
    let (address, length) = parse_cidr(&without_leading_zeros(text))?;
    let length = u8::try_from(length).ok()?;
    match length.checked_sub(MAPPED_PREFIX_LENGTH) {
        Some(rest) if address != address.to_canonical() => IpNet::new(address.to_canonical(), rest).ok(),
        _ => IpNet::new(address, length).ok(),
    }
}

fn parse_cidr(text: &str) -> Option<(IpAddr, u32)> {
    let (address, length) = text.split_once('/')?;
    let address: IpAddr = address.parse().ok()?;
    let is_number = length.bytes().all(|digit| digit.is_ascii_digit()) && (length == "0" || !length.starts_with('0'));
    let length =
        length.parse().ok().filter(|length| is_number && *length <= if address.is_ipv4() { 32 } else { 128 })?;
    Some((address, length))
}

fn has_host_bits(address: IpAddr, length: u32) -> bool {
    match address {
        IpAddr::V4(v4) => v4.to_bits() & u32::MAX.checked_shr(length).unwrap_or(0) != 0,
        IpAddr::V6(v6) => v6.to_bits() & u128::MAX.checked_shr(length).unwrap_or(0) != 0,
    }
}

/// An IPv4 address or range whose numbers have lost their leading zeros.
fn without_leading_zeros(text: &str) -> String {
    let number = |part: &str| match part.trim_start_matches('0') {
        "" if !part.is_empty() => "0".to_owned(),
        rest => rest.to_owned(),
    };
    let (address, length) = text.split_once('/').map_or((text, None), |(address, length)| (address, Some(length)));
    let address = if address.contains(':') {
        address.to_owned()
    } else {
        address.split('.').map(number).collect::<Vec<_>>().join(".")
    };
    length.map_or_else(|| address.clone(), |length| format!("{address}/{}", number(length)))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Only stored objects have such values, so no request to a new server shows these warnings.
    #[test]
    fn warnings_name_the_standard_form() {
        assert_eq!(
            ip_warnings("f", "10.0.0.010"),
            [r#"f: non-standard IP address "10.0.0.010" is invalid: use "10.0.0.10""#]
        );
        assert_eq!(
            cidr_warnings("f", "::ffff:10.0.0.1/120"),
            [
                r#"f: CIDR value "::ffff:10.0.0.1/120" is ambiguous in this context (should be "10.0.0.0/24" or "10.0.0.1/32"?)"#,
                r#"f: non-standard CIDR value "::ffff:10.0.0.1/120" is invalid: use "10.0.0.0/24""#
            ]
        );
    }
}

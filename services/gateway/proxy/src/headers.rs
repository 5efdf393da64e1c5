//! Host names, hop-by-hop headers, cookies and client addresses.

use std::{borrow::Cow, net::IpAddr};

use http::{HeaderMap, HeaderName, HeaderValue, Version, header, request::Parts};
use ipnet::IpNet;

use crate::failure::Failure;

pub const FORWARDED_FOR: HeaderName = HeaderName::from_static("x-forwarded-for");
pub const FORWARDED_HOST: HeaderName = HeaderName::from_static("x-forwarded-host");
pub const FORWARDED_PORT: HeaderName = HeaderName::from_static("x-forwarded-port");
pub const FORWARDED_PROTO: HeaderName = HeaderName::from_static("x-forwarded-proto");
pub const REAL_IP: HeaderName = HeaderName::from_static("x-real-ip");

pub const INVALID_HOST: Failure = Failure::BadRequest("the Host header is missing, duplicated or invalid");

/// The request's only authority.
pub fn authority(request: &Parts) -> Result<HeaderValue, Failure> {
    let mut hosts = request.headers.get_all(header::HOST).iter();
    match (request.uri.authority().map(http::uri::Authority::as_str), hosts.next(), hosts.next()) {
        (None, Some(host), None) => Ok(host.clone()),
        (Some(target), Some(host), None) if target.as_bytes().eq_ignore_ascii_case(host.as_bytes()) => Ok(host.clone()),
        (Some(target), None, _) => HeaderValue::from_str(target).map_err(|_| INVALID_HOST),
        (None, None, _) if request.version == Version::HTTP_10 => Ok(HeaderValue::from_static("")),
        _ => Err(INVALID_HOST),
    }
}

/// The host of an authority in lower case, without port and trailing dot.
pub fn hostname(authority: &HeaderValue) -> Result<Cow<'_, str>, Failure> {
    let authority = authority.to_str().map_err(|_| INVALID_HOST)?;
    let host = authority.trim_end_matches(|c: char| c.is_ascii_digit()).strip_suffix(':').unwrap_or(authority);
    let host = host.strip_suffix('.').unwrap_or(host);
    let is_label = |label: &[u8]| {
        !label.is_empty() && label.iter().all(|byte| byte.is_ascii_alphanumeric() || matches!(byte, b'-' | b'_'))
    };
    let is_valid = match host.strip_prefix('[').and_then(|host| host.strip_suffix(']')) {
        Some(address) => address.parse::<std::net::Ipv6Addr>().is_ok(),
        None => authority.is_empty() || host.len() <= 253 && host.as_bytes().split(|&byte| byte == b'.').all(is_label),
    };
    if !is_valid {
        return Err(INVALID_HOST);
    }
    Ok(if host.bytes().any(|byte| byte.is_ascii_uppercase()) { host.to_ascii_lowercase().into() } else { host.into() })
}

/// The elements of all headers called `name`.
fn elements(headers: &HeaderMap, name: HeaderName, separator: u8) -> impl DoubleEndedIterator<Item = &[u8]> {
    let values = headers.get_all(name).into_iter();
    values.flat_map(move |value| value.as_bytes().split(move |&byte| byte == separator)).map(<[u8]>::trim_ascii)
}

pub fn has_token(headers: &HeaderMap, name: HeaderName, token: &str) -> bool {
    elements(headers, name, b',').any(|element| element.eq_ignore_ascii_case(token.as_bytes()))
}

/// Whether `Transfer-Encoding` is anything but a single `chunked`.
pub fn has_unknown_encoding(headers: &HeaderMap) -> bool {
    let mut codings = elements(headers, header::TRANSFER_ENCODING, b',');
    codings.next().is_some_and(|first| !first.eq_ignore_ascii_case(b"chunked")) || codings.next().is_some()
}

/// The requested protocol upgrade, unless it would carry further HTTP requests past the routes, as `h2c` does.
pub fn upgrade(headers: &HeaderMap) -> Option<HeaderValue> {
    let value = headers.get(header::UPGRADE)?;
    let protocol = value.to_str().ok()?.to_ascii_lowercase();
    let is_safe = ![",", "h2", "http/", "tls/"].iter().any(|part| protocol.contains(part));
    (is_safe && has_token(headers, header::CONNECTION, "upgrade")).then(|| value.clone())
}

pub fn set_upgrade(headers: &mut HeaderMap, protocol: HeaderValue) {
    headers.insert(header::UPGRADE, protocol);
    headers.insert(header::CONNECTION, HeaderValue::from_static("Upgrade"));
}

pub fn is_hop_by_hop(name: &HeaderName) -> bool {
    matches!(
        name.as_str(),
        "connection" | "keep-alive" | "proxy-connection" | "te" | "transfer-encoding" | "upgrade" | "http2-settings"
    )
}

pub fn remove_hop_by_hop(headers: &mut HeaderMap) {
    let listed = elements(headers, header::CONNECTION, b',').filter(|name| !name.eq_ignore_ascii_case(b"keep-alive"));
    let listed: Vec<_> = listed.filter_map(|name| HeaderName::from_bytes(name).ok()).collect();
    for name in listed {
        headers.remove(name);
    }
    remove_if(headers, is_hop_by_hop);
}

/// Removes what a client claims about its own connection. CGI-style servers read `_` as `-`, and `Proxy` as `HTTP_PROXY`.
pub fn remove_forwarded(headers: &mut HeaderMap) {
    remove_if(headers, |name| {
        let name = name.as_str();
        let name: Cow<'_, str> = if name.contains('_') { name.replace('_', "-").into() } else { name.into() };
        name.starts_with("x-forwarded-")
            || matches!(&*name, "forwarded" | "x-real-ip" | "x-client-ip" | "true-client-ip" | "x-scheme" | "proxy")
            || matches!(&*name, "x-original-forwarded-for" | "x-original-url" | "x-rewrite-url")
            || name.starts_with("ssl-client-")
    });
}

pub fn remove_if(headers: &mut HeaderMap, is_unwanted: impl Fn(&HeaderName) -> bool) {
    let unwanted: Vec<_> = headers.keys().filter(|name| is_unwanted(name)).cloned().collect();
    for name in unwanted {
        headers.remove(name);
    }
}

/// Copies the values. They are slices of a read buffer, all of which an HTTP/2 compression table would keep allocated.
pub fn detach(headers: &mut HeaderMap) {
    for value in headers.values_mut().filter(|value| !value.is_sensitive()) {
        if let Ok(copy) = HeaderValue::from_bytes(value.as_bytes()) {
            *value = copy;
        }
    }
}

/// The memory of the fields and their entries in the map.
pub fn size(headers: &HeaderMap) -> usize {
    headers.iter().map(|(name, value)| name.as_str().len() + value.len() + 100).sum()
}

pub fn contains(networks: &[IpNet], address: IpAddr) -> bool {
    networks.iter().any(|network| network.contains(&address))
}

/// Follows `X-Forwarded-For` backwards from `peer` to the first address that is not a trusted proxy.
pub fn client_address(headers: &HeaderMap, peer: IpAddr, trusted: &[IpNet]) -> Result<IpAddr, Failure> {
    let mut client = peer;
    for hop in elements(headers, FORWARDED_FOR, b',').rev() {
        if !contains(trusted, client) {
            break;
        }
        let hop = String::from_utf8_lossy(hop);
        let address = hop.parse().or_else(|_| hop.parse().map(|address: std::net::SocketAddr| address.ip()));
        client = address.map_err(|_| Failure::BadRequest("the X-Forwarded-For header is invalid"))?.to_canonical();
    }
    Ok(client)
}

pub fn address_value(address: IpAddr) -> HeaderValue {
    HeaderValue::try_from(address.to_string()).expect("an address is printable ASCII")
}

pub fn cookie<'a>(headers: &'a HeaderMap, name: &str) -> Option<&'a [u8]> {
    elements(headers, header::COOKIE, b';').find_map(|pair| pair.strip_prefix(name.as_bytes())?.strip_prefix(b"="))
}

/// HTTP/2 clients may send each cookie separately, which HTTP/1.1 does not allow.
pub fn join_cookies(headers: &mut HeaderMap) {
    let cookies: Vec<_> = headers.get_all(header::COOKIE).iter().map(HeaderValue::as_bytes).collect();
    if cookies.len() > 1
        && let Ok(joined) = HeaderValue::try_from(cookies.join(&b"; "[..]))
    {
        headers.insert(header::COOKIE, joined);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn host_names_are_canonical() {
        let host = |text| hostname(&HeaderValue::from_static(text)).map(Cow::into_owned);
        assert_eq!(host("Shop.Test.:8080").unwrap(), "shop.test");
        assert_eq!(host("[::1]:80").unwrap(), "[::1]");
        assert_eq!(host("192.0.2.1").unwrap(), "192.0.2.1");
        for invalid in ["a@b", "a:b", "a:1:2", ".a", "a..", "a/b", "*.a", "a b", ":80", "[a]"] {
            assert_eq!(host(invalid), Err(INVALID_HOST), "{invalid}");
        }
    }

    #[test]
    fn fuzz_header_values() {
        let (peer, trusted) = (IpAddr::from([10, 0, 0, 1]), ["10.0.0.0/8".parse().unwrap()]);
        fuzzing::fuzz(&["shop.test:80", "192.0.2.1, 10.0.0.2", "a=b; c=d"], &[",", ";", ":", "[", "]"], |input| {
            let Ok(value) = HeaderValue::from_bytes(input) else { return false };
            assert!(!hostname(&value).is_ok_and(|host| host.contains(['/', '@', ' '])));
            let names = [FORWARDED_FOR, header::COOKIE, header::COOKIE, header::CONNECTION, header::UPGRADE];
            let mut headers: HeaderMap = names.into_iter().map(|name| (name, value.clone())).collect();
            assert_eq!(client_address(&headers, peer, &[]), Ok(peer));
            let _ = (client_address(&headers, peer, &trusted), cookie(&headers, "c"), upgrade(&headers));
            join_cookies(&mut headers);
            remove_hop_by_hop(&mut headers);
            assert!(!headers.keys().any(is_hop_by_hop));
            true
        });
    }
}

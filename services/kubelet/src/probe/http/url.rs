//! The URLs of probes and their redirects, interpreted as by Go's `net/url`. Pure.

use std::fmt;

use percent_encoding::{AsciiSet, CONTROLS, percent_decode_str, percent_encode, utf8_percent_encode};
use process_runtime::tls::authority;

const ESCAPED_IN_QUERY: &AsciiSet = &CONTROLS.add(b' ');
const INVALID_IN_PATH: &AsciiSet =
    &ESCAPED_IN_QUERY.add(b'"').add(b'<').add(b'>').add(b'\\').add(b'^').add(b'`').add(b'{').add(b'|').add(b'}');
const ESCAPED_IN_PATH: &AsciiSet = &INVALID_IN_PATH.add(b'%').add(b'?').add(b'#');

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Url {
    pub is_https: bool,
    pub host: String,
    pub port: u16,
    /// Escaped, and with the query.
    pub path: String,
    /// False after a redirect to an absolute URL, which overrides the probe's `Host` header.
    pub keeps_host_header: bool,
}

/// An absolute or relative URL, without its fragment.
struct Reference<'a> {
    scheme: Option<&'a str>,
    authority: Option<&'a str>,
    path: String,
    /// Empty, or with its "?".
    query: String,
}

fn split_before(text: &str, separator: char) -> (&str, &str) {
    text.split_at(text.find(separator).unwrap_or(text.len()))
}

impl<'a> Reference<'a> {
    fn parse(text: &'a str) -> Option<Self> {
        let (rest, query) = split_before(split_before(text, '#').0, '?');
        let (scheme, rest) = match rest.split_once(':') {
            Some((scheme, rest)) if !scheme.contains('/') => (Some(scheme), rest),
            _ => (None, rest),
        };
        let (authority, path) = match rest.strip_prefix("//").map(|rest| split_before(rest, '/')) {
            Some((authority, path)) if !authority.is_empty() => (Some(authority), path),
            _ => (None, rest),
        };
        let is_escape = |after: &str| after.bytes().take(2).filter(u8::is_ascii_hexdigit).count() == 2;
        if !path.split('%').skip(1).all(is_escape) {
            return None;
        }
        let path = match utf8_percent_encode(path, INVALID_IN_PATH).to_string() {
            unchanged if unchanged == path => unchanged,
            _ => percent_encode(&percent_decode_str(path).collect::<Vec<u8>>(), ESCAPED_IN_PATH).to_string(),
        };
        Some(Self { scheme, authority, path, query: utf8_percent_encode(query, ESCAPED_IN_QUERY).to_string() })
    }
}

impl Url {
    /// A scheme or host in `path` is ignored, and a `path` that is not a valid URL is taken literally.
    pub fn new(is_https: bool, host: &str, port: u16, path: &str) -> Self {
        let path = match Reference::parse(path).filter(|url| url.scheme.is_none() || url.authority.is_some()) {
            Some(Reference { path, query, .. }) => path + &query,
            None => utf8_percent_encode(path, ESCAPED_IN_PATH).to_string(),
        };
        let path = if path.starts_with('/') { path } else { format!("/{path}") };
        Self { is_https, host: host.to_owned(), port, path, keeps_host_header: true }
    }

    /// The target of a redirect, or None if it is on another host. Errors do not quote the location.
    pub fn redirected(&self, location: &str) -> Result<Option<Self>, &'static str> {
        const INVALID: &str = "failed to parse Location header";
        let Reference { scheme, authority, path, query } = Reference::parse(location).ok_or(INVALID)?;
        let Some(authority) = authority else {
            let base = split_before(&self.path, '?').0;
            let path = match path.chars().next() {
                None if query.is_empty() => self.path.clone(),
                None => base.to_owned(),
                Some('/') => without_dots(&path),
                Some(_) => without_dots(&format!("{}/{path}", base.rsplit_once('/').unwrap_or_default().0)),
            };
            return Ok(scheme.is_none().then(|| Self { path: path + &query, ..self.clone() }));
        };
        let address = authority.rsplit('@').next().unwrap_or_default();
        let (host, port) = address.rsplit_once(':').filter(|_| !address.ends_with(']')).unwrap_or((address, ""));
        if host.trim_matches(['[', ']']) != self.host {
            return Ok(None);
        }
        let is_https = match scheme.map(str::to_ascii_lowercase).as_deref() {
            None => self.is_https,
            Some("https") => true,
            Some("http") => false,
            Some(_) => return Err("unsupported protocol scheme"),
        };
        let default_port = if is_https { 443 } else { 80 };
        Ok(Some(Self {
            is_https,
            host: self.host.clone(),
            port: if port.is_empty() { default_port } else { port.parse().map_err(|_| INVALID)? },
            path: without_dots(&path) + &query,
            keeps_host_header: self.keeps_host_header && scheme.is_none(),
        }))
    }
}

/// Resolves "." and ".." in an absolute path (RFC 3986, section 5.2.4).
fn without_dots(path: &str) -> String {
    let mut segments = Vec::new();
    for segment in path.split('/').skip(1) {
        match segment {
            "." => {}
            ".." => _ = segments.pop(),
            _ => segments.push(segment),
        }
    }
    segments.extend((path.ends_with("/.") || path.ends_with("/..")).then_some(""));
    format!("/{}", segments.join("/"))
}

impl fmt::Display for Url {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let scheme = if self.is_https { "https" } else { "http" };
        write!(f, "{scheme}://{}{}", authority(&self.host, self.port), self.path)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn probe_paths_are_escaped() {
        for (path, sent) in [
            ("", "/"),
            ("plain?a={1}#b", "/plain?a={1}"),
            ("/my app/é", "/my%20app/%C3%A9"),
            ("/a%2Fb/../c", "/a%2Fb/../c"),
            ("/100%?a", "/100%25%3Fa"),
            ("http://localhost:1/health", "/health"),
        ] {
            assert_eq!(Url::new(false, "pod", 80, path).path, sent);
        }
    }

    #[test]
    fn redirects_are_resolved_against_the_request() {
        let url = Url::new(false, "::1", 81, "/a/b?c=/d");
        for (location, target) in [
            ("/login?back=http://x/", Some("http://[::1]:81/login?back=http://x/")),
            ("?e", Some("http://[::1]:81/a/b?e")),
            ("../e f/.", Some("http://[::1]:81/e%20f/")),
            ("HTTPS://[::1]", Some("https://[::1]:443/")),
            ("//[::1]:82?e", Some("http://[::1]:82/?e")),
            ("http://[::1]@other/", None),
            ("mailto:a", None),
        ] {
            assert_eq!(url.redirected(location).unwrap().map(|url| url.to_string()).as_deref(), target);
        }
    }

    #[test]
    fn damaged_redirects_keep_the_host_and_a_valid_request_line() {
        let url = Url::new(false, "10.244.0.2", 80, "/a/b?c=/d");
        let locations = ["https://10.244.0.2:8443/x?y#z", "//10.244.0.2/", "../e"];
        fuzzing::fuzz(&locations, &["://", "@", "[", "]", "#", "é", "%0a", " ", "\r"], |bytes| {
            let Ok(Some(next)) = url.redirected(&String::from_utf8_lossy(bytes)) else { return false };
            assert!(next.host == url.host && next.path.bytes().all(|byte| byte.is_ascii_graphic()));
            true
        });
    }
}

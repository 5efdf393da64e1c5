//! URLs as Go reads them: an absolute URL or an absolute path, whose parts stay as they are written.

use std::sync::Arc;

use percent_encoding::{AsciiSet, CONTROLS, percent_decode_str, utf8_percent_encode};

use super::{Result, Row, optional::map_of, text};
use crate::{
    cost::Cost,
    meter::{Fault, Meter},
    value::Value,
};

pub(super) const TABLE: &[Row] = &[
    ("url", &["(string) url"], Cost::Reads(1.0), |args, _| {
        let text = text(&args[0])?;
        Url::parse(text)
            .map(|url| Value::Url(Arc::new(url)))
            .map_err(|why| format!("URL parse error during conversion from string: parse {:?}: {why}", &**text).into())
    }),
    ("isURL", &["(string) bool"], Cost::Unit, |args, _| Ok(Value::Bool(Url::parse(text(&args[0])?).is_ok()))),
    ("getScheme", &["url.() string"], Cost::Unit, |args, _| Ok(Value::text(&*url(&args[0])?.scheme))),
    ("getHost", &["url.() string"], Cost::Unit, |args, _| Ok(Value::text(&*url(&args[0])?.host))),
    ("getHostname", &["url.() string"], Cost::Unit, |args, _| {
        Ok(Value::text(split_host(&url(&args[0])?.host).0.trim_matches(['[', ']'])))
    }),
    ("getPort", &["url.() string"], Cost::Unit, |args, _| Ok(Value::text(split_host(&url(&args[0])?.host).1))),
    ("getEscapedPath", &["url.() string"], Cost::Unit, |args, _| Ok(Value::text(&*url(&args[0])?.path))),
    ("getQuery", &["url.() map<string, list<string>>"], Cost::Unit, query),
];

/// A URL in its parts.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Url {
    scheme: String,
    user: String,
    /// With its port.
    host: String,
    path: String,
    query: String,
    fragment: String,
    /// What follows the scheme, where that is no path.
    opaque: String,
}

impl Url {
    /// Reads a URL.
    ///
    /// # Errors
    /// Why it is none.
    pub fn parse(text: &str) -> std::result::Result<Self, &'static str> {
        if text.is_empty() {
            return Err("empty url");
        }
        if text.bytes().any(|byte| byte < b' ' || byte == 0x7f) {
            return Err("net/url: invalid control character in URL");
        }
        let (text, fragment) = text.split_once('#').unwrap_or((text, ""));
        let (scheme, rest) = scheme(text)?;
        if scheme.is_empty() && !rest.starts_with('/') {
            return Err("invalid URI for request");
        }
        let (rest, query) = rest.split_once('?').unwrap_or((rest, ""));
        if !rest.starts_with('/') && !rest.is_empty() {
            return Ok(Self {
                scheme: scheme.to_ascii_lowercase(),
                opaque: rest.to_owned(),
                query: query.to_owned(),
                fragment: fragment.to_owned(),
                ..Self::default()
            });
        }
        let (authority, path) = match rest.strip_prefix("//").filter(|_| !scheme.is_empty() || !rest.starts_with("///"))
        {
            Some(rest) => rest.split_at(rest.find('/').unwrap_or(rest.len())),
            None => ("", rest),
        };
        let (user, host) = authority.rsplit_once('@').unwrap_or(("", authority));
        check_host(host)?;
        check_escapes(path)?;
        Ok(Self {
            scheme: scheme.to_ascii_lowercase(),
            user: user.to_owned(),
            host: host.to_owned(),
            path: escaped(path),
            query: query.to_owned(),
            fragment: fragment.to_owned(),
            opaque: String::new(),
        })
    }
}

fn scheme(text: &str) -> std::result::Result<(&str, &str), &'static str> {
    let Some(end) = text.find(|c: char| !c.is_ascii_alphanumeric() && !"+-.".contains(c)) else {
        return Ok(("", text));
    };
    match (&text[..end], &text[end..]) {
        ("", rest) if rest.starts_with(':') => Err("missing protocol scheme"),
        (scheme, rest) if rest.starts_with(':') && scheme.starts_with(|first: char| first.is_ascii_alphabetic()) => {
            Ok((scheme, &rest[1..]))
        }
        (_, rest) if rest.starts_with(':') => Err("first path segment in URL cannot contain colon"),
        _ => Ok(("", text)),
    }
}

/// The name and the port of a host.
fn split_host(host: &str) -> (&str, &str) {
    match host.rsplit_once(':') {
        Some((name, port)) if !port.contains(']') => (name, port),
        _ => (host, ""),
    }
}

fn check_host(host: &str) -> std::result::Result<(), &'static str> {
    let (name, port) = split_host(host);
    if !port.bytes().all(|byte| byte.is_ascii_digit()) {
        return Err("invalid port after host");
    }
    if name.starts_with('[') != name.ends_with(']') {
        return Err("missing ']' in host");
    }
    if name.contains([' ', '<', '>', '"', '^', '`', '{', '}', '|', '\\']) {
        return Err("invalid character in host name");
    }
    Ok(())
}

fn check_escapes(path: &str) -> std::result::Result<(), &'static str> {
    let is_escape = |rest: &str| rest.len() >= 2 && rest.as_bytes()[..2].iter().all(u8::is_ascii_hexdigit);
    if path.split('%').skip(1).all(is_escape) { Ok(()) } else { Err("invalid URL escape") }
}

/// A path in which characters that URLs cannot have are escaped.
fn escaped(path: &str) -> String {
    const ESCAPED: &AsciiSet = &CONTROLS
        .add(b' ')
        .add(b'"')
        .add(b'#')
        .add(b'<')
        .add(b'>')
        .add(b'?')
        .add(b'^')
        .add(b'`')
        .add(b'{')
        .add(b'|')
        .add(b'}')
        .add(b'\\');
    utf8_percent_encode(path, ESCAPED).to_string()
}

/// Text without escapes; `None` if one is wrong.
fn unescaped(text: &str) -> Option<String> {
    check_escapes(text).ok()?;
    Some(percent_decode_str(&text.replace('+', " ")).decode_utf8_lossy().into_owned())
}

fn url<'v>(value: &'v Value<'_>) -> std::result::Result<&'v Url, Fault> {
    if let Value::Url(url) = value { Ok(url) } else { Err(Fault::NoOverload) }
}

fn query<'a>(args: &[Value<'a>], meter: &Meter) -> Result<'a> {
    let query = &url(&args[0])?.query;
    meter.work(query.len() as u64)?;
    let mut values: Vec<(String, Vec<Value<'a>>)> = Vec::new();
    for pair in query.split('&').filter(|pair| !pair.is_empty() && !pair.contains(';')) {
        let (key, value) = pair.split_once('=').unwrap_or((pair, ""));
        let (Some(key), Some(value)) = (unescaped(key), unescaped(value)) else { continue };
        match values.iter_mut().find(|(known, _)| *known == key) {
            Some((_, values)) => values.push(Value::text(value)),
            None => values.push((key, vec![Value::text(value)])),
        }
    }
    Ok(map_of(values.into_iter().map(|(key, values)| (key, Value::list(values)))))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn urls_are_absolute() {
        for (text, is_url) in [
            ("https://user:pw@example.com:80/a%20b?k=v#f", true),
            ("/absolute-path", true),
            ("https://[::1]:80/", true),
            ("mailto:a@b", true),
            ("relative", false),
            ("../up", false),
            (":foo", false),
            ("https://a:b:c/", false),
            ("https://a/%zz", false),
            ("https://a b/", false),
            ("", false),
        ] {
            assert_eq!(Url::parse(text).is_ok(), is_url, "{text}");
        }
    }
}

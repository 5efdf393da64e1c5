//! Header changes, rewrites and redirects.

use bytes::Bytes;
use gateway_table::{self as table, PathKind, PathRewrite, Redirect};
use http::{HeaderMap, HeaderName, HeaderValue, Response, header};

use super::{Invalid, cors::Cors, matcher::Path};
use crate::{
    failure::Failure,
    headers,
    limits::{HEAD_BYTES_MAX, HEADERS_MAX},
    path,
};

pub struct Filters {
    pub request_headers: HeaderChanges,
    pub response_headers: HeaderChanges,
    pub redirect: Option<Redirect>,
    pub rewrite_path: Option<PathRewrite>,
    pub mirrors: Vec<table::Mirror>,
    pub cors: Option<Cors>,
}

pub struct HeaderChanges {
    set: Vec<(HeaderName, HeaderValue)>,
    add: Vec<(HeaderName, HeaderValue)>,
    remove: Vec<HeaderName>,
}

/// The URL that the client requested.
pub struct Url<'a> {
    pub is_https: bool,
    pub host: &'a str,
    pub port: u16,
    pub path: &'a str,
    pub query: Option<&'a str>,
}

impl Filters {
    pub(super) fn new(source: table::Filters) -> Result<Self, Invalid> {
        let mut request_headers = HeaderChanges::new(&source.request_headers.unwrap_or_default())?;
        if !source.rewrite_host.is_empty() {
            request_headers.set.push((header::HOST, source.rewrite_host.parse()?));
        }
        Ok(Self {
            request_headers,
            response_headers: HeaderChanges::new(&source.response_headers.unwrap_or_default())?,
            redirect: source.redirect,
            rewrite_path: source.rewrite_path,
            mirrors: source.mirrors,
            cors: source.cors.as_ref().map(Cors::new).transpose()?,
        })
    }
}

impl HeaderChanges {
    fn new(source: &table::HeaderChanges) -> Result<Self, Invalid> {
        if source.set.len() + source.add.len() > HEADERS_MAX {
            return Err(format!("a filter cannot set more than {HEADERS_MAX} headers").into());
        }
        let parse = |header: &table::Header| -> Result<(HeaderName, HeaderValue), Invalid> {
            let name: HeaderName = header.name.parse()?;
            // Connections are shared between namespaces, so no route may influence framing.
            if headers::is_hop_by_hop(&name) || name == header::CONTENT_LENGTH {
                return Err(format!("a filter cannot set the header {name}").into());
            }
            Ok((name, header.value.parse()?))
        };
        Ok(Self {
            set: source.set.iter().map(parse).collect::<Result<_, _>>()?,
            add: source.add.iter().map(parse).collect::<Result<_, _>>()?,
            remove: source.remove.iter().map(|name| name.parse()).collect::<Result<_, _>>()?,
        })
    }

    pub fn apply(&self, headers: &mut HeaderMap) {
        for name in &self.remove {
            headers.remove(name);
        }
        for (name, value) in &self.set {
            headers.insert(name, value.clone());
        }
        for (name, value) in &self.add {
            headers.append(name, value.clone());
        }
    }
}

impl Url<'_> {
    /// The path and query after `rewrite`.
    pub fn target(&self, rewrite: Option<&PathRewrite>, matched: &Path) -> Result<String, Failure> {
        let mut target = match rewrite {
            Some(rewrite) => rewritten(self.path, rewrite, matched)?,
            None => self.path.to_owned(),
        };
        if let Some(query) = self.query {
            target.push(if target.contains('?') { '&' } else { '?' });
            target.push_str(query);
        }
        Ok(target)
    }

    pub fn redirect(&self, redirect: &Redirect, matched: &Path) -> Result<Response<Bytes>, Failure> {
        let location = if redirect.location.is_empty() {
            let own_scheme = if self.is_https { "https" } else { "http" };
            let scheme = if redirect.scheme.is_empty() { own_scheme } else { &redirect.scheme };
            let host = if redirect.hostname.is_empty() { self.host } else { &redirect.hostname };
            let port = if redirect.port == 0 && redirect.scheme.is_empty() { self.port.into() } else { redirect.port };
            let target = self.target(redirect.path.as_ref(), matched)?;
            match (scheme, port) {
                _ if host.is_empty() => return Err(headers::INVALID_HOST),
                (_, 0) | ("http", 80) | ("https", 443) => format!("{scheme}://{host}{target}"),
                _ => format!("{scheme}://{host}:{port}{target}"),
            }
        } else {
            redirect.location.clone()
        };
        let status = u16::try_from(redirect.status).ok().filter(|status| (300..400).contains(status)).unwrap_or(302);
        let response = Response::builder().status(status).header(header::LOCATION, location).body(Bytes::new());
        response.map_err(|_| Failure::Fixed(http::StatusCode::INTERNAL_SERVER_ERROR))
    }
}

fn rewritten(original: &str, rewrite: &PathRewrite, matched: &Path) -> Result<String, Failure> {
    let mut result = match (rewrite.kind(), matched) {
        (PathKind::Prefix | PathKind::StringPrefix, Path::Prefix(prefix)) => {
            [rewrite.value.trim_end_matches('/'), original.strip_prefix(prefix).unwrap_or_default()].concat()
        }
        (PathKind::Prefix | PathKind::StringPrefix, Path::StringPrefix(prefix)) => {
            [&rewrite.value, original.strip_prefix(prefix).unwrap_or_default()].concat()
        }
        (PathKind::Regex, Path::Regex(regex)) => expand(&rewrite.value, regex.captures(original.as_bytes()).as_ref())?,
        (PathKind::Regex, _) => expand(&rewrite.value, None)?,
        _ => rewrite.value.clone(),
    };
    if !result.starts_with('/') {
        result.insert(0, '/');
    }
    // Rewriting `/files(.*)` to `/public/$1` would turn `/files../secret` into a traversal.
    if path::can_traverse(result.split('?').next().unwrap_or_default()) { Err(path::INVALID) } else { Ok(result) }
}

/// Substitutes `$1` to `$9` as nginx does: `$1a` is group 1 followed by a letter.
fn expand(template: &str, groups: Option<&table::Groups<'_>>) -> Result<String, Failure> {
    let mut parts = template.split('$');
    let mut expanded = parts.next().unwrap_or_default().to_owned();
    for part in parts {
        if let Some(digit @ b'1'..=b'9') = part.bytes().next() {
            let group = groups.and_then(|groups| groups.get(usize::from(digit - b'0')));
            expanded.extend(group.map(|group| String::from_utf8_lossy(group)));
            expanded.push_str(&part[1..]);
        } else {
            expanded.extend(["$", part]);
        }
        if expanded.len() > HEAD_BYTES_MAX as usize {
            return Err(path::INVALID);
        }
    }
    Ok(expanded)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn rewrite(kind: PathKind, value: &str) -> PathRewrite {
        PathRewrite { kind: kind.into(), value: value.to_owned() }
    }

    #[test]
    fn prefix_replacement_keeps_one_slash() {
        for (path, value, expected) in
            [("/a/b", "/x/", "/x/b"), ("/a", "/x", "/x"), ("/a/", "/x", "/x/"), ("/a/b", "", "/b"), ("/a", "/", "/")]
        {
            assert_eq!(
                rewritten(path, &rewrite(PathKind::Prefix, value), &Path::Prefix("/a".into())).unwrap(),
                expected
            );
        }
    }

    #[test]
    fn groups_are_substituted_but_cannot_traverse() {
        let matched = Path::Regex(table::compile_regex("/files(.*)").unwrap().into());
        let rewrite = rewrite(PathKind::Regex, "/public/$1x$2");
        assert_eq!(rewritten("/filesa", &rewrite, &matched).unwrap(), "/public/ax");
        assert_eq!(rewritten("/files../secret", &rewrite, &matched), Err(path::INVALID));
    }

    #[test]
    fn fuzz_rewrite_templates() {
        let matched = Path::Regex(table::compile_regex("/(.)(.*)").unwrap().into());
        fuzzing::fuzz(&["/x/$2?y=$1"], &["$", "$1", "$9", "é", ".."], |input| {
            rewritten("/a/b", &rewrite(PathKind::Regex, &String::from_utf8_lossy(input)), &matched).is_ok()
        });
    }
}

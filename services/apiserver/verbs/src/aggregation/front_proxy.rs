//! The certificate by which aggregated API servers know that a request comes from this server, and believe what it says about
//! the caller.
//!
//! All API servers of a cluster share one authority for it, which the store has. Each issues a certificate to itself. The
//! authority is published in a ConfigMap, where aggregated API servers look for it.

use std::collections::BTreeMap;

use apiserver_request::{
    RequestContext,
    status_error::{Result, StatusError},
};
use axum::body::Body;
use http::{HeaderMap, HeaderName, HeaderValue};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};

use super::authority::{Authorities, CLIENT_NAME};

const USER: &str = "x-remote-user";
const UID: &str = "x-remote-uid";
const GROUP: &str = "x-remote-group";
const EXTRA: &str = "x-remote-extra-";
const IDENTITY: &str = "x-remote-";

pub(crate) fn published(client_ca_pem: Option<&str>, front_proxy: &Authorities) -> BTreeMap<String, String> {
    let names = |name: &str| format!("[{name:?}]");
    let entries = [
        ("requestheader-allowed-names", names(CLIENT_NAME)),
        ("requestheader-client-ca-file", front_proxy.trusted_pem()),
        ("requestheader-extra-headers-prefix", names("X-Remote-Extra-")),
        ("requestheader-group-headers", names("X-Remote-Group")),
        ("requestheader-uid-headers", names("X-Remote-Uid")),
        ("requestheader-username-headers", names("X-Remote-User")),
    ];
    let client_ca = client_ca_pem.map(|pem| ("client-ca-file", pem.to_owned()));
    entries.into_iter().chain(client_ca).map(|(key, value)| (key.to_owned(), value)).collect()
}

/// Tells an aggregated API server who the caller is. Headers of the caller that claim the same are dropped.
///
/// # Errors
/// 400 for a name that no header can hold.
pub fn set_identity(headers: &mut HeaderMap, context: &RequestContext) -> Result<()> {
    let claimed = headers.keys().filter(|name| name.as_str().starts_with(IDENTITY));
    for name in claimed.cloned().collect::<Vec<_>>() {
        headers.remove(name);
    }
    let mut add = |name: &str, value: &str| {
        let invalid = || StatusError::bad_request(format!("{value:?} cannot be forwarded in the header {name}"));
        let header = HeaderName::from_bytes(name.as_bytes()).map_err(|_| invalid())?;
        headers.append(header, HeaderValue::from_bytes(value.as_bytes()).map_err(|_| invalid())?);
        Ok::<_, StatusError>(())
    };
    add(USER, &context.user)?;
    if !context.uid.is_empty() {
        add(UID, &context.uid)?;
    }
    for group in &context.groups {
        add(GROUP, group)?;
    }
    for (key, values) in &context.extra {
        let name = format!("{EXTRA}{}", escaped(key));
        values.iter().try_for_each(|value| add(&name, value))?;
    }
    Ok(())
}

/// Escapes what a header's name cannot have: `a/b` is `a%2Fb`. Names of headers have no upper case.
fn escaped(key: &str) -> String {
    const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC
        .remove(b'!')
        .remove(b'#')
        .remove(b'$')
        .remove(b'&')
        .remove(b'\'')
        .remove(b'*')
        .remove(b'+')
        .remove(b'-')
        .remove(b'.')
        .remove(b'^')
        .remove(b'_')
        .remove(b'`')
        .remove(b'|')
        .remove(b'~');
    utf8_percent_encode(&key.to_ascii_lowercase(), ESCAPED).to_string()
}

/// A request of this server itself, which may read everything.
///
/// # Errors
/// If the path is invalid.
pub(crate) fn request(path: &str, accept: &str) -> Result<http::Request<Body>> {
    let user = RequestContext {
        user: "system:kube-aggregator".to_owned(),
        groups: vec!["system:masters".to_owned()],
        ..RequestContext::default()
    };
    let request = http::Request::get(path).header(http::header::ACCEPT, accept).body(Body::empty());
    let mut request = request.map_err(StatusError::internal)?;
    set_identity(request.headers_mut(), &user)?;
    Ok(request)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_caller_is_told_and_cannot_claim_to_be_another() {
        let claims = [
            ("x-remote-user", "admin"),
            ("x-remote-group", "system:masters"),
            ("x-remote-extra-a", "b"),
            ("accept", "*/*"),
        ];
        let mut headers: HeaderMap = claims
            .iter()
            .map(|(name, value)| (HeaderName::from_static(name), HeaderValue::from_static(value)))
            .collect();
        let extra = BTreeMap::from([("authentication.kubernetes.io/Pod".to_owned(), vec!["web".to_owned()])]);
        let groups = vec!["developers".to_owned(), "testers".to_owned()];
        let jane = RequestContext { user: "jane".to_owned(), uid: "7".to_owned(), groups, extra };
        set_identity(&mut headers, &jane).unwrap();
        let mut lines: Vec<String> =
            headers.iter().map(|(name, value)| format!("{name}: {}", value.to_str().unwrap())).collect();
        lines.sort();
        expect_test::expect![[r#"
            accept: */*
            x-remote-extra-authentication.kubernetes.io%2fpod: web
            x-remote-group: developers
            x-remote-group: testers
            x-remote-uid: 7
            x-remote-user: jane"#]]
        .assert_eq(&lines.join("\n"));
        let forged = RequestContext { user: "jane\r\nx-remote-group: system:masters".to_owned(), ..jane };
        assert_eq!(set_identity(&mut headers, &forged).unwrap_err().code(), 400);
    }
}

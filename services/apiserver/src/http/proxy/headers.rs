//! Headers of proxied requests and responses.

use std::net::IpAddr;

use http::{HeaderMap, HeaderName, HeaderValue, header};

/// Headers that concern one connection only (RFC 9110, section 7.6.1).
const HOP_BY_HOP: [&str; 9] = [
    "connection",
    "keep-alive",
    "proxy-authenticate",
    "proxy-authorization",
    "proxy-connection",
    "te",
    "trailer",
    "transfer-encoding",
    "upgrade",
];
/// Other sites may read a page through the API server only if the API server itself allows it.
const CORS: [&str; 4] = [
    "access-control-allow-credentials",
    "access-control-allow-headers",
    "access-control-allow-methods",
    "access-control-allow-origin",
];

/// Headers by which an answer would act on all of the API server's origin, which is also the console's.
const FOR_THE_ORIGIN: [&str; 5] =
    ["alt-svc", "clear-site-data", "nel", "service-worker-allowed", "strict-transport-security"];

/// True if the client asks for another protocol, such as WebSocket.
pub fn is_upgrade(headers: &HeaderMap) -> bool {
    let mut values = headers.get_all(header::CONNECTION).iter().filter_map(|value| value.to_str().ok());
    values.any(|value| value.to_ascii_lowercase().contains("upgrade"))
}

pub fn is_html(headers: &HeaderMap) -> bool {
    let content_type = headers.get(header::CONTENT_TYPE).and_then(|value| value.to_str().ok()).unwrap_or_default();
    content_type.split(';').next().is_some_and(|media_type| media_type.trim() == "text/html")
}

/// The headers that the backend gets. It must not see by what the client authenticated to the API server.
pub fn of_request(received: &HeaderMap, client: Option<IpAddr>, is_upgrade: bool) -> HeaderMap {
    let mut headers = received.clone();
    let wants_trailers = headers.get_all(header::TE).iter().any(|value| value.as_bytes().starts_with(b"trailers"));
    if !is_upgrade {
        remove_hop_by_hop(&mut headers);
    }
    if wants_trailers {
        headers.insert(header::TE, HeaderValue::from_static("trailers"));
    }
    headers.remove(header::AUTHORIZATION);
    let impersonating = headers.keys().filter(|name| name.as_str().starts_with("impersonate-"));
    for name in impersonating.cloned().collect::<Vec<_>>() {
        headers.remove(name);
    }
    join(&mut headers, "cookie", None, b"; ");
    join(&mut headers, "x-forwarded-for", client.map(|client| client.to_string()), b", ");
    headers
}

/// The headers that the client gets.
pub fn of_response(mut headers: HeaderMap) -> HeaderMap {
    let trailers = headers.remove(header::TRAILER);
    remove_hop_by_hop(&mut headers);
    for name in CORS.into_iter().chain(FOR_THE_ORIGIN) {
        headers.remove(name);
    }
    // The console gives its token to every page of its origin. A browser enforces each policy, so the backend's cannot undo this.
    headers.append(header::CONTENT_SECURITY_POLICY, HeaderValue::from_static("sandbox"));
    if let Some(trailers) = trailers {
        headers.insert(header::TRAILER, trailers);
    }
    headers
}

fn remove_hop_by_hop(headers: &mut HeaderMap) {
    let named = headers.get_all(header::CONNECTION).iter().filter_map(|value| value.to_str().ok());
    let named: Vec<HeaderName> =
        named.flat_map(|value| value.split(',')).filter_map(|name| name.trim().parse().ok()).collect();
    for name in named {
        headers.remove(name);
    }
    for name in HOP_BY_HOP {
        headers.remove(name);
    }
}

/// Makes one header of several with the same name, and adds a value. HTTP/2 clients may split their cookies.
fn join(headers: &mut HeaderMap, name: &'static str, added: Option<String>, separator: &[u8]) {
    let values = headers.get_all(name).iter().map(|value| value.as_bytes().to_vec());
    let values: Vec<Vec<u8>> = values.chain(added.map(String::into_bytes)).collect();
    if !values.is_empty()
        && let Ok(value) = HeaderValue::from_bytes(&values.join(separator))
    {
        headers.insert(name, value);
    }
}

#[cfg(test)]
mod tests {
    use expect_test::expect;

    use super::*;

    fn headers(lines: &[(&'static str, &'static str)]) -> HeaderMap {
        lines.iter().map(|(name, value)| (name.parse().unwrap(), HeaderValue::from_static(value))).collect()
    }

    fn text(headers: &HeaderMap) -> String {
        let mut lines: Vec<String> =
            headers.iter().map(|(name, value)| format!("{name}: {}\n", value.to_str().unwrap())).collect();
        lines.sort();
        lines.concat()
    }

    #[test]
    fn credentials_and_headers_of_the_connection_are_not_forwarded() {
        let received = headers(&[
            ("authorization", "Bearer secret"),
            ("impersonate-user", "jane"),
            ("connection", "close, X-Mine"),
            ("x-mine", "1"),
            ("te", "trailers"),
            ("transfer-encoding", "chunked"),
            ("x-forwarded-for", "192.0.2.1"),
            ("cookie", "a=1"),
            ("accept", "text/html"),
        ]);
        expect![[r#"
            accept: text/html
            cookie: a=1
            te: trailers
            x-forwarded-for: 192.0.2.1, 10.0.0.1
        "#]]
        .assert_eq(&text(&of_request(&received, Some([10, 0, 0, 1].into()), false)));
        let upgrade = headers(&[("connection", "Upgrade"), ("upgrade", "websocket"), ("authorization", "Basic x")]);
        assert!(is_upgrade(&upgrade) && !is_upgrade(&received));
        assert_eq!(text(&of_request(&upgrade, None, true)), "connection: Upgrade\nupgrade: websocket\n");
    }

    #[test]
    fn a_pod_cannot_open_the_api_server_to_other_sites() {
        let answered = headers(&[
            ("access-control-allow-origin", "*"),
            ("keep-alive", "timeout=5"),
            ("trailer", "x-sum"),
            ("content-type", "text/html; charset=utf-8"),
        ]);
        assert!(is_html(&answered));
        assert_eq!(
            text(&of_response(answered)),
            "content-security-policy: sandbox\ncontent-type: text/html; charset=utf-8\ntrailer: x-sum\n"
        );
    }

    #[test]
    fn a_page_of_a_pod_cannot_act_in_the_origin_of_the_console() {
        let answered = headers(&[
            ("content-security-policy", "sandbox allow-scripts allow-same-origin"),
            ("connection", "content-security-policy"),
            ("service-worker-allowed", "/"),
            ("clear-site-data", "\"*\""),
        ]);
        assert_eq!(text(&of_response(answered)), "content-security-policy: sandbox\n");
        let own = of_response(headers(&[("content-security-policy", "default-src 'self'")]));
        assert_eq!(text(&own), "content-security-policy: default-src 'self'\ncontent-security-policy: sandbox\n");
    }
}

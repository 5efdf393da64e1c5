//! Selects the protocol of a connection by the headers of the request that upgrades it.

use apiserver_request::status_error::{Result, StatusError};
use axum::{
    body::Body,
    extract::{FromRequestParts, ws::WebSocketUpgrade},
    response::Response,
};
use http::{
    HeaderMap, HeaderValue, StatusCode,
    header::{self, AsHeaderName},
    request::Parts,
};
use hyper::upgrade::{OnUpgrade, Upgraded};
use hyper_util::rt::TokioIo;
use tokio_util::task::TaskTracker;
use tracing::Instrument;

use super::super::text;

const SPDY: &str = "SPDY/3.1";
/// The header by which client and server agree on what they say over SPDY.
const SPDY_PROTOCOL: &str = "x-stream-protocol-version";
/// Browsers cannot set headers, and send their token as a subprotocol. It is never selected.
const TOKEN_PREFIX: &str = "base64url.bearer.authorization.k8s.io.";

/// Largest message of a client, which is received whole. Some send a file for `tar` as one message.
const MESSAGE_BYTES_MAX: usize = 16 << 20;
/// What may wait to be sent: the largest event of a watch, and the answers to the pings of a client that does not read.
const UNSENT_BYTES_MAX: usize = 32 << 20;

/// A connection that changes its protocol after the response.
pub enum Upgrade {
    /// With the selected subprotocol; "" if the client named none.
    WebSocket(WebSocketUpgrade, &'static str),
    Spdy(OnUpgrade, &'static str),
}

impl Upgrade {
    /// Selects the client's first protocol that is served.
    ///
    /// # Errors
    /// 400 unless the request is an upgrade to a WebSocket or SPDY/3.1; 400 or 403 if none of its protocols is served.
    pub async fn of(parts: &mut Parts, websocket: &[&'static str], spdy: &[&'static str]) -> Result<Self> {
        if is_websocket(&parts.headers) {
            return self::websocket(parts, websocket).await.map(|(upgrade, name)| Self::WebSocket(upgrade, name));
        }
        let upgrade = text(&parts.headers, header::UPGRADE).unwrap_or_default();
        if !is_upgrade(&parts.headers) || !upgrade.to_ascii_uppercase().contains(SPDY) {
            return Err(StatusError::bad_request(
                "Upgrade request required: this path requires a WebSocket or SPDY/3.1 connection",
            ));
        }
        let requested: Vec<&str> = listed(&parts.headers, SPDY_PROTOCOL).collect();
        // Clients of Kubernetes 1.0 name none; they speak the oldest.
        let name = if requested.is_empty() { spdy.last().copied() } else { first_served(&requested, spdy) };
        let name = name.ok_or_else(|| {
            let message = format!(
                "unable to upgrade: unable to negotiate protocol: client supports [{}], server accepts [{}]",
                requested.join(" "),
                spdy.join(" ")
            );
            StatusError::new(403, "Forbidden", message)
        })?;
        let connection = parts.extensions.remove::<OnUpgrade>();
        connection.map(|connection| Self::Spdy(connection, name)).ok_or_else(|| {
            StatusError::bad_request("this connection cannot be upgraded to SPDY/3.1: send the request over HTTP/1.1")
        })
    }
}

/// Upgrades to a WebSocket, and selects its subprotocol.
///
/// # Errors
/// 400 for an invalid upgrade, or if no requested subprotocol is served.
pub async fn websocket(parts: &mut Parts, served: &[&'static str]) -> Result<(WebSocketUpgrade, &'static str)> {
    let requested: Vec<&str> = listed(&parts.headers, header::SEC_WEBSOCKET_PROTOCOL)
        .filter(|protocol| !protocol.starts_with(TOKEN_PREFIX))
        .collect();
    let name = if requested.is_empty() { Some("") } else { first_served(&requested, served) };
    let name = name.ok_or_else(|| {
        let message =
            format!("WebSocket protocols {} are not supported: use one of {}", requested.join(", "), served.join(", "));
        StatusError::bad_request(message)
    })?;
    let mut upgrade = WebSocketUpgrade::from_request_parts(parts, &())
        .await
        .map_err(|rejection| StatusError::bad_request(format!("cannot upgrade to a WebSocket: {rejection}")))?
        .max_message_size(MESSAGE_BYTES_MAX)
        .max_write_buffer_size(UNSENT_BYTES_MAX);
    if !name.is_empty() {
        upgrade.set_selected_protocol(HeaderValue::from_static(name));
    }
    Ok((upgrade, name))
}

/// Changes the connection's protocol to SPDY/3.1, and runs a session on it. The server waits for its end when it stops.
pub fn to_spdy<F: Future<Output = ()> + Send>(
    upgraded: OnUpgrade,
    protocol: &'static str,
    sessions: &TaskTracker,
    session: impl FnOnce(TokioIo<Upgraded>) -> F + Send + 'static,
) -> Response {
    sessions.spawn(
        async move {
            if let Ok(connection) = upgraded.await {
                session(TokioIo::new(connection)).await;
            }
        }
        .in_current_span(),
    );
    spdy_response(protocol)
}

fn spdy_response(protocol: &'static str) -> Response {
    let mut response = Response::new(Body::empty());
    *response.status_mut() = StatusCode::SWITCHING_PROTOCOLS;
    let headers = response.headers_mut();
    headers.insert(header::CONNECTION, HeaderValue::from_static("Upgrade"));
    headers.insert(header::UPGRADE, HeaderValue::from_static(SPDY));
    headers.insert(SPDY_PROTOCOL, HeaderValue::from_static(protocol));
    response
}

pub fn is_websocket(headers: &HeaderMap) -> bool {
    is_upgrade(headers) && text(headers, header::UPGRADE).is_some_and(|name| name.eq_ignore_ascii_case("websocket"))
}

fn is_upgrade(headers: &HeaderMap) -> bool {
    listed(headers, header::CONNECTION).any(|option| option.eq_ignore_ascii_case("upgrade"))
}

/// The values of a header that is a list, in order.
fn listed<'a, N: AsHeaderName>(headers: &'a HeaderMap, name: N) -> impl Iterator<Item = &'a str> + use<'a, N> {
    let lines = headers.get_all(name).into_iter().filter_map(|line| line.to_str().ok());
    lines.flat_map(|line| line.split(',')).map(str::trim).filter(|value| !value.is_empty())
}

fn first_served(requested: &[&str], served: &[&'static str]) -> Option<&'static str> {
    requested.iter().find_map(|name| served.iter().find(|served| *served == name)).copied()
}

#[cfg(test)]
mod tests {
    use expect_test::expect;

    use super::*;

    async fn selected(headers: &[(&'static str, &'static str)]) -> String {
        let mut request = http::Request::get("/");
        for (name, value) in headers {
            request = request.header(*name, *value);
        }
        let (mut parts, ()) = request.body(()).unwrap().into_parts();
        let websocket = ["v5.channel.k8s.io", "channel.k8s.io"];
        match Upgrade::of(&mut parts, &websocket, &["v4.channel.k8s.io", "channel.k8s.io"]).await {
            Ok(Upgrade::WebSocket(_, name)) => format!("WebSocket {name}"),
            Ok(Upgrade::Spdy(_, name)) => format!("SPDY {name}"),
            Err(error) => format!("{} {}", error.code(), error.message()),
        }
    }

    #[tokio::test]
    async fn an_error_names_the_supported_protocols() {
        let websocket = [("connection", "Upgrade"), ("upgrade", "websocket")];
        let spdy = [("connection", "upgrade"), ("upgrade", "SPDY/3.1")];
        let protocol = |name, value| [(name, value)];
        let texts = [
            selected(&[]).await,
            selected(&[("upgrade", "websocket")]).await,
            selected(&[&websocket[..], &protocol("sec-websocket-protocol", "soap, wamp")].concat()).await,
            selected(&[&spdy[..], &protocol("x-stream-protocol-version", "v9.channel.k8s.io")].concat()).await,
            // Both are right, but a request of this test has no connection.
            selected(&[&websocket[..], &protocol("sec-websocket-protocol", "soap,channel.k8s.io")].concat()).await,
            selected(&[&spdy[..], &protocol("x-stream-protocol-version", "channel.k8s.io")].concat()).await,
        ];
        expect![[r#"
            400 Upgrade request required: this path requires a WebSocket or SPDY/3.1 connection
            400 Upgrade request required: this path requires a WebSocket or SPDY/3.1 connection
            400 WebSocket protocols soap, wamp are not supported: use one of v5.channel.k8s.io, channel.k8s.io
            403 unable to upgrade: unable to negotiate protocol: client supports [v9.channel.k8s.io], server accepts [v4.channel.k8s.io channel.k8s.io]
            400 cannot upgrade to a WebSocket: `Sec-WebSocket-Key` header missing
            400 this connection cannot be upgraded to SPDY/3.1: send the request over HTTP/1.1"#]]
        .assert_eq(&texts.join("\n"));
    }

    #[test]
    fn the_client_s_first_protocol_is_selected() {
        let mut headers = HeaderMap::new();
        headers.append("sec-websocket-protocol", HeaderValue::from_static("v9.channel.k8s.io, channel.k8s.io"));
        headers.append("sec-websocket-protocol", HeaderValue::from_static("v4.channel.k8s.io"));
        let requested: Vec<&str> = listed(&headers, header::SEC_WEBSOCKET_PROTOCOL).collect();
        assert_eq!(first_served(&requested, &["v4.channel.k8s.io", "channel.k8s.io"]), Some("channel.k8s.io"));
        assert_eq!(first_served(&requested, &["v5.channel.k8s.io"]), None);
    }
}

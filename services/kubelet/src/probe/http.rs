//! HTTP probe: a GET that succeeds with a status from 200 to 399.
//!
//! Redirects are followed if they stay on the same host. Certificates are not verified, as in Kubernetes: pods make their own.
//!
//! Messages become Events, and a probe can name any host that the node reaches. So they have nothing of an answer but its
//! status code, unless the pod itself has given it.

use bytes::Bytes;
use http::{StatusCode, Uri, header::LOCATION};
use http_body_util::{BodyExt, Empty};
use hyper::body::Incoming;
use hyper_util::rt::TokioIo;
use process_runtime::tls::{authority, connect_unverified};
use proto::k8s::core::v1::{HttpGetAction, HttpHeader};
use tokio::io::{AsyncRead, AsyncWrite};

use super::ProbeError;

const REDIRECTS_MAX: usize = 10;
/// What an Event shows of an answer.
const BODY_BYTES_MAX: usize = 256;

/// Who answers a probe.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Server {
    /// The pod, at an address that it has for itself.
    Pod,
    /// The node, or a host that the probe names.
    Other,
}

#[derive(Clone, Debug, PartialEq, Eq)]
struct Url {
    is_https: bool,
    host: String,
    port: u16,
    path: String,
}

impl std::fmt::Display for Url {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let scheme = if self.is_https { "https" } else { "http" };
        write!(f, "{scheme}://{}{}", authority(&self.host, self.port), self.path)
    }
}

impl Url {
    /// The target of a redirect. None if it is on another host or not HTTP.
    fn redirected(&self, location: &str) -> Option<Self> {
        let location = location.split('#').next().unwrap_or_default();
        let absolute = match location {
            path if path.starts_with("//") => format!("{}:{path}", if self.is_https { "https" } else { "http" }),
            url if url.contains("://") => url.to_owned(),
            path if path.starts_with('/') => return Some(Self { path: path.to_owned(), ..self.clone() }),
            relative => {
                let path = self.path.split('?').next().unwrap_or_default();
                let folder = path.rfind('/').map_or("/", |slash| &path[..=slash]);
                return Some(Self { path: format!("{folder}{relative}"), ..self.clone() });
            }
        };
        let url: Uri = absolute.parse().ok()?;
        let (is_https, port) = match url.scheme_str() {
            Some("https") => (true, 443),
            Some("http") => (false, 80),
            _ => return None,
        };
        let path = url.path_and_query().map_or("/", |path| path.as_str()).to_owned();
        // In a URL an IPv6 address is in brackets.
        let is_same_host = url.host().is_some_and(|host| host.trim_matches(['[', ']']) == self.host);
        is_same_host.then(|| Self { is_https, host: self.host.clone(), port: url.port_u16().unwrap_or(port), path })
    }
}

enum Response {
    Good,
    Redirect(Url),
    /// A redirect that is not followed.
    Warning(String),
}

/// Returns a warning; empty if there is none. Follows `DoHTTPProbe`.
///
/// # Errors
/// The connection failed, the status is not 200-399, or there were too many redirects.
pub async fn get(action: &HttpGetAction, host: &str, port: u16, server: Server) -> Result<String, ProbeError> {
    let path = if action.path.starts_with('/') { action.path.clone() } else { format!("/{}", action.path) };
    let first = Url { is_https: action.scheme == "HTTPS", host: host.to_owned(), port, path };
    let mut url = first.clone();
    for _ in 0..=REDIRECTS_MAX {
        let response = send_request(&url, &action.http_headers, server).await;
        match response.map_err(|error| format!("Get \"{first}\": {error}"))?? {
            Response::Good => return Ok(String::new()),
            Response::Redirect(next) => url = next,
            Response::Warning(warning) => return Ok(warning),
        }
    }
    Err(format!("Get \"{first}\": stopped after {REDIRECTS_MAX} redirects").into())
}

async fn redirect_warning(mut body: Incoming, server: Server) -> String {
    if server == Server::Other {
        return "Probe terminated redirects".to_owned();
    }
    let mut shown = Vec::new();
    while shown.len() < BODY_BYTES_MAX
        && let Some(Ok(frame)) = body.frame().await
    {
        shown.extend_from_slice(&frame.into_data().unwrap_or_default());
    }
    shown.truncate(BODY_BYTES_MAX);
    format!("Probe terminated redirects, Response body: {}", String::from_utf8_lossy(&shown))
}

trait Stream: AsyncRead + AsyncWrite + Send + Unpin {}
impl<S: AsyncRead + AsyncWrite + Send + Unpin> Stream for S {}

type BoxError = Box<dyn std::error::Error + Send + Sync>;

/// Sends one request. The outer error is the connection's, the inner one a bad status.
async fn send_request(
    url: &Url,
    headers: &[HttpHeader],
    server: Server,
) -> Result<Result<Response, ProbeError>, BoxError> {
    let stream = super::dial(&url.host, url.port).await?;
    let stream: Box<dyn Stream> =
        if url.is_https { Box::new(connect_unverified(&url.host, stream).await?) } else { Box::new(stream) };
    let (mut sender, connection) = hyper::client::conn::http1::handshake(TokioIo::new(stream)).await?;
    let mut request = http::Request::get(&url.path);
    for header in headers {
        request = request.header(&header.name, &header.value);
    }
    if !headers.iter().any(|header| header.name.eq_ignore_ascii_case("host")) {
        request = request.header("Host", authority(&url.host, url.port));
    }
    if !headers.iter().any(|header| header.name.eq_ignore_ascii_case("user-agent")) {
        request = request.header("User-Agent", "kube-probe/1.36");
    }
    let request = request.header("Connection", "close").body(Empty::<Bytes>::new())?;
    let answer = async {
        let response = sender.send_request(request).await?;
        let status = response.status();
        let location = response.headers().get(LOCATION).and_then(|location| location.to_str().ok()).map(str::to_owned);
        let is_redirect = [
            StatusCode::MOVED_PERMANENTLY,
            StatusCode::FOUND,
            StatusCode::SEE_OTHER,
            StatusCode::TEMPORARY_REDIRECT,
            StatusCode::PERMANENT_REDIRECT,
        ]
        .contains(&status);
        if let Some(next) = location.filter(|_| is_redirect).and_then(|location| url.redirected(&location)) {
            return Ok(Ok(Response::Redirect(next)));
        }
        if status.is_redirection() {
            return Ok(Ok(Response::Warning(redirect_warning(response.into_body(), server).await)));
        }
        if status.is_success() {
            return Ok(Ok(Response::Good));
        }
        Ok(Err(ProbeError::HttpStatus(status.as_u16())))
    };
    tokio::pin!(answer);
    tokio::pin!(connection);
    tokio::select! {
        answer = &mut answer => answer,
        // The rest of the response may arrive with the end of the connection.
        _ = &mut connection => answer.await,
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use futures::StreamExt;
    use process_runtime::{
        grpc::accept,
        shutdown::Shutdown,
        tls::{Ca, ClientAuth, Subject, server_config},
    };
    use tokio::io::{AsyncReadExt, AsyncWriteExt};

    use super::*;

    /// Serves these responses by path, and an endless body for other paths.
    async fn serve(answers: &'static [(&str, &str)]) -> u16 {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let port = listener.local_addr().unwrap().port();
        tokio::spawn(async move {
            while let Ok((mut stream, _)) = listener.accept().await {
                let mut request = vec![0; 4096];
                let size = stream.read(&mut request).await.unwrap();
                let request = String::from_utf8_lossy(&request[..size]).into_owned();
                let path = request.split(' ').nth(1).unwrap_or_default();
                match answers.iter().find(|(known, _)| *known == path) {
                    Some((_, answer)) => _ = stream.write_all(format!("HTTP/1.1 {answer}\r\n\r\n").as_bytes()).await,
                    None => {
                        let _ = stream.write_all(b"HTTP/1.1 500 No\r\n\r\n").await;
                        while stream.write_all(&[b'x'; 4096]).await.is_ok() {}
                    }
                }
            }
        });
        port
    }

    /// A redirect to a failing page counted as success.
    #[tokio::test]
    async fn redirects_are_followed_on_the_same_host_only() {
        let port = serve(&[
            ("/moved", "301 Moved\r\nLocation: /moved/"),
            ("/moved/", "302 Found\r\nLocation: well"),
            ("/moved/well", "200 OK"),
            ("/sick", "307 Moved\r\nLocation: /broken"),
            ("/round", "308 Moved\r\nLocation: /round"),
            ("/away", "302 Found\r\nLocation: http://elsewhere.example/login\r\nContent-Length: 5\r\n\r\nFound"),
        ])
        .await;
        let get = async |path: &str| {
            let action = HttpGetAction { path: path.into(), ..Default::default() };
            super::get(&action, "127.0.0.1", port, Server::Pod).await
        };
        assert_eq!(get("/moved").await, Ok(String::new()));
        assert!(get("/round").await.unwrap_err().to_string().contains("stopped after 10 redirects"));
        assert_eq!(get("away").await.unwrap(), "Probe terminated redirects, Response body: Found");
        assert_eq!(get("/sick").await.unwrap_err().to_string(), "HTTP probe failed with statuscode: 500");
        assert_eq!(get("/sick").await, Err(ProbeError::HttpStatus(500)));
    }

    /// With `httpGet.host`, a user read in Events what only the node could reach.
    #[tokio::test]
    async fn messages_have_neither_body_nor_location() {
        let port = serve(&[
            ("/missing", "404 secret\r\nContent-Length: 6\r\n\r\nsecret"),
            ("/away", "302 Found\r\nLocation: http://elsewhere.example/secret\r\n\r\nsecret"),
            ("/round", "302 Found\r\nLocation: /secret"),
            ("/secret", "302 Found\r\nLocation: /secret"),
        ])
        .await;
        for path in ["/missing", "/away", "/round"] {
            let action = HttpGetAction { path: path.into(), ..Default::default() };
            let message =
                get(&action, "127.0.0.1", port, Server::Other).await.unwrap_or_else(|error| error.to_string());
            assert!(!message.is_empty() && !message.contains("secret"), "{message}");
        }
    }

    #[tokio::test]
    async fn any_certificate_will_do() {
        let ca = Ca::create("unknown").unwrap();
        let identity = ca.issue(&Subject::server("pod", ["elsewhere.example"]), Duration::from_secs(3600)).unwrap();
        let config = server_config(&identity, ca.cert_pem(), ClientAuth::Optional, &["http/1.1"]).unwrap();
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let port = listener.local_addr().unwrap().port();
        let shutdown = Shutdown::new();
        let mut connections = Box::pin(accept(listener, config, shutdown.clone()));
        tokio::spawn(async move {
            let mut connection = connections.next().await.unwrap().unwrap();
            let _ = connection.read(&mut [0; 4096]).await.unwrap();
            connection.write_all(b"HTTP/1.1 200 OK\r\nContent-Length: 0\r\n\r\n").await.unwrap();
        });
        let action = HttpGetAction { path: "/".into(), scheme: "HTTPS".into(), ..Default::default() };
        assert_eq!(get(&action, "127.0.0.1", port, Server::Pod).await, Ok(String::new()));
        shutdown.trigger();
    }

    #[test]
    fn no_damaged_redirect_leads_to_another_host() {
        let url = Url { is_https: false, host: "10.244.0.2".into(), port: 80, path: "/a/b?c=/d".into() };
        let locations = ["https://10.244.0.2:8443/x?y#z", "//10.244.0.2/", "../e"];
        fuzzing::fuzz(&locations, &["://", "@", "[", "]", "#", "é"], |bytes| {
            url.redirected(&String::from_utf8_lossy(bytes)).inspect(|next| assert_eq!(next.host, url.host)).is_some()
        });
    }
}

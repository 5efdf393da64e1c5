//! HTTP probe: a GET that succeeds with a status from 200 to 399.
//!
//! Redirects are followed if they stay on the same host. Certificates are not verified, as in Kubernetes: pods make their own.
//!
//! Messages become Events, and a probe can name any host that the node reaches. So they have nothing of an answer but its
//! status code, unless the pod itself has given it.

mod http1;
mod url;

use bytes::Bytes;
use http::{HeaderMap, HeaderName, HeaderValue, header};
use http_body_util::{BodyExt, Empty};
use hyper_util::rt::{TokioExecutor, TokioIo};
use kubelet_host::tasks;
use process_runtime::tls::{authority, connect_unverified};
use proto::k8s::core::v1::{HttpGetAction, HttpHeader};
use tokio::io::{AsyncRead, AsyncWrite};

use self::url::Url;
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

enum Response {
    Good,
    Redirect(Url),
    /// A redirect that is not followed, with the start of its body.
    Warning(Vec<u8>),
    Bad(u16),
}

type BoxError = Box<dyn std::error::Error + Send + Sync>;

/// Returns a warning; empty if there is none. Follows `DoHTTPProbe`.
///
/// # Errors
/// The connection failed, the status is not 200-399, or there were too many redirects.
pub async fn get(action: &HttpGetAction, host: &str, port: u16, server: Server) -> Result<String, ProbeError> {
    let first = Url::new(action.scheme == "HTTPS", host, port, &action.path);
    let mut url = first.clone();
    for _ in 0..REDIRECTS_MAX {
        let response = send_request(&url, &action.http_headers, server).await;
        match response.map_err(|error| format!("Get \"{first}\": {error}"))? {
            Response::Good => return Ok(String::new()),
            Response::Redirect(next) => url = next,
            Response::Warning(_) if server == Server::Other => return Ok("Probe terminated redirects".to_owned()),
            Response::Warning(body) => {
                return Ok(format!("Probe terminated redirects, Response body: {}", String::from_utf8_lossy(&body)));
            }
            Response::Bad(status) => return Err(ProbeError::HttpStatus(status)),
        }
    }
    Err(format!("Get \"{first}\": stopped after {REDIRECTS_MAX} redirects").into())
}

/// The probe's headers and Kubernetes' defaults. An empty `User-Agent` or `Accept` removes that header. Pure.
fn request_headers(url: &Url, custom: &[HttpHeader]) -> Result<HeaderMap, BoxError> {
    let host = custom.iter().find(|header| header.name.eq_ignore_ascii_case("host"));
    let host = host.map(|header| header.value.clone()).filter(|host| url.keeps_host_header && !host.is_empty());
    let mut headers = HeaderMap::new();
    headers.insert(header::HOST, host.unwrap_or_else(|| authority(&url.host, url.port)).parse()?);
    for field in custom {
        let name: HeaderName = field.name.parse()?;
        if !matches!(name.as_str(), "host" | "content-length" | "transfer-encoding" | "trailer") {
            headers.try_append(name, field.value.trim_matches([' ', '\t']).parse()?)?;
        }
    }
    for (name, default) in [("user-agent", "kube-probe/1.36"), ("accept", "*/*")] {
        match headers.get(name).map(HeaderValue::is_empty) {
            None => _ = headers.try_insert(name, HeaderValue::from_static(default))?,
            Some(true) => _ = headers.remove(name),
            Some(false) => {}
        }
    }
    Ok(headers)
}

/// Decides by the head of a response. Pure.
fn classify(url: &Url, status: u16, location: Option<&str>) -> Result<Response, BoxError> {
    Ok(match (status, location) {
        (200..300, _) => Response::Good,
        (301..=303 | 307 | 308, Some(location)) if !location.is_empty() => {
            url.redirected(location)?.map_or(Response::Warning(Vec::new()), Response::Redirect)
        }
        (300..400, _) => Response::Warning(Vec::new()),
        _ => Response::Bad(status),
    })
}

trait Stream: AsyncRead + AsyncWrite + Send + Unpin + 'static {}
impl<S: AsyncRead + AsyncWrite + Send + Unpin + 'static> Stream for S {}

async fn send_request(url: &Url, headers: &[HttpHeader], server: Server) -> Result<Response, BoxError> {
    let headers = request_headers(url, headers)?;
    let stream = super::dial(&url.host, url.port).await?;
    if !url.is_https {
        return send_http1(stream, url, headers, server).await;
    }
    // Boxed, so that the state of TLS does not enlarge the task of every probe.
    let stream = Box::new(Box::pin(connect_unverified(&url.host, stream, &["h2", "http/1.1"])).await?);
    match stream.get_ref().1.alpn_protocol() {
        Some(b"h2") => Box::pin(send_http2(stream, url, headers, server)).await,
        _ => send_http1(stream, url, headers, server).await,
    }
}

async fn send_http1(stream: impl Stream, url: &Url, headers: HeaderMap, server: Server) -> Result<Response, BoxError> {
    let (head, input) = http1::send(stream, http1::request(&url.path, &headers)).await?;
    let mut response = classify(url, head.status, head.location.as_deref())?;
    if let (Response::Warning(body), Server::Pod) = (&mut response, server) {
        *body = http1::body_start(&head, input, BODY_BYTES_MAX as u64).await.unwrap_or_default();
    } else {
        tasks::spawn(http1::discard_body(head, input));
    }
    Ok(response)
}

async fn send_http2(
    stream: impl Stream,
    url: &Url,
    mut headers: HeaderMap,
    server: Server,
) -> Result<Response, BoxError> {
    let host = headers.remove(header::HOST).ok_or("the request has no host")?;
    let mut request =
        http::Request::get(format!("https://{}{}", host.to_str()?, url.path)).body(Empty::<Bytes>::new())?;
    *request.headers_mut() = headers;
    let mut builder = hyper::client::conn::http2::Builder::new(TokioExecutor::new());
    let (mut sender, connection) = builder.max_header_list_size(1 << 20).handshake(TokioIo::new(stream)).await?;
    let answer = async {
        let (head, mut input) = sender.send_request(request).await?.into_parts();
        let location = head.headers.get(header::LOCATION).map(|value| String::from_utf8_lossy(value.as_bytes()));
        let mut response = classify(url, head.status.as_u16(), location.as_deref())?;
        if let (Response::Warning(body), Server::Pod) = (&mut response, server)
            && let Some(Ok(frame)) = input.frame().await
        {
            body.extend(frame.into_data().unwrap_or_default().into_iter().take(BODY_BYTES_MAX));
        }
        Ok(response)
    };
    tokio::pin!(answer);
    tokio::select! {
        answer = &mut answer => answer,
        // The rest of the response may arrive with the end of the connection.
        _ = connection => answer.await,
    }
}

#[cfg(test)]
mod tests {
    use std::{process::Stdio, time::Duration};

    use futures::StreamExt;
    use process_runtime::{
        grpc::accept,
        shutdown::Shutdown,
        tls::{Ca, ClientAuth, Subject, server_config},
    };
    use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};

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
    async fn server_with_only_http2_is_probed() {
        let ca = Ca::create("unknown").unwrap();
        let identity = ca.issue(&Subject::server("pod", ["elsewhere.example"]), Duration::from_secs(3600)).unwrap();
        let config = server_config(&identity, ca.cert_pem(), ClientAuth::Optional, &["h2"]).unwrap();
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let port = listener.local_addr().unwrap().port();
        let shutdown = Shutdown::new();
        let mut connections = Box::pin(accept(listener, config, shutdown.clone()));
        tokio::spawn(async move {
            let connection = TokioIo::new(connections.next().await.unwrap().unwrap());
            let service = hyper::service::service_fn(|_| {
                std::future::ready(http::Response::builder().body(Empty::<Bytes>::new()))
            });
            let _ = hyper::server::conn::http2::Builder::new(TokioExecutor::new())
                .serve_connection(connection, service)
                .await;
        });
        let action = HttpGetAction { path: "/".into(), scheme: "HTTPS".into(), ..Default::default() };
        assert_eq!(get(&action, "127.0.0.1", port, Server::Pod).await, Ok(String::new()));
        shutdown.trigger();
    }

    /// OpenSSL before 3.2 writes these as X.509 version 1.
    #[tokio::test]
    async fn certificates_that_webpki_rejects_are_accepted() {
        for (key, protocol) in [
            ("rsa:1024", "tls1_2"),
            ("rsa:1024", "tls1_3"),
            ("ec -pkeyopt ec_paramgen_curve:P-521", "tls1_3"),
            ("ec -pkeyopt ec_paramgen_curve:P-256", "tls1_2"),
            ("ed25519", "tls1_3"),
        ] {
            let dir = tempfile::tempdir().unwrap();
            let script = format!(
                "openssl req -newkey {key} -nodes -keyout key -subj /CN=a -out csr
                 openssl x509 -req -in csr -signkey key -out crt
                 exec openssl s_server -www -accept 127.0.0.1:0 -key key -cert crt -{protocol} -cipher DEFAULT@SECLEVEL=0"
            );
            let mut command = tokio::process::Command::new("sh");
            command.args(["-ec", &script]).current_dir(&dir).stdout(Stdio::piped()).kill_on_drop(true);
            let mut server = command.spawn().unwrap();
            let mut lines = BufReader::new(server.stdout.take().unwrap()).lines();
            let port = loop {
                if let Some(port) = lines.next_line().await.unwrap().unwrap().strip_prefix("ACCEPT 127.0.0.1:") {
                    break port.parse().unwrap();
                }
            };
            let action = HttpGetAction { scheme: "HTTPS".into(), ..Default::default() };
            assert_eq!(get(&action, "127.0.0.1", port, Server::Pod).await, Ok(String::new()), "{key} {protocol}");
        }
    }

    #[test]
    fn requests_have_the_headers_of_kubernetes() {
        let sent = |custom: &[(&str, &str)]| {
            let custom: Vec<_> =
                custom.iter().map(|&(name, value)| HttpHeader { name: name.into(), value: value.into() }).collect();
            let headers = request_headers(&Url::new(false, "pod", 80, ""), &custom).ok()?;
            Some(String::from_utf8(http1::request("/", &headers)).unwrap().replace("\r\n", "|"))
        };
        assert_eq!(
            sent(&[("x-CHECK", "a")]).unwrap(),
            "GET / HTTP/1.1|Host: pod:80|X-Check: a|User-Agent: kube-probe/1.36|Accept: */*|Connection: close||"
        );
        let overridden = sent(&[("accept", ""), ("User-Agent", ""), ("host", "web"), ("Content-Length", "5")]);
        assert_eq!(overridden.unwrap(), "GET / HTTP/1.1|Host: web|Connection: close||");
        assert_eq!(sent(&[("A", "b\r\nC: d")]), None);
    }

    #[tokio::test(start_paused = true)]
    async fn server_can_send_its_body_after_the_head() {
        let (client, mut server) = tokio::io::duplex(256);
        server.write_all(b"HTTP/1.0 200 OK\r\n\r\n").await.unwrap();
        let url = Url::new(false, "pod", 80, "");
        assert!(matches!(send_http1(client, &url, HeaderMap::new(), Server::Pod).await, Ok(Response::Good)));
        server.write_all(&[b'x'; 4096]).await.unwrap();
    }
}

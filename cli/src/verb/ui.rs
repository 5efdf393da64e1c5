//! `stay ui`: the console in the browser, with the rights of the kubeconfig's user.
//!
//! Browsers know neither the cluster's certificate authority nor the certificates and credential plugins of a kubeconfig. So
//! this command listens on loopback, and forwards requests with the kubeconfig's credentials. Those never reach the browser,
//! which has a token for this command alone (docs/design/0014).

use std::{
    collections::HashMap,
    convert::Infallible,
    io::{self, Write},
    net::{Ipv4Addr, SocketAddr},
    process::{Command, Stdio},
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::{Duration, Instant},
};

use anyhow::{Context as _, anyhow, bail};
use api_client::{Client, Config};
use base64::{Engine, engine::general_purpose::URL_SAFE_NO_PAD};
use http::{
    HeaderMap, HeaderValue, Method, Request, Response, StatusCode, Uri, Version,
    header::{self, HeaderName},
};
use http_body_util::{BodyExt as _, Empty, Full, Limited};
use hyper::{body::Incoming, client, server, service::service_fn};
use hyper_util::rt::TokioIo;
use process_runtime::tls::{self, ClientTls, Connector};
use proto::forestay::node::v1::node_client::NodeClient;
use rand::distr::{Alphanumeric, SampleString};
use serde::Deserialize;
use serde_json::json;
use tempfile::NamedTempFile;
use tokio::{net::TcpListener, sync::Mutex};
use tonic::{body::Body, transport::Channel};
use tower::ServiceExt;

use super::port_forward::listen_for_service;
use crate::{failure, output::Streams, session::Session};

/// How long the printed address is valid.
const CODE_LIFETIME: Duration = Duration::from_secs(600);
/// Letters of codes and tokens: more than 128 random bits.
const SECRET_LENGTH: usize = 32;
/// Begins the subprotocol of a WebSocket that is a token, since scripts cannot set its headers.
const TOKEN_PROTOCOL: &str = "base64url.bearer.authorization.k8s.io.";
/// Largest request that is meant for this command, and not for the API.
const REQUEST_BYTES_MAX: usize = 16 << 10;
/// Headers of the browser's connection, and credentials that are not the kubeconfig's.
const NOT_FORWARDED: [HeaderName; 8] = [
    header::AUTHORIZATION,
    header::CONNECTION,
    header::COOKIE,
    header::HOST,
    header::ORIGIN,
    header::TE,
    header::TRANSFER_ENCODING,
    header::UPGRADE,
];

/// Open the console in a browser with the permissions of the kubeconfig user
#[derive(Debug, clap::Args)]
pub struct Ui {
    /// Local port to listen on; 0 picks a free port
    #[arg(long, default_value_t = 0)]
    pub port: u16,
    /// Print the address without opening a browser
    #[arg(long, num_args = 0..=1, require_equals = true, default_value_t = false, default_missing_value = "true")]
    pub no_browser: bool,
}

impl Ui {
    /// Runs until the process is interrupted.
    pub async fn run(self, session: &Session, streams: &mut Streams<'_>) -> anyhow::Result<()> {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, self.port)).await;
        let listener = listener.with_context(|| format!("unable to listen on port {}", self.port))?;
        let proxy = Proxy {
            config: session.config()?,
            channel: session.channel()?.clone(),
            login: Login::new(),
            clients: (session.client()?, session.node_client()?),
            forwarded: Mutex::default(),
        };
        proxy.check().await?;
        let address = format!("http://{}/ui/#login={}", listener.local_addr()?, proxy.login.code);
        writeln!(streams.out, "{address}")?;
        writeln!(streams.out, "This link can be used only once and expires in 10 minutes. Press Ctrl+C to log out.")?;
        streams.out.flush()?;
        if !self.no_browser {
            open_browser(&address);
        }
        let proxy = Arc::new(proxy);
        loop {
            let (connection, _) = listener.accept().await?;
            let proxy = proxy.clone();
            let service = service_fn(move |request| {
                let proxy = proxy.clone();
                async move { Ok::<_, Infallible>(proxy.serve(request).await) }
            });
            let serving = server::conn::http1::Builder::new().serve_connection(TokioIo::new(connection), service);
            // A connection that fails is the browser's business: it opens another one.
            tokio::spawn(serving.with_upgrades());
        }
    }
}

/// Starts the browser, where there is a desktop.
fn open_browser(address: &str) {
    let Some(opener) = crate::platform::opener() else { return };
    // The address was printed: without a browser the user opens it.
    let Ok((mut command, page)) = browser_command(opener, address) else { return };
    let _ = command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null()).spawn();
    tokio::spawn(async move {
        tokio::time::sleep(CODE_LIFETIME).await;
        drop(page);
    });
}

/// Other users of the machine can read command lines. So the browser gets a page that only this user can read, and that leads
/// to the address with the code.
fn browser_command(program: &str, address: &str) -> io::Result<(Command, NamedTempFile)> {
    let mut page = tempfile::Builder::new().prefix("stay-ui-").suffix(".html").tempfile()?;
    writeln!(page, r#"<!doctype html><meta http-equiv="refresh" content="0; url={address}">"#)?;
    writeln!(page, r#"<title>Forestay</title><a href="{address}">Open the console</a>"#)?;
    let mut command = Command::new(program);
    command.arg(page.path());
    Ok((command, page))
}

/// Lets one browser in: the one that brings the code of the printed address.
struct Login {
    code: String,
    token: String,
    began: Instant,
    is_used: AtomicBool,
}

impl Login {
    fn new() -> Self {
        let secret = || Alphanumeric.sample_string(&mut rand::rng(), SECRET_LENGTH);
        Self { code: secret(), token: secret(), began: Instant::now(), is_used: AtomicBool::new(false) }
    }

    /// Exchanges the code for the token, once.
    fn redeem(&self, code: &str, now: Instant) -> Option<&str> {
        let is_valid = code == self.code && now.duration_since(self.began) < CODE_LIFETIME;
        (is_valid && !self.is_used.swap(true, Ordering::Relaxed)).then_some(&self.token)
    }
}

/// Forwards requests of the browser to the API servers.
struct Proxy {
    config: Config,
    channel: Channel,
    login: Login,
    clients: (Client, NodeClient<Channel>),
    /// Where ports of Services are forwarded from.
    forwarded: Mutex<HashMap<ServicePort, SocketAddr>>,
}

/// A port of a Service that a page wants to open.
#[derive(Clone, Debug, Deserialize, PartialEq, Eq, Hash)]
struct ServicePort {
    namespace: String,
    service: String,
    port: i32,
}

impl Proxy {
    /// # Errors
    /// No server answers, or it has no console.
    async fn check(&self) -> anyhow::Result<()> {
        let request = Request::get("/ui/").body(Body::empty())?;
        let answer = self.channel.clone().oneshot(request).await.context("cannot connect to the server")?;
        if !answer.status().is_success() {
            bail!("the server is not serving the console: a request for /ui/ returned {}", answer.status());
        }
        Ok(())
    }

    async fn serve(&self, mut request: Request<Incoming>) -> Response<Body> {
        let token = take_token(request.headers_mut());
        let path = request.uri().path();
        if request.method() == Method::POST && path == "/ui/login" {
            return match self.login.redeem(&token.unwrap_or_default(), Instant::now()) {
                Some(token) => answer(StatusCode::OK, &json!({ "token": token })),
                None => refuse(
                    StatusCode::UNAUTHORIZED,
                    "this link has already been used or has expired: run `stay ui` again",
                ),
            };
        }
        let is_forward = request.method() == Method::POST && path == "/ui/forward";
        if (is_forward || !is_page(path)) && token.as_deref() != Some(&self.login.token) {
            return refuse(StatusCode::UNAUTHORIZED, "run `stay ui` again and log in at the address it prints");
        }
        if is_forward {
            return match self.forward_port(request.into_body()).await {
                Ok(address) => answer(StatusCode::OK, &json!({ "host": address.ip(), "port": address.port() })),
                Err(error) => refuse(StatusCode::BAD_REQUEST, &failure::describe(&error)),
            };
        }
        let is_websocket = request.headers().get(header::UPGRADE).is_some_and(|name| name.as_bytes() == b"websocket");
        let answer = if is_websocket { self.upgrade(request).await } else { self.forward(request).await };
        answer.unwrap_or_else(|error| {
            refuse(StatusCode::BAD_GATEWAY, &format!("the API server is not responding: {error:#}"))
        })
    }

    /// Lets the browser open a Service: it has an origin of its own, so that its scripts cannot act for the console.
    async fn forward_port(&self, body: Incoming) -> anyhow::Result<SocketAddr> {
        let body = Limited::new(body, REQUEST_BYTES_MAX).collect().await.map_err(|error| anyhow!(error))?;
        let wanted: ServicePort = serde_json::from_slice(&body.to_bytes()).context("cannot read the request")?;
        let mut forwarded = self.forwarded.lock().await;
        if let Some(address) = forwarded.get(&wanted) {
            return Ok(*address);
        }
        let name = (wanted.namespace.clone(), wanted.service.clone());
        let address = listen_for_service(self.clients.clone(), name, wanted.port).await?;
        forwarded.insert(wanted, address);
        Ok(address)
    }

    /// Over the connection that other commands use, too.
    async fn forward(&self, request: Request<Incoming>) -> anyhow::Result<Response<Body>> {
        let mut request = request.map(Body::new);
        NOT_FORWARDED.iter().for_each(|name| _ = request.headers_mut().remove(name));
        *request.version_mut() = Version::HTTP_2;
        Ok(self.channel.clone().oneshot(request).await?)
    }

    /// Over a connection of its own, which then carries the WebSocket.
    async fn upgrade(&self, mut request: Request<Incoming>) -> anyhow::Result<Response<Body>> {
        let (servers, identity) = (&self.config.servers, &self.config.identity);
        let tls = ClientTls { ca_pem: self.config.ca_pem.clone(), identity: identity.clone() };
        let connection = Connector::http1(servers, &tls)?.oneshot(Uri::from_static("https://apiserver")).await?;
        let (mut requests, connection) = client::conn::http1::handshake(connection).await?;
        tokio::spawn(connection.with_upgrades());

        let from_browser = hyper::upgrade::on(&mut request);
        let (mut parts, _) = request.into_parts();
        let host = tls::endpoints(servers)?.first().map(|(host, port)| tls::authority(host, *port)).unwrap_or_default();
        parts.headers.remove(header::ORIGIN);
        parts.headers.remove(header::COOKIE);
        parts.headers.insert(header::HOST, HeaderValue::try_from(host)?);
        if let Some(identity) = identity {
            parts.headers.extend(identity.request_headers().await?);
        }
        let mut answer = requests.send_request(Request::from_parts(parts, Empty::<bytes::Bytes>::new())).await?;
        if answer.status() == StatusCode::SWITCHING_PROTOCOLS {
            let from_server = hyper::upgrade::on(&mut answer);
            tokio::spawn(async move {
                let Ok((browser, server)) = tokio::try_join!(from_browser, from_server) else { return };
                // Either side may disconnect at any time.
                let _ = tokio::io::copy_bidirectional(&mut TokioIo::new(browser), &mut TokioIo::new(server)).await;
            });
        }
        Ok(answer.map(Body::new))
    }
}

/// Whether a path is a file of the console, which everybody may read. Nothing in it may lead elsewhere.
fn is_page(path: &str) -> bool {
    let is_plain = |letter: char| letter.is_ascii_alphanumeric() || matches!(letter, '/' | '.' | '-' | '_');
    path == "/ui"
        || path.strip_prefix("/ui/").is_some_and(|file| {
            !file.starts_with("api/") && !file.contains("..") && !path.contains("//") && file.chars().all(is_plain)
        })
}

/// Removes the browser's token from the headers: from `Authorization`, or from the subprotocols of a WebSocket.
fn take_token(headers: &mut HeaderMap) -> Option<String> {
    if let Some(value) = headers.remove(header::AUTHORIZATION) {
        return value.to_str().ok()?.strip_prefix("Bearer ").map(str::to_owned);
    }
    let protocols = headers.get(header::SEC_WEBSOCKET_PROTOCOL)?.to_str().ok()?.to_owned();
    let protocols = protocols.split(',').map(str::trim);
    let (tokens, others): (Vec<&str>, Vec<&str>) = protocols.partition(|name| name.starts_with(TOKEN_PROTOCOL));
    headers.insert(header::SEC_WEBSOCKET_PROTOCOL, HeaderValue::try_from(others.join(", ")).ok()?);
    String::from_utf8(URL_SAFE_NO_PAD.decode(&tokens.first()?[TOKEN_PROTOCOL.len()..]).ok()?).ok()
}

/// An answer in the form of the API's errors.
fn refuse(code: StatusCode, message: &str) -> Response<Body> {
    let status = json!({
        "kind": "Status",
        "apiVersion": "v1",
        "status": "Failure",
        "message": message,
        "code": code.as_u16(),
    });
    answer(code, &status)
}

fn answer(code: StatusCode, value: &serde_json::Value) -> Response<Body> {
    let mut response = Response::new(Body::new(Full::new(bytes::Bytes::from(value.to_string()))));
    *response.status_mut() = code;
    response.headers_mut().insert(header::CONTENT_TYPE, HeaderValue::from_static("application/json"));
    response.headers_mut().insert(header::CACHE_CONTROL, HeaderValue::from_static("no-store"));
    response
}

#[cfg(test)]
mod tests {
    use proto::k8s::core::v1::Pod;
    use tokio::{
        io::{AsyncReadExt as _, AsyncWriteExt as _},
        net::TcpStream,
    };

    use super::*;
    use crate::verb::fixture::Fixture;

    #[test]
    fn only_files_of_the_page_need_no_token() {
        for path in ["/ui", "/ui/", "/ui/js/main.js", "/ui/style.css"] {
            assert!(is_page(path), "{path}");
        }
        for path in ["/", "/uis", "/api/v1/pods", "/ui/api/why", "/ui/../api/v1/pods", "/ui/%2e%2e/api", "/ui//api/why"]
        {
            assert!(!is_page(path), "{path}");
        }
    }

    #[test]
    fn the_token_of_a_websocket_is_not_forwarded() {
        let mut headers = HeaderMap::new();
        let protocols = "v5.channel.k8s.io, base64url.bearer.authorization.k8s.io.YWJj";
        headers.insert(header::SEC_WEBSOCKET_PROTOCOL, HeaderValue::from_static(protocols));
        assert_eq!(take_token(&mut headers).as_deref(), Some("abc"));
        assert_eq!(headers[header::SEC_WEBSOCKET_PROTOCOL], "v5.channel.k8s.io");
        assert_eq!(take_token(&mut headers), None);
    }

    #[test]
    fn the_code_is_on_no_command_line_and_in_no_file_that_others_can_read() {
        use std::os::unix::fs::PermissionsExt as _;
        let address = "http://127.0.0.1:8001/ui/#login=secretcode";
        let (command, page) = browser_command("xdg-open", address).unwrap();
        assert!(!format!("{command:?}").contains("secretcode"), "{command:?}");
        assert!(std::fs::read_to_string(page.path()).unwrap().contains(&format!("url={address}")));
        assert_eq!(page.as_file().metadata().unwrap().permissions().mode() & 0o077, 0);
    }

    #[test]
    fn a_code_ends() {
        let login = Login::new();
        assert_eq!(login.redeem(&login.code, login.began + CODE_LIFETIME), None);
        assert_eq!(login.redeem(&login.code, login.began), Some(&*login.token));
    }

    /// A connection to the address that `stay ui` has printed, and the code to log in with.
    async fn connect_to_printed_address(text: &str) -> (client::conn::http1::SendRequest<Full<bytes::Bytes>>, &str) {
        let (address, code) = text.lines().next().unwrap().split_once("/ui/#login=").unwrap();
        let connection = TcpStream::connect(address.strip_prefix("http://").unwrap()).await.unwrap();
        let (requests, connection) = client::conn::http1::handshake(TokioIo::new(connection)).await.unwrap();
        tokio::spawn(connection);
        (requests, code)
    }

    #[tokio::test]
    async fn one_browser_logs_in_and_is_forwarded_to_the_server() {
        let fixture = Fixture::new().await;
        let (output, mut running) = fixture.follow("ui --no-browser").await;
        let browser = async {
            output.wait_for("only once").await;
            let text = output.text();
            let (mut requests, code) = connect_to_printed_address(&text).await;
            let mut ask = async |method: Method, path: &str, token: &str| {
                let request = Request::builder().method(method).uri(path).header("host", "x");
                let request = request.header("authorization", format!("Bearer {token}"));
                let answer = requests.send_request(request.body(Full::default()).unwrap()).await.unwrap();
                let (parts, body) = answer.into_parts();
                (parts, body.collect().await.unwrap().to_bytes())
            };
            assert_eq!(ask(Method::GET, "/api/v1/pods", code).await.0.status, 401);
            assert_eq!(ask(Method::POST, "/ui/login", "wrong").await.0.status, 401);
            let (_, body) = ask(Method::POST, "/ui/login", code).await;
            let token = serde_json::from_slice::<serde_json::Value>(&body).unwrap()["token"].clone();
            assert_eq!(ask(Method::POST, "/ui/login", code).await.0.status, 401);
            // The fake server speaks gRPC alone, and says so.
            let (answered, _) = ask(Method::GET, "/api/v1/pods", token.as_str().unwrap()).await;
            assert!(answered.headers.contains_key("grpc-status"), "{answered:?}");
        };
        tokio::select! {
            () = browser => {}
            () = &mut running => {}
        }
    }

    #[tokio::test]
    async fn a_service_opens_in_the_browser() {
        let fixture = Fixture::new().await;
        let objects = "
apiVersion: v1
kind: Pod
metadata: {name: web, labels: {app: web}}
spec: {containers: [{name: a, image: i}]}
---
apiVersion: v1
kind: Service
metadata: {name: web}
spec: {selector: {app: web}, ports: [{port: 80, targetPort: 8080}]}
";
        fixture.create(objects).await;
        let (output, mut running) = fixture.follow("ui --no-browser").await;
        let browser = async {
            output.wait_for("only once").await;
            let text = output.text();
            let (mut requests, code) = connect_to_printed_address(&text).await;
            let mut ask = async |path: &str, token: &str, body: &str| {
                let request =
                    Request::post(path).header("host", "x").header("authorization", format!("Bearer {token}"));
                let request = request.body(Full::new(bytes::Bytes::from(body.to_owned()))).unwrap();
                let (parts, body) = requests.send_request(request).await.unwrap().into_parts();
                let body = body.collect().await.unwrap().to_bytes();
                (parts.status.as_u16(), serde_json::from_slice::<serde_json::Value>(&body).unwrap())
            };
            let wanted = r#"{"namespace": "default", "service": "web", "port": 80}"#;
            assert_eq!(ask("/ui/forward", "wrong", wanted).await.0, 401);
            let (_, login) = ask("/ui/login", code, "").await;
            let token = login["token"].as_str().unwrap().to_owned();
            let (code, refusal) = ask("/ui/forward", &token, wanted).await;
            assert!(code == 400 && refusal["message"].as_str().unwrap().contains("no ready pods"), "{refusal}");
            fixture.fake.edit::<Pod>("default", "web", |pod| {
                let ready = proto::k8s::core::v1::PodCondition {
                    r#type: "Ready".into(),
                    status: "True".into(),
                    ..Default::default()
                };
                let status = pod.status.get_or_insert_default();
                (status.phase, status.conditions) = ("Running".into(), vec![ready]);
            });
            let (_, found) = ask("/ui/forward", &token, wanted).await;
            assert_eq!(ask("/ui/forward", &token, wanted).await.1, found, "each port is forwarded once");
            let port = u16::try_from(found["port"].as_u64().unwrap()).unwrap();
            let mut page = TcpStream::connect(("127.0.0.1", port)).await.unwrap();
            page.write_all(b"hello").await.unwrap();
            let mut answer = [0; 11];
            page.read_exact(&mut answer).await.unwrap();
            assert_eq!(&answer, b"8080: hello");
        };
        tokio::select! {
            () = browser => {}
            () = &mut running => {}
        }
    }
}

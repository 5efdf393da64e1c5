//! A proxy on its own threads, backends that describe what they receive, and clients.

use std::{
    convert::Infallible,
    net::SocketAddr,
    os::{fd::OwnedFd, unix::net::UnixListener},
    process::Stdio,
};

use bytes::Bytes;
use gateway_table::{Attachment, Backend, Listener, Match, Route, Rule, Table, Target, Update};
use http::{Request, Response};
use http_body_util::{BodyExt, Full, StreamBody, combinators::UnsyncBoxBody};
use hyper::{
    body::{Frame, Incoming},
    client::conn::http2,
    service::service_fn,
};
use hyper_util::{
    rt::{TokioExecutor, TokioIo},
    server::conn::auto,
};
use tempfile::TempDir;
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::{TcpListener, TcpStream},
    process::{Child, Command},
    sync::oneshot,
    task::JoinSet,
};

use crate::{Control, Options, Socket, Timeouts, pool::Stream};

pub const PROCESS_LIMIT_KIB: u64 = 32 << 10;

pub type Body = UnsyncBoxBody<Bytes, hyper::Error>;

pub struct Proxy {
    pub address: SocketAddr,
    pub control: Control,
    pub table: Table,
    pub directory: TempDir,
    running: Option<oneshot::Sender<()>>,
}

pub fn options() -> Options {
    let timeouts = Timeouts { first_request: std::time::Duration::from_hours(1), ..Options::default().timeouts };
    Options { allows_loopback: true, timeouts, workers: 2, ..Options::default() }
}

impl Proxy {
    pub async fn start(rules: Vec<Rule>) -> Self {
        Self::start_with(options(), rules).await
    }

    pub async fn start_with(options: Options, rules: Vec<Rule>) -> Self {
        let (directory, (running, stopped)) = (TempDir::new().unwrap(), oneshot::channel());
        let socket = UnixListener::bind(directory.path().join("control")).unwrap();
        let log = std::fs::File::create(directory.path().join("log")).unwrap();
        std::thread::spawn(|| crate::serve(options, socket, log, async { stopped.await.unwrap_or_default() }));
        let mut proxy = Self::attach(directory, rules).await;
        proxy.running = Some(running);
        proxy
    }

    /// Starts a proxy whose memory can be measured. Its process runs the calling `test` again, up to this call.
    pub async fn start_process(test: &str, rules: Vec<Rule>) -> (Self, Child) {
        const CHILD: &str = "GATEWAY_PROXY_TEST_CHILD";
        if std::env::var_os(CHILD).is_some() {
            let options = Options { memory_bytes_max: PROCESS_LIMIT_KIB << 10, ..options() };
            std::thread::spawn(|| crate::run(options)).join().unwrap().unwrap();
            std::process::exit(0);
        }
        crate::server::raise_file_limit().unwrap();
        let directory = TempDir::new().unwrap();
        let socket = OwnedFd::from(UnixListener::bind(directory.path().join("control")).unwrap());
        let mut command = Command::new("/proc/self/exe");
        // Tests use glibc's allocator, which would keep the memory that one thread has freed from the others.
        command.env("MALLOC_ARENA_MAX", "1");
        let child = command.arg(test).env(CHILD, "1").stdin(socket).stdout(Stdio::null()).kill_on_drop(true).spawn();
        (Self::attach(directory, rules).await, child.unwrap())
    }

    /// Configures the listener `web` on port 80, the route `main`, and the backends `a` and `b`.
    pub async fn attach(directory: TempDir, rules: Vec<Rule>) -> Self {
        let control = Control::connect(&directory.path().join("control")).await.unwrap();
        let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        socket2::SockRef::from(&listener).listen(1024).unwrap();
        let mut proxy = Self {
            address: listener.local_addr().unwrap(),
            control,
            table: Table::default(),
            directory,
            running: None,
        };
        let table = Table {
            listeners: [("web".into(), Listener { port: 80, ..Listener::default() })].into(),
            routes: [("main".into(), route(&[], rules))].into(),
            backends: [
                ("a".into(), backend(&[spawn_echo("a").await])),
                ("b".into(), backend(&[spawn_echo("b").await])),
            ]
            .into(),
            ..Table::default()
        };
        assert_eq!(proxy.change(|empty| *empty = table).await, [""; 0]);
        proxy.control.set_sockets(&[Socket { port: 80, listener }]).await.unwrap();
        proxy
    }

    pub async fn change<T>(&mut self, edit: impl FnOnce(&mut Table) -> T) -> Vec<String> {
        let old = self.table.clone();
        edit(&mut self.table);
        self.control.apply(Update::between(&old, &self.table).unwrap()).await.unwrap()
    }

    pub async fn connect(&self, bytes: &str) -> TcpStream {
        let mut stream = TcpStream::connect(self.address).await.unwrap();
        // The proxy may close the connection early.
        let _ = stream.write_all(bytes.as_bytes()).await;
        stream
    }

    /// Returns everything up to the end of the connection.
    pub async fn raw(&self, bytes: &str) -> String {
        read_all(self.connect(bytes).await).await
    }

    pub async fn send(&self, line: &str, host: &str, headers: &str) -> String {
        self.raw(&request(line, host, headers)).await
    }

    pub async fn get(&self, path: &str) -> String {
        self.send(&format!("GET {path}"), "shop.test", "").await
    }

    pub async fn metric(&mut self, name: &str) -> u64 {
        let text = self.control.metrics("test").await.unwrap();
        text.lines()
            .filter(|line| line.contains(name))
            .map(|line| line.rsplit(' ').next().unwrap().parse::<u64>().unwrap())
            .sum()
    }
}

pub fn status_kib(child: &Child, field: &str) -> u64 {
    let status = std::fs::read_to_string(format!("/proc/{}/status", child.id().unwrap())).unwrap();
    status.split_once(field).unwrap().1.split_whitespace().next().unwrap().parse().unwrap()
}

pub fn request(line: &str, host: &str, headers: &str) -> String {
    format!("{line} HTTP/1.1\r\nHost: {host}\r\nConnection: close\r\n{headers}\r\n")
}

pub async fn read_all(mut stream: impl Stream) -> String {
    let mut bytes = Vec::new();
    let _ =
        tokio::time::timeout(eventually::TIMEOUT, stream.read_to_end(&mut bytes)).await.expect("the connection ends");
    String::from_utf8_lossy(&bytes).into_owned()
}

pub async fn read_until(stream: &mut impl Stream, end: &str) -> String {
    let mut text = String::new();
    while !text.ends_with(end) {
        text.push(tokio::time::timeout(eventually::TIMEOUT, stream.read_u8()).await.expect(&text).expect(&text).into());
    }
    text
}

/// A part that starts with `!` must be absent.
#[track_caller]
pub fn has(text: impl AsRef<str>, parts: &[&str]) {
    let text = text.as_ref();
    for part in parts {
        assert!(
            part.strip_prefix('!').map_or(text.contains(part), |absent| !text.contains(absent)),
            "expected {part:?} in:\n{text}"
        );
    }
}

pub fn rule(prefix: &str, backend: &str) -> Rule {
    Rule {
        matches: vec![Match { path: prefix.into(), ..Match::default() }],
        targets: vec![target(backend, 1)],
        ..Rule::default()
    }
}

pub fn with_policy(prefix: &str, policy: gateway_table::Policy) -> Rule {
    Rule { policy: Some(Box::new(policy)), ..rule(prefix, "a") }
}

pub fn with_filters(prefix: &str, filters: gateway_table::Filters) -> Rule {
    Rule { filters: Some(Box::new(filters)), ..rule(prefix, "a") }
}

pub fn target(backend: &str, weight: u32) -> Target {
    Target { backend: backend.into(), weight, filters: None }
}

pub fn route(hostnames: &[&str], rules: Vec<Rule>) -> Route {
    let hostnames = hostnames.iter().map(|&name| name.into()).collect();
    Route { attachments: vec![Attachment { listener: "web".into(), hostnames }], rules, ..Route::default() }
}

pub fn backend(addresses: &[SocketAddr]) -> Backend {
    Backend { endpoints: addresses.iter().map(ToString::to_string).collect(), ..Backend::default() }
}

pub fn full(bytes: impl Into<Bytes>) -> Body {
    Full::new(bytes.into()).map_err(|never| match never {}).boxed_unsync()
}

pub async fn listen() -> (TcpListener, SocketAddr) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    crate::pool::configure(&(&listener).into()).unwrap();
    let address = listener.local_addr().unwrap();
    (listener, address)
}

pub async fn spawn_echo(name: &'static str) -> SocketAddr {
    let (listener, address) = listen().await;
    tokio::spawn(run_echo(listener, name));
    address
}

/// Dropping the future closes all connections.
pub async fn run_echo(listener: TcpListener, name: &'static str) {
    let mut connections = JoinSet::new();
    loop {
        connections.spawn(serve_echo(Box::new(listener.accept().await.unwrap().0), name));
    }
}

pub async fn serve_echo(stream: Box<dyn Stream>, name: &'static str) {
    let service =
        service_fn(move |request| async move { Ok::<_, Infallible>(Response::new(echo(request, name).await)) });
    let _ = auto::Builder::new(TokioExecutor::new()).serve_connection(TokioIo::new(stream), service).await;
}

async fn echo(request: Request<Incoming>, name: &str) -> Body {
    static CHUNK: [u8; 16384] = [b'x'; 16384];
    let (head, body) = request.into_parts();
    match head.uri.path().rsplit('/').next().unwrap() {
        "hang" => std::future::pending().await,
        "silent" => StreamBody::new(futures::stream::pending()).boxed_unsync(),
        "endless" => {
            StreamBody::new(futures::stream::repeat_with(|| Ok(Frame::data(Bytes::from_static(&CHUNK))))).boxed_unsync()
        }
        "stream" => body.boxed_unsync(),
        _ => {
            let headers: Vec<_> =
                head.headers.iter().map(|(name, value)| format!("{name}={}", value.to_str().unwrap())).collect();
            let body = body.collect().await.unwrap_or_default().to_bytes();
            full(format!(
                "<{name}> {} {} {:?}\n{}\nbody={}<end>",
                head.method,
                head.uri,
                head.version,
                headers.join("\n"),
                body.escape_ascii()
            ))
        }
    }
}

pub async fn http2(stream: impl Stream + 'static) -> http2::SendRequest<Body> {
    let (sender, connection) = http2::handshake(TokioExecutor::new(), TokioIo::new(stream)).await.unwrap();
    tokio::spawn(connection);
    sender
}

pub async fn fetch(sender: &mut http2::SendRequest<Body>, request: http::request::Builder) -> String {
    let (head, body) = sender.send_request(request.body(full("")).unwrap()).await.unwrap().into_parts();
    format!("{} {:?} {}", head.status, head.headers, String::from_utf8_lossy(&body.collect().await.unwrap().to_bytes()))
}

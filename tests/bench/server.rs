//! A `forestay up` process with its memory and CPU usage.

use std::{
    process::{Command, Stdio},
    time::{Duration, Instant},
};

use api_client::Client;
use forestay::{
    certificates::{Certificates, Holder},
    role::ProcessContext,
    settings::Settings,
};
use http_body_util::{BodyExt, Empty};
use hyper::{Request, body::Bytes, client::conn::http2};
use hyper_util::rt::{TokioExecutor, TokioIo};
use proto::k8s::core::v1::{Namespace, Node};
use tempfile::TempDir;
use tests::{
    cluster::{FAKE_NODE, Process, arguments, binary, settings},
    until,
    usage::{cpu_seconds, memory_mib},
};

/// How the cluster's node runs pods and Services.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NodeMode {
    /// With the fake runtime; the proxy only records its rules.
    Fake,
    /// With Docker and nftables, the defaults of `forestay up`. Only one such cluster can run at a time.
    Real,
}

pub struct Server {
    pub settings: Settings,
    pub client: Client,
    /// From the start of the process to the API server's first response.
    pub answers_after: Duration,
    /// From the start of the process to the node being Ready.
    pub ready_after: Duration,
    mode: NodeMode,
    process: Process,
    _folder: TempDir,
}

impl Server {
    pub async fn start(mode: NodeMode, extra_flags: &[&str]) -> Self {
        let folder = tempfile::tempdir().unwrap();
        let flags = if mode == NodeMode::Fake { [&FAKE_NODE, extra_flags].concat() } else { extra_flags.to_vec() };
        let settings = settings(folder.path(), &flags);
        let began = Instant::now();
        let process = Process::forestay(&arguments("up", &settings, &flags), &folder.path().join("log"));
        while !settings.directories().admin_kubeconfig().exists() {
            tokio::time::sleep(Duration::from_millis(2)).await;
        }
        let client = ProcessContext::new(settings.clone()).client_as(&Holder::Admin).unwrap();
        client.get::<Namespace>("", "default").await.unwrap();
        let answers_after = began.elapsed();
        let ready = |node: Option<&Node>| {
            let conditions = node.and_then(|node| node.status.as_ref()).map(|status| status.conditions.as_slice());
            conditions.unwrap_or_default().iter().any(|is| is.r#type == "Ready" && is.status == "True")
        };
        until(&client, "", "n1", ready).await;
        let ready_after = began.elapsed();
        Self { settings, client, answers_after, ready_after, mode, process, _folder: folder }
    }

    /// Starts a cluster, and waits until all its hollow nodes take pods: the first one could get more than it has addresses.
    pub async fn with_hollow_nodes(count: usize, extra_flags: &[&str]) -> Self {
        let flag = format!("--hollow-nodes={count}");
        let server = Self::start(NodeMode::Fake, &[&[flag.as_str()], extra_flags].concat()).await;
        let takes_pods =
            |node: &Node| node.spec.as_ref().is_some_and(|spec| spec.taints.is_empty() && !spec.pod_cidr.is_empty());
        for number in 0..count {
            until(&server.client, "", &format!("hollow-{number}"), |node| node.is_some_and(takes_pods)).await;
        }
        server
    }

    /// The API server's metrics, as text.
    pub async fn metrics(&self) -> String {
        let mut body = Vec::new();
        self.get("/metrics", |chunk| body.extend_from_slice(chunk)).await;
        String::from_utf8(body).unwrap()
    }

    /// Asks for a path of the REST API, and passes the answer to `read` piece by piece, as it arrives.
    pub async fn get(&self, path: &str, mut read: impl FnMut(&[u8])) {
        let certificates = Certificates::of(&self.settings.directories());
        let identity = certificates.identity(&Holder::Admin).unwrap();
        let config = process_runtime::tls::client_config(&certificates.cluster_ca().unwrap(), Some(&identity)).unwrap();
        let address = self.settings.local_server().trim_start_matches("https://").to_owned();
        let stream = tokio::net::TcpStream::connect(&address).await.unwrap();
        let name = rustls::pki_types::ServerName::try_from("127.0.0.1").unwrap();
        let stream = tokio_rustls::TlsConnector::from(config).connect(name, stream).await.unwrap();
        let (mut sender, connection) = http2::handshake(TokioExecutor::new(), TokioIo::new(stream)).await.unwrap();
        tokio::spawn(connection);
        let request = Request::get(format!("https://{address}{path}")).body(Empty::<Bytes>::new()).unwrap();
        let response = sender.send_request(request).await.unwrap();
        assert!(response.status().is_success(), "GET {path}: {}", response.status());
        let mut body = response.into_body();
        while let Some(frame) = body.frame().await {
            if let Ok(chunk) = frame.unwrap().into_data() {
                read(&chunk);
            }
        }
    }

    /// The value of a metric without labels.
    pub async fn metric(&self, name: &str) -> f64 {
        let metrics = self.metrics().await;
        let value = metrics.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(' '));
        value.map_or(f64::NAN, |value| value.parse().unwrap())
    }

    pub fn rss_mib(&self) -> f64 {
        memory_mib(self.process.id(), "VmRSS:")
    }

    /// The maximum so far.
    pub fn peak_rss_mib(&self) -> f64 {
        memory_mib(self.process.id(), "VmHWM:")
    }

    /// User and system time of all threads so far.
    pub fn cpu_seconds(&self) -> f64 {
        cpu_seconds(self.process.id())
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        if self.mode == NodeMode::Real {
            // Containers, network interfaces and rules outlive the process.
            self.process.terminate();
            let reset = Command::new(binary("forestay"))
                .args(arguments("reset", &self.settings, &[]))
                .stdout(Stdio::null())
                .stderr(Stdio::null())
                .status();
            if !reset.is_ok_and(|status| status.success()) {
                eprintln!("forestay reset failed: containers or rules of the cluster may be left on this machine");
            }
        }
    }
}

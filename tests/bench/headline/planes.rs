//! A control plane without nodes, of Forestay or of Kubernetes.

use std::{
    fs,
    path::{Path, PathBuf},
    time::Duration,
};

use forestay_pki::kubeconfig;
use nix::{
    sys::signal::{Signal, kill},
    unistd::Pid,
};
use process_runtime::tls::{self, Ca, Subject};
use proto::k8s::core::v1::ServiceAccount;
use tempfile::TempDir;
use tests::{
    cluster::{Process, arguments, settings},
    eventually_within,
    usage::{cpu_seconds, memory_mib},
};

use crate::{
    rest::{Endpoint, Rest},
    server::children,
};

pub const WITHOUT_NODE: [&str; 2] = ["--runtime=none", "--proxy-mode=none"];
const LIFETIME: Duration = Duration::from_secs(24 * 3600);
const START_TIMEOUT: Duration = Duration::from_secs(180);
/// The distance between the ports of the masters of `forestay up`.
const PORT_STRIDE: u16 = 100;
/// The defaults allow 20 or 50 requests per second, and a leader on a saturated machine could lose its Lease.
const RAISED_LIMITS: [&str; 4] = [
    "--kube-api-qps=10000",
    "--kube-api-burst=10000",
    "--leader-elect-lease-duration=60s",
    "--leader-elect-renew-deadline=50s",
];

pub enum Programs {
    /// The program `forestay`.
    Forestay(PathBuf),
    /// The directory with `etcd`, `kube-apiserver`, `kube-controller-manager` and `kube-scheduler`.
    Kubernetes(PathBuf),
}

/// Dropping it kills the processes.
pub struct ControlPlane {
    /// One for each master.
    pub endpoints: Vec<Endpoint>,
    processes: Vec<Process>,
    /// The processes that do the work, without the supervisor of `forestay up --masters`.
    measured: Vec<u32>,
    _directory: TempDir,
}

impl ControlPlane {
    /// Returns once every master is ready and the controllers work.
    pub async fn start(programs: &Programs, masters: u16) -> Self {
        let directory = tempfile::tempdir().unwrap();
        let (endpoints, processes) = match programs {
            Programs::Forestay(program) => forestay(program, directory.path(), masters).await,
            Programs::Kubernetes(programs) => kubernetes(programs, directory.path(), masters).await,
        };
        let measured = match programs {
            Programs::Forestay(_) if masters > 1 => children(processes[0].id()),
            _ => processes.iter().map(Process::id).collect(),
        };
        let plane = Self { endpoints, processes, measured, _directory: directory };
        for endpoint in &plane.endpoints {
            until_ready(endpoint).await;
            let account = async || endpoint.connect().await.ok()?.get::<ServiceAccount>("default", "default").await;
            eventually_within(START_TIMEOUT, "the controllers work", account).await;
        }
        plane
    }

    /// Connects to the masters in turn.
    pub async fn connect(&self, count: usize) -> Vec<Rest> {
        futures::future::try_join_all(self.endpoints.iter().cycle().take(count).map(Endpoint::connect)).await.unwrap()
    }

    /// Panics if a process has exited.
    pub fn rss_mib(&self) -> f64 {
        self.measured.iter().map(|&process| memory_mib(process, "VmRSS:")).sum()
    }

    pub fn cpu_seconds(&self) -> f64 {
        self.measured.iter().copied().map(cpu_seconds).sum()
    }
}

impl Drop for ControlPlane {
    fn drop(&mut self) {
        for child in self.processes.iter().flat_map(|process| children(process.id())) {
            let _ = kill(Pid::from_raw(child.cast_signed()), Signal::SIGKILL);
        }
    }
}

async fn until_ready(endpoint: &Endpoint) {
    eventually_within(START_TIMEOUT, "the API server is ready", async || {
        let answer = endpoint.connect().await.ok()?.send(http::Method::GET, "/readyz", "*/*", Vec::new()).await;
        answer.status().is_success().then_some(())
    })
    .await;
}

async fn forestay(program: &Path, directory: &Path, masters: u16) -> (Vec<Endpoint>, Vec<Process>) {
    let settings = settings(directory, &WITHOUT_NODE);
    let mut flags = arguments("up", &settings, &WITHOUT_NODE);
    if masters > 1 {
        flags.extend([format!("--masters={masters}"), "--nodes=0".to_owned()]);
    }
    let process = Process::start(program, &flags, &directory.join("log"));
    eventually_within(START_TIMEOUT, "the API answers", async || settings.directories().admin_kubeconfig().exists())
        .await;
    let Endpoint { port, tls } = Endpoint::of(&settings);
    let endpoints = (0..masters).map(|master| Endpoint { port: port + master * PORT_STRIDE, tls: tls.clone() });
    (endpoints.collect(), vec![process])
}

/// Each master runs all four programs, and its API server uses its own etcd member.
/// Scheduler and controller manager have an administrator's certificate, which priority and fairness does not limit.
async fn kubernetes(programs: &Path, directory: &Path, masters: u16) -> (Vec<Endpoint>, Vec<Process>) {
    let write = |name: &str, text: &str| {
        fs::write(directory.join(name), text).unwrap();
        directory.join(name).display().to_string()
    };
    let start = |name: &str, flags: &[String], more: &[&str]| {
        let flags: Vec<String> = flags.iter().cloned().chain(more.iter().map(|&flag| flag.to_owned())).collect();
        Process::start(&programs.join(name), &flags, &directory.join(format!("{name}.log")))
    };
    let authority = Ca::create("bench").unwrap();
    let server = authority.issue(&Subject::server("kube-apiserver", ["127.0.0.1"]), LIFETIME).unwrap();
    let admin = authority.issue(&Subject::client("admin", &["system:masters"]), LIFETIME).unwrap();
    let (certificate, key) = (write("server.crt", &server.cert_pem), write("server.key", &server.key_pem));
    // An etcd client port, an etcd peer port and an API port for each master.
    let ports: Vec<_> = (0..masters).map(|_| test_ports::claim()).collect();
    let url = |port: u16| format!("http://127.0.0.1:{port}");
    let members: Vec<String> = ports.iter().map(|own| format!("etcd-{}={}", own[0], url(own[1]))).collect();
    let credentials = [
        format!("--client-ca-file={}", write("ca.crt", authority.cert_pem())),
        format!("--tls-cert-file={certificate}"),
        format!("--tls-private-key-file={key}"),
        format!("--service-account-key-file={certificate}"),
        format!("--service-account-signing-key-file={key}"),
    ];
    let as_with_kubeadm = [
        "--authorization-mode=Node,RBAC",
        "--enable-admission-plugins=NodeRestriction",
        "--service-account-issuer=https://kubernetes.default.svc.cluster.local",
        "--service-cluster-ip-range=10.96.0.0/12",
        "--bind-address=127.0.0.1",
        "--advertise-address=127.0.0.1",
        // Endpoints must not be on loopback.
        "--endpoint-reconciler-type=none",
    ];
    let tls = tls::client_config(authority.cert_pem(), Some(&admin)).unwrap();
    let endpoints: Vec<Endpoint> = ports.iter().map(|own| Endpoint { port: own[2], tls: tls.clone() }).collect();
    let mut processes = Vec::new();
    for own in &ports {
        let (name, clients, peers) = (format!("etcd-{}", own[0]), url(own[0]), url(own[1]));
        let etcd = [
            format!("--name={name}"),
            format!("--data-dir={}", directory.join(&name).display()),
            format!("--listen-client-urls={clients}"),
            format!("--advertise-client-urls={clients}"),
            format!("--listen-peer-urls={peers}"),
            format!("--initial-advertise-peer-urls={peers}"),
            format!("--initial-cluster={}", members.join(",")),
        ];
        // An election on a saturated machine would fail requests.
        processes.push(start("etcd", &etcd, &["--election-timeout=5000"]));
        let mut apiserver = vec![format!("--etcd-servers={clients}"), format!("--secure-port={}", own[2])];
        apiserver.extend_from_slice(&credentials);
        processes.push(start("kube-apiserver", &apiserver, &as_with_kubeadm));
    }
    for endpoint in &endpoints {
        until_ready(endpoint).await;
        let port = endpoint.port;
        let kubeconfig = kubeconfig::render(&format!("https://127.0.0.1:{port}"), &[], authority.cert_pem(), &admin);
        let kubeconfig = write(&format!("kubeconfig-{port}"), &kubeconfig);
        let client = [format!("--kubeconfig={kubeconfig}"), "--secure-port=0".to_owned()];
        processes
            .extend(["kube-controller-manager", "kube-scheduler"].map(|name| start(name, &client, &RAISED_LIMITS)));
    }
    (endpoints, processes)
}

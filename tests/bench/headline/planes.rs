//! A control plane without nodes, of Forestay or of Kubernetes.

use std::{
    fs,
    path::{Path, PathBuf},
    time::Duration,
};

use forestay_pki::kubeconfig;
use process_runtime::tls::{self, Ca, Subject};
use proto::k8s::core::v1::ServiceAccount;
use tempfile::TempDir;
use tests::{
    cluster::{Process, arguments, free_port, settings},
    eventually,
    usage::{cpu_seconds, memory_mib},
};

use crate::rest::Endpoint;

pub const WITHOUT_NODE: [&str; 2] = ["--runtime=none", "--proxy-mode=none"];
const LIFETIME: Duration = Duration::from_secs(24 * 3600);
/// Instead of 20 or 50 requests a second.
const RAISED_LIMITS: [&str; 2] = ["--kube-api-qps=10000", "--kube-api-burst=10000"];

pub enum Programs {
    /// The program `forestay`.
    Forestay(PathBuf),
    /// The folder with `etcd`, `kube-apiserver`, `kube-controller-manager` and `kube-scheduler`.
    Kubernetes(PathBuf),
}

/// Dropping it kills the processes.
pub struct ControlPlane {
    pub endpoint: Endpoint,
    processes: Vec<Process>,
    _folder: TempDir,
}

impl ControlPlane {
    /// Returns once its controllers work.
    pub async fn start(programs: &Programs) -> Self {
        let folder = tempfile::tempdir().unwrap();
        let (endpoint, processes) = match programs {
            Programs::Forestay(program) => forestay(program, folder.path()).await,
            Programs::Kubernetes(programs) => kubernetes(programs, folder.path()).await,
        };
        let plane = Self { endpoint, processes, _folder: folder };
        let account = async || plane.endpoint.connect().await.ok()?.get::<ServiceAccount>("default", "default").await;
        eventually("the controllers work", account).await;
        plane
    }

    pub fn rss_mib(&self) -> f64 {
        self.processes.iter().map(|process| memory_mib(process.id(), "VmRSS:")).sum()
    }

    pub fn cpu_seconds(&self) -> f64 {
        self.processes.iter().map(|process| cpu_seconds(process.id())).sum()
    }
}

async fn forestay(program: &Path, folder: &Path) -> (Endpoint, Vec<Process>) {
    let settings = settings(folder, &WITHOUT_NODE);
    let process = Process::start(program, &arguments("up", &settings, &WITHOUT_NODE), &folder.join("log"));
    eventually("the API answers", async || settings.directories().admin_kubeconfig().exists().then_some(())).await;
    (Endpoint::of(&settings), vec![process])
}

/// Scheduler and controller manager have an administrator's certificate, which priority and fairness does not limit.
async fn kubernetes(programs: &Path, folder: &Path) -> (Endpoint, Vec<Process>) {
    let write = |name: &str, text: &str| {
        fs::write(folder.join(name), text).unwrap();
        folder.join(name).display().to_string()
    };
    let start = |name: &str, flags: &[String], more: &[&str]| {
        let flags: Vec<String> = flags.iter().cloned().chain(more.iter().map(|&flag| flag.to_owned())).collect();
        Process::start(&programs.join(name), &flags, &folder.join(format!("{name}.log")))
    };
    let authority = Ca::create("bench").unwrap();
    let server = authority.issue(&Subject::server("kube-apiserver", ["127.0.0.1"]), LIFETIME).unwrap();
    let admin = authority.issue(&Subject::client("admin", &["system:masters"]), LIFETIME).unwrap();
    let (port, certificate, key) =
        (free_port(), write("server.crt", &server.cert_pem), write("server.key", &server.key_pem));
    let [clients, peers] = [(); 2].map(|()| format!("http://127.0.0.1:{}", free_port()));
    let etcd = [
        format!("--data-dir={}", folder.join("etcd").display()),
        format!("--listen-client-urls={clients}"),
        format!("--advertise-client-urls={clients}"),
        format!("--listen-peer-urls={peers}"),
    ];
    let apiserver = [
        format!("--etcd-servers={clients}"),
        format!("--secure-port={port}"),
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
    let mut processes = vec![start("etcd", &etcd, &[]), start("kube-apiserver", &apiserver, &as_with_kubeadm)];
    let endpoint = Endpoint { port, tls: tls::client_config(authority.cert_pem(), Some(&admin)).unwrap() };
    eventually("kube-apiserver is ready", async || {
        let answer = endpoint.connect().await.ok()?.send(http::Method::GET, "/readyz", "*/*", Vec::new()).await;
        answer.status().is_success().then_some(())
    })
    .await;
    let kubeconfig = kubeconfig::render(&format!("https://127.0.0.1:{port}"), &[], authority.cert_pem(), &admin);
    let client = [format!("--kubeconfig={}", write("kubeconfig", &kubeconfig)), "--secure-port=0".to_owned()];
    processes.extend(["kube-controller-manager", "kube-scheduler"].map(|name| start(name, &client, &RAISED_LIMITS)));
    (endpoint, processes)
}

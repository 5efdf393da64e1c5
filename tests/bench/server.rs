//! `forestay up`, with the memory and CPU usage of its control plane's process.

use std::{
    fs,
    process::{Command, Stdio},
    time::{Duration, Instant},
};

use api_client::Client;
use forestay::role::ProcessContext;
use forestay_config::settings::Settings;
use forestay_pki::certificates::Holder;
use nix::{
    sys::signal::{Signal, kill},
    unistd::Pid,
};
use proto::k8s::core::v1::{Namespace, Node};
use tempfile::TempDir;
use tests::{
    cluster::{FAKE_NODE, Process, arguments, binary, settings},
    until,
    usage::{cpu_seconds, memory_mib},
};

use crate::rest::{Endpoint, Rest};

/// How the cluster's node runs pods and Services.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NodeMode {
    /// With the fake runtime; the proxy only records its rules.
    Fake,
    /// With Docker and nftables, the defaults of `forestay up`. Only one such cluster can run at a time.
    Real,
    /// There are only hollow nodes. They and the master are child processes.
    Hollow,
}

pub struct Server {
    pub settings: Settings,
    pub client: Client,
    /// From the start of the process to the API server's first response.
    pub answers_after: Duration,
    /// From the start of the process to the node being Ready.
    pub ready_after: Duration,
    mode: NodeMode,
    /// The masters' processes.
    measured: Vec<u32>,
    process: Process,
    _folder: TempDir,
}

impl Server {
    pub async fn start(mode: NodeMode, extra_flags: &[&str]) -> Self {
        let folder = tempfile::tempdir().unwrap();
        let mut flags = if mode == NodeMode::Real { extra_flags.to_vec() } else { [&FAKE_NODE, extra_flags].concat() };
        let shared: Vec<&str> = flags.iter().copied().filter(|flag| !flag.starts_with("--masters=")).collect();
        let settings = settings(folder.path(), &shared);
        flags.extend((mode == NodeMode::Hollow).then_some("--nodes=0"));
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
        let is_hollow = mode == NodeMode::Hollow;
        until(&client, "", if is_hollow { "hollow-0" } else { "n1" }, ready).await;
        let ready_after = began.elapsed();
        let is_master = |child: &u32| {
            fs::read(format!("/proc/{child}/cmdline")).unwrap().split(|&byte| byte == 0).any(|word| word == b"master")
        };
        let measured =
            if is_hollow { children(process.id()).into_iter().filter(is_master).collect() } else { vec![process.id()] };
        Self { settings, client, answers_after, ready_after, mode, measured, process, _folder: folder }
    }

    /// Starts a master, and its hollow nodes in a second process. Waits until all take pods: the first one could get more
    /// than it has addresses.
    pub async fn with_hollow_nodes(count: usize, extra_flags: &[&str]) -> Self {
        let flag = format!("--hollow-nodes={count}");
        let server = Self::start(NodeMode::Hollow, &[&[flag.as_str()], extra_flags].concat()).await;
        let takes_pods =
            |node: &Node| node.spec.as_ref().is_some_and(|spec| spec.taints.is_empty() && !spec.pod_cidr.is_empty());
        for number in 0..count {
            until(&server.client, "", &format!("hollow-{number}"), |node| node.is_some_and(takes_pods)).await;
        }
        server
    }

    pub async fn rest(&self) -> Rest {
        Endpoint::of(&self.settings).connect().await.unwrap()
    }

    /// The API server's metrics, as text.
    pub async fn metrics(&self) -> String {
        let mut body = Vec::new();
        self.rest().await.read("/metrics", "*/*", |chunk| body.extend_from_slice(chunk)).await;
        String::from_utf8(body).unwrap()
    }

    /// The value of a metric without labels.
    pub async fn metric(&self, name: &str) -> f64 {
        let metrics = self.metrics().await;
        let value = metrics.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(' '));
        value.map_or(f64::NAN, |value| value.parse().unwrap())
    }

    fn largest_memory_mib(&self, row: &str) -> f64 {
        self.measured.iter().map(|&master| memory_mib(master, row)).fold(0.0, f64::max)
    }

    /// Of the largest master.
    pub fn rss_mib(&self) -> f64 {
        self.largest_memory_mib("VmRSS:")
    }

    /// The maximum so far.
    pub fn peak_rss_mib(&self) -> f64 {
        self.largest_memory_mib("VmHWM:")
    }

    /// User and system time of all masters so far.
    pub fn cpu_seconds(&self) -> f64 {
        self.measured.iter().copied().map(cpu_seconds).sum()
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        if self.mode == NodeMode::Hollow {
            let children = children(self.process.id());
            self.process.kill();
            for child in children {
                let _ = kill(Pid::from_raw(child.cast_signed()), Signal::SIGKILL);
            }
        }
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

pub fn children(process: u32) -> Vec<u32> {
    let threads = fs::read_dir(format!("/proc/{process}/task")).into_iter().flatten().flatten();
    let lists: Vec<String> =
        threads.filter_map(|thread| fs::read_to_string(thread.path().join("children")).ok()).collect();
    lists.iter().flat_map(|list| list.split_whitespace()).map(|child| child.parse().unwrap()).collect()
}

//! One-node clusters for tests, in this process or as separate processes, on free ports and in a temporary folder.

use std::{
    path::{Path, PathBuf},
    process::{Child, Command, Stdio},
    sync::mpsc,
    time::Duration,
};

use api_client::Client;
use clap::Parser;
use forestay::{role::ProcessContext, up};
use forestay_config::settings::Settings;
use forestay_pki::certificates::Holder;
use process_runtime::shutdown::Shutdown;
use proto::k8s::core::v1::Namespace;
use tempfile::TempDir;
use tokio::task::JoinHandle;

use crate::eventually;

/// How long a cluster may take to stop.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(30);

const PORT_FLAGS: [&str; 9] = [
    "--api-port",
    "--failover-port",
    "--store-port",
    "--store-peer-port",
    "--kubelet-port",
    "--proxy-port",
    "--proxy-health-port",
    "--controllers-port",
    "--scheduler-port",
];

/// The port flags with ports of this test alone, as are those that `up --masters` uses above each (plus 100 and 200).
pub fn spaced_free_ports() -> Vec<String> {
    PORT_FLAGS.iter().zip(test_ports::claim()).map(|(flag, port)| format!("{flag}={port}")).collect()
}

/// A port of this test alone.
pub fn free_port() -> u16 {
    test_ports::claim()[0]
}

#[derive(Parser)]
struct Flags {
    #[command(flatten)]
    settings: Settings,
}

/// Flags of a node without Docker and without kernel rules.
pub const FAKE_NODE: [&str; 2] = ["--runtime=fake", "--proxy-mode=recording"];

/// Settings of a cluster on loopback below `folder`, without Docker and without kernel rules.
pub fn fake_node_settings(folder: &Path, more: &[&str]) -> Settings {
    settings(folder, &[&FAKE_NODE, more].concat())
}

/// Settings of a cluster on loopback below `folder`, on free ports.
pub fn settings(folder: &Path, more: &[&str]) -> Settings {
    settings_on(folder, spaced_free_ports(), more)
}

/// Settings of a cluster on loopback below `folder`, on these ports.
pub fn settings_on(folder: &Path, ports: Vec<String>, more: &[&str]) -> Settings {
    let mut flags = vec!["forestay".to_owned(), format!("--data-dir={}", folder.join("data").display())];
    flags.extend(["--bind-address=127.0.0.1", "--advertise-address=127.0.0.1", "--node-name=n1"].map(str::to_owned));
    flags.extend(ports);
    flags.extend(more.iter().map(|&flag| flag.to_owned()));
    Flags::parse_from(flags).settings
}

/// The arguments of a `forestay up` process with these settings.
pub fn up_arguments(settings: &Settings, more: &[&str]) -> Vec<String> {
    role_arguments("up", settings, more)
}

/// The arguments of a role's process with these settings, without Docker and without kernel rules.
pub fn role_arguments(role: &str, settings: &Settings, more: &[&str]) -> Vec<String> {
    arguments(role, settings, &[&FAKE_NODE, more].concat())
}

/// The arguments of a role's process: folder, name, addresses and ports of these settings, and `more`.
pub fn arguments(role: &str, settings: &Settings, more: &[&str]) -> Vec<String> {
    let ports = &settings.ports;
    let mut arguments = vec![
        role.to_owned(),
        format!("--data-dir={}", settings.data_dir.display()),
        format!("--bind-address={}", settings.bind_address),
        format!("--advertise-address={}", settings.local().advertise_address()),
        format!("--node-name={}", settings.node_name()),
        format!("--api-port={}", ports.api_port),
        format!("--failover-port={}", ports.failover_port),
        format!("--store-port={}", ports.store_port),
        format!("--store-peer-port={}", ports.store_peer_port),
        format!("--kubelet-port={}", ports.kubelet_port),
        format!("--proxy-port={}", ports.proxy_port),
        format!("--proxy-health-port={}", ports.proxy_health_port),
        format!("--controllers-port={}", ports.controllers_port),
        format!("--scheduler-port={}", ports.scheduler_port),
    ];
    arguments.extend(more.iter().map(|&flag| flag.to_owned()));
    arguments
}

/// An administrator's client of a cluster that is starting. Waits until the API is ready.
pub async fn admin_client(settings: &Settings) -> Client {
    eventually("the API answers", || async {
        let client = ProcessContext::new(settings.clone()).client_as(&Holder::Admin).ok()?;
        client.get::<Namespace>("", "default").await.ok()?;
        Some(client)
    })
    .await
}

/// A cluster in this process.
pub struct Cluster {
    pub settings: Settings,
    pub client: Client,
    shutdown: Shutdown,
    running: Option<JoinHandle<anyhow::Result<()>>>,
    _folder: TempDir,
}

impl Cluster {
    /// Starts a cluster with a fake runtime and a recording proxy, and waits until its API answers.
    pub async fn start(more: &[&str]) -> Self {
        process_runtime::telemetry::init(0);
        let folder = tempfile::tempdir().unwrap();
        let mut settings = fake_node_settings(folder.path(), more);
        // A trial restore starts the running program again, which is a test here.
        settings.backups.backup_interval = std::time::Duration::ZERO;
        let shutdown = Shutdown::new();
        let mut running = tokio::spawn(up::up(settings.clone(), shutdown.clone()));
        let kubeconfig = settings.directories().admin_kubeconfig();
        tokio::select! {
            () = eventually("the API answers", async || kubeconfig.exists()) => {}
            ended = &mut running => panic!("the cluster exited during startup: {ended:?}"),
        }
        let client = ProcessContext::new(settings.clone()).client_as(&Holder::Admin).unwrap();
        Self { settings, client, shutdown, running: Some(running), _folder: folder }
    }

    pub fn kubeconfig(&self) -> PathBuf {
        self.settings.directories().admin_kubeconfig()
    }

    /// A client with another identity of this machine.
    pub fn client_as(&self, holder: &Holder) -> Client {
        ProcessContext::new(self.settings.clone()).client_as(holder).unwrap()
    }

    /// Stops the cluster like SIGTERM. Returns its result.
    pub async fn stop(mut self) -> anyhow::Result<()> {
        self.shutdown.trigger();
        let running = self.running.take().unwrap();
        tokio::time::timeout(SHUTDOWN_TIMEOUT, running).await.expect("the cluster stops in time").unwrap()
    }
}

/// Waits for the shutdown, also after a failed test: threads of the store must not outlive its files.
impl Drop for Cluster {
    fn drop(&mut self) {
        self.shutdown.trigger();
        let Some(running) = self.running.take() else { return };
        let (ended, is_ended) = mpsc::channel();
        tokio::spawn(async move {
            let _ = running.await;
            let _ = ended.send(());
        });
        // Blocks the thread of the test; the cluster runs on those of the runtime.
        let _ = is_ended.recv_timeout(SHUTDOWN_TIMEOUT);
    }
}

/// The path of a program from `deploy/build`, or in the folder `FORESTAY_BIN`.
pub fn binary(name: &str) -> PathBuf {
    let package = crate::package();
    let beside = package.ancestors().map(|folder| folder.join("bin")).find(|folder| folder.is_dir());
    // A directory of packaged binaries lacks those that only tests use.
    let is_packaged = matches!(name, "forestay" | "stay" | "raft-store");
    let configured = std::env::var_os("FORESTAY_BIN").map(PathBuf::from);
    let configured = configured.filter(|directory| is_packaged || directory.join(name).exists());
    let path = configured.or(beside).unwrap_or_default().join(name);
    assert!(path.exists(), "{} is missing: run deploy/build tests (tests/run does)", path.display());
    path
}

/// The path of a binary that Cargo built with this test. Packaged binaries are static, so they ignore `LD_PRELOAD`.
pub fn cargo_binary(name: &str) -> PathBuf {
    let test = std::env::current_exe().unwrap();
    let found = test.ancestors().map(|directory| directory.join(name)).find(|path| path.is_file());
    found.unwrap_or_else(|| panic!("{name} is missing above {}: run deploy/build tests next", test.display()))
}

/// The `forestay` in the directory `FORESTAY_OLDER`. Reports a skip if the variable is not set.
pub fn previous_release() -> Option<PathBuf> {
    let Some(directory) = std::env::var_os("FORESTAY_OLDER") else {
        skips::skip("previous-release", "set FORESTAY_OLDER to the directory that tests/support/build-previous prints");
        return None;
    };
    let previous = Path::new(&directory).join("forestay");
    let comparison = Command::new("cmp").arg("-s").arg(&previous).arg(binary("forestay")).status().unwrap();
    assert_eq!(
        comparison.code(),
        Some(1),
        "FORESTAY_OLDER: {} is missing or is the build under test",
        previous.display()
    );
    Some(previous)
}

/// A process of a test, killed on drop.
pub struct Process(Child, PathBuf);

impl Process {
    /// Starts `forestay` with these arguments, and with its log in a file.
    pub fn forestay(arguments: &[String], log: &Path) -> Self {
        Self::start(&binary("forestay"), arguments, log)
    }

    /// Like [`Process::forestay`], with the program of another build.
    pub fn start(program: &Path, arguments: &[String], log: &Path) -> Self {
        let file = std::fs::File::options().create(true).append(true).open(log).unwrap();
        let child = Command::new(program)
            .args(arguments)
            .stdin(Stdio::null())
            .stdout(file.try_clone().unwrap())
            .stderr(file)
            .spawn()
            .unwrap();
        Self(child, log.to_owned())
    }

    pub fn id(&self) -> u32 {
        self.0.id()
    }

    /// Sends SIGKILL.
    pub fn kill(&mut self) {
        self.0.kill().unwrap();
        self.0.wait().unwrap();
    }

    /// Sends SIGTERM. Returns the exit code.
    ///
    /// # Panics
    /// The process does not exit within [`SHUTDOWN_TIMEOUT`].
    pub fn terminate(&mut self) -> Option<i32> {
        let id = self.0.id().to_string();
        assert!(Command::new("kill").arg(&id).status().unwrap().success());
        ::eventually::blocking::eventually_within(SHUTDOWN_TIMEOUT, "the process exits after SIGTERM", || {
            !self.is_running()
        });
        self.0.wait().unwrap().code()
    }

    pub fn is_running(&mut self) -> bool {
        self.0.try_wait().unwrap().is_none()
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        if let (true, Ok(Some(status))) = (std::thread::panicking(), self.0.try_wait()) {
            let log = std::fs::read_to_string(&self.1).unwrap_or_default();
            let lines: Vec<&str> = log.lines().collect();
            let last = lines[lines.len().saturating_sub(10)..].join("\n");
            eprintln!("--- the process of {} has ended ({status}):\n{last}", self.1.display());
        }
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

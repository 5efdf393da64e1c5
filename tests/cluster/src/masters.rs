//! Clusters with several masters on loopback: from `forestay up --masters`, or from separate `forestay master`
//! processes.

use std::{
    collections::BTreeSet,
    fs,
    net::SocketAddr,
    path::{Path, PathBuf},
    process::{Child, Command, Output, Stdio},
    time::Duration,
};

use api_client::{Client, Config};
use forestay_config::settings::Settings;
use proto::k8s::core::v1::Node;
use tempfile::TempDir;

use crate::{
    cluster::{FAKE_NODE, Process, arguments, binary, settings_on, spaced_free_ports},
    eventually, poll,
};

/// A cluster of three masters and a node, started by one `forestay up`.
pub struct LocalCluster {
    pub settings: Settings,
    pub up: Process,
    pub log: PathBuf,
    folder: TempDir,
}

impl LocalCluster {
    pub async fn start(flags: &[&str]) -> Self {
        let folder = tempfile::tempdir().unwrap();
        let settings = settings_on(folder.path(), spaced_free_ports(), &FAKE_NODE);
        let log = folder.path().join("log");
        Self::start_in(folder, settings, log, flags).await
    }

    pub async fn start_in(folder: TempDir, settings: Settings, log: PathBuf, flags: &[&str]) -> Self {
        let up = Process::forestay(&arguments("up", &settings, &[&FAKE_NODE, flags].concat()), &log);
        Self::of_process(up, folder, settings, log).await
    }

    /// Waits for the cluster that `up` starts.
    pub async fn of_process(up: Process, folder: TempDir, settings: Settings, log: PathBuf) -> Self {
        let cluster = Self { settings, up, log, folder };
        let client = eventually("the kubeconfig is written", async || cluster.client()).await;
        let members = cluster.members();
        assert_eq!(members.iter().filter(|(_, role)| role != "learns").count(), 3, "not all masters vote: {members:?}");
        eventually("the node is ready", async || is_ready(&client.get::<Node>("", "n1").await.ok()?).then_some(()))
            .await;
        cluster
    }

    pub fn kubeconfig(&self) -> PathBuf {
        self.settings.directories().admin_kubeconfig()
    }

    /// A client with the administrator's kubeconfig, which lists all masters.
    pub fn client(&self) -> Option<Client> {
        Some(Client::from_channel(Config::from_kubeconfig(self.kubeconfig()).ok()?.channel().unwrap()))
    }

    /// A client that connects to the master with this index first, and fails over to the others.
    pub fn client_from(&self, first: usize) -> Client {
        let mut config = Config::from_kubeconfig(self.kubeconfig()).unwrap();
        // Without the node's API proxy, which selects a master itself.
        config.servers.remove(0);
        config.servers.rotate_left(first % 3);
        Client::from_channel(config.channel().unwrap())
    }

    /// The URL of a master's API server.
    pub fn server_of(&self, name: &str) -> String {
        let index: u16 = name.strip_prefix('m').unwrap().parse().unwrap();
        format!("https://127.0.0.1:{}", self.settings.ports.api_port + 100 * (index - 1))
    }

    /// A client of a single server.
    pub fn client_at(&self, server: &str) -> Client {
        let config = Config::from_kubeconfig(self.kubeconfig()).unwrap();
        Client::from_channel(Config { servers: vec![server.to_owned()], ..config }.channel().unwrap())
    }

    /// The masters with their Raft roles.
    pub fn members(&self) -> Vec<(String, String)> {
        for above in [0, 100, 200] {
            let at = format!("127.0.0.1:{}", self.settings.ports.store_peer_port + above);
            let members = members(&self.settings.data_dir, &["--at", &at]);
            if !members.is_empty() {
                return members;
            }
        }
        Vec::new()
    }

    /// The process id of a master or node.
    pub fn process_of(&self, name: &str) -> u32 {
        children(self.up.id()).into_iter().find(|(_, line)| line.contains(&format!("--node-name={name}"))).unwrap().0
    }

    /// Runs a command line tool with the administrator's kubeconfig.
    pub fn run(&self, tool: &str, arguments: &[&str]) -> Output {
        self.command(tool, arguments).output().unwrap()
    }

    pub fn command(&self, tool: &str, arguments: &[&str]) -> Command {
        let program = if tool == "stay" { binary("stay") } else { PathBuf::from(tool) };
        let mut command = Command::new(program);
        command.args(arguments).env("KUBECONFIG", self.kubeconfig()).env("HOME", self.folder.path());
        command
    }

    /// Starts a command line tool with its output in a file, such as `get -w`.
    pub fn watch(&self, tool: &str, arguments: &[&str]) -> (ChildProcess, PathBuf) {
        let out = self.folder.path().join(format!("{tool}-watch"));
        let file = fs::File::create(&out).unwrap();
        let child = self.command(tool, arguments).stdin(Stdio::null()).stdout(file).spawn().unwrap();
        (ChildProcess(child), out)
    }

    pub fn log_text(&self) -> String {
        fs::read_to_string(&self.log).unwrap()
    }
}

impl Drop for LocalCluster {
    fn drop(&mut self) {
        if std::thread::panicking() {
            eprintln!("--- log\n{}", self.log_text());
        }
    }
}

fn is_ready(node: &Node) -> bool {
    let conditions = node.status.iter().flat_map(|status| &status.conditions);
    conditions.into_iter().any(|condition| condition.r#type == "Ready" && condition.status == "True")
}

/// A process of a test, killed on drop.
pub struct ChildProcess(pub Child);

impl ChildProcess {
    pub fn has_ended(&mut self) -> bool {
        self.0.try_wait().unwrap().is_some()
    }
}

impl Drop for ChildProcess {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

/// The output of `forestay members`: names and Raft roles.
pub fn members(data: &Path, flags: &[&str]) -> Vec<(String, String)> {
    let output = Command::new(binary("forestay"))
        .args(["members", &format!("--data-dir={}", data.display())])
        .args(flags)
        .output()
        .unwrap();
    let text = String::from_utf8(output.stdout).unwrap();
    let read = |line: &str| {
        let mut parts = line.split('\t').map(str::to_owned);
        Some((parts.next()?, parts.next()?))
    };
    text.lines().filter_map(read).collect()
}

/// The child processes of `parent`, with their command lines.
pub fn children(parent: u32) -> Vec<(u32, String)> {
    let all = fs::read_dir("/proc").unwrap().filter_map(|entry| entry.ok()?.file_name().to_str()?.parse::<u32>().ok());
    let child = |id: u32| {
        let stat = fs::read_to_string(format!("/proc/{id}/stat")).ok()?;
        // The process name is in parentheses and may contain any character. State and parent follow it.
        let of: u32 = stat.rsplit_once(')')?.1.split_whitespace().nth(1)?.parse().ok()?;
        if of != parent {
            return None;
        }
        Some((id, fs::read_to_string(format!("/proc/{id}/cmdline")).ok()?.replace('\0', " ")))
    };
    all.filter_map(child).collect()
}

pub fn kill(process: u32) {
    signal("KILL", process);
}

pub fn signal(name: &str, process: u32) {
    assert!(Command::new("kill").args([&format!("-{name}"), &process.to_string()]).status().unwrap().success());
}

pub fn is_alive(process: u32) -> bool {
    let stat = fs::read_to_string(format!("/proc/{process}/stat")).unwrap_or_default();
    stat.rsplit_once(')').is_some_and(|(_, rest)| !rest.trim_start().starts_with('Z'))
}

/// The number of connections from a process to each master.
fn connections(cluster: &LocalCluster, process: u32) -> [usize; 3] {
    let sockets: BTreeSet<String> = fs::read_dir(format!("/proc/{process}/fd"))
        .unwrap()
        .filter_map(|link| Some(fs::read_link(link.ok()?.path()).ok()?.to_str()?.to_owned()))
        .collect();
    let table = fs::read_to_string("/proc/net/tcp").unwrap();
    // The remote ports of the process' established connections (state 01).
    let ports: Vec<u16> = table
        .lines()
        .skip(1)
        .filter_map(|line| {
            let fields: Vec<&str> = line.split_whitespace().collect();
            let is_own = sockets.contains(&format!("socket:[{}]", fields.get(9)?));
            let port = u16::from_str_radix(fields.get(2)?.rsplit_once(':')?.1, 16).ok()?;
            (is_own && *fields.get(3)? == "01").then_some(port)
        })
        .collect();
    let first = cluster.settings.ports.api_port;
    [0, 100, 200].map(|above| ports.iter().filter(|port| **port == first + above).count())
}

/// The master that the node's API proxy connects to: the one that gets more connections when the proxy is used.
pub async fn master_behind_api_proxy(cluster: &LocalCluster) -> String {
    /// More connections than the node itself opens meanwhile.
    const CONNECTIONS: usize = 8;
    let node = cluster.process_of("n1");
    let proxy = ("127.0.0.1", cluster.settings.ports.failover_port);
    eventually("the API proxy connects to one master", || async {
        let before = connections(cluster, node);
        let connecting = (0..CONNECTIONS).map(|_| tokio::net::TcpStream::connect(proxy));
        let opened = futures::future::try_join_all(connecting).await.ok()?;
        let reached = poll(Duration::from_secs(5), || async {
            let now = connections(cluster, node);
            (0..3).find(|index| now[*index] > before[*index] + CONNECTIONS / 2)
        });
        let index = reached.await.ok()?;
        drop(opened);
        Some(format!("m{}", index + 1))
    })
    .await
}

/// A `forestay master` process, as on a machine of its own.
pub struct Master {
    pub settings: Settings,
    pub process: Process,
    pub log: PathBuf,
}

impl Master {
    pub fn start(folder: &Path, name: &str, flags: &[&str]) -> Self {
        Self::start_with(settings_on(&folder.join(name), spaced_free_ports(), &FAKE_NODE), folder, name, flags)
    }

    pub fn start_with(settings: Settings, folder: &Path, name: &str, flags: &[&str]) -> Self {
        Self::start_build(&binary("forestay"), settings, folder, name, flags)
    }

    /// Like [`Master::start_with`], with the program of another build.
    pub fn start_build(program: &Path, mut settings: Settings, folder: &Path, name: &str, flags: &[&str]) -> Self {
        fs::create_dir_all(folder).unwrap();
        settings.node_name = Some(name.to_owned());
        let log = folder.join(format!("{name}.log"));
        let process = Process::start(program, &arguments("master", &settings, &[&FAKE_NODE, flags].concat()), &log);
        Self { settings, process, log }
    }

    /// Creates a cluster, and waits until it is ready.
    pub async fn create_cluster(folder: &Path, name: &str, flags: &[&str]) -> Self {
        let master = Self::start(folder, name, &[&["--init"], flags].concat());
        let kubeconfig = master.settings.directories().admin_kubeconfig();
        eventually("the first master serves", || std::future::ready(kubeconfig.exists().then_some(()))).await;
        master
    }

    /// Stops the master, and starts it again with another build.
    pub fn upgrade(&mut self, program: &Path) {
        self.upgrade_with(program, &[]);
    }

    /// Like [`Master::upgrade`], with further flags.
    pub fn upgrade_with(&mut self, program: &Path, flags: &[&str]) {
        assert_eq!(self.process.terminate(), Some(0), "{}", self.log_text());
        let flags = [&FAKE_NODE, flags].concat();
        self.process = Process::start(program, &arguments("master", &self.settings, &flags), &self.log);
    }

    /// A `forestay` command with this master's settings.
    pub fn command(&self, words: &[&str]) -> Command {
        let (words, flags) =
            words.split_at(words.iter().position(|word| word.starts_with("--")).unwrap_or(words.len()));
        let mut command = Command::new(binary("forestay"));
        command.args(words).args(arguments("", &self.settings, &FAKE_NODE).split_off(1)).args(flags);
        command
    }

    /// Runs a `forestay` command with this master's settings. Returns its output.
    ///
    /// # Panics
    /// The command fails.
    pub fn run(&self, words: &[&str]) -> String {
        let output = self.command(words).output().unwrap();
        assert!(output.status.success(), "{words:?}: {}", String::from_utf8_lossy(&output.stderr));
        String::from_utf8(output.stdout).unwrap().trim_end().to_owned()
    }

    /// Runs `stay` as administrator. Returns its output and exit code.
    pub fn stay(&self, words: &[&str]) -> (String, Option<i32>) {
        let kubeconfig = self.settings.directories().admin_kubeconfig();
        let output = Command::new(binary("stay")).arg("--kubeconfig").arg(kubeconfig).args(words).output().unwrap();
        let text = [output.stdout, output.stderr].map(|text| String::from_utf8(text).unwrap()).concat();
        (text, output.status.code())
    }

    /// The flags with which another machine joins as `kind`, with a new token.
    pub fn join_flags(&self, kind: &str) -> [String; 2] {
        [format!("--join={}", self.server()), format!("--token={}", self.run(&["token", "create", "--for", kind]))]
    }

    pub fn log_text(&self) -> String {
        fs::read_to_string(&self.log).unwrap()
    }

    pub fn peer(&self) -> SocketAddr {
        ([127, 0, 0, 1], self.settings.ports.store_peer_port).into()
    }

    pub fn server(&self) -> String {
        self.settings.local().local_server()
    }
}

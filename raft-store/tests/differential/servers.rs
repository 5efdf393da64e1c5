//! The stores that are compared: real etcds, and this one.

use std::{
    process::{Child, Command, Stdio},
    sync::Arc,
};

use eventually::eventually;
use proto::etcdserverpb::{RangeRequest, kv_client::KvClient};
use raft_store::{Engine, Member, Options, Peering};
use tokio::net::TcpListener;
use tonic::{Code, transport::Channel};

/// An etcd process that ends with its test.
pub struct Etcd {
    pub url: String,
    process: Child,
    folder: Arc<tempfile::TempDir>,
}

impl Etcd {
    /// Ends it with SIGKILL. Its data directory is `etcd` in the folder.
    pub fn kill(self) -> Arc<tempfile::TempDir> {
        self.folder.clone()
    }
}

impl Drop for Etcd {
    fn drop(&mut self) {
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

/// The etcds to compare with, by program name: Debian's, and newer ones that `tests/run` downloads.
pub const ETCDS: [&str; 2] = ["etcd", "etcd-3.5"];

/// Those that are installed, and the one that `ETCD` names, each with its minor version.
pub fn etcds() -> Vec<(String, u32)> {
    let programs = ETCDS.into_iter().filter(|program| is_installed(program)).map(str::to_owned);
    let with_version = |program: String| {
        let said = String::from_utf8(Command::new(&program).arg("--version").output().unwrap().stdout).unwrap();
        (program, said.split('.').nth(1).unwrap().parse().unwrap())
    };
    programs.chain(std::env::var("ETCD")).map(with_version).collect()
}

/// Whether a program is installed; prints a message if not.
pub fn is_installed(program: &str) -> bool {
    let version = Command::new(program).arg("--version").stdout(Stdio::null()).status();
    if let Err(error) = &version {
        assert_ne!(program, ETCDS[0], "run etcd: {error}; install Debian's etcd-server");
        skips::skip(
            "etcd",
            format_args!("comparing with {program}, which cannot be run ({error}); tests/run fetches it"),
        );
    }
    version.is_ok()
}

pub async fn etcd(program: &str) -> (Etcd, Channel) {
    etcd_in(program, tempfile::tempdir().unwrap().into(), &[]).await
}

pub async fn etcd_in(program: &str, dir: Arc<tempfile::TempDir>, flags: &[&str]) -> (Etcd, Channel) {
    let ports = test_ports::claim();
    let [client, peer] = [ports[0], ports[1]].map(|port| format!("http://127.0.0.1:{port}"));
    let process = Command::new(program)
        .args([
            "--data-dir",
            dir.path().join("etcd").to_str().unwrap(),
            "--listen-client-urls",
            &client,
            "--advertise-client-urls",
            &client,
        ])
        .args([
            "--listen-peer-urls",
            &peer,
            "--initial-advertise-peer-urls",
            &peer,
            "--initial-cluster",
            &format!("default={peer}"),
        ])
        .args(flags)
        .stdout(Stdio::null())
        .stderr(Stdio::null())
        .spawn()
        .unwrap();
    let etcd = Etcd { url: client.clone(), process, folder: dir };
    let channel = Channel::from_shared(client).unwrap().connect_lazy();
    // It answers after it has elected itself.
    let mut kv = KvClient::new(channel.clone());
    let any = RangeRequest { key: "a".into(), ..RangeRequest::default() };
    // With authentication, the answer is a refusal.
    eventually("etcd responds", async || match kv.range(any.clone()).await {
        Err(status) if status.code() != Code::InvalidArgument => Err(status),
        _ => Ok(()),
    })
    .await;
    (etcd, channel)
}

pub async fn ours(engine: Engine) -> (Member, tempfile::TempDir, Channel) {
    started(Options { engine, ..Options::default() }).await
}

/// A single member that others can join.
pub async fn ours_with_a_door() -> (Member, tempfile::TempDir, Channel) {
    let peer = format!("http://127.0.0.1:{}", test_ports::claim()[0]);
    started(Options {
        engine: Engine::Memory,
        advertise_peer_urls: vec![peer.clone()],
        peering: Some(Peering { listen_urls: vec![peer], tls: None }),
        ..Options::default()
    })
    .await
}

async fn started(options: Options) -> (Member, tempfile::TempDir, Channel) {
    let dir = tempfile::tempdir().unwrap();
    let (member, channel) = serving(Options { data_dir: dir.path().join("store"), ..options }).await;
    (member, dir, channel)
}

pub async fn serving(options: Options) -> (Member, Channel) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let channel = Channel::from_shared(format!("http://{}", listener.local_addr().unwrap())).unwrap().connect_lazy();
    let member = Member::start(options).await.unwrap();
    let serving = member.clone();
    tokio::spawn(async move { serving.serve(listener, None).await.unwrap() });
    (member, channel)
}

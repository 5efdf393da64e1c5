//! The stores that are compared: real etcds, and this one.

use std::{
    net::TcpListener as StdListener,
    process::{Child, Command, Stdio},
};

use proto::etcdserverpb::{RangeRequest, kv_client::KvClient};
use raft_store::{Engine, Member, Options, Peering};
use tokio::net::TcpListener;
use tonic::transport::Channel;

/// An etcd process that ends with its test.
pub struct Etcd {
    pub url: String,
    process: Child,
    _folder: tempfile::TempDir,
}

impl Drop for Etcd {
    fn drop(&mut self) {
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

/// The etcds to compare with, by program name: Debian's, and newer ones that `tests/run` downloads.
pub const ETCDS: [&str; 2] = ["etcd", "etcd-3.5"];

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
    let dir = tempfile::tempdir().unwrap();
    let free = || StdListener::bind("127.0.0.1:0").unwrap().local_addr().unwrap();
    let (client, peer) = (format!("http://{}", free()), format!("http://{}", free()));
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
        .stdout(Stdio::null())
        .stderr(Stdio::null())
        .spawn()
        .unwrap();
    let etcd = Etcd { url: client.clone(), process, _folder: dir };
    let channel = Channel::from_shared(client).unwrap().connect_lazy();
    // It answers after it has elected itself.
    let mut kv = KvClient::new(channel.clone());
    while kv.range(RangeRequest { key: "a".into(), ..RangeRequest::default() }).await.is_err() {
        tokio::task::yield_now().await;
    }
    (etcd, channel)
}

pub async fn ours(engine: Engine) -> (Member, tempfile::TempDir, Channel) {
    started(Options { engine, ..Options::default() }).await
}

/// A single member that others can join.
pub async fn ours_with_a_door() -> (Member, tempfile::TempDir, Channel) {
    let peer = format!("http://{}", StdListener::bind("127.0.0.1:0").unwrap().local_addr().unwrap());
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
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let channel = Channel::from_shared(format!("http://{}", listener.local_addr().unwrap())).unwrap().connect_lazy();
    let member = Member::start(Options { data_dir: dir.path().join("store"), ..options }).await.unwrap();
    let serving = member.clone();
    tokio::spawn(async move { serving.serve(listener, None).await.unwrap() });
    (member, dir, channel)
}

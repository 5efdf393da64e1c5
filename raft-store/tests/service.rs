//! The store under a service manager: environment variables, readiness and logs.

use std::{
    collections::BTreeMap,
    fs,
    path::Path,
    process::{Child, Command, Stdio},
};

use crate::test_cluster::{TIMEOUT, bytes, free_ports};
use proto::etcdserverpb::{
    MemberListRequest, PutRequest, StatusRequest, cluster_client::ClusterClient, kv_client::KvClient,
    maintenance_client::MaintenanceClient,
};
use tokio::net::UnixDatagram;
use tonic::transport::Channel;

/// A process with a notification socket.
struct Service {
    process: Child,
    manager: UnixDatagram,
    log: std::path::PathBuf,
}

impl Service {
    fn start(dir: &Path, environment: &BTreeMap<String, String>, arguments: &[&str]) -> Service {
        let (socket, log) = (dir.join("notify"), dir.join("log"));
        let manager = UnixDatagram::bind(&socket).unwrap();
        let process = Command::new(env!("CARGO_BIN_EXE_raft-store"))
            .args(arguments)
            .env_clear()
            .envs(environment)
            .env("NOTIFY_SOCKET", &socket)
            .stdin(Stdio::null())
            .stdout(Stdio::null())
            .stderr(fs::File::create(&log).unwrap())
            .spawn()
            .unwrap();
        Service { process, manager, log }
    }

    async fn says(&self, word: &str) {
        let mut heard = [0; 64];
        let hearing = async {
            while self.manager.recv(&mut heard).await.is_ok_and(|length| heard[..length] != *word.as_bytes()) {}
        };
        let log = || fs::read_to_string(&self.log).unwrap();
        tokio::time::timeout(TIMEOUT, hearing).await.unwrap_or_else(|_| panic!("nobody says {word}: {}", log()));
    }
}

impl Drop for Service {
    fn drop(&mut self) {
        // The process may have ended already.
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

/// Environment variables as in unit files and environment files.
fn variables<'t>(lines: impl Iterator<Item = &'t str>) -> BTreeMap<String, String> {
    let set = lines.filter(|line| !line.starts_with('#')).filter_map(|line| line.split_once('='));
    set.map(|(name, value)| (name.to_owned(), value.replace("%H", "host"))).collect()
}

fn url() -> String {
    format!("http://127.0.0.1:{}", free_ports(1)[0])
}

#[tokio::test]
async fn debians_unit_of_etcd_starts_this_store() {
    let dir = tempfile::tempdir().unwrap();
    let unit = fs::read_to_string("/lib/systemd/system/etcd.service").expect("install Debian's etcd-server");
    let settings = |name: &'static str| unit.lines().filter_map(move |line| line.strip_prefix(name)?.strip_prefix('='));
    assert_eq!(settings("Type").next_back(), Some("notify"));
    // As filled in by an administrator, with unused ones left empty.
    let defaults = fs::read_to_string("/etc/default/etcd").unwrap();
    let (client, peer, data) = (url(), url(), dir.path().join("data"));
    let filled = format!(
        "ETCD_DATA_DIR={}\nETCD_LISTEN_CLIENT_URLS={client}\nETCD_ADVERTISE_CLIENT_URLS={client}\n\
         ETCD_LISTEN_PEER_URLS={peer}\nETCD_INITIAL_ADVERTISE_PEER_URLS={peer}\n\
         ETCD_INITIAL_CLUSTER=\nETCD_INITIAL_CLUSTER_STATE=\nETCD_CERT_FILE=\nETCD_KEY_FILE=\nETCD_TRUSTED_CA_FILE=\n\
         ETCD_CLIENT_CERT_AUTH=\nETCD_QUOTA_BACKEND_BYTES=\nETCD_SNAPSHOT_COUNT=\nETCD_AUTO_COMPACTION_MODE=\n",
        data.display()
    );
    let environment = variables(settings("Environment").chain(defaults.lines()).chain(filled.lines()));
    let command = settings("ExecStart").next_back().unwrap();
    let arguments = command.split(' ').skip(1).flat_map(|word| match word.strip_prefix('$') {
        Some(name) => environment[name].split_whitespace(),
        None => word.split_whitespace(),
    });
    let service = Service::start(dir.path(), &environment, &arguments.collect::<Vec<_>>());
    service.says("READY=1").await;
    let mut kv = KvClient::connect(client).await.expect("who says that it is ready listens");
    kv.put(PutRequest { key: bytes("k"), ..PutRequest::default() }).await.unwrap();
    let pid = service.process.id().to_string();
    assert!(Command::new("kill").args(["-TERM", &pid]).status().unwrap().success());
    service.says("STOPPING=1").await;
}

#[tokio::test]
async fn what_etcd_reads_from_the_environment_is_read_from_there() {
    let dir = tempfile::tempdir().unwrap();
    let (client, peer, metrics) = (url(), url(), url());
    let data = dir.path().join("data").display().to_string();
    let cluster = format!("n1={peer}");
    let set = [
        ("ETCD_NAME", "n1"),
        ("ETCD_DATA_DIR", &data),
        ("ETCD_LISTEN_CLIENT_URLS", &client),
        ("ETCD_ADVERTISE_CLIENT_URLS", "http://clients:2379"),
        ("ETCD_LISTEN_METRICS_URLS", &metrics),
        ("ETCD_LISTEN_PEER_URLS", &peer),
        ("ETCD_INITIAL_ADVERTISE_PEER_URLS", &peer),
        ("ETCD_INITIAL_CLUSTER", &cluster),
        ("ETCD_INITIAL_CLUSTER_STATE", "new"),
        ("ETCD_INITIAL_CLUSTER_TOKEN", "token"),
        ("ETCD_QUOTA_BACKEND_BYTES", "123456789"),
        ("ETCD_MAX_REQUEST_BYTES", "1000"),
        ("ETCD_LOG_LEVEL", "warn"),
    ];
    let mut environment: BTreeMap<String, String> =
        set.into_iter().map(|(name, value)| (name.to_owned(), value.to_owned())).collect();
    let service = Service::start(dir.path(), &environment, &[]);
    service.says("READY=1").await;
    let channel = Channel::from_shared(client).unwrap().connect_lazy();
    let status = MaintenanceClient::new(channel.clone()).status(StatusRequest {}).await.unwrap().into_inner();
    assert_eq!(status.db_size_quota, 123_456_789);
    let members = ClusterClient::new(channel.clone()).member_list(MemberListRequest { linearizable: true }).await;
    let member = members.unwrap().into_inner().members.remove(0);
    assert_eq!((member.name.as_str(), member.peer_ur_ls), ("n1", vec![peer]));
    assert_eq!(member.client_ur_ls, ["http://clients:2379"]);
    let large = PutRequest { key: bytes("k"), value: vec![0; 2_000].into(), ..PutRequest::default() };
    let refused = KvClient::new(channel).put(large).await.unwrap_err();
    assert_eq!(refused.message(), "etcdserver: request is too large");
    assert!(!fs::read_to_string(&service.log).unwrap().contains("INFO"), "it tells more than was asked for");
    tokio::net::TcpStream::connect(metrics.trim_start_matches("http://")).await.unwrap();
    drop(service);

    // The data directory belongs to a cluster with another token.
    environment.insert("ETCD_INITIAL_CLUSTER_TOKEN".to_owned(), "other".to_owned());
    let mut refused = Command::new(env!("CARGO_BIN_EXE_raft-store"));
    let log = refused.env_clear().envs(&environment).output().unwrap();
    assert!(String::from_utf8(log.stderr).unwrap().contains("--initial-cluster-token"));
}

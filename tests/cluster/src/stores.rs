//! The stores that the API server can use. Each test starts its own, in a temporary folder.

use std::{
    fs::{self, File},
    net::TcpListener as StdListener,
    path::Path,
    process::{Child, Command, Stdio},
    sync::Arc,
};

use apiserver::storage::{EtcdStore, Store};
use forestay_data_dir::store::InProcessStore;
use proto::etcdserverpb::RangeRequest;
use raft_store::{Engine, Member, Options};
use tempfile::TempDir;
use tokio::{net::TcpListener, task::JoinHandle};
use tonic::transport::Channel;

use crate::eventually;

/// The path in Debian's package etcd-server.
const ETCD: &str = "/usr/bin/etcd";
/// Attempts to start etcd, since another process may take a free port first.
const STARTS_MAX: usize = 5;

/// A store, and how the API server connects to it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StoreKind {
    /// raft-store in the same process, in memory.
    InMemory,
    /// raft-store in the same process, on RocksDB.
    OnRocksDb,
    /// raft-store over gRPC.
    OverGrpc,
    /// A follower of a cluster of three, in the same process.
    AmongThree,
    /// The same over gRPC.
    AmongThreeOverGrpc,
    /// A real etcd, for comparison.
    Etcd,
}

/// A running store.
pub struct RunningStore {
    pub store: Arc<dyn Store>,
    backend: Backend,
    _folder: TempDir,
}

enum Backend {
    /// The member that is used, and the others of its cluster.
    Member {
        node: Member,
        serving: Option<JoinHandle<anyhow::Result<()>>>,
        others: Vec<Member>,
    },
    Process(#[expect(dead_code, reason = "ends with its owner")] Etcd),
}

impl StoreKind {
    pub fn is_of_three(self) -> bool {
        matches!(self, Self::AmongThree | Self::AmongThreeOverGrpc)
    }

    /// Starts a store of this kind; `None` if etcd is not installed.
    pub async fn start(self) -> Option<RunningStore> {
        let folder = tempfile::tempdir().unwrap();
        match self {
            Self::InMemory => Some(RunningStore::in_process(Engine::Memory, folder).await),
            Self::OnRocksDb => Some(RunningStore::in_process(Engine::RocksDb, folder).await),
            Self::OverGrpc => {
                let node = member(Engine::Memory, &folder).await;
                Some(RunningStore::over_grpc(node, Vec::new(), folder).await)
            }
            Self::AmongThree => {
                let (node, others) = three(&folder).await;
                let store = Arc::new(InProcessStore(node.clone()));
                Some(RunningStore { store, backend: Backend::Member { node, serving: None, others }, _folder: folder })
            }
            Self::AmongThreeOverGrpc => {
                let (node, others) = three(&folder).await;
                Some(RunningStore::over_grpc(node, others, folder).await)
            }
            Self::Etcd if Path::new(ETCD).exists() => Some(RunningStore::etcd(folder).await),
            Self::Etcd => {
                skips::skip("etcd", format_args!("{ETCD} is missing (Debian: apt-get install etcd-server)"));
                None
            }
        }
    }
}

impl RunningStore {
    async fn in_process(engine: Engine, folder: TempDir) -> Self {
        let node = member(engine, &folder).await;
        let store = Arc::new(InProcessStore(node.clone()));
        Self { store, backend: Backend::Member { node, serving: None, others: Vec::new() }, _folder: folder }
    }

    async fn over_grpc(node: Member, others: Vec<Member>, folder: TempDir) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let store = store_at(&format!("http://{}", listener.local_addr().unwrap()));
        let serving = tokio::spawn({
            let node = node.clone();
            async move { node.serve(listener, None).await }
        });
        Self { store, backend: Backend::Member { node, serving: Some(serving), others }, _folder: folder }
    }

    async fn etcd(folder: TempDir) -> Self {
        let (etcd, store) = Etcd::start(folder.path()).await;
        Self { store, backend: Backend::Process(etcd), _folder: folder }
    }

    /// Stops the store. Calls to the returned handle fail.
    pub async fn stop(self) -> Arc<dyn Store> {
        if let Backend::Member { node, serving, others } = self.backend {
            node.shutdown().await.unwrap();
            if let Some(serving) = serving {
                serving.await.unwrap().unwrap();
            }
            for other in others {
                other.shutdown().await.unwrap();
            }
        }
        self.store
    }
}

async fn member(engine: Engine, folder: &TempDir) -> Member {
    let options = Options { data_dir: folder.path().join("store"), engine, ..Options::default() };
    Member::start(options).await.unwrap()
}

/// Starts a cluster of three members. Returns a follower, and the other two.
async fn three(folder: &TempDir) -> (Member, Vec<Member>) {
    // All ports are bound at the same time, so that they differ.
    let held = [(); 3].map(|()| StdListener::bind("127.0.0.1:0").unwrap());
    let urls = held.each_ref().map(|listener| format!("http://{}", listener.local_addr().unwrap()));
    drop(held);
    let members = urls.iter().enumerate().map(|(index, url)| format!("n{index}={url}")).collect::<Vec<_>>().join(",");
    let cluster = raft_store::Cluster::parse(&members, "contract").unwrap();
    let starting = urls.iter().enumerate().map(|(index, url)| {
        Member::start(Options {
            name: format!("n{index}"),
            data_dir: folder.path().join(format!("n{index}")),
            engine: Engine::RocksDb,
            advertise_peer_urls: vec![url.clone()],
            bootstrap: raft_store::Bootstrap::NewCluster(cluster.clone()),
            peering: Some(raft_store::Peering { listen_urls: vec![url.clone()], tls: None }),
            ..Options::default()
        })
    });
    let mut nodes: Vec<Member> = futures::future::join_all(starting).await.into_iter().map(Result::unwrap).collect();
    let leader = eventually("one of them leads", || async {
        let leader = nodes[0].status().await.ok()?.leader;
        nodes.iter().position(|node| node.member_id() == leader)
    })
    .await;
    let node = nodes.remove((leader + 1) % 3);
    (node, nodes)
}

/// A cluster of three members that is used over gRPC, and its members in the order in which the client tries them.
pub async fn three_members_over_grpc(folder: &TempDir) -> (Arc<dyn Store>, Vec<Member>) {
    let (node, others) = three(folder).await;
    let nodes = [vec![node], others].concat();
    let mut channels = Vec::new();
    for node in nodes.clone() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        channels.push(channel_to(&format!("http://{}", listener.local_addr().unwrap())));
        tokio::spawn(async move { node.serve(listener, None).await });
    }
    (Arc::new(EtcdStore::new(channels)), nodes)
}

fn store_at(address: &str) -> Arc<dyn Store> {
    Arc::new(EtcdStore::new([channel_to(address)]))
}

fn channel_to(address: &str) -> Channel {
    Channel::from_shared(address.to_owned()).unwrap().tcp_nodelay(true).connect_lazy()
}

/// An etcd process, killed on drop.
struct Etcd(Child);

impl Etcd {
    /// Starts etcd on free ports, and waits until it is ready.
    async fn start(folder: &Path) -> (Self, Arc<dyn Store>) {
        let log = folder.join("etcd.log");
        for start in 0..STARTS_MAX {
            let (mut etcd, address) = Self::spawn(&folder.join(format!("etcd-{start}")), &log);
            let store = store_at(&address);
            let answers = eventually("etcd answers", || {
                let (has_ended, store) = (etcd.0.try_wait().unwrap().is_some(), store.clone());
                async move {
                    let read = RangeRequest { key: "a".into(), ..RangeRequest::default() };
                    if has_ended { Some(false) } else { store.range(read).await.ok().map(|_| true) }
                }
            })
            .await;
            if answers {
                return (etcd, store);
            }
        }
        panic!("etcd ended at each start: {}", fs::read_to_string(log).unwrap())
    }

    fn spawn(data: &Path, log: &Path) -> (Self, String) {
        // Both ports are bound at the same time, so that they differ.
        let held = [(); 2].map(|()| StdListener::bind("127.0.0.1:0").unwrap());
        let [client, peer] = held.each_ref().map(|listener| format!("http://{}", listener.local_addr().unwrap()));
        drop(held);
        let log = File::options().create(true).append(true).open(log).unwrap();
        let child = Command::new(ETCD)
            .arg(format!("--data-dir={}", data.display()))
            .args([format!("--listen-client-urls={client}"), format!("--advertise-client-urls={client}")])
            .args([format!("--listen-peer-urls={peer}"), format!("--initial-advertise-peer-urls={peer}")])
            .arg(format!("--initial-cluster=default={peer}"))
            .stdin(Stdio::null())
            .stdout(log.try_clone().unwrap())
            .stderr(log)
            .spawn()
            .unwrap();
        (Self(child), client)
    }
}

impl Drop for Etcd {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

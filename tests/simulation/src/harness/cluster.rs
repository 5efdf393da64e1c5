//! The hosts of a cluster, and the components that they run.

use std::{sync::Arc, time::Duration};

use api_client::Client;
use apiserver::{Server, storage::testing::MemoryStore};
use futures::{FutureExt, future::BoxFuture};
use process_runtime::grpc::SYSTEM_MASTERS;
use proto::k8s::coordination::v1::Lease;

use super::{
    host::{Host, Process, milliseconds},
    network::Network,
    recorder::Recorder,
    store::StoreConnection,
};
use crate::{history::Violation, nodes};

/// Shorter than by default, as is the next, so that a node can be lost within a run.
const NODE_MONITOR_GRACE: Duration = Duration::from_secs(10);
const LOST_NODE_SECONDS: u32 = 3;
const LOAD_BALANCER_ADDRESSES: &str = "192.0.2.1-192.0.2.32";

pub struct Cluster {
    pub store: MemoryStore,
    pub recorder: Arc<Recorder>,
    network: Arc<Network>,
    pub apiservers: Vec<Arc<Host>>,
    pub controllers: Vec<Arc<Host>>,
    pub schedulers: Vec<Arc<Host>>,
    pub nodes: Vec<Arc<Host>>,
}

type Component = fn(Arc<Cluster>, Process) -> BoxFuture<'static, anyhow::Result<()>>;

impl Cluster {
    pub async fn start(recorder: Arc<Recorder>) -> Arc<Self> {
        let hosts = |role: &str, count: u32| -> Vec<Arc<Host>> {
            (1..=count).map(|number| Host::new(&format!("{role}-{number}"), &recorder)).collect()
        };
        let cluster = Arc::new(Self {
            store: MemoryStore::new(),
            recorder: recorder.clone(),
            network: Arc::default(),
            apiservers: hosts("apiserver", 2),
            controllers: hosts("controllers", 2),
            schedulers: hosts("scheduler", 2),
            nodes: hosts("node", 3),
        });
        tokio::spawn(recorder.clone().follow(cluster.store.clone()));
        cluster.run(&cluster.apiservers, |cluster, process| cluster.apiserver(process).boxed()).await;
        cluster.run(&cluster.nodes, |cluster, process| cluster.kubelet(process).boxed()).await;
        cluster.run(&cluster.controllers, |cluster, process| cluster.controller_manager(process).boxed()).await;
        cluster.run(&cluster.schedulers, |cluster, process| cluster.scheduler(process).boxed()).await;
        tokio::spawn(nodes::attacher::run(cluster.administrator("attacher")));
        cluster
    }

    /// A client on a host of its own, which no fault strikes.
    pub fn administrator(&self, name: &str) -> Client {
        self.network.client(&Host::new(name, &self.recorder).start_process(), name, &[SYSTEM_MASTERS])
    }

    pub fn hosts(&self) -> impl Iterator<Item = &Arc<Host>> {
        [&self.apiservers, &self.controllers, &self.schedulers, &self.nodes].into_iter().flatten()
    }

    /// The holder of a lease in `kube-system`.
    pub fn leader(&self, lease: &str) -> Option<&Arc<Host>> {
        let record = self.recorder.record.lock();
        let holder = record.state.get::<Lease>("kube-system", lease)?.spec.as_ref()?.holder_identity.as_ref()?;
        self.hosts().find(|host| host.name == *holder)
    }

    async fn run(self: &Arc<Self>, hosts: &[Arc<Host>], component: Component) {
        for host in hosts {
            tokio::spawn(self.clone().supervise(host.clone(), component));
            tokio::time::sleep(milliseconds(1_000, 2_000)).await;
        }
    }

    /// Starts a component again after each crash: at once, or so late that another instance takes over.
    async fn supervise(self: Arc<Self>, host: Arc<Host>, component: Component) {
        loop {
            let process = host.start_process();
            tokio::select! {
                biased;
                () = process.crashed.triggered() => {}
                ended = component(self.clone(), process.clone()) => {
                    let message = format!("{} has ended: {ended:?}", host.name);
                    let violation = Violation { invariant: "components keep running", message, keys: Vec::new() };
                    return self.recorder.violate(violation);
                }
            }
            let downtime =
                if rand::random_ratio(2, 3) { milliseconds(200, 1_000) } else { milliseconds(1_000, 12_000) };
            tokio::time::sleep(downtime).await;
            self.recorder.note(format!("{} starts again", host.name));
        }
    }

    async fn apiserver(self: Arc<Self>, process: Process) -> anyhow::Result<()> {
        let options = apiserver::ApiOptions {
            garbage_collection: true,
            lost_node_seconds: LOST_NODE_SECONDS.into(),
            // Small ranges, in which random choices collide.
            service_cidr: ipnet::Ipv4Net::new_assert([10, 96, 0, 0].into(), 27).into(),
            node_ports: 30000..=30031,
            ..Default::default()
        };
        let store = StoreConnection { store: self.store.clone(), process: process.clone() };
        let server = Server::with_clock(options.into(), Arc::new(store), process.host.clone());
        let (crashed, stopped) = (process.crashed.clone(), server.api().shutdown.clone());
        tokio::spawn(async move {
            crashed.triggered().await;
            stopped.trigger();
        });
        server.start().await;
        self.network.listen(process, server.clone());
        server.api().shutdown.triggered().await;
        Ok(())
    }

    async fn controller_manager(self: Arc<Self>, process: Process) -> anyhow::Result<()> {
        let options = controllers::Options {
            identity: Some(process.host.name.clone()),
            clock: process.host.clone(),
            load_balancer_addresses: vec![LOAD_BALANCER_ADDRESSES.parse().expect("it is a range")],
            node_monitor_grace: NODE_MONITOR_GRACE,
            eviction_after: Duration::from_secs(LOST_NODE_SECONDS.into()),
            ..controllers::Options::default()
        };
        let client = self.network.client(&process, "system:kube-controller-manager", &[]);
        controllers::run(options, client, process.crashed).await
    }

    async fn scheduler(self: Arc<Self>, process: Process) -> anyhow::Result<()> {
        let options = scheduler::Options { identity: Some(process.host.name.clone()), ..scheduler::Options::default() };
        let client = self.network.client(&process, "system:kube-scheduler", &[]);
        scheduler::run(options, client, process.crashed).await
    }

    async fn kubelet(self: Arc<Self>, process: Process) -> anyhow::Result<()> {
        let name = process.host.name.clone();
        let client = self.network.client(&process, &format!("system:node:{name}"), &["system:nodes"]);
        nodes::kubelet::run(name, client, process.host).await;
        Ok(())
    }
}

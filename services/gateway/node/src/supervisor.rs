//! Receives this node's tables from a master, and keeps a [`Runner`] for each.

use std::{
    collections::BTreeMap,
    convert::Infallible,
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};

use anyhow::{Context, Result, bail};
use api_client::Backoff;
use futures::future::join_all;
use gateway_controller::GatewayId;
use gateway_table::{Message, Update};
use proto::forestay::cluster::v1::{GatewayUpdate, WatchGatewaysRequest, gateways_client::GatewaysClient};
use proxy::gateways::Proxies;
use tokio::{
    sync::{Mutex, Semaphore, watch},
    task::JoinSet,
    time::{sleep, timeout},
};
use tonic::transport::Channel;
use tracing::{debug, warn};

use crate::{
    directory::Directory,
    instance::Instance,
    runner::{self, Desired, Options, Runner},
};

const METRICS_TIMEOUT: Duration = Duration::from_secs(5);

/// Dropping the supervisor leaves the proxies running.
pub struct Supervisor {
    options: Options,
    proxies: watch::Sender<Proxies>,
    tasks: JoinSet<()>,
    /// By uid.
    desired: BTreeMap<String, watch::Sender<Desired>>,
    /// A runner holds its Gateway's lock and a slot until its proxy has exited.
    locks: BTreeMap<String, Arc<Mutex<()>>>,
    slots: Arc<Semaphore>,
}

impl Supervisor {
    /// Takes over the proxies that an earlier process left running. This needs no master.
    pub async fn adopt(options: Options) -> Self {
        let mut supervisor = Self {
            slots: Arc::new(Semaphore::new(options.gateways_max)),
            options,
            proxies: watch::Sender::default(),
            tasks: JoinSet::new(),
            desired: BTreeMap::new(),
            locks: BTreeMap::new(),
        };
        let mut adoptions = Vec::new();
        for directory in Directory::list(&supervisor.options.directory) {
            let uid = directory.gateway.uid.clone();
            let mut runner = Runner::new(supervisor.options.clone(), directory, supervisor.proxies.clone());
            adoptions.push(async move {
                runner.adopt().await;
                (uid, runner)
            });
        }
        for (uid, runner) in join_all(adoptions).await {
            supervisor.spawn(uid, runner);
        }
        supervisor
    }

    pub fn proxies(&self) -> watch::Receiver<Proxies> {
        self.proxies.subscribe()
    }

    /// Follows a master while the cluster has Gateways. `channel` must present the node's certificate.
    pub async fn run(mut self, channel: Channel, mut has_gateways: watch::Receiver<Option<bool>>) -> Infallible {
        loop {
            let state = *has_gateways.borrow_and_update();
            if state == Some(false) {
                self.retain(&[]);
            }
            tokio::select! {
                Ok(()) = has_gateways.changed() => {}
                never = self.follow(&channel), if state == Some(true) => match never {},
                else => std::future::pending::<!>().await,
            }
        }
    }

    async fn follow(&mut self, channel: &Channel) -> Infallible {
        let mut backoff = Backoff::new(Duration::from_millis(100), Duration::from_secs(3));
        loop {
            let Err(error) = self.receive(channel.clone(), &mut backoff).await;
            let error = format!("{error:#}");
            if backoff.failures() == 5 {
                warn!(error, "cannot receive Gateway configuration; proxies keep their current routes");
            }
            debug!(error, "reconnecting to the Gateway configuration stream");
            sleep(backoff.wait()).await;
        }
    }

    async fn receive(&mut self, channel: Channel, backoff: &mut Backoff) -> Result<Infallible> {
        // A limit would let one large table block those of all other Gateways.
        let mut client = GatewaysClient::new(channel).max_decoding_message_size(usize::MAX);
        let mut stream =
            client.watch(WatchGatewaysRequest { node: self.options.node_name.clone() }).await?.into_inner();
        while let Some(message) = stream.message().await? {
            self.retain(&message.uids);
            if let Some(update) = message.update {
                self.apply(update)?;
            }
            backoff.reset();
        }
        bail!("the master closed the stream")
    }

    /// Stops the proxies of all other Gateways.
    fn retain(&mut self, uids: &[String]) {
        for (_, desired) in self.desired.extract_if(.., |uid, _| !uids.contains(uid)) {
            desired.send_modify(|desired| desired.is_removed = true);
        }
    }

    fn apply(&mut self, GatewayUpdate { uid, namespace, name, table }: GatewayUpdate) -> Result<()> {
        let update = Update::decode(table).context("cannot decode a routing table")?;
        if !self.desired.contains_key(&uid) {
            match Directory::of(&self.options.directory, GatewayId { namespace, name, uid: uid.clone() }) {
                Some(directory) => {
                    self.spawn(uid.clone(), Runner::new(self.options.clone(), directory, self.proxies.clone()))
                }
                None => warn!(uid, "ignoring a Gateway with an invalid name"),
            }
        }
        if let Some(desired) = self.desired.get(&uid) {
            desired.send_modify(|desired| desired.table.apply(update));
        }
        Ok(())
    }

    fn spawn(&mut self, uid: String, runner: Runner) {
        while self.tasks.try_join_next().is_some() {}
        self.locks.retain(|_, lock| Arc::strong_count(lock) > 1);
        let (lock, slots) = (self.locks.entry(uid.clone()).or_default().clone(), self.slots.clone());
        let desired = self.desired.entry(uid).or_default().subscribe();
        self.tasks.spawn(async move {
            let (_lock, mut removed) = (lock.lock().await, desired.clone());
            let _slot = tokio::select! {
                slot = slots.acquire() => slot.ok(),
                () = async { while removed.changed().await.is_ok() {} } => None,
            };
            runner.run(desired).await;
        });
    }
}

/// Kills all proxies in `directory`, and removes their files.
///
/// # Errors
/// Returns an error if a process does not exit, or a file cannot be removed.
pub async fn clean_up(directory: &Path) -> Result<()> {
    for directory in Directory::list(directory) {
        runner::remove(&directory, Duration::ZERO).await?;
    }
    Ok(())
}

/// The Prometheus metrics of the proxies in `directory` that respond.
pub async fn metrics(directory: PathBuf) -> String {
    async fn read(directory: Directory) -> Option<String> {
        let instance = Instance::list(&directory).into_iter().next()?;
        let mut control = instance.connect().await.ok()?;
        timeout(METRICS_TIMEOUT, control.metrics(&directory.key())).await.ok()?.ok()
    }
    let samples: Vec<String> =
        join_all(Directory::list(&directory).into_iter().map(read)).await.into_iter().flatten().collect();
    gateway_proxy::merge_metrics(&samples)
}

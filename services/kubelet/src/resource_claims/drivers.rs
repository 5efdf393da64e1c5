//! The drivers of dynamic resources that have registered, calls to them, and the end of their ResourceSlices once they are gone.
//!
//! Follows `DRAPluginManager`.

use std::{
    collections::{BTreeMap, BTreeSet, HashMap},
    error::Error as _,
    path::PathBuf,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use api_client::Selection;
use async_trait::async_trait;
use kubelet_host::{grpc::client::unary, retry::Retry, tasks};
use parking_lot::Mutex;
use process_runtime::{shutdown::Shutdown, tick};
use prost::Message;
use proto::{
    Kind,
    k8s::{meta::v1::DeleteOptions, resource::v1::ResourceSlice},
};
use tokio::time::{sleep, timeout};
use tonic::{Code, transport::Channel};
use tracing::{info, warn};

use super::{ClaimManager, health::HealthTable, health_stream::HealthStream};
use crate::plugin_registration::{Plugin, PluginHandler, Rejection, connect};

/// The services of which a driver must have one, the preferred first. Their messages are alike.
pub const SERVICES: [&str; 2] = ["v1.DRAPlugin", "v1beta1.DRAPlugin"];
/// How long a driver may take for an answer.
const ANSWER_MAX: Duration = Duration::from_secs(45);
/// How long a driver may be gone until its devices are no longer offered. It may only be restarted.
pub const LOST_AFTER: Duration = Duration::from_secs(30);
/// Time between two checks that an instance still runs: one that is killed leaves its sockets.
const CHECK_INTERVAL: Duration = Duration::from_secs(5);
/// Delay before the API is asked again.
const RETRY: Duration = Duration::from_secs(1);
const RETRY_MAX: Duration = Duration::from_mins(5);

/// The connection to an instance of a driver.
#[derive(Clone)]
pub struct Connection {
    channel: Channel,
    service: &'static str,
}

impl Connection {
    /// Calls a method of the driver's service.
    pub async fn call<A: Message + Default + 'static>(
        &self,
        method: &str,
        request: impl Message + 'static,
    ) -> Result<A, String> {
        let service = format!("k8s.io.kubelet.pkg.apis.dra.{}", self.service);
        match timeout(ANSWER_MAX, unary(&self.channel, &service, method, request)).await {
            Ok(answer) => answer.map_err(|status| format!("{method}: {}", status.message())),
            Err(_) => Err(format!("{method}: the driver did not respond within {ANSWER_MAX:?}")),
        }
    }

    /// Whether a gRPC server is at the other end. Any answer will do, also that it has no such service, and a slow one.
    async fn is_open(&self) -> bool {
        let answer = timeout(CHECK_INTERVAL, unary::<()>(&self.channel, "grpc.health.v1.Health", "Check", ())).await;
        !matches!(answer, Ok(Err(status)) if status.code() == Code::Unavailable || status.source().is_some())
    }
}

/// A registered instance of a driver.
struct Instance {
    endpoint: PathBuf,
    connection: Connection,
    is_running: Arc<AtomicBool>,
    /// Its own: the stream of an earlier registration cannot write into it.
    health: Arc<Mutex<HealthTable>>,
    /// Ends its tasks.
    ended: Shutdown,
}

impl Drop for Instance {
    fn drop(&mut self) {
        self.ended.trigger();
    }
}

#[derive(Default)]
pub struct Drivers {
    /// By name. In a rolling update a driver has two.
    instances: BTreeMap<String, Vec<Instance>>,
    /// Drivers without a running instance, each with what ends the task that withdraws its devices.
    lost: HashMap<String, Shutdown>,
}

impl Drivers {
    fn running(&self, driver: &str) -> Option<&Instance> {
        self.instances.get(driver)?.iter().rfind(|instance| instance.is_running.load(Ordering::Relaxed))
    }

    /// The newest instance that runs; if none seems to, the newest.
    fn current(&self, driver: &str) -> Option<&Instance> {
        self.running(driver).or_else(|| self.instances.get(driver)?.last())
    }

    pub fn connection(&self, driver: &str) -> Result<Connection, String> {
        let connection = self.current(driver).map(|instance| instance.connection.clone());
        connection.ok_or_else(|| format!("DRA driver {driver} is not registered"))
    }

    /// What each driver says about its devices.
    pub fn health(&self) -> BTreeMap<String, Arc<Mutex<HealthTable>>> {
        self.instances.keys().filter_map(|name| Some((name.clone(), self.current(name)?.health.clone()))).collect()
    }

    fn remove(&mut self, plugin: &Plugin) {
        if let Some(instances) = self.instances.get_mut(&plugin.name) {
            instances.retain(|instance| instance.endpoint != plugin.endpoint);
        }
        self.instances.retain(|_, instances| !instances.is_empty());
    }
}

impl ClaimManager {
    /// Withdraws the devices of drivers that were removed while no kubelet ran.
    pub async fn withdraw_at_start(self: Arc<Self>) {
        let mut retry = Retry::new(RETRY, RETRY_MAX);
        let listed = async {
            loop {
                match self.slices("").await {
                    Ok(slices) => return slices,
                    Err(_) => sleep(retry.wait()).await,
                }
            }
        };
        let slices = tokio::select! {
            () = self.shutdown.triggered() => return,
            slices = listed => slices,
        };
        let drivers: BTreeSet<String> = slices.into_iter().filter_map(|slice| Some(slice.spec?.driver)).collect();
        drivers.iter().for_each(|driver| self.reconsider(driver));
    }

    /// Starts or stops the withdrawal of a driver's devices, after a change of its instances.
    fn reconsider(self: &Arc<Self>, driver: &str) {
        let mut drivers = self.drivers.lock();
        if drivers.running(driver).is_some() {
            if let Some(withdrawal) = drivers.lost.remove(driver) {
                withdrawal.trigger();
            }
        } else if !drivers.lost.contains_key(driver) {
            let (manager, driver, ended) = (self.clone(), driver.to_owned(), self.shutdown.child());
            drivers.lost.insert(driver.clone(), ended.clone());
            // From now on, and not from when the task first runs.
            let waited = sleep(LOST_AFTER);
            tasks::spawn(async move {
                let withdrawn = async {
                    waited.await;
                    manager.withdraw(&driver).await;
                };
                tokio::select! {
                    biased;
                    () = ended.triggered() => {}
                    () = withdrawn => {}
                }
            });
        }
    }

    /// Deletes the ResourceSlices that a driver has on this node.
    async fn withdraw(&self, driver: &str) {
        let mut retry = Retry::new(RETRY, RETRY_MAX);
        while let Err(error) = self.delete_slices(driver).await {
            if retry.should_log(&error) {
                warn!(driver, %error, "cannot withdraw the devices of an unregistered driver, retrying");
            }
            sleep(retry.wait()).await;
        }
    }

    async fn delete_slices(&self, driver: &str) -> Result<(), api_client::Error> {
        for slice in self.slices(&format!(",spec.driver={driver}")).await? {
            let name = &slice.meta().name;
            match self.client.delete::<ResourceSlice>("", name, DeleteOptions::default()).await {
                Err(error) if !error.is_not_found() => return Err(error),
                _ => info!(driver, name, "deleted a ResourceSlice because its driver is no longer registered"),
            }
        }
        Ok(())
    }

    /// The ResourceSlices of this node. `more_fields` continues the field selector.
    async fn slices(&self, more_fields: &str) -> Result<Vec<ResourceSlice>, api_client::Error> {
        let fields = format!("spec.nodeName={}{more_fields}", self.node);
        Ok(self.client.list("", Selection { fields, ..Default::default() }).await?.0)
    }

    /// Keeps `is_running` of an instance up to date.
    async fn check(self: Arc<Self>, driver: String, connection: Connection, is_running: Arc<AtomicBool>) {
        loop {
            tick::sleep(CHECK_INTERVAL).await;
            let is_open = connection.is_open().await;
            if is_running.swap(is_open, Ordering::Relaxed) != is_open {
                info!(driver, reachable = is_open, "a DRA driver's connection state changed");
                self.reconsider(&driver);
            }
        }
    }
}

/// Takes the drivers of plugin registration.
pub struct DraPluginHandler(pub Arc<ClaimManager>);

#[async_trait]
impl PluginHandler for DraPluginHandler {
    fn kind(&self) -> &'static str {
        "DRAPlugin"
    }

    async fn register(&self, plugin: &Plugin) -> Result<(), Rejection> {
        let is_offered = |service: &&str| plugin.versions.iter().any(|version| version == *service);
        let Some(service) = SERVICES.into_iter().find(is_offered) else {
            let (offered, needed) = (plugin.versions.join(" "), SERVICES.join(" or "));
            return Err(Rejection::Unsupported(format!(
                "none of the driver's advertised services [{offered}] is supported: the driver must implement {needed}"
            )));
        };
        let (manager, ended) = (&self.0, self.0.shutdown.child());
        let stream = HealthStream {
            manager: manager.clone(),
            driver: plugin.name.clone(),
            channel: connect(&plugin.endpoint),
            table: Arc::default(),
            ended: ended.clone(),
        };
        let instance = Instance {
            endpoint: plugin.endpoint.clone(),
            connection: Connection { channel: stream.channel.clone(), service },
            is_running: Arc::new(AtomicBool::new(true)),
            health: stream.table.clone(),
            ended: ended.clone(),
        };
        let checked =
            manager.clone().check(plugin.name.clone(), instance.connection.clone(), instance.is_running.clone());
        {
            let mut drivers = manager.drivers.lock();
            drivers.remove(plugin);
            drivers.instances.entry(plugin.name.clone()).or_default().push(instance);
        }
        manager.reconsider(&plugin.name);
        tasks::spawn(stream.run());
        tasks::spawn(async move {
            tokio::select! {
                () = ended.triggered() => {}
                () = checked => {}
            }
        });
        Ok(())
    }

    async fn deregister(&self, plugin: &Plugin) {
        self.0.drivers.lock().remove(plugin);
        self.0.reconsider(&plugin.name);
    }
}

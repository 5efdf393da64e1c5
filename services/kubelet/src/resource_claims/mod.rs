//! Dynamic resources: drivers prepare the devices of a pod's ResourceClaims before it starts, and hear of its end.
//!
//! A scheduler has allocated the devices before, and reserved the claims for the pod.

pub mod health;
mod health_stream;
pub mod prepared;
#[cfg(test)]
mod tests;

use std::{
    collections::{BTreeMap, BTreeSet},
    path::PathBuf,
    sync::Arc,
    time::Duration,
};

use api_client::{Client, Selection};
use async_trait::async_trait;
use model::{
    pod::spec,
    resource_claim::{PodClaim, is_made_for, is_reserved_for},
};
use parking_lot::Mutex;
use process_runtime::shutdown::Shutdown;
use proto::{
    Kind,
    k8s::{
        core::v1::{Container, Pod, ResourceStatus},
        meta::v1::DeleteOptions,
        resource::v1::{ResourceClaim, ResourceSlice},
    },
};
use tokio::sync::mpsc;
use tonic::transport::Channel;
use tracing::{info, warn};

use crate::{
    plugin_api::k8s::io::kubelet::pkg::apis::dra::v1::{
        Claim, NodePrepareResourcesRequest, NodeUnprepareResourcesRequest, dra_plugin_client::DraPluginClient,
    },
    plugin_registration::{Plugin, PluginHandler, connect},
};
use health::{DeviceKey, HealthTable};
use health_stream::HealthStream;
use prepared::{PreparedClaim, PreparedClaims, PreparedDevice};

/// The service that drivers must have.
const SERVICE: &str = "v1.DRAPlugin";
/// How long a driver may take for an answer.
const ANSWER_MAX: Duration = Duration::from_secs(45);
/// How long a driver may be gone until its devices are no longer offered. It may only be restarted.
const LOST_AFTER: Duration = Duration::from_secs(30);

/// A registered driver.
struct Registration {
    endpoint: PathBuf,
    client: DraPluginClient<Channel>,
    /// Its own: the stream of an earlier registration cannot write into it.
    health: Arc<Mutex<HealthTable>>,
    /// Ends its [`HealthStream`].
    ended: Shutdown,
}

impl Drop for Registration {
    fn drop(&mut self) {
        self.ended.trigger();
    }
}

/// The drivers of dynamic resources on a node, and the claims that they have prepared.
pub struct ClaimManager {
    client: Client,
    node: String,
    /// By name. In a rolling update a driver has two instances; the last one is used.
    drivers: Mutex<BTreeMap<String, Vec<Registration>>>,
    claims: Mutex<PreparedClaims>,
    /// One pod at a time: pods may share a claim.
    turn: tokio::sync::Mutex<()>,
    /// None: nothing outlives the process.
    checkpoint: Option<PathBuf>,
    /// Gets the uids of pods with a device whose health has changed.
    changes: mpsc::Sender<String>,
    shutdown: Shutdown,
}

impl ClaimManager {
    /// Reads the checkpoint of an earlier kubelet.
    pub fn open(
        client: Client,
        node: String,
        checkpoint: Option<PathBuf>,
        changes: mpsc::Sender<String>,
        shutdown: Shutdown,
    ) -> Self {
        let claims = checkpoint.as_deref().map(PreparedClaims::read).unwrap_or_default();
        Self {
            client,
            node,
            drivers: Mutex::default(),
            claims: Mutex::new(claims),
            turn: tokio::sync::Mutex::default(),
            checkpoint,
            changes,
            shutdown,
        }
    }

    fn driver(&self, name: &str) -> Result<DraPluginClient<Channel>, String> {
        let driver = self.drivers.lock().get(name).and_then(|instances| Some(instances.last()?.client.clone()));
        driver.ok_or_else(|| format!("DRA driver {name} is not registered"))
    }

    fn save(&self) {
        if let Some(path) = &self.checkpoint
            && let Err(error) = self.claims.lock().write(path)
        {
            warn!(path = %path.display(), %error, "cannot save which ResourceClaims are prepared");
        }
    }

    /// Has the drivers prepare the pod's claims, if they have not yet.
    ///
    /// # Errors
    /// A claim is missing, not allocated or not reserved for the pod, or a driver refuses.
    pub async fn prepare(&self, pod: &Pod) -> Result<(), String> {
        if spec(pod).resource_claims.is_empty() {
            return Ok(());
        }
        let _turn = self.turn.lock().await;
        let mut wanted: BTreeMap<String, Vec<Claim>> = BTreeMap::new();
        let mut uids = Vec::new();
        for claim in self.allocated_claims(pod).await? {
            let (uid, drivers) = (claim.meta().uid.clone(), drivers_of(&claim));
            // If one is missing, nothing is prepared: the pod can be deleted then.
            for driver in &drivers {
                self.driver(driver)?;
            }
            let mut claims = self.claims.lock();
            let prepared = claims.0.entry(uid.clone()).or_insert_with(|| PreparedClaim {
                namespace: claim.meta().namespace.clone(),
                name: claim.meta().name.clone(),
                uid: uid.clone(),
                devices: drivers.iter().map(|driver| (driver.clone(), Vec::new())).collect(),
                ..Default::default()
            });
            prepared.pods.insert(pod.meta().uid.clone());
            if !prepared.is_ready {
                drivers.into_iter().for_each(|driver| wanted.entry(driver).or_default().push(prepared.reference()));
                uids.push(uid);
            }
        }
        // The drivers must hear of the end of these claims, also after a crash.
        self.save();
        for (driver, claims) in wanted {
            self.prepare_with(&driver, claims).await?;
        }
        for uid in uids {
            if let Some(claim) = self.claims.lock().0.get_mut(&uid) {
                claim.is_ready = true;
            }
        }
        self.save();
        Ok(())
    }

    async fn prepare_with(&self, driver: &str, claims: Vec<Claim>) -> Result<(), String> {
        let mut client = self.driver(driver)?;
        let request = NodePrepareResourcesRequest { claims: claims.clone() };
        let answered = answer(client.node_prepare_resources(request)).await;
        let mut answered = answered.map_err(|error| format!("NodePrepareResources: {error}"))?;
        for claim in claims {
            let answer = answered.claims.remove(&claim.uid);
            let answer = answer.ok_or_else(|| format!("NodePrepareResources skipped ResourceClaim {}", claim.name))?;
            if !answer.error.is_empty() {
                return Err(format!("NodePrepareResources failed for ResourceClaim {}: {}", claim.name, answer.error));
            }
            let devices = answer.devices.into_iter().map(|device| PreparedDevice {
                pool: device.pool_name,
                name: device.device_name,
                requests: device.request_names,
                cdi_devices: device.cdi_device_ids,
            });
            if let Some(prepared) = self.claims.lock().0.get_mut(&claim.uid) {
                prepared.devices.insert(driver.to_owned(), devices.collect());
            }
            info!(driver, claim = claim.name, namespace = claim.namespace, "a driver has prepared a claim");
        }
        Ok(())
    }

    /// The claims of a pod, checked as the kubelet of Kubernetes does.
    async fn allocated_claims(&self, pod: &Pod) -> Result<Vec<ResourceClaim>, String> {
        let (namespace, mut claims) = (&pod.meta().namespace, Vec::new());
        for entry in &spec(pod).resource_claims {
            let (name, is_own) = match PodClaim::of(pod, entry) {
                PodClaim::Shared(name) => (name, false),
                PodClaim::Own(name) => (name, true),
                PodClaim::NotNeeded => continue,
                PodClaim::Missing => {
                    return Err(format!("pod claim {}: ResourceClaim not created yet", entry.name));
                }
            };
            let claim = self.client.get::<ResourceClaim>(namespace, name).await;
            let claim = claim.map_err(|error| format!("fetch ResourceClaim {name}: {error}"))?;
            if is_own && !is_made_for(&claim, pod) {
                return Err(format!(
                    "ResourceClaim {name} was not created for pod {} (pod is not owner)",
                    pod.meta().name
                ));
            }
            if claim.status.as_ref().is_none_or(|status| status.allocation.is_none()) {
                return Err(format!(
                    "ResourceClaim {name}: claim not allocated: the pod needs a scheduler that does so"
                ));
            }
            if !is_reserved_for(&claim, pod) {
                let (pod, uid) = (&pod.meta().name, &pod.meta().uid);
                return Err(format!(
                    "pod {pod} ({uid}) is not allowed to use ResourceClaim {name} ({})",
                    claim.meta().uid
                ));
            }
            claims.push(claim);
        }
        Ok(claims)
    }

    /// The devices of a container, by their names in the Container Device Interface.
    pub fn devices(&self, pod: &Pod, container: &Container) -> Vec<String> {
        let uses = container.resources.as_ref().map(|resources| resources.claims.as_slice()).unwrap_or_default();
        if uses.is_empty() {
            return Vec::new();
        }
        self.claims.lock().devices_of(&pod.meta().namespace, uses, &claim_names(pod))
    }

    /// The health of the devices of a pod's claims, by container. Init containers have none, as in Kubernetes.
    pub fn health(&self, pod: &Pod) -> BTreeMap<String, Vec<ResourceStatus>> {
        let mut found = BTreeMap::new();
        if spec(pod).resource_claims.is_empty() {
            return found;
        }
        let tables: BTreeMap<String, Arc<Mutex<HealthTable>>> = self
            .drivers
            .lock()
            .iter()
            .filter_map(|(name, all)| Some((name.clone(), all.last()?.health.clone())))
            .collect();
        let health = |driver: &str, device: &DeviceKey| {
            tables.get(driver).map(|table| table.lock().health(device)).unwrap_or_default()
        };
        let (names, claims) = (claim_names(pod), self.claims.lock());
        for container in &spec(pod).containers {
            let Some(resources) = &container.resources else { continue };
            let statuses = claims.health_of(&pod.meta().uid, &resources.claims, &names, &health);
            if !statuses.is_empty() {
                found.insert(container.name.clone(), statuses);
            }
        }
        found
    }

    /// Tells the drivers that the pod's containers have ended.
    ///
    /// # Errors
    /// A driver does not answer, or refuses. The next call tries again.
    pub async fn unprepare(&self, pod: &str) -> Result<(), String> {
        let is_used = |claim: &PreparedClaim| claim.pods.contains(pod);
        if !self.claims.lock().0.values().any(is_used) {
            return Ok(());
        }
        let _turn = self.turn.lock().await;
        let unused = self.claims.lock().release(pod);
        for claim in unused {
            for driver in claim.devices.keys() {
                let mut client = self.driver(driver)?;
                let request = NodeUnprepareResourcesRequest { claims: vec![claim.reference()] };
                let answered = answer(client.node_unprepare_resources(request)).await;
                let answered = answered.map_err(|error| format!("NodeUnprepareResources: {error}"))?;
                match answered.claims.get(&claim.uid) {
                    Some(answer) if answer.error.is_empty() => {}
                    Some(answer) => {
                        let (name, error) = (&claim.name, &answer.error);
                        return Err(format!("NodeUnprepareResources failed for ResourceClaim {name}: {error}"));
                    }
                    None => return Err(format!("NodeUnprepareResources skipped ResourceClaim {}", claim.name)),
                }
            }
            self.claims.lock().0.remove(&claim.uid);
        }
        self.save();
        Ok(())
    }

    /// Stops offering the devices of a driver that does not come back.
    async fn withdraw(&self, driver: &str) {
        tokio::select! {
            () = self.shutdown.triggered() => return,
            () = tokio::time::sleep(LOST_AFTER) => {}
        }
        if self.drivers.lock().contains_key(driver) {
            return;
        }
        let fields = format!("spec.nodeName={},spec.driver={driver}", self.node);
        let found = self.client.list::<ResourceSlice>("", Selection { fields, ..Default::default() }).await;
        let slices = match found {
            Ok((slices, _)) => slices,
            Err(error) => return warn!(driver, %error, "cannot withdraw the devices of a driver that is gone"),
        };
        for slice in slices {
            let name = &slice.meta().name;
            match self.client.delete::<ResourceSlice>("", name, DeleteOptions::default()).await {
                Err(error) if !error.is_not_found() => warn!(driver, name, %error, "cannot delete a ResourceSlice"),
                _ => info!(driver, name, "deleted a ResourceSlice: its driver is gone"),
            }
        }
    }
}

/// The names of a pod's ResourceClaims, by what the pod calls them.
fn claim_names(pod: &Pod) -> BTreeMap<String, String> {
    let name = |entry| match PodClaim::of(pod, entry) {
        PodClaim::Shared(name) | PodClaim::Own(name) => Some((entry.name.clone(), name.to_owned())),
        PodClaim::NotNeeded | PodClaim::Missing => None,
    };
    spec(pod).resource_claims.iter().filter_map(name).collect()
}

/// The drivers of a claim's devices.
fn drivers_of(claim: &ResourceClaim) -> BTreeSet<String> {
    let allocation = claim.status.as_ref().and_then(|status| status.allocation.as_ref());
    let results = allocation.and_then(|allocation| allocation.devices.as_ref()).map(|devices| &devices.results);
    results.into_iter().flatten().map(|result| result.driver.clone()).collect()
}

async fn answer<T>(call: impl Future<Output = Result<tonic::Response<T>, tonic::Status>>) -> Result<T, String> {
    match tokio::time::timeout(ANSWER_MAX, call).await {
        Ok(Ok(answer)) => Ok(answer.into_inner()),
        Ok(Err(status)) => Err(status.message().to_owned()),
        Err(_) => Err(format!("the driver has not answered within {ANSWER_MAX:?}")),
    }
}

/// Takes the drivers of plugin registration.
pub struct DraPluginHandler(pub Arc<ClaimManager>);

#[async_trait]
impl PluginHandler for DraPluginHandler {
    fn kind(&self) -> &'static str {
        "DRAPlugin"
    }

    async fn register(&self, plugin: &Plugin) -> Result<(), String> {
        if !plugin.versions.iter().any(|version| version == SERVICE) {
            let supported = plugin.versions.join(" ");
            return Err(format!("none of the services [{supported}] is supported: the driver needs {SERVICE}"));
        }
        let stream = HealthStream {
            manager: self.0.clone(),
            driver: plugin.name.clone(),
            channel: connect(&plugin.endpoint),
            table: Arc::default(),
            ended: self.0.shutdown.child(),
        };
        let registration = Registration {
            endpoint: plugin.endpoint.clone(),
            client: DraPluginClient::new(stream.channel.clone()),
            health: stream.table.clone(),
            ended: stream.ended.clone(),
        };
        let mut drivers = self.0.drivers.lock();
        let instances = drivers.entry(plugin.name.clone()).or_default();
        instances.retain(|instance| instance.endpoint != plugin.endpoint);
        instances.push(registration);
        tokio::spawn(stream.run());
        Ok(())
    }

    async fn deregister(&self, plugin: &Plugin) {
        let mut drivers = self.0.drivers.lock();
        let instances = drivers.entry(plugin.name.clone()).or_default();
        instances.retain(|instance| instance.endpoint != plugin.endpoint);
        if !instances.is_empty() {
            return;
        }
        drivers.remove(&plugin.name);
        let (manager, driver) = (self.0.clone(), plugin.name.clone());
        tokio::spawn(async move { manager.withdraw(&driver).await });
    }
}

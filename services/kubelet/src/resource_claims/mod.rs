//! Dynamic resources: drivers prepare the devices of a pod's ResourceClaims before it starts, and hear of its end.
//!
//! A scheduler has allocated the devices before, and reserved the claims for the pod.

mod drivers;
pub mod health;
mod health_stream;
pub mod prepared;
#[cfg(test)]
mod tests;

use std::{
    collections::{BTreeMap, BTreeSet},
    path::PathBuf,
    sync::Arc,
};

use api_client::Client;
use kubelet_host::{tasks, turns::Turns};
use kubelet_pod::spans::uid_span;
use objects::{
    pod::spec,
    resource_claim::{PodClaim, extended_claim_name, extended_requests, is_made_for, is_reserved_for},
};
use parking_lot::Mutex;
use process_runtime::shutdown::Shutdown;
use proto::{
    Kind,
    k8s::{
        core::v1::{Container, Pod, ResourceClaim as ClaimUse, ResourceStatus},
        resource::v1::ResourceClaim,
    },
};
use tokio::sync::{OwnedMutexGuard, mpsc};
use tracing::{debug, info, warn};

use crate::plugin_api::k8s::io::kubelet::pkg::apis::dra::v1::{
    Claim, NodePrepareResourcesRequest, NodePrepareResourcesResponse, NodeUnprepareResourcesRequest,
    NodeUnprepareResourcesResponse,
};
pub use drivers::DraPluginHandler;
use drivers::{Connection, Drivers};
use health::DeviceKey;
use prepared::{PreparedClaim, PreparedClaims, PreparedDevice};

/// What the claim for a pod's extended resources is called beside its `resourceClaims`, which cannot have this name.
const EXTENDED: &str = "<extended-resources>";

/// Namespace and name.
type ClaimName = (String, String);

/// The drivers of dynamic resources on a node, and the claims that they have prepared.
pub struct ClaimManager {
    client: Client,
    node: String,
    drivers: Mutex<Drivers>,
    claims: Mutex<PreparedClaims>,
    /// A lock for each claim that is being worked on: pods may share a claim, and a slow driver must not
    /// hold up the pods of other claims.
    turns: Turns<ClaimName>,
    /// The unknown pods whose claims are being unprepared.
    unpreparing: Mutex<BTreeSet<String>>,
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
            turns: Turns::default(),
            unpreparing: Mutex::default(),
            checkpoint,
            changes,
            shutdown,
        }
    }

    fn driver(&self, name: &str) -> Result<Connection, String> {
        self.drivers.lock().connection(name)
    }

    /// Locks claims. All callers do so in the same order.
    async fn take_turns(&self, claims: BTreeSet<ClaimName>) -> Vec<OwnedMutexGuard<()>> {
        let mut held = Vec::new();
        for claim in claims {
            held.push(self.turns.take(claim).await);
        }
        held
    }

    fn save(&self) {
        if let Some(path) = &self.checkpoint
            && let Err(error) = self.claims.lock().write(path)
        {
            warn!(path = %path.display(), %error, "cannot write the ResourceClaim checkpoint");
        }
    }

    /// Has the drivers prepare the pod's claims, if they have not yet.
    ///
    /// # Errors
    /// A claim is missing, not allocated or not reserved for the pod, or a driver refuses.
    pub async fn prepare(&self, pod: &Pod) -> Result<(), String> {
        if spec(pod).resource_claims.is_empty() && extended_claim_name(pod).is_none() {
            return Ok(());
        }
        let names = claim_names(pod).into_values().map(|name| (pod.meta().namespace.clone(), name)).collect();
        let _turns = self.take_turns(names).await;
        let mut wanted: BTreeMap<String, Vec<Claim>> = BTreeMap::new();
        let mut uids = Vec::new();
        for claim in self.allocated_claims(pod).await? {
            let (uid, drivers) = (claim.meta().uid.clone(), drivers_of(&claim));
            // If one is missing, nothing is prepared: the pod can be deleted then.
            for driver in &drivers {
                self.driver(driver)?;
            }
            let mut claims = self.claims.lock();
            // Drivers may tell claims by their names. Follows `prepareResources`.
            if let Some(old) = claims.namesake(claim.meta()) {
                let (name, old) = (&old.name, &old.uid);
                return Err(format!(
                    "old ResourceClaim with same name {name} and different UID {old} still exists (previous pod force-deleted?!)"
                ));
            }
            let prepared = claims.0.entry(uid.clone()).or_insert_with(|| PreparedClaim {
                namespace: claim.meta().namespace.clone(),
                name: claim.meta().name.clone(),
                uid: uid.clone(),
                devices: drivers.iter().map(|driver| (driver.clone(), Vec::new())).collect(),
                ..Default::default()
            });
            prepared.pods.insert(pod.meta().uid.clone());
            if !prepared.is_ready && !uids.contains(&uid) {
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
        let request = NodePrepareResourcesRequest { claims: claims.clone() };
        let mut answered: NodePrepareResourcesResponse =
            self.driver(driver)?.call("NodePrepareResources", request).await?;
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
                share_id: device.share_id,
            });
            if let Some(prepared) = self.claims.lock().0.get_mut(&claim.uid) {
                prepared.devices.insert(driver.to_owned(), devices.collect());
            }
            info!(driver, claim = claim.name, namespace = claim.namespace, "ResourceClaim prepared");
        }
        Ok(())
    }

    /// The claims of a pod, checked as the kubelet of Kubernetes does.
    async fn allocated_claims(&self, pod: &Pod) -> Result<Vec<ResourceClaim>, String> {
        let mut named: Vec<(&str, bool)> = Vec::new();
        for entry in &spec(pod).resource_claims {
            match PodClaim::of(pod, entry) {
                PodClaim::Shared(name) => named.push((name, false)),
                PodClaim::Own(name) => named.push((name, true)),
                PodClaim::NotNeeded => {}
                PodClaim::Missing => {
                    return Err(format!("pod claim {}: ResourceClaim not created yet", entry.name));
                }
            }
        }
        named.extend(extended_claim_name(pod).map(|name| (name, true)));
        let (namespace, mut claims) = (&pod.meta().namespace, Vec::new());
        for (name, is_own) in named {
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
                    "ResourceClaim {name}: claim not allocated: the pod needs a scheduler that allocates claims"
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
        let mut uses = container.resources.as_ref().map(|resources| resources.claims.clone()).unwrap_or_default();
        let extended = extended_requests(pod, &container.name);
        uses.extend(extended.map(|it| ClaimUse { name: EXTENDED.to_owned(), request: it.request_name.clone() }));
        if uses.is_empty() {
            return Vec::new();
        }
        self.claims.lock().devices_of(&pod.meta().namespace, &uses, &claim_names(pod))
    }

    /// The claims that pods use here, with the devices that drivers have prepared so far.
    pub fn prepared(&self) -> PreparedClaims {
        self.claims.lock().clone()
    }

    /// The health of the devices of a pod's claims, by container. Init containers have none, as in Kubernetes.
    pub fn health(&self, pod: &Pod) -> BTreeMap<String, Vec<ResourceStatus>> {
        let mut found = BTreeMap::new();
        if spec(pod).resource_claims.is_empty() {
            return found;
        }
        let tables = self.drivers.lock().health();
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
        let name = |claim: &PreparedClaim| (claim.namespace.clone(), claim.name.clone());
        let names: BTreeSet<_> = self.claims.lock().0.values().filter(|claim| is_used(claim)).map(name).collect();
        if names.is_empty() {
            return Ok(());
        }
        let _turns = self.take_turns(names).await;
        let unused = self.claims.lock().release(pod);
        for claim in unused {
            for driver in claim.devices.keys() {
                let request = NodeUnprepareResourcesRequest { claims: vec![claim.reference()] };
                let answered: NodeUnprepareResourcesResponse =
                    self.driver(driver)?.call("NodeUnprepareResources", request).await?;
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

    /// Tells the drivers of the end of pods that were deleted while no kubelet ran, or whose drivers were missing. Does not
    /// wait for them. What fails is tried again by the next call.
    pub fn unprepare_unknown(self: &Arc<Self>, is_known: impl Fn(&str) -> bool) {
        let mut pods: BTreeSet<String> = self.claims.lock().0.values().flat_map(|claim| claim.pods.clone()).collect();
        pods.retain(|pod| !is_known(pod) && self.unpreparing.lock().insert(pod.clone()));
        for pod in pods {
            let manager = self.clone();
            tasks::spawn(async move {
                if let Err(error) = manager.unprepare(&pod).await {
                    debug!(parent: &uid_span(&pod), error, "cannot unprepare the claims of an orphaned pod");
                }
                manager.unpreparing.lock().remove(&pod);
            });
        }
    }
}

/// The names of a pod's ResourceClaims, by what the pod calls them.
fn claim_names(pod: &Pod) -> BTreeMap<String, String> {
    let name = |entry| match PodClaim::of(pod, entry) {
        PodClaim::Shared(name) | PodClaim::Own(name) => Some((entry.name.clone(), name.to_owned())),
        PodClaim::NotNeeded | PodClaim::Missing => None,
    };
    let extended = extended_claim_name(pod).map(|name| (EXTENDED.to_owned(), name.to_owned()));
    spec(pod).resource_claims.iter().filter_map(name).chain(extended).collect()
}

/// The drivers of a claim's devices.
fn drivers_of(claim: &ResourceClaim) -> BTreeSet<String> {
    let allocation = claim.status.as_ref().and_then(|status| status.allocation.as_ref());
    let results = allocation.and_then(|allocation| allocation.devices.as_ref()).map(|devices| &devices.results);
    results.into_iter().flatten().map(|result| result.driver.clone()).collect()
}

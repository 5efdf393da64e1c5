//! Device plugins: programs that offer hardware of the node, such as GPUs, as extended resources.
//!
//! A plugin registers by [`registration`], and lists its devices. Before a pod starts, each of its containers gets the
//! devices that it asks for; the [`ledger`] decides which. What the plugin answers then becomes part of the container.

pub mod checkpoint;
pub mod ledger;
pub mod registration;
#[cfg(test)]
mod tests;

use std::{
    collections::{BTreeMap, BTreeSet, HashMap},
    path::{Path, PathBuf},
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};

use futures::future::BoxFuture;
use kubelet_host::{grpc::client::unary, tasks, turns::Turns};
use objects::{
    pod::{containers, is_sidecar, spec},
    resource_claim::extended_requests,
    resources::Amount,
};
use parking_lot::Mutex;
use process_runtime::shutdown::Shutdown;
use prost::Message;
use proto::{
    Kind,
    k8s::core::v1::{Container, Pod, ResourceStatus},
};
use tokio::sync::{mpsc, watch};
use tonic::transport::Channel;
use tracing::{info, warn};

use crate::{
    plugin_api::v1beta1::{
        AllocateRequest, AllocateResponse, ContainerAllocateRequest, ContainerAllocateResponse,
        ContainerPreferredAllocationRequest, DevicePluginOptions, Empty, PreStartContainerRequest,
        PreferredAllocationRequest, PreferredAllocationResponse, device_plugin_client::DevicePluginClient,
        device_plugin_server::SERVICE_NAME,
    },
    plugin_registration::{SocketId, connect, socket_id},
    runtime::{ContainerDevices, Device, Mount},
};
use ledger::{Allocation, Candidates, DeviceCounts, Devices, Ledger, Request};

/// How long a plugin may take to say what it can do.
const OPTIONS_MAX: Duration = Duration::from_secs(10);
/// How long a plugin may take to prepare devices.
const ALLOCATE_MAX: Duration = Duration::from_secs(60);
const PRE_START_MAX: Duration = Duration::from_secs(30);
/// How long the node reports the devices of a plugin that is gone. It may only be restarted.
const LOST_AFTER: Duration = Duration::from_secs(300);
/// Delay before a plugin whose device list has ended is asked again.
const RECONNECT_DELAY: Duration = Duration::from_secs(10);

/// A registered plugin.
#[derive(Clone)]
struct Plugin {
    channel: Channel,
    options: DevicePluginOptions,
    /// Tells it from an earlier plugin of the same resource.
    number: u64,
}

/// The device plugins of a node, and who has which device.
pub struct DeviceManager {
    ledger: Mutex<Ledger>,
    /// By resource.
    plugins: Mutex<HashMap<String, Plugin>>,
    /// By resource, the number of its latest plugin and whether that requires `PreStartContainer`. Outlives the connection.
    latest: Mutex<HashMap<String, (u64, bool)>>,
    /// For each resource one allocation at a time: which devices are free depends on the one before.
    turns: Turns<String>,
    last_number: AtomicU64,
    /// None: nothing outlives the process.
    checkpoint: Option<PathBuf>,
    counts: watch::Sender<DeviceCounts>,
    /// Gets the uids of pods with a device whose health has changed.
    changes: mpsc::Sender<String>,
    shutdown: Shutdown,
}

impl DeviceManager {
    /// Reads the checkpoint of an earlier kubelet.
    pub fn open(checkpoint: Option<PathBuf>, changes: mpsc::Sender<String>, shutdown: Shutdown) -> Self {
        let ledger = checkpoint.as_deref().map(checkpoint::read).unwrap_or_default();
        Self {
            counts: watch::Sender::new(ledger.counts()),
            ledger: Mutex::new(ledger),
            plugins: Mutex::default(),
            latest: Mutex::default(),
            turns: Turns::default(),
            last_number: AtomicU64::new(0),
            checkpoint,
            changes,
            shutdown,
        }
    }

    /// The devices that the node reports.
    pub fn counts(&self) -> watch::Receiver<DeviceCounts> {
        self.counts.subscribe()
    }

    /// Connects to the plugin of a resource, in place of an earlier one, and follows its list of devices.
    ///
    /// # Errors
    /// The name is none of an extended resource, or the plugin does not answer.
    pub async fn connect(self: &Arc<Self>, resource: &str, socket: &Path) -> Result<(), String> {
        if !is_extended(resource) {
            return Err(format!("the ResourceName {resource:?} is invalid: use the form \"example.com/gpu\""));
        }
        let (channel, id) = (connect(socket), socket_id(socket));
        let options = call::<DevicePluginOptions>(&channel, "GetDevicePluginOptions", Empty {}, OPTIONS_MAX).await;
        let options = options.map_err(|error| format!("failed to get device plugin options: {error}"))?;
        let number = self.last_number.fetch_add(1, Ordering::Relaxed) + 1;
        self.latest.lock().insert(resource.to_owned(), (number, options.pre_start_required));
        self.plugins.lock().insert(resource.to_owned(), Plugin { channel: channel.clone(), options, number });
        info!(resource, socket = %socket.display(), "device plugin registered");
        let (manager, resource, socket) = (self.clone(), resource.to_owned(), socket.to_owned());
        tasks::spawn(async move {
            let following = async {
                manager.follow(&resource, number, DevicePluginClient::new(channel)).await;
                tokio::join!(manager.lose(&resource, number), manager.reconnect(&resource, &socket, id));
            };
            tokio::select! {
                () = manager.shutdown.triggered() => {}
                () = following => {}
            }
        });
        Ok(())
    }

    /// A plugin that keeps running after a failure does not register again. One with a new socket does.
    fn reconnect<'a>(
        self: &'a Arc<Self>,
        resource: &'a str,
        socket: &'a Path,
        id: Option<SocketId>,
    ) -> BoxFuture<'a, ()> {
        Box::pin(async move {
            loop {
                tokio::time::sleep(RECONNECT_DELAY).await;
                let is_replaced = self.plugins.lock().contains_key(resource) || socket_id(socket) != id;
                if is_replaced || self.connect(resource, socket).await.is_ok() {
                    return;
                }
            }
        })
    }

    /// Follows a plugin's list of devices until it ends, or another plugin takes its place.
    async fn follow(&self, resource: &str, number: u64, mut client: DevicePluginClient<Channel>) {
        let mut lists = match client.list_and_watch(Empty {}).await {
            Ok(lists) => lists.into_inner(),
            Err(error) => {
                return warn!(resource, error = error.message(), "cannot get the device list from a device plugin");
            }
        };
        while let Ok(Some(list)) = lists.message().await {
            if !self.is_current(resource, number) {
                return;
            }
            let changed = self.ledger.lock().report(resource, &list.devices);
            self.publish(changed).await;
        }
    }

    fn is_current(&self, resource: &str, number: u64) -> bool {
        self.plugins.lock().get(resource).is_some_and(|plugin| plugin.number == number)
    }

    /// Nobody knows how the devices of a plugin are that has ended. Later there are none.
    async fn lose(&self, resource: &str, number: u64) {
        if !self.is_current(resource, number) {
            return;
        }
        self.plugins.lock().remove(resource);
        warn!(resource, "a device plugin disconnected: marking its devices unhealthy");
        self.ledger.lock().lose(resource);
        self.publish(BTreeSet::new()).await;
        tokio::time::sleep(LOST_AFTER).await;
        let is_latest = self.latest.lock().get(resource).is_some_and(|(latest, _)| *latest == number);
        if is_latest {
            self.ledger.lock().resources.insert(resource.to_owned(), Devices::default());
            self.publish(BTreeSet::new()).await;
        }
    }

    /// Reports devices that have changed: to the node's status, to pods that have them, and to the next kubelet.
    async fn publish(&self, pods: BTreeSet<String>) {
        let counts = self.ledger.lock().counts();
        self.counts.send_if_modified(|known| std::mem::replace(known, counts.clone()) != counts);
        self.save();
        for uid in pods {
            // The receiver lives as long as the kubelet.
            let _ = self.changes.send(uid).await;
        }
    }

    fn save(&self) {
        if let Some(path) = &self.checkpoint
            && let Err(error) = checkpoint::write(path, &self.ledger.lock())
        {
            warn!(path = %path.display(), %error, "cannot write the device checkpoint");
        }
    }

    /// The resources of device plugins that a container asks for, and how many devices of each. Those that the pod has a
    /// ResourceClaim for are none of them.
    fn requests<'a>(&self, pod: &Pod, container: &'a Container) -> Vec<(&'a str, usize)> {
        let limits = container.resources.iter().flat_map(|resources| &resources.limits);
        let is_claimed = |name: &str| extended_requests(pod, &container.name).any(|it| it.resource_name == name);
        let extended = limits.filter(|(name, _)| is_extended(name) && !is_claimed(name));
        let counted = extended.filter_map(|(name, quantity)| {
            let count = usize::try_from(Amount::of(quantity)?.value()).ok().filter(|count| *count > 0)?;
            self.ledger.lock().has(name).then_some((name.as_str(), count))
        });
        counted.collect()
    }

    /// Whether a pod asks for devices of plugins.
    pub fn has_requests(&self, pod: &Pod) -> bool {
        containers(pod).any(|container| !self.requests(pod, container).is_empty())
    }

    /// Gives each container of a pod the devices that it asks for. Those that have theirs keep them.
    ///
    /// # Errors
    /// A container cannot get them. Then the pod has none.
    pub async fn allocate(&self, pod: &Pod) -> Result<(), String> {
        let allocated = self.allocate_all(pod).await;
        if allocated.is_err() {
            self.release(&pod.meta().uid);
        }
        allocated
    }

    async fn allocate_all(&self, pod: &Pod) -> Result<(), String> {
        // Init containers end before the others start, which get their devices.
        let mut reusable: BTreeMap<&str, BTreeSet<String>> = BTreeMap::new();
        for container in containers(pod) {
            let is_main = spec(pod).containers.iter().any(|main| main.name == container.name);
            for (resource, count) in self.requests(pod, container) {
                let request = Request { pod: &pod.meta().uid, container: &container.name, resource, count };
                let reusable = reusable.entry(resource).or_default();
                let devices = self.allocate_one(&request, reusable).await?;
                if is_main || is_sidecar(container) {
                    reusable.retain(|id| !devices.contains(id));
                } else {
                    reusable.extend(devices);
                }
            }
        }
        Ok(())
    }

    async fn allocate_one(
        &self,
        request: &Request<'_>,
        reusable: &BTreeSet<String>,
    ) -> Result<BTreeSet<String>, String> {
        let _turn = self.turns.take(request.resource.to_owned()).await;
        let candidates = self.ledger.lock().candidates(request, reusable)?;
        let Some(candidates) = candidates else {
            return Ok(self.ledger.lock().allocation(request).map(|own| own.devices.clone()).unwrap_or_default());
        };
        let plugin = self.plugins.lock().get(request.resource).cloned();
        let plugin = plugin.ok_or_else(|| format!("unknown Device Plugin {}", request.resource))?;
        let preferred = preferred(&plugin, request, &candidates).await?;
        let devices = self.ledger.lock().reserve(request, &candidates, &preferred);
        let wanted = ContainerAllocateRequest { devices_ids: devices.iter().cloned().collect() };
        let wanted = AllocateRequest { container_requests: vec![wanted] };
        let answered = call::<AllocateResponse>(&plugin.channel, "Allocate", wanted, ALLOCATE_MAX).await?;
        let answer = answered.container_responses.into_iter().next();
        let answer = answer.ok_or("no containers return in allocation response")?;
        info!(container = request.container, resource = request.resource, ?devices, "allocated devices");
        let numa_nodes = self.ledger.lock().numa_nodes(request.resource, &devices);
        self.ledger.lock().store(request, Allocation { devices: devices.clone(), numa_nodes, answer: Some(answer) });
        self.save();
        Ok(devices)
    }

    /// What a container needs for its devices. To be called before each of its starts.
    ///
    /// # Errors
    /// It cannot have them now: after the node's start, plugins take some time to register.
    pub async fn prepare(&self, pod: &Pod, container: &Container) -> Result<ContainerDevices, String> {
        let requests = self.requests(pod, container);
        let mut prepared = ContainerDevices::default();
        for (resource, count) in requests {
            let request = Request { pod: &pod.meta().uid, container: &container.name, resource, count };
            if self.ledger.lock().resources.get(resource).is_none_or(|devices| *devices == Devices::default()) {
                return Err(format!("no device plugin has registered {resource} yet"));
            }
            let known = || self.ledger.lock().allocation(&request).cloned().filter(|own| own.answer.is_some());
            if known().is_none() {
                self.allocate_one(&request, &BTreeSet::new()).await?;
            }
            let Some(Allocation { devices, answer: Some(given), .. }) = known() else { continue };
            self.pre_start(&request, devices).await?;
            add_answer(&mut prepared, given);
        }
        Ok(prepared)
    }

    async fn pre_start(&self, request: &Request<'_>, devices: BTreeSet<String>) -> Result<(), String> {
        let is_required = self.latest.lock().get(request.resource).is_some_and(|(_, is_required)| *is_required);
        if !is_required {
            return Ok(());
        }
        let plugin = self.plugins.lock().get(request.resource).cloned();
        let plugin =
            plugin.ok_or_else(|| format!("waiting for the device plugin of {} to reconnect", request.resource))?;
        let devices = PreStartContainerRequest { devices_ids: devices.into_iter().collect() };
        let started = call::<()>(&plugin.channel, "PreStartContainer", devices, PRE_START_MAX).await;
        started.map_err(|error| format!("device plugin PreStartContainer rpc failed with err: {error}"))
    }

    /// Frees the devices of a pod whose containers have ended.
    pub fn release(&self, uid: &str) {
        let had_devices = self.ledger.lock().release(uid);
        if had_devices {
            self.save();
        }
    }

    /// Frees the devices of pods that are no longer here.
    pub fn retain(&self, is_known: impl Fn(&str) -> bool) {
        let gone: Vec<String> = self.ledger.lock().pods.keys().filter(|uid| !is_known(uid)).cloned().collect();
        gone.iter().for_each(|uid| self.release(uid));
    }

    /// Reads which devices there are, and who has which.
    pub fn with_ledger<T>(&self, read: impl FnOnce(&Ledger) -> T) -> T {
        read(&self.ledger.lock())
    }

    /// The health of a pod's devices, by container.
    pub fn health(&self, uid: &str) -> BTreeMap<String, Vec<ResourceStatus>> {
        self.ledger.lock().health(uid)
    }
}

/// The devices that the plugin would choose, if it wants to. It is asked even about the last free device.
async fn preferred(plugin: &Plugin, request: &Request<'_>, from: &Candidates) -> Result<BTreeSet<String>, String> {
    if !plugin.options.get_preferred_allocation_available || from.reused.len() >= request.count {
        return Ok(BTreeSet::new());
    }
    let wanted = ContainerPreferredAllocationRequest {
        available_device_i_ds: from.reused.union(&from.free).cloned().collect(),
        must_include_device_i_ds: from.reused.iter().cloned().collect(),
        allocation_size: i32::try_from(request.count).unwrap_or(i32::MAX),
    };
    let wanted = PreferredAllocationRequest { container_requests: vec![wanted] };
    let answered =
        call::<PreferredAllocationResponse>(&plugin.channel, "GetPreferredAllocation", wanted, OPTIONS_MAX).await;
    let answered =
        answered.map_err(|error| format!("device plugin GetPreferredAllocation rpc failed with err: {error}"))?;
    Ok(answered.container_responses.into_iter().flat_map(|preferred| preferred.device_i_ds).collect())
}

async fn call<A: Message + Default>(
    channel: &Channel,
    method: &str,
    request: impl Message,
    limit: Duration,
) -> Result<A, String> {
    match tokio::time::timeout(limit, unary(channel, SERVICE_NAME, method, request)).await {
        Ok(answer) => answer.map_err(|status| status.message().to_owned()),
        Err(_) => Err(format!("the device plugin did not respond within {limit:?}")),
    }
}

/// Adds what a plugin has answered. Of two that disagree the first counts.
fn add_answer(prepared: &mut ContainerDevices, answer: ContainerAllocateResponse) {
    let ContainerAllocateResponse { envs, mounts, devices, annotations, cdi_devices } = answer;
    for (name, value) in envs {
        if prepared.env.iter().all(|(known, _)| *known != name) {
            prepared.env.push((name, value));
        }
    }
    for mount in mounts {
        if prepared.mounts.iter().all(|known| known.container_path != mount.container_path) {
            prepared.mounts.push(Mount {
                host_path: mount.host_path.into(),
                container_path: mount.container_path,
                read_only: mount.read_only,
                propagation: "rprivate",
                ..Default::default()
            });
        }
    }
    for device in devices {
        if prepared.devices.iter().all(|known| known.container_path != device.container_path) {
            prepared.devices.push(Device {
                host_path: device.host_path.into(),
                container_path: device.container_path,
                permissions: device.permissions,
            });
        }
    }
    for (name, value) in annotations {
        prepared.annotations.entry(name).or_insert(value);
    }
    for device in cdi_devices {
        if !prepared.cdi_devices.contains(&device.name) {
            prepared.cdi_devices.push(device.name);
        }
    }
}

/// Whether this is the name of a resource that the node does not have by itself, as "example.com/gpu".
fn is_extended(name: &str) -> bool {
    let is_own = |domain: &str| domain == "kubernetes.io" || domain.ends_with(".kubernetes.io");
    name.split_once('/').is_some_and(|(domain, _)| !is_own(domain))
        && objects::validate::qualified_name(name).is_empty()
}

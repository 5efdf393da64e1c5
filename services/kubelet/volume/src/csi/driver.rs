//! The CSI drivers that are registered on this node, and calls to their node service.

use std::{
    collections::BTreeMap,
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};

use kubelet_host::{
    grpc::client::unary,
    machine_info::DiskSpace,
    plugin_api::csi::v1::{
        NodeExpandVolumeRequest, NodeGetCapabilitiesRequest, NodeGetCapabilitiesResponse, NodeGetInfoRequest,
        NodeGetInfoResponse, NodeGetVolumeStatsRequest, NodeGetVolumeStatsResponse, NodePublishVolumeRequest,
        NodeStageVolumeRequest, NodeUnpublishVolumeRequest, NodeUnstageVolumeRequest,
        node_server::SERVICE_NAME,
        node_service_capability::{self, rpc},
        volume_usage::Unit,
    },
    plugin_registration::connect,
};
use parking_lot::Mutex;
use prost::Message;
use tokio::sync::OnceCell;
use tonic::{Code, Status, transport::Channel};

/// How long a driver may take for one call, as in Kubernetes.
const ANSWER_MAX: Duration = Duration::from_secs(120);

/// What a driver can do on a node.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Capabilities {
    /// A volume is prepared once for the node, and then mounted for each pod.
    pub stages: bool,
    pub expands: bool,
    pub reports_usage: bool,
    /// It gives the volume's files to the pod's group itself.
    pub sets_group: bool,
    /// It tells one writing pod from several on one node.
    pub knows_single_writers: bool,
}

/// One driver, for as long as it is registered.
pub struct Driver {
    channel: Channel,
    capabilities: OnceCell<Capabilities>,
}

impl Driver {
    pub fn new(socket: &Path) -> Self {
        Self { channel: connect(socket), capabilities: OnceCell::new() }
    }

    /// # Errors
    /// As the driver says.
    pub async fn info(&self) -> Result<NodeGetInfoResponse, Status> {
        self.call("NodeGetInfo", NodeGetInfoRequest {}).await
    }

    /// # Errors
    /// As the driver says.
    pub async fn capabilities(&self) -> Result<Capabilities, Status> {
        let ask = async {
            let given: NodeGetCapabilitiesResponse =
                self.call("NodeGetCapabilities", NodeGetCapabilitiesRequest {}).await?;
            let types = given.capabilities.iter().filter_map(|capability| {
                capability.r#type.as_ref().map(|node_service_capability::Type::Rpc(rpc)| rpc.r#type())
            });
            let types: Vec<rpc::Type> = types.collect();
            let has = |wanted| types.contains(&wanted);
            Ok::<_, Status>(Capabilities {
                stages: has(rpc::Type::StageUnstageVolume),
                expands: has(rpc::Type::ExpandVolume),
                reports_usage: has(rpc::Type::GetVolumeStats),
                sets_group: has(rpc::Type::VolumeMountGroup),
                knows_single_writers: has(rpc::Type::SingleNodeMultiWriter),
            })
        };
        self.capabilities.get_or_try_init(|| ask).await.copied()
    }

    /// # Errors
    /// As the driver says.
    pub async fn stage(&self, request: NodeStageVolumeRequest) -> Result<(), Status> {
        self.call("NodeStageVolume", request).await
    }

    /// # Errors
    /// As the driver says.
    pub async fn publish(&self, request: NodePublishVolumeRequest) -> Result<(), Status> {
        self.call("NodePublishVolume", request).await
    }

    /// # Errors
    /// As the driver says.
    pub async fn unpublish(&self, handle: &str, target: &Path) -> Result<(), Status> {
        let request =
            NodeUnpublishVolumeRequest { volume_id: handle.to_owned(), target_path: target.display().to_string() };
        self.call("NodeUnpublishVolume", request).await
    }

    /// # Errors
    /// As the driver says.
    pub async fn unstage(&self, handle: &str, staging: &Path) -> Result<(), Status> {
        let request = NodeUnstageVolumeRequest {
            volume_id: handle.to_owned(),
            staging_target_path: staging.display().to_string(),
        };
        self.call("NodeUnstageVolume", request).await
    }

    /// # Errors
    /// As the driver says.
    pub async fn expand(&self, request: NodeExpandVolumeRequest) -> Result<(), Status> {
        self.call("NodeExpandVolume", request).await
    }

    /// The space of a mounted volume; None if the driver does not measure it.
    pub async fn space(&self, handle: &str, target: &Path) -> Option<DiskSpace> {
        if !self.capabilities().await.ok()?.reports_usage {
            return None;
        }
        let request = NodeGetVolumeStatsRequest {
            volume_id: handle.to_owned(),
            volume_path: target.display().to_string(),
            staging_target_path: String::new(),
        };
        self.call("NodeGetVolumeStats", request).await.ok().and_then(|stats| space(&stats))
    }

    async fn call<A: Message + Default>(&self, method: &str, request: impl Message) -> Result<A, Status> {
        let answer = tokio::time::timeout(ANSWER_MAX, unary(&self.channel, SERVICE_NAME, method, request)).await;
        let late = |_| Err(Status::deadline_exceeded(format!("no response within {} s", ANSWER_MAX.as_secs())));
        answer.unwrap_or_else(late)
    }
}

fn space(stats: &NodeGetVolumeStatsResponse) -> Option<DiskSpace> {
    let count = |number: i64| u64::try_from(number).unwrap_or(0);
    let mut space = DiskSpace::default();
    for usage in &stats.usage {
        let [total, used, available] = [usage.total, usage.used, usage.available].map(count);
        match usage.unit() {
            Unit::Bytes => {
                (space.capacity_bytes, space.used_bytes, space.available_bytes) = (total, used, available);
            }
            Unit::Inodes => {
                space.inodes = total;
                // Drivers may omit either count.
                space.inodes_free = if available > 0 { available.min(total) } else { total.saturating_sub(used) };
            }
            Unit::Unknown => {}
        }
    }
    (!stats.usage.is_empty()).then_some(space)
}

/// A driver's answer in the words of Kubernetes' events.
pub fn explain(status: &Status) -> String {
    format!("rpc error: code = {:?} desc = {}", status.code(), status.message())
}

/// Whether a call has ended. After other errors the driver may still be at it.
pub fn is_final(status: &Status) -> bool {
    let is_transient = matches!(
        status.code(),
        Code::Cancelled | Code::DeadlineExceeded | Code::Unavailable | Code::ResourceExhausted | Code::Aborted
    );
    // Only errors of the connection have a source. They can have any code.
    !is_transient && std::error::Error::source(status).is_none()
}

/// Kubernetes' words for a driver that does not run on this node, or not yet.
pub fn not_registered(name: &str) -> String {
    format!("driver name {name} not found in the list of registered CSI drivers")
}

/// The registered drivers by name.
#[derive(Default)]
pub struct Drivers(Mutex<BTreeMap<String, Registered>>);

#[derive(Clone)]
struct Registered {
    driver: Arc<Driver>,
    socket: PathBuf,
    /// What it has said about the node no longer holds.
    is_stale: bool,
}

impl Drivers {
    /// # Errors
    /// The driver is not registered: it may still start.
    pub(crate) fn get(&self, name: &str) -> Result<Arc<Driver>, String> {
        let found = self.0.lock().get(name).map(|registered| registered.driver.clone());
        found.ok_or_else(|| not_registered(name))
    }

    pub fn names(&self) -> Vec<String> {
        self.0.lock().keys().cloned().collect()
    }

    pub fn add(&self, name: &str, socket: &Path, driver: Arc<Driver>) {
        self.0.lock().insert(name.to_owned(), Registered { driver, socket: socket.to_owned(), is_stale: false });
    }

    /// Has a driver be asked about the node again.
    pub fn mark_stale(&self, name: &str) {
        if let Some(registered) = self.0.lock().get_mut(name) {
            registered.is_stale = true;
        }
    }

    /// Whether it was marked since the last call.
    pub fn take_stale(&self, name: &str) -> bool {
        self.0.lock().get_mut(name).is_some_and(|registered| std::mem::take(&mut registered.is_stale))
    }

    /// Removes a driver, unless a newer one with another socket has taken its place.
    pub fn remove(&self, name: &str, socket: &Path) -> bool {
        let mut drivers = self.0.lock();
        let is_same = drivers.get(name).is_some_and(|registered| registered.socket == socket);
        if is_same {
            drivers.remove(name);
        }
        is_same
    }
}

#[cfg(test)]
mod tests {
    use kubelet_host::plugin_api::csi::v1::VolumeUsage;

    use super::*;

    #[test]
    fn usage_is_reported_as_the_driver_measures_it() {
        let bytes = VolumeUsage { total: 0, used: 70, available: 0, unit: Unit::Bytes.into() };
        let inodes = VolumeUsage { total: 9, used: 0, available: 4, unit: Unit::Inodes.into() };
        let found = space(&NodeGetVolumeStatsResponse { usage: vec![bytes, inodes], volume_condition: None }).unwrap();
        assert_eq!((found.used_bytes, found.inodes_free), (70, 4));
        assert!(space(&NodeGetVolumeStatsResponse::default()).is_none());
    }
}

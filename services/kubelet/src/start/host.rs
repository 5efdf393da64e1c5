//! All that differs between a [real](super::real) node and a [hollow](super::hollow) one.

use std::sync::Arc;

use api_client::{Builder, Cache, events::Recorder};
use async_trait::async_trait;
use objects::ip_family::Cidrs;
use process_runtime::shutdown::{Shutdown, Tasks};
use proto::k8s::core::v1::{Node, Service};
use tokio::sync::mpsc;

use super::Context;
use crate::{
    Options,
    events::Events,
    eviction::{Eviction, Threshold},
    executor::PodExecutor,
    image::pull_records::PullRecords,
    network::Network,
    node::{missing_features::KernelCheck, usage::Meter},
    pressure::Pressures,
    probe::Prober,
    runtime::Runtime,
    volume::{Volumes, csi::CsiVolumes, tokens::PodTokens},
};

/// Makes the parts of a kubelet that use the machine.
#[async_trait]
pub trait Host: Send + Sync {
    async fn open_runtime(
        &self,
        options: &Options,
        tasks: &Tasks,
        shutdown: &Shutdown,
    ) -> anyhow::Result<Arc<dyn Runtime>>;

    /// The built-in network; None where CNI plugins connect the pods.
    async fn open_network(&self, context: &Context<'_>, pod_cidr: Cidrs) -> anyhow::Result<Option<Arc<Network>>>;

    /// Adds what is watched besides the node's pods: at least its own Node.
    fn add_watches(&self, builder: Builder, node: &str) -> Builder;

    /// The Services that containers get environment variables for.
    fn services(&self, context: &Context) -> Option<Cache<Service>>;

    fn events(&self, recorder: Recorder) -> Events;

    fn prober(&self, context: &Context) -> Prober;

    /// Measures the usage that the node's Lease reports.
    fn usage_meter(&self) -> Option<Meter>;

    fn kernel_check(&self) -> KernelCheck;

    /// Whether pods with AppArmor profiles are admitted.
    fn has_app_armor(&self) -> bool;

    /// Whether the node's uid and pod CIDR are saved, for a start without an API server.
    fn remembers_node(&self, options: &Options) -> bool;

    /// None: pods have neither files nor cgroups.
    fn volumes(&self, options: &Options) -> Option<Volumes>;

    /// None: the node has no CSI drivers.
    fn csi_volumes(&self, context: &Context, tokens: &Arc<PodTokens>) -> Option<Arc<CsiVolumes>>;

    /// Starts the task that removes the folders of deleted local volumes.
    fn start_volume_cleaner(&self, context: &Context);

    /// The records of earlier image pulls. Ends those that an earlier kubelet left open.
    async fn pull_records(&self, context: &Context<'_>) -> PullRecords;

    /// The eviction thresholds that apply.
    fn thresholds<'a>(&self, options: &'a Options) -> &'a [Threshold];

    /// What the node is short of at its start.
    fn pressures(&self, context: &Context) -> Pressures;

    /// Starts eviction and the garbage collection of images.
    fn start_eviction(&self, context: &Context, executor: &PodExecutor, node: Node, evictions: mpsc::Sender<Eviction>);
}

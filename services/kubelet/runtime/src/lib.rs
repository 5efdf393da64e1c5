//! The container runtime interface and its types.
//!
//! A runtime has no desired state and restarts nothing by itself. It executes calls and reports the actual state.
#![cfg_attr(test, allow(clippy::unwrap_used))]

mod accounts;
mod archive;
pub mod builtin;
mod cdi;
mod cgroup_stats;
pub mod cni;
mod containerd;
pub mod cri;
pub mod docker;
pub mod events;
pub mod fake;
mod image_mount;
pub mod in_use;
mod labels;
pub mod logs;
pub mod namespace;
pub mod network_status;
mod protected_paths;
pub mod reference;

use std::{
    collections::{BTreeMap, BTreeSet},
    net::IpAddr,
    path::{Path, PathBuf},
    pin::Pin,
    sync::Arc,
    time::Duration,
};

use async_trait::async_trait;
use bytes::Bytes;
use files::disk_use::FileUse;
use futures::stream::BoxStream;
use jiff::Timestamp;
use objects::ip_family::{Cidrs, Family};
use serde::{Deserialize, Serialize};
use tokio::io::AsyncWrite;

use namespace::NetworkNamespace;

/// Killing the pause container would stop the whole pod.
pub const SANDBOX_OOM_SCORE_ADJ: i32 = -998;

/// The user ids, and the group ids, of a pod with a user namespace.
pub const IDS_PER_POD: u32 = 65_536;
/// What [`Runtime::exec_wait`] keeps of a command's output.
const EXEC_OUTPUT_BYTES_MAX: usize = 10 * 1024;

/// A pod's addresses among those of its interface: the first of each IP family, that of the `primary` one first.
fn one_of_each_family(ips: impl IntoIterator<Item = IpAddr>, primary: Family) -> Vec<IpAddr> {
    let ips: Vec<IpAddr> = ips.into_iter().collect();
    let first_of = |family| ips.iter().copied().find(|ip| Family::of(*ip) == family);
    [primary, primary.other()].into_iter().filter_map(first_of).collect()
}

/// Identifies a pod. A later pod of the same name has another uid.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct PodKey {
    pub namespace: String,
    pub name: String,
    pub uid: String,
}

impl std::fmt::Display for PodKey {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}/{}", self.namespace, self.name)
    }
}

/// The runtime's state of one pod. Both lists have the newest attempt first.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct PodState {
    pub sandboxes: Vec<Sandbox>,
    pub containers: Vec<Container>,
}

impl PodState {
    /// The running sandbox.
    pub fn live_sandbox(&self) -> Option<&Sandbox> {
        self.sandboxes.iter().find(|sandbox| sandbox.running)
    }

    /// The newest attempt of a container.
    pub fn newest(&self, name: &str) -> Option<&Container> {
        self.containers.iter().find(|container| container.name == name)
    }

    /// All attempts of a container, newest first.
    pub fn attempts<'a>(&'a self, name: &str) -> impl Iterator<Item = &'a Container> {
        self.containers.iter().filter(move |container| container.name == name)
    }

    pub fn is_empty(&self) -> bool {
        self.sandboxes.is_empty() && self.containers.is_empty()
    }

    /// Sorts both lists by attempt, newest first.
    pub fn newest_first(mut self) -> Self {
        self.sandboxes.sort_by_key(|sandbox| std::cmp::Reverse((sandbox.attempt, sandbox.created_at)));
        self.containers.sort_by_key(|container| std::cmp::Reverse((container.attempt, container.created_at)));
        self
    }
}

/// What holds the pod's namespaces.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Sandbox {
    pub id: String,
    pub attempt: u32,
    pub running: bool,
    pub network_namespace: NetworkNamespace,
    /// The pod's IP addresses, one of each family that it has; none in the host's network.
    pub ips: Vec<IpAddr>,
    pub created_at: Timestamp,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum ContainerState {
    /// Created, but never started.
    #[default]
    Created,
    Running,
    Exited,
}

/// One attempt of one container.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Container {
    pub id: String,
    /// The name of its runtime, which stands before its id in the pod's status.
    pub runtime: String,
    pub name: String,
    pub attempt: u32,
    pub sandbox_id: String,
    pub image: String,
    pub image_id: String,
    pub state: ContainerState,
    pub created_at: Timestamp,
    pub started_at: Option<Timestamp>,
    pub finished_at: Option<Timestamp>,
    pub exit_code: i32,
    pub oom_killed: bool,
    /// The runtime has lost track of it. It counts as running until it is stopped.
    pub is_unknown: bool,
    /// Why the container could not be started; empty if it could.
    pub error: String,
    /// Hash of the container's spec.
    pub hash: String,
    /// Consecutive failures before this attempt.
    pub failures: u32,
    /// What it may use; None if the runtime does not say it.
    pub resources: Option<Resources>,
    /// None if it is not known.
    pub user: Option<User>,
    /// As "SIGQUIT"; empty: SIGTERM.
    pub stop_signal: String,
}

/// Who a container's first process is started as.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct User {
    pub uid: i64,
    pub gid: i64,
    /// All its groups.
    pub groups: Vec<i64>,
}

impl Container {
    pub fn is_running(&self) -> bool {
        self.state == ContainerState::Running
    }

    /// The container exited, or could not be started.
    pub fn is_dead(&self) -> bool {
        self.state == ContainerState::Exited || (self.state == ContainerState::Created && !self.error.is_empty())
    }
}

/// Configuration of a new sandbox.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct SandboxConfig {
    pub pod: PodKey,
    pub attempt: u32,
    pub hostname: String,
    pub labels: BTreeMap<String, String>,
    pub annotations: BTreeMap<String, String>,
    /// Empty in the host's network, and where CNI plugins choose them.
    pub ips: Vec<IpAddr>,
    /// Host ports, for CNI plugins.
    pub port_mappings: Vec<PortMapping>,
    /// See `network::host_ports::to_label`.
    pub host_ports: String,
    pub host_network: bool,
    pub host_pid: bool,
    pub host_ipc: bool,
    /// Its containers see each other's processes.
    pub share_pid: bool,
    /// The node's id for the root of the pod's user namespace; None: the pod has the node's users.
    pub first_host_id: Option<u32>,
    /// One of its containers is privileged.
    pub privileged: bool,
    /// As in [`Security`].
    pub se_linux: Vec<String>,
    pub cgroup_parent: String,
    pub sysctls: BTreeMap<String, String>,
    /// The pod's total without its overhead. VM-based runtimes size the sandbox by both.
    pub resources: Resources,
    pub overhead: Resources,
    /// The runtime's name for what runs the pod; empty: its default.
    pub runtime_handler: String,
}

/// A port of the node that leads to the pod.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PortMapping {
    /// "tcp", "udp" or "sctp".
    pub protocol: String,
    pub host_port: i32,
    pub container_port: i32,
    /// Empty: all addresses.
    pub host_ip: String,
}

/// Whether submounts of a read-only mount are read-only, too.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum RecursiveReadOnly {
    #[default]
    Disabled,
    IfPossible,
    Enabled,
}

#[derive(Clone, Debug, Default, PartialEq)]
pub struct Mount {
    pub host_path: PathBuf,
    pub container_path: String,
    pub read_only: bool,
    pub recursive_read_only: RecursiveReadOnly,
    /// "rprivate", "rslave" or "rshared".
    pub propagation: &'static str,
    /// Its files get the container's SELinux label.
    pub relabel: bool,
    /// It has the files of an image. Their overlay has no id-mapped mounts.
    pub is_image: bool,
}

/// A device of the node that a container has.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Device {
    pub host_path: PathBuf,
    pub container_path: String,
    /// Of "r", "w" and "m", to make device files.
    pub permissions: String,
}

/// Configuration of a new container.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct ContainerConfig {
    pub pod: PodKey,
    pub name: String,
    pub role: ContainerRole,
    pub attempt: u32,
    pub hash: String,
    pub failures: u32,
    pub sandbox_id: String,
    pub sandbox: SandboxConfig,
    /// The container whose processes this one sees; empty: its own, or those of the pod.
    pub target_id: String,
    pub image: String,
    pub image_id: String,
    /// As in [`Image`].
    pub image_user: String,
    /// The image as a registry has it, "web@sha256:..."; empty if none has it.
    pub image_digest: String,
    /// Replaces the image's entrypoint unless empty.
    pub command: Vec<String>,
    /// Replaces the image's command unless empty.
    pub args: Vec<String>,
    pub env: Vec<(String, String)>,
    pub working_dir: String,
    pub mounts: Vec<Mount>,
    pub devices: Vec<Device>,
    /// Devices by their names in the Container Device Interface.
    pub cdi_devices: Vec<String>,
    /// For what runs the container, not for the kubelet.
    pub annotations: BTreeMap<String, String>,
    pub resources: Resources,
    /// The CPUs that it may run on, as "0,2"; empty: all.
    pub cpus: String,
    pub cgroup_parent: String,
    pub security: Security,
    pub stdin: bool,
    pub stdin_once: bool,
    pub tty: bool,
    pub stop_signal: String,
    /// The time that it gets when the runtime itself stops it, as at a shutdown of the machine.
    pub grace_seconds: Option<i64>,
}

/// What a container gets with its devices.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct ContainerDevices {
    pub env: Vec<(String, String)>,
    pub mounts: Vec<Mount>,
    pub devices: Vec<Device>,
    pub annotations: BTreeMap<String, String>,
    /// Names of the Container Device Interface: "example.com/gpu=0".
    pub cdi_devices: Vec<String>,
}

impl ContainerConfig {
    /// Adds what the container needs to use its devices. Its own variables and mounts come before those of plugins.
    pub fn add_devices(&mut self, given: ContainerDevices) {
        let is_new = |(name, _): &(String, String)| self.env.iter().all(|(own, _)| own != name);
        let env: Vec<_> = given.env.into_iter().filter(is_new).collect();
        self.env.extend(env);
        let is_new = |mount: &Mount| {
            self.mounts.iter().all(|own| Path::new(&own.container_path) != Path::new(&mount.container_path))
        };
        let mounts: Vec<_> = given.mounts.into_iter().filter(is_new).collect();
        self.mounts.extend(mounts);
        self.devices.extend(given.devices);
        self.cdi_devices.extend(given.cdi_devices);
        self.annotations.extend(given.annotations);
    }
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Resources {
    /// Relative weight; 1024 is one core.
    pub cpu_shares: i64,
    /// Microseconds per 100 ms; 0 means unlimited.
    pub cpu_quota_us: i64,
    /// Bytes; 0 means unlimited.
    pub memory_bytes: i64,
    pub oom_score_adj: i32,
}

/// Which system calls a container may make.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Seccomp {
    Unconfined,
    /// Those of the runtime's own profile.
    #[default]
    RuntimeDefault,
    /// Those of a profile that is a file of the node.
    Profile(PathBuf),
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Security {
    /// "1000" or "1000:1000"; empty: the image's user.
    pub user: String,
    pub groups: Vec<String>,
    /// The user does not get the groups that it is a member of in the image.
    pub has_strict_groups: bool,
    pub privileged: bool,
    pub capabilities_add: Vec<String>,
    pub capabilities_drop: Vec<String>,
    pub read_only_root: bool,
    pub no_new_privileges: bool,
    /// No part of /proc is hidden or read-only. Only for pods with a user namespace.
    pub has_unmasked_proc: bool,
    pub seccomp: Seccomp,
    /// Name of the AppArmor profile; None: the runtime's default.
    pub app_armor: Option<String>,
    /// Parts of the SELinux label, as "type:container_t".
    pub se_linux: Vec<String>,
}

/// A user of an image registry.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct RegistryCredentials {
    pub username: String,
    pub password: String,
}

impl std::fmt::Debug for RegistryCredentials {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("RegistryCredentials").field("username", &self.username).finish_non_exhaustive()
    }
}

/// What a runtime has to know of its node.
pub struct NodeSettings<'a> {
    pub name: &'a str,
    /// The kubelet's folder.
    pub root_dir: &'a Path,
    /// The folder of the pods' logs; None: one below `root_dir`.
    pub pod_logs: Option<&'a Path>,
    /// That of a pod's first address.
    pub primary_family: objects::ip_family::Family,
}

/// An image present on the node.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Image {
    pub id: String,
    /// With tags: "web:1.0".
    pub names: Vec<String>,
    /// With digests, as registries have them: "web@sha256:...".
    pub digests: Vec<String>,
    pub size_bytes: i64,
    /// The image's user; empty means root.
    pub user: String,
    /// The runtime has copied it from elsewhere on the machine, and can do so again.
    pub is_copy: bool,
}

impl Image {
    /// Its name with a digest: in the repository of `name` if it has one there.
    pub fn digest_for(&self, name: &str) -> Option<&String> {
        // Docker leaves out "docker.io/library/".
        let is_of_name = |digest: &&String| {
            let repository = digest.split_once('@').map_or(digest.as_str(), |(repository, _)| repository);
            let own = name.strip_prefix("docker.io/").unwrap_or(name);
            let rest = own.strip_prefix("library/").unwrap_or(own).strip_prefix(repository);
            rest.is_some_and(|rest| rest.is_empty() || rest.starts_with([':', '@']))
        };
        let pinned = name.split_once('@').map_or("", |(_, digest)| digest);
        self.digests.iter().filter(is_of_name).find(|digest| digest.ends_with(pinned)).or(self.digests.first())
    }
}

/// How far a pull is. It counts the layers whose download has begun.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct PullProgress {
    pub received_bytes: i64,
    pub total_bytes: i64,
}

/// Name, version and settings of the runtime.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Version {
    /// "docker"
    pub name: String,
    /// "20.10.24"
    pub version: String,
    pub cgroup_driver: CgroupDriver,
    /// A directory of the runtime's own.
    pub root_dir: PathBuf,
    /// Directory of images and of what containers write.
    pub image_dir: PathBuf,
    pub discarded_limits: DiscardedLimits,
    /// Only images that a registry has have digests.
    pub has_registry_digests: bool,
    /// Mounts below a read-only mount can be made read-only, too.
    pub has_recursive_read_only: bool,
    /// Containers have SELinux labels.
    pub has_se_linux: bool,
    /// Empty if the runtime does not name them.
    pub handlers: Vec<Handler>,
    /// It has `supplementalGroupsPolicy: Strict`. None if it does not say so.
    pub has_strict_groups: Option<bool>,
}

/// What runs the pods of a RuntimeClass.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Handler {
    /// Empty: the default one.
    pub name: String,
    pub has_recursive_read_only: bool,
    pub has_user_namespaces: bool,
}

/// Limits that containers do not get, because the kernel lacks what they need. The runtime forgets them.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct DiscardedLimits {
    pub cpu_shares: bool,
    pub cpu_quota: bool,
    pub memory: bool,
}

/// How the runtime manages cgroups. Determines the format of cgroup names.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum CgroupDriver {
    #[default]
    Cgroupfs,
    Systemd,
}

/// A change in the runtime. It does not say what changed: the pod's state must be read.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Event {
    Pod {
        uid: String,
    },
    /// Events may have been lost: read the state of all pods.
    Resync,
}

/// Selects log lines.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct LogOptions {
    pub follow: bool,
    pub timestamps: bool,
    pub tail_lines: Option<i64>,
    pub since: Option<Timestamp>,
}

/// Output of an exec or attach session.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Output {
    Stdout(Bytes),
    Stderr(Bytes),
}

/// A running exec or attach session.
pub struct Session {
    pub output: BoxStream<'static, Result<Output, Error>>,
    pub input: Option<Pin<Box<dyn AsyncWrite + Send>>>,
    pub control: Arc<dyn SessionControl>,
}

#[async_trait]
pub trait SessionControl: Send + Sync {
    /// Sets the size of the terminal.
    async fn resize(&self, width: u16, height: u16) -> Result<(), Error>;
    /// Known once the output has ended.
    async fn exit_code(&self) -> Result<i32, Error>;
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Streams {
    pub stdin: bool,
    pub stdout: bool,
    pub stderr: bool,
    pub tty: bool,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ExecResult {
    pub exit_code: i32,
    pub output: Vec<u8>,
}

/// What a container has used since its start, and the memory that it uses now.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Stats {
    pub cpu_ns: u64,
    pub cpu_user_ns: u64,
    pub cpu_system_ns: u64,
    pub throttling: Throttling,
    /// Working set: memory usage without reclaimable page cache.
    pub memory_bytes: u64,
    pub memory: MemoryStats,
    pub threads: u64,
    pub disks: Vec<DiskStats>,
}

/// What a container has written. The two parts may be on different disks.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ContainerDiskUse {
    pub layer: FileUse,
    pub log: FileUse,
}

impl ContainerDiskUse {
    pub fn total(&self) -> FileUse {
        self.layer + self.log
    }
}

/// How often and how long a container was stopped by its CPU limit.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Throttling {
    /// Periods in which the container wanted to run; 0 without a limit.
    pub periods: u64,
    pub throttled_periods: u64,
    pub throttled_ns: u64,
}

/// What a container is in its pod.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum ContainerRole {
    /// One of `spec.containers`.
    #[default]
    Main,
    /// It has to end before the next one starts.
    Init,
    /// A sidecar, or an ephemeral container.
    Beside,
}

/// Parts of a container's memory, in bytes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct MemoryStats {
    /// With all page cache.
    pub usage: u64,
    /// Without page cache.
    pub rss: u64,
    pub cache: u64,
    pub mapped_files: u64,
    pub swap: u64,
    pub page_faults: u64,
    pub major_page_faults: u64,
}

/// What a container has read from and written to a block device.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct DiskStats {
    /// The device's major and minor number.
    pub device: (u64, u64),
    pub reads: u64,
    pub read_bytes: u64,
    pub writes: u64,
    pub written_bytes: u64,
}

/// A container or sandbox as it appears in a list.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ContainerSummary {
    pub id: String,
    pub pod: PodKey,
    /// None for a sandbox.
    pub container: Option<String>,
    pub attempt: u32,
    pub running: bool,
    pub ips: Vec<IpAddr>,
    /// Those of a sandbox; see `network::host_ports::of_label`.
    pub host_ports: String,
}

/// Errors of the runtime, classified by how the caller must react.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error("{0}")]
    NotFound(String),
    /// A container of this name exists.
    #[error("{0}")]
    Conflict(String),
    #[error("{0}")]
    Refused(String),
    #[error("{what} took longer than {limit:?}")]
    Timeout { what: &'static str, limit: Duration },
    #[error("the runtime is not responding: {0}")]
    Unavailable(String),
}

impl Error {
    pub fn is_not_found(&self) -> bool {
        matches!(self, Self::NotFound(_))
    }
}

fn file_error(path: &Path) -> impl Fn(std::io::Error) -> Error {
    move |error| Error::Refused(format!("{}: {error}", path.display()))
}

#[async_trait]
pub trait Runtime: Send + Sync + 'static {
    async fn version(&self) -> Result<Version, Error>;

    /// Returns at once if the runtime is healthy.
    async fn ping(&self) -> Result<(), Error>;

    /// Whether sandboxes are connected by CNI plugins while they start. Else they start without a network.
    fn calls_network_plugins(&self) -> bool {
        false
    }

    /// Why these plugins cannot connect a pod now; None if they can.
    async fn network_problem(&self) -> Result<Option<String>, Error> {
        Ok(None)
    }

    /// Tells the node's pod CIDR, for the plugins that ask for it.
    async fn set_pod_cidr(&self, _cidrs: Cidrs) -> Result<(), Error> {
        Ok(())
    }

    /// Lists the containers and sandboxes of all pods, in one cheap call.
    async fn pods(&self) -> Result<Vec<ContainerSummary>, Error>;

    /// Lists the containers and sandboxes of one pod, whatever node name they carry: the machine may have had another when they
    /// were started. Paused ones count as running.
    async fn containers_of_any_node(&self, uid: &str) -> Result<Vec<ContainerSummary>, Error> {
        Ok(self.pods().await?.into_iter().filter(|summary| summary.pod.uid == uid).collect())
    }

    /// Reads the state of one pod.
    async fn pod(&self, uid: &str) -> Result<PodState, Error>;

    /// Streams changes from now on. Ends if the connection is lost.
    async fn events(&self) -> Result<BoxStream<'static, Result<Event, Error>>, Error>;

    /// Creates and starts a sandbox, or returns the existing one of that name.
    async fn start_sandbox(&self, config: &SandboxConfig) -> Result<Sandbox, Error>;

    /// Stops a sandbox, and has plugins release its network, also if it has ended by itself. A missing one is no error.
    async fn stop_sandbox(&self, id: &str) -> Result<(), Error>;

    /// Stops and removes a sandbox. Its containers may go with it. A missing one is no error.
    async fn remove_sandbox(&self, id: &str) -> Result<(), Error>;

    /// Creates a container, or returns the existing one of that name.
    async fn create_container(&self, config: &ContainerConfig) -> Result<String, Error>;

    async fn start_container(&self, id: &str) -> Result<(), Error>;

    /// Changes what a running container may use. Its OOM score stays.
    async fn update_resources(&self, id: &str, resources: &Resources) -> Result<(), Error>;

    /// Moves a running container to these CPUs.
    async fn set_cpus(&self, id: &str, cpus: &str) -> Result<(), Error>;

    /// Sends the stop signal, and kills the container after `grace`. Returns when it has stopped or is gone.
    async fn stop_container(&self, id: &str, grace: Duration) -> Result<(), Error>;

    /// Removes a container, running or not. A missing one is no error.
    async fn remove_container(&self, id: &str) -> Result<(), Error>;

    async fn image(&self, name: &str) -> Result<Option<Image>, Error>;
    /// All images, also those without a name.
    async fn images(&self) -> Result<Vec<Image>, Error>;
    /// Ids of the images that a container has, running or not, whoever made it.
    async fn images_in_use(&self) -> Result<BTreeSet<String>, Error>;
    /// Removes a name of an image, and with its last name the image, or all its names at once. Fails while a container uses it.
    async fn delete_image(&self, name: &str) -> Result<(), Error>;
    /// Mounts the files of an image read-only on an existing folder. The image is in use as long as they are mounted.
    async fn mount_image(&self, id: &str, target: &Path) -> Result<(), Error>;
    /// Loads all images of an archive that `docker save` wrote. Returns their names, or the id of one without a name.
    async fn load_images(&self, archive: BoxStream<'static, Bytes>) -> Result<Vec<String>, Error>;
    /// Diff IDs of the layers that an archive for [`Runtime::load_images`] may omit.
    fn reusable_layers(&self) -> BTreeSet<String> {
        BTreeSet::new()
    }
    /// Names of the images that may have been imported. `used` has the images of this node's pods.
    async fn imported_names(&self, _used: &[String]) -> Result<Vec<String>, Error> {
        Ok(Vec::new())
    }
    /// Writes an image as an archive for [`Runtime::load_images`].
    async fn save_image(&self, name: &str, _target: std::fs::File) -> Result<(), Error> {
        Err(Error::Refused(format!("this runtime cannot save image {name}")))
    }

    /// The ports that an image declares, as "80/tcp". Empty if the runtime does not report them.
    fn exposed_ports(&self, _image_id: &str) -> Vec<String> {
        Vec::new()
    }
    /// Pulls an image, anonymously without credentials. Reports how far it is, if that takes long.
    async fn pull_image(
        &self,
        name: &str,
        credentials: Option<&RegistryCredentials>,
        report: &(dyn Fn(PullProgress) + Sync),
    ) -> Result<(), Error>;

    /// Imports a root file system or a `docker save` archive as image `name`. Returns its id.
    async fn import_image(
        &self,
        name: &str,
        changes: &[String],
        archive: BoxStream<'static, Bytes>,
    ) -> Result<String, Error>;

    async fn logs(&self, id: &str, options: &LogOptions) -> Result<BoxStream<'static, Result<Bytes, Error>>, Error>;
    async fn exec(&self, id: &str, command: &[String], streams: &Streams) -> Result<Session, Error>;
    async fn attach(&self, id: &str, streams: &Streams) -> Result<Session, Error>;

    /// Runs a command to its end. Kills it once it has run for `limit`. A runtime that does not even accept it in time
    /// counts as unavailable.
    async fn exec_wait(&self, id: &str, command: &[String], limit: Duration) -> Result<ExecResult, Error>;

    async fn stats(&self, id: &str) -> Result<Stats, Error>;

    /// What a container has written to its own files and its log. May take long.
    async fn disk_use(&self, id: &str) -> Result<ContainerDiskUse, Error>;
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_digest_is_that_of_the_repository_that_the_pod_names() {
        let digests = ["other@sha256:0", "web-old@sha256:1", "web@sha256:2", "web@sha256:3", "host:5000/web@sha256:4"];
        let image = Image { digests: digests.map(str::to_owned).into(), ..Default::default() };
        let names = ["unknown", "web-old", "docker.io/library/web:1", "web:1@sha256:3", "host:5000/web:1"];
        assert_eq!(names.map(|name| image.digest_for(name).unwrap().as_str()), digests);
        assert_eq!(Image::default().digest_for("web"), None);
    }
}

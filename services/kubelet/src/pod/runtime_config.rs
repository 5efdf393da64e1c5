//! Converts a pod's spec into sandbox and container configurations for the runtime. Pure.

use std::{
    collections::{BTreeMap, HashMap},
    net::IpAddr,
    path::PathBuf,
};

use api_client::events::EventCause;
use kubelet_host::cgroup::Limits;
use prost::Message;
use proto::{
    Kind,
    k8s::core::v1::{Container, ContainerPort, Pod, PodSpec},
};
use sha2::{Digest, Sha256};

use super::{
    dns, env,
    expansion::{Allowance, PATH_BYTES_MAX, PROGRAM_BYTES_MAX, TooLarge, expand},
    image_user::ID_MAX,
    resources,
    security::{self, security},
    snapshot::{key, spec},
};
use crate::{
    network::host_ports,
    runtime::{
        CgroupDriver, ContainerConfig, ContainerRole, Device, DiscardedLimits, Image, Mount, PortMapping,
        RecursiveReadOnly, SandboxConfig,
    },
    volume::PodVolume,
};

/// Properties of the node that all containers depend on.
#[derive(Clone, Debug, Default)]
pub struct NodeConfig {
    pub cgroup_driver: CgroupDriver,
    /// Root cgroup of all pods.
    pub cgroup_root: String,
    pub memory_bytes: i64,
    /// What all pods may use together.
    pub pod_limits: Limits,
    /// Let the kernel kill single processes of a container whose memory runs out, not all.
    pub single_process_oom_kill: bool,
    pub cluster_domain: String,
    /// Folder of seccomp profiles.
    pub seccomp_profiles: PathBuf,
    pub has_app_armor: bool,
    pub has_se_linux: bool,
    pub has_recursive_read_only: bool,
    /// Names, or their beginnings with `*`.
    pub allowed_unsafe_sysctls: Vec<String>,
    /// Processes and threads that a pod may have; None: any number.
    pub pod_pids_max: Option<u32>,
    pub discarded_limits: DiscardedLimits,
}

/// # Errors
/// The pod's host name is too long, or a `hostIP` is no address.
pub fn sandbox_config(pod: &Pod, node: &NodeConfig, attempt: u32, ips: Vec<IpAddr>) -> Result<SandboxConfig, String> {
    let (spec, key) = (spec(pod), key(pod));
    host_ports::check(spec).map_err(|error| error.to_string())?;
    let sysctls = spec.security_context.as_ref().map(|context| context.sysctls.as_slice()).unwrap_or_default();
    let se_linux = spec.security_context.as_ref().and_then(|context| context.se_linux_options.as_ref());
    let is_privileged = |container: &Container| container.security_context.as_ref().is_some_and(|own| own.privileged());
    let mapping = |port: &ContainerPort| PortMapping {
        protocol: if port.protocol.is_empty() { "tcp".to_owned() } else { port.protocol.to_lowercase() },
        host_port: port.host_port,
        container_port: port.container_port,
        host_ip: port.host_ip.clone(),
    };
    let (resources, overhead) = resources::sandbox_resources(pod);
    Ok(SandboxConfig {
        resources,
        overhead,
        labels: pod.meta().labels.clone(),
        annotations: pod.meta().annotations.clone(),
        port_mappings: host_ports::forwarded(spec).map(mapping).collect(),
        share_pid: spec.share_process_namespace(),
        privileged: spec.init_containers.iter().chain(&spec.containers).any(is_privileged)
            || super::snapshot::ephemeral_containers(spec).any(|container| is_privileged(&container)),
        se_linux: se_linux.map(security::label).unwrap_or_default(),
        attempt,
        hostname: dns::hostname(pod, &node.cluster_domain).map_err(|error| error.to_string())?,
        host_ports: host_ports::to_label(&ips.iter().flat_map(|ip| host_ports::of_pod(spec, *ip)).collect()),
        ips,
        host_network: spec.host_network,
        host_pid: spec.host_pid,
        host_ipc: spec.host_ipc,
        cgroup_parent: cgroup_parent(spec, node, &key.uid),
        sysctls: sysctls.iter().map(|sysctl| (with_dots(&sysctl.name), sysctl.value.clone())).collect(),
        pod: key,
        ..Default::default()
    })
}

fn role(spec: &PodSpec, container: &Container) -> ContainerRole {
    let is_among = |others: &[Container]| others.iter().any(|other| other.name == container.name);
    match (is_among(&spec.containers), is_among(&spec.init_containers) && !objects::pod::is_sidecar(container)) {
        (true, _) => ContainerRole::Main,
        (_, true) => ContainerRole::Init,
        _ => ContainerRole::Beside,
    }
}

/// The name of a sysctl with dots as separators. If its first separator is a slash, slashes and dots have changed roles.
pub fn with_dots(name: &str) -> String {
    if name.chars().find(|letter| matches!(letter, '.' | '/')) != Some('/') {
        return name.to_owned();
    }
    let swapped = |letter| match letter {
        '.' => '/',
        '/' => '.',
        other => other,
    };
    name.chars().map(swapped).collect()
}

/// The name of a pod's cgroup.
pub fn cgroup_parent(spec: &PodSpec, node: &NodeConfig, uid: &str) -> String {
    resources::cgroup_parent(node.cgroup_driver, &node.cgroup_root, objects::pod::qos(spec), uid)
}

/// Hash of a container's spec. If it changes, the container is recreated.
///
/// Resources are not part of it: they can be changed in place.
pub fn container_hash(container: &Container) -> String {
    let essence = Container { resources: None, resize_policy: Vec::new(), ..container.clone() };
    let digest = Sha256::digest(essence.encode_to_vec());
    hex::encode(&digest[..8])
}

/// Why a container cannot be created from its spec and image.
#[derive(Clone, Debug, thiserror::Error, PartialEq, Eq)]
pub enum ConfigError {
    #[error("{0}")]
    Env(#[from] env::Error),
    #[error("container has runAsNonRoot and image will run as root (pod: \"{pod}\", container: {container})")]
    RootImage { pod: String, container: String },
    #[error("container's runAsUser breaks non-root policy (pod: \"{pod}\", container: {container})")]
    RootUser { pod: String, container: String },
    #[error(
        "container has runAsNonRoot and image has non-numeric user ({user}), cannot verify user is non-root (pod: \"{pod}\", container: {container})"
    )]
    NamedUser { user: String, pod: String, container: String },
    #[error(
        "container has runAsNonRoot and an invalid user id ({id}). (Must be 1-{ID_MAX}): set runAsUser (pod: \"{pod}\", container: {container})"
    )]
    InvalidUser { id: i64, pod: String, container: String },
    #[error(
        "appArmorProfile.localhostProfile {0:?} must name a profile on the node. To run without a profile, use type \
         Unconfined"
    )]
    AppArmorProfile(String),
    #[error("seccompProfile.localhostProfile {0:?} must be a relative path and must not contain \"..\"")]
    SeccompProfile(String),
    #[error("the combined size of command and args is {0}: mount large values as a volume")]
    Command(#[source] TooLarge),
    #[error("volumeMounts \"{0}\": subPathExpr is {1}: use a shorter path")]
    SubPath(String, TooLarge),
    #[error("missing value for {0}")]
    MissingVariables(String),
    #[error(
        "volumeMounts \"{0}\": mountPropagation Bidirectional is allowed only for privileged containers: use \
         HostToContainer"
    )]
    Bidirectional(String),
    #[error("volumeMounts \"{0}\": the pod has no volume with this name")]
    NoVolume(String),
    #[error("volumeDevices \"{0}\": the pod has no volume with this name")]
    NoDevice(String),
    #[error("volumeMounts \"{0}\": the volume has volumeMode Block; list it in volumeDevices")]
    MountedDevice(String),
    #[error("volumeDevices \"{0}\": the volume has volumeMode Filesystem; list it in volumeMounts")]
    FilesAsDevice(String),
}

impl ConfigError {
    pub fn event_cause(&self) -> Option<EventCause> {
        match self {
            Self::Env(env::Error::NoObject { kind, name } | env::Error::NoKey { kind, name, .. }) => {
                Some(EventCause::MissingReference { kind: kind.to_lowercase(), name: name.clone() })
            }
            Self::RootImage { .. } | Self::RootUser { .. } | Self::NamedUser { .. } | Self::InvalidUser { .. } => {
                Some(EventCause::MayRunAsRoot)
            }
            _ => None,
        }
    }
}

/// One attempt of a container.
#[derive(Clone, Debug, Default)]
pub struct Attempt {
    pub number: u32,
    pub failures: u32,
    pub sandbox_id: String,
    /// The container whose processes it sees; empty: its own.
    pub target_id: String,
}

/// # Errors
/// The spec does not allow this image, or a value of the environment is missing.
pub fn container_config(
    sources: &env::ValueSources,
    container: &Container,
    image: &Image,
    node: &NodeConfig,
    attempt: Attempt,
    device_env: &[(String, String)],
) -> Result<ContainerConfig, ConfigError> {
    let (spec, key) = (spec(sources.pod), key(sources.pod));
    let mut env = env::environment(sources, container)?;
    let added: Vec<_> = device_env.iter().filter(|(name, _)| env.iter().all(|(own, _)| own != name)).cloned().collect();
    env.extend(added);
    let known: HashMap<String, String> = env.iter().cloned().collect();
    let mut allowance = Allowance::new(PROGRAM_BYTES_MAX);
    let mut expand_all = |words: &[String]| {
        let words: Result<Vec<String>, TooLarge> =
            words.iter().map(|word| expand(word, &known, &mut allowance)).collect();
        words.map_err(ConfigError::Command)
    };
    let security = security(sources.pod, container, image, &node.seccomp_profiles)?;
    let lifecycle = container.lifecycle.as_ref();
    Ok(ContainerConfig {
        role: role(spec, container),
        name: container.name.clone(),
        attempt: attempt.number,
        hash: container_hash(container),
        failures: attempt.failures,
        sandbox_id: attempt.sandbox_id,
        target_id: attempt.target_id,
        image: container.image.clone(),
        image_id: image.id.clone(),
        image_user: image.user.clone(),
        image_digest: image.digest_for(&container.image).cloned().unwrap_or_default(),
        command: expand_all(&container.command)?,
        args: expand_all(&container.args)?,
        env,
        working_dir: container.working_dir.clone(),
        resources: resources::container_resources(spec, container, node.memory_bytes),
        cgroup_parent: cgroup_parent(spec, node, &key.uid),
        security,
        stdin: container.stdin,
        stdin_once: container.stdin_once,
        tty: container.tty,
        stop_signal: lifecycle.and_then(|lifecycle| lifecycle.stop_signal.clone()).unwrap_or_default(),
        grace_seconds: spec.termination_grace_period_seconds,
        pod: key,
        ..Default::default()
    })
}

/// Paths in a container may be relative to its root. For `a/../b`, crun would also create `a`.
pub fn absolute(path: &str) -> String {
    let mut names = Vec::new();
    for name in path.split('/') {
        match name {
            "" | "." => {}
            ".." => {
                names.pop();
            }
            name => names.push(name),
        }
    }
    format!("/{}", names.join("/"))
}

/// The container's volume mounts, each with its `subPath`.
///
/// # Errors
/// A mount names no volume of the pod, or a block volume, or asks for what the container may not have.
pub fn volume_mounts(
    container: &Container,
    env: &[(String, String)],
    volumes: &BTreeMap<String, PodVolume>,
) -> Result<Vec<(Mount, String)>, ConfigError> {
    let known: HashMap<String, String> = env.iter().cloned().collect();
    let is_privileged = container.security_context.as_ref().is_some_and(|context| context.privileged());
    let mount = |mount: &proto::k8s::core::v1::VolumeMount| {
        let volume = volumes.get(&mount.name).ok_or_else(|| ConfigError::NoVolume(mount.name.clone()))?;
        if volume.is_block {
            return Err(ConfigError::MountedDevice(mount.name.clone()));
        }
        let sub_path = match mount.sub_path_expr.as_str() {
            "" => mount.sub_path.clone(),
            expression => expanded_sub_path(&mount.name, expression, &known)?,
        };
        let propagation = match mount.mount_propagation.as_deref() {
            Some("HostToContainer") => "rslave",
            Some("Bidirectional") if is_privileged => "rshared",
            // Earlier versions of the API server stored such pods.
            Some("Bidirectional") => return Err(ConfigError::Bidirectional(mount.name.clone())),
            _ => "rprivate",
        };
        let made = Mount {
            host_path: volume.path.clone(),
            container_path: absolute(&mount.mount_path),
            read_only: mount.read_only || volume.read_only,
            relabel: volume.may_relabel,
            is_image: volume.is_image,
            recursive_read_only: match mount.recursive_read_only.as_deref() {
                Some("Enabled") => RecursiveReadOnly::Enabled,
                Some("IfPossible") => RecursiveReadOnly::IfPossible,
                _ => RecursiveReadOnly::Disabled,
            },
            propagation,
        };
        Ok((made, sub_path))
    };
    container.volume_mounts.iter().map(mount).collect()
}

/// The container's block volumes. Their paths on the node are those of devices.
///
/// # Errors
/// A device names no block volume of the pod.
pub fn volume_devices(
    container: &Container,
    volumes: &BTreeMap<String, PodVolume>,
) -> Result<Vec<Device>, ConfigError> {
    let device = |device: &proto::k8s::core::v1::VolumeDevice| {
        let volume = volumes.get(&device.name).ok_or_else(|| ConfigError::NoDevice(device.name.clone()))?;
        if !volume.is_block {
            return Err(ConfigError::FilesAsDevice(device.name.clone()));
        }
        Ok(Device {
            host_path: volume.path.clone(),
            container_path: device.device_path.clone(),
            permissions: if volume.read_only { "r" } else { "rwm" }.to_owned(),
        })
    };
    container.volume_devices.iter().map(device).collect()
}

/// `imagePullPolicy`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PullPolicy {
    Always,
    IfNotPresent,
    Never,
}

/// The container's policy. The default is `Always` for the tag "latest" and for images without a tag.
pub fn pull_policy(container: &Container) -> PullPolicy {
    match container.image_pull_policy.as_str() {
        "Always" => PullPolicy::Always,
        "IfNotPresent" => PullPolicy::IfNotPresent,
        "Never" => PullPolicy::Never,
        _ if container.image.contains('@') => PullPolicy::IfNotPresent,
        _ => match container.image.rsplit('/').next().and_then(|last| last.split_once(':')) {
            Some((_, tag)) if tag != "latest" => PullPolicy::IfNotPresent,
            _ => PullPolicy::Always,
        },
    }
}

/// Without a value, pods that are to have a folder each would share one.
fn expanded_sub_path(volume: &str, expression: &str, known: &HashMap<String, String>) -> Result<String, ConfigError> {
    let mut missing = std::collections::BTreeSet::new();
    let value_of = |name| {
        let value = known.get(name).map(String::as_str).filter(|value| !value.is_empty());
        missing.extend(value.is_none().then_some(name));
        value
    };
    let path = super::expansion::expand_with(expression, value_of, &mut Allowance::new(PATH_BYTES_MAX));
    let path = path.map_err(|error| ConfigError::SubPath(volume.to_owned(), error))?;
    if missing.is_empty() { Ok(path) } else { Err(ConfigError::MissingVariables(Vec::from_iter(missing).join(", "))) }
}

#[cfg(test)]
mod tests {
    use proto::k8s::core::v1::{ContainerPort, VolumeMount};

    use super::*;

    #[test]
    fn a_hash_changes_with_the_image_but_not_with_resources() {
        let one = Container { image: "a".into(), ..Default::default() };
        let resized = Container { resources: Some(Default::default()), ..one.clone() };
        let other = Container { image: "b".into(), ..Default::default() };
        assert_eq!(container_hash(&one), container_hash(&resized));
        assert_ne!(container_hash(&one), container_hash(&other));
    }

    #[test]
    fn a_host_ip_that_is_no_address_opens_no_port() {
        let label = |host_ip: &str| {
            let port =
                ContainerPort { container_port: 80, host_port: 81, host_ip: host_ip.into(), ..Default::default() };
            let mut pod = Pod::default();
            pod.spec.get_or_insert_default().containers.push(Container { ports: vec![port], ..Default::default() });
            sandbox_config(&pod, &NodeConfig::default(), 0, vec![[10, 244, 0, 5].into()])
                .map(|config| config.host_ports)
        };
        assert_eq!([label("").unwrap(), label("127.0.0.1").unwrap()], ["tcp/*/81=80", "tcp/127.0.0.1/81=80"]);
        assert!(label("127.0.01").unwrap_err().starts_with("hostIP \"127.0.01\" is not"));
    }

    /// Containers could modify files from ConfigMaps and Secrets.
    #[test]
    fn a_volume_of_api_objects_is_mounted_read_only_whatever_its_mount_says() {
        let mount = |name: &str, read_only| VolumeMount { name: name.into(), read_only, ..Default::default() };
        let container = Container {
            volume_mounts: vec![mount("config", false), mount("scratch", false), mount("scratch", true)],
            ..Default::default()
        };
        let volume =
            |name: &str, read_only| (name.to_owned(), PodVolume { path: "/v".into(), read_only, ..Default::default() });
        let mounts =
            volume_mounts(&container, &[], &[volume("config", true), volume("scratch", false)].into()).unwrap();
        assert_eq!(mounts.iter().map(|(mount, _)| mount.read_only).collect::<Vec<_>>(), [true, false, true]);
    }

    /// An ephemeral container is added after the pod's volumes were checked.
    #[test]
    fn a_container_gets_a_volume_only_in_the_mode_that_it_has() {
        let container = Container {
            volume_mounts: vec![VolumeMount { name: "files".into(), ..Default::default() }],
            volume_devices: vec![proto::k8s::core::v1::VolumeDevice { name: "raw".into(), ..Default::default() }],
            ..Default::default()
        };
        let volumes = |block: &str| {
            let volume = |name: &str| (name.to_owned(), PodVolume { is_block: name == block, ..Default::default() });
            BTreeMap::from(["files", "raw"].map(volume))
        };
        assert_eq!(volume_mounts(&container, &[], &volumes("raw")).unwrap().len(), 1);
        assert_eq!(volume_devices(&container, &volumes("raw")).unwrap().len(), 1);
        assert!(matches!(volume_mounts(&container, &[], &volumes("files")), Err(ConfigError::MountedDevice(_))));
        assert!(matches!(volume_devices(&container, &volumes("files")), Err(ConfigError::FilesAsDevice(_))));
    }

    fn propagation(mount: VolumeMount, privileged: bool) -> Result<&'static str, ConfigError> {
        let context = proto::k8s::core::v1::SecurityContext { privileged: Some(privileged), ..Default::default() };
        let container = Container { volume_mounts: vec![mount], security_context: Some(context), ..Default::default() };
        let env = [("A".to_owned(), "a".repeat(3000))];
        Ok(volume_mounts(&container, &env, &[(String::new(), PodVolume::default())].into())?[0].0.propagation)
    }

    #[test]
    fn only_privileged_containers_share_mounts_with_the_node() {
        let mount = VolumeMount { mount_propagation: Some("Bidirectional".into()), ..Default::default() };
        assert_eq!(propagation(mount.clone(), true), Ok("rshared"));
        assert_eq!(propagation(mount, false), Err(ConfigError::Bidirectional(String::new())));
    }

    #[test]
    fn a_sub_path_expands_to_no_more_than_a_path() {
        let mount = |expression: &str| VolumeMount { sub_path_expr: expression.into(), ..Default::default() };
        assert!(propagation(mount("$(A)"), false).is_ok());
        assert!(matches!(propagation(mount("$(A)$(A)"), false), Err(ConfigError::SubPath(..))));
    }

    #[test]
    fn command_and_arguments_share_one_limit() {
        let config = |command: usize, args: usize| {
            let large =
                proto::k8s::core::v1::EnvVar { name: "A".into(), value: "a".repeat(1 << 20), ..Default::default() };
            let words = |count| vec!["$(A)".to_owned(); count];
            let container =
                Container { env: vec![large], command: words(command), args: words(args), ..Default::default() };
            let sources = env::ValueSources {
                pod: &Pod::default(),
                node: &Default::default(),
                pod_ips: &[],
                config_maps: &Default::default(),
                secrets: &Default::default(),
                services: &[],
                allocatable: &BTreeMap::new(),
                env_files: None,
            };
            container_config(&sources, &container, &Image::default(), &NodeConfig::default(), Attempt::default(), &[])
                .map(drop)
        };
        assert_eq!(config(4, 4), Ok(()));
        assert_eq!(config(4, 5), Err(ConfigError::Command(TooLarge { bytes_max: PROGRAM_BYTES_MAX })));
    }

    #[test]
    fn the_latest_tag_is_always_pulled() {
        let policy = |image: &str| pull_policy(&Container { image: image.into(), ..Default::default() });
        assert_eq!(policy("web"), PullPolicy::Always);
        assert_eq!(policy("host:5000/web"), PullPolicy::Always);
        assert_eq!(policy("web:latest"), PullPolicy::Always);
        assert_eq!(policy("host:5000/web:1.0"), PullPolicy::IfNotPresent);
    }

    #[test]
    fn device_variables_are_expanded_unless_the_container_overrides_them() {
        let own = proto::k8s::core::v1::EnvVar { name: "MODE".into(), value: "own".into(), ..Default::default() };
        let container = Container { env: vec![own], args: vec!["$(GPU) $(MODE)".into()], ..Default::default() };
        let sources = env::ValueSources {
            pod: &Pod::default(),
            node: &Default::default(),
            pod_ips: &[],
            config_maps: &Default::default(),
            secrets: &Default::default(),
            services: &[],
            allocatable: &BTreeMap::new(),
            env_files: None,
        };
        let given = ["GPU", "MODE"].map(|name| (name.to_owned(), "plugin".to_owned()));
        let (image, node) = (Image::default(), NodeConfig::default());
        let config = container_config(&sources, &container, &image, &node, Attempt::default(), &given).unwrap();
        assert_eq!(config.args, ["plugin own"]);
    }
}

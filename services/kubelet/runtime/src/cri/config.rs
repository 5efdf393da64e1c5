//! Builds the configurations of sandboxes and containers. Pure.

use std::{
    collections::BTreeMap,
    path::{Path, PathBuf},
};

use kubelet_host::cgroup::{self, QUOTA_PERIOD_US};

use super::{api, signals};
use crate::{
    ContainerConfig, IDS_PER_POD, Mount, RecursiveReadOnly, Resources, SandboxConfig, Seccomp, Security, labels, logs,
    protected_paths,
};

/// CRI's `NamespaceMode`.
const POD: i32 = 0;
const CONTAINER: i32 = 1;
pub const NODE: i32 = 2;
const TARGET: i32 = 3;

/// CRI's `ProfileType`.
const RUNTIME_DEFAULT: i32 = 0;
const UNCONFINED: i32 = 1;
const LOCALHOST: i32 = 2;

/// Labels of containers: the image as the pod names it, and the pod's cgroup.
pub const IMAGE: &str = "forestay.dev/image";
pub const CGROUP_PARENT: &str = "forestay.dev/cgroup-parent";

/// What the configurations depend on besides the pod.
#[derive(Clone, Debug, Default)]
pub struct Node {
    pub name: String,
    /// The folder with the logs of all pods.
    pub pod_logs: PathBuf,
    /// A runtime protects only what it is told to.
    pub masked_paths: Vec<String>,
}

pub fn sandbox(node: &Node, config: &SandboxConfig) -> api::PodSandboxConfig {
    let pod = &config.pod;
    // The kubelet trusts the labels with these prefixes.
    let is_foreign =
        |(key, _): &(String, String)| !key.starts_with("forestay.dev/") && !key.starts_with("io.kubernetes.");
    let mut labels: BTreeMap<_, _> = config.labels.clone().into_iter().filter(is_foreign).collect();
    labels.extend(labels::sandbox_labels(&node.name, config));
    // They may be longer than a label.
    let host_ports = labels.remove(labels::HOST_PORTS).unwrap_or_default();
    let mut annotations = config.annotations.clone();
    annotations.insert(labels::HOST_PORTS.to_owned(), host_ports);
    let port = |port: &crate::PortMapping| api::PortMapping {
        protocol: ["tcp", "udp", "sctp"]
            .into_iter()
            .zip(0..)
            .find(|(name, _)| *name == port.protocol)
            .map_or(0, |it| it.1),
        container_port: port.container_port,
        host_port: port.host_port,
        host_ip: port.host_ip.clone(),
    };
    let security = api::LinuxSandboxSecurityContext {
        namespace_options: Some(namespaces(config, "")),
        selinux_options: se_linux(&config.se_linux),
        privileged: config.privileged,
        seccomp: profile(RUNTIME_DEFAULT, ""),
    };
    api::PodSandboxConfig {
        metadata: Some(api::PodSandboxMetadata {
            name: pod.name.clone(),
            uid: pod.uid.clone(),
            namespace: pod.namespace.clone(),
            attempt: config.attempt,
        }),
        hostname: if config.host_network { String::new() } else { config.hostname.clone() },
        log_directory: text(&node.pod_logs.join(logs::pod_directory(pod))),
        port_mappings: config.port_mappings.iter().map(port).collect(),
        labels,
        annotations,
        linux: Some(api::LinuxPodSandboxConfig {
            cgroup_parent: cgroup::path(&config.cgroup_parent),
            security_context: Some(security),
            sysctls: config.sysctls.clone(),
            overhead: Some(resources(&config.overhead)),
            resources: Some(resources(&config.resources)),
        }),
    }
}

/// `has_recursive_read_only` is a feature of the pod's handler.
pub fn container(node: &Node, config: &ContainerConfig, has_recursive_read_only: bool) -> api::ContainerConfig {
    let mut labels: BTreeMap<_, _> = labels::container_labels(&node.name, config).into_iter().collect();
    labels.insert(IMAGE.to_owned(), config.image.clone());
    labels.insert(CGROUP_PARENT.to_owned(), config.cgroup_parent.clone());
    let device = |device: &crate::Device| api::Device {
        container_path: device.container_path.clone(),
        host_path: text(&device.host_path),
        permissions: device.permissions.clone(),
    };
    let security = api::LinuxContainerSecurityContext {
        namespace_options: Some(namespaces(&config.sandbox, &config.target_id)),
        ..security(node, &config.security, &config.image_user)
    };
    api::ContainerConfig {
        metadata: Some(api::ContainerMetadata { name: config.name.clone(), attempt: config.attempt }),
        // By its id: the name may stand for another image than the one that was checked.
        image: Some(api::ImageSpec { image: config.image_id.clone(), user_specified_image: config.image.clone() }),
        command: config.command.clone(),
        args: config.args.clone(),
        working_dir: config.working_dir.clone(),
        envs: config.env.iter().cloned().map(|(key, value)| api::KeyValue { key, value }).collect(),
        mounts: config.mounts.iter().map(|one| mount(one, &config.sandbox, has_recursive_read_only)).collect(),
        devices: config.devices.iter().map(device).collect(),
        labels,
        annotations: config.annotations.clone(),
        log_path: format!("{}/{}.log", config.name, config.attempt),
        stdin: config.stdin,
        stdin_once: config.stdin_once,
        tty: config.tty,
        linux: Some(api::LinuxContainerConfig {
            resources: Some(api::LinuxContainerResources {
                cpuset_cpus: config.cpus.clone(),
                ..resources(&config.resources)
            }),
            security_context: Some(security),
        }),
        cdi_devices: config.cdi_devices.iter().cloned().map(|name| api::CdiDevice { name }).collect(),
        stop_signal: signals::number(&config.stop_signal),
    }
}

/// Without a limit of swap: containerd then allows none where the kernel can count it.
pub fn resources(resources: &Resources) -> api::LinuxContainerResources {
    api::LinuxContainerResources {
        cpu_period: QUOTA_PERIOD_US,
        cpu_quota: resources.cpu_quota_us,
        cpu_shares: resources.cpu_shares,
        memory_limit_in_bytes: resources.memory_bytes,
        oom_score_adj: resources.oom_score_adj.into(),
        cpuset_cpus: String::new(),
    }
}

fn text(path: &Path) -> String {
    path.display().to_string()
}

fn namespaces(pod: &SandboxConfig, target_id: &str) -> api::NamespaceOption {
    let shared = |is_of_host| if is_of_host { NODE } else { POD };
    let pid = match (pod.host_pid, pod.share_pid) {
        (true, _) => NODE,
        (false, true) => POD,
        (false, false) if target_id.is_empty() => CONTAINER,
        (false, false) => TARGET,
    };
    let users = |_| api::UserNamespace { mode: POD, uids: id_mappings(pod), gids: id_mappings(pod) };
    api::NamespaceOption {
        network: shared(pod.host_network),
        pid,
        ipc: shared(pod.host_ipc),
        target_id: if pid == TARGET { target_id.to_owned() } else { String::new() },
        userns_options: pod.first_host_id.map(users),
    }
}

fn id_mappings(pod: &SandboxConfig) -> Vec<api::IdMapping> {
    Vec::from_iter(pod.first_host_id.map(|host_id| api::IdMapping { host_id, container_id: 0, length: IDS_PER_POD }))
}

fn mount(mount: &Mount, pod: &SandboxConfig, has_recursive_read_only: bool) -> api::Mount {
    let ids = if mount.is_image { Vec::new() } else { id_mappings(pod) };
    api::Mount {
        container_path: mount.container_path.clone(),
        host_path: text(&mount.host_path),
        readonly: mount.read_only,
        selinux_relabel: mount.relabel,
        propagation: match mount.propagation {
            "rslave" => 1,
            "rshared" => 2,
            _ => 0,
        },
        uid_mappings: ids.clone(),
        gid_mappings: ids,
        recursive_read_only: mount.read_only
            && has_recursive_read_only
            && mount.recursive_read_only != RecursiveReadOnly::Disabled,
    }
}

fn profile(profile_type: i32, name: &str) -> Option<api::SecurityProfile> {
    Some(api::SecurityProfile { profile_type, localhost_ref: name.to_owned() })
}

fn se_linux(parts: &[String]) -> Option<api::SeLinuxOption> {
    let part = |name| parts.iter().find_map(|part| part.strip_prefix(name)).unwrap_or_default().to_owned();
    (!parts.is_empty()).then(|| api::SeLinuxOption {
        user: part("user:"),
        role: part("role:"),
        r#type: part("type:"),
        level: part("level:"),
    })
}

fn security(node: &Node, security: &Security, image_user: &str) -> api::LinuxContainerSecurityContext {
    let id = |text: &str| text.parse().ok().map(|value| api::Int64Value { value });
    // Without a user, containerd 1.6.20 would give that of the image the groups of root.
    let user = if security.user.is_empty() { image_user } else { &security.user };
    let (user, group) = user.split_once(':').unwrap_or((user, ""));
    let is_masked = |_: &String| !security.has_unmasked_proc;
    let bare = |names: &[String]| names.iter().map(|name| name.trim_start_matches("CAP_").to_owned()).collect();
    api::LinuxContainerSecurityContext {
        capabilities: Some(api::Capability {
            add_capabilities: bare(&security.capabilities_add),
            drop_capabilities: bare(&security.capabilities_drop),
        }),
        privileged: security.privileged,
        namespace_options: None,
        selinux_options: se_linux(&security.se_linux),
        run_as_user: id(user),
        run_as_username: if id(user).is_none() { user.to_owned() } else { String::new() },
        run_as_group: id(group),
        readonly_rootfs: security.read_only_root,
        supplemental_groups: security.groups.iter().filter_map(|group| group.parse().ok()).collect(),
        supplemental_groups_policy: security.has_strict_groups.into(),
        no_new_privs: security.no_new_privileges,
        masked_paths: node.masked_paths.iter().filter(|path| is_masked(path)).cloned().collect(),
        readonly_paths: protected_paths::READ_ONLY.map(str::to_owned).into_iter().filter(is_masked).collect(),
        seccomp: match &security.seccomp {
            Seccomp::Unconfined => profile(UNCONFINED, ""),
            Seccomp::RuntimeDefault => profile(RUNTIME_DEFAULT, ""),
            Seccomp::Profile(path) => profile(LOCALHOST, &text(path)),
        },
        apparmor: security.app_armor.as_deref().and_then(|name| match name {
            "unconfined" => profile(UNCONFINED, ""),
            name => profile(LOCALHOST, name),
        }),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pods_labels_cannot_claim_an_address_or_another_pod() {
        let claimed = [labels::SECOND_POD_IP, labels::POD_UID, labels::CONTAINER_NAME, "app"];
        let labels = claimed.map(|key| (key.to_owned(), "claimed".to_owned()));
        let annotations = [(labels::HOST_PORTS.to_owned(), "tcp/*/22=22".to_owned())].into();
        let made =
            sandbox(&Node::default(), &SandboxConfig { labels: labels.into(), annotations, ..Default::default() });
        let kept: Vec<&String> = made.labels.iter().filter(|(_, value)| *value == "claimed").map(|it| it.0).collect();
        assert_eq!((kept, &*made.annotations[labels::HOST_PORTS]), (vec![&"app".to_owned()], ""));
    }

    #[test]
    fn users_are_given_by_id_or_by_name() {
        let given = |user: &str| {
            let made = security(&Node::default(), &Security { user: user.into(), ..Default::default() }, "101");
            (made.run_as_user.map(|id| id.value), made.run_as_username, made.run_as_group.map(|id| id.value))
        };
        assert_eq!(given(""), (Some(101), String::new(), None));
        assert_eq!(given("0:7"), (Some(0), String::new(), Some(7)));
        assert_eq!(given("web:7"), (None, "web".to_owned(), Some(7)));
    }
}

//! Builds the bodies of Docker's "create container" requests. Pure.

use std::collections::HashMap;

use bollard::models::{
    ContainerCreateBody, ContainerUpdateBody, DeviceMapping, DeviceRequest, HealthConfig, HostConfig,
    HostConfigCgroupnsModeEnum, HostConfigLogConfig, Mount, MountBindOptions, MountBindOptionsPropagationEnum,
    MountType, RestartPolicy, RestartPolicyNameEnum,
};
use kubelet_host::cgroup::QUOTA_PERIOD_US;

use super::LogDriver;
use crate::{ContainerConfig, RecursiveReadOnly, Resources, SANDBOX_OOM_SCORE_ADJ, SandboxConfig, Seccomp};

/// Log rotation: two files of 10 MiB per container, so that logs cannot fill the disk.
pub fn log_config(driver: LogDriver) -> HostConfigLogConfig {
    // Never Docker's default, which may be any driver: the kubelet reads these files.
    let limits = [("max-size", "10m"), ("max-file", "2"), ("compress", "false")];
    HostConfigLogConfig {
        typ: Some(driver.name().to_owned()),
        config: Some(limits.into_iter().map(|(key, value)| (key.to_owned(), value.to_owned())).collect()),
    }
}

/// The kubelet restarts containers itself.
fn no_restart() -> RestartPolicy {
    RestartPolicy { name: Some(RestartPolicyNameEnum::NO), maximum_retry_count: None }
}

fn oom_score(wanted: i32, may_lower: bool) -> i64 {
    i64::from(if may_lower { wanted } else { wanted.max(0) })
}

fn text(text: &str) -> Option<String> {
    (!text.is_empty()).then(|| text.to_owned())
}

pub fn sandbox(
    config: &SandboxConfig,
    image: &str,
    labels: HashMap<String, String>,
    may_lower_oom_score: bool,
) -> ContainerCreateBody {
    let host = HostConfig {
        network_mode: Some(if config.host_network { "host" } else { "none" }.to_owned()),
        ipc_mode: Some(if config.host_ipc { "host" } else { "shareable" }.to_owned()),
        pid_mode: config.host_pid.then(|| "host".to_owned()),
        cgroup_parent: Some(config.cgroup_parent.clone()),
        oom_score_adj: Some(oom_score(SANDBOX_OOM_SCORE_ADJ, may_lower_oom_score)),
        cpu_shares: Some(2),
        runtime: text(&config.runtime_handler),
        sysctls: (!config.sysctls.is_empty()).then(|| config.sysctls.clone().into_iter().collect()),
        restart_policy: Some(no_restart()),
        ..Default::default()
    };
    ContainerCreateBody {
        image: Some(image.to_owned()),
        hostname: (!config.host_network).then(|| config.hostname.clone()),
        labels: Some(labels),
        host_config: Some(host),
        ..Default::default()
    }
}

pub fn container(
    config: &ContainerConfig,
    labels: HashMap<String, String>,
    may_lower_oom_score: bool,
) -> ContainerCreateBody {
    let words = |words: &[String]| (!words.is_empty()).then(|| words.to_vec());
    let has_quota = config.resources.cpu_quota_us > 0;
    let memory = (config.resources.memory_bytes > 0).then_some(config.resources.memory_bytes);
    let security = &config.security;
    let mut options = Vec::new();
    if security.seccomp == Seccomp::Unconfined {
        options.push("seccomp=unconfined".to_owned());
    }
    options.extend(security.app_armor.iter().map(|profile| format!("apparmor={profile}")));
    options.extend(security.se_linux.iter().map(|part| format!("label={part}")));
    if security.no_new_privileges {
        options.push("no-new-privileges".to_owned());
    }
    // Docker would grant a capability that is in both lists.
    let (mut added, dropped) = (bare(&security.capabilities_add), bare(&security.capabilities_drop));
    added.retain(|name| !dropped.iter().any(|other| other.eq_ignore_ascii_case(name)));
    let sandbox = format!("container:{}", config.sandbox_id);
    let host = HostConfig {
        network_mode: Some(sandbox.clone()),
        ipc_mode: Some(sandbox.clone()),
        pid_mode: match (config.sandbox.host_pid, config.sandbox.share_pid) {
            (true, _) => Some("host".to_owned()),
            (false, true) => Some(sandbox),
            (false, false) if config.target_id.is_empty() => None,
            (false, false) => Some(format!("container:{}", config.target_id)),
        },
        runtime: text(&config.sandbox.runtime_handler),
        cgroup_parent: Some(config.cgroup_parent.clone()),
        cpu_shares: Some(config.resources.cpu_shares),
        cpuset_cpus: text(&config.cpus),
        cpu_period: has_quota.then_some(QUOTA_PERIOD_US),
        cpu_quota: has_quota.then_some(config.resources.cpu_quota_us),
        memory,
        // The limit of memory and swap together: pods do not swap.
        memory_swap: memory,
        oom_score_adj: Some(oom_score(config.resources.oom_score_adj, may_lower_oom_score)),
        privileged: Some(security.privileged),
        // As in containerd: daemons of the node read the cgroups of other pods.
        cgroupns_mode: security.privileged.then_some(HostConfigCgroupnsModeEnum::HOST),
        readonly_rootfs: Some(security.read_only_root),
        cap_add: words(&added),
        cap_drop: words(&dropped),
        group_add: words(&security.groups),
        security_opt: words(&options),
        mounts: Some(config.mounts.iter().map(mount).collect()),
        devices: (!config.devices.is_empty()).then(|| config.devices.iter().map(device).collect()),
        device_requests: (!config.cdi_devices.is_empty()).then(|| vec![cdi_request(&config.cdi_devices)]),
        annotations: (!config.annotations.is_empty()).then(|| config.annotations.clone().into_iter().collect()),
        restart_policy: Some(no_restart()),
        ..Default::default()
    };
    ContainerCreateBody {
        image: Some(config.image.clone()),
        entrypoint: words(&config.command),
        cmd: words(&config.args),
        env: Some(config.env.iter().map(|(name, value)| format!("{name}={value}")).collect()),
        working_dir: text(&config.working_dir),
        user: text(&security.user),
        open_stdin: Some(config.stdin),
        stdin_once: Some(config.stdin_once),
        tty: Some(config.tty),
        stop_signal: text(&config.stop_signal),
        stop_timeout: config.grace_seconds,
        // The kubelet runs the probes. The image's own health check would run in addition, within the pod's limits.
        healthcheck: Some(HealthConfig { test: Some(vec!["NONE".to_owned()]), ..Default::default() }),
        labels: Some(labels),
        host_config: Some(host),
        ..Default::default()
    }
}

/// The body of a request that changes the resources of a running container.
pub fn update(resources: &Resources) -> ContainerUpdateBody {
    let has_quota = resources.cpu_quota_us > 0;
    let memory = (resources.memory_bytes > 0).then_some(resources.memory_bytes);
    ContainerUpdateBody {
        cpu_shares: Some(resources.cpu_shares),
        cpu_period: has_quota.then_some(QUOTA_PERIOD_US),
        cpu_quota: has_quota.then_some(resources.cpu_quota_us),
        memory,
        memory_swap: memory,
        ..Default::default()
    }
}

fn bare(capabilities: &[String]) -> Vec<String> {
    capabilities.iter().map(|name| name.strip_prefix("CAP_").unwrap_or(name).to_owned()).collect()
}

fn cdi_request(names: &[String]) -> DeviceRequest {
    DeviceRequest { driver: Some("cdi".to_owned()), device_ids: Some(names.to_vec()), ..Default::default() }
}

fn device(device: &crate::Device) -> DeviceMapping {
    DeviceMapping {
        path_on_host: Some(device.host_path.display().to_string()),
        path_in_container: Some(device.container_path.clone()),
        cgroup_permissions: Some(device.permissions.clone()),
    }
}

fn mount(mount: &crate::Mount) -> Mount {
    let propagation = match mount.propagation {
        "rslave" => Some(MountBindOptionsPropagationEnum::RSLAVE),
        "rshared" => Some(MountBindOptionsPropagationEnum::RSHARED),
        // Private is Docker's default. It refuses the word for paths in and above its own folder, such as /, and makes these
        // rslave.
        _ => None,
    };
    let recursive = mount.recursive_read_only;
    Mount {
        target: Some(mount.container_path.clone()),
        source: Some(mount.host_path.display().to_string()),
        typ: Some(MountType::BIND),
        read_only: Some(mount.read_only),
        bind_options: Some(MountBindOptions {
            propagation,
            // Docker 25 and newer make submounts of read-only mounts read-only by default.
            read_only_non_recursive: (mount.read_only && recursive == RecursiveReadOnly::Disabled).then_some(true),
            read_only_force_recursive: (recursive == RecursiveReadOnly::Enabled).then_some(true),
            ..Default::default()
        }),
        ..Default::default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// With Docker 25 a disk mounted below a read-only hostPath became read-only.
    #[test]
    fn submounts_are_read_only_only_on_request() {
        let flags = |read_only, recursive_read_only| {
            let wanted = crate::Mount { read_only, recursive_read_only, ..Default::default() };
            let options = mount(&wanted).bind_options.unwrap();
            (options.read_only_non_recursive, options.read_only_force_recursive)
        };
        assert_eq!(flags(true, RecursiveReadOnly::Disabled), (Some(true), None));
        assert_eq!(flags(true, RecursiveReadOnly::IfPossible), (None, None));
        assert_eq!(flags(true, RecursiveReadOnly::Enabled), (None, Some(true)));
        assert_eq!(flags(false, RecursiveReadOnly::Disabled), (None, None));
    }

    #[test]
    fn an_images_own_health_check_does_not_run() {
        let made = container(&ContainerConfig::default(), HashMap::new(), false);
        assert_eq!(made.healthcheck.unwrap().test.unwrap(), ["NONE"]);
    }

    #[test]
    fn dropping_a_capability_overrides_adding_it() {
        for (add, drop, is_added) in [("CAP_BPF", "bpf", false), ("ALL", "ALL", false), ("BPF", "ALL", true)] {
            let mut config = ContainerConfig::default();
            config.security.capabilities_add.push(add.to_owned());
            config.security.capabilities_drop.push(drop.to_owned());
            let host = container(&config, HashMap::new(), false).host_config.unwrap();
            assert_eq!(host.cap_add.is_some(), is_added, "{add} {drop}");
        }
    }
}

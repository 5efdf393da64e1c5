//! Whether the engine at Docker's socket can run a node's pods, which need the node's own processes, mounts and network.

use std::fs;

use bollard::models::{SystemInfo, SystemVersion};

/// What is wrong with this engine, and the remedy. Pure.
pub fn refusal(version: &SystemVersion, info: &SystemInfo) -> Option<&'static str> {
    if version.components.iter().flatten().any(|component| component.name.starts_with("Podman")) {
        Some(
            "Podman is not supported because the node cannot read its logs: install Docker Engine, and specify its \
             socket with --docker-socket",
        )
    } else if info.operating_system.as_deref().is_some_and(|name| name.starts_with("Docker Desktop")) {
        Some(
            "Docker Desktop is not supported because its containers run in a separate virtual machine: install Docker \
             Engine on this machine, and specify its socket with --docker-socket",
        )
    } else if info.security_options.iter().flatten().any(|option| option == "name=rootless") {
        Some(
            "rootless Docker is not supported because its containers cannot use the node's mounts and cgroups: start \
             Docker as root, and specify its socket with --docker-socket",
        )
    } else {
        None
    }
}

/// Whether a pid that Docker reports is a process of that container here, too. Docker may have other pids than the kubelet.
pub fn is_process_of(container_id: &str, pid: u32) -> bool {
    !container_id.is_empty()
        && fs::read_to_string(format!("/proc/{pid}/cgroup")).is_ok_and(|cgroups| cgroups.contains(container_id))
}

#[cfg(test)]
mod tests {
    use serde_json::{from_value, json};

    use super::*;

    #[test]
    fn podman_desktop_and_rootless_docker_are_refused_by_name() {
        let refused = |component: &str, system: &str, option: &str| {
            let version = from_value(json!({"Components": [{"Name": component, "Version": "1"}]})).unwrap();
            let info = from_value(json!({"OperatingSystem": system, "SecurityOptions": [option]})).unwrap();
            refusal(&version, &info).map(|why| why.split(" is not supported").next().unwrap())
        };
        assert_eq!(refused("Engine", "Debian GNU/Linux 12 (bookworm)", "name=cgroupns"), None);
        assert_eq!(refused("Podman Engine", "debian", "name=rootless"), Some("Podman"));
        assert_eq!(refused("Engine", "Docker Desktop", "name=cgroupns"), Some("Docker Desktop"));
        assert_eq!(refused("Engine", "Ubuntu 24.04", "name=rootless"), Some("rootless Docker"));
    }

    #[test]
    fn a_process_of_the_host_is_not_taken_for_a_container() {
        assert!(!is_process_of(&"0123456789abcdef".repeat(4), std::process::id()));
        assert!(!is_process_of("", std::process::id()));
    }
}

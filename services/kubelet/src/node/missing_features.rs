//! Detects kernel features and programs that the node needs and does not have.

use std::{fs, path::Path};

use crate::machine_info::read_line;

/// A feature that does not work on this machine.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MissingFeature {
    /// Suffix of the node condition: "Vxlan" in "KernelLacksVxlan".
    pub feature: &'static str,
    /// What needs the feature, and how to get it.
    pub remedy: &'static str,
}

/// IP forwarding, which the kubelet turns on with the pod network.
pub const FORWARDING: &str = "Forwarding";

/// Finds what a node needs of the kernel and lacks now.
pub type KernelCheck = fn() -> Vec<MissingFeature>;

/// Features whose presence cannot be determined are assumed to work.
pub fn missing_features() -> Vec<MissingFeature> {
    let modules = modules();
    let has_module = |name: &str| {
        let is_listed = |list: &String| list.lines().any(|line| names_module(line, name));
        Path::new("/sys/module").join(name).exists() || modules.as_ref().is_none_or(is_listed)
    };
    let requirements = [
        (
            "Overlay",
            has_module("overlay"),
            "the container runtime stores images with it: load the module overlay, or install a kernel that has it",
        ),
        (
            "Veth",
            has_module("veth"),
            "the pod network needs it: install the distribution's full kernel instead of its cloud variant",
        ),
        (
            "Nftables",
            has_module("nf_tables"),
            "Services fall back to iptables, which gets slow with many of them: install a kernel with nftables",
        ),
        (
            "Vxlan",
            has_module("vxlan"),
            "pods need it to reach nodes in other subnets: load the module vxlan, or keep all nodes in one subnet",
        ),
        (
            "Conntrack",
            has_program("conntrack"),
            "UDP traffic to Services and host ports may still go to deleted pods: install the program conntrack (`apt install conntrack`)",
        ),
        (
            FORWARDING,
            read_line("/proc/sys/net/ipv4/ip_forward") != "0",
            "the pod network needs it: find what disabled it (/etc/sysctl.conf, /etc/sysctl.d), then `sysctl -w net.ipv4.ip_forward=1`",
        ),
        (
            "CpuLimits",
            has_controller("cpu"),
            "containers may use more than their limits: install a kernel with the cgroup controller cpu",
        ),
        (
            "MemoryLimits",
            has_controller("memory"),
            "containers may use more than their limits: start the kernel with cgroup_enable=memory",
        ),
    ];
    let missing_features = requirements.into_iter().filter(|(_, is_present, _)| !is_present);
    missing_features.map(|(feature, _, remedy)| MissingFeature { feature, remedy }).collect()
}

/// The built-in and installed kernel modules; None if the lists are missing.
fn modules() -> Option<String> {
    let dir = Path::new("/lib/modules").join(read_line("/proc/sys/kernel/osrelease"));
    // trusted: installed by the administrator
    let lists = ["modules.builtin", "modules.dep"].map(|list| fs::read_to_string(dir.join(list)).ok());
    lists.iter().any(Option::is_some).then(|| lists.into_iter().flatten().collect())
}

/// Example: `kernel/fs/overlayfs/overlay.ko.xz: kernel/...`
fn names_module(line: &str, name: &str) -> bool {
    let path = line.split(':').next().unwrap_or_default();
    let file = path.rsplit('/').next().unwrap_or_default();
    file.split('.').next().is_some_and(|module| module.replace('-', "_") == name)
}

fn has_program(name: &str) -> bool {
    let dirs = std::env::var_os("PATH");
    dirs.is_none_or(|dirs| std::env::split_paths(&dirs).any(|dir| dir.join(name).is_file()))
}

fn has_controller(name: &str) -> bool {
    match fs::read_to_string("/sys/fs/cgroup/cgroup.controllers") {
        Ok(controllers) => controllers.split_whitespace().any(|controller| controller == name),
        Err(_) => is_enabled(&fs::read_to_string("/proc/cgroups").unwrap_or_default(), name),
    }
}

/// Whether cgroup v1 has a controller. The lines of /proc/cgroups: name, hierarchy, number of cgroups, enabled.
fn is_enabled(controllers: &str, name: &str) -> bool {
    let mut lines = controllers.lines().map(|line| line.split_whitespace().collect::<Vec<_>>());
    controllers.is_empty() || lines.any(|words| words.first() == Some(&name) && words.last() == Some(&"1"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn module_names_are_derived_from_file_names() {
        assert!(names_module("kernel/fs/overlayfs/overlay.ko.xz: kernel/a.ko", "overlay"));
        assert!(names_module("kernel/net/netfilter/nf-tables.ko", "nf_tables"));
        assert!(!names_module("kernel/a.ko: kernel/fs/overlayfs/overlay.ko", "overlay"));
    }

    #[test]
    fn programs_are_looked_up_in_path() {
        assert!(has_program("sh") && !has_program("no-such-program"));
    }

    #[test]
    fn a_cgroup_controller_disabled_at_boot_is_missing() {
        let controllers = "#subsys_name\thierarchy\tnum_cgroups\tenabled\ncpu\t2\t40\t1\nmemory\t0\t1\t0\n";
        assert!(is_enabled(controllers, "cpu") && !is_enabled(controllers, "memory") && !is_enabled(controllers, "io"));
        assert!(is_enabled("", "memory"), "nobody knows");
    }
}

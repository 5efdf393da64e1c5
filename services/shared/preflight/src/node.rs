//! Checks the kernel features, cgroup controllers and programs that a node needs. Pure.

use crate::{Finding, Severity, facts::Facts};

/// The feature name of the D-Bus system bus.
pub const SYSTEM_BUS: &str = "DBus";
/// The feature name of IP forwarding.
pub const FORWARDING: &str = "Forwarding";
/// The built-in runtime needs `openat2` to unpack layers safely.
const BUILTIN_KERNEL_MIN: (u32, u32) = (5, 6);

/// The parts of a kubelet's configuration that decide what it needs.
#[derive(Clone, Copy, Debug, Default)]
pub struct Needs {
    pub builtin_runtime: bool,
    /// `--oci-runtime` replaces crun or runc.
    pub custom_oci_runtime: bool,
    pub builtin_network: bool,
    pub wireguard: bool,
    /// The kubelet runs as a systemd service.
    pub is_service: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ProxyMode {
    Auto,
    Nftables,
    Ipvs,
    Iptables,
}

/// Problems that affect pods. They do not prevent the kubelet from starting.
pub fn check(facts: &Facts, needs: Needs) -> Vec<Finding> {
    let mut findings = [modules(facts, needs), isolation(facts)].concat();
    if facts.lacks_program("conntrack") {
        let problem =
            "conntrack is not in PATH, so UDP traffic to Services and host ports may still go to deleted pods";
        let fix = "install the conntrack package (conntrack-tools on Fedora and RHEL)";
        findings.push(Finding::warning(problem, fix).reported_as("Conntrack"));
    }
    if needs.builtin_runtime && needs.is_service && facts.lacks_system_bus {
        let problem = "the D-Bus system bus is not running, so systemd cannot start containers";
        let fix = "install the dbus package and run `systemctl start dbus`";
        findings.push(Finding::error(problem, fix).reported_as(SYSTEM_BUS));
    }
    if let Some(path) =
        facts.confined_oci_runtime.as_ref().filter(|_| needs.builtin_runtime && !needs.custom_oci_runtime)
    {
        let path = path.display();
        let problem =
            format!("the SELinux policy confines {path} to container_engine_t, so it cannot start containers");
        let fix = format!("to make it unconfined, run `semanage fcontext -a -t bin_t {path} && restorecon {path}`");
        findings.push(Finding::error(problem, fix).reported_as("SELinuxPermissions"));
    }
    if needs.builtin_runtime && facts.lacks_ca_certificates {
        let problem = "no CA certificates are installed, so images cannot be pulled from public registries";
        findings.push(Finding::warning(problem, "install the ca-certificates package"));
    }
    if needs.builtin_runtime && facts.has_app_armor && facts.lacks_program("apparmor_parser") {
        let problem = "apparmor_parser is not installed, so containers run without an AppArmor profile";
        findings.push(Finding::warning(problem, "install the apparmor package"));
    }
    findings
}

/// Only meaningful on a running node: the kubelet enables forwarding when it sets up the pod network.
pub fn check_forwarding(facts: &Facts) -> Option<Finding> {
    let fix = "find the setting that disabled it in /etc/sysctl.conf or /etc/sysctl.d, then run `sysctl -w net.ipv4.ip_forward=1`";
    let problem = "IP forwarding is disabled, so the pod network does not work";
    facts.lacks_forwarding.then(|| Finding::error(problem, fix).reported_as(FORWARDING))
}

/// Errors that prevent the built-in runtime from opening.
pub fn check_builtin_runtime(facts: &Facts, has_custom_oci_runtime: bool) -> Vec<Finding> {
    let missing = |name: &str| {
        let problem = format!("a node without Docker (--runtime builtin) needs {name}");
        Finding::error(problem, format!("install the {name} package"))
    };
    let preferred = if facts.cgroups.is_divided { "runc" } else { "crun" };
    let lacks_oci_runtime = !has_custom_oci_runtime && facts.lacks_program(preferred) && facts.lacks_program("runc");
    let old_kernel = facts.kernel.filter(|version| *version < BUILTIN_KERNEL_MIN).map(|(major, minor)| {
        let problem =
            format!("--runtime builtin requires Linux 5.6 or newer, but this machine is running {major}.{minor}");
        Finding::error(problem, "upgrade the kernel, or use Docker or containerd")
    });
    let conmon = facts.lacks_program("conmon").then(|| missing("conmon"));
    [conmon, lacks_oci_runtime.then(|| missing(preferred)), old_kernel].into_iter().flatten().collect()
}

/// Checks that the service proxy can program the kernel.
pub fn check_proxy(facts: &Facts, mode: ProxyMode) -> Option<Finding> {
    let lacks_iptables = facts.lacks_program("iptables-restore") && facts.lacks_program("iptables-legacy-restore");
    let needs_nftables = matches!(mode, ProxyMode::Nftables | ProxyMode::Ipvs) || lacks_iptables;
    let effect = "Services do not work";
    let program = |name: &str, package: &str| {
        Finding::error(format!("{name} is not installed, so {effect}"), format!("install the {package} package"))
    };
    match mode {
        ProxyMode::Ipvs if facts.lacks_module("ip_vs") => Some(missing_module("ip_vs", effect)),
        ProxyMode::Iptables if lacks_iptables => Some(program("iptables-restore", "iptables")),
        _ if needs_nftables && facts.lacks_module("nf_tables") => Some(missing_module("nf_tables", effect)),
        _ if needs_nftables && facts.lacks_program("nft") => Some(program("nft", "nftables")),
        _ => facts.lacks_module("nf_conntrack").then(|| missing_module("nf_conntrack", effect)),
    }
}

fn missing_module(name: &str, effect: &str) -> Finding {
    let fix = "install the distribution's extra kernel modules, or its full kernel";
    Finding::error(format!("the kernel module {name} is missing, so {effect}"), fix)
}

fn modules(facts: &Facts, needs: Needs) -> Vec<Finding> {
    // Module, feature name, whether it is required, and the effect of its absence.
    let modules = [
        ("overlay", "Overlay", needs.builtin_runtime, "image layers cannot be mounted"),
        ("veth", "Veth", needs.builtin_network, "pods cannot be connected to the network"),
        ("nf_tables", "Nftables", false, "Services fall back to iptables, which is slow with thousands of Services"),
        ("vxlan", "Vxlan", false, "pods cannot reach nodes in other subnets"),
    ];
    let wireguard = needs.wireguard.then_some(("wireguard", "Wireguard", true, "--wireguard does not work"));
    let missing = modules.into_iter().chain(wireguard).filter(|(name, ..)| facts.lacks_module(name));
    missing
        .map(|(name, feature, is_required, effect)| Finding {
            severity: if is_required { Severity::Error } else { Severity::Warning },
            ..missing_module(name, effect).reported_as(feature)
        })
        .collect()
}

fn isolation(facts: &Facts) -> Vec<Finding> {
    let optional = [
        (
            facts.cgroups.lacks_memory,
            "MemoryLimits",
            "the memory cgroup controller is disabled, so memory limits are not enforced",
            "add cgroup_enable=memory to the kernel command line (/boot/firmware/cmdline.txt on a Raspberry Pi), remove \
             any cgroup_disable=memory, and reboot",
        ),
        (
            facts.cgroups.lacks_cpu_quota,
            "CpuLimits",
            "the cpu cgroup controller is disabled or does not support quotas, so CPU limits are not enforced",
            "boot a kernel built with CONFIG_CFS_BANDWIDTH, and do not set cgroup_disable=cpu",
        ),
        (
            facts.cgroups.lacks_pids,
            "PidLimits",
            "the pids cgroup controller is disabled, so process limits are not enforced",
            "boot a kernel built with CONFIG_CGROUP_PIDS, and do not set cgroup_disable=pids",
        ),
        (
            facts.lacks_seccomp,
            "Seccomp",
            "the kernel does not support seccomp, so containers with a seccomp profile cannot start",
            "install a kernel built with CONFIG_SECCOMP_FILTER",
        ),
    ];
    let namespaces = (!facts.missing_namespaces.is_empty()).then(|| {
        let names = facts.missing_namespaces.join(", ");
        let problem = format!("the kernel does not support {names} namespaces, so containers cannot start");
        Finding::error(problem, "install the distribution's full kernel").reported_as("Namespaces")
    });
    let missing = optional.into_iter().filter(|(is_missing, ..)| *is_missing);
    let warnings = missing.map(|(_, feature, problem, fix)| Finding::warning(problem, fix).reported_as(feature));
    warnings.chain(namespaces).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cgroups::Cgroups;

    const ALL: Needs = Needs {
        builtin_runtime: true,
        custom_oci_runtime: false,
        builtin_network: true,
        wireguard: true,
        is_service: true,
    };

    fn summary(facts: &Facts, needs: Needs) -> String {
        let line = |finding: &Finding| format!("{} {}", finding.severity, finding.feature.unwrap_or(&finding.fix));
        check(facts, needs).iter().map(line).collect::<Vec<_>>().join(", ")
    }

    fn without(programs: &[&'static str]) -> Facts {
        Facts { missing_programs: programs.to_vec(), ..Facts::default() }
    }

    #[test]
    fn complete_machine_has_no_findings() {
        assert_eq!(summary(&Facts::default(), ALL), "");
    }

    #[test]
    fn missing_module_is_an_error_only_if_the_configuration_requires_it() {
        let facts = Facts { missing_modules: vec!["overlay", "vxlan", "wireguard"], ..Facts::default() };
        assert_eq!(summary(&facts, ALL), "error Overlay, warning Vxlan, error Wireguard");
        assert_eq!(summary(&facts, Needs::default()), "warning Overlay, warning Vxlan");
    }

    #[test]
    fn disabled_memory_controller_is_a_warning_with_the_kernel_parameter() {
        let facts = Facts { cgroups: Cgroups { lacks_memory: true, ..Cgroups::default() }, ..Facts::default() };
        assert_eq!(summary(&facts, ALL), "warning MemoryLimits");
        assert!(check(&facts, ALL)[0].fix.contains("cgroup_enable=memory"));
    }

    #[test]
    fn only_the_builtin_runtime_needs_dbus_and_ca_certificates() {
        let facts = Facts { lacks_system_bus: true, lacks_ca_certificates: true, ..Facts::default() };
        assert_eq!(summary(&facts, ALL), "error DBus, warning install the ca-certificates package");
        assert_eq!(summary(&facts, Needs { is_service: false, ..ALL }), "warning install the ca-certificates package");
        assert_eq!(summary(&facts, Needs { builtin_runtime: false, ..ALL }), "");
    }

    #[test]
    fn oci_runtime_confined_by_selinux_is_an_error_unless_replaced() {
        let facts = Facts { confined_oci_runtime: Some("/usr/bin/crun".into()), ..Facts::default() };
        assert_eq!(summary(&facts, ALL), "error SELinuxPermissions");
        assert_eq!(summary(&facts, Needs { custom_oci_runtime: true, ..ALL }), "");
    }

    #[test]
    fn builtin_runtime_accepts_any_usable_oci_runtime() {
        let fixes = |facts: Facts, is_custom| -> Vec<String> {
            check_builtin_runtime(&facts, is_custom).into_iter().map(|finding| finding.fix).collect()
        };
        assert!(fixes(without(&["crun"]), false).is_empty() && fixes(without(&["runc"]), false).is_empty());
        assert_eq!(fixes(without(&["crun", "runc"]), false), ["install the crun package"]);
        assert_eq!(fixes(without(&["conmon", "crun", "runc"]), true), ["install the conmon package"]);
        let cgroups = Cgroups { is_divided: true, ..Cgroups::default() };
        assert_eq!(fixes(Facts { cgroups, ..without(&["runc"]) }, false), ["install the runc package"]);
        assert_eq!(fixes(Facts { kernel: Some((5, 4)), ..Facts::default() }, false).len(), 1);
    }

    #[test]
    fn proxy_needs_the_programs_of_its_mode() {
        let programs = ["nft", "iptables-restore", "iptables-legacy-restore"];
        let modes = [ProxyMode::Auto, ProxyMode::Nftables, ProxyMode::Iptables];
        let fails = |facts: Facts| modes.map(|mode| check_proxy(&facts, mode).is_some());
        assert_eq!(fails(without(&programs[..1])), [false, true, false]);
        assert_eq!(fails(without(&programs[1..])), [false, false, true]);
        assert_eq!(fails(without(&programs)), [true; 3]);
    }
}

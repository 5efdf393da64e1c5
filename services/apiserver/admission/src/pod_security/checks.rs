//! The checks of the Pod Security Standards: what each level forbids, in each version of Kubernetes. Pure.

use std::collections::{BTreeMap, BTreeSet};

use proto::k8s::core::v1::{
    AppArmorProfile, Capabilities, ContainerPort, HttpGetAction, Lifecycle, PodSecurityContext, PodSpec, Probe,
    SeLinuxOptions, SeccompProfile, SecurityContext, TcpSocketAction,
};

use super::{
    policy::{Level, Standard},
    violation::{Subject, Violation, listed, quoted},
    volumes,
};

const CAPABILITIES: [&str; 13] = [
    "AUDIT_WRITE",
    "CHOWN",
    "DAC_OVERRIDE",
    "FOWNER",
    "FSETID",
    "KILL",
    "MKNOD",
    "NET_BIND_SERVICE",
    "SETFCAP",
    "SETGID",
    "SETPCAP",
    "SETUID",
    "SYS_CHROOT",
];
/// Allowed sysctls, with the first minor version that allows them.
const SYSCTLS: [(&str, u32); 12] = [
    ("kernel.shm_rmid_forced", 0),
    ("net.ipv4.ip_local_port_range", 0),
    ("net.ipv4.tcp_syncookies", 0),
    ("net.ipv4.ping_group_range", 0),
    ("net.ipv4.ip_unprivileged_port_start", 0),
    ("net.ipv4.ip_local_reserved_ports", 27),
    ("net.ipv4.tcp_keepalive_time", 29),
    ("net.ipv4.tcp_fin_timeout", 29),
    ("net.ipv4.tcp_keepalive_intvl", 29),
    ("net.ipv4.tcp_keepalive_probes", 29),
    ("net.ipv4.tcp_rmem", 32),
    ("net.ipv4.tcp_wmem", 32),
];
/// Allowed types in SELinux options, with the first minor version that allows them.
const SELINUX_TYPES: [(&str, u32); 5] =
    [("", 0), ("container_t", 0), ("container_init_t", 0), ("container_kvm_t", 0), ("container_engine_t", 31)];
const APP_ARMOR: &str = "container.apparmor.security.beta.kubernetes.io/";
const SECCOMP_OF_POD: &str = "seccomp.security.alpha.kubernetes.io/pod";
const SECCOMP_OF_CONTAINER: &str = "container.seccomp.security.alpha.kubernetes.io/";

struct Check {
    level: Level,
    /// The first minor version that has it.
    since: u32,
    /// From this version on, the level restricted has a stricter check in its place.
    replaced: u32,
    run: fn(&Subject<'_>) -> Option<Violation>,
}

const fn baseline(since: u32, replaced: u32, run: fn(&Subject<'_>) -> Option<Violation>) -> Check {
    Check { level: Level::Baseline, since, replaced, run }
}

const fn restricted(since: u32, run: fn(&Subject<'_>) -> Option<Violation>) -> Check {
    Check { level: Level::Restricted, since, replaced: NEVER, run }
}

const NEVER: u32 = u32::MAX;

/// In the order of messages.
const CHECKS: [Check; 19] = [
    baseline(0, NEVER, app_armor_profile),
    baseline(0, 22, capabilities),
    baseline(0, NEVER, host_namespaces),
    baseline(0, 0, volumes::host_paths),
    baseline(0, NEVER, host_ports),
    baseline(34, NEVER, hosts_of_probes),
    baseline(0, NEVER, privileged),
    baseline(0, 35, proc_mount),
    baseline(0, NEVER, selinux_options),
    baseline(0, 19, seccomp_profile),
    baseline(0, NEVER, sysctls),
    baseline(0, NEVER, windows_host_process),
    restricted(8, privilege_escalation),
    restricted(22, dropped_capabilities),
    restricted(35, any_proc_mount),
    restricted(0, volumes::types),
    restricted(0, run_as_non_root),
    restricted(23, run_as_user),
    restricted(19, required_seccomp_profile),
];

/// What a pod breaks of a standard.
pub(super) fn violations(standard: Standard, annotations: &BTreeMap<String, String>, spec: &PodSpec) -> Vec<Violation> {
    let subject = Subject { annotations, spec, version: standard.version.minor() };
    let applies = |check: &&Check| {
        let is_replaced =
            standard.level == Level::Restricted && check.replaced <= subject.version && check.replaced != NEVER;
        check.level <= standard.level && check.since <= subject.version && !is_replaced
    };
    CHECKS.iter().filter(applies).filter_map(|check| (check.run)(&subject)).collect()
}

/// What the checks read of a container of any kind.
struct Container<'a> {
    name: &'a str,
    security: Option<&'a SecurityContext>,
    ports: &'a [ContainerPort],
    probes: [&'a Option<Probe>; 3],
    lifecycle: Option<&'a Lifecycle>,
}

impl<'a> Subject<'a> {
    fn containers(&self) -> impl Iterator<Item = Container<'a>> + use<'a> {
        macro_rules! container {
            ($container:expr) => {
                Container {
                    name: &$container.name,
                    security: $container.security_context.as_ref(),
                    ports: &$container.ports,
                    probes: [&$container.liveness_probe, &$container.readiness_probe, &$container.startup_probe],
                    lifecycle: $container.lifecycle.as_ref(),
                }
            };
        }
        let lasting = self.spec.init_containers.iter().chain(&self.spec.containers);
        let ephemeral = self.spec.ephemeral_containers.iter();
        let ephemeral = ephemeral.filter_map(|container| container.ephemeral_container_common.as_ref());
        lasting.map(|it| container!(it)).chain(ephemeral.map(|it| container!(it)))
    }

    /// The names of the containers whose security context, if they have one, is wrong.
    fn containers_where(&self, is_wrong: impl Fn(&SecurityContext) -> bool) -> Vec<&'a str> {
        self.containers().filter(|it| it.security.is_some_and(&is_wrong)).map(|it| it.name).collect()
    }

    fn security(&self) -> Option<&'a PodSecurityContext> {
        self.spec.security_context.as_ref()
    }

    fn is_windows(&self) -> bool {
        self.version >= 25 && self.spec.os.as_ref().is_some_and(|os| os.name == "windows")
    }

    /// Root in the pod is not root on the node.
    fn has_own_users(&self) -> bool {
        self.version >= 35 && self.spec.host_users == Some(false)
    }
}

/// Who has set something wrong: `pod and containers "a", "b"`. `None` if nobody has.
fn setters(is_pod: bool, containers: &[&str]) -> Option<String> {
    let containers = (!containers.is_empty()).then(|| listed("container", containers));
    let all: Vec<String> = is_pod.then(|| "pod".to_owned()).into_iter().chain(containers).collect();
    (!all.is_empty()).then(|| all.join(" and "))
}

fn app_armor_profile(subject: &Subject<'_>) -> Option<Violation> {
    let is_wrong = |profile: &&AppArmorProfile| !matches!(profile.r#type.as_str(), "RuntimeDefault" | "Localhost");
    let of_pod = subject.security().and_then(|security| security.app_armor_profile.as_ref()).filter(is_wrong);
    let of = |security: &SecurityContext| security.app_armor_profile.as_ref().filter(is_wrong).is_some();
    let containers = subject.containers_where(of);
    let own = subject.containers().filter_map(|it| it.security?.app_armor_profile.as_ref()).filter(is_wrong);
    let types: BTreeSet<&str> = of_pod.into_iter().chain(own).map(|profile| profile.r#type.as_str()).collect();
    let annotations: Vec<String> = subject
        .annotations
        .iter()
        .filter(|(key, value)| {
            key.starts_with(APP_ARMOR)
                && !(value.is_empty() || *value == "runtime/default" || value.starts_with("localhost/"))
        })
        .map(|(key, value)| format!("{key}={value:?}"))
        .collect();
    let of_annotations = match annotations.len() {
        0 => None,
        1 => Some("annotation".to_owned()),
        _ => Some("annotations".to_owned()),
    };
    let setters: Vec<String> = setters(of_pod.is_some(), &containers).into_iter().chain(of_annotations).collect();
    if setters.is_empty() {
        return None;
    }
    let values: Vec<&str> = types.into_iter().chain(annotations.iter().map(String::as_str)).collect();
    let reason = if values.len() == 1 { "forbidden AppArmor profile" } else { "forbidden AppArmor profiles" };
    let detail = format!("{} must not set AppArmor profile type to {}", setters.join(" and "), quoted(values));
    Some(Violation::new(reason, detail))
}

/// The containers that add other capabilities than these, and which.
fn added<'a>(subject: &Subject<'a>, allowed: &[&str]) -> (Vec<&'a str>, BTreeSet<&'a str>) {
    let (mut containers, mut found) = (Vec::new(), BTreeSet::new());
    for container in subject.containers() {
        let capabilities = container.security.and_then(|security| security.capabilities.as_ref());
        let added = capabilities.map(|capabilities| capabilities.add.as_slice()).unwrap_or_default();
        let mut wrong = added.iter().map(String::as_str).filter(|name| !allowed.contains(name)).peekable();
        if wrong.peek().is_some() {
            containers.push(container.name);
            found.extend(wrong);
        }
    }
    (containers, found)
}

fn must_not_include(containers: &[&str], found: BTreeSet<&str>) -> String {
    let containers = listed("container", containers);
    format!("{containers} must not include {} in securityContext.capabilities.add", quoted(found))
}

fn capabilities(subject: &Subject<'_>) -> Option<Violation> {
    let (containers, found) = added(subject, &CAPABILITIES);
    (!containers.is_empty()).then(|| Violation::new("non-default capabilities", must_not_include(&containers, found)))
}

fn dropped_capabilities(subject: &Subject<'_>) -> Option<Violation> {
    if subject.is_windows() {
        return None;
    }
    let drops_all = |capabilities: &Capabilities| capabilities.drop.iter().any(|name| name == "ALL");
    let keeps_some = |container: &Container<'_>| {
        !container.security.and_then(|security| security.capabilities.as_ref()).is_some_and(drops_all)
    };
    let keeping: Vec<&str> = subject.containers().filter(keeps_some).map(|container| container.name).collect();
    let (adding, found) = added(subject, &["NET_BIND_SERVICE"]);
    let mut details = Vec::new();
    if !keeping.is_empty() {
        let containers = listed("container", &keeping);
        details.push(format!("{containers} must set securityContext.capabilities.drop=[\"ALL\"]"));
    }
    if !adding.is_empty() {
        details.push(must_not_include(&adding, found));
    }
    (!details.is_empty()).then(|| Violation::new("unrestricted capabilities", details.join("; ")))
}

fn host_namespaces(subject: &Subject<'_>) -> Option<Violation> {
    let PodSpec { host_network, host_pid, host_ipc, .. } = subject.spec;
    let shared = [(host_network, "hostNetwork=true"), (host_pid, "hostPID=true"), (host_ipc, "hostIPC=true")];
    let shared: Vec<&str> = shared.iter().filter(|(is_shared, _)| **is_shared).map(|(_, field)| *field).collect();
    (!shared.is_empty()).then(|| Violation::new("host namespaces", shared.join(", ")))
}

fn host_ports(subject: &Subject<'_>) -> Option<Violation> {
    let has_host_port = |container: &Container<'_>| container.ports.iter().any(|port| port.host_port != 0);
    let containers: Vec<&str> = subject.containers().filter(has_host_port).map(|container| container.name).collect();
    let ports = subject.containers().flat_map(|container| container.ports).map(|port| port.host_port);
    // Sorted as text.
    let ports: BTreeSet<String> = ports.filter(|port| *port != 0).map(|port| port.to_string()).collect();
    let verb = if containers.len() == 1 { "uses" } else { "use" };
    let noun = if ports.len() == 1 { "hostPort" } else { "hostPorts" };
    let detail = || {
        let ports: Vec<String> = ports.into_iter().collect();
        format!("{} {verb} {noun} {}", listed("container", &containers), ports.join(", "))
    };
    (!containers.is_empty()).then(|| Violation::new("hostPort", detail()))
}

/// Probes and handlers that reach other hosts than their pod.
fn hosts_of_probes(subject: &Subject<'_>) -> Option<Violation> {
    fn hosts<'a>(http: &'a Option<HttpGetAction>, tcp: &'a Option<TcpSocketAction>) -> impl Iterator<Item = &'a str> {
        let http = http.iter().map(|action| action.host.as_str());
        http.chain(tcp.iter().map(|action| action.host.as_str())).filter(|host| !host.is_empty())
    }
    let (mut containers, mut found) = (BTreeSet::new(), BTreeSet::new());
    for container in subject.containers() {
        let probes = container.probes.into_iter().flatten().filter_map(|probe| probe.handler.as_ref());
        let of_probes = probes.flat_map(|handler| hosts(&handler.http_get, &handler.tcp_socket));
        let handlers = container.lifecycle.into_iter().flat_map(|it| it.post_start.iter().chain(&it.pre_stop));
        let of_handlers = handlers.flat_map(|handler| hosts(&handler.http_get, &handler.tcp_socket));
        let mut hosts = of_probes.chain(of_handlers).peekable();
        if hosts.peek().is_some() {
            containers.insert(container.name);
            found.extend(hosts);
        }
    }
    let containers: Vec<&str> = containers.into_iter().collect();
    let verb = if containers.len() == 1 { "uses" } else { "use" };
    let noun = if found.len() == 1 { "probe or lifecycle host" } else { "probe or lifecycle hosts" };
    let detail = || format!("{} {verb} {noun} {}", listed("container", &containers), quoted(found));
    (!containers.is_empty()).then(|| Violation::new("probe or lifecycle host", detail()))
}

fn privileged(subject: &Subject<'_>) -> Option<Violation> {
    let containers = subject.containers_where(|security| security.privileged == Some(true));
    let detail = || format!("{} must not set securityContext.privileged=true", listed("container", &containers));
    (!containers.is_empty()).then(|| Violation::new("privileged", detail()))
}

fn proc_mount(subject: &Subject<'_>) -> Option<Violation> {
    if subject.has_own_users() { None } else { any_proc_mount(subject) }
}

fn any_proc_mount(subject: &Subject<'_>) -> Option<Violation> {
    let is_wrong = |kind: &str| kind != "Default";
    let containers = subject.containers_where(|security| security.proc_mount.as_deref().is_some_and(is_wrong));
    let kinds = subject.containers().filter_map(|container| container.security?.proc_mount.as_deref());
    let kinds: BTreeSet<&str> = kinds.filter(|kind| is_wrong(kind)).collect();
    let detail =
        || format!("{} must not set securityContext.procMount to {}", listed("container", &containers), quoted(kinds));
    (!containers.is_empty()).then(|| Violation::new("procMount", detail()))
}

fn selinux_options(subject: &Subject<'_>) -> Option<Violation> {
    let is_type = |name: &str| SELINUX_TYPES.iter().any(|(known, since)| *known == name && *since <= subject.version);
    let is_wrong =
        |options: &SeLinuxOptions| !is_type(&options.r#type) || !options.user.is_empty() || !options.role.is_empty();
    let of_pod = subject.security().and_then(|security| security.se_linux_options.as_ref());
    let is_pod = of_pod.is_some_and(is_wrong);
    let containers = subject.containers_where(|security| security.se_linux_options.as_ref().is_some_and(is_wrong));
    let setters = setters(is_pod, &containers)?;
    let own = subject.containers().filter_map(|container| container.security?.se_linux_options.as_ref());
    let all: Vec<&SeLinuxOptions> = of_pod.into_iter().chain(own).collect();
    let types: BTreeSet<&str> = all.iter().map(|it| it.r#type.as_str()).filter(|name| !is_type(name)).collect();
    let types: Vec<&str> = types.into_iter().collect();
    let mut found = Vec::new();
    if !types.is_empty() {
        found.push(listed("type", &types));
    }
    if all.iter().any(|options| !options.user.is_empty()) {
        found.push("user may not be set".to_owned());
    }
    if all.iter().any(|options| !options.role.is_empty()) {
        found.push("role may not be set".to_owned());
    }
    let detail = format!("{setters} set forbidden securityContext.seLinuxOptions: {}", found.join("; "));
    Some(Violation::new("seLinuxOptions", detail))
}

fn is_seccomp_type(profile: &SeccompProfile) -> bool {
    matches!(profile.r#type.as_str(), "RuntimeDefault" | "Localhost")
}

fn seccomp_profile(subject: &Subject<'_>) -> Option<Violation> {
    if subject.version < 19 { seccomp_annotations(subject) } else { wrong_seccomp_profile(subject) }
}

/// Before version 1.19, annotations named the profiles.
fn seccomp_annotations(subject: &Subject<'_>) -> Option<Violation> {
    let is_allowed =
        |value: &str| matches!(value, "runtime/default" | "docker/default") || value.starts_with("localhost/");
    let of_containers = subject.containers().map(|container| format!("{SECCOMP_OF_CONTAINER}{}", container.name));
    let keys = std::iter::once(SECCOMP_OF_POD.to_owned()).chain(of_containers);
    let forbidden: BTreeSet<String> = keys
        .filter_map(|key| {
            let value = subject.annotations.get(&key).filter(|value| !is_allowed(value))?;
            Some(format!("{key}={value:?}"))
        })
        .collect();
    let noun = if forbidden.len() == 1 { "annotation" } else { "annotations" };
    let detail = || format!("forbidden {noun} {}", forbidden.iter().cloned().collect::<Vec<_>>().join(", "));
    (!forbidden.is_empty()).then(|| Violation::new("seccompProfile", detail()))
}

fn wrong_seccomp_profile(subject: &Subject<'_>) -> Option<Violation> {
    let is_wrong = |profile: &&SeccompProfile| !is_seccomp_type(profile);
    let of_pod = subject.security().and_then(|security| security.seccomp_profile.as_ref()).filter(is_wrong);
    let of = |security: &SecurityContext| security.seccomp_profile.as_ref().filter(is_wrong).is_some();
    let setters = setters(of_pod.is_some(), &subject.containers_where(of))?;
    let own = subject.containers().filter_map(|it| it.security?.seccomp_profile.as_ref()).filter(is_wrong);
    let types: BTreeSet<&str> = of_pod.into_iter().chain(own).map(|profile| profile.r#type.as_str()).collect();
    let detail = format!("{setters} must not set securityContext.seccompProfile.type to {}", quoted(types));
    Some(Violation::new("seccompProfile", detail))
}

fn required_seccomp_profile(subject: &Subject<'_>) -> Option<Violation> {
    if subject.is_windows() {
        return None;
    }
    if let Some(wrong) = wrong_seccomp_profile(subject) {
        return Some(wrong);
    }
    if subject.security().is_some_and(|security| security.seccomp_profile.is_some()) {
        return None;
    }
    let has_none = |container: &Container<'_>| container.security.is_none_or(|it| it.seccomp_profile.is_none());
    let containers: Vec<&str> = subject.containers().filter(has_none).map(|container| container.name).collect();
    let detail = || {
        let containers = listed("container", &containers);
        format!(
            "pod or {containers} must set securityContext.seccompProfile.type to \"RuntimeDefault\" or \"Localhost\""
        )
    };
    (!containers.is_empty()).then(|| Violation::new("seccompProfile", detail()))
}

fn sysctls(subject: &Subject<'_>) -> Option<Violation> {
    let is_allowed = |name: &str| SYSCTLS.iter().any(|(known, since)| *known == name && *since <= subject.version);
    let names =
        subject.security().into_iter().flat_map(|security| &security.sysctls).map(|sysctl| sysctl.name.as_str());
    let forbidden: Vec<&str> = names.filter(|name| !is_allowed(name)).collect();
    (!forbidden.is_empty()).then(|| Violation::new("forbidden sysctls", forbidden.join(", ")))
}

fn windows_host_process(subject: &Subject<'_>) -> Option<Violation> {
    let of_pod = subject.security().and_then(|security| security.windows_options.as_ref());
    let is_pod = of_pod.is_some_and(|options| options.host_process == Some(true));
    let of = |security: &SecurityContext| {
        security.windows_options.as_ref().is_some_and(|options| options.host_process == Some(true))
    };
    let setters = setters(is_pod, &subject.containers_where(of))?;
    let detail = format!("{setters} must not set securityContext.windowsOptions.hostProcess=true");
    Some(Violation::new("hostProcess", detail))
}

fn privilege_escalation(subject: &Subject<'_>) -> Option<Violation> {
    if subject.is_windows() {
        return None;
    }
    let may_escalate = |container: &Container<'_>| {
        container.security.and_then(|security| security.allow_privilege_escalation) != Some(false)
    };
    let containers: Vec<&str> = subject.containers().filter(may_escalate).map(|container| container.name).collect();
    let detail =
        || format!("{} must set securityContext.allowPrivilegeEscalation=false", listed("container", &containers));
    (!containers.is_empty()).then(|| Violation::new("allowPrivilegeEscalation != false", detail()))
}

fn run_as_non_root(subject: &Subject<'_>) -> Option<Violation> {
    if subject.has_own_users() {
        return None;
    }
    const REASON: &str = "runAsNonRoot != true";
    let of_pod = subject.security().and_then(|security| security.run_as_non_root);
    let roots = subject.containers_where(|security| security.run_as_non_root == Some(false));
    if let Some(setters) = setters(of_pod == Some(false), &roots) {
        return Some(Violation::new(REASON, format!("{setters} must not set securityContext.runAsNonRoot=false")));
    }
    let is_silent = |container: &Container<'_>| container.security.is_none_or(|it| it.run_as_non_root.is_none());
    let silent: Vec<&str> = subject.containers().filter(is_silent).map(|container| container.name).collect();
    if silent.is_empty() || of_pod == Some(true) {
        return None;
    }
    let detail = format!("pod or {} must set securityContext.runAsNonRoot=true", listed("container", &silent));
    Some(Violation::new(REASON, detail))
}

fn run_as_user(subject: &Subject<'_>) -> Option<Violation> {
    if subject.has_own_users() {
        return None;
    }
    let is_pod = subject.security().is_some_and(|security| security.run_as_user == Some(0));
    let setters = setters(is_pod, &subject.containers_where(|security| security.run_as_user == Some(0)))?;
    Some(Violation::new("runAsUser=0", format!("{setters} must not set runAsUser=0")))
}

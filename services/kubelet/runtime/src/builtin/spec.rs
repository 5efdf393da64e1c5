//! The OCI configuration of a container. It follows `buildLinuxSpec` of containerd. Pure.

use std::{
    collections::{BTreeMap, HashMap},
    path::{Path, PathBuf},
};

use image_store::RunSettings;
use kubelet_host::cgroup::QUOTA_PERIOD_US;
use serde_json::{Value, json};

use super::{devices::DeviceNode, host::Host, seccomp};
use crate::{
    CgroupDriver, ContainerConfig, IDS_PER_POD, Mount, RecursiveReadOnly, Resources, Seccomp, Security, User, cdi,
    protected_paths,
};

const DEFAULT_PATH: &str = "PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin";
const DEFAULT_CAPABILITIES: &str = "CHOWN DAC_OVERRIDE FSETID FOWNER MKNOD NET_RAW SETGID SETUID SETFCAP SETPCAP \
                                    NET_BIND_SERVICE SYS_CHROOT KILL AUDIT_WRITE";
/// Destination, type and options.
const SYSTEM_MOUNTS: [(&str, &str, &str); 6] = [
    ("/proc", "proc", "nosuid noexec nodev"),
    ("/dev", "tmpfs", "nosuid strictatime mode=755 size=65536k"),
    ("/dev/pts", "devpts", "nosuid noexec newinstance ptmxmode=0666 mode=0620 gid=5"),
    ("/dev/mqueue", "mqueue", "nosuid noexec nodev"),
    ("/sys", "sysfs", "nosuid noexec nodev ro"),
    ("/sys/fs/cgroup", "cgroup", "nosuid noexec nodev relatime ro"),
];

/// All that the configuration is made from.
pub struct Inputs<'a> {
    pub host: &'a Host,
    pub id: &'a str,
    pub config: &'a ContainerConfig,
    pub image: &'a RunSettings,
    /// The folder with its files.
    pub root: PathBuf,
    pub hooks: Vec<cdi::Hook>,
    pub user: &'a User,
    pub hostname: &'a str,
    /// Each by its type, with the path of one that is joined. The container shares the others with the node.
    pub namespaces: Vec<(&'static str, Option<PathBuf>)>,
    /// Those of the sandbox and of the image, for the paths where the container has none.
    pub further_mounts: Vec<Mount>,
    pub devices: Vec<DeviceNode>,
    /// The content of a profile that is a file of the node.
    pub seccomp_profile: Option<Value>,
    pub has_recursive_read_only: bool,
    pub is_crun: bool,
}

/// # Errors
/// Neither the container nor its image has a command.
pub(crate) fn spec(inputs: &Inputs) -> Result<Value, String> {
    let Inputs { host, id, config, image, user, devices, .. } = inputs;
    let (security, is_confined) = (&config.security, !config.security.privileged);
    let capabilities = capabilities(security, &host.capabilities);
    let folder = [&config.working_dir, &image.working_dir].into_iter().find(|folder| !folder.is_empty());
    let app_armor = security.app_armor.as_deref().or(host.app_armor.filter(|_| is_confined));
    let process = json!({
        "terminal": config.tty,
        "user": {"uid": user.uid, "gid": user.gid, "additionalGids": user.groups},
        "args": command(config, image)?,
        "env": environment(inputs),
        "cwd": Path::new("/").join(folder.map_or("", String::as_str)),
        "capabilities": {"bounding": capabilities, "effective": capabilities, "permitted": capabilities},
        "noNewPrivileges": security.no_new_privileges,
        "apparmorProfile": app_armor.filter(|name| *name != "unconfined"),
        "oomScoreAdj": config.resources.oom_score_adj.max(host.oom_score_adj_min),
    });

    let own_cgroups = (host.has_cgroup_v2 && is_confined).then_some(("cgroup", None));
    let namespaces = inputs.namespaces.iter().cloned().chain([("mount", None)]).chain(own_cgroups);
    let mut resources = resources(host, &config.resources, &Resources::default());
    resources["cpu"]["cpus"] = json!(Some(&config.cpus).filter(|cpus| !cpus.is_empty()));
    let allowed = devices.iter().filter(|_| is_confined).map(|DeviceNode { kind, number, permissions, .. }| {
        json!({"allow": true, "type": kind, "major": number.0, "minor": number.1, "access": permissions})
    });
    resources["devices"] = [json!({"allow": !is_confined, "access": "rwm"})].into_iter().chain(allowed).collect();
    let device = |DeviceNode { path, kind, number, mode, owner, .. }: &DeviceNode| json!({"path": path, "type": kind, "major": number.0, "minor": number.1, "fileMode": mode, "uid": owner.0, "gid": owner.1});
    let is_masked = is_confined && !security.has_unmasked_proc;
    let has_propagation = |wanted: &&str| config.mounts.iter().any(|mount| mount.propagation == *wanted);
    let ids = config.sandbox.first_host_id.map(|id| json!([{"containerID": 0, "hostID": id, "size": IDS_PER_POD}]));
    let linux = json!({
        "uidMappings": ids,
        "gidMappings": ids,
        "namespaces": namespaces.map(|(kind, path)| json!({"type": kind, "path": path})).collect::<Value>(),
        "cgroupsPath": match host.cgroup_driver {
            CgroupDriver::Systemd => format!("{}:forestay:{id}", config.cgroup_parent),
            CgroupDriver::Cgroupfs => format!("{}/{id}", kubelet_host::cgroup::path(&config.cgroup_parent)),
        },
        "resources": resources,
        "devices": devices.iter().map(device).collect::<Value>(),
        "maskedPaths": is_masked.then_some(&host.masked_paths),
        "readonlyPaths": is_masked.then_some(protected_paths::READ_ONLY),
        "rootfsPropagation": (["rshared", "rslave"].into_iter().find(has_propagation)),
        "seccomp": match security.seccomp {
            Seccomp::RuntimeDefault => Some(seccomp::default_profile(&capabilities)),
            _ => inputs.seccomp_profile.clone(),
        },
    });
    let mut hooks = BTreeMap::<_, Vec<_>>::new();
    inputs.hooks.iter().for_each(|hook| hooks.entry(hook.stage).or_default().push(hook));
    let whole = json!({
        "ociVersion": "1.0.2",
        "process": process,
        "root": {"path": inputs.root.to_string_lossy(), "readonly": security.read_only_root},
        "mounts": mounts(inputs),
        "hooks": Some(hooks).filter(|hooks| !hooks.is_empty()),
        "linux": linux,
    });
    Ok(without_nulls(whole))
}

pub fn without_nulls(value: Value) -> Value {
    match value {
        Value::Array(items) => items.into_iter().map(without_nulls).collect(),
        Value::Object(fields) => {
            fields.into_iter().filter(|(_, value)| !value.is_null()).map(|(key, it)| (key, without_nulls(it))).collect()
        }
        other => other,
    }
}

/// Only a limit that the container had `before` is lifted: crun 1.8 fails to set a quota of -1.
/// Limits that the kernel cannot enforce are omitted, because the OCI runtime would fail to write them.
pub fn resources(host: &Host, resources: &Resources, before: &Resources) -> Value {
    let limit = |value: i64, before: i64| if value > 0 { Some(value) } else { (before > 0).then_some(-1) };
    let memory = limit(resources.memory_bytes, before.memory_bytes).filter(|_| !host.cgroups.lacks_memory);
    let shares = limit(resources.cpu_shares, 0).filter(|_| !host.cgroups.lacks_cpu);
    let period = (!host.cgroups.lacks_cpu_quota).then_some(QUOTA_PERIOD_US);
    let quota = period.and(limit(resources.cpu_quota_us, before.cpu_quota_us));
    json!({
        "cpu": {"shares": shares, "quota": quota, "period": period},
        // Memory and swap together: no swap.
        "memory": {"limit": memory, "swap": memory.filter(|_| host.has_swap_limits)},
    })
}

fn command(config: &ContainerConfig, image: &RunSettings) -> Result<Vec<String>, String> {
    // Builders clear an entrypoint in this way.
    let entrypoint = if image.entrypoint == [""] { &[][..] } else { &image.entrypoint };
    let words = match (&config.command[..], &config.args[..]) {
        ([], []) => [entrypoint, &image.cmd].concat(),
        ([], args) => [entrypoint, args].concat(),
        (command, args) => [command, args].concat(),
    };
    Some(words)
        .filter(|words| !words.is_empty())
        .ok_or_else(|| "no command specified in the container or its image".to_owned())
}

/// A later value replaces an earlier one in its place.
fn environment(Inputs { config, image, hostname, .. }: &Inputs) -> Vec<String> {
    let defaults = [DEFAULT_PATH.to_owned()].into_iter().chain(config.tty.then(|| "TERM=xterm".to_owned()));
    let given = config.env.iter().map(|(name, value)| format!("{name}={value}"));
    let (mut all, mut places) = (Vec::new(), HashMap::new());
    for variable in defaults.chain([format!("HOSTNAME={hostname}")]).chain(image.env.iter().cloned()).chain(given) {
        let Some((name, _)) = variable.split_once('=') else { continue };
        let place = *places.entry(name.to_owned()).or_insert(all.len());
        if place < all.len() { all[place] = variable } else { all.push(variable) }
    }
    all
}

fn capabilities(security: &Security, of_node: &[String]) -> Vec<String> {
    let full = |name: &str| format!("CAP_{}", name.to_uppercase().trim_start_matches("CAP_"));
    let [added, dropped] = [&security.capabilities_add, &security.capabilities_drop]
        .map(|names| names.iter().map(|name| full(name)).collect::<Vec<_>>());
    let (all, default): (String, Vec<String>) =
        (full("ALL"), DEFAULT_CAPABILITIES.split_whitespace().map(full).collect());
    let is_base = |name| !dropped.contains(&all) && (added.contains(&all) || default.contains(name));
    let is_held = |name| security.privileged || ((is_base(name) || added.contains(name)) && !dropped.contains(name));
    of_node.iter().filter(|name| is_held(name)).cloned().collect()
}

fn mounts(Inputs { host, config, further_mounts, has_recursive_read_only, is_crun, .. }: &Inputs) -> Vec<Value> {
    let is_taken = |path: &str| config.mounts.iter().any(|own| Path::new(&own.container_path) == Path::new(path));
    let is_hidden = |path: &str| is_taken(path) || (path.starts_with("/dev/") && is_taken("/dev"));
    let system = SYSTEM_MOUNTS.into_iter().filter(|(path, ..)| !is_hidden(path)).map(|(path, kind, options)| {
        let writable = |option| if option == "ro" && config.security.privileged { "rw" } else { option };
        let kept = host.cgroup_options.iter().copied().filter(|_| kind == "cgroup" && config.security.privileged);
        let options: Value = options.split(' ').map(writable).chain(kept).collect();
        json!({"destination": path, "type": kind, "source": kind, "options": options})
    });
    let further = further_mounts.iter().filter(|mount| !is_taken(&mount.container_path));
    let mut binds: Vec<&Mount> = config.mounts.iter().chain(further).collect();
    binds.sort_by_key(|mount| Path::new(&mount.container_path).components().count());
    let bind = |mount: &Mount| {
        let is_recursive = *has_recursive_read_only && mount.recursive_read_only != RecursiveReadOnly::Disabled;
        let access = match mount.read_only {
            // crun 1.21 remounts each bind mount with only these options, which makes a read-only source writable.
            true if *is_crun && config.sandbox.first_host_id.is_some() => Some("ro"),
            // Its source is read-only or not as it should be, and runc 1.2 fails to change that.
            _ if config.sandbox.first_host_id.is_some() => None,
            true if is_recursive => Some("rro"),
            true => Some("ro"),
            false => Some("rw"),
        };
        let propagation = if mount.propagation.is_empty() { "rprivate" } else { mount.propagation };
        let options = Vec::from_iter(["rbind", propagation].into_iter().chain(access));
        json!({"destination": mount.container_path, "type": "bind", "source": mount.host_path.to_string_lossy(), "options": options})
    };
    system.chain(binds.into_iter().map(bind)).collect()
}

/// The number of a stop signal, as pods and images name it. Empty: SIGTERM.
pub fn signal_number(name: &str) -> Option<i32> {
    let name = name.to_uppercase();
    let offset = |text: &str| if text.is_empty() { Some(0) } else { text.parse::<i8>().ok().map(i32::from) };
    let number = match name.trim_start_matches("SIG") {
        "" => Some(libc::SIGTERM),
        "CLD" => Some(libc::SIGCHLD),
        "IOT" => Some(libc::SIGABRT),
        "POLL" => Some(libc::SIGIO),
        // As glibc has them.
        name if name.starts_with("RTMIN") => offset(&name[5..]).map(|offset| 34 + offset),
        name if name.starts_with("RTMAX") => offset(&name[5..]).map(|offset| 64 + offset),
        name => format!("SIG{name}").parse::<nix::sys::signal::Signal>().map(|it| it as i32).ok().or(name.parse().ok()),
    };
    number.filter(|number| (1..=64).contains(number))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn words(text: &str) -> Vec<String> {
        text.split_whitespace().map(str::to_owned).collect()
    }

    #[test]
    fn a_command_replaces_all_of_the_images_and_arguments_only_its_arguments() {
        let image = RunSettings { entrypoint: words("entry"), cmd: words("cmd"), ..Default::default() };
        let made = |own: &str, args: &str| {
            command(&ContainerConfig { command: words(own), args: words(args), ..Default::default() }, &image)
                .unwrap()
                .join(" ")
        };
        assert_eq!([made("", ""), made("", "a"), made("c", ""), made("c", "a")], ["entry cmd", "entry a", "c", "c a"]);
        assert!(command(&ContainerConfig::default(), &RunSettings::default()).is_err());
    }

    #[test]
    fn a_dropped_capability_is_not_added() {
        let held = |add: &str, drop: &str| {
            let security =
                Security { capabilities_add: words(add), capabilities_drop: words(drop), ..Default::default() };
            capabilities(&security, &words("CAP_CHOWN CAP_KILL CAP_BPF")).join(" ").replace("CAP_", "")
        };
        let cases =
            [held("", ""), held("ALL", "kill"), held("BPF UNKNOWN", "ALL"), held("CAP_BPF", "BPF"), held("ALL", "ALL")];
        assert_eq!(cases, ["CHOWN KILL", "CHOWN BPF", "BPF", "CHOWN KILL", ""]);
    }

    #[test]
    fn an_update_lifts_only_the_limits_that_were_set() {
        let before = Resources { memory_bytes: 7, ..Default::default() };
        let named = without_nulls(resources(&Host::default(), &Resources::default(), &before));
        assert_eq!(named, json!({"cpu": {"period": QUOTA_PERIOD_US}, "memory": {"limit": -1}}));
    }

    #[test]
    fn limits_without_a_cgroup_controller_are_omitted() {
        let limits = Resources { memory_bytes: 7, cpu_shares: 2, cpu_quota_us: 9, ..Default::default() };
        let mut host = Host { has_swap_limits: true, ..Host::default() };
        let spec = |host: &Host| without_nulls(resources(host, &limits, &limits));
        host.cgroups.lacks_memory = true;
        assert_eq!(spec(&host), json!({"cpu": {"shares": 2, "quota": 9, "period": QUOTA_PERIOD_US}, "memory": {}}));
        host.cgroups.lacks_cpu_quota = true;
        assert_eq!(spec(&host)["cpu"], json!({"shares": 2}));
        host.cgroups.lacks_cpu = true;
        assert_eq!(spec(&host)["cpu"], json!({}));
    }

    #[test]
    fn signals_are_named_or_numbered() {
        let names = ["", "SIGQUIT", "usr1", "9", "SIGRTMIN+3", "SIGRTMAX-1", "SIGRTMAX+1", "0", "SIGNONE"];
        let numbers = [15, 3, 10, 9, 37, 63].map(Some).into_iter().chain([None; 3]);
        assert_eq!(names.map(signal_number).to_vec(), numbers.collect::<Vec<_>>());
    }
}

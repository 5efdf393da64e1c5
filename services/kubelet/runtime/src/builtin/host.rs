//! What the node's kernel has and allows, read once.

use std::{fs, path::Path, process::Stdio};

use kubelet_host::machine_info::{has_app_armor, read_line};
use preflight::{
    cgroups::Cgroups,
    facts::{self, Facts},
};
use tokio::process::Command;

use super::{Error, programs, users};
use crate::{CgroupDriver, protected_paths};

/// In the order of their numbers.
const CAPABILITIES: &str = "CHOWN DAC_OVERRIDE DAC_READ_SEARCH FOWNER FSETID KILL SETGID SETUID SETPCAP LINUX_IMMUTABLE \
    NET_BIND_SERVICE NET_BROADCAST NET_ADMIN NET_RAW IPC_LOCK IPC_OWNER SYS_MODULE SYS_RAWIO SYS_CHROOT SYS_PTRACE \
    SYS_PACCT SYS_ADMIN SYS_BOOT SYS_NICE SYS_RESOURCE SYS_TIME SYS_TTY_CONFIG MKNOD LEASE AUDIT_WRITE AUDIT_CONTROL \
    SETFCAP MAC_OVERRIDE MAC_ADMIN SYSLOG WAKE_ALARM BLOCK_SUSPEND AUDIT_READ PERFMON BPF CHECKPOINT_RESTORE";
const APP_ARMOR_PROFILE: &str = "forestay-default";
const CGROUPS: &str = "/sys/fs/cgroup";

#[derive(Clone, Debug, Default)]
pub struct Host {
    /// Major and minor.
    pub kernel: (u32, u32),
    /// All that a container can get: "CAP_CHOWN".
    pub capabilities: Vec<String>,
    /// A lower one takes `CAP_SYS_RESOURCE`.
    pub oom_score_adj_min: i32,
    pub cgroups: Cgroups,
    pub has_cgroup_v2: bool,
    /// Those of the node's mount that a container without a cgroup namespace would clear for all, if its own lacked them.
    pub cgroup_options: Vec<&'static str>,
    pub has_swap_limits: bool,
    pub has_user_namespaces: bool,
    pub cgroup_driver: CgroupDriver,
    /// This process is a service of systemd, with restrictions that its children would inherit.
    pub is_service: bool,
    pub masked_paths: Vec<String>,
    /// The name of the default profile; None without AppArmor.
    pub app_armor: Option<&'static str>,
}

impl Host {
    pub fn read(facts: &Facts) -> Self {
        let status = fs::read_to_string("/proc/self/status").unwrap_or_default();
        let bounding =
            status.lines().find_map(|line| u64::from_str_radix(line.strip_prefix("CapBnd:")?.trim(), 16).ok());
        let held = CAPABILITIES.split_whitespace().zip(0..).filter(|(_, bit)| bounding.unwrap_or(0) >> bit & 1 == 1);
        let capabilities: Vec<String> = held.map(|(name, _)| format!("CAP_{name}")).collect();
        let kernel = facts.kernel.unwrap_or_default();
        let (root, has_systemd) = (Path::new(CGROUPS), facts::has_systemd());
        let has_cgroup_v2 = root.join("cgroup.controllers").exists();
        let counts_swap = |cgroup: fs::DirEntry| {
            ["memory.swap.max", "memory.memsw.limit_in_bytes"].iter().any(|file| cgroup.path().join(file).exists())
        };
        let mounts = fs::read_to_string("/proc/self/mounts").unwrap_or_default();
        let of_cgroups = mounts.lines().find(|line| line.contains(&format!(" {CGROUPS} cgroup2 "))).unwrap_or_default();
        Self {
            cgroup_options: ["nsdelegate", "memory_recursiveprot"]
                .into_iter()
                .filter(|it| of_cgroups.contains(it))
                .collect(),
            kernel,
            has_user_namespaces: kernel >= users::KERNEL_MIN
                && users::PROGRAMS.iter().all(|name| programs::find(name).is_some()),
            oom_score_adj_min: match capabilities.iter().any(|name| name == "CAP_SYS_RESOURCE") {
                true => -1000,
                false => read_line("/proc/self/oom_score_adj").parse().unwrap_or(0),
            },
            capabilities,
            cgroups: facts.cgroups,
            has_cgroup_v2,
            has_swap_limits: fs::read_dir(root).into_iter().flatten().flatten().any(counts_swap),
            // As Docker chooses it.
            cgroup_driver: if has_systemd && has_cgroup_v2 { CgroupDriver::Systemd } else { CgroupDriver::Cgroupfs },
            is_service: facts::is_service(),
            masked_paths: protected_paths::masked(),
            app_armor: None,
        }
    }

    /// Loads the default profile. Like containerd, it does without where AppArmor's tools are not installed.
    pub async fn with_app_armor(self, dir: &Path) -> Result<Self, Error> {
        let Some(parser) = programs::find("apparmor_parser").filter(|_| has_app_armor()) else { return Ok(self) };
        let (path, mut profile) = (dir.join(APP_ARMOR_PROFILE), include_str!("app_armor.profile").to_owned());
        if !Path::new("/etc/apparmor.d/abi/3.0").exists() {
            profile = profile.replace("abi <abi/3.0>,", "");
        }
        fs::write(&path, profile).map_err(super::file_error(&path))?;
        let mut load = Command::new(parser);
        programs::output(load.args(["--replace", "--skip-cache"]).arg(path).stdin(Stdio::null())).await?;
        Ok(Self { app_armor: Some(APP_ARMOR_PROFILE), ..self })
    }
}

//! Systemd slices: pod cgroups under the runtime's systemd cgroup driver.

use std::{
    fs,
    path::{Path, PathBuf},
    process::Stdio,
    time::Duration,
};

use tokio::{process::Command, time::timeout};
use tracing::{debug, warn};

use super::{Limits, QUOTA_PERIOD_US, Version, weight};

/// Where systemd stores properties that were set with `--runtime`.
const SETTINGS: &str = "/run/systemd/system.control";

/// Limits how long a hanging systemd can block.
const SYSTEMCTL_TIMEOUT: Duration = Duration::from_secs(10);

/// Whether systemd manages the cgroup of this name.
pub fn is_slice(cgroup: &str) -> bool {
    cgroup.ends_with(".slice")
}

/// Rounds the CPU quota up to whole percents: systemd stores no finer value. Pure.
pub fn round_quota(limits: &Limits) -> Limits {
    const PERCENT_US: i64 = QUOTA_PERIOD_US / 100;
    let cpu_quota_us = (limits.cpu_quota_us + PERCENT_US - 1) / PERCENT_US * PERCENT_US;
    Limits { cpu_quota_us, ..*limits }
}

pub async fn set_limits(slice: &str, limits: &Limits, version: Version) {
    set_properties(slice, &properties(limits, version)).await;
}

pub async fn set_tasks_max(slice: &str, max: Option<u32>) {
    let max = max.map_or_else(|| "infinity".to_owned(), |max| max.to_string());
    set_properties(slice, &[format!("TasksMax={max}")]).await;
}

async fn set_properties(slice: &str, properties: &[String]) {
    let args: Vec<&str> =
        ["set-property", "--runtime", slice].into_iter().chain(properties.iter().map(String::as_str)).collect();
    if let Err(message) = systemctl(&args).await {
        warn!(slice, message, "cannot set a slice's limits");
    }
}

/// Stops the slice with its children and removes the properties set for them. Systemd keeps both for unused slices.
pub async fn remove(slice: &str, is_active: bool) {
    if is_active && let Err(message) = systemctl(&["stop", slice]).await {
        warn!(slice, message, "cannot stop a slice");
    }
    for dir in settings_dirs(slice) {
        if let Err(error) = files::file_tree::remove(&dir) {
            debug!(dir = %dir.display(), %error, "cannot remove the properties of a slice");
        }
    }
}

fn settings_dirs(slice: &str) -> Vec<PathBuf> {
    let entries = fs::read_dir(SETTINGS).into_iter().flatten().flatten();
    entries.map(|entry| entry.path()).filter(|dir| belongs_to(slice, dir)).collect()
}

/// Whether a directory holds the properties of this slice or of one of its children. Pure.
fn belongs_to(slice: &str, dir: &Path) -> bool {
    let name = dir.file_name().and_then(|name| name.to_str()).unwrap_or_default();
    let (Some(name), Some(slice)) = (name.strip_suffix(".slice.d"), slice.strip_suffix(".slice")) else { return false };
    name.strip_prefix(slice).is_some_and(|rest| rest.is_empty() || rest.starts_with('-'))
}

/// The limits as systemd unit properties. An empty value resets a property. Pure.
fn properties(limits: &Limits, version: Version) -> Vec<String> {
    let Limits { cpu_shares, cpu_quota_us, memory_bytes } = *limits;
    // Cgroup v1 has no weights, and systemd converts them with another formula.
    let weight = match version {
        Version::V1 => format!("CPUShares={cpu_shares}"),
        Version::V2 => format!("CPUWeight={}", weight(cpu_shares)),
    };
    let percent = if cpu_quota_us > 0 { format!("{}%", cpu_quota_us * 100 / QUOTA_PERIOD_US) } else { String::new() };
    let memory = if memory_bytes > 0 { memory_bytes.to_string() } else { "infinity".to_owned() };
    let mut properties = vec![weight, format!("CPUQuota={percent}"), format!("MemoryMax={memory}")];
    properties.extend((version == Version::V2).then(|| "MemorySwapMax=0".to_owned()));
    properties
}

async fn systemctl(args: &[&str]) -> Result<(), String> {
    let mut command = Command::new("systemctl");
    command.args(["--no-ask-password", "--quiet"]).args(args).stdin(Stdio::null()).kill_on_drop(true);
    let output = match timeout(SYSTEMCTL_TIMEOUT, command.output()).await {
        Ok(output) => output,
        Err(_) => return Err(format!("systemctl {} did not finish within {SYSTEMCTL_TIMEOUT:?}", args.join(" "))),
    };
    let output = output.map_err(|error| format!("cannot run systemctl: {error}"))?;
    if output.status.success() {
        return Ok(());
    }
    Err(format!("systemctl {}: {}", args.join(" "), String::from_utf8_lossy(&output.stderr).trim()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn limits_become_systemd_properties() {
        let bounded = Limits { cpu_shares: 512, cpu_quota_us: 50_000, memory_bytes: 64 << 20 };
        assert_eq!(
            properties(&bounded, Version::V2),
            ["CPUWeight=20", "CPUQuota=50%", "MemoryMax=67108864", "MemorySwapMax=0"]
        );
        assert_eq!(properties(&bounded, Version::V1)[0], "CPUShares=512");
        let free = Limits { cpu_shares: 2, ..Limits::default() };
        assert_eq!(properties(&free, Version::V2)[..3], ["CPUWeight=1", "CPUQuota=", "MemoryMax=infinity"]);
    }

    /// On Debian 12 a quota of 12.3 % became 12 % after `systemctl daemon-reload`.
    #[test]
    fn quotas_are_rounded_up_to_whole_percents() {
        let quota = |cpu_quota_us| round_quota(&Limits { cpu_quota_us, ..Limits::default() }).cpu_quota_us;
        assert_eq!([0, 1_000, 12_300, 50_000].map(quota), [0, 1_000, 13_000, 50_000]);
    }

    #[test]
    fn settings_go_with_the_slice_and_those_below_it() {
        let belongs_to = |slice, name: &str| belongs_to(slice, &Path::new(SETTINGS).join(name));
        assert!(belongs_to("kubepods.slice", "kubepods.slice.d"));
        assert!(belongs_to("kubepods.slice", "kubepods-burstable-pod1_2.slice.d"));
        assert!(!belongs_to("kubepods-pod1.slice", "kubepods-pod11.slice.d"));
        assert!(!belongs_to("kubepods.slice", "kubepods.service.d"));
    }
}

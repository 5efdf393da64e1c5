//! The cgroup that limits the memory of a proxy. It is outside of Forestay's own, so that it outlives the systemd unit.

use std::{
    fs, io,
    path::{Path, PathBuf},
};

const ROOT: &str = "/sys/fs/cgroup";

/// Moves this process into a new cgroup.
pub fn enter(instance: &str, memory_bytes_max: u64) -> io::Result<()> {
    let (path, limit) = (path(instance), memory_bytes_max.to_string());
    fs::create_dir(&path)?;
    if is_v2() && !path.join("memory.max").exists() {
        fs::write(Path::new(ROOT).join("cgroup.subtree_control"), "+memory")?;
    }
    fs::write(path.join(if is_v2() { "memory.max" } else { "memory.limit_in_bytes" }), &limit)?;
    let swap = [("memory.swap.max", "0"), ("memory.memsw.limit_in_bytes", limit.as_str())];
    for (file, value) in swap.into_iter().filter(|(file, _)| path.join(file).exists()) {
        fs::write(path.join(file), value)?;
    }
    fs::write(path.join("cgroup.procs"), "0")
}

/// The processes in the cgroup that are visible in this PID namespace.
pub fn processes(instance: &str) -> Vec<i32> {
    let listed = fs::read_to_string(path(instance).join("cgroup.procs")).unwrap_or_default();
    listed.lines().filter_map(|pid| pid.parse().ok()).filter(|pid| *pid > 0).collect()
}

/// Whether the kernel has killed a process in the cgroup for lack of memory.
pub fn was_oom_killed(instance: &str) -> bool {
    let file = path(instance).join(if is_v2() { "memory.events" } else { "memory.oom_control" });
    let counters = fs::read_to_string(file).unwrap_or_default();
    counters.lines().filter_map(|line| line.strip_prefix("oom_kill ")).any(|count| count != "0")
}

/// Returns whether the cgroup is gone. It stays while it has processes.
pub fn remove(instance: &str) -> bool {
    let path = path(instance);
    fs::remove_dir(&path).is_ok() || !path.exists()
}

fn path(instance: &str) -> PathBuf {
    Path::new(ROOT).join(if is_v2() { "" } else { "memory" }).join(format!("forestay-gateway-{instance}"))
}

fn is_v2() -> bool {
    Path::new(ROOT).join("cgroup.controllers").exists()
}

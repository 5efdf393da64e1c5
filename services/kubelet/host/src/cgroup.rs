//! Pod cgroups: resource limits and removal.
//!
//! The runtime creates the parent cgroups of a container, but neither limits nor removes them. With its systemd cgroup
//! driver they are slices. Systemd overwrites values written to the cgroup files at its next reload, so slices are
//! changed through `systemctl`.

mod hierarchies;
mod systemd;

use std::{
    collections::BTreeMap,
    fs, io,
    path::{Path, PathBuf},
};

use tracing::debug;

use hierarchies::HIERARCHIES;

/// The period that CPU quotas refer to.
pub const QUOTA_PERIOD_US: i64 = 100_000;
const ROOT: &str = "/sys/fs/cgroup";

/// CPU weight and limits of a cgroup.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Limits {
    /// Relative weight; 1024 is one core.
    pub cpu_shares: i64,
    /// Microseconds per 100 ms; 0 means unlimited.
    pub cpu_quota_us: i64,
    /// Bytes; 0 means unlimited.
    pub memory_bytes: i64,
}

/// Sets the limits of a cgroup, v1 or v2. Does nothing if the cgroup does not exist.
pub async fn set_limits(cgroup: &str, limits: &Limits) {
    let limits = if systemd::is_slice(cgroup) { &systemd::round_quota(limits) } else { limits };
    let files = limit_files(limits).into_iter().filter_map(|(name, value)| Some((file_path(cgroup, name)?, value)));
    let files: Vec<(PathBuf, String)> = files.filter(|(path, value)| differs(path, value)).collect();
    if files.is_empty() {
        return;
    }
    if systemd::is_slice(cgroup) {
        return systemd::set_limits(cgroup, limits, version()).await;
    }
    for (path, value) in files {
        if let Err(error) = fs::write(&path, &value) {
            debug!(path = %path.display(), value, %error, "cannot set a cgroup limit");
        }
    }
}

/// Limits the processes and threads of a pod, and its huge pages: bytes by the size of a page, such as "2Mi". It may
/// not use pages of other sizes.
pub async fn set_counts(cgroup: &str, pids_max: Option<u32>, huge_pages: &BTreeMap<String, i64>) {
    let pids = pids_max.map_or_else(|| "max".to_owned(), |max| max.to_string());
    let pids_file = file_path(cgroup, "pids.max").filter(|path| differs(path, &pids));
    if systemd::is_slice(cgroup) && pids_file.is_some() {
        systemd::set_tasks_max(cgroup, pids_max).await;
    }
    if let Some(path) = pids_file {
        write_limit(&path, &pids);
    }
    if let Some(root) = HIERARCHIES.of_file("hugetlb") {
        limit_huge_pages(&root.join(relative_path(cgroup)), huge_pages);
    }
}

/// Limits the huge pages of the cgroup in this directory, as [`set_counts`] does.
pub fn limit_huge_pages(directory: &Path, huge_pages: &BTreeMap<String, i64>) {
    for entry in fs::read_dir(directory).into_iter().flatten().flatten() {
        if let Some(size) = huge_page_size(&entry.file_name().to_string_lossy()) {
            write_limit(&entry.path(), &huge_pages.get(&size).unwrap_or(&0).to_string());
        }
    }
}

fn write_limit(path: &Path, value: &str) {
    if differs(path, value)
        && let Err(error) = fs::write(path, value)
    {
        debug!(path = %path.display(), value, %error, "cannot set a cgroup limit");
    }
}

/// "2Mi" for the file that limits such pages, in v1 and v2. Pure.
fn huge_page_size(file: &str) -> Option<String> {
    let (size, what) = file.strip_prefix("hugetlb.")?.split_once('.')?;
    matches!(what, "limit_in_bytes" | "max").then(|| size.replace('B', "i"))
}

/// Whether the file exists and has another value.
fn differs(path: &Path, value: &str) -> bool {
    // Cgroup v1 shows unlimited memory as the largest multiple of the page size.
    let is_unlimited = |held: &str| value == "-1" && held.parse::<i64>().is_ok_and(|bytes| bytes > i64::MAX / 2);
    // trusted: provided by the kernel
    fs::read_to_string(path).is_ok_and(|held| held.trim() != value && !is_unlimited(held.trim()))
}

/// Removes a cgroup and its children in all hierarchies. Cgroups with processes stay.
pub async fn remove(cgroup: &str) {
    if cgroup.trim_start_matches('/').is_empty() {
        return;
    }
    let paths = paths(&relative_path(cgroup));
    if systemd::is_slice(cgroup) {
        match paths.iter().find(|path| has_processes_below(path)) {
            Some(path) => debug!(path = %path.display(), "not removing a slice that still has running processes"),
            None => systemd::remove(cgroup, !paths.is_empty()).await,
        }
        return;
    }
    for path in paths {
        if let Err(error) = remove_tree(&path) {
            debug!(path = %path.display(), %error, "cannot remove a cgroup");
        }
    }
}

/// CPU time that the processes of a cgroup have used since it was created. None if it does not exist.
pub fn cpu_ns(cgroup: &str) -> Option<u64> {
    match version() {
        Version::V1 => read(cgroup, "cpuacct.usage")?.trim().parse().ok(),
        Version::V2 => {
            let stat = read(cgroup, "cpu.stat")?;
            let microseconds = stat.lines().find_map(|line| line.strip_prefix("usage_usec "))?;
            Some(microseconds.parse::<u64>().ok()?.saturating_mul(1000))
        }
    }
}

/// Memory that the processes of a cgroup use, without page cache that can be freed at once. None if it does not exist.
pub fn working_set(cgroup: &str) -> Option<u64> {
    let usage = read(cgroup, "memory.usage_in_bytes").or_else(|| read(cgroup, "memory.current"))?;
    working_set_of(&usage, &read(cgroup, "memory.stat").unwrap_or_default())
}

fn working_set_of(usage: &str, stat: &str) -> Option<u64> {
    let value = |name: &str| stat.lines().find_map(|line| line.strip_prefix(name)?.parse::<u64>().ok());
    let reclaimable = value("total_inactive_file ").or_else(|| value("inactive_file ")).unwrap_or(0);
    Some(usage.trim().parse::<u64>().ok()?.saturating_sub(reclaimable))
}

/// Number of processes and threads in a cgroup. None if it does not exist.
pub fn processes(cgroup: &str) -> Option<u64> {
    read(cgroup, "pids.current")?.trim().parse().ok()
}

/// Makes the kernel kill a container as a whole when its memory runs out. Only cgroup v2 can: elsewhere one process
/// ends. Systemd undoes this at each reload.
pub fn kill_as_a_whole(parent: &str, container_id: &str) {
    if version() == Version::V1 {
        return;
    }
    // Under systemd, crun puts the processes and their limit into a cgroup below the scope.
    for path in container_paths(parent, container_id).into_iter().flat_map(|path| [path.join("container"), path]) {
        let file = path.join("memory.oom.group");
        if differs(&file, "1")
            && let Err(error) = fs::write(&file, "1")
        {
            debug!(path = %file.display(), %error, "cannot enable group OOM kill for a container");
        }
    }
}

/// Whether the kernel has killed a process of the container for lack of memory.
pub fn has_oom_kills(parent: &str, container_id: &str) -> bool {
    let folders = container_paths(parent, container_id);
    let files = folders.iter().flat_map(|folder| ["memory.events", "memory.oom_control"].map(|name| folder.join(name)));
    let has_kills = |text: String| text.lines().any(|line| line.strip_prefix("oom_kill ").is_some_and(|it| it != "0"));
    // trusted: provided by the kernel
    files.filter_map(|file| fs::read_to_string(file).ok()).any(has_kills)
}

/// The directories of a container's cgroup, one in each hierarchy.
pub fn container_paths(parent: &str, container_id: &str) -> Vec<PathBuf> {
    paths(&relative_path(parent)).iter().filter_map(|parent| container_path(parent, container_id)).collect()
}

/// It is named by the container's id, to which runtimes add a prefix of their own under systemd.
fn container_path(parent: &Path, container_id: &str) -> Option<PathBuf> {
    let scope = format!("-{container_id}.scope");
    let named = || children(parent).find(|child| child.as_os_str().as_encoded_bytes().ends_with(scope.as_bytes()));
    Some(parent.join(container_id)).filter(|path| path.is_dir()).or_else(named)
}

/// A file of a cgroup, in whichever hierarchy has it.
fn read(cgroup: &str, name: &str) -> Option<String> {
    // trusted: provided by the kernel
    fs::read_to_string(file_path(cgroup, name)?).ok()
}

/// None if no hierarchy of this machine has such a file.
fn file_path(cgroup: &str, name: &str) -> Option<PathBuf> {
    Some(HIERARCHIES.of_file(name)?.join(relative_path(cgroup)).join(name))
}

/// Whether a cgroup's directory is in a hierarchy that can have this file.
#[must_use]
pub fn may_have_file(directory: &Path, name: &str) -> bool {
    HIERARCHIES.of_file(name).is_some_and(|root| directory.starts_with(root))
}

/// The path of a cgroup below the root, such as `/kubepods/burstable/pod1`.
pub fn path(cgroup: &str) -> String {
    format!("/{}", relative_path(cgroup).display())
}

pub fn exists(cgroup: &str) -> bool {
    let path = relative_path(cgroup);
    HIERARCHIES.roots().any(|root| root.join(&path).is_dir())
}

/// Whether a process runs in this cgroup or in one of its children.
pub fn has_processes(cgroup: &str) -> bool {
    paths(&relative_path(cgroup)).iter().any(|path| has_processes_below(path))
}

fn has_processes_below(cgroup: &Path) -> bool {
    let has_processes =
        // trusted: provided by the kernel
        |cgroup: &PathBuf| fs::read_to_string(cgroup.join("cgroup.procs")).is_ok_and(|processes| !processes.is_empty());
    with_descendants(cgroup).iter().any(has_processes)
}

/// A cgroup and all below it, each after its parent. Privileged containers make their own.
fn with_descendants(cgroup: &Path) -> Vec<PathBuf> {
    let (mut all, mut next) = (vec![cgroup.to_owned()], 0);
    while let Some(parent) = all.get(next).cloned() {
        all.extend(children(&parent));
        next += 1;
    }
    all
}

fn children(cgroup: &Path) -> impl Iterator<Item = PathBuf> {
    let entries = fs::read_dir(cgroup).into_iter().flatten().flatten();
    entries.filter(|entry| entry.file_type().is_ok_and(|kind| kind.is_dir())).map(|entry| entry.path())
}

/// Cgroup v2 has one hierarchy, v1 has one per controller.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Version {
    V1,
    V2,
}

fn version() -> Version {
    if Path::new(ROOT).join("cgroup.controllers").exists() { Version::V2 } else { Version::V1 }
}

/// The cgroup's directories: one in each v1 hierarchy that has it, or the one of v2.
fn paths(relative_path: &Path) -> Vec<PathBuf> {
    HIERARCHIES.roots().map(|hierarchy| hierarchy.join(relative_path)).filter(|path| path.is_dir()).collect()
}

/// The path of a cgroup relative to its hierarchy. A slice is nested in the slices that its name begins with. Pure.
fn relative_path(cgroup: &str) -> PathBuf {
    let Some(slice) = cgroup.strip_suffix(".slice") else { return cgroup.trim_start_matches('/').into() };
    let ends = slice.match_indices('-').map(|(at, _)| at).chain([slice.len()]);
    ends.map(|end| format!("{}.slice", &slice[..end])).collect()
}

/// The files and values that set these limits, for v1 and v2. Pure.
fn limit_files(limits: &Limits) -> Vec<(&'static str, String)> {
    let Limits { cpu_shares, cpu_quota_us, memory_bytes } = *limits;
    let or = |value: i64, none: &str| if value > 0 { value.to_string() } else { none.to_owned() };
    vec![
        ("cpu.shares", cpu_shares.to_string()),
        ("cpu.cfs_period_us", QUOTA_PERIOD_US.to_string()),
        ("cpu.cfs_quota_us", or(cpu_quota_us, "-1")),
        ("memory.limit_in_bytes", or(memory_bytes, "-1")),
        ("cpu.weight", weight(cpu_shares).to_string()),
        ("cpu.max", format!("{} {QUOTA_PERIOD_US}", or(cpu_quota_us, "max"))),
        ("memory.max", or(memory_bytes, "max")),
        // Kubernetes' `NoSwap`.
        ("memory.swap.max", "0".to_owned()),
    ]
}

/// Converts v1 CPU shares (2 to 262144) to a v2 weight (1 to 10000) with the formula of the OCI runtimes. Pure.
fn weight(shares: i64) -> i64 {
    1 + (shares.clamp(2, 262_144) - 2) * 9999 / 262_142
}

/// Removes directories only: the kernel removes a cgroup's files with it.
fn remove_tree(path: &Path) -> io::Result<()> {
    with_descendants(path).iter().rev().try_for_each(fs::remove_dir)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn slices_are_nested_by_name() {
        let slice = "kubepods-besteffort-pod1_2.slice";
        let expected = "kubepods.slice/kubepods-besteffort.slice/kubepods-besteffort-pod1_2.slice";
        assert_eq!(relative_path(slice), Path::new(expected));
        assert_eq!(relative_path("/kubepods/burstable/pod1-2"), Path::new("kubepods/burstable/pod1-2"));
    }

    #[test]
    fn containers_are_below_the_cgroup_of_their_pod() {
        let pod = tempfile::tempdir().unwrap();
        for (id, name) in [("ab", "ab"), ("cd", "docker-cd.scope"), ("ef", "cri-containerd-ef.scope")] {
            assert_eq!(container_path(pod.path(), id), None);
            fs::create_dir(pod.path().join(name)).unwrap();
            assert_eq!(container_path(pod.path(), id), Some(pod.path().join(name)));
        }
    }

    #[test]
    fn files_that_limit_huge_pages_are_known_by_name() {
        assert_eq!(huge_page_size("hugetlb.2MB.limit_in_bytes").as_deref(), Some("2Mi"));
        assert_eq!(huge_page_size("hugetlb.1GB.max").as_deref(), Some("1Gi"));
        for other in ["hugetlb.2MB.rsvd.max", "hugetlb.2MB.current", "pids.max", "memory.max"] {
            assert_eq!(huge_page_size(other), None, "{other}");
        }
    }

    #[test]
    fn the_working_set_is_without_reclaimable_page_cache() {
        assert_eq!(working_set_of("100\n", "inactive_file 7\ntotal_inactive_file 30\n"), Some(70), "v1");
        assert_eq!(working_set_of("100", "anon 5\ninactive_file 30\n"), Some(70), "v2");
        assert_eq!(working_set_of("", ""), None);
    }

    #[test]
    fn limits_are_written_for_both_versions_of_cgroups() {
        let written = |limits: &Limits| -> Vec<String> {
            limit_files(limits).into_iter().map(|(file, value)| format!("{file}={value}")).collect()
        };
        let bounded = Limits { cpu_shares: 512, cpu_quota_us: 50_000, memory_bytes: 64 << 20 };
        let expected = [
            "cpu.shares=512",
            "cpu.cfs_period_us=100000",
            "cpu.cfs_quota_us=50000",
            "memory.limit_in_bytes=67108864",
            "cpu.weight=20",
            "cpu.max=50000 100000",
            "memory.max=67108864",
            "memory.swap.max=0",
        ];
        assert_eq!(written(&bounded), expected);
        let free = written(&Limits { cpu_shares: 2, ..Limits::default() });
        assert_eq!(
            free[2..7],
            ["cpu.cfs_quota_us=-1", "memory.limit_in_bytes=-1", "cpu.weight=1", "cpu.max=max 100000", "memory.max=max"]
        );
        assert_eq!((weight(262_144), weight(1024)), (10_000, 39));
    }
}

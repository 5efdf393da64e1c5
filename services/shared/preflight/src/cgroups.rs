//! Detects which resource limits the kernel can enforce.

use std::{fs, path::Path};

/// The default lacks nothing.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Cgroups {
    pub lacks_cpu: bool,
    /// Also true if the kernel has the cpu controller but was built without `CONFIG_CFS_BANDWIDTH`.
    pub lacks_cpu_quota: bool,
    pub lacks_memory: bool,
    pub lacks_pids: bool,
    /// Controllers are divided between cgroup v1 and v2, which crun rejects.
    pub is_divided: bool,
}

impl Cgroups {
    pub fn gather() -> Self {
        Self::read(Path::new("/sys/fs/cgroup"), &fs::read_to_string("/proc/cgroups").unwrap_or_default())
    }

    fn read(root: &Path, v1_table: &str) -> Self {
        let v2 = fs::read_to_string(root.join("cgroup.controllers")).ok();
        let lacks = |name: &str| match &v2 {
            Some(controllers) => !controllers.split_whitespace().any(|controller| controller == name),
            None => !root.join(name).join("tasks").exists() && !is_enabled(v1_table, name),
        };
        // The children of the root are hierarchies in v1, and cgroups in v2.
        let any_child_has = |files: [&str; 2]| {
            let mut children = fs::read_dir(root).into_iter().flatten().flatten();
            children.any(|child| files.iter().any(|file| child.path().join(file).exists()))
        };
        // Weights are checked before and after, because systemd enables and disables the controller on demand.
        let has_weights = || any_child_has(["cpu.weight", "cpu.shares"]);
        let has_only_weights = has_weights() && !any_child_has(["cpu.max", "cpu.cfs_quota_us"]);
        let unified = fs::read_to_string(root.join("unified/cgroup.controllers")).unwrap_or_default();
        Self {
            lacks_cpu: lacks("cpu"),
            lacks_cpu_quota: lacks("cpu") || (has_only_weights && has_weights()),
            lacks_memory: lacks("memory"),
            lacks_pids: lacks("pids"),
            is_divided: !unified.trim().is_empty(),
        }
    }
}

/// The columns of /proc/cgroups are: name, hierarchy, number of cgroups, enabled.
fn is_enabled(table: &str, name: &str) -> bool {
    let mut rows = table.lines().map(|line| line.split_whitespace().collect::<Vec<_>>());
    table.is_empty() || rows.any(|row| row.first() == Some(&name) && row.last() == Some(&"1"))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(files: &[(&str, &str)], v1_table: &str) -> Cgroups {
        let root = tempfile::tempdir().unwrap();
        for (name, text) in files {
            let path = root.path().join(name);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(path, text).unwrap();
        }
        Cgroups::read(root.path(), v1_table)
    }

    #[test]
    fn controller_disabled_at_boot_is_missing() {
        let expected = Cgroups { lacks_memory: true, ..Cgroups::default() };
        assert_eq!(read(&[("cgroup.controllers", "cpuset cpu io pids\n")], ""), expected);
        assert_eq!(read(&[], "cpu\t2\t40\t1\nmemory\t0\t1\t0\npids\t3\t1\t1\n"), expected);
    }

    #[test]
    fn mounted_or_undetermined_controller_is_not_missing() {
        assert_eq!(read(&[], ""), Cgroups::default());
        assert!(!read(&[("memory/tasks", "")], "cpu\t2\t40\t1\n").lacks_memory);
    }

    #[test]
    fn cpu_controller_without_bandwidth_control_lacks_quotas() {
        let files = [("cgroup.controllers", "cpu memory pids"), ("a/cpu.weight", ""), ("a/cpu.max", "")];
        assert_eq!(read(&files, ""), Cgroups::default());
        assert_eq!(read(&files[..2], ""), Cgroups { lacks_cpu_quota: true, ..Cgroups::default() });
    }
}

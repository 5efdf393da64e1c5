//! The memory that this process may use.

use std::path::{Path, PathBuf};

/// Assumed without `/proc`.
const DEFAULT_BYTES: usize = 2 << 30;

/// The smallest of the machine's memory and the limits of the process's cgroup and its ancestors.
pub fn memory_bytes() -> usize {
    limit(&|path| std::fs::read_to_string(path).unwrap_or_default())
}

fn limit(read: &dyn Fn(&Path) -> String) -> usize {
    let [memory, cgroups, mounts] =
        ["/proc/meminfo", "/proc/self/cgroup", "/proc/self/mountinfo"].map(|path| read(Path::new(path)));
    let total = memory.lines().find_map(|line| line.strip_prefix("MemTotal:")?.split_whitespace().next()?.parse().ok());
    let total = total.map_or(DEFAULT_BYTES, |kib: usize| kib.saturating_mul(1024));
    let files = mounts.lines().filter_map(|mount| limit_files(mount, &cgroups)).flatten();
    files.filter_map(|file| parse_limit(&read(&file))).fold(total, usize::min)
}

/// In cgroup v1, `memory.stat` includes the limits of ancestors that a container cannot see.
fn parse_limit(text: &str) -> Option<usize> {
    text.lines().find_map(|line| line.trim_start_matches("hierarchical_memory_limit ").parse().ok())
}

/// The files with limits for this process below a line of `mountinfo`.
fn limit_files(mount: &str, cgroups: &str) -> Option<Vec<PathBuf>> {
    let (place, file_system) = mount.split_once(" - ")?;
    let has = |list: &str, wanted: &str| list.split(',').any(|name| name == wanted);
    let (controller, names) = match file_system.split(' ').collect::<Vec<_>>()[..] {
        ["cgroup2", ..] => ("", ["memory.max", "memory.high"]),
        ["cgroup", _, options] if has(options, "memory") => ("memory", ["memory.limit_in_bytes", "memory.stat"]),
        _ => return None,
    };
    let mut memberships = cgroups.lines().filter_map(|line| line.split_once(':')?.1.split_once(':'));
    let (_, own) = memberships.find(|(controllers, _)| has(controllers, controller))?;
    let mut fields = place.split(' ').skip(3);
    let (root, mount_point) = (fields.next()?, Path::new(fields.next()?));
    let ancestors = Path::new(own).strip_prefix(root).ok()?.ancestors();
    Some(ancestors.flat_map(|cgroup| names.map(|name| mount_point.join(cgroup).join(name))).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn smallest_limit_of_machine_and_cgroup_ancestors_applies() {
        let with = |file: &str, content: &str| {
            limit(&|path| {
                match path.to_str().unwrap() {
                    "/proc/meminfo" => "MemTotal:    4 kB\n",
                    "/proc/self/cgroup" => "5:cpu:/other\n4:memory:/box/a\n0::/a/b\n",
                    "/proc/self/mountinfo" => {
                        "1 0 0:1 /box /v1 rw - cgroup cgroup rw,memory\n2 0 0:2 / /v2 rw shared:1 - cgroup2 none rw\n"
                    }
                    path if path == file => content,
                    _ => "max\n",
                }
                .to_owned()
            })
        };
        for file in ["/v2/a/b/memory.max", "/v2/a/memory.high", "/v2/memory.max", "/v1/memory.limit_in_bytes"] {
            assert_eq!(with(file, "100\n"), 100, "{file}");
        }
        assert_eq!(with("/v1/a/memory.stat", "rss 1\nhierarchical_memory_limit 200\n"), 200);
        assert_eq!(with("/v1/a/memory.limit_in_bytes", "9223372036854771712\n"), 4096);
        assert_eq!(with("/v2/other/memory.max", "100\n"), 4096);
    }
}

//! What a container uses, by the files of its cgroup.

use std::collections::BTreeMap;

use kubelet_host::cgroup;

use crate::{DiskStats, MemoryStats, Stats, Throttling};

/// The unit of `cpuacct.stat`, which is the same on all architectures.
const TICK_NS: u64 = 10_000_000;

pub fn read(parent: &str, id: &str) -> Stats {
    let folders = cgroup::container_paths(parent, id);
    stats(&|name| {
        // A machine with both versions of cgroups has a `cpu.stat` in each.
        let folders = folders.iter().filter(|folder| name.ends_with("cpu.stat") || cgroup::may_have_file(folder, name));
        // trusted: provided by the kernel
        folders.filter_map(|folder| std::fs::read_to_string(folder.join(name)).ok()).collect()
    })
}

/// `file` reads a file of the cgroup, v1 or v2, and is empty for a missing one. Pure.
fn stats(file: &dyn Fn(&str) -> String) -> Stats {
    let (cpu, memory) = (file("cpu.stat") + &file("cpuacct.stat"), file("memory.stat"));
    // Under systemd, crun sets the quota on a cgroup below the scope, and the kernel counts throttling only there.
    let limited = file("container/cpu.stat") + &cpu;
    // The first of these keys that the text has, times its unit.
    let value = |text: &str, keys: &[(&str, u64)]| {
        let of = |key| text.lines().find_map(|line| line.strip_prefix(key)?.strip_prefix(' ')?.parse::<u64>().ok());
        keys.iter().find_map(|(key, unit)| Some(of(*key)?.saturating_mul(*unit))).unwrap_or_default()
    };
    let number = |name| file(name).trim().parse::<u64>().ok();
    let usage = number("memory.usage_in_bytes").or_else(|| number("memory.current")).unwrap_or_default();
    Stats {
        cpu_ns: number("cpuacct.usage").unwrap_or_else(|| value(&cpu, &[("usage_usec", 1000)])),
        cpu_user_ns: value(&cpu, &[("user_usec", 1000), ("user", TICK_NS)]),
        cpu_system_ns: value(&cpu, &[("system_usec", 1000), ("system", TICK_NS)]),
        throttling: Throttling {
            periods: value(&limited, &[("nr_periods", 1)]),
            throttled_periods: value(&limited, &[("nr_throttled", 1)]),
            throttled_ns: value(&limited, &[("throttled_usec", 1000), ("throttled_time", 1)]),
        },
        memory_bytes: usage.saturating_sub(value(&memory, &[("total_inactive_file", 1), ("inactive_file", 1)])),
        memory: MemoryStats {
            usage,
            rss: value(&memory, &[("total_rss", 1), ("anon", 1)]),
            cache: value(&memory, &[("total_cache", 1), ("file", 1)]),
            mapped_files: value(&memory, &[("total_mapped_file", 1), ("file_mapped", 1)]),
            swap: number("memory.swap.current").unwrap_or_else(|| value(&memory, &[("total_swap", 1)])),
            page_faults: value(&memory, &[("total_pgfault", 1), ("pgfault", 1)]),
            major_page_faults: value(&memory, &[("total_pgmajfault", 1), ("pgmajfault", 1)]),
        },
        threads: number("pids.current").unwrap_or_default(),
        disks: disks(file),
    }
}

fn disks(file: &dyn Fn(&str) -> String) -> Vec<DiskStats> {
    let mut disks: BTreeMap<(u64, u64), DiskStats> = BTreeMap::new();
    // Cgroup v1 has a line for each counter, "8:0 Read 7"; v2 one for each disk, "8:0 rbytes=7 wbytes=0".
    let of_v1 = |name, read, write| file(name).replace("Read ", read).replace("Write ", write);
    let bytes = of_v1("blkio.throttle.io_service_bytes", "rbytes=", "wbytes=");
    let counts = of_v1("blkio.throttle.io_serviced", "rios=", "wios=");
    for line in file("io.stat").lines().chain(bytes.lines()).chain(counts.lines()) {
        let mut words = line.split(' ');
        let device = words.next().and_then(|word| word.split_once(':'));
        let Some(device) = device.and_then(|(major, minor)| major.parse().ok().zip(minor.parse().ok())) else {
            continue;
        };
        let disk = disks.entry(device).or_insert(DiskStats { device, ..Default::default() });
        for (key, count) in words.filter_map(|word| word.split_once('=')) {
            let counter = match key {
                "rbytes" => &mut disk.read_bytes,
                "wbytes" => &mut disk.written_bytes,
                "rios" => &mut disk.reads,
                "wios" => &mut disk.writes,
                _ => continue,
            };
            *counter = count.parse().unwrap_or_default();
        }
    }
    disks.into_values().collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn throttling_comes_from_the_cgroup_that_crun_limits() {
        let stats = stats(&|name| match name {
            "cpu.stat" => "usage_usec 7\nnr_periods 0\n".to_owned(),
            "container/cpu.stat" => "usage_usec 6\nnr_periods 9\n".to_owned(),
            _ => String::new(),
        });
        assert_eq!((stats.cpu_ns, stats.throttling.periods), (7000, 9));
    }

    #[test]
    fn both_versions_of_cgroups_give_the_same_figures() {
        let one = [
            ("cpu.stat", "nr_periods 9\nnr_throttled 2\nthrottled_time 5000\n"),
            ("cpuacct.stat", "user 3\nsystem 1\n"),
            ("cpuacct.usage", "40000000\n"),
            ("memory.usage_in_bytes", "100\n"),
            (
                "memory.stat",
                "cache 1\ntotal_swap 6\ntotal_cache 70\ntotal_mapped_file 8\ntotal_rss 30\ntotal_inactive_file 60\n",
            ),
            ("blkio.throttle.io_service_bytes", "8:0 Read 40\n8:0 Write 50\n8:0 Total 90\nTotal 90\n"),
            ("blkio.throttle.io_serviced", "8:0 Read 4\n8:0 Write 5\nTotal 9\n"),
        ];
        let two = [
            (
                "cpu.stat",
                "usage_usec 40000\nuser_usec 30000\nsystem_usec 10000\nnr_periods 9\nnr_throttled 2\nthrottled_usec 5\n",
            ),
            ("memory.current", "100\n"),
            ("memory.swap.current", "6\n"),
            ("memory.stat", "file_mapped 8\nfile 70\nanon 30\ninactive_file 60\n"),
            ("io.stat", "8:0 rbytes=40 wbytes=50 rios=4 wios=5 dbytes=0 dios=0\n"),
        ];
        for files in [&one[..], &two] {
            let file = |name: &str| files.iter().find(|file| file.0 == name).map_or("", |file| file.1).to_owned();
            let expected = Stats {
                cpu_ns: 40_000_000,
                memory_bytes: 40,
                cpu_user_ns: 30_000_000,
                cpu_system_ns: 10_000_000,
                throttling: Throttling { periods: 9, throttled_periods: 2, throttled_ns: 5000 },
                memory: MemoryStats { usage: 100, rss: 30, cache: 70, mapped_files: 8, swap: 6, ..Default::default() },
                disks: vec![DiskStats { device: (8, 0), reads: 4, read_bytes: 40, writes: 5, written_bytes: 50 }],
                ..Default::default()
            };
            assert_eq!(stats(&file), expected);
        }
    }
}

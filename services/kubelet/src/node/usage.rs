//! Measures the machine's CPU and memory usage from /proc.

use std::{fs, time::Instant};

use kubelet_host::machine_info::meminfo;

use crate::runtime::MemoryStats;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Usage {
    pub cpu_milli: u64,
    pub memory_bytes: u64,
}

impl Usage {
    /// Example: `cpu=250m,memory=1048576`
    pub fn annotation(&self) -> String {
        format!("cpu={}m,memory={}", self.cpu_milli, self.memory_bytes)
    }

    /// Whether CPU or memory differ by a twentieth of the machine's, or more.
    fn is_far_from(&self, other: &Usage, machine: &Usage) -> bool {
        self.cpu_milli.abs_diff(other.cpu_milli) >= machine.cpu_milli / 20
            || self.memory_bytes.abs_diff(other.memory_bytes) >= machine.memory_bytes / 20
    }
}

/// Computes the mean CPU usage since the last reading.
pub struct Meter {
    busy_ticks: u64,
    at: Instant,
    last: Usage,
    reported: Option<Usage>,
}

impl Default for Meter {
    fn default() -> Self {
        Self { busy_ticks: busy_ticks(), at: Instant::now(), last: Usage::default(), reported: None }
    }
}

/// The unit of /proc/stat: always 100 per second, independent of the kernel's timer.
const TICKS_PER_SECOND: f64 = 100.0;
/// Shorter intervals give no useful mean.
const WINDOW_SECONDS_MIN: f64 = 0.5;

impl Meter {
    /// A reading that stays until the usage is far from it. Each new one on the node's Lease is a write.
    pub fn read_steady(&mut self) -> Usage {
        let cores = std::thread::available_parallelism().map_or(1, usize::from) as u64;
        let (usage, machine) = (self.read(), Usage { cpu_milli: 1000 * cores, memory_bytes: meminfo("MemTotal") });
        self.reported.take_if(|reported| usage.is_far_from(reported, &machine));
        *self.reported.get_or_insert(usage)
    }

    pub fn read(&mut self) -> Usage {
        let memory_bytes = meminfo("MemTotal").saturating_sub(meminfo("MemAvailable"));
        let seconds = self.at.elapsed().as_secs_f64();
        if seconds < WINDOW_SECONDS_MIN {
            return Usage { memory_bytes, ..self.last };
        }
        let busy = busy_ticks();
        let cores = busy.saturating_sub(self.busy_ticks) as f64 / TICKS_PER_SECOND / seconds;
        (self.busy_ticks, self.at) = (busy, Instant::now());
        self.last = Usage { cpu_milli: (cores * 1000.0).round() as u64, memory_bytes };
        self.last
    }
}

/// The node's CPU time since its start, without idle time.
pub fn cpu_ns() -> u64 {
    const NANOSECONDS_PER_TICK: u64 = 10_000_000;
    busy_ticks().saturating_mul(NANOSECONDS_PER_TICK)
}

fn busy_ticks() -> u64 {
    busy_ticks_in(&fs::read_to_string("/proc/stat").unwrap_or_default())
}

/// CPU time that was neither idle nor waiting for I/O. User time includes guests.
fn busy_ticks_in(stat: &str) -> u64 {
    let Some(line) = stat.lines().next().and_then(|line| line.strip_prefix("cpu ")) else { return 0 };
    let times: Vec<u64> = line.split_whitespace().filter_map(|time| time.parse().ok()).collect();
    const IDLE: usize = 3;
    const IO_WAIT: usize = 4;
    const GUEST: usize = 8;
    times.iter().take(GUEST).enumerate().filter(|(at, _)| *at != IDLE && *at != IO_WAIT).map(|(_, time)| time).sum()
}

/// The parts of the machine's memory.
pub fn memory() -> MemoryStats {
    let vmstat = std::fs::read_to_string("/proc/vmstat").unwrap_or_default();
    let count = |name| vmstat.lines().find_map(|line| line.strip_prefix(name)?.parse().ok()).unwrap_or(0);
    MemoryStats {
        usage: meminfo("MemTotal").saturating_sub(meminfo("MemFree")),
        rss: meminfo("AnonPages"),
        cache: meminfo("Cached"),
        mapped_files: meminfo("Mapped"),
        swap: meminfo("SwapTotal").saturating_sub(meminfo("SwapFree")),
        page_faults: count("pgfault "),
        major_page_faults: count("pgmajfault "),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Clients of `/stats/summary` crash without them.
    #[test]
    fn the_parts_of_this_machines_memory_are_known() {
        let MemoryStats { usage, rss, page_faults, .. } = memory();
        assert!(usage > rss && rss > 0 && page_faults > 0);
    }

    #[test]
    fn busy_time_excludes_idle_and_guest_time() {
        assert_eq!(busy_ticks_in("cpu  100 1 20 9000 500 3 4 5 70 0\ncpu0 1 2 3 4\n"), 133);
        assert_eq!(busy_ticks_in(""), 0);
    }

    #[test]
    fn a_change_of_a_twentieth_of_the_machine_is_reported() {
        let usage = |cpu_milli, memory_bytes| Usage { cpu_milli, memory_bytes };
        let changed = [usage(699, 549), usage(301, 451), usage(700, 500), usage(300, 500), usage(500, 550)];
        let are_far = changed.map(|now| now.is_far_from(&usage(500, 500), &usage(4000, 1000)));
        assert_eq!(are_far, [false, false, true, true, true]);
    }

    #[test]
    fn usage_has_the_format_of_the_annotation() {
        assert_eq!(Usage { cpu_milli: 1250, memory_bytes: 42 }.annotation(), "cpu=1250m,memory=42");
    }
}

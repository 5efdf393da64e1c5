//! Measures what is left of the machine's memory, disks and process ids.

use std::{fs, path::PathBuf};

use kubelet_host::{
    cgroup,
    machine_info::{DiskSpace, meminfo, read_line},
};

use super::{
    decision::{History, Observation, Observations, decide},
    threshold::{Signal, Threshold},
};
use crate::pressure::Pressures;

/// What the signals are measured on.
#[derive(Clone, Debug)]
pub struct Machine {
    /// Folder of the pods' files.
    pub node_fs: PathBuf,
    /// Folder of images and containers.
    pub image_fs: PathBuf,
    /// The cgroup of all pods, and the memory that they may use together.
    pub pods_cgroup: String,
    pub pods_memory_bytes: u64,
}

impl Machine {
    pub fn observe(&self) -> Observations {
        let mut observed = Observations::from([
            (
                Signal::MemoryAvailable,
                Observation { available: meminfo("MemAvailable"), capacity: meminfo("MemTotal") },
            ),
            (Signal::PidAvailable, process_ids()),
        ]);
        if let Some(used) = cgroup::working_set(&self.pods_cgroup) {
            let capacity = self.pods_memory_bytes;
            let observation = Observation { available: capacity.saturating_sub(used), capacity };
            observed.insert(Signal::AllocatableMemoryAvailable, observation);
        }
        for (folder, bytes, inodes) in [
            (&self.node_fs, Signal::NodeFsAvailable, Signal::NodeFsInodesFree),
            (&self.image_fs, Signal::ImageFsAvailable, Signal::ImageFsInodesFree),
        ] {
            let Some(space) = DiskSpace::of(folder) else { continue };
            observed.insert(bytes, Observation { available: space.available_bytes, capacity: space.capacity_bytes });
            // Some file systems have no fixed number of inodes.
            if space.inodes > 0 {
                observed.insert(inodes, Observation { available: space.inodes_free, capacity: space.inodes });
            }
        }
        observed
    }

    /// What the node is short of now, before anything is known of its past.
    pub fn pressures(&self, thresholds: &[Threshold]) -> Pressures {
        let now = jiff::Timestamp::now();
        decide(&mut History::default(), thresholds, &self.observe(), std::time::Duration::ZERO, now).pressures
    }
}

fn process_ids() -> Observation {
    let load = fs::read_to_string("/proc/loadavg").unwrap_or_default();
    let running = load.split(['/', ' ']).nth(4).and_then(|count| count.parse::<u64>().ok()).unwrap_or(0);
    let capacity = read_line("/proc/sys/kernel/pid_max").parse().unwrap_or(u64::MAX);
    Observation { available: capacity.saturating_sub(running), capacity }
}

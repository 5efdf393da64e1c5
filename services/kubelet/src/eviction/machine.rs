//! Measures what is left of the machine's memory, disks and process ids.

use std::{fs, os::unix::fs::MetadataExt, path::PathBuf};

use kubelet_host::{
    cgroup,
    machine_info::{DiskSpace, meminfo, read_line},
};

use super::{
    decision::{History, Observation, Observations, decide},
    limits::ImageDisk,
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
    pub has_logs_on_image_fs: bool,
    /// The cgroup of all pods, and the memory that they may use together.
    pub pods_cgroup: String,
    pub pods_memory_bytes: u64,
}

impl Machine {
    pub fn image_disk(&self) -> ImageDisk {
        const DRIFT_BYTES: u64 = 64 << 20;
        // Subvolumes of one pool have different devices, but the same free space, apart from writes between the readings.
        let [node, image] =
            [&self.node_fs, &self.image_fs].map(|path| Some((fs::metadata(path).ok()?.dev(), DiskSpace::of(path)?)));
        let is_separate = node.zip(image).is_some_and(|((device, space), (other_device, other_space))| {
            device != other_device && space.available_bytes.abs_diff(other_space.available_bytes) > DRIFT_BYTES
        });
        match (is_separate, self.has_logs_on_image_fs) {
            (false, _) => ImageDisk::Shared,
            (true, false) => ImageDisk::Layers,
            (true, true) => ImageDisk::LayersAndLogs,
        }
    }

    pub fn observe(&self) -> Observations {
        let mut observed = Observations::from([
            (
                Signal::MemoryAvailable,
                Observation { available: meminfo("MemAvailable"), capacity: meminfo("MemTotal") },
            ),
            (Signal::PidAvailable, process_ids(read_line)),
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

/// Threads count toward both of the kernel's limits.
pub fn process_ids(read: impl Fn(&str) -> String) -> Observation {
    let load = read("/proc/loadavg");
    let running = load.split(['/', ' ']).nth(4).and_then(|count| count.parse::<u64>().ok()).unwrap_or(0);
    let limits = ["/proc/sys/kernel/pid_max", "/proc/sys/kernel/threads-max"];
    let capacity = limits.into_iter().filter_map(|path| read(path).parse::<u64>().ok()).min().unwrap_or(u64::MAX);
    Observation { available: capacity.saturating_sub(running), capacity }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lower_kernel_limit_bounds_process_ids() {
        for (threads_max, capacity) in [("900", 900), ("7000", 5000), ("", 5000)] {
            let observed = process_ids(|path| match path {
                "/proc/loadavg" => "0.1 0.2 0.3 2/100 77".to_owned(),
                "/proc/sys/kernel/pid_max" => "5000".to_owned(),
                _ => threads_max.to_owned(),
            });
            assert_eq!(observed, Observation { available: capacity - 100, capacity });
        }
    }
}

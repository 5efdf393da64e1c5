//! The layouts of built-in volumes that this node supports, and its room for them.

use std::path::Path;

use kubelet_host::machine_info::DiskSpace;
use objects::volume::NodeSupport;

use crate::{
    eviction::{headroom, threshold::Threshold},
    volume_data::images,
};

/// What images must leave free on the disk of the volumes in `root`.
pub fn headroom_bytes(root: &Path, thresholds: &[Threshold]) -> u64 {
    headroom::bytes(thresholds, disk(root).capacity_bytes)
}

pub fn measure(root: &Path, headroom_bytes: u64) -> NodeSupport {
    let install = |missing: &str| format!("install {missing}");
    NodeSupport {
        sized_error: images::missing_requirement().map(install),
        replicated_error: images::missing_replica_requirement().map(install),
        available_bytes: disk(root).available_bytes.saturating_sub(headroom_bytes),
    }
}

fn disk(root: &Path) -> DiskSpace {
    DiskSpace::of(root).unwrap_or_default()
}

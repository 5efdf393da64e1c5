//! The layouts of built-in volumes that this node supports, and its room for them.

use std::path::Path;

use kubelet_host::machine_info::DiskSpace;
use objects::volume::NodeSupport;
use proto::k8s::core::v1::Node;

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

/// The new annotation, unless the Node's is close enough. It never overstates the space, and has a margin on both sides.
pub fn update(node: &Node, measured: NodeSupport) -> Option<(String, String)> {
    let bytes = measured.available_bytes;
    let is_current = NodeSupport::of(node).is_some_and(|published| {
        (bytes - bytes / 5..=bytes).contains(&published.available_bytes)
            && NodeSupport { available_bytes: bytes, ..published } == measured
    });
    (!is_current).then(|| NodeSupport { available_bytes: bytes - bytes / 20, ..measured }.annotation())
}

fn disk(root: &Path) -> DiskSpace {
    DiskSpace::of(root).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use proto::Kind;

    use super::*;

    #[test]
    fn small_changes_of_free_space_cause_no_write() {
        let mut node = Node::default();
        let writes = [1030_u64, 1020, 1030, 1000, 900, 1030, 0, 0].map(|mib| {
            let measured = NodeSupport { available_bytes: mib << 20, sized_error: None, replicated_error: None };
            let annotation = update(&node, measured);
            node.meta_mut().annotations.extend(annotation.clone());
            annotation.is_some()
        });
        assert_eq!(writes, [true, false, false, false, true, false, true, false]);
    }
}

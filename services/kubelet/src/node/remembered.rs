//! What a node has to know of itself to start while no API server answers, for its static pods: its uid and pod CIDR.

use std::path::{Path, PathBuf};

use files::Durability;
use kubelet_host::state_file;
use proto::{
    Kind,
    k8s::core::v1::{Node, NodeSpec},
};
use serde::{Deserialize, Serialize};
use tracing::warn;

#[derive(Debug, Deserialize, Serialize)]
#[serde(rename_all = "camelCase")]
struct Remembered {
    name: String,
    uid: String,
    /// One of each IP family, separated by a comma.
    pod_cidr: String,
}

fn path(folder: &Path) -> PathBuf {
    folder.join("node.json")
}

/// Remembers a registered node for the next start.
pub fn remember(folder: &Path, node: &Node, pod_cidr: &str) {
    let meta = node.meta();
    let remembered = Remembered { name: meta.name.clone(), uid: meta.uid.clone(), pod_cidr: pod_cidr.to_owned() };
    if let Err(error) = state_file::write(&path(folder), &remembered, Durability::Intact) {
        warn!(path = %path(folder).display(), %error, "static pods cannot start without an API server: the node's pod CIDR has not been saved");
    }
}

/// The node as it was registered last; None if it never was, or had another name.
pub fn recall(folder: &Path, name: &str) -> Option<Node> {
    let remembered: Remembered = state_file::read(&path(folder)).unwrap_or_else(|error| {
        warn!(path = %path(folder).display(), %error, "cannot read the node's saved pod CIDR");
        None
    })?;
    let mut node = Node::default();
    (node.meta_mut().name, node.meta_mut().uid) = (remembered.name, remembered.uid);
    let pod_cidrs: Vec<String> = remembered.pod_cidr.split(',').map(str::to_owned).collect();
    node.spec = Some(NodeSpec { pod_cidr: pod_cidrs[0].clone(), pod_cidrs, ..Default::default() });
    (node.meta().name == name).then_some(node)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_remembers_itself_and_no_other() {
        let folder = tempfile::tempdir().unwrap();
        let folder = folder.path().join("kubelet");
        assert!(recall(&folder, "n1").is_none());
        let mut node = Node::default();
        (node.meta_mut().name, node.meta_mut().uid) = ("n1".into(), "u".into());
        remember(&folder, &node, "10.244.1.0/24");
        let recalled = recall(&folder, "n1").unwrap();
        assert_eq!(
            (recalled.meta().uid.as_str(), recalled.spec.as_ref().unwrap().pod_cidr.as_str()),
            ("u", "10.244.1.0/24")
        );
        assert!(recall(&folder, "n2").is_none());
    }
}

//! Nodes whose pods are cut off from the others by their settings: NAT without WireGuard, or WireGuard on some nodes only.

use objects::{annotation, label};
use proto::{Kind as _, k8s::core::v1::Node};

use super::{Problem, error, is_ready};

pub fn is_behind_nat(node: &Node) -> bool {
    node.meta().labels.contains_key(label::BEHIND_NAT)
}

pub fn has_wireguard(node: &Node) -> bool {
    node.meta().annotations.contains_key(annotation::WIREGUARD_KEY)
}

fn has_pod_network(node: &Node) -> bool {
    let info = node.status.as_ref().and_then(|status| status.node_info.as_ref());
    is_ready(node) && !info.is_some_and(|info| info.container_runtime_version.starts_with("fake:"))
}

/// Pure.
pub fn problems(nodes: &[Node]) -> Vec<Problem> {
    let nodes: Vec<&Node> = nodes.iter().filter(|node| has_pod_network(node)).collect();
    let names = |is_so: fn(&Node) -> bool| -> Vec<&str> {
        nodes.iter().filter(|node| is_so(node)).map(|node| node.meta().name.as_str()).collect()
    };
    let (hidden, plain) = (names(is_behind_nat), names(|node| !has_wireguard(node)));
    let (cut_off, why, remedy) = if plain.len() == nodes.len() {
        (hidden, "behind NAT, that takes WireGuard", "run `forestay settings set wireguard=true` on a master")
    } else if !plain.is_empty() {
        (plain, "those have WireGuard", "read the log of forestay there: the kernel or the build may lack WireGuard")
    } else if hidden.len() == nodes.len() {
        (hidden, "all ready nodes are behind NAT", "add a node that the others can connect to: it relays for them")
    } else {
        return Vec::new();
    };
    if cut_off.is_empty() || nodes.len() < 2 {
        return Vec::new();
    }
    vec![error(format!("pods on {} do not reach those of other nodes: {why}", cut_off.join(", ")), remedy.to_owned())]
}

#[cfg(test)]
mod tests {
    use proto::k8s::core::v1::{NodeCondition, NodeStatus};

    use super::*;

    /// The names of the nodes say what they have.
    fn told(names: &[&str]) -> String {
        let node = |name: &&str| {
            let conditions =
                vec![NodeCondition { r#type: "Ready".into(), status: "True".into(), ..Default::default() }];
            let mut node = Node { status: Some(NodeStatus { conditions, ..Default::default() }), ..Node::default() };
            let meta = node.meta_mut();
            meta.name = (*name).to_owned();
            meta.labels.extend(name.contains("nat").then(|| (label::BEHIND_NAT.into(), "true".into())));
            meta.annotations.extend(name.contains("key").then(|| (annotation::WIREGUARD_KEY.into(), String::new())));
            node
        };
        problems(&names.iter().map(node).collect::<Vec<_>>()).into_iter().map(|problem| problem.what).collect()
    }

    #[test]
    fn nodes_that_their_settings_cut_off_are_named() {
        assert_eq!([told(&["a", "b"]), told(&["nat"]), told(&["key", "nat-key"])], ["", "", ""]);
        assert_eq!(
            told(&["a", "nat"]),
            "pods on nat do not reach those of other nodes: behind NAT, that takes WireGuard"
        );
        assert_eq!(told(&["a", "key"]), "pods on a do not reach those of other nodes: those have WireGuard");
        assert!(told(&["nat-key-1", "nat-key-2"]).ends_with("all ready nodes are behind NAT"));
    }
}

//! Nodes that are not ready, are short of something, or whose kernel lacks a feature.

use std::collections::BTreeSet;

use jiff::Timestamp;
use objects::node::{has_stock_kubelet, kubelet_port};
use proto::{Kind as _, k8s::core::v1::Node};

use super::{Cluster, Problem, conditions, error, is_ready, lacks, machines::Failure, warning};

pub fn check(cluster: &Cluster, _: Timestamp) -> Vec<Problem> {
    if cluster.api.is_none() && cluster.nodes.is_empty() {
        let remedy = "to add a node, run `forestay token create --print-join-command` on a master, then run the printed command on the new machine";
        return vec![warning("the cluster has no nodes to run pods", remedy)];
    }
    let of_kubelet = |(name, port, why): (&str, u16, &str)| {
        let is_stock = cluster.nodes.iter().any(|node| node.meta().name == name && has_stock_kubelet(node));
        let remedy = match why.to_lowercase().contains("certificate") {
            true if is_stock => {
                "set `serverTLSBootstrap: true` on the kubelet, and approve its certificate signing request; to find the request, run `kubectl get csr`"
                    .to_owned()
            }
            true => "compare the node's clock with the masters' clocks, and check its log to see why its certificate was not renewed"
                .to_owned(),
            false => {
                format!("if the kubelet is running, a firewall or NAT is blocking it: open its TCP port {port} to the masters")
            }
        };
        error(format!("the kubelet on {name} is unreachable at port {port}, so logs and exec fail: {why}"), remedy)
    };
    let locked_out = with_untrusted_ca(cluster);
    let of_ca = |name: &&str| {
        error(
            format!(
                "node {name} has a certificate from a CA that the masters do not trust: either the node missed a CA rotation, or a backup that predates a rotation was restored"
            ),
            format!(
                "run `forestay token create --print-join-command` on a master, and restart the node on {name} with the printed command; if it then reports that it belongs to another cluster, delete pki/ca.crt from its data directory and restart it again"
            ),
        )
    };
    let unreached = unreachable(cluster).filter(|(name, ..)| !locked_out.contains(name)).map(of_kubelet);
    let others = cluster.nodes.iter().filter(|node| !locked_out.contains(node.meta().name.as_str())).flat_map(of_node);
    locked_out.iter().map(of_ca).chain(unreached).chain(others).collect()
}

/// Nodes that must join again, according to the masters' records or to the TLS handshake with the kubelet.
fn with_untrusted_ca(cluster: &Cluster) -> BTreeSet<&str> {
    let recorded = cluster.examined.keys.joined_nodes.iter().filter(|node| node.has_untrusted_ca);
    // The error names of rustls.
    let rejected =
        unreachable(cluster).filter(|(_, _, why)| why.contains("UnknownIssuer") || why.contains("UnknownCA"));
    let names: BTreeSet<&str> =
        recorded.map(|node| node.name.as_str()).chain(rejected.map(|(name, ..)| name)).collect();
    let own = cluster.nodes.iter().filter(|node| !has_stock_kubelet(node));
    own.map(|node| node.meta().name.as_str()).filter(|name| names.contains(name)).collect()
}

/// Kubelets that the API server does not reach though they seem to run: node, port and reason.
pub fn unreachable(cluster: &Cluster) -> impl Iterator<Item = (&str, u16, &str)> {
    cluster.nodes.iter().filter_map(|node| {
        let name = node.meta().name.as_str();
        let Err(Failure::Unreachable(why)) = cluster.examined.nodes.get(name)? else { return None };
        let runs = is_ready(node) || why.to_lowercase().contains("certificate");
        runs.then_some((name, kubelet_port(node)?, why.as_str()))
    })
}

fn of_node(node: &Node) -> Vec<Problem> {
    let name = &node.meta().name;
    let lack = |(feature, remedy)| warning(format!("node {name} lacks {feature}"), remedy);
    let mut problems: Vec<Problem> = lacks(node).map(lack).collect();
    if !is_ready(node) {
        let program = if has_stock_kubelet(node) { "its kubelet" } else { "`forestay node` (or `forestay up`)" };
        let remedy = format!(
            "start {program} and its container runtime on the node, or run `stay why node {name}` for details; if the node is permanently lost, run `stay delete node {name}`"
        );
        problems.push(error(format!("node {name} is not ready"), remedy));
        return problems;
    }
    let pressures = conditions(node).filter(|(condition, holds)| *holds && condition.ends_with("Pressure"));
    problems.extend(pressures.map(|(condition, _)| {
        warning(format!("node {name} has {condition}"), "free up resources on the node, or move pods to other nodes")
    }));
    problems
}

#[cfg(test)]
mod tests {
    use proto::forestay::cluster::v1::JoinedNode;

    use super::{
        super::fixtures::{now, sound},
        *,
    };

    #[test]
    fn a_node_with_an_untrusted_ca_is_told_every_step_of_rejoining() {
        let mut cluster = sound();
        let node = JoinedNode { name: "w1".into(), has_untrusted_ca: true, ..Default::default() };
        cluster.examined.keys.joined_nodes.push(node);
        let [problem] = &check(&cluster, now())[..] else { panic!("expected one problem") };
        for step in ["`forestay token create --print-join-command`", "restart the node on w1", "delete pki/ca.crt"] {
            assert!(problem.remedy.contains(step), "{}", problem.remedy);
        }
    }
}

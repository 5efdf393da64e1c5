//! Nodes that are not ready, are short of something, or whose kernel lacks a feature.

use jiff::Timestamp;
use proto::{Kind as _, k8s::core::v1::Node};

use super::{Cluster, Problem, conditions, error, is_ready, lacks, warning};

pub fn check(cluster: &Cluster, _: Timestamp) -> Vec<Problem> {
    if cluster.api.is_none() && cluster.nodes.is_empty() {
        let remedy = "join one: `forestay token create --print-join-command` on a master says how";
        return vec![warning("no node is there to run pods", remedy)];
    }
    cluster.nodes.iter().flat_map(of_node).collect()
}

fn of_node(node: &Node) -> Vec<Problem> {
    let name = &node.meta().name;
    let lack = |(feature, remedy)| warning(format!("the kernel of {name} lacks {feature}"), remedy);
    let mut problems: Vec<Problem> = lacks(node).map(lack).collect();
    if !is_ready(node) {
        let remedy = format!("start `forestay node` and Docker on it; `stay describe node {name}` says more");
        problems.push(error(format!("node {name} is not ready"), remedy));
        return problems;
    }
    let pressures = conditions(node).filter(|(condition, holds)| *holds && condition.ends_with("Pressure"));
    problems.extend(pressures.map(|(condition, _)| {
        warning(format!("node {name} has {condition}"), "make room there, or move pods to other nodes")
    }));
    problems
}

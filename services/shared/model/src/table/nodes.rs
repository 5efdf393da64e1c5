//! Nodes: readiness, roles, addresses and versions.

use objects::{condition, label};
use prost::Message;
use proto::{
    Kind,
    k8s::core::v1::{Node, NodeStatus},
};

use super::{AGE, Column, NAME, Printer, Row, age, or, text};

pub static PRINTER: Printer = printer!(COLUMNS, Node, row);

const COLUMNS: &[Column] = &[
    NAME,
    Column::text("Status", "Whether the node is ready and schedulable."),
    Column::text("Roles", "The node's roles, derived from its labels."),
    AGE,
    Column::text("Version", "The kubelet version."),
    Column::text("Internal-IP", "The internal IP address.").wide(),
    Column::text("External-IP", "The external IP address.").wide(),
    Column::text("OS-Image", "The operating system image.").wide(),
    Column::text("Kernel-Version", "The kernel version and architecture.").wide(),
    Column::text("Container-Runtime", "The container runtime and its version.").wide(),
];

fn row(node: &Node, now: i64) -> Row {
    let status = node.status.clone().unwrap_or_default();
    let info = status.node_info.clone().unwrap_or_default();
    let architecture = if info.architecture.is_empty() { String::new() } else { format!(" ({})", info.architecture) };
    Row::of([
        text(&node.meta().name),
        condition(node, &status).into(),
        roles(node).into(),
        age(node.meta().creation_timestamp.as_ref(), now).into(),
        text(&info.kubelet_version),
        text(address(&status, "InternalIP")),
        text(address(&status, "ExternalIP")),
        text(or(&info.os_image, "<unknown>")),
        format!("{}{architecture}", or(&info.kernel_version, "<unknown>")).into(),
        text(or(&info.container_runtime_version, "<unknown>")),
    ])
}

fn condition(node: &Node, status: &NodeStatus) -> String {
    let ready = status.conditions.iter().find(|condition| condition.r#type == condition::READY);
    let word = match ready {
        Some(condition) if condition.status == condition::TRUE => condition::READY,
        Some(_) => "NotReady",
        None => condition::UNKNOWN,
    };
    let closed = node.spec.as_ref().is_some_and(|spec| spec.unschedulable);
    format!("{word}{}", if closed { ",SchedulingDisabled" } else { "" })
}

fn roles(node: &Node) -> String {
    let mut roles: Vec<&str> = Vec::new();
    for (label, value) in &node.meta().labels {
        match label.strip_prefix(label::NODE_ROLE_PREFIX) {
            Some(role) if !role.is_empty() => roles.push(role),
            None if label == label::LEGACY_ROLE && !value.is_empty() => roles.push(value),
            _ => {}
        }
    }
    roles.sort_unstable();
    roles.dedup();
    or(&roles.join(","), "<none>").to_owned()
}

fn address<'a>(status: &'a NodeStatus, kind: &str) -> &'a str {
    status.addresses.iter().find(|address| address.r#type == kind).map_or("<none>", |address| &address.address)
}

#[cfg(test)]
mod tests {
    use expect_test::expect;
    use proto::k8s::core::v1::{NodeAddress, NodeCondition, NodeSpec, NodeSystemInfo};

    use super::*;

    #[test]
    fn a_cordoned_ready_node_says_both() {
        let mut node = Node {
            spec: Some(NodeSpec { unschedulable: true, ..Default::default() }),
            status: Some(NodeStatus {
                conditions: vec![NodeCondition { r#type: "Ready".into(), status: "True".into(), ..Default::default() }],
                addresses: vec![NodeAddress { r#type: "InternalIP".into(), address: "10.0.0.5".into() }],
                node_info: Some(NodeSystemInfo {
                    kubelet_version: "v1.36.0+forestay".into(),
                    os_image: "Debian GNU/Linux 12".into(),
                    container_runtime_version: "docker://26.1".into(),
                    ..Default::default()
                }),
                ..Default::default()
            }),
            ..Default::default()
        };
        node.meta_mut().name = "n1".into();
        node.meta_mut().labels.insert("node-role.kubernetes.io/control-plane".into(), String::new());
        node.meta_mut().labels.insert("kubernetes.io/role".into(), "edge".into());
        expect![[r#"
            Name               n1
            Status             Ready,SchedulingDisabled
            Roles              control-plane,edge
            Age                <unknown>
            Version            v1.36.0+forestay
            Internal-IP        10.0.0.5
            External-IP        <none>
            OS-Image           Debian GNU/Linux 12
            Kernel-Version     <unknown>
            Container-Runtime  docker://26.1
        "#]]
        .assert_eq(&super::super::show::row(&PRINTER, &row(&node, 0)));
    }

    #[test]
    fn a_node_that_never_reported_is_unknown() {
        assert_eq!(row(&Node::default(), 0).cells[1], "Unknown".into());
        let mut node = Node::default();
        let condition = NodeCondition { r#type: "Ready".into(), status: "Unknown".into(), ..Default::default() };
        node.status.get_or_insert_default().conditions.push(condition);
        assert_eq!(row(&node, 0).cells[1], "NotReady".into());
    }
}

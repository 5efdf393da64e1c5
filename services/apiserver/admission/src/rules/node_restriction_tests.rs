use apiserver_request::testing::from_yaml;
use expect_test::{Expect, expect};
use proto::codec::schema;

use super::*;

fn why<T>(result: Result<T, String>) -> String {
    result.err().unwrap_or_else(|| "allowed".to_owned())
}

fn check_each<K: Resource>(objects: &[&str], refusal: impl Fn(&K) -> String, expected: Expect) {
    let refusals: Vec<String> = objects.iter().map(|object| refusal(&from_yaml(object)) + "\n").collect();
    expected.assert_eq(&refusals.concat());
}

fn created<K: Resource>(object: &K) -> String {
    why(check_create("n1", object, schema().resource(K::GROUP, K::PLURAL).unwrap()))
}

#[test]
fn a_node_creates_itself_without_labels_that_steer_workloads() {
    check_each::<Node>(
        &[
            "metadata: {name: n1, labels: {kubernetes.io/hostname: n1, disk: fast, forestay.dev/x: '', x.node.kubernetes.io/y: ''}}",
            "metadata: {name: n2}",
            "metadata: {name: n1, labels: {node-role.kubernetes.io/control-plane: '', node-restriction.kubernetes.io/x: ''}}",
        ],
        created,
        expect![[r#"
            allowed
            node "n1" is not allowed to modify node "n2"
            node "n1" is not allowed to set the following labels: node-restriction.kubernetes.io/x, node-role.kubernetes.io/control-plane
        "#]],
    );
}

#[test]
fn a_node_keeps_taints_owners_and_labels() {
    let old: Node = from_yaml(
        "{metadata: {name: n1, labels: {node-role.kubernetes.io/db: ''}}, spec: {taints: [{key: a, effect: NoSchedule}]}}",
    );
    check_each::<Node>(
        &[
            "{metadata: {name: n1, labels: {node-role.kubernetes.io/db: '', disk: fast}}, spec: {taints: [{key: a, effect: NoSchedule}]}}",
            "{metadata: {name: n1, labels: {node-role.kubernetes.io/db: ''}}}",
            "{metadata: {name: n1}, spec: {taints: [{key: a, effect: NoSchedule}]}}",
        ],
        |new| why(check_node("n1", "", new, &old)),
        expect![[r#"
            allowed
            node "n1" is not allowed to modify taints
            is not allowed to modify labels: node-role.kubernetes.io/db
        "#]],
    );
    let stale: Node = from_yaml("metadata: {name: n1, labels: {node-role.kubernetes.io/db: ''}}");
    assert_eq!(check_node("n1", "status", &stale, &old), Ok(()), "a status update writes no spec");
}

#[test]
fn a_node_creates_mirror_pods_alone() {
    let owner = "{apiVersion: v1, kind: Node, name: n1, uid: u, controller: true}";
    let mirror = "kubernetes.io/config.mirror: x";
    let pod = |annotation: &str, owners: &str, spec: &str| {
        format!("{{metadata: {{name: p, annotations: {{{annotation}}}, ownerReferences: [{owners}]}}, spec: {spec}}}")
    };
    let pods = [
        pod(mirror, owner, "{nodeName: n1}"),
        pod("", owner, "{nodeName: n1}"),
        pod(mirror, owner, "{nodeName: n2}"),
        pod(mirror, "", "{nodeName: n1}"),
        pod(mirror, owner, "{nodeName: n1, volumes: [{name: v, secret: {secretName: s}}]}"),
    ];
    check_each::<Pod>(
        &pods.iter().map(String::as_str).collect::<Vec<_>>(),
        |pod| why(check_mirror_pod("n1", pod)),
        expect![[r#"
            allowed
            pod does not have "kubernetes.io/config.mirror" annotation, node "n1" can only create mirror pods
            node "n1" can only create pods with spec.nodeName set to itself
            node "n1" can only create pods with an owner reference set to itself
            node "n1" can not create pods that reference secrets
        "#]],
    );
}

#[test]
fn a_node_reports_the_size_of_a_claim_and_no_more() {
    let old: PersistentVolumeClaim = from_yaml("{metadata: {name: c}, spec: {volumeName: v}, status: {phase: Bound}}");
    check_each::<PersistentVolumeClaim>(
        &[
            "{metadata: {name: c}, spec: {volumeName: v}, status: {phase: Bound, capacity: {storage: 1Gi}}}",
            "{metadata: {name: c}, spec: {volumeName: w}, status: {phase: Bound}}",
        ],
        |new| why(check_claim("n1", new, &old)),
        expect![[r#"
            allowed
            node "n1" is not allowed to update fields other than status.quantity and status.conditions
        "#]],
    );
}

#[test]
fn a_node_cannot_make_itself_the_wireguard_relay() {
    let (nat, yes, no) = (
        Some((label::BEHIND_NAT, "true")),
        Some((label::WIREGUARD_RELAY, "true")),
        Some((label::WIREGUARD_RELAY, "false")),
    );
    let node = |label: Option<(&str, &str)>| {
        let labels = label.into_iter().map(|(key, value)| (key.to_owned(), value.to_owned())).collect();
        Node { metadata: Some(ObjectMeta { labels, ..Default::default() }), ..Default::default() }
    };
    for subresource in ["", "status"] {
        let is_allowed = |(old, new)| check_node("n1", subresource, &node(new), &node(old)).is_ok();
        assert_eq!([(nat, no), (None, nat), (yes, yes)].map(is_allowed), [true; 3]);
        assert_eq!(
            [(nat, None), (nat, yes), (None, yes), (no, None), (no, yes), (yes, no)].map(is_allowed),
            [false; 6]
        );
    }
}

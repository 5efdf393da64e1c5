//! Forecasts for lost nodes, and the single points of failure that follow from them.

use objects::{label, load_balancer, volume};
use proto::{
    Kind,
    k8s::{
        core::v1::{ConfigMap, Node, Service},
        meta::v1::Condition,
    },
};
use serde_json::{Value, json};

use super::{Cluster, impact::cluster};
use crate::impact::{Disruption, of_snapshot, weak_points_of};

const REPLICATED: [&str; 2] = ["web-1 n1 0 ReplicaSet/web", "web-2 n2 0 ReplicaSet/web"];

fn lose(cluster: &Cluster, node: &str) -> Value {
    json!(of_snapshot(&cluster.snapshot, &Disruption::Loss(vec![node.to_owned()])).availability)
}

fn weak_points(cluster: &Cluster) -> Vec<String> {
    weak_points_of(&cluster.snapshot).into_iter().map(|found| found.what).collect()
}

fn site(pods: &[&str], addresses: &str) -> Cluster {
    let objects = "
Node/n1: {status: {addresses: [{type: InternalIP, address: 192.0.2.1}]}}
Service/web: {spec: {selector: {app: web}}}
Ingress/web:
  spec: {rules: [{host: shop.test, http: {paths: [{backend: {service: {name: web}}}]}}]}
  status: {loadBalancer: {ingress: ADDRESSES}}
";
    cluster(pods, &objects.replace("ADDRESSES", addresses))
}

#[test]
fn each_cause_of_an_outage_is_named() {
    let pods = [
        "big-1 n2 3 ReplicaSet/big",
        "built-1 n2 0 ReplicaSet/built",
        "one-1 n2 0 ReplicaSet/one",
        "db-0 n2 0 StatefulSet/db",
        "queue-0 n2 0 StatefulSet/queue",
    ];
    let more = "
Node/n2: {status: {images: [{names: ['docker.io/library/built:1']}, {names: ['one@sha256:1', 'one:1']}]}}
Pod/built-1: {spec: {containers: [{name: c, image: 'built:1'}]}}
Pod/one-1: {spec: {containers: [{name: c, image: 'one:1'}], tolerations: [{key: node.kubernetes.io/unreachable, operator: Exists, effect: NoExecute, tolerationSeconds: 300}]}}
Pod/db-0: {spec: {volumes: [{name: data, persistentVolumeClaim: {claimName: data}}]}}
PersistentVolume/data:
  spec:
    claimRef: {namespace: shop, name: data}
    nodeAffinity: {required: {nodeSelectorTerms: [{matchExpressions: [{key: kubernetes.io/hostname, operator: In, values: [n2]}]}]}}
";
    assert_eq!(
        weak_points(&cluster(&[&pods[..], &REPLICATED[..]].concat(), more)),
        [
            "if n2 fails, replicaset/big in shop would be down: its pods fit on no other node",
            "if n2 fails, replicaset/built in shop would be down: no other node has its imported image",
            "if n2 fails, replicaset/one in shop would be interrupted for about 340 s, plus the startup time of a new pod",
            "if n2 fails, statefulset/db in shop would be down: no other node can access its volume",
            "if n2 fails, statefulset/queue in shop would be down: its pods would not be replaced automatically",
        ]
    );
}

#[test]
fn host_stays_up_only_with_a_floating_address_and_another_replica() {
    let (fixed, floating) = (site(&REPLICATED, "[{ip: 192.0.2.1}]"), "[{ip: 192.0.2.100}, {ip: 192.0.2.1}]");
    let down = json!([{"host": "shop.test", "lostAddresses": ["192.0.2.1"], "outcome": "down", "reason": "address"}]);
    assert_eq!(lose(&fixed, "n1")["hosts"], down);
    assert_eq!(weak_points(&fixed).len(), 1);
    assert_eq!(lose(&site(&REPLICATED[..1], floating), "n1")["hosts"][0]["outcome"], "interrupted");
    assert_eq!(lose(&site(&REPLICATED, floating), "n1")["hosts"][0]["outcome"], "up");
    assert!(weak_points(&site(&REPLICATED, floating)).is_empty());
}

#[test]
fn pods_are_replaced_only_with_a_quorum() {
    let mut cluster = cluster(&REPLICATED[..1], "{}");
    cluster.snapshot.voters = ["n1", "n2"].map(|name| (name.to_owned(), true)).into();
    assert_eq!(lose(&cluster, "n1")["workloads"][0]["reason"], "quorum");
    assert_eq!(weak_points(&cluster)[0], "if any of n1, n2 fails, the API would be down");
    cluster.snapshot.voters.insert("witness".to_owned(), true);
    assert_eq!(lose(&cluster, "n1")["workloads"][0]["outcome"], "interrupted");
}

#[test]
fn one_node_has_no_weak_points() {
    let mut cluster = cluster(&REPLICATED[..1], "{}");
    cluster.snapshot.remove::<Node>("", "n2");
    cluster.snapshot.remove::<Node>("", "n3");
    assert!(weak_points(&cluster).is_empty());
}

#[test]
fn virtual_address_needs_another_master_with_a_gateway() {
    let (mut cluster, mut service) = (site(&REPLICATED, "[{ip: 192.0.2.100}]"), Service::default());
    (service.meta_mut().namespace, service.meta_mut().name) = ("kube-system".into(), "gateway".into());
    let assigned = Condition {
        r#type: load_balancer::VIRTUAL_ADDRESS.into(),
        message: "192.0.2.100".into(),
        ..Condition::default()
    };
    service.status.get_or_insert_default().conditions.push(assigned);
    cluster.snapshot.put(service);
    for (master, outcome) in [("n1", "down"), ("n2", "up")] {
        let mut node = cluster.snapshot.get::<Node>("", master).present().unwrap().clone();
        node.meta_mut().labels.insert(label::CONTROL_PLANE_ROLE.into(), String::new());
        node.meta_mut().annotations.insert(load_balancer::VIRTUAL_ADDRESS_ANNOTATION.into(), String::new());
        cluster.snapshot.put(node);
        assert_eq!(lose(&cluster, "n1")["hosts"][0]["outcome"], outcome);
    }
}

#[test]
fn plans_name_the_surviving_copy_of_a_volume_and_offer_a_move() {
    let objects = json!({"PersistentVolume/data": {
        "metadata": {"labels": {(label::NODE): "n2"}, "annotations": {(volume::PROVISIONED_BY): volume::local::PROVISIONER}},
        "spec": {"claimRef": {"namespace": "shop", "name": "data"}},
        "status": {"phase": "Bound"},
    }});
    let (mut cluster, mut record) =
        (cluster(&["db-0 n2 3 StatefulSet/db"], &objects.to_string()), ConfigMap::default());
    (record.meta_mut().namespace, record.meta_mut().name) = ("kube-system".into(), "last-backup".into());
    let line = "60\npersistentvolume-data\tshop/data\t2026-01-05T11:00:00Z\tsame-disk\t/copies";
    record.data.insert("copies.peer.n1".into(), line.into());
    cluster.snapshot.put(record);
    for (disruption, expected) in [
        (Disruption::Loss(vec!["n2".into()]), "the copy made at 2026-01-05T11:00:00Z on n1"),
        (Disruption::Loss(vec!["n1".into(), "n2".into()]), "no recorded copy"),
        (Disruption::Loss(vec!["n2".into()]), "stay volume move data -n shop --to-class replicated"),
        (Disruption::Drain(vec!["n2".into()]), "stay volume move data -n shop"),
    ] {
        let text = of_snapshot(&cluster.snapshot, &disruption).to_string();
        assert!(text.contains(expected), "{text}");
    }
}

/// A StatefulSet's pod on n2, whose claim has this record and the condition for a failed n2.
fn replicated_database(record: &volume_record::Record, ready: &str) -> Cluster {
    let condition = volume_record::condition::of_record(record, |node| node != "n2");
    let on_n2 = json!([{"matchExpressions": [{"key": label::HOSTNAME, "operator": "In", "values": ["n2"]}]}]);
    let objects = json!({
        "Pod/db-0": {
            "spec": {"volumes": [{"name": "data", "persistentVolumeClaim": {"claimName": "data"}}]},
            "status": {"conditions": [{"type": "Ready", "status": ready}]},
        },
        "PersistentVolumeClaim/data": {
            "metadata": {"annotations": {(volume::BIND_COMPLETED): "yes"}},
            "spec": {"volumeName": "data"},
            "status": {"phase": "Bound", "conditions": [
                {"type": condition.r#type, "status": condition.status, "reason": condition.reason, "message": condition.message},
            ]},
        },
        "PersistentVolume/data": {
            "metadata": {"labels": {(label::NODE): "n2"}, "annotations": {
                (volume::PROVISIONED_BY): volume::Layout::Replicated.provisioner(),
                (objects::annotation::REPLICATION): serde_json::to_string(record).unwrap(),
            }},
            "spec": {"claimRef": {"namespace": "shop", "name": "data"}, "nodeAffinity": {"required": {"nodeSelectorTerms": on_n2}}},
            "status": {"phase": "Bound"},
        },
    });
    cluster(&["db-0 n2 0 StatefulSet/db"], &objects.to_string())
}

#[test]
fn only_a_paired_volume_survives_its_owner() {
    let alone = volume_record::Record::new("epoch", 0, "n2", 1).claimed("n2").with_peer(Some("n1"));
    for (record, outcome, count) in [(alone.paired(), "interrupted", 0), (alone.clone(), "down", 1)] {
        let cluster = replicated_database(&record, "True");
        assert_eq!(lose(&cluster, "n2")["workloads"][0]["outcome"], outcome);
        assert_eq!(weak_points(&cluster).len(), count);
    }
    for subject in ["Pod/db-0", "PersistentVolumeClaim/data"] {
        let found = super::explain(&replicated_database(&alone, "False").snapshot, &super::target(subject));
        assert!(found.is_problem() && found.cause.contains("the copy on n1 may lack acknowledged writes"), "{found}");
    }
}

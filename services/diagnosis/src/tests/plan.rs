//! Plans over whole snapshots: no API server judges these objects.

use expect_test::{Expect, expect};
use serde_json::json;

use super::{Cluster, value};
use crate::plan::{Change, Declared, of_snapshot};

/// `declared` are objects as in the tables. Those of the cluster with the same name are their present state.
fn check(cluster: &str, declared: &str, expected: Expect) {
    let cluster = Cluster::of(&value(cluster));
    let declared = Cluster::of(&json!({ "objects": value(declared) })).objects.into_iter().map(|(target, object)| {
        let is_present = cluster.objects.iter().any(|(present, _)| *present == target);
        let change = if is_present { Change::Configured } else { Change::Created };
        Declared { change, object, refusal: String::new() }
    });
    let declared: Vec<Declared> = declared.collect();
    expected.assert_eq(&of_snapshot(&cluster.snapshot, &declared).to_string());
}

#[test]
fn pods_are_spread_until_the_cluster_is_full() {
    let web = "Deployment/web: {spec: {replicas: 5, template: {spec: {containers: [{name: web, resources: {requests: {cpu: '1'}}}]}}}}";
    check(
        "with: [node, nodes]",
        web,
        expect![[r#"
            deployment/web  would be created
              n1: 1 pod
              n2: 4 pods

            All 5 new pods would run. Nothing was changed.
        "#]],
    );
    check(
        "with: [node, nodes]",
        &web.replace("replicas: 5", "replicas: 9"),
        expect![[r#"
            deployment/web  would be created
              n1: 2 pods
              n2: 4 pods
              n3: 1 pod
            ! 2 pods would not run. No node fits a pod of deployment/web: n1, n2 and n3 have no cpu left: the pod requests 1.

            2 of 9 new pods would not run. Nothing was changed.
        "#]],
    );
}

#[test]
fn a_pod_of_higher_priority_evicts_others() {
    check(
        r#"
with: [node]
objects:
  Pod/batch:
    spec: {nodeName: n1, priority: 0, containers: [{name: a, resources: {requests: {cpu: "2"}}}]}
    status: {phase: Running}
"#,
        r#"
PriorityClass/urgent: {value: 1000}
Pod/now: {spec: {priorityClassName: urgent, containers: [{name: now, resources: {requests: {cpu: "1"}}}]}}
"#,
        expect![[r#"
            priorityclass/urgent  would be created
            pod/now               would be created
              n1: now
              n1: evicts shop/batch

            The new pod would run. Nothing was changed.
        "#]],
    );
}

/// With one replica, an update needs room for a second pod.
#[test]
fn a_rolling_update_without_room_for_its_surge_is_found() {
    let cluster = r#"
with: [node, deployment]
objects:
  Deployment/web: {spec: {template: {spec: {containers: [{name: web, image: "web:1", resources: {requests: {cpu: 1500m}}}]}}}}
  Pod/web-6d4b75cb6d-x7k2p: {spec: {containers: [{name: web, image: "web:1", resources: {requests: {cpu: 1500m}}}]}}
"#;
    let new = r#"
Deployment/web:
  spec: {replicas: 1, template: {spec: {containers: [{name: web, image: "web:2", resources: {requests: {cpu: 1500m}}}]}}}
"#;
    check(
        cluster,
        new,
        expect![[r#"
            deployment/web  would be changed
            ! 1 pod would not run. No node fits a pod of deployment/web: n1 has insufficient cpu: the pod requests 1.5, but only 0.5 is free.

            1 of 1 new pods would not run. Nothing was changed.
        "#]],
    );
    let recreated = new.replace("replicas: 1,", "replicas: 1, strategy: {type: Recreate},");
    check(
        cluster,
        &recreated,
        expect![[r#"
            deployment/web  would be changed
              replaces 1 pod
              n1: 1 pod

            The new pod would run. Nothing was changed.
        "#]],
    );
}

#[test]
fn each_pod_of_a_stateful_set_gets_a_volume_where_it_runs() {
    check(
        r#"
with: [node, nodes]
objects:
  StorageClass/standard:
    metadata: {annotations: {storageclass.kubernetes.io/is-default-class: "true"}}
    provisioner: forestay.dev/local-folder
    volumeBindingMode: WaitForFirstConsumer
  StorageClass/manual: {provisioner: kubernetes.io/no-provisioner}
"#,
        r#"
StatefulSet/db:
  spec:
    replicas: 2
    template: {spec: {containers: [{name: db}]}}
    volumeClaimTemplates: [{metadata: {name: data}, spec: {resources: {requests: {storage: 1Gi}}}}]
StatefulSet/old:
  spec:
    replicas: 1
    template: {spec: {containers: [{name: old}]}}
    volumeClaimTemplates: [{metadata: {name: data}, spec: {storageClassName: manual, resources: {requests: {storage: 1Gi}}}}]
"#,
        expect![[r#"
            statefulset/db   would be created
              n1: db-1
              n2: db-0
            statefulset/old  would be created
            ! old-0 would not run. The claim "data-old-0" has no volume: there is no available PersistentVolume of class "manual", and no provisioner to create one.

            1 of 3 new pods would not run. Nothing was changed.
        "#]],
    );
}

#[test]
fn a_quota_ends_the_plan_before_the_nodes_do() {
    check(
        r#"
with: [node]
objects:
  ResourceQuota/small: {spec: {hard: {pods: "3"}}, status: {used: {pods: "1"}}}
"#,
        "ReplicaSet/web: {spec: {replicas: 3, template: {spec: {containers: [{name: web}]}}}}",
        expect![[r#"
            replicaset/web  would be created
              n1: 2 pods
            ! 1 pod would not run. The quota "small" is exhausted: 3 of 3 pods are in use.

            1 of 3 new pods would not run. Nothing was changed.
        "#]],
    );
}

#[test]
fn a_daemon_set_runs_where_its_taints_let_it() {
    check(
        r#"
with: [node, nodes]
objects:
  Node/n2: {spec: {taints: [{key: dedicated, effect: NoSchedule}]}}
"#,
        r#"
DaemonSet/agent: {spec: {template: {spec: {containers: [{name: agent, resources: {requests: {cpu: 1500m}}}]}}}}
CronJob/backup:
  spec: {schedule: "0 0 * * *", jobTemplate: {spec: {parallelism: 1, template: {spec: {containers: [{name: backup}]}}}}}
"#,
        expect![[r#"
            daemonset/agent  would be created
              n1: 1 pod
            ! 1 pod would not run. No node fits a pod of daemonset/agent: it requests cpu 1.5, but n3 has only 1 in total.
            cronjob/backup   would be created
              each run: n3: 1 pod

            1 of 3 new pods would not run. Nothing was changed.
        "#]],
    );
}

//! Drains, lost nodes and deletions over whole snapshots.

use expect_test::{Expect, expect};
use serde_json::{Value, json};

use super::{Cluster, target, value};
use crate::impact::{Disruption, Impact, of_snapshot};

/// Nodes n1, n2 and n3 with 2, 4 and 1 CPUs, and ready pods: "NAME NODE CPU OWNER", labelled by the name before the dash.
pub fn cluster(pods: &[&str], more: &str) -> Cluster {
    let mut objects = json!({});
    for pod in pods {
        let words: Vec<&str> = pod.split(' ').collect();
        let containers = json!([{"name": "c", "resources": {"requests": {"cpu": words[2]}}}]);
        let mut fields = json!({
            "metadata": {"labels": {"app": words[0].split('-').next()}},
            "spec": {"nodeName": words[1], "containers": containers},
            "status": {"phase": "Running", "conditions": [{"type": "Ready", "status": "True"}]},
        });
        if let Some(owner) = words.get(3) {
            fields["owner"] = Value::from(*owner);
        }
        objects[format!("Pod/{}", words[0])] = fields;
    }
    let objects = model::patch::merge(&objects, value(more).to_string().as_bytes()).unwrap();
    Cluster::of(&json!({"with": ["node", "nodes"], "objects": objects}))
}

fn check(cluster: &Cluster, disruption: &Disruption, expected: Expect) {
    let impact = of_snapshot(&cluster.snapshot, disruption);
    assert_eq!(serde_json::from_str::<Impact>(&serde_json::to_string(&impact).unwrap()).unwrap(), impact);
    // Forecasts have their own tests.
    let impact = Impact { availability: None, ..impact };
    let text = impact.to_string();
    assert_eq!(impact.is_problem(), text.lines().any(|line| line.starts_with('!')), "{text}");
    expected.assert_eq(&text);
}

fn drain(node: &str) -> Disruption {
    Disruption::Drain(vec![node.to_owned()])
}

fn loss(nodes: &[&str]) -> Disruption {
    Disruption::Loss(nodes.iter().map(|node| (*node).to_owned()).collect())
}

fn deletion(object: &str) -> Disruption {
    Disruption::Deletion(vec![target(object)])
}

const WEB: &str = "Service/web: {spec: {selector: {app: web}}}\n";

fn budget(name: &str, healthy: u8, desired: u8) -> String {
    let status =
        format!("{{currentHealthy: {healthy}, desiredHealthy: {desired}, disruptionsAllowed: {}}}", healthy - desired);
    format!("PodDisruptionBudget/{name}: {{spec: {{selector: {{matchLabels: {{app: web}}}}}}, status: {status}}}\n")
}

#[test]
fn a_drain_moves_what_has_a_controller_and_leaves_daemons() {
    let pods = ["web-1 n1 1 ReplicaSet/web", "web-2 n1 1 ReplicaSet/web", "solo n1 0", "agent-1 n1 0 DaemonSet/agent"];
    let cache = "Pod/web-1: {spec: {volumes: [{name: cache, emptyDir: {}}]}}";
    check(
        &cluster(&pods, &format!("{WEB}{cache}")),
        &drain("n1"),
        expect![[r#"
          replicaset/web in shop: 2 pods would start on n2
          replicaset/web in shop: would lose the files in emptyDir "cache"
        ! pod/solo in shop: has no controller, so it would not be replaced
        ! service/web in shop: would have no ready pod until a replacement is ready

        2 pods would be replaced. Nothing was changed.
    "#]],
    );
    check(
        &cluster(&pods, WEB),
        &drain("n2"),
        expect![[r#"
        No pods would be replaced. Nothing was changed.
    "#]],
    );
}

#[test]
fn a_budget_lets_the_next_pod_go_once_a_replacement_runs() {
    let pods = ["web-1 n2 2 ReplicaSet/web", "web-2 n2 1 ReplicaSet/web"];
    check(
        &cluster(&pods, &format!("{WEB}{}", budget("web", 2, 1))),
        &drain("n2"),
        expect![[r#"
          replicaset/web in shop: 1 pod would start on n1
          replicaset/web in shop: 1 pod would start on n3

        2 pods would be replaced. Nothing was changed.
    "#]],
    );
    let pods = ["web-1 n2 3 ReplicaSet/web", "web-2 n2 1 ReplicaSet/web"];
    check(
        &cluster(&pods, &budget("web", 2, 1)),
        &drain("n2"),
        expect![[r#"
        ! replicaset/web in shop: 1 pod would not run. No node fits a pod of replicaset/web: it requests cpu 3, but the largest node, n1, has only 2 in total; n2 is cordoned.
        ! poddisruptionbudget/web in shop: blocks the eviction of web-2, so the drain would not finish: 1 would be healthy, but the minimum is 1

        1 of 1 replacements would not run. Nothing was changed.
    "#]],
    );
    check(
        &cluster(&pods, &(budget("one", 2, 0) + &budget("two", 2, 0))),
        &drain("n2"),
        expect![[r#"
        ! poddisruptionbudget/one in shop: blocks the eviction of web-1, web-2, so the drain would not finish: a pod covered by multiple PodDisruptionBudgets cannot be evicted
        ! poddisruptionbudget/two in shop: blocks the eviction of web-1, web-2, so the drain would not finish: a pod covered by multiple PodDisruptionBudgets cannot be evicted

        No pods would be replaced. Nothing was changed.
    "#]],
    );
}

#[test]
fn replacements_follow_the_profile_that_the_scheduler_has_published() {
    let file = "apiVersion: kubescheduler.config.k8s.io/v1
kind: KubeSchedulerConfiguration
profiles:
- pluginConfig:
  - name: NodeAffinity
    args:
      addedAffinity:
        requiredDuringSchedulingIgnoredDuringExecution:
          nodeSelectorTerms: [{matchExpressions: [{key: kubernetes.io/hostname, operator: In, values: [n3]}]}]
";
    let published = scheduler::Configuration::parse(file, "file").unwrap().0.published.unwrap();
    let node_of = |profiles: &str| {
        let mut cluster = cluster(&["web-1 n1 1 ReplicaSet/web"], "{}");
        let annotations = [(objects::annotation::SCHEDULER_PROFILES.to_owned(), profiles.to_owned())].into();
        let (namespace, name) = (scheduler::LEASE.0.to_owned(), scheduler::LEASE.1.to_owned());
        let metadata = Some(proto::k8s::meta::v1::ObjectMeta { namespace, name, annotations, ..Default::default() });
        cluster.snapshot.put(proto::k8s::coordination::v1::Lease { metadata, spec: None });
        (of_snapshot(&cluster.snapshot, &drain("n1")).replacements.remove(0).pod.node, cluster.snapshot.unreadable())
    };
    assert_eq!(node_of(&published), ("n3".to_owned(), vec![]));
    assert_eq!(node_of("too large"), ("n2".to_owned(), vec!["the scheduler's profiles".to_owned()]));
}

#[test]
fn a_lost_node_keeps_pods_of_stateful_sets_and_its_volumes() {
    let pods = [
        "web-1 n1 1 ReplicaSet/web",
        "db-0 n1 0 StatefulSet/db",
        "loyal-1 n1 0 ReplicaSet/loyal",
        "sum-1 n1 0 Job/sum",
    ];
    let more = "
Node/n1: {metadata: {labels: {node-role.kubernetes.io/control-plane: ''}}}
Job/sum: {spec: {podReplacementPolicy: Failed}}
Pod/loyal-1: {spec: {tolerations: [{operator: Exists}]}}
PersistentVolume/one:
  spec:
    claimRef: {namespace: shop, name: data}
    nodeAffinity: {required: {nodeSelectorTerms: [{matchExpressions: [{key: kubernetes.io/hostname, operator: In, values: [n1]}]}]}}
";
    check(
        &cluster(&pods, &format!("{WEB}{more}")),
        &loss(&["n1"]),
        expect![[r#"
          replicaset/web in shop: 1 pod would start on n2
        ! node/n1: is part of the control plane, which would be left with 0 of 1 nodes. Unless masters that are not nodes form a majority, the API would become unavailable and no pods would be replaced
        ! persistentvolumeclaim/data in shop: its files are accessible only from n1
        ! statefulset/db in shop: db-0 would not be replaced until n1 is deleted or has the taint node.kubernetes.io/out-of-service
        ! replicaset/loyal in shop: tolerates node.kubernetes.io/unreachable indefinitely, so it stays on n1
        ! job/sum in shop: sum-1 would not be replaced until n1 is deleted or has the taint node.kubernetes.io/out-of-service
        ! service/web in shop: would have no ready pod until a replacement is ready

        1 pod would be replaced. Nothing was changed.
    "#]],
    );
}

#[test]
fn a_lost_zone_still_counts_for_a_spread_constraint() {
    let zones = "
Node/n1: {metadata: {labels: {topology.kubernetes.io/zone: a}}}
Node/n2: {metadata: {labels: {topology.kubernetes.io/zone: b}}}
Node/n3: {metadata: {labels: {topology.kubernetes.io/zone: b}}}
Pod/web-1:
  spec:
    topologySpreadConstraints:
    - {maxSkew: 1, topologyKey: topology.kubernetes.io/zone, whenUnsatisfiable: DoNotSchedule, labelSelector: {matchLabels: {app: web}}}
";
    let cluster = cluster(&["web-1 n1 0 ReplicaSet/web", "web-2 n2 0 ReplicaSet/web"], &format!("{WEB}{zones}"));
    check(
        &cluster,
        &loss(&["n1"]),
        expect![[r#"
        ! replicaset/web in shop: 1 pod would not run. No node fits a pod of replicaset/web: placing it on n2 and n3 would spread the pods too unevenly across topology.kubernetes.io/zone (maxSkew is 1); n1 is not ready.

        1 of 1 replacements would not run. Nothing was changed.
    "#]],
    );
    check(
        &cluster,
        &loss(&["n2", "n3"]),
        expect![[r#"
          replicaset/web in shop: 1 pod would start on n1

        1 pod would be replaced. Nothing was changed.
    "#]],
    );
}

#[test]
fn nothing_is_evicted_where_most_of_a_small_zone_is_lost() {
    let fourth = "Node/n4: {status: {conditions: [{type: Ready, status: 'True'}], allocatable: {cpu: '9', pods: '9'}}}";
    check(
        &cluster(&["web-1 n1 0 ReplicaSet/web"], fourth),
        &loss(&["n1", "n2", "n3"]),
        expect![[r#"
        ! node/n1: its pods would be neither evicted nor replaced: 3 of the 4 nodes in its zone would not be ready
        ! node/n2: its pods would be neither evicted nor replaced: 3 of the 4 nodes in its zone would not be ready
        ! node/n3: its pods would be neither evicted nor replaced: 3 of the 4 nodes in its zone would not be ready

        No pods would be replaced. Nothing was changed.
    "#]],
    );
}

const SHOP: &str = "
Namespace/shop: {}
Deployment/web: {}
ReplicaSet/web: {owner: Deployment/web}
Service/web: {spec: {selector: {app: web}}}
Ingress/door: {spec: {defaultBackend: {service: {name: web}}}}
ValidatingWebhookConfiguration/guard: {webhooks: [{name: guard.example.com, clientConfig: {service: {namespace: shop, name: web}}}]}
ConfigMap/settings: {}
PersistentVolumeClaim/data: {spec: {volumeName: disk}, metadata: {annotations: {pv.kubernetes.io/bind-completed: 'yes'}}}
PersistentVolume/disk: {spec: {persistentVolumeReclaimPolicy: Delete}}
Pod/web-1: {spec: {volumes: [{name: a, configMap: {name: settings}}, {name: b, persistentVolumeClaim: {claimName: data}}]}}
";

#[test]
fn a_deletion_takes_dependents_along_unless_a_controller_stays() {
    let cluster = cluster(&["web-1 n1 1 ReplicaSet/web"], SHOP);
    check(
        &cluster,
        &deletion("Deployment/web"),
        expect![[r#"
        - deployment: web
        - pod: web-1
        - replicaset: web
        ! service/web in shop: would have no ready pod
        ! validatingwebhookconfiguration/guard: requests reviewed by "guard.example.com" would fail without service/web in shop

        3 objects would be deleted. No pods would be replaced. Nothing was changed.
    "#]],
    );
    check(
        &cluster,
        &deletion("ReplicaSet/web"),
        expect![[r#"
        - pod: web-1
        - replicaset: web
          replicaset/web in shop: 1 pod would start on n2
          replicaset/web in shop: its controller, deployment/web, may recreate it
        ! service/web in shop: would have no ready pod until a replacement is ready
        ! validatingwebhookconfiguration/guard: requests reviewed by "guard.example.com" would fail without service/web in shop

        2 objects would be deleted. 1 pod would be replaced. Nothing was changed.
    "#]],
    );
    check(
        &cluster,
        &deletion("Node/n1"),
        expect![[r#"
        - node: n1
        - pod: web-1
          replicaset/web in shop: 1 pod would start on n2
        ! service/web in shop: would have no ready pod until a replacement is ready
        ! validatingwebhookconfiguration/guard: requests reviewed by "guard.example.com" would fail without service/web in shop

        2 objects would be deleted. 1 pod would be replaced. Nothing was changed.
    "#]],
    );
    check(
        &cluster,
        &deletion("Namespace/shop"),
        expect![[r#"
        - configmap: settings
        - deployment: web
        - ingress: door
        - namespace: shop
        - persistentvolumeclaim: data
        - pod: web-1
        - replicaset: web
        - service: web
        ! persistentvolumeclaim/data in shop: its volume disk and its files would be permanently deleted
        ! validatingwebhookconfiguration/guard: requests reviewed by "guard.example.com" would fail without service/web in shop

        8 objects would be deleted. No pods would be replaced. Nothing was changed.
    "#]],
    );
}

#[test]
fn a_deletion_names_what_needs_the_object() {
    let cluster = cluster(&["web-1 n1 1 ReplicaSet/web"], SHOP);
    check(
        &cluster,
        &deletion("ConfigMap/settings"),
        expect![[r#"
        - configmap: settings
        ! replicaset/web in shop: new pods cannot start without configmap/settings

        1 object would be deleted. No pods would be replaced. Nothing was changed.
    "#]],
    );
    check(
        &cluster,
        &deletion("Service/web"),
        expect![[r#"
        - service: web
        ! ingress/door in shop: needs service/web
        ! validatingwebhookconfiguration/guard: requests reviewed by "guard.example.com" would fail without service/web in shop

        1 object would be deleted. No pods would be replaced. Nothing was changed.
    "#]],
    );
    check(
        &cluster,
        &deletion("PersistentVolumeClaim/data"),
        expect![[r#"
        - persistentvolumeclaim: data
          persistentvolumeclaim/data in shop: would remain as long as replicaset/web uses it
        ! persistentvolumeclaim/data in shop: its volume disk and its files would be permanently deleted

        1 object would be deleted. No pods would be replaced. Nothing was changed.
    "#]],
    );
}

#[test]
fn owners_in_a_circle_go_together() {
    let cluster = cluster(&[], "ConfigMap/a: {owner: ConfigMap/b}\nConfigMap/b: {owner: ConfigMap/a}");
    check(
        &cluster,
        &deletion("ConfigMap/a"),
        expect![[r#"
        - configmap: a, b

        2 objects would be deleted. No pods would be replaced. Nothing was changed.
    "#]],
    );
}

#[test]
fn a_claim_that_its_controller_creates_again_loses_its_files() {
    let claim = "PersistentVolumeClaim/data: {owner: StatefulSet/db, spec: {volumeName: disk}}
PersistentVolume/disk: {spec: {persistentVolumeReclaimPolicy: Delete}}";
    check(
        &cluster(&[], claim),
        &deletion("PersistentVolumeClaim/data"),
        expect![[r#"
        - persistentvolumeclaim: data
          persistentvolumeclaim/data in shop: its controller, statefulset/db, may recreate it
        ! persistentvolumeclaim/data in shop: its volume disk and its files would be permanently deleted

        1 object would be deleted. No pods would be replaced. Nothing was changed.
    "#]],
    );
}

#[test]
fn jobs_fail_at_their_limit_and_a_cron_job_does_not_make_one_again() {
    let jobs = "Job/once: {spec: {backoffLimit: 1}}\nJob/patient: {owner: CronJob/nightly}";
    let cluster = cluster(&["once-1 n1 0 Job/once", "once-2 n1 0 Job/once", "patient-1 n1 0 Job/patient"], jobs);
    check(
        &cluster,
        &drain("n1"),
        expect![[r#"
          job/patient in shop: 1 pod would start on n2
        ! job/once in shop: would fail: a terminated pod counts against its backoffLimit of 1

        1 pod would be replaced. Nothing was changed.
    "#]],
    );
    check(
        &cluster,
        &deletion("Job/patient"),
        expect![[r#"
        - job: patient
        - pod: patient-1

        2 objects would be deleted. No pods would be replaced. Nothing was changed.
    "#]],
    );
}

#[test]
fn a_template_that_names_its_node_does_not_move_and_one_with_devices_does() {
    let more = "ReplicaSet/fixed: {spec: {template: {spec: {nodeName: n1}}}}
Pod/gpu-1: {spec: {resourceClaims: [{name: gpu, resourceClaimTemplateName: gpu}]}}";
    let cluster = cluster(&["fixed-1 n1 0 ReplicaSet/fixed", "gpu-1 n1 0 ReplicaSet/gpu"], more);
    check(
        &cluster,
        &loss(&["n1"]),
        expect![[r#"
        ! replicaset/fixed in shop: 1 pod would not run. Its template sets nodeName to n1.
          replicaset/gpu in shop: 1 pod would start on n2

        1 of 2 replacements would not run. Nothing was changed.
    "#]],
    );
    check(
        &cluster,
        &deletion("Pod/fixed-1"),
        expect![[r#"
        - pod: fixed-1
          replicaset/fixed in shop: 1 pod would start on n1

        1 object would be deleted. 1 pod would be replaced. Nothing was changed.
    "#]],
    );
}

#[test]
fn a_replacement_that_preempts_is_a_problem() {
    let more = format!("{WEB}Pod/urgent-1: {{spec: {{priority: 1000}}}}");
    check(
        &cluster(&["urgent-1 n1 2 ReplicaSet/urgent", "web-1 n2 4 ReplicaSet/web"], &more),
        &drain("n1"),
        expect![[r#"
              replicaset/urgent in shop: 1 pod would start on n2
            ! replicaset/urgent in shop: evicts shop/web-1 from n2
            ! service/web in shop: would have no ready pod

            1 pod would be replaced. Nothing was changed.
        "#]],
    );
}

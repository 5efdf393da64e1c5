//! `stay plan` for drains, lost nodes and deletions says what then happens.

use serde_json::json;

use crate::shell::Shell;

/// Only pods of this profile are kept from the node n1, which would be their best.
const PROFILES: &str = "
apiVersion: kubescheduler.config.k8s.io/v1
kind: KubeSchedulerConfiguration
clientConnection: {kubeconfig: /not/for/others}
profiles:
- schedulerName: default-scheduler
- schedulerName: labelled
  pluginConfig:
  - name: NodeAffinity
    args:
      addedAffinity:
        requiredDuringSchedulingIgnoredDuringExecution:
          nodeSelectorTerms: [{matchExpressions: [{key: chosen, operator: Exists}]}]
";

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn plans_follow_the_schedulers_profiles_and_come_true() {
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("scheduler.yaml");
    std::fs::write(&file, PROFILES).unwrap();
    let flags = ["--hollow-nodes=2", &format!("--scheduler-config={}", file.display())];
    let Some(shell) = Shell::start(&flags).await else { return };
    let labels = json!({"app": "web"});
    let spec = json!({"schedulerName": "labelled", "terminationGracePeriodSeconds": 0, "containers": [{"name": "web", "image": "web:1"}]});
    let spec = json!({"replicas": 2, "selector": {"matchLabels": labels}, "template": {"metadata": {"labels": labels}, "spec": spec}});
    let web = json!({"apiVersion": "apps/v1", "kind": "Deployment", "metadata": {"name": "web"}, "spec": spec});
    shell.until("stay label node hollow-0 chosen= topology.kubernetes.io/zone=a", "labeled").await;
    shell
        .with(
            &web.to_string(),
            "stay apply -f - && stay rollout status deploy/web && stay expose deploy/web --port 80",
            &[],
        )
        .await;
    let lease = shell.says("stay get lease kube-scheduler -n kube-system -o yaml", &["addedAffinity"]).await;
    assert!(!lease.contains("/not/for/others"), "{lease}");

    let stuck = "deployment/web in default: 2 pods would not run";
    shell
        .says("stay plan drain hollow-0", &[stuck, "service/web in default: would have no ready pod", "[exit 1]"])
        .await;
    shell.says("stay plan lose --zone a", &[stuck, "[exit 1]"]).await;
    shell.says("stay plan lose hollow-0 -o json", &["availability", "unschedulable", "[exit 1]"]).await;
    shell.says("stay plan lose --zone b", &["no nodes found in \"b\"", "[exit 1]"]).await;
    shell.says("stay plan drain nothing", &["NotFound", "[exit 1]"]).await;
    shell.says("stay plan drain hollow-0 --as ann", &["forbidden", "[exit 1]"]).await;

    shell.until("stay label node hollow-1 chosen=", "labeled").await;
    shell.says("stay create pdb web --selector app=web --min-available 1", &[]).await;
    shell.until("stay plan drain hollow-0 && echo harmless", "harmless").await;
    shell.says("stay plan drain hollow-0 -o 'jsonpath=<{.replacements[*].node}>'", &["<hollow-1 hollow-1>"]).await;
    shell.says("stay get pods -o 'jsonpath=<{..nodeName}>'", &["<hollow-0 hollow-0>"]).await;
    shell.says("stay drain hollow-0", &["drained"]).await;
    shell.until("stay get pods -o 'jsonpath=<{..nodeName}>'", "<hollow-1 hollow-1>").await;

    let deleted =
        ["- deployment: web\n", "- pod: web-", "- replicaset: web-", "4 objects would be deleted", "[exit 1]"];
    shell.says("stay plan delete deploy/web", &deleted).await;
    shell
        .says("stay plan delete namespace/default", &["- poddisruptionbudget: web", "- service: kubernetes, web"])
        .await;
}

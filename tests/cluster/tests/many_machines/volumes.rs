//! The files of a real pod's claim survive a deletion, a restore of the cluster, a reset and the loss of their node.

use std::fs;

use proto::Kind;
use serde_json::json;
use tests::{
    cluster::binary,
    eventually,
    machines::{
        cluster::{Cluster, web},
        in_testbed,
    },
};

use super::ways::until_stay_says;

const MOVE: &str = "restore --from=/run/backup --claims=default/data-db-0 --to-node=w2";

#[test]
fn claim_keeps_its_files_through_restore_and_node_loss() {
    in_testbed(async |testbed| {
        testbed.start(&[("m1", 0), ("w1", 0), ("w2", 0)]);
        let mut cluster = Cluster::start(testbed, &["m1"], &["w1"], &[]).await;
        start_database(&cluster).await;
        in_pod(&cluster, "w1", "echo saved >/data/rows").await;
        forestay(&cluster, "m1", "backup --backup-claims --backup-free-percent=0 --to=/run/backup").unwrap();
        in_pod(&cluster, "w1", "echo newer >/data/rows").await;

        usage_is_that_of_the_claim(&cluster).await;
        restore_brings_back_a_deleted_claim(&mut cluster).await;
        lost_nodes_claim_moves(&mut cluster).await;
        returning_node_keeps_its_files(&mut cluster).await;
    });
}

#[test]
fn long_proof_volume_moves_away_and_back_and_is_adopted_when_stranded() {
    in_testbed(async |testbed| {
        testbed.start(&[("m1", 0), ("w1", 0), ("w2", 0)]);
        let mut cluster = Cluster::start(testbed, &["m1"], &["w1"], &[]).await;
        start_database(&cluster).await;
        in_pod(&cluster, "w1", "echo 1 >/data/rows").await;
        cluster.add_node("w2").await;

        until_stay_says(&cluster, "drain w1 --ignore-daemonsets --dry-run=client", &["--move-volumes"]).await;
        until_stay_says(&cluster, "drain w1 --ignore-daemonsets --move-volumes", &["moved to node w2"]).await;
        in_pod(&cluster, "w2", "echo 2 >>/data/rows").await;
        until_stay_says(&cluster, "volume list", &["Old copy of default/data-db-0"]).await;
        let back = "volume move -n default data-db-0 --to-node w1 --yes";
        until_stay_says(&cluster, back, &["pod db-0 would not run"]).await;
        until_stay_says(&cluster, "uncordon w1", &["uncordoned"]).await;
        until_stay_says(&cluster, back, &["moved to node w1"]).await;
        assert_eq!(in_pod(&cluster, "w1", "cat /data/rows").await, "1\n2\n");

        let strand = "cd /var/lib/forestay; mkdir -p node/kubelet/volumes; name=$(ls kubelet/volumes | grep -v moved); \
                      mv kubelet/volumes/$name node/kubelet/volumes";
        cluster.testbed.machine("w1").run("sh", &["-c", strand]);
        let listed = until_stay_says(&cluster, "volume list", &["Stranded"]).await;
        let directory = listed.split_whitespace().find(|word| word.ends_with(".stranded")).unwrap();
        let adopt = format!("volume adopt {directory} --node w1 --claim data-db-0 -n default");
        until_stay_says(&cluster, &adopt, &["PIDs"]).await;
        until_stay_says(&cluster, "delete pod -n default db-0", &["deleted"]).await;
        follow_doctor(&cluster, "stranded in another data directory", "stay volume adopt").await;
        assert_eq!(in_pod(&cluster, "w1", "cat /data/rows").await, "1\n2\n");
    });
}

async fn start_database(cluster: &Cluster<'_>) {
    let (web, labels) = (web().containers.remove(0), json!({"app": "db"}));
    let set = json!({"apiVersion": "apps/v1", "kind": "StatefulSet", "metadata": {"name": "db"}, "spec": {
        "selector": {"matchLabels": labels},
        "template": {"metadata": {"labels": labels}, "spec": {"terminationGracePeriodSeconds": 1,
            "containers": [{"name": "db", "image": web.image, "imagePullPolicy": "Never", "command": web.command,
                "volumeMounts": [{"name": "data", "mountPath": "/data"}]}]}},
        "volumeClaimTemplates": [{"metadata": {"name": "data"},
            "spec": {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Mi"}}}}]}});
    fs::write(cluster.testbed.machine("m1").path("/run/db.json"), set.to_string()).unwrap();
    until_stay_says(cluster, "apply -n default -f /run/db.json", &["/db created"]).await;
}

async fn usage_is_that_of_the_claim(cluster: &Cluster<'_>) {
    in_pod(cluster, "w1", "head -c 1500000 /dev/urandom >/data/large").await;
    follow_doctor(cluster, "claim default/data-db-0 uses 2Mi on node w1", "stay patch").await;
    let labels = r#"{namespace="default",persistentvolumeclaim="data-db-0"}"#;
    let (capacity, used) = (format!("capacity_bytes{labels} 4194304\n"), format!("used_bytes{labels} 15"));
    until_stay_says(cluster, "get --raw /api/v1/nodes/w1/proxy/metrics", &[&capacity, &used]).await;
}

async fn restore_brings_back_a_deleted_claim(cluster: &mut Cluster<'_>) {
    until_stay_says(cluster, "delete -n default statefulset/db pvc/data-db-0", &["deleted"]).await;
    until_stay_says(cluster, "volume list", &["Deleted at"]).await;
    cluster.testbed.machine_mut("m1").stop("forestay");
    forestay(cluster, "m1", "reset --force").unwrap();
    forestay(cluster, "m1", "restore --from=/run/backup").unwrap();
    cluster.testbed.machine_mut("m1").start(binary("forestay"), &["master"]);
    until_stay_says(cluster, "exec -n default db-0 -- cat /data/rows", &["newer"]).await;
}

async fn lost_nodes_claim_moves(cluster: &mut Cluster<'_>) {
    cluster.add_node("w2").await;
    assert!(forestay(cluster, "m1", MOVE).unwrap_err().contains("--to-node"));
    cluster.testbed.machine_mut("w1").stop("forestay");
    forestay(cluster, "w1", "reset").unwrap();
    until_stay_says(cluster, "delete node w1", &["deleted"]).await;
    until_stay_says(cluster, "doctor", &["--claims default/data-db-0 --to-node w2"]).await;

    // A run that fails after the upload is continued by the next.
    let metadata = json!({"name": "pinned"});
    let version = "admissionregistration.k8s.io/v1";
    let rule =
        json!({"apiGroups": [""], "apiVersions": ["v1"], "operations": ["UPDATE"], "resources": ["persistentvolumes"]});
    let policy = json!({"apiVersion": "v1", "kind": "List", "items": [
        {"apiVersion": version, "kind": "ValidatingAdmissionPolicy", "metadata": metadata, "spec": {
            "matchConstraints": {"resourceRules": [rule]},
            "validations": [{"expression": "object.metadata.labels == oldObject.metadata.labels"}]}},
        {"apiVersion": version, "kind": "ValidatingAdmissionPolicyBinding", "metadata": metadata, "spec": {
            "policyName": "pinned", "validationActions": ["Deny"]}}]});
    fs::write(cluster.testbed.machine("m1").path("/run/policy.json"), policy.to_string()).unwrap();
    until_stay_says(cluster, "apply -f /run/policy.json", &["created"]).await;
    until_stay_says(cluster, "label pv --all a=b --dry-run=server", &["pinned"]).await;
    assert!(forestay(cluster, "m1", MOVE).unwrap_err().contains("run the command again"));
    until_stay_says(cluster, "delete -f /run/policy.json", &["deleted"]).await;
    eventually("the move is finished", || std::future::ready(forestay(cluster, "m1", MOVE).ok())).await;

    assert_eq!(in_pod(cluster, "w2", "cat /data/rows; echo moved >/data/rows").await, "saved\n");
    assert!(forestay(cluster, "m1", MOVE).unwrap().contains("already on node w2"));
    assert_eq!(in_pod(cluster, "w2", "cat /data/rows").await, "moved\n");
}

async fn returning_node_keeps_its_files(cluster: &mut Cluster<'_>) {
    // Where a node beside a master has its files.
    cluster.add_node_flag("--data-dir=/var/lib/forestay/node");
    cluster.start_node("w1");
    cluster.until_node("w1", true).await;
    follow_doctor(cluster, "on node w1 is orphaned", "--replace").await;
    assert_eq!(in_pod(cluster, "w1", "cat /data/rows").await, "newer\n");

    let adopt = follow_doctor(cluster, "on node w2 is orphaned", "stay volume adopt").await;
    until_stay_says(cluster, "get pvc -n default data-db-0-recovered-1", &["Bound"]).await;
    let directory = adopt.split(' ').nth(3).unwrap();
    let purge = format!("volume purge {directory} --node w2 --delete-files");
    until_stay_says(cluster, &purge, &["belongs to volume"]).await;
    until_stay_says(cluster, "delete pvc -n default data-db-0-recovered-1", &["deleted"]).await;
    until_stay_says(cluster, "volume list", &["Deleted at"]).await;
    let replace = format!("volume adopt {directory} --node w2 --claim data-db-0 -n default");
    until_stay_says(cluster, &replace, &["pass --replace"]).await;
    until_stay_says(cluster, &purge, &["deleted from node w2"]).await;
    assert!(!until_stay_says(cluster, "volume list", &["Bound to default/data-db-0"]).await.contains("w2"));
}

/// Waits for a problem, and runs the first command of its remedy that contains `words`. Returns that command.
async fn follow_doctor(cluster: &Cluster<'_>, problem: &str, words: &str) -> String {
    let report = until_stay_says(cluster, "doctor", &[problem]).await;
    let remedy = report.split_once(problem).unwrap().1.lines().nth(1).unwrap();
    let command = remedy.split('`').find(|part| part.contains(words)).unwrap();
    let stay = format!("{} --kubeconfig /var/lib/forestay/admin.kubeconfig", binary("stay").display());
    cluster.testbed.machine("m1").run("sh", &["-c", &command.replacen("stay", &stay, 1)]);
    command.to_owned()
}

async fn in_pod(cluster: &Cluster<'_>, node: &str, line: &str) -> String {
    let pod = cluster.ready("db", 1).await.remove(0);
    assert_eq!(pod.spec.as_ref().unwrap().node_name, node, "node of {}", pod.meta().name);
    cluster.run_in_pod(&pod, line).await
}

fn forestay(cluster: &Cluster<'_>, machine: &str, line: &str) -> Result<String, String> {
    let words: Vec<&str> = line.split(' ').collect();
    let output = cluster.testbed.machine(machine).command(&binary("forestay"), &words).output().unwrap();
    let text = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
    if output.status.success() { Ok(text) } else { Err(text) }
}

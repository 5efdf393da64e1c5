//! Undo among running software, operators, claims in use and reused names.

use serde_json::{Value, json};

use super::{WITHOUT_SECRET_VALUES, deployment, list, map, now};
use crate::shell::Shell;

fn claim(annotations: &Value) -> Value {
    let spec = json!({"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Mi"}}});
    json!({"apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": {"name": "data", "annotations": annotations}, "spec": spec})
}

fn database() -> Value {
    let mut set = deployment("db:1", true);
    (set["kind"], set["spec"]["volumeClaimTemplates"]) = ("StatefulSet".into(), json!([claim(&json!({}))]));
    set["spec"]["template"]["spec"]["terminationGracePeriodSeconds"] = 1.into();
    set
}

/// Gives a service account all permissions in the default namespace, and returns kubectl acting as it.
async fn kubectl_as(shell: &Shell, name: &str) -> String {
    shell
        .says(
            &format!("stay create rolebinding {name} --clusterrole cluster-admin --serviceaccount default:{name}"),
            &[],
        )
        .await;
    format!("kubectl --as system:serviceaccount:default:{name}")
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn rollback_reverts_deployments_and_leaves_locks_alone() {
    let Some(shell) = Shell::start(&[]).await else { return };
    let (db, ci) = (kubectl_as(&shell, "db").await, kubectl_as(&shell, "ci").await);
    let lock = json!({"apiVersion": "v1", "kind": "Endpoints", "metadata": {"name": "lock"}});
    let settings = |mode: &str| map("settings", &json!({"mode": mode}));
    shell.with(&list(&[lock, settings("good")]), "kubectl apply -f -", &[]).await;
    let hold = |name: &str| {
        format!(
            r#"{db} annotate --overwrite ep/lock leader={name} && {db} label --overwrite cm/settings primary={name} && {db} patch cm/settings -p '{{"data":{{"owner":"{name}"}}}}'"#
        )
    };
    shell.says(&hold("first"), &[]).await;
    let before = now();
    shell.says("stay annotate --overwrite ep/lock leader=manual", &[]).await;
    shell.says(&format!("{} && {db} create cm election --from-literal=holder=second", hold("second")), &[]).await;
    shell.with(&settings("bad").to_string(), &format!("{ci} apply -f -"), &[]).await;
    assert_eq!(shell.says("stay history", &[]).await.matches("db changed endpoints/lock").count(), 1);

    shell.says(&format!("stay undo --to {before} --yes"), &["endpoints default/lock: the changes by", "Undone"]).await;
    let state =
        "stay get ep/lock cm/settings cm/election -o 'jsonpath=<{..mode} {..leader} {..primary} {..owner} {..holder}>'";
    shell.says(state, &["<good second second second second>"]).await;
    shell.says(&format!("stay undo --to {before} --yes"), &["Nothing to undo"]).await;
    shell.says(&format!("stay undo ep/lock --to {before} --yes && {state}"), &["<good first second"]).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn finalizers_and_owners_do_not_hide_changes() {
    let Some(shell) = Shell::start(&[]).await else { return };
    let (ci, uid) = (kubectl_as(&shell, "ci").await, shell.says("stay get sa default -o jsonpath={..uid}", &[]).await);
    let before = now();
    let owner =
        json!({"apiVersion": "v1", "kind": "ServiceAccount", "name": "default", "uid": uid, "controller": true});
    let bindings = [json!({"name": "held", "finalizers": ["example.com/hold"]}), json!({"name": "owned", "ownerReferences": [owner]})].map(|meta| {
        json!({"apiVersion": "rbac.authorization.k8s.io/v1", "kind": "RoleBinding", "metadata": meta, "roleRef": {"kind": "ClusterRole", "name": "admin"}})
    });
    shell.with(&list(&bindings), &format!("{ci} create -f - && stay delete rolebinding held --wait=false"), &[]).await;
    shell.says(r#"stay patch rolebinding held -p '{"subjects":[{"kind":"User","name":"guest"}]}'"#, &[]).await;
    shell.says("stay history", &["name: guest", "created rolebinding/owned"]).await;
    shell.says(&format!("stay diff --at {before}"), &["held is treated as deleted", "name: owned", "[exit 1]"]).await;
    let expected = ["owned in default will be deleted", "held was deleted, but stays in effect", "[exit 1]"];
    shell.says(&format!("stay undo --to {before} --yes"), &expected).await;
    shell.says(&format!("stay undo {} --yes", shell.last("rolebinding/held").await), &["name: guest", "Undone"]).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn history_and_kept_files_belong_to_the_uid_of_a_namespace() {
    let Some(shell) = Shell::start(&[]).await else { return };
    let grant =
        |team: &str| format!("stay create rolebinding {team} -n shop --clusterrole cluster-admin --user {team}");
    let objects = list(&[map("notes", &json!({"text": "of-the-first-team"})), database()]);
    shell.with(&objects, &format!("stay create ns shop && {} && stay apply -n shop -f -", grant("first")), &[]).await;
    shell.until("stay get pvc -n shop", "Bound").await;
    let volume = shell.says("stay get pvc -n shop -o jsonpath={..volumeName}", &[]).await;
    let (uid, before) = (shell.says("stay get ns shop -o jsonpath={..uid}", &[]).await, now());
    shell
        .says(
            "stay delete -n shop statefulset/web pod/web-0 pvc/data-web-0 --ignore-not-found && stay delete ns shop",
            &[],
        )
        .await;
    let deletion = shell.last("namespace/shop").await;

    // The second team claims to restore the first team's namespace.
    shell.says("stay create clusterrole ns --verb create --resource namespaces && stay create clusterrolebinding ns --clusterrole ns --user second", &[]).await;
    let forged = json!({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": "shop", "annotations": {"forestay.dev/restored-from": uid}}});
    shell.with(&forged.to_string(), &format!("stay create -f - --as second && {}", grant("second")), &[]).await;
    shell.says("stay create cm own -n shop", &[]).await;
    for (line, expected) in [
        ("history cm/notes", &["No changes found"][..]),
        ("history cm/notes --erase", &["0 changes"]),
        (&format!("get cm/notes --at {before}"), &["NotFound", "[exit 1]"]),
        (&format!("undo cm/notes --to {before}"), &["Nothing to undo"]),
        (&format!("undo {deletion}"), &["has no change", "[exit 1]"]),
    ] {
        shell.says(&format!("stay {line} -n shop --as second"), expected).await;
    }
    let mut takeover = claim(&json!({"forestay.dev/restore-volume": volume}));
    takeover["metadata"]["name"] = "data-web-0".into();
    shell
        .with(&takeover.to_string(), "stay create -n shop -f - --as second", &["has no deleted claim", "[exit 1]"])
        .await;
    for changes in [deletion.clone(), format!("--to {before}")] {
        shell.says(&format!("stay undo -n shop {changes} --yes"), &["earlier namespace named shop", "[exit 1]"]).await;
    }

    shell.says(&format!("stay delete ns shop && stay undo {deletion} --yes"), &["Undone"]).await;
    assert!(!shell.says("stay history cm -n shop --as first", &["of-the-first-team"]).await.contains("configmap/own"));
    shell.says("stay undo pvc/data-web-0 -n shop --yes --as first", &["gets its files back", "Undone"]).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn printed_commands_restore_a_claim_that_was_deleted_in_use() {
    let Some(shell) = Shell::start(&[]).await else { return };
    shell.with(&database().to_string(), "stay apply -f -", &[]).await;
    for (question, is_replaced, when_scaled) in
        [("why", false, "Retain"), ("undo", true, "Retain"), ("undo", false, "Delete")]
    {
        let policy = json!({"spec": {"persistentVolumeClaimRetentionPolicy": {"whenScaled": when_scaled}}});
        shell.says(&format!("stay patch statefulset/web -p '{policy}'"), &[]).await;
        shell.until("stay get pod web-0", "Running").await;
        let volume = shell.says("stay get pvc -o jsonpath={..volumeName}", &["pvc-"]).await;
        shell.says("stay delete pvc/data-web-0 --wait=false", &[]).await;
        if is_replaced {
            shell.says("stay delete pod web-0", &[]).await;
            shell.until("stay get pod web-0", "Running").await;
        }
        let said = shell.says(&format!("stay {question} pvc/data-web-0"), &[" && ", "[exit 1]"]).await;
        let command = said.lines().find(|line| line.contains(" && ")).unwrap().rsplit(": ").next().unwrap();
        assert_eq!(command.contains("--replicas=0"), when_scaled == "Retain", "{command}");
        shell.says(command, &["gets its files back"]).await;
        shell.says("stay get pvc/data-web-0 -o yaml", &[&format!("restore-volume: {volume}")]).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn secret_of_an_operator_returns_with_its_owner_and_objects_with_their_definition() {
    let Some(shell) = Shell::start(&["--secrets-encryption", "--history-secret-values"]).await else { return };
    let operator = kubectl_as(&shell, "operator").await;
    let definition = json!({"apiVersion": "apiextensions.k8s.io/v1", "kind": "CustomResourceDefinition", "metadata": {"name": "dbs.example.com"},
        "spec": {"group": "example.com", "scope": "Namespaced", "names": {"plural": "dbs", "kind": "Db"},
            "versions": [{"name": "v1", "served": true, "storage": true, "schema": {"openAPIV3Schema": {"type": "object"}}}]}});
    let db = json!({"apiVersion": "example.com/v1", "kind": "Db", "metadata": {"name": "one"}});
    shell.with(&list(&[definition, db]), "stay apply -f -", &[]).await;
    let uid = shell.says("stay get db/one -o jsonpath={..uid}", &[]).await;
    let owner = json!({"apiVersion": "example.com/v1", "kind": "Db", "name": "one", "uid": uid, "controller": true});
    let meta = json!({"name": "password", "ownerReferences": [owner], "annotations": {"copy": "generated"}});
    let secret = json!({"apiVersion": "v1", "kind": "Secret", "metadata": meta, "stringData": {"word": "generated"}});
    shell.with(&secret.to_string(), &format!("{operator} create -f -"), &[]).await;
    shell.says("stay undo db/one --yes", &["deleted with it: secrets default/password"]).await;
    shell.until("stay get secret password", "NotFound").await;
    assert!(!shell.says("stay undo db/one --yes && stay history secrets", &["Undone"]).await.contains("generated"));
    shell.says("stay get secret password -o jsonpath={.data.word} | base64 -d", &["generated"]).await;
    shell
        .says("stay delete crd dbs.example.com && stay undo crd/dbs.example.com --yes && stay get db/one", &["Undone"])
        .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn secret_is_pruned_only_after_the_release_is_ready() {
    let Some(shell) = Shell::start(WITHOUT_SECRET_VALUES).await else { return };
    let apply = "stay apply --atomic --wait --stable-for 0s -f - --prune -l '!none' --prune-allowlist core/v1/Secret";
    let release = |name: &str, ready| {
        let secret =
            json!({"apiVersion": "v1", "kind": "Secret", "metadata": {"name": name}, "stringData": {"key": name}});
        list(&[secret, deployment("web:1", ready)])
    };
    shell.with(&release("key-1", true), apply, &[]).await;
    shell.with(&release("key-2", false), &format!("{apply} --timeout 1s"), &["was undone", "[exit 1]"]).await;
    shell.says("stay get secret key-1", &[]).await;
    shell.with(&release("key-2", true), apply, &["secret/key-1 pruned", "--history-secret-values"]).await;
    assert!(!shell.says("stay delete secret key-1", &["NotFound", "[exit 1]"]).await.contains("Warning"));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn manual_endpoints_return_with_their_service() {
    let Some(shell) = Shell::start(&[]).await else { return };
    let (meta, ports) = (json!({"name": "db"}), json!([{"port": 5432}]));
    let subset = json!({"addresses": [{"ip": "192.0.2.20"}], "ports": ports});
    let service = json!({"apiVersion": "v1", "kind": "Service", "metadata": meta, "spec": {"ports": ports}});
    let endpoints = json!({"apiVersion": "v1", "kind": "Endpoints", "metadata": meta, "subsets": [subset]});
    shell.with(&list(&[service, endpoints]), "stay apply -f -", &[]).await;
    shell.until("stay get endpointslices", "192.0.2.20").await;
    for what in ["service/db".to_owned(), format!("--to {}", now())] {
        shell.says("stay delete service db", &[]).await;
        shell.until("stay get endpoints db", "NotFound").await;
        shell.says(&format!("stay undo {what} --yes"), &["Undone"]).await;
        let uid = shell.says("stay get endpoints db -o jsonpath={.metadata.uid} 2>/dev/null", &[]).await;
        shell.until("stay get endpointslices -o yaml", &uid).await;
    }
}

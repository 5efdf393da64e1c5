//! `forestay sandbox --from`.

use std::process::Command;

use api_client::Selection;
use proto::k8s::core::v1::Pod;
use serde_json::{Value, json};
use tests::{cluster::binary, eventually};

use super::{damage, machine::Machine};

/// Runs in the sandbox, and prints what it has as JSON.
const LOOK: &str = r#"stay wait --for=condition=Ready pod/web --timeout=60s >&2 &&
    stay expose pod web --port=80 >&2 && ! grep -r hunter2 "$(dirname "$KUBECONFIG")" >&2 &&
    stay get secret/db pod/web node/real service/web -o json && stay get validatingwebhookconfigurations -o name >&2"#;

#[tokio::test]
async fn a_sandbox_from_a_backup_runs_its_pods_without_its_secrets_and_webhooks() {
    let mut master = Machine::new("real");
    let client = master.start("up --secrets-encryption --service-cidr=10.77.0.0/16 --pod-cidr=10.78.0.0/16").await;
    let secret = json!({"apiVersion": "v1", "kind": "Secret", "metadata": {"name": "db"}, "stringData": {"password": "hunter2"}});
    let env = json!([{"name": "P", "valueFrom": {"secretKeyRef": {"name": "db", "key": "password"}}}]);
    let pod = json!({"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "web", "labels": {"app": "web"}},
        "spec": {"restartPolicy": "Never", "containers": [{"name": "web", "image": "web:1", "env": env}]}});
    let rule = json!({"apiGroups": [""], "apiVersions": ["v1"], "operations": ["CREATE"], "resources": ["services"]});
    let webhook = json!({"apiVersion": "admissionregistration.k8s.io/v1", "kind": "ValidatingWebhookConfiguration",
        "metadata": {"name": "guard"}, "webhooks": [{"name": "guard.example.com", "sideEffects": "None", "rules": [rule],
            "admissionReviewVersions": ["v1"], "clientConfig": {"service": {"namespace": "default", "name": "none"}}}]});
    let file = master
        .file("all.json", &json!({"apiVersion": "v1", "kind": "List", "items": [secret, pod, webhook]}).to_string());
    let real = eventually("the pod runs", || async {
        let pod = client.list::<Pod>("default", Selection::default()).await.ok()?.0.pop();
        if pod.is_none() {
            eprint!("{}", master.stay(&format!("apply -f {file}")));
        }
        pod.filter(objects::pod::is_ready)
    })
    .await;
    let backup = master.path("backup").display().to_string();
    master.run(&format!("backup --to={backup}")).unwrap();
    master.stop();

    let sandbox = || {
        let path = format!("{}:{}", binary("stay").parent().unwrap().display(), std::env::var("PATH").unwrap());
        let mut command = Command::new(binary("forestay"));
        let output =
            command.args(["sandbox", "--from", &backup, "--", "sh", "-c", LOOK]).env("PATH", path).output().unwrap();
        (output.status.success(), String::from_utf8(output.stdout).unwrap(), String::from_utf8(output.stderr).unwrap())
    };
    let (has_succeeded, found, said) = sandbox();
    assert!(
        has_succeeded && said.contains("does not call the backup's webhooks") && !said.contains("k8s.io/guard"),
        "{said}"
    );
    assert!(!found.contains("hunter2") && !found.contains("aHVudGVyMg"), "{found}");
    let found: Value = serde_json::from_str(&found).unwrap();
    let [secret, pod, node, service] = &found["items"].as_array().unwrap()[..] else { panic!("{found}") };
    assert_eq!(secret["data"], json!({"password": ""}));
    assert_eq!(pod["metadata"]["uid"], real.metadata.unwrap().uid);
    assert_eq!(pod["status"]["containerStatuses"][0]["restartCount"], 0);
    assert_eq!(node["metadata"]["labels"]["forestay.dev/hollow"], "true");
    assert!(service["spec"]["clusterIP"].as_str().unwrap().starts_with("10.77."), "{service}");

    damage(&backup, "store.snapshot");
    let (has_succeeded, _, said) = sandbox();
    assert!(!has_succeeded && said.contains("store.snapshot") && said.contains("damaged"), "{said}");
}

//! `stay why` names the causes of what the real components report. Those that need Docker are in `many_machines/why.rs`.

use std::process::Output;

use tests::{
    cluster::{Cluster, binary},
    eventually, package,
};
use tokio::process::Command;

/// What `stay why` is asked, and parts of its answer.
const CASES: &[(&str, &[&str])] = &[
    ("pod/large", &["it requests cpu 9000, but hollow-0 has only"]),
    // Who may not read nodes has only the scheduler's Event.
    ("pod/large --as ann", &["1 node has insufficient cpu", "1 node has the taint team=db"]),
    ("pod/picky", &["no node has the label disk=ssd"]),
    ("pod/intolerant", &["n1 has the taint team=db:NoSchedule", "stay taint nodes n1 team:NoSchedule-"]),
    ("pod/crashing", &["exited with code 1", "--previous"]),
    ("pod/unconfigured", &["The ConfigMap \"settings\" does not exist"]),
    ("pod/keyless", &["The Secret \"login\" does not exist"]),
    ("pod/stateful", &["needs the StorageClass \"fast\", which does not exist"]),
    ("service/lonely", &["has no pods", "role=none"]),
    ("hpa/scaled", &[": container \"c\" does not request any cpu"]),
    ("deployment/anonymous", &["their ServiceAccount \"robot\" does not exist"]),
    ("deployment/rollout", &["No node fits pod/rollout-", "has exceeded its deadline: stay rollout undo"]),
    ("deployment/web -n quota", &["the quota \"small\" allows pods=1, of which pods=1 is in use"]),
    ("deployment/web -n requests", &["the quota \"compute\" requires every container to set requests.cpu"]),
    ("deployment/web -n bounds", &["the LimitRange \"bounds\" forbids them", "memory 128Mi, but the maximum is 64Mi"]),
    ("deployment/web -n secure", &["enforces the Pod Security level baseline", "hostPID"]),
    ("deployment/web -n reviewed", &["must review them", "service/policy in reviewed does not exist"]),
    ("namespace/stuck", &["cannot be removed until it is empty", "example.com/keep"]),
];

async fn stay(cluster: &Cluster, line: &str) -> Output {
    let mut command = Command::new(binary("stay"));
    command.current_dir(package().join("tests/data")).env("KUBECONFIG", cluster.kubeconfig());
    command.args(line.split(' ')).kill_on_drop(true).output().await.unwrap()
}

/// Repeats a command until it ends with this code and prints all of these texts.
async fn until(cluster: &Cluster, line: &str, code: i32, expected: &[&str]) {
    eventually(&format!("`stay {line}` exits with {code} and prints {expected:?}"), async || {
        let output = stay(cluster, line).await;
        let text = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
        let is_so = output.status.code() == Some(code) && expected.iter().all(|part| text.contains(part));
        is_so.then_some(()).ok_or((output.status, text))
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_main_causes_are_named() {
    let cluster = Cluster::start(&["--hollow-nodes=1"]).await;
    for line in [
        "taint node n1 team=db:NoSchedule",
        "create role reader --verb=get,list --resource=pods,events",
        "create rolebinding reader --role=reader --user=ann",
        "apply -f why-rules.yaml",
        "wait node/n1 node/hollow-0 --for=condition=Ready",
        "wait deployment/rollout --for=condition=Available",
        "why deployment/rollout",
        "set resources deployment/rollout --requests=cpu=9000",
        "apply -f why-faults.yaml",
        "create namespace stuck",
        "create configmap kept -n stuck",
        r#"patch configmap kept -n stuck -p {"metadata":{"finalizers":["example.com/keep"]}}"#,
        "delete namespace stuck --wait=false",
    ] {
        until(&cluster, line, 0, &[]).await;
    }
    for (subject, expected) in CASES {
        until(&cluster, &format!("why {subject}"), 1, expected).await;
    }
    cluster.stop().await.unwrap();
}

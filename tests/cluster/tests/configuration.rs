//! The configuration file, the settings that are changed through the API, and the manifests folder.

use std::{
    fs,
    path::Path,
    process::{Command, Output},
};

use api_client::{Client, PatchKind, Selection};
use forestay_config::settings::Settings;
use proto::{
    Kind,
    k8s::{
        coordination::v1::Lease,
        core::v1::{ConfigMap, Event, Node, Secret},
        meta::v1::DeleteOptions,
    },
};
use tests::{
    cluster::{Process, admin_client, binary, fake_node_settings, role_arguments, up_arguments},
    eventually,
    masters::Master,
    satisfies,
};

/// Each object needs one that follows it.
const WIDGET: &str = "
{apiVersion: example.com/v1, kind: Widget, metadata: {name: w, namespace: shop}, spec: {size: 3}}
---
{apiVersion: v1, kind: Namespace, metadata: {name: shop}}
---
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: {name: widgets.example.com}
spec:
  group: example.com
  scope: Namespaced
  names: {kind: Widget, plural: widgets}
  versions:
  - {name: v1, served: true, storage: true, schema: {openAPIV3Schema: {type: object, x-kubernetes-preserve-unknown-fields: true}}}
";

/// All that a command has printed, with single spaces.
fn printed(command: &mut Command) -> String {
    let Output { stdout, stderr, .. } = command.output().unwrap();
    String::from_utf8([stdout, stderr].concat()).unwrap().split_whitespace().collect::<Vec<_>>().join(" ")
}

#[track_caller]
fn assert_has(text: &str, part: &str) {
    assert!(text.contains(part), "{part:?} is not in: {text}");
}

async fn until_has(part: &str, text: impl Fn() -> String) {
    eventually(&format!("the text contains {part:?}"), async || satisfies(text(), |text| text.contains(part))).await;
}

/// The cluster-wide flags with which a machine has run.
fn accepted(settings: &Settings) -> String {
    fs::read_to_string(settings.directories().cluster_flags()).unwrap_or_default()
}

/// Waits until the kubelet of n1 runs with this `node-grace-seconds`.
async fn until_grace(client: &Client, seconds: i32) {
    eventually(&format!("the node's lease lasts {seconds} s"), || async {
        let lease = client.get::<Lease>("kube-node-lease", "n1").await.ok()?;
        (lease.spec?.lease_duration_seconds == Some(seconds)).then_some(())
    })
    .await;
}

async fn join(first: &Master, folder: &Path, name: &str, flag: &str) -> Master {
    let [address, token] = first.join_flags("master");
    let master = Master::start(folder, name, &[&address, &token, flag]);
    until_has("the API answers", || master.log_text()).await;
    master
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn one_file_serves_up_and_its_commands_and_the_later_change_wins() {
    let folder = tempfile::tempdir().unwrap();
    let (settings, path) = (fake_node_settings(folder.path(), &[]), |name: &str| folder.path().join(name));
    let flags = up_arguments(&settings, &["--max-pods=7", "--network-policies=true"]).split_off(1);
    let keys: Vec<String> = flags.iter().map(|flag| flag[2..].replacen('=', ": ", 1)).collect();
    fs::write(path("c.yaml"), keys.join("\n")).unwrap();
    fs::create_dir(path("c.yaml.d")).unwrap();
    let config = format!("--config={}", path("c.yaml").display());
    let up = || Process::forestay(&["up".to_owned(), config.clone()], &path("log"));
    let run = |words: &str| {
        let mut command = Command::new(binary("forestay"));
        printed(command.args(words.split(' ')).arg(&config).env("FORESTAY_NETWORK_POLICIES", "false"))
    };
    let mut process = up();
    let client = admin_client(&settings).await;
    eventually("the node has the file's capacity", || async {
        let node = client.get_json("/api/v1/nodes/n1").await.ok()?;
        (node["status"]["capacity"]["pods"] == "7").then_some(())
    })
    .await;

    let token = run("token create");
    fs::write(path("c.yaml.d/token.yaml"), format!("token: {token}")).unwrap();
    let shown = run("config node --max-pods=8");
    for row in
        ["token.yaml:1 (hidden)", "max-pods flag 8", "$FORESTAY_NETWORK_POLICIES false", "keep-rules default true"]
    {
        assert_has(&shown, row);
    }
    assert!(!shown.contains(&token));

    assert_has(&run("settings set eviction-seconds=9 pod-cidr=10.1.0.0/16"), "nothing was changed: pod-cidr cannot");
    assert_has(&run("settings list"), "eviction-seconds by restart flags 300");
    assert_has(&run("settings set node-grace-seconds=50"), "node-grace-seconds is 50");
    until_grace(&client, 50).await;
    until_has("node-grace-seconds forestay settings 50", || run("config up")).await;
    assert_eq!(process.terminate(), Some(0));

    // As if the file had gone between the check and the restart.
    let saved = settings.data_dir.join("settings.json");
    let trial = r#""trial": {"values": {"token-auth-file": "/none/tokens"}}"#;
    fs::write(&saved, fs::read_to_string(&saved).unwrap().replace(r#""trial": null"#, trial)).unwrap();
    fs::write(path("c.yaml.d/grace.yaml"), "node-grace-seconds: 60").unwrap();
    let _process = up();
    until_grace(&client, 60).await;
    assert_has(&fs::read_to_string(path("log")).unwrap(), "rolling back to the previous ones");
    until_has("node-grace-seconds by restart API 60", || run("settings list")).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_setting_reaches_all_machines_and_never_costs_the_quorum() {
    let folder = tempfile::tempdir().unwrap();
    let (root, path) = (folder.path(), |name: &str| folder.path().join(name));
    fs::write(path("m2.yaml"), "").unwrap();
    let m1 = Master::create_cluster(root, "m1", &[&format!("--audit-log-path={}", path("audit").display())]).await;
    let m2 = join(&m1, root, "m2", &format!("--config={}", path("m2.yaml").display())).await;
    let mut m3 = join(&m1, root, "m3", "--config=/dev/null").await;
    let (of_node, [address, token]) = (fake_node_settings(&path("n1"), &[]), m1.join_flags("node"));
    let start_node = || Process::forestay(&role_arguments("node", &of_node, &[&address, &token]), &path("n1.log"));
    let (mut node, client) = (start_node(), admin_client(&m1.settings).await);
    eventually("the node has joined", || async { client.get::<Node>("", "n1").await.ok() }).await;
    assert_eq!((node.terminate(), m3.process.terminate()), (Some(0), Some(0)));

    fs::write(path("m2.yaml"), "max-pod: 1").unwrap();
    m1.run(&["settings", "set", "node-grace-seconds=50", "store-election-timeout=1s"]);
    let list = || printed(&mut m1.command(&["settings", "list"]));
    until_has("master m1 is pending: waiting for m3", list).await;
    until_has("master m2 is keeping its previous settings: a restart would fail", list).await;
    assert_has(&m1.stay(&["doctor"]).0, "master m2 is not running with the cluster's settings");
    assert_has(&fs::read_to_string(path("audit")).unwrap(), "/apis/forestay.dev/v1/settings/node-grace-seconds");
    let _node = start_node();
    until_grace(&client, 50).await;

    fs::write(path("m2.yaml"), "").unwrap();
    let m3 = Master::start_with(m3.settings.clone(), root, "m3", &[]);
    let mut restarts = Vec::new();
    for master in [&m1, &m2, &m3] {
        let (from, to) = ("the cluster's settings have changed", "running with the cluster's new settings");
        until_has(to, || master.log_text()).await;
        assert_has(&accepted(&master.settings), "--node-grace-seconds=50");
        assert_has(&accepted(&master.settings), "--store-election-timeout=1000ms");
        // Lines begin with their time.
        restarts.push(
            [from, to].map(|text| master.log_text().lines().find(|line| line.contains(text)).unwrap().to_owned()),
        );
    }
    restarts.sort();
    assert!(restarts.as_flattened().is_sorted(), "two masters restarted at once: {restarts:#?}");

    until_has("node-grace-seconds is 40", || printed(&mut m2.command(&["settings", "unset", "node-grace-seconds"])))
        .await;
    until_has("--node-grace-seconds=40", || accepted(&of_node)).await;
}

fn write_map(folder: &Path, name: &str, value: &str) {
    let text =
        format!("apiVersion: v1\nkind: ConfigMap\nmetadata: {{name: {name}, namespace: shop}}\ndata: {{v: {value}}}");
    fs::create_dir_all(folder).unwrap();
    fs::write(folder.join(format!("{name}.yaml")), text).unwrap();
}

/// Returns the resourceVersion.
async fn until_map(client: &Client, name: &str, value: &str) -> String {
    eventually(&format!("the ConfigMap {name} has {value}"), || async {
        let map = client.get::<ConfigMap>("shop", name).await.ok()?;
        (map.data.get("v")? == value).then(|| map.meta().resource_version.clone())
    })
    .await
}

async fn until_event(client: &Client, part: &str) {
    eventually(part, || async {
        let (events, _) = client.list::<Event>("kube-system", Selection::default()).await.ok()?;
        events.into_iter().find(|event| event.reason == "ManifestNotApplied" && event.message.contains(part))
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn manifests_are_kept_applied_by_masters_that_do_not_fight() {
    let folder = tempfile::tempdir().unwrap();
    let [first, second] = ["first", "second"].map(|name| folder.path().join(name));
    let flag = |folder: &Path| format!("--manifests-dir={}", folder.display());
    for name in ["edited", "deleted", "same"] {
        write_map(&first, name, "one");
    }
    fs::write(first.join("widget.yaml"), WIDGET).unwrap();
    let secret = "{apiVersion: v1, kind: Secret, metadata: {name: s}, data: {password: not-base64!}}";
    fs::write(first.join("secret.yaml"), secret).unwrap();
    let m1 = Master::create_cluster(folder.path(), "m1", &[&flag(&first)]).await;
    let client = admin_client(&m1.settings).await;
    let widget = || async { client.get_json("/apis/example.com/v1/namespaces/shop/widgets/w").await.ok() };
    eventually("the custom object exists", widget).await;
    let same = until_map(&client, "same", "one").await;

    client.patch::<ConfigMap>("shop", "edited", "", PatchKind::Merge, br#"{"data":{"v":"drift"}}"#).await.unwrap();
    client.delete::<ConfigMap>("shop", "deleted", DeleteOptions::default()).await.unwrap();
    until_map(&client, "deleted", "one").await;
    let repaired = until_map(&client, "edited", "one").await;

    write_map(&second, "edited", "old");
    write_map(&second, "same", "one");
    let _m2 = join(&m1, folder.path(), "m2", &flag(&second)).await;
    until_event(&client, "ConfigMap edited differs from the version on master m1").await;
    assert_eq!(until_map(&client, "edited", "one").await, repaired);
    write_map(&second, "edited", "two");
    let edited = until_map(&client, "edited", "two").await;
    until_event(&client, "ConfigMap edited differs from the version on master m2").await;

    fs::remove_file(first.join("widget.yaml")).unwrap();
    write_map(&first, "deleted", "[");
    until_event(&client, "deleted.yaml:4").await;
    until_event(&client, "secret.yaml:1: Secret s").await;
    assert!(!m1.stay(&["get", "events", "-A"]).0.contains("not-base64") && !m1.log_text().contains("not-base64"));
    client.get::<Secret>("kube-system", "forestay-manifests-key").await.unwrap();
    until_has("deleted.yaml:4", || m1.stay(&["doctor"]).0).await;
    assert!(widget().await.is_some() && client.get::<ConfigMap>("shop", "deleted").await.is_ok());
    assert_eq!((until_map(&client, "edited", "two").await, until_map(&client, "same", "one").await), (edited, same));
}

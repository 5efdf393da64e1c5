//! CA rotations that meet immutable objects, signals, nodes that miss them, and restores.

use api_client::PatchKind;
use tests::masters::signal;

use super::*;

const SHORT_GRACE: &str = "--node-grace-seconds=4";

async fn until_doctor_says(master: &Master, text: &str) -> String {
    eventually(text, || async { Some(master.stay(&["doctor"]).0).filter(|report| report.contains(text)) }).await
}

async fn until_logged(log: &Path, text: &str) {
    eventually(text, || async { fs::read_to_string(log).ok()?.contains(text).then_some(()) }).await;
}

/// Starts a node with a new token, and waits until it is ready with a certificate of the master's CA.
async fn join_node(master: &Master, node: &Settings) -> Process {
    let (client, [join, token]) = (admin_client(&master.settings).await, master.join_flags("node"));
    let process = start("node", node, &[&join, &token]);
    eventually("the node has joined", || async {
        let own = fs::read_to_string(node.directories().pki().join("node-w1.crt")).ok()?;
        let conditions = client.get::<Node>("", "w1").await.ok()?.status?.conditions;
        let is_ready = objects::condition::is_true(&conditions, "Ready");
        (is_ready && is_signed_by(&own, &pki(&master.settings, "ca.crt"))).then_some(())
    })
    .await;
    process
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn immutable_objects_do_not_block_a_rotation() {
    let directory = tempfile::tempdir().unwrap();
    let m1 = Master::create_cluster(directory.path(), "m1", &[]).await;
    let client = admin_client(&m1.settings).await;
    eventually("the ConfigMap is immutable", || async {
        client
            .patch::<ConfigMap>("default", "kube-root-ca.crt", "", PatchKind::Merge, br#"{"immutable":true}"#)
            .await
            .ok()
    })
    .await;
    let mut secret = Secret {
        r#type: "kubernetes.io/service-account-token".into(),
        immutable: Some(true),
        data: [("ca.crt".to_owned(), b"marker".to_vec())].into(),
        ..Secret::default()
    };
    (secret.meta_mut().namespace, secret.meta_mut().name) = ("default".into(), "token".into());
    secret.meta_mut().annotations.insert("kubernetes.io/service-account.name".into(), "default".into());
    client.create(&secret).await.unwrap();
    let output = m1.command(&["keys", "rotate-authorities", "--timeout=30s"]).output().unwrap();
    let log = String::from_utf8(output.stderr).unwrap();
    assert!(output.status.success() && log.contains("Secret default/token is immutable"), "{log}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn rotation_ends_at_sigterm_and_a_node_that_misses_it_rejoins() {
    let directory = tempfile::tempdir().unwrap();
    let m1 = Master::create_cluster(directory.path(), "m1", &[SHORT_GRACE]).await;
    let w1 = node_settings(directory.path(), "w1");
    let mut node = join_node(&m1, &w1).await;
    let old_kubeconfig = directory.path().join("old.kubeconfig");
    fs::copy(m1.settings.directories().admin_kubeconfig(), &old_kubeconfig).unwrap();
    signal("STOP", node.id());

    let log = directory.path().join("rotation.log");
    let words = [vec!["keys".to_owned()], arguments("rotate-authorities", &m1.settings, &[])].concat();
    let mut rotation = Process::forestay(&words, &log);
    until_logged(&log, "2/3").await;
    let signaled = std::time::Instant::now();
    assert_eq!(rotation.terminate(), Some(1));
    // On an overloaded machine, the command gives up pausing after 1.5 seconds.
    if signaled.elapsed().as_millis() < 1500 {
        eventually("the rotation is paused", async || {
            m1.stay(&["status"]).0.contains("CA rotation (paused)").then_some(())
        })
        .await;
    }
    assert!(m1.run(&["keys", "status"]).contains("stage 2/3"));

    let force = || m1.command(&["keys", "rotate-authorities", "--force", "--timeout=1s"]).output().unwrap();
    eventually("the rotation is forced", || async { force().status.success().then_some(()) }).await;
    signal("CONT", node.id());
    let report = until_doctor_says(&m1, "node w1 has a certificate from a CA that the masters do not trust").await;
    assert!(!report.contains("start `forestay node`"), "{report}");
    let output = Command::new(binary("stay")).arg("doctor").env("KUBECONFIG", old_kubeconfig).output().unwrap();
    let report = String::from_utf8(output.stdout).unwrap();
    assert!(report.contains("copy admin.kubeconfig") && !report.contains("forestay recover"), "{report}");
    node.kill();
    join_node(&m1, &w1).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn restore_across_a_rotation_reports_the_second_cluster_and_nodes_rejoin() {
    let directory = tempfile::tempdir().unwrap();
    let (root, backup) = (directory.path(), directory.path().join("backup"));
    let mut m1 = Master::create_cluster(root, "m1", &[SHORT_GRACE]).await;
    let (w1, [join, first_token]) = (node_settings(root, "w1"), m1.join_flags("node"));
    let mut node = start("node", &w1, &[&join, &first_token]);
    let mut others = [join_master(&m1, root, "m2").await, join_master(&m1, root, "m3").await];
    let client = admin_client(&m1.settings).await;
    eventually("w1 has joined", || async { client.get::<Node>("", "w1").await.ok() }).await;
    m1.run(&["backup", &format!("--to={}", backup.display())]);
    // Both times are recorded in whole seconds.
    let finished = jiff::Timestamp::now().as_second();
    eventually("a second has passed", || async { (jiff::Timestamp::now().as_second() > finished).then_some(()) }).await;
    m1.run(&["keys", "rotate-authorities"]);
    until_doctor_says(&m1, "the last backup is older than the CA rotation").await;

    m1.process.kill();
    m1.settings.data_dir = root.join("restored");
    m1.run(&["restore", &format!("--from={}", backup.display())]);
    m1.process = start("master", &m1.settings, &[SHORT_GRACE]);
    admin_client(&m1.settings).await;
    let report = until_doctor_says(&m1, "belongs to a second cluster").await;
    assert!(report.contains("master m2 at") && report.contains("master m3 at"), "{report}");
    let report = until_doctor_says(&others[0], "belongs to a second cluster").await;
    assert!(report.contains("master m1 at") && !report.contains("start the master;"), "{report}");
    others.iter_mut().for_each(|master| master.process.kill());
    assert!(refusal(&others[0], &["recover"]).contains("forestay reset --master-only"));
    until_doctor_says(&m1, "node w1 has a certificate from a CA that the masters do not trust").await;

    // The first token is valid again, but must not make the node trust a CA that it has dropped.
    node.kill();
    node = start("node", &w1, &[&join, &first_token]);
    until_logged(&w1.data_dir.with_extension("log"), "does not trust the CA that issued this node's certificate").await;
    assert_ne!(pki(&w1, "ca.crt"), pki(&m1.settings, "ca.crt"));
    node.kill();
    join_node(&m1, &w1).await;
}

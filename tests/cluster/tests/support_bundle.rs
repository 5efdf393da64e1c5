//! `stay support-bundle` on a cluster with secrets in every place, while it works and while it does not.

use std::{fs, future::ready, os::unix::fs::PermissionsExt as _, path::Path, process::Command};

use tests::{
    cluster::{Process, fake_node_settings, role_arguments},
    eventually,
    masters::Master,
    package,
};

/// Makes a bundle, and returns what reads the files of a pattern from it.
fn bundle(master: &Master, path: &Path) -> impl Fn(&str) -> String + use<> {
    let (said, code) = master.stay(&["support-bundle", "--to", path.to_str().unwrap()]);
    assert_eq!(code, Some(0), "{said}");
    assert_eq!(fs::metadata(path).unwrap().permissions().mode() & 0o777, 0o600);
    let path = path.to_owned();
    move |files| {
        let pattern = format!("forestay-support/{files}");
        let output = Command::new("tar").arg("-xzOf").arg(&path).args(["--wildcards", &pattern]).output().unwrap();
        String::from_utf8(output.stdout).unwrap()
    }
}

#[tokio::test]
async fn a_bundle_has_what_can_be_had_and_no_secret() {
    let folder = tempfile::tempdir().unwrap();
    let path = |name: &str| folder.path().join(name);
    // Master and kubelet say what is wrong with it.
    fs::create_dir(path("static")).unwrap();
    fs::write(path("static/pod.yaml"), "{apiVersion: v1, kind: Pod, metadata: {name: s}, spec: {priority: hush}}")
        .unwrap();
    let mut master =
        Master::create_cluster(folder.path(), "a", &[&format!("--manifests-dir={}", path("static").display())]).await;
    let ([join, token], manifests) =
        (master.join_flags("node"), format!("--pod-manifest-path={}", path("static").display()));
    let arguments = role_arguments("node", &fake_node_settings(&path("n1"), &[]), &[&join, &token, &manifests]);
    let mut node = Process::forestay(&arguments, &path("n1.log"));
    let planted = package().join("tests/data/planted-secrets.yaml");
    let (said, code) = master.stay(&["apply", "-f", planted.to_str().unwrap()]);
    assert_eq!(code, Some(0), "{said}");
    eventually("the pod runs", || ready(master.stay(&["get", "pods"]).0.contains("Running").then_some(()))).await;
    eventually("the node logs a secret", || {
        ready(fs::read_to_string(path("n1.log")).unwrap().contains("hush").then_some(()))
    })
    .await;

    eventually("doctor has the manifest", || ready(master.stay(&["doctor"]).0.contains("pod.yaml").then_some(())))
        .await;
    let read = bundle(&master, &path("whole.tar.gz"));
    for (file, text) in [
        ("doctor.txt", "pod.yaml"),
        ("status.json", "\"version\""),
        ("machines.txt", "available_bytes"),
        ("objects/nodes.jsonl", "kubeletVersion"),
        ("objects/pods.jsonl", "PASSWORD"),
        ("objects/deployments.jsonl", "web:1"),
        ("objects/events.jsonl", "Unhealthy"),
        ("objects/events.jsonl", "Scaled up"),
        ("masters/a/log.txt", "the API answers"),
        ("masters/a/metrics.txt", "etcd_server_has_leader"),
        ("nodes/n1/log.txt", "static pod"),
        ("nodes/n1/metrics.txt", "kubelet_running_pods"),
    ] {
        assert!(read(file).contains(text), "no {text} in {file}: {}{}", read(file), read("missing.txt"));
    }
    assert_eq!(read("missing.txt"), "");
    let (all, of_token) = (read("*"), token.split(['=', '.', ':']).filter(|part| part.len() >= 16));
    // The second is the first in base64.
    for secret in ["hush", "aHVzaA", "PRIVATE KEY"].into_iter().chain(of_token) {
        assert_eq!(all.lines().find(|line| line.contains(secret)), None);
    }
    let (said, code) = master.stay(&["support-bundle", "--to", path("whole.tar.gz").to_str().unwrap()]);
    assert!(code == Some(1) && said.contains("exists") && read("*") == all, "{said}");

    node.kill();
    let read = bundle(&master, &path("half.tar.gz"));
    assert!(
        read("missing.txt").contains("nodes/n1/log.txt") && read("doctor.txt").contains("n1"),
        "{}",
        read("doctor.txt")
    );
    assert!(read("masters/a/log.txt").contains("the API answers"));
    master.process.kill();
    assert!(bundle(&master, &path("none.tar.gz"))("doctor.txt").contains("is not responding"));
}

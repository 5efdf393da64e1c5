//! The objects that the specs expect of whoever installs a cluster.

use std::{path::Path, process::Command};

/// Puts each node in a zone of its own, and makes the ConfigMap that bootstrap tokens sign.
pub fn prepare_cluster(programs: &Path, kubeconfig: &Path, nodes: &[&str]) {
    let run = |words: &[&str]| {
        let output = Command::new(programs.join("kubectl")).env("KUBECONFIG", kubeconfig).args(words).output().unwrap();
        assert!(output.status.success(), "kubectl {words:?}: {}", String::from_utf8_lossy(&output.stderr));
    };
    for node in nodes {
        run(&["label", "node", node, &format!("topology.kubernetes.io/zone=zone-of-{node}")]);
    }
    let content = "--from-literal=kubeconfig={apiVersion: v1, kind: Config}";
    run(&["create", "configmap", "cluster-info", "--namespace=kube-public", content]);
}

//! The cluster that specs run on: one master and three nodes, in a network without a way out.

use std::{
    fs,
    path::{Path, PathBuf},
    process::Command,
    sync::OnceLock,
};

use process_runtime::ports_and_paths::{API, DATA_DIR};
use tests::machines::{Machine, Testbed, cluster::Cluster, in_testbed, ip};

use crate::{Flags, registry};

const MASTER: &str = "master";
/// Each is in a zone of its own: the specs on traffic distribution need three.
pub const NODES: [&str; 3] = ["node-1", "node-2", "node-3"];
/// IPv4 comes first, so that only the specs on dual stack notice. Load balancers are on the machines' network.
const ADDRESSES: [&str; 3] = [
    "--service-cidr=10.96.0.0/16,fd00:10:96::/112",
    "--pod-cidr=10.244.0.0/16,fd00:10:244::/56",
    "--load-balancer-addresses=10.88.0.200-10.88.0.250",
];

/// Starts a cluster, calls `work` in its network with the administrator's kubeconfig, and keeps the logs in `folder`.
/// The first cluster that is ready fills the registry of all, and sets `docker` to the version of its Docker.
pub fn run(flags: &Flags, folder: &Path, docker: &OnceLock<String>, work: impl FnOnce(&Path)) {
    fs::create_dir_all(folder).unwrap();
    in_testbed(async |testbed| {
        testbed.start(&[MASTER].into_iter().chain(NODES).map(|name| (name, 0)).collect::<Vec<_>>());
        for node in NODES {
            prepare_for_csi(testbed.machine(node), testbed.folder());
        }
        prefer(testbed.machine(MASTER));
        route_to_load_balancers();
        registry::start(testbed, &NODES, &flags.output.join("registry"));
        let cluster = Cluster::start(testbed, &[MASTER], &NODES, &ADDRESSES).await;
        docker.get_or_init(|| {
            registry::fill(cluster.testbed, NODES[0], &flags.images);
            let node = cluster.testbed.machine(NODES[0]);
            node.run("docker", &["version", "--format", "{{.Server.Version}}"]).trim().to_owned()
        });
        let kubeconfig = kubeconfig(cluster.testbed);
        label_zones(&flags.programs.join("kubectl"), &kubeconfig);
        publish_cluster_info(&flags.programs.join("kubectl"), &kubeconfig);
        work(&kubeconfig);
        keep_logs(cluster.testbed.folder(), folder);
    });
}

/// The administrator's, with the master's address on the lab's network.
fn kubeconfig(testbed: &Testbed) -> PathBuf {
    let master = testbed.machine(MASTER);
    let text = fs::read_to_string(master.path(DATA_DIR).join("admin.kubeconfig")).unwrap();
    let server = format!("server: https://{}:{}", master.address, API.default);
    let lines = text.lines().map(|line| match line.split_once("server: ") {
        Some((indent, _)) => format!("{indent}{server}\n"),
        None => format!("{line}\n"),
    });
    let path = testbed.folder().join("kubeconfig");
    fs::write(&path, lines.collect::<String>()).unwrap();
    path
}

/// A real master has cores of its own. Here busy nodes would starve it.
fn prefer(master: &Machine) {
    for (file, weight) in [("/sys/fs/cgroup/cpu/cpu.shares", "10240"), ("/sys/fs/cgroup/cpu.weight", "1000")] {
        if master.path(file).exists() {
            fs::write(master.path(file), weight).unwrap();
        }
    }
}

fn prepare_for_csi(node: &Machine, folder: &Path) {
    // On the disk: the hostpath driver allocates block volumes in full, ten of 1 GiB for one spec.
    let (disk, data) = (format!("{}/disks/{}", folder.display(), node.name), "/var/lib/csi-hostpath-data");
    node.run("mkdir", &["-p", &disk, data]);
    node.run("mount", &["--bind", &disk, data]);
    // In the overlay around it a file has another device number than its folder, and drivers take it for a mount.
    node.run("mkdir", &["-p", "/var/lib/kubelet"]);
    node.run("mount", &["-t", "tmpfs", "kubelet", "/var/lib/kubelet"]);
    // As systemd does. Drivers mount volumes in their containers, for the node.
    node.run("mount", &["--make-rshared", "/"]);
}

/// The specs come to load balancers from another network: one takes a client in the nodes' /16 for a masqueraded one.
fn route_to_load_balancers() {
    ip("address add 10.89.0.1/32 dev switch0");
    ip("route add 10.88.0.192/26 dev switch0 src 10.89.0.1");
}

fn label_zones(kubectl: &Path, kubeconfig: &Path) {
    for node in NODES {
        let label = format!("topology.kubernetes.io/zone=zone-of-{node}");
        let output =
            Command::new(kubectl).env("KUBECONFIG", kubeconfig).args(["label", "node", node, &label]).output().unwrap();
        assert!(output.status.success(), "labelling {node}: {}", String::from_utf8_lossy(&output.stderr));
    }
}

/// The ConfigMap that bootstrap tokens sign. In Kubernetes, too, it is made by whatever installs the cluster.
fn publish_cluster_info(kubectl: &Path, kubeconfig: &Path) {
    let output = Command::new(kubectl)
        .env("KUBECONFIG", kubeconfig)
        .args(["create", "configmap", "cluster-info", "--namespace=kube-public"])
        .arg("--from-literal=kubeconfig={apiVersion: v1, kind: Config}")
        .output()
        .unwrap();
    assert!(output.status.success(), "creating cluster-info: {}", String::from_utf8_lossy(&output.stderr));
}

/// What the machines' programs logged, beside the specs' log: the reason of a failure often stands there.
fn keep_logs(folder: &Path, output: &Path) {
    for path in fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().path()) {
        if path.extension().is_some_and(|extension| extension == "log") {
            fs::copy(&path, output.join(path.file_name().unwrap())).unwrap();
        }
    }
}

//! The cluster in namespaces: one master and three nodes, in a network without a way out.

use std::{
    fs,
    future::ready,
    path::{Path, PathBuf},
};

use process_runtime::ports_and_paths::{API, DATA_DIR};
use tests::{
    eventually,
    machines::{Machine, Testbed, cluster::Cluster, in_testbed, ip},
};

use crate::{Flags, node::FOLDER};

const MASTER: &str = "master";
/// Each is in a zone of its own: the specs on traffic distribution need three.
pub const NODES: [&str; 3] = ["node-1", "node-2", "node-3"];
/// IPv4 comes first, so that only the specs on dual stack notice. Load balancers are on the machines' network.
const ADDRESSES: [&str; 3] = [
    "--service-cidr=10.96.0.0/16,fd00:10:96::/112",
    "--pod-cidr=10.244.0.0/16,fd00:10:244::/56",
    "--load-balancer-addresses=10.88.0.200-10.88.0.250",
];

/// Starts a cluster, calls `work` in its network with the administrator's kubeconfig and the description of the runtime, and
/// keeps the logs in `folder`.
pub fn run(flags: &Flags, folder: &Path, work: impl FnOnce(&Path, &str)) {
    in_testbed(async |testbed| {
        testbed.start(&[MASTER].into_iter().chain(NODES).map(|name| (name, 0)).collect::<Vec<_>>());
        let mut description = String::new();
        for node in NODES {
            prepare_for_volumes(testbed.machine(node), testbed.folder());
            description = start_runtime(testbed.machine_mut(node), flags).await;
        }
        prefer(testbed.machine(MASTER));
        route_to_load_balancers();
        let mut cluster = Cluster::start(testbed, &[MASTER], &[], &ADDRESSES).await;
        flags.node.node_flags().iter().for_each(|flag| cluster.add_node_flag(flag));
        for node in NODES {
            cluster.start_node(node);
        }
        for node in NODES {
            cluster.until_node(node, true).await;
        }
        work(&kubeconfig(cluster.testbed), &description);
        keep_logs(cluster.testbed.folder(), folder);
    });
}

/// Starts it with its registry. Returns its description.
async fn start_runtime(machine: &mut Machine, flags: &Flags) -> String {
    for (name, text) in flags.node.files(&flags.images_folder(), false) {
        let path = machine.path(FOLDER).join(name);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, text).unwrap();
    }
    machine.run("mount", &["--bind", &format!("{FOLDER}/hosts"), "/etc/hosts"]);
    machine.start("docker-registry", &["serve", &format!("{FOLDER}/registry.json")]);
    if let Some(daemon) = flags.node.daemon() {
        machine.start_as("runtime", Path::new("env"), &daemon.each_ref().map(String::as_str));
    }
    eventually("the runtime answers", || {
        let output = machine.command(Path::new("sh"), &["-c", &flags.node.describe()]).output().unwrap();
        ready(output.status.success().then(|| String::from_utf8_lossy(&output.stdout).trim().to_owned()))
    })
    .await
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

fn prepare_for_volumes(node: &Machine, folder: &Path) {
    // On the disk: the hostpath driver allocates block volumes in full, ten of 1 GiB for one spec.
    let (disk, data) = (format!("{}/disks/{}", folder.display(), node.name), "/var/lib/csi-hostpath-data");
    node.run("mkdir", &["-p", &disk, data]);
    node.run("mount", &["--bind", &disk, data]);
    // In the overlay around it a file has another device number than its folder, and drivers take it for a mount.
    // Nor has it the id-mapped mounts that pods with user namespaces need.
    for folder in ["/var/lib/kubelet", DATA_DIR] {
        node.run("mkdir", &["-p", folder]);
        node.run("mount", &["-t", "tmpfs", "kubelet", folder]);
    }
    // As systemd does. Drivers mount volumes in their containers, for the node.
    node.run("mount", &["--make-rshared", "/"]);
}

/// The specs come to load balancers from another network: one takes a client in the nodes' /16 for a masqueraded one.
fn route_to_load_balancers() {
    ip("address add 10.89.0.1/32 dev switch0");
    ip("route add 10.88.0.192/26 dev switch0 src 10.89.0.1");
}

/// What the machines' programs logged, beside the specs' log: the reason of a failure often stands there.
fn keep_logs(folder: &Path, output: &Path) {
    for path in fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().path()) {
        if path.extension().is_some_and(|extension| extension == "log") {
            fs::copy(&path, output.join(path.file_name().unwrap())).unwrap();
        }
    }
}

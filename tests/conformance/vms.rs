//! The cluster in virtual machines, each with systemd and cgroup v2, and the nodes with firewalld.

use std::{fs, path::Path};

use anyhow::{Context, ensure};
use futures::future::try_join_all;
use nix::sched::{CloneFlags, unshare};
use tests::machines::ip;
use vm::{
    File, Machine, MachineSpec,
    cluster::{Cluster, master, new_testbed_with, worker},
};

use crate::{
    Flags,
    node::{FOLDER, NodeFlags},
    registry::Image,
};

/// The least that the conformance specs take.
pub const NODES: [&str; 2] = ["w1", "w2"];
const MASTER: &str = "m1";
/// The ports that others reach on a node, and those of NodePort Services.
const OPEN_PORTS: &str = "--add-port 10250/tcp --add-port 30000-32767/tcp --add-port 30000-32767/udp";
/// Without KVM a spec may time out before such an image is pulled.
const LARGE_IMAGE_BYTES: u64 = 80 << 20;

/// Starts a cluster, and calls `work` with the administrator's kubeconfig and the description of the runtime.
pub fn run(flags: &Flags, images: &[Image], work: impl FnOnce(&Path, &str)) -> anyhow::Result<()> {
    tokio::runtime::Builder::new_current_thread().enable_all().build()?.block_on(vm::build_image())?;
    // The specs reach the API server through a port of this loopback, and nothing else.
    unshare(CloneFlags::CLONE_NEWNET).context("leave the host's network")?;
    ip("link set lo up");
    // The machines' network is served by its threads, also during `work`.
    let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(2).enable_all().build()?;
    let (cluster, description) = runtime.block_on(start(flags, images))?;
    work(&cluster.admin.kubeconfig, &description);
    Ok(())
}

async fn start(flags: &Flags, images: &[Image]) -> anyhow::Result<(Cluster, String)> {
    let files =
        [(Path::new("/usr/bin/docker-registry").to_owned(), "docker-registry"), (flags.images_folder(), "images")];
    let files = files.into_iter().chain(flags.node.runtime_prefix.clone().map(|prefix| (prefix, "runtime")));
    let mut testbed = new_testbed_with(files.map(|(from, to)| File { from, to: to.to_owned() }).collect()).await?;
    let node = |name| MachineSpec { memory_mb: 4096, disk_mb: 16_384, ..worker(name, 0) };
    testbed.add(NODES.map(node).into_iter().chain([master(MASTER)]).collect()).await?;
    let prepared = NODES.map(async |name| prepare(testbed.machine(name)?, &flags.node, images).await);
    let description = try_join_all(prepared).await?.remove(0);

    let mut cluster = Cluster::install(testbed, vec![MASTER.to_owned()], Vec::new(), &[]).await?;
    cluster.join_nodes(&NODES, &flags.node.node_flags().join(" ")).await?;
    for name in NODES.into_iter().chain([MASTER]) {
        let log = flags.output.join(format!("{name}.log"));
        let _ = fs::remove_file(&log);
        std::os::unix::fs::symlink(cluster.testbed().machine(name)?.console_log().canonicalize()?, log)?;
    }
    Ok((cluster, description))
}

/// Replaces Debian's Docker by the runtime of the flags, with the large images. Returns its description.
async fn prepare(machine: &Machine, node: &NodeFlags, images: &[Image]) -> anyhow::Result<String> {
    let agent = machine.agent()?;
    if let Some(prefix) = &node.runtime_prefix {
        // Under its own path, by which its programs may find their libraries.
        let link = r#"mkdir -p "${0%/*}/" && ln -s /opt/runtime "$0""#;
        let linked = agent.run(&["sh", "-c", link, &prefix.to_string_lossy()], "").await?;
        ensure!(linked.code == 0, "--runtime-prefix: {}", String::from_utf8_lossy(&linked.errors));
    }
    for (name, text) in node.files(Path::new("/opt/images"), true) {
        agent.put(&format!("{FOLDER}/{name}"), text).await?;
    }
    let start = format!(
        "set -e
        systemctl mask --now docker.socket docker.service containerd.service
        rm -rf /var/lib/docker/*
        cat {FOLDER}/hosts >>/etc/hosts
        firewall-offline-cmd {OPEN_PORTS}; systemctl start firewalld
        systemd-run /opt/docker-registry serve {FOLDER}/registry.json"
    );
    machine.shell(&start).await?;
    if let Some(daemon) = node.daemon() {
        let unit = "--unit runtime -p Type=notify -p Delegate=yes -p KillMode=process -p TasksMax=infinity";
        machine.shell(&format!("systemd-run {unit} env {}", daemon.join(" "))).await?;
        for image in images.iter().filter(|image| image.bytes >= LARGE_IMAGE_BYTES) {
            machine.shell(&node.pull(&image.name)).await?;
        }
    }
    Ok(machine.shell(&node.describe()).await?.trim().to_owned())
}

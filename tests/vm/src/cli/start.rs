//! Starts the cluster that a [`Topology`] describes.

use std::path::PathBuf;

use anyhow::Context as _;
use futures::future::try_join_all;

use super::topology::{Runtime, Topology};
use crate::{
    Machine,
    cluster::{ADMIN, Cluster, IMAGE_FILE, POD_IMAGE, create_testbed},
    machine::MKFS_OPTIONS,
};

/// Returns once all nodes are ready and have their images. Console logs go to `logs`, or to the cache.
pub async fn start(topology: &Topology, logs: Option<PathBuf>) -> anyhow::Result<Cluster> {
    eprintln!("Preparing the guest image; the first start takes a few minutes");
    let mut testbed = create_testbed(Vec::new(), &topology.image_source(), logs).await?;
    if testbed.is_emulated() {
        eprintln!(
            "warning: /dev/kvm is missing, inaccessible or not working; emulated CPUs are about ten times slower"
        );
    }
    let machines = [topology.masters(), topology.nodes()];
    let [masters, nodes]: [Vec<String>; 2] =
        machines.each_ref().map(|group| group.iter().map(|(spec, _)| spec.name.clone()).collect());
    eprintln!("Starting {}", [&masters[..], &nodes].concat().join(", "));
    testbed.add_with_hardware(machines.concat()).await?;

    eprintln!("Installing Forestay");
    let prepare = async |node: &Machine| {
        mount_disks(node).await?;
        if topology.runtime() == Runtime::Containerd { configure_containerd(node).await } else { Ok(()) }
    };
    let (master_flags, node_flags) = (&topology.master_flags, topology.node_flags());
    let cluster = Cluster::install_with(testbed, masters, nodes, master_flags, &node_flags, prepare).await?;
    if !cluster.workers.is_empty() {
        let master = cluster.testbed().machine(&cluster.masters[0])?;
        let script = format!("set -- /opt/{IMAGE_FILE} {POD_IMAGE} {ADMIN}\n{}", include_str!("import-busybox.sh"));
        master.shell(&script).await.with_context(|| format!("load {POD_IMAGE}"))?;
    }
    for archive in &topology.images {
        let archive = archive.to_string_lossy();
        eprintln!("Loading {archive}");
        cluster.admin.stay(&["image", "import", &archive], "").await.with_context(|| format!("load {archive}"))?;
    }
    // An early power cut must not undo the setup.
    try_join_all(cluster.testbed().machines().map(|machine| machine.shell("sync"))).await?;
    Ok(cluster)
}

async fn mount_disks(node: &Machine) -> anyhow::Result<()> {
    let mut mounts: Vec<_> =
        node.hardware.devices().filter_map(|(device, disk)| Some((disk.mount.as_ref()?, device))).collect();
    // Parents are mounted before their subdirectories.
    mounts.sort();
    for (mount, device) in mounts {
        let script = format!(
            "mkfs.ext4 {} /dev/{device} && mkdir -p {mount} && mount /dev/{device} {mount} && \
             echo '/dev/{device} {mount} ext4 x-systemd.device-timeout=15min 0 0' >>/etc/fstab",
            MKFS_OPTIONS.join(" ")
        );
        node.shell(&script).await.with_context(|| format!("mount an extra disk at {mount}"))?;
    }
    Ok(())
}

/// The default root is on an overlay, where snapshots do not work, and the default sandbox image needs a registry.
async fn configure_containerd(node: &Machine) -> anyhow::Result<()> {
    let config = format!(
        r#"version = 2
root = "/var/lib/docker/cri"
[plugins."io.containerd.grpc.v1.cri"]
sandbox_image = "{POD_IMAGE}"
cni.bin_dir = "/usr/lib/cni"
containerd.runtimes.runc = {{ runtime_type = "io.containerd.runc.v2", options = {{ SystemdCgroup = true }} }}
"#
    );
    node.agent()?.put("/etc/containerd/config.toml", config).await?;
    node.shell("systemctl restart containerd").await.map(drop)
}

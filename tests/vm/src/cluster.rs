//! A Forestay cluster on a testbed, installed with the commands of `docs/operate/dedicated-masters.md`.

use std::{
    env,
    net::SocketAddr,
    path::{Path, PathBuf},
    process::Stdio,
    time::Duration,
};

use anyhow::{Context as _, bail, ensure};
use futures::future::{try_join, try_join_all};
use serde_json::Value;
use tokio::{io::AsyncWriteExt, process::Command};

pub use crate::deprecated::cluster::*;
use crate::{File, Machine, MachineSpec, Testbed, host, image::ImageSource, kernel::build_folder, scripts};

/// For every condition that is waited for: an emulated machine takes minutes for what a real one does in seconds.
pub const TIMEOUT: Duration = Duration::from_secs(600);

/// Folder on each machine with the files that an operator copies from the repository.
pub const INSTALL_DIR: &str = "/opt/forestay";
const API_PORT: u16 = 6443;
pub(crate) const ADMIN: &str = "/var/lib/forestay/admin.kubeconfig";
/// File name in the testbed's folder.
pub const KUBECONFIG: &str = "admin.kubeconfig";
/// The image for pods, which needs no registry: busybox, with a web page that names the pod.
pub const POD_IMAGE: &str = "vm/busybox:1";
/// File name on each machine, below `/opt`.
pub(crate) const IMAGE_FILE: &str = "busybox.tar";

#[derive(Clone, Debug)]
pub struct ClusterSpec {
    /// Number of masters: m1, m2 ...
    pub masters: usize,
    /// Number of workers: w1, w2 ...
    pub workers: usize,
    /// How many of the workers are behind a router; they are the last ones.
    pub far: usize,
    /// Flags of `forestay master --init`.
    pub flags: Vec<String>,
}

/// Access as the cluster's administrator, through any master that responds. Network faults do not affect it.
#[derive(Clone, Debug)]
pub struct Admin {
    pub kubeconfig: PathBuf,
}

#[derive(Debug)]
pub struct Cluster {
    #[deprecated(note = "use `testbed()`, `testbed_mut()` or `into_testbed()`")]
    pub rack: Testbed,
    pub admin: Admin,
    pub masters: Vec<String>,
    pub workers: Vec<String>,
}

impl Admin {
    /// Runs `stay`; returns its standard output.
    ///
    /// # Errors
    /// If it fails. The error has its output.
    pub async fn stay(&self, words: &[&str], input: &str) -> anyhow::Result<String> {
        run(Command::new(binary("stay")?).env("KUBECONFIG", &self.kubeconfig).args(words), input).await
    }

    /// Gets objects as JSON: `pods`, `node/w1` or `pods -l app=web`.
    ///
    /// # Errors
    /// If the API server does not respond, or there is no such object.
    pub async fn get(&self, what: &str) -> anyhow::Result<Value> {
        let words: Vec<&str> = ["get", "-o", "json"].into_iter().chain(what.split_whitespace()).collect();
        Ok(serde_json::from_str(&self.stay(&words, "").await?)?)
    }
}

impl Cluster {
    /// Starts the machines, installs a cluster, and waits until its nodes are ready.
    ///
    /// # Errors
    /// If a machine or the cluster does not start. The error has their output.
    pub async fn up(spec: &ClusterSpec) -> anyhow::Result<Self> {
        let named = |prefix: &str, count: usize| (1..=count).map(|n| format!("{prefix}{n}")).collect::<Vec<_>>();
        let (masters, workers) = (named("m", spec.masters), named("w", spec.workers));
        ensure!(!masters.is_empty(), "a cluster needs a master");
        ensure!(spec.far <= spec.workers, "{} of {} workers cannot be far", spec.far, spec.workers);

        let mut testbed = new_testbed().await?;
        let master_specs = masters.iter().map(|name| master(name));
        let near = workers.len() - spec.far;
        let worker_specs = workers.iter().enumerate().map(|(at, name)| worker(name, u8::from(at >= near)));
        testbed.add(master_specs.chain(worker_specs).collect()).await?;
        Self::install(testbed, masters, workers, &spec.flags).await
    }

    /// Installs a cluster on running machines, and waits until its nodes are ready. A machine may be in both lists.
    ///
    /// # Errors
    /// As [`Cluster::up`].
    pub async fn install(
        testbed: Testbed,
        masters: Vec<String>,
        workers: Vec<String>,
        flags: &[String],
    ) -> anyhow::Result<Self> {
        Self::install_with(testbed, masters, workers, flags, "", import_image).await
    }

    /// Runs `prepare_node` on each worker before it joins with `node_flags`.
    #[expect(deprecated, reason = "code outside of this file uses `testbed()`")]
    pub(crate) async fn install_with(
        mut testbed: Testbed,
        masters: Vec<String>,
        workers: Vec<String>,
        flags: &[String],
        node_flags: &str,
        prepare_node: impl AsyncFn(&Machine) -> anyhow::Result<()>,
    ) -> anyhow::Result<Self> {
        let servers = masters
            .iter()
            .map(|name| Ok((name.as_str(), SocketAddr::from((testbed.machine(name)?.address(), API_PORT)))));
        let api = testbed.forward_port(&servers.collect::<anyhow::Result<Vec<_>>>()?).await?;
        let admin = Admin { kubeconfig: testbed.folder().join(KUBECONFIG) };
        let mut cluster = Self { rack: testbed, admin, masters, workers: Vec::new() };
        // Copying the binaries is slow under emulation, so workers do it while the masters start.
        let preparing = try_join_all(workers.iter().map(async |name| {
            let machine = cluster.testbed().machine(name)?;
            if !cluster.masters.contains(name) {
                deploy(machine, "install", "").await?;
            }
            prepare_node(machine).await
        }));
        try_join(cluster.install_masters(api, flags), preparing).await?;
        cluster
            .start_nodes("forestay-start", &workers.iter().map(String::as_str).collect::<Vec<_>>(), node_flags)
            .await?;
        cluster.until_healthy().await?;
        Ok(cluster)
    }

    #[expect(deprecated, reason = "code outside of this file uses this method")]
    pub fn testbed(&self) -> &Testbed {
        &self.rack
    }

    #[expect(deprecated, reason = "code outside of this file uses this method")]
    pub fn testbed_mut(&mut self) -> &mut Testbed {
        &mut self.rack
    }

    #[expect(deprecated, reason = "code outside of this file uses this method")]
    pub fn into_testbed(self) -> Testbed {
        self.rack
    }

    /// The first master initializes the cluster, and prints the command with which others join.
    async fn install_masters(&self, api: SocketAddr, flags: &[String]) -> anyhow::Result<()> {
        let first = self.testbed().machine(&self.masters[0])?;
        // Emulated machines pause for longer than the default allows.
        let timing =
            if self.testbed().is_emulated() && self.masters.len() > 1 { "--store-election-timeout=3s" } else { "" };
        deploy(first, "install", &format!("master --init {timing} {}", flags.join(" "))).await?;
        let config = first.shell(&format!("cat {ADMIN}")).await?;
        tokio::fs::write(&self.admin.kubeconfig, with_server(&config, api)).await?;
        let join = join_arguments(first, "master").await?;
        try_join_all(
            self.masters[1..].iter().map(async |name| deploy(self.testbed().machine(name)?, "install", &join).await),
        )
        .await?;
        Ok(())
    }

    /// Copies the administrator's kubeconfig from the first master again, as after a rotation of the authorities.
    ///
    /// # Errors
    /// The master does not answer.
    pub async fn renew_kubeconfig(&self) -> anyhow::Result<()> {
        let old = tokio::fs::read_to_string(&self.admin.kubeconfig).await?;
        let api = old.lines().find_map(|line| line.split_once("https://")?.1.parse().ok());
        let config = self.testbed().machine(&self.masters[0])?.shell(&format!("cat {ADMIN}")).await?;
        Ok(tokio::fs::write(&self.admin.kubeconfig, with_server(&config, api.context("find the API's address")?))
            .await?)
    }

    /// Installs nodes with further `flags` on running machines, and waits until they are ready.
    ///
    /// # Errors
    /// As [`Cluster::up`].
    pub async fn join_nodes(&mut self, names: &[&str], flags: &str) -> anyhow::Result<()> {
        self.start_nodes("install", names, flags).await
    }

    async fn start_nodes(&mut self, script: &str, names: &[&str], flags: &str) -> anyhow::Result<()> {
        let join = format!("{} {flags}", join_arguments(self.testbed().machine(&self.masters[0])?, "node").await?);
        try_join_all(names.iter().map(async |name| deploy(self.testbed().machine(name)?, script, &join).await)).await?;
        for &name in names {
            self.until_ready(name, true).await?;
            self.workers.push(name.to_owned());
        }
        Ok(())
    }

    /// Waits until `condition` returns a value.
    ///
    /// # Errors
    /// If it does not within [`TIMEOUT`]. The error lists the cluster's nodes, pods and events.
    pub async fn until<T>(&self, what: &str, condition: impl AsyncFnMut() -> Option<T>) -> anyhow::Result<T> {
        if let Ok(value) = eventually::poll(TIMEOUT, condition).await {
            return Ok(value);
        }
        let mut state = String::new();
        for kind in ["nodes", "pods", "events"] {
            let listed = self.admin.stay(&["get", kind, "-o", "wide"], "").await;
            state.push_str(&listed.unwrap_or_else(|error| format!("{error:#}\n")));
        }
        bail!("timeout: {what}:\n{state}")
    }

    /// Waits until all masters are voting members, and the API server responds.
    ///
    /// # Errors
    /// As [`Cluster::until`].
    pub async fn until_healthy(&self) -> anyhow::Result<()> {
        let first = self.testbed().machine(&self.masters[0])?;
        self.until("all masters are voters, and the API server responds", async || {
            let members = first.shell("forestay members").await.ok()?;
            let is_complete = members.lines().count() == self.masters.len() && !members.contains("\tlearns\t");
            (is_complete && self.admin.get("nodes").await.is_ok()).then_some(())
        })
        .await
    }

    /// Waits until a node is ready, or not ready.
    ///
    /// # Errors
    /// As [`Cluster::until`].
    pub async fn until_ready(&self, node: &str, is_ready: bool) -> anyhow::Result<()> {
        self.until(&format!("{node} is ready: {is_ready}"), async || {
            let node = self.admin.get(&format!("node {node}")).await.ok()?;
            (is_true(&node, "Ready") == is_ready).then_some(())
        })
        .await
    }

    /// Waits until exactly `count` pods with a label are ready and not being deleted; returns them.
    ///
    /// # Errors
    /// As [`Cluster::until`].
    pub async fn ready_pods(&self, label: &str, count: usize) -> anyhow::Result<Vec<Value>> {
        self.until(&format!("{count} pods of {label} are ready"), async || {
            let pods = self.admin.get(&format!("pods -l {label}")).await.ok()?;
            let stays = |pod: &&Value| is_true(pod, "Ready") && pod["metadata"]["deletionTimestamp"].is_null();
            let pods: Vec<Value> = pods["items"].as_array()?.iter().filter(stays).cloned().collect();
            (pods.len() == count).then_some(pods)
        })
        .await
    }
}

pub(crate) fn is_true(object: &Value, condition: &str) -> bool {
    let conditions = object["status"]["conditions"].as_array();
    conditions.into_iter().flatten().any(|one| one["type"] == condition && one["status"] == "True")
}

/// A machine without Docker.
pub fn master(name: &str) -> MachineSpec {
    let without = ["docker.service", "docker.socket", "containerd.service"].map(str::to_owned).to_vec();
    MachineSpec { name: name.to_owned(), segment: 0, memory_mb: 768, disk_mb: 2048, without }
}

pub fn worker(name: &str, segment: u8) -> MachineSpec {
    MachineSpec { name: name.to_owned(), segment, memory_mb: 1024, disk_mb: 4096, without: Vec::new() }
}

/// A testbed without machines. Those that are added have the files of [`INSTALL_DIR`].
///
/// # Errors
/// If a program was not built.
pub async fn new_testbed() -> anyhow::Result<Testbed> {
    new_testbed_with(Vec::new()).await
}

/// Like [`new_testbed`], with further files and folders below `/opt`.
///
/// # Errors
/// Also if they take more than a gigabyte.
pub async fn new_testbed_with(further: Vec<File>) -> anyhow::Result<Testbed> {
    create_testbed(further, &ImageSource::default(), None).await
}

pub(crate) async fn create_testbed(
    further: Vec<File>,
    source: &ImageSource,
    logs: Option<PathBuf>,
) -> anyhow::Result<Testbed> {
    let packed = host::private_directory("vm-files-")?;
    let image = packed.path().join(IMAGE_FILE);
    pack_image(packed.path(), &image).await?;
    scripts::unpack(scripts::INSTALLER, packed.path())?;
    let files = [
        (binary("forestay")?, "forestay/bin/forestay"),
        (binary("stay")?, "forestay/bin/stay"),
        (packed.path().join("deploy"), "forestay/deploy"),
        (image, IMAGE_FILE),
    ];
    let mut files = files.map(|(from, to)| File { from, to: to.to_owned() }).to_vec();
    files.extend(further);
    Testbed::create(&files, source, logs).await
}

/// Imports [`POD_IMAGE`] into a machine's Docker.
///
/// # Errors
/// If Docker rejects it.
pub async fn import_image(machine: &Machine) -> anyhow::Result<()> {
    machine.shell(&format!("docker import /opt/{IMAGE_FILE} {POD_IMAGE}")).await.map(drop)
}

/// The arguments of `forestay` with which a machine joins as `role`, master or node.
async fn join_arguments(first: &Machine, role: &str) -> anyhow::Result<String> {
    // An emulated master that has just started can be too slow for the command's connection timeout.
    let command = format!("forestay token create --print-join-command --for {role}");
    let line = eventually::poll(TIMEOUT, async || first.shell(&command).await).await?;
    Ok(line.trim().trim_start_matches("forestay ").to_owned())
}

/// Runs a script in `deploy/`. If that starts a service, returns once the service is ready.
async fn deploy(machine: &Machine, script: &str, arguments: &str) -> anyhow::Result<()> {
    // Emulated machines can exceed the default timeout of a start.
    let patience = if arguments.is_empty() { "" } else { "--timeout=1h" };
    let line = format!("{INSTALL_DIR}/deploy/{script} {} {patience}", arguments.trim_end());
    let result = tokio::time::timeout(2 * TIMEOUT, machine.shell(&line)).await;
    result.with_context(|| format!("deploy/{script} timed out"))?.map(drop)
}

/// A kubeconfig with another server.
fn with_server(kubeconfig: &str, server: SocketAddr) -> String {
    let lines = kubeconfig.lines().map(|line| match line.split_once("https://") {
        Some((before, _)) => format!("{before}https://{server}\n"),
        None => format!("{line}\n"),
    });
    lines.collect()
}

/// Writes the image: busybox, and the web page `who` with the pod's name and the client's address.
async fn pack_image(folder: &Path, archive: &Path) -> anyhow::Result<()> {
    let script = r#"
        umask 022
        PATH=$PATH:/usr/sbin:/sbin
        mkdir -p "$0/root/bin" "$0/root/www/cgi-bin" "$0/root/tmp"
        cp "$(command -v busybox)" "$0/root/bin/busybox"
        for name in sh httpd wget nslookup ping cat echo ip seq sleep hostname timeout; do ln -s busybox "$0/root/bin/$name"; done
        printf '#!/bin/sh\necho\necho $(hostname) $REMOTE_ADDR\n' >"$0/root/www/cgi-bin/who"
        chmod +x "$0/root/www/cgi-bin/who"
        tar -C "$0/root" -cf "$1" .
    "#;
    run(Command::new("sh").args(["-ec", script]).arg(folder).arg(archive), "")
        .await
        .context("pack the pods' image")
        .map(drop)
}

/// The path of a binary in `FORESTAY_BIN`. The default is `bin/` for a development build, and otherwise the directory of
/// the running binary.
///
/// # Errors
/// If it was not built.
pub fn binary(name: &str) -> anyhow::Result<PathBuf> {
    let default = if build_folder().is_ok() { crate::package().join("../../bin") } else { host::own_directory()? };
    let path = env::var_os("FORESTAY_BIN").map_or(default, PathBuf::from).join(name);
    ensure!(path.exists(), "{} is missing: set FORESTAY_BIN to its directory, or run deploy/build", path.display());
    Ok(path)
}

async fn run(command: &mut Command, input: &str) -> anyhow::Result<String> {
    let mut child =
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped()).kill_on_drop(true).spawn()?;
    let mut stdin = child.stdin.take().context("no input")?;
    stdin.write_all(input.as_bytes()).await?;
    drop(stdin);
    let output = child.wait_with_output().await?;
    let stdout = String::from_utf8_lossy(&output.stdout).into_owned();
    ensure!(output.status.success(), "{:?}: {stdout}{}", command.as_std(), String::from_utf8_lossy(&output.stderr));
    Ok(stdout)
}

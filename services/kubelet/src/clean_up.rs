//! Removes everything that a stopped kubelet left on the machine.

use std::{collections::BTreeSet, fs, path::Path};

use anyhow::{Context, ensure};
use kubelet_host::cgroup;
use tracing::warn;

use crate::{
    Options,
    devices::registration,
    runtime::{Error, Runtime, builtin::Builtin, cri::Cri, docker::Docker, logs::LogFolders},
    setup::{RuntimeKind, Setup, has_running_pods, root_cgroups},
    volume::{csi, replicas},
};

/// What [`clean_up`] does if the runtime does not answer and no container seems to run, or if a CNI plugin fails.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum UnreachableRuntime {
    Fail,
    /// Leave stopped containers in the runtime.
    LeaveContainers,
}

/// The node's pods are where the last kubelet has put them, whatever the options say.
fn setup(options: &Options) -> anyhow::Result<Option<Setup>> {
    let Some(wanted) = Setup::wanted(options) else { return Ok(None) };
    Ok(Some(Setup::recorded(options)?.unwrap_or(wanted)))
}

async fn connect(options: &Options, setup: &Setup) -> Result<Box<dyn Runtime>, Error> {
    Ok(match setup.runtime {
        RuntimeKind::Docker => {
            let docker = Docker::connect(&setup.socket, &options.node_name, &options.pause_image).await?;
            Box::new(docker.with_cni(options.cni_caller(setup.pod_network, &setup.cni)))
        }
        RuntimeKind::Cri => Box::new(Cri::connect(&setup.socket, options.node_settings()).await?),
        RuntimeKind::Builtin => Box::new(options.open_builtin(setup.pod_network, &setup.cni).await?),
    })
}

/// Connects to the runtime that holds this node's containers. None if there can be none.
///
/// # Errors
/// The runtime does not answer but may still have containers: they can run on without it.
pub async fn find_runtime(
    options: &Options,
    unreachable: UnreachableRuntime,
) -> anyhow::Result<Option<Box<dyn Runtime>>> {
    let Some(setup) = setup(options)? else { return Ok(None) };
    // Opening it would make its folder.
    if setup.runtime == RuntimeKind::Builtin && !Builtin::folder(&options.root_dir).exists() {
        ensure!(
            !has_running_pods(options),
            "pods are still running, but none of them belongs to {}: specify their node's data directory with --data-dir",
            options.root_dir.display()
        );
        return Ok(None);
    }
    let error = match connect(options, &setup).await {
        Ok(runtime) => return Ok(Some(runtime)),
        Err(error) => error,
    };
    let (name, remedy) = match setup.runtime {
        RuntimeKind::Docker => ("Docker", "start Docker (`systemctl start docker`), and try again"),
        RuntimeKind::Cri => ("containerd", "start containerd (`systemctl start containerd`), and try again"),
        RuntimeKind::Builtin => ("the built-in runtime", "install its missing dependencies, and try again"),
    };
    ensure!(!has_running_pods(options), "pods are still running, and only {name} can stop them: {remedy} ({error})");
    // A master without pods needs no runtime.
    let pods = options.volumes().uids().len();
    ensure!(
        pods == 0 || unreachable == UnreachableRuntime::LeaveContainers,
        "{name} may still have containers for {pods} pods: {remedy}, or pass --force to leave the containers in {name} ({error})"
    );
    if pods > 0 {
        warn!(pods, %error, "{name} is not responding, leaving its stopped containers in place");
    }
    Ok(None)
}

/// Removes the kubelet's containers, pod network, firewall rules, mounts and files from this machine.
///
/// # Errors
/// Names what could not be removed. Nothing is removed if [`find_runtime`] fails.
pub async fn clean_up(options: &Options, unreachable: UnreachableRuntime) -> anyhow::Result<()> {
    remove_containers(options, unreachable).await?;
    let volumes = options.volumes();
    if let Some(root) = &options.plugin_root {
        csi::clean_up(root, &options.node_name, &volumes.uids()).context("cannot unmount CSI volumes")?;
    }
    for uid in volumes.uids() {
        volumes.remove(&uid).await.with_context(|| format!("cannot remove the files for pod {uid}"))?;
    }
    if let Some(root) = &options.plugin_root {
        remove_plugin_folders(root);
    }
    crate::node_shutdown::logind::remove_settings().context("cannot remove the logind settings")
}

/// Removes the folders in which plugins look for a kubelet, unless another one uses them. Those with files of plugins stay.
fn remove_plugin_folders(root: &Path) {
    let device_plugins = root.join("device-plugins");
    if registration::is_served(&device_plugins) {
        return;
    }
    registration::remove_files(&device_plugins);
    let _ = fs::remove_file(root.join("pod-resources/kubelet.sock"));
    let _ = fs::remove_dir(root.join("pod-resources"));
    for folder in
        [device_plugins, root.join("plugins"), root.join("plugins_registry"), root.join("pods"), root.to_owned()]
    {
        let _ = fs::remove_dir(folder);
    }
}

/// Removes the kubelet's containers, pod network and firewall rules. The volumes of pods remain: a kubelet that starts again
/// gives them to new containers.
///
/// # Errors
/// Names what could not be removed. Nothing is removed if [`find_runtime`] fails.
pub async fn remove_containers(options: &Options, unreachable: UnreachableRuntime) -> anyhow::Result<()> {
    let runtime = find_runtime(options, unreachable).await?;
    // A container cannot exit while its volume is frozen.
    replicas::clean_up(&options.root_dir).await.context("cannot stop the replication of volumes")?;
    if let Some(runtime) = runtime {
        let mut all = runtime.pods().await.context("cannot list containers")?;
        // The machine may have had another node name when these were started.
        for uid in options.volumes().uids() {
            all.extend(runtime.containers_of_any_node(&uid).await.context("cannot list containers")?);
        }
        let mut seen = BTreeSet::new();
        all.retain(|summary| seen.insert(summary.id.clone()));
        let (containers, sandboxes): (Vec<_>, Vec<_>) = all.iter().partition(|summary| summary.container.is_some());
        for summary in containers {
            runtime.remove_container(&summary.id).await.with_context(|| format!("cannot remove {}", summary.id))?;
        }
        for summary in sandboxes {
            match runtime.remove_sandbox(&summary.id).await {
                Err(error) if unreachable == UnreachableRuntime::LeaveContainers && runtime.calls_network_plugins() => {
                    warn!(pod = %summary.pod, %error, "cannot remove a sandbox, leaving it in the runtime");
                }
                removed => removed.with_context(|| format!("cannot remove the sandbox for {}", summary.pod))?,
            }
        }
    }
    LogFolders::new(&options.root_dir).remove_all().context("cannot remove pod logs")?;
    for cgroup in root_cgroups(options) {
        cgroup::remove(&cgroup).await;
    }
    match setup(options)? {
        Some(setup) => setup.remove_network(options).await,
        None => crate::network::clean_up(&options.network()).await.context("cannot remove the pod network"),
    }
}

#[cfg(test)]
mod tests {
    use std::{path::PathBuf, process::Command};

    use super::*;

    /// Options for a machine where Docker is stopped.
    fn options(dir: &Path) -> Options {
        Options {
            runtime: crate::RuntimeChoice::Docker { socket: dir.join("docker.sock") },
            root_dir: dir.join("kubelet"),
            cgroup_root: format!("fskubelet-left{}", dir.file_name().unwrap().display()),
            ..Options::default()
        }
    }

    #[tokio::test]
    async fn containers_are_left_in_docker_only_on_request() {
        let dir = tempfile::tempdir().unwrap();
        let options = options(dir.path());
        // A master without pods.
        assert!(find_runtime(&options, UnreachableRuntime::Fail).await.unwrap().is_none());
        let files = options.root_dir.join("pods/some-uid");
        fs::create_dir_all(&files).unwrap();
        let error = clean_up(&options, UnreachableRuntime::Fail).await.unwrap_err().to_string();
        assert!(error.contains("systemctl start docker") && error.contains("--force"), "{error}");
        assert!(files.exists(), "nothing is removed");
        assert!(find_runtime(&options, UnreachableRuntime::LeaveContainers).await.unwrap().is_none());
    }

    #[test]
    fn folders_for_plugins_go_unless_a_plugin_has_files_there() {
        let dir = tempfile::tempdir().unwrap();
        let root = dir.path().join("kubelet");
        for folder in ["device-plugins", "plugins/driver", "plugins_registry", "pods"] {
            fs::create_dir_all(root.join(folder)).unwrap();
        }
        fs::write(root.join("device-plugins/kubelet.lock"), "").unwrap();
        remove_plugin_folders(&root);
        let left: Vec<_> = fs::read_dir(&root).unwrap().map(|entry| entry.unwrap().file_name()).collect();
        assert_eq!(left, ["plugins"]);
        fs::remove_dir(root.join("plugins/driver")).unwrap();
        remove_plugin_folders(&root);
        assert!(!root.exists());
    }

    /// Kills the process, then removes its cgroup.
    struct Running(std::process::Child, PathBuf);

    impl Drop for Running {
        fn drop(&mut self) {
            let _ = (self.0.kill(), self.0.wait());
            let _ = fs::remove_dir(&self.1);
        }
    }

    /// This is what Docker's `live-restore` leads to.
    #[tokio::test]
    async fn clean_up_fails_while_pods_run_without_docker() {
        let dir = tempfile::tempdir().unwrap();
        let options = options(dir.path());
        // The first hierarchy that accepts processes: that of v2, or any of v1.
        let hierarchies = ["", "pids", "memory", "unified"].map(|name| Path::new("/sys/fs/cgroup").join(name));
        let make_cgroup = |hierarchy: &PathBuf| {
            let cgroup = hierarchy.join(&options.cgroup_root);
            (hierarchy.join("cgroup.procs").exists() && fs::create_dir(&cgroup).is_ok()).then_some(cgroup)
        };
        let Some(cgroup) = hierarchies.iter().find_map(make_cgroup) else {
            return skips::skip("cgroups", "no cgroup can be made here");
        };
        let running = Running(Command::new("sleep").arg("1000").spawn().unwrap(), cgroup.clone());
        fs::write(cgroup.join("cgroup.procs"), running.0.id().to_string()).unwrap();
        for unreachable in [UnreachableRuntime::Fail, UnreachableRuntime::LeaveContainers] {
            let error = clean_up(&options, unreachable).await.unwrap_err().to_string();
            assert!(error.contains("still running") && error.contains("systemctl start docker"), "{error}");
        }
        let builtin = Options { runtime: crate::RuntimeChoice::Builtin(Default::default()), ..options.clone() };
        let error = clean_up(&builtin, UnreachableRuntime::Fail).await.unwrap_err().to_string();
        assert!(error.contains("--data-dir"), "{error}");
        drop(running);
        assert!(find_runtime(&options, UnreachableRuntime::Fail).await.unwrap().is_none());
    }
}

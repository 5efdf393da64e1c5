//! Removes everything that a stopped kubelet left on the machine.

use std::{fs, path::Path};

use anyhow::{Context, ensure};
use tracing::warn;

use crate::{
    Options, RuntimeChoice, cgroup,
    devices::registration,
    network,
    pod::resources,
    runtime::{
        CgroupDriver, Runtime,
        docker::{Docker, LogFolders},
    },
    volume::csi,
};

/// What [`clean_up`] does if Docker does not answer and no container seems to run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum UnreachableDocker {
    Fail,
    /// Leave stopped containers in Docker.
    LeaveContainers,
}

/// Connects to the Docker that holds this node's containers. None if there can be none.
///
/// # Errors
/// Docker does not answer but may still have containers: with `live-restore` they run on without it.
pub async fn find_docker(options: &Options, unreachable: UnreachableDocker) -> anyhow::Result<Option<Docker>> {
    let RuntimeChoice::Docker { socket } = &options.runtime else { return Ok(None) };
    let error = match Docker::connect(socket, &options.node_name, &options.pause_image).await {
        Ok(docker) => return Ok(Some(docker)),
        Err(error) => error,
    };
    const REMEDY: &str = "start Docker (`systemctl start docker`), and try again";
    let is_running = cgroups(options).iter().any(|cgroup| cgroup::has_processes(cgroup));
    ensure!(!is_running, "pods are still running, and only Docker can stop them: {REMEDY} ({error})");
    // A master without pods needs no Docker.
    let pods = options.volumes().uids().len();
    ensure!(
        pods == 0 || unreachable == UnreachableDocker::LeaveContainers,
        "Docker may still have containers of {pods} pods: {REMEDY}, or leave them in Docker with --force ({error})"
    );
    if pods > 0 {
        warn!(pods, %error, "Docker does not answer, leaving stopped containers in it");
    }
    Ok(None)
}

fn cgroups(options: &Options) -> [String; 2] {
    [CgroupDriver::Cgroupfs, CgroupDriver::Systemd].map(|driver| resources::root_cgroup(driver, &options.cgroup_root))
}

/// Removes the kubelet's containers, pod network, firewall rules, mounts and files from this machine.
///
/// # Errors
/// Names what could not be removed. Nothing is removed if [`find_docker`] fails.
pub async fn clean_up(options: &Options, unreachable: UnreachableDocker) -> anyhow::Result<()> {
    remove_containers(options, unreachable).await?;
    let volumes = options.volumes();
    if let Some(root) = &options.plugin_root {
        csi::clean_up(root, &options.node_name, &volumes.uids()).context("unmount the volumes of CSI drivers")?;
    }
    for uid in volumes.uids() {
        volumes.remove(&uid).await.with_context(|| format!("remove the files of pod {uid}"))?;
    }
    if let Some(root) = &options.plugin_root {
        remove_plugin_folders(root);
    }
    Ok(())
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
/// Names what could not be removed. Nothing is removed if [`find_docker`] fails.
pub async fn remove_containers(options: &Options, unreachable: UnreachableDocker) -> anyhow::Result<()> {
    if let Some(docker) = find_docker(options, unreachable).await? {
        let mut containers = docker.pods().await.context("list containers")?;
        // The machine may have had another node name when these were started.
        for uid in options.volumes().uids() {
            containers.extend(docker.containers_of_any_node(&uid).await.context("list containers")?);
        }
        for summary in containers {
            docker.remove_container(&summary.id).await.with_context(|| format!("remove {}", summary.id))?;
        }
    }
    LogFolders::new(&options.root_dir).remove_all().context("remove the copies of pods' logs")?;
    for cgroup in cgroups(options) {
        cgroup::remove(&cgroup).await;
    }
    network::clean_up(&options.network()).await.context("remove the pod network")
}

#[cfg(test)]
mod tests {
    use std::{path::PathBuf, process::Command};

    use super::*;

    /// Options for a machine where Docker is stopped.
    fn options(dir: &Path) -> Options {
        Options {
            runtime: RuntimeChoice::Docker { socket: dir.join("docker.sock") },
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
        assert!(find_docker(&options, UnreachableDocker::Fail).await.unwrap().is_none());
        let files = options.root_dir.join("pods/some-uid");
        fs::create_dir_all(&files).unwrap();
        let error = clean_up(&options, UnreachableDocker::Fail).await.unwrap_err().to_string();
        assert!(error.contains("systemctl start docker") && error.contains("--force"), "{error}");
        assert!(files.exists(), "nothing is removed");
        assert!(find_docker(&options, UnreachableDocker::LeaveContainers).await.unwrap().is_none());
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
        for unreachable in [UnreachableDocker::Fail, UnreachableDocker::LeaveContainers] {
            let error = clean_up(&options, unreachable).await.unwrap_err().to_string();
            assert!(error.contains("still running") && error.contains("systemctl start docker"), "{error}");
        }
        drop(running);
        assert!(find_docker(&options, UnreachableDocker::Fail).await.unwrap().is_none());
    }
}

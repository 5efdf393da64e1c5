//! The runtime and the pod network that a node's pods were started with. A kubelet with others would not find these pods,
//! and start them a second time.

use std::{
    fmt,
    path::{Path, PathBuf},
};

use anyhow::{Context, ensure};
use files::Durability;
use kubelet_host::{cgroup, state_file};
use serde::{Deserialize, Serialize};

use crate::{
    Options, PodNetwork, RuntimeChoice,
    image::pull_records,
    network::{self, cni_plugin},
    pod::resources,
    runtime::{
        CgroupDriver,
        builtin::{self, Builtin},
        cni::CniFolders,
        docker,
    },
};

#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize, Serialize)]
#[serde(rename_all = "camelCase")]
pub enum RuntimeKind {
    Docker,
    Cri,
    Builtin,
}

#[derive(Clone, Debug, PartialEq, Eq, Deserialize, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Setup {
    pub runtime: RuntimeKind,
    /// For the built-in runtime: its folder.
    pub socket: PathBuf,
    pub pod_network: PodNetwork,
    /// Those of the runtime, if it calls the plugins.
    pub cni: CniFolders,
}

impl RuntimeKind {
    fn name(self) -> &'static str {
        match self {
            Self::Docker => "docker",
            Self::Cri => "cri",
            Self::Builtin => "builtin",
        }
    }
}

/// The runtime that the kubelet with this folder had last, with its socket. None for a new node.
pub fn remembered_runtime(root_dir: &Path) -> Option<(RuntimeKind, Option<PathBuf>)> {
    match state_file::read::<Setup>(&path(root_dir)) {
        Ok(Some(setup)) => Some((setup.runtime, Some(setup.socket))),
        // Versions that kept no record had only Docker. A damaged record ends the kubelet's start.
        _ => root_dir.join("pods").exists().then_some((RuntimeKind::Docker, None)),
    }
}

/// Whether Docker is installed, though it may not run. An unsupported engine at its socket, such as Podman, does not count.
pub fn has_docker(socket: &Path) -> bool {
    builtin::find_program("dockerd").is_some() || may_be_docker(socket)
}

fn may_be_docker(socket: &Path) -> bool {
    is_in_use(socket) && docker::unsupported_engine(socket).is_none()
}

/// Uninstalling Docker leaves its socket behind until the next boot.
fn is_in_use(socket: &Path) -> bool {
    socket.exists() && !preflight::facts::has_no_listener(socket)
}

impl fmt::Display for Setup {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let runtime = self.runtime.name();
        let network = if self.pod_network == PodNetwork::Builtin { "builtin" } else { "cni" };
        write!(f, "--runtime {runtime} --pod-network {network} (at {})", self.socket.display())
    }
}

fn path(folder: &Path) -> PathBuf {
    folder.join("runtime.json")
}

impl Setup {
    /// What the options ask for; None for a hollow node.
    pub fn wanted(options: &Options) -> Option<Self> {
        let (runtime, socket) = match &options.runtime {
            RuntimeChoice::Docker { socket } => (RuntimeKind::Docker, socket.clone()),
            RuntimeChoice::Cri { socket } => (RuntimeKind::Cri, socket.clone()),
            RuntimeChoice::Builtin(_) => (RuntimeKind::Builtin, Builtin::folder(&options.root_dir)),
            RuntimeChoice::Fake(_) => return None,
        };
        Some(Self { runtime, socket, pod_network: options.pod_network, cni: options.cni.clone() })
    }

    /// That of the last kubelet; None if none has recorded it.
    pub fn recorded(options: &Options) -> anyhow::Result<Option<Self>> {
        let path = path(&options.root_dir);
        state_file::read(&path).with_context(|| format!("cannot read {}", path.display()))
    }

    /// Records this as the node's setup, and removes the network of an earlier one.
    ///
    /// # Errors
    /// Pods of another setup still run.
    pub async fn adopt(&self, options: &Options) -> anyhow::Result<()> {
        // Versions that kept no record had only this.
        let unrecorded = || Self { runtime: RuntimeKind::Docker, pod_network: PodNetwork::Builtin, ..self.clone() };
        let before = Self::recorded(options)?.or_else(|| options.root_dir.join("pods").exists().then(unrecorded));
        if let Some(before) = before {
            let real = |socket: &Path| socket.canonicalize().unwrap_or_else(|_| socket.to_owned());
            let is_other_cri = self.runtime == RuntimeKind::Cri && real(&before.socket) != real(&self.socket);
            if is_other_cri || (before.runtime, before.pod_network) != (self.runtime, self.pod_network) {
                ensure!(
                    !has_running_pods(options),
                    "this node's pods are running with {before}: keep that setting, or drain the node and run \
                     `forestay reset --keep-data` before switching to {self}"
                );
                before.remove_network(options).await?;
            } else if before.cni != self.cni {
                before.remove_plugin()?;
            }
            if before.runtime != self.runtime {
                pull_records::put_aside(&options.root_dir, before.runtime.name())
                    .context("cannot save the image pull records")?;
            }
        }
        let path = path(&options.root_dir);
        state_file::write(&path, self, Durability::Intact)
            .with_context(|| format!("cannot write {}", path.display()))?;
        pull_records::take_back(&options.root_dir, self.runtime.name()).context("cannot restore the image pull records")
    }

    /// Removes what the kubelet has made for the pod network. What plugins have made for the node stays.
    pub async fn remove_network(&self, options: &Options) -> anyhow::Result<()> {
        self.remove_plugin()?;
        match self.pod_network {
            PodNetwork::Builtin => network::clean_up(&options.network()).await.context("cannot remove the pod network"),
            PodNetwork::Cni => Ok(()),
        }
    }

    /// Whether the runtime reaches the built-in network through [`cni_plugin`].
    pub fn has_own_plugin(&self) -> bool {
        (self.runtime, self.pod_network) == (RuntimeKind::Cri, PodNetwork::Builtin)
    }

    fn remove_plugin(&self) -> anyhow::Result<()> {
        if self.has_own_plugin() {
            cni_plugin::uninstall(&self.cni).context("cannot remove the CNI plugin")
        } else {
            Ok(())
        }
    }
}

/// The cgroup of all pods, as each driver names it.
pub fn root_cgroups(options: &Options) -> [String; 2] {
    [CgroupDriver::Cgroupfs, CgroupDriver::Systemd].map(|driver| resources::root_cgroup(driver, &options.cgroup_root))
}

pub fn has_running_pods(options: &Options) -> bool {
    root_cgroups(options).iter().any(|cgroup| cgroup::has_processes(cgroup))
}

#[cfg(test)]
mod tests {
    use std::{
        io::{BufRead as _, BufReader, Write as _},
        os::unix::net::UnixListener,
    };

    use super::{is_in_use, may_be_docker};

    #[test]
    fn podman_at_the_socket_does_not_indicate_docker() {
        for (name, expected) in [("Engine", true), ("Podman Engine", false)] {
            let directory = tempfile::tempdir().unwrap();
            let socket = directory.path().join("docker.sock");
            let listener = UnixListener::bind(&socket).unwrap();
            let body = format!(r#"{{"ApiVersion":"1.41","Components":[{{"Name":"{name}","Version":"4"}}]}}"#);
            let reply = format!("HTTP/1.1 200 OK\r\nConnection: close\r\nContent-Length: {}\r\n\r\n{body}", body.len());
            std::thread::spawn(move || {
                for mut client in listener.incoming().map_while(Result::ok) {
                    if BufReader::new(&client).lines().map_while(Result::ok).any(|line| line.is_empty()) {
                        client.write_all(reply.as_bytes()).unwrap();
                    }
                }
            });
            assert_eq!(may_be_docker(&socket), expected, "{name}");
        }
    }

    #[test]
    fn a_socket_without_a_listener_does_not_indicate_docker() {
        let directory = tempfile::tempdir().unwrap();
        let socket = directory.path().join("docker.sock");
        assert!(!is_in_use(&socket));
        let listener = UnixListener::bind(&socket).unwrap();
        assert!(is_in_use(&socket));
        drop(listener);
        assert!(socket.exists() && !is_in_use(&socket));
    }
}

//! The choice of a runtime, and the flags for containerd, for the built-in runtime and for CNI plugins.

use std::path::PathBuf;

use anyhow::{Result, ensure};
use clap::{Args, ValueEnum};
use forestay_machine::path_flag::absolute;
use kubelet::{
    PodNetwork,
    runtime::{builtin, cni::CniFolders},
};

pub const DOCKER_SOCKET: &str = "/var/run/docker.sock";
pub(crate) const CONTAINERD_SOCKET: &str = "/run/containerd/containerd.sock";
/// Where the authorities of registries are looked for.
const CERTIFICATE_FOLDERS: [&str; 2] = ["/etc/forestay/certs.d", "/etc/docker/certs.d"];

#[derive(Clone, Debug, Args)]
pub struct RuntimeFlags {
    /// Container runtime socket, for --runtime cri [default: unix:///run/containerd/containerd.sock]
    #[arg(long, value_name = "URL", value_parser = socket)]
    pub container_runtime_endpoint: Option<PathBuf>,

    /// OCI runtime for --runtime builtin, or for the RuntimeClasses with this handler. May be repeated [default: crun,
    /// falling back to runc]
    #[arg(long, value_name = "[HANDLER=]PATH", value_parser = oci_runtime)]
    pub oci_runtime: Vec<(String, PathBuf)>,

    /// Mirror to try first for a registry's images, for --runtime builtin. May be repeated
    #[arg(long, value_name = "REGISTRY=URL")]
    pub registry_mirror: Vec<builtin::Mirror>,

    /// Directory containing CAs, client certificates and mirror logins in HOST[:PORT]/, for --runtime builtin [default:
    /// /etc/forestay/certs.d and /etc/docker/certs.d]
    #[arg(long, value_name = "PATH", value_parser = absolute())]
    pub registry_certs_dir: Option<PathBuf>,

    /// Provider of the pod network. Must be the same on all nodes
    #[arg(long, value_enum, value_name = "NETWORK", default_value_t = PodNetworkChoice::Builtin)]
    pub pod_network: PodNetworkChoice,

    /// Directories containing CNI plugins, for --pod-network cni without containerd [default:
    /// /opt/cni/bin,/usr/lib/cni]
    #[arg(long, value_name = "PATHS", value_delimiter = ',', value_parser = absolute())]
    pub cni_bin_dir: Vec<PathBuf>,

    /// Directory containing the CNI configuration [default: /etc/cni/net.d]
    #[arg(long, value_name = "PATH", value_parser = absolute())]
    pub cni_conf_dir: Option<PathBuf>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum PodNetworkChoice {
    /// Forestay's built-in network
    Builtin,
    /// The CNI plugins that are installed on the node
    Cni,
}

fn socket(text: &str) -> Result<PathBuf, String> {
    let path = PathBuf::from(text.strip_prefix("unix://").unwrap_or(text));
    if path.is_absolute() {
        Ok(path)
    } else {
        Err(format!("expected a Unix socket, such as unix://{CONTAINERD_SOCKET}"))
    }
}

fn oci_runtime(text: &str) -> Result<(String, PathBuf), String> {
    let (handler, path) = text.split_once('=').filter(|_| !text.starts_with('/')).unwrap_or(("", text));
    match path.starts_with('/') {
        true => Ok((handler.to_owned(), path.into())),
        false => Err("expected the absolute path of a binary, such as /usr/bin/runc or other=/usr/bin/runc".into()),
    }
}

/// The other flags that these depend on: each list has the names of those that are given.
pub struct Beside<'a> {
    pub is_cri: bool,
    pub is_builtin: bool,
    pub only_for_docker: &'a [&'a str],
    pub only_for_builtin_network: &'a [&'a str],
}

impl RuntimeFlags {
    /// # Errors
    /// A flag would have no effect.
    pub fn check(&self, beside: &Beside) -> Result<()> {
        let is_cni = self.pod_network == PodNetworkChoice::Cni;
        ensure!(
            beside.is_cri || self.container_runtime_endpoint.is_none(),
            "--container-runtime-endpoint needs --runtime cri"
        );
        ensure!(
            (self.cni_bin_dir.is_empty() && self.cni_conf_dir.is_none()) || (is_cni && !beside.is_cri),
            "--cni-bin-dir and --cni-conf-dir apply only to --pod-network cni on Docker: for containerd, set bin_dir and conf_dir in the containerd configuration"
        );
        let (for_docker, for_builtin) = (beside.only_for_docker.join(", "), beside.only_for_builtin_network.join(", "));
        let runtime = if beside.is_cri { "cri" } else { "builtin" };
        ensure!(
            !(beside.is_cri || beside.is_builtin) || for_docker.is_empty(),
            "{for_docker}: supported only for Docker, not for --runtime {runtime}"
        );
        ensure!(
            beside.is_builtin
                || (self.oci_runtime.is_empty()
                    && self.registry_mirror.is_empty()
                    && self.registry_certs_dir.is_none()),
            "--oci-runtime, --registry-mirror and --registry-certs-dir need --runtime builtin: Docker and containerd have \
             their own configuration"
        );
        ensure!(
            !is_cni || for_builtin.is_empty(),
            "{for_builtin}: supported only for the built-in network; with --pod-network cni, configure the network \
             add-on instead"
        );
        Ok(())
    }

    pub(crate) fn builtin(&self) -> builtin::Settings {
        let certificate_folders = self
            .registry_certs_dir
            .clone()
            .map_or_else(|| CERTIFICATE_FOLDERS.map(PathBuf::from).into(), |it| vec![it]);
        let mirrors = self.registry_mirror.clone();
        let handlers = self.oci_runtime.iter().cloned().collect();
        builtin::Settings { handlers, sources: builtin::Sources { mirrors, certificate_folders }, docker_socket: None }
    }

    pub fn pod_network(&self) -> PodNetwork {
        match self.pod_network {
            PodNetworkChoice::Builtin => PodNetwork::Builtin,
            PodNetworkChoice::Cni => PodNetwork::Cni,
        }
    }

    pub fn cni_folders(&self) -> CniFolders {
        let default = CniFolders::default();
        CniFolders {
            bin_dirs: if self.cni_bin_dir.is_empty() { default.bin_dirs } else { self.cni_bin_dir.clone() },
            conf_dir: self.cni_conf_dir.clone().unwrap_or(default.conf_dir),
        }
    }

    /// The same flags for another process on this machine.
    pub fn to_flags(&self) -> Vec<String> {
        let paths = self.container_runtime_endpoint.iter().map(|path| ("--container-runtime-endpoint", path));
        let paths = paths.chain(self.cni_bin_dir.iter().map(|path| ("--cni-bin-dir", path)));
        let paths = paths.chain(self.cni_conf_dir.iter().map(|path| ("--cni-conf-dir", path)));
        let paths = paths.chain(self.registry_certs_dir.iter().map(|path| ("--registry-certs-dir", path)));
        let network = (self.pod_network == PodNetworkChoice::Cni).then(|| "--pod-network=cni".to_owned());
        let runtimes = self.oci_runtime.iter().map(|(name, path)| format!("--oci-runtime={name}={}", path.display()));
        let mirrors = self.registry_mirror.iter().map(|mirror| format!("--registry-mirror={mirror}"));
        paths
            .map(|(flag, path)| format!("{flag}={}", path.display()))
            .chain(network)
            .chain(runtimes)
            .chain(mirrors)
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use kubelet::RuntimeKind;

    use super::*;
    use crate::settings::{decide_runtime, tests::settings};

    #[test]
    fn a_node_keeps_its_runtime_and_a_new_one_takes_docker_if_it_is_installed() {
        let had = |kind| Some((kind, Some(PathBuf::from("/last"))));
        for (given, remembered, has_docker, expected) in [
            (&[][..], None, true, "Docker"),
            (&[], None, false, "Builtin"),
            (&["--docker-socket=/late.sock"], None, false, "Docker"),
            (&["--container-log-driver=json-file"], None, false, "Docker"),
            (&[], had(RuntimeKind::Docker), false, "Docker"),
            (&[], had(RuntimeKind::Builtin), true, "Builtin"),
            (&[], had(RuntimeKind::Cri), true, r#"Cri { socket: "/last""#),
            (&["--container-runtime-endpoint=/new"], had(RuntimeKind::Cri), true, r#"Cri { socket: "/new""#),
            (&["--runtime=cri"], had(RuntimeKind::Docker), true, r#"Cri { socket: "/run/containerd/"#),
            (&["--runtime=docker"], had(RuntimeKind::Builtin), false, "Docker"),
        ] {
            let chosen = format!("{:?}", decide_runtime(&settings(given), remembered, has_docker));
            assert!(chosen.starts_with(expected), "{given:?}: {chosen}");
        }
    }

    #[test]
    fn a_node_of_a_released_build_stays_with_docker() {
        let folder = tempfile::tempdir().unwrap();
        assert_eq!(kubelet::remembered_runtime(folder.path()), None);
        std::fs::create_dir(folder.path().join("pods")).unwrap();
        assert_eq!(kubelet::remembered_runtime(folder.path()), Some((RuntimeKind::Docker, None)));
    }

    #[test]
    fn a_flag_without_effect_is_refused() {
        for (given, flag) in [
            (&["--container-runtime-endpoint=/run/a.sock"][..], "--container-runtime-endpoint"),
            (&["--cni-conf-dir=/etc/a"], "--cni-bin-dir and"),
            (&["--runtime=cri", "--pod-network=cni", "--cni-bin-dir=/opt/a"], "--cni-bin-dir and"),
            (&["--runtime=cri", "--container-log-driver=json-file"], "--container-log-driver"),
            (&["--runtime=builtin", "--pause-binary=/a"], "--pause-binary"),
            (&["--runtime=cri", "--oci-runtime=/usr/bin/runc"], "--oci-runtime"),
            (&["--pod-network=cni", "--always-tunnel"], "--always-tunnel"),
        ] {
            let error = settings(given).check_runtime().unwrap_err().to_string();
            assert!(error.starts_with(flag), "{error}");
        }
        assert!(socket("tcp://localhost:3735").is_err());
    }

    #[test]
    fn another_process_gets_the_settings_of_the_builtin_runtime() {
        let given = ["--oci-runtime=/a=b", "--oci-runtime=other=/c", "--registry-mirror=docker.io=http://mirror:5000"];
        let flags = settings(&given).kubelet.to_flags();
        let again = settings(&flags.iter().map(String::as_str).collect::<Vec<_>>()).kubelet.runtime_flags.builtin();
        assert_eq!(again.handlers, [(String::new(), "/a=b".into()), ("other".to_owned(), "/c".into())].into());
        assert_eq!(again.sources.mirrors[0].to_string(), "docker.io=http://mirror:5000/");
        assert!(oci_runtime("runc").is_err() && "docker.io=https://mirror/?a".parse::<builtin::Mirror>().is_err());
    }

    #[test]
    fn another_process_gets_the_same_flags() {
        let given =
            ["--pod-network=cni", "--cni-bin-dir=/a,/b", "--cni-conf-dir=/c", "--container-runtime-endpoint=unix:///d"];
        let flags = settings(&given).kubelet.to_flags();
        let again = settings(&flags.iter().map(String::as_str).collect::<Vec<_>>()).kubelet.runtime_flags;
        let folders = CniFolders { bin_dirs: vec!["/a".into(), "/b".into()], conf_dir: "/c".into() };
        assert_eq!(
            (again.pod_network(), again.cni_folders(), again.container_runtime_endpoint),
            (PodNetwork::Cni, folders, Some("/d".into()))
        );
    }
}

//! What a node runs beside Forestay: a container runtime and a registry. Their files and commands, for any kind of machine.

use std::path::{Path, PathBuf};

use clap::{Args, ValueEnum};
use serde_json::json;

use crate::registry::HOSTS;

/// On each node.
pub const FOLDER: &str = "/var/lib/conformance";
/// Kubernetes' specs on RuntimeClasses expect it.
const HANDLER: &str = "test-handler";

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Runtime {
    Docker,
    /// Docker with containerd's image store
    DockerContainerdStore,
    Containerd,
}

#[derive(Args)]
pub struct NodeFlags {
    /// What runs the pods
    #[arg(long, value_enum, default_value_t = Runtime::Docker)]
    pub runtime: Runtime,
    /// Take the runtime's programs from FOLDER/bin
    #[arg(long, value_name = "FOLDER")]
    pub runtime_prefix: Option<PathBuf>,
}

impl NodeFlags {
    fn path(&self) -> String {
        let first = self.runtime_prefix.iter().map(|prefix| format!("{}/bin:", prefix.display()));
        first.collect::<String>() + "/usr/sbin:/usr/bin:/sbin:/bin"
    }

    /// Of `forestay node`.
    pub fn node_flag(&self) -> &'static str {
        if self.runtime == Runtime::Containerd { "--runtime=cri" } else { "--runtime=docker" }
    }

    /// The arguments of `env` that start the runtime's daemon.
    pub fn daemon(&self) -> [String; 4] {
        let (program, flag) = match self.runtime {
            Runtime::Containerd => ("containerd", format!("--config={FOLDER}/containerd.toml")),
            _ => ("dockerd", format!("--config-file={FOLDER}/docker.json")),
        };
        [format!("PATH={}", self.path()), format!("SSL_CERT_FILE={FOLDER}/registry.crt"), program.to_owned(), flag]
    }

    /// A line of shell that fails until the daemon answers, and then prints what runs the pods.
    pub fn describe(&self) -> String {
        let runtime = match self.runtime {
            Runtime::Docker => "docker version --format 'Docker {{.Server.Version}}'",
            Runtime::DockerContainerdStore => {
                "docker info --format '{{.DriverStatus}}' | grep -q io.containerd.snapshotter && \
                 docker version --format \"Docker {{.Server.Version}} with containerd's image store\""
            }
            Runtime::Containerd => "ctr version >/dev/null && containerd --version | cut -d' ' -f1,3",
        };
        let starter = "$(runc --version | sed -n '1s/ version//p')";
        format!("export PATH={}; runtime=$({runtime}) && echo \"$runtime and {starter}\"", self.path())
    }

    /// A line of shell that pulls an image.
    pub fn pull(&self, image: &str) -> String {
        let client = if self.runtime == Runtime::Containerd { "ctr --namespace k8s.io images" } else { "docker" };
        format!("PATH={} SSL_CERT_FILE={FOLDER}/registry.crt {client} pull {image} >/dev/null", self.path())
    }

    /// Names and contents of the files in [`FOLDER`]. `images` is the node's path of the registry's files.
    pub fn files(&self, images: &Path, has_systemd: bool) -> [(&'static str, String); 6] {
        let signed = rcgen::generate_simple_self_signed(HOSTS.map(String::from)).unwrap();
        // Port 80 stays free for the specs' pods with `hostNetwork`.
        let registry = json!({
            "version": 0.1,
            "log": {"level": "warn", "accesslog": {"disabled": true}},
            "storage": {"filesystem": {"rootdirectory": images}},
            "http": {
                "addr": "127.0.0.1:443",
                "tls": {"certificate": format!("{FOLDER}/registry.crt"), "key": format!("{FOLDER}/registry.key")},
            },
        });
        let docker = json!({
            "runtimes": {HANDLER: {"path": "runc"}},
            "features": {"containerd-snapshotter": self.runtime == Runtime::DockerContainerdStore},
        });
        [
            ("registry.crt", signed.cert.pem()),
            ("registry.key", signed.signing_key.serialize_pem()),
            ("registry.json", registry.to_string()),
            ("hosts", format!("127.0.0.1 localhost {}\n", HOSTS.join(" "))),
            ("docker.json", docker.to_string()),
            ("containerd.toml", containerd_config(has_systemd)),
        ]
    }
}

fn containerd_config(has_systemd: bool) -> String {
    let handler =
        format!(r#"{{ runtime_type = "io.containerd.runc.v2", options = {{ SystemdCgroup = {has_systemd} }} }}"#);
    // Docker's folder is the one that is no overlay on any machine.
    format!(
        r#"version = 2
        root = "/var/lib/docker/cri"
        disabled_plugins = ["io.containerd.internal.v1.opt", "io.containerd.nri.v1.nri"]
        [plugins."io.containerd.grpc.v1.cri"]
        sandbox_image = "registry.k8s.io/pause:3.10.2"
        restrict_oom_score_adj = true
        cni = {{ bin_dir = "{FOLDER}/cni/bin", conf_dir = "{FOLDER}/cni/net.d" }}
        containerd.runtimes.runc = {handler}
        containerd.runtimes.{HANDLER} = {handler}
        "#
    )
}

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
    /// The kubelet's own, with conmon and an OCI runtime
    Builtin,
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

    /// The flag that chooses the same runtime, after a space.
    pub fn words(&self) -> String {
        self.runtime.to_possible_value().map(|name| format!(" --runtime {}", name.get_name())).unwrap_or_default()
    }

    /// Of `forestay node`.
    pub fn node_flags(&self) -> Vec<String> {
        match self.runtime {
            Runtime::Docker | Runtime::DockerContainerdStore => vec!["--runtime=docker".to_owned()],
            Runtime::Containerd => vec!["--runtime=cri".to_owned()],
            Runtime::Builtin => vec![
                "--runtime=builtin".to_owned(),
                format!("--registry-certs-dir={FOLDER}/certs.d"),
                format!("--oci-runtime={}", self.oci_runtime()),
                format!("--oci-runtime={HANDLER}={}", self.oci_runtime()),
            ],
        }
    }

    /// The path of what starts the containers.
    fn oci_runtime(&self) -> String {
        let default = if self.runtime == Runtime::Builtin { "/usr/bin/crun" } else { "runc" };
        self.runtime_prefix.as_ref().map_or(default.to_owned(), |prefix| format!("{}/bin/runc", prefix.display()))
    }

    /// The arguments of `env` that start the runtime's daemon, if it has one.
    pub fn daemon(&self) -> Option<[String; 4]> {
        let (program, flag) = match self.runtime {
            Runtime::Builtin => return None,
            Runtime::Containerd => ("containerd", format!("--config={FOLDER}/containerd.toml")),
            _ => ("dockerd", format!("--config-file={FOLDER}/docker.json")),
        };
        Some([
            format!("PATH={}", self.path()),
            format!("SSL_CERT_FILE={FOLDER}/registry.crt"),
            program.to_owned(),
            flag,
        ])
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
            Runtime::Builtin => "conmon --version | sed -n '1s/conmon version/the built-in runtime with conmon/p'",
        };
        let starter = format!("$({} --version | sed -n '1s/ version//p')", self.oci_runtime());
        format!("export PATH={}; runtime=$({runtime}) && echo \"$runtime and {starter}\"", self.path())
    }

    /// A line of shell that pulls an image.
    pub fn pull(&self, image: &str) -> String {
        let client = if self.runtime == Runtime::Containerd { "ctr --namespace k8s.io images" } else { "docker" };
        format!("PATH={} SSL_CERT_FILE={FOLDER}/registry.crt {client} pull {image} >/dev/null", self.path())
    }

    /// Names and contents of the files in [`FOLDER`]. `images` is the node's path of the registry's files.
    pub fn files(&self, images: &Path, has_systemd: bool) -> Vec<(String, String)> {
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
        let trusted = HOSTS.map(|host| (format!("certs.d/{host}/ca.crt"), signed.cert.pem()));
        let files = [
            ("registry.crt", signed.cert.pem()),
            ("registry.key", signed.signing_key.serialize_pem()),
            ("registry.json", registry.to_string()),
            ("hosts", format!("127.0.0.1 localhost {}\n", HOSTS.join(" "))),
            ("docker.json", docker.to_string()),
            ("containerd.toml", containerd_config(has_systemd)),
        ];
        files.map(|(name, text)| (name.to_owned(), text)).into_iter().chain(trusted).collect()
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

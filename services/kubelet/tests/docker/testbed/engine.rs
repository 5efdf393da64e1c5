//! A dockerd or containerd of one test, or only a folder for the built-in runtime.

use std::{
    fs::{self, File},
    path::{Path, PathBuf},
    process::{Child, Command, Output, Stdio},
};

use nix::sys::signal::{Signal, kill};
use serde_json::json;
use sha2::{Digest, Sha256};

/// Environment variable with additional dockerd arguments, such as `--exec-opt native.cgroupdriver=cgroupfs`.
const DOCKERD_ARGS: &str = "FORESTAY_LAB_DOCKERD";
/// Debian's containernetworking-plugins.
pub const PLUGINS: &str = "/usr/lib/cni";
pub const SANDBOX_IMAGE: &str = "fskubelet.test/pause:1";

/// It is stopped, with its containers and files removed, on drop.
pub struct Engine {
    pub dir: PathBuf,
    pub is_containerd: bool,
    pub process: Option<Child>,
}

fn containerd_config(dir: &Path) -> String {
    let dir = dir.display();
    format!(
        r#"version = 2
        root = "{dir}/data"
        state = "{dir}/exec"
        disabled_plugins = ["io.containerd.internal.v1.opt", "io.containerd.nri.v1.nri"]
        grpc.address = "{dir}/containerd.sock"
        [plugins."io.containerd.grpc.v1.cri"]
        sandbox_image = "{SANDBOX_IMAGE}"
        restrict_oom_score_adj = true
        netns_mounts_under_state_dir = true
        cni = {{ bin_dir = "{dir}/cni/bin", conf_dir = "{dir}/cni/net.d" }}
        [plugins."io.containerd.grpc.v1.cri".containerd.runtimes.runc]
        runtime_type = "io.containerd.runc.v2"
        options = {{ Root = "{dir}/runc" }}
        "#
    )
}

impl Engine {
    pub fn start(super::Variant { is_containerd, is_builtin, .. }: super::Variant) -> Self {
        let dir = std::env::temp_dir().join(format!("fskubelet-{}", std::process::id()));
        for folder in ["cni/bin", "cni/net.d"] {
            fs::create_dir_all(dir.join(folder)).unwrap();
        }
        Self { process: (!is_builtin).then(|| spawn(&dir, is_containerd)), dir, is_containerd }
    }

    /// Kills it, and starts it again.
    pub fn restart(&mut self) {
        let process = self.process.as_mut().unwrap();
        process.kill().unwrap();
        process.wait().unwrap();
        *process = spawn(&self.dir, self.is_containerd);
    }

    fn stop(&mut self) {
        let Some(mut process) = self.process.take() else { return };
        let (list, remove) = match self.is_containerd {
            true => (&["tasks", "list", "-q"][..], &["tasks", "rm", "-f"][..]),
            false => (&["ps", "-aq"][..], &["rm", "-f"][..]),
        };
        let ids = String::from_utf8(self.client(list).stdout).unwrap_or_default();
        let ids: Vec<&str> = ids.split_whitespace().collect();
        if !ids.is_empty() {
            self.client(&[remove, &ids[..]].concat());
        }
        let pid = nix::unistd::Pid::from_raw(i32::try_from(process.id()).unwrap());
        // After SIGTERM, dockerd idles for a second. Its containerd dies with it, and `drop` removes its mounts.
        let _ = kill(pid, if self.is_containerd { Signal::SIGTERM } else { Signal::SIGKILL });
        let _ = process.wait();
    }

    pub fn socket(&self) -> PathBuf {
        self.dir.join(if self.is_containerd { "containerd.sock" } else { "docker.sock" })
    }

    /// Runs `docker` or `ctr`.
    pub fn client(&self, words: &[&str]) -> Output {
        let socket = self.socket().display().to_string();
        let mut command = Command::new(if self.is_containerd { "ctr" } else { "docker" });
        match self.is_containerd {
            true => command.args(["--address", &socket, "--namespace", "k8s.io"]),
            false => command.args(["-H", &format!("unix://{socket}")]),
        };
        command.args(words).stdin(Stdio::null()).output().unwrap()
    }
}

fn spawn(dir: &Path, is_containerd: bool) -> Child {
    let log = File::options().create(true).append(true).open(dir.join("engine.log")).unwrap();
    let mut command = Command::new(if is_containerd { "containerd" } else { "dockerd" });
    if is_containerd {
        fs::write(dir.join("containerd.toml"), containerd_config(dir)).unwrap();
        command.arg("--config").arg(dir.join("containerd.toml"));
    } else {
        command.arg("-H").arg(format!("unix://{}", dir.join("docker.sock").display()));
        for (flag, name) in [("--data-root", "data"), ("--exec-root", "exec"), ("--pidfile", "docker.pid")] {
            command.arg(flag).arg(dir.join(name));
        }
        command.args(["--bridge", "none"]).args(std::env::var(DOCKERD_ARGS).unwrap_or_default().split_whitespace());
    }
    command.stdin(Stdio::null()).stdout(log.try_clone().unwrap()).stderr(log).spawn().unwrap()
}

impl Drop for Engine {
    fn drop(&mut self) {
        self.stop();
        let mounts = fs::read_to_string("/proc/self/mounts").unwrap_or_default();
        for path in mounts.lines().rev().filter_map(|line| line.split(' ').nth(1)) {
            if Path::new(path).starts_with(&self.dir) {
                let _ = nix::mount::umount2(path, nix::mount::MntFlags::MNT_DETACH);
            }
        }
        let _ = files::file_tree::remove(&self.dir);
    }
}

fn tar_of(files: &[(&str, &[u8])]) -> Vec<u8> {
    let mut archive = tar::Builder::new(Vec::new());
    for (name, content) in files {
        let mut header = tar::Header::new_ustar();
        header.set_mode(0o755);
        header.set_uid(0);
        header.set_gid(0);
        header.set_mtime(0);
        header.set_size(content.len() as u64);
        archive.append_data(&mut header, name, *content).unwrap();
    }
    archive.into_inner().unwrap()
}

/// An image of one layer, as `docker save` writes it.
pub fn saved_image(name: &str, layer: &[u8], settings: &serde_json::Value) -> Vec<u8> {
    let layers = [format!("sha256:{}", hex::encode(Sha256::digest(layer)))];
    let architecture = if cfg!(target_arch = "aarch64") { "arm64" } else { "amd64" };
    let rootfs = json!({"type": "layers", "diff_ids": layers});
    let config = json!({"architecture": architecture, "os": "linux", "config": settings, "rootfs": rootfs}).to_string();
    let manifest = json!([{"Config": "config.json", "RepoTags": [name], "Layers": ["layer.tar"]}]).to_string();
    tar_of(&[("manifest.json", manifest.as_bytes()), ("config.json", config.as_bytes()), ("layer.tar", layer)])
}

pub fn sandbox_image() -> Vec<u8> {
    saved_image(SANDBOX_IMAGE, &tar_of(&[("pause", pause::PROGRAM)]), &json!({"Entrypoint": ["/pause"]}))
}

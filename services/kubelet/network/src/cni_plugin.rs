//! The built-in network as a CNI plugin, for runtimes that connect sandboxes only through plugins.
//!
//! The plugin is a script. It hands each new sandbox to the kubelet through a named pipe that only root can open. All
//! else needs no kubelet: the interface goes with its namespace, and the kubelet releases the addresses itself.

use std::{
    fs::{self, File},
    io::{self, Write},
    net::IpAddr,
    os::unix::{ffi::OsStrExt, fs::OpenOptionsExt},
    path::{Path, PathBuf},
    sync::Arc,
};

use files::{Durability, file_tree::UntrustedFile};
use futures::StreamExt;
use ipnet::IpNet;
use kubelet_host::state_file;
use kubelet_runtime::{cni::CniFolders, namespace::NetworkNamespace};
use nix::sys::stat::Mode;
use process_runtime::{permissions::create_private_dir, shutdown::Shutdown};
use serde_json::{Value, json};
use tokio::net::unix::pipe;
use tokio_util::codec::{FramedRead, LinesCodec};
use tracing::warn;

use super::{Network, veth::POD_INTERFACE};

const PLUGIN: &str = "forestay";
/// A runtime uses the first configuration by name.
const CONFIG: &str = "00-forestay.conflist";
/// Containerd calls this plugin for each sandbox, too. Where it is missing, the script stands in for it.
const LOOPBACK: &str = "loopback";
const VERSION: &str = "0.4.0";
/// What the kernel writes to a pipe in one piece.
const REQUEST_BYTES_MAX: usize = 4096;
const SCRIPT_START: &[u8] = b"#!/bin/sh\npipes='";
/// Follows the line that sets `pipes`.
const SCRIPT: &str = include_str!("cni_plugin.sh");

/// Requests of the plugin.
pub struct Requests {
    pipes: PathBuf,
    lines: FramedRead<pipe::Receiver, LinesCodec>,
}

/// Opens the pipe, then writes the plugin and its configuration.
///
/// # Errors
/// A file cannot be written.
pub fn install(folders: &CniFolders, kubelet_dir: &Path) -> io::Result<Requests> {
    let pipes = kubelet_dir.join("cni-pipes");
    // Plugins that wait at earlier pipes have lost their caller.
    files::file_tree::remove(&pipes)?;
    create_private_dir(&pipes)?;
    let path = pipes.join("requests");
    nix::unistd::mkfifo(&path, Mode::S_IRUSR | Mode::S_IWUSR)?;
    let receiver = pipe::OpenOptions::new().read_write(true).open_receiver(&path)?;
    let quoted = pipes.as_os_str().as_bytes().split(|byte| *byte == b'\'').collect::<Vec<_>>().join(&b"'\\''"[..]);
    let script = [SCRIPT_START, &quoted[..], b"'\n", SCRIPT.as_bytes()].concat();
    let config = json!({"cniVersion": VERSION, "name": PLUGIN, "plugins": [{"type": PLUGIN}]}).to_string();
    let programs = own_programs(folders).map(|path| (path, &script[..], 0o755));
    for (path, content, mode) in programs.chain([(folders.conf_dir.join(CONFIG), config.as_bytes(), 0o644)]) {
        let written = state_file::replace(&path, content, mode, Durability::Intact);
        written.map_err(|error| io::Error::new(error.kind(), format!("write {}: {error}", path.display())))?;
    }
    Ok(Requests { pipes, lines: FramedRead::new(receiver, LinesCodec::new_with_max_length(REQUEST_BYTES_MAX)) })
}

/// # Errors
/// A file exists and cannot be removed.
pub fn uninstall(folders: &CniFolders) -> io::Result<()> {
    let paths = [folders.conf_dir.join(CONFIG)].into_iter().chain(own_programs(folders));
    paths.filter(|path| path.exists()).try_for_each(fs::remove_file)
}

/// The paths of the script: not that of another's [`LOOPBACK`].
fn own_programs(folders: &CniFolders) -> impl Iterator<Item = PathBuf> {
    let folder = folders.bin_dirs.first().cloned().unwrap_or_default();
    let start = UntrustedFile::following_links(&folder.join(LOOPBACK))
        .and_then(|file| file.read_start(SCRIPT_START.len() as u64));
    let is_foreign = start.is_ok_and(|start| start != SCRIPT_START);
    [folder.join(PLUGIN)].into_iter().chain((!is_foreign).then(|| folder.join(LOOPBACK)))
}

impl Requests {
    pub async fn serve(self, network: Arc<Network>, shutdown: Shutdown) {
        let Self { pipes, mut lines } = self;
        let served = async {
            // The stream ends once after each line that is too long or no text.
            loop {
                let each = async |line: Result<String, _>| {
                    if let Err(error) = answer(&network, &pipes, &line.unwrap_or_default()).await {
                        warn!(%error, "cannot respond to the CNI plugin");
                    }
                };
                (&mut lines).for_each_concurrent(None, each).await;
                lines.read_buffer_mut().clear();
                tokio::task::yield_now().await;
            }
        };
        tokio::select! {
            () = shutdown.triggered() => {}
            () = served => {}
        }
    }
}

async fn answer(network: &Network, pipes: &Path, line: &str) -> io::Result<()> {
    let (process, namespace, uid) =
        parse(line).ok_or_else(|| io::Error::other(format!("{line:?} is not a valid request")))?;
    let answer = match network.attach_allocated(uid, &NetworkNamespace::At(namespace.into())).await {
        Ok(ips) => format!("0 {}\n", result(namespace, &ips)),
        Err(error) => format!("1 {}\n", json!({"cniVersion": VERSION, "code": 999, "msg": error.to_string()})),
    };
    let pipe = File::options().write(true).custom_flags(libc::O_NONBLOCK).open(pipes.join(process.to_string()));
    pipe?.write_all(answer.as_bytes())
}

/// The plugin's process, the path of the namespace and the pod's uid, which may be empty. Pure.
fn parse(line: &str) -> Option<(u32, &str, &str)> {
    let mut fields = line.splitn(3, '\t');
    let (process, namespace, arguments) = (fields.next()?.parse().ok()?, fields.next()?, fields.next()?);
    Some((
        process,
        namespace,
        arguments.split(';').find_map(|pair| pair.strip_prefix("K8S_POD_UID=")).unwrap_or_default(),
    ))
}

/// Pure.
fn result(namespace: &str, ips: &[IpAddr]) -> Value {
    let ip = |ip: &IpAddr| json!({"version": if ip.is_ipv4() { "4" } else { "6" }, "address": IpNet::from(*ip).to_string(), "interface": 0});
    let ips: Vec<Value> = ips.iter().map(ip).collect();
    json!({"cniVersion": VERSION, "interfaces": [{"name": POD_INTERFACE, "sandbox": namespace}], "ips": ips})
}

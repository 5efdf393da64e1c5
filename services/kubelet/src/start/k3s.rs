//! Keeps a new node from starting beside containers of k3s. They outlive the k3s service, and the node would start second
//! copies of their pods on the same volumes.

use std::{fs, path::Path};

use anyhow::ensure;
use tracing::warn;

use crate::{Options, setup::Setup};

/// # Errors
/// Returns an error if containers of k3s are running at the node's first start. An existing node only warns.
pub fn check_stopped(options: &Options) -> anyhow::Result<()> {
    let Some(pid) = find_shim(Path::new("/proc")) else { return Ok(()) };
    let problem = format!(
        "k3s containers are running on this machine (process {pid}) and may be using the same volumes and ports as this node's pods: stop the k3s containers with k3s-killall.sh. Do not run k3s-uninstall.sh, which deletes local-path volumes"
    );
    let has_run_before = Setup::recorded(options)?.is_some() || options.root_dir.join("pods").exists();
    ensure!(has_run_before, problem);
    warn!("{problem}");
    Ok(())
}

/// Finds a containerd shim of k3s. Those in other network namespaces, as with k3d, belong to other nodes.
fn find_shim(proc: &Path) -> Option<u32> {
    let namespace = |process: &Path| fs::read_link(process.join("ns/net")).ok();
    let own = namespace(&proc.join("thread-self"));
    // trusted: provided by the kernel
    fs::read_dir(proc).ok()?.flatten().find_map(|process| {
        let pid: u32 = process.file_name().to_str()?.parse().ok()?;
        if namespace(&process.path()) != own {
            return None;
        }
        // trusted: provided by the kernel
        let command = fs::read(process.path().join("cmdline")).ok()?;
        is_shim(&String::from_utf8_lossy(&command)).then_some(pid)
    })
}

fn is_shim(command: &str) -> bool {
    let mut words = command.split('\0');
    let program = words.next().unwrap_or_default();
    program.contains("containerd-shim")
        && (program.contains("/k3s/data/") || words.any(|word| word.starts_with("/run/k3s/")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_k3s_shims_in_the_own_namespace_are_found() {
        let proc = tempfile::tempdir().unwrap();
        let add = |pid: &str, namespace: &str, command: &str| {
            let process = proc.path().join(pid);
            fs::create_dir_all(process.join("ns")).unwrap();
            std::os::unix::fs::symlink(namespace, process.join("ns/net")).unwrap();
            fs::write(process.join("cmdline"), command.replace(' ', "\0")).unwrap();
        };
        let shim = "/opt/data/1f/bin/containerd-shim-runc-v2 -address /run/k3s/containerd/containerd.sock";
        add("thread-self", "host", "forestay node");
        add("1", "host", "/usr/bin/containerd-shim-runc-v2 -address /run/containerd/containerd.sock");
        add("2", "host", &format!("grep {shim}"));
        add("3", "k3d", shim);
        assert_eq!(find_shim(proc.path()), None);
        add("4", "host", shim);
        assert_eq!(find_shim(proc.path()), Some(4));
    }
}

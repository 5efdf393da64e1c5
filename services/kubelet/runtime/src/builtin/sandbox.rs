//! A pod's sandbox: namespaces that are kept by mounts in its folder. It has a process only if the pod shares them.
//!
//! Its `/dev/shm` is mounted last and unmounted first, so that mount tells whether it runs.

use std::{
    collections::BTreeMap,
    fs::{self, File},
    io,
    path::{Path, PathBuf},
    sync::Arc,
};

use files::{
    disk_use::{FileUse, disk_use},
    file_tree,
};
use jiff::Timestamp;
use kubelet_host::machine_info::read_line;
use nix::{
    mount::{MsFlags, mount},
    sched::{CloneFlags, setns, unshare},
};
use socket2::{Domain, Socket, Type};

use super::{
    Shared, blocking, file_error,
    records::{self, SandboxRecord},
    rootfs::{is_mounted, unmount},
    users,
};
use crate::{ContainerConfig, ContainerSummary, Error, Mount, Sandbox, SandboxConfig, namespace::NetworkNamespace};

pub const SHM: &str = "shm";
const HOSTNAME: &str = "hostname";

/// Each by its type in OCI's words, with the path of one that is joined.
pub type Namespaces = Vec<(&'static str, Option<PathBuf>)>;

/// A namespace's type in OCI's words, its name in `/proc`, and how the names of its sysctls begin.
type Kind = (&'static str, &'static str, CloneFlags, &'static [&'static str]);
const NETWORK: Kind = ("network", "net", CloneFlags::CLONE_NEWNET, &["net."]);
const UTS: Kind = ("uts", "uts", CloneFlags::CLONE_NEWUTS, &["kernel.domainname"]);
const IPC: Kind = ("ipc", "ipc", CloneFlags::CLONE_NEWIPC, &["kernel.shm", "kernel.msg", "kernel.sem", "fs.mqueue."]);

fn own_kinds(config: &SandboxConfig) -> Vec<Kind> {
    let all = [(NETWORK, config.host_network), (UTS, config.host_network), (IPC, config.host_ipc)];
    all.into_iter().filter_map(|(kind, is_of_node)| (!is_of_node).then_some(kind)).collect()
}

/// Those that the pod's containers join, but for that of processes.
pub fn namespaces(dir: &Path, config: &SandboxConfig) -> Namespaces {
    let users = config.first_host_id.map(|_| (users::NAMESPACE, users::NAMESPACE));
    let names = users.into_iter().chain(own_kinds(config).into_iter().map(|(kind, name, ..)| (kind, name)));
    names.map(|(kind, name)| (kind, Some(dir.join(name)))).collect()
}

/// The pod's host name, and the mounts that a container has of its sandbox.
pub fn files(dir: &Path, config: &ContainerConfig) -> (String, Vec<Mount>) {
    // Never from the file: containers can write to it.
    let hostname = match config.sandbox.host_network {
        true => read_line("/proc/sys/kernel/hostname"),
        false => config.sandbox.hostname.clone(),
    };
    let shm = if config.sandbox.host_ipc { "/dev/shm".into() } else { dir.join(SHM) };
    let mounts = [(dir.join(HOSTNAME), "/etc/hostname", config.security.read_only_root), (shm, "/dev/shm", false)];
    let mount = |(host_path, path, read_only): (_, &str, _)| Mount {
        host_path,
        container_path: path.into(),
        read_only,
        ..Default::default()
    };
    (hostname, mounts.map(mount).into())
}

/// The disk use of the sandbox's /etc/hostname, if a container has filled it. Containers that release 0.3 started have this
/// file instead of the one in their pod's directory.
pub fn hostname_disk_use(dir: &Path) -> Option<FileUse> {
    const BLOCK_BYTES_MAX: u64 = 64 << 10;
    disk_use(&dir.join(HOSTNAME)).ok().filter(|used| used.bytes > BLOCK_BYTES_MAX)
}

/// The files below `/proc/sys` with their values. A sysctl of no namespace of the pod would change the node. Pure.
fn sysctl_files(config: &SandboxConfig) -> Result<BTreeMap<String, String>, String> {
    // Those of Docker and of containerd 2.
    let all_groups = if config.first_host_id.is_some() { "0 65535" } else { "0 2147483647" };
    let defaults = [("net.ipv4.ip_unprivileged_port_start", "0"), ("net.ipv4.ping_group_range", all_groups)];
    let defaults = defaults.into_iter().filter(|_| !config.host_network);
    let file = |(name, value): (&str, &str)| {
        let path: String = name.split('.').map(|part| format!("/{}", part.replace('/', "."))).collect();
        let is_own = own_kinds(config).iter().flat_map(|kind| kind.3).any(|start| name.starts_with(start));
        match is_own && !path.contains("..") {
            true => Ok((format!("/proc/sys{path}"), value.to_owned())),
            false => Err(format!(
                "sysctl {name:?} does not belong to any of the pod's own namespaces: remove it from the pod spec"
            )),
        }
    };
    defaults.chain(config.sysctls.iter().map(|(name, value)| (name.as_str(), value.as_str()))).map(file).collect()
}

/// Changes the namespaces of the calling thread.
fn make_namespaces(dir: &Path, config: &SandboxConfig) -> io::Result<()> {
    let (kinds, sysctls) = (own_kinds(config), sysctl_files(config).map_err(io::Error::other)?);
    if let Some(first) = config.first_host_id {
        users::make_namespaces(dir, &Vec::from_iter(kinds.iter().map(|kind| kind.1)), first)?;
        for (_, name, flag, _) in kinds {
            // trusted: provided by the kernel
            setns(File::open(dir.join(name))?, flag)?;
        }
    } else {
        unshare(kinds.iter().map(|kind| kind.2).collect())?;
        kinds.iter().try_for_each(|kind| keep_namespace(Path::new("/proc/thread-self"), kind.1, dir))?;
    }
    if !config.host_network {
        nix::unistd::sethostname(&config.hostname)?;
        set_loopback_up()?;
    }
    let hostname = dir.join(HOSTNAME);
    fs::write(&hostname, read_line("/proc/sys/kernel/hostname") + "\n")?;
    std::os::unix::fs::chown(&hostname, config.first_host_id, config.first_host_id)?;
    fs::set_permissions(hostname, std::os::unix::fs::PermissionsExt::from_mode(0o644))?;
    for (path, value) in sysctls {
        let written = match config.first_host_id {
            Some(_) => users::write_sysctl(dir, &path, &value),
            None => fs::write(&path, &value),
        };
        written.map_err(|error| io::Error::other(format!("sysctl: write {value:?} to {path}: {error}")))?;
    }
    Ok(())
}

/// Mounts a namespace of a process in `dir`, under its name.
pub fn keep_namespace(process: &Path, name: &str, dir: &Path) -> io::Result<()> {
    let (source, target) = (process.join("ns").join(name), dir.join(name));
    File::create(&target)?;
    Ok(mount(Some(&source), &target, None::<&str>, MsFlags::MS_BIND, None::<&str>)?)
}

/// One `RTM_NEWLINK` for the interface 1, which the kernel carries out before `send` returns.
fn set_loopback_up() -> io::Result<()> {
    let kind = [libc::RTM_NEWLINK, libc::NLM_F_REQUEST as u16].map(u16::to_ne_bytes);
    let (length, up) = (32_u32.to_ne_bytes(), (libc::IFF_UP as u32).to_ne_bytes());
    let message = [&length[..], kind.as_flattened(), &[0; 12], &1_u32.to_ne_bytes(), &up, &up].concat();
    Socket::new(Domain::from(libc::AF_NETLINK), Type::DGRAM, None)?.send(&message).map(drop)
}

#[derive(Clone)]
pub struct Entry {
    pub record: SandboxRecord,
    pub has_mounts: bool,
}

impl Shared {
    pub(super) fn sandbox_dir(&self, id: &str) -> PathBuf {
        self.dir.join("sandboxes").join(id)
    }

    pub(super) fn sandbox_runs(&self, Entry { record, has_mounts }: &Entry) -> bool {
        *has_mounts && record.pause_id.as_ref().is_none_or(|id| self.running(id).is_ok())
    }

    fn network_namespace(&self, record: &SandboxRecord) -> NetworkNamespace {
        match record.host_network {
            true => NetworkNamespace::of_node(),
            false => NetworkNamespace::At(self.sandbox_dir(&record.id).join(NETWORK.1)),
        }
    }

    pub(super) fn sandbox_status(&self, entry: &Entry) -> Sandbox {
        let (record, running) = (&entry.record, self.sandbox_runs(entry));
        Sandbox {
            id: record.id.clone(),
            attempt: record.attempt,
            running,
            network_namespace: if running { self.network_namespace(record) } else { NetworkNamespace::Unknown },
            ips: record.ips.clone(),
            created_at: record.created_at,
        }
    }

    pub(super) fn sandbox_summary(&self, entry: Entry) -> ContainerSummary {
        let running = self.sandbox_runs(&entry);
        let SandboxRecord { id, pod, attempt, ips, host_ports, .. } = entry.record;
        ContainerSummary { id, pod, container: None, attempt, running, ips, host_ports }
    }

    pub(super) fn sandboxes(&self, is_wanted: impl Fn(&SandboxRecord) -> bool) -> Vec<Entry> {
        self.sandboxes.lock().values().filter(|entry| is_wanted(&entry.record)).cloned().collect()
    }

    pub(super) async fn start_sandbox(self: &Arc<Self>, config: &SandboxConfig) -> Result<Sandbox, Error> {
        if config.first_host_id.is_some() && !self.host.has_user_namespaces {
            return Err(Error::Refused(
                "hostUsers: false requires Linux 5.19 or newer on the node, as well as unshare and nsenter from util-linux".into(),
            ));
        }
        self.handler(&config.runtime_handler)?;
        let _turn = self.turns.take(config.pod.uid.clone()).await;
        for known in self.sandboxes(|it| it.node == self.node && it.pod == config.pod && it.attempt == config.attempt) {
            if self.sandbox_runs(&known) {
                return Ok(self.sandbox_status(&known));
            }
            self.remove_sandbox(&known.record.id).await?;
        }
        let mut record = SandboxRecord {
            id: records::new_id(),
            node: self.node.clone(),
            pod: config.pod.clone(),
            attempt: config.attempt,
            created_at: Timestamp::now(),
            ips: config.ips.clone(),
            host_ports: config.host_ports.clone(),
            host_network: config.host_network,
            pause_id: (config.share_pid && !config.host_pid).then(records::new_id),
        };
        let made = self.make_sandbox(&mut record, config).await;
        let entry = Entry { record, has_mounts: made.is_ok() };
        self.sandboxes.lock().insert(entry.record.id.clone(), entry.clone());
        if made.is_err() {
            // If a plugin fails in this, too, it stays as a stopped sandbox, which the kubelet releases later.
            let _ = self.remove_sandbox(&entry.record.id).await;
        }
        made.map(|()| self.sandbox_status(&entry))
    }

    async fn make_sandbox(self: &Arc<Self>, record: &mut SandboxRecord, config: &SandboxConfig) -> Result<(), Error> {
        let dir = self.sandbox_dir(&record.id);
        fs::create_dir_all(dir.join(SHM)).map_err(file_error(&dir))?;
        records::write(&dir, record)?;
        let (own_dir, own_config) = (dir.clone(), config.clone());
        let made = NetworkNamespace::Own.run(move || make_namespaces(&own_dir, &own_config)).await;
        made.map_err(|error| Error::Refused(format!("cannot create the pod's namespaces: {error}")))?;
        if let Some(cni) = self.cni.as_ref().filter(|_| !config.host_network) {
            record.ips = cni.add(&record.id, &self.network_namespace(record), config).await?;
            records::write(&dir, record)?;
        }
        if let Some(id) = &record.pause_id {
            self.start_pause(id, &record.id, config).await?;
        }
        let flags = MsFlags::MS_NOSUID | MsFlags::MS_NODEV | MsFlags::MS_NOEXEC;
        let options = format!("mode=1777,size=65536k,uid={0},gid={0}", config.first_host_id.unwrap_or(0));
        let mounted = mount(Some(SHM), &dir.join(SHM), Some("tmpfs"), flags, Some(options.as_str()));
        mounted.map_err(|error| Error::Refused(format!("cannot mount the pod's /dev/shm: {error}")))
    }

    /// Kills its containers, too.
    pub(super) async fn stop_sandbox(self: &Arc<Self>, id: &str) -> Result<(), Error> {
        let _turn = self.turns.take(id.to_owned()).await;
        let Some(Entry { record, .. }) = self.sandboxes.lock().get(id).cloned() else { return Ok(()) };
        for container in self.containers(|container| container.sandbox_id == id) {
            self.stop_container(&container.id, std::time::Duration::ZERO).await?;
        }
        let dir = self.sandbox_dir(id);
        unmount(&dir.join(SHM)).map_err(file_error(&dir))?;
        self.sandboxes.lock().entry(id.to_owned()).and_modify(|entry| entry.has_mounts = false);
        self.changed(&record.pod.uid);
        if let Some(cni) = &self.cni {
            let is_there = is_mounted(&dir.join(NETWORK.1));
            cni.delete(id, &if is_there { self.network_namespace(&record) } else { NetworkNamespace::Unknown }).await?;
        }
        blocking(move || {
            let names = [NETWORK.1, UTS.1, IPC.1, users::NAMESPACE];
            names.iter().try_for_each(|name| unmount(&dir.join(name))).map_err(file_error(&dir))?;
            file_tree::remove(&dir.join(HOSTNAME)).map_err(file_error(&dir))
        })
        .await
    }

    /// Its dead containers stay for their logs.
    pub(super) async fn remove_sandbox(self: &Arc<Self>, id: &str) -> Result<(), Error> {
        self.stop_sandbox(id).await?;
        let Some(Entry { record, .. }) = self.sandboxes.lock().get(id).cloned() else { return Ok(()) };
        if let Some(pause) = &record.pause_id {
            self.remove_container(pause).await?;
        }
        let dir = self.sandbox_dir(id);
        blocking(move || file_tree::remove(&dir).map_err(file_error(&dir))).await?;
        self.sandboxes.lock().remove(id);
        self.changed(&record.pod.uid);
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_sysctl_of_the_node_is_refused() {
        let files = |name: &str, host_network| {
            let sysctls = [(name.to_owned(), "1".to_owned())].into();
            sysctl_files(&SandboxConfig { sysctls, host_network, ..Default::default() })
        };
        assert_eq!(
            files("net.ipv4.conf.a/7.forwarding", false).unwrap()["/proc/sys/net/ipv4/conf/a.7/forwarding"],
            "1"
        );
        assert_eq!(files("kernel.shmmax", true).unwrap().len(), 1);
        for (name, host_network) in
            [("vm.swappiness", false), ("net.ipv4.ip_forward", true), ("net.//.vm.swappiness", false)]
        {
            assert!(files(name, host_network).is_err(), "{name}");
        }
    }

    #[test]
    fn a_filled_hostname_file_is_measured_but_not_read() {
        let dir = tempfile::tempdir().unwrap();
        fs::write(dir.path().join(HOSTNAME), vec![b'x'; 1 << 20]).unwrap();
        let sandbox = SandboxConfig { hostname: "web".into(), ..Default::default() };
        assert!(files(dir.path(), &ContainerConfig { sandbox, ..Default::default() }).0 == "web");
        assert!(hostname_disk_use(dir.path()).unwrap().bytes >= 1 << 20);
    }
}

//! Volumes and other files of pods: /etc/hosts, /etc/hostname, /etc/resolv.conf and termination logs.
//!
//! All files of a pod are below `pods/<uid>`. Preparing them is idempotent. It is repeated before every container start
//! and when a ConfigMap, Secret or pod field changes.
#![cfg_attr(test, allow(clippy::unwrap_used))]

mod atomic_writer;
pub mod certificates;
pub mod claims;
pub mod csi;
mod discarded;
pub mod env_files;
mod error;
mod lifecycle;
pub mod local_folder;
mod mount_points;
mod nfs;
mod ownership;
pub mod payload;
mod payload_sizes;
mod pod_events;
pub mod published;
pub mod replicas;
pub mod subpath;
#[cfg(test)]
mod test_privileges;
pub mod tokens;
mod user_namespace;
pub mod volume_data;

use std::{
    collections::{BTreeMap, BTreeSet, HashMap},
    fs, io,
    net::IpAddr,
    os::unix::fs::{FileTypeExt, MetadataExt, PermissionsExt},
    path::{Component, Path, PathBuf},
    sync::Arc,
};

use files::{
    disk_use::{FileUse, disk_use},
    file_tree::UntrustedFile,
};
use kubelet_host::{
    machine_info::read_line,
    mount_table::mounts_below,
    path_name::{FileName, InvalidName},
    tasks,
};
use kubelet_pod::{
    dns::{self, ClusterDns},
    lookup::ephemeral_containers,
    resources::{huge_pages, pod_limits},
};
use nix::mount::{MsFlags, mount};
use objects::{pod::spec, resources::Amount};
use parking_lot::Mutex;
use proto::{
    Kind,
    k8s::core::v1::{Container, EmptyDirVolumeSource, HostPathVolumeSource, Pod, Volume, VolumeProjection},
};

pub use error::Error;
pub use mount_points::MountPoints;
use payload_sizes::Payloads;

/// Folder of volumes of type emptyDir.
const EMPTY_DIR: &str = "empty-dir";
/// Folder of volumes of type image.
const IMAGE: &str = "image";
/// Folder in which local PersistentVolumes are mounted.
const LOCAL: &str = "local";
/// Folder of termination logs.
const CONTAINERS: &str = "containers";
const HOSTS: &str = "hosts";
const HOSTNAME: &str = "hostname";
const RESOLV_CONF: &str = "resolv.conf";

/// So much of the end of a termination log is its message.
pub const TERMINATION_MESSAGE_BYTES_MAX: u64 = 4096;

/// The files of all pods of a node.
#[derive(Clone, Debug)]
pub struct Volumes {
    root: PathBuf,
    dns: ClusterDns,
    /// The node's resolv.conf.
    resolv_conf: PathBuf,
    /// Held while discarded files are being removed.
    removing: Arc<tokio::sync::Mutex<()>>,
    /// Where plugins expect a kubelet's files; None: nowhere.
    plugin_root: Option<PathBuf>,
    /// Held while places for [`Self::publish`] are made.
    publishing: Arc<tokio::sync::Mutex<()>>,
    /// By pod uid.
    payloads: Arc<Mutex<HashMap<String, Arc<Mutex<Payloads>>>>>,
}

/// A volume that is ready to be mounted.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PodVolume {
    pub path: PathBuf,
    /// Volumes with API objects are always mounted read-only.
    pub read_only: bool,
    /// It may get the pod's SELinux label: nobody else on the node needs it.
    pub may_relabel: bool,
    /// It is a device and has no files.
    pub is_block: bool,
    /// As in [`Mount`].
    pub is_image: bool,
    /// A group that all containers of the pod join.
    pub group: Option<u32>,
}

/// Paths of a pod's files.
#[derive(Clone, Debug, Default)]
pub struct PodFiles {
    pub volumes: BTreeMap<String, PodVolume>,
    pub hosts: PathBuf,
    /// Replaces the runtime's own file, whose size nobody measures.
    pub hostname: PathBuf,
    pub resolv_conf: PathBuf,
}

impl Volumes {
    pub fn new(root: PathBuf, dns: ClusterDns, resolv_conf: PathBuf) -> Self {
        Self {
            root,
            dns,
            resolv_conf,
            removing: Arc::default(),
            plugin_root: None,
            publishing: Arc::default(),
            payloads: Arc::default(),
        }
    }

    pub fn pod_dir(&self, uid: &str) -> Result<PathBuf, InvalidName> {
        Ok(self.root.join("pods").join(FileName::pod_uid(uid)?))
    }

    /// # Errors
    /// Returns an error if the uid is invalid or the directory cannot be created.
    pub fn create_pod_dir(&self, uid: &str) -> Result<PathBuf, Error> {
        let dir = self.pod_dir(uid)?;
        create_dir(&dir, 0o750).map(|()| dir)
    }

    /// The folder of a volume of type emptyDir.
    pub fn empty_dir(&self, uid: &str, volume: &str) -> Result<PathBuf, InvalidName> {
        Ok(volume_dir(&self.pod_dir(uid)?, EMPTY_DIR, FileName::volume(volume)?))
    }

    /// The folder of a volume of type image. Its files are there once a container that uses it starts.
    pub fn image_folder(&self, uid: &str, volume: &str) -> Result<PathBuf, InvalidName> {
        Ok(volume_dir(&self.pod_dir(uid)?, IMAGE, FileName::volume(volume)?))
    }

    /// The termination log of one attempt of a container.
    pub fn termination_log(&self, uid: &str, container: &str, attempt: u32) -> Result<PathBuf, InvalidName> {
        Ok(self.pod_dir(uid)?.join(CONTAINERS).join(FileName::container(container)?).join(attempt.to_string()))
    }

    /// Writes the pod's files for /etc. Edits by containers last until the next container starts, and in resolv.conf
    /// until the next sandbox starts.
    ///
    /// # Errors
    /// The file system refuses, or the pod's text would break a line of these files.
    pub fn files(
        &self,
        pod: &Pod,
        ips: &[IpAddr],
        volumes: BTreeMap<String, PodVolume>,
        is_new_sandbox: bool,
    ) -> Result<PodFiles, Error> {
        let dir = self.create_pod_dir(&pod.meta().uid)?;
        let files = PodFiles {
            volumes,
            hosts: dir.join(HOSTS),
            hostname: dir.join(HOSTNAME),
            resolv_conf: dir.join(RESOLV_CONF),
        };
        self.write_hosts(pod, ips, &files)?;
        if is_new_sandbox || !files.resolv_conf.exists() {
            let node_conf = self.node_resolv_conf().unwrap_or_default();
            write_if_changed(&files.resolv_conf, &dns::resolv_conf(pod, &self.dns, &node_conf))?;
        }
        let hostname = match spec(pod).host_network {
            true => read_line("/proc/sys/kernel/hostname"),
            false => dns::hostname(pod, &self.dns.domain)?,
        };
        write_if_changed(&files.hostname, &format!("{hostname}\n"))?;
        Ok(files)
    }

    /// What the pod's resolv.conf omits.
    pub fn dns_warnings(&self, pod: &Pod) -> Vec<dns::Warning> {
        dns::warnings(pod, &self.dns, &self.node_resolv_conf().unwrap_or_default())
    }

    /// Why pods cannot inherit all of the node's resolv.conf.
    pub fn node_dns_warning(&self) -> Option<String> {
        let problem = match self.node_resolv_conf() {
            Ok(text) if dns::node_searches_fit(&self.dns, &text) => return None,
            Ok(_) => "the search line is too long for pods".to_owned(),
            Err(error) => error.to_string(),
        };
        Some(format!("{}: {problem}: fix the file, or set --resolv-conf", self.resolv_conf.display()))
    }

    fn node_resolv_conf(&self) -> std::io::Result<String> {
        // trusted: installed by the administrator
        fs::read(&self.resolv_conf).map(|bytes| String::from_utf8_lossy(&bytes).into_owned())
    }

    fn write_hosts(&self, pod: &Pod, ips: &[IpAddr], pod_files: &PodFiles) -> Result<(), Error> {
        dns::check_lines(pod)?;
        let spec = spec(pod);
        let hosts = match spec.host_network {
            true => {
                let node = fs::read("/etc/hosts").unwrap_or_default();
                let node = String::from_utf8_lossy(&node);
                format!("# Kubernetes-managed hosts file (host network).\n{node}{}", dns::host_aliases(pod))
            }
            false => dns::hosts(pod, ips, &self.dns.domain),
        };
        write_if_changed(&pod_files.hosts, &hosts)
    }

    /// What a pod's files for /etc and its termination logs take of the disk: its containers can write to them.
    pub async fn disk_use_of_files(&self, uid: &str) -> FileUse {
        let Ok(dir) = self.pod_dir(uid) else { return FileUse::default() };
        let measure = move || {
            let uses =
                [HOSTS, HOSTNAME, RESOLV_CONF, CONTAINERS].map(|name| disk_use(&dir.join(name)).unwrap_or_default());
            Ok(uses.into_iter().sum::<FileUse>())
        };
        blocking(measure).await.unwrap_or_default()
    }

    /// Directory of a container's `subPath` mounts while it starts.
    pub fn sub_paths(&self, uid: &str, container: &str) -> Result<PathBuf, InvalidName> {
        Ok(self.pod_dir(uid)?.join("volume-subpaths").join(FileName::container(container)?))
    }

    /// Uids of pods that have files.
    pub fn uids(&self) -> Vec<String> {
        let entries = fs::read_dir(self.root.join("pods")).into_iter().flatten().flatten();
        entries.filter_map(|entry| entry.file_name().into_string().ok()).collect()
    }
}

fn volume_dir(pod_dir: &Path, kind: &'static str, name: FileName) -> PathBuf {
    pod_dir.join("volumes").join(kind).join(name)
}

/// The names of the volumes that a container mounts or has as devices.
pub fn used_by(container: &Container) -> impl Iterator<Item = &str> {
    let mounts = container.volume_mounts.iter().map(|mount| mount.name.as_str());
    mounts.chain(container.volume_devices.iter().map(|device| device.name.as_str()))
}

/// The names of the volumes that any container uses. Others are left alone, as in `processPodVolumes`.
pub fn used(pod: &Pod) -> BTreeSet<String> {
    let ephemeral: Vec<Container> = ephemeral_containers(spec(pod)).collect();
    objects::pod::containers(pod).chain(&ephemeral).flat_map(used_by).map(str::to_owned).collect()
}

/// The sources of a projected volume.
fn projections(volume: &Volume) -> impl Iterator<Item = &VolumeProjection> {
    volume.volume_source.iter().flat_map(|source| &source.projected).flat_map(|projected| &projected.sources)
}

/// For work on files, of which there may be many.
async fn blocking<T: Send + 'static>(work: impl FnOnce() -> io::Result<T> + Send + 'static) -> io::Result<T> {
    tasks::blocking(work).await.unwrap_or_else(|error| Err(io::Error::other(error)))
}

/// Removes the folders in which shares are mounted. The kernel refuses it while one is: its files stay.
fn remove_mount_points(folder: &Path) -> io::Result<()> {
    let entries = match fs::read_dir(folder) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
        entries => entries?,
    };
    for entry in entries {
        let path = entry?.path();
        let failed =
            |error: io::Error| io::Error::new(error.kind(), format!("cannot remove {}: {error}", path.display()));
        fs::remove_dir(&path).map_err(failed)?;
    }
    Ok(())
}

/// Unmounts everything below a directory, so that its files can be removed.
fn unmount_below(dir: &Path) -> io::Result<()> {
    for path in mounts_below(dir)?.iter().rev() {
        subpath::unmount(path)?;
    }
    // Removing files below a mount could delete files of the node.
    match mounts_below(dir)?.first() {
        Some(path) => Err(io::Error::other(format!("{} is still mounted", path.display()))),
        None => Ok(()),
    }
}

/// Whether something is mounted at a path. Reads the kernel's list of mounts: a look at the path itself would ask the
/// server of the files, and stop a thread of the runtime for as long as that is dead.
fn is_mounted(path: &Path) -> io::Result<bool> {
    let folder = path.parent().unwrap_or(path);
    // The list has no links in its paths.
    match folder.canonicalize() {
        Ok(real) => Ok(mounts_below(folder)?.contains(&real.join(path.file_name().unwrap_or_default()))),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(false),
        Err(error) => Err(error),
    }
}

fn create_dir(path: &Path, mode: u32) -> Result<(), Error> {
    let failed = |source| Error::File { what: "cannot create the directory", path: path.to_owned(), source };
    if path.is_dir() {
        return Ok(());
    }
    fs::create_dir_all(path).map_err(failed)?;
    fs::set_permissions(path, fs::Permissions::from_mode(mode)).map_err(failed)
}

/// Creates a directory and its parents with access for all users. The kubelet's umask would make them private, but
/// containers can run as any user.
pub fn create_shared_dir(path: &Path) -> io::Result<()> {
    let missing: Vec<&Path> = path.ancestors().take_while(|path| !path.exists()).collect();
    fs::create_dir_all(path)?;
    missing.iter().try_for_each(|made| fs::set_permissions(made, fs::Permissions::from_mode(0o755)))
}

/// Writes in place: containers see the file's inode through a bind mount.
fn write_if_changed(path: &Path, text: &str) -> Result<(), Error> {
    let written = UntrustedFile::create(path).and_then(|file| {
        if !file.has_content(text.as_bytes()) {
            file.overwrite(text.as_bytes())?;
        }
        file.set_mode(0o644)
    });
    written.map_err(|source| Error::File { what: "write", path: path.to_owned(), source })
}

/// The API server accepts any medium, but a misspelled "Memory" must not put the files on disk.
fn check_medium(medium: &str, pod: &Pod) -> Result<(), String> {
    let bytes = |size: &str| Amount::parse(size).map(|amount| amount.value());
    match medium.strip_prefix("HugePages-") {
        Some(size) if huge_pages(pod).keys().any(|requested| bytes(requested) == bytes(size)) => Ok(()),
        Some(size) => Err(format!("medium {medium} requires the pod to request hugepages-{size}")),
        None if matches!(medium, "" | "Memory" | "HugePages") => Ok(()),
        None => Err(format!("unknown storage medium {medium:?}: use Memory or HugePages, or omit the field")),
    }
}

/// The size of the pages for a medium: "HugePages-2Mi" names it, "HugePages" means the only one that the pod requests.
/// None for another medium.
fn huge_page_size(medium: &str, pod: &Pod) -> Result<Option<String>, String> {
    let Some(named) = medium.strip_prefix("HugePages") else { return Ok(None) };
    let requested: Vec<String> = huge_pages(pod).into_keys().collect();
    match (named.strip_prefix('-'), requested.as_slice()) {
        (Some(size), _) => Ok(Some(size.to_owned())),
        (None, [size]) => Ok(Some(size.clone())),
        (None, _) => Err(format!("medium {medium} requires the pod to request huge pages of a single size")),
    }
}

/// The size of a memory-backed emptyDir, as in `calculateEmptyDirMemorySize`.
fn memory_size(source: &EmptyDirVolumeSource, pod: &Pod, allocatable_bytes: Option<i64>) -> Option<i64> {
    let size_limit = source.size_limit.as_ref().map(|limit| limit.value());
    [size_limit, Some(pod_limits(pod).memory_bytes), allocatable_bytes]
        .into_iter()
        .flatten()
        .filter(|bytes| *bytes > 0)
        .min()
}

fn empty_dir(
    path: &Path,
    source: &EmptyDirVolumeSource,
    memory_bytes: Option<i64>,
    page_size: Option<&str>,
    fs_group: Option<i64>,
) -> io::Result<()> {
    let is_memory = source.medium == "Memory";
    // After a reboot the folder is there, and its mount is not.
    let is_new = !path.is_dir() || ((is_memory || page_size.is_some()) && !is_mount_point(path)?);
    // Kubernetes leaves a tmpfs the kernel's mode, that of /tmp.
    let mode = if is_memory { 0o1777 } else { 0o777 };
    fs::create_dir_all(path)?;
    if let Some(size) = page_size.filter(|_| is_new) {
        let options = format!("pagesize={size},mode=0777");
        mount(Some("hugetlbfs"), path, Some("hugetlbfs"), MsFlags::MS_NOSUID | MsFlags::MS_NODEV, Some(&*options))?;
    }
    if is_memory {
        mount_tmpfs(path, memory_bytes, mode)?;
    }
    if is_new {
        if let Some(group) = fs_group {
            std::os::unix::fs::chown(path, None, u32::try_from(group).ok())?;
        }
        let mode = if fs_group.is_some() { mode | 0o2000 } else { mode };
        fs::set_permissions(path, fs::Permissions::from_mode(mode))?;
    }
    Ok(())
}

fn mount_tmpfs(path: &Path, size_bytes: Option<i64>, mode: u32) -> io::Result<()> {
    if is_mount_point(path)? {
        return Ok(());
    }
    let size = size_bytes.map(|bytes| format!(",size={bytes}")).unwrap_or_default();
    let options = format!("mode={mode:o}{size}");
    let flags = MsFlags::MS_NOSUID | MsFlags::MS_NODEV;
    let mount_with = |options: &str| mount(Some("tmpfs"), path, Some("tmpfs"), flags, Some(options));
    // Kernels before 6.4 do not know `noswap`.
    Ok(mount_with(&format!("{options},noswap")).or_else(|_| mount_with(&options))?)
}

/// Whether another file system begins here.
pub fn is_mount_point(path: &Path) -> io::Result<bool> {
    let parent = path.parent().unwrap_or(path);
    Ok(fs::metadata(path)?.dev() != fs::metadata(parent)?.dev())
}

/// Checks a `hostPath`. Creates it if its type says so.
fn host_path(source: &HostPathVolumeSource) -> Result<PathBuf, String> {
    let path = PathBuf::from(&source.path);
    if !path.is_absolute() || path.components().any(|part| part == Component::ParentDir) {
        return Err(format!("hostPath \"{}\" must be an absolute path and must not contain \"..\"", source.path));
    }
    let kind = source.r#type.as_deref().unwrap_or("");
    let made = match kind {
        // A missing path becomes a directory, as in Kubernetes.
        "" | "DirectoryOrCreate" if !path.exists() => create_shared_dir(&path),
        "FileOrCreate" if !path.exists() => UntrustedFile::create(&path).and_then(|file| file.set_mode(0o644)),
        _ => Ok(()),
    };
    made.map_err(|error| format!("cannot create hostPath {}: {error}", source.path))?;
    let (is_wanted, wanted): (fn(&fs::FileType) -> bool, _) = match kind {
        "Directory" | "DirectoryOrCreate" => (fs::FileType::is_dir, "directory"),
        "File" | "FileOrCreate" => (fs::FileType::is_file, "file"),
        "Socket" => (fs::FileType::is_socket, "socket file"),
        "CharDevice" => (fs::FileType::is_char_device, "character device"),
        "BlockDevice" => (fs::FileType::is_block_device, "block device"),
        _ => return Ok(path),
    };
    let fits = fs::metadata(&path).is_ok_and(|found| is_wanted(&found.file_type()));
    if fits { Ok(path) } else { Err(format!("hostPath type check failed: {} is not a {wanted}", source.path)) }
}

#[cfg(test)]
mod tests {
    use proto::k8s::{
        core::v1::{HostAlias, PodSpec, ResourceRequirements},
        resource::Quantity,
    };

    use super::*;

    fn host(path: &Path, kind: &str) -> Result<PathBuf, String> {
        host_path(&HostPathVolumeSource { path: path.display().to_string(), r#type: Some(kind.into()) })
    }

    #[test]
    fn an_empty_dir_in_memory_has_the_sticky_bit_and_its_group_also_after_a_reboot() {
        if !crate::test_privileges::may_mount() {
            return skips::skip("root", "mounting is not permitted");
        }
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("volume");
        let source = EmptyDirVolumeSource { medium: "Memory".into(), ..Default::default() };
        for _boot in 0..2 {
            empty_dir(&path, &source, None, None, Some(123)).unwrap();
            let part = subpath::SubPathMount::new(&path, "new", dir.path().join("part")).unwrap();
            let found = fs::metadata(part.path()).unwrap();
            drop(part);
            subpath::unmount(&path).unwrap();
            assert_eq!((found.mode() & 0o7777, found.gid()), (0o3777, 123));
        }
    }

    /// A share that is mounted while its pod is removed would lose its files.
    #[tokio::test]
    async fn files_in_the_folder_of_a_share_are_not_removed() {
        let dir = tempfile::tempdir().unwrap();
        let volumes = Volumes::new(dir.path().into(), ClusterDns::default(), dir.path().join("none"));
        let share = volumes.pod_dir("1").unwrap().join("volumes/nfs/share");
        fs::create_dir_all(&share).unwrap();
        fs::write(share.join("file"), "").unwrap();
        let refused = volumes.remove("1").await.unwrap_err().to_string();
        assert!(refused.contains("volumes/nfs/share"), "{refused}");
        fs::remove_file(share.join("file")).unwrap();
        volumes.remove("1").await.unwrap();
        assert!(!volumes.pod_dir("1").unwrap().exists());
    }

    /// The files of an evicted pod filled the disk until somebody deleted the pod, and one pod after the other followed.
    #[tokio::test]
    async fn a_pod_that_has_ended_keeps_no_files_in_empty_dirs() {
        let dir = tempfile::tempdir().unwrap();
        let volumes = Volumes::new(dir.path().into(), ClusterDns::default(), dir.path().join("none"));
        let log = volumes.termination_log("1", "web", 0).unwrap();
        let claimed = volumes.pod_dir("1").unwrap().join("volumes/nfs/share/file");
        for file in [&volumes.empty_dir("1", "cache").unwrap().join("deep/file"), &log, &claimed] {
            fs::create_dir_all(file.parent().unwrap()).unwrap();
            fs::write(file, "x").unwrap();
        }
        volumes.remove_written_files("1").await.unwrap();
        assert!(!volumes.empty_dir("1", "cache").unwrap().exists() && log.exists() && claimed.exists());
        volumes.remove_written_files("1").await.unwrap();
    }

    #[tokio::test]
    async fn a_pod_with_deeply_nested_folders_is_removed() {
        let dir = tempfile::tempdir_in("/dev/shm").or_else(|_| tempfile::tempdir()).unwrap();
        let volumes = Volumes::new(dir.path().into(), ClusterDns::default(), dir.path().join("none"));
        for uid in ["ended", "deleted"] {
            let root = volumes.empty_dir(uid, "deep").unwrap();
            fs::create_dir_all(&root).unwrap();
            let mut directory = fs::File::open(root).unwrap();
            for _ in 0..20_000 {
                let nested = format!("/proc/self/fd/{}/d", std::os::fd::AsRawFd::as_raw_fd(&directory));
                fs::create_dir(&nested).unwrap();
                directory = fs::File::open(nested).unwrap();
            }
        }
        volumes.remove_written_files("ended").await.unwrap();
        volumes.remove("deleted").await.unwrap();
        assert!(!volumes.empty_dir("ended", "deep").unwrap().exists() && !volumes.pod_dir("deleted").unwrap().exists());
    }

    /// A container could fill the disk through them, whatever its limit was.
    #[tokio::test]
    async fn hosts_resolv_conf_and_termination_logs_count_until_the_pod_has_ended() {
        let dir = tempfile::tempdir().unwrap();
        let volumes = Volumes::new(dir.path().into(), ClusterDns::default(), dir.path().join("none"));
        let log = volumes.termination_log("1", "web", 0).unwrap();
        fs::create_dir_all(log.parent().unwrap()).unwrap();
        for file in [&volumes.pod_dir("1").unwrap().join(HOSTS), &volumes.pod_dir("1").unwrap().join(RESOLV_CONF), &log]
        {
            fs::write(file, "x".repeat(1 << 20) + "the end").unwrap();
        }
        assert!(volumes.disk_use_of_files("1").await.bytes >= 3 << 20);
        volumes.remove_written_files("1").await.unwrap();
        assert!(volumes.disk_use_of_files("1").await.bytes < 1 << 20);
        assert!(fs::read(&log).unwrap().ends_with(b"the end"));
    }

    #[test]
    fn host_network_pods_keep_their_host_aliases() {
        let dir = tempfile::tempdir().unwrap();
        let alias = HostAlias { ip: "192.0.2.9".into(), hostnames: vec!["db".into(), "db.example".into()] };
        let spec = PodSpec { host_network: true, host_aliases: vec![alias], ..Default::default() };
        let pod = Pod { spec: Some(spec), ..Default::default() };
        let volumes = Volumes::new(dir.path().into(), ClusterDns::default(), dir.path().join("none"));
        let made =
            PodFiles { hosts: dir.path().join("hosts"), resolv_conf: dir.path().join("r"), ..Default::default() };
        volumes.write_hosts(&pod, &[], &made).unwrap();
        let node = fs::read_to_string("/etc/hosts").unwrap_or_default();
        let expected = format!(
            "# Kubernetes-managed hosts file (host network).\n{node}\n# Entries added by HostAliases.\n192.0.2.9\tdb\tdb.example\n"
        );
        assert_eq!(fs::read_to_string(&made.hosts).unwrap(), expected);
    }

    #[test]
    fn files_for_containers_are_readable_by_all_users() {
        process_runtime::permissions::keep_files_private();
        let dir = tempfile::tempdir().unwrap();
        let mode = |path: &str| fs::metadata(dir.path().join(path)).unwrap().permissions().mode() & 0o777;
        host(&dir.path().join("host/made"), "DirectoryOrCreate").unwrap();
        host(&dir.path().join("host/file"), "FileOrCreate").unwrap();
        host(&dir.path().join("any/made"), "").unwrap();
        write_if_changed(&dir.path().join("hosts"), "127.0.0.1 localhost").unwrap();
        let file = atomic_writer::File { content: b"x".to_vec().into(), mode: 0o644, owner: None };
        create_dir(&dir.path().join("config"), 0o755).unwrap();
        atomic_writer::write(&dir.path().join("config"), &[("deep/key".to_owned(), file)].into(), None).unwrap();
        for made in ["host", "host/made", "any/made", "config/deep"] {
            assert_eq!(mode(made), 0o755, "{made}");
        }
        for made in ["host/file", "hosts", "config/deep/key"] {
            assert_eq!(mode(made), 0o644, "{made}");
        }
    }

    #[test]
    fn a_medium_of_huge_pages_has_the_size_that_the_pod_requests() {
        let limits = |sizes: &[&str]| {
            let limits = sizes.iter().map(|size| (format!("hugepages-{size}"), Quantity { string: "4Mi".into() }));
            let resources = ResourceRequirements { limits: limits.collect(), ..Default::default() };
            let container = Container { resources: Some(resources), ..Default::default() };
            Pod { spec: Some(PodSpec { containers: vec![container], ..Default::default() }), ..Default::default() }
        };
        assert_eq!(huge_page_size("Memory", &limits(&[])), Ok(None));
        assert_eq!(huge_page_size("HugePages", &limits(&["2Mi"])), Ok(Some("2Mi".to_owned())));
        assert_eq!(huge_page_size("HugePages-1Gi", &limits(&["2Mi", "1Gi"])), Ok(Some("1Gi".to_owned())));
        assert!(huge_page_size("HugePages", &limits(&["2Mi", "1Gi"])).is_err());
        let is_accepted = |medium: &str| check_medium(medium, &limits(&["2Mi"])).is_ok();
        assert_eq!(["", "Memory", "HugePages", "HugePages-2048Ki"].map(is_accepted), [true; 4]);
        assert_eq!(["memory", "HugePagesX", "HugePages-1Gi"].map(is_accepted), [false; 3]);
    }

    #[test]
    fn host_paths_are_checked_and_made_by_their_type() {
        let dir = tempfile::tempdir().unwrap();
        assert!(host(&dir.path().join("none"), "Directory").unwrap_err().contains("type check failed"));
        assert!(host(&dir.path().join("made"), "DirectoryOrCreate").unwrap().is_dir());
        assert!(host(&dir.path().join("file"), "FileOrCreate").unwrap().is_file());
        assert!(host(&dir.path().join("file"), "Directory").unwrap_err().contains("is not a directory"));
        assert!(host(Path::new("/a/../b"), "").is_err());
    }

    #[tokio::test]
    async fn no_path_is_built_from_an_invalid_name() {
        let dir = tempfile::tempdir().unwrap();
        let volumes = Volumes::new(dir.path().into(), ClusterDns::default(), dir.path().join("none"));
        let other = volumes.pod_dir("other").unwrap();
        fs::create_dir_all(&other).unwrap();
        for name in ["", "..", "other/.", other.to_str().unwrap()] {
            assert!(volumes.empty_dir("1", name).is_err() && volumes.image_folder("1", name).is_err(), "{name}");
            assert!(volumes.termination_log("1", name, 0).is_err() && volumes.sub_paths("1", name).is_err(), "{name}");
            assert!(volumes.remove(name).await.is_err() && volumes.discard(name).await.is_err(), "{name}");
        }
        assert!(other.exists());
    }

    #[tokio::test]
    async fn finished_pod_keeps_no_secrets_or_config_files() {
        let dir = tempfile::tempdir().unwrap();
        let volumes = Volumes::new(dir.path().into(), ClusterDns::default(), dir.path().join("none"));
        let root = volumes.pod_dir("1").unwrap().join("volumes");
        for kind in ["secret", "projected", "configmap", "downward-api"] {
            fs::create_dir_all(root.join(kind).join("a")).unwrap();
        }
        volumes.remove_written_files("1").await.unwrap();
        assert_eq!(fs::read_dir(root).unwrap().count(), 0);
    }
}

//! Pods with `hostUsers: false`: their user namespace, and mounts that show files with its ids.

use std::{
    fs::{self, File},
    io::{self, Read},
    os::{
        fd::{AsRawFd, OwnedFd},
        unix::fs::{FileTypeExt, PermissionsExt},
    },
    path::{Path, PathBuf},
    process::{Command, Stdio},
};

use nix::mount::{MsFlags, mount};
use rustix::{
    fs::CWD,
    mount::{MoveMountFlags, OpenTreeFlags},
};

use super::{programs, rootfs, sandbox::keep_namespace};
use crate::{IDS_PER_POD, Mount, RecursiveReadOnly};

/// Its name in `/proc`, and in the sandbox's folder.
pub const NAMESPACE: &str = "user";
/// Overlays take id-mapped layers since then.
pub const KERNEL_MIN: (u32, u32) = (5, 19);
/// Of util-linux. A process with threads cannot change its user namespace.
pub const PROGRAMS: [&str; 2] = ["unshare", "nsenter"];
const STAGING_DIR: &str = "/run/forestay-users";
/// They count towards the node's own limit.
const MOUNTS_MAX: usize = 1000;

fn command(name: &str) -> io::Result<Command> {
    let program =
        programs::find(name).ok_or_else(|| io::Error::other(format!("{name} is missing: install util-linux")));
    let mut command = Command::new(program?);
    command.env_clear().current_dir("/");
    Ok(command)
}

fn failure(stderr: &[u8]) -> io::Error {
    io::Error::other(String::from_utf8_lossy(stderr).trim().to_owned())
}

/// Makes a user namespace and these others, which belong to it, and keeps them in `dir`.
pub fn make_namespaces(dir: &Path, others: &[&str], first_host_id: u32) -> io::Result<()> {
    let (names, mut holder) = ([&[NAMESPACE], others].concat(), command("unshare")?);
    // It ends with its input, so also if the kubelet is killed.
    holder.args(names.iter().map(|name| format!("--{name}"))).args(["/bin/sh", "-c", "echo; read line"]);
    let mut holder = holder.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn()?;
    let process = PathBuf::from(format!("/proc/{}", holder.id()));
    let is_ready = holder.stdout.as_mut().is_some_and(|output| output.read_exact(&mut [0]).is_ok());
    let kept = is_ready.then(|| {
        let ids = format!("0 {first_host_id} {IDS_PER_POD}");
        ["uid_map", "gid_map"].iter().try_for_each(|file| fs::write(process.join(file), &ids))?;
        names.iter().try_for_each(|name| keep_namespace(&process, name, dir))
    });
    let ended = holder.wait_with_output()?;
    kept.unwrap_or_else(|| Err(failure(&ended.stderr)))
}

/// Writes a sysctl of the calling thread's namespaces as the pod's root: the node's root may not write those of IPC.
pub fn write_sysctl(dir: &Path, path: &str, value: &str) -> io::Result<()> {
    let mut write = command("nsenter")?;
    write.arg(format!("--user={}", dir.join(NAMESPACE).display()));
    let ended = write.args(["/bin/sh", "-c", r#"printf %s "$2" >"$1""#, "sh", path, value]).output()?;
    if ended.status.success() { Ok(()) } else { Err(failure(&ended.stderr)) }
}

/// Gives a process its pipes, so that it can open `/dev/stdout`. In a user namespace runc 1.1 does not.
pub fn give_pipes(pid: i32, owner: u32) -> io::Result<()> {
    let streams = (0..3).map(|number| PathBuf::from(format!("/proc/{pid}/fd/{number}")));
    let mut pipes = streams.filter(|path| path.metadata().is_ok_and(|found| found.file_type().is_fifo()));
    pipes.try_for_each(|pipe| std::os::unix::fs::chown(pipe, Some(owner), None))
}

/// The same as a line of shell for its own pipes, which `crun exec` 1.8 does not pass on.
pub fn line_that_gives_pipes(owner: u64) -> String {
    format!("for fd in /proc/$$/fd/[012]; do [ ! -p $fd ] || chown {owner} $fd; done; ")
}

/// A tmpfs with a copy of each mount of one container, until that is created. The OCI runtime reads them as the pod's root, who cannot enter the
/// kubelet's folder.
pub struct Staging {
    dir: PathBuf,
    namespace: File,
    count: usize,
}

/// Nothing is deleted file by file: the folder has the pod's volumes.
pub fn remove_staging(id: &str) -> io::Result<()> {
    let dir = Path::new(STAGING_DIR).join(id);
    rootfs::unmount(&dir)?;
    [dir.join(rootfs::ROOT), dir].iter().try_for_each(|folder| match fs::remove_dir(folder) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        removed => removed,
    })
}

/// For a container that has its own mounts now. An empty folder stays in the place of its root: `runc exec` begins there.
pub fn unmount_staging(id: &str) -> io::Result<()> {
    let dir = Path::new(STAGING_DIR).join(id);
    rootfs::unmount(&dir)?;
    fs::create_dir_all(dir.join(rootfs::ROOT))
}

impl Staging {
    pub fn make(id: &str, sandbox_dir: &Path, first_host_id: u32) -> io::Result<Self> {
        let dir = Path::new(STAGING_DIR).join(id);
        fs::create_dir_all(&dir)?;
        fs::set_permissions(STAGING_DIR, fs::Permissions::from_mode(0o711))?;
        let options = format!("mode=0710,gid={first_host_id},size=64k");
        mount(Some("staging"), &dir, Some("tmpfs"), MsFlags::empty(), Some(options.as_str()))?;
        mount(None::<&str>, &dir, None::<&str>, MsFlags::MS_PRIVATE, None::<&str>)?;
        // trusted: provided by the kernel
        Ok(Self { dir, namespace: File::open(sandbox_dir.join(NAMESPACE))?, count: 0 })
    }

    pub fn add_layer(&mut self, layer: &Path) -> io::Result<PathBuf> {
        self.attach(&self.copy(layer, true)?, None)
    }

    pub fn add_root(&mut self, root: &Path) -> io::Result<PathBuf> {
        self.attach(&self.copy(root, false)?, Some(rootfs::ROOT))
    }

    /// The result is read-only by itself: within a user namespace, runc 1.1 cannot make a mount so that has `nosuid`.
    pub fn add_mount(&mut self, mount: &Mount, is_mapped: bool) -> io::Result<Mount> {
        let copy = self.copy(&mount.host_path, is_mapped)?;
        if mount.read_only {
            let is_recursive = mount.recursive_read_only != RecursiveReadOnly::Disabled;
            set_attributes(&copy, is_recursive, &libc::mount_attr { attr_set: libc::MOUNT_ATTR_RDONLY, ..UNCHANGED })?;
        }
        Ok(Mount { host_path: self.attach(&copy, None)?, ..mount.clone() })
    }

    /// With `is_mapped`, what belongs to the node's root there belongs to the pod's, and so on.
    fn copy(&self, source: &Path, is_mapped: bool) -> io::Result<OwnedFd> {
        let how = OpenTreeFlags::OPEN_TREE_CLONE | OpenTreeFlags::OPEN_TREE_CLOEXEC | OpenTreeFlags::AT_RECURSIVE;
        let copy = rustix::mount::open_tree(CWD, source, how)?;
        // Or unmounting the copy would unmount what is below the original, too.
        set_attributes(&copy, true, &libc::mount_attr { propagation: MsFlags::MS_SLAVE.bits(), ..UNCHANGED })?;
        if is_mapped {
            let userns_fd = self.namespace.as_raw_fd().unsigned_abs().into();
            let mapping = libc::mount_attr { attr_set: libc::MOUNT_ATTR_IDMAP, userns_fd, ..UNCHANGED };
            set_attributes(&copy, true, &mapping).map_err(|error| {
                io::Error::other(format!(
                    "cannot map user and group IDs: {error}; the file system must support id-mapped mounts (tmpfs \
                     requires Linux 6.3; NFS is not supported)"
                ))
            })?;
        }
        Ok(copy)
    }

    fn attach(&mut self, copy: &OwnedFd, name: Option<&str>) -> io::Result<PathBuf> {
        self.count += 1;
        if self.count > MOUNTS_MAX {
            return Err(io::Error::other(format!(
                "the container has more than {MOUNTS_MAX} mounts and layers combined: use fewer mounts or layers"
            )));
        }
        let target = self.dir.join(name.map_or_else(|| self.count.to_string(), str::to_owned));
        match rustix::fs::FileType::from_raw_mode(rustix::fs::fstat(copy)?.st_mode).is_dir() {
            true => fs::create_dir(&target)?,
            false => drop(File::create(&target)?),
        }
        rustix::mount::move_mount(copy, "", CWD, &target, MoveMountFlags::MOVE_MOUNT_F_EMPTY_PATH)?;
        Ok(target)
    }
}

const UNCHANGED: libc::mount_attr = libc::mount_attr { attr_set: 0, attr_clr: 0, propagation: 0, userns_fd: 0 };

fn set_attributes(mount: &OwnedFd, is_recursive: bool, attributes: &libc::mount_attr) -> io::Result<()> {
    let flags = libc::AT_EMPTY_PATH | if is_recursive { libc::AT_RECURSIVE } else { 0 };
    let (path, size) = (c"".as_ptr(), size_of_val(attributes));
    #[allow(unsafe_code, reason = "a system call without a wrapper; it only reads the path and the attributes")]
    let answer = unsafe {
        libc::syscall(libc::SYS_mount_setattr, mount.as_raw_fd(), path, flags, std::ptr::from_ref(attributes), size)
    };
    Ok(nix::errno::Errno::result(answer).map(drop)?)
}

//! Local volumes whose path is a block device with a file system. Follows `pkg/volume/local` and `FormatAndMount`.
//!
//! Each pod has a mount of the device in its own folder. The kernel gives all of them the one file system, and closes it
//! with the last: nothing has to be counted or written down, and a kubelet that starts finds all as it is.
//!
//! Everything here blocks the thread. No program is killed half way, also not for a pod that is deleted.

use std::{
    fs::{self, File},
    io::{self, Seek, SeekFrom},
    os::unix::fs::{FileExt, FileTypeExt, MetadataExt, OpenOptionsExt},
    path::{Path, PathBuf},
    process::{Command, Output, Stdio},
};

use rustix::fs::{FlockOperation, flock};
use tracing::info;

use crate::is_mounted;

const DEFAULT_TYPE: &str = "ext4";
/// So much at each end of a device must be zeros before it is formatted.
const EMPTY_BYTES: u64 = 4 << 20;
/// The exit code of `blkid` that has found nothing.
const NO_SIGNATURE: i32 = 2;
/// The exit code of `fsck` that has left errors.
const ERRORS_LEFT: i32 = 4;

/// Why a device is not mounted, or does not grow.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error("{what}: {source}")]
    Io { what: &'static str, source: io::Error },
    #[error("cannot run {program}, which is required on the node: {source}")]
    Run { program: String, source: io::Error },
    #[error("{program} failed: {said}")]
    Failed { program: String, said: String },
    #[error("fsType {0:?} is not a valid file system type")]
    Type(String),
    #[error("the device has partitions: specify a partition instead of the whole device")]
    Partitions,
    #[error(
        "the device has no recognized file system, but is not empty. If you do not need the data, format the device on the node with mkfs.{0}"
    )]
    UnknownData(String),
    #[error("the device has no file system and cannot be formatted for a read-only mount")]
    UnformattedReadOnly,
    #[error("the device is mounted read-only and will become writable after the pods that are using it terminate")]
    MountedReadOnly,
    #[error("file systems of type {0:?} cannot be expanded")]
    CannotGrow(String),
}

fn io_error(what: &'static str) -> impl Fn(io::Error) -> Error {
    move |source| Error::Io { what, source }
}

/// How a pod wants a device.
#[derive(Clone, Debug, Default)]
pub struct DeviceMount {
    pub device: PathBuf,
    pub target: PathBuf,
    /// Empty: the one that it has.
    pub fs_type: String,
    pub options: Vec<String>,
    pub read_only: bool,
}

pub fn is_device(path: &Path) -> bool {
    fs::metadata(path).is_ok_and(|found| found.file_type().is_block_device())
}

impl DeviceMount {
    /// Mounts the device, unless it is mounted at the target. Formats it if it is empty.
    ///
    /// # Errors
    /// It has something else than a sound file system, or a program fails.
    pub fn mount(&self) -> Result<(), Error> {
        // It becomes part of a program's name.
        if !self.fs_type.chars().all(|letter| letter.is_ascii_alphanumeric()) {
            return Err(Error::Type(self.fs_type.clone()));
        }
        let device = lock(&self.device)?;
        if is_mounted(&self.target).map_err(io_error("cannot check whether the volume is mounted"))? {
            return Ok(());
        }
        let mut options: Vec<&str> = self.options.iter().flat_map(|option| option.split(',')).collect();
        options.retain(|option| !["ro", "rw"].contains(option));
        // All mounts of a file system must agree on this. A pod that only reads gets its files read-only from the runtime.
        let (fs_type, read_only) = match mounted(&device)? {
            Some(Mounted { read_only: true, .. }) if !self.read_only => return Err(Error::MountedReadOnly),
            Some(Mounted { fs_type, read_only }) => (fs_type, read_only),
            None => (self.prepare()?, self.read_only),
        };
        options.push(if read_only { "ro" } else { "rw" });
        fs::create_dir_all(&self.target).map_err(io_error("cannot create the mount point"))?;
        let mut command = Command::new("mount");
        // Without `-w` it falls back to reading on a device that cannot be written.
        command.args(["-t", &fs_type, "-o", &options.join(","), if read_only { "-r" } else { "-w" }, "--"]);
        run(command.arg(&self.device).arg(&self.target))
    }

    /// Checks the file system of a device that is not mounted, or makes it. Returns the type to mount it with.
    fn prepare(&self) -> Result<String, Error> {
        let found = file_system(&self.device)?;
        let fs_type = match self.fs_type.as_str() {
            "" => found.as_deref().unwrap_or(DEFAULT_TYPE),
            wanted => wanted,
        };
        match (&found, self.read_only) {
            (Some(_), true) => {}
            (Some(_), false) => repair(&self.device)?,
            (None, true) => return Err(Error::UnformattedReadOnly),
            (None, false) => make_file_system(&self.device, fs_type)?,
        }
        Ok(fs_type.to_owned())
    }
}

/// Gives the file system of a mounted device all its space. Follows `ResizeFs.Resize`.
///
/// # Errors
/// Its type cannot grow, or the program fails.
pub fn grow(device: &Path, target: &Path) -> Result<(), Error> {
    let locked = lock(device)?;
    let not_mounted =
        || Error::Io { what: "cannot check whether the volume is mounted", source: io::ErrorKind::NotFound.into() };
    match mounted(&locked)?.ok_or_else(not_mounted)?.fs_type.as_str() {
        "ext3" | "ext4" => run(Command::new("resize2fs").arg(device)),
        "xfs" => run(Command::new("xfs_growfs").arg("-d").arg(target)),
        "btrfs" => run(Command::new("btrfs").args(["filesystem", "resize", "max"]).arg(target)),
        other => Err(Error::CannotGrow(other.to_owned())),
    }
}

/// Mounts a folder at `target` with options, unless it is mounted there.
///
/// # Errors
/// What `mount` says.
pub fn bind(folder: &Path, options: &[String], target: &Path) -> Result<(), Error> {
    if is_mounted(target).map_err(io_error("cannot check whether the volume is mounted"))? {
        return Ok(());
    }
    fs::create_dir_all(target).map_err(io_error("cannot create the mount point"))?;
    // Otherwise what is mounted inside the folder would be unmounted there too, when the pod ends.
    run(Command::new("mount")
        .args(["--rbind", "--make-rslave", "-o", &options.join(","), "--"])
        .arg(folder)
        .arg(target))
}

/// Waits for others that work on the device, by the lock that udev heeds too. It lasts as long as the file.
fn lock(device: &Path) -> Result<File, Error> {
    // trusted: the block device of a PersistentVolume
    let file = File::open(device).map_err(io_error("cannot open the device"))?;
    flock(&file, FlockOperation::LockExclusive).map_err(|error| io_error("cannot lock the device")(error.into()))?;
    Ok(file)
}

/// The file system of a device that is mounted somewhere.
#[derive(Debug, PartialEq, Eq)]
struct Mounted {
    fs_type: String,
    read_only: bool,
}

fn mounted(device: &File) -> Result<Option<Mounted>, Error> {
    let number = device.metadata().map_err(io_error("cannot read the device number"))?.rdev();
    let shown = format!("{}:{}", rustix::fs::major(number), rustix::fs::minor(number));
    let mounts = fs::read("/proc/self/mountinfo").map_err(io_error("cannot list the mounts"))?;
    let of_device = |line: &str| {
        let (mount, file_system) = line.split_once(" - ")?;
        let mut fields = file_system.split(' ');
        let (fs_type, source, options) = (fields.next()?, fields.next()?, fields.next()?);
        // btrfs has numbers of its own.
        let is_source =
            || source.starts_with("/dev/") && fs::metadata(source).is_ok_and(|found| found.rdev() == number);
        let is_same = mount.split(' ').nth(2) == Some(shown.as_str()) || fs_type == "btrfs" && is_source();
        is_same.then(|| Mounted { fs_type: fs_type.to_owned(), read_only: options.split(',').next() == Some("ro") })
    };
    Ok(String::from_utf8_lossy(&mounts).lines().find_map(of_device))
}

/// The type of what is on a device; None if `blkid` knows none. Follows `getDiskFormat`.
pub fn file_system(device: &Path) -> Result<Option<String>, Error> {
    let mut command = Command::new("blkid");
    let found = output(command.args(["-p", "-s", "TYPE", "-s", "PTTYPE", "-o", "export"]).arg(device))?;
    match found.status.code() {
        Some(0) => {}
        Some(NO_SIGNATURE) => return Ok(None),
        _ => return Err(failed(&command, &found)),
    }
    let text = String::from_utf8_lossy(&found.stdout);
    let value = |key: &str| text.lines().find_map(|line| line.strip_prefix(key)).map(str::to_owned);
    if value("PTTYPE=").is_some() { Err(Error::Partitions) } else { Ok(value("TYPE=")) }
}

/// Mends what can be mended without asking. Other failures of `fsck` are left to `mount`, as in Kubernetes.
fn repair(device: &Path) -> Result<(), Error> {
    let mut command = Command::new("fsck");
    match output(command.arg("-a").arg(device)) {
        Ok(found) if found.status.code() == Some(ERRORS_LEFT) => Err(failed(&command, &found)),
        _ => Ok(()),
    }
}

fn make_file_system(device: &Path, fs_type: &str) -> Result<(), Error> {
    if !is_empty(device).map_err(io_error("cannot check whether the device is empty"))? {
        return Err(Error::UnknownData(fs_type.to_owned()));
    }
    info!(device = %device.display(), fs_type, "formatting an empty device");
    // Take a whole disk, and keep no blocks for root.
    let flags: &[&str] = if ["ext3", "ext4"].contains(&fs_type) { &["-F", "-m0"] } else { &[] };
    run(Command::new(format!("mkfs.{fs_type}")).args(flags).arg(device))
}

/// `blkid` also finds nothing on a device that it cannot read, in a database's raw data, and where a superblock is damaged.
fn is_empty(device: &Path) -> io::Result<bool> {
    // The kernel refuses this for a device that it uses itself.
    // trusted: the block device of a PersistentVolume
    let mut file = fs::OpenOptions::new().read(true).custom_flags(libc::O_EXCL).open(device)?;
    let size = file.seek(SeekFrom::End(0))?;
    let length = size.min(EMPTY_BYTES);
    let mut bytes = vec![0; usize::try_from(length).map_err(io::Error::other)?];
    for offset in [0, size - length] {
        file.read_exact_at(&mut bytes, offset)?;
        if bytes.iter().any(|byte| *byte != 0) {
            return Ok(false);
        }
    }
    Ok(true)
}

fn run(command: &mut Command) -> Result<(), Error> {
    let ended = output(command)?;
    if ended.status.success() { Ok(()) } else { Err(failed(command, &ended)) }
}

fn output(command: &mut Command) -> Result<Output, Error> {
    let ended = command.stdin(Stdio::null()).output();
    ended.map_err(|source| Error::Run { program: command.get_program().display().to_string(), source })
}

fn failed(command: &Command, ended: &Output) -> Error {
    /// It goes into an event.
    const LETTERS_MAX: usize = 600;
    let said = [&ended.stderr, &ended.stdout].map(|text| String::from_utf8_lossy(text)).join(" ");
    let said = said.split_whitespace().collect::<Vec<_>>().join(" ").chars().take(LETTERS_MAX).collect();
    Error::Failed { program: command.get_program().display().to_string(), said }
}

//! A container's files: an overlay of its image's layers and a folder of its own.

use std::{
    fs::{self, File},
    io::{self, Read},
    os::{
        fd::AsRawFd,
        unix::fs::{MetadataExt, PermissionsExt},
    },
    path::{Path, PathBuf},
    process::{Command, Stdio},
};

use files::file_tree::UntrustedFile;
use nix::{
    errno::Errno,
    mount::{MntFlags, MsFlags, umount2},
};
use rustix::fs::OFlags;

/// Below a container's folder.
pub const ROOT: &str = "rootfs";
pub const WRITTEN: &str = "upper";
pub const VOLUMES: &str = "volumes";
/// What is read of a file of accounts.
const FILE_BYTES_MAX: u64 = 1 << 20;
/// `cp` reports an error for each file, and an image can have millions.
const ERROR_BYTES_MAX: u64 = 300;

/// A path of an open file. It is short enough for all layers to fit into the options of a mount, and has none of their
/// separators.
pub fn short_path(file: &impl AsRawFd) -> PathBuf {
    format!("/proc/self/fd/{}", file.as_raw_fd()).into()
}

fn make_folder(path: PathBuf, owner: u32) -> io::Result<PathBuf> {
    fs::create_dir_all(&path)?;
    std::os::unix::fs::chown(&path, Some(owner), Some(owner))?;
    fs::set_permissions(&path, fs::Permissions::from_mode(0o755)).map(|()| path)
}

/// `layers` has the topmost first. `owner` is the node's id of the container's root. Returns the mount point.
pub fn mount(dir: &Path, layers: &[PathBuf], owner: u32) -> io::Result<PathBuf> {
    let made = |name: &str| make_folder(dir.join(name), owner);
    // trusted: a directory that the kubelet created
    let (root, upper, work) = (made(ROOT)?, File::open(made(WRITTEN)?)?, File::open(made("work")?)?);
    let empty = layers.is_empty().then(|| made("empty")).transpose()?;
    // trusted: a directory that the kubelet created
    let lower: Vec<File> = layers.iter().chain(&empty).map(File::open).collect::<io::Result<_>>()?;
    let short = |file: &File| short_path(file).display().to_string();
    let lower_dirs = lower.iter().map(short).collect::<Vec<_>>().join(":");
    let options = format!("lowerdir={lower_dirs},upperdir={},workdir={},index=off", short(&upper), short(&work));
    let mount =
        |options: &str| nix::mount::mount(Some("overlay"), &root, Some("overlay"), MsFlags::empty(), Some(options));
    // Without `volatile`, which Linux has since 5.10, each unmount syncs the node's whole disk.
    let mounted = mount(&format!("{options},volatile")).or_else(|_| mount(&options));
    mounted.map(|()| root).map_err(|error| {
        io::Error::other(format!(
            "cannot mount an overlay: {error}; the kubelet's directory must be on ext4, XFS or btrfs"
        ))
    })
}

/// Whether another file system is mounted there.
pub fn is_mounted(path: &Path) -> bool {
    let device = |path: &Path| path.metadata().ok().map(|found| found.dev());
    device(path).is_some_and(|own| path.parent().and_then(device) != Some(own))
}

/// Does nothing where nothing is mounted.
pub fn unmount(path: &Path) -> io::Result<()> {
    match umount2(path, MntFlags::MNT_DETACH | MntFlags::UMOUNT_NOFOLLOW) {
        Ok(()) | Err(Errno::EINVAL | Errno::ENOENT) => Ok(()),
        Err(error) => Err(error.into()),
    }
}

/// Opens a path as the container would find it: its links do not lead to the node's files.
fn open_inside(dir: &Path, path: &str, flags: OFlags) -> io::Result<File> {
    // trusted: a directory that the kubelet created
    Ok(image_store::open_in_root(File::open(dir.join(ROOT))?, Path::new(path), flags)?.into())
}

/// A file of a container that has not started; empty if there is none.
pub fn read(dir: &Path, path: &str) -> io::Result<String> {
    use io::ErrorKind::{InvalidInput, NotADirectory, NotFound};
    match open_inside(dir, path, OFlags::PATH).and_then(|file| UntrustedFile::new(file.into())) {
        Err(error) if matches!(error.kind(), NotFound | NotADirectory | InvalidInput) => Ok(String::new()),
        file => Ok(String::from_utf8_lossy(&file?.read_start(FILE_BYTES_MAX)?).into_owned()),
    }
}

/// Copies what the image has at this path into a new folder, for a container that has not started.
///
/// The folder in the overlay must not be mounted instead: a volume of the pod above it could put a link in its place.
pub fn image_volume(dir: &Path, path: &str, number: usize, owner: u32) -> io::Result<PathBuf> {
    let copy = make_folder(dir.join(VOLUMES).join(number.to_string()), owner)?;
    let source = match open_inside(dir, path, OFlags::PATH | OFlags::DIRECTORY) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(copy),
        opened => fs::read_link(short_path(&opened?))?,
    };
    let mut cp = Command::new("cp")
        .arg("-a")
        .arg(source.join("."))
        .arg(&copy)
        .stdin(Stdio::null())
        .stderr(Stdio::piped())
        .spawn()?;
    let mut errors = Vec::new();
    if let Some(mut stderr) = cp.stderr.take() {
        // The exit status decides, whether or not the messages can be read.
        let _ = stderr.by_ref().take(ERROR_BYTES_MAX).read_to_end(&mut errors);
        let _ = io::copy(&mut stderr, &mut io::sink());
    }
    match cp.wait()?.success() {
        true => Ok(copy),
        false => Err(io::Error::other(String::from_utf8_lossy(&errors).trim().to_owned())),
    }
}

//! What the harness needs from its host: tools, Forestay's binaries and a cache directory.

use std::{
    env, fs,
    os::unix::fs::{MetadataExt, PermissionsExt},
    path::{Path, PathBuf},
    process::Command,
};

use anyhow::{Context as _, ensure};
use nix::unistd::geteuid;
use tempfile::TempDir;

use crate::kernel::build_folder;

/// A command, its Debian package and its Fedora package.
type Tool = (&'static str, &'static str, &'static str);

const TOOLS: [Tool; 4] = [
    ("qemu-system-x86_64", "qemu-system-x86", "qemu-system-x86-core"),
    ("mkfs.ext4", "e2fsprogs", "e2fsprogs"),
    ("busybox", "busybox-static", "busybox"),
    ("setpriv", "util-linux", "util-linux"),
];

/// Checks that this host can run machines from an existing guest image.
pub(crate) fn check_can_run() -> anyhow::Result<()> {
    ensure!(env::consts::ARCH == "x86_64", "cannot start virtual machines: they are supported on x86-64 only");
    let missing: Vec<Tool> = TOOLS.into_iter().filter(|tool| find_tool(tool.0).is_none()).collect();
    let (commands, debian, fedora): (Vec<_>, Vec<_>, Vec<_>) = missing.into_iter().collect();
    ensure!(
        commands.is_empty(),
        "cannot start virtual machines without {}: run `apt-get install {}` or `dnf install {}`",
        commands.join(", "),
        debian.join(" "),
        fedora.join(" ")
    );
    // It is copied into the initramfs and the pod image without libraries.
    let libraries = Command::new("ldd").args(find_tool("busybox")).output();
    ensure!(
        !libraries.is_ok_and(|output| String::from_utf8_lossy(&output.stdout).contains("=>")),
        "cannot start virtual machines with a dynamically linked busybox: run `apt-get install busybox-static`"
    );
    Ok(())
}

/// Checks that this host and user can build the guest image.
pub(crate) fn check_can_build() -> anyhow::Result<()> {
    ensure!(
        find_tool("mmdebstrap").is_some(),
        "cannot build the guest image without mmdebstrap: run `apt-get install mmdebstrap`, or run \
         `cluster-in-vms build-image DIR` on a Debian host, copy DIR here and pass --guest-image DIR"
    );
    ensure!(
        geteuid().is_root(),
        "only root can build the guest image: run `sudo cluster-in-vms build-image DIR` once, then pass --guest-image DIR"
    );
    Ok(())
}

fn find_tool(name: &str) -> Option<PathBuf> {
    let path = env::var_os("PATH").unwrap_or_default();
    let directories = env::split_paths(&path).chain(["/usr/sbin", "/sbin"].map(PathBuf::from));
    directories.map(|directory| directory.join(name)).find(|path| path.is_file())
}

/// Creates the directory for images, templates and logs. Development builds keep it in Cargo's target directory.
pub(crate) fn cache() -> anyhow::Result<PathBuf> {
    let configured = env::var_os("XDG_CACHE_HOME").map(PathBuf::from).filter(|path| path.is_absolute());
    let user = configured.or_else(|| Some(env::home_dir()?.join(".cache"))).map(|cache| cache.join("forestay"));
    let target = build_folder().ok();
    let cache = target.clone().or(user).context("cannot find a cache directory: set XDG_CACHE_HOME")?.join("vm");
    let cache = fs::create_dir_all(&cache)
        .and_then(|()| cache.canonicalize())
        .with_context(|| format!("cannot create {} (set XDG_CACHE_HOME to use another directory)", cache.display()))?;
    // The owner of a target directory already controls this binary.
    ensure!(
        target.is_some() || cache.metadata()?.uid() == geteuid().as_raw(),
        "{} belongs to another user: set XDG_CACHE_HOME to a directory of your own",
        cache.display()
    );
    Ok(cache)
}

/// A temporary directory that other users cannot enter, whatever the umask is.
pub(crate) fn private_directory(prefix: &str) -> anyhow::Result<TempDir> {
    let directory = tempfile::Builder::new().prefix(prefix).permissions(fs::Permissions::from_mode(0o700)).tempdir();
    directory.context("cannot create a temporary directory (set TMPDIR to use another location)")
}

/// The directory of the running binary.
pub(crate) fn own_directory() -> anyhow::Result<PathBuf> {
    let binary = env::current_exe().context("find this binary")?;
    binary.parent().map(Path::to_owned).context("this binary has no directory")
}

/// Finds `vm-agent` in an archive or a build, in an installation, or above a test binary.
pub(crate) fn agent() -> anyhow::Result<PathBuf> {
    let own = own_directory()?;
    let installed = ["vm-agent", "../libexec/forestay/vm-agent"].map(|path| own.join(path));
    let target = build_folder().ok();
    let above =
        own.ancestors().take_while(|directory| target.as_ref().is_some_and(|target| directory.starts_with(target)));
    installed
        .into_iter()
        .chain(above.map(|directory| directory.join("vm-agent")))
        .find(|path| path.is_file())
        .with_context(|| {
            format!("vm-agent is missing from {}: reinstall Forestay, or run `deploy/build tests`", own.display())
        })
}

//! The image that machines boot from, and how QEMU runs them: on KVM, or emulated.

use std::{
    fs,
    hash::{DefaultHasher, Hash, Hasher},
    os::unix::fs::PermissionsExt,
    path::{Path, PathBuf},
    process::Stdio,
    time::Duration,
};

use anyhow::{Context as _, ensure};
use nix::unistd::{AccessFlags, access};
use tokio::process::Command;

use crate::{host, kernel::File, scripts};

/// With KVM a kernel boots within a second on an idle host. Where KVM exists but does not work, the boot hangs.
const KVM_PROBE_TIMEOUT: Duration = Duration::from_secs(20);
/// Size of the disk with programs. It is fixed, because templates are saved before its content is known.
pub(crate) const PROGRAMS_MB: u32 = 1024;

/// The files of an exported image, in the order in which `image/build` prints them.
const FILES: [&str; 3] = ["kernel", "initramfs", "disk"];

#[derive(Clone, Debug)]
pub(crate) enum ImageSource {
    /// Built on first use and cached, optionally with the kernel from a Debian package file.
    Build { kernel: Option<PathBuf> },
    /// A directory written by [`export`].
    Exported(PathBuf),
}

impl Default for ImageSource {
    fn default() -> Self {
        Self::Build { kernel: None }
    }
}

#[derive(Clone, Debug)]
pub(crate) struct Image {
    pub kernel: PathBuf,
    pub initramfs: PathBuf,
    /// The root file system: shared by all machines, read-only.
    pub disk: PathBuf,
    /// The directory for this image's templates.
    pub templates: PathBuf,
    pub accelerator: Accelerator,
    /// QEMU's version and the processor. A template can be resumed on the same ones only.
    pub host: String,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Accelerator {
    Kvm,
    Emulation,
}

/// Builds the machines' image ahead of the first testbed, for a program that leaves the host's network before that.
///
/// # Errors
/// If Debian's packages cannot be fetched.
pub async fn build_image() -> anyhow::Result<()> {
    Image::prepare(&ImageSource::default()).await.map(drop)
}

/// Builds the image and copies it to a new directory that every user can read.
pub(crate) async fn export(kernel: Option<&Path>, to: &Path) -> anyhow::Result<()> {
    ensure!(!to.exists(), "{} already exists: remove it, or choose another directory", to.display());
    let to = std::path::absolute(to)?;
    let parent = to.parent().unwrap_or(&to);
    let draft = fs::create_dir_all(parent)
        .and_then(|()| tempfile::Builder::new().permissions(fs::Permissions::from_mode(0o700)).tempdir_in(parent));
    let draft = draft.with_context(|| format!("create {}", to.display()))?;
    for (from, name) in build(kernel).await?.iter().zip(FILES) {
        let copy = draft.path().join(name);
        fs::copy(from, &copy).with_context(|| format!("copy {} to {}", from.display(), to.display()))?;
        fs::set_permissions(copy, fs::Permissions::from_mode(0o644))?;
    }
    fs::set_permissions(&draft, fs::Permissions::from_mode(0o755))?;
    fs::rename(&draft, &to).with_context(|| format!("create {}", to.display()))
}

async fn build(kernel: Option<&Path>) -> anyhow::Result<[PathBuf; 3]> {
    let arguments = [host::cache()?.display().to_string()];
    let paths = script("build", arguments, kernel).await.context("build the guest image")?;
    paths.lines().map(PathBuf::from).collect::<Vec<_>>().try_into().ok().context("parse the output of image/build")
}

/// The files of an exported image, and a hash that changes when they are replaced.
fn open_exported(directory: &Path) -> anyhow::Result<([PathBuf; 3], u64)> {
    let directory = std::path::absolute(directory)?;
    let (files, mut hasher) = (FILES.map(|name| directory.join(name)), DefaultHasher::new());
    for file in &files {
        let metadata = fs::File::open(file).and_then(|file| file.metadata()).with_context(|| {
            format!("cannot read {} (create a guest image with `cluster-in-vms build-image`)", file.display())
        })?;
        (file, metadata.len(), metadata.modified()?).hash(&mut hasher);
    }
    Ok((files, hasher.finish()))
}

impl Image {
    /// Builds the image if it does not exist; that takes minutes.
    pub(crate) async fn prepare(source: &ImageSource) -> anyhow::Result<Self> {
        let (cache, host) = (host::cache()?, host_version().await?);
        let (templates, [kernel, initramfs, disk]) = match source {
            ImageSource::Build { kernel } => {
                let files = build(kernel.as_deref()).await?;
                (files[2].with_file_name(""), files)
            }
            ImageSource::Exported(directory) => {
                let (files, hash) = open_exported(directory)?;
                (cache.join(format!("image-exported-{hash:016x}")), files)
            }
        };
        fs::create_dir_all(&templates).with_context(|| format!("create {}", templates.display()))?;
        let mut image = Self { kernel, initramfs, disk, templates, accelerator: Accelerator::Emulation, host };
        if image.boots_on_kvm(&cache).await? {
            image.accelerator = Accelerator::Kvm;
        }
        Ok(image)
    }

    /// Tried once per boot of the host: /dev/kvm may exist and not work.
    async fn boots_on_kvm(&self, cache: &Path) -> anyhow::Result<bool> {
        // Not cached, because the user may be given access later.
        if access("/dev/kvm", AccessFlags::R_OK | AccessFlags::W_OK).is_err() {
            return Ok(false);
        }
        let boot = fs::read_to_string("/proc/sys/kernel/random/boot_id").context("read the boot id")?;
        let result = cache.join(format!("kvm-{}", boot.trim()));
        if let Ok(known) = fs::read_to_string(&result) {
            return Ok(known == "yes");
        }
        let probe = Command::new("qemu-system-x86_64")
            .args(["-accel", "kvm", "-cpu", "host", "-m", "256", "-nodefaults", "-no-reboot", "-display", "none"])
            .arg("-kernel")
            .arg(&self.kernel)
            .arg("-initrd")
            .arg(&self.initramfs)
            .args(["-append", "quiet panic=-1 no_timer_check machine.probe"])
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            .kill_on_drop(true)
            .status();
        let boots = matches!(tokio::time::timeout(KVM_PROBE_TIMEOUT, probe).await, Ok(Ok(status)) if status.success());
        fs::write(&result, if boots { "yes" } else { "no" }).context("save whether KVM works")?;
        Ok(boots)
    }
}

async fn host_version() -> anyhow::Result<String> {
    let version = Command::new("qemu-system-x86_64").arg("--version").output().await.context("read QEMU's version")?;
    let version = String::from_utf8_lossy(&version.stdout).into_owned();
    ensure!(
        !is_too_old(&version),
        "{} is too old: install QEMU 7.2 or newer",
        version.lines().next().unwrap_or_default()
    );
    let processor = fs::read_to_string("/proc/cpuinfo").context("read /proc/cpuinfo")?;
    let lines = processor.lines().filter(|line| line.starts_with("model name") || line.starts_with("flags"));
    Ok(lines.take(2).fold(version, |text, line| text + line))
}

/// QEMU 7.2 added `-netdev stream`.
fn is_too_old(version: &str) -> bool {
    let numbers = version.split(|c: char| !c.is_ascii_digit()).filter_map(|number| number.parse::<u32>().ok());
    numbers.take(2).lt([7, 2])
}

pub(crate) fn create_sparse_file(path: &Path, megabytes: u32) -> anyhow::Result<()> {
    let created = fs::File::create(path).and_then(|file| file.set_len(u64::from(megabytes) << 20));
    created.with_context(|| format!("create {}", path.display()))
}

/// Writes the disk with the testbed's programs, which machines mount on `/opt`. `to` is relative to that.
pub(crate) async fn pack_programs(disk: &Path, files: &[File]) -> anyhow::Result<()> {
    create_sparse_file(disk, PROGRAMS_MB)?;
    let files = files.iter().map(|file| format!("{}={}", file.from.display(), file.to));
    script("programs", [disk.display().to_string()].into_iter().chain(files), None)
        .await
        .context("write the disk with programs")?;
    Ok(())
}

async fn script(
    name: &str,
    arguments: impl IntoIterator<Item = String>,
    kernel: Option<&Path>,
) -> anyhow::Result<String> {
    let root = host::private_directory("vm-scripts-")?;
    scripts::unpack(scripts::IMAGE, root.path())?;
    // Through bash, because the temporary directory may be mounted noexec.
    // When this process ends, `timeout 0` relays the signal to the whole process group.
    let output = Command::new("setpriv")
        .args(["--pdeathsig", "TERM", "timeout", "0", "bash"])
        .arg(root.path().join("tests/vm/image").join(name))
        .args(arguments)
        .envs(kernel.map(|kernel| ("FORESTAY_VM_KERNEL", kernel)))
        .stdin(Stdio::null())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .process_group(0)
        .output()
        .await
        .context("start setpriv")?;
    ensure!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr).trim());
    Ok(String::from_utf8(output.stdout)?)
}

#[cfg(test)]
mod tests {
    #[test]
    fn qemu_before_7_2_is_too_old() {
        let versions = ["6.2.0 (Debian 1:6.2)", "7.1.0", "7.2.22", "10.0.2"];
        assert_eq!(
            versions.map(|v| super::is_too_old(&format!("QEMU emulator version {v}"))),
            [true, true, false, false]
        );
    }
}

//! The image that machines boot from, and how QEMU runs them: on KVM, or emulated.

use std::{
    fs,
    path::{Path, PathBuf},
    process::Stdio,
    time::Duration,
};

use anyhow::{Context as _, ensure};
use tokio::process::Command;

use crate::kernel::{File, build_folder};

/// With KVM a kernel boots within a second on an idle host. Where KVM exists but does not work, the boot hangs.
const KVM_PROBE_TIMEOUT: Duration = Duration::from_secs(20);
/// Size of the disk with programs. It is fixed, because templates are saved before its content is known.
pub(crate) const PROGRAMS_MB: u32 = 1024;

#[derive(Clone, Debug)]
pub(crate) struct Image {
    pub kernel: PathBuf,
    pub initramfs: PathBuf,
    /// The root file system: shared by all machines, read-only.
    pub disk: PathBuf,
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
    Image::prepare().await.map(drop)
}

impl Image {
    /// Builds the image if it does not exist; that takes minutes.
    pub(crate) async fn prepare() -> anyhow::Result<Self> {
        let cache = build_folder()?.join("vm");
        let paths = script("build", [cache.display().to_string()]).await.context("build the machines' image")?;
        let [kernel, initramfs, disk] = paths
            .lines()
            .map(PathBuf::from)
            .collect::<Vec<_>>()
            .try_into()
            .ok()
            .context("parse the output of image/build")?;
        let mut image =
            Self { kernel, initramfs, disk, accelerator: Accelerator::Emulation, host: host_version().await? };
        if image.boots_on_kvm(&cache).await? {
            image.accelerator = Accelerator::Kvm;
        }
        Ok(image)
    }

    /// Tried once per boot of the host: /dev/kvm may exist and not work.
    async fn boots_on_kvm(&self, cache: &Path) -> anyhow::Result<bool> {
        if !Path::new("/dev/kvm").exists() {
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
    let processor = fs::read_to_string("/proc/cpuinfo").context("read /proc/cpuinfo")?;
    let lines = processor.lines().filter(|line| line.starts_with("model name") || line.starts_with("flags"));
    Ok(lines.take(2).fold(String::from_utf8_lossy(&version.stdout).into_owned(), |text, line| text + line))
}

pub(crate) fn create_sparse_file(path: &Path, megabytes: u32) -> anyhow::Result<()> {
    let created = fs::File::create(path).and_then(|file| file.set_len(u64::from(megabytes) << 20));
    created.with_context(|| format!("create {}", path.display()))
}

/// Writes the disk with the testbed's programs, which machines mount on `/opt`. `to` is relative to that.
pub(crate) async fn pack_programs(disk: &Path, files: &[File]) -> anyhow::Result<()> {
    create_sparse_file(disk, PROGRAMS_MB)?;
    let files = files.iter().map(|file| format!("{}={}", file.from.display(), file.to));
    script("programs", [disk.display().to_string()].into_iter().chain(files))
        .await
        .context("write the disk with programs")?;
    Ok(())
}

async fn script(name: &str, arguments: impl IntoIterator<Item = String>) -> anyhow::Result<String> {
    let output =
        Command::new(crate::package().join("image").join(name)).args(arguments).stdin(Stdio::null()).output().await?;
    ensure!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr).trim());
    Ok(String::from_utf8(output.stdout)?)
}

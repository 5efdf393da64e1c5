//! The kernels of guests, and how to boot them.

use std::{
    env, fs,
    os::unix::fs::MetadataExt,
    path::{Path, PathBuf},
    process::Command,
};

use anyhow::{Context as _, bail};
use nix::unistd::Uid;

use crate::clock;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kernel {
    /// Debian's user-mode Linux: boots in two seconds, and runs programs at native speed. One processor. It has IPVS, but no
    /// nftables for IP.
    UserMode,
    /// Debian's cloud kernel on an emulated processor: complete, and ten times slower.
    Emulated,
}

/// A file to copy into a guest. Programs are copied with their libraries.
#[derive(Clone, Debug)]
pub struct File {
    pub from: PathBuf,
    /// Its absolute path in the guest.
    pub to: String,
}

impl File {
    /// The running program, for tests that run themselves in a guest.
    ///
    /// # Errors
    /// If its path is unknown.
    pub fn this_program(to: &str) -> anyhow::Result<Self> {
        Ok(Self { from: env::current_exe().context("find this program")?, to: to.to_owned() })
    }
}

impl Kernel {
    /// User-mode Linux if it runs on this processor, and the emulated kernel otherwise.
    pub fn fastest() -> Self {
        if has_amx() { Self::Emulated } else { Self::UserMode }
    }

    /// Checks that this host can boot guests with this kernel.
    ///
    /// # Errors
    /// What is missing, for the message of a skipped test.
    pub fn check_available(self) -> anyhow::Result<()> {
        if env::consts::ARCH != "x86_64" {
            bail!("cannot boot guests: they are supported on x86-64 only");
        }
        if self == Self::UserMode && has_amx() {
            bail!("cannot boot user-mode Linux on a processor with AMX: use the emulated kernel");
        }
        let (tool, package) = match self {
            Self::UserMode => ("linux.uml", "user-mode-linux"),
            Self::Emulated => ("qemu-system-x86_64", "qemu-system-x86"),
        };
        for (tool, package) in [(tool, package), ("busybox", "busybox-static"), ("nft", "nftables"), ("ip", "iproute2")]
        {
            let folders = env::var_os("PATH").unwrap_or_default();
            let sbin = ["/usr/sbin", "/sbin"].map(PathBuf::from);
            if !env::split_paths(&folders).chain(sbin).any(|folder| folder.join(tool).exists()) {
                bail!("cannot boot guests: {tool} is missing (Debian: apt-get install {package})");
            }
        }
        Ok(())
    }

    /// Writes the initramfs; returns the path of the kernel.
    pub(crate) fn prepare(self, files: &[File], initramfs: &Path) -> anyhow::Result<String> {
        let name = match self {
            Self::UserMode => "user-mode",
            Self::Emulated => "emulated",
        };
        let script = crate::package().join("initramfs");
        let files = files.iter().map(|file| format!("{}={}", file.from.display(), file.to));
        let output = Command::new(&script)
            .arg(build_folder()?.join("vm"))
            .arg(name)
            .arg(initramfs)
            .args(files)
            .output()
            .with_context(|| format!("run {}", script.display()))?;
        if !output.status.success() {
            bail!("write a guest's initramfs: {}", String::from_utf8_lossy(&output.stderr).trim());
        }
        Ok(String::from_utf8_lossy(&output.stdout).trim().to_owned())
    }

    /// The command that boots a guest. Its standard input and output are the serial line for commands; the console is a file.
    pub(crate) fn command(self, kernel: &str, folder: &Path) -> Command {
        let initramfs = folder.join("initramfs").display().to_string();
        let console = folder.join("console").display().to_string();
        // The guest ends with the thread that started it.
        let mut command = Command::new("setpriv");
        command.args(["--pdeathsig", "KILL"]);
        match self {
            Self::UserMode => {
                // It forks processes that would outlive it. A PID namespace ends with its first process.
                command.args(["unshare", "--pid", "--fork", "--kill-child"]);
                if !Uid::effective().is_root() {
                    command.arg("--map-root-user");
                }
                command.args([kernel, "mem=768M", "quiet", "con=null", "ssl=null"]).args([
                    "con0=null,fd:2".to_owned(),
                    "ssl0=fd:0,fd:1".to_owned(),
                    "vm.line=ttyS0".to_owned(),
                    format!("initrd={initramfs}"),
                    format!("uml_dir={}", folder.display()),
                ]);
            }
            Self::Emulated => {
                let boot = format!(
                    "console=ttyS0 quiet panic=-1 no_timer_check mitigations=off random.trust_cpu=on vm.line=ttyS1{}",
                    clock::kernel_parameters()
                );
                command
                    .args(["qemu-system-x86_64", "-machine", "pc", "-cpu", "Nehalem"])
                    // Unbounded, the translated code takes a gigabyte. With a thread for each CPU, QEMU 7.2 can keep
                    // running a breakpoint that Linux has removed while patching its own code, and the guest hangs.
                    .args(["-accel", "tcg,thread=single,tb-size=128", "-smp", "2", "-m", "768"])
                    .args(["-nodefaults", "-no-reboot", "-display", "none"])
                    .args(["-kernel", kernel, "-initrd", &initramfs, "-append", &boot])
                    .args(["-serial", &format!("file:{console}"), "-serial", "stdio"]);
            }
        }
        command
    }
}

/// On such processors, Debian 12's user-mode Linux fails to restore the floating-point registers of its first process.
fn has_amx() -> bool {
    fs::read_to_string("/proc/cpuinfo").is_ok_and(|info| info.split_whitespace().any(|flag| flag == "amx_tile"))
}

/// Cargo's target folder, found by the files that cargo keeps in it. `cargo clean` removes what is kept there.
pub(crate) fn build_folder() -> anyhow::Result<PathBuf> {
    let program = env::current_exe().context("find this program")?;
    let marked = program.ancestors().find(|directory| is_target_directory(directory));
    marked.map(Path::to_owned).with_context(|| format!("{} is not in a target folder of cargo", program.display()))
}

/// Cargo tags only directories that it created, other tools write the same tag, and anyone can create files in /tmp.
fn is_target_directory(directory: &Path) -> bool {
    let owner = |path: &Path| fs::symlink_metadata(path).ok().map(|metadata| metadata.uid());
    [("CACHEDIR.TAG", "created by cargo"), (".rustc_info.json", "")].iter().any(|(name, content)| {
        let marker = directory.join(name);
        [Some(0), owner(directory)].contains(&owner(&marker))
            && fs::read_to_string(marker).is_ok_and(|text| text.contains(content))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_cargos_cache_is_a_target_directory() {
        build_folder().unwrap();
        let other = tempfile::tempdir().unwrap();
        fs::write(other.path().join("CACHEDIR.TAG"), "Signature: 8a477f597d28d172789f06886806bc55").unwrap();
        assert!(!is_target_directory(other.path()));
    }
}

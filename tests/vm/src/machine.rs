//! One machine of a testbed: a QEMU process, its disk, and the connection to its guest agent.

use std::{
    fs,
    io::ErrorKind,
    net::Ipv4Addr,
    os::unix::fs::symlink,
    path::{Path, PathBuf},
    process::{ExitStatus, Stdio},
    sync::{
        Arc, Mutex,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use anyhow::{Context as _, anyhow, bail, ensure};
use nix::sys::signal::{Signal, kill};
use serde_json::json;
use tokio::process::{Child, Command};

pub use crate::deprecated::machine::*;
use crate::{
    agent::{AgentClient, VIRTIO_PORT},
    clock,
    forwarding::MachineAddress,
    hardware::{Hardware, ROOT_DRIVE, Throttle},
    image::{Accelerator, Image, create_sparse_file},
    process::pid,
    qmp,
    template::Template,
};

/// An emulated machine takes minutes to boot on a busy host.
pub(crate) const BOOT_TIMEOUT: Duration = Duration::from_secs(900);
/// Longer than its services may take to stop.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(600);
/// Options of mkfs. No blocks are reserved for root: everything runs as root, and a full disk must be full for it.
pub(crate) const MKFS_OPTIONS: [&str; 5] = ["-q", "-m", "0", "-E", "lazy_itable_init=1"];
/// In a machine's folder: a link to a log that is kept when the folder is removed.
pub const CONSOLE_LOG: &str = "console.log";
/// Lines of the console in error messages.
const CONSOLE_LINES: usize = 30;

#[derive(Clone, Debug)]
pub struct MachineSpec {
    pub name: String,
    /// Network segment. Machines of one segment share a switch; a router connects the segments.
    pub segment: u8,
    pub memory_mb: u32,
    /// Size of the writable disk. Its file is sparse.
    pub disk_mb: u32,
    /// systemd units that are masked.
    pub without: Vec<String>,
}

#[derive(Debug)]
pub struct Machine {
    #[deprecated(note = "use `spec()`")]
    pub design: MachineSpec,
    pub(crate) address: MachineAddress,
    pub(crate) hardware: Hardware,
    throttle: Throttle,
    folder: PathBuf,
    image: Image,
    process: Option<Child>,
    agent: CurrentAgent,
}

/// The connection to a machine's agent while it is on. Clones stay valid when the machine is switched off and on.
#[derive(Clone, Debug, Default)]
pub(crate) struct CurrentAgent {
    client: Arc<Mutex<Option<AgentClient>>>,
    is_paused: Arc<AtomicBool>,
}

/// Ordered from most to least responsive.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum State {
    Running,
    Paused,
    Off,
}

impl State {
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Running => "running",
            Self::Paused => "paused",
            Self::Off => "off",
        }
    }
}

impl CurrentAgent {
    /// `None` while the machine is off.
    pub(crate) fn get(&self) -> Option<AgentClient> {
        self.client.lock().expect("nothing panics with this lock held").clone()
    }

    pub(crate) fn state(&self) -> State {
        // QEMU exits, and closes the connection, when the guest panics or shuts itself down.
        match self.get().filter(|agent| !agent.is_closed()) {
            None => State::Off,
            Some(_) if self.is_paused.load(Ordering::Relaxed) => State::Paused,
            Some(_) => State::Running,
        }
    }

    fn set(&self, agent: Option<AgentClient>) {
        *self.client.lock().expect("nothing panics with this lock held") = agent;
        self.is_paused.store(false, Ordering::Relaxed);
    }
}

impl Machine {
    /// A machine that is off and has no disk yet. Its folder must exist before it is switched on.
    #[expect(deprecated, reason = "code outside of this file uses `spec()`")]
    pub(crate) fn new(spec: MachineSpec, address: MachineAddress, folder: PathBuf, image: Image) -> Self {
        Self {
            design: spec,
            address,
            hardware: Hardware::default(),
            throttle: Throttle::default(),
            folder,
            image,
            process: None,
            agent: CurrentAgent::default(),
        }
    }

    /// As [`Machine::new`], with a folder below that of its testbed.
    pub(crate) fn create(
        spec: MachineSpec,
        address: MachineAddress,
        testbed: &Path,
        logs: &Path,
        image: Image,
    ) -> anyhow::Result<Self> {
        let folder = testbed.join(&spec.name);
        fs::create_dir(&folder).with_context(|| format!("create {}", folder.display()))?;
        symlink(logs.join(format!("{}.log", spec.name)), folder.join(CONSOLE_LOG))?;
        Ok(Self::new(spec, address, folder, image))
    }

    #[expect(deprecated, reason = "code outside of this file uses `spec()`")]
    pub fn spec(&self) -> &MachineSpec {
        &self.design
    }

    /// Deletes its disk. The next start is that of a new machine.
    ///
    /// # Errors
    /// If it is on.
    pub async fn replace_disk(&self) -> anyhow::Result<()> {
        ensure!(self.process.is_none(), "{} is on", self.spec().name);
        match tokio::fs::remove_file(self.disk()).await {
            Err(error) if error.kind() != ErrorKind::NotFound => Err(error).context("delete a disk"),
            _ => Ok(()),
        }
    }

    pub(crate) fn disk(&self) -> PathBuf {
        self.folder.join("disk")
    }

    pub fn address(&self) -> Ipv4Addr {
        self.address.ip()
    }

    /// The log of its kernel and services, of all starts so far.
    pub fn console_log(&self) -> PathBuf {
        self.folder.join(CONSOLE_LOG)
    }

    pub(crate) fn current_agent(&self) -> CurrentAgent {
        self.agent.clone()
    }

    /// The Unix socket through which QEMU connects the network card to the switch.
    pub(crate) fn network_socket(&self) -> PathBuf {
        self.folder.join("cable")
    }

    /// Switches it on, and waits until its agent responds. A new machine resumes from a template if there is one.
    ///
    /// # Errors
    /// If it does not start. The error has its console's last lines.
    pub async fn power_on(&mut self) -> anyhow::Result<()> {
        ensure!(self.agent.state() == State::Off, "{} is on", self.spec().name);
        if self.process.is_some() {
            self.cut_power().await?;
        }
        let (process, agent) = match self.resume_template().await {
            Some(started) => started,
            None => self.boot().await?,
        };
        self.process = Some(process);
        self.agent.set(Some(agent));
        if self.throttle != Throttle::default() {
            self.throttle_disks(self.throttle).await?;
        }
        Ok(())
    }

    /// Limits its writable disks, now and after each boot. The machine must not be paused.
    pub(crate) async fn throttle_disks(&mut self, throttle: Throttle) -> anyhow::Result<()> {
        if self.agent.state() != State::Off {
            let mut monitor = qmp::connect(&self.monitor_socket()).await?;
            for drive in (ROOT_DRIVE..).take(1 + self.hardware.extra_disks.len()) {
                let limits = json!({
                    "device": format!("virtio{drive}"),
                    "iops": throttle.iops, "iops_rd": 0, "iops_wr": 0,
                    "bps": throttle.bytes_per_second, "bps_rd": 0, "bps_wr": 0,
                });
                qmp::execute(&mut monitor, json!({"execute": "block_set_io_throttle", "arguments": limits})).await?;
            }
        }
        self.throttle = throttle;
        Ok(())
    }

    fn monitor_socket(&self) -> PathBuf {
        self.folder.join("qmp")
    }

    /// `None` if it must boot.
    async fn resume_template(&self) -> Option<(Child, AgentClient)> {
        if self.disk().exists() || self.hardware != Hardware::default() {
            return None;
        }
        let template = Template::find(self.spec(), &self.image)?;
        let error = match template.resume(self).await {
            Ok(started) => return Some(started),
            Err(error) => error,
        };
        eprintln!("WARNING: cannot resume {} from its template, booting it: {error:#}", self.spec().name);
        template.remove();
        let _ = fs::remove_file(self.disk());
        None
    }

    async fn boot(&self) -> anyhow::Result<(Child, AgentClient)> {
        if !self.disk().exists() {
            self.create_disk().await?;
        }
        self.start(&mut self.command(), BOOT_TIMEOUT).await
    }

    pub(crate) async fn create_disk(&self) -> anyhow::Result<()> {
        for (device, disk) in self.hardware.devices() {
            create_sparse_file(&self.folder.join(device), disk.size_mb)?;
        }
        create_sparse_file(&self.disk(), self.spec().disk_mb)?;
        let mkfs = Command::new("/sbin/mkfs.ext4").args(MKFS_OPTIONS).arg(self.disk()).output().await?;
        ensure!(mkfs.status.success(), "format a disk: {}", String::from_utf8_lossy(&mkfs.stderr));
        Ok(())
    }

    /// Starts QEMU, and waits until the agent responds.
    pub(crate) async fn start(&self, qemu: &mut Command, timeout: Duration) -> anyhow::Result<(Child, AgentClient)> {
        let socket = self.folder.join("agent");
        let _ = fs::remove_file(&socket);
        qemu.args(["-qmp", &format!("unix:{},server=on,wait=off", self.monitor_socket().display())]);
        let mut process = qemu.spawn().context("start QEMU (Debian: apt-get install qemu-system-x86)")?;
        let connecting = async {
            let agent = loop {
                match AgentClient::open(&socket, &self.spec().name).await {
                    Ok(agent) => break agent,
                    // QEMU does not listen yet.
                    Err(_) => tokio::time::sleep(Duration::from_millis(20)).await,
                }
            };
            agent.shell("true").await?;
            anyhow::Ok(agent)
        };
        let agent = self.wait_for(&mut process, timeout, connecting).await?;
        Ok((process, agent))
    }

    /// Waits for a step of its start.
    ///
    /// # Errors
    /// If the step fails, takes longer than `timeout`, or QEMU ends. The error has the console's last lines.
    pub(crate) async fn wait_for<T>(
        &self,
        process: &mut Child,
        timeout: Duration,
        step: impl Future<Output = anyhow::Result<T>>,
    ) -> anyhow::Result<T> {
        let result = tokio::select! {
            result = tokio::time::timeout(timeout, step) => result.context("timeout").flatten(),
            status = process.wait() => Err(anyhow!("QEMU ended: {status:?}")),
        };
        result
            .with_context(|| format!("start {}; last lines of its console:\n{}", self.spec().name, self.console_tail()))
    }

    /// The MAC address of its network card.
    pub(crate) fn mac(&self) -> String {
        self.address.mac().map(|byte| format!("{byte:02x}")).join(":")
    }

    pub(crate) fn command(&self) -> Command {
        let path = |name: &str| self.folder.join(name).display().to_string();
        let disk =
            |file: &str, options: &str| format!("if=virtio,format=raw,file={},{options}", file.replace(',', ",,"));
        let boot = format!(
            "console=ttyS0 quiet panic=-1 no_timer_check mitigations=off norandmaps random.trust_cpu=on \
             rcupdate.rcu_cpu_stall_suppress=1 net.ifnames=0 selinux=0 \
             systemd.show_status=0 systemd.journald.forward_to_console=1 systemd.journald.max_level_console=info \
             machine.name={} machine.address={} machine.router={}{}",
            self.spec().name,
            self.address.ip(),
            self.address.router().ip(),
            self.spec().without.iter().map(|service| format!(" systemd.mask={service}")).collect::<String>()
        );
        let clock = match self.image.accelerator {
            Accelerator::Kvm => String::new(),
            Accelerator::Emulation => clock::kernel_parameters(),
        };
        // The machine ends with the thread that started it.
        let mut command = Command::new("setpriv");
        command.args(["--pdeathsig", "KILL", "qemu-system-x86_64", "-machine", "q35"]);
        match self.image.accelerator {
            Accelerator::Kvm => command.args(["-accel", "kvm", "-cpu", "host"]),
            // With less room for translated code, a machine with Docker translates the same again and again. Emulating wider
            // vector instructions is slower. QEMU 7.2 crashes Linux 6.12 after `cmpxchg16b`, and can hang a guest whose CPUs
            // have separate threads.
            Accelerator::Emulation => {
                command.args(["-accel", "tcg,thread=single,tb-size=768", "-cpu", "Westmere,-cx16"])
            }
        };
        command
            .args(["-smp", &self.hardware.cpus.to_string(), "-m", &self.spec().memory_mb.to_string()])
            .args(["-nodefaults", "-no-reboot", "-display", "none"])
            .arg("-kernel")
            .arg(&self.image.kernel)
            .arg("-initrd")
            .arg(&self.image.initramfs)
            .args(["-append", &format!("{boot}{clock}")])
            .args(["-drive", &disk(&self.image.disk.display().to_string(), "readonly=on")])
            .args(["-drive", &disk(&path("../programs"), "readonly=on")])
            // The host does not fail: all that the guest has written to its disk survives a power cut of the guest.
            .args(["-drive", &disk(&path("disk"), "cache=unsafe")])
            .args(self.hardware.devices().flat_map(|(name, _)| ["-drive".into(), disk(&path(&name), "cache=unsafe")]))
            .args(["-netdev", &format!("stream,id=cable,server=off,addr.type=unix,addr.path={}", path("cable"))])
            .args(["-device", &format!("virtio-net-pci,netdev=cable,romfile=,mac={}", self.mac())])
            .args(["-chardev", &format!("socket,id=agent,server=on,wait=off,path={}", path("agent"))])
            .args(["-device", "virtio-serial", "-device", &format!("virtserialport,chardev=agent,name={VIRTIO_PORT}")])
            .args(["-chardev", &format!("file,id=console,append=on,path={}", self.console_log().display())])
            .args(["-serial", "chardev:console"])
            .stdin(Stdio::null())
            .stdout(Stdio::null())
            // Ctrl-C signals the process group of the owner. The machine must not get it: its owner ends it.
            .process_group(0)
            .kill_on_drop(true);
        command
    }

    pub(crate) fn console_tail(&self) -> String {
        let console = fs::read(self.console_log()).unwrap_or_default();
        let console = String::from_utf8_lossy(&console);
        let lines: Vec<&str> = console.lines().collect();
        lines[lines.len().saturating_sub(CONSOLE_LINES)..].join("\n")
    }

    /// The connection to its agent.
    ///
    /// # Errors
    /// If it is off.
    pub fn agent(&self) -> anyhow::Result<AgentClient> {
        self.agent.get().with_context(|| format!("{} is off", self.spec().name))
    }

    /// Runs a line of shell on it; returns its standard output.
    ///
    /// # Errors
    /// As [`AgentClient::shell`].
    pub async fn shell(&self, line: &str) -> anyhow::Result<String> {
        self.agent()?.shell(line).await.with_context(|| format!("on {}", self.spec().name))
    }

    /// Cuts its power: data that it has not written to its disk is lost.
    ///
    /// # Errors
    /// If it is off.
    pub async fn cut_power(&mut self) -> anyhow::Result<()> {
        let mut process = self.process.take().with_context(|| format!("{} is off", self.spec().name))?;
        self.agent.set(None);
        process.kill().await.context("kill QEMU")
    }

    /// Shuts it down cleanly, and waits until it is off.
    ///
    /// # Errors
    /// If it is off, or does not shut down in time.
    pub async fn shut_down(&mut self) -> anyhow::Result<ExitStatus> {
        let agent = self.agent()?;
        let mut process = self.process.take().with_context(|| format!("{} is off", self.spec().name))?;
        // The agent may stop before it responds.
        let _ = agent.shell("systemctl --no-block poweroff").await;
        let ended = tokio::time::timeout(SHUTDOWN_TIMEOUT, process.wait()).await;
        self.agent.set(None);
        match ended {
            Ok(status) => Ok(status?),
            Err(_) => {
                bail!("{} does not shut down; last lines of its console:\n{}", self.spec().name, self.console_tail())
            }
        }
    }

    /// Shuts it down cleanly, and switches it on again.
    ///
    /// # Errors
    /// If it is off, or does not shut down in time.
    pub async fn reboot(&mut self) -> anyhow::Result<()> {
        self.shut_down().await?;
        self.power_on().await
    }

    /// Stops its processor, as on an overloaded host.
    ///
    /// # Errors
    /// If it is off.
    pub fn pause(&self) -> anyhow::Result<()> {
        self.signal(Signal::SIGSTOP)
    }

    /// # Errors
    /// If it is off.
    pub fn resume(&self) -> anyhow::Result<()> {
        self.signal(Signal::SIGCONT)
    }

    fn signal(&self, signal: Signal) -> anyhow::Result<()> {
        let process = self.process.as_ref().with_context(|| format!("{} is off", self.spec().name))?;
        kill(pid(process).context("QEMU has ended")?, signal).context("signal QEMU")?;
        self.agent.is_paused.store(signal == Signal::SIGSTOP, Ordering::Relaxed);
        Ok(())
    }
}

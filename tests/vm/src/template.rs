//! Templates: saved machines from which new ones resume, instead of booting.
//!
//! A template is the memory and the disk of a machine whose services have started. A resumed machine replaces the
//! template's name, address, clock and secrets by its own. Templates are shared by all testbeds, so they have no programs:
//! `image/agent` waits for these in the resumed machine.

use std::{
    collections::BTreeMap,
    env,
    fs::{self, File, TryLockError},
    hash::{DefaultHasher, Hash, Hasher},
    io,
    os::fd::AsRawFd,
    path::{Path, PathBuf},
    process,
    time::{Duration, SystemTime, UNIX_EPOCH},
};

use anyhow::{Context as _, bail, ensure};
use futures::future::join_all;
use serde_json::json;
use tokio::{
    process::{Child, Command},
    time::sleep,
};

use crate::{
    agent::AgentClient,
    forwarding::MachineAddress,
    image::{Image, PROGRAMS_MB, create_sparse_file},
    machine::{BOOT_TIMEOUT, CONSOLE_LOG, MKFS_OPTIONS, Machine, MachineSpec},
    qmp::{self, execute},
    switch::Switch,
};

/// What `image/agent` prints, until the machine is saved.
const READY: &str = "this machine can be a template";
/// Several machines may load their memory at once, on a busy host.
const RESUME_TIMEOUT: Duration = Duration::from_secs(300);
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// Replaces what a machine shares with its template: clock, secrets, name and addresses. The boot id and Docker's own id stay
/// the same until it boots; nothing depends on them.
const SET_IDENTITY: &str = r#"
    date --set "@$4" >/dev/null
    # With equal random state, two machines would generate the same keys. New entropy is mixed in, and used at once by the
    # ioctl RNDRESEEDCRNG.
    cat >/dev/urandom
    perl -e 'open(POOL, "<", "/dev/urandom") && ioctl(POOL, 0x5207, 0) or die $!'
    hostname "$0"
    ip link set eth0 down
    ip address flush dev eth0
    ip link set eth0 address "$3"
    identity "$0" "$1" "$2"
    # The journal's folder is named after the machine id.
    systemctl restart systemd-journald
"#;

/// The folder has the files `memory`, `disk` and the console log.
#[derive(Debug)]
pub(crate) struct Template {
    folder: PathBuf,
}

/// Creates the missing templates for machines of these specs. Each takes a boot.
pub(crate) async fn prepare(specs: &[MachineSpec], image: &Image, testbed: &Path) {
    if !is_enabled() {
        return;
    }
    let templates: BTreeMap<PathBuf, &MachineSpec> = specs.iter().map(|spec| (folder(spec, image), spec)).collect();
    let creating = templates.into_iter().map(async |(folder, spec)| {
        if let Err(error) = create_once(&folder, spec, image, testbed).await {
            eprintln!("WARNING: cannot create a template, all machines boot: {error:#}");
        }
    });
    join_all(creating).await;
}

impl Template {
    /// The template for a spec; `None` if it does not exist, or templates are switched off.
    pub(crate) fn find(spec: &MachineSpec, image: &Image) -> Option<Self> {
        let folder = folder(spec, image);
        (is_enabled() && folder.exists()).then_some(Self { folder })
    }

    /// Starts a new machine from this template; otherwise as [`Machine::start`].
    ///
    /// # Errors
    /// If QEMU cannot load the memory, or the machine's identity cannot be set.
    pub(crate) async fn resume(&self, machine: &Machine) -> anyhow::Result<(Child, AgentClient)> {
        // Opened first: another machine may remove the template meanwhile.
        let (saved, mut saved_log) =
            (File::open(self.folder.join("memory"))?, File::open(self.folder.join(CONSOLE_LOG))?);
        copy_disk(&self.folder.join("disk"), &machine.disk()).await?;
        // The template's boot belongs to the machine's log.
        let mut log = File::options().create(true).append(true).open(machine.console_log())?;
        io::copy(&mut saved_log, &mut log)?;

        let memory = format!("exec:cat /proc/{}/fd/{}", process::id(), saved.as_raw_fd());
        let (mut process, agent) =
            machine.start(machine.command().args(["-incoming", &memory]), RESUME_TIMEOUT).await?;
        let setting_identity = async {
            let [address, router] = [machine.address, machine.address.router()].map(|address| address.ip().to_string());
            let time = SystemTime::now().duration_since(UNIX_EPOCH)?.as_secs_f64().to_string();
            let words = ["sh", "-ec", SET_IDENTITY, &machine.spec().name, &address, &router, &machine.mac(), &time];
            let result = agent.run(&words, rand::random::<[u8; 32]>().to_vec()).await?;
            ensure!(result.code == 0, "set the machine's identity: {}", String::from_utf8_lossy(&result.errors));
            anyhow::Ok(())
        };
        machine.wait_for(&mut process, RESUME_TIMEOUT, setting_identity).await?;
        Ok((process, agent))
    }

    /// Machines that are loading it have its files open, and are not affected.
    pub(crate) fn remove(&self) {
        let _ = fs::remove_dir_all(&self.folder);
    }
}

fn is_enabled() -> bool {
    env::var_os("FORESTAY_VM_TEMPLATES").is_none_or(|value| value != "off")
}

/// The name has a hash of everything that the template depends on.
fn folder(spec: &MachineSpec, image: &Image) -> PathBuf {
    let mut hasher = DefaultHasher::new();
    for word in template_machine(spec, image, PathBuf::new()).command().as_std().get_args() {
        word.hash(&mut hasher);
    }
    (MKFS_OPTIONS, spec.disk_mb, PROGRAMS_MB, &image.host).hash(&mut hasher);
    image.templates.join(format!("template-{:016x}", hasher.finish()))
}

/// The machine that is saved.
fn template_machine(spec: &MachineSpec, image: &Image, folder: PathBuf) -> Machine {
    let address = MachineAddress { segment: 0, host: 253 };
    let spec = MachineSpec { name: "template".to_owned(), segment: address.segment, ..spec.clone() };
    Machine::new(spec, address, folder, image.clone())
}

async fn create_once(folder: &Path, spec: &MachineSpec, image: &Image, testbed: &Path) -> anyhow::Result<()> {
    // Tests run in parallel, each in a process of its own.
    let lock = File::create(folder.with_extension("lock")).context("create a template's lock file")?;
    while let Err(error) = lock.try_lock() {
        match error {
            TryLockError::WouldBlock => sleep(POLL_INTERVAL).await,
            TryLockError::Error(error) => return Err(error).context("lock a template"),
        }
    }
    if folder.exists() { Ok(()) } else { create(folder, spec, image, testbed).await }
}

/// An incomplete template has another name. The next process removes it.
async fn create(folder: &Path, spec: &MachineSpec, image: &Image, testbed: &Path) -> anyhow::Result<()> {
    let incomplete = folder.with_extension("new");
    let _ = fs::remove_dir_all(&incomplete);
    fs::create_dir(&incomplete).with_context(|| format!("create {}", incomplete.display()))?;
    // In the testbed's folder, because the paths of sockets must be short.
    let work =
        tempfile::Builder::new().prefix("template-").tempdir_in(testbed).context("create a template's folder")?;
    create_sparse_file(&work.path().join("programs"), PROGRAMS_MB)?;
    let machine_folder = work.path().join("machine");
    fs::create_dir(&machine_folder)?;

    let machine = template_machine(spec, image, machine_folder);
    machine.create_disk().await?;
    let switch = Switch::default();
    switch.attach(machine.address, &machine.network_socket())?;
    let qmp_socket = work.path().join("control");
    let qmp = format!("unix:{},server=on,wait=off", qmp_socket.display());
    // Its copies run, although it is saved while paused.
    let flags = ["-qmp", &qmp, "-global", "migration.store-global-state=off"];
    let mut process = machine.command().args(flags).spawn().context("start QEMU")?;
    let saving = async {
        while !machine.console_tail().contains(READY) {
            sleep(POLL_INTERVAL).await;
        }
        save_memory(&qmp_socket, &incomplete.join("memory")).await
    };
    machine.wait_for(&mut process, BOOT_TIMEOUT, saving).await?;
    process.kill().await.context("kill QEMU")?;

    copy_disk(&machine.disk(), &incomplete.join("disk")).await?;
    fs::copy(machine.console_log(), incomplete.join(CONSOLE_LOG))?;
    fs::rename(&incomplete, folder).context("rename a template")
}

/// Has QEMU pause a machine and save its memory to a file, so that all of memory and disk are of one moment.
async fn save_memory(qmp_socket: &Path, memory: &Path) -> anyhow::Result<()> {
    let mut qmp = qmp::connect(qmp_socket).await?;
    execute(&mut qmp, json!({"execute": "stop"})).await?;
    // QEMU may report completion before the file is complete, so it is renamed then.
    let target = format!("exec:cat >'{0}.part' && mv '{0}.part' '{0}'", memory.display());
    execute(&mut qmp, json!({"execute": "migrate", "arguments": {"uri": target}})).await?;
    loop {
        let state = execute(&mut qmp, json!({"execute": "query-migrate"})).await?;
        match state["status"].as_str() {
            Some("completed") if memory.exists() => return Ok(()),
            Some("failed" | "cancelled") => bail!("QEMU cannot save the machine: {state}"),
            _ => sleep(POLL_INTERVAL).await,
        }
    }
}

/// Keeps the copy sparse.
async fn copy_disk(from: &Path, to: &Path) -> anyhow::Result<()> {
    let copied = Command::new("cp").args(["--reflink=auto", "--sparse=always"]).args([from, to]).output().await?;
    ensure!(copied.status.success(), "copy a disk: {}", String::from_utf8_lossy(&copied.stderr));
    Ok(())
}

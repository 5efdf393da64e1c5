//! A testbed: machines with Debian, systemd and Docker, on a virtual network whose links can fail.

use std::{
    cmp::Reverse,
    collections::BTreeMap,
    fs,
    net::{Ipv4Addr, SocketAddr},
    path::{Path, PathBuf},
    process::{Child, Command, Stdio},
    thread,
    time::Duration,
};

use anyhow::{Context as _, ensure};
use futures::future::try_join_all;
use rand::seq::SliceRandom;
use tempfile::TempDir;
use tokio::{
    io::copy_bidirectional,
    net::{TcpListener, TcpStream},
    task::AbortHandle,
};

use crate::{
    forwarding::MachineAddress,
    hardware::Hardware,
    host,
    image::{Accelerator, Image, ImageSource, pack_programs},
    kernel::File,
    machine::{CurrentAgent, Machine, MachineSpec, State},
    switch::{Link, Switch},
    template,
};

/// A machine that hangs accepts no connection; then the next one is tried.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(15);
/// Removes the testbed's folder once its standard input closes: the owner has ended, even if it was killed.
const CLEANUP: &str = r#"cat >/dev/null; rm -rf "$0""#;

/// Machines with their network. All of it ends with the process that created it, even if that is killed.
#[derive(Debug)]
pub struct Testbed {
    machines: BTreeMap<String, Machine>,
    switch: Switch,
    image: Image,
    port_forwards: Vec<AbortHandle>,
    folder: TempDir,
    logs: PathBuf,
    cleanup: Child,
}

/// Checks that this host can run a testbed.
///
/// # Errors
/// What is missing, for the message of a skipped test.
pub fn check_available() -> anyhow::Result<()> {
    host::check_can_run()?;
    host::check_can_build()
}

impl Testbed {
    /// A testbed without machines. Those that are added have `programs` below `/opt`.
    ///
    /// # Errors
    /// If the image cannot be built, or a program is missing.
    pub async fn new(programs: &[File]) -> anyhow::Result<Self> {
        Self::create(programs, &ImageSource::default(), None).await
    }

    /// Console logs go to the absolute path `logs`, or to the cache.
    pub(crate) async fn create(programs: &[File], source: &ImageSource, logs: Option<PathBuf>) -> anyhow::Result<Self> {
        let mut files = vec![File { from: host::agent()?, to: "vm-agent".to_owned() }];
        let folder = host::private_directory("testbed-")?;
        let cleanup = Command::new("setsid")
            .args(["sh", "-c", CLEANUP])
            .arg(folder.path())
            .stdin(Stdio::piped())
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            .spawn()
            .context("start the cleanup process")?;
        let logs = logs.map_or_else(create_log_folder, Ok)?;
        let image = Image::prepare(source).await?;
        files.extend_from_slice(programs);
        pack_programs(&folder.path().join("programs"), &files).await?;
        Ok(Self {
            machines: BTreeMap::new(),
            switch: Switch::default(),
            image,
            port_forwards: Vec::new(),
            folder,
            logs,
            cleanup,
        })
    }

    /// A folder that is removed with the testbed.
    pub fn folder(&self) -> &Path {
        self.folder.path()
    }

    pub(crate) fn is_emulated(&self) -> bool {
        matches!(self.image.accelerator, Accelerator::Emulation)
    }

    /// The folder of the console logs. It outlasts the testbed.
    pub(crate) fn logs(&self) -> &Path {
        &self.logs
    }

    /// Adds machines, and switches them on.
    ///
    /// # Errors
    /// If one does not start. The error has its console's last lines.
    pub async fn add(&mut self, specs: Vec<MachineSpec>) -> anyhow::Result<()> {
        self.add_with_hardware(specs.into_iter().map(|spec| (spec, Hardware::default())).collect()).await
    }

    /// Only machines with the default hardware use templates.
    pub(crate) async fn add_with_hardware(&mut self, specs: Vec<(MachineSpec, Hardware)>) -> anyhow::Result<()> {
        let resumable: Vec<MachineSpec> = specs
            .iter()
            .filter(|(_, hardware)| *hardware == Hardware::default())
            .map(|(spec, _)| spec.clone())
            .collect();
        template::prepare(&resumable, &self.image, self.folder.path()).await;
        let mut added = Vec::new();
        for (spec, hardware) in specs {
            ensure!(!self.machines.contains_key(&spec.name), "there is a machine {} already", spec.name);
            let host = u8::try_from(self.machines.len() + added.len() + 1).context("too many machines")?;
            let address = MachineAddress { segment: spec.segment, host };
            let mut machine = Machine::create(spec, address, self.folder.path(), &self.logs, self.image.clone())?;
            machine.hardware = hardware;
            self.switch.attach(address, &machine.network_socket())?;
            added.push(machine);
        }
        try_join_all(added.iter_mut().map(Machine::power_on)).await?;
        self.machines.extend(added.into_iter().map(|machine| (machine.spec().name.clone(), machine)));
        Ok(())
    }

    pub fn machines(&self) -> impl Iterator<Item = &Machine> {
        self.machines.values()
    }

    /// # Errors
    /// If there is no machine of this name.
    pub fn machine(&self, name: &str) -> anyhow::Result<&Machine> {
        self.machines.get(name).with_context(|| self.not_found(name))
    }

    /// # Errors
    /// If there is no machine of this name.
    pub fn machine_mut(&mut self, name: &str) -> anyhow::Result<&mut Machine> {
        let not_found = self.not_found(name);
        self.machines.get_mut(name).context(not_found)
    }

    /// The machines of these names.
    ///
    /// # Errors
    /// If one of them does not exist.
    pub fn select(&mut self, names: &[String]) -> anyhow::Result<impl Iterator<Item = &mut Machine>> {
        names.iter().try_for_each(|name| self.machine(name).map(drop))?;
        Ok(self.machines.values_mut().filter(|machine| names.contains(&machine.spec().name)))
    }

    fn not_found(&self, name: &str) -> String {
        let names: Vec<&str> = self.machines.keys().map(String::as_str).collect();
        format!("there is no machine {name}, but {}", names.join(", "))
    }

    /// Port forwarding: connects a new port on this host's loopback to the first of `targets` that accepts a connection, in
    /// random order, but with paused and isolated machines last. It does not use the machines' network,
    /// so network faults do not affect it.
    ///
    /// # Errors
    /// If there is no such machine, or no port is free.
    pub async fn forward_port(&mut self, targets: &[(&str, SocketAddr)]) -> anyhow::Result<SocketAddr> {
        let targets = targets.iter().map(|&(name, port)| {
            let machine = self.machine(name)?;
            Ok(Target { machine: machine.address, agent: machine.current_agent(), port })
        });
        let targets: Vec<Target> = targets.collect::<anyhow::Result<_>>()?;
        let is_cut = self.switch.watch_cuts();
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await.context("listen for forwarded connections")?;
        let address = listener.local_addr()?;
        let forwarding = tokio::spawn(async move {
            while let Ok((stream, _)) = listener.accept().await {
                let mut targets = targets.clone();
                targets.shuffle(&mut rand::rng());
                let states: Vec<_> = targets.iter().map(|target| (target.machine, target.agent.state())).collect();
                targets.sort_by_cached_key(|target| rank((target.machine, target.agent.state()), &states, &is_cut));
                tokio::spawn(forward_connection(stream, targets));
            }
        });
        self.port_forwards.push(forwarding.abort_handle());
        Ok(address)
    }

    /// Sets loss and delay from one machine to another. The opposite direction is a link of its own.
    ///
    /// # Errors
    /// If there is no such machine.
    pub fn link(&self, from: &str, to: &str, link: Link) -> anyhow::Result<()> {
        self.switch.set_link(self.machine(from)?.address, self.machine(to)?.address, link);
        Ok(())
    }

    /// Network partition: cuts all links between these machines and the others, in both directions.
    ///
    /// # Errors
    /// If there is no such machine.
    pub fn partition(&self, names: &[String]) -> anyhow::Result<()> {
        let others: Vec<&String> = self.machines.keys().filter(|name| !names.contains(name)).collect();
        for (one, other) in names.iter().flat_map(|one| others.iter().map(move |other| (one, other))) {
            self.link(one, other, Link::CUT)?;
            self.link(other, one, Link::CUT)?;
        }
        Ok(())
    }

    /// Ends all partitions, losses and delays.
    pub fn heal(&self) {
        self.switch.heal();
    }
}

#[derive(Clone)]
struct Target {
    machine: MachineAddress,
    agent: CurrentAgent,
    port: SocketAddr,
}

/// Lowest for the running machines that reach the most running peers. Among masters, these have the quorum.
fn rank(
    (machine, state): (MachineAddress, State),
    peers: &[(MachineAddress, State)],
    is_cut: impl Fn(MachineAddress, MachineAddress) -> bool,
) -> (State, Reverse<usize>) {
    (state, Reverse(peers.iter().filter(|(peer, state)| *state == State::Running && !is_cut(machine, *peer)).count()))
}

async fn forward_connection(mut stream: TcpStream, targets: Vec<Target>) {
    for Target { agent, port, .. } in targets {
        let Some(agent) = agent.get() else { continue };
        if let Ok(Ok(mut target)) = tokio::time::timeout(CONNECT_TIMEOUT, agent.connect(port)).await {
            // Either side may close or reset the connection.
            let _ = copy_bidirectional(&mut stream, &mut target).await;
            return;
        }
    }
}

impl Drop for Testbed {
    fn drop(&mut self) {
        self.port_forwards.iter().for_each(AbortHandle::abort);
        // Kills the machines, so that their disks can be deleted.
        self.machines.clear();
        drop(self.cleanup.stdin.take());
        let _ = self.cleanup.wait();
    }
}

/// The folder for console logs. It is kept until the same test runs again.
fn create_log_folder() -> anyhow::Result<PathBuf> {
    // The thread of a test has the test's name.
    let thread = thread::current();
    let logs = host::cache()?.join("logs").join(thread.name().unwrap_or("unnamed").replace("::", "."));
    let _ = fs::remove_dir_all(&logs);
    fs::create_dir_all(&logs).with_context(|| format!("create {}", logs.display()))?;
    eprintln!("Console logs of the machines: {}", logs.display());
    Ok(logs)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn forwarding_prefers_running_machines_in_the_largest_partition() {
        let peers =
            [(1, State::Off), (2, State::Paused), (3, State::Running), (4, State::Running), (5, State::Running)]
                .map(|(host, state)| (MachineAddress { segment: 0, host }, state));
        let mut order = peers;
        order.sort_by_key(|peer| rank(*peer, &peers, |one, other| (one.host <= 3) != (other.host <= 3)));
        assert_eq!(order.map(|(machine, _)| machine.host), [4, 5, 3, 2, 1]);
    }
}

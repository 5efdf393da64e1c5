//! A testbed of several machines on one host, each a set of Linux namespaces: network, processes, files, cgroups, host
//! name.
//!
//! `/var/lib`, `/var/log` and `/run` of a machine are private and in memory, so that all programs run with their defaults. Killing the
//! first process of a machine removes everything in it. Machines are connected to switches (bridges). The test runs in
//! the network namespace that routes between the switches, and has no routes to pods.
//!
//! A separate process waits for the end of the test, even after a crash, and cleans up.

pub mod cluster;
pub mod containerd;
mod power;
pub mod stock_kubelet;

use std::{
    collections::BTreeMap,
    fs::{self, File},
    io::{BufRead, BufReader},
    net::{Ipv4Addr, Ipv6Addr},
    os::{fd::AsFd, unix::fs::PermissionsExt},
    panic::{AssertUnwindSafe, resume_unwind},
    path::{Path, PathBuf},
    process::{Child, Command, Stdio},
    sync::Arc,
};

use futures::FutureExt;
use nix::{
    sched::{CloneFlags, setns, unshare},
    unistd::{geteuid, gettid},
};

use crate::masters::children;

const TOOLS: [&str; 9] = ["unshare", "nsenter", "setsid", "ip", "nft", "iptables", "dockerd", "docker", "busybox"];
/// Printed lines of each log after a failed test.
const LOG_LINES: usize = 25;

/// Of every machine behind NAT.
pub const PRIVATE_ADDRESS: Ipv4Addr = Ipv4Addr::new(192, 168, 7, 2);

/// The machines of one test, and their network.
pub struct Testbed {
    name: String,
    folder: PathBuf,
    machines: BTreeMap<String, Machine>,
    /// Cleans up when its standard input is closed.
    cleaner: Child,
}

pub struct Machine {
    pub name: String,
    pub address: Ipv4Addr,
    /// The process id of its first process on the host.
    init: u32,
    outer: Child,
    logs: PathBuf,
    programs: BTreeMap<String, Child>,
}

/// Runs a test in a new testbed. Skips it, with a message, if this machine does not support that.
pub fn in_testbed(test: impl AsyncFnOnce(&mut Testbed)) {
    if let Some(missing) = missing() {
        skips::skip("namespaces", format_args!("no machines in namespaces here: {missing}"));
        return;
    }
    unshare(CloneFlags::CLONE_NEWNET).unwrap();
    let network = Arc::new(File::open("/proc/thread-self/ns/net").unwrap());
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .worker_threads(2)
        .enable_all()
        .on_thread_start(move || setns(network.as_fd(), CloneFlags::CLONE_NEWNET).unwrap())
        .build()
        .unwrap();
    let mut testbed = Testbed::new();
    let outcome = runtime.block_on(AssertUnwindSafe(test(&mut testbed)).catch_unwind());
    if let Err(panic) = outcome {
        testbed.print_logs();
        drop(testbed);
        resume_unwind(panic);
    }
}

fn missing() -> Option<String> {
    if !geteuid().is_root() {
        return Some("not root".to_owned());
    }
    let path = std::env::var("PATH").unwrap_or_default();
    let has = |tool: &str| path.split(':').any(|folder| Path::new(folder).join(tool).exists());
    if let Some(tool) = TOOLS.into_iter().find(|tool| !has(tool)) {
        return Some(format!("no {tool} (tests/run installs what is missing)"));
    }
    // In another thread, since a thread cannot return to its earlier namespaces.
    let may = std::thread::spawn(|| unshare(CloneFlags::CLONE_NEWNET | CloneFlags::CLONE_NEWNS)).join().unwrap();
    may.err().map(|error| format!("no namespaces: {error}"))
}

/// A script that the application tests use too.
fn shared_script(name: &str) -> PathBuf {
    crate::package().join("src/machines").join(name)
}

/// Runs `ip` in the network of the test.
pub fn ip(words: &str) -> String {
    let output = Command::new("ip").args(words.split_whitespace()).output().unwrap();
    assert!(output.status.success(), "ip {words}: {}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8(output.stdout).unwrap()
}

impl Testbed {
    fn new() -> Self {
        // By thread, since several tests may run in one process.
        let name = format!("forestay-testbed-{}", gettid());
        let folder = std::env::temp_dir().join(&name);
        fs::create_dir_all(&folder).unwrap();
        // In its own session, so that Ctrl-C stops only the test.
        let cleaner = Command::new("setsid")
            .arg("sh")
            .arg(shared_script("clear.sh"))
            .arg(&name)
            .arg(&folder)
            .stdin(Stdio::piped())
            .stdout(Stdio::null())
            .spawn()
            .unwrap();
        ip("link set lo up");
        fs::write("/proc/sys/net/ipv4/ip_forward", "1").unwrap();
        fs::write("/proc/sys/net/ipv6/conf/all/forwarding", "1").unwrap();
        Self { name, folder, machines: BTreeMap::new(), cleaner }
    }

    /// A folder for files, removed with the testbed.
    pub fn folder(&self) -> &Path {
        &self.folder
    }

    /// Starts machines, given by name and switch. Switch N has the networks 10.88.N.0/24 and fd00:88:N::/64.
    pub fn start(&mut self, machines: &[(&str, u8)]) {
        for (_, switch) in machines {
            if !Path::new(&format!("/proc/sys/net/ipv4/conf/switch{switch}")).exists() {
                ip(&format!("link add switch{switch} type bridge"));
                ip(&format!("address add 10.88.{switch}.254/24 dev switch{switch}"));
                ip(&format!("address add fd00:88:{switch}::254/64 dev switch{switch} nodad"));
                ip(&format!("link set switch{switch} up"));
            }
        }
        let pause = self.folder.join("pause");
        fs::write(&pause, pause::PROGRAM).unwrap();
        fs::set_permissions(&pause, fs::Permissions::from_mode(0o755)).unwrap();
        let booting: Vec<Child> = machines.iter().map(|(name, _)| self.boot(name)).collect();
        for ((name, switch), outer) in machines.iter().zip(booting) {
            let host = u8::try_from(self.machines.len() + 1).unwrap();
            let machine = Machine::ready(name, Ipv4Addr::new(10, 88, *switch, host), outer, &self.folder);
            machine.plug(*switch);
            self.machines.insert((*name).to_owned(), machine);
        }
    }

    fn boot(&self, name: &str) -> Child {
        let log = File::create(self.folder.join(format!("{name}.boot.log"))).unwrap();
        Command::new("sh")
            .arg(shared_script("boot.sh"))
            .args([&self.name, name])
            .arg(self.folder.join("pause"))
            .stdin(Stdio::null())
            .stdout(Stdio::piped())
            .stderr(log)
            .spawn()
            .unwrap()
    }

    pub fn machine(&self, name: &str) -> &Machine {
        &self.machines[name]
    }

    pub fn machine_mut(&mut self, name: &str) -> &mut Machine {
        self.machines.get_mut(name).unwrap()
    }

    /// Moves a machine from its switch to a private network behind `router`, which lets connections out and none in.
    pub fn put_behind_nat(&mut self, name: &str, router: &str) {
        let (port, router) = (self.machine(name).port(), self.machine(router));
        ip(&format!("link set {port} netns {}", router.init));
        let script = format!(
            "ip address add 192.168.7.1/24 dev {port}; ip link set {port} up; echo 1 >/proc/sys/net/ipv4/ip_forward; \
             nft 'add table ip nat; add chain ip nat out {{ type nat hook postrouting priority 100; }}; \
             add rule ip nat out oifname eth0 masquerade random; \
             add chain ip nat in {{ type filter hook forward priority 0; }}; add rule ip nat in iifname eth0 ct state new drop'"
        );
        router.run("sh", &["-ec", &script]);
        let script = format!(
            "ip address flush dev eth0; ip address add {PRIVATE_ADDRESS}/24 dev eth0; ip route add default via 192.168.7.1"
        );
        self.machine(name).run("sh", &["-ec", &script]);
        self.machine_mut(name).address = PRIVATE_ADDRESS;
    }

    /// Simulates a power failure: the machine disappears without closing connections.
    pub fn kill(&mut self, name: &str) {
        let machine = self.machines.remove(name).unwrap();
        // Disconnected first: the kernel closes the connections of killed processes.
        machine.unplug();
        machine.kill();
    }

    /// Prints the last lines of every log.
    fn print_logs(&self) {
        let mut logs: Vec<PathBuf> = fs::read_dir(&self.folder).unwrap().map(|entry| entry.unwrap().path()).collect();
        logs.sort();
        for log in logs.iter().filter(|path| path.extension().is_some_and(|extension| extension == "log")) {
            let text = String::from_utf8_lossy(&fs::read(log).unwrap()).into_owned();
            let lines: Vec<&str> = text.lines().collect();
            let last = &lines[lines.len().saturating_sub(LOG_LINES)..];
            eprintln!("--- {}\n{}", log.file_name().unwrap().to_string_lossy(), last.join("\n"));
        }
    }
}

impl Drop for Testbed {
    fn drop(&mut self) {
        while let Some((_, machine)) = self.machines.pop_first() {
            machine.kill();
        }
        drop(self.cleaner.stdin.take());
        let is_clean = self.cleaner.wait().is_ok_and(|status| status.success());
        assert!(is_clean || std::thread::panicking(), "cannot remove {}: see the errors above", self.name);
    }
}

impl Machine {
    /// Waits until a machine has booted.
    fn ready(name: &str, address: Ipv4Addr, mut outer: Child, logs: &Path) -> Self {
        let mut line = String::new();
        BufReader::new(outer.stdout.take().unwrap()).read_line(&mut line).unwrap();
        assert_eq!(line, "ready\n", "{name} did not boot");
        let (init, _) = children(outer.id()).remove(0);
        Self { name: name.to_owned(), address, init, outer, logs: logs.to_owned(), programs: BTreeMap::new() }
    }

    /// As in fd00:88:1::4 for 10.88.1.4.
    pub fn ipv6_address(&self) -> Ipv6Addr {
        let [.., switch, host] = self.address.octets();
        Ipv6Addr::new(0xfd00, 0x88, switch.into(), 0, 0, 0, 0, host.into())
    }

    fn port(&self) -> String {
        format!("port-{}", self.name)
    }

    fn plug(&self, switch: u8) {
        let (port, address) = (self.port(), self.address);
        ip(&format!("link add {port} type veth peer name eth0 netns {}", self.init));
        ip(&format!("link set {port} master switch{switch} up"));
        let words = format!(
            "ip address add {address}/24 dev eth0; ip address add {}/64 dev eth0 nodad; ip link set eth0 up; \
             ip route add default via 10.88.{switch}.254; ip route add default via fd00:88:{switch}::254",
            self.ipv6_address()
        );
        self.run("sh", &["-ec", &words]);
    }

    /// Replaces its IPv4 address by another one of its switch, and announces that, as a DHCP client does.
    pub fn renumber(&mut self, address: Ipv4Addr) {
        let switch = address.octets()[2];
        let words = format!(
            "ip -4 address flush dev eth0; ip address add {address}/24 dev eth0; ip route add default via 10.88.{switch}.254; \
             busybox arping -U -c 1 -I eth0 {address} >/dev/null 2>&1 &"
        );
        self.run("sh", &["-ec", &words]);
        self.address = address;
    }

    /// Disconnects the machine from its switch.
    pub fn unplug(&self) {
        ip(&format!("link set {} down", self.port()));
    }

    pub fn reconnect(&self) {
        ip(&format!("link set {} up", self.port()));
    }

    /// The host's path of a file in the machine.
    pub fn path(&self, inside: &str) -> PathBuf {
        PathBuf::from(format!("/proc/{}/root{inside}", self.init))
    }

    /// A command to run in the machine.
    pub fn command(&self, program: &Path, words: &[&str]) -> Command {
        let mut command = Command::new("sh");
        command
            .arg(shared_script("enter.sh"))
            .arg(self.init.to_string())
            .arg("/")
            .arg(program)
            .args(words)
            .stdin(Stdio::null());
        command
    }

    /// Runs a command in the machine. Returns its output.
    ///
    /// # Panics
    /// The command fails.
    pub fn run(&self, program: impl AsRef<Path>, words: &[&str]) -> String {
        let output = self.command(program.as_ref(), words).output().unwrap();
        let text = String::from_utf8_lossy(&output.stdout).into_owned();
        let error = String::from_utf8_lossy(&output.stderr);
        assert!(output.status.success(), "{}: {} {words:?}: {text}{error}", self.name, program.as_ref().display());
        text
    }

    /// Starts a program in the background. Its log is printed if the test fails.
    pub fn start(&mut self, program: impl AsRef<Path>, words: &[&str]) {
        let program = program.as_ref();
        self.start_as(&program.file_name().unwrap().to_string_lossy(), program, words);
    }

    /// Like [`Machine::start`], under another name than that of the program's file.
    pub fn start_as(&mut self, name: &str, program: &Path, words: &[&str]) {
        let log = self.logs.join(format!("{}.{name}.log", self.name));
        let log = File::options().create(true).append(true).open(log).unwrap();
        let mut command = self.command(program, words);
        let running = command.stdout(log.try_clone().unwrap()).stderr(log).spawn().unwrap();
        self.programs.insert(name.to_owned(), running);
    }

    /// The process id of a started program on the host.
    pub fn process(&self, name: &str) -> u32 {
        children(self.programs[name].id())[0].0
    }

    /// Stops a program with SIGTERM, and waits until it has exited.
    pub fn stop(&mut self, name: &str) {
        let mut running = self.programs.remove(name).unwrap();
        for (program, _) in children(running.id()) {
            crate::masters::signal("TERM", program);
        }
        running.wait().unwrap();
    }

    /// Waits until a program has exited.
    pub fn wait(&mut self, name: &str) {
        self.programs.remove(name).unwrap().wait().unwrap();
    }

    fn kill(mut self) {
        // The kernel kills all processes of a PID namespace together with the first one.
        if Path::new(&format!("/proc/{}", self.init)).exists() {
            crate::masters::kill(self.init);
        }
        let _ = self.outer.wait();
        for program in self.programs.values_mut() {
            let _ = program.wait();
        }
    }
}

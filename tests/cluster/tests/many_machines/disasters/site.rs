//! The machines of a run: their power, their services, and a shell on each. Every action is printed as a shell command.

use std::{
    collections::BTreeMap,
    fs,
    net::Ipv4Addr,
    path::{Path, PathBuf},
    sync::Arc,
    time::Instant,
};

use process_runtime::ports_and_paths::DATA_DIR;
use tests::{cluster::binary, machines::Testbed};
use tokio::sync::Mutex;

use super::application::{ApiServer, Application};

pub type Name = &'static str;

/// The operator works on this master. It is never destroyed.
pub const FIRST_MASTER: Name = "m1";
pub const REGISTRY: &str = "http://10.88.0.1:5000";
/// Longer than the timeouts of the commands themselves.
const COMMAND_SECONDS_MAX: &str = "300";

/// A service, as in deploy/systemd. `forestay up` counts as the master.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Role {
    Master,
    Node,
}

impl Role {
    pub fn name(self) -> &'static str {
        match self {
            Self::Master => "master",
            Self::Node => "node",
        }
    }
}

struct Service {
    command: String,
    is_started: bool,
}

struct Host {
    address: Ipv4Addr,
    has_power: bool,
    services: BTreeMap<Role, Service>,
}

pub struct Output {
    pub is_success: bool,
    pub stdout: String,
    pub stderr: String,
}

pub struct Site<'testbed> {
    testbed: &'testbed mut Testbed,
    hosts: BTreeMap<Name, Host>,
    last_address: u8,
    started: Instant,
    /// The directory of `forestay` and `stay`.
    pub binaries: PathBuf,
    pub application: Arc<Mutex<Application>>,
}

impl<'testbed> Site<'testbed> {
    pub fn new(testbed: &'testbed mut Testbed) -> Self {
        testbed.start(&[("registry", 0)]);
        testbed.machine("registry").run("sh", &["-c", include_str!("registry.sh")]);
        let binaries = binary("forestay").parent().unwrap().to_owned();
        let (hosts, application) = Default::default();
        let site = Self { testbed, hosts, last_address: 1, started: Instant::now(), binaries, application };
        fs::create_dir_all(site.shared_directory().join("backups")).unwrap();
        site
    }

    /// The directory that all machines have at `/mnt`.
    pub fn shared_directory(&self) -> PathBuf {
        self.testbed.folder().join("shared")
    }

    pub fn comment(&self, text: &str) {
        for line in text.lines() {
            println!("# [{:3} s] {line}", self.started.elapsed().as_secs());
        }
    }

    pub fn machines(&self) -> Vec<Name> {
        self.hosts.keys().copied().collect()
    }

    pub fn has_power(&self, name: Name) -> bool {
        self.hosts[name].has_power
    }

    pub fn address(&self, name: Name) -> Ipv4Addr {
        self.hosts[name].address
    }

    pub fn api_server(&self, name: Name) -> Option<ApiServer> {
        let machine = self.has_power(name).then(|| self.testbed.machine(name))?;
        Some(ApiServer { kubeconfig: machine.path(DATA_DIR).join("admin.kubeconfig"), address: machine.address })
    }

    fn new_address(&mut self) -> Ipv4Addr {
        self.last_address += 1;
        Ipv4Addr::new(10, 88, 0, self.last_address)
    }

    async fn update_application(&self) {
        let mut application = self.application.lock().await;
        application.api = self.api_server(FIRST_MASTER);
        let running = self.hosts.iter().filter(|(_, host)| host.has_power);
        application.machines = running.map(|(name, host)| (*name, host.address)).collect();
    }

    /// Boots a machine, which may be new, and starts its services. Does nothing if the machine is running.
    pub async fn power_on(&mut self, name: Name) {
        let address = self.hosts.get(name).map(|host| host.address).unwrap_or_else(|| self.new_address());
        let host = self.hosts.entry(name).or_insert(Host { address, has_power: false, services: BTreeMap::new() });
        if std::mem::replace(&mut host.has_power, true) {
            return;
        }
        self.comment(&format!("{name} boots at {address}"));
        self.testbed.power_on(name, address);
        self.testbed.machine(name).run("mount", &["--bind", self.shared_directory().to_str().unwrap(), "/mnt"]);
        self.start(name, Role::Master);
        self.start(name, Role::Node);
        self.update_application().await;
    }

    pub async fn power_off(&mut self, names: &[Name]) {
        for name in names {
            println!("{name}# echo o >/proc/sysrq-trigger");
            let host = self.hosts.get_mut(name).unwrap();
            host.has_power = false;
            host.services.values_mut().for_each(|service| service.is_started = false);
        }
        self.testbed.power_off(names).await;
        self.update_application().await;
    }

    /// The next machine of this name has an empty disk and no services.
    pub async fn destroy(&mut self, name: Name) {
        self.power_off(&[name]).await;
        self.comment(&format!("the disk of {name} is lost"));
        self.testbed.destroy_disk(name);
        self.hosts.get_mut(name).unwrap().services.clear();
    }

    pub async fn change_address(&mut self, name: Name) {
        let address = self.new_address();
        println!("{name}# ip -4 address flush dev eth0; ip address add {address}/24 dev eth0");
        self.testbed.machine_mut(name).renumber(address);
        self.hosts.get_mut(name).unwrap().address = address;
        self.update_application().await;
    }

    pub fn is_installed(&self, name: Name, role: Role) -> bool {
        self.hosts[name].services.contains_key(&role)
    }

    /// Sets the command of a service, and starts or restarts it.
    pub fn install(&mut self, name: Name, role: Role, command: String) {
        self.stop(name, role);
        println!("{name}# {}", command.replacen("forestay", "deploy/install", 1));
        self.hosts.get_mut(name).unwrap().services.insert(role, Service { command, is_started: true });
        self.spawn(name, role);
    }

    pub fn start(&mut self, name: Name, role: Role) {
        if self.set_started(name, role, true) {
            println!("{name}# systemctl start forestay-{}", role.name());
            self.spawn(name, role);
        }
    }

    pub fn stop(&mut self, name: Name, role: Role) {
        if self.set_started(name, role, false) {
            println!("{name}# systemctl stop forestay-{}", role.name());
            self.testbed.machine_mut(name).stop(role.name());
        }
    }

    /// Returns whether the service exists, and was in the other state.
    fn set_started(&mut self, name: Name, role: Role, is_started: bool) -> bool {
        let service = self.hosts.get_mut(name).unwrap().services.get_mut(&role);
        service.is_some_and(|service| std::mem::replace(&mut service.is_started, is_started) != is_started)
    }

    /// Like the units, restarts a process two seconds after it has failed.
    fn spawn(&mut self, name: Name, role: Role) {
        let command = &self.hosts[name].services[&role].command;
        let script = format!(
            "trap 'kill $!; wait; exit' TERM; rm -f /run/{0}.failed
             until {command} & wait $!; do touch /run/{0}.failed; sleep 2 & wait $!; done",
            role.name()
        );
        let script = self.with_environment(&script);
        self.testbed.machine_mut(name).start_as(role.name(), Path::new("sh"), &["-c", &script]);
    }

    /// Whether a service has exited with an error since it was started.
    pub fn has_failed(&self, name: Name, role: Role) -> bool {
        self.testbed.machine(name).path(&format!("/run/{}.failed", role.name())).exists()
    }

    /// The last line of a failed service's log.
    pub fn last_error(&self, name: Name, role: Role) -> Option<String> {
        if !self.has_power(name) || !self.has_failed(name, role) {
            return None;
        }
        let log = fs::read_to_string(self.testbed.folder().join(format!("{name}.{}.log", role.name()))).unwrap();
        log.lines().last().map(str::to_owned)
    }

    fn with_environment(&self, script: &str) -> String {
        format!(
            "export PATH={:?}:$PATH KUBECONFIG={DATA_DIR}/admin.kubeconfig FORESTAY_CONFIG=/mnt/config.yaml HOME=/run NO_PROXY='*' RUST_BACKTRACE=0; {script}",
            self.binaries
        )
    }

    /// Runs a command that changes nothing, without printing it.
    pub fn query(&self, name: Name, line: &str) -> Output {
        let words = ["--signal=KILL", COMMAND_SECONDS_MAX, "bash", "-c", &self.with_environment(line)];
        let output = self.testbed.machine(name).command(Path::new("timeout"), &words).output().unwrap();
        let text = |bytes| String::from_utf8_lossy(bytes).into_owned();
        Output { is_success: output.status.success(), stdout: text(&output.stdout), stderr: text(&output.stderr) }
    }

    pub fn try_run(&self, name: Name, line: &str) -> Output {
        println!("{name}# {line}");
        let output = self.query(name, line);
        for text in [&output.stdout, &output.stderr] {
            let lines: Vec<&str> = text.lines().collect();
            self.comment(&lines[lines.len().saturating_sub(6)..].join("\n"));
        }
        output
    }

    #[track_caller]
    pub fn run(&self, name: Name, line: &str) -> String {
        let output = self.try_run(name, line);
        assert!(output.is_success, "`{line}` failed on {name}: {}", output.stderr);
        output.stdout
    }
}

use std::{
    cell::RefCell,
    fs,
    os::unix::fs::{PermissionsExt as _, symlink},
};

use clap::Parser;
use forestay_config::service_flags::Service;
use jiff::Timestamp;
use tempfile::TempDir;

use super::*;
use crate::systemd::ServiceManager;

const READY: &str = "ActiveState=active";
const WAITING: &str = "ActiveState=activating";
const CRASHING: &str = "ActiveState=activating\nNRestarts=3";
const STORE: &str = "/var/lib/forestay/store/IDENTITY";
const NODE: &str = "/var/lib/forestay/node/known-masters";

#[derive(Parser)]
#[command(no_binary_name = true)]
struct Line {
    #[command(flatten)]
    flags: StartFlags,
}

/// A root directory with a fake systemd.
struct Machine {
    directory: TempDir,
    /// The state of units after a restart.
    state: &'static str,
    /// A file that the service creates.
    creates: Option<&'static str>,
    /// The unit and its environment file at each restart. Stopping a unit removes its entries.
    runs: RefCell<Vec<(Service, String)>>,
    interrupt: Shutdown,
}

impl Machine {
    fn new() -> Self {
        Self {
            directory: tempfile::tempdir().unwrap(),
            state: READY,
            creates: None,
            runs: RefCell::default(),
            interrupt: Shutdown::new(),
        }
    }

    fn root(&self) -> Root {
        Root(self.directory.path().to_owned())
    }

    fn write(&self, path: &str, text: &str) {
        let path = self.root().path(path);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, text).unwrap();
    }

    fn flags(&self, service: Service) -> String {
        fs::read_to_string(self.root().flags_file(service)).unwrap_or_default()
    }

    fn drop_in(&self, service: Service) -> String {
        fs::read_to_string(unit::drop_in_path(&self.root(), service)).unwrap_or_default()
    }

    fn is_enabled(&self, service: Service) -> bool {
        self.root().boot_link(service).is_symlink()
    }

    fn start(&self, line: &str) -> Result<()> {
        let request = Request::parse(Line::try_parse_from(line.split(' '))?.flags, self.interrupt.clone())?;
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        runtime.block_on(start::run(&self.root(), Some(self), &request))
    }

    #[track_caller]
    fn fails(&self, line: &str, message: &str) {
        let error = format!("{:#}", self.start(line).unwrap_err());
        assert!(error.contains(message), "{error}");
    }
}

impl ServiceManager for Machine {
    fn call(&self, arguments: &[&str]) -> Result<String> {
        let named = Service::ALL.into_iter().find(|service| arguments.contains(&service.unit().as_str()));
        let Some(service) = named else { return Ok(String::new()) };
        let (mut runs, link) = (self.runs.borrow_mut(), self.root().boot_link(service));
        if arguments[0] == "stop" || arguments.contains(&"--now") {
            runs.retain(|run| run.0 != service);
        }
        match arguments[0] {
            "show" if runs.iter().any(|run| run.0 == service) => {
                return Ok(format!("{}\nInvocationID={}", self.state, runs.len()));
            }
            "restart" => {
                runs.push((service, self.flags(service)));
                if let Some(file) = self.creates {
                    self.write(file, "");
                }
            }
            "enable" if !link.is_symlink() => {
                fs::create_dir_all(link.parent().unwrap())?;
                symlink("unit", link)?;
            }
            "disable" => fs::remove_file(link)?,
            _ => {}
        }
        Ok("ActiveState=inactive".to_owned())
    }

    fn log(&self, _: Service, _: Timestamp) -> String {
        "WARN the cause\nINFO retrying\n".to_owned()
    }
}

fn join(role: &str) -> String {
    format!("{role} --join 127.0.0.1 --token abcdef.0123456789abcdef.{}", "0".repeat(64))
}

#[test]
fn flags_of_0_4_are_kept_replaced_and_unset() {
    let machine = Machine::new();
    let released = include_str!("../../../../tests/cluster/tests/data/released/482589c4/service-flags");
    machine.write("/etc/forestay/node", released);
    machine.start("node").unwrap();
    machine.fails("node --max-podz 9", "--max-podz");
    machine.fails("node --pod-cidr 10.9.0.0/16 --service-cidr 10.9.0.0/24", "overlap");
    machine.fails("node --unset max-podz", "no such flag");
    assert_eq!(machine.flags(Service::Node), released);
    assert_eq!(machine.runs.borrow().len(), 1);
    machine.start("node --max-pods 9 -v").unwrap();
    machine.start("node --max-pods 8 --unset node-name,verbose").unwrap();
    assert_eq!(machine.flags(Service::Node), "FLAGS=--node-labels=a=b,c=d --max-pods=8\n");
}

#[test]
fn typo_saved_by_0_4_can_be_unset() {
    let machine = Machine::new();
    machine.write("/etc/forestay/node", "FLAGS=--typo 1 --max-pods 9\n");
    machine.fails("node", "--unset=typo");
    machine.start("--unset=typo node").unwrap();
    assert_eq!(machine.flags(Service::Node), "FLAGS=--max-pods=9\n");
}

#[test]
fn token_is_private_and_used_once() {
    let machine = Machine::new();
    machine.start(&join("node")).unwrap();
    let used = machine.runs.borrow()[0].1.clone();
    assert!(used.starts_with("FORESTAY_TOKEN=abcdef.") && used.ends_with("\nFLAGS=--join=127.0.0.1\n"), "{used}");
    assert_eq!(machine.flags(Service::Node), "");
    assert_eq!(fs::metadata(machine.root().flags_file(Service::Node)).unwrap().permissions().mode() & 0o077, 0);
}

#[test]
fn failed_start_restores_the_previous_flags_and_role() {
    let mut machine = Machine { creates: Some(STORE), ..Machine::new() };
    machine.start("up --runtime none").unwrap();
    machine.state = CRASHING;
    for line in ["up --max-pods 9", "master"] {
        machine.fails(line, "the cause");
        assert_eq!(*machine.runs.borrow(), [(Service::Up, "FLAGS=--runtime=none\n".to_owned())]);
        assert!(machine.is_enabled(Service::Up) && !machine.is_enabled(Service::Master));
    }
    machine.state = READY;
    machine.start("master").unwrap();
    assert_eq!(*machine.runs.borrow(), [(Service::Master, "FLAGS=--runtime=none\n".to_owned())]);
    assert!(!machine.is_enabled(Service::Up));
}

#[test]
fn only_a_master_that_has_not_joined_is_rolled_back() {
    for (state, creates) in [(WAITING, None), (CRASHING, None), (WAITING, Some(STORE)), (CRASHING, Some(STORE))] {
        let machine = Machine { state, creates, ..Machine::new() };
        machine.fails(&join("master --timeout 1ms --api-port 7443"), "the cause");
        assert_eq!(machine.flags(Service::Master), creates.map_or("", |_| "FLAGS=--api-port=7443\n"));
        assert_eq!(machine.is_enabled(Service::Master), creates.is_some());
        assert_eq!(machine.runs.borrow().is_empty(), creates.is_none());
    }
}

#[test]
fn unfinished_join_continues_while_it_waits_and_ends_if_it_crashes() {
    for (state, continues) in [(WAITING, true), (CRASHING, false)] {
        let machine = Machine { state, ..Machine::new() };
        let marker = forestay_data_dir::unfinished::Operation::Join.marker(Path::new("/var/lib/forestay"));
        machine.write(marker.to_str().unwrap(), "");
        machine.fails(&join("up --timeout 1ms"), "the cause");
        assert_eq!(machine.flags(Service::Up).contains("--join"), continues);
        assert_eq!(machine.is_enabled(Service::Up), continues);
        assert_eq!(machine.runs.borrow().len(), usize::from(continues));
    }
}

#[test]
fn interrupt_keeps_a_waiting_member_and_rolls_back_one_that_has_crashed() {
    let mut machine = Machine { state: WAITING, creates: Some(STORE), ..Machine::new() };
    machine.interrupt.trigger();
    machine.fails("master --init --api-port 7443", "interrupted");
    machine.state = "ActiveState=activating\nNRestarts=1";
    machine.fails("master --api-port 1", "previous flags were restored");
    assert_eq!(machine.flags(Service::Master), "FLAGS=--api-port=7443\n");
}

#[test]
fn up_is_not_ready_without_its_node() {
    Machine { creates: Some(STORE), ..Machine::new() }.fails("up --timeout 1ms", "is not ready after");
}

#[test]
fn one_flag_moves_the_data_of_all_roles() {
    let machine = Machine::new();
    for (role, file) in [("master", STORE), ("node", NODE)] {
        machine.write(file, "");
        machine.start(role).unwrap();
    }
    machine.fails("master --data-dir /big", "lacks this machine's data");
    fs::rename(machine.root().path("/var/lib/forestay"), machine.root().path("/big")).unwrap();
    machine.fails("master --data-dir /big", "is running");
    machine.runs.borrow_mut().clear();
    machine.fails("up --data-dir /bog", "lacks this machine's data");
    machine.start("master --data-dir /big").unwrap();
    assert!(machine.drop_in(Service::Master).contains("\nReadWritePaths=/big\n"));
    assert!(machine.drop_in(Service::Node).contains("\nExecStart=forestay node --data-dir /big/node $FLAGS\n"));
    machine.start("node").unwrap();
    machine.write("/big/node/lock", "");
    assert_eq!(uninstall::data_dirs(&machine.root()).unwrap(), [PathBuf::from("/big")]);
}

#[test]
fn other_role_or_configured_directory_creates_no_empty_cluster() {
    let node = Machine { creates: Some(NODE), ..Machine::new() };
    node.start(&join("node")).unwrap();
    node.fails("up", "would create an empty one");
    node.fails("master --init", "would create an empty one");

    let single = Machine { creates: Some(STORE), ..Machine::new() };
    single.start("up --runtime none").unwrap();
    single.fails(&join("node"), "would stop this machine's master");
    single.write("/etc/forestay/config.yaml", "data-dir: /big");
    single.fails("up", "lacks this machine's data");
    single.runs.borrow_mut().clear();
    single.start("up --allow-empty").unwrap();
}

#[test]
fn nodes_of_0_4_and_edited_units_keep_their_directories() {
    let machine = Machine::new();
    machine.write(
        "/etc/systemd/system/forestay-node.service",
        include_str!("../../../../deploy/systemd/forestay-node.service"),
    );
    machine.write("/etc/forestay/config.yaml", "data-dir: /big");
    machine.start("node").unwrap();
    assert!(machine.drop_in(Service::Node).contains("--data-dir /big/node"));

    uninstall::disable(&machine.root(), Some(&machine)).unwrap();
    machine.write(NODE, "");
    machine.start("node").unwrap();
    assert_eq!(machine.drop_in(Service::Node), "");

    let edit = "[Service]\nExecStart=\nExecStart=forestay node --data-dir /own $FLAGS\n";
    machine.write("/etc/systemd/system/forestay-node.service.d/override.conf", edit);
    machine.write("/own/lock", "");
    machine.start("node --max-pods 9").unwrap();
    assert!(!machine.drop_in(Service::Node).contains("ExecStart"));
    machine.fails("node --data-dir /other", "systemctl cat");
    assert_eq!(uninstall::data_dirs(&machine.root()).unwrap(), [PathBuf::from("/own")]);
}

#[test]
fn master_gets_only_the_permissions_that_its_settings_need() {
    let machine = Machine::new();
    machine.start("master --init --virtual-address 192.0.2.10 --backup-dir /mnt/b").unwrap();
    assert!(machine.drop_in(Service::Master).contains("ReadWritePaths=-/mnt/b\nCapabilityBoundingSet=CAP_NET_ADMIN"));
    machine.start("master --unset virtual-address,backup-dir").unwrap();
    assert_eq!(machine.drop_in(Service::Master), "");
}

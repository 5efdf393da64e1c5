//! `stay upgrade`. The builds are small programs that run the one under test, or fail as a test needs it.

use std::{
    fs,
    path::Path,
    process::{Command, Stdio},
};

use forestay::role::ProcessContext;
use forestay_config::settings::Settings;
use forestay_pki::certificates::Holder;
use proto::{
    forestay::cluster::v1::{self as wire, upgrades_client::UpgradesClient},
    k8s::core::v1::{Node, Pod},
};
use rcgen::{KeyPair, PKCS_ED25519};
use tempfile::TempDir;
use tests::{
    builds::Build,
    cluster::{Process, admin_client, binary, fake_node_settings, role_arguments, up_arguments},
    eventually,
    masters::{ChildProcess, LocalCluster, children, is_alive, kill},
};
use tonic::Code;

const AT_ONCE: &str = "--min-ready=0s";

fn stay(settings: &Settings) -> Command {
    let mut command = Command::new(binary("stay"));
    command.arg("--kubeconfig").arg(settings.directories().admin_kubeconfig());
    command
}

/// Runs `stay upgrade`, which must exit with `code` and say `text`.
#[track_caller]
fn upgrade(settings: &Settings, arguments: &[&str], code: i32, text: &str) {
    let output = stay(settings).arg("upgrade").args(arguments).output().unwrap();
    let said = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
    assert!(output.status.code() == Some(code) && said.contains(text), "{arguments:?}: {}\n{said}", output.status);
}

fn in_background(settings: &Settings, arguments: &[&str]) -> ChildProcess {
    ChildProcess(stay(settings).arg("upgrade").args(arguments).stdout(Stdio::null()).spawn().unwrap())
}

/// The process that has the roles: this one, or the child that it guards.
fn serving(process: u32) -> u32 {
    children(process).into_iter().find(|(_, line)| line.contains("--node-name")).map_or(process, |(child, _)| child)
}

/// `None` is the installed program.
fn build_of(process: u32) -> Option<String> {
    let variables = fs::read(format!("/proc/{}/environ", serving(process))).unwrap();
    String::from_utf8_lossy(&variables).split('\0').find_map(|it| it.strip_prefix("FORESTAY_BUILD=")).map(str::to_owned)
}

async fn until_started(settings: &Settings) {
    let client = admin_client(settings).await;
    eventually("the node is there", || async { client.get::<Node>("", "n1").await.ok() }).await;
}

/// A small file stands for the installed program: it is quickly read, and a test can replace it.
fn install() -> (TempDir, Settings) {
    let folder = tempfile::tempdir().unwrap();
    let settings = fake_node_settings(folder.path(), &[]);
    fs::write(folder.path().join("installed"), "first").unwrap();
    (folder, settings)
}

fn up(folder: &Path, settings: &Settings, flags: &[&str]) -> Process {
    Process::start(Path::new("env"), &[installed(folder), up_arguments(settings, flags)].concat(), &folder.join("log"))
}

/// Arguments of `env` that run the installed program.
fn installed(folder: &Path) -> Vec<String> {
    vec![format!("FORESTAY_INSTALLED={}/installed", folder.display()), binary("forestay").display().to_string()]
}

/// `forestay up` in one process.
struct Machine {
    process: Process,
    settings: Settings,
    folder: TempDir,
}

impl Machine {
    async fn start(flags: &[&str]) -> Self {
        let (folder, settings) = install();
        Self { process: Self::run(folder.path(), &settings, flags).await, settings, folder }
    }

    async fn run(folder: &Path, settings: &Settings, flags: &[&str]) -> Process {
        let process = up(folder, settings, flags);
        until_started(settings).await;
        process
    }

    async fn kill_and_start(&mut self, flags: &[&str]) {
        let serving = serving(self.process.id());
        self.process.kill();
        // Its files are open until its last thread has ended.
        let threads = || fs::read_dir(format!("/proc/{serving}/task")).map_or(0, Iterator::count);
        eventually("a build ends with its guard", || async { (!is_alive(serving) && threads() <= 1).then_some(()) })
            .await;
        self.process = Self::run(self.folder.path(), &self.settings, flags).await;
    }

    /// Starts an upgrade that stays on trial, and kills `stay`.
    async fn begin_trial(&self, build: &Build) {
        self.begin_trial_with(build, "--min-ready=50m", "--timeout=1h").await;
    }

    async fn begin_trial_with(&self, build: &Build, min_ready: &str, timeout: &str) {
        let _stay = in_background(&self.settings, &[&build.archive, min_ready, timeout]);
        let id = self.process.id();
        eventually("the new build runs", || async { build_of(id).filter(|it| *it == build.program_sha256) }).await;
        until_started(&self.settings).await;
    }

    /// Runs another command on the data directory, which must exit with `code` and say `text`.
    #[track_caller]
    fn command(&self, command: &str, flags: &[&str], code: i32, text: &str) {
        let arguments = [installed(self.folder.path()), role_arguments(command, &self.settings, flags)].concat();
        let output = Command::new("env").args(arguments).output().unwrap();
        let said = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
        assert!(output.status.code() == Some(code) && said.contains(text), "{command}: {}\n{said}", output.status);
    }

    fn stored_programs(&self) -> usize {
        fs::read_dir(self.settings.data_dir.join("builds/master/programs")).map_or(0, Iterator::count)
    }
}

impl Drop for Machine {
    fn drop(&mut self) {
        if std::thread::panicking() {
            eprintln!("--- log\n{}", fs::read_to_string(self.folder.path().join("log")).unwrap_or_default());
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn all_machines_take_a_build_and_all_go_back_from_one_that_fails_on_the_last() {
    let (folder, settings) = install();
    let (process, log) = (up(folder.path(), &settings, &["--masters=3"]), folder.path().join("log"));
    let cluster = LocalCluster::of_process(process, folder, settings, log).await;
    eventually("all masters serve", || async {
        (cluster.log_text().matches("forestay::up: the API answers").count() >= 3).then_some(())
    })
    .await;
    let (settings, processes) = (&cluster.settings, ["m1", "m2", "m3", "n1"].map(|name| cluster.process_of(name)));
    let (sound, faulty) = (Build::sound("one"), Build::faulty("node", "return 7"));
    upgrade(settings, &[&sound.archive, "--dry-run"], 0, "node/n1 would be upgraded");
    upgrade(settings, &[&sound.archive, "--dry-run", "--skip-node=n9"], 1, "node/n9 is neither");
    assert!(!settings.data_dir.join("builds").exists());

    upgrade(settings, &[&sound.archive, AT_ONCE], 0, "The upgrade succeeded\n");
    let upgraded = processes.map(|_| Some(sound.program_sha256.clone()));
    assert_eq!(processes.map(build_of), upgraded);

    let leaving = in_background(settings, &[&faulty.archive, AT_ONCE]);
    let trials = || cluster.log_text().matches("trying the new build").count();
    eventually("a master restarts", || async { (trials() > 4).then_some(()) }).await;
    drop(leaving);
    eventually("the second one does so without stay", || async { (trials() > 5).then_some(()) }).await;
    upgrade(settings, &["--resume"], 1, "node/n1: the new build exited (exit status: 7)");
    assert_eq!((processes.map(build_of), trials()), (upgraded, 8));
    assert_eq!(processes.map(serving), processes, "no guard is left");
}

/// The only API server keeps the heartbeats of the only node in memory, and the node must still see its own.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_only_node_of_a_single_master_takes_a_build() {
    let (folder, settings) = install();
    let _process = up(folder.path(), &settings, &["--nodes=1"]);
    let client = admin_client(&settings).await;
    eventually("the node is ready", || async {
        let status = client.get::<Node>("", "n1").await.ok()?.status?;
        status.conditions.iter().any(|it| it.r#type == "Ready" && it.status == "True").then_some(())
    })
    .await;
    let build = Build::sound("one");
    // For 15 seconds after its restart the master stores all heartbeats.
    upgrade(&settings, &[&build.archive, "--min-ready=20s", "--timeout=60s"], 0, "node/n1 is healthy");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_single_master_goes_back_however_the_new_build_fails() {
    let config = tempfile::NamedTempFile::new().unwrap();
    fs::write(&config, "max-pods: 77").unwrap();
    let mut machine = Machine::start(&["--config", config.path().to_str().unwrap()]).await;
    let (settings, sound) = (&machine.settings.clone(), Build::sound("one"));
    upgrade(settings, &[&Build::faulty("--upgrade-probe", "return 127").archive], 1, "the new build failed to start");
    upgrade(
        settings,
        &[&Build::faulty("up", "pause()").archive, AT_ONCE, "--timeout=1s"],
        1,
        "did not become healthy within 1s",
    );

    machine.begin_trial(&sound).await;
    upgrade(settings, &[&sound.archive], 1, "is in progress");
    upgrade(settings, &[&sound.archive, "--dry-run"], 1, "is in progress");
    fs::write(&config, "max-pots: 78").unwrap();
    upgrade(settings, &["--abort"], 0, "the machines are running their previous builds\n");
    eventually("it has the configuration with which it started", || async {
        let shown = stay(settings).args(["get", "--raw=/api/v1/nodes/n1/proxy/configz"]).output().unwrap().stdout;
        String::from_utf8_lossy(&shown).contains("\"maxPods\":77").then_some(())
    })
    .await;
    upgrade(settings, &[&sound.archive, "--dry-run"], 1, "unknown key");
    fs::write(&config, "max-pods: 78").unwrap();
    assert_eq!(build_of(machine.process.id()), None);

    machine.begin_trial(&sound).await;
    kill(serving(machine.process.id()));
    upgrade(settings, &["--resume"], 1, "the new build exited (signal: 9");

    machine.begin_trial(&sound).await;
    machine.kill_and_start(&[]).await;
    upgrade(settings, &["--resume"], 1, "stopped before the new build became healthy");
    assert_eq!((build_of(machine.process.id()), machine.stored_programs()), (None, 0));
    let diagnosis = String::from_utf8(stay(settings).arg("doctor").output().unwrap().stdout).unwrap();
    assert!(diagnosis.contains("the last upgrade failed: master/n1"), "{diagnosis}");

    machine.begin_trial(&sound).await;
    machine.process.terminate();
    // As on a master that has passed its checks, and waits for the others.
    let state = settings.data_dir.join("builds/master/state.json");
    fs::write(&state, fs::read_to_string(&state).unwrap().replace("Started", "Kept")).unwrap();
    machine.command("recover", &[], 0, "Recovered");
    machine.process = Machine::run(machine.folder.path(), settings, &[]).await;
    upgrade(settings, &["--resume"], 1, "was recovered or restored");
    eventually("the new build is gone", || async { (machine.stored_programs() == 0).then_some(()) }).await;
    assert_eq!(build_of(machine.process.id()), None);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn long_proof_a_machine_goes_back_from_a_build_under_which_a_pod_restarts() {
    let machine = Machine::start(&[]).await;
    let (settings, client) = (&machine.settings, admin_client(&machine.settings).await);
    let until_done = async |words: &[&str]| {
        let succeeds = || stay(settings).args(words).output().unwrap().status.success();
        eventually(&words.join(" "), || async { succeeds().then_some(()) }).await;
    };
    until_done(&["run", "web", "--image=web:1"]).await;
    eventually("the pod runs", || async {
        client.get::<Pod>("default", "web").await.ok().filter(objects::pod::is_ready)
    })
    .await;

    machine.begin_trial_with(&Build::sound("one"), "--min-ready=19s", "--timeout=20s").await;
    // The fake runtime begins empty. Once it has the container again, another image restarts that.
    until_done(&["logs", "web"]).await;
    until_done(&["set", "image", "pod/web", "web=web:2"]).await;
    upgrade(settings, &["--resume"], 1, "did not become healthy within 20s: pod default/web has restarted");
    assert_eq!(build_of(machine.process.id()), None);

    until_done(&["run", "other", "--image=web:1"]).await;
    eventually("the pod runs", || async {
        client.get::<Pod>("default", "other").await.ok().filter(objects::pod::is_ready)
    })
    .await;
    machine.begin_trial_with(&Build::sound("two"), "--min-ready=19s", "--ignore-pods").await;
    until_done(&["logs", "other"]).await;
    until_done(&["set", "image", "pod/other", "other=web:2"]).await;
    upgrade(settings, &["--resume"], 0, "succeeded\n");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_build_runs_until_another_program_is_installed() {
    let mut machine = Machine::start(&[]).await;
    let (settings, build) = (&machine.settings.clone(), Build::faulty("--of-the-new-build", "return 42"));
    upgrade(
        settings,
        &[build.program().to_str().unwrap(), "--sha256", &build.program_sha256, AT_ONCE],
        0,
        "succeeded\n",
    );
    upgrade(settings, &[&build.archive], 0, "master/n1 is already running this build");

    machine.command("members", &["--of-the-new-build"], 42, "");

    assert_eq!(machine.process.terminate(), Some(0));
    machine.command("reset", &[], 0, "kept the binary");
    assert!(!settings.directories().store().exists());
    machine.process = Machine::run(machine.folder.path(), settings, &[]).await;
    assert_eq!(build_of(machine.process.id()), Some(build.program_sha256));

    fs::write(machine.folder.path().join("installed"), "second").unwrap();
    machine.kill_and_start(&[]).await;
    assert_eq!(build_of(machine.process.id()), None);
    eventually("the build is removed", || async { (machine.stored_programs() == 0).then_some(()) }).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_machine_takes_only_what_its_flags_allow_and_only_from_administrators() {
    let [ours, theirs] = [(); 2].map(|()| KeyPair::generate_for(&PKCS_ED25519).unwrap());
    let build = Build::sound("one");
    let key = build.folder.path().join("key.pem").display().to_string();
    fs::write(&key, ours.public_key_pem()).unwrap();
    let (policy, sound) =
        (format!("{key}.policy"), "{apiVersion: audit.k8s.io/v1, kind: Policy, rules: [{level: None}]}");
    fs::write(&policy, sound).unwrap();
    let mut machine =
        Machine::start(&["--upgrade-public-key", &key, "--audit-log-path=-", "--audit-policy-file", &policy]).await;
    let (settings, archive) = (&machine.settings.clone(), build.archive.as_str());

    upgrade(settings, &[archive, "--sha256", &build.program_sha256], 1, "is not in --sha256");
    upgrade(settings, &[archive], 1, "master/n1: --upgrade-public-key is set, but the build is not signed");
    build.sign(&theirs);
    upgrade(settings, &[archive, "--public-key", &key], 1, "is not a valid signature of");
    upgrade(settings, &[archive], 1, "any key in the machine's --upgrade-public-key");
    build.sign(&ours);
    upgrade(settings, &[archive, "--public-key", &key, "--dry-run"], 0, "can start");
    fs::write(&policy, sound.replace("None", "Nine")).unwrap();
    upgrade(settings, &[archive], 1, "a restart would fail");
    upgrade(settings, &[archive, "--as=eve", "--as-group=system:masters"], 1, "need a client certificate");

    let foreign = Build::sound("two");
    let mut program = fs::read(foreign.program()).unwrap();
    // The ELF machines x86_64 and aarch64.
    program[18] ^= 62 ^ 183;
    fs::write(foreign.program(), program).unwrap();
    upgrade(settings, &[&Build::pack(foreign.folder).archive], 1, "master/n1: the machine needs a build for");

    let channel = ProcessContext::new(settings.clone()).channel_as(&Holder::Node("n1".into())).unwrap();
    let mut node = UpgradesClient::new(channel);
    assert_eq!(node.start(wire::UpgradeSpec::default()).await.unwrap_err().code(), Code::PermissionDenied);
    for other in ["master/n1", "node/n2"] {
        let report = wire::UpgradeReport { machine: other.into(), ..Default::default() };
        assert_eq!(node.report(report).await.unwrap_err().code(), Code::PermissionDenied);
    }

    machine.kill_and_start(&["--allow-upgrades=false"]).await;
    upgrade(settings, &[archive], 1, "master/n1 has --allow-upgrades=false");
    upgrade(settings, &[archive, "--dry-run"], 1, "master/n1: upgrades are disabled by --allow-upgrades=false");
    assert_eq!(machine.stored_programs(), 0);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_build_that_was_taken_without_capabilities_never_runs_with_them() {
    if !nix::unistd::geteuid().is_root() {
        return skips::skip("root", "only root has capabilities to drop");
    }
    let (folder, settings) = install();
    // As in forestay-master.service.
    let sandbox = ["--bounding-set=-all", "--inh-caps=-all", "--no-new-privs", "env"].map(str::to_owned).to_vec();
    let arguments = [sandbox, installed(folder.path()), up_arguments(&settings, &[])].concat();
    let process = Process::start(Path::new("setpriv"), &arguments, &folder.path().join("log"));
    let mut machine = Machine { process, settings, folder };
    until_started(&machine.settings).await;
    let build = Build::faulty("-v", "return 42");
    upgrade(&machine.settings, &[&build.archive, AT_ONCE], 0, "succeeded\n");
    assert_eq!(fs::read_to_string(format!("/proc/{}/comm", machine.process.id())).unwrap(), "forestay\n");
    assert_eq!(machine.process.terminate(), Some(0));

    machine.command("members", &["-v", "--of-the-new-build"], 2, "unexpected argument");
    machine.command("up", &["-v"], 1, "written by a process without root capabilities");
    machine.command("reset", &["-v"], 0, "runs only in the master's sandbox");
}

//! Breaks a cluster in one way after the other, and holds the first line of `stay doctor` to the cause.

use std::{
    ffi::OsStr,
    fs,
    future::ready,
    path::{Path, PathBuf},
    process::Command,
    time::Duration,
};

use api_client::Config;
use forestay::up;
use forestay_config::settings::Settings;
use forestay_pki::{
    certificates::{Certificates, Holder},
    kubeconfig,
};
use nix::{
    mount::{MntFlags, umount2},
    sched::{CloneFlags, unshare},
};
use process_runtime::tls::{Identity, Subject};
use tempfile::TempDir;
use tests::{
    cluster::{Process, binary, cargo_binary, fake_node_settings, role_arguments},
    eventually,
    masters::{Master, signal},
    satisfies,
};

/// A network and a disk for the test's thread and its processes: no other firewall, and no disk that others make slow.
struct Sandbox(TempDir);

impl Sandbox {
    fn enter() -> Option<Self> {
        if let Err(error) = unshare(CloneFlags::CLONE_NEWNET | CloneFlags::CLONE_NEWNS) {
            skips::skip("namespaces", error);
            return None;
        }
        let folder = tempfile::tempdir().unwrap();
        // libfaketime leaves files in /dev/shm.
        shell("ip link set lo up; mount --make-rprivate /; mount -t tmpfs none /dev/shm");
        shell(&format!("mount -t tmpfs -o size=2g none {}", folder.path().display()));
        Some(Self(folder))
    }

    fn path(&self, name: &str) -> PathBuf {
        self.0.path().join(name)
    }

    fn settings(&self, name: &str) -> Settings {
        let mut settings = fake_node_settings(&self.path(name), &[]);
        settings.node_name = Some(name.to_owned());
        settings
    }

    /// Starts `forestay COMMAND` with these variables.
    fn start(&self, variables: &[String], command: &str, settings: Settings, flags: &[String]) -> Master {
        let log = self.path(&format!("{}-{command}.log", settings.node_name()));
        let program = [binary_for(variables, "forestay").display().to_string()];
        let words = [variables, &program, &role_arguments(command, &settings, &[]), flags].concat();
        Master { process: Process::start(Path::new("env"), &words, &log), settings, log }
    }

    async fn one_node(&self) -> Master {
        let up = self.start(&[], "up", self.settings("a"), &[]);
        until_well(&up).await;
        up
    }

    /// Makes the disk so small that this much is free.
    fn leave_free(&self, mebibytes: u64) {
        let disk = nix::sys::statvfs::statvfs(self.0.path()).unwrap();
        let size = (disk.blocks() - disk.blocks_free()) * disk.fragment_size() + (mebibytes << 20);
        shell(&format!("mount -o remount,size={size} {}", self.0.path().display()));
    }

    /// Each sync of the machine takes 300 ms while the returned process runs.
    fn slow_down_syncs(&self, machine: &Master) -> Process {
        let words = format!("-f -e trace=fdatasync -e inject=fdatasync:delay_exit=300000 -p {}", machine.process.id());
        let words: Vec<String> = words.split(' ').map(str::to_owned).collect();
        Process::start(Path::new("strace"), &words, &self.path("strace.log"))
    }

    /// A kubeconfig of these masters, as a variable. Without an identity it has the administrator's.
    fn kubeconfig(&self, masters: &[&Master], identity: Option<Identity>) -> String {
        let admin = Config::from_kubeconfig(masters[0].settings.directories().admin_kubeconfig()).unwrap();
        let servers: Vec<String> = masters.iter().map(|master| master.server()).collect();
        let text = kubeconfig::render(&servers[0], &servers, &admin.ca_pem, &identity.or(admin.identity).unwrap());
        fs::write(self.path("kubeconfig"), text).unwrap();
        format!("KUBECONFIG={}", self.path("kubeconfig").display())
    }
}

impl Drop for Sandbox {
    fn drop(&mut self) {
        let _ = umount2(self.0.path(), MntFlags::MNT_DETACH);
    }
}

fn shell(script: &str) {
    let output = Command::new("sh").args(["-ec", script]).output().unwrap();
    assert!(output.status.success(), "{script}: {}", String::from_utf8_lossy(&output.stderr));
}

const FAKETIME: [&str; 2] = ["LD_PRELOAD=/usr/$LIB/faketime/libfaketimeMT.so.1", "FAKETIME_DONT_FAKE_MONOTONIC=1"];

/// A build of `name` on which these variables take effect.
fn binary_for(variables: &[String], name: &str) -> PathBuf {
    if variables.iter().any(|variable| variable.starts_with("LD_PRELOAD=")) { cargo_binary(name) } else { binary(name) }
}

/// Variables that shift the clock of a process.
fn clock(shift: &str) -> Vec<String> {
    FAKETIME.map(str::to_owned).into_iter().chain([format!("FAKETIME={shift}")]).collect()
}

/// Shifts the clock of the processes that have the returned variables, also of those that run.
fn set_clock(file: &Path, shift: &str) -> Vec<String> {
    fs::write(file.with_extension("new"), shift).unwrap();
    fs::rename(file.with_extension("new"), file).unwrap();
    let own = [format!("FAKETIME_TIMESTAMP_FILE={}", file.display()), "FAKETIME_CACHE_DURATION=1".to_owned()];
    FAKETIME.map(str::to_owned).into_iter().chain(own).collect()
}

/// Runs a program with these variables until it succeeds. Returns its output.
async fn until_succeeds(variables: &[String], program: &str, words: &[impl AsRef<OsStr>]) -> String {
    let mut command = Command::new("env");
    command.args(variables).arg(binary_for(variables, program)).args(words);
    let what = format!("{command:?} succeeds");
    let output =
        eventually(&what, async || satisfies(command.output().unwrap(), |output| output.status.success())).await;
    String::from_utf8(output.stdout).unwrap().trim_end().to_owned()
}

fn admin(master: &Master) -> String {
    format!("KUBECONFIG={}", master.settings.directories().admin_kubeconfig().display())
}

/// Runs doctor with these variables until its output and exit code are as expected. Returns the output.
async fn until(variables: &[String], what: &str, is_expected: impl Fn(&str, Option<i32>) -> bool) -> String {
    eventually(&format!("doctor reports {what:?}"), async || {
        let output =
            Command::new("env").args(variables).arg(binary_for(variables, "stay")).arg("doctor").output().unwrap();
        let report = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
        satisfies(report, |report| is_expected(report, output.status.code()))
    })
    .await
}

async fn until_first_line(variables: &[String], line: &str) -> String {
    let expected = Some(i32::from(line.starts_with("error")));
    until(variables, line, |said, code| said.starts_with(line) && code == expected).await
}

/// A new cluster may lack a backup.
async fn until_well(master: &Master) {
    let is_well = |said: &str| said.lines().all(|line| !line.starts_with("warning") || line.contains("backup"));
    until(&[admin(master)], "no trouble", |said, code| code == Some(0) && is_well(said)).await;
}

#[tokio::test]
async fn a_full_disk_is_named_to_doctor_clients_and_log_and_heals_by_itself() {
    let Some(sandbox) = Sandbox::enter() else { return };
    let up = sandbox.one_node().await;
    let of_node = ["get", "--raw=/api/v1/nodes/a/proxy/debug/log"];
    let of_node = Command::new("env").arg(admin(&up)).arg(binary("stay")).args(of_node).output().unwrap().stdout;
    let of_node = String::from_utf8_lossy(&of_node);
    assert!(of_node.contains("kubelet::") && !of_node.contains("raft_store"), "a node shows only its log: {of_node}");
    sandbox.leave_free(250);
    until_first_line(&[admin(&up)], "warning: the disk on a is nearly full").await;
    sandbox.leave_free(19);
    until_first_line(&[admin(&up)], "error: the disk on a is full").await;
    assert_eq!(up.stay(&["status"]).1, Some(1));
    let (refusal, _) = up.stay(&["create", "configmap", "new"]);
    assert!(refusal.contains("InternalError") && refusal.contains("disk is full"), "{refusal}");
    let log = up.log_text();
    assert!(log.contains("rejected until space is freed"), "{log}");
    let other_disk = tempfile::tempdir().unwrap();
    let backup = role_arguments("backup", &up.settings, &[&format!("--to={}/backup", other_disk.path().display())]);
    let error = String::from_utf8(Command::new(binary("forestay")).args(backup).output().unwrap().stderr).unwrap();
    assert!(error.contains("Free 256 MiB") && !error.contains("stop this master"), "{error}");
    sandbox.leave_free(2000);
    until_well(&up).await;
    assert_eq!(up.stay(&["create", "configmap", "new"]).1, Some(0));
}

#[tokio::test]
async fn a_disk_that_has_become_slow_is_named() {
    let Some(sandbox) = Sandbox::enter() else { return };
    let up = sandbox.one_node().await;
    let _strace = sandbox.slow_down_syncs(&up);
    until_first_line(&[admin(&up)], "warning: the disk on a is slow: a sync takes").await;
}

#[tokio::test]
async fn the_slow_or_read_only_disk_of_a_worker_is_named() {
    let Some(sandbox) = Sandbox::enter() else { return };
    let a = Master::create_cluster(sandbox.0.path(), "a", &[]).await;
    let node = sandbox.start(&[], "node", sandbox.settings("w"), &a.join_flags("node"));
    let _strace = sandbox.slow_down_syncs(&node);
    until_first_line(&[admin(&a)], "warning: the disk on w is slow: a sync takes").await;
    shell(&format!("mkdir -p {0}; mount --bind -o ro {0} {0}", node.settings.directories().kubelet().display()));
    until_first_line(&[admin(&a)], "error: the disk on w is not writable").await;
}

#[tokio::test]
async fn a_foreign_firewall_is_named_if_it_is_in_the_way() {
    let Some(sandbox) = Sandbox::enter() else { return };
    shell("nft 'add table inet site; add chain inet site in { type filter hook input priority 0; }'");
    shell("nft add rule inet site in tcp dport 23 drop");
    let up = sandbox.one_node().await;
    let named = "error: a firewall on a (nftables table inet site)";
    shell(&format!("nft add rule inet site in tcp dport {} reject with tcp reset", up.settings.ports.kubelet_port));
    until_first_line(&[admin(&up)], &format!("{named} may be blocking its kubelet port")).await;
    shell(
        "nft 'flush table inet site; add chain inet site through { type filter hook forward priority 0; policy drop; }'",
    );
    until_first_line(&[admin(&up)], &format!("{named} does not forward pod traffic")).await;
    shell("nft delete table inet site");
    until_well(&up).await;
}

#[tokio::test]
async fn a_wrong_clock_of_a_node_or_a_master_is_named() {
    let Some(sandbox) = Sandbox::enter() else { return };
    let a = Master::create_cluster(sandbox.0.path(), "a", &[]).await;
    let _node = sandbox.start(&clock("-200"), "node", sandbox.settings("w"), &a.join_flags("node"));
    until_first_line(&[admin(&a)], "error: the clock on w is behind the clock on a by 3m").await;
    let b = sandbox.start(&clock("+90"), "master", sandbox.settings("b"), &a.join_flags("master"));
    until_first_line(&[sandbox.kubeconfig(&[&a, &b], None)], "error: the clock on b is ahead of the clock on a by 1m")
        .await;
}

#[tokio::test]
async fn long_proof_a_cluster_that_started_with_its_clocks_ahead_works_once_they_are_set_back() {
    let Some(sandbox) = Sandbox::enter() else { return };
    let file = sandbox.path("clock");
    let ahead = set_clock(&file, "+10h");
    let mut a = sandbox.start(&ahead, "up", sandbox.settings("a"), &[]);
    let (early, right) = ([ahead.clone(), vec![admin(&a)]].concat(), [admin(&a)]);
    let run_pod = async |variables: &[String], name: &str, node: &str| {
        let placed = format!(r#"--overrides={{"spec":{{"nodeSelector":{{"kubernetes.io/hostname":"{node}"}}}}}}"#);
        until_succeeds(variables, "stay", &["run", name, "--image=web", &placed]).await;
        until_succeeds(variables, "stay", &["wait", "pod", name, "--for=condition=Ready", "--timeout=5s"]).await;
        until_succeeds(variables, "stay", &["exec", name, "--", "true"]).await;
    };
    run_pod(&early, "early", "a").await;
    let bound = ["create", "token", "default", "--bound-object-kind=Pod", "--bound-object-name=early"];
    let of_pod = format!("--token={}", until_succeeds(&early, "stay", &bound).await);
    let create = [vec!["token".to_owned()], role_arguments("create", &a.settings, &["--for=node"])].concat();
    let token = until_succeeds(&ahead, "forestay", &create).await;
    let joining = [format!("--join={}", a.server()), format!("--token={token}")];
    let w = sandbox.start(&ahead, "node", sandbox.settings("w"), &joining);
    run_pod(&early, "early-w", "w").await;
    let begins_later = || {
        let own = Certificates::of(&w.settings.directories()).identity(&Holder::Node("w".to_owned()));
        own.map_or(true, |own| own.validity().unwrap().begins() > jiff::Timestamp::now())
    };
    assert!(begins_later() && a.stay(&["get", "nodes"]).1 == Some(1));

    set_clock(&file, "+0");
    run_pod(&right, "late", "a").await;
    assert!(
        until_succeeds(&right, "stay", &[of_pod.as_str(), "auth", "whoami"]).await.contains("serviceaccount:default")
    );
    eventually("the node renews its certificate", || ready((!begins_later()).then_some(()))).await;
    run_pod(&right, "late-w", "w").await;
    until_well(&a).await;

    // The certificates that it has now are right under both clocks.
    drop(w);
    let kubeconfig = fs::read(a.settings.directories().admin_kubeconfig()).unwrap();
    assert_eq!(a.process.terminate(), Some(0));
    let a = sandbox.start(&set_clock(&file, "+10h"), "up", a.settings, &[]);
    run_pod(&right, "restarted", "a").await;
    set_clock(&file, "+0");
    eventually("the node sends heartbeats with the right time", || async {
        let words = ["get", "lease", "a", "--namespace=kube-node-lease", "--output=jsonpath={.spec.renewTime}"];
        let renewed: jiff::Timestamp = until_succeeds(&right, "stay", &words).await.parse().unwrap();
        (renewed <= jiff::Timestamp::now()).then_some(())
    })
    .await;
    run_pod(&right, "last", "a").await;
    assert!(fs::read(a.settings.directories().admin_kubeconfig()).unwrap() == kubeconfig, "it was replaced");
}

#[tokio::test]
async fn two_leaders_after_a_restore_beside_the_running_cluster_are_named() {
    let Some(sandbox) = Sandbox::enter() else { return };
    let a = Master::create_cluster(sandbox.0.path(), "a", &[]).await;
    let (backup, settings) = (sandbox.path("backup"), sandbox.settings("b"));
    a.run(&["backup", &format!("--to={}", backup.display())]);
    let restore = role_arguments("restore", &settings, &[&format!("--from={}", backup.display())]);
    assert!(Command::new(binary("forestay")).args(restore).status().unwrap().success());
    let b = sandbox.start(&[], "master", settings, &[]);
    until_first_line(&[admin(&b)], "error: old master a belongs to a different cluster from b").await;
    until_first_line(
        &[sandbox.kubeconfig(&[&a, &b], None)],
        "error: the masters form 2 clusters, each with its own leader",
    )
    .await;
}

#[tokio::test]
async fn certificates_are_named_and_no_recovery_is_advised() {
    let Some(sandbox) = Sandbox::enter() else { return };
    let up = sandbox.one_node().await;
    for (shift, line) in [
        ("+100d", "error: the API server's certificate has expired"),
        ("-1d", "error: this machine's clock is behind the master's"),
    ] {
        let said = until_first_line(&[clock(shift), vec![admin(&up)]].concat(), line).await;
        assert!(!said.contains("recover"), "{said}");
    }
    let certificates = Certificates::of(&up.settings.directories());
    let proxy = certificates.identity(&Holder::Proxy).unwrap();
    let few_rights = [sandbox.kubeconfig(&[&up], Some(proxy))];
    until(&few_rights, "unchecked", |said, _| said.contains("warning: could not check the masters")).await;

    let authority = certificates.cluster_authority().unwrap().unwrap();
    let short = authority.issue(&Subject::client("admin", &["system:masters"]), Duration::from_secs(1)).unwrap();
    until_first_line(&[sandbox.kubeconfig(&[&up], Some(short))], "error: this kubeconfig's certificate expired").await;
}

#[tokio::test]
async fn a_scheduler_that_has_died_is_named() {
    let Some(sandbox) = Sandbox::enter() else { return };
    let settings = sandbox.settings("a");
    up::init(&settings).unwrap();
    let store = format!("--store=https://127.0.0.1:{}", settings.ports.store_port);
    let api = sandbox.start(&[], "apiserver", settings.clone(), &[store]);
    let [_store, _controllers, scheduler] =
        ["raft-store", "controllers", "scheduler"].map(|role| sandbox.start(&[], role, settings.clone(), &[]));
    until(&[admin(&api)], "no error", |_, code| code == Some(0)).await;
    signal("KILL", scheduler.process.id());
    let said = until_first_line(&[admin(&api)], "error: the scheduler is not working").await;
    assert!(said.contains("could not check the store of master a"), "{said}");
}

#[tokio::test]
async fn a_backup_that_fails_is_named() {
    let Some(sandbox) = Sandbox::enter() else { return };
    let flags = ["--backup-interval=1s", "--backup-free-percent=100"].map(str::to_owned);
    let up = sandbox.start(&[], "up", sandbox.settings("a"), &flags);
    until_first_line(&[admin(&up)], "warning: the last backup of a failed: not enough space").await;
}

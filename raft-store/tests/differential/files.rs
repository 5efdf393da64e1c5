//! Data that move between etcd and this store: afterwards both answer further random requests alike.

use std::{
    fs,
    path::Path,
    process::{Command, Output},
    sync::Arc,
};

use eventually::eventually;
use raft_store::{Engine, Member, Options};
use serde_json::json;
use tonic::{Code, transport::Channel};

use super::{
    compare,
    counts::Counts,
    rng::Dice,
    servers::{Etcd, etcd, etcd_in, etcds, ours, serving},
};
use crate::test_cluster::calls::{Client, b};

const SEED: u64 = 7;
const REQUESTS: usize = 300;
/// etcd then writes its database only when it must.
const WRITES_LATE: [&str; 2] = ["--backend-batch-interval=1h", "--bcrypt-cost=4"];

fn raft_store(arguments: &[&str], paths: &[&Path]) -> Result<String, String> {
    let mut command = Command::new(env!("CARGO_BIN_EXE_raft-store"));
    let Output { status, stdout, stderr } = command.args(arguments).args(paths).output().unwrap();
    if status.success() { Ok(String::from_utf8(stdout).unwrap()) } else { Err(String::from_utf8(stderr).unwrap()) }
}

fn restore(source: &Path, to: &Path, flags: &[&str]) -> Result<String, String> {
    raft_store(&[&["restore"], flags, &["--data-dir"]].concat(), &[to, source])
}

async fn restored(source: &Path, to: &Path) -> (Member, Channel) {
    restore(source, to, &[]).unwrap();
    serving(Options { data_dir: to.to_owned(), ..Options::default() }).await
}

fn succeed(command: &mut Command) {
    let output = command.env("ETCDCTL_API", "3").output().expect("run it: install Debian's etcd-client");
    assert!(output.status.success(), "{command:?}: {}", String::from_utf8_lossy(&output.stderr));
}

fn save(etcd: &Etcd, file: &Path, flags: &[&str]) {
    succeed(
        Command::new("etcdctl")
            .args(crate::etcdctl::TIMEOUT_FLAGS)
            .args(["--endpoints", &etcd.url, "snapshot", "save"])
            .args(flags)
            .arg(file),
    );
}

/// With `ETCDUTL`, or with the etcdctl of 3.4, which has that command.
async fn etcd_from(program: &str, snapshot: &Path, flags: &[&str]) -> (Etcd, Channel) {
    let folder = Arc::new(tempfile::tempdir().unwrap());
    let tool = std::env::var("ETCDUTL").ok().filter(|_| std::env::var("ETCD").is_ok_and(|newest| newest == program));
    let mut command = Command::new(tool.as_deref().unwrap_or("etcdctl"));
    succeed(command.args(["snapshot", "restore"]).arg(snapshot).arg("--data-dir").arg(folder.path().join("etcd")));
    etcd_in(program, folder, flags).await
}

/// `root` disables authentication, after both passwords and the permissions of `ann` have been tried.
async fn check_users(channel: &Channel) {
    let anonymous = Client(channel.clone(), None);
    assert_eq!(anonymous.call("Range", json!({"key": b("a/")})).await.unwrap_err().code(), Code::InvalidArgument);
    assert!(anonymous.log_in("ann", "wrong").await.is_err());
    let ann = anonymous.log_in("ann", "ann").await.unwrap();
    ann.must("Range", json!({"key": b("a/")})).await;
    assert_eq!(ann.call("Range", json!({"key": b("b")})).await.unwrap_err().code(), Code::PermissionDenied);
    anonymous.log_in("root", "root").await.unwrap().must("AuthDisable", json!({})).await;
}

/// An etcd and a store with the same random history and users.
async fn filled(program: &str, rng: &mut Dice) -> (Etcd, Channel, Member, tempfile::TempDir) {
    let (etcd, theirs) = etcd_in(program, tempfile::tempdir().unwrap().into(), &WRITES_LATE).await;
    let (member, folder, ours) = ours(Engine::RocksDb).await;
    // Some seeds take longer to reach a compaction that succeeds.
    for _ in 0..10 {
        compare(program, &theirs, &ours, rng, REQUESTS, &mut Counts::default()).await;
        if rng.compacted > 0 {
            break;
        }
    }
    assert!(rng.compacted > 0, "the history must include a compaction");
    for channel in [&theirs, &ours] {
        Client(channel.clone(), None).enable_auth().await;
    }
    (etcd, theirs, member, folder)
}

async fn go_on_alike(program: &str, theirs: &Channel, ours: &Channel, rng: &mut Dice) {
    check_users(theirs).await;
    check_users(ours).await;
    compare(program, theirs, ours, rng, REQUESTS, &mut Counts::default()).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_snapshot_of_etcd_is_restored_with_history_leases_and_users() {
    for (program, _) in etcds() {
        let mut rng = Dice::new(test_seeds::seed(SEED));
        let (etcd, theirs, unused, folder) = filled(&program, &mut rng).await;
        unused.shutdown().await.unwrap();
        let file = folder.path().join("snapshot");
        save(&etcd, &file, &["--user=root:root"]);
        let (member, ours) = restored(&file, &folder.path().join("restored")).await;
        go_on_alike(&program, &theirs, &ours, &mut rng).await;
        member.shutdown().await.unwrap();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_directory_of_a_killed_etcd_is_restored_with_the_writes_that_only_its_log_has() {
    for (program, _) in etcds() {
        let mut rng = Dice::without_negative_leases(test_seeds::seed(SEED + 1));
        let (etcd, theirs, unused, folder) = filled(&program, &mut rng).await;
        unused.shutdown().await.unwrap();
        let ann = Client(theirs, None).log_in("ann", "ann").await.unwrap();
        ann.must("LeaseGrant", json!({"ID": 99, "TTL": 900})).await;
        ann.call("Put", json!({"key": b("b")})).await.unwrap_err();
        let last = ann.must("Put", json!({"key": b("a/last"), "lease": 99})).await["header"].take();
        let (killed, last) = (etcd.kill(), format!("revision {},", last.as_str().unwrap()));
        let (dir, to) = (killed.path().join("etcd"), |name| folder.path().join(name));
        assert!(
            !restore(&dir.join("member/snap/db"), &to("database"), &["--skip-hash-check"]).unwrap().contains(&last)
        );
        assert!(restore(&dir, &to("whole"), &[]).unwrap().contains(&last));
        let (member, ours) = serving(Options { data_dir: to("whole"), ..Options::default() }).await;
        let (_etcd, theirs) = etcd_in(&program, killed, &[]).await;
        assert!(restore(&dir, &to("running"), &[]).unwrap_err().contains("etcd is using this directory"));
        go_on_alike(&program, &theirs, &ours, &mut rng).await;
        member.shutdown().await.unwrap();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn etcd_goes_on_from_an_export() {
    for (program, _) in etcds() {
        let mut rng = Dice::without_negative_leases(test_seeds::seed(SEED + 2));
        let (_, _, member, folder) = filled(&program, &mut rng).await;
        let (dir, file) = (folder.path().join("store"), folder.path().join("export"));
        assert!(raft_store(&["export", "--to"], &[&file, &dir]).unwrap_err().contains("in use by another process"));
        // A snapshot gives the same file as the directory.
        let (own, other) = (folder.path().join("own"), folder.path().join("other"));
        member.export().unwrap().write_to(&mut fs::File::create(&own).unwrap()).unwrap();
        member.shutdown().await.unwrap();
        raft_store(&["export", "--to"], &[&other, &own]).unwrap();
        let copy = folder.path().join("copy");
        restore(&own, &copy, &[]).unwrap();
        raft_store(&["export", "--to"], &[&file, &copy]).unwrap();
        assert!(fs::read(&file).unwrap() == fs::read(&other).unwrap());
        assert!(raft_store(&["export", "--to"], &[&file, &copy]).unwrap_err().contains("exists"));

        let (_etcd, theirs) = etcd_from(&program, &file, &[]).await;
        let (member, ours) = serving(Options { data_dir: copy, ..Options::default() }).await;
        go_on_alike(&program, &theirs, &ours, &mut rng).await;
        member.shutdown().await.unwrap();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_damaged_or_newer_snapshot_is_refused_by_name_and_nothing_is_written() {
    let (etcd, channel) = etcd("etcd").await;
    Client(channel, None).must("Put", json!({"key": b("k")})).await;
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("etcd.db");
    save(&etcd, &file, &[]);
    let whole = fs::read(&file).unwrap();
    let replaced = |from: &[u8], to: &[u8]| {
        let mut bytes = whole.clone();
        for at in (0..whole.len()).filter(|at| whole[*at..].starts_with(from)) {
            bytes[at..at + to.len()].copy_from_slice(to);
        }
        bytes
    };
    let unchecked = &["--skip-hash-check"][..];
    for (bytes, flags, reason) in [
        (replaced(b"alarm", b"alerm"), &[][..], "SHA-256 checksum mismatch"),
        (whole[..whole.len() - 32].to_vec(), &[], "no trailing SHA-256"),
        (whole[..3 * 4096].to_vec(), unchecked, "the database is truncated: only 3 of"),
        (replaced(b"alarm", b"alerm"), unchecked, "an unknown bucket \"alerm\""),
        (replaced(b"clusterVersion3.", b"clusterVersion3.7"), unchecked, "written by etcd \"3.7.0\""),
    ] {
        fs::write(&file, bytes).unwrap();
        let said = restore(&file, &folder.path().join("store"), flags).unwrap_err();
        assert!(said.contains("etcd.db") && said.contains(reason), "{said}");
        assert_eq!(fs::read_dir(folder.path()).unwrap().count(), 1);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_configuration_file_sets_the_same_in_both() {
    let folder = tempfile::tempdir().unwrap();
    let programs = etcds().into_iter().map(|(program, _)| program).chain([env!("CARGO_BIN_EXE_raft-store").to_owned()]);
    let ports = test_ports::claim();
    for (number, program) in programs.enumerate() {
        let [client, peer] = [0, 1].map(|at| format!("http://127.0.0.1:{}", ports[at]));
        let (file, data) = (folder.path().join("etcd.yaml"), folder.path().join(number.to_string()));
        let settings = format!(
            "name: from-file\ndata-dir: {}\nwal-dir:\nmax-txn-ops: 2\nlog-outputs: [stderr]\nproxy: 'off'\n\
             listen-client-urls: {client}\nadvertise-client-urls: {client}\nlisten-peer-urls: {peer}\n\
             initial-advertise-peer-urls: {peer}\ninitial-cluster: from-file={peer}\n\
             client-transport-security:\n  cert-file:\n  client-cert-auth: false\n",
            data.display()
        );
        fs::write(&file, settings).unwrap();
        let mut command = tokio::process::Command::new(&program);
        command.arg("--config-file").arg(&file).arg("--name=from-flag").env("ETCD_MAX_TXN_OPS", "9");
        let mut process = command.stderr(std::process::Stdio::null()).kill_on_drop(true).spawn().unwrap();
        let client = Client(Channel::from_shared(client).unwrap().connect_lazy(), None);
        let is_named = async || {
            client.call("MemberList", json!({})).await.is_ok_and(|list| list["members"][0]["name"] == "from-file")
        };
        eventually("it has the file's name", is_named).await;
        let three = json!({"success": vec![json!({"request_range": {"key": b("k")}}); 3]});
        assert_eq!(client.show("Txn", three).await, "InvalidArgument etcdserver: too many operations in txn request");
        assert!(data.is_dir(), "{program}");
        process.kill().await.unwrap();
    }
}

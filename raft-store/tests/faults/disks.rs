//! Disk faults: full, failing or emptied disks. The process logs the problem and stops, and works again once it is
//! solved.

use std::{
    fs,
    path::{Path, PathBuf},
    process::Command,
};

use engine::{Batch, Durability, Engine, Journal, Unwritten, View};
use eventually::eventually;
use proto::etcdserverpb::PutRequest;
use raft_store::{Member, Options};

use super::{
    clients::Load,
    processes::{cluster, judge, seed, stopped},
};
use crate::test_cluster::{TestCluster, bytes, everything};

/// A separate file system for a member's data.
struct SmallDisk(PathBuf);

impl SmallDisk {
    fn mount(place: PathBuf) -> SmallDisk {
        fs::create_dir_all(&place).unwrap();
        let mounted = Command::new("mount")
            .args(["-t", "tmpfs", "-o", "size=512m", "store-test"])
            .arg(&place)
            .status()
            .expect("run mount");
        assert!(mounted.success(), "mounting needs root");
        SmallDisk(place)
    }

    /// Fills the disk.
    fn fill(&self) {
        assert!(!self.take(&[]), "the disk is not full");
    }

    /// Leaves about 100 MiB free.
    fn nearly_fill(&self) {
        assert!(self.take(&["count=6500"]), "there is less than that");
    }

    /// Whether this number of 64 KiB blocks could be written.
    fn take(&self, count: &[&str]) -> bool {
        let mut dd = Command::new("dd");
        dd.args(["if=/dev/zero", "bs=64k", "status=none"]).args(count).arg(format!("of={}", self.filler().display()));
        dd.output().unwrap().status.success()
    }

    fn empty(&self) {
        fs::remove_file(self.filler()).unwrap();
    }

    fn filler(&self) -> PathBuf {
        self.0.join("filler")
    }
}

impl Drop for SmallDisk {
    fn drop(&mut self) {
        // Lazy unmount: the member may still be running.
        let _ = Command::new("umount").arg("-l").arg(&self.0).status();
    }
}

async fn on_small_disks() -> (TestCluster, Vec<SmallDisk>) {
    let mut cluster = stopped();
    let disks = (1..=3).map(|number| SmallDisk::mount(cluster.data(number))).collect();
    for number in 1..=3 {
        cluster.start(number);
    }
    cluster.leader().await;
    (cluster, disks)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_full_disk_ends_the_member_and_loses_nothing() {
    let (mut cluster, disks) = on_small_disks().await;
    let load = Load::start(&cluster, seed()).await;
    for round in 0..2 {
        load.more(100).await;
        let victim = if round == 0 { cluster.leader().await } else { cluster.followers().await[0] };
        disks[victim - 1].fill();
        let ended = cluster.ended(victim).await;
        assert_eq!(ended.status.code(), Some(1), "it did not end in order: {}", ended.log);
        assert!(ended.log.contains("No space left on device"), "{}", ended.log);
        load.writing_again(&format!("round {round}, the disk of n{victim} is full")).await;
        let ended = cluster.run(cluster.command(victim));
        assert_eq!(ended.status.code(), Some(1), "it started without a byte of space: {}", ended.log);
        assert!(ended.log.contains("No space left on device"), "{}", ended.log);
        disks[victim - 1].empty();
        cluster.start(victim);
        cluster.leader().await;
    }
    judge(&cluster, load).await;
}

/// Only the affected member has a small disk.
#[tokio::test(flavor = "multi_thread")]
async fn clients_of_a_member_whose_disk_is_nearly_full_write_as_long_as_another_can_lead() {
    let (cluster, disks) = on_small_disks().await;
    let first = cluster.leader().await;
    disks[first - 1].nearly_fill();
    eventually("another member leads", async || cluster.leader().await != first).await;
    for number in 1..=3 {
        eventually("each member takes puts", async || cluster.put(number, "k", "1").await.is_ok()).await;
    }
    for number in (1..=3).filter(|number| *number != first) {
        disks[number - 1].nearly_fill();
    }
    for number in 1..=3 {
        eventually("no member takes puts", async || {
            let refused = cluster.put(number, "k", "2").await.err();
            refused.is_some_and(|status| status.message() == "etcdserver: mvcc: database space exceeded")
        })
        .await;
        assert!(cluster.get(number, "k").await.unwrap().is_some(), "n{number} reads on");
    }
    disks.iter().for_each(SmallDisk::empty);
    for number in 1..=3 {
        eventually("they take puts again", async || cluster.put(number, "k", "3").await.is_ok()).await;
    }
    cluster.wait_until_consistent().await;
}

/// A single member refuses writes, keeps its data, and continues once there is space.
#[tokio::test(flavor = "multi_thread")]
async fn a_member_alone_reads_on_while_its_disk_is_full() {
    let dir = tempfile::tempdir().unwrap();
    let disk = SmallDisk::mount(dir.path().join("n1"));
    let options = || Options { data_dir: disk.0.clone(), ..Options::default() };
    let put = |key: &str| PutRequest { key: bytes(key), value: bytes("v"), ..PutRequest::default() };
    let member = Member::start(options()).await.unwrap();
    member.put(put("before")).await.unwrap();
    disk.fill();
    eventually("a put is refused", async || member.put(put("refused")).await.is_err()).await;
    let refused = member.put(put("refused")).await.unwrap_err();
    assert_eq!(refused.message(), "etcdserver: mvcc: database space exceeded");
    assert!(member.compact(1).await.is_err(), "the log took an entry without a byte of space");
    let keys = async |member: &Member| {
        let found = member.range(everything()).await.unwrap();
        found.kvs.into_iter().map(|kv| String::from_utf8(kv.key.to_vec()).unwrap()).collect::<Vec<_>>()
    };
    let kept = keys(&member).await;
    assert!(kept.contains(&"before".to_owned()), "{kept:?}");
    disk.empty();
    eventually("puts are taken again", async || member.put(put("after")).await.is_ok()).await;
    let kept = keys(&member).await;
    member.shutdown().await.unwrap();
    drop(member);
    disk.fill();
    let refused = format!("{:#}", Member::start(options()).await.err().expect("it started without a byte of space"));
    assert!(refused.contains("No space left on device") && refused.contains("64 MiB"), "{refused}");
    disk.empty();
    let member = Member::start(options()).await.unwrap();
    assert_eq!(keys(&member).await, kept);
    disk.fill();
    let failed = format!("{:#}", member.shutdown().await.unwrap_err());
    assert!(failed.contains("No space left on device"), "{failed}");
}

#[test]
fn journal_write_can_be_retried_after_a_full_disk() {
    let dir = tempfile::tempdir().unwrap();
    let disk = SmallDisk::mount(dir.path().join("n1"));
    let log = disk.0.join("log");
    let journal = Journal::open(&log).unwrap();
    // The first record, one that exceeds the preallocated space, and one that starts a segment.
    let rows = [("a", 100), ("b", 1 << 20), ("c", 3 << 20)];
    for (key, size) in rows {
        let mut batch = Batch::default();
        batch.put(key, vec![7_u8; size]);
        disk.fill();
        let unwritten = journal.write(batch, Durability::Synced).unwrap_err().downcast::<Unwritten>().unwrap();
        assert!(journal.get(key.as_bytes()).unwrap().is_none());
        assert!(engine::inspect_log(&log).unwrap().is_none(), "a crash would leave a corrupt log");
        disk.empty();
        journal.write(unwritten.batch, Durability::Synced).unwrap();
    }
    drop(journal);
    let journal = Journal::open(&log).unwrap();
    for (key, size) in rows {
        assert_eq!(journal.get(key.as_bytes()).unwrap().map(|row| row.len()), Some(size));
    }
}

fn shim(dir: &Path) -> PathBuf {
    let (source, shim) = (dir.join("eio.c"), dir.join("eio.so"));
    fs::write(&source, include_str!("eio.c")).unwrap();
    let built = Command::new("cc").args(["-shared", "-fPIC", "-o"]).args([&shim, &source]).arg("-ldl").output();
    let built = built.expect("run cc: rustc needs it as well");
    assert!(built.status.success(), "{}", String::from_utf8_lossy(&built.stderr));
    shim
}

#[tokio::test(flavor = "multi_thread")]
async fn a_failed_sync_ends_the_member_and_loses_nothing() {
    let mut cluster = stopped();
    let shim = shim(cluster.dir.path());
    let flag = |number: usize, cluster: &TestCluster| cluster.dir.path().join(format!("eio{number}"));
    let start = |number: usize, cluster: &mut TestCluster| {
        let mut command = cluster.command(number);
        command.env("LD_PRELOAD", &shim).env("EIO_WHILE", flag(number, cluster));
        cluster.start_command(number, command);
    };
    for number in 1..=3 {
        start(number, &mut cluster);
    }
    cluster.leader().await;
    let load = Load::start(&cluster, seed()).await;
    for round in 0..3 {
        load.more(100).await;
        let victim = if round % 2 == 0 { cluster.leader().await } else { cluster.followers().await[0] };
        fs::write(flag(victim, &cluster), "").unwrap();
        let ended = cluster.ended(victim).await;
        assert!(!ended.status.success(), "it says that all is well");
        assert!(ended.log.contains("cannot write to the raft log; stopping this member"), "{}", ended.log);
        load.writing_again(&format!("round {round}, n{victim} cannot sync")).await;
        fs::remove_file(flag(victim, &cluster)).unwrap();
        start(victim, &mut cluster);
        cluster.leader().await;
    }
    judge(&cluster, load).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_wiped_disk_is_refused_and_loses_nothing() {
    let mut cluster = cluster().await;
    cluster.wait_until_published().await;
    let load = Load::start(&cluster, seed()).await;
    load.more(100).await;
    let victim = cluster.leader().await;
    cluster.kill(victim);
    let kept = cluster.dir.path().join("kept");
    fs::rename(cluster.data(victim), &kept).unwrap();
    load.writing_again("a disk was wiped").await;
    let ended = cluster.run(cluster.command(victim));
    assert!(!ended.status.success(), "a member that forgot its votes was let in");
    assert!(ended.log.contains("has a record of this member") && ended.log.contains("is empty"), "{}", ended.log);
    load.more(50).await;
    // The disk is back.
    fs::remove_dir_all(cluster.data(victim)).unwrap();
    fs::rename(&kept, cluster.data(victim)).unwrap();
    cluster.start(victim);
    cluster.leader().await;
    judge(&cluster, load).await;
}

/// Members whose syncs take 500 ms, longer than their election timeout, while the file `slow` is in the cluster's directory.
fn start_on_slow_disks(cluster: &mut TestCluster) {
    let shim = shim(cluster.dir.path());
    for number in 1..=3 {
        let mut command = cluster.command(number);
        command.env("LD_PRELOAD", &shim).env("SLOW_WHILE", cluster.dir.path().join("slow"));
        command.arg("--election-timeout=450");
        cluster.start_command(number, command);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn disks_that_become_slow_cause_no_election_and_fail_no_request() {
    let mut cluster = TestCluster::new();
    start_on_slow_disks(&mut cluster);
    cluster.leader().await;
    cluster.wait_until_published().await;
    fs::write(cluster.dir.path().join("slow"), "").unwrap();
    let term = cluster.status(1).await.unwrap().raft_term;
    let client = async |number: usize| {
        for round in 0..6 {
            let (key, value) = (format!("k{number}"), round.to_string());
            cluster.put(number, &key, &value).await.unwrap();
            assert_eq!(cluster.get(number, &key).await.unwrap(), Some(value));
            let status = cluster.status(number).await.unwrap();
            assert_eq!((status.raft_term, status.errors), (term, Vec::new()), "n{number}");
        }
    };
    tokio::join!(client(1), client(2), client(3));
}

#[tokio::test(flavor = "multi_thread")]
async fn members_with_slow_disks_replace_their_leader() {
    let mut cluster = TestCluster::new();
    start_on_slow_disks(&mut cluster);
    let leader = cluster.leader().await;
    cluster.wait_until_published().await;
    fs::write(cluster.dir.path().join("slow"), "").unwrap();
    cluster.kill(leader);
    eventually("a put succeeds", async || cluster.put(leader % 3 + 1, "k", "1").await.is_ok()).await;
}

//! `raft-store restore` with snapshots saved by etcd's client.

use std::{
    fs,
    path::{Path, PathBuf},
    process::Command,
};

use crate::test_cluster::{ExitedProcess, TestCluster, bytes, everything};
use eventually::eventually;
use proto::{
    etcdserverpb::{
        CompactionRequest, HashKvRequest, RangeRequest, SnapshotRequest, WatchCreateRequest, WatchRequest,
        kv_client::KvClient, maintenance_client::MaintenanceClient, watch_client::WatchClient,
        watch_request::RequestUnion,
    },
    mvccpb::KeyValue,
};
use sha2::{Digest, Sha256};

fn save(cluster: &TestCluster, number: usize) -> PathBuf {
    let file = cluster.dir.path().join("snapshot.db");
    let saved = Command::new("etcdctl")
        .env("ETCDCTL_API", "3")
        .args(crate::etcdctl::TIMEOUT_FLAGS)
        .args(["--endpoints", &cluster.endpoint(number), "snapshot", "save"])
        .arg(&file)
        .output()
        .expect("run etcdctl: install Debian's etcd-client");
    assert!(saved.status.success(), "{}", String::from_utf8_lossy(&saved.stderr));
    file
}

fn restore(cluster: &TestCluster, number: usize, file: &Path, flags: &[&str]) -> ExitedProcess {
    let mut command = Command::new(env!("CARGO_BIN_EXE_raft-store"));
    command
        // As in a unit file, whose environment variables must not matter here.
        .env("ETCD_NAME", "other")
        .arg("restore")
        .arg(file)
        .arg(format!("--name=n{number}"))
        .arg(format!("--data-dir={}", cluster.data(number).display()))
        .arg(format!("--initial-cluster={}", cluster.initial_cluster()))
        .arg(format!("--initial-advertise-peer-urls={}", cluster.peer_url(number)))
        .arg("--initial-cluster-token=three")
        .args(flags);
    cluster.run(command)
}

/// A cluster that was restored on each of its members, running.
async fn restored(cluster: &mut TestCluster, file: &Path, flags: &[&str]) {
    for number in 1..=3 {
        let ended = restore(cluster, number, file, flags);
        assert!(ended.status.success(), "{}", ended.log);
        cluster.start(number);
    }
    cluster.leader().await;
}

async fn contents(cluster: &TestCluster, number: usize) -> (i64, Vec<KeyValue>, u32) {
    let found = cluster.range(number, everything()).await.unwrap();
    let revision = found.header.unwrap().revision;
    let mut maintenance = MaintenanceClient::new(cluster.channel(number));
    let hash = maintenance.hash_kv(HashKvRequest { revision }).await.unwrap().into_inner();
    (revision, found.kvs, hash.hash)
}

/// A store with history, partly compacted, and a large value.
async fn filled() -> TestCluster {
    let cluster = TestCluster::started().await;
    for number in 0..30 {
        cluster.put(number % 3 + 1, &format!("k{:02}", number % 20), &format!("v{number}")).await.unwrap();
    }
    cluster.put(1, "large", &"x".repeat(100_000)).await.unwrap();
    let compaction = CompactionRequest { revision: 12, physical: true };
    KvClient::new(cluster.channel(1)).compact(compaction).await.unwrap();
    cluster.put(2, "last", "1").await.unwrap();
    cluster
}

#[tokio::test(flavor = "multi_thread")]
async fn a_restored_store_of_three_serves_the_same_keys_at_the_same_revision() {
    let mut cluster = filled().await;
    let before = contents(&cluster, 1).await;
    let cluster_before = cluster.status(1).await.unwrap().header.unwrap().cluster_id;
    let file = save(&cluster, 2);
    cluster.put(1, "after", "lost").await.unwrap();
    for number in 1..=3 {
        cluster.stop(number).await;
        fs::rename(cluster.data(number), cluster.dir.path().join(format!("old-n{number}"))).unwrap();
    }
    restored(&mut cluster, &file, &[]).await;
    for number in 1..=3 {
        assert_eq!(contents(&cluster, number).await, before, "n{number}");
    }
    // Same flags, different cluster: a member of the old one cannot take part.
    let cluster_id_after = cluster.status(1).await.unwrap().header.unwrap().cluster_id;
    assert_ne!(cluster_id_after, cluster_before);
    let old = RangeRequest { key: bytes("k19"), revision: 21, ..RangeRequest::default() };
    assert_eq!(cluster.range(3, old).await.unwrap().kvs[0].value, bytes("v19"));
    let next = cluster.put(3, "next", "1").await.unwrap().header.unwrap();
    assert_eq!(next.revision, before.0 + 1);
    cluster.wait_until_consistent().await;
    // It restarts with the flags it was restored with.
    for number in 1..=3 {
        cluster.kill(number);
    }
    for number in 1..=3 {
        cluster.start(number);
    }
    cluster.leader().await;
    assert_eq!(cluster.get(2, "next").await.unwrap().as_deref(), Some("1"));
    assert_eq!(cluster.status(1).await.unwrap().header.unwrap().cluster_id, cluster_id_after);
    cluster.wait_until_consistent().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn who_joins_a_restored_store_is_filled_with_what_was_restored() {
    let cluster = filled().await;
    let before = contents(&cluster, 1).await;
    let file = save(&cluster, 1);
    let mut other = TestCluster::with(&[]);
    let alone = format!("n1={}", other.peer_url(1));
    // Of a repeated flag the last one counts.
    let ended = restore(&other, 1, &file, &[&format!("--initial-cluster={alone}")]);
    assert!(ended.status.success(), "{}", ended.log);
    other.start_as(1, &[format!("--initial-cluster={alone}")]);
    other.leader().await;
    let added = Command::new("etcdctl")
        .env("ETCDCTL_API", "3")
        .args(crate::etcdctl::TIMEOUT_FLAGS)
        .args(["--endpoints", &other.endpoint(1), "member", "add", "n2", "--peer-urls", &other.peer_url(2)])
        .output()
        .unwrap();
    assert!(added.status.success(), "{}", String::from_utf8_lossy(&added.stderr));
    let both = format!("--initial-cluster={alone},n2={}", other.peer_url(2));
    other.start_as(2, &[both, "--initial-cluster-state=existing".to_owned()]);
    eventually("n2 holds what was restored", async || {
        other.status(2).await.is_ok_and(|status| status.header.unwrap().revision >= before.0)
            && other.range(2, everything()).await.is_ok_and(|found| found.kvs == before.1)
    })
    .await;
    assert_eq!(contents(&other, 2).await, before);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_bumped_revision_ends_the_watches_of_those_who_saw_more() {
    let cluster = filled().await;
    let before = contents(&cluster, 1).await;
    let file = save(&cluster, 1);
    let mut other = TestCluster::with(&[]);
    for odd in [&["--bump-revision=10"][..], &["--mark-compacted"][..]] {
        let ended = restore(&other, 1, &file, odd);
        assert!(
            !ended.status.success() && ended.log.contains("--mark-compacted") && ended.log.contains("--bump-revision"),
            "{}",
            ended.log
        );
    }
    restored(&mut other, &file, &["--bump-revision=1000", "--mark-compacted"]).await;
    let found = other.range(1, everything()).await.unwrap();
    assert_eq!((found.header.unwrap().revision, found.kvs), (before.0 + 1_000, before.1));
    let create =
        WatchCreateRequest { key: bytes("k01"), start_revision: before.0 + 5, ..WatchCreateRequest::default() };
    let create = WatchRequest { request_union: Some(RequestUnion::CreateRequest(create)) };
    let requests = futures::StreamExt::chain(futures::stream::iter([create]), futures::stream::pending());
    let mut watch = WatchClient::new(other.channel(2)).watch(requests).await.unwrap().into_inner();
    let created = watch.message().await.unwrap().unwrap();
    let ended = if created.canceled { created } else { watch.message().await.unwrap().unwrap() };
    assert_eq!((ended.canceled, ended.compact_revision), (true, before.0 + 1_000));
    assert_eq!(other.put(3, "next", "1").await.unwrap().header.unwrap().revision, before.0 + 1_001);
    other.wait_until_consistent().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_damaged_file_and_a_directory_in_use_are_refused_and_left_alone() {
    let cluster = filled().await;
    let file = save(&cluster, 1);
    let other = TestCluster::with(&[]);
    let refused = |file: &Path, flags: &[&str]| {
        let ended = restore(&other, 1, file, flags);
        assert!(!ended.status.success(), "it was restored");
        ended.log
    };
    let mut spoiled = fs::read(&file).unwrap();
    let middle = spoiled.len() / 2;
    spoiled[middle] ^= 1;
    let damaged = cluster.dir.path().join("damaged");
    fs::write(&damaged, &spoiled).unwrap();
    assert!(refused(&damaged, &[]).contains("SHA-256 checksum mismatch"));
    fs::write(&damaged, &spoiled[..middle]).unwrap();
    assert!(refused(&damaged, &[]).contains("is truncated"));
    assert!(refused(Path::new("/nowhere"), &[]).contains("/nowhere"));
    assert!(fs::read_dir(other.dir.path()).unwrap().all(|entry| !entry.unwrap().path().is_dir()), "something stayed");
    fs::create_dir(other.data(1)).unwrap();
    fs::write(other.data(1).join("mine"), "x").unwrap();
    assert!(refused(&file, &[]).contains("--data-dir"));
    assert_eq!(fs::read_dir(other.data(1)).unwrap().count(), 1);
    fs::remove_file(other.data(1).join("mine")).unwrap();
    // Without the checksum, as after some copies, it needs --skip-hash-check.
    let whole = fs::read(&file).unwrap();
    fs::write(&damaged, &whole[..whole.len() - 32]).unwrap();
    assert!(refused(&damaged, &[]).contains("is truncated"));
    let ended = restore(&other, 1, &damaged, &["--skip-hash-check"]);
    assert!(ended.status.success(), "{}", ended.log);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_snapshot_tells_what_remains_and_ends_in_its_checksum() {
    let cluster = filled().await;
    let (revision, ..) = contents(&cluster, 1).await;
    let mut stream =
        MaintenanceClient::new(cluster.channel(1)).snapshot(SnapshotRequest {}).await.unwrap().into_inner();
    let (mut blobs, mut remaining) = (Vec::new(), Vec::new());
    while let Some(part) = stream.message().await.unwrap() {
        assert_eq!(part.version, "3.6.0");
        assert_eq!(part.header.unwrap().revision, revision);
        blobs.push(part.blob);
        remaining.push(part.remaining_bytes);
    }
    let checksum = blobs.pop().unwrap();
    assert_eq!(remaining.pop(), Some(0));
    let body = blobs.concat();
    assert_eq!(checksum, Sha256::digest(&body).to_vec());
    assert_eq!(body.len() % 512, 0);
    assert_eq!(remaining[0], (body.len() - blobs[0].len()) as u64);
    assert_eq!(remaining.last(), Some(&0));
}

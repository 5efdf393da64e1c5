//! `raft-store repair`: a corrupt log of a single member.

use std::{fs, path::PathBuf, process::Command};

use crate::test_cluster::{ExitedProcess, TestCluster, everything};

/// The flags of a single member.
fn alone(cluster: &TestCluster) -> Vec<String> {
    vec![format!("--initial-cluster=n1={}", cluster.peer_url(1))]
}

/// A single member with 60 keys in separate batches of its log.
async fn filled() -> TestCluster {
    let mut cluster = TestCluster::with(&[]);
    let flags = alone(&cluster);
    cluster.start_as(1, &flags);
    cluster.leader().await;
    for number in 0..60 {
        cluster.put(1, &format!("k{number:02}"), &"v".repeat(200)).await.unwrap();
    }
    cluster
}

async fn keys(cluster: &TestCluster) -> Vec<String> {
    let found = cluster.range(1, everything()).await.unwrap();
    found.kvs.into_iter().map(|kv| String::from_utf8(kv.key.to_vec()).unwrap()).collect()
}

fn write_ahead_file(cluster: &TestCluster, number: usize) -> PathBuf {
    let entries = fs::read_dir(cluster.data(number).join("log")).unwrap().map(|entry| entry.unwrap().path());
    let mut files: Vec<PathBuf> = entries.filter(|path| path.extension().is_some_and(|end| end == "log")).collect();
    files.sort();
    files.pop().unwrap()
}

/// Overwrites the middle of the log.
fn spoil(cluster: &TestCluster, number: usize) -> Vec<u8> {
    let file = write_ahead_file(cluster, number);
    let mut content = fs::read(&file).unwrap();
    let written = content.iter().rposition(|byte| *byte != 0).unwrap();
    content[written / 2] ^= 0x55;
    fs::write(&file, &content).unwrap();
    content
}

fn repair(cluster: &TestCluster, number: usize, flags: &[&str]) -> (ExitedProcess, String) {
    let out = cluster.dir.path().join("out");
    let mut command = Command::new(env!("CARGO_BIN_EXE_raft-store"));
    command.arg("repair").arg(format!("--data-dir={}", cluster.data(number).display())).args(flags);
    command.stdout(fs::File::create(&out).unwrap());
    let ended = cluster.run(command);
    (ended, fs::read_to_string(&out).unwrap())
}

/// The number before `word` in an output.
fn number_before(message: &str, word: &str) -> usize {
    let before = message.split(word).next().unwrap();
    before.split_whitespace().last().unwrap().parse().unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_log_damaged_in_the_middle_is_cut_off_only_after_saying_what_is_lost() {
    let mut cluster = filled().await;
    let (in_use, _) = repair(&cluster, 1, &["--yes"]);
    assert!(in_use.log.contains("is in use by another process"), "{}", in_use.log);
    cluster.kill(1);
    let (whole, message) = repair(&cluster, 1, &["--yes"]);
    assert!(whole.status.success() && message.contains("there is nothing to repair"), "{message}{}", whole.log);
    let content = spoil(&cluster, 1);
    let mut command = cluster.command(1);
    command.args(alone(&cluster));
    let refused = cluster.run(command).log;
    assert!(refused.contains("raft-store repair"), "{refused}");

    let (looked, message) = repair(&cluster, 1, &[]);
    assert!(looked.status.success(), "{}", looked.log);
    assert!(message.contains("--yes"), "{message}");
    assert_eq!(fs::read(write_ahead_file(&cluster, 1)).unwrap(), content, "the log was touched");
    let lost = number_before(&message, " entries that clients consider committed");
    assert!((10..50).contains(&lost), "{message}");

    let (done, message) = repair(&cluster, 1, &["--yes"]);
    assert!(done.status.success() && message.contains("damaged-log-1"), "{message}{}", done.log);
    let kept = cluster.data(1).join("damaged-log-1").join(write_ahead_file_name(&content, &cluster));
    assert_eq!(fs::read(kept).unwrap(), content);
    let flags = alone(&cluster);
    cluster.start_as(1, &flags);
    cluster.leader().await;
    let found = keys(&cluster).await;
    // One more: the damaged entry itself cannot be read and is not counted.
    assert!(found.len() + lost == 60 || found.len() + lost == 59, "{} keys are left, {message}", found.len());
    assert!(found.iter().enumerate().all(|(number, key)| *key == format!("k{number:02}")), "{found:?}");
    cluster.put(1, "after", "1").await.unwrap();
    cluster.kill(1);
    cluster.start_as(1, &flags);
    cluster.leader().await;
    assert_eq!(keys(&cluster).await.len(), found.len() + 1);
}

/// The damaged log file with this content.
fn write_ahead_file_name(content: &[u8], cluster: &TestCluster) -> PathBuf {
    let mut entries = fs::read_dir(cluster.data(1).join("damaged-log-1")).unwrap().map(|entry| entry.unwrap().path());
    let found = entries.find(|path| fs::read(path).unwrap() == content);
    found.expect("the damaged log was not kept").file_name().unwrap().into()
}

#[tokio::test(flavor = "multi_thread")]
async fn what_the_state_has_applied_outlives_the_log() {
    let mut cluster = filled().await;
    // Regular shutdown: the state on disk has all applied entries.
    cluster.stop(1).await;
    spoil(&cluster, 1);
    let (done, message) = repair(&cluster, 1, &["--yes"]);
    assert!(
        done.status.success() && message.contains("No readable entry after the corruption will be lost"),
        "{message}{}",
        done.log
    );
    let flags = alone(&cluster);
    cluster.start_as(1, &flags);
    cluster.leader().await;
    assert_eq!(keys(&cluster).await.len(), 60);
    for number in 0..10 {
        cluster.put(1, &format!("after{number}"), "1").await.unwrap();
    }
    cluster.kill(1);
    cluster.start_as(1, &flags);
    cluster.leader().await;
    assert_eq!(keys(&cluster).await.len(), 70);
}

#[tokio::test(flavor = "multi_thread")]
async fn one_of_several_members_is_not_repaired() {
    let mut cluster = TestCluster::started().await;
    for number in 0..40 {
        cluster.put(1, &format!("k{number}"), "1").await.unwrap();
    }
    cluster.kill(2);
    spoil(&cluster, 2);
    let (refused, _) = repair(&cluster, 2, &["--yes"]);
    assert!(!refused.status.success());
    assert!(
        refused.log.contains("this member is one of 3") && refused.log.contains("remove this member"),
        "{}",
        refused.log
    );
    let (nowhere, _) = repair(&cluster, 9, &[]);
    assert!(nowhere.log.contains("--data-dir"), "{}", nowhere.log);
}

//! Data and members of other versions: unsupported formats are refused and not changed; upgrades and downgrades.

use std::{
    collections::BTreeMap,
    fs,
    path::{Path, PathBuf},
    process::Command,
    sync::Arc,
};

use crate::test_cluster::TestCluster;
use eventually::eventually;
use prost::Message;
use proto::{
    etcdserverpb::{MoveLeaderRequest, PutRequest, RangeRequest, maintenance_client::MaintenanceClient},
    forestay::raft::v1::{Identity, Position},
};
use raft_store::{
    Member, Options, StoppedMember,
    engine::{Batch, DataDir, Durability, Engine, MemoryDataDir, Rocks, Tuning, copy_dir},
    state_machine::{self, layout},
};

/// The data directory of a member that has written something, with one row replaced.
async fn with_row(
    engine: impl Fn(&MemoryDataDir) -> Arc<dyn Engine>,
    key: &'static [u8],
    row: Vec<u8>,
) -> MemoryDataDir {
    let data_dir = MemoryDataDir::new();
    let member = Member::start_in(Arc::new(data_dir.clone()), Options::default()).await.unwrap();
    member.put(PutRequest { key: "a".into(), ..PutRequest::default() }).await.unwrap();
    member.shutdown().await.unwrap();
    let mut batch = Batch::default();
    batch.put(key, row);
    engine(&data_dir).write(batch, Durability::Synced).unwrap();
    data_dir
}

async fn error(data_dir: &MemoryDataDir) -> String {
    let refused = Member::start_in(Arc::new(data_dir.clone()), Options::default()).await.err();
    format!("{:#}", refused.expect("it was opened"))
}

#[tokio::test(flavor = "multi_thread")]
async fn a_state_of_a_newer_machine_refuses_to_start() {
    let newer = Position { machine_version: state_machine::MACHINE_VERSION + 1, ..state_machine::initial_position() };
    let data_dir = with_row(|data_dir| data_dir.state(), layout::POSITION, newer.encode_to_vec()).await;
    let message = error(&data_dir).await;
    let (newest, next) = (state_machine::MACHINE_VERSION, state_machine::MACHINE_VERSION + 1);
    let expected = format!(
        "format 1 and machine version {next}, but this build supports only format 1 and machine versions up to {newest}"
    );
    assert!(message.contains(&expected), "{message}");
    assert_eq!(data_dir.state().get(layout::POSITION).unwrap().unwrap(), newer.encode_to_vec());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_state_of_another_format_refuses_to_start() {
    let other = Position { format: 7, ..state_machine::initial_position() };
    let data_dir = with_row(|data_dir| data_dir.state(), layout::POSITION, other.encode_to_vec()).await;
    let message = error(&data_dir).await;
    assert!(message.contains("the state has format 7"), "{message}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_raft_log_of_another_format_refuses_to_start() {
    let data_dir = with_row(|data_dir| data_dir.log(), b"m/format", vec![7]).await;
    let message = error(&data_dir).await;
    assert!(
        message.contains("the raft log has format") && message.contains("start the build that wrote it"),
        "{message}"
    );
}

/// The data directory of a stopped member with one key.
async fn written(dir: &Path) -> Options {
    let options = Options { data_dir: dir.to_owned(), ..Options::default() };
    let member = Member::start(options.clone()).await.unwrap();
    member.put(PutRequest { key: "a".into(), ..PutRequest::default() }).await.unwrap();
    member.shutdown().await.unwrap();
    options
}

/// Names and contents of all files; links with their targets.
fn contents(dir: &Path) -> BTreeMap<PathBuf, Vec<u8>> {
    let mut found = BTreeMap::new();
    for entry in fs::read_dir(dir).unwrap().map(|entry| entry.unwrap()) {
        let (path, kind) = (entry.path(), entry.file_type().unwrap());
        if kind.is_dir() {
            found.extend(contents(&path));
        } else if kind.is_symlink() {
            found.insert(path.clone(), fs::read_link(path).unwrap().into_os_string().into_encoded_bytes());
        } else {
            found.insert(path.clone(), fs::read(path).unwrap());
        }
    }
    found
}

async fn holds_the_key(options: &Options) -> bool {
    let member = Member::start(options.clone()).await.unwrap();
    let found = member.range(RangeRequest { key: "a".into(), ..RangeRequest::default() }).await.unwrap();
    member.shutdown().await.unwrap();
    found.count == 1
}

#[tokio::test(flavor = "multi_thread")]
async fn a_newer_build_s_directory_is_refused_before_anything_is_written_to_it() {
    let dir = tempfile::tempdir().unwrap();
    let options = written(dir.path()).await;
    let identity = fs::read(dir.path().join("IDENTITY")).unwrap();
    let newer = Identity { format: 9, ..Identity::decode(identity.as_slice()).unwrap() };
    fs::write(dir.path().join("IDENTITY"), newer.encode_to_vec()).unwrap();
    let before = contents(dir.path());
    let message = format!("{:#}", Member::start(options.clone()).await.err().expect("it was opened"));
    assert!(message.contains("the data directory has format 9"), "{message}");
    assert_eq!(contents(dir.path()), before);

    fs::write(dir.path().join("IDENTITY"), identity).unwrap();
    let state = dir.path().join(fs::read_link(dir.path().join("CURRENT-STATE")).unwrap());
    let rows = Rocks::open(&state, &Tuning::state()).unwrap();
    let position = layout::read_position(&rows).unwrap().unwrap();
    let mut batch = Batch::default();
    batch.put(layout::POSITION, Position { machine_version: 9, ..position }.encode_to_vec());
    rows.write(batch, Durability::Synced).unwrap();
    drop(rows);
    let before = contents(dir.path());
    let message = format!("{:#}", Member::start(options).await.err().expect("it was opened"));
    assert!(message.contains("machine version 9, but this build supports"), "{message}");
    assert_eq!(contents(dir.path()), before);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_directory_copied_without_links_opens_whole() {
    let dir = tempfile::tempdir().unwrap();
    let options = written(dir.path()).await;
    let link = dir.path().join("CURRENT-STATE");
    let state = dir.path().join(fs::read_link(&link).unwrap());

    // As copied by rsync -r, with an unfinished state beside the current one.
    fs::remove_file(&link).unwrap();
    drop(Rocks::open(&dir.path().join("state-8"), &Tuning::state()).unwrap());
    assert!(holds_the_key(&options).await);
    assert!(state.is_dir() && fs::read_link(&link).is_ok());
    assert!(!dir.path().join("state-8").exists());

    // As copied by tools that follow links: first in addition to the state, then in place of it.
    for goes in [false, true] {
        let state = dir.path().join(fs::read_link(&link).unwrap());
        fs::remove_file(&link).unwrap();
        copy_dir(&state, &link).unwrap();
        if goes {
            fs::remove_dir_all(state).unwrap();
        }
        assert!(holds_the_key(&options).await);
        assert!(fs::read_link(&link).is_ok());
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_copy_without_a_whole_state_is_refused_and_left_as_it_is() {
    let dir = tempfile::tempdir().unwrap();
    let options = written(dir.path()).await;
    let link = dir.path().join("CURRENT-STATE");
    let state = dir.path().join(fs::read_link(&link).unwrap());
    fs::remove_file(link).unwrap();
    let is_of_rows = |path: &PathBuf| path.extension().is_some_and(|extension| extension == "sst");
    let files: Vec<PathBuf> = fs::read_dir(&state).unwrap().map(|entry| entry.unwrap().path()).collect();
    fs::remove_file(files.iter().find(|path| is_of_rows(path)).unwrap()).unwrap();
    let before = contents(dir.path());
    let message = format!("{:#}", Member::start(options).await.err().expect("it was opened"));
    assert!(message.contains("the CURRENT-STATE link is missing") && message.contains("cp -a"), "{message}");
    assert_eq!(contents(dir.path()), before);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_directory_of_something_else_is_not_taken_for_a_new_one() {
    let dir = tempfile::tempdir().unwrap();
    let options = Options { data_dir: dir.path().to_owned(), ..Options::default() };
    for (path, expected) in
        [("member/snap/db", "contains etcd data"), ("base/1/pg_filenode.map", "is not empty (base)")]
    {
        let file = dir.path().join(path);
        fs::create_dir_all(file.parent().unwrap()).unwrap();
        fs::write(&file, "theirs").unwrap();
        let before = contents(dir.path());
        let message = format!("{:#}", Member::start(options.clone()).await.err().expect("a store was founded"));
        assert!(message.contains(expected) && message.contains("nothing was changed"), "{message}");
        assert_eq!(contents(dir.path()), before);
        fs::remove_dir_all(dir.path().join(path.split('/').next().unwrap())).unwrap();
    }
}

fn remove_state(dir: &Path) {
    let link = dir.join("CURRENT-STATE");
    fs::remove_dir_all(dir.join(fs::read_link(&link).unwrap())).unwrap();
    fs::remove_file(link).unwrap();
}

/// A new single member of 0.4 has such a directory.
#[tokio::test(flavor = "multi_thread")]
async fn directory_with_only_a_complete_journal_can_be_exported_and_started() {
    let dir = tempfile::tempdir().unwrap();
    let options = written(dir.path()).await;
    remove_state(dir.path());
    assert_eq!(StoppedMember::open(dir.path()).unwrap().export().unwrap().revision, 2);
    assert!(holds_the_key(&options).await);
}

#[tokio::test(flavor = "multi_thread")]
async fn directory_with_only_a_truncated_journal_is_rejected() {
    let mut cluster = TestCluster::with(&["--snapshot-count=50", "--snapshot-catchup-entries=10"]);
    let alone = [format!("--initial-cluster=n1={}", cluster.peer_url(1))];
    cluster.start_as(1, &alone);
    cluster.purge_log().await;
    cluster.stop(1).await;
    remove_state(&cluster.data(1));
    let message = format!("{:#}", StoppedMember::open(&cluster.data(1)).err().expect("an empty state was accepted"));
    assert!(message.contains("state was lost"), "{message}");
    cluster.start_as(1, &alone);
    let ended = cluster.ended(1).await;
    assert!(!ended.status.success() && ended.log.contains("state was lost"), "{}", ended.log);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_log_whose_identity_is_lost_is_not_founded_anew() {
    let dir = tempfile::tempdir().unwrap();
    let options = written(dir.path()).await;
    fs::remove_file(dir.path().join("IDENTITY")).unwrap();
    // Acknowledged entries may only be in the log.
    remove_state(dir.path());
    let message = format!("{:#}", Member::start(options).await.err().expect("a second store was founded"));
    assert!(message.contains("contains a raft log but no IDENTITY file: restore the file from a backup"), "{message}");
}

#[tokio::test(flavor = "multi_thread")]
async fn nobody_else_can_read_a_data_directory_also_one_of_an_earlier_build() {
    let dir = tempfile::tempdir().unwrap();
    let data = dir.path().join("data");
    process_runtime::permissions::keep_files_private();
    let options = written(&data).await;
    let open_to_others = || {
        let found = Command::new("find").arg(&data).args(["!", "-type", "l", "-perm", "/077"]).output();
        String::from_utf8(found.unwrap().stdout).unwrap()
    };
    assert_eq!(open_to_others(), "");
    assert!(Command::new("chmod").args(["-R", "a+rX"]).arg(&data).status().unwrap().success());
    assert_ne!(open_to_others(), "");
    assert!(holds_the_key(&options).await);
    assert_eq!(open_to_others(), "");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_state_whose_identity_is_lost_is_not_founded_anew() {
    let dir = tempfile::tempdir().unwrap();
    let options = Options { data_dir: dir.path().to_owned(), ..Options::default() };
    let member = Member::start(options.clone()).await.unwrap();
    member.put(PutRequest { key: "a".into(), ..PutRequest::default() }).await.unwrap();
    member.shutdown().await.unwrap();
    drop(member);
    std::fs::remove_file(dir.path().join("IDENTITY")).unwrap();
    let message = format!("{:#}", Member::start(options).await.err().expect("a second store was founded"));
    assert!(message.contains("contains state but no IDENTITY file: restore the file from a backup"), "{message}");
}

#[tokio::test(flavor = "multi_thread")]
async fn next_machine_members_stay_consistent_before_and_after_finalization() {
    let next = Path::new(env!("CARGO_BIN_EXE_raft-store")).with_file_name("raft-store-next");
    assert!(next.exists(), "{} is missing: run tests/run build-release", next.display());
    let mut cluster = TestCluster::new();
    cluster.start(1);
    cluster.start(2);
    let older = std::mem::replace(&mut cluster.program, next);
    cluster.start(3);
    cluster.leader().await;
    cluster.wait_until_published().await;
    for number in [1, 2] {
        // All members behave like the older version, whichever leads.
        for asked in 1..=3 {
            cluster.put(asked, "machine", "as written").await.unwrap();
            assert_eq!(cluster.get(asked, "machine").await.unwrap().as_deref(), Some("as written"));
        }
        cluster.wait_until_consistent().await;
        cluster.stop(number).await;
        cluster.start(number);
        cluster.leader().await;
    }
    // All members have the new build, and the cluster is not upgraded yet: a downgrade is possible.
    eventually("the upgrade is pending", async || {
        (1..=3).all(|number| cluster.log(number).contains("state machine upgrade pending"))
    })
    .await;
    let next = std::mem::replace(&mut cluster.program, older);
    cluster.stop(2).await;
    cluster.start(2);
    cluster.leader().await;
    cluster.put(2, "machine", "as written").await.unwrap();
    assert_eq!(cluster.get(1, "machine").await.unwrap().as_deref(), Some("as written"));
    cluster.wait_until_consistent().await;

    let older = std::mem::replace(&mut cluster.program, next);
    for number in 1..=3 {
        cluster.stop(number).await;
        cluster.start_as(number, &["--finalize-upgrade-after=0".to_owned()]);
        cluster.leader().await;
    }
    eventually("the next machine runs", async || {
        cluster.put(1, "machine", "as written").await.is_ok()
            && cluster.get(2, "machine").await.is_ok_and(|value| value.as_deref() == Some("4"))
    })
    .await;
    cluster.wait_until_consistent().await;
    // The older build cannot take part any more, and logs why.
    cluster.stop(3).await;
    cluster.program = older;
    let ended = cluster.run(cluster.command(3));
    let message = "machine version 4, but this build supports only format 1 and machine versions up to 3: start the build that wrote it";
    assert!(!ended.status.success() && ended.log.contains(message), "{}", ended.log);
}

/// The `raft-store` in the directory `FORESTAY_OLDER`. Reports a skip if the variable is not set.
fn previous_release(current: &Path) -> Option<PathBuf> {
    let Some(directory) = std::env::var_os("FORESTAY_OLDER") else {
        skips::skip("previous-release", "set FORESTAY_OLDER to the directory that tests/support/build-previous prints");
        return None;
    };
    let previous = Path::new(&directory).join("raft-store");
    let comparison = Command::new("cmp").arg("-s").arg(&previous).arg(current).status().unwrap();
    assert_eq!(
        comparison.code(),
        Some(1),
        "FORESTAY_OLDER: {} is missing or is the build under test",
        previous.display()
    );
    Some(previous)
}

#[tokio::test(flavor = "multi_thread")]
async fn previous_release_and_this_build_exchange_leadership_snapshots_and_data_directories() {
    let mut cluster = TestCluster::with(&["--snapshot-count=50", "--snapshot-catchup-entries=10"]);
    let current = cluster.program.clone();
    let Some(older) = previous_release(&current) else { return };
    // In the second round each member opens what the other build wrote.
    for (majority, minority) in [(&older, &current), (&current, &older)] {
        for (number, program) in [(1, majority), (2, majority), (3, minority)] {
            cluster.program = program.clone();
            cluster.start(number);
        }
        cluster.wait_until_published().await;
        for successor in [1, 3, 2] {
            cluster.wait_until_consistent().await;
            let target_id = cluster.status(successor).await.unwrap().header.unwrap().member_id;
            let mut leader = MaintenanceClient::new(cluster.channel(cluster.leader().await));
            leader.move_leader(MoveLeaderRequest { target_id }).await.unwrap();
            assert_eq!(cluster.leader().await, successor);
        }
        cluster.stop(3).await;
        cluster.purge_log().await;
        cluster.start(3);
        cluster.wait_until_consistent().await;
        assert_eq!(cluster.get(3, "k").await.unwrap().as_deref(), Some("49"));
        (1..=3).for_each(|number| cluster.kill(number));
    }
}

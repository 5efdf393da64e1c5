//! Corruption check: a member whose data differs from the others.

use std::{fs, path::PathBuf};

use crate::test_cluster::{TestCluster, bytes};
use eventually::eventually;
use prost::Message;
use proto::{
    etcdserverpb::{
        AlarmMember, AlarmRequest, AlarmType, LeaseGrantRequest, MemberAddRequest, RangeRequest, WatchCreateRequest,
        WatchRequest, alarm_request::AlarmAction, cluster_client::ClusterClient, lease_client::LeaseClient,
        maintenance_client::MaintenanceClient, watch_client::WatchClient, watch_request::RequestUnion,
    },
    forestay::raft::v1::Change,
};
use raft_store::{
    engine::{Batch, DataDir, Durability, RocksDataDir, Tuning},
    state_machine::layout::{self, Latest},
};
use tonic::{Code, Status};

async fn alarms(cluster: &TestCluster, number: usize) -> Vec<AlarmMember> {
    let list = AlarmRequest { action: AlarmAction::Get as i32, ..AlarmRequest::default() };
    MaintenanceClient::new(cluster.channel(number)).alarm(list).await.unwrap().into_inner().alarms
}

async fn filled(flags: &[&str]) -> TestCluster {
    let cluster = TestCluster::started_with(flags).await;
    for number in 0..120 {
        cluster
            .put(number % 3 + 1, &format!("k{number:03}"), &format!("value {number} {}", "x".repeat(100)))
            .await
            .unwrap();
    }
    cluster.wait_until_consistent().await;
    cluster
}

/// The same, with a stopped follower.
async fn filled_without_one(flags: &[&str]) -> (TestCluster, usize) {
    let mut cluster = filled(flags).await;
    let number = cluster.followers().await[0];
    cluster.stop(number).await;
    (cluster, number)
}

/// The rows that contain the value of `key`, with another value.
#[derive(Clone, Copy, PartialEq)]
enum Rows {
    /// Only the latest version: it contradicts the history.
    Newest,
    /// All rows: only the comparison with other members shows the difference.
    All,
}

/// Changes the value of a key in the state of a stopped member.
fn garble(cluster: &TestCluster, number: usize, key: &str, rows: Rows) {
    let data_dir = RocksDataDir::open(&cluster.data(number), &Tuning::state()).unwrap();
    let state = data_dir.state();
    let mut latest: Latest = layout::read_latest(&*state, key.as_bytes()).unwrap().unwrap();
    let kv = latest.kv.as_mut().unwrap();
    kv.value = bytes("something else");
    let (revision, changed) = (kv.mod_revision, kv.clone());
    let mut batch = Batch::default();
    batch.put(layout::latest_key(key.as_bytes()), latest.encode_to_vec());
    if rows == Rows::All {
        let change: Change = layout::read_change(&*state, revision, latest.sub).unwrap().unwrap();
        let change = Change { kv: Some(changed), ..change };
        batch.put(layout::change_key(revision, latest.sub), change.encode_to_vec());
    }
    state.write(batch, Durability::Synced).unwrap();
    data_dir.close();
}

fn states(cluster: &TestCluster, number: usize) -> Vec<PathBuf> {
    let entries = fs::read_dir(cluster.data(number)).unwrap().map(|entry| entry.unwrap().path());
    entries.filter(|path| path.file_name().unwrap().to_string_lossy().starts_with("state-")).collect()
}

/// The member rebuilt its state while running, has the same data as the others, and the alarm is disarmed.
async fn healed(cluster: &TestCluster, number: usize) {
    eventually("it serves again", async || cluster.log(number).contains("this member is accepting requests again"))
        .await;
    cluster.wait_until_consistent().await;
    for member in 1..=3 {
        eventually("no alarm is left", async || alarms(cluster, member).await.is_empty()).await;
    }
    // The corrupt data is deleted from disk.
    eventually("one state is left", async || states(cluster, number).len() == 1).await;
    cluster.put(number, "after", "1").await.unwrap();
    assert_eq!(cluster.get(number, "after").await.unwrap().as_deref(), Some("1"));
    cluster.wait_until_consistent().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_whose_rows_contradict_each_other_is_filled_anew() {
    let (mut cluster, number) = filled_without_one(&[]).await;
    garble(&cluster, number, "k050", Rows::Newest);
    cluster.start(number);
    healed(&cluster, number).await;
    let local = RangeRequest { key: bytes("k050"), serializable: true, ..RangeRequest::default() };
    assert!(cluster.range(number, local).await.unwrap().kvs[0].value.starts_with(b"value 50"));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_that_differs_from_the_others_is_found_out_and_filled_anew() {
    let mut cluster = filled(&["--corrupt-check-time=500ms", "--initial-corrupt-check=false"]).await;
    let number = cluster.followers().await[1];
    cluster.stop(number).await;
    garble(&cluster, number, "k050", Rows::All);
    cluster.start(number);
    // The leader's next check finds it.
    healed(&cluster, number).await;
    let leader = cluster.leader().await;
    let found =
        (1..=3).any(|other| cluster.log(other).contains("a member's state differs from that of the other members"));
    assert!(found, "n{leader} said nothing");
    // Also after a restart.
    cluster.kill(number);
    cluster.start(number);
    cluster.leader().await;
    cluster.wait_until_consistent().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_whose_disk_gives_back_other_bytes_is_filled_anew() {
    let (mut cluster, number) = filled_without_one(&[]).await;
    let mut spoiled = 0;
    for entry in fs::read_dir(&states(&cluster, number)[0]).unwrap() {
        let path = entry.unwrap().path();
        if path.extension().is_some_and(|extension| extension == "sst") {
            // In the first block, which has user keys; the row with the applied position is further back.
            let mut content = fs::read(&path).unwrap();
            content[40] ^= 0x55;
            fs::write(&path, content).unwrap();
            spoiled += 1;
        }
    }
    assert!(spoiled > 0);
    cluster.start(number);
    healed(&cluster, number).await;
    assert!(cluster.log(number).contains("this member's state is corrupt"), "the checksum was not looked at");
    for key in ["k000", "k060", "k119"] {
        let local = RangeRequest { key: bytes(key), serializable: true, ..RangeRequest::default() };
        assert_eq!(cluster.range(number, local).await.unwrap().kvs.len(), 1);
    }
}

fn assert_corrupt<T: std::fmt::Debug>(answer: Result<T, Status>) {
    let status = answer.unwrap_err();
    assert_eq!((status.code(), status.message()), (Code::DataLoss, "etcdserver: corrupt cluster"));
}

async fn raise(cluster: &TestCluster, through: usize, member_id: u64, action: AlarmAction) {
    let alarm = AlarmRequest { action: action as i32, member_id, alarm: AlarmType::Corrupt as i32 };
    MaintenanceClient::new(cluster.channel(through)).alarm(alarm).await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_leader_with_a_corrupt_alarm_gives_the_lead_away_and_is_filled_anew() {
    let cluster = filled(&[]).await;
    let leader = cluster.leader().await;
    let other = cluster.followers().await[0];
    let member_id = cluster.status(leader).await.unwrap().header.unwrap().member_id;
    let create = WatchCreateRequest { key: bytes("k"), ..WatchCreateRequest::default() };
    let create = WatchRequest { request_union: Some(RequestUnion::CreateRequest(create)) };
    let requests = futures::StreamExt::chain(futures::stream::iter([create]), futures::stream::pending());
    let mut watch = WatchClient::new(cluster.channel(leader)).watch(requests).await.unwrap().into_inner();
    assert!(watch.message().await.unwrap().unwrap().created);
    raise(&cluster, other, member_id, AlarmAction::Activate).await;
    assert_corrupt(watch.message().await);
    healed(&cluster, leader).await;
    assert_ne!(cluster.leader().await, leader);
}

#[tokio::test(flavor = "multi_thread")]
async fn while_nobody_knows_which_member_is_right_none_serves() {
    let cluster = filled(&[]).await;
    raise(&cluster, 1, 0, AlarmAction::Activate).await;
    for number in 1..=3 {
        eventually("every member knows", async || !alarms(&cluster, number).await.is_empty()).await;
        assert_corrupt(cluster.put(number, "a", "1").await);
        let local = RangeRequest { key: bytes("k000"), serializable: true, ..RangeRequest::default() };
        assert_corrupt(cluster.range(number, local).await);
        assert_corrupt(
            LeaseClient::new(cluster.channel(number)).lease_grant(LeaseGrantRequest { ttl: 60, id: 0 }).await,
        );
        assert!(cluster.status(number).await.unwrap().errors.iter().any(|error| error.contains("CORRUPT")));
    }
    raise(&cluster, 2, 0, AlarmAction::Deactivate).await;
    cluster.put(2, "a", "1").await.unwrap();
    cluster.wait_until_consistent().await;
}

/// Makes the state of a stopped member unreadable. Returns its directory.
fn spoil(cluster: &TestCluster, number: usize) -> Vec<PathBuf> {
    let states = states(cluster, number);
    for entry in fs::read_dir(&states[0]).unwrap() {
        let path = entry.unwrap().path();
        let mut content = fs::read(&path).unwrap();
        content.iter_mut().step_by(16).for_each(|byte| *byte ^= 0x55);
        fs::write(&path, content).unwrap();
    }
    states
}

const FILLED: &str = "this member's state is corrupt; rebuilding it from the leader";

#[tokio::test(flavor = "multi_thread")]
async fn a_member_that_cannot_read_its_state_at_all_is_filled_before_it_takes_part() {
    let (mut cluster, number) = filled_without_one(&["--snapshot-count=50", "--snapshot-catchup-entries=10"]).await;
    let before = spoil(&cluster, number);
    cluster.put(cluster.leader().await, "meanwhile", "1").await.unwrap();
    cluster.start(number);
    cluster.leader().await;
    cluster.wait_until_consistent().await;
    assert!(cluster.log(number).contains(FILLED));
    eventually("one state is left", async || states(&cluster, number).len() == 1).await;
    assert_ne!(states(&cluster, number), before);
    assert_eq!(cluster.get(number, "meanwhile").await.unwrap().as_deref(), Some("1"));
    cluster.kill(number);
    cluster.start(number);
    cluster.leader().await;
    cluster.wait_until_consistent().await;
}

/// Only replaying the log reads these rows: the process stops, and the next start rebuilds the state.
#[tokio::test(flavor = "multi_thread")]
async fn a_state_that_could_not_be_read_before_is_filled_anew() {
    let (mut cluster, number) = filled_without_one(&["--snapshot-count=50", "--snapshot-catchup-entries=10"]).await;
    let before = states(&cluster, number);
    fs::write(cluster.data(number).join("CONDEMNED-STATE"), before[0].file_name().unwrap().as_encoded_bytes()).unwrap();
    for _ in 0..2 {
        cluster.start(number);
        cluster.leader().await;
        cluster.wait_until_consistent().await;
        cluster.stop(number).await;
    }
    assert_eq!(cluster.log(number).matches(FILLED).count(), 1);
    assert_ne!(states(&cluster, number), before);
}

/// The member ids are random, so no flag contains them.
#[tokio::test(flavor = "multi_thread")]
async fn so_are_members_that_were_added_and_the_one_they_were_added_to() {
    let mut cluster = TestCluster::new();
    let alone = [format!("--initial-cluster=n1={}", cluster.peer_url(1))];
    let existing =
        [format!("--initial-cluster={}", cluster.initial_cluster()), "--initial-cluster-state=existing".to_owned()];
    cluster.start_as(1, &alone);
    cluster.put(cluster.leader().await, "k", "1").await.unwrap();
    for number in [2, 3] {
        let peer_ur_ls = vec![cluster.peer_url(number)];
        let request = MemberAddRequest { peer_ur_ls, is_learner: false };
        eventually("it is added", async || {
            ClusterClient::new(cluster.channel(1)).member_add(request.clone()).await.is_ok()
        })
        .await;
        let beside = cluster.initial_cluster().split(',').take(number).collect::<Vec<_>>().join(",");
        cluster.start_as(number, &[format!("--initial-cluster={beside}"), existing[1].clone()]);
        eventually("it has joined", async || cluster.get(number, "k").await.is_ok_and(|found| found.is_some())).await;
    }
    cluster.wait_until_consistent().await;
    for number in [3, 1] {
        cluster.stop(number).await;
        spoil(&cluster, number);
        cluster.start_as(number, &existing);
        eventually("it is filled", async || cluster.get(number, "k").await.is_ok_and(|found| found.is_some())).await;
        assert!(cluster.log(number).contains(FILLED));
        cluster.wait_until_consistent().await;
    }
}

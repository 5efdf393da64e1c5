//! The storage quota and the NOSPACE alarm.

use std::{process::Command, sync::Arc};

use crate::test_cluster::{TestCluster, bytes};
use eventually::eventually;
use proto::{
    etcdserverpb::{
        AlarmMember, AlarmRequest, AlarmType, CompactionRequest, Compare, DeleteRangeRequest, LeaseGrantRequest,
        PutRequest, RangeRequest, RequestOp, TxnRequest, alarm_request::AlarmAction, kv_client::KvClient,
        lease_client::LeaseClient, maintenance_client::MaintenanceClient, request_op::Request,
    },
    forestay::raft::v1::Position,
};
use raft_store::{
    Member, Options,
    engine::{DataDir, MemoryDataDir},
    state_machine::layout,
};
use rand::{RngExt, SeedableRng, rngs::StdRng};
use tonic::{Code, Status};

const NO_SPACE: &str = "etcdserver: mvcc: database space exceeded";

async fn alarms(cluster: &TestCluster, number: usize) -> Vec<AlarmMember> {
    let list = AlarmRequest { action: AlarmAction::Get as i32, ..AlarmRequest::default() };
    MaintenanceClient::new(cluster.channel(number)).alarm(list).await.unwrap().into_inner().alarms
}

fn assert_no_space<T: std::fmt::Debug>(answer: Result<T, Status>) {
    let status = answer.unwrap_err();
    assert_eq!((status.code(), status.message()), (Code::ResourceExhausted, NO_SPACE));
}

/// Puts until the store is full. Returns the number of puts.
async fn fill(cluster: &TestCluster, number: usize) -> usize {
    let value = "x".repeat(10_000);
    for count in 0..10_000 {
        if let Err(status) = cluster.put(number, &format!("fill/{}", count % 50), &value).await {
            assert_eq!((status.code(), status.message()), (Code::ResourceExhausted, NO_SPACE));
            return count;
        }
    }
    panic!("the quota holds nobody up");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_full_store_refuses_writes_until_a_compaction_has_made_room() {
    let cluster = TestCluster::started_with(&["--quota-backend-bytes=2000000"]).await;
    cluster.put(1, "before", "1").await.unwrap();
    eventually("the quota is known", async || {
        cluster.log(cluster.leader().await).contains("state machine version upgraded")
    })
    .await;
    let taken = fill(&cluster, 2).await;
    // All versions count, not only the latest ones.
    assert!((150..=210).contains(&taken), "{taken} puts of 10 kB into 2 MB");
    let raised = alarms(&cluster, 1).await;
    assert_eq!(raised.iter().map(|alarm| alarm.alarm()).collect::<Vec<_>>(), [AlarmType::Nospace]);
    for number in 1..=3 {
        eventually("every member knows", async || alarms(&cluster, number).await == raised).await;
        assert_no_space(cluster.put(number, "more", "1").await);
        assert!(cluster.status(number).await.unwrap().errors.iter().any(|error| error.contains("NOSPACE")));
        assert_eq!(cluster.get(number, "before").await.unwrap().as_deref(), Some("1"));
    }
    let mut lease = LeaseClient::new(cluster.channel(1));
    assert_no_space(lease.lease_grant(LeaseGrantRequest { ttl: 60, id: 0 }).await);
    let put = |key: &str| RequestOp {
        request: Some(Request::RequestPut(PutRequest { key: bytes(key), ..PutRequest::default() })),
    };
    let delete = |key: &str| RequestOp {
        request: Some(Request::RequestDeleteRange(DeleteRangeRequest { key: bytes(key), ..Default::default() })),
    };
    let txn = |success| TxnRequest {
        compare: vec![Compare { key: bytes("none"), ..Compare::default() }],
        success,
        failure: vec![],
    };
    let mut kv = KvClient::new(cluster.channel(3));
    assert_no_space(kv.txn(txn(vec![put("a")])).await);
    // Commands that free space are still accepted: deletes, also in transactions, and compaction.
    kv.txn(txn(vec![delete("fill/1")])).await.unwrap();
    let deleted =
        kv.delete_range(DeleteRangeRequest { key: bytes("fill/"), range_end: bytes("fill0"), ..Default::default() });
    let revision = deleted.await.unwrap().into_inner().header.unwrap().revision;
    assert_no_space(cluster.put(1, "more", "1").await);
    // Disarming the alarm does not help while the store is full.
    let disarm =
        AlarmRequest { action: AlarmAction::Deactivate as i32, member_id: raised[0].member_id, alarm: raised[0].alarm };
    MaintenanceClient::new(cluster.channel(1)).alarm(disarm).await.unwrap();
    assert_no_space(cluster.put(1, "more", "1").await);
    kv.compact(CompactionRequest { revision, physical: false }).await.unwrap();
    for number in 1..=3 {
        cluster.put(number, "after", "1").await.unwrap();
    }
    assert_eq!(alarms(&cluster, 2).await, []);
    cluster.wait_until_consistent().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn alarms_are_raised_listed_and_lowered_as_etcd_does() {
    let cluster = TestCluster::started().await;
    let member_id = cluster.status(1).await.unwrap().header.unwrap().member_id;
    let ask = async |action: AlarmAction, member_id, alarm: AlarmType| {
        let request = AlarmRequest { action: action as i32, member_id, alarm: alarm as i32 };
        let answer = MaintenanceClient::new(cluster.channel(2)).alarm(request).await.unwrap().into_inner();
        answer.alarms.iter().map(|alarm| (alarm.member_id, alarm.alarm())).collect::<Vec<_>>()
    };
    let full = vec![(member_id, AlarmType::Nospace)];
    eventually("the machine is raised", async || {
        cluster.log(cluster.leader().await).contains("state machine version upgraded")
    })
    .await;
    assert_eq!(ask(AlarmAction::Activate, member_id, AlarmType::None).await, []);
    assert_eq!(ask(AlarmAction::Activate, member_id, AlarmType::Nospace).await, full);
    assert_eq!(ask(AlarmAction::Activate, member_id, AlarmType::Nospace).await, full);
    assert_eq!(ask(AlarmAction::Get, 0, AlarmType::None).await, full);
    assert_eq!(ask(AlarmAction::Get, 0, AlarmType::Corrupt).await, []);
    // An alarm activated by an administrator stays until it is disarmed.
    assert_no_space(cluster.put(3, "a", "1").await);
    let listed = etcdctl(&cluster, 3, &["alarm", "list"]);
    assert_eq!(listed, format!("memberID:{member_id} alarm:NOSPACE \n"));
    assert_eq!(etcdctl(&cluster, 3, &["alarm", "disarm"]), listed);
    assert_eq!(etcdctl(&cluster, 1, &["alarm", "list"]), "");
    cluster.put(3, "a", "1").await.unwrap();
}

fn etcdctl(cluster: &TestCluster, number: usize, args: &[&str]) -> String {
    let mut command = Command::new("etcdctl");
    let output = command
        .env("ETCDCTL_API", "3")
        .args(crate::etcdctl::TIMEOUT_FLAGS)
        .args(["--endpoints", &cluster.endpoint(number)])
        .args(args)
        .output()
        .expect("run etcdctl: install Debian's etcd-client");
    format!("{}{}", String::from_utf8_lossy(&output.stdout), String::from_utf8_lossy(&output.stderr))
}

/// Whether the version of `key` at `revision` is compacted.
async fn is_compacted(cluster: &TestCluster, number: usize, revision: i64) -> bool {
    let old = RangeRequest { key: bytes("k"), revision, ..RangeRequest::default() };
    cluster.range(number, old).await.is_err_and(|status| status.message().contains("has been compacted"))
}

#[tokio::test(flavor = "multi_thread")]
async fn the_leader_compacts_by_age_and_its_successor_goes_on() {
    let mut cluster = TestCluster::started_with(&["--auto-compaction-retention=1s"]).await;
    cluster.put(1, "k", "1").await.unwrap();
    let second = cluster.put(1, "k", "2").await.unwrap().header.unwrap().revision;
    eventually("the history is compacted", async || is_compacted(&cluster, 1, second - 1).await).await;
    let leader = cluster.leader().await;
    assert!(cluster.log(leader).contains("history compacted according to --auto-compaction-retention"));
    cluster.kill(leader);
    let other = cluster.leader().await;
    let next = cluster.put(other, "k", "3").await.unwrap().header.unwrap().revision;
    eventually("the next leader compacts", async || is_compacted(&cluster, other, next - 1).await).await;
    assert_eq!(cluster.get(other, "k").await.unwrap().as_deref(), Some("3"));
}

#[tokio::test(flavor = "multi_thread")]
async fn the_leader_compacts_by_number_of_revisions() {
    let cluster =
        TestCluster::started_with(&["--auto-compaction-mode=revision", "--auto-compaction-retention=10"]).await;
    let mut last = 0;
    for number in 0..30 {
        last = cluster.put(1, "k", &number.to_string()).await.unwrap().header.unwrap().revision;
    }
    eventually("the history is compacted", async || is_compacted(&cluster, 2, last - 11).await).await;
    let kept = RangeRequest { key: bytes("k"), revision: last - 10, ..RangeRequest::default() };
    assert_eq!(cluster.range(2, kept).await.unwrap().kvs[0].value, bytes("19"));
}

#[tokio::test(flavor = "multi_thread")]
async fn builds_of_different_machines_run_together_and_the_newer_waits_for_the_older() {
    let mut cluster = TestCluster::with(&["--quota-backend-bytes=500000"]);
    let old = "--machine-version-max=1".to_owned();
    cluster.start(1);
    cluster.start(2);
    cluster.start_as(3, std::slice::from_ref(&old));
    cluster.leader().await;
    cluster.wait_until_published().await;
    // Twice the quota, which the old version does not enforce: all members accept it and have the same data.
    let value = "x".repeat(10_000);
    for number in 0..100 {
        cluster.put(number % 3 + 1, &format!("k{}", number % 10), &value).await.unwrap();
    }
    cluster.wait_until_consistent().await;
    let raised =
        |cluster: &TestCluster| (1..=3).any(|number| cluster.log(number).contains("state machine version upgraded"));
    assert!(!raised(&cluster));
    cluster.stop(3).await;
    cluster.start(3);
    cluster.leader().await;
    eventually("the machine is raised once all can run it", async || raised(&cluster)).await;
    // Data from before the upgrade is counted at once.
    eventually("the quota is reached", async || !alarms(&cluster, 3).await.is_empty()).await;
    assert_no_space(cluster.put(3, "more", "1").await);
    let revision = cluster.status(1).await.unwrap().header.unwrap().revision;
    KvClient::new(cluster.channel(1)).compact(CompactionRequest { revision, physical: true }).await.unwrap();
    cluster.put(2, "more", "1").await.unwrap();
    cluster.wait_until_consistent().await;
    // A downgrade is not possible any more.
    cluster.stop(3).await;
    let mut command = cluster.command(3);
    command.arg(old);
    let ended = cluster.run(command);
    assert!(
        !ended.status.success() && ended.log.contains("versions up to 1: start the build that wrote it"),
        "{}",
        ended.log
    );
}

fn position(data_dir: &MemoryDataDir) -> Position {
    layout::read_position(&*data_dir.state()).unwrap().unwrap()
}

/// The same random changes and compactions; the last change is compacted as well.
async fn written(data_dir: &MemoryDataDir, machine_version_max: u32) {
    let options = Options { machine_version_max, ..Options::default() };
    let member = Member::start_in(Arc::new(data_dir.clone()), options).await.unwrap();
    let mut rng = StdRng::seed_from_u64(test_seeds::seed(7));
    for round in 0..400 {
        let key = format!("k{}", rng.random_range(0..12));
        let len = if rng.random_bool(0.1) { 6_000 } else { rng.random_range(0..200) };
        match rng.random_range(0..10) {
            0..7 => {
                let put = PutRequest { key: key.into(), value: vec![b'v'; len].into(), ..PutRequest::default() };
                member.put(put).await.unwrap();
            }
            7..9 => {
                member.delete_range(DeleteRangeRequest { key: key.into(), ..Default::default() }).await.unwrap();
            }
            _ => {
                let revision = member.status().await.unwrap().header.unwrap().revision;
                // Refused if it is already compacted.
                let physical = round % 2 == 0;
                let _ = member.compaction(CompactionRequest { revision: revision - 3, physical }).await;
            }
        }
    }
    member.shutdown().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn the_count_kept_change_by_change_is_that_of_all_that_can_be_read() {
    let (kept, counted) = (MemoryDataDir::new(), MemoryDataDir::new());
    written(&kept, 2).await;
    written(&counted, 1).await;
    assert_eq!((position(&counted).machine_version, position(&counted).stored_bytes), (1, 0));
    let member = Member::start_in(Arc::new(counted.clone()), Options::default()).await.unwrap();
    let (kept, begun) = (position(&kept), position(&counted));
    assert_eq!((kept.machine_version, begun.machine_version), (2, 2));
    assert_eq!((kept.revision, kept.compacted_revision), (begun.revision, begun.compacted_revision));
    assert!(kept.stored_bytes > 1_000);
    assert_eq!(kept.stored_bytes, begun.stored_bytes);
    assert_eq!(kept.superseded_bytes - kept.freed_bytes, begun.superseded_bytes);
    // After everything is deleted and compacted, the usage is zero.
    let all = DeleteRangeRequest { key: vec![0].into(), range_end: vec![0].into(), ..Default::default() };
    let revision = member.delete_range(all).await.unwrap().header.unwrap().revision;
    member.compaction(CompactionRequest { revision, physical: false }).await.unwrap();
    assert_eq!(position(&counted).stored_bytes, 0);
    member.shutdown().await.unwrap();
}

//! A cluster of three members in separate processes: replication, failover, membership changes and snapshots.

use std::{
    collections::BTreeMap,
    fs::File,
    io::Read,
    process::Command,
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicUsize, Ordering},
    },
    time::{Duration, Instant},
};

use crate::test_cluster::{MemberNetwork, TestCluster, bytes, everything, free_ports, gateway::Gateway};
use eventually::eventually;
use process_runtime::tls::{Ca, ClientTls, Subject, Usage};
use proto::{
    etcdserverpb::{
        LeaseGrantRequest, LeaseKeepAliveRequest, LeaseTimeToLiveRequest, MemberListRequest, MoveLeaderRequest,
        PutRequest, RangeRequest, RequestOp, ResponseHeader, TxnRequest, WatchCreateRequest, WatchRequest,
        WatchResponse, cluster_client::ClusterClient, kv_client::KvClient, lease_client::LeaseClient,
        maintenance_client::MaintenanceClient, request_op::Request as Operation, watch_client::WatchClient,
        watch_request::RequestUnion,
    },
    forestay::raft::v1::{ReadIndexRequest, RecognizeRequest, RelayRequest, Route, raft_client::RaftClient},
    mvccpb::event::EventType,
};
use tonic::{Code, Request, Status, Streaming, transport::Endpoint};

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

#[tokio::test(flavor = "multi_thread")]
async fn every_member_takes_every_request() {
    let cluster = TestCluster::started().await;
    for number in 1..=3 {
        let (key, value) = (format!("k{number}"), format!("v{number}"));
        cluster.put(number, &key, &value).await.unwrap();
        for other in 1..=3 {
            assert_eq!(cluster.get(other, &key).await.unwrap(), Some(value.clone()), "{key} on n{other}");
        }
        assert_eq!(etcdctl(&cluster, number, &["put", "ctl", &value]), "OK\n");
        assert_eq!(etcdctl(&cluster, number, &["get", "ctl", "--print-value-only"]), format!("{value}\n"));
        assert!(etcdctl(&cluster, number, &["endpoint", "health"]).contains("is healthy"));
    }
    cluster.wait_until_published().await;
    let mut lists = Vec::new();
    for number in 1..=3 {
        let mut client = ClusterClient::new(cluster.channel(number));
        lists.push(client.member_list(MemberListRequest { linearizable: true }).await.unwrap().into_inner().members);
    }
    let list = lists.pop().unwrap();
    assert!(lists.iter().all(|other| *other == list), "{lists:?}");
    assert_eq!(list.iter().map(|member| member.name.as_str()).collect::<std::collections::BTreeSet<_>>().len(), 3);
    for member in &list {
        let number: usize = member.name[1..].parse().unwrap();
        assert_eq!(member.peer_ur_ls, [cluster.peer_url(number)]);
        assert_eq!(member.client_ur_ls, [format!("http://{}", cluster.endpoint(number))]);
        assert_eq!(member.id, cluster.status(number).await.unwrap().header.unwrap().member_id);
    }
    assert_eq!(etcdctl(&cluster, 1, &["member", "list"]).matches("started").count(), 3);
    cluster.wait_until_consistent().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_follower_reads_what_it_answered_for_and_what_others_did() {
    let cluster = TestCluster::started().await;
    let followers = cluster.followers().await;
    let writers = (0..8).map(|writer| {
        let cluster = &cluster;
        let (here, there) = (followers[writer % 2], followers[(writer + 1) % 2]);
        async move {
            for value in 0..25 {
                let key = format!("w{writer}");
                let put = cluster.put(here, &key, &value.to_string()).await.unwrap().header.unwrap();
                let local = RangeRequest { key: bytes(&key), serializable: true, ..RangeRequest::default() };
                let own = cluster.range(here, local).await.unwrap();
                assert!(own.kvs[0].mod_revision >= put.revision, "n{here} answered before it had applied");
                assert_eq!(cluster.get(there, &key).await.unwrap(), Some(value.to_string()), "stale read on n{there}");
            }
        }
    });
    futures::future::join_all(writers).await;
    cluster.wait_until_consistent().await;
}

/// A request that was accepted must be readable in the log, where it is nested in more messages.
#[tokio::test(flavor = "multi_thread")]
async fn txns_as_deep_as_a_store_takes_them_are_applied_by_all_and_deeper_ones_refused() {
    let cluster = TestCluster::started().await;
    let number = cluster.followers().await[0];
    let nested = |depth: usize| {
        let put = PutRequest { key: bytes("deep"), value: bytes("1"), prev_kv: true, ..PutRequest::default() };
        (0..depth).fold(Operation::RequestPut(put), |inner, _| {
            let success = vec![RequestOp { request: Some(inner) }];
            Operation::RequestTxn(TxnRequest { success, ..TxnRequest::default() })
        })
    };
    let ask = async |depth| {
        let Operation::RequestTxn(txn) = nested(depth) else { unreachable!() };
        KvClient::new(cluster.channel(number)).txn(txn).await
    };
    for depth in [33, 40, 49, 60] {
        ask(depth).await.unwrap_err();
    }
    let refused = ask(33).await.unwrap_err();
    assert_eq!(refused.message(), "etcdserver: too many operations in txn request");
    ask(32).await.unwrap();
    ask(32).await.unwrap();
    assert_eq!(cluster.get(number, "deep").await.unwrap().as_deref(), Some("1"));
    cluster.wait_until_consistent().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_watch_on_one_member_hears_writes_on_another() {
    let cluster = TestCluster::started().await;
    let followers = cluster.followers().await;
    let create = WatchCreateRequest { key: bytes("w"), start_revision: 1, ..WatchCreateRequest::default() };
    let create = WatchRequest { request_union: Some(RequestUnion::CreateRequest(create)) };
    let requests = futures::StreamExt::chain(futures::stream::iter([create]), futures::stream::pending());
    let mut watch = WatchClient::new(cluster.channel(followers[0])).watch(requests).await.unwrap().into_inner();
    assert!(watch.message().await.unwrap().unwrap().created);
    for value in ["1", "2", "3"] {
        cluster.put(followers[1], "w", value).await.unwrap();
    }
    let mut heard = Vec::new();
    while heard.len() < 3 {
        let events = watch.message().await.unwrap().unwrap().events;
        assert!(events.iter().all(|event| event.r#type() == EventType::Put));
        heard.extend(events.into_iter().map(|event| event.kv.unwrap().value));
    }
    assert_eq!(heard, ["1", "2", "3"]);
}

/// Writers on all members. Each key is written once, so that acknowledged writes can be counted.
struct Writers {
    stop: Arc<AtomicBool>,
    acknowledged: Arc<AtomicUsize>,
    tasks: Vec<tokio::task::JoinHandle<Vec<String>>>,
}

impl Writers {
    fn start(cluster: &TestCluster) -> Writers {
        let (stop, acknowledged) = (Arc::new(AtomicBool::new(false)), Arc::new(AtomicUsize::new(0)));
        let tasks = (0..9).map(|writer| {
            let (stop, acknowledged) = (stop.clone(), acknowledged.clone());
            let mut kv = KvClient::new(cluster.channel(writer % 3 + 1));
            tokio::spawn(async move {
                let mut written = Vec::new();
                for number in 0.. {
                    if stop.load(Ordering::Relaxed) {
                        break;
                    }
                    let key = format!("w{writer}/{number:06}");
                    let put = PutRequest { key: bytes(&key), value: bytes("v"), ..PutRequest::default() };
                    match tokio::time::timeout(Duration::from_secs(10), kv.put(put)).await {
                        Ok(Ok(_)) => {
                            acknowledged.fetch_add(1, Ordering::Relaxed);
                            written.push(key);
                        }
                        // The member is down, or the outcome is unknown.
                        _ => tokio::time::sleep(Duration::from_millis(20)).await,
                    }
                }
                written
            })
        });
        Writers { tasks: tasks.collect(), stop, acknowledged }
    }

    /// Waits until `count` more writes were acknowledged.
    async fn more(&self, count: usize) {
        let goal = self.acknowledged.load(Ordering::Relaxed) + count;
        eventually("writes go on", async || self.acknowledged.load(Ordering::Relaxed) >= goal).await;
    }

    async fn finish(self) -> Vec<String> {
        self.stop.store(true, Ordering::Relaxed);
        let mut all = Vec::new();
        for task in self.tasks {
            all.extend(task.await.unwrap());
        }
        all
    }
}

async fn check_written(cluster: &TestCluster, written: &[String]) {
    cluster.wait_until_consistent().await;
    for number in 1..=3 {
        let found = cluster.range(number, RangeRequest { keys_only: true, ..everything() }).await.unwrap();
        let keys: std::collections::BTreeSet<Vec<u8>> = found.kvs.into_iter().map(|kv| kv.key.to_vec()).collect();
        let lost: Vec<_> = written.iter().filter(|key| !keys.contains(key.as_bytes())).collect();
        assert!(lost.is_empty(), "n{number} lost {} acknowledged writes: {lost:?}", lost.len());
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_killed_leader_takes_no_acknowledged_write_with_it() {
    let mut cluster = TestCluster::started().await;
    let writers = Writers::start(&cluster);
    writers.more(200).await;
    for _ in 0..2 {
        let leader = cluster.leader().await;
        cluster.kill(leader);
        let killed = Instant::now();
        writers.more(200).await;
        println!("200 writes after {:?}", killed.elapsed());
        cluster.start(leader);
        eventually("the killed member is back", async || cluster.status(leader).await.is_ok()).await;
        writers.more(100).await;
    }
    let written = writers.finish().await;
    check_written(&cluster, &written).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_follower_that_was_away_for_long_is_filled_by_a_snapshot() {
    let mut cluster = TestCluster::started_with(&["--snapshot-count=100", "--snapshot-catchup-entries=20"]).await;
    cluster.put(1, "early", "1").await.unwrap();
    cluster.wait_until_consistent().await;
    let away = cluster.followers().await[0];
    cluster.kill(away);
    let up: Vec<usize> = cluster.members.keys().copied().collect();
    let mut written = Vec::new();
    let mut clients = [up[0], up[1]].map(|number| KvClient::new(cluster.channel(number)));
    for number in 0..600 {
        let key = format!("late{number:04}");
        let put = PutRequest { key: bytes(&key), value: bytes(&"v".repeat(2_000)), ..PutRequest::default() };
        clients[number % 2].put(put).await.unwrap();
        written.push(key);
    }
    cluster.purge_log().await;
    // A restarted leader has purged the log as well, and has to make a new snapshot.
    for number in &up {
        cluster.kill(*number);
    }
    for number in &up {
        cluster.start(*number);
    }
    cluster.leader().await;
    cluster.start(away);
    check_written(&cluster, &written).await;
    assert!(cluster.log(away).contains("snapshot installed"), "n{away} caught up without a snapshot");
    // The installed snapshot must be durable, too.
    cluster.kill(away);
    cluster.start(away);
    cluster.put(away, "again", "1").await.unwrap_or_default();
    check_written(&cluster, &written).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_leader_that_was_paused_reads_nothing_stale() {
    let cluster = TestCluster::started().await;
    let paused = cluster.leader().await;
    cluster.put(paused, "k", "old").await.unwrap();
    let others: Vec<usize> = (1..=3).filter(|number| *number != paused).collect();
    let mut there = KvClient::new(
        Endpoint::from_shared(format!("http://{}", cluster.endpoint(paused))).unwrap().connect().await.unwrap(),
    );
    cluster.signal(paused, "STOP");
    eventually("the others write without it", async || cluster.put(others[0], "k", "new").await.is_ok()).await;
    // Requested before the member runs, so that it is its first request.
    let question =
        tokio::spawn(async move { there.range(RangeRequest { key: bytes("k"), ..RangeRequest::default() }).await });
    tokio::time::sleep(Duration::from_secs(2)).await;
    cluster.signal(paused, "CONT");
    if let Ok(answer) = question.await.unwrap() {
        assert_eq!(answer.into_inner().kvs[0].value, "new", "a stale read of the paused leader");
    }
    for _ in 0..50 {
        if let Ok(value) = cluster.get(paused, "k").await {
            assert_eq!(value.as_deref(), Some("new"), "a stale read after the pause");
        }
    }
    cluster.wait_until_consistent().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_leader_that_is_stopped_gives_the_lead_away_first() {
    let mut cluster = TestCluster::started().await;
    let writers = Writers::start(&cluster);
    writers.more(100).await;
    let leader = cluster.leader().await;
    let term = cluster.status(leader).await.unwrap().raft_term;
    assert!(cluster.stop(leader).await.success());
    assert!(cluster.log(leader).contains("leadership transferred to another member"));
    let next = cluster.leader().await;
    assert_eq!(cluster.status(next).await.unwrap().raft_term, term + 1, "it took more than one election");
    writers.more(100).await;
    cluster.start(leader);
    let written = writers.finish().await;
    check_written(&cluster, &written).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_lead_moves_where_it_is_told_to() {
    let cluster = TestCluster::started().await;
    let leader = cluster.leader().await;
    let next = cluster.followers().await[0];
    let target_id = cluster.status(next).await.unwrap().header.unwrap().member_id;
    let refused = MaintenanceClient::new(cluster.channel(next)).move_leader(MoveLeaderRequest { target_id }).await;
    assert_eq!(refused.unwrap_err().message(), "etcdserver: not leader");
    let mut maintenance = MaintenanceClient::new(cluster.channel(leader));
    let nobody = maintenance.move_leader(MoveLeaderRequest { target_id: 1 }).await.unwrap_err();
    assert_eq!((nobody.code(), nobody.message()), (Code::FailedPrecondition, "etcdserver: bad leader transferee"));
    let term = |answer: Option<ResponseHeader>| answer.unwrap().raft_term;
    let before = term(cluster.put(leader, "k", "1").await.unwrap().header);
    maintenance.move_leader(MoveLeaderRequest { target_id }).await.unwrap();
    assert_eq!(cluster.leader().await, next);
    cluster.put(leader, "k", "1").await.unwrap();
    for number in 1..=3 {
        // Also a member without any committed entry since.
        eventually("headers say the new term", async || {
            term(cluster.range(number, everything()).await.unwrap().header) > before
        })
        .await;
    }
    cluster.wait_until_consistent().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_lease_is_kept_on_any_member_and_outlives_the_leader() {
    let mut cluster = TestCluster::started().await;
    let followers = cluster.followers().await;
    let mut leases = LeaseClient::new(cluster.channel(followers[0]));
    let grant = |ttl| LeaseGrantRequest { ttl, id: 0 };
    let (kept, left) = (
        leases.lease_grant(grant(5)).await.unwrap().into_inner().id,
        leases.lease_grant(grant(2)).await.unwrap().into_inner().id,
    );
    for (key, lease) in [("kept", kept), ("left", left)] {
        let put = PutRequest { key: bytes(key), value: bytes("1"), lease, ..PutRequest::default() };
        KvClient::new(cluster.channel(followers[1])).put(put).await.unwrap();
    }
    let keep = async |leases: &mut LeaseClient<_>| -> Result<i64, Status> {
        let once = futures::stream::iter([LeaseKeepAliveRequest { id: kept }]);
        let mut answers = leases.lease_keep_alive(once).await?.into_inner();
        Ok(answers.message().await?.map_or(0, |answer| answer.ttl))
    };
    assert_eq!(keep(&mut leases).await.unwrap(), 5);
    let asked = LeaseTimeToLiveRequest { id: kept, keys: true };
    let message = leases.lease_time_to_live(asked).await.unwrap().into_inner();
    assert_eq!((message.granted_ttl, message.keys), (5, vec![bytes("kept")]));
    let leader = cluster.leader().await;
    cluster.kill(leader);
    eventually("the new leader ends the lease nobody keeps", async || {
        // A killed member answers nothing, and the leader must know the lease.
        if let Ok(ttl) = keep(&mut leases).await {
            assert_eq!(ttl, 5, "a lease that was kept has ended");
        }
        matches!(cluster.get(followers[1], "left").await, Ok(None))
    })
    .await;
    assert_eq!(cluster.get(followers[0], "kept").await.unwrap(), Some("1".to_owned()));
}

/// The value of a key, once the member can answer.
async fn once_answered(cluster: &TestCluster, number: usize, key: &str) -> Option<String> {
    let mut found = None;
    eventually("the store answers", async || {
        found = cluster.get(number, key).await.ok();
        found.is_some()
    })
    .await;
    found.unwrap()
}

/// The leader may regain its followers without an election, and no lease could be renewed meanwhile.
#[tokio::test(flavor = "multi_thread")]
async fn no_lease_ends_by_a_time_without_a_quorum() {
    let cluster = TestCluster::started().await;
    let leader = cluster.leader().await;
    let granted = LeaseClient::new(cluster.channel(leader)).lease_grant(LeaseGrantRequest { ttl: 5, id: 0 }).await;
    let lease = granted.unwrap().into_inner().id;
    let put = PutRequest { key: bytes("kept"), value: bytes("1"), lease, ..PutRequest::default() };
    KvClient::new(cluster.channel(leader)).put(put).await.unwrap();
    let followers = cluster.followers().await;
    for number in &followers {
        cluster.signal(*number, "STOP");
    }
    // Refused after seven seconds.
    cluster.put(leader, "other", "1").await.unwrap_err();
    for number in &followers {
        cluster.signal(*number, "CONT");
    }
    assert_eq!(once_answered(&cluster, leader, "kept").await, Some("1".to_owned()));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_without_its_data_takes_no_part_until_somebody_can_tell_who_it_was() {
    let mut cluster = TestCluster::started().await;
    cluster.wait_until_published().await;
    let leader = cluster.leader().await;
    let others = cluster.followers().await;
    // The third member lacks writes that the first two have acknowledged. It would win an election with the vote of a
    // member that forgot them.
    cluster.kill(others[1]);
    cluster.put(leader, "k", "1").await.unwrap();
    cluster.kill(leader);
    cluster.kill(others[0]);
    std::fs::remove_dir_all(cluster.data(others[0])).unwrap();
    cluster.start(others[0]);
    eventually("it waits", async || cluster.log(others[0]).contains("waiting until enough other members confirm"))
        .await;
    cluster.start(others[1]);
    eventually("the third one asks for votes", async || {
        cluster.log(others[1]).matches("while requesting pre-vote").count() > 5
    })
    .await;
    eventually("nobody leads", async || cluster.status(others[1]).await.is_ok_and(|status| status.leader == 0)).await;
    cluster.start(leader);
    let ended = cluster.ended(others[0]).await;
    assert!(ended.log.contains("has a record of this member"), "{}", ended.log);
    assert_eq!(once_answered(&cluster, leader, "k").await, Some("1".to_owned()));
}

#[tokio::test(flavor = "multi_thread")]
async fn without_a_quorum_nothing_is_written_and_serializable_reads_go_on() {
    let mut cluster = TestCluster::started().await;
    cluster.put(1, "k", "1").await.unwrap();
    cluster.wait_until_consistent().await;
    let (mut patient, mut impatient) = (watching(&cluster, 1, false).await, watching(&cluster, 1, true).await);
    for number in [2, 3] {
        cluster.kill(number);
    }
    let canceled = impatient.message().await.unwrap_err();
    assert_eq!((canceled.code(), canceled.message()), (Code::Unavailable, "etcdserver: no leader"));
    let (written, read) = tokio::join!(cluster.put(1, "k", "2"), cluster.get(1, "k"));
    let refused = written.unwrap_err();
    assert_eq!(refused.code(), Code::Unavailable);
    assert!(refused.message().starts_with("etcdserver: request timed out"), "{refused}");
    let refused = read.unwrap_err();
    assert!(refused.message().starts_with("etcdserver: request timed out"), "{refused}");
    let local = RangeRequest { key: bytes("k"), serializable: true, ..RangeRequest::default() };
    assert_eq!(cluster.range(1, local).await.unwrap().kvs[0].value, "1");
    eventually("the member says that nobody leads", async || {
        let status = cluster.status(1).await.unwrap();
        status.leader == 0 && status.errors == ["etcdserver: no leader"]
    })
    .await;
    let mut request = Request::new(RangeRequest { key: bytes("k"), serializable: true, ..RangeRequest::default() });
    request.metadata_mut().insert("hasleader", "true".parse().unwrap());
    let refused = KvClient::new(cluster.channel(1)).range(request).await.unwrap_err();
    assert_eq!((refused.code(), refused.message()), (Code::Unavailable, "etcdserver: no leader"));
    for number in [2, 3] {
        cluster.start(number);
    }
    cluster.leader().await;
    cluster.put(1, "k", "3").await.unwrap();
    let heard = patient.message().await.unwrap().unwrap().events;
    assert!(heard.iter().all(|event| event.kv.as_ref().unwrap().value != "1"), "{heard:?}");
    cluster.wait_until_consistent().await;
}

/// A watch on one key that has started.
async fn watching(cluster: &TestCluster, number: usize, wants_leader: bool) -> Streaming<WatchResponse> {
    let create = WatchCreateRequest { key: bytes("k"), ..WatchCreateRequest::default() };
    let create = WatchRequest { request_union: Some(RequestUnion::CreateRequest(create)) };
    let requests = futures::StreamExt::chain(futures::stream::iter([create]), futures::stream::pending());
    let mut request = Request::new(requests);
    if wants_leader {
        request.metadata_mut().insert("hasleader", "true".parse().unwrap());
    }
    let mut watch = WatchClient::new(cluster.channel(number)).watch(request).await.unwrap().into_inner();
    assert!(watch.message().await.unwrap().unwrap().created);
    watch
}

#[tokio::test(flavor = "multi_thread")]
async fn a_request_for_another_store_or_another_member_is_refused() {
    let cluster = TestCluster::started().await;
    let header = cluster.status(1).await.unwrap().header.unwrap();
    let peer = Endpoint::from_shared(cluster.peer_url(1)).unwrap().connect_lazy();
    let right = Route { cluster_id: header.cluster_id, from_member: 1, to_member: header.member_id };
    let ask = async |route| {
        let asked = RaftClient::new(peer.clone()).recognize(RecognizeRequest { route: Some(route) }).await;
        asked.map(|answer| answer.into_inner().published)
    };
    assert!(!ask(right).await.unwrap());
    let elsewhere = ask(Route { cluster_id: 1, ..right }).await.unwrap_err();
    assert_eq!(elsewhere.code(), Code::FailedPrecondition);
    assert!(elsewhere.message().contains("the request is for cluster 1:"), "{elsewhere}");
    let astray = ask(Route { to_member: 1, ..right }).await.unwrap_err();
    assert!(astray.message().contains("the request is for member 1:"), "{astray}");
}

#[tokio::test(flavor = "multi_thread")]
async fn questions_are_relayed_only_from_members_and_only_to_a_program() {
    let cluster = TestCluster::started().await;
    let (own, other) =
        (cluster.status(1).await.unwrap().header.unwrap(), cluster.status(2).await.unwrap().header.unwrap());
    let mut peer = RaftClient::new(Endpoint::from_shared(cluster.peer_url(1)).unwrap().connect_lazy());
    for (from_member, code) in [(1, Code::PermissionDenied), (other.member_id, Code::Unavailable)] {
        let route = Some(Route { cluster_id: own.cluster_id, from_member, to_member: own.member_id });
        assert_eq!(peer.relay(RelayRequest { route, body: bytes("?") }).await.unwrap_err().code(), code);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn flags_that_contradict_the_data_directory_are_refused() {
    let mut cluster = TestCluster::started().await;
    cluster.wait_until_published().await;
    cluster.kill(1);
    let refused = |change: &dyn Fn(&mut Command)| {
        let mut command = cluster.command(1);
        change(&mut command);
        let ended = cluster.run(command);
        assert!(!ended.status.success(), "it started");
        ended.log
    };
    let log = refused(&|command| {
        command.arg("--initial-cluster-token=other");
    });
    assert!(log.contains("--initial-cluster-token"), "{log}");
    let log = refused(&|command| {
        command.arg(format!("--data-dir={}", cluster.data(2).display()));
    });
    assert!(log.contains("in use by another process"), "{log}");
    let log = refused(&|command| {
        command.arg("--initial-cluster=n9=http://127.0.0.1:1");
    });
    assert!(log.contains("--name is \"n1\""), "{log}");
    // A member with an emptied disk has forgotten its votes.
    std::fs::rename(cluster.data(1), cluster.dir.path().join("kept")).unwrap();
    let log = refused(&|_| {});
    assert!(log.contains("has a record of this member") && log.contains("is empty"), "{log}");
    std::fs::remove_dir_all(cluster.data(1)).unwrap();
    std::fs::rename(cluster.dir.path().join("kept"), cluster.data(1)).unwrap();
    cluster.start(1);
    cluster.wait_until_consistent().await;
}

/// The flags of a member that joins the others.
fn joining(cluster: &TestCluster, members: &[usize]) -> Vec<String> {
    let members: Vec<String> =
        members.iter().map(|number| format!("n{number}={}", cluster.peer_url(*number))).collect();
    vec![format!("--initial-cluster={}", members.join(",")), "--initial-cluster-state=existing".to_owned()]
}

/// A member without data asks the others whether they know it.
fn is_refused_without_its_data(cluster: &TestCluster, number: usize) {
    let kept = cluster.dir.path().join("kept");
    std::fs::rename(cluster.data(number), &kept).unwrap();
    let mut command = cluster.command(number);
    command.args(joining(cluster, &[1, 2, 3]));
    let forgot = cluster.run(command);
    assert!(!forgot.status.success() && forgot.log.contains("has a record of this member"), "{}", forgot.log);
    std::fs::remove_dir_all(cluster.data(number)).unwrap();
    std::fs::rename(&kept, cluster.data(number)).unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_store_of_one_grows_to_three_while_it_serves_and_shrinks_back() {
    let mut cluster = TestCluster::new();
    cluster.start_as(1, &[format!("--initial-cluster=n1={}", cluster.peer_url(1))]);
    cluster.leader().await;
    let writers = Writers::start(&cluster);
    writers.more(50).await;

    let unknown = cluster.run({
        let mut command = cluster.command(2);
        command.args(joining(&cluster, &[1, 2]));
        command
    });
    assert!(!unknown.status.success() && unknown.log.contains("etcdctl member add"), "{}", unknown.log);

    // As a learner, promoted manually.
    let added = etcdctl(&cluster, 1, &["member", "add", "n2", "--learner", "--peer-urls", &cluster.peer_url(2)]);
    assert!(added.contains("added to cluster"), "{added}");
    cluster.start_as(2, &joining(&cluster, &[1, 2]));
    let id = |number: usize| {
        let cluster = &cluster;
        async move { cluster.status(number).await.unwrap().header.unwrap().member_id }
    };
    eventually("the learner answers", async || cluster.status(2).await.is_ok()).await;
    let second = format!("{:x}", id(2).await);
    eventually("a learner takes no writes", async || {
        cluster
            .put(2, "k", "1")
            .await
            .is_err_and(|status| status.message() == "etcdserver: rpc not supported for learner")
    })
    .await;
    assert!(cluster.get(2, "k").await.is_err());
    cluster.range(2, RangeRequest { serializable: true, ..everything() }).await.unwrap();
    let another = etcdctl(&cluster, 1, &["member", "add", "n3", "--learner", "--peer-urls", &cluster.peer_url(3)]);
    assert!(another.contains("too many learner members in cluster"), "{another}");
    eventually("the learner has caught up", async || {
        etcdctl(&cluster, 1, &["member", "promote", &second]).contains("promoted in cluster")
    })
    .await;
    eventually("it knows that it votes", async || cluster.get(2, "k").await.is_ok()).await;

    // As a voter, promoted once it has caught up.
    let added = etcdctl(&cluster, 2, &["member", "add", "n3", "--peer-urls", &cluster.peer_url(3)]);
    assert!(added.contains("added to cluster"), "{added}");
    cluster.start_as(3, &joining(&cluster, &[1, 2, 3]));
    eventually("all three vote", async || {
        let list = etcdctl(&cluster, 1, &["member", "list"]);
        list.matches("started").count() == 3 && list.matches("false").count() == 3
    })
    .await;
    writers.more(50).await;
    cluster.kill(1);
    writers.more(50).await;
    is_refused_without_its_data(&cluster, 1);
    cluster.start_as(1, &[format!("--initial-cluster=n1={}", cluster.peer_url(1))]);
    eventually("the first member is back", async || cluster.status(1).await.is_ok()).await;
    writers.more(50).await;

    cluster.kill(3);
    is_refused_without_its_data(&cluster, 3);
    cluster.start_as(3, &joining(&cluster, &[1, 2, 3]));
    let written = writers.finish().await;
    check_written(&cluster, &written).await;

    for number in [2, 3] {
        let id = format!("{:x}", cluster.status(number).await.unwrap().header.unwrap().member_id);
        let removed = etcdctl(&cluster, 1, &["member", "remove", &id]);
        assert!(removed.contains("removed from cluster"), "{removed}");
        let ended = cluster.ended(number).await;
        assert!(ended.status.success() && ended.log.contains("was removed from the cluster"), "{}", ended.log);
    }
    cluster.put(1, "alone", "1").await.unwrap();
    assert_eq!(etcdctl(&cluster, 1, &["member", "list"]).lines().count(), 1);
    let found = cluster.range(1, RangeRequest { keys_only: true, ..everything() }).await.unwrap();
    assert!(found.count as usize > written.len());
}

/// `member add` prints this flag. It is easily forgotten if a unit file has the flags of the first start.
#[tokio::test(flavor = "multi_thread")]
async fn a_member_that_was_added_again_and_founds_a_store_is_told_which_flag_is_wrong() {
    let mut cluster = TestCluster::started().await;
    cluster.wait_until_published().await;
    let lost = cluster.followers().await[0];
    let other = cluster.followers().await[1];
    let remove = |cluster: &TestCluster, id: &str| {
        let removed = etcdctl(cluster, other, &["member", "remove", id]);
        assert!(removed.contains("removed from cluster"), "{removed}");
    };
    let id = format!("{:x}", cluster.status(lost).await.unwrap().header.unwrap().member_id);
    cluster.kill(lost);
    std::fs::remove_dir_all(cluster.data(lost)).unwrap();
    remove(&cluster, &id);

    let (name, elsewhere) = (format!("n{lost}"), format!("http://127.0.0.1:{}", crate::test_cluster::free_ports(1)[0]));
    for url in [cluster.peer_url(lost), elsewhere] {
        let added = etcdctl(&cluster, other, &["member", "add", &name, "--peer-urls", &url]);
        assert!(added.contains("added to cluster"), "{added}");
        let initial_cluster = cluster.initial_cluster().replace(&cluster.peer_url(lost), &url);
        let flags = [
            format!("--initial-cluster={initial_cluster}"),
            format!("--listen-peer-urls={url}"),
            format!("--initial-advertise-peer-urls={url}"),
        ];
        let refused = cluster.run({
            let mut command = cluster.command(lost);
            command.args(&flags);
            command
        });
        let remedy = "use --initial-cluster-state=existing";
        assert!(!refused.status.success() && refused.log.contains(remedy), "{}", refused.log);
        cluster.start_as(lost, &[&flags[..], &["--initial-cluster-state=existing".to_owned()]].concat());
        eventually("the member is back", async || cluster.get(lost, "k").await.is_ok()).await;

        let id = format!("{:x}", cluster.status(lost).await.unwrap().header.unwrap().member_id);
        remove(&cluster, &id);
        assert!(cluster.ended(lost).await.status.success());
        std::fs::remove_dir_all(cluster.data(lost)).unwrap();
    }
}

/// openraft keeps its network clients when a member's address changes; a new leader would create new ones.
#[tokio::test(flavor = "multi_thread")]
async fn a_member_that_moved_is_found_by_the_leader_there_is() {
    // Long, so that no other leader is elected meanwhile.
    let mut cluster = TestCluster::started_with(&["--election-timeout=5000"]).await;
    let (leader, moving) = (cluster.leader().await, cluster.followers().await[0]);
    let term = cluster.status(leader).await.unwrap().raft_term;
    let id = format!("{:x}", cluster.status(moving).await.unwrap().header.unwrap().member_id);
    cluster.kill(moving);
    let url = format!("http://127.0.0.1:{}", free_ports(1)[0]);
    let updated = etcdctl(&cluster, leader, &["member", "update", &id, "--peer-urls", &url]);
    assert!(updated.contains("updated in cluster"), "{updated}");
    cluster.put(leader, "k", "1").await.unwrap();
    let initial_cluster = cluster.initial_cluster().replace(&cluster.peer_url(moving), &url);
    cluster.start_as(
        moving,
        &[
            format!("--listen-peer-urls={url}"),
            format!("--initial-advertise-peer-urls={url}"),
            format!("--initial-cluster={initial_cluster}"),
        ],
    );
    cluster.wait_until_consistent().await;
    assert_eq!(cluster.get(moving, "k").await.unwrap().as_deref(), Some("1"));
    assert_eq!(cluster.status(leader).await.unwrap().raft_term, term, "another leader was elected");
}

#[tokio::test(flavor = "multi_thread")]
async fn members_know_each_other_by_certificates_of_one_authority() {
    let dir = tempfile::tempdir().unwrap();
    let (ours, theirs) = (Ca::create("peers").unwrap(), Ca::create("strangers").unwrap());
    let subject = Subject {
        common_name: "member".to_owned(),
        organizations: Vec::new(),
        names: vec!["127.0.0.1".to_owned()],
        usage: Usage::Both,
    };
    let flags = |ca: &Ca, name: &str| -> Vec<String> {
        let identity = ca.issue(&subject, Duration::from_secs(3_600)).unwrap();
        let files = [("cert", &identity.cert_pem), ("key", &identity.key_pem)];
        let mut flags = Vec::new();
        for (kind, pem) in files {
            let path = dir.path().join(format!("{name}.{kind}"));
            std::fs::write(&path, pem).unwrap();
            flags.push(format!("--peer-{kind}-file={}", path.display()));
        }
        let path = dir.path().join(format!("{name}.ca"));
        std::fs::write(&path, ca.cert_pem()).unwrap();
        flags.push(format!("--peer-trusted-ca-file={}", path.display()));
        flags
    };
    let mut cluster = TestCluster::with_tls(flags(&ours, "ours"));
    for number in [1, 2] {
        cluster.start(number);
    }
    cluster.leader().await;
    cluster.put(1, "k", "1").await.unwrap();
    let mut stranger = cluster.command(3);
    stranger.args(flags(&theirs, "theirs"));
    cluster.start_command(3, stranger);
    // Nobody can tell whether it is new.
    eventually("the stranger is left alone", async || cluster.log(3).contains("invalid peer certificate")).await;
    assert!(!cluster.log(3).contains("store serving"), "a member of another authority was let in");
    cluster.kill(3);
    cluster.start(3);
    cluster.wait_until_consistent().await;
    assert_eq!(cluster.get(3, "k").await.unwrap(), Some("1".to_owned()));
}

/// Flags for a member with a certificate for `subject`.
fn certified(cluster: &TestCluster, ca: &Ca, subject: &Subject) -> (Vec<String>, ClientTls) {
    let identity = ca.issue(subject, Duration::from_secs(3_600)).unwrap();
    let texts = [("cert", &*identity.cert_pem), ("key", &*identity.key_pem), ("trusted-ca", ca.cert_pem())];
    let flags = texts.map(|(kind, pem)| {
        let path = cluster.dir.path().join(format!("{}.{kind}", subject.common_name));
        std::fs::write(&path, pem).unwrap();
        format!("--peer-{kind}-file={}", path.display())
    });
    (flags.to_vec(), ClientTls { ca_pem: ca.cert_pem().to_owned(), identity: Some(identity) })
}

#[tokio::test(flavor = "multi_thread")]
async fn a_certificate_speaks_for_the_member_at_its_host_and_for_no_other() {
    let hosts = ["127.0.0.1", "127.0.0.2", "127.0.0.3"];
    let place = |host: &&str| MemberNetwork { namespace: None, host: (*host).to_owned() };
    let mut cluster = TestCluster::with_networks(hosts.iter().map(place).collect(), Vec::new());
    let ca = Ca::create("store").unwrap();
    let member =
        |number: usize| Subject { usage: Usage::Both, ..Subject::server(format!("n{number}"), [hosts[number - 1]]) };
    for number in 1..=3 {
        let (flags, _) = certified(&cluster, &ca, &member(number));
        cluster.start_as(number, &flags);
    }
    cluster.leader().await;
    cluster.put(1, "k", "1").await.unwrap();
    cluster.wait_until_consistent().await;

    let mut ids = BTreeMap::new();
    for number in 1..=3 {
        ids.insert(number, cluster.status(number).await.unwrap().header.unwrap());
    }
    // A request to the leader, whoever leads by now.
    let ask = async |tls: &ClientTls, from: usize| {
        let leader = cluster.leader().await;
        let channel = process_runtime::tls::channel(&[cluster.peer_url(leader)], tls).unwrap();
        let (to_member, cluster_id) = (ids[&leader].member_id, ids[&leader].cluster_id);
        let route = Some(Route { cluster_id, from_member: ids[&from].member_id, to_member });
        let asked = RaftClient::new(channel).read_index(ReadIndexRequest { route }).await;
        asked.map_or_else(|status| format!("{:?} {}", status.code(), status.message()), |_| "answered".to_owned())
    };
    let says = async |tls: &ClientTls, from: usize, expected: &str| {
        eventually(expected, async || ask(tls, from).await.contains(expected)).await;
    };
    let (_, first) = certified(&cluster, &ca, &member(1));
    says(&first, 1, "answered").await;
    says(&first, 2, "PermissionDenied the certificate is valid for https://127.0.0.1").await;
    let (_, client) = certified(&cluster, &ca, &Subject::client("client", &[]));
    says(&client, 1, "PermissionDenied the certificate presented is only a client certificate").await;
    let stranger = Subject { usage: Usage::Both, ..Subject::server("elsewhere", ["127.0.0.9"]) };
    let (_, stranger) = certified(&cluster, &ca, &stranger);
    says(&stranger, 1, "PermissionDenied the certificate is not valid for any member").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_snapshot_whose_transfer_broke_off_goes_on_where_it_was() {
    filled_after_a_break(false).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_snapshot_goes_on_where_it_was_when_the_receiver_was_killed() {
    filled_after_a_break(true).await;
}

/// A cluster with one stopped member that needs a snapshot of 12 MB. Returns it with its leader and the stopped member.
async fn without_one_that_has_to_be_filled() -> (TestCluster, usize, usize) {
    let mut cluster = TestCluster::started_with(&["--snapshot-count=50", "--snapshot-catchup-entries=10"]).await;
    let away = cluster.followers().await[0];
    cluster.stop(away).await;
    let leader = cluster.leader().await;
    for number in 0..120 {
        // Random data does not compress. Unoptimized, `rand` takes seconds for this much.
        let mut random = vec![0u8; 100_000];
        File::open("/dev/urandom").unwrap().read_exact(&mut random).unwrap();
        for byte in &mut random {
            *byte = b'!' + *byte % 94;
        }
        let value = String::from_utf8(random).unwrap();
        // The leader may change on a busy machine.
        let key = format!("large/{number}");
        eventually("it is written", async || cluster.put(leader, &key, &value).await.is_ok()).await;
    }
    cluster.purge_log().await;
    (cluster, leader, away)
}

/// The next snapshot is due long before this one has arrived, and would purge the entries that the follower needs after
/// it.
#[tokio::test(flavor = "multi_thread")]
async fn a_member_is_filled_while_others_write_on() {
    let (mut cluster, _, away) = without_one_that_has_to_be_filled().await;
    let writers = Writers::start(&cluster);
    writers.more(100).await;
    cluster.start(away);
    eventually("it is filled", async || cluster.log(away).contains("snapshot installed")).await;
    writers.more(2_000).await;
    check_written(&cluster, &writers.finish().await).await;
    let times = cluster.log(away).matches("snapshot installed").count();
    assert!(times <= 2, "it was filled {times} times");
}

async fn filled_after_a_break(is_killed: bool) {
    let (mut cluster, leader, away) = without_one_that_has_to_be_filled().await;
    let port: std::net::SocketAddr = cluster.peer_url(away).strip_prefix("http://").unwrap().parse().unwrap();
    let inner = std::net::SocketAddr::from(([127, 0, 0, 1], free_ports(1)[0]));
    let gateway = Gateway::open(port, inner, 6 << 20).await;
    let listens = [format!("--listen-peer-urls=http://{inner}")];
    cluster.start_as(away, &listens);
    if is_killed {
        eventually("a part of it has come", async || cluster.log(away).contains("snapshot transfer interrupted")).await;
        cluster.kill(away);
        cluster.start_as(away, &listens);
    }
    gateway.reopened.store(true, Ordering::Relaxed);
    eventually("it is filled", async || cluster.log(away).contains("snapshot installed")).await;
    cluster.wait_until_consistent().await;
    assert!(gateway.broken_off.load(Ordering::Relaxed), "nothing was broken off");
    assert!(cluster.log(away).contains("resuming a snapshot transfer"), "it began anew");
    let passed = gateway.passed.load(Ordering::Relaxed);
    assert!(passed < 16 << 20, "{passed} bytes went to n{away} for a snapshot of twelve megabytes");
    // The received data is complete.
    for number in [0, 60, 119] {
        let key = format!("large/{number}");
        assert_eq!(cluster.get(away, &key).await.unwrap(), cluster.get(leader, &key).await.unwrap());
    }
}

//! Known bugs of etcd, by their numbers there: this store must not have them.

use std::{net::SocketAddr, sync::Arc, time::Duration};

use crate::test_cluster::{POLL_INTERVAL, TestCluster, bytes, free_ports, gateway::Gateway};
use eventually::eventually;
use futures::{StreamExt, stream::BoxStream};
use proto::{
    etcdserverpb::{
        CompactionRequest, DefragmentRequest, DeleteRangeRequest, PutRequest, RangeRequest, RequestOp, TxnRequest,
        WatchCreateRequest, WatchProgressRequest, WatchRequest, WatchResponse, kv_client::KvClient,
        maintenance_client::MaintenanceClient, request_op::Request as Op, watch_client::WatchClient,
        watch_request::RequestUnion,
    },
    mvccpb::{Event, event::EventType},
};
use raft_store::{
    Member, Options,
    engine::{Fault, MemoryDataDir},
    watch::BufferLimits,
};
use tokio::{net::TcpListener, sync::mpsc, time::timeout};
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Code, Status, Streaming, transport::Channel};

/// A buffer of one event, so that watchers read the history.
const NARROW: BufferLimits = BufferLimits { events_max: 1, bytes_max: 1 };

async fn start(data_dir: &MemoryDataDir) -> Member {
    Member::start_in(Arc::new(data_dir.clone()), Options { watch_buffer: NARROW, ..Options::default() }).await.unwrap()
}

fn key(name: &str) -> PutRequest {
    PutRequest { key: bytes(name), value: bytes("v"), ..PutRequest::default() }
}

async fn put(member: &Member, name: &str) -> i64 {
    member.put(key(name)).await.unwrap().header.unwrap().revision
}

async fn delete(member: &Member, name: &str) -> i64 {
    let delete = DeleteRangeRequest { key: bytes(name), ..DeleteRangeRequest::default() };
    member.delete_range(delete).await.unwrap().header.unwrap().revision
}

async fn compact(member: &Member, revision: i64) {
    member.compaction(CompactionRequest { revision, physical: true }).await.unwrap();
}

async fn revision(member: &Member) -> i64 {
    member.status().await.unwrap().header.unwrap().revision
}

/// Cuts the power of a running member. The disk has written `batches` unflushed ones of the state.
async fn power_cut(member: Member, data_dir: &MemoryDataDir, batches: usize) {
    data_dir.log.cut_power();
    data_dir.state_rows().cut_power_after(batches);
    // Its final writes do not reach the disk.
    data_dir.log.set_fault(Some(Fault::FailWrites));
    let _ = member.shutdown().await;
    drop(member);
    data_dir.log.cut_power();
    data_dir.log.set_fault(None);
}

fn everything(start_revision: i64) -> WatchCreateRequest {
    WatchCreateRequest {
        key: vec![0].into(),
        range_end: vec![0].into(),
        start_revision,
        prev_kv: true,
        ..WatchCreateRequest::default()
    }
}

type Watch = BoxStream<'static, Result<WatchResponse, Status>>;

async fn next_events(watch: &mut Watch) -> Vec<Event> {
    loop {
        let response =
            timeout(crate::test_cluster::TIMEOUT, watch.next()).await.expect("an event comes").unwrap().unwrap();
        assert!(!response.canceled, "{response:?}");
        if !response.events.is_empty() {
            return response.events;
        }
    }
}

fn at(event: &Event) -> i64 {
    event.kv.as_ref().unwrap().mod_revision
}

async fn served(member: &Member) -> Channel {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let channel = Channel::from_shared(format!("http://{}", listener.local_addr().unwrap())).unwrap().connect_lazy();
    let serving = member.clone();
    tokio::spawn(async move { serving.serve(listener, None).await.unwrap() });
    channel
}

/// A watch stream and its request channel.
async fn stream(channel: Channel) -> (mpsc::Sender<WatchRequest>, Streaming<WatchResponse>) {
    let (requests, queue) = mpsc::channel(64);
    let client = WatchClient::new(channel).max_decoding_message_size(64 << 20);
    let stream = { client }.watch(ReceiverStream::new(queue)).await.unwrap().into_inner();
    (requests, stream)
}

fn create(create: WatchCreateRequest) -> WatchRequest {
    WatchRequest { request_union: Some(RequestUnion::CreateRequest(create)) }
}

fn ask_progress() -> WatchRequest {
    WatchRequest { request_union: Some(RequestUnion::ProgressRequest(WatchProgressRequest {})) }
}

/// etcd 3.5 wrote the applied index and the data in two transactions. After a crash between them, entries were applied
/// twice or never, and the members diverged.
#[tokio::test(flavor = "multi_thread")]
async fn issue_13766_a_crash_under_load_applies_every_entry_once() {
    for batches in [0, 1, 7, 20, usize::MAX] {
        let data_dir = MemoryDataDir::new();
        let member = start(&data_dir).await;
        for number in 0..40 {
            put(&member, &format!("k{}", number % 5)).await;
        }
        let before = (revision(&member).await, member.digest());
        power_cut(member, &data_dir, batches).await;
        let member = start(&data_dir).await;
        assert_eq!((revision(&member).await, member.digest()), before, "the disk had {batches} batches");
        assert_eq!(put(&member, "next").await, before.0 + 1);
        member.shutdown().await.unwrap();
    }
}

/// A single etcd acknowledged a write once it was applied, possibly before the log was synced: a crash lost it.
#[tokio::test(flavor = "multi_thread")]
async fn issue_14370_a_single_member_answers_only_what_its_disk_has() {
    let data_dir = MemoryDataDir::new();
    let member = start(&data_dir).await;
    for number in 0..30 {
        let name = format!("name-{number:03}");
        put(&member, &name).await;
        let on_disk =
            data_dir.log.durable().values().any(|row| row.windows(name.len()).any(|part| part == name.as_bytes()));
        assert!(on_disk, "{name} was answered before it was on disk");
    }
    power_cut(member, &data_dir, 0).await;
    let member = start(&data_dir).await;
    let all =
        RangeRequest { key: bytes("name-"), range_end: bytes("name."), count_only: true, ..RangeRequest::default() };
    assert_eq!(member.range(all).await.unwrap().count, 30);
    member.shutdown().await.unwrap();
}

/// etcd's defragmentation copied the database without the applied index: after a crash, old entries were applied again.
/// Here defragmentation does nothing, and must stay that way.
#[tokio::test(flavor = "multi_thread")]
async fn issue_14685_a_crash_during_defragmentation_changes_nothing() {
    let data_dir = MemoryDataDir::new();
    let member = start(&data_dir).await;
    let mut maintenance = MaintenanceClient::new(served(&member).await);
    for number in 0..30 {
        put(&member, &format!("k{}", number % 3)).await;
        maintenance.defragment(DefragmentRequest {}).await.unwrap();
    }
    let before = (revision(&member).await, member.digest());
    power_cut(member, &data_dir, 11).await;
    let member = start(&data_dir).await;
    assert_eq!((revision(&member).await, member.digest()), before);
    member.shutdown().await.unwrap();
}

/// etcd sent a progress notification for a revision while events of that revision were still queued for the watcher.
#[tokio::test(flavor = "multi_thread")]
async fn issue_15220_progress_never_overtakes_an_event() {
    let data_dir = MemoryDataDir::new();
    let member = Member::start_in(Arc::new(data_dir), Options::default()).await.unwrap();
    let (requests, mut stream) = stream(served(&member).await).await;
    requests.send(create(everything(2))).await.unwrap();
    let (writer, asker) = (member.clone(), requests.clone());
    let writing = tokio::spawn(async move {
        for number in 0..300 {
            put(&writer, &format!("k{number}")).await;
            asker.send(ask_progress()).await.unwrap();
        }
    });
    let (mut heard, mut progress) = (1, 0);
    while progress < 50 || heard < 301 {
        let response = timeout(crate::test_cluster::TIMEOUT, stream.message()).await.unwrap().unwrap().unwrap();
        for event in &response.events {
            assert_eq!(at(event), heard + 1);
            heard += 1;
        }
        if response.events.is_empty() && !response.created {
            progress += 1;
            // Neither overtakes the other.
            assert_eq!(response.header.unwrap().revision, heard);
        }
        if heard == 301 && progress < 50 {
            requests.send(ask_progress()).await.unwrap();
        }
    }
    writing.await.unwrap();
    member.shutdown().await.unwrap();
}

/// A member so far behind that it needs a snapshot, isolated from the others, with a watch on it.
struct Lagging {
    cluster: TestCluster,
    leader: usize,
    number: usize,
    /// Its address.
    inner: SocketAddr,
    /// The keys that the other members have and this one does not.
    newest: i64,
    requests: mpsc::Sender<WatchRequest>,
    stream: Streaming<WatchResponse>,
}

impl Lagging {
    /// The watch starts this number of revisions after the newest one.
    async fn watched_from(ahead: i64) -> Lagging {
        let mut cluster = TestCluster::started_with(&["--snapshot-count=50", "--snapshot-catchup-entries=10"]).await;
        cluster.wait_until_published().await;
        cluster.wait_until_consistent().await;
        let number = cluster.followers().await[0];
        cluster.stop(number).await;
        let leader = cluster.leader().await;
        let newest = cluster.purge_log().await;
        let inner = SocketAddr::from(([127, 0, 0, 1], free_ports(1)[0]));
        cluster.start_as(number, &[format!("--listen-peer-urls=http://{inner}")]);
        eventually("it serves", async || cluster.status(number).await.is_ok()).await;
        let (requests, mut stream) = stream(cluster.channel(number)).await;
        let watch = WatchCreateRequest { progress_notify: true, ..everything(newest + ahead) };
        requests.send(create(watch)).await.unwrap();
        let created = stream.message().await.unwrap().unwrap();
        assert!(created.created && created.header.unwrap().revision < newest, "it does not lag");
        Lagging { cluster, leader, number, inner, newest, requests, stream }
    }

    /// Connects the member with the others.
    async fn fill(&self) {
        let filled = async || self.cluster.log(self.number).contains("snapshot installed");
        assert!(!filled().await);
        let port = self.cluster.peer_url(self.number).strip_prefix("http://").unwrap().parse().unwrap();
        Gateway::open(port, self.inner, usize::MAX).await;
        eventually("a snapshot fills it", filled).await;
    }

    async fn put(&self) {
        eventually("the store writes", async || self.cluster.put(self.leader, "k", "after").await.is_ok()).await;
    }
}

/// A client resumed its watch on an isolated member. After that member had installed a snapshot, etcd sent events from
/// before the requested revision.
#[tokio::test(flavor = "multi_thread")]
async fn issue_15271_a_watch_resumed_on_a_member_that_lags_hears_nothing_old() {
    let mut lagging = Lagging::watched_from(1).await;
    lagging.fill().await;
    lagging.put().await;
    assert_eq!(first_event(&mut lagging.stream, lagging.newest + 1).await, lagging.newest + 1);
    lagging.cluster.wait_until_consistent().await;
}

/// etcd dropped events of a watcher if its stream was busy with other watchers and its client read slowly.
#[tokio::test(flavor = "multi_thread")]
async fn issue_17529_a_starved_stream_loses_nothing() {
    const WATCHES: usize = 8;
    const WRITES: i64 = 400;
    let data_dir = MemoryDataDir::new();
    let options = Options { watch_buffer: BufferLimits { events_max: 50, bytes_max: 1 << 20 }, ..Options::default() };
    let member = Member::start_in(Arc::new(data_dir), options).await.unwrap();
    let (requests, mut stream) = stream(served(&member).await).await;
    for watch_id in 1..=WATCHES as i64 {
        requests.send(create(WatchCreateRequest { watch_id, ..everything(2) })).await.unwrap();
    }
    // Nobody reads meanwhile, so the stream's flow control window fills up early.
    for number in 0..WRITES {
        let value = vec![b'v'; 8_000];
        member.put(PutRequest { value: value.into(), ..key(&format!("k{}", number % 7)) }).await.unwrap();
    }
    let mut heard = [1; WATCHES + 1];
    while heard[1..].iter().any(|heard| *heard < WRITES + 1) {
        let response =
            timeout(crate::test_cluster::TIMEOUT, stream.message()).await.expect("events were lost").unwrap().unwrap();
        for event in &response.events {
            let heard = &mut heard[response.watch_id as usize];
            assert_eq!(at(event), *heard + 1, "watch {}", response.watch_id);
            *heard += 1;
        }
    }
    member.shutdown().await.unwrap();
}

/// etcd determines its revision from the newest row. After a crash right after a compaction that had removed the newest
/// row (a deletion), revisions started again at a lower number.
#[tokio::test(flavor = "multi_thread")]
async fn issue_17780_a_crash_during_compaction_never_takes_a_revision_back() {
    for batches in [0, 1, 5, usize::MAX] {
        let data_dir = MemoryDataDir::new();
        let member = start(&data_dir).await;
        for _ in 0..5 {
            put(&member, "k").await;
            delete(&member, "k").await;
        }
        let last = revision(&member).await;
        compact(&member, last).await;
        power_cut(member, &data_dir, batches).await;
        let member = start(&data_dir).await;
        assert_eq!(revision(&member).await, last, "the disk had {batches} batches");
        assert_eq!(put(&member, "k").await, last + 1);
        let refused =
            member.range(RangeRequest { key: bytes("k"), revision: last - 1, ..RangeRequest::default() }).await;
        assert_eq!(refused.unwrap_err().code(), Code::OutOfRange, "the compaction was forgotten");
        member.shutdown().await.unwrap();
    }
}

/// A watcher of etcd missed a delete if a compaction was at the same revision.
#[tokio::test(flavor = "multi_thread")]
async fn issue_18089_a_slow_watcher_hears_of_the_delete_that_was_compacted_at() {
    let member = start(&MemoryDataDir::new()).await;
    let written = put(&member, "k").await;
    let mut watch = member.watch(everything(written)).await.unwrap();
    assert_eq!(at(&next_events(&mut watch).await[0]), written);
    let deleted = delete(&member, "k").await;
    put(&member, "other").await;
    compact(&member, deleted).await;
    let events = next_events(&mut watch).await;
    assert_eq!((events[0].r#type(), at(&events[0])), (EventType::Delete, deleted));
    member.shutdown().await.unwrap();
}

/// A transaction of etcd that read a compacted revision after a write failed on members that had compacted and
/// succeeded on others: they diverged.
#[tokio::test(flavor = "multi_thread")]
async fn issue_18667_a_txn_that_reads_what_was_compacted_changes_nothing() {
    let data_dir = MemoryDataDir::new();
    let member = start(&data_dir).await;
    for _ in 0..5 {
        put(&member, "k").await;
    }
    let last = revision(&member).await;
    compact(&member, last).await;
    let before = member.digest();
    let write = Op::RequestPut(key("written"));
    let read = Op::RequestRange(RangeRequest { key: bytes("k"), revision: last - 2, ..RangeRequest::default() });
    for operations in [vec![write.clone(), read.clone()], vec![read, write]] {
        let success = operations.into_iter().map(|request| RequestOp { request: Some(request) }).collect();
        let refused = member.txn(TxnRequest { success, ..TxnRequest::default() }).await.unwrap_err();
        assert_eq!(refused.message(), "etcdserver: mvcc: required revision has been compacted");
    }
    assert_eq!((revision(&member).await, member.digest()), (last, before));
    put(&member, "k").await;
    let after = (revision(&member).await, member.digest());
    // Replaying the log gives the same result.
    power_cut(member, &data_dir, 0).await;
    let member = start(&data_dir).await;
    assert_eq!((revision(&member).await, member.digest()), after);
    member.shutdown().await.unwrap();
}

/// A watch of etcd from the compacted revision missed the delete at that revision, once old rows were removed.
#[tokio::test(flavor = "multi_thread")]
async fn issue_19179_a_watch_from_the_compacted_revision_hears_of_the_delete_there() {
    let member = start(&MemoryDataDir::new()).await;
    put(&member, "k").await;
    let deleted = delete(&member, "k").await;
    put(&member, "other").await;
    compact(&member, deleted).await;
    let mut watch = member.watch(everything(deleted)).await.unwrap();
    let events = next_events(&mut watch).await;
    assert_eq!((events[0].r#type(), at(&events[0])), (EventType::Delete, deleted));
    member.shutdown().await.unwrap();
}

/// The revision of the first event of a watch from `start`. There must be no earlier event.
async fn first_event(stream: &mut Streaming<WatchResponse>, start: i64) -> i64 {
    loop {
        let response = timeout(crate::test_cluster::TIMEOUT, stream.message()).await.unwrap().unwrap().unwrap();
        let revision = response.header.unwrap().revision;
        assert!(revision + 1 >= start, "told of revision {revision}, asked for {start}");
        if let Some(first) = response.events.first() {
            return at(first);
        }
    }
}

/// A watch of etcd on a future revision got events and progress notifications for earlier revisions.
#[tokio::test(flavor = "multi_thread")]
async fn issue_20221_a_watch_on_the_future_hears_nothing_of_the_past() {
    let member = start(&MemoryDataDir::new()).await;
    let future = put(&member, "k").await + 10;
    let (requests, mut stream) = stream(served(&member).await).await;
    requests.send(create(WatchCreateRequest { progress_notify: true, ..everything(future) })).await.unwrap();
    assert!(stream.message().await.unwrap().unwrap().created);
    requests.send(ask_progress()).await.unwrap();
    for _ in 0..12 {
        put(&member, "k").await;
        requests.send(ask_progress()).await.unwrap();
    }
    assert_eq!(first_event(&mut stream, future).await, future);
    member.shutdown().await.unwrap();
}

/// The same after a snapshot.
#[tokio::test(flavor = "multi_thread")]
async fn issue_20221_a_watch_on_the_future_outlasts_a_snapshot() {
    let mut lagging = Lagging::watched_from(10).await;
    lagging.requests.send(ask_progress()).await.unwrap();
    lagging.fill().await;
    for _ in 0..12 {
        lagging.requests.send(ask_progress()).await.unwrap();
        lagging.put().await;
    }
    assert_eq!(first_event(&mut lagging.stream, lagging.newest + 10).await, lagging.newest + 10);
    lagging.cluster.wait_until_consistent().await;
}

/// A leader of etcd that was suspended during an election answered waiting reads with old data.
#[tokio::test(flavor = "multi_thread")]
async fn issue_20418_a_leader_that_was_paused_answers_no_stale_read() {
    let cluster = TestCluster::started().await;
    let paused = cluster.leader().await;
    let others = cluster.followers().await;
    cluster.put(paused, "k", "old").await.unwrap();
    let channel = cluster.channel(paused);
    let ask = RangeRequest { key: bytes("k"), ..RangeRequest::default() };
    // So that the requests are in its socket buffer when it continues.
    KvClient::new(channel.clone()).range(ask.clone()).await.unwrap();
    cluster.signal(paused, "STOP");
    let questions: Vec<_> = (0..8)
        .map(|_| {
            let (mut kv, ask) = (KvClient::new(channel.clone()), ask.clone());
            tokio::spawn(async move { kv.range(ask).await })
        })
        .collect();
    eventually("the others write", async || {
        let written = timeout(Duration::from_secs(1), cluster.put(others[0], "k", "new")).await;
        matches!(written, Ok(Ok(_)))
    })
    .await;
    let asked_after: Vec<_> = (0..8)
        .map(|_| {
            let (mut kv, ask) = (KvClient::new(channel.clone()), ask.clone());
            tokio::spawn(async move { kv.range(ask).await })
        })
        .collect();
    tokio::time::sleep(POLL_INTERVAL).await;
    cluster.signal(paused, "CONT");
    // Reads from before the new value was acknowledged may return either value.
    for question in questions {
        let _ = question.await.unwrap();
    }
    let mut answered = 0;
    for question in asked_after {
        if let Ok(answer) = question.await.unwrap() {
            assert_eq!(answer.into_inner().kvs[0].value, "new", "a stale read");
            answered += 1;
        }
    }
    assert!(answered > 0, "none of the reads was answered");
    cluster.wait_until_consistent().await;
}

//! Watches that are slow, idle, or request a lot at once.

use futures::{
    StreamExt,
    stream::{self, BoxStream},
};
use proto::{
    etcdserverpb::{
        DeleteRangeRequest, LeaseGrantRequest, LeaseKeepAliveRequest, PutRequest, RequestOp, TxnRequest,
        WatchCreateRequest, WatchProgressRequest, WatchRequest, WatchResponse, lease_client::LeaseClient,
        request_op::Request, watch_client::WatchClient, watch_request::RequestUnion,
    },
    mvccpb::Event,
};
use raft_store::{Engine, Member, Options, watch::BufferLimits};
use tokio::net::TcpListener;
use tonic::{Code, Status, transport::Channel};
use tonic_health::pb::{HealthCheckRequest, health_client::HealthClient};

async fn member(watch_buffer: BufferLimits) -> Member {
    Member::start(Options { engine: Engine::Memory, watch_buffer, ..Options::default() }).await.unwrap()
}

fn put(key: &str, value: impl Into<bytes::Bytes>) -> PutRequest {
    PutRequest { key: key.as_bytes().to_vec().into(), value: value.into(), ..PutRequest::default() }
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

/// Responses up to the one with `revision`.
async fn up_to(revision: i64, watch: &mut Watch) -> Vec<WatchResponse> {
    let mut heard = Vec::new();
    loop {
        let response = watch.next().await.unwrap().unwrap();
        let is_last = response.events.iter().any(|event| event.kv.as_ref().unwrap().mod_revision >= revision);
        heard.push(response);
        if is_last {
            return heard;
        }
    }
}

fn events(responses: Vec<WatchResponse>) -> Vec<Event> {
    responses.into_iter().flat_map(|response| response.events).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn history_tells_what_was_told_live() {
    let member = member(BufferLimits { events_max: 8, bytes_max: 1 << 20 }).await;
    let mut live = member.watch(everything(0)).await.unwrap();
    // From the second round on, the revision is no longer buffered, and the watcher reads the history.
    let mut slow = member.watch(everything(2)).await.unwrap();
    let mut revision = 0;
    let mut message = Vec::new();
    for round in 0..50 {
        let key = format!("k{}", round % 7);
        revision = if round % 5 == 4 {
            let delete = DeleteRangeRequest { key: key.into(), ..DeleteRangeRequest::default() };
            let deleted = member.delete_range(delete).await.unwrap();
            if deleted.deleted == 0 {
                continue;
            }
            deleted.header.unwrap().revision
        } else {
            member.put(put(&key, format!("{round}"))).await.unwrap().header.unwrap().revision
        };
        message.extend(events(up_to(revision, &mut live).await));
    }
    assert_eq!(events(up_to(revision, &mut slow).await), message);
    let mut late = member.watch(everything(2)).await.unwrap();
    assert_eq!(events(up_to(revision, &mut late).await), message);
    member.shutdown().await.unwrap();
}

fn delete_from(key: &str) -> Request {
    Request::RequestDeleteRange(DeleteRangeRequest {
        key: key.as_bytes().to_vec().into(),
        range_end: vec![0].into(),
        ..DeleteRangeRequest::default()
    })
}

/// The events of a transaction, as received by a live watch and by a later one; both must be equal.
async fn told_of(member: &Member, requests: Vec<Request>) -> Vec<String> {
    let mut live = member.watch(everything(0)).await.unwrap();
    let success = requests.into_iter().map(|request| RequestOp { request: Some(request) }).collect();
    let txn = member.txn(TxnRequest { success, ..TxnRequest::default() }).await.unwrap();
    let revision = txn.header.unwrap().revision;
    member.put(put("z", "pushes the ring on")).await.unwrap();
    let of_txn = |responses| {
        let mut events = events(responses);
        events.retain(|event| event.kv.as_ref().unwrap().mod_revision == revision);
        events
    };
    let message = of_txn(up_to(revision, &mut live).await);
    let mut late = member.watch(everything(revision)).await.unwrap();
    assert_eq!(of_txn(up_to(revision, &mut late).await), message);
    let show = |event: &Event| {
        let before = event.prev_kv.as_ref().map_or("nothing".into(), |kv| String::from_utf8_lossy(&kv.value));
        let key = String::from_utf8_lossy(&event.kv.as_ref().unwrap().key);
        format!("{} {key} before: {before}", event.r#type().as_str_name())
    };
    message.iter().map(show).collect()
}

/// A transaction can write a key twice, together with an unbounded delete, as in etcd. Live and later watchers must get
/// the same previous value.
#[tokio::test(flavor = "multi_thread")]
async fn the_version_before_is_that_of_the_revision_before() {
    for watch_buffer in [BufferLimits::default(), BufferLimits { events_max: 1, bytes_max: 1 }] {
        let member = member(watch_buffer).await;
        member.put(put("old", "1")).await.unwrap();
        let own = |key| Request::RequestPut(put(key, "own"));
        assert_eq!(
            told_of(&member, vec![own("new"), own("old"), delete_from("a")]).await,
            ["PUT new before: nothing", "PUT old before: 1", "DELETE new before: nothing", "DELETE old before: 1"]
        );
        member.put(put("old", "2")).await.unwrap();
        assert_eq!(
            told_of(&member, vec![delete_from("a"), own("old")]).await,
            ["DELETE old before: 2", "DELETE z before: pushes the ring on", "PUT old before: nothing"]
        );
        member.shutdown().await.unwrap();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn who_asked_for_progress_hears_of_revisions_that_brought_it_nothing() {
    let member = member(BufferLimits::default()).await;
    let create = WatchCreateRequest { key: "mine".into(), progress_notify: true, ..WatchCreateRequest::default() };
    let mut watch = member.watch(create).await.unwrap();
    assert!(watch.next().await.unwrap().unwrap().created);
    let revision = member.put(put("another's", "1")).await.unwrap().header.unwrap().revision;
    let progress = watch.next().await.unwrap().unwrap();
    assert_eq!((progress.events.len(), progress.header.unwrap().revision), (0, revision));
    let revision = member.put(put("mine", "1")).await.unwrap().header.unwrap().revision;
    assert_eq!(events(up_to(revision, &mut watch).await).len(), 1);
    member.shutdown().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_watch_from_a_negative_revision_ends_at_once() {
    let member = member(BufferLimits::default()).await;
    let mut watch = member.watch(everything(-1)).await.unwrap();
    assert!(watch.next().await.unwrap().unwrap().created);
    assert!(watch.next().await.unwrap().unwrap().canceled);
    assert!(watch.next().await.is_none());
    member.shutdown().await.unwrap();
}

async fn served(member: &Member) -> Channel {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let channel = Channel::from_shared(format!("http://{}", listener.local_addr().unwrap())).unwrap().connect_lazy();
    let serving = member.clone();
    tokio::spawn(async move { serving.serve(listener, None).await.unwrap() });
    channel
}

/// All messages of a stream, in order, over gRPC.
async fn over_grpc(member: &Member, create: WatchCreateRequest) -> tonic::Streaming<WatchResponse> {
    let channel = served(member).await;
    let request = WatchRequest { request_union: Some(RequestUnion::CreateRequest(create)) };
    let requests = tokio_stream::iter([request]).chain(tokio_stream::pending());
    WatchClient::new(channel).max_decoding_message_size(64 << 20).watch(requests).await.unwrap().into_inner()
}

#[tokio::test(flavor = "multi_thread")]
async fn an_answer_too_large_for_one_message_comes_in_fragments_where_asked() {
    let member = member(BufferLimits::default()).await;
    member.put(put("a", vec![b'a'; 900_000])).await.unwrap();
    member.put(put("b", vec![b'b'; 1_400_000])).await.unwrap();
    for fragment in [true, false] {
        let mut watch = over_grpc(&member, WatchCreateRequest { fragment, ..everything(2) }).await;
        assert!(watch.message().await.unwrap().unwrap().created);
        let mut parts = Vec::new();
        while parts.iter().map(|part: &WatchResponse| part.events.len()).sum::<usize>() < 2 {
            parts.push(watch.message().await.unwrap().unwrap());
        }
        let shape: Vec<_> = parts.iter().map(|part| (part.events.len(), part.fragment)).collect();
        assert_eq!(shape, if fragment { vec![(1, true), (1, false)] } else { vec![(2, false)] });
    }
    member.shutdown().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn progress_that_was_asked_for_stands_exactly_between_the_events() {
    let member = member(BufferLimits::default()).await;
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let channel = Channel::from_shared(format!("http://{}", listener.local_addr().unwrap())).unwrap().connect_lazy();
    let serving = member.clone();
    tokio::spawn(async move { serving.serve(listener, None).await.unwrap() });
    let (requests, stream) = tokio::sync::mpsc::channel(64);
    let ask = |union| WatchRequest { request_union: Some(union) };
    // One watcher of everything, and some of a part; they progress at different speeds.
    let own = |key: &'static str| WatchCreateRequest { key: key.into(), ..WatchCreateRequest::default() };
    for create in [everything(0), own("k0"), own("k1"), own("nothing")] {
        requests.send(ask(RequestUnion::CreateRequest(create))).await.unwrap();
    }
    let stream = tokio_stream::wrappers::ReceiverStream::new(stream);
    let mut answers = WatchClient::new(channel).watch(stream).await.unwrap().into_inner();
    for _ in 0..4 {
        assert!(answers.message().await.unwrap().unwrap().created);
    }
    let writers = (0..4).map(|writer| {
        let member = member.clone();
        tokio::spawn(async move {
            for number in 0..500 {
                member.put(put(&format!("k{}", (writer + number) % 4), "1")).await.unwrap();
            }
        })
    });
    let writers: Vec<_> = writers.collect();
    let (mut newest, mut message, mut asked) = (0, Vec::new(), 0);
    while newest < 2_001 || message.len() < asked {
        let answer = answers.message().await.unwrap().unwrap();
        let revision = answer.header.unwrap().revision;
        if answer.watch_id == -1 {
            assert!(newest <= revision, "an event of {newest} came before progress at {revision}");
            message.push(revision);
            continue;
        }
        for event in &answer.events {
            let of = event.kv.as_ref().unwrap().mod_revision;
            assert!(
                message.last().is_none_or(|message| of > *message),
                "an event of {of} came after progress at {message:?}"
            );
            newest = newest.max(of);
        }
        if asked < 100 {
            asked += 1;
            requests.send(ask(RequestUnion::ProgressRequest(WatchProgressRequest {}))).await.unwrap();
        }
    }
    assert!(message.is_sorted() && message.len() > 10, "{message:?}");
    for writer in writers {
        writer.await.unwrap();
    }
    member.shutdown().await.unwrap();
}

/// How a stream ends.
async fn end_of<T>(mut stream: tonic::Streaming<T>) -> (Code, String) {
    loop {
        match stream.message().await {
            Ok(Some(_)) => {}
            Ok(None) => return (Code::Ok, String::new()),
            Err(status) => return (status.code(), status.message().to_owned()),
        }
    }
}

/// etcd's Go client resumes a watch only after Unavailable and Internal. If the stream ends without an error, it closes
/// the application's channel for good.
#[tokio::test(flavor = "multi_thread")]
async fn streams_of_a_member_that_stops_end_as_unavailable() {
    let member = member(BufferLimits::default()).await;
    let channel = served(&member).await;
    let watch = |is_open| {
        let create = WatchRequest { request_union: Some(RequestUnion::CreateRequest(everything(0))) };
        let more = if is_open { stream::pending().boxed() } else { stream::empty().boxed() };
        let mut client = WatchClient::new(channel.clone());
        async move {
            let mut watch = client.watch(stream::iter([create]).chain(more)).await.unwrap().into_inner();
            assert!(watch.message().await.unwrap().unwrap().created);
            watch
        }
    };
    let (open, half_closed) = (watch(true).await, watch(false).await);
    let mut leases = LeaseClient::new(channel.clone());
    let lease = leases.lease_grant(LeaseGrantRequest { ttl: 60, id: 7 }).await.unwrap().into_inner().id;
    let renewals = stream::iter([LeaseKeepAliveRequest { id: lease }]).chain(stream::pending());
    let mut kept = leases.lease_keep_alive(renewals).await.unwrap().into_inner();
    assert_eq!(kept.message().await.unwrap().unwrap().ttl, 60);
    let mut health = HealthClient::new(channel).watch(HealthCheckRequest::default()).await.unwrap().into_inner();
    assert!(health.message().await.unwrap().is_some());

    member.shutdown().await.unwrap();
    let stopped = (Code::Unavailable, "etcdserver: server stopped".to_owned());
    assert_eq!(end_of(open).await, stopped);
    assert_eq!(end_of(half_closed).await, stopped);
    assert_eq!(end_of(kept).await, stopped);
    assert_eq!(end_of(health).await.0, Code::Unavailable);
}

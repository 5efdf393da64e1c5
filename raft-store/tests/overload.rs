//! Overload: the store refuses excess requests, and its memory stays bounded.

use std::{
    sync::atomic::{AtomicUsize, Ordering},
    time::Duration,
};

use crate::test_cluster::{TestCluster, bytes, everything};
use eventually::eventually;
use proto::etcdserverpb::{
    Compare, DeleteRangeRequest, PutRequest, RangeRequest, RequestOp, TxnRequest, WatchCreateRequest,
    WatchProgressRequest, WatchRequest, WatchResponse,
    compare::{CompareResult, CompareTarget, TargetUnion},
    kv_client::KvClient,
    request_op::Request,
    watch_client::WatchClient,
    watch_request::RequestUnion,
};
use tokio::{sync::mpsc, time::timeout};
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Code, Status, Streaming};

const TOO_MANY: &str = "etcdserver: too many requests";

fn is_too_many(status: &Status) -> bool {
    status.code() == Code::ResourceExhausted && status.message() == TOO_MANY
}

/// Stops the followers of a leader that has written the key `before`. Returns the cluster and the leader.
async fn alone(cluster: &TestCluster) -> (usize, Vec<usize>) {
    let leader = cluster.leader().await;
    cluster.put(leader, "before", "1").await.unwrap();
    let others = cluster.followers().await;
    for other in &others {
        cluster.signal(*other, "STOP");
    }
    (leader, others)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_flood_of_writes_that_nobody_agrees_on_waits_with_the_clients() {
    let cluster = TestCluster::started().await;
    let (leader, others) = alone(&cluster).await;
    let before = cluster.memory_peak(leader);
    let (refused, tried) = (AtomicUsize::new(0), AtomicUsize::new(0));
    // Half a gigabyte of requests; 16 MiB may wait.
    let value = bytes::Bytes::from(vec![b'x'; 64 << 10]);
    let writers = (0..16).flat_map(|_| {
        let kv = KvClient::new(cluster.channel(leader));
        (0..32).map(move |_| kv.clone())
    });
    let writers = writers.map(|mut kv| {
        let (refused, tried, value) = (&refused, &tried, value.clone());
        async move {
            while tried.fetch_add(1, Ordering::Relaxed) < 8_192 {
                let put = PutRequest { key: bytes("flood"), value: value.clone(), ..PutRequest::default() };
                if let Err(status) = kv.put(put).await
                    && is_too_many(&status)
                {
                    refused.fetch_add(1, Ordering::Relaxed);
                }
            }
        }
    });
    futures::future::join_all(writers).await;
    let grown = cluster.memory_peak(leader).saturating_sub(before);
    assert!(refused.load(Ordering::Relaxed) > 1_000, "{refused:?} of {tried:?} refused");
    assert!(grown < 200 << 20, "n{leader} grew by {} MiB", grown >> 20);
    for other in others {
        cluster.signal(other, "CONT");
    }
    eventually("writes go on", async || cluster.put(leader, "after", "1").await.is_ok()).await;
    cluster.wait_until_consistent().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_flood_of_reads_that_no_quorum_confirms_waits_with_the_clients() {
    let cluster = TestCluster::started().await;
    let (leader, others) = alone(&cluster).await;
    let before = cluster.memory_peak(leader);
    let clients: Vec<_> = (0..16).map(|_| KvClient::new(cluster.channel(leader))).collect();
    let reads = (0..20_000).map(|number| {
        let mut kv = clients[number % clients.len()].clone();
        async move { kv.range(RangeRequest { key: bytes("before"), ..RangeRequest::default() }).await }
    });
    let answers = futures::future::join_all(reads).await;
    let refused = answers.iter().filter(|answer| answer.as_ref().is_err_and(is_too_many)).count();
    assert!(refused > 5_000 && answers.iter().all(Result::is_err), "{refused} refused");
    let grown = cluster.memory_peak(leader).saturating_sub(before);
    assert!(grown < 200 << 20, "n{leader} grew by {} MiB", grown >> 20);
    for other in others {
        cluster.signal(other, "CONT");
    }
    eventually("reads go on", async || cluster.get(leader, "before").await.is_ok()).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn wide_reads_share_a_budget_and_all_are_answered_in_the_end() {
    let cluster = TestCluster::started().await;
    let value = "x".repeat(256 << 10);
    for number in 0..160 {
        cluster.put(1, &format!("wide/{number}"), &value).await.unwrap();
    }
    let before = cluster.memory_peak(1);
    let term = cluster.status(1).await.unwrap().raft_term;
    let refused = AtomicUsize::new(0);
    let readers = (0..24).map(|_| {
        let mut kv = KvClient::new(cluster.channel(1)).max_decoding_message_size(usize::MAX);
        let refused = &refused;
        async move {
            loop {
                match kv.range(everything()).await {
                    Ok(found) => {
                        assert_eq!(found.into_inner().count, 160);
                        return;
                    }
                    Err(status) => {
                        assert!(is_too_many(&status), "{status}");
                        refused.fetch_add(1, Ordering::Relaxed);
                        tokio::time::sleep(Duration::from_millis(50)).await;
                    }
                }
            }
        }
    });
    futures::future::join_all(readers).await;
    let grown = cluster.memory_peak(1).saturating_sub(before);
    // Responses of 40 MB, and three times that to encode them: 4 GB in total, of which a quarter of one may be used.
    // The allocator does not return all freed memory at once.
    assert!(refused.load(Ordering::Relaxed) > 0);
    assert!(grown < 800 << 20, "n1 grew by {} MiB", grown >> 20);
    assert_eq!(cluster.status(1).await.unwrap().raft_term, term, "reads cost the leader its lease");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_command_that_deletes_or_compares_much_costs_no_member_its_memory() {
    let cluster = TestCluster::started().await;
    let value = "x".repeat(1 << 20);
    for number in 0..200 {
        cluster.put(1, &format!("wide/{number:03}"), &value).await.unwrap();
    }
    let before: Vec<u64> = (1..=3).map(|number| cluster.memory_peak(number)).collect();
    let compare = Compare { range_end: bytes("x"), ..value_is("wide/", &value) };
    let mut kv = KvClient::new(cluster.channel(1));
    let compared = kv.txn(TxnRequest { compare: vec![compare], ..TxnRequest::default() }).await.unwrap();
    assert!(compared.into_inner().succeeded);
    let all = DeleteRangeRequest { key: bytes("wide/"), range_end: bytes("x"), prev_kv: true };
    let message = kv.delete_range(all).await.unwrap_err();
    assert_eq!(message.message(), "etcdserver: request timed out", "the answer was not bounded");
    assert_eq!(cluster.range(1, everything()).await.unwrap().count, 0, "it is not done");
    cluster.wait_until_consistent().await;
    for (number, before) in (1..).zip(before) {
        let grown = cluster.memory_peak(number).saturating_sub(before);
        println!("n{number} grew by {} MiB", grown >> 20);
        assert!(grown < 250 << 20, "n{number} grew by {} MiB", grown >> 20);
    }
}

fn value_is(key: &str, value: &str) -> Compare {
    let (target, result) = (CompareTarget::Value as i32, CompareResult::Equal as i32);
    Compare {
        key: bytes(key),
        target,
        result,
        target_union: Some(TargetUnion::Value(bytes(value))),
        ..Compare::default()
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_txn_that_reads_everything_a_hundred_times_is_written_and_costs_no_member_its_memory() {
    let cluster = TestCluster::started().await;
    let value = "x".repeat(256 << 10);
    for number in 0..40 {
        cluster.put(1, &format!("wide/{number}"), &value).await.unwrap();
    }
    let before: Vec<u64> = (1..=3).map(|number| cluster.memory_peak(number)).collect();
    let op = |request| RequestOp { request: Some(request) };
    let mut success = vec![op(Request::RequestPut(PutRequest { key: bytes("done"), ..PutRequest::default() }))];
    // More than 1 GB.
    success.extend((0..127).map(|_| op(Request::RequestRange(everything()))));
    let leader = cluster.leader().await;
    let message = KvClient::new(cluster.channel(leader)).txn(TxnRequest { success, ..TxnRequest::default() }).await;
    assert_eq!(message.unwrap_err().message(), "etcdserver: request timed out");
    assert!(cluster.get(leader, "done").await.unwrap().is_some(), "it is not written");
    cluster.wait_until_consistent().await;
    for (number, before) in (1..).zip(before) {
        let grown = cluster.memory_peak(number).saturating_sub(before);
        assert!(grown < 300 << 20, "n{number} grew by {} MiB", grown >> 20);
    }
}

/// A cluster with 40 MB of history, which its members read from disk. Returns it with the first member's memory use.
async fn with_a_past() -> (TestCluster, u64) {
    let cluster = TestCluster::started_with(&["--snapshot-count=100"]).await;
    let value = "x".repeat(200 << 10);
    for _ in 0..200 {
        cluster.put(1, "k", &value).await.unwrap();
    }
    let memory = cluster.memory_peak(1);
    (cluster, memory)
}

/// A watch stream on the first member.
async fn watching(cluster: &TestCluster) -> (mpsc::Sender<WatchRequest>, Streaming<WatchResponse>) {
    let (requests, stream) = mpsc::channel(1);
    let mut client = WatchClient::new(cluster.channel(1)).max_decoding_message_size(usize::MAX);
    (requests, client.watch(ReceiverStream::new(stream)).await.unwrap().into_inner())
}

/// Watches the key from its first revision on.
async fn watch_the_past(requests: &mpsc::Sender<WatchRequest>) {
    let create = WatchCreateRequest { key: bytes("k"), start_revision: 2, ..WatchCreateRequest::default() };
    requests.send(WatchRequest { request_union: Some(RequestUnion::CreateRequest(create)) }).await.unwrap();
}

async fn hear(answers: &mut Streaming<WatchResponse>, events: usize) {
    let mut heard = 0;
    while heard < events {
        heard += answers.message().await.unwrap().unwrap().events.len();
    }
}

/// History is read into memory separately for each stream.
#[tokio::test(flavor = "multi_thread")]
async fn streams_that_nobody_reads_hold_little_of_the_past() {
    const STREAMS: usize = 50;
    let (cluster, before) = with_a_past().await;
    let mut unread = Vec::new();
    for _ in 0..STREAMS {
        let (requests, mut answers) = watching(&cluster).await;
        watch_the_past(&requests).await;
        assert!(answers.message().await.unwrap().unwrap().created);
        unread.push((requests, answers));
    }
    // A client that reads gets all events, in spite of the others.
    let (_, answers) = unread.last_mut().unwrap();
    hear(answers, 200).await;
    let grown = cluster.memory_peak(1).saturating_sub(before);
    println!("{STREAMS} streams, {} MiB", grown >> 20);
    assert!(grown < 400 << 20, "n1 grew by {} MiB by {STREAMS} streams", grown >> 20);
}

/// One stream can have any number of watches.
#[tokio::test(flavor = "multi_thread")]
async fn watches_of_one_stream_that_nobody_reads_hold_little_of_the_past() {
    const WATCHES: usize = 200;
    let (cluster, before) = with_a_past().await;
    let (requests, mut answers) = watching(&cluster).await;
    for _ in 0..WATCHES {
        watch_the_past(&requests).await;
        while !answers.message().await.unwrap().unwrap().created {}
    }
    // A client that reads gets all events of each watch.
    hear(&mut answers, 10 * 200).await;
    let grown = cluster.memory_peak(1).saturating_sub(before);
    println!("{WATCHES} watches, {} MiB", grown >> 20);
    assert!(grown < 100 << 20, "n1 grew by {} MiB", grown >> 20);
}

#[tokio::test(flavor = "multi_thread")]
async fn short_reads_of_large_values_share_a_budget_too() {
    let cluster = TestCluster::started().await;
    let value = "x".repeat(1 << 20);
    for number in 0..16 {
        cluster.put(1, &format!("large/{number}"), &value).await.unwrap();
    }
    let before = cluster.memory_peak(1);
    let op = |number| {
        let range = RangeRequest { key: bytes(&format!("large/{number}")), ..RangeRequest::default() };
        RequestOp { request: Some(Request::RequestRange(range)) }
    };
    let reads = TxnRequest { success: (0..16).map(op).collect(), ..TxnRequest::default() };
    // 3 GB.
    let refused = AtomicUsize::new(0);
    let readers = (0..200).map(|_| {
        let (mut kv, refused) = (KvClient::new(cluster.channel(1)).max_decoding_message_size(usize::MAX), &refused);
        let reads = reads.clone();
        async move {
            match kv.txn(reads).await {
                Ok(found) => assert_eq!(found.into_inner().responses.len(), 16),
                Err(status) => {
                    assert!(is_too_many(&status), "{status}");
                    refused.fetch_add(1, Ordering::Relaxed);
                }
            }
        }
    });
    futures::future::join_all(readers).await;
    let grown = cluster.memory_peak(1).saturating_sub(before);
    println!("{refused:?} refused, {} MiB", grown >> 20);
    assert!(refused.load(Ordering::Relaxed) > 0);
    assert!(grown < 1_200 << 20, "n1 grew by {} MiB", grown >> 20);
}

#[tokio::test(flavor = "multi_thread")]
async fn who_asks_for_progress_and_does_not_listen_costs_nothing() {
    let cluster = TestCluster::started().await;
    let before = cluster.memory_peak(1);
    let (requests, _unread) = watching(&cluster).await;
    let ask = WatchRequest { request_union: Some(RequestUnion::ProgressRequest(WatchProgressRequest {})) };
    let mut asked = 0;
    // The client is not read any further, or disconnected.
    while let Ok(Ok(())) = timeout(Duration::from_secs(3), requests.send(ask.clone())).await {
        asked += 1;
        assert!(asked < 2_000_000, "all {asked} questions are taken");
    }
    let grown = cluster.memory_peak(1).saturating_sub(before);
    println!("{asked} questions, {} KiB", grown >> 10);
    assert!(grown < 32 << 20, "n1 grew by {} MiB by {asked} questions", grown >> 20);
    cluster.put(1, "others", "1").await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_streamed_range_brings_everything_in_small_parts() {
    let cluster = TestCluster::started().await;
    for number in 0..60 {
        let len = if number % 3 == 0 { 200_000 } else { 10 };
        cluster.put(1, &format!("s/{number:02}"), &"x".repeat(len)).await.unwrap();
    }
    let whole = cluster.range(1, everything()).await.unwrap();
    for limit in [0, 7, 45] {
        let request = RangeRequest { limit, ..everything() };
        let mut parts = KvClient::new(cluster.channel(1)).range_stream(request.clone()).await.unwrap().into_inner();
        let (mut kvs, mut last) = (Vec::new(), None);
        while let Some(part) = parts.message().await.unwrap() {
            let part = part.range_response.unwrap();
            let len: usize = part.kvs.iter().map(|kv| kv.value.len()).sum();
            assert!(len <= (1 << 20) + 200_000, "a part of {len} bytes");
            kvs.extend(part.kvs.clone());
            last = Some(part);
        }
        let (last, expected) = (last.unwrap(), cluster.range(1, request).await.unwrap());
        assert_eq!(kvs, expected.kvs);
        assert_eq!((last.count, last.more), (whole.count, expected.more), "limit {limit}");
    }
}

//! A single member on both engines.

use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::{Duration, Instant},
};

use futures::StreamExt;
use proto::{
    etcdserverpb::{
        CompactionRequest, Compare, DeleteRangeRequest, PutRequest, RangeRequest, RequestOp, TxnRequest,
        WatchCreateRequest,
        compare::{CompareResult, CompareTarget, TargetUnion},
        request_op::Request,
    },
    mvccpb::event::EventType,
};
use raft_store::{Engine, Member, Options};
use tokio::runtime::Builder;
use tonic::Code;

async fn each<F: Future<Output = ()>>(test: impl Fn(Member) -> F) {
    for engine in [Engine::Memory, Engine::RocksDb] {
        let dir = tempfile::tempdir().unwrap();
        let options = Options { data_dir: dir.path().join("store"), engine, ..Options::default() };
        let member = Member::start(options).await.unwrap();
        test(member.clone()).await;
        member.shutdown().await.unwrap();
    }
}

fn put(key: &str, value: &str) -> PutRequest {
    PutRequest { key: key.as_bytes().to_vec().into(), value: value.as_bytes().to_vec().into(), ..PutRequest::default() }
}

fn get(key: &str) -> RangeRequest {
    RangeRequest { key: key.as_bytes().to_vec().into(), ..RangeRequest::default() }
}

fn prefix(key: &str, end: &str) -> RangeRequest {
    RangeRequest {
        key: key.as_bytes().to_vec().into(),
        range_end: end.as_bytes().to_vec().into(),
        ..RangeRequest::default()
    }
}

fn mod_revision_is(key: &str, revision: i64) -> Compare {
    Compare {
        key: key.as_bytes().to_vec().into(),
        target: CompareTarget::Mod as i32,
        result: CompareResult::Equal as i32,
        target_union: Some(TargetUnion::ModRevision(revision)),
        ..Compare::default()
    }
}

fn op(request: Request) -> RequestOp {
    RequestOp { request: Some(request) }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_key_reads_as_it_was_written_at_each_revision() {
    each(|member| async move {
        let first = member.put(put("a", "1")).await.unwrap().header.unwrap().revision;
        let second = member.put(put("a", "2")).await.unwrap().header.unwrap().revision;
        assert_eq!((first, second), (2, 3));
        let now = member.range(get("a")).await.unwrap();
        assert_eq!(
            (now.kvs[0].value.as_ref(), now.kvs[0].version, now.kvs[0].create_revision, now.count),
            (&b"2"[..], 2, 2, 1)
        );
        let then = member.range(RangeRequest { revision: first, ..get("a") }).await.unwrap();
        assert_eq!(then.kvs[0].value.as_ref(), b"1");
        assert_eq!(then.header.unwrap().revision, second);
        for sorted in [RangeRequest { sort_order: 3, ..get("a") }, RangeRequest { sort_target: -1, ..get("a") }] {
            let unknown = member.range(sorted).await.unwrap_err();
            assert_eq!((unknown.code(), unknown.message()), (Code::InvalidArgument, "etcdserver: invalid sort option"));
        }
        let future = member.range(RangeRequest { revision: 99, ..get("a") }).await.unwrap_err();
        assert_eq!(
            (future.code(), future.message()),
            (Code::OutOfRange, "etcdserver: mvcc: required revision is a future revision")
        );
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_page_counts_what_is_left_at_its_revision() {
    each(|member| async move {
        for number in 0..25 {
            member.put(put(&format!("k{number:02}"), "v")).await.unwrap();
        }
        let (mut from, mut revision, mut seen) = ("k".to_owned(), 0, Vec::new());
        loop {
            let page = member.range(RangeRequest { limit: 10, revision, ..prefix(&from, "l") }).await.unwrap();
            assert_eq!(page.count, 25 - seen.len() as i64);
            if revision == 0 {
                revision = page.header.unwrap().revision;
                member.put(put("k001", "later")).await.unwrap();
                member
                    .delete_range(DeleteRangeRequest { key: "k24".into(), ..DeleteRangeRequest::default() })
                    .await
                    .unwrap();
            }
            seen.extend(page.kvs.iter().map(|kv| String::from_utf8(kv.key.to_vec()).unwrap()));
            from = format!("{}\0", seen.last().unwrap());
            if !page.more {
                break;
            }
        }
        assert_eq!(seen, (0..25).map(|number| format!("k{number:02}")).collect::<Vec<_>>());
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_txn_writes_at_one_revision_and_reads_its_own_writes() {
    each(|member| async move {
        let create = |value: &str| TxnRequest {
            compare: vec![mod_revision_is("a", 0)],
            success: vec![
                op(Request::RequestPut(put("a", value))),
                op(Request::RequestPut(put("b", value))),
                op(Request::RequestRange(get("a"))),
            ],
            failure: vec![op(Request::RequestRange(get("a")))],
        };
        let made = member.txn(create("1")).await.unwrap();
        assert!(made.succeeded);
        let again = member.txn(create("2")).await.unwrap();
        assert!(!again.succeeded);
        assert_eq!(again.header.unwrap().revision, 2);
        let both = member.range(prefix("a", "c")).await.unwrap();
        assert!(both.kvs.iter().all(|kv| kv.mod_revision == 2 && kv.value.as_ref() == b"1"));
        let twice = TxnRequest {
            success: vec![op(Request::RequestPut(put("a", "x"))), op(Request::RequestPut(put("a", "y")))],
            ..TxnRequest::default()
        };
        assert_eq!(member.txn(twice).await.unwrap_err().message(), "etcdserver: duplicate key given in txn request");
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_watch_hears_every_revision_whole_and_in_order_from_any_start() {
    each(|member| async move {
        member.put(put("a", "1")).await.unwrap();
        member.put(put("a", "2")).await.unwrap();
        let create = WatchCreateRequest {
            key: "a".into(),
            range_end: "c".into(),
            start_revision: 2,
            prev_kv: true,
            ..WatchCreateRequest::default()
        };
        let mut watch = member.watch(create).await.unwrap();
        assert!(watch.next().await.unwrap().unwrap().created);
        let both = TxnRequest {
            success: vec![
                op(Request::RequestPut(put("b", "3"))),
                op(Request::RequestDeleteRange(DeleteRangeRequest {
                    key: "a".into(),
                    ..DeleteRangeRequest::default()
                })),
            ],
            ..TxnRequest::default()
        };
        member.txn(both).await.unwrap();
        let mut heard = Vec::new();
        while heard.len() < 4 {
            let response = watch.next().await.unwrap().unwrap();
            let last = response.events.last().unwrap().kv.as_ref().unwrap().mod_revision;
            assert!(response.header.unwrap().revision >= last);
            heard.extend(response.events.into_iter().map(|event| {
                let kind = event.r#type();
                let kv = event.kv.unwrap();
                (kv.mod_revision, kind, kv.key, event.prev_kv.map(|kv| kv.value))
            }));
        }
        assert_eq!(
            heard,
            vec![
                (2, EventType::Put, "a".into(), None),
                (3, EventType::Put, "a".into(), Some("1".into())),
                (4, EventType::Put, "b".into(), None),
                (4, EventType::Delete, "a".into(), Some("2".into())),
            ]
        );
    })
    .await;
}

/// All members would have to keep them in memory.
#[tokio::test(flavor = "multi_thread")]
async fn events_of_one_revision_tell_no_more_of_the_versions_before_than_there_is_room_for() {
    each(|member| async move {
        let value = "x".repeat(1 << 20);
        for number in 0..70 {
            member.put(put(&format!("k{number:02}"), &value)).await.unwrap();
        }
        let all = DeleteRangeRequest { key: "k".into(), range_end: "l".into(), ..DeleteRangeRequest::default() };
        let deleted = member.delete_range(all).await.unwrap();
        assert_eq!(deleted.deleted, 70);
        let start_revision = deleted.header.unwrap().revision;
        let watch = WatchCreateRequest {
            key: "k".into(),
            range_end: "l".into(),
            prev_kv: true,
            start_revision,
            ..WatchCreateRequest::default()
        };
        // From memory, then from the history.
        for _ in 0..2 {
            let mut watch = member.watch(watch.clone()).await.unwrap();
            assert!(watch.next().await.unwrap().unwrap().created);
            let heard = watch.next().await.unwrap().unwrap();
            assert_eq!(heard.events.len(), 70);
            assert_eq!(heard.events.iter().filter(|event| event.prev_kv.is_some()).count(), 63);
            for number in 0..20 {
                member.put(put(&format!("other{number}"), &value)).await.unwrap();
            }
        }
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn compaction_refuses_older_reads_and_keeps_the_rest() {
    each(|member| async move {
        for value in ["1", "2", "3"] {
            member.put(put("a", value)).await.unwrap();
        }
        member.delete_range(DeleteRangeRequest { key: "a".into(), ..DeleteRangeRequest::default() }).await.unwrap();
        member.put(put("b", "5")).await.unwrap();
        member.compaction(CompactionRequest { revision: 5, physical: true }).await.unwrap();
        let old = member.range(RangeRequest { revision: 3, ..get("a") }).await.unwrap_err();
        assert_eq!(
            (old.code(), old.message()),
            (Code::OutOfRange, "etcdserver: mvcc: required revision has been compacted")
        );
        assert_eq!(member.range(RangeRequest { revision: 5, ..get("a") }).await.unwrap().count, 0);
        assert_eq!(member.range(get("b")).await.unwrap().count, 1);
        // The event at the compacted revision can still be watched.
        let create = WatchCreateRequest { key: "a".into(), start_revision: 5, ..WatchCreateRequest::default() };
        let mut watch = member.watch(create).await.unwrap();
        watch.next().await.unwrap().unwrap();
        assert_eq!(watch.next().await.unwrap().unwrap().events[0].r#type(), EventType::Delete);
        let mut gone = member
            .watch(WatchCreateRequest { key: "a".into(), start_revision: 3, ..WatchCreateRequest::default() })
            .await
            .unwrap();
        assert!(gone.next().await.unwrap().unwrap().created);
        let canceled = gone.next().await.unwrap().unwrap();
        assert_eq!((canceled.canceled, canceled.compact_revision), (true, 5));
        assert!(gone.next().await.is_none());
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_lease_that_ends_takes_its_keys_along() {
    each(|member| async move {
        let lease = member.lease_grant(2).await.unwrap();
        member.put(PutRequest { lease, ..put("a", "1") }).await.unwrap();
        member.put(PutRequest { lease, ..put("b", "1") }).await.unwrap();
        let mut watch = member
            .watch(WatchCreateRequest { key: "a".into(), range_end: "c".into(), ..WatchCreateRequest::default() })
            .await
            .unwrap();
        watch.next().await.unwrap().unwrap();
        let deleted = watch.next().await.unwrap().unwrap();
        assert_eq!(deleted.events.len(), 2);
        assert!(deleted.events.iter().all(|event| event.r#type() == EventType::Delete));
        assert_eq!(
            member.lease_keep_alive(lease).await.unwrap_err().message(),
            "etcdserver: requested lease not found"
        );
    })
    .await;
}

#[test]
fn a_lease_ends_while_clients_hold_up_every_thread_of_theirs() {
    let runtime = Builder::new_multi_thread().worker_threads(1).enable_all().build().unwrap();
    let observer = Builder::new_current_thread().enable_all().build().unwrap();
    let options = Options { engine: Engine::Memory, ..Options::default() };
    let member = runtime.block_on(Member::start(options)).unwrap();
    runtime.block_on(member.lease_grant(2)).unwrap();
    let (is_over, until) = (Arc::new(AtomicBool::new(false)), Instant::now() + Duration::from_secs(60));
    let request = is_over.clone();
    runtime.spawn(async move {
        while !request.load(Ordering::Relaxed) {
            std::thread::sleep(Duration::from_millis(10));
        }
    });
    while !observer.block_on(member.lease_leases()).unwrap().leases.is_empty() {
        assert!(Instant::now() < until, "nobody ends the lease");
        std::thread::sleep(Duration::from_millis(10));
    }
    is_over.store(true, Ordering::Relaxed);
    runtime.block_on(member.shutdown()).unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_restart_finds_everything_acknowledged() {
    let dir = tempfile::tempdir().unwrap();
    let options = Options { data_dir: dir.path().join("store"), ..Options::default() };
    let mut revision = 1;
    for round in 0..3 {
        let member = Member::start(options.clone()).await.unwrap();
        assert_eq!(member.range(get("a")).await.unwrap().header.unwrap().revision, revision);
        for value in 0..20 {
            revision = member.put(put("a", &format!("{round}-{value}"))).await.unwrap().header.unwrap().revision;
        }
        assert_eq!(member.range(get("a")).await.unwrap().kvs[0].value, format!("{round}-19"));
        member.shutdown().await.unwrap();
        drop(member);
    }
}

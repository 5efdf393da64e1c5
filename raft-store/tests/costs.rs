//! What a sole member's operations cost, counted on one thread with a paused clock.

use std::{ops::ControlFlow, sync::Arc, time::Duration};

use bytes::Bytes;
use futures::{FutureExt, StreamExt};
use proto::etcdserverpb::{
    Compare, PutRequest, RangeRequest, RequestOp, TxnRequest, WatchCreateRequest,
    compare::{CompareTarget, TargetUnion},
    request_op::Request,
};
use raft_store::{
    Member, Options, Peering,
    engine::{DataDir, RocksDataDir, Tuning},
};
use tokio::{
    runtime::{Builder, Runtime},
    time::sleep,
};

const KEYS: u64 = 100;

struct SoleMember {
    member: Member,
    data_dir: Arc<RocksDataDir>,
    runtime: Runtime,
    _dir: tempfile::TempDir,
}

impl SoleMember {
    fn start() -> SoleMember {
        let dir = tempfile::tempdir().unwrap();
        let data_dir = Arc::new(RocksDataDir::open(dir.path(), &Tuning::state()).unwrap());
        let runtime = Builder::new_current_thread().enable_all().start_paused(true).build().unwrap();
        let peering = Some(Peering { listen_urls: vec!["http://127.0.0.1:0".to_owned()], tls: None });
        let options = Options { peering, initial_corrupt_check: false, ..Options::default() };
        let member = runtime.block_on(Member::start_in(data_dir.clone(), options)).unwrap();
        let store = SoleMember { member, data_dir, runtime, _dir: dir };
        store.idle(10);
        store
    }

    /// Advances the clock. Returns how often the runtime went to sleep meanwhile.
    fn idle(&self, seconds: u64) -> u64 {
        let before = self.runtime.metrics().worker_park_count(0);
        self.runtime.block_on(async { sleep(Duration::from_secs(seconds)).await });
        self.runtime.metrics().worker_park_count(0) - before
    }

    fn rows(&self) -> u64 {
        let mut rows = 0;
        let mut count = |_: &[u8], _: &[u8]| {
            rows += 1;
            Ok(ControlFlow::Continue(()))
        };
        self.data_dir.state().scan(&[], &[0xff], &mut count).unwrap();
        rows
    }

    /// Writes each key as an API server does. Returns the allocations and the new rows of one write.
    fn write(&self, revision_of: impl Fn(i64) -> i64) -> (u64, u64) {
        let requests: Vec<_> = keys().zip(0..).map(|(key, number)| put_if(key, revision_of(number))).collect();
        let rows = self.rows();
        let allocated = allocation_counter::measure(|| {
            for request in requests {
                assert!(self.runtime.block_on(std::pin::pin!(self.member.txn(request))).unwrap().succeeded);
            }
        });
        (allocated.count_total / KEYS, (self.rows() - rows) / KEYS)
    }
}

fn keys() -> impl Iterator<Item = Bytes> {
    (0..KEYS).map(|number| format!("/registry/pods/default/web-{number}").into())
}

fn put_if(key: Bytes, revision: i64) -> TxnRequest {
    let put = PutRequest { key: key.clone(), value: vec![7; 1_000].into(), ..PutRequest::default() };
    let (target, target_union) = (CompareTarget::Mod.into(), Some(TargetUnion::ModRevision(revision)));
    TxnRequest {
        compare: vec![Compare { key, target, target_union, ..Compare::default() }],
        success: vec![RequestOp { request: Some(Request::RequestPut(put)) }],
        failure: Vec::new(),
    }
}

#[test]
fn writes_and_gets_stay_within_their_budgets() {
    let store = SoleMember::start();
    let (create, update) = (store.write(|_| 0), store.write(|number| number + 2));
    let gets: Vec<_> = keys().map(|key| RangeRequest { key, ..RangeRequest::default() }).collect();
    let get = allocation_counter::measure(|| {
        for get in gets {
            let found = store.member.range(get).now_or_never().expect("a get must not wait for another task");
            assert_eq!(found.unwrap().kvs[0].version, 2);
        }
    });
    budgets::check(&[
        ("store.create.allocations", create.0),
        ("store.create.new_rows", create.1),
        ("store.update.allocations", update.0),
        ("store.update.new_rows", update.1),
        ("store.get.allocations", get.count_total / KEYS),
    ]);
}

#[test]
fn idle_member_does_not_poll_but_expires_leases() {
    let store = SoleMember::start();
    let member = store.member.clone();
    store.runtime.spawn(async move { tokio::join!(member.follow_moves(Vec::new), member.until_removed()) });
    // The second lease brings the first deadline forward.
    let [long, _] = [3_000, 700].map(|ttl| {
        let lease = store.runtime.block_on(store.member.lease_grant(ttl)).unwrap();
        store.idle(10);
        lease
    });
    budgets::check(&[("store.idle_10_minutes.wakeups", store.idle(600))]);
    store.idle(91);
    let leases = store.runtime.block_on(store.member.lease_leases()).unwrap().leases;
    assert_eq!(leases.iter().map(|lease| lease.id).collect::<Vec<_>>(), [long]);
}

#[test]
fn watch_of_one_key_is_not_woken_by_other_keys() {
    let (store, key) = (SoleMember::start(), Bytes::from("watched"));
    let create = WatchCreateRequest { key: key.clone(), ..WatchCreateRequest::default() };
    let mut watch = store.runtime.block_on(store.member.watch(create)).unwrap();
    assert!(store.runtime.block_on(watch.next()).unwrap().unwrap().created);
    let mut polls = 0_u32;
    let watching = store.runtime.spawn(std::future::poll_fn(move |context| {
        polls += 1;
        watch.poll_next_unpin(context).map(|response| (response, polls))
    }));
    store.write(|_| 0);
    store.runtime.block_on(store.member.txn(put_if(key.clone(), 0))).unwrap();
    let (response, polls) = store.runtime.block_on(watching).unwrap();
    assert_eq!(response.unwrap().unwrap().events[0].kv.as_ref().unwrap().key, key);
    assert_eq!(polls, 2);
}

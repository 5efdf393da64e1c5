//! List pagination while the store changes, compared with a model that keeps every revision.

use std::collections::BTreeMap;

use bytes::Bytes;
use proto::{
    etcdserverpb::{
        CompactionRequest, DeleteRangeRequest, PutRequest, RangeRequest, RangeResponse, RequestOp, TxnRequest,
        request_op::Request as Op,
    },
    mvccpb::KeyValue,
};
use raft_store::{Engine, Member, Options};
use rand::{RngExt, SeedableRng, rngs::StdRng, seq::IndexedRandom};

/// Keys with zero bytes and their neighbors, which test the escaping; and keys outside the lists.
const KEYS: [&[u8]; 12] =
    [b"a", b"b", b"b\0", b"b\0\0", b"b\0\xff", b"b\x01", b"ba", b"bb", b"bc", b"b\xff", b"c", b"d"];

/// Value sizes: stored in the row of the key, or only in the history.
const SIZES: [usize; 4] = [0, 10, 4_000, 5_000];

/// The first key of the next page.
fn next_key(page: &RangeResponse) -> Bytes {
    [&page.kvs.last().unwrap().key[..], &[0]].concat().into()
}

struct Model {
    member: Member,
    rng: StdRng,
    /// The data at each revision.
    at: Vec<BTreeMap<Bytes, KeyValue>>,
    compacted: i64,
}

impl Model {
    async fn start(seed: u64) -> Model {
        let member = Member::start(Options { engine: Engine::Memory, ..Options::default() }).await.unwrap();
        // There is no revision 0, and revision 1 is empty.
        Model { member, rng: StdRng::seed_from_u64(test_seeds::seed(seed)), at: vec![BTreeMap::new(); 2], compacted: 0 }
    }

    fn newest(&self) -> i64 {
        self.at.len() as i64 - 1
    }

    async fn change(&mut self) {
        let key = Bytes::from_static(KEYS.choose(&mut self.rng).unwrap());
        let (mut now, revision) = (self.at.last().unwrap().clone(), self.newest() + 1);
        if self.rng.random_ratio(1, 3) {
            let range_end = Bytes::from_static(if self.rng.random() { b"" } else { b"bb" });
            let is_doomed = |other: &Bytes| {
                if range_end.is_empty() { *other == key } else { *other >= key && *other < range_end }
            };
            now.retain(|other, _| !is_doomed(other));
            let delete = DeleteRangeRequest { key, range_end, ..DeleteRangeRequest::default() };
            self.member.delete_range(delete).await.unwrap();
        } else {
            let value = Bytes::from(vec![revision as u8; *SIZES.choose(&mut self.rng).unwrap()]);
            let before = now.get(&key);
            let kv = KeyValue {
                create_revision: before.map_or(revision, |before| before.create_revision),
                version: before.map_or(0, |before| before.version) + 1,
                mod_revision: revision,
                key: key.clone(),
                value: value.clone(),
                lease: 0,
            };
            now.insert(key.clone(), kv);
            self.member.put(PutRequest { key, value, ..PutRequest::default() }).await.unwrap();
        }
        if now != self.at[revision as usize - 1] {
            self.at.push(now);
        }
    }

    async fn compact(&mut self) {
        let revision = self.rng.random_range(self.compacted..=self.newest());
        if revision > self.compacted {
            self.member.compaction(CompactionRequest { revision, physical: self.rng.random() }).await.unwrap();
            self.compacted = revision;
        }
    }

    /// Reads a whole list, with changes between the pages. Returns the number of pages.
    async fn list(&mut self) -> usize {
        let (mut key, range_end) =
            (Bytes::from_static(b"b"), Bytes::from_static(if self.rng.random() { b"c" } else { &[0] }));
        let asks_for_newest = self.rng.random_ratio(2, 3);
        let revision =
            if asks_for_newest { self.newest() } else { self.rng.random_range(self.compacted.max(1)..=self.newest()) };
        for pages in 1.. {
            let limit = self.rng.random_range(1..5);
            let request = RangeRequest {
                key: key.clone(),
                range_end: range_end.clone(),
                limit,
                revision: if pages == 1 && asks_for_newest { 0 } else { revision },
                keys_only: self.rng.random_ratio(1, 4),
                ..RangeRequest::default()
            };
            let page = match self.member.range(request.clone()).await {
                Err(status) if revision < self.compacted => {
                    assert_eq!(status.message(), "etcdserver: mvcc: required revision has been compacted");
                    return pages;
                }
                page => page.unwrap(),
            };
            let within = |kv: &&KeyValue| kv.key >= key && (range_end[..] == [0] || kv.key < range_end);
            let mut left: Vec<KeyValue> = self.at[revision as usize].values().filter(within).cloned().collect();
            let (count, more) = (left.len() as i64, left.len() as i64 > limit);
            left.truncate(limit as usize);
            if request.keys_only {
                left.iter_mut().for_each(|kv| kv.value.clear());
            }
            assert_eq!((page.count, page.more), (count, more), "{request:?}");
            assert_eq!(page.kvs, left, "{request:?}");
            if !more {
                return pages;
            }
            // A client that got no response repeats the request.
            if self.rng.random_ratio(3, 4) {
                key = next_key(&page);
            }
            for _ in 0..self.rng.random_range(0..4) {
                self.change().await;
            }
            if self.rng.random_ratio(1, 10) {
                self.compact().await;
            }
        }
        unreachable!("a list ends")
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn every_page_shows_what_stood_at_the_revision_of_its_list() {
    let pages = check_pages(8).await;
    assert!(pages > 400, "{pages} pages only");
}

#[tokio::test(flavor = "multi_thread")]
async fn long_proof_pages_hold_for_more_seeds() {
    let pages = check_pages(40).await;
    assert!(pages > 3_000, "{pages} pages only");
}

/// Returns how many pages were checked.
async fn check_pages(seeds: u64) -> usize {
    let mut pages = 0;
    for seed in 0..seeds {
        let mut model = Model::start(seed).await;
        for _ in 0..40 {
            model.change().await;
            pages += model.list().await;
        }
        model.member.shutdown().await.unwrap();
    }
    pages
}

/// Puts or deletes these keys in large transactions.
async fn change(member: &Member, numbers: impl Iterator<Item = usize>, value: Option<&'static [u8]>) {
    let ops = numbers.map(|number| {
        let key = Bytes::from(format!("k{number:04}"));
        let request = match value {
            Some(value) => Op::RequestPut(PutRequest { key, value: value.into(), ..PutRequest::default() }),
            None => Op::RequestDeleteRange(DeleteRangeRequest { key, ..DeleteRangeRequest::default() }),
        };
        RequestOp { request: Some(request) }
    });
    for success in ops.collect::<Vec<_>>().chunks(100) {
        member.txn(TxnRequest { success: success.to_vec(), ..TxnRequest::default() }).await.unwrap();
    }
}

/// Reads a list larger than the cache, while every `nth` key changes between two pages and is deleted in the end.
async fn read_a_long_list(nth: usize) {
    const KEYS: usize = 4_000;
    let member = Member::start(Options { engine: Engine::Memory, ..Options::default() }).await.unwrap();
    change(&member, 0..KEYS, Some(&[b'x'; 1_000])).await;
    let (mut key, mut revision, mut seen) = (Bytes::from_static(b"k"), 0, 0);
    while seen < KEYS {
        let request = RangeRequest { key, range_end: "l".into(), limit: 500, revision, ..RangeRequest::default() };
        let page = member.range(request).await.unwrap();
        assert_eq!((page.count, page.kvs.len()), ((KEYS - seen) as i64, 500));
        for kv in &page.kvs {
            assert_eq!((&kv.key[..], kv.value.len()), (format!("k{seen:04}").as_bytes(), 1_000));
            seen += 1;
        }
        key = next_key(&page);
        revision = if revision == 0 { page.header.unwrap().revision } else { revision };
        let value: Option<&[u8]> = if seen < KEYS / 2 { Some(b"new") } else { None };
        change(&member, (0..KEYS).step_by(nth), value).await;
    }
    member.shutdown().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_long_list_goes_on_behind_what_was_kept_of_it() {
    read_a_long_list(usize::MAX).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_long_list_stays_as_it_was_while_some_of_its_keys_change_and_go() {
    read_a_long_list(97).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_long_list_outlives_more_changes_than_are_looked_through() {
    read_a_long_list(1).await;
}

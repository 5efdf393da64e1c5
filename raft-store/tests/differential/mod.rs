//! The same random requests to real etcds and to this store. All responses are compared, field by field.
//!
//! `SEED=<number>` repeats a run, `SEED=random` makes a new one, `REQUESTS=<number>` makes it longer. By default, all
//! runs are the same. `ETCD=<program>` adds an etcd to the tests of Auth, Lock, Election and files. Accepted differences are listed in `docs/store/etcd-compatibility.md`.

mod auth;
mod counts;
mod election;
mod files;
mod gateway;
mod members;
mod rng;
mod servers;
mod sessions;
mod show;

use proto::etcdserverpb::PutRequest;
use raft_store::Engine;
use tonic::transport::Channel;

use counts::Counts;
use rng::{Ask, Dice};
use servers::{ETCDS, etcd, is_installed, ours};
use show::{answer, within};

#[tokio::test(flavor = "multi_thread")]
async fn answers_equal_those_of_etcd() {
    compare_with(ETCDS[0]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn answers_equal_those_of_a_newer_etcd() {
    compare_with(ETCDS[1]).await;
}

async fn compare_with(program: &str) {
    if !is_installed(program) {
        return;
    }
    let mut counts = Counts::default();
    if let Ok(seed) = std::env::var("SEED") {
        compare_answers(program, seed.parse().unwrap_or_else(|_| rand::random()), &mut counts).await;
    } else {
        for seed in SEEDS.map(test_seeds::seed) {
            compare_answers(program, seed, &mut counts).await;
        }
        if test_seeds::is_default() {
            counts.check();
        }
    }
    println!("{program}: {counts:#?}");
}

/// Even seeds use RocksDB, odd ones the engine in memory.
const SEEDS: [u64; 2] = [3492711646188362558, 4066070780061593873];

async fn compare_answers(program: &str, seed: u64, counts: &mut Counts) {
    let requests: usize = std::env::var("REQUESTS").ok().and_then(|count| count.parse().ok()).unwrap_or(1500);
    println!("{program} SEED={seed}");
    let (_etcd, theirs) = etcd(program).await;
    let (member, _folder, ours) = ours(if seed.is_multiple_of(2) { Engine::RocksDb } else { Engine::Memory }).await;
    compare(program, &theirs, &ours, &mut Dice::new(seed), requests, counts).await;
    member.shutdown().await.unwrap();
}

async fn compare(
    program: &str,
    theirs: &Channel,
    ours: &Channel,
    rng: &mut Dice,
    requests: usize,
    counts: &mut Counts,
) {
    for number in 0..requests {
        let ask = rng.ask();
        let expected = within(number, program, &ask, answer(theirs, ask.clone())).await;
        let actual = within(number, "this store", &ask, answer(ours, ask.clone())).await;
        assert_eq!(actual, expected, "request {number}, as {program}: {ask:?}");
        counts.note(&ask, &expected);
        if let Ask::Compact(compaction) = ask
            && expected.starts_with("compact")
        {
            rng.compacted = compaction.revision;
        }
        let mark = || Ask::Put(PutRequest { key: "revision".into(), ..PutRequest::default() });
        let current = answer(theirs, mark()).await;
        assert_eq!(answer(ours, mark()).await, current);
        rng.revision = revision_of(&current);
    }
}

fn revision_of(put: &str) -> i64 {
    let number = put.split("Some(").nth(1).and_then(|rest| rest.split(')').next());
    number.and_then(|number| number.parse().ok()).expect("a put names its revision")
}

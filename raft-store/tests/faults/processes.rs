//! Killed and suspended processes.

use std::time::Duration;

use rand::{RngExt, SeedableRng, rngs::StdRng};

use super::clients::{Load, busyness};
use crate::test_cluster::TestCluster;

pub fn seed() -> u64 {
    std::env::var("SEED").ok().and_then(|seed| seed.parse().ok()).unwrap_or_else(|| test_seeds::seed(1))
}

/// Short election timeouts (longer on a busy machine) and small logs.
pub fn flags() -> Vec<String> {
    let scale = busyness().min(4.0);
    let millis = |millis: f64| (millis * scale) as u64;
    vec![
        format!("--heartbeat-interval={}", millis(100.0)),
        format!("--election-timeout={}", millis(600.0)),
        "--snapshot-count=1500".to_owned(),
        "--snapshot-catchup-entries=100".to_owned(),
    ]
}

/// Members that are not started yet.
pub fn stopped() -> TestCluster {
    TestCluster::with(&flags().iter().map(String::as_str).collect::<Vec<_>>())
}

pub async fn cluster() -> TestCluster {
    let mut cluster = stopped();
    for number in 1..=3 {
        cluster.start(number);
    }
    cluster.leader().await;
    cluster
}

/// All members must have the same data, and the clients' history must be linearizable.
pub async fn judge(cluster: &TestCluster, load: Load) {
    load.more(100).await;
    let acknowledged = load.acknowledged();
    let history = load.finish().await;
    cluster.wait_until_consistent().await;
    let lost = history.operations.iter().filter(|operation| operation.returned.is_none()).count();
    let events: usize = history.watches.iter().map(|watch| watch.events().count()).sum();
    println!(
        "{} requests ({lost} without an answer, {acknowledged} writes), {} watches with {events} events",
        history.operations.len(),
        history.watches.len()
    );
    let story = linearizability::check(&history).unwrap_or_else(|violation| panic!("{violation}"));
    println!("one story of {} revisions, compacted at {}", story.revision(), story.compacted());
    assert!(story.compacted() > 1, "nothing was compacted");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_storm_of_kills_breaks_no_promise() {
    let mut cluster = cluster().await;
    let seed = seed();
    let mut rng = StdRng::seed_from_u64(seed);
    let load = Load::start(&cluster, seed).await;
    for round in 0..8 {
        load.more(150).await;
        let victim = if rng.random_range(0..2) == 0 { cluster.leader().await } else { rng.random_range(1..=3) };
        cluster.kill(victim);
        load.writing_again(&format!("round {round}, n{victim} killed")).await;
        load.more(rng.random_range(0..200)).await;
        cluster.start(victim);
        // There is always a quorum: the next member is stopped only after the previous one is back.
        cluster.leader().await;
    }
    judge(&cluster, load).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn all_three_killed_at_once_break_no_promise() {
    let mut cluster = cluster().await;
    let load = Load::start(&cluster, seed()).await;
    for round in 0..4 {
        load.more(250).await;
        for number in 1..=3 {
            cluster.kill(number);
        }
        for number in 1..=3 {
            cluster.start(number);
        }
        load.writing_again(&format!("round {round}, all killed")).await;
    }
    judge(&cluster, load).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_leader_that_stops_for_five_seconds_breaks_no_promise() {
    let cluster = cluster().await;
    let load = Load::start(&cluster, seed()).await;
    for round in 0..2 {
        load.more(200).await;
        let leader = cluster.leader().await;
        cluster.signal(leader, "STOP");
        load.writing_again(&format!("round {round}, n{leader} stopped")).await;
        // The fault has a duration: the leader is suspended during an election.
        tokio::time::sleep(Duration::from_secs(5)).await;
        cluster.signal(leader, "CONT");
        load.writing_again(&format!("round {round}, n{leader} goes on")).await;
        cluster.leader().await;
    }
    judge(&cluster, load).await;
}

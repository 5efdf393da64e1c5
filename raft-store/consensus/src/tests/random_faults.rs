//! Random faults under load: no acknowledged write is lost, and no read is stale.

use std::{
    collections::BTreeMap,
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicI64, AtomicUsize, Ordering},
    },
};

use parking_lot::Mutex;
use proto::etcdserverpb::RangeRequest;
use rand::{RngExt, SeedableRng, rngs::StdRng};

use super::{
    super::Timing,
    lossy_network::{LossyNetwork, NetworkFaults},
    three_members::{TestCluster, others, seed},
};
use engine::MemoryDataDir;
use state_machine::{self, RangeOptions};

const ROUNDS: usize = 10;

/// The number of keys, by a linearizable read.
///
/// A simulated power cut rolls back a member's rows but, unlike a real one, does not end its reads. Such reads are
/// discarded.
async fn keys_read(network: &LossyNetwork, member: usize, power_cuts: &Mutex<Vec<u64>>) -> Option<i64> {
    let earlier_cuts = power_cuts.lock().len();
    let members = network.members();
    let raft_node = members.get(member % members.len().max(1))?;
    raft_node.read_barrier().await.ok()?;
    let all = RangeRequest { key: vec![0].into(), range_end: vec![0].into(), count_only: true, ..Default::default() };
    let read = raft_node
        .applied_state()
        .read(|view, position| state_machine::range(view, position, &all, RangeOptions::default()));
    let lost_power = power_cuts.lock()[earlier_cuts..].contains(&raft_node.id());
    (!lost_power).then(|| read.unwrap().unwrap().count)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_storm_makes_no_read_stale_and_loses_no_write() {
    let seed = seed();
    let data_dirs: BTreeMap<u64, MemoryDataDir> = (1..=3).map(|id| (id, MemoryDataDir::new())).collect();
    // Few entries, so that members that were down need a snapshot.
    let timing = Timing { snapshot_entries: 40, log_kept: 10, ..Timing::default() };
    let mut cluster = TestCluster::launch(seed, timing, |id| Arc::new(data_dirs[&id].clone())).await;
    // Before that, the others do not know that they are members.
    cluster.settled().await;
    let mut rng = StdRng::seed_from_u64(seed);

    let (acknowledged, is_over) = (Arc::new(AtomicI64::new(0)), Arc::new(AtomicBool::new(false)));
    let reads = Arc::new(AtomicUsize::new(0));
    let power_cuts = Arc::new(Mutex::new(Vec::new()));
    let reader = tokio::spawn({
        let power_cuts = power_cuts.clone();
        let (network, acknowledged, is_over, reads) =
            (cluster.network.clone(), acknowledged.clone(), is_over.clone(), reads.clone());
        async move {
            for turn in 0.. {
                if is_over.load(Ordering::SeqCst) {
                    return;
                }
                let floor = acknowledged.load(Ordering::SeqCst);
                if let Some(found) = keys_read(&network, turn, &power_cuts).await {
                    assert!(found >= floor, "a read found {found} keys where {floor} were acknowledged before it");
                    reads.fetch_add(1, Ordering::SeqCst);
                }
                tokio::task::yield_now().await;
            }
        }
    });

    for round in 0..ROUNDS {
        let victim = match rng.random_range(0..2) {
            0 => cluster.leader_among(&[1, 2, 3]).await,
            _ => rng.random_range(1..=3),
        };
        let loses_power = rng.random_range(0..2) == 0;
        println!("round {round}: member {victim} {}", if loses_power { "loses power" } else { "is parted" });
        if loses_power {
            cluster.crash(victim, &data_dirs[&victim]).await;
            power_cuts.lock().push(victim);
            data_dirs[&victim].cut_power();
        } else {
            cluster.network.part(victim);
        }
        let bad = NetworkFaults { drop_percent: rng.random_range(0..10), delay_ms_max: rng.random_range(0..6) };
        cluster.network.faults(bad);
        for burst in 0..3 {
            cluster.write(&others(victim), &format!("r{round}-{burst}-"), 16).await;
            acknowledged.store(cluster.acknowledged.len() as i64, Ordering::SeqCst);
        }
        if loses_power {
            cluster.start(victim).await;
        }
        cluster.network.heal();
    }
    cluster.network.faults(NetworkFaults::default());
    is_over.store(true, Ordering::SeqCst);
    reader.await.unwrap();
    assert!(reads.load(Ordering::SeqCst) > ROUNDS, "hardly anything was read");
    assert!(cluster.network.snapshots_sent() > 0, "nobody was filled by a snapshot");
    cluster.settled().await;
    cluster.check();
    cluster.stop().await;
}

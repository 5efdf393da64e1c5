//! Three members in one process with a lossy network: all acknowledged writes reach all members.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use eventually::eventually_within;
use openraft::{EntryPayload, Membership};
use proto::{
    etcdserverpb::{PutRequest, RangeRequest},
    forestay::raft::v1::{Command, Joiner, Peer, change_members_request::Change, command::Action},
};

use super::{
    super::{Bootstrap, RaftNode, Timing},
    lossy_network::{LossyNetwork, NetworkFaults},
    storage_suite::IgnoreApplied,
};
use engine::{DataDir, Fault, MemoryDataDir, RocksDataDir, Tuning};
use state_machine::{self, EtcdError, RangeOptions};

/// Timeout of a test that hangs.
const PATIENCE: Duration = Duration::from_secs(60);

pub(super) struct TestCluster {
    pub network: LossyNetwork,
    pub raft_nodes: BTreeMap<u64, RaftNode>,
    data_dirs: BTreeMap<u64, Arc<dyn DataDir>>,
    timing: Timing,
    pub acknowledged: Vec<String>,
}

impl TestCluster {
    pub async fn launch(seed: u64, timing: Timing, data_dir: impl Fn(u64) -> Arc<dyn DataDir>) -> TestCluster {
        println!("SEED={seed}");
        let network = LossyNetwork::new(seed);
        let data_dirs = (1..=3).map(|id| (id, data_dir(id))).collect();
        let mut cluster =
            TestCluster { network, raft_nodes: BTreeMap::new(), data_dirs, timing, acknowledged: Vec::new() };
        for id in 1..=3 {
            cluster.start(id).await;
        }
        let peers: BTreeMap<u64, Peer> =
            (1..=3).map(|id| (id, Peer { name: format!("m{id}"), ..Peer::default() })).collect();
        cluster.raft_nodes[&1].raft().initialize(peers).await.unwrap();
        cluster
    }

    pub async fn start(&mut self, id: u64) {
        let raft_node = RaftNode::start(
            id,
            self.data_dirs[&id].clone(),
            Bootstrap::JoinExisting,
            &self.timing,
            Arc::new(IgnoreApplied),
            self.network.link(id),
        )
        .await
        .unwrap();
        self.network.join(&raft_node);
        self.raft_nodes.insert(id, raft_node);
    }

    /// Ends a member without syncing anything. Its threads have ended on return, so none writes after a power cut.
    pub async fn crash(&mut self, id: u64, data_dir: &MemoryDataDir) {
        self.network.leave(id);
        let raft_node = self.raft_nodes.remove(&id).unwrap();
        raft_node.raft().shutdown().await.unwrap();
        let disks = [data_dir.log.clone(), data_dir.state_rows()];
        disks.iter().for_each(|disk| disk.set_fault(Some(Fault::SkipSync)));
        raft_node.shutdown().await.unwrap();
        disks.iter().for_each(|disk| disk.set_fault(None));
    }

    /// The leader, if it is one of `ids`.
    pub async fn leader_among(&self, ids: &[u64]) -> u64 {
        eventually_within(PATIENCE, "a leader is elected", async || {
            for id in ids {
                if self.raft_nodes[id].is_leader() && self.raft_nodes[id].read_barrier().await.is_ok() {
                    return Some(*id);
                }
            }
            None
        })
        .await
    }

    /// Writes until `count` writes are acknowledged. The others may or may not have been applied.
    pub async fn write(&mut self, ids: &[u64], prefix: &str, count: usize) {
        let mut number = 0;
        let goal = self.acknowledged.len() + count;
        while self.acknowledged.len() < goal {
            let leader = self.leader_among(ids).await;
            let keys: Vec<String> = (0..16).map(|offset| format!("{prefix}{:05}", number + offset)).collect();
            number += 16;
            let raft_node = &self.raft_nodes[&leader];
            let writes = keys.iter().map(|key| async move { (key.clone(), raft_node.propose(&put(key)).await) });
            for (key, outcome) in futures::future::join_all(writes).await {
                if outcome.is_ok() {
                    self.acknowledged.push(key);
                }
            }
        }
    }

    pub async fn settled(&self) {
        let leader = self.leader_among(&[1, 2, 3]).await;
        let index = self.raft_nodes[&leader].status().last_index;
        for raft_node in self.raft_nodes.values() {
            raft_node.raft().wait(Some(PATIENCE)).applied_index_at_least(Some(index), "all caught up").await.unwrap();
        }
    }

    /// Checks that no acknowledged write is missing on any member, and that all have the same state.
    pub fn check(&self) {
        let mut seen = Vec::new();
        for raft_node in self.raft_nodes.values() {
            let (keys, hash, position) = raft_node
                .applied_state()
                .read(|view, position| {
                    let all = RangeRequest {
                        key: vec![0].into(),
                        range_end: vec![0].into(),
                        keys_only: true,
                        ..RangeRequest::default()
                    };
                    let found = state_machine::range(view, position, &all, RangeOptions::default())?.unwrap();
                    let keys: BTreeSet<Vec<u8>> = found.kvs.into_iter().map(|kv| kv.key.to_vec()).collect();
                    Ok((keys, state_machine::hash_kv(view, position, 0)?.unwrap(), position.clone()))
                })
                .unwrap();
            for key in &self.acknowledged {
                assert!(keys.contains(key.as_bytes()), "member {} lost the acknowledged write {key}", raft_node.id());
            }
            seen.push((position.revision, position.digest, hash, position.applied));
        }
        assert!(seen.windows(2).all(|pair| pair[0] == pair[1]), "members differ: {seen:?}");
    }

    pub async fn stop(self) {
        for raft_node in self.raft_nodes.values() {
            raft_node.shutdown().await.unwrap();
        }
    }
}

pub(super) fn put(key: &str) -> Command {
    Command {
        action: Some(Action::Put(PutRequest {
            key: key.as_bytes().to_vec().into(),
            value: "v".into(),
            ..PutRequest::default()
        })),
    }
}

fn memory(_: u64) -> Arc<dyn DataDir> {
    Arc::new(MemoryDataDir::new())
}

pub(super) fn seed() -> u64 {
    std::env::var("SEED").ok().and_then(|seed| seed.parse().ok()).unwrap_or_else(|| test_seeds::seed(1))
}

pub(super) fn others(id: u64) -> Vec<u64> {
    (1..=3).filter(|other| *other != id).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn acknowledged_writes_survive_a_link_that_drops_and_delays() {
    let mut cluster = TestCluster::launch(seed(), Timing::default(), memory).await;
    cluster.network.faults(NetworkFaults { drop_percent: 5, delay_ms_max: 8 });
    cluster.write(&[1, 2, 3], "w", 300).await;
    cluster.network.faults(NetworkFaults::default());
    cluster.settled().await;
    cluster.check();
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_deposed_leader_gives_up_what_was_never_agreed_on() {
    let mut cluster = TestCluster::launch(seed(), Timing::default(), memory).await;
    cluster.write(&[1, 2, 3], "before", 32).await;
    let deposed = cluster.leader_among(&[1, 2, 3]).await;
    cluster.network.part(deposed);
    // These entries reach the log of the isolated leader only.
    let raft_node = cluster.raft_nodes[&deposed].clone();
    let deleted: Vec<_> = (0..8)
        .map(|number| {
            let raft_node = raft_node.clone();
            tokio::spawn(async move { raft_node.propose(&put(&format!("doomed{number}"))).await })
        })
        .collect();
    cluster.write(&others(deposed), "after", 32).await;
    cluster.network.heal();
    cluster.settled().await;
    for outcome in deleted {
        assert!(outcome.await.unwrap().is_err(), "a write was acknowledged without a quorum");
    }
    let left = cluster.raft_nodes[&deposed]
        .applied_state()
        .read(|view, position| {
            let deleted = RangeRequest { key: "doomed".into(), range_end: "doomee".into(), ..RangeRequest::default() };
            Ok(state_machine::range(view, position, &deleted, RangeOptions::default())?.unwrap().count)
        })
        .unwrap();
    assert_eq!(left, 0);
    cluster.check();
    cluster.stop().await;
}

/// The log is purged before the member returns, so it needs a snapshot.
async fn lagging(data_dir: impl Fn(u64) -> Arc<dyn DataDir>) {
    let timing = Timing { snapshot_entries: 50, log_kept: 10, ..Timing::default() };
    let mut cluster = TestCluster::launch(seed(), timing, data_dir).await;
    cluster.write(&[1, 2, 3], "early", 16).await;
    let leader = cluster.leader_among(&[1, 2, 3]).await;
    let lagging = others(leader)[0];
    cluster.network.part(lagging);
    cluster.write(&others(lagging), "late", 300).await;
    let leader = cluster.leader_among(&others(lagging)).await;
    let known = cluster.raft_nodes[&lagging].status().last_index;
    cluster.raft_nodes[&leader]
        .raft()
        .wait(Some(PATIENCE))
        .metrics(|metrics| metrics.purged.is_some_and(|purged| purged.index() > known), "the log is purged")
        .await
        .unwrap();
    cluster.network.heal();
    cluster.settled().await;
    assert!(cluster.network.snapshots_sent() > 0, "the member caught up without a snapshot");
    cluster.check();
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_lagging_member_is_filled_by_a_snapshot_in_memory() {
    lagging(memory).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_lagging_member_is_filled_by_a_snapshot_on_rocksdb() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().to_owned();
    lagging(move |id| Arc::new(RocksDataDir::open(&path.join(id.to_string()), &Tuning::state()).unwrap())).await;
}

/// A leader that was cut off does not know members that joined since. A member that is told it was removed stops for
/// good.
#[tokio::test(flavor = "multi_thread")]
async fn only_a_leader_with_a_quorum_says_who_was_removed() {
    let mut cluster = TestCluster::launch(seed(), Timing::default(), memory).await;
    cluster.write(&[1, 2, 3], "w", 16).await;
    let leader = cluster.leader_among(&[1, 2, 3]).await;
    let raft_node = cluster.raft_nodes[&leader].clone();
    assert_eq!(raft_node.check_requester(others(leader)[0]).await, Ok(()));
    assert_eq!(raft_node.check_requester(4).await, Err(EtcdError::MemberRemoved));
    cluster.network.part(leader);
    assert_ne!(raft_node.check_requester(4).await, Err(EtcdError::MemberRemoved));
    cluster.stop().await;
}

/// As left by a leader that crashes between the two steps of joint consensus.
#[tokio::test(flavor = "multi_thread")]
async fn a_change_of_members_left_half_done_is_completed_by_whoever_leads() {
    let mut cluster = TestCluster::launch(seed(), Timing::default(), memory).await;
    cluster.write(&[1, 2, 3], "w", 16).await;
    let leader = cluster.leader_among(&[1, 2, 3]).await;
    let leaving = others(leader)[0];
    let raft_node = cluster.raft_nodes[&leader].clone();
    let nodes: BTreeMap<u64, Peer> = raft_node.members().into_iter().map(|(id, peer, _)| (id, peer)).collect();
    let (before, after) = (BTreeSet::from([1, 2, 3]), BTreeSet::from_iter(others(leaving)));
    let both = Membership::new(vec![before, after.clone()], nodes).unwrap();
    raft_node.raft().append_membership(both, EntryPayload::Blank, []).await.unwrap();
    let completed = async {
        let mut seen = BTreeMap::new();
        while raft_node.members().len() > 2 {
            for raft_node in cluster.raft_nodes.values() {
                let known = seen.get(&raft_node.id()).copied().flatten();
                seen.insert(raft_node.id(), raft_node.finish_membership_change(known).await);
            }
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    };
    tokio::time::timeout(PATIENCE, completed).await.expect("two sets of members agree on everything still");
    assert_eq!(raft_node.members().into_iter().map(|(id, ..)| id).collect::<BTreeSet<_>>(), after);
    cluster.write(&others(leaving), "x", 16).await;
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_is_a_voter_only_after_both_steps_of_its_promotion() {
    let mut cluster = TestCluster::launch(seed(), Timing::default(), memory).await;
    cluster.write(&[1, 2, 3], "w", 1).await;
    let leader = cluster.raft_nodes[&cluster.leader_among(&[1, 2, 3]).await].clone();
    let member = cluster.raft_nodes[&others(leader.id())[0]].clone();
    let nodes: BTreeMap<u64, Peer> = leader.members().into_iter().map(|(id, peer, _)| (id, peer)).collect();
    let (all, without) = (BTreeSet::from([1, 2, 3]), BTreeSet::from_iter(others(member.id())));
    let steps = [
        (vec![all.clone(), without.clone()], false),
        (vec![without.clone()], false),
        (vec![without, all.clone()], false),
        (vec![all], true),
    ];
    for (configs, votes) in steps {
        let membership = Membership::new(configs.clone(), nodes.clone()).unwrap();
        let appended = leader.raft().append_membership(membership, EntryPayload::Blank, []).await.unwrap();
        for raft_node in [&leader, &member] {
            let wait = raft_node.raft().wait(Some(PATIENCE));
            wait.applied_index_at_least(Some(appended.log_id.index()), "the membership").await.unwrap();
        }
        assert_eq!(futures::poll!(std::pin::pin!(member.until_voter())).is_ready(), votes, "{configs:?}");
    }
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn all_members_losing_power_lose_nothing_acknowledged() {
    let data_dirs: BTreeMap<u64, MemoryDataDir> = (1..=3).map(|id| (id, MemoryDataDir::new())).collect();
    let mut cluster = TestCluster::launch(seed(), Timing::default(), |id| Arc::new(data_dirs[&id].clone())).await;
    cluster.write(&[1, 2, 3], "w", 100).await;
    for id in 1..=3 {
        cluster.crash(id, &data_dirs[&id]).await;
        data_dirs[&id].cut_power();
    }
    for id in 1..=3 {
        cluster.start(id).await;
    }
    cluster.write(&[1, 2, 3], "x", 16).await;
    cluster.settled().await;
    cluster.check();
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_that_stops_lets_go_of_those_who_wait_for_an_entry() {
    let cluster = TestCluster::launch(seed(), Timing::default(), memory).await;
    let applied_state = cluster.raft_nodes[&1].applied_state().clone();
    let waiting = tokio::spawn(async move { applied_state.wait_applied(u64::MAX).await });
    cluster.stop().await;
    let outcome = tokio::time::timeout(PATIENCE, waiting).await.expect("it waits for ever").unwrap();
    assert_eq!(outcome, Err(EtcdError::Stopped));
}

#[tokio::test(flavor = "multi_thread")]
async fn changes_of_the_members_that_come_together_are_made_one_after_the_other() {
    let mut cluster = TestCluster::launch(seed(), Timing::default(), memory).await;
    cluster.write(&[1, 2, 3], "w", 16).await;
    let leader = cluster.leader_among(&[1, 2, 3]).await;
    let raft_node = &cluster.raft_nodes[&leader];
    let peer = Some(Peer { peer_urls: vec!["http://m4".into()], ..Peer::default() });
    let removed = others(leader)[0];
    let changes = [Change::Remove(removed), Change::Add(Joiner { member_id: 4, peer }), Change::Remove(4)];
    let outcomes = futures::future::join_all(changes.map(|change| raft_node.change_members_as_leader(change))).await;
    assert!(outcomes.iter().all(|outcome| matches!(outcome, Ok(Some(_)))), "{outcomes:?}");
    assert_eq!([removed, 4, leader].map(|id| raft_node.is_member(id)), [false, false, true]);
    cluster.stop().await;
}

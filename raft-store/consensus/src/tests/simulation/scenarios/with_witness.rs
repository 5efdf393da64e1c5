//! Two members and a witness.

use std::{thread, time::Duration};

use proto::{
    etcdserverpb::PutRequest,
    forestay::raft::v1::{Command, WitnessState, command::Action},
};

use super::{
    super::{hosts::Host, lease_clock::LeaseClock, witness::WITNESS},
    Call, Scene,
};
use state_machine::EtcdError;

/// Passes the ids of leader and follower.
fn play(scenario: fn(Scene, u64, u64)) {
    let run = move || {
        let mut scene = Scene::led(true);
        let (leader, follower) = (scene.host(true).id, scene.host(false).id);
        scene.write(leader, 3);
        scenario(scene, leader, follower);
    };
    thread::spawn(run).join().unwrap();
}

impl Scene {
    fn at(&mut self, id: u64) -> &mut Host {
        &mut self.hosts[id as usize - 1]
    }

    fn start(&mut self, id: u64) {
        let net = self.net.clone();
        self.at(id).start(&net, &LeaseClock::default(), None);
    }

    fn stored(&mut self) -> WitnessState {
        self.at(WITNESS).witness.as_ref().unwrap().stored()
    }

    fn finish(&mut self, id: u64, task: impl Future<Output = ()> + Send + 'static) {
        let task = self.at(id).life.as_ref().unwrap().spawn(task);
        self.until("the request is answered", |_| task.is_finished());
        futures::FutureExt::now_or_never(task).unwrap().unwrap();
    }

    /// Writes through a member, once there is a leader. Returns the revision.
    fn write(&mut self, id: u64, count: usize) -> i64 {
        let raft_node = self.at(id).raft_node().unwrap().clone();
        self.finish(id, async move {
            while raft_node.read_barrier().await.is_err() {
                tokio::time::sleep(Duration::from_millis(10)).await;
            }
            let put = Command { action: Some(Action::Put(PutRequest { key: "k".into(), ..PutRequest::default() })) };
            for _ in 0..count {
                raft_node.propose(&put).await.unwrap();
            }
        });
        self.at(id).position().unwrap().revision
    }
}

#[test]
fn a_slow_member_has_every_write_when_the_leader_is_lost() {
    play(|mut scene, leader, follower| {
        let before = scene.stored();
        scene.at(follower).data_dir.log.set_fault(Some(engine::Fault::Slow(Duration::from_millis(20))));
        let revision = scene.write(leader, 20);
        assert_eq!(scene.stored(), before, "the witness writes although both members run");
        scene.at(leader).crash(Some(0));
        assert_eq!(scene.write(follower, 1), revision + 1);
    });
}

#[test]
fn a_member_that_missed_writes_leads_only_after_it_has_caught_up() {
    play(|mut scene, leader, follower| {
        scene.at(follower).crash(Some(0));
        let revision = scene.write(leader, 60);
        scene.at(leader).crash(Some(0));
        scene.at(WITNESS).crash(Some(0));
        scene.start(WITNESS);
        scene.start(follower);
        scene.calls.clear();
        scene.until("it campaigns in vain", |scene| scene.arrived(|call| matches!(call, Call::Witness(_))) >= 5);
        let required = scene.stored().required.unwrap();
        let behind = scene.at(follower).raft_node().unwrap();
        assert!(!behind.is_leader() && !behind.has_log_up_to(&required));

        scene.start(leader);
        assert_eq!(scene.write(follower, 1), revision + 1);
        scene.at(leader).crash(Some(0));
        assert_eq!(scene.write(follower, 1), revision + 2);
    });
}

#[test]
fn a_witness_that_was_away_for_long_counts_again() {
    play(|mut scene, leader, follower| {
        scene.at(WITNESS).crash(Some(0));
        // More than the log keeps.
        let revision = scene.write(leader, 100);
        scene.start(WITNESS);
        scene.at(follower).crash(Some(0));
        assert_eq!(scene.write(leader, 1), revision + 1);
    });
}

#[test]
fn leadership_passes_over_the_witness() {
    play(|mut scene, leader, follower| {
        let raft_node = scene.at(leader).raft_node().unwrap().clone();
        scene.finish(leader, async move {
            let within = Duration::from_secs(3);
            assert_eq!(raft_node.transfer_leadership(Some(WITNESS), within).await, Err(EtcdError::BadTransferee));
            raft_node.transfer_leadership(None, within).await.unwrap();
            assert_eq!(raft_node.leader(), Some(follower));
        });
    });
}

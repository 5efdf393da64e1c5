//! Faults at every step of every registered operation, and the records of version 0.3.

use forestay_operations::{Blocked, Error, Next, Write};
use forestay_pki::keyring::{Rotation, SecretsKey, Stage};
use jiff::Timestamp;
use prost::Message;
use proto::forestay::cluster::v1::{Upgrade, upgrade::Phase};

use super::{
    OPERATIONS,
    rotation::{BACKGROUND_ID, KeyRotation, State},
    settings::SettingsChange,
    simulation::{Fault, MACHINES, MASTERS, Registered, Simulation, WITNESS, sample_upgrade},
    upgrade,
    upgrade_operation::{self, RollingUpgrade},
};

const CA_ROTATION: Registered = &KeyRotation(Rotation::Authorities);

/// `None` if the operation ends within so many rounds.
async fn running_for(operation: Registered, rounds: usize) -> Option<Simulation> {
    let mut cluster = Simulation::new();
    cluster.start(operation, 0).await.unwrap();
    for _ in 0..rounds {
        cluster.round().await;
    }
    cluster.is_running().await.then_some(cluster)
}

/// A cluster for each round of the operation.
async fn at_each_round(operation: Registered) -> Vec<Simulation> {
    let mut clusters = Vec::new();
    while let Some(cluster) = running_for(operation, clusters.len()).await {
        clusters.push(cluster);
    }
    assert!(!clusters.is_empty());
    clusters
}

async fn abort(cluster: &Simulation) {
    let view = cluster.view().await;
    let mut aborted = upgrade_operation::last(&view).unwrap();
    upgrade::fail(&mut aborted, Vec::new());
    cluster.engines[0].commit(&view, upgrade_operation::publish(&aborted).writes).await.unwrap();
}

async fn put(cluster: &Simulation, key: &str, value: impl Into<Vec<u8>>) {
    cluster.write(Write::Put(key.to_owned(), value.into())).await;
}

#[tokio::test]
async fn idle_cluster_writes_nothing() {
    let mut cluster = Simulation::new();
    cluster.finish().await;
    assert_eq!((cluster.store.revision(), cluster.engines[0].status().await), (1, None));
}

#[tokio::test]
async fn upgrade_waits_for_a_resync_but_meets_its_deadline() {
    let mut cluster = running_for(&RollingUpgrade, 0).await.unwrap();
    cluster.world.lock().resyncing_volumes.push("data".to_owned());
    for _ in 0..20 {
        cluster.round().await;
    }
    assert!(cluster.is_running().await);
    assert!(cluster.world.lock().machines.iter().all(|machine| machine.build == 0));
    cluster.finish().await;
    assert!(cluster.world.lock().machines.iter().all(|machine| machine.build != 0));
}

#[tokio::test]
async fn crash_or_repetition_of_any_step_does_not_change_the_result() {
    for &operation in OPERATIONS {
        let mut undisturbed = running_for(operation, 0).await.unwrap();
        let expected = undisturbed.finish().await;
        assert_ne!(expected, Simulation::new().finish().await, "{} has no effect", operation.name());
        let writes = undisturbed.world.lock().writes;
        for fault in
            (0..writes).flat_map(|at| [Fault::CrashBefore, Fault::CrashAfter, Fault::Repeat].map(|it| (at, it)))
        {
            let mut cluster = Simulation::new();
            cluster.world.lock().fault = Some(fault);
            // A command is repeated only if it crashed before its request was stored.
            while cluster.start(operation, 0).await.is_err() && !cluster.is_running().await {}
            assert_eq!(cluster.finish().await, expected, "{} with {fault:?}", operation.name());
            assert_eq!(cluster.world.lock().fault, None);
        }
    }
}

#[tokio::test]
async fn only_one_of_two_simultaneous_operations_starts() {
    for pair in OPERATIONS.iter().flat_map(|one| OPERATIONS.iter().map(|other| [*one, *other])) {
        let mut cluster = Simulation::new();
        let (winner, loser) = match tokio::join!(cluster.start(pair[0], 0), cluster.start(pair[1], 1)) {
            (Ok(()), Err(Error::Conflict)) => (pair[0], pair[1]),
            (Err(Error::Conflict), Ok(())) => (pair[1], pair[0]),
            results => panic!("{:?}: {results:?}", pair.map(|it| it.name())),
        };
        let mut in_sequence = running_for(winner, 0).await.unwrap();
        assert_eq!(cluster.finish().await, in_sequence.finish().await);
        cluster.start(loser, 1).await.unwrap();
        in_sequence.start(loser, 0).await.unwrap();
        assert_eq!(cluster.finish().await, in_sequence.finish().await);
    }
}

#[tokio::test]
async fn running_operation_is_shown_and_excludes_the_others_at_every_step() {
    for &operation in OPERATIONS {
        for mut cluster in at_each_round(operation).await {
            assert_eq!(cluster.engines[2].status().await.unwrap().name, operation.name());
            for &other in OPERATIONS {
                match cluster.start(other, 1).await {
                    Err(Error::Busy { message }) => assert!(message.contains(operation.name()), "{message}"),
                    result => assert!(result.is_ok() && other.name() == operation.name() && other.is_replaceable()),
                }
            }
            cluster.finish().await;
        }
    }
}

#[tokio::test]
async fn restarts_for_other_reasons_never_overlap_with_an_operation() {
    for &operation in OPERATIONS {
        for mut cluster in at_each_round(operation).await {
            cluster.world.lock().machines[..MASTERS].iter_mut().for_each(|master| master.wants_restart = true);
            cluster.finish().await;
            assert!(cluster.world.lock().machines.iter().all(|machine| !machine.wants_restart));
        }
    }
}

#[tokio::test]
async fn removing_a_lost_master_releases_the_record_and_the_lock() {
    for &operation in OPERATIONS {
        for mut cluster in at_each_round(operation).await {
            let lost: usize = cluster.view().await.lock_holder().map_or(0, |(id, _)| id.parse().unwrap());
            cluster.world.lock().machines[lost].is_offline = true;
            cluster.round().await;
            cluster.world.lock().machines[lost].is_removed = true;
            cluster.finish().await;
        }
    }
}

#[tokio::test]
async fn offline_machine_does_not_block_other_operations_forever() {
    for &operation in OPERATIONS {
        for offline in 1..MACHINES.len() {
            let mut cluster = running_for(operation, 0).await.unwrap();
            cluster.world.lock().machines[offline].is_offline = true;
            cluster.finish().await;
            cluster.start(&SettingsChange, 0).await.unwrap();
            cluster.world.lock().machines[offline].is_offline = false;
            cluster.finish().await;
            assert!(cluster.world.lock().machines[..MASTERS].iter().all(|master| master.settings > 0));
        }
    }
}

#[tokio::test]
async fn operation_ends_while_a_voter_is_down_and_its_return_causes_no_overlap() {
    // The short outage ends during the rollback of an upgrade.
    const SHORT: usize = 35;
    const LONG: usize = 150;
    for &operation in OPERATIONS {
        for (lost, rounds) in [(0, SHORT), (0, LONG), (WITNESS, SHORT), (WITNESS, LONG)] {
            for start in (0..).step_by(3) {
                let Some(mut cluster) = running_for(operation, start).await else { break };
                cluster.world.lock().machines[lost].is_offline = true;
                let mut left = rounds;
                while left > 0 && cluster.is_running().await {
                    cluster.round().await;
                    left -= 1;
                }
                assert!(rounds == SHORT || left > 0, "{} waits for {}", operation.name(), MACHINES[lost]);
                cluster.world.lock().machines[lost].is_offline = false;
                assert!(cluster.finish().await.iter().all(|machine| machine.contains("trial=false")));
            }
        }
    }
}

#[tokio::test]
async fn restored_record_blocks_nothing() {
    for &operation in OPERATIONS {
        let mut cluster = running_for(operation, 4).await.unwrap();
        cluster.world.lock().cluster_id += 1;
        assert!(!cluster.is_running().await, "{}", operation.name());
        cluster.finish().await;
    }
}

#[tokio::test]
async fn aborted_upgrade_rolls_back_one_voter_at_a_time() {
    for mut cluster in at_each_round(&RollingUpgrade).await {
        abort(&cluster).await;
        cluster.world.lock().machines[1].is_0_3 = true;
        assert!(cluster.finish().await.iter().all(|machine| machine.starts_with("build=0 trial=false")));
    }
}

#[tokio::test]
async fn crash_or_repetition_during_a_rollback_does_not_change_the_result() {
    let rolling_back = async || {
        let mut cluster = running_for(&RollingUpgrade, 0).await.unwrap();
        while upgrade_operation::last(&cluster.view().await).unwrap().accepted as usize <= WITNESS {
            cluster.round().await;
        }
        abort(&cluster).await;
        cluster.world.lock().writes = 0;
        cluster
    };
    let mut undisturbed = rolling_back().await;
    let expected = undisturbed.finish().await;
    let writes = undisturbed.world.lock().writes;
    for fault in (0..writes).flat_map(|at| [Fault::CrashBefore, Fault::CrashAfter, Fault::Repeat].map(|it| (at, it))) {
        let mut cluster = rolling_back().await;
        cluster.world.lock().fault = Some(fault);
        assert_eq!(cluster.finish().await, expected, "{fault:?}");
    }
}

#[tokio::test]
async fn one_upgrade_waits_for_a_settings_change() {
    for mut cluster in at_each_round(&SettingsChange).await {
        let view = upgrade_operation::admit(&cluster.engines[1]).await.unwrap();
        upgrade_operation::start(&cluster.engines[1], &view, &sample_upgrade(&view)).await.unwrap();
        assert!(matches!(upgrade_operation::admit(&cluster.engines[1]).await, Err(Error::Busy { .. })));
        while cluster.world.lock().machines[..MASTERS].iter().any(|master| master.settings == 0) {
            assert_eq!(cluster.engines[0].status().await.unwrap().name, "settings change");
            cluster.round().await;
        }
        assert!(cluster.finish().await[..MASTERS].iter().all(|it| it.starts_with("build=1 trial=false settings=1")));
    }
}

#[tokio::test]
async fn background_rotation_yields_to_any_request() {
    for &operation in OPERATIONS {
        let (cluster, rotation) = (Simulation::new(), KeyRotation(Rotation::Encryption));
        let step = State { id: BACKGROUND_ID, ..State::default() }.step();
        cluster.engines[0].start(&cluster.view().await, &rotation, Some("0".to_owned()), step).await.unwrap();
        assert!(cluster.is_running().await);
        cluster.start(operation, 1).await.unwrap();
    }
}

#[tokio::test]
async fn rotation_pauses_for_an_offline_node_unless_it_is_forced() {
    let mut cluster = running_for(CA_ROTATION, 0).await.unwrap();
    cluster.world.lock().machines[MACHINES.len() - 1].is_offline = true;
    assert!(cluster.finish().await[0].ends_with("keys=(3, NewSigns, 0, 0)"));
    let view = cluster.view().await;
    let State { error, last_generation, timeout, .. } = State::of(&view);
    assert!(error.starts_with("the rotation timed out:\n  node n is offline") && error.contains("--force"), "{error}");

    let forced = State { last_generation, timeout, is_forced: true, ..State::default() };
    cluster.engines[1].start(&view, CA_ROTATION, Some("1".to_owned()), forced.step()).await.unwrap();
    assert!(cluster.finish().await[0].ends_with("keys=(5, Idle, 0, 1)"));
    let expected = [
        Stage::NewSigns.describe(),
        "continuing despite the following:\n  node n is offline",
        Stage::OldDropped.describe(),
    ];
    assert_eq!(State::of(&cluster.view().await).messages, expected);
}

#[tokio::test]
async fn overlapping_upgrade_and_settings_change_of_0_3_are_completed() {
    let mut cluster = Simulation::new();
    cluster.world.lock().machines[1].is_0_3 = true;
    let head = Upgrade { phase: Phase::Rolling.into(), ..sample_upgrade(&cluster.view().await) };
    put(&cluster, "/forestay/upgrade/id", head.id.clone()).await;
    put(&cluster, "/forestay/upgrade/head", head.encode_to_vec()).await;
    put(&cluster, "/registry/forestay/settings/changed", r#"{"generation":1,"values":{"eviction-seconds":"9"}}"#).await;
    put(&cluster, "/registry/forestay/settings/restarting", r#""2""#).await;
    assert!(matches!(cluster.start(CA_ROTATION, 0).await, Err(Error::Busy { .. })));
    assert_eq!(cluster.engines[0].lock_restart(None).await.unwrap(), Some(Blocked::Restarting("m2".to_owned())));
    cluster.round().await;
    assert!(cluster.engines[0].status().await.unwrap().waiting_for[0].starts_with("master m2 is restarting"));

    assert!(
        cluster.finish().await[..MASTERS].iter().all(|it| it.starts_with("build=1 trial=false settings=1 restarts=2"))
    );
    let head = Upgrade::decode(cluster.view().await.value("/forestay/upgrade/head").unwrap()).unwrap();
    assert_eq!(head.phase(), Phase::Succeeded);
}

#[tokio::test]
async fn settings_and_lock_are_stored_as_0_3_reads_them() {
    let view = running_for(&SettingsChange, 1).await.unwrap().view().await;
    assert_eq!(view.value("/registry/forestay/settings/changed").unwrap(), br#"{"generation":1,"values":{}}"#);
    assert_eq!(view.value("/registry/forestay/settings/restarting").unwrap(), br#""0""#);
}

#[tokio::test]
async fn upgrade_that_0_3_ends_releases_the_record() {
    let mut cluster = running_for(&RollingUpgrade, 1).await.unwrap();
    let before = cluster.view().await;
    let running = upgrade_operation::last(&before).unwrap();
    let ended = Upgrade { phase: Phase::Failed.into(), reports: Vec::new(), ..running.clone() };
    put(&cluster, "/forestay/upgrade/head", ended.encode_to_vec()).await;
    let outdated = Next::Step(upgrade_operation::publish(&running), None);
    assert!(matches!(cluster.engines[0].apply(&before, &RollingUpgrade, outdated).await, Err(Error::Conflict)));
    assert!(!cluster.is_running().await);
    cluster.finish().await;
}

#[tokio::test]
async fn unfinished_rotation_of_0_3_is_continued_by_its_own_command_only() {
    let (mut cluster, now) = (Simulation::new(), Timestamp::UNIX_EPOCH);
    let begun = cluster.world.lock().machines[0].keyrings.present.with_key(SecretsKey::generate(now), now);
    cluster.world.lock().machines[0].keyrings.present = begun;
    cluster.start(CA_ROTATION, 0).await.unwrap();
    assert!(cluster.finish().await[2].ends_with("keys=(2, KeyAdded, 1, 0)"));
    assert!(State::of(&cluster.view().await).error.starts_with("another rotation is unfinished"));
    cluster.start(&KeyRotation(Rotation::Encryption), 1).await.unwrap();
    assert!(cluster.finish().await[2].ends_with("keys=(5, Idle, 1, 0)"));
}

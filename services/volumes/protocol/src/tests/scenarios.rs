//! What the volume does while a fault lasts.

use super::cluster::Cluster;
use crate::{State, Wait, Writer};

/// A cluster in which `survivor` has written alone since the other node lost power.
fn degraded(survivor: usize) -> Cluster {
    let mut cluster = Cluster::paired();
    cluster.reboot(1 - survivor);
    assert_eq!(cluster.run(&[survivor]), Some(survivor));
    cluster
}

#[test]
fn survivor_continues_alone_even_after_its_own_reboot() {
    for survivor in [0, 1] {
        let mut cluster = degraded(survivor);
        cluster.reboot(survivor);
        assert_eq!(cluster.run(&[survivor]), Some(survivor));
        assert!(cluster.recovers());
    }
}

#[test]
fn live_primary_wins_a_partition() {
    let mut cluster = Cluster::paired();
    cluster.kernels.cut(0);
    for _ in 0..60 {
        assert_eq!(cluster.tick(&[1], true), None);
        cluster.tick(&[0], true);
    }
    assert!(cluster.kernels.write(0));
}

#[test]
fn restart_of_the_processes_changes_nothing() {
    let mut cluster = Cluster::paired();
    let record = cluster.record.clone();
    (0..2).for_each(|i| cluster.restart(i));
    assert!((0..60).all(|second| cluster.tick(&[0, 1], second > 30) == Some(0)));
    assert_eq!(cluster.record, record);
}

#[test]
fn isolated_primary_kills_its_users_and_resumes_with_the_link() {
    let mut cluster = Cluster::paired();
    cluster.kernels.cut(0);
    assert!((0..20).all(|_| cluster.tick(&[0], false).is_none()));
    assert!(!cluster.kernels.nodes[0].has_users);
    assert!((0..3).any(|_| cluster.tick(&[0, 1], false) == Some(0)));
}

#[test]
fn failed_disk_leaves_the_volume_on_the_other_node() {
    for failed in [0, 1] {
        let mut cluster = Cluster::paired();
        cluster.kernels.nodes[failed].detach();
        assert_eq!((0..6).fold(None, |_, _| cluster.tick(&[0, 1], true)), Some(1 - failed));
        assert_ne!(cluster.record.state, State::Paired);
        assert!(cluster.recovers());
    }
}

/// The kernel would never complete the suspended writes that it had not sent.
#[test]
fn repaired_peer_does_not_connect_to_a_frozen_owner() {
    let mut cluster = Cluster::paired();
    cluster.kernels.nodes[1].detach();
    cluster.run(&[1]);
    cluster.kernels.notice(0);
    cluster.kernels.handshake(0, 1);
    assert!(!cluster.kernels.write(0));
    assert!(cluster.recovers());
}

#[test]
fn failed_secondary_stops_writes_until_the_store_answers() {
    let mut cluster = Cluster::paired();
    cluster.kernels.nodes[1].detach();
    assert_eq!(cluster.tick(&[0], false), None);
    assert_eq!(cluster.run(&[0]), Some(0));
}

#[test]
fn rebooted_copy_waits_until_it_is_forced() {
    let mut cluster = Cluster::paired();
    (0..2).for_each(|i| cluster.reboot(i));
    assert_eq!(cluster.run(&[1]), None);
    assert_eq!(cluster.processes[1].waiting, Some(Wait::PossiblyStale));
    cluster.change(Writer::Administrator, cluster.record.forced("b"));
    assert_eq!(cluster.run(&[0, 1]), Some(1));
    assert_eq!(cluster.processes[0].waiting, Some(Wait::NotMember));
}

#[test]
fn forcing_an_unusable_copy_can_be_reversed() {
    let mut cluster = degraded(0);
    cluster.change(Writer::Controller, cluster.record.with_peer(Some("c")));
    cluster.run(&[2]);
    cluster.change(Writer::Administrator, cluster.record.forced("c"));
    assert_eq!(cluster.run(&[0, 2]), None);
    assert_eq!(cluster.processes[2].waiting, Some(Wait::IncompleteCopy));
    cluster.change(Writer::Administrator, cluster.record.forced("a"));
    assert_eq!(cluster.run(&[0, 2]), Some(0));
    assert!(!cluster.kernels.lost);
}

#[test]
fn loser_discards_its_unacknowledged_writes() {
    let mut cluster = degraded(1);
    cluster.kernels.nodes[0].ahead = true;
    assert!(cluster.recovers());
}

#[test]
fn switchover_exchanges_the_roles_in_two_writes() {
    let mut cluster = Cluster::paired();
    cluster.change(Writer::Controller, cluster.record.with_switchover(true));
    let expected = cluster.record.handed_over().touched();
    assert_eq!(cluster.run(&[0, 1]), Some(1));
    assert_eq!(cluster.record, expected);
}

#[test]
fn restored_record_does_not_overwrite_a_later_copy() {
    let mut cluster = degraded(0);
    let backup = cluster.record.clone();
    cluster.change(Writer::Controller, backup.with_peer(Some("b")));
    assert!(cluster.recovers());
    cluster.reboot(0);
    assert_eq!(cluster.run(&[1]), Some(1));
    cluster.record = backup.restored("second");
    assert_eq!(cluster.run(&[0, 1]), None);
    assert_eq!(cluster.processes[1].waiting, Some(Wait::WrongCopy));
    cluster.change(Writer::Administrator, cluster.record.forced("b"));
    assert_eq!(cluster.run(&[0, 1]), Some(1));
    assert!(!cluster.kernels.lost);
}

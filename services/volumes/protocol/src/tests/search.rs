//! Seeded sequences of faults, each followed by a period without any.

use std::time::Duration;

use super::cluster::{Cluster, NAMES, Rule};
use crate::{State, Writer};

const SEEDS: u64 = 4000;
const PHASES: usize = 12;
const PHASE_EVENTS: usize = 50;

#[derive(Clone, Copy, Debug)]
enum Event {
    Step,
    StepWithoutStore,
    Deliver,
    Notice,
    Handshake,
    FinishResync,
    Write,
    Wait,
}

#[derive(Clone, Copy, Debug)]
enum Fault {
    Link,
    Power,
    Disk,
    Process,
    Switchover,
    Growth,
    Replacement,
    Restore,
}

/// A linear congruential generator, so that seeds do not depend on a library's version.
struct Random(u64);

impl Random {
    fn pick<T: Copy>(&mut self, choices: &[T]) -> T {
        self.0 = self.0.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        choices[(self.0 >> 33) as usize % choices.len()]
    }
}

#[test]
fn faults_lose_no_write_and_the_volume_recovers() {
    let start = Cluster::paired();
    for seed in 0..SEEDS {
        let mut cluster = disturb(&start, seed);
        assert!(cluster.recovers(), "seed {seed}: {cluster:?}");
    }
}

#[test]
fn removing_a_rule_loses_writes() {
    use Rule::*;
    for rule in [Fencing, Restart, DisconnectBeforeClaim, CompareAndSwap, KillBeforeResume, NoClaimAfterRestore] {
        let mut start = Cluster::paired();
        (start.without, start.kernels.fencing) = (Some(rule), rule != Fencing);
        assert!((0..SEEDS).any(|seed| disturb(&start, seed).kernels.lost), "no loss without {rule:?}");
    }
}

/// The link must fail just as a resync ends, which too few seeds reach. The owner's process is stopped throughout.
#[test]
fn connecting_without_a_write_loses_writes() {
    for without in [None, Some(Rule::WriteBeforeConnect)] {
        let mut cluster = Cluster::paired();
        cluster.without = without;
        cluster.kernels.nodes[1].detach();
        cluster.kernels.notice(0);
        assert!(cluster.kernels.write(0));
        cluster.run(&[1]);
        cluster.kernels.notice(0);
        cluster.kernels.handshake(0, 1);
        cluster.kernels.finish_resync(1);
        cluster.kernels.cut(0);
        cluster.kernels.notice(0);
        cluster.kernels.write(0);
        cluster.run(&[1]);
        assert_eq!(cluster.kernels.lost, without.is_some());
    }
}

/// Each phase begins with a fault and omits some events, which amounts to pauses, partitions and loss of quorum.
fn disturb(start: &Cluster, seed: u64) -> Cluster {
    use {Event::*, Fault::*};
    let (mut cluster, mut random) = (start.clone(), Random(seed));
    let faults = [(); 4].map(|()| {
        random.pick(&[Link, Link, Power, Power, Disk, Disk, Process, Switchover, Growth, Replacement, Restore])
    });
    let nodes = if faults.iter().any(|fault| matches!(fault, Replacement)) { &[0, 1, 2][..] } else { &[0, 1] };
    let mut backup = cluster.record.clone();
    for phase in 0..PHASES {
        if cluster.record.state == State::Paired && cluster.record.pairing() != backup.pairing() {
            backup = cluster.record.clone();
        }
        let (i, record) = (random.pick(nodes), &cluster.record);
        match random.pick(&faults) {
            _ if random.pick(&[true, false, false]) => {}
            Link => cluster.kernels.cut(i),
            Power => cluster.reboot(i),
            Disk => cluster.kernels.nodes[i].detach(),
            Growth => cluster.change(Writer::Controller, record.grown(record.size_bytes + 1)),
            Process => cluster.restart(i),
            Switchover => cluster.change(Writer::Controller, record.with_switchover(!record.switchover)),
            Replacement if record.can_change_peer() && record.owner != NAMES[i] => {
                cluster.change(Writer::Controller, record.with_peer(Some(NAMES[i])));
            }
            Restore if cluster.without == Some(Rule::NoClaimAfterRestore) => cluster.record = backup.clone(),
            Restore if record.pairing() == backup.pairing() => cluster.record = backup.restored(&phase.to_string()),
            Replacement | Restore => {}
        }
        let mut events = vec![(Wait, 0)];
        for &i in nodes {
            events.extend(std::iter::repeat_n((Step, i), random.pick(&[0, 2, 6, 6])));
            for event in [StepWithoutStore, Deliver, Notice, Handshake, FinishResync, Write] {
                events.extend(random.pick(&[None, Some((event, i))]));
            }
        }
        for _ in 0..PHASE_EVENTS {
            match random.pick(&events) {
                (Step, i) => cluster.step(i, true),
                (StepWithoutStore, i) => cluster.step(i, false),
                (Deliver, i) => cluster.deliver(i),
                (Notice, i) => cluster.kernels.notice(i),
                (Handshake, i) => cluster.kernels.handshake(i, (i + 1) % nodes.len()),
                (FinishResync, i) => cluster.kernels.finish_resync(i),
                (Write, i) => drop(cluster.kernels.write(i)),
                (Wait, _) => cluster.now += Duration::from_secs(random.pick(&[3, 3, 20])),
            }
        }
    }
    cluster
}

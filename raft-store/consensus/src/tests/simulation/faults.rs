//! Faults that a seed selects: network, crashes, pauses, clocks and disks.

use std::time::Duration;

use rand::{RngExt, rngs::StdRng};

use super::network::NetworkFaults;

/// One fault, or its repair.
#[derive(Clone, Debug)]
pub enum Fault {
    NetworkFaults(NetworkFaults),
    /// Isolates this host in both directions.
    Part(u64),
    /// The host receives nothing.
    Deafen(u64),
    /// Nothing the host sends arrives.
    Mute(u64),
    /// Separates these two hosts.
    Split(u64, u64),
    Heal,
    /// Kills the process and restarts it after this many ticks.
    Kill(u64, u64),
    /// Cuts the power; the disk has written this part, in thousandths, of the unsynced data.
    CutPower(u64, u64, u32),
    CutAllPower(u32),
    /// Power fails during the next sync of the log.
    Tear(u64, u64, u32),
    /// Suspends the host, including its clock, for this many ticks.
    Pause(u64, u64),
    /// The clock jumps ahead.
    Jump(u64, Duration),
    /// Clock speed in thousandths.
    Rate(u64, u64),
    /// Duration of a disk sync.
    Slow(u64, Duration),
    /// Fills the disk; the host restarts with free space after this many ticks.
    Fill(u64, u64),
    /// Asks the leader to transfer leadership.
    TransferLeadership,
    /// Adds a member, promotes it, and removes another one.
    Replace,
}

/// A random fault.
pub fn next(rng: &mut StdRng, hosts: &[u64]) -> Fault {
    let host = hosts[rng.random_range(0..hosts.len())];
    let other = hosts[rng.random_range(0..hosts.len())];
    let ticks = rng.random_range(10..500);
    match rng.random_range(0..25) {
        0 | 1 => Fault::NetworkFaults(NetworkFaults {
            lost: rng.random_range(0..12),
            twice: rng.random_range(0..12),
            delay: rng.random_range(0..30),
        }),
        2 | 3 => Fault::Part(host),
        4 => Fault::Deafen(host),
        5 => Fault::Mute(host),
        6 => Fault::Split(host, other),
        7..10 => Fault::Heal,
        10 | 11 => Fault::Kill(host, ticks),
        12..15 => Fault::CutPower(host, ticks, rng.random_range(0..=1_000)),
        15 => Fault::CutAllPower(rng.random_range(0..=1_000)),
        16 => Fault::Pause(host, ticks),
        17 => Fault::Jump(host, Duration::from_millis(rng.random_range(1..3_000))),
        18 => Fault::Rate(host, rng.random_range(700..1_300)),
        19 => Fault::Slow(host, Duration::from_millis(rng.random_range(1..80))),
        20 => Fault::TransferLeadership,
        21 => Fault::Fill(host, ticks),
        22 | 23 => Fault::Tear(host, ticks, rng.random_range(0..=1_000)),
        _ => Fault::Replace,
    }
}

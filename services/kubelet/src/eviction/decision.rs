//! Decides from measured signals what a node is short of, and whether it must get some back. Pure.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use jiff::Timestamp;

use super::threshold::{Signal, Threshold};
use crate::pressure::Pressure;

/// What is left of something, and how much of it there is in all.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Observation {
    pub available: u64,
    pub capacity: u64,
}

pub type Observations = BTreeMap<Signal, Observation>;

/// What is remembered from one decision to the next.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct History {
    /// Since when each threshold is crossed.
    crossed_since: BTreeMap<Threshold, Timestamp>,
    /// Thresholds that are crossed until their minimum is reclaimed.
    unresolved: Vec<Threshold>,
    /// When each pressure was last observed.
    observed_at: BTreeMap<Pressure, Timestamp>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Decision {
    /// For the node's conditions. Each lasts for the transition period after its end, so that it does not flap.
    pub pressures: BTreeSet<Pressure>,
    /// Thresholds whose grace period is over, the one to act on first.
    pub crossed: Vec<Threshold>,
}

pub fn decide(
    history: &mut History,
    thresholds: &[Threshold],
    observed: &Observations,
    transition: Duration,
    now: Timestamp,
) -> Decision {
    let mut crossed: Vec<Threshold> =
        thresholds.iter().filter(|threshold| is_crossed(threshold, observed, Reclaim::Ignored)).copied().collect();
    let unresolved = history.unresolved.iter().filter(|threshold| is_crossed(threshold, observed, Reclaim::Needed));
    for threshold in unresolved {
        if !crossed.contains(threshold) {
            crossed.push(*threshold);
        }
    }
    let since = |threshold: &Threshold| history.crossed_since.get(threshold).copied().unwrap_or(now);
    history.crossed_since = crossed.iter().map(|threshold| (*threshold, since(threshold))).collect();
    history.observed_at.extend(crossed.iter().map(|threshold| (threshold.signal.pressure(), now)));
    let lasts = |at: Timestamp| at == now || now.duration_since(at).unsigned_abs() < transition;
    history.observed_at.retain(|_, at| lasts(*at));

    let is_due = |threshold: &Threshold| {
        history.crossed_since.get(threshold).is_some_and(|at| now.duration_since(*at).unsigned_abs() >= threshold.grace)
    };
    crossed.retain(is_due);
    crossed.sort_by_key(|threshold| (threshold.signal.pressure() != Pressure::Memory, threshold.grace));
    history.unresolved.clone_from(&crossed);
    Decision { pressures: history.observed_at.keys().copied().collect(), crossed }
}

/// Whether the minimum to reclaim counts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Reclaim {
    Ignored,
    Needed,
}

/// A signal that could not be measured crosses nothing.
pub fn is_crossed(threshold: &Threshold, observed: &Observations, reclaim: Reclaim) -> bool {
    observed.get(&threshold.signal).is_some_and(|observation| {
        let more = if reclaim == Reclaim::Needed { threshold.reclaim.of(observation.capacity) } else { 0 };
        observation.available < threshold.level.of(observation.capacity).saturating_add(more)
    })
}

#[cfg(test)]
mod tests {
    use expect_test::expect;

    use super::*;
    use crate::eviction::threshold::ThresholdFlags;

    /// Decisions for the available memory and disk, of 100 each, at each of these seconds.
    fn decisions(flags: ThresholdFlags, observations: &[(i64, u64, u64)]) -> String {
        let (thresholds, mut history) = (flags.parse().unwrap(), History::default());
        let mut lines = String::new();
        for (second, memory, disk) in observations {
            let of = |available| Observation { available, capacity: 100 };
            let observed = [(Signal::MemoryAvailable, of(*memory)), (Signal::NodeFsAvailable, of(*disk))].into();
            let now = Timestamp::from_second(1_000_000 + second).unwrap();
            let decision = decide(&mut history, &thresholds, &observed, Duration::from_secs(300), now);
            let pressures: Vec<&str> = decision.pressures.iter().map(|pressure| pressure.condition()).collect();
            let crossed: Vec<&str> = decision.crossed.iter().map(|threshold| threshold.signal.resource()).collect();
            lines += &format!("{second}: [{}] reclaim [{}]\n", pressures.join(" "), crossed.join(" "));
        }
        lines
    }

    #[test]
    fn a_hard_threshold_acts_at_once_and_its_condition_outlasts_it() {
        let flags = ThresholdFlags {
            hard: Some("memory.available<10,nodefs.available<20%".into()),
            reclaim: "nodefs.available=15".into(),
            ..Default::default()
        };
        let observations =
            [(0, 10, 20), (10, 9, 19), (20, 50, 34), (30, 50, 35), (40, 50, 25), (309, 50, 50), (320, 50, 50)];
        expect![[r#"
            0: [] reclaim []
            10: [MemoryPressure DiskPressure] reclaim [memory ephemeral-storage]
            20: [MemoryPressure DiskPressure] reclaim [ephemeral-storage]
            30: [MemoryPressure DiskPressure] reclaim []
            40: [MemoryPressure DiskPressure] reclaim []
            309: [MemoryPressure DiskPressure] reclaim []
            320: [] reclaim []
        "#]]
        .assert_eq(&decisions(flags, &observations));
    }

    #[test]
    fn a_soft_threshold_acts_after_its_grace_period() {
        let flags = ThresholdFlags {
            hard: Some(String::new()),
            soft: "memory.available<30".into(),
            soft_grace: "memory.available=1m".into(),
            ..Default::default()
        };
        expect![[r#"
            0: [MemoryPressure] reclaim []
            59: [MemoryPressure] reclaim []
            60: [MemoryPressure] reclaim [memory]
            70: [MemoryPressure] reclaim []
            80: [MemoryPressure] reclaim []
        "#]]
        .assert_eq(&decisions(flags, &[(0, 29, 50), (59, 29, 50), (60, 29, 50), (70, 40, 50), (80, 29, 50)]));
    }
}

//! The rolling update of a DaemonSet: the next step on each node, and how many nodes may take it. Pure.

use objects::int_or_percent::{Rounding, scaled_value};
use proto::k8s::{
    apps::v1::{DaemonSet, RollingUpdateDaemonSet},
    intstr::IntOrString,
};

use super::classes::Class;
use crate::tally::Counts;

const ON_DELETE: &str = "OnDelete";

/// The pods of a node that are not being deleted.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Progress {
    Empty,
    Old {
        is_available: bool,
    },
    Both {
        is_old_available: bool,
        is_new_available: bool,
    },
    New {
        is_available: bool,
    },
    /// Several old or several new pods.
    Crowded,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Step {
    /// Deletes an old pod that is unavailable or has an available successor.
    DeleteOld,
    /// Creates a new pod beside an unavailable one.
    CreateNew,
    /// Deletes an available pod, within `maxUnavailable`.
    Disrupt,
    /// Creates a new pod beside an available one, within `maxSurge`.
    Surge,
    /// Deletes an available pod from a node that should no longer run it, once there are enough others.
    DeleteMisplaced,
}

impl Step {
    /// In order of priority.
    pub const ALL: [Self; 5] = [Self::DeleteOld, Self::CreateNew, Self::Disrupt, Self::Surge, Self::DeleteMisplaced];
}

/// What remains of a rolling update's limits.
#[derive(Clone, Copy, Debug)]
pub struct Allowance {
    is_surge: bool,
    replacements: usize,
    misplaced: usize,
}

impl Allowance {
    /// `None` for the strategy `OnDelete`.
    pub fn of(set: &DaemonSet, counts: &Counts<Class>) -> Option<Self> {
        let RollingUpdateDaemonSet { max_unavailable, max_surge } = rolling_update(set)?;
        let desired = counts.count(|class| class.is_desired);
        let count = |is_counted: fn(Progress) -> bool| counts.count(|class| class.progress.is_some_and(is_counted));
        let stable =
            count(|node| matches!(node, Progress::Old { is_available: true } | Progress::New { is_available: true }));
        let max_surge = scaled(max_surge.as_ref(), desired);
        if max_surge == 0 {
            // With both limits at zero, nothing could ever be replaced.
            let replacements =
                scaled(max_unavailable.as_ref(), desired).max(desired.min(1)).saturating_sub(count(|_| true) - stable);
            return Some(Self { is_surge: false, replacements, misplaced: 0 });
        }
        let surging = count(|node| matches!(node, Progress::Crowded | Progress::Both { is_new_available: false, .. }));
        let available = stable + count(|node| matches!(node, Progress::Both { is_old_available: true, .. }));
        Some(Self {
            is_surge: true,
            replacements: max_surge.saturating_sub(surging),
            misplaced: available.saturating_sub(desired),
        })
    }

    /// The next step of a node. `is_desired`: the node should run a pod.
    pub fn step(self, progress: Progress, is_desired: bool) -> Option<Step> {
        match (progress, self.is_surge, is_desired) {
            (Progress::Old { is_available: true }, false, _) => Some(Step::Disrupt),
            (Progress::Old { is_available: true }, true, true) => Some(Step::Surge),
            (Progress::Old { is_available: true }, true, false) => Some(Step::DeleteMisplaced),
            (Progress::Old { is_available: false }, true, true) => Some(Step::CreateNew),
            (Progress::Old { is_available: false }, _, _)
            | (Progress::Both { is_new_available: true, .. }, true, _) => Some(Step::DeleteOld),
            _ => None,
        }
    }

    /// How many nodes may take a step now.
    pub fn limit(self, step: Step) -> usize {
        match step {
            Step::DeleteOld | Step::CreateNew => usize::MAX,
            Step::Disrupt | Step::Surge => self.replacements,
            Step::DeleteMisplaced => self.misplaced,
        }
    }
}

pub fn allows_surge(set: &DaemonSet) -> bool {
    rolling_update(set).is_some_and(|rolling| scaled(rolling.max_surge.as_ref(), 1) > 0)
}

fn rolling_update(set: &DaemonSet) -> Option<RollingUpdateDaemonSet> {
    match set.spec.as_ref().and_then(|spec| spec.update_strategy.as_ref()) {
        Some(strategy) if strategy.r#type == ON_DELETE => None,
        strategy => Some(strategy.and_then(|strategy| strategy.rolling_update.clone()).unwrap_or_default()),
    }
}

/// A number of pods, or a percentage of `total`; zero without a value.
fn scaled(value: Option<&IntOrString>, total: usize) -> usize {
    let count = value.and_then(|value| scaled_value(value, i32::try_from(total).unwrap_or(i32::MAX), Rounding::Up));
    usize::try_from(count.unwrap_or(0)).unwrap_or(0)
}

//! Balanced allocation: prefers nodes on which the pod brings the used shares of the resources closer together.

use super::{SCORE_MAX, ScoreState, resources::capacity_and_use};
use crate::{cache::NodeInfo, resources::ResourceName};

/// A pod without requests changes no share.
pub fn applies(state: &ScoreState) -> bool {
    state.pod.profile.balanced_resources.iter().any(|resource| state.pod.requests.amount(resource) > 0)
}

pub fn score(state: &ScoreState, node: &NodeInfo) -> i64 {
    let (mut before, mut after) = (Shares::default(), Shares::default());
    for resource in &state.pod.profile.balanced_resources {
        let (capacity, requested) = capacity_and_use(state, node, resource);
        let own = state.pod.requests.amount(resource);
        // An extended resource counts only for pods that request it.
        if capacity > 0 && (own > 0 || !matches!(resource, ResourceName::Other(_))) {
            before.add(requested, capacity);
            after.add(requested.saturating_add(own), capacity);
        }
    }
    // From 50, where the balance gets worst, to 100.
    SCORE_MAX / 2 + (SCORE_MAX / 2 + after.balance() - before.balance()) / 2
}

/// The running mean and squared deviations of a node's shares (Welford's algorithm, which is exact for equal shares).
#[derive(Default)]
struct Shares {
    count: f64,
    mean: f64,
    squares: f64,
}

impl Shares {
    fn add(&mut self, requested: i64, capacity: i64) {
        let share = (requested as f64 / capacity as f64).min(1.0);
        self.count += 1.0;
        let deviation = share - self.mean;
        self.mean += deviation / self.count;
        self.squares += deviation * deviation * (self.count - 1.0) / self.count;
    }

    /// The highest score if all shares are equal, less by their standard deviation.
    fn balance(&self) -> i64 {
        if self.count < 2.0 {
            return SCORE_MAX;
        }
        let variance = self.squares / self.count;
        ((1.0 - variance.sqrt()) * SCORE_MAX as f64) as i64
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn balance_is_truncated() {
        for (amounts, expected) in [(&[25, 50][..], 87), (&[10, 10, 10], 100), (&[0, 300], 50), (&[0, 0, 100], 52)] {
            let mut shares = Shares::default();
            for amount in amounts {
                shares.add(*amount, 100);
            }
            assert_eq!(shares.balance(), expected, "{amounts:?}");
        }
    }
}

//! When the power of which machines is cut. Pure: the seed decides.

use rand::{RngExt, SeedableRng, rngs::StdRng, seq::SliceRandom};

/// Each period has one cut, early enough to leave time for the recovery.
const PERIOD_SECONDS: u64 = 300;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Target {
    /// By its number, from 1.
    Machine(u8),
    /// The store's leader at the time of the cut.
    Leader,
    All,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PowerCut {
    pub second: u64,
    pub target: Target,
    pub off_seconds: u64,
}

/// The cuts of a run of `seconds`. Targets are shuffled in rounds of five, so that no seed leaves out a kind.
pub fn power_cuts(machines: u8, seconds: u64, seed: u64) -> Vec<PowerCut> {
    let mut random = StdRng::seed_from_u64(seed);
    let mut round: Vec<Target> = Vec::new();
    let mut cuts = Vec::new();
    for period in 0..seconds / PERIOD_SECONDS {
        if round.is_empty() {
            round.extend([Target::Leader, Target::Leader, Target::All]);
            round.extend((0..2).map(|_| Target::Machine(random.random_range(1..=machines))));
            round.shuffle(&mut random);
        }
        let offset: u64 = random.random_range(30..120);
        let second = period * PERIOD_SECONDS + offset;
        cuts.push(PowerCut { second, target: round.remove(0), off_seconds: random.random_range(1..30) });
    }
    cuts
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_seed_decides_and_a_shorter_run_is_the_start_of_a_longer_one() {
        assert_eq!(power_cuts(3, 600, 1)[..], power_cuts(3, 3600, 1)[..2]);
        assert_ne!(power_cuts(3, 3600, 1), power_cuts(3, 3600, 2));
    }

    #[test]
    fn every_hour_has_every_kind_of_cut_with_time_between_them() {
        for seed in 0..100 {
            let cuts = power_cuts(3, 3600, test_seeds::seed(seed));
            let count = |target: Target| cuts.iter().filter(|cut| cut.target == target).count();
            let (all, leader) = (count(Target::All), count(Target::Leader));
            assert!(cuts.len() == 12 && all >= 2 && leader >= 4 && all + leader <= 8, "{cuts:?}");
            assert!(cuts.windows(2).all(|pair| pair[0].second + pair[0].off_seconds + 180 < pair[1].second));
        }
    }
}

//! [`Turns`]: the order in which large plans get their slots. Pure.
//!
//! Plans run one after another, in the order in which they would finish if they shared the slots equally. None finishes
//! later than with equal shares, but fewer workloads change at the same time.

use std::collections::BTreeSet;

/// The clock's units per slot.
const RESOLUTION: u64 = 1 << 16;

/// A plan's place in the order. The lowest goes first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Turn {
    finishes_at: u64,
    number: u64,
}

#[derive(Default)]
pub(super) struct Turns {
    /// The slots that a plan with an equal share would have received so far.
    clock: u64,
    /// The plans that would still be running with equal shares.
    sharing: BTreeSet<Turn>,
    next_number: u64,
}

impl Turns {
    /// Adds a plan that needs this many slots.
    pub(super) fn add(&mut self, slots: usize) -> Turn {
        let turn = Turn { finishes_at: self.clock + slots as u64 * RESOLUTION, number: self.next_number };
        self.next_number += 1;
        self.sharing.insert(turn);
        turn
    }

    /// Removes a plan that ended without taking all of its slots.
    pub(super) fn abandon(&mut self, turn: Turn) {
        self.sharing.remove(&turn);
    }

    /// Records that any plan has received this many slots.
    pub(super) fn grant(&mut self, slots: usize) {
        let mut left = slots as u64 * RESOLUTION;
        while let Some(first) = self.sharing.first() {
            let (plans, needed) = (self.sharing.len() as u64, first.finishes_at - self.clock);
            // Rounded up, so that no plan remains after all have finished.
            let share = left.div_ceil(plans);
            if share < needed {
                self.clock += share;
                return;
            }
            (self.clock, left) = (first.finishes_at, left.saturating_sub(needed * plans));
            self.sharing.pop_first();
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::{BTreeMap, VecDeque};

    use super::*;

    /// Each plan is its arrival and its size, counted in granted slots. Returns when each finishes.
    fn in_turns(plans: &[(usize, usize)]) -> Vec<usize> {
        let (mut turns, mut running, mut ends) = (Turns::default(), BTreeMap::new(), vec![0; plans.len()]);
        for time in 0..plans.iter().map(|(arrival, size)| arrival + size).sum() {
            for (index, (_, size)) in plans.iter().enumerate().filter(|(_, (arrival, _))| *arrival == time) {
                running.insert(turns.add(*size), (index, *size));
            }
            let Some(mut first) = running.first_entry() else { continue };
            turns.grant(1);
            first.get_mut().1 -= 1;
            if first.get().1 == 0 {
                ends[first.remove().0] = time + 1;
            }
        }
        assert!(turns.sharing.is_empty(), "finished plans are still counted");
        ends
    }

    fn with_equal_shares(plans: &[(usize, usize)]) -> Vec<usize> {
        let (mut running, mut ends) = (VecDeque::new(), vec![0; plans.len()]);
        for time in 0..plans.iter().map(|(arrival, size)| arrival + size).sum() {
            let arriving = plans.iter().enumerate().filter(|(_, (arrival, _))| *arrival == time);
            running.extend(arriving.map(|(index, (_, size))| (index, *size)));
            match running.pop_front() {
                Some((index, 1)) => ends[index] = time + 1,
                Some((index, left)) => running.push_back((index, left - 1)),
                None => {}
            }
        }
        ends
    }

    #[test]
    fn equal_plans_run_one_after_another() {
        assert_eq!(in_turns(&[(0, 250); 4]), [250, 500, 750, 1000]);
    }

    #[test]
    fn small_plans_overtake_large_ones_without_starving_them() {
        let small = (1..100).map(|number| (number * 21, 20));
        let plans: Vec<_> = [(0, 500), (0, 500), (100, 250)].into_iter().chain(small).collect();
        for (index, (end, fair_end)) in in_turns(&plans).into_iter().zip(with_equal_shares(&plans)).enumerate() {
            // A round of equal shares has one slot for each running plan.
            assert!(end <= fair_end + plans.len(), "plan {index} ends at {end} instead of {fair_end}");
        }
        assert_eq!(in_turns(&[(0, 500), (0, 500), (100, 20)])[2], 120);
    }
}

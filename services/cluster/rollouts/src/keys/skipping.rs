//! Decides what a rotation stops waiting for. Pure.
//!
//! It skips whole categories: users can create objects under new names faster than names could be skipped.

use std::collections::BTreeSet;

use super::dependents::{Importance, Pending};

pub struct Skipping {
    /// Everything up to this importance is skipped.
    level: Importance,
    /// What was skipped so far. Later stages do not wait for it or report it again.
    names: BTreeSet<String>,
}

impl Skipping {
    pub fn new() -> Self {
        Self { level: Importance::Immutable, names: BTreeSet::new() }
    }

    /// Nodes get the full timeout in every stage, even if an earlier stage was forced.
    pub fn begin_stage(&mut self) {
        self.level = self.level.min(Importance::BestEffort);
    }

    /// Returns what to wait for, and what is skipped for the first time.
    pub fn split(&mut self, mut pending: Vec<Pending>) -> (Vec<Pending>, Vec<Pending>) {
        pending.retain(|item| !self.names.contains(&item.name));
        let (awaited, skipped): (Vec<_>, Vec<_>) = pending.into_iter().partition(|item| item.importance > self.level);
        self.names.extend(skipped.iter().map(|item| item.name.clone()));
        (awaited, skipped)
    }

    /// Handles the timeout of a stage. Returns whether the rotation may continue, which is true at most once per stage.
    pub fn on_timeout(&mut self, awaited: &[Pending], is_forced: bool) -> bool {
        let level = if is_forced { Importance::Optional } else { Importance::BestEffort };
        let may_continue = self.level < level && awaited.iter().all(|item| item.importance <= level);
        self.level = level;
        may_continue
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn pending(importance: Importance, name: &str) -> Vec<Pending> {
        vec![Pending::new(importance, name, "")]
    }

    #[test]
    fn new_names_cannot_extend_a_stage_after_its_timeout() {
        for (importance, is_forced) in [(Importance::BestEffort, false), (Importance::Optional, true)] {
            let mut skipping = Skipping::new();
            let (awaited, _) = skipping.split(pending(importance, "a"));
            assert!(!awaited.is_empty() && skipping.on_timeout(&awaited, is_forced));
            assert_eq!(skipping.split(pending(importance, "b")), (Vec::new(), pending(importance, "b")));
            assert!(!skipping.on_timeout(&[], is_forced));
        }
    }

    #[test]
    fn nodes_need_force_in_each_stage_and_masters_are_never_skipped() {
        let node = pending(Importance::Optional, "node w1");
        assert!(!Skipping::new().on_timeout(&node, false));
        assert!(!Skipping::new().on_timeout(&pending(Importance::Required, "master m2"), true));
        let mut skipping = Skipping::new();
        assert!(skipping.on_timeout(&pending(Importance::BestEffort, "Secret a/b"), true));
        skipping.begin_stage();
        assert_eq!(skipping.split(node.clone()).0, node);
    }
}

//! Decides what a rotation stops waiting for. Pure.
//!
//! It skips whole categories: users can create objects under new names faster than names could be skipped.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

// These bound the size of the engine's record.
const LISTED_MAX: usize = 20;
const REMEMBERED_MAX: usize = 500;
const REASON_CHARS_MAX: usize = 600;

/// Something that the next stage waits for.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Pending {
    /// "node w1"
    pub name: String,
    pub reason: String,
    pub importance: Importance,
}

/// What happens when something does not follow a stage.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Importance {
    /// It can never follow, so the rotation only warns.
    #[default]
    Immutable,
    /// A namespace's users control it, so the rotation continues after the timeout.
    BestEffort,
    /// The rotation continues after the timeout only with `--force`.
    Optional,
    Required,
}

impl Pending {
    pub fn new(importance: Importance, name: impl Into<String>, reason: impl Into<String>) -> Self {
        Self { name: name.into(), reason: reason.into(), importance }
    }

    pub fn required(name: impl Into<String>, reason: impl Into<String>) -> Self {
        Self::new(Importance::Required, name, reason)
    }

    pub fn optional(name: impl Into<String>, reason: impl Into<String>) -> Self {
        Self::new(Importance::Optional, name, reason)
    }
}

pub fn lines(pending: &[Pending]) -> Vec<String> {
    let lines = pending
        .iter()
        .take(LISTED_MAX)
        .map(|Pending { name, reason, .. }| format!("{name} {reason:.REASON_CHARS_MAX$}"));
    lines.chain((pending.len() > LISTED_MAX).then(|| format!("and {} more", pending.len() - LISTED_MAX))).collect()
}

/// One on each line, indented.
pub fn listed(pending: &[Pending]) -> String {
    format!("  {}", lines(pending).join("\n  "))
}

#[derive(Clone, Default, Serialize, Deserialize)]
pub struct Skipping {
    /// Everything up to this importance is skipped.
    level: Importance,
    /// What was skipped so far. Later stages do not wait for it or report it again.
    names: BTreeSet<String>,
}

impl Skipping {
    /// Nodes get the full timeout in every stage, even if an earlier stage was forced.
    pub fn begin_stage(&mut self) {
        self.level = self.level.min(Importance::BestEffort);
    }

    /// Returns what to wait for, and what is skipped for the first time.
    pub fn split(&mut self, mut pending: Vec<Pending>) -> (Vec<Pending>, Vec<Pending>) {
        pending.retain(|item| !self.names.contains(&item.name));
        let (awaited, skipped): (Vec<_>, Vec<_>) = pending.into_iter().partition(|item| item.importance > self.level);
        self.names
            .extend(skipped.iter().take(REMEMBERED_MAX.saturating_sub(self.names.len())).map(|item| item.name.clone()));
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
            let mut skipping = Skipping::default();
            let (awaited, _) = skipping.split(pending(importance, "a"));
            assert!(!awaited.is_empty() && skipping.on_timeout(&awaited, is_forced));
            assert_eq!(skipping.split(pending(importance, "b")), (Vec::new(), pending(importance, "b")));
            assert!(!skipping.on_timeout(&[], is_forced));
        }
    }

    #[test]
    fn nodes_need_force_in_each_stage_and_masters_are_never_skipped() {
        let node = pending(Importance::Optional, "node w1");
        assert!(!Skipping::default().on_timeout(&node, false));
        assert!(!Skipping::default().on_timeout(&pending(Importance::Required, "master m2"), true));
        let mut skipping = Skipping::default();
        assert!(skipping.on_timeout(&pending(Importance::BestEffort, "Secret a/b"), true));
        skipping.begin_stage();
        assert_eq!(skipping.split(node.clone()).0, node);
    }
}

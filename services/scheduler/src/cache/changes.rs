//! [`ChangeLog`]: the latest changes, of nodes and their pods for one. What was worked out before is brought up to date by them.

use std::{collections::VecDeque, sync::Arc};

use crate::requirements::PodInfo;

/// Changes kept. After more, working everything out anew is as quick.
const CHANGES_MAX: usize = 2048;

/// Something on the node at this position has changed.
#[derive(Clone, Debug)]
pub struct Change {
    pub at: usize,
    /// A pod that came (1) or left (-1); `None` if the node itself has changed.
    pub pod: Option<(Arc<PodInfo>, i64)>,
}

#[derive(Clone, Debug)]
pub struct ChangeLog<T> {
    /// Number of all changes so far.
    end: u64,
    latest: VecDeque<T>,
}

impl<T> Default for ChangeLog<T> {
    fn default() -> Self {
        Self { end: 0, latest: VecDeque::new() }
    }
}

impl<T> ChangeLog<T> {
    pub fn push(&mut self, change: T) {
        self.end += 1;
        self.latest.push_back(change);
        if self.latest.len() > CHANGES_MAX {
            self.latest.pop_front();
        }
    }

    pub fn end(&self) -> u64 {
        self.end
    }

    /// The changes after the first `seen` ones; `None` if they are no longer known.
    pub fn since(&self, seen: u64) -> Option<impl Iterator<Item = &T>> {
        let missed = usize::try_from(self.end.checked_sub(seen)?).ok()?;
        Some(self.latest.range(self.latest.len().checked_sub(missed)?..))
    }
}

//! Whether the masters keep their quorum.

use std::collections::BTreeMap;

use objects::label::CONTROL_PLANE_ROLE;
use proto::{Kind, k8s::core::v1::Node};

use crate::{node, snapshot::Snapshot};

/// The voting masters and the witness by name, each with whether it responds. Empty if the user may not ask the masters.
pub type Voters = BTreeMap<String, bool>;

pub struct Quorum {
    pub voters: Voters,
    /// Whether the voters were inferred from the labels of nodes.
    pub is_inferred: bool,
}

impl Quorum {
    pub fn of(snapshot: &Snapshot) -> Self {
        let mut masters = snapshot.list::<Node>("").unwrap_or_default();
        masters.retain(|one| one.meta().labels.contains_key(CONTROL_PLANE_ROLE));
        let labeled: Voters = masters.iter().map(|one| (one.meta().name.clone(), node::is_ready(one))).collect();
        // The node of a master can have a different name.
        let is_inferred = labeled.keys().any(|name| !snapshot.voters.contains_key(name));
        Self { voters: if is_inferred { labeled } else { snapshot.voters.clone() }, is_inferred }
    }

    pub fn remaining(&self, lost: &[String]) -> usize {
        self.voters.iter().filter(|(name, responds)| **responds && !lost.contains(name)).count()
    }

    pub fn survives(&self, lost: &[String]) -> bool {
        !lost.iter().any(|name| self.voters.contains_key(name)) || self.remaining(lost) * 2 > self.voters.len()
    }
}

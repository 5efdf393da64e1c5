//! The record of a move of built-in volumes, and the names of the directories that it leaves on nodes.

use proto::{
    Kind,
    k8s::core::v1::{NodeSelectorRequirement, NodeSelectorTerm, PersistentVolume},
};
use serde::{Deserialize, Serialize};

use super::Layout;
pub use crate::annotation::VOLUME_MOVE;
use crate::meta::{add_finalizer, remove_finalizer};

/// Ends the listed name of a directory that is in the machine's other data directory.
pub const STRANDED: &str = ".stranded";

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Phase {
    #[default]
    Pending,
    Copying,
    Stopping,
    CopyingChanges,
    /// Storing this phase commits the move.
    Switching,
    RollingBack,
    Succeeded,
    Failed,
}

impl Phase {
    pub fn is_final(self) -> bool {
        matches!(self, Self::Succeeded | Self::Failed)
    }

    pub fn can_roll_back(self) -> bool {
        matches!(self, Self::Pending | Self::Copying | Self::Stopping | Self::CopyingChanges)
    }
}

/// Stored on the first of the volumes that move together.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct Move {
    pub token: String,
    pub attempt: u32,
    pub source: String,
    pub target: String,
    pub namespace: String,
    pub members: Vec<Member>,
    pub disable_eviction: bool,
    /// The target has a current copy of every volume, so the copies only exchange their roles.
    pub switchover: bool,
    pub phase: Phase,
    /// Why the move fails. A rollback without an error leads to another attempt.
    pub error: String,
    /// Why a step is being retried.
    pub waiting: String,
    pub copied_bytes: u64,
    pub total_bytes: u64,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Member {
    pub claim: String,
    pub volume: String,
    pub directory: String,
    /// Set if the move converts the volume. The target may then be the source.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub layout: Option<Layout>,
}

impl Move {
    pub fn read(volume: &PersistentVolume) -> Option<Self> {
        serde_json::from_str(volume.meta().annotations.get(VOLUME_MOVE)?).ok()
    }

    /// Until the move ends, a label lets the controller find the record, and a finalizer keeps it.
    pub fn write(&self, volume: &mut PersistentVolume) {
        let meta = volume.meta_mut();
        meta.annotations.insert(VOLUME_MOVE.to_owned(), serde_json::to_string(self).unwrap_or_default());
        if self.phase.is_final() {
            meta.labels.remove(VOLUME_MOVE);
            remove_finalizer(meta, VOLUME_MOVE);
        } else {
            meta.labels.insert(VOLUME_MOVE.to_owned(), "true".to_owned());
            add_finalizer(meta, VOLUME_MOVE);
        }
    }

    /// Differs for each attempt, so that delayed requests of an earlier one have no effect.
    pub fn id(&self) -> String {
        format!("{}{}", self.token, self.attempt)
    }

    pub fn has_claim(&self, namespace: &str, claim: &str) -> bool {
        self.namespace == namespace && self.members.iter().any(|member| member.claim == claim)
    }
}

/// The state of a directory named `NAME.STAGE-ID`, which a volume that refers to `NAME` never mounts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Stage {
    /// The source, after its pods have stopped.
    Moving,
    /// The source, after the switch.
    Moved,
    /// The complete copy, before the switch.
    Incoming,
    /// An orphan that had the volume's name on the target.
    Replaced,
    /// A directory that was stranded.
    Found,
}

impl Stage {
    fn infix(self) -> &'static str {
        match self {
            Self::Moving => ".moving-",
            Self::Moved => ".moved-",
            Self::Incoming => ".incoming-",
            Self::Replaced => ".replaced-",
            Self::Found => ".found-",
        }
    }

    pub fn name(self, directory: &str, id: &str) -> String {
        format!("{directory}{}{id}", self.infix())
    }

    /// The inverse of [`Self::name`].
    pub fn original(self, name: &str) -> Option<&str> {
        name.rsplit_once(self.infix()).filter(|(_, id)| is_valid_id(id)).map(|(directory, _)| directory)
    }
}

pub fn is_valid_id(id: &str) -> bool {
    (1..=20).contains(&id.len()) && id.bytes().all(|byte| byte.is_ascii_alphanumeric())
}

/// The id of the attempt that keeps pods away from the volume.
pub fn fence_of(volume: &PersistentVolume) -> Option<&str> {
    let terms = &volume.spec.as_ref()?.node_affinity.as_ref()?.required.as_ref()?.node_selector_terms;
    let fence = terms.first()?.match_expressions.iter().find(|found| found.key == VOLUME_MOVE)?;
    fence.values.first().map(String::as_str)
}

/// Sets or removes a node affinity that no node satisfies. The scheduler and kubelets both check it.
pub fn set_fence(volume: &mut PersistentVolume, id: Option<&str>) {
    for term in terms_mut(volume).into_iter().flatten() {
        term.match_expressions.retain(|found| found.key != VOLUME_MOVE);
        term.match_expressions.extend(id.map(|id| NodeSelectorRequirement {
            key: VOLUME_MOVE.to_owned(),
            operator: "In".to_owned(),
            values: vec![id.to_owned()],
        }));
    }
}

fn terms_mut(volume: &mut PersistentVolume) -> Option<&mut Vec<NodeSelectorTerm>> {
    Some(&mut volume.spec.as_mut()?.node_affinity.as_mut()?.required.as_mut()?.node_selector_terms)
}

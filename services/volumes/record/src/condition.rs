//! The condition that summarizes a record on the volume's claim, because tenants cannot read PersistentVolumes.
//! It only informs: no decision about a copy depends on it.

use objects::condition::{FALSE, TRUE, UNKNOWN, find};
use proto::k8s::core::v1::{PersistentVolumeClaim, PersistentVolumeClaimCondition};
use volume_protocol::{Record, State};

pub const REPLICATED: &str = "Replicated";
/// The reason while no pod can start with the volume.
pub const WAITING: &str = "Waiting";
/// The reason while the record counts on a peer whose node is down. An owner that has restarted waits for it.
pub const PEER_NOT_READY: &str = "PeerNotReady";
pub const RESYNCING: &str = "Resyncing";

pub fn of_claim(claim: &PersistentVolumeClaim) -> Option<&PersistentVolumeClaimCondition> {
    find(&claim.status.as_ref()?.conditions, REPLICATED)
}

/// `is_ready` tells whether a node is ready. The message is a clause.
pub fn of_record(record: &Record, is_ready: impl Fn(&str) -> bool) -> PersistentVolumeClaimCondition {
    let owner = record.owner.as_str();
    let waiting = |message: String| (FALSE, WAITING, message);
    let (status, reason, message) = match (record.state, record.peer.as_deref()) {
        (State::Restored, Some(peer)) => {
            waiting(format!("after a restore, the copies on {owner} and {peer} must connect to show which is newer"))
        }
        (State::Restored, None) => {
            waiting(format!("after a restore, an administrator must confirm that the copy on {owner} is the newest"))
        }
        (State::Forced, _) => waiting(format!("the copy on {owner} was promoted, but that node has not activated it")),
        (State::Paired, Some(peer)) if !is_ready(owner) => {
            waiting(format!("node {owner} is not ready, and the copy on {peer} has not been shown safe to take over"))
        }
        (State::Alone | State::Joining, Some(peer)) if !is_ready(owner) => {
            waiting(format!("node {owner} is not ready, and the copy on {peer} may lack acknowledged writes"))
        }
        _ if !is_ready(owner) => waiting(format!("node {owner} has the only copy and is not ready")),
        (State::New, _) => (FALSE, "New", format!("the first copy on {owner} has not been prepared yet")),
        (_, None) => (FALSE, "Alone", format!("the only copy is on {owner}")),
        (State::Alone, Some(peer)) => {
            (FALSE, "Alone", format!("the copy on {owner} is current, and the copy on {peer} is disconnected"))
        }
        (_, Some(peer)) if !is_ready(peer) => {
            (UNKNOWN, PEER_NOT_READY, format!("the copies are on {owner} and on {peer}, which is not ready"))
        }
        (State::Joining, Some(peer)) => (FALSE, RESYNCING, format!("the copy on {peer} is resyncing from {owner}")),
        (State::Paired, Some(peer)) => (TRUE, "Paired", format!("the copies are on {owner} (primary) and {peer}")),
    };
    PersistentVolumeClaimCondition {
        r#type: REPLICATED.to_owned(),
        status: status.to_owned(),
        reason: reason.to_owned(),
        message,
        ..Default::default()
    }
}

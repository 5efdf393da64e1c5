//! Replicated volumes that are unavailable or not redundant.

use objects::{condition::TRUE, volume::local};
use proto::{Kind as _, k8s::core::v1::PersistentVolumeClaim};
use shell_command::command;
use volume_record::{State, condition};

use super::{Cluster, Located, Problem, error, is_ready, warning};
use crate::inventory::{copy_status, full_name};

/// The former copies of an unavailable volume are removed from `orphans`, because one of them may be the newest.
pub(super) fn check(cluster: &Cluster, claim: &PersistentVolumeClaim, orphans: &mut Vec<Located>) -> Option<Problem> {
    let (inventory, meta, name) = (&cluster.examined.volumes, claim.meta(), full_name(claim));
    let volume = inventory.volume_of(claim)?;
    let record = volume_record::read(volume)?;
    let is_up = |name: &str| cluster.nodes.iter().any(|node| node.meta().name == name && is_ready(node));
    let is_sole = record.state == State::New || (record.state == State::Alone && record.peer.is_none());
    if is_sole && inventory.directory_of(volume).is_none() {
        // The remedies are those of any other volume.
        return None;
    }
    let summary = condition::of_record(&record, is_up);
    let mut details = summary.message;
    let mut has_error = false;
    for node in local::holders(volume) {
        if let Some(copy) = inventory.copy_on(node, volume) {
            details += &format!("; {node} reports: {}", copy_status(copy));
            has_error |= !copy.error.is_empty();
        }
    }
    let is_blocked = match inventory.copy_on(&record.owner, volume) {
        Some(copy) => !copy.mountable && !record.switchover && record.state != State::New,
        None => summary.reason == condition::WAITING,
    };
    if is_blocked {
        let others = orphans.extract_if(.., |(_, found)| local::directory(volume) == Some(found.name.as_str()));
        details.extend(others.map(|(node, _)| format!("; {node} has another copy of unknown age")));
        let has_failed = !is_up(&record.owner) || matches!(record.state, State::Alone | State::Forced);
        let survivor = record.peer.as_ref().filter(|_| has_failed).unwrap_or(&record.owner);
        let promote = command!("stay volume promote {} -n {} --node {}", meta.name, meta.namespace, survivor);
        let nodes = Vec::from_iter(local::holders(volume)).join(" and ");
        return Some(error(
            format!("claim {name} has no active copy: {details}"),
            format!(
                "bring {nodes} online; if a copy is permanently lost, run `{promote}` to see what continuing without it may lose; if all copies are lost, restore a backup"
            ),
        ));
    }
    if summary.status == TRUE {
        let what = format!("claim {name} has a replication error: {details}");
        return has_error.then(|| warning(what, "fix the reported cause; the node keeps retrying"));
    }
    let describe = command!("stay describe pvc {} -n {}", meta.name, meta.namespace);
    let remedy = match &record.peer {
        Some(_) if summary.reason == condition::RESYNCING => {
            format!("keep {} running until the resync ends; `stay volume list` shows its progress", record.owner)
        }
        Some(peer) => format!(
            "bring {peer} online, or wait until the copy is rebuilt on another node; `{describe}` shows if no node qualifies"
        ),
        None => format!("run `{describe}` to see why no node has a second copy"),
    };
    Some(warning(format!("claim {name} is not redundant: {details}"), remedy))
}

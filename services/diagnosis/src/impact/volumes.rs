//! Built-in volumes on the affected nodes: their copies, and how to move them.

use health::copies::{Copies, RECORD, Storage};
use objects::{phase, volume::local};
use proto::{
    Kind,
    k8s::core::v1::{ConfigMap, Node, PersistentVolume, PersistentVolumeClaim},
};
use shell_command::command;

use super::trial::Trial;
use crate::{report::ObjectRef, snapshot::Found};

/// Each claim that stays on these nodes, with the uid of its volume.
fn claims_on<'a>(trial: &Trial<'a>, nodes: &[String]) -> Vec<(ObjectRef, &'a str)> {
    let mut claims = Vec::new();
    for volume in trial.before.list::<PersistentVolume>("").unwrap_or_default() {
        if let Some(claim) = volume.spec.as_ref().and_then(|spec| spec.claim_ref.as_ref())
            && volume.status.as_ref().is_some_and(|status| status.phase == phase::volume::BOUND)
            && nodes.iter().any(|node| local::node(volume) == Some(node.as_str()))
        {
            let claim = ObjectRef::named::<PersistentVolumeClaim>(&claim.namespace, &claim.name);
            claims.push((claim, volume.meta().uid.as_str()));
        }
    }
    claims.retain(|(claim, _)| !trial.switched_claims.contains(claim));
    claims
}

/// Hands the replicated volumes of these nodes to the peers that are up to date and stay.
pub fn switch_over(trial: &mut Trial<'_>, nodes: &[String]) {
    let before = trial.before;
    for volume in before.list::<PersistentVolume>("").unwrap_or_default() {
        if let Some(record) = volume_record::read(volume)
            && record.state == volume_record::State::Paired
            && nodes.contains(&record.owner)
            && let Some(peer) = record.peer.as_ref().filter(|peer| !nodes.contains(peer))
            && let Some(node) = before.get::<Node>("", peer).present()
            && let Some(claim) = volume.spec.as_ref().and_then(|spec| spec.claim_ref.as_ref())
        {
            let mut switched = PersistentVolume::clone(volume);
            volume_record::locate(&mut switched, node);
            trial.after.put(switched);
            let claim = ObjectRef::named::<PersistentVolumeClaim>(&claim.namespace, &claim.name);
            trial.switched_claims.insert(claim.clone());
            trial.add(claim, false, format!("would switch to its copy on {peer}"));
        }
    }
}

pub fn note_copies(trial: &mut Trial<'_>, lost: &[String]) {
    let claims = claims_on(trial, lost);
    if claims.is_empty() {
        return;
    }
    let copies = match trial.before.get::<ConfigMap>(RECORD.0, RECORD.1) {
        Found::Present(record) => Copies::parse(&record.data),
        Found::Absent => Copies::default(),
        Found::Unknown => return,
    };
    for (claim, uid) in claims {
        match copies.of(uid).into_iter().find(|copy| copy.storage == Storage::Remote || !lost.contains(&copy.master)) {
            Some(copy) => {
                trial.add(claim, false, format!("a restore would lose the changes since the copy made at {copy}"))
            }
            None => trial.add(claim, true, "has no recorded copy on another machine"),
        }
    }
}

/// Suggests moving the volumes if a drain would leave pods pending.
pub fn note_moves(trial: &mut Trial<'_>, drained: &[String]) {
    if trial.impact.replacements.iter().all(|one| one.pod.problem.is_empty())
        || trial.before.list::<Node>("").is_none_or(|nodes| nodes.len() <= drained.len())
    {
        return;
    }
    for (claim, _) in claims_on(trial, drained) {
        let command = command!("stay volume move {} -n {} --to-node NODE", &claim.name, &claim.namespace);
        trial.add(claim, false, format!("stays on its node, unless you drain with --move-volumes or run `{command}`"));
    }
}

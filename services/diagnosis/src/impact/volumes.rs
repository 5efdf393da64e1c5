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

/// Each claim that stays on these nodes, with its volume.
fn claims_on<'a>(trial: &Trial<'a>, nodes: &[String]) -> Vec<(ObjectRef, &'a PersistentVolume)> {
    let mut claims = Vec::new();
    for volume in trial.before.list::<PersistentVolume>("").unwrap_or_default() {
        if let Some(claim) = volume.spec.as_ref().and_then(|spec| spec.claim_ref.as_ref())
            && volume.status.as_ref().is_some_and(|status| status.phase == phase::volume::BOUND)
            && nodes.iter().any(|node| local::node(volume) == Some(node.as_str()))
        {
            let claim = ObjectRef::named::<PersistentVolumeClaim>(&claim.namespace, &claim.name);
            claims.push((claim, &**volume));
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
    let has_survivor = trial.before.list::<Node>("").is_some_and(|nodes| nodes.len() > lost.len());
    for (claim, _) in claims.iter().filter(|(_, volume)| has_survivor && volume_record::text(volume).is_none()) {
        let command = command!("stay volume move {} -n {} --to-class replicated", &claim.name, &claim.namespace);
        trial.add(claim.clone(), false, format!("is not replicated; to change that, run `{command}`"));
    }
    let copies = match trial.before.get::<ConfigMap>(RECORD.0, RECORD.1) {
        Found::Present(record) => Copies::parse(&record.data),
        Found::Absent => Copies::default(),
        Found::Unknown => return,
    };
    for (claim, volume) in claims {
        let uid = &volume.meta().uid;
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
    for (claim, volume) in claims_on(trial, drained) {
        if volume_record::text(volume).is_some() {
            trial.add(claim, false, "stays on its node until another node has an up-to-date copy");
            continue;
        }
        let command = command!("stay volume move {} -n {} --to-node NODE", &claim.name, &claim.namespace);
        trial.add(claim, false, format!("stays on its node, unless you drain with --move-volumes or run `{command}`"));
    }
}

//! What a replicated volume is waiting for. The claim's condition says so, and tenants can read it.

use objects::volume::{claims_of, local};
use proto::{
    Kind,
    k8s::core::v1::{PersistentVolume, PersistentVolumeClaim, Pod},
};
use shell_command::command;
use volume_record::condition;

use crate::{
    report::ObjectRef,
    snapshot::Snapshot,
    steps::{Cause, Steps, quoted},
};

/// The first of the pod's claims whose condition has this reason.
pub fn of_pod(snapshot: &Snapshot, pod: &Pod, reason: &str, steps: &mut Steps) -> Option<Cause> {
    let claim = claims_of(pod).into_iter().find_map(|used| {
        let claim = snapshot.get::<PersistentVolumeClaim>(&pod.meta().namespace, &used.claim).present()?;
        (condition::of_claim(claim)?.reason == reason).then_some(claim)
    })?;
    steps.problem(ObjectRef::of(pod), format!("needs the claim {:?}", claim.meta().name));
    Some(waiting(claim, &condition::of_claim(claim)?.message, steps))
}

pub fn of_claim(claim: &PersistentVolumeClaim, steps: &mut Steps) -> Option<Cause> {
    let found = condition::of_claim(claim)?;
    if found.reason == condition::WAITING {
        return Some(waiting(claim, &found.message, steps));
    }
    steps.ok(ObjectRef::of(claim), quoted(&found.message));
    None
}

/// The progress of a resync, for users who may ask the node.
pub fn resync(snapshot: &Snapshot, claim: &PersistentVolumeClaim) -> Option<Cause> {
    condition::of_claim(claim).filter(|found| found.reason == condition::RESYNCING)?;
    let volume = snapshot.get::<PersistentVolume>("", &claim.spec.as_ref()?.volume_name).present()?;
    let percent = snapshot.resync_percent(local::node(volume)?, &volume.meta().name)?;
    Some(Cause::normal(format!("The resync of the claim {:?} is {percent}% done.", claim.meta().name)))
}

fn waiting(claim: &PersistentVolumeClaim, message: &str, steps: &mut Steps) -> Cause {
    let meta = claim.meta();
    steps.problem(ObjectRef::of(claim), "has no active copy");
    Cause::new(format!("The replicated volume of the claim {:?} is waiting: {}.", meta.name, quoted(message)))
        .advise("Bring the nodes with its copies online, or ask a cluster administrator to. Do not delete the claim")
        .run(
            "If a copy is permanently lost, an administrator can see what continuing with the other one may lose",
            command!("stay volume promote {} -n {} --node NODE", meta.name, meta.namespace),
        )
}

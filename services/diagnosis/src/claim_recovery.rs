//! The commands that restore a deleted claim without letting its workload start on an empty volume. Pure.

use std::collections::BTreeMap;

use objects::{
    meta::is_deleting,
    volume::{claims_of, local},
};
use proto::{
    Kind,
    k8s::{
        apps::v1::{Deployment, StatefulSet},
        core::v1::{PersistentVolume, PersistentVolumeClaim, Pod},
    },
};
use shell_command::{Command, command};

use crate::{
    remedies::{argument, template_owner},
    report::ObjectRef,
    snapshot::Snapshot,
};

/// One shell command. It stops the claim's users, deletes whichever claim has the name, restores the claim, and starts the users again.
/// `deletion` is the number of the change to undo; without it the claim's last change is undone.
///
/// Returns `None` if the users cannot be read, or one cannot be stopped safely, or the files would not outlive the claim.
pub fn command(snapshot: &Snapshot, claim: &ObjectRef, deletion: Option<u64>) -> Option<Command> {
    let present = snapshot.get::<PersistentVolumeClaim>(&claim.namespace, &claim.name).present()?;
    if is_deleting(present.meta()) && !keeps_files(snapshot, present) {
        return None;
    }
    let mut workloads = BTreeMap::<ObjectRef, Vec<ObjectRef>>::new();
    for pod in snapshot.list::<Pod>(&claim.namespace)? {
        if claims_of(pod).iter().any(|used| used.claim == claim.name) {
            workloads.entry(template_owner(pod)).or_default().push(ObjectRef::of(&**pod));
        }
    }
    let (mut stop, mut start) = (Vec::new(), Vec::new());
    for (workload, pods) in &workloads {
        let named = argument(workload);
        let replicas = match workload.kind.as_str() {
            Deployment::KIND => {
                snapshot.get::<Deployment>(&workload.namespace, &workload.name).present()?.spec.as_ref()?.replicas
            }
            StatefulSet::KIND => {
                let spec = snapshot.get::<StatefulSet>(&workload.namespace, &workload.name).present()?.spec.as_ref()?;
                let policy = spec.persistent_volume_claim_retention_policy.as_ref();
                // Scaling down would delete the claims of the other replicas.
                spec.replicas.filter(|_| policy.is_none_or(|policy| policy.when_scaled != "Delete"))
            }
            Pod::KIND => None,
            _ => return None,
        };
        if let Some(replicas) = replicas {
            stop.push(command!("stay scale {} --replicas=0", named));
            start.push(command!("stay scale {} --replicas={}", named, replicas));
        } else {
            stop.extend((workload.kind != Pod::KIND).then(|| command!("stay delete {} --cascade=orphan", named)));
            stop.extend(pods.iter().map(|pod| command!("stay delete {}", argument(pod))));
            start.push(command!("stay undo {} --yes", named));
        }
    }
    let undone = deletion.map_or_else(|| argument(claim), |revision| command!("{} {}", revision, argument(claim)));
    let restore =
        vec![command!("stay delete {} --ignore-not-found", argument(claim)), command!("stay undo {} --yes", undone)];
    [stop, restore, start].into_iter().flatten().reduce(Command::and_then)
}

/// Whether the claim's volume is a built-in one, whose node keeps the files, or is retained.
fn keeps_files(snapshot: &Snapshot, claim: &PersistentVolumeClaim) -> bool {
    let name = claim.spec.as_ref().map(|spec| &spec.volume_name).filter(|name| !name.is_empty());
    name.and_then(|name| snapshot.get::<PersistentVolume>("", name).present()).is_some_and(|volume| {
        local::is_local(volume)
            || volume.spec.as_ref().is_some_and(|spec| spec.persistent_volume_reclaim_policy == "Retain")
    })
}

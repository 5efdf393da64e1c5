//! What a deleted object waits for: a finalizer is removed by the program that has added it.

use std::sync::Arc;

use model::table::span;
use objects::{
    finalizer::{CUSTOM_RESOURCE_CLEANUP, FOREGROUND_DELETION, ORPHAN},
    job::TRACKING_FINALIZER,
    meta::is_deleting,
    pod::is_scheduled,
    volume::{CLAIM_PROTECTION, VOLUME_PROTECTION, claims_of, local},
};
use proto::{
    Kind,
    k8s::{
        apps::v1::ReplicaSet,
        core::v1::{Node, PersistentVolume, PersistentVolumeClaim, Pod},
        meta::v1::{ManagedFieldsEntry, ObjectMeta},
    },
};
use shell_command::{Command, command};

use crate::{
    claim_recovery,
    remedies::argument,
    report::ObjectRef,
    snapshot::{Found, Snapshot},
    steps::{Cause, Steps},
};

/// Words in the names of finalizers and programs that say nothing of the program.
const COMMON_WORDS: [&str; 21] = [
    "finalizer",
    "finalizers",
    "foreground",
    "background",
    "cleanup",
    "controller",
    "manager",
    "operator",
    "protection",
    "resources",
    "kubernetes",
    "k8s",
    "sigs",
    "com",
    "org",
    "net",
    "dev",
    "example",
    "resource",
    "object",
    "kubectl",
];

/// Why an object that was deleted still exists, by its first finalizer.
pub fn explain(snapshot: &Snapshot, object: &ObjectRef, meta: &ObjectMeta, steps: &mut Steps) -> Cause {
    let since = span(meta.deletion_timestamp.as_ref().map_or(0, |time| snapshot.now - time.seconds).max(0));
    let Some(finalizer) = meta.finalizers.first() else {
        steps.problem(object.clone(), format!("was deleted {since} ago"));
        return Cause::normal(format!("{object} is about to be removed."));
    };
    let finalizers = meta.finalizers.join(", ");
    steps.problem(object.clone(), format!("was deleted {since} ago and has the finalizer {finalizers}"));
    match finalizer.as_str() {
        CLAIM_PROTECTION => claim_in_use(snapshot, object, steps),
        VOLUME_PROTECTION => volume_in_use(snapshot, object, steps),
        local::FOLDER => folder(snapshot, object, steps),
        FOREGROUND_DELETION => dependents(snapshot, object, meta, steps),
        ORPHAN => {
            Cause::normal(format!("{object} will be removed once its dependents no longer list it as their owner."))
        }
        TRACKING_FINALIZER => Cause::normal(format!("{object} will be removed once its Job has counted it.")),
        CUSTOM_RESOURCE_CLEANUP => {
            Cause::new(format!("{object} still exists because some of its custom resources have not been deleted yet."))
                .run("List them", command!("stay get {} -A", object.name))
                .advise("Find out why each one still exists: stay why TYPE/NAME")
        }
        _ => by_program(snapshot, object, meta, finalizer, steps),
    }
}

fn claim_in_use(snapshot: &Snapshot, object: &ObjectRef, steps: &mut Steps) -> Cause {
    let pods = snapshot.list::<Pod>(&object.namespace).unwrap_or_default();
    let uses = |pod: &Pod| is_scheduled(pod) && claims_of(pod).iter().any(|used| used.claim == object.name);
    let Some(user) = pods.into_iter().find(|pod| uses(pod)) else {
        return Cause::normal(format!("{object} is no longer in use and is about to be removed."));
    };
    let user = ObjectRef::of(&**user);
    steps.problem(user.clone(), "uses it");
    let cause = Cause::new(format!("{object} still exists because {user} is using it."));
    let claim = snapshot.get::<PersistentVolumeClaim>(&object.namespace, &object.name).present();
    let name =
        claim.and_then(|claim| claim.spec.as_ref()).map(|spec| &spec.volume_name).filter(|name| !name.is_empty());
    let cause = match (name, claim_recovery::command(snapshot, object, None)) {
        (None, _) => cause,
        (_, Some(command)) => {
            cause.run("To keep its data, stop the workload, restore the claim and start the workload again", command)
        }
        (_, None) => cause
            .advise("To keep its data, copy the files out of the pod, or set the volume's reclaim policy to Retain"),
    };
    cause.advise(format!(
        "Remove {user} only if the data is no longer needed: a replacement pod will not have the files"
    ))
}

fn volume_in_use(snapshot: &Snapshot, object: &ObjectRef, steps: &mut Steps) -> Cause {
    let volume = snapshot.get::<PersistentVolume>("", &object.name).present();
    let owner = volume.and_then(|volume| volume.spec.as_ref()?.claim_ref.clone()).unwrap_or_default();
    let claim = ObjectRef::named::<PersistentVolumeClaim>(&owner.namespace, &owner.name);
    steps.problem(claim.clone(), "is bound to it");
    Cause::new(format!("{object} still exists because {claim} in {} is bound to it.", owner.namespace))
        .run("Delete the claim if the data is no longer needed", command!("stay delete {}", argument(&claim)))
}

/// The kubelet deletes the folder of a local volume.
fn folder(snapshot: &Snapshot, object: &ObjectRef, steps: &mut Steps) -> Cause {
    let volume = snapshot.get::<PersistentVolume>("", &object.name).present();
    let node = volume.and_then(local::node).unwrap_or_default();
    let reference = ObjectRef::named::<Node>("", node);
    match snapshot.get::<Node>("", node) {
        Found::Absent => {
            steps.problem(reference, "no longer exists");
            Cause::new(format!("{object} still exists because its data is on {node}, which has left the cluster."))
                .run("If that machine is permanently lost, force-delete the volume", without_finalizers(object))
        }
        Found::Present(found) if !crate::node::is_ready(found) => {
            steps.problem(reference, "is not ready");
            Cause::new(format!(
                "{object} will remain until {node}, which stores the volume's data, becomes ready and deletes that data."
            ))
            .run("See why the node is not ready", command!("stay why node/{}", node))
        }
        _ => Cause::normal(format!("{node} is deleting the data of {object}.")),
    }
}

/// An owner that was deleted in the foreground waits for what it owns.
fn dependents(snapshot: &Snapshot, object: &ObjectRef, meta: &ObjectMeta, steps: &mut Steps) -> Cause {
    let is_owned = |dependent: &ObjectMeta| dependent.owner_references.iter().any(|owner| owner.uid == meta.uid);
    let pods = snapshot.list::<Pod>(&object.namespace).unwrap_or_default();
    let sets = snapshot.list::<ReplicaSet>(&object.namespace).unwrap_or_default();
    let pod = pods.into_iter().find(|pod| is_owned(pod.meta())).map(|pod| (ObjectRef::of(&**pod), pod.meta()));
    let set = sets.into_iter().find(|set| is_owned(set.meta())).map(|set| (ObjectRef::of(&**set), set.meta()));
    let Some((dependent, meta)) = pod.or(set) else {
        return Cause::new(format!("{object} will be removed once all its dependents have been deleted."))
            .run("List the remaining objects in the namespace", command!("stay get all -n {}", object.namespace));
    };
    let sentence = format!("{object} will be removed once its dependent {dependent} has been deleted.");
    if steps.has(&dependent) || !is_deleting(meta) {
        return Cause::normal(sentence);
    }
    explain(snapshot, &dependent, meta, steps).after(sentence)
}

/// A finalizer of a program that is installed in the cluster, or was.
fn by_program(snapshot: &Snapshot, object: &ObjectRef, meta: &ObjectMeta, finalizer: &str, steps: &mut Steps) -> Cause {
    let quoted = format!("v:\\\"{finalizer}\\\"");
    let wrote = |entry: &&ManagedFieldsEntry| {
        entry.fields_v1.as_ref().is_some_and(|fields| String::from_utf8_lossy(&fields.raw).contains(&quoted))
    };
    let manager = meta.managed_fields.iter().find(wrote).map_or("", |entry| entry.manager.as_str());
    let words: Vec<String> = [finalizer, manager]
        .iter()
        .flat_map(|name| name.split(|char: char| !char.is_ascii_alphanumeric()))
        .map(str::to_lowercase)
        .filter(|word| word.len() > 2 && !COMMON_WORDS.contains(&word.as_str()))
        .collect();
    let by = if manager.is_empty() { String::new() } else { format!(" (set by {manager:?})") };
    let remove = "If the controller was uninstalled and has left nothing behind, remove the finalizers";
    let Some(pods) = snapshot.list::<Pod>("") else {
        return Cause::new(format!(
            "{object} will remain until the controller responsible for its finalizer {finalizer:?}{by} has cleaned up."
        ))
        .advise("Check that the controller is running, and read its log")
        .run(remove, without_finalizers(object));
    };
    let is_program = |pod: &&Arc<Pod>| {
        let meta = pod.meta();
        let images = objects::pod::containers(pod).map(|container| container.image.to_lowercase());
        let names: Vec<String> = [meta.name.clone(), meta.namespace.clone()].into_iter().chain(images).collect();
        words.iter().any(|word| names.iter().any(|name| name.contains(word)))
    };
    let programs: Vec<&Arc<Pod>> = pods.into_iter().filter(is_program).collect();
    let ready = programs.iter().find(|pod| objects::pod::is_ready(pod));
    match (ready, programs.first()) {
        (Some(program), _) => {
            let program = ObjectRef::of(&***program);
            steps.problem(program.clone(), "is running and is probably the controller that removes the finalizer");
            Cause::new(format!(
                "{object} will remain until its finalizer {finalizer:?} is removed, probably by {program}."
            ))
            .run("See what the controller is waiting for", command!("stay logs {}", argument(&program)))
            .run("If the controller can no longer clean up, remove the finalizers", without_finalizers(object))
        }
        (None, Some(program)) => {
            let program = ObjectRef::of(&***program);
            steps.problem(program.clone(), "is probably the controller that removes the finalizer, but is not ready");
            Cause::new(format!(
                "{object} still exists because {program}, which is probably responsible for its finalizer {finalizer:?}, is not ready."
            ))
            .run("Find out why the controller is not ready", command!("stay why {}", argument(&program)))
        }
        (None, None) => Cause::new(format!(
            "{object} still exists because the controller responsible for its finalizer {finalizer:?}{by} seems to \
             have been uninstalled: no pod has a similar name or image."
        ))
        .advise("Reinstall the controller so that it can clean up")
        .run(remove, without_finalizers(object)),
    }
}

fn without_finalizers(object: &ObjectRef) -> Command {
    let patch = r#"{"metadata":{"finalizers":null}}"#;
    command!("stay patch {} --type=merge -p {}", argument(object), patch)
}

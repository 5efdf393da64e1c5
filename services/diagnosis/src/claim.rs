//! Why a PersistentVolumeClaim has no volume.

use api_client::events::WARNING;
use objects::{
    meta::is_deleting,
    phase,
    pod::is_scheduled,
    resources::Amount,
    volume::{
        self, NO_PROVISIONER, capacity, claim_class, claims_of, is_claimed, is_reserved_for, local, mismatch,
        requested, volume_class,
    },
};
use proto::{
    Kind,
    k8s::{
        core::v1::{PersistentVolume, PersistentVolumeClaim, Pod},
        storage::v1::StorageClass,
    },
};
use shell_command::command;

use crate::{
    finalizer,
    remedies::{self, argument},
    replication,
    report::ObjectRef,
    scheduling,
    snapshot::{Found, Snapshot},
    steps::{ABSENT, Cause, Steps, quoted},
};

/// A pod names a claim that does not exist.
pub fn missing(pod: &Pod, claim: &str, steps: &mut Steps) -> Cause {
    let namespace = &pod.meta().namespace;
    steps.problem(ObjectRef::named::<PersistentVolumeClaim>(namespace, claim), ABSENT);
    Cause::new(format!("The PersistentVolumeClaim {claim:?} does not exist, but {} needs it.", ObjectRef::of(pod)))
        .run("Create it", command!("stay apply -n {} -f CLAIM.yaml", namespace))
        .advise(format!("Or correct {}", remedies::field(pod, "volumes")))
}

/// Whether the claim's volume is chosen together with the node of its first pod.
pub fn waits_for_consumer(snapshot: &Snapshot, claim: &PersistentVolumeClaim) -> bool {
    let class = snapshot.get::<StorageClass>("", claim_class(claim)).present();
    class.is_some_and(volume::waits_for_consumer) && claim.spec.as_ref().is_some_and(|spec| spec.volume_name.is_empty())
}

pub fn explain(snapshot: &Snapshot, claim: &PersistentVolumeClaim, steps: &mut Steps) -> Option<Cause> {
    let (object, name) = (ObjectRef::of(claim), &claim.meta().name);
    let status = claim.status.clone().unwrap_or_default();
    let spec = claim.spec.clone().unwrap_or_default();
    match status.phase.as_str() {
        phase::claim::BOUND => {
            steps.ok(object, format!("is bound to the volume {}", spec.volume_name));
            return replication::of_claim(claim, steps)
                .or_else(|| over_size(snapshot, &claim.meta().namespace, name, steps))
                .or_else(|| replication::resync(snapshot, claim));
        }
        phase::claim::LOST => {
            steps.problem(object.clone(), format!("its volume {} no longer exists", spec.volume_name));
            let volume = &spec.volume_name;
            return Some(
                Cause::new(format!("The volume {volume:?} bound to the claim {name:?} was deleted: its data is lost."))
                    .run(
                        "Delete the claim and recreate it to get an empty volume",
                        command!("stay delete {}", argument(&object)),
                    )
                    .advise(format!("Or recreate the PersistentVolume {volume:?} if its data still exists")),
            );
        }
        _ => {}
    }
    if !spec.volume_name.is_empty() {
        return Some(named_volume(snapshot, claim, &spec.volume_name, steps));
    }
    let class = claim_class(claim);
    let Some(classes) = snapshot.list::<StorageClass>("") else { return Some(by_event(snapshot, claim, steps)) };
    let Some(found) = classes.iter().find(|one| one.meta().name == class) else {
        return Some(without_class(snapshot, claim, class, steps));
    };
    if volume::waits_for_consumer(found) && !claim.meta().annotations.contains_key(volume::SELECTED_NODE) {
        return consumer(snapshot, claim, steps);
    }
    Some(match found.provisioner == NO_PROVISIONER {
        true => no_volume(snapshot, claim, steps),
        false => by_event(snapshot, claim, steps),
    })
}

/// What is wrong with a claim that a running pod has mounted.
pub fn in_use(snapshot: &Snapshot, namespace: &str, name: &str, steps: &mut Steps) -> Option<Cause> {
    let claim = snapshot.get::<PersistentVolumeClaim>(namespace, name).present()?;
    if !is_deleting(claim.meta()) {
        return over_size(snapshot, namespace, name, steps);
    }
    let cause = finalizer::explain(snapshot, &ObjectRef::of(claim), claim.meta(), steps);
    Some(cause.after(format!(
        "The claim {name:?} is marked for deletion and will be removed when the pod that uses it stops."
    )))
}

fn over_size(snapshot: &Snapshot, namespace: &str, name: &str, steps: &mut Steps) -> Option<Cause> {
    let (used, size) = snapshot.claim_usage(namespace, name).filter(|(used, size)| *size > 0 && used >= size)?;
    let (used, size) = (format!("{}Mi", used.div_ceil(1 << 20)), Amount::bytes(size));
    steps.problem(ObjectRef::named::<PersistentVolumeClaim>(namespace, name), format!("uses {used} of {size}"));
    Some(
        Cause::new(format!("The claim {name:?} is full: it is using {used} of {size}."))
            .advise(
                "Delete files, or use a larger claim. A built-in volume keeps growing until its node's disk is full",
            )
            .run("See how the claim's usage has grown", command!("stay top claims -n {} --since 24h", namespace)),
    )
}

/// The claim asks for one volume by name.
fn named_volume(snapshot: &Snapshot, claim: &PersistentVolumeClaim, volume: &str, steps: &mut Steps) -> Cause {
    let name = &claim.meta().name;
    steps.problem(ObjectRef::of(claim), format!("is waiting for the requested volume {volume:?}"));
    let reference = ObjectRef::named::<PersistentVolume>("", volume);
    let found = match snapshot.get::<PersistentVolume>("", volume) {
        Found::Present(found) => found,
        Found::Absent => {
            steps.problem(reference, ABSENT);
            return Cause::new(format!("The claim {name:?} requests the volume {volume:?}, which does not exist."))
                .advise("Create that PersistentVolume, or recreate the claim without spec.volumeName");
        }
        Found::Unknown => return by_event(snapshot, claim, steps),
    };
    if is_claimed(found) && !is_reserved_for(found, claim) {
        let owner = found.spec.as_ref().and_then(|spec| spec.claim_ref.clone()).unwrap_or_default();
        let owner = format!("{}/{}", owner.namespace, owner.name);
        steps.problem(reference, format!("belongs to the claim {owner}"));
        let text = format!("The claim {name:?} requests the volume {volume:?}, which belongs to the claim {owner}.");
        return release(found, text);
    }
    let Some(why) = mismatch(found, claim) else {
        steps.problem(reference, "is free");
        return Cause::normal(format!("The claim {name:?} is about to be bound to the volume {volume:?}."));
    };
    steps.problem(reference, why.clone());
    Cause::new(format!("The claim {name:?} cannot be bound to its requested volume {volume:?}: {why}."))
        .advise("Recreate the claim so that it matches the volume")
}

fn release(volume: &PersistentVolume, text: String) -> Cause {
    let patch = r#"{"spec":{"claimRef":null}}"#;
    Cause::new(text).run(
        "If that claim no longer exists and its data can safely be shared, release the volume",
        command!("stay patch pv/{} --type=merge -p {}", volume.meta().name, patch),
    )
}

fn without_class(snapshot: &Snapshot, claim: &PersistentVolumeClaim, class: &str, steps: &mut Steps) -> Cause {
    let name = &claim.meta().name;
    if class.is_empty() {
        return no_volume(snapshot, claim, steps);
    }
    steps.problem(ObjectRef::of(claim), format!("requests the StorageClass {class:?}"));
    steps.problem(ObjectRef::named::<StorageClass>("", class), ABSENT);
    let classes = snapshot.list::<StorageClass>("").unwrap_or_default();
    let names: Vec<&str> = classes.iter().map(|class| class.meta().name.as_str()).collect();
    let names = if names.is_empty() { "none exist".to_owned() } else { format!("available: {}", names.join(", ")) };
    Cause::new(format!("The claim {name:?} needs the StorageClass {class:?}, which does not exist."))
        .advise(format!("Recreate the claim with another class ({names}), or create this class"))
}

/// Somebody has to create the volumes, and none fits.
fn no_volume(snapshot: &Snapshot, claim: &PersistentVolumeClaim, steps: &mut Steps) -> Cause {
    let (name, wanted, class) = (&claim.meta().name, requested(claim), claim_class(claim));
    steps.problem(ObjectRef::of(claim), format!("requests {wanted}, but no PersistentVolume matches"));
    let volumes = snapshot.list::<PersistentVolume>("").unwrap_or_default();
    let of_class: Vec<_> = volumes.into_iter().filter(|volume| volume_class(volume) == class).collect();
    let free = of_class.iter().filter(|volume| !is_claimed(volume)).max_by_key(|volume| capacity(volume));
    if let Some((volume, why)) = free.and_then(|volume| Some((volume, mismatch(volume, claim)?))) {
        let (reference, volume) = (ObjectRef::of(&***volume), &volume.meta().name);
        steps.problem(reference, format!("is available but does not match: {why}"));
        return Cause::new(format!(
            "The claim {name:?} has no volume. The volume {volume:?} is available but does not match: {why}."
        ))
        .advise("Create a matching PersistentVolume, or recreate the claim with a smaller request");
    }
    if let Some(released) = of_class.iter().find(|volume| phase(volume) == phase::volume::RELEASED) {
        steps.problem(ObjectRef::of(&***released), "was released and still holds the data of its previous claim");
        let volume = &released.meta().name;
        let text = format!("The claim {name:?} has no volume: {volume:?} still holds data from a deleted claim.");
        return release(released, text);
    }
    let classes = snapshot.list::<StorageClass>("").unwrap_or_default();
    let others = classes.iter().filter(|one| one.provisioner != NO_PROVISIONER);
    let others: Vec<&str> = others.map(|one| one.meta().name.as_str()).collect();
    let what = if class.is_empty() { "without a class".to_owned() } else { format!("of class {class:?}") };
    let cause = Cause::new(format!(
        "The claim {name:?} has no volume: there is no available PersistentVolume {what}, and no provisioner to create one."
    ));
    match others.as_slice() {
        [] => cause.advise(format!("Create a PersistentVolume of at least {wanted}")),
        others => {
            cause.advise(format!("Recreate the claim with a class that provisions volumes: {}", others.join(", ")))
        }
    }
}

fn phase(volume: &PersistentVolume) -> &str {
    volume.status.as_ref().map_or("", |status| &status.phase)
}

/// The volume is provisioned once a pod that uses the claim is scheduled.
fn consumer(snapshot: &Snapshot, claim: &PersistentVolumeClaim, steps: &mut Steps) -> Option<Cause> {
    let (object, name) = (ObjectRef::of(claim), &claim.meta().name);
    let Some(pods) = snapshot.list::<Pod>(&claim.meta().namespace) else {
        steps.problem(object.clone(), "is waiting for the first pod that uses it");
        return Some(Cause::unreadable(&object, "pods"));
    };
    let uses = |pod: &Pod| claims_of(pod).iter().any(|used| used.claim == *name) && !is_deleting(pod.meta());
    let Some(user) = pods.into_iter().find(|pod| uses(pod)) else {
        steps.ok(object, "is waiting for the first pod that uses it");
        return Some(Cause::normal(format!(
            "The claim {name:?} will be bound once a pod uses it; no pod uses it yet."
        )));
    };
    let reference = ObjectRef::of(&**user);
    steps.problem(object, format!("is waiting for {reference} to be scheduled"));
    if steps.has(&reference) || is_scheduled(user) {
        return Some(Cause::normal(format!("The volume for the claim {name:?} is being created.")));
    }
    scheduling::explain(snapshot, user, steps)
}

/// What the controllers say.
fn by_event(snapshot: &Snapshot, claim: &PersistentVolumeClaim, steps: &mut Steps) -> Cause {
    let (meta, class) = (claim.meta(), claim_class(claim));
    let name = &meta.name;
    let provisioner = snapshot.get::<StorageClass>("", class).present().map_or("", |class| &class.provisioner);
    let events = snapshot.events(PersistentVolumeClaim::KIND, &meta.namespace, name, &meta.uid);
    let warning = events.iter().find(|event| event.r#type == WARNING);
    steps.problem(ObjectRef::of(claim), format!("is waiting for a volume of class {class:?}"));
    warning.or(events.first()).iter().for_each(|event| steps.evidence(&event.message));
    if let Some(warning) = warning {
        return Cause::new(format!("The claim {name:?} has no volume: {}.", quoted(&warning.message))).advise(
            "Recreate the claim without the options that its StorageClass does not support, or use another class",
        );
    }
    if provisioner.is_empty() || local::is_provisioner(provisioner) {
        return Cause::normal(format!("The volume for the claim {name:?} is being created."));
    }
    steps.problem(ObjectRef::named::<StorageClass>("", class), format!("uses the provisioner {provisioner}"));
    Cause::new(format!(
        "The claim {name:?} is waiting for the provisioner {provisioner}, which has not created its volume."
    ))
    .advise("Check that the provisioner's pods are running, and read their logs")
    .advise("If the provisioner is not installed, recreate the claim with another StorageClass")
}

fn is_deletion_deferred(volume: &PersistentVolume) -> bool {
    volume_record::text(volume).is_some()
        && volume.spec.as_ref().is_some_and(|spec| spec.persistent_volume_reclaim_policy == "Delete")
}

/// Why a volume is not in use.
pub fn explain_volume(_: &Snapshot, volume: &PersistentVolume, steps: &mut Steps) -> Option<Cause> {
    let (object, name) = (ObjectRef::of(volume), &volume.meta().name);
    let owner = volume.spec.as_ref().and_then(|spec| spec.claim_ref.clone()).unwrap_or_default();
    let owner = format!("{}/{}", owner.namespace, owner.name);
    match phase(volume) {
        phase::volume::RELEASED if is_deletion_deferred(volume) => {
            steps.problem(object, format!("its claim {owner} was deleted"));
            let text =
                format!("The volume {name:?} is kept until its copies have connected, because one may be stale.");
            Some(Cause::new(text).run("Bring the nodes with its copies online. To find them, run", "stay volume list"))
        }
        phase::volume::RELEASED => {
            steps.problem(object, format!("its claim {owner} was deleted, and its data was kept"));
            let text = "but the reclaim policy retained its data, so no other claim can use the volume";
            Some(release(volume, format!("The claim {owner} that used the volume {name:?} was deleted, {text}.")))
        }
        phase::volume::FAILED => {
            let message = volume.status.as_ref().map_or("", |status| &status.message);
            steps.problem(object, "could not be deleted");
            steps.evidence(message);
            Some(Cause::new(format!("The volume {name:?} could not be deleted: {}.", quoted(message))))
        }
        phase::volume::BOUND => {
            steps.ok(object, format!("is bound to the claim {owner}"));
            None
        }
        _ => {
            steps.ok(object, "is available");
            None
        }
    }
}

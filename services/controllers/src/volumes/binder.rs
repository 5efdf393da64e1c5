//! Volume binding: what a claim needs next to get its volume and to keep it. Pure.

use std::sync::Arc;

use api_client::events::{NORMAL, WARNING, reference};
use controller_runtime::Action;
use jiff::Timestamp;
use objects::{
    meta::{has_finalizer, is_deleting, remove_finalizer},
    phase,
    resources::Amount,
    volume::{
        BIND_COMPLETED, BOUND_BY_CONTROLLER, CLAIM_PROTECTION, Layout, PRE_RESIZE_CAPACITY, SELECTED_NODE, STORAGE,
        best_match, capacity, claim_class, claims_of, foreign, has_class, is_claimed, is_reserved_for, local, mismatch,
        requested, waits_for_consumer,
    },
};
use process_runtime::clock::later;
use proto::{
    Kind,
    k8s::{
        core::v1::{PersistentVolume, PersistentVolumeClaim, PersistentVolumeClaimStatus, Pod},
        storage::v1::StorageClass,
    },
};

use super::provisioner::{CandidateNode, RETRY, obstacles, provision};

/// An event names at most this many of the pods that a claim waits for.
pub const LISTED_PODS_MAX: usize = 10;

#[derive(Clone, Debug)]
pub struct Snapshot {
    pub claim: Arc<PersistentVolumeClaim>,
    /// The volume that the claim names.
    pub volume: Option<Arc<PersistentVolume>>,
    /// Where it names none: the volumes that are reserved for it, and the free ones of its class.
    pub candidates: Vec<Arc<PersistentVolume>>,
    pub class: Option<Arc<StorageClass>>,
    /// The class it gets where it does not say which one it wants.
    pub default_class: Option<Arc<StorageClass>>,
    /// The nodes on which a volume for it may be made, or on which its image has to grow.
    pub sites: Vec<CandidateNode>,
    /// If it is terminating, enough of its pods to tell whether it is in use. If it is unbound, the first waiting ones.
    pub pods: Vec<Arc<Pod>>,
    pub now: Timestamp,
}

/// The next step towards a bound claim; empty once it is bound.
pub fn plan(snapshot: &Snapshot) -> Vec<Action> {
    let Snapshot { claim, volume, pods, .. } = snapshot;
    let is_complete = claim.meta().annotations.contains_key(BIND_COMPLETED);
    if is_deleting(claim.meta()) {
        let released = unprotect(claim, pods);
        // A terminating claim follows its volume, but gets no new one: that volume would be reclaimed unused.
        if released.is_some() || !is_complete {
            return released.into_iter().collect();
        }
    } else if !has_finalizer(claim.meta(), CLAIM_PROTECTION) {
        let mut protected = PersistentVolumeClaim::clone(claim);
        protected.meta_mut().finalizers.push(CLAIM_PROTECTION.to_owned());
        return vec![Action::update(&protected).remark("protected")];
    }
    let names_volume = claim.spec.as_ref().is_some_and(|spec| !spec.volume_name.is_empty());
    match volume {
        _ if is_complete => keep(snapshot, names_volume),
        None if names_volume => report(claim, phase::claim::PENDING, None, ""),
        None => find_volume(snapshot),
        Some(volume) if is_reserved_for(volume, claim) => bind(claim, volume),
        Some(volume) if is_claimed(volume) => {
            let message = format!("volume {:?} already bound to a different claim.", volume.meta().name);
            wait(claim, WARNING, "FailedBinding", message)
        }
        Some(volume) => match mismatch(volume, claim) {
            None => bind(claim, volume),
            Some(why) => {
                let message = format!("Cannot bind to requested volume {:?}: {why}", volume.meta().name);
                wait(claim, WARNING, "VolumeMismatch", message)
            }
        },
    }
}

/// Lets a deleted claim go once no pod on any node uses it.
fn unprotect(claim: &PersistentVolumeClaim, pods: &[Arc<Pod>]) -> Option<Action> {
    if !has_finalizer(claim.meta(), CLAIM_PROTECTION) || pods.iter().any(|pod| is_in_use(claim, pod)) {
        return None;
    }
    let mut released = claim.clone();
    remove_finalizer(released.meta_mut(), CLAIM_PROTECTION);
    Some(Action::update(&released).remark("unused"))
}

/// An ephemeral volume goes together with its pod: it is not waited for once that has stopped.
fn is_in_use(claim: &PersistentVolumeClaim, pod: &Pod) -> bool {
    let meta = pod.meta();
    let has_stopped = is_deleting(meta) && meta.deletion_grace_period_seconds == Some(0);
    let uses = claims_of(pod).into_iter().filter(|used| used.claim == claim.meta().name);
    objects::pod::is_scheduled(pod)
        && uses.into_iter().any(|used| !used.is_ephemeral || !has_stopped && foreign(pod.meta(), claim).is_none())
}

/// A bound claim keeps its volume, and is lost without it.
fn keep(snapshot: &Snapshot, names_volume: bool) -> Vec<Action> {
    let (claim, volume) = (&*snapshot.claim, snapshot.volume.as_deref());
    let (reason, message) = match volume {
        Some(volume) if !is_claimed(volume) || is_reserved_for(volume, claim) => {
            let binding = bind(claim, volume);
            return if binding.is_empty() { grow(claim, volume, &snapshot.sites, snapshot.now) } else { binding };
        }
        Some(_) => {
            ("ClaimMisbound", "Two claims are bound to the same volume, this one is bound incorrectly".to_owned())
        }
        None => {
            let lost = if names_volume { "its" } else { "reference to" };
            ("ClaimLost", format!("Bound claim has lost {lost} PersistentVolume. Data on the volume is lost!"))
        }
    };
    let mut actions = report(claim, phase::claim::LOST, None, "");
    if !actions.is_empty() {
        actions.push(Action::event(claim, WARNING, reason, message));
    }
    actions
}

/// A claim that names no volume gets one that fits, or one is made.
fn find_volume(snapshot: &Snapshot) -> Vec<Action> {
    let Snapshot { claim, candidates, class, default_class, sites, pods, now, .. } = snapshot;
    let is_delayed = class.as_deref().is_some_and(waits_for_consumer);
    // Where volumes are on nodes, the scheduler chooses among them, together with the node.
    let candidates = candidates.iter().filter(|volume| !is_delayed || is_reserved_for(volume, claim));
    // A reservation overrides the class and the selector, but not the access modes:
    // https://github.com/kubernetes/kubernetes/blob/v1.36.0/pkg/controller/volume/persistentvolume/index.go
    let candidates = candidates.filter(|volume| {
        let mut modes = claim.spec.iter().flat_map(|spec| &spec.access_modes);
        modes.all(|mode| volume.spec.as_ref().is_some_and(|spec| spec.access_modes.contains(mode)))
    });
    if let Some(volume) = best_match(claim, candidates) {
        return bind(claim, volume);
    }
    if let (false, Some(default)) = (has_class(claim), default_class) {
        let mut classified = PersistentVolumeClaim::clone(claim);
        classified.spec.get_or_insert_default().storage_class_name = Some(default.meta().name.clone());
        return vec![Action::update(&classified).remark(format!("of class {}", default.meta().name))];
    }
    if is_delayed && !claim.meta().annotations.contains_key(SELECTED_NODE) {
        if let Some(why) = class.as_deref().and_then(|class| obstacles(claim, class, sites)) {
            return wait(claim, WARNING, "ProvisioningFailed", why);
        }
        let (reason, message) = consumers(pods);
        return wait(claim, NORMAL, reason, message);
    }
    if claim_class(claim).is_empty() {
        let message = "no persistent volumes available for this claim and no storage class is set";
        return wait(claim, NORMAL, "FailedBinding", message.to_owned());
    }
    let mut actions = report(claim, phase::claim::PENDING, None, "");
    if actions.is_empty() {
        actions = provision(claim, class.as_deref(), sites, *now);
    }
    actions
}

/// What a claim waits for whose class waits for its first consumer.
fn consumers(pods: &[Arc<Pod>]) -> (&'static str, String) {
    let waiting = pods.iter().filter(|pod| !objects::pod::is_scheduled(pod) && !objects::pod::is_terminal(pod));
    let mut names: Vec<&str> = waiting.map(|pod| pod.meta().name.as_str()).collect();
    if names.len() > LISTED_PODS_MAX {
        names.truncate(LISTED_PODS_MAX);
        names.push("...");
    }
    match names.as_slice() {
        [] => ("WaitForFirstConsumer", "waiting for first consumer to be created before binding".to_owned()),
        [pod] => ("WaitForPodScheduled", format!("waiting for pod {pod} to be scheduled")),
        pods => ("WaitForPodScheduled", format!("waiting for pods {} to be scheduled", pods.join(","))),
    }
}

/// The next write that binds a claim to a volume: first the volume, which only one claim can get, then the claim, then
/// the claim's status.
fn bind(claim: &PersistentVolumeClaim, volume: &PersistentVolume) -> Vec<Action> {
    let is_claimed_by_it = super::claim_ref(volume).is_some_and(|reference| reference.uid == claim.meta().uid);
    if !is_claimed_by_it {
        let mut bound = volume.clone();
        if !is_reserved_for(volume, claim) {
            bound.meta_mut().annotations.insert(BOUND_BY_CONTROLLER.to_owned(), "yes".to_owned());
        }
        bound.spec.get_or_insert_default().claim_ref = Some(reference(claim));
        return vec![Action::update(&bound).remark(format!("for claim {}", claim.meta().name))];
    }
    let name = &volume.meta().name;
    let is_named = claim.spec.as_ref().is_some_and(|spec| spec.volume_name == *name);
    if !is_named || !claim.meta().annotations.contains_key(BIND_COMPLETED) {
        let mut bound = claim.clone();
        let annotations = &mut bound.meta_mut().annotations;
        annotations.insert(BIND_COMPLETED.to_owned(), "yes".to_owned());
        if !is_named {
            annotations.insert(BOUND_BY_CONTROLLER.to_owned(), "yes".to_owned());
        }
        bound.spec.get_or_insert_default().volume_name.clone_from(name);
        return vec![Action::update(&bound).remark(format!("to volume {name}"))];
    }
    report(claim, phase::claim::BOUND, Some(volume), name)
}

/// A claim that asks for more than its volume has. Local folders have the size of their disk, so only the number
/// changes. The nodes of an image enlarge it to that number.
fn grow(
    claim: &PersistentVolumeClaim,
    volume: &PersistentVolume,
    sites: &[CandidateNode],
    now: Timestamp,
) -> Vec<Action> {
    let wanted = requested(claim);
    let reported = claim.status.as_ref().and_then(|status| status.capacity.get(STORAGE)).and_then(Amount::of);
    // Other volumes are still expanding until the claim's status has the new size.
    if wanted <= reported.filter(|_| !local::is_local(volume)).unwrap_or_else(|| capacity(volume)) {
        return Vec::new();
    }
    if !local::is_local(volume) {
        let message = "waiting for an external controller to expand this PVC";
        return vec![Action::event(claim, NORMAL, "ExternalExpanding", message)];
    }
    let added = wanted.value().saturating_sub(capacity(volume).value());
    if let Some(why) = sites.iter().find_map(|site| site.obstacle(Layout::of(volume), added)) {
        return vec![Action::event(claim, WARNING, "VolumeResizeFailed", why), Action::WakeAt(later(now, RETRY))];
    }
    let mut grown = volume.clone();
    let capacity = &mut grown.spec.get_or_insert_default().capacity;
    capacity.insert(STORAGE.to_owned(), wanted.quantity());
    vec![Action::update(&grown).remark(format!("grown to {wanted}"))]
}

/// Reports a phase, where it is not the stored one, with what the volume offers.
fn report(claim: &PersistentVolumeClaim, phase: &str, volume: Option<&PersistentVolume>, remark: &str) -> Vec<Action> {
    let before = claim.status.clone().unwrap_or_default();
    let offer = volume.and_then(|volume| volume.spec.clone()).unwrap_or_default();
    let mut status =
        PersistentVolumeClaimStatus { phase: phase.to_owned(), access_modes: offer.access_modes, ..before.clone() };
    if volume.is_none_or(|volume| local::is_local(volume) && Layout::of(volume) != Layout::Replicated) {
        status.conditions.retain(|condition| condition.r#type != volume_record::condition::REPLICATED);
    }
    // Whoever else expands a bound volume reports the new capacity, once the file system has it.
    if let Some(image) = volume.filter(|volume| before.phase == phase && Layout::of(volume).is_image()) {
        request_node_resize(&mut status, capacity(image));
    } else if before.phase != phase || volume.is_some_and(local::is_local) {
        status.capacity = offer.capacity;
        // The volume was enlarged while it had no claim. Its file system follows on the node.
        let file_system = volume.and_then(|volume| volume.meta().annotations.get(PRE_RESIZE_CAPACITY));
        if let Some(size) = file_system.and_then(|size| Amount::parse(size)) {
            status.capacity.insert(STORAGE.to_owned(), size.quantity());
        }
        status.current_volume_attributes_class_name =
            offer.volume_attributes_class_name.filter(|_| before.phase != phase::claim::LOST);
    }
    if status == before {
        return Vec::new();
    }
    let remark = [phase, remark].into_iter().filter(|word| !word.is_empty()).collect::<Vec<_>>().join(" ");
    vec![Action::update_status(&PersistentVolumeClaim { status: Some(status), ..claim.clone() }).remark(remark)]
}

/// Asks the kubelet to enlarge an image and its file system, unless they have this size.
fn request_node_resize(status: &mut PersistentVolumeClaimStatus, size: Amount) {
    let [present, allocated] =
        [&status.capacity, &status.allocated_resources].map(|sizes| sizes.get(STORAGE).and_then(Amount::of));
    let is_requested = allocated == Some(size) && status.allocated_resource_statuses.contains_key(STORAGE);
    if present < Some(size) && !is_requested {
        status.allocated_resources.insert(STORAGE.to_owned(), size.quantity());
        status.allocated_resource_statuses.insert(STORAGE.to_owned(), "NodeResizePending".to_owned());
    }
}

/// Nothing can be done now: people are told what is waited for.
fn wait(claim: &PersistentVolumeClaim, r#type: &str, reason: &str, message: String) -> Vec<Action> {
    let mut actions = report(claim, phase::claim::PENDING, None, "");
    actions.push(Action::event(claim, r#type, reason, message));
    actions
}

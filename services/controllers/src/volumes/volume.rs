//! The controller of volumes: reports their phase, and reclaims those whose claim is gone.
//!
//! Data is only deleted where the volume's reclaim policy says so, and by the kubelet that has it.

use std::sync::Arc;

use api_client::{Reflector, events::WARNING};
use controller_runtime::{Action, Controller, Key, Watches};
use jiff::Timestamp;
use objects::{
    meta::{has_finalizer, is_deleting, remove_finalizer},
    phase, reason,
    volume::{BOUND_BY_CONTROLLER, FILESYSTEM, PROVISIONED_BY, VOLUME_PROTECTION, local},
};
use proto::{
    Kind,
    k8s::core::v1::{Node, PersistentVolume, PersistentVolumeClaim, PersistentVolumeStatus},
};
use volume_record::State;

use super::{BY_CLAIM, BY_NODE, claim_ref, index_volumes, replication::is_ready};
use crate::time::api_time;

const DELETE: &str = "Delete";
/// Names the CSI driver that has taken over an in-tree volume, and reclaims it.
const MIGRATED_TO: &str = "pv.kubernetes.io/migrated-to";

pub struct Volumes;

#[derive(Clone, Debug)]
pub struct Snapshot {
    pub volume: Arc<PersistentVolume>,
    /// The claim that it is reserved for, by name.
    pub claim: Option<Arc<PersistentVolumeClaim>>,
    /// It is a folder on a node that no longer exists.
    pub has_lost_node: bool,
    /// The node with its second copy is ready.
    pub has_ready_peer: bool,
    pub now: Timestamp,
}

impl Controller for Volumes {
    type Snapshot = Snapshot;
    const NAME: &'static str = "persistentvolume";

    fn watches(&self, watches: Watches) -> Watches {
        index_volumes(watches.each::<PersistentVolume>())
            .map::<PersistentVolumeClaim>(|caches, claim| {
                let meta = claim.meta();
                volumes(caches, BY_CLAIM, &format!("{}/{}", meta.namespace, meta.name))
            })
            .map_changes::<Node>(
                |old, new| is_ready(old) == is_ready(new),
                |caches, node| volumes(caches, BY_NODE, &node.meta().name),
            )
    }

    fn observe(&self, caches: &Reflector, key: &Key, now: Timestamp) -> Option<Snapshot> {
        let volume = caches.cache::<PersistentVolume>().get("", &key.name)?;
        let claim = claim_ref(&volume).and_then(|claim| caches.cache().get(&claim.namespace, &claim.name));
        let has_lost_node = local::node(&volume).is_some_and(|node| caches.cache::<Node>().get("", node).is_none());
        let peer = local::peer(&volume).and_then(|node| caches.cache::<Node>().get("", node));
        let has_ready_peer = peer.is_some_and(|node| is_ready(&node));
        Some(Snapshot { volume, claim, has_lost_node, has_ready_peer, now })
    }

    fn plan(snapshot: &Snapshot) -> Vec<Action> {
        plan(snapshot)
    }
}

fn volumes(caches: &Reflector, index: &str, value: &str) -> Vec<Key> {
    caches.cache::<PersistentVolume>().by_index(index, value).iter().map(|volume| Key::of(volume.as_ref())).collect()
}

/// The binding between a volume and its claim.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Use {
    /// For any claim, or for one that is not bound yet.
    Free,
    /// The claim is about to name it.
    Binding,
    Bound,
    /// The claim it was bound to is gone.
    Released,
    /// The claim has got another volume.
    Unneeded,
}

impl Use {
    fn of(volume: &PersistentVolume, claim: Option<&PersistentVolumeClaim>) -> Self {
        let Some(reference) = claim_ref(volume).filter(|reference| !reference.uid.is_empty()) else {
            return Self::Free;
        };
        let Some(claim) = claim.filter(|claim| claim.meta().uid == reference.uid) else { return Self::Released };
        match claim.spec.as_ref().map_or("", |spec| &spec.volume_name) {
            "" => Self::Binding,
            name if name == volume.meta().name => Self::Bound,
            _ => Self::Unneeded,
        }
    }
}

/// The next step: the phase first, since protection and reclaiming depend on it.
pub fn plan(Snapshot { volume, claim, has_lost_node, has_ready_peer, now }: &Snapshot) -> Vec<Action> {
    let phase = volume.status.as_ref().map_or("", |status| &status.phase);
    let usage = Use::of(volume, claim.as_deref());
    let wanted = match usage {
        Use::Free => phase::volume::AVAILABLE,
        Use::Bound => phase::volume::BOUND,
        Use::Unneeded if !is_made_for_claim(volume) => return vec![unbind(volume)],
        Use::Released | Use::Unneeded if phase != phase::volume::FAILED => phase::volume::RELEASED,
        Use::Binding | Use::Released | Use::Unneeded => phase,
    };
    if wanted != phase {
        return vec![enter(volume, wanted, "", *now)];
    }
    if let Some(action) = protect(volume, *has_lost_node) {
        return vec![action];
    }
    if let (Use::Binding, Some(claim)) = (usage, claim) {
        return mode_mismatch(volume, claim);
    }
    // The claim of an unneeded volume still exists, so files in that volume must stay.
    let is_surplus = usage == Use::Unneeded && !has_finalizer(volume.meta(), local::FOLDER);
    let is_released = usage == Use::Released || is_surplus;
    if !is_released || is_deleting(volume.meta()) {
        return Vec::new();
    }
    if policy(volume) == DELETE && !has_lost_node && may_have_stale_owner(volume, *has_ready_peer) {
        let message = "The volume is kept until its copies have connected, because an undo could restore a stale copy. \
                       To accept that, delete the PersistentVolume";
        return vec![Action::event(&**volume, WARNING, "DeletionDeferred", message)];
    }
    reclaim(volume, *now)
}

/// An undo restores the last owner's image. An owner that knows its copy to be current soon continues without a lost peer.
fn may_have_stale_owner(volume: &PersistentVolume, has_ready_peer: bool) -> bool {
    volume_record::read(volume).is_some_and(|record| match record.state {
        State::Restored => true,
        State::Joining | State::Paired => !has_ready_peer,
        State::New | State::Alone | State::Forced => false,
    })
}

/// Warns about a reservation that can never become a binding.
fn mode_mismatch(volume: &PersistentVolume, claim: &PersistentVolumeClaim) -> Vec<Action> {
    let offered = volume.spec.as_ref().and_then(|spec| spec.volume_mode.as_deref()).unwrap_or(FILESYSTEM);
    let wanted = claim.spec.as_ref().and_then(|spec| spec.volume_mode.as_deref()).unwrap_or(FILESYSTEM);
    if offered == wanted {
        return Vec::new();
    }
    let message = format!(
        "Volume {:?} has volumeMode {offered}, but claim {:?} requests {wanted}",
        volume.meta().name,
        claim.meta().name
    );
    vec![
        Action::event(volume, WARNING, "VolumeMismatch", message.clone()),
        Action::event(claim, WARNING, "VolumeMismatch", message),
    ]
}

fn enter(volume: &PersistentVolume, phase: &str, message: &str, now: Timestamp) -> Action {
    let status = PersistentVolumeStatus {
        phase: phase.to_owned(),
        message: message.to_owned(),
        last_phase_transition_time: Some(api_time(now)),
        ..Default::default()
    };
    Action::update_status(&PersistentVolume { status: Some(status), ..volume.clone() }).remark(phase)
}

/// A bound volume that is deleted stays until it is released.
fn protect(volume: &PersistentVolume, has_lost_node: bool) -> Option<Action> {
    let phase = volume.status.as_ref().map_or("", |status| &status.phase);
    let mut changed = volume.clone();
    let meta = changed.meta_mut();
    let remark = match (is_deleting(meta), has_finalizer(meta, VOLUME_PROTECTION)) {
        (false, false) => {
            meta.finalizers.push(VOLUME_PROTECTION.to_owned());
            "protected"
        }
        (true, true) if phase != phase::volume::BOUND => {
            remove_finalizer(meta, VOLUME_PROTECTION);
            "unused"
        }
        // No kubelet will delete the folder: it is gone with its node.
        (true, false) if has_lost_node && has_finalizer(meta, local::FOLDER) => {
            remove_finalizer(meta, local::FOLDER);
            "lost with its node"
        }
        _ => return None,
    };
    Some(Action::update(&changed).remark(remark))
}

/// Whether the volume was made for its claim and is of no use to others.
fn is_made_for_claim(volume: &PersistentVolume) -> bool {
    volume.meta().annotations.contains_key(PROVISIONED_BY) && policy(volume) == DELETE
}

fn policy(volume: &PersistentVolume) -> &str {
    volume.spec.as_ref().map_or("", |spec| &spec.persistent_volume_reclaim_policy)
}

/// Frees a volume whose claim got another one. A user's reservation stays, for another claim of that name.
fn unbind(volume: &PersistentVolume) -> Action {
    let mut free = volume.clone();
    let is_ours = free.meta_mut().annotations.remove(BOUND_BY_CONTROLLER).is_some();
    let reference = &mut free.spec.get_or_insert_default().claim_ref;
    if is_ours {
        *reference = None;
    } else if let Some(reference) = reference {
        reference.uid.clear();
    }
    Action::update(&free).remark("unbound")
}

/// What the reclaim policy says about a released volume.
fn reclaim(volume: &PersistentVolume, now: Timestamp) -> Vec<Action> {
    let source = volume.spec.as_ref().and_then(|spec| spec.persistent_volume_source.clone()).unwrap_or_default();
    let provisioner = volume.meta().annotations.get(PROVISIONED_BY).filter(|name| !name.is_empty());
    let is_migrated = volume.meta().annotations.get(MIGRATED_TO).is_some_and(|driver| !driver.is_empty());
    let has_failed = volume.status.as_ref().is_some_and(|status| status.phase == phase::volume::FAILED);
    let is_external =
        source.csi.is_some() || provisioner.is_some_and(|provisioner| !provisioner.starts_with("kubernetes.io/"));
    let (reason, message) = match policy(volume) {
        DELETE if local::is_local(volume) => return vec![Action::delete(volume)],
        _ if is_migrated || has_failed => return Vec::new(),
        // Who made it deletes it.
        DELETE if is_external => return Vec::new(),
        DELETE => {
            let why = "no deletable volume plugin matched";
            let message = format!("error getting deleter volume plugin for volume {:?}: {why}", volume.meta().name);
            (reason::VOLUME_FAILED_DELETE, message)
        }
        "Recycle" => ("VolumeFailedRecycle", "No recycler plugin found for the volume!".to_owned()),
        _ => return Vec::new(),
    };
    vec![enter(volume, phase::volume::FAILED, &message, now), Action::event(volume, WARNING, reason, message)]
}

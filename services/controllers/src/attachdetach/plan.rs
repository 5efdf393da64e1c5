//! Plans the next steps for the attachments of one volume. Pure.

use std::{collections::BTreeMap, sync::Arc};

use api_client::events::{NORMAL, WARNING};
use controller_runtime::Action;
use jiff::{SignedDuration, Timestamp};
use objects::{
    condition,
    meta::is_deleting,
    pod::spec,
    reason,
    volume::csi::{self, attachment_name, unique_name},
};
use process_runtime::clock::later;
use proto::{
    Kind,
    k8s::{
        core::v1::{AttachedVolume, CsiPersistentVolumeSource, Node, PersistentVolume, Pod},
        storage::v1::{VolumeAttachment, VolumeAttachmentSource, VolumeAttachmentSpec},
    },
};

use crate::{node::ready_status, podgc::is_out_of_service};

/// A volume that nobody needs is taken from a node that is not ready after this time, whatever the node last said.
const FORCE_AFTER: SignedDuration = SignedDuration::from_mins(6);
/// Pods are told of an attacher that has not answered after this time.
const ANSWER_MAX: SignedDuration = SignedDuration::from_mins(2);
/// Access modes with which several nodes can have a volume.
const SHARED: &[&str] = &["ReadWriteMany", "ReadOnlyMany"];

/// For a shared volume, it may omit the nodes that need no action, with their pods and attachments. One pod may
/// stand for all pods of a node, unless they get events.
#[derive(Clone, Debug)]
pub struct Snapshot {
    /// None once it is deleted.
    pub volume: Option<Arc<PersistentVolume>>,
    /// Its driver attaches volumes. Otherwise attachments are left from when it did, and go even if they are in use.
    pub is_attachable: bool,
    /// Pods on nodes that need the volume attached.
    pub pods: Vec<Arc<Pod>>,
    pub attachments: Vec<Arc<VolumeAttachment>>,
    /// The nodes that have the volume, or such a pod; None for those that no longer exist.
    pub nodes: BTreeMap<String, Option<Arc<Node>>>,
    /// Since when no pod on a node needs the volume.
    pub unneeded: Arc<BTreeMap<String, Timestamp>>,
    /// The next deadline, including those of omitted nodes.
    pub wake_at: Option<Timestamp>,
    pub now: Timestamp,
}

/// One node, as the volume sees it.
struct Site<'a> {
    name: &'a str,
    node: Option<&'a Node>,
    attachment: Option<&'a VolumeAttachment>,
    pods: Vec<&'a Arc<Pod>>,
    /// The node's status lists the volume as attached.
    is_listed: bool,
    /// The kubelet may still have it mounted.
    is_in_use: bool,
}

pub fn plan(snapshot: &Snapshot) -> Vec<Action> {
    if snapshot.volume.as_deref().and_then(csi::source).is_none() {
        let left = snapshot.attachments.iter().filter(|attachment| !is_deleting(attachment.meta()));
        return left.map(|attachment| Action::delete(&**attachment)).collect();
    }
    let (mut actions, mut deadlines) = (Vec::new(), Vec::new());
    for (_, action) in by_node(snapshot) {
        match action {
            Action::WakeAt(time) => deadlines.push(time),
            action => actions.push(action),
        }
    }
    actions.extend(deadlines.into_iter().chain(snapshot.wake_at).min().map(Action::WakeAt));
    actions
}

/// The actions for an existing volume, each with its node.
pub fn by_node(snapshot: &Snapshot) -> Vec<(&str, Action)> {
    let source = snapshot.volume.as_deref().and_then(|volume| Some((volume, csi::source(volume)?)));
    let Some((volume, source)) = source else { return Vec::new() };
    let mut planned = Vec::new();
    let mut is_taken = !is_shared(volume) && !snapshot.attachments.is_empty();
    for (name, site) in sites(snapshot, source) {
        let mut actions: Vec<Action> = Vec::new();
        match site.attachment {
            None if site.is_listed => actions.extend(list(&site, source, false)),
            None if site.pods.is_empty() || site.node.is_none() => {}
            None if is_taken => actions.extend(refuse(snapshot, volume, &site)),
            None => {
                actions.push(attach(volume, source, &site));
                is_taken = !is_shared(volume);
            }
            Some(attachment) if is_deleting(attachment.meta()) => {
                actions.extend(site.is_listed.then(|| list(&site, source, false)).flatten());
            }
            Some(attachment) if site.pods.is_empty() => actions.extend(detach(snapshot, source, &site, attachment)),
            Some(attachment) => actions.extend(report(volume, source, &site, attachment, snapshot.now)),
        }
        planned.extend(actions.into_iter().map(|action| (name, action)));
    }
    planned
}

fn sites<'a>(snapshot: &'a Snapshot, source: &CsiPersistentVolumeSource) -> BTreeMap<&'a str, Site<'a>> {
    let mut sites: BTreeMap<&str, Site> =
        snapshot.nodes.keys().map(|name| (name.as_str(), empty_site(snapshot, source, name))).collect();
    for attachment in &snapshot.attachments {
        let Some(spec) = &attachment.spec else { continue };
        sites
            .entry(spec.node_name.as_str())
            .and_modify(|site| site.attachment = site.attachment.or(Some(&**attachment)));
    }
    for pod in &snapshot.pods {
        if let Some(site) = sites.get_mut(spec(pod).node_name.as_str()) {
            site.pods.push(pod);
        }
    }
    sites
}

fn empty_site<'a>(snapshot: &'a Snapshot, source: &CsiPersistentVolumeSource, name: &'a str) -> Site<'a> {
    let unique_name = unique_name(&source.driver, &source.volume_handle);
    let node = snapshot.nodes.get(name).and_then(Option::as_deref);
    let status = node.and_then(|node| node.status.as_ref());
    Site {
        name,
        node,
        attachment: None,
        pods: Vec::new(),
        is_listed: status.is_some_and(|status| status.volumes_attached.iter().any(|known| known.name == unique_name)),
        // A machine whose Node was deleted may still run.
        is_in_use: node.is_none() || status.is_some_and(|status| status.volumes_in_use.contains(&unique_name)),
    }
}

/// Whether several nodes can have the volume at the same time. Where it does not say, the driver decides.
pub fn is_shared(volume: &PersistentVolume) -> bool {
    let modes = volume.spec.as_ref().map(|spec| spec.access_modes.as_slice()).unwrap_or_default();
    modes.is_empty() || modes.iter().any(|mode| SHARED.contains(&mode.as_str()))
}

fn attach(volume: &PersistentVolume, source: &CsiPersistentVolumeSource, site: &Site) -> Action {
    let spec = VolumeAttachmentSpec {
        attacher: source.driver.clone(),
        node_name: site.name.to_owned(),
        source: Some(VolumeAttachmentSource {
            persistent_volume_name: Some(volume.meta().name.clone()),
            ..Default::default()
        }),
    };
    let mut attachment = VolumeAttachment { spec: Some(spec), ..Default::default() };
    attachment.meta_mut().name = attachment_name(&source.driver, &source.volume_handle, site.name);
    Action::create(&attachment).remark(format!("of {} to {}", volume.meta().name, site.name))
}

/// Another node has the volume: says who uses it there.
fn refuse(snapshot: &Snapshot, volume: &PersistentVolume, site: &Site) -> Vec<Action> {
    let others = snapshot.pods.iter().filter(|pod| spec(pod).node_name != site.name);
    let event = |pod: &Pod| {
        // Pod names are not disclosed to other namespaces.
        let visible = others.clone().filter(|other| other.meta().namespace == pod.meta().namespace);
        let names: Vec<&str> = visible.map(|other| other.meta().name.as_str()).collect();
        let hidden = others.clone().count() - names.len();
        let mut users: Vec<String> = Vec::new();
        users.extend((!names.is_empty()).then(|| format!("pod(s) {}", names.join(", "))));
        users.extend((hidden > 0).then(|| format!("{hidden} pod(s) in different namespaces")));
        let why = match users.is_empty() {
            true => "Volume is already exclusively attached to one node and can't be attached to another".to_owned(),
            false => format!("Volume is already used by {}", users.join(" and ")),
        };
        let message = format!("Multi-Attach error for volume {:?} {why}", volume.meta().name);
        Action::event(pod, WARNING, reason::FAILED_ATTACH_VOLUME, message)
    };
    site.pods.iter().map(|pod| event(pod)).collect()
}

fn answer_deadline(attachment: &VolumeAttachment, now: Timestamp) -> Timestamp {
    let created = attachment.meta().creation_timestamp.and_then(|time| Timestamp::from_second(time.seconds).ok());
    later(created.unwrap_or(now), ANSWER_MAX)
}

/// A volume that pods need: once it is attached, the kubelet is told.
fn report(
    volume: &PersistentVolume,
    source: &CsiPersistentVolumeSource,
    site: &Site,
    attachment: &VolumeAttachment,
    now: Timestamp,
) -> Vec<Action> {
    let late_at = answer_deadline(attachment, now);
    let status = attachment.status.clone().unwrap_or_default();
    let name = &volume.meta().name;
    let (r#type, reason, message) = match status.attach_error {
        _ if site.is_listed && status.attached => return Vec::new(),
        _ if status.attached => {
            (NORMAL, "SuccessfulAttachVolume", format!("AttachVolume.Attach succeeded for volume {name:?} "))
        }
        Some(error) => {
            let message = format!("AttachVolume.Attach failed for volume {name:?} : {}", error.message);
            (WARNING, reason::FAILED_ATTACH_VOLUME, message)
        }
        None if now < late_at => return vec![Action::WakeAt(late_at)],
        None => {
            let message = format!(
                "AttachVolume.Attach failed for volume {name:?} : timed out waiting for external-attacher of {} CSI \
                 driver to attach volume {}",
                source.driver, source.volume_handle
            );
            (WARNING, reason::FAILED_ATTACH_VOLUME, message)
        }
    };
    let mut actions: Vec<Action> =
        site.pods.iter().map(|pod| Action::event(&***pod, r#type, reason, message.clone())).collect();
    if status.attached != site.is_listed {
        actions.extend(list(site, source, status.attached));
    }
    actions
}

/// A volume that no pod needs leaves the node's list first, then the node.
fn detach(
    snapshot: &Snapshot,
    source: &CsiPersistentVolumeSource,
    site: &Site,
    attachment: &VolumeAttachment,
) -> Option<Action> {
    // The driver's pods may be older than its CSIDriver, and still need a new attachment to mount. Kubernetes, too, lets an
    // attach finish, and `findAndRemoveDeletedPods` sees the change up to a minute later.
    let kept_until = answer_deadline(attachment, snapshot.now);
    if !snapshot.is_attachable && snapshot.now < kept_until {
        return Some(Action::WakeAt(kept_until));
    }
    let is_ready = site.node.is_some_and(|node| ready_status(node) == Some(condition::TRUE));
    let force_at = later(snapshot.unneeded.get(site.name).copied().unwrap_or(snapshot.now), FORCE_AFTER);
    let is_forced = site.node.is_some_and(is_out_of_service) || !is_ready && force_at <= snapshot.now;
    match site.is_in_use && snapshot.is_attachable && !is_forced {
        true if is_ready => None,
        true => Some(Action::WakeAt(force_at)),
        false if site.is_listed => list(site, source, false),
        false => Some(Action::delete(attachment)),
    }
}

/// Adds the volume to the node's list of attached ones, or removes it.
fn list(site: &Site, source: &CsiPersistentVolumeSource, is_attached: bool) -> Option<Action> {
    let mut node = site.node?.clone();
    let name = unique_name(&source.driver, &source.volume_handle);
    let remark = format!("{} {}", if is_attached { "with" } else { "without" }, source.volume_handle);
    let attached = &mut node.status.get_or_insert_default().volumes_attached;
    attached.retain(|volume| volume.name != name);
    if is_attached {
        attached.push(AttachedVolume { name, device_path: String::new() });
    }
    Some(Action::update_status(&node).remark(remark))
}

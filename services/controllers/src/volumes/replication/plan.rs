//! The next change of each replicated volume's record, and the pods that have lost their volume. Pure.

use std::{
    collections::{BTreeMap, BTreeSet},
    hash::{BuildHasher, BuildHasherDefault, DefaultHasher},
    sync::Arc,
};

use api_client::events::WARNING;
use controller_runtime::Action;
use jiff::Timestamp;
use objects::{
    condition, phase,
    pod::{is_scheduled, spec, status},
    volume::{Layout, capacity, local, moves},
};
use proto::{
    Kind,
    k8s::{
        core::v1::{PersistentVolume, PersistentVolumeClaim, Pod},
        storage::v1::StorageClass,
    },
};
use volume_record::{INDEX_COUNT, Record, State};

use super::placement::{self, Host, find, is_ready};
use crate::time::api_time;

/// Limits how often the pods of a template with `nodeName` are replaced.
const PENDING_SECONDS_MIN: i64 = 10;

#[derive(Debug)]
pub struct NamespaceVolumes {
    pub members: Vec<Member>,
    pub hosts: Vec<Host>,
    pub now: Timestamp,
}

#[derive(Debug)]
pub struct Member {
    pub volume: Arc<PersistentVolume>,
    pub record: Record,
    pub claim: Option<Arc<PersistentVolumeClaim>>,
    pub class: Option<Arc<StorageClass>>,
    /// The pods that use the claim or wait for a node, including terminating ones.
    pub pods: Vec<Arc<Pod>>,
    /// The volumes of those pods that are not replicated.
    pub fixed_volumes: Vec<Arc<PersistentVolume>>,
    /// Set while the second copy is absent.
    pub rebuild_at: Option<Timestamp>,
}

impl Member {
    pub fn is_in_use(&self) -> bool {
        self.pods.iter().any(|pod| spec(pod).node_name == self.record.owner)
    }

    fn has_ready_owner(&self, hosts: &[Host]) -> bool {
        find(hosts, &self.record.owner).is_some_and(|host| is_ready(&host.site.node))
    }

    fn has_deleted_peer(&self, hosts: &[Host]) -> bool {
        self.record.peer.as_deref().is_some_and(|peer| find(hosts, peer).is_none())
    }

    /// While the owner is down, even a stale copy may be the last one. The same holds if the peer is listening and
    /// the owner does not connect, because the owner's disk may have failed.
    fn needs_peer(&self, hosts: &[Host], now: Timestamp) -> bool {
        let is_overdue = !self.record.peer_ready && self.rebuild_at.is_some_and(|at| at <= now);
        let is_missing = self.record.peer.is_none() || self.has_deleted_peer(hosts) || is_overdue;
        is_missing && self.record.can_change_peer() && self.has_ready_owner(hosts)
    }

    fn warn(&self, reason: &str, message: String) -> Action {
        match &self.claim {
            Some(claim) => Action::event(&**claim, WARNING, reason, message),
            None => Action::event(&*self.volume, WARNING, reason, message),
        }
    }
}

/// Gives a record with a free index to each volume that has none, unless a move is replacing its files.
pub fn create_records(volumes: &[Arc<PersistentVolume>]) -> Vec<Action> {
    let mut used: BTreeSet<u16> =
        volumes.iter().filter_map(|volume| Some(volume_record::read(volume)?.index)).collect();
    let mut actions = Vec::new();
    for volume in
        volumes.iter().filter(|volume| volume_record::text(volume).is_none() && moves::fence_of(volume).is_none())
    {
        let (meta, Some(owner)) = (volume.meta(), local::node(volume)) else { continue };
        let epoch = format!("{}-{}", meta.uid, meta.resource_version);
        // The lowest free index would often be that of a deleted volume, whose device may still exist.
        let hash = BuildHasherDefault::<DefaultHasher>::default().hash_one(&meta.uid);
        let start = u16::try_from(hash % u64::from(INDEX_COUNT)).unwrap_or_default();
        actions.push(match (start..INDEX_COUNT).chain(0..start).find(|index| used.insert(*index)) {
            Some(index) => {
                update(volume, &Record::new(&epoch, index, owner, size_bytes(volume)), format!("owned by {owner}"))
            }
            None => {
                let message =
                    format!("the cluster has reached its limit of {INDEX_COUNT} replicated volumes: delete one");
                Action::event(&**volume, WARNING, "ProvisioningFailed", message)
            }
        });
    }
    actions
}

pub fn plan(volumes: &NamespaceVolumes) -> Vec<Action> {
    let (mut actions, mut hosts, now) = (remove_stranded_pods(volumes), volumes.hosts.clone(), volumes.now);
    for group in placement::groups(&volumes.members) {
        // A move decides where these volumes go.
        if group.iter().any(|member| moves::fence_of(&member.volume).is_some()) {
            continue;
        }
        let owner = placement::owner(&group, &hosts);
        let mut partners = BTreeSet::new();
        for member in &group {
            partners.insert(member.record.owner.clone());
            partners.extend(member.record.peer.clone().filter(|_| member.rebuild_at.is_none_or(|at| at > now)));
        }
        let is_split = partners.len() > 2 && group.iter().all(|member| member.record.state == State::Paired);
        for member in &group {
            actions.extend(member.rebuild_at.filter(|at| *at > now).map(Action::WakeAt));
            if is_split {
                let message =
                    "The volumes of this claim's pods are on different pairs of nodes, so the pods cannot fail over";
                actions.push(member.warn("CopiesApart", message.to_owned()));
            }
            if let Some(action) = grow(member).or_else(|| switch_over(member, owner, &hosts)) {
                actions.push(action);
            } else if member.needs_peer(&hosts, now) {
                actions.push(replace_peer(member, &group, &mut partners, &mut hosts));
            }
        }
    }
    actions.extend(volumes.members.iter().filter_map(|member| report(member, &hosts, now)));
    actions
}

/// Summarizes the record on the claim.
fn report(member: &Member, hosts: &[Host], now: Timestamp) -> Option<Action> {
    let is_up = |node: &str| find(hosts, node).is_some_and(|host| is_ready(&host.site.node));
    let wanted = volume_record::condition::of_record(&member.record, is_up);
    let (mut claim, remark) = (member.claim.as_deref()?.clone(), wanted.reason.clone());
    let status = claim.status.as_mut().filter(|status| status.phase == phase::claim::BOUND)?;
    condition::set(&mut status.conditions, wanted, api_time(now)).then(|| Action::update_status(&claim).remark(remark))
}

/// Only the owner can write, so a replacement need not wait until a pod elsewhere is known to have stopped.
fn remove_stranded_pods(NamespaceVolumes { members, now, .. }: &NamespaceVolumes) -> Vec<Action> {
    let mut stranded = BTreeMap::new();
    // The owner in a restored record is unconfirmed.
    for member in members.iter().filter(|member| member.record.state != State::Restored) {
        let pods = member.pods.iter().filter(|pod| is_scheduled(pod) && spec(pod).node_name != member.record.owner);
        stranded.extend(pods.map(|pod| (&pod.meta().name, (&**pod, member))));
    }
    let mut actions = Vec::new();
    for (name, (pod, member)) in stranded {
        let created = pod.meta().creation_timestamp.as_ref().filter(|_| status(pod).phase == phase::pod::PENDING);
        let due =
            created.and_then(|time| Timestamp::from_second(time.seconds.saturating_add(PENDING_SECONDS_MIN)).ok());
        if let Some(due) = due.filter(|due| due > now) {
            actions.push(Action::WakeAt(due));
            continue;
        }
        let (owner, former) = (&member.record.owner, &spec(pod).node_name);
        actions.push(Action::remove(pod));
        actions.push(
            member.warn("VolumeFailover", format!("The volume is on node {owner}; deleting pod {name} on {former}")),
        );
    }
    actions
}

fn grow(Member { volume, record, .. }: &Member) -> Option<Action> {
    let wanted = size_bytes(volume);
    (wanted > record.size_bytes)
        .then(|| update(volume, &record.grown(wanted), format!("grown to {}", capacity(volume))))
}

fn switch_over(member: &Member, owner: Option<&str>, hosts: &[Host]) -> Option<Action> {
    let Member { volume, record, .. } = member;
    let is_wanted = record.state == State::Paired
        && owner.is_some_and(|owner| record.is_peer(owner))
        && !member.is_in_use()
        && member.has_ready_owner(hosts);
    let remark = if is_wanted { "switchover requested" } else { "switchover canceled" };
    (is_wanted != record.switchover).then(|| update(volume, &record.with_switchover(is_wanted), remark.to_owned()))
}

fn replace_peer(member: &Member, group: &[&Member], partners: &mut BTreeSet<String>, hosts: &mut [Host]) -> Action {
    let Member { volume, record, .. } = member;
    if let Some(host) = placement::peer(member, group, partners, hosts) {
        host.site.volumes += 1;
        host.site.promised_bytes = host.site.promised_bytes.saturating_add(record.size_bytes);
        partners.insert(host.name().to_owned());
        return update(volume, &record.with_peer(Some(host.name())), format!("second copy on {}", host.name()));
    }
    if member.has_deleted_peer(hosts) {
        return update(volume, &record.with_peer(None), "second copy lost with its node".to_owned());
    }
    let others = hosts.iter().filter(|host| record.copy_of(host.name()).is_none());
    let why = others.filter_map(|host| host.site.obstacle(Layout::Replicated, capacity(volume).value())).min();
    let why = why.unwrap_or_else(|| "add, start or uncordon a node".to_owned());
    member.warn("NoSecondCopy", format!("No node can take the volume's second copy: {why}"))
}

fn size_bytes(volume: &PersistentVolume) -> u64 {
    capacity(volume).value().unsigned_abs()
}

fn update(volume: &PersistentVolume, record: &Record, remark: String) -> Action {
    let mut changed = volume.clone();
    volume_record::write(&mut changed, record);
    Action::update(&changed).remark(remark)
}

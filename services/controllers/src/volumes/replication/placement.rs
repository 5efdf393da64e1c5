//! Which nodes should own and replicate the volumes that pods use together. Pure.

use std::collections::{BTreeMap, BTreeSet};

use objects::{
    condition,
    node::{effect, is_selected, untolerated},
    pod::spec,
    resources::{Resources, pod_requests},
    volume::{Layout, capacity, is_in_topology, is_reachable},
};
use proto::{
    Kind,
    k8s::core::v1::{Node, Pod},
};
use volume_record::State;

use super::plan::Member;
use crate::volumes::provisioner::CandidateNode;

#[derive(Clone, Debug)]
pub struct Host {
    pub site: CandidateNode,
    /// The requests of its pods.
    pub requested: Resources,
}

pub fn is_ready(node: &Node) -> bool {
    node.status.as_ref().is_some_and(|status| condition::is_true(&status.conditions, condition::READY))
}

pub fn find<'a>(hosts: &'a [Host], name: &str) -> Option<&'a Host> {
    hosts.iter().find(|host| host.name() == name)
}

impl Host {
    pub fn name(&self) -> &str {
        &self.site.node.meta().name
    }

    fn is_open(&self) -> bool {
        is_ready(&self.site.node) && self.site.node.spec.as_ref().is_none_or(|spec| !spec.unschedulable)
    }

    /// Whether the group's pods may run here, apart from their requests and from rules between pods.
    fn admits(&self, group: &[&Member]) -> bool {
        let labels = &self.site.node.meta().labels;
        let taints = self.site.node.spec.as_ref().map(|spec| spec.taints.as_slice()).unwrap_or_default();
        let admits = |pod: &Pod| {
            is_selected(spec(pod), self.name(), labels)
                && untolerated(taints, &spec(pod).tolerations, &[effect::NO_SCHEDULE, effect::NO_EXECUTE]).is_none()
        };
        self.is_open()
            && pods(group).into_values().all(admits)
            && group.iter().flat_map(|member| &member.fixed_volumes).all(|volume| is_reachable(volume, labels))
    }

    fn has_room(&self, group: &[&Member]) -> bool {
        let mut free =
            self.site.node.status.as_ref().map(|status| Resources::of(&status.allocatable)).unwrap_or_default();
        free.subtract(&self.requested);
        let mut needed = Resources::default();
        for pod in pods(group).into_values().filter(|pod| spec(pod).node_name != self.name()) {
            needed.add(&pod_requests(pod));
        }
        needed.fits(&free)
    }
}

/// By name.
fn pods<'a>(group: &[&'a Member]) -> BTreeMap<&'a str, &'a Pod> {
    group.iter().copied().flat_map(|member| &member.pods).map(|pod| (pod.meta().name.as_str(), &**pod)).collect()
}

/// The volumes that share a pod, directly or through other volumes.
pub fn groups(members: &[Member]) -> Vec<Vec<&Member>> {
    let mut groups: Vec<(BTreeSet<&str>, Vec<&Member>)> = Vec::new();
    for member in members {
        let own: BTreeSet<&str> = pods(&[member]).into_keys().collect();
        let (mut names, mut group) = (own.clone(), Vec::new());
        for (other_names, others) in groups.extract_if(.., |(names, _)| !names.is_disjoint(&own)) {
            names.extend(other_names);
            group.extend(others);
        }
        group.push(member);
        groups.push((names, group));
    }
    groups.into_iter().map(|(_, group)| group).collect()
}

/// The node that should own all of the group's volumes. A present owner wins a tie.
pub fn owner<'a>(group: &[&'a Member], hosts: &[Host]) -> Option<&'a str> {
    if let Some(used) = group.iter().copied().find(|member| member.is_in_use()) {
        return Some(&used.record.owner);
    }
    let first = &group.first().copied()?.record;
    let pair = [Some(first.owner.as_str()), first.peer.as_deref()].into_iter().flatten();
    let common = pair.filter(|node| group.iter().all(|member| member.record.copy_of(node).is_some()));
    common.min_by_key(|node| {
        let host = find(hosts, node).filter(|host| host.admits(group));
        // Only a paired volume can change its owner.
        let is_blocked =
            group.iter().any(|member| member.record.owner != *node && member.record.state != State::Paired);
        (is_blocked, host.is_none(), !host.is_some_and(|host| host.has_room(group)))
    })
}

/// The node for a new second copy. `partners` have the group's other copies. A node that cannot run the pods is the last
/// choice, because a copy there still protects the data.
pub fn peer<'a>(
    member: &Member,
    group: &[&Member],
    partners: &BTreeSet<String>,
    hosts: &'a mut [Host],
) -> Option<&'a mut Host> {
    let topologies = member.class.as_ref().map(|class| class.allowed_topologies.as_slice()).unwrap_or_default();
    let bytes = |member: &Member| capacity(&member.volume).value();
    let total = group.iter().copied().map(bytes).fold(0, i64::saturating_add);
    let candidates = hosts.iter_mut().filter(|host| {
        host.is_open()
            && member.record.copy_of(host.name()).is_none()
            && is_in_topology(topologies, &host.site.node.meta().labels)
            && host.site.obstacle(Layout::Replicated, bytes(member)).is_none()
    });
    candidates.min_by_key(|host| {
        let splits_group = host.site.obstacle(Layout::Replicated, total).is_some();
        let drawbacks = [!partners.contains(host.name()), splits_group, !host.admits(group), !host.has_room(group)];
        (drawbacks, host.site.volumes, host.name().to_owned())
    })
}

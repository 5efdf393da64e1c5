//! Resources: the requests of a node's pods, and their number, must not exceed what is allocatable.
//!
//! Extended resources that a device class stands for on the node are left to [`super::devices`].

use super::Reason;
use crate::{
    cache::{Allocated, ClusterCache, NodeInfo},
    cycle_state::CycleState,
    requirements::PodRequirements,
    resources::Resources,
};

pub fn check<'a>(state: &CycleState<'a>, node: &'a NodeInfo, reasons: &mut Vec<Reason<'a>>) {
    let Allocated { pods, requested, .. } = &node.allocated;
    reasons.extend(shortages(state.cache, state.pod, node, pods.len(), requested));
}

/// What a node has too little of, with so many pods that request this.
pub fn shortages<'a>(
    cache: &'a ClusterCache,
    pod: &'a PodRequirements,
    node: &'a NodeInfo,
    pods: usize,
    requested: &Resources,
) -> impl Iterator<Item = Reason<'a>> + use<'a> {
    let too_many = (pods as i64 >= node.pods_max).then_some(Reason::TooManyPods);
    let missing = node.allocatable.insufficient(requested, &pod.requests);
    let missing = missing.filter(move |missing| {
        !pod.profile.ignored_resources.contains(missing.resource)
            && (pod.extended_requests.is_empty() || cache.devices.class_on(node, pod, missing.resource).is_none())
    });
    too_many.into_iter().chain(
        missing.map(|missing| Reason::Insufficient { resource: missing.resource, exceeds_node: missing.exceeds_node }),
    )
}

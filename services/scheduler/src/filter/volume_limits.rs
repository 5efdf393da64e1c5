//! Volume limits: a node can have only so many volumes of a CSI driver.

use std::collections::{BTreeMap, BTreeSet};

use super::Reason;
use crate::{
    cache::{CsiVolume, NodeInfo},
    cycle_state::CycleState,
};

pub fn check<'a>(state: &CycleState<'a>, node: &'a NodeInfo, reasons: &mut Vec<Reason<'a>>) {
    let Some(cache) = state.volumes.cache() else { return };
    let Some(limits) = cache.csi.limits(&node.name) else { return };
    let wanted: Vec<&CsiVolume> =
        state.volumes.csi_volumes().iter().filter(|volume| limits.contains_key(&volume.driver)).collect();
    if wanted.is_empty() {
        return;
    }
    let present = cache.csi_volumes_on(&node.name, &node.allocated.pods);
    // Volumes that the node has already need no further place.
    let mut new: BTreeMap<&str, BTreeSet<&str>> = BTreeMap::new();
    for volume in wanted.into_iter().filter(|volume| !present.contains(*volume)) {
        new.entry(&volume.driver).or_default().insert(&volume.handle);
    }
    let is_exceeded = |(driver, handles): (&&str, &BTreeSet<&str>)| {
        let number = handles.len() + present.iter().filter(|volume| volume.driver == **driver).count();
        limits.get(*driver).is_some_and(|limit| number as i64 > *limit)
    };
    if new.iter().any(is_exceeded) {
        reasons.push(Reason::TooManyVolumes);
    }
}

pub fn applies(state: &CycleState) -> bool {
    !state.volumes.csi_volumes().is_empty()
}

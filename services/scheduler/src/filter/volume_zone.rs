//! Volume zones: volumes with labels of zones or regions are used on nodes there.

use objects::label;
use proto::{Kind, k8s::core::v1::PersistentVolume};

use super::Reason;
use crate::{cache::NodeInfo, cycle_state::CycleState};

/// The labels, with the names that they had before.
const LABELS: [(&str, &str); 2] = [(label::ZONE, label::BETA_ZONE), (label::REGION, label::BETA_REGION)];
/// Between the zones of a volume that has several.
const SEPARATOR: &str = "__";

pub fn check<'a>(state: &CycleState<'a>, node: &'a NodeInfo, reasons: &mut Vec<Reason<'a>>) {
    // Clusters of one zone have no such labels.
    let has_zone = LABELS.iter().any(|(name, old)| node.labels.contains_key(*name) || node.labels.contains_key(*old));
    if has_zone && !state.volumes.bound().iter().all(|volume| is_in_zone(volume, node)) {
        reasons.push(Reason::VolumeZone);
    }
}

pub fn applies(state: &CycleState) -> bool {
    !state.volumes.bound().is_empty()
}

fn is_in_zone(volume: &PersistentVolume, node: &NodeInfo) -> bool {
    let labels = &volume.meta().labels;
    LABELS.iter().all(|(name, old)| {
        let wanted = [name, old].into_iter().filter_map(|name| Some((*name, labels.get(*name)?)));
        // A label with an empty zone is ignored.
        let wanted = wanted.filter(|(_, zones)| !zones.split(SEPARATOR).any(str::is_empty));
        let mut wanted =
            wanted.map(|(label, zones)| (node.labels.get(label).or_else(|| node.labels.get(*name)), zones));
        wanted.all(|(zone, zones)| zone.is_some_and(|zone| zones.split(SEPARATOR).any(|listed| listed == zone)))
    })
}

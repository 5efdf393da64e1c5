//! PodTopologyLabels admission: a pod gets the labels of its node that say in which zone and region it runs.

use std::collections::BTreeMap;

const KEYS: [&str; 2] = ["topology.kubernetes.io/zone", "topology.kubernetes.io/region"];

pub(crate) type Labels = BTreeMap<String, String>;

/// The labels of an encoded Node that its pods get.
pub(crate) fn labels(node: &[u8]) -> Labels {
    let mut labels = proto::envelope::metadata(node).map(|meta| meta.labels).unwrap_or_default();
    labels.retain(|key, _| KEYS.contains(&key.as_str()));
    labels
}

/// Adds them to a pod or Binding. Labels with these keys are replaced.
pub(crate) fn set(labels: &Labels, object: &mut Labels) {
    object.extend(labels.iter().map(|(key, value)| (key.clone(), value.clone())));
}

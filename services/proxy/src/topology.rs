//! Traffic distribution (KEP-4444, KEP-3015): which ready endpoints a node prefers, by their hints. Pure.

use proto::k8s::discovery::v1::EndpointHints;

/// For each level of the topology, whether an endpoint is meant for this node; `None` if it has no hint for that level.
#[derive(Clone, Copy, Debug, Default)]
pub struct Hinted {
    for_node: Option<bool>,
    for_zone: Option<bool>,
}

impl Hinted {
    pub fn new(hints: Option<&EndpointHints>, node: &str, zone: &str) -> Self {
        let Some(EndpointHints { for_zones, for_nodes }) = hints else { return Self::default() };
        Self {
            for_node: (!for_nodes.is_empty()).then(|| for_nodes.iter().any(|hint| hint.name == node)),
            for_zone: (!for_zones.is_empty()).then(|| for_zones.iter().any(|hint| hint.name == zone)),
        }
    }
}

/// Keeps the endpoints that are meant for this node, or else for its zone. A level counts only if all endpoints have hints
/// for it and one is left. Follows `topologyModeFromHints`.
pub fn retain_preferred<T>(endpoints: &mut Vec<T>, hinted: impl Fn(&T) -> Hinted) {
    let levels: [fn(Hinted) -> Option<bool>; 2] = [|hinted| hinted.for_node, |hinted| hinted.for_zone];
    for level in levels {
        let is_meant = |endpoint: &T| level(hinted(endpoint)) == Some(true);
        if endpoints.iter().all(|endpoint| level(hinted(endpoint)).is_some()) && endpoints.iter().any(is_meant) {
            endpoints.retain(is_meant);
            return;
        }
    }
}

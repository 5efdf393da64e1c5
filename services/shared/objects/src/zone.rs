//! Zones of nodes, and how fast pods are evicted from those that are not ready.

use std::time::Duration;

use proto::{Kind, k8s::core::v1::Node};

use crate::label;

/// A zone with this part of its nodes not ready, in percent, is partially disrupted.
const UNHEALTHY_ZONE_THRESHOLD: usize = 55;
/// With fewer unready nodes a zone is not disrupted, however small it is.
const UNHEALTHY_NODES_MIN: usize = 3;
/// In a partially disrupted zone with more nodes than this, evictions continue at the secondary rate.
const LARGE_ZONE_THRESHOLD: usize = 50;
/// Time between evictions from two nodes of a zone: 0.1 nodes a second.
const EVICTION_INTERVAL: Duration = Duration::from_secs(10);
/// The same in a large zone that is partially disrupted: 0.01 nodes a second.
const SECONDARY_EVICTION_INTERVAL: Duration = Duration::from_secs(100);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ZoneState {
    Normal,
    PartialDisruption,
    FullDisruption,
}

/// The nodes of a zone.
#[derive(Clone, Copy, Debug, Default)]
pub struct NodeCounts {
    pub ready: usize,
    pub not_ready: usize,
}

impl NodeCounts {
    pub fn total(self) -> usize {
        self.ready + self.not_ready
    }

    pub fn count_mut(&mut self, is_ready: bool) -> &mut usize {
        if is_ready { &mut self.ready } else { &mut self.not_ready }
    }

    pub fn state(self) -> ZoneState {
        if self.ready == 0 && self.not_ready > 0 {
            ZoneState::FullDisruption
        } else if self.not_ready >= UNHEALTHY_NODES_MIN
            && self.not_ready * 100 >= self.total() * UNHEALTHY_ZONE_THRESHOLD
        {
            ZoneState::PartialDisruption
        } else {
            ZoneState::Normal
        }
    }

    /// The time between evictions from two nodes, while some node of the cluster is ready; `None` if evictions are suspended.
    pub fn eviction_interval(self) -> Option<Duration> {
        match self.state() {
            // Where others are ready, a zone without any is lost, and its pods can run elsewhere.
            ZoneState::Normal | ZoneState::FullDisruption => Some(EVICTION_INTERVAL),
            ZoneState::PartialDisruption => {
                (self.total() > LARGE_ZONE_THRESHOLD).then_some(SECONDARY_EVICTION_INTERVAL)
            }
        }
    }
}

fn first_label<'a>(node: &'a Node, names: [&str; 2]) -> &'a str {
    names.iter().find_map(|name| node.meta().labels.get(*name)).map_or("", String::as_str)
}

/// The zone as the node's labels say; empty where they say nothing.
pub fn name(node: &Node) -> &str {
    first_label(node, [label::ZONE, label::BETA_ZONE])
}

/// Whether the node does not count toward the health of its zone.
pub fn is_excluded(node: &Node) -> bool {
    node.meta().labels.contains_key(label::EXCLUDE_DISRUPTION)
}

/// Region and zone: regions may have zones of the same name. As in Kubernetes, the deprecated labels take precedence.
pub fn key(node: &Node) -> String {
    let zone = first_label(node, [label::BETA_ZONE, label::ZONE]);
    match first_label(node, [label::BETA_REGION, label::REGION]) {
        "" => zone.to_owned(),
        region => format!("{region}/{zone}"),
    }
}

//! Test support for whole clusters: starting them, waiting for conditions, load, and resource usage.
#![allow(clippy::unwrap_used, clippy::expect_used)]

pub mod builds;
pub mod cluster;
pub mod load;
pub mod machines;
pub mod masters;
pub mod stores;
pub mod usage;
mod watch;

use std::path::PathBuf;

use api_client::{Client, Selection};
use proto::{
    Kind,
    k8s::core::v1::{Event, Node, Pod},
};

pub use ::eventually::{TIMEOUT, eventually, eventually_within, poll, satisfies};
pub use watch::until;

/// The folder of this package. At run time, since several clones of the repository share a target folder: the folder at
/// build time may be that of another clone.
pub fn package() -> PathBuf {
    std::env::var_os("CARGO_MANIFEST_DIR").unwrap_or_else(|| env!("CARGO_MANIFEST_DIR").into()).into()
}

/// The state of nodes and pods, and all events, for the messages of failed tests.
pub async fn cluster_summary(client: &Client) -> String {
    let mut lines = Vec::new();
    for node in client.list::<Node>("", Selection::default()).await.map(|(nodes, _)| nodes).unwrap_or_default() {
        let taints = node.spec.iter().flat_map(|spec| &spec.taints).map(|taint| taint.key.clone());
        let conditions = node.status.iter().flat_map(|status| &status.conditions);
        let conditions = conditions.map(|condition| format!("{}={}", condition.r#type, condition.status));
        lines.push(format!(
            "node {}: {:?}, taints {:?}",
            node.meta().name,
            conditions.collect::<Vec<_>>(),
            taints.collect::<Vec<_>>()
        ));
    }
    for pod in client.list::<Pod>("", Selection::default()).await.map(|(pods, _)| pods).unwrap_or_default() {
        let node = pod.spec.as_ref().map_or("", |spec| spec.node_name.as_str());
        let phase = pod.status.as_ref().map_or("", |status| status.phase.as_str());
        let messages = pod.status.iter().flat_map(|status| &status.conditions).map(|condition| &condition.message);
        let messages: Vec<_> = messages.filter(|message| !message.is_empty()).collect();
        lines.push(format!("pod {} on \"{node}\": {phase} {messages:?}", pod.meta().name));
    }
    for event in client.list::<Event>("", Selection::default()).await.map(|(events, _)| events).unwrap_or_default() {
        lines.push(format!("event {}: {}", event.reason, event.message));
    }
    lines.join("\n")
}

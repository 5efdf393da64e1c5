//! Tracks which nodes the next plan of each shared volume covers.

use std::{
    collections::{BTreeSet, HashMap},
    sync::Arc,
};

use controller_runtime::{Action, Key};
use jiff::Timestamp;
use parking_lot::Mutex;

/// By volume. A volume without an entry is planned on all its nodes.
#[derive(Clone, Default)]
pub struct PendingNodes(pub Arc<Mutex<HashMap<String, Pending>>>);

impl PendingNodes {
    /// Marks one node of these volumes, and returns their keys.
    pub fn mark(&self, volumes: Vec<Key>, node: &str) -> Vec<Key> {
        for volume in &volumes {
            if let Some(pending) = self.0.lock().get_mut(&volume.name) {
                pending.marked.insert(node.to_owned());
            }
        }
        volumes
    }

    /// Marks all nodes of these volumes, and returns their keys.
    pub fn mark_all(&self, volumes: Vec<Key>) -> Vec<Key> {
        for volume in &volumes {
            self.0.lock().remove(&volume.name);
        }
        volumes
    }
}

#[derive(Default)]
pub struct Pending {
    /// Nodes that have changed, or whose last plan had a write.
    marked: BTreeSet<String>,
    /// Nodes whose pods get events, until a plan is executed.
    pub reporting: BTreeSet<String>,
    /// The time of the last snapshot. A dry run may add to `reporting` while an earlier plan is being executed.
    pub observed_at: Timestamp,
    deadlines: HashMap<String, Timestamp>,
    by_deadline: BTreeSet<(Timestamp, String)>,
}

impl Pending {
    /// Removes and returns the nodes to plan now.
    pub fn take_due(&mut self, now: Timestamp) -> BTreeSet<String> {
        let mut nodes = std::mem::take(&mut self.marked);
        nodes.append(&mut self.reporting);
        nodes.extend(self.by_deadline.iter().take_while(|(time, _)| *time <= now).map(|(_, node)| node.clone()));
        for (node, time) in nodes.iter().filter_map(|node| self.deadlines.remove_entry(node)) {
            self.by_deadline.remove(&(time, node));
        }
        nodes
    }

    /// Records that a node has to be planned again because of this action.
    pub fn record(&mut self, node: &str, action: &Action) {
        match action {
            Action::WakeAt(time) => {
                self.deadlines.insert(node.to_owned(), *time);
                self.by_deadline.insert((*time, node.to_owned()))
            }
            Action::Event(_) => self.reporting.insert(node.to_owned()),
            _ => self.marked.insert(node.to_owned()),
        };
    }

    pub fn next_deadline(&self) -> Option<Timestamp> {
        self.by_deadline.first().map(|(time, _)| *time)
    }
}

//! [`Table`]: the rows of a tab, which of them are shown, and which one is selected. Pure.

use std::{
    cmp::Reverse,
    collections::{BTreeMap, HashMap},
};

use objects::{
    label,
    meta::controller_of,
    pod,
    resources::{Amount, Resources},
    selector::Labels,
};
use proto::{
    Kind as _,
    k8s::{
        apps::v1::{DaemonSet, Deployment, ReplicaSet, StatefulSet},
        batch::v1::Job,
        core::v1::{Pod, ReplicationController},
    },
};

use super::item::{Health, Item, Key, Measured};
use crate::event::last_seen;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Order {
    #[default]
    Name,
    Cpu,
    Memory,
}

impl Order {
    pub fn next(self) -> Self {
        match self {
            Self::Name => Self::Cpu,
            Self::Cpu => Self::Memory,
            Self::Memory => Self::Name,
        }
    }
}

/// Some of the pods.
#[derive(Clone, Debug)]
pub enum Subset {
    OnNode(String),
    OfWorkload { title: String, namespace: String, labels: Labels },
}

impl Subset {
    pub fn has(&self, item: &Item) -> bool {
        let Item::Pod(pod) = item else { return false };
        match self {
            Self::OnNode(node) => pod::spec(pod).node_name == *node,
            Self::OfWorkload { namespace, labels, .. } => {
                let meta = item.meta();
                meta.namespace == *namespace && labels.matches(&meta.labels)
            }
        }
    }

    pub fn title(&self) -> String {
        match self {
            Self::OnNode(node) => format!("on node/{node}"),
            Self::OfWorkload { title, .. } => format!("of {title}"),
        }
    }
}

/// What objects use, by namespace and name; nodes have no namespace.
pub type Usage = HashMap<(String, String), Resources>;

/// Pods of workloads that do not run, with the status of one of them.
pub type FailingPods = BTreeMap<Key, (usize, String)>;

#[derive(Debug)]
pub struct Row {
    pub item: Item,
    pub health: Health,
    /// The status of a pod that fails.
    status: String,
    /// What keeps the pods of a workload from running.
    pub trouble: Option<String>,
    /// What the filter looks through.
    searched: String,
    /// When an event was last seen.
    seen: i64,
}

impl Row {
    pub fn new(item: Item, now: i64) -> Self {
        let mut cells = item.cells(now, &Measured::default());
        let seen = if let Item::Event(event) = &item { last_seen(event) } else { 0 };
        let (health, searched) = (item.health(&cells), item.searched(&cells));
        let is_failing_pod = matches!(item, Item::Pod(_)) && health == Health::Failing;
        let status = if is_failing_pod { cells.swap_remove(2) } else { String::new() };
        Self { health, status, trouble: None, searched, seen, item }
    }
}

/// The workload of a pod. That of a Deployment belongs to a ReplicaSet, whose name has the hash of the template.
fn workload_of(pod: &Pod) -> Option<Key> {
    const KINDS: [&str; 5] =
        [StatefulSet::KIND, DaemonSet::KIND, ReplicaSet::KIND, ReplicationController::KIND, Job::KIND];
    let meta = pod.meta();
    let owner = controller_of(meta)?;
    let hash = meta.labels.get(label::POD_TEMPLATE_HASH).filter(|_| owner.kind == ReplicaSet::KIND);
    let (kind, name) = match hash.and_then(|hash| owner.name.strip_suffix(hash.as_str())?.strip_suffix('-')) {
        Some(name) => (Deployment::KIND, name),
        None => (KINDS.into_iter().find(|kind| *kind == owner.kind)?, owner.name.as_str()),
    };
    Some(Key { namespace: meta.namespace.clone(), name: name.to_owned(), kind })
}

#[derive(Debug, Default)]
pub struct Table {
    rows: BTreeMap<Key, Row>,
    /// In the order in which they are shown.
    shown: Vec<Key>,
    failing: usize,
    selected: Option<Key>,
    /// Where the selected row is in `shown`.
    position: usize,
    /// The first row on the screen.
    top: usize,
    pub filter: String,
    pub order: Order,
    pub subset: Option<Subset>,
    /// Only rows that fail are shown.
    pub is_failing_only: bool,
}

impl Table {
    pub fn failing_pods(&self) -> FailingPods {
        let mut found = FailingPods::new();
        for row in self.rows.values().filter(|row| row.health == Health::Failing) {
            let Item::Pod(pod) = &row.item else { continue };
            if let Some(workload) = workload_of(pod) {
                found.entry(workload).or_insert_with(|| (0, row.status.clone())).0 += 1;
            }
        }
        found
    }

    /// A workload that waits for pods that do not run fails, too.
    pub fn judge_by_pods(&mut self, failing: &FailingPods) {
        for (key, row) in &mut self.rows {
            let pods = failing.get(key);
            if pods.is_none() && row.trouble.is_none() {
                continue;
            }
            let health = row.item.health(&[]);
            row.trouble = pods.filter(|_| health == Health::Progressing).map(|(count, status)| match count {
                1 => format!("{status} in 1 pod"),
                count => format!("{status} in {count} pods"),
            });
            row.health = if row.trouble.is_some() { Health::Failing } else { health };
        }
    }

    pub fn get(&self, key: &Key) -> Option<&Row> {
        self.rows.get(key)
    }

    pub fn rows(&self) -> impl Iterator<Item = &Row> {
        self.rows.values()
    }

    /// Events, the latest first.
    pub fn latest(&self) -> impl Iterator<Item = &Row> {
        let mut rows: Vec<&Row> = self.rows.values().collect();
        rows.sort_by_key(|row| Reverse(row.seen));
        rows.into_iter()
    }

    /// Adds or replaces a row. Returns the one before.
    pub fn insert(&mut self, key: Key, row: Row) -> Option<Row> {
        self.rows.insert(key, row)
    }

    pub fn remove(&mut self, key: &Key) -> Option<Row> {
        self.rows.remove(key)
    }

    /// Rows that match, and those of them that fail.
    pub fn counts(&self) -> (usize, usize) {
        (self.shown.len(), self.failing)
    }

    pub fn selected(&self) -> Option<&Row> {
        self.rows.get(self.selected.as_ref()?)
    }

    /// Chooses the rows of a namespace, or of all for "", that match the filter, and keeps the selection.
    pub fn arrange(&mut self, namespace: &str, usage: &Usage, height: usize) {
        let filter = self.filter.to_lowercase();
        let is_shown = |key: &Key, row: &Row| {
            (namespace.is_empty() || key.namespace.is_empty() || key.namespace == namespace)
                && row.searched.contains(&filter)
                && (!self.is_failing_only || row.health == Health::Failing)
                && self.subset.as_ref().is_none_or(|subset| subset.has(&row.item))
        };
        let mut found: Vec<(&Key, &Row)> = self.rows.iter().filter(|(key, row)| is_shown(key, row)).collect();
        let used = |key: &Key, resource: &str| {
            let usage = usage.get(&(key.namespace.clone(), key.name.clone()));
            Reverse(usage.map_or_else(Amount::default, |usage| usage.get(resource)))
        };
        match self.order {
            // Only events have a time: the latest is first.
            Order::Name => found.sort_by_key(|(_, row)| Reverse(row.seen)),
            Order::Cpu => found.sort_by_cached_key(|(key, _)| used(key, "cpu")),
            Order::Memory => found.sort_by_cached_key(|(key, _)| used(key, "memory")),
        }
        self.failing = found.iter().filter(|(_, row)| row.health == Health::Failing).count();
        self.shown = found.into_iter().map(|(key, _)| key.clone()).collect();
        // Who looks at the latest event wants to see the next one, too.
        let stays_first = self.position == 0 && self.selected().is_some_and(|row| row.seen > 0);
        let position = self.selected.as_ref().and_then(|selected| self.shown.iter().position(|key| key == selected));
        self.select(if stays_first { 0 } else { position.unwrap_or(self.position) }, height);
    }

    pub fn move_by(&mut self, rows: isize, height: usize) {
        self.select(self.position.saturating_add_signed(rows), height);
    }

    pub fn select(&mut self, position: usize, height: usize) {
        self.position = position.min(self.shown.len().saturating_sub(1));
        self.selected = self.shown.get(self.position).cloned();
        let height = height.max(1);
        let top_min = (self.position + 1).saturating_sub(height);
        let top_max = self.position.min(self.shown.len().saturating_sub(height));
        self.top = self.top.clamp(top_min, top_max.max(top_min));
    }

    /// The rows on the screen, and whether each is selected.
    pub fn visible(&self, height: usize) -> impl Iterator<Item = (&Key, &Row, bool)> {
        let shown = self.shown.iter().enumerate().skip(self.top).take(height);
        shown.filter_map(|(at, key)| Some((key, self.rows.get(key)?, at == self.position)))
    }
}

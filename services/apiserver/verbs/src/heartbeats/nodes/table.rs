//! The newest renewal of each node's Lease, and whether the store has it. Pure: times are arguments.

use std::{
    collections::{BTreeSet, HashMap},
    sync::Arc,
    time::Duration,
};

use apiserver_storage::Entry;
use bytes::Bytes;
use proto::{envelope, k8s::meta::v1::MicroTime};
use tokio::time::Instant;

/// An update of a Lease that was answered without being stored.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct Renewal {
    /// The revision that it replaces, and that its sender got.
    pub revision: i64,
    /// The Lease as the store would have it.
    pub value: Bytes,
    pub renew_time: MicroTime,
    pub arrived_at: Instant,
    /// After this time without another one the node is late.
    pub patience: Duration,
}

impl Renewal {
    fn is_stored_as(&self, entry: &Entry) -> bool {
        envelope::parts(&self.value).is_ok_and(|(_, _, raw)| *raw == *entry.raw)
    }
}

#[derive(Default)]
struct Row {
    /// The newest revision of the Lease that is known to be stored.
    revision: i64,
    /// The Lease as the watch cache has last seen it.
    entry: Option<Entry>,
    /// When the Lease last changed in the store, other than by storing a renewal.
    changed_at: Option<Instant>,
    renewal: Option<Renewal>,
    /// The renewal before that one, if both got the same revision. A reader may have been storing it when the next one arrived.
    previous: Option<Renewal>,
    /// The `renewTime` and the arrival of the node's last update at this server, be it stored or not.
    sent: Option<(MicroTime, Instant)>,
}

impl Row {
    /// The last renewal, with the revision that it has to replace.
    fn unstored(&self) -> Option<(&Renewal, i64)> {
        let renewal = self.renewal.as_ref()?;
        let overtaken =
            self.entry.as_ref().filter(|entry| self.previous.as_ref().is_some_and(|it| it.is_stored_as(entry)));
        let replaced = overtaken.map_or(renewal.revision, |entry| entry.revision);
        (replaced >= self.revision).then_some((renewal, replaced))
    }

    fn renewal_stored_as(&self, entry: &Entry) -> Option<&Renewal> {
        self.renewal.iter().chain(&self.previous).find(|renewal| renewal.is_stored_as(entry))
    }

    fn heard_at(&self) -> Option<Instant> {
        self.changed_at.max(self.renewal.as_ref().map(|renewal| renewal.arrived_at))
    }
}

/// A row for each Lease that has changed or was renewed since the start.
#[derive(Default)]
pub(super) struct Table {
    rows: HashMap<Arc<str>, Row>,
    /// The renewals that arrived at this server, in that order.
    own: BTreeSet<(Instant, Arc<str>)>,
}

impl Table {
    pub(super) fn len(&self) -> usize {
        self.rows.len()
    }

    /// Takes over a change of the store; `None` is a deletion.
    pub(super) fn observe(&mut self, node: &str, entry: Option<Entry>, now: Instant) {
        let Some(entry) = entry else { return self.remove(node) };
        let row = self.rows.entry(node.into()).or_default();
        if row.renewal_stored_as(&entry).is_none() {
            row.changed_at = Some(now);
        }
        row.revision = row.revision.max(entry.revision);
        row.entry = Some(entry);
    }

    /// For when changes of the store were missed.
    pub(super) fn forget_entries(&mut self) {
        self.rows.values_mut().for_each(|row| row.entry = None);
    }

    /// Records the revision that a write has made or met; `None` if the Lease is gone.
    pub(super) fn set_stored(&mut self, node: &str, revision: Option<i64>) {
        match (revision, self.rows.get_mut(node)) {
            (Some(revision), Some(row)) => row.revision = row.revision.max(revision),
            _ => self.remove(node),
        }
    }

    fn remove(&mut self, node: &str) {
        if let Some((node, Row { renewal: Some(renewal), .. })) = self.rows.remove_entry(node) {
            self.own.remove(&(renewal.arrived_at, node));
        }
    }

    /// The stored Lease, unless a newer one is known to exist.
    pub(super) fn entry(&self, node: &str) -> Option<&Entry> {
        let row = self.rows.get(node)?;
        row.entry.as_ref().filter(|entry| entry.revision == row.revision)
    }

    pub(super) fn note_update(&mut self, node: &str, renew_time: MicroTime, now: Instant) {
        if let Some(row) = self.rows.get_mut(node) {
            row.sent = Some((renew_time, now));
        }
    }

    /// The last `renewTime` that a node is known to have sent, and when it arrived.
    pub(super) fn last_sent(&self, node: &str) -> Option<(MicroTime, Instant)> {
        let row = self.rows.get(node)?;
        let deferred = row.renewal.as_ref().map(|renewal| (renewal.renew_time, renewal.arrived_at));
        deferred.into_iter().chain(row.sent).max_by_key(|(_, arrived_at)| *arrived_at)
    }

    fn renewal(&self, node: &str) -> Option<&Renewal> {
        self.rows.get(node)?.renewal.as_ref()
    }

    /// The revision that the node got for `entry`, if that is a renewal which was stored later.
    pub(super) fn revision_given(&self, node: &str, entry: &Entry) -> Option<i64> {
        self.rows.get(node)?.renewal_stored_as(entry).map(|renewal| renewal.revision)
    }

    /// Keeps a renewal that arrives at this server. One of a node that was late is refused: the node controller learns of its
    /// return from the store.
    pub(super) fn keep(&mut self, node: &str, renewal: Renewal) -> bool {
        let is_current = self.entry(node).is_some_and(|entry| entry.revision == renewal.revision);
        let heard_at = self.rows.get(node).and_then(Row::heard_at);
        let is_kept = is_current && heard_at.is_some_and(|at| renewal.arrived_at < at + renewal.patience);
        if is_kept {
            let arrived_at = renewal.arrived_at;
            let node = self.replace(node, renewal);
            self.own.insert((arrived_at, node));
        }
        is_kept
    }

    /// Takes over a renewal that has arrived at another server, unless a later one is known.
    pub(super) fn merge(&mut self, node: &str, renewal: Renewal) {
        let is_news = |known: &Renewal| known.arrived_at <= renewal.arrived_at && known.value != renewal.value;
        if self.renewal(node).is_none_or(is_news) {
            self.replace(node, renewal);
        }
    }

    fn replace(&mut self, node: &str, renewal: Renewal) -> Arc<str> {
        let row = self.rows.entry(node.into());
        let node = row.key().clone();
        let (row, revision) = (row.or_default(), renewal.revision);
        if let Some(before) = row.renewal.replace(renewal) {
            self.own.remove(&(before.arrived_at, node.clone()));
            row.previous = Some(before).filter(|before| before.revision == revision);
        }
        node
    }

    /// The last renewals of nodes that have arrived at this server, from `since` on.
    pub(super) fn own_since(&self, since: Instant) -> impl Iterator<Item = (&str, &Renewal)> {
        let nodes = self.own.range((since, Arc::from(""))..).map(|(_, node)| &**node);
        nodes.filter_map(|node| Some((node, self.renewal(node)?)))
    }

    /// A node's last renewal and the revision that it has to replace, unless it is stored or outdated.
    pub(super) fn unstored(&self, node: &str) -> Option<(&Renewal, i64)> {
        self.rows.get(node)?.unstored()
    }

    /// The nodes with an unstored renewal that is `wanted`.
    pub(super) fn unstored_nodes(&self, wanted: impl Fn(&Renewal) -> bool) -> Vec<Arc<str>> {
        self.rows
            .iter()
            .filter(|(_, row)| row.unstored().is_some_and(|(renewal, _)| wanted(renewal)))
            .map(|(node, _)| node.clone())
            .collect()
    }
}

//! Applies watch events, compiles, and publishes the result. This runs on a blocking thread.

use std::collections::BTreeMap;

use gateway_routes::{Compiled, Delta, GatewayId, Key, Kind, Settings, Snapshot};
use gateway_table::{Update, VersionedTable, managed::Wanted};
use proto::forestay::api::v1::{WatchEvent, watch_event};
use tokio::sync::watch;
use tracing::warn;

pub type Tables = BTreeMap<GatewayId, VersionedTable>;

/// Both are `None` until all objects have been read.
pub struct Outputs {
    pub tables: watch::Sender<Option<Tables>>,
    pub certificates: watch::Sender<Option<Wanted>>,
}

#[derive(Default)]
pub struct State {
    /// The kinds in the watch, in order.
    pub kinds: Vec<Kind>,
    pub snapshot: Snapshot,
    pub compiled: Compiled,
    /// The objects that may need a write.
    pub changed: Vec<Key>,
}

impl State {
    pub fn new(kinds: Vec<Kind>) -> Self {
        Self { kinds, ..Self::default() }
    }

    pub fn apply(&mut self, events: Vec<WatchEvent>) {
        for event in events {
            let (Some(object), Some(&kind)) = (&event.object, self.kinds.get(event.set as usize)) else { continue };
            match self.snapshot.apply(kind, object, event.r#type() == watch_event::Type::Deleted) {
                Ok(change) => {
                    if let Some(error) = &change.error {
                        warn!(object = %change.key, %error, "ignoring an object that the gateway controller cannot decode");
                    }
                    self.compiled.invalidate(&change);
                    self.changed.push(change.key);
                }
                Err(error) => {
                    warn!(kind = kind.name(), %error, "ignoring an object that the gateway controller cannot decode")
                }
            }
        }
    }

    /// Whether there is a Gateway, but its Services and Secrets are not watched yet.
    pub fn lacks_dependencies(&self) -> bool {
        self.compiled.has_gateways && !self.kinds.contains(&Kind::Service)
    }

    pub fn publish(&mut self, settings: Settings, outputs: &Outputs) {
        let Delta { objects, is_full, tables, hosts } = self.compiled.refresh(&self.snapshot, settings);
        if self.lacks_dependencies() {
            return;
        }
        self.changed.extend(objects);
        if is_full {
            return self.publish_all(outputs);
        }
        for (id, update) in tables {
            outputs
                .tables
                .send_modify(|published| published.get_or_insert_default().entry(id).or_default().apply(update));
        }
        outputs.certificates.send_if_modified(|published| {
            let published = published.get_or_insert_default();
            for host in &hosts {
                published.set(host, self.compiled.certificates.hosts.get(host));
            }
            !hosts.is_empty()
        });
    }

    fn publish_all(&self, outputs: &Outputs) {
        let Compiled { tables, certificates, .. } = &self.compiled;
        // The comparison takes only the read lock, so that it does not block the streams to nodes.
        let updates = tables.iter().filter_map(|(id, table)| {
            let update = match outputs.tables.borrow().as_ref().and_then(|published| published.get(id)) {
                Some(old) => Update::between(old.table(), table)?,
                None => Update::full(table.clone()),
            };
            Some((id.clone(), update))
        });
        let updates = Vec::from_iter(updates);
        outputs.tables.send_modify(|published| {
            let published = published.get_or_insert_default();
            published.retain(|id, _| tables.contains_key(id));
            for (id, update) in updates {
                published.entry(id).or_default().apply(update);
            }
        });
        let is_current = |old: &Wanted| old.hosts == certificates.hosts && old.addresses == certificates.addresses;
        if outputs.certificates.borrow().as_ref().is_some_and(is_current) {
            return;
        }
        outputs.certificates.send_modify(|published| {
            let published = published.get_or_insert_default();
            published.addresses.clone_from(&certificates.addresses);
            for host in certificates.changed_since(0, &published.hosts) {
                published.set(&host, certificates.hosts.get(&host));
            }
        });
    }
}

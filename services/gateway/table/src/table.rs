//! A table, and the difference between two tables.

use std::collections::BTreeMap;

use prost::Message;

use crate::{
    backend::Backend,
    listener::{Certificate, Listener},
    route::Route,
};

/// Everything that the proxy of one Gateway serves. Keys appear in access logs and metrics; see [`namespace_of`].
#[derive(Clone, PartialEq, Eq, Message)]
pub struct Table {
    #[prost(btree_map = "string, message", tag = "1")]
    pub listeners: BTreeMap<String, Listener>,
    #[prost(btree_map = "string, message", tag = "2")]
    pub certificates: BTreeMap<String, Certificate>,
    #[prost(btree_map = "string, message", tag = "3")]
    pub routes: BTreeMap<String, Route>,
    #[prost(btree_map = "string, message", tag = "4")]
    pub backends: BTreeMap<String, Backend>,
    /// Responses to ACME HTTP-01 challenges by `HOST/TOKEN`. They take precedence over routes.
    #[prost(btree_map = "string, string", tag = "5")]
    pub challenges: BTreeMap<String, String>,
    /// Whether the proxy logs every request.
    #[prost(bool, tag = "6")]
    pub access_log: bool,
    /// CIDRs of the load balancers in front of the Gateway, whose `X-Forwarded-*` headers are trusted.
    #[prost(string, repeated, tag = "7")]
    pub trusted_proxies: Vec<String>,
}

/// The namespace of a route or certificate whose key starts with `KIND/NAMESPACE/NAME`. Other entries are the Gateway's own.
#[must_use]
pub fn namespace_of(key: &str) -> Option<&str> {
    Some(key.split_once('/')?.1.split_once('/')?.0)
}

/// An atomic change to a table.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct Update {
    /// Whether `changed` replaces the whole table.
    #[prost(bool, tag = "1")]
    pub is_full: bool,
    /// New and changed certificates, routes and backends. All other fields are complete.
    #[prost(message, required, tag = "2")]
    pub changed: Table,
    #[prost(string, repeated, tag = "3")]
    pub removed_certificates: Vec<String>,
    #[prost(string, repeated, tag = "4")]
    pub removed_routes: Vec<String>,
    #[prost(string, repeated, tag = "5")]
    pub removed_backends: Vec<String>,
}

impl Update {
    /// The update that turns any table into `table`.
    #[must_use]
    pub fn full(table: Table) -> Self {
        Self { is_full: true, changed: table, ..Self::default() }
    }

    /// The update that turns `old` into `new`, or `None` if they are equal.
    #[must_use]
    pub fn between(old: &Table, new: &Table) -> Option<Self> {
        (old != new).then(|| Self {
            is_full: false,
            changed: Table {
                listeners: new.listeners.clone(),
                certificates: changed(&old.certificates, &new.certificates),
                routes: changed(&old.routes, &new.routes),
                backends: changed(&old.backends, &new.backends),
                challenges: new.challenges.clone(),
                access_log: new.access_log,
                trusted_proxies: new.trusted_proxies.clone(),
            },
            removed_certificates: removed(&old.certificates, &new.certificates),
            removed_routes: removed(&old.routes, &new.routes),
            removed_backends: removed(&old.backends, &new.backends),
        })
    }
}

impl Table {
    pub fn apply(&mut self, update: Update) {
        let old = std::mem::replace(self, update.changed);
        if !update.is_full {
            merge(&mut self.certificates, old.certificates, &update.removed_certificates);
            merge(&mut self.routes, old.routes, &update.removed_routes);
            merge(&mut self.backends, old.backends, &update.removed_backends);
        }
    }
}

fn changed<T: Clone + PartialEq>(old: &BTreeMap<String, T>, new: &BTreeMap<String, T>) -> BTreeMap<String, T> {
    let differing = new.iter().filter(|(key, value)| old.get(*key) != Some(value));
    differing.map(|(key, value)| (key.clone(), value.clone())).collect()
}

fn removed<T>(old: &BTreeMap<String, T>, new: &BTreeMap<String, T>) -> Vec<String> {
    old.keys().filter(|key| !new.contains_key(*key)).cloned().collect()
}

fn merge<T>(entries: &mut BTreeMap<String, T>, old: BTreeMap<String, T>, removed: &[String]) {
    let changed = std::mem::replace(entries, old);
    for key in removed {
        entries.remove(key);
    }
    entries.extend(changed);
}

#[cfg(test)]
mod tests {
    use super::*;

    fn table(routes: &[(&str, i64)]) -> Table {
        let routes = routes.iter().map(|&(name, created)| (name.to_owned(), Route { created, ..Route::default() }));
        Table { routes: routes.collect(), ..Table::default() }
    }

    #[test]
    fn update_carries_only_the_difference() {
        let mut old = table(&[("kept", 1), ("changed", 1), ("removed", 1)]);
        let new = Table { access_log: true, ..table(&[("kept", 1), ("changed", 2), ("added", 0)]) };
        let update = Update::between(&old, &new).unwrap();
        assert_eq!(update.changed.routes.keys().collect::<Vec<_>>(), ["added", "changed"]);
        old.apply(Update::decode(update.encode_to_vec().as_slice()).unwrap());
        assert_eq!(old, new);
        assert_eq!(Update::between(&old, &new), None);
    }

    #[test]
    fn full_update_replaces_the_table() {
        let mut old = table(&[("a", 1)]);
        old.apply(Update::full(table(&[("b", 1)])));
        assert_eq!(old, table(&[("b", 1)]));
    }
}

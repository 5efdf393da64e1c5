//! The stored state from which all decisions are made. Pure.

use std::collections::BTreeMap;

use proto::mvccpb::KeyValue;
use serde::{Deserialize, Serialize, de::DeserializeOwned};
use serde_json::Value;

pub(crate) const RECORD: &str = "/registry/forestay/operation";
/// The member id of the master that is restarting, as JSON. Version 0.3 uses the same key for settings changes.
pub(crate) const RESTART_LOCK: &str = "/registry/forestay/settings/restarting";

/// The running operation, or the result of the last one.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Record {
    pub name: String,
    pub is_running: bool,
    /// A restore or recovery changes the store's id, which invalidates the record.
    pub cluster_id: u64,
    /// Unix time in seconds.
    pub started: i64,
    /// The id of the master that drives the operation, if that is not the leader. Its removal invalidates the record.
    pub driver: Option<String>,
    pub waiting_for: Vec<String>,
    /// Defined by the operation.
    pub state: Value,
}

/// The members of the store. Their ids are hexadecimal.
#[derive(Clone, Debug, Default)]
pub struct Members {
    pub cluster_id: u64,
    pub own_id: String,
    pub own_name: String,
    pub is_leader: bool,
    /// Names by id.
    pub masters: BTreeMap<String, String>,
    pub witness: Option<String>,
}

/// The record, the restart lock and the keys of all operations, as one master has read them.
#[derive(Clone)]
pub struct View {
    pub members: Members,
    /// Unix time in seconds.
    pub now: i64,
    pub record: Record,
    pub(crate) entries: BTreeMap<String, KeyValue>,
}

pub enum Write {
    Put(String, Vec<u8>),
    Delete(String),
    DeletePrefix(&'static str),
}

impl Write {
    pub fn json(key: &str, value: &Value) -> Self {
        Self::Put(key.to_owned(), value.to_string().into_bytes())
    }
}

impl View {
    /// The record, if it is valid and says that this operation is running.
    pub fn record_of(&self, name: &str) -> Option<&Record> {
        let (record, members) = (&self.record, &self.members);
        let has_driver = record.driver.as_ref().is_none_or(|id| members.masters.contains_key(id));
        (record.is_running && record.name == name && record.cluster_id == members.cluster_id && has_driver)
            .then_some(record)
    }

    /// Whether restarts still wait for volumes to resync. Any tenant can cause resyncs, so an operation waits only in its first hour.
    pub fn awaits_resyncs(&self) -> bool {
        self.now.saturating_sub(self.record.started) < 3600
    }

    /// The id and name of the master that holds the restart lock. A removed master holds nothing.
    pub fn lock_holder(&self) -> Option<(&String, &String)> {
        self.members.masters.get_key_value(&self.json::<String>(RESTART_LOCK)?)
    }

    pub fn value(&self, key: &str) -> Option<&[u8]> {
        self.entries.get(key).map(|entry| &*entry.value)
    }

    /// `None` if the key is absent or unreadable.
    pub fn json<T: DeserializeOwned>(&self, key: &str) -> Option<T> {
        serde_json::from_slice(self.value(key)?).ok()
    }

    /// The values below a prefix, each with the rest of its key.
    pub fn below<'a>(&'a self, prefix: &'a str) -> impl Iterator<Item = (&'a str, &'a [u8])> {
        self.entries.iter().filter_map(move |(key, entry)| Some((key.strip_prefix(prefix)?, &*entry.value)))
    }

    /// The revision of a key's last change; 0 if it is absent.
    pub fn revision(&self, key: &str) -> i64 {
        self.entries.get(key).map_or(0, |entry| entry.mod_revision)
    }

    /// The view that would result from a step.
    pub(crate) fn after(&self, record: &Record, writes: &[Write]) -> Self {
        let mut next = Self { record: record.clone(), ..self.clone() };
        for write in writes {
            match write {
                Write::Put(key, value) => next.entries.entry(key.clone()).or_default().value = value.clone().into(),
                Write::Delete(key) => drop(next.entries.remove(key)),
                Write::DeletePrefix(prefix) => next.entries.retain(|key, _| !key.starts_with(prefix)),
            }
        }
        next
    }
}

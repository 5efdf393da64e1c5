//! Keeps the history of a run, and gives each transaction to the invariants.

use std::{
    collections::{BTreeMap, BTreeSet},
    hash::{DefaultHasher, Hash},
    sync::Arc,
    time::Duration,
};

use apiserver::storage::{Store, keys, testing::MemoryStore};
use futures::StreamExt;
use parking_lot::Mutex;
use process_runtime::shutdown::Shutdown;
use proto::{etcdserverpb::WatchCreateRequest, mvccpb::Event};

use super::{faults::Fault, system::elapsed};
use crate::{
    history::{Change, State, Stored, Transaction, Violation},
    invariants::Checker,
};

tokio::task_local! {
    /// Who sent the write that is being served: "controllers-1/job-controller".
    pub static SENDER: String;
}

#[derive(Default)]
pub struct Recorder {
    pub record: Mutex<Record>,
    /// The first one.
    pub violation: Mutex<Option<Violation>>,
    pub violated: Shutdown,
}

#[derive(Default)]
pub struct Record {
    pub state: State,
    pub checker: Checker,
    pub entries: Vec<Entry>,
    /// By revision.
    pub writers: BTreeMap<u64, String>,
    /// The faults that have struck.
    pub fired: BTreeSet<Fault>,
    /// Of the times, keys and values of all changes.
    pub digest: DefaultHasher,
    /// Time and key of the last change that was no heartbeat.
    pub last_write: (Duration, String),
    /// Time and sender of the last write request, whether it changed anything or not.
    pub last_attempt: Option<(Duration, String)>,
}

pub enum Entry {
    Transaction(Transaction),
    Note(Duration, String),
}

impl Recorder {
    pub async fn follow(self: Arc<Self>, store: MemoryStore) {
        let (key, range_end) = (keys::ROOT.into(), keys::prefix_end(keys::ROOT.as_bytes()));
        let create = WatchCreateRequest { key, range_end, start_revision: 1, ..WatchCreateRequest::default() };
        let mut responses = store.watch(create).await.expect("the store in memory does not fail");
        while let Some(Ok(response)) = responses.next().await {
            if let Err(violation) = self.record.lock().commit(response.events) {
                return self.violate(violation);
            }
        }
    }

    pub fn violate(&self, violation: Violation) {
        self.violation.lock().get_or_insert(violation);
        self.violated.trigger();
    }

    pub fn note(&self, text: String) {
        tracing::info!("{text}");
        self.record.lock().entries.push(Entry::Note(elapsed(), text));
    }

    pub fn fired(&self, fault: Fault, host: &str) {
        self.record.lock().fired.insert(fault);
        // That one strikes each event, and is noted when it begins.
        if fault != Fault::StaleWatch {
            self.note(format!("{fault:?} strikes {host}"));
        }
    }

    pub fn written_by(&self, revision: u64, sender: String) {
        self.record.lock().writers.insert(revision, sender);
    }

    pub fn attempted(&self, writer: &str) {
        self.record.lock().last_attempt = Some((elapsed(), writer.to_owned()));
    }
}

impl Record {
    fn commit(&mut self, events: Vec<Event>) -> Result<(), Violation> {
        let mut transaction = Transaction { revision: 0, time: elapsed(), changes: Vec::new() };
        for pair in events.into_iter().filter_map(|event| event.kv) {
            transaction.revision = pair.mod_revision.unsigned_abs();
            let key = String::from_utf8_lossy(&pair.key).into_owned();
            let after =
                Stored::read(&pair.value, pair.create_revision.unsigned_abs(), transaction.revision).map(Arc::new);
            let before = match &after {
                Some(stored) => self.state.objects.insert(key.clone(), stored.clone()),
                None => self.state.objects.remove(&key),
            };
            let Some(stored) = after.as_ref().or(before.as_ref()) else { continue };
            if stored.kind != "Lease" {
                self.last_write = (transaction.time, key.clone());
            }
            (transaction.time, crc32fast::hash(&pair.key), crc32fast::hash(&pair.value)).hash(&mut self.digest);
            transaction.changes.push(Change { key, before, after });
        }
        if transaction.changes.is_empty() {
            return Ok(());
        }
        let checked = self.checker.transaction(&transaction, &self.state);
        self.entries.push(Entry::Transaction(transaction));
        checked
    }
}

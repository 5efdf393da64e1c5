//! Starts operations and stores their steps. Every write is conditional on the view that it is based on, so concurrent
//! requests, repeated steps and former leaders are harmless.

use std::{sync::Arc, time::Duration};

use futures::future::try_join_all;
use proto::{etcdserverpb::RangeRequest, forestay::cluster::v1 as wire};
use serde_json::json;
use tonic::Status;
use tracing::info;

use crate::{
    operation::{Cluster, Next, Operation, Step},
    store_records::{range_below, transaction, unchanged},
    view::{RECORD, RESTART_LOCK, Record, View, Write},
};

const REASONS_MAX: usize = 25;
const REASON_CHARS_MAX: usize = 600;
/// Shorter than the time for which `stay` waits for the status.
const STATUS_TIMEOUT: Duration = Duration::from_secs(3);

#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// Another operation is running.
    #[error("{message}")]
    Busy { message: String },
    #[error("another request has changed the running operation: try again")]
    Conflict,
    #[error("{}", .0.message())]
    Store(#[from] Status),
    #[error("{}", .0.message())]
    Effect(Status),
}

impl From<Error> for Status {
    fn from(error: Error) -> Self {
        match error {
            Error::Busy { message } => Self::already_exists(message),
            Error::Conflict => Self::aborted(error.to_string()),
            Error::Store(status) | Error::Effect(status) => status,
        }
    }
}

pub struct Engine<C: Cluster + ?Sized> {
    pub cluster: Arc<C>,
    /// If version 0.3 has caused two operations to overlap, the first in this list continues.
    pub operations: &'static [&'static dyn Operation<C>],
}

impl<C: Cluster + ?Sized> Engine<C> {
    /// # Errors
    /// Returns an error if the store has no quorum.
    pub async fn view(&self) -> Result<View, Status> {
        self.read(false).await
    }

    /// The running operation and its step.
    pub fn running(&self, view: &View) -> Option<(&'static dyn Operation<C>, String)> {
        self.operations.iter().find_map(|operation| Some((*operation, operation.current_step(view)?)))
    }

    /// Returns the view to pass to [`Self::start`].
    ///
    /// # Errors
    /// Returns [`Error::Busy`] if a running operation excludes this one.
    pub async fn admit(&self, operation: &dyn Operation<C>) -> Result<View, Error> {
        self.admit_in(self.view().await?, operation)
    }

    /// Like [`Self::admit`], with a view that the caller has read.
    ///
    /// # Errors
    /// Returns [`Error::Busy`] if a running operation excludes this one.
    pub fn admit_in(&self, view: View, operation: &dyn Operation<C>) -> Result<View, Error> {
        match self.running(&view).filter(|(running, _)| !running.is_background(&view)) {
            Some((running, _)) if running.name() != operation.name() || !running.is_replaceable() => {
                Err(Error::Busy { message: running.rejection(&view) })
            }
            _ => Ok(view),
        }
    }

    /// Stores the record together with the first step. Without a `driver`, the leader takes the other steps.
    ///
    /// # Errors
    /// Returns [`Error::Conflict`] if the operation must be admitted again.
    pub async fn start(
        &self,
        admitted: &View,
        operation: &dyn Operation<C>,
        driver: Option<String>,
        Step { state, writes, .. }: Step,
    ) -> Result<(), Error> {
        self.store(admitted, Record { driver, state, ..new_record(admitted, operation.name()) }, writes).await
    }

    /// Carries out a decision about the running operation.
    ///
    /// # Errors
    /// Returns [`Error::Conflict`] if `view` is outdated.
    pub async fn apply(&self, view: &View, operation: &dyn Operation<C>, next: Next<C::Effect>) -> Result<(), Error> {
        // An operation that version 0.3 started has no record yet.
        let record = view.record_of(operation.name()).cloned().unwrap_or_else(|| new_record(view, operation.name()));
        let record = Record { waiting_for: Vec::new(), ..record };
        let (Step { state, writes, is_overdue }, effect) = match next {
            Next::Step(step, effect) => (step, effect),
            Next::Wait(reasons) => return self.wait(view, record, &reasons).await,
            Next::Done(state) => return self.store(view, Record { is_running: false, state, ..record }, vec![]).await,
        };
        let after = view.after(&Record { state, ..record.clone() }, &writes);
        let step = operation.current_step(&after);
        let passes_turn = step.is_some() && operation.restarting(&after) != operation.restarting(view);
        if let Some(reason) = lock_reason(view).filter(|_| passes_turn && !is_overdue) {
            return self.wait(view, record, &[reason]).await;
        }
        self.store(view, Record { is_running: step.is_some(), ..after.record }, writes).await?;
        if step != operation.current_step(view) {
            info!(operation = operation.name(), step = step.as_deref().unwrap_or("ended"), "operation advanced");
        }
        match effect {
            Some(effect) => self.cluster.perform(effect).await.map_err(Error::Effect),
            None => Ok(()),
        }
    }

    /// What `stay status` shows. It needs no quorum, so it may be outdated.
    pub async fn status(&self) -> Option<wire::Operation> {
        let view = tokio::time::timeout(STATUS_TIMEOUT, self.read(true)).await.ok()?.ok()?;
        let Some((operation, step)) = self.running(&view) else {
            let step = format!("restarting master {}", view.lock_holder()?.1);
            return Some(wire::Operation { name: "restart".to_owned(), step, waiting_for: vec![lock_reason(&view)?] });
        };
        let waiting_for = view.record_of(operation.name()).map(|record| record.waiting_for.clone());
        Some(wire::Operation { name: operation.name().to_owned(), step, waiting_for: waiting_for.unwrap_or_default() })
    }

    pub(crate) fn prefixes(&self) -> Vec<&'static str> {
        self.operations.iter().filter_map(|operation| Some(operation.keys()?.1)).chain([RECORD, RESTART_LOCK]).collect()
    }

    async fn read(&self, serializable: bool) -> Result<View, Status> {
        let read = |prefix| self.cluster.range(RangeRequest { serializable, ..range_below(prefix) });
        let reads: Vec<_> = self.prefixes().into_iter().map(read).collect();
        let ranges = try_join_all(reads).await?;
        // After the keys: the members are then at least as recent as the lock's holder.
        let members = self.cluster.members().await?;
        let entries = ranges.into_iter().flat_map(|range| range.kvs);
        let entries = entries.map(|entry| (String::from_utf8_lossy(&entry.key).into_owned(), entry)).collect();
        let view = View { members, now: self.cluster.now(), record: Record::default(), entries };
        Ok(View { record: view.json(RECORD).unwrap_or_default(), ..view })
    }

    /// Reasons may quote nodes and users' objects, and are printed on an administrator's terminal.
    async fn wait(&self, view: &View, record: Record, reasons: &[String]) -> Result<(), Error> {
        let printable = |text: &String| text.replace(char::is_control, " ").chars().take(REASON_CHARS_MAX).collect();
        let record = Record { waiting_for: reasons.iter().take(REASONS_MAX).map(printable).collect(), ..record };
        if record == view.record { Ok(()) } else { self.store(view, record, Vec::new()).await }
    }

    pub(crate) async fn store(&self, view: &View, record: Record, mut writes: Vec<Write>) -> Result<(), Error> {
        writes.push(Write::json(RECORD, &json!(record)));
        self.commit(view, writes).await
    }

    /// Writes keys without changing the record. The published keys are compared too, because version 0.3 ignores the record.
    ///
    /// # Errors
    /// Returns [`Error::Conflict`] if `view` is outdated.
    pub async fn commit(&self, view: &View, writes: Vec<Write>) -> Result<(), Error> {
        let keys = self.operations.iter().filter_map(|operation| Some(operation.keys()?.0));
        let conditions = keys.chain([RECORD, RESTART_LOCK]).map(|key| unchanged(key, view.revision(key))).collect();
        let response = self.cluster.txn(transaction(conditions, writes)).await?;
        if response.succeeded { Ok(()) } else { Err(Error::Conflict) }
    }
}

fn new_record(view: &View, name: &str) -> Record {
    let cluster_id = view.members.cluster_id;
    Record { name: name.to_owned(), is_running: true, cluster_id, started: view.now, ..Record::default() }
}

fn lock_reason(view: &View) -> Option<String> {
    let (_, name) = view.lock_holder()?;
    Some(format!("master {name} is restarting; if it is permanently lost, run `forestay members --remove {name}`"))
}

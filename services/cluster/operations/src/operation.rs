//! What the engine needs from an operation, and from the master that it runs on.

use std::time::Duration;

use proto::etcdserverpb::{RangeRequest, RangeResponse, TxnRequest, TxnResponse};
use serde_json::Value;
use tonic::Status;

use crate::view::{Members, View, Write};

/// The cluster as one master reaches it. Tests replace it with a simulation.
#[tonic::async_trait]
pub trait Cluster: Send + Sync + 'static {
    /// The part of a step that does not fit in a store transaction.
    type Effect: Send;

    async fn range(&self, request: RangeRequest) -> Result<RangeResponse, Status>;
    async fn txn(&self, request: TxnRequest) -> Result<TxnResponse, Status>;
    async fn members(&self) -> Result<Members, Status>;
    /// The number of voters, including the witness, and the names of those that cannot vote now.
    async fn probe_voters(&self) -> Result<(usize, Vec<String>), Status>;
    /// The replicated volumes whose resync a restart would interrupt.
    async fn resyncing_volumes(&self) -> Vec<String> {
        Vec::new()
    }
    /// An effect may be lost or repeated, so the plan must observe its result.
    async fn perform(&self, effect: Self::Effect) -> Result<(), Status>;
    /// Unix time in seconds.
    fn now(&self) -> i64;
}

/// One kind of operation. It keeps no state of its own: after a crash, the same observations lead to the same step.
#[tonic::async_trait]
pub trait Operation<C: Cluster + ?Sized>: Sync {
    /// Shown to users and stored in the record, so it never changes.
    fn name(&self) -> &'static str;

    /// The key that tells the machines what to do, and a prefix that covers both that key and their reports.
    fn keys(&self) -> Option<(&'static str, &'static str)> {
        None
    }

    /// Describes the current step; `None` if the operation is not running. Timeouts restart whenever it changes.
    fn current_step(&self, view: &View) -> Option<String>;

    /// The machine that has been told to restart. The restart lock is reserved for it.
    fn restarting(&self, _: &View) -> Option<String> {
        None
    }

    /// Whether a new request of this kind replaces a running one, instead of being rejected.
    fn is_replaceable(&self) -> bool;

    /// Whether any request may replace the running operation, because no user asked for it and it starts again by itself.
    fn is_background(&self, _: &View) -> bool {
        false
    }

    /// The error for other requests while this operation runs. It says how to finish or stop the operation.
    fn rejection(&self, view: &View) -> String;

    /// Observes the cluster and calls the pure plan. `waited` is the time since the last progress.
    async fn next(&self, cluster: &C, view: &View, waited: Duration) -> Next<C::Effect>;
}

/// The decision of a plan.
pub enum Next<E> {
    /// The effect follows once the step is stored.
    Step(Step, Option<E>),
    /// With the reasons.
    Wait(Vec<String>),
    /// With the final state.
    Done(Value),
}

/// Changes that are stored in one transaction, unless the view that they are based on is outdated.
#[derive(Default)]
pub struct Step {
    /// The operation's new state in the record.
    pub state: Value,
    pub writes: Vec<Write>,
    /// The step may pass the turn to another machine although the restart lock is held, so that the operation can end.
    pub is_overdue: bool,
}

//! A client that holds leases: it attaches a key to each, renews it for a while and lets it expire.

use std::sync::Arc;

use linearizability::{OperationId, Range, Recorder, Request, Response, WriteOp};
use parking_lot::Mutex;
use proto::{
    etcdserverpb::{LeaseGrantRequest, PutRequest},
    forestay::raft::v1::{Command, command::Action},
};
use rand::{RngExt, rngs::StdRng};

use super::{hosts::Host, lease_clock::LeaseClock, network::Member, run::TICK};
use state_machine::{self, EtcdError};

/// The shortest TTL.
const TTL_SECONDS: i64 = 2;

/// The TTL in thousandths of ticks. Times are rounded to whole ticks.
const TTL: u64 = (TTL_SECONDS as u64 * 1_000 / TICK.as_millis() as u64 - 2) * 1_000;

/// Ticks it waits for a response.
const PATIENCE: u64 = 400;

/// Client ids in the history: this client, and lease expiry, which deletes keys.
const TENANT: usize = 40;
const EXPIRY: usize = 41;

pub struct LeaseClient {
    lease_clock: LeaseClock,
    lease: i64,
    next: LeaseStep,
    renewals: u32,
    /// When the next request is due.
    at: u64,
    pending: Option<Pending>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum LeaseStep {
    Grant,
    Put,
    Renew,
    /// Waits until the lease expires.
    End,
}

struct Pending {
    host: u64,
    called: u64,
    /// The same by [`LeaseClock`].
    noted: u64,
    /// For a put.
    ticket: Option<OperationId>,
    answer: Arc<Mutex<Option<LeaseOutcome>>>,
}

/// The revision of a put; whether the lease is in force.
type LeaseOutcome = Result<(i64, bool), EtcdError>;

impl LeaseClient {
    pub fn new(lease_clock: LeaseClock) -> LeaseClient {
        LeaseClient { lease_clock, lease: 1, next: LeaseStep::Grant, renewals: 0, at: 0, pending: None }
    }

    /// Whether it holds a lease that has not expired.
    pub fn is_bound(&self) -> bool {
        self.pending.is_some() || (self.next != LeaseStep::Grant && self.lease_clock.term(self.lease).ended.is_none())
    }

    pub fn hear(&mut self, now: u64, is_up: impl Fn(u64) -> bool, rng: &mut StdRng, recorder: &Recorder) {
        if self.next == LeaseStep::End && self.lease_clock.term(self.lease).ended.is_some() {
            self.begin_anew();
        }
        let Some(pending) = self.pending.take() else { return };
        let outcome = pending.answer.lock().take();
        if outcome.is_none() && now < pending.called + PATIENCE && is_up(pending.host) {
            self.pending = Some(pending);
            return;
        }
        if let Some(ticket) = pending.ticket {
            let wrote = |(revision, _): (i64, bool)| Response::Wrote { revision };
            recorder.complete(ticket, outcome.and_then(Result::ok).map_or(Response::Unknown, wrote));
        }
        match (self.next, outcome) {
            (LeaseStep::Grant | LeaseStep::Renew, Some(Ok((_, true)))) => {
                // Counted from the time of the request, which is earlier than that of the response.
                self.lease_clock.promise(self.lease, pending.noted + TTL);
                self.next = if self.next == LeaseStep::Grant { LeaseStep::Put } else { LeaseStep::Renew };
                self.renewals = if self.next == LeaseStep::Put { rng.random_range(0..5) } else { self.renewals - 1 };
            }
            // It is unknown whether the lease was granted: use a new id.
            (LeaseStep::Grant, _) => self.begin_anew(),
            (LeaseStep::Renew, Some(Ok((_, false)))) => {
                let term = self.lease_clock.term(self.lease);
                let now = self.lease_clock.now();
                assert!(now >= term.promised_until, "lease {} was denied at {now}: {term:?}", self.lease);
                self.next = LeaseStep::End;
            }
            (LeaseStep::Put, _) => self.next = LeaseStep::Renew,
            _ => {}
        }
        if self.next == LeaseStep::Renew {
            self.at = now + rng.random_range(50..600);
            if self.renewals == 0 {
                self.next = LeaseStep::End;
            }
        }
    }

    fn begin_anew(&mut self) {
        self.lease += 1;
        self.next = LeaseStep::Grant;
    }

    pub fn ask(&mut self, now: u64, host: &Host, has_load: bool, recorder: &Recorder) {
        let Some(life) = &host.life else { return };
        let is_over = !has_load && self.next != LeaseStep::Put;
        if is_over || self.pending.is_some() || self.next == LeaseStep::End || now < self.at {
            return;
        }
        let (step, lease, key) = (self.next, self.lease, format!("t{}", self.lease));
        let ticket = (step == LeaseStep::Put).then(|| {
            // A request without a client: the key is deleted when the lease expires.
            recorder.invoke(
                EXPIRY,
                Request::Write { precondition: None, ops: vec![WriteOp::Delete(Range::one(key.clone()))] },
            );
            let put = WriteOp::Put { key: key.clone(), value: "held".to_owned() };
            recorder.invoke(TENANT, Request::Write { precondition: None, ops: vec![put] })
        });
        let answer = Arc::new(Mutex::new(None));
        self.pending =
            Some(Pending { host: host.id, called: now, noted: self.lease_clock.now(), ticket, answer: answer.clone() });
        let member = life.member.clone();
        life.spawn(async move {
            let outcome = perform(&member, step, lease, key).await;
            *answer.lock() = Some(outcome);
        });
    }
}

async fn perform(member: &Member, step: LeaseStep, lease: i64, key: String) -> LeaseOutcome {
    let action = match step {
        LeaseStep::Grant => Action::LeaseGrant(LeaseGrantRequest { ttl: TTL_SECONDS, id: lease }),
        LeaseStep::Put => {
            let (key, value) = (key.into_bytes().into(), "held".into());
            Action::Put(PutRequest { key, value, lease, ..PutRequest::default() })
        }
        LeaseStep::Renew | LeaseStep::End => {
            return Ok((0, member.lessor.status_from_leader(&member.raft_node, lease, true).await?.in_force));
        }
    };
    let revision = match member.raft_node.propose(&Command { action: Some(action) }).await? {
        state_machine::Response::Put(put) => put.header.map_or(0, |header| header.revision),
        _ => 0,
    };
    Ok((revision, true))
}

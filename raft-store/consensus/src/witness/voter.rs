//! The witness itself: what it answers, and what it stores before that.

use std::{io, sync::Arc, time::Duration};

use parking_lot::Mutex;
use proto::forestay::raft::v1::{
    LogId, Vote, VoteResponse, WitnessRequest, WitnessState, witness_request::Kind, witness_server,
};
use tokio::time::Instant;
use tonic::{Request, Response, Status};

use crate::Timing;

/// However short the election timeout is, a leader that was silent for less than this counts as alive.
const LEADER_TIMEOUT_MIN: Duration = Duration::from_secs(2);

#[async_trait::async_trait]
pub trait WitnessDisk: Send + Sync + 'static {
    /// Replaces the state atomically. It is durable on return.
    async fn save(&self, state: WitnessState) -> io::Result<()>;
}

/// A running witness. Clones share it.
#[derive(Clone)]
pub struct Witness(Arc<Inner>);

struct Inner {
    /// What is durable. Requests that change nothing are answered from it, so heartbeats do not wait for the disk.
    state: Mutex<WitnessState>,
    disk: tokio::sync::Mutex<Box<dyn WitnessDisk>>,
    leader_contact: Mutex<Option<Instant>>,
    started: Instant,
    /// For so long after a leader's request, nobody else gets a vote.
    leader_lease: Mutex<Duration>,
}

/// The state after granting `request`; `None` if it is refused.
fn decide(state: WitnessState, request: &WitnessRequest, has_leader: bool) -> Option<WitnessState> {
    let (own, asked) = (state.vote.unwrap_or_default(), Vote { committed: false, ..request.vote? });
    let order = |id: Option<LogId>| id.map(|id| (id.term, id.index));
    let is_current = order(request.log_id) >= order(state.required);
    let is_eligible = is_current && (asked.term > own.term || asked == own);
    let vote = Some(if asked.term > own.term { asked } else { own });
    match request.kind() {
        Kind::Unspecified => None,
        Kind::PreVote => (is_eligible && !has_leader).then_some(state),
        Kind::Vote => {
            (is_eligible && (!has_leader || request.leadership_transfer)).then_some(WitnessState { vote, ..state })
        }
        Kind::Confirm => {
            let required = if is_current { request.log_id } else { state.required };
            (asked.term >= own.term).then_some(WitnessState { vote, required, ..state })
        }
    }
}

impl Witness {
    /// `state` is what `disk` has.
    pub fn new(state: WitnessState, disk: Box<dyn WitnessDisk>, timing: &Timing) -> Witness {
        Witness(Arc::new(Inner {
            state: Mutex::new(state),
            disk: tokio::sync::Mutex::new(disk),
            leader_contact: Mutex::default(),
            started: Instant::now(),
            leader_lease: Mutex::new(timing.election_max),
        }))
    }

    pub fn set_timing(&self, timing: &Timing) {
        *self.0.leader_lease.lock() = timing.election_max;
    }

    pub fn state(&self) -> WitnessState {
        *self.0.state.lock()
    }

    /// For health checks: whether a leader was heard within two election timeouts, or two seconds if that is longer.
    pub fn has_live_leader(&self) -> bool {
        let lease = *self.0.leader_lease.lock();
        self.has_heard_leader(LEADER_TIMEOUT_MIN.max(lease * 2))
    }

    pub fn has_heard_leader(&self, within: Duration) -> bool {
        self.0.leader_contact.lock().is_some_and(|contact| contact.elapsed() < within)
    }

    /// # Errors
    /// The request is for another member, or the disk fails.
    pub async fn answer(&self, request: WitnessRequest) -> Result<VoteResponse, Status> {
        let (before, route) = (self.state(), request.route.unwrap_or_default());
        if (route.cluster_id, route.to_member) != (before.cluster_id, before.member_id) {
            return Err(Status::failed_precondition(format!(
                "this is witness {:x} of cluster {:x}, but the request is for member {:x} of cluster {:x}",
                before.member_id, before.cluster_id, route.to_member, route.cluster_id
            )));
        }
        let lease = *self.0.leader_lease.lock();
        // It may have confirmed a leader just before a restart.
        let has_leader = self.has_heard_leader(lease) || self.0.started.elapsed() < lease;
        let granted = match decide(before, &request, has_leader) {
            Some(after) if after != before => {
                let saved = self.update(move |state| decide(state, &request, has_leader)).await;
                saved.map_err(|error| Status::unavailable(format!("the witness cannot write to disk: {error}")))?
            }
            unchanged => unchanged.is_some(),
        };
        if granted && request.kind() == Kind::Confirm {
            *self.0.leader_contact.lock() = Some(Instant::now());
        }
        let WitnessState { vote, required, .. } = self.state();
        Ok(VoteResponse { vote, granted, last_log_id: required })
    }

    /// Writes the state again.
    ///
    /// # Errors
    /// The disk fails.
    pub async fn check_disk(&self) -> io::Result<()> {
        let inner = self.0.clone();
        let saving = async move {
            let disk = inner.disk.lock().await;
            let state = *inner.state.lock();
            disk.save(state).await
        };
        tokio::spawn(saving).await?
    }

    /// Returns whether `change` gave a state.
    async fn update(
        &self,
        change: impl FnOnce(WitnessState) -> Option<WitnessState> + Send + 'static,
    ) -> io::Result<bool> {
        let inner = self.0.clone();
        let saving = async move {
            let disk = inner.disk.lock().await;
            let before = *inner.state.lock();
            let Some(after) = change(before) else { return Ok(false) };
            if after != before {
                disk.save(after).await?;
                *inner.state.lock() = after;
            }
            io::Result::Ok(true)
        };
        // A task of its own: the write of a cancelled request must not overtake the next one.
        tokio::spawn(saving).await?
    }
}

#[async_trait::async_trait]
impl witness_server::Witness for Witness {
    async fn ask(&self, request: Request<WitnessRequest>) -> Result<Response<VoteResponse>, Status> {
        self.answer(request.into_inner()).await.map(Response::new)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn request(kind: Kind, term: u64, member: u64, log_id: Option<(u64, u64)>) -> WitnessRequest {
        let vote = Some(Vote { term, member, committed: kind == Kind::Confirm });
        let log_id = log_id.map(|(term, index)| LogId { term, index });
        WitnessRequest { kind: kind as i32, vote, log_id, ..WitnessRequest::default() }
    }

    /// Member 1 leads in term 2, and has committed entry 7 with the witness.
    fn state() -> WitnessState {
        decide(WitnessState::default(), &request(Kind::Confirm, 2, 1, Some((2, 7))), false).unwrap()
    }

    #[test]
    fn only_a_candidate_with_the_acknowledged_entry_gets_a_vote() {
        for kind in [Kind::PreVote, Kind::Vote] {
            let granted = [None, Some((1, 9)), Some((2, 6)), Some((2, 7)), Some((3, 5))]
                .map(|last| decide(state(), &request(kind, 4, 2, last), false).is_some());
            assert_eq!(granted, [false, false, false, true, true]);
        }
    }

    #[test]
    fn a_vote_excludes_other_candidates_and_earlier_leaders() {
        let candidate = |member| request(Kind::Vote, 3, member, Some((2, 7)));
        assert_eq!(decide(state(), &candidate(2), true), None, "the leader is alive");
        let voted = decide(state(), &WitnessRequest { leadership_transfer: true, ..candidate(2) }, true).unwrap();
        assert_eq!(decide(voted, &candidate(2), false), Some(voted));
        assert_eq!(decide(voted, &candidate(1), false), None);
        assert_eq!(decide(voted, &request(Kind::Confirm, 2, 1, None), false), None);
    }

    #[test]
    fn heartbeats_and_late_requests_change_nothing() {
        for log_id in [None, Some((2, 5))] {
            assert_eq!(decide(state(), &request(Kind::Confirm, 2, 1, log_id), true), Some(state()));
        }
    }

    struct NoDisk;

    #[async_trait::async_trait]
    impl WitnessDisk for NoDisk {
        async fn save(&self, _state: WitnessState) -> io::Result<()> {
            Ok(())
        }
    }

    #[tokio::test(start_paused = true)]
    async fn tolerated_leader_silence_follows_the_election_timeout() {
        let witness = Witness::new(state(), Box::new(NoDisk), &Timing::default());
        for (election_ms, silence_seconds, is_live) in
            [(320, 1, true), (320, 3, false), (5000, 9, true), (5000, 11, false)]
        {
            witness.set_timing(&Timing::with_election_timeout(Duration::from_millis(election_ms)));
            witness.answer(request(Kind::Confirm, 2, 1, None)).await.unwrap();
            tokio::time::advance(Duration::from_secs(silence_seconds)).await;
            assert_eq!(witness.has_live_leader(), is_live, "{election_ms} ms, {silence_seconds} s");
        }
    }
}

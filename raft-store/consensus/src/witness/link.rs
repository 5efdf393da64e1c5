//! Translates openraft's requests for a witness. Entries and snapshots end here.

use std::{future::Future, sync::Arc, time::Duration};

use openraft::{
    alias::{LogIdOf, VoteOf},
    errors::{RPCError, Unreachable},
    network::RPCOption,
    raft::{AppendEntriesRequest, AppendError, AppendResult, VoteRequest, VoteResponse},
};
use proto::forestay::raft::v1::{self as wire, Peer, WitnessRequest, witness_request::Kind};
use tokio::time::timeout;
use tonic::Status;

use super::holdback::{Holdback, Release};
use crate::{
    TypeConfig, convert, late_answer, peers::PeerClient, replication::retry_once, slow_election::VOTE_TIMEOUT,
};

type Answer = Result<wire::VoteResponse, Status>;

pub struct WitnessLink {
    pub client: Arc<dyn PeerClient>,
    pub to: u64,
    pub peer: Peer,
    pub heartbeat_grace: Duration,
    /// None for heartbeats, whose answers commit nothing.
    pub holdback: Option<Holdback>,
}

impl WitnessLink {
    pub async fn append(
        &mut self,
        request: AppendEntriesRequest<TypeConfig>,
        option: &RPCOption,
    ) -> Result<AppendResult<TypeConfig>, RPCError<TypeConfig>> {
        // Also without entries, openraft takes success to mean that the follower has the log up to there.
        let (vote, end) = (request.vote, request.entries.last().map(|entry| entry.log_id).or(request.prev_log_id));
        drop(request);
        let seen = match (&mut self.holdback, end) {
            (None, _) => {
                let call = self.call(message(Kind::Confirm, &vote, None));
                confirmed(vote, late_answer::heartbeat(call, option, self.heartbeat_grace).await.ok())?
            }
            (Some(_), None) => self.confirm(vote, None).await?,
            (Some(holdback), Some(end)) => match holdback.release(vote.leader_id().term, end.index()).await {
                Some(Release::Committed) => self.confirm(vote, None).await?,
                Some(Release::NeedsWitness) => self.confirm(vote, Some(end)).await?,
                None => return Err(Unreachable::<TypeConfig>::from_string("this member is not the leader").into()),
            },
        };
        Ok(if seen == vote { Ok(end) } else { Err(AppendError::HigherVote(seen)) })
    }

    /// Returns `vote` if the witness follows this leader and has stored `required`, otherwise its later vote.
    pub async fn confirm(
        &self,
        vote: VoteOf<TypeConfig>,
        required: Option<LogIdOf<TypeConfig>>,
    ) -> Result<VoteOf<TypeConfig>, Unreachable<TypeConfig>> {
        confirmed(vote, timeout(VOTE_TIMEOUT, self.call(message(Kind::Confirm, &vote, required))).await.ok())
    }

    pub async fn vote(
        &self,
        kind: Kind,
        request: VoteRequest<TypeConfig>,
        option: &RPCOption,
    ) -> Result<VoteResponse<TypeConfig>, RPCError<TypeConfig>> {
        let asked = message(kind, &request.vote, request.last_log_id);
        let call =
            self.call(WitnessRequest { leadership_transfer: request.leadership_transfer_from.is_some(), ..asked });
        let answer = received(match kind {
            Kind::Vote => late_answer::wait(call, VOTE_TIMEOUT).await,
            _ => timeout(option.hard_ttl(), call).await.ok(),
        })?;
        Ok(VoteResponse {
            vote: if answer.granted { request.vote } else { vote_in(&answer) },
            vote_granted: answer.granted,
            last_log_id: answer.last_log_id.as_ref().map(convert::log_id_from_proto),
        })
    }

    fn call(&self, request: WitnessRequest) -> impl Future<Output = Answer> + Send + use<> {
        let (client, to, peer) = (self.client.clone(), self.to, self.peer.clone());
        retry_once(move || {
            let (client, peer) = (client.clone(), peer.clone());
            async move { client.ask_witness(to, &peer, request).await }
        })
    }
}

fn message(kind: Kind, vote: &VoteOf<TypeConfig>, log_id: Option<LogIdOf<TypeConfig>>) -> WitnessRequest {
    let (vote, log_id) = (Some(convert::vote_to_proto(vote)), log_id.as_ref().map(convert::log_id_to_proto));
    WitnessRequest { kind: kind as i32, vote, log_id, ..WitnessRequest::default() }
}

fn received(answer: Option<Answer>) -> Result<wire::VoteResponse, Unreachable<TypeConfig>> {
    let answer = answer.unwrap_or_else(|| Err(Status::deadline_exceeded("the witness is not responding")));
    answer.map_err(|status| Unreachable::from_string(status.message()))
}

fn confirmed(vote: VoteOf<TypeConfig>, answer: Option<Answer>) -> Result<VoteOf<TypeConfig>, Unreachable<TypeConfig>> {
    match received(answer)? {
        answer if answer.granted => Ok(vote),
        answer if vote_in(&answer) > vote => Ok(vote_in(&answer)),
        _ => Err(Unreachable::from_string("the witness rejected the leader without reporting a higher term")),
    }
}

/// A witness does not know who has won an election.
fn vote_in(answer: &wire::VoteResponse) -> VoteOf<TypeConfig> {
    convert::vote_from_proto(&wire::Vote { committed: false, ..answer.vote.unwrap_or_default() })
}

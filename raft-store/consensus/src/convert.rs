//! Conversions between openraft's types and the protobuf messages that are stored and sent.

use std::{
    collections::{BTreeMap, BTreeSet},
    io,
};

use openraft::{
    EntryPayload, Membership,
    alias::*,
    impls::leader_id_std::LeaderId,
    raft::{AppendEntriesRequest, AppendError, AppendResult, TransferLeaderRequest, VoteRequest, VoteResponse},
    storage::SnapshotMeta,
    vote::RaftLeaderId,
};
use proto::forestay::raft::v1 as wire;

use super::{Proposal, TypeConfig};
use state_machine::Response;

/// The snapshot transfer format of this build.
const SNAPSHOT_FORMAT: u32 = 1;

pub fn log_id_to_proto(id: &LogIdOf<TypeConfig>) -> wire::LogId {
    wire::LogId { term: id.committed_leader_id().term, index: id.index() }
}

pub fn log_id_from_proto(id: &wire::LogId) -> LogIdOf<TypeConfig> {
    LogIdOf::<TypeConfig>::new(id.term.into(), id.index)
}

pub fn vote_to_proto(vote: &VoteOf<TypeConfig>) -> wire::Vote {
    wire::Vote { term: vote.leader_id().term, member: *vote.leader_id().node_id(), committed: vote.is_committed() }
}

pub fn vote_from_proto(vote: &wire::Vote) -> VoteOf<TypeConfig> {
    if vote.committed {
        VoteOf::<TypeConfig>::new_committed(vote.term, vote.member)
    } else {
        VoteOf::<TypeConfig>::new(vote.term, vote.member)
    }
}

pub fn membership_to_proto(membership: &Membership<u64, wire::Peer>) -> wire::Membership {
    wire::Membership {
        voters: membership
            .get_joint_config()
            .iter()
            .map(|set| wire::Voters { members: set.iter().copied().collect() })
            .collect(),
        peers: membership.nodes().map(|(id, peer)| (*id, peer.clone())).collect(),
    }
}

fn membership_from_proto(membership: &wire::Membership) -> io::Result<Membership<u64, wire::Peer>> {
    if membership.voters.is_empty() && membership.peers.is_empty() {
        return Ok(Membership::default());
    }
    let sets: Vec<BTreeSet<u64>> =
        membership.voters.iter().map(|voters| voters.members.iter().copied().collect()).collect();
    let peers: BTreeMap<u64, wire::Peer> = membership.peers.iter().map(|(id, peer)| (*id, peer.clone())).collect();
    Membership::new(sets, peers).map_err(|error| invalid(format!("cannot decode a membership configuration: {error}")))
}

pub fn stored_to_proto(stored: &StoredMembershipOf<TypeConfig>) -> wire::StoredMembership {
    wire::StoredMembership {
        log_id: stored.log_id().as_ref().map(log_id_to_proto),
        membership: Some(membership_to_proto(stored.membership())),
    }
}

pub fn stored_from_proto(stored: Option<&wire::StoredMembership>) -> io::Result<StoredMembershipOf<TypeConfig>> {
    let Some(stored) = stored else { return Ok(StoredMembershipOf::<TypeConfig>::default()) };
    let membership = stored.membership.as_ref().map(membership_from_proto).transpose()?.unwrap_or_default();
    Ok(StoredMembershipOf::<TypeConfig>::new(stored.log_id.as_ref().map(log_id_from_proto), membership))
}

pub fn entry_to_proto(entry: &EntryOf<TypeConfig>) -> wire::Entry {
    let payload = match &entry.payload {
        EntryPayload::Blank => wire::entry::Payload::Blank(true),
        EntryPayload::Normal(Proposal(command)) => wire::entry::Payload::Command(command.clone()),
        EntryPayload::Membership(membership) => wire::entry::Payload::Membership(membership_to_proto(membership)),
    };
    wire::Entry { log_id: Some(log_id_to_proto(&entry.log_id)), payload: Some(payload) }
}

pub fn entry_from_proto(entry: wire::Entry) -> io::Result<EntryOf<TypeConfig>> {
    let log_id =
        entry.log_id.as_ref().map(log_id_from_proto).ok_or_else(|| invalid("a log entry has no ID".to_owned()))?;
    let payload = match entry.payload {
        Some(wire::entry::Payload::Blank(_)) => EntryPayload::Blank,
        Some(wire::entry::Payload::Command(command)) => EntryPayload::Normal(Proposal(command)),
        Some(wire::entry::Payload::Membership(membership)) => {
            EntryPayload::Membership(membership_from_proto(&membership)?)
        }
        None => {
            return Err(invalid(format!(
                "log entry {} has a type that this build does not support: start a newer build",
                log_id.index()
            )));
        }
    };
    Ok(EntryOf::<TypeConfig> { log_id, payload })
}

pub fn append_to_proto(route: wire::Route, request: &AppendEntriesRequest<TypeConfig>) -> wire::AppendRequest {
    wire::AppendRequest {
        route: Some(route),
        vote: Some(vote_to_proto(&request.vote)),
        previous: request.prev_log_id.as_ref().map(log_id_to_proto),
        entries: request.entries.iter().map(entry_to_proto).collect(),
        leader_commit: request.leader_commit.as_ref().map(log_id_to_proto),
    }
}

pub fn append_from_proto(request: wire::AppendRequest) -> io::Result<AppendEntriesRequest<TypeConfig>> {
    Ok(AppendEntriesRequest {
        vote: required(request.vote.as_ref(), "an append request", "vote").map(vote_from_proto)?,
        prev_log_id: request.previous.as_ref().map(log_id_from_proto),
        entries: request.entries.into_iter().map(entry_from_proto).collect::<io::Result<_>>()?,
        leader_commit: request.leader_commit.as_ref().map(log_id_from_proto),
    })
}

pub fn appended_to_proto(appended: &AppendResult<TypeConfig>) -> wire::AppendResponse {
    use wire::append_response::Answer;
    let answer = match appended {
        Ok(Some(matching)) => Answer::Matching(log_id_to_proto(matching)),
        Ok(None) => Answer::Empty(true),
        Err(AppendError::Conflict { log_id, .. }) => Answer::Conflict(log_id_to_proto(log_id)),
        Err(AppendError::HigherVote(vote)) => Answer::HigherVote(vote_to_proto(vote)),
    };
    wire::AppendResponse { answer: Some(answer) }
}

pub fn appended_from_proto(response: &wire::AppendResponse) -> io::Result<AppendResult<TypeConfig>> {
    use wire::append_response::Answer;
    Ok(match required(response.answer.as_ref(), "the response to an append request", "kind")? {
        Answer::Matching(matching) => Ok(Some(log_id_from_proto(matching))),
        Answer::Empty(_) => Ok(None),
        Answer::Conflict(at) => Err(AppendError::Conflict { log_id: log_id_from_proto(at), hint: None }),
        Answer::HigherVote(vote) => Err(AppendError::HigherVote(vote_from_proto(vote))),
    })
}

pub fn vote_request_to_proto(route: wire::Route, request: &VoteRequest<TypeConfig>) -> wire::VoteRequest {
    wire::VoteRequest {
        route: Some(route),
        vote: Some(vote_to_proto(&request.vote)),
        last_log_id: request.last_log_id.as_ref().map(log_id_to_proto),
        leadership_transfer: request.leadership_transfer_from.is_some(),
    }
}

/// `own_vote` is the receiver's. openraft wants to know which leader authorized a leadership transfer, but the message has only a
/// flag. A successor campaigns in the term after its leader's, and a term has one leader, so the term identifies that leader.
pub fn vote_request_from_proto(
    request: &wire::VoteRequest,
    own_vote: VoteOf<TypeConfig>,
) -> io::Result<VoteRequest<TypeConfig>> {
    let vote = required(request.vote.as_ref(), "a vote request", "vote")?;
    let follows_predecessor = own_vote.is_committed() && vote.term.checked_sub(1) == Some(own_vote.leader_id().term);
    Ok(VoteRequest {
        vote: vote_from_proto(vote),
        last_log_id: request.last_log_id.as_ref().map(log_id_from_proto),
        leadership_transfer_from: (request.leadership_transfer && follows_predecessor).then_some(own_vote),
    })
}

pub fn vote_response_to_proto(response: &VoteResponse<TypeConfig>) -> wire::VoteResponse {
    wire::VoteResponse {
        vote: Some(vote_to_proto(&response.vote)),
        granted: response.vote_granted,
        last_log_id: response.last_log_id.as_ref().map(log_id_to_proto),
    }
}

pub fn vote_response_from_proto(response: &wire::VoteResponse) -> io::Result<VoteResponse<TypeConfig>> {
    Ok(VoteResponse {
        vote: required(response.vote.as_ref(), "the response to a vote request", "vote").map(vote_from_proto)?,
        vote_granted: response.granted,
        last_log_id: response.last_log_id.as_ref().map(log_id_from_proto),
    })
}

pub fn transfer_to_proto(
    route: wire::Route,
    request: &TransferLeaderRequest<TypeConfig>,
) -> wire::TransferLeaderRequest {
    wire::TransferLeaderRequest {
        route: Some(route),
        from_leader: Some(vote_to_proto(request.from_leader())),
        to_member: *request.to_node_id(),
        last_log_id: request.last_log_id().map(log_id_to_proto),
    }
}

pub fn transfer_from_proto(request: &wire::TransferLeaderRequest) -> io::Result<TransferLeaderRequest<TypeConfig>> {
    let from = required(request.from_leader.as_ref(), "a leadership transfer", "vote").map(vote_from_proto)?;
    Ok(TransferLeaderRequest::new(from, request.to_member, request.last_log_id.as_ref().map(log_id_from_proto)))
}

pub fn snapshot_to_proto(meta: &SnapshotMetaOf<TypeConfig>, files: Vec<wire::SnapshotFile>) -> wire::SnapshotMeta {
    wire::SnapshotMeta {
        format: SNAPSHOT_FORMAT,
        last_log_id: meta.last_log_id.as_ref().map(log_id_to_proto),
        membership: Some(stored_to_proto(&meta.last_membership)),
        files,
    }
}

pub fn snapshot_from_proto(meta: &wire::SnapshotMeta) -> io::Result<SnapshotMetaOf<TypeConfig>> {
    if meta.format != SNAPSHOT_FORMAT {
        return Err(invalid(format!(
            "the snapshot has format {}, but this build supports format {SNAPSHOT_FORMAT}: start a build that supports both formats",
            meta.format
        )));
    }
    Ok(SnapshotMeta {
        last_log_id: meta.last_log_id.as_ref().map(log_id_from_proto),
        last_membership: stored_from_proto(meta.membership.as_ref())?,
    })
}

/// The state machine's response to a forwarded command, for the member that forwarded it.
pub fn answer_to_proto(response: Response) -> wire::Answer {
    use wire::answer::Answer;
    let answer = match response {
        Response::Done => Answer::Done(true),
        Response::Put(response) => Answer::Put(response),
        Response::DeleteRange(response) => Answer::DeleteRange(response),
        Response::Txn(response) => Answer::Txn(response),
        Response::Compact(response) => Answer::Compact(response),
        Response::LeaseGrant(response) => Answer::LeaseGrant(response),
        Response::LeaseRevoke(response) => Answer::LeaseRevoke(response),
        Response::LeaseCheckpoint(response) => Answer::LeaseCheckpoint(response),
        Response::Alarm(response) => Answer::Alarm(response),
        Response::Token(number) => Answer::Token(number),
    };
    wire::Answer { answer: Some(answer) }
}

pub fn answer_from_proto(answer: wire::Answer) -> io::Result<Response> {
    use wire::answer::Answer;
    Ok(match answer.answer {
        Some(Answer::Done(_)) => Response::Done,
        Some(Answer::Put(response)) => Response::Put(response),
        Some(Answer::DeleteRange(response)) => Response::DeleteRange(response),
        Some(Answer::Txn(response)) => Response::Txn(response),
        Some(Answer::Compact(response)) => Response::Compact(response),
        Some(Answer::LeaseGrant(response)) => Response::LeaseGrant(response),
        Some(Answer::LeaseRevoke(response)) => Response::LeaseRevoke(response),
        Some(Answer::LeaseCheckpoint(response)) => Response::LeaseCheckpoint(response),
        Some(Answer::Alarm(response)) => Response::Alarm(response),
        Some(Answer::Token(number)) => Response::Token(number),
        None => return Err(invalid("the leader's response has a type that this build does not support".to_owned())),
    })
}

fn required<'a, T>(part: Option<&'a T>, what: &str, name: &str) -> io::Result<&'a T> {
    part.ok_or_else(|| invalid(format!("{what} has no {name}")))
}

fn invalid(text: String) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, text)
}

// A term has at most one leader, so the term alone identifies a committed leader.
const _: fn() = || {
    fn one_leader_per_term<L: RaftLeaderId>() {}
    one_leader_per_term::<LeaderId<u64, u64>>();
};

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn transfer_flag_overrides_only_the_lease_of_the_previous_term() {
        let leader = VoteOf::<TypeConfig>::new_committed(7, 1);
        let authorized_by = |term, leadership_transfer| {
            let vote = Some(wire::Vote { term, member: 2, committed: false });
            let request = wire::VoteRequest { vote, leadership_transfer, ..Default::default() };
            vote_request_from_proto(&request, leader).unwrap().leadership_transfer_from
        };
        assert_eq!(authorized_by(8, true), Some(leader));
        assert_eq!([authorized_by(8, false), authorized_by(7, true), authorized_by(9, true)], [None; 3]);
    }
}

//! Membership requests of a process that is not a member: join, leave, remove or list members, sent to the peer URL of
//! any member. [`decide`] validates them on the receiving side.

use std::time::Duration;

use proto::forestay::raft::v1::{
    Joiner, MembersRequest, MembersResponse, Peer, ReformRequest, change_members_request::Change as MembershipChange,
    raft_client::RaftClient, reform_request::Change as RequestedChange,
};
use tonic::{Status, transport::Channel};

use super::{Cluster, Options, Peering, membership};
use crate::{
    consensus::{ConnectionKind, Peers},
    server::replaced_listener,
};

/// A change is committed within milliseconds, or waits for a leader.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(15);

/// A member's status, as reported by another one.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MemberStatus {
    pub id: u64,
    pub name: String,
    pub peer_urls: Vec<String>,
    pub votes: bool,
    pub leads: bool,
}

/// Asks the member at peer URL `address` to add this one. Returns the cluster to start with. Can be repeated.
///
/// # Errors
/// No answer, or the change is refused: the name or a URL belongs to another member.
pub async fn join(address: &str, options: &Options) -> Result<Cluster, Status> {
    let change = RequestedChange::Admit(membership::own_attributes(options));
    request_members(address, options.peering.as_ref(), Some(change)).await?;
    // Only the member that was asked: those that lag do not know this one yet.
    let asked = (address.to_owned(), vec![address.to_owned()]);
    let own = (options.name.clone(), options.advertise_peer_urls.clone());
    Ok(Cluster { token: String::new(), members: [asked, own].into() })
}

/// Removes the member `name`.
///
/// # Errors
/// As [`join`]; the name is unknown, or too few members would remain.
pub async fn remove(address: &str, peering: &Peering, name: &str) -> Result<Vec<MemberStatus>, Status> {
    Ok(member_statuses(request_members(address, Some(peering), Some(RequestedChange::Dismiss(name.to_owned()))).await?))
}

/// Removes the member `id` at its own request.
///
/// # Errors
/// As [`remove`]; not found if it was already removed.
pub async fn leave(address: &str, peering: &Peering, id: u64) -> Result<(), Status> {
    request_members(address, Some(peering), Some(RequestedChange::Leave(id))).await.map(drop)
}

/// Lists the members, as the one at peer URL `address` knows them.
///
/// # Errors
/// No answer.
pub async fn list(address: &str, peering: &Peering) -> Result<Vec<MemberStatus>, Status> {
    Ok(member_statuses(request_members(address, Some(peering), None).await?))
}

/// Asks the member at peer URL `address` for its cluster and revision. One that was replaced names its successor.
///
/// # Errors
/// No answer.
pub async fn describe(address: &str, peering: &Peering) -> Result<MembersResponse, Status> {
    let answer = request_members(address, Some(peering), None).await;
    answer.or_else(|status| replaced_listener::answer_in(&status).ok_or(status))
}

/// Sends a change, or a query without one. Returns the membership after it.
pub(crate) async fn request_members(
    address: &str,
    peering: Option<&Peering>,
    change: Option<RequestedChange>,
) -> Result<MembersResponse, Status> {
    let tls = peering.and_then(Peering::client_tls);
    let peer = Peer { name: address.to_owned(), peer_urls: vec![address.to_owned()], ..Peer::default() };
    let client = Peers::new(0, 0, tls)
        .client(0, &peer, ConnectionKind::Requests)
        .map_err(|error| Status::invalid_argument(error.to_string()))?;
    match tokio::time::timeout(REQUEST_TIMEOUT, send_request(client, change)).await {
        Ok(answer) => answer,
        Err(_) => Err(Status::deadline_exceeded(format!("no response within {REQUEST_TIMEOUT:?}"))),
    }
}

async fn send_request(
    mut client: RaftClient<Channel>,
    change: Option<RequestedChange>,
) -> Result<MembersResponse, Status> {
    let answer = match change {
        Some(change) => client.reform(ReformRequest { change: Some(change) }).await?,
        None => client.members(MembersRequest::default()).await?,
    };
    Ok(answer.into_inner())
}

fn member_statuses(response: MembersResponse) -> Vec<MemberStatus> {
    let membership = response.membership.unwrap_or_default();
    let votes = |id: u64| membership.voters.iter().any(|voters| voters.members.contains(&id));
    let mut member_statuses: Vec<MemberStatus> = membership
        .peers
        .iter()
        .map(|(id, peer)| MemberStatus {
            id: *id,
            name: peer.name.clone(),
            peer_urls: peer.peer_urls.clone(),
            votes: votes(*id),
            leads: *id == response.leader,
        })
        .collect();
    member_statuses.sort_by(|one, other| one.name.cmp(&other.name));
    member_statuses
}

/// The membership change for `requested`; `None` if it is already in effect.
///
/// # Errors
/// The name or a URL belongs to another member, or the member is unknown.
pub fn decide(members: &[(u64, Peer, bool)], requested: RequestedChange) -> Result<Option<MembershipChange>, Status> {
    match requested {
        RequestedChange::Admit(peer) if peer.name.is_empty() || peer.peer_urls.is_empty() => {
            Err(Status::invalid_argument("a new member must have a name and peer URLs"))
        }
        RequestedChange::Admit(peer) => match members.iter().find(|(_, known, _)| known.name == peer.name) {
            Some((_, known, _)) if known.peer_urls == peer.peer_urls => Ok(None),
            Some((_, known, _)) => Err(Status::already_exists(format!(
                "a member named {} already exists at {}: use another name, or remove that member first",
                known.name,
                known.peer_urls.join(", ")
            ))),
            None => {
                // Random: a removed member never returns with its old id.
                let member_id = rand::random::<u64>().max(1);
                let peer = Peer { votes_once_ready: true, ..peer };
                Ok(Some(MembershipChange::Add(Joiner { member_id, peer: Some(peer) })))
            }
        },
        RequestedChange::Leave(id) if members.iter().any(|(known, ..)| *known == id) => {
            Ok(Some(MembershipChange::Remove(id)))
        }
        RequestedChange::Leave(id) => Err(Status::not_found(format!("member {id:x} not found"))),
        RequestedChange::Dismiss(name) => match members.iter().find(|(_, known, _)| known.name == name) {
            Some((id, ..)) => Ok(Some(MembershipChange::Remove(*id))),
            None => {
                let names: Vec<&str> = members.iter().map(|(_, known, _)| known.name.as_str()).collect();
                Err(Status::not_found(format!("member {name} not found: the members are {}", names.join(", "))))
            }
        },
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn peer(name: &str, url: &str) -> Peer {
        Peer { name: name.to_owned(), peer_urls: vec![url.to_owned()], ..Peer::default() }
    }

    fn two() -> Vec<(u64, Peer, bool)> {
        vec![(1, peer("m1", "https://a:1"), false), (2, peer("m2", "https://b:1"), true)]
    }

    #[test]
    fn a_member_is_taken_in_once_and_votes_once_it_is_ready() {
        let Ok(Some(MembershipChange::Add(joiner))) = decide(&two(), RequestedChange::Admit(peer("m3", "https://c:1")))
        else {
            panic!("it is not taken in")
        };
        assert!(joiner.peer.unwrap().votes_once_ready);
        assert_eq!(decide(&two(), RequestedChange::Admit(peer("m2", "https://b:1"))).unwrap(), None);
    }

    #[test]
    fn a_name_stands_for_one_member() {
        let taken = decide(&two(), RequestedChange::Admit(peer("m2", "https://c:1"))).unwrap_err();
        assert!(taken.message().contains("m2 already exists at https://b:1"), "{taken}");
        assert_eq!(
            decide(&two(), RequestedChange::Dismiss("m2".to_owned())).unwrap(),
            Some(MembershipChange::Remove(2))
        );
        assert_eq!(decide(&two(), RequestedChange::Leave(2)).unwrap(), Some(MembershipChange::Remove(2)));
        assert_eq!(
            decide(&two(), RequestedChange::Leave(9)).unwrap_err().code(),
            tonic::Code::NotFound,
            "its name is another's now"
        );
        let unknown = decide(&two(), RequestedChange::Dismiss("m9".to_owned())).unwrap_err();
        assert!(unknown.message().contains("the members are m1, m2"), "{unknown}");
    }
}

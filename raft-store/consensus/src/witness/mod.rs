//! A witness: a voter without log or state, which never leads (docs/design/0032).
//!
//! It stores its vote and one log id: that of the last entry which was committed with its help. It votes only for candidates
//! that have this entry, which is all that Raft's safety needs of a voter's log. To openraft it is an ordinary follower.

mod holdback;
mod link;
mod network;
mod voter;

use openraft::async_runtime::watch::WatchReceiver;
use process_runtime::tls::PeerCertificate;
use proto::forestay::raft::v1::{LogId, Membership, Peer, change_members_request::Change};

pub(crate) use self::network::WithWitness;
pub use self::voter::{Witness, WitnessDisk};
use crate::{RaftNode, convert};
use state_machine::EtcdError;

/// Before the peer URL of a witness. Older builds keep it when they store the membership, which they would not do with a new
/// field, and cannot connect to it, so they never send it data.
pub const URL_PREFIX: &str = "witness+";

/// The end of a DNS name that the certificates of witnesses have, and no others.
const NAME_SUFFIX: &str = ".witness.forestay.invalid";

/// By this name in its certificate, a witness is known at a new address, and told from its predecessors.
pub fn server_name(id: u64) -> String {
    format!("w{id:x}{NAME_SUFFIX}")
}

pub(crate) fn is_of_witness(certificate: &PeerCertificate) -> bool {
    certificate.names().unwrap_or_default().iter().any(|name| name.ends_with(NAME_SUFFIX))
}

/// Where `peer` listens, if it is a witness.
pub fn url_of(peer: &Peer) -> Option<&str> {
    peer.peer_urls.first()?.strip_prefix(URL_PREFIX)
}

pub fn is_witness(peer: &Peer) -> bool {
    url_of(peer).is_some()
}

/// Keeps a member with data in every quorum: there is at most one witness, and it is never the only voter.
pub(crate) fn check_change(membership: &Membership, change: &Change) -> Result<(), EtcdError> {
    let witness = membership.peers.iter().find(|(_, peer)| is_witness(peer)).map(|(id, _)| *id);
    // In joint consensus, a change starts from the new voters.
    let voters = membership.voters.last().map(|voters| voters.members.as_slice()).unwrap_or_default();
    match change {
        Change::Add(joiner) if witness.is_some() && joiner.peer.as_ref().is_some_and(is_witness) => {
            Err(EtcdError::MemberExists)
        }
        Change::Update(joiner)
            if (witness == Some(joiner.member_id)) != joiner.peer.as_ref().is_some_and(is_witness) =>
        {
            Err(EtcdError::BadUrls)
        }
        Change::Remove(leaver) if voters.iter().all(|id| id == leaver || Some(*id) == witness) => {
            Err(EtcdError::NotEnoughStarted)
        }
        _ => Ok(()),
    }
}

/// Whether there is a witness before or after `change`.
pub(crate) fn is_involved(membership: &Membership, change: &Change) -> bool {
    membership.peers.values().any(is_witness)
        || matches!(change, Change::Add(joiner) if joiner.peer.as_ref().is_some_and(is_witness))
}

impl RaftNode {
    /// The witness, in the form of [`RaftNode::members`].
    pub fn witness(&self) -> Option<(u64, Peer, bool)> {
        let stored = self.raft().metrics().borrow_watched().membership_config.clone();
        let (id, peer) = stored.membership().nodes().find(|(_, peer)| is_witness(peer))?;
        let is_learner = stored.membership().voter_ids().all(|voter| voter != *id);
        Some((*id, peer.clone(), is_learner))
    }

    /// Whether a witness that requires this entry could vote for this member.
    pub fn has_log_up_to(&self, required: &LogId) -> bool {
        self.raft().data_metrics().borrow_watched().last_log >= Some(convert::log_id_from_proto(required))
    }
}

#[cfg(test)]
mod tests {
    use proto::forestay::raft::v1::{Joiner, Voters};

    use super::*;

    #[test]
    fn every_quorum_keeps_a_member_with_data() {
        let peer = |url: &str| Peer { peer_urls: vec![url.to_owned()], ..Peer::default() };
        let joiner = |member_id, url: &str| Joiner { member_id, peer: Some(peer(url)) };
        let checked = |sets: &[&[u64]], change: Change| {
            let voters = sets.iter().map(|set| Voters { members: set.to_vec() }).collect();
            let peers = [(1, peer("http://a")), (2, peer("http://b")), (3, peer("witness+http://c"))].into();
            check_change(&Membership { voters, peers }, &change).err()
        };
        assert_eq!(checked(&[&[1, 2, 3]], Change::Remove(2)), None);
        assert_eq!(checked(&[&[1, 3]], Change::Remove(3)), None);
        assert_eq!(checked(&[&[1, 3]], Change::Remove(1)), Some(EtcdError::NotEnoughStarted));
        assert_eq!(checked(&[&[1, 2, 3], &[1, 3]], Change::Remove(1)), Some(EtcdError::NotEnoughStarted));
        assert_eq!(checked(&[&[1, 2]], Change::Add(joiner(4, "witness+http://d"))), Some(EtcdError::MemberExists));
        assert_eq!(checked(&[&[1, 2]], Change::Update(joiner(3, "http://c"))), Some(EtcdError::BadUrls));
        assert_eq!(checked(&[&[1, 2]], Change::Update(joiner(2, "witness+http://b"))), Some(EtcdError::BadUrls));
    }
}

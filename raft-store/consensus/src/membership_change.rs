//! Membership changes: add, promote, remove and update members. The leader validates a change and commits it.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use openraft::{
    ChangeMembers, Precondition, RaftMetrics,
    alias::LogIdOf,
    async_runtime::watch::WatchReceiver,
    errors::{ChangeMembershipError, ClientWriteError, RaftError},
    metrics::WaitError,
};
use proto::forestay::raft::v1::{Membership, Peer, change_members_request::Change};

use super::{
    RaftNode, TypeConfig, convert, forwarding::Reply, leadership::LeaderRetry, status::peer_progress, witness,
};
use state_machine::EtcdError;

/// The cluster as the leader sees it.
#[derive(Clone, Debug, Default)]
struct ClusterView {
    voters: BTreeSet<u64>,
    peers: BTreeMap<u64, Peer>,
    /// Last log index each member has.
    matched: BTreeMap<u64, u64>,
    last_index: u64,
    /// Members that answered recently.
    answering: BTreeSet<u64>,
}

/// How long a replaced leader may take to report the outcome of a change.
const REPLACED_LEADER_GRACE: Duration = Duration::from_millis(200);

/// How long a change waits for the previous one.
const PREVIOUS_CHANGE_TIMEOUT: Duration = Duration::from_secs(2);

/// A member that has been silent for this long counts as down when another one is to be removed.
const SILENCE_MAX: Duration = Duration::from_secs(2);

impl ClusterView {
    /// etcd's rule: it has at least 90% of the log.
    fn is_ready(&self, learner: u64) -> bool {
        self.matched.get(&learner).is_some_and(|matched| matched.saturating_mul(10) >= self.last_index * 9)
    }

    /// Whether the remaining voters that answer form a quorum (etcd's strict reconfiguration check).
    fn has_quorum_without(&self, leaver: u64) -> bool {
        let staying = self.voters.iter().filter(|id| **id != leaver);
        let answering = staying.clone().filter(|id| self.answering.contains(id)).count();
        answering > staying.count() / 2
    }

    /// Whether there is a permanent learner; etcd allows one at a time.
    fn has_learner(&self) -> bool {
        self.peers.iter().any(|(id, peer)| !peer.votes_once_ready && !self.voters.contains(id))
    }

    /// Whether the change is already in effect.
    fn is_after(&self, change: &Change) -> bool {
        match change {
            Change::Add(joiner) => self.peers.contains_key(&joiner.member_id),
            Change::Promote(id) => self.voters.contains(id),
            Change::Remove(id) => !self.peers.contains_key(id),
            Change::Update(joiner) => self
                .peers
                .get(&joiner.member_id)
                .is_some_and(|known| joiner.peer.as_ref().is_some_and(|peer| peer.peer_urls == known.peer_urls)),
        }
    }

    fn has_urls_of(&self, joiner: &Peer, except: u64) -> bool {
        let taken = |url: &String| self.peers.iter().any(|(id, peer)| *id != except && peer.peer_urls.contains(url));
        joiner.peer_urls.iter().any(taken)
    }
}

/// Validates `change` and returns what to commit.
fn decide(view: &ClusterView, change: Change) -> Result<ChangeMembers<u64, Peer>, EtcdError> {
    match change {
        Change::Add(joiner) => {
            let peer = joiner.peer.unwrap_or_default();
            if view.peers.contains_key(&joiner.member_id) {
                return Err(EtcdError::MemberExists);
            }
            if view.has_urls_of(&peer, joiner.member_id) {
                return Err(EtcdError::PeerUrlExists);
            }
            if !peer.votes_once_ready && view.has_learner() {
                return Err(EtcdError::TooManyLearners);
            }
            Ok(ChangeMembers::AddNodes(BTreeMap::from([(joiner.member_id, peer)])))
        }
        Change::Promote(id) if !view.peers.contains_key(&id) => Err(EtcdError::MemberNotFound),
        Change::Promote(id) if view.voters.contains(&id) => Err(EtcdError::MemberNotLearner),
        Change::Promote(id) if !view.is_ready(id) => Err(EtcdError::LearnerNotReady),
        Change::Promote(id) => Ok(ChangeMembers::AddVoterIds(BTreeSet::from([id]))),
        Change::Remove(id) if !view.peers.contains_key(&id) => Err(EtcdError::MemberNotFound),
        Change::Remove(id) if view.voters == BTreeSet::from([id]) => Err(EtcdError::NotEnoughStarted),
        Change::Remove(id) if view.voters.contains(&id) && !view.has_quorum_without(id) => Err(EtcdError::Unhealthy),
        Change::Remove(id) if view.voters.contains(&id) => Ok(ChangeMembers::RemoveVoters(BTreeSet::from([id]))),
        Change::Remove(id) => Ok(ChangeMembers::RemoveNodes(BTreeSet::from([id]))),
        Change::Update(joiner) => {
            let known = view.peers.get(&joiner.member_id).ok_or(EtcdError::MemberNotFound)?;
            let Peer { name, peer_urls, .. } = joiner.peer.unwrap_or_default();
            let name = if name.is_empty() { known.name.clone() } else { name };
            let peer = Peer { name, peer_urls, ..known.clone() };
            if view.has_urls_of(&peer, joiner.member_id) {
                return Err(EtcdError::PeerUrlExists);
            }
            Ok(ChangeMembers::SetNodes(BTreeMap::from([(joiner.member_id, peer)])))
        }
    }
}

/// Whether a membership change is being committed. A change that a lost leader left in joint consensus does not count:
/// the next change completes it, or [`RaftNode::finish_membership_change`] does.
fn is_changing(metrics: &RaftMetrics<TypeConfig>) -> bool {
    metrics.state.is_leader() && metrics.membership_config.log_id() > &metrics.last_applied
}

impl RaftNode {
    /// Changes the members, through the leader. Returns once the change is committed.
    ///
    /// # Errors
    /// etcd's: member not found, member or peer URL exists, learner not ready, not enough started members.
    pub async fn change_members(&self, change: Change) -> Result<(), EtcdError> {
        // Without a peer listener this member stays the only one.
        let forwarder = self.forwarder().ok_or(EtcdError::NotEnoughStarted)?;
        let retry = LeaderRetry::of(self);
        let was_done = self.view().is_after(&change);
        loop {
            let leader = self.leader();
            let attempt = async {
                if self.is_leader() {
                    return Ok(self.change_members_as_leader(change.clone()).await?.map_or(Reply::Retry, Reply::Done));
                }
                forwarder.change_members(change.clone()).await
            };
            // A leader that is removed by the change may never learn its outcome, and so never answer.
            let replaced = async {
                self.wait_leader_change(leader, Duration::MAX).await;
                tokio::time::sleep(REPLACED_LEADER_GRACE).await;
            };
            let reply = tokio::select! {
                reply = retry.within(attempt) => reply,
                () = replaced => Ok(Reply::Retry),
            };
            match reply {
                Ok(Reply::Done(index)) => return self.applied_state().wait_applied(index).await,
                Ok(Reply::Retry) => retry.pause().await,
                // Refused because an earlier leader has already made the change.
                Err(_) if !was_done && self.view().is_after(&change) => return self.read_barrier().await,
                Err(error) => return Err(error),
            }
        }
    }

    /// Changes the members as the leader. Returns the log index of the change, or `None` if this member does not lead.
    ///
    /// # Errors
    /// As [`RaftNode::change_members`].
    pub async fn change_members_as_leader(&self, change: Change) -> Result<Option<u64>, EtcdError> {
        // The leader promotes learners by itself, which must not make an operator's change fail.
        let turn = tokio::time::timeout(PREVIOUS_CHANGE_TIMEOUT, async {
            let turn = self.inner.membership_change.lock().await;
            // A change whose caller has given up, or that of an earlier leader, may still be in progress.
            let wait = self.raft().wait(None);
            wait.metrics(|metrics| !is_changing(metrics), "the previous membership change is committed").await?;
            Ok::<_, WaitError>(turn)
        })
        .await;
        let view = self.view();
        if !self.is_leader() {
            return Ok(None);
        }
        let Ok(Ok(_turn)) = turn else { return Err(EtcdError::Unhealthy) };
        let decided = decide(&view, change.clone())?;
        let stored = self.raft().metrics().borrow_watched().membership_config.clone();
        let membership = convert::membership_to_proto(stored.membership());
        witness::check_change(&membership, &change)?;
        // Two changes at once could each pass that check.
        let unchanged = Precondition::LastMembershipLogId { last_membership_log_id: *stored.log_id() };
        let precondition = witness::is_involved(&membership, &change).then_some(unchanged);
        match self.raft().change_membership_if(decided, false, precondition).await {
            Ok(changed) => {
                // The next change is decided on the metrics, which lag.
                let (index, wait) = (changed.log_id.index(), self.raft().wait(Some(PREVIOUS_CHANGE_TIMEOUT)));
                let _ = wait.applied_index_at_least(Some(index), "the metrics show the membership change").await;
                Ok(Some(index))
            }
            Err(RaftError::APIError(ClientWriteError::ForwardToLeader(_))) => Ok(None),
            Err(RaftError::APIError(ClientWriteError::ChangeMembershipError(error))) => {
                tracing::info!(%error, "membership change rejected");
                Err(match error {
                    ChangeMembershipError::LearnerNotFound(_) => EtcdError::MemberNotFound,
                    ChangeMembershipError::EmptyMembership(_) => EtcdError::NotEnoughStarted,
                    _ => EtcdError::Unhealthy,
                })
            }
            Err(RaftError::APIError(_)) => Err(EtcdError::LeaderChanged),
            Err(RaftError::Fatal(_)) => Err(EtcdError::Stopped),
        }
    }

    /// Promotes learners that were added to become voters, once they have caught up.
    pub async fn promote_caught_up_learners(&self) {
        let view = self.view();
        let ready = view
            .peers
            .iter()
            .filter(|(id, peer)| peer.votes_once_ready && !view.voters.contains(id) && view.is_ready(**id));
        for (id, peer) in ready {
            match self.change_members_as_leader(Change::Promote(*id)).await {
                Ok(None) => return,
                Ok(Some(_)) => {
                    tracing::info!(member = format!("{id:x}"), urls = ?peer.peer_urls, "learner promoted to voter")
                }
                Err(error) => tracing::debug!(%error, member = format!("{id:x}"), "learner not ready for promotion"),
            }
        }
    }

    /// Completes a membership change that was left in joint consensus, for example by a leader that crashed. Until
    /// then, both old and new voters have to agree on every entry. Only a change that was already `seen` in the
    /// previous call is completed, so that a running one is not disturbed. Returns the index to pass to the next call.
    pub async fn finish_membership_change(&self, seen: Option<u64>) -> Option<u64> {
        let joint_membership = self.joint_membership()?;
        let index = joint_membership.index();
        if seen == Some(index) && self.is_leader() {
            let only_it = Precondition::LastMembershipLogId { last_membership_log_id: Some(joint_membership) };
            // Adds nobody: this only commits the target configuration.
            let on: ChangeMembers<u64, Peer> = ChangeMembers::AddVoterIds(BTreeSet::new());
            match self.raft().change_membership_if(on, false, [only_it]).await {
                Ok(_) => tracing::info!(index, "completed an interrupted membership change"),
                Err(error) => tracing::debug!(%error, index, "cannot complete an interrupted membership change yet"),
            }
        }
        Some(index)
    }

    /// The committed entry that put the group into joint consensus, if it is in it.
    pub(super) fn joint_membership(&self) -> Option<LogIdOf<TypeConfig>> {
        let metrics = self.raft().metrics().borrow_watched().clone();
        let members = &metrics.membership_config;
        let is_half_done =
            members.membership().get_joint_config().len() > 1 && members.log_id() <= &metrics.last_applied;
        members.log_id().filter(|_| is_half_done)
    }

    /// The membership as a protobuf message.
    pub fn membership(&self) -> Membership {
        convert::membership_to_proto(self.raft().metrics().borrow_watched().membership_config.membership())
    }

    fn view(&self) -> ClusterView {
        let metrics = self.raft().metrics().borrow_watched().clone();
        let membership = metrics.membership_config.membership();
        let silence_max = SILENCE_MAX.max(self.inner.silence_max);
        let answering = peer_progress(&metrics).filter(|member| member.silence < silence_max);
        ClusterView {
            answering: answering.map(|member| member.id).chain([self.id()]).collect(),
            voters: membership.voter_ids().collect(),
            peers: membership.nodes().map(|(id, peer)| (*id, peer.clone())).collect(),
            matched: peer_progress(&metrics).filter_map(|member| Some((member.id, member.matched_index?))).collect(),
            last_index: metrics.last_log_index.unwrap_or_default(),
        }
    }
}

#[cfg(test)]
mod tests {
    use proto::forestay::raft::v1::Joiner;

    use super::*;

    fn peer(url: &str) -> Peer {
        Peer { peer_urls: vec![url.to_owned()], ..Peer::default() }
    }

    fn joiner(member_id: u64, url: &str) -> Joiner {
        Joiner { member_id, peer: Some(peer(url)) }
    }

    /// Voters 1 and 2, and learner 3 with a third of the log.
    fn view() -> ClusterView {
        ClusterView {
            voters: BTreeSet::from([1, 2]),
            peers: BTreeMap::from([(1, peer("a")), (2, peer("b")), (3, peer("c"))]),
            matched: BTreeMap::from([(1, 90), (2, 90), (3, 30)]),
            last_index: 90,
            answering: BTreeSet::from([1, 2]),
        }
    }

    #[test]
    fn a_learner_is_promoted_only_once_it_has_caught_up() {
        assert_eq!(decide(&view(), Change::Promote(3)), Err(EtcdError::LearnerNotReady));
        let mut ready = view();
        ready.matched.insert(3, 81);
        assert_eq!(decide(&ready, Change::Promote(3)), Ok(ChangeMembers::AddVoterIds(BTreeSet::from([3]))));
        assert_eq!(decide(&ready, Change::Promote(1)), Err(EtcdError::MemberNotLearner));
        assert_eq!(decide(&ready, Change::Promote(9)), Err(EtcdError::MemberNotFound));
    }

    #[test]
    fn two_members_never_share_an_address() {
        assert_eq!(decide(&view(), Change::Add(joiner(4, "a"))), Err(EtcdError::PeerUrlExists));
        assert_eq!(decide(&view(), Change::Add(joiner(3, "d"))), Err(EtcdError::MemberExists));
        assert_eq!(decide(&view(), Change::Update(joiner(1, "b"))), Err(EtcdError::PeerUrlExists));
        assert!(decide(&view(), Change::Update(joiner(1, "a"))).is_ok());
    }

    #[test]
    fn the_last_voter_stays() {
        let mut alone = view();
        alone.voters.remove(&2);
        assert_eq!(decide(&alone, Change::Remove(1)), Err(EtcdError::NotEnoughStarted));
        assert_eq!(decide(&alone, Change::Remove(3)), Ok(ChangeMembers::RemoveNodes(BTreeSet::from([3]))));
        assert_eq!(decide(&view(), Change::Remove(1)), Ok(ChangeMembers::RemoveVoters(BTreeSet::from([1]))));
    }

    #[test]
    fn nobody_leaves_whom_a_quorum_of_those_that_answer_needs() {
        let mut three = view();
        three.voters.insert(3);
        assert_eq!(decide(&three, Change::Remove(2)), Err(EtcdError::Unhealthy));
        // The removed member is the one that is down.
        assert!(decide(&three, Change::Remove(3)).is_ok());
        three.answering.insert(3);
        assert!(decide(&three, Change::Remove(2)).is_ok());
    }

    #[test]
    fn one_learner_is_there_at_a_time_besides_those_that_are_to_vote() {
        assert_eq!(decide(&view(), Change::Add(joiner(4, "d"))), Err(EtcdError::TooManyLearners));
        let voter = Peer { votes_once_ready: true, ..peer("d") };
        assert!(decide(&view(), Change::Add(Joiner { member_id: 4, peer: Some(voter) })).is_ok());
    }
}

//! Members that change their addresses, even all at once. Off unless [`Member::follow_moves`] runs.
//!
//! The membership changes only with a quorum, which members that cannot reach each other lack. So they first find each
//! other, in memory: a member says where it is, and the other one calls back. Then each commits
//! its own new URLs. Ids, votes and logs stay as they are. See docs/design/0026.

use std::{
    collections::{BTreeMap, BTreeSet},
    convert::Infallible,
    sync::Arc,
    time::Duration,
};

use futures::future::join_all;
use parking_lot::Mutex;
use process_runtime::tick;
use proto::forestay::raft::v1::{
    Joiner, LocateRequest, LocateResponse, Location, Peer, change_members_request::Change,
    discovery_client::DiscoveryClient,
};
use tokio::{
    sync::Notify,
    time::{Instant, timeout},
};
use tracing::{debug, info};

use super::Member;
use crate::consensus::{Peers, RaftNode};

const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// Between two reads that show whether this member is in touch with a leader.
const READ_INTERVAL: Duration = Duration::from_secs(5);
const ANSWER_TIMEOUT: Duration = Duration::from_secs(3);
/// Each costs one connection in the next search.
const HINTS_MAX: usize = 16;

/// What the peer service and the search share.
#[derive(Clone)]
pub struct Relocation {
    peers: Peers,
    own_urls: Arc<Mutex<Vec<String>>>,
    own_urls_changed: Arc<Notify>,
    /// URLs at which members are said to be; `None` while moves are not followed.
    hints: Arc<Mutex<Option<BTreeSet<String>>>>,
}

/// A member that has answered at a URL that it calls its own.
struct Answer {
    id: u64,
    urls: Vec<String>,
    reached: BTreeMap<u64, Vec<String>>,
}

impl Relocation {
    pub(super) fn new(peers: Peers, own_urls: Vec<String>) -> Relocation {
        Relocation {
            peers,
            own_urls: Arc::new(Mutex::new(own_urls)),
            own_urls_changed: Arc::default(),
            hints: Arc::default(),
        }
    }

    pub(crate) fn peers(&self) -> &Peers {
        &self.peers
    }

    fn own_urls(&self) -> Vec<String> {
        self.own_urls.lock().clone()
    }

    /// The members, with the URLs at which they are reached.
    pub(crate) fn members(&self, raft_node: &RaftNode) -> Vec<(u64, Peer, bool)> {
        let mut members = raft_node.members();
        for (id, peer, _) in &mut members {
            if let Some(urls) = self.peers.moved_urls(*id, peer) {
                peer.peer_urls = urls;
            }
        }
        members
    }

    /// Notes where `sender` says it is, and says the same of all members. `None` while moves are not followed.
    pub(crate) fn locate(&self, raft_node: &RaftNode, sender: Location) -> Option<LocateResponse> {
        self.hints.lock().as_ref()?;
        let members = self.members(raft_node);
        if members.iter().any(|(id, known, _)| *id == sender.member_id && !is_same(&known.peer_urls, &sender.peer_urls))
        {
            self.add_hints(sender.peer_urls);
        }
        let members = members.into_iter().map(|(member_id, peer, _)| Location { member_id, peer_urls: peer.peer_urls });
        Some(LocateResponse { responder: Some(self.own_location()), members: members.collect() })
    }

    fn own_location(&self) -> Location {
        Location { member_id: self.peers.id(), peer_urls: self.own_urls() }
    }

    fn itself_at(&self, peer_urls: Vec<String>) -> Joiner {
        Joiner { member_id: self.peers.id(), peer: Some(Peer { peer_urls, ..Peer::default() }) }
    }

    fn add_hints(&self, urls: Vec<String>) {
        if let Some(hints) = self.hints.lock().as_mut() {
            let room = HINTS_MAX.saturating_sub(hints.len());
            hints.extend(urls.into_iter().take(room));
        }
    }
}

impl Member {
    /// Follows members to new addresses, and commits this one's. `suggested` gives further peer URLs to look at.
    ///
    /// Only for members that trust each other fully: whoever has a member's certificate can take the place of one that is down.
    pub async fn follow_moves(&self, suggested: impl Fn() -> Vec<String>) -> Infallible {
        let Some(relocation) = &self.inner.relocation else { std::future::pending::<!>().await };
        let mut read_at = Instant::now() + READ_INTERVAL;
        loop {
            let while_alone = self.raft_node().while_alone();
            let hints = relocation.hints.lock().replace(BTreeSet::new()).unwrap_or_default();
            let has_moved = self.outdated_peer_urls().is_some();
            let mut must_search = has_moved || !hints.is_empty();
            if !must_search && read_at <= Instant::now() {
                must_search = !matches!(timeout(ANSWER_TIMEOUT, self.raft_node().read_barrier()).await, Ok(Ok(())));
                // At a tick, it shares its ReadIndex round with other periodic reads.
                read_at = tick::deadline(READ_INTERVAL);
            }
            if must_search {
                let answers = self.search(relocation, hints.into_iter().chain(suggested()).collect()).await;
                // The only member has no peer that could confirm its address.
                let is_alone = self.raft_node().members().len() == 1;
                if has_moved && (is_alone || is_reached(self.member_id(), &relocation.own_urls(), &answers)) {
                    self.commit_own_urls(relocation).await;
                }
            }
            if !has_moved && self.can_drop_slash(relocation) {
                self.commit_own_urls(relocation).await;
            } else if !has_moved {
                tokio::select! {
                    () = while_alone => {}
                    () = relocation.own_urls_changed.notified() => {}
                }
            }
            tick::sleep(CHECK_INTERVAL).await;
        }
    }

    pub(crate) fn relocation(&self) -> Option<&Relocation> {
        self.inner.relocation.as_ref()
    }

    /// Gives this member other peer URLs, which [`Member::follow_moves`] makes known. Its certificate must be valid for them.
    pub fn move_to(&self, peer_urls: Vec<String>) {
        if let Some(relocation) = &self.inner.relocation {
            *relocation.own_urls.lock() = peer_urls;
            relocation.own_urls_changed.notify_one();
        }
    }

    /// This member's peer URLs in the membership, if it has others now.
    pub fn outdated_peer_urls(&self) -> Option<Vec<String>> {
        let own = self.inner.relocation.as_ref()?.own_urls();
        let (_, agreed, _) = self.raft_node().members().into_iter().find(|(id, ..)| *id == self.member_id())?;
        (!is_same(&agreed.peer_urls, &own)).then_some(agreed.peer_urls)
    }

    /// Asks who is at the members' URLs and at `urls`, and from now on reaches each member where it has answered.
    async fn search(&self, relocation: &Relocation, mut urls: BTreeSet<String>) -> Vec<Answer> {
        let known = relocation.members(self.raft_node());
        urls.extend(known.iter().flat_map(|(_, peer, _)| peer.peer_urls.clone()));
        urls.extend(self.raft_node().members().into_iter().flat_map(|(_, peer, _)| peer.peer_urls));
        let answers = join_all(urls.iter().map(|url| self.ask_who(relocation, url, &urls))).await;
        let mut answers: Vec<Answer> = answers.into_iter().flatten().collect();
        answers.retain(|answer| answer.id != self.member_id() && known.iter().any(|(id, ..)| *id == answer.id));
        for (id, agreed, _) in self.raft_node().members() {
            let present = relocation.peers.moved_urls(id, &agreed).unwrap_or_else(|| agreed.peer_urls.clone());
            if id == self.member_id() {
                // Another member may have this one's old address, and a certificate for it.
                relocation.peers.set_moved(id, &agreed, relocation.own_urls());
            } else if let Some(found) = new_urls(id, &present, &answers) {
                info!(member = agreed.name, before = ?present, now = ?found, "member found at a new address");
                relocation.peers.set_moved(id, &agreed, found);
            } else if !answers.iter().any(|answer| answer.id == id) {
                let told = answers.iter().filter_map(|answer| answer.reached.get(&id)).flatten();
                relocation.add_hints(told.filter(|url| !urls.contains(*url)).cloned().collect());
            }
        }
        answers
    }

    async fn ask_who(&self, relocation: &Relocation, url: &str, asked: &BTreeSet<String>) -> Option<Answer> {
        // Without TLS anybody could answer.
        url.starts_with("https://").then_some(())?;
        let tried = [url.trim_end_matches('/').to_owned()];
        let mut client = DiscoveryClient::new(relocation.peers.channel_to_member_at(&tried[0]).ok()?);
        let request = LocateRequest { cluster_id: self.cluster_id(), sender: Some(relocation.own_location()) };
        let response = timeout(ANSWER_TIMEOUT, client.locate(request)).await.ok()?.ok()?.into_inner();
        let Location { member_id: id, peer_urls: urls } = response.responder?;
        if !is_same(&urls, &tried) {
            // As for a DNS name of the member. A URL that this search has tried must not cause the next one.
            relocation.add_hints(urls.into_iter().filter(|url| !asked.contains(url)).collect());
            return None;
        }
        let reached = response.members.into_iter().map(|member| (member.member_id, member.peer_urls)).collect();
        Some(Answer { id, urls, reached })
    }

    /// Whether this member's URLs are marked as taken by another member, which has given them up since.
    fn can_drop_slash(&self, relocation: &Relocation) -> bool {
        let members = self.raft_node().members();
        members.iter().any(|(id, ..)| *id == self.member_id())
            && members.iter().all(|(_, peer, _)| peer.peer_urls != relocation.own_urls())
    }

    async fn commit_own_urls(&self, relocation: &Relocation) {
        let taken: Vec<String> =
            self.raft_node().members().into_iter().flat_map(|(_, peer, _)| peer.peer_urls).collect();
        // No two members may have the same URL, so two that swap addresses would wait for each other. With a slash it is
        // another URL for the same address.
        let free = |url: &String| if taken.contains(url) { format!("{url}/") } else { url.clone() };
        let change = Change::Update(relocation.itself_at(relocation.own_urls().iter().map(free).collect()));
        match timeout(ANSWER_TIMEOUT, self.change_members(change)).await {
            Ok(Ok(())) => info!(urls = ?relocation.own_urls(), "membership updated with this member's new address"),
            outcome => debug!(?outcome, "cannot commit this member's new address yet"),
        }
    }
}

/// Where a member has moved. One that still answers at its `present` URLs has not: the other one is a copy of its disk.
fn new_urls(id: u64, present: &[String], answers: &[Answer]) -> Option<Vec<String>> {
    let mut places = answers.iter().filter(|answer| answer.id == id).map(|answer| &answer.urls);
    let first = places.next()?;
    (!is_same(first, present) && places.all(|other| other == first)).then(|| first.clone())
}

/// Whether all members that answer have reached this one at `own`. An address that they cannot reach is never committed.
fn is_reached(id: u64, own: &[String], answers: &[Answer]) -> bool {
    let reaches = |answer: &Answer| answer.reached.get(&id).is_some_and(|urls| is_same(urls, own));
    !answers.is_empty() && answers.iter().all(reaches)
}

fn is_same(one: &[String], other: &[String]) -> bool {
    one.iter().map(|url| url.trim_end_matches('/')).eq(other.iter().map(|url| url.trim_end_matches('/')))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn urls(host: &str) -> Vec<String> {
        vec![format!("https://{host}:2380")]
    }

    /// Of a member that reaches member 1 at `first`.
    fn answer(id: u64, host: &str, first: &str) -> Answer {
        Answer { id, urls: urls(host), reached: [(1, urls(first))].into() }
    }

    #[test]
    fn a_copy_of_a_running_member_does_not_take_its_place() {
        assert_eq!(new_urls(2, &urls("b"), &[answer(2, "x", "a"), answer(3, "b", "a")]), Some(urls("x")));
        assert_eq!(new_urls(2, &urls("b"), &[answer(2, "x", "a"), answer(2, "b", "a")]), None);
        assert_eq!(new_urls(2, &urls("b"), &[answer(2, "x", "a"), answer(2, "y", "a")]), None);
        assert_eq!(new_urls(2, &urls("b"), &[answer(3, "x", "a")]), None);
    }

    #[test]
    fn an_address_that_a_member_does_not_reach_is_not_committed() {
        assert!(is_reached(1, &urls("x"), &[answer(2, "b", "x"), answer(3, "c", "x")]));
        assert!(!is_reached(1, &urls("x"), &[answer(2, "b", "x"), answer(3, "c", "a")]));
        assert!(!is_reached(1, &urls("x"), &[]));
    }
}

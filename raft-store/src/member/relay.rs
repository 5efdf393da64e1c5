//! Questions between the programs that have the members in their processes, over the peer port. The store neither reads nor keeps
//! them.

use std::sync::Arc;

use bytes::Bytes;
use parking_lot::Mutex;
use proto::forestay::raft::v1::{MembersRequest, RelayRequest};
use tokio::sync::{mpsc, oneshot};
use tonic::Status;

use super::Member;
use crate::consensus::{ConnectionKind, Peers};

/// Questions that wait for the program; more are refused.
const WAITING_MAX: usize = 16;

/// A question of another member's program.
#[derive(Debug)]
pub struct Question {
    /// The id of that member.
    pub from: u64,
    pub body: Bytes,
    pub answer: oneshot::Sender<Result<Bytes, Status>>,
}

/// What the peer service and the member share.
#[derive(Clone)]
pub(crate) struct Relay {
    peers: Peers,
    program: Arc<Mutex<Option<mpsc::Sender<Question>>>>,
}

impl Relay {
    pub(super) fn new(peers: Peers) -> Relay {
        Relay { peers, program: Arc::default() }
    }

    /// The program answers on its own threads, so that consensus does not wait for it.
    pub(crate) async fn answer(&self, from: u64, body: Bytes) -> Result<Bytes, Status> {
        let unanswered = || Status::unavailable("the process hosting this member is not responding");
        let (answer, answered) = oneshot::channel();
        let program = self.program.lock().clone().ok_or_else(unanswered)?;
        program.try_send(Question { from, body, answer }).map_err(|_| unanswered())?;
        answered.await.map_err(|_| unanswered())?
    }
}

impl Member {
    /// The ids of the other members with data.
    pub fn other_members(&self) -> Vec<u64> {
        self.raft_node().other_members()
    }

    /// Whether this cluster answers at the peer URL of every other member with data. It uses the open connections, and has no
    /// timeout.
    pub async fn confirm_peers(&self) -> bool {
        let Some(Relay { peers, .. }) = &self.inner.relay else { return false };
        for (id, peer, _) in self.raft_node().members() {
            if id == self.member_id() {
                continue;
            }
            // A connection proves nothing about the URLs that it does not use.
            if peer.peer_urls.len() != 1 || peers.moved_urls(id, &peer).is_some() {
                return false;
            }
            let Ok(mut client) = peers.client(id, &peer, ConnectionKind::Relay) else { return false };
            let answer = client.members(MembersRequest::default()).await;
            if !answer.is_ok_and(|answer| answer.get_ref().cluster_id == self.cluster_id()) {
                return false;
            }
        }
        true
    }

    /// The questions of [`Member::ask`], from now on. An earlier receiver gets no more.
    pub fn questions(&self) -> mpsc::Receiver<Question> {
        let (sender, receiver) = mpsc::channel(WAITING_MAX);
        if let Some(relay) = &self.inner.relay {
            *relay.program.lock() = Some(sender);
        }
        receiver
    }

    /// Asks the program of another member. It has no timeout.
    ///
    /// # Errors
    /// That member is unknown or unreachable, or its program does not answer.
    pub async fn ask(&self, to: u64, body: Bytes) -> Result<Bytes, Status> {
        let unknown = || Status::failed_precondition(format!("member {to:x} is not one of this member's peers"));
        let peers = &self.inner.relay.as_ref().ok_or_else(unknown)?.peers;
        let (_, peer, _) = self.raft_node().members().into_iter().find(|(id, ..)| *id == to).ok_or_else(unknown)?;
        let mut client =
            peers.client(to, &peer, ConnectionKind::Relay).map_err(|error| Status::unavailable(error.to_string()))?;
        Ok(client.relay(RelayRequest { route: Some(peers.route(to)), body }).await?.into_inner().body)
    }
}

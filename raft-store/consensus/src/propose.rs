//! Proposals: commit a command through the leader, apply it, return the response.

use bytes::Bytes;
use futures::StreamExt;
use openraft::{
    errors::{ClientWriteError, RaftError},
    raft::WriteOption,
};
use prost::Message;
use proto::forestay::raft::v1::Command;

use super::{
    Outcome, Proposal, RaftNode,
    disk_space::DiskSpace,
    forwarding::{Committed, Forwarder, Reply, WaitFor},
    leadership::{LeaderRetry, REQUEST_TIMEOUT},
};
use state_machine::{self, EtcdError, Response};

/// Whether a command is refused while disk space is low.
pub(super) fn uses_space(command: &Bytes) -> bool {
    Command::decode(command.clone()).is_ok_and(|command| state_machine::uses_space(&command))
}

impl RaftNode {
    /// Commits and applies `command`, through whichever member leads.
    ///
    /// # Errors
    /// The state machine's error, or no leader, leader lost, timeout.
    pub async fn propose(&self, command: &Command) -> Result<Response, EtcdError> {
        let command = Bytes::from(command.encode_to_vec());
        let Some(forwarder) = self.forwarder() else {
            return match self.write(command).await? {
                Reply::Done(response) => Ok(response),
                Reply::Retry => Err(self.no_leader_error()),
            };
        };
        let retry = LeaderRetry::of(self);
        loop {
            let attempt = self.propose_once(forwarder, command.clone());
            if let Reply::Done(response) = retry.within(attempt).await? {
                return Ok(response);
            }
            retry.pause().await;
        }
    }

    async fn propose_once(&self, forwarder: &Forwarder, command: Bytes) -> Result<Reply<Response>, EtcdError> {
        if self.is_leader() {
            return self.write(command).await;
        }
        forwarder.propose(command, WaitFor::AppliedHere).await
    }

    /// Commits `command` only if this member leads; it is not forwarded.
    ///
    /// # Errors
    /// As [`RaftNode::propose`]; not leader.
    pub async fn propose_as_leader(&self, command: &Command) -> Result<Response, EtcdError> {
        match self.write(command.encode_to_vec().into()).await? {
            Reply::Done(response) => Ok(response),
            Reply::Retry => Err(self.no_leader_error()),
        }
    }

    async fn write(&self, command: Bytes) -> Result<Reply<Response>, EtcdError> {
        let is_refused = match self.disk_space() {
            DiskSpace::Ample => false,
            DiskSpace::Low => uses_space(&command),
            // A single member must not fill its disk. One of several stops, and the others go on.
            DiskSpace::Exhausted => uses_space(&command) || self.raft().voter_ids().eq([self.id()]),
        };
        if self.is_leader() && is_refused {
            return Err(EtcdError::NoSpace);
        }
        let write = self.raft().client_write(Proposal(command));
        match tokio::time::timeout(REQUEST_TIMEOUT, write).await {
            Err(_) => Err(EtcdError::Timeout),
            Ok(Ok(written)) => {
                self.observe_term(written.log_id.committed_leader_id().term);
                let Outcome(outcome) = written.data;
                outcome.map(Reply::Done)
            }
            // Not appended to the log, so it can be retried. An entry that was appended and then lost gives another
            // error.
            Ok(Err(RaftError::APIError(ClientWriteError::ForwardToLeader(_)))) => Ok(Reply::Retry),
            Ok(Err(RaftError::APIError(_))) => Err(EtcdError::LeaderChanged),
            Ok(Err(RaftError::Fatal(_))) => Err(EtcdError::Stopped),
        }
    }

    /// Commits forwarded commands in this order; `None` if this member does not lead.
    pub async fn propose_many(&self, commands: Vec<Bytes>) -> Option<Vec<Committed>> {
        let count = commands.len();
        let stopped = || Some(vec![(Err(EtcdError::Stopped), 0); count]);
        let Ok(mut written) =
            self.raft().client_write_many(commands.into_iter().map(Proposal), WriteOption::default()).await
        else {
            return stopped();
        };
        let mut outcomes = Vec::with_capacity(count);
        while let Some(result) = written.next().await {
            match result {
                Ok(Ok(written)) => {
                    let Outcome(outcome) = written.response;
                    outcomes.push((outcome, written.log_id.index()));
                }
                Ok(Err(ClientWriteError::ForwardToLeader(_))) if outcomes.is_empty() => return None,
                Ok(Err(ClientWriteError::ForwardToLeader(_))) => outcomes.push((Err(EtcdError::NotLeader), 0)),
                Ok(Err(_)) => outcomes.push((Err(EtcdError::LeaderChanged), 0)),
                Err(_) => return stopped(),
            }
        }
        Some(outcomes)
    }
}

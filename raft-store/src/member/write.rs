//! Writes: puts, deletes, transactions, compactions, leases and alarms. They are validated, committed and applied.

use std::sync::Arc;

use prost::Message;
use proto::{
    etcdserverpb::{
        AlarmRequest, AlarmResponse, CompactionRequest, CompactionResponse, DeleteRangeRequest, DeleteRangeResponse,
        LeaseGrantRequest, LeaseGrantResponse, LeaseRevokeRequest, LeaseRevokeResponse, PutRequest, PutResponse,
        ResponseHeader, TxnRequest, TxnResponse, alarm_request::AlarmAction,
    },
    forestay::raft::v1::{Command, LeaseResponse, command::Action},
};
use tonic::Status;

use super::{Member, MemoryShare, limits::BACKLOG_MAX};
use crate::state_machine::{self, EtcdError, Response, auth::Access};

/// All leases are kept in memory on every member.
const LEASES_MAX: usize = 1_000_000;

impl Member {
    /// # Errors
    /// etcd's: empty key, value or lease provided, key or lease not found, too large, no space.
    pub async fn put(&self, request: PutRequest) -> Result<PutResponse, Status> {
        state_machine::check_put(&request)?;
        match self.propose_action(Action::Put(request)).await? {
            Response::Put(mut response) => {
                self.complete(&mut response.header);
                Ok(response)
            }
            other => Err(unexpected(&other)),
        }
    }

    /// # Errors
    /// etcd's: empty key.
    pub async fn delete_range(&self, request: DeleteRangeRequest) -> Result<DeleteRangeResponse, Status> {
        state_machine::check_delete(&request)?;
        match self.propose_action(Action::DeleteRange(request)).await? {
            Response::DeleteRange(mut response) => {
                self.complete(&mut response.header);
                Ok(response)
            }
            other => Err(unexpected(&other)),
        }
    }

    /// # Errors
    /// etcd's: malformed or too many operations, duplicate key, and those of its parts.
    pub async fn txn(&self, request: TxnRequest) -> Result<TxnResponse, Status> {
        Ok(self.txn_part(request).await?.0)
    }

    /// Like [`Member::txn`]. Keep the memory share as long as the response is in memory.
    pub(crate) async fn txn_part(
        &self,
        request: TxnRequest,
    ) -> Result<(TxnResponse, Option<Arc<MemoryShare>>), Status> {
        state_machine::check_txn(&request, self.inner.options.txn_ops_max)?;
        let (mut response, share) = if state_machine::is_read_only(&request) {
            let (response, share) = self.read_txn(request).await?;
            (response, Some(share))
        } else {
            let is_wide = state_machine::is_wide_txn(&request);
            match self.propose_action(Action::Txn(request)).await? {
                Response::Txn(response) if is_wide => {
                    let share = self.share_of(&response);
                    (response, Some(share))
                }
                Response::Txn(response) => (response, None),
                other => return Err(unexpected(&other)),
            }
        };
        self.complete(&mut response.header);
        Ok((response, share))
    }

    /// Compacts the history up to `revision`. Returns once older versions are no longer readable.
    ///
    /// # Errors
    /// etcd's: compacted, future revision.
    pub async fn compact(&self, revision: i64) -> Result<(), Status> {
        self.compaction(CompactionRequest { revision, physical: false }).await.map(|_| ())
    }

    /// Like [`Member::compact`]; with `physical` it also waits until the versions are deleted.
    ///
    /// # Errors
    /// etcd's: compacted, future revision.
    pub async fn compaction(&self, request: CompactionRequest) -> Result<CompactionResponse, Status> {
        let (revision, physical) = (request.revision, request.physical);
        match self.propose_action(Action::Compact(request)).await? {
            Response::Compact(mut response) => {
                if physical {
                    let mut compacted = self.inner.compacted.clone();
                    compacted.wait_for(|compacted| *compacted >= revision).await.map_err(|_| EtcdError::Stopped)?;
                }
                self.complete(&mut response.header);
                Ok(response)
            }
            other => Err(unexpected(&other)),
        }
    }

    /// Grants a lease of `ttl` seconds. Returns its id.
    ///
    /// # Errors
    /// etcd's: TTL too large.
    pub async fn lease_grant(&self, ttl: i64) -> Result<i64, Status> {
        Ok(self.grant(LeaseGrantRequest { ttl, id: 0 }).await?.id)
    }

    /// # Errors
    /// etcd's: TTL too large, lease already exists.
    pub async fn grant(&self, mut request: LeaseGrantRequest) -> Result<LeaseGrantResponse, Status> {
        self.authorize(Access::Authenticated).await?;
        if request.ttl > state_machine::MAX_LEASE_TTL {
            return Err(EtcdError::LeaseTtlTooLarge.into());
        }
        if self.inner.lessor.count() >= LEASES_MAX {
            return Err(EtcdError::TooManyRequests.into());
        }
        let chosen = request.id != 0;
        loop {
            if !chosen {
                // Chosen before the command is committed, since every member must apply the same id.
                request.id = (rand::random::<u64>() >> 1).max(1) as i64;
            }
            match self.propose_action(Action::LeaseGrant(request)).await {
                Ok(Response::LeaseGrant(mut response)) => {
                    self.complete(&mut response.header);
                    return Ok(response);
                }
                Ok(other) => return Err(unexpected(&other)),
                Err(status) if !chosen && status.message() == EtcdError::LeaseExists.to_string() => {}
                Err(status) => return Err(status),
            }
        }
    }

    /// Renews a lease. Returns its TTL in seconds.
    ///
    /// # Errors
    /// etcd's: lease not found.
    pub async fn lease_keep_alive(&self, id: i64) -> Result<i64, Status> {
        self.authorize(Access::WriteLease(id)).await?;
        let lease = self.lease(id, true).await?;
        if !lease.in_force {
            return Err(EtcdError::LeaseNotFound.into());
        }
        Ok(lease.granted_seconds)
    }

    /// The leader's status of a lease, renewed first if `renew` is set.
    pub(super) async fn lease(&self, id: i64, renew: bool) -> Result<LeaseResponse, EtcdError> {
        self.check_not_corrupt()?;
        let _permit = self.inner.limits.admit_read()?;
        self.inner.lessor.status_from_leader(self.raft_node(), id, renew).await
    }

    /// Revokes a lease and deletes its keys.
    ///
    /// # Errors
    /// etcd's: lease not found.
    pub async fn lease_revoke(&self, id: i64) -> Result<(), Status> {
        self.revoke(LeaseRevokeRequest { id }).await.map(|_| ())
    }

    /// # Errors
    /// etcd's: lease not found.
    pub async fn revoke(&self, request: LeaseRevokeRequest) -> Result<LeaseRevokeResponse, Status> {
        if self.caller.is_some() {
            // Without its caller the command would pass for the leader's own: this member must know whether there may be users.
            self.read_barrier().await?;
        }
        match self.propose_action(Action::LeaseRevoke(request)).await? {
            Response::LeaseRevoke(mut response) => {
                self.complete(&mut response.header);
                Ok(response)
            }
            other => Err(unexpected(&other)),
        }
    }

    /// # Errors
    /// No leader.
    pub async fn alarm(&self, request: AlarmRequest) -> Result<AlarmResponse, Status> {
        if request.action() == AlarmAction::Get {
            self.read_barrier().await?;
            let position = self.raft_node().applied_state().position();
            let wanted = |kind: i32| request.alarm == 0 || kind == request.alarm;
            let alarms = position.alarms.into_iter().filter(|alarm| wanted(alarm.alarm)).collect();
            return Ok(AlarmResponse { header: Some(self.header(position.revision)), alarms });
        }
        match self.propose_action(Action::Alarm(request)).await? {
            Response::Alarm(mut response) => {
                self.complete(&mut response.header);
                Ok(response)
            }
            other => Err(unexpected(&other)),
        }
    }

    /// Once authentication can be on, the command names its caller. It is checked here too, so that refused ones stay out of the log.
    async fn command_of(&self, action: Action) -> Result<Command, Status> {
        let caller = self.caller.as_ref().filter(|_| self.raft_node().applied_state().may_have_users());
        let Some((caller, access)) = caller.zip(Access::of(&action)) else {
            return Ok(Command { action: Some(action) });
        };
        self.authorize(access).await?;
        Ok(state_machine::of_caller(caller.clone(), Command { action: Some(action) }))
    }

    pub(super) async fn propose_action(&self, action: Action) -> Result<Response, Status> {
        let command = self.command_of(action).await?;
        if command.encoded_len() > self.inner.options.request_bytes_max {
            return Err(EtcdError::RequestTooLarge.into());
        }
        if self.inner.shutdown.is_triggered() {
            return Err(EtcdError::Stopped.into());
        }
        if self.is_over_quota(&command).await? {
            return Err(EtcdError::NoSpace.into());
        }
        // An authentication change without a caller is a login.
        if !matches!(command.action, Some(Action::Alarm(_) | Action::Auth(_))) {
            self.check_not_corrupt()?;
        }
        // Compactions and alarms are always admitted, since they can relieve an overloaded store.
        let frees_space = matches!(command.action, Some(Action::Compact(_) | Action::Alarm(_)));
        if !frees_space && self.raft_node().backlog() > BACKLOG_MAX {
            return Err(EtcdError::TooManyRequests.into());
        }
        let _permit = if frees_space { None } else { Some(self.inner.limits.admit(command.encoded_len())?) };
        Ok(self
            .raft_node()
            .propose(&command)
            .await
            .inspect_err(|error| self.metrics().count_failed_proposal(*error))?)
    }

    /// The state machine would refuse the command as well, but refused commands must not fill the log while there is no
    /// space.
    async fn is_over_quota(&self, command: &Command) -> Result<bool, EtcdError> {
        if !state_machine::uses_space(command) || !self.raft_node().applied_state().is_full() {
            return Ok(false);
        }
        // This member's state may be outdated: the alarm may already be disarmed.
        self.read_barrier().await?;
        Ok(self.raft_node().applied_state().is_full())
    }

    /// Completes a response header.
    fn complete(&self, header: &mut Option<ResponseHeader>) {
        let revision = header.as_ref().map_or(0, |header| header.revision);
        *header = Some(self.header(revision));
    }
}

/// The response type always matches the command; anything else is a bug.
pub(super) fn unexpected(response: &Response) -> Status {
    Status::internal(format!("etcdserver: unexpected response from the state machine: {response:?}"))
}

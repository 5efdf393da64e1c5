//! The replicated state machine: applies committed commands. A pure function of rows and command.
//!
//! Every member applies the same commands to the same rows and must produce the same bytes. So there is no clock,
//! randomness, other I/O or unordered iteration here. A refused command is a regular response; an error means that the
//! rows could not be read.
#![cfg_attr(test, allow(clippy::unwrap_used))]

mod alarm;
pub mod auth;
mod compaction;
mod error;
mod hash;
pub mod history;
pub mod layout;
mod lease;
mod mvcc;
mod next_page;
#[cfg(feature = "next-machine")]
mod next_version;
mod quota;
mod range;
mod restore;
mod txn;
mod validate;

use std::io;

use proto::{
    etcdserverpb::{
        AlarmResponse, CompactionResponse, DeleteRangeResponse, LeaseCheckpointResponse, LeaseGrantResponse,
        LeaseRevokeResponse, PutResponse, TxnResponse,
    },
    forestay::raft::v1::{Caller, CallersCommand, Command, Position, command::Action},
    mvccpb::Event,
};

use engine::Overlay;

pub use compaction::{CompactionStep, compaction_step};
pub use error::EtcdError;
pub use hash::{hash_kv, is_consistent};
pub use layout::published_members;
pub use lease::{keys_of, leases};
pub use mvcc::changes_between;
pub use next_page::{BufferedRows, NextPage};
pub use quota::is_full;
pub use range::{RangeOptions, next_key, page, range, single_key};
pub use restore::{RevisionBump, restored_state};
pub use txn::{is_read_only, is_serializable, is_wide as is_wide_txn, read_txn};
pub use validate::{MAX_LEASE_TTL, check_delete, check_put, check_range, check_txn};

/// The newest state machine version this build supports. A cluster uses an older one until every member supports the
/// newer.
///
/// | Version | Changes |
/// |---|---|
/// | 1 | |
/// | 2 | tracks the stored size and enforces the quota; ignores activating an alarm without a type |
/// | 3 | users, roles and tokens |
pub const MACHINE_VERSION: u32 = if cfg!(feature = "next-machine") { 4 } else { 3 };

/// The first version with users and roles. A store changes to it only when it gets one.
pub const MACHINE_VERSION_WITH_AUTH: u32 = 3;

/// The version a new cluster starts with, so that older builds can be initial members.
pub const MACHINE_VERSION_FIRST: u32 = 1;

/// The row layout of this build.
pub const FORMAT: u32 = 1;

/// The position of an empty store. Revisions start at 1, as in etcd.
pub fn initial_position() -> Position {
    Position {
        format: FORMAT,
        machine_version: MACHINE_VERSION_FIRST,
        revision: 1,
        compacted_revision: -1,
        ..Position::default()
    }
}

/// The response to a successful command. Its header has only the revision.
#[derive(Clone, Debug, PartialEq)]
pub enum Response {
    Put(PutResponse),
    DeleteRange(DeleteRangeResponse),
    Txn(TxnResponse),
    Compact(CompactionResponse),
    LeaseGrant(LeaseGrantResponse),
    LeaseRevoke(LeaseRevokeResponse),
    LeaseCheckpoint(LeaseCheckpointResponse),
    Alarm(AlarmResponse),
    /// The number of a new token.
    Token(u64),
    /// An internal command, or none.
    Done,
}

/// A change that the lessor has to know.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LeaseChange {
    Granted { id: i64, ttl_seconds: i64 },
    Revoked { id: i64 },
}

/// The result of a command.
#[derive(Debug)]
pub struct CommandResult {
    pub response: Result<Response, EtcdError>,
    /// The events of the revision this command created, if any.
    pub events: Vec<Event>,
    pub leases: Vec<LeaseChange>,
}

impl CommandResult {
    fn response(response: Response) -> CommandResult {
        CommandResult { response: Ok(response), events: Vec::new(), leases: Vec::new() }
    }

    fn refused(error: EtcdError) -> CommandResult {
        CommandResult { response: Err(error), events: Vec::new(), leases: Vec::new() }
    }
}

/// Whether a command may read or change many rows, and so take long.
pub fn is_wide(command: &Command) -> bool {
    match &command.action {
        Some(Action::DeleteRange(delete)) => !delete.range_end.is_empty(),
        Some(Action::Txn(txn)) => txn::is_wide(txn),
        // It deletes all keys of the lease.
        Some(Action::LeaseRevoke(_)) => true,
        Some(Action::Auth(change)) => auth::is_wide(change),
        Some(Action::OfCaller(of)) => of.command.as_deref().is_some_and(is_wide),
        _ => false,
    }
}

/// Asks whether the response may grow by this many bytes; `None` if nobody waits for the response.
pub type AllowBytes<'a> = Option<&'a dyn Fn(usize) -> bool>;

/// Applies a committed command. The changes are left in `rows` and `position`. Data that only the response needs is
/// read as far as `allow_bytes` permits; the changes are the same on all members.
///
/// # Errors
/// The rows could not be read or decoded: the member must stop.
pub fn apply(
    rows: &mut Overlay<'_>,
    position: &mut Position,
    command: Command,
    allow_bytes: AllowBytes<'_>,
) -> io::Result<CommandResult> {
    let applied = match position.machine_version {
        1 => v1(rows, position, command, allow_bytes),
        2 => v2(rows, position, command, allow_bytes),
        3 => v3(rows, position, command, allow_bytes),
        #[cfg(feature = "next-machine")]
        4 => next_version::v4(rows, position, command, allow_bytes),
        unknown => Err(io::Error::other(format!(
            "state machine version {unknown} is not supported by this build (the maximum is {MACHINE_VERSION}): start a newer build"
        ))),
    }?;
    position.digest = rows.digest();
    Ok(applied)
}

/// Whether the command is refused while the store is over its quota.
pub fn uses_space(command: &Command) -> bool {
    match &command.action {
        Some(Action::Put(_) | Action::LeaseGrant(_)) => true,
        Some(Action::Txn(txn)) => !txn::only_deletes(txn),
        Some(Action::OfCaller(of)) => of.command.as_deref().is_some_and(uses_space),
        _ => false,
    }
}

/// `command`, to be applied only if `caller` has the permission. Needs [`MACHINE_VERSION_WITH_AUTH`].
pub fn of_caller(caller: Caller, command: Command) -> Command {
    let of = CallersCommand { caller: Some(caller), command: Some(Box::new(command)) };
    Command { action: Some(Action::OfCaller(Box::new(of))) }
}

fn v3(
    rows: &mut Overlay<'_>,
    position: &mut Position,
    command: Command,
    allow_bytes: AllowBytes<'_>,
) -> io::Result<CommandResult> {
    let (caller, command) = match command.action {
        Some(Action::OfCaller(of)) => (of.caller.unwrap_or_default(), *of.command.unwrap_or_default()),
        // The leader's own command, for a lease that has expired.
        action @ Some(Action::LeaseRevoke(_)) => return v2(rows, position, Command { action }, allow_bytes),
        action => (Caller::default(), Command { action }),
    };
    if let Some(access) = command.action.as_ref().and_then(auth::Access::of)
        && let Err(error) = auth::check(&*rows, position, &caller, access)?
    {
        return Ok(CommandResult::refused(error));
    }
    match command.action {
        Some(Action::Auth(change)) => {
            Ok(auth::apply(rows, position, change)?.map_or_else(CommandResult::refused, CommandResult::response))
        }
        action => v2(rows, position, Command { action }, allow_bytes),
    }
}

fn v2(
    rows: &mut Overlay<'_>,
    position: &mut Position,
    command: Command,
    allow_bytes: AllowBytes<'_>,
) -> io::Result<CommandResult> {
    let applied = match command.action {
        Some(Action::SetQuota(quota)) => {
            quota::set_quota(position, &quota);
            CommandResult::response(Response::Done)
        }
        Some(Action::Alarm(alarm)) if alarm::is_noop(&alarm) => alarm::noop(position),
        action => v1(rows, position, Command { action }, allow_bytes)?,
    };
    quota::update_alarm(position);
    Ok(applied)
}

fn v1(
    rows: &mut Overlay<'_>,
    position: &mut Position,
    command: Command,
    allow_bytes: AllowBytes<'_>,
) -> io::Result<CommandResult> {
    if is_full(position) && uses_space(&command) {
        return Ok(CommandResult::refused(EtcdError::NoSpace));
    }
    Ok(match command.action {
        Some(Action::Put(put)) => txn::put(rows, position, put)?,
        Some(Action::DeleteRange(delete)) => txn::delete_range(rows, position, delete, allow_bytes)?,
        Some(Action::Txn(txn)) => txn::apply(rows, position, txn, allow_bytes)?,
        Some(Action::Compact(compaction)) => compaction::apply(rows, position, &compaction)?,
        Some(Action::LeaseGrant(grant)) => lease::grant(rows, position, grant)?,
        Some(Action::LeaseRevoke(revoke)) => lease::revoke(rows, position, revoke.id)?,
        Some(Action::LeaseCheckpoint(checkpoint)) => lease::checkpoint(rows, position, checkpoint)?,
        Some(Action::Alarm(alarm)) => alarm::apply(position, alarm),
        Some(Action::Found(found)) => {
            if position.cluster_id == 0 {
                position.cluster_id = found.cluster_id;
            }
            CommandResult::response(Response::Done)
        }
        Some(Action::RaiseMachineVersion(raise)) => {
            let from = position.machine_version;
            position.machine_version = from.max(raise.version);
            if from < 2 && position.machine_version >= 2 {
                quota::recount(rows, position)?;
            }
            CommandResult::response(Response::Done)
        }
        Some(Action::Publish(publish)) => {
            let peer = publish.peer.unwrap_or_default();
            rows.put(layout::member_key(publish.member_id), prost::Message::encode_to_vec(&peer).into());
            CommandResult::response(Response::Done)
        }
        // A command of a newer version. It is proposed only once all members support that version.
        Some(Action::SetQuota(_) | Action::Auth(_) | Action::OfCaller(_)) | None => {
            CommandResult::response(Response::Done)
        }
    })
}

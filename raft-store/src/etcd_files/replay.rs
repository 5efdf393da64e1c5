//! Applies an entry of etcd's log to this store's state.

use std::io;

use prost::{Message, Oneof};
use proto::{
    etcdserverpb as pb,
    forestay::raft::v1::{AuthChange, Caller, Command, Position, auth_change::Change, command::Action},
};
use sha2::{Digest, Sha256};

use super::{decode, wal::Entry};
use crate::{
    engine::Overlay,
    password,
    state_machine::{
        self, EtcdError,
        auth::{self, Access},
    },
};

/// Entries without it are those of the v2 API, whose other fields have other types.
#[derive(Message)]
struct Head {
    #[prost(message, optional, tag = "100")]
    header: Option<Header>,
}

#[derive(Message)]
struct Header {
    #[prost(uint64, tag = "1")]
    id: u64,
    #[prost(string, tag = "2")]
    user: String,
    #[prost(uint64, tag = "3")]
    auth_revision: u64,
}

/// Without the requests that change nothing of what is restored.
#[derive(Message)]
struct Body {
    #[prost(
        oneof = "Request",
        tags = "4, 5, 6, 7, 8, 9, 10, 11, 1000, 1011, 1100, 1101, 1103, 1104, 1105, 1200, 1201, 1203, 1204"
    )]
    request: Option<Request>,
}

#[derive(Oneof)]
enum Request {
    #[prost(message, tag = "4")]
    Put(pb::PutRequest),
    #[prost(message, tag = "5")]
    DeleteRange(pb::DeleteRangeRequest),
    #[prost(message, tag = "6")]
    Txn(pb::TxnRequest),
    #[prost(message, tag = "7")]
    Compact(pb::CompactionRequest),
    #[prost(message, tag = "8")]
    LeaseGrant(pb::LeaseGrantRequest),
    #[prost(message, tag = "9")]
    LeaseRevoke(pb::LeaseRevokeRequest),
    #[prost(message, tag = "10")]
    Alarm(pb::AlarmRequest),
    #[prost(message, tag = "11")]
    LeaseCheckpoint(pb::LeaseCheckpointRequest),
    #[prost(message, tag = "1000")]
    Enable(pb::AuthEnableRequest),
    #[prost(message, tag = "1011")]
    Disable(pb::AuthDisableRequest),
    #[prost(message, tag = "1100")]
    UserAdd(pb::AuthUserAddRequest),
    #[prost(message, tag = "1101")]
    UserDelete(pb::AuthUserDeleteRequest),
    #[prost(message, tag = "1103")]
    UserChangePassword(pb::AuthUserChangePasswordRequest),
    #[prost(message, tag = "1104")]
    UserGrantRole(pb::AuthUserGrantRoleRequest),
    #[prost(message, tag = "1105")]
    UserRevokeRole(pb::AuthUserRevokeRoleRequest),
    #[prost(message, tag = "1200")]
    RoleAdd(pb::AuthRoleAddRequest),
    #[prost(message, tag = "1201")]
    RoleDelete(pb::AuthRoleDeleteRequest),
    #[prost(message, tag = "1203")]
    RoleGrantPermission(pb::AuthRoleGrantPermissionRequest),
    #[prost(message, tag = "1204")]
    RoleRevokePermission(pb::AuthRoleRevokePermissionRequest),
}

/// A request that etcd refused is refused here, too, and changes nothing.
pub fn apply(rows: &mut Overlay<'_>, position: &mut Position, entry: &Entry) -> io::Result<()> {
    if entry.kind != 0 {
        return Ok(());
    }
    let Some(header) = decode::<Head>("its header", &entry.data[..])?.header else { return Ok(()) };
    let Some(request) = decode::<Body>("its request", &entry.data[..])?.request else { return Ok(()) };
    let action = action_of(request, header.id)?;
    let is_corrupt = position.alarms.iter().any(|alarm| alarm.alarm() == pb::AlarmType::Corrupt);
    if is_corrupt && !matches!(action, Action::Alarm(_) | Action::Auth(_) | Action::LeaseCheckpoint(_)) {
        return Ok(());
    }
    let is_txn = matches!(action, Action::Txn(_));
    let (caller, state) = (Caller { certificate_name: header.user, token: None }, auth::state(position));
    // etcd checks no key for a request from before the last change of a user or role: it refuses it.
    if state.is_enabled && header.auth_revision <= state.changes {
        let is_root = auth::check(rows, position, &caller, Access::Root)?.is_ok();
        let checks_keys = matches!(action, Action::Put(_) | Action::DeleteRange(_) | Action::Txn(_));
        if checks_keys || (matches!(action, Action::LeaseRevoke(_)) && !is_root) {
            return Ok(());
        }
    }
    let command = state_machine::of_caller(caller, Command { action: Some(action) });
    let applied = state_machine::apply(rows, position, command, None)?;
    if is_txn && matches!(applied.response, Err(EtcdError::PermissionDenied)) {
        // etcd 3.6.8 checks neither nested transactions, nor the `prev_kv` and the lease of a put in one.
        tracing::warn!(
            entry = entry.index,
            "skipped an unauthorized transaction that an older etcd version may have applied: to be safe, start etcd, stop it with SIGTERM, and restore again"
        );
    }
    Ok(())
}

fn action_of(request: Request, id: u64) -> io::Result<Action> {
    let change = match request {
        Request::Put(it) => return Ok(Action::Put(it)),
        Request::DeleteRange(it) => return Ok(Action::DeleteRange(it)),
        Request::Txn(it) => return Ok(Action::Txn(it)),
        Request::Compact(it) => return Ok(Action::Compact(it)),
        Request::LeaseGrant(it) => return Ok(Action::LeaseGrant(it)),
        Request::LeaseRevoke(it) => return Ok(Action::LeaseRevoke(it)),
        Request::Alarm(it) => return Ok(Action::Alarm(it)),
        Request::LeaseCheckpoint(it) => return Ok(Action::LeaseCheckpoint(it)),
        Request::Enable(it) => Change::Enable(it),
        Request::Disable(it) => Change::Disable(it),
        Request::UserAdd(mut it) => {
            hash_if_plain(&it.password, &mut it.hashed_password, id)?;
            Change::UserAdd(it)
        }
        Request::UserChangePassword(mut it) => {
            hash_if_plain(&it.password, &mut it.hashed_password, id)?;
            Change::UserChangePassword(it)
        }
        Request::UserDelete(it) => Change::UserDelete(it),
        Request::UserGrantRole(it) => Change::UserGrantRole(it),
        Request::UserRevokeRole(it) => Change::UserRevokeRole(it),
        Request::RoleAdd(it) => Change::RoleAdd(it),
        Request::RoleDelete(it) => Change::RoleDelete(it),
        Request::RoleGrantPermission(it) => Change::RoleGrantPermission(it),
        Request::RoleRevokePermission(it) => Change::RoleRevokePermission(it),
    };
    Ok(Action::Auth(AuthChange { change: Some(change) }))
}

/// etcd 3.4 logs passwords as they are. Every member must get the same hash, so the salt follows from the request's id.
fn hash_if_plain(plain: &str, hashed: &mut String, id: u64) -> io::Result<()> {
    if hashed.is_empty() && !plain.is_empty() {
        let digest = Sha256::digest(id.to_be_bytes());
        let salt = std::array::from_fn(|at| digest[at]);
        *hashed =
            password::hash(plain, password::DEFAULT_COST, salt).map_err(|error| io::Error::other(error.to_string()))?;
    }
    Ok(())
}

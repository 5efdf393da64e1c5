//! Who may do what.

use std::{cell::RefCell, collections::BTreeSet, io, ops::ControlFlow};

use proto::{
    authpb::{Permission, User, permission::Type},
    etcdserverpb::{DeleteRangeRequest, PutRequest, TxnRequest, request_op::Request},
    forestay::raft::v1::{Caller, Position, auth_change::Change, command::Action},
};

use super::{Failure, ROOT, has_role, nested, ranges::KeySet, require, role, state, token, user};
use crate::{EtcdError, layout};
use engine::{View, after_prefix};

/// What a request needs a permission for.
#[derive(Clone, Copy, Debug)]
pub enum Access<'a> {
    /// Any user has it.
    Authenticated,
    Root,
    /// A key, and the end of its range.
    Read(&'a [u8], &'a [u8]),
    Put(&'a PutRequest),
    Delete(&'a DeleteRangeRequest),
    /// Both branches.
    Txn(&'a TxnRequest),
    /// To read the keys of this lease, or of all.
    ReadLease(Option<i64>),
    /// To keep or to end the keys of this lease.
    WriteLease(i64),
    GetUser(&'a str),
    GetRole(&'a str),
}

impl Access<'_> {
    /// What is checked when a command is applied.
    pub fn of(action: &Action) -> Option<Access<'_>> {
        match action {
            Action::Put(put) => Some(Access::Put(put)),
            Action::DeleteRange(delete) => Some(Access::Delete(delete)),
            Action::Txn(txn) => Some(Access::Txn(txn)),
            Action::LeaseRevoke(revoke) => Some(Access::WriteLease(revoke.id)),
            Action::Auth(auth) if !matches!(auth.change, Some(Change::IssueToken(_))) => Some(Access::Root),
            _ => None,
        }
    }
}

/// Checks a permission. While authentication is off, everybody has all.
pub fn check(
    view: &dyn View,
    position: &Position,
    caller: &Caller,
    access: Access<'_>,
) -> io::Result<Result<(), EtcdError>> {
    if state(position).is_enabled { nested(check_caller(view, caller, access)) } else { Ok(Ok(())) }
}

fn check_caller(view: &dyn View, caller: &Caller, access: Access<'_>) -> Result<(), Failure> {
    let name = match &caller.token {
        Some(id) => token(view, id)?.ok_or(EtcdError::InvalidToken)?.user,
        None => caller.certificate_name.clone(),
    };
    require(!name.is_empty(), EtcdError::UserEmpty)?;
    // A certificate may name a user that does not exist.
    let found = user(view, &name)?;
    let has = |role: &str| found.as_ref().is_some_and(|user| has_role(user, role));
    let not_root = if found.is_some() { EtcdError::PermissionDenied } else { EtcdError::UserNotFound };
    let keys = || Keys::of(view, found.as_ref());
    match access {
        _ if has(ROOT) => Ok(()),
        Access::Authenticated => Ok(()),
        Access::Root => Err(not_root.into()),
        Access::GetUser(wanted) => require(wanted == name, not_root),
        Access::GetRole(wanted) => require(has(wanted), not_root),
        Access::Read(key, range_end) => keys()?.read(key, range_end),
        Access::Put(put) => keys()?.put(put),
        Access::Delete(delete) => keys()?.delete(delete),
        Access::Txn(txn) => keys()?.txn(txn),
        Access::ReadLease(id) => require(covers_lease(view, &keys()?.readable, id)?, EtcdError::PermissionDenied),
        Access::WriteLease(id) => keys()?.write_lease(id),
    }
}

/// The keys that a user's roles name.
struct Keys<'a> {
    view: &'a dyn View,
    readable: KeySet,
    writable: KeySet,
    /// Leases that have been checked: a transaction may name one many times.
    leases: RefCell<BTreeSet<i64>>,
}

impl<'a> Keys<'a> {
    fn of(view: &'a dyn View, user: Option<&User>) -> io::Result<Keys<'a>> {
        let mut permissions: Vec<Permission> = Vec::new();
        for name in user.iter().flat_map(|user| &user.roles) {
            permissions.extend(role(view, name)?.into_iter().flat_map(|role| role.key_permission));
        }
        let keys = |wanted: Type| {
            let granted =
                permissions.iter().filter(|it| [wanted as i32, Type::Readwrite as i32].contains(&it.perm_type));
            KeySet::of(granted.map(|it| (it.key.as_slice(), it.range_end.as_slice())))
        };
        Ok(Keys { view, readable: keys(Type::Read), writable: keys(Type::Write), leases: RefCell::default() })
    }

    fn read(&self, key: &[u8], range_end: &[u8]) -> Result<(), Failure> {
        require(self.readable.covers(key, range_end), EtcdError::PermissionDenied)
    }

    fn write(&self, key: &[u8], range_end: &[u8], reads_too: bool) -> Result<(), Failure> {
        require(self.writable.covers(key, range_end), EtcdError::PermissionDenied)?;
        if reads_too { self.read(key, range_end) } else { Ok(()) }
    }

    fn write_lease(&self, id: i64) -> Result<(), Failure> {
        let is_known = id == 0 || !self.leases.borrow_mut().insert(id);
        require(is_known || covers_lease(self.view, &self.writable, Some(id))?, EtcdError::PermissionDenied)
    }

    /// A key on somebody else's lease would keep them from revoking it.
    fn put(&self, put: &PutRequest) -> Result<(), Failure> {
        self.write(&put.key, &[], put.prev_kv)?;
        self.write_lease(put.lease)
    }

    fn delete(&self, delete: &DeleteRangeRequest) -> Result<(), Failure> {
        self.write(&delete.key, &delete.range_end, delete.prev_kv)
    }

    fn txn(&self, txn: &TxnRequest) -> Result<(), Failure> {
        txn.compare.iter().try_for_each(|compare| self.read(&compare.key, &compare.range_end))?;
        txn.success.iter().chain(&txn.failure).try_for_each(|op| match &op.request {
            Some(Request::RequestRange(range)) => self.read(&range.key, &range.range_end),
            Some(Request::RequestPut(put)) => self.put(put),
            Some(Request::RequestDeleteRange(delete)) => self.delete(delete),
            Some(Request::RequestTxn(nested)) => self.txn(nested),
            None => Ok(()),
        })
    }
}

/// Whether `keys` has each key of a lease, or of all leases.
fn covers_lease(view: &dyn View, keys: &KeySet, id: Option<i64>) -> io::Result<bool> {
    let of_one = layout::attachment_key(id.unwrap_or_default(), &[]);
    let prefix = if id.is_some() { &of_one[..] } else { &of_one[..1] };
    let mut is_covered = true;
    view.scan(prefix, &after_prefix(prefix), &mut |row, _| {
        is_covered = keys.covers(row.get(of_one.len()..).unwrap_or_default(), &[]);
        Ok(if is_covered { ControlFlow::Continue(()) } else { ControlFlow::Break(()) })
    })?;
    Ok(is_covered)
}

//! Users, roles and tokens, with the rules of etcd's Auth service. This file reads them.

mod access;
mod change;
mod ranges;

use std::{io, ops::ControlFlow};

use prost::Message;
use proto::{
    authpb::{Role, User},
    forestay::raft::v1::{AuthState, Position, TokenId, TokenRecord},
};

pub use access::{Access, check};
pub(super) use change::{apply, is_wide};

use super::{EtcdError, layout};
use engine::{View, after_prefix};

/// The user that authentication needs, and the role that has all permissions.
pub const ROOT: &str = "root";

pub fn state(position: &Position) -> AuthState {
    position.auth.unwrap_or_default()
}

pub fn user(view: &dyn View, name: &str) -> io::Result<Option<User>> {
    view.get(&layout::user_key(name.as_bytes()))?.map(|row| layout::decode("a user", row)).transpose()
}

pub fn role(view: &dyn View, name: &str) -> io::Result<Option<Role>> {
    view.get(&layout::role_key(name.as_bytes()))?.map(|row| layout::decode("a role", row)).transpose()
}

/// All users, by name.
pub fn users(view: &dyn View) -> io::Result<Vec<User>> {
    all(view, layout::USERS, "a user")
}

/// All roles, by name.
pub fn roles(view: &dyn View) -> io::Result<Vec<Role>> {
    all(view, layout::ROLES, "a role")
}

/// `None` if no such token was issued, or it was revoked.
pub fn token(view: &dyn View, id: &TokenId) -> io::Result<Option<TokenRecord>> {
    let found = view.get(&layout::token_key(id.number))?.map(|row| layout::decode("a token", row)).transpose()?;
    Ok(found.filter(|found: &TokenRecord| found.hash == id.hash))
}

pub fn has_password(user: &User) -> bool {
    !user.options.is_some_and(|options| options.no_password)
}

fn has_role(user: &User, role: &str) -> bool {
    user.roles.iter().any(|own| own == role)
}

fn all<M: Message + Default>(view: &dyn View, prefix: u8, what: &str) -> io::Result<Vec<M>> {
    let mut found = Vec::new();
    view.scan(&[prefix], &after_prefix(&[prefix]), &mut |_, row| {
        found.push(layout::decode(what, row)?);
        Ok(ControlFlow::Continue(()))
    })?;
    Ok(found)
}

/// Why a check or a change ends early.
enum Failure {
    Refused(EtcdError),
    Io(io::Error),
}

impl From<EtcdError> for Failure {
    fn from(error: EtcdError) -> Failure {
        Failure::Refused(error)
    }
}

impl From<io::Error> for Failure {
    fn from(error: io::Error) -> Failure {
        Failure::Io(error)
    }
}

/// A refusal is a regular response.
fn nested<T>(result: Result<T, Failure>) -> io::Result<Result<T, EtcdError>> {
    match result {
        Ok(done) => Ok(Ok(done)),
        Err(Failure::Refused(error)) => Ok(Err(error)),
        Err(Failure::Io(error)) => Err(error),
    }
}

fn require(holds: bool, otherwise: EtcdError) -> Result<(), Failure> {
    if holds { Ok(()) } else { Err(otherwise.into()) }
}

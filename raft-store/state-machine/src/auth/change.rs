//! Changes of users, roles and tokens. Each is checked in full before it writes a row.

use std::{io, ops::ControlFlow};

use base64::{Engine as _, engine::general_purpose::STANDARD};
use bytes::Bytes;
use prost::Message;
use proto::{
    authpb::{Role, User},
    etcdserverpb::{AuthRoleGrantPermissionRequest, AuthRoleRevokePermissionRequest, AuthUserAddRequest},
    forestay::raft::v1::{AuthChange, AuthState, IssueToken, Position, TokenRecord, auth_change::Change},
};

use super::{Failure, ROOT, has_password, has_role, nested, ranges, require, role, state, user, users};
use crate::{EtcdError, Response, layout};
use engine::{Overlay, View, after_prefix};

/// A token ends when so many newer ones have been issued. That bounds their rows without a clock.
const TOKENS_MAX: u64 = 1 << 16;

/// Whether a change reads all users or all tokens.
pub(crate) fn is_wide(AuthChange { change }: &AuthChange) -> bool {
    matches!(
        change,
        Some(Change::Disable(_) | Change::UserDelete(_) | Change::UserChangePassword(_) | Change::RoleDelete(_))
    )
}

pub(crate) fn apply(
    rows: &mut Overlay<'_>,
    position: &mut Position,
    AuthChange { change }: AuthChange,
) -> io::Result<Result<Response, EtcdError>> {
    let Some(change) = change else { return Ok(Ok(Response::Done)) };
    let mut editor = Editor { rows, state: state(position) };
    let response = nested(editor.apply(change))?;
    if response.is_ok() {
        position.auth = Some(editor.state);
    }
    Ok(response)
}

struct Editor<'o, 'b> {
    rows: &'o mut Overlay<'b>,
    state: AuthState,
}

impl Editor<'_, '_> {
    fn apply(&mut self, change: Change) -> Result<Response, Failure> {
        match change {
            // These do not count as changes.
            Change::IssueToken(issue) => return self.issue_token(issue),
            Change::Enable(_) => return self.enable(),
            Change::Disable(_) if !self.state.is_enabled => return Ok(Response::Done),
            Change::UserGrantRole(grant) => {
                let mut user = self.user(&grant.user)?;
                // The role `root` need not have been added.
                if grant.role != ROOT {
                    self.role(&grant.role)?;
                }
                let Err(at) = user.roles.binary_search(&grant.role) else { return Ok(Response::Done) };
                user.roles.insert(at, grant.role);
                self.put_user(&user);
            }
            Change::Disable(_) => {
                self.state.is_enabled = false;
                self.revoke_tokens(None)?;
            }
            Change::UserAdd(add) => self.add_user(add)?,
            Change::UserDelete(delete) => {
                self.keep_root(delete.name == ROOT)?;
                self.rows.delete(layout::user_key(&self.user(&delete.name)?.name));
                self.revoke_tokens(Some(&delete.name))?;
            }
            Change::UserChangePassword(change) => {
                self.set_password(self.user(&change.name)?, &change.hashed_password)?;
                self.revoke_tokens(Some(&change.name))?;
            }
            Change::UserRevokeRole(revoke) => {
                self.keep_root(revoke.name == ROOT && revoke.role == ROOT)?;
                let user = self.user(&revoke.name)?;
                require(has_role(&user, &revoke.role), EtcdError::RoleNotGranted)?;
                self.revoke_role(user, &revoke.role);
            }
            Change::RoleAdd(add) => {
                require(!add.name.is_empty(), EtcdError::RoleEmpty)?;
                require(role(&*self.rows, &add.name)?.is_none(), EtcdError::RoleExists)?;
                self.put_role(&Role { name: add.name.into_bytes(), key_permission: Vec::new() });
            }
            Change::RoleDelete(delete) => self.delete_role(&delete.role)?,
            Change::RoleGrantPermission(grant) => self.grant_permission(grant)?,
            Change::RoleRevokePermission(revoke) => self.revoke_permission(&revoke)?,
        }
        self.state.changes += 1;
        Ok(Response::Done)
    }

    fn enable(&mut self) -> Result<Response, Failure> {
        let root = user(&*self.rows, ROOT)?.ok_or(EtcdError::RootUserMissing)?;
        require(has_role(&root, ROOT), EtcdError::RootRoleMissing)?;
        self.state.is_enabled = true;
        Ok(Response::Done)
    }

    /// Somebody must be able to administer the store while authentication is on.
    fn keep_root(&self, would_remove_it: bool) -> Result<(), Failure> {
        require(!(would_remove_it && self.state.is_enabled), EtcdError::InvalidAuthManagement)
    }

    fn add_user(&mut self, add: AuthUserAddRequest) -> Result<(), Failure> {
        require(!add.name.is_empty(), EtcdError::UserEmpty)?;
        require(user(&*self.rows, &add.name)?.is_none(), EtcdError::UserExists)?;
        let options = Some(add.options.unwrap_or_default());
        self.set_password(User { name: add.name.into_bytes(), options, ..User::default() }, &add.hashed_password)
    }

    fn set_password(&mut self, mut user: User, hash_in_base64: &str) -> Result<(), Failure> {
        if has_password(&user) {
            user.password = STANDARD.decode(hash_in_base64).map_err(|_| EtcdError::NoPasswordUser)?;
        }
        self.put_user(&user);
        Ok(())
    }

    fn revoke_role(&mut self, mut user: User, role: &str) {
        user.roles.retain(|own| own != role);
        self.put_user(&user);
    }

    fn delete_role(&mut self, name: &str) -> Result<(), Failure> {
        self.keep_root(name == ROOT)?;
        self.rows.delete(layout::role_key(&self.role(name)?.name));
        for user in users(&*self.rows)?.into_iter().filter(|user| has_role(user, name)) {
            self.revoke_role(user, name);
        }
        Ok(())
    }

    fn grant_permission(&mut self, grant: AuthRoleGrantPermissionRequest) -> Result<(), Failure> {
        let new = grant.perm.ok_or(EtcdError::PermissionNotGiven)?;
        require(ranges::is_valid(&new.key, &new.range_end), EtcdError::InvalidAuthManagement)?;
        let mut role = self.role(&grant.name)?;
        let own = &mut role.key_permission;
        match own.iter_mut().find(|own| own.key == new.key && own.range_end == new.range_end) {
            Some(same) => *same = new,
            None => own.insert(own.partition_point(|own| own.key <= new.key), new),
        }
        self.put_role(&role);
        Ok(())
    }

    fn revoke_permission(&mut self, revoke: &AuthRoleRevokePermissionRequest) -> Result<(), Failure> {
        let mut role = self.role(&revoke.role)?;
        let before = role.key_permission.len();
        role.key_permission.retain(|own| own.key != revoke.key || own.range_end != revoke.range_end);
        require(role.key_permission.len() < before, EtcdError::PermissionNotGranted)?;
        self.put_role(&role);
        Ok(())
    }

    fn issue_token(&mut self, IssueToken { token, password_hash }: IssueToken) -> Result<Response, Failure> {
        require(self.state.is_enabled, EtcdError::AuthNotEnabled)?;
        let token = token.unwrap_or_default();
        let user = user(&*self.rows, &token.user)?;
        require(user.is_some_and(|user| has_password(&user) && user.password == password_hash), EtcdError::AuthFailed)?;
        self.state.last_token += 1;
        self.rows.put(layout::token_key(self.state.last_token), token.encode_to_vec().into());
        if self.state.last_token > TOKENS_MAX {
            self.rows.delete(layout::token_key(self.state.last_token - TOKENS_MAX));
        }
        Ok(Response::Token(self.state.last_token))
    }

    /// Those of one user, or all.
    fn revoke_tokens(&mut self, user: Option<&str>) -> io::Result<()> {
        let mut revoked = Vec::new();
        self.rows.scan(&[layout::TOKENS], &after_prefix(&[layout::TOKENS]), &mut |key, row| {
            let token: TokenRecord = layout::decode("a token", row)?;
            if user.is_none_or(|user| user == token.user) {
                revoked.push(Bytes::copy_from_slice(key));
            }
            Ok(ControlFlow::Continue(()))
        })?;
        revoked.into_iter().for_each(|key| self.rows.delete(key));
        Ok(())
    }

    fn user(&self, name: &str) -> Result<User, Failure> {
        Ok(user(&*self.rows, name)?.ok_or(EtcdError::UserNotFound)?)
    }

    fn role(&self, name: &str) -> Result<Role, Failure> {
        Ok(role(&*self.rows, name)?.ok_or(EtcdError::RoleNotFound)?)
    }

    fn put_user(&mut self, user: &User) {
        self.rows.put(layout::user_key(&user.name), user.encode_to_vec().into());
    }

    fn put_role(&mut self, role: &Role) {
        self.rows.put(layout::role_key(&role.name), role.encode_to_vec().into());
    }
}

#[cfg(test)]
mod tests {
    use proto::forestay::raft::v1::TokenId;

    use super::*;
    use crate::auth::token;
    use engine::Memory;

    fn issue(editor: &mut Editor<'_, '_>, password_hash: &'static str) -> Result<Response, EtcdError> {
        let token = Some(TokenRecord { user: "a".to_owned(), ..TokenRecord::default() });
        nested(editor.issue_token(IssueToken { token, password_hash: password_hash.into() })).unwrap()
    }

    #[test]
    fn tokens_are_issued_for_the_present_password_and_only_the_newest_are_kept() {
        let base = Memory::new();
        let mut rows = Overlay::new(&base, 0);
        let mut editor = Editor { rows: &mut rows, state: AuthState { is_enabled: true, ..AuthState::default() } };
        editor.put_user(&User { name: "a".into(), password: "new".into(), ..User::default() });
        assert_eq!(issue(&mut editor, "old"), Err(EtcdError::AuthFailed));
        assert_eq!(
            (issue(&mut editor, "new"), issue(&mut editor, "new")),
            (Ok(Response::Token(1)), Ok(Response::Token(2)))
        );
        editor.state.last_token = TOKENS_MAX;
        issue(&mut editor, "new").unwrap();
        let exists = |number| token(&rows, &TokenId { number, hash: Bytes::new() }).unwrap().is_some();
        assert_eq!([1, 2, TOKENS_MAX + 1].map(exists), [false, true, true]);
    }
}

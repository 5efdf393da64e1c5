//! Users and roles: changing and reading them, and tokens for passwords.

use std::{io, sync::Arc};

use proto::{
    authpb::{Permission, permission::Type},
    forestay::raft::v1::{
        AuthChange, AuthState, Command, IssueToken, Position, TokenRecord, auth_change::Change, command::Action,
    },
};
use tokio::sync::Semaphore;
use tonic::Status;

use super::{
    Member,
    callers::{hash_of, unix_seconds},
    failed,
    write::unexpected,
};
use crate::{
    engine::{Overlay, View},
    password,
    state_machine::{
        self, EtcdError, MACHINE_VERSION_WITH_AUTH, Response,
        auth::{self, Access, ROOT},
    },
};

/// bcrypt reads no more.
const PASSWORD_BYTES_MAX: usize = 72;

/// Requests that wait for bcrypt; more are refused.
const WAITING_MAX: usize = 256;

/// Anybody may have a password checked, so that takes half of the cores at most.
pub(super) struct PasswordWork {
    waiting: Semaphore,
    running: Arc<Semaphore>,
}

impl PasswordWork {
    pub(super) fn new() -> PasswordWork {
        let cores = std::thread::available_parallelism().map_or(1, usize::from);
        PasswordWork { waiting: Semaphore::new(WAITING_MAX), running: Arc::new(Semaphore::new(cores.div_ceil(2))) }
    }

    async fn run<T: Send + 'static>(&self, work: impl FnOnce() -> T + Send + 'static) -> Result<T, EtcdError> {
        let _waiting = self.waiting.try_acquire().map_err(|_| EtcdError::TooManyRequests)?;
        let running = self.running.clone().acquire_owned().await.map_err(|_| EtcdError::Stopped)?;
        let done = tokio::task::spawn_blocking(move || {
            let _running = running;
            work()
        });
        done.await.map_err(|_| EtcdError::Stopped)
    }
}

fn command_of(change: Change) -> Action {
    Action::Auth(AuthChange { change: Some(change) })
}

impl Member {
    /// Changes a user or a role, or turns authentication on or off. Passwords do not reach the log.
    ///
    /// # Errors
    /// etcd's; or a member cannot run the state machine version that has users.
    pub(crate) async fn change_auth(&self, mut change: Change) -> Result<(), Status> {
        // This member must know whether authentication is on.
        self.read_barrier().await?;
        self.authorize(Access::Root).await?;
        match &mut change {
            Change::UserAdd(add) if add.options.is_some_and(|options| options.no_password) => add.password.clear(),
            Change::UserAdd(add) => add.hashed_password = self.hash(std::mem::take(&mut add.password)).await?,
            Change::UserChangePassword(new) if !new.password.is_empty() => {
                new.hashed_password = self.hash(std::mem::take(&mut new.password)).await?;
            }
            _ => {}
        }
        let action = command_of(change);
        if self.raft_node().applied_state().position().machine_version < MACHINE_VERSION_WITH_AUTH {
            if !self.would_change_auth(action.clone())? {
                return Ok(());
            }
            self.upgrade_now(MACHINE_VERSION_WITH_AUTH).await?;
        }
        self.propose_action(action).await.map(drop)
    }

    /// Tries a change on a copy: one that is refused or does nothing is no reason to upgrade the state machine.
    fn would_change_auth(&self, action: Action) -> Result<bool, Status> {
        let tried = self.raft_node().applied_state().read(|view, position| {
            let mut copy = Position { machine_version: MACHINE_VERSION_WITH_AUTH, ..position.clone() };
            let result =
                state_machine::apply(&mut Overlay::new(view, 0), &mut copy, Command { action: Some(action) }, None)?;
            Ok(result.response.map(|_| auth::state(&copy) != auth::state(position)))
        });
        Ok(tried.map_err(failed)??)
    }

    async fn hash(&self, password: String) -> Result<String, Status> {
        if password.len() > PASSWORD_BYTES_MAX {
            return Err(Status::unknown(format!("bcrypt: password length exceeds {PASSWORD_BYTES_MAX} bytes")));
        }
        let cost = self.options().bcrypt_cost;
        let hashed = self.inner.password_work.run(move || password::hash(&password, cost, rand::random())).await?;
        hashed.map_err(|error| Status::internal(format!("etcdserver: cannot hash the password: {error}")))
    }

    /// Returns a token that every member accepts.
    ///
    /// # Errors
    /// etcd's: authentication is not enabled, authentication failed.
    pub(crate) async fn authenticate(&self, name: String, password: String) -> Result<String, Status> {
        self.read_barrier().await?;
        let applied_state = self.raft_node().applied_state();
        if !applied_state.auth().is_enabled {
            return Err(EtcdError::AuthNotEnabled.into());
        }
        let user =
            applied_state.read(|view, _| auth::user(view, &name)).map_err(failed)?.ok_or(EtcdError::AuthFailed)?;
        if !auth::has_password(&user) {
            return Err(EtcdError::NoPasswordUser.into());
        }
        let hash = user.password.clone();
        if !self.inner.password_work.run(move || password::matches(&password, &hash)).await? {
            tracing::warn!(user = ?name, "authentication failed: wrong password");
            return Err(EtcdError::AuthFailed.into());
        }
        let secret = hex::encode(rand::random::<[u8; 16]>());
        let token = Some(TokenRecord { user: name, hash: hash_of(&secret), issued_at: unix_seconds() });
        let issue = Change::IssueToken(IssueToken { token, password_hash: user.password.into() });
        match self.propose_action(command_of(issue)).await? {
            Response::Token(number) => Ok(format!("{secret}.{number}")),
            other => Err(unexpected(&other)),
        }
    }

    pub(crate) async fn auth_state(&self) -> Result<AuthState, Status> {
        self.read_auth(Access::Root, |_, position| Ok(auth::state(position))).await
    }

    pub(crate) async fn user_names(&self) -> Result<Vec<String>, Status> {
        let users = self.read_auth(Access::Root, |view, _| auth::users(view)).await?;
        Ok(users.iter().map(|user| String::from_utf8_lossy(&user.name).into_owned()).collect())
    }

    pub(crate) async fn role_names(&self) -> Result<Vec<String>, Status> {
        let roles = self.read_auth(Access::Root, |view, _| auth::roles(view)).await?;
        Ok(roles.iter().map(|role| String::from_utf8_lossy(&role.name).into_owned()).collect())
    }

    pub(crate) async fn roles_of(&self, user: &str) -> Result<Vec<String>, Status> {
        let found = self.read_auth(Access::GetUser(user), |view, _| auth::user(view, user)).await?;
        Ok(found.ok_or(EtcdError::UserNotFound)?.roles)
    }

    pub(crate) async fn permissions_of(&self, role: &str) -> Result<Vec<Permission>, Status> {
        let found = self.read_auth(Access::GetRole(role), |view, _| auth::role(view, role)).await?;
        let granted = found.ok_or(EtcdError::RoleNotFound)?.key_permission;
        let all = Permission { perm_type: Type::Readwrite as i32, key: Vec::new(), range_end: vec![0] };
        Ok(if role == ROOT { vec![all] } else { granted })
    }

    async fn read_auth<T>(
        &self,
        access: Access<'_>,
        read: impl FnOnce(&dyn View, &Position) -> io::Result<T>,
    ) -> Result<T, Status> {
        self.read_barrier().await?;
        self.authorize(access).await?;
        self.raft_node().applied_state().read(read).map_err(failed)
    }
}

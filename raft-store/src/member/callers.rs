//! Whose request it is, and whether they may make it.

use std::{
    collections::BTreeMap,
    io,
    sync::atomic::Ordering,
    time::{Duration, SystemTime, UNIX_EPOCH},
};

use parking_lot::Mutex;
use proto::forestay::raft::v1::{Caller, Position, TokenId};
use sha2::{Digest, Sha256};
use tonic::Status;

use super::{Member, failed};
use crate::{
    engine::View,
    state_machine::{
        EtcdError,
        auth::{self, Access},
        published_members,
    },
};

/// No more tokens are valid at a time.
const USES_MAX: usize = 1 << 16;

/// What a client has shown.
#[derive(Clone, Debug, Default)]
pub struct Credentials {
    pub token: Option<String>,
    /// The common name of its certificate, where that names a user.
    pub certificate_name: String,
    /// It came over TLS without a certificate, and so may be anybody.
    pub needs_token: bool,
}

/// When this member last saw each token, by number, in Unix seconds.
#[derive(Default)]
pub(super) struct TokenUses(Mutex<BTreeMap<u64, u64>>);

impl TokenUses {
    /// Notes a use, unless the token has been idle for longer than `ttl`.
    fn renew(&self, number: u64, issued_at: u64, now: u64, ttl: Duration) -> bool {
        let mut uses = self.0.lock();
        let last = uses.get(&number).copied().unwrap_or(issued_at);
        if now.saturating_sub(last) > ttl.as_secs() {
            return false;
        }
        uses.insert(number, now);
        if uses.len() > USES_MAX {
            uses.pop_first();
        }
        true
    }
}

pub(super) fn unix_seconds() -> u64 {
    SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_secs()
}

/// What is stored of a token's random part.
pub(super) fn hash_of(secret: &str) -> bytes::Bytes {
    Sha256::digest(secret).to_vec().into()
}

/// A token is its random part, a dot, and its number.
fn parse(token: &str) -> Option<TokenId> {
    let (secret, number) = token.strip_prefix("Bearer ").unwrap_or(token).split_once('.')?;
    Some(TokenId { number: number.parse().ok()?, hash: hash_of(secret) })
}

impl Member {
    /// This member, with the permissions of a client. The member that [`Member::start`] returns may read all, and writes
    /// as an anonymous client.
    ///
    /// # Errors
    /// Authentication is on, and the token is invalid; or one is needed.
    pub(crate) async fn on_behalf_of(&self, credentials: Credentials) -> Result<Member, Status> {
        if !self.inner.has_joined.load(Ordering::Relaxed) {
            if self.options().peering.is_some() && !self.has_applied_own_attributes()? {
                // A new member that is still catching up would take authentication for off.
                self.read_barrier().await?;
            }
            self.inner.has_joined.store(true, Ordering::Relaxed);
        }
        self.on_behalf_of_so_far(credentials).await
    }

    /// It publishes them after its first start, so they follow all that the cluster had done before.
    fn has_applied_own_attributes(&self) -> Result<bool, Status> {
        let published = published_members(&*self.raft_node().applied_state().engine()).map_err(failed)?;
        Ok(published.iter().any(|(id, _)| *id == self.member_id()))
    }

    /// [`Member::on_behalf_of`] for requests that tell only of the members, and are answered without a quorum.
    pub(crate) async fn on_behalf_of_so_far(&self, credentials: Credentials) -> Result<Member, Status> {
        let Credentials { token, certificate_name, needs_token } = credentials;
        let applied_state = self.raft_node().applied_state();
        let id = token.as_deref().and_then(parse);
        if id.as_ref().is_some_and(|id| id.number > applied_state.auth().last_token) {
            // Another member may just have issued it.
            self.read_barrier().await?;
        }
        match (applied_state.auth().is_enabled, &token) {
            (true, Some(_)) if !self.is_valid(id.as_ref())? => return Err(EtcdError::InvalidToken.into()),
            (true, None) if needs_token => return Err(EtcdError::UserEmpty.into()),
            (false, _) if needs_token => {
                return Err(Status::permission_denied(
                    "etcdserver: clients without a certificate are served only while authentication is enabled: enable authentication through a loopback client URL",
                ));
            }
            _ => {}
        }
        Ok(Member { inner: self.inner.clone(), caller: Some(Caller { certificate_name, token: id }) })
    }

    fn is_valid(&self, id: Option<&TokenId>) -> Result<bool, Status> {
        let Some(id) = id else { return Ok(false) };
        let token = self.raft_node().applied_state().read(|view, _| auth::token(view, id)).map_err(failed)?;
        let ttl = self.options().auth_token_ttl;
        Ok(token.is_some_and(|token| self.inner.token_uses.renew(id.number, token.issued_at, unix_seconds(), ttl)))
    }

    /// Checks a permission in the rows that a read is answered from.
    pub(super) fn check_access(
        &self,
        view: &dyn View,
        position: &Position,
        access: Access<'_>,
    ) -> io::Result<Result<(), EtcdError>> {
        self.caller.as_ref().map_or(Ok(Ok(())), |caller| auth::check(view, position, caller, access))
    }

    /// Checks a permission as far as this member has applied the log. Needs no quorum.
    ///
    /// # Errors
    /// etcd's: user name is empty, invalid auth token, permission denied.
    pub(crate) async fn authorize(&self, access: Access<'_>) -> Result<(), Status> {
        let applied_state = self.raft_node().applied_state();
        if !applied_state.auth().is_enabled {
            return Ok(());
        }
        let check = || applied_state.read(|view, position| self.check_access(view, position, access)).map_err(failed);
        match check()? {
            // It may just have been granted, through another member.
            Err(_) if self.raft_node().leader().is_some() && self.read_barrier().await.is_ok() => Ok(check()??),
            checked => Ok(checked?),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_token_lasts_as_long_as_it_is_used() {
        let (uses, ttl) = (TokenUses::default(), Duration::from_secs(300));
        assert_eq!([1_300, 1_600, 1_901, 1_902].map(|now| uses.renew(1, 1_000, now, ttl)), [true, true, false, false]);
        assert!(!uses.renew(2, 1_000, 1_301, ttl));
    }
}

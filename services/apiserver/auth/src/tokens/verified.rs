//! Tokens that were verified a moment ago: not every request of a client costs a signature and reads of the store.
//!
//! A token is forgotten as soon as an object on which it depends changes.

use std::{
    collections::{HashMap, hash_map::RandomState},
    hash::BuildHasher,
    sync::Arc,
};

use apiserver_request::RequestContext;
use apiserver_storage::Event;
use parking_lot::RwLock;
use proto::{
    Kind,
    k8s::core::v1::{Node, Pod, Secret, ServiceAccount},
};

/// How long a token counts as verified.
const FRESH_SECONDS: i64 = 10;
/// Old tokens are removed after this many insertions, or as many as there are tokens.
const PURGE_INTERVAL: usize = 1024;

/// The SHA-256 of a token. The tokens themselves are not kept.
pub type TokenHash = [u8; 32];

/// A valid token.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct VerifiedToken {
    pub user: Arc<RequestContext>,
    /// Who accepts it; `None`: the API alone.
    pub audiences: Option<Vec<String>>,
    /// Seconds since 1970; `None`: it does not expire.
    pub expires: Option<i64>,
    pub depends_on: Vec<ObjectKey>,
}

impl VerifiedToken {
    /// Those of the wanted audiences that the token is for.
    pub fn accepted_by(&self, wanted: &[String], api_audiences: &[String]) -> Vec<String> {
        let own = self.audiences.as_deref().unwrap_or(api_audiences);
        wanted.iter().filter(|audience| own.contains(audience)).cloned().collect()
    }
}

/// An object with which a token ends.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ObjectKey {
    arm: u32,
    namespace: String,
    name: String,
}

impl ObjectKey {
    pub fn of<K: Kind>(namespace: &str, name: &str) -> Self {
        Self { arm: K::ARM, namespace: namespace.to_owned(), name: name.to_owned() }
    }
}

#[derive(Default)]
pub struct VerifiedTokens {
    hasher: RandomState,
    state: RwLock<State>,
}

#[derive(Default)]
struct State {
    tokens: HashMap<TokenHash, FreshToken>,
    /// By the hash of an object's key. Objects with the same hash end each other's tokens: they are verified again.
    dependents: HashMap<u64, Vec<TokenHash>>,
    /// Counts changes of objects on which tokens may depend.
    changes: u64,
    /// Insertions before old tokens are removed.
    until_purge: usize,
}

struct FreshToken {
    token: Arc<VerifiedToken>,
    until: i64,
}

impl VerifiedTokens {
    /// A token that was verified; `now` in seconds since 1970.
    pub fn get(&self, hash: &TokenHash, now: i64) -> Option<Arc<VerifiedToken>> {
        let state = self.state.read();
        state.tokens.get(hash).filter(|fresh| now < fresh.until).map(|fresh| fresh.token.clone())
    }

    /// To be read before the verification, and given to [`VerifiedTokens::insert`] after it.
    pub fn changes(&self) -> u64 {
        self.state.read().changes
    }

    /// Keeps a token for some seconds, if no object has changed during the verification.
    pub fn insert(&self, hash: TokenHash, token: Arc<VerifiedToken>, now: i64, changes: u64) {
        let mut state = self.state.write();
        if state.changes != changes {
            return;
        }
        if state.until_purge == 0 {
            self.purge(&mut state, now);
        }
        state.until_purge -= 1;
        for object in &token.depends_on {
            state.dependents.entry(self.hash(object.arm, &object.namespace, &object.name)).or_default().push(hash);
        }
        let until = (now + FRESH_SECONDS).min(token.expires.unwrap_or(i64::MAX));
        state.tokens.insert(hash, FreshToken { token, until });
    }

    fn purge(&self, state: &mut State, now: i64) {
        state.tokens.retain(|_, fresh| now < fresh.until);
        state.until_purge = state.tokens.len().max(PURGE_INTERVAL);
        state.dependents.clear();
        for (hash, fresh) in &state.tokens {
            for object in &fresh.token.depends_on {
                let object = self.hash(object.arm, &object.namespace, &object.name);
                state.dependents.entry(object).or_default().push(*hash);
            }
        }
    }

    fn hash(&self, arm: u32, namespace: &str, name: &str) -> u64 {
        self.hasher.hash_one((arm, namespace, name))
    }

    /// Forgets the tokens that depend on a changed object.
    pub fn observe(&self, event: &Event) {
        let is_relevant = match event.resource.arm {
            ServiceAccount::ARM | Secret::ARM => true,
            // Their statuses change all the time. A deletion with a grace period ends no token at once.
            Pod::ARM | Node::ARM => event.is_deletion(),
            _ => false,
        };
        if is_relevant {
            self.forget(event.resource.arm, &event.namespace, &event.name);
        }
    }

    fn forget(&self, arm: u32, namespace: &str, name: &str) {
        let object = self.hash(arm, namespace, name);
        let mut state = self.state.write();
        state.changes += 1;
        for token in state.dependents.remove(&object).unwrap_or_default() {
            state.tokens.remove(&token);
        }
    }

    /// Forgets all tokens: changes may have been missed.
    pub fn clear(&self) {
        let mut state = self.state.write();
        *state = State { changes: state.changes + 1, ..State::default() };
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn token(pod: &str) -> Arc<VerifiedToken> {
        Arc::new(VerifiedToken {
            user: Arc::default(),
            audiences: None,
            expires: Some(1000),
            depends_on: vec![ObjectKey::of::<ServiceAccount>("a", "web"), ObjectKey::of::<Pod>("a", pod)],
        })
    }

    #[test]
    fn a_token_is_forgotten_with_its_pod_or_its_account() {
        let tokens = VerifiedTokens::default();
        for (hash, pod) in [([1; 32], "one"), ([2; 32], "two")] {
            tokens.insert(hash, token(pod), 0, tokens.changes());
        }
        tokens.forget(Pod::ARM, "a", "one");
        assert!(tokens.get(&[1; 32], 0).is_none() && tokens.get(&[2; 32], 0).is_some());
        tokens.forget(ServiceAccount::ARM, "a", "web");
        assert!(tokens.get(&[2; 32], 0).is_none());
    }

    #[test]
    fn a_token_whose_pod_went_during_the_verification_is_not_kept() {
        let tokens = VerifiedTokens::default();
        let changes = tokens.changes();
        tokens.forget(Pod::ARM, "a", "one");
        tokens.insert([1; 32], token("one"), 0, changes);
        assert!(tokens.get(&[1; 32], 0).is_none());
    }

    #[test]
    fn a_token_is_verified_again_after_some_seconds_and_when_it_expires() {
        let tokens = VerifiedTokens::default();
        tokens.insert([1; 32], token("one"), 500, 0);
        assert!(tokens.get(&[1; 32], 509).is_some() && tokens.get(&[1; 32], 510).is_none());
        tokens.insert([1; 32], token("one"), 995, 0);
        assert!(tokens.get(&[1; 32], 999).is_some() && tokens.get(&[1; 32], 1000).is_none());
    }

    #[test]
    fn old_tokens_make_room() {
        let tokens = VerifiedTokens::default();
        for number in 0..10 * PURGE_INTERVAL {
            let mut hash = [0; 32];
            hash[..8].copy_from_slice(&number.to_le_bytes());
            tokens.insert(hash, token("one"), number as i64 / 100, 0);
        }
        assert!(tokens.state.read().tokens.len() <= 2 * PURGE_INTERVAL);
    }
}

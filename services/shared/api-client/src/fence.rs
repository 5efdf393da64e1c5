//! A leader's fencing token, which its clients share (design 0034).
//!
//! A write whose answer was lost may be stored at any later time. Its sender asks for a new token, and the elector gets one. From
//! then on the write is either in the store or refused, so a read tells its outcome.

use std::sync::Arc;

use objects::fencing::Token;
use tokio::sync::watch;

/// Clones share the token.
#[derive(Clone, Debug)]
pub struct Fence(Arc<watch::Sender<State>>);

#[derive(Clone, Copy, Debug)]
struct State {
    token: Token,
    /// A write with `token` has an unknown outcome.
    is_outdated: bool,
    is_closed: bool,
}

/// The request for a new token, made by [`Client::fence_earlier_writes`](crate::Client::fence_earlier_writes).
#[derive(Clone, Debug, Default)]
pub struct FenceRequest(Option<(Fence, Token)>);

impl Fence {
    pub fn new(token: Token) -> Self {
        Self(Arc::new(watch::Sender::new(State { token, is_outdated: false, is_closed: false })))
    }

    pub fn token(&self) -> Token {
        self.0.borrow().token
    }

    /// Whether a new token has been asked for.
    pub fn is_outdated(&self) -> bool {
        self.0.borrow().is_outdated
    }

    /// Waits until a new token is asked for.
    pub async fn outdated(&self) {
        self.wait_for(|state| state.is_outdated).await;
    }

    /// A new term of the same leader has begun, at or before this revision.
    pub fn advance(&self, revision: i64) {
        self.0.send_modify(|state| (state.token.revision, state.is_outdated) = (revision, false));
    }

    /// Leadership has ended: no new token comes, and nobody needs to wait for one.
    pub fn close(&self) {
        self.0.send_modify(|state| state.is_closed = true);
    }

    pub(crate) fn request(&self) -> FenceRequest {
        let mut outdated = None;
        self.0.send_modify(|state| (state.is_outdated, outdated) = (true, Some((self.clone(), state.token))));
        FenceRequest(outdated)
    }

    async fn wait_for(&self, condition: impl Fn(&State) -> bool) {
        // It fails only without a sender, and this is one.
        let _ = self.0.subscribe().wait_for(condition).await;
    }
}

impl FenceRequest {
    /// Waits until no write that was sent before the request can be stored any more, or leadership has ended. For a client
    /// without a token it returns at once.
    pub async fn granted(&self) {
        if let Some((fence, outdated)) = &self.0 {
            fence.wait_for(|state| state.token != *outdated || state.is_closed).await;
        }
    }
}

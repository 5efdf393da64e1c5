//! Backpressure before authentication: a connection counts against a limit until it has carried the request of a known user.

use std::{net::IpAddr, sync::Arc};

use apiserver_request::{RequestContext, user::is_anonymous};
use parking_lot::Mutex;
use process_runtime::connection_limit::{ClientLimiter, Permit};

const CONNECTIONS_MAX: usize = 16_384;
/// As many as the pods of a node may have through its proxy.
const CLIENT_CONNECTIONS_MAX: usize = 2048;

/// The connections of one port whose users are not known yet.
pub(super) struct AnonymousConnections(Arc<ClientLimiter>);

/// What a connection holds of the limit. Clones share it.
#[derive(Clone, Default)]
pub(super) struct AnonymousPermit(Arc<Mutex<Option<Permit>>>);

impl AnonymousConnections {
    pub fn new() -> Self {
        Self(ClientLimiter::new(CONNECTIONS_MAX, CLIENT_CONNECTIONS_MAX))
    }

    /// `connected` is the user of the connection's certificate. `None` if the connection has to be closed.
    pub fn admit(&self, connected: &RequestContext, client: IpAddr) -> Option<AnonymousPermit> {
        let permit = if is_anonymous(connected) { Some(self.0.acquire(client)?) } else { None };
        Some(AnonymousPermit(Arc::new(Mutex::new(permit))))
    }
}

impl AnonymousPermit {
    /// Notes the user of a request.
    pub fn release_for(&self, user: &RequestContext) {
        if !is_anonymous(user) {
            self.0.lock().take();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn connections_count_until_their_user_is_known() {
        let (connections, client) = (AnonymousConnections::new(), IpAddr::from([192, 0, 2, 1]));
        let (anonymous, known) = (RequestContext::anonymous(), RequestContext::apiserver());
        let held: Vec<_> = std::iter::from_fn(|| connections.admit(&anonymous, client)).collect();
        assert_eq!(held.len(), CLIENT_CONNECTIONS_MAX);
        assert!(connections.admit(&known, client).is_some());
        assert!(connections.admit(&anonymous, IpAddr::from([192, 0, 2, 2])).is_some());
        held[0].release_for(&anonymous);
        assert!(connections.admit(&anonymous, client).is_none());
        held[0].release_for(&known);
        assert!(connections.admit(&anonymous, client).is_some());
    }
}

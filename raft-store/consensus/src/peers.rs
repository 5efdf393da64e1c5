//! Connections and requests to the other members. There is one connection per purpose, so that a large append or a
//! snapshot does not delay a vote.

use std::{
    collections::BTreeMap,
    fmt,
    sync::{Arc, OnceLock},
    time::Duration,
};

use bytes::Bytes;
use futures::{StreamExt, stream::BoxStream};
use hyper_util::client::legacy::connect::HttpConnector;
use parking_lot::Mutex;
use process_runtime::tls::{ClientTls, Connector, PeerCertificate};
use proto::forestay::raft::v1::{
    ChangeMembersRequest, FingerprintRequest, FingerprintResponse, LeaseRequest, LeaseResponse, Peer, ProposeRequest,
    Proposed, ReadIndexRequest, RefillRequest, Route, SnapshotChunk, VoteResponse, WitnessRequest,
    change_members_request::Change, raft_client::RaftClient, witness_client::WitnessClient,
};
use tonic::{
    Status,
    transport::{Channel, Endpoint, Uri},
};
use tower::ServiceExt;

use super::log_compaction::SnapshotTransfers;
use crate::{traffic::Traffic, witness};

/// Size limit of a message between members: log entries plus overhead.
pub const MESSAGE_BYTES_MAX: usize = 64 << 20;

/// The purpose of a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum ConnectionKind {
    /// Votes and heartbeats.
    Urgent,
    Log,
    Snapshot,
    /// Forwarded client requests.
    Requests,
    /// Questions between the members' programs.
    Relay,
}

/// Looks up a member's current addresses in the committed membership.
type PeerLookup = Box<dyn Fn(u64) -> Option<Peer> + Send + Sync>;

/// This member's connections to the others. Clones share them.
#[derive(Clone)]
pub struct Peers {
    inner: Arc<Inner>,
}

struct Inner {
    cluster_id: u64,
    id: u64,
    tls: Option<ClientTls>,
    traffic: Traffic,
    /// Of connecting. A request to a dead peer fails after about twice this, even if the kernel still considers the connection open.
    timeout: Duration,
    heartbeat_grace: Duration,
    connections: Mutex<BTreeMap<(u64, ConnectionKind), Connection>>,
    /// Whether each member answered last time, so that only changes are logged.
    answering: Mutex<BTreeMap<u64, bool>>,
    snapshot_transfers: SnapshotTransfers,
    lookup: OnceLock<PeerLookup>,
    moves: Mutex<BTreeMap<u64, Move>>,
}

/// A member that was found at other URLs than the membership has.
struct Move {
    from: Vec<String>,
    to: Vec<String>,
}

struct Connection {
    urls: Vec<String>,
    channel: Channel,
}

impl Peers {
    pub fn new(cluster_id: u64, id: u64, tls: Option<ClientTls>) -> Peers {
        Peers::with_traffic(cluster_id, id, tls, Traffic::default(), &crate::Timing::default())
    }

    /// Like [`Peers::new`], with byte counters for all connections, and the timeouts of `timing`.
    pub fn with_traffic(
        cluster_id: u64,
        id: u64,
        tls: Option<ClientTls>,
        traffic: Traffic,
        timing: &crate::Timing,
    ) -> Peers {
        let (connections, answering, lookup) = (Mutex::default(), Mutex::default(), OnceLock::new());
        let (snapshot_transfers, moves) = (SnapshotTransfers::default(), Mutex::default());
        Peers {
            inner: Arc::new(Inner {
                cluster_id,
                id,
                tls,
                traffic,
                timeout: timing.connection_timeout(),
                heartbeat_grace: timing.heartbeat_grace(),
                connections,
                answering,
                snapshot_transfers,
                lookup,
                moves,
            }),
        }
    }

    /// Uses `lookup` for member addresses from now on: openraft keeps its network clients when a member's address
    /// changes.
    pub fn set_lookup(&self, lookup: impl Fn(u64) -> Option<Peer> + Send + Sync + 'static) {
        // Set once, by the group that owns these connections.
        let _ = self.inner.lookup.set(Box::new(lookup));
    }

    /// A member's current addresses.
    pub fn current(&self, id: u64) -> Option<Peer> {
        self.inner.lookup.get()?(id)
    }

    /// Reaches a member at `urls` for as long as the membership has the URLs of `agreed`.
    pub fn set_moved(&self, id: u64, agreed: &Peer, urls: Vec<String>) {
        self.inner.moves.lock().insert(id, Move { from: agreed.peer_urls.clone(), to: urls });
    }

    /// Where a member is reached, if not at the URLs of `agreed`.
    pub fn moved_urls(&self, id: u64, agreed: &Peer) -> Option<Vec<String>> {
        self.inner.moves.lock().get(&id).filter(|found| found.from == agreed.peer_urls).map(|found| found.to.clone())
    }

    /// Where the witness is reached; `None` if `agreed` is another member.
    pub fn witness_url(&self, id: u64, agreed: &Peer) -> Option<String> {
        let url = witness::url_of(agreed)?.to_owned();
        Some(self.moved_urls(id, agreed).and_then(|mut urls| urls.pop()).unwrap_or(url))
    }

    /// Snapshot transfers from this member to others.
    pub fn snapshot_transfers(&self) -> &SnapshotTransfers {
        &self.inner.snapshot_transfers
    }

    pub fn id(&self) -> u64 {
        self.inner.id
    }

    pub(crate) fn heartbeat_grace(&self) -> Duration {
        self.inner.heartbeat_grace
    }

    pub fn route(&self, to: u64) -> Route {
        Route { cluster_id: self.inner.cluster_id, from_member: self.inner.id, to_member: to }
    }

    /// Records whether a member answered, and logs changes.
    pub fn answered(&self, to: u64, peer: &Peer, failure: Option<&dyn fmt::Display>) {
        let is_new = self.inner.answering.lock().insert(to, failure.is_none()) != Some(failure.is_none());
        match failure {
            _ if !is_new => {}
            None => tracing::info!(member = peer.name, id = format!("{to:x}"), "member is reachable"),
            Some(error) => {
                tracing::warn!(member = peer.name, id = format!("{to:x}"), %error, "member is unreachable");
            }
        }
    }

    /// A client for the member `to`. It connects on first use and reconnects after failures.
    ///
    /// # Errors
    /// The member has no usable address.
    pub fn client(&self, to: u64, peer: &Peer, kind: ConnectionKind) -> Result<RaftClient<Channel>, PeerError> {
        let moved = self.moved_urls(to, peer);
        Ok(RaftClient::new(self.channel(to, peer, moved.as_ref().unwrap_or(&peer.peer_urls), kind)?)
            // The request was carried out, so its response must be accepted at any size.
            .max_decoding_message_size(usize::MAX)
            .max_encoding_message_size(MESSAGE_BYTES_MAX))
    }

    /// A connection of its own to whichever member with data is at `url`.
    ///
    /// # Errors
    /// The URL is not usable.
    pub fn channel_to_member_at(&self, url: &str) -> Result<Channel, PeerError> {
        connect(&[url.to_owned()], false, self.inner.timeout, &self.inner)
    }

    fn channel(&self, to: u64, peer: &Peer, urls: &[String], kind: ConnectionKind) -> Result<Channel, PeerError> {
        let mut connections = self.inner.connections.lock();
        if let Some(known) = connections.get(&(to, kind))
            && known.urls == urls
        {
            return Ok(known.channel.clone());
        }
        // Programs ask once a second, and each question would coincide with a ping.
        let ping_interval = if kind == ConnectionKind::Relay { self.inner.timeout * 3 / 2 } else { self.inner.timeout };
        let channel = connect(urls, witness::is_witness(peer), ping_interval, &self.inner)
            .map_err(|error| PeerError::Connect(to, peer.name.clone(), Box::new(error)))?;
        connections.insert((to, kind), Connection { urls: urls.to_vec(), channel: channel.clone() });
        Ok(channel)
    }
}

fn connect(
    urls: &[String],
    is_witness: bool,
    ping_interval: Duration,
    Inner { tls, traffic, timeout, .. }: &Inner,
) -> Result<Channel, PeerError> {
    let (tls, timeout) = (tls.as_ref(), *timeout);
    let first = urls.first().ok_or(PeerError::NoUrl)?;
    let endpoint = Endpoint::from_shared(first.clone())
        .map_err(|error| PeerError::InvalidUrl(first.clone(), error))?
        .connect_timeout(timeout)
        .http2_keep_alive_interval(ping_interval)
        .keep_alive_timeout(timeout)
        // The round-trip probes and the removal checks find broken idle connections.
        .keep_alive_while_idle(false)
        .initial_stream_window_size(4 << 20)
        .initial_connection_window_size(8 << 20);
    if !first.starts_with("https://") {
        let mut connector = HttpConnector::new();
        connector.set_nodelay(true);
        return Ok(endpoint.connect_with_connector_lazy(traffic.by(connector)));
    }
    let tls = tls.ok_or_else(|| PeerError::NoCertificates(first.clone()))?;
    let connector = Connector::new(urls, tls).map_err(|error| PeerError::Tls(error.to_string()))?;
    // A witness has certificates for the addresses at which it has been, and must not get the data as another member.
    let connector =
        connector.map_result(move |connected: std::io::Result<<Connector as tower::Service<Uri>>::Response>| {
            let connection = connected?;
            let certificate = connection.inner().get_ref().1.peer_certificates().and_then(<[_]>::first);
            if !is_witness && certificate.is_some_and(|it| witness::is_of_witness(&PeerCertificate::new(it))) {
                return Err(std::io::Error::other("that address belongs to a witness"));
            }
            Ok(connection)
        });
    Ok(endpoint.connect_with_connector_lazy(traffic.by(connector)))
}

/// Why a request to another member failed.
#[derive(Debug, thiserror::Error)]
pub enum PeerError {
    #[error("cannot connect to member {0:x} ({1}): {2}")]
    Connect(u64, String, Box<PeerError>),
    #[error("the member has no peer URL")]
    NoUrl,
    #[error("cannot parse the peer URL {0:?}: {1}")]
    InvalidUrl(String, tonic::transport::Error),
    #[error(
        "the peer URL {0:?} requires certificates: set --peer-cert-file, --peer-key-file and --peer-trusted-ca-file"
    )]
    NoCertificates(String),
    #[error("{0}")]
    Tls(String),
    #[error("this member has no peer connections")]
    NoNetwork,
    #[error("{}", .0.message())]
    Status(Status),
    #[error("no response within {0:?}")]
    Timeout(Duration),
}

/// A copy of a state, as a stream of chunks.
pub type Chunks = BoxStream<'static, Result<SnapshotChunk, Status>>;

/// Requests to the member `to`: over gRPC, or simulated in tests. The status code of a transport error tells whether the request may have been received.
#[async_trait::async_trait]
pub trait PeerClient: Send + Sync + 'static {
    /// Proposes commands in this order. Returns one outcome for each.
    async fn propose(&self, to: u64, peer: &Peer, commands: Vec<Bytes>) -> Result<Vec<Proposed>, Status>;

    /// The ReadIndex for a linearizable read.
    async fn read_index(&self, to: u64, peer: &Peer) -> Result<u64, Status>;

    async fn lease(&self, to: u64, peer: &Peer, id: i64, renew: bool) -> Result<LeaseResponse, Status>;

    /// Returns the log index of the change.
    async fn change_members(&self, to: u64, peer: &Peer, change: Change) -> Result<u64, Status>;

    async fn fingerprint(&self, to: u64, peer: &Peer, revision: i64) -> Result<FingerprintResponse, Status>;

    async fn refill(&self, to: u64, peer: &Peer) -> Result<Chunks, Status>;

    async fn ask_witness(&self, to: u64, peer: &Peer, request: WitnessRequest) -> Result<VoteResponse, Status>;
}

fn reached(peers: &Peers, to: u64, peer: &Peer, kind: ConnectionKind) -> Result<RaftClient<Channel>, Status> {
    // Reported like "not the leader", since nothing was sent.
    peers.client(to, peer, kind).map_err(|error| Status::failed_precondition(error.to_string())).inspect_err(|status| {
        tracing::warn!(error = status.message(), "cannot connect to a member");
    })
}

#[async_trait::async_trait]
impl PeerClient for Peers {
    async fn propose(&self, to: u64, peer: &Peer, commands: Vec<Bytes>) -> Result<Vec<Proposed>, Status> {
        let request = ProposeRequest { route: Some(self.route(to)), commands };
        Ok(reached(self, to, peer, ConnectionKind::Requests)?.propose(request).await?.into_inner().outcomes)
    }

    async fn read_index(&self, to: u64, peer: &Peer) -> Result<u64, Status> {
        let request = ReadIndexRequest { route: Some(self.route(to)) };
        Ok(reached(self, to, peer, ConnectionKind::Requests)?.read_index(request).await?.into_inner().index)
    }

    async fn lease(&self, to: u64, peer: &Peer, id: i64, renew: bool) -> Result<LeaseResponse, Status> {
        let request = LeaseRequest { route: Some(self.route(to)), id, renew };
        Ok(reached(self, to, peer, ConnectionKind::Requests)?.lease(request).await?.into_inner())
    }

    async fn change_members(&self, to: u64, peer: &Peer, change: Change) -> Result<u64, Status> {
        let request = ChangeMembersRequest { route: Some(self.route(to)), change: Some(change) };
        Ok(reached(self, to, peer, ConnectionKind::Requests)?.change_members(request).await?.into_inner().index)
    }

    async fn fingerprint(&self, to: u64, peer: &Peer, revision: i64) -> Result<FingerprintResponse, Status> {
        let request = FingerprintRequest { route: Some(self.route(to)), revision };
        Ok(reached(self, to, peer, ConnectionKind::Requests)?.fingerprint(request).await?.into_inner())
    }

    async fn refill(&self, to: u64, peer: &Peer) -> Result<Chunks, Status> {
        let request = RefillRequest { route: Some(self.route(to)) };
        Ok(reached(self, to, peer, ConnectionKind::Snapshot)?.refill(request).await?.into_inner().boxed())
    }

    async fn ask_witness(&self, to: u64, peer: &Peer, request: WitnessRequest) -> Result<VoteResponse, Status> {
        let current = self.current(to);
        let urls = Vec::from_iter(self.witness_url(to, current.as_ref().unwrap_or(peer)));
        let channel = self
            .channel(to, peer, &urls, ConnectionKind::Urgent)
            .map_err(|error| Status::failed_precondition(error.to_string()))?;
        let answer = WitnessClient::new(channel).ask(WitnessRequest { route: Some(self.route(to)), ..request }).await;
        match &answer {
            Ok(_) => self.answered(to, peer, None),
            Err(status) => self.answered(to, peer, Some(&status.message())),
        }
        Ok(answer?.into_inner())
    }
}

#[cfg(test)]
mod tests {
    use process_runtime::{
        grpc,
        shutdown::Shutdown,
        tls::{self, Ca, ClientAuth, Subject},
    };
    use tonic::{Code, service::RoutesBuilder};

    use super::*;

    #[tokio::test]
    async fn a_server_with_the_certificate_of_a_witness_gets_no_request_for_a_member() {
        let (authority, shutdown) = (Ca::create("store").unwrap(), Shutdown::new());
        let peers = Peers::new(1, 1, Some(ClientTls { ca_pem: authority.cert_pem().to_owned(), identity: None }));
        // The server has no methods, and says so if it is asked.
        for (id, name, expected) in
            [(2, "m2".to_owned(), Code::Unimplemented), (3, witness::server_name(9), Code::Unavailable)]
        {
            let subject = Subject::server("peer", ["127.0.0.1".to_owned(), name]);
            let identity = authority.issue(&subject, Duration::from_secs(3600)).unwrap();
            let config = tls::server_config(&identity, authority.cert_pem(), ClientAuth::Optional, &["h2"]).unwrap();
            let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
            let peer =
                Peer { peer_urls: vec![format!("https://{}", listener.local_addr().unwrap())], ..Peer::default() };
            tokio::spawn(grpc::serve(listener, config, RoutesBuilder::default(), shutdown.clone()));
            assert_eq!(peers.read_index(id, &peer).await.unwrap_err().code(), expected);
        }
    }
}

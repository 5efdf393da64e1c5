//! A network between members in one process that drops, delays and reorders messages, by a seed.

use std::{
    collections::{BTreeMap, BTreeSet},
    future::Future,
    sync::Arc,
    time::Duration,
};

use openraft::{
    AnyError, OptionalSend, RaftNetworkFactory, RaftNetworkV2,
    alias::*,
    errors::{NetworkError, RPCError, ReplicationClosed, StreamingError, Unreachable},
    network::RPCOption,
    raft::{AppendEntriesRequest, AppendResult, SnapshotResponse, VoteRequest, VoteResponse},
};
use parking_lot::Mutex;
use proto::forestay::raft::v1::Peer;
use rand::{RngExt, SeedableRng, rngs::StdRng};

use super::super::{RaftNode, TypeConfig};
use engine::Checkpoint;

/// Packet loss in percent and delay in milliseconds.
#[derive(Clone, Copy, Debug, Default)]
pub struct NetworkFaults {
    pub drop_percent: u32,
    pub delay_ms_max: u64,
}

#[derive(Clone)]
pub struct LossyNetwork {
    inner: Arc<Mutex<Inner>>,
}

struct Inner {
    raft_nodes: BTreeMap<u64, RaftNode>,
    cut: BTreeSet<(u64, u64)>,
    faults: NetworkFaults,
    rng: StdRng,
    snapshots: u64,
}

impl LossyNetwork {
    pub fn new(seed: u64) -> LossyNetwork {
        let inner = Inner {
            raft_nodes: BTreeMap::new(),
            cut: BTreeSet::new(),
            faults: NetworkFaults::default(),
            rng: StdRng::seed_from_u64(seed),
            snapshots: 0,
        };
        LossyNetwork { inner: Arc::new(Mutex::new(inner)) }
    }

    pub fn link(&self, from: u64) -> Links {
        Links { network: self.clone(), from }
    }

    pub fn join(&self, raft_node: &RaftNode) {
        self.inner.lock().raft_nodes.insert(raft_node.id(), raft_node.clone());
    }

    pub fn leave(&self, id: u64) {
        self.inner.lock().raft_nodes.remove(&id);
    }

    pub fn members(&self) -> Vec<RaftNode> {
        self.inner.lock().raft_nodes.values().cloned().collect()
    }

    pub fn faults(&self, faults: NetworkFaults) {
        self.inner.lock().faults = faults;
    }

    /// Isolates `id` from the others in both directions.
    pub fn part(&self, id: u64) {
        for other in 1..=3 {
            self.inner.lock().cut.extend([(id, other), (other, id)]);
        }
    }

    pub fn heal(&self) {
        self.inner.lock().cut.clear();
    }

    pub fn snapshots_sent(&self) -> u64 {
        self.inner.lock().snapshots
    }

    /// The peer, if the message arrives; after its delay.
    async fn pass(&self, from: u64, to: u64) -> Result<RaftNode, RPCError<TypeConfig>> {
        let (raft_node, dropped, delay) = {
            let mut inner = self.inner.lock();
            let faults = inner.faults;
            let dropped = inner.cut.contains(&(from, to)) || inner.rng.random_range(0..100) < faults.drop_percent;
            let delay = if faults.delay_ms_max > 0 { inner.rng.random_range(0..=faults.delay_ms_max) } else { 0 };
            (inner.raft_nodes.get(&to).cloned(), dropped, delay)
        };
        if delay > 0 {
            tokio::time::sleep(Duration::from_millis(delay)).await;
        }
        match raft_node {
            Some(raft_node) if !dropped => Ok(raft_node),
            Some(_) => Err(RPCError::Network(NetworkError::new(&AnyError::error("the message was lost")))),
            None => Err(RPCError::Unreachable(Unreachable::new(&AnyError::error("the member is down")))),
        }
    }
}

#[derive(Clone)]
pub struct Links {
    network: LossyNetwork,
    from: u64,
}

impl RaftNetworkFactory<TypeConfig> for Links {
    type Network = Link;

    async fn new_client(&mut self, target: u64, _: &Peer) -> Link {
        Link { network: self.network.clone(), from: self.from, to: target }
    }
}

pub struct Link {
    network: LossyNetwork,
    from: u64,
    to: u64,
}

impl Link {
    async fn there(&self) -> Result<RaftNode, RPCError<TypeConfig>> {
        self.network.pass(self.from, self.to).await
    }

    /// The response can be lost as well.
    async fn back(&self) -> Result<(), RPCError<TypeConfig>> {
        self.network.pass(self.to, self.from).await.map(|_| ())
    }
}

fn remote<E: std::error::Error + 'static>(error: E) -> RPCError<TypeConfig> {
    RPCError::Network(NetworkError::new(&error))
}

impl RaftNetworkV2<TypeConfig> for Link {
    type SnapshotData = Checkpoint;

    async fn append_entries(
        &mut self,
        request: AppendEntriesRequest<TypeConfig>,
        _: RPCOption,
    ) -> Result<AppendResult<TypeConfig>, RPCError<TypeConfig>> {
        let answer = self.there().await?.raft().append_entries(request).await.map_err(remote)?;
        self.back().await?;
        Ok(answer)
    }

    async fn vote(
        &mut self,
        request: VoteRequest<TypeConfig>,
        _: RPCOption,
    ) -> Result<VoteResponse<TypeConfig>, RPCError<TypeConfig>> {
        let answer = self.there().await?.raft().vote(request).await.map_err(remote)?;
        self.back().await?;
        Ok(answer)
    }

    async fn pre_vote(
        &mut self,
        request: VoteRequest<TypeConfig>,
        _: RPCOption,
    ) -> Result<VoteResponse<TypeConfig>, RPCError<TypeConfig>> {
        let answer = self.there().await?.raft().pre_vote(request).await.map_err(remote)?;
        self.back().await?;
        Ok(answer)
    }

    async fn full_snapshot(
        &mut self,
        vote: VoteOf<TypeConfig>,
        snapshot: SnapshotOf<TypeConfig, Checkpoint>,
        _: impl Future<Output = ReplicationClosed> + OptionalSend + 'static,
        _: RPCOption,
    ) -> Result<SnapshotResponse<TypeConfig>, StreamingError<TypeConfig>> {
        let raft_node = self.there().await.map_err(|error| StreamingError::Network(NetworkError::new(&error)))?;
        self.network.inner.lock().snapshots += 1;
        raft_node
            .raft()
            .install_full_snapshot(vote, snapshot)
            .await
            .map_err(|error| StreamingError::Network(NetworkError::new(&error)))
    }
}
